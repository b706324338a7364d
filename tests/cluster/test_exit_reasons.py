"""The log says why each node process ended.  After SIGKILL, the next process on the same store logs it."""

import random
import resource
import signal
import sys
import time
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import START_S, NodeProcess

KILLED = "the process before this one was killed, or the machine lost its power"


def wait_ended(node: NodeProcess) -> None:
    deadline = time.monotonic() + START_S
    while node.is_running:
        assert time.monotonic() < deadline, "the process still runs"
        time.sleep(0.05)
    node.terminate()  # closes its pipe


def log_since(node: NodeProcess, seen: int) -> str:
    return (node.store / "dsdb.log").read_text()[seen:]


def test_every_exit_leaves_its_reason_in_the_log(tmp_path: Path) -> None:
    broken = NodeProcess(tmp_path / "n", launcher=(sys.executable, "-m", "tests.cluster.broken_node"))
    broken.launch()  # on a busy machine it ends before it serves
    wait_ended(broken)
    said = log_since(broken, 0)
    assert "ZeroDivisionError: planted" in said
    assert "CRITICAL dsdb: the node ends by an error that nobody expected" in said
    assert said.splitlines()[-1].endswith("the process ends with code 70")
    assert any("the node ends by an error that nobody expected: ZeroDivisionError: planted" in line for line in broken.lines)

    node = NodeProcess(tmp_path / "n").start()
    node.send_signal(signal.SIGABRT)  # as a library that calls abort()
    wait_ended(node)
    aborted = log_since(node, len(said))
    assert KILLED not in aborted
    assert "Fatal Python error: Aborted" in aborted

    node.start()
    node.kill()
    node.start()
    node.send_signal(signal.SIGHUP)  # the terminal was closed
    wait_ended(node)
    after = log_since(node, len(said) + len(aborted))
    assert after.count(KILLED) == 2, "one line for the aborted process, and one for the killed one"
    assert "SIGHUP: the node is to stop" in after
    assert after.splitlines()[-1].endswith("the process ends with code 0")


@pytest.mark.skipif(sys.platform != "linux", reason="limits another process")
def test_a_disk_error_during_a_commit_ends_the_node_promptly_and_is_named(tmp_path: Path) -> None:
    node = NodeProcess(tmp_path / "n").start()
    try:
        with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
            connection.execute("CREATE TABLE t (n INT PRIMARY KEY, v TEXT)")
            # The kernel refuses to write the row to RocksDB's log, but not the few lines of the node's own.
            resource.prlimit(node.pid, resource.RLIMIT_FSIZE, (500_000, 500_000))
            began = time.monotonic()
            with pytest.raises(dsdb.OperationalError):
                connection.execute("INSERT INTO t VALUES (1, ?)", [random.Random(1).randbytes(500_000).hex()])
        wait_ended(node)
        assert time.monotonic() - began < 8, "the commit would try for 10 s"
    finally:
        node.kill()
    said = log_since(node, 0)
    assert said.count("the node stops, because its disk failed: IO error") == 1
    assert "File too large. Check the disk" in said
    assert "nobody expected" not in said
    assert said.splitlines()[-1].endswith("the process ends with code 70")
