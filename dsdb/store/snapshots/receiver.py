"""Receive Raft snapshots: how a replica that lacks the log gets a whole range, copied from an engine snapshot of another replica.

    sender                                  receiver
      │ header, chunks of a part ────────────▶ │ stages the chunks as they arrive (`staging`)
      │ ◀─ acknowledged ─────────────────────  │ (a part that was interrupted is sent again, from the same engine snapshot)
      │ the next part … the last ────────────▶ │ all complete: steps InstallSnapshot into the Raft core
      │                                        │ switch, one batch: delete old keys and log, write the new state, mark as "installing"
      │                                        │ copy: ingest the staged files, and move the other chunks into place
      │ ◀─ done ─────────────────────────────  │ end, one batch: delete the marker and the staged chunks; the replica resumes

A crash before the switch leaves the old replica as it was.  After a later crash the copy is repeated, with the same result.

A store that has skipped a split lacks the right side, and cannot vote for it.  If that range has no leader, a candidate sends the Raft
snapshot instead.  Applied state is committed, so the new replica is like one that has lagged since then.

A quarantined replica takes a leader's Raft snapshot even if its log is complete, and keeps the entries after it (`replica_repair`).

Invariants:
- The switch is atomic: a voter never loses acknowledged entries before it has a complete newer state.
- A Raft snapshot never overlaps another replica's keys, and never brings back a replica that was removed.
- Only a leader replaces the state of an existing replica, and only in the name of a term that it leads.
- The sender copies one state: keys, outcomes, transaction records, descriptor and applied index come from one engine snapshot.
- While both stores run, an acknowledged part is not sent again.  A Raft snapshot whose sender is silent is deleted after
  `snapshot_patience_s` if another needs its place, else after EXPIRY_FACTOR times as long: a busy sender may pause for long.
- All Raft snapshots that a store sends, and all that it receives, stay within the rate of a `Throttle` each.
- Files are ingested only after the switch is durable, and deleted only after the end is.
- The receiver holds the event loop for one chunk at a time, and never rests: the sender sets the pace.  The loop counts the bytes of the
  batches here, so that its next sync does not block on them.
"""

import logging
from collections.abc import AsyncIterator, Callable
from itertools import groupby
from operator import attrgetter
from typing import NoReturn

import trio

from dsdb.kv.ids import RangeId
from dsdb.raft.messages import NO_REPLICA, InstallSnapshot, Membership
from dsdb.raft.ready import Ready
from dsdb.scheduler import turn
from dsdb.storage.engine.port import Engine, StagedFile, WriteBatch
from dsdb.storage.errors import CorruptionError, DiskFullError, StorageError, WriteStallError
from dsdb.storage.keys import prefix_end
from dsdb.store.concurrency.waiter import Waiter
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.replica import Replica, StagedSnapshot
from dsdb.store.shared.context import StoreContext
from dsdb.store.shared.messages import SnapshotHeader, TransportError
from dsdb.store.snapshots.staging import Staging, file_prefix
from dsdb.store.snapshots.throttle import Throttle
from dsdb.store.state.chunks import put_chunk, sections
from dsdb.store.state.merging import as_frozen, is_absorbed
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.state.stored_state import (
    META,
    Applied,
    Installing,
    ReplicaKeys,
    ReplicatedState,
    clear_keys,
    encode,
    note_cleared,
    read_installing,
    read_replicated,
    read_tombstone,
    staging_key,
    staging_prefix,
)

log = logging.getLogger("dsdb.store")

EXPIRY_FACTOR = 8


