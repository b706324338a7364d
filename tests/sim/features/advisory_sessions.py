"""Sessions with process ids on simulated nodes, which their node can end, as tests of advisory locks and table locks need them."""

from typing import Any

import trio

from dsdb.node.node import Node
from dsdb.session.session import Session as ServerSession
from dsdb.sql.catalog.descriptors import DEFAULT_DATABASE
from tests.sim.nodes.clients.sql_clients import Session

WAIT_S = 120.0


class LockSession(Session):
    """A session that its node knows, without a lock_timeout.  A statement fails the test after WAIT_S."""

    def __init__(self, node: Node, served: ServerSession) -> None:
        super().__init__(node, statement_s=WAIT_S)
        self.node = node
        self.served = served
        self.state = served.state

    async def run(self, text: str, *values: int | str, names: list[str] | None = None) -> list[tuple[Any, ...]]:
        self.served.begin_statement(1, text)
        try:
            with trio.fail_after(WAIT_S):
                return await super().run(text, *values, names=names)
        finally:
            self.served.end_statement()

    async def value(self, text: str, *values: int) -> Any:
        """Run a query, and return its only value."""
        [(found,)] = await self.run(text, *values)
        return found

    async def all(self, text: str) -> None:
        """Run statements that semicolons separate."""
        for statement in text.split(";"):
            await self.run(statement)

    async def end(self) -> None:
        assert self.node.parts is not None
        await self.served.end()
        self.node.parts.sessions.remove(self.served)


async def open_session(node: Node | None, database: str = DEFAULT_DATABASE) -> LockSession:
    """Log root in."""
    assert node is not None
    assert node.parts is not None
    return LockSession(node, await node.parts.sessions.open(user="root", database=database, settings={}))
