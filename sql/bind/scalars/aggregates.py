"""Rules that bind calls of aggregates and window functions, with DISTINCT, ORDER BY, FILTER, WITHIN GROUP and OVER.

FILTER, OVER and WITHIN GROUP are nodes around a parsed call, and become clauses of the bound one.

Not here: resolving the name of a call (`calls`), and the transition functions of users' aggregates (`routines.aggregates`).
"""

import math
from collections.abc import Sequence
from contextlib import nullcontext

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import IS_BUILT_IN, VARIABLE
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import (
    coerce,
    coerce_exactly,
    is_unknown,
    largest_common_scale,
    require_equality,
    require_order,
    without_relabelling,
)
from dsdb.sql.bind.scalars.conditions import compare, row_of
from dsdb.sql.bind.scalars.database_order import before_ordering, sorted_value
from dsdb.sql.bind.scalars.json_building import JSON_AGGREGATES, aggregate_pieces, distinct_aggregate
from dsdb.sql.bind.scalars.json_constructors import GATHERING_AGGREGATES, gathered_pieces, returned_by_aggregate, standard_aggregate
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.pattern_order import in_using_order
from dsdb.sql.bind.scalars.routines.arguments import aggregate_parts
from dsdb.sql.bind.scalars.routines.calls import ResolvedCall
from dsdb.sql.bind.scalars.row_values import is_never_compared
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    FrameOffsetError,
    GroupingError,
    InvalidColumnReferenceError,
    NullNotAllowedError,
    SqlSyntaxError,
    UndefinedFunctionError,
    UndefinedObjectError,
    WindowingError,
    WrongObjectTypeError,
)
from dsdb.sql.functions import FunctionKind, is_aggregate_name, is_window_name
from dsdb.sql.functions.aggregates.general import OF_ARRAYS, ORDERED_SETS
from dsdb.sql.functions.aggregates.statistics import SPREADS, is_exact_spread
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.functions.decimals import SCALE_MAX
from dsdb.sql.functions.formats import session_zone
from dsdb.sql.ir.properties import is_group_aggregate, is_set_call, is_window_call
from dsdb.sql.ir.relational import SubQuery, own_nodes
from dsdb.sql.ir.rewriting import with_scalars_rewritten
from dsdb.sql.ir.scalars import (
    AggregateCall,
    And,
    Comparator,
    FrameEnd,
    Over,
    Scalar,
    SortKey,
    WindowFrame,
    as_aggregate,
    case_of,
    column_of,
    connected,
    constant,
    constant_of,
    is_constant,
)
from dsdb.sql.parse.dialect.json_nodes import JSON_AGGREGATE_CALLS
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.trees import copy_of, walk
from dsdb.sql.types.builtin.times import interval_span
from dsdb.sql.types.sql_type import BIGINT, DOUBLE, INTERVAL, NUMERIC, TEXT, SqlType, TypeName
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.routines.aggregates import aggregate_call, as_array_reduction


def is_windowed(node: exp.Expr) -> bool:
    """Return whether a parsed call has OVER."""
    node = _with_schema(node)
    while isinstance(node.parent, exp.Filter | exp.WithinGroup | exp.IgnoreNulls | exp.RespectNulls):
        node = node.parent
    return isinstance(node.parent, exp.Window) and node.arg_key == "this"


