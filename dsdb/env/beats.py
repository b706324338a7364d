"""Cheap sleeps for the periodic tasks of a node, and cheap waits with a time limit.

Waking an idle process costs several times as much as the check that such a task makes, so their timers end at common moments, the beats.
"""

import trio

from dsdb.env.pending import Pending
from dsdb.env.poller import current_poller

BEAT_S = 0.25
"""Time between two beats."""


def beat_after(seconds: float) -> float:
    """Return the time of the beat that is about so far ahead, in trio's time.  A shorter time than BEAT_S is kept exactly."""
    due = trio.current_time() + seconds
    return due if seconds < BEAT_S else round(due / BEAT_S) * BEAT_S


async def sleep_to_beat(seconds: float) -> None:
    """Sleep for about so long, give or take half of BEAT_S."""
    await sleep_until(beat_after(seconds))


async def sleep(seconds: float) -> None:
    """Sleep as `trio.sleep` does, for a short time."""
    await sleep_until(trio.current_time() + seconds)


async def sleep_until(deadline: float) -> None:
    """Sleep as `trio.sleep_until` does.  A timer of the poller needs no cancel scope and no exception."""
    if (poller := current_poller()) is None:
        await trio.sleep_until(deadline)
    else:
        timer: Pending[None] = Pending()
        poller.settle_at(deadline, timer)
        await timer.wait()


async def wait_at_most(seconds: float, signal: Pending[None]) -> None:
    """Wait for a Pending, for a short time.  The timeout may settle `signal`, so do not reuse it.  Other tasks always get to run."""
    if signal.is_settled:
        await trio.lowlevel.checkpoint()
    elif (poller := current_poller()) is None:
        with trio.move_on_after(seconds):
            await signal.wait()
    else:
        poller.settle_at(trio.current_time() + seconds, signal)
        await signal.wait()
