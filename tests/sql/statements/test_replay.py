"""A transaction that conflicts is replayed, and goes on if its client would have seen the same (rule 39)."""

import pytest
import trio

from dsdb.sql.ports.transactions import AmbiguousCommitError, TransactionRetryError
from dsdb.sql.session.state import journal
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.statements.transactions import replay
from dsdb.sql.types.sql_type import BIGINT
from tests.sql.local_txn import LocalTransaction
from tests.sql.statements.two_sessions import READ, TOUCH, WRITE, Client, commit, conflicts, scenario


def test_writes_are_computed_again_from_the_new_rows() -> None:
    async def test(one: Client, two: Client) -> None:
        assert await conflicts(one, two, "INSERT INTO t SELECT 3, n FROM t WHERE id = 1") is None
        assert await one.run("SELECT * FROM t ORDER BY id") == [(1, 11), (2, 21), (3, 11)]

    scenario(test)()


def test_whatever_the_client_has_seen_is_compared() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run("CREATE TABLE u (id INT PRIMARY KEY, d NUMERIC, f FLOAT8); INSERT INTO u VALUES (1, 1.0, 0), (2, 2, 'NaN')")
        for executor in ("rows", "engine"):
            await one.run(f"SET executor = {executor}")
            for seen, same, different in (
                ("SELECT n > 0 FROM t WHERE id = 1", TOUCH, "UPDATE t SET n = -n WHERE id = 1"),
                ("SELECT f FROM u", "UPDATE u SET f = f", "UPDATE u SET f = -f WHERE id = 1"),
                ("SELECT d::text FROM u ORDER BY id", "UPDATE u SET d = d", "UPDATE u SET d = d * 1.0"),
                ("SELECT id FROM t ORDER BY n", "UPDATE t SET n = n WHERE id = 1", "UPDATE t SET n = 100 - n WHERE id = 1"),
                ("SELECT id FROM u WHERE d > 0", "UPDATE u SET d = d", "INSERT INTO u SELECT max(id) + 1, 1, 1 FROM u"),
                ("SELECT id FROM u WHERE d > 0", "UPDATE u SET d = d", "DELETE FROM u WHERE id = 3"),
                ("UPDATE t SET n = n WHERE id = 2 AND EXISTS (SELECT FROM u WHERE d = 2)", "UPDATE u SET d = d", "UPDATE u SET d = 3"),
                ("UPDATE t SET n = (SELECT max(d) FROM u) WHERE id = 2 RETURNING n", "UPDATE u SET d = d", "UPDATE u SET d = 2"),
            ):
                await one.run("UPDATE t SET n = 10 * id")
                assert await conflicts(one, two, seen, same) is None, seen
                assert f"A replay gave another result for: {seen}" in str(await conflicts(one, two, seen, different))

    scenario(test)()


def test_a_conflict_of_a_statement_is_hidden_and_keeps_the_locks() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run(f"BEGIN; {READ}; SAVEPOINT a; {WRITE}")
        await two.run(TOUCH)
        assert await one.run(f"{TOUCH} RETURNING n") == [(12,)]
        assert one.database.services.replays.succeeded == 1
        assert (await two.fail(WRITE)).sqlstate == "55P03"
        await one.run("ROLLBACK TO a; INSERT INTO t VALUES (3, 0); COMMIT")
        assert await one.run("SELECT * FROM t ORDER BY id") == [(1, 11), (2, 20), (3, 0)]

    scenario(test)()


def test_after_a_replay_that_differs_a_savepoint_has_the_old_rows() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run(f"BEGIN; {WRITE}; SELECT n FROM t WHERE id = 1; INSERT INTO t VALUES (3, 0); SAVEPOINT a")
        await two.run(TOUCH)
        error = await one.fail(TOUCH)
        assert (error.sqlstate, error.hint and "isolation_mode = 'postgres'" in error.hint) == ("40001", True)
        assert await one.run("ROLLBACK TO a; SELECT * FROM t WHERE id > 1 ORDER BY id") == [(2, 21), (3, 0)]
        assert (await two.fail(WRITE)).sqlstate == "55P03"
        assert (await one.fail("COMMIT")).sqlstate == "40001"

    scenario(test)()


