"""Reads the cluster settings every few seconds, and applies them to the parts of this node.

    SET CLUSTER SETTING ─▶ 03 "settings": values by name ─▶ every node, told to read ─▶ coordinator, store, jobs

Invariants:
- A statement that changes settings returns when every node that it reaches has applied them (`spread`).  Others do so within READ_S.
- The node that makes a change applies it at once, and a node that starts reads them before it runs a statement (`QuorumCheck`).
- Values never go back: the result of a read is dropped if a later read or change has been applied meanwhile.
- Unknown names stay stored, because a newer node may have written them.
"""

import logging
from collections.abc import Callable
from contextlib import suppress

import msgspec
import trio

from dsdb.audit.log import AuditLog
from dsdb.coordinator import Coordinator
from dsdb.env.beats import sleep_to_beat
from dsdb.jobs import Statistics, VersionHolds
from dsdb.kv.errors import KvError, sentence
from dsdb.kv.ids import SYSTEM_RANGE, NodeId
from dsdb.kv.requests import ScanReply, ScanRequest
from dsdb.node.cluster.node_directory import Directory
from dsdb.ranges import Router
from dsdb.rpc import Method, MethodKind, Peers, RpcError
from dsdb.rpc.errors import Declined, NotSent
from dsdb.session import SessionServer
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS, NEW_CLUSTER_VALUES, SETTINGS_KEY, SHORTCUTS, decode_settings
from dsdb.sql.ports.transactions import RangeUnavailableError, TransactionRetryError
from dsdb.storage.keys import KEY_MIN, point_span
from dsdb.store.maintenance.folding import RowPagePolicy
from dsdb.store.snapshots.throttle import REPAIR_TIMES
from dsdb.store.store import Store
from dsdb.txn import TransactionFactory

log = logging.getLogger("dsdb.node")

READ_S = 3.0
"""Time between two reads."""
SPREAD_S = READ_S + 0.5
"""Longest wait for other nodes after a change.  By then they have read it by themselves."""
CHANGE_TRIES = 20
SESSION_TIMEOUTS = ("idle_in_transaction_session_timeout", "statement_timeout")
"""Session settings in milliseconds whose defaults are cluster settings."""
SESSION_WORDS = ("isolation_mode", "postgres_version")
"""The same for settings whose values are words."""

_POSTGRES = CLUSTER_SETTINGS["postgres_version"]
_ENCODE = msgspec.msgpack.Encoder().encode


class SettingsChanged(msgspec.Struct, frozen=True, array_like=True):
    """Tells a node to read the settings.  It sends the same back when it has applied them."""


READ_SETTINGS: Method[SettingsChanged, SettingsChanged] = Method(112, "read settings", MethodKind.CALL, SettingsChanged, SettingsChanged)


