"""The session in which one run of a subscription writes: as its owner, as a replica, and only under its own epoch.

Invariants:
- Every transaction reads and writes the origin last.  So ALTER never waits for a long one, and that fails if ALTER came first.
- `origin` is committed.  After a commit with an unknown outcome the target must be closed; the next one reads the truth.
- Transactions write each row that they rely on, so snapshot isolation is enough.  It checks a row when that is flushed, where
  SERIALIZABLE would check all rows at the commit, and for a large transaction that takes longer than a commit may.
- The settings of the database and of the role do not apply, so values are read in the form in which the source was asked to write them.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from functools import partial

import trio
from msgspec.structs import replace

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.jobs.subscriptions import Origin, SubscribedTable, Subscription, put_origin, put_row, read_origin
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.ddl.tables.table_change import has_rows
from dsdb.sql.errors import ObjectNotInStateError, SqlError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.transfer.subscriptions import ReplicationStep
from dsdb.sql.ports.cluster import process_id
from dsdb.sql.replication.apply import ChangeWriter, RowChange
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.client_inputs import NO_INPUTS, InputStream, inputs_of
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.statements.transactions.numeric_reruns import allowing_statement
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.builtin.numeric import NanError


class SupersededError(SqlError):
    """The subscription was altered or dropped, or another run has begun."""

    sqlstate = "57000"


def table_sql_name(catalog: Catalog, table: TableDescriptor) -> str:
    """Return the name of a table for statements."""
    return f"{quoted_name(schema_name(catalog, table))}.{quoted_name(table.name)}"


class SubscriberSession:
    """Writes the tables of a subscription.  Its methods raise SqlErrors.  on_commit: is called after each commit."""

    def __init__(
        self, subscription: Subscription, origin: Origin, services: Services, executor: StatementExecutor, on_commit: Callable[[], None]
    ) -> None:
        catalog = services.catalogs.newest
        database = None if catalog is None else catalog.database_by_id(subscription.database_id)
        owner = None if catalog is None else catalog.role_by_id(subscription.owner_id)
        if database is None or owner is None or not owner.is_superuser:
            hint = "Run ALTER SUBSCRIPTION ... OWNER TO with one."
            raise ObjectNotInStateError("the owner of the subscription is no superuser of its database", hint=hint)
        self.subscription, self.origin = subscription, origin
        self._services, self._executor, self._on_commit = services, executor, on_commit
        self._session = SessionState(database=database.name, user=owner.name)
        # With a process id, its commits wait for table locks.
        self._session.locks.pid = process_id(services.catalogs.node_id, 0)
        self._writer = ChangeWriter()

    @asynccontextmanager
    async def opened(self) -> AsyncIterator["SubscriberSession"]:
        """Begin the session, and roll back what is open at its end.  A column's first NaN ends it without an error, for another attempt."""
        try:
            await self.run("SET session_replication_role = replica")
            await self.run("SET isolation_mode = 'postgres'")
            yield self
        except NanError as error:
            await self._executor.end(self._session)
            catalog = self._services.catalogs.newest
            if catalog is None or (found := allowing_statement(error, catalog)) is None:
                raise
            await self.run(found[1])
        finally:
            with trio.CancelScope(shield=True):
                await self._executor.end(self._session)
            self._session.end()

    async def run(self, text: str, rows: InputStream | None = None) -> int:
        """Run a statement, and return the number of its rows.  rows: for COPY."""
        [statement] = self._executor.prepare(text)
        self._session.inputs = NO_INPUTS if rows is None else inputs_of((), rows)
        try:
            return (await self._executor.run(self._session, statement, ())).row_count or 0
        finally:
            self._session.inputs = NO_INPUTS

    async def begin(self) -> None:
        """Begin a transaction."""
        await self.run("BEGIN ISOLATION LEVEL REPEATABLE READ")

    async def catalog(self, table_ids: Sequence[int]) -> Catalog:
        """Return the catalogue of the open transaction, which has some tables."""
        found: list[Catalog] = []

        async def find(execution: Execution) -> None:
            found.append(execution.catalog)

        await self._step(table_ids, find)
        return found[-1]

    async def has_rows(self, table_id: int) -> bool:
        """Tell whether a table that stores its rows itself has any."""
        found: list[bool] = []

        async def find(execution: Execution) -> None:
            table = execution.catalog.table_by_id(table_id)
            assert table is not None, "the step has found it"
            found.append(await has_rows(table, execution))

        await self._step([table_id], find)
        return found[-1]

    async def truncate(self, table_ids: Sequence[int], *, restarts_identity: bool) -> None:
        """Empty some tables.  If others refer to them, delete their rows instead: foreign keys are off, but TRUNCATE would refuse."""
        catalog = await self.catalog(table_ids)
        tables = {each.table_id: each for table_id in table_ids for each in catalog.with_partitions(table_id)}
        # The source names only the partitions of a partitioned table.
        referring = [
            each for table in tables.values() for child in catalog.children(table) for each in catalog.with_partitions(child.table_id)
        ]
        if all(each.table_id in tables or each.partition_key is not None for each in referring):
            names = {each.table_id: _without_children(catalog, each) for each in (*tables.values(), *referring)}
            await self.run(f"TRUNCATE {', '.join(names.values())}{' RESTART IDENTITY' if restarts_identity else ''}")
            return
        for table_id in table_ids:
            await self.run(f"DELETE FROM {_without_children(catalog, tables[table_id])}")

    async def write(self, changes: Sequence[RowChange]) -> None:
        """Write changes in the open transaction."""
        if changes:
            await self._step({change.table.table_id for change in changes}, partial(self._writer.write, changes))

    async def flush(self) -> None:
        """Store the writes of the open transaction as intents, so that they need no memory and no check at the commit."""
        await self._step((), Execution.flush)

    async def commit(self, lsn: int, tables: Iterable[SubscribedTable] = ()) -> None:
        """Commit the open transaction with the position that it reaches, and the rows of some tables.  Raises SupersededError."""
        number = self.subscription.subscription_id
        reached = self.origin if lsn == self.origin.lsn else replace(self.origin, lsn=lsn, at_us=self._services.now())

        async def store(execution: Execution) -> None:
            if await read_origin(execution.txn, number) != self.origin:
                raise SupersededError("another run of the subscription has begun")
            put_origin(execution.txn, number, reached)
            for table in tables:
                put_row(execution.txn, table)

        await self._step((), store)
        await self.run("COMMIT")
        self.origin = reached
        self._on_commit()

    async def _step(self, table_ids: Iterable[int], work: Callable[[Execution], Awaitable[None]]) -> None:
        step = ReplicationStep(table_ids=tuple(sorted(table_ids)), work=work)
        await self._executor.run(self._session, ParsedStatement(text=f"changes of subscription {self.subscription.name}", tree=step), ())


def _without_children(catalog: Catalog, table: TableDescriptor) -> str:
    return "ONLY " * (table.partition_key is None) + table_sql_name(catalog, table)
