"""Bound expressions: sqlglot trees whose nodes carry their types in `meta`.

    node                              meta beyond `type` and `nullable`
    Column (bare engine name)         ordinal
    Cast(Literal) or Null             constant: True, datum     (every constant, with its exact value)
    Parameter(n)                      parameter: n          (and literal: its slot, if it stands for a literal: `literal_parameters`)
    Placeholder(Var)                  the parameter whose number a row of VALUES has in that column (`cells.shapes`)
    And Or Not EQ NEQ LT LTE GT GTE Is(Null) In Between Case Cast Coalesce      (operands of one type)
    Add, …, Anonymous(name)           call: the key of the overload in `dsdb.sql.functions`   (and routine: the call of a user's function)
    Subquery, Exists                  (bound by `queries`)
    Var                               engine: True          (SQL for the engine, made by the planner; else a column of `cells`)

Invariants:
- Every scalar node of a bound tree has a type.  Only a NULL or quoted literal whose type no context has determined has UNKNOWN.
- That type is no domain, and has no `modifier`.  A node of such a type has its `evaluated` type, and the other as `declared`.
- A bound tree has no Paren, because `render` prints all parentheses that the engine needs.
- `copy()` keeps meta.

Not here: printing a tree for the engine (`dsdb.sql.bind.render`), evaluating it on a row (`dsdb.sql.bind.scalars.evaluate`).
"""

from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Any

from sqlglot import exp

from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, UNKNOWN, SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import INT64_MAX, INT64_MIN, Datum

Render = Callable[[exp.Expr], str]
"""Prints a bound scalar for the engine."""
IS_IN_POLICY = "is in policy"
"""Mark of a call of a user's function, which then reads the present also in a statement about the past."""


def type_of(node: exp.Expr) -> SqlType:
    """Return the type of a bound node."""
    type_: SqlType = node.meta["type"]
    return type_


def declared_type(node: exp.Expr) -> SqlType:
    """Return the type of a bound node, with the domain or the modifier that it is known to have."""
    declared: SqlType | None = node.meta.get("declared")
    return declared if declared is not None and declared.evaluated == type_of(node) else type_of(node)


def nullable_of(node: exp.Expr) -> bool:
    """Return whether a bound node can be NULL."""
    return bool(node.meta.get("nullable", True))


def is_constant(node: exp.Expr) -> bool:
    """Return whether a bound node is a constant.  A literal that is bound as a parameter is pinned, and is one in the next pass."""
    meta = node.meta
    if "literal" in meta:
        meta["literal"].pin()
    return "constant" in meta


def has_value(node: exp.Expr) -> bool:
    """Do the same as `is_constant` without pinning a literal, for a caller that gives the same result for a parameter."""
    return "constant" in node.meta


def is_literal(node: exp.Expr) -> bool:
    """Return whether a node is a literal that is being bound as a parameter."""
    return "literal" in node.meta and node.meta["literal"].is_open


def converted(node: exp.Expr, function: Callable[[Any], Datum] | None, type_: SqlType | Callable[[Any], SqlType]) -> exp.Expr:
    """Convert a constant that is not NULL, or a node that `is_literal`.  type_: of the result, or a function of its value."""
    if is_literal(node):
        made: exp.Expr = node.meta["literal"].converted(node, function, type_)
        return made
    value = constant_of(node) if function is None else function(constant_of(node))
    return constant(value, type_ if isinstance(type_, SqlType) else type_(value))


def of_literals(operands: Sequence[exp.Expr], type_: SqlType, make: Callable[..., Datum]) -> exp.Expr | None:
    """Compute a value from literals and constants, without pinning any.  Return None if there is no literal, or another operand."""
    literals = list(filter(is_literal, operands))
    if not literals or len(literals) + sum(map(has_value, operands)) < len(operands):
        return None
    made: exp.Expr = literals[0].meta["literal"].computed(operands, type_, make)
    return made


def constant_of(node: exp.Expr) -> Datum:
    """Return the value of a constant node, in its type's storage form (text for UNKNOWN)."""
    datum: Datum = node.meta["datum"]
    return datum


def call_of(node: exp.Expr) -> str | None:
    """Return the key of the overload that a node calls, or None if it is no call."""
    key: str | None = node.meta.get("call") if node._meta else None
    return key


def routine_of(node: exp.Expr) -> RoutineCall | None:
    """Return the user's function that a node calls, or None."""
    found: RoutineCall | None = node._meta.get("routine") if node._meta else None
    return found


