"""Seeds of the search, and the cases of interruptions and fail-overs that it does not generate."""

import select
import subprocess
import sys
from collections.abc import Iterator
from functools import partial

import anyio
import msgspec
import psycopg
import pytest

import dsdb
from dsdb.driver import wire
from dsdb.driver.connection import Connection
from dsdb.protocol.messages import Hello
from dsdb.testing import Node
from tests.continuity.interruptions import WORK, interrupt_at
from tests.continuity.search import Trial, running_node
from tests.seeds import counts, seeds


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with running_node(tmp_path_factory.mktemp("store")) as running:
        yield running


@pytest.fixture
def connection(node: Node) -> Iterator[Connection]:
    with node.database.connect() as opened:
        yield opened


def value(connection: Connection, query: str) -> object:
    return connection.execute(query).fetchall()[0][0]


def end_session(connection: Connection, meanwhile: str = "SELECT") -> None:
    with connection.clone() as operator:
        operator.execute(f"SELECT pg_terminate_backend({value(connection, 'SELECT pg_backend_pid()')})")
        # Wait for the session's last message.  The function's own wait would add the second in which the node lets the client hang up.
        poller = select.poll()
        poller.register(connection._wire, select.POLLIN)
        assert poller.poll(60_000)
        operator.execute(meanwhile)


@pytest.mark.parametrize("seed", seeds(quick=10, long=85))
def test_a_session_stays_the_same_or_names_its_loss(node: Node, seed: int) -> None:
    Trial(seed, node).run()


@pytest.mark.long
def test_a_restart_keeps_settings_and_names_the_rest(node: Node, connection: Connection) -> None:
    connection.execute("CREATE TEMP TABLE t (v TEXT); SET ROLE ann; SET search_path = shop, public")
    node.restart()
    with pytest.raises(dsdb.SessionStateLost, match='temporary table "t"'):
        connection.execute("DELETE FROM t")
    assert connection.execute("SELECT v, current_user, current_schema FROM t").fetchall() == [("real", "ann", "shop")]


