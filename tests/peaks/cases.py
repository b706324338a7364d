"""Every kind of statement and job, over a table `t` with random keys.  A case that changes rows works on `c`, with the same columns."""

import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import numpy as np
import psycopg
import pyarrow as pa
import pyarrow.parquet as pq

import dsdb
from dsdb.driver.connection import Connection

COLUMNS = "id uuid PRIMARY KEY, n int, k int, doc text"
SHAPES: dict[str, tuple[int, ...]] = {"wide": (100_000,), "skewed": (2_000,) * 19 + (250_000,), "narrow": (100,)}
"""The lengths of `doc`, each for an equal share of the rows.  Long ones are adjacent in the order of loading and of `n`."""
WAIT_S = 120


class Scene:
    """A database whose table has about so many bytes."""

    def __init__(self, address: str, directory: Path, shape: str, size: int, replicas: int) -> None:
        self.replicas = replicas
        self.name, self._lengths = f"{shape}_{size}", SHAPES[shape]
        self.width = sum(self._lengths) // len(self._lengths)
        self.rows, self.folder = size // (self.width + 28), directory / self.name
        host, port = address.split(":")
        self.conninfo = f"host={host} port={port} user=root dbname={self.name} sslmode=disable"
        self._address = address
        with self.connect("defaultdb") as first:
            first.execute(f"CREATE DATABASE {self.name}")
        self.native = self.connect(self.name)
        self.run(f"CREATE TABLE t ({COLUMNS}, UNIQUE (n))")
        self.ingest("t")
        self.run("ANALYZE t")

    def connect(self, database: str) -> Connection:
        return dsdb.connect(f"dsdb://{self._address}/{database}", autocommit=True)

    def batches(self, repeats: int = 16) -> Iterator[pa.RecordBatch]:
        chance, step = np.random.default_rng(self.rows), (1 << 20) // self.width
        for begin in range(0, self.rows, step):
            numbers = np.arange(begin, min(begin + step, self.rows))
            ends = np.append(0, np.array(self._lengths)[numbers * len(self._lengths) // self.rows].cumsum()).astype(np.int32)
            # Repeated pieces spare the disk, and take as much memory.
            letters = np.tile(chance.integers(ord("a"), ord("z"), (ends[-1] // 512 + 1, 512 // repeats), np.uint8), repeats)
            docs = pa.StringArray.from_buffers(len(numbers), pa.py_buffer(ends), pa.py_buffer(letters))
            ids = pa.Array.from_buffers(pa.uuid(), len(numbers), [None, pa.py_buffer(chance.bytes(16 * len(numbers)))])
            yield pa.record_batch({"id": ids, "n": numbers, "k": chance.integers(0, self.rows, len(numbers)), "doc": docs})

    def ingest(self, table: str = "c", repeats: int = 16) -> None:
        reader = pa.RecordBatchReader.from_batches(next(self.batches()).schema, self.batches(repeats))
        self.native.cursor().adbc_ingest(table, reader, mode="append")

    def statements(self, script: str) -> list[str]:
        return [*filter(None, script.format_map(vars(self)).split("; "))]

    def run(self, script: "str | Callable[[Scene], None]") -> None:
        """Call a function, or run statements and read their rows."""
        if callable(script):
            script(self)
            return
        for statement in self.statements(script):
            cursor = self.native.execute(statement)
            for _ in cursor.fetch_record_batch() if cursor.description else ():
                pass


class Case(NamedTuple):
    """Only `measured` counts.  fills_duckdb: DuckDB may use all its memory, which takes a larger table."""

    measured: str | Callable[[Scene], None]
    before: str | Callable[[Scene], None] = ""
    fills_duckdb: bool = False


def _wait_for(is_done: Callable[[], object]) -> None:
    end = time.monotonic() + WAIT_S
    while not is_done():
        if time.monotonic() > end:
            raise TimeoutError("the job does not end")
        time.sleep(0.3)


def _copy_from(scene: Scene) -> None:
    with psycopg.connect(scene.conninfo) as connection, connection.cursor().copy("COPY c FROM STDIN") as copy:
        for batch in scene.batches():
            rows = zip(*[each.to_pylist() for each in (batch["id"].storage, *batch.columns[1:])])
            copy.write("".join([f"{uuid.UUID(bytes=key)}\t{n}\t{k}\t{doc}\n" for key, n, k, doc in rows]))


def _copy_to(scene: Scene) -> None:
    with psycopg.connect(scene.conninfo) as connection, connection.cursor().copy("COPY t TO STDOUT") as copy:
        assert sum(1 for _ in copy) == scene.rows


def _over_postgres(script: str) -> Callable[[Scene], None]:
    def run(scene: Scene) -> None:
        with psycopg.connect(scene.conninfo, autocommit=True) as connection:
            for statement in scene.statements(script):
                connection.execute(statement)

    return run


def _rows_in(file: Path) -> int:
    return pq.read_metadata(file).num_rows if file.suffix == ".parquet" else file.read_bytes().count(b"\n")


def _feed(format_: str) -> Callable[[Scene], None]:
    def run(scene: Scene) -> None:
        scene.run(f"CREATE CHANGEFEED f FOR TABLE t INTO '{{folder}}' WITH (format '{format_}')")
        try:
            _wait_for(lambda: sum(map(_rows_in, scene.folder.glob(f"*.{format_}"))) == scene.rows)
        finally:
            scene.run("DROP CHANGEFEED f")

    return run


def _subscribe(scene: Scene) -> None:
    """Copy a table, and stream one transaction that changes all its rows."""
    with scene.connect("other") as other:
        other.execute(f"CREATE TABLE c ({COLUMNS})")
        other.execute(f"CREATE SUBSCRIPTION s CONNECTION '{scene.conninfo}' PUBLICATION p")
        try:
            _wait_for(lambda: other.execute("SELECT count(*) FROM c").fetchone() == (scene.rows,))
            scene.run("UPDATE c SET k = -1")
            _wait_for(lambda: other.execute("SELECT k FROM c ORDER BY id LIMIT 1").fetchone() == (-1,))
        finally:
            other.execute("DROP SUBSCRIPTION s")


def _replicate(scene: Scene, replicas: int) -> None:
    scene.run(f"ALTER TABLE c CONFIGURE PLACEMENT (replicas = {replicas})")

    def counts() -> set[int]:
        found = scene.native.execute("SHOW RANGES FROM TABLE c").fetch_arrow_table()
        return {len(str(each).split(",")) for each in found["replicas"].to_pylist()}

    _wait_for(lambda: counts() == {replicas})


def _load_one_replica(scene: Scene) -> None:
    scene.run(EMPTY)
    _replicate(scene, 1)
    scene.ingest(repeats=1)  # Raft snapshots carry compressed values


EMPTY = f"CREATE TABLE c ({COLUMNS})"
FULL = f"{EMPTY}; INSERT INTO c SELECT * FROM t; ANALYZE c"
TIDY = "RESET ALL; DROP PUBLICATION IF EXISTS p; DROP TABLE IF EXISTS c, d; DROP DATABASE IF EXISTS other"
_BACKUP = "BACKUP DATABASE {name} INTO '{folder}'"
_CURSOR = "BEGIN; DECLARE r SCROLL CURSOR WITH HOLD FOR SELECT * FROM t; COMMIT; FETCH ALL FROM r; FETCH BACKWARD ALL FROM r; CLOSE r"
_TRIGGER = (
    "CREATE OR REPLACE FUNCTION same() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW;END'; "
    "CREATE TRIGGER same BEFORE INSERT OR UPDATE ON c FOR EACH ROW EXECUTE FUNCTION same()"
)
_PARENTS = "CREATE TABLE d (n int PRIMARY KEY); INSERT INTO d SELECT n FROM t"
_REFERS = "ALTER TABLE c ADD FOREIGN KEY (k) REFERENCES d"
_MANY_COLUMNS = "ALTER TABLE c " + ", ".join([f"ADD c{number} int8" for number in range(30)])
_QUERIES = {
    "sort": "SELECT * FROM t ORDER BY k",
    "sort with offset": "SELECT * FROM t ORDER BY k LIMIT 20 OFFSET {rows} * 4 / 5",
    "sort by size": "SELECT * FROM t ORDER BY length(doc), k",
    "sort by value": "SELECT * FROM t ORDER BY doc",
    "sort computed": "SELECT id, doc || 'x' FROM t ORDER BY k",
    "join": "SELECT * FROM t a LEFT JOIN t b ON a.k = b.n + 1",
    "join and sum": "SELECT sum(length(a.doc) + length(b.doc)) FROM t a JOIN t b ON a.k + 1 = b.n + 1",
    "aggregate": "SELECT k % 7, max(doc), sum(length(doc)) FROM t GROUP BY 1",
    "group": "SELECT a.*, count(*) FROM t a JOIN t b ON a.k = b.k GROUP BY a.id",
    "distinct": "SELECT DISTINCT k, doc FROM t",
    "window": "SELECT *, rank() OVER (PARTITION BY k % 7 ORDER BY n) FROM t",
    "union": "WITH w AS MATERIALIZED (SELECT k, doc FROM t) SELECT * FROM w UNION ALL SELECT * FROM w WHERE k < 9 ORDER BY k",
}

CASES = {
    "copy from": Case(_copy_from, EMPTY),
    "analyze": Case("ANALYZE t"),
    "analyze single rows": Case("ANALYZE c", f"{EMPTY}; {_TRIGGER}; INSERT INTO c SELECT * FROM t"),
    **{name: Case(query, fills_duckdb=True) for name, query in _QUERIES.items()},
    "result": Case("SELECT * FROM t WHERE k >= 0"),
    "result over postgres": Case(_over_postgres("SELECT * FROM t")),
    "cursor": Case(_CURSOR),
    "cursor over postgres": Case(_over_postgres(_CURSOR)),
    "copy to": Case(_copy_to),
    "scan by rows": Case("SELECT * FROM t", "SET executor = 'rows'"),
    # With bounds that it knows, the planner would scan the table and sort.
    "lookups": Case(
        "SELECT * FROM t WHERE n BETWEEN (SELECT min(n) FROM t) AND (SELECT max(n) FROM t) ORDER BY n", "SET executor = 'rows'"
    ),
    "lookup join": Case(
        "SELECT * FROM generate_series(0, {rows}) g, LATERAL (SELECT * FROM t WHERE n = g LIMIT 1) q", "SET executor = 'rows'"
    ),
    "loop": Case("DO 'DECLARE r record;BEGIN FOR r IN SELECT * FROM t LOOP NULL;END LOOP;END'"),
    "ingest": Case(Scene.ingest, f"{EMPTY}; CREATE INDEX ON c (k); CREATE INDEX ON c (n)"),
    "ingest with foreign key": Case(Scene.ingest, f"{EMPTY}; {_MANY_COLUMNS}; {_PARENTS}; ALTER TABLE c ADD FOREIGN KEY (n) REFERENCES d"),
    "ingest with deferred key": Case(
        Scene.ingest, f"{EMPTY}; {_PARENTS}; ALTER TABLE c ADD FOREIGN KEY (n) REFERENCES d INITIALLY DEFERRED"
    ),
    "insert select": Case("INSERT INTO c SELECT * FROM t", EMPTY),
    # DuckDB makes 2,048 values at a time, within its memory.
    "insert generated": Case(
        "INSERT INTO c SELECT gen_random_uuid(), g, g, repeat(md5(g::text), {width} / 32) FROM generate_series(1, {rows}) g",
        EMPTY,
        fills_duckdb=True,
    ),
    "create table as": Case("CREATE TABLE c AS SELECT * FROM t"),
    "upsert": Case("INSERT INTO c SELECT id, n, k, '' FROM t ON CONFLICT (id) DO UPDATE SET k = 0", FULL),
    "merge": Case("MERGE INTO c USING t ON c.id = t.id WHEN MATCHED THEN UPDATE SET doc = t.doc", FULL, fills_duckdb=True),
    "update": Case("UPDATE c SET doc = doc || 'x'", FULL),
    "update keys": Case("UPDATE c SET id = gen_random_uuid()", FULL),
    "update lengthens": Case("UPDATE c SET doc = repeat(md5(n::text), {width} / 32)", f"{EMPTY}; INSERT INTO c SELECT id, n, k FROM t"),
    "update with locks": Case("BEGIN ISOLATION LEVEL READ COMMITTED; UPDATE c SET k = k + 1; COMMIT", FULL),
    "update with trigger": Case("UPDATE c SET k = k + 1", f"{FULL}; {_TRIGGER}"),
    "delete": Case("DELETE FROM c WHERE k >= 0", FULL),
    "cascade": Case("DELETE FROM d", f"{FULL}; {_PARENTS}; {_REFERS} ON DELETE CASCADE NOT VALID", True),
    "cascade from one row": Case(
        "DELETE FROM d WHERE n = 0",
        f"{EMPTY}; INSERT INTO c SELECT id, n, 0, doc FROM t; {_PARENTS}; {_REFERS} ON DELETE CASCADE NOT VALID",
        True,
    ),
    "delete with deferred key": Case("DELETE FROM d", f"{EMPTY}; {_PARENTS}; {_REFERS} INITIALLY DEFERRED"),
    "upsert with trigger and foreign key": Case(
        "INSERT INTO c SELECT * FROM t ON CONFLICT (id) DO UPDATE SET k = 0", f"{EMPTY}; {_PARENTS}; {_REFERS}; {_TRIGGER}"
    ),
    "index": Case("CREATE INDEX ON c (md5(doc))", FULL),
    "covering index": Case("CREATE INDEX ON c (k) INCLUDE (doc)", FULL),
    "constraints": Case("ALTER TABLE c ADD CHECK (doc <> ''), ADD FOREIGN KEY (id) REFERENCES t", FULL),
    "add column": Case("ALTER TABLE c ADD r float8 DEFAULT random()", FULL),
    "rewrite": Case("ALTER TABLE c ALTER id TYPE text", FULL),
    "backup": Case(_BACKUP),
    "incremental backup": Case(f"{_BACKUP} INCREMENTAL", f"{EMPTY}; {_BACKUP}; INSERT INTO c SELECT * FROM t"),
    "restore": Case("RESTORE FROM '{folder}' INTO other", _BACKUP),
    "clone": Case("CREATE DATABASE other TEMPLATE {name}"),
    "snapshot": Case(lambda scene: _replicate(scene, scene.replicas), _load_one_replica),
    "feed of json": Case(_feed("jsonl")),
    "feed of parquet": Case(_feed("parquet")),
    "subscription": Case(_subscribe, f"{FULL}; CREATE PUBLICATION p FOR TABLE c; CREATE DATABASE other"),
}
