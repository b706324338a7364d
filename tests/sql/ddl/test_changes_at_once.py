"""Schema changes that are one commit, on three nodes: what they cost, and that no writer gets past them (rules 54 and 55)."""

import pytest
import trio

from dsdb.env import Address
from dsdb.node.cluster.joining import CATALOG_RENEW
from dsdb.sql.catalog import leases, node_lease
from dsdb.sql.catalog.node_lease import NodeLease
from dsdb.sql.ddl import graph
from dsdb.sql.ddl.tables import table_change
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.features.advisory_sessions import open_session
from tests.sql.ddl.counted_cluster import count_calls, count_traffic, three_nodes, version_at
from tests.sql.locks.waiting_sessions import Background, state_of

CHANGES = (
    "CREATE TABLE c (id SERIAL PRIMARY KEY, code TEXT UNIQUE, parent INT REFERENCES t)",
    "CREATE INDEX ON c (parent)",
    "CREATE UNIQUE INDEX by_n ON t (n)",
    "ALTER TABLE t ADD m INT NOT NULL DEFAULT 7",
    "ALTER TABLE t ADD u UUID NOT NULL UNIQUE DEFAULT gen_random_uuid()",
    "ALTER TABLE t ALTER m TYPE TEXT",
    "ALTER TABLE t ALTER n TYPE BIGINT",
    "ALTER TABLE t ALTER n SET NOT NULL",
    "ALTER TABLE t ADD CHECK (n > 0)",
    "ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES t",
    "ALTER TABLE t DROP u",
    "DROP INDEX by_n",
    "DROP TABLE c",
)
OTHER_CHANGES = ("CREATE SEQUENCE s", "ALTER SEQUENCE s OWNED BY t.n", "COMMENT ON TABLE t IS 'x'")
REQUESTS_MAX = 17
"""Of the gateway for one change, with those for timestamps.  Most changes need 11 to 14, of which some travel together."""


@pytest.mark.long
@pytest.mark.parametrize("mode", ["postgres", "strict"])
def test_a_change_of_a_small_table_is_one_commit(mode: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, _, c) = await three_nodes(hosts, mode)
        await c.all("CREATE TABLE ids (a SERIAL, b SERIAL, c SERIAL)")
        await trio.sleep(20)  # the ranges get their replicas
        counts = count_traffic(monkeypatch, nodes[2])
        for text in (*CHANGES, *OTHER_CHANGES):
            for node in nodes:
                await node.parts.leases.renew()
            before = version_at(nodes[2])
            counts.clear()
            await c.run(text)
            assert [version_at(node) for node in nodes] == [before + 1] * 3, text
            # Rows lie in another range than the catalogue.  A new table may need a new stock of ids.
            assert counts.pop("commands") <= (2 if "UNIQUE" in text or "TYPE" in text else 1), text
            assert counts[CATALOG_RENEW.name] <= 4, text
            assert counts.total() <= REQUESTS_MAX, (text, counts)
        assert await a.run("SELECT * FROM t ORDER BY id") == [(1, 1, "7"), (2, 2, "7")]
        assert await a.run("SHOW CONSISTENCY FROM INDEXES") == []

    simulate(body)


def test_a_migration_commits_only_its_watch_its_lock_its_changes_and_the_release(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (_, _, c) = await three_nodes(hosts, "postgres")
        await c.run("DELETE FROM t")
        before, counts = version_at(nodes[2]), count_traffic(monkeypatch, nodes[2])
        await c.all(f"BEGIN; {'; '.join(CHANGES[3:-3])}; COMMIT")
        assert [version_at(node) for node in nodes] == [before + 2] * 3
        assert counts["commands"] == 4

    simulate(body)


def test_a_new_table_waits_for_a_transaction_that_creates_its_name() -> None:
    async def body(hosts: Hosts) -> None:
        _, (a, b, c) = await three_nodes(hosts, "postgres")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            await a.all("BEGIN; CREATE TABLE u (n INT)")
            await work.start("second", b, "CREATE TABLE u (m INT)")
            assert await work.after(c, "SELECT 1") == []
            await a.run("COMMIT")
            await trio.sleep(2)
            assert await work.after(c, "SELECT n FROM u") == [("second", "42P07")]

    simulate(body)


def test_a_large_or_locked_table_takes_the_usual_way_and_delays_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, b, c) = await three_nodes(hosts, "postgres")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            for key, holder in enumerate(("INSERT INTO t VALUES (3, 3)", "LOCK t IN SHARE MODE", "COMMENT ON TABLE t IS 'x'")):
                await a.all(f"BEGIN; {holder}")
                await work.start("index", b, "CREATE INDEX ON t (n)")
                assert await work.after(c, f"CREATE TABLE u{key} (n INT); CREATE INDEX ON u{key} (n)") == []
                await a.run("COMMIT")
                await trio.sleep(2)
                assert await work.after(c, "SELECT 1") == [("index", "ok")]
        monkeypatch.setattr(table_change, "SMALL_ROWS_MAX", 2)
        before = version_at(nodes[2])
        await c.run("CREATE INDEX ON t (n)")
        assert version_at(nodes[2]) > before + 3
        assert await a.run("SHOW CONSISTENCY FROM INDEXES") == []

    simulate(body)


