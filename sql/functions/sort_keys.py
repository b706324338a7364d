"""Prints the keys by which the engine compares values whose text alone does not tell what is equal, or less.

    DECIMAL without precision    numeric_key('1.50')         1.5 equals 1.50, and 9 is less than 10
    JSONB                        "py jsonb key"('[1.0]')     [1.0] equals [1], and null is less than "a"

Not here: the keys in Python (`casts.comparison_key`).
"""

from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.functions.rows.general import engine_row_key
from dsdb.sql.types.json_text import sort_key
from dsdb.sql.types.sql_type import BYTEA, JSONB, SqlType, TypeName

_JSONB_KEY = define_udf("jsonb key", [JSONB], BYTEA, sort_key)


def engine_sort_key(text: str, type_: SqlType) -> str:
    """Print the key of an expression, which is the expression itself for most types."""
    if not type_.has_spellings:
        return text
    if type_.element is not None:
        return f"list_transform({text}, lambda k: {engine_sort_key('k', type_.element)})"
    if type_.is_row:
        return engine_row_key([text], [type_], BYTEA)
    return f"{_JSONB_KEY}({text})" if type_.name is TypeName.JSONB else f"numeric_key({text})"


def engine_extreme(name: str, argument: str, type_: SqlType, clause: str = "") -> str:
    """Print min() or max()."""
    if not type_.has_spellings:
        return f"{name}({argument}){clause}"
    return f"arg_{name}({argument}, {engine_sort_key(argument, type_)}){clause}"
