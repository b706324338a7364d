"""Hypothesis strategies for datums and stored columns, and a second implementation of SQL's order and equality of datums."""

import decimal
import math
from typing import Any

from hypothesis import HealthCheck, settings
from hypothesis import strategies as st

from dsdb.storage.datum import CALENDAR_BOUNDS, DAY_MICROSECONDS, Datum, Interval, Kind
from dsdb.storage.encoding.composite_codec import ValueShape
from dsdb.storage.encoding.row_arrow import LayoutColumn
from dsdb.storage.encoding.row_codec import RowLayout

D = decimal.Decimal
unhurried = settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
"""Without a deadline: the first draw of text and decimals is slow, and machines may be busy."""
INT32 = st.integers(-(2**31), 2**31 - 1)
INT64 = st.one_of(st.integers(-3, 3), st.integers(-(2**63), 2**63 - 1), st.sampled_from([-(2**63), 2**63 - 1]))
TEXT = st.text(
    st.one_of(st.sampled_from("ab\x01\x7f\x80\uffff\U0010ffff"), st.characters(exclude_characters="\x00", codec="utf-8")), max_size=6
)
BYTES = st.binary(max_size=4) | st.lists(st.sampled_from([0, 1, 2, 254, 255]), max_size=5).map(bytes)
SMALL_DECIMALS = st.builds(lambda number, exponent: D(number).scaleb(exponent), st.integers(-1200, 1200), st.integers(-4, 4))
FINITE_DECIMALS = SMALL_DECIMALS | st.decimals(allow_nan=False, allow_infinity=False)
DECIMALS = FINITE_DECIMALS | st.sampled_from(
    [
        D("NaN"),
        D("Infinity"),
        D("-Infinity"),
        D("-0"),
        D("0.00"),
        D("1E+100000"),
        D("-1E-100000"),
        D("1E+99"),
        D("1E+100"),
        D("1E-101"),
        D("9" * 60),
    ]
)

KEY_DATUMS: dict[Kind, st.SearchStrategy[Any]] = {
    Kind.BOOL: st.booleans(),
    Kind.INT: INT64,
    Kind.FLOAT: st.floats() | st.sampled_from([0.0, -0.0, 1.0, -1.0, math.inf, -math.inf, math.nan, -math.nan, 5e-324]),
    Kind.DECIMAL: DECIMALS,
    Kind.TEXT: TEXT,
    Kind.BYTES: BYTES,
    Kind.DATE: st.integers(-3, 3) | INT32,
    Kind.TIME: st.integers(0, DAY_MICROSECONDS) | st.sampled_from([0, DAY_MICROSECONDS]),
    Kind.TIMESTAMP: INT64,
    Kind.INTERVAL: st.tuples(st.integers(-2, 2), st.integers(-60, 60), st.sampled_from([0, 1, -1, DAY_MICROSECONDS, -DAY_MICROSECONDS]))
    | st.tuples(INT32 | st.sampled_from([-(2**31), 2**31 - 1]), INT32, INT64),
    Kind.UUID: st.binary(min_size=16, max_size=16),
}


def order(kind: Kind, value: Any) -> Any:
    """Return a sort key that orders values as SQL does.  The value is not NULL."""
    if kind in (Kind.FLOAT, Kind.DECIMAL):
        return (1, 0) if value != value else (0, value)
    if kind is Kind.INTERVAL:
        return interval_seconds(value)
    return value


def interval_seconds(value: Interval) -> D:
    return D(value[0]) * 30 * 86400 + D(value[1]) * 86400 + D(value[2]).scaleb(-6)


def same(left: Datum, right: Datum) -> bool:
    """Compare two datums exactly.  The sign of zero and NaN count; trailing zeros of decimals do not."""
    if type(left) is not type(right):
        return False
    if isinstance(left, float) and isinstance(right, float):
        return (math.isnan(left) and math.isnan(right)) or (left == right and math.copysign(1, left) == math.copysign(1, right))
    if isinstance(left, tuple) and isinstance(right, tuple):
        return same_rows(left, right)
    if isinstance(left, D) and isinstance(right, D) and left.is_nan():
        return right.is_nan()
    return left == right