class SnapshotReceiver:
    """Receives Raft snapshots and installs them."""

    def __init__(
        self, context: StoreContext, replicas: dict[RangeId, Replica], loop: RaftLoop, on_installed: Callable[[Replica], None]
    ) -> None:
        self._context = context
        self._replicas = replicas
        self._loop = loop
        self._on_installed = on_installed
        self._in_progress: set[RangeId] = set()
        """Ranges whose chunks are being staged or copied."""
        self._switched: list[Replica] = []
        """Replicas whose staged chunks are to be copied."""
        self._copy_waiter: Waiter[None] | None = None
        self._partials: dict[RangeId, Staging] = {}
        self._expiry_waiter: Waiter[None] | None = None
        self.throttle = Throttle(context.clock, context.config.snapshot_bytes_per_s)

    # ---- Receiving ----

    async def receive(self, header: SnapshotHeader, chunks: AsyncIterator[bytes]) -> None:
        """Receive a part of a Raft snapshot; for the last part, return after the installation.  Raises TransportError."""
        range_id = header.descriptor.range_id
        partial = self._begin(header)
        is_taken, is_kept = False, header.first_chunk > 0
        try:
            await self._stage(header, partial, chunks)
            is_kept = not header.is_last
            if is_kept:
                return
            incoming = StagedSnapshot(header, partial.contents)
            is_taken = self._offer(incoming)
            if is_taken:
                del self._partials[range_id]
                await incoming.waiter.wait()
        except StorageError as error:
            # A damaged chunk is sent again, but a file cannot be continued after an error.
            is_kept = is_kept and type(error) is CorruptionError
            raise TransportError(str(error)) from None
        finally:
            partial.is_active = False
            partial.heard_at = self._context.clock.now()
            if not is_taken and not is_kept:
                self._drop(range_id)

    def _begin(self, header: SnapshotHeader) -> Staging:
        """Return the state that a part continues, or a new one for the first part.  Raises TransportError."""
        range_id = header.descriptor.range_id
        partial = self._partials.get(range_id)
        if partial is not None and partial.is_active:
            raise TransportError(f"a Raft snapshot of range {range_id} is being received")
        self._check_fits(header)
        now = self._context.clock.now()
        if header.first_chunk == 0:
            if partial is not None:
                if header.sender_replica == NO_REPLICA and now < partial.heard_at + self._context.config.snapshot_patience_s:
                    # Several candidates would otherwise interrupt each other.
                    raise TransportError(f"a Raft snapshot of range {range_id} is being received")
                # Its sender has started again, or another store has become the sender.
                self._drop(range_id)
            if len(self._in_progress) >= self._context.config.snapshot_receivers_max:
                self._drop_silent(self._context.config.snapshot_patience_s, count_max=1)
            if range_id in self._in_progress or len(self._in_progress) >= self._context.config.snapshot_receivers_max:
                raise TransportError(f"store {self._context.store_id} takes no Raft snapshot of range {range_id} now")
            # An ingestion holds the GIL, so no thread could take its syncs, or its copy of the file, off the event loop.
            may_ingest = not self._loop.has_slow_syncs and self._context.engine.ingests_in_place()
            partial = self._partials[range_id] = Staging(self._context, header, self._write, self._loop.run_blocking, may_ingest=may_ingest)
            self._in_progress.add(range_id)
            if (replica := self._replicas.get(range_id)) is not None and replica.damage is not None:
                # Stop applying, because a Raft snapshot cannot replace a newer state.
                replica.machine.is_damaged = True
            if self._expiry_waiter is not None:
                self._expiry_waiter.settle(None)
                self._expiry_waiter = None
        elif partial is None or partial.snapshot_id != header.snapshot_id or header.first_chunk > partial.checksum.chunks:
            raise TransportError(f"chunk {header.first_chunk} is not the next one of the Raft snapshot of range {range_id}")
        partial.is_active = True
        return partial

    def _drop(self, range_id: RangeId) -> None:
        """Delete the received parts of a Raft snapshot."""
        self._partials.pop(range_id, None)
        self._in_progress.discard(range_id)
        self._clear_stage(range_id)
        self._remove_files(range_id)

    def _remove_files(self, range_id: RangeId) -> None:
        self._context.engine.remove_staged(file_prefix(range_id))

    def _drop_silent(self, silence_s: float, count_max: int | None = None) -> None:
        """Delete Raft snapshots whose senders have been silent for so long, those that are silent longest first."""
        heard_before = self._context.clock.now() - silence_s
        idle = [(partial.heard_at, range_id) for range_id, partial in self._partials.items() if not partial.is_active]
        for _, range_id in sorted(each for each in idle if each[0] < heard_before)[:count_max]:
            log.info("range %d: deleted a Raft snapshot that its sender abandoned", range_id)
            self._drop(range_id)

    async def _run_expiry(self) -> NoReturn:
        """Delete Raft snapshots that their senders have abandoned."""
        while True:
            if not self._partials:
                self._expiry_waiter = Waiter()
                await self._expiry_waiter.wait()
            patience_s = self._context.config.snapshot_patience_s
            await trio.sleep(patience_s)
            self._drop_silent(patience_s * EXPIRY_FACTOR)

    def _check_fits(self, header: SnapshotHeader) -> None:
        """Refuse a Raft snapshot that does not belong here.  Raises TransportError."""
        descriptor = header.descriptor
        member = descriptor.replica(header.to)
        is_member = header.to in header.metadata.membership.members()
        if member is None or member.store_id != self._context.store_id or not is_member:
            raise TransportError(f"replica {header.to} of range {descriptor.range_id} does not belong to store {self._context.store_id}")
        if read_tombstone(self._context.engine, descriptor.range_id) > header.to:
            raise TransportError(f"replica {header.to} of range {descriptor.range_id} was removed from store {self._context.store_id}")
        for range_id in sorted(self._replicas):
            replica = self._replicas[range_id]
            if range_id == descriptor.range_id:
                if header.sender_replica == NO_REPLICA:
                    raise TransportError(f"range {range_id} has a replica here, which takes Raft snapshots only from a leader")
                if replica.replica_id != header.to or replica.is_installing:
                    raise TransportError(f"range {range_id} has replica {replica.replica_id} here, not {header.to}, or it is busy")
            elif replica.descriptor.span.overlaps(descriptor.span) and (
                replica.is_installing or not is_absorbed(as_frozen(replica.machine.state), descriptor)
            ):
                raise TransportError(f"range {descriptor.range_id} overlaps range {range_id}, whose split is not applied here")

    async def _stage(self, header: SnapshotHeader, partial: Staging, chunks: AsyncIterator[bytes]) -> None:
        """Stage the chunks of a part as they arrive, except those that an earlier attempt has brought.

        Raises TransportError if the part is incomplete, or if after the last part the count or the checksum of all chunks differs.
        """
        received = 0
        async for chunk in chunks:
            await self.throttle.wait_for(len(chunk), times=self.throttle.urgent_times if header.is_urgent else 1.0)
            if header.first_chunk + received == partial.checksum.chunks and not partial.is_complete:
                await partial.add(chunk)
            received += 1
            await turn(is_urgent=True)
        if received != header.part_chunks or header.is_last != partial.is_complete:
            raise TransportError(f"received {received} of {header.part_chunks} chunks of range {header.descriptor.range_id}")
        await partial.sync()

    async def _write(self, batch: WriteBatch, installing: Replica | None = None) -> None:
        """Write a batch.  Raises TransportError if the disk is full, unless a replica is being installed, which must succeed.

        A merge may remove that replica meanwhile.  Then nothing more is written in its place.
        """
        config = self._context.config
        while installing is None or not installing.is_destroyed:
            try:
                self._context.engine.write(batch)
                self._loop.count_unsynced(batch.size_bytes)
                return
            except WriteStallError:
                await trio.sleep(config.stall_backoff_s)
            except DiskFullError as error:
                if installing is None:
                    raise TransportError(str(error)) from None
                await trio.sleep(config.disk_full_probe_s)

    def _clear_stage(self, range_id: RangeId) -> None:
        batch = self._context.engine.new_batch()
        prefix = staging_prefix(range_id)
        batch.delete_range(META, prefix, prefix_end(prefix))
        # How much was staged is not known here.  The family is small otherwise, so an estimate that is too high costs little.
        batch.note_freed(META, prefix, prefix_end(prefix), 4 * self._context.config.snapshot_part_bytes)
        try:
            self._context.engine.write(batch)
        except WriteStallError, DiskFullError:
            # The next Raft snapshot overwrites the rest, or the next start deletes it.
            log.warning("range %d: the staged chunks of a Raft snapshot could not be deleted", range_id)

    # ---- Installing ----

    def _offer(self, incoming: StagedSnapshot) -> bool:
        """Step a staged Raft snapshot into the Raft core.  Return whether it was accepted.  Raises TransportError if it no longer fits."""
        header = incoming.header
        self._check_fits(header)
        if self._loop.is_stalled:
            raise TransportError("the disk is busy")
        replica = self._replicas.get(header.descriptor.range_id)
        is_new = replica is None
        if replica is None:
            stand_in = ReplicatedState(descriptor=header.descriptor, membership=Membership())
            replica = Replica(self._context, header.to, stand_in)
            self._replicas[replica.range_id] = replica
        replica.incoming = incoming
        replica.learn_stores_of(header.descriptor)
        if header.sender_replica == NO_REPLICA:
            replica.raft.start_from(header.metadata)
        else:
            replica.stores[header.sender_replica] = header.sender
            replica.raft.step(InstallSnapshot(to=header.to, sender=header.sender_replica, term=header.term, snapshot=header.metadata))
            if replica.damage is not None and not replica.is_halted and replica.raft.term == header.term:
                replica.raft.replace_state(header.metadata)
        self._loop.mark(replica.range_id)
        # Run this range's turn now, because only after it is known whether the core accepts the Raft snapshot.
        self._loop.turn_first(replica.range_id)
        if not incoming.is_taken:
            replica.incoming = None
            if is_new:
                del self._replicas[replica.range_id]
                self._loop.forget(replica.range_id)
                raise TransportError(f"the Raft snapshot of range {replica.range_id} was not wanted")
            if replica.damage is not None:
                raise TransportError(f"the Raft snapshot of range {replica.range_id} does not fit the log of the damaged replica yet")
        return incoming.is_taken

    def switch(self, replica: Replica, batch: WriteBatch, ready: Ready) -> Callable[[], None]:
        """Put the switch to the received state into the batch.  Return what to do after it is written."""
        incoming = replica.incoming
        assert incoming is not None, f"range {replica.range_id}: the core took a Raft snapshot that is not staged"
        assert ready.snapshot == incoming.header.metadata, (ready.snapshot, incoming.header.metadata)
        incoming.is_taken = True
        header, keys = incoming.header, replica.keys
        # A deletion under the files would cost a flush before they are ingested, and a compaction of them afterwards.
        if not (incoming.contents.files and self._is_empty(replica)):
            clear_keys(batch, replica.descriptor.span)
            clear_keys(batch, header.descriptor.span)
        note_cleared(batch, replica.descriptor.span, replica.machine.applied.size_bytes)
        for prefix in (keys.outcomes, keys.records, keys.provisional):
            batch.delete_range(META, prefix, prefix_end(prefix))
        state = ReplicatedState(
            descriptor=header.descriptor,
            membership=header.metadata.membership,
            floor=header.floor,
            threshold=header.threshold,
            mark=header.mark,
            merge=header.merge,
            oracle_starts=header.oracle_starts,
            large_indexes=header.large_indexes,
        )
        batch.put(META, keys.replicated, encode(state))
        applied = Applied(header.metadata.index, header.metadata.term, header.size_bytes, header.closed, header.intents)
        batch.put(META, keys.applied, encode(applied))
        batch.put(META, keys.installing, encode(incoming.contents))
        # The new state replaces any damaged data.
        batch.delete(META, keys.quarantined)
        if replica.raft.log.last_index > header.metadata.index:
            replica.log.truncate(batch, header.metadata.index, header.metadata.term)
        else:
            replica.log.reset(batch, header.metadata.index, header.metadata.term)
        replica.is_installing = True
        replica.recheck_lease()

        def begin_copy() -> None:
            self._switched.append(replica)
            if self._copy_waiter is not None:
                self._copy_waiter.settle(None)
                self._copy_waiter = None

        return begin_copy

    def _is_empty(self, replica: Replica) -> bool:
        """Return whether a replica is new, and the engine surely has no keys in its place."""
        empty_until, places = self._context.engine.empty_until, sections(replica.descriptor.span)
        try:
            return not replica.machine.applied.index and all(empty_until(family, *span) == span.end for family, span in places)
        except CorruptionError:
            return False

    async def run(self) -> None:
        """Copy the staged chunks of switched replicas into place, and delete abandoned ones, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_expiry)
            nursery.start_soon(self._run_copies)

    async def _run_copies(self) -> NoReturn:
        while True:
            if not self._switched:
                self._copy_waiter = Waiter()
                await self._copy_waiter.wait()
            replica = self._switched.pop(0)
            try:
                await self._copy(replica)
            except BaseException:
                # The replica cannot serve until everything is copied.  Start again, after the others.
                self._switched.append(replica)
                raise

    async def _copy(self, replica: Replica) -> None:
        context = self._context
        incoming = replica.incoming
        assert incoming is not None, replica.range_id
        if incoming.contents.files:
            await self._loop.wait_synced()
        for files in _by_family(incoming.contents):
            await self._ingest(replica, files)
        for number in range(incoming.contents.chunks):
            await self._write(self._staged_batch(replica, number), replica)
            await turn(is_urgent=True)
        batch = context.engine.new_batch()
        put_end(batch, replica.keys, replica.range_id)
        await self._write(batch, replica)
        if incoming.contents.files:
            await self._loop.wait_synced()
            self._remove_files(replica.range_id)
        if replica.is_destroyed:
            self._drop(replica.range_id)
            incoming.waiter.settle(None)
        else:
            self._finish(replica, incoming)

    async def _ingest(self, replica: Replica, files: list[StagedFile]) -> None:
        """Ingest files of one family, unless a merge removes the replica first."""
        while True:
            await turn(is_urgent=True)
            try:
                if replica.is_destroyed or self._try_ingest(files):
                    return
                await self._loop.run_blocking(self._flush)
            except WriteStallError, DiskFullError:
                await trio.sleep(self._context.config.disk_full_probe_s)

    def _try_ingest(self, files: list[StagedFile]) -> bool:
        return self._context.engine.ingest(files)

    def _flush(self) -> None:
        self._context.engine.flush()

    def _staged_batch(self, replica: Replica, number: int) -> WriteBatch:
        """Return a batch that copies a staged chunk into place."""
        batch = self._context.engine.new_batch()
        put_staged(self._context.engine, batch, replica.keys, replica.range_id, number)
        return batch

    def _finish(self, replica: Replica, incoming: StagedSnapshot) -> None:
        state = read_replicated(self._context.engine, replica.keys)
        assert state is not None, replica.range_id
        replica.machine = StateMachine(self._context.engine, replica.keys, state, self._context.column_cache)
        replica.learn_stores()
        replica.look_for_blocks()
        replica.incoming = None
        replica.is_installing = False
        replica.damage = None
        index = incoming.header.metadata.index
        replica.finish_covered_by_snapshot(index)
        replica.raft.applied(index)
        self._context.log_waits.reached(replica.range_id, index)
        replica.raft.compacted()
        self._in_progress.discard(replica.range_id)
        log.info("range %d: replica %d installed a Raft snapshot at %d", replica.range_id, replica.replica_id, index)
        self._on_installed(replica)
        self._loop.mark(replica.range_id)
        incoming.waiter.settle(None)


def _by_family(contents: Installing) -> list[list[StagedFile]]:
    family_of = attrgetter("family.value")
    return [list(files) for _, files in groupby(sorted(contents.files, key=family_of), family_of)]


def put_staged(engine: Engine, batch: WriteBatch, keys: ReplicaKeys, range_id: RangeId, number: int) -> None:
    """Put the contents of a staged chunk into a batch.  Raises CorruptionError."""
    chunk = engine.get(META, staging_key(range_id, number))
    if chunk is None:
        raise CorruptionError(f"chunk {number} of the Raft snapshot of range {range_id} is not staged")
    put_chunk(batch, keys, chunk)
    # `put_end` deletes the chunk, but does not know its size.
    batch.note_freed(META, staging_prefix(range_id), prefix_end(staging_prefix(range_id)), len(chunk))


def put_end(batch: WriteBatch, keys: ReplicaKeys, range_id: RangeId) -> None:
    """Finish an installation: delete its marker and the staged chunks."""
    batch.delete(META, keys.installing)
    prefix = staging_prefix(range_id)
    batch.delete_range(META, prefix, prefix_end(prefix))


def finish_installations(engine: Engine, range_ids: list[RangeId]) -> None:
    """At a start, repeat copies that a crash interrupted, and delete staged chunks of Raft snapshots that were never switched to."""
    for range_id in range_ids:
        keys = ReplicaKeys(range_id)
        installing = read_installing(engine, keys)
        if installing is None:
            continue
        damage = _ingest_again(engine, installing)
        for number in range(installing.chunks):
            batch = engine.new_batch()
            put_staged(engine, batch, keys, range_id, number)
            engine.write(batch)
        batch = engine.new_batch()
        if damage is not None:
            batch.put(META, keys.quarantined, f"range {range_id} lacks a part of its Raft snapshot: {damage}".encode())
        put_end(batch, keys, range_id)
        engine.write(batch)
        engine.sync()
        log.info("range %d: finished the installation of a Raft snapshot", range_id)
    batch = engine.new_batch()
    batch.delete_range(META, staging_prefix(RangeId(0)), prefix_end(staging_prefix(RangeId(0))[:1]))
    engine.write(batch)
    engine.remove_staged("")


def _ingest_again(engine: Engine, installing: Installing) -> CorruptionError | None:
    """Ingest the files of an interrupted installation.  Return the error if one is lost, as in a salvaged store."""
    try:
        for files in _by_family(installing):
            while not engine.ingest(files):
                engine.flush()
    except CorruptionError as error:
        return error
    return None
