"""The types that other programs write, with generators of their values.

A value is None, a bool, an int, a float, a Decimal, a str, bytes, a list, a dict, or one of the classes below.  None of them comes from
dsdb or from a file, so they are what the writer was given.
"""

import math
import uuid
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from random import Random
from typing import Any

import numpy as np
import pyarrow as pa

DAY = 86_400 * 10**9
UNITS = {"s": 10**9, "ms": 10**6, "us": 10**3, "ns": 1}
WRITERS = frozenset({"pyarrow", "spark", "duckdb", "polars", "pandas"})
ARROW_WRITERS, DUCKDB = WRITERS - {"duckdb", "polars"}, frozenset({"duckdb"})
_TEXTS = ("", " ", "a", "b", "a,b", 'say "x"', "two\nlines", "é€😀", "NULL", "\\N", "007", "1.50", "it's", "back\\slash", "a;b", "{}")


@dataclass(frozen=True)
class Moment:
    """A date or a timestamp.  nanoseconds: since 1970, or an infinite float."""

    nanoseconds: Any
    is_zoned: bool = False


@dataclass(frozen=True)
class Clock:
    """A time of day.  is_zoned: it is in UTC."""

    nanoseconds: int
    is_zoned: bool = False


@dataclass(frozen=True)
class Span:
    """An interval.  days: None for a duration, whose days are among its nanoseconds."""

    nanoseconds: int
    days: int | None = None
    months: int = 0


@dataclass(frozen=True)
class Kind:
    """A type of a column.

    arrow: the type that writers are given.  duckdb: the type to which DuckDB casts that.  sql: of a column that holds its values.
    line: a column may change between kinds of the same line.  refusal: words of the error for a type that SQL lacks.
    is_spelled: csv and JSON have a common form for its values.
    """

    arrow: pa.DataType
    duckdb: str
    sql: str
    draw: Callable[[Random], Any]
    line: str = ""
    writers: frozenset[str] = WRITERS
    refusal: str = ""
    is_spelled: bool = False
    parts: tuple["Kind", ...] = field(default=())


def _integer(arrow: pa.DataType, duckdb: str) -> Kind:
    bounds = np.iinfo(arrow.to_pandas_dtype())
    edges = (int(bounds.min), int(bounds.max), 0, 9, 10)
    return Kind(
        arrow,
        duckdb,
        "numeric(20)" if arrow == pa.uint64() else "bigint",
        lambda rng: rng.choice([*edges, rng.randrange(100)]),
        "number",
        is_spelled=True,
    )


def _float(arrow: pa.DataType, duckdb: str, writers: frozenset[str] = WRITERS) -> Kind:
    edges = (0.0, 1.5, -2.25, 9.0, 10.0, 1000.0, math.inf, -math.inf, math.nan, *([0.1, 1e300, 1e-7] if arrow == pa.float64() else []))
    return Kind(arrow, duckdb, "float8", lambda rng: rng.choice(edges), "number", writers, is_spelled=arrow != pa.float16())


def _decimal(arrow: pa.DataType, writers: frozenset[str] = WRITERS) -> Kind:
    def draw(rng: Random) -> Decimal:
        digits = rng.choice([0, 1, rng.randrange(999), 10**arrow.precision - 1]) * rng.choice([1, -1])
        return Decimal(f"{digits}e-{arrow.scale}")

    return Kind(arrow, f"DECIMAL({arrow.precision},{arrow.scale})", "numeric", draw, "number", writers, is_spelled=arrow.precision <= 38)


def _text(arrow: pa.DataType, writers: frozenset[str] = WRITERS) -> Kind:
    return Kind(
        arrow, "VARCHAR", "text", lambda rng: "a\0b" if rng.random() < 0.003 else rng.choice(_TEXTS), "text", writers, is_spelled=True
    )


def _bytes(arrow: pa.DataType, writers: frozenset[str] = WRITERS) -> Kind:
    return Kind(
        arrow,
        "BLOB",
        "bytea",
        lambda rng: rng.randbytes(getattr(arrow, "byte_width", 0) if pa.types.is_fixed_size_binary(arrow) else rng.choice([0, 3, 12, 16])),
        "bytes",
        writers,
    )


