"""LOCK TABLE against other LOCK TABLEs and against ordinary statements, on two nodes."""

import trio

from dsdb.jobs import idle_watches
from dsdb.jobs.idle_watches import IDLE_S
from dsdb.sql.catalog.catalog_rows import read_watches
from dsdb.sql.catalog.lock_modes import LockMode
from tests.node.hosts import Hosts, simulate
from tests.sim.features.advisory_sessions import open_session
from tests.sql.locks.waiting_sessions import Background, state_of, two_nodes

MODES = [mode.name.replace("_", " ") for mode in LockMode]
CONFLICTS = (".......#", "......##", "....####", "...#####", "..##.###", "..######", ".#######", "########")
"""As PostgreSQL 15 behaves, for the modes in their order."""
STATEMENTS = {
    "SELECT count(*) FROM t": LockMode.ACCESS_SHARE,
    "SELECT n FROM t WHERE id = 1 FOR UPDATE": LockMode.ROW_SHARE,
    "UPDATE t SET n = 1 WHERE id = 1": LockMode.ROW_EXCLUSIVE,
    "COMMENT ON TABLE t IS 'x'": LockMode.SHARE_UPDATE_EXCLUSIVE,
    "CREATE INDEX ON t (n)": LockMode.SHARE,
    "TRUNCATE t": LockMode.ACCESS_EXCLUSIVE,
}


def test_conflicts_are_those_of_postgres() -> None:
    async def body(hosts: Hosts) -> None:
        a, b = [await open_session(host.node) for host in await two_nodes(hosts)]
        await b.run("SET lock_timeout = 200")
        asked = {f"LOCK t IN {mode} MODE NOWAIT": at for at, mode in enumerate(MODES)} | STATEMENTS
        for held, conflicts in zip(MODES, CONFLICTS):
            await a.all(f"BEGIN; LOCK t IN {held} MODE")
            for text, mode in asked.items():
                assert await state_of(b.all(f"BEGIN; {text}")) == ("55P03" if conflicts[mode] == "#" else "ok"), (held, text)
                await b.run("ROLLBACK")
            await a.run("COMMIT")

    simulate(body)


def test_it_waits_for_earlier_transactions_and_later_statements_wait_behind_it() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        early, locker, late = [await open_session(host.node) for host in (two, one, two)]
        await early.all("BEGIN; INSERT INTO t VALUES (3, 0)")
        # Its node's lease on the catalogue runs out.
        await trio.sleep(20)
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await work.start("locker", locker, "BEGIN; LOCK t IN SHARE MODE", pause_s=0.3)
            await work.start("late", late, "UPDATE t SET n = n + 1")
            assert await work.after(early, "INSERT INTO t VALUES (4, 0); COMMIT") == [("locker", "ok")]
            assert await work.after(locker, "UPDATE t SET n = 10") == []
            assert await work.after(locker, "COMMIT") == [("late", "ok")]
        assert await late.value("SELECT sum(n) FROM t") == 44
        await trio.sleep(IDLE_S + 5)
        await late.run("DELETE FROM t")
        assert not two.parts.services.watches.by_table
        assert not two.parts.services.locks.has_lease

    simulate(body)


def test_a_held_lock_makes_no_node_read_the_watches_again_and_again(monkeypatch) -> None:
    reads = []
    monkeypatch.setattr(idle_watches, "read_watches", lambda txn: reads.append(txn) or read_watches(txn))

    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        locker = await open_session(two.node)
        await locker.all("BEGIN; LOCK t IN ACCESS SHARE MODE")
        reads.clear()
        await trio.sleep(2 * IDLE_S)
        assert one.parts.services.catalogs.newest.watches
        assert not reads

    simulate(body)


def test_a_transaction_that_a_partition_has_hidden_commits_only_after_the_lock() -> None:
    async def body(hosts: Hosts) -> None:
        locker, hidden = [await open_session(host.node) for host in await two_nodes(hosts)]
        await hidden.all("BEGIN; INSERT INTO t VALUES (3, 0)")
        hosts.network.block("a", "b")
        await locker.all("BEGIN; LOCK t IN SHARE MODE")
        hosts.network.heal()
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await work.start("hidden", hidden, "COMMIT", pause_s=3)
            assert work.ended == []
            assert await work.after(locker, "COMMIT") == [("hidden", "ok")]

    simulate(body)


def test_schema_changes_and_cascades_wait_and_deadlocks_end() -> None:
    async def body(hosts: Hosts) -> None:
        a, b = [await open_session(host.node) for host in await two_nodes(hosts)]
        await a.all("CREATE TABLE child (id INT REFERENCES t ON DELETE CASCADE); INSERT INTO child VALUES (2)")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            for lock, text in (("child IN SHARE MODE", "DELETE FROM t WHERE id = 2"), ("t IN ACCESS SHARE MODE", "ALTER TABLE t DROP n")):
                await a.all(f"BEGIN; LOCK {lock}")
                await work.start("b", b, text, pause_s=0.5)
                assert work.ended == []
                await a.run("COMMIT")
                await trio.sleep(0.5)
                assert await work.after(a, "SELECT 1") == [("b", "ok")]
            # The statement already waits for a row when its table lock is stored.
            await trio.sleep(IDLE_S + 3)
            await a.all("BEGIN; SELECT id FROM t WHERE id = 1 FOR UPDATE")
            await work.start("b", b, "DELETE FROM t WHERE id = 1")
            assert await state_of(a.run("LOCK t IN SHARE MODE")) == "40P01"
            assert await work.after(a, "ROLLBACK") == [("b", "ok")]
            for session in (a, b):
                await session.all("BEGIN; SELECT * FROM t")
            await work.start("a", a, "LOCK t; DROP TABLE t CASCADE", pause_s=0.5)
            assert await state_of(b.run("LOCK t")) == "40P01"
            assert await work.after(b, "ROLLBACK") == [("a", "ok")]
            await work.start("b", b, "BEGIN; LOCK t")
            assert await work.after(a, "COMMIT") == [("b", "42P01")]

    simulate(body)
