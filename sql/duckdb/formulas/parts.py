"""Separates a formula into its leaves and its operations.

A *formula* is arithmetic on plain DECIMALs: + − × /, abs, avg, CASE, coalesce, greatest, least, and nullif with 0.  Its *leaves* are
all other values in it but constants, and the conditions of its CASEs.  Its *skeleton* has a `Leaf` in place of each:

    x - 1.3 * avg(y)    ─▶    leaf_0 - 1.3 * (leaf_1 / leaf_2)    with the leaves x, sum(y) and nullif(count(y), 0)

Invariants:
- All leaves can be evaluated before the skeleton: one in a branch that may fail has the conditions of that branch around it.
- The printer prints a skeleton exactly, without estimates.
"""

from collections.abc import Mapping, Sequence
from decimal import Decimal
from functools import partial

import msgspec

from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.decimals import decimal_of, precision_and_scale, sum_aggregate_type
from dsdb.sql.ir.properties import is_harmless, is_volatile
from dsdb.sql.ir.relational import ChangeScalar, SubQuery
from dsdb.sql.ir.rewriting import rewritten
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    Case,
    Cast,
    Coalesce,
    ColumnRef,
    Constant,
    DuckdbText,
    Scalar,
    call_by_key,
    call_of,
    case_of,
    cast_of,
    constant,
    decimal_type,
    negated,
    null_test,
    type_of,
)
from dsdb.sql.types.sql_type import BIGINT, INT, NUMERIC, SMALLINT, SqlType

NODES_MAX = 80
"""Size of a formula outside its aggregates.  It bounds the rounding errors of estimates, and the copies that they make."""
SUMMED_PRECISION_MAX = 26
"""Sums of values with up to so many digits fit DuckDB's DECIMAL."""
QUOTIENT = "/(numeric,numeric)"
_NULLIF = "nullif(any,any)"
_OPERATIONS = frozenset(
    {QUOTIENT, "greatest(any...)", "least(any...)"}
    | {f"{name}(numeric,numeric)" for name in "+-*"}
    | {f"{name}(numeric)" for name in ("neg", "pos", "abs")}
)
_SUMS = {"avg(int2)": "sum(int2)", "avg(int4)": "sum(int4)", "avg(int8)": "sum(int8)", "avg(numeric)": "sum(numeric)"}


class Leaf(DuckdbText, frozen=True, eq=False):
    """The name of a leaf in a skeleton."""

    is_nonzero: bool = False
    """Whether the leaf is nullif(…, 0)."""


def leaf_for(value: Scalar, number: int) -> Leaf:
    """Make the name of a leaf."""
    return Leaf(f"leaf_{number}", is_nonzero(value), type=value.type)


class UnfitError(Exception):
    """A formula is too large, or has a part that estimates cannot follow."""


def is_fixed_number(type_: SqlType) -> bool:
    """Tell whether a type is an integer or a DECIMAL(p, s)."""
    return type_ in (SMALLINT, INT, BIGINT) or (type_.is_numeric and type_.precision is not None)


def average_of(total: Scalar, count: Scalar) -> Scalar:
    """Make the average of some values from their sum and their number."""
    return call_by_key(QUOTIENT, [total, _unless_zero(count)], NUMERIC, nullable=True)


def _unless_zero(number: Scalar) -> Scalar:
    zero = constant(0 if number.type.is_integer else Decimal(0), number.type)
    return call_by_key(_NULLIF, [number, zero], number.type, nullable=True)


def _opened(node: Scalar) -> Scalar:
    """Return avg() as a quotient, and other nodes as they are."""
    if not isinstance(node, AggregateCall) or (key := _SUMS.get(node.overload.key)) is None:
        return node
    [value] = node.arguments
    if value.type == NUMERIC and (node.is_distinct or not isinstance(value, ColumnRef)):
        return node  # count() would compute the text of each value
    type_ = BIGINT if OVERLOADS[key].result == "int8" else sum_aggregate_type([value.type], ())
    total = msgspec.structs.replace(node, overload=OVERLOADS[key], type=type_, declared=None)
    return average_of(total, msgspec.structs.replace(node, overload=OVERLOADS["count(each)"], type=BIGINT, declared=None))


