"""Row pages: a second copy of a run, by row.  A read by key loads one of them, however many columns the row has, and builds nothing.

    page    checksum │ identity of the run │ slot │ size of the plain bytes │ lz4(first row, keys, timestamps, row values)

Invariants:
- The pages have all rows of their run, including those that have ended, with the values that its columns give.
- Nothing else depends on them.  A run is complete without them, and a rewrite leaves them out.

Not here: their index and checksums (`directory_entry`), and when they are written (`folding.row_copies`).
"""

from collections.abc import Sequence
from itertools import pairwise

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.storage.columnar.format.directory_entry import FIRST_ROW_PAGE_SLOT, ROW_PAGE_HEADER, BlockEntry, RowPageIndex, seal_row_page
from dsdb.storage.columnar.format.key_run import fence_between, shared_beginning
from dsdb.storage.errors import CorruptionError
from dsdb.storage.timestamp import Timestamp

ROW_PAGE_BYTES = 16 << 10
"""Keys and values of an average page, before compression (docs/decisions/storage.md)."""
INDEX_BYTES_MAX = 16 << 10
"""Limit of the index, which is part of the block's entry.  Beyond it, pages are larger."""
_INDEXED_PAGE_BYTES = 6
"""Size of a page in the index, without its fence."""
_PAGE_MEMORY_BYTES, _ROW_MEMORY_BYTES = 512, 136
"""Memory of a decoded page, and of each row in it, besides the plain bytes."""


class RowPage(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Consecutive rows of a run.  The garbage collector stops tracking the tuples at its first visit."""

    first_row: int
    keys: tuple[bytes, ...]
    versions: tuple[Timestamp, ...]
    values: tuple[bytes, ...]


_codec = pa.Codec("lz4_raw")
_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(RowPage)


def encode_row_pages(
    run: BlockEntry, keys: Sequence[bytes], versions: Sequence[Timestamp], values: Sequence[bytes]
) -> tuple[RowPageIndex, list[bytes]]:
    """Encode all rows of a run.  Returns the index, and the pages in the order of their slots."""
    ends = np.cumsum([len(key) + len(value) for key, value in zip(keys, values)])
    shared_bytes, page_bytes = len(shared_beginning(keys[0], keys[-1])), ROW_PAGE_BYTES
    while True:
        starts = (np.flatnonzero(np.diff(ends // page_bytes)) + 1).tolist()
        fences = tuple([fence_between(keys[row - 1], keys[row])[shared_bytes:] for row in starts])
        if sum(map(len, fences)) + _INDEXED_PAGE_BYTES * len(fences) <= INDEX_BYTES_MAX:
            break
        page_bytes *= 2
    pages = []
    for slot, (begin, end) in enumerate(pairwise([0, *starts, run.rows]), FIRST_ROW_PAGE_SLOT):
        plain = _encoder.encode(RowPage(begin, tuple(keys[begin:end]), tuple(versions[begin:end]), tuple(values[begin:end])))
        pages.append(seal_row_page(run, slot, len(plain), _codec.compress(plain, asbytes=True)))
    return RowPageIndex(shared_bytes, fences, tuple(starts), sum(map(len, pages))), pages


def decode_row_page(stored: bytes) -> tuple[RowPage, int]:
    """Decode a page that has passed `check_chunk`.  Returns it and its approximate memory use.  Raises CorruptionError."""
    plain_bytes = ROW_PAGE_HEADER.unpack_from(stored)[-1]
    try:
        page = _decoder.decode(_codec.decompress(stored[ROW_PAGE_HEADER.size :], plain_bytes, asbytes=True))
    except (pa.ArrowException, OSError, ValueError, msgspec.DecodeError) as error:
        raise CorruptionError(f"a row page cannot be read: {error}") from error
    if not 0 < len(page.keys) == len(page.versions) == len(page.values):
        raise CorruptionError("a row page has different numbers of keys, timestamps and values")
    return page, plain_bytes + _PAGE_MEMORY_BYTES + _ROW_MEMORY_BYTES * len(page.keys)
