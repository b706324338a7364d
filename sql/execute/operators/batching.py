"""Runs an inner plan for many outer rows in lockstep, so that all runs share their requests.

    run for row 1 ─ get(a) ─┐                 ┌─ scan(…) ─┐
    run for row 2 ─ get(b) ─┼─ get(a, b, c) ──┼─ scan(…) ─┼─ scan_many(…) ─▶ …
    run for row 3 ─ get(c) ─┘                 └─ done

Each run is a coroutine that stops at its next read.  When all have stopped, one request for each range answers them.  This turns any
nested loop or correlated sub-query into a batched lookup, whatever its plan is.  Calls of some functions are shared alike.

Invariants:
- Runs take turns only at their reads, or to wait for each other.  So whatever else they await, such as DuckDB, sees an ordinary task.
- Runs that share their reads have no effects, because their order is not that of their rows.
"""

import types
from collections import defaultdict
from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import accumulate, chain
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.execute.operators.run import Run
from dsdb.sql.ports.transactions import SpanScan
from dsdb.sql.table.table_rows import Row
from dsdb.storage.wanted_columns import WantedColumns

RUNS_MAX = 64
"""Runs that are in lockstep."""
CALLS_MAX = 512
"""The same for runs that only call functions."""


Answer: TypeAlias = Callable[[Any, Run], Awaitable[Sequence[Any]]]
"""Returns a result for each of some keys, spans or rows of arguments."""


class _Request(msgspec.Struct):
    """answer: None to wait for the next round."""

    lockstep: "Lockstep"
    answer: Answer | None
    items: Sequence[Any]


class _Dropped(BaseException):
    """Ends a run after another has failed."""


@types.coroutine
def suspend(message: object) -> Generator[object, Any, Any]:
    """Pass a message to the driver of the coroutine, and return the answer."""
    return (yield message)


class _Get(msgspec.Struct, frozen=True):
    """An `Answer`.  Reads that want the same columns have equal ones, and so share a request."""

    wanted: WantedColumns

    def __call__(self, keys: Sequence[bytes], run: Run) -> Awaitable[Sequence[Any]]:
        return run.reader.get(keys, self.wanted)


def _scan(scans: Sequence[SpanScan], run: Run) -> Awaitable[Sequence[Any]]:
    return run.reader.scan_many(scans)


class Lockstep:
    """Drives some coroutines, and implements `Reader` for them.  run: makes their requests."""

    __slots__ = ("_run",)

    def __init__(self, run: Run) -> None:
        self._run = run

    def shared_run(self) -> Run:
        """Return the run for coroutines that share their reads."""
        run = self._run
        return Run(run.execution, run.values, self, run.meter, run.shared, run.ctes, run.local)

    @types.coroutine
    def get(self, keys: Sequence[bytes], wanted: WantedColumns = None) -> Generator[object, Any, Any]:
        """See `Reader`."""
        return (yield _Request(self, _Get(wanted), keys))

    @types.coroutine
    def scan_many(self, scans: Sequence[SpanScan]) -> Generator[object, Any, Any]:
        """See `Reader`."""
        return (yield _Request(self, _scan, scans))

    @types.coroutine
    def ask(self, answer: Answer | None = None, items: Sequence[Any] = ()) -> Generator[object, Any, Any]:
        """Return the results for some items; without a function, only let the other coroutines run."""
        return (yield _Request(self, answer, items))

    async def drive[T](self, coroutines: Sequence[Coroutine[Any, Any, T]]) -> list[T]:
        """Run coroutines to their ends, and return their results.  In each round they take their turns in their order."""
        results: list[Any] = [None] * len(coroutines)
        answers: list[tuple[int, Any]] = list(enumerate(results))
        try:
            while answers:
                asked: defaultdict[Answer | None, dict[int, Sequence[Any]]] = defaultdict(dict)
                for at, found in answers:
                    try:
                        message = coroutines[at].send(found)
                        while type(message) is not _Request or message.lockstep is not self:
                            message = coroutines[at].send(await suspend(message))  # it is for trio, or for an outer driver
                    except StopIteration as end:
                        results[at] = end.value
                    else:
                        asked[message.answer][at] = message.items
                answers = []
                for answer, items in asked.items():
                    answers += items.items() if answer is None else await self._answers(answer, items)
                answers.sort()
        except BaseException:
            for coroutine in coroutines:
                # `close` alone would not end an asynchronous generator that the coroutine is waiting in.
                with suppress(_Dropped, RuntimeError):
                    coroutine.throw(_Dropped())
                coroutine.close()
            raise
        return results

    async def _answers(self, answer: Answer, asked: Mapping[int, Sequence[Any]]) -> Iterable[tuple[int, Any]]:
        """Make the requests of several coroutines as one, and divide its result among them."""
        found, ends = await in_step(answer, [*chain(*asked.values())], self._run), [*accumulate(map(len, asked.values()))]
        return [(number, found[start:end]) for number, start, end in zip(asked, [0, *ends], ends)]


def in_step(answer: Answer, items: Sequence[Any], run: Run) -> Awaitable[Sequence[Any]]:
    """Return the results for some items, which join those of the other runs if this one is in lockstep."""
    return run.reader.ask(answer, items) if type(run.reader) is Lockstep else answer(items, run)


async def fill_once(cache: dict[object, Any], key: object, run: Run, compute: Callable[[], Awaitable[Any]]) -> None:
    """Put a missing value into a cache.  Of several runs in lockstep the first computes it, and the others wait for it."""
    pending = (fill_once, key)
    while pending in cache and type(run.reader) is Lockstep:
        await run.reader.get(())  # the first may belong to an outer lockstep, which a read reaches too
    if key not in cache:
        cache[pending] = True
        try:
            cache.setdefault(key, await compute())
        finally:
            cache.pop(pending, None)


async def for_each[T](rows: Sequence[Row], run: Run, work: Callable[[Row, Run], Coroutine[Any, Any, T]]) -> list[T]:
    """Do some work without effects for each of a few rows, and return the results in their order."""
    if len(rows) == 1:
        return [await work(rows[0], run)]
    lockstep = Lockstep(run)
    shared = lockstep.shared_run()
    return await lockstep.drive([work(row, shared) for row in rows])
