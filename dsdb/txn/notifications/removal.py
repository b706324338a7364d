"""Clears the rows of notifications that have been kept for long enough.

Invariants:
- The transaction of an intent is decided before the intent is cleared.  Otherwise recovery would miss it, and abort a transaction whose
  client has heard of its commit (rule 19).
"""

from typing import NoReturn

import trio

from dsdb.env.tasks import BackgroundTasks
from dsdb.kv.errors import KvError
from dsdb.kv.ids import SYSTEM_RANGE
from dsdb.kv.requests import ClearSpanRequest
from dsdb.ranges import Router
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.timestamp import before
from dsdb.store.store import Store
from dsdb.txn.factory import TransactionFactory
from dsdb.txn.notifications.rows import old_rows

INTERVAL_S = 30.0
"""Time between two checks for old rows."""


class NotificationRemoval:
    """Runs on every node, and acts on the one that leads the system range."""

    def __init__(self, router: Router, transactions: TransactionFactory, store: Store, tasks: BackgroundTasks) -> None:
        self._router = router
        self._transactions = transactions
        self._store = store
        self._tasks = tasks

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> NoReturn:
        """Check and clear until cancelled."""
        task_status.started()
        while True:
            await trio.sleep(INTERVAL_S)
            if self._store.holds_lease(SYSTEM_RANGE):
                await self._tasks.attempt("old notifications", "rows", self._remove, expected=(KvError, PortError, SqlError))

    async def _remove(self) -> None:
        txn = self._transactions.begin()
        now = await txn.read_timestamp()
        span = old_rows(now)
        if await txn.scan(span, limit=1):
            # This read finds no change, but decides all intents in the span.
            async for _ in txn.changes(span, before(now), now):
                pass
            await self._router.send(span.start, lambda desc: ClearSpanRequest(desc.range_id, span))
