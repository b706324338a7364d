"""Answers questions about bound trees: do they have effects, aggregates or windows, can they fail, and when are they NULL."""

from collections.abc import Callable, Iterable

from dsdb.sql.functions.registry import FunctionKind, Volatility
from dsdb.sql.ir.relational import Modify, Select, SubQuery, SubQueryKind, own_nodes
from dsdb.sql.ir.rewriting import Tree, column_names, nodes_in, relations_in
from dsdb.sql.ir.scalars import (
    NULL_SAFE_COMPARATORS,
    AggregateCall,
    And,
    Call,
    Cast,
    ColumnRef,
    Comparison,
    Constant,
    InList,
    IsNull,
    LetValue,
    Not,
    Or,
    Parameter,
    Scalar,
    call_of,
    column_of,
    constant_of,
    is_constant,
    is_literal,
)
from dsdb.sql.types.sql_type import BIGINT, INT, INTERVAL, SMALLINT, VECTORS, SqlType
from dsdb.storage.encoding.array_header import listed

# ---- Effects and volatility ----


def is_effect(node: Scalar) -> bool:
    """Tell whether a node is a sub-query that locks rows, or calls a function that must be awaited, such as nextval()."""
    return node.overload.has_effect if isinstance(node, Call) else isinstance(node, SubQuery) and takes_locks(node.query)


def is_awaited(node: Scalar) -> bool:
    """Tell whether the row executor must wait for a node: it has an effect, or calls a function of plpyarrow."""
    return (isinstance(node, Call) and node.vector_function is not None) or is_effect(node)


def is_volatile(node: Scalar) -> bool:
    """Tell whether a node has an effect, or may have another value each time.  A stable function of a user is only awaited."""
    if isinstance(node, Call):
        return node.overload.volatility is Volatility.VOLATILE
    return isinstance(node, SubQuery) and takes_locks(node.query)


def is_draw(node: Scalar) -> bool:
    """Tell whether a node is a volatile call without an effect, such as random()."""
    return isinstance(node, Call) and node.overload.volatility is Volatility.VOLATILE and not node.overload.has_effect


def reads_session(node: Scalar) -> bool:
    """Tell whether a node calls a function whose value an effect may change, such as current_setting() or currval()."""
    return isinstance(node, Call) and node.overload.name in ("current_setting", "currval", "lastval")


def has_effects(tree: Tree) -> bool:
    """Tell whether a tree locks or writes rows, or has a call with an effect."""
    return _has_call_or_lock(tree, _has_effect)


def has_volatile(tree: Tree) -> bool:
    """Tell whether a tree locks or writes rows, or has a volatile call."""
    return _has_call_or_lock(tree, is_volatile)


def _has_effect(call: Call) -> bool:
    return call.overload.has_effect


def _has_call_or_lock(tree: Tree, test: Callable[[Call], bool]) -> bool:
    nodes = nodes_in(tree)
    classes = set(map(type, nodes))
    if (Call in classes or AggregateCall in classes) and any(isinstance(node, Call) and test(node) for node in nodes):
        return True
    return (SubQuery in classes or not isinstance(tree, Scalar)) and takes_locks(tree)


def takes_locks(tree: Tree) -> bool:
    """Tell whether a tree locks or writes rows, also in a sub-query."""
    for node in relations_in(tree):  # noqa: SIM110
        if isinstance(node, Modify) or (isinstance(node, Select) and node.locks):
            return True
    return False


def origin_of(node: Scalar) -> object | None:
    """Return a value that the copies of a volatile call or sub-query share; None if it is not volatile."""
    return next(((type(node), part.origin) for part in nodes_in(node) if isinstance(part, Call) and is_volatile(part)), None)


def with_reducing_nodes(nodes: Iterable[Scalar]) -> list[Scalar]:
    """Return some nodes, and those in the scalars of the reductions among them."""
    found = list(nodes)
    for node in found:
        if isinstance(node, Call) and node.reduction is not None:
            found += own_nodes(*node.reduction.scalars)
    return found


# ---- Aggregates, windows and sets ----


def is_group_aggregate(node: Scalar) -> bool:
    """Tell whether a node calls an aggregate without OVER."""
    return isinstance(node, AggregateCall) and node.over is None


def is_window_call(node: Scalar) -> bool:
    """Tell whether a node is a call with OVER.  Its arguments are computed after grouping."""
    return isinstance(node, AggregateCall) and node.over is not None


def is_set_call(node: Scalar) -> bool:
    """Tell whether a node calls a set-returning function."""
    return isinstance(node, Call) and node.overload.kind is FunctionKind.SET


def group_aggregates(*scalars: Scalar) -> list[AggregateCall]:
    """Return the calls of aggregates without OVER in some scalars, outside their sub-queries."""
    return [node for node in own_nodes(*scalars) if isinstance(node, AggregateCall) and node.over is None]


def window_calls(*scalars: Scalar) -> list[AggregateCall]:
    """Return the calls with OVER in some scalars, outside their sub-queries."""
    return [node for node in own_nodes(*scalars) if isinstance(node, AggregateCall) and node.over is not None]


def has_set_calls(scalars: Iterable[Scalar]) -> bool:
    """Tell whether some scalars call a set-returning function outside their sub-queries."""
    return FunctionKind.SET in [node.overload.kind for node in own_nodes(*scalars) if isinstance(node, Call)]


def is_grouped(select: Select) -> bool:
    """Tell whether a SELECT gives a row for each group."""
    return bool(select.group or select.having or (AggregateCall in select.scalar_classes and group_aggregates(*select.results)))


