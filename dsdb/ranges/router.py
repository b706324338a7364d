"""The router: sends a request to the range that holds its keys, and follows that range when it moves.

    send(key, make) ─▶ cache ─ miss ─▶ scan of the meta entries in the system range
         │                └─▶ the store that probably has the lease: this node's, or over RPC
         │                └─▶ for a read in the past: first this node's own replica
         ◀── reply        ◀── NotLeaseholder, RangeKeyMismatch, RangeNotFound: update the cache, try again
                          ◀── no connection: try the next replica
                          ◀── a lost reply: send again, if the request allows it

The first try goes straight to the cached leaseholder, and needs no task or cancel scope.  `begin` makes that try without waiting, so that
one task can have several requests under way.

Invariants:
- After a lost reply, a request with effects is sent again only where a second copy does no harm.  Commits and refusals carry an attempt id
  (`kv.requests`), and their first outcome stands.  Intents and transaction records decide about the requests that concern them, whatever
  the order.
- A request goes only to replicas of the range that it names.  If that range no longer holds the key, the caller must split the request
  again.  (The leaseholder of another range would answer NotLeaseholder forever.)
- Every request ends within `deadline_s`: with a reply, with a KvError of the range, with Unavailable (it had no effect) or with
  AmbiguousResult (its effect is unknown) (B22).  Once the node ends, no try follows, even where a commit shields the request.
- The error of a repeated request is that of its last copy.  `SentCopies` tells whether an earlier one may have had an effect.

Not here: transactions (`dsdb.txn`), and the checks of a leaseholder (`dsdb.store`).
"""

import logging
from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import Protocol

import msgspec
import trio

from dsdb.env import Clock
from dsdb.env.pending import Pending
from dsdb.kv.change_requests import ChangesRequest
from dsdb.kv.descriptor import RangeDescriptor, ReplicaDescriptor
from dsdb.kv.errors import (
    AmbiguousResult,
    InvalidRequest,
    KvError,
    KvErrorDetail,
    NotLeaseholder,
    RangeKeyMismatch,
    RangeNotFound,
    Unavailable,
)
from dsdb.kv.ids import SYSTEM_RANGE, NodeId, RangeId, StoreId
from dsdb.kv.intent_requests import IntentRequest, LayChangesRequest
from dsdb.kv.lock_requests import KeepLocksRequest, LockRequest, UnlockRequest
from dsdb.kv.merge_requests import MergeRequest, MergeStepRequest, ReadFrozenRequest
from dsdb.kv.requests import (
    CommitRequest,
    DescribeRequest,
    ReadRequest,
    RefreshRequest,
    RefuseRequest,
    Reply,
    Request,
    ScanReply,
    ScanRequest,
    VouchRequest,
)
from dsdb.ranges.cache import CachedRange, RangeCache
from dsdb.ranges.quorum_loss import why_unavailable
from dsdb.rpc import CallFailed, Method, MethodKind, NotSent, Peers, ReplyLost, RpcError, UnknownMethod
from dsdb.rpc.errors import STOPPING
from dsdb.scheduler import turn
from dsdb.storage.keys import META_PREFIX, SYSTEM_END, Span, key_after, meta_key, prefix_end
from dsdb.timeline import Purpose, spending

log = logging.getLogger("dsdb.ranges")

KV_CALL: Method[Request, Reply] = Method(10, "kv", MethodKind.CALL, Request, Reply, error_type=KvErrorDetail, error_exception=KvError)
"""The RPC method that sends a request to a range: any request in, its reply or a KvError out."""
CHANGES_CALL: Method[Request, Reply] = Method(
    11, "changes", MethodKind.CALL, Request, Reply, error_type=KvErrorDetail, error_exception=KvError
)
"""The same for a LaterRequest."""
LaterRequest = ChangesRequest | LayChangesRequest | MergeStepRequest | ReadFrozenRequest | MergeRequest
"""Requests with a method of their own.  An older node refuses an unknown method, but would close the connection, with all requests on it,
after an unknown request.  So a new type of request belongs here."""

