"""Only the dense parts of the heap become huge pages."""

import ctypes
import mmap
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from dsdb.env import huge_pages
from dsdb.env.huge_pages import HUGE_PAGE_BYTES, collapse_heap, collapse_while_busy, has_huge_pages


@pytest.mark.skipif(not has_huge_pages(), reason="the system has no huge pages")
def test_contents_stay_and_sparse_blocks_get_no_more_memory(monkeypatch):
    memory = mmap.mmap(-1, 4 * HUGE_PAGE_BYTES, flags=mmap.MAP_PRIVATE)
    memory.madvise(mmap.MADV_NOHUGEPAGE)
    start = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    dense = -start % HUGE_PAGE_BYTES
    sparse, content = dense + HUGE_PAGE_BYTES, bytes(range(256)) * (HUGE_PAGE_BYTES // 256)
    memory[dense : sparse + mmap.PAGESIZE] = content + content[: mmap.PAGESIZE]
    memory.madvise(mmap.MADV_HUGEPAGE, dense, HUGE_PAGE_BYTES)
    blocks = [start + dense, start + sparse]
    assert set(blocks) <= set(huge_pages._blocks())
    assert list(filter(huge_pages._is_dense, blocks)) == [start + dense]
    monkeypatch.setattr(huge_pages, "_blocks", lambda: blocks)
    list(collapse_heap())
    assert memory[dense:sparse] == content


@pytest.mark.parametrize("enabled", [None, "always madvise [never]"])
def test_a_system_without_huge_pages_is_left_alone(monkeypatch, tmp_path, enabled):
    if enabled is not None:
        (tmp_path / "enabled").write_text(enabled)
        (tmp_path / "hpage_pmd_size").write_text(f"{HUGE_PAGE_BYTES}\n")
    monkeypatch.setattr(huge_pages, "SETTINGS", tmp_path)
    assert not has_huge_pages()
    trio.run(collapse_while_busy)


def test_a_long_pass_waits_until_the_node_has_done_enough_other_work(monkeypatch):
    clock, steps_s = SimpleNamespace(process_time=lambda: worked_s), []

    def endless_pass():
        while True:
            steps_s.append(0.04)
            yield 0.04

    monkeypatch.setattr(huge_pages, "time", clock)
    monkeypatch.setattr(huge_pages, "has_huge_pages", lambda: True)
    monkeypatch.setattr(huge_pages, "collapse_heap", endless_pass)
    monkeypatch.setattr(huge_pages, "FIRST_WORK_S", 0.0)

    async def in_this_thread(step, **_):
        return step()

    async def main():
        with trio.move_on_after(3_600):
            await collapse_while_busy()

    monkeypatch.setattr(trio.to_thread, "run_sync", in_this_thread)
    for worked_s in (1.0, 101.0):
        steps_s.clear()
        trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
        assert sum(steps_s) == pytest.approx(0.3 + worked_s / 100, abs=0.04)
