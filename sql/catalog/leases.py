"""Catalogue leases: each node leases a version of the catalogue, and a schema change waits until no node uses an older one.

    lease row of a node:  system_key("catalog_lease", node id) = (version, expiration)
      the node may use `version` and later ones, for reads and commits up to the timestamp `expiration`

    statement   acquire() ▸ run, commit with deadline = expiration ▸ release()
    DDL         change(): lock the version ▸ wait until no live lease is older than V ▸ commit V+1 ▸ ask all nodes to renew
                ▸ wait until none is older than V+1
    COMMIT      commit_draft(): [put up fences] ▸ wait until no live lease is older than V ▸ lock and read the version in the transaction
                ▸ apply the draft, commit it with the rows ▸ ask all nodes to renew ▸ wait until none is older than V+1

Fences.  A transaction that drops or truncates a table, and has read or written other rows, must see all earlier writes to that table, and
later ones must fail even at nodes that still use the old version.  The same is true if it changes a table so that statements cannot use
both versions at a time (`compatibility`).  So it first publishes a version with a *fence*, which keeps all other transactions from the
table.  If the transaction dies, the next one that waits for the fence removes it after its time limit.

Invariants:
- At most two adjacent versions are in use in the cluster: V+1 is published only when no unexpired lease is older than V.
- Every change locks the version before any other row of the catalogue, so changes queue, and neither deadlock nor starve each other.
- A lease row never names a later version than the oldest one that a statement of this node holds, until that version's lease has expired.
  Only the newest version's lease is extended, so a statement that stays behind delays a change no longer than a dead node does.
- A lease has expired when the oracle has issued a later timestamp.  Clocks are not compared.
- An idle node lets its lease expire, and writes nothing.
- A draft commits above all commits that were made under leases older than its version.  It needs no lease itself, because its transaction
  has read the version.

Not here: the content of the catalogue (`catalog`), how other nodes are asked to renew (`notify`), and how running statements move on to a
version that does not concern them (`execute.catalog_moves`).
"""

import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import TypeVar

import msgspec
import trio

from dsdb.sql.catalog.catalog import Catalog, Changes, Fence
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import VERSION_KEY, bootstrap, load_catalog, read_version, take_id, write_changes
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.draft import CatalogDraft, changed_by_others
from dsdb.sql.catalog.released.catalog_format import needed_format
from dsdb.sql.errors import CannotConnectNowError, FeatureNotSupportedError, SerializationError, SqlError, UnknownOutcomeError
from dsdb.sql.ports.transactions import (
    AmbiguousCommitError,
    DeadlineExceededError,
    PortError,
    RangeUnavailableError,
    RowLockedError,
    Transaction,
    TransactionRetryError,
    WriteBlockedError,
)
from dsdb.storage import formats
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp, from_milliseconds

LEASE_DURATION_MS = 10_000
"""Duration of a lease, and so the time for which a dead node can delay a schema change."""
NOTIFY_SECONDS = 1.0
"""How long a change waits for answers to its requests to renew.  After that it waits for leases to expire."""
FINISH_S = 3.0
"""How long a cancelled statement goes on publishing a change that has committed.  After that its client gets 40003."""
ATTEMPTS_MAX = 20
"""Attempts at a transaction on the catalogue that conflicts with others."""
UNKNOWN_LEASE = "the catalogue cannot be reached: it is not known whether this node's lease was renewed"
_RETRY_PAUSE_S = 0.005
_DRAIN_POLL_S = 0.05
"""Interval at which a waiting change reads the leases of other nodes."""

FENCE_MS = 30_000
"""Time limit of a fence.  Its transaction commits before that, or fails."""
FENCE_WAIT_S = 15.0
"""How long a transaction waits for other users of a table that it drops or truncates.  Longer than the lease of a dead node."""
ROW_WAIT_S = 5.0
"""How long the commit of a draft waits for a row lock that it has lost.  The holder may be waiting for its fence."""
_FENCE_POLL_S = 0.02
_FENCE_POLLS = 25
"""Checks of the local catalogue for the end of a fence, before the node renews its lease to look again."""
_LIFT_S = 5.0
"""How long a failed transaction tries to remove its fences."""

