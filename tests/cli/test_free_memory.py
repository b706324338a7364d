"""A node gives freed memory back to the system after it has grown."""

import os
import platform
import subprocess
import sys
import warnings

import pytest
import trio
import trio.testing

from dsdb.cli.free_memory import GROWTH_BYTES, IDLE_GROWTH_BYTES, IDLE_LOOKS, LOOK_S, REPEATS, release_after_growth
from dsdb.cli.main import prepare_process

HOLES = """
from dsdb.cli.free_memory import release_free_memory, resident_bytes
pieces = [b"x" * 60_000 + bytes([at % 256]) for at in range(1_000)]
kept = pieces[9::10]
del pieces
before = resident_bytes()
release_free_memory()
print(before - resident_bytes())
"""
THREADS = """
import threading
from dsdb.cli.free_memory import limit_arenas, release_free_memory, resident_bytes
limit_arenas(2)
bytes(20 << 20)  # the C library now puts large blocks into its arenas
lock, all_alive = threading.Lock(), threading.Barrier(8)

def work():
    with lock:
        b"x" * (16 << 20)
    all_alive.wait()

before, threads = resident_bytes(), [threading.Thread(target=work) for _ in range(all_alive.parties)]
[each.start() for each in threads], [each.join() for each in threads]
release_free_memory()
print(resident_bytes() - before)
"""
ARRAYS = """
import threading
from dsdb.cli.main import prepare_process
prepare_process(uses_pandas=False, is_node=True)
import pyarrow as pa
from dsdb.cli.free_memory import release_free_memory, resident_bytes
[pa.repeat(1, 250_000) for _ in range(100)]
before = resident_bytes()
(thread := threading.Thread(target=release_free_memory)).start()
thread.join()
print(before - resident_bytes())
"""


def test_a_busy_node_releases_once_for_each_growth() -> None:
    resident, released = [5 * GROWTH_BYTES], list[int]()

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            busy_s = trio.current_time
            nursery.start_soon(release_after_growth, lambda: resident[0], lambda: released.append(resident[0] // GROWTH_BYTES), busy_s)
            for size in (5, 5, 6, 6, 2, 3):
                resident[0] = size * GROWTH_BYTES
                await trio.sleep(3 * LOOK_S)
            nursery.cancel_scope.cancel()

    with pytest.MonkeyPatch.context() as patch:
        # The mock clock would jump while a thread runs.
        patch.setattr(trio.to_thread, "run_sync", _at_once)
        trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert released == [6, 3]


def test_a_small_growth_is_released_only_when_the_node_rests_and_then_a_few_times(monkeypatch: pytest.MonkeyPatch) -> None:
    resident, released, busy_s = [0], list[float](), 10 * LOOK_S

    async def main() -> None:
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            clock = lambda: trio.current_time() - began  # noqa: E731
            nursery.start_soon(release_after_growth, lambda: resident[0], lambda: released.append(clock()), lambda: min(clock(), busy_s))
            await trio.sleep(LOOK_S / 2)
            resident[0] = IDLE_GROWTH_BYTES
            await trio.sleep(10 * busy_s)
            nursery.cancel_scope.cancel()

    monkeypatch.setattr(trio.to_thread, "run_sync", _at_once)
    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
    assert released == [pytest.approx(busy_s + (1 + at) * IDLE_LOOKS * LOOK_S, abs=LOOK_S) for at in range(1 + REPEATS)]


async def _at_once(function) -> None:
    function()


@pytest.mark.long
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs malloc_trim")
def test_free_pages_between_used_ones_leave_the_process() -> None:
    assert int(subprocess.run([sys.executable, "-c", HOLES], capture_output=True, check=True).stdout) > 40 << 20


@pytest.mark.long
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs mallopt")
def test_threads_do_not_each_keep_the_memory_that_they_have_freed() -> None:
    assert int(subprocess.run([sys.executable, "-c", THREADS], capture_output=True, check=True).stdout) < 40 << 20


@pytest.mark.long
def test_a_starting_node_limits_the_arenas(tmp_path) -> None:
    script = "import os; from dsdb.cli import main, start; start.limit_arenas = lambda cores: os._exit(42); main.main(prog_name='dsdb')"
    options = ["--store", str(tmp_path / "store"), "--listen", "127.0.0.1:0", "--http", "off", "--processes", "1"]
    assert subprocess.run([sys.executable, "-c", script, "start", *options], check=False, timeout=120).returncode == 42


@pytest.mark.parametrize(("is_node", "disabled", "delay"), [(True, "", "30000"), (True, "malloc_tuning", None), (False, "", None)])
def test_only_a_node_lets_arrow_keep_freed_memory(monkeypatch, is_node, disabled, delay):
    monkeypatch.setattr(os, "environ", {"DSDB_DISABLE": disabled})
    monkeypatch.setattr(warnings, "showwarning", warnings.showwarning)
    prepare_process(uses_pandas=True, is_node=is_node)
    assert os.environ.get("MIMALLOC_PURGE_DELAY") == delay


@pytest.mark.skipif(sys.platform != "linux", reason="other systems count freed pages differently")
def test_a_new_thread_releases_the_memory_that_arrow_has_kept():
    assert int(subprocess.run([sys.executable, "-c", ARRAYS], capture_output=True, check=True).stdout) > 100 << 20
