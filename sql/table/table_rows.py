"""Encodes and decodes a table's rows; the codecs are compiled once for each version of its descriptor.

    row (a datum for each column, in descriptor order)  ──▶  key:   index prefix | primary key columns   (`storage.encoding.key_codec`)
                                                                    with USING HASH, a bucket before the columns   (`key_buckets`)
                                                        ──▶  value: all columns                          (`storage.encoding.row_codec`)

The value repeats the key's columns.  So a scan needs no keys, and finds the original spelling (1.50, `30 days`), which keys lose.
A row that was stored before a column was added has an older layout.  It decodes with the column's initial value.

Invariants:
- A decoded row equals the encoded one, including its spelling.
- The bytes depend only on the descriptor, so they are the same on every node.
"""

from collections.abc import Callable, Collection, Iterable, Sequence, Set
from functools import cached_property, reduce
from operator import itemgetter
from typing import Any, NamedTuple, NoReturn, TypeAlias

import numpy as np
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.key_types import check_key_type
from dsdb.sql.catalog.row_layouts import layout_column, row_layout
from dsdb.sql.catalog.stored.collation_versions import has_other_version, other_version_error
from dsdb.sql.catalog.table_caches import table_cache
from dsdb.sql.errors import DatetimeOverflowError, NumericOutOfRangeError, ProgramLimitError, SqlError
from dsdb.sql.ports.stages import ColumnBound, TableScan
from dsdb.sql.resources.limits import KEY_BYTES_MAX, ROW_BYTES_MAX
from dsdb.sql.table.placeholders import ARROW_KINDS, PREFIX, is_placeholder, placeholder, reference_of, with_placeholders
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.key_forms import key_form
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.columnar.format.packed_keys import PackedKeys
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding import references
from dsdb.storage.encoding.key_batches import joined
from dsdb.storage.encoding.key_codec import KeyCodec, KeyColumn, key_codec
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.encoding.row_arrow import parts_of
from dsdb.storage.encoding.row_codec import Decode, codec_for, decode_batches, decode_datum, row_decoder
from dsdb.storage.errors import TimeRangeError, ValueRangeError
from dsdb.storage.keys import Span, index_prefix, prefix_span
from dsdb.storage.wanted_columns import WantedColumns

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.table.key_buckets import KeyBuckets

Row: TypeAlias = tuple[Datum, ...]

SHORT_LENGTH_MAX = 255
"""The values of a type with such a limit, as VARCHAR(255), always stay in their rows."""


class RowReading(NamedTuple):
    """How to read some columns: what to ask the transaction for, and the function that decodes its rows."""

    wanted: WantedColumns
    decode: Decode


def picker(positions: Sequence[int]) -> Callable[[Sequence[Datum]], Row]:
    """Return a function that returns the values of a row at some positions, as fast as Python can."""
    if len(positions) > 1:
        return itemgetter(*positions)
    return itemgetter(slice(positions[0], positions[0] + 1) if positions else slice(0))


class _RefusingCodec(KeyCodec):
    """The codec of an index whose keys another version of ICU has made.  It only decodes."""

    def __init__(self, columns: Sequence[KeyColumn], index: IndexDescriptor) -> None:
        super().__init__(columns)
        self._index = index

    def term(self, operands: Sequence[str], bind: Callable[[object], str]) -> str:
        return f"{bind(self._refuse)}()" if operands else super().term(operands, bind)

    def encode_array(self, columns: Sequence[pa.Array], prefix: bytes = b"") -> pa.Array:
        self._refuse()

    def _refuse(self) -> NoReturn:
        raise other_version_error(self._index, is_primary=not self._index.rows_id)


