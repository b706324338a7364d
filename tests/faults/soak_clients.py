"""The paced work of a soak, and the checks of its data.

Each transaction also writes its number into the table `ledger`, which the migrations change meanwhile.
Clients go on after the errors that faults cause.  Any other error is a fault of dsdb.
"""

import hashlib
import itertools
import random
import shutil
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

import psycopg

from bench.scale_out.load import BEGIN, COMMIT, POSTGRES_MODE, Transaction, with_literals
from bench.scale_out.tpcc import tpcc
from bench.scale_out.tpcc_tables import TABLES

TPCC = tpcc(warehouses=2)
BACKLOG = 50
"""Jobs that wait at any time."""
TAKE = "SELECT id FROM jobs WHERE state = 'ready' ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED"
DOCUMENTS, DOCUMENT_BYTES = 500, {2_000: 70, 20_000: 25, 200_000: 4.5, 2_000_000: 0.5}
"""The number of wide rows, and their sizes with weights."""
REVISE = """INSERT INTO documents VALUES ($1, 1, $2, $3) ON CONFLICT (id)
    DO UPDATE SET revision = documents.revision + 1, digest = excluded.digest, body = excluded.body RETURNING revision"""
CROWD = 100
"""Clients that overload a node."""
OWN_TABLES = (
    "CREATE TABLE jobs (id bigserial PRIMARY KEY, state text NOT NULL DEFAULT 'ready', payload text)",
    "CREATE INDEX ON jobs (id) WHERE state = 'ready'",
    "CREATE TABLE ledger (n bigint PRIMARY KEY)",
    "CREATE TABLE job_log (id bigint, is_done bool, PRIMARY KEY (id, is_done))",
    "CREATE TABLE documents (id uuid PRIMARY KEY, revision int NOT NULL, digest text NOT NULL UNIQUE, body text NOT NULL)",
    "CREATE TABLE revisions (id uuid, revision int, PRIMARY KEY (id, revision))",
)
COLUMNS = {text.split()[2]: "*" for text in (*TABLES, *OWN_TABLES) if text.startswith("CREATE TABLE")} | {"ledger": "n"}
"""Table → its published columns."""
CHECKS = TPCC.checks | {
    "a job either waits or is done": """SELECT id FROM (SELECT id, CASE WHEN is_done THEN -1 ELSE 1 END AS step FROM job_log
        UNION ALL SELECT id, -1 FROM jobs) AS steps GROUP BY id HAVING sum(step) <> 0""",
    "a document is whole and has its last revision": """SELECT id FROM documents
        FULL JOIN (SELECT id, count(*) AS logged FROM revisions GROUP BY id) AS log USING (id)
        WHERE revision IS DISTINCT FROM logged OR md5(body) <> digest""",
}
MIGRATION = (
    "ALTER TABLE ledger DROP COLUMN IF EXISTS extra",
    "ALTER TABLE ledger ADD extra int NOT NULL DEFAULT 1",
    "ALTER TABLE ledger ALTER extra TYPE bigint",
    "CREATE INDEX ON ledger (extra)",
    "BEGIN; ALTER TABLE ledger ADD CHECK (extra > 0); UPDATE ledger SET extra = 2 WHERE n % 100 = 0; COMMIT",
)
EXPECTED = ("08", "40", "53000", "53100", "55006", "57")
"""Beginnings of the SQLSTATEs that faults, overload and conflicts cause."""
SESSIONS, TEMPORARY_EVERY = 20, 4
"""Sessions of a round, and how often one has a temporary table."""

Connection = psycopg.Connection[tuple[Any, ...]]


def create_tables(conninfo: str, *, has_rows: bool) -> None:
    """Create all tables, in dsdb or in the subscriber."""
    with psycopg.connect(conninfo, autocommit=True) as connection:
        for text in (*(TPCC.set_up if has_rows else TABLES), *OWN_TABLES):
            connection.execute(text)
        if has_rows:
            connection.execute(f"INSERT INTO jobs (payload) SELECT 'first' FROM generate_series(1, {BACKLOG})")
            connection.execute("INSERT INTO job_log SELECT id, false FROM jobs")


