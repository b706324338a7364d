"""Messages for other stores, collected until the end of a turn.  Then each store gets one frame.

Invariants:
- Messages to one store keep the order in which they were added.
"""

from collections.abc import Iterable
from typing import TypeAlias

from msgspec.structs import replace

from dsdb.env import Clock
from dsdb.kv.ids import RangeId, StoreId
from dsdb.kv.lock_requests import PassedLock
from dsdb.raft.messages import ReplicaId
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.store.shared.disk_health import DiskHealth
from dsdb.store.shared.messages import (
    ChecksumReport,
    ClosedUpdate,
    DamageNotice,
    HealthReport,
    RaftEnvelope,
    ReadLeaseNote,
    ReplicaNotice,
    StoreFrame,
    SupportGrant,
    SupportRequest,
    Transport,
)

Addressed: TypeAlias = tuple[StoreId, RaftEnvelope | ReplicaNotice]
"""A store, and a Raft message for it or the notice that its replica was removed (`RaftLoop.tell_removed`)."""


class _PendingFrame:
    """The contents of the next frame to one store, beside its Raft messages."""

    __slots__ = (
        "checksums",
        "closed",
        "cuts",
        "damaged",
        "grant",
        "inquiries",
        "installed",
        "locks",
        "missing",
        "read_leases",
        "removed",
        "request",
        "wants_closed",
        "wrong",
    )

    def __init__(self) -> None:
        self.request: SupportRequest | None = None
        self.grant: SupportGrant | None = None
        self.removed: list[ReplicaNotice] = []
        self.missing: list[ReplicaNotice] = []
        self.inquiries: list[ReplicaNotice] = []
        self.closed: ClosedUpdate | None = None
        self.wants_closed = False
        self.checksums: list[ChecksumReport] = []
        self.damaged: list[DamageNotice] = []
        self.wrong: list[DamageNotice] = []
        self.locks: list[tuple[RangeId, tuple[PassedLock, ...]]] = []
        self.installed: list[tuple[RangeId, ReplicaId, int]] = []
        self.cuts: list[tuple[RangeId, bytes]] = []
        self.read_leases: list[ReadLeaseNote] = []


