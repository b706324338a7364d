"""The job of a row TTL deletes just the expired rows, as their table's owner, whatever happens meanwhile."""

import pytest
import trio

from dsdb.env import Address
from dsdb.node.http.metrics import metrics
from dsdb.sql.session.state.session_state import SessionState
from tests.jobs.expiring_rows import TTL, expire
from tests.jobs.one_node import on_one_node, run
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until

ENDS = "CASE i % 3 WHEN 0 THEN now() + INTERVAL '1 day' WHEN 1 THEN now() - INTERVAL '1 second' END"
"""Of every three rows, one has expired, one will, and one never does."""


@pytest.mark.long
@on_one_node
async def test_any_key_is_walked_in_small_transactions(host: Host) -> None:
    keys = {"plain": ", PRIMARY KEY (i)", "several": ", PRIMARY KEY (kind DESC, part, i DESC)", "hidden": ""}
    for name, key in keys.items():
        await run(host, f"CREATE TABLE {name} (i INT, kind TEXT, part FLOAT8, ends TIMESTAMPTZ{key}) {TTL}")
        await run(host, f"INSERT INTO {name} SELECT i, 'it''s ' || i / 14, i % 2 / 3.0, {ENDS} FROM generate_series(0, 29) i")
        batches: list[int] = []
        assert await expire(host, name, batches.append) == ""
        assert await run(host, f"SELECT i FROM {name} ORDER BY i") == [(i,) for i in range(30) if i % 3 != 1], name
        assert (sum(batches), max(batches) <= 2) == (10, True), name


@on_one_node
async def test_rows_that_are_referred_to_or_locked_keep_no_others_and_triggers_run_as_the_owner(host: Host) -> None:
    await run(
        host,
        f"""CREATE USER ann; CREATE TABLE t (i INT PRIMARY KEY, ends TIMESTAMPTZ) {TTL};
        INSERT INTO t SELECT i, now() - INTERVAL '1 hour' FROM generate_series(1, 8) i;
        CREATE TABLE child (kept INT REFERENCES t, cascaded INT REFERENCES t ON DELETE CASCADE);
        INSERT INTO child VALUES (2, NULL), (NULL, 3);
        CREATE TABLE gone (i INT, who TEXT); GRANT INSERT ON gone TO ann; ALTER TABLE t OWNER TO ann;
        CREATE SCHEMA AUTHORIZATION ann; CREATE TABLE ann.t AS SELECT * FROM t; ALTER TABLE ann.t OWNER TO ann;
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO gone VALUES (OLD.i, current_user); RETURN OLD; END';
        CREATE TRIGGER note AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION note()""",
    )
    await run(host, "BEGIN; SELECT * FROM t WHERE i = 6 FOR UPDATE", SessionState())
    assert "violates foreign key constraint" in await expire(host, "t")
    assert await run(host, "SELECT i FROM t ORDER BY i") == [(2,), (6,)]
    assert await run(host, "SELECT count(*) FROM ann.t") == [(8,)], "it comes first in the owner's search_path"
    assert await run(host, "SELECT * FROM child") == [(2, None)]
    assert await run(host, "SELECT * FROM gone ORDER BY i") == [(i, "ann") for i in (1, 3, 4, 5, 7, 8)]


@on_one_node
async def test_a_row_whose_expiry_is_extended_while_the_job_waits_for_it_stays(host: Host) -> None:
    await run(
        host, f"CREATE TABLE t (i INT PRIMARY KEY, ends TIMESTAMPTZ) {TTL}; INSERT INTO t VALUES (1, '2001-01-01'), (2, '2001-01-01')"
    )
    session = SessionState()
    await run(host, "BEGIN; UPDATE t SET ends = now() + INTERVAL '1 day' WHERE i = 2", session)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(expire, host, "t")
        await trio.sleep(0.2)
        await run(host, "COMMIT", session)
    assert await run(host, "SELECT i FROM t") == [(2,)]


@on_one_node
async def test_a_table_that_takes_the_name_during_a_run_keeps_its_rows(host: Host) -> None:
    await run(host, f"CREATE TABLE t (i INT PRIMARY KEY, ends TIMESTAMPTZ) {TTL}")
    await run(host, "INSERT INTO t SELECT i, '2001-01-01' FROM generate_series(1, 8) i; CREATE TABLE other AS SELECT * FROM t")
    session = SessionState()
    await run(host, "BEGIN; SELECT * FROM t WHERE i = 1 FOR UPDATE", session)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(expire, host, "t")
        await trio.sleep(0.2)
        await run(host, "ALTER TABLE t RENAME TO old; ALTER TABLE other RENAME TO t; COMMIT", session)
    assert await run(host, "SELECT (SELECT count(*) FROM t), (SELECT count(*) FROM old)") == [(8, 0)]


@pytest.mark.long
def test_the_job_follows_its_options_shows_its_runs_and_survives_its_node() -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        others = [await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), first) for at, name in ((2, "b"), (3, "c"))]
        await until(lambda: has_replicas(first, {1, 2, 3}))
        host = others[0]

        async def is_shown(*job: object) -> bool:
            return await run(host, "SELECT state, done FROM system.jobs WHERE kind = 'ttl'") == ([job] if job else [])

        await run(host, f"CREATE TABLE t (i INT PRIMARY KEY, ends TIMESTAMPTZ) {TTL}")
        await run(host, "ALTER TABLE t SET (ttl_job_cron = '* * * * *', ttl_pause = true)")
        await run(host, "INSERT INTO t SELECT i, '2001-01-01' FROM generate_series(1, 8) i")
        await trio.sleep(65)
        assert await is_shown("paused", 0)
        session = SessionState()
        await run(host, "ALTER TABLE t RESET (ttl_pause)")
        await run(host, "BEGIN; SELECT * FROM t WHERE i > 4 FOR UPDATE", session)
        await until(lambda: is_shown("running", 0))
        [(node_id,)] = await run(host, "SELECT node_id FROM system.jobs WHERE kind = 'ttl'")
        assert node_id == 1
        await trio.sleep(0.3)
        hosts.kill(first)
        await run(host, "ROLLBACK", session)
        await until(lambda: is_shown("succeeded", 4))
        assert await run(host, "SELECT count(*) FROM t") == [(0,)]
        assert sum(metrics(each.parts)["ttl_rows_deleted"][1] for each in others) == 4
        await run(host, "DROP TABLE t")
        await until(is_shown)

    simulate(body)
