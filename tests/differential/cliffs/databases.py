"""One dsdb node and one PostgreSQL with the same rows, and the comparison of a statement on both.

Invariants:
- A write is rolled back, so every statement meets the same rows.
"""

import enum
import hashlib
import re
import statistics
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any, NamedTuple

import psycopg
from psycopg.conninfo import conninfo_to_dict

from bench.everyday.replay import Statement, comparable
from bench.everyday.tools import execute
from bench.machine import precise_cpu_s
from dsdb.testing.node import Node
from tests.differential.cliffs.conditions import SETTING
from tests.differential.cliffs.rows_read import rows_read
from tests.differential.postgres import run_postgres

FACTOR, TIME_MS_MIN, ROWS_MIN = 10, 20, 1_000
"""A cliff costs more than so many times as much as in PostgreSQL, and more than so much processor time or so many rows."""
TIMED_RUNS = 5
"""The time of a slow statement is the median of so many runs.  The first plans it and fills caches, and any may meet background work."""
IDLE_SHARE, IDLE_LOOK_S, IDLE_LOOKS_MAX = 0.1, 0.1, 50
"""A server is idle if it uses less than this share of a processor for so long."""
RESULT_ROWS_MAX = 2_000
"""Statements that give or write more rows are left out: they take long, and both databases must read much."""
CLIFF, ANSWER, ERROR, TIMEOUT = "cliff", "other answer", "error", "timeout"
LARGE, INVALID = "too large", "refused by PostgreSQL"
_SETTINGS = (f"SET {SETTING} = '0'", "SET TimeZone = 'UTC'")
_POSTGRES_SETTINGS = ("SET max_parallel_workers_per_gather = 0", "SET jit = off", "SET random_page_cost = 1.1")
"""With the cost for solid-state disks, PostgreSQL uses indexes on small tables as it would on large ones."""
_PARAMETER = re.compile(r"\?\{(.*?)\}")
_WRITE = re.compile(r"\b(INSERT|UPDATE|DELETE|MERGE)\b", re.IGNORECASE)


class Measure(enum.Enum):
    """What a statement costs.  The rows that it reads are the same on every machine, but a large scan may be the quicker plan."""

    TIME = "time"
    ROWS = "rows"


class Verdict(NamedTuple):
    """The result of a comparison.  fault: of dsdb, or empty.  skipped: why dsdb did not get the statement."""

    fault: str = ""
    detail: str = ""
    skipped: str = ""


class _Run(NamedTuple):
    """One run of a statement.  rows: that it gave or wrote.  time_ms: of the server's processor."""

    answer: object
    rows: int
    time_ms: float


class _Session(NamedTuple):
    """A connection, and the process that serves it."""

    connection: psycopg.Connection
    pid: int

    def run(self, statement: Statement) -> _Run:
        """Raises psycopg.Error."""
        begun = precise_cpu_s(self.pid)
        with _run(self.connection, statement) as cursor:
            count, rows = cursor.rowcount, cursor.fetchall() if cursor.description else []
        time_ms = 1000 * (precise_cpu_s(self.pid) - begun)
        return _Run(comparable(statement.sql, count, rows), count, time_ms)

    def wait_until_idle(self) -> None:
        """Wait for the end of the server's background work, such as that after a large write was rolled back."""
        for _ in range(IDLE_LOOKS_MAX):
            begun = precise_cpu_s(self.pid)
            time.sleep(IDLE_LOOK_S)
            if precise_cpu_s(self.pid) - begun < IDLE_SHARE * IDLE_LOOK_S:
                return

    def median_ms(self, statement: Statement, first: _Run, limit_ms: float = 0.0) -> float:
        """Run a statement until it is clear on which side of a limit the median lies.  Raises psycopg.Error."""
        times = [first.time_ms]
        while max(above := sum(each > limit_ms for each in times), len(times) - above) <= TIMED_RUNS // 2:
            times.append(self.run(statement).time_ms)
        return statistics.median(times)


