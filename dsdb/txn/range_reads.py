"""Reads keys or scans spans of a transaction at one timestamp, in rounds of one request for each range.

    round: the unread keys, or the next piece of each scan ─▶ grouped by range ─▶ all requests at once ─▶ values, rows
      ▲                                                                                                     │
      └──── a scan goes on in another range, a reply was cut, a range was split, or own deletions have hidden rows ◀──┘

A read without a timestamp takes one from the oracle.  If another node is the oracle and leads one of the ranges, the first round asks only
that range, whose reply brings the timestamp.  Small reads that this node's own store serves without a wait need no round (`LocalRanges`).
A query with a `LatchedSnapshot` asks for latched replies instead.  A leaseholder that cannot give one takes the timestamp.

Invariants:
- All keys and spans are latched, or read at the same timestamp.  If none was given, the oracle issued it after the read began (rule 5).
- A scan sees the writes that were buffered when it began, and no later ones.
- The span that a scan has covered includes the places without rows (rule 3).
- A range may answer only the first keys or scans of a request.
"""

from collections.abc import Callable, Sequence
from functools import partial
from itertools import filterfalse
from typing import Any, Protocol, TypeAlias

import msgspec
import trio

from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import KvError, RangeKeyMismatch, Unavailable
from dsdb.kv.ids import AttemptId
from dsdb.kv.lock_requests import LockMode
from dsdb.kv.requests import ReadAhead, ReadReply, ReadRequest, ScanReply, ScanRequest
from dsdb.ranges.cache import CachedRange
from dsdb.ranges.router import FirstTry
from dsdb.scheduler import turn
from dsdb.storage.encoding.lookups import CHAINS_MAX, Lookups
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns
from dsdb.store.shared.disk_reads import DiskReads
from dsdb.txn.buffer import Overlay
from dsdb.txn.isolation.read_snapshot import LatchedSnapshot
from dsdb.txn.sender import BUDGET_MIN_S, CUTS_MAX, FEW_ITEMS, Sender, abandon

READ_KEYS_MAX = 512
"""Keys of one request, and of all requests of a round to this node's own store: 3 to 5 ms of work if they are not cached."""
ROUND_KEYS_MAX = 8 * READ_KEYS_MAX
ROUND_SCANS_MAX = 128
"""Scans of one round: about as much work, if each returns few rows."""
FEW_SCANS = 8
"""Between more scans of this node's own store, other work may run.  Each may have to pass many deleted rows."""
OVERLAPPED_KEYS_MIN = 16
"""Requests for fewer keys leave at the end of the turn, in one system call with other messages."""
SCAN_BYTES_MAX = 4 * 1024 * 1024
"""Bytes of values in one reply."""
SCAN_ROWS_MAX = 10_000
"""Rows in one reply."""
TRIAL_READS = 13
"""One in so many reads with the same lookups is a trial of prefetching.  A prime, so that it matches no period of a load."""
SAVED_REQUEST, SCORE_MAX = 4, 12
"""A request costs about as much as so many prefetches.  The bound of a score, which lets it follow a new layout within 160 reads."""

ScanAsked: TypeAlias = tuple[Span, int | None, bool, bool, WantedColumns]
"""The arguments of a `Cursor` after its overlay."""
ExpectedLookups: TypeAlias = Callable[[], Lookups | None] | None
"""It is called only for a request to another node."""
_Read: TypeAlias = tuple[CachedRange, ReadRequest | ScanRequest]


class LocalRanges(Protocol):
    """The ranges that this node serves.  Each call returns None if the read needs a request after all, and then has taken no lock."""

    disk: DiskReads
    """While it is slow, reads and scans go through it."""

    def read(
        self, keys: Sequence[bytes], ts: Timestamp, attempt: AttemptId | None, sequence: int | None, wanted: WantedColumns
    ) -> list[bytes | None] | None:
        """Read a few keys, as a ReadRequest does."""

    def scan(
        self,
        span: Span,
        ts: Timestamp,
        attempt: AttemptId | None,
        sequence: int | None,
        rows_max: int,
        reverse: bool,
        only_keys: bool,
        wanted: WantedColumns,
    ) -> ScanReply | None:
        """Read the first rows of a span, as a ScanRequest does."""

    def read_latched(self, keys: Sequence[bytes], known_ts: Timestamp, wanted: WantedColumns) -> ReadReply | None:
        """Read a few keys without a timestamp (rule 62)."""

    def scan_latched(
        self, span: Span, known_ts: Timestamp, rows_max: int, reverse: bool, only_keys: bool, wanted: WantedColumns
    ) -> ScanReply | None:
        """Read the first rows of a span without a timestamp."""

    def serves(self, key: bytes) -> bool:
        """Tell whether a replica here may read a key."""

    async def load_for_lock(self, keys: Sequence[bytes], wanted: WantedColumns) -> None:
        """Wait for a slow disk, so that `lock` need not."""

    def lock(
        self,
        keys: Sequence[bytes],
        ts: Timestamp,
        attempt: AttemptId,
        start_ts: Timestamp,
        mode: LockMode,
        savepoint: int,
        wanted: WantedColumns,
    ) -> list[bytes | None] | None:
        """Lock and read a few keys (ascending), as a LockedReadRequest does."""


