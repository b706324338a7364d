"""Runs coroutines that wait for each other without nesting them on Python's stack, as a long chain of queries of WITH needs."""

from collections.abc import Awaitable, Coroutine
from typing import Any, NamedTuple, TypeVar, cast

import outcome

from dsdb.sql.execute.operators.batching import suspend

T = TypeVar("T")


class _Call(NamedTuple):
    trampoline: "Trampoline"
    coroutine: Coroutine[Any, Any, Any]


class Trampoline:
    """Drives a coroutine, and those that it calls through this object in the same task."""

    def call(self, coroutine: Coroutine[Any, Any, T]) -> Awaitable[T]:
        """Run a coroutine at the depth of `drive`.  Drivers between the two, such as a `Lockstep`, do not see its requests."""
        return _unwrapped(suspend(_Call(self, coroutine)))

    async def drive(self, first: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine to its end."""
        stack: list[Coroutine[Any, Any, Any]] = [outcome.acapture(_itself, first)]
        answer: outcome.Outcome[Any] = outcome.Value(None)
        while stack:
            try:
                message = stack[-1].throw(answer.error) if isinstance(answer, outcome.Error) else stack[-1].send(answer.unwrap())
            except StopIteration as end:
                del stack[-1]
                answer = outcome.Value(end.value)
                continue
            if type(message) is _Call and message.trampoline is self:
                stack.append(outcome.acapture(_itself, message.coroutine))
                answer = outcome.Value(None)
            else:
                answer = await outcome.acapture(suspend, message)  # it is for trio, or for an outer driver
        return cast(T, answer.unwrap().unwrap())


def _itself(coroutine: Coroutine[Any, Any, T]) -> Coroutine[Any, Any, T]:
    return coroutine


async def _unwrapped(ended: Awaitable[Any]) -> Any:
    return (await ended).unwrap()
