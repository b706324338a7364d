"""Compares the catalogue with PostgreSQL's, column by column."""

from tests.lives.contents import CATALOGUE
from tests.lives.draw import Draw, kind, literal
from tests.lives.life import Life, command, expect_rows
from tests.lives.script import Command, call


@kind(8)
def compare_catalogue(draw: Draw) -> Command:
    return call("catalogue", draw.pick(CATALOGUE))


@kind()
def find_by_name(draw: Draw) -> str:
    relation = draw.relation("rvmiS")
    name = draw.one(draw.name(relation), str(relation).replace(".", " . ", 1))
    return f"SELECT {literal(name)}::regclass::text AS name" if relation.schema != "pg_temp" else "SELECT current_schema()"


@command
def catalogue(life: Life, name: str) -> None:
    """Compare the answers to one query of the catalogue.  The finding names the first column that differs."""
    ours, theirs = life.ask(CATALOGUE[name]), life.inspector.theirs.run(CATALOGUE[name])
    assert not theirs.sqlstate, theirs
    if len(ours.rows) != len(theirs.rows):
        expect_rows(f"{name} has other rows", str(theirs.names), ours.rows, theirs.rows)
    for end, column in enumerate(theirs.names, start=1):
        found, expected = ([row[:end] for row in answer.rows] for answer in (ours, theirs))
        expect_rows(f"{name} differs in {column}", str(theirs.names[:end]), found, expected)
