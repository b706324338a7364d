"""Binds set-returning functions as expressions over the few that the executors know (`dsdb.sql.functions.sets`).

    generate_subscripts(a, 1)  ─▶  SERIES(array_lower(a, 1), array_upper(a, 1), 1)
    jsonb_each(d)              ─▶  UNPACK_ARRAYS(MEMBERS(d))[1], UNPACK_ARRAYS(MEMBERS(d))[2]
    aclexplode(a)              ─▶  CAST(split_part(UNNEST(ACCESS_RIGHTS(a)), ',', 1) AS oid), …

Not here: how the calls become rows of a query (`dsdb.sql.bind.queries.expansion`), and functions in FROM (`table_functions` there).
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.facts import IS_BUILT_IN
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce, coerce_condition, coerce_exactly, is_unknown
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function
from dsdb.sql.bind.scalars.record_functions import RECORD_SET_FUNCTIONS, populated
from dsdb.sql.bind.scalars.row_values import make_row
from dsdb.sql.errors import (
    AmbiguousFunctionError,
    DatatypeMismatchError,
    FeatureNotSupportedError,
    IndeterminateTypeError,
    SqlSyntaxError,
    UndefinedFunctionError,
)
from dsdb.sql.functions import BY_NAME
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.decimals import decimal_of
from dsdb.sql.functions.formats import session_zone
from dsdb.sql.functions.search.conversion import CONFIGURATION_CALL
from dsdb.sql.functions.sets import ORDINALITY, SERIES
from dsdb.sql.ir.scalars import Scalar, call, case_of, constant, constant_of, is_constant, negated, type_of
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.search.documents import TSVECTOR
from dsdb.sql.types.sql_type import (
    BIGINT,
    BOOL,
    INT,
    INT2VECTOR,
    INTERVAL,
    JSON,
    JSONB,
    NUMERIC,
    OID,
    REGCLASS,
    SMALLINT,
    TEXT,
    TIMESTAMP,
    TIMESTAMPTZ,
    VECTORS,
    SqlType,
    TypeName,
    array_of,
    row_of,
)
from dsdb.sql.types.type_ids import short_name
from dsdb.sqlglot_copy import exp

with deferrable_imports():
    from dsdb.sql.bind.scalars.ranges import as_array_of_ranges

UNNEST, PAIRS, _RIGHTS = "unnest", "_pg_expandarray", "aclexplode"
PUBLISHED_TABLES = "pg_get_publication_tables"
_CLAUSES = ("SELECT", "ORDER BY", "GROUP BY")
"""The clauses whose expressions may return sets."""
_HINT = "Move the set-returning function into FROM."

Columns: TypeAlias = list[tuple[str, Scalar]]
"""The columns of a function, each with its name.  An only column may have none."""


def is_set_returning(node: exp.Expr) -> bool:
    """Tell whether a parsed node calls a set-returning function."""
    return isinstance(node, exp.Anonymous) and node.name in SET_FUNCTIONS


def set_columns(function: exp.Expr, nodes: Sequence[exp.Expr], binder: Binder) -> Columns:
    """Bind a call of one of SET_FUNCTIONS.  nodes: its arguments.  Raises SqlErrors about them."""
    name, position, bind = function.name, position_of(function), binder.bind
    if any(isinstance(node, exp.Array) and not node.expressions for node in nodes):
        hint = "Explicitly cast to the desired type, for example ARRAY[]::integer[]."
        raise IndeterminateTypeError("cannot determine type of empty array", hint=hint, position=position)
    if name == "ts_debug" and len(nodes) == 2:
        nodes = [exp.Anonymous(this=CONFIGURATION_CALL, expressions=[copy_of(nodes[0])]), nodes[1]]
    if name == PUBLISHED_TABLES and len(nodes) == 1 and isinstance(nodes[0], exp.Variadic):
        return _of_search(name, [coerce(bind(nodes[0].this), _TEXTS)], position)
    if (
        name == PUBLISHED_TABLES
        and nodes
        and (len(nodes) > 1 or (binder.context.postgres.has_newer_catalog and not IS_BUILT_IN.is_on(function)))
    ):
        return _of_search(name, [make_call("ARRAY", [coerce(bind(node), TEXT) for node in nodes], None)], position)
    return SET_FUNCTIONS[name](name, list(map(bind, nodes)), position)


def check_set_place(node: exp.Expr, binder: Binder) -> None:
    """Check that a parsed call stands where it may return a set.  Raises FeatureNotSupportedError."""
    around = node.parent
    while around is not None and not isinstance(around, exp.Query | exp.Case) and not _is_coalesce(around):
        around = around.parent
    place = "CASE" if isinstance(around, exp.Case) else "COALESCE" if _is_coalesce(around) else binder.context.clause
    if place not in _CLAUSES:
        raise FeatureNotSupportedError(f"set-returning functions are not allowed in {place}", hint=_HINT, position=position_of(node))


def bind_set_call(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> Scalar:
    """Bind a set-returning call in an expression, as one value.  Raises FeatureNotSupportedError."""
    name, position = node.name, position_of(node)
    check_set_place(node, binder)
    columns = set_columns(node, arguments, binder)
    values = [value for _, value in columns]
    if len(columns) == 1:
        return values[0]
    if name == UNNEST and len(arguments) > 1:
        raise no_such_function(name, list(map(binder.bind, arguments)), position, "It takes several arrays only in FROM.")
    return msgspec.structs.replace(make_row(values, row_of([field for field, _ in columns], map(type_of, values))), has_free_items=True)


def _is_coalesce(node: exp.Expr | None) -> bool:
    return isinstance(node, exp.Anonymous) and node.name == "coalesce"


def _set_call(name: str, arguments: list[Scalar], type_: SqlType) -> Scalar:
    """Make a call of one of the executors' functions.  type_: of its values, which are stored as those of the overload are."""
    overloads = [each for each in BY_NAME[name] if name != SERIES or each.result == short_name(arguments[0].type)]
    return call((overloads or BY_NAME[name])[0], arguments, type_, nullable=True)