def bind_aggregate_call(node: exp.Expr, name: str, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind the call of a built-in aggregate or window function, without its FILTER and OVER."""
    position, windowed = position_of(node), is_windowed(node)
    _check_place(node, name, binder, has_over=windowed)
    inner = binder.within(f"the arguments of {name}", allow_aggregates=windowed and binder.context.allow_aggregates)
    arguments, order, distinct = _without_modifiers(node, arguments)
    if _counts_rows(node, name, arguments, inner, is_distinct=distinct):
        arguments = []
    if distinct and name in JSON_AGGREGATES:
        return distinct_aggregate(name, arguments, order, aggregate_pieces(name, arguments, inner), inner)
    if distinct and name in GATHERING_AGGREGATES:
        return distinct_aggregate(name, arguments, order, [*gathered_pieces(name, arguments, inner), constant("", TEXT)], inner)
    with largest_common_scale() if name in ("sum", "avg") and not binder.context.has_wide_numerics else nullcontext():
        name, bound = _aggregated_values(node, name, arguments, inner)
    if name in ("sum", "avg"):
        bound = list(map(_summable, bound))
    if isinstance(node.parent, exp.WithinGroup):
        call = _ordered_set_call(name, bound, node.parent, inner, position)
    else:
        call = _plain_call(name, bound, position, is_distinct=distinct)
        if order is not None:
            call = call.with_order([_bind_ordered(item, inner) for item in order.expressions])
    return _distinct(call, windowed, position) if distinct else call


def _check_place(node: exp.Expr, name: str, binder: Binder, *, has_over: bool) -> None:
    """Check that a call has the clauses that its function needs, and that its own clause allows it."""
    if name == "grouping" and isinstance(node.parent, exp.Window | exp.Filter):
        raise SqlSyntaxError("GROUPING takes neither FILTER nor OVER", position=position_of(node))
    if has_over:
        return
    if is_window_name(name) and not is_aggregate_name(name):
        raise WrongObjectTypeError(f"window function {name} requires an OVER clause", position=position_of(node))
    if not binder.context.allow_aggregates:
        raise GroupingError(f"aggregate functions are not allowed in {binder.context.clause}", position=position_of(node))


def _without_modifiers(node: exp.Expr, arguments: list[exp.Expr]) -> tuple[list[exp.Expr], exp.Expr | None, bool]:
    """Return the bare arguments of a call, its ORDER BY, and whether it has DISTINCT."""
    order: exp.Expr | None = node.args.get("order")
    if arguments and isinstance(arguments[-1], exp.Order):
        order = arguments[-1]
        arguments[-1] = order.this
    if arguments and isinstance(arguments[0], exp.Distinct):
        return [*arguments[0].expressions, *arguments[1:]], order, True
    return arguments, order, False


def _counts_rows(node: exp.Expr, name: str, arguments: list[exp.Expr], binder: Binder, *, is_distinct: bool) -> bool:
    """Tell whether a call is count(*), or count(ROW(…)), whose fields this binds.  Raises SqlErrors, also for a misplaced `*`."""
    is_plain_count = name == "count" and not is_distinct
    if len(arguments) == 1 and isinstance(arguments[0], exp.Star):
        if not is_plain_count:
            raise SqlSyntaxError(f"{name}(*) is not a call", position=position_of(node))
        return True
    if is_plain_count and len(arguments) == 1 and (row := row_of(arguments[0])) is not None:
        for part in row:
            binder.bind(part)
        return True  # a row is never NULL, whatever is in it
    if not arguments and name == "count":
        raise WrongObjectTypeError("count(*) must be used to call a parameterless aggregate function", position=position_of(node))
    return False


def _summable(value: Scalar) -> Scalar:
    """Drop a scale that would leave a sum too few digits before the point."""
    return coerce_exactly(value, NUMERIC) if (value.type.scale or 0) > SCALE_MAX else value


def _ordered_set_call(name: str, bound: list[Scalar], within: exp.WithinGroup, binder: Binder, position: int | None) -> AggregateCall:
    """Make the call of an aggregate with WITHIN GROUP."""
    if name not in ORDERED_SETS:
        raise UndefinedFunctionError(f"{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP", position=position)
    ordered = [_bind_ordered(item, binder) for item in within.expression.expressions]
    if len(ordered) != 1:
        raise FeatureNotSupportedError(f"{name} takes one expression in WITHIN GROUP", position=position)
    # The overload depends on the type of the ordered expression too, as in Postgres.
    form = OF_ARRAYS.get(name, name) if bound and bound[0].type.is_array else name
    call = as_aggregate(make_call(form, [*bound, ordered[0].value], position))
    return call.with_arguments(call.operands[:-1]).with_order([ordered[0].of(call.operands[-1])])


def _plain_call(name: str, bound: list[Scalar], position: int | None, *, is_distinct: bool) -> AggregateCall:
    """Make the call of an aggregate without WITHIN GROUP."""
    is_exact = name in SPREADS and not is_distinct and len(bound) == 1 and is_exact_spread(bound[0].type)
    call = as_aggregate(make_call(f"EXACT_{name.upper()}" if is_exact else name, bound, position))
    if name in ORDERED_SETS:
        raise WrongObjectTypeError(f"WITHIN GROUP is required for ordered-set aggregate {name}", position=position)
    return call


def bind_user_aggregate(node: exp.Expr, resolved: ResolvedCall, binder: Binder) -> Scalar:
    """Bind the call of a user's aggregate.  Its arguments are bound already, because only their types tell that it is one."""
    routine, parts, context = resolved.call.routine, aggregate_parts(node), binder.context
    assert routine.aggregate is not None, routine.name
    position, windowed, inner = position_of(node), is_windowed(node), own_nodes(*resolved.arguments)
    if isinstance(_with_schema(node).parent, exp.WithinGroup):
        raise WrongObjectTypeError(f"{node.name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP", position=position)
    if not parts.arguments and not parts.is_star:
        raise WrongObjectTypeError(f"{node.name}(*) must be used to call a parameterless aggregate function", position=position)
    if not windowed and not context.allow_aggregates:
        raise GroupingError(f"aggregate functions are not allowed in {context.clause}", position=position)
    if any(map(is_window_call, inner)):
        error = WindowingError if windowed else GroupingError
        raise error(f"{'window' if windowed else 'aggregate'} function calls cannot contain window function calls", position=position)
    if not windowed and any(map(is_group_aggregate, inner)):
        raise GroupingError("aggregate function calls cannot be nested", position=position)
    if any(map(is_set_call, inner)):
        raise FeatureNotSupportedError("aggregate function calls cannot contain set-returning function calls", position=position)
    if windowed and (parts.is_distinct or parts.order):
        words = "DISTINCT" if parts.is_distinct else "aggregate ORDER BY"
        raise FeatureNotSupportedError(f"{words} is not implemented for window functions", position=position)
    if windowed and routine.aggregate.plain.modification != "r":
        raise FeatureNotSupportedError(f"aggregate function {routine.signature} does not support use as a window function")
    of_keys = binder.within(f"the arguments of {node.name}")
    return aggregate_call(resolved, [_bind_ordered(item, of_keys) for item in parts.order], binder, is_distinct=parts.is_distinct)


def _with_schema(call: exp.Expr) -> exp.Expr:
    """Return the node that has a parsed call and its schema; the call itself if it has none."""
    return call.parent if isinstance(call.parent, exp.Dot) and call.arg_key == "expression" else call


def finish_aggregate(node: exp.Expr, bound: Scalar, binder: Binder) -> Scalar:
    """Finish an aggregate once its FILTER and OVER are bound.  node: the parsed call, or one of these clauses."""
    whole = _with_schema(node)
    while isinstance(whole.parent, exp.RespectNulls):
        whole = whole.parent
    if isinstance(whole.parent, exp.Filter | exp.Window) and whole.arg_key == "this":
        return bound
    return returned_by_aggregate(node, as_array_reduction(bound), binder)


def _aggregated_values(node: exp.Expr, name: str, arguments: list[exp.Expr], binder: Binder) -> tuple[str, list[Scalar]]:
    """Bind the arguments of an aggregate.  Return them with the name of the overloads that take them."""
    if name in JSON_AGGREGATE_CALLS:
        return standard_aggregate(node, arguments, binder)
    if name in GATHERING_AGGREGATES:
        return name, gathered_pieces(name, arguments, binder)
    return name, aggregate_pieces(name, arguments, binder) if name in JSON_AGGREGATES else list(map(binder.bind, arguments))


def _distinct(call: AggregateCall, has_over: bool, position: int | None) -> Scalar:
    """Add DISTINCT to a bound aggregate."""
    if call.name in ("sum", "avg") and call.type == INTERVAL:
        raise FeatureNotSupportedError(f"{call.name}(DISTINCT interval) is not supported", position=position)
    if has_over:
        raise FeatureNotSupportedError("DISTINCT is not implemented for window functions", position=position)
    arguments = [without_relabelling(before_ordering(argument)) for argument in call.arguments]
    # A column with COLLATE has another type, but is still that column.
    keys = [without_relabelling(before_ordering(key.value)) for key in call.order]
    if not {column_of(key) or key for key in keys} <= {column_of(argument) or argument for argument in arguments}:
        message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"
        raise InvalidColumnReferenceError(message, position=position)
    for argument in arguments:
        require_equality(argument)
    if call.name != "count" and all(key.value.type.named_collation is None for key in call.order):
        # The aggregate gets the distinct values in their order.
        call = call.with_arguments([sorted_value(call.arguments[0]), *call.arguments[1:]])
    return msgspec.structs.replace(call, is_distinct=True)


def _bind_ordered(node: exp.Expr, binder: Binder) -> SortKey:
    bound = require_order(in_using_order(node, binder.bind(node.this)))
    value = sorted_value(coerce(bound, TEXT) if is_unknown(bound) else bound)
    return SortKey(value, bool(node.args.get("desc")), bool(node.args.get("nulls_first")))


def bind_clause(node: exp.Expr, binder: Binder) -> Scalar:
    """Bind a call with OVER, FILTER, WITHIN GROUP or a treatment of NULL."""
    rules = {"window": _bind_window, "filter": _bind_filter, "withingroup": _bind_within_group}
    return rules.get(node.key, _bind_nulls)(node, binder)


def _bind_within_group(node: exp.Expr, binder: Binder) -> Scalar:
    if _is_hypothetical(node):
        return binder.bind(_as_counts(node, None))
    # Binding the call moves the ORDER BY from this node into the call.
    return binder.bind(node.this)


def _bind_filter(node: exp.Expr, binder: Binder) -> Scalar:
    if _is_hypothetical(node.this):
        return binder.bind(_as_counts(node.this, node.expression.this))
    call = binder.bind(node.this)
    if isinstance(call, AggregateCall) and call.overload.kind is not FunctionKind.AGGREGATE:
        raise FeatureNotSupportedError("FILTER is not implemented for non-aggregate window functions", position=position_of(node))
    if not isinstance(call, AggregateCall):
        raise WrongObjectTypeError("FILTER specified, but the function is not an aggregate", position=position_of(node))
    inner = binder.within("FILTER")
    condition = inner.bind_condition(node.expression.this, "FILTER")
    return finish_aggregate(node, call.with_condition(condition), binder)


def _bind_nulls(node: exp.Expr, binder: Binder) -> Scalar:
    if isinstance(node, exp.IgnoreNulls):
        raise FeatureNotSupportedError("IGNORE NULLS is not supported", position=position_of(node))
    return binder.bind(node.this)


def _bind_window(node: exp.Expr, binder: Binder) -> Scalar:
    position = position_of(node)
    context = binder.context
    if not context.allow_windows:
        raise WindowingError(f"window functions are not allowed in {context.clause}", position=position)
    if node.args.get("alias"):
        raise UndefinedObjectError(f'window "{node.args["alias"].name}" does not exist', position=position)
    inner = binder.within("a window definition", allow_aggregates=context.allow_aggregates)
    call = binder.bind(node.this)
    if not isinstance(call, AggregateCall):
        raise WrongObjectTypeError("OVER specified, but the function is neither a window function nor an aggregate", position=position)
    if call.order:
        raise FeatureNotSupportedError("aggregate ORDER BY is not implemented for window functions", position=position)
    partition = tuple([inner.bind(item) for item in node.args.get("partition_by") or ()])
    for key in partition:
        if is_never_compared(key.type):
            require_equality(key)
    order, spec = node.args.get("order"), node.args.get("spec")
    keys = () if order is None else tuple([_bind_ordered(item, inner) for item in order.expressions])
    return finish_aggregate(node, call.with_over(Over(partition, keys, None if spec is None else _bind_frame(spec, keys, inner))), binder)


# ---- Window frames ----


_SIDES = ("UNBOUNDED PRECEDING", "PRECEDING", "CURRENT ROW", "FOLLOWING", "UNBOUNDED FOLLOWING")
"""The possible bounds of a frame, from the first row to the last."""
_OFFSET_TYPES = {
    **dict.fromkeys((TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT), BIGINT),
    **dict.fromkeys((TypeName.REAL, TypeName.DOUBLE), DOUBLE),
    **dict.fromkeys((TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ, TypeName.TIME, TypeName.INTERVAL), INTERVAL),
    TypeName.DECIMAL: NUMERIC,
}
"""The type of an offset of RANGE, by the type of the key."""


def _bind_frame(spec: exp.Expr, order: Sequence[SortKey], binder: Binder) -> WindowFrame:
    """Bind a frame.  order: the window's bound ORDER BY.  Raises SqlError.

    An offset of ROWS and GROUPS is a BIGINT.  An offset of RANGE has the widest type of its key's family, and is never rounded to the key.
    `dsdb.sql.duckdb.printer` widens the key for DuckDB.
    """
    kind = spec.text("kind")
    if kind == "GROUPS" and not order:
        raise WindowingError("GROUPS mode requires an ORDER BY clause")
    _check_sides(spec)
    ends = []
    for side in ("start", "end"):
        value, offset = spec.args.get(side), None
        if isinstance(value, exp.Expr):
            nodes = walk(value, prune=lambda node: isinstance(node, exp.Query))
            if any(isinstance(node, exp.Column) and not VARIABLE.is_on(node) for node in nodes):
                raise InvalidColumnReferenceError(f"argument of {kind} must not contain variables", position=position_of(value))
            offset = binder.bind(value)
            offset = _checked_offset(
                _range_offset(offset, order) if kind == "RANGE" else coerce(offset, BIGINT, CastContext.ASSIGNMENT), side
            )
        end = FrameEnd(spec.text(f"{side}_side").upper() or "CURRENT ROW", offset)
        ends.append(_in_session_zone(end, order[0]) if kind == "RANGE" and order else end)
    return WindowFrame(kind, ends[0], ends[1], spec.text("exclude").upper())


def _check_sides(spec: exp.Expr) -> None:
    """Check that a frame does not end before it starts.  Raises WindowingError."""
    places = []
    for side in ("start", "end"):
        value, direction = spec.args.get(side), str(spec.args.get(f"{side}_side") or "").upper()
        words = direction if isinstance(value, exp.Expr) else f"{value or 'CURRENT ROW'} {direction}".strip().upper()
        places.append(_SIDES.index(words))
    start, end = places
    if start == len(_SIDES) - 1 or end == 0:
        raise WindowingError(f"frame {'start' if end else 'end'} cannot be {_SIDES[start if end else end]}")
    if start > end:
        raise WindowingError(f"frame starting from {_SIDES[start].lower()} cannot end with {_SIDES[end].lower()}")


def _range_offset(offset: Scalar, order: Sequence[SortKey]) -> Scalar:
    if len(order) != 1:
        raise WindowingError("RANGE with offset PRECEDING/FOLLOWING requires exactly one ORDER BY column")
    key = SqlType(order[0].value.type.name)
    wanted = _OFFSET_TYPES.get(key.name)
    if wanted is None or not (is_unknown(offset) or cast_context(offset.type, wanted) is CastContext.IMPLICIT):
        types = f"column type {key} and offset type {offset.type.general_name}"
        raise FeatureNotSupportedError(f"RANGE with offset PRECEDING/FOLLOWING is not supported for {types}")
    return coerce(offset, wanted)


def _in_session_zone(end: FrameEnd, order: SortKey) -> FrameEnd:
    """Give an end of RANGE the time that its days and months last from each row.  DuckDB would count them in UTC."""
    key, offset = order.value, end.offset
    if offset is None or key.type.name is not TypeName.TIMESTAMPTZ or session_zone() is None:
        return end
    if is_constant(offset) and isinstance(span := constant_of(offset), tuple) and not any(span[:2]):
        return end
    is_earlier = (end.side == "PRECEDING") != order.is_descending
    edge, zero = make_call("-" if is_earlier else "+", [key, offset], None), constant((0, 0, 0), INTERVAL)
    edge = make_call("least" if is_earlier else "greatest", [edge, key], None)  # '1 day -24 hours' may point the other way
    distance = make_call("-", [key, edge] if is_earlier else [edge, key], None)
    # An invalid offset stays, so that DuckDB refuses it.
    is_valid = connected(And, [make_call("isfinite", [key], None), compare(Comparator.GE, offset, zero)])
    return FrameEnd(end.side, case_of([(is_valid, distance)], offset, INTERVAL))


def _checked_offset(offset: Scalar, side: str) -> Scalar:
    """Return an offset, unless it is an invalid constant.  DuckDB checks the others."""
    if not is_constant(offset):
        return offset
    value = constant_of(offset)
    if value is None:
        raise NullNotAllowedError(f"frame {side}ing offset must not be null")
    size = interval_span((value[0], value[1], value[2])) if isinstance(value, tuple) else float(str(value))
    if not size >= 0:
        raise FrameOffsetError(f"frame {side}ing offset must not be negative or NaN")
    if math.isinf(size):
        raise FeatureNotSupportedError("an infinite frame offset is not supported", hint="Write UNBOUNDED.")
    return offset


# ---- Hypothetical-set aggregates ----


_HYPOTHETICAL = frozenset({"rank", "dense_rank", "percent_rank", "cume_dist"})


class DirectArgument(exp.Expression, exp.Func):
    """A parsed direct argument: a value of the hypothetical row."""


@rule(DirectArgument)
def _bind_direct(node: exp.Expr, binder: Binder) -> Scalar:
    def direct(part: Scalar) -> Scalar:
        if isinstance(part, SubQuery):
            part = part.with_query(with_scalars_rewritten(part.query, direct))
        return msgspec.structs.replace(part.with_operands(list(map(direct, part.operands))), is_direct=True)

    return direct(binder.bind(node.this))


def _is_hypothetical(node: exp.Expr) -> bool:
    """Tell whether a parsed node calls a hypothetical-set aggregate."""
    return isinstance(node, exp.WithinGroup) and isinstance(node.this, exp.Anonymous) and node.this.name in _HYPOTHETICAL


def _as_counts(node: exp.Expr, condition: exp.Expr | None) -> exp.Expr:
    """Rewrite a hypothetical-set aggregate to a parsed expression of counts.  condition: of its FILTER.  Raises UndefinedFunctionError.

    rank(v) WITHIN GROUP (ORDER BY x)          ─▶  1 + count(*) FILTER (WHERE x sorts before v)
    dense_rank                                 ─▶  the same with count(DISTINCT ROW(x))
    percent_rank, cume_dist                    ─▶  fractions of count(*)
    """
    name, values, order = node.this.name, node.this.expressions, node.expression.expressions
    if len(values) != len(order):
        hint = f"The number of its arguments (here {len(values)}) must match the number of ordering columns (here {len(order)})."
        raise UndefinedFunctionError(f"function {name} does not exist with these arguments", hint=hint, position=position_of(node.this))

    def count(*conditions: exp.Expr, counted: exp.Expr | None = None) -> exp.Expr:
        made, where = _built_in_call("count", counted or exp.Star()), [*conditions, *([] if condition is None else [condition])]
        return exp.Filter(this=made, expression=exp.Where(this=exp.and_(*where))) if where else made

    before = _sorts_before(order, [DirectArgument(this=copy_of(value)) for value in values], if_equal=name == "cume_dist")
    rows = exp.Distinct(expressions=[_built_in_call("row", *[item.this for item in order])]) if name == "dense_rank" else None
    # The values also stand outside of the aggregate, so that they must be the same for the whole group.
    zero = exp.Mul(this=_built_in_call("num_nulls", *values), expression=exp.Literal.number(0))
    found = exp.Add(this=count(before, counted=rows), expression=zero)
    if name == "percent_rank":
        return _fraction(found, _built_in_call("greatest", count(), exp.Literal.number(1)))
    return _fraction(_plus_one(found), _plus_one(count())) if name == "cume_dist" else _plus_one(found)


def _sorts_before(order: Sequence[exp.Expr], values: Sequence[exp.Expr], *, if_equal: bool) -> exp.Expr:
    result: exp.Expr = exp.Boolean(this=if_equal)
    for item, value in reversed(list(zip(order, values))):
        is_less = (exp.GT if item.args.get("desc") else exp.LT)(this=copy_of(item.this), expression=copy_of(value))
        null, other = (item.this, value) if item.args.get("nulls_first") else (value, item.this)
        by_null = exp.GT(this=_built_in_call("num_nulls", null), expression=_built_in_call("num_nulls", other))
        result = exp.or_(is_less, by_null, exp.and_(exp.NullSafeEQ(this=copy_of(item.this), expression=copy_of(value)), result))
    return result


def _built_in_call(name: str, *arguments: exp.Expr) -> exp.Expr:
    call = exp.Anonymous(this=name, expressions=[copy_of(argument) for argument in arguments])
    IS_BUILT_IN.put(call)
    return call


def _plus_one(number: exp.Expr) -> exp.Expr:
    return exp.Add(this=number, expression=exp.Literal.number(1))


def _fraction(part: exp.Expr, whole: exp.Expr) -> exp.Expr:
    return exp.Div(this=exp.Cast(this=part, to=parse_type("float8")), expression=whole, typed=True)