class Cursor(msgspec.Struct, eq=False):
    """The progress of one scan."""

    overlay: Overlay
    span: Span
    limit: int | None
    reverse: bool
    only_keys: bool = False
    wanted: WantedColumns = None
    rows: list[tuple[bytes, bytes]] = []
    reached: bytes | None = None
    """The bound up to which the span is read; None before the first reply."""

    def take(self, piece: Span, reply: ScanReply) -> bool:
        """Add the rows of the reply for its next piece.  Return whether the scan must go on."""
        (start, end), resume = piece, reply.resume
        if resume is not None:
            start, end = (resume.end, end) if self.reverse else (start, resume.start)
        self.reached = start if self.reverse else end
        if self.overlay.keys and (written := self.overlay.clipped([Span(start, end)])).keys:
            merged = written.merged(list(zip(reply.keys, reply.values)))
            self.rows += merged[::-1] if self.reverse else merged
        else:
            self.rows += zip(reply.keys, reply.values)
        if self.limit is not None and len(self.rows) >= self.limit:
            del self.rows[self.limit :]
            return False
        return self.span.start < start if self.reverse else end < self.span.end

    def covered(self) -> Span:
        """Return the part of the span that was read.  The scan must have taken a reply."""
        (start, end), reached = self.span, self.reached
        assert reached is not None
        if reached == (start if self.reverse else end):
            return self.span
        return Span(reached, end) if self.reverse else Span(start, reached)


class _Score(msgspec.Struct):
    """What the prefetches of one plan have gained lately, in units of their cost."""

    gain: int = SAVED_REQUEST
    reads: int = 0


class PrefetchTrials:
    """Finds out for which plans prefetching pays.  It does not if the rows are mostly at third nodes, or if this node can read them."""

    def __init__(self, local: LocalRanges) -> None:
        self._local = local
        self._scores: dict[bytes, _Score] = {}
        """By the chain of the lookups."""

    def count_read(self, lookups: Lookups) -> _Score:
        """Count a read that could prefetch, and return the score of its plan."""
        if (score := self._scores.get(lookups.chain)) is None:
            if len(self._scores) >= CHAINS_MAX:
                self._scores.clear()
            score = self._scores[lookups.chain] = _Score()
        score.reads += 1
        return score

    def judge(self, score: _Score, prefetched: Sequence[ReadAhead]) -> None:
        """End a trial."""
        keys = [key for ahead in prefetched for key in (*ahead.values, *[span.start for span in ahead.spans])]
        has_saved = not all(map(self._local.serves, keys))
        score.gain = max(min(score.gain + SAVED_REQUEST * has_saved - 1, SCORE_MAX), -SCORE_MAX)


