"""Two simulated nodes, and statements that wait for locks in the background."""

from collections.abc import Awaitable

import trio

from dsdb.env import Address
from dsdb.sql.errors import SqlError
from tests.node.hosts import Host, Hosts
from tests.sim.features.advisory_sessions import LockSession, open_session

SOON_S = 0.1
"""Long enough for a wake-up, and too short for a poll."""


async def two_nodes(hosts: Hosts) -> tuple[Host, Host]:
    """Start a node with all replicas and one without, and create a table."""
    one = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
    two = await hosts.start(Host("b", Address("10.0.0.2", 7432)), one)
    await (await open_session(two.node)).all("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 0), (2, 0)")
    return one, two


async def state_of(work: Awaitable[object]) -> str:
    """Return the SQLSTATE with which something fails, or "ok"."""
    try:
        await work
    except SqlError as error:
        return error.sqlstate
    return "ok"


class Background:
    """Runs statements in other tasks, and lists their outcomes in the order in which they end."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self.ended: list[tuple[str, str]] = []

    async def start(self, name: str, session: LockSession, text: str, *, pause_s: float = SOON_S) -> None:
        async def run() -> None:
            state = await state_of(session.all(text))
            self.ended.append((name, state))

        self._nursery.start_soon(run)
        await trio.sleep(pause_s)

    async def after(self, session: LockSession, text: str) -> list[tuple[str, str]]:
        """Run statements, and return what has ended since the last call."""
        await session.all(text)
        await trio.sleep(SOON_S)
        ended, self.ended = self.ended, []
        return sorted(ended)