def is_nonzero(node: Scalar) -> bool:
    """Tell whether a node is nullif(…, 0) of an exact number."""
    if call_of(node) != _NULLIF or not (node.type == NUMERIC or is_fixed_number(node.type)):
        return False
    zero = node.operands[1]
    while isinstance(zero, Cast):
        [zero] = zero.operands
    return isinstance(zero, Constant) and zero.value == 0


def is_operation(node: Scalar) -> bool:
    """Tell whether a node of a formula belongs to its skeleton, and has operands."""
    if isinstance(node, Cast):
        source = node.operands[0].type
        return is_fixed_number(source) and (node.type == NUMERIC or (source.is_integer and _holds_all(node.type, source)))
    return node.type == NUMERIC and (isinstance(node, Case | Coalesce) or call_of(node) in _OPERATIONS or is_nonzero(node))


def _holds_all(target: SqlType, source: SqlType) -> bool:
    """Tell whether a type is a DECIMAL(p, 0) with room for all values of an integer type."""
    return is_fixed_number(target) and not target.scale and (target.precision or 0) >= precision_and_scale(source)[0]


def terms_of(formula: Scalar) -> list[Scalar]:
    """Return the operations, the constants and the leaves of a formula, with its averages as quotients."""
    terms = [_opened(formula)]
    for term in terms:
        terms += map(_opened, term.operands) if is_operation(term) and len(terms) <= NODES_MAX else ()
    return terms


def divides(formula: Scalar) -> bool:
    """Tell whether a formula has a quotient."""
    return QUOTIENT in map(call_of, terms_of(formula))


def is_costly(formula: Scalar) -> bool:
    """Tell whether a value is a formula, and no skeleton, whose text costs more than its leaves: it divides, or its leaves are no texts."""
    terms = terms_of(formula) if formula.type == NUMERIC else []
    leaves = [each for each in terms if not is_operation(each) and not isinstance(each, Constant)]
    return bool(leaves) and Leaf not in map(type, leaves) and (QUOTIENT in map(call_of, terms) or NUMERIC not in map(type_of, leaves))


def with_fixed_summands(node: Scalar) -> Scalar | None:
    """Return sum() or avg() of a CASE over numbers of one scale, if only a NULL has made it plain.  That is thirty times as fast."""
    if not isinstance(node, AggregateCall) or call_of(node) not in ("sum(numeric)", "avg(numeric)") or node.operands[0].type != NUMERIC:
        return None
    if not isinstance(node.operands[0], Case) or (fixed := _with_fixed_scale(node.operands[0])) is None:
        return None
    changed = node.with_arguments([fixed])
    return changed if node.name == "avg" else cast_of(changed.with_type(sum_aggregate_type([fixed.type], ())), NUMERIC)


def _with_fixed_scale(node: Scalar) -> Scalar | None:
    if isinstance(node, Constant) and node.type == NUMERIC and isinstance(node.value, Decimal):
        node = constant(node.value, decimal_type(node.value))
    if not isinstance(node, Case) or node.type != NUMERIC:
        bare = node.operands[0] if isinstance(node, Cast) and node.type == NUMERIC else node
        return bare if is_fixed_number(bare.type) else None
    values = {each: _with_fixed_scale(each) for each in node.results if not (isinstance(each, Constant) and each.value is None)}
    sizes = [precision_and_scale(each.type) for each in values.values() if each is not None]
    if len(sizes) < len(values) or len({scale for _, scale in sizes}) != 1 or max(sizes)[0] > SUMMED_PRECISION_MAX:
        return None
    type_ = decimal_of(*max(sizes))
    *results, default = [cast_of(values.get(each) or constant(None, type_), type_) for each in node.results]
    return case_of(zip(node.conditions, results), default, type_)


