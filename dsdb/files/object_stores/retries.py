"""Repeats operations on an object store while it is overloaded or unreachable, so that a job of hours outlasts a short outage.

Invariants:
- A server that has never answered is given up soon, because its address is probably wrong.
- The caller can be cancelled at any time, also while the server is silent.  At most one attempt goes on after that.
"""

import re
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import TypeVar

from dsdb.errors import OperationalError
from dsdb.files.locations import NO_ANSWER

T = TypeVar("T")

OUTAGE_S = 300.0
"""How long one operation is repeated."""
FIRST_ANSWER_S = 6.0
"""The same until the server has answered once."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 5.0
CHECK_S = 0.1
"""Time between two checks for cancellation."""
GRACE_S = 1.0
"""How long a cancelled caller waits for the running attempt."""
_BUSY = re.compile(
    r"SERVICE_UNAVAILABLE|SLOW_DOWN|THROTTLING|INTERNAL_FAILURE|REQUEST_TIMEOUT|HTTP (?:status|response code:?) (?:408|429|50[0234])"
)


class Retries:
    """The retries of one job.  check: raises if the job was cancelled; it is called in the thread that waits."""

    def __init__(self, check: Callable[[], object] = lambda: None) -> None:
        self.check = check
        self.has_abandoned = False
        """Whether an attempt was still running when its caller was cancelled.  It may yet take effect."""
        self._has_answered = False

    def run(self, operation: Callable[[], T]) -> T:
        """Call a function until it succeeds, or fails for good.  It must be safe to repeat.  Raises what it and `check` raise."""
        began, pause_s = time.monotonic(), PAUSE_MIN_S
        while True:
            try:
                found = self._attempt(operation)
            except OperationalError as error:
                is_silent = NO_ANSWER.search(error.message) is not None
                self._has_answered |= not is_silent
                limit_s = OUTAGE_S if self._has_answered else FIRST_ANSWER_S
                if error.sqlstate != "58030" or not (is_silent or _BUSY.search(error.message)) or time.monotonic() - began >= limit_s:
                    raise
            else:
                self._has_answered = True
                return found
            self.pause(pause_s)
            pause_s = min(2 * pause_s, PAUSE_MAX_S)

    def pause(self, seconds: float) -> None:
        """Wait.  Raises what `check` raises."""
        until, never = time.monotonic() + seconds, threading.Event()
        while (left := until - time.monotonic()) > 0:
            self.check()
            never.wait(min(left, CHECK_S))

    def _attempt(self, operation: Callable[[], T]) -> T:
        """Call a function in another thread, because nothing can interrupt pyarrow's requests."""
        outcome: Future[T] = Future()

        def call() -> None:
            try:
                outcome.set_result(operation())
            except BaseException as error:  # the root of a thread: the caller raises it
                outcome.set_exception(error)

        threading.Thread(target=call, name="object store", daemon=True).start()
        try:
            while not wait([outcome], CHECK_S).done:
                self.check()
        except BaseException:
            self.has_abandoned |= not wait([outcome], GRACE_S).done
            raise
        return outcome.result()
