"""Watches: marks in the catalogue on tables with explicit locks.  Only there do other statements store their implicit locks (rule 44).

LOCK TABLE takes explicit locks, and so does a schema change in `postgres` mode.

    LOCK TABLE   put up a watch ▸ each node stores the implicit locks of its open transactions, then leases the new version ▸ claim
    statement    note its locks in the session ▸ is the table watched for this mode? ▸ claim, and wait
    a job        no LOCK TABLE for some seconds ▸ remove the watch

A dump or a migration that has met some tables without a watch also publishes watches for the next ones.  A migration leaves out those that
a node writes often.

Invariants:
- An explicit claim counts only if its watch was in use on all nodes before it was stored, and still existed afterwards.
- A watch is removed only by a transaction that has found no explicit claim on its table.
- A transaction commits only with the implicit locks that the catalogue of its commit asks for.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

import trio

from dsdb.sql.catalog.catalog import Catalog, TableWatch
from dsdb.sql.errors import SqlError
from dsdb.sql.locks.keeper import LockKeeper
from dsdb.sql.locks.session_locks import SessionLocks
from dsdb.sql.ports.transactions import PortError

STORE_S = 2.0
"""How long a new watch delays the renewal of the catalogue's lease."""
WATCHES_MAX = 96
"""Watches that one version of the catalogue adds ahead of their locks, or removes: a commit of some milliseconds."""


class Watches:
    """The watches as this node knows them."""

    def __init__(self, keeper: LockKeeper) -> None:
        self._keeper = keeper
        self.by_table: Mapping[int, TableWatch] = {}
        """Those of the node's newest catalogue."""
        self.sessions: Callable[[], Iterable[SessionLocks]] = tuple
        """Returns the locks of the node's sessions."""

    async def adopt(self, catalog: Catalog) -> None:
        """Use the watches of the newest catalogue, and store the locks that open transactions have on their tables.  Never raises.

        If that fails, LOCK TABLE may not wait for these transactions.  They then wait for it before they commit.
        """
        self.by_table = catalog.watches
        if catalog.watches:
            with trio.move_on_after(STORE_S), suppress(PortError, SqlError):
                for locks in self.sessions():
                    for lock in locks.missing(catalog.watches):
                        locks.claim(lock, self._keeper)
                await self._keeper.store()
