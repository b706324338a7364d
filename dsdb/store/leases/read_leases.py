"""Read leases: a store reads the present of a rarely written index without a message (rule 63).

    holder                                  every other replica of the range
      ASK, four times a second ───────────▶ puts a read latch on the index; the leaseholder only if nobody has written there lately
      reads, once all have answered ◀────── PROMISE
      stops reading ◀────────────────────── REVOKE: a writer has met the read latch of the replica that leads now
      RELEASE ────────────────────────────▶ after all holders, or their expiration: the read latch is recorded and lifted (`read_latches`)

A follower reads its own replica.  A store without one gets a copy of a small index with the leaseholder's first grant.

Invariants:
- While a read lease lasts, nothing is written in its span, whichever replica leads.  All others granted it in the holder's term, and the
  lease ends with that term at a follower.  A copy counts only while the leaseholder names the same term and log index.
- The holder counts a grant from its request, less the drift of clocks, and the other replica from its receipt.
- After a RELEASE, the holder ignores the answers to its earlier requests.  After a REVOKE, the same read latch backs no further grant.

Not here: a store that has restarted waits for its forgotten grants (`low_water`), and so does a new replica (`replica_changes`).
"""

import math
from collections.abc import Callable
from functools import partial
from typing import NoReturn, TypeAlias

import msgspec
from msgspec.structs import replace

from dsdb.env import beats
from dsdb.env.pending import Pending
from dsdb.kv.ids import RangeId, StoreId
from dsdb.storage.errors import StorageError
from dsdb.storage.keys import INDEX_PREFIX_BYTES, SYSTEM_END, Span, prefix_end, prefix_span
from dsdb.store.concurrency.latches import ReadLatch
from dsdb.store.evaluation import latched_reads
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.read_latches import ReadLatches
from dsdb.store.replica.replica import Replica
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.index_copy import IndexCopy
from dsdb.store.shared.messages import ReadLeaseNote, ReadLeaseStep, StoreFrame
from dsdb.store.state.commands import ChangeReplicasCommand

READS_MIN = 8
"""Reads of an index after which a follower asks for a lease.  A revocation costs about as much as so many reads save."""
QUIET_S = 2.0
"""A leaseholder grants a lease only if it has watched an index for so long without a write."""
ASK_AGAIN_S, PAUSE_MAX_S = 1.0, 60.0
"""Pause after a refusal.  It doubles, up to the maximum, with each lease that was revoked before it had served READS_MIN reads."""
UNUSED_S = 10.0
"""A lease that no read has used for so long is not renewed, and a read latch for which nobody has asked is removed."""
LEASES_MAX, INDEXES_MAX = 128, 2_048
"""Leases for which a store asks at a time; and indexes whose reads it counts, or that it latches."""
COPY_ROWS_MAX, COPY_BYTES_MAX = 1_024, 256 * 1024
"""A copy has fewer rows and bytes of values, so that the leaseholder reads it in a few milliseconds."""
TOKEN_BITS = 62
_NO_REPLICA = RangeId(0)
"""Stands for the range in the demand for a copy, because a read does not look its range up."""

_Index: TypeAlias = tuple[RangeId, bytes]
"""A range, and the prefix of an index."""


class _Round(msgspec.Struct):
    """One request to the other replicas, and the lease that their answers make."""

    asked: ReadLeaseNote
    sent_at: float
    missing: set[StoreId]
    until: float = math.inf
    index: int = 0
    """From the leaseholder's answer."""
    copy: IndexCopy | None = None


class _Demand(msgspec.Struct):
    """The reads of one index at a store that does not lead it."""

    end: bytes
    """Of the index's keys."""
    reads: int = 0
    """Since the last revocation."""
    served: int = 0
    """Those of them that a lease has served."""
    read_at: float = 0.0
    ask_at: float = 0.0
    pause_s: float = 0.0
    is_quiet: bool = False
    """The leaseholder has granted it.  Until then it is the only one to be asked."""
    rounds: dict[int, _Round] = {}
    """Incomplete ones, by token."""
    lease: _Round | None = None
    copied: ReadLeaseNote | None = None
    """The grant that brought the copy."""


