"""Full garbage collections of a node stay short, because long-lived objects are frozen, and dead cycles are freed all the same."""

import gc
import weakref

import pytest
import trio
import trio.testing

from dsdb.cli.garbage_collector import SettledHeap


class Thing:
    """An object that refers to itself."""

    def __init__(self) -> None:
        self.itself = self


@pytest.mark.long
def test_frozen_objects_are_collected_when_the_heap_has_doubled_and_that_is_announced() -> None:
    trio.run(_watch_a_heap, clock=trio.testing.MockClock(autojump_threshold=0))


async def _watch_a_heap() -> None:
    announced: list[bool] = []
    first = None

    def announce() -> None:
        announced.append(first is not None and first() is not None)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(SettledHeap(announce, long_s=0.0, look_s=0.01).run)
        await trio.sleep(0.1)
        settled = gc.get_freeze_count()
        things = [Thing() for _ in range(1_000)]
        gc.collect()
        assert gc.get_freeze_count() >= settled + 1_000
        first = weakref.ref(things[0])
        things.clear()
        gc.collect()
        await trio.sleep(0.1)
        assert first() is not None, "a frozen object was collected too early"
        assert not announced
        kept = [[number] for number in range(2 * gc.get_freeze_count())]
        gc.collect()
        await trio.sleep(0.2)
        assert first() is None
        assert announced == [True]
        assert gc.get_freeze_count() > len(kept)
        nursery.cancel_scope.cancel()
    assert gc.get_freeze_count() == 0
