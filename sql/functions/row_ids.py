"""The functions behind the system columns ctid and xmin.  A ctid has all of its row's primary key, so no two rows of a table share one.

    key                          ctid
    one integer above 0          (0,that integer)
    any other integer            (0,2⁶⁴ + that integer)
    all others                   (0,1 and three digits for each byte of the list of their texts)

All rows are in block 0, but most have offsets beyond PostgreSQL's largest.  `dsdb.sql.bind.scalars.system_columns` sees to it that a tool
which reads a table by ranges of blocks misses none.
"""

import hashlib
import json
from collections.abc import Callable, Sequence
from typing import Any

from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.functions.rows.duckdb_calls import duckdb_rule, strict_maker
from dsdb.sql.types.duckdb_operands import PrintedCall
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.text_format import format_text, parse_text
from dsdb.storage.datum import Datum

ROW_ID = "ROW_ID(each...)"
"""The ctid for the columns of a key."""
KEY_PART = "KEY_PART(tid,int4)"
"""The column of a key at a place, or at WHOLE_INTEGER.  NULL or any value for a ctid that no row of the table can have."""
KEY_PARTS = "KEY_PARTS(tid[],int4)"
"""The same for each item of an array."""
BEYOND_BLOCK = "BEYOND_BLOCK(tid)"
"""Refuses a row whose ctid lies beyond what a condition takes for the end of its block."""
WHOLE_INTEGER = -1
_WRAP = 2**64


def is_integer_key(types: Sequence[SqlType]) -> bool:
    """Tell whether the columns of a key are one integer."""
    return len(types) == 1 and types[0].is_integer


def _row_id(types: Sequence[SqlType], _: SqlType) -> Callable[..., str]:
    if is_integer_key(types):
        return lambda key: f"(0,{key if key > 0 else key + _WRAP})"

    def of_texts(*key: Datum) -> str:
        data = json.dumps(list(map(format_text, key, types)), ensure_ascii=False, separators=(",", ":")).encode()
        return f"(0,1{''.join([f'{byte:03}' for byte in data])})"

    return of_texts


def _key_part(_: Sequence[SqlType], result: SqlType) -> Callable[[str, int], Datum]:
    def part(row_id: str, place: int) -> Datum:
        digits = row_id[row_id.index(",") + 1 : -1]
        try:
            if place == WHOLE_INTEGER:
                return parse_text(str(int(digits) - (0 if int(digits) < _WRAP // 2 else _WRAP)), result)
            texts = json.loads(bytes([int(digits[at : at + 3]) for at in range(1, len(digits), 3)]))
            return parse_text(texts[place], result) if isinstance(texts, list) and isinstance(texts[place], str) else None
        except ValueError, IndexError, RecursionError, SqlError:
            return None

    return part


def _key_parts(types: Sequence[SqlType], result: SqlType) -> Callable[[Any, int], tuple[Datum, ...]]:
    assert result.element is not None, result
    part = _key_part(types, result.element)
    return lambda row_ids, place: tuple([part(each, place) for each in row_ids if each is not None])


def _sample_percent(row_id: str, seed: float) -> float:
    """Return a number from 0 to below 100 that looks random, for TABLESAMPLE with REPEATABLE."""
    return 100 * int.from_bytes(hashlib.sha256(f"{row_id}{seed}".encode()).digest()[:4]) / 2**32


_BEYOND_BLOCK = "ctid ranges that end at (0,65535) are not supported for integer keys above 65535 or below 1: end the range at (1,0)"


def _refuse_beyond_block(_: str) -> bool:
    raise FeatureNotSupportedError(_BEYOND_BLOCK)


def _duckdb_row_id(call: PrintedCall) -> str:
    of_integer = f"('(0,' || CAST(CAST({{0}} AS HUGEINT) + CASE WHEN {{0}} > 0 THEN 0 ELSE {_WRAP} END AS VARCHAR) || ')')"
    return call.printed(of_integer if is_integer_key(call.types) else _row_id_in_python)


_row_id_in_python = duckdb_rule(ROW_ID, strict_maker(_row_id))


define("ROW_ID(each...) -> tid", duckdb=_duckdb_row_id, evaluate=_row_id, typed=True)
define("KEY_PART(tid, int4) -> each", duckdb="{python}", evaluate=_key_part, typed=True)
define("KEY_PARTS(tid[], int4) -> each", duckdb="{python}", evaluate=_key_parts, typed=True)
define(f"{BEYOND_BLOCK} -> bool", duckdb=f"CAST(error('[0A000] {_BEYOND_BLOCK}') AS BOOLEAN)", evaluate=_refuse_beyond_block)
define("SAMPLE_PERCENT(tid, float8) -> float8", duckdb="{udf}", evaluate=_sample_percent)
# The xmin of a row, by the id of its table and the columns of its key.
define("ROW_VERSION(int8, each...) -> int8 since=4", has_effect=True, volatility=Volatility.STABLE)
for _row in ("NEW", "OLD"):
    define(f"{_row}_ROW_VERSION(int8, each...) -> int8 since=5", has_effect=True, volatility=Volatility.STABLE)
define("VERSION_AGE(int8) -> int4 since=5", has_effect=True, volatility=Volatility.STABLE)