class _Grant(msgspec.Struct):
    """The read latch of one index at another replica."""

    replica: Replica
    read_latch: ReadLatch
    token: int
    since: float
    asked_at: float = 0.0
    holders: dict[StoreId, float] = {}
    """Each store that has had a grant, with its expiration; 0 after a release."""
    is_revoked: bool = False
    term: int = 0
    index: int = 0
    """The applied index at the first grant as the leaseholder of `term`.  It stays, so holders need not keep up with other tables."""


class ReadLeases:
    """Both sides of the exchange, for one store."""

    def __init__(self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop, read_latches: ReadLatches) -> None:
        self._context, self._replicas, self._loop, self._read_latches, self._now = context, replicas, loop, read_latches, context.clock.now
        self._demands: dict[_Index, _Demand] = {}
        self._asking: dict[_Index, _Demand] = {}
        """Those of them for which this store asks."""
        self._grants: dict[_Index, _Grant] = {}
        self._wake: Pending[None] = Pending()
        self.reads = self.revocations = 0
        """Reads that leases have served here, and grants of this store that writers have ended."""
        self.locate: Callable[[bytes], tuple[RangeId, StoreId] | None] = lambda _: None
        """Returns the range of a key and its leaseholder, if the node knows them and a copy can pay; set by the node."""

    def note_earlier_peers(self) -> None:
        """Note that other nodes may hold copies from this store's earlier run.  Call it before the store runs."""
        self._context.liveness.had_peers = True

    async def run(self) -> NoReturn:
        """Renew leases, and end grants."""
        while True:
            if not (self._asking or self._grants):
                self._wake = Pending()
                await self._wake.wait()
            now = self._now()
            for index, demand in sorted(self._asking.items()):
                self._ask(index, demand, now)
            pause_s = self._context.config.support_duration_s / 3
            for index, grant in sorted(self._grants.items()):
                if grant.is_revoked or now > grant.asked_at + UNUSED_S:
                    pause_s = self._context.config.tick_interval_s
                    self._end_if_free(index, grant)
            await beats.sleep_to_beat(pause_s)

    def receive(self, frame: StoreFrame) -> None:
        """Process the notes in a frame."""
        for note in frame.read_leases:
            index = note.range_id, note.prefix
            match note.step:
                case ReadLeaseStep.ASK:
                    self._send(frame.sender, self._grant(frame.sender, note) or replace(note, step=ReadLeaseStep.REFUSE))
                case ReadLeaseStep.PROMISE | ReadLeaseStep.REFUSE:
                    for demand in filter(None, map(self._demands.get, (index, (_NO_REPLICA, note.prefix)))):
                        self._take_answer(demand, frame.sender, note)
                case ReadLeaseStep.REVOKE:
                    self._release(index)
                    self._release((_NO_REPLICA, note.prefix))
                    self._send(frame.sender, replace(note, step=ReadLeaseStep.RELEASE))
                case ReadLeaseStep.RELEASE if (grant := self._grants.get(index)) is not None and grant.token == note.token:
                    grant.holders[frame.sender] = 0.0
                    self._end_if_free(index, grant)

    def _send(self, to: StoreId, note: ReadLeaseNote) -> None:
        self._loop.outbox.tell_read_lease(to, note)
        self._loop.schedule()

    # ---- The holder ----

    def reader(self, replica: Replica | None, start: bytes, end: bytes, now: float) -> Replica | IndexCopy | None:
        """Count a read of a span, and return the follower or the copy that may serve it at this moment.  replica: of its range."""
        shortcuts = self._context.shortcuts
        if not shortcuts.read_leases or (replica is None and not shortcuts.index_copies):
            return None
        index = _NO_REPLICA if replica is None else replica.range_id, start[:INDEX_PREFIX_BYTES]
        if (demand := self._demands.get(index)) is None:
            if len(self._demands) >= INDEXES_MAX:
                self._demands = dict(self._asking)
            demand = self._demands[index] = _Demand(prefix_end(index[1]))
        demand.read_at, demand.reads = now, demand.reads + 1
        lease = demand.lease
        if lease is not None and now < lease.until and end <= demand.end and (replica is None or _is_current(replica, lease)):
            demand.served, self.reads = demand.served + 1, self.reads + 1
            return replica or lease.copy
        is_due = demand.reads >= READS_MIN and now >= demand.ask_at and start >= SYSTEM_END
        if is_due and index not in self._asking and len(self._asking) < LEASES_MAX:
            self._asking[index] = demand
            self._wake.settle(None)
        return None

    def _ask(self, index: _Index, demand: _Demand, now: float) -> None:
        if any(now > each.sent_at + self._context.config.support_duration_s for each in demand.rounds.values()):
            # A replica is silent.  The grants of the others would only delay writers.
            demand.ask_at = now + UNUSED_S / 2
        # Writers would wait for a slow store's RELEASE.
        is_wanted = demand.ask_at <= now <= demand.read_at + UNUSED_S and not self._context.slowness.cause
        found = self._next_round(index, demand, now) if is_wanted else None
        if found is None:
            del self._asking[index]
            demand.rounds, demand.is_quiet, demand.lease, demand.copied = {}, False, None, None
            demand.ask_at = max(demand.ask_at, now + ASK_AGAIN_S / 4)
            return
        leader, one = found
        demand.rounds[one.asked.token] = one
        for store in sorted(one.missing) if demand.is_quiet else (leader,):
            self._send(store, one.asked)

    def _next_round(self, index: _Index, demand: _Demand, now: float) -> tuple[StoreId, _Round] | None:
        """Return the leaseholder of an index and a new round; None unless another store is known to lead."""
        own, token = self._context.store_id, self._context.chance.getrandbits(TOKEN_BITS)
        if index[0] == _NO_REPLICA:
            if (place := self.locate(index[1])) is None or place[0] in self._replicas or place[1] == own:
                return None
            if not demand.is_quiet or (copied := demand.copied) is None or copied.copy is None:
                return place[1], _Round(ReadLeaseNote(ReadLeaseStep.ASK, place[0], index[1], token), now, {place[1]})
            asked = replace(copied, step=ReadLeaseStep.ASK, token=token, duration_s=0.0, copy=None)
            return place[1], _Round(asked, now, set(copied.copy.stores), copy=copied.copy)
        replica = self._replicas.get(index[0])
        if replica is None or (leader := replica.leader_store) is None or leader == own:
            return None
        asked = ReadLeaseNote(ReadLeaseStep.ASK, *index, token, replica.raft.term, replica.descriptor.generation)
        return leader, _Round(asked, now, {member.store_id for member in replica.descriptor.replicas} - {own})

    def _take_answer(self, demand: _Demand, sender: StoreId, note: ReadLeaseNote) -> None:
        if (one := demand.rounds.get(note.token)) is None:
            return
        if note.step is ReadLeaseStep.REFUSE or _outdates_copy(note, one):
            demand.rounds, demand.is_quiet, demand.ask_at = {}, False, self._now() + max(ASK_AGAIN_S, note.duration_s)
            return
        if note.copy is not None:
            demand.copied, one.copy, one.missing = note, note.copy, set(note.copy.stores)
            one.asked = replace(note, step=ReadLeaseStep.ASK, duration_s=0.0, copy=None)
        one.missing.discard(sender)
        one.until = min(one.until, one.sent_at + note.duration_s * (1 - self._context.config.clock_drift_max))
        one.index = max(one.index, note.index)
        if not demand.is_quiet:
            demand.is_quiet = True
            for store in sorted(one.missing):
                self._send(store, one.asked)
        if one.index and not one.missing:
            demand.lease = one
            demand.rounds = {token: later for token, later in demand.rounds.items() if later.sent_at > one.sent_at}

    def _release(self, index: _Index) -> None:
        self._asking.pop(index, None)
        if (old := self._demands.get(index)) is not None:
            pause_s = 0.0 if old.served >= READS_MIN else min(max(2 * old.pause_s, ASK_AGAIN_S), PAUSE_MAX_S)
            self._demands[index] = _Demand(old.end, ask_at=self._now() + pause_s, pause_s=pause_s)

    # ---- The other replicas ----

    def _grant(self, holder: StoreId, asked: ReadLeaseNote) -> ReadLeaseNote | None:
        """Return the answer to a request; None for a plain refusal."""
        replica, now, wants_copy, copy = self._replicas.get(asked.range_id), self._now(), asked.term == 0, None
        if replica is not None and wants_copy and replica.is_leader:
            asked = replace(asked, term=replica.raft.term, generation=replica.descriptor.generation)
        if replica is None or not _may_grant(replica, asked) or (grant := self._latched(replica, asked.prefix)) is None:
            return None
        grant.asked_at = now
        if replica.is_leader:
            if now < grant.since + QUIET_S or not replica.holds_lease(now):
                return None
            member = replica.descriptor.replica_on(holder)
            if wants_copy and (member is not None or (copy := _copy_of(replica, prefix_span(asked.prefix))) is None):
                return replace(asked, step=ReadLeaseStep.REFUSE, duration_s=UNUSED_S)
            if grant.term != asked.term:
                grant.term, grant.index = asked.term, replica.machine.applied.index
            if member is not None and holder not in grant.holders:
                replica.raft.announce_commit(member.replica_id)
                replica.mark_dirty()
        duration_s, index = self._context.config.support_duration_s, grant.index if replica.is_leader else 0
        grant.holders[holder] = now + duration_s
        return replace(asked, step=ReadLeaseStep.PROMISE, index=index, duration_s=duration_s, copy=copy)

    def _latched(self, replica: Replica, prefix: bytes) -> _Grant | None:
        """Put a read latch on an index, unless it has one.  Return None if a writer is there."""
        index = replica.range_id, prefix
        if (grant := self._grants.get(index)) is not None:
            return grant if grant.replica is replica and not grant.is_revoked else None
        if len(self._grants) >= INDEXES_MAX or replica.latches.has_writer((), [span := prefix_span(prefix)]):
            return None
        read_latch = ReadLatch(partial(self._revoke, index), spans={span})
        replica.latches.read_latches.append(read_latch)
        grant = self._grants[index] = _Grant(replica, read_latch, self._context.chance.getrandbits(TOKEN_BITS), self._now())
        self._wake.settle(None)
        return grant

    def _revoke(self, index: _Index) -> None:
        grant, now = self._grants[index], self._now()
        if not grant.is_revoked:
            grant.is_revoked = True
            self.revocations += bool(grant.holders)
            for holder, until in sorted(grant.holders.items()):
                if until > now:
                    self._send(holder, ReadLeaseNote(ReadLeaseStep.REVOKE, *index, grant.token))
            self._end_if_free(index, grant)

    def _end_if_free(self, index: _Index, grant: _Grant) -> None:
        """End a grant, unless a holder may still rely on it."""
        if grant.holders and max(grant.holders.values()) > self._now():
            return
        del self._grants[index]
        if grant.holders and grant.replica.is_leader:
            self._read_latches.take_over(grant.replica, grant.read_latch)
        else:
            # Nothing was read under it, or the low water of this replica's next lease covers the reads.
            grant.replica.latches.lift(grant.read_latch)


