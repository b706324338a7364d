"""Notifications in the driver and in the shell."""

import threading
from collections.abc import Iterator

import anyio
import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli.shell.command import sql_command
from dsdb.driver import wire
from dsdb.driver.connection import Connection
from dsdb.driver.notifications import backlog
from dsdb.protocol.messages import Hello


@pytest.fixture(scope="module")
def sender() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as connection:
        yield connection


def payloads(connection: Connection, timeout: float | None = 0, stop_after: int | None = None) -> list[str]:
    return [notify.payload for notify in connection.notifies(timeout=timeout, stop_after=stop_after)]


def url_of(embedded: Connection) -> str:
    assert embedded._node is not None
    host, port = embedded._node.address
    return f"dsdb://{host}:{port}"


def end_others(sender: Connection) -> None:
    """End all other sessions first, so that the waits for them overlap."""
    for timeout_ms in (0, 60_000):
        sender.execute(f"SELECT pg_terminate_backend(pid, {timeout_ms}) FROM system.sessions WHERE pid <> pg_backend_pid()")


def test_notifications_come_with_statements_and_between_them(sender: Connection) -> None:
    with sender.clone() as listener:
        listener.execute("LISTEN a; NOTIFY a, 'own'")
        assert list(listener.notifies(timeout=0)) == [("a", "own", *listener.execute("SELECT pg_backend_pid()").fetchone())]
        sender.execute("SELECT pg_notify('a', i::text) FROM generate_series(1, 5000) AS g(i)")
        assert listener.execute("SELECT * FROM generate_series(1, 1000)").fetchone() == (1,)
        assert payloads(listener, None, 4999) == [str(number) for number in range(1, 5000)]
        assert payloads(listener, None, 1) == ["5000"]
        assert payloads(listener, 0.01) == []

        # A thread that waits leaves the connection to others.
        found: list[str] = []
        thread = threading.Thread(target=lambda: found.extend(payloads(listener, 30, 2)))
        thread.start()
        listener.execute("NOTIFY a, 'é'")
        sender.execute("SELECT pg_notify(?, ?)", ("a", "x" * 7999))
        thread.join()
        assert found == ["é", "x" * 7999]


def test_each_run_of_executemany_is_a_transaction_that_notifies(sender: Connection) -> None:
    with sender.clone() as listener:
        listener.execute("LISTEN a; CREATE TEMP TABLE t (id INT PRIMARY KEY, s TEXT); INSERT INTO t VALUES (1, '')")
        listener.cursor().executemany("UPDATE t SET s = pg_notify('a', 'same') WHERE id = ?", [(1,)] * 5)
        assert payloads(listener) == ["same"] * 5


def test_a_lost_listener_is_told(sender: Connection) -> None:
    with sender.clone() as waiting, sender.clone() as busy, sender.clone() as former:
        former.execute("LISTEN a; UNLISTEN a")
        busy.execute("LISTEN a")
        waiting.execute("LISTEN a; NOTIFY a, 'in time'")
        end_others(sender)
        assert former.execute("SELECT 1").fetchone() == (1,)
        with pytest.raises(dsdb.OperationalError, match="may have missed notifications: terminating connection"):
            busy.execute("SELECT 1")
        assert payloads(waiting, None, 1) == ["in time"]
        for connection in (waiting, waiting, busy):
            with pytest.raises(dsdb.OperationalError, match="no longer listens"):
                payloads(connection, None)
            assert connection.execute("SELECT pg_listening_channels()").fetchall() == []
        waiting.execute("LISTEN a; NOTIFY a, 'again'")
        assert payloads(waiting) == ["again"]


def test_unread_notifications_have_a_limit(sender: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backlog, "BACKLOG_BYTES_MAX", 300)
    with sender.clone() as listener:
        listener.execute("LISTEN a; NOTIFY a, '1'; NOTIFY a, '2'; NOTIFY a, '3'")
        assert payloads(listener, 0, 2) == ["1", "2"]
        with pytest.raises(dsdb.OperationalError, match="unread"):
            payloads(listener)
        listener.execute("LISTEN a; NOTIFY a, '4'")
        assert payloads(listener) == ["4"]


def test_an_older_driver_may_notify_but_not_listen(sender: Connection, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wire, "Hello", lambda takes_notifications, **fields: Hello(**fields))
    with sender.clone() as older:
        older.execute("UNLISTEN *; NOTIFY a")
        with pytest.raises(dsdb.NotSupportedError, match="cannot receive notifications"):
            older.execute("LISTEN a")


def test_the_shell_shows_notifications(sender: Connection) -> None:
    done = CliRunner().invoke(sql_command, [url_of(sender), "-e", "LISTEN a; NOTIFY a, 'news'"])
    assert done.stderr.startswith('Asynchronous notification "a" with payload "news" received from server process with PID ')


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_task_waits_while_others_use_the_connection(sender: Connection, backend: str) -> None:
    async def main() -> None:
        async with await dsdb.connect_async(url_of(sender), autocommit=True) as listener:
            await listener.execute("LISTEN a")
            with anyio.move_on_after(0.02):
                await anext(listener.notifies())

            async def notify() -> None:
                await anyio.wait_all_tasks_blocked()
                await listener.execute("NOTIFY a, 'own'")
                sender.execute("NOTIFY a, 'other'")

            async with anyio.create_task_group() as tasks:
                tasks.start_soon(notify)
                assert [found.payload async for found in listener.notifies(timeout=30, stop_after=2)] == ["own", "other"]
            end_others(sender)
            with pytest.raises(dsdb.OperationalError, match="no longer listens"):
                await anext(listener.notifies())

    anyio.run(main, backend=backend)
