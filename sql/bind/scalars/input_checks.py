"""Binds pg_input_is_valid and pg_input_error_info, which try to read a text as a type.

    pg_input_is_valid(x, 'positive')   ─▶   CASE WHEN INPUT_ERROR(x, int) is an error THEN false ELSE x::int > 0 END

The name of a user's type must be a constant, because only the binder has the catalogue.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any

from sqlglot import exp

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown
from dsdb.sql.bind.scalars.domains import rules_for
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function
from dsdb.sql.bind.scalars.row_values import field_of, make_row
from dsdb.sql.bind.scalars.session_formats import formatted_call
from dsdb.sql.bind.stored.notes import current_notes, note_since
from dsdb.sql.bind.type_names import built_in_type, type_from
from dsdb.sql.catalog.code.named_types import id_of_type, types_within
from dsdb.sql.errors import FeatureNotSupportedError, SqlError, UndefinedObjectError
from dsdb.sql.functions.formats import define_formatted, text_parser
from dsdb.sql.functions.json.path_parser import parse_path
from dsdb.sql.functions.rows.general import define_of_rows
from dsdb.sql.ir.scalars import Scalar, case_of, constant, constant_of, is_constant, is_literal, negated, null_test
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.trees import without_positions
from dsdb.sql.types.sql_type import BOOL, TEXT, SqlType, row_of
from dsdb.sql.types.times.clock import read_by_clock
from dsdb.sql.types.times.time_zone import UTC

_FIELDS = ("message", "detail", "hint", "sql_error_code")
_JSON_PATH = "jsonpath"
"""Another name of TEXT, whose texts would all be valid."""
_ERROR = row_of(_FIELDS, [TEXT] * len(_FIELDS))
_PARSERS_MAX = 64
"""Each row may name another type."""


def _readable(type_: SqlType) -> SqlType:
    if type_ != type_.shown or type_.definition.entry.name.startswith("reg"):
        raise FeatureNotSupportedError(
            f"checking the input of type {type_} is not supported", hint="Use to_regclass() or a function like it."
        )
    return type_


def _checking(given: SqlType, _: SqlType) -> Callable[[Any], Any]:
    """Return the function of (a text, the name of its type or '', a NULL of its type) that gives the error, or a row of NULLs."""
    assert given.fields is not None, given
    known = given.fields.types[2]

    @lru_cache(_PARSERS_MAX)
    def parser(name: str) -> Callable[[str], object]:
        if name == _JSON_PATH:
            return parse_path
        try:
            return text_parser(_readable(built_in_type(name)) if name else known)
        except UndefinedObjectError as error:
            error.hint = "The name of a user's type must be a constant here."
            raise

    def check(row: Any) -> tuple[str | None, ...] | None:
        if row[0] is None or row[1] is None:
            return None
        parse = parser(row[1])
        try:
            read_by_clock(0, UTC, parse, row[0])  # any time tells whether a text such as 'today' is valid
        except SqlError as error:
            if error.sqlstate.startswith(("22", "42601")):
                return error.message, error.detail, error.hint, error.sqlstate
            raise
        return (None,) * len(_FIELDS)

    return check


define_formatted("INPUT_ERROR", _checking)
define_of_rows("INPUT_IS_VALID(each) -> bool", lambda *_: lambda error: error[0] is None)


def bind_error_info(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> Scalar:
    """Bind pg_input_error_info(): a row whose fields are NULL if the text is valid."""
    bound = list(map(binder.bind, arguments))
    if len(bound) != 2 or not all(is_unknown(each) or each.type.is_text for each in bound):
        raise no_such_function(node.name, bound, position_of(node))
    note_since(4)
    (text, name), type_ = [coerce(each, TEXT) for each in bound], TEXT
    if is_constant(name) and constant_of(name) not in (None, _JSON_PATH):
        type_, name = _named_type(str(constant_of(name)), binder), constant("", TEXT)
    given = make_row([text, name, constant(None, type_.base)], row_of(("text", "name", "type"), (TEXT, TEXT, type_.base)))
    found = formatted_call("INPUT_ERROR", given, _ERROR).with_type(_ERROR)
    if not type_.has_domain:
        return found
    # A constant is converted while it is bound, whichever branch it stands in.
    hidden = make_call("||", [text, constant("", TEXT)], None) if is_literal(text) or is_constant(text) else text
    branches: list[tuple[Scalar, Scalar]] = [(null_test(text), constant(None, _ERROR)), (negated(_is_valid(found)), found)]
    for holds, rule in rules_for(type_, cast(hidden, type_.base, explicit=False)):
        constraint, message = map(constant_of, rule.operands[-2:])
        branches.append((negated(holds), constant((message, None, None, "23514" if constraint else "23502"), _ERROR)))
    return case_of(branches, constant((None,) * len(_FIELDS), _ERROR), _ERROR)


def _named_type(name: str, binder: Binder) -> SqlType:
    type_ = _readable(type_from(without_positions(parse_type(name)), binder.context.find_type))
    if current_notes() is not None and any(map(id_of_type, types_within(type_))):
        # The name is a text, which would neither follow the type nor be independent of the search path.
        raise FeatureNotSupportedError(f"a stored definition cannot check the input of {type_}, which is a user's type")
    return type_


def _is_valid(error: Scalar) -> Scalar:
    return null_test(field_of(error, 0))


def bind_is_valid(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> Scalar:
    """Bind pg_input_is_valid()."""
    return make_call("INPUT_IS_VALID", [bind_error_info(node, arguments, binder)], position_of(node)).with_type(BOOL)