def _is_current(replica: Replica, lease: _Round) -> bool:
    """Tell whether a holder has all rows of its lease, and is still the follower that asked for it."""
    raft, machine, asked = replica.raft, replica.machine, lease.asked
    is_same = raft.term == asked.term and machine.state.descriptor.generation == asked.generation
    return is_same and raft.log.applied == machine.applied.index >= lease.index and replica.is_readable


def _outdates_copy(grant: ReadLeaseNote, one: _Round) -> bool:
    """Tell whether the leaseholder's read latch has not stood since the copy of a round was read."""
    return one.copy is not None and grant.index not in (0, one.asked.index)


def _copy_of(replica: Replica, span: Span) -> IndexCopy | None:
    """Read all rows of a latched index; None if it is too large, has an intent, or lies in several ranges."""
    if not replica.descriptor.span.covers(span):
        return None
    copy = IndexCopy(replica.context.timestamps.latest, (), (), tuple([member.store_id for member in replica.descriptor.replicas]))
    while len(copy.keys) < COPY_ROWS_MAX:
        try:
            reply = latched_reads.scan(replica, span, copy.ts, latched_reads.ROWS_MAX, False, False, None)
        except StorageError:
            return None  # the next request for these rows reports it
        if reply is None or sum(map(len, values := copy.values + reply.values)) >= COPY_BYTES_MAX:
            return None
        copy = replace(copy, ts=reply.ts, keys=copy.keys + reply.keys, values=values)
        if reply.resume is None:
            return copy
        span = reply.resume
    return None


def _may_grant(replica: Replica, asked: ReadLeaseNote) -> bool:
    """Tell whether a replica has the holder's term and members, and adds none that the holder would not ask."""
    is_changing = replica.is_changing or any(isinstance(each.command, ChangeReplicasCommand) for each in replica.pending.values())
    return replica.raft.term == asked.term != 0 and replica.descriptor.generation == asked.generation and not is_changing
