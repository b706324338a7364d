"""Schema changes and the writers of their tables, on two nodes (rules 49 and 50)."""

import pytest
import trio

from dsdb.sql.errors import UndefinedTableError
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.session.context.execution import Execution
from dsdb.txn import KvTransaction
from tests.node.hosts import simulate
from tests.session.postgres_client import Client, query
from tests.sim.features.advisory_sessions import open_session
from tests.sql.ddl.three_sessions import ended, scenario
from tests.sql.locks.waiting_sessions import state_of, two_nodes

REBUILD = "ALTER TABLE t RENAME TO old; CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t SELECT * FROM old"
MOVE = "ALTER TABLE t ADD m INT; UPDATE t SET m = n; ALTER TABLE t DROP n"
SWAP = "ALTER TABLE t ADD m INT; UPDATE t SET m = n; ALTER TABLE t RENAME n TO old; ALTER TABLE t RENAME m TO n"
SLOW_INSERT = "INSERT INTO t SELECT 3, 30 FROM (SELECT pg_sleep(8)) AS slept"
WAITS = "SELECT pid FROM pg_locks WHERE relation = 't'::regclass AND NOT granted"


def test_later_writers_wait_and_then_write_to_the_new_table():
    async def body(a, b, c, work):
        await a.run("CREATE FUNCTION add(i INT) RETURNS INT LANGUAGE sql AS 'INSERT INTO t VALUES (i, 30) RETURNING id'")
        await a.run("CREATE PROCEDURE steps(i INT) LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (1); COMMIT; PERFORM add(i); END'")
        await a.run("CREATE TABLE log (n INT)")
        writes = (
            "INSERT INTO t VALUES ({}, 30)",
            "BEGIN; INSERT INTO log SELECT count(*) FROM t; INSERT INTO t VALUES ({}, 30) RETURNING *; COMMIT",
            "BEGIN ISOLATION LEVEL SERIALIZABLE; INSERT INTO log VALUES (1); INSERT INTO t VALUES ({}, 30); COMMIT",
            "SET isolation_mode = 'strict'; INSERT INTO t VALUES ({}, 30); SET isolation_mode = 'postgres'",
            "SELECT add({})",
            "CALL steps({})",
        )
        for key, text in enumerate(writes, 3):
            await b.all(f"BEGIN; {REBUILD}")
            await work.start("a", a, text.format(key), pause_s=0.5)
            assert await c.run(WAITS) == [(a.state.pid,)], text
            assert await c.value("SELECT count(*) FROM t") == key - 1
            await b.all("DROP TABLE old; COMMIT")
            assert await ended(work) == [("a", "ok")], text
            assert await c.value("SELECT count(*) FROM t") == key, text

    scenario(body)


def test_a_migration_waits_for_open_writers_and_sees_their_rows():
    async def body(a, b, c, work):
        await a.all("CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE q (id INT PRIMARY KEY); INSERT INTO p VALUES (1), (3)")
        await a.all("INSERT INTO q VALUES (1); CREATE TABLE child (id INT CONSTRAINT k REFERENCES p)")
        await a.all("BEGIN; INSERT INTO child VALUES (3)")
        await work.start(
            "b", b, "BEGIN; ALTER TABLE child DROP CONSTRAINT k; ALTER TABLE child ADD CONSTRAINT k FOREIGN KEY (id) REFERENCES q"
        )
        assert await ended(work) == []
        await a.run("COMMIT")
        assert await ended(work) == [("b", "23503")]
        await b.run("ROLLBACK")
        await a.all("BEGIN; INSERT INTO t (id, n) VALUES (3, 30)")
        await work.start("b", b, f"BEGIN; {MOVE}; COMMIT")
        assert await ended(work, 30) == []
        assert await c.run(WAITS) == [(b.state.pid,)]
        await a.all("UPDATE t SET n = 10 WHERE id = 1; COMMIT")
        assert await ended(work) == [("b", "ok")]
        assert await c.run("SELECT id, m FROM t ORDER BY id") == [(1, 10), (2, 0), (3, 30)]

    scenario(body)


