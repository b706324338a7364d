"""An overloaded gateway runs fewer statements at once, and refuses those that wait too long."""

from collections.abc import Sequence
from typing import Any

import pytest
import trio
import trio.testing

from dsdb.session.statement_slots import LIMIT_MIN, WAIT_S, OverloadedError, StatementSlots
from dsdb.sql.parse.parser import parse_statements
from dsdb.sql.ports.transaction_status import Begin
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState

[SELECT] = parse_statements("SELECT 1")
[SHOW] = parse_statements("SHOW JOBS")


class Endless:
    """Runs statements that end only when told."""

    def __init__(self) -> None:
        self.running = 0
        self.done = trio.Event()
        self.prepare_in_thread: Any = None
        self.describe: Any = None
        self.end: Any = None
        self.cursor_of: Any = None

    async def run(self, session: SessionState, statement: Any, parameters: Sequence[Any], *, begin: Begin = Begin.NO) -> Result:
        self.running += 1
        await self.done.wait()
        return Result("SELECT 1")


def test_without_overload_nothing_waits_and_with_it_only_some_run(autojump_clock: trio.testing.MockClock) -> None:
    async def main() -> None:
        executor, refused = Endless(), 0
        slots = StatementSlots(executor, 200)
        in_transaction = SessionState()
        in_transaction.transaction = object()  # type: ignore[assignment]

        async def run(session: SessionState, statement: Any = SELECT) -> None:
            nonlocal refused
            try:
                await slots.run(session, statement, ())
            except OverloadedError:
                refused += 1

        async with trio.open_nursery() as nursery:
            for _ in range(100):
                nursery.start_soon(run, SessionState())
            await trio.testing.wait_all_tasks_blocked()
            assert executor.running == 100
            slots.note_lag(1.0)
            assert slots.limit > 90, "a single long step is no overload"
            for _ in range(200):
                slots.note_lag(1.0)
            assert slots.limit == LIMIT_MIN
            for _ in range(10):
                nursery.start_soon(run, SessionState())
            nursery.start_soon(run, in_transaction)
            nursery.start_soon(run, SessionState(), SHOW)
            await trio.sleep(WAIT_S / 2)
            assert (executor.running, refused) == (102, 0)
            await trio.sleep(WAIT_S)
            assert (executor.running, refused, slots.refused) == (102, 10, 10)
            nursery.start_soon(run, SessionState())
            await trio.testing.wait_all_tasks_blocked()
            executor.done.set()
        assert (executor.running, refused) == (103, 10), "who waits goes on once others have ended"
        for _ in range(2000):
            slots.note_lag(0.0)
        assert slots.limit == 200

    trio.run(main, clock=autojump_clock)


@pytest.fixture
def autojump_clock() -> trio.testing.MockClock:
    return trio.testing.MockClock(autojump_threshold=0)