SLICE_SPANS = 128
"""Spans that are split before other tasks may run."""
DEADLINE_S = 10.0
"""Time after which a request that found no leaseholder fails."""
CALL_TIMEOUT_S = 4.0
"""Limit for the first try of a request.  A store reports its own errors much sooner."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.005, 0.2
"""Bounds of the back-off between tries while a range has no leaseholder.  It doubles each time."""
FAILOVER_S, FAILOVER_PAUSE_S, FAILOVER_TRIES_PER_S = 1.5, 0.015, 1000
"""For as long as a fail-over takes, the search for a leaseholder has shorter pauses, but all searches together only so many tries."""
LOCAL_WRITE_S_MAX = 6.0
"""A store answers a proposed write within this time.  A request with less time needs a cancel scope."""
MISMATCHES_MAX = 3
"""Times that a request is built and sent again after RangeKeyMismatch, also if it comes out the same."""
META_PREFETCH_ROWS = 16
"""Descriptors read by one look-up, because requests often need the neighbouring ranges next."""

_LATER_TYPES = frozenset(LaterRequest.__args__)
"""A look-up here is several times as fast as `isinstance` that fails."""
_Read = ReadRequest | ScanRequest
_WithoutLease = DescribeRequest | KeepLocksRequest | LaterRequest | UnlockRequest
"""Requests whose reply does not show that a replica holds the lease."""
_Repeatable = CommitRequest | RefuseRequest | IntentRequest
"""Requests with effects that may be sent again after a lost reply."""
_WithoutEffect = ChangesRequest | DescribeRequest | LockRequest | ReadRequest | RefreshRequest | ScanRequest | VouchRequest
_DECODE_DESCRIPTOR = msgspec.msgpack.Decoder(RangeDescriptor).decode


class LocalStore(Protocol):
    """This node's own store, which needs no connection."""

    def try_serve(self, request: Request) -> Reply | None:
        """Serve the request without waiting, or return None if it must wait.  Raises KvError."""

    def try_start(self, request: Request) -> Reply | Pending[Reply] | None:
        """Do the same, or propose a write and return its reply to come, within LOCAL_WRITE_S_MAX.  Raises KvError."""

    async def serve(self, request: Request) -> Reply:
        """Serve the request.  Raises KvError."""


class SentCopies:
    """Tracks unanswered copies of a request: of one `send`, or of all requests that commit the same attempt."""

    __slots__ = ("in_doubt",)

    def __init__(self) -> None:
        self.in_doubt = False
        """A copy got no answer.  It may have taken effect, or may still do so, whatever later copies return.

        A parallel commit also sets it for a stage that was acknowledged, because recovery may then commit the attempt.
        """


class FirstTry(msgspec.Struct, frozen=True):
    """A request that was sent to the cached leaseholder of its range."""

    entry: CachedRange
    target: ReplicaDescriptor
    request: Request
    answer: Reply | Pending[Reply]
    began: float
    deadline: float
    """Of all tries.  Both times are by this node's clock."""


