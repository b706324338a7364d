"""What the commit of a transaction below SERIALIZABLE checks: keys and spans, each with its own low timestamp (rule 36).

    written keys, locked reads, checked reads ─▶ `keys`, `spans`: no version may lie above the low
    existence checks, locks FOR KEY SHARE     ─▶ `present`: must still have a row (rule 38)

Invariants:
- A check that is added again keeps the lower low, and the earlier place among the savepoints.
- Their number is limited.  If there are too many, they are joined, which may cause a needless conflict, never a missed one.
"""

from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from functools import partial
from typing import TypeVar

import msgspec

from dsdb.kv.errors import Conflict, KvError
from dsdb.kv.ids import AttemptId
from dsdb.kv.packed_keys import PackedKeys
from dsdb.storage.keys import Span, key_after, point_span
from dsdb.storage.timestamp import MAX_TIMESTAMP, Timestamp
from dsdb.txn.commit_plan import all_hold, refresh_from_lows, refresh_keys, refresh_present
from dsdb.txn.read_spans import SPANS_MAX, ReadSpans, condense, spans_of_keys
from dsdb.txn.sender import Sender

KEYS_MAX = 200_000
"""Single keys, of some 150 bytes each."""
_FEW_KEYS = 512

K = TypeVar("K", bytes, Span)


class Check(msgspec.Struct, frozen=True, gc=False):
    """low: the timestamp of the read; sequence: of the transaction's writes at that time, for rollbacks to savepoints."""

    low: Timestamp
    sequence: int
    is_vacancy: bool = False
    """A constraint has found the key absent, under a lock.  Writing it then depends on no older read."""


