"""Planted faults in skipping dead spans and old versions (rule 46).  `tests/storage/columnar/test_dead_spans.py` finds `PLANTS`.

The simulator finds `MUTANTS` too, with `queue_clients`: `make mutants`.
"""

from typing import Any

import pytest
from msgspec.structs import replace

from dsdb.storage.columnar.caches.dead_spans import DeadSpans, KnownDeadSpans
from dsdb.storage.columnar.scans import regions, skipping
from dsdb.storage.columnar.scans.overlay import VersionPicker
from dsdb.storage.engine.batch import RecordedBatch
from dsdb.storage.engine.port import Family
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.storage.versions import INTENT, INTENT_SUFFIX
from tests.sim.mutants.protocol_mutants import Mutant
from tests.sim.protocol.queue_clients import QUEUE


def writes_cut_no_dead_span(patch: pytest.MonkeyPatch) -> None:
    """A key stays in its dead span when it is written."""
    patch.setattr(DeadSpans, "_cut_keys", lambda self, keys: None)


def intents_cut_no_dead_span(patch: pytest.MonkeyPatch) -> None:
    """Only versions count as writes, so a reader misses the intent of a committed transaction."""
    note_write = DeadSpans.note_write

    def without_intents(self: DeadSpans, batch: RecordedBatch) -> None:
        versions = {key: stored for key, stored in batch.puts.get(Family.DELTA, {}).items() if stored[:1] != INTENT}
        note_write(self, replace(batch, puts=batch.puts | {Family.DELTA: versions}))

    patch.setattr(DeadSpans, "note_write", without_intents)


def loaded_blocks_cut_no_dead_span(patch: pytest.MonkeyPatch) -> None:
    """A block of a bulk load or a Raft snapshot does not count as a write."""
    patch.setattr(DeadSpans, "_note_block", lambda self, first_key, last_key: None)


def the_past_skips_dead_spans(patch: pytest.MonkeyPatch) -> None:
    """Reads and refreshes skip a span from before its rows were deleted."""
    within = KnownDeadSpans.within
    patch.setattr(KnownDeadSpans, "within", lambda self, span, ts, reverse=False: within(self, span, MAX_TIMESTAMP, reverse=reverse))


def snapshots_miss_later_writes(patch: pytest.MonkeyPatch) -> None:
    """A span that was dead in an engine snapshot is added whole, although it was written since."""
    add = DeadSpans.add
    patch.setattr(DeadSpans, "add", lambda self, found, deleted, written: add(self, found, deleted, self.written))


def runs_ignore_blocks(patch: pytest.MonkeyPatch) -> None:
    """A run of tombstones in the delta counts as dead, whatever rows and versions blocks have between them."""
    patch.setattr(skipping, "_without_block_rows", lambda blocks, run, deleted, keys_min: [run])


def runs_ignore_intents(patch: pytest.MonkeyPatch) -> None:
    """An intent does not end a run of deleted keys."""
    take_key = skipping._RunFinder._take_key

    def unless_intent(self: Any, key: bytes, engine_key: bytes, stored: bytes) -> None:
        if not engine_key.endswith(INTENT_SUFFIX):
            take_key(self, key, engine_key, stored)

    patch.setattr(skipping._RunFinder, "_take_key", unless_intent)


def stages_see_rows_of_dead_spans(patch: pytest.MonkeyPatch) -> None:
    """A scan by columns skips the tombstones of a dead span, but not the rows of blocks that they hide."""
    patch.setattr(regions, "_dead_rows", lambda blocks, entry, request, span: [])


def cached_columns_forget_dead_spans(patch: pytest.MonkeyPatch) -> None:
    """Columns that were merged without a dead span are used for reads from before its rows were deleted."""
    patch.setattr(VersionPicker, "note_skipped", lambda self, newest: None)


def the_past_seeks_over_versions(patch: pytest.MonkeyPatch) -> None:
    """A scan takes the newest version of a key for the visible one, and seeks over the others."""
    init = skipping.Skipping.__init__
    patch.setattr(skipping.Skipping, "__init__", lambda self, known, blocks, ts: init(self, known, blocks, MAX_TIMESTAMP))


PLANTS = (
    writes_cut_no_dead_span,
    intents_cut_no_dead_span,
    loaded_blocks_cut_no_dead_span,
    the_past_skips_dead_spans,
    snapshots_miss_later_writes,
    runs_ignore_blocks,
    runs_ignore_intents,
    stages_see_rows_of_dead_spans,
    cached_columns_forget_dead_spans,
    the_past_seeks_over_versions,
)
MUTANTS = tuple(
    Mutant(plant, ("split", "transfer", "crash"), (QUEUE,), seconds=30.0)
    for plant in (
        writes_cut_no_dead_span,
        intents_cut_no_dead_span,
        the_past_skips_dead_spans,
        runs_ignore_blocks,
        the_past_seeks_over_versions,
    )
)
