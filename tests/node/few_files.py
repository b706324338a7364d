"""Uses an embedded node with nearly no file descriptors left: `python -m tests.node.few_files DIRECTORY`."""

import os
import resource
import sys
from pathlib import Path

import pytest

import dsdb
from dsdb.env import open_files


def connect_without_free_files(directory: Path, held: list[int]) -> None:
    """Take all unreserved file numbers and connect.  Repeat if that succeeds, because the node's threads free numbers at any time."""
    for _ in range(10):
        while not held or held[-1] < open_files.reserved_files_start():
            held.append(os.open(os.devnull, os.O_RDONLY))
        dsdb.connect(directory).close()
        os.close(held.pop())


def main(directory: Path) -> None:
    """Use an embedded node while the process has nearly no file descriptors left, and again after the node has stopped."""
    resource.setrlimit(resource.RLIMIT_NOFILE, (200, 400))
    with dsdb.connect(directory, autocommit=True) as connection:
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (400, 400)
        connection.execute("CREATE TABLE t (id INT PRIMARY KEY)")
        held: list[int] = []
        # New connections fail, while the existing one and the store continue.
        with pytest.raises(dsdb.OperationalError):
            connect_without_free_files(directory, held)
        connection.execute("INSERT INTO t VALUES (1)")
        for number in held:
            os.close(number)
        dsdb.connect(directory).close()
        node = connection._node
        assert node is not None
        node.stop()  # type: ignore[attr-defined]
        with dsdb.connect(directory, autocommit=True) as other:
            assert other.execute("SELECT id FROM t").fetchall() == [(1,)]


if __name__ == "__main__":
    main(Path(sys.argv[1]))