def test_a_row_that_arrives_before_the_promises_gets_its_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        _, (a, _, c) = await three_nodes(hosts, "strict")
        await a.run("DELETE FROM t")
        get_promises = leases.CatalogLeases._get_promises

        async def after_insert(*arguments):
            monkeypatch.setattr(leases.CatalogLeases, "_get_promises", get_promises)
            await a.run("INSERT INTO t VALUES (3, 3)")
            return await get_promises(*arguments)

        monkeypatch.setattr(leases.CatalogLeases, "_get_promises", after_insert)
        await c.run("CREATE UNIQUE INDEX ON t (n)")
        assert await state_of(a.run("INSERT INTO t VALUES (4, 3)")) == "23505"

    simulate(body)


def before_commit(monkeypatch: pytest.MonkeyPatch, act) -> None:
    """Call a function once, when a change has its promises and has read the leases."""
    commit = leases._commit_in_time

    async def late(*arguments) -> None:
        monkeypatch.setattr(leases, "_commit_in_time", commit)
        await act()
        await commit(*arguments)

    monkeypatch.setattr(leases, "_commit_in_time", late)


@pytest.mark.parametrize("mode", ["postgres", "strict"])
def test_statements_wait_for_a_promised_change_of_their_table_only(mode: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, b, c) = await three_nodes(hosts, mode)
        await c.run("CREATE TABLE other (n INT)")
        async with trio.open_nursery() as nursery:
            work = Background(nursery)

            async def write() -> None:
                await b.all("BEGIN; INSERT INTO other VALUES (1)")
                await work.start("block", b, "INSERT INTO t VALUES (4, 1); COMMIT", pause_s=0.1)
                await work.start("alone", a, "INSERT INTO t VALUES (3, 2)", pause_s=0.1)
                assert work.ended == []

            before_commit(monkeypatch, write)
            before = version_at(nodes[2])
            await c.run("CREATE UNIQUE INDEX ON t (n)")
            assert version_at(nodes[2]) == before + 1
        assert sorted(work.ended) == [("alone", "23505"), ("block", "23505")]

    simulate(body)


