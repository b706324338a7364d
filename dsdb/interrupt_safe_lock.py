"""A lock that Ctrl-C, or an exception from another thread, cannot leave held.

Python 3.14 runs signal handlers between the `__enter__` of a built-in lock and its `with` block.  An exception at that moment
skips `__exit__`, and the next use of the lock waits for ever.  Python 3.15 does not, so this module can go with 3.14.
"""

import threading
from operator import attrgetter
from typing import TYPE_CHECKING


class InterruptSafeLock:
    """A `threading.Lock` or `RLock` for `with` blocks."""

    __slots__ = ("_lock", "acquire", "release")

    def __init__(self, *, is_reentrant: bool = False) -> None:
        self._lock = threading.RLock() if is_reentrant else threading.Lock()
        self.acquire, self.release = self._lock.acquire, self._lock.release

    def __enter__(self) -> None:
        acquired: list[bool] = []
        try:
            # One call of compiled code takes the lock and records that, so no handler runs between the two.
            acquired.extend(map(self.acquire, (True,)))
        except BaseException:
            if acquired:
                self.release()
            raise

    if TYPE_CHECKING:

        def __exit__(self, *_: object) -> None: ...

    else:
        # A method in Python could be interrupted before it has released the lock.
        __exit__ = property(attrgetter("_lock.__exit__"))
