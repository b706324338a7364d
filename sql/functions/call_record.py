"""The results of a statement's calls that must not be made twice, or that would give other values, for the statement's next run.

    first run    nextval ─▶ sequence ─▶ record
    next run     nextval ─▶ record ─ used up ─┬─ the client has had the statement's result: OtherCallsError
                                              └─ a conflict ended the earlier run: make the call

Calls of one function with the same arguments get their results in the order of the earlier run.

Invariants:
- A call with an effect is made once, however often its statement runs, unless the effect was undone.
- A record has at most RESULTS_MAX results.  A statement that had more is not replayed.

Not here: DuckDB's random values, which are drawn again.  A replay notices if the client has seen them.
"""

from collections import deque
from collections.abc import Awaitable, Callable, Container
from contextvars import ContextVar
from typing import Any, TypeAlias

import msgspec

Call: TypeAlias = tuple[Any, ...]
"""The name of a function, and its arguments."""

RESULTS_MAX = 100_000
ARGUMENT_CHARS_MAX = 200
"""A record keeps only the hash of a longer argument."""
_VOLATILE = frozenset(
    {"random", "gen_random_uuid", "gen_random_bytes", "clock_timestamp", "uuid_generate_v1", "uuid_generate_v1mc", "uuid_generate_v4"}
    | {"uuidv7", "gen_salt"}
)


class OtherCallsError(Exception):
    """A replayed statement makes a call with an effect that it did not make before."""


class CallRecord(msgspec.Struct, eq=False):
    """The calls of one statement."""

    is_replay: bool = False
    """Whether the client has had the statement's result, so that no further effect may happen."""
    results: int = 0
    """Results of this run, also beyond RESULTS_MAX."""
    _made: dict[Call, list[Any]] = {}
    """Results of this run."""
    _earlier: dict[Call, deque[Any]] = {}
    """Results of earlier runs that this one has not used yet."""

    def for_replay(self) -> "CallRecord":
        """Return the record for a replay of the finished statement."""
        return CallRecord(True, 0, {}, {call: deque(results) for call, results in self._made.items()})

    def restart(self, undone: Container[str]) -> None:
        """Prepare the next run of a statement that a conflict has ended.  undone: functions whose effects have ended with that run."""
        for call, results in self._made.items():
            if self.is_replay or call[0] not in undone:
                self._earlier.setdefault(call, deque()).extendleft(reversed(results))
        self._made, self.results = {}, 0

    def restart_transaction(self) -> None:
        """Prepare the next run of a statement in a new transaction, which makes all calls again except those of sequences."""
        self.restart({call[0] for call in self._made} - {"nextval", "setval"})

    def has_unused_effects(self) -> bool:
        """Tell whether an earlier run had an effect that this one lacks."""
        return any(results and call[0] not in _VOLATILE for call, results in self._earlier.items())

    async def many[T](self, call: Call, count: int, make: Callable[[int], Awaitable[list[T]]]) -> list[T]:
        """Return the results of so many equal calls.  make: makes a number of them.  Raises OtherCallsError."""
        earlier = self._earlier.get(call)
        found = [earlier.popleft() for _ in range(min(count, len(earlier)))] if earlier else []
        # Keep them before the wait, which may fail.
        self._keep(call, found)
        if len(found) == count:
            return found
        if self.is_replay:
            raise OtherCallsError(call[0])
        made = await make(count - len(found))
        self._keep(call, made)
        return found + made if found else made

    async def once[T](self, call: Call, make: Callable[[], Awaitable[T]]) -> T:
        """Return the result of a call with an effect.  Raises OtherCallsError."""
        call = tuple([(len(each), hash(each)) if isinstance(each, str) and len(each) > ARGUMENT_CHARS_MAX else each for each in call])
        earlier = self._earlier.get(call)
        if not earlier and self.is_replay:
            raise OtherCallsError(call[0])
        result: T = earlier.popleft() if earlier else await make()
        self._keep(call, [result])
        return result

    def value[T](self, call: Call, draw: Callable[[], T]) -> T:
        """Return the result of a volatile function without an effect."""
        earlier = self._earlier.get(call)
        result: T = earlier.popleft() if earlier else draw()
        self._keep(call, [result])
        return result

    def _keep(self, call: Call, results: list[Any]) -> None:
        self.results += len(results)
        if self.results <= RESULTS_MAX:
            self._made.setdefault(call, []).extend(results)


RUNNING_CALLS: ContextVar[CallRecord | None] = ContextVar("calls of the running statement", default=None)
"""For functions that have no access to their statement; None outside a transaction block."""


def recorded[T](name: str, draw: Callable[[], T], *arguments: object) -> Callable[[], T]:
    """Return a volatile function that gives the same values when its statement runs again.  arguments: what `draw` depends on."""
    assert name in _VOLATILE, name
    call = (name, *arguments)
    return lambda: draw() if (calls := RUNNING_CALLS.get()) is None else calls.value(call, draw)
