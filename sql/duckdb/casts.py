"""Prints types and casts for DuckDB."""

from functools import partial

from dsdb.sql.duckdb.jsonb import by_integer, number_of_part
from dsdb.sql.functions.arrays.duckdb_calls import guarded
from dsdb.sql.functions.arrays.texts import duckdb_array_to_text, duckdb_text_to_array
from dsdb.sql.functions.casts import CAST_UDFS
from dsdb.sql.functions.rows.general import DUCKDB_ROW_CASTS
from dsdb.sql.functions.short_decimals import of_fixed
from dsdb.sql.types.duckdb_operands import PrintedCall, once
from dsdb.sql.types.sql_type import CASTS, NUMERIC, TEXT, VARBIT, VECTORS, SqlType, TypeName, array_of


def duckdb_type(type_: SqlType) -> str:
    """Return DuckDB's name of a type.  A DECIMAL without precision is VARCHAR."""
    return type_.definition.duckdb_type(type_)


def duckdb_cast(text: str, source: SqlType, target: SqlType, *, explicit: bool = False, is_flat: bool = False) -> str:
    """Print a cast with Postgres's meaning.  is_flat: the value is known to be a flat array."""
    if (number := _json_number_cast(text, source, target, explicit)) is not None:
        return number
    if source != target and (source.element or source).modifier is not None:
        source = source.evaluated
    if source != target and _needs_row_cast(source, target):
        return DUCKDB_ROW_CASTS[explicit](PrintedCall.of([text], [source], target))
    if (source.element is not None or target.element is not None) and (source.name, target.name) not in CASTS:
        return _array_cast(text, source, target, explicit, is_flat)
    if target.has_second_digits and source != target:
        unrounded = text if source.name is target.name else duckdb_cast(text, source, target.plain)
        return f'"py ROUND_SECONDS({target.name.name.lower()},int4)"({unrounded}, {target.scale})'
    if (cast := CASTS.get((source.name, target.name))) is not None and cast.duckdb is not None:
        return duckdb_cast(_by_template(cast.duckdb, text, source, target), target.plain, target, explicit=explicit)
    return text if source == target else _scalar_cast(text, source, target, explicit)


def _json_number_cast(text: str, source: SqlType, target: SqlType, explicit: bool) -> str | None:
    """Print the fast path for a cast of a part of a JSON document to a number; None for other casts."""
    if target.name in (TypeName.DECIMAL, TypeName.DOUBLE) and (number := number_of_part(text)) is not None:
        return f"coalesce({duckdb_cast(number, NUMERIC, target)}, {duckdb_cast(str(text), source, target, explicit=explicit)})"
    if target.name in (TypeName.SMALLINT, TypeName.INT, TypeName.BIGINT):
        of_others = partial(duckdb_cast, source=source, target=target, explicit=explicit)
        return by_integer(text, duckdb_type(target), str, of_others)
    return None


def _needs_row_cast(source: SqlType, target: SqlType) -> bool:
    """Tell whether a cast involves rows, ranges or a type modifier, also as the items of arrays."""
    source_item, target_item = source.element or source, target.element or target
    return any(item.is_row or item.ranges for item in (source_item, target_item)) or target_item.modifier is not None


def _scalar_cast(text: str, source: SqlType, target: SqlType, explicit: bool) -> str:
    """Print a cast between two different scalar types that has no template."""
    if NUMERIC in (source, target):
        return _plain_cast(text, source, target, explicit)
    if target.is_text:
        return _fit_length(text if source.name is target.name else _as_text(text, source), source, target, explicit)
    if target.is_bits:
        return _to_bits(text, source, target, explicit)
    if source.is_text:
        return _from_text(text, target)
    if target.name is TypeName.DECIMAL and source.is_float:
        return f"CAST({_as_digits(text, source)} AS {duckdb_type(target)})"
    if target.name is TypeName.REAL and source.name is TypeName.DOUBLE:
        return _narrowed(text, source, target)
    return target.definition.duckdb_fitted(text, target) if source.name is target.name else f"CAST({text} AS {duckdb_type(target)})"


def _by_template(template: str, text: str, source: SqlType, target: SqlType) -> str:
    def printed(value: str) -> str:
        return template.format(value, udf=_udf(value, source, target))

    return once(printed, text) if template.count("{0}") + template.count("{udf}") > 1 else printed(text)


def _narrowed(text: str, source: SqlType, target: SqlType) -> str:
    """Print a cast to a float.  Python takes the values that become 0 or infinite, because these can be errors."""

    def printed(value: str) -> str:
        cast, udf = f"TRY_CAST({value} AS {duckdb_type(target)})", _udf(value, source, target)
        is_zero = f"{value} = 0" if source.is_float else f"ltrim({value}, '0.') = ''"
        return f"(CASE WHEN ({cast} <> 0 AND isfinite({cast})) OR {is_zero} THEN {cast} WHEN {value} IS NOT NULL THEN {udf} END)"

    return once(printed, text)


