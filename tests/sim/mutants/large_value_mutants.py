"""Planted faults in the life of large values (rule 67).  `tests/store/test_stored_large_values.py` finds each."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from dsdb.storage.columnar.scans import expansion
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.store.evaluation import written_values
from dsdb.store.state import value_references

Plant = Callable[[pytest.MonkeyPatch], None]


def savepoints_keep_no_values(patch: pytest.MonkeyPatch) -> None:
    """Garbage collection overlooks the earlier writes that an intent keeps."""
    decode = value_references.decode_intent
    patch.setattr(value_references, "decode_intent", lambda stored: replace(decode(stored), older=()))


def block_intents_keep_no_values(patch: pytest.MonkeyPatch) -> None:
    """Garbage collection overlooks the rows of block intents."""
    patch.setattr(value_references, "names_in_block_intent", lambda blocks, block: [])


def old_versions_keep_no_values(patch: pytest.MonkeyPatch) -> None:
    """Garbage collection looks only at the newest version of each row."""
    make = value_references.VersionFilter
    patch.setattr(value_references, "VersionFilter", lambda threshold: make(MAX_TIMESTAMP))


def references_are_not_checked(patch: pytest.MonkeyPatch) -> None:
    """A write may refer to a value that was collected."""
    patch.setattr(written_values, "_new_payloads", lambda replica, found, carried, ts: dict(carried))


def zones_hide_large_values(patch: pytest.MonkeyPatch) -> None:
    """A scan skips a block whose matching values are stored apart."""
    patch.setattr(expansion, "_excludes_large_values", lambda bounds: True)


PLANTS = (
    savepoints_keep_no_values,
    block_intents_keep_no_values,
    old_versions_keep_no_values,
    references_are_not_checked,
    zones_hide_large_values,
)