T = TypeVar("T")


class LeaseRow(msgspec.Struct, frozen=True, array_like=True):
    """A stored lease: the oldest version that the node may use, and the timestamp at which the lease expires."""

    version: int
    expiration: Timestamp


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(LeaseRow).decode


async def _no_nodes(format: int) -> Sequence[int]:
    return ()


class CatalogLeases:
    """This node's lease on the catalogue, and the schema changes that this node makes.

    transactions: begins a transaction; fresh_timestamp: returns a timestamp issued after the call; notify(version): asks all other live
    nodes to renew until they use `version`.  It may miss some; their leases expire.  outdated_nodes(format): returns the members of the
    cluster that do not know a format of the catalogue; on_catalog: is called with each version before statements use it.
    learn_nodes: asks all nodes which members and versions they know, so that `outdated_nodes` misses none.
    """

    def __init__(
        self,
        *,
        node_id: int,
        transactions: Callable[..., Transaction],
        fresh_timestamp: Callable[[], Awaitable[Timestamp]],
        notify: Callable[[int], Awaitable[None]],
        outdated_nodes: Callable[[int], Awaitable[Sequence[int]]] = _no_nodes,
        learn_nodes: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        on_catalog: Callable[[Catalog], None] = lambda _: None,
        format_of_texts: Callable[[Catalog, Changes], int] = lambda catalog, _: catalog.format,
        duration_ms: int = LEASE_DURATION_MS,
    ) -> None:
        self._format_of_texts = format_of_texts
        self.node_id = node_id
        self._begin = transactions
        self._fresh_timestamp = fresh_timestamp
        self._notify = notify
        self._outdated_nodes, self._learn_nodes = outdated_nodes, learn_nodes
        self._on_catalog = on_catalog
        self.before_lease: Callable[[Catalog], Awaitable[None]] | None = None
        """Is awaited with the newest version before each renewal is stored.  It begins before any statement uses that version."""
        self.has_writers: Callable[[], bool] = lambda: False
        """Tells whether open transactions have written.  The lease then stays, so that a schema change cannot overlook their locks."""
        self._duration = from_milliseconds(duration_ms)
        self._duration_s = duration_ms / 1000
        self._current: Catalog | None = None
        """The newest catalogue that this node has read; None before the first lease."""
        self._users: dict[int, int] = {}
        """Version → number of running statements that use it."""
        self._expirations: dict[int, Timestamp] = {}
        """Version → end of its lease, of the versions before the current one whose leases may not have expired."""
        self._row: LeaseRow | None = None
        """The lease row as last written."""
        self._renewed_at = -math.inf
        """When the last successful renewal began, on this node's clock."""
        self.fence_waits = 0
        """Statements that wait for a fenced table now."""
        self._drained = 0
        """The latest version for which this node has seen that no older one is in use.

        New leases are for the current version only, so this stays true while the version does.
        """
        self._renewing = trio.Lock()
        self._renewals = 0
        """Number of renewals begun."""
        self._has_renewed = False
        """Whether the latest renewal has succeeded."""
        self._failures = 0
        """Number of renewals that could not reach the cluster."""
        self._unreachable = ""
        """The error of the last such renewal."""
        self._is_used = False
        """Whether a statement has used the catalogue since the last renewal.  If not, the lease may expire."""

    @property
    def newest(self) -> Catalog | None:
        """The newest catalogue that this node has read, without a lease: for display, never for commits.  None before the first lease."""
        return self._current

    def acquire_nowait(self) -> Catalog | None:
        """Take the current catalogue for a statement, until `release`; None before the first lease.

        The lease may have expired.  Then the commit fails at its deadline, and the statement runs again after `renew`.
        """
        catalog = self._current
        if catalog is not None:
            self._is_used = True
            self._users[catalog.version] = self._users.get(catalog.version, 0) + 1
        return catalog

    async def acquire(self) -> Catalog:
        """Take the current catalogue for a statement, until `release`; wait for the first lease if there is none."""
        while (catalog := self.acquire_nowait()) is None:
            await self.renew()
        return catalog

    def release(self, catalog: Catalog) -> None:
        """End a statement's use of a catalogue."""
        left = self._users[catalog.version] - 1
        if left:
            self._users[catalog.version] = left
        else:
            del self._users[catalog.version]

    def resume(self, catalog: Catalog) -> bool:
        """Take a given version, such as one that was released for a while.  Return False if it is outdated and must not be used."""
        self._users[catalog.version] = self._users.get(catalog.version, 0) + 1
        return self._current is not None and self._current.version == catalog.version

    async def has_expired(self, catalog: Catalog) -> bool:
        """Whether a catalogue's lease has expired, so that its tables may have changed."""
        try:
            return await self._fresh_timestamp() > catalog.lease_expiration
        except RangeUnavailableError:
            return False  # unknown: the statement's own error is reported

    @property
    def is_old(self) -> bool:
        """Whether the lease may expire soon, after a quiet time."""
        return trio.current_time() - self._renewed_at > self._duration_s / 2

    async def renew_if_old(self) -> None:
        """Renew the lease if it `is_old`.  Raises what `renew` raises."""
        if self.is_old:
            await self.renew()

    async def renew(self, spent_s: float = 0.0) -> None:
        """Read the newest catalogue and lease it.  Raises CannotConnectNowError, SerializationError.

        Calls share a renewal that began after them; a failed one fails for all calls that came before its end.
        spent_s: time that the caller's statement has taken already; it reduces the patience of the renewal.
        """
        asked, failures = self._renewals, self._failures
        async with self._renewing:
            if self._renewals > asked and self._has_renewed:
                return
            if self._failures > failures:
                raise CannotConnectNowError(self._unreachable)
            self._renewals += 1
            self._has_renewed = False
            try:
                await _retried(lambda: self._renew(spent_s))
            except (CannotConnectNowError, UnknownOutcomeError) as error:
                # If the lease was written after all, it does no harm: no statement has used it.
                self._failures += 1
                self._unreachable = str(error) if isinstance(error, CannotConnectNowError) else UNKNOWN_LEASE
                raise CannotConnectNowError(self._unreachable) from error
            self._has_renewed = True

    async def _renew(self, spent_s: float) -> None:
        began = trio.current_time()
        now = await self._fresh_timestamp()
        txn = self._begin(spent_s=spent_s)
        catalog = self._current
        # Reading the version makes this transaction conflict with a change of the catalogue: one of them commits first.
        if catalog is None or await read_version(txn) != catalog.version:
            catalog = await load_catalog(txn, self._current)
            catalog.known_from = await txn.read_timestamp()
            catalog.lease_expiration = MIN_TIMESTAMP if self._row is None else self._row.expiration
            self._on_catalog(catalog)
            # Switch before the lease row is written: no statement may take the old version after its users were counted.  Until the row is
            # written, new statements run under the old lease, which covers later versions, too.
            if self._current is not None:
                self._expirations[self._current.version] = self._current.lease_expiration
            self._current = catalog
        if self.before_lease is not None:
            await self.before_lease(catalog)
        expiration = Timestamp(now + self._duration)
        # Statements can neither commit nor read after the end of their version's lease, so changes need not wait for them any longer.
        self._expirations = {version: end for version, end in self._expirations.items() if end >= now}
        row = LeaseRow(min(self._users.keys() & self._expirations.keys(), default=catalog.version), expiration)
        txn.put(self._key(), _encode(row))
        await txn.commit(deadline=expiration)
        self._row = row
        self._renewed_at = began
        catalog.lease_expiration = expiration
        self._is_used = False

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Renew the lease while statements use it, until cancelled."""
        await self.renew()
        task_status.started()
        pause_s = self._duration_s / 3
        while True:
            await trio.sleep(pause_s)
            lags = self._row is not None and self._current is not None and self._row.version < self._current.version
            if not self._is_used and not self._users and not lags and not self.has_writers():
                continue
            try:
                await self.renew()
            except (CannotConnectNowError, SerializationError, UnknownOutcomeError):
                # Try again in the next round.  Statements fail at their deadline meanwhile, and report it.
                continue

    async def renew_to(self, version: int) -> None:
        """Renew the lease, at the request of another node, until no statement here uses a version older than `version`."""
        while True:
            if self._current is None:
                return
            if self._row is None or self._row.version < version:
                await self.renew()
            if self._row is not None and self._row.version >= version:
                return
            await trio.sleep(_RETRY_PAUSE_S)

    async def change(self, edit: Callable[[CatalogEditor], Awaitable[T]], *, committed: Callable[[], None] | None = None) -> T:
        """Change the catalogue in one transaction, and return when every node uses the new version or has lost its lease.

        `edit` may run several times.  Raises what it raises, CannotConnectNowError, SerializationError, UnknownOutcomeError.
        *Durability*: the change is durable when `committed` is called.  A cancellation before that changes nothing.
        """
        taken: list[int] = []
        while True:
            result, version, is_whole = await _retried(lambda: self._try_change(edit, taken))
            if is_whole:
                break
            assert version is not None, "parents were changed"
            await self._publish(version)
        if version is not None:
            await (self._publish(version) if committed is None else self._finish(version, committed))
        return result

    async def _try_change(self, edit: Callable[[CatalogEditor], Awaitable[T]], taken: list[int]) -> tuple[T, int | None, bool]:
        """Return the result of `edit`, the new version if there is one, and whether it has all changes.

        If not, it only has the parents' lists for new foreign keys (`CatalogEditor.missing_listings`), and the ids that `edit` has taken
        were added to `taken`, for the next try.
        """
        txn = self._begin()
        ids: list[int] = []

        async def new_id() -> int:
            ids.append(taken[len(ids)] if len(ids) < len(taken) else await take_id(txn))
            return ids[-1]

        try:
            await txn.get_locked([VERSION_KEY])
            catalog = await load_catalog(txn, self._current)
            if catalog.version != self._drained:
                await self._wait_older_gone(catalog.version)
                # Move the reads above all commits under older leases.
                await txn.advance()
            editor = CatalogEditor(catalog, new_id)
            result = await edit(editor)
            if not editor.is_changed:
                return result, None, True
            editor.least_format = max(editor.least_format, await self._checked_format(catalog, editor.changes))
            listings = editor.missing_listings()
            next_version = write_changes(txn, catalog, listings, ()) if listings else editor.write(txn)
            await txn.commit(deadline=None if editor.before_commit is None else await editor.before_commit(txn))
        finally:
            txn.give_up()
        if listings:
            taken[:] = ids
        return result, next_version, not listings

    async def _checked_format(self, catalog: Catalog, changes: Changes) -> int:
        """Return the format of the catalogue after some changes.  Raises FeatureNotSupportedError if some nodes do not know it."""
        format = needed_format(changes, catalog.format)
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

    # Schema changes within transactions.

    async def take_id(self) -> int:
        """Take an id for a table or sequence that a transaction creates.  It is not given back if the transaction fails."""
        return (await self.take_ids(1))[0]

    async def take_ids(self, count: int) -> Sequence[int]:
        """Take several such ids, ascending."""

        async def take() -> Sequence[int]:
            txn = self._begin()
            taken = [await take_id(txn) for _ in range(count)]
            await txn.commit()
            return taken

        while True:
            try:
                return await _retried(take)
            except UnknownOutcomeError:
                continue  # if the id was taken, it stays unused

    async def commit_draft(
        self,
        txn: Transaction,
        draft: CatalogDraft,
        check: Callable[[Catalog], None],
        *,
        is_alone: bool,
        committed: Callable[[], None],
        deadline: Callable[[Catalog], Awaitable[Timestamp]],
    ) -> None:
        """Commit a transaction with its draft, and return when every node uses the new version or has lost its lease.

        check: is called with the current catalogue, and raises SerializationError if the transaction cannot commit there; is_alone: the
        transaction has read and written no rows; deadline: is called last, and gives the latest timestamp of the commit.
        Raises PortError, CannotConnectNowError, SerializationError, UnknownOutcomeError.
        *Durability*: the transaction is durable when `committed` is called.  A failure before that leaves only fences, which it removes.
        """
        owner = txn.describe().attempt
        fenced = draft.fenced(is_alone=is_alone)
        until = MAX_TIMESTAMP
        is_committing = False
        try:
            if fenced:
                until = await self.fence(fenced, owner)
            with txn.checked():
                await self._lock_version(txn)
                catalog = await load_catalog(txn, self._current)
            check(catalog)
            draft.onto(catalog)
            version = draft.write(txn, catalog, await self._checked_format(catalog, draft.changes))
            until = min(until, await deadline(catalog))
            is_committing = True
            await _commit_in_time(txn, until)
        except BaseException:
            with trio.CancelScope(shield=True), trio.move_on_after(_LIFT_S):
                if not is_committing:
                    # Release the lock on the version: other changes wait for it.
                    await txn.rollback()
                if fenced:
                    await self.lift_fences(owner)
            raise
        await self._finish(version, committed)

    async def _lock_version(self, txn: Transaction) -> None:
        """Lock and read the version in a transaction, after all older leases have ended."""
        await self._wait_older_gone(await read_version(self._begin()))
        await txn.get_locked([VERSION_KEY])
        version = await read_version(txn)
        await self._wait_older_gone(version)
        # This second read forces our commit timestamp above all commits under expired leases.
        if await read_version(self._begin()) != version:
            raise TransactionRetryError("the catalogue was changed meanwhile")

    async def fence(self, tables: Sequence[TableDescriptor], owner: bytes, *, admits_readers: bool = False) -> Timestamp:
        """Close tables to all transactions except the owner's, until their next version.  A repetition extends the time limit.

        admits_readers: as of `Fence`; a repetition never opens a table to them again.  Return the time limit.
        Raises SerializationError if statements still use them after FENCE_WAIT_S, CannotConnectNowError, UnknownOutcomeError.
        """
        until = Timestamp(await self._fresh_timestamp() + from_milliseconds(FENCE_MS))

        async def edit(editor: CatalogEditor) -> None:
            for table in tables:
                present = editor.catalog.fences.get(table.table_id)
                if editor.catalog.table_by_id(table.table_id) != table or (present is not None and present.owner != owner):
                    raise changed_by_others(table, editor.catalog)
                editor.set_fence(Fence(table.table_id, owner, until, admits_readers and (present is None or present.admits_readers)))

        with trio.move_on_after(FENCE_WAIT_S):
            await self.change(edit)
            return until
        raise SerializationError(
            f'could not serialize access: statements still use table "{tables[0].name}", which the transaction changes',
            hint="Run the transaction again.",
        )

    async def lift_fences(self, owner: bytes) -> None:
        """Open the tables that a transaction has fenced."""

        async def edit(editor: CatalogEditor) -> None:
            for table_id, fence in editor.catalog.fences.items():
                if fence.owner == owner:
                    editor.remove_fence(table_id)

        try:
            await self.change(edit)
        except (PortError, SqlError):
            pass  # the next transaction that waits for them removes them after their time limit

    async def wait_unfenced(self, table_id: int) -> None:
        """Wait until no fence closes a table.  Raises CannotConnectNowError, SerializationError."""
        while True:
            for _ in range(_FENCE_POLLS):
                fence = None if self._current is None else self._current.fences.get(table_id)
                if fence is None:
                    return
                self.fence_waits += 1
                try:
                    await trio.sleep(_FENCE_POLL_S)
                finally:
                    self.fence_waits -= 1
            if fence is not None and await self._fresh_timestamp() > fence.until:
                await self.lift_fences(fence.owner)
            await self.renew()

    async def wait_in_use(self, version: int) -> None:
        """Wait until every node uses a committed version or a later one, or has lost its lease.  Raises PortError, SqlError."""
        if self._drained < version:
            await self._wait_older_gone(version)

    async def _finish(self, version: int, committed: Callable[[], None]) -> None:
        """Publish a change for which a client waits.  A cancellation comes too late to undo it, so it has no effect for FINISH_S."""
        # There is no checkpoint between the commit and this call, so a committed change is never reported as cancelled.
        committed()
        with trio.move_on_after(FINISH_S, shield=True):
            await self._publish(version)
            return
        await self._publish(version)

    async def _publish(self, version: int) -> None:
        """Wait until every node uses a committed version.  Raises UnknownOutcomeError if the cluster cannot be reached."""
        try:
            await self._spread(version)
        except (PortError, CannotConnectNowError, SerializationError) as error:
            raise UnknownOutcomeError(
                "the change of the catalogue was committed, but whether every node uses it is not known", detail=f"{error}."
            ) from error

    async def _spread(self, version: int) -> None:
        failure: SqlError | None = None
        async with trio.open_nursery() as nursery:
            # Nodes without a lease are told, too, so that their next statement need not renew.
            nursery.start_soon(self._tell_others, version)
            try:
                await self.renew()
            except SqlError as error:
                failure = error
        if failure is not None:
            raise failure
        await self._wait_older_gone(version, is_told=True)

    async def _tell_others(self, version: int) -> None:
        with trio.move_on_after(NOTIFY_SECONDS):
            await self._notify(version)

    async def _wait_older_gone(self, version: int, *, is_told: bool = False) -> None:
        """Wait until no unexpired lease is older than `version`."""
        while await self._has_older(version):
            if not is_told:
                # Whoever published this version may have been cancelled, or died, before it told all nodes.
                is_told = True
                await self._tell_others(version)
                continue
            if self._row is not None and self._row.version < version:
                await self.renew()
            await trio.sleep(_DRAIN_POLL_S if self._row is None or self._row.version >= version else _RETRY_PAUSE_S)
        self._drained = max(self._drained, version)

    async def _has_older(self, version: int) -> bool:
        now = await self._fresh_timestamp()
        rows = await self._begin().scan(prefix_span(system_key("catalog_lease")))
        leases = [_decode(value) for _, value in rows]
        return any(lease.version < version and lease.expiration >= now for lease in leases)

    async def found(self) -> None:
        """Write the first catalogue of a new cluster, if there is none."""

        async def write() -> None:
            txn = self._begin()
            if await bootstrap(txn):
                await txn.commit()

        await _retried(write)

    def _key(self) -> bytes:
        return system_key("catalog_lease", self.node_id)


async def _commit_in_time(txn: Transaction, deadline: Timestamp) -> None:
    """Commit a draft, for which all other changes wait.  Raises TransactionRetryError if a row stays locked for ROW_WAIT_S."""
    while True:
        with suppress(WriteBlockedError):
            await txn.commit(deadline=deadline, may_wait=False)
            return
        try:
            await txn.lock_writes(ROW_WAIT_S)
        except RowLockedError as error:
            raise TransactionRetryError("another transaction has locked a row that the schema change has written") from error


async def _retried(attempt: Callable[[], Awaitable[T]]) -> T:
    """Run a transaction on the catalogue, up to ATTEMPTS_MAX times while it conflicts with others."""
    for number in range(1, ATTEMPTS_MAX + 1):
        try:
            return await attempt()
        except (TransactionRetryError, DeadlineExceededError):
            await trio.sleep(_RETRY_PAUSE_S * number)
        except RangeUnavailableError as error:
            raise CannotConnectNowError(f"the catalogue cannot be reached: {error}") from error
        except AmbiguousCommitError as error:
            raise UnknownOutcomeError(
                f"whether the change of the catalogue took effect is not known: {error}", hint="Look at the schema before you run it again."
            ) from error
    raise SerializationError("the catalogue was changed by others at the same time, too often", hint="Run the statement again.")
