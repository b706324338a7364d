"""Functions that the binder rewrites to others, because they depend on the statement or on the type of any argument.

age(x) ─▶ age(CURRENT_DATE, x)        timeofday() ─▶ to_char(clock_timestamp(), …)        random() ─▶ SEEDED_RANDOM(), after setseed()
"""

from collections.abc import Callable
from contextlib import suppress

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce, collated, is_unknown, with_blanks
from dsdb.sql.bind.scalars.collations import collation_of
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function
from dsdb.sql.bind.scalars.system_columns import is_row_version
from dsdb.sql.errors import DatatypeMismatchError, SqlSyntaxError, UndefinedColumnError, UndefinedFunctionError, UndefinedTableError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.draws import DRAWN
from dsdb.sql.functions.formats import current_formats
from dsdb.sql.functions.sessions import effects as large_objects
from dsdb.sql.functions.texts.trigrams import SIMILARITY_THRESHOLD
from dsdb.sql.ir.scalars import ColumnRef, Comparator, Scalar, case_of, column, comparison, constant, constant_of, is_constant
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import find_all
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.collation import DEFAULT_NAME, INDETERMINATE, named
from dsdb.sql.types.sql_type import BIGINT, BOOL, BYTEA, DATE, INT, INTERVAL, REAL, TEXT, TIMESTAMP, TIMESTAMPTZ
from dsdb.sql.types.type_ids import entry_of
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.input_checks import bind_error_info, bind_is_valid

MERGE_ACTION = "merge action"
"""The name of the relation, and of its column, that RETURNING has for merge_action()."""
_HEADER_BYTES = 4
_SHORT_BYTES_MAX = 126
"""In PostgreSQL's tables, values up to this length have a header of one byte."""


