"""Functions in SQL: inlined and called, in queries, checks, indexes and views, and with standard bodies that must follow renames."""

from tests.lives.draw import Draw, UnfitError, kind, literal
from tests.lives.families.views import VIEWS_MAX
from tests.lives.families.writes import insert_rows
from tests.lives.schema import Column, Relation

_STEPPED = ("SELECT coalesce($1, 0) % 7", "SELECT 0; SELECT coalesce($1, 0) % 7")
"""Bodies with one result, of which the first is inlined."""


def _stepped(draw: Draw) -> tuple[str, str, Relation, Column]:
    """Return the name and the definition of an immutable function, and a column that it takes."""
    number = draw.one(0, 1)
    table, column = draw.pick((table, column) for table in draw.schema.of_kind("r") for column in table.columns if column.sort == "int")
    name = f"public.stepped{number}"
    return (
        name,
        f"CREATE OR REPLACE FUNCTION {name}(bigint) RETURNS bigint LANGUAGE sql IMMUTABLE AS {literal(_STEPPED[number])}",
        table,
        column,
    )


@kind(3)
def function_in_definition(draw: Draw) -> list[str]:
    name, create, table, column = _stepped(draw)
    uses = [f"CREATE INDEX ON {draw.name(table)} ({name}({column}))", f"ALTER TABLE {draw.name(table)} ADD CHECK ({name}({column}) < 7)"]
    if len(draw.schema.of_kind("vm")) < VIEWS_MAX:
        uses.append(f"CREATE VIEW {draw.new_name()} AS SELECT {column}, {name}({column}) AS step FROM {draw.name(table)}")
    return [create, draw.pick(uses)]


@kind(3)
def function_in_query(draw: Draw) -> list[str]:
    name, create, table, column = _stepped(draw)
    condition = draw.one(f"{name}({column}) = {draw.one(0, 1, 2)}", f"{column} = {name}({draw.one(8, 9)})")
    return [create, f"SELECT {name}({column}) AS step, count(*) FROM {draw.name(table)} WHERE {condition} GROUP BY 1"]


@kind(2)
def create_standard_body(draw: Draw) -> str:
    table = draw.relation()
    if any(column.takes_numbers for column in table.columns):
        # A statement that fails may take other numbers from a sequence than in PostgreSQL.
        raise UnfitError
    count = f"SELECT count({draw.pick(table.columns)}) FROM {draw.name(table)}{draw.where(table.columns)}"
    body = draw.one(f"STABLE RETURN ({count})", f"BEGIN ATOMIC {insert_rows(draw, table, 1)}; {count}; END")
    return f"CREATE OR REPLACE FUNCTION public.counted() RETURNS bigint {body}"


@kind(2)
def call_standard_body(draw: Draw) -> str:
    return draw.one("SELECT public.counted()", "SELECT * FROM public.counted()", "SELECT public.counted()", "DROP FUNCTION public.counted")
