"""The nodes of bound scalar expressions, and the functions that make them.

    leaves        Constant, ColumnRef, Parameter; CellValue, LetValue and DuckdbText
    calls         Call, also for operators such as `+`; AggregateCall, with its ORDER BY, FILTER and OVER
    conditions    Comparison, InList, IsNull, Not, And, Or
    others        Cast, Case, Coalesce, Let, ChosenParameter, DuckdbSpelling; SubQuery and Quantified (`dsdb.sql.ir.relational`)

Invariants:
- A node never changes.  So trees share their parts, and one node may stand in several places.
- `operands` has all scalars directly below a node, so code that only visits or replaces them needs to know no kind of node.
- Only a NULL, a quoted literal or a parameter whose type no context has determined has the type UNKNOWN.
- The `type` of a node is no domain, and has no modifier.  Such a type is its `declared_type`.
- Two nodes are equal if they compute the same in the same types.  Positions, nullability and the binder's notes do not count.

Not here: printing a scalar for DuckDB (`dsdb.sql.duckdb.printer`), and evaluating it on a row (`dsdb.sql.ir.evaluate`).
"""

import enum
from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from operator import attrgetter
from typing import Any, NamedTuple, Protocol, Self, TypeAlias, TypeVar

import msgspec
from msgspec.structs import replace

from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.registry import FunctionKind, Overload
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.sql.types.modifiers import exposed_type, is_limited
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, UNKNOWN, SqlType, TypeName
from dsdb.storage.datum import INT64_MAX, INT64_MIN, Datum

TESTED = "tested"
"""DuckDB name of the value in a test of a domain.  With a number from 1 on, it names a parameter that the test's node passes in."""
STATE = "state"
"""DuckDB name of the state of a `Reduction`."""


