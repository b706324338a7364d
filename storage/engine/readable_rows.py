"""Reads all rows of a family that a damaged engine can still deliver.

    scan ─▶ error ─▶ single rows, up to the first that fails ─▶ search the least key at which a seek works again ─▶ scan

The keys in a damaged part of a file are unknown.  So the search takes keys for numbers: it doubles its step until a seek works, and then
bisects.

Invariants:
- Keys ascend.  Every row that is left out lies in a gap that is reported.
"""

from collections.abc import Iterator
from typing import NamedTuple

from dsdb.storage.engine.port import Family, KeysAndValues, Reader
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import key_after

END = b"\xff" * 16
"""Above every key of every family."""
SEARCH_BYTES = 32
"""The search tells keys apart up to this many bytes beyond the length of the last readable key."""


class Gap(NamedTuple):
    """A part of a family that cannot be read, between two readable keys.  None stands for an end of the family."""

    after: bytes | None
    before: bytes | None


def readable_rows(reader: Reader, family: Family) -> Iterator[KeysAndValues | Gap]:
    """Yield the readable rows of a family in chunks, and the gaps between them."""
    start = b""
    last: bytes | None = None
    while True:
        try:
            for keys, values in reader.scan(family, start, END):
                last, start = keys[-1], key_after(keys[-1])
                yield keys, values
            return
        except CorruptionError:
            pass
        # The scan has dropped the good rows of its last chunk.
        try:
            while (row := reader.first(family, start, END)) is not None:
                last, start = row[0], key_after(row[0])
                yield [row[0]], [row[1]]
            return
        except CorruptionError:
            row = _row_behind_damage(reader, family, start)
        yield Gap(last, None if row is None else row[0])
        if row is None:
            return
        last, start = row[0], key_after(row[0])
        yield [row[0]], [row[1]]


def _row_behind_damage(reader: Reader, family: Family, start: bytes) -> tuple[bytes, bytes] | None:
    """Return the first readable row above a key at which a seek fails; None if there is none."""
    width = len(start) + SEARCH_BYTES
    bad, end = (int.from_bytes(key.ljust(width, b"\x00"), "big") for key in (start, END))

    def can_seek(number: int) -> bool:
        try:
            if number < end:
                reader.first(family, number.to_bytes(width, "big"), END)
        except CorruptionError:
            return False
        return True

    step = 1
    while not can_seek(bad + step):
        bad, step = bad + step, 2 * step
    good = min(bad + step, end)
    while good - bad > 1:
        middle = (bad + good) // 2
        bad, good = (bad, middle) if can_seek(middle) else (middle, good)
    return None if good == end else reader.first(family, good.to_bytes(width, "big"), END)
