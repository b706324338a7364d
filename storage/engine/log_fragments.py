"""The fragments in which RocksDB writes its write-ahead logs and its MANIFEST, and the correction of a flipped bit in one.

    block of 32 KiB:  checksum │ length │ kind │ data   checksum │ …   up to 6 bytes of padding

Source: RocksDB's wiki, "Write Ahead Log File Format"; db/log_format.h.
"""

import struct

from dsdb.storage.engine.crc32c import POLYNOMIAL, crc32c

BLOCK_BYTES = 32 << 10
HEADER = struct.Struct("<IHB")
"""Header of a fragment: checksum, length, kind."""
KIND_AT = 6
"""The checksum covers a fragment from this byte on."""
_LENGTH_AT = 4
_MASK_DELTA = 0xA282EAD8
_BEGINNING_KINDS = (1, 2)
"""A whole record, and the first fragment of one."""
SEARCHED_MAX = 1000
"""Places behind damage at which a record is looked for."""


def masked(checksum: int) -> int:
    """Return a CRC-32C as a header stores it."""
    return (((checksum >> 15) | (checksum << 17)) + _MASK_DELTA) & 0xFFFFFFFF


def correct_fragments(content: bytearray) -> bool:
    """Correct one bit in each damaged fragment, up to the first fragment for which that is not enough.  Return whether any was."""
    is_corrected, at = False, _first_damaged(content, 0)
    while at is not None and (bit := _flipped_bit(content, at)) is not None:
        content[bit // 8] ^= 1 << bit % 8
        is_corrected, at = True, _first_damaged(content, at)
    return is_corrected


def has_damage(content: bytes) -> bool:
    """Say whether a file whose records were synced one by one is damaged.  Only its last record may be unfinished."""
    changed = bytearray(content)
    if (at := _first_damaged(changed, 0)) is None:
        return False
    # The later fragments of an unfinished record may have reached the disk, but none that begins a record.
    starts = [start for start in range(at + 1, len(content) - HEADER.size) if content[start + KIND_AT] in _BEGINNING_KINDS]
    ends = {start: end for start in starts[:SEARCHED_MAX] if (end := _end_of(changed, start, HEADER.unpack_from(content, start)[1]))}
    sums = crc32c([content[start + KIND_AT : end] for start, end in ends.items()])
    return any(masked(found) == HEADER.unpack_from(content, start)[0] for start, found in zip(ends, sums)) or correct_fragments(changed)


def _end_of(content: bytearray, at: int, length: int) -> int | None:
    """Return the end of a fragment of some length; None if it would not lie within its block and the file."""
    end = at + HEADER.size + length
    return end if end <= min(len(content), at - at % BLOCK_BYTES + BLOCK_BYTES) else None


def _first_damaged(content: bytearray, at: int) -> int | None:
    """Return the offset of the first fragment from `at` on that is incomplete or has a wrong checksum."""
    places: list[tuple[int, int]] = []
    incomplete = None
    while at + HEADER.size <= len(content):
        if (left := BLOCK_BYTES - at % BLOCK_BYTES) < HEADER.size:
            at += left
        elif (end := _end_of(content, at, HEADER.unpack_from(content, at)[1])) is None:
            incomplete = at
            break
        else:
            places.append((at, end))
            at = end
    sums = crc32c([bytes(content[start + KIND_AT : end]) for start, end in places])
    return next((start for (start, _), found in zip(places, sums) if masked(found) != HEADER.unpack_from(content, start)[0]), incomplete)


def _flipped_bit(content: bytearray, at: int) -> int | None:
    """Return the number of the bit in the file that makes a damaged fragment sound; None if there is none."""
    stored, length, _ = HEADER.unpack_from(content, at)
    ends = {bit: end for bit in range(16) if (end := _end_of(content, at, length ^ 1 << bit)) is not None}
    for bit, found in zip(ends, crc32c([bytes(content[at + KIND_AT : end]) for end in ends.values()])):
        if masked(found) == stored:
            return 8 * (at + _LENGTH_AT) + bit
    if (end := _end_of(content, at, length)) is None:
        return None
    [found] = crc32c([bytes(content[at + KIND_AT : end])])
    if (difference := masked(found) ^ stored).bit_count() == 1:
        return 8 * at + int(difference).bit_length() - 1
    # A CRC is linear: a flipped bit changes it by a value that depends only on the bit's distance from the end.
    rotated = (stored - _MASK_DELTA) & 0xFFFFFFFF
    difference, change = found ^ ((rotated >> 17) | (rotated << 15)) & 0xFFFFFFFF, 1
    for bit in reversed(range(8 * (at + KIND_AT), 8 * end)):
        change = (change >> 1) ^ (POLYNOMIAL if change & 1 else 0)
        if change == difference:
            return bit
    return None
