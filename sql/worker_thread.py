"""Runs the heavy synchronous work of statements in worker threads, so that it does not block the event loop.

    mark_statement(is_heavy)  ▸  await run_in_thread_if_heavy(print, tree, parameters)  ▸  …

A statement is heavy if it has many or large values, or a long text.  Its conditions then take long to print, to estimate and to evaluate.
Light statements do the same work at once, because a thread would cost more than it saves.

Invariants:
- Work in a thread has no side effects: when its statement is cancelled, it runs on and its result is dropped.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Any, ParamSpec, TypeVar

import trio

VALUES_MAX = 256
"""Most parameters of a light statement."""
ITEMS_MAX = 1_000
"""Longest array that a light statement has as a parameter."""
BYTES_MAX = 64 << 10
"""Largest value that a light statement has as a parameter, or reads."""
SYNCHRONOUS_CHARS_MAX = 1_024
"""Longer texts are parsed, planned and printed in a worker thread.  At worst a character takes some 40 µs."""
THREADS_MAX = 2
"""Threads of one event loop for all its heavy statements."""

_LENGTHS_MAX: dict[type, int] = {str: BYTES_MAX, bytes: BYTES_MAX, tuple: ITEMS_MAX, list: ITEMS_MAX}
_is_heavy: ContextVar[bool] = ContextVar("is_heavy", default=False)
_is_threadless: ContextVar[bool] = ContextVar("is_threadless", default=False)
_threads: trio.lowlevel.RunVar[trio.CapacityLimiter] = trio.lowlevel.RunVar("threads for heavy statements")

P = ParamSpec("P")
T = TypeVar("T")


def are_heavy(values: Sequence[Any]) -> bool:
    """Tell whether a statement with these parameters is heavy."""
    for value in values:
        if type(value) in _LENGTHS_MAX and len(value) > _LENGTHS_MAX[type(value)]:
            return True
    return len(values) > VALUES_MAX


mark_statement: Callable[[bool], object] = _is_heavy.set
"""Sets whether the statement that the current task runs is heavy."""
is_statement_heavy: Callable[[], bool] = _is_heavy.get
"""Tells that."""


def mark_if_long(text: str) -> None:
    """Make the current task's statement heavy if its text is long, before work that grows with the text."""
    if len(text) > SYNCHRONOUS_CHARS_MAX:
        _is_heavy.set(True)


async def run_in_thread_if_heavy(work: Callable[P, T], *arguments: P.args, **options: P.kwargs) -> T:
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


async def run_in_thread(work: Callable[P, T], *arguments: P.args, **options: P.kwargs) -> T:
    """Call a function in a worker thread.  *Cancellation*: returns at once; the thread finishes its work and drops the result."""
    if _is_threadless.get():
        return work(*arguments, **options)
    try:
        limiter = _threads.get()
    except LookupError:
        limiter = trio.CapacityLimiter(THREADS_MAX)
        _threads.set(limiter)
    return await trio.to_thread.run_sync(partial(work, *arguments, **options), limiter=limiter, abandon_on_cancel=True)
