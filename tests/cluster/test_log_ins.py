"""Passwords and roles at a node with certificates: with the driver, with PostgreSQL's clients, and at the console."""

import asyncio
import http.client
import io
import json
import os
import shutil
import socket
import ssl
import subprocess
import threading
from base64 import b64encode
from collections.abc import Callable, Iterator
from pathlib import Path
from types import TracebackType
from typing import Any

import asyncpg
import pg8000.dbapi
import psycopg
import pytest
import sqlalchemy
import trio

import dsdb
from dsdb.cli.shell.backslash_commands import MetaCommands
from dsdb.cli.shell.runner import Shell
from dsdb.driver.target import parse_target
from dsdb.env import Address
from dsdb.node.node import Node
from dsdb.node.node_config import NodeConfig
from dsdb.tls.authority import Authority, Validity
from tests.cluster.browser import Browser, needs_browser

CLIENT_S = 60
PASSWORD = "correct: horse/@%"
IN_URL = "correct%3A%20horse%2F%40%25"


class Secure:
    """A node in memory, in a thread of this process, with certificates."""

    def __init__(self, directory: Path) -> None:
        self.certs = directory / "certs"
        authority = Authority.create(directory / "ca", Validity(30))
        authority.create_node(self.certs, ["127.0.0.1"], Validity(30))
        authority.create_client(self.certs, "root", Validity(30))
        self.node = Node(NodeConfig(listen=Address("127.0.0.1", 0), http=Address("127.0.0.1", 0), certs_dir=self.certs))
        self._serves = threading.Event()
        self._thread = threading.Thread(target=trio.run, args=(self._main,), daemon=True)

    async def _main(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        async with trio.open_nursery() as nursery:
            await nursery.start(self.node.run)
            self._serves.set()

    def __enter__(self) -> "Secure":
        self._thread.start()
        assert self._serves.wait(CLIENT_S)
        return self

    def __exit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        self._token.run_sync_soon(self.node.stop)
        self._thread.join(CLIENT_S)

    @property
    def port(self) -> int:
        return self.node.address.port

    def url(self, user: str, options: str = "") -> str:
        return f"dsdb://{user}@{self.node.address}/defaultdb?sslrootcert={self.certs}/ca.crt{options}"

    def run(self, *statements: str) -> list[object]:
        """Run statements as root, and return the rows of the last."""
        with dsdb.connect(f"dsdb://{self.node.address}/?certs_dir={self.certs}", autocommit=True) as connection:
            for statement in statements:
                cursor = connection.execute(statement)
            return list(cursor.fetchall()) if cursor.description else []


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secure]:
    with Secure(tmp_path_factory.mktemp("log-ins")) as found:
        found.run(f"CREATE ROLE ann LOGIN PASSWORD '{PASSWORD}'", "CREATE ROLE team", "ALTER ROLE ann SET statement_timeout = '77s'")
        yield found


def refusal(connect: Callable[[], object]) -> str:
    with pytest.raises(dsdb.Error) as caught:
        connect()
    return f"{caught.value.sqlstate} {caught.value}"


