"""Rules that bind calls: functions, aggregates with DISTINCT, ORDER BY and FILTER, and window functions.

FILTER, OVER and WITHIN GROUP are nodes around a parsed call, and become clauses of the bound one.
"""

from collections.abc import Callable
from contextlib import nullcontext, suppress

import msgspec
from sqlglot import exp

from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.coerce import (
    cast,
    coerce,
    is_unknown,
    largest_common_scale,
    refuse_equality,
    refuse_order,
    unify,
    with_blanks,
    without_relabelling,
)
from dsdb.sql.bind.scalars.conditions import compare, row_of
from dsdb.sql.bind.scalars.database_order import before_ordering, sorted_value
from dsdb.sql.bind.scalars.derived_calls import DERIVED_CALLS
from dsdb.sql.bind.scalars.described_objects import OBJECT_CALLS
from dsdb.sql.bind.scalars.hstore_calls import constructed_hstore, populated_row
from dsdb.sql.bind.scalars.hypothetical_rows import as_counts, is_hypothetical
from dsdb.sql.bind.scalars.json_building import JSON_AGGREGATES, JSON_CALLS, aggregate_pieces, distinct_aggregate
from dsdb.sql.bind.scalars.json_constructors import (
    CLAUSE_CONSTRUCTORS,
    CONSTRUCTORS,
    GATHERING_AGGREGATES,
    gathered_pieces,
    returned_by_aggregate,
    standard_aggregate,
)
from dsdb.sql.bind.scalars.json_queries import QUERY_CALLS
from dsdb.sql.bind.scalars.json_records import RECORD_FUNCTIONS, RECORD_TEST, populated
from dsdb.sql.bind.scalars.overloads import make_call, without_longer_cast
from dsdb.sql.bind.scalars.pattern_order import in_asked_order
from dsdb.sql.bind.scalars.ranges import constructed
from dsdb.sql.bind.scalars.records import bind_with_field, place_of_field
from dsdb.sql.bind.scalars.routines.aggregates import aggregate_call, with_gathered_rows
from dsdb.sql.bind.scalars.routines.arguments import aggregate_parts
from dsdb.sql.bind.scalars.routines.calls import Resolved, resolve_function
from dsdb.sql.bind.scalars.routines.configured_calls import CONFIGURED_CALLS
from dsdb.sql.bind.scalars.routines.inlining import bind_routine_call
from dsdb.sql.bind.scalars.routines.references import bind_operator_function
from dsdb.sql.bind.scalars.row_values import field_of
from dsdb.sql.bind.scalars.session_formats import zone_field
from dsdb.sql.bind.scalars.set_functions import SET_FUNCTIONS, bind_set_call, check_set_place
from dsdb.sql.bind.scalars.special_syntax import cast_to, setting, with_clock
from dsdb.sql.bind.scalars.variadic import listed_arguments
from dsdb.sql.bind.scalars.window_frames import bind_frame
from dsdb.sql.bind.stored.notes import note_since
from dsdb.sql.bind.stored.routine_names import dotted_name
from dsdb.sql.bind.type_names import type_of_function
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    GroupingError,
    InvalidColumnReferenceError,
    InvalidParameterError,
    SqlSyntaxError,
    UndefinedFunctionError,
    UndefinedObjectError,
    WindowingError,
    WrongObjectTypeError,
)
from dsdb.sql.functions import BY_NAME, FunctionKind, is_aggregate_name, is_window_name
from dsdb.sql.functions.aggregates.general import OF_ARRAYS, ORDERED_SETS
from dsdb.sql.functions.aggregates.statistics import SPREADS, is_exact_spread
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.functions.operator_functions import OPERATOR_FUNCTIONS
from dsdb.sql.functions.times.general import FIELD_NAMES
from dsdb.sql.functions.times.time_zones import ZONE_FIELDS
from dsdb.sql.ir.evaluate import is_fixed
from dsdb.sql.ir.properties import is_group_aggregate, is_set_call, is_window_call
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.rewriting import Tree, find_nodes
from dsdb.sql.ir.scalars import (
    AggregateCall,
    Call,
    Comparator,
    Over,
    Scalar,
    SortKey,
    as_aggregate,
    case_of,
    coalesce_of,
    column_of,
    constant,
    constant_of,
    is_constant,
    negated,
)
from dsdb.sql.parse.dialect.json_nodes import JSON_AGGREGATE_CALLS, JsonCall
from dsdb.sql.parse.dialect.nodes import CatalogCall
from dsdb.sql.parse.parser import position_of
from dsdb.sql.text.characters import ascii_lower, is_digits
from dsdb.sql.types.builtin.times import SECOND_DIGITS_MAX
from dsdb.sql.types.builtin.timetz import TIMETZ
from dsdb.sql.types.sql_type import (
    BOOL,
    DATE,
    DOUBLE,
    INTERVAL,
    NAME,
    NUMERIC,
    REGTYPE,
    TEXT,
    TIME,
    TIMESTAMP,
    TIMESTAMPTZ,
    UNKNOWN,
    SqlType,
    array_of,
)
from dsdb.sql.types.text_format import parse_text

