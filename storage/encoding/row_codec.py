"""Row values: the columns of a row in a fixed layout, which can be decoded in bulk.

    ┌───────────┬───────────────┬───────────────────────┬─────────────────────────┬────────────┐
    │ layout id │ null bitmap   │ fixed columns         │ end offsets of the      │ bytes of   │
    │ u32       │ 1 bit a column│ little-endian, packed │ variable columns, u32   │ these      │
    └───────────┴───────────────┴───────────────────────┴─────────────────────────┴────────────┘
      head: the same length for all rows of a layout                                tail

    kind                   fixed form                                    variable form
    BOOL                   1 byte
    INT, FLOAT             width bytes
    DECIMAL                i64 (≤ 18 digits) or i128, unscaled           unbounded: text without exponent
    TEXT, BYTES                                                          UTF-8; bytes
    DATE | TIME, TIMESTAMP i32 | i64
    INTERVAL               i32 months, i32 days, i64 nanoseconds, as in Arrow
    UUID                   16 bytes
    ARRAY                                                                see `array_encoding`
    ROW                                                                  see `composite_codec`

Invariants:
- A layout id always means the same columns.  A NULL is stored as zeros or as no bytes, so a row has exactly one encoding.
- The heads of a layout have the same length, so that a fixed column can be read as a strided view of all heads.
- Decoding returns equal datums.  A DECIMAL of fixed scale is returned with that scale.
- A value that is too short or too long raises CorruptionError; one of an unknown layout its subclass UnknownLayoutError.

Not here: Arrow types and datums ⇄ Arrow (`row_arrow`); rows in bulk (`row_batches`); the choice of columns (`dsdb.sql.table.table_rows`).
"""

import functools
import struct
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property
from typing import Any, NoReturn, TypeAlias, cast

import msgspec
import pyarrow as pa

from dsdb.storage.datum import CALENDAR_BOUNDS, Datum, Kind
from dsdb.storage.encoding import row_batches
from dsdb.storage.encoding.array_encoding import array_decoder, array_encoder
from dsdb.storage.encoding.datum_terms import DECODER_SCOPE, ENCODER_SCOPE, fixed_terms, fixed_value, tail_term, tail_value
from dsdb.storage.encoding.row_arrow import LayoutColumn, arrow_type, check_kinds, field_name, rows_to_batch
from dsdb.storage.encoding.row_head import LAYOUT_ID_BYTES, MARK, HeadShape
from dsdb.storage.errors import CorruptionError, TimeRangeError, UnknownLayoutError, ValueRangeError
from dsdb.storage.python_source import tuple_of

__all__ = ["Decode", "LayoutColumn", "RowCodec", "RowLayout", "codec_for", "decode_batches", "decode_datum", "encode_datum", "row_decoder"]


