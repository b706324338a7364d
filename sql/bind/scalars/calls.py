"""Rules that bind calls of functions.  A call means a user's routine, a function with a rule of its own, an aggregate or an overload.

Not here: aggregates and window functions (`aggregates`), and the choice of an overload (`overloads`).
"""

import itertools
import math
from collections.abc import Callable
from contextlib import suppress

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import IS_BUILT_IN, SELECTION
from dsdb.sql.bind.scalars.binder import Binder, rule
from dsdb.sql.bind.scalars.catalog_functions import OBJECT_CALLS
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown, unify, with_blanks
from dsdb.sql.bind.scalars.conditions import compare
from dsdb.sql.bind.scalars.json_building import JSON_CALLS
from dsdb.sql.bind.scalars.json_constructors import CLAUSE_CONSTRUCTORS, CONSTRUCTORS, returned_by_aggregate
from dsdb.sql.bind.scalars.json_queries import QUERY_CALLS
from dsdb.sql.bind.scalars.overloads import choose_overload, make_call, no_such_function, without_longer_cast
from dsdb.sql.bind.scalars.record_functions import RECORD_FUNCTIONS, constructed_hstore, populated, populated_row
from dsdb.sql.bind.scalars.records import bind_with_field, place_of_field
from dsdb.sql.bind.scalars.rewritten_calls import REWRITTEN_CALLS
from dsdb.sql.bind.scalars.routines.arguments import as_parsed
from dsdb.sql.bind.scalars.routines.calls import ResolvedCall, resolve_function
from dsdb.sql.bind.scalars.routines.references import bind_operator_function
from dsdb.sql.bind.scalars.routines.search_configurations import SEARCH_CALLS
from dsdb.sql.bind.scalars.row_values import field_of
from dsdb.sql.bind.scalars.session_formats import zone_field
from dsdb.sql.bind.scalars.set_functions import PUBLISHED_TABLES, SET_FUNCTIONS, bind_set_call, check_set_place
from dsdb.sql.bind.scalars.special_syntax import cast_to, setting, with_clock
from dsdb.sql.bind.scalars.type_functions import TYPE_CALLS
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.bind.stored.routine_names import dotted_name
from dsdb.sql.catalog.code.extensions import EXTENSIONS
from dsdb.sql.catalog.object_ids import type_oid
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, InvalidParameterError, SqlSyntaxError, UndefinedFunctionError
from dsdb.sql.functions import BY_NAME, is_aggregate_name, is_window_name
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.functions.newer_names import GEOMETRIC_FUNCTIONS
from dsdb.sql.functions.operator_functions import OPERATOR_FUNCTIONS
from dsdb.sql.functions.rows.documents import RECORD_TEST
from dsdb.sql.functions.texts.formatting import quoting_function
from dsdb.sql.functions.times.general import FIELD_NAMES
from dsdb.sql.functions.times.time_zones import ZONE_FIELDS
from dsdb.sql.ir.evaluate import is_fixed
from dsdb.sql.ir.properties import is_flat
from dsdb.sql.ir.rewriting import Tree, find_nodes
from dsdb.sql.ir.scalars import Call, Comparator, Scalar, case_of, coalesce_of, constant, constant_of, is_constant, negated
from dsdb.sql.parse.dialect.json_nodes import JSON_AGGREGATE_CALLS, JsonCall
from dsdb.sql.parse.dialect.nodes import CatalogCall, IsDocument, XmlCall
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find, with_facts_of
from dsdb.sql.parse.type_names import type_of_function
from dsdb.sql.text.characters import ascii_lower, capped_int, is_digits
from dsdb.sql.types.builtin.geometry import GEOMETRIC_TYPES
from dsdb.sql.types.builtin.times import SECOND_DIGITS_MAX
from dsdb.sql.types.builtin.timetz import TIMETZ
from dsdb.sql.types.sql_type import (
    BOOL,
    DATE,
    DOUBLE,
    JSON,
    JSONB,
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
from dsdb.sqlglot_copy import exp
from dsdb.storage.arrays import Numbers, ShapedArray, firsts_of, lengths_of

with deferrable_imports():
    from dsdb.sql.bind.scalars.aggregates import bind_aggregate_call, bind_clause, bind_user_aggregate, finish_aggregate
    from dsdb.sql.bind.scalars.ranges import multirange_of, range_constructor
    from dsdb.sql.bind.scalars.routines.inlining import bind_routine_call
    from dsdb.sql.bind.scalars.xml import bind_xml

_NOW = frozenset({"now", "transaction_timestamp", "statement_timestamp"})
_SETTINGS = ("current_database", "current_schema", "current_user", "version")
_CLOCKS = {"current_timestamp": TIMESTAMPTZ, "localtimestamp": TIMESTAMP, "localtime": TIME, "current_time": TIMETZ}


def catalog_calls(tree: Tree) -> list[Call]:
    """Return the calls in a bound tree that read the catalogue for each row, as format_type() may.  Only the gateway can compute them."""
    return [call for call in find_nodes(tree, Call) if call.overload.reads_catalog and not is_fixed(call)]


@rule(exp.Window, exp.Filter, exp.WithinGroup, exp.IgnoreNulls, exp.RespectNulls)
def _bind_clause(node: exp.Expr, binder: Binder) -> Scalar:
    # The rule stands here, because an embedded node imports the aggregates only when it first calls them.
    return bind_clause(node, binder)


@rule(exp.Anonymous, CatalogCall)
def _bind_call(node: exp.Expr, binder: Binder) -> Scalar:
    name, position = node.name, position_of(node)
    if len(parts := dotted_name(node)) == 2 and (named := binder.context.find_type(parts)) is not None and named.ranges is not None:
        return _bind_as_cast(node, list(map(binder.bind, node.expressions)), named, binder)
    found = resolve_function(node, binder, is_built_in)
    if isinstance(found, ResolvedCall):
        if found.call.routine.aggregate is not None:
            return finish_aggregate(node, bind_user_aggregate(node, found, binder), binder)
        if found.call.routine.returns_set:
            check_set_place(node, binder)
        return bind_routine_call(found, binder, position)
    arguments = _expand_variadic(node, found, binder)
    if isinstance(arguments, Scalar):
        return arguments
    special = _SPECIAL.get(name)
    if special is not None:
        return special(node, arguments, binder)
    if is_aggregate_name(name) or is_window_name(name):
        return bind_aggregate_call(node, name, arguments, binder)
    for argument in arguments:
        if isinstance(argument, exp.Distinct | exp.Order):
            raise SqlSyntaxError(f"DISTINCT and ORDER BY are for aggregates; {name} is not one", position=position)
        if isinstance(argument, exp.Star):
            raise SqlSyntaxError(f"{name}(*) is not a call", position=position)
    return _scalar_call(node, [binder.bind(argument) for argument in arguments], binder, position)


def _scalar_call(node: exp.Expr, bound: list[Scalar], binder: Binder, position: int | None) -> Scalar:
    """Make the node for `name(arguments)`, which selects a field of a row, calls a built-in function, or casts to a type."""
    name = node.name
    may_be_field = len(bound) == 1 and (name not in BY_NAME or name in GEOMETRIC_FUNCTIONS)
    if may_be_field and (place := place_of_field(bound[0].type, name, position)) is not None:
        return field_of(bound[0], place)
    if name in ("round", "trunc") and len(bound) == 2 and bound[0].type == DOUBLE:
        # The variance of exact numbers is a DECIMAL in PostgreSQL, and programs round it.
        bound[0] = coerce(bound[0], NUMERIC, CastContext.ASSIGNMENT)
    is_cast = name in GEOMETRIC_TYPES and len(bound) == 1 and not _is_other_shape(bound[0].type, name)
    target = None if name in BY_NAME and not is_cast else type_of_function(name, binder.context.find_type)
    return make_call(name, bound, position) if target is None else _bind_as_cast(node, bound, target, binder)


def _is_other_shape(type_: SqlType, name: str) -> bool:
    return str(type_.base) in GEOMETRIC_TYPES and str(type_.base) != name


@rule(JsonCall)
def _bind_json_call(node: exp.Expr, binder: Binder) -> Scalar:
    return (CLAUSE_CONSTRUCTORS.get(node.name) or _SPECIAL[node.name])(node, list(node.expressions), binder)


@rule(XmlCall, IsDocument)
def _bind_xml_syntax(node: exp.Expr, binder: Binder) -> Scalar:
    names = None if IS_BUILT_IN.is_on(node) else binder.context.names
    if node.name == "xmlconcat" and names is not None and names.routines([node.name]):
        # Released versions left this name to users.
        call = exp.Anonymous(this=node.name, expressions=copy_of(node).expressions)
        return _bind_call(with_facts_of(node, call), binder)
    return bind_xml(node, binder)


def _bind_json_aggregate(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    return returned_by_aggregate(node, bind_aggregate_call(node, node.name, arguments, binder), binder)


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
    rounded = type_.definition.with_arguments([capped_int(digits)])
    return (now if capped_int(digits) >= SECOND_DIGITS_MAX else cast(now, rounded, explicit=True)).exposing(rounded)


def _refuse_outside_from(node: exp.Expr, _: list[exp.Expr], __: Binder) -> Scalar:
    raise FeatureNotSupportedError(f"{node.name} is supported only in FROM", position=position_of(node))


def _bind_setting(node: exp.Expr, _: list[exp.Expr], binder: Binder) -> Scalar:
    return setting(str(node.this), binder)


def _bind_current_schemas(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    if len(arguments) != 1:
        raise SqlSyntaxError("current_schemas() takes one argument", position=position_of(node))

    def schemas(with_implicit: bool) -> Scalar:
        names = setting("all_schemas" if with_implicit else "current_schemas", binder)
        return constant(parse_text(str(constant_of(names)), array_of(NAME)), array_of(NAME))

    if isinstance(arguments[0], exp.Boolean):
        return schemas(arguments[0].this)
    flag = binder.bind_as(arguments[0], BOOL)
    return case_of([(flag, schemas(True)), (negated(flag), schemas(False))], constant(None, array_of(NAME)), array_of(NAME))


def _bind_as_cast(node: exp.Expr, arguments: list[Scalar], target: SqlType, binder: Binder) -> Scalar:
    """Bind a type's name as a function: date(x) is CAST(x AS date), and timestamp(day, time) is their sum."""
    types = [argument.type for argument in arguments]
    if target.subtype is not None and (made := range_constructor(target, arguments)) is not None:
        return made
    if target.plain in (TIMESTAMP, TIMESTAMPTZ) and len(arguments) == 2:
        time = arguments[1] if types[1] == TIMETZ and target == TIMESTAMPTZ else coerce(arguments[1], TIME)
        arguments = [make_call("+", [coerce(arguments[0], DATE), time], position_of(node))]
    elif len(types) != 1 or types[0].is_row or not (is_unknown(arguments[0]) or cast_context(types[0], target)):
        raise no_such_function(str(node.this), arguments, position_of(node))
    return cast_to(with_clock(arguments[0], target, binder), target)


def _bind_row_call(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    row = exp.Tuple(expressions=arguments)
    return binder.bind(SELECTION.set(row, SELECTION.of(node)) if SELECTION.is_on(node) else row)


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
        given = constant_of(field)
        return constant(None, DOUBLE) if given is None else _date_part(ascii_lower(str(given)), source, position)
    # Each field has its own SQL for DuckDB, so the value of the argument chooses among all that the type has.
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
    name = quoting_function("format", binder.context.postgres.keywords) if node.this == "format" and arguments else str(node.this)
    return make_call(name, [_output_text(binder.bind(argument)) for argument in arguments], position_of(node))


def _bind_quote_ident(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    bound = list(map(binder.bind, arguments))
    choose_overload(node.name, bound, position_of(node))  # its errors have the name that was written
    return make_call(quoting_function(node.name, binder.context.postgres.keywords), bound, position_of(node))


def _output_text(value: Scalar) -> Scalar:
    """Convert a bound node to the text that clients are shown: t or f for a BOOL, and a CHAR with its blanks."""
    value = with_blanks(value)
    if not is_unknown(value) and value.type == BOOL:
        value = case_of([(value, constant("t", TEXT)), (negated(value), constant("f", TEXT))], constant(None, TEXT), TEXT)
    return coerce(without_longer_cast(value), TEXT, CastContext.ASSIGNMENT)


def _bind_crypt(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind crypt().  A possible key becomes a sub-query, which runs once and in a thread.  The bounds of a scan cannot wait for one."""
    bound, context = make_call(node.name, list(map(binder.bind, arguments)), position_of(node)), binder.context
    if context.clause != "WHERE" or context.bind_subquery is None or current_notes() is not None or not is_fixed(bound):
        return bound
    return binder.bind(exp.Subquery(this=exp.Select(expressions=[as_parsed(bound)])))


_SPECIAL: dict[str, Callable[[exp.Expr, list[exp.Expr], Binder], Scalar]] = {
    "coalesce": _bind_coalesce,
    "concat": _bind_concat,
    "concat_ws": _bind_concat,
    "crypt": _bind_crypt,
    "format": _bind_concat,
    "quote_ident": _bind_quote_ident,
    "pg_typeof": _bind_typeof,
    "date_part": _bind_date_part,
    "row": _bind_row_call,
    "WITH_FIELD": bind_with_field,
    "current_schemas": _bind_current_schemas,
    **dict.fromkeys(_NOW, _bind_now),
    **dict.fromkeys(_CLOCKS, _bind_rounded_now),
    **dict.fromkeys(_SETTINGS, _bind_setting),
    "hstore": lambda node, arguments, binder: constructed_hstore(list(map(binder.bind, arguments)), position_of(node)),
    "populate_record": lambda node, arguments, binder: populated_row(list(map(binder.bind, arguments)), position_of(node)),
    **dict.fromkeys(OPERATOR_FUNCTIONS, bind_operator_function),
    **TYPE_CALLS,
    **REWRITTEN_CALLS,
    **OBJECT_CALLS,
    **SEARCH_CALLS,
    **JSON_CALLS,
    **CONSTRUCTORS,
    **QUERY_CALLS,
    **dict.fromkeys(JSON_AGGREGATE_CALLS, _bind_json_aggregate),
    **dict.fromkeys(
        (*RECORD_FUNCTIONS, RECORD_TEST),
        lambda node, arguments, binder: populated(node.name, list(map(binder.bind, arguments)), position_of(node)),
    ),
    **dict.fromkeys(SET_FUNCTIONS, bind_set_call),
    **dict.fromkeys(sorted(set(EXTENSIONS["tablefunc"].functions.split()) - SET_FUNCTIONS.keys()), _refuse_outside_from),
    "ts_stat": _refuse_outside_from,
}


# ---- VARIADIC ----


VARIADIC_ITEMS_MAX = 100
"""As many as PostgreSQL allows listed arguments.  Each of them binds the array again."""

_ARGUMENTS_BEFORE = {
    **dict.fromkeys(("concat", "json_build_array", "json_build_object", "jsonb_build_array", "jsonb_build_object"), 0),
    **dict.fromkeys(("num_nulls", "num_nonnulls"), 0),
    **dict.fromkeys(("concat_ws", "format"), 1),
    **dict.fromkeys(("json_extract_path", "json_extract_path_text", "jsonb_extract_path", "jsonb_extract_path_text"), 1),
}
"""For each function that takes VARIADIC, the number of its other arguments."""


def _expand_variadic(call: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> list[exp.Expr] | Scalar:
    """Return the parsed arguments of a call, with one for each item of an array after VARIADIC; or the bound call.  Raises SqlErrors.

        concat_ws('-', VARIADIC ARRAY[a, b])  ─▶  concat_ws('-', (ARRAY[a, b])[1], (ARRAY[a, b])[2])
        concat_ws('-', VARIADIC tags)         ─▶  array_to_string(tags, '-')

    A call has a fixed number of arguments.  So if the array's length is not known, a function that takes the whole array replaces the call.
    """
    position = position_of(call)
    if not arguments or not isinstance(arguments[-1], exp.Variadic) or call.name == PUBLISHED_TABLES:
        return arguments
    array = arguments.pop().this
    if not arguments and (named := type_of_function(call.name, binder.context.find_type)) is not None and named.definition.is_multirange:
        return multirange_of(binder.bind(array), named)
    if _ARGUMENTS_BEFORE.get(call.name) != len(arguments):
        raise UndefinedFunctionError(f"function {call.name} does not exist with VARIADIC in this place", position=position)
    bound = binder.bind(array)
    if not bound.type.is_array and not is_unknown(bound):
        raise DatatypeMismatchError("VARIADIC argument must be an array", position=position)
    lengths, firsts = _shape(array, bound)
    if not lengths or math.prod(lengths) > VARIADIC_ITEMS_MAX:
        whole = coerce(bound, array_of(TEXT)) if is_unknown(bound) else bound
        if (found := _of_whole_array(call.name, list(map(binder.bind, arguments)), whole, position, binder)) is not None:
            return found
        message = f"VARIADIC in {call.name} is only supported for ARRAY[...] and constant arrays, of 1 to {VARIADIC_ITEMS_MAX} items"
        raise FeatureNotSupportedError(message, hint="List the arguments.", position=position)
    for place in itertools.product(*[range(first, first + length) for first, length in zip(firsts, lengths)]):
        item: exp.Expr = exp.Paren(this=copy_of(array))
        for at in place:
            item = exp.Bracket(this=item, expressions=[exp.Literal.number(at)])
        arguments.append(item)
    return arguments


def _of_whole_array(name: str, before: list[Scalar], array: Scalar, position: int | None, binder: Binder) -> Scalar | None:
    """Bind a call as one of a function that takes the array; None if there is none."""
    if name in ("concat", "concat_ws"):
        return make_call("array_to_string", [array, *(before or [constant("", TEXT)])], position)
    if name == "format":
        items = coerce(array, array_of(TEXT), CastContext.EXPLICIT)
        return make_call(quoting_function("FORMAT_ITEMS", binder.context.postgres.keywords), [*before, items], position)
    if "_extract_path" in name:
        document = coerce(before[0], JSONB if name.startswith("jsonb") else JSON)
        return make_call("#>>" if name.endswith("_text") else "#>", [document, array], position)
    return None


def _shape(array: exp.Expr, bound: Scalar) -> tuple[Numbers, Numbers]:
    """Return the length and the first subscript of each dimension; none if they are not known yet."""
    if is_constant(bound):
        items = constant_of(bound)
        return (lengths_of(items), firsts_of(items)) if isinstance(items, tuple | ShapedArray) else ((), ())
    while isinstance(array, exp.Cast | exp.Paren):
        array = array.this
    is_listed = isinstance(array, exp.Array) and find(array, exp.Query, exp.Values, exp.Variadic) is None and is_flat(bound)
    return ((len(array.expressions),), (1,)) if is_listed else ((), ())