class Scalar(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """A bound scalar expression."""

    type: SqlType
    is_nullable: bool = True
    operands: "tuple[Scalar, ...]" = ()
    position: int | None = None
    """Of its own token in the statement, from 1."""
    declared: SqlType | None = None
    """The type that it was made with, if that has a domain or a modifier."""
    exposed: SqlType | None = None
    """The type with the modifier or domain that PostgreSQL gives it; None if it has no modifier there."""
    meant_type: SqlType | None = None
    """The type that PostgreSQL has for a value which released versions give as a text (`dsdb.sql.bind.scalars.meant_types`)."""
    named_oid: int | None = None
    """The oid of the type whose name pg_typeof() gives."""
    is_collated: bool = False
    """Whether it is the result of COLLATE."""
    is_checked: bool = False
    """Whether it converts to a domain.  Its plan then depends on the catalogue, even if the domain has no constraint yet."""
    is_direct: bool = False
    """Whether it is part of a direct argument, as `v` in rank(v) WITHIN GROUP (…).  It belongs to the group, not to its rows."""

    @property
    def declared_type(self) -> SqlType:
        """Its type, with the domain or the modifier that it is known to have."""
        return self.declared if self.declared is not None and self.declared.evaluated == self.type else self.type

    @property
    def exposed_type(self) -> SqlType:
        """The type of a column that is made from it (`dsdb.sql.types.modifiers`)."""
        return exposed_type(self.declared_type, self.exposed)

    def exposing(self, type_: SqlType | None) -> Self:
        """Return it with an exposed type."""
        noted = type_ if type_ is not None and (self.declared or is_limited(type_)) else None
        return self if noted is self.exposed else replace(self, exposed=noted)

    def with_operands(self, operands: "Sequence[Scalar]") -> Self:
        """Return it with as many other operands."""
        return replace(self, operands=tuple(operands))

    def with_type(self, type_: SqlType, *, nullable: bool = True) -> Self:
        """Return it with another type that has the same values."""
        evaluated, declared = split_type(type_)
        return replace(self, type=evaluated, declared=declared or self.declared, is_nullable=nullable)

    def at(self, position: int | None) -> Self:
        """Return it with a position, if there is one."""
        return self if position is None else replace(self, position=position)

    def signature(self) -> object:
        """Return what tells it from other nodes of its class with the same type and operands."""
        return None

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        if not isinstance(other, Scalar) or other.__class__ is not self.__class__:
            return False
        return self.signature() == other.signature() and self.type == other.type and self.operands == other.operands

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __hash__(self) -> int:
        return hash((self.signature(), self.operands))


AnyScalar = TypeVar("AnyScalar", bound=Scalar)
Render: TypeAlias = Callable[[Scalar], str]
"""Prints a scalar."""

type_of: Callable[[Scalar], SqlType] = attrgetter("type")
nullable_of: Callable[[Scalar], bool] = attrgetter("is_nullable")
_value_of = attrgetter("value")


def split_type(type_: SqlType) -> tuple[SqlType, SqlType | None]:
    """Return the fields `type` and `declared` of a node of some type."""
    item = type_.element or type_
    if type_.domain is not None or item.domain is not None or item.modifier is not None:
        return type_.evaluated, type_
    return type_ if item.collation is None else type_.unkeyed, None


# ---- Leaves ----


class Constant(Scalar, frozen=True, eq=False):
    """A value in its type's storage form, or the text of a quoted literal of type UNKNOWN."""

    value: Datum
    parameter: int | None = None
    """The number of the parameter whose value it is, in a tree for one run."""
    by_clock: Callable[[SqlType], Scalar] | None = None
    """For a quoted word such as 'today': makes its expression for a type."""
    takes_zone: bool | None = None
    """Unless None, the literal is read in the default formats.  True if it takes the session's time zone nevertheless."""
    is_empty_array: bool = False
    """Whether it was written as ARRAY[], and so converts to all arrays."""
    is_of_session: bool = False
    """Whether it is the value of current_user or the like.  A cast of it fails only for a row that needs the result."""

    def signature(self) -> object:
        """Return its parameter or its spelling, because 1.5 is not 1.50, nor 0.0 the same as -0.0."""
        if self.parameter is not None:
            return (self.parameter,)
        return self.value if self.value.__class__ is int else repr(self.value)


class ColumnRef(Scalar, frozen=True, eq=False):
    """A column, by its DuckDB name."""

    name: str

    def signature(self) -> object:
        """Return its name."""
        return self.name


class Pinnable(Protocol):
    """A literal that is bound as a parameter (implemented by `dsdb.sql.bind.literal_parameters.Slot`)."""

    @property
    def is_open(self) -> bool:
        """Whether the statement is still being bound."""

    def pin(self) -> None:
        """Note that the plan depends on the value."""

    def present_value(self, node: "Parameter") -> Datum:
        """Return the value of one of its nodes in this statement.  It may only suggest whether to `pin`."""


class ParameterTypes:
    """The types of a statement's parameters.  The client declares them, or the first use of a parameter determines its type."""

    def __init__(self, declared: Sequence[SqlType] = ()) -> None:
        self._types = dict(enumerate(declared, start=1))
        self.domains: dict[int, SqlType] = {}
        """The domains whose base types parameters have got from their first use, by number."""
        self.assigned: dict[int, SqlType] = {}
        """The types of the columns whose whole values parameters are, by number."""

    def get(self, number: int) -> SqlType:
        """Return the type of a parameter, or UNKNOWN if it is not determined yet."""
        return self._types.get(number, UNKNOWN)

    def decide(self, number: int, type_: SqlType) -> None:
        """Set the type of a parameter."""
        self._types[number] = type_

    def types(self, count: int) -> tuple[SqlType, ...]:
        """Return the types of parameters 1 to `count`."""
        return tuple([self._types.get(number, UNKNOWN) for number in range(1, count + 1)])


class Parameter(Scalar, frozen=True, eq=False):
    """A value that each run of a plan is given."""

    number: int
    """From 1.  Numbers up to 0 count back from the last value."""
    types: ParameterTypes | None = None
    """Those of the statement, if the statement names it."""
    is_variable: bool = False
    """Whether it stands for a variable of a routine, and not for a client's value."""
    literal: Pinnable | None = None
    """The literal that it stands for."""
    computed: Scalar | None = None
    """The scalar that it stands for, which is computed before the statement runs."""
    outer_column: str | None = None
    """The DuckDB name of the outer query's column that it stands for in a plan."""

    def signature(self) -> object:
        """Return its number."""
        return self.number


class CellValue(Scalar, frozen=True, eq=False):
    """A column of the table that has the literals of a long VALUES (`dsdb.sql.bind.queries.long_values`), by its DuckDB name."""

    name: str

    def signature(self) -> object:
        """Return its name."""
        return self.name


class DuckdbText(Scalar, frozen=True, eq=False):
    """SQL that is printed for DuckDB unchanged."""

    text: str

    def signature(self) -> object:
        """Return its text."""
        return self.text


def constant(value: Datum, type_: SqlType, *, position: int | None = None) -> Constant:
    """Make a constant."""
    evaluated, declared = split_type(type_)
    return Constant(value, type=evaluated, declared=declared, is_nullable=value is None, position=position)


def column(duckdb_name: str, type_: SqlType, *, nullable: bool, position: int | None = None) -> ColumnRef:
    """Make a column."""
    evaluated, declared = split_type(type_)
    return ColumnRef(duckdb_name, type=evaluated, declared=declared, is_nullable=nullable, position=position)


def column_for(duckdb_name: str, value: Scalar) -> ColumnRef:
    """Make the column that stands for a value, which an inner query gives under a name."""
    return ColumnRef(duckdb_name, type=value.type, is_nullable=value.is_nullable)


def parameter(number: int, type_: SqlType, *, nullable: bool = True) -> Parameter:
    """Make a parameter."""
    evaluated, declared = split_type(type_)
    return Parameter(number, type=evaluated, declared=declared, is_nullable=nullable)


def session_number() -> Parameter:
    """Make the last argument of functions that read the catalogue: the last of the values that follow a statement's parameters."""
    return Parameter(0, type=BIGINT, is_nullable=False)


def duckdb_text(text: str, type_: SqlType) -> DuckdbText:
    """Make a node from SQL that is printed for DuckDB unchanged."""
    return DuckdbText(text, type=split_type(type_)[0])


def is_constant(node: Scalar) -> bool:
    """Tell whether a node is a constant.  A literal that is bound as a parameter is pinned, and is one in the next pass.

    A caller that gives the same result for a parameter tests for the class `Constant` instead.
    """
    if isinstance(node, Parameter) and node.literal is not None:
        node.literal.pin()
    return isinstance(node, Constant)


def constant_of(node: Scalar) -> Datum:
    """Return the value of a node that `is_constant`."""
    assert isinstance(node, Constant), node
    return node.value


def is_literal(node: Scalar) -> bool:
    """Tell whether a node is a literal that is being bound as a parameter."""
    return isinstance(node, Parameter) and node.literal is not None and node.literal.is_open


def column_of(node: Scalar) -> str | None:
    """Return the DuckDB name of a column; None for other nodes."""
    return node.name if isinstance(node, ColumnRef) else None


def integer_type(value: int) -> SqlType:
    """Return the type of an integer literal, as in Postgres: INT if it fits, else BIGINT, else DECIMAL."""
    if -(2**31) <= value < 2**31:
        return INT
    return BIGINT if INT64_MIN <= value <= INT64_MAX else decimal_type(Decimal(value))


def decimal_type(value: Decimal) -> SqlType:
    """Return the narrowest DECIMAL(p,s) that holds a value with all its digits, or DECIMAL without precision beyond 38 digits."""
    _, digits, exponent = value.as_tuple()
    if not isinstance(exponent, int):
        return SqlType(TypeName.DECIMAL)
    scale = max(-exponent, 0)
    precision = max(len(digits) + max(exponent, 0), scale, 1)
    if precision > 38:
        return SqlType(TypeName.DECIMAL)
    return SqlType(TypeName.DECIMAL, precision, scale)


def datum_type(value: Datum) -> SqlType:
    """Return the type of a literal's value.  A str or None is UNKNOWN."""
    if isinstance(value, bool):
        return BOOL
    if isinstance(value, int):
        return integer_type(value)
    if isinstance(value, Decimal):
        return decimal_type(value)
    return UNKNOWN


# ---- Calls ----

Compute: TypeAlias = Callable[[Sequence[Any], Sequence[Any]], Any]
"""(arguments, parameters of the statement) → result."""

_APPENDING = ("array_append(anyarray,any)", "||(anyarray,any)")


class Reduction(NamedTuple):
    """Takes the items of an array one after another, as users' aggregates and operators with ANY or ALL do.

        state = initial ▸ for each item: state = step(state, the item's values, further operands) ▸ final(state)

    Its call has the array as its first operand, and is awaited like a call with an effect.  With OVER, the call has the arguments of the
    aggregate instead, and the window gives it the rows of each frame.  The scalars here are no operands of the call, so no rewrite
    changes them.  They have no sub-query, and only their own columns.

    name, object_id: of the aggregate or operator.  values: the columns that a step has besides STATE.  final: None to give the last state.
    """

    name: str
    object_id: int
    initial: Scalar
    step: Scalar
    values: tuple[ColumnRef, ...]
    final: Scalar | None = None
    is_strict: bool = False
    """Whether items with a NULL value are skipped, and a state that becomes NULL stays so."""
    starts_with_value: bool = False
    """Whether the first value of the first item is the first state."""
    is_distinct: bool = False
    is_quantified: bool = False
    """Whether an array that is NULL gives NULL, and does not stand for no rows.  The last of `values` is then a further operand."""

    @property
    def scalars(self) -> list[Scalar]:
        """All that it evaluates."""
        return [self.initial, self.step, *filter(None, [self.final])]

    @property
    def columns(self) -> list[str]:
        """The DuckDB names in a step."""
        return [STATE, *[each.name for each in self.values]]

    @property
    def has_rows(self) -> bool:
        """Whether each item is a row of values, and not the only value.  An array of arrays would need them to have one length."""
        return not self.is_quantified and (len(self.values) > 1 or any(each.type.is_array for each in self.values))

    @property
    def only_appends(self) -> bool:
        """Whether a step adds its value to the end of an array, so that many steps can be taken at once."""
        return call_of(self.step) in _APPENDING and list(map(column_of, self.step.operands)) == self.columns


class Call(Scalar, frozen=True, eq=False):
    """A call of a function or an operator.  Its arguments have the types of the overload."""

    overload: Overload
    """For a user's routine or a reduction, one that only tells its kind and volatility."""
    origin: object = None
    """A value that the copies of a volatile call share.  `CASE f() WHEN …` has f() in each branch, but calls it once."""
    domain_test: Scalar | None = None
    """The test of a call that checks a value or its items (`dsdb.sql.bind.scalars.domains`)."""
    has_free_items: bool = False
    """Whether each item of the row that it makes can stand without the others, as the columns of a set-returning function can."""
    reduction: Reduction | None = None
    routine: RoutineCall | None = None
    vector_function: VectorFunction | None = None
    """The routine as a function of plpyarrow, if it is called for many rows at once."""
    compute: Compute | None = None
    """Computes a routine or a reduction where nothing can be awaited."""
    is_fixed: bool = False
    """Whether an index or a generated column stores the routine's result."""
    is_in_policy: bool = False
    """Whether the routine reads the present, also in a statement about the past."""

    @property
    def name(self) -> str:
        """The name of its overload, which is never that of a user's routine."""
        return self.overload.name

    @property
    def arguments(self) -> tuple[Scalar, ...]:
        """Its operands, without those in the clauses of an aggregate."""
        return self.operands

    def with_arguments(self, arguments: Sequence[Scalar]) -> Self:
        """Return it with other arguments."""
        return replace(self, operands=tuple(arguments))

    def signature(self) -> object:
        """Return what it calls."""
        if self.reduction is not None:
            return self.overload.key, self.reduction.name, self.reduction.object_id, self.reduction.is_distinct
        return self.overload.key if self.routine is None else (self.overload.key, self.routine.routine.routine_id)


class SortKey(NamedTuple):
    """An element of ORDER BY."""

    value: Scalar
    is_descending: bool = False
    nulls_first: bool = False

    @property
    def direction(self) -> str:
        """Its direction in SQL, with the place of NULLs."""
        return f"{'DESC' if self.is_descending else 'ASC'} NULLS {'FIRST' if self.nulls_first else 'LAST'}"

    def of(self, value: Scalar) -> "SortKey":
        """Return the key that sorts another value in the same direction.  It has the same class."""
        return self.__class__(value, self.is_descending, self.nulls_first)


def sorted_values(order: Iterable[SortKey]) -> list[Scalar]:
    """Return the values of an ORDER BY."""
    return [*map(_value_of, order)]


def with_sorted_values(order: Iterable[SortKey], change: Callable[[Scalar], Scalar]) -> tuple[SortKey, ...]:
    """Return an ORDER BY with each value replaced."""
    return tuple([key.of(change(key.value)) for key in order])


class FrameEnd(NamedTuple):
    """The start or the end of a frame.  side: PRECEDING, FOLLOWING or CURRENT ROW.  offset: None for that, and for UNBOUNDED."""

    side: str
    offset: Scalar | None = None

    @property
    def is_unbounded(self) -> bool:
        """Whether it is an end of the partition."""
        return self.offset is None and self.side != "CURRENT ROW"


class WindowFrame(NamedTuple):
    """A frame.  unit: ROWS, RANGE or GROUPS.  excluded: the words after EXCLUDE, if any."""

    unit: str = "RANGE"
    start: FrameEnd = FrameEnd("PRECEDING")
    end: FrameEnd = FrameEnd("CURRENT ROW")
    excluded: str = ""

    @property
    def offsets(self) -> list[Scalar]:
        """The offsets of those ends that have one."""
        return [end.offset for end in (self.start, self.end) if end.offset is not None]

    def with_offsets(self, change: Callable[[Scalar], Scalar]) -> "WindowFrame":
        """Return it with each of these replaced."""
        start, end = [FrameEnd(each.side, each.offset and change(each.offset)) for each in (self.start, self.end)]
        return self._replace(start=start, end=end)


class Over(NamedTuple):
    """The clause OVER of a call.  frame: None for the default one."""

    partition: tuple[Scalar, ...] = ()
    order: tuple[SortKey, ...] = ()
    frame: WindowFrame | None = None

    @property
    def scalars(self) -> list[Scalar]:
        """Its keys and offsets."""
        return [*self.partition, *sorted_values(self.order), *(self.frame.offsets if self.frame else ())]

    def with_scalars(self, change: Callable[[Scalar], Scalar]) -> "Over":
        """Return it with each of these replaced, in their order."""
        partition, order = tuple(map(change, self.partition)), with_sorted_values(self.order, change)
        return Over(partition, order, self.frame and self.frame.with_offsets(change))


class AggregateCall(Call, frozen=True, eq=False):
    """A call of an aggregate or a window function.

    Its operands are its arguments, and then the scalars of its clauses.  Only its methods may change these, so that both agree.
    """

    argument_count: int = 0
    is_distinct: bool = False
    order: tuple[SortKey, ...] = ()
    """Its own ORDER BY, or that of WITHIN GROUP."""
    condition: Scalar | None = None
    """That of FILTER."""
    over: Over | None = None

    @property
    def arguments(self) -> tuple[Scalar, ...]:
        """The operands before those of its clauses."""
        return self.operands[: self.argument_count]

    def with_arguments(self, arguments: Sequence[Scalar]) -> Self:
        """Return it with other arguments."""
        return self._assembled(arguments, self.order, self.condition, self.over)

    def with_order(self, order: Iterable[SortKey]) -> Self:
        """Return it with another ORDER BY."""
        return self._assembled(self.arguments, tuple(order), self.condition, self.over)

    def with_condition(self, condition: Scalar | None) -> Self:
        """Return it with another FILTER."""
        return self._assembled(self.arguments, self.order, condition, self.over)

    def with_over(self, over: Over | None) -> Self:
        """Return it with another OVER."""
        return self._assembled(self.arguments, self.order, self.condition, over)

    def with_operands(self, operands: Sequence[Scalar]) -> Self:
        """Return it with other arguments, and other scalars in its clauses."""
        others = iter(operands[self.argument_count :])

        def following(_: Scalar) -> Scalar:
            return next(others)

        order, condition = with_sorted_values(self.order, following), self.condition and next(others)
        return self._assembled(operands[: self.argument_count], order, condition, self.over and self.over.with_scalars(following))

    def _assembled(self, arguments: Sequence[Scalar], order: tuple[SortKey, ...], condition: Scalar | None, over: Over | None) -> Self:
        operands = (*arguments, *sorted_values(order), *filter(None, [condition]), *(over.scalars if over else ()))
        return replace(self, operands=operands, argument_count=len(arguments), order=order, condition=condition, over=over)

    def signature(self) -> object:
        """Return what it calls, and its clauses."""
        return Call.signature(self), self.is_distinct, self.order, self.condition is None, self.over


def call(overload: Overload, arguments: Iterable[Scalar], type_: SqlType, *, nullable: bool, position: int | None = None) -> Call:
    """Make a call.  The arguments have the types of the overload already."""
    (evaluated, declared), operands = split_type(type_), tuple(arguments)
    if overload.kind is FunctionKind.SCALAR or overload.kind is FunctionKind.SET:
        return Call(overload, operands=operands, type=evaluated, declared=declared, is_nullable=nullable, position=position)
    count = len(operands)
    return AggregateCall(
        overload, argument_count=count, operands=operands, type=evaluated, declared=declared, is_nullable=nullable, position=position
    )


def call_by_key(key: str, arguments: Iterable[Scalar], type_: SqlType, *, nullable: bool) -> Call:
    """Do the same for the overload that has a key."""
    return call(OVERLOADS[key], arguments, type_, nullable=nullable)


def as_aggregate(node: Scalar) -> AggregateCall:
    """Return a node that is known to call an aggregate or a window function."""
    assert isinstance(node, AggregateCall), node
    return node


def call_of(node: Scalar) -> str | None:
    """Return the key of the overload that a node calls; None for other nodes."""
    return node.overload.key if isinstance(node, Call) else None


def routine_of(node: Scalar) -> RoutineCall | None:
    """Return the user's routine that a node calls; None for other nodes."""
    return node.routine if isinstance(node, Call) else None


def reduction_of(node: Scalar) -> Reduction | None:
    """Return the reduction that a node runs; None for other nodes."""
    return node.reduction if isinstance(node, Call) else None


# ---- Conditions ----


class Comparator(enum.StrEnum):
    """The operator of a comparison, as SQL."""

    EQ = "="
    NE = "<>"
    LT = "<"
    LE = "<="
    GT = ">"
    GE = ">="
    NOT_DISTINCT = "IS NOT DISTINCT FROM"
    DISTINCT = "IS DISTINCT FROM"


ORDER_COMPARATORS = (Comparator.LT, Comparator.LE, Comparator.GT, Comparator.GE)
NULL_SAFE_COMPARATORS = (Comparator.NOT_DISTINCT, Comparator.DISTINCT)
MIRRORED = {
    Comparator.EQ: Comparator.EQ,
    Comparator.LT: Comparator.GT,
    Comparator.LE: Comparator.GE,
    Comparator.GT: Comparator.LT,
    Comparator.GE: Comparator.LE,
}
"""The comparisons that bound a value, each with the one that has its operands swapped."""


class Comparison(Scalar, frozen=True, eq=False):
    """Compares two operands, whose types need no further cast for that."""

    operator: Comparator

    def signature(self) -> object:
        """Return its operator."""
        return self.operator


class InList(Scalar, frozen=True, eq=False):
    """Tests whether its first operand equals one of the others."""


class IsNull(Scalar, frozen=True, eq=False):
    """Tests whether its operand is NULL."""


class Not(Scalar, frozen=True, eq=False):
    """Negates its operand."""


class And(Scalar, frozen=True, eq=False):
    """The conjunction of two or more operands, which are evaluated from left to right."""


class Or(Scalar, frozen=True, eq=False):
    """The disjunction of two or more operands, which are evaluated from left to right."""


def comparison(operator: Comparator, left: Scalar, right: Scalar) -> Comparison:
    """Make a comparison of operands that are comparable as they are."""
    is_nullable = (left.is_nullable or right.is_nullable) and operator not in NULL_SAFE_COMPARATORS
    return Comparison(operator, operands=(left, right), type=BOOL, is_nullable=is_nullable)


def comparator_of(node: Scalar) -> Comparator | None:
    """Return the operator of a comparison; None for other nodes."""
    return node.operator if isinstance(node, Comparison) else None


def in_list(operand: Scalar, items: Iterable[Scalar]) -> InList:
    """Make IN of operands that are comparable as they are."""
    operands = (operand, *items)
    return InList(operands=operands, type=BOOL, is_nullable=any(map(nullable_of, operands)))


def null_test(operand: Scalar) -> IsNull:
    """Make IS NULL."""
    return IsNull(operands=(operand,), type=BOOL, is_nullable=False)


def negated(operand: Scalar) -> Not:
    """Make NOT."""
    return Not(operands=(operand,), type=BOOL, is_nullable=operand.is_nullable)


def connected(connective: type[And | Or], operands: Sequence[Scalar]) -> Scalar:
    """Join one or more conditions by AND or OR."""
    if len(operands) == 1:
        return operands[0]
    return connective(operands=tuple(operands), type=BOOL, is_nullable=any(map(nullable_of, operands)))


def conjunction(conditions: Sequence[Scalar]) -> Scalar | None:
    """Join conditions by AND.  Return None for no conditions."""
    return connected(And, conditions) if conditions else None


def conjuncts_of(condition: Scalar | None) -> list[Scalar]:
    """Split a condition into the parts that AND joins.  Return [] for None."""
    return [] if condition is None else flattened(condition, And) if isinstance(condition, And) else [condition]


def disjuncts_of(condition: Scalar) -> list[Scalar]:
    """Split a condition into the parts that OR joins."""
    return flattened(condition, Or)


def flattened(condition: Scalar, connective: type[And | Or]) -> list[Scalar]:
    """Split a condition into the parts that AND or OR joins, also within parentheses."""
    parts, pending = [], [condition]
    while pending:
        part = pending.pop()
        if isinstance(part, connective):
            pending += reversed(part.operands)
        else:
            parts.append(part)
    return parts


# ---- Other operations ----


class Cast(Scalar, frozen=True, eq=False):
    """Converts its operand to its type.  is_explicit: as CAST does, which cuts a text that is too long."""

    is_explicit: bool = False


class Case(Scalar, frozen=True, eq=False):
    """A CASE.  Its operands are the condition and the value of each WHEN, and then the value of ELSE."""

    is_joined_row: bool = False
    """Whether it gives the row of a table, or NULL if an outer join found none."""

    @property
    def conditions(self) -> tuple[Scalar, ...]:
        """The condition of each WHEN."""
        return self.operands[:-1:2]

    @property
    def branches(self) -> list[tuple[Scalar, Scalar]]:
        """The condition and the value of each WHEN."""
        return list(zip(self.operands[::2], self.operands[1::2]))

    @property
    def default(self) -> Scalar:
        """The value of ELSE."""
        return self.operands[-1]

    @property
    def results(self) -> tuple[Scalar, ...]:
        """The value of each WHEN, and that of ELSE."""
        return (*self.operands[1::2], self.operands[-1])


class Coalesce(Scalar, frozen=True, eq=False):
    """The first of its operands that is not NULL."""


class Let(Scalar, frozen=True, eq=False):
    """Evaluates some values once, and then a body that refers to them (`dsdb.sql.ir.sharing`)."""

    @property
    def values(self) -> tuple[Scalar, ...]:
        """All operands but the last.  Each has the `let_name` of its place."""
        return self.operands[:-1]

    @property
    def body(self) -> Scalar:
        """The last operand."""
        return self.operands[-1]


class LetValue(Scalar, frozen=True, eq=False):
    """A value of the innermost `Let` in whose body it stands."""

    name: str

    def signature(self) -> object:
        """Return its name."""
        return self.name


def let_name(place: int) -> str:
    """Return the DuckDB name of a value of a `Let`."""
    return f"let_{place}"


class ChosenParameter(Scalar, frozen=True, eq=False):
    """The parameter whose number a row of a long VALUES has.  Its operand is the `CellValue` with the number."""


class DuckdbSpelling(Scalar, frozen=True, eq=False):
    """The text that DuckDB itself has for its operand.  It differs for equal values such as 0 and -0."""


def cast_of(operand: Scalar, type_: SqlType, *, explicit: bool = False) -> Cast:
    """Make a cast that both executors have as it is."""
    evaluated, declared = split_type(type_)
    return Cast(explicit, operands=(operand,), type=evaluated, declared=declared, is_nullable=operand.is_nullable)


def case_of(branches: Iterable[tuple[Scalar, Scalar]], default: Scalar, type_: SqlType, *, nullable: bool = True) -> Case:
    """Make a CASE.  branches: the condition and the value of each WHEN."""
    (evaluated, declared), operands = split_type(type_), (*[part for branch in branches for part in branch], default)
    return Case(operands=operands, type=evaluated, declared=declared, is_nullable=nullable)


def coalesce_of(operands: Sequence[Scalar], type_: SqlType) -> Coalesce:
    """Make COALESCE of operands of one type."""
    evaluated, declared = split_type(type_)
    return Coalesce(operands=tuple(operands), type=evaluated, declared=declared, is_nullable=all(map(nullable_of, operands)))