class TableRows:
    """Codec for the rows of one version of a table.

    prefix, span: of all keys of the primary index; key_positions: positions of the key's columns in a row, in key order; layout: of the
    values that are written now; decode: value of any layout → row, raises CorruptionError; encode_batch: record batch of the layout →
    values, raises ValueRangeError.
    """

    def __init__(self, table: TableDescriptor) -> None:
        self.table = table
        self.prefix = index_prefix(table.database_id, table.table_id, table.primary.index_id)
        self.span: Span = prefix_span(self.prefix)
        self._positions = positions = {column.column_id: position for position, column in enumerate(table.columns)}
        self.key_positions = tuple(positions[part.column_id] for part in table.primary.columns)
        self.key_codec = key_codec(_key_columns(table, table.primary.columns))
        primary = table.primary
        if has_other_version(primary):
            self.key_codec = _RefusingCodec(self.key_codec.columns, primary)
        self.buckets = (
            KeyBuckets(self.key_codec, self.prefix, primary.buckets, primary.hashed or len(primary.columns)) if primary.buckets else None
        )
        self.layout = row_layout(table)
        self._codec = codec_for(self.layout)
        self._initials = tuple((column.column_id, column.initial) for column in table.columns if column.initial is not None)
        self.decode: Callable[[bytes], Row] = self._codec.decode
        layouts, initials = {layout.layout_id: layout for layout in (self.layout, *table.layouts)}, {}
        if table.layouts:
            by_id = {column.column_id: column for column in self.layout.columns}
            initials = {column_id: decode_datum(by_id[column_id], stored) for column_id, stored in self._initials}
            self.decode = row_decoder(layouts, self.layout.columns, initials)
        self._layouts, self._defaults = layouts, initials
        self._key_values = picker(self.key_positions)
        self._suffix_positions = tuple(positions[part.column_id] for part in table.primary.null_suffix)
        self._suffix_codec = key_codec(_key_columns(table, table.primary.null_suffix))
        self.encode_batch: Callable[[pa.RecordBatch], list[bytes]] = self._codec.encode_batch
        self._memos: dict[object, Any] = {}

    def memo[T](self, compute: Callable[[TableDescriptor], T]) -> T:
        """Return what a function says about this version of the table.  It is called once, and not for each statement."""
        if compute not in self._memos:
            self._memos[compute] = compute(self.table)
        found: T = self._memos[compute]
        return found

    @cached_property
    def hides_values(self) -> bool:
        """Whether keys hold bytes from which their values cannot be decoded."""
        return any(not key_form(column.type).has_value for column in self.key_columns())

    @cached_property
    def detachable(self) -> frozenset[int]:
        """Positions of the columns whose large values are stored apart.  A search for the nearest vectors reads these from blocks."""
        found = set[int]()
        for at in () if self.table.primary.rows_id else self._codec.shape.variable:
            type_ = self.table.columns[at].type
            is_short = type_.labels is not None or (type_.length is not None and type_.length <= SHORT_LENGTH_MAX)
            if not is_short and references.may_detach(self.layout.columns[at]) and vector_type(type_) is None:
                found.add(at)
        return frozenset(found.difference(self.key_positions))

    @cached_property
    def inline_ids(self) -> frozenset[int]:
        """Ids of the other columns."""
        return frozenset([column.column_id for at, column in enumerate(self.layout.columns) if at not in self.detachable])

    def in_arrow(self, carried: Iterable[int]) -> frozenset[int]:
        """Return those of some positions whose columns can have placeholders in Arrow form too."""
        return frozenset([at for at in carried if self.layout.columns[at].kind in ARROW_KINDS])

    def wanted_ids(self, positions: Set[int]) -> WantedColumns:
        """Return what a read of the columns at some positions names.  Rows of older layouts may have large values of dropped columns."""
        if self.detachable <= positions and not self.table.layouts:
            return None
        return frozenset([self.layout.columns[at].column_id for at in self._codec.shape.variable if at in positions])

    def decoder(self, wanted: Collection[int], carried: Collection[int] = ()) -> Decode:
        """Return a function like `decode`, which may leave NULL in the columns at other positions than the wanted ones.

        It also takes rows that lack the large values of those columns.  carried: wanted columns that get placeholders for such values.
        """

        def referring(value: bytes) -> Row:
            plain, found = references.split(value)
            # The range does not have the values of buffered writes yet.
            if unsent := [item.column_id for item in found.items if item.payload and self._positions.get(item.column_id) in wanted]:
                return decode(references.expand(value, {}, unsent))
            row = list(decode(plain))
            for item in found.items:
                if (at := self._positions.get(item.column_id, -1)) in wanted:
                    assert at in carried, f"the read has not named column {item.column_id}"
                    row[at] = placeholder(item) if self.layout.columns[at].kind is Kind.BYTES else placeholder(item).decode()
            return tuple(row)

        decode: Decode
        if self.table.layouts:
            target = [column if at in wanted else None for at, column in enumerate(self.layout.columns)]
            decode = row_decoder(self._layouts, target, self._defaults, referring)
        else:
            decode = self._codec.decoder([at if at in wanted else None for at in range(len(self.layout.columns))], referring)
        return decode

    def decode_batch(self, values: Sequence[bytes], carried: Collection[int] | None = None) -> pa.RecordBatch:
        """Decode many rows.  carried: if given, they may have references, which become placeholders at these positions, and else NULL."""
        columns = self.layout.columns
        if carried is None or not may_have_references(values):
            return decode_batches(values, self._layouts, columns, self._defaults)
        rows = decode_batches(values, references.with_referring(self._layouts), (*columns, references.REFERENCES), self._defaults)
        return with_placeholders(rows, columns, [columns[at].column_id for at in carried], PREFIX)

    def carrying(self, carried: Set[int]) -> RowReading:
        """Return how to read whole rows, with placeholders for the large values at some positions."""
        if not carried:
            return RowReading(None, self.decode)
        every = frozenset(range(len(self.layout.columns)))
        return RowReading(self.wanted_ids(every - carried), self.decoder(every, carried))

    def key_decoder(self, wanted: Collection[int]) -> Callable[[bytes], Row] | None:
        """Return a function like that of `decoder` for a row's key; None unless keys hold the wanted columns exactly."""
        places = {position: place for place, position in enumerate(self.key_positions) if position in wanted}
        if len(places) < len(wanted):
            return None
        return self.key_codec.row_decoder([*map(places.get, range(len(self.layout.columns)))], self.columns_offset)

    def scan(
        self,
        positions: Sequence[int],
        names: Sequence[str],
        *,
        spans: tuple[Span, ...] | None = None,
        limit: int | None = None,
        bounds: tuple[ColumnBound, ...] = (),
        carried: Set[int] = frozenset(),
    ) -> TableScan:
        """Return a scan of the columns at some positions, which it calls `names`.  spans: None for all rows; carried: as for `decoder`."""
        ids = tuple([self.layout.columns[at].column_id for at in sorted(self.in_arrow(carried)) if at in positions]) if carried else ()
        return TableScan(
            spans=(self.span,) if spans is None else spans,
            layouts=(self.layout, *self.table.layouts),
            columns=tuple([self.layout.columns[position] for position in positions]),
            names=tuple(names),
            limit=limit,
            bounds=bounds,
            initials=self._initials,
            carried=ids,
            placeholder_prefix=PREFIX if ids else b"",
        )

    def is_checked(self, row: Sequence[Datum]) -> bool:
        """Tell whether no other row may have the key of this row: not if NULL, which equals nothing, makes it distinct."""
        return not self._suffix_positions or None not in self._key_values(row)

    def key_maker[T](self, positions: Sequence[int], define: Callable[[Sequence[Datum]], T]) -> Callable[[Sequence[Datum]], bytes | T]:
        """Return a generated function from a row to the key of its values at some positions, which are in key order.

        define: does the same by `key_of`.  It gets the uncommon cases: NULL, invalid values, long keys and buckets.
        """
        if self.buckets is not None or isinstance(self.key_codec, _RefusingCodec):
            return define
        return self.key_codec.row_encoder(positions, self.prefix, KEY_BYTES_MAX, define)

    @cached_property
    def key(self) -> Callable[[Sequence[Datum]], bytes]:
        """Returns the key of a row.  Raises as `key_of` does."""
        return self.key_maker(self.key_positions, self._define_key)

    @cached_property
    def key_of(self) -> Callable[[Sequence[Datum]], bytes]:
        """Returns the key for the values of the key's columns, in key order.  Raises NumericOutOfRangeError, ProgramLimitError."""
        return self.key_maker(range(len(self.key_positions)), self._define_key_of)

    def _define_key(self, row: Sequence[Datum]) -> bytes:
        values = self._key_values(row)
        key = self._define_key_of(values)
        if self._suffix_positions and None in values:
            key = self._suffix_codec.encode([row[position] for position in self._suffix_positions], key)
        return key

    def _define_key_of(self, values: Sequence[Datum]) -> bytes:
        try:
            key = self.key_codec.encode(values, self.prefix) if self.buckets is None else self.buckets.encode(values)
        except ValueRangeError as error:
            raise self._out_of_range(error) from error
        if len(key) > KEY_BYTES_MAX:
            raise self._too_long(len(key))
        return key

    def span_of_equals(self, entry: Sequence[Datum]) -> Span | None:
        """Return the span of an index's entries that have the same values in its columns as one; None if NULL makes that distinct."""
        index = self.table.primary
        values = self._key_values(entry)[: index.hashed]
        if index.nulls_distinct and None in values:
            return None
        try:
            return self.key_codec.span_of_prefix(values, self.prefix)
        except ValueRangeError as error:
            raise self._out_of_range(error) from error

    def starts_of_equals(self, entries: Sequence[pa.Array]) -> list[bytes]:
        """Return bytes that are equal for those entries of an index that have the same values in its columns, NULL included."""
        positions = self.key_positions[: self.table.primary.hashed]
        return key_codec(self.key_codec.columns[: len(positions)]).encode_batch([entries[place] for place in positions])

    def starts(self, values: Sequence[Datum]) -> tuple[bytes, ...]:
        """Return what comes before the columns in all keys that begin with some values: the prefix, or that and a bucket."""
        return (self.prefix,) if self.buckets is None else self.buckets.starts(values)

    @property
    def columns_offset(self) -> int:
        """Offset of the columns in a key."""
        return len(self.prefix) + (self.buckets is not None)

    def key_with_columns(self, columns: bytes) -> bytes:
        """Return the key of a table's row from its bytes after `columns_offset`."""
        return (self.prefix if self.buckets is None else self.buckets.start_for(columns)) + columns

    def columns_within(self, span: Span) -> tuple[bytes, bytes | None]:
        """Return bounds of the bytes after `columns_offset` in the keys of a span: the least ones, and their end, or None."""
        if self.buckets is not None:
            return b"", None
        return span.start[len(self.prefix) :], span.end[len(self.prefix) :] if span.end.startswith(self.prefix) else None

    def keys(self, columns: Sequence[pa.Array]) -> PackedKeys:
        """Return what `key` returns for each row.  columns: all of the table, in its order and Arrow types.  Raises the same errors."""
        return PackedKeys(self._key_array([columns[at] for at in self.key_positions], [columns[at] for at in self._suffix_positions]))

    def keys_of(self, arrays: Sequence[pa.Array]) -> list[bytes]:
        """Return what `key_of` returns for many rows.  arrays: one for each column of the key.  Raises the same errors."""
        return list(PackedKeys(self.key_array(arrays)))

    def key_array(self, arrays: Sequence[pa.Array]) -> pa.Array:
        """Return the same as an Arrow array."""
        return self._key_array(arrays, ())

    def _key_array(self, arrays: Sequence[pa.Array], suffix: Sequence[pa.Array]) -> pa.Array:
        """suffix: the columns that end a key with a NULL."""
        try:
            keys = self.key_codec.encode_array(arrays, self.prefix) if self.buckets is None else self.buckets.encode_array(arrays)
            if suffix and any(array.null_count for array in arrays):
                has_null = reduce(pc.or_, [array.is_null() for array in arrays])
                keys = pc.if_else(has_null, joined(keys, self._suffix_codec.encode_array(suffix)), keys)
        except ValueRangeError as error:
            raise self._out_of_range(error) from error
        if (longest := int(np.diff(parts_of(keys)[0]).max(initial=0))) > KEY_BYTES_MAX:
            raise self._too_long(longest)
        return keys

    def _out_of_range(self, error: ValueRangeError) -> SqlError:
        return out_of_range(f'a value of the primary key of table "{self.table.name}"', error)

    def _too_long(self, size: int) -> ProgramLimitError:
        return ProgramLimitError(
            f'a key of {size} bytes in index "{self.table.primary.name}" of table "{self.table.name}": the limit is {KEY_BYTES_MAX}',
            hint="Index a digest of long values, such as md5(value).",
        )

    @cached_property
    def value(self) -> Callable[[Sequence[Datum]], bytes]:
        """Returns the stored value of a row.

        Raises NumericOutOfRangeError, DatetimeOverflowError for a datum that its column cannot store; ProgramLimitError.
        """
        return self._codec.encoder(self._refuse_row, ROW_BYTES_MAX)

    def detached(self, key: bytes, value: bytes, kept: Sequence[references.Reference] = ()) -> bytes:
        """Return a result of `value` with references in place of its large values."""
        return references.detach(self.layout, key, value, references.ROW_BYTES_MIN, kept, inline=self.inline_ids)

    def carrying_value(self, row: Sequence[Datum]) -> bytes:
        """Return the stored value of a row that has placeholders.  Raises as `value` does."""
        values, kept = list(row), []
        for at in self.detachable:
            if is_placeholder(row[at]):
                kept.append(reference_of(row[at], self.layout.columns[at].column_id))
                values[at] = None
        plain = self.value(values)
        assert PREFIX not in plain, "an expression has read a placeholder"
        if (size := len(plain) + sum([item.size for item in kept])) > ROW_BYTES_MAX:
            raise self.too_large(size)
        return self.detached(self.key(row), plain, kept)

    def is_stored_as(self, row: Row, stored: bytes) -> bool:
        """Tell whether a row, which may have placeholders, equals a stored one without references."""
        value = self.value(self.decode(stored))
        if not (carried := [at for at in self.detachable if is_placeholder(row[at])]):
            return value == self.value(row)
        inline = [column.column_id for at, column in enumerate(self.layout.columns) if at not in carried]
        detached = references.stored_form(references.detach(self.layout, self.key(row), value, 0, inline=inline))
        return self.value(self.decoder(range(len(row)), carried)(detached)) == self.value(row)

    def _refuse_row(self, row: Sequence[Datum]) -> bytes:
        """Raise the error for a row that the encoder refuses, unless placeholders were the reason."""
        if any(is_placeholder(row[at]) for at in self.detachable):
            return self.carrying_value(row)
        try:
            value = self._codec.encode(row)
        except ValueRangeError as error:
            raise out_of_range(f'a value of table "{self.table.name}"', error) from error
        raise self.too_large(len(value))

    def too_large(self, size: int) -> ProgramLimitError:
        """Return the error for a row that is too large to be stored."""
        return ProgramLimitError(
            f'a row of {size} bytes in table "{self.table.name}": at most {ROW_BYTES_MAX} are possible',
            hint="Cut large values into several rows.",
        )

    def key_columns(self) -> tuple[ColumnDescriptor, ...]:
        """Return the primary key's columns, in key order."""
        return tuple(self.table.columns[position] for position in self.key_positions)