def queue(_: random.Random) -> Transaction:
    """Add a job, and do the oldest free one."""
    yield BEGIN
    [[added]] = yield ("INSERT INTO jobs (payload) VALUES ('job') RETURNING id",)
    yield "INSERT INTO job_log VALUES ($1, false)", int(added)
    for [taken] in (yield (TAKE,)):
        yield "DELETE FROM jobs WHERE id = $1", int(taken)
        yield "INSERT INTO job_log VALUES ($1, true)", int(taken)
    yield COMMIT


def revise(chance: random.Random) -> Transaction:
    """Read a wide row with a random key, and replace it."""
    key, [size] = _md5(str(chance.randrange(DOCUMENTS))), chance.choices(list(DOCUMENT_BYTES), list(DOCUMENT_BYTES.values()))
    yield BEGIN
    for digest, body in (yield "SELECT digest, body FROM documents WHERE id = $1", key):
        assert _md5(body) == digest, f"document {key} is damaged"
    body = chance.randbytes(size // 2).hex()
    [[revision]] = yield REVISE, key, _md5(body), body
    yield "INSERT INTO revisions VALUES ($1, $2)", key, int(revision)
    yield COMMIT


def _md5(text: str) -> str:
    return hashlib.md5(text.encode()).hexdigest()


class Clients:
    """Threads that repeat steps, and what they have been told."""

    def __init__(self, backups: Path, seed: int) -> None:
        self._backups, self._chance = backups, random.Random(seed)
        self._stop = threading.Event()
        self._threads: list[threading.Thread] = []
        self._numbers = itertools.count()
        self._sent: set[int] = set()
        """Transactions whose COMMIT was sent."""
        self.acknowledged: list[int] = []
        self.latencies: dict[str, list[tuple[float, float]]] = defaultdict(list)
        """Kind of transaction → when each one ended, and its milliseconds."""
        self.steps, self.errors, self.faults = Counter[str](), Counter[str](), Counter[str]()
        """Completed steps by name, expected errors by SQLSTATE, and other errors by their text."""
        self.last_backup: tuple[Path, list[int]] | None = None
        """Its directory, and the transactions that were acknowledged before it began."""

    def start(self, step: Callable[[Connection], None], conninfo: Callable[[], str], pause_s: float) -> None:
        """Repeat a step in a new thread.  It keeps its session until an error."""
        self._threads.append(self._spawn(step, conninfo, pause_s, self._stop))

    def overload(self, conninfo: str, seconds: float, patience_s: float) -> None:
        """Let a crowd write wide rows without a pause.  Each of its clients must get an answer."""
        stop = threading.Event()
        crowd = [self._spawn(self.documents, lambda: conninfo, 0, stop) for _ in range(CROWD)]
        time.sleep(seconds)
        stop.set()
        self._join(crowd, patience_s)

    def stop(self, patience_s: float) -> None:
        """Let the threads finish their steps."""
        self._stop.set()
        self._join(self._threads, patience_s)

    def _spawn(self, step: Callable[[Connection], None], *arguments: object) -> threading.Thread:
        self.steps[step.__name__] += 0
        thread = threading.Thread(target=self._repeat, args=(step, *arguments), name=step.__name__, daemon=True)
        thread.start()
        return thread

    def _join(self, threads: list[threading.Thread], patience_s: float) -> None:
        deadline = time.monotonic() + patience_s
        for thread in threads:
            thread.join(max(deadline - time.monotonic(), 0))
            if thread.is_alive():
                self.faults[f"{thread.name}: no answer"] += 1

    def _repeat(self, step: Callable[[Connection], None], conninfo: Callable[[], str], pause_s: float, stop: threading.Event) -> None:
        while not stop.wait(min(pause_s, 5)):
            version = ""
            try:
                with psycopg.connect(conninfo(), autocommit=True, prepare_threshold=None) as connection:
                    [(version,)] = connection.execute("SELECT version()")
                    connection.execute(POSTGRES_MODE)
                    while not stop.is_set():
                        step(connection)
                        self.steps[step.__name__] += 1
                        stop.wait(pause_s)
            except Exception as error:  # the root of a thread: the run reports it
                if isinstance(error, psycopg.OperationalError) and (error.sqlstate or "08").startswith(EXPECTED):
                    self.errors[error.sqlstate or "connection"] += 1
                else:
                    fault = f"{step.__name__} at {version}: {error!r}"
                    if fault not in self.faults:
                        print(time.strftime("%T"), fault, flush=True)  # the run may last for hours yet
                    self.faults[fault] += 1

    def tpcc(self, connection: Connection) -> None:
        """Run a transaction of TPC-C."""
        self._transact(connection, self._chance.choices(list(TPCC.mix), list(TPCC.mix.values()))[0])

    def jobs(self, connection: Connection) -> None:
        """Run a transaction of the queue."""
        self._transact(connection, queue)

    def documents(self, connection: Connection) -> None:
        """Run a transaction on a wide row."""
        self._transact(connection, revise)

    def _transact(self, connection: Connection, kind: Callable[[random.Random], Transaction]) -> None:
        began, work = time.monotonic(), kind(self._chance)
        statement = next(work)
        while statement != COMMIT:
            cursor = connection.execute(with_literals(statement))
            try:
                statement = work.send([[str(value) for value in row] for row in cursor] if cursor.description else [])
            except StopIteration:
                return  # it has rolled back
        number = next(self._numbers)
        connection.execute(f"INSERT INTO ledger (n) VALUES ({number})")
        self._sent.add(number)
        connection.execute("COMMIT")
        self.acknowledged.append(number)
        self.latencies[kind.__name__].append((time.monotonic(), (time.monotonic() - began) * 1000))

    def migrations(self, connection: Connection) -> None:
        """Replace a column of the ledger, with its index and constraint."""
        for text in MIGRATION:
            connection.execute(text)

    def backups(self, connection: Connection) -> None:
        """Make a full and an incremental backup, and delete those before."""
        directory, former = self._backups / str(next(self._numbers)), self.last_backup
        for how in ("", "INCREMENTAL"):
            before = self.acknowledged.copy()
            connection.execute(f"BACKUP DATABASE defaultdb INTO '{directory}' {how}")
            self.last_backup = directory, before
        if former is not None:
            shutil.rmtree(former[0])

    def rounds(self, connection: Connection) -> None:
        """Open short sessions at one node, some with a temporary table, and use a database that is then dropped."""
        dsn = f"{connection.info.dsn} host={connection.info.host} port={connection.info.port}"
        connection.execute("DROP DATABASE IF EXISTS scratch WITH (FORCE)")
        connection.execute("CREATE DATABASE scratch")
        for number in range(SESSIONS):
            with psycopg.connect(dsn, dbname="scratch", autocommit=True) as session:
                if number % TEMPORARY_EVERY == 0:
                    session.execute(f"CREATE {'TEMPORARY' if number else ''} TABLE notes (id serial PRIMARY KEY, note text)")
                session.execute("INSERT INTO notes (note) VALUES ('a')")
                session.execute("SELECT count(*) FROM pg_class JOIN pg_attribute ON attrelid = pg_class.oid WHERE relname = 'notes'")

    def check(self, conninfo: str, acknowledged: list[int]) -> list[str]:
        """Return what is wrong with a database that must have these transactions."""
        with psycopg.connect(conninfo, autocommit=True) as connection:
            found = {number for (number,) in connection.execute("SELECT n FROM ledger")}
            wrong = {f"it is not true that {condition}": connection.execute(query).fetchall() for condition, query in CHECKS.items()}
        ledger = {"lost transactions": sorted(set(acknowledged) - found), "transactions without a COMMIT": sorted(found - self._sent)}
        return [f"{what}: {len(items)}, such as {items[:5]}" for what, items in (wrong | ledger).items() if items]