@pytest.mark.parametrize("fault", ["restart", "cut off"])
def test_a_node_that_gets_a_lease_without_the_promise_fails_the_commit(fault: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise it could write a row without its entry after the commit, until it hears of that."""

    async def body(hosts: Hosts) -> None:
        nodes, (a, _, c) = await three_nodes(hosts, "strict")
        stranger, answer = nodes[1].parts.leases, NodeLease.answer
        if fault == "cut off":

            async def unless_cut_off(lease: NodeLease, notice):
                return None if lease is stranger else await answer(lease, notice)

            monkeypatch.setattr(NodeLease, "answer", unless_cut_off)
            await trio.sleep(2 * node_lease.LEASE_DURATION_MS / 1000)

        async def lease_anew() -> None:
            parts = nodes[1].parts
            await NodeLease(stranger.node_id, parts.transactions.begin, parts.transactions.fresh_timestamp, id, 1_000).renew()

        await c.all("BEGIN; CREATE INDEX ON t (n)")
        before_commit(monkeypatch, lease_anew)
        assert await state_of(c.run("COMMIT")) == "40001"
        await a.run("INSERT INTO t VALUES (3, 3)")

    simulate(body)


def test_promises_to_a_change_whose_node_has_died_end(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, b, c) = await three_nodes(hosts, "postgres")

        async def die() -> None:
            hosts.kill(nodes[2])
            await b.run("INSERT INTO t VALUES (3, 1)")
            assert await a.run("SELECT indexname FROM pg_indexes WHERE tablename = 't'") == [("t_pkey",)]
            scope.cancel()
            await trio.lowlevel.checkpoint()

        before_commit(monkeypatch, die)
        with trio.CancelScope() as scope:
            await c.run("CREATE UNIQUE INDEX ON t (n)")
        assert scope.cancelled_caught

    simulate(body)


async def leases_at(host: Host) -> dict[bytes, bool]:
    """Return the keys of the stored leases, and whether each is live."""
    txn = host.parts.transactions.begin()
    rows, now = await txn.scan(node_lease.LEASES), await txn.read_timestamp()
    return {key: node_lease.decode_lease(value).expiration >= now for key, value in rows}


@pytest.mark.long
@pytest.mark.parametrize(
    ("text", "is_noticed"),
    [("ALTER TABLE t ADD x INT", True), ("ALTER TABLE t ADD x INT", False), ("BEGIN; ALTER TABLE t ADD x INT; COMMIT", True)],
)
def test_readers_do_not_wait_for_the_lease_of_a_dead_node(text: str, is_noticed: bool) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, b, _) = await three_nodes(hosts, "strict")
        await trio.sleep(20)  # the ranges get their replicas
        for node in nodes:
            await node.parts.leases.renew()
        # The stored leases now lag behind the version, and only the first node knows that all use it.
        await a.run("COMMENT ON TABLE t IS 'x'")
        hosts.kill(nodes[2])
        if is_noticed:
            nodes[1].parts.leases.absent_nodes = lambda: [nodes[2].node.node_id]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(b.all, text)
            for _ in range(10):
                await trio.sleep(0.2)
                assert await a.run("SELECT n FROM t WHERE id = 1") == [(1,)]
            assert (await leases_at(nodes[0]))[node_lease.lease_key(nodes[2].node.node_id)]
        assert await a.run("SELECT x FROM t WHERE id = 1") == [(None,)]

    simulate(body)


def test_a_node_that_stops_gives_up_its_lease() -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, _, _) = await three_nodes(hosts, "postgres")
        node, lease = nodes[2].node, nodes[2].parts.leases
        key, held = node_lease.lease_key(lease.node_id), await lease.acquire()
        node.stop()
        with trio.move_on_after(0.5):
            await lease.give_up()
        assert (await leases_at(nodes[0]))[key]
        lease.release(held.edition)
        await node.ended.wait()
        assert key not in await leases_at(nodes[0])
        assert held.lease_expiration == 0
        assert await state_of(lease.renew()) == "57P03"
        await a.run("ALTER TABLE t ADD x INT")

    simulate(body)


def test_a_node_does_not_renew_its_lease_while_an_answer_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        nodes, (a, _, _) = await three_nodes(hosts, "strict")
        lease, renewals = nodes[1].parts.leases, []
        held = await lease.acquire()
        count_calls(monkeypatch, NodeLease, "_renew", lambda own, _: renewals.append(own))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(a.run, "CREATE TABLE u (n INT)")
            await trio.sleep(1)
            lease.release(held.edition)
        assert renewals.count(lease) <= 1

    simulate(body)


@pytest.mark.long
@pytest.mark.parametrize(("mode", "seed"), [("strict", 1), ("postgres", 2)])
def test_writers_at_other_nodes_lose_no_row_and_no_entry(mode: str, seed: int) -> None:
    async def body(hosts: Hosts) -> None:
        _, (a, b, c) = await three_nodes(hosts, mode)
        written, is_over = [1, 2], False

        async def write(session, key: int) -> None:
            while not is_over:
                key += 2
                await session.run("INSERT INTO t (id, n) VALUES ($1, $1)", key)
                written.append(key)
                await trio.sleep(hosts.chance.random() * 0.15)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write, a, 1)
            nursery.start_soon(write, b, 2)
            for _ in range(6):
                await c.all("CREATE INDEX i ON t (n); ALTER TABLE t ADD m INT DEFAULT 1")
                assert await c.run("SHOW CONSISTENCY FROM INDEXES") == []
                await c.all("ALTER TABLE t DROP m; DROP INDEX i")
            is_over = True
        assert await c.run("SELECT id FROM t ORDER BY id") == [(key,) for key in sorted(written)]

    simulate(body, seed)


def test_a_drop_looks_only_at_the_tables_that_it_reaches(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        session = await open_session((await hosts.start(Host("a", Address("10.0.0.1", 7432)))).node)
        await session.all(
            "; ".join(["BEGIN", *[f"CREATE TABLE t{number} (id SERIAL PRIMARY KEY)" for number in range(20)], "COMMIT; DROP TABLE t0"])
        )
        seen = set[str]()
        count_calls(monkeypatch, graph, "with_parts", lambda _, desc, *__: seen.add(desc.name))
        await session.run("DROP TABLE t1")
        assert seen == {"t1", "t1_id_seq"}

    simulate(body)
