"""A directory can always be opened again: after dropped connections, while its node stops, and after a start that took too long."""

import subprocess
import sys
import threading
import weakref
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio

import dsdb
from dsdb.node import embedded
from dsdb.node.node import Node


def before_start(monkeypatch: pytest.MonkeyPatch, call: Callable[[], object]) -> None:
    """Have nodes call a function in their own thread, before they start."""
    install = embedded.install_poller
    monkeypatch.setattr(embedded, "install_poller", lambda: (call(), install()))


def test_a_dropped_connection_may_be_finalized_in_the_thread_of_a_starting_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    forgotten = [dsdb.connect(tmp_path / "first", autocommit=True)]
    forgotten[0].execute("CREATE TABLE t (id INT PRIMARY KEY)")
    reference = weakref.ref(forgotten[0])
    monkeypatch.setattr(embedded, "START_S", 20)
    before_start(monkeypatch, forgotten.clear)  # as the garbage collector does with a connection in a cycle
    with dsdb.connect(tmp_path / "second") as second:
        assert second.execute("SELECT 1").fetchall() == [(1,)]
    assert reference() is None
    with dsdb.connect(tmp_path / "first") as first:
        assert first.execute("SELECT count(*) FROM t").fetchall() == [(0,)]


def test_opening_a_directory_waits_for_its_node_that_stops(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    serve, is_stopping = Node._serve, threading.Event()

    async def stop_slowly(*arguments: Any) -> None:
        await serve(*arguments)
        if not is_stopping.is_set():
            is_stopping.set()
            await trio.sleep(0.3)

    monkeypatch.setattr(Node, "_serve", stop_slowly)
    first = dsdb.connect(tmp_path, autocommit=True)
    first.execute("CREATE TABLE t (id INT PRIMARY KEY)")
    closing = threading.Thread(target=first.close)
    closing.start()
    assert is_stopping.wait(60)
    with dsdb.connect(tmp_path) as second:
        assert second.execute("SELECT count(*) FROM t").fetchall() == [(0,)]
    closing.join()


def test_a_node_that_starts_too_late_gives_up_its_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    may_start = threading.Event()
    with monkeypatch.context() as patch:
        patch.setattr(embedded, "START_S", 0.01)
        patch.setattr(embedded, "EXIT_S", 0.01)
        before = set(threading.enumerate())
        before_start(patch, may_start.wait)
        with pytest.raises(dsdb.OperationalError, match="did not start in time"):
            dsdb.connect(tmp_path)
        (late,) = [thread for thread in set(threading.enumerate()) - before if thread.name == "dsdb-node"]
    may_start.set()
    late.join(20)
    assert not late.is_alive()
    with dsdb.connect(tmp_path) as connection:
        assert connection.execute("SELECT 1").fetchall() == [(1,)]


@pytest.mark.long
def test_python_exits_silently_with_an_open_connection() -> None:
    # Module `os` keeps the connection until the globals of dsdb's modules are gone.
    program = "import dsdb, os; os.kept = dsdb.connect()"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode, done.stderr) == (0, "")
