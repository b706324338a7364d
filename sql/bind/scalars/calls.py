"""Rules that bind calls: functions, aggregates with DISTINCT, ORDER BY and FILTER, and window functions.

FILTER and OVER remain nodes around the call, and have its type (`dsdb.sql.bind.call_clauses`).
"""

from collections.abc import Callable
from contextlib import nullcontext, suppress

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, case_of, constant, constant_of, declared_type, is_constant, mark, nullable_of, type_of
from dsdb.sql.bind.call_clauses import bare_call, sort_keys_of
from dsdb.sql.bind.facts import IS_DISTINCT, MEANT_TYPE, NAMED_OID
from dsdb.sql.bind.relational import own_nodes
from dsdb.sql.bind.rewriting import Tree, nodes_in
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
from dsdb.sql.bind.scalars.conditions import compare, negated, row_of
from dsdb.sql.bind.scalars.database_order import before_ordering, sorted_value
from dsdb.sql.bind.scalars.derived_calls import DERIVED_CALLS
from dsdb.sql.bind.scalars.described_objects import OBJECT_CALLS
from dsdb.sql.bind.scalars.evaluate import is_fixed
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
from dsdb.sql.functions import BY_NAME, OVERLOADS, FunctionKind, is_aggregate_name, is_window_name
from dsdb.sql.functions.aggregates.general import OF_ARRAYS, ORDERED_SETS
from dsdb.sql.functions.aggregates.statistics import SPREADS, is_exact_spread
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.functions.operator_functions import OPERATOR_FUNCTIONS
from dsdb.sql.functions.times.general import FIELD_NAMES
from dsdb.sql.functions.times.time_zones import ZONE_FIELDS
from dsdb.sql.parse.dialect.json_nodes import JSON_AGGREGATE_CALLS, JsonCall
from dsdb.sql.parse.dialect.nodes import CatalogCall
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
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


def is_aggregate(node: exp.Expr) -> bool:
    """Return whether a bound node calls an aggregate function, with or without OVER."""
    key = call_of(node)
    return key is not None and OVERLOADS[key].kind is FunctionKind.AGGREGATE


def contains_aggregate(node: exp.Expr) -> bool:
    """Return whether a bound tree calls an aggregate without OVER.  Ignores sub-queries."""
    return any(is_aggregate(child) and not is_windowed(child) for child in own_nodes(node))


def catalog_calls(tree: Tree) -> list[exp.Expr]:
    """Return the calls in a bound tree that read the catalogue for each row, as format_type() may.  Only the gateway can compute them."""
    calls = [child for child in nodes_in(tree) if (key := call_of(child)) in OVERLOADS and OVERLOADS[key].reads_catalog]
    return [call for call in calls if not is_fixed(call)]


def is_windowed(node: exp.Expr) -> bool:
    """Return whether a call has OVER.  Then its arguments are computed after grouping."""
    node = _with_schema(node)
    while isinstance(node.parent, exp.Filter | exp.WithinGroup | exp.IgnoreNulls | exp.RespectNulls):
        node = node.parent
    return isinstance(node.parent, exp.Window) and node.arg_key == "this"


@rule(exp.Anonymous, CatalogCall)
def _bind_call(node: exp.Expr, binder: Binder) -> exp.Expr:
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
    if isinstance(arguments, exp.Expr):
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
    if len(bound) == 1 and name not in BY_NAME and (place := place_of_field(type_of(bound[0]), name, position)) is not None:
        return field_of(bound[0], place)
    if name in ("round", "trunc") and len(bound) == 2 and type_of(bound[0]) == DOUBLE:
        # The variance of exact numbers is a DECIMAL in PostgreSQL, and programs round it.
        note_since(4)
        bound[0] = coerce(bound[0], NUMERIC, CastContext.ASSIGNMENT)
    target = None if name in BY_NAME else type_of_function(name, binder.context.find_type)
    return make_call(name, bound, position) if target is None else _bind_as_cast(node, bound, target, binder)


@rule(JsonCall)
def _bind_json_call(node: exp.Expr, binder: Binder) -> exp.Expr:
    return (CLAUSE_CONSTRUCTORS.get(node.name) or _SPECIAL[node.name])(node, list(node.expressions), binder)


