"""Rows that nobody fetches are not locked and make no calls.  The expected values are PostgreSQL's, which a long test checks."""

import contextlib
import os
import socket
import struct

import psycopg
import pytest

from tests.differential.postgres import run_postgres

SETUP = """
    CREATE TABLE j (id int PRIMARY KEY, n int); INSERT INTO j SELECT i, 0 FROM generate_series(1, 100) i;
    CREATE TABLE parts (id int PRIMARY KEY, job int); INSERT INTO parts VALUES (1, 1), (2, 2), (3, 1), (4, 3);
    CREATE TABLE log (id int); CREATE SEQUENCE s;
    CREATE FUNCTION logged(i int) RETURNS int LANGUAGE plpgsql AS 'BEGIN INSERT INTO log VALUES (i); RETURN i; END';
    CREATE FUNCTION next_job() RETURNS int LANGUAGE sql AS 'SELECT id FROM j ORDER BY id FOR UPDATE SKIP LOCKED';
    CREATE FUNCTION next_number() RETURNS bigint LANGUAGE sql AS 'SELECT nextval(''s'') FROM j';
"""
NUMBERS = "SELECT nextval('s') FROM j"
JOBS = "SELECT id FROM j ORDER BY id FOR UPDATE"


def block(body, declared=""):
    return f"DO $$ DECLARE x bigint; r record; {declared} BEGIN {body}; END $$"


def cursor(query, *more, options=""):
    return [f"DECLARE c {options} CURSOR FOR {query}", *more]


# Statements or (statement, row limits of its portal); then the rows of the last one, locked rows, drawn values and logged calls.
CASES = [
    ([block("SELECT id INTO x FROM j ORDER BY id FOR UPDATE SKIP LOCKED")], (None, 1, 0, 0)),
    ([block("SELECT id INTO x FROM j ORDER BY id FOR UPDATE")], (None, 1, 0, 0)),
    ([block("SELECT id INTO x FROM j WHERE id IN (1, 2, 3) ORDER BY id FOR UPDATE")], (None, 1, 0, 0)),
    ([block("SELECT id INTO x FROM j ORDER BY id LIMIT 9 FOR UPDATE SKIP LOCKED")], (None, 1, 0, 0)),
    ([block("SELECT id INTO x FROM j ORDER BY id LIMIT 9 FOR UPDATE")], (None, 1, 0, 0)),
    ([block("SELECT nextval('s'), logged(id) INTO r FROM j")], (None, 0, 1, 1)),
    ([block("SELECT nextval('s') INTO x FROM j LIMIT 7")], (None, 0, 1, 0)),
    ([block("SELECT nextval('s') INTO x FROM j UNION ALL SELECT nextval('s')")], (None, 0, 1, 0)),
    ([block("SELECT 1 / (3 - id) INTO x FROM j ORDER BY id")], (None, 0, 0, 0)),
    ([block("SELECT nextval('s') INTO STRICT x FROM j; EXCEPTION WHEN too_many_rows THEN NULL")], (None, 0, 2, 0)),
    ([block("PERFORM nextval('s') FROM j")], (None, 0, 100, 0)),
    ([block("EXECUTE 'SELECT nextval(''s'') FROM j' INTO x")], (None, 0, 100, 0)),
    ([block(f"FOR r IN {NUMBERS} LOOP EXIT; END LOOP")], (None, 0, 10, 0)),
    ([block(f"FOR x IN {NUMBERS} LOOP EXIT WHEN x = 11; END LOOP")], (None, 0, 60, 0)),
    ([block("FOR x IN SELECT logged(id) FROM j LOOP CONTINUE WHEN x > 2; DELETE FROM j WHERE id = x; END LOOP")], (None, 2, 0, 100)),
    ([block(f"FOR r IN {JOBS} SKIP LOCKED LOOP EXIT; END LOOP")], (None, 10, 0, 0)),
    (
        [block("FOR r IN c LOOP UPDATE j SET n = 1 WHERE CURRENT OF c; EXIT; END LOOP", f"c CURSOR FOR {JOBS} SKIP LOCKED;")],
        (None, 1, 0, 0),
    ),
    ([block(f"OPEN c FOR {NUMBERS}; FETCH c INTO x; MOVE 2 IN c", "c refcursor := 'c';"), "FETCH c"], ([4], 0, 4, 0)),
    (["SELECT next_job() + next_number()"], ([2], 1, 1, 0)),
    ([f"SELECT 1 WHERE EXISTS ({JOBS})"], ([1], 1, 0, 0)),
    ([f"SELECT 1 WHERE EXISTS ({JOBS} SKIP LOCKED)"], ([1], 1, 0, 0)),
    ([f"SELECT * FROM ({JOBS} SKIP LOCKED) q WHERE id % 2 + random() >= 1 LIMIT 2"], ([1, 3], 2, 0, 0)),
    ([f"SELECT * FROM ({JOBS}) q LIMIT 2"], ([1, 2], 2, 0, 0)),
    (cursor(NUMBERS), (None, 0, 0, 0)),
    (cursor(NUMBERS, "FETCH c", "SELECT nextval('s')", "DELETE FROM j WHERE id < 4", "FETCH 2 FROM c"), ([3, 4], 3, 4, 0)),
    (cursor(NUMBERS, "FETCH ABSOLUTE 3 FROM c", "FETCH RELATIVE 2 FROM c", options="SCROLL"), ([5], 0, 5, 0)),
    (cursor("SELECT nextval('s') FROM generate_series(1, 5000)", "MOVE 4998 IN c", "FETCH ALL FROM c"), ([4999, 5000], 0, 5000, 0)),
    (cursor("SELECT id FROM j WHERE logged(id) % 2 = 0 LIMIT 3 OFFSET 1", "FETCH 2 FROM c"), ([4, 6], 0, 0, 6)),
    (cursor(f"{JOBS} SKIP LOCKED", "FETCH c", "UPDATE j SET n = 1 WHERE id = 2", "FETCH c"), ([3], 3, 0, 0)),
    (
        cursor("SELECT p.id FROM j JOIN parts p ON job = j.id ORDER BY p.id FOR UPDATE OF j SKIP LOCKED", "FETCH 3 FROM c"),
        ([1, 2, 3], 2, 0, 0),
    ),
    ([(NUMBERS, 2, 3)], ([3, 4, 5], 0, 5, 0)),
    ([("SELECT logged(id) FROM j WHERE id < 4 ORDER BY id", 2, 5)], ([3], 0, 0, 3)),
    ([(f"{JOBS} SKIP LOCKED", 1, 1)], ([2], 2, 0, 0)),
]
BELOW_SERIALIZABLE = [
    (cursor(JOBS, "FETCH 2 FROM c", "UPDATE j SET n = 1 WHERE CURRENT OF c", "SELECT id FROM j WHERE n = 1"), ([2], 2, 0, 0)),
    ([block(f"FOR r IN {JOBS} LOOP EXIT; END LOOP")], (None, 10, 0, 0)),
    ([(JOBS, 3)], ([1, 2, 3], 3, 0, 0)),
]


