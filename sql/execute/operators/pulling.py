"""Lets an operator pull the rows of a source, although sources push their rows.

A source runs as a coroutine that stops whenever it has a batch.  Whatever else it awaits passes through the task that pulls.

Invariants:
- A source that is closed has ended: it was told that no more rows are wanted.
"""

from collections.abc import Sequence
from types import TracebackType
from typing import Any

import msgspec

from dsdb.sql.execute.operators.batching import suspend
from dsdb.sql.execute.operators.run import Producer, Run
from dsdb.sql.table.table_rows import Row


class _Batch(msgspec.Struct):
    source: object
    rows: Sequence[Row]


class PulledRows:
    """The rows of one run of a source.  An asynchronous context manager."""

    def __init__(self, produce: Producer, run: Run) -> None:
        self._produce, self._run = produce, run
        self._steps: Any = None
        """The coroutine, once it has begun."""
        self._has_ended = False

    async def next(self, wanted: int) -> Sequence[Row]:
        """Return the next batch; an empty one at the end."""
        answer: Any = None if self._steps is None else wanted
        if self._steps is None:
            self._steps = self._produce(self._run, lambda rows: suspend(_Batch(self, rows)), wanted).__await__()
        while not self._has_ended:
            try:
                message = self._steps.send(answer)
            except StopIteration:
                self._has_ended = True
                break
            if type(message) is not _Batch or message.source is not self:
                answer = await suspend(message)  # it is for trio, or for `batching`
            elif message.rows:
                return message.rows
            else:
                answer = wanted
        return ()

    async def __aenter__(self) -> "PulledRows":
        return self

    async def __aexit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        if self._steps is None:
            return
        if error is not None:
            self._steps.close()
        while error is None and await self.next(0):
            pass
