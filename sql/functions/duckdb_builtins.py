"""Those of DuckDB's own functions that the translations of its dialect call (`dsdb.sql.bind.duckdb_dialect`).

    "DUCKDB_KURTOSIS"(x)   ─▶   kurtosis(x)

Only DuckDB runs the aggregates.  For a scalar function the row executor makes one query for each call, so the dialect prefers dsdb's own.
Views and dumps have these names, so a name never changes its meaning.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.functions.registry import FunctionKind, define
from dsdb.sql.functions.sort_keys import duckdb_sort_key
from dsdb.sql.types.duckdb_operands import DuckdbRule, PrintedCall, render_constant
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.arrays import ShapedArray

with deferrable_imports():
    import duckdb

    from dsdb.sql.parse.duckdb_parser import empty_database

PREFIX = "DUCKDB_"

_SCALARS = {
    "(each...) -> text": """bar bin format_bytes strip_accents nfc_normalize sha1 url_encode url_decode parse_filename regexp_escape text
        regexp_extract regexp_replace strftime strptime try_strptime round_even hash json json_extract json_extract_string json_type
        json_structure json_merge_patch json_pretty to_json time_bucket to_base divide multiply interval""",
    "(text, each...) -> text": "format printf",
    "(each...) -> text[]": "regexp_extract_all regexp_split_to_array json_keys json_items json_texts",
    "(each...) -> int8": "bit_count damerau_levenshtein hamming length_grapheme json_array_length shift_left shift_right",
    "(each...) -> float8": "jaro_similarity jaro_winkler_similarity jaccard gamma lgamma julian mod round",
    "(each...) -> bool": "glob regexp_matches regexp_full_match json_valid json_exists json_contains",
    "(text) -> text[]": "list_of_text",
    "(text) -> bytea": "blob",
    "(anyarray) -> text[]": "list_distinct list_grade_up",
    "(anyarray, anyarray) -> text[]": "list_intersect",
    "(anyarray, anyarray) -> float8": "list_cosine_similarity list_cosine_distance list_distance list_inner_product",
}
_AGGREGATES = {
    "(each) -> float8": "product skewness kurtosis kurtosis_pop entropy sem fsum favg",
    "(each, each) -> float8": "regr_sxx regr_syy regr_sxy",
    "(each) -> int8": "approx_count_distinct count_distinct",
    "(each) -> text": "histogram avg_text",
    "(any) -> any": "mad mode avg fill first_value last_value",
    "(any, each) -> any": "quantile_cont quantile_disc approx_quantile arg_min arg_max lag lead nth_value",
}


def _by_key(name: str, call: PrintedCall) -> str:
    value, key = call.operands
    return f"{name}({value}, {duckdb_sort_key(key, key.type)}{call.order}){call.clause}"


def _formatted(name: str, call: PrintedCall) -> str:
    """Print format or printf.  DuckDB would pad a field to any width, outside of its limit of memory."""
    wide = r"%[^a-zA-Z%]*(\d{4}|\*)" if name == "printf" else r"\{\w*:[^}]*(\d{4}|\{)"
    error = "error('[22023] the width of a field must be a number below 1000')"
    template, *values = call.operands
    return f"{name}(CASE WHEN regexp_matches({template}, '{wide}') THEN {error} ELSE {template} END, {', '.join(values)})"


_SQL: dict[str, str | DuckdbRule] = {
    **{name: name + "({all} IGNORE NULLS){c}" for name in ("first_value", "last_value", "nth_value", "lag", "lead")},
    **{name: partial(_by_key, name) for name in ("arg_min", "arg_max")},
    **{name: partial(_formatted, name) for name in ("format", "printf")},
    **dict.fromkeys(("text", "blob", "list_of_text"), "{0}"),
    "divide": "({0} / {1})",
    "interval": "CAST({0} AS INTERVAL)",
    "glob": '"~~~"({all})',
    "shift_left": '"<<"({all})',
    "shift_right": '">>"({all})',
    "json_items": "json_extract({all})",
    "json_texts": "json_extract_string({all})",
    "count_distinct": "count(DISTINCT {0}){c}",
    "histogram": "to_json(histogram({0}){c})",
    "avg_text": "avg({0}){c}",
}
"""For the names that do not stand for a plain call."""


def _printed(name: str, call: PrintedCall) -> str:
    return f"CAST({call.printed(_SQL.get(name, name + '({d}{all}{o}){c}'))} AS {call.result.definition.duckdb_type(call.result)})"


def _evaluator(name: str, types: Sequence[SqlType], result: SqlType) -> Callable[..., Any]:
    def evaluate(*values: Any) -> Any:
        if any(isinstance(value, ShapedArray) for value in values):
            raise FeatureNotSupportedError(f"{name} takes only arrays of one dimension that begin at 1")
        call = PrintedCall.of(list(map(render_constant, values, types)), types, result)
        try:
            with empty_database().cursor() as cursor:
                [(found,)] = cursor.execute(f"SELECT {_printed(name, call)}").fetchall()
        except duckdb.Error as error:
            raise InvalidParameterError(str(error).splitlines()[0].partition(": ")[2].removeprefix("[22023] ")) from None
        return tuple(found) if isinstance(found, list) else found

    return evaluate


def _signatures(table: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    return ((name, f"{PREFIX}{name.upper()}{types} since=6") for types, names in table.items() for name in names.split())


for _name, _signature in _signatures(_SCALARS):
    define(_signature, duckdb=partial(_printed, _name), evaluate=partial(_evaluator, _name), typed=True, strict=False, may_be_slow=True)
for _name, _signature in _signatures(_AGGREGATES):
    define(_signature, duckdb=partial(_printed, _name), kind=FunctionKind.AGGREGATE, strict=False)
