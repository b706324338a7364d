"""Rows whose large values are stored apart, and the references that stand for these values.

    plain row       layout 7            id │ views │ title │ body, 100 kB
      │ detach   ▲ expand
      ▼          │
    referring row   layout 7 + FLAG     id │ views │ title │ NULL │ REFERENCES: the row's key; size and digest of the body

A referring row is an ordinary row of a derived layout, so blocks and caches hold it like any other.  The datum of its last column ends with
its own length, and describes the row's head.  So expanding needs no layout.

The *payload* of a value is its compressed form, and its *name* is the row's key followed by the digest.  On its way to the range, a
reference *carries* its payload.  No stored row does.

Invariants:
- Expanding returns the plain row, byte by byte.
- A decoder that does not expect a referring row raises UnknownLayoutError.
- No value shorter than VALUE_BYTES_MIN is detached.

Not here: the same for Arrow arrays (`reference_batches`); the stored values (`dsdb.storage.large_values`).
"""

import functools
import hashlib
import struct
from collections.abc import Container, Iterable, Mapping, Sequence
from itertools import accumulate, pairwise
from operator import itemgetter
from typing import NamedTuple

import msgspec
import pyarrow as pa
from msgspec.structs import replace

from dsdb.storage.datum import INT32_MAX, Kind
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout, codec_for
from dsdb.storage.encoding.row_head import LAYOUT_ID_BYTES, HeadShape
from dsdb.storage.encoding.row_head import MARK as MARK
from dsdb.storage.errors import CorruptionError

ROW_BYTES_MIN = 4096
"""The default size above which a row has its large values detached: those with at least a quarter of this size."""
MEDIUM_SHARE = 32
"""If the rest of the row still has more than twice that size, values from this share of it on are detached too."""
VALUE_BYTES_MIN = 40
"""A reference is longer than that."""
DIGEST_BYTES = 32
FLAG = 0x80 << 24
"""Added to the id of a layout for its referring rows.  Other ids are below 2²⁴."""
REFERENCES_ID = INT32_MAX
REFERENCES = LayoutColumn(column_id=REFERENCES_ID, kind=Kind.BYTES)

_mark_of = itemgetter(slice(3, 4))
_MAGIC = b"\xfeREF"
"""Ends a referring row, and tells it from values that are no rows."""
_TRAILER = struct.Struct("<I4s")
_END_BYTES = 4
_PAYLOAD_HEAD = struct.Struct("<?I")
"""Whether the rest is compressed, and the size of the value."""
_codec = pa.Codec("lz4_raw")


