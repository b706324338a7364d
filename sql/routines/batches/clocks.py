"""The values of clock_timestamp() and uuidv7() in a batch.  Logs are sorted by them, so they must ascend in the order of the calls.

A batch draws several values for each call ahead, and each use in a body takes the next one of its call:

    drawn       t0  t1  t2  t3  t4  t5  t6  t7  …
    call        0   0   0   0   1   1   1   1
    use         1st 2nd         1st 2nd

Invariants:
- The times of a batch are distinct, and have passed when it ends.
"""

import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import numpy as np
import trio

from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.types.sql_type import TIMESTAMPTZ

CLOCK_CALLS = frozenset({"clock_timestamp", "uuidv7"})
USES_MAX = 4
"""Uses of one function in a batch."""
_MICROSECONDS = 1_000_000


class Clock:
    """The values of one function.  Its methods raise OutOfStepError."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._uses = 0
        self._drawn: list[Any] = []
        self._is_time = False

    async def read(self, order: Places, draw: Callable[[int], Awaitable[CallValues]]) -> CallValues:
        """Return a value for some calls.  draw: calls the function a number of times."""
        use = self._count_uses(1)
        new = await draw(max((int(order[-1]) + 1) * USES_MAX - len(self._drawn), 1))
        self._is_time = new.type == TIMESTAMPTZ
        self._drawn += _distinct([*self._drawn[-1:], *new.items()])[-new.count :] if self._is_time else new.items()
        return CallValues.of_items(new.type, [self._drawn[at] for at in (order * USES_MAX + use).tolist()])

    def leave_to_statement(self) -> None:
        """Note that the runs of a statement call the function themselves, which must then be its only use."""
        self._count_uses(USES_MAX)

    def _count_uses(self, count: int) -> int:
        earlier, self._uses = self._uses, self._uses + count
        if self._uses > USES_MAX:
            raise OutOfStepError(f"calls {self._name}() too often")
        return earlier

    async def wait_until_passed(self) -> None:
        """Wait for the last time, which is at most a microsecond ahead for each value."""
        if self._is_time and (ahead := min(self._drawn[-1] - time.time_ns() // 1_000, len(self._drawn))) > 0:
            await trio.sleep(ahead / _MICROSECONDS)


def _distinct(times: Sequence[int]) -> list[int]:
    """Make each time at least a microsecond later than the one before."""
    steps = np.arange(len(times))
    later: list[int] = (np.maximum.accumulate(np.array(times) - steps) + steps).tolist()
    return later
