"""Reads and writes the rows of COPY, as text or as csv, by PostgreSQL's rules.

`dsdb.protocol.delimited` splits them.  Here are COPY's options, and its errors for the rows that PostgreSQL refuses.

Invariants:
- Parts of the data may end anywhere.  At most one row more than a part is kept.
- Each row has as many fields as there are columns, and the data does not end within quotes.
"""

import codecs
import re
from collections.abc import Iterator, Sequence

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.protocol.delimited import CONTROL_CHARACTERS, END_MARK, Dialect, Field, QuoteError, characters_in, count_lines, unescaped
from dsdb.protocol.postgres.data_rows import Messages, encode_column, field_messages, with_heads
from dsdb.protocol.postgres.errors import BadCopyFormatError, UntranslatableError
from dsdb.protocol.postgres.frames import HEAD_BYTES
from dsdb.sql.errors import CharacterError, InvalidColumnReferenceError
from dsdb.sql.parse.transfer.copy_format import ALL_COLUMNS, DEFAULT_MARK, CopyFormat
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.encoding.row_arrow import parts_of

PART_BYTES = 1 << 20
"""Rows are parsed in parts of at least this size, because each costs some calls of Arrow."""
LINE_BYTES_MAX = 64 << 20
"""No row that can be stored has a longer text.  A longer one probably lacks a quote."""


def _literal(character: str) -> str:
    """Return a character as Python's and Arrow's regular expressions both read it."""
    return f"\\x{ord(character):02x}"


def _named(option: str, names: Sequence[str], columns: Sequence[str]) -> list[bool]:
    """Tell for each column whether an option names it.  Raises InvalidColumnReferenceError."""
    if names == ALL_COLUMNS:
        return [True] * len(columns)
    for name in names:
        if name not in columns:
            raise InvalidColumnReferenceError(f'{option} column "{name}" not referenced by COPY')
    return [column in names for column in columns]


