"""Removes the watches of tables that LOCK TABLE no longer uses (rule 44).  A *watch* makes all statements on a table store their locks.

Invariants:
- The transaction that removes a watch has read the queue of its table, and found no explicit claim.
"""

from collections.abc import Callable, Sequence

import trio

from dsdb.env import Clock
from dsdb.env.beats import sleep_to_beat
from dsdb.env.tasks import BackgroundTasks
from dsdb.sql.catalog.catalog import TableWatch
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import read_version, read_watches
from dsdb.sql.errors import SqlError
from dsdb.sql.locks.lock_rows import Target, TargetKind, decode_queue
from dsdb.sql.locks.watches import WATCHES_MAX
from dsdb.sql.ports.transactions import PortError, Transaction
from dsdb.sql.session.context.services import Services

INTERVAL_S = 1.0
"""Time between two looks at the watches."""
IDLE_S = 5.0
"""A watch is removed if no look has found a LOCK TABLE for so long.  The next LOCK TABLE then takes as long as a schema change."""
TASK = "watches of locked tables"


class _InUseError(Exception):
    """A table was locked again."""


class IdleWatches:
    """Runs on every node, and acts on the one that leads the system range."""

    def __init__(self, services: Services, clock: Clock, is_leader: Callable[[], bool], tasks: BackgroundTasks) -> None:
        self._services = services
        self._clock = clock
        self._is_leader = is_leader
        self._tasks = tasks
        self._idle_since: dict[TableWatch, float] = {}
        """By this node's clock."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Look for idle watches until cancelled."""
        task_status.started()
        while True:
            await sleep_to_beat(INTERVAL_S)
            if self._is_leader():
                await self._tasks.attempt(TASK, "list", self._step, expected=(PortError, SqlError, _InUseError))

    async def _step(self) -> None:
        txn, now = self._services.begin(), self._clock.now()
        self._idle_since = {watch: self._idle_since.get(watch, now) for watch in await _unused(await self._watches(txn), txn)}
        idle = [watch for watch, since in self._idle_since.items() if now - since >= IDLE_S]
        for at in range(0, len(idle), WATCHES_MAX):
            await self._remove(idle[at : at + WATCHES_MAX])

    async def _watches(self, txn: Transaction) -> list[TableWatch]:
        # pg_dump locks all tables, so there may be thousands.  An idle node may have missed a version.
        known = self._services.catalogs.newest
        if known is not None and known.watches and known.version == await read_version(txn):
            return list(known.watches.values())
        return await read_watches(txn)

    async def _remove(self, idle: list[TableWatch]) -> None:
        async def check(txn: Transaction) -> None:
            if await _unused(idle, txn) != idle:
                raise _InUseError

        async def edit(editor: CatalogEditor) -> None:
            editor.watches |= {watch.table_id: None for watch in idle if editor.catalog.watches.get(watch.table_id) == watch}
            editor.before_commit = check

        await self._services.catalogs.change(edit)


async def _unused(watches: Sequence[TableWatch], txn: Transaction) -> list[TableWatch]:
    """Return the watches whose tables have no explicit claims."""
    unused: list[TableWatch] = []
    for at in range(0, len(watches), WATCHES_MAX):
        part = watches[at : at + WATCHES_MAX]
        stored = await txn.get([Target(watch.database_id, TargetKind.TABLE, watch.table_id).key for watch in part])
        unused += [watch for watch, queue in zip(part, stored) if all(claim.is_implicit for claim in decode_queue(queue))]
    return unused