@pytest.mark.parametrize("count", counts(quick=5, long=100))
@pytest.mark.parametrize("name", WORK)
def test_ctrl_c_keeps_the_session_wherever_it_arrives(connection: Connection, name: str, count: int) -> None:
    pid, work = value(connection, "SELECT pg_backend_pid()"), partial(WORK[name], connection)
    work()
    points = interrupt_at(0, work)
    for point in range(1, points, points // count + 1):
        interrupt_at(point, work)
        assert value(connection, "SELECT pg_backend_pid()") == pid, point


WITH_RESTARTED_CALLS = """
import signal, sys, dsdb
connection = dsdb.connect(sys.argv[1], autocommit=True)
signal.signal(signal.SIGALRM, signal.default_int_handler)
signal.siginterrupt(signal.SIGALRM, False)
try:
    signal.setitimer(signal.ITIMER_REAL, 0.3)
    connection.execute("SELECT pg_sleep(600)")
except KeyboardInterrupt:
    print(connection.execute("SELECT 'cancelled'").fetchall())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="other systems restart the call")
def test_ctrl_c_cancels_although_a_library_restarts_system_calls(node: Node) -> None:
    """Importing Polars sets SA_RESTART."""
    done = subprocess.run([sys.executable, "-c", WITH_RESTARTED_CALLS, node.database.dsdb_url], capture_output=True, text=True, timeout=60)
    assert "cancelled" in done.stdout, done.stderr


def test_an_interrupted_commit_ends_its_block(connection: Connection) -> None:
    block = connection.transaction().__enter__()
    connection.execute("SELECT 1")
    interrupt_at(12, partial(block.__exit__, None, None, None))
    assert not connection.in_transaction


def test_an_interrupted_result_does_not_look_complete(connection: Connection) -> None:
    cursor = connection.execute("SELECT generate_series(1, 1000)")
    interrupt_at(12, cursor.fetchall)
    with pytest.raises(dsdb.OperationalError, match="interrupted"):
        cursor.fetchall()


def test_ctrl_c_gives_up_a_session_that_does_not_answer(node: Node, connection: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire, "ABANDON_S", 0.05)
    cursor = connection.execute("SELECT generate_series(1, 1000)")
    pid = connection._wire.welcome.session_id
    node.freeze()
    try:
        interrupt_at(8, cursor.fetchall)
    finally:
        node.thaw()
    connection.ping()
    assert connection._wire.welcome.session_id != pid


def test_a_large_setting_is_named(connection: Connection) -> None:
    connection.execute("SELECT length(set_config('a.b', repeat('x', 2000000), false))")
    end_session(connection)
    with pytest.raises(dsdb.SessionStateLost, match=r'large setting "a\.b"'):
        connection.execute("SELECT 1")


def test_prepared_statements_and_the_seed_come_back(connection: Connection) -> None:
    draw = "SELECT array_agg(random()) FROM generate_series(1, 3)"
    connection.execute("SELECT setseed(0.5)")
    expected = [value(connection, draw) for _ in range(3)]
    connection.execute("SELECT setseed(0.5); " + "; ".join(f"PREPARE p{n} (int) AS SELECT $1 + {n}" for n in range(120)))
    connection.execute("SELECT public.run('DEALLOCATE p1'), public.run('PREPARE p1 AS SELECT -$1::int'); DEALLOCATE p2")
    for values in expected:
        assert value(connection, draw) == values
        end_session(connection)
        assert [value(connection, f"EXECUTE p{n} (5)") for n in (0, 1, 119)] == [5, -5, 124]
        assert value(connection, "SELECT count(*) FROM pg_prepared_statements") == 119


def test_a_prepared_statement_keeps_its_dialect(connection: Connection) -> None:
    for text in ("/* first */ prepare own AS SELECT 7 / 2", "SET dialect = duckdb", "PREPARE other AS FROM sink SELECT (7 + count(*)) / 2"):
        connection.execute(text)
    end_session(connection)
    assert [value(connection, f"EXECUTE {name}") for name in ("own", "other")] == [3, 3.5]


@pytest.mark.parametrize(
    ("setup", "affected"),
    [
        ("CREATE TEMP TABLE own (v TEXT)", "INSERT INTO own VALUES ('a')"),
        ("CREATE TEMP TABLE own (v TEXT)", "CREATE TEMP TABLE IF NOT EXISTS own (v TEXT)"),
        ("CREATE TEMP TABLE own (v TEXT)", "SELECT * FROM sink, own"),
        ("CREATE TEMP TABLE own (v TEXT)", "CALL perform('DELETE FROM o' || 'wn')"),
        ("CREATE TEMP TABLE own (v TEXT); PREPARE p AS TABLE own", "EXECUTE p"),
        ("DECLARE own CURSOR WITH HOLD FOR SELECT 1", "FETCH own"),
    ],
)
def test_only_a_statement_that_needs_lost_state_fails(connection: Connection, setup: str, affected: str) -> None:
    connection.execute(setup)
    end_session(connection)
    assert value(connection, "SELECT count(*) AS own FROM sink") == 0
    with pytest.raises(dsdb.SessionStateLost, match='"own"'):
        connection.execute(affected)
    assert connection.session_state == []


@pytest.mark.parametrize(
    "affected",
    [
        "DELETE FROM t",
        "DROP TABLE IF EXISTS T",
        "CALL perform('DELETE FROM ' || chr(116))",
        "EXECUTE p",
        "CREATE TEMP TABLE t AS TABLE t",
    ],
)
def test_no_statement_reaches_a_table_that_a_lost_one_hid(connection: Connection, affected: str) -> None:
    connection.execute("CREATE TEMP TABLE t (v TEXT); PREPARE p AS DELETE FROM t")
    end_session(connection)
    connection.execute("SELECT 1")
    with pytest.raises(dsdb.SessionStateLost, match='temporary table "t"'):
        connection.execute(affected)
    assert value(connection, "SELECT v FROM t") == "real"


def test_a_temporary_table_that_is_made_anew_is_not_missed(connection: Connection) -> None:
    connection.execute("CREATE TEMP TABLE own (v TEXT)")
    end_session(connection)
    with connection.transaction():
        for text in ("DROP TABLE IF EXISTS own", "CREATE TEMP TABLE own (v TEXT)", "INSERT INTO own VALUES ('new')"):
            connection.execute(text)
    assert value(connection, "TABLE own") == "new"


def test_a_node_of_the_last_release_reports_only_names(connection: Connection) -> None:
    connection.execute("PREPARE p AS SELECT 1; SELECT setseed(0.5)")
    end_session(connection)
    connection._wire.prepared, connection._wire.report = {}, msgspec.structs.replace(connection._wire.report, random=None)
    connection.execute("SELECT 1")
    with pytest.raises(dsdb.SessionStateLost, match='prepared statement "p", the seed'):
        connection.execute("SELECT random()")


HOLDS_ALL = "SELECT pg_advisory_lock(2); CREATE TEMP TABLE t (v TEXT); LISTEN news"


@pytest.mark.parametrize("tenant", [None, "t"])
def test_the_run_of_a_pool_has_lost_nothing(node: Node, tenant: str | None) -> None:
    with dsdb.Pool(node.address, size_max=1, autocommit=True) as pool:
        with pool.connection() as connection:
            connection.execute(HOLDS_ALL)
            end_session(connection)
        assert pool.run(partial(value, query="SELECT v FROM t"), tenant=tenant) == "real"
        with pool.connection() as connection:
            connection.execute("SELECT 1")


def test_nor_has_that_of_an_async_pool(node: Node) -> None:
    async def main() -> None:
        async with dsdb.AsyncPool(node.address, size_max=1, autocommit=True) as pool:
            async with pool.connection() as connection:
                await connection.execute(HOLDS_ALL)
                with node.database.connect() as operator:
                    pid = (await (await connection.execute("SELECT pg_backend_pid()")).fetchone())[0]
                    operator.execute(f"SELECT pg_terminate_backend({pid}, 60000)")
            await pool.run(lambda connection: connection.execute("SELECT v FROM t"))

    anyio.run(main)


def test_the_clean_up_of_blocks_does_not_hide_a_loss(connection: Connection) -> None:
    def work(connection: Connection) -> None:
        with connection.transaction():
            end_session(connection)
            connection.execute("DELETE FROM t")

    connection.execute("CREATE TEMP TABLE t (v TEXT)")
    for kind in (dsdb.OperationalError, dsdb.SessionStateLost):
        with pytest.raises(kind, match='temporary table "t"'):
            connection.run(work)


def test_a_pool_that_looks_for_a_tenant_does_not_hide_a_loss(node: Node) -> None:
    with dsdb.Pool(node.address, size_max=1, autocommit=True) as pool:
        with pool.connection() as connection:
            connection.execute("SELECT pg_advisory_lock(1)")
            end_session(connection)
        with pytest.raises(dsdb.SessionStateLost, match="advisory locks"), pool.connection(tenant="t") as connection:
            connection.ping()


def test_nothing_runs_without_the_role(connection: Connection) -> None:
    connection.execute("CREATE ROLE gone; SET ROLE gone")
    end_session(connection, "DROP ROLE gone")
    with pytest.raises(dsdb.SessionStateLost, match='role "gone" does not exist'):
        connection.execute("SELECT 1")
    assert connection.closed


def test_a_session_keeps_its_defaults_but_takes_new_limits(connection: Connection) -> None:
    connection.execute("CREATE DATABASE moved; ALTER DATABASE moved SET timezone = 'Asia/Tokyo'")
    changes = ("search_path = other", "timezone = 'UTC'", "statement_timeout = '1h'", "default_transaction_read_only = on")
    query = "SELECT " + ", ".join(f"current_setting('{change.split()[0]}')" for change in changes)
    with connection.clone("moved") as client:
        before = client.execute(query).fetchone()
        end_session(client, "; ".join(f"ALTER DATABASE moved SET {change}" for change in changes))
        with connection.clone("moved") as new:
            assert client.execute(query).fetchone() == (*before[:2], *new.execute(query).fetchone()[2:])


def test_statements_that_change_nothing_get_no_report(connection: Connection) -> None:
    first = connection._wire.report
    connection.execute("SELECT nextval('s'); BEGIN; SET LOCAL ROLE ann; SELECT pg_advisory_xact_lock(1); COMMIT")
    assert connection._wire.report is first


def test_without_reports_only_plain_settings_fail_over_silently(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    with node.database.connect() as connection:
        connection.execute("SELECT set_config('a.b', 'kept', false)")
        monkeypatch.setattr(wire, "Hello", lambda takes_reports, **fields: Hello(**fields))
        end_session(connection)
        for text in ("SET search_path = shop", "SET ROLE ann", "RESET ROLE", "BEGIN", "SET ROLE bob", "ROLLBACK"):
            connection.execute(text)
        for text in (
            "CREATE TEMP TABLE t ()",
            "SELECT pg_advisory_lock(1)",
            "SELECT 1; SET ROLE ann",
            "SELECT public.run('SET ROLE ann')",
            "SELECT set_config('c.d', '', false)",
        ):
            connection.execute(text)
            end_session(connection)
            with pytest.raises(dsdb.SessionStateLost, match="perhaps"):
                connection.execute("SELECT 1")
        monkeypatch.undo()
        end_session(connection)
        assert connection.execute("SELECT current_setting('a.b'), current_user, current_schema").fetchall() == [("kept", "root", "shop")]


@pytest.mark.parametrize(
    "definition",
    [
        *("TYPE pg_temp.x AS (a INT)", "TYPE pg_temp.x AS RANGE (subtype = INT)"),
        *("DOMAIN pg_temp.x AS INT", 'COLLATION pg_temp.x FROM "C"', "SEQUENCE pg_temp.x", "VIEW pg_temp.x AS SELECT 1"),
    ],
)
def test_the_first_temporary_object_belongs_to_its_session(connection: Connection, definition: str) -> None:
    with connection.clone() as other:
        for each in (connection, other):
            each.execute(f"CREATE {definition}")
            assert any('"x"' in name for name in each.session_state)
        other.execute("BEGIN; DISCARD TEMP; COMMIT")
        assert other.session_state == []


def test_discard_temp_is_part_of_its_transaction(node: Node) -> None:
    reset = (
        "SET SESSION AUTHORIZATION DEFAULT;RESET ALL;CLOSE ALL;UNLISTEN *;SELECT pg_advisory_unlock_all();DISCARD SEQUENCES;DISCARD TEMP"
    )
    create = """CREATE TEMP TABLE t (id SERIAL PRIMARY KEY, v TEXT); INSERT INTO t (v) VALUES ('own'); CREATE TEMP VIEW w AS TABLE t;
        CREATE TEMP TABLE child (id INT REFERENCES t); CREATE TEMP SEQUENCE q; CREATE FUNCTION pg_temp.f() RETURNS INT RETURN 1"""
    with psycopg.connect(node.database.url, autocommit=True) as client:
        client.execute(reset)
        for text in (reset, "BEGIN READ ONLY; DISCARD TEMP; COMMIT", "SET ROLE ann; DISCARD TEMP; RESET ROLE"):
            client.execute(create)
            client.execute("BEGIN; DISCARD TEMP; ROLLBACK")
            assert value(client, "SELECT v FROM w") == "own"
            client.execute(text)
            assert value(client, "SELECT v FROM t") == "real"
        client.execute(f"{create}; DISCARD TEMP")
        assert value(client, "SELECT count(*) FROM pg_class WHERE relpersistence = 't'") == 0
