"""Changes of the catalogue: a change commits the next version, and waits until no node uses an older one.

    DDL         change(): lock the version ▸ wait until no node uses a version before V ▸ commit V+1 ▸ send it to all nodes
                ▸ wait until each has answered, or has no live lease before V+1
    COMMIT      commit_draft(): lock the version in the transaction ▸ [get promises of all nodes] ▸ apply the draft, commit it with the rows
                ▸ send V+1 as above

Barriers.  A transaction that drops or truncates a table, and has read or written other rows, must see all earlier writes to that table, and
later ones must fail even at nodes that still use the old version.  The same is true if it changes a table so that statements cannot use
both versions at a time (`compatibility`).  So it first has a *schema barrier* keep all others from the table.  Usually the nodes promise
that, which costs one message each.  If one of them cannot be asked, or the barrier must last, it is stored, in a version of its own.

A changer that fails commits an empty version.  Before it asks for promises, it waits for the leases of nodes to which it has no connection,
so that readers do not wait with it.  Barriers are also stored if the transaction has flushed, if they cover more than 256 tables, or if its
last try at the commit took two seconds.

A stored barrier must not outlive its owner, because writers wait for it.  The owner's node removes those that it no longer needs, also
after a restart or an outage.  If that node has lost its lease, a waiting statement does so.

Invariants:
- At most two adjacent versions are in use in the cluster: V+1 is published only when no node uses one before V.  An empty version, which
  only ends promises, counts as the one before it, and need not wait.
- Every change locks the version before any other row of the catalogue, so commits queue, and neither deadlock nor starve each other.
- A change that relies on promises commits only if each live lease row is one with which its node has answered (rule 54).
- A change that relies on stored barriers commits only at a version that still has them.  So removing a barrier is always safe.
- A draft commits above all commits that were made under leases older than its version.  It needs no lease itself, because its transaction
  has read the version.

Not here: the content of the catalogue (`catalog`), a node's own lease and answers (`node_lease`), and how notices travel (`notify`).
"""

import weakref
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeAlias

import trio

from dsdb.sql.catalog.catalog import Catalog, Changes, SchemaBarrier
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import NewVersion, bootstrap, format_after, lock_catalog, read_version, take_id, write_changes
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft, Exclusion, NotAtOnceError, changed_by_others
from dsdb.sql.catalog.lease_trust import LeaseTrust
from dsdb.sql.catalog.node_lease import (
    LEASE_DURATION_MS,
    LEASES,
    PROMISE_S,
    LeaseRow,
    NodeLease,
    Promise,
    VersionNotice,
    decode_lease,
    lease_key,
    retried,
)
from dsdb.sql.catalog.row_layouts import is_same_definition
from dsdb.sql.errors import CannotConnectNowError, FeatureNotSupportedError, SerializationError, SqlError, UnknownOutcomeError
from dsdb.sql.notice import Notice
from dsdb.sql.ports.transactions import (
    CommitDisturbedError,
    CommitGuard,
    DeadlineExceededError,
    Isolation,
    PortError,
    RowLockedError,
    SpanScan,
    Transaction,
    TransactionRetryError,
    WriteBlockedError,
)
from dsdb.storage import formats
from dsdb.storage.keys import point_span
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp, from_milliseconds
from dsdb.timeline import Purpose, spending

NOTIFY_SECONDS = 1.0
"""How long a change waits for the answers to a notice.  After that it looks whether the leases have expired."""
NOTICE_BYTES_MAX = 1 << 20
"""Nodes read a larger change themselves."""
FINISH_S = 3.0
"""How long a cancelled statement goes on publishing a change that has committed.  After that its client gets 40003."""
RESERVED_IDS_MAX = 32
"""Ids that a node takes with one commit.  It begins with few, because it drops the rest when another node creates an object."""
_DRAIN_POLL_S = 0.05
"""Interval at which a waiting change reads the leases of other nodes."""

