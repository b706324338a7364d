"""The descriptor of a routine: a function, a procedure or an aggregate.

Invariants:
- A routine is identified by its schema, its name and the types of its input arguments.
- CREATE OR REPLACE keeps the id.
"""

import enum
from collections.abc import Callable, Sequence
from typing import ClassVar, Self

import msgspec

from dsdb.sql.catalog.code.aggregates import Aggregate
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, with_each_type
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.roles import PUBLIC_ID, Grant, Right
from dsdb.sql.types.sql_type import TEXT, VARBIT, SqlType

LANGUAGE_OIDS = {"sql": 14, "plpgsql": 13_563, "plpython3u": 13_600, "plpyarrow": 13_610}
"""The languages in which routines can be written."""
INTERNAL_LANGUAGE = "internal"
"""That of built-in functions and of aggregates, which have no body."""
DEFAULT_COST, DEFAULT_ROWS = 100.0, 1_000.0
"""The COST of a routine, and the ROWS of a function that returns a set, unless it has its own."""

UNTRUSTED_LANGUAGES = ("plpython3u", "plpyarrow")
"""Their code can do all that the node's user of the operating system can, so only superusers may write it."""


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


class RoutineDescriptor(Member, frozen=True, kw_only=True):
    """A function, a procedure or an aggregate."""

    KIND: ClassVar[str] = "routine"
    ID_FIELD: ClassVar[str] = "routine_id"
    NAME_SPACE: ClassVar[str] = "routine"

    routine_id: int
    arguments: tuple[RoutineArgument, ...]
    result: SqlType
    """Of one row if it returns a set.  With several output arguments, or those of a procedure, a RECORD with their fields."""
    language: str
    body: str
    returns_set: bool = False
    is_procedure: bool = False
    is_standard_body: bool = False
    """Whether the body was written as `RETURN …` or `BEGIN ATOMIC … END`, not as a string.  `body` then has the stored texts of its
    statements, separated by semicolons, with SELECT for RETURN."""
    is_return_body: bool = False
    """Whether it was written as `RETURN …`."""
    volatility: str = "v"
    """As in pg_proc: i, s or v."""
    is_strict: bool = False
    is_security_definer: bool = False
    is_leakproof: bool = False
    parallel: str = "u"
    """As in pg_proc: s, r or u.  Like the cost, it has no effect."""
    cost: float = DEFAULT_COST
    rows: float = 0.0
    settings: tuple[tuple[str, str], ...] = ()
    """Those of its SET clauses."""
    grants: tuple[Grant, ...] = (Grant(PUBLIC_ID, Right.EXECUTE),)
    references: tuple[ViewReference, ...] = ()
    """The tables of a standard body, in the order of its text."""
    aggregate: Aggregate | None = None

    @property
    def table_references(self) -> tuple[ViewReference, ...]:
        """See `Member.table_references`."""
        return self.references

    @property
    def code_ids(self) -> tuple[int, ...]:
        """See `Member.code_ids`."""
        return () if self.aggregate is None else self.aggregate.code_ids

    @property
    def source(self) -> str:
        """Its body as pg_proc has it."""
        return "aggregate_dummy" if self.aggregate is not None else "" if self.is_standard_body else self.body

    @property
    def words(self) -> tuple[str, ...]:
        """The kinds by which statements can name it."""
        return ("ROUTINE", self.noun.upper(), *(() if self.aggregate is None else ("FUNCTION",)))

    @property
    def noun(self) -> str:
        """What it is, as messages name it."""
        return "procedure" if self.is_procedure else "function" if self.aggregate is None else "aggregate"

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
        return f"{self.name}({','.join(signature_name(argument.type) for argument in self.inputs)})"

    def with_texts(self, changed: Callable[[str], str]) -> Self:
        """Return it with each default, and a standard body, replaced by the result of a function."""
        replace = msgspec.structs.replace
        arguments = [each if each.default is None else replace(each, default=changed(each.default)) for each in self.arguments]
        return replace(self, arguments=tuple(arguments), body=changed(self.body) if self.is_standard_body else self.body)

    def takes(self, types: Sequence[SqlType], *, with_outputs: bool = False) -> bool:
        """Tell whether these are the types of its inputs, or of all its arguments."""
        return [type_key(argument.type) for argument in (self.arguments if with_outputs else self.inputs)] == list(map(type_key, types))

    def clashes_with(self, other: Member) -> bool:
        """Tell whether another member of its name is a routine with the same inputs."""
        return isinstance(other, RoutineDescriptor) and self.takes([argument.type for argument in other.inputs])


def signature_name(type_: SqlType) -> str:
    """Return the name of a type in a signature, where `character` has no length."""
    return type_.general_name if not id_of_type(type_) else str(type_)


def type_key(type_: SqlType) -> object:
    """Return what tells a type from others in a signature: not its length, nor its present labels or fields.  CHAR counts as TEXT."""
    if type_.element is not None and type_.domain is None:
        return (type_key(type_.element),)
    return id_of_type(type_) or without_fixed_types(type_).name.name


def without_fixed_types(type_: SqlType) -> SqlType:
    """Return TEXT for CHAR and VARBIT for BIT, also in arrays and rows.  Released versions stored signatures so."""
    if type_.domain is not None or type_.row_type_id:
        return type_
    if type_.element is not None or type_.fields is not None:
        parts = with_each_type((type_.element, type_.fields), without_fixed_types)
        return msgspec.structs.replace(type_, element=parts[0], fields=parts[1])
    return msgspec.structs.replace(type_, name=VARBIT.name if type_.is_bits else TEXT.name if type_.definition.is_padded else type_.name)


class RoutineCall(msgspec.Struct, frozen=True):
    """A routine as one place calls it.  types: of all its arguments; result: as in the descriptor.  Neither is polymorphic."""

    routine: RoutineDescriptor
    types: tuple[SqlType, ...]
    result: SqlType
