"""Binds pg_input_is_valid and pg_input_error_info, which try to read a text as a type.

    pg_input_is_valid(x, 'positive')   ─▶   CASE WHEN INPUT_ERROR(x, int) is an error THEN false ELSE x::int > 0 END

The name of a user's type must be a constant, because only the binder has the catalogue.

Not here: the functions that read the text (`dsdb.sql.functions.input_checks`).
"""

from collections.abc import Sequence

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown
from dsdb.sql.bind.scalars.domains import rules_for
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function
from dsdb.sql.bind.scalars.row_values import field_of, make_row
from dsdb.sql.bind.scalars.session_formats import formatted_call
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.code.named_types import id_of_type, types_within
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.input_checks import ERROR_FIELDS, JSON_PATH, readable_type
from dsdb.sql.ir.scalars import Scalar, case_of, constant, constant_of, is_constant, is_literal, negated, null_test
from dsdb.sql.parse.parser import parse_type, position_of
from dsdb.sql.parse.trees import without_positions
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.types.sql_type import BOOL, TEXT, SqlType, row_of
from dsdb.sqlglot_copy import exp

_ERROR = row_of(ERROR_FIELDS, [TEXT] * len(ERROR_FIELDS))


def bind_error_info(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> Scalar:
    """Bind pg_input_error_info(): a row whose fields are NULL if the text is valid."""
    bound = list(map(binder.bind, arguments))
    if len(bound) != 2 or not all(is_unknown(each) or each.type.is_text for each in bound):
        raise no_such_function(node.name, bound, position_of(node))
    (text, name), type_ = [coerce(each, TEXT) for each in bound], TEXT
    if is_constant(name) and constant_of(name) not in (None, JSON_PATH):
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
    return case_of(branches, constant((None,) * len(ERROR_FIELDS), _ERROR), _ERROR)


def _named_type(name: str, binder: Binder) -> SqlType:
    type_ = readable_type(type_from(without_positions(parse_type(name)), binder.context.find_type))
    if current_notes() is not None and any(map(id_of_type, types_within(type_))):
        # The name is a text, which would neither follow the type nor be independent of the search path.
        raise FeatureNotSupportedError(f"a stored definition cannot check the input of {type_}, which is a user's type")
    return type_


def _is_valid(error: Scalar) -> Scalar:
    return null_test(field_of(error, 0))


def bind_is_valid(node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> Scalar:
    """Bind pg_input_is_valid()."""
    return make_call("INPUT_IS_VALID", [bind_error_info(node, arguments, binder)], position_of(node)).with_type(BOOL)