class Checks(msgspec.Struct, eq=False):
    """The checks of one attempt.  Each table is in the order in which its entries were added."""

    keys: dict[bytes, Check] = {}
    spans: dict[Span, Check] = {}
    present: dict[bytes, Check] = {}
    packed: list[tuple[PackedKeys, Check]] = []
    """Keys that large queries have locked.  They stay here when they are flushed."""
    oldest: Timestamp = MAX_TIMESTAMP
    """No low lies below it."""

    def add_keys(self, keys: Iterable[bytes], check: Check) -> None:
        """Add keys that must stay unchanged."""
        self._add(self.keys, keys, check)

    def add_packed(self, keys: Sequence[bytes], check: Check) -> None:
        """Add many keys (ascending) that must stay unchanged."""
        self.packed.append((PackedKeys(keys), check))
        self.oldest = min(self.oldest, check.low)

    def add_present(self, keys: Iterable[bytes], check: Check) -> None:
        """Add keys that must keep their rows."""
        self._add(self.present, keys, check)

    def add_reads(self, reads: ReadSpans, check: Check) -> None:
        """Add all reads of a read snapshot."""
        keys, spans = reads.keys_and_spans()
        self._add(self.keys, keys, check)
        if spans:
            self._add(self.spans, spans, check)
        if reads.present:
            self._add(self.present, sorted(reads.present), check)

    def _add(self, table: dict[K, Check], items: Iterable[K], check: Check) -> None:
        for item in items:
            known = table.setdefault(item, check)
            if known is not check and (known.low > check.low or known.sequence > check.sequence):
                low = known.low if known.is_vacancy else min(known.low, check.low)
                table[item] = Check(low, min(known.sequence, check.sequence), known.is_vacancy)
        self.oldest = min(self.oldest, check.low)
        if len(self.keys) + len(self.present) > KEYS_MAX or len(self.spans) > 2 * SPANS_MAX:
            self._join()

    def _join(self) -> None:
        """Replace all checks by few spans, which no rollback removes."""
        keys = sorted([*self.keys, *self.present])
        spans = condense([*self.spans, *(spans_of_keys(keys, SPANS_MAX) if keys else ())], SPANS_MAX)
        self.keys, self.present, self.spans = {}, {}, dict.fromkeys(spans, Check(self.oldest, 0))

    def rollback_to(self, savepoint: int) -> None:
        """Forget the checks after a savepoint: they protected writes that are discarded."""
        for table in (self.keys, self.spans, self.present):
            while table and next(reversed(table.values())).sequence > savepoint:
                table.popitem()
        while self.packed and self.packed[-1][1].sequence > savepoint:
            self.packed.pop()

    def remove_after(self, keys: Iterable[bytes], savepoint: int) -> bool:
        """Forget the checks of some single keys that were first made after a savepoint.  Return whether any of the keys had a check."""
        found = [(table, key) for key in keys for table in (self.keys, self.present) if key in table]
        for table, key in found:
            if table[key].sequence > savepoint:
                del table[key]
        return bool(found)

    def of_keys(self, keys: Collection[bytes]) -> "Checks":
        """Return the checks of some single keys."""
        chosen = Checks()
        chosen.keys = {key: self.keys[key] for key in keys if key in self.keys}
        chosen.present = {key: self.present[key] for key in keys if key in self.present}
        return chosen

    def besides(self, keys: Collection[bytes]) -> "Checks":
        """Return the checks that remain if some of `self.keys` are checked elsewhere."""
        others = {key: check for key, check in self.keys.items() if key not in keys}
        return Checks(others, self.spans, dict(self.needed_present()), self.packed, self.oldest)

    def of_keys_before(self, savepoint: int | None) -> "Checks":
        """Return the checks of all single keys, or of those that were first made before a savepoint."""
        tables = (self.keys, self.present)
        return self.of_keys([key for table in tables for key, check in table.items() if savepoint is None or check.sequence <= savepoint])

    def remove(self, keys: Iterable[bytes]) -> None:
        """Forget the checks of some single keys."""
        for key in keys:
            self.keys.pop(key, None)
            self.present.pop(key, None)

    def needed_present(self) -> list[tuple[bytes, Check]]:
        """Return the existence checks that no other check implies.  A key that is unchanged since its row was found still has it."""
        return [(key, check) for key, check in self.present.items() if key not in self.keys or self.keys[key].low > check.low]

    def __bool__(self) -> bool:
        return bool(self.keys or self.spans or self.present or self.packed)

    def has_any_below(self, ts: Timestamp) -> bool:
        """Tell whether a refresh up to `ts` needs a request."""
        tables = (self.keys, self.spans, self.present)
        return self.oldest < ts and (bool(self.packed) or any(check.low < ts for table in tables for check in table.values()))

    def as_reads(self) -> ReadSpans:
        """Return the checks without their lows, once they are refreshed up to one timestamp."""
        reads = ReadSpans()
        reads.add_keys(self.keys)
        for keys, _ in self.packed:
            for span in spans_of_keys(keys.unpacked(), max(SPANS_MAX // len(self.packed), 1)):
                reads.add(span)
        for span in self.spans:
            reads.add(span)
        reads.add_present([key for key in self.present if key not in self.keys])
        return reads

    async def refresh(self, sender: Sender, attempt: AttemptId, high: Timestamp) -> bool:
        """Refresh the checks from their lows up to `high`, in one round.  Return whether that has needed a request.

        Raises KvError, such as Conflict.
        """
        refreshes: list[Callable[[], Awaitable[object]]] = []
        if lows := {key: check.low for key, check in self.keys.items() if check.low < high}:
            refreshes.append(partial(refresh_keys, sender, attempt, lows, high))
        if self.spans and (spans := _disjoint([(span, check.low) for span, check in self.spans.items() if check.low < high])):
            refreshes.append(partial(refresh_from_lows, sender, attempt, spans, high))
        if self.present and (present := [key for key, check in self.needed_present() if check.low < high]):
            refreshes.append(partial(refresh_present, sender, attempt, sorted(present), high))
        if refreshes:
            await all_hold(sender, refreshes)
        for keys, check in self.packed:
            if check.low < high:
                await _refresh_many(sender, attempt, keys.unpacked(), check.low, high)
        return bool(refreshes or self.packed)


async def _refresh_many(sender: Sender, attempt: AttemptId, keys: list[bytes], low: Timestamp, high: Timestamp) -> None:
    """Refresh many keys (ascending): as one span, or in halves if a key in that span has changed.  Raises KvError."""
    is_few = len(keys) <= _FEW_KEYS
    spans = list(map(point_span, keys)) if is_few else [Span(keys[0], key_after(keys[-1]))]
    try:
        await all_hold(sender, [partial(refresh_from_lows, sender, attempt, [(span, low) for span in spans], high)])
    except KvError as error:
        if is_few or not isinstance(error.detail, Conflict):
            raise
        for half in (keys[: len(keys) // 2], keys[len(keys) // 2 :]):
            await _refresh_many(sender, attempt, half, low, high)


def _disjoint(spans: Iterable[tuple[Span, Timestamp]]) -> list[tuple[Span, Timestamp]]:
    """Join overlapping spans, at the lower of their lows; the result ascends."""
    found: list[tuple[Span, Timestamp]] = []
    for span, low in sorted(spans):
        if found and span.start < found[-1][0].end:
            last, last_low = found.pop()
            span, low = Span(last.start, max(last.end, span.end)), min(low, last_low)
        found.append((span, low))
    return found
