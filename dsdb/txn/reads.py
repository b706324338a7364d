"""The steps of a transaction's reads: they find rows, and record them for the refresh at its commit.

    get, scan ──▶ buffered writes ──▶ `KnownRows` ──▶ this node's store ──▶ leaseholders (`range_reads`) ──▶ the snapshot's `ReadSet`
                  at the timestamp of the `ReadSnapshot`; before `latch_until` without one, in a `LatchedSnapshot`

A `MarkedReader` reads a key from the buffer as it was at its mark, or else from the range, which picks the write at the mark from the
transaction's intent (rule 35).

Invariants:
- Buffered and cached rows may have references in place of any large values.  A read expands those that it wants before it returns them.
- While a reader is open, flushes treat its mark as a savepoint, so intents keep the writes that stood there.

Not here: the order of these steps (`transaction`); `locked_reads`.
"""

import contextlib
from collections.abc import AsyncGenerator, Sequence
from functools import partial
from itertools import zip_longest
from operator import call, itemgetter
from typing import Any, Protocol

import msgspec

from dsdb.kv.errors import BelowThreshold, KvError
from dsdb.scheduler import turn
from dsdb.sql.ports.transactions import SpanScan, TransactionRetryError, VersionBatch
from dsdb.storage.encoding.references import expand, has_references, missing_names
from dsdb.storage.keys import TABLE_PREFIX, Span
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp
from dsdb.storage.wanted_columns import NO_LARGE_VALUES, WantedColumns
from dsdb.txn.buffer import BufferPosition, Overlay
from dsdb.txn.change_reads import ChangesQuery, read_changes
from dsdb.txn.isolation.levels import WeakLevel
from dsdb.txn.isolation.read_snapshot import LatchedSnapshot, ReadSnapshot
from dsdb.txn.port_errors import changes_collected_error, future_read_error
from dsdb.txn.range_reads import FEW_SCANS, SCAN_ROWS_MAX, Cursor, ExpectedLookups, RangeReads, ScanAsked
from dsdb.txn.sampling import TxnSample
from dsdb.txn.sender import FEW_ITEMS
from dsdb.txn.state import TxnState

FIRST_ROWS_MAX = 8
"""Rows that a pure query holds without recording them.  They may be large."""
EXPANDED_BYTES_MAX = 2 << 20
"""Bytes of rows that are expanded without a pause."""

_key_of = itemgetter(0)


class CheckedReads(msgspec.Struct):
    """The context of `KvTransaction.checked`."""

    txn: TxnState
    level: WeakLevel
    inner: ReadSnapshot
    outer: ReadSnapshot

    def __enter__(self) -> None:
        self.txn.snapshot = self.inner
        self.level.checked.append(self.inner)

    def __exit__(self, *_: object) -> None:
        self.txn.snapshot = self.outer
        self.level.checked.remove(self.inner)
        self.level.close(self.inner)


class ReadsAtMarks(Protocol):
    """The reads of `KvTransaction` that take a mark."""

    def overlay(self, spans: Sequence[Span], mark: BufferPosition) -> Overlay:
        """Return the buffered writes in spans."""

    async def get(self, keys: Sequence[bytes], wanted: WantedColumns, mark: BufferPosition) -> list[bytes | None]:
        """Read values by key."""

    async def scan_many(self, scans: Sequence[ScanAsked], mark: BufferPosition) -> list[list[tuple[bytes, bytes]]]:
        """Read spans."""