class RowReader:
    """Reads rows with a number of columns, as text.  Its methods raise BadCopyFormatError, CharacterError."""

    def __init__(self, format_: CopyFormat, columns: Sequence[str]) -> None:
        """Raises InvalidColumnReferenceError if an option names another column."""
        self._format = format_
        self._columns = columns
        quote, escape = format_.quote * format_.is_csv, format_.escape * (format_.escape != format_.quote)
        self._dialect = Dialect(format_.delimiter.encode(), quote.encode(), escape.encode(), is_text=not format_.is_csv, is_postgres=True)
        # For each column: whether the text of NULL means NULL also in quotes, and whether it is a value without them.
        self._forced = list(zip(_named("FORCE_NULL", format_.force_null, columns), _named("FORCE_NOT_NULL", format_.not_null, columns)))
        self._schema = pa.schema([pa.field(str(at), pa.string()) for at in range(len(columns))])
        self._decoder = None if format_.encoding == "utf-8" else codecs.getincrementaldecoder(format_.encoding)()
        # The bytes after the last complete row, as UTF-8.
        self._partial = bytearray()
        self._enough_bytes = PART_BYTES
        self._has_header = format_.has_header
        # The line at which the kept data begins, from 1.
        self._line = 1
        # Whether lines end with a carriage return alone; None before the first.
        self._ends_with_return: bool | None = None
        self._is_ended = False

    @property
    def size(self) -> int:
        """Return the number of bytes that are kept."""
        return len(self._partial)

    def add(self, data: bytes, *, is_last: bool = False) -> bool:
        """Add data.  Return whether there is enough for `next_part`."""
        if self._is_ended:
            return False
        try:
            self._partial += data if self._decoder is None else self._decoder.decode(data, is_last).encode()
        except UnicodeDecodeError as error:
            byte = error.object[error.start]
            raise CharacterError(f'invalid byte sequence for encoding "{self._format.encoding}": 0x{byte:02x}') from None
        return len(self._partial) >= self._enough_bytes

    def next_part(self) -> pa.RecordBatch | None:
        """Return rows that are complete, None if there is none."""
        # The last line stays, because it may be the `\.` that ends csv.
        data = bytes(memoryview(self._partial)[:-1])
        size, is_plain = self._dialect.whole_records(data, is_last=False)
        del self._partial[:size]
        if len(self._partial) > LINE_BYTES_MAX:
            raise BadCopyFormatError(f"the row from line {self._line} on has no end", hint="A quote may be missing.")
        # A long row is searched only a few times.
        self._enough_bytes = max(PART_BYTES, 2 * len(self._partial))
        return self._read(self._before_end_mark(data[:size]), is_plain=is_plain)

    def finish(self) -> pa.RecordBatch | None:
        """Return the last rows."""
        self.add(b"", is_last=True)
        data, self._partial = self._before_end_mark(bytes(self._partial)), bytearray()
        # In csv the mark counts only as the last line, because it may be a value.
        if self._format.is_csv and (rest := data.rstrip(b"\r\n"))[-3:].lstrip(b"\r\n") == END_MARK:
            data = rest.removesuffix(END_MARK)
        try:
            _, is_plain = self._dialect.whole_records(data, is_last=True)
        except QuoteError:
            self._check_rows(self._without_header(data))
            raise
        found = self._read(data, is_plain=is_plain)
        if self._has_header and self._format.matches_header:
            self._check_header([""])
        return found

    def _before_end_mark(self, data: bytes) -> bytes:
        if (end := self._dialect.end_mark_in(data)) is not None:
            self._is_ended, self._partial = True, bytearray()
        return data[:end]

    def _read(self, whole: bytes, *, is_plain: bool) -> pa.RecordBatch | None:
        if not whole or not (data := self._without_header(whole)):
            return None
        text = data if is_plain else self._dialect.plain(data)
        try:
            if not self._columns or not self._has_regular_lines(text):
                self._check_rows(data)
            batch = self._batch(text)
        except pa.ArrowInvalid:
            self._check_rows(data)  # it names the line
            raise
        self._line += count_lines(data)
        return batch

    def _without_header(self, data: bytes) -> bytes:
        """Check the characters of a part, and its header if it has one.  Return the rest."""
        try:
            decode_value(data)
        except CharacterError as error:
            valid = data.decode(errors="surrogateescape")
            bad = re.search("[\0\udc80-\udcff]", valid)
            error.detail = f"It is in line {self._line + valid.count(chr(10), 0, bad.start() if bad else 0)}."
            raise
        if self._ends_with_return is not None:
            return data
        _, first = next(self._records(data))
        if not self._has_header:
            return data
        if self._format.matches_header:
            self._check_header(list(map(self._value, self._dialect.fields(first[1]))))
        self._has_header = False
        self._line += first[1].count(b"\n") + 1
        return data[first.end() :]

    def _has_regular_lines(self, text: bytes) -> bool:
        """Tell whether plain records lack the faults that Arrow accepts: an empty line, and a carriage return as a wrong line end."""
        quote, given = self._dialect.quote, text
        if b"\r" in text:
            text = text.replace(b"\r\n", b"\n")
            text = text.replace(b"\r", b"\n") if self._ends_with_return else text
        is_end = np.frombuffer(text, np.uint8) == ord("\n")
        if b"\r" not in text and (len(self._columns) == 1 or not (is_end[0] or (is_end[1:] & is_end[:-1]).any())):
            return True
        return bool(quote) and quote in text and self._has_regular_lines(self._dialect.delimiter.join(given.split(quote)[::2]))

    def _batch(self, text: bytes) -> pa.RecordBatch:
        """Split plain records.  Raises ArrowInvalid for a row of another width, and if an escape gives a NUL or no UTF-8."""
        form, names = self._format, self._schema.names
        if not names:
            return pa.record_batch({"": pa.nulls(len(list(self._dialect.records(text))))}).select([])
        columns = list(self._dialect.columns(text, names, names, form.null).values())
        for at, (is_forced, is_kept) in enumerate(self._forced):
            values = columns[at].fill_null(form.null.encode()) if is_kept else columns[at]
            columns[at] = pc.if_else(pc.equal(columns[at], form.null.encode()).fill_null(False), None, values) if is_forced else values
        if form.default is not None:
            # With the text of DEFAULT as that of NULL, the fields that ask for a default are NULL.
            asking = self._dialect.columns(text, names, names, form.default).values()
            marked = [pc.replace_substring_regex(column, f"^{DEFAULT_MARK}", DEFAULT_MARK * 2) for column in columns]
            columns = [pc.if_else(asks.is_null(), DEFAULT_MARK.encode(), column) for asks, column in zip(asking, marked)]
        if form.is_csv or b"\\" not in text:
            return pa.RecordBatch.from_arrays([column.view(pa.string()) for column in columns], schema=self._schema)
        if any(characters_in(column, "\0") for column in columns):
            raise pa.ArrowInvalid("an escaped NUL")
        return pa.RecordBatch.from_arrays([column.cast(pa.string()) for column in columns], schema=self._schema)

    def _records(self, data: bytes) -> Iterator[tuple[int, re.Match[bytes]]]:
        """Yield each record with the number of its first line."""
        number = self._line
        try:
            for record in self._dialect.records(data):
                if self._ends_with_return is None:
                    self._ends_with_return = record[2] == b"\r"
                if record[2] == b"\r" and not self._ends_with_return:
                    raise BadCopyFormatError(
                        f"{'unquoted' if self._format.is_csv else 'literal'} carriage return found in data",
                        detail=f"It is in line {number}.",
                        hint="Use a quoted field to represent it." if self._format.is_csv else r'Use "\r" to represent it.',
                    )
                yield number, record
                number += record[1].count(b"\n") + 1
        except QuoteError:
            what = "unterminated CSV quoted field" if self._format.is_csv else "the data ends with a backslash"
            raise BadCopyFormatError(what, detail=f"The row begins in line {number}.") from None

    def _check_rows(self, data: bytes) -> None:
        """Raise the error of the first bad row, if there is one."""
        wanted, default = len(self._columns), (self._format.default or "").encode()
        for number, record in self._records(data):
            fields = self._dialect.fields(record[1]) if record[1] or wanted else []
            for field in fields:
                if field.text != default:
                    self._value(field)
            if (width := len(fields)) != wanted:
                what = "extra data after last expected column" if width > wanted else f'missing data for column "{self._columns[width]}"'
                raise BadCopyFormatError(what, detail=f"Line {number} has {counted(width, 'column')} instead of {wanted}.")

    def _value(self, field: Field) -> str | None:
        if not field.is_quoted and field.text.decode() == self._format.null:
            return None
        return decode_value(field.text if self._format.is_csv else unescaped(field.text))

    def _check_header(self, names: Sequence[str | None]) -> None:
        if len(names) != len(self._columns):
            raise BadCopyFormatError(f"wrong number of fields in header line: got {len(names)}, expected {len(self._columns)}")
        for number, (name, column) in enumerate(zip(names, self._columns), start=1):
            if name != column:
                found = f'null value ("{self._format.null}")' if name is None else f'"{name}"'
                raise BadCopyFormatError(f'column name mismatch in header line field {number}: got {found}, expected "{column}"')