BARRIER_MS = 30_000
"""Time limit of a barrier.  Its transaction commits before that, or fails."""
PROMISED_TABLES_MAX = 256
"""A commit that bars more tables stores its barriers, because it may take longer than nodes keep a promise."""
BARRIER_WAIT_S = 15.0
"""How long a transaction waits for other users of a table that it drops or truncates.  Longer than the lease of a dead node."""
ROW_WAIT_S = 5.0
"""How long the commit of a draft waits for a row lock that it has lost.  The holder may be waiting for its barrier."""
_BARRIER_POLL_S = 0.02
_BARRIER_POLLS = 25
"""Checks of the local catalogue for the end of a barrier, before the node renews its lease to look again."""
_ABANDONED_POLL_S = 0.5
"""Interval at which a node that has stored barriers looks whether it still needs them."""
_TAKE_IDS_S = 5.0
"""For so long, a reservation of ids whose outcome is unknown is repeated."""
_LIFT_S = 5.0
"""How long a failed transaction tries to remove its barriers."""

Answers: TypeAlias = dict[int, LeaseRow]
"""By node id."""


async def _no_nodes(format: int) -> Sequence[int]:
    return ()


class CatalogLeases(NodeLease):
    """This node's lease on the catalogue, and the schema changes that this node makes.

    notify(notice, answers): has all other live nodes `answer`, and notes each answer as it comes.  It may miss some; their leases expire.
    outdated_nodes(format): returns the members of the cluster that do not know a format of the catalogue.
    learn_nodes: asks all nodes which members and versions they know, so that `outdated_nodes` misses none.
    absent_nodes: returns the other members that `notify` cannot reach now.  is_only_node: tells that there are no other members.
    on_format(old, new): is called when a change of this node has raised the version of the cluster.
    """

    def __init__(
        self,
        *,
        node_id: int,
        transactions: Callable[..., Transaction],
        fresh_timestamp: Callable[[], Awaitable[Timestamp]],
        notify: Callable[[VersionNotice, Answers], Awaitable[None]],
        outdated_nodes: Callable[[int], Awaitable[Sequence[int]]] = _no_nodes,
        learn_nodes: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        absent_nodes: Callable[[], Sequence[int]] = tuple,
        is_only_node: Callable[[], bool] = bool,
        on_catalog: Callable[[Catalog], None] = lambda _: None,
        on_format: Callable[[int, int], None] = lambda _old, _new: None,
        format_of_texts: Callable[[Catalog, Changes], int] = lambda catalog, _: catalog.format,
        duration_ms: int = LEASE_DURATION_MS,
        trust: LeaseTrust | None = None,
    ) -> None:
        super().__init__(node_id, transactions, fresh_timestamp, on_catalog, duration_ms, trust)
        self._format_of_texts, self._on_format = format_of_texts, on_format
        self._notify, self.absent_nodes, self._is_only_node = notify, absent_nodes, is_only_node
        self._outdated_nodes, self._learn_nodes = outdated_nodes, learn_nodes
        self.commit_guard: CommitGuard | None = None
        """The guard of changes.  Only the overlay that a job gets has one (`dsdb.jobs.job_claim`)."""
        self.barrier_waits = 0
        """Statements that wait for a barred table now."""
        self._drained = 0
        """The latest version for which this node has seen that no older one is in use.

        New leases are for the current version only, so this stays true.
        """
        self._misses_answers = False
        """Whether a node with a live lease has not answered for the last version that this one has waited for."""
        self._reserved_ids: list[int] = []
        """Ids that this node has taken and not used, ascending."""
        self._reserved_count = 1
        """How many it has taken last."""

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Renew the lease while statements use it, and end the promises and barriers of changes that have died, until cancelled."""
        await self.renew()
        task_status.started()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._end_old_promises)
            nursery.start_soon(self._lift_abandoned_barriers)
            await self._keep_lease()

    async def _end_old_promises(self) -> None:
        while True:
            while not self._promises:
                await self._switched.wait()
            # A weak reference keeps no dropped table in memory.
            promised = None if self._stored is None else weakref.ref(self._stored)
            await trio.sleep(PROMISE_S)
            if promised is not None and self._stored is not None and self._stored is promised():
                await self._end_promises(self._stored.version)

    async def _lift_abandoned_barriers(self) -> None:
        while True:
            while not self._owners_of_own_barriers():
                await self._switched.wait()
            await trio.sleep(_ABANDONED_POLL_S)
            for owner in sorted(self._owners_of_own_barriers() - self._barrier_owners):
                await self.lift_barriers(owner)
                with suppress(PortError, SqlError):
                    await self.renew()  # another node may have lifted them

    def _owners_of_own_barriers(self) -> set[bytes]:
        barriers = () if self._stored is None else self._stored.barriers.values()
        return {barrier.owner for barrier in barriers if barrier.node_id == self.node_id}

    async def _end_promises(self, version: int) -> None:
        """End all promises that were made at a version, by a later one.  Wait for no lease: statements wait for this."""

        async def pass_version() -> VersionNotice:
            txn = self._begin()
            try:
                catalog = await lock_catalog(txn, self._stored)
                if catalog.version != version:
                    return VersionNotice(catalog.version)
                change = await CatalogEditor(catalog, self.take_id).write(txn)
                await txn.commit()
                return VersionNotice(change.version, change)
            finally:
                txn.give_up()

        # After a failure, each node that has promised tries again.
        with suppress(PortError, SqlError):
            await self._ask(await retried(pass_version), {})

    async def change[T](self, edit: Callable[[CatalogEditor], Awaitable[T]], *, committed: Callable[[], None] | None = None) -> T:
        """Change the catalogue in one transaction, and return when every node uses the new version or has lost its lease.

        `edit` may run several times.  Raises what it raises, CannotConnectNowError, SerializationError, UnknownOutcomeError.
        *Durability*: the change is durable when `committed` is called.  A cancellation before that changes nothing.
        """
        taken: list[int] = []
        while True:
            result, change, is_whole = await retried(lambda: self._try_change(edit, taken))
            if is_whole:
                break
            assert change is not None, "parents were changed"
            await self._publish(change)
        if change is not None:
            await (self._publish(change) if committed is None else self._finish(change, committed))
        return result

    async def _try_change[T](self, edit: Callable[[CatalogEditor], Awaitable[T]], taken: list[int]) -> tuple[T, NewVersion | None, bool]:
        """Return the result of `edit`, the new version if there is one, and whether it has all changes.

        If not, it only has the parents' lists for new foreign keys (`CatalogEditor.missing_listings`), and the ids that `edit` has taken
        were added to `taken`, for the next try.
        """
        txn = self._begin()
        txn.guard = self.commit_guard
        ids: list[int] = []

        async def new_id() -> int:
            if len(ids) == len(taken) and self._reserved_ids:
                taken.append(self._reserved_ids.pop(0))
            ids.append(taken[len(ids)] if len(ids) < len(taken) else await take_id(txn))
            return ids[-1]

        try:
            drained = self._drained
            catalog = await lock_catalog(txn, self._stored)
            if catalog.version > drained:
                await self._wait_older_gone(catalog.version)
                # Move the reads above all commits under older leases.
                await txn.advance()
            editor = CatalogEditor(catalog, new_id)
            result = await edit(editor)
            if not editor.is_changed:
                return result, None, True
            editor.least_format = max(editor.least_format, await self._checked_format(catalog, editor.changes))
            listings = editor.missing_listings()
            next_version = await (write_changes(txn, catalog, listings, ()) if listings else editor.write(txn))
            await txn.commit(deadline=None if editor.before_commit is None else await editor.before_commit(txn))
        finally:
            txn.give_up()
        if listings:
            taken[:] = ids
        elif editor.least_format > catalog.format:
            self._on_format(catalog.format, editor.least_format)
        return result, next_version, not listings

    async def _checked_format(self, catalog: Catalog, changes: Changes) -> int:
        """Return the format of the catalogue after some changes.  Raises FeatureNotSupportedError if some nodes do not know it."""
        format = await format_after(changes, catalog.format)
        if format < formats.CLUSTER:
            format = max(format, self._format_of_texts(catalog, changes))
        if format > catalog.format:
            await self.check_versions("this change of the schema is", format, is_final=True)
        return format

    async def check_versions(self, what: str, format: int = formats.CLUSTER, *, is_final: bool = False) -> None:
        """Refuse a feature while some nodes run a version that does not know it.  Raises FeatureNotSupportedError, PortError.

        what: the feature and its verb, as in "changefeeds are"; format: of the cluster, since which the feature exists.
        is_final: the caller raises the cluster's format, so what this node has heard of the others is not enough.
        """
        if is_final and not await self._outdated_nodes(format):
            await self._learn_nodes()
        if outdated := await self._outdated_nodes(format):
            raise FeatureNotSupportedError(
                f"{what} not supported while nodes run an older version of dsdb",
                detail=f"An older version runs on node {', '.join(map(str, outdated))}.",
                hint="Upgrade these nodes, or decommission those that will not come back.",
            )

    async def raise_format(self, what: str, format: int, *, committed: Callable[[], None] | None = None) -> None:
        """Keep older nodes out of the cluster for good.  The caller holds no catalogue.

        Raises as `check_versions` and `change` do.
        """

        async def edit(editor: CatalogEditor) -> None:
            editor.least_format = format

        if self._stored is not None and self._stored.format >= format:
            return
        await self.check_versions(what, format, is_final=True)
        await self.change(edit, committed=committed)

    def format_warnings(self, before: Catalog) -> tuple[Notice, ...]:
        """Return a warning for the client of a change if the cluster's version has risen since the catalogue with which it began."""
        if self._stored is None or self._stored.format <= before.format:
            return ()
        raised = f"the cluster's version was raised from {before.format} to {self._stored.format}"
        return (Notice(f"{raised}: older releases of dsdb can no longer join it or open its stores", "01000", "WARNING"),)

    # Ids.

    async def take_id(self) -> int:
        """Take an id for a table or sequence that a transaction creates.  It is not given back if the transaction fails."""
        if not self._reserved_ids:
            self._reserved_count = min(2 * self._reserved_count, RESERVED_IDS_MAX)
            taken = await self.take_ids(self._reserved_count)
            self._reserved_ids = list(taken)
        return self._reserved_ids.pop(0)

    async def take_ids(self, count: int) -> Sequence[int]:
        """Take several such ids, ascending."""

        async def take() -> int:
            txn = self._begin()
            first = await take_id(txn, count)
            await txn.commit()
            return first

        give_up_at = trio.current_time() + _TAKE_IDS_S
        while True:
            try:
                first = await retried(take)
            except UnknownOutcomeError as error:
                # The ids may have been taken.  They stay unused.
                if trio.current_time() > give_up_at:
                    raise CannotConnectNowError(f"could not reserve an id for the new object: {error.message}") from error
            else:
                self._reserved_ids = []
                return range(first, first + count)

    def _use_version(self, catalog: Catalog, now: Timestamp) -> None:
        # A later object shall have a higher id, because dumps and messages list objects in that order.
        changed = None if self._stored is None else catalog.changed_since(self._stored.version)
        if self._reserved_ids and (changed is None or any(number > self._reserved_ids[-1] for _, number in changed)):
            self._reserved_ids, self._reserved_count = [], 1
        super()._use_version(catalog, now)

    # Schema changes within transactions.

    async def commit_draft(
        self,
        txn: Transaction,
        draft: CatalogDraft,
        check: Callable[[Catalog], None],
        *,
        is_alone: bool,
        is_slow: bool,
        exclusion: Exclusion | None,
        committed: Callable[[], None],
        deadline: Callable[[Catalog], Awaitable[Timestamp]],
    ) -> None:
        """Commit a transaction with its draft, and return when every node uses the new version or has lost its lease.

        check: is called with the current catalogue, and raises SerializationError if the transaction cannot commit there; is_alone: the
        transaction has read and written no rows; is_slow: the commit may outlast promises; exclusion: stands in for the locks of a change
        at once; deadline: is called last, and gives the latest timestamp of the commit.
        Raises PortError, CannotConnectNowError, SerializationError, UnknownOutcomeError.
        *Durability*: the transaction is durable when `committed` is called.  A failure before that leaves only barriers, which it removes.
        """
        owner, barred = txn.describe().attempt, await draft.barred(is_alone=is_alone)
        promise = None if is_slow and exclusion is None else await self._promise_for(txn, barred, exclusion)
        until, promised_at, leased, is_committing = MAX_TIMESTAMP, 0, None, False
        try:
            if barred and promise is None:
                until = await self.raise_barriers(barred, owner)
            elif promise is not None:
                await self._outwait_absent(may_wait=exclusion is None)
                if exclusion is not None:
                    # The commit then carries the statement's reads, which saves their refresh after the promises.
                    txn.end_snapshot()
            catalog = await self._lock_version(txn, waits=promise is None)
            check(catalog)
            _check_not_barred(barred, catalog, owner)
            if promise is None:
                _check_still_barred(barred, catalog)
            await draft.onto_in_slices(catalog)
            format = await self._checked_format(catalog, draft.changes)
            if promise is not None:
                promised_at = catalog.version
                leased = await self._get_promises(txn, VersionNotice(promised_at, promise=promise), barred, exclusion)
            change = await draft.write(txn, catalog, format)
            until = min(until, await deadline(catalog))
            is_committing = True
            await _commit_in_time(txn, until)
        except BaseException:
            with trio.CancelScope(shield=True), trio.move_on_after(_LIFT_S):
                if not is_committing:
                    # Release the lock on the version: other changes wait for it.
                    await txn.release_locks()
                if promised_at:
                    await self._end_promises(promised_at)
                if barred and exclusion is None:
                    await self.lift_barriers(owner)
            raise
        finally:
            self.abandon_barriers(owner)
        if format > catalog.format:
            self._on_format(catalog.format, format)
        await self._finish(change, committed, leased)

    def can_get_promises(self) -> bool:
        """Tell whether all nodes are likely to answer a `Promise`."""
        return not self._misses_answers and self._stored is not None

    async def _promise_for(self, txn: Transaction, barred: Sequence[TableDescriptor], exclusion: Exclusion | None) -> Promise | None:
        """Return what a commit asks all nodes for; None if it needs nothing, or stores its barriers.  Raises NotAtOnceError."""
        owner, table_ids = txn.describe().attempt, {table.table_id for table in barred}
        if exclusion is None:
            # The commit of a large transaction may take longer than nodes put off their renewals.
            is_small = 0 < len(barred) <= PROMISED_TABLES_MAX and not txn.has_flushed
            return Promise(owner, tuple(sorted(table_ids))) if is_small and self.can_get_promises() else None
        if txn.has_flushed or (self.users and self.users.has_locks(exclusion.modes, exclusion.pid)):
            raise NotAtOnceError
        table_ids.update(exclusion.modes)
        return Promise(owner, tuple(sorted(table_ids)), exclusion.modes, exclusion.pid) if table_ids or exclusion.keys else None

    async def _outwait_absent(self, *, may_wait: bool = True) -> None:
        """Wait for the leases of nodes that are gone, so that no table is barred meanwhile.  Raises NotAtOnceError instead of waiting.

        A node that renews its lease is not gone.
        """
        first: list[bytes | None] | None = None
        keys = [lease_key(node_id) for node_id in self.absent_nodes()]
        while keys and self.absent_nodes():
            txn = self._begin()
            rows, now = list(await txn.get(keys)), self._expired_below(await txn.read_timestamp())
            first = first or rows
            if not any(row is not None and row == old and decode_lease(row).expiration >= now for row, old in zip(rows, first)):
                return
            if not may_wait:
                raise NotAtOnceError
            with spending(Purpose.REMOTE):
                await trio.sleep(_DRAIN_POLL_S)

    async def _lock_version(self, txn: Transaction, *, waits: bool) -> Catalog:
        """Lock the version in a transaction, and return its catalogue.  waits: until no node uses an older one, and commit after that."""
        if waits and self._stored is not None:
            await self._wait_older_gone(self._stored.version)
        drained = self._drained
        with txn.checked():
            catalog = await lock_catalog(txn, self._stored)
        # At the weaker levels the checked read has taken a fresh timestamp.
        if waits and (catalog.version > drained or txn.isolation is Isolation.SERIALIZABLE):
            await self._wait_older_gone(catalog.version)
            # This second read forces our commit timestamp above all commits under older leases.
            if await read_version(self._begin()) != catalog.version:
                raise TransactionRetryError("the catalogue was changed meanwhile")
        return catalog

    async def _get_promises(
        self, txn: Transaction, notice: VersionNotice, barred: Sequence[TableDescriptor], exclusion: Exclusion | None
    ) -> Collection[int]:
        """Have all nodes with live leases make a promise, and let the commit depend on these leases.  Return the ids of the nodes."""
        scans = [SpanScan(span, None) for span in (LEASES, *map(point_span, exclusion.keys if exclusion else ()))]
        with trio.move_on_after(BARRIER_WAIT_S):
            while True:
                answers: Answers = {}
                await self._ask(notice, answers)
                # Read, and so commit, above all that was committed without the barriers.
                if txn.isolation is Isolation.SERIALIZABLE:
                    await txn.advance()
                with txn.checked(), txn.unrecorded() as reads:
                    rows, *queues = await txn.scan_many(scans)
                    now = self._expired_below(await txn.read_timestamp())
                    live = {key: lease for key, value in rows if (lease := decode_lease(value)).expiration >= now}
                    promised = [node_id for node_id, lease in answers.items() if live.get(lease_key(node_id)) == lease]
                    if len(promised) == len(live) and not any(queues):
                        reads.keep()
                        return promised
                if exclusion is not None:
                    raise NotAtOnceError
                with spending(Purpose.REMOTE):
                    await trio.sleep(_DRAIN_POLL_S)
        raise _still_used(barred[0])

    async def raise_barriers(self, tables: Sequence[TableDescriptor], owner: bytes, *, admits_readers: bool = False) -> Timestamp:
        """Close tables to all transactions except the owner's, until their next version.  A repetition extends the time limit.

        The owner must call `lift_barriers` or `abandon_barriers` at its end.
        admits_readers: as of `SchemaBarrier`; a repetition never opens a table to them again.  Return the time limit.
        Raises SerializationError if statements still use them after BARRIER_WAIT_S, CannotConnectNowError, UnknownOutcomeError.
        """
        self._barrier_owners.add(owner)
        if not admits_readers:
            await retried(self._outwait_absent)
        await self.renew_if_old()
        until = Timestamp(await self._fresh_timestamp() + from_milliseconds(BARRIER_MS))

        async def edit(editor: CatalogEditor) -> None:
            _check_not_barred(tables, editor.catalog, owner)
            for table in tables:
                present = editor.catalog.barriers.get(table.table_id)
                is_open = admits_readers and (present is None or present.admits_readers)
                editor.set_barrier(SchemaBarrier(table.table_id, owner, until, is_open, self.node_id))

        with trio.move_on_after(BARRIER_WAIT_S):
            await self.change(edit)
            return until
        raise _still_used(tables[0])

    def abandon_barriers(self, owner: bytes) -> None:
        """Note that an owner has ended.  The node removes in the background any barriers that it has left."""
        self._barrier_owners.discard(owner)

    async def lift_barriers(self, owner: bytes) -> None:
        """Remove the barriers that a transaction has stored."""
        self.abandon_barriers(owner)

        async def edit(editor: CatalogEditor) -> None:
            for table_id, barrier in editor.catalog.barriers.items():
                if barrier.owner == owner:
                    editor.remove_barrier(table_id)

        try:
            await self.change(edit)
        except PortError, SqlError:
            pass  # their node, or a statement that waits for them, tries again

    async def wait_unbarred(self, table_id: int) -> None:
        """Wait until no barrier closes a table.  Raises CannotConnectNowError, SerializationError."""
        while True:
            for _ in range(_BARRIER_POLLS):
                barrier = None if self._current is None else self._current.barriers.get(table_id)
                if barrier is None:
                    return
                self.barrier_waits += 1
                try:
                    with spending(Purpose.LOCK):
                        with trio.move_on_after(_BARRIER_POLL_S):
                            await self._switched.wait()
                finally:
                    self.barrier_waits -= 1
            if barrier is not None and await retried(partial(self._has_lapsed, barrier)):
                await self.lift_barriers(barrier.owner)
            await self.renew()

    async def _has_lapsed(self, barrier: SchemaBarrier) -> bool:
        """Tell whether the time of a barrier is over, or the lease of its owner's node."""
        now = await self._fresh_timestamp()
        if now > barrier.until or barrier.node_id in (0, self.node_id):
            return now > barrier.until
        [row] = await self._begin().get([lease_key(barrier.node_id)])
        return row is None or decode_lease(row).expiration < now

    async def wait_in_use(self, version: int) -> None:
        """Wait until every node uses a committed version or a later one, or has lost its lease.  Raises PortError, SqlError."""
        await self._wait_older_gone(version)

    # Publishing.

    async def _finish(self, change: NewVersion, committed: Callable[[], None], leased: Collection[int] | None = None) -> None:
        """Publish a change for which a client waits.  A cancellation comes too late to undo it, so it has no effect for FINISH_S."""
        # There is no checkpoint between the commit and this call, so a committed change is never reported as cancelled.
        committed()
        with trio.move_on_after(FINISH_S, shield=True):
            await self._publish(change, leased)
            return
        await self._publish(change, leased)

    async def _publish(self, change: NewVersion, leased: Collection[int] | None = None) -> None:
        """Wait until every node uses a committed version.  Raises UnknownOutcomeError if the cluster cannot be reached.

        leased: the nodes that had live leases at its commit, if they are known.
        """
        answers: Answers = {}
        is_small = sum([len(value or b"") for _, _, value in change.rows]) <= NOTICE_BYTES_MAX
        self._misses_answers = False
        try:
            # Nodes without a lease are told, too, so that their next statement need not renew.
            await self._ask(VersionNotice(change.version, change if is_small else None), answers)
            if leased is not None and all(node_id in answers for node_id in leased):
                self._drained = max(self._drained, change.version)
            await self._wait_older_gone(change.version, answers)
        except (PortError, CannotConnectNowError, SerializationError) as error:
            raise UnknownOutcomeError(
                "the change of the catalogue was committed, but whether every node uses it is not known", detail=f"{error}."
            ) from error

    async def _ask(self, notice: VersionNotice, answers: Answers) -> None:
        """Give a notice to all nodes, and note the answers that come in time.  This one always learns its version."""
        if self._is_only_node():
            await self._ask_own(notice, answers)
            return
        failure: PortError | SqlError | None = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._ask_others, notice, answers)
            try:
                await self._ask_own(notice, answers)
            except (PortError, SqlError) as error:
                # Raise it outside the nursery, which would wrap it in an ExceptionGroup.
                failure = error
        if failure is not None:
            raise failure

    async def _ask_own(self, notice: VersionNotice, answers: Answers) -> None:
        await self._learn(notice)
        with trio.move_on_after(NOTIFY_SECONDS):
            if (own := await self.answer(notice)) is not None:
                answers[self.node_id] = own

    async def _ask_others(self, notice: VersionNotice, answers: Answers) -> None:
        with trio.move_on_after(NOTIFY_SECONDS):
            await self._notify(notice, answers)

    async def _wait_older_gone(self, version: int, answers: Answers | None = None) -> None:
        """Wait until each node has answered for a version, or has no unexpired lease on an older one.  answers: if all were asked."""
        is_asked, answers = answers is not None, answers or {}
        while self._drained < version:
            txn = self._begin()
            rows, now = await txn.scan(LEASES), self._expired_below(await txn.read_timestamp())
            older = {key for key, value in rows if (lease := decode_lease(value)).version < version and lease.expiration >= now}
            if not older.issubset(map(lease_key, answers)):
                if is_asked:
                    self._misses_answers = True
                    with spending(Purpose.REMOTE):
                        await trio.sleep(_DRAIN_POLL_S)
                # Rows lag behind answers.  And whoever published this version may have died before it told all nodes.
                await self._ask(VersionNotice(version), answers)
                is_asked = True
            if older.issubset(map(lease_key, answers)):
                self._drained = max(self._drained, version)

    async def found(self) -> None:
        """Write the first catalogue of a new cluster, if there is none."""

        async def write() -> None:
            txn = self._begin()
            if await bootstrap(txn):
                await txn.commit()

        await retried(write)


