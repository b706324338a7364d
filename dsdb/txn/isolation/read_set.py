"""The read set of an attempt: the conditions that must hold at its commit timestamp.

    condition           holds if                                          comes from
    unchanged since     a key or span has no version above a low          reads, locks, writes below SERIALIZABLE      rules 7, 36
    absent              the same, for a key that had no row               a constraint, under a lock                   rule 36
    present             a key still has a row                             foreign keys, locks FOR KEY SHARE            rule 38
    filtered            no row that passes a filter has changed           scans of large writes                        rule 61
    equal               keys and spans have the same rows                 speculative reads                            rule 65

The isolation level only decides what enters: under SERIALIZABLE every read, and below it what a `WeakLevel` chooses.  The conditions of a
`ReadSnapshot` have no low of their own, because its timestamp may still move; `since` gives them one.

Invariants:
- A condition that is added again keeps the lower low, and the earlier place among the savepoints.
- Their number is limited.  If there are too many, they are joined, which may cause a needless conflict, never a missed one.

Sans-I/O.  Not here: the `validation`; a key that an INSERT has not read, whose write must find it absent.
"""

from collections.abc import Collection, Container, Iterable, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from dsdb.kv.packed_keys import PackedKeys
from dsdb.kv.requests import ScanDigest
from dsdb.sql.ports.transactions import LockStrength, RowFilter
from dsdb.storage.keys import Span, joined_spans, point_span
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP, Timestamp
from dsdb.txn.read_spans import CONDENSED_FROM, condense, spans_of_keys

SPANS_MAX = 10_000
"""About 2 MB at a gateway, and 10 refreshes of 1,000 spans.  Joining twice as many takes some 20 ms."""
KEYS_MAX = 200_000
"""Single keys with lows of their own, of some 150 bytes each.  Joined, they would all get the oldest."""
FILTERED_MAX = 16
"""Filtered reads of one transaction.  Further ones count as plain reads."""


class Since(msgspec.Struct, frozen=True, gc=False):
    """When a condition was found true."""

    low: Timestamp
    sequence: int = 0
    """Of the transaction's writes at that time, for rollbacks to savepoints."""
    is_absent: bool = False
    """A constraint has found the key absent, under a lock.  Writing it then depends on no older read."""


NO_LOW = Since(MIN_TIMESTAMP)
"""Of conditions without a timestamp of their own.  A validation never skips them."""


class FilteredRead(NamedTuple):
    """Spans, disjoint and ascending, of which a statement has ignored some rows."""

    spans: tuple[Span, ...]
    row_filter: RowFilter
    low: Timestamp = MIN_TIMESTAMP


