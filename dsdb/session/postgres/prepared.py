"""The statements that a client has prepared by Parse.

Named ones share their names with those of PREPARE, so EXECUTE and DEALLOCATE know them.  The unnamed one lasts until the next Parse of it,
even one that fails, or the next Query.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.protocol.postgres.messages import CACHED_MAX
from dsdb.protocol.postgres.values import NAME_TYPE_IDS, sql_type
from dsdb.sql.bind.statements.bound_statement import PreparedStatement
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.object_ids import FIRST_OID, type_oid
from dsdb.sql.errors import DuplicatePreparedStatementError, ProgramLimitError, SqlError, UndefinedPreparedStatementError
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.transfer.copy_command import CopyCommand
from dsdb.sql.resources.memory_budget import Holding
from dsdb.sql.resources.worker_thread import VALUES_MAX
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.prepared import PREPARED_MAX
from dsdb.sql.types.sql_type import UNKNOWN, SqlType

with deferrable_imports():
    from dsdb.sql.statements.scripts import by_dialect

Decoder: TypeAlias = Callable[[Sequence[bytes | None], "Prepared", Settings, list[Holding]], tuple[Parameter, ...]]
"""Decodes the values of a Bind.  The list gets the memory of long arrays.  Raises SqlError."""
Decoders: TypeAlias = dict[tuple[bool, ...], Decoder]


def _declared(type_ids: tuple[int, ...], count: int) -> tuple[tuple[SqlType, ...], bool, Decoders]:
    needs_catalog = not NAME_TYPE_IDS.isdisjoint(type_ids) or max(type_ids, default=0) >= FIRST_OID
    return tuple(map(sql_type, type_ids)) + (UNKNOWN,) * (count - len(type_ids)), needs_catalog, {}


_known_declared = lru_cache(CACHED_MAX)(_declared)
"""Many clients parse their statement again for each run."""


class Prepared:
    """A statement of Parse.

    statement: None for an empty text; type_ids: the oids of the types that the client gave, 0 for none; described: None until it is needed.
    """

    def __init__(self, text: str, statement: ParsedStatement | CopyCommand | None, type_ids: tuple[int, ...] = ()) -> None:
        if isinstance(statement, ParsedStatement) and len(type_ids) > statement.parameters and statement.row_tree is not None:
            statement = msgspec.structs.replace(statement, parameters=len(type_ids))
        self.text = text
        self.statement = statement
        self.type_ids = type_ids
        self.parameters = statement.parameters if isinstance(statement, ParsedStatement) else len(type_ids)
        """Their number."""
        declare = _known_declared if self.parameters + len(type_ids) <= VALUES_MAX else _declared
        types, needs_catalog, decoders = declare(type_ids, self.parameters)
        self.types = types
        """The declared type of each parameter; UNKNOWN if it has none, or one that dsdb lacks."""
        self.needs_catalog = needs_catalog
        """Whether a declared type may be a user's, or names objects."""
        self.decoders = decoders
        """Those of its types, by the formats of a Bind.  Statements with the same types share them."""
        self.described: PreparedStatement | None = None
        self.was_told = False
        """Whether the client has got the description."""

    def declare(self, found: Sequence[SqlType]) -> None:
        """Take the users' types that the catalogue has for `type_ids`."""
        own = [sql_type(oid) if type_.is_unknown else type_ for oid, type_ in zip(self.type_ids, found)]
        self.types, self.decoders = (*own, *self.types[len(own) :]), {}

    @property
    def is_planned(self) -> bool:
        """Whether PostgreSQL checks its names and types at Parse, and not only when it runs."""
        return isinstance(self.statement, ParsedStatement) and self.statement.is_query_or_write


class PreparedStatements:
    """The prepared statements of a connection, by name."""

    def __init__(self, state: SessionState) -> None:
        self._state = state
        self.by_name: dict[str, Prepared] = {}

    def make_room(self, name: str) -> None:
        """Drop the unnamed statement, or check that a name is free.  Raises DuplicatePreparedStatementError, ProgramLimitError."""
        if not name:
            self.by_name.pop("", None)
            return
        self._forget_deallocated(name)
        if name in self._state.prepared or name in self.by_name:
            raise DuplicatePreparedStatementError(f'prepared statement "{name}" already exists')
        if len(self.by_name) >= PREPARED_MAX:
            for known in list(self.by_name):
                self._forget_deallocated(known)
        if len(self.by_name) >= PREPARED_MAX:
            raise ProgramLimitError(f"a session has at most {PREPARED_MAX} prepared statements", hint="Close some.")

    def add(self, name: str, prepared: Prepared) -> None:
        """Keep a statement, after `make_room`.  Raises OutOfMemoryError."""
        if name and prepared.described is not None:
            self._state.take_prepared(name, prepared.described)
        self.by_name[name] = prepared

    def follow_dialect(self) -> None:
        """Let the statements follow a change of the dialect, because drivers prepare statements without telling their users."""
        for prepared in self.by_name.values():
            if prepared.is_planned:
                with suppress(SqlError):
                    found = by_dialect(prepared.text)
                    if found is not None and found.parameters == prepared.parameters:
                        prepared.statement = found

    def remove(self, name: str) -> None:
        """Drop a statement, if it exists."""
        self.by_name.pop(name, None)
        self._state.prepared.pop(name, None)

    def find(self, name: str) -> Prepared:
        """Return a statement.  Raises UndefinedPreparedStatementError."""
        prepared = self.by_name.get(name)
        if name and prepared is not None and prepared.described is not self._state.prepared.get(name):
            self._forget_deallocated(name)
            prepared = self.by_name.get(name)
        if prepared is None and name in self._state.prepared:
            described = self._state.prepared[name]
            prepared = self.by_name[name] = Prepared(described.statement.text, described.statement)
            if any(id_of_type(type_) for type_ in described.types):
                prepared.type_ids, prepared.needs_catalog = tuple(map(type_oid, described.types)), True
            prepared.types, prepared.described, prepared.decoders = described.types, described, {}
        if prepared is None:
            raise UndefinedPreparedStatementError(
                f'prepared statement "{name}" does not exist' if name else "unnamed prepared statement does not exist"
            )
        return prepared

    def _forget_deallocated(self, name: str) -> None:
        prepared = self.by_name.get(name) if name else None
        if prepared is not None and prepared.described is not None and self._state.prepared.get(name) is not prepared.described:
            del self.by_name[name]
