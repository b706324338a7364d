"""Runs the heavy synchronous work of statements in worker threads, so that it does not block the event loop.

    mark_statement(is_heavy)  ▸  await run_in_thread_if_heavy(print, tree, parameters)  ▸  …

A statement is heavy if it has many or large values, or a long text.  Its conditions then take long to print, to estimate and to evaluate.
Light statements do the same work at once, because a thread would cost more than it saves.

Invariants:
- Work in a thread has no side effects: when its statement is cancelled, it is stopped wherever it is (`stoppable_work`).
- Evaluating values has threads of its own, so parsing, planning and sending results never wait for it.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence, Sized
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from itertools import chain, compress
from operator import length_hint
from typing import Any

import trio

from dsdb.scheduler import in_turn
from dsdb.sql.resources.stoppable_work import StoppableWork
from dsdb.storage.arrays import ShapedArray

VALUES_MAX = 256
"""Most parameters of a light statement."""
ITEMS_MAX = 1_000
"""Longest array that a light statement has as a parameter."""
BYTES_MAX = 64 << 10
"""Largest value that a light statement has as a parameter, or reads."""
NESTED_BYTES_MAX = 4 << 20
"""All values within the arrays and rows of a light statement."""
SYNCHRONOUS_CHARS_MAX = 1_024
"""Longer texts are parsed, planned and printed in a worker thread.  At worst a character takes some 40 µs."""
THREADS_MAX = 6
"""Threads of one event loop for each kind of work.  They share the GIL, so more would only begin earlier, not end earlier."""
ABANDONED_MAX = 24
"""Further threads for each kind of work, whose statements were cancelled, but which cannot be interrupted."""

_NESTED = frozenset({tuple, list, ShapedArray})
_is_heavy: ContextVar[bool] = ContextVar("is_heavy", default=False)
_is_threadless: ContextVar[bool] = ContextVar("is_threadless", default=False)
_threads: "trio.lowlevel.RunVar[dict[str, trio.CapacityLimiter]]" = trio.lowlevel.RunVar("threads for heavy statements")


def are_heavy(values: Sequence[Any]) -> bool:
    """Tell whether a statement with these parameters is heavy."""
    if len(values) > VALUES_MAX:
        return True
    if _NESTED.isdisjoint(map(type, values)):
        return sum(map(length_hint, values)) > BYTES_MAX and max(map(length_hint, values)) > BYTES_MAX
    return any(len(each) > ITEMS_MAX for each in values if type(each) in _NESTED) or has_long_items(values)


def are_light_once_converted(values: Sequence[Any]) -> bool:
    """Tell whether only the conversion of some parameters is heavy: they are small, and a few times VALUES_MAX at most."""
    return len(values) <= 4 * VALUES_MAX and not any(are_heavy(values[at : at + VALUES_MAX]) for at in range(0, len(values), VALUES_MAX))


def has_long_items(items: Iterable[Any]) -> bool:
    """Tell whether some values, with those within them at any depth, include a large one, or are very large together."""
    level, total = [*items], 0
    while level:
        lengths = [*map(length_hint, level)]
        if (total := total + sum(lengths)) > NESTED_BYTES_MAX or max(lengths) > BYTES_MAX:
            return True
        level = [*chain(*compress(level, map(_NESTED.__contains__, map(type, level))))]
    return False


def are_short(values: Sequence[Any], text: str) -> bool:
    """Tell whether the parameters and the text of a statement each have at most BYTES_MAX together, however many its values are."""
    items = [item for value in values for item in (value if type(value) in (tuple, list) else (value,))]
    return len(text) <= BYTES_MAX and sum([len(item) if isinstance(item, Sized) else 8 for item in items]) <= BYTES_MAX


mark_statement: Callable[[bool], object] = _is_heavy.set
"""Sets whether the statement that the current task runs is heavy."""
is_statement_heavy: Callable[[], bool] = _is_heavy.get
"""Tells that."""
is_threadless: Callable[[], bool] = _is_threadless.get
"""Tells whether the current code runs within `without_threads`."""


def mark_if_long(text: str) -> None:
    """Make the current task's statement heavy if its text is long, before work that grows with the text."""
    if len(text) > SYNCHRONOUS_CHARS_MAX:
        _is_heavy.set(True)


async def run_in_thread_if_heavy[**P, T](work: Callable[P, T], *arguments: P.args, **options: P.kwargs) -> T:
    """Call a function: in a worker thread if the statement is heavy, else at once."""
    if not _is_heavy.get():
        return work(*arguments, **options)
    return await run_in_thread(work, *arguments, **options)


@contextmanager
def without_threads() -> Iterator[None]:
    """Let `run_in_thread` do its work at once, for a coroutine that trio does not drive."""
    token = _is_threadless.set(True)
    try:
        yield
    finally:
        _is_threadless.reset(token)


def run_in_thread[**P, T](work: Callable[P, T], *arguments: P.args, **options: P.kwargs) -> Awaitable[T]:
    """Call a function in a worker thread, for work that grows with a text or a message.  *Cancellation* stops the work."""
    return _run("texts", partial(work, *arguments, **options))


def evaluate_in_thread[**P, T](work: Callable[P, T], *arguments: P.args, **options: P.kwargs) -> Awaitable[T]:
    """Do the same for work on the values of rows, which may take any time."""
    return _run("values", partial(work, *arguments, **options))


def encode_in_thread[**P, T](work: Callable[P, T], *arguments: P.args, **options: P.kwargs) -> Awaitable[T]:
    """Do the same for encoding a slice of a result."""
    return _run("results", partial(work, *arguments, **options))


class _ThreadSlot:
    """The limiter of one call, which trio holds until the thread ends.  An abandoned thread makes room for another one."""

    def __init__(self, limiter: trio.CapacityLimiter) -> None:
        self._limiter = limiter
        self._is_held = self._is_abandoned = False

    async def acquire_on_behalf_of(self, borrower: object) -> None:
        await self._limiter.acquire_on_behalf_of(borrower)
        self._is_held = True

    def abandon(self) -> None:
        if self._is_held and self._limiter.total_tokens < THREADS_MAX + ABANDONED_MAX:
            self._is_abandoned = True
            self._limiter.total_tokens += 1

    def release_on_behalf_of(self, borrower: object) -> None:
        if self._is_abandoned:
            self._limiter.total_tokens -= 1
        self._is_held = False
        self._limiter.release_on_behalf_of(borrower)


async def _run[T](kind: str, function: Callable[[], T]) -> T:
    if _is_threadless.get():
        return function()
    try:
        threads = _threads.get()
    except LookupError:
        _threads.set(threads := {each: trio.CapacityLimiter(THREADS_MAX) for each in ("texts", "values", "results")})
    slot: Any = _ThreadSlot(threads[kind])  # trio documents such limiters, but its annotations lack them
    work, run = StoppableWork(), partial(trio.to_thread.run_sync, limiter=slot, abandon_on_cancel=True)
    try:
        return await in_turn(run, partial(work.run, function), holds_gil=True)
    except trio.Cancelled:
        if not work.stop():
            slot.abandon()
        raise
