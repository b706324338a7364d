"""Statements, jobs and outputs of every kind, whose sizes follow from the rows of the large table.

At LIMITS_ROWS, texts and parameters are about as large as the limits allow.  The disturbances of `bench.background` are cases too.
"""

import json
import time
import urllib.request
from collections.abc import Callable, Sequence

import psycopg

import dsdb
from bench.disturbances import DISTURBANCES, Database, Disturbance, new_join
from bench.stalls.nodes import PATIENCE_S, Nodes
from dsdb.driver.connection import Connection

LIMITS_ROWS = 1_000_000
VALUE_BYTES = 15 << 20
CONSOLE_QUERIES = (
    *(f"SELECT * FROM system.{name}" for name in ("nodes", "stores", "jobs", "events", "table_ranges", "ranges", "slow_statements")),
    *("SHOW CREATE TABLE loaded", "SELECT * FROM loaded"),
)
CATALOG_QUERIES = (
    *(f"SELECT * FROM information_schema.{name}" for name in ("tables", "columns", "key_column_usage", "referential_constraints")),
    *(f"SELECT * FROM pg_{name}" for name in ("class", "attribute", "proc", "type", "depend", "indexes", "stats", "settings")),
    *("SELECT pg_get_constraintdef(oid) FROM pg_constraint", "SHOW CREATE DATABASE", "SHOW TABLES", "SHOW RANGES"),
)
ROUTINE = """DO $$ DECLARE total BIGINT := 0; r RECORD; BEGIN
    FOR i IN 1..{rows} LOOP total := total + i; END LOOP;
    FOR r IN SELECT * FROM loaded LIMIT {rows} LOOP total := total + r.amount; END LOOP;
END $$"""
CORRELATED = """SELECT id FROM meters WHERE id NOT IN (SELECT m.id FROM meters m JOIN readings r ON r.meter = m.id
    AND r.at = (SELECT at FROM readings WHERE meter = m.id LIMIT 1))"""
WIDE_COLUMNS, WIDE_TYPES = 300, ("INT", "TEXT", "FLOAT8", "NUMERIC")


def _listed(text: str, count: int, separator: str = ", ") -> str:
    return separator.join([text.replace("#", str(number)) for number in range(count)])


def _connect(database: Database) -> Connection:
    return dsdb.connect(database.url.replace("postgresql:", "dsdb:"), autocommit=True)


