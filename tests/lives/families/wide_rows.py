"""Tables as grown applications have them: random keys, many columns, and large values, which are stored apart from their rows."""

from collections.abc import Iterator

from tests.lives.draw import TYPES, Draw, UnfitError, kind, listed
from tests.lives.families.tables import TABLES_MAX
from tests.lives.schema import Column, Relation

_LARGE = {
    "text": "repeat(md5({seed}), {times})",
    "bytea": "decode(repeat(md5({seed}), 2 * {times}), 'hex')",
    "jsonb": "jsonb_build_object('k', 1, 'm', repeat(md5({seed}), {times}))",
    "integer[]": "array_fill(length({seed}), ARRAY[8 * {times}])",
}
"""For some types, a value of about 32 bytes times a number."""
_TIMES = (2, 5, 30)
"""Large for nodes with small limits, and yet small enough for an entry of any index."""


def _large(draw: Draw, type_: str, seed: str) -> str:
    return _LARGE[type_].format(seed=seed, times=draw.pick(_TIMES))


def _settable(table: Relation) -> list[Column]:
    return [each for each in table.columns if not (each.is_generated or each.is_key or each.identity)]


@kind(2)
def create_wide_table(draw: Draw) -> Iterator[str]:
    if len(draw.schema.of_kind("r")) >= TABLES_MAX:
        raise UnfitError
    name, large = draw.new_name(), [Column(f"large{at}", type_) for at, type_ in enumerate(_LARGE)]
    small = [Column("views", "int"), *[Column(f"c{at}", draw.pick(TYPES)) for at in range(draw.one(2, 10, 26))]]
    yield f"CREATE TABLE {name} (id uuid PRIMARY KEY, {listed(f'{each} {each.type}' for each in (*small, *large))})"
    if draw.life.outcomes[-1] == "ok":
        values = [f"CAST({draw.value(each)} AS {each.type})" for each in small]
        values += [f"CASE WHEN i % {draw.one(2, 5, 50)} > 0 THEN {_large(draw, each.type, 'i::text')} END" for each in large]
        yield f"INSERT INTO {name} SELECT md5(i::text)::uuid, {listed(values)} FROM generate_series(1, {draw.one(3, 20)}) AS series (i)"


@kind(4)
def write_large_values(draw: Draw) -> Iterator[str]:
    """Set a column of any table to a large value, and then change another column of the same rows."""
    table = draw.relation("rp")
    name, column = draw.name(table), draw.pick(each for each in _settable(table) if each.type in _LARGE)
    yield f"UPDATE {name} SET {column} = {_large(draw, column.type, repr(draw.one('a', 'bc')))}{draw.where(table.columns)}"
    other = draw.pick(each for each in _settable(table) if each is not column)
    yield f"UPDATE {name} SET {other} = {draw.value(other)}{draw.where(table.columns)}"
    yield f"SELECT {column}, {other} FROM {name}{draw.where(table.columns)}"