def _fraction(rng: Random, unit: str) -> int:
    """Return nanoseconds within a day.  They are seldom finer than microseconds, which SQL refuses."""
    step = max(UNITS[unit], 1 if rng.random() < 0.08 else 1000)
    return rng.choice([0, DAY - step, rng.randrange(DAY) // step * step, rng.randrange(24) * 3600 * 10**9])


def _days(rng: Random, unit: str) -> int:
    """Return a day between the years 1 and 9999, or within the range of nanoseconds."""
    return rng.choice([0, -1, -3653, 19_753, 19_754, rng.randrange(-100_000, 100_000), *([] if unit == "ns" else [-719_161, 2_932_895])])


def _timestamp(unit: str, zone: str | None, duckdb: str) -> Kind:
    def draw(rng: Random) -> Moment:
        return Moment(_days(rng, unit) * DAY + _fraction(rng, unit), zone is not None)

    sql, writers = "timestamp" if zone is None else "timestamptz", WRITERS if duckdb else WRITERS - DUCKDB
    return Kind(pa.timestamp(unit, zone), duckdb, sql, draw, sql, writers, is_spelled=True)


def _time(arrow: pa.DataType, duckdb: str = "TIME") -> Kind:
    return Kind(arrow, duckdb, "time", lambda rng: Clock(_fraction(rng, arrow.unit)), "time", is_spelled=True)


def _duration(unit: str) -> Kind:
    def draw(rng: Random) -> Span:
        return Span(rng.choice([0, 2, -400]) * DAY + _fraction(rng, unit))

    return Kind(pa.duration(unit), "", "interval", draw, "duration", WRITERS - DUCKDB)


def _interval(rng: Random) -> Span:
    return Span(_fraction(rng, "ms") * rng.choice([1, 40]), rng.choice([0, 2, 400]), rng.choice([0, 14]))


def _endless(duckdb: str, unit: str) -> Kind:
    def draw(rng: Random) -> Moment:
        return Moment(rng.choice([math.inf, -math.inf, _days(rng, unit) * DAY]))

    return Kind(pa.string(), duckdb, "timestamp", draw, "timestamp", DUCKDB)


def _of_duckdb(duckdb: str, sql: str, *values: Any, refusal: str = "") -> Kind:
    """Return a kind whose values DuckDB parses from texts."""
    return Kind(pa.string(), duckdb, sql, lambda rng: rng.choice(values), writers=DUCKDB, refusal=refusal)


NULLS = Kind(pa.null(), "INTEGER", "text", lambda _: None, is_spelled=True)
LEAVES = (
    NULLS,
    Kind(pa.bool_(), "BOOLEAN", "bool", lambda rng: rng.random() < 0.5, is_spelled=True),
    *map(_integer, (pa.int8(), pa.int16(), pa.int32(), pa.int64()), ("TINYINT", "SMALLINT", "INTEGER", "BIGINT")),
    *map(_integer, (pa.uint8(), pa.uint16(), pa.uint32(), pa.uint64()), ("UTINYINT", "USMALLINT", "UINTEGER", "UBIGINT")),
    *(_float(pa.float16(), "", WRITERS - DUCKDB), _float(pa.float32(), "FLOAT"), _float(pa.float64(), "DOUBLE")),
    *(_decimal(pa.decimal128(4, 1)), _decimal(pa.decimal128(12, 2)), _decimal(pa.decimal128(38, 10))),
    *(_decimal(kind, ARROW_WRITERS) for kind in (pa.decimal32(7, 3), pa.decimal64(15, 0), pa.decimal256(50, 20))),
    *(_text(pa.string()), _text(pa.large_string()), _text(pa.string_view(), WRITERS - {"pandas"})),
    _text(pa.dictionary(pa.int32(), pa.string())),
    *(_bytes(pa.binary()), _bytes(pa.large_binary()), _bytes(pa.binary_view(), WRITERS - {"pandas"}), _bytes(pa.binary(12))),
    Kind(pa.uuid(), "UUID", "uuid", lambda rng: uuid.UUID(int=rng.getrandbits(128)), writers=WRITERS - {"polars", "pandas"}),
    Kind(pa.json_(), "JSON", "text", lambda rng: rng.choice(['{"a": 1.50}', "[]", '"x"']), writers=WRITERS - {"polars", "pandas"}),
    Kind(pa.date32(), "DATE", "date", lambda rng: Moment(_days(rng, "s") * DAY), "timestamp", is_spelled=True),
    Kind(pa.date64(), "DATE", "date", lambda rng: Moment(_days(rng, "s") * DAY), "timestamp"),
    *map(_timestamp, UNITS, [None] * 4, ("TIMESTAMP_S", "TIMESTAMP_MS", "TIMESTAMP", "TIMESTAMP_NS")),
    *(_timestamp("us", "UTC", "TIMESTAMPTZ"), _timestamp("ms", "UTC", "TIMESTAMPTZ"), _timestamp("ns", "Etc/GMT-9", "")),
    *(_time(pa.time32("s")), _time(pa.time32("ms")), _time(pa.time64("us")), _time(pa.time64("ns"), "TIME_NS")),
    *map(_duration, UNITS),
    *[Kind(pa.month_day_nano_interval(), "INTERVAL", "interval", _interval, writers=frozenset({"duckdb", "pyarrow"}))] * 2,
    *[Kind(pa.string(), "TIMETZ", "timetz", lambda rng: Clock(_fraction(rng, "us"), True), writers=DUCKDB)] * 2,
    *(_endless("DATE", "s"), _endless("TIMESTAMP", "us"), _endless("TIMESTAMP_MS", "ms"), _endless("TIMESTAMP_NS", "ns")),
    _of_duckdb("ENUM('b', 'a')", "text", "a", "b"),
    _of_duckdb("BIT", "text", "0101", "1"),
    _of_duckdb("BIGNUM", "text", "-1", "1" + "0" * 50),
    # Parquet gets a double, so only small values survive the writer.
    _of_duckdb("HUGEINT", "numeric", 0, -5, 2**40),
    _of_duckdb("VARIANT", "jsonb", "x", refusal="VARIANT"),
)


def list_of(item: Kind, form: Callable[[pa.DataType], pa.DataType] = pa.list_, size: int | None = None) -> Kind:
    """Return the kind of lists.  size: of all, if it is fixed."""

    def draw(rng: Random) -> list[Any]:
        return [value_of(item, rng) for _ in range(rng.randrange(4) if size is None else size)]

    arrow = form(item.arrow) if size is None else pa.list_(item.arrow, size)
    return _nested(arrow, f"{item.duckdb}[{size or ''}]", draw, [item], "jsonb" if item.parts else f"{item.sql}[]")


def struct_of(fields: Sequence[Kind]) -> Kind:
    """Return the kind of structs, whose fields are named a, b and so on."""
    named = dict(zip("abcdefgh", fields))
    arrow = pa.struct([(name, kind.arrow) for name, kind in named.items()])
    duckdb = f"STRUCT({', '.join(f'{name} {kind.duckdb}' for name, kind in named.items())})"
    return _nested(arrow, duckdb, lambda rng: {name: value_of(kind, rng) for name, kind in named.items()}, fields)


def map_of(item: Kind) -> Kind:
    """Return the kind of maps from texts."""

    def draw(rng: Random) -> dict[str, Any]:
        return {key: value_of(item, rng) for key in rng.sample("xyz", rng.randrange(3))}

    kind = _nested(pa.map_(pa.string(), item.arrow), f"MAP(VARCHAR, {item.duckdb})", draw, [item])
    return replace(kind, writers=kind.writers - {"polars"})


def _nested(arrow: pa.DataType, duckdb: str, draw: Callable[[Random], Any], parts: Sequence[Kind], sql: str = "jsonb") -> Kind:
    writers = WRITERS.intersection(*[part.writers for part in parts])
    return Kind(arrow, duckdb, sql, draw, "", writers, "|".join(part.refusal for part in parts if part.refusal), parts=tuple(parts))


def value_of(kind: Kind, rng: Random) -> Any:
    """Draw a value, or NULL."""
    return None if rng.random() < 0.2 else kind.draw(rng)


def array_of(kind: Kind, values: Sequence[Any]) -> pa.Array:
    """Return values in the Arrow type of their kind."""
    arrow, mask = kind.arrow, pa.array([value is None for value in values], pa.bool_())
    if pa.types.is_struct(arrow):
        fields = [array_of(part, [value and value[name] for value in values]) for name, part in zip(arrow.names, kind.parts)]
        return pa.StructArray.from_arrays(fields, names=arrow.names, mask=mask)
    if kind.parts:
        filler = [None] * getattr(arrow, "list_size", 0)
        lists = [filler if value is None else list(value.values() if isinstance(value, dict) else value) for value in values]
        items, offsets = array_of(kind.parts[0], [item for each in lists for item in each]), np.cumsum([0, *map(len, lists)])
        if pa.types.is_map(arrow):
            keys = pa.array([key for value in values for key in value or ()], pa.string())
            return pa.MapArray.from_arrays(pa.array(offsets, pa.int32()), keys, items, mask=mask)
        if filler:
            return pa.FixedSizeListArray.from_arrays(items, len(filler), mask=mask)
        return (pa.LargeListArray if pa.types.is_large_list(arrow) else pa.ListArray).from_arrays(offsets, items, mask=mask)
    if isinstance(arrow, pa.BaseExtensionType):
        return arrow.wrap_array(pa.array([getattr(value, "bytes", value) for value in values], arrow.storage_type))
    return pa.array([None if value is None else _stored(value, arrow) for value in values], arrow)


def _stored(value: Any, arrow: pa.DataType) -> Any:
    if arrow == pa.string():
        return value if isinstance(value, str) else text_of(value)
    if isinstance(value, Span) and value.days is not None:
        return (value.months, value.days, value.nanoseconds)
    if isinstance(value, Moment | Clock | Span):
        return value.nanoseconds // (DAY if arrow == pa.date32() else UNITS[getattr(arrow, "unit", "ms")])
    return value


def text_of(value: Any) -> str:
    """Return a number, a date or a time as SQL reads it, to the microsecond."""
    if isinstance(value, Moment) and math.isinf(value.nanoseconds):
        return "infinity" if value.nanoseconds > 0 else "-infinity"
    if isinstance(value, Moment | Clock):
        text = str(np.datetime64(value.nanoseconds // 1000, "us")).replace("T", " ") + "+00" * value.is_zoned
        return text.partition(" ")[2] if isinstance(value, Clock) else text.removesuffix(" 00:00:00.000000")
    return format(value, "f") if isinstance(value, Decimal) else str(value)
