"""The stored large values, which rows refer to by name (`encoding.references`).

They lie in the family BLOCK, above all blocks:

    ff ff 01 │ row key │ digest   ▸ size of the payload, u32      the directory: checks and counts read no payload
    ff ff 02 │ row key │ digest   ▸ payload
               └ the value's name

Invariants:
- A value never changes, and only versions and intents of its own key refer to it.  So it moves with any span of rows (`spans`).
- A payload and its entry in the directory are written together, and removed together.
- A missing payload is a CorruptionError, never a NULL.

Not here: which values a range must have (`dsdb.store.state.value_references`).
"""

import hashlib
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import cast

from dsdb.storage.encoding import references
from dsdb.storage.encoding.references import DIGEST_BYTES, has_references, may_have_references
from dsdb.storage.engine.port import Family, Reader, WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.keys import KEY_MAX, TABLE_PREFIX, Span, key_after, prefix_end
from dsdb.storage.wanted_columns import WantedColumns

BLOCK = Family.BLOCK
DIRECTORY, PAYLOADS = KEY_MAX + b"\x01", KEY_MAX + b"\x02"
_SIZE_BYTES = 4
_LISTED_AT_ONCE = 512


def spans(span: Span) -> list[Span]:
    """Return the spans of the family BLOCK that have the values of some rows.  Their bounds must be as for `mvcc.clear`."""
    return [Span(prefix + span.start, prefix + span.end) for prefix in (DIRECTORY, PAYLOADS)]


def owner_of(name: bytes) -> bytes:
    """Return the key of a value's row."""
    return name[:-DIGEST_BYTES]


# ---- Reads ----


def sizes(reader: Reader, names: Sequence[bytes]) -> dict[bytes, int]:
    """Return the stored bytes of those values that exist."""
    found = reader.multi_get(BLOCK, [DIRECTORY + name for name in names])
    return {name: len(name) + int.from_bytes(size, "little") for name, size in zip(names, found) if size is not None}


def listed(reader: Reader, span: Span) -> Iterator[dict[bytes, int]]:
    """Yield the names of the values of a span's rows, ascending, with their stored bytes, some hundred at a time."""
    # The names of a key lie above `key_after` of it.
    end = prefix_end(span.end[:-1]) if span.end[-1:] == b"\x00" else span.end
    for keys, stored in reader.scan(BLOCK, DIRECTORY + span.start, DIRECTORY + end, chunk_rows=_LISTED_AT_ONCE):
        names = [key[len(DIRECTORY) :] for key in keys]
        if found := {
            name: len(name) + int.from_bytes(size, "little") for name, size in zip(names, stored) if span.contains(owner_of(name))
        }:
            yield found
        if owner_of(names[-1]) >= span.end:
            return


def find(reader: Reader, names: Sequence[bytes]) -> list[bytes | None]:
    """Return the payloads of values; None for one that does not exist."""
    return reader.multi_get(BLOCK, [PAYLOADS + name for name in names]) if names else []


def read(reader: Reader, names: Sequence[bytes]) -> dict[bytes, bytes]:
    """Return the payloads of values that rows refer to, by name.  Raises CorruptionError."""
    found = find(reader, names)
    if None in found:
        raise lost(names[found.index(None)])
    return dict(zip(names, filter(None, found)))


def lost(name: bytes) -> CorruptionError:
    """Return the error for a value that a row refers to, and that does not exist."""
    return CorruptionError(f"a large value of the row at key {owner_of(name).hex()} is missing")


def expand_rows[Row: bytes | None](
    reader: Reader, rows: Sequence[Row], wanted: WantedColumns = None, bytes_max: int = sys.maxsize
) -> list[Row]:
    """Return rows of tables with their wanted large values: the first ones that fit into a size, and at least one.

    Raises CorruptionError.
    """
    given: Sequence[bytes | None] = rows
    if not may_have_references(given) and sum(map(len, filter(None, given))) <= bytes_max:
        return list(rows)
    found, referring, names, size = list[bytes | None](), dict[int, bytes](), list[bytes](), 0
    for row in given:
        own: list[bytes] = []
        if row is not None and (wanted is None or wanted) and has_references(row) and (own := references.missing_names(row, wanted)):
            size += references.whole_bytes(row, wanted)
        else:
            size += len(row or b"")
        if size > bytes_max and found:
            break
        if own and row is not None:
            referring[len(found)] = row
            names += own
        found.append(row)
    payloads = read(reader, names)
    for place, stored in referring.items():
        found[place] = references.expand(stored, payloads, wanted)
    return cast(list[Row], found)


