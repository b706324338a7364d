"""Prints the keys by which DuckDB compares values whose text alone does not tell what is equal, or less.

    DECIMAL without precision    numeric_key('1.50')         1.5 equals 1.50, and 9 is less than 10
    types with `key_bytes`       "py jsonb key"('[1.0]')     [1.0] equals [1], and null is less than "a"
    CHAR(n)                      rtrim('a  ', ' ')           'a' is less than 'a' and a tab
    an array                     its items and its shape     its list may begin with a header

Not here: the keys in Python (`casts.comparison_key`).
"""

from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.functions.arrays.duckdb_calls import duckdb_array_key
from dsdb.sql.functions.decimals import duckdb_key, duckdb_long_extreme
from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.registry import define
from dsdb.sql.functions.rows.general import duckdb_row_key, ordered_bytes
from dsdb.sql.functions.short_decimals import PlainDecimal
from dsdb.sql.types.builtin.documents import collated_key
from dsdb.sql.types.collation import collation_key
from dsdb.sql.types.duckdb_operands import PrintedCall, once
from dsdb.sql.types.sql_type import BOOL, BYTEA, DEFINITIONS, NUMERIC, TEXT, SqlType

_KEY_UDFS = {
    name: define_udf(f"{definition.sql_name} key", [SqlType(name)], BYTEA, key)
    for name, definition in DEFINITIONS.items()
    if not definition.is_generic and (key := definition.key_bytes(SqlType(name))) is not None
}

define_udf("collation key", [TEXT, BOOL, TEXT], BYTEA, collation_key)
define_udf("collated jsonb key", [TEXT, TEXT], BYTEA, collated_key)


def duckdb_sort_key(text: str, type_: SqlType) -> str:
    """Print the key of an expression, which is the expression itself for most types."""
    if (element := type_.element) is not None:
        return duckdb_array_key(text, lambda items: duckdb_item_keys(items, element))
    if not type_.has_sort_key:
        return text
    return duckdb_key(text) if type_.is_numeric else _duckdb_bytes(PrintedCall.of([text], [type_], BYTEA))


def _duckdb_bytes(call: PrintedCall) -> str:
    [value] = call.operands
    if (printed := value.type.definition.duckdb_key(value, value.type)) is not None:
        return printed
    udf = _KEY_UDFS.get(value.type.name)
    return duckdb_row_key(call) if udf is None else f"{udf}({value})"


def _bytes(types: Sequence[SqlType], result: SqlType) -> Callable[[Any], bytes]:
    return types[0].definition.key_bytes(types[0]) or ordered_bytes(types, result)


# GROUP BY groups by it.  Users cannot call it, because function names are folded to lower case.
define("KEY_BYTES(each) -> bytea", duckdb=_duckdb_bytes, evaluate=_bytes, typed=True)


def duckdb_equality_key(text: str, type_: SqlType) -> str:
    """Print a key that only tells which values are equal.  For JSONB and most arrays it costs less than the key of their order."""
    if type_.is_json:
        return duckdb_canonical_json(text)
    return text if type_.has_plain_equality else duckdb_sort_key(text, type_)


def duckdb_canonical_json(document: str) -> str:
    """Print the text that all equal values of JSONB get.  Python takes those that may have a number with a zero at its end."""
    template = "CASE WHEN regexp_matches({0}, '[.][0-9]*0([^0-9\"]|$)') THEN {1}({0}) ELSE {0} END"
    return once(lambda text: template.format(text, '"py CANONICAL(jsonb)"'), document)


def duckdb_item_keys(items: str, element: SqlType) -> str:
    """Print the keys of a list of items."""
    key = duckdb_sort_key("k", element)
    return items if key == "k" else f"list_transform({items}, lambda k: {key})"


def duckdb_first_of_keys(pairs: str) -> str:
    """Print the list of the first value `v` for each key `k` in a sorted list of such pairs."""
    firsts = "list_filter(pairs, lambda pair, place: place = 1 OR pair.k IS DISTINCT FROM pairs[place - 1].k)"
    return f"list_transform([{pairs}], lambda pairs: list_transform({firsts}, lambda pair: pair.v))[1]"


def duckdb_extreme(name: str, argument: str, type_: SqlType, clause: str = "") -> str:
    """Print min() or max()."""
    if not type_.has_sort_key and not type_.is_array:
        return f"{name}({argument}){clause}"
    if type_ == NUMERIC and isinstance(argument, PlainDecimal) and argument.forms.short is None:
        return duckdb_long_extreme(name, argument, clause)
    return f"arg_{name}({argument}, {duckdb_sort_key(argument, type_)}){clause}"