class ReadSet(msgspec.Struct, eq=False):
    """Conditions by their kind.  Each table is in the order in which its entries were added."""

    keys: dict[bytes, Since] = {}
    spans: dict[Span, Since] = {}
    """Both must stay unchanged.  They may overlap."""
    present: dict[bytes, Since] = {}
    oldest: Timestamp = MAX_TIMESTAMP
    """No low lies below it."""
    packed: tuple[tuple[PackedKeys, Since], ...] = ()
    """Keys that large queries have locked, and that must stay unchanged.  They stay here when they are flushed."""
    filtered: tuple[FilteredRead, ...] = ()
    values: dict[bytes, bytes | None] = {}
    scans: list[ScanDigest] = []
    """Both must be equal to the stored rows, which have references in place of large values.  No rollback removes them."""
    locks: dict[bytes, LockStrength] = {}
    """The locks that speculative reads have skipped.  They must be free."""

    def __bool__(self) -> bool:
        return bool(self.keys or self.spans or self.present or self.packed or self.filtered or self.values or self.scans or self.locks)

    # ---- The reads of a snapshot ----

    def note_keys(self, keys: Iterable[bytes]) -> None:
        """Add keys that must stay unchanged, with or without a row."""
        self.keys |= dict.fromkeys(keys, NO_LOW)
        if len(self.keys) >= SPANS_MAX:
            self._join(NO_LOW)

    def note_span(self, span: Span) -> None:
        """Add a span that must stay unchanged."""
        if span.start < span.end:
            self.spans[span] = NO_LOW
            if len(self.spans) >= 2 * SPANS_MAX:
                self._join(NO_LOW)

    def note_present(self, keys: Collection[bytes]) -> None:
        """Add keys that must keep their rows.  If there are too many, they must stay unchanged instead."""
        if len(self.present) + len(keys) > SPANS_MAX:
            self.note_keys(keys)
        else:
            self.present |= dict.fromkeys(keys, NO_LOW)

    def note_all(self, other: "ReadSet", row_filter: RowFilter | None) -> None:
        """Add further reads of the same snapshot.  row_filter: in their spans, only the rows that pass it count."""
        keys, spans = other.keys_and_spans()
        self.note_keys(keys)
        self.note_present(other.present)
        if spans and row_filter is not None and len(self.filtered) < FILTERED_MAX:
            self.filtered += (FilteredRead(tuple(spans), row_filter),)
        else:
            for span in spans:
                self.note_span(span)

    def since(self, ts: Timestamp, *, keeps_filters: bool = False) -> "ReadSet":
        """Return a copy in which all conditions have one low, at which they must be known to hold.  Its keys and spans are disjoint.

        keeps_filters: otherwise filtered reads become plain spans, which a commit request can carry.
        """
        assert not self.values, "speculative reads hold at no known timestamp"
        if keeps_filters and self.filtered:
            return replace(replace(self, filtered=()).since(ts), filtered=tuple([read._replace(low=ts) for read in self.filtered]))
        since, (keys, spans) = Since(ts), self.keys_and_spans()
        present = {key: since for key in self.present if key not in self.keys} if self.present else {}
        return ReadSet(dict.fromkeys(keys, since), dict.fromkeys(spans, since), present, ts)

    # ---- Conditions with their own lows ----

    def add_keys(self, keys: Iterable[bytes], since: Since) -> None:
        """Add keys that must stay unchanged."""
        self._add(self.keys, keys, since)

    def add_present(self, keys: Iterable[bytes], since: Since) -> None:
        """Add keys that must keep their rows."""
        self._add(self.present, keys, since)

    def add_packed(self, keys: Sequence[bytes], since: Since) -> None:
        """Add many keys (ascending) that must stay unchanged."""
        self.packed += ((PackedKeys(keys), since),)
        self.oldest = min(self.oldest, since.low)

    def add_reads(self, reads: "ReadSet", since: Since) -> None:
        """Add all reads of a snapshot."""
        keys, spans = reads.keys_and_spans()
        self._add(self.keys, keys, since)
        if spans:
            self._add(self.spans, spans, since)
        if reads.present:
            self._add(self.present, reads.present, since)

    def _add[K: (bytes, Span)](self, table: dict[K, Since], items: Iterable[K], since: Since) -> None:
        for item in items:
            known = table.setdefault(item, since)
            if known is not since and (known.low > since.low or known.sequence > since.sequence):
                low = known.low if known.is_absent else min(known.low, since.low)
                table[item] = Since(low, min(known.sequence, since.sequence), known.is_absent)
        self.oldest = min(self.oldest, since.low)
        if len(self.keys) + len(self.present) > KEYS_MAX or len(self.spans) > 2 * SPANS_MAX:
            self.keys, self.present = self.keys | self.present, {}
            self._join(Since(self.oldest))

    def _join(self, since: Since) -> None:
        """Replace the keys and spans by few spans, which no rollback removes."""
        self.keys, self.spans = {}, dict.fromkeys(_few_spans(self.keys, self.spans), since)

    # ---- Changing conditions ----

    def note_written(self, keys: Container[bytes]) -> None:
        """Require present keys to be unchanged, before the transaction writes intents there, which would pass for their rows (rule 38)."""
        for key in [key for key in self.present if key in keys]:
            self.keys.setdefault(key, self.present.pop(key))

    def rollback_to(self, savepoint: int) -> None:
        """Forget the conditions after a savepoint: they protected writes that are discarded."""
        for table in (self.keys, self.spans, self.present):
            while table and next(reversed(table.values())).sequence > savepoint:
                table.popitem()
        self.packed = tuple([(keys, since) for keys, since in self.packed if since.sequence <= savepoint])

    def remove_after(self, keys: Iterable[bytes], savepoint: int) -> bool:
        """Forget the conditions of some single keys that were first added after a savepoint.  Return whether any of the keys had one."""
        found = [(table, key) for key in keys for table in (self.keys, self.present) if key in table]
        for table, key in found:
            if table[key].sequence > savepoint:
                del table[key]
        return bool(found)

    def remove(self, keys: Iterable[bytes]) -> None:
        """Forget the conditions of some single keys."""
        for key in keys:
            self.keys.pop(key, None)
            self.present.pop(key, None)

    # ---- Parts ----

    def of_keys(self, keys: Collection[bytes]) -> "ReadSet":
        """Return the conditions of some single keys."""
        unchanged, present = [{key: table[key] for key in keys if key in table} for table in (self.keys, self.present)]
        return ReadSet(unchanged, {}, present, self.oldest)

    def of_keys_before(self, savepoint: int | None) -> "ReadSet":
        """Return the conditions of all single keys, or of those that were first added before a savepoint."""
        tables = (self.keys, self.present)
        return self.of_keys([key for table in tables for key, since in table.items() if savepoint is None or since.sequence <= savepoint])

    def besides(self, keys: Container[bytes]) -> "ReadSet":
        """Return the conditions that remain if some of `self.keys` are validated elsewhere."""
        return replace(self, keys={key: since for key, since in self.keys.items() if key not in keys}, present=dict(self.needed_present()))

    def needed_present(self) -> list[tuple[bytes, Since]]:
        """Return the present keys that no other condition implies.  A key that is unchanged since its row was found still has it."""
        return [(key, since) for key, since in self.present.items() if key not in self.keys or self.keys[key].low > since.low]

    def has_any_below(self, ts: Timestamp) -> bool:
        """Tell whether a condition is known to hold only below `ts`."""
        lows = (since.low for table in (self.keys, self.spans, self.present) for since in table.values())
        return self.oldest < ts and (bool(self.packed or self.filtered) or any(low < ts for low in lows))

    def all_spans(self) -> tuple[Span, ...]:
        """Return disjoint, ascending spans that cover all keys that must stay unchanged, and all filtered reads."""
        spans = [*self.spans]
        for keys, _ in self.packed:
            spans += spans_of_keys(keys.unpacked(), max(SPANS_MAX // len(self.packed), 1))
        for read in self.filtered:
            spans += read.spans
        return _few_spans(self.keys, spans)

    def keys_and_spans(self) -> tuple[Collection[bytes], Sequence[Span]]:
        """Return the same as single keys and longer spans."""
        if not (self.spans or self.packed or self.filtered) and len(self.keys) <= SPANS_MAX:
            return self.keys, ()
        spans = self.all_spans()
        return [start for start, end in spans if end == start + b"\x00"], [span for span in spans if span.end != span.start + b"\x00"]

    def few_keys(self, count_max: int) -> list[bytes] | None:
        """Return the keys, ascending, if all conditions are of unchanged single keys, and so few; else None."""
        if self.present or len(self.keys) + len(self.spans) > count_max:
            return None
        keys, spans = self.keys_and_spans()
        return None if spans else sorted(keys)

    def covers(self, span: Span) -> bool:
        """Tell whether all keys of a span were read."""
        spans = [*self.spans, *[each for read in self.filtered for each in read.spans]]
        near = [read for read in spans if read.start < span.end and span.start < read.end]
        return any(read.covers(span) for read in _few_spans(self.keys.keys() & {span.start}, near))


def _few_spans(keys: Collection[bytes], spans: Iterable[Span]) -> tuple[Span, ...]:
    """Return at most SPANS_MAX disjoint, ascending spans that cover keys and spans."""
    of_keys = map(point_span, keys) if len(keys) <= CONDENSED_FROM * SPANS_MAX else spans_of_keys(sorted(keys), SPANS_MAX)
    found = joined_spans([*spans, *of_keys])
    # Not in pairs: a span from one table to another would cover rows that always change, such as the leases of nodes.
    return tuple(found) if len(found) <= SPANS_MAX else condense(found, SPANS_MAX // 2)
