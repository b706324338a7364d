"""Requests that were sent without a task, and nearly always succeed at their first try.

    begin ─▶ first tries ─┬─ all succeed: `peek` has the result, so the caller needs no further task or cancel scope
                          └─ one fails, or cannot be made without waiting: `finish` continues them, and sends what is missing

Invariants:
- Replies are examined only when the caller asks.  So a reply that arrives after the caller has left changes nothing.
"""

from collections.abc import Sequence
from typing import Any

from dsdb.env.pending import Pending
from dsdb.kv.requests import Reply
from dsdb.ranges import FirstTry


class FirstTries:
    """The base of operations that begin with first tries."""

    __slots__ = ("_firsts",)

    _firsts: Sequence[FirstTry | None]
    """None stands for a request that could not be sent without waiting."""

    def _awaited(self) -> Pending[Any] | None:
        """Return the first answer that has not arrived, unless an earlier try has failed."""
        for first in self._firsts:
            if first is None:
                return None
            if isinstance(answer := first.answer, Pending):
                if not answer.is_settled:
                    return answer
                if answer.peek() is None:
                    return None
        return None

    def _replies(self) -> list[Reply] | None:
        """Return the replies if there were tries, and all have succeeded."""
        replies = []
        for first in self._firsts:
            reply = None if first is None else first.answer.peek() if isinstance(first.answer, Pending) else first.answer
            if reply is None:
                return None
            replies.append(reply)
        return replies or None
