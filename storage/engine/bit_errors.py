"""Finds flipped bits in RocksDB's files by their checksums, and corrects them.

    table file      footer ─▶ list of meta blocks, index ─▶ each block, with 32 bits of XXH3: find the one bit that makes them match
    log, MANIFEST   each fragment, with its CRC-32C: the difference of the checksums names the bit
    CURRENT         gets the name of the only MANIFEST, or of one that differs by a bit

One bit can be corrected in each block or fragment.  Greater damage passes for a single bit with a chance of (bits of the block) / 2^32:
1 in 130,000 for a usual block of 4 KiB.  So only `dsdb debug salvage` corrects bits; a node that has other replicas copies those.

Invariants:
- A file changes only by bits that make a wrong checksum or name right.

Table files are read as `rocksdb_options` has them written: with LZ4, and an index of two levels.

Source: RocksDB's table/format.cc (format version 5) and db/log_format.h.
"""

import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import pyarrow as pa
import xxhash

from dsdb.storage.engine.flip_search import find_flips, searched_bytes
from dsdb.storage.engine.log_fragments import correct_fragments

BLOCK_BYTES_MAX = 2 << 20
"""Larger blocks are not corrected.  For this size the search takes a minute or two, and greater damage passes for one bit in 1 of 256."""

_FOOTER_BYTES = 53
_FOOTER_END = struct.pack("<IQ", 5, 0x88E241B785F4CFF7)
"""Format version and magic number."""
_XXH3 = 4
"""The number of the checksum in the footer."""
_TRAILER = struct.Struct("<BI")
"""Follows each block: its compression, and the checksum of both."""
_TYPE_FACTOR = 0x6B9083D9


class FileDamage(NamedTuple):
    """A file that was damaged."""

    name: str
    corrected: list[int]
    """Offsets of the bytes in which a bit was corrected."""
    is_sound: bool
    """False if a table file has further damage."""


class _Handle(NamedTuple):
    offset: int
    size: int


def correct_files(directory: Path) -> Iterator[FileDamage]:
    """Correct the files of a closed engine in place, durably, and yield those that were damaged.  Raises OSError."""
    for path in sorted(directory.iterdir()):
        is_log = path.suffix == ".log" or path.name.startswith("MANIFEST-")
        if not (is_log or path.suffix == ".sst" or path.name == "CURRENT"):
            continue
        stored = path.read_bytes()
        content, is_sound = bytearray(stored), True
        if is_log:
            correct_fragments(content)
        elif path.suffix == ".sst":
            is_sound = _correct_table(content)
        else:
            _correct_current(content, directory)
        changed = [] if content == stored else [at for at, (old, new) in enumerate(zip(stored, content)) if old != new]
        if changed:
            with path.open("r+b", buffering=0) as file:
                for at in changed:
                    file.seek(at)
                    file.write(content[at : at + 1])
                os.fsync(file.fileno())
        if changed or not is_sound:
            yield FileDamage(path.name, changed, is_sound)


def _flips(content: bytearray, start: int, end: int) -> Iterator[None]:
    """Yield once with each bit of [start, end) flipped.  If the caller stops, that bit stays flipped."""
    for at in range(start, end):
        for mask in (1, 2, 4, 8, 16, 32, 64, 128):
            content[at] ^= mask
            yield
            content[at] ^= mask


def _correct_current(content: bytearray, directory: Path) -> None:
    names = {f"{path.name}\n".encode() for path in directory.glob("MANIFEST-*")}
    if len(names) == 1 and len(min(names)) == len(content):
        content[:] = min(names)
    elif bytes(content) not in names:
        any(bytes(content) in names for _ in _flips(content, 0, len(content)))


# ---- Table files ----


def _correct_table(content: bytearray) -> bool:
    """Correct a table file, and return whether it is sound now.  Parts of filters are left out, because reads do without them."""
    if len(content) < _FOOTER_BYTES:
        return False
    handles = _read_footer(content)
    if handles is None or not all(_is_sound(content, handle) for handle in handles):
        for _ in _flips(content, len(content) - _FOOTER_BYTES, len(content)):
            if (found := _read_footer(content)) is not None and all(_is_sound(content, handle) for handle in found):
                handles = found
                break
    if handles is None or not _correct_blocks(content, list(handles)):
        return False
    parts = list(_index_entries(_unpack(content, handles[1])))
    if not _correct_blocks(content, [*_meta_entries(_unpack(content, handles[0])), *parts]):
        return False
    return _correct_blocks(content, [handle for part in parts for handle in _index_entries(_unpack(content, part))])


