"""One run of a row TTL: deletes the expired rows of a table by ordinary statements, one span of its primary key after another.

    first and last expired row ─▶ key of the row `batch_rows` further on ─▶ BEGIN; DELETE … WHERE span AND expired; COMMIT ─▶ …

A span bounds one column of the key.  The rows with the value at which it ends are divided by the next column in the same way.

Invariants:
- Each DELETE tests the expression itself, in a serializable transaction.  So a row whose expiry was extended stays.
- The statements run as the table's owner, with triggers, foreign keys and policies.
- They name the table and its columns.  A transaction commits only if these names meant the same in its catalogue, and the TTL was on.
- A span that fails is tried again in smaller parts.  So a row that is locked or cannot be deleted keeps no others.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import trio

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.bind.queries.from_clause import hidden_name, show_hidden_columns
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA
from dsdb.sql.errors import CannotConnectNowError, InsufficientPrivilegeError, SqlError
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.ports.cluster import process_id
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.state.result import Parameter, Result, as_batches
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import UNKNOWN

with deferrable_imports():
    from dsdb.sql.bind.definitions.deparse.display import display_for_dumps

LOCK_TIMEOUT = "500ms"
"""Longest wait for a lock.  Meanwhile the transaction holds others."""
SHRINK = 8
"""After a failure a span has one in so many rows.  After each success it doubles."""
RETRIES_MAX = 200
"""Failed spans that a run divides.  Later ones are left as a whole, for the next run."""
STARTS_MAX = 10
"""Times that a run begins, if the table changes meanwhile."""


class _TtlTable(NamedTuple):
    """All that the statements say of a table.  key: its columns; has_hidden_key: they include one that users cannot name."""

    database: str
    owner: str
    name: str
    key: tuple[str, ...]
    has_hidden_key: bool
    expired: str
    batch_rows: int


class _Bound(NamedTuple):
    """A comparison of a column of the key with a value, which is given as text."""

    column: str
    operator: str
    value: str


class _TableChangedError(Exception):
    """The statements no longer mean the table, or its TTL has changed."""


def _target_of(catalog: Catalog | None, table_id: int) -> _TtlTable | None:
    """Describe a table; None if no rows are to be deleted from it."""
    table = None if catalog is None else catalog.table_by_id(table_id)
    if catalog is None or table is None or table.ttl is None or table.ttl.is_paused:
        return None
    database, owner = catalog.descriptor("database", table.database_id), catalog.role_by_id(table.owner_id)
    if database is None or owner is None:
        return None
    name, columns = quoted_name(table.name), [table.column_by_id(part.column_id) for part in table.primary.columns]
    schema = catalog.schema_by_id(table.schema_id)
    return _TtlTable(
        database=database.name,
        owner=owner.name,
        name=f"{PUBLIC_SCHEMA if schema is None else quoted_name(schema.name)}.{name}",
        key=tuple([f"{name}.{quoted_name(hidden_name(column))}" for column in columns]),
        has_hidden_key=any(column.hidden for column in columns),
        expired=f"({display_for_dumps(catalog, table).expression(table.ttl.expression, table)}) <= now()",
        batch_rows=table.ttl.batch_rows,
    )


class ExpiredRows:
    """The rows of one table.  count: is called with the number of rows that a transaction has deleted."""

    def __init__(self, table_id: int, services: Services, executor: StatementExecutor, count: Callable[[int], None]) -> None:
        self._table_id = table_id
        self._services = services
        self._executor = executor
        self._count = count

    async def delete(self) -> str:
        """Delete them.  Return why some are left, or "".  Raises CannotConnectNowError and PortError, after which to try again."""
        why = ""
        for _ in range(STARTS_MAX):
            await self._services.catalogs.renew()
            target = _target_of(self._services.catalogs.newest, self._table_id)
            if target is None:
                return ""
            walk = _DeletePass(self._table_id, target, self._services, self._executor, self._count)
            try:
                return await walk.run()
            except _TableChangedError:
                why = "the table was changed again and again"
            except CannotConnectNowError:
                raise
            except SqlError as error:
                why = error.message
                if _target_of(self._services.catalogs.newest, self._table_id) == target:
                    break
        return why


class _DeletePass:
    """One pass over a table, in a session of its own."""

    def __init__(
        self, table_id: int, target: _TtlTable, services: Services, executor: StatementExecutor, count: Callable[[int], None]
    ) -> None:
        self._table_id = table_id
        self._target = target
        self._services = services
        self._executor = executor
        self._count = count
        self._session = SessionState(database=target.database, user=target.owner)
        # With a process id, its commits wait for table locks.
        self._session.locks.pid = process_id(services.catalogs.node_id, 0)
        self._rows = target.batch_rows
        """Rows in the next span."""
        self._retries = 0
        self._why = ""
        """The first error for which rows were left."""

    async def run(self) -> str:
        """Delete the expired rows.  Return why some are left, or "".  Raises SqlErrors, _TableChangedError."""
        column = self._target.key[0]
        try:
            await self._execute(f"SET lock_timeout = '{LOCK_TIMEOUT}'")
            ends = [await self._value(column, [], f"{self._target.expired} ORDER BY {column} {order}") for order in ("ASC", "DESC")]
            if ends[0] is not None and ends[1] is not None:
                await self._delete_between([], [_Bound(column, ">=", ends[0])], [_Bound(column, "<=", ends[1])])
        finally:
            with trio.CancelScope(shield=True):
                await self._executor.end(self._session)
        return self._why

    async def _delete_between(self, prefix: list[_Bound], low: list[_Bound], high: list[_Bound]) -> None:
        """Delete where the first columns of the key have some values, and the next one lies within bounds, if there are any."""
        column, is_last = self._target.key[len(prefix)], len(prefix) + 1 == len(self._target.key)
        while True:
            await turn(is_long=True)
            end = await self._value(column, [*prefix, *low, *high], f"true ORDER BY {column} OFFSET {self._rows - 1}")
            if not await self._delete([*prefix, *low, *(high if end is None else [_Bound(column, "<=" if is_last else "<", end)])]):
                continue
            if end is None:
                return
            if not is_last:
                await self._delete_between([*prefix, _Bound(column, "=", end)], [], [])
            low = [_Bound(column, ">", end)]

    async def _value(self, column: str, bounds: Sequence[_Bound], rest: str) -> str | None:
        """Return a column of the first row of a query, as text.  rest: its last condition, and its order."""
        result = await self._execute(
            f"SELECT {column}::text FROM ONLY {self._target.name} WHERE {_conditions(bounds)}{rest} LIMIT 1", bounds
        )
        values = [value async for batch in as_batches(result) for value in batch.column(0).to_pylist()]
        return str(values[0]) if values else None

    async def _delete(self, bounds: Sequence[_Bound]) -> bool:
        """Delete the expired rows of a span.  Return False if a smaller one is to be tried."""
        try:
            await self._execute("BEGIN ISOLATION LEVEL SERIALIZABLE")
            result = await self._execute(f"DELETE FROM ONLY {self._target.name} WHERE {_conditions(bounds)}{self._target.expired}", bounds)
            transaction = self._session.transaction
            if transaction is None or _target_of(transaction.catalog, self._table_id) != self._target:
                raise _TableChangedError
            await self._execute("COMMIT")
        except CannotConnectNowError, InsufficientPrivilegeError:
            raise
        except SqlError as error:
            await self._execute("ROLLBACK")
            if _target_of(self._services.catalogs.newest, self._table_id) != self._target:
                raise _TableChangedError from error
            if self._rows > 1 and self._retries < RETRIES_MAX:
                self._rows, self._retries = max(self._rows // SHRINK, 1), self._retries + 1
                return False
            self._why = self._why or error.message + (f" ({error.detail})" if error.detail else "")
        else:
            self._count(result.row_count or 0)
        self._rows = min(2 * self._rows, self._target.batch_rows)
        return True

    async def _execute(self, sql: str, bounds: Sequence[_Bound] = ()) -> Result:
        [statement] = parse_statements(sql)
        if self._target.has_hidden_key:
            show_hidden_columns(statement.tree)
        return await self._executor.run(self._session, statement, [Parameter(UNKNOWN, bound.value) for bound in bounds])


def _conditions(bounds: Sequence[_Bound]) -> str:
    return "".join(f"{bound.column} {bound.operator} ${number} AND " for number, bound in enumerate(bounds, 1))