class MarkedReader:
    """Implements `Transaction`.  All but these reads is left to the transaction, so locking reads see the newest writes."""

    def __init__(self, txn: ReadsAtMarks, mark: BufferPosition) -> None:
        self._txn = txn
        self._mark = mark

    def __getattr__(self, name: str) -> Any:
        return getattr(self._txn, name)

    def overlay(self, spans: Sequence[Span]) -> Overlay:
        """Return the writes at the mark, for a leaf stage that reads disjoint, ascending spans."""
        return self._txn.overlay(spans, self._mark)

    async def get(self, keys: Sequence[bytes], wanted: WantedColumns = None) -> list[bytes | None]:
        """Read values by key."""
        return await self._txn.get(keys, wanted, self._mark)

    async def scan(self, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read keys and values of a span, in ascending or descending key order."""
        return (await self._txn.scan_many([(span, limit, reverse, False, None)], self._mark))[0]

    async def scan_many(self, scans: Sequence[SpanScan]) -> list[list[tuple[bytes, bytes]]]:
        """Read several spans."""
        return await self._txn.scan_many(scans, self._mark)


def record_first_rows(txn: TxnState) -> None:
    """Add the first rows of a pure query to its reads, because it reads one of them again."""
    rows, txn.first_rows = txn.first_rows, {}
    txn.snapshot.reads.note_keys(rows)
    txn.known.add(rows, rows.values(), txn.snapshot.tag, txn.snapshot.ts)


def sample_keys(txn: TxnState, sample: TxnSample, keys: Sequence[bytes], expected: ExpectedLookups) -> None:
    """Sample the keys that are neither buffered nor in the read set.  Prefetched ones count: another layout may not prefetch them."""
    written, read = txn.buffer.by_key, txn.snapshot.reads.keys
    if (written or read) and (old := written.keys() & keys | read.keys() & keys):
        keys = [key for key in keys if key not in old]
    if keys:
        sample.note_read(keys, expected is not None, is_lookup=True)


def recall(txn: TxnState, keys: Sequence[bytes], mark: BufferPosition | None, is_recorded: bool) -> dict[bytes, bytes | None]:
    """Read those keys that need no range, because they are buffered or known."""
    written = buffered_values(txn, keys, mark) if txn.buffer.by_key else {}
    # Known rows include the newest flushed writes, which a reader at a mark may not see.
    if txn.known.rows.keys().isdisjoint(keys) or (mark is not None and txn.flushed.has_begun):
        return written
    known = txn.known.in_snapshot([key for key in keys if key not in written] if written else keys, txn.snapshot)
    if is_recorded:
        txn.snapshot.reads.note_keys(known)
    return known | written


def buffered_values(txn: TxnState, keys: Sequence[bytes], mark: BufferPosition | None) -> dict[bytes, bytes | None]:
    """Return the values of those keys that the buffer has, now or at a mark."""
    found = {}
    for key in txn.buffer.by_key.keys() & keys:
        if (write := txn.buffer.get(key, mark)) is not None:
            found[key] = write.value
    return found


async def fetch(
    txn: TxnState, keys: Sequence[bytes], wanted: WantedColumns, mark: BufferPosition | None, expected: ExpectedLookups, is_recorded: bool
) -> list[bytes | None]:
    """Read keys from their ranges: a few from this node's own store if it can answer without a wait, else by requests."""
    if not keys:
        return []
    snapshot, local, sequence = txn.snapshot, txn.services.local, None if mark is None else mark.sequence
    latched = None if snapshot.ts else _begin_snapshot(txn, snapshot)
    ts, values = snapshot.ts, None
    if len(keys) <= FEW_ITEMS:
        if latched is not None:
            values = await _read_latched(txn, keys, wanted, latched)
        elif ts or local.serves(keys[0]):
            ts = ts or await txn.take_timestamp(snapshot)
            if local.disk.is_slow:
                values = await local.disk.run(partial(local.read, ts=ts, attempt=txn.owner, sequence=sequence, wanted=wanted), keys)
            else:
                values = local.read(keys, ts, txn.owner, sequence, wanted)
    # Another read may set or move the timestamp during any wait.
    while values is None or snapshot.ts != ts:
        reads = RangeReads(txn.sender, txn.owner, snapshot.ts, sequence, expected, latched, txn.services.prefetch_trials)
        try:
            stored = await reads.get(keys, wanted)
        except KvError as error:
            raise txn.port_error(error) from error
        ts, values = _adopt(txn, reads, snapshot), [stored[key] for key in keys]
    if txn.latch_until and mark is None and len(txn.first_rows) + len(keys) <= FIRST_ROWS_MAX:
        txn.first_rows.update(zip(keys, values))
    elif is_recorded:
        snapshot.reads.note_keys(keys)
        if mark is None or not txn.flushed.has_begun:
            txn.known.add(keys, values, snapshot.tag, ts)
    return values


async def _read_latched(txn: TxnState, keys: Sequence[bytes], wanted: WantedColumns, latched: LatchedSnapshot) -> list[bytes | None] | None:
    """Read a few keys from this node's own store, without a timestamp (rule 62).  Return None if they need a request."""
    local = txn.services.local
    read = partial(local.read_latched, known_ts=latched.high, wanted=wanted)
    if (reply := await local.disk.run(read, keys) if local.disk.is_slow else read(keys)) is None:
        return None
    latched.add(reply)
    return list(reply.values)


def _begin_snapshot(txn: TxnState, snapshot: ReadSnapshot) -> LatchedSnapshot | None:
    """Give a snapshot its timestamp if that needs no wait.  Otherwise return the state of reads without one, if these are allowed."""
    if (ts := txn.sender.oracle.fresh_nowait()) is not None:
        txn.set_read_ts(snapshot, ts)
        return None
    if not txn.latch_until:
        return None
    may_begin = txn.latched is None and txn.services.shortcuts.latched_reads and not txn.flushed.has_begun
    if may_begin and txn.sender.now() < txn.latch_until and (known_ts := txn.sender.oracle.latest):
        txn.latched = LatchedSnapshot(known_ts)
    return txn.latched


def _adopt(txn: TxnState, reads: RangeReads, snapshot: ReadSnapshot) -> Timestamp | None:
    """Give a snapshot the timestamp and the prefetched rows of a finished read, unless it has another timestamp.  Return the read's."""
    if snapshot.ts is None and reads.ts is not None:
        txn.set_read_ts(snapshot, reads.ts)
    for ahead in reads.ahead:
        if snapshot.ts == reads.ts and not txn.flushed.has_begun:
            txn.known.add_prefetched(ahead, snapshot)
    return reads.ts


async def run_scans(
    txn: TxnState, cursors: list[Cursor], snapshot: ReadSnapshot, sequence: int | None, expected: ExpectedLookups
) -> Timestamp | None:
    """Run scans to their ends: from this node's own store or from prefetched spans, then by requests.  Return their timestamp."""
    local, latched = txn.services.local, None if snapshot.ts else _begin_snapshot(txn, snapshot)
    if (ts := snapshot.ts) is None and latched is None and local.serves(cursors[0].span.start):
        ts = await txn.take_timestamp(snapshot)
    calls, unfinished, is_many = [], [], len(cursors) > FEW_SCANS
    for cursor in cursors:
        terms = cursor.limit or SCAN_ROWS_MAX, cursor.reverse, cursor.only_keys, cursor.wanted
        if latched is not None:
            calls.append(partial(local.scan_latched, cursor.span, latched.high, *terms))
        elif ts:
            calls.append(partial(local.scan, cursor.span, ts, txn.owner, sequence, *terms))
    for cursor, reply in zip_longest(cursors, await local.disk.gather(calls) if local.disk.is_slow else map(call, calls)):
        if latched is not None and reply is not None:
            latched.add(reply)
        elif reply is None and txn.known.spans:
            reply = txn.known.scan(cursor.span, cursor.limit, cursor.reverse, snapshot)
        if reply is None or cursor.take(cursor.span, reply):
            unfinished.append(cursor)
        if local.disk.is_slow:
            calls.clear()  # if this scan has shown that, the others become requests, which wait in threads
        if is_many:
            await turn()
    if not unfinished:
        return ts
    reads = RangeReads(txn.sender, txn.owner, ts, sequence, expected, latched, txn.services.prefetch_trials)
    try:
        await reads.scan(unfinished)
    except KvError as error:
        raise txn.port_error(error) from error
    return _adopt(txn, reads, snapshot)


def record_scans(txn: TxnState, cursors: list[Cursor], snapshot: ReadSnapshot, expected: ExpectedLookups) -> None:
    """Add finished scans to the read set and to the sample."""
    for cursor in cursors:
        snapshot.reads.note_span(cursor.covered())
    if txn.sample is not None:
        keys: list[bytes] = []
        for cursor in cursors:
            keys += map(_key_of, cursor.rows)
        txn.sample.note_read(keys or [cursors[0].span.start], expected is not None)


async def expanded(txn: TxnState, keys: Sequence[bytes], values: Sequence[bytes | None], wanted: WantedColumns) -> list[bytes | None]:
    """Return the rows at some keys with their wanted large values.  These never change, so no timestamp matters.  Raises PortError."""
    found = list(values)
    if wanted == NO_LARGE_VALUES:
        return found
    rows = {at: row for at, row in enumerate(values) if row and keys[at] >= TABLE_PREFIX and has_references(row)}
    names = [name for row in rows.values() for name in missing_names(row, wanted)]
    try:
        stored = await RangeReads(txn.sender, txn.owner, txn.past or MIN_TIMESTAMP).get(names, is_large=True) if names else {}
    except KvError as error:
        raise txn.port_error(error) from error
    payloads, size = {name: payload for name, payload in stored.items() if payload is not None}, 0
    if len(payloads) < len(stored):
        txn.stop_speculating()
        raise TransactionRetryError("garbage collection has removed a large value of a row that this transaction had read")
    for at, row in rows.items():
        found[at] = whole = expand(row, payloads, wanted)
        if (size := size + len(whole)) > EXPANDED_BYTES_MAX:
            size = 0
            await turn()
    return found


async def expand_rows(txn: TxnState, cursor: Cursor) -> None:
    """Add the wanted large values to the rows of a finished scan."""
    if not cursor.only_keys:
        keys, values = zip(*cursor.rows)
        cursor.rows[:] = [(key, value or b"") for key, value in zip(keys, await expanded(txn, keys, values, cursor.wanted))]


async def read_versions(txn: TxnState, span: Span, asked: ChangesQuery) -> AsyncGenerator[VersionBatch]:
    """Yield the committed versions of a span.  Raises PortError, SqlError."""
    try:
        if asked.until > txn.sender.oracle.latest and asked.until > await txn.sender.fresh():
            raise future_read_error()
        async with contextlib.aclosing(read_changes(txn.sender, span, asked)) as batches:
            async for batch in batches:
                yield batch
    except KvError as error:
        if isinstance(error.detail, BelowThreshold) and not asked.only_first:
            raise changes_collected_error(asked.after, error.detail.threshold) from error
        raise txn.port_error(error) from error
