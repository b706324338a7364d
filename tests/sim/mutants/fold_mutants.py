"""Planted faults in folding rows into columnar blocks, and in code that must respect these blocks: `make mutants`.

Not here:
- Tombstones over blocks that are collected too soon, and histories that are dropped.  Seeds need more than minutes for them, because old
  rows are folded first and all replicas drop the same.  `tests/storage/columnar/test_columnar_model.py` finds them.
- Blocks of a Raft snapshot that the replica does not notice.  Its next fold notices them within a second.
- Folding versions above the resolved timestamp.  This is no fault: the versions of a key stay in order, and reads of the past find them
  in the history.
"""

from collections.abc import Iterator
from typing import Any

import pytest

from dsdb.storage import mvcc
from dsdb.storage.columnar.folding import maintenance
from dsdb.storage.engine.port import Family
from dsdb.store import store
from dsdb.store.maintenance import folding, range_checksum
from dsdb.store.snapshots import receiver
from dsdb.store.state import chunks
from tests.sim.mutants.protocol_mutants import Mutant


def splits_cut_no_block(patch: pytest.MonkeyPatch) -> None:
    """A split leaves a block whole that has rows on both sides."""
    patch.setattr(maintenance, "cut", lambda blocks, batch, bound: False)


def batches_outlive_splits(patch: pytest.MonkeyPatch) -> None:
    """A fold writes its blocks although the range was split, cleared or collected since it read the rows."""
    patch.setattr(folding, "_stamp", lambda replica: (0, 0))


def checksums_are_of_stored_bytes(patch: pytest.MonkeyPatch) -> None:
    """The consistency check compares stored bytes, which differ between replicas that folded different rows."""

    def stored(blocks: Any, span: Any, *, chunk_rows: int) -> Iterator[Any]:
        for family in (Family.DELTA, Family.BLOCK):
            yield from blocks.reader.scan(family, span.start, span.end, chunk_rows=chunk_rows)

    patch.setattr(range_checksum, "plain_entries", stored)


def raft_snapshots_are_of_rows_alone(patch: pytest.MonkeyPatch) -> None:
    """A Raft snapshot lacks the columnar blocks."""
    patch.setattr(chunks, "_FAMILIES", (Family.DELTA,))


def blocks_outlive_their_replica(patch: pytest.MonkeyPatch) -> None:
    """Removing a replica, or installing a Raft snapshot over it, deletes its rows but not its blocks."""
    for module in (store, receiver):
        patch.setattr(module, "clear_keys", mvcc.clear)


SPLITS = ("splits", "split", "transfer", "crash")
MUTANTS = (
    Mutant(splits_cut_no_block, SPLITS),
    Mutant(batches_outlive_splits, ("slow folds",), ("lists", "bank", "registers"), seconds=20.0),
    Mutant(checksums_are_of_stored_bytes, ("crash",)),
    Mutant(raft_snapshots_are_of_rows_alone, ("snapshots", "members"), seconds=40.0),
    Mutant(blocks_outlive_their_replica, ("snapshots", "members"), seconds=40.0),
)