class RowLayout(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """The columns of a row value, in stored order."""

    layout_id: int
    columns: tuple[LayoutColumn, ...]


Decode: TypeAlias = Callable[[bytes], tuple[Datum, ...]]

_REFUSALS = (TypeError, ValueError, AttributeError, LookupError, ArithmeticError, struct.error)
"""Exceptions that an encoder's expressions raise for a value that does not fit its column."""
_TUPLE_ITEMS_MAX = 30
"""Python builds a longer tuple as a list, item by item."""
_NEXT_LINE = "\n" + " " * 12


class RowCodec:
    """Encodes and decodes the row values of one layout.  Get one from `codec_for`, which keeps them."""

    def __init__(self, layout: RowLayout) -> None:
        self.layout = layout
        self.shape = HeadShape(layout.layout_id, layout.columns)
        self._positions = {column.column_id: position for position, column in enumerate(layout.columns)}
        self._decoders: dict[tuple[int | None, ...], Callable[[Decode | None], Decode]] = {}

    # These are compiled at their first use: a series of migrations makes many layouts that never have a row.
    @cached_property
    def encoder(self) -> Callable[[Callable[[Sequence[Datum]], bytes], int], Callable[[Sequence[Datum]], bytes]]:
        """encoder(refuse, bytes_max) returns a function like `encode`, which calls `refuse(values)` for a wrong or too large row."""
        return _compile_encoder(self.shape)

    @cached_property
    def encode(self) -> Callable[[Sequence[Datum]], bytes]:
        """Encodes a row from one datum for each column.  Raises ValueRangeError, which names the position and the value."""
        return self.encoder(self._refuse, sys.maxsize)

    @cached_property
    def decode(self) -> Callable[[bytes], tuple[Datum, ...]]:
        """Decodes all columns.  Raises CorruptionError."""
        return self.decoder(range(len(self.layout.columns)))

    def _refuse(self, values: Sequence[Datum]) -> NoReturn:
        """Raise the error for a row that failed to encode.  Encodes each value alone to find the wrong one."""
        if len(values) != len(self.layout.columns):
            raise ValueRangeError(f"{len(values)} values for a row of {len(self.layout.columns)} columns")
        for position, (column, value) in enumerate(zip(self.layout.columns, values)):
            try:
                _compile_encoder(HeadShape(0, (column,)))(_raise_again, sys.maxsize)([value])
            except _REFUSALS as error:
                kind = TimeRangeError if column.kind in CALENDAR_BOUNDS or column.kind is Kind.INTERVAL else ValueRangeError
                raise kind(f"column {position + 1} cannot hold {value!r} as {_spelled(column)}: {error}") from error
        raise ValueRangeError("a row above 4 GiB")

    def decoder(self, positions: Sequence[int | None], referring: Decode | None = None) -> Decode:
        """Return a function that decodes the columns at some positions of the layout, and gives NULL for None.  It raises as `decode`.

        referring: decodes the rows that have references (`references`).
        """
        key = tuple(positions)
        decoder = self._decoders.get(key)
        if decoder is None:
            if len(self._decoders) >= _DECODERS_MAX:
                self._decoders.clear()
            decoder = self._decoders[key] = _compile_decoder(self.shape, key)
        return decoder(referring)

    def position_of(self, column: LayoutColumn) -> int | None:
        """Return the position of a column, by its id; None if the layout lacks it.  Raises ValueRangeError if the kinds differ."""
        position = self._positions.get(column.column_id)
        if position is not None:
            check_kinds(self.layout.columns[position], column)
        return position

    def encode_batch(self, batch: pa.RecordBatch) -> list[bytes]:
        """Encode many rows.  The columns of the batch must be those of the layout, in order and with their exact Arrow types.

        The result is the same as `encode` of each row.  Raises ValueRangeError.
        """
        return row_batches.encode_batch(self.shape, batch)


_DECODERS_MAX = 256
"""Compiled decoders that a codec keeps, one for each set of columns."""


@functools.lru_cache(maxsize=4096)
def codec_for(layout: RowLayout) -> RowCodec:
    """Return the codec of a layout.  It is compiled once."""
    return RowCodec(layout)


def decode_batches(
    values: Sequence[bytes],
    layouts: Mapping[int, RowLayout],
    target: Sequence[LayoutColumn],
    defaults: Mapping[int, Datum] | None = None,
) -> pa.RecordBatch:
    """Decode row values of one or several layouts to the columns of `target`, named by `field_name`.

    If a row's layout lacks a column, its value is the default, by column id, or NULL.  Values of columns that were widened are converted.
    Raises CorruptionError for a malformed value or an unknown layout id.
    """
    if len(values) <= _ONE_BY_ONE_MAX:
        rows = [*map(row_decoder(layouts, target, defaults or {}), values)]
        return rows_to_batch(target, [field_name(column.column_id) for column in target], rows)
    shapes = {layout_id: codec_for(layout).shape for layout_id, layout in layouts.items()}
    return row_batches.decode_batches(values, shapes, target, defaults or {})


def row_decoder(
    layouts: Mapping[int, RowLayout], target: Sequence[LayoutColumn | None], defaults: Mapping[int, Datum], referring: Decode | None = None
) -> Decode:
    """Return a function that decodes the columns of `target` from a row value of any of the layouts, as `decode_batches` does.

    It gives NULL in the places where the target has None.
    """
    readers: dict[bytes, Callable[[bytes], tuple[Datum, ...]]] = {}

    def decode(value: bytes) -> tuple[Datum, ...]:
        head = value[:LAYOUT_ID_BYTES]
        reader = readers.get(head)
        if reader is None:
            layout_id = int.from_bytes(head, "little")
            if len(head) < LAYOUT_ID_BYTES:
                raise CorruptionError(f"a row value of less than 4 bytes: {value[:64].hex()}")
            if layout_id not in layouts:
                if referring is not None and head[3:] == MARK:
                    return referring(value)
                raise UnknownLayoutError(f"a row of the unknown layout {layout_id}: {value[:64].hex()}")
            reader = readers[head] = _row_reader(codec_for(layouts[layout_id]), target, defaults)
        return reader(value)

    return decode


def encode_datum(column: LayoutColumn, value: Datum) -> bytes:
    """Encode the value of one column by itself.  Raises ValueRangeError."""
    return codec_for(RowLayout(layout_id=0, columns=(column,))).encode([value])


def decode_datum(column: LayoutColumn, stored: bytes) -> Datum:
    """Decode what `encode_datum` has encoded.  Raises CorruptionError."""
    return codec_for(RowLayout(layout_id=0, columns=(column,))).decode(stored)[0]


_ONE_BY_ONE_MAX = 64
"""Up to this number of rows, decoding each is faster than array operations, which cost some 0.4 ms for any number of rows."""


def _row_reader(codec: RowCodec, target: Sequence[LayoutColumn | None], defaults: Mapping[int, Datum]) -> Decode:
    """Return a function that decodes the columns of `target` from a row value."""
    positions = [None if column is None else codec.position_of(column) for column in target]
    decode = codec.decoder(positions)
    missing = {at: each.column_id for at, each in enumerate(target) if each is not None and positions[at] is None}
    filled = [(at, defaults[column_id]) for at, column_id in missing.items() if column_id in defaults]

    def read(value: bytes) -> tuple[Datum, ...]:
        row = list(decode(value))
        for at, default in filled:
            row[at] = default
        return tuple(row)

    return read if filled else decode


def _corruption(shape: HeadShape, value: bytes, error: Exception) -> CorruptionError:
    head = value[:LAYOUT_ID_BYTES]
    is_other = len(head) == LAYOUT_ID_BYTES and int.from_bytes(head, "little") != shape.layout_id
    kind = UnknownLayoutError if is_other else CorruptionError
    return kind(f"not a row of layout {shape.layout_id}: {value[:64].hex()} ({len(value)} bytes): {error}")


def _spelled(column: LayoutColumn) -> str:
    return f"{column.kind.name} ({arrow_type(column)})"


# ---- Compiled encoders ------------------------------------------------------------------------------------------------------------


def _array_functions(shape: HeadShape, function_for: Callable[[LayoutColumn], Any]) -> dict[str, Any]:
    """Return the functions that encode or decode the arrays of a row, as its compiled code calls them."""
    return {f"array{at}": function_for(column.element) for at, column in enumerate(shape.columns) if column.element is not None}


def _raise_again(values: Sequence[Datum]) -> NoReturn:
    error = sys.exception()
    assert error is not None, "an encoder without a limit refuses only after an exception"
    raise error


def _compile_encoder(shape: HeadShape) -> Callable[..., Callable[[Sequence[Datum]], bytes]]:
    """Compile `RowCodec.encoder`: a test for NULL and an expression for each column, one struct pack of the head, and the tail."""
    lines, fixed, ends, tail = list[str](), list[str](), list[str](), list[str]()
    for position, column in enumerate(shape.columns):
        name = f"v{position}"
        if shape.is_fixed(position):
            terms, zero = fixed_terms(column, name), 'b""' if shape.letters[position].endswith("s") else "0"
            fixed += (items := [name] if len(terms) == 1 else [f"{name}_{at}" for at in range(len(terms))])
        else:
            terms, zero = [f"array{position}({name})" if column.element is not None else tail_term(column, name)], 'b""'
            tail += (items := [name])
            ends.append(f"(end := {'end + ' if ends else ''}len({name}))")
        lines.append(f"if {name} is None: nulls{position // 8} += {1 << position % 8}; {' = '.join(items)} = {zero}")
        lines += [] if terms == items else [f"else: {', '.join(items)} = {', '.join(terms)}"]
    bitmap = [f"nulls{at}" for at in range(shape.bitmap_bytes)]
    head = f"pack({', '.join([str(shape.layout_id), *bitmap, *fixed, *ends])})"
    lines.append(f"value = {' + '.join([head, *tail])}")
    source = f"""
def encoder(refuse_row, bytes_max):
    def encode(values):
        {" = ".join([*bitmap, "0"])}
        try:
            [{", ".join([f"v{position}" for position in range(len(shape.columns))])}] = values
            {_NEXT_LINE.join(lines)}
        except refusals:
            return refuse_row(values)
        return value if len(value) <= bytes_max else refuse_row(values)
    return encode
"""
    scope = {**ENCODER_SCOPE, **_array_functions(shape, array_encoder), "pack": shape.struct.pack, "refusals": _REFUSALS}
    exec(source, scope)
    return cast(Callable[..., Callable[[Sequence[Datum]], bytes]], scope["encoder"])


# ---- Compiled decoders ------------------------------------------------------------------------------------------------------------


def _row_term(items: Sequence[str]) -> str:
    """Return the expression of a tuple.  A long one is the sum of its halves, and a half that has only NULLs is a constant."""
    half = len(items) // 2
    return tuple_of(items) if len(items) <= _TUPLE_ITEMS_MAX else f"({_row_term(items[:half])} + {_row_term(items[half:])})"


def _compile_decoder(shape: HeadShape, positions: Sequence[int | None]) -> Callable[[Decode | None], Decode]:
    """Compile `decode(value)`: one struct unpack of the wanted parts of the head, a check of the tail's length, and their expressions."""
    head, start = shape.head_bytes, shape.layout_id.to_bytes(LAYOUT_ID_BYTES, "little")
    letters, names, ends, terms, wanted = [f"<{LAYOUT_ID_BYTES + shape.bitmap_bytes}s"], ["start"], list[str](), {}, set(positions)
    bounds: set[str] = set()
    for position, column in enumerate(shape.columns):
        name = f"v{position}"
        if not shape.is_fixed(position):
            raw = f"value[{head}{f' + {ends[-1]}' if ends else ''} : {head} + {name}]"
            terms[position] = f"array{position}({raw})" if column.element is not None else tail_value(column, raw)
            ends.append(name)
            bounds.update(ends[-2:] if position in wanted else ())
        elif position in wanted:
            terms[position] = fixed_value(column, name)
            letters.append(shape.letters[position])
            names += [f"{name}_months", f"{name}_days", f"{name}_nanoseconds"] if column.kind is Kind.INTERVAL else [name]
        else:
            letters.append(f"{struct.calcsize('<' + shape.letters[position])}x")
    # Only the bounds of wanted columns are read, and the end of the row.
    bounds.update(ends[-1:])
    letters += ["I" if name in bounds else "4x" for name in ends]
    ends = [name for name in ends if name in bounds]
    plain = _row_term(["None" if at is None else terms[at] for at in positions])
    nullable = _row_term(["None" if at is None else f"None if nulls{at // 8} & {1 << at % 8} else {terms[at]}" for at in positions])
    bitmap = [f"nulls{at} = start[{LAYOUT_ID_BYTES + at}]" for at in sorted({at // 8 for at in wanted if at is not None})]
    source = f"""
def decoder(referring):
    def decode(value):
        try:
            [{", ".join(names + ends)}] = unpack(value)
            if {f"{' <= '.join(ends)} == len(value) - {head}" if ends else f"len(value) == {head}"}:
                if start == {start + bytes(shape.bitmap_bytes)!r}:
                    return {plain}
                if start[:{LAYOUT_ID_BYTES}] == {start!r}:
                    {"; ".join(bitmap)}
                    return {nullable}
            fail("layout or length")
        except malformed as error:
            if referring is None or value[3:4] != {MARK!r}:
                raise corruption(value, error) from error
        return referring(value)
    return decode
"""
    scope = {
        **DECODER_SCOPE,
        **_array_functions(shape, array_decoder),
        "unpack": struct.Struct("".join(letters)).unpack_from,
    }
    scope |= {"malformed": (struct.error, ValueError, ArithmeticError), "corruption": functools.partial(_corruption, shape)}
    exec(source, scope)
    return cast(Callable[[Decode | None], Decode], scope["decoder"])
