"""Cases of COPY with ON_ERROR, REJECT_LIMIT, LOG_VERBOSITY, DEFAULT and WHERE.  `tests.differential.newer_postgres` checks them."""

import io

import psycopg

import dsdb
from dsdb.driver.connection import Connection

SCHEMA = """
    CREATE DOMAIN positive AS int CHECK (VALUE > 0);
    CREATE TABLE loaded (id serial, n positive DEFAULT 7, s varchar(3) DEFAULT 'd' CHECK (s <> 'no'), day date)
"""
_INTO, _MIXED = "COPY loaded (n, s, day) FROM STDIN", "1,a,2026-01-01\nx,b,\n3,long,\n-4,d,\n5,e,2026-13-01\n6,f,\n"
_KEPT = "(f,1,a,2026-01-01) (f,6,f,)"
CASES = (
    (f"{_INTO} (FORMAT csv, ON_ERROR ignore)", _MIXED, f"2 rows, 1 notices: {_KEPT}"),
    (f"{_INTO} (FORMAT csv, ON_ERROR 'IGNORE', LOG_VERBOSITY verbose)", _MIXED, f"2 rows, 5 notices: {_KEPT}"),
    (f"{_INTO} (FORMAT csv, ON_ERROR ignore, LOG_VERBOSITY silent, REJECT_LIMIT 4)", _MIXED, f"2 rows, 0 notices: {_KEPT}"),
    (f"{_INTO} (FORMAT csv, ON_ERROR ignore, REJECT_LIMIT 3)", _MIXED, "22P02"),
    (f"{_INTO} (FORMAT csv, ON_ERROR stop, LOG_VERBOSITY default)", _MIXED, "22P02"),
    (f"{_INTO} (FORMAT csv, ON_ERROR ignore)", "x,a,\n", "0 rows, 1 notices: None"),
    (f"{_INTO} (FORMAT csv, ON_ERROR ignore)", "1,no,\n", "23514"),
    (f"{_INTO} (FORMAT csv, ON_ERROR ignore)", "1,a\n", "22P04"),
    ("COPY loaded (n) FROM STDIN (ON_ERROR ignore, LOG_VERBOSITY silent)", "x\n" * 3_000 + "5\n", "1 rows, 0 notices: (f,5,d,)"),
    (
        "COPY loaded FROM STDIN (DEFAULT '\\D')",
        "\\D\t\\D\t\\\\D\t\\N\n9\t2\t\\D\t\\N\n\\D\t\\N\t\\N\t\\N\n",
        '3 rows, 0 notices: (f,7,"\\\\D",) (f,,,) (t,2,d,)',
    ),
    (f"{_INTO} (FORMAT csv, DEFAULT '?', ON_ERROR ignore)", '?,"?",\nx,?,\n2,?,\n', "2 rows, 1 notices: (f,7,?,) (f,2,d,)"),
    ("COPY loaded (s) FROM STDIN (DEFAULT '?')", "\x01\n?\n\x01\x01a\n", "3 rows, 0 notices: (f,7,\x01,) (f,7,d,) (f,7,\x01\x01a,)"),
    ("COPY loaded (s) FROM STDIN (FORMAT csv, FORCE_NOT_NULL *)", "\n", '1 rows, 0 notices: (f,7,"",)'),
    (f"{_INTO} (FORMAT csv, DEFAULT '?')", "1,a,?\n", "22P04"),
    (f"{_INTO} CSV WHERE s <> 'no' AND n > 1", "1,a,\n2,no,\n3,,\n4,d,\n", "1 rows, 0 notices: (f,4,d,)"),
    ("COPY loaded (s) FROM STDIN (FORMAT csv) WHERE loaded.id = n - 5", "a\nb\n" * 1_500, "1 rows, 0 notices: (f,7,b,)"),
    (f"{_INTO} (FORMAT csv, ON_ERROR ignore) WHERE day IS NULL", _MIXED, "1 rows, 1 notices: (f,6,f,)"),
    (f"{_INTO} CSV WHERE random() > 1", "1,a,\n", "0 rows, 0 notices: None"),
    (f"{_INTO} CSV WHERE n > 1", "1,no,\n2,no,\n", "23514"),
    (f"{_INTO} CSV WHERE n", "1,a,\n", "42804"),
    (f"{_INTO} CSV WHERE n = max(n)", "1,a,\n", "42803"),
    (f"{_INTO} CSV WHERE n IN (SELECT 1)", "1,a,\n", "0A000"),
    (f"{_INTO} CSV WHERE", "1,a,\n", "42601"),
    (f"{_INTO} (ON_ERROR skip)", "", "22023"),
    (f"{_INTO} (LOG_VERBOSITY loud)", "", "22023"),
    (f"{_INTO} (REJECT_LIMIT 1)", "", "22023"),
    (f"{_INTO} (ON_ERROR ignore, REJECT_LIMIT 0)", "", "22023"),
    (f"{_INTO} (ON_ERROR ignore, ON_ERROR stop)", "", "42601"),
    (f"{_INTO} (FORMAT binary, ON_ERROR ignore)", "", "42601"),
    (f"{_INTO} (FORMAT binary, DEFAULT 'x')", "", "42601"),
    (f"{_INTO} (DEFAULT '\\N')", "", "0A000"),
    (f"{_INTO} (FORMAT csv, DEFAULT 'a,b')", "", "0A000"),
    ("COPY loaded TO STDOUT (ON_ERROR stop)", "", "22023"),
    ("COPY loaded TO STDOUT (DEFAULT 'x')", "", "0A000"),
)
"""A statement, its data, and its `outcome`."""


def outcome(connection: psycopg.Connection | Connection, statement: str, data: str) -> str:
    """Run a COPY into an empty table.  Return its SQLSTATE, or the numbers of its rows and notices with the rows."""
    if connection.execute("SELECT to_regclass('loaded')").fetchone() == (None,):
        connection.execute(SCHEMA)
    connection.execute("DELETE FROM loaded; SELECT setval('loaded_id_seq', 1, false)")
    try:
        count, notices = (
            _by_driver(connection, statement, data) if isinstance(connection, Connection) else _by_psycopg(connection, statement, data)
        )
    except (psycopg.Error, dsdb.Error) as error:
        return str(error.sqlstate)
    # The rows that PostgreSQL skips use up ids.
    [(rows,)] = connection.execute("SELECT string_agg(ROW(id = 9, n, s, day)::text, ' ' ORDER BY id) FROM loaded").fetchall()
    return f"{count} rows, {notices} notices: {rows}"


def _by_driver(connection: Connection, statement: str, data: str) -> tuple[int, int]:
    connection.notices.clear()
    (cursor := connection.cursor()).copy(statement, io.StringIO(data))
    return cursor.rowcount, len(connection.notices)


def _by_psycopg(connection: psycopg.Connection, statement: str, data: str) -> tuple[int, int]:
    notices: list[object] = []
    connection.add_notice_handler(notices.append)
    try:
        with (cursor := connection.cursor()).copy(statement.encode()) as copy:
            copy.write(data)
    finally:
        connection.remove_notice_handler(notices.append)
    return cursor.rowcount, len(notices)
