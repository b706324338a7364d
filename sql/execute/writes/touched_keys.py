"""The set of the primary keys that a statement has written: first in memory, and then as digests in a file.

The file is a series of hash tables, each twice as large as the one before.  A digest is in the first table whose bucket for it had room.
So no digest ever moves, and a search ends at the first bucket that is not full.

Invariants:
- The file has no name.  It disappears with the last reference to the set.
"""

import hashlib
import os
import tempfile
import weakref
from itertools import islice
from pathlib import Path

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.resources.memory_budget import ACCOUNT, SAMPLED_ROWS, BufferSize
from dsdb.sql.resources.slices import SLICE_ROWS_MAX

with deferrable_imports():
    from dsdb.sql.resources.temporary_files import check_room, temporary_file_error

MEMORY_BYTES = 32 << 20
"""Keys that take more go to the file."""
ENTRY_BYTES = 100
"""Memory of a key in a set, besides its own bytes."""
DIGEST_BYTES, BUCKET_BYTES = 16, 1_024
"""A bucket has a byte with the number of its digests, and then these."""
FIRST_BUCKETS = 16_384
"""The first table takes a million keys."""
_PURPOSE = "for the keys that a statement has written"


class TouchedKeys(set[bytes]):
    """The latest keys.  A search must also look in `spilled`: overriding `in` would slow down small statements."""

    spilled: "_DigestFile | tuple[()]" = ()
    """The earlier keys."""
    _size: BufferSize | None = None

    async def limit(self) -> None:
        """Take the memory for the keys, or else move them to the file.  Raises DiskFullError."""
        if not (sample := list(islice(self, SAMPLED_ROWS))):
            return
        self._size = self._size or BufferSize(MEMORY_BYTES)
        self._size.clear()
        if self._size.add(len(self) * (ENTRY_BYTES + sum(map(len, sample)) // len(sample))):
            self.spilled = file = self.spilled or _DigestFile()
            while self:
                file.add(self.pop())
                if not len(self) % SLICE_ROWS_MAX:
                    await turn()
            self.clear()  # frees the hash table
            self._size.close()


class _DigestFile:
    """A set of keys that only grows.  Its methods raise DiskFullError."""

    def __init__(self) -> None:
        self._directory = ACCOUNT.get().budget.directory or Path(tempfile.gettempdir())
        self._size_bytes = 0
        try:
            self._file = tempfile.TemporaryFile(buffering=0, dir=self._directory, prefix="keys-")  # noqa: SIM115  # the finaliser closes it
        except OSError as error:
            raise temporary_file_error(_PURPOSE, error) from error
        weakref.finalize(self, self._file.close)

    def __contains__(self, key: bytes) -> bool:
        return self._free_bucket(_digest(key)) is None

    def add(self, key: bytes) -> None:
        """Add a key."""
        if (found := self._free_bucket(digest := _digest(key))) is None:
            return
        offset, digests = found
        rest = bytes([len(digests) // DIGEST_BYTES + 1]) + digests + digest
        try:
            if offset > self._size_bytes:
                check_room(self._directory, self._size_bytes, offset - self._size_bytes)
                self._size_bytes = offset
            while rest:
                written = os.pwrite(self._file.fileno(), rest, offset)
                rest, offset = rest[written:], offset + written
        except OSError as error:
            raise temporary_file_error(_PURPOSE, error) from error

    def _free_bucket(self, digest: bytes) -> tuple[int, bytes] | None:
        """Return the offset and the digests of the bucket that would take a digest; None if the file has it."""
        number, buckets = int.from_bytes(digest, "little"), FIRST_BUCKETS
        while True:
            offset = (buckets - FIRST_BUCKETS + number % buckets) * BUCKET_BYTES
            try:
                bucket = os.pread(self._file.fileno(), BUCKET_BYTES, offset) or b"\0"
            except OSError as error:
                raise temporary_file_error(_PURPOSE, error) from error
            digests = bucket[1 : 1 + bucket[0] * DIGEST_BYTES]
            if digest in digests:
                return None
            if len(digests) + DIGEST_BYTES < BUCKET_BYTES:
                return offset, digests
            buckets *= 2


def _digest(key: bytes) -> bytes:
    return hashlib.blake2b(key, digest_size=DIGEST_BYTES).digest()
