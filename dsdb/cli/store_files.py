"""Finds the files of a store for `dsdb debug`: those of each of its processes, readable if the store is encrypted."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from dsdb.storage.encryption.encrypted_store import FILES, EncryptedStore
from dsdb.storage.encryption.secret_key import KeySource
from dsdb.storage.errors import EncryptionError, StoreLockedError


@contextlib.contextmanager
def process_directories(store: Path, key: KeySource | None, *, may_run: bool) -> Iterator[dict[int, Path]]:
    """Yield the directory of each process, by its number.  Raises StorageError, OSError.

    may_run: the caller only reads, so a running node is no obstacle.  The files of such a node are readable without the key.
    """
    from dsdb.node.store_directory import count_processes, has_engine, store_of

    files = store / FILES if (store / FILES).is_dir() else store
    with contextlib.ExitStack() as stack:
        if key is not None:
            if files == store:
                raise EncryptionError(f"{store} is no encrypted store: name the directory that `dsdb start` has, or leave the key out")
            with contextlib.suppress(*([StoreLockedError] if may_run else [])):
                stack.enter_context(contextlib.closing(EncryptedStore(store, key)))
        elif files != store and not (may_run and has_engine(files)):
            raise EncryptionError(f"the store {store} is encrypted: name its key by --key-file or --key-command")
        yield {number: store_of(files, number) for number in range(1, count_processes(files) + 1)}
