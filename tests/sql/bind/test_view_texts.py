"""A view that is created from the shown text of another has the same rows and the same text, so dumps of dumps do not grow."""

import trio

import dsdb
from dsdb.sql.session.state.session_state import SessionState
from tests.sql.conformance import LocalDatabase

TABLES = """
CREATE SCHEMA s; CREATE TABLE t (id int, a int, b int); CREATE TABLE s.t (id int, c int, d int);
INSERT INTO t VALUES (1, 2, 3), (2, 1, 5); INSERT INTO s.t VALUES (1, 2, 6), (3, 4, 7)
"""
QUERIES = (
    "SELECT a FROM t WHERE a IN (SELECT c FROM s.t)",
    "SELECT a FROM (SELECT a FROM t) AS t",
    "SELECT a FROM t UNION SELECT c FROM s.t",
    "SELECT id, a FROM t JOIN s.t AS u USING (id)",
    "SELECT a, c FROM t NATURAL JOIN s.t AS u",
    "SELECT a AS b FROM t ORDER BY b",
    "SELECT y FROM t AS u (x, y)",
    "SELECT count(*) FROM t WHERE EXISTS (SELECT FROM s.t)",
    "SELECT to_json(t)::text AS j FROM t",
    "WITH t AS (SELECT a FROM t) SELECT a FROM t",
)
CHANGES = (
    "SELECT 1",
    "ALTER TABLE t ADD c int",
    "ALTER TABLE t RENAME a TO z; ALTER TABLE t ADD a int; ALTER TABLE t RENAME id TO key",
    "ALTER TABLE t RENAME TO u",
)


def test_a_shown_view_is_a_fixed_point() -> None:
    database, session = LocalDatabase(), SessionState()

    async def shown(view: str) -> tuple[str, list[str]]:
        [(_, [created]), (_, rows)] = await database.run(session, f"SHOW CREATE TABLE {view}; SELECT * FROM {view}")
        return str(created[-1]).removeprefix(f"CREATE VIEW {view}"), sorted(map(repr, rows))

    async def check() -> None:
        await database.found()
        await database.run(session, ";".join([TABLES, *(f"CREATE VIEW v{number} AS {query}" for number, query in enumerate(QUERIES))]))
        for change in CHANGES:
            await database.run(session, change)
            for number in range(len(QUERIES)):
                original = await shown(f"v{number}")
                await database.run(session, f"CREATE VIEW loaded {original[0]}")
                assert await shown("loaded") == original, change
                await database.run(session, "DROP VIEW loaded")

    try:
        trio.run(check)
    finally:
        database.close()


def test_a_view_keeps_its_named_windows_when_read_committed_binds_it_twice() -> None:
    query = "SELECT sum(a) OVER w AS s, min(a) OVER (w ROWS 1 PRECEDING) AS m FROM t WINDOW w AS (ORDER BY a)"
    with dsdb.connect(autocommit=True) as client:
        client.execute("SET isolation_mode = 'postgres'; SET default_transaction_isolation = 'read committed'")
        client.execute("CREATE TABLE t (a int)")
        client.execute(f"CREATE VIEW v AS {query}")
        [(text,)] = client.execute("SELECT pg_get_viewdef('v')").fetchall()
    assert "OVER w AS s" in text
    assert "OVER (w ROWS 1 PRECEDING)" in text
