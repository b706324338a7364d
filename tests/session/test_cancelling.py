"""Operators see the sessions of others, cancel their statements, and end them."""

import threading
from collections.abc import Iterator

import pytest

import dsdb
from dsdb.driver.connection import Connection


@pytest.fixture(scope="module")
def operator() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute("CREATE TABLE t (id INT PRIMARY KEY, n INT)")
        opened.execute("INSERT INTO t VALUES (1, 0)")
        yield opened


def pid_of(connection: Connection) -> int:
    ((pid,),) = connection.execute("SELECT pg_backend_pid()").fetchall()
    return int(pid)


def test_a_session_that_holds_a_lock_can_be_ended(operator: Connection) -> None:
    holder = operator.clone()
    holder.execute("BEGIN")
    holder.execute("UPDATE t SET n = 1 WHERE id = 1")
    pid = pid_of(holder)
    found = operator.execute("SELECT state, database_name, user_name FROM system.sessions WHERE pid = ?", [pid]).fetchall()
    assert found == [("idle in transaction", "defaultdb", "root")]
    waiting = threading.Thread(target=operator.clone().execute, args=("UPDATE t SET n = n + 2 WHERE id = 1",))
    waiting.start()
    operator.execute(f"CANCEL SESSION {pid}")
    waiting.join(30)
    assert not waiting.is_alive()
    with pytest.raises(dsdb.OperationalError, match="terminating connection due to administrator command"):
        holder.execute("SELECT 1")
    assert operator.execute("SELECT n FROM t").fetchall() == [(2,)]


def test_a_statement_can_be_cancelled_and_its_session_goes_on(operator: Connection) -> None:
    other = operator.clone()
    pid = pid_of(other)
    errors = []

    def work() -> None:
        try:
            other.execute("SELECT sum(a.g * b.g % 7) FROM generate_series(1, 200000) a(g), generate_series(1, 200000) b(g)").fetchall()
        except dsdb.OperationalError as error:
            errors.append(error.sqlstate)

    running = threading.Thread(target=work)
    running.start()
    while operator.execute("SELECT state FROM system.sessions WHERE pid = ?", [pid]).fetchone() != ("active",):
        pass
    operator.execute(f"CANCEL STATEMENT {pid}")
    running.join(30)
    assert errors == ["57014"]
    assert other.execute("SELECT 1").fetchone() == (1,)


def test_postgresqls_functions_cancel_sessions_found_by_a_query(operator: Connection) -> None:
    idle = operator.clone()
    idle.execute("SET application_name = 'idle'")
    pid = pid_of(idle)
    query = "SELECT pid, pg_terminate_backend(pid) AS done FROM system.sessions WHERE application_name = 'idle' AND pid <> pg_backend_pid()"
    assert operator.execute(query).fetchall() == [(pid, True)]
    assert operator.execute("SELECT pg_cancel_backend(?)", [pid + 1_000]).fetchall() == [(False,)]
    with pytest.raises(dsdb.ProgrammingError, match="there is no session 7"):
        operator.execute("CANCEL SESSION 7")
    assert operator.execute("SELECT NOT pg_terminate_backend(7)").fetchall() == [(True,)]


def session_with_idle_timeout(operator: Connection, shown: str) -> Connection:
    """Wait until new sessions get a timeout, and return the first."""
    while (new := operator.clone()).execute("SHOW idle_in_transaction_session_timeout").fetchone() != (shown,):
        new.close()
    return new


def test_new_sessions_take_their_timeouts_from_the_cluster_settings(operator: Connection) -> None:
    operator.execute("SET CLUSTER SETTING idle_in_transaction_session_timeout = '300ms'")
    late = session_with_idle_timeout(operator, "300")
    pid = pid_of(late)
    late.execute("BEGIN; SELECT n FROM t")
    while operator.execute("SELECT pid FROM system.sessions WHERE pid = ?", [pid]).fetchall():
        pass
    with pytest.raises(dsdb.OperationalError) as caught:
        late.execute("SELECT 1")
    assert caught.value.sqlstate == "25P03"
    late.rollback()
    assert late.execute("SELECT 1").fetchone() == (1,)
    operator.execute("RESET CLUSTER SETTING idle_in_transaction_session_timeout")
    late.close()
    session_with_idle_timeout(operator, "0").close()


def test_a_statement_that_timed_out_counts_as_an_error(operator: Connection) -> None:
    with operator.clone() as holder, operator.clone() as other:
        holder.execute("BEGIN; SELECT n FROM t WHERE id = 1 FOR UPDATE")
        other.execute("SET statement_timeout = '50ms'")
        with pytest.raises(dsdb.OperationalError):
            other.execute("DELETE FROM t WHERE id = 1")
    assert operator.execute("SELECT runs, errors FROM system.statement_statistics WHERE statement LIKE 'DELETE%'").fetchall() == [(1, 1)]


def test_the_session_of_the_last_role_does_not_become_root_when_the_role_is_dropped() -> None:
    with dsdb.connect(autocommit=True) as root:
        root.execute("CREATE TABLE secret (id INT PRIMARY KEY); CREATE ROLE ann LOGIN")
        url = "dsdb://ann@{}:{}".format(*root._node.address)
        with dsdb.connect(url, autocommit=True) as ann:
            root.execute("DROP ROLE ann")
            with pytest.raises(dsdb.Error, match='role "ann" does not exist'):
                ann.execute("SELECT * FROM secret")
        with pytest.raises(dsdb.Error, match='role "ann" does not exist'):
            dsdb.connect(url)


def test_pg_stat_statements_counts_runs_until_it_is_reset(operator: Connection) -> None:
    counted = "SELECT calls, total_exec_time > 0, dbid IS NOT NULL FROM pg_stat_statements WHERE query = 'SELECT n + ? FROM t'"
    for number in range(3):
        operator.execute(f"SELECT n + {number} FROM t")
    assert operator.execute(counted).fetchall() == [(3, True, True)]
    operator.execute("SELECT pg_stat_statements_reset()")
    assert operator.execute(counted).fetchall() == []


def test_the_history_of_the_load_counts_statements(operator: Connection) -> None:
    counted = "SELECT sum(statements), sum(processor_s) > 0 FROM system.node_history"
    ((before, _),) = operator.execute(counted).fetchall()
    operator.execute("SELECT 1")
    assert operator.execute(counted).fetchall() == [(before + 2, True)]
