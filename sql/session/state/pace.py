"""Counts the work of a client's statement, so that it lets other tasks run every few milliseconds.

Invariants:
- A statement has one count.  Its trials, inner plans, routines and nested statements all add to it, however little each of them does.
"""

import msgspec
import trio

PAUSE_COST = 1_000
"""Other tasks run after so much work, in the unit of `Estimate.cost`.  That takes one to three milliseconds."""


class Pace(msgspec.Struct, eq=False):
    """The count of one statement."""

    work: int = 0
    """Work since other tasks have last run."""

    async def pause(self) -> None:
        """Let other tasks run."""
        self.work = 0
        await trio.lowlevel.checkpoint()
