"""Binds the call of a user's aggregate as a reduction (`dsdb.sql.ir.scalars.Reduction`).

    product(x ORDER BY y) FILTER (WHERE c)     ─▶    reduce(array_agg(x ORDER BY y) FILTER (WHERE c))
    last(x) OVER (ORDER BY y)                        stays: the row executor keeps its state from one frame to the next

So either executor can join, group and sort the rows, and only the transition function runs at the gateway.

Invariants:
- The caller needs the right to execute the aggregate, and its owner the right to execute its functions, as in PostgreSQL.
"""

from collections.abc import Sequence

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce_exactly, require_equality
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.routines.calls import ResolvedCall
from dsdb.sql.bind.scalars.routines.polymorphism import actual_types
from dsdb.sql.bind.scalars.routines.references import bind_reference, is_passed_as, is_strict, reduction_node
from dsdb.sql.bind.scalars.row_values import make_row
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import InvalidColumnReferenceError, InvalidFunctionDefinitionError
from dsdb.sql.ir.evaluate import is_fixed
from dsdb.sql.ir.scalars import STATE, AggregateCall, Cast, Reduction, Scalar, SortKey, WindowFrame, as_aggregate, column, constant
from dsdb.sql.types.sql_type import BOOL, UNKNOWN


def aggregate_call(resolved: ResolvedCall, order: Sequence[SortKey], binder: Binder, *, is_distinct: bool) -> Scalar:
    """Make the bare call of an aggregate.  order: the bound elements of its ORDER BY.  Raises SqlErrors."""
    arguments, order = resolved.arguments, list(order)
    if is_distinct:
        given = [each for argument in arguments for each in _before_casts(require_equality(argument))]
        if any(_before_casts(element.value)[-1] not in given for element in order):
            raise InvalidColumnReferenceError("in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list")
        # PostgreSQL sorts to find the distinct values, and results depend on their order.
        order += map(SortKey, arguments)
    order = [element for element in order if not is_fixed(element.value)]
    reduction = _reduction(resolved, binder)._replace(is_distinct=is_distinct)
    return as_aggregate(reduction_node(reduction, arguments, is_aggregate=True)).with_order(order)


def _before_casts(node: Scalar) -> list[Scalar]:
    return [node, *_before_casts(node.operands[0])] if isinstance(node, Cast) else [node]


def _reduction(resolved: ResolvedCall, binder: Binder) -> Reduction:
    routine, types, names = resolved.call.routine, resolved.call.types, binder.context.names
    choice = actual_types([each.type for each in routine.arguments], types)
    assert routine.aggregate is not None, routine.name
    assert choice is not None, "the call has been resolved"
    assert names is not None, "they have found the aggregate"
    own, owner = routine.aggregate.plain, Access(names.catalog, "").of_role(routine.owner_id)
    collation = next(filter(None, [type_.item_collation for type_ in types]), None)
    state_type = choice.actual(own.state_type).with_collation(collation)
    skips_nulls = is_strict(own.transition, names)
    starts_with_value = skips_nulls and own.initial is None
    if starts_with_value and not (types and is_passed_as(types[0], state_type)):
        raise InvalidFunctionDefinitionError(f"aggregate {routine.signature} needs to have compatible input type and transition type")
    inner = binder.within("the function of an aggregate")
    values = tuple([column(f"value {at}", type_, nullable=not skips_nulls) for at, type_ in enumerate(types)])
    state = column(STATE, state_type, nullable=not skips_nulls)
    step = coerce_exactly(bind_reference(own.transition, [state, *values], inner, owner), state_type)
    final = None
    if own.final is not None:
        extra = [constant(None, type_) for type_ in types if own.has_extra_arguments]
        final = bind_reference(own.final, [column(STATE, state_type, nullable=True), *extra], inner, owner)
        final = coerce_exactly(final, resolved.call.result)
    initial = coerce_exactly(constant(own.initial, UNKNOWN), state_type)
    return Reduction(routine.name, routine.routine_id, initial, step, values, final, skips_nulls, starts_with_value)


def as_array_reduction(bound: Scalar) -> Scalar:
    """Replace a user's aggregate, with its FILTER and OVER, by the reduction of an array, unless a window can run it as it is."""
    if not isinstance(bound, AggregateCall) or bound.reduction is None or (bound.over is not None and not _needs_duckdb(bound.over.frame)):
        return bound
    values = bound.arguments
    item = make_row(values) if bound.reduction.has_rows else values[0] if values else constant(True, BOOL)
    gathered = as_aggregate(make_call("array_agg", [item], None))
    return reduction_node(bound.reduction, [gathered.with_order(bound.order).with_condition(bound.condition).with_over(bound.over)])


def _needs_duckdb(frame: WindowFrame | None) -> bool:
    """Tell whether only DuckDB can find the frames of a window."""
    return frame is not None and bool(frame.offsets) and (frame.unit == "RANGE" or not all(map(is_fixed, frame.offsets)))
