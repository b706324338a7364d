"""Binds the functions that make rows of JSON: json_populate_record and json_populate_recordset, with their JSONB forms.

json_to_record and json_to_recordset in FROM are the same, for a NULL of the row that their list of columns defines.
"""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.domains import checked, rules_for
from dsdb.sql.bind.scalars.row_values import field_of, make_row
from dsdb.sql.bind.scalars.session_formats import define_formatted, formatted_call, text_parser
from dsdb.sql.bind.stored.notes import note_since
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, InvalidParameterError, SqlError, UndefinedFunctionError
from dsdb.sql.functions.json.access import elements, members
from dsdb.sql.functions.json.to_rows import json_reader, object_members
from dsdb.sql.ir.scalars import Scalar, case_of, conjunction, constant, null_test
from dsdb.sql.types.sql_type import BOOL, JSON, JSONB, TEXT, SqlType, array_of

RECORD_FUNCTIONS = ("json_populate_record", "jsonb_populate_record")
RECORD_SET_FUNCTIONS = ("json_populate_recordset", "jsonb_populate_recordset")
RECORD_TEST = "jsonb_populate_record_valid"


def populated(name: str, arguments: Sequence[Scalar], position: int | None) -> Scalar:
    """Make the row of such a call, the array of its rows, or the result of RECORD_TEST, from its bound arguments.  Raises SqlErrors."""
    document = JSONB if name.startswith("jsonb") else JSON
    if len(arguments) != 2 or not (is_unknown(arguments[1]) or arguments[1].type == document):
        types = ", ".join([str(argument.type) for argument in arguments])
        raise UndefinedFunctionError(f"function {name}({types}) does not exist", hint=f"It takes a row and {document}.", position=position)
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
    note_since(4)
    fields = () if type_.domain is not None or type_.fields is None else type_.fields.types
    rules = rules_for(type_, row) if type_.domain is not None else []
    rules += [rule for at, field in enumerate(fields) if field.has_domain for rule in rules_for(field, field_of(row, at))]
    holds = conjunction([test for test, _ in rules]) or constant(True, BOOL)
    return case_of([(null_test(document), constant(None, BOOL)), (null_test(row), constant(False, BOOL))], holds, BOOL)


def _populating(_: SqlType, result: SqlType) -> Callable[[Any], Any]:
    """Return the function of (the row that gives the fields which the JSON lacks, the JSON, the name of the call)."""
    read = json_reader(result.element or result, text_parser)

    def one(given: Any) -> Any:
        base, text, name = given
        if text is None:
            return base
        try:
            object_members(text, "populate_composite")
            return read(text, base)
        except SqlError as error:
            if name != RECORD_TEST or not error.sqlstate.startswith(("22", "42601")):
                raise
            return None

    def several(given: Any) -> Any:
        base, text, name = given
        items = [] if text is None else elements(text)
        if items is None:
            raise InvalidParameterError(f"cannot call {name} on {'a scalar' if members(text) is None else 'an object'}")
        if not all(item.startswith("{") for item in items):
            raise InvalidParameterError(f"argument of {name} must be an array of objects")
        return tuple([read(item, base) for item in items])

    return several if result.is_array else one


define_formatted("ROWS_OF_JSON", _populating)
