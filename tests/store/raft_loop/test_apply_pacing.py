"""Ranges take turns with their large commands while other sessions run small statements."""

import pytest
import trio

from dsdb.env.clock import SystemClock
from dsdb.env.poller import install_poller
from dsdb.env.traffic import ForegroundReport, Traffic
from dsdb.scheduler import CURRENT
from dsdb.store.raft_loop.apply_pacing import ApplyPacing


def test_each_range_gets_one_large_entry_at_a_time_unless_its_session_is_alone() -> None:
    async def main() -> None:
        if install_poller() is None:
            pytest.skip("the poller needs Linux")
        traffic, left, applied, ended = Traffic(SystemClock()), {1: 2}, [], trio.Event()

        def apply(range_id: int) -> None:
            while left[range_id] and pacing.admit(range_id):
                left[range_id] -= 1
                applied.append(range_id)
            if len(applied) == 7:
                ended.set()

        traffic.scheduler = CURRENT.scheduler  # without one, nothing rests between the entries
        pacing = ApplyPacing(traffic, apply)
        traffic.hear(1, ForegroundReport(True, 25, is_alone=True))
        apply(1)
        traffic.hear(1, ForegroundReport(True, 25))
        left |= {2: 3, 3: 2}
        apply(2)
        apply(3)
        assert applied == [1, 1]
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pacing.run)
            await ended.wait()
            nursery.cancel_scope.cancel()
        assert applied[2:] == [2, 3, 2, 3, 2]

    trio.run(main)