def _bind_json_aggregate(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
    return returned_by_aggregate(node, _bind_aggregate(node, node.name, arguments, binder), binder)


def is_built_in(name: str) -> bool:
    """Tell whether a built-in function has a name."""
    return name in BY_NAME or name in _SPECIAL or type_of_function(name, lambda _: None) is not None


def _bind_coalesce(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
    if not arguments:
        raise SqlSyntaxError("COALESCE needs an argument", position=position_of(node))
    values, type_ = unify([binder.bind(argument) for argument in arguments], "COALESCE")
    bound = exp.Coalesce(this=values[0], expressions=values[1:])
    return mark(bound, type_, nullable=all(nullable_of(value) for value in values))


def _bind_now(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
    if arguments:
        raise SqlSyntaxError(f"{node.this}() takes no argument", position=position_of(node))
    return binder.statement_value("statement_timestamp" if str(node.this).lower() == "statement_timestamp" else "now")


def _bind_rounded_now(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
    """Bind CURRENT_TIMESTAMP(3) and the like."""
    digits = arguments[0].name if len(arguments) == 1 and isinstance(arguments[0], exp.Literal) else ""
    if not is_digits(digits):
        raise SqlSyntaxError(f"{str(node.this).upper()} takes the number of digits of its seconds", position=position_of(node))
    type_ = _CLOCKS[str(node.this)]
    now = cast(binder.statement_value("now"), type_, explicit=True) if type_ != TIMESTAMPTZ else binder.statement_value("now")
    return now if int(digits) >= SECOND_DIGITS_MAX else cast(now, type_.definition.with_arguments([int(digits)]), explicit=True)


def _bind_setting(node: exp.Expr, _: list[exp.Expr], binder: Binder) -> exp.Expr:
    return setting(_SETTINGS[str(node.this)], binder)


def _bind_current_schemas(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
    if len(arguments) != 1:
        raise SqlSyntaxError("current_schemas() takes one argument", position=position_of(node))

    def schemas(with_implicit: bool) -> exp.Expr:
        names = setting("all_schemas" if with_implicit else "current_schemas", binder)
        return constant(parse_text(str(constant_of(names)), array_of(NAME)), array_of(NAME))

    if isinstance(arguments[0], exp.Boolean):
        return schemas(arguments[0].this)
    note_since(4)
    flag = binder.bind_as(arguments[0], BOOL)
    return case_of([(flag, schemas(True)), (negated(copy_of(flag)), schemas(False))], constant(None, array_of(NAME)), array_of(NAME))


def _bind_as_cast(node: exp.Expr, arguments: list[exp.Expr], target: SqlType, binder: Binder) -> exp.Expr:
    """Bind a type's name as a function: date(x) is CAST(x AS date), and timestamp(day, time) is their sum."""
    types = [type_of(argument) for argument in arguments]
    if target.subtype is not None and (made := constructed(target, arguments)) is not None:
        return made
    if target.plain in (TIMESTAMP, TIMESTAMPTZ) and len(arguments) == 2:
        time = arguments[1] if types[1] == TIMETZ and target == TIMESTAMPTZ else coerce(arguments[1], TIME)
        arguments = [make_call("+", [coerce(arguments[0], DATE), time], position_of(node))]
    elif len(types) != 1 or types[0].is_row or not (is_unknown(arguments[0]) or cast_context(types[0], target)):
        raise UndefinedFunctionError(f"function {node.this}({', '.join(map(str, types))}) does not exist", position=position_of(node))
    return cast_to(with_clock(arguments[0], target, binder), target)


def _bind_typeof(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
    if len(arguments) != 1:
        raise SqlSyntaxError("pg_typeof() takes one argument", position=position_of(node))
    value = binder.bind(arguments[0])
    # A parameter without a type becomes a text.
    oid = UNKNOWN.definition.entry.oid if is_unknown(value) and is_constant(value) else type_oid(declared_type(value))
    return MEANT_TYPE.set(NAMED_OID.set(_type_name(value, position_of(node)), oid), REGTYPE)


def _type_name(value: exp.Expr, position: int | None) -> exp.Expr:
    if is_unknown(value) and is_constant(value):
        return constant(str(type_of(value)), TEXT)
    # Keep the argument even though its type is known: an aggregate in it changes the number of rows.
    found = make_call("pg_typeof", [value], position)
    if not declared_type(value).has_domain:
        return found
    name = constant(str(declared_type(value)), TEXT)
    return case_of([(make_call("starts_with", [found, constant("", TEXT)], None), name)], copy_of(name), TEXT)


def _bind_date_part(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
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
            parts[name] = _date_part(name, copy_of(source), position)
    known = make_call("KNOWN_FIELD", [field, constant(" ".join(parts), TEXT), constant(type_of(source).general_name, TEXT)], position)
    branches = [(compare(exp.EQ, copy_of(known), constant(name, TEXT)), part) for name, part in parts.items()]
    return case_of(branches, constant(None, DOUBLE), DOUBLE)


def _date_part(name: str, source: exp.Expr, position: int | None) -> exp.Expr:
    if name in ZONE_FIELDS and type_of(source).plain == TIMESTAMPTZ:
        return coerce(zone_field(name, source, lambda called, nodes: make_call(called, nodes, position)), DOUBLE)
    return make_call("date_part", [constant(name, TEXT), source], position)


def _bind_concat(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
    """Bind concat, concat_ws or format, which convert arguments of any type to text (a BOOL to t or f)."""
    return make_call(str(node.this), [shown(binder.bind(argument)) for argument in arguments], position_of(node))


def shown(value: exp.Expr) -> exp.Expr:
    """Convert a bound node to the text that clients are shown: t or f for a BOOL, and a CHAR with its blanks."""
    value = with_blanks(value)
    if not is_unknown(value) and type_of(value) == BOOL:
        value = case_of([(value, constant("t", TEXT)), (negated(copy_of(value)), constant("f", TEXT))], constant(None, TEXT), TEXT)
    return coerce(without_longer_cast(value), TEXT, CastContext.ASSIGNMENT)


_SPECIAL: dict[str, Callable[[exp.Expr, list[exp.Expr], Binder], exp.Expr]] = {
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


def _bind_aggregate(node: exp.Expr, name: str, arguments: list[exp.Expr], binder: Binder) -> exp.Expr:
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
        form = OF_ARRAYS.get(name, name) if bound and type_of(bound[0]).is_array else name
        call = make_call(form, [*bound, ordered[0].this], position)
        last = call.expressions[-1].pop()
        ordered[0].set("this", last)
        call.set("order", exp.Order(expressions=ordered))
    else:
        is_exact = name in SPREADS and not distinct and len(bound) == 1 and is_exact_spread(type_of(bound[0]))
        call = make_call(f"EXACT_{name.upper()}" if is_exact else name, bound, position)
        if name in ORDERED_SETS:
            raise WrongObjectTypeError(f"WITHIN GROUP is required for ordered-set aggregate {name}", position=position)
        if order is not None:
            call.set("order", exp.Order(expressions=[_bind_ordered(item, inner) for item in order.expressions]))
    return _distinct(call, windowed, position) if distinct else call


def _bind_user_aggregate(node: exp.Expr, resolved: Resolved, binder: Binder) -> exp.Expr:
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
    if any(isinstance(each, exp.Window) for each in inner):
        error = WindowingError if windowed else GroupingError
        raise error(f"{'window' if windowed else 'aggregate'} function calls cannot contain window function calls", position=position)
    if not windowed and any(map(is_aggregate, inner)):
        raise GroupingError("aggregate function calls cannot be nested", position=position)
    if any(OVERLOADS[key].kind is FunctionKind.SET for key in map(call_of, inner) if key is not None):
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


def _completed(node: exp.Expr, bound: exp.Expr, binder: Binder) -> exp.Expr:
    """Finish an aggregate once its FILTER and OVER are bound.  node: the parsed call, or one of these clauses."""
    whole = _with_schema(node)
    while isinstance(whole.parent, exp.RespectNulls):
        whole = whole.parent
    if isinstance(whole.parent, exp.Filter | exp.Window) and whole.arg_key == "this":
        return bound
    return returned_by_aggregate(node, with_gathered_rows(bound), binder)


def _aggregated_values(node: exp.Expr, name: str, arguments: list[exp.Expr], binder: Binder) -> tuple[str, list[exp.Expr]]:
    """Bind the arguments of an aggregate.  Return them with the name of the overloads that take them."""
    if name in JSON_AGGREGATE_CALLS:
        return standard_aggregate(node, arguments, binder)
    if name in GATHERING_AGGREGATES:
        return name, gathered_pieces(name, arguments, binder)
    return name, aggregate_pieces(name, arguments, binder) if name in JSON_AGGREGATES else list(map(binder.bind, arguments))


def _distinct(call: exp.Expr, is_windowed: bool, position: int | None) -> exp.Expr:
    """Add DISTINCT to a bound aggregate."""
    if call.name in ("sum", "avg") and type_of(call) == INTERVAL:
        raise FeatureNotSupportedError(f"{call.name}(DISTINCT interval) is not supported", position=position)
    if is_windowed:
        raise FeatureNotSupportedError("DISTINCT is not implemented for window functions", position=position)
    arguments = [without_relabelling(before_ordering(argument)) for argument in call.expressions]
    if any(without_relabelling(before_ordering(key.value)) not in arguments for key in sort_keys_of(call)):
        message = "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"
        raise InvalidColumnReferenceError(message, position=position)
    for argument in arguments:
        refuse_equality(argument)
    if call.name != "count" and all(type_of(key.value).named_collation is None for key in sort_keys_of(call)):
        # The aggregate gets the distinct values in their order.
        call.set("expressions", [sorted_value(call.expressions[0]), *call.expressions[1:]])
    IS_DISTINCT.put(call)
    return call


def _bind_ordered(node: exp.Expr, binder: Binder) -> exp.Ordered:
    bound = refuse_order(in_asked_order(node, binder.bind(node.this)))
    value = sorted_value(coerce(bound, TEXT) if is_unknown(bound) else bound)
    return exp.Ordered(this=value, desc=bool(node.args.get("desc")), nulls_first=bool(node.args.get("nulls_first")))


@rule(exp.WithinGroup)
def _bind_within_group(node: exp.Expr, binder: Binder) -> exp.Expr:
    if is_hypothetical(node):
        return binder.bind(as_counts(node, None))
    # Binding the call moves the ORDER BY from this node into the call.
    return binder.bind(node.this)


@rule(exp.Filter)
def _bind_filter(node: exp.Expr, binder: Binder) -> exp.Expr:
    if is_hypothetical(node.this):
        return binder.bind(as_counts(node.this, node.expression.this))
    call = binder.bind(node.this)
    if is_window_name(call.name) and not is_aggregate(call):
        raise FeatureNotSupportedError("FILTER is not implemented for non-aggregate window functions", position=position_of(node))
    if not is_aggregate(call):
        raise WrongObjectTypeError("FILTER specified, but the function is not an aggregate", position=position_of(node))
    inner = Binder(binder.scope, binder.context.within("FILTER"))
    condition = inner.bind_condition(node.expression.this, "FILTER")
    bound = exp.Filter(this=call, expression=exp.Where(this=condition))
    return _completed(node, mark(bound, type_of(call), nullable=nullable_of(call)), binder)


@rule(exp.IgnoreNulls, exp.RespectNulls)
def _bind_nulls(node: exp.Expr, binder: Binder) -> exp.Expr:
    if isinstance(node, exp.IgnoreNulls):
        raise FeatureNotSupportedError("IGNORE NULLS is not supported", position=position_of(node))
    return binder.bind(node.this)


@rule(exp.Window)
def _bind_window(node: exp.Expr, binder: Binder) -> exp.Expr:
    position = position_of(node)
    context = binder.context
    if not context.allow_windows:
        raise WindowingError(f"window functions are not allowed in {context.clause}", position=position)
    if node.args.get("alias"):
        raise UndefinedObjectError(f'window "{node.args["alias"].name}" does not exist', position=position)
    inner_context = context.within("a window definition", allow_aggregates=context.allow_aggregates)
    inner = Binder(binder.scope, inner_context)
    call = binder.bind(node.this)
    core = bare_call(call)
    key = call_of(core)
    if key is None or OVERLOADS[key].kind in (FunctionKind.SCALAR, FunctionKind.SET):
        raise WrongObjectTypeError("OVER specified, but the function is neither a window function nor an aggregate", position=position)
    if sort_keys_of(core):
        raise FeatureNotSupportedError("aggregate ORDER BY is not implemented for window functions", position=position)
    bound = exp.Window(this=call, partition_by=[inner.bind(item) for item in node.args.get("partition_by") or ()])
    order = node.args.get("order")
    if order is not None:
        bound.set("order", exp.Order(expressions=[_bind_ordered(item, inner) for item in order.expressions]))
    spec = node.args.get("spec")
    if spec is not None:
        bound.set("spec", bind_frame(spec, bound.args.get("order"), inner))
    return _completed(node, mark(bound, type_of(call), nullable=nullable_of(call)), binder)
