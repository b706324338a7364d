"""An overloaded gateway runs fewer statements at once, and refuses those that wait too long."""

import trio
import trio.testing

from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.session.state.statement_slots import LIMIT_MIN, WAIT_S, OverloadedError, StatementSlots
from tests.sql.conformance import LocalDatabase

SELECT, SHOW = "SELECT 1", "SHOW search_path"


class Endless:
    """Stands for attempts that end only when told."""

    def __init__(self) -> None:
        self.running = 0
        self.done = trio.Event()

    async def run(self, *_: object) -> Result:
        self.running += 1
        await self.done.wait()
        return Result("SELECT 1")


def test_without_overload_nothing_waits_and_with_it_only_some_run(monkeypatch) -> None:
    async def main() -> None:
        executor, refused = Endless(), 0
        slots, database, in_transaction = StatementSlots(200), LocalDatabase(), SessionState()
        await database.run(in_transaction, "BEGIN")
        for module in ("executor", "transactions.block_attempts"):
            monkeypatch.setattr(f"dsdb.sql.statements.{module}.run_attempt", executor.run)

        async def run(session: SessionState, text: str = SELECT) -> None:
            nonlocal refused
            session.slots = slots
            try:
                await database.run(session, text)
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
        database.close()

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))
