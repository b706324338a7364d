"""Sequences: by themselves, in defaults, and owned by columns."""

from collections.abc import Iterator

from tests.lives.draw import Draw, habit, kind, literal
from tests.lives.life import Life, command
from tests.lives.script import Command, call

NAMES = ("s", "Numbers", "s2")


@kind(2)
def create_sequence(draw: Draw) -> str:
    options = draw.maybe(" AS int") + draw.maybe(" INCREMENT 3") + draw.maybe(" START 20") + draw.maybe(" MAXVALUE 25 CYCLE", 0.1)
    return f"CREATE SEQUENCE {draw.new_name(NAMES)}{options}"


@kind(3)
def use_sequence(draw: Draw) -> str:
    name = draw.name(draw.relation("S"))
    next_value = f"SELECT nextval({literal(name)})"
    return draw.one(next_value, next_value, f"SELECT setval({literal(name)}, 21)", f"SELECT last_value, is_called FROM {name}")


@kind()
def number_rows(draw: Draw) -> str:
    """Call nextval within an expression, for all rows or for some."""
    next_value = f"nextval({literal(draw.name(draw.relation('S')))})"
    value = draw.one(f"'no. ' || {next_value}", f"CASE WHEN n > 1 THEN {next_value} END", f"{next_value}, lastval()")
    return f"SELECT n, {value} FROM generate_series(1, 3) AS n"


@kind()
def observe_numbers(draw: Draw) -> Iterator[str]:
    """Use a sequence in the defaults, the values and the RETURNING of one write."""
    sequence = literal("observed_a_seq")
    uses = (f"nextval({sequence})", f"currval({sequence})", f"nextval({sequence}) * 2")
    rows = [f"(DEFAULT, {draw.one('DEFAULT', '0', *uses)})" for _ in range(draw.one(1, 3))]
    yield f"CREATE TABLE observed (a serial, b bigint DEFAULT {draw.pick(uses)}, c bigint DEFAULT {draw.pick(uses)})"
    yield f"INSERT INTO observed VALUES {', '.join(rows)} RETURNING *{draw.maybe(', lastval()')}"
    yield "DROP TABLE observed"


@kind()
def alter_sequence(draw: Draw) -> Iterator[str]:
    name = draw.name(draw.pick(draw.schema.of_kind("S") if draw.life.in_transaction is None else ()))
    change = draw.one("RESTART", "RESTART WITH 22", "INCREMENT 2", "OWNED BY NONE")
    yield f"ALTER SEQUENCE {name} {change}"
    if "WITH" in change:
        yield f"SELECT nextval({literal(name)})"


@kind(3)
def attach_sequence(draw: Draw) -> Iterator[str]:
    sequence, table = draw.relation("S"), draw.relation()
    column = draw.pick(each for each in table.columns if each.sort == "int")
    if draw.chance(0.7):
        yield f"ALTER TABLE {draw.name(table)} ALTER {column} SET DEFAULT nextval({literal(draw.name(sequence))})"
    if draw.chance(0.5):
        yield f"ALTER SEQUENCE {draw.name(sequence)} OWNED BY {draw.name(table)}.{column}"


@habit
def realign(draw: Draw) -> Iterator[str | Command]:
    if draw.life.sequences_may_differ and draw.schema.sequences:
        if draw.life.in_transaction:
            yield "ROLLBACK"
        yield call("align_sequences")
    draw.life.sequences_may_differ = False


@command
def align_sequences(life: Life) -> None:
    """Give dsdb's sequences the positions of PostgreSQL's."""
    for sequence in life.schema().sequences:
        [[last, is_called]] = life.inspector.theirs.run(f"SELECT last_value, is_called::text FROM {sequence}").rows
        life.ask(f"SELECT setval({literal(str(sequence))}, {last}, {is_called})")
