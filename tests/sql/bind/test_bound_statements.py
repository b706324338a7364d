"""Bound statements: their effects, and the positions of errors in definitions, which golden scripts do not show."""

import pytest
import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.synchronous_calls import never_run
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.bound_statement import bind_statement
from dsdb.sql.catalog.catalog_rows import load_catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import parse_statements
from tests.sql.bind.small_database import with_table

EFFECTS = {
    "SELECT abs(id) FROM p": (["p"], False, False, False),
    "SELECT (SELECT id FROM p LIMIT 1 FOR UPDATE)": (["p"], False, True, False),
    "SELECT nextval('s')": ([], False, False, True),
    "WITH gone AS (DELETE FROM p) SELECT 1": (["p"], True, False, False),
}
"""The tables that each statement reads; whether it writes, locks, and calls a function with an effect."""
FAULTS = {
    "CREATE TABLE a (x int, UNIQUE (here))": "42703",
    "CREATE TABLE a (x int REFERENCES here)": "42P01",
    "CREATE TABLE a (x int REFERENCES p (here))": "42703",
    "CREATE INDEX ON p (id) INCLUDE (here)": "42703",
    "ALTER TABLE p ADD x int CONSTRAINT c CHECK (here > 0)": "42703",
}


def test_a_bound_query_has_its_effects() -> None:
    async def main() -> None:
        database, session = await with_table()
        catalog = await load_catalog(database.services.begin())
        for text, expected in EFFECTS.items():
            bound = bind_statement(parse_statements(text)[0], StatementBinder(catalog, session, never_run))
            assert isinstance(bound, WholeQuery)
            effects = bound.effects
            assert ([table.name for table in effects.reads], effects.writes, effects.locks, effects.calls_with_effect) == expected, text
        database.close()

    trio.run(main)


def test_an_error_in_a_definition_points_to_its_name() -> None:
    async def main() -> None:
        database, session = await with_table()
        for text, sqlstate in FAULTS.items():
            with pytest.raises(SqlError) as raised:
                await database.run(session, text)
            assert (raised.value.sqlstate, raised.value.position) == (sqlstate, text.index("here") + 1), text
        database.close()

    trio.run(main)


def test_a_set_operation_points_to_the_output_whose_type_does_not_match() -> None:
    async def main() -> None:
        database, session = await with_table()
        with pytest.raises(SqlError) as raised:
            await database.run(session, text := "SELECT 1, true UNION SELECT 2, 3")
        assert (raised.value.sqlstate, raised.value.position) == ("42804", text.index("3") + 1)
        database.close()

    trio.run(main)
