"""Where planning runs, and that tasks share it."""

import threading

import trio

from dsdb.env.poller import install_poller
from dsdb.sql.resources.planning_work import LOOP_TOKENS_MAX, expect_tokens, plan_once


class Planner:
    """Notes in which threads it has planned."""

    def __init__(self, hidden_tokens: int = 0) -> None:
        self.cache, self.on_loop, self._hidden_tokens, self._loop = {}, [], hidden_tokens, threading.get_ident()
        self.failures = 0

    def make(self) -> str:
        expect_tokens(self._hidden_tokens)
        self.on_loop.append(threading.get_ident() == self._loop)
        if len(self.on_loop) <= self.failures:
            raise ValueError
        return "plan"

    async def plan(self, tokens: int) -> str:
        return await plan_once(
            self, lambda: self.cache.get(0), self.make, lambda made: self.cache.setdefault(0, made), tokens, is_long=False
        )


def test_only_large_work_goes_to_a_thread_and_never_in_a_simulation() -> None:
    async def on_loop(has_poller: bool, tokens: int, hidden_tokens: int) -> list[bool]:
        if has_poller:
            install_poller()
        planner = Planner(hidden_tokens)
        assert await planner.plan(tokens) == "plan"
        return planner.on_loop

    assert trio.run(on_loop, True, LOOP_TOKENS_MAX - 1, 1) == [True]
    assert trio.run(on_loop, True, LOOP_TOKENS_MAX + 1, 0) == [False]
    assert trio.run(on_loop, True, LOOP_TOKENS_MAX - 1, 2) == [False]
    assert trio.run(on_loop, False, 10 * LOOP_TOKENS_MAX, 10 * LOOP_TOKENS_MAX) == [True]


def test_tasks_wait_for_one_planning_and_one_takes_over_if_it_fails() -> None:
    async def main() -> None:
        install_poller()
        planner, results = Planner(), []
        planner.failures = 1

        async def session() -> None:
            try:
                results.append(await planner.plan(2 * LOOP_TOKENS_MAX))
            except ValueError:
                results.append("error")

        async with trio.open_nursery() as nursery:
            for _ in range(5):
                nursery.start_soon(session)
        assert (results, len(planner.on_loop)) == (["error", *["plan"] * 4], 2)

    trio.run(main)