def bound(text: str) -> Statement:
    """Return a statement whose parameters are written `?{literal}`, in psycopg's form."""
    values = [_value(literal) for literal in _PARAMETER.findall(text)]
    return Statement(_PARAMETER.sub("%s", text.replace("%", "%%")), values, False) if values else Statement(text, None, False)


def _value(literal: str) -> object:
    if literal.startswith("ARRAY["):
        return [_value(item.strip()) for item in literal[6:-1].split(",")]
    type_, quote, text = literal.removesuffix("'").partition("'")
    if quote:
        return {"": str, "date": date.fromisoformat}.get(type_.strip(), datetime.fromisoformat)(text)
    return literal == "true" if literal in ("true", "false") else Decimal(literal) if "." in literal else int(literal)


class Databases:
    """Both servers, until a stack is closed.  store: the folder that keeps dsdb's rows for later searches.  Raises NoPostgresError."""

    def __init__(self, stack: ExitStack, measure: Measure, store: Path | None = None) -> None:
        self._stack, self._measure = stack, measure
        port = conninfo_to_dict(stack.enter_context(run_postgres(settings={"shared_buffers": "256MB"})))["port"]
        self.postgres_url = f"postgresql://postgres@127.0.0.1:{port}/postgres"
        self._store, self._node = store, Node(store and store / "node")
        stack.callback(self._node.kill)
        self._node.start()
        self._cost_max = self._time_ms_max = 0.0

    def load(self, script: Iterable[str], *, only_postgres: Iterable[str] = ()) -> None:
        """Run a script on both, unless dsdb's store has seen it, and then more on PostgreSQL."""
        shared = list(script)
        mark = self._store and self._store / hashlib.sha256("\n".join(shared).encode()).hexdigest()
        # A node that has just started plans its first statements without the stored statistics.
        ours = [each for each in shared if "ANALYZE" in each] if mark and mark.exists() else shared
        with ThreadPoolExecutor() as threads:
            list(threads.map(execute, (self._node.database.url, self.postgres_url), (ours, [*shared, *only_postgres])))
        if mark:
            mark.touch()

    def connect(self, cost_max: float, timeout_s: int) -> None:
        """Open the sessions.  cost_max: leave out the statements that PostgreSQL expects to cost more."""
        self._cost_max, self._time_ms_max = cost_max, 1000 * timeout_s / FACTOR
        ours, theirs = (
            self._stack.enter_context(psycopg.connect(url, autocommit=True, prepare_threshold=None))
            for url in (self._node.database.url, self.postgres_url)
        )
        settings = [*_SETTINGS, f"SET statement_timeout = '{timeout_s}s'"]
        ours.execute("; ".join(settings))
        theirs.execute("; ".join([*settings, *_POSTGRES_SETTINGS]))
        self._ours, self._theirs = _Session(ours, self._node.pid), _Session(theirs, theirs.info.backend_pid)

    def compare(self, statement: Statement, *, is_any_size: bool = False) -> Verdict:
        """Run a statement on both, and compare the answers and the costs."""
        try:
            if not is_any_size and self._is_large(_plan(self._theirs.connection, statement, "FORMAT JSON")):
                return Verdict(skipped=LARGE)
            theirs = self._theirs.run(statement)
        except psycopg.errors.QueryCanceled:
            return Verdict(skipped=LARGE)
        except psycopg.Error as error:
            return Verdict(skipped=INVALID, detail=str(error))
        # If PostgreSQL needs so long, dsdb's timeout would show no cliff.
        if not is_any_size and (theirs.rows > RESULT_ROWS_MAX or theirs.time_ms > self._time_ms_max):
            return Verdict(skipped=LARGE)
        try:
            if (ours := self._ours.run(statement)).answer != theirs.answer:
                return Verdict(ANSWER, _difference(ours.answer, theirs.answer))
            return self._by_time(statement, ours, theirs) if self._measure is Measure.TIME else self._by_rows(statement)
        except psycopg.errors.QueryCanceled:
            return Verdict(TIMEOUT, f"dsdb has not ended in time; PostgreSQL takes {theirs.time_ms:.1f} ms")
        except psycopg.Error as error:
            if self._ours.connection.broken:
                raise
            return Verdict(f"{ERROR} {error.sqlstate}", str(error).splitlines()[0])

    def _by_time(self, statement: Statement, ours: _Run, theirs: _Run) -> Verdict:
        our_ms, their_ms = ours.time_ms, theirs.time_ms
        if our_ms > TIME_MS_MIN:
            their_ms = self._theirs.median_ms(statement, theirs)
        if our_ms > max(FACTOR * their_ms, TIME_MS_MIN):
            our_ms = self._ours.median_ms(statement, ours, max(FACTOR * their_ms, TIME_MS_MIN))
        if our_ms > max(FACTOR * their_ms, TIME_MS_MIN):
            # Other processes, or a cache that fills, can slow several runs in a row.  So a second series must confirm the first.
            self._ours.wait_until_idle()
            our_ms = self._ours.median_ms(statement, self._ours.run(statement), max(FACTOR * their_ms, TIME_MS_MIN))
        is_cliff = our_ms > max(FACTOR * their_ms, TIME_MS_MIN)
        return Verdict(CLIFF if is_cliff else "", f"dsdb takes {our_ms:.1f} ms, PostgreSQL {their_ms:.1f}")

    def _by_rows(self, statement: Statement) -> Verdict:
        ours, theirs = (rows_read(_plan(each.connection, statement)) for each in (self._ours, self._theirs))
        is_cliff = ours.total() > max(FACTOR * theirs.total(), ROWS_MIN)
        return Verdict(CLIFF if is_cliff else "", f"dsdb reads {_spelled(ours)}; PostgreSQL {_spelled(theirs)}")

    def _is_large(self, plan: dict[str, Any]) -> bool:
        """Return whether an estimate is too large.  Even a write that is rolled back would change PostgreSQL's later plans."""
        rows_max = RESULT_ROWS_MAX // 4 if plan["Node Type"] == "ModifyTable" else 5 * RESULT_ROWS_MAX
        return bool(plan["Total Cost"] > self._cost_max or plan["Plan Rows"] > rows_max)

    def plans(self, statement: Statement) -> Iterator[str]:
        """Yield the lines of both plans."""
        for name, (connection, _) in (("dsdb", self._ours), ("PostgreSQL", self._theirs)):
            yield f"{name}:"
            try:
                with _run(connection, statement, "EXPLAIN (ANALYZE, TIMING OFF) ") as cursor:
                    yield from [f"  {line}" for (line,) in cursor]
            except psycopg.Error as error:
                yield f"  {error}"


@contextmanager
def _run(connection: psycopg.Connection, statement: Statement, prefix: str = "") -> Iterator[psycopg.Cursor]:
    with connection.transaction(force_rollback=True) if _WRITE.search(statement.sql) else nullcontext():
        yield connection.execute(prefix + statement.sql, statement.parameters)


def _plan(connection: psycopg.Connection, statement: Statement, options: str = "ANALYZE, TIMING OFF, FORMAT JSON") -> dict[str, Any]:
    with _run(connection, statement, f"EXPLAIN ({options}) ") as cursor:
        document = cursor.fetchall()[0][0]
    return document[0]["Plan"]


def _difference(ours: Any, theirs: Any) -> str:
    if isinstance(ours, int) or ours[0] != theirs[0]:
        counts = [each if isinstance(each, int) else each[0] for each in (ours, theirs)]
        return f"dsdb has {counts[0]} rows, PostgreSQL {counts[1]}"
    return next(f"dsdb has {left} where PostgreSQL has {right}" for left, right in zip(ours[1], theirs[1]) if left != right)


def _spelled(counts: Counter[str]) -> str:
    return ", ".join(f"{rows:,} of {table}" for table, rows in counts.most_common() if rows) or "nothing"
