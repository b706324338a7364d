"""The list of the functions in Python that an embedded node may run: a file of digests in its directory.

The list is no part of the database, so neither SQL nor node RPC can change it, and no backup has it.

Invariants:
- The node ignores a file that is damaged, or that another user of the machine may have written.
- A digest is on disk before its function is committed.
"""

import logging
import os
import tempfile
from pathlib import Path

import msgspec
import trio

from dsdb.node.node_config import NodeConfig
from dsdb.node.store_directory import sync_directory

log = logging.getLogger("dsdb.node")

FILE_NAME = "trusted_python.json"
_WRITTEN_BY_OTHERS = 0o022


class TrustedDigests:
    """Implements `TrustedCode`.  directory: None for a node in memory."""

    def __init__(self, directory: Path | None) -> None:
        self._path = None if directory is None else directory / FILE_NAME
        self._digests = frozenset(() if self._path is None else _read(self._path))
        self._writing = trio.Lock()

    def __contains__(self, digest: str) -> bool:
        """Tell whether the node may run a function."""
        return digest in self._digests

    async def add(self, digest: str) -> None:
        """Trust a function from now on.  Raises OSError."""
        async with self._writing:
            digests = self._digests | {digest}
            if self._path is not None and digest not in self._digests:
                await trio.to_thread.run_sync(_write, self._path, sorted(digests))
            self._digests = digests


def trusted_code(config: NodeConfig) -> TrustedDigests | None:
    """Return the list of a node; None if it is not embedded, and so trusts all functions."""
    return TrustedDigests(config.store) if config.owner_token else None


def _read(path: Path) -> list[str]:
    try:
        with open(path, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NOFOLLOW)) as file:
            status = os.fstat(file.fileno())
            if status.st_uid != os.geteuid() or status.st_mode & _WRITTEN_BY_OTHERS:
                raise PermissionError("another user can write it")
            return msgspec.json.decode(file.read(), type=list[str])
    except FileNotFoundError:
        pass
    except (OSError, msgspec.DecodeError) as error:
        log.warning("%s is ignored, so functions in Python must be created again: %s", path, error)
    return []


def _write(path: Path, digests: list[str]) -> None:
    handle, name = tempfile.mkstemp(dir=path.parent, prefix=f"{FILE_NAME}.")
    try:
        with open(handle, "wb") as file:
            file.write(msgspec.json.encode(digests))
            file.flush()
            os.fsync(handle)
        os.replace(name, path)
    finally:
        Path(name).unlink(missing_ok=True)
    sync_directory(path.parent)
