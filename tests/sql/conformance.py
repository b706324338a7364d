"""Connections in the form of PEP 249, over the executor and a local store.  The sqllogictest runner uses them:

python slt.py --factory tests.sql.conformance:connect FILE_OR_DIR...
"""

from __future__ import annotations

import datetime as dt
import decimal
import time
import uuid
from collections.abc import Sequence
from contextlib import aclosing
from functools import partial
from typing import Any

import trio

from dsdb.node.node_config import PythonConfig
from dsdb.node.python_workers import python_workers
from dsdb.sql.catalog.leases import Answers, CatalogLeases
from dsdb.sql.catalog.node_lease import VersionNotice
from dsdb.sql.duckdb.runtime.python_pool import WorkerPool
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.pg_catalog.virtual_tables import VirtualTables
from dsdb.sql.routines.batches.query_steps import call_together
from dsdb.sql.routines.invoke import call_routine, try_batch
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.sequences.issuer import SequenceIssuer
from dsdb.sql.session.context.catalog_moves import CatalogUsers
from dsdb.sql.session.context.execution import StatementServices
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.effects import EFFECTS
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.statements.nested.computed import compile_call
from dsdb.sql.statements.nested.runner import NestedFrame
from dsdb.sql.statements.planning import StatementPlanner
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT, BOOL, BYTEA, DOUBLE, NUMERIC, UNKNOWN, SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from tests.sql.local_statistics import LocalStatistics, UnwatchedGrowth
from tests.sql.local_steering import LocalSteering
from tests.sql.local_txn import LocalCluster, LocalRunner, LocalStore

ENGINE = "dsdb"
_EPOCH = dt.datetime(1970, 1, 1)


class LocalIssuer:
    """The issuer of sequence values in a cluster of one node."""

    def __init__(self, store: LocalStore) -> None:
        self.issuer = SequenceIssuer(store.begin, lambda: 1)
        self.ask = self.issuer.serve


class LocalDatabase:
    """The SQL layers of one node over a local store."""

    def __init__(self) -> None:
        self.store = LocalStore()
        self.duckdb = DuckdbRunner(python=WorkerPool(python_workers(PythonConfig()), 1))
        self.runner = LocalRunner(self.duckdb)
        self.catalogs = CatalogLeases(
            node_id=1,
            transactions=self.store.begin,
            fresh_timestamp=self.store.fresh_timestamp,
            notify=telling(),
            duration_ms=3_600_000,
        )
        planner = StatementPlanner()
        self.services = StatementServices(
            call_routine=call_routine,
            call_together=call_together,
            try_batch=try_batch,
            new_frame=partial(NestedFrame, planner=planner),
            effects=EFFECTS,
            run_job=lambda *job: self.executor.run_job(*job),
            compile_call=compile_call,
            catalogs=self.catalogs,
            begin=self.store.begin,
            runner=self.runner,
            duckdb=self.duckdb,
            cluster=LocalCluster(self.store),
            steering=LocalSteering(),
            statistics=LocalStatistics(self.store),
            growth=UnwatchedGrowth(),
            sequence_route=LocalIssuer(self.store),
            pg_catalog=VirtualTables,
            now=lambda: time.time_ns() // 1000,
        )
        self.catalogs.users = CatalogUsers(self.services)
        self.executor = StatementExecutor(self.services, planner)

    async def found(self) -> None:
        await self.catalogs.found()

    def close(self) -> None:
        self.services.python.close()
        self.duckdb.close()

    async def run(self, session: SessionState, text: str, parameters: Sequence[Parameter] = ()) -> list[tuple[Result, list[Row]]]:
        """Run a text, and return each result with its rows."""
        gathered: list[tuple[Result, list[Row]]] = []
        async with aclosing(self.executor.execute(session, text, parameters)) as results:
            async for result in results:
                rows = list(result.rows or [])
                if result.batches is not None:
                    try:
                        async for batch in result.batches:
                            rows += rows_of_batch(batch, result.columns)
                    except SqlError:
                        session.fail_transaction()
                        raise
                gathered.append((result, rows))
        return gathered


def telling(*others: CatalogLeases):
    """Return the function by which a node gives its notices to some others."""

    async def notify(notice: VersionNotice, answers: Answers) -> None:
        for other in others:
            if (answer := await other.answer(notice)) is not None:
                answers[other.node_id] = answer

    return notify


class Connection:
    autocommit = True

    def __init__(self, database: LocalDatabase) -> None:
        self.database = database
        self.session = SessionState()

    def cursor(self) -> Cursor:
        return Cursor(self)

    def commit(self) -> None:
        return

    def rollback(self) -> None:
        return

    def close(self) -> None:
        return


class Cursor:
    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.description: list[tuple[Any, ...]] | None = None
        self.rowcount = -1
        self._rows: list[tuple[Any, ...]] = []

    def execute(self, sql: str, parameters: Sequence[Any] = ()) -> Cursor:
        connection = self._connection
        given = [_parameter(value) for value in parameters]
        results = trio.run(connection.database.run, connection.session, sql, given)
        self.description, self._rows, self.rowcount = None, [], -1
        if results:
            result, rows = results[0]  # as the driver does; nextset() would lead to the others
            known = len(rows) if result.columns else -1
            self.rowcount = known if result.row_count is None else result.row_count
            if result.columns:
                self.description = [(column.name, column.type, None, None, None, None, None) for column in result.columns]
                self._rows = [tuple(_python(value, column) for value, column in zip(row, result.columns)) for row in rows]
        return self

    def fetchall(self) -> list[tuple[Any, ...]]:
        rows, self._rows = self._rows, []
        return rows

    def close(self) -> None:
        return


def _parameter(value: Any) -> Parameter:
    types: dict[type, SqlType] = {bool: BOOL, int: BIGINT, float: DOUBLE, decimal.Decimal: NUMERIC, bytes: BYTEA}
    return Parameter(types.get(type(value), UNKNOWN), value)


def _python(value: Any, column: ResultColumn) -> Any:
    if value is None:
        return None
    match column.type.name:
        case TypeName.DATE if -719_162 <= value <= 2_932_896:
            return (_EPOCH + dt.timedelta(days=value)).date()
        case TypeName.TIMESTAMP if -62_135_596_800_000_000 <= value < 253_402_300_800_000_000:
            return _EPOCH + dt.timedelta(microseconds=value)
        case TypeName.TIMESTAMPTZ if -62_135_596_800_000_000 <= value < 253_402_300_800_000_000:
            return (_EPOCH + dt.timedelta(microseconds=value)).replace(tzinfo=dt.UTC)
        case TypeName.TIME if value < 86_400_000_000:
            return (_EPOCH + dt.timedelta(microseconds=value)).time()
        case TypeName.UUID:
            return uuid.UUID(bytes=value)
        case TypeName.INTERVAL | TypeName.DATE | TypeName.TIMESTAMP | TypeName.TIMESTAMPTZ | TypeName.TIME:
            return format_text(value, column.type)
    return value


_database: LocalDatabase | None = None


def fresh(path: str) -> None:
    """Begin a script with an empty database."""
    global _database
    _database = LocalDatabase()
    trio.run(_database.found)


def connect() -> Connection:
    """Connect to the script's database."""
    if _database is None:
        fresh("")
    assert _database is not None
    return Connection(_database)


__all__ = ["Connection", "Cursor", "LocalDatabase", "SqlError", "connect", "fresh"]
