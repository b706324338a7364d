"""Makes and reads bound scalars: sqlglot trees whose nodes have types and other facts (`dsdb.sql.bind.facts`).

    node                              made by                   read by
    Column                            column                    column_of
    Literal, Boolean, Null            constant                  is_constant, constant_of
    Parameter                         parameter                 parameter_of
    Anonymous, also for `+`, …        call, call_by_key         call_of, overload_of, arguments_of, routine_of
    Case                              case_of                   branches_of, else_of
    And, Or                           balanced                  conjuncts_of, disjuncts_of
    Not, Is, Cast, EQ, LT, …          mark, null_test           arguments_of
    In, Coalesce                      mark                      arguments_of
    Filter, Window                    `scalars.calls`           `call_clauses`
    SubQuery, Quantified              their method `of`         their properties (`relational`)

Invariants:
- Every scalar node of a bound tree has a type.  Only a NULL or quoted literal whose type no context has determined has UNKNOWN.
- That type is no domain, and has no `modifier`.  A node of such a type has its `evaluated` type, and the other as `declared`.
- A bound tree has no Paren, because `render` prints all parentheses that the engine needs.

Not here: printing a tree for the engine (`dsdb.sql.bind.render`), evaluating it on a row (`dsdb.sql.bind.scalars.evaluate`).
"""

from collections.abc import Callable, Iterable, Sequence
from decimal import Decimal
from typing import TypeAlias

from sqlglot import exp

from dsdb.sql.bind.facts import (
    CALL,
    DATUM,
    DECLARED_TYPE,
    DOMAIN_TEST,
    IS_DISTINCT,
    IS_NOT_NULL,
    LITERAL,
    PARAMETER,
    ROUTINE,
    TYPE,
    VECTOR_FUNCTION,
)
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.registry import Overload
from dsdb.sql.parse.trees import at_position
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, UNKNOWN, SqlType, TypeName
from dsdb.sql.types.text_format import format_text
from dsdb.storage.datum import INT64_MAX, INT64_MIN, Datum

Scalar: TypeAlias = exp.Expr
"""A bound scalar."""
Render = Callable[[Scalar], str]
"""Prints a bound scalar for the engine."""

type_of = TYPE.of
is_typed = TYPE.is_on
"""Tells a scalar from the other nodes of a bound tree, such as the branches of a CASE."""
has_value = DATUM.is_on
"""Does the same as `is_constant` without pinning a literal, for a caller that gives the same result for a parameter."""
constant_of = DATUM.of
"""Returns the value of a constant, in its type's storage form (text for UNKNOWN)."""
parameter_of = PARAMETER.get
call_of = CALL.get
is_distinct = IS_DISTINCT.is_on
routine_of = ROUTINE.get
vector_function_of = VECTOR_FUNCTION.get
domain_test = DOMAIN_TEST.get


class EngineText(exp.Expression):
    """SQL that is printed for the engine unchanged.  Its `name` is the text."""


class CellValue(exp.Expression):
    """A column of the table that has the literals of a long VALUES (`cells.shapes`).  Its `name` is the engine name."""


class ChosenParameter(exp.Expression):
    """The parameter whose number a row of a long VALUES has."""

    @property
    def number(self) -> CellValue:
        """The column with the number."""
        number: CellValue = self.this
        return number


def declared_type(node: exp.Expr) -> SqlType:
    """Return the type of a bound node, with the domain or the modifier that it is known to have."""
    declared = DECLARED_TYPE.get(node)
    return declared if declared is not None and declared.evaluated == type_of(node) else type_of(node)


def nullable_of(node: exp.Expr) -> bool:
    """Return whether a bound node can be NULL."""
    return not IS_NOT_NULL.is_on(node)


def is_constant(node: exp.Expr) -> bool:
    """Return whether a bound node is a constant.  A literal that is bound as a parameter is pinned, and is one in the next pass."""
    if (literal := LITERAL.get(node)) is not None:
        literal.pin()
    return has_value(node)


def is_literal(node: exp.Expr) -> bool:
    """Return whether a node is a literal that is being bound as a parameter."""
    literal = LITERAL.get(node)
    return literal is not None and literal.is_open


def column_of(node: exp.Expr) -> str | None:
    """Return the engine name of a column; None for other nodes."""
    return node.name if isinstance(node, exp.Column) else None


def cast_operand(node: exp.Expr) -> exp.Expr | None:
    """Return the value that a cast converts; None for other nodes."""
    return node.this if isinstance(node, exp.Cast) else None


def overload_of(node: exp.Expr) -> Overload:
    """Return the overload of a call."""
    return OVERLOADS[CALL.of(node)]


def arguments_of(node: exp.Expr) -> list[exp.Expr]:
    """Return the arguments of a call or the operands of an operator, in order."""
    if type(node) is exp.Anonymous:
        return list(node.expressions)
    return [operand for operand in (node.this, node.expression, *node.expressions) if isinstance(operand, exp.Expr)]


