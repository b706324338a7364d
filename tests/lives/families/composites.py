"""A composite type, whose values are stored, indexed and changed field by field.  All its columns have the sort `row`."""

from collections.abc import Iterator

from tests.lives.draw import TEXTS, Draw, UnfitError, kind, literal
from tests.lives.schema import quoted

NAMES = ("pair", "Entry")


@kind(2)
def create_composite(draw: Draw) -> str:
    if draw.schema.of_kind("c"):
        raise UnfitError
    return f"CREATE TYPE {draw.new_name(NAMES)} AS (n int, t text)"


@kind()
def move_composite(draw: Draw) -> str:
    name = draw.name(draw.relation("c"))
    return draw.one(
        f"ALTER TYPE {name} RENAME TO {quoted(draw.pick(NAMES))}",
        f"ALTER TYPE {name} SET SCHEMA {quoted(draw.pick(draw.schema.schemas))}",
        f"ALTER TYPE {name} OWNER TO {draw.role()}",
        f"DROP TYPE {name}{draw.maybe(' CASCADE')}",
    )


@kind(3)
def set_field(draw: Draw) -> str:
    table, column = draw.pick((table, column) for table in draw.schema.of_kind("r") for column in table.columns if column.sort == "row")
    change = draw.one(f"{column}.t = {literal(draw.pick(TEXTS))}", f"{column}.n = length(({column}).t)")
    return f"UPDATE {draw.name(table)} SET {change}{draw.where(table.columns)} RETURNING ({column}).*"


@kind()
def add_and_drop_field(draw: Draw) -> Iterator[str]:
    name = draw.name(draw.relation("c"))
    yield f"ALTER TYPE {name} ADD ATTRIBUTE extra date"
    yield f"ALTER TYPE {name} DROP ATTRIBUTE extra"
