"""Hypothesis strategies for the values of each type, and a form in which DuckDB's results can be compared."""

import datetime
import decimal
import math
import uuid
from decimal import Decimal
from typing import Any

from hypothesis import strategies as st

from dsdb.sql.types.builtin.timetz import zoned_time
from dsdb.sql.types.builtin.vectors import VECTOR_TYPES
from dsdb.sql.types.json_text import jsonb_text
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.arrays import Array, make_array
from dsdb.storage.datum import DAY_MICROSECONDS
from dsdb.storage.encoding.array_header import unlisted

FENCE = (
    "SET integer_division = true",
    "SET ieee_floating_point_ops = false",
    "SET default_null_order = 'nulls_last_on_asc_first_on_desc'",
    "SET TimeZone = 'UTC'",
    "SET enable_external_access = false",
    "SET threads = 1",
    "SET arrow_lossless_conversion = true",
    "SET lock_configuration = true",
)
_TEXTS = st.one_of(st.sampled_from(["", "a", "abc", "b", "Hello World", "a,b,,c", "xxabxx", "12", "é"]), st.text("abcxyz ,%_", max_size=6))
_SCALARS = st.one_of(
    *(st.none(), st.booleans(), st.integers(-(2**65), 2**65), st.sampled_from(["", "a", 'q"\\\n', "é\x1f"])),
    st.sampled_from([Decimal("1.50"), Decimal("-0.001"), Decimal("123456789012345678901.5")]),
)
_DOCUMENTS = st.dictionaries(st.sampled_from(["a", "b c", "é"]), _SCALARS | st.lists(_SCALARS, max_size=2), max_size=3)
_BOUNDS = st.lists(st.integers(-3, 3), min_size=2, max_size=2, unique=True).map(sorted)
_RANGES = _BOUNDS.map("[{0[0]},{0[1]})".format) | st.sampled_from(["empty", "(,1)", "[0,)", "(,)"])


def _in_any_shape(items: list[int | None]) -> st.SearchStrategy[Array]:
    count = len(items)
    return st.sampled_from([tuple(items), tuple(items), make_array(items, [count], [0]), make_array(items, [1, count])])


VALUES: dict[str, st.SearchStrategy[Any]] = {
    "bool": st.booleans(),
    "int2": st.one_of(st.integers(-20, 20), st.sampled_from([-(2**15), 2**15 - 1])),
    "int4": st.one_of(st.integers(-20, 20), st.integers(-(2**31), 2**31 - 1)),
    "int8": st.one_of(st.integers(-20, 20), st.integers(-(2**63), 2**63 - 1)),
    "float4": st.one_of(st.integers(-100, 100).map(float), st.sampled_from([0.5, -2.25, 1024.125])),
    "float8": st.one_of(st.integers(-100, 100).map(float), st.floats(-1e6, 1e6).map(lambda value: value + 0.0)),
    "numeric": st.decimals(-99999, 99999, places=3),
    "text": _TEXTS,
    "bpchar": _TEXTS,
    "citext": _TEXTS,
    "bytea": st.binary(max_size=5),
    "date": st.integers(-20_000, 40_000),
    "time": st.integers(0, DAY_MICROSECONDS - 1),
    "timetz": st.builds(zoned_time, st.integers(0, DAY_MICROSECONDS), st.integers(-30, 30).map(lambda halves: halves * 1_800_000_000)),
    "timestamp": st.integers(-20_000 * DAY_MICROSECONDS, 40_000 * DAY_MICROSECONDS),
    "timestamptz": st.integers(-20_000 * DAY_MICROSECONDS, 40_000 * DAY_MICROSECONDS),
    "interval": st.tuples(st.integers(-30, 30), st.integers(-40, 40), st.integers(-(10**11), 10**11)),
    "uuid": st.binary(min_size=16, max_size=16),
    "macaddr": st.binary(min_size=6, max_size=6).map(lambda data: data.hex(":")),
    "macaddr8": st.binary(min_size=8, max_size=8).map(lambda data: data.hex(":")),
    "inet": st.sampled_from(["10.1.2.3", "10.1.2.3/8", "10.0.0.0/8", "255.255.255.255", "::1", "::ffff:1.2.3.4/112", "2001:db8::/32"]),
    "cidr": st.sampled_from(["10.1.2.3/32", "10.0.0.0/8", "::/0", "2001:db8::/32"]),
    "anyrange": _RANGES,
    "anymultirange": st.sampled_from(["{}", "{[1,2)}", "{(,-1),[0,2),[3,)}"]),
    "subtype": st.integers(-3, 3),
    **{
        own.sql_name: st.lists(st.sampled_from([0.0, -0.0, 1.0, -2.5, 0.1, 300.0]), min_size=2, max_size=3).map(own.packed)
        for own in VECTOR_TYPES
    },
    "tsvector": st.sampled_from(["", "'a'", "'a':1 'abc':2A,5", "'a b':3 'b':1C"]),
    "tsquery": st.sampled_from(["", "'a'", "'a' <-> 'ab':*", "'b':C | 'abc'", "!'a'"]),
    "ltree": st.sampled_from(["", "a", "a.b", "a.bc", "a.b.é"]),
    "pg_lsn": st.sampled_from(["0/0", "0/FF", "16/B374D848", "FFFFFFFF/FFFFFFFF"]),
    "money": st.sampled_from(["$0.00", "-$0.07", "$1,234.50", "$92,233,720,368,547,758.07"]),
    "xml": st.sampled_from(["", "a", "<a>b</a>", '<?xml version="1.0"?><a/>']),
    "xid8": st.sampled_from(["0", "9", "12", "18446744073709551615"]),
    **dict.fromkeys(("pg_snapshot", "txid_snapshot"), st.sampled_from(["1:1:", "2:20:2,12"])),
    "regconfig": st.sampled_from(["simple", "english"]),
    "char": st.sampled_from("Abx"),
    "char[]": st.lists(st.sampled_from("Ad"), max_size=2).map(tuple),
    "float4[]": st.just((0.25, 0.5, 0.5, 1.0)),
    "bit": st.text("01", max_size=4),
    "varbit": st.text("01", max_size=4),
    "jsonb": (_DOCUMENTS | st.lists(_SCALARS, max_size=2) | _SCALARS).map(jsonb_text),
    "anyarray": st.lists(st.none() | st.integers(-3, 3), max_size=4).flatmap(_in_any_shape),
    "int4[]": st.lists(st.integers(0, 2), max_size=2).map(tuple),
    "text[]": st.lists(st.none() | _TEXTS, max_size=4).map(tuple),
}


def normal(value: Any, type_: SqlType) -> Any:
    """Convert a value of DuckDB's client to a datum.  Floats are rounded to 12 digits."""
    if isinstance(value, datetime.datetime):
        naive = value.replace(tzinfo=None) if value.tzinfo is None else value.astimezone(datetime.UTC).replace(tzinfo=None)
        return (naive - datetime.datetime(1970, 1, 1)) // datetime.timedelta(microseconds=1)
    if isinstance(value, datetime.date):
        return (value - datetime.date(1970, 1, 1)).days
    if isinstance(value, datetime.time):
        return ((value.hour * 60 + value.minute) * 60 + value.second) * 1_000_000 + value.microsecond
    if isinstance(value, list):
        return unlisted(tuple(value))
    if isinstance(value, uuid.UUID):
        return value.bytes
    if isinstance(value, decimal.Decimal):
        return str(value)
    if isinstance(value, float):
        return "nan" if math.isnan(value) else float(f"{value:.5g}" if type_.name is TypeName.REAL else f"{value:.11g}") + 0.0
    return value
