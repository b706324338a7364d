"""Kill the first start of a store at each step: `python -m tests.node.killed_starts DIRECTORY` leaves one store directory per step.

It forks before it opens any engine.  An open engine has threads that a forked child lacks, so the child would hang.
"""

import os
import sys
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn
from unittest import mock

import trio

from dsdb.env import SystemClock, TcpNetwork
from dsdb.node import store_directory
from dsdb.node.node_config import NodeConfig
from dsdb.node.opening import OpenStore, open_store
from dsdb.storage.engine.rocksdb import RocksEngine
from dsdb.store.store import Store

KILLED = 9


def open_at(directory: Path) -> OpenStore:
    """Open the store in a directory as a starting node does."""
    return trio.run(open_store, NodeConfig(store=directory), None, TcpNetwork(), SystemClock(), lambda: "c1")


def _die(*_: object, **__: object) -> NoReturn:
    os._exit(KILLED)


def _die_after(call: Callable[..., object]) -> Callable[..., object]:
    def made(*args: object, **kwargs: object) -> None:
        call(*args, **kwargs)
        _die()

    return made


STEPS: list[tuple[object, str, Callable[..., object]]] = [
    (RocksEngine, "open", _die),
    (RocksEngine, "open", _die_after(RocksEngine.open)),
    (Store, "create", _die_after(Store.create)),
    (Path, "rename", _die),
    (Path, "rename", _die_after(Path.rename)),
    (store_directory, "sync_directory", _die),
]


def main(directory: Path) -> None:
    for number, (owner, name, death) in enumerate(STEPS):
        process = os.fork()
        if process == 0:
            mock.patch.object(owner, name, death).start()
            try:
                open_at(directory / str(number))
            finally:
                os._exit(1)
        code = os.waitstatus_to_exitcode(os.waitpid(process, 0)[1])
        assert code == KILLED, (number, name, code)


if __name__ == "__main__":
    main(Path(sys.argv[1]))
