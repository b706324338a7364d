"""The interface between sessions and the statement executor."""

from collections.abc import Sequence
from typing import Protocol

from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.ports.transaction_status import Begin
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.sql_type import SqlType


class StatementPort(Protocol):
    """Prepares and runs statements.  Raises SqlError, also while a result streams.  Cancellation stops a statement."""

    async def prepare_in_thread(self, text: str) -> Sequence[ParsedStatement]:
        """Split a text into statements.  A thread does so if it takes long."""

    async def describe(self, session: SessionState, statement: ParsedStatement, types: Sequence[SqlType]) -> PreparedStatement:
        """Return the types of a statement's parameters and the columns of its result, without running it.

        types: of the first parameters, UNKNOWN for those that the context decides.
        """

    async def run(
        self, session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], *, begin: Begin = Begin.NO
    ) -> Result:
        """Run a statement.  `begin` selects the kind of transaction to begin if none is open."""

    async def find_types(self, session: SessionState, oids: Sequence[int]) -> list[SqlType]:
        """Return the user's type that each oid stands for; UNKNOWN if the session's database has none."""

    async def convert(self, session: SessionState, given: Parameter, target: SqlType) -> Parameter:
        """Convert a parameter as an assignment does, which checks the constraints of domains."""

    def now(self, session: SessionState) -> int:
        """Return the value that now() would have in a statement of a session."""

    def cursor_of(self, result: Result) -> Cursor:
        """Return a cursor over the rows of a result, for a client that reads them in steps."""

    async def end(self, session: SessionState) -> None:
        """Roll back the open transaction of a session that ends."""
