"""Corrects, once after an upgrade, the keys that versions up to 0.5 computed with other tables of Unicode.

    a node starts on a store of such a version ─▶ due ─▶ no node runs one any more ─▶ each table is searched and corrected ─▶ done

Invariants:
- The work stays due until all tables are right.  So a duplicate that a user removes frees the key for the other row.
- It is due again if a node returns to such a version, and is upgraded once more.
"""

import logging
from collections.abc import Callable

import trio

from dsdb.env.beats import sleep_to_beat
from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.released.later_characters import FIXED_TABLES_FORMAT, depends_on_letters
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.session.context.services import Services
from dsdb.storage.keys import system_key

with deferrable_imports():
    from dsdb.sql.ddl.tables.online.unicode_keys import correct_keys

log = logging.getLogger("dsdb.jobs")

FIRST_POLL_S, POLL_S = 0.02, 2.0
"""Shortest and longest pause between two reads of the state."""
RETRY_S, RETRY_SEARCHES = 30.0, 20
"""If keys are left, the next search waits so long, and so many times as long as the last one took."""
START_WAIT_S = 20.0
"""Longest delay of a node's start."""
STATE_KEY = system_key("unicode_keys")
_DUE, _DONE = b"due", b"done"


class ReleasedKeys:
    """Acts on the node that leads the system range.  former_format: of the version that last ran on this node's store."""

    def __init__(self, services: Services, is_leader: Callable[[], bool], former_format: int) -> None:
        self._services = services
        self._is_leader = is_leader
        self._is_upgraded = former_format < FIXED_TABLES_FORMAT
        """Whether this node has yet to store that the work is due."""
        self._corrected: set[int] = set()
        """Ids of the tables that the next search skips."""
        self._searched = trio.Event()
        """Set once this node, if it has just been upgraded, has tried all tables."""
        if not self._is_upgraded:
            self._searched.set()

    async def wait_searched(self) -> None:
        """Wait a while for the first search after an upgrade.  Only a node without others can do so before it accepts connections."""
        with trio.move_on_after(START_WAIT_S):
            await self._searched.wait()

    async def run(self) -> None:
        """Do the work whenever it is due, until cancelled."""
        pause_s = FIRST_POLL_S if self._is_upgraded else POLL_S
        while True:
            await sleep_to_beat(pause_s)
            pause_s = min(2 * pause_s, POLL_S)
            try:
                if self._services.catalogs.newest is not None and await self._step(self._services.catalogs.newest):
                    await trio.sleep_forever()
            except (PortError, SqlError) as error:
                log.debug("the search for keys of older versions is put off: %s", error)

    async def _step(self, catalog: Catalog) -> bool:
        """Return whether the work can never be due again.  Raises PortError, and FeatureNotSupportedError beside older nodes."""
        if self._is_upgraded:
            await self._store(_DUE)
            self._is_upgraded = False
        if not self._is_leader():
            return False
        is_final = catalog.format >= FIXED_TABLES_FORMAT
        [state] = await self._services.begin().get([STATE_KEY])
        if state == _DONE or (state is None and is_final):
            return is_final
        await self._services.catalogs.check_versions("correcting keys is", FIXED_TABLES_FORMAT)
        await self._search(catalog)
        return False

    async def _search(self, catalog: Catalog) -> None:
        began, is_done = trio.current_time(), True
        for table in await _tables_of(catalog):
            if table.table_id not in self._corrected and (problem := await correct_keys(table.table_id, self._services)):
                log.warning('table "%s" may still have keys by another version of Unicode: %s', table.name, problem)
                is_done = False
            else:
                self._corrected.add(table.table_id)
        if is_done:
            await self._store(_DONE)
            self._corrected.clear()
        self._searched.set()
        if not is_done:
            await trio.sleep(max(RETRY_S, RETRY_SEARCHES * (trio.current_time() - began)))

    async def _store(self, state: bytes) -> None:
        txn = self._services.begin()
        txn.put(STATE_KEY, state)
        await txn.commit()


async def _tables_of(catalog: Catalog) -> list[TableDescriptor]:
    found = []
    for database in catalog.databases():
        for table in catalog.tables(database.database_id):
            found += [table] if depends_on_letters(table, catalog) else []
            await turn()
    return found