def _key_columns(table: TableDescriptor, parts: Sequence[IndexColumn]) -> tuple[KeyColumn, ...]:
    return tuple([key_column(table.column_by_id(part.column_id).type, descending=part.descending) for part in parts])


def key_column(type_: SqlType, *, descending: bool) -> KeyColumn:
    """Return a column of a key.  NULL counts as the largest value, as in ORDER BY."""
    check_key_type(type_)
    shape, convert = key_form(type_)
    source = None if convert is None else layout_column(0, type_)
    return KeyColumn(kind=shape.kind, descending=descending, nulls_first=descending, fields=shape.parts, convert=convert, source=source)


def value_encoder(type_: SqlType) -> Callable[[Datum], bytes]:
    """Return the function that gives the bytes of a value in a key.  It raises ValueRangeError."""
    encode = key_codec((key_column(type_, descending=False),)).encode
    return lambda value: encode((value,))


def out_of_range(what: str, error: ValueRangeError) -> SqlError:
    """Return the error for a value that cannot be stored.  what: describes the value."""
    kind = DatetimeOverflowError if isinstance(error, TimeRangeError) else NumericOutOfRangeError
    return kind(f"{what} is out of range: {error}")


_ROWS_MAX = 4096
"""Compiled table versions in the cache."""
VERSIONS_KEPT = 8
"""Of one table.  Each version lists all earlier layouts, so keeping all would take quadratic memory."""
_compiled: dict[tuple[int, int, int], TableRows] = table_cache(lambda rows: rows.table)


def rows_of(table: TableDescriptor) -> TableRows:
    """Return the codec for a table's rows."""
    identity = (table.table_id, table.version % VERSIONS_KEPT, table.primary.index_id)
    rows = _compiled.get(identity)
    # A process may hold several catalogues (tests, embedded nodes), which use the same ids for different tables.
    if rows is None or (rows.table is not table and rows.table != table):
        if len(_compiled) >= _ROWS_MAX:
            _compiled.clear()
        rows = _compiled[identity] = TableRows(table)
    return rows


def primary_key(table: TableDescriptor, values: Sequence[Datum]) -> bytes:
    """Return the key for the values of the key's columns, in key order."""
    return rows_of(table).key_of(values)