_NOW = frozenset({"now", "transaction_timestamp", "statement_timestamp"})
_SETTINGS = {
    "current_database": "current_database",
    "current_schema": "current_schema",
    "current_user": "current_user",
    "version": "version",
}
_CLOCKS = {"current_timestamp": TIMESTAMPTZ, "localtimestamp": TIMESTAMP, "localtime": TIME, "current_time": TIMETZ}


def catalog_calls(tree: Tree) -> list[Call]:
    """Return the calls in a bound tree that read the catalogue for each row, as format_type() may.  Only the gateway can compute them."""
    return [call for call in find_nodes(tree, Call) if call.overload.reads_catalog and not is_fixed(call)]


def is_windowed(node: exp.Expr) -> bool:
    """Return whether a parsed call has OVER."""
    node = _with_schema(node)
    while isinstance(node.parent, exp.Filter | exp.WithinGroup | exp.IgnoreNulls | exp.RespectNulls):
        node = node.parent
    return isinstance(node.parent, exp.Window) and node.arg_key == "this"


@rule(exp.Anonymous, CatalogCall)
def _bind_call(node: exp.Expr, binder: Binder) -> Scalar:
    name, position = node.name, position_of(node)
    if len(parts := dotted_name(node)) == 2 and (named := binder.context.find_type(parts)) is not None and named.ranges is not None:
        return _bind_as_cast(node, list(map(binder.bind, node.expressions)), named, binder)
    found = resolve_function(node, binder, is_built_in)
    if isinstance(found, Resolved):
        if found.call.routine.aggregate is not None:
            return _completed(node, _bind_user_aggregate(node, found, binder), binder)
        if found.call.routine.returns_set:
            check_set_place(node, binder)
        return bind_routine_call(found, binder, position)
    arguments = listed_arguments(node, found, binder)
    if isinstance(arguments, Scalar):
        return arguments
    special = _SPECIAL.get(name)
    if special is not None:
        return special(node, arguments, binder)
    if is_aggregate_name(name) or is_window_name(name):
        return _bind_aggregate(node, name, arguments, binder)
    for argument in arguments:
        if isinstance(argument, exp.Distinct | exp.Order):
            raise SqlSyntaxError(f"DISTINCT and ORDER BY are for aggregates; {name} is not one", position=position)
        if isinstance(argument, exp.Star):
            raise SqlSyntaxError(f"{name}(*) is not a call", position=position)
    bound = [binder.bind(argument) for argument in arguments]
    if len(bound) == 1 and name not in BY_NAME and (place := place_of_field(bound[0].type, name, position)) is not None:
        return field_of(bound[0], place)
    if name in ("round", "trunc") and len(bound) == 2 and bound[0].type == DOUBLE:
        # The variance of exact numbers is a DECIMAL in PostgreSQL, and programs round it.
        note_since(4)
        bound[0] = coerce(bound[0], NUMERIC, CastContext.ASSIGNMENT)
    target = None if name in BY_NAME else type_of_function(name, binder.context.find_type)
    return make_call(name, bound, position) if target is None else _bind_as_cast(node, bound, target, binder)


