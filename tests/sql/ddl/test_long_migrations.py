"""Migrations of many small tables in `postgres` mode, on three nodes: their budgets, and the watches that they publish ahead."""

import pytest
import trio

from bench.migrations import alterations, small_tables
from dsdb.sql.catalog import catalog, catalog_rows, leases
from dsdb.store.evaluation import validation
from tests.node.hosts import Hosts, simulate
from tests.sql.ddl.counted_cluster import count_traffic, three_nodes, version_at
from tests.sql.locks.waiting_sessions import Background, state_of

TABLES = 10
FIXED = {"requests": 31, "commands": 7, "versions": 4}
"""Of one transaction: the watches of its first three tables, its commit, the release of its locks, and their lease."""
EACH_TABLE = {"requests": 5, "commands": 1, "versions": 0}
"""Three requests store the locks and confirm the watch; two read the rows."""
EACH_TRANSACTION = {"requests": 15, "commands": 4, "versions": 1}
"""For one table, with its commit."""


async def with_tables(hosts: Hosts, count: int):
    nodes, sessions = await three_nodes(hosts, "strict")
    await sessions[2].all(f"BEGIN; {'; '.join(small_tables('m', count))}; COMMIT")
    for session in sessions:
        await session.run("SET isolation_mode = 'postgres'")
    return nodes, sessions


def test_a_migration_keeps_its_budgets(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, _, c) = await with_tables(hosts, TABLES + 3)
        counts = count_traffic(monkeypatch, nodes[2])

        async def cost(numbers: range) -> dict[str, int]:
            for node in nodes:
                await node.parts.leases.renew()
            before = version_at(nodes[2])
            counts.clear()
            for text in alterations("m", numbers):
                await c.run(text)
            return {"commands": counts.pop("commands"), "requests": counts.total(), "versions": version_at(nodes[2]) - before}

        found = await cost(range(TABLES))
        assert all(found[name] <= FIXED[name] + TABLES * EACH_TABLE[name] for name in found), found
        for number in range(TABLES, TABLES + 3):
            found = await cost(range(number, number + 1))
            assert all(found[name] <= EACH_TRANSACTION[name] for name in found), found
        assert await a.run(f"SELECT id FROM m{TABLES - 1} WHERE state = 'new' ORDER BY id") == [(1,), (2,)]
        assert await a.run("SHOW CONSISTENCY FROM INDEXES") == []

    simulate(body)


def test_watches_ahead_leave_out_busy_tables_and_make_the_migration_wait_for_writers() -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, b, c) = await with_tables(hosts, 8)
        await b.all("BEGIN; UPDATE m3 SET name = 'open' WHERE id = 2")
        for name in "xyz":
            await a.run(f"UPDATE m6 SET name = '{name}' WHERE id = 2")
        await c.all(f"BEGIN; {'; '.join(f'ALTER TABLE m{number} ADD n INT' for number in range(3))}")
        newest = nodes[0].parts.leases.newest
        assert {newest.table_by_id(table_id).name for table_id in newest.watches} == {"t", "m0", "m1", "m2", "m3", "m4"}
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await work.start("index", c, "CREATE INDEX ON m3 (name)")
            assert await work.after(a, "UPDATE m4 SET name = 'free' WHERE id = 2") == []
            await b.run("COMMIT")
            await trio.sleep(1)
            assert await work.after(a, "SELECT 1") == [("index", "ok")]
        await c.run("COMMIT")
        assert await a.run("SHOW CONSISTENCY FROM INDEXES") == []

    simulate(body)


@pytest.mark.long
@pytest.mark.parametrize("separator", [", ", " IN ACCESS SHARE MODE; LOCK "], ids=["pg_dump 18", "pg_dump 15"])
def test_a_dump_claims_ahead_and_keeps_only_the_locks_that_it_names(separator: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def locking(numbers: range) -> str:
        return f"LOCK {separator.join(f'm{number}' for number in numbers)} IN ACCESS SHARE MODE"

    async def body(hosts: Hosts) -> None:
        nodes, (a, b, c) = await with_tables(hosts, 20)

        async def is_free(name: str) -> bool:
            state = await state_of(a.all(f"BEGIN; LOCK {name} NOWAIT"))
            await a.run("ROLLBACK")
            return {"ok": True, "55P03": False}[state]

        counts = count_traffic(monkeypatch, nodes[2])
        await c.all(f"BEGIN READ ONLY; {locking(range(16))}")
        assert counts["commands"] <= 9
        await trio.sleep(1.5)
        assert [await is_free(name) for name in ("m15", "m16")] == [False, True]
        await c.all(locking(range(16, 17)))
        assert not await is_free("m16")
        await c.run("COMMIT")
        assert await is_free("m17")
        await b.all("BEGIN; LOCK m8")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await work.start("dump", c, f"BEGIN READ ONLY; {locking(range(12))}", pause_s=0.4)
            assert await work.after(b, "LOCK m9 NOWAIT") == []
            await b.run("COMMIT")
        assert work.ended == [("dump", "ok")]
        assert not await is_free("m9")

    simulate(body)


def test_a_commit_that_always_outlasts_promises_stores_its_barriers(monkeypatch: pytest.MonkeyPatch) -> None:
    commit, tries = leases._commit_in_time, []

    async def commit_late(*arguments) -> None:
        tries.append(await trio.sleep(6))
        await commit(*arguments)

    async def body(hosts: Hosts) -> None:
        _, (a, _, c) = await with_tables(hosts, 2)
        monkeypatch.setattr(leases, "_commit_in_time", commit_late)
        for text in alterations("m", range(2)):
            await c.run(text)
        assert len(tries) == 2
        assert await a.run("UPDATE m1 SET name = 'free' WHERE state = 'new' RETURNING name") == [("free",)] * 2
        assert await a.run("SHOW CONSISTENCY FROM INDEXES") == []

    simulate(body)


@pytest.mark.parametrize("is_large", [False, True])
def test_names_pass_between_tables_of_different_slices(is_large: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, b, c) = await with_tables(hosts, 5)
        monkeypatch.setattr(catalog, "SLICE_DESCRIPTORS", 2)
        monkeypatch.setattr(catalog_rows, "READ_ROWS_MAX", 2)
        for limit in ("NOTICE_BYTES_MAX", "PROMISED_TABLES_MAX") if is_large else ():
            monkeypatch.setattr(leases, limit, 2)
        monkeypatch.setattr(validation, "SLICE_SPANS", 2)
        await c.all("; ".join(["BEGIN", *[f"UPDATE m{number} SET name = '{number}'" for number in range(5)]]))
        for old, new in [("m0", "spare"), *[(f"m{number + 1}", f"m{number}") for number in range(4)], ("spare", "m4")]:
            await c.run(f"ALTER TABLE {old} RENAME TO {new}")
        await b.run("CREATE TABLE beside (n INT)")
        await c.run("COMMIT")
        assert [await a.run(f"SELECT DISTINCT name FROM m{number}") for number in range(5)] == [[(name,)] for name in "12340"]
        known, loaded = nodes[0].parts.leases.newest, await catalog_rows.load_catalog(nodes[0].parts.services.begin())
        assert {key: loaded.descriptor(*key) for key in loaded.keys()} == {key: known.descriptor(*key) for key in known.keys()}  # noqa: SIM118

    simulate(body)