def vector_function_of(node: exp.Expr) -> VectorFunction | None:
    """Return the function of plpyarrow that a node calls, or None."""
    found: VectorFunction | None = node._meta.get("vector") if node._meta else None
    return found


class Marks(dict[str, Any]):
    """The meta of a bound node.  Copies of the node share the values, which are immutable; sqlglot would deep-copy them."""

    def __deepcopy__(self, memo: object) -> "Marks":
        """Copy the dict, but not its values."""
        return Marks(self)


def mark(node: exp.Expr, type_: SqlType, *, nullable: bool = True, **meta: Any) -> exp.Expr:
    """Set the type of a node in place.  Return the node."""
    item = type_.element or type_
    if type_.domain is not None or item.domain is not None or item.modifier is not None:
        meta["declared"], type_ = type_, type_.evaluated
    node._meta = Marks(node._meta or (), type=type_, nullable=nullable, **meta)
    return node


def constant(value: Datum, type_: SqlType, *, position: int | None = None) -> exp.Expr:
    """Make a constant node."""
    if value is None:
        node: exp.Expr = exp.Null()
    elif isinstance(value, bool):
        node = exp.Boolean(this=value)
    elif isinstance(value, int) and type_.is_integer:
        node = exp.Literal.number(value)
    else:
        node = exp.Literal.string(format_text(value, type_))
    mark(node, type_, nullable=value is None, constant=True, datum=value)
    if position is not None:
        node.meta["start"] = position - 1
    return node


def column(engine_name: str, type_: SqlType, *, nullable: bool, ordinal: int, position: int | None = None) -> exp.Expr:
    """Make a column node, which is a bare engine name."""
    node = exp.Column(this=exp.Identifier(this=engine_name, quoted=False))
    mark(node, type_, nullable=nullable, ordinal=ordinal)
    if position is not None:
        node.meta["start"] = position - 1
    return node


def as_output(value: exp.Expr, engine_name: str) -> exp.Expr:
    """Make an output of a SELECT.  It is always an Alias, also of a sub-query, which sqlglot's `alias_` would name itself."""
    return exp.Alias(this=value, alias=exp.Identifier(this=engine_name, quoted=False))


def call(node: exp.Expr, key: str, type_: SqlType, *, nullable: bool, **meta: Any) -> exp.Expr:
    """Mark a node as a call of an overload."""
    return mark(node, type_, nullable=nullable, call=key, **meta)


def session_number() -> exp.Expr:
    """Make the last argument of functions that read the catalogue: the last of the values that follow a statement's parameters."""
    return mark(exp.Parameter(this=exp.Literal.number(0)), BIGINT, nullable=False, parameter=0)


TESTED = "tested"
"""Engine name of the value in a test of a domain.  With a number from 1 on, it names a parameter that the test's node passes in."""


def domain_test(node: exp.Expr) -> exp.Expr | None:
    """Return the test of a node that checks a value or its items (`scalars.domains`); None for other nodes."""
    test: exp.Expr | None = node.meta.get("test")
    return test


def engine_text(text: str, type_: SqlType) -> exp.Expr:
    """Make a node from SQL that is printed for the engine unchanged."""
    return mark(exp.Var(this=text), type_, engine=True)


def conjuncts_of(condition: exp.Expr | None) -> list[exp.Expr]:
    """Split a condition into the parts that AND joins.  Return [] for None."""
    parts: list[exp.Expr] = []
    pending = [condition] if condition is not None else []
    while pending:
        part = pending.pop()
        if isinstance(part, exp.Paren):
            pending.append(part.this)
        elif isinstance(part, exp.And):
            pending += (part.expression, part.this)
        else:
            parts.append(part)
    return parts


def conjunction(conditions: Sequence[exp.Expr]) -> exp.Expr | None:
    """Join conditions by AND, as a balanced tree.  Return None for no conditions."""
    return balanced(exp.And, conditions) if conditions else None


def balanced(connector: type[exp.And] | type[exp.Or], operands: Sequence[exp.Expr]) -> exp.Expr:
    """Join operands by AND or OR in their order, as a tree of logarithmic depth."""
    if len(operands) == 1:
        return operands[0]
    middle = len(operands) // 2
    left, right = balanced(connector, operands[:middle]), balanced(connector, operands[middle:])
    node = connector(this=left, expression=right)
    return mark(node, BOOL, nullable=nullable_of(left) or nullable_of(right))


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
