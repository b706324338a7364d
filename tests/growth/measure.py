"""Runs nested forms on an embedded node, and checks how they grow.

The node is in a process of its own, with limits on memory and processor time.  Work that doubles with each of 40 levels reaches any
limit, also where nothing can count it, as inside DuckDB.
"""

import multiprocessing
import os
import resource
import signal
import threading
import time
from concurrent.futures import ProcessPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from functools import cache
from typing import Any, NamedTuple

import dsdb
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.storage.python_source import Source
from tests.growth.forms import SCHEMA, WAYS, Form, column_of

GROWTH_MAX = 3
"""Twice the depth may give so many times the text, and SLACK_CHARS more."""
CASES_PER_PROCESS = 200
"""Then a new node begins, before its caches reach the limit of memory."""
SLACK_CHARS = 10_000
PROCESSOR_SECONDS_MAX = 60
"""The slowest linear forms, such as BETWEEN SYMMETRIC of jsonb, take DuckDB a quarter of a second for each level."""
WAITING_SECONDS_MAX = 300
MEMORY_KIB_MAX = 1 << 20
"""Growth of the resident memory.  A limit on the address space would also count what allocators only reserve."""
_printed: list[int] = []
_generated: list[int] = []
"""The length of each text for DuckDB, and of each generated function."""


class Run(NamedTuple):
    """answer: the rows of a query, or its SQLSTATE.  used_duckdb: false also if the setting asked for it in vain."""

    answer: object
    chars: int
    used_duckdb: bool = False


def _watch_memory() -> None:
    limit = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss + MEMORY_KIB_MAX
    while resource.getrusage(resource.RUSAGE_SELF).ru_maxrss < limit:
        time.sleep(0.05)
    os._exit(1)


@cache
def _connection() -> Any:
    threading.Thread(target=_watch_memory, daemon=True).start()
    run, function = DuckdbRunner.run, Source.function
    DuckdbRunner.run = lambda duckdb, sql, *rest, **options: _printed.append(len(sql)) or run(duckdb, sql, *rest, **options)
    Source.function = lambda source: _generated.append(sum(len(line.strip()) for line in source._lines)) or function(source)
    connection = dsdb.connect()
    for statement in SCHEMA:
        connection.execute(statement)
    connection.commit()
    return connection


def _runs(statements: list[str]) -> dict[str, Run]:
    """Run some definitions, and a query on each executor."""
    connection, runs = _connection(), {}
    try:
        for statement in [*statements[:-1], "SAVEPOINT defined"]:
            connection.execute(statement)
        for executor in ("rows", "engine"):
            connection.execute(f"SET LOCAL executor = '{executor}'")
            _printed.clear()
            _generated.clear()
            try:
                answer = connection.execute(statements[-1]).fetchall()
            except dsdb.Error as error:
                answer = error.sqlstate
            runs[executor] = Run(answer, sum(_printed) + sum(_generated), bool(_printed))
            connection.execute("ROLLBACK TO defined")
    except dsdb.Error as error:
        runs = dict.fromkeys(("rows", "engine"), Run(error.sqlstate, 0))
    connection.rollback()
    return runs


def _nestable(form: Form, way: str) -> Form | None:
    """Return a form that fits its own hole, and whose values stay short; None if it is no valid SQL."""
    once, value = form.nested(1), column_of(form.code)
    types = _answer(f"SELECT pg_typeof({once}) = pg_typeof({value}) FROM t WHERE k = 2")
    if isinstance(types, str):
        return None
    used = form if way in ("output", "condition", "group") else form.repeating()
    first, second = [f"coalesce(length(({used.nested(depth)})::text), 0)" for depth in (1, 2)]
    is_closed = types == [(True,)] and _answer(f"SELECT {second} <= {first} + 1 FROM t WHERE k = 1") == [(True,)]
    return form if is_closed else form.with_own_type()


def _answer(query: str) -> object:
    try:
        return _connection().execute(query).fetchall()
    except dsdb.Error as error:
        return error.sqlstate
    finally:
        _connection().rollback()


def _fault(given: Form, way: str) -> str | None:
    _connection()
    signal.setitimer(signal.ITIMER_PROF, PROCESSOR_SECONDS_MAX)  # the signal ends the process
    signal.alarm(WAITING_SECONDS_MAX)
    fault = None if (form := _nestable(given, way)) is None else _growth_fault(form, way)
    if _answer("SELECT 1") != [(1,)]:
        os._exit(1)
    signal.alarm(0)
    return fault


def _growth_fault(form: Form, way: str) -> str | None:
    half, whole = [_runs(WAYS[way](form, depth)) for depth in (form.depth // 2, form.depth)]
    for executor, (answer, chars, used_duckdb) in whole.items():
        # Functions that are nested too deep to be inlined move the query to the row executor, whose code is longer than SQL.
        before = half["rows" if half[executor].used_duckdb and not used_duckdb else executor].chars
        if chars > GROWTH_MAX * before + SLACK_CHARS:
            return f"{executor}: the text grows from {before} to {chars} characters"
        if isinstance(answer, str) and not answer.startswith("22") and answer != _runs(WAYS[way](form, 1))[executor].answer:
            return f"{executor}: {answer}"
    by_rows, by_duckdb = whole["rows"].answer, whole["engine"].answer
    if by_rows != by_duckdb and isinstance(by_rows, list) and isinstance(by_duckdb, list):
        return f"the answers differ: {by_rows} and {by_duckdb}"
    return None


class Checker:
    """Owns the process of the node, and replaces it after it has reached a limit."""

    def __init__(self) -> None:
        self._pool: ProcessPoolExecutor | None = None
        self._count = 0

    def fault(self, form: Form, way: str) -> str | None:
        """Return what is wrong with a form that is nested in one of the WAYS; None if nothing is."""
        if self._count % CASES_PER_PROCESS == 0:
            self.close()
        self._pool = self._pool or ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))
        self._count += 1
        try:
            return self._pool.submit(_fault, form, way).result()
        except BrokenProcessPool:
            self._pool.shutdown()
            self._pool = None
            return "the node stopped, or reached its limit of processor time or memory"

    def close(self) -> None:
        if self._pool is not None:
            self._pool.submit(_close).result()
            self._pool.shutdown()
            self._pool = None


def _close() -> None:
    _connection().close()
