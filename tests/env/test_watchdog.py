"""A node whose event loop stands still logs its stack and ends; a node that is only stopped does not.

The processes wait for seconds without using a processor, so each test runs its cases at the same time.
"""

import logging
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from fnmatch import fnmatch
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.deployment.node_log import LAST_WORDS
from dsdb.cli.start import EXIT_UNEXPECTED
from dsdb.env import watchdog
from dsdb.node.embedded import open_embedded
from tests.cluster.cut_cluster import wait_until

PATIENCE_S = 120
PLANTED_NODE = """
import sys, time
from dsdb.cli.main import main
from dsdb.env.standstill import Standstill
from dsdb.node.node import Node

# A slow disk may hold the loop of a new node for as long as the limit.
extend, Standstill.extend = Standstill.extend, Standstill.end

def planted_loop(node):
    Standstill.extend = extend
    while True:
        time.sleep(0.01)

Node.stop = planted_loop
main(sys.argv[1:])
"""
CHANGING_STACK = """
import gc, itertools, threading, time
from dsdb.env import watchdog

async def descend(depth):
    return await descend(depth - 1) if depth else time.sleep(0)

def run():
    for depth in itertools.cycle(range(1, 90, 7)):
        try:
            descend(depth).send(None)
        except StopIteration:
            pass

loop = threading.Thread(target=run, daemon=True)
loop.start()
# As in a node, each collection runs Python code, in which the other thread can continue.
gc.callbacks.append(lambda *_: threading.current_thread() is loop or time.sleep(0.0002))
gc.freeze()
gc.set_threshold(10)
print(sum(watchdog._place_of(loop.ident) == "" and "descend" in watchdog._stack_of(loop.ident) for _ in range(100)))
gc.callbacks.clear()
"""


@contextmanager
def started(*arguments: object) -> Iterator["subprocess.Popen[str]"]:
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([sys.executable, *map(str, arguments)], text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.mark.long
def test_a_node_in_an_endless_loop_logs_its_stack_and_ends(tmp_path: Path) -> None:
    options = ("--store", tmp_path, "--listen", "127.0.0.1:0", "--http", "off", "--stall-limit", 1.5)
    with started("-c", PLANTED_NODE, "start", *options) as node:
        assert "serves at" in node.stdout.readline()
        node.terminate()
        assert node.wait(PATIENCE_S) == EXIT_UNEXPECTED
        assert "its event loop has stood still" in node.stderr.read()
    log = (tmp_path / "dsdb.log").read_text()
    assert "in planted_loop" in log
    assert LAST_WORDS in log.splitlines()[-1]


@pytest.mark.long
def test_signals_and_the_limit_end_a_stuck_process_but_not_a_stopped_one() -> None:
    cases = (
        ("planted_loop", 0, signal.SIGINT, 70),
        ("planted_library", 0, signal.SIGTERM, -signal.SIGKILL),
        ("planted_library", 1.5, None, -signal.SIGKILL),
    )
    program = Path(__file__).with_name("stalling.py")
    with ExitStack() as stack:
        stopped, *stuck = [stack.enter_context(started(program, limit_s)) for limit_s in (1.5, *(case[1] for case in cases))]
        assert stopped.stdout.readline() == "runs\n"
        stopped.send_signal(signal.SIGSTOP)
        for process, (how, _, number, _) in zip(stuck, cases):
            print(how, file=process.stdin, flush=True)
            assert [process.stdout.readline(), process.stdout.readline()] == ["runs\n", "stalls\n"]
            if number is not None:
                process.send_signal(number)
        for process, (how, _, _, code) in zip(stuck, cases):
            assert process.wait(PATIENCE_S) == code
            assert f"in {how}" in process.stderr.read()
        # It was stopped for longer than the last one, which has the same limit, stood still.
        stopped.send_signal(signal.SIGCONT)
        time.sleep(2 * watchdog.LOOK_S)
        assert stopped.communicate("\n", PATIENCE_S) == ("", "")
        assert stopped.returncode == 0


def test_an_embedded_node_only_logs_and_writes_an_event(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchdog, "WARN_S", 0.5)
    is_logged = threading.Event()

    def note(record: logging.LogRecord) -> bool:
        if "in planted_wait" in record.getMessage():
            is_logged.set()
        return True

    def planted_wait() -> None:
        is_logged.wait(PATIENCE_S)

    monkeypatch.setitem(globals(), "__name__", "dsdb.planted")
    monkeypatch.setattr(watchdog.log, "filters", [note])
    with dsdb.connect(str(tmp_path), autocommit=True) as connection, closing(open_embedded(str(tmp_path))) as node:

        def stalls() -> list[tuple[str]]:
            return connection.execute("SELECT what FROM system.events WHERE kind = 'stall'").fetchall()

        def next_event_names_a_planted_stall() -> bool:
            before = stalls()
            is_logged.clear()
            node._token.run_sync_soon(planted_wait)
            assert is_logged.wait(PATIENCE_S)
            wait_until(lambda: len(stalls()) > len(before), timeout_s=PATIENCE_S)
            return any(fnmatch(what, "*in dsdb.planted.*planted_wait*") for (what,) in stalls())

        # An event names only the longest stall of its second, which may be one of the machine.
        wait_until(next_event_names_a_planted_stall, timeout_s=PATIENCE_S)


@pytest.mark.long
def test_reading_a_stack_that_changes_during_a_collection_touches_no_freed_memory() -> None:
    found = subprocess.check_output([sys.executable, "-X", "dev", "-c", CHANGING_STACK], text=True, timeout=PATIENCE_S)
    assert int(found) > 0
