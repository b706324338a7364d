"""Enum types, whose labels and names change under the columns, defaults and views that use them."""

from collections.abc import Iterator

from tests.lives.draw import Draw, kind, listed, literal
from tests.lives.schema import quoted

NAMES = ("mood", "State", "level")
LABELS = ("calm", "open", "a", "b", "it's", "Two Words", "ab", "7")


@kind()
def create_enum(draw: Draw) -> str:
    return f"CREATE TYPE {draw.new_name(NAMES)} AS ENUM ({listed(map(literal, draw.random.sample(LABELS, 3)))})"


@kind(2)
def add_label(draw: Draw) -> str:
    # PostgreSQL cannot use a label in the transaction that added it.
    enum = draw.pick(draw.schema.enums if draw.life.in_transaction is None else ())
    place = draw.maybe(f" {draw.one('BEFORE', 'AFTER')} {literal(draw.pick(enum.labels))}", 0.7)
    return f"ALTER TYPE {draw.name(enum)} ADD VALUE {literal(draw.fresh(LABELS, enum.labels))}{place}"


@kind(2)
def rename_label(draw: Draw) -> str:
    enum = draw.pick(draw.schema.enums)
    return f"ALTER TYPE {draw.name(enum)} RENAME VALUE {literal(draw.pick(enum.labels))} TO {literal(draw.fresh(LABELS, enum.labels))}"


@kind(2)
def move_enum(draw: Draw) -> str:
    name = draw.name(draw.pick(draw.schema.enums))
    return draw.one(
        f"ALTER TYPE {name} RENAME TO {quoted(draw.pick(NAMES))}",
        f"ALTER TYPE {name} SET SCHEMA {quoted(draw.pick(draw.schema.schemas))}",
        f"ALTER TYPE {name} OWNER TO {draw.role()}",
        f"DROP TYPE {name}{draw.maybe(' CASCADE')}",
    )


@kind()
def use_cast(draw: Draw) -> Iterator[str]:
    table = draw.relation()
    column = draw.pick(each for each in table.columns if each.labels and not each.is_generated)
    cast = f"CAST (varchar AS {column.type})"
    yield f"CREATE {cast} WITH INOUT AS ASSIGNMENT" if draw.chance(0.8) else f"DROP {cast}"
    yield f"UPDATE {draw.name(table)} SET {column} = {column}::varchar"
