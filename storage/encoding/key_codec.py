"""Order-preserving keys of rows and index entries: the bytes of two tuples compare as SQL compares the tuples.

    key = prefix (`keys.index_prefix`) | column 1 | column 2 | …         column = 01                  NULL, if NULLs come first
                                                                                  02 <value>          a value (`key_parts`)
                                                                                  03                  NULL, if NULLs come last

Invariants:
- Columns sort ascending or descending.  NULLs come first or last in the order of the *bytes*, whatever the direction.
- Two tuples have the same bytes exactly if SQL considers them equal.  Here NULL equals NULL.
- No key is a prefix of another key with the same columns, and no column value of another one.

`KeyCodec.term` is one Python expression for tuples without NULL, which generated functions contain.  `_encode_parts` defines the format,
and encodes the other tuples.

Not here: the bytes before the columns (`keys`); which values need a conversion (`dsdb.sql.types.key_forms`).
"""

import functools
import struct
from collections.abc import Callable, Sequence
from itertools import groupby, repeat
from typing import Any, NamedTuple

import msgspec
import pyarrow as pa

from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding import key_batches, key_parts
from dsdb.storage.encoding.composite_codec import ValueShape
from dsdb.storage.encoding.composite_keys import part_decoder, part_encoder
from dsdb.storage.encoding.row_arrow import LayoutColumn, array_to_datums, datums_to_arrow
from dsdb.storage.errors import KeyFormatError, ValueRangeError
from dsdb.storage.keys import Span, prefix_end
from dsdb.storage.python_source import Source

NULL_FIRST, PRESENT, NULL_LAST = b"\x01", b"\x02", b"\x03"
_PACKED_KINDS = frozenset({*key_parts.INTEGER_BOUNDS, Kind.FLOAT})
_STRUCT_LETTERS = {1: "B", 4: "I", 8: "Q"}
_BOOL_BYTES = {False: 0, True: 1}


class KeyColumn(msgspec.Struct, frozen=True, kw_only=True, array_like=True):
    """The kind and the sort order of a key column."""

    kind: Kind
    descending: bool = False
    nulls_first: bool = False
    """Whether NULL comes before all values in the order of the bytes."""
    fields: tuple[ValueShape, ...] = ()
    """Of a ROW."""
    convert: Callable[[Any], Datum] | None = None
    """Makes what the key holds, which has the `kind`, of a value that is not NULL.  Decoding returns that, and not the value."""
    source: LayoutColumn | None = None
    """With `convert`: the layout of the values in Arrow."""

    @property
    def shape(self) -> ValueShape:
        """Its kind with its fields."""
        return ValueShape(self.kind, self.fields)


class Bound(NamedTuple):
    """One end of a comparison: `> value`, `>= value`, `< value` or `<= value`."""

    value: Datum
    inclusive: bool