def has_total(select: Select) -> bool:
    """Tell whether a SELECT may make a group even of no rows: it has aggregates without keys, or grouping sets."""
    return not all(isinstance(key, ColumnRef) for key in select.group) if select.group else is_grouped(select)


# ---- Equal expressions ----


def is_same(left: Scalar, right: Scalar, *, may_miss: bool = False) -> bool:
    """Tell whether two expressions are equal.  If other values of their literals could make them so, the literals are pinned.

    may_miss: a wrong "no" changes no result, so literals that differ now may stay parameters.
    """
    if left == right:
        return True
    values: list[Scalar] = []
    pairs = [(left, right)]
    for one, other in pairs:
        are_values = [isinstance(each, Constant) or is_literal(each) for each in (one, other)]
        if all(are_values) and not (may_miss and _present(one) != _present(other)):
            values += (one, other)
        elif any(are_values) or type(one) is not type(other) or column_of(one) != column_of(other):
            return False
        pairs += zip(one.operands, other.operands)
    for value in values:
        is_constant(value)
    return False


def _present(node: Scalar) -> object:
    return node.literal.present_value(node) if isinstance(node, Parameter) and node.literal is not None else constant_of(node)


# ---- Errors and NULL ----

_HARMLESS = (InList, IsNull, Not, And, Or)
_HARMLESS_CALLS = ("=ANY(any,anyarray)", "<>ALL(any,anyarray)")
_INTEGERS = (SMALLINT, INT, BIGINT)


def is_harmless(condition: Scalar) -> bool:
    """Tell whether a condition cannot raise an error for any row."""
    pending = [condition]
    for node in pending:
        if isinstance(node, Parameter | ColumnRef | LetValue) or is_constant(node):
            continue
        if not (_is_strict_comparison(node) or isinstance(node, _HARMLESS) or call_of(node) in _HARMLESS_CALLS or _widens_integers(node)):
            return False
        pending += node.operands
    return True


def _widens_integers(node: Scalar) -> bool:
    """Tell whether a node casts an integer or an array of them to a wider type.  Drivers send the narrowest type that has the values."""
    if not isinstance(node, Cast):
        return False
    source, target = node.operands[0].type, node.type
    if source.element is not None and target.element is not None:
        source, target = source.element, target.element
    return source in _INTEGERS and target in _INTEGERS[_INTEGERS.index(source) :]


def fails_alike(condition: Scalar) -> bool:
    """Tell whether a condition fails for all rows or for none, as `year = $1 + 1` does.  So more rows may be tested by it."""

    def fixed(node: Scalar) -> Scalar | None:
        nodes = own_nodes(node)
        is_fixed = not any(
            isinstance(each, ColumnRef | SubQuery | AggregateCall) or is_volatile(each) or is_awaited(each) for each in nodes
        )
        return Constant(None, type=node.type) if is_fixed else None

    # Only the operands of the whole condition are replaced.  One within an OR may be guarded by another branch.
    operands = [fixed(each) or each for each in condition.operands] if isinstance(condition, Comparison | InList) else None
    return is_harmless(condition if operands is None else condition.with_operands(operands))


def needs_guard(condition: Scalar) -> bool:
    """Tell whether a condition parses a column, divides by one, or takes its root or logarithm.  Other calls seldom fail."""
    return any(_is_partial(node) and column_names(node.operands[-1:]) for node in own_nodes(condition))


def _is_partial(node: Scalar) -> bool:
    if isinstance(node, Cast):
        return not node.type.is_text and (node.operands[0].type.is_text or node.operands[0].type.is_json)
    return isinstance(node, Call) and node.name in ("/", "%", "div", "mod", "sqrt", "ln", "log", "log10")


def _is_strict_comparison(node: Scalar) -> bool:
    return isinstance(node, Comparison) and node.operator not in NULL_SAFE_COMPARATORS


def is_null_with(node: Scalar, is_subject: Callable[[Scalar], bool]) -> bool:
    """Tell whether an expression is NULL if some part of it, the subject, is."""
    if is_subject(node):
        return True
    if isinstance(node, InList | Not | Cast):
        return is_null_with(node.operands[0], is_subject)
    is_strict = _is_strict_comparison(node) or (type(node) is Call and node.overload.strict)
    return is_strict and any(is_null_with(operand, is_subject) for operand in node.operands)


# ---- Forms of values in DuckDB ----

_OF_ITEMS = frozenset({"ARRAY", "array_agg", "string_to_array", "regexp_split_to_array", "regexp_match"})
"""Functions that return a flat array, unless they take arrays."""


def is_flat(node: Scalar) -> bool:
    """Tell whether a value is known to have no header in DuckDB: it is no array, or a flat one in all rows."""
    if not node.type.is_array or node.type.name in VECTORS:
        return True
    if is_constant(node):
        value = constant_of(node)
        return value is None or (isinstance(value, tuple) and listed(value, True) is value)
    if isinstance(node, Cast):
        return node.operands[0].type.is_array and is_flat(node.operands[0])
    if isinstance(node, SubQuery):
        return node.kind is SubQueryKind.ARRAY
    return isinstance(node, Call) and node.name in _OF_ITEMS and not node.operands[0].type.is_array


def has_unseen_spellings(type_: SqlType) -> bool:
    """Tell whether DuckDB takes different values of a type for the same: '1 month' and '30 days', or 0 and -0."""
    item = type_.element or type_
    return item.is_float or item.plain == INTERVAL
