r"""Reads and writes the rows of COPY in binary form.

    "PGCOPY\n\xff\r\n\0", flags, length of what follows in the header ─▶ number of values, (length, value) … ─▶ −1

Invariants:
- Parts of the data may end anywhere.
- Many rows are read as columns (`binary_columns`).  If that fails, they are read again one by one, which names the first wrong row.

Not here: the binary form of the values (`values`).
"""

import struct
from collections.abc import Callable, Sequence
from functools import partial

import pyarrow as pa

from dsdb.protocol.postgres.binary_columns import Values, decode_vectorized, find_rows, read_columns
from dsdb.protocol.postgres.errors import BadCopyFormatError, InvalidBinaryError
from dsdb.protocol.postgres.values import binary_decoder, encoder
from dsdb.sql.errors import SqlError
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, batch_of_rows
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import UNKNOWN, SqlType, TypeName
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.storage.datum import Datum
from dsdb.storage.errors import ValueRangeError

PART_BYTES = 1 << 20
"""Rows are read in parts of at least this size."""
BULK_BYTES_MIN = 4 << 10
"""For less data the calls of NumPy cost more than they save."""
_SIGNATURE = b"PGCOPY\n\xff\r\n\0"
HEADER = _SIGNATURE + bytes(8)
TRAILER = b"\xff\xff"
_HEADER = struct.Struct(">11sii")
_HAS_OIDS = 1 << 16
_COUNT, _LENGTH = struct.Struct(">h"), struct.Struct(">i")


class BinaryRowReader:
    """Reads binary rows.

    Values of types with a length or a number of digits become text, which the node then fits to the column as PostgreSQL does.
    """

    def __init__(self, columns: Sequence[ResultColumn]) -> None:
        self._names = [column.name for column in columns]
        decoders = [_decoder(column.type) for column in columns]
        self.types = [type_ for type_, _ in decoders]
        """Types of the values that are returned, UNKNOWN for text that the node converts."""
        self._decode = [decode for _, decode in decoders]
        self._columns = [ResultColumn(name, type_) for name, type_ in zip(self._names, self.types)]
        self._decode_columns = [partial(_decode_column, *each) for each in zip(columns, self._columns, self._decode)]
        self._partial = bytearray()
        self._has_begun = self._is_ended = False
        self._row = 0

    @property
    def size(self) -> int:
        """Return the number of bytes that are kept."""
        return len(self._partial)

    def add(self, data: bytes) -> bool:
        """Add data.  Return whether there is enough for `next_part`."""
        self._partial += data
        return len(self._partial) >= PART_BYTES

    def next_part(self) -> pa.RecordBatch | None:
        """Return the rows that are complete, None if there is none.  Raises BadCopyFormatError, InvalidBinaryError."""
        data = bytes(self._partial)
        at = 0 if self._has_begun else self._read_header(data)
        many, at = self._read_columns(data, at)
        rows: list[Row] = []
        while self._has_begun and not self._is_ended:
            row, end = self._read_row(data, at)
            if row is None:
                break
            rows.append(row)
            at = end
        del self._partial[:at]
        assert many is None or not rows, "only the trailer, an error or an incomplete row can follow"
        return batch_of_rows(rows, self._columns) if rows else many

    def finish(self) -> pa.RecordBatch | None:
        """Return the last rows.  Raises as `next_part`."""
        batch = self.next_part()
        # As in PostgreSQL, the trailer may be missing, and ADBC's driver leaves it out.
        if not self._is_ended and (self._partial or not self._has_begun):
            raise BadCopyFormatError("unexpected EOF in COPY data" if self._has_begun else "COPY file signature not recognized")
        return batch

    def _read_header(self, data: bytes) -> int:
        if not _SIGNATURE.startswith(data[: len(_SIGNATURE)]):
            raise BadCopyFormatError("COPY file signature not recognized")
        if len(data) < _HEADER.size:
            return 0
        _, flags, more = _HEADER.unpack_from(data)
        if flags & _HAS_OIDS or flags >> 16:
            raise BadCopyFormatError("unrecognized critical flags in COPY file header")
        if len(data) < _HEADER.size + more:
            return 0
        self._has_begun = True
        return _HEADER.size + max(more, 0)

    def _read_columns(self, data: bytes, at: int) -> tuple[pa.RecordBatch | None, int]:
        """Return the complete rows from a position on, and their end; no rows if they must be read one by one."""
        if not self._has_begun or self._is_ended or not self._columns or len(data) < BULK_BYTES_MIN:
            return None, at
        rows, end = find_rows(data, at, len(self._columns))
        schema = arrow_schema(self._columns)
        try:
            arrays = read_columns(data, rows, self._decode_columns, schema.types)
        except SqlError, ValueRangeError:
            return None, at
        self._row += len(rows)
        return pa.RecordBatch.from_arrays(arrays, schema=schema) if len(rows) else None, end

    def _read_row(self, data: bytes, at: int) -> tuple[Row | None, int]:
        """Return the row at a position, None if it is not complete, and its end."""
        if len(data) < at + _COUNT.size:
            return None, at
        (count,) = _COUNT.unpack_from(data, at)
        if count == -1:
            self._is_ended = True
            return None, at
        if count != len(self._decode):
            raise BadCopyFormatError(f"row field count is {count}, expected {len(self._decode)}")
        end, values = at + _COUNT.size, list[Datum]()
        for place, decode in enumerate(self._decode):
            if len(data) < end + _LENGTH.size:
                return None, at
            (length,) = _LENGTH.unpack_from(data, end)
            end += _LENGTH.size
            if length < 0:
                values.append(None)
                continue
            if len(data) < end + length:
                return None, at
            try:
                values.append(decode(data[end : end + length]))
            except InvalidBinaryError as error:
                raise InvalidBinaryError(f'row {self._row + 1}, column "{self._names[place]}": {error.message}') from None
            end += length
        self._row += 1
        return tuple(values), end


def _decode_column(sent: ResultColumn, read: ResultColumn, decode: Callable[[bytes], Datum], values: Values) -> pa.Array:
    found = decode_vectorized(values, sent.type, is_text=read.type.is_unknown)
    return batch_of_rows([(decode(data),) for data in values.binary().to_pylist()], [read]).column(0) if found is None else found


def _decoder(type_: SqlType) -> tuple[SqlType, Callable[[bytes], Datum]]:
    """Return the type of the values to read for a column, and the function that reads them."""
    plain = type_.plain
    if vector_type(type_):
        # The assignment to the column checks the dimensions.
        return plain, binary_decoder(plain)
    decode = binary_decoder(type_)
    if type_ == plain and TypeName.DECIMAL not in (type_.name, type_.element and type_.element.name):
        return type_, decode
    encode = encoder(plain, DEFAULT_FORMATS, is_binary=False)
    return UNKNOWN, lambda data: encode(decode(data)).decode()
