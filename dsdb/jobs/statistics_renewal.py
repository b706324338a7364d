"""Renews the statistics of tables that have changed a lot, one after the other, on the node that leads the system range.

    03 "statistics_wish" table id ─▶ survey, for a small part of the time ─▶ store the statistics, delete the request

Invariants:
- The cluster surveys one table at a time, on one node at a time.
- The statistics of dropped tables are removed.
- A table whose survey fails does not delay the others.
"""

import logging
from collections.abc import Awaitable, Callable
from typing import Protocol

import trio

from dsdb.env.tasks import BackgroundTasks
from dsdb.jobs.table_statistics import Statistics
from dsdb.kv.errors import KvError
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError

log = logging.getLogger("dsdb.jobs")

INTERVAL_S = 10.0
"""Time between two checks for requests."""
TASK = "statistics of tables"
EXPECTED = (KvError, PortError, SqlError)
"""Errors that the next check retries."""
WORK_SHARE = 0.2
"""Largest share of the time for a background survey while statements run."""


class Tables(Protocol):
    """The method of the catalogue that renewal needs."""

    def table_by_id(self, table_id: int) -> TableDescriptor | None:
        """Return a table, None if it does not exist."""


class StatisticsRenewal:
    """Runs on every node, and acts on the one that leads the system range."""

    def __init__(
        self,
        *,
        statistics: Statistics,
        tables: Callable[[], Tables | None],
        renew_tables: Callable[[], Awaitable[None]],
        is_leader: Callable[[], bool],
        interval_s: float = INTERVAL_S,
        tasks: BackgroundTasks | None = None,
    ) -> None:
        """tables: returns this node's newest copy of the catalogue, None before the first; renew_tables: fetches a newer one."""
        self._tasks = tasks or BackgroundTasks()
        self._statistics = statistics
        self._tables = tables
        self._renew_tables = renew_tables
        self._is_leader = is_leader
        self._interval_s = interval_s

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Check for requests and renew statistics until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(self._interval_s)
            if self._is_leader():
                try:
                    await self._step()
                except EXPECTED as error:
                    log.info("requests for new table statistics were not read: %s", error)

    async def _step(self) -> None:
        requested = await self._statistics.requested()
        concerned = sorted({*self._statistics.known_tables(), *requested})
        tables = self._tables()
        if tables is None or any(tables.table_by_id(table_id) is None for table_id in concerned):
            await self._renew_tables()
            tables = self._tables()
        assert tables is not None, "as renewed"
        for table_id in concerned:
            table = tables.table_by_id(table_id)
            if table is None:
                await self._tasks.attempt(TASK, f"dropped table {table_id}", self._statistics.forget, table_id, expected=EXPECTED)
            elif table_id in requested and self._statistics.percent:
                await self._tasks.attempt(TASK, f"table {table.name}", self._statistics.renew, table, WORK_SHARE, expected=EXPECTED)