def branches_of(case: exp.Expr) -> list[tuple[exp.Expr, exp.Expr]]:
    """Return the condition and the value of each WHEN of a CASE."""
    return [(branch.this, branch.args["true"]) for branch in case.args["ifs"]]


def else_of(case: exp.Expr) -> exp.Expr:
    """Return the ELSE of a bound CASE, which always has one."""
    value: exp.Expr = case.args["default"]
    return value


def results_of(case: exp.Expr) -> list[exp.Expr]:
    """Return the value of each WHEN of a CASE, and that of ELSE."""
    return [*[value for _, value in branches_of(case)], else_of(case)]


def mark(node: exp.Expr, type_: SqlType, *, nullable: bool = True) -> exp.Expr:
    """Set the type of a node in place.  Return the node."""
    item = type_.element or type_
    if type_.domain is not None or item.domain is not None or item.modifier is not None:
        DECLARED_TYPE.set(node, type_)
        type_ = type_.evaluated
    elif item.collation is not None:
        type_ = type_.unkeyed
    if nullable:
        IS_NOT_NULL.remove(node)
    else:
        IS_NOT_NULL.put(node)
    return TYPE.set(node, type_)


def constant(value: Datum, type_: SqlType, *, position: int | None = None) -> exp.Expr:
    """Make a constant node."""
    if value is None:
        node: exp.Expr = exp.Null()
    elif isinstance(value, bool):
        node = exp.Boolean(this=value)
    elif isinstance(value, int) and type_.is_integer:
        node = exp.Literal(this=str(value), is_string=False)
    else:
        node = exp.Literal(this=format_text(value, type_), is_string=True)
    return at_position(DATUM.set(mark(node, type_, nullable=value is None), value), position)


def column(engine_name: str, type_: SqlType, *, nullable: bool, position: int | None = None) -> exp.Expr:
    """Make a column node, which is a bare engine name."""
    return at_position(mark(exp.Column(this=exp.Identifier(this=engine_name, quoted=False)), type_, nullable=nullable), position)


def parameter(number: int, type_: SqlType, *, nullable: bool = True) -> exp.Expr:
    """Make a parameter node."""
    return PARAMETER.set(mark(exp.Parameter(this=exp.Literal(this=str(number), is_string=False)), type_, nullable=nullable), number)


def case_of(branches: Iterable[tuple[exp.Expr, exp.Expr]], default: exp.Expr, type_: SqlType, *, nullable: bool = True) -> exp.Expr:
    """Make a CASE.  branches: the condition and the value of each WHEN."""
    case = exp.Case(ifs=[exp.If(this=condition, true=value) for condition, value in branches], default=default)
    return mark(case, type_, nullable=nullable)


def null_test(operand: exp.Expr) -> exp.Expr:
    """Make IS NULL."""
    return mark(exp.Is(this=operand, expression=exp.Null()), BOOL, nullable=False)


def column_for(engine_name: str, value: exp.Expr) -> exp.Expr:
    """Make the column that stands for a value, which an inner query gives under a name."""
    return column(engine_name, type_of(value), nullable=nullable_of(value))


def call(node: exp.Expr, key: str, type_: SqlType, *, nullable: bool) -> exp.Expr:
    """Mark a node as a call of an overload."""
    return CALL.set(mark(node, type_, nullable=nullable), key)


def call_by_key(key: str, arguments: Sequence[exp.Expr], type_: SqlType, *, nullable: bool) -> exp.Expr:
    """Make a call of a known overload.  The arguments have its types already."""
    return call(exp.Anonymous(this=key.partition("(")[0], expressions=list(arguments)), key, type_, nullable=nullable)


def session_number() -> exp.Expr:
    """Make the last argument of functions that read the catalogue: the last of the values that follow a statement's parameters."""
    return parameter(0, BIGINT, nullable=False)


TESTED = "tested"
"""Engine name of the value in a test of a domain.  With a number from 1 on, it names a parameter that the test's node passes in."""


def engine_text(text: str, type_: SqlType) -> exp.Expr:
    """Make a node from SQL that is printed for the engine unchanged."""
    return mark(EngineText(this=text), type_)


def conjuncts_of(condition: exp.Expr | None) -> list[exp.Expr]:
    """Split a condition into the parts that AND joins.  Return [] for None."""
    return [] if condition is None else _operands(condition, exp.And)


def disjuncts_of(condition: exp.Expr) -> list[exp.Expr]:
    """Split a condition into the parts that OR joins."""
    return _operands(condition, exp.Or)


def _operands(condition: exp.Expr, connector: type[exp.Connector]) -> list[exp.Expr]:
    parts, pending = [], [condition]
    while pending:
        part = pending.pop()
        if isinstance(part, connector):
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