def _read_footer(content: bytearray) -> tuple[_Handle, _Handle] | None:
    """Return the places of the list of meta blocks and of the index; None if the footer is not valid."""
    footer = bytes(content[-_FOOTER_BYTES:])
    if footer[0] != _XXH3 or not footer.endswith(_FOOTER_END):
        return None
    try:
        meta, at = _read_handle(footer, 1)
        index, at = _read_handle(footer, at)
    except IndexError:
        return None
    is_inside = all(sum(handle) + _TRAILER.size <= len(content) for handle in (meta, index))
    return (meta, index) if is_inside and not any(footer[at : -len(_FOOTER_END)]) else None


def _is_sound(content: bytearray, handle: _Handle) -> bool:
    compression, checksum = _TRAILER.unpack_from(content, sum(handle))
    computed = xxhash.xxh3_64_intdigest(memoryview(content)[handle.offset : sum(handle)]) ^ (compression * _TYPE_FACTOR)
    return bool(computed & 0xFFFFFFFF == checksum)


def _correct_blocks(content: bytearray, handles: list[_Handle]) -> bool:
    """Correct each block that can be corrected, and return whether all are sound now."""
    damaged = [handle for handle in handles if not _is_sound(content, handle)]
    return sum(_correct_block(content, handle) for handle in damaged) == len(damaged)


def _correct_block(content: bytearray, handle: _Handle) -> bool:
    """Correct a block if exactly one bit makes its checksum right, and return whether it is sound now."""
    if handle.size > BLOCK_BYTES_MAX:
        return False
    compression, checksum = _TRAILER.unpack_from(content, sum(handle))
    bits = list(find_flips(bytes(content[handle.offset : sum(handle)]), (checksum ^ compression * _TYPE_FACTOR) & 0xFFFFFFFF))
    searched = searched_bytes(handle.size)
    flips = _flips(content, handle.offset + searched, sum(handle) + _TRAILER.size)
    bits += [bit for bit, _ in enumerate(flips, 8 * searched) if _is_sound(content, handle)]
    if len(bits) == 1:
        content[handle.offset + bits[0] // 8] ^= 1 << bits[0] % 8
    return _is_sound(content, handle)


def _unpack(content: bytearray, handle: _Handle) -> bytes:
    """Return the entries of a sound block, without its list of restart points."""
    block = bytes(content[handle.offset : sum(handle)])
    if content[sum(handle)]:
        size, at = _read_number(block, 0)
        block = pa.decompress(block[at:], size, "lz4_raw", asbytes=True)
    return block[: -4 * (int.from_bytes(block[-4:], "little") + 1)]


def _meta_entries(block: bytes) -> Iterator[_Handle]:
    """Yield the blocks that the list of meta blocks names: properties, range deletions, the index of the filter."""
    at = 0
    while at < len(block):
        _, at = _read_number(block, at)
        unshared, at = _read_number(block, at)
        _, at = _read_number(block, at)
        handle, at = _read_handle(block, at + unshared)
        yield handle


def _index_entries(block: bytes) -> Iterator[_Handle]:
    """Yield the blocks that an index names.  Each of its entries is a restart point, so none shares bytes with the one before."""
    at = 0
    while at < len(block):
        unshared, at = _read_number(block, at + 1)
        handle, at = _read_handle(block, at + unshared)
        yield handle


def _read_handle(data: bytes, at: int) -> tuple[_Handle, int]:
    offset, at = _read_number(data, at)
    size, at = _read_number(data, at)
    return _Handle(offset, size), at


def _read_number(data: bytes, at: int) -> tuple[int, int]:
    """Read a varint, and return it with the offset after it."""
    number = shift = 0
    while True:
        byte, at = data[at], at + 1
        number, shift = number | (byte & 0x7F) << shift, shift + 7
        if byte < 0x80:
            return number, at