def same_rows(left: Any, right: Any) -> bool:
    """Compare two rows, or two lists of datums."""
    return len(left) == len(right) and all(same(one, other) for one, other in zip(left, right))


PLAIN_SHAPES = st.one_of(
    st.fixed_dictionaries({"kind": st.just(Kind.INT), "width": st.sampled_from([2, 4, 8])}),
    st.fixed_dictionaries({"kind": st.just(Kind.FLOAT), "width": st.sampled_from([4, 8])}),
    st.integers(1, 38).flatmap(
        lambda precision: st.fixed_dictionaries(
            {"kind": st.just(Kind.DECIMAL), "precision": st.just(precision), "scale": st.integers(0, precision)}
        )
    ),
    st.fixed_dictionaries({"kind": st.just(Kind.TIMESTAMP), "utc": st.booleans()}),
    st.fixed_dictionaries(
        {"kind": st.sampled_from([kind for kind in Kind if kind not in (Kind.INT, Kind.FLOAT, Kind.TIMESTAMP, Kind.ARRAY, Kind.ROW)])}
    ),
    st.just({"kind": Kind.ROW, "shape": ValueShape(Kind.ROW, (ValueShape(Kind.INT), ValueShape(Kind.ROW, (ValueShape(Kind.TEXT),))))}),
)
COLUMN_SHAPES = PLAIN_SHAPES | PLAIN_SHAPES.map(lambda shape: {"kind": Kind.ARRAY, "element": LayoutColumn(column_id=0, **shape)})
"""The fields of a LayoutColumn, without its id."""

PLAIN_DECIMALS = st.one_of(
    SMALL_DECIMALS, st.sampled_from([D("NaN"), D("Infinity"), D("-Infinity"), D("1E+20"), D("1.500"), D("1E-30"), D("9" * 50), D("-0.0")])
)


def column_datums(column: LayoutColumn) -> st.SearchStrategy[Any]:
    """Draw values that a stored column can hold, including NULL."""
    match column.kind:
        case Kind.INT:
            bound = 2 ** (8 * column.width - 1)
            values: st.SearchStrategy[Any] = st.integers(-bound, bound - 1)
        case Kind.FLOAT:
            values = st.floats(width=32 if column.width == 4 else 64)
        case Kind.DECIMAL if column.precision is None:
            values = PLAIN_DECIMALS
        case Kind.DECIMAL:
            most = 10**column.precision - 1
            scale = column.scale
            values = st.integers(-most, most).map(lambda number: D(f"{number}E-{scale}"))
        case Kind.ARRAY:
            assert column.element is not None
            values = st.lists(column_datums(column.element), max_size=4).map(tuple)
        case Kind.ROW:
            values = st.tuples(st.none() | INT32, st.none() | st.tuples(st.none() | KEY_DATUMS[Kind.TEXT]))
        case Kind.INTERVAL:
            values = st.tuples(INT32, INT32, st.integers(-(2**63) // 1000 + 1, (2**63 - 1) // 1000))
        case kind if kind in CALENDAR_BOUNDS:
            values = st.integers(0, 3) | st.integers(*CALENDAR_BOUNDS[kind])
        case kind:
            values = KEY_DATUMS[kind]
    return st.none() | values


@st.composite
def layouts(draw: st.DrawFn, layout_id: int = 7, first_column_id: int = 1, most: int = 10) -> RowLayout:
    shapes = draw(st.lists(COLUMN_SHAPES, max_size=most))
    columns = tuple(LayoutColumn(column_id=first_column_id + position, **shape) for position, shape in enumerate(shapes))
    return RowLayout(layout_id=layout_id, columns=columns)
