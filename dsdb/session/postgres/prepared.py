"""The statements that a client has prepared by Parse.

Named ones share their names with those of PREPARE, so EXECUTE and DEALLOCATE know them.  The unnamed one lasts until the next Parse of it,
even one that fails, or the next Query.
"""

import msgspec
from sqlglot import exp

from dsdb.protocol.postgres.values import sql_type
from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.catalog.object_ids import declared_row_type
from dsdb.sql.errors import DuplicatePreparedStatementError, ProgramLimitError, UndefinedPreparedStatementError
from dsdb.sql.execute.connection.session_state import SessionState
from dsdb.sql.execute.statements.prepare import PREPARED_MAX
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.transfer.copy_command import CopyCommand
from dsdb.sql.types.sql_type import UNKNOWN

_PLANNED = (exp.Query, exp.Values, exp.Insert, exp.Update, exp.Delete, exp.Merge)


class Prepared:
    """A statement of Parse.

    statement: None for an empty text; type_ids: the oids of the types that the client gave, 0 for none; declared: these types, UNKNOWN for
    those that dsdb lacks; described: None until they are needed.
    """

    def __init__(self, text: str, statement: ParsedStatement | CopyCommand | None, type_ids: tuple[int, ...] = ()) -> None:
        if isinstance(statement, ParsedStatement) and statement.row_tree is not None and len(type_ids) > statement.parameters:
            statement = msgspec.structs.replace(statement, parameters=len(type_ids))
        self.text = text
        self.statement = statement
        self.type_ids = type_ids
        self.declared = tuple([declared_row_type(oid) or sql_type(oid) for oid in type_ids])
        self.has_rows = any((type_.element or type_).is_row for type_ in self.declared)
        """Whether only its description has the fields of some declared types."""
        self.parameters = statement.parameters if isinstance(statement, ParsedStatement) else len(type_ids)
        """Their number."""
        self.types = self.declared + (UNKNOWN,) * (self.parameters - len(type_ids))
        """The declared type of each parameter."""
        self.described: PreparedStatement | None = None
        self.was_told = False
        """Whether the client has got the description."""

    def describe(self, described: PreparedStatement) -> None:
        """Keep its description."""
        self.described = described
        if self.has_rows:
            self.types = tuple([found if (own.element or own).is_row else own for own, found in zip(self.types, described.types)])

    @property
    def is_planned(self) -> bool:
        """Whether PostgreSQL checks its names and types at Parse, and not only when it runs."""
        return isinstance(self.statement, ParsedStatement) and isinstance(self.statement.tree, _PLANNED)


class PreparedStatements:
    """The prepared statements of a connection, by name."""

    def __init__(self, state: SessionState) -> None:
        self._state = state
        self._statements: dict[str, Prepared] = {}

    def make_room(self, name: str) -> None:
        """Drop the unnamed statement, or check that a name is free.  Raises DuplicatePreparedStatementError, ProgramLimitError."""
        if not name:
            self._statements.pop("", None)
            return
        self._forget_deallocated(name)
        if name in self._state.prepared or name in self._statements:
            raise DuplicatePreparedStatementError(f'prepared statement "{name}" already exists')
        if len(self._statements) >= PREPARED_MAX:
            for known in list(self._statements):
                self._forget_deallocated(known)
        if len(self._statements) >= PREPARED_MAX:
            raise ProgramLimitError(f"a session has at most {PREPARED_MAX} prepared statements", hint="Close some.")

    def add(self, name: str, prepared: Prepared) -> None:
        """Keep a statement, after `make_room`.  Raises OutOfMemoryError."""
        if name and prepared.described is not None:
            self._state.take_prepared(name, prepared.described)
        self._statements[name] = prepared

    def remove(self, name: str) -> None:
        """Drop a statement, if it exists."""
        self._statements.pop(name, None)
        self._state.prepared.pop(name, None)

    def find(self, name: str) -> Prepared:
        """Return a statement.  Raises UndefinedPreparedStatementError."""
        if name:
            self._forget_deallocated(name)
        prepared = self._statements.get(name)
        if prepared is None and name in self._state.prepared:
            described = self._state.prepared[name]
            prepared = self._statements[name] = Prepared(described.statement.text, described.statement)
            prepared.declared = prepared.types = described.types
            prepared.described = described
        if prepared is None:
            raise UndefinedPreparedStatementError(
                f'prepared statement "{name}" does not exist' if name else "unnamed prepared statement does not exist"
            )
        return prepared

    def _forget_deallocated(self, name: str) -> None:
        prepared = self._statements.get(name) if name else None
        if prepared is not None and prepared.described is not None and self._state.prepared.get(name) is not prepared.described:
            del self._statements[name]
