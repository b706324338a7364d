"""Keeps a node's garbage collections short: full ones look at new objects only.

    a full collection takes long ─▶ freeze the surviving objects ─▶ the next ones are short
                                             └─ twice as many frozen as after the last complete one ─▶ announce, then collect all

A node of 10,000 ranges keeps a million objects.  A collection of all of them stops the interpreter for half a second.  Without an
announcement, other nodes would take it for dead, and all its ranges would elect new leaders.

Invariants:
- Reference counting still frees frozen objects.  Only dead cycles stay, and they are at most as large as the live heap.
- A complete collection runs only when the heap has doubled, and the other nodes are told before it.

Only for processes of `dsdb start`.  A program with an embedded node configures its own garbage collection.
"""

import gc
import logging
import time
from collections.abc import Callable
from typing import Any, NoReturn

import trio

from dsdb.env.beats import sleep_to_beat

log = logging.getLogger("dsdb.node")

LONG_S = 0.02
"""Clients notice a collection that takes longer."""
LOOK_S = 1.0
"""Time between two checks whether a complete collection is due."""
LEASES_LOST_S = 0.5
"""After a longer pause the node may have lost leases, although it announced the pause."""
SENT_S = 0.05
"""Time for an announcement to leave, also on a busy machine."""
_FULL = 2


class SettledHeap:
    """Watches full collections while `run` runs."""

    def __init__(self, announce: Callable[[], None], *, long_s: float = LONG_S, look_s: float = LOOK_S) -> None:
        """announce: tells the other nodes that this one will be silent for a moment."""
        self._announce = announce
        self._long_s = long_s
        self._look_s = look_s
        self._began = 0.0
        self._gone_over = 0
        """Objects that survived the last complete collection."""
        self._is_due = False
        """Whether twice as many are frozen now, so that a complete collection is due."""

    async def run(self) -> NoReturn:
        """Freeze all objects, then watch.  When cancelled, unfreeze them."""
        self._settle()
        gc.callbacks.append(self._watch)
        try:
            while True:
                await sleep_to_beat(self._look_s)
                if self._is_due:
                    self._announce()
                    await trio.sleep(SENT_S)
                    self._go_over_all()
        finally:
            gc.callbacks.remove(self._watch)
            gc.unfreeze()

    def _settle(self) -> None:
        gc.freeze()
        self._gone_over = gc.get_freeze_count()
        self._is_due = False

    def _go_over_all(self) -> None:
        began = time.perf_counter()
        gc.unfreeze()
        gc.collect()
        self._settle()
        paused_s = time.perf_counter() - began
        message = "the node stood still for %.2f s, for a garbage collection of %d objects"
        if paused_s < LEASES_LOST_S:
            log.info(message, paused_s, self._gone_over)
        else:
            log.warning(f"{message}; it may have lost leases", paused_s, self._gone_over)

    def _watch(self, phase: str, about: dict[str, Any]) -> None:
        if about["generation"] != _FULL:
            return
        now = time.perf_counter()
        if phase == "start":
            self._began = now
        elif now - self._began >= self._long_s:
            gc.freeze()
            self._is_due = gc.get_freeze_count() > 2 * self._gone_over
