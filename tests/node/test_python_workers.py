"""A function in Python can fail its statement, but not its node; and its processes are few, know no secrets, and end with the node."""

import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest

from dsdb.cli.processes import NodeProcess

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux", reason="processes are observed as Linux shows them")]

FUNCTIONS = """
CREATE FUNCTION run(code text) RETURNS text LANGUAGE plpython3u AS 'import os, time; return eval(code)';
CREATE FUNCTION each_of(code text, v int) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'import os, time; return eval(code[0].as_py())';
CREATE FUNCTION endless() RETURNS SETOF text LANGUAGE plpython3u AS 'while True: yield "x" * 1000';
CREATE TABLE t (id INT PRIMARY KEY);
INSERT INTO t SELECT generate_series(1, 5000);
"""
BUSY = "__import__('ctypes').PyDLL(None).sleep(1000)"
"""Keeps the GIL, but uses no processor."""


def connect(node: NodeProcess, user: str = "root") -> psycopg.Connection:
    host, port = node.address.split(":")
    return psycopg.connect(f"host={host} port={port} user={user} dbname=defaultdb", autocommit=True)


def value(connection: psycopg.Connection, query: str, *parameters: object) -> object:
    return connection.execute(query, parameters).fetchone()[0]


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def is_running(pid: object) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    options = ("--python", "--python-workers", "2", "--python-timeout", "120", "--python-memory", "512")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_SECRET_ACCESS_KEY", "made up")
        started = NodeProcess(tmp_path_factory.mktemp("python") / "node", options=options).start()
    try:
        with connect(started) as connection:
            connection.execute(FUNCTIONS)
        yield started
    finally:
        started.kill()


CALLS = [("rows", "SELECT run(%s)"), *[(executor, "SELECT sum(each_of(%s, id)) FROM t") for executor in ("rows", "engine")]]


@pytest.mark.parametrize(("executor", "call"), CALLS)
def test_a_fault_ends_only_the_statement(node: NodeProcess, executor: str, call: str) -> None:
    with connect(node) as connection:
        connection.execute(f"SET executor = {executor}")
        for code, sqlstate in (("os.abort()", "38000"), ("exit(1)", "38000"), ("bytearray(1 << 30)", "53200")):
            with pytest.raises(psycopg.Error) as failure:
                connection.execute(call, [code])
            assert failure.value.sqlstate == sqlstate
        for _ in range(3):  # more often than there are workers
            with pytest.raises(psycopg.errors.QueryCanceled):
                psycopg.ClientCursor(connection).execute(f"SET LOCAL statement_timeout = 300; {call}", [BUSY])
        assert value(connection, "SELECT run('1') || sum(each_of('v', id)) FROM t") == "112502500"


def test_the_time_limit_ends_only_the_statement(tmp_path: Path) -> None:
    """The start of a worker counts too, so only this node has a short limit."""

    def exceed(executor: str, call: str) -> None:
        with connect(node) as connection:
            connection.execute(f"SET executor = {executor}")
            with pytest.raises(psycopg.errors.ProgramLimitExceeded, match="has run for more than 8 s"):
                connection.execute(call, [BUSY])

    node = NodeProcess(tmp_path / "node", options=("--python", "--python-workers", "64", "--python-timeout", "8")).start()
    try:
        with connect(node) as connection, ThreadPoolExecutor(len(CALLS)) as threads:
            connection.execute(FUNCTIONS)
            list(threads.map(exceed, *zip(*CALLS)))
            assert value(connection, "SELECT run('1') || sum(each_of('v', id)) FROM t") == "112502500"
    finally:
        node.kill()


def test_endless_recursion_meets_the_limit_of_the_node(node: NodeProcess) -> None:
    with connect(node) as connection:
        connection.execute("CREATE FUNCTION deep() RETURNS int LANGUAGE plpython3u AS $$plpy.execute('SELECT deep()')$$")
        with pytest.raises(psycopg.errors.StatementTooComplex):
            connection.execute("SELECT deep()")


def test_a_replay_does_not_call_a_volatile_function_again(node: NodeProcess) -> None:
    with connect(node) as connection, connect(node) as other:
        connection.execute("CREATE TABLE counters (id INT PRIMARY KEY, n INT); INSERT INTO counters VALUES (1, 0), (2, 0)")
        connection.execute("BEGIN; SELECT n >= 0 FROM counters; SELECT run('GD.update(calls=GD.get(\"calls\", 0) + 1)')")
        other.execute("UPDATE counters SET n = 1")
        with pytest.raises(psycopg.errors.SerializationFailure):
            connection.execute("UPDATE counters SET n = 1 WHERE id = 2; COMMIT")
        connection.execute("ROLLBACK")
        assert value(connection, "SELECT run('GD')") == "{'calls': 1}"


def test_conflicts_of_single_statements_are_repeated(node: NodeProcess) -> None:
    body = "n = plpy.execute('SELECT n FROM total')[0]['n']\ntry: plpy.execute(f'UPDATE total SET n = {n + 1}')\nexcept Exception: pass"

    def add(_: int) -> None:
        with connect(node) as connection:
            for _ in range(10):
                connection.execute("SELECT add_one()")

    with connect(node) as connection, ThreadPoolExecutor(3) as threads:
        connection.execute(f"CREATE TABLE total AS SELECT 0 AS n; CREATE FUNCTION add_one() RETURNS void LANGUAGE plpython3u AS $${body}$$")
        list(threads.map(add, range(3)))
        assert value(connection, "SELECT n FROM total") == 30