def _check_not_barred(tables: Sequence[TableDescriptor], catalog: Catalog, owner: bytes) -> None:
    """Raise SerializationError if another transaction has changed or barred one of some tables."""
    for table in tables:
        present = catalog.barriers.get(table.table_id)
        if not is_same_definition(catalog.table_by_id(table.table_id), table) or (present is not None and present.owner != owner):
            raise changed_by_others(table, catalog)


def _check_still_barred(tables: Sequence[TableDescriptor], catalog: Catalog) -> None:
    """Raise DeadlineExceededError if others have lifted the barrier of one of some tables, and so may have used it."""
    for table in tables:
        if (barrier := catalog.barriers.get(table.table_id)) is None or barrier.admits_readers:
            raise DeadlineExceededError(f'table "{table.name}" was opened again, because this node was taken for dead')


def _still_used(table: TableDescriptor) -> SerializationError:
    return SerializationError(
        f'could not serialize access: statements still use table "{table.name}", which the transaction changes',
        hint="Run the transaction again.",
    )


async def _commit_in_time(txn: Transaction, deadline: Timestamp) -> None:
    """Commit a draft, for which all other changes wait.  Raises TransactionRetryError if a row stays locked for ROW_WAIT_S."""
    while True:
        try:
            await txn.commit(deadline=deadline, may_wait=False)
            return
        except (WriteBlockedError, CommitDisturbedError) as error:
            # Other transactions are replayed after a split or a new lease, but schema changes cannot be.
            if isinstance(error, CommitDisturbedError):
                if txn.has_flushed:
                    raise
                continue
        try:
            await txn.lock_writes(ROW_WAIT_S)
        except RowLockedError as error:
            await txn.release_locks()
            raise TransactionRetryError("another transaction has locked a row that the schema change has written", error.key) from error
