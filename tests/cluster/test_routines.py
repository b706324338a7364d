"""Functions and procedures on three real nodes, beside other sessions."""

import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

import dsdb
from tests.applications.run import run_cluster

pytestmark = pytest.mark.long

ENDLESS = {
    "loop": "DO $$ BEGIN LOOP BEGIN NULL; EXCEPTION WHEN OTHERS THEN NULL; END; END LOOP; END $$",
    "recursion": "SELECT fib(60)",
    "reads": "SELECT reads()",
    "in a write": "INSERT INTO other VALUES (spins())",
    "sleep": "DO $$ BEGIN INSERT INTO other VALUES (0); PERFORM pg_sleep(1000); END $$",
}
SCHEMA = """
CREATE TABLE other (a int);
CREATE TABLE counts (k int PRIMARY KEY, n int NOT NULL);
CREATE TABLE moves (id serial PRIMARY KEY, k int);
CREATE FUNCTION fib(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN CASE WHEN n < 2 THEN n ELSE fib(n - 1) + fib(n - 2) END; END $$;
CREATE FUNCTION reads() RETURNS int LANGUAGE plpgsql AS $$ BEGIN LOOP PERFORM FROM counts WHERE k = 0; END LOOP; END $$;
CREATE FUNCTION spins() RETURNS int LANGUAGE plpgsql AS $$ BEGIN LOOP END LOOP; END $$;
CREATE FUNCTION bump(key int) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
  INSERT INTO moves (k) VALUES (key);
  LOOP
    UPDATE counts SET n = n + 1 WHERE k = key;
    EXIT WHEN found;
    BEGIN INSERT INTO counts VALUES (key, 1); EXIT; EXCEPTION WHEN unique_violation THEN NULL; END;
  END LOOP;
END $$;
CREATE FUNCTION bump_locked(key int) RETURNS void LANGUAGE plpgsql AS $$ DECLARE old int; BEGIN
  PERFORM pg_advisory_xact_lock(key);
  SELECT n INTO old FROM counts WHERE k = key;
  INSERT INTO moves (k) VALUES (key);
  INSERT INTO counts VALUES (key, coalesce(old, 0) + 1) ON CONFLICT (k) DO UPDATE SET n = excluded.n;
END $$;
CREATE PROCEDURE bump_and_commit(key int) LANGUAGE plpgsql AS $$ BEGIN PERFORM bump(key); COMMIT; END $$;
"""


@pytest.fixture(scope="module")
def url():
    with run_cluster() as (cluster, *_):
        with psycopg.connect(f"{cluster}/defaultdb", autocommit=True) as connection:
            connection.execute(SCHEMA)
        yield f"{cluster}/defaultdb"


@pytest.mark.parametrize("text", ENDLESS.values(), ids=ENDLESS)
def test_an_endless_routine_delays_no_schema_change_and_can_be_cancelled(url, text):
    with psycopg.connect(url, autocommit=True) as busy, psycopg.connect(url, autocommit=True) as other, ThreadPoolExecutor() as pool:
        running = pool.submit(busy.execute, text)
        while not other.execute("SELECT 1 FROM pg_stat_activity WHERE query = %s AND state = 'active'", [text]).fetchall():
            assert not running.done(), running.result()
        other.execute("CREATE TABLE beside (a int)")
        other.execute("DROP TABLE beside")
        assert not running.done()
        busy.cancel()
        assert isinstance(running.exception(), psycopg.errors.QueryCanceled)
        busy.execute("SET statement_timeout = 100")
        with pytest.raises(psycopg.errors.QueryCanceled):
            busy.execute(text)
        assert other.execute("SELECT count(*) FROM other").fetchone() == (0,)


@pytest.mark.parametrize("mode", ["strict", "postgres"])
@pytest.mark.parametrize("text", ["SELECT bump(%s)", "SELECT bump_locked(%s)", "CALL bump_and_commit(%s)"])
def test_concurrent_routines_lose_and_repeat_nothing(url, mode, text):
    start = threading.Barrier(4)

    def client():
        with psycopg.connect(url, autocommit=True, options=f"-c isolation_mode={mode}") as connection:
            start.wait()
            for number in range(20):
                connection.execute(text, [number // 4])

    with psycopg.connect(url, autocommit=True) as connection, ThreadPoolExecutor() as pool:
        connection.execute("DELETE FROM counts; DELETE FROM moves")
        for running in [pool.submit(client) for _ in range(4)]:
            running.result()
        expected = [(key, 16) for key in range(5)]
        assert connection.execute("SELECT * FROM counts ORDER BY k").fetchall() == expected
        assert connection.execute("SELECT k, count(*) FROM moves GROUP BY k ORDER BY k").fetchall() == expected


def test_both_protocols_send_outputs_notices_and_contexts(url):
    failing = "DO $$ BEGIN\nRAISE INFO 'first' USING HINT = 'a hint';\nPERFORM fib(1) / 0; END $$"
    with psycopg.connect(url, autocommit=True) as connection:
        notices = []
        connection.add_notice_handler(lambda notice: notices.append((notice.severity, notice.message_primary, notice.message_hint)))
        connection.execute("CREATE PROCEDURE half(INOUT n bigint, OUT rest int) LANGUAGE sql AS 'SELECT n / 2, (n % 2)::int'")
        assert connection.execute("CALL half(%s, NULL)", [7], binary=True, prepare=True).fetchall() == [(3, 1)]
        with pytest.raises(psycopg.errors.DivisionByZero) as caught:
            connection.execute(failing)
        assert caught.value.diag.context.endswith("PL/pgSQL function inline_code_block line 3 at PERFORM")
        assert notices == [("INFO", "first", "a hint")]
    with dsdb.connect(url.replace("postgresql:", "dsdb:"), autocommit=True) as connection:
        assert connection.execute("CALL half(?, NULL)", [7]).fetchall() == [(3, 1)]
        with pytest.raises(dsdb.DataError, match="line 3 at PERFORM"):
            connection.execute(failing)
        assert [(notice.severity, notice, notice.hint) for notice in connection.notices] == [("INFO", "first", "a hint")]