class Outbox:
    """The frames that the current turn will send."""

    def __init__(self, sender: StoreId, transport: Transport, disk_health: DiskHealth, clock: Clock) -> None:
        self._clock = clock
        self._sender = sender
        self._disk_health = disk_health
        self._transport = transport
        self._messages: dict[StoreId, list[RaftEnvelope]] = {}
        """Raft messages, with an entry for every store that gets a frame."""
        self._frames: dict[StoreId, _PendingFrame] = {}
        """All other contents, which few frames have."""
        self._owed: dict[StoreId, tuple[SupportGrant, float]] = {}
        """Grants that go with the next frame to a store, whatever causes it, and since when they wait."""
        self.issued: Timestamp = MIN_TIMESTAMP
        """The highest issued timestamp known here.  It is sent with support requests and grants."""
        self.health: HealthReport | None = None
        """It is sent with them too."""
        self.is_stopping = False
        """All frames say that this store wants no leases."""

    def _to(self, store: StoreId) -> _PendingFrame:
        frame = self._frames.get(store)
        if frame is None:
            frame = self._frames[store] = _PendingFrame()
            if store in self._owed:
                grant, since = self._owed.pop(store)
                frame.grant = replace(grant, held_s=self._clock.now() - since)
            self._messages.setdefault(store, [])
        return frame

    def add(self, messages: Iterable[Addressed]) -> None:
        """Add messages."""
        for to, message in messages:
            if isinstance(message, ReplicaNotice):
                self._to(to).removed.append(message)
                continue
            self._messages.setdefault(to, []).append(message)
            if to in self._owed:
                self._to(to)

    def request(self, to: StoreId, request: SupportRequest) -> None:
        """Ask for support."""
        self._to(to).request = request

    def grant(self, to: StoreId, grant: SupportGrant) -> None:
        """Promise support."""
        self._to(to).grant = grant

    def grant_later(self, to: StoreId, grant: SupportGrant) -> None:
        """Promise support with the next frame to a store.  `send_owed` creates a frame if nothing else does."""
        if to in self._messages:
            self._to(to).grant = grant
        else:
            self._owed[to] = grant, self._clock.now()

    def send_owed(self) -> None:
        """Send the waiting grants at the end of this turn."""
        for store in sorted(self._owed):
            self._to(store)

    def tell_missing(self, to: StoreId, notice: ReplicaNotice) -> None:
        """Tell a store that the replica it sent messages to is not here."""
        self._to(to).missing.append(notice)

    def inquire(self, to: StoreId, notice: ReplicaNotice) -> None:
        """Ask a store whether our replica was removed."""
        self._to(to).inquiries.append(notice)

    def tell_closed(self, to: StoreId, update: ClosedUpdate) -> None:
        """Send a closed timestamp update, at most one before the next `flush`."""
        frame = self._to(to)
        assert frame.closed is None, f"two updates for store {to} in one frame"
        frame.closed = update

    def want_closed(self, to: StoreId) -> None:
        """Ask a store to start a new session of closed timestamp updates."""
        self._to(to).wants_closed = True

    def report_checksum(self, to: StoreId, report: ChecksumReport) -> None:
        """Send a checksum for a check that the other store runs."""
        self._to(to).checksums.append(report)

    def tell_damaged(self, to: StoreId, notice: DamageNotice) -> None:
        """Tell a store that a replica here is out of service."""
        self._to(to).damaged.append(notice)

    def tell_wrong(self, to: StoreId, notice: DamageNotice) -> None:
        """Tell a store that its replica differs from most others of its range."""
        self._to(to).wrong.append(notice)

    def pass_locks(self, to: StoreId, range_id: RangeId, locks: tuple[PassedLock, ...]) -> None:
        """Send the row locks of a range to the store that takes over its lease."""
        self._to(to).locks.append((range_id, locks))

    def tell_installed(self, to: StoreId, range_id: RangeId, replica_id: ReplicaId, index: int) -> None:
        """Tell a store that a third replica has taken a Raft snapshot, and so skips the splits up to its index."""
        self._to(to).installed.append((range_id, replica_id, index))

    def announce_cut(self, to: StoreId, range_id: RangeId, key: bytes) -> None:
        """Tell a store that a range is about to be split at a key."""
        self._to(to).cuts.append((range_id, key))

    def tell_read_lease(self, to: StoreId, note: ReadLeaseNote) -> None:
        """Send a step of a read lease."""
        self._to(to).read_leases.append(note)

    def tell_disk(self, to: StoreId) -> None:
        """Send a frame even if it is empty, because each frame has the state of the disk."""
        self._messages.setdefault(to, [])

    def flush(self) -> bool:
        """Send a frame to every store for which there is something to send.  Return whether there was any."""
        if not self._messages:
            return False
        all_messages, self._messages = self._messages, {}
        refuses_writes = self._disk_health.refuses_writes
        disk = self._disk_health.state if refuses_writes else self._disk_health.space
        for store in sorted(all_messages):
            messages, frame = tuple(all_messages[store]), self._frames.pop(store, None)
            if frame is None:
                plain = StoreFrame(
                    sender=self._sender, messages=messages, refuses_writes=refuses_writes, is_stopping=self.is_stopping, disk=disk
                )
                self._transport.send(store, plain)
                continue
            self._transport.send(
                store,
                StoreFrame(
                    sender=self._sender,
                    messages=messages,
                    request=frame.request,
                    grant=frame.grant,
                    removed=tuple(frame.removed),
                    missing=tuple(frame.missing),
                    inquiries=tuple(frame.inquiries),
                    issued=MIN_TIMESTAMP if frame.request is None and frame.grant is None else self.issued,
                    closed=frame.closed,
                    wants_closed=frame.wants_closed,
                    checksums=tuple(frame.checksums),
                    damaged=tuple(frame.damaged),
                    wrong=tuple(frame.wrong),
                    refuses_writes=refuses_writes,
                    is_stopping=self.is_stopping,
                    disk=disk,
                    locks=tuple(frame.locks),
                    installed=tuple(frame.installed),
                    cuts=tuple(frame.cuts),
                    read_leases=tuple(frame.read_leases),
                    health=None if frame.request is None and frame.grant is None else self.health,
                ),
            )
        return True