def test_errors_within_savepoints_are_compared() -> None:
    async def test(one: Client, two: Client) -> None:
        for other, is_same in ((TOUCH, True), ("DELETE FROM t WHERE id = 1", False)):
            await one.run("BEGIN; SAVEPOINT a; INSERT INTO t VALUES (7, 0); SAVEPOINT b; RELEASE b")
            assert (await one.fail("INSERT INTO t VALUES (8, 0), (1, 0)")).sqlstate == "23505"
            await one.run(f"ROLLBACK TO a; {WRITE}")
            await two.run(other)
            assert (await commit(one, 0) is None) == is_same
        assert await one.run("SELECT * FROM t") == [(2, 21)]

    scenario(test)()


def test_sequences_times_and_random_values_are_kept() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run("CREATE TABLE u (s SERIAL, r FLOAT8 DEFAULT random(), g UUID DEFAULT gen_random_uuid(), c TIMESTAMP, at TIMESTAMP)")
        await one.run(f"CREATE SEQUENCE q; BEGIN; {READ}; SELECT nextval('q'); INSERT INTO t VALUES (5, currval('q'))")
        await one.run("INSERT INTO u (c, at) SELECT clock_timestamp(), now() FROM generate_series(1, 3)")
        await one.run("SELECT setval('q', 40) FROM t WHERE id = 2; INSERT INTO u DEFAULT VALUES RETURNING *")
        seen = await one.run("SELECT * FROM u ORDER BY s")
        assert await two.run(f"{TOUCH}; SELECT nextval('q')") == [(41,)]
        assert await commit(one, 0) is None
        assert await two.run("SELECT * FROM u ORDER BY s") == seen
        assert await one.run("SELECT lastval(), nextval('q'), nextval('u_s_seq'), n FROM t WHERE id = 5") == [(4, 42, 5, 1)]

    scenario(test)()


def test_a_replay_makes_no_other_calls() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run("CREATE SEQUENCE q")
        for call in ("setval('q', n)", "set_config('a.b', n::text, false)", "CASE WHEN n % 2 = 0 THEN nextval('q') END", "nextval('q')"):
            await one.run("UPDATE t SET n = 10 * id")
            rows = "t WHERE id = 1" if call != "nextval('q')" else "t, generate_series(1, n) WHERE id = 1"
            assert await conflicts(one, two, f"SELECT count({call}) >= 0 FROM {rows}") is not None, call
        assert await one.run("SELECT nextval('q')") == [(22,)]

    scenario(test)()


def test_a_statement_that_conflicts_makes_its_calls_once() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run(f"CREATE SEQUENCE q; BEGIN; {READ}")
        await two.run(TOUCH)
        assert await one.run("SELECT nextval('q'), n FROM t WHERE id = 1 AND nextval('q') > 0 FOR UPDATE") in ([(1, 11)], [(2, 11)])
        assert await one.run("COMMIT; SELECT nextval('q')") == [(3,)]

    scenario(test)()


def test_each_statement_has_the_settings_that_it_had() -> None:
    async def test(one: Client, two: Client) -> None:
        statements = f"""{READ}; SET a.b = 3; PREPARE p AS INSERT INTO t VALUES (current_setting('a.b')::int, 0); EXECUTE p;
            SELECT set_config('a.b', '4', true) FROM t WHERE id = 2; EXECUTE p; DEALLOCATE p; SET LOCAL a.b = 5; SHOW TABLES"""
        assert await conflicts(one, two, statements) is None
        assert await one.run("SELECT id FROM t ORDER BY id") == [(1,), (2,), (3,), (4,)]
        assert await one.run("SHOW a.b") == [("3",)]

    scenario(test)()


