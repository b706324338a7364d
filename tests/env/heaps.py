"""Checks of the garbage collector.  Each needs a process of its own: `python -m tests.env.heaps NAME`."""

import gc
import io
import logging
import random
import sys
import threading
import time
import tracemalloc
import weakref
from collections import deque
from typing import Any

import trio
import trio.testing

from dsdb.env import frozen_objects, garbage_collector
from dsdb.env.frozen_cycles import STEP_OBJECTS, CyclePass
from dsdb.env.frozen_objects import FrozenObjects, has_known_links
from dsdb.env.garbage_collector import PASS_INTERVAL_S, THRESHOLDS, GarbageCollector
from dsdb.sql.resources.sized_cache import SizedCache, cached_bytes, drop_listeners, eviction_listeners


class Thing:
    """An object that refers to others, and counts its kind."""

    __slots__ = ("__weakref__", "others")
    alive = 0

    def __init__(self, *others: object) -> None:
        self.others: Any = others
        Thing.alive += 1

    def __del__(self) -> None:
        Thing.alive -= 1


def tree(leaves: int = 20) -> Thing:
    """Return a root whose leaves refer to it, as in a syntax tree."""
    root = Thing()
    root.others = [Thing(root) for _ in range(leaves)]
    return root


def watch_collections() -> list[int]:
    """Return a list that gets the number of objects that each collection may visit."""
    sizes: list[int] = []
    gc.callbacks.append(lambda phase, _: sizes.append(len(gc.get_objects())))
    return sizes


def one_pass_frees_exactly_the_dead_objects_of_a_random_graph() -> None:
    assert has_known_links()
    chance = random.Random(1)
    edges = [[chance.randrange(20_000) for _ in range(chance.choice([0, 1, 1, 2]))] for _ in range(20_000)]
    things = [Thing() for _ in edges]
    kinds: list[Any] = [list, tuple, set, dict.fromkeys]
    for number, targets in enumerate(edges):
        things[number].others = chance.choice(kinds)(things[each] for each in [number, *targets])
    reached, waiting = set(), list(range(100))
    while waiting:
        if (number := waiting.pop()) not in reached:
            reached.add(number)
            waiting += edges[number]
    references = [weakref.ref(each) for each in things]
    gc.freeze()
    del things[100:]
    # The pass knows only half of the roots.
    list(CyclePass().steps([sys.modules, things[:50]]))
    assert {number for number, reference in enumerate(references) if reference() is not None} == reached


def a_long_chain_of_dead_cycles_is_freed_in_small_steps() -> None:
    last = None
    for _ in range(2_000):
        root = tree()
        root.others.append(last)
        last = root
    gc.freeze()
    del last, root
    sizes, alive = watch_collections(), Thing.alive
    for _ in CyclePass().steps([sys.modules]):
        assert alive - Thing.alive <= STEP_OBJECTS
        alive = Thing.alive
    assert Thing.alive == 0
    assert max(sizes) < 5 * STEP_OBJECTS


def a_cache_that_evicts_cycles_stays_level_and_collections_stay_small() -> None:
    clock = trio.testing.MockClock(autojump_threshold=0)
    # A pass takes no simulated time, however slow the machine is.
    vars(garbage_collector)["REST_S"] = 1e-6

    async def main() -> None:
        # A pass is due by the growth of the whole heap, so the cache must be large beside the imported modules.
        collector, cache, most = GarbageCollector(), deque[Thing](maxlen=2_000), 0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(collector.run)
            await trio.sleep(0.1)
            sizes = watch_collections()
            for _ in range(60):
                cache.extend(tree() for _ in range(200))
                await trio.sleep(1.1)
                most = max(most, Thing.alive)
            assert most < 4 * 21 * len(cache), most
            assert max(sizes) < 50_000, max(sizes)
            # Without growth, time brings the next pass.
            cache.clear()
            clock.jump(PASS_INTERVAL_S)
            await trio.sleep(3)
            assert Thing.alive == 0, Thing.alive
            assert collector.pause_worst_s > 0
            nursery.cancel_scope.cancel()

    trio.run(main, clock=clock)