def ordinality() -> Scalar:
    """Make the call that numbers the rows of the functions beside it."""
    return _set_call(ORDINALITY, [], BIGINT)


# ---- Series ----


def _series(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    series = _series_of_numbers(arguments) if len(arguments) in (2, 3) else None
    if series is None:
        series = _series_of_times(arguments)
    if series is None:
        raise no_such_function(name, arguments, position)
    return [("", series)]


def _series_of_numbers(arguments: list[Scalar]) -> Scalar | None:
    """Bind generate_series for exact numbers; None for other types."""
    types = list(map(type_of, arguments))
    if all(type_.is_integer or type_.name is TypeName.UNKNOWN for type_ in types):
        return _integers(arguments, BIGINT if BIGINT in types else INT)
    if all(type_.is_integer or (type_.name is TypeName.DECIMAL and type_.scale == 0) for type_ in types):
        return cast(_integers(arguments, BIGINT), decimal_of(19, 0), explicit=False)
    if all(type_.is_unknown or (type_.is_numeric and not type_.is_float) for type_ in types):
        bounds = [coerce_exactly(argument, NUMERIC) for argument in [*arguments, constant(1, INT)][:3]]
        return _set_call(SERIES, bounds, NUMERIC)
    return None


def _series_of_times(arguments: list[Scalar]) -> Scalar | None:
    """Bind generate_series for dates or timestamps, a step, and perhaps a time zone; None for other arguments."""
    types = list(map(type_of, arguments))
    names = {type_.name for type_ in types[:2]}
    has_zone = len(arguments) == 4 and (types[3].is_text or types[3].is_unknown)
    if len(arguments) != 3 + has_zone or not names <= {TypeName.DATE, TypeName.TIMESTAMP, TypeName.TIMESTAMPTZ, TypeName.UNKNOWN}:
        return None
    if has_zone:
        return _series_in_zone(arguments)
    # Dates become TIMESTAMPTZ, PostgreSQL's preferred type of times.
    element = TIMESTAMP if TypeName.TIMESTAMP in names and TypeName.TIMESTAMPTZ not in names else TIMESTAMPTZ
    start, stop, step = map(coerce, arguments, (element, element, INTERVAL))
    zone, span = session_zone(), constant_of(step) if is_constant(step) else (1, 1, 1)
    # Only months and days have other lengths in the session's zone.
    if element == TIMESTAMP or zone is None or not isinstance(span, tuple) or not any(span[:2]):
        return _set_call(SERIES, [start, stop, step], element)
    return _series_in_zone([start, stop, step, constant(f":{zone.name}", TEXT)])


def _series_in_zone(arguments: Sequence[Scalar]) -> Scalar:
    return _set_call("SERIES_IN_ZONE", list(map(coerce, arguments, (TIMESTAMPTZ, TIMESTAMPTZ, INTERVAL, TEXT))), TIMESTAMPTZ)


def _integers(arguments: Sequence[Scalar], type_: SqlType) -> Scalar:
    """Make a series of integers from its start, its stop and perhaps its step."""
    bounds = [coerce(argument, BIGINT, CastContext.ASSIGNMENT) for argument in arguments]
    return _set_call(SERIES, [*bounds, constant(1, BIGINT)][:3], type_)


def _partition_ancestors(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    """Bind the list of a partition and the tables that it belongs to."""
    found = make_call("PARTITION_ANCESTORS", [_relation_oid(name, arguments, position)], position)
    return [("relid", cast(_items(found), REGCLASS, explicit=True))]


def _partition_tree(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    oid = _relation_oid(name, arguments, position)
    relid, parent, is_leaf, level = [_items(make_call("PARTITION_TREE", [oid, constant(at, INT)], position)) for at in range(4)]
    is_leaf = cast(cast(is_leaf, INT, explicit=True), BOOL, explicit=True)
    relid, parent = [cast(each, REGCLASS, explicit=True) for each in (relid, parent)]
    return [("relid", relid), ("parentrelid", parent), ("isleaf", is_leaf), ("level", cast(level, INT, explicit=True))]


def _relation_oid(name: str, arguments: list[Scalar], position: int | None) -> Scalar:
    if len(arguments) != 1:
        raise no_such_function(name, arguments, position)
    return coerce(coerce(arguments[0], REGCLASS), OID)


_WITHOUT_ROWS = {
    "pg_extension_update_paths": dict.fromkeys(("source", "target", "path"), TEXT),
}
"""The columns of functions that never return a row: each extension has one version."""


def _without_rows(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    if len(arguments) != 1:
        raise no_such_function(name, arguments, position)
    return [(field, _items(constant((), array_of(type_)))) for field, type_ in _WITHOUT_ROWS[name].items()]


def _tablespace_databases(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    if len(arguments) != 1:
        raise no_such_function(name, arguments, position)
    return [("", _items(make_call("TABLESPACE_DATABASES", [coerce(arguments[0], OID)], position)))]


def _listening_channels(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    if arguments:
        raise no_such_function(name, arguments, position)
    return [("", _items(make_call("LISTENING_CHANNELS", [], position)))]


def _normal_values(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    try:
        return [("", _items(make_call("DRAWN_NORMAL_VALUES", [make_call("random", [], position), *arguments], position)))]
    except UndefinedFunctionError:
        raise no_such_function(name, arguments, position) from None


def _open_ids(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    try:
        return [("", _items(make_call(name.upper().replace("_XIP", "_OPEN"), arguments, position)))]
    except UndefinedFunctionError:
        raise no_such_function(name, arguments, position) from None


# ---- Arrays ----


def _items(array: Scalar) -> Scalar:
    element = array.type.element
    assert element is not None, array
    return _set_call("UNNEST", [array], element)


def _check_array(name: str, arguments: Sequence[Scalar], position: int | None) -> None:
    """Check that the first argument is an array."""
    if arguments and arguments[0].type.element is not None:
        return
    if not arguments or not is_unknown(arguments[0]):
        raise no_such_function(name, arguments, position, "It takes an array.")
    if name != UNNEST:
        raise DatatypeMismatchError("could not determine polymorphic type because input has type unknown", position=position)
    types = ", ".join(str(argument.type) for argument in arguments)
    raise AmbiguousFunctionError(f"function unnest({types}) is not unique", hint="Cast the argument to an array.", position=position)


def _unnest(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    if list(map(type_of, arguments)) == [TSVECTOR]:
        return _of_search(name, arguments, position)
    arguments = list(map(as_array_of_ranges, arguments))
    _check_array(name, arguments, position)
    if any(argument.type.element is None for argument in arguments):
        raise UndefinedFunctionError("unnest takes arrays only", hint="Cast the arguments to arrays.", position=position)
    return [(name if len(arguments) > 1 else "", _items(argument)) for argument in arguments]


def _subscripts(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    _check_array(name, arguments, position)
    if len(arguments) not in (2, 3):
        raise FeatureNotSupportedError(f"{name} takes an array and its dimension", position=position)
    first, last = (make_call(bound, arguments[:2], position) for bound in ("array_lower", "array_upper"))
    if arguments[0].type.name in VECTORS:
        first, last = constant(0, INT), make_call("-", [last, first], position)
    if len(arguments) == 2:
        return [("", _integers([first, last], INT))]
    is_reversed = coerce_condition(arguments[2], name)

    def either(forwards: Scalar, backwards: Scalar) -> Scalar:
        branches = [(is_reversed, backwards), (negated(is_reversed), forwards)]
        return case_of(branches, constant(None, INT), INT)

    return [("", _integers([either(first, last), either(last, first), either(constant(1, INT), constant(-1, INT))], INT))]


def _pairs(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    """Bind the pairs of item and number that JDBC asks for."""
    _check_array(name, arguments, position)
    count = make_call("cardinality", [arguments[0]], position)
    return [("x", _items(arguments[0])), ("n", _integers([constant(1, INT), count], INT))]


def _rights(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    _check_array(name, arguments, position)
    right = _items(make_call("ACCESS_RIGHTS", arguments[:1], position))
    fields = {"grantor": OID, "grantee": OID, "privilege_type": TEXT, "is_grantable": BOOL}
    parts = [make_call("split_part", [right, constant(",", TEXT), constant(at, INT)], position) for at in range(1, 5)]
    return [(field, part if type_ == TEXT else cast(part, type_, explicit=True)) for (field, type_), part in zip(fields.items(), parts)]


def _options(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    """Bind the names and values of options such as `fillfactor=70`.  One without `=` has no value."""
    if len(arguments) != 1:
        raise no_such_function(name, arguments, position)
    option = _items(coerce(arguments[0], array_of(TEXT)))
    parts = {"option_name": "^([^=]*)", "option_value": "=(.*)"}
    return [(field, make_call("substring", [option, constant(pattern, TEXT)], position)) for field, pattern in parts.items()]


# ---- Texts and JSON ----


def _of_text(function: str, name: str, arguments: list[Scalar], position: int | None) -> Columns:
    """Bind a function that splits a text.  function: returns all parts as one value."""
    if len(arguments) not in (2, 3) or not all(each.type.is_text or is_unknown(each) for each in arguments):
        raise no_such_function(name, arguments, position, "It takes two or three texts.")
    parts = make_call(function, arguments, position)
    return [("", _items(parts) if parts.type.is_array else _set_call("UNPACK_ARRAYS", [parts], array_of(TEXT)))]


_HSTORE_PARTS = {"skeys": {"": "akeys"}, "svals": {"": "avals"}, "each": {"key": "akeys", "value": "avals"}}
"""For each column, the function that returns its values as an array."""


def _of_hstore(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    if len(arguments) != 1 or not (is_unknown(arguments[0]) or arguments[0].type.name is TypeName.HSTORE):
        raise no_such_function(name, arguments, position, "It takes an hstore.")
    return [(column, _items(make_call(function, [arguments[0]], position))) for column, function in _HSTORE_PARTS[name].items()]


_JSON_PARTS: dict[str, tuple[str, tuple[tuple[str, SqlType | None], ...]]] = {
    "array_elements": ("ELEMENTS", (("value", None),)),
    "array_elements_text": ("ELEMENT_TEXTS", (("value", TEXT),)),
    "each": ("MEMBERS", (("key", TEXT), ("value", None))),
    "each_text": ("MEMBER_TEXTS", (("key", TEXT), ("value", TEXT))),
    "object_keys": ("KEYS", (("", TEXT),)),
    "path_query": ("PATH_QUERY", (("", None),)),
    "path_query_tz": ("PATH_QUERY_TZ", (("", None),)),
}
"""The function that returns all rows as a JSON array, and the columns with their types; None for the type of the argument."""


def _of_json(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    code, _, kind = name.partition("_")
    document, (function, columns) = JSONB if code == "jsonb" else JSON, _JSON_PARTS[kind]
    if not arguments:
        raise SqlSyntaxError(f"{name} takes an argument", position=position)
    rows = make_call(function, [coerce(arguments[0], document), *arguments[1:]], position)
    if len(columns) == 1:
        return [(column, _set_call("UNPACK", [rows], type_ or document)) for column, type_ in columns]
    return [(column, part.with_type(type_ or document)) for (column, type_), part in zip(columns, unpacked_texts(rows, 2))]


def unpacked_texts(rows: Scalar, width: int) -> list[Scalar]:
    """Return the columns for a bound JSON array of rows, each of which is an array of texts."""
    row = _set_call("UNPACK_ARRAYS", [rows], _TEXTS)
    return [make_call("SUBSCRIPT", [row, constant(at + 1, INT)], None) for at in range(width)]


_TEXTS = array_of(TEXT)
_SEARCH_PARTS: dict[str, tuple[str, dict[str, SqlType]]] = {
    UNNEST: ("LEXEMES", {"lexeme": TEXT, "positions": array_of(SMALLINT), "weights": _TEXTS}),
    PUBLISHED_TABLES: ("PUBLICATION_TABLES", {"relid": OID, "attrs": INT2VECTOR, "qual": TEXT}),
    "ts_token_type": ("TS_TOKEN_TYPE", {"tokid": INT, "alias": TEXT, "description": TEXT}),
    "ts_parse": ("TS_PARSE", {"tokid": INT, "token": TEXT}),
    "ts_debug": (
        "TS_DEBUG",
        {"alias": TEXT, "description": TEXT, "token": TEXT, "dictionaries": _TEXTS, "dictionary": TEXT, "lexemes": _TEXTS},
    ),
}
"""The function that returns the texts of all rows as a JSON array, and the types of the columns."""


def _of_search(name: str, arguments: list[Scalar], position: int | None) -> Columns:
    function, columns = _SEARCH_PARTS[name]
    if name == PUBLISHED_TABLES and arguments and arguments[0].type.is_array:
        columns = {"pubid": OID, **columns}
    try:
        parts = unpacked_texts(make_call(function, arguments, position), len(columns))
    except UndefinedFunctionError:
        raise no_such_function(name, arguments, position) from None
    return [(column, cast(part, type_, explicit=True)) for (column, type_), part in zip(columns.items(), parts)]


SET_FUNCTIONS: dict[str, Callable[[str, list[Scalar], int | None], Columns]] = {
    "generate_series": _series,
    "normal_rand": _normal_values,
    "pg_partition_ancestors": _partition_ancestors,
    "pg_partition_tree": _partition_tree,
    **dict.fromkeys(_WITHOUT_ROWS, _without_rows),
    "pg_tablespace_databases": _tablespace_databases,
    "pg_listening_channels": _listening_channels,
    **dict.fromkeys(("pg_snapshot_xip", "txid_snapshot_xip"), _open_ids),
    **dict.fromkeys(_SEARCH_PARTS, _of_search),
    **dict.fromkeys(_HSTORE_PARTS, _of_hstore),
    UNNEST: _unnest,
    "generate_subscripts": _subscripts,
    PAIRS: _pairs,
    _RIGHTS: _rights,
    "pg_options_to_table": _options,
    "regexp_split_to_table": partial(_of_text, "regexp_split_to_array"),
    "string_to_table": partial(_of_text, "string_to_array"),
    "regexp_matches": partial(_of_text, "ALL_MATCHES"),
    **dict.fromkeys(RECORD_SET_FUNCTIONS, lambda name, arguments, position: [("", _items(populated(name, arguments, position)))]),
    **{f"{code}_{kind}": _of_json for kind in _JSON_PARTS for code in ("json", "jsonb")},
}
