"""Statements on a disk where every read misses the cache at first, and such reads under faults."""

import traceback
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
import trio

from dsdb.storage.columnar.caches.column_cache import ColumnCache
from dsdb.storage.columnar.row_cache import RowCache
from dsdb.storage.columnar.span_cache import SpanCache
from dsdb.storage.engine.cache_misses import MissGuard
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import Span
from dsdb.txn.transaction import KvTransaction
from tests.sim.cold_reads import COLD, LOADED, ColdReads
from tests.sim.protocol import protocol_sim
from tests.sim.rare_events import Hooks
from tests.sim.simulated_time import run_in_simulated_time
from tests.sim.slow_cluster import SlowCluster

TABLES = (
    "CREATE TABLE t (id int PRIMARY KEY, parent int, name text UNIQUE, n int, body text)",
    "CREATE INDEX ON t (parent)",
    "INSERT INTO t SELECT 2 * i, i % 10, 'n' || i, i FROM generate_series(0, 79) i",
    "UPDATE t SET body = repeat('x', 20000) WHERE id = 8",
)
STATEMENTS: dict[str, list[tuple[object, ...]]] = {
    "SELECT n FROM t WHERE id = 14": [(7,)],
    "SELECT id, n FROM t WHERE name = 'n9'": [(18, 9)],
    "SELECT sum(n) FROM t WHERE parent IN (1, 2, 3)": [(888,)],
    f"SELECT sum(n) FROM t WHERE id IN {tuple(range(0, 160, 4))}": [(1560,)],
    f"SELECT sum(n) FROM t WHERE id IN {tuple(range(0, 160, 2))}": [(3160,)],
    "SELECT n FROM t WHERE id > 100 ORDER BY id LIMIT 2": [(51,), (52,)],
    "SELECT length(body) FROM t WHERE id = 8": [(20000,)],
    "SELECT length(body) FROM t WHERE id = 8 FOR UPDATE": [(20000,)],
    "UPDATE t SET n = n + 0 WHERE id = 30 RETURNING n": [(15,)],
    "INSERT INTO t VALUES (41, 5, 'n41a'), (91, 6, 'n5a')": [],
    "DELETE FROM t WHERE id IN (41, 91) RETURNING n": [(None,), (None,)],
}
LOADS_MAX = 30
"""Of one statement, however many rows it reads."""


@pytest.mark.long
def test_statements_load_their_rows_together_and_before_they_read_them() -> None:
    hooks, announced, blocking = Hooks(events := Counter[str]()), set[object](), list[list[str]]()

    def watching(original: Callable[..., None]) -> Callable[..., None]:
        def check(guard: MissGuard, family: Family, keys: list[Any]) -> None:
            places = {(guard, family, key) for key in keys}
            if guard.loaded is not None:
                announced.update(places)
            elif family is not Family.INDEX and not places <= announced:
                stack = [frame.f_code for frame, _ in traceback.walk_stack(None)]
                if any("requests" in code.co_filename or "flow" in code.co_filename for code in stack):
                    blocking.append([code.co_name for code in stack])
            original(guard, family, keys)

        return check

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await (cluster := SlowCluster()).start(nursery)
            await cluster.wait_replicated()
            await cluster.session(1).execute(*TABLES)
            await trio.sleep(4)
            assert cluster.parts[1].store.folding.versions_folded
            for node in (1, 2):
                await cluster.session(node).execute("SET executor = rows", *STATEMENTS)
            ColdReads(hooks, events, 1).load_s = (0.001,)
            hooks.wrap(MissGuard, "is_cached", lambda _: lambda *place: place in loaded or place[1] is Family.INDEX)
            hooks.wrap(MissGuard, "load", lambda _: lambda guard, places: loaded.update((guard, *place) for place in places))
            hooks.wrap(MissGuard, "check", watching)
            await trio.sleep(1)
            for session in map(cluster.session, (1, 2)):
                await session.execute("SET executor = rows")
                for statement, rows in STATEMENTS.items():
                    for each in (events, announced, loaded):
                        each.clear()
                    assert await session.execute(statement) == rows
                    assert 0 < events[LOADED] <= LOADS_MAX, statement
                    assert not blocking, (statement, blocking[0])
                assert await session.execute("SET executor = engine", "SELECT count(*), sum(n) FROM t") == [(80, 3160)]
                assert not blocking
            nursery.cancel_scope.cancel()

    loaded = set[object]()
    hooks.install(None, 0.05, folds=True)
    hooks.wrap(RowCache, "_keep", lambda _: lambda *_: None)
    hooks.wrap(SpanCache, "is_due", lambda _: lambda *_: False)
    hooks.wrap(ColumnCache, "keep_part", lambda _: lambda *_: None)
    try:
        run_in_simulated_time(main)
    finally:
        hooks.undo()


def test_ranges_change_while_reads_wait() -> None:
    events = Counter[str]()
    protocol_sim.simulate(1, 5.0, (COLD, "storm", "splits"), events=events)
    assert events[LOADED]


@pytest.mark.parametrize("is_scan", [False, True])
def test_a_read_follows_a_timestamp_that_has_moved_during_its_wait(is_scan: bool) -> None:
    hooks, (first, read, locked) = Hooks(events := Counter[str]()), (b"\x10a", b"\x10b", b"\x10c")

    async def read_new(txn: KvTransaction) -> None:
        assert (await txn.scan(Span(read, locked)) == [(read, b"new")]) if is_scan else (await txn.get([read]) == [b"new"])

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            await (cluster := SlowCluster(1)).start(nursery)
            cold = ColdReads(hooks, events, 1)
            await trio.sleep(1)
            reader, writer = cluster.parts[1].transactions.begin(), cluster.parts[1].transactions.begin()
            await reader.get([first])
            writer.put(read, b"new")
            writer.put(locked, b"new")
            await writer.commit()
            cold.miss_share, cold.load_s = 1.0, (0.5,)
            async with trio.open_nursery() as reading:
                reading.start_soon(read_new, reader)
                await trio.sleep(0.01)
                cold.load_s = (0.001,)
                assert await reader.get_locked([locked]) == [(True, b"new")]
            nursery.cancel_scope.cancel()

    try:
        run_in_simulated_time(main)
    finally:
        hooks.undo()
