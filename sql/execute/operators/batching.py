"""Runs an inner plan for many outer rows in step, so that all runs share their requests.

    run for row 1 ─ get(a) ─┐                 ┌─ scan(…) ─┐
    run for row 2 ─ get(b) ─┼─ get(a, b, c) ──┼─ scan(…) ─┼─ scan_many(…) ─▶ …
    run for row 3 ─ get(c) ─┘                 └─ done

Each run is a coroutine that stops at its next read.  When all have stopped, one request for each range answers them.  This turns any
nested loop or correlated sub-query into a batched lookup, whatever its plan is.

Invariants:
- Runs take turns only at their reads.  So whatever else they await, such as the engine, sees an ordinary task.
- The runs have no effects, because their order is not that of their rows.
"""

import types
from collections.abc import Callable, Coroutine, Generator, Sequence
from itertools import islice
from typing import Any, NamedTuple, TypeVar

from dsdb.sql.execute.operators.run import Run
from dsdb.sql.ports import SpanScan
from dsdb.sql.table.table_rows import Row

RUNS_MAX = 64
"""Runs that are in step."""

T = TypeVar("T")


class _Read(NamedTuple):
    """items: keys to get, or spans to scan."""

    is_scan: bool
    items: Sequence[Any]


@types.coroutine
def _suspend(message: object) -> Generator[object, Any, Any]:
    """Pass a message to whoever drives the coroutine, and return the answer."""
    return (yield message)


class _BatchedReader:
    """Implements `Reader` for runs that are in step."""

    def get(self, keys: Sequence[bytes]) -> Any:
        return _suspend(_Read(False, keys))

    def scan_many(self, scans: Sequence[SpanScan]) -> Any:
        return _suspend(_Read(True, scans))


BATCHED = _BatchedReader()


async def for_each(rows: Sequence[Row], run: Run, work: Callable[[Row, Run], Coroutine[Any, Any, T]]) -> list[T]:
    """Do some work without effects for each of at most RUNS_MAX rows, and return the results in their order."""
    if len(rows) == 1:
        return [await work(rows[0], run)]
    batched = run.fork()
    batched.reader, batched.local = BATCHED, run.local
    coroutines = [work(row, batched) for row in rows]
    results: list[Any] = [None] * len(rows)
    answers: list[tuple[int, Any]] = [(at, None) for at in range(len(rows))]
    try:
        while answers:
            gets: list[tuple[int, Sequence[Any]]] = []
            scans: list[tuple[int, Sequence[Any]]] = []
            for at, answer in answers:
                try:
                    message = coroutines[at].send(answer)
                    while type(message) is not _Read:
                        message = coroutines[at].send(await _suspend(message))  # it is for trio
                except StopIteration as end:
                    results[at] = end.value
                else:
                    (scans if message.is_scan else gets).append((at, message.items))
            answers = [*await _answers(gets, run.reader.get), *await _answers(scans, run.reader.scan_many)]
    except BaseException:
        for coroutine in coroutines:
            coroutine.close()
        raise
    return results


async def _answers(asked: Sequence[tuple[int, Sequence[Any]]], read: Callable[[list[Any]], Any]) -> list[tuple[int, Any]]:
    """Make the reads of several runs as one, and divide its result among them."""
    found = iter(await read([item for _, items in asked for item in items]) if asked else ())
    return [(at, list(islice(found, len(items)))) for at, items in asked]