class RangeReads(msgspec.Struct, eq=False):
    """One read of some keys or spans."""

    _sender: Sender
    _owner: AttemptId | None
    """None for a read of the past."""
    ts: Timestamp | None
    """None until the read has taken a fresh one."""
    _sequence: int | None = None
    """As in `ReadRequest`."""
    _expected: ExpectedLookups = None
    _latched: LatchedSnapshot | None = None
    _trials: PrefetchTrials | None = None
    _on_trial: _Score | None = None
    """Set if the present round is a trial."""
    ahead: tuple[ReadAhead, ...] = ()
    """The rows that leaseholders have prefetched."""
    _known_ts: Timestamp = MIN_TIMESTAMP
    """Set while the requests ask for latched replies."""
    _cuts: int = 0
    """The last so many rounds have met a split."""

    async def get(self, keys: Sequence[bytes], wanted: WantedColumns = None, *, is_large: bool = False) -> dict[bytes, bytes | None]:
        """Return the values of some keys, at least one.  is_large: as in `ReadRequest`.  Raises KvError."""
        rest = sorted(set(keys))
        found: dict[bytes, bytes | None] = {}
        # Most reads are one request, and need no grouping.
        if len(rest) <= FEW_ITEMS and (home := self._sender.router.cache.lookup(rest[0])) is not None and rest[-1] < home.end_key:
            if self.ts is None:
                await self._first_groups([(home, rest)])
            (reply,) = await self._round([(home, self._read_of(home, tuple(rest), wanted, is_large))])
            if reply is not None:
                found = dict(zip(rest, reply.values))
                if not (rest := rest[len(found) :]):
                    return found
        sender, is_many, keys_max = self._sender, len(keys) > FEW_ITEMS, len(found) or READ_KEYS_MAX
        if is_many:
            self._expected = None
        while part := rest[:ROUND_KEYS_MAX]:
            groups = sender.router.cached_groups(part) or await sender.router.group_keys_by_range(part)
            reads: list[tuple[CachedRange, ReadRequest]] = []
            local_keys = keys_max
            for entry, group in groups if self.ts is not None else await self._first_groups(groups):
                if is_many and sender.is_led_locally(entry):
                    group, local_keys = group[:local_keys], max(local_keys - len(group), 0)
                if group:
                    reads.append((entry, self._read_of(entry, group[:keys_max], wanted, is_large)))
            far = self._put_far_first(reads) if len(reads) > 1 and len(part) >= OVERLAPPED_KEYS_MIN else 0
            for (_, asked), reply in zip(reads, await self._round(reads, far)):
                if reply is not None:
                    found.update(zip(asked.keys, reply.values))
                    if len(reply.values) < len(asked.keys):
                        keys_max = min(keys_max, len(reply.values))  # the values are large, so ask for fewer
            rest[:ROUND_KEYS_MAX] = filterfalse(found.__contains__, part)
            if is_many:
                await turn()
        return found

    def _read_of(self, entry: CachedRange, keys: tuple[bytes, ...], wanted: WantedColumns, is_large: bool) -> ReadRequest:
        owner, lookups = self._owner, None if self._expected is None else self._lookups(entry)
        return ReadRequest(
            entry.desc.range_id, keys, self.ts, owner, owner is None, True, self._sequence, lookups, self._known_ts, wanted, is_large
        )

    def _put_far_first(self, reads: list[tuple[CachedRange, ReadRequest]]) -> int:
        """Move the requests for other nodes to the front, and return their number."""
        near = [read for read in reads if self._sender.is_led_locally(read[0])]
        far = [read for read in reads if not self._sender.is_led_locally(read[0])]
        reads[:] = far + near
        return len(far)

    async def scan(self, cursors: list[Cursor]) -> None:
        """Run scans, at least one and none of them empty, to their ends.  Raises KvError."""
        router = self._sender.router
        while cursors:
            # The next piece of a scan is its part in its first range, or in its last one if it runs backwards.
            pieces: dict[CachedRange, dict[Cursor, Span]] = {}
            for cursor in cursors[:ROUND_SCANS_MAX]:
                piece = cursor.span
                if cursor.reached is not None:
                    piece = Span(piece.start, cursor.reached) if cursor.reverse else Span(cursor.reached, piece.end)
                entry = router.cache.lookup(piece.start) or await router.lookup(piece.start)
                if entry.end_key < piece.end:
                    entry = (await router.ranges(piece))[-1] if cursor.reverse else entry
                    piece = piece.clipped(entry.desc.span)
                pieces.setdefault(entry, {})[cursor] = piece
            groups = list(pieces.items()) if self.ts is not None else await self._first_groups(list(pieces.items()))
            ended: set[Cursor] = set()
            for (_, asked), reply in zip(groups, await self._round(list(map(self._scan_of, groups)))):
                for (cursor, piece), part in zip(asked.items(), () if reply is None else (reply, *reply.more)):
                    if not cursor.take(piece, part):
                        ended.add(cursor)
            if cursors := list(filterfalse(ended.__contains__, cursors)):
                await turn()

    def _scan_of(self, group: tuple[CachedRange, dict[Cursor, Span]]) -> _Read:
        """Return the request for the pieces of some scans in one range."""
        (entry, pieces), owner, scans, only_keys = group, self._owner, [], True
        wanted: WantedColumns = NO_LARGE_VALUES
        for cursor, piece in pieces.items():
            wanted = None if wanted is None or cursor.wanted is None else wanted | cursor.wanted
            rows_max = SCAN_ROWS_MAX if cursor.limit is None else min(cursor.limit - len(cursor.rows), SCAN_ROWS_MAX)
            scans.append((piece, rows_max, cursor.reverse))
            only_keys = only_keys and cursor.only_keys
        (span, rows_max, reverse), more, range_id = scans[0], tuple(scans[1:]), entry.desc.range_id
        lookups = None if self._expected is None else self._lookups(entry)
        only_keys = only_keys and lookups is None  # the leaseholder follows lookups by the values
        terms = owner, owner is None, self._sequence, more, only_keys, lookups, self._known_ts, wanted
        return entry, ScanRequest(range_id, span, self.ts, rows_max, SCAN_BYTES_MAX, reverse, *terms)

    def _lookups(self, entry: CachedRange) -> Lookups | None:
        """Return the lookups that a leaseholder is to prefetch.  One in another region always does, because a trip costs far more."""
        if self._expected is None or self._trials is None or self._sender.is_led_locally(entry) or (lookups := self._expected()) is None:
            return None
        if not (score := self._trials.count_read(lookups)).reads % TRIAL_READS:
            self._on_trial = score
            return lookups
        return lookups if score.gain > 0 or self._sender.oracle.is_far(entry.leaseholder) else None

    async def _first_groups[T](self, groups: Sequence[tuple[CachedRange, T]]) -> Sequence[tuple[CachedRange, T]]:
        """Return the groups for a round without a timestamp: all if it is latched, else one whose leaseholder is the oracle too.

        If there is none, take a timestamp, and return all groups.
        """
        latched = self._latched
        if latched is not None and (latched.low or len(groups) > 1 or groups[0][0].leaseholder != self._sender.oracle.store_id):
            self._known_ts = latched.high
            return groups
        store = self._sender.oracle.store_id
        # A leaseholder in this region asks a distant oracle itself.  That round lifts its read latches, which would bump a later write.
        if len(groups) == 1 and self._sender.oracle.is_far(store) and not self._sender.oracle.is_far(groups[0][0].leaseholder):
            return groups
        for group in groups if store is not None else ():
            if group[0].leaseholder == store:
                return [group]
        self.ts = await self._sender.fresh()
        return groups

    async def _round(self, reads: Sequence[_Read], far: int = 0) -> list[Any]:
        """Send requests at once, and return their replies; None where a range was split.  Raises KvError.

        far: so many leave the node before the others begin, so that other nodes read at the same time as this one.
        """
        sender = self._sender
        firsts: list[FirstTry | None] = []
        replies: list[Any] = []
        for entry, request in reads:
            if far and len(firsts) == far and (poller := current_poller()) is not None:
                poller.send_now()
            firsts.append(sender.router.begin_at(entry, request, sender.budget_s))
        try:
            for first in firsts if all(firsts) else ():
                assert first is not None
                reply: Any = first.answer
                if isinstance(reply, Pending):
                    await reply.wait_settled()
                    if (reply := reply.peek()) is None or sender.now() - first.began >= BUDGET_MIN_S:
                        sender.count_wait(first.began)
                        break
                replies.append(reply)
            if len(replies) < len(reads):
                replies = await self._finish_round(reads, firsts)
            else:
                self._cuts = 0
        except trio.Cancelled:
            abandon(firsts)
            raise
        if self._known_ts:
            self._take_latched(replies)
        for reply in filter(None, replies):
            if self.ts is None and not reply.valid_to:
                # Later transactions of this gateway must count as younger (rule 30).
                self.ts = reply.ts
                sender.oracle.observe_fresh(reply.ts)
            if reply.ahead is not None:
                self.ahead += (reply.ahead,)
        if self._on_trial is not None and self._trials is not None:
            self._trials.judge(self._on_trial, self.ahead)
            self._on_trial = None
        return replies

    def _take_latched(self, replies: list[Any]) -> None:
        """Add replies to the snapshot.  If one has a timestamp, drop the others, so that they are read there.

        Raises TimestampNeededError.
        """
        latched, self._known_ts = self._latched, MIN_TIMESTAMP
        assert latched is not None
        for reply in filter(None, replies):
            if not reply.valid_to:
                latched.is_declined = True
                latched.note_timestamp()
                replies[:] = [each if each is reply else None for each in replies]
                return
        for reply in filter(None, replies):
            latched.add(reply)

    async def _finish_round(self, reads: Sequence[_Read], firsts: Sequence[FirstTry | None]) -> list[Any]:
        """Go on with a round in which a first try has failed, was slow, or could not be made without a wait."""
        sender = self._sender
        asks = [
            partial(sender.send, entry.start_key, partial(_unless_split, request, entry.desc), None, first)
            for (entry, request), first in zip(reads, firsts)
        ]
        results = await sender.round(asks, are_begun=all(firsts[1:]))
        errors = [result for result in results if isinstance(result, KvError)]
        for error in errors:
            if not isinstance(error.detail, RangeKeyMismatch):
                raise error
        self._cuts = self._cuts + 1 if errors else 0
        if self._cuts == CUTS_MAX:
            raise KvError(Unavailable("ranges were split too often during a read"))
        return [None if isinstance(result, KvError) else result for result in results]


def _unless_split(request: ReadRequest | ScanRequest, asked: RangeDescriptor, desc: RangeDescriptor) -> ReadRequest | ScanRequest:
    """Return the request for another try, if the range still has its keys.  Raises RangeKeyMismatch."""
    if not desc.span.covers(asked.span):
        raise KvError(RangeKeyMismatch((desc,)))
    return request
