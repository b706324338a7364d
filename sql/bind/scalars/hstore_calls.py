"""Binds the calls of the extension hstore that take or make a row of any type: hstore(row), populate_record(row, pairs) and `#=`."""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.domains import checked
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.row_values import make_row
from dsdb.sql.bind.scalars.session_formats import define_formatted, formatted_call, text_parser, text_printer
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, UndefinedFunctionError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.types.builtin.hstore import HSTORE, from_items, pairs_of
from dsdb.sql.types.record_format import row_function
from dsdb.sql.types.sql_type import SqlType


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
        types = ", ".join([str(argument.type) for argument in arguments])
        raise UndefinedFunctionError(
            f"function populate_record({types}) does not exist", hint="It takes a row and hstore.", position=position
        )
    type_, declared = arguments[0].type, arguments[0].declared_type
    if not type_.is_row:
        raise DatatypeMismatchError("first argument must be a rowtype", position=position)
    if type_.fields is None:
        raise FeatureNotSupportedError(
            "populate_record needs a row of known fields", hint="Cast it to a composite type.", position=position
        )
    row = formatted_call("ROW_OF_HSTORE", make_row([arguments[0], coerce(arguments[1], HSTORE)]), type_).with_type(type_)
    return checked(row, declared) if declared.has_domain else row


def _listing(outer: SqlType, _: SqlType) -> Callable[[Any], str | None]:
    assert outer.fields is not None, outer
    [type_] = outer.fields.types
    write = row_function(type_, text_printer, lambda fields, texts: from_items(zip(fields.names, texts)))
    of_null = None if type_.fields is None else write([None] * len(type_.fields.names))
    return lambda given: of_null if given[0] is None else write(given[0])


def _populating(_: SqlType, result: SqlType) -> Callable[[Any], Any]:
    assert result.fields is not None, result
    readers = list(zip(result.fields.names, map(text_parser, result.fields.types)))

    def populate(given: Any) -> Any:
        row, value = given
        if value is None:
            return row
        pairs, items = pairs_of(value), list(row or [None] * len(readers))
        for at, (name, read) in enumerate(readers):
            if name in pairs:
                items[at] = None if (text := pairs[name]) is None else read(text)
        return tuple(items)

    return populate


define_formatted("HSTORE_OF_ROW", _listing)
define_formatted("ROW_OF_HSTORE", _populating)
