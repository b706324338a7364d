"""Keys in one buffer.  A block is rewritten without a Python object for each of its keys, which would take most of the time."""

from collections.abc import Iterator, Sequence
from typing import overload

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdb.large_imports import deferrable_imports

with deferrable_imports():
    import pyarrow.compute as pc

_FIRST_BYTES = np.array([(1 << 64) - (1 << 64 - 8 * count) for count in range(9)], np.uint64)
"""Masks that keep the first 0 to 8 bytes of a word."""


class PackedKeys(Sequence[bytes]):
    """An immutable sequence of keys.  Reading a single one is slow, so make a list to read many."""

    __slots__ = ("array",)

    def __init__(self, array: pa.Array) -> None:
        """array: of large binary values, without NULLs."""
        self.array = array

    @classmethod
    def of(cls, keys: Sequence[bytes]) -> "PackedKeys":
        """Pack keys, unless they are packed."""
        if isinstance(keys, PackedKeys):
            return keys
        offsets = np.zeros(len(keys) + 1, np.int64)
        np.cumsum(np.fromiter(map(len, keys), np.int64, len(keys)), out=offsets[1:])
        return cls.of_buffers(offsets, b"".join(keys))

    @classmethod
    def of_buffers(cls, offsets: npt.NDArray[np.int64], data: bytes | npt.NDArray[np.uint8]) -> "PackedKeys":
        """Return the keys that lie between consecutive offsets of some data."""
        return cls(pa.Array.from_buffers(pa.large_binary(), len(offsets) - 1, [None, pa.py_buffer(offsets), pa.py_buffer(data)]))

    @classmethod
    def joined(cls, parts: Sequence[Sequence[bytes]]) -> "PackedKeys":
        """Concatenate sequences of keys."""
        return cls(pa.concat_arrays([cls.of(part).array for part in parts]))

    def merge_order(self) -> npt.NDArray[np.int64]:
        """Return the positions of the keys in ascending order.  This is fast if they consist of few sorted parts."""
        if (matrix := self.matrix()) is None:
            return np.asarray(pc.array_sort_indices(self.array), np.int64)
        return matrix.reshape(-1).view(f"S{matrix.shape[1]}").argsort(kind="stable")

    def buffers(self) -> tuple[npt.NDArray[np.int64], npt.NDArray[np.uint8]]:
        """Return the offsets, from 0 on, and the bytes of all keys.  There must be at least one key."""
        _, stored, data = self.array.buffers()
        offsets = np.frombuffer(stored, np.int64)[self.array.offset : self.array.offset + len(self) + 1]
        return offsets - offsets[0], np.frombuffer(data, np.uint8)[offsets[0] : offsets[-1]]

    def matrix(self) -> npt.NDArray[np.uint8] | None:
        """Return the keys as the rows of a matrix; None if they differ in length.  There must be at least one key."""
        offsets, data = self.buffers()
        return data.reshape(len(self), offsets[1]) if (offsets[1:] - offsets[:-1] == offsets[1]).all() else None

    def words(self, start: int = 0) -> Iterator[npt.NDArray[np.uint64]]:
        """Yield 8 bytes of all keys from `start` on as numbers, then the next 8, until the longest key ends.  Missing bytes are zeros."""
        offsets, data = self.buffers()
        lengths = np.diff(offsets)
        width = max(int(lengths.max()), start + 1)
        padded = np.concatenate([data, np.zeros(width + 8, np.uint8)])
        from_each_byte = np.ndarray(len(data) + width, ">u8", padded.data, strides=(1,))
        for skipped in range(start, width, 8):
            yield from_each_byte[skipped:][offsets[:-1]] & _FIRST_BYTES[np.clip(lengths - skipped, 0, 8)]

    def __len__(self) -> int:
        return len(self.array)

    def __iter__(self) -> Iterator[bytes]:
        keys: list[bytes] = self.array.to_pylist()
        return iter(keys)

    @overload
    def __getitem__(self, at: int) -> bytes: ...
    @overload
    def __getitem__(self, at: slice) -> "PackedKeys": ...
    def __getitem__(self, at: int | slice) -> "bytes | PackedKeys":
        return PackedKeys(self.array[at]) if isinstance(at, slice) else bytes(self.array[at].as_py())