def expand_row(reader: Reader, key: bytes, row: bytes | None) -> bytes | None:
    """Return the value of any key with all its large values.  Raises CorruptionError."""
    return expand_rows(reader, [row])[0] if row and has_references(row) and key >= TABLE_PREFIX else row


def stored_payloads(reader: Reader, span: Span) -> Iterator[dict[bytes, bytes]]:
    """Yield the payloads of a range by name, ascending, a few at a time."""
    for keys, payloads in reader.scan(BLOCK, PAYLOADS + span.start, PAYLOADS + span.end, chunk_rows=16):
        yield {key[len(PAYLOADS) :]: payload for key, payload in zip(keys, payloads)}


def check_payload(name: bytes, payload: bytes) -> None:
    """Raise CorruptionError unless a payload has the value that its name stands for."""
    if hashlib.sha256(references.unpacked(payload)).digest() != name[-DIGEST_BYTES:]:
        raise CorruptionError(f"a large value of the row at key {owner_of(name).hex()} has a wrong checksum")


# ---- Writes ----


def take_carried(keys: Sequence[bytes], rows: Sequence[bytes | None]) -> tuple[list[bytes | None], dict[bytes, bytes]]:
    """Return written rows as they are stored, and the payloads that they carry, by name."""
    stored, payloads = list(rows), dict[bytes, bytes]()
    for place, (key, row) in enumerate(zip(keys, rows)):
        if row and has_references(row) and key >= TABLE_PREFIX and (own := references.carried(references.decode_references(row))):
            stored[place] = references.stored_form(row)
            payloads |= own
    return stored, payloads


def stored_bytes(payloads: Mapping[bytes, bytes]) -> int:
    """Return what values add to the size of their range."""
    return sum(map(len, payloads)) + sum(map(len, payloads.values()))


def put(batch: WriteBatch, payloads: Mapping[bytes, bytes]) -> None:
    """Write values, by name."""
    for name, payload in payloads.items():
        batch.put(BLOCK, DIRECTORY + name, len(payload).to_bytes(_SIZE_BYTES, "little"))
        batch.put(BLOCK, PAYLOADS + name, payload)


def remove(batch: WriteBatch, sizes_by_name: Mapping[bytes, int]) -> None:
    """Remove at least one value."""
    batch.delete_many(BLOCK, [prefix + name for prefix in (DIRECTORY, PAYLOADS) for name in sizes_by_name])
    batch.note_freed(BLOCK, PAYLOADS + min(sizes_by_name), PAYLOADS + key_after(max(sizes_by_name)), sum(sizes_by_name.values()))


def rebuild_directory(reader: Reader, batch: WriteBatch, span: Span) -> set[bytes]:
    """List exactly the intact payloads of a damaged range, and remove the others.  Returns the names of the intact ones."""
    intact = set[bytes]()
    batch.delete_range(BLOCK, DIRECTORY + span.start, DIRECTORY + span.end)
    for payloads in stored_payloads(reader, span):
        for name, payload in payloads.items():
            try:
                check_payload(name, payload)
            except CorruptionError:
                batch.delete(BLOCK, PAYLOADS + name)
            else:
                batch.put(BLOCK, DIRECTORY + name, len(payload).to_bytes(_SIZE_BYTES, "little"))
                intact.add(name)
    return intact


def clear(batch: WriteBatch, span: Span) -> None:
    """Remove the values of a span's rows.  Its bounds must be as for `mvcc.clear`."""
    for start, end in spans(span):
        batch.delete_range(BLOCK, start, end)
