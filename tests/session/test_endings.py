"""Real clients whose sessions end in unusual ways: by a bug outside a statement, or while they wait for admission."""

import socket
import threading

import psycopg
import pytest

import dsdb
from dsdb.env import Address
from dsdb.node.connections import ConnectionDispatcher
from dsdb.session.admission import Admission
from dsdb.session.connection import ClientConnection
from dsdb.session.native.connection import NativeConnection
from dsdb.session.postgres.connection import PostgresConnection
from dsdb.session.server import SessionServer
from dsdb.session.session import RunningStatements, Session
from dsdb.sql.statements.executor import StatementExecutor

ERRORS = (psycopg.Error, dsdb.Error)
both_drivers = pytest.mark.parametrize("driver", [psycopg, dsdb])


@pytest.fixture(scope="module")
def owner():
    with dsdb.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE t (name text)")
        yield connection


def connect(owner, driver):
    scheme = "dsdb" if driver is dsdb else "postgresql"
    return driver.connect(f"{scheme}://root@{Address(*owner._target.hosts[0])}/defaultdb", autocommit=True)


def bug(*_, **__):
    raise ValueError("secret")


def plant_once(monkeypatch, kind, name):
    """Let a method fail at its next call, after its work."""
    method = getattr(kind, name)

    def failing(*arguments):
        monkeypatch.setattr(kind, name, method)
        bug(method(*arguments))

    monkeypatch.setattr(kind, name, failing)


@both_drivers
@pytest.mark.plants_failures
@pytest.mark.parametrize("place", [(ConnectionDispatcher, "_refusal_of_client"), (SessionServer, "_admit"), (Session, "allow_listening")])
def test_a_bug_in_a_log_in_gives_an_error_and_leaves_no_session(owner, monkeypatch, driver, place):
    monkeypatch.setattr(*place, bug)
    with pytest.raises(ERRORS, match="internal error"):
        connect(owner, driver)
    assert owner.execute("SELECT count(*) FROM pg_stat_activity WHERE query = ''").fetchone() == (0,)


@both_drivers
def test_a_bug_around_a_statement_says_that_its_outcome_is_unknown(owner, monkeypatch, driver):
    with connect(owner, driver) as client:
        plant_once(monkeypatch, Session, "begin_statement" if driver is dsdb else "end_statement")
        with pytest.raises(ERRORS, match="internal error") as raised:
            client.execute("INSERT INTO t VALUES ('unknown')")
    assert raised.value.sqlstate == "40003"
    assert "secret" not in str(raised.value)


@both_drivers
@pytest.mark.parametrize("place", ["encoding", "sending", "interruption"])
def test_a_bug_that_spoils_every_answer_is_told_and_the_write_is_not_repeated(owner, monkeypatch, driver, place):
    kind, name = NativeConnection if driver is dsdb else PostgresConnection, f"{driver.__name__} {place}"
    flush, text = kind._flush, f"INSERT INTO t VALUES ('{name}')"
    with connect(owner, driver) as client, monkeypatch.context() as patch:
        if place == "encoding":
            patch.setattr(kind, "_flush" if driver is dsdb else "_finish", bug)
            patch.setattr(Session, "fail_statement", bug)
        elif place == "sending":
            patch.setattr(kind, "_flush", lambda self: self._outbox.append(None) or flush(self))
        else:
            patch.setattr(kind, "_answer_interruption", bug)
            text = f"DO $$ BEGIN {text}; COMMIT; PERFORM pg_cancel_backend(pg_backend_pid()), pg_sleep(60); END $$"
        with pytest.raises(ERRORS, match="internal error") as raised:
            client.execute(text)
    assert raised.value.sqlstate == "40003"
    assert owner.execute("SELECT count(*) FROM t WHERE name = ?", [name]).fetchone() == (1,)


def test_our_driver_does_not_repeat_a_write_that_a_bug_follows(owner, monkeypatch):
    with connect(owner, dsdb) as client:
        plant_once(monkeypatch, Session, "end_statement")
        client.execute("INSERT INTO t VALUES ('once')")
        assert client.execute("SELECT count(*) FROM t WHERE name = 'once'").fetchone() == (1,)


def test_a_bug_between_statements_is_told_even_if_the_rollback_fails_too(owner, monkeypatch):
    with connect(owner, dsdb) as client:
        client.execute("BEGIN")
        plant_once(monkeypatch, NativeConnection, "_take")
        monkeypatch.setattr(StatementExecutor, "end", bug)
        with pytest.raises(dsdb.OperationalError, match="internal error"):
            client.execute("SELECT 2")
        client.rollback()


def test_a_copy_whose_client_leaves_the_queue_is_dropped(owner, monkeypatch):
    has_waited, is_dropped = threading.Event(), threading.Event()
    monkeypatch.setattr(ClientConnection, "_watch", lambda self: self.is_reading_input and has_waited.set())
    monkeypatch.setattr(Admission, "note_given_up", lambda *_: is_dropped.set())
    monkeypatch.setattr(Admission, "limit", property(lambda _: 0, lambda *_: None), raising=False)
    client = connect(owner, psycopg)
    client.pgconn.exec_(b"COPY t FROM STDIN")
    assert has_waited.wait(30)
    with socket.fromfd(client.fileno(), socket.AF_INET, socket.SOCK_STREAM) as same:
        same.shutdown(socket.SHUT_RDWR)
    assert is_dropped.wait(30)
    client.close()


@both_drivers
def test_sweeps_skip_a_waiting_statement_and_its_client_can_still_cancel_it(owner, monkeypatch, driver):
    park, parked = RunningStatements.park, []
    with connect(owner, driver) as client:
        canceller = threading.Timer(0.1, client.cancel if driver is dsdb else client.cancel_safe)

        def park_and_cancel(running, session, deadline):
            park(running, session, deadline)
            parked.append(running)
            if len(parked) == 1:
                canceller.start()

        client.execute("SET statement_timeout = '30s'")
        monkeypatch.setattr(RunningStatements, "park", park_and_cancel)
        monkeypatch.setattr(Admission, "limit", property(lambda _: 0, lambda *_: None), raising=False)
        with pytest.raises(ERRORS, match="user request"):
            client.execute("SELECT 2")
        canceller.join()
    assert len(parked) <= 2
    assert not parked[0].parked
