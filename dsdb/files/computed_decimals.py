"""Converts computed DECIMALs from text to numbers in Arrow results.

    avg(price)        on the wire, and as tuples    2.5000000000000000   3.33333333333333333333     the digits of PostgreSQL
                      in Arrow                      decimal128(38, 20)                              one scale for all values

If the first batch has a number with more than 38 digits before the point, as a sum of DECIMAL(78,0) may, the type is decimal256.

A stored column of type DECIMAL without a scale stays text, so that its values keep their digits.

Invariants:
- The first batch determines the scale, so that a stream has one schema.  Later values with more digits are rounded.
"""

from collections.abc import Iterator, Sequence
from decimal import ROUND_HALF_UP, Context, Decimal
from itertools import chain
from typing import TYPE_CHECKING

from dsdb.errors import DataError
from dsdb.protocol.messages import Column
from dsdb.sql.types.sql_type import COMPUTED_NUMERIC

if TYPE_CHECKING:
    import pyarrow as pa

DIGITS_MAX, WIDE_DIGITS_MAX = 38, 76
_EXACT = Context(prec=2_100, rounding=ROUND_HALF_UP)


def with_decimals(
    columns: Sequence[Column], schema: "pa.Schema", batches: "Iterator[pa.RecordBatch]"
) -> "tuple[pa.Schema, Iterator[pa.RecordBatch]]":
    """Return a result's schema and batches with computed DECIMALs as numbers.  Reads the first batch if there are such columns."""
    import pyarrow as pa

    places = [place for place, column in enumerate(columns) if column.type == COMPUTED_NUMERIC]
    first = next(batches, None) if places else None
    for place in places:
        digits, scale = _digits([] if first is None else first.column(place).to_pylist())
        schema = schema.set(place, schema.field(place).with_type((pa.decimal128 if digits == DIGITS_MAX else pa.decimal256)(digits, scale)))
    rest = batches if first is None else chain([first], batches)
    return schema, (_as_numbers(batch, places, schema) for batch in rest) if places else rest


def _digits(texts: Sequence[str | None]) -> tuple[int, int]:
    """Return a precision, and a scale that fits all numbers, and leaves room for their digits before the decimal point."""
    parts = [text.lstrip("-").partition(".") for text in texts if text is not None and text[-1].isdigit()]
    before = max((len(whole) for whole, _, _ in parts), default=1)
    digits = DIGITS_MAX if before <= DIGITS_MAX else WIDE_DIGITS_MAX
    return digits, max(min(max((len(fraction) for _, _, fraction in parts), default=COMPUTED_NUMERIC.scale or 0), digits - before), 0)


def _as_numbers(batch: "pa.RecordBatch", places: Sequence[int], schema: "pa.Schema") -> "pa.RecordBatch":
    import pyarrow as pa

    arrays = list(batch.columns)
    for place in places:
        wanted = schema.field(place).type
        unit = Decimal((0, (1,), -wanted.scale))
        try:
            values = [None if text is None else _EXACT.quantize(Decimal(text), unit) for text in arrays[place].to_pylist()]
            arrays[place] = pa.array(values, wanted)
        except (pa.ArrowException, ArithmeticError):
            raise DataError(
                f'the column "{schema.field(place).name}" has a number that Arrow\'s {wanted} does not hold',
                sqlstate="22003",
                hint="Cast it to text or to DECIMAL(p,s), or fetch rows.",
            ) from None
    return pa.RecordBatch.from_arrays(arrays, schema=schema)