def test_the_driver_logs_in_with_a_password(node: Secure, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def who(*arguments: str, **options: str) -> object:
        with dsdb.connect(*arguments, **options) as connection:
            assert PASSWORD not in repr(vars(connection))
            return connection.execute("SELECT current_user, current_setting('statement_timeout')").fetchone()

    ann = ("ann", "77000")
    assert who(node.url(f"ann:{IN_URL}")) == ann
    assert who(node.url("ann"), password=PASSWORD) == ann
    assert "ann has neither a password nor a certificate" in refusal(lambda: who(node.url("ann")))
    file = tmp_path / "pgpass"
    file.write_text(f"# mine\nother:*:*:*:wrong\n127.0.0.1:{node.port}:*:ann:{PASSWORD.replace(':', chr(92) + ':')}\n")
    file.chmod(0o600)
    monkeypatch.setenv("PGPASSFILE", str(file))
    assert who(node.url("ann")) == ann
    monkeypatch.setenv("DSDB_PASSWORD", "wrong")
    wrong = refusal(lambda: who(node.url("ann")))
    assert wrong == '28P01 password authentication failed for user "ann"'
    assert refusal(lambda: who(node.url("nobody"))) == wrong.replace("ann", "nobody")
    assert refusal(lambda: who(node.url("team"))) == wrong.replace("ann", "team")
    engine = sqlalchemy.create_engine(node.url(f"ann:{IN_URL}"))
    assert PASSWORD not in repr(engine)
    with engine.connect() as connection:
        assert connection.exec_driver_sql("SELECT current_user, system_user").one() == ("ann", "scram-sha-256:ann")
    engine.dispose()

    async def waited() -> object:
        async with await dsdb.connect_async(node.url("ann"), password=PASSWORD) as connection:
            return await (await connection.execute("SELECT current_user")).fetchone()

    assert asyncio.run(waited()) == ("ann",)


def test_clients_of_postgresql_log_in_with_a_password(node: Secure) -> None:
    options = f"host=127.0.0.1 port={node.port} dbname=defaultdb user=ann sslrootcert={node.certs}/ca.crt sslmode=verify-full"
    for binding in ("disable", "prefer", "require"):
        with psycopg.connect(options, password=PASSWORD, channel_binding=binding) as connection:
            assert connection.execute("SELECT current_user").fetchone() == ("ann",)
    with psycopg.connect(options, password=PASSWORD, sslnegotiation="direct", min_protocol_version="3.2") as connection:
        assert connection.pgconn.full_protocol_version == 30002
    with pytest.raises(psycopg.OperationalError, match='password authentication failed for user "ann"'):
        psycopg.connect(options, password="wrong")
    with pytest.raises(psycopg.OperationalError, match="this node speaks TLS only"):
        psycopg.connect(options.replace("verify-full", "disable"), password=PASSWORD)
    trust = ssl.create_default_context(cafile=str(node.certs / "ca.crt"))
    address = {"host": "127.0.0.1", "port": node.port, "user": "ann", "password": PASSWORD, "database": "defaultdb"}
    other = pg8000.dbapi.connect(**address, ssl_context=trust)
    other.close()

    async def waited() -> object:
        connection = await asyncpg.connect(**address, ssl=trust)
        try:
            return await connection.fetchval("SELECT current_user")
        finally:
            await connection.close()

    assert asyncio.run(waited()) == "ann"
    if shutil.which("psql") is not None:
        command = ["psql", "-XAtc", "SELECT current_user", options]
        done = subprocess.run(
            command, env={"PGPASSWORD": PASSWORD, "PATH": "/usr/bin"}, capture_output=True, text=True, timeout=CLIENT_S, check=False
        )
        assert (done.stdout, done.stderr) == ("ann\n", "")


def test_a_zero_width_space_counts_as_in_postgresql_and_in_earlier_versions(node: Secure) -> None:
    # Earlier versions stored for "zero\u200bwidth" what is stored for "zerowidth".
    node.run("CREATE ROLE new LOGIN PASSWORD 'zero\u200bwidth'", "CREATE ROLE old LOGIN PASSWORD 'zerowidth'")
    psycopg.connect(f"host=127.0.0.1 port={node.port} user=new dbname=defaultdb sslmode=require", password="zero\u200bwidth").close()
    for user in ("new", "old"):
        dsdb.connect(node.url(user), password="zero\u200bwidth").close()
    node.run("DROP ROLE new, old")


def test_clients_that_begin_with_tls_find_their_protocol(node: Secure) -> None:
    context = ssl.create_default_context(cafile=str(node.certs / "ca.crt"))
    context.set_alpn_protocols(["postgresql"])
    with socket.create_connection(("127.0.0.1", node.port)) as plain, context.wrap_socket(plain, server_hostname="127.0.0.1") as secure:
        assert secure.selected_alpn_protocol() == "postgresql"


def test_roles_decide_who_may_log_in(node: Secure) -> None:
    node.run("SET CLUSTER SETTING password_chars_min = 12")
    assert "a password has 12 to 1024 characters" in refusal(lambda: node.run("CREATE ROLE bob PASSWORD 'elevenchars'"))
    node.run("RESET CLUSTER SETTING password_chars_min")
    node.run("CREATE ROLE bob LOGIN PASSWORD 'first password' CONNECTION LIMIT 1 VALID UNTIL '2020-01-01'")

    def log_in(password: str = "first password") -> dsdb.driver.connection.Connection:
        return dsdb.connect(node.url("bob"), password=password)

    assert refusal(log_in).startswith('28P01 the password of role "bob" has expired')
    node.run("ALTER ROLE bob NOLOGIN VALID UNTIL 'infinity'")
    assert refusal(log_in).startswith('28000 role "bob" is not permitted to log in')
    node.run("ALTER ROLE bob LOGIN")
    with log_in() as connection:
        assert refusal(log_in) == '53300 too many connections for role "bob"'
        node.run("ALTER ROLE bob PASSWORD 'second password' CONNECTION LIMIT 2")
        log_in("second password").close()
        assert refusal(log_in).startswith("28P01 password authentication failed")
        connection.execute("SELECT 1")
        connection.rollback()
        node.run("DROP ROLE bob")
        assert refusal(lambda: connection.execute("SELECT 1")).startswith('28000 role "bob" does not exist')
        connection.rollback()
    assert "no certificate" not in refusal(lambda: log_in("second password"))


def test_a_password_is_never_shown(node: Secure) -> None:
    with dsdb.connect(f"dsdb://{node.node.address}/?certs_dir={node.certs}", autocommit=True) as connection:
        connection.execute("CREATE ROLE eve PASSWORD 'keep it secret'")
        shown = node.run("SELECT query FROM pg_stat_activity") + node.run("SELECT statement FROM system.sessions")
    assert shown.count(("CREATE ROLE eve PASSWORD '****'",)) == 2
    assert "secret" not in str(shown)


def test_the_shell_asks_for_passwords(node: Secure, monkeypatch: pytest.MonkeyPatch) -> None:
    node.run("CREATE ROLE kim LOGIN PASSWORD 'first password' ROLE ann")
    typed = iter(["first password", "second password", "second password", "short", "short"])
    terminal = os.openpty()
    with open(terminal[1]) as keyboard, open(terminal[0]):
        monkeypatch.setattr("sys.stdin", keyboard)
        for module in ("password_prompt", "shell.backslash_commands"):
            monkeypatch.setattr(f"dsdb.cli.{module}.getpass", lambda _: next(typed))
        out, err = io.StringIO(), io.StringIO()
        shell = Shell(parse_target(node.url("kim")), output_format="csv", out=out, err=err)
    commands = MetaCommands(shell)
    assert commands.run("\\password")
    assert not commands.run("\\password")
    assert commands.run("\\du")
    shell.close()
    assert err.getvalue() == "ERROR: a password has 8 to 1024 characters\n"
    assert "\nann,,kim," in out.getvalue()
    dsdb.connect(node.url("kim"), password="second password").close()


def test_the_console_takes_passwords_and_tokens(node: Secure) -> None:
    trust = ssl.create_default_context(cafile=str(node.certs / "ca.crt"))
    assert node.node.http_address is not None

    def ask(path: str, body: dict[str, str], **headers: str) -> tuple[int, dict[str, Any], str]:
        connection = http.client.HTTPSConnection(str(node.node.http_address), context=trust, timeout=CLIENT_S)
        connection.request("POST", f"/console/{path}", json.dumps(body), {"Content-Type": "application/json", **headers})
        answer = connection.getresponse()
        found = answer.status, json.loads(answer.read()), answer.headers["Set-Cookie"] or ""
        connection.close()
        return found

    def who(**headers: str) -> object:
        status, answer, _ = ask("sql", {"sql": "SELECT current_user"}, **headers)
        return answer["results"][0]["rows"][0][0] if status == 200 else status

    node.run("CREATE ROLE web LOGIN PASSWORD 'first password'")
    assert who() == 401
    assert ask("log-in", {"user": "web", "password": "wrong"})[0] == 401
    assert ask("log-in", {"user": "web", "password": "first password"}, Origin="https://other.example")[0] == 403
    status, answer, cookie = ask("log-in", {"user": "web", "password": "first password"})
    assert (status, cookie.split("; ", 1)[1]) == (200, "Path=/console; Max-Age=43200; HttpOnly; Secure; SameSite=Strict")
    token = answer["token"]
    assert who(Cookie=cookie.split(";")[0]) == "web"
    assert who(Authorization=f"Bearer {token}") == "web"
    assert who(Authorization="Basic " + b64encode(b"web:first password").decode()) == "web"
    for wrong in (token[:-1], token.replace(".", ".9", 1), b64encode(b"root").decode() + token[token.index(".") :], "x"):
        assert who(Authorization=f"Bearer {wrong}") == 401
    node.run("ALTER ROLE web VALID UNTIL '2001-01-01'")
    assert who(Authorization=f"Bearer {token}") == 401
    node.run("ALTER ROLE web VALID UNTIL 'infinity'")
    assert who(Authorization=f"Bearer {token}") == "web"
    node.run("ALTER ROLE web PASSWORD 'second password'")
    assert who(Authorization=f"Bearer {token}") == 401
    assert "Max-Age=0" in ask("log-in", {"user": "", "password": ""})[2]


@pytest.mark.long
@needs_browser
@pytest.mark.skipif(shutil.which("certutil") is None, reason="there is no certutil: install it with `apt-get install libnss3-tools`")
def test_a_browser_logs_in(node: Secure, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    trusted = tmp_path / ".pki" / "nssdb"
    trusted.mkdir(parents=True)
    for arguments in (["-N", "--empty-password"], ["-A", "-t", "C,,", "-n", "dsdb", "-i", str(node.certs / "ca.crt")]):
        subprocess.run(["certutil", "-d", f"sql:{trusted}", *arguments], check=True, timeout=CLIENT_S)
    with Browser(tmp_path / "profile") as browser:
        browser.open(f"https://{node.node.http_address}/")
        browser.wait_for("Log in", "#log-in")
        fill = "([user, password], text) => { user.value = 'ann'; password.value = text; user.form.requestSubmit(); }"
        browser.run(f"({fill})(document.querySelectorAll('#log-in input'), {json.dumps(PASSWORD)})")
        browser.wait_for("1 of 1", ".figures")
        assert browser.text("header button") == "Log out ann"
        browser.run("document.querySelector('header button').click()")
        browser.wait_for("Log in", "#log-in")
