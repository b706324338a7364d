"""A session in which a restore runs its statements and its steps, with the rights of the user."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.transfer.backups import RestoreStep
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.executor import StatementExecutor
from dsdb.sql.statements.planning import StatementPlanner


class InternalSession:
    """A session beside the user's, whose settings are the defaults."""

    def __init__(self, execution: Execution, database: str) -> None:
        user = execution.session
        self._executor = StatementExecutor(execution.services, StatementPlanner())
        self.state = SessionState(database=database, user=user.user)
        self.state.act_as(user.user, user.settings["role"], user.settings.role_ids, is_superuser=user.settings["is_superuser"] == "on")

    def parse(self, text: str) -> tuple[ParsedStatement, ...]:
        """Return the statements of a text.  Raises SqlErrors."""
        return self._executor.prepare(text)

    async def run(self, text: str) -> None:
        """Run statements that return no rows.  Raises SqlErrors."""
        try:
            for statement in self.parse(text):
                await self._executor.run(self.state, statement, ())
        except SqlError:
            self.state.fail_transaction()
            raise

    async def step(self, work: Callable[[Execution], Awaitable[None]], table_id: int | None = None) -> None:
        """Run a function as a statement of the open transaction.  table_id: of the table whose rows it writes.  Raises SqlErrors."""
        await self._executor.run(self.state, ParsedStatement(text="RESTORE", tree=RestoreStep(work=work)), ())
        if table_id is not None and self.state.transaction is not None:
            # So the commit fails if the table was altered meanwhile.
            self.state.transaction.used.add(table_id)

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        """Run the block in a transaction, which is rolled back unless the block commits it."""
        try:
            await self.run("BEGIN")
            yield
        finally:
            await self._executor.end(self.state)
