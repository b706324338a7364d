"""Repeats a transaction after serialization failures."""

import random
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any, Protocol, TypeVar

from dsdb.errors import SerializationFailure, error_of


class Transactional(Protocol):
    """The methods of a connection that retries use."""

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""

    def transaction(self) -> AbstractContextManager[Any]:
        """Return a context manager for a transaction."""

    def pause(self, seconds: float) -> None:
        """Wait before another attempt."""


C = TypeVar("C", bound=Transactional)
T = TypeVar("T")

RUN_ATTEMPTS_MAX = 20
_PAUSE_FIRST_SECONDS = 0.005
_PAUSE_MAX_SECONDS = 1.0


def run_again(connection: C, work: Callable[[C], T], attempts_max: int) -> T:
    """Run `work` in a transaction, as `Connection.run` describes."""
    if connection.in_transaction:
        raise error_of("25001", "run() begins a transaction of its own, and one is open", hint="Commit or roll back first.")
    for pause_max_s in pauses(attempts_max):
        try:
            with connection.transaction():
                result = work(connection)
        except SerializationFailure:
            if pause_max_s is None:
                raise
            connection.pause(random.uniform(0, pause_max_s))
        else:
            return result
    raise AssertionError("the last attempt returns or raises")


def pauses(attempts_max: int) -> Iterator[float | None]:
    """Yield, for each attempt, the longest pause after its failure in seconds; None for the last attempt."""
    if attempts_max < 1:
        raise ValueError(f"attempts_max is {attempts_max}")
    for attempt in range(attempts_max - 1):
        yield min(_PAUSE_FIRST_SECONDS * 2**attempt, _PAUSE_MAX_SECONDS)
    yield None
