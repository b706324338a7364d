"""Turns the array after VARIADIC into the arguments that it stands for.

    concat_ws('-', VARIADIC ARRAY[a, b])  ─▶  concat_ws('-', (ARRAY[a, b])[1], (ARRAY[a, b])[2])
    concat_ws('-', VARIADIC tags)         ─▶  array_to_string(tags, '-')

A call has a fixed number of arguments.  So if the array's length is not known, a function that takes the whole array replaces the call.
"""

from sqlglot import exp

from dsdb.sql.bind.bound import constant, constant_of, is_constant, type_of
from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, UndefinedFunctionError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.sql_type import JSON, JSONB, TEXT, array_of

ITEMS_MAX = 100
"""As many as PostgreSQL allows listed arguments.  Each of them binds the array again."""

_ARGUMENTS_BEFORE = {
    **dict.fromkeys(("concat", "json_build_array", "json_build_object", "jsonb_build_array", "jsonb_build_object"), 0),
    **dict.fromkeys(("num_nulls", "num_nonnulls"), 0),
    **dict.fromkeys(("concat_ws", "format"), 1),
    **dict.fromkeys(("json_extract_path", "json_extract_path_text", "jsonb_extract_path", "jsonb_extract_path_text"), 1),
}
"""For each function that takes VARIADIC, the number of its other arguments."""


def listed_arguments(call: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> list[exp.Expr] | exp.Expr:
    """Return the parsed arguments of a call, with one for each item of an array after VARIADIC; or the bound call.  Raises SqlErrors."""
    position = position_of(call)
    if not arguments or not isinstance(arguments[-1], exp.Variadic):
        return arguments
    array = arguments.pop().this
    if _ARGUMENTS_BEFORE.get(call.name) != len(arguments):
        raise UndefinedFunctionError(f"function {call.name} does not exist with VARIADIC in this place", position=position)
    bound = binder.bind(array)
    if not type_of(bound).is_array and not is_unknown(bound):
        raise DatatypeMismatchError("VARIADIC argument must be an array", position=position)
    length = _length(array, bound)
    if not 0 < length <= ITEMS_MAX:
        whole = coerce(bound, array_of(TEXT)) if is_unknown(bound) else bound
        if (found := _of_whole_array(call.name, list(map(binder.bind, arguments)), whole, position)) is not None:
            return found
        message = f"VARIADIC in {call.name} is only supported for ARRAY[...] and constant arrays, of 1 to {ITEMS_MAX} items"
        raise FeatureNotSupportedError(message, hint="List the arguments.", position=position)
    items = [exp.Bracket(this=exp.Paren(this=array.copy()), expressions=[exp.Literal.number(at + 1)]) for at in range(length)]
    return [*arguments, *items]


def _of_whole_array(name: str, before: list[exp.Expr], array: exp.Expr, position: int | None) -> exp.Expr | None:
    """Bind a call as one of a function that takes the array; None if there is none."""
    if name in ("concat", "concat_ws"):
        return make_call("array_to_string", [array, *(before or [constant("", TEXT)])], position)
    if name == "format":
        return make_call("FORMAT_ITEMS", [*before, coerce(array, array_of(TEXT), CastContext.EXPLICIT)], position)
    if "_extract_path" in name:
        document = coerce(before[0], JSONB if name.startswith("jsonb") else JSON)
        return make_call("#>>" if name.endswith("_text") else "#>", [document, array], position)
    return None


def _length(array: exp.Expr, bound: exp.Expr) -> int:
    """Return the number of items; 0 if it is not known yet."""
    if is_constant(bound):
        items = constant_of(bound)
        return len(items) if isinstance(items, tuple) else 0
    while isinstance(array, exp.Cast | exp.Paren):
        array = array.this
    is_listed = isinstance(array, exp.Array) and array.find(exp.Query, exp.Values, exp.Variadic) is None
    return len(array.expressions) if is_listed else 0