class Router:
    """Sends requests from this node to ranges."""

    def __init__(self, *, node_id: NodeId, local: LocalStore, peers: Peers, clock: Clock) -> None:
        self.node_id = node_id
        self.cache = RangeCache()
        self._local = local
        self._peers = peers
        self.clock = clock
        self._pausing = 0
        """Requests that wait for their next try."""

    def try_send(self, key: bytes, make: Callable[[RangeDescriptor], Request]) -> Reply | None:
        """Serve a request at this node's own store without waiting.  Return None if it needs `send`, because it must wait or another store
        serves the range.

        Raises KvError for all other errors of the range.
        """
        entry = self.cache.lookup(key)
        if entry is None or (replica := entry.on_store.get(entry.leaseholder)) is None or replica.node_id != self.node_id:
            return None
        try:
            return self._local.try_serve(make(entry.desc))
        except KvError as error:
            if isinstance(error.detail, NotLeaseholder | RangeKeyMismatch | RangeNotFound):
                self._learn(entry, error.detail)
                return None
            raise

    def begin(self, key: bytes, make: Callable[[RangeDescriptor], Request], deadline_s: float) -> FirstTry | None:
        """Make the first try of `send` without waiting; pass the result to `send`.  Return None, without an effect, if it must wait."""
        entry = self.cache.lookup(key)
        if entry is None or entry.leaseholder is None:
            return None
        try:
            request = make(entry.desc)
        except KvError:
            return None
        return self.begin_at(entry, request, deadline_s) if request.range_id == entry.desc.range_id else None

    def begin_at(self, entry: CachedRange, request: Request, deadline_s: float) -> FirstTry | None:
        """Do the same as `begin`, for a request to a range that was just found in the cache."""
        target = entry.on_store.get(entry.leaseholder)
        if target is None or type(request) in _LATER_TYPES or (isinstance(request, _Read) and request.any_replica):
            return None
        now = self.clock.now()
        answer: Reply | Pending[Reply] | None
        try:
            if target.node_id != self.node_id:
                deadline = now + min(CALL_TIMEOUT_S, deadline_s)
                answer = self._peers.begin_call(target.node_id, KV_CALL, request, deadline=deadline)
            elif deadline_s >= LOCAL_WRITE_S_MAX:
                answer = self._local.try_start(request)
            else:
                answer = self._local.try_serve(request)
        except (KvError, RpcError) as error:
            answer = Pending()
            answer.reject(error)
        return None if answer is None else FirstTry(entry, target, request, answer, now, now + deadline_s)

    def tell(self, entry: CachedRange, request: Request) -> None:
        """Send a request that may be lost to the cached leaseholder, which saves its reply."""
        if (target := entry.on_store.get(entry.leaseholder)) is not None and target.node_id != self.node_id:
            self._peers.tell(target.node_id, KV_CALL, request)
        else:
            self.begin_at(entry, request, 0.0)

    async def send(
        self,
        key: bytes,
        make: Callable[[RangeDescriptor], Request],
        *,
        deadline_s: float = DEADLINE_S,
        copies: SentCopies | None = None,
        first: FirstTry | None = None,
    ) -> Reply:
        """Return the reply of the range that holds `key`.  `make` builds the request for a descriptor; each try calls it again.

        copies: records whether a copy stays unanswered.  Pass the same object to every `send` of one commit.  first: from `begin`.
        Raises KvError: the range's own error, Unavailable, AmbiguousResult, or RangeKeyMismatch if the request does not fit the current
        range.  After a mismatch the caller must split the request again.
        """
        first = first or self.begin(key, make, deadline_s)
        failure = None
        if first is not None:
            try:
                return await first.answer.wait() if isinstance(first.answer, Pending) else first.answer
            except (KvError, RpcError) as error:
                failure = error
        search = _Search(self.clock.now() + deadline_s if first is None else first.deadline, SentCopies() if copies is None else copies)
        if first is not None and failure is not None:
            search.note_try(first.target)
            await self._recover(failure, first.entry, first.target, first.request, search)
        return await self._send(key, make, search)

    async def send_once(self, entry: CachedRange, request: Request, first: FirstTry | None, deadline_s: float) -> Reply:
        """Return the reply of the cached leaseholder, without a second try.  first: from `begin_at`.

        Raises KvError: the range's own error, Unavailable, or AmbiguousResult after a lost reply.
        """
        try:
            if first is not None:
                return await first.answer.wait() if isinstance(first.answer, Pending) else first.answer
            search = _Search(self.clock.now() + deadline_s, SentCopies())
            return await self._ask(search.next_replica(entry), request, search)
        except RpcError as error:
            entry.leaseholder = None
            raise KvError((Unavailable if isinstance(error, NotSent) else AmbiguousResult)(str(error))) from error

    async def _send(self, key: bytes, make: Callable[[RangeDescriptor], Request], search: "_Search") -> Reply:
        while True:
            entry = await self._entry(key, search)
            request = make(entry.desc)
            if request.range_id != entry.desc.range_id:
                raise KvError(RangeKeyMismatch((entry.desc,)))
            near = self._local_replica(entry, request, search)
            target = near or search.next_replica(entry)
            if near is None:
                search.note_try(target)
            try:
                reply = await self._ask(target, request, search)
            except (KvError, RpcError) as error:
                # If the past is not resolved here yet, ask the leaseholder, which the cache may know better than this replica.
                if near is None or not (isinstance(error, KvError) and isinstance(error.detail, NotLeaseholder | RangeNotFound)):
                    await self._recover(error, entry, target, request, search)
                continue
            if entry.leaseholder is None and not isinstance(request, _WithoutLease) and not _is_for_any_replica(request):
                entry.leaseholder = target.store_id
            return reply

    async def _recover(
        self, error: KvError | RpcError, entry: CachedRange, target: ReplicaDescriptor, request: Request, search: "_Search"
    ) -> None:
        """Prepare the next try after one has failed.  Raises KvError if there is to be none."""
        if isinstance(error, KvError):
            search.has_answer = True
            await self._learn_or_raise(error, entry, request, search)
            return
        if isinstance(error, UnknownMethod):
            raise KvError(InvalidRequest(f"node {target.node_id} runs an older version of dsdb: upgrade it first")) from error
        if not isinstance(error, NotSent | ReplyLost | CallFailed):
            raise error
        if not isinstance(error, NotSent):
            # A busy store would need as long again, for instance for a large commit.  Connections to silent nodes end sooner.
            search.call_timeout_s = DEADLINE_S
        if not (isinstance(error, NotSent) and search.has_answer):
            # A handler that has failed unexpectedly may have proposed its command before.
            in_doubt = not isinstance(error, NotSent) and isinstance(request, _Repeatable)
            search.note(f"range {entry.desc.range_id}: {error}", in_doubt=in_doubt)
        entry.leaseholder = None
        await self._pause(search, entry.desc, is_leaderless=isinstance(error, NotSent))

    def _local_replica(self, entry: CachedRange, request: Request, search: "_Search") -> ReplicaDescriptor | None:
        """Return this node's own replica for a read that any replica may serve (rule 23), once per search."""
        if search.tried_local or not _is_for_any_replica(request):
            return None
        search.tried_local = True
        return next((replica for replica in entry.desc.replicas if replica.node_id == self.node_id), None)

    async def ask(self, replica: ReplicaDescriptor, request: Request, *, timeout_s: float) -> Reply:
        """Send a request to one replica, whether or not it holds the lease, and do not repeat it.  Raises KvError."""
        search = _Search(self.clock.now() + timeout_s, SentCopies())
        try:
            return await self._ask(replica, request, search)
        except RpcError as error:
            raise KvError(Unavailable(str(error))) from error

    async def lookup(self, key: bytes) -> CachedRange:
        """Return the range that holds a key.  Raises KvError Unavailable."""
        return await self._entry(key, _Search(self.clock.now() + DEADLINE_S, SentCopies()))

    async def ranges(self, span: Span) -> list[CachedRange]:
        """Return all ranges that overlap a span, in key order, from the cache or the meta entries.  Raises KvError Unavailable."""
        found: list[CachedRange] = []
        key = span.start
        while key < span.end:
            entry = self.cache.lookup(key) or await self.lookup(key)
            found.append(entry)
            key = entry.end_key
        return found

    async def split_spans(self, spans: Sequence[Span]) -> list[tuple[CachedRange, Span]]:
        """Split spans at range boundaries."""
        pieces: list[tuple[CachedRange, Span]] = []
        for span in spans:
            if pieces and (last := pieces[-1][0]).start_key <= span.start < span.end <= last.end_key:
                pieces.append((last, span))
            else:
                # A look-up may find a merged range that overlaps the cached entries before it.  The pieces must not overlap.
                start = span.start
                for entry in await self.ranges(span):
                    pieces.append((entry, Span(start, min(entry.end_key, span.end))))
                    start = entry.end_key
            if len(pieces) % SLICE_SPANS == SLICE_SPANS - 1:
                await turn(is_urgent=True)
        return pieces

    async def group_keys_by_range(self, keys: Sequence[bytes]) -> list[tuple[CachedRange, tuple[bytes, ...]]]:
        """Group ascending keys by range."""
        groups = []
        at = 0
        while at < len(keys):
            entry = self.cache.lookup(keys[at]) or await self.lookup(keys[at])
            end = bisect_left(keys, entry.end_key, at)
            groups.append((entry, tuple(keys[at:end])))
            at = end
        return groups

    def cached_groups(self, keys: Sequence[bytes]) -> list[tuple[CachedRange, tuple[bytes, ...]]] | None:
        """Do the same as `group_keys_by_range` without waiting.  Return None if the cache lacks a range."""
        groups = []
        at = 0
        while at < len(keys):
            entry = self.cache.lookup(keys[at])
            if entry is None:
                return None
            end = bisect_left(keys, entry.end_key, at)
            groups.append((entry, tuple(keys[at:end])))
            at = end
        return groups

    async def group_spans_by_range(self, spans: Sequence[Span]) -> list[tuple[CachedRange, tuple[Span, ...]]]:
        """Split ascending spans at range boundaries and group them by range."""
        groups: list[tuple[CachedRange, list[Span]]] = []
        for entry, span in await self.split_spans(spans):
            if groups and groups[-1][0] is entry:
                groups[-1][1].append(span)
            else:
                groups.append((entry, [span]))
        return [(entry, tuple(group)) for entry, group in groups]

    async def _ask(self, replica: ReplicaDescriptor, request: Request, search: "_Search") -> Reply:
        left_s = max(search.deadline - self.clock.now(), 0.0)
        if replica.node_id != self.node_id:
            method = CHANGES_CALL if isinstance(request, LaterRequest) else KV_CALL
            return await self._peers.call(replica.node_id, method, request, timeout_s=min(search.call_timeout_s, left_s))
        reply = self._local.try_serve(request)
        if reply is not None:
            return reply
        with trio.move_on_after(left_s):
            return await self._local.serve(request)
        reason = self.lost_quorum(request.range_id) or f"range {request.range_id} did not answer in time"
        if isinstance(request, _WithoutEffect):
            raise KvError(Unavailable(reason))
        search.note(reason, in_doubt=True)
        raise KvError(AmbiguousResult(reason))

    async def _learn_or_raise(self, error: KvError, entry: CachedRange, request: Request, search: "_Search") -> None:
        """Update the cache from an error and return to try again, or raise the error."""
        match error.detail:
            case NotLeaseholder() | RangeNotFound():
                self._learn(entry, error.detail)
                search.note(str(error))
                if not search.has_fresh_hint(entry):
                    await self._pause(search, entry.desc, is_leaderless=True)
            case RangeKeyMismatch():
                self._learn(entry, error.detail)
                search.mismatches += 1
                if search.mismatches > MISMATCHES_MAX:
                    raise error
            case Unavailable():
                search.note(error.detail.reason)
                await self._pause(search, entry.desc)
            case AmbiguousResult() if isinstance(request, _Repeatable):
                # The same attempt may be sent again.  It is applied once, and its outcome, record or intents are stored.
                search.note(error.detail.reason, in_doubt=True)
                await self._pause(search, entry.desc)
            case _:
                raise error

    def _learn(self, entry: CachedRange, detail: object) -> None:
        match detail:
            case NotLeaseholder(_, leaseholder, desc):
                if desc is not None:
                    entry = self.cache.update(desc)
                entry.leaseholder = leaseholder
            case RangeKeyMismatch(descriptors):
                if all(desc.range_id != entry.desc.range_id or desc.generation <= entry.desc.generation for desc in descriptors):
                    self.cache.evict(entry)
                for desc in descriptors:
                    self.cache.update(desc)
            case RangeNotFound():
                entry.leaseholder = None

    async def _pause(self, search: "_Search", asked: RangeDescriptor | None = None, *, is_leaderless: bool = False) -> None:
        lost = self.lost_quorum(SYSTEM_RANGE if asked is None else asked.range_id)
        if self.clock.now() < search.deadline:
            self._pausing += 1
            try:
                with spending(Purpose.REMOTE):
                    await trio.sleep(search.pause(self._pausing, is_leaderless=is_leaderless))
            finally:
                self._pausing -= 1
        if self._peers.has_stopped:
            raise KvError(Unavailable(STOPPING))
        # A try without any time left could only hide the reason of the earlier ones behind its own timeout.
        if self.clock.now() >= search.deadline:
            raise KvError(Unavailable(lost or f"no answer in time; last error: {search.reason}"))

    def lost_quorum(self, range_id: RangeId = SYSTEM_RANGE) -> str | None:
        """Name the missing nodes if a range has no quorum, or the system range, which every range needs.  Call it after each failed try."""
        entries = [self.cache.by_id(each) for each in dict.fromkeys((range_id, SYSTEM_RANGE))]
        return why_unavailable([entry.desc for entry in entries if entry is not None], self.node_id, self._peers)

    async def _entry(self, key: bytes, search: "_Search") -> CachedRange:
        entry = self.cache.lookup(key)
        if entry is not None and search.tries_without_update < 2 * len(entry.desc.replicas) + 1:
            return entry
        if key < SYSTEM_END:
            # Look-ups start in the system range.  Only its own replicas and gossip tell this cache where it is.
            if entry is not None:
                return entry
            raise KvError(Unavailable("this node does not know where the system range is"))
        while True:
            await self._read_meta(key, search)
            search.tries_without_update = 0
            found = self.cache.lookup(key)
            if found is not None:
                return found
            # After a split, the left side is known before its leaseholder writes the meta entry of the right side.
            search.note(f"no range is known to hold key {key.hex()}")
            await self._pause(search)

    async def _read_meta(self, key: bytes, search: "_Search") -> None:
        for desc in await self.listed_ranges(key, META_PREFETCH_ROWS, deadline_s=search.deadline - self.clock.now()):
            self.cache.update(desc)

    async def listed_ranges(self, key: bytes, count: int, *, deadline_s: float) -> list[RangeDescriptor]:
        """Read the meta entries of some ranges, from the one with a key on.  Raises KvError."""
        span = Span(meta_key(key_after(key)), prefix_end(META_PREFIX))
        request = ScanRequest(SYSTEM_RANGE, span, None, rows_max=count, bytes_max=1 << 20)
        reply = await self.send(span.start, lambda _: request, deadline_s=deadline_s)
        assert isinstance(reply, ScanReply)
        return list(map(_DECODE_DESCRIPTOR, reply.values))


