"""Turns the array after VARIADIC into the arguments that it stands for.

    concat_ws('-', VARIADIC ARRAY[a, b])  ─▶  concat_ws('-', (ARRAY[a, b])[1], (ARRAY[a, b])[2])
    concat_ws('-', VARIADIC tags)         ─▶  array_to_string(tags, '-')

A call has a fixed number of arguments.  So if the array's length is not known, a function that takes the whole array replaces the call.
"""

import itertools
import math

from sqlglot import exp

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import coerce, is_unknown
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.ranges import multirange_of
from dsdb.sql.bind.type_names import type_of_function
from dsdb.sql.errors import DatatypeMismatchError, FeatureNotSupportedError, UndefinedFunctionError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.ir.properties import is_flat
from dsdb.sql.ir.scalars import Scalar, constant, constant_of, is_constant
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import copy_of, find
from dsdb.sql.types.sql_type import JSON, JSONB, TEXT, array_of
from dsdb.storage.arrays import Numbers, ShapedArray, firsts_of, lengths_of

ITEMS_MAX = 100
"""As many as PostgreSQL allows listed arguments.  Each of them binds the array again."""

_ARGUMENTS_BEFORE = {
    **dict.fromkeys(("concat", "json_build_array", "json_build_object", "jsonb_build_array", "jsonb_build_object"), 0),
    **dict.fromkeys(("num_nulls", "num_nonnulls"), 0),
    **dict.fromkeys(("concat_ws", "format"), 1),
    **dict.fromkeys(("json_extract_path", "json_extract_path_text", "jsonb_extract_path", "jsonb_extract_path_text"), 1),
}
"""For each function that takes VARIADIC, the number of its other arguments."""


def listed_arguments(call: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> list[exp.Expr] | Scalar:
    """Return the parsed arguments of a call, with one for each item of an array after VARIADIC; or the bound call.  Raises SqlErrors."""
    position = position_of(call)
    if not arguments or not isinstance(arguments[-1], exp.Variadic):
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
    if not lengths or math.prod(lengths) > ITEMS_MAX:
        whole = coerce(bound, array_of(TEXT)) if is_unknown(bound) else bound
        if (found := _of_whole_array(call.name, list(map(binder.bind, arguments)), whole, position)) is not None:
            return found
        message = f"VARIADIC in {call.name} is only supported for ARRAY[...] and constant arrays, of 1 to {ITEMS_MAX} items"
        raise FeatureNotSupportedError(message, hint="List the arguments.", position=position)
    for place in itertools.product(*[range(first, first + length) for first, length in zip(firsts, lengths)]):
        item: exp.Expr = exp.Paren(this=copy_of(array))
        for at in place:
            item = exp.Bracket(this=item, expressions=[exp.Literal.number(at)])
        arguments.append(item)
    return arguments


def _of_whole_array(name: str, before: list[Scalar], array: Scalar, position: int | None) -> Scalar | None:
    """Bind a call as one of a function that takes the array; None if there is none."""
    if name in ("concat", "concat_ws"):
        return make_call("array_to_string", [array, *(before or [constant("", TEXT)])], position)
    if name == "format":
        return make_call("FORMAT_ITEMS", [*before, coerce(array, array_of(TEXT), CastContext.EXPLICIT)], position)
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