def _form(limit: int, make: Callable[[int], str | tuple[str, Sequence[object]]]) -> Disturbance:
    """Return a case that sends a text through dsdb's driver.  make: takes a count, which is `limit` at LIMITS_ROWS."""

    def run(database: Database) -> None:
        made = make(max(2, min(limit, limit * database.rows // LIMITS_ROWS)))
        with _connect(database) as connection:
            connection.execute(*((made, ()) if isinstance(made, str) else made))

    return Disturbance("", run)


def _statements(*texts: str, after: tuple[str, ...] = ()) -> Disturbance:
    """Return a case that sends texts through psycopg.  They may name the rows, and a folder of the case's own."""

    def run(database: Database) -> None:
        folder = database.folder / str(time.monotonic_ns())
        database.run(*[text.format(rows=database.rows, folder=folder) for text in texts])

    return Disturbance("", run, after=after)


def _fetch_arrow(database: Database) -> None:
    with _connect(database) as connection:
        rows = connection.execute("SELECT * FROM loaded").fetch_arrow_table()
        connection.cursor().adbc_ingest("copied", rows)


def _fetch_binary(database: Database) -> None:
    with psycopg.connect(database.url) as connection:
        connection.execute("SELECT *, amount * 1.5, now(), ARRAY[id] FROM loaded WHERE id >= %s", [0], binary=True)


def _executemany(database: Database) -> None:
    rows = [(key, "name") for key in range(database.rows // 100)]
    with psycopg.connect(database.url) as connection:
        connection.cursor().executemany("INSERT INTO copied (id, v) VALUES (%s, %s)", rows)
    with _connect(database) as ours:
        ours.cursor().executemany("UPDATE copied SET v = ? WHERE id = ?", [row[::-1] for row in rows])


def _copy_wide(database: Database) -> None:
    """Load few rows, which take the transaction's buffer, and then many, which become blocks."""
    lines = [f"{key}" + f"\t{key % 97}" * WIDE_COLUMNS + "\n" for key in range(max(database.rows // 20, 500))]
    with psycopg.connect(database.url, autocommit=True) as connection:
        for some in (lines[:20], lines[20:]):
            with connection.cursor().copy("COPY wide FROM STDIN") as copy:
                copy.write("".join(some))
        for text in ("ANALYZE wide", "SELECT * FROM pg_stats", "SET executor = 'rows'"):
            connection.execute(text)
        with connection.cursor().copy("COPY wide TO STDOUT") as copy:
            list(copy)


def _changefeed(database: Database) -> None:
    folder = database.folder / str(time.monotonic_ns())
    database.run(f"CREATE CHANGEFEED feed FOR TABLE loaded INTO '{folder}'")
    _wait(lambda: any(folder.rglob("*.jsonl")))


def _tables(database: Database) -> None:
    columns = "id SERIAL PRIMARY KEY, code TEXT UNIQUE, parent INT REFERENCES j0, price NUMERIC CHECK (price > 0)"
    tables = [f"CREATE TABLE many.t{number} ({columns})" for number in range(database.rows // 2_000)]
    database.run("BEGIN", "CREATE SCHEMA many", *tables, "COMMIT", *CATALOG_QUERIES)
    DISTURBANCES["dump"].run(database)
    database.run("DROP SCHEMA many CASCADE")


def _partitions(database: Database) -> None:
    count = max(database.rows // 4_000, 2)
    parts = [f"CREATE TABLE p{at} PARTITION OF parted FOR VALUES WITH (MODULUS {count}, REMAINDER {at})" for at in range(count)]
    database.run("CREATE TABLE parted (id BIGINT PRIMARY KEY, v TEXT) PARTITION BY HASH (id)", *parts)
    database.run("INSERT INTO parted SELECT id, v FROM loaded", "SELECT * FROM parted WHERE v = ''", "DROP TABLE parted")


def _wait(is_done: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not is_done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"the case has not ended in {PATIENCE_S:.0f} s")
        time.sleep(0.2)


def _console(nodes: Nodes) -> None:
    url = f"http://{nodes.nodes[0].http_address}"
    headers = {"content-type": "application/json"}
    queries = [urllib.request.Request(f"{url}/console/sql", json.dumps({"sql": text}).encode(), headers) for text in CONSOLE_QUERIES]
    for request in (f"{url}/metrics", f"{url}/health", *queries):
        with urllib.request.urlopen(request, timeout=PATIENCE_S) as answer:
            answer.read()


def _add_nodes(nodes: Nodes) -> None:
    nodes.add()
    nodes.add()
    with _connect(nodes.database(0)) as connection:
        _wait(lambda: all(str(row[0]).count(",") >= 2 for row in connection.execute("SELECT replicas FROM system.ranges").fetchall()))


_COPIED = DISTURBANCES["copy-in"]
_VIEWS = "CREATE VIEW v0 AS SELECT * FROM j0; " + "".join(
    f"CREATE VIEW v{at + 1} AS SELECT j.* FROM v{at} v JOIN j{at + 1} j ON j.id = v.next; " for at in range(7)
)
_WIDE = ", ".join(f"c{at} {WIDE_TYPES[at % len(WIDE_TYPES)]}" for at in range(WIDE_COLUMNS))
FORMS = {
    "keys": _form(16_000, lambda count: (f"SELECT amount FROM j0 WHERE id IN ({_listed('?', count)})", [*range(count)])),
    "parameters": _form(16_000, lambda count: (f"SELECT id FROM j0 WHERE next IN ({_listed('?', count)})", [*range(count)])),
    "literals": _form(24_000, lambda count: f"SELECT id FROM j0 WHERE next IN ({_listed('#', count)})"),
    "array": _form(200_000, lambda count: ("SELECT id FROM j0 WHERE id = ANY (?)", [[*range(count)]])),
    "any-values": _form(8_000, lambda count: f"SELECT id FROM j0 WHERE next = ANY (VALUES {_listed('(#)', count)})"),
    "or": _form(2_000, lambda count: f"SELECT id FROM j0 WHERE {_listed('next = #', count, ' OR ')}"),
    "case": _form(8_000, lambda count: f"SELECT CASE next {_listed('WHEN # THEN #', count, ' ')} END FROM j0"),
    "columns": _form(1_600, lambda count: f"SELECT {_listed('next + #', count)} FROM j0"),
    "union": _form(100, lambda count: _listed("SELECT next + # FROM j0", count, " UNION ALL ")),
    "with": _form(400, lambda count: f"WITH {_listed('c# AS (SELECT # AS x)', count)} SELECT x FROM c0"),
    "values": _form(
        6_000, lambda count: (f"INSERT INTO copied (id, amount) VALUES {_listed('(? + 1, ?)', count)}", [*range(2 * count)])
    )._replace(before=_COPIED.before, after=_COPIED.after),
    "update-in": _form(8_000, lambda count: (f"UPDATE j1 SET amount = 0 WHERE next IN ({_listed('?', count)})", [*range(count)])),
    "script": _form(1_000, lambda count: _listed("SELECT next FROM j0 WHERE id = #", count, "; ")),
    "bytes": _form(VALUE_BYTES, lambda count: ("SELECT length(?), count(*) FROM j0", [b"\\x00" * (count // 4)])),
    "text": _form(VALUE_BYTES // 2, lambda count: ("SELECT length($1), md5($1), $1 LIKE '%b%'", ["a'" * count])),
    "regexp": _form(VALUE_BYTES // 40, lambda count: ("SELECT length(regexp_replace(?, 'a', 'b', 'g'))", ["ac" * count])),
}
"""Large texts and parameters, which do not read the large table."""
CASES = {
    **FORMS,
    # Planning.
    "new-joins": Disturbance("", lambda database: database.run(*[new_join(tables) for tables in range(2, 9)])),
    "views": _statements("SELECT * FROM v7 WHERE id = 1", "UPDATE j0 SET amount = 1 FROM v7 WHERE v7.id = 1 AND j0.id = v7.next")._replace(
        before=(_VIEWS,), after=("DROP VIEW v0 CASCADE",)
    ),
    # Queries and their output.
    "arrow": Disturbance("", _fetch_arrow, after=_COPIED.after),
    "binary": Disturbance("", _fetch_binary),
    "cursor": _statements("BEGIN", "DECLARE c SCROLL CURSOR FOR SELECT * FROM loaded", "FETCH 20000 c", "MOVE LAST c", "COMMIT"),
    "window": _statements("SELECT sum(r) FROM (SELECT rank() OVER (PARTITION BY amount ORDER BY v) FROM loaded) ranks(r)"),
    # The alias gives each size its own fingerprint.  Otherwise only the second would bind a shared plan, which would look like growth.
    "json": _statements("SELECT length(jsonb_agg(to_jsonb(l))::TEXT) AS of_{rows} FROM loaded l WHERE id < {rows} / 20"),
    "row-executor": _statements("SET executor = 'rows'", "SELECT v, count(*) FROM loaded WHERE id < {rows} / 5 GROUP BY 1 ORDER BY 2, 1"),
    "routine": _statements(ROUTINE.replace("{rows}", "{rows} / 10")),
    "lock-rows": _statements("BEGIN", "SELECT id FROM loaded WHERE id < {rows} / 10 FOR UPDATE", "COMMIT"),
    "correlated": _statements(
        "INSERT INTO readings SELECT n, n % 60 + 1, n FROM generate_series(1, least({rows}, 7200)) n",
        "ANALYZE readings",
        "BEGIN",
        "DELETE FROM readings WHERE id <= least({rows}, 7200) * 5 / 6",
        CORRELATED,
        after=("DROP TABLE meters, readings",),
    )._replace(
        before=(
            "CREATE TABLE meters (id INT PRIMARY KEY); INSERT INTO meters SELECT generate_series(1, 60)",
            "CREATE TABLE readings (id INT PRIMARY KEY, meter INT, at FLOAT8); CREATE INDEX ON readings (meter, at)",
        )
    ),
    # Writes and schema changes.
    "wide": Disturbance("", _copy_wide, (f"CREATE TABLE wide (id INT PRIMARY KEY, {_WIDE})",), ("DROP TABLE wide",)),
    "executemany": Disturbance("", _executemany, _COPIED.before, _COPIED.after),
    "upsert": _statements("INSERT INTO loaded SELECT * FROM loaded WHERE id < {rows} / 10 ON CONFLICT (id) DO UPDATE SET amount = 1"),
    "rollback": _statements("BEGIN", "UPDATE loaded SET amount = 2 WHERE id < {rows} / 10", "ROLLBACK"),
    "alter": _statements(
        "CREATE TABLE copied AS SELECT * FROM loaded",
        "ALTER TABLE copied ADD CHECK (amount >= 0), ADD FOREIGN KEY (id) REFERENCES loaded",
        "ALTER TABLE copied ALTER customer TYPE TEXT",
        "TRUNCATE copied",
        after=_COPIED.after,
    ),
    "tables": Disturbance("", _tables),
    "partitions": Disturbance("", _partitions),
    # Jobs.
    "changefeed": Disturbance("", _changefeed, after=("DROP CHANGEFEED feed",)),
    "restore": _statements(
        "BACKUP TABLE loaded INTO '{folder}'", "DROP TABLE loaded", "RESTORE TABLE loaded FROM LATEST IN '{folder}'", "SHOW CONSISTENCY"
    ),
    "merges": _statements(
        "CREATE TABLE copied (id INT PRIMARY KEY)",
        f"ALTER TABLE copied SPLIT AT VALUES {_listed('(#000)', 4)}",
        "INSERT INTO copied SELECT generate_series(1, {rows} / 20)",
        "ALTER TABLE copied UNSPLIT ALL",
        after=_COPIED.after,
    ),
    **{name: each for name, each in DISTURBANCES.items() if name != "joins"},
}
CLUSTER_CASES = {"console": _console, "snapshots": _add_nodes}
"""These come last.  The second adds two nodes."""
