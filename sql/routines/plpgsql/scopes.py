"""The names of a body while it is compiled: its variables, its labels and its types.

A scope is the last link of a chain, with a link for each declaration.  It never changes, so SQL that is parsed later finds the names as
they were at its place.
"""

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.plpgsql.activation import Jump
from dsdb.sql.session.state.result import Notice
from dsdb.sql.types.sql_type import SqlType


class CursorQuery(NamedTuple):
    """The query of a bound cursor.  scope: in which its arguments are variables."""

    declaration: syntax.BoundCursor
    arguments: "tuple[Variable, ...]"
    scope: "Scope"


class Variable(msgspec.Struct, frozen=True, kw_only=True):
    """A variable.  is_flexible: it takes the type of each value, as a `record` does."""

    name: str
    slot: int
    type: SqlType
    is_flexible: bool = False
    is_constant: bool = False
    is_not_null: bool = False
    cursor: CursorQuery | None = None

    @property
    def is_row(self) -> bool:
        """Whether it has fields."""
        return self.type.is_row


class Reference(NamedTuple):
    """A variable, and the names that follow its own."""

    variable: Variable
    fields: tuple[str, ...]


class Level:
    """A block, a loop, or the routine itself.  next_turn: of a loop."""

    def __init__(self, label: str | None, next_turn: Jump | None = None) -> None:
        self.label = label
        self.exit = Jump()
        self.next_turn = next_turn


class Unit:
    """The state that the parts of one body share."""

    def __init__(self, call: RoutineCall, conflict: str, prints_parameters: bool | None) -> None:
        self.call = call
        self.conflict = conflict
        """How to resolve a name that is both a variable and a column: error, use_variable or use_column."""
        self.prints_parameters = prints_parameters
        """Its option #print_strict_params."""
        self.types: list[SqlType] = []
        """Of the variables, by slot."""
        self.outputs: list[Variable] = []
        self.lookups: list[tuple[Callable[[StatementBinder], SqlType], SqlType]] = []
        """The declared types that depend on the catalogue, and how each was found."""
        self.syntax_checks: list[Callable[[], Any]] = []
        """Each parses one piece of SQL."""
        self.warnings: list[Notice] = []
        self.line = 1
        """Of the part that is compiled."""
        self.is_validating = False
        """Whether it is compiled for CREATE, not for a call."""
        self.binder: StatementBinder | None = None
        """Finds types while the body is compiled."""

    def variable(self, name: str, type_: SqlType, **options: Any) -> Variable:
        """Return a variable in a new slot."""
        self.types.append(type_)
        options.setdefault("is_flexible", type_.is_row and type_.fields is None)
        return Variable(name=name, slot=len(self.types) - 1, type=type_, **options)


class Scope(NamedTuple):
    """The names at one place.  Without a variable, the link begins its level."""

    unit: Unit
    level: Level
    outer: "Scope | None" = None
    name: str = ""
    variable: Variable | None = None

    def entering(self, level: Level) -> "Scope":
        """Return the scope inside a block or a loop."""
        return Scope(self.unit, level, self)

    def with_name(self, name: str, variable: Variable) -> "Scope":
        """Return the scope after a declaration."""
        return Scope(self.unit, self.level, self, name, variable)

    def links(self) -> "Iterator[Scope]":
        """Yield the chain, from this link outward."""
        link: Scope | None = self
        while link is not None:
            yield link
            link = link.outer

    def find(self, parts: tuple[str, ...]) -> Reference | None:
        """Return what `[label.]variable[.field …]` means, if anything."""
        for link in self.links():
            variable = link.variable
            if variable is None:
                continue
            if link.name == parts[0] and (len(parts) == 1 or variable.is_row):
                return Reference(variable, parts[1:])
            if (link.level.label, link.name) == parts[:2] and (len(parts) == 2 or variable.is_row):
                return Reference(variable, parts[2:])
        return None

    def reference(self, name: syntax.Name) -> Reference:
        """Return what a name means.  Raises SqlSyntaxError."""
        found = self.find(name.parts)
        if found is None:
            raise SqlSyntaxError(f'"{name}" is not a known variable', position=name.offset + 1)
        return found
