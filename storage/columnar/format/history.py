"""The history of a block: its tombstones and old versions, as one chunk.

    one part        size of the plain bytes, u64 │ lz4(engine keys, stored versions)
    several parts   ff × 8 │ list of such parts

A large change adds a part, so that it need not decode the earlier ones.  Only stores of version 3 have several parts.

Invariants:
- Each part is in the order of DELTA.  No version is in two parts.
"""

import struct
from collections.abc import Sequence
from itertools import compress

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.storage.errors import CorruptionError
from dsdb.storage.timestamp import MAX_TIMESTAMP
from dsdb.storage.versions import SUFFIX_BYTES, TOMBSTONE, VALUE

Timestamps = npt.NDArray[np.uint64]
History = tuple[list[bytes], list[bytes]]
"""Engine keys and stored versions, in the form and order of DELTA."""

_SEVERAL = b"\xff" * 8
_codec = pa.Codec("lz4_raw")
_size = struct.Struct("<Q")
_encoder = msgspec.msgpack.Encoder()
_part_decoder = msgspec.msgpack.Decoder(tuple[list[bytes], list[bytes]])
_parts_decoder = msgspec.msgpack.Decoder(list[bytes])


def encode_history(history: History) -> bytes:
    """Encode a history."""
    plain = _encoder.encode(history)
    return _size.pack(len(plain)) + bytes(_codec.compress(plain, asbytes=True))


def decode_history(stored: bytes) -> History:
    """Decode a history.  Raises CorruptionError."""
    return joined([_decode_part(part) for part in _parts_of(stored)])


def history_of(keys: Sequence[bytes], versions: Timestamps, values: Sequence[bytes], deleted_at: Timestamps) -> History:
    """Return rows (ascending) as a history.  deleted_at: for each, the timestamp of its tombstone, or 0."""
    has_tombstone = deleted_at > 0
    # A tombstone is newer than its row, and so precedes it.
    is_wanted = np.stack([has_tombstone, np.ones(len(keys), np.bool_)], axis=1).reshape(-1)
    suffixes = (np.uint64(MAX_TIMESTAMP) - np.stack([deleted_at, versions], axis=1).reshape(-1)[is_wanted]).astype(">u8")
    stored = [TOMBSTONE] * (2 * len(keys))
    stored[1::2] = map(VALUE.__add__, values)
    repeated = map(keys.__getitem__, (np.flatnonzero(is_wanted) // 2).tolist())
    return list(map(bytes.__add__, repeated, suffixes.view(f"V{SUFFIX_BYTES}").tolist())), list(compress(stored, is_wanted.tolist()))


def joined(histories: Sequence[History]) -> History:
    """Merge histories that have no version in common."""
    histories = [history for history in histories if history[0]]
    if len(histories) <= 1:
        return histories[0] if histories else ([], [])
    keys, values = list[bytes](), list[bytes]()
    for history in histories:
        keys += history[0]
        values += history[1]
    order = sorted(range(len(keys)), key=keys.__getitem__)
    return list(map(keys.__getitem__, order)), list(map(values.__getitem__, order))


def appended(stored: bytes, more: bytes) -> bytes:
    """Do the same for two encoded histories.  Raises CorruptionError."""
    return _SEVERAL + _encoder.encode([*_parts_of(stored), *_parts_of(more)])


def plain_bytes(stored: bytes) -> int:
    """Return the size of an encoded history before compression.  Raises CorruptionError."""
    return sum(int.from_bytes(part[: _size.size], "little") for part in _parts_of(stored))


def _parts_of(stored: bytes) -> list[bytes]:
    try:
        return _parts_decoder.decode(memoryview(stored)[len(_SEVERAL) :]) if stored.startswith(_SEVERAL) else [stored]
    except msgspec.DecodeError as error:
        raise CorruptionError(f"the history of a block cannot be read: {error}") from error


def _decode_part(stored: bytes) -> History:
    try:
        (size,) = _size.unpack_from(stored)
        keys, values = _part_decoder.decode(_codec.decompress(memoryview(stored)[_size.size :], size))
    except (struct.error, pa.ArrowException, OSError, msgspec.DecodeError) as error:
        raise CorruptionError(f"the history of a block cannot be read: {error}") from error
    if len(keys) != len(values):
        raise CorruptionError("the history of a block has different numbers of keys and versions")
    return keys, values
