"""/health says ok only for a recent timestamp, however long the node was paused or not probed."""

from collections.abc import Awaitable, Callable

import pytest
import trio
import trio.testing

from dsdb.kv.errors import KvError, Unavailable
from dsdb.node.http.readiness import PROBE_WAIT_S, Readiness
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp


class World:
    """A clock that the test moves, and an oracle that answers as it would have when it was asked."""

    def __init__(self) -> None:
        self.time_s = 0.0
        self.delay_s = 0.0
        """Real time that an answer takes."""
        self.problem: str | None = None

    def now(self) -> float:
        return self.time_s

    def wall_ms(self) -> int:
        return 0

    async def fresh(self, *, timeout_s: float) -> Timestamp:
        problem = self.problem
        await trio.sleep(self.delay_s)
        if problem is not None:
            raise KvError(Unavailable(problem))
        return MIN_TIMESTAMP


def run_healthy(test: Callable[[World, Callable[[], Awaitable[str | None]]], Awaitable[None]]) -> None:
    """Run a test with a node that has just been healthy, and whose further checks take longer than a probe usually waits."""

    async def main() -> None:
        world = World()
        readiness = Readiness(world, world)
        async with trio.open_nursery() as nursery:
            await nursery.start(readiness.run)
            await trio.testing.wait_all_tasks_blocked()
            assert readiness.problem() is None
            world.delay_s = PROBE_WAIT_S + 0.2
            await test(world, lambda: trio.to_thread.run_sync(readiness.problem))
            nursery.cancel_scope.cancel()

    trio.run(main)


@pytest.mark.parametrize("problem", ["no quorum", None])
def test_the_first_probe_after_a_pause_waits_for_a_check(problem: str | None) -> None:
    async def test(world: World, probe: Callable[[], Awaitable[str | None]]) -> None:
        world.time_s, world.problem = 60.0, problem
        assert await probe() == problem

    run_healthy(test)


def test_a_timestamp_requested_before_a_pause_does_not_count() -> None:
    async def test(world: World, probe: Callable[[], Awaitable[str | None]]) -> None:
        world.time_s = 2.0
        assert await probe() is None
        world.time_s, world.delay_s, world.problem = 60.0, 0.0, "no quorum"
        assert await probe() == "no quorum"

    run_healthy(test)
