"""The roles of the cluster, for the log-ins at this node: from the catalogue, and from the sessions of all nodes."""

import secrets
from collections.abc import Callable

import trio

from dsdb.env import Clock
from dsdb.node.activity import Activity
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.errors import CannotConnectNowError, SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import system_key
from dsdb.txn import TransactionFactory

ANSWER_S = 1.0
"""How long a log-in waits for the catalogue, or for the secret."""
_SECRET_KEY = system_key("log_in_secret")
_SECRET_BYTES = 32


class NodeRoles:
    """Reads the roles.  activity: called only after the node has started."""

    def __init__(self, leases: CatalogLeases, transactions: TransactionFactory, activity: Callable[[], Activity], clock: Clock) -> None:
        self._leases = leases
        self._transactions = transactions
        self._activity = activity
        self._clock = clock
        self._secret = b""

    def roles(self) -> Catalog | None:
        """Return the newest catalogue that this node has read, which may be old; None before the first."""
        return self._leases.newest

    async def renew(self) -> None:
        """Read the catalogue again if it is old, for ANSWER_S at most."""
        with trio.move_on_after(ANSWER_S):
            try:
                await self._leases.renew_if_old()
            except (SqlError, PortError):
                pass  # an outage: what the node has read before still counts

    async def secret(self) -> bytes:
        """Return a random secret that all nodes share.  The first log-in with a password makes it.  Raises CannotConnectNowError."""
        with trio.move_on_after(ANSWER_S):
            while not self._secret:
                txn = self._transactions.begin()
                try:
                    (stored,) = await txn.get([_SECRET_KEY])
                    if stored is None:
                        stored = secrets.token_bytes(_SECRET_BYTES)
                        txn.put(_SECRET_KEY, stored)
                        await txn.commit()
                except PortError:
                    await trio.sleep(ANSWER_S / 20)  # another node makes it now, or the range is not available
                    continue
                self._secret = stored
        if not self._secret:
            raise CannotConnectNowError("passwords cannot be checked now", hint="Log in with a certificate, or try again.")
        return self._secret

    async def count_sessions(self, user: str) -> int:
        """Count the sessions of a user at all nodes that answer within a second."""
        return await self._activity().count_sessions(user)

    async def count_sessions_in(self, database: str) -> int:
        """Do the same for a database."""
        return sum(info.database == database for info in (await self._activity().sessions())[0])

    def now_us(self) -> int:
        """Return the wall clock in microseconds."""
        return self._clock.wall_ms() * 1000