class ClusterSettings:
    """Reads, changes and applies cluster settings.  One for each node."""

    def __init__(
        self,
        *,
        node_id: NodeId,
        directory: Directory,
        peers: Peers,
        router: Router,
        transactions: TransactionFactory,
        store: Store,
        coordinator: Coordinator,
        version_holds: VersionHolds,
        statistics: Statistics,
        sessions: Callable[[], SessionServer],
        audit: AuditLog,
    ) -> None:
        self._node_id, self._directory, self._peers = node_id, directory, peers
        self._router = router
        self._transactions = transactions
        self._store = store
        self._coordinator = coordinator
        self._version_holds = version_holds
        self._statistics = statistics
        self._sessions = sessions
        self._audit = audit
        self._applied = NEW_CLUSTER_VALUES
        """The parts begin with these values."""
        for throttle in store.snapshot_rates:
            throttle.urgent_times = REPAIR_TIMES
        self._begun = 0
        """Counts reads when they begin, and changes when they have committed."""
        self._newest = 0
        """The number of the read or change whose values hold."""
        self.on_postgres_version: Callable[[str], None] = lambda _: None
        """Learns the cluster's version of PostgreSQL at the first read, and after each change."""

    @property
    def are_read(self) -> bool:
        """Whether the node has applied the cluster's values since it started."""
        return self._newest > 0

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Read and apply settings until cancelled."""
        task_status.started()
        while True:
            try:
                await self.refresh()
            except RangeUnavailableError as error:
                log.info("the cluster's settings were not read: %s", error)
            await sleep_to_beat(READ_S)

    async def refresh(self) -> None:
        """Read the settings, and apply them.  Raises RangeUnavailableError."""
        number = self._next_number()
        self._use(await self.read(), number)

    async def read(self) -> dict[str, float]:
        """Return the stored settings by name.  Raises RangeUnavailableError."""
        try:
            return await self._read()
        except KvError as error:
            raise RangeUnavailableError(sentence(error.detail)) from error

    async def change(self, name: str, value: float | None) -> None:
        """Store a setting, and wait until the nodes follow it.  None restores the default.  Raises PortError."""
        for attempt in range(1, CHANGE_TRIES + 1):
            txn = self._transactions.begin()
            (stored,) = await txn.get([SETTINGS_KEY])
            values = decode_settings(stored)
            values.pop(name, None)
            if value is not None:
                values[name] = value
            txn.put(SETTINGS_KEY, _ENCODE(values))
            try:
                await txn.commit()
            except TransactionRetryError:
                if attempt == CHANGE_TRIES:
                    raise
                continue
            break
        log.info("cluster setting %s is %s", name, "its default" if value is None else value)
        self._use(values, self._next_number())
        await self.spread()

    async def spread(self) -> None:
        """Have all nodes apply the stored settings, and wait for that.  A node that is down reads them when it starts."""
        with trio.move_on_after(SPREAD_S):
            async with trio.open_nursery() as nursery:
                for entry in self._directory.entries():
                    if entry.node_id != self._node_id:
                        nursery.start_soon(self._tell, entry.node_id)
                with suppress(RangeUnavailableError):
                    await self.refresh()

    async def _tell(self, node_id: NodeId) -> None:
        try:
            await self._peers.call(node_id, READ_SETTINGS, SettingsChanged(), timeout_s=SPREAD_S)
        except NotSent:
            pass
        except RpcError:
            await trio.sleep_forever()  # until its next read, which is all that a node of release 0.6 has

    async def serve_changed(self, request: SettingsChanged) -> SettingsChanged:
        """Apply the settings that another node has changed.  Raises Declined."""
        try:
            await self.refresh()
        except RangeUnavailableError as error:
            raise Declined(str(error)) from error
        return request

    async def _read(self) -> dict[str, float]:
        reply = await self._router.send(KEY_MIN, lambda _: ScanRequest(SYSTEM_RANGE, point_span(SETTINGS_KEY), None, 1, 1 << 20))
        assert isinstance(reply, ScanReply), reply
        return decode_settings(reply.values[0] if reply.values else None)

    def _next_number(self) -> int:
        self._begun += 1
        return self._begun

    def _use(self, values: dict[str, float], number: int) -> None:
        if number < self._newest:
            return
        if not self._newest or values.get(_POSTGRES.name) != self._applied.get(_POSTGRES.name):
            self.on_postgres_version(_POSTGRES.spelled(values.get(_POSTGRES.name, _POSTGRES.default)))
        self._newest = number
        if values != self._applied:
            self._apply(values)
            self._applied = values

    def _apply(self, values: dict[str, float]) -> None:
        moves = values.get("rebalance_moves_max")
        self._coordinator.use(dead_after_s=values.get("dead_after"), moves_max=None if moves is None else int(moves))
        self._store.closed_timestamps.set_lag(values.get("closed_lag"))
        self._store.consistency.throttle.bytes_per_s = values.get("check_bytes_per_s", CLUSTER_SETTINGS["check_bytes_per_s"].default)
        self._store.consistency.interval_s = values.get("check_interval", CLUSTER_SETTINGS["check_interval"].default)
        for throttle in self._store.snapshot_rates:
            throttle.bytes_per_s = values.get("snapshot_bytes_per_s", CLUSTER_SETTINGS["snapshot_bytes_per_s"].default)
            throttle.urgent_times = 1.0 if "snapshot_bytes_per_s" in values else REPAIR_TIMES
        self._store.loads.cold_ranges.rest_s = values.get("merge_after", CLUSTER_SETTINGS["merge_after"].default)
        self._store.folding.share = values.get("fold_percent", CLUSTER_SETTINGS["fold_percent"].default) / 100
        self._store.folding.use_row_pages(RowPagePolicy(int(values.get("row_pages", CLUSTER_SETTINGS["row_pages"].default))))
        for name in SHORTCUTS:
            setattr(self._store.shortcuts, name, bool(values.get(f"enable_{name}", True)))
        self._sessions().default_settings = _session_defaults(values)
        self._sessions().admission.configure(is_enabled=bool(values.get("admission", 1)), slots=int(values.get("admission_slots", 0)))
        self._version_holds.age_s = values.get("version_age", CLUSTER_SETTINGS["version_age"].default)
        self._version_holds.limit_s = values.get("version_hold", CLUSTER_SETTINGS["version_hold"].default)
        self._audit.use_size(int(values.get("audit_bytes", 0)))
        self._statistics.percent = values.get("statistics_percent", CLUSTER_SETTINGS["statistics_percent"].default)


def _session_defaults(values: dict[str, float]) -> dict[str, str]:
    """Return the session settings that cluster settings give."""
    defaults = {name: str(round(values[name] * 1000)) for name in SESSION_TIMEOUTS if name in values}
    return defaults | {name: CLUSTER_SETTINGS[name].spelled(values[name]) for name in SESSION_WORDS if name in values}
