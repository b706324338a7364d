"""Binds the functions that convert between rows and documents: json_populate_record and its relatives, hstore(row) and populate_record.

json_to_record and json_to_recordset in FROM populate a NULL of the row type that their column definition list defines.

Not here: their evaluation (`dsdb.sql.functions.rows.documents`).
"""

from collections.abc import Sequence

from dsdb.sql.bind.scalars.coerce import coerce, is_unknown, with_exposed_fields
from dsdb.sql.bind.scalars.domains import checked, rules_for
from dsdb.sql.bind.scalars.overloads import make_call, no_such_function
from dsdb.sql.bind.scalars.row_values import field_of, make_row
from dsdb.sql.bind.scalars.session_formats import formatted_call
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.rows.documents import RECORD_TEST
from dsdb.sql.ir.scalars import Scalar, case_of, conjunction, constant, null_test
from dsdb.sql.types.builtin.hstore import HSTORE
from dsdb.sql.types.sql_type import BOOL, JSON, JSONB, TEXT, SqlType, array_of

RECORD_FUNCTIONS = ("json_populate_record", "jsonb_populate_record")
RECORD_SET_FUNCTIONS = ("json_populate_recordset", "jsonb_populate_recordset")


def populated(name: str, arguments: Sequence[Scalar], position: int | None) -> Scalar:
    """Make the row of such a call, the array of its rows, or the result of RECORD_TEST, from its bound arguments.  Raises SqlErrors."""
    document = JSONB if name.startswith("jsonb") else JSON
    if len(arguments) != 2 or not (is_unknown(arguments[1]) or arguments[1].type == document):
        raise no_such_function(name, arguments, position, f"It takes a row and {document}.")
    arguments = list(map(with_exposed_fields, arguments))
    type_ = arguments[0].type
    if not type_.is_row:
        raise DatatypeMismatchError(f"first argument of {name} must be a row type", position=position)
    if type_.fields is None:
        hint = "Provide a non-null record argument, or call the function in the FROM clause using a column definition list."
        raise FeatureNotSupportedError(f"could not determine row type for result of {name}", hint=hint, position=position)
    result = array_of(type_) if name.endswith("set") else type_
    given = make_row([arguments[0], coerce(arguments[1], document), constant(name, TEXT)])
    rows = formatted_call("ROWS_OF_JSON", given, result).with_type(result)
    declared = array_of(arguments[0].declared_type) if result.is_array else arguments[0].declared_type
    if name == RECORD_TEST:
        return _is_valid(rows, declared, coerce(arguments[1], document))
    return checked(rows, declared) if declared.has_domain else rows


def _is_valid(row: Scalar, type_: SqlType, document: Scalar) -> Scalar:
    """Test a row, which is NULL if its document does not fit, against the domains of its type.  Raises FeatureNotSupportedError."""
    fields = () if type_.domain is not None or type_.fields is None else type_.fields.types
    rules = rules_for(type_, row) if type_.domain is not None else []
    rules += [rule for at, field in enumerate(fields) if field.has_domain for rule in rules_for(field, field_of(row, at))]
    holds = conjunction([test for test, _ in rules]) or constant(True, BOOL)
    return case_of([(null_test(document), constant(None, BOOL)), (null_test(row), constant(False, BOOL))], holds, BOOL)


# ---- hstore ----


def constructed_hstore(arguments: Sequence[Scalar], position: int | None) -> Scalar:
    """Make hstore(…) of bound arguments.  For one text it is a cast.  Raises SqlErrors."""
    if len(arguments) != 1 or arguments[0].type.is_array:
        return make_call("hstore", arguments, position)
    type_ = arguments[0].type
    if type_.is_row:
        # The outer row is never NULL, so the function also sees a NULL row, whose fields it lists.
        return formatted_call("HSTORE_OF_ROW", make_row(arguments), HSTORE).with_type(HSTORE)
    is_cast = type_.is_unknown or type_.is_text or type_ == HSTORE
    return coerce(arguments[0], HSTORE, CastContext.EXPLICIT) if is_cast else make_call("hstore", arguments, position)


def populated_row(arguments: Sequence[Scalar], position: int | None) -> Scalar:
    """Make populate_record(…) of bound arguments.  Raises SqlErrors."""
    if len(arguments) != 2 or not (is_unknown(arguments[1]) or arguments[1].type == HSTORE):
        raise no_such_function("populate_record", arguments, position, "It takes a row and hstore.")
    type_, declared = arguments[0].type, arguments[0].declared_type
    if not type_.is_row:
        raise DatatypeMismatchError("first argument must be a rowtype", position=position)
    if type_.fields is None:
        raise FeatureNotSupportedError(
            "populate_record needs a row of known fields", hint="Cast it to a composite type.", position=position
        )
    row = formatted_call("ROW_OF_HSTORE", make_row([arguments[0], coerce(arguments[1], HSTORE)]), type_).with_type(type_)
    return checked(row, declared) if declared.has_domain else row
