"""The descriptor of a routine: a function or a procedure.

Invariants:
- A routine is identified by its schema, its name and the types of its input arguments.
- CREATE OR REPLACE keeps the id.
"""

import enum

import msgspec

from dsdb.sql.catalog.roles import ROOT_ID, Grant
from dsdb.sql.types.sql_type import SqlType


class ArgumentMode(enum.StrEnum):
    """The direction of an argument, as in pg_proc.proargmodes."""

    IN = "i"
    OUT = "o"
    INOUT = "b"
    VARIADIC = "v"
    TABLE = "t"


class RoutineArgument(msgspec.Struct, frozen=True, kw_only=True):
    """An argument, or a column of RETURNS TABLE.  name: "" if it has none; default: stored text (`stored.texts`)."""

    name: str
    type: SqlType
    mode: ArgumentMode = ArgumentMode.IN
    default: str | None = None

    @property
    def is_input(self) -> bool:
        """Whether the caller gives its value."""
        return self.mode in (ArgumentMode.IN, ArgumentMode.INOUT, ArgumentMode.VARIADIC)

    @property
    def is_output(self) -> bool:
        """Whether it is a part of the result."""
        return self.mode in (ArgumentMode.OUT, ArgumentMode.INOUT, ArgumentMode.TABLE)


class RoutineDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A function or a procedure."""

    routine_id: int
    database_id: int
    name: str
    arguments: tuple[RoutineArgument, ...]
    result: SqlType
    """Of one row if it returns a set.  With several output arguments, or those of a procedure, a RECORD with their fields."""
    language: str
    body: str
    schema_id: int = 0
    """0: `public`."""
    returns_set: bool = False
    is_procedure: bool = False
    is_standard_body: bool = False
    """Whether the body was written as `RETURN …` or `BEGIN ATOMIC … END`, not as a string."""
    volatility: str = "v"
    """As in pg_proc: i, s or v."""
    is_strict: bool = False
    is_security_definer: bool = False
    is_leakproof: bool = False
    parallel: str = "u"
    """As in pg_proc: s, r or u.  Like the cost, it has no effect."""
    cost: float = 100.0
    rows: float = 0.0
    settings: tuple[tuple[str, str], ...] = ()
    """Those of its SET clauses."""
    owner_id: int = ROOT_ID
    grants: tuple[Grant, ...] = ()
    comment: str | None = None

    @property
    def inputs(self) -> tuple[RoutineArgument, ...]:
        """The arguments whose values the caller gives."""
        return tuple([argument for argument in self.arguments if argument.is_input])

    @property
    def outputs(self) -> tuple[RoutineArgument, ...]:
        """The arguments that make up the result."""
        return tuple([argument for argument in self.arguments if argument.is_output])

    @property
    def signature(self) -> str:
        """Its name and the types of its inputs, as error messages show them."""
        return f"{self.name}({','.join(str(argument.type) for argument in self.inputs)})"


class RoutineCall(msgspec.Struct, frozen=True):
    """A routine as one place calls it.  types: of all its arguments; result: as in the descriptor.  Neither is polymorphic."""

    routine: RoutineDescriptor
    types: tuple[SqlType, ...]
    result: SqlType
