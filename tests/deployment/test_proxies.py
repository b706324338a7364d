"""Clients with several hosts, pg_isready, HAProxy and PgBouncer find the nodes that can serve, and only the right password logs in."""

import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
import pytest

import dsdb
from dsdb.driver import hosts
from dsdb.testing.cluster import Cluster
from dsdb.testing.server import Server
from dsdb.tls.authority import Authority, Validity
from tests.deployment.deployment_pages import blocks
from tests.deployment.loopback import wait_until
from tests.deployment.proxies import PAGE, haproxy, pgbouncer, program

ACCEPTING, REJECTING = 0, 1
"""Exit codes of pg_isready."""
ROLES = """
    CREATE ROLE ann LOGIN PASSWORD 'correct horse';
    CREATE ROLE bob LOGIN;
    CREATE ROLE old LOGIN PASSWORD 'correct horse' VALID UNTIL '2001-01-01';
    CREATE ROLE boss LOGIN SUPERUSER PASSWORD 'a long secret';
    CREATE TABLE t (id int PRIMARY KEY);
    GRANT ALL ON t TO ann
"""


class Served(NamedTuple):
    port: int
    authority: Path | None
    root: Any


@pytest.fixture(scope="module", params=["plain", pytest.param("tls", marks=pytest.mark.long)])
def node(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Served]:
    certs = tmp_path_factory.mktemp("proxies") / "certs" if request.param == "tls" else None
    if certs:
        authority = Authority.create(certs.parent / "ca", Validity(30))
        authority.create_node(certs, ["127.0.0.1"], Validity(30))
        authority.create_client(certs, "root", Validity(30))
    with (
        Server(options=["--certs-dir", str(certs)] if certs else []) as server,
        dsdb.connect(f"dsdb://127.0.0.1:{server.port}/?certs_dir={certs or ''}", autocommit=True) as root,
    ):
        root.execute(blocks(PAGE, "PgBouncer", "sql")[0])
        root.execute(ROLES)
        yield Served(server.port, certs and certs / "ca.crt", root)


def connect(port: int, user: str = "ann", password: str = "correct horse", **options: Any) -> psycopg.Connection[Any]:
    return psycopg.connect(host="127.0.0.1", port=port, user=user, password=password, dbname="defaultdb", autocommit=True, **options)


def is_ready(port: int) -> int:
    return subprocess.run([program("pg_isready"), "-q", "-h", "127.0.0.1", "-p", str(port), "-t", "60"], check=False).returncode


def check_cancel(connection: psycopg.Connection[Any], root: Any) -> None:
    with ThreadPoolExecutor(1) as pool:
        sleeping = pool.submit(connection.execute, "SELECT pg_sleep(100)")
        running = "SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query LIKE 'SELECT pg_sleep%'"
        wait_until(lambda: root.execute(running).fetchall())
        connection.cancel()
        assert isinstance(sleeping.exception(), psycopg.errors.QueryCanceled)
    assert connection.execute("SELECT 1").fetchall() == [(1,)]


@pytest.mark.parametrize(
    "query",
    ["of the page", None, "SELECT rolname, rolpassword FROM pg_authid WHERE rolname = $1 AND rolcanlogin"],
    ids=["function", "pg_shadow", "pg_authid"],
)
def test_pgbouncer_takes_only_the_right_password(node: Served, query: str | None) -> None:
    is_of_page = query == "of the page"
    node.root.execute(f"ALTER ROLE pgbouncer {'NOSUPERUSER' if is_of_page else 'SUPERUSER'}")
    with pgbouncer(node.port, node.authority, **({} if is_of_page else {"auth_query": query})) as port:
        with connect(port) as connection:
            assert connection.execute("SELECT current_user").fetchall() == [("ann",)]
            for closed in ("pg_shadow", "pg_authid", "pgbouncer.verifier_of('boss')"):
                with pytest.raises(psycopg.errors.InsufficientPrivilege):
                    connection.execute(f"SELECT * FROM {closed}")
        wrong = [("ann", "wrong"), *((user, "********") for user in ("ann", "bob", "root", "nobody"))]
        for user, password in wrong + [("old", "correct horse")] * is_of_page:
            with pytest.raises(psycopg.OperationalError, match=r"authentication failed|no such user"):
                connect(port, user, password)


