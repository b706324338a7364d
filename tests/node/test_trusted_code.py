"""An embedded node serves everybody on its machine, but runs only the Python that its own process has created."""

import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import psycopg
import pytest

import dsdb
from dsdb.driver.connection import Connection
from dsdb.node.embedded import open_embedded
from dsdb.node.python_workers import FILE_NAME

PLAIN = "CREATE OR REPLACE FUNCTION plain(n int) RETURNS int LANGUAGE plpython3u AS 'return n + 1'"
ARRAYS = "CREATE OR REPLACE FUNCTION arrays(n int) RETURNS int LANGUAGE plpyarrow IMMUTABLE AS 'return n'"
BLOCK = "DO 'pass' LANGUAGE plpython3u"
CALLS = ("SELECT plain(0)", "SET executor = rows; SELECT arrays(n) FROM t", "SET executor = engine; SELECT sum(arrays(n)) FROM t")
TABLE = "CREATE TABLE t (n int); INSERT INTO t VALUES (1)"


@contextlib.contextmanager
def refused(message: str) -> Iterator[None]:
    with pytest.raises((dsdb.DatabaseError, psycopg.Error), match=message) as caught:
        yield
    assert caught.value.sqlstate == "42501"


def last_value(connection: Connection, text: str) -> object:
    *settings, query = text.split(";")
    for setting in settings:
        connection.execute(setting)
    return connection.execute(query).fetchall()[0][0]


def test_only_statements_of_the_own_process_bring_python(tmp_path: Path) -> None:
    with dsdb.connect(tmp_path / "store", autocommit=True) as owner, contextlib.closing(open_embedded(str(tmp_path / "store"))) as node:
        owner.execute(f"{TABLE}; {PLAIN}; {ARRAYS}; {BLOCK}")
        owner.execute(f"BACKUP INTO '{tmp_path}/backup'")
        place = f"root@127.0.0.1:{node.address[1]}/defaultdb"
        with dsdb.connect(f"dsdb://{place}", autocommit=True) as native, psycopg.connect(f"postgresql://{place}", autocommit=True) as other:
            assert [last_value(native, call) for call in CALLS] == [1, 1, 1]
            for text in (PLAIN, ARRAYS, BLOCK, f"RESTORE FROM '{tmp_path}/backup' INTO copy"):
                for connection in (native, other):
                    with refused("permission denied for language plpy"):
                        connection.execute(text)
            other.execute("CREATE TABLE texts (text text); CREATE TABLE later (text text)")
            body = "BEGIN EXECUTE NEW.text; RETURN NEW; END"
            other.execute(f"CREATE FUNCTION run() RETURNS trigger SECURITY DEFINER LANGUAGE plpgsql AS '{body}'")
            other.execute("CREATE TRIGGER run BEFORE INSERT ON texts FOR EACH ROW EXECUTE FUNCTION run()")
            other.execute("CREATE CONSTRAINT TRIGGER run AFTER INSERT ON later INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION run()")
        for text in (PLAIN, ARRAYS, BLOCK):
            for table in ("texts", "later"):
                with refused("permission denied for language plpy"):
                    owner.execute(f"INSERT INTO {table} VALUES ($${text}$$)")
            # Otherwise a trigger could replace a statement that the owner has prepared.
            with pytest.raises(dsdb.DatabaseError):
                owner.execute(f"PREPARE replaced AS {text}")
        with owner.clone() as clone:
            clone.execute("ALTER FUNCTION plain RENAME TO renamed")
            assert last_value(clone, f"{PLAIN}; SELECT renamed(plain(0))") == 2


@pytest.mark.long
def test_functions_that_came_another_way_run_only_when_created_again(tmp_path: Path) -> None:
    with dsdb.connect(autocommit=True) as source:
        source.execute(f"{TABLE}; {PLAIN}; {ARRAYS}")
        source.execute(f"BACKUP INTO '{tmp_path}/backup'")
    with dsdb.connect(tmp_path / "store", autocommit=True) as owner:
        owner.execute(f"RESTORE FROM '{tmp_path}/backup'")
        assert "does not trust plain(integer)" in str(owner.notices)
        # The same body with another type of argument is other code.
        owner.execute(PLAIN.replace("plain(n int)", "other(n text)"))
        for call in CALLS:
            with refused("its own process has not created it"):
                last_value(owner, call)
        for name in ("plain", "arrays"):
            owner.execute(str(last_value(owner, f"SELECT pg_get_functiondef('{name}'::regproc)")))
    with dsdb.connect(tmp_path / "store", autocommit=True) as owner:
        assert [last_value(owner, call) for call in CALLS] == [1, 1, 1]
    (tmp_path / "store" / FILE_NAME).chmod(0o666)
    with dsdb.connect(tmp_path / "store", autocommit=True) as owner, refused("its own process has not created it"):
        owner.execute(CALLS[0])


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can make a socket of another user")
def test_other_users_of_the_machine_can_connect() -> None:
    with contextlib.closing(open_embedded(None)) as node, socket.socket() as client:
        os.fchown(client.fileno(), 65_534, 65_534)
        client.settimeout(60)
        client.connect(node.address)
        client.sendall(b"who is there?")
        assert client.recv(100).startswith(b"this port speaks")
