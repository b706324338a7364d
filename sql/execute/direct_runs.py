"""Direct runs: a short path for the most frequent statements, once their plans are cached.  Here are the two of autocommit.

    SELECT columns FROM t WHERE key = $1     one read
    INSERT INTO t VALUES ($1, …)             one commit

    begin ─▶ the request is sent, or served at once ─┬─ `result_nowait`: it has succeeded, so the statement needs no task
                                                     └─ `finish`: wait for it, and handle failures as any attempt does

A direct run is the first attempt at its statement.  It needs no `Execution`, no `Transaction` and no coroutine, which together cost more
than the request itself (docs/decisions/queries.md).  `transactions.direct_block_runs` has those in transaction blocks.

Invariants:
- A direct run has the result and the effect of an ordinary attempt (`attempt`).  It holds the catalogue, whose lease covers its timestamp.
- `begin` has no effect if it returns None.  It does so for a statement with a wrong value, so only ordinary attempts report such errors.
- Every run that was begun ends by a result of `result_nowait`, or by `finish`.
"""

import abc
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.asked_items import NeededItemsError
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.dml.insert import InsertPlan
from dsdb.sql.execute.plan_cache import CachedPlan
from dsdb.sql.execute.planning import StatementPlanner
from dsdb.sql.execute.port_failures import to_sql_error
from dsdb.sql.execute.result import Parameter, Result, value_of_parameter
from dsdb.sql.execute.services import Services
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports import DeadlineExceededError, PortError, SingleRequest, TransactionRetryError
from dsdb.sql.worker_thread import BYTES_MAX, are_heavy
from dsdb.storage.errors import CorruptionError
from dsdb.storage.timestamp import Timestamp

ROW_BYTES_MAX = BYTES_MAX // 4
"""Larger rows need a task, which counts their memory."""
ROWS_MAX = 16
"""Rows that a direct run reads or writes."""


class DirectRun(abc.ABC):
    """A statement that has been begun without a task."""

    __slots__ = ()

    @abc.abstractmethod
    def when_answered(self, callback: Callable[[object], None]) -> bool:
        """See `BegunRequests.when_answered`."""

    @abc.abstractmethod
    def result_nowait(self) -> Result | None:
        """End the run and return its result, if it has succeeded.  Otherwise return None."""

    @abc.abstractmethod
    async def finish(self) -> Result:
        """End the run, and return its result.  Raises SqlErrors.  *Cancellation*: a commit waits for its outcome."""


class _SingleRun(DirectRun):
    """A statement in autocommit."""

    __slots__ = ("_catalog", "_request", "_services", "_session")

    def __init__(self, services: Services, session: SessionState, catalog: Catalog, request: SingleRequest[Any]) -> None:
        self._services, self._session, self._catalog = services, session, catalog
        self._request = session.statement_txn = request

    def when_answered(self, callback: Callable[[object], None]) -> bool:
        return self._request.when_answered(callback)

    @abc.abstractmethod
    async def _finish(self) -> Result:
        """Wait for the request, and return the result.  Raises PortError, CorruptionError, SqlError."""

    async def finish(self) -> Result:
        """Also raises TransactionRetryError or DeadlineExceededError, if the statement needs another attempt."""
        try:
            return await self._finish()
        except (TransactionRetryError, DeadlineExceededError):
            raise
        except (PortError, CorruptionError) as error:
            raise to_sql_error(error, self._catalog, Access(self._catalog, self._session.current_user)) from error
        finally:
            self._services.catalogs.release(self._catalog)


class _DirectInsert(_SingleRun):
    __slots__ = ("request", "table_id")

    table_id: int
    request: SingleRequest[Timestamp]

    def result_nowait(self) -> Result | None:
        if self.request.peek() is None:
            return None
        self._services.catalogs.release(self._catalog)
        return self._result()

    async def _finish(self) -> Result:
        await self.request.finish()
        return self._result()

    def _result(self) -> Result:
        self._services.statistics.note_changes(self.table_id, 1)
        self._session.note_commit()
        return Result("INSERT 0 1", row_count=1)


class DirectRuns:
    """Begins the direct runs of a node's sessions."""

    def __init__(self, services: Services, planner: StatementPlanner) -> None:
        self._services = services
        self._planner = planner

    def begin(self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter]) -> DirectRun | None:
        """Begin a statement outside a transaction, without waiting.  Return None if it needs an ordinary attempt."""
        services = self._services
        if services.singles is None or session.temporary.schema_id is not None:
            return None
        catalog = services.catalogs.acquire_nowait()
        if catalog is None:
            return None
        run = None
        try:
            run = None if catalog.fences else self._begin(session, statement, parameters, catalog)
        except (SqlError, NeededItemsError):
            pass
        finally:
            if run is None:
                services.catalogs.release(catalog)
        return run

    def _begin(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
    ) -> DirectRun | None:
        services, cached = self._services, direct_plan(self._planner, session, statement, parameters, catalog)
        if cached is None:
            return None
        plan, singles = cached.plan, services.singles
        assert singles is not None
        values = cached.values(parameters, services.now(), session.caller.number)
        if type(plan) is not InsertPlan or session.read_only:
            return None
        writes = singles.blind_writes()
        plan.write_row(values, writes)
        if writes.size_bytes > ROW_BYTES_MAX:
            return None
        commit = writes.begin_commit(catalog.lease_expiration)
        insert = _DirectInsert(services, session, catalog, commit)
        insert.table_id, insert.request = plan.target.table.table_id, commit
        return insert


def direct_plan(
    planner: StatementPlanner, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog
) -> CachedPlan | None:
    """Return the cached plan of a statement, if it allows a direct run with these parameters."""
    cached = planner.cached_plan(session, statement, parameters, catalog)
    return None if cached is None or not cached.is_direct or are_heavy(list(map(value_of_parameter, parameters))) else cached