def _is_for_any_replica(request: Request) -> bool:
    return isinstance(request, _Read) and request.any_replica


class _Search:
    """The state of one `send`."""

    def __init__(self, deadline: float, copies: SentCopies) -> None:
        self.deadline = deadline
        self.reason = "no replica was asked"
        self.has_answer = False
        """A replica has said why it does not serve.  That tells more than that another one cannot be reached."""
        self.call_timeout_s = CALL_TIMEOUT_S
        self.tried_local = False
        """This node's own replica was asked, because any replica may serve the read."""
        self._copies = copies
        self.mismatches = 0
        self.tries_without_update = 0
        self._pause_s, self._paused_s = PAUSE_MIN_S, 0.0
        self._asked: StoreId | None = None
        self._turn = 0

    def next_replica(self, entry: CachedRange) -> ReplicaDescriptor:
        """Return the replica to ask: the leaseholder if it is known, else the voters in turn."""
        replica = entry.on_store.get(entry.leaseholder)
        if replica is None:
            voters = entry.desc.voters
            replica = voters[self._turn % len(voters)]
            self._turn += 1
        return replica

    def note_try(self, replica: ReplicaDescriptor) -> None:
        """Record that a replica is asked."""
        self.tries_without_update += 1
        self._asked = replica.store_id

    def has_fresh_hint(self, entry: CachedRange) -> bool:
        """Return whether the cache now names another leaseholder than the replica just asked, so that no pause is needed."""
        if entry.leaseholder is not None and entry.leaseholder != self._asked:
            self._turn += 1
            return self._turn < 8  # pause also if two replicas keep naming each other
        return False

    def note(self, reason: str, *, in_doubt: bool = False) -> None:
        """Record why a try failed, and whether it may take effect all the same."""
        self.reason = reason
        self._copies.in_doubt = self._copies.in_doubt or in_doubt

    def pause(self, pausing: int, *, is_leaderless: bool) -> float:
        """Return the next back-off pause, in seconds.  pausing: the requests of this node that back off."""
        pause = self._pause_s
        if is_leaderless and self._paused_s < FAILOVER_S:
            pause = min(pause, max(FAILOVER_PAUSE_S, pausing / FAILOVER_TRIES_PER_S))
        self._pause_s, self._paused_s = min(pause * 2, PAUSE_MAX_S), self._paused_s + pause
        return pause