class RowWriter:
    """Writes rows of texts as lines.  Its methods raise UntranslatableError."""

    def __init__(self, form: CopyFormat, columns: Sequence[str]) -> None:
        """Raises InvalidColumnReferenceError if FORCE_QUOTE names another column."""
        self._form, self._columns = form, columns
        self._forced = _named("FORCE_QUOTE", form.force_quote, columns)
        characters = f"\\r\\n{_literal(form.quote)}" if form.is_csv else r"\\\x08\f\n\r\t\v"
        self._special = re.compile(f"[{characters}{_literal(form.delimiter)}]")
        self._names = {value: f"\\{name}" for name, value in CONTROL_CHARACTERS.items()}

    def header(self) -> bytes:
        """Return the line with the names of the columns."""
        return self._line(self._columns, [False] * len(self._columns))

    def line(self, row: Sequence[str | None]) -> bytes:
        """Return the line of a row."""
        return self._line(row, self._forced)

    def messages(self, columns: Sequence[pa.Array]) -> list[Messages]:
        """Return a CopyData with what `line` returns for each row of some columns of texts.  The encoding is UTF-8."""
        form = self._form
        fields = map(self._all_quoted, columns, self._forced) if form.is_csv else map(self._all_escaped, columns)
        # The first delimiter becomes the end of the head, and the last one the end of the line.
        lines = pc.binary_join_element_wise(
            " " * (HEAD_BYTES - 1), *fields, "", form.delimiter, null_handling="replace", null_replacement=form.null
        )
        bounds, data = parts_of(lines.cast(pa.large_binary()))
        data[bounds[1:] - 1] = ord("\n")
        return with_heads("d", bounds, data)

    def _all_escaped(self, texts: pa.Array) -> pa.Array:
        for character in characters_in(texts, dict.fromkeys(("\\", *self._names, self._form.delimiter))):
            texts = pc.replace_substring(texts, character, self._names.get(character, f"\\{character}"))
        return texts

    def _all_quoted(self, texts: pa.Array, is_forced: bool) -> pa.Array:
        form, inner = self._form, texts
        needs_quotes = pc.is_in(texts, pa.array([form.null, "\\."] if len(self._columns) == 1 else [form.null]))
        if characters_in(texts, ("\r", "\n", form.quote, form.delimiter)):
            needs_quotes = pc.or_(needs_quotes, pc.match_substring_regex(texts, self._special.pattern))
        if not is_forced and not needs_quotes.true_count:
            return texts
        for character in characters_in(texts, dict.fromkeys((form.escape, form.quote))):
            inner = pc.replace_substring(inner, character, form.escape + character)
        quoted = pc.binary_join_element_wise(form.quote, inner, form.quote, "")
        return quoted if is_forced else pc.if_else(needs_quotes, quoted, texts)

    def _line(self, row: Sequence[str | None], forced: Sequence[bool]) -> bytes:
        form = self._form
        if form.is_csv:
            fields = [form.null if value is None else self._quoted(value, is_forced) for value, is_forced in zip(row, forced)]
        else:
            fields = [form.null if value is None else self._special.sub(self._escaped, value) for value in row]
        try:
            return (form.delimiter.join(fields) + "\n").encode(form.encoding)
        except UnicodeEncodeError as error:
            raise UntranslatableError(f'character "{error.object[error.start]}" has no equivalent in encoding "{form.encoding}"') from None

    def _escaped(self, match: re.Match[str]) -> str:
        return self._names.get(match[0], f"\\{match[0]}")

    def _quoted(self, value: str, is_forced: bool) -> str:
        form = self._form
        is_end = value == "\\." and len(self._columns) == 1
        if not is_forced and value != form.null and not is_end and not self._special.search(value):
            return value
        inner = value if form.escape == form.quote else value.replace(form.escape, form.escape * 2)
        return form.quote + inner.replace(form.quote, form.escape + form.quote) + form.quote


def copy_messages(batch: pa.RecordBatch, types: Sequence[SqlType], formats: Formats, writer: RowWriter | None) -> list[Messages]:
    """Encode a batch that is not empty as a CopyData for each row, one column at a time.  Texts are UTF-8.  writer: None for binary."""
    if writer is None:
        return field_messages("d", batch, types, formats, [True] * len(types))
    return writer.messages([encode_column(array, type_, formats, is_binary=False) for array, type_ in zip(batch.columns, types)])