def _bind_age(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    bound = [binder.bind(argument) for argument in arguments]
    if len(bound) == 1 and is_row_version(bound[0]):
        return make_call("VERSION_AGE", bound, position_of(node))
    if len(bound) == 1 and bound[0].type.plain != BIGINT:  # A bigint is the id of a transaction.
        today = cast(binder.statement_value("now"), DATE, explicit=True)
        bound.insert(0, cast(today, TIMESTAMP if bound[0].type.plain == TIMESTAMP else TIMESTAMPTZ, explicit=True))
    return make_call("age", bound, position_of(node))


def _bind_time_of_day(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    now = make_call("clock_timestamp", [binder.bind(argument) for argument in arguments], position_of(node))
    return make_call("to_char", [now, constant("Dy Mon DD HH24:MI:SS.US YYYY TZ", TEXT)], position_of(node))


def _bind_random(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind random() or one of DRAWN.  After setseed() it has an effect, which stored expressions may not have."""
    is_seeded = binder.context.bind_subquery is not None and (
        binder.context.is_seeded or any(call.name == "setseed" for call in find_all(node.root(), exp.Anonymous))
    )
    draw, bound = make_call("SEEDED_RANDOM" if is_seeded else "random", [], position_of(node)), list(map(binder.bind, arguments))
    if node.name == "random" and not arguments:
        return draw
    try:
        return make_call(DRAWN[node.name], [draw, *bound], position_of(node))
    except UndefinedFunctionError:
        raise no_such_function(node.name, bound, position_of(node)) from None


def _bind_zone(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind timezone().  With one argument, which AT LOCAL stands for, it takes the session's zone."""
    bound = list(map(binder.bind, arguments))
    if len(bound) == 1:
        bound.insert(0, constant(f":{current_formats().zone_name}", TEXT))
    return make_call("timezone", bound, position_of(node))


def _bind_merge_action(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    with suppress(UndefinedColumnError, UndefinedTableError):
        if not arguments:
            return column(binder.scope.resolve((MERGE_ACTION, MERGE_ACTION), None).duckdb_name, TEXT, nullable=False)
    raise SqlSyntaxError("MERGE_ACTION() can only be used in the RETURNING list of a MERGE command", position=position_of(node))


def _bind_column_size(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind pg_column_size(): the size in PostgreSQL without compression.  Types of varying size other than BYTEA count as their text."""
    bound = [binder.bind(argument) for argument in arguments]
    if len(bound) != 1:
        return make_call("pg_column_size", bound, position_of(node))
    value = coerce(bound[0], TEXT) if is_unknown(bound[0]) else bound[0]
    if (length := entry_of(value.type).size) > 0:
        size = make_call("*", [make_call("num_nonnulls", [value], None), constant(length, INT)], None)
        return make_call("nullif", [size, constant(0, INT)], None)
    is_stored = isinstance(value, ColumnRef)
    size = make_call("octet_length", [value if value.type == BYTEA else cast(with_blanks(value), TEXT, explicit=True)], None)
    header: Scalar = constant(_HEADER_BYTES, INT)
    if is_stored:
        is_short = comparison(Comparator.LE, size, constant(_SHORT_BYTES_MAX, INT))
        header = case_of([(is_short, constant(1, INT))], header, INT)
    return make_call("+", [size, header], None)


def _bind_collation_for(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind pg_collation_for(): the name of an expression's collation, or NULL if it has none."""
    bound, names = [binder.bind(argument) for argument in arguments], binder.context.names
    if len(bound) != 1:
        return make_call(node.name, bound, position_of(node))
    found = named(collation_of(bound[0]))
    if is_unknown(bound[0]) or found == INDETERMINATE:
        return constant(None, TEXT)
    if not bound[0].type.is_collatable:
        raise DatatypeMismatchError(f"collations are not supported by type {bound[0].type}", position=position_of(node))
    parts = (str(found or DEFAULT_NAME),) if found is None or names is None else names.collation_parts(found)
    # The argument stays, because an aggregate in it changes the number of rows.
    is_computed = make_call("starts_with", [make_call("pg_typeof", [collated(bound[0], None)], None), constant("", TEXT)], None)
    name = constant(".".join(map(quoted_name, parts)), TEXT)
    return case_of([(is_computed, name)], name, TEXT)


def _bind_quoting(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind quote_literal() or quote_nullable(), which cast a value of any type to text."""
    return make_call(str(node.this), [coerce(binder.bind(each), TEXT, CastContext.ASSIGNMENT) for each in arguments], position_of(node))


def _bind_trigram_limit(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind show_limit() and set_limit() of pg_trgm, which read and change a setting."""
    bound, name = [binder.bind(argument) for argument in arguments], constant(SIMILARITY_THRESHOLD, TEXT)
    if len(bound) != (node.name == "set_limit") or not all(is_unknown(each) or each.type.is_numeric for each in bound):
        return make_call(node.name, bound, position_of(node))
    if not bound:
        return cast(make_call("current_setting", [name], None), REAL, explicit=True)
    value = cast(coerce(bound[0], REAL, CastContext.ASSIGNMENT), TEXT, explicit=True)
    return cast(make_call("set_config", [name, value, constant(False, BOOL)], position_of(node)), REAL, explicit=True)


def _bind_sleep(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind pg_sleep_for() or pg_sleep_until()."""
    bound, position = [binder.bind(argument) for argument in arguments], position_of(node)
    if len(bound) != 1:
        return make_call(node.name, bound, position)
    if node.name == "pg_sleep_for":
        return make_call("pg_sleep", [_seconds(coerce(bound[0], INTERVAL))], position)
    moments = [coerce(bound[0], TIMESTAMPTZ), make_call("clock_timestamp", [], position)]
    return make_call("pg_sleep", [make_call("-", list(map(_seconds, moments)), position)], position)


def _bind_description(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind obj_description().  The comments on large objects are in rows, so their look-up must be awaited."""
    bound, position = [binder.bind(argument) for argument in arguments], position_of(node)
    if len(bound) == 2 and is_constant(bound[1]) and constant_of(bound[1]) == "pg_largeobject":
        return make_call(large_objects.COMMENT, bound[:1], position)
    return make_call(node.name, bound, position)


def _seconds(time: Scalar) -> Scalar:
    return make_call("date_part", [constant("epoch", TEXT), time], None)


REWRITTEN_CALLS: dict[str, Callable[[exp.Expr, list[exp.Expr], Binder], Scalar]] = {
    "age": _bind_age,
    "timeofday": _bind_time_of_day,
    **dict.fromkeys(DRAWN, _bind_random),
    "timezone": _bind_zone,
    "merge_action": _bind_merge_action,
    "pg_input_is_valid": bind_is_valid,
    "pg_input_error_info": bind_error_info,
    **dict.fromkeys(("show_limit", "set_limit"), _bind_trigram_limit),
    **dict.fromkeys(("pg_sleep_for", "pg_sleep_until"), _bind_sleep),
    "obj_description": _bind_description,
    "pg_collation_for": _bind_collation_for,
    "pg_column_size": _bind_column_size,
    **dict.fromkeys(("quote_literal", "quote_nullable"), _bind_quoting),
}
