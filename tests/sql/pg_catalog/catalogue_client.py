"""A session of a local database with a few tables, for queries of the catalogue."""

from collections.abc import Awaitable, Callable

import trio

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.indexes import layout_of
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_TABLES
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.catalog.virtual.system_tables import virtual_schema
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import Row
from tests.sql.conformance import LocalDatabase

TABLES = 30
BY_RELATION = [table for table in (*CATALOG_TABLES.values(), *INFORMATION_TABLES.values()) if layout_of(table).holders is not None]


class Client:
    def __init__(self, database: LocalDatabase) -> None:
        self.database, self.session = database, SessionState()

    async def rows(self, sql: str, *parameters: Parameter) -> list[Row]:
        return (await self.database.run(self.session, sql, parameters))[-1][1]

    async def script(self, text: str) -> None:
        for statement in text.replace("; END", "\0").split(";"):
            await self.rows(statement.replace("\0", "; END"))

    async def made_by(self, sql: str) -> int:
        """Return how many rows of the catalogue's tables a statement makes."""
        before = self.database.services.catalog_rows_made
        await self.rows(sql)
        return self.database.services.catalog_rows_made - before

    async def all_rows(self) -> dict[str, list[Row]]:
        return {table.name: await self.rows(f"SELECT * FROM {full_name(table)}") for table in BY_RELATION if table.name != "pg_statistic"}

    async def create_tables(self) -> None:
        columns = "id SERIAL PRIMARY KEY, name TEXT DEFAULT 'x' UNIQUE"
        await self.script(f"BEGIN; {'; '.join(f'CREATE TABLE t{number} ({columns})' for number in range(TABLES))}; COMMIT")


def full_name(table: TableDescriptor) -> str:
    return f"{virtual_schema(table)}.{table.name}"


def run(scenario: Callable[[Client], Awaitable[None]]) -> None:
    async def main() -> None:
        database = LocalDatabase()
        await database.found()
        try:
            await scenario(Client(database))
        finally:
            database.close()

    trio.run(main)