def test_a_cursor_goes_on_where_it_was() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run("BEGIN; DECLARE c CURSOR FOR SELECT id FROM t ORDER BY id; FETCH 1 FROM c")
        await two.run(TOUCH)
        assert await one.run(f"{TOUCH}; FETCH ALL FROM c") == [(2,)]
        await one.run("COMMIT")
        assert one.database.services.replays.succeeded == 1
        assert await conflicts(one, two, "DECLARE c CURSOR FOR SELECT n FROM t ORDER BY id; FETCH 1 FROM c; CLOSE c") is not None
        # Its rows that were not fetched count too: they could be fetched after the replay.
        assert await conflicts(one, two, "DECLARE c CURSOR WITH HOLD FOR SELECT n FROM t ORDER BY id DESC; FETCH 1 FROM c") is not None

    scenario(test)()


def test_all_runs_of_a_statement_are_replayed() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run(f"BEGIN; {READ}")
        executor, one.state.next_runs = one.database.executor, [(4,), (5,), (5,), (6,)]
        result = await executor.run(one.state, executor.prepare("INSERT INTO t VALUES ($1, 0)")[0], [Parameter(BIGINT, 3)])
        one.state.next_runs = ()
        await two.run(TOUCH)
        assert (result.runs, await commit(one, 0)) == (3, None)
        assert await one.run("SELECT id FROM t WHERE n = 0 ORDER BY id") == [(3,), (4,), (5,)]

    scenario(test)()


