"""Binds the call of a user's aggregate as a reduction (`dsdb.sql.bind.reductions`).

    product(x ORDER BY y) FILTER (WHERE c)     ─▶    reduce(array_agg(x ORDER BY y) FILTER (WHERE c))
    last(x) OVER (ORDER BY y)                        stays: the row executor keeps its state from one frame to the next

So either executor can join, group and sort the rows, and only the transition function runs at the gateway.

Invariants:
- The caller needs the right to execute the aggregate, and its owner the right to execute its functions, as in PostgreSQL.
"""

from collections.abc import Sequence

from sqlglot import exp

from dsdb.sql.bind.bound import arguments_of, cast_operand, column, constant, mark, type_of
from dsdb.sql.bind.call_clauses import bare_call, frame_of, order_by_of
from dsdb.sql.bind.reductions import REDUCTION, STATE, Reduction, reduction_node
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce_exactly, refuse_equality
from dsdb.sql.bind.scalars.evaluate import is_fixed
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.routines.calls import Resolved
from dsdb.sql.bind.scalars.routines.polymorphism import choice_for
from dsdb.sql.bind.scalars.routines.references import bind_reference, is_passed_as, is_strict
from dsdb.sql.bind.scalars.row_values import make_row
from dsdb.sql.catalog.rights import Access
from dsdb.sql.errors import InvalidColumnReferenceError, InvalidFunctionDefinitionError
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.sql_type import BOOL, UNKNOWN


def aggregate_call(resolved: Resolved, order: Sequence[exp.Expr], binder: Binder, *, is_distinct: bool) -> exp.Expr:
    """Make the bare call of an aggregate.  order: the bound elements of its ORDER BY.  Raises SqlErrors."""
    arguments, order = resolved.arguments, list(order)
    if is_distinct:
        given = [each for argument in arguments for each in _before_casts(refuse_equality(argument))]
        if any(_before_casts(element.this)[-1] not in given for element in order):
            raise InvalidColumnReferenceError("in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list")
        # PostgreSQL sorts to find the distinct values, and results depend on their order.
        order += [exp.Ordered(this=copy_of(each), desc=False, nulls_first=False) for each in arguments]
    order = [element for element in order if not is_fixed(element.this)]
    reduction = _reduction(resolved, binder)._replace(is_distinct=is_distinct)
    node = reduction_node(reduction, arguments, is_aggregate=True)
    node.set("order", exp.Order(expressions=order) if order else None)
    return node


def _before_casts(node: exp.Expr) -> list[exp.Expr]:
    operand = cast_operand(node)
    return [node] if operand is None else [node, *_before_casts(operand)]


def _reduction(resolved: Resolved, binder: Binder) -> Reduction:
    routine, types, names = resolved.call.routine, resolved.call.types, binder.context.names
    choice = choice_for([each.type for each in routine.arguments], types)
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
    inner = Binder(binder.scope, binder.context.within("the function of an aggregate"))
    values = tuple([column(f"value {at}", type_, nullable=not skips_nulls) for at, type_ in enumerate(types)])
    state = column(STATE, state_type, nullable=not skips_nulls)
    step = coerce_exactly(bind_reference(own.transition, [state, *map(copy_of, values)], inner, owner), state_type)
    final = None
    if own.final is not None:
        extra = [constant(None, type_) for type_ in types if own.has_extra_arguments]
        final = bind_reference(own.final, [column(STATE, state_type, nullable=True), *extra], inner, owner)
        final = coerce_exactly(final, resolved.call.result)
    initial = coerce_exactly(constant(own.initial, UNKNOWN), state_type)
    return Reduction(routine.name, routine.routine_id, initial, step, values, final, skips_nulls, starts_with_value)


def with_gathered_rows(bound: exp.Expr) -> exp.Expr:
    """Replace a user's aggregate, with its FILTER and OVER, by the reduction of an array, unless a window can run it as it is."""
    call = bare_call(bound)
    reduction = REDUCTION.get(call)
    if reduction is None or (isinstance(bound, exp.Window) and not _needs_engine(bound)):
        return bound
    values = arguments_of(call)
    item = make_row(values) if reduction.has_rows else values[0] if values else constant(True, BOOL)
    gathered = make_call("array_agg", [item], None)
    gathered.set("order", exp.Order(expressions=order_by_of(call)) if order_by_of(call) else None)
    if call is not bound:
        call.replace(gathered)
        mark(bound.this, type_of(gathered))
        gathered = mark(bound, type_of(gathered))
    return reduction_node(reduction, [gathered])


def _needs_engine(window: exp.Expr) -> bool:
    """Tell whether only the engine can find the frames of a window."""
    frame = frame_of(window)
    return frame is not None and bool(frame.offsets) and (frame.unit == "RANGE" or not all(map(is_fixed, frame.offsets)))