class Reference(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Stands for the value of one column."""

    column_id: int
    size: int
    """Bytes of the value in a plain row."""
    digest: bytes
    """SHA-256 of these bytes."""
    payload: bytes | None = None
    """None unless the reference carries it."""
    position: int = 0
    """Of the column in the row's layout."""
    tail: int = 0
    """Its position among the variable columns."""


class References(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The datum of the column REFERENCES."""

    key: bytes
    items: tuple[Reference, ...]
    """At least one, in the order of their columns."""
    columns: int
    """Number of the plain row's columns, …"""
    tails: int
    """… of its variable columns, …"""
    fixed_bytes: int
    """… and the size of its fixed columns."""

    @property
    def names(self) -> list[bytes]:
        """The name of each value."""
        return [self.key + item.digest for item in self.items]


_encode, _decode = msgspec.msgpack.Encoder().encode, msgspec.msgpack.Decoder(References).decode


@functools.lru_cache(maxsize=4096)
def referring_layout(layout: RowLayout) -> RowLayout:
    """Return the layout of a layout's referring rows."""
    return RowLayout(layout_id=layout.layout_id + FLAG, columns=(*layout.columns, REFERENCES))


def with_referring(layouts: Mapping[int, RowLayout]) -> dict[int, RowLayout]:
    """Return layouts by id, together with those of their referring rows."""
    return {**layouts, **{layout_id + FLAG: referring_layout(layout) for layout_id, layout in layouts.items() if layout_id < FLAG}}


def may_detach(column: LayoutColumn) -> bool:
    """Tell whether the values of a column may be stored apart.  Their bytes must stay the same if the column is widened."""
    if column.element is not None:
        return column.element.kind not in (Kind.FLOAT, Kind.DECIMAL)
    return column.kind in (Kind.TEXT, Kind.BYTES, Kind.ROW) and column.column_id != REFERENCES_ID


def value_limits(row_bytes_min: int) -> tuple[int, int, int]:
    """Return the least sizes of a large and of a medium value, and the size that a row may have with its medium values."""
    return max(row_bytes_min // 4, VALUE_BYTES_MIN), max(row_bytes_min // MEDIUM_SHARE, VALUE_BYTES_MIN), 2 * row_bytes_min


# ---- Values ----


def reference_to(column_id: int, value: bytes) -> Reference:
    """Return a reference that carries a value."""
    smaller: bytes = _codec.compress(value, asbytes=True)
    is_compressed = len(smaller) < len(value) * 7 // 8
    payload = _PAYLOAD_HEAD.pack(is_compressed, len(value)) + (smaller if is_compressed else value)
    return Reference(column_id, len(value), hashlib.sha256(value).digest(), payload)


def unpacked(payload: bytes) -> bytes:
    """Return the value of a payload.  Raises CorruptionError."""
    try:
        (is_compressed, size), rest = _PAYLOAD_HEAD.unpack_from(payload), memoryview(payload)[_PAYLOAD_HEAD.size :]
        value: bytes = _codec.decompress(rest, size, asbytes=True) if is_compressed else bytes(rest)
    except (pa.ArrowException, OSError, ValueError, struct.error) as error:
        raise CorruptionError(f"a large value cannot be decompressed: {error}") from error
    if len(value) != size:
        raise CorruptionError(f"a large value has {len(value)} bytes instead of {size}")
    return value


# ---- The column REFERENCES ----


def placed(shape: HeadShape, key: bytes, items: Sequence[Reference]) -> References:
    """Return the references of a row of some layout.  Those to columns that it lacks are left out, so none may remain."""
    by_id, columns = {item.column_id: item for item in items}, shape.columns
    own = [
        replace(by_id[columns[position].column_id], position=position, tail=tail)
        for tail, position in enumerate(shape.variable)
        if columns[position].column_id in by_id
    ]
    return References(key, tuple(own), len(columns), len(shape.variable), shape.ends_offset - LAYOUT_ID_BYTES - shape.bitmap_bytes)


def encode_references(references: References) -> bytes:
    """Return the datum of the column REFERENCES."""
    body = _encode(references)
    return body + _TRAILER.pack(len(body), _MAGIC)


def decode_references(stored: bytes) -> References:
    """Decode such a datum, or the one at the end of a referring row.  Raises CorruptionError."""
    try:
        end = len(stored) - _TRAILER.size
        return _decode(memoryview(stored)[end - _TRAILER.unpack_from(stored, end)[0] : end])
    except (msgspec.DecodeError, struct.error) as error:
        raise CorruptionError(f"the references of a row cannot be read: {error}") from None


def without_payloads(references: References, names: Container[bytes] | None = None) -> References:
    """Return references that do not carry the values with some names; None: any value."""
    items = [replace(item, payload=None) if names is None or references.key + item.digest in names else item for item in references.items]
    return replace(references, items=tuple(items))


def carried(references: References) -> dict[bytes, bytes]:
    """Return the payloads that references carry, by name."""
    return {references.key + item.digest: item.payload for item in references.items if item.payload is not None}


# ---- Rows ----


def has_references(row: bytes) -> bool:
    """Tell whether the value of a table's key is a referring row.  Values of system keys may have any bytes."""
    return row[3:4] == MARK and row[-4:] == _MAGIC


def may_have_references(rows: Iterable[bytes | None]) -> bool:
    """Return False if the heads of some stored rows rule out references.  None stands for an absent row."""
    # For many rows this takes a quarter less time than a loop.
    return MARK in map(_mark_of, filter(None, rows))


def detach(layout: RowLayout, key: bytes, plain: bytes, bytes_min: int, kept: Sequence[Reference] = (), *, inline: Container[int]) -> bytes:
    """Replace the large values of a row above `bytes_min` by references that carry them.

    kept: references of an earlier version of the same key, for columns that are NULL in the plain row.
    inline: ids of the columns that must stay in the row, because a search for the nearest vectors may read them.
    """
    shape = codec_for(layout).shape
    layout_id, nulls, fixed, tails = _parts(plain, placed(shape, key, ()))
    items, (large, medium, rest_max) = list(kept), value_limits(bytes_min)
    if len(plain) + sum([item.size for item in kept]) > bytes_min:
        rest = len(plain) - sum([size for size in map(len, tails) if size >= large])
        least = medium if rest > rest_max else large
        for tail, position in enumerate(shape.variable):
            if len(tails[tail]) >= least and may_detach(column := layout.columns[position]) and column.column_id not in inline:
                items.append(reference_to(column.column_id, tails[tail]))
                nulls, tails[tail] = nulls | 1 << position, b""
    return _joined(_Parts(layout_id, nulls, fixed, tails), placed(shape, key, items))


def expand(row: bytes, payloads: Mapping[bytes, bytes], wanted: Container[int] | None = None) -> bytes:
    """Put the values of some columns, by id, back into a referring row; None: of all.  Raises CorruptionError.

    payloads: those of `missing_names`.  The result is a plain row if no reference remains.
    """
    references, rest = decode_references(row), []
    layout_id, nulls, fixed, tails = _parts(row, references)
    for item in references.items:
        if wanted is None or item.column_id in wanted:
            tails[item.tail] = unpacked(item.payload or payloads[references.key + item.digest])
            nulls &= ~(1 << item.position)
        else:
            rest.append(item)
    return _joined(_Parts(layout_id, nulls, fixed, tails), replace(references, items=tuple(rest)))


def missing_names(row: bytes, wanted: Container[int] | None = None) -> list[bytes]:
    """Return the names of the wanted values that a referring row does not carry."""
    found = decode_references(row)
    return [found.key + item.digest for item in found.items if item.payload is None and (wanted is None or item.column_id in wanted)]


def split(row: bytes) -> tuple[bytes, References]:
    """Return a referring row as a plain row with NULL for each large value, and its references."""
    references = decode_references(row)
    return with_references(row, replace(references, items=())), references


def with_references(row: bytes, references: References) -> bytes:
    """Return a plain or referring row with other references.  Their columns must be NULL in it."""
    return _joined(_parts(row, references), references)


def stored_form(row: bytes) -> bytes:
    """Return any row without the payloads that it carries."""
    return with_references(row, without_payloads(decode_references(row))) if has_references(row) else row


def whole_bytes(row: bytes, wanted: Container[int] | None = None) -> int:
    """Return about the size of any row after `expand`."""
    if not has_references(row):
        return len(row)
    items = decode_references(row).items
    return len(row) + sum([item.size - len(item.payload or b"") for item in items if wanted is None or item.column_id in wanted])


class _Parts(NamedTuple):
    """A plain row, taken apart."""

    layout_id: int
    nulls: int
    fixed: bytes
    tails: list[bytes]


def _parts(row: bytes, shape: References) -> _Parts:
    """Take a plain or referring row apart, without its references."""
    more = int(row[3:4] == MARK)
    fixed_at = LAYOUT_ID_BYTES + (shape.columns + more + 7) // 8
    ends_at = fixed_at + shape.fixed_bytes
    head_bytes = ends_at + _END_BYTES * (shape.tails + more)
    ends = (0, *struct.unpack_from(f"<{shape.tails + more}I", row, ends_at)) if len(row) >= head_bytes else (0,)
    if head_bytes + ends[-1] != len(row):
        raise CorruptionError(f"the row at key {shape.key.hex()} does not match its references")
    tails = [row[head_bytes + start : head_bytes + end] for start, end in pairwise(ends[: shape.tails + 1])]
    layout_id, nulls = int.from_bytes(row[:LAYOUT_ID_BYTES], "little"), int.from_bytes(row[LAYOUT_ID_BYTES:fixed_at], "little")
    return _Parts(layout_id - more * FLAG, nulls, row[fixed_at:ends_at], tails)


def _joined(parts: _Parts, references: References) -> bytes:
    """Return a referring row, or a plain one if there are no references."""
    (layout_id, nulls, fixed, tails), columns = parts, references.columns
    if references.items:
        assert layout_id < 1 << 24, layout_id
        assert all(nulls >> item.position & 1 for item in references.items), "a column has a value and a reference"
        layout_id, tails, columns = layout_id + FLAG, [*tails, encode_references(references)], columns + 1
    ends = struct.pack(f"<{len(tails)}I", *accumulate(map(len, tails)))
    return b"".join([layout_id.to_bytes(LAYOUT_ID_BYTES, "little"), nulls.to_bytes((columns + 7) // 8, "little"), fixed, ends, *tails])