def test_deferred_keys_are_checked_again() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run("CREATE TABLE c (id INT PRIMARY KEY, t INT REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
        assert await conflicts(one, two, f"{READ}; INSERT INTO c VALUES (1, 3); INSERT INTO t VALUES (3, 0)") is None
        assert await conflicts(one, two, "INSERT INTO c VALUES (2, 1)", "DELETE FROM t WHERE id = 1") is not None
        assert await one.run("SELECT * FROM c") == [(1, 3)]

    scenario(test)()


def test_some_transactions_are_not_replayed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test(one: Client, two: Client) -> None:
        monkeypatch.setattr(journal, "JOURNAL_BYTES_MAX", 200_000)
        for number, statement in enumerate(
            (
                "CREATE TABLE u (id INT)",
                "EXPLAIN ANALYZE SELECT * FROM t",
                "DECLARE c CURSOR FOR SELECT * FROM t WHERE id = 2 FOR UPDATE",
                "SELECT ARRAY[repeat('x', 110000)] FROM t",
                "SELECT g FROM t, generate_series(1, 30000) g",
            )
        ):
            assert await conflicts(one, two, f"{READ}; {statement}") is not None, statement
            assert one.database.services.replays.impossible == number + 1
        assert await conflicts(one, two, "SELECT g FROM t, generate_series(1, 5000) g ORDER BY id, g") is None

    scenario(test)()


@pytest.mark.parametrize(
    ("error", "sqlstate", "commits"), [(TransactionRetryError("again"), "40001", 4), (AmbiguousCommitError("lost"), "40003", 1)]
)
def test_replays_are_limited_and_follow_no_unknown_outcome(error: Exception, sqlstate: str, commits: int, monkeypatch) -> None:
    async def test(one: Client, two: Client) -> None:
        def refuse(txn: LocalTransaction) -> None:
            sent.append(txn)
            raise error

        sent: list[LocalTransaction] = []
        monkeypatch.setattr(replay, "REPLAYS_MAX", 3)
        await one.run(f"BEGIN; {WRITE}")
        one.database.store.before_commit = refuse
        assert ((await one.fail("COMMIT")).sqlstate, len(sent)) == (sqlstate, commits)

    scenario(test)()


def test_slow_replays_end_before_their_number_is_reached(monkeypatch) -> None:
    async def test(one: Client, two: Client) -> None:
        def refuse(txn: LocalTransaction) -> None:
            sent.append(txn)
            raise TransactionRetryError("a conflict")

        sent: list[LocalTransaction] = []
        monkeypatch.setattr(replay, "REPLAY_SECONDS_MAX", 0.5)
        await one.run(f"BEGIN; {WRITE}; SELECT n FROM t")
        one.database.store.before_commit = refuse
        repeat = replay.Replayer._repeat

        async def slowly(*arguments):
            await trio.sleep(0.5)
            return await repeat(*arguments)

        monkeypatch.setattr(replay.Replayer, "_repeat", slowly)
        assert ((await one.fail("COMMIT")).sqlstate, len(sent)) == ("40001", 2)

    scenario(test)()


def test_a_commit_that_is_cancelled_in_its_replay_ends_the_transaction() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run(f"BEGIN; SET a.b = 1; {READ}; SAVEPOINT a; {WRITE}")
        await two.run(TOUCH)
        with trio.CancelScope() as scope:
            one.database.store.before_commit = lambda txn: scope.cancel()
            await one.run("COMMIT")
        one.database.store.before_commit = None
        assert (scope.cancelled_caught, one.state.transaction, one.database.store.locks) == (True, None, {})
        assert await one.run("SELECT n, current_setting('a.b', true) FROM t WHERE id = 2") == [(20, None)]

    scenario(test)()


def test_the_other_statement_is_named_to_those_who_may_see_it() -> None:
    async def test(one: Client, two: Client) -> None:
        seen = "SELECT n FROM t WHERE id = 1"
        await one.run("CREATE TABLE u (id INT); CREATE ROLE clerk; GRANT ALL ON t TO clerk")
        for other in (TOUCH, f"BEGIN; {TOUCH}; INSERT INTO u VALUES (1); COMMIT"):
            assert f"The other transaction (process 0) wrote to the table with: {TOUCH}\n" in str(await conflicts(one, two, seen, other))
        detail = await conflicts(one, two, f"SET LOCAL ROLE clerk; {seen}")
        assert detail is not None
        assert "UPDATE" not in detail

    scenario(test)()


def test_read_committed_repeats_only_the_reads_that_may_rely_on_a_lock() -> None:
    async def test(one: Client, two: Client) -> None:
        read = "SELECT n FROM t WHERE id = 1"
        await one.run("SET isolation_mode = 'postgres'")
        for statements, is_hidden in ((f"{read}; {TOUCH}", True), (f"{TOUCH}; {read}", False)):
            await one.run(f"BEGIN; {statements}")
            one.database.store.locks.clear()  # as a move of the lease does
            await two.run(TOUCH)
            assert (await commit(one, 0) is None) == is_hidden
        assert await two.run(read) == [(13,)]

    scenario(test)()


def test_functions_are_replayed_with_their_statement() -> None:
    async def test(one: Client, two: Client) -> None:
        await one.run("""
            CREATE TABLE copies (id serial, n int);
            CREATE FUNCTION keep(is_told bool) RETURNS void LANGUAGE plpgsql AS $$ DECLARE seen int := (SELECT n FROM t WHERE id = 1); BEGIN
              BEGIN INSERT INTO copies (n) VALUES (0); RAISE 'undo'; EXCEPTION WHEN raise_exception THEN NULL; END;
              INSERT INTO copies (n) VALUES (seen);
              IF is_told THEN RAISE NOTICE '%', seen; END IF;
            END $$""")
        assert await conflicts(one, two, "SELECT keep(false)") is None
        assert await one.run("SELECT * FROM copies") == [(2, 11)]
        assert "A replay gave another result" in str(await conflicts(one, two, "SELECT keep(true)"))
        assert await conflicts(one, two, "DO $$ BEGIN PERFORM keep(false); SET application_name = a; END $$") is not None

    scenario(test)()