def in_steps(connection, query, *limits):
    """Read a portal with row limits, which libpq cannot send.  Return the first column of the last step."""
    with socket.socket(fileno=os.dup(connection.fileno())) as link:
        link.settimeout(120)
        try:
            return _exchange(link, query, limits)
        finally:
            link.setblocking(False)


def _exchange(link, query, limits):
    messages = [(b"P", b"\0" + query.encode() + bytes(3)), (b"B", bytes(8)), *[(b"E", struct.pack("!xi", n)) for n in limits], (b"S", b"")]
    link.sendall(b"".join(kind + struct.pack("!i", len(body) + 4) + body for kind, body in messages))
    steps, kind = [[]], b""
    with link.makefile("rb") as answers:
        while kind != b"Z":
            kind, length = struct.unpack("!ci", answers.read(5))
            body = answers.read(length - 4)
            assert kind != b"E", body
            steps[-1] += [int(body[6:])] if kind == b"D" else []
            steps += [[]] if kind in b"sC" else []
    return steps[-2]


def observed(one, other, steps):
    other.execute("SELECT setval('s', 1, false)")
    with one.transaction(force_rollback=True):
        for step in steps:
            if isinstance(step, tuple):
                rows = in_steps(one, *step)
            else:
                result = one.execute(step)
                rows = result.description and [row[0] for row in result]
        [logged] = one.execute("SELECT count(*) FROM log").fetchone()
        free = len(other.execute("SELECT id FROM j FOR UPDATE SKIP LOCKED").fetchall())
        [drawn] = one.execute("SELECT nextval('s') - 1").fetchone()
    return rows, 100 - free, drawn, logged


@contextlib.contextmanager
def sessions(url, *settings):
    options = {"autocommit": True, "prepare_threshold": None, "sslmode": "disable"}
    with psycopg.connect(url, **options) as one, psycopg.connect(url, **options) as other:
        one.execute(SETUP)
        for setting in settings:
            one.execute(setting)
            other.execute(setting)
        yield one, other


def differences(one, other, cases):
    return "\n".join(
        [f"{steps}: {found}, not {expected}" for steps, expected in cases if (found := observed(one, other, steps)) != expected]
    )


def check_changed_rows(one, other):
    """Under READ COMMITTED a cursor gives a row as it is when it locks it, if it still matches."""
    with one.transaction(force_rollback=True):
        one.execute("DECLARE c CURSOR FOR SELECT id, n FROM j WHERE n < 5 ORDER BY id FOR UPDATE")
        assert one.execute("FETCH c").fetchall() == [(1, 0)]
        other.execute("UPDATE j SET n = 9 WHERE id = 2; UPDATE j SET n = 3 WHERE id = 3; DELETE FROM j WHERE id = 4")
        assert one.execute("FETCH 2 FROM c").fetchall() == [(3, 3), (5, 0)]
    one.execute(block("FOR x IN SELECT logged(id) FROM j ORDER BY id LOOP EXIT WHEN x = 2; END LOOP"))
    one.execute(block(f"FOR x IN {JOBS} SKIP LOCKED LOOP UPDATE j SET n = 7 WHERE id = x; COMMIT; EXIT WHEN x = 5; END LOOP"))
    assert one.execute("SELECT count(*), (SELECT count(*) FROM j WHERE n = 7) FROM log").fetchone() == (2, 4)


def test_strict_mode_computes_only_the_wanted_rows(dsdb_database):
    with sessions(dsdb_database.url, "SET isolation_mode = strict") as (one, other):
        assert differences(one, other, CASES) == ""


def test_postgres_mode_computes_only_the_wanted_rows(dsdb_database):
    with sessions(dsdb_database.url, "SET isolation_mode = postgres") as (one, other):
        assert differences(one, other, CASES + BELOW_SERIALIZABLE) == ""
        check_changed_rows(one, other)


@pytest.mark.long
def test_the_expected_values_are_those_of_postgres():
    with run_postgres() as url, sessions(url) as (one, other):
        assert differences(one, other, CASES + BELOW_SERIALIZABLE) == ""
        check_changed_rows(one, other)
