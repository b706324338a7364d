"""Hash-sharded keys: a bucket number before the columns of a key spreads rows whose keys only grow over several places.

    PRIMARY KEY (id) USING HASH WITH (buckets = 4)      key = index prefix | bucket | id      bucket = CRC-32 of the id's bytes, modulo 4

Invariants:
- Equal keys have the same bucket, on every node and for ever.
- The entries of a secondary index are spread by the index's own columns, so that a look-up needs one bucket.
"""

import zlib
from collections.abc import Sequence

import pyarrow as pa

from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_batches import joined
from dsdb.storage.encoding.key_codec import KeyCodec, key_codec

BUCKETS_MAX = 256
"""A bucket number takes one byte."""


class KeyBuckets:
    """Encodes the keys of an index with buckets."""

    def __init__(self, codec: KeyCodec, prefix: bytes, count: int, hashed: int) -> None:
        """codec: of the key's columns; prefix: of the index; hashed: number of first columns that decide on the bucket."""
        self.count = count
        self.hashed = hashed
        self._codec = codec
        self._hashed_codec = key_codec(codec.columns[:hashed])
        self._starts = tuple([prefix + bytes([bucket]) for bucket in range(count)])

    def encode(self, values: Sequence[Datum]) -> bytes:
        """Return the key of a row.  Raises ValueRangeError."""
        return self._codec.encode(values, self.start_for(self._hashed_codec.encode(values[: self.hashed])))

    def encode_array(self, columns: Sequence[pa.Array]) -> pa.Array:
        """Return the keys of many rows, from one array for each column of the key.  Raises ValueRangeError."""
        hashed = self._hashed_codec.encode_batch(columns[: self.hashed])
        return joined(pa.array(list(map(self.start_for, hashed)), pa.large_binary()), self._codec.encode_array(columns))

    def starts(self, values: Sequence[Datum]) -> tuple[bytes, ...]:
        """Return what comes before the columns in all keys that begin with some values.  Raises ValueRangeError."""
        if len(values) < self.hashed:
            return self._starts
        return (self.start_for(self._hashed_codec.encode(values[: self.hashed])),)

    def start_for(self, hashed: bytes) -> bytes:
        """Return what comes before the columns in a key, from the bytes of those that decide on the bucket."""
        return self._starts[zlib.crc32(hashed) % self.count]
