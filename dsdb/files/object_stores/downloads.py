"""Reads an object from its start with few requests.  pyarrow would send one for each read, however small."""

from typing import Any

AHEAD_BYTES_MAX = 16 << 20


class Download:
    """Reads ahead as much as it has returned so far, so that a look at the first bytes stays cheap.  Reading raises OSError."""

    def __init__(self, system: Any, path: str) -> None:
        self._file = system.open_input_file(path)
        self._ahead = memoryview(b"")

    def read(self, size: int = -1) -> bytes:
        """Return the next bytes, fewer than `size` only at the end; by default, all."""
        at = self._file.tell()
        left = self._file.size() - at
        lacking = left if size < 0 else size - len(self._ahead)
        if lacking > 0 and left:
            self._ahead = memoryview(bytes(self._ahead) + self._file.read(min(left, max(lacking, min(at, AHEAD_BYTES_MAX)))))
        found = self._ahead if size < 0 else self._ahead[:size]
        self._ahead = self._ahead[len(found) :]
        return bytes(found)
