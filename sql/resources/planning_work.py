"""Keeps binding and planning from holding the event loop: little work runs there, more work runs in a thread.

    tokens ≤ LOOP_TOKENS_MAX ─ yes ─▶ on the loop ─ `expect_tokens` adds more ──▶ in a thread, from the start
                             └─ no ────────────────────────────────────────────▶ in a thread

A thread for each statement would slow the first runs of ordinary ones by a tenth.

Invariants:
- Of the tasks that need the same work in a thread, one does it, and the others wait for its result.
- Without a scheduler, as in simulations, only long texts go to a thread.
"""

from collections.abc import Awaitable, Callable, Hashable
from contextvars import ContextVar

import trio

from dsdb.scheduler import CURRENT
from dsdb.sql.resources.worker_thread import is_threadless, mark_statement, run_in_thread

LOOP_TOKENS_MAX = 160
"""Work for so many tokens takes some 3 ms."""
TOKEN_CHARS = 5
"""Characters that count as a token, where the tokens are not known."""
TABLE_TOKENS = 40
"""Planning the tree takes as long for each table as binding so many tokens."""


_tokens_left: ContextVar[int | None] = ContextVar("tokens that the loop may still plan", default=None)
_running: "trio.lowlevel.RunVar[dict[Hashable, trio.Event]]" = trio.lowlevel.RunVar("planning in threads")


class _TooMuchWork(BaseException):
    """Ends planning on the loop.  It is no `Exception`, so that nothing takes it for an error of the statement."""


def expect_tokens(tokens: int) -> None:
    """Announce work that the size of a statement does not show, such as binding the query of a view."""
    if (left := _tokens_left.get()) is not None:
        if tokens > left:
            raise _TooMuchWork
        _tokens_left.set(left - tokens)


async def plan_once[T, M](
    key: Hashable, known: Callable[[], T | None], make: Callable[[], M], keep: Callable[[M], T], tokens: int, *, is_long: bool
) -> T:
    """Make something that a cache lacks, and keep it there.

    key: equal for tasks that probably need the same.  known, keep: use the cache, on the loop.  make: has no side effects.
    is_long: the text or the values are so large that a thread does the work in any case.
    """
    if is_threadless() or (CURRENT.scheduler is None and not is_long):
        return keep(make())
    if not is_long and tokens <= LOOP_TOKENS_MAX:
        if tokens > LOOP_TOKENS_MAX // 2:
            # The phase before it has taken about as long, and both together would be a stall.
            await trio.lowlevel.checkpoint()
            if (found := known()) is not None:
                return found
        token = _tokens_left.set(LOOP_TOKENS_MAX - tokens)
        try:
            return keep(make())
        except _TooMuchWork:
            pass
        finally:
            _tokens_left.reset(token)

    async def in_thread() -> T:
        return keep(await run_in_thread(_as_heavy, make))

    return await share_work(key, known, in_thread)


async def share_work[T](key: Hashable, known: Callable[[], T | None], work: Callable[[], Awaitable[T]]) -> T:
    """Do some work that fills a cache, unless another task is at it, and `known` then finds its result.  key: as for `plan_once`."""
    if is_threadless():
        return await work()
    _running.set(running := _running.get({}))
    while (ended := running.get(key)) is not None:
        await ended.wait()
        if (found := known()) is not None:
            return found
    running[key] = ended = trio.Event()
    try:
        return await work()
    finally:
        del running[key]
        ended.set()


def _as_heavy[M](make: Callable[[], M]) -> M:
    # A heavy statement leaves the loop's caches alone.  The thread has its own copy of the mark.
    mark_statement(True)
    return make()