@pytest.mark.long
@pytest.mark.parametrize("level", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_change_in_a_block_commits_beside_a_writer(level):
    async def body(a, b, c, work):
        await a.all("ALTER TABLE t ADD CONSTRAINT positive CHECK (n >= 0) NOT VALID; CREATE MATERIALIZED VIEW v AS SELECT * FROM t")
        await a.all(
            "CREATE SEQUENCE s; CREATE TABLE child (id INT); INSERT INTO child VALUES (1); CREATE DOMAIN d AS INT; ALTER TABLE t ADD x d"
        )
        changes = (
            "CREATE INDEX ON t (n)",
            "ALTER TABLE t ALTER n SET NOT NULL",
            "ALTER TABLE t ALTER n TYPE BIGINT",
            "ALTER TABLE child ADD FOREIGN KEY (id) REFERENCES t",
            "ALTER DOMAIN d ADD CHECK (VALUE > 0)",
            "ALTER SEQUENCE s INCREMENT 2",
            "TRUNCATE t CASCADE",
            *(("ALTER TABLE t VALIDATE CONSTRAINT positive", "REFRESH MATERIALIZED VIEW v") if level == "READ COMMITTED" else ()),
        )
        await a.run("DROP MATERIALIZED VIEW v")
        for key, text in enumerate(changes, 3):
            if text.startswith("REFRESH"):
                await a.run("CREATE MATERIALIZED VIEW v AS SELECT * FROM t")
            await b.all(f"BEGIN ISOLATION LEVEL {level}; {text}")
            await work.start("a", a, f"INSERT INTO t VALUES ({key}, nextval('s'))", pause_s=0.5)
            if "VALIDATE" in text or "REFRESH" in text:
                assert work.ended == [("a", "ok")]
            assert await state_of(b.run("COMMIT")) == "ok", text
            assert await ended(work) == [("a", "ok")], text
            assert await c.value(f"SELECT count(*) FROM t WHERE id = {key}") == 1

    scenario(body)


@pytest.mark.parametrize("mode", ["postgres", "strict"])
def test_a_sequence_is_changed_beside_nextval(mode):
    async def body(a, b, c, work):
        await a.run("CREATE SEQUENCE s")
        is_over = False

        async def draw(session, text):
            while not is_over:
                await session.all(text)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(draw, a, "SELECT max(nextval('s')) FROM generate_series(1, 100)")
            nursery.start_soon(draw, c, "BEGIN; INSERT INTO t VALUES (nextval('s') + 10, 0); COMMIT")
            for step, (begin, end) in enumerate((("SELECT 1", "SELECT 1"), ("BEGIN", "COMMIT")), 1):
                for options in (f"INCREMENT {step}", f"RESTART {step * 10**6}"):
                    await b.all(f"{begin}; ALTER SEQUENCE s {options}")
                    await trio.sleep(0.05)
                    await b.run(end)
            is_over = True
        assert await b.value("SELECT nextval('s')") >= 2 * 10**6

    scenario(body, mode)


def test_the_later_of_two_changes_waits():
    async def body(a, b, c, work):
        await a.all(
            "CREATE MATERIALIZED VIEW v AS SELECT * FROM t; CREATE UNIQUE INDEX ON v (id); CREATE SCHEMA s; CREATE TABLE w (id INT)"
        )
        await a.all("CREATE SEQUENCE q; CREATE SEQUENCE r")
        for first, second, state in (
            ("CREATE INDEX one ON t (n)", "BEGIN; CREATE INDEX two ON t (n); COMMIT", "ok"),
            ("ALTER TABLE t ADD m INT", "ALTER TABLE t DROP m", "ok"),
            ("CREATE TABLE u (id INT)", "BEGIN; CREATE TABLE IF NOT EXISTS u (id INT); COMMIT", "ok"),
            ("CREATE TABLE x (id INT)", "CREATE TABLE x (id INT)", "42P07"),
            ("CREATE TABLE y (id INT)", "CREATE TABLE y AS SELECT * FROM t", "42P07"),
            ("REFRESH MATERIALIZED VIEW CONCURRENTLY v", "REFRESH MATERIALIZED VIEW CONCURRENTLY v", "ok"),
            ("CREATE TYPE e AS ENUM ('a')", "BEGIN; CREATE TYPE f AS ENUM ('a'); COMMIT", "ok"),
            ("CREATE TABLE s.t (id INT)", "DROP SCHEMA s", "2BP01"),
            ("CREATE VIEW of_w AS SELECT * FROM w", "DROP TABLE w", "2BP01"),
            ("ALTER SEQUENCE q MAXVALUE 2 RESTART 2", "SELECT nextval('q'), nextval('q')", "2200H"),
            ("SELECT nextval('r')", "ALTER SEQUENCE r RESTART", "ok"),
            ("COMMENT ON TABLE t IS 'a'", "BEGIN; COMMENT ON TABLE t IS 'b'; COMMIT", "ok"),
        ):
            await b.all(f"BEGIN; {first}")
            await work.start("a", a, second)
            assert await ended(work) == [], second
            await b.run("COMMIT")
            assert await ended(work) == [("a", state)], second

    scenario(body)


def test_a_change_by_itself_waits_for_open_writers_while_later_ones_pass():
    async def body(a, b, c, work):
        changes = (
            "CREATE UNIQUE INDEX CONCURRENTLY ON t (id, n)",
            "ALTER TABLE t ADD m INT DEFAULT 1",
            "ALTER TABLE t ALTER id TYPE BIGINT",
        )
        for key, text in enumerate((*changes, "ALTER TABLE t RENAME m TO k", "TRUNCATE t"), 3):
            await a.all(f"BEGIN; INSERT INTO t VALUES ({key}, 0)")
            a.state.transaction.journal.close()
            await work.start("b", b, text)
            assert await ended(work) == []
            assert await c.run(WAITS) == [(b.state.pid,)]
            assert await c.value(f"SELECT pg_blocking_pids({b.state.pid})") == (a.state.pid,)
            began = trio.current_time()
            await c.run("UPDATE t SET n = n + 1 WHERE id = 1")
            assert trio.current_time() - began < 0.1
            await a.run("COMMIT")
            assert await ended(work, 3) == [("b", "ok")], text
        await a.all("BEGIN; INSERT INTO t VALUES (1, 0)")
        await work.start("b", b, "SELECT pg_advisory_lock(1); CREATE INDEX ON t (n)", pause_s=0.5)
        assert await state_of(a.run("SELECT pg_advisory_lock(1)")) == "40P01"
        assert await ended(work) == [("b", "ok")]

    scenario(body)


def test_writers_that_always_overlap_neither_fail_nor_starve_an_online_change():
    async def body(a, b, c, work):
        keys, is_over = iter(range(3, 10_000)), False

        async def write(session):
            while not is_over:
                await session.all(f"BEGIN; INSERT INTO t (id, n) VALUES ({next(keys)}, 1)")
                session.state.transaction.journal.close()
                await trio.sleep(0.5)
                await session.run("COMMIT")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(write, a)
            await trio.sleep(0.25)
            nursery.start_soon(write, c)
            await b.all("ALTER TABLE t ALTER n TYPE NUMERIC; CREATE UNIQUE INDEX ON t (n, id); ALTER TABLE t ALTER n SET NOT NULL")
            is_over = True
        assert await b.value("SELECT count(*) FROM t WHERE n = 1") == next(keys) - 3

    scenario(body)


@pytest.mark.parametrize("mode", ["postgres", "strict"])
def test_a_timeout_ends_a_change_behind_a_long_write_without_effect(mode):
    async def body(a, b, c, work):
        await work.start("a", a, SLOW_INSERT, pause_s=0.5)
        await b.run("SET lock_timeout = 500")
        for text in ("ALTER TABLE t ADD m INT", "BEGIN; CREATE INDEX ON t (n)"):
            assert await state_of(b.all(text)) == "55P03"
            await b.run("ROLLBACK")
        await b.run("SET lock_timeout = 0")
        with trio.move_on_after(0.5):
            await b.run("DROP TABLE t")
        await work.start("b", b, "BEGIN; CREATE INDEX ON t (n); COMMIT", pause_s=0.5)
        began = trio.current_time()
        await c.all("CREATE TABLE other (id INT); SELECT * FROM t WHERE id = 1")
        assert trio.current_time() - began < 0.5
        assert work.ended == []
        assert await ended(work, 7) == [("a", "ok"), ("b", "ok")]
        assert await c.run("SELECT * FROM t WHERE n = 30") == [(3, 30)]

    scenario(body, mode)


def test_a_change_waits_only_for_the_locks_that_it_waits_for_in_postgres():
    async def body(a, b, c, work):
        await a.all("CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (0); BEGIN; SELECT * FROM t WHERE id = 1 FOR UPDATE")
        await b.all("SET lock_timeout = 500; BEGIN; CREATE INDEX ON t (n); ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES p; COMMIT")
        await a.run("INSERT INTO t VALUES (3, 0)")
        await b.all("ALTER TABLE t SET (fillfactor = 70); ALTER TABLE t ALTER n SET STATISTICS 10; ALTER INDEX t_n_idx RENAME TO by_n")
        assert await state_of(b.run("ALTER TABLE t DISABLE TRIGGER ALL")) == "55P03"
        await a.run("COMMIT")
        assert await state_of(c.run("INSERT INTO t VALUES (4, 1)")) == "23503"

    scenario(body)


def test_a_rollback_to_a_savepoint_frees_the_table_for_a_change():
    async def body(a, b, c, work):
        await a.all("CREATE TABLE log (n INT); BEGIN; INSERT INTO log VALUES (1); SAVEPOINT s; INSERT INTO t VALUES (3, 0); ROLLBACK TO s")
        a.state.transaction.journal.close()
        await b.all(f"BEGIN; {REBUILD}; DROP TABLE old; COMMIT")
        await a.all("INSERT INTO t VALUES (3, 0); COMMIT")
        assert await c.value("SELECT count(*) FROM t") == 3

    scenario(body)


@pytest.mark.long
def test_a_block_changes_more_tables_than_a_statement_has_runs():
    async def body(a, b, c, work):
        loop = "DO $$ BEGIN FOR i IN 1..110 LOOP EXECUTE format('{}', i); END LOOP; END $$"
        await b.run(loop.format("CREATE TABLE t%s (id INT PRIMARY KEY)"))
        await b.run("BEGIN")
        await b.run(loop.format("ALTER TABLE t%s ADD n INT"))
        await b.run("COMMIT")
        assert await c.run("SELECT n FROM t110") == []

    scenario(body)


def test_writers_go_on_while_a_migration_waits_for_a_dump():
    async def body(a, b, c, work):
        await c.all("BEGIN ISOLATION LEVEL REPEATABLE READ; LOCK t IN ACCESS SHARE MODE")
        await work.start("b", b, f"BEGIN; {MOVE}; COMMIT", pause_s=0.5)
        await a.run("INSERT INTO t VALUES (3, 30)")
        await c.run("COMMIT")
        assert await ended(work) == [("b", "ok")]
        assert await c.value("SELECT m FROM t WHERE id = 3") == 30

    scenario(body)


def test_a_reader_keeps_its_snapshot_after_it_has_waited_for_lock_table():
    async def body(a, b, c, work):
        await a.all("CREATE TABLE u (id INT); BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT * FROM u")
        a.state.transaction.journal.close()
        await b.all(f"BEGIN; LOCK t; {REBUILD}; DROP TABLE old")
        await work.start("a", a, "SELECT * FROM t", pause_s=0.5)
        await b.run("COMMIT")
        assert await ended(work) == [("a", "ok")]

    scenario(body)


@pytest.mark.long
def test_a_dump_reads_its_snapshot_whenever_it_begins_beside_a_migration(monkeypatch):
    async def commit_later(txn, **options):
        if txn is held:
            is_barred.set()
            await has_begun.wait()
        return await commit(txn, **options)

    async def body(a, b, c, work):
        nonlocal held
        # The barrier stands only for a moment, so the last round holds the commit behind it.
        for pause_ms in (*range(0, 100, 4), None):
            await b.all(f"BEGIN; {REBUILD}; DROP TABLE old")
            held = b.state.transaction.txn if pause_ms is None else None
            await work.start("b", b, "COMMIT", pause_s=(pause_ms or 0) / 1000)
            if held is not None:
                with trio.fail_after(10):
                    await is_barred.wait()
            await a.all("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT oid FROM pg_class WHERE relname = 't'")
            if held is not None:
                has_begun.set()
            a.state.transaction.journal.close()
            barriers.append(bool(a.state.transaction.catalog.barriers))
            await a.run("LOCK t IN ACCESS SHARE MODE")
            assert await a.value("SELECT count(*) FROM t") == 2
            await a.run("COMMIT")
            assert await ended(work, 0.2) == [("b", "ok")]

    barriers, held, commit, is_barred, has_begun = [], None, KvTransaction.commit, trio.Event(), trio.Event()
    monkeypatch.setattr(KvTransaction, "commit", commit_later)
    scenario(body)
    assert barriers[-1], "no snapshot began behind the barrier"


@pytest.mark.parametrize("is_behind_barrier", [False, True])
def test_a_dump_reads_its_snapshot_if_a_migration_commits_while_it_waits_for_its_timestamp(is_behind_barrier, monkeypatch):
    async def body(a, b, c, work):
        async def begin_dump():
            await work.start("a", a, "SELECT oid FROM pg_class WHERE relname = 't'", pause_s=0.1)
            assert is_waiting.is_set()

        async def check_slowly(execution):
            if execution.session is not a.state or is_waiting.is_set():
                return await check(execution)
            is_waiting.set()
            await has_committed.wait()
            await check(execution)
            return await trio.sleep(0.3)

        async def commit_slowly(txn, **options):
            if txn is not migration:
                return await commit(txn, **options)
            if is_behind_barrier:
                await begin_dump()
            ts = await commit(txn, **options)
            has_committed.set()
            # The dump gets its timestamp before its node knows the new version, and goes on after that.
            await trio.sleep(0.1)
            return ts

        await b.all(f"BEGIN; {REBUILD}; DROP TABLE old")
        await a.run("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
        migration, is_waiting, has_committed = b.state.transaction.txn, trio.Event(), trio.Event()
        check, commit = Execution.check_lease, KvTransaction.commit
        monkeypatch.setattr(Execution, "check_lease", check_slowly)
        monkeypatch.setattr(KvTransaction, "commit", commit_slowly)
        if not is_behind_barrier:
            await begin_dump()
        await b.run("COMMIT")
        assert await ended(work) == [("a", "ok")]
        a.state.transaction.journal.close()
        await a.run("LOCK t IN ACCESS SHARE MODE")
        assert await a.value("SELECT count(*) FROM t") == 2

    scenario(body)


@pytest.mark.parametrize(
    ("write", "migration", "check", "found"),
    [
        ("INSERT INTO t (id, n) VALUES (3, 30)", MOVE, "SELECT count(*) FROM t WHERE id = 3 AND m IS NULL", 0),
        ("INSERT INTO t (id, n) VALUES (3, 30)", SWAP, "SELECT count(*) FROM t WHERE id = 3 AND n IS NULL", 0),
        ("INSERT INTO t VALUES (3, 30)", REBUILD, "SELECT count(*) FROM old WHERE id = 3", 0),
        (
            "INSERT INTO t (id) VALUES (3)",
            "ALTER TABLE t ALTER n SET DEFAULT 5; UPDATE t SET n = 5 WHERE n IS NULL",
            "SELECT count(*) FROM t WHERE n IS NULL",
            0,
        ),
        (
            "INSERT INTO child VALUES (2, NULL)",
            "ALTER TABLE child DROP CONSTRAINT k; ALTER TABLE child ADD CONSTRAINT k FOREIGN KEY (a) REFERENCES p",
            "SELECT count(*) FROM child WHERE a = 2",
            0,
        ),
        ("DELETE FROM t WHERE id = 1", "ALTER TABLE child ADD FOREIGN KEY (b) REFERENCES t", "SELECT count(*) FROM t WHERE id = 1", 1),
    ],
)
def test_in_strict_mode_an_open_writer_is_replayed_or_fails(write, migration, check, found):
    async def body(a, b, c, work):
        await a.all("CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE child (a INT CONSTRAINT k REFERENCES t, b INT)")
        await a.all(f"INSERT INTO child VALUES (NULL, 1); BEGIN; {write}")
        await b.all(f"BEGIN; {migration}; COMMIT")
        assert await state_of(a.run("COMMIT")) in ("ok", "40001")
        assert await c.value(check) == found

    scenario(body, "strict")


@pytest.mark.parametrize("rows", [0, 20_000])
def test_in_strict_mode_a_migration_waits_for_row_locks_before_it_bars_their_holder(rows):
    async def body(a, b, c, work):
        await b.run("INSERT INTO t SELECT generate_series(3, 100), 0")
        await b.all(f"BEGIN; ALTER TABLE t ADD m INT; CREATE TABLE u AS SELECT generate_series(1, {rows}) AS id")
        # So many rows are not locked.
        await b.run("UPDATE t SET m = n")
        await a.all("BEGIN; UPDATE t SET n = 7 WHERE id = 1")
        await work.start("b", b, "COMMIT", pause_s=0.5)
        await work.start("a", a, "COMMIT")
        assert await ended(work, 3) == [("a", "ok"), ("b", "40001")]
        assert await c.run("SELECT * FROM t WHERE id = 1") == [(1, 7)]

    scenario(body, "strict")


@pytest.mark.long
def test_in_strict_mode_the_later_of_two_refreshes_is_repeated_or_fails():
    async def body(a, b, c, work):
        await a.all("INSERT INTO t SELECT generate_series(3, 10000), 0; CREATE MATERIALIZED VIEW v AS SELECT * FROM t")
        await a.all("CREATE UNIQUE INDEX ON v (id); CREATE MATERIALIZED VIEW small AS SELECT 1 AS id; CREATE UNIQUE INDEX ON small (id)")
        for view in ("small", "v"):
            refresh = f"REFRESH MATERIALIZED VIEW CONCURRENTLY {view}"
            await b.all(f"BEGIN; {refresh}")
            await work.start("a", a, f"BEGIN; {refresh}; SELECT pg_sleep(2); COMMIT", pause_s=0.5)
            await b.run("COMMIT")
            assert await ended(work, 5) in ([("a", "ok")], [("a", "40001")]), view
            await a.run("ROLLBACK")

    scenario(body, "strict")


def test_a_serializable_transaction_finds_a_new_table_if_its_reads_are_still_true():
    async def body(a, b, c, work):
        await a.all("BEGIN; SELECT * FROM t")
        await b.all("CREATE TABLE u (id INT); INSERT INTO u VALUES (7)")
        assert await a.value("SELECT id FROM u") == 7
        await b.all("UPDATE t SET n = 1; CREATE TABLE v (id INT)")
        with pytest.raises(UndefinedTableError) as raised:
            await a.run("SELECT * FROM v")
        assert "isolation_mode" in raised.value.hint

    scenario(body, "strict")


def test_a_database_with_an_open_transaction_is_dropped_only_by_force_or_with_a_warning():
    async def body(a, b, c, work):
        await b.all("CREATE DATABASE one; CREATE DATABASE two; ALTER DATABASE two SET isolation_mode = 'postgres'")
        users = [await open_session(a.node, name) for name in ("one", "two")]
        for user in users:
            await user.all("CREATE TABLE t (id INT); BEGIN; INSERT INTO t VALUES (1)")
        assert await state_of(b.run("DROP DATABASE one")) == await state_of(b.run("ALTER DATABASE one RENAME TO x")) == "55006"
        await b.run("SET isolation_mode = 'strict'")
        assert await state_of(b.run("DROP DATABASE two")) == "55006"
        [warning] = (await b.served.executor.run(b.state, parse_statements("DROP DATABASE one")[0], ())).notices
        assert (warning.severity, str(users[0].state.pid) in warning.message) == ("WARNING", True)
        await users[1].run("COMMIT")
        await b.run("DROP DATABASE two")

    scenario(body)


def test_a_timeout_at_any_moment_ends_a_change_without_effect_or_not_at_all():
    async def run(hosts):
        _, two = await two_nodes(hosts)
        client, states = Client(await hosts.network.host("client").connect(two.address)), set()
        await client.open()
        for limit_ms in range(2, 150, 6):
            await client.ask(query(f"SET statement_timeout = {limit_ms}"))
            changes = {
                f"a{limit_ms}": [f"ALTER TABLE t ADD a{limit_ms} INT"],
                f"b{limit_ms}": ["BEGIN", f"ALTER TABLE t ADD b{limit_ms} INT", "COMMIT"],
            }
            last = {column: [await client.ask(query(text)) for text in texts][-1][0] for column, texts in changes.items()}
            await client.ask(query("SET statement_timeout = 0"))
            for column, answer in last.items():
                is_there = (await client.ask(query(f"SELECT {column} FROM t")))[0].startswith("T")
                assert answer in (("C ALTER TABLE", "C COMMIT") if is_there else ("E 57014", "C ROLLBACK")), (column, answer)
                states.add(answer)
        assert states >= {"C ALTER TABLE", "C COMMIT", "E 57014"}

    simulate(run)