def _array_cast(text: str, source: SqlType, target: SqlType, explicit: bool, is_flat: bool) -> str:
    if source == target:
        return text
    if target.element is None:
        if source.element is not None and source.element.labels is not None:
            text, source = _array_cast(text, source, array_of(TEXT), explicit, is_flat), array_of(TEXT)
        return _fit_length(duckdb_array_to_text(text, source), source, target, explicit)
    if source.element is None:
        plain = TEXT if target.element.labels is not None else SqlType(target.element.name)
        text, source, is_flat = duckdb_text_to_array(text, plain, is_vector=target.name in VECTORS), array_of(plain), False
    assert source.element is not None
    item = duckdb_cast("i", source.element, target.element, explicit=explicit)
    if item == "i":
        return text
    return guarded(
        [text],
        [] if is_flat else [0],
        lambda given: f"list_transform({given[0]}, lambda i: {item})",
        lambda given: DUCKDB_ROW_CASTS[explicit](PrintedCall.of(given, [source], target)),
    )


def _to_bits(text: str, source: SqlType, target: SqlType, explicit: bool) -> str:
    length, is_fixed = target.length, target.name is TypeName.BIT
    if source.is_integer:
        sign, length = f"(CASE WHEN {text} < 0 THEN '1' ELSE '0' END)", length or 1
        return f"right(lpad(bin(CAST({text} AS BIGINT)), {max(length, 64)}, {sign}), {length})"
    bits = text if source.is_bits else _from_text(text, VARBIT)
    if length is None or (source.length is not None and source.name is target.name and source.length == length):
        return bits
    if explicit:
        return f"rpad({bits}, {length}, '0')" if is_fixed else f"left({bits}, {length})"
    state = "[22026] bit string length does not match" if is_fixed else "[22001] bit string too long for"
    fits = f"length({bits}) {'=' if is_fixed else '<='} {length}"
    return f"(CASE WHEN {fits} OR {bits} IS NULL THEN {bits} ELSE error('{state} type {target}') END)"


_POSTGRES_NUMBER = "(-?[1-9][0-9]{0,30}|0)([.][0-9]{1,30})?|-0[.]0{0,30}[1-9][0-9]{0,30}"
"""Matches numbers that are already in Postgres's output format."""


def _plain_cast(text: str, source: SqlType, target: SqlType, explicit: bool) -> str:
    """Print a cast from or to a plain DECIMAL, which is text in DuckDB."""
    if target == NUMERIC:
        if source.is_text:
            return once(_plain_of_text, text)
        if source.is_float:
            # DuckDB prints the sign of a NaN.
            return once(_plain_of_text, f"replace({_as_digits(text, source)}, '-nan', 'nan')")
        return of_fixed(_as_text(text, source), text, source.scale or 0)
    if target.is_text:
        return _fit_length(text, source, target, explicit)
    if target.is_integer:
        return once(partial(_integer_of_plain, target), text)
    return _narrowed(text, source, target) if target.is_float else f"CAST({text} AS {duckdb_type(target)})"


def _plain_of_text(text: str) -> str:
    udf = _udf(text, TEXT, NUMERIC)
    return f"(CASE WHEN regexp_full_match({text}, '{_POSTGRES_NUMBER}') THEN {text} WHEN {text} IS NOT NULL THEN {udf} END)"


def _as_digits(text: str, source: SqlType) -> str:
    """Print the text of a float with the 15 significant digits that Postgres keeps (REAL: 6).  DuckDB's casts keep inexact ones too."""
    return f"printf('%.{6 if source.name is TypeName.REAL else 15}g', CAST({text} AS DOUBLE))"


def _integer_of_plain(target: SqlType, text: str) -> str:
    # The cast to DECIMAL rounds half away from zero.
    cast = f"TRY_CAST(TRY_CAST({text} AS DECIMAL(18,0)) AS {duckdb_type(target)})"
    return f"coalesce({cast}, CASE WHEN {text} IS NOT NULL THEN {_udf(text, NUMERIC, target)} END)"


def _udf(text: str, source: SqlType, target: SqlType) -> str:
    """Print the call of a cast's Python function.  Types whose casts are always printed in full have none."""
    name = CAST_UDFS.get((source.name, target.name))
    return "" if name is None else f"{name}({text})"


def _from_text(text: str, target: SqlType) -> str:
    return once(lambda value: target.definition.duckdb_from_text(value, target, _udf(value, TEXT, target)), text)


def _as_text(text: str, source: SqlType) -> str:
    return source.definition.duckdb_to_text(text, source, _udf(text, source, TEXT))


def _fit_length(text: str, source: SqlType, target: SqlType, explicit: bool) -> str:
    if target.name is TypeName.INTERNAL_CHAR:
        return f"(CASE WHEN strlen({text}) <= 1 THEN {text} ELSE {CAST_UDFS[TypeName.TEXT, target.name]}({text}) END)"
    length = target.length
    if length is None:
        return text
    cut = f"left({text}, {length})"
    if not explicit and not (source.length is not None and source.length <= length):
        problem = f"error('[22001] value too long for type {target}')"
        cut = f"(CASE WHEN rtrim(substr({text}, {length + 1}), ' ') <> '' THEN {problem} ELSE {cut} END)"
    return f"rpad({cut}, {length}, ' ')" if target.name is TypeName.CHAR else cut