@rule(JsonCall)
def _bind_json_call(node: exp.Expr, binder: Binder) -> Scalar:
    return (CLAUSE_CONSTRUCTORS.get(node.name) or _SPECIAL[node.name])(node, list(node.expressions), binder)


def _bind_json_aggregate(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    return returned_by_aggregate(node, _bind_aggregate(node, node.name, arguments, binder), binder)


def is_built_in(name: str) -> bool:
    """Tell whether a built-in function has a name."""
    return name in BY_NAME or name in _SPECIAL or type_of_function(name, lambda _: None) is not None


def _bind_coalesce(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if not arguments:
        raise SqlSyntaxError("COALESCE needs an argument", position=position_of(node))
    values, type_ = unify([binder.bind(argument) for argument in arguments], "COALESCE")
    return coalesce_of(values, type_)


def _bind_now(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if arguments:
        raise SqlSyntaxError(f"{node.this}() takes no argument", position=position_of(node))
    return binder.statement_value("statement_timestamp" if str(node.this).lower() == "statement_timestamp" else "now")


def _bind_rounded_now(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind CURRENT_TIMESTAMP(3) and the like."""
    digits = arguments[0].name if len(arguments) == 1 and isinstance(arguments[0], exp.Literal) else ""
    if not is_digits(digits):
        raise SqlSyntaxError(f"{str(node.this).upper()} takes the number of digits of its seconds", position=position_of(node))
    type_ = _CLOCKS[str(node.this)]
    now = cast(binder.statement_value("now"), type_, explicit=True) if type_ != TIMESTAMPTZ else binder.statement_value("now")
    return now if int(digits) >= SECOND_DIGITS_MAX else cast(now, type_.definition.with_arguments([int(digits)]), explicit=True)


def _bind_setting(node: exp.Expr, _: list[exp.Expr], binder: Binder) -> Scalar:
    return setting(_SETTINGS[str(node.this)], binder)


def _bind_current_schemas(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if len(arguments) != 1:
        raise SqlSyntaxError("current_schemas() takes one argument", position=position_of(node))

    def schemas(with_implicit: bool) -> Scalar:
        names = setting("all_schemas" if with_implicit else "current_schemas", binder)
        return constant(parse_text(str(constant_of(names)), array_of(NAME)), array_of(NAME))

    if isinstance(arguments[0], exp.Boolean):
        return schemas(arguments[0].this)
    note_since(4)
    flag = binder.bind_as(arguments[0], BOOL)
    return case_of([(flag, schemas(True)), (negated(flag), schemas(False))], constant(None, array_of(NAME)), array_of(NAME))


def _bind_as_cast(node: exp.Expr, arguments: list[Scalar], target: SqlType, binder: Binder) -> Scalar:
    """Bind a type's name as a function: date(x) is CAST(x AS date), and timestamp(day, time) is their sum."""
    types = [argument.type for argument in arguments]
    if target.subtype is not None and (made := constructed(target, arguments)) is not None:
        return made
    if target.plain in (TIMESTAMP, TIMESTAMPTZ) and len(arguments) == 2:
        time = arguments[1] if types[1] == TIMETZ and target == TIMESTAMPTZ else coerce(arguments[1], TIME)
        arguments = [make_call("+", [coerce(arguments[0], DATE), time], position_of(node))]
    elif len(types) != 1 or types[0].is_row or not (is_unknown(arguments[0]) or cast_context(types[0], target)):
        raise UndefinedFunctionError(f"function {node.this}({', '.join(map(str, types))}) does not exist", position=position_of(node))
    return cast_to(with_clock(arguments[0], target, binder), target)


def _bind_typeof(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if len(arguments) != 1:
        raise SqlSyntaxError("pg_typeof() takes one argument", position=position_of(node))
    value = binder.bind(arguments[0])
    # A parameter without a type becomes a text.
    oid = UNKNOWN.definition.entry.oid if is_unknown(value) and is_constant(value) else type_oid(value.declared_type)
    return msgspec.structs.replace(_type_name(value, position_of(node)), meant_type=REGTYPE, named_oid=oid)


def _type_name(value: Scalar, position: int | None) -> Scalar:
    if is_unknown(value) and is_constant(value):
        return constant(str(value.type), TEXT)
    # Keep the argument even though its type is known: an aggregate in it changes the number of rows.
    found = make_call("pg_typeof", [value], position)
    if not value.declared_type.has_domain:
        return found
    name = constant(str(value.declared_type), TEXT)
    return case_of([(make_call("starts_with", [found, constant("", TEXT)], None), name)], name, TEXT)


def _bind_date_part(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if len(arguments) != 2:
        raise SqlSyntaxError("date_part() takes a field and a time", position=position_of(node))
    field = coerce(binder.bind(arguments[0]), TEXT)
    source, position = binder.bind(arguments[1]), position_of(node)
    if is_constant(field):
        return _date_part(ascii_lower(str(constant_of(field))), source, position)
    # Each field has its own SQL for the engine, so the value of the argument chooses among all that the type has.
    source, parts = coerce(source, TIMESTAMPTZ) if is_unknown(source) else source, {}
    for name in FIELD_NAMES:
        with suppress(FeatureNotSupportedError, InvalidParameterError):
            parts[name] = _date_part(name, source, position)
    known = make_call("KNOWN_FIELD", [field, constant(" ".join(parts), TEXT), constant(source.type.general_name, TEXT)], position)
    branches = [(compare(Comparator.EQ, known, constant(name, TEXT)), part) for name, part in parts.items()]
    return case_of(branches, constant(None, DOUBLE), DOUBLE)


def _date_part(name: str, source: Scalar, position: int | None) -> Scalar:
    if name in ZONE_FIELDS and source.type.plain == TIMESTAMPTZ:
        return coerce(zone_field(name, source, lambda called, nodes: make_call(called, nodes, position)), DOUBLE)
    return make_call("date_part", [constant(name, TEXT), source], position)


def _bind_concat(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind concat, concat_ws or format, which convert arguments of any type to text (a BOOL to t or f)."""
    return make_call(str(node.this), [shown(binder.bind(argument)) for argument in arguments], position_of(node))


def shown(value: Scalar) -> Scalar:
    """Convert a bound node to the text that clients are shown: t or f for a BOOL, and a CHAR with its blanks."""
    value = with_blanks(value)
    if not is_unknown(value) and value.type == BOOL:
        value = case_of([(value, constant("t", TEXT)), (negated(value), constant("f", TEXT))], constant(None, TEXT), TEXT)
    return coerce(without_longer_cast(value), TEXT, CastContext.ASSIGNMENT)


_SPECIAL: dict[str, Callable[[exp.Expr, list[exp.Expr], Binder], Scalar]] = {
    "coalesce": _bind_coalesce,
    "concat": _bind_concat,
    "concat_ws": _bind_concat,
    "format": _bind_concat,
    "pg_typeof": _bind_typeof,
    "date_part": _bind_date_part,
    "row": lambda node, arguments, binder: binder.bind(exp.Tuple(expressions=arguments)),
    "WITH_FIELD": bind_with_field,
    "current_schemas": _bind_current_schemas,
    **dict.fromkeys(_NOW, _bind_now),
    **dict.fromkeys(_CLOCKS, _bind_rounded_now),
    **dict.fromkeys(_SETTINGS, _bind_setting),
    "hstore": lambda node, arguments, binder: constructed_hstore(list(map(binder.bind, arguments)), position_of(node)),
    "populate_record": lambda node, arguments, binder: populated_row(list(map(binder.bind, arguments)), position_of(node)),
    **dict.fromkeys(OPERATOR_FUNCTIONS, bind_operator_function),
    **DERIVED_CALLS,
    **OBJECT_CALLS,
    **CONFIGURED_CALLS,
    **JSON_CALLS,
    **CONSTRUCTORS,
    **QUERY_CALLS,
    **dict.fromkeys(JSON_AGGREGATE_CALLS, _bind_json_aggregate),
    **dict.fromkeys(
        (*RECORD_FUNCTIONS, RECORD_TEST),
        lambda node, arguments, binder: populated(node.name, list(map(binder.bind, arguments)), position_of(node)),
    ),
    **dict.fromkeys(SET_FUNCTIONS, bind_set_call),
}


def _bind_aggregate(node: exp.Expr, name: str, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    position = position_of(node)
    context = binder.context
    windowed = is_windowed(node)
    if name == "grouping" and isinstance(node.parent, exp.Window | exp.Filter):
        raise SqlSyntaxError("GROUPING takes neither FILTER nor OVER", position=position)
    if is_window_name(name) and not is_aggregate_name(name) and not windowed:
        raise WrongObjectTypeError(f"window function {name} requires an OVER clause", position=position)
    if not windowed and not context.allow_aggregates:
        raise GroupingError(f"aggregate functions are not allowed in {context.clause}", position=position)
    inner = Binder(binder.scope, context.within(f"the arguments of {name}", allow_aggregates=windowed and context.allow_aggregates))
    order: exp.Expr | None = node.args.get("order")
    distinct = False
    if arguments and isinstance(arguments[-1], exp.Order):
        order = arguments[-1]
        arguments[-1] = order.this
    if arguments and isinstance(arguments[0], exp.Distinct):
        distinct = True
        arguments = [*arguments[0].expressions, *arguments[1:]]
    if len(arguments) == 1 and isinstance(arguments[0], exp.Star):
        if name != "count" or distinct:
            raise SqlSyntaxError(f"{name}(*) is not a call", position=position)
        arguments = []
    elif name == "count" and not distinct and len(arguments) == 1 and (row := row_of(arguments[0])) is not None:
        for part in row:
            inner.bind(part)
        arguments = []  # a row is never NULL, whatever is in it
    elif not arguments and name == "count":
        raise WrongObjectTypeError("count(*) must be used to call a parameterless aggregate function", position=position)
    if distinct and name in JSON_AGGREGATES:
        return distinct_aggregate(name, arguments, order, aggregate_pieces(name, arguments, inner), inner)
    if distinct and name in GATHERING_AGGREGATES:
        return distinct_aggregate(name, arguments, order, [*gathered_pieces(name, arguments, inner), constant("", TEXT)], inner)
    with largest_common_scale() if name in ("sum", "avg") else nullcontext():
        name, bound = _aggregated_values(node, name, arguments, inner)
    within = node.parent
    if isinstance(within, exp.WithinGroup):
        if name not in ORDERED_SETS:
            raise UndefinedFunctionError(f"{name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP", position=position)
        ordered = [_bind_ordered(item, inner) for item in within.expression.expressions]
        if len(ordered) != 1:
            raise FeatureNotSupportedError(f"{name} takes one expression in WITHIN GROUP", position=position)
        # The overload depends on the type of the ordered expression too, as in Postgres.
        form = OF_ARRAYS.get(name, name) if bound and bound[0].type.is_array else name
        call = as_aggregate(make_call(form, [*bound, ordered[0].value], position))
        call = call.with_arguments(call.operands[:-1]).with_order([ordered[0].of(call.operands[-1])])
    else:
        is_exact = name in SPREADS and not distinct and len(bound) == 1 and is_exact_spread(bound[0].type)
        call = as_aggregate(make_call(f"EXACT_{name.upper()}" if is_exact else name, bound, position))
        if name in ORDERED_SETS:
            raise WrongObjectTypeError(f"WITHIN GROUP is required for ordered-set aggregate {name}", position=position)
        if order is not None:
            call = call.with_order([_bind_ordered(item, inner) for item in order.expressions])
    return _distinct(call, windowed, position) if distinct else call


def _bind_user_aggregate(node: exp.Expr, resolved: Resolved, binder: Binder) -> Scalar:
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
    of_keys = Binder(binder.scope, context.within(f"the arguments of {node.name}"))
    return aggregate_call(resolved, [_bind_ordered(item, of_keys) for item in parts.order], binder, is_distinct=parts.is_distinct)


def _with_schema(call: exp.Expr) -> exp.Expr:
    """Return the node that has a parsed call and its schema; the call itself if it has none."""
    return call.parent if isinstance(call.parent, exp.Dot) and call.arg_key == "expression" else call


def _completed(node: exp.Expr, bound: Scalar, binder: Binder) -> Scalar:
    """Finish an aggregate once its FILTER and OVER are bound.  node: the parsed call, or one of these clauses."""
    whole = _with_schema(node)
    while isinstance(whole.parent, exp.RespectNulls):
        whole = whole.parent
    if isinstance(whole.parent, exp.Filter | exp.Window) and whole.arg_key == "this":
        return bound
    return returned_by_aggregate(node, with_gathered_rows(bound), binder)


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
        refuse_equality(argument)
    if call.name != "count" and all(key.value.type.named_collation is None for key in call.order):
        # The aggregate gets the distinct values in their order.
        call = call.with_arguments([sorted_value(call.arguments[0]), *call.arguments[1:]])
    return msgspec.structs.replace(call, is_distinct=True)


def _bind_ordered(node: exp.Expr, binder: Binder) -> SortKey:
    bound = refuse_order(in_asked_order(node, binder.bind(node.this)))
    value = sorted_value(coerce(bound, TEXT) if is_unknown(bound) else bound)
    return SortKey(value, bool(node.args.get("desc")), bool(node.args.get("nulls_first")))


@rule(exp.WithinGroup)
def _bind_within_group(node: exp.Expr, binder: Binder) -> Scalar:
    if is_hypothetical(node):
        return binder.bind(as_counts(node, None))
    # Binding the call moves the ORDER BY from this node into the call.
    return binder.bind(node.this)


@rule(exp.Filter)
def _bind_filter(node: exp.Expr, binder: Binder) -> Scalar:
    if is_hypothetical(node.this):
        return binder.bind(as_counts(node.this, node.expression.this))
    call = binder.bind(node.this)
    if isinstance(call, AggregateCall) and call.overload.kind is not FunctionKind.AGGREGATE:
        raise FeatureNotSupportedError("FILTER is not implemented for non-aggregate window functions", position=position_of(node))
    if not isinstance(call, AggregateCall):
        raise WrongObjectTypeError("FILTER specified, but the function is not an aggregate", position=position_of(node))
    inner = Binder(binder.scope, binder.context.within("FILTER"))
    condition = inner.bind_condition(node.expression.this, "FILTER")
    return _completed(node, call.with_condition(condition), binder)


@rule(exp.IgnoreNulls, exp.RespectNulls)
def _bind_nulls(node: exp.Expr, binder: Binder) -> Scalar:
    if isinstance(node, exp.IgnoreNulls):
        raise FeatureNotSupportedError("IGNORE NULLS is not supported", position=position_of(node))
    return binder.bind(node.this)


@rule(exp.Window)
def _bind_window(node: exp.Expr, binder: Binder) -> Scalar:
    position = position_of(node)
    context = binder.context
    if not context.allow_windows:
        raise WindowingError(f"window functions are not allowed in {context.clause}", position=position)
    if node.args.get("alias"):
        raise UndefinedObjectError(f'window "{node.args["alias"].name}" does not exist', position=position)
    inner_context = context.within("a window definition", allow_aggregates=context.allow_aggregates)
    inner = Binder(binder.scope, inner_context)
    call = binder.bind(node.this)
    if not isinstance(call, AggregateCall):
        raise WrongObjectTypeError("OVER specified, but the function is neither a window function nor an aggregate", position=position)
    if call.order:
        raise FeatureNotSupportedError("aggregate ORDER BY is not implemented for window functions", position=position)
    partition = tuple([inner.bind(item) for item in node.args.get("partition_by") or ()])
    order, spec = node.args.get("order"), node.args.get("spec")
    keys = () if order is None else tuple([_bind_ordered(item, inner) for item in order.expressions])
    return _completed(node, call.with_over(Over(partition, keys, None if spec is None else bind_frame(spec, keys, inner))), binder)