def outside_aggregates(*values: Scalar) -> list[Scalar]:
    """Return the nodes of some values, without those inside their aggregates and sub-queries."""
    nodes = list(values)
    for node in nodes:
        nodes += () if isinstance(node, AggregateCall) or len(nodes) > NODES_MAX else node.operands
    return nodes


def skeleton_of(formula: Scalar, name: ChangeScalar) -> Scalar:
    """Return a formula with its leaves replaced.  name: takes a leaf.  Raises UnfitError."""
    nodes = outside_aggregates(formula)
    if len(nodes) > NODES_MAX or any(map(is_volatile, nodes)):
        raise UnfitError
    return _separated(formula, name)


def _separated(node: Scalar, name: ChangeScalar) -> Scalar:
    node = _opened(node)
    if isinstance(node, Constant):
        return node
    if not is_operation(node):
        return name(node)
    if isinstance(node, Call) and is_nonzero(node):
        return node.with_operands([_separated(node.operands[0], name), node.operands[1]])
    operands = []
    for at, operand in enumerate(node.operands):
        skipped, chosen = _conditions_of(node, at)
        operands.append(_separated(operand, partial(_guarded, name, skipped, chosen) if skipped or chosen else name))
    return node.with_operands(operands)


def _conditions_of(node: Scalar, at: int) -> tuple[Sequence[Scalar], Scalar | None]:
    """Return the conditions under which an operand is not evaluated, and one that must hold as well."""
    if isinstance(node, Case):
        return node.conditions[: at // 2], node.operands[at - 1] if at % 2 else None
    return [negated(null_test(each)) for each in node.operands[:at] if isinstance(node, Coalesce)], None


def _guarded(name: ChangeScalar, skipped: Sequence[Scalar], chosen: Scalar | None, leaf: Scalar) -> Scalar:
    # DuckDB evaluates aggregates and sub-queries for all rows in any case.
    value = leaf.operands[0] if is_nonzero(leaf) else leaf
    if isinstance(value, AggregateCall | SubQuery | DuckdbText) or is_harmless(value):
        return name(leaf)
    # The copies of nested conditions would multiply.
    if any(isinstance(node, Case | Coalesce | SubQuery) for node in outside_aggregates(*skipped, *filter(None, [chosen]))):
        raise UnfitError
    null = constant(None, leaf.type)
    branches = [(condition, null) for condition in skipped]
    return name(case_of(branches, leaf, leaf.type) if chosen is None else case_of([*branches, (chosen, leaf)], null, leaf.type))


def with_leaves(skeleton: Scalar, values: Mapping[str, Scalar]) -> Scalar:
    """Return a skeleton with values in place of its leaves, by their names."""

    def valued(node: Scalar) -> Scalar | None:
        if not isinstance(node, Leaf):
            return None
        # Later estimates then know again that it is not 0.
        return _unless_zero(values[node.text]) if node.is_nonzero and isinstance(values[node.text], ColumnRef) else values[node.text]

    return rewritten(skeleton, valued)


def is_null_without_leaves(skeleton: Scalar) -> bool:
    """Tell whether a skeleton is NULL if all its leaves are, as in a row that an outer join adds."""
    if isinstance(skeleton, Constant | Leaf):
        return isinstance(skeleton, Leaf) or skeleton.value is None
    if isinstance(skeleton, Case) and Constant not in map(type, skeleton.conditions):
        return is_null_without_leaves(skeleton.default)
    is_strict = isinstance(skeleton, Cast) or (isinstance(skeleton, Call) and skeleton.overload.strict) or is_nonzero(skeleton)
    return (any if is_strict else all)(map(is_null_without_leaves, skeleton.operands))
