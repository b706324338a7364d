"""Runs the console's texts in the node's event loop, from the HTTP server's thread.

HTTP thread   run ─▶ worker thread ─ waits ─▶ answer
                          │                     ▲
event loop                └─▶ ConsoleText.run ──┘
"""

from typing import TYPE_CHECKING

import trio

from dsdb.session.console import ConsoleAnswer, ConsoleError, ConsoleRequest, ConsoleText, described
from dsdb.session.web_client import WebClient, log_in
from dsdb.sql.errors import SqlError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from dsdb.node.parts import NodeParts


TEXTS_MAX = 16
"""Texts that run at a time.  Each has a worker thread.  Others wait for their turn."""


_STARTING = ConsoleAnswer(results=[], error=ConsoleError(message="the node is starting", sqlstate="57P03"))


class NodeStatements:
    """Runs texts on the node.

    parts: returns the node's parts; None until the store is open.  token: of the node's event loop.
    """

    def __init__(self, parts: "Callable[[], NodeParts | None]", token: trio.lowlevel.TrioToken) -> None:
        self._parts = parts
        self._token = token
        self._limiter = trio.CapacityLimiter(TEXTS_MAX)

    async def run(self, request: ConsoleRequest, client: WebClient) -> ConsoleAnswer:
        """Run a text.  *Cancellation* stops it, and does not wait for its end."""
        parts = self._parts()
        if parts is None:
            return _STARTING
        text = ConsoleText(parts.sessions, request, client)
        try:
            return await self._in_node(text.run)
        except trio.Cancelled:
            try:
                self._token.run_sync_soon(text.cancel)
            except trio.RunFinishedError:
                pass  # the text has ended with the node
            raise

    async def log_in(self, client: WebClient) -> str | ConsoleAnswer:
        """Return a token for a client with a password, or why it gets none."""
        parts = self._parts()
        if parts is None:
            return _STARTING

        async def make() -> str | ConsoleAnswer:
            try:
                return await log_in(parts.sessions.log_ins, client)
            except SqlError as error:
                return ConsoleAnswer(results=[], error=described(error))

        return await self._in_node(make)

    async def _in_node[T](self, work: "Callable[[], Awaitable[T]]") -> "T | ConsoleAnswer":
        def wait() -> "T | ConsoleAnswer":
            try:
                return trio.from_thread.run(work, trio_token=self._token)
            except trio.RunFinishedError, trio.Cancelled:
                return ConsoleAnswer(results=[], error=ConsoleError(message="the node has stopped", sqlstate="57P01"))

        return await trio.to_thread.run_sync(wait, abandon_on_cancel=True, limiter=self._limiter)
