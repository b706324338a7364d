"""Prints SQL for arrays that may not be flat.  In DuckDB such an array is a list with a header (`dsdb.storage.encoding.array_header`).

    cardinality(a)   ─▶  CASE WHEN has_array_header(a) THEN <cardinality in Python> ELSE len(a) END

Invariants:
- `has_array_header` is true of each list with a header.  Python decides about the few other lists of which it is true.
"""

from collections.abc import Callable, Sequence
from typing import TypeAlias

from dsdb.sql.functions.python_udfs import define_udf
from dsdb.sql.types.duckdb_operands import DuckdbRule, PrintedCall
from dsdb.sql.types.sql_type import BIGINT, TEXT
from dsdb.storage.arrays import Numbers
from dsdb.storage.encoding.array_header import HEADER_ITEMS_MAX, MARK, Header, header_of_bits

Printer: TypeAlias = Callable[[Sequence[str]], str]
"""Printed arguments → the SQL of a call."""

ARRAY_MACROS = (
    "array_bits(a, n) AS array_to_string(list_transform(list_slice(a, 1, n), lambda place: CAST(place IS NOT NULL AS TINYINT)), '')",
    f"has_array_header(a) AS CASE WHEN len(a) > {len(MARK)} AND list_extract(a, 1) IS NULL THEN array_bits(a, {len(MARK)}) = '{MARK}' END",
)


def guarded(arguments: Sequence[str], places: Sequence[int], flat: Printer, any_shape: Printer) -> str:
    """Print a call whose SQL `flat` is right for flat arrays only.  places: of the arguments that may be other arrays."""

    def either(given: Sequence[str]) -> str:
        has_header = " OR ".join([f"has_array_header({given[place]})" for place in places])
        return f"(CASE WHEN {has_header} THEN {any_shape(given)} ELSE {flat(given)} END)"

    return either(arguments) if places else flat(arguments)


def guarded_call(call: PrintedCall, places: Sequence[int], flat: str | DuckdbRule, any_shape: DuckdbRule) -> str:
    """Do the same for the templates of an overload."""
    return guarded(
        call.operands, places, lambda given: call.with_texts(given).printed(flat), lambda given: any_shape(call.with_texts(given))
    )


def duckdb_items(array: str) -> str:
    """Print the list of an array's items, without its header."""
    return guarded([array], [0], lambda given: given[0], lambda given: after_header(given[0]))


def duckdb_array_key(array: str, item_keys: Callable[[str], str]) -> str:
    """Print the key that orders arrays: by their items, then by their shapes.  item_keys: prints the keys of a list of items."""

    def flat(given: Sequence[str]) -> str:
        return f"(CASE WHEN {given[0]} IS NOT NULL THEN struct_pack(items := {item_keys(given[0])}, shape := '{_FLAT}') END)"

    def any_shape(given: Sequence[str]) -> str:
        return f"struct_pack(items := {item_keys(after_header(given[0]))}, shape := {_of_header(_SHAPE, given[0])})"

    return guarded([array], [0], flat, any_shape)


def after_header(array: str) -> str:
    """Print the same as `duckdb_items`, more slowly for flat arrays."""
    return f"list_slice({array}, {_of_header(_SIZE, array)} + 1, len({array}))"


def _of_header(udf: str, array: str) -> str:
    return f"{udf}(array_bits({array}, {HEADER_ITEMS_MAX}), len({array}))"


def _header(bits: str, count: int) -> Header:
    return header_of_bits(bits, count) or Header(0, (count,), (1,))


def _shape_text(lengths: Numbers, firsts: Numbers) -> str:
    """Return a text that orders the shapes of arrays with equally many items.  All flat ones have the same."""
    numbers = [*(lengths if len(lengths) > 1 else ()), *firsts]
    return str(len(lengths)) + "".join([f"{number + 2**31:08x}" for number in numbers])


_FLAT = _shape_text((1,), (1,))
_SIZE = define_udf("size of array header", [TEXT, BIGINT], BIGINT, lambda bits, count: _header(bits, count).size)
_SHAPE = define_udf("shape in array header", [TEXT, BIGINT], TEXT, lambda bits, count: _shape_text(*_header(bits, count)[1:]))