class KeyCodec:
    """Encodes and decodes keys with given columns.  Get one from `key_codec`, which keeps them."""

    def __init__(self, columns: Sequence[KeyColumn]) -> None:
        self.columns = tuple(columns)
        self._nulls = [NULL_FIRST if column.nulls_first else NULL_LAST for column in self.columns]
        self._encoders = [_encoder(column) for column in self.columns]
        self._decoders = [part_decoder(column.shape) for column in self.columns]
        self._shapes = [
            key_batches.ColumnShape(column.kind, column.descending, PRESENT, null, column.fields)
            for column, null in zip(columns, self._nulls)
        ]
        self._directions = [column.descending for column in self.columns]
        self._prefix_encoders: dict[int, Callable[..., bytes]] = {}
        """By the number of columns; each is compiled at its first use."""

    def term(self, operands: Sequence[str], bind: Callable[[object], str]) -> str:
        """Return the expression for the bytes of the first columns.  For NULL and invalid values it raises one of `key_parts.REFUSALS`.

        operands: an expression for each value, which may be evaluated several times; bind: returns the name of an object in the source.
        For (INT, DATE descending, DECIMAL) it is `pack(2, a + 9223372036854775808, 2, 2147483647 - b) + b"\\x02" + body(c)`.
        """
        terms: list[str] = []
        for is_packed, pairs in groupby(zip(self.columns, operands), lambda pair: pair[0].kind in _PACKED_KINDS):
            if is_packed:
                letters, numbers = zip(*[_packed(column, operand, bind) for column, operand in pairs])
                pack = struct.Struct(">B" + "B".join(letters)).pack
                terms.append(f"{bind(pack)}(2, {', 2, '.join(numbers)})")
            else:
                terms += [f"{PRESENT!r} + {_body(column, operand, bind)}" for column, operand in pairs]
        return " + ".join(terms) or 'b""'

    def _compile_encoder(self, count: int, define: Callable[[Sequence[Datum], bytes], bytes]) -> Callable[..., bytes]:
        source, names = Source("encode_key", 'values, prefix=b""'), [f"v{at}" for at in range(count)]
        with source.block("try"):
            source.line(f"[{', '.join(names)}] = values")
            source.line(f"return prefix + {self.term(names, source.bind)}")
        source.line(f"except {source.bind(key_parts.REFUSALS, 'refusals')}: return {source.bind(define, 'define')}(values, prefix)")
        encode: Callable[..., bytes] = source.function()
        return encode

    @functools.cached_property
    def encode(self) -> Callable[..., bytes]:
        """encode(values, prefix=b"") returns `prefix` and the bytes of all columns.

        Raises ValueRangeError if a value has the wrong kind or is out of range, and if the number of values is wrong.
        """
        return self._compile_encoder(len(self.columns), self._encode_all)

    def row_encoder[T](
        self, positions: Sequence[int], prefix: bytes, bytes_max: int, define: Callable[[Sequence[Datum]], T]
    ) -> Callable[[Sequence[Datum]], bytes | T]:
        """Compile a function from a row to the key of its values at some positions.

        That function returns `define(row)` if a value is NULL or invalid, or the key is too long.
        """
        source = Source("key_of_row", "row")
        bind, otherwise = source.bind, f"{source.bind(define, 'define')}(row)"
        operands = [f"row[{bind(at, 'at')}]" for at in positions]
        source.line(f"try: key = {bind(prefix, 'prefix')} + {self.term(operands, bind)}")
        source.line(f"except {bind(key_parts.REFUSALS, 'refusals')}: return {otherwise}")
        is_short = all(column.kind in _PACKED_KINDS for column in self.columns) and len(prefix) + 9 * len(positions) <= bytes_max
        source.line("return key" if is_short else f"return key if len(key) <= {bind(bytes_max, 'most')} else {otherwise}")
        encode: Callable[[Sequence[Datum]], bytes | T] = source.function()
        return encode

    def _encode_all(self, values: Sequence[Datum], prefix: bytes) -> bytes:
        if len(values) != len(self.columns):
            raise ValueRangeError(f"{len(values)} values for a key of {len(self.columns)} columns")
        return self._encode_parts(values, prefix)

    def encode_prefix(self, values: Sequence[Datum], prefix: bytes = b"") -> bytes:
        """Encode values for the first columns.  Raises ValueRangeError as `encode` does."""
        if (encode := self._prefix_encoders.get(len(values))) is None:
            if len(values) > len(self.columns):
                raise ValueRangeError(f"{len(values)} values for a key of {len(self.columns)} columns")
            encode = self._prefix_encoders[len(values)] = self._compile_encoder(len(values), self._encode_parts)
        return encode(values, prefix)

    def _encode_parts(self, values: Sequence[Datum], prefix: bytes) -> bytes:
        parts = [prefix]
        for position, value in enumerate(values):
            if value is None:
                parts.append(self._nulls[position])
                continue
            column = self.columns[position]
            try:
                body = self._encoders[position](value)
            except key_parts.REFUSALS as error:
                raise ValueRangeError(f"key column {position + 1} cannot hold {value!r} as {column.kind.name}") from error
            parts.append(PRESENT)
            parts.append(body.translate(key_parts.COMPLEMENT) if column.descending else body)
        return b"".join(parts)

    def decode(self, key: bytes, offset: int = 0) -> tuple[Datum, ...]:
        """Decode a key whose columns begin at `offset` and end with the key.  Raises KeyFormatError."""
        values, end = self.decode_from(key, offset)
        if end != len(key):
            raise KeyFormatError(f"{len(key) - end} bytes too many in key {key.hex()}")
        return values

    def decode_from(self, key: bytes, offset: int = 0) -> tuple[tuple[Datum, ...], int]:
        """Decode the columns that begin at `offset`.  Returns the values, and the offset after them.  Raises KeyFormatError."""
        values: list[Datum] = []
        for null, descending, decode in zip(self._nulls, self._directions, self._decoders):
            tag = key[offset : offset + 1]
            value: Datum = None
            if tag == null:
                offset += 1
            elif tag != PRESENT:
                raise KeyFormatError(f"no column {len(values) + 1} at byte {offset} of key {key.hex()}")
            elif descending:
                value, length = decode(key[offset + 1 :].translate(key_parts.COMPLEMENT), 0)
                offset += 1 + length
            else:
                value, offset = decode(key, offset + 1)
            values.append(value)
        return tuple(values), offset

    def row_decoder(self, places: Sequence[int | None], offset: int) -> Callable[[bytes], tuple[Datum, ...]] | None:
        """Compile a function from a key, whose columns begin at `offset`, to a row.  places: the column of each value; None for NULL.

        Return None unless all columns up to the last wanted one are integers or ascending texts, which keys hold exactly.
        """
        columns = self.columns[: max([place + 1 for place in places if place is not None], default=0)]
        if not columns:
            # The key is the unused default of `next`, so counting rows calls no Python function for each.
            constant: Callable[..., Any] = functools.partial(next, repeat((None,) * len(places)))
            return constant
        if not all(each.convert is None and (_is_integer(each) or (each.kind is Kind.TEXT and not each.descending)) for each in columns):
            return None

        def define(key: bytes) -> tuple[Datum, ...]:
            values, _ = self.decode_from(key, offset)
            return tuple([None if place is None else values[place] for place in places])

        source = Source("row_of_key", "key")
        with source.block("try"):
            terms = _write_reads(source, columns, offset)
            row = "".join(["None, " if place is None else f"{terms[place]}, " for place in places])
            source.line(f"if 2{''.join([f' == tag{at}' for at in range(len(columns))])}: return ({row})")
        # After a NULL the reads are out of step, and may fail.
        source.line(f"except {source.bind((struct.error, ValueError, IndexError), 'errors')}: pass")
        source.line(f"return {source.bind(define, 'define')}(key)")
        decode: Callable[[bytes], tuple[Datum, ...]] = source.function()
        return decode

    def encode_batch(self, columns: Sequence[pa.Array], prefix: bytes = b"") -> list[bytes]:
        """Return the keys of `encode_array` as a list."""
        keys: list[bytes] = self.encode_array(columns, prefix).to_pylist()
        return keys

    def encode_array(self, columns: Sequence[pa.Array], prefix: bytes = b"") -> pa.Array:
        """Encode many keys at once, from one Arrow array for each column.  The array types must fit the kinds (`row_arrow`).

        The result is a large_binary array with `encode` of each row.  Raises ValueRangeError.
        """
        if len(columns) != len(self.columns):
            raise ValueRangeError(f"{len(columns)} arrays for a key of {len(self.columns)} columns")
        return key_batches.encode_array(self._shapes, list(map(_converted, self.columns, columns)), prefix)

    def span_of_prefix(self, values: Sequence[Datum], prefix: bytes = b"") -> Span:
        """Return the span of all keys whose first columns equal `values`."""
        start = self.encode_prefix(values, prefix)
        return Span(start, prefix_end(start))

    def lower_bound(self, values: Sequence[Datum], inclusive: bool, prefix: bytes = b"") -> bytes:
        """Return the start of the keys whose first columns are above `values`, or also equal (`inclusive`), in the order of the bytes."""
        key = self.encode_prefix(values, prefix)
        return key if inclusive else prefix_end(key)

    def upper_bound(self, values: Sequence[Datum], inclusive: bool, prefix: bytes = b"") -> bytes:
        """Return the end of the keys whose first columns are below `values`, or also equal (`inclusive`), in the order of the bytes."""
        key = self.encode_prefix(values, prefix)
        return prefix_end(key) if inclusive else key

    def span_between(self, equal: Sequence[Datum], lower: Bound | None, upper: Bound | None, prefix: bytes = b"") -> Span:
        """Return the span of `first columns = equal AND next column > lower AND next column < upper`.

        Bounds are in SQL's order, whatever the column's direction.  The span excludes NULL, also without bounds.  If a bound is NULL, the
        span is empty.  Raises ValueRangeError if a bound does not fit the column's kind.
        """
        present = self.encode_prefix(equal, prefix) + PRESENT
        if (lower is not None and lower.value is None) or (upper is not None and upper.value is None):
            return Span(present, present)
        first, last = (upper, lower) if self.columns[len(equal)].descending else (lower, upper)
        start = present if first is None else self.lower_bound((*equal, first.value), first.inclusive, prefix)
        end = prefix_end(present) if last is None else self.upper_bound((*equal, last.value), last.inclusive, prefix)
        return Span(start, max(start, end))


