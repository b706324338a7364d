"""Sessions that open before a restarted node has read the cluster's settings and catalogue.

Scripts start one node after another, and connect to each before it has a quorum.  The first statement applies the defaults.
"""

from collections.abc import Awaitable, Callable, Sequence

from dsdb.session.port import StatementPort
from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transaction_status import Begin
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import SqlType


class EarlySessionPort:
    """Implements `StatementPort` for one session.  finish_log_in: must succeed before any statement runs."""

    def __init__(self, executor: StatementPort, finish_log_in: Callable[[], Awaitable[None]]) -> None:
        self._executor = executor
        self._finish_log_in: Callable[[], Awaitable[None]] | None = finish_log_in
        self.prepare_in_thread = executor.prepare_in_thread

    async def _ready(self) -> StatementPort:
        if self._finish_log_in is not None:
            await self._finish_log_in()
            self._finish_log_in = None
        return self._executor

    async def describe(self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType]) -> PreparedStatement:
        """Return the types of a statement's parameters and the columns of its result."""
        return await (await self._ready()).describe(session, statement, types)

    async def run(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], *, begin: Begin = Begin.NO
    ) -> Result:
        """Run a statement."""
        return await (await self._ready()).run(session, statement, parameters, begin=begin)

    async def find_types(self, session: SessionState, oids: Sequence[int]) -> list[SqlType]:
        """Return the user's type that each oid stands for."""
        return await (await self._ready()).find_types(session, oids)

    async def convert(self, session: SessionState, given: Parameter, target: SqlType) -> Parameter:
        """Convert a parameter as an assignment does."""
        return await (await self._ready()).convert(session, given, target)

    def now(self, session: SessionState) -> int:
        """Return the value that now() would have in a statement of a session."""
        return self._executor.now(session)

    def cursor_of(self, result: Result) -> Cursor:
        """Return a cursor over the rows of a result."""
        return self._executor.cursor_of(result)

    async def end(self, session: SessionState) -> None:
        """Roll back the open transaction of a session that ends."""
        await self._executor.end(session)
