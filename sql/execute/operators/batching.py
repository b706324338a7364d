"""Runs an inner plan for many outer rows in lockstep, so that all runs share their requests.

    run for row 1 ─ get(a) ─┐                 ┌─ scan(…) ─┐
    run for row 2 ─ get(b) ─┼─ get(a, b, c) ──┼─ scan(…) ─┼─ scan_many(…) ─▶ …
    run for row 3 ─ get(c) ─┘                 └─ done

Each run is a coroutine that stops at its next read.  When all have stopped, one request for each range answers them.  This turns any
nested loop or correlated sub-query into a batched lookup, whatever its plan is.  Calls of a function of plpyarrow are shared alike.

Invariants:
- Runs take turns only at their reads.  So whatever else they await, such as the engine, sees an ordinary task.
- The runs have no effects, because their order is not that of their rows.
"""

import types
from collections.abc import Awaitable, Callable, Coroutine, Generator, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, TypeVar, cast

import msgspec

from dsdb.sql.duckdb.engine.python_vectors import call_for_rows
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.ports.transactions import SpanScan
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.sql.table.table_rows import Row

RUNS_MAX = 64
"""Runs that are in lockstep."""
CALLS_MAX = 512
"""The same for runs that only call functions."""

_GET, _SCAN = "get", "scan"

T = TypeVar("T")


class _Read(msgspec.Struct):
    """kind: _GET for keys, _SCAN for spans, or the function for rows of arguments."""

    kind: str | VectorFunction
    items: Sequence[Any]


class _Dropped(BaseException):
    """Ends a run after another has failed."""


@types.coroutine
def suspend(message: object) -> Generator[object, Any, Any]:
    """Pass a message to the driver of the coroutine, and return the answer."""
    return (yield message)


class _BatchedReader:
    """Implements `Reader` for runs that are in lockstep."""

    @types.coroutine
    def get(self, keys: Sequence[bytes]) -> Generator[object, Any, Any]:
        return (yield _Read(_GET, keys))

    @types.coroutine
    def scan_many(self, scans: Sequence[SpanScan]) -> Generator[object, Any, Any]:
        return (yield _Read(_SCAN, scans))


BATCHED = _BatchedReader()


def call_in_step(function: VectorFunction, run: Run, rows: Sequence[Row]) -> Awaitable[list[Any]]:
    """Call a function for rows of arguments, together with those of the other runs if this one is in lockstep."""
    if run.reader is BATCHED:
        return suspend(_Read(function, rows))
    return call_for_rows(run.execution.services.engine.python, function, rows)


async def fill_once(cache: dict[object, Any], key: object, run: Run, compute: Callable[[], Awaitable[Any]]) -> None:
    """Put a missing value into a cache.  Of several runs in lockstep the first computes it, and the others wait for it."""
    pending = (fill_once, key)
    while pending in cache and run.reader is BATCHED:
        await BATCHED.get(())
    if key not in cache:
        cache[pending] = True
        try:
            cache.setdefault(key, await compute())
        finally:
            cache.pop(pending, None)


async def for_each(rows: Sequence[Row], run: Run, work: Callable[[Row, Run], Coroutine[Any, Any, T]]) -> list[T]:
    """Do some work without effects for each of a few rows, and return the results in their order."""
    if len(rows) == 1:
        return [await work(rows[0], run)]
    batched = run.fork()
    batched.reader, batched.local = BATCHED, run.local
    return await in_lockstep([work(row, batched) for row in rows], run)


async def in_lockstep(coroutines: Sequence[Coroutine[Any, Any, T]], run: Run) -> list[T]:
    """Run coroutines that read through BATCHED to their ends, and return their results.  run: makes their reads."""
    results: list[Any] = [None] * len(coroutines)
    answers: list[tuple[int, Any]] = list(enumerate(results))
    try:
        while answers:
            asked: dict[str | VectorFunction, list[tuple[int, Sequence[Any]]]] = {_GET: [], _SCAN: []}
            for at, answer in answers:
                try:
                    message = coroutines[at].send(answer)
                    while type(message) is not _Read:
                        message = coroutines[at].send(await suspend(message))  # it is for trio
                except StopIteration as end:
                    results[at] = end.value
                else:
                    asked.setdefault(message.kind, []).append((at, message.items))
            answers = [*await _answers(asked.pop(_GET), run.reader.get), *await _answers(asked.pop(_SCAN), run.reader.scan_many)]
            for function, calls in asked.items():
                answers += await _answers(calls, partial(call_in_step, cast(VectorFunction, function), run))
    except BaseException:
        for coroutine in coroutines:
            # `close` alone would not end an asynchronous generator that the coroutine is waiting in.
            with suppress(_Dropped, RuntimeError):
                coroutine.throw(_Dropped())
            coroutine.close()
        raise
    return results


async def _answers(asked: Sequence[tuple[int, Sequence[Any]]], read: Callable[[list[Any]], Any]) -> list[tuple[int, Any]]:
    """Make the reads of several runs as one, and divide its result among them."""
    found = iter(await read([item for _, items in asked for item in items]) if asked else ())
    return [(at, list(islice(found, len(items)))) for at, items in asked]