@functools.lru_cache(maxsize=4096)
def key_codec(columns: tuple[KeyColumn, ...]) -> KeyCodec:
    """Return the codec of these columns.  It is compiled once."""
    return KeyCodec(columns)


def _encoder(column: KeyColumn) -> Callable[[Any], bytes]:
    encode, convert = part_encoder(column.shape), column.convert
    return encode if convert is None else lambda value: encode(convert(value))


def _converted(column: KeyColumn, array: pa.Array) -> pa.Array:
    if column.convert is None or column.source is None:
        return array
    held = [None if value is None else column.convert(value) for value in array_to_datums(column.source, array)]
    return datums_to_arrow(LayoutColumn(column_id=0, kind=column.kind, shape=column.shape if column.fields else None), held)


def _is_integer(column: KeyColumn) -> bool:
    return column.kind in key_parts.INTEGER_BOUNDS


def _write_reads(source: Source, columns: Sequence[KeyColumn], offset: int) -> list[str]:
    """Write the reads of integers and texts from `key`, and return their expressions.  These hold if the tag of each column is PRESENT."""
    terms, start = [], str(offset)
    for are_integers, group in groupby(enumerate(columns), lambda pair: _is_integer(pair[1])):
        letters, names = ">", ""
        for at, column in group:
            if not are_integers:
                source.line(f"tag{at}, end{at} = key[{start}], key.index(0, {start})")
                terms.append(f"key[{start} + 1 : end{at}].decode()")
                start = f"end{at} + 1"
                continue
            width, least, _ = key_parts.INTEGER_BOUNDS[column.kind]
            letters, names = f"{letters}B{_STRUCT_LETTERS[width]}", f"{names}tag{at}, number{at}, "
            term = f"{256**width - 1 + least} - number{at}" if column.descending else f"number{at} + {least}"
            terms.append(f"{term} == 1" if column.kind is Kind.BOOL else term)
        if are_integers:
            source.line(f"{names}= {source.bind(struct.Struct(letters).unpack_from, 'unpack')}(key, {start})")
            start += f" + {struct.calcsize(letters)}"
    return terms


