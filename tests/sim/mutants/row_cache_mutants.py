"""Planted faults in the caches of rows (rule 60).  `tests/storage/columnar/test_row_cache.py` finds `PLANTS`, the simulator `MUTANTS`."""

from collections.abc import Callable, Iterable
from typing import Any
from weakref import WeakValueDictionary

import pytest
from msgspec.structs import replace

from dsdb.storage.columnar import row_cache, rows, span_cache
from dsdb.storage.columnar.row_cache import RowCache
from dsdb.storage.columnar.span_cache import SpanCache
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Family
from dsdb.storage.timestamp import MAX_TIMESTAMP, MIN_TIMESTAMP
from dsdb.storage.versions import INTENT_SUFFIX, View
from dsdb.store import Store
from tests.sim.mutants.protocol_mutants import Mutant


def _ignore(patch: pytest.MonkeyPatch, is_ignored: Callable[[bytes, bytes], bool]) -> None:
    follow = RowCache._follow
    patch.setattr(RowCache, "_follow", lambda self, changes: follow(self, [each for each in changes if not is_ignored(*each)]))


def cached_rows_miss_versions(patch: pytest.MonkeyPatch) -> None:
    """A commit or a resolution leaves the old version in the row cache."""
    _ignore(patch, lambda key, stored: bool(stored) and not key.endswith(INTENT_SUFFIX))


def cached_rows_miss_intents(patch: pytest.MonkeyPatch) -> None:
    """The row cache hides an intent that is written on one of its keys."""
    _ignore(patch, lambda key, stored: bool(stored) and key.endswith(INTENT_SUFFIX))


def cached_rows_keep_resolved_intents(patch: pytest.MonkeyPatch) -> None:
    """An intent stays in the row cache after its resolution."""
    _ignore(patch, lambda key, stored: not stored)


def cached_rows_miss_blocks(patch: pytest.MonkeyPatch) -> None:
    """The rows of a bulk load or a bulk change do not replace those in the row cache."""
    patch.setattr(row_cache, "_spans_of", lambda batch: [(start, end) for family, start, end in batch.spans if family is Family.DELTA])


def cached_rows_outlive_their_span(patch: pytest.MonkeyPatch) -> None:
    """Rows stay cached when their span is cleared, or replaced by a Raft snapshot, so they hide what the replica has missed."""
    patch.setattr(RowCache, "_may_have", lambda self, first, last: False)


def only_recent_rows_follow_writes(patch: pytest.MonkeyPatch) -> None:
    """A write misses the older generation of the row cache."""
    note_write = RowCache.note_write

    def recent_only(self: RowCache, batch: RecordedBatch) -> None:
        older = dict(self._older)
        note_write(self, batch)
        self._recent |= older

    patch.setattr(RowCache, "note_write", recent_only)


def cached_spans_miss_writes(patch: pytest.MonkeyPatch) -> None:
    """The rows of a span stay cached when one of its keys is written."""
    patch.setattr(span_cache, "user_key_of", lambda _: b"")


def cached_spans_miss_blocks(patch: pytest.MonkeyPatch) -> None:
    """The rows of a span stay cached when a block is loaded there."""
    patch.setattr(span_cache, "_INDEX", None)


def cached_spans_outlive_their_span(patch: pytest.MonkeyPatch) -> None:
    """The rows of a span stay cached when it is cleared, as before a Raft snapshot."""
    note_write = SpanCache.note_write
    patch.setattr(SpanCache, "note_write", lambda self, batch: batch.spans or note_write(self, batch))


def cached_spans_answer_for_the_past(patch: pytest.MonkeyPatch) -> None:
    """A scan gets the cached rows of a span although they were found above its timestamp."""
    first_rows = SpanCache.first_rows
    patch.setattr(SpanCache, "first_rows", lambda self, span, _, *rest: first_rows(self, span, MAX_TIMESTAMP, *rest))


def spans_are_cached_unchecked(patch: pytest.MonkeyPatch) -> None:
    """The rows of a span are kept although it has newer versions or intents."""
    patch.setattr(rows, "_ALL_CHANGES", View(MIN_TIMESTAMP))


def _misread(patch: pytest.MonkeyPatch, method: str, **fields: Any) -> None:
    read = getattr(RowCache, method)
    patch.setattr(RowCache, method, lambda *args, **named: [state and replace(state, **fields) for state in read(*args, **named)])


def cached_rows_answer_for_the_past(patch: pytest.MonkeyPatch) -> None:
    """A read gets the cached version of a key although that lies above its timestamp."""
    _misread(patch, "newest", ts=MIN_TIMESTAMP)


def cached_rows_answer_below_intents(patch: pytest.MonkeyPatch) -> None:
    """A read gets the cached version of a key although the entry has an intent."""
    _misread(patch, "newest", intent=None)


def cached_rows_pass_every_refresh(patch: pytest.MonkeyPatch) -> None:
    """Commits and refreshes take a cached key for unchanged."""
    _misread(patch, "peek", ts=MIN_TIMESTAMP)


def cached_rows_follow_only_the_leaseholder(patch: pytest.MonkeyPatch) -> None:
    """A replica without the lease does not update the row cache, so it has old rows when the lease returns."""
    begin, follow, stores = Store.__init__, RowCache._follow, WeakValueDictionary[int, Store]()

    def remember(self: Store, **parts: Any) -> None:
        begin(self, **parts)
        stores[id(self._context.row_cache)] = self

    def of_leases(self: RowCache, changes: Iterable[tuple[bytes, bytes]]) -> None:
        spans = [replica.descriptor.span for replica in stores[id(self)]._replicas.values() if replica.is_leader]
        follow(self, [each for each in changes if any(span.contains(each[0]) for span in spans)])

    patch.setattr(Store, "__init__", remember)
    patch.setattr(RowCache, "_follow", of_leases)


PLANTS = (
    cached_spans_miss_writes,
    cached_spans_miss_blocks,
    cached_spans_outlive_their_span,
    cached_spans_answer_for_the_past,
    spans_are_cached_unchecked,
    cached_rows_miss_versions,
    cached_rows_miss_intents,
    cached_rows_keep_resolved_intents,
    cached_rows_miss_blocks,
    cached_rows_outlive_their_span,
    only_recent_rows_follow_writes,
    cached_rows_answer_for_the_past,
    cached_rows_answer_below_intents,
    cached_rows_pass_every_refresh,
)
MUTANTS = (
    Mutant(cached_spans_miss_writes, ("split", "transfer"), ("lists", "lists"), seconds=12.0),
    Mutant(cached_rows_miss_versions, ("split", "transfer")),
    Mutant(cached_rows_miss_intents, ("split", "transfer")),
    Mutant(cached_rows_keep_resolved_intents, ("split", "transfer")),
    Mutant(cached_rows_miss_blocks, ("transfer",), ("registers",), ingests=True),
    Mutant(cached_rows_outlive_their_span, ("snapshots", "members", "transfer"), seconds=40.0),
    Mutant(cached_rows_answer_for_the_past, ("split", "transfer"), ("bank", "bank", "auditors", "levels"), seconds=12.0),
    Mutant(cached_rows_answer_below_intents, ("split", "transfer"), seconds=12.0),
    Mutant(cached_rows_pass_every_refresh, ("split", "transfer"), seconds=12.0),
    Mutant(cached_rows_follow_only_the_leaseholder, ("transfer",), seconds=12.0),
)