def test_results_are_limited(node: NodeProcess) -> None:
    with connect(node) as connection:
        with pytest.raises(psycopg.errors.ProgramLimitExceeded, match="more than 64 MiB"):
            connection.execute("SELECT run('\"x\" * (65 << 20)')")
        connection.execute("SET statement_memory = '8MB'")
        with pytest.raises(psycopg.errors.OutOfMemory):
            connection.execute("SELECT count(*) FROM endless()")


def cancel_when(has_begun: Callable[[], object], connection: psycopg.Connection, query: str, *parameters: object) -> None:
    with ThreadPoolExecutor(1) as threads:
        running = threads.submit(connection.execute, query, parameters)
        try:
            wait_until(lambda: running.done() or has_begun())
        finally:
            connection.cancel_safe()
        with pytest.raises(psycopg.errors.QueryCanceled):
            running.result()


def test_a_function_cannot_catch_a_cancellation_but_keeps_its_state(node: NodeProcess, tmp_path: Path) -> None:
    body = "GD['k'] = 1\nfor _ in range(3):\n try: plpy.execute('SELECT pg_advisory_lock(1)')\n except BaseException: pass"
    notices: list[str] = []
    with connect(node) as connection, connect(node) as holder:
        connection.add_notice_handler(lambda notice: notices.append(notice.message_primary))
        holder.execute("SELECT pg_advisory_lock(1)")
        waiters = "SELECT count(*) FROM pg_locks WHERE NOT granted"
        cancel_when(lambda: value(holder, waiters), connection, f"DO LANGUAGE plpython3u $${body}$$")
        assert value(connection, "SELECT run('GD')") == "{'k': 1}"
        cancel_when((tmp_path / "begun").exists, connection, "SELECT run(%s)", f"os.mkdir('{tmp_path}/begun') or {BUSY}")
        assert value(connection, "SELECT run('GD')") == "{}"
        assert len(notices) == 1
        assert "SD and GD" in notices[0]


def test_more_sessions_than_workers_keep_their_state_and_recurse(node: NodeProcess) -> None:
    nested = "plpy.execute(\"SELECT run('GD[0]') || sum(each_of('v', id)) AS v FROM t\")[0]['v'] + f' {os.getpid()}'"

    all_have_state = threading.Barrier(6, timeout=60)

    def session(number: int) -> set[str]:
        with connect(node) as connection:
            assert value(connection, "SELECT run(%s)", f"GD.setdefault(0, {number})") == str(number)
            all_have_state.wait()
            found = [value(connection, "SELECT run(%s)", nested).split() for _ in range(3)]
        assert {total for total, _ in found} == {f"{number}12502500"}
        return {pid for _, pid in found}

    with ThreadPoolExecutor(6) as threads:
        assert len(set().union(*threads.map(session, range(6)))) == 2


def test_a_worker_has_neither_the_files_nor_the_secrets_of_its_node(node: NodeProcess) -> None:
    with connect(node) as connection:
        assert value(connection, "SELECT run('\"AWS_SECRET_ACCESS_KEY\" in os.environ')") == "False"
        files = Path(f"/proc/{value(connection, 'SELECT run(%s)', 'os.getpid()')}/fd").iterdir()
        assert sorted(str(file.readlink()).partition(":")[0] for file in files) == [*["/dev/null"] * 3, "pipe", "socket"]


def test_a_busy_worker_and_its_children_end_with_a_killed_node(tmp_path: Path) -> None:
    node, noted = NodeProcess(tmp_path / "node", options=("--python",)).start(), tmp_path / "pids"
    body = f"import os, pathlib, subprocess\nchild = subprocess.Popen(['sleep', '100'])\npathlib.Path('{noted}').write_text"
    try:
        with connect(node) as connection, ThreadPoolExecutor(1) as threads:
            busy = threads.submit(connection.execute, f"DO LANGUAGE plpython3u $${body}(f'{{os.getpid()}} {{child.pid}}')\n{BUSY}$$")
            wait_until(lambda: noted.exists() and noted.read_text())
            node.kill()
            assert isinstance(busy.exception(), psycopg.OperationalError)
        wait_until(lambda: not any(map(is_running, noted.read_text().split())))
    finally:
        node.kill()


def test_a_vectorised_function_runs_on_the_node_of_its_rows(tmp_path: Path) -> None:
    nodes = [NodeProcess(tmp_path / "first", options=("--python",)).start()]
    try:
        with connect(nodes[0]) as connection:
            connection.execute(FUNCTIONS)
        nodes.append(NodeProcess(tmp_path / "second", join=[nodes[0].address]).start())
        with connect(nodes[1]) as connection:
            for statement in ("SELECT run('1')", "CREATE FUNCTION f() RETURNS int LANGUAGE plpython3u AS 'return 1'"):
                with pytest.raises(psycopg.errors.ObjectNotInPrerequisiteState, match="node 2 does not run functions in Python"):
                    connection.execute(statement)
            connection.execute("SET executor = engine; SET check_function_bodies = off; BEGIN")
            connection.execute("CREATE FUNCTION f(v int) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'return v.to_numpy() * 2'")
            assert value(connection, "SELECT sum(f(id)) FROM t") == 25_005_000
            assert value(connection, "SELECT max(each_of('[os.getppid()] * len(v)', id)) FROM t") == nodes[0].pid
            with pytest.raises(psycopg.errors.ExternalRoutineException, match="ZeroDivisionError") as failure:
                connection.execute("SELECT max(each_of('1 / 0', id)) FROM t")
            assert 'function "each_of", line 1' in failure.value.diag.context
    finally:
        for each in nodes:
            each.kill()
