"""crypt() runs in a thread, and its time is bounded.  `tests/differential` compares its results with PostgreSQL's."""

import threading
from collections.abc import Iterator

import bcrypt
import pytest

import dsdb
from dsdb.driver.connection import Connection

SALT = f"'$2a$04${'a' * 21}.'"
NEW = "crypt('secret', gen_salt('bf', 4))"
SCHEMA = f"""
    CREATE TABLE users (id int PRIMARY KEY, hash text); INSERT INTO users VALUES (1, {NEW}); CREATE INDEX ON users (hash);
    CREATE TABLE guests (id int PRIMARY KEY, hash text DEFAULT {NEW});
    CREATE TABLE checked (id int PRIMARY KEY, word text CHECK (crypt(word, {SALT}) <> crypt('weak', {SALT})));
    CREATE TABLE made (word text, hash text GENERATED ALWAYS AS (crypt(word, {SALT})) STORED PRIMARY KEY);
    CREATE TABLE indexed (word text); CREATE INDEX ON indexed (crypt(word, {SALT.replace("04", "13")}));
    CREATE TABLE members (id int PRIMARY KEY, hash text);
    CREATE FUNCTION hashed() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN new.hash := crypt(new.hash, gen_salt('bf')); RETURN new; END$$;
    CREATE TRIGGER hashed BEFORE INSERT ON members FOR EACH ROW EXECUTE FUNCTION hashed();
    CREATE FUNCTION fits(word text, hash text) RETURNS bool IMMUTABLE LANGUAGE plpgsql
        AS $$BEGIN IF hash = crypt(word, hash) THEN RETURN true; END IF; RETURN false; END$$;
    CREATE FUNCTION hash_of(word text) RETURNS text LANGUAGE sql RETURN crypt(word, gen_salt('bf', 4))
"""
STATEMENTS = (
    f"SELECT {NEW}",
    f"SELECT crypt('secret', {SALT})",
    "SELECT id FROM users WHERE id = 1 AND hash = crypt('secret', hash)",
    "SELECT hash = crypt('secret', hash) FROM users WHERE id = 1",
    "SELECT count(*) FROM users WHERE hash = crypt('secret', hash)",
    "SELECT 1 FROM users a JOIN users b ON a.id = b.id AND a.hash = crypt('secret', b.hash) WHERE a.id = 1",
    "SELECT fits('secret', hash) FROM users WHERE id = 1",
    "SELECT hash_of('secret')",
    f"INSERT INTO users VALUES (2, {NEW})",
    f"INSERT INTO users VALUES (3, {NEW}), (4, {NEW})",
    f"INSERT INTO users VALUES (1, '') ON CONFLICT (id) DO UPDATE SET hash = {NEW}",
    f"UPDATE users SET hash = {NEW} WHERE id = 1 AND hash = crypt('secret', hash) RETURNING crypt('secret', hash)",
    "DELETE FROM users WHERE hash = crypt('wrong', hash)",
    "INSERT INTO checked VALUES (1, 'secret')",
    "INSERT INTO made VALUES ('secret')",
    f"SELECT id FROM users WHERE hash = crypt('secret', {SALT})",
    f"DELETE FROM made WHERE hash = crypt('secret', {SALT})",
    "INSERT INTO guests VALUES (1)",
    "INSERT INTO members VALUES (1, 'secret')",
)


@pytest.fixture(scope="module")
def connection() -> Iterator[Connection]:
    with dsdb.connect(autocommit=True) as opened:
        opened.execute(SCHEMA)
        yield opened


@pytest.mark.parametrize("statement", STATEMENTS)
def test_hashes_are_computed_off_the_event_loop(connection: Connection, statement: str, monkeypatch: pytest.MonkeyPatch) -> None:
    threads, hashpw = [], bcrypt.hashpw

    def noting(password: bytes, salt: bytes) -> bytes:
        threads.append(threading.current_thread().name)
        return hashpw(password, salt)

    monkeypatch.setattr(bcrypt, "hashpw", noting)
    connection.execute(statement)
    assert threads
    assert "dsdb-node" not in threads


@pytest.mark.parametrize(
    ("call", "sqlstate"),
    [
        ("gen_salt('bf', 17)", "54000"),
        (f"crypt('', {SALT.replace('04', '17')})", "54000"),
        ("crypt('', '_zzzzsalt')", "54000"),
        ("crypt('', '$6$rounds=999999999$a')", "54000"),
        ("crypt(repeat('a', 5000), '$5$a')", "54000"),
        (f"crypt('é', {SALT.replace('2a', '2x')})", "0A000"),
    ],
)
def test_high_costs_and_absent_algorithms_are_refused(connection: Connection, call: str, sqlstate: str) -> None:
    with pytest.raises(dsdb.Error) as refused:
        connection.execute(f"SELECT {call}")
    assert refused.value.sqlstate == sqlstate


def test_checks_and_generated_columns_have_their_effects_and_an_index_has_a_lower_limit(connection: Connection) -> None:
    connection.execute("INSERT INTO made VALUES ('one'), ('two')")
    assert connection.execute(f"SELECT word FROM made WHERE hash = crypt('two', {SALT})").fetchall() == [("two",)]
    for statement, sqlstate in (("INSERT INTO checked VALUES (2, 'weak')", "23514"), ("INSERT INTO indexed VALUES ('')", "54000")):
        with pytest.raises(dsdb.Error) as refused:
            connection.execute(statement)
        assert refused.value.sqlstate == sqlstate
