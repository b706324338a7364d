"""A result that arrives later.  One task waits for it, or one function is called with it.

It lets a request wait without a task, a nursery or a cancel scope of its own, each of which costs more than a small request.

Invariants:
- It is settled once; later results are ignored.  So an answer and a timeout may both arrive.
- Cancelling the waiting task does not affect the task that settles it.
"""

import threading
import types
from collections.abc import Callable, Generator
from typing import Any, ClassVar

import msgspec
import outcome
import trio
from trio.lowlevel import current_task, reschedule

from dsdb.timeline import BEGINS, ENDS, TIMELINE, Purpose


def wait_message(abort: Callable[[object], trio.lowlevel.Abort]) -> object:
    """Return what `trio.lowlevel.wait_task_rescheduled` yields to the scheduler.  Tasks can yield it any number of times."""
    return trio.lowlevel.wait_task_rescheduled(abort).send(None)  # noqa: ASYNC105 (runs only up to its yield)


_CANCELLABLE = wait_message(lambda _: trio.lowlevel.Abort.SUCCEEDED)
_SHIELDED = wait_message(lambda _: trio.lowlevel.Abort.FAILED)


class _Waking(threading.local):
    """How the event loop of this thread continues a task whose result has arrived.  A poller does it without trio's scheduler."""

    def __init__(self) -> None:
        self.wake: Callable[[trio.lowlevel.Task, Any], None] = reschedule


WAKING = _Waking()


class Pending[T](msgspec.Struct, eq=False, kw_only=True):
    """A value or an error that is not known yet."""

    purpose: ClassVar[Purpose | None] = None
    """What a wait for it counts as in the time of a statement."""
    is_settled: bool = False
    _value: Any = None
    _error: Exception | None = None
    _task: trio.lowlevel.Task | None = None
    """The task that has called `wait`.  It waits while this object is its `custom_sleep_data`, which a cancellation clears."""
    _callback: "Callable[[Pending[T]], None] | None" = None

    def settle(self, value: T) -> None:
        """Provide the value."""
        if self.is_settled:
            return
        self.is_settled, self._value = True, value
        task, self._task = self._task, None
        if task is not None and task.custom_sleep_data is self:
            WAKING.wake(task, None)  # only a cancellation gives it an outcome
        elif self._callback is not None:
            callback, self._callback = self._callback, None
            callback(self)

    def reject(self, error: Exception) -> None:
        """Provide an error instead of a value."""
        if not self.is_settled:
            self._error = error
            self.settle(self._value)

    def result(self) -> T:
        """Return the value, or raise the error.  Call it once, after the result has arrived."""
        if self._error is None:
            value: T = self._value
            return value
        try:
            raise self._error
        finally:
            # The traceback refers to this object, and a cycle would keep all frames of the caller alive.
            self._error = None

    def peek(self) -> T | None:
        """Return the value if it has arrived, else None.  An error stays for `wait`."""
        value: T | None = self._value
        return value

    def when_settled(self, callback: "Callable[[Pending[T]], None]") -> None:
        """Call a function with this object once the result has arrived.  It runs in the task that settles, and must not raise."""
        if self.is_settled:
            callback(self)
        else:
            self._callback = callback

    def then[U](self, convert: Callable[[T], U]) -> "Pending[U]":
        """Return a Pending with the converted value, or with the same error.  Use it instead of this one."""
        converted: Pending[U] = Pending()

        def pass_on(_: object) -> None:
            if self._error is None:
                converted.settle(convert(self._value))
            else:
                converted.reject(self._error)

        self.when_settled(pass_on)
        return converted

    @types.coroutine
    def wait(self) -> "Generator[object, outcome.Outcome[None] | None, T]":
        """Wait for the result, then act as `result`.  It is no checkpoint if the result has arrived."""
        if not self.is_settled:
            self._task = task = current_task()
            task.custom_sleep_data = self
            if purpose := self.purpose:
                (timeline := TIMELINE.get()).marks.append((timeline.now(), purpose, BEGINS))
            cancellation = yield _CANCELLABLE
            if purpose:
                timeline.marks.append((timeline.now(), purpose, ENDS))
            if cancellation:
                self._cancelled()
                try:
                    cancellation.unwrap()
                finally:
                    del cancellation  # it would form a cycle with its traceback
        return self.result()

    @types.coroutine
    def wait_settled(self, *, is_shielded: bool = False) -> "Generator[object, outcome.Outcome[None] | None]":
        """Wait for the result, and leave it for `peek` or `wait`.  is_shielded: wait in spite of a cancellation."""
        if not self.is_settled:
            self._task = task = current_task()
            task.custom_sleep_data = self
            if purpose := self.purpose:
                (timeline := TIMELINE.get()).marks.append((timeline.now(), purpose, BEGINS))
            cancellation = yield _SHIELDED if is_shielded else _CANCELLABLE
            if purpose:
                timeline.marks.append((timeline.now(), purpose, ENDS))
            if cancellation:
                self._cancelled()
                try:
                    cancellation.unwrap()
                finally:
                    del cancellation  # it would form a cycle with its traceback

    def abandon(self) -> None:
        """Act as if a task had waited for the result, and had been cancelled."""
        if not self.is_settled:
            self._cancelled()

    def _cancelled(self) -> None:
        """Act on the cancellation of the waiting task.  The result may have arrived since."""