def evicted_values_need_no_pass() -> None:
    async def main() -> None:
        collector, cache = GarbageCollector(), SizedCache[object](bytes_max=1 << 20, entries_max=1_000)
        eviction_listeners.append(collector.note_evicted)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(collector.run)
            await trio.sleep(0.1)
            sizes = watch_collections()
            for number in range(8_000):
                cache.keep(number, {"tree": tree()}, 1)
            assert Thing.alive < 2 * 21 * len(cache), Thing.alive
            assert max(sizes) < 80_000, max(sizes)
            nursery.cancel_scope.cancel()

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def the_literals_of_long_statements_need_no_pass() -> None:
    from dsdb.sql.bind.statements.text_cache import parse_text

    forms = ["INSERT INTO t VALUES (1, '{}') ON CONFLICT DO NOTHING", "UPDATE t SET a = '{}'", "EXPLAIN SELECT md5('{}')"]

    async def main() -> None:
        collector = GarbageCollector()
        drop_listeners.append(collector.note_dropped)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(collector.run)
            await trio.sleep(0.1)
            tracemalloc.start()
            statements = [parse_text(form.format("x" * 2**20)) for form in forms * 5]
            gc.freeze()  # as when they wait on a busy node
            del statements
            await trio.sleep(1.1)
            assert (collector.passes, tracemalloc.get_traced_memory()[0] // 2**20) == (0, 0), tracemalloc.get_traced_memory()
            nursery.cancel_scope.cancel()

    for form in forms:
        parse_text(form)  # loads the parser
    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def a_growing_cache_needs_no_pass_but_garbage_beside_it_does() -> None:
    vars(garbage_collector)["REST_S"] = 1e-6

    async def main() -> None:
        collector, cache = GarbageCollector(), SizedCache[object](bytes_max=1 << 30, entries_max=1_000)
        trees = sys.getallocatedblocks() // 400  # ten such lists double the heap
        async with trio.open_nursery() as nursery:
            nursery.start_soon(collector.run, cached_bytes)
            await trio.sleep(0.1)
            for number in range(10):
                cache.keep(number, [tree() for _ in range(trees)], 5_000 * trees)
                await trio.sleep(1.1)
            assert collector.passes == 0
            alive, garbage = Thing.alive, [tree() for _ in range(10 * trees)]
            del garbage
            await trio.sleep(3)
            assert (collector.passes, Thing.alive) == (1, alive)
            nursery.cancel_scope.cancel()

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def other_threads_build_and_change_objects_during_passes() -> None:
    shared: list[dict[int, object]] = [{} for _ in range(500)]
    is_done, ended = threading.Event(), []

    def change(seed: int) -> object:
        shared[seed % 500] = {0: shared[seed * 7 % 500].pop(1, None)}
        shared[seed * 3 % 500][1] = tree(2)
        time.sleep(1e-4)
        return None

    def work() -> None:
        # The tuple grows for as long as the passes run.
        ended.append(tuple(change(number) for number, _ in enumerate(iter(is_done.is_set, True))))

    sys.setswitchinterval(1e-5)
    threads = [threading.Thread(target=work, daemon=True) for _ in range(2)]
    for thread in threads:
        thread.start()
    for _ in range(2):
        list(CyclePass().steps([sys.modules, shared]))
    is_done.set()
    for thread in threads:
        thread.join()
    assert len(ended) == 2
    shared.clear()
    list(CyclePass().steps([sys.modules]))
    gc.unfreeze()
    assert not any(type(each) is Thing for each in gc.get_objects())


def listing_ends_if_other_code_collects_the_frozen_objects() -> None:
    frozen = FrozenObjects()
    assert frozen.take(100)
    gc.unfreeze()
    gc.collect()
    assert frozen.take(100) is None


def an_unknown_interpreter_collects_all_at_once() -> None:
    vars(frozen_objects)["has_known_links"] = lambda: False
    logging.basicConfig(stream=(logged := io.StringIO()))
    root = tree()
    gc.freeze()
    del root
    assert not list(CyclePass().steps([]))
    assert Thing.alive == 0
    assert "incremental_gc does not work" in logged.getvalue()


CHECKS = {
    check.__name__: check
    for check in (
        one_pass_frees_exactly_the_dead_objects_of_a_random_graph,
        a_long_chain_of_dead_cycles_is_freed_in_small_steps,
        a_cache_that_evicts_cycles_stays_level_and_collections_stay_small,
        evicted_values_need_no_pass,
        the_literals_of_long_statements_need_no_pass,
        a_growing_cache_needs_no_pass_but_garbage_beside_it_does,
        other_threads_build_and_change_objects_during_passes,
        listing_ends_if_other_code_collects_the_frozen_objects,
        an_unknown_interpreter_collects_all_at_once,
    )
}

if __name__ == "__main__":
    gc.set_threshold(*THRESHOLDS)
    CHECKS[sys.argv[1]]()
