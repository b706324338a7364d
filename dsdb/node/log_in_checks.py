"""The checks before a log-in at this node: the cluster's roles and their sessions, and whether the node reaches a quorum."""

import secrets
from collections.abc import Callable

import trio

from dsdb.env import Clock
from dsdb.node.activity import Activity
from dsdb.node.cluster.read_settings import ClusterSettings
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.errors import NODES_DOWN_HINT, CannotConnectNowError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.keys import system_key
from dsdb.txn import TransactionFactory

ANSWER_S, RETRY_S = 5.0, 0.05
"""How long a log-in waits for the secret, which outlasts a fail-over or a slow sync; and the pause between two tries."""
_SECRET_KEY = system_key("log_in_secret")
_SECRET_BYTES = 32

TRIES_S = (0.5, 0.5, 1.0, 1.0, 1.0, 4.0)
"""Time limits of the tries.  Together they stay below the ten seconds of a handshake."""
POLL_S = 0.01
"""Time between two looks for the first catalogue."""
_OPERATOR_HINT = "To look at this node anyway, use `dsdb sql`, or connect with options='-c dsdb.require_quorum=off'."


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

    @property
    def is_old(self) -> bool:
        """Whether that catalogue may have missed a change."""
        return self._leases.is_old

    async def confirm(self, *, is_required: bool) -> bool:
        """Make sure that it has missed none, and return whether that has succeeded.  Raises CannotConnectNowError if it is required."""
        if is_required:
            await self._leases.confirm()
        return is_required or await self._leases.try_to_confirm()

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
                    await trio.sleep(RETRY_S)  # another node makes it now, or the range is not available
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
        return await self._activity().count_sessions_in(database)

    def now_us(self) -> int:
        """Return the wall clock in microseconds."""
        return self._clock.wall_ms() * 1000


class QuorumCheck:
    """Decides whether a log-in may begin.

    lost_quorum: names the nodes that the system range lacks for a quorum; cut_off: names a leaseholder that only other nodes reach.
    full_disks: returns the detail and the hint of an error, if some nodes take no writes.

        log-in ─▶ read the cluster settings from the system range ─▶ wait for the node's first catalogue ─▶ session
                    └─ no answer ─▶ 57P03

    Only the leaseholder of the system range answers the read, so an answer proves that this node reaches a quorum.

    Invariants:
    - No statement runs before the node has read the cluster settings and the catalogue, which hold its session's defaults.
    - A client that does not require a quorum always gets its session.  So an operator can look at a cut-off node.
    - A client waits through a fail-over.  It is refused early only if the node cannot connect to a quorum, or is cut off from a
      leaseholder.
    """

    def __init__(
        self,
        settings: ClusterSettings,
        leases: CatalogLeases,
        lost_quorum: Callable[[], str | None],
        cut_off: Callable[[], str | None],
        full_disks: Callable[[], tuple[str | None, str | None]],
    ) -> None:
        self._cut_off = cut_off
        self._full_disks = full_disks
        self._settings = settings
        self._leases = leases
        self._lost_quorum = lost_quorum

    async def check(self, requires_quorum: bool) -> bool:
        """Return whether the node knows the defaults of a session, once it can open one.  Raises CannotConnectNowError."""
        if not requires_quorum and self._has_defaults:
            return True
        for limit_s in TRIES_S:
            if requires_quorum and self._cut_off() is not None:
                break
            with trio.move_on_after(limit_s):
                try:
                    await self._settings.refresh()
                except PortError:
                    await trio.sleep_forever()  # the next try begins when this one's time is over
                while self._leases.newest is None:  # noqa: ASYNC110 (only while the node starts)
                    await trio.sleep(POLL_S)
                return True
            if not requires_quorum:
                return False
            if self._lost_quorum() is not None:
                break
        reason = self._cut_off() or self._lost_quorum() or f"the system range has not answered for {sum(TRIES_S):g} seconds"
        hint = f"Connect to another node of the cluster. {_OPERATOR_HINT}" if self._has_defaults else NODES_DOWN_HINT
        detail, disk_hint = self._full_disks()
        hint = hint if disk_hint is None else f"{disk_hint} {hint}"
        error = CannotConnectNowError(f"the node cannot serve statements: {reason}", hint=hint)
        error.detail = detail
        raise error

    @property
    def _has_defaults(self) -> bool:
        return self._settings.are_read and self._leases.newest is not None
