"""One dsdb node and one PostgreSQL with the same rows, and the comparison of a statement on both.

Invariants:
- A write is rolled back, so every statement meets the same rows.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from datetime import date, datetime
from decimal import Decimal
from typing import Any, NamedTuple

import psycopg
from psycopg.conninfo import conninfo_to_dict

from bench.everyday.replay import Statement, comparable
from bench.everyday.tools import execute
from dsdb.testing import Server
from tests.differential.cliffs.conditions import SETTING
from tests.differential.cliffs.rows_read import rows_read
from tests.differential.postgres import run_postgres

FACTOR, ROWS_MIN = 10, 1_000
"""A cliff reads more than so many times PostgreSQL's rows, and more than so many rows."""
RESULT_ROWS_MAX = 2_000
"""Statements that give or write more rows are left out: they take long, and both databases must read much."""
CLIFF, ANSWER, ERROR, TIMEOUT = "cliff", "other answer", "error", "timeout"
LARGE, INVALID = "too large", "refused by PostgreSQL"
_SETTINGS = (f"SET {SETTING} = '0'", "SET TimeZone = 'UTC'")
_POSTGRES_SETTINGS = ("SET max_parallel_workers_per_gather = 0", "SET jit = off", "SET random_page_cost = 1.1")
"""With the cost for solid-state disks, PostgreSQL uses indexes on small tables as it would on large ones."""
_PARAMETER = re.compile(r"\?\{(.*?)\}")
_WRITE = re.compile(r"\b(INSERT|UPDATE|DELETE|MERGE)\b", re.IGNORECASE)


class Verdict(NamedTuple):
    """The result of a comparison.  fault: of dsdb, or empty.  skipped: why dsdb did not get the statement."""

    fault: str = ""
    detail: str = ""
    skipped: str = ""
    ours: int = 0
    theirs: int = 0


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
    """Both servers, until a stack is closed.  Raises NoPostgresError."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        port = conninfo_to_dict(stack.enter_context(run_postgres()))["port"]
        self.postgres_url = f"postgresql://postgres@127.0.0.1:{port}/postgres"
        self._our_url = stack.enter_context(Server()).url
        self._cost_max = 0.0

    def load(self, script: Iterable[str], *, only_postgres: Iterable[str] = ()) -> None:
        """Run a script on both, and then more on PostgreSQL."""
        shared = list(script)
        with ThreadPoolExecutor() as threads:
            list(threads.map(execute, (self._our_url, self.postgres_url), (shared, [*shared, *only_postgres])))

    def connect(self, cost_max: float, timeout_s: int) -> None:
        """Open the sessions.  cost_max: leave out the statements that PostgreSQL expects to cost more."""
        self._cost_max = cost_max
        self._ours, self._theirs = (
            self._stack.enter_context(psycopg.connect(url, autocommit=True, prepare_threshold=None))
            for url in (self._our_url, self.postgres_url)
        )
        settings = [*_SETTINGS, f"SET statement_timeout = '{timeout_s}s'"]
        self._ours.execute("; ".join(settings))
        self._theirs.execute("; ".join([*settings, *_POSTGRES_SETTINGS]))

    def compare(self, statement: Statement, *, checks_answer: bool = True, is_any_size: bool = False) -> Verdict:
        """Run a statement on both, and compare the answers and the rows read."""
        try:
            if not is_any_size and self._is_large(_plan(self._theirs, statement, "FORMAT JSON")):
                return Verdict(skipped=LARGE)
            plan = _plan(self._theirs, statement)
            if not is_any_size and plan["Actual Rows"] > RESULT_ROWS_MAX:
                return Verdict(skipped=LARGE)
            expected = _answer(self._theirs, statement) if checks_answer else None
        except psycopg.errors.QueryCanceled:
            return Verdict(skipped=LARGE)
        except psycopg.Error as error:
            return Verdict(skipped=INVALID, detail=str(error))
        theirs = rows_read(plan)
        try:
            if checks_answer and (answer := _answer(self._ours, statement)) != expected:
                return Verdict(ANSWER, _difference(answer, expected))
            ours = rows_read(_plan(self._ours, statement))
        except psycopg.errors.QueryCanceled:
            return Verdict(TIMEOUT, f"dsdb has not ended in time; PostgreSQL reads {_spelled(theirs)}")
        except psycopg.Error as error:
            if self._ours.broken:
                raise
            return Verdict(f"{ERROR} {error.sqlstate}", str(error).splitlines()[0])
        is_cliff = ours.total() > max(FACTOR * theirs.total(), ROWS_MIN)
        detail = f"dsdb reads {_spelled(ours)}; PostgreSQL {_spelled(theirs)}"
        return Verdict(CLIFF if is_cliff else "", detail, ours=ours.total(), theirs=theirs.total())

    def _is_large(self, plan: dict[str, Any]) -> bool:
        """Return whether an estimate is too large.  Even a write that is rolled back would change PostgreSQL's later plans."""
        rows_max = RESULT_ROWS_MAX // 4 if plan["Node Type"] == "ModifyTable" else 5 * RESULT_ROWS_MAX
        return bool(plan["Total Cost"] > self._cost_max or plan["Plan Rows"] > rows_max)

    def plans(self, statement: Statement) -> Iterator[str]:
        """Yield the lines of both plans."""
        for name, connection in (("dsdb", self._ours), ("PostgreSQL", self._theirs)):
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


def _answer(connection: psycopg.Connection, statement: Statement) -> object:
    with _run(connection, statement) as cursor:
        return comparable(statement.sql, cursor.rowcount, cursor.fetchall() if cursor.description else [])


def _difference(ours: Any, theirs: Any) -> str:
    if isinstance(ours, int) or ours[0] != theirs[0]:
        counts = [each if isinstance(each, int) else each[0] for each in (ours, theirs)]
        return f"dsdb has {counts[0]} rows, PostgreSQL {counts[1]}"
    return next(f"dsdb has {left} where PostgreSQL has {right}" for left, right in zip(ours[1], theirs[1]) if left != right)


def _spelled(counts: Counter[str]) -> str:
    return ", ".join(f"{rows:,} of {table}" for table, rows in counts.most_common() if rows) or "nothing"