def _packed(column: KeyColumn, operand: str, bind: Callable[[object], str]) -> tuple[str, str]:
    """Return the struct letter of a column of fixed width, and the expression for its unsigned integer."""
    if column.kind is Kind.FLOAT:
        bits = f"{bind(key_parts.float_bits)}({operand})"
        return "Q", f"{2**64 - 1} - {bits}" if column.descending else bits
    width, low, high = key_parts.INTEGER_BOUNDS[column.kind]
    if column.kind is Kind.BOOL:
        operand = f"{bind(_BOOL_BYTES)}[{operand}]"
    elif high - low != 256**width - 1:
        # The struct accepts a wider range than the kind, so check it here.
        operand = f"({operand} if {low} <= {operand} <= {high} else {bind(_refuse)}())"
    return _STRUCT_LETTERS[width], f"{256**width - 1 + low} - {operand}" if column.descending else f"{operand} + {-low}"


def _body(column: KeyColumn, operand: str, bind: Callable[[object], str]) -> str:
    """Return the expression for the bytes of another column."""
    if column.convert is not None:
        # A conversion may do anything with NULL.
        body = f"{bind(part_encoder(column.shape))}({bind(column.convert)}({bind(_refuse)}() if {operand} is None else {operand}))"
    elif column.kind is Kind.TEXT:
        body = rf"({bind(_refuse)}() if '\0' in {operand} else {operand}.encode() + b'\0')"
    else:
        body = f"{bind(part_encoder(column.shape))}({operand})"
    return f"{body}.translate({bind(key_parts.COMPLEMENT)})" if column.descending else body


def _refuse() -> int:
    raise ValueError("NULL or out of range")