def test_pgbouncer_gives_each_transaction_a_shared_session(node: Served) -> None:
    node.root.execute("DELETE FROM t")
    with (
        pgbouncer(node.port, node.authority, default_pool_size="1") as port,
        connect(port, prepare_threshold=None, application_name="first") as first,
        connect(port, prepare_threshold=None, application_name="it's second") as second,
    ):
        first.execute("SET TimeZone = 'Asia/Tokyo'")
        seen = set()
        for number in range(6):
            client = (first, second)[number % 2]
            with client.transaction(force_rollback=number >= 4):
                client.execute("INSERT INTO t VALUES (%s)", [number])
                seen |= set(client.execute("SELECT pg_backend_pid(), current_setting('application_name'), current_setting('TimeZone')"))
        assert len({pid for pid, *_ in seen}) == 1
        assert {row[1:] for row in seen} == {("first", "Asia/Tokyo"), ("it's second", "UTC")}
        with first.cursor().copy("COPY t FROM STDIN") as copy:
            copy.write_row([9])
        assert second.execute("SELECT array_agg(id ORDER BY id) FROM t").fetchall() == [([0, 1, 2, 3, 9],)]
        check_cancel(first, node.root)


def test_pgbouncer_hands_on_a_session_without_its_state(node: Served) -> None:
    pids = set()
    with pgbouncer(node.port, node.authority, pool_mode="session", default_pool_size="1") as port:
        for _ in range(2):
            with connect(port) as client:
                left = "SELECT current_setting('lock_timeout'), (SELECT count(*) FROM pg_locks WHERE locktype = 'advisory')"
                assert client.execute(left).fetchall() == [("0", 0)]
                assert client.execute("SELECT pg_listening_channels()").fetchall() == []
                client.execute("SET lock_timeout = '7s'; CREATE TEMP TABLE own (n int); PREPARE p AS SELECT 1; LISTEN news")
                pids |= set(client.execute("SELECT pg_backend_pid(), pg_advisory_lock(1)"))
                assert [client.execute("SELECT %s::int + 1", [n], prepare=True).fetchone() for n in (1, 2)] == [(2,), (3,)]
                check_cancel(client, node.root)
    assert len(pids) == 1


@pytest.mark.long
def test_haproxy_finds_a_healthy_node_up(node: Served) -> None:
    assert is_ready(node.port) == ACCEPTING
    with haproxy([node.port] * 3, node.authority) as port, connect(port) as client:
        # HAProxy takes a node for up until its first check, which ends the sessions if it fails.
        client.execute("SELECT pg_sleep(1.5)")
        check_cancel(client, node.root)


def test_the_option_for_operators_takes_a_boolean(node: Served) -> None:
    connect(node.port, options="-c dsdb.require_quorum=off").close()
    with pytest.raises(psycopg.OperationalError, match=r'"dsdb\.require_quorum" requires a Boolean value'):
        connect(node.port, options="-c dsdb.require_quorum=maybe")


def port_of(connection: Any) -> int:
    with connection:
        return connection.execute("SELECT inet_server_port()").fetchone()[0]


def reaches_only(proxy: int, ports: list[int]) -> bool:
    try:
        return {port_of(connect(proxy, "root")) for _ in range(6)} == set(ports)
    except psycopg.OperationalError:
        return False


@pytest.mark.long
def test_clients_avoid_a_node_that_drains_or_is_cut_off(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hosts, "_silent_until", {})
    with Cluster(tmp_path) as cluster, cluster.nodes[1].database.connect() as root:
        first, *others = ports = [each.database.port for each in cluster.nodes]
        root.execute("CREATE TABLE t (id serial PRIMARY KEY)")

        def check_avoided() -> None:
            wait_until(lambda: is_ready(first) == REJECTING)
            for client in (psycopg.connect(cluster.url, autocommit=True), dsdb.connect(cluster.dsdb_url, autocommit=True)):
                client.execute("INSERT INTO t DEFAULT VALUES")
                assert port_of(client) in others
            assert port_of(dsdb.connect(f"{cluster.dsdb_url}?load_balance=least_loaded")) in others
            wait_until(lambda: reaches_only(proxy, others))

        with haproxy(ports) as proxy:
            wait_until(lambda: reaches_only(proxy, ports))
            with connect(proxy, "root") as client:
                check_cancel(client, root)  # the request goes to the next node in turn
            root.execute("ALTER NODE 1 SET STATE draining")
            check_avoided()
            root.execute("ALTER NODE 1 SET STATE active")
            wait_until(lambda: reaches_only(proxy, ports))
            cluster.isolate(cluster.nodes[0])
            check_avoided()

        with pytest.raises(psycopg.OperationalError, match=r"cannot serve statements: .*\n.*dsdb\.require_quorum=off"):
            connect(first, "root")
        cluster.nodes[2].kill()
        wait_until(lambda: is_ready(others[0]) == REJECTING)
        for operator in (connect(first, "root", options="-c dsdb.require_quorum=off"), dsdb.connect(cluster.dsdb_url, autocommit=True)):
            with operator:
                assert operator.execute("SELECT count(*) FROM system.nodes").fetchall() == [(3,)]
