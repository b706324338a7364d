r"""Reads and writes the rows of COPY, as text or as csv, by PostgreSQL's rules.

    text    a<TAB>b<TAB>\N        a backslash escapes the delimiter, the end of a line and itself
    csv     a,"b, c",             a quote begins a quoted part anywhere in a field; an unquoted empty field is NULL

The regular expressions of `_CsvGrammar` and `_TextGrammar` define the formats.  Arrow's reader is many times as fast, but it accepts empty
lines and open quotes.  So it gets only parts that have been found to be plain (`dsdb.protocol.delimited`).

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

from dsdb.protocol.delimited import CONTROL_CHARACTERS, END_LINE, has_character, split_columns, unescaped, unescaped_column
from dsdb.protocol.postgres.errors import BadCopyFormatError, UntranslatableError
from dsdb.protocol.postgres.frames import HEAD_BYTES
from dsdb.protocol.postgres.values import encoder
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import CharacterError, InvalidColumnReferenceError
from dsdb.sql.parse.transfer.copy_format import ALL_COLUMNS, DEFAULT_MARK, CopyFormat
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.array_format import repeated
from dsdb.sql.types.bulk_printing import print_in_bulk
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.sql_type import SqlType
from dsdb.sql.types.styles.formats import Formats
from dsdb.storage.encoding.row_arrow import array_to_datums, parts_of

PART_BYTES = 1 << 20
"""Rows are parsed in parts of at least this size, because each costs some calls of Arrow."""
LINE_BYTES_MAX = 64 << 20
"""No row that can be stored has a longer text.  A longer one probably lacks a quote."""

_LINE_END = r"(?:\r?\n|\r(?=[^\n]))"
_END = b"\\."
_DEFAULT = "\0"
"""A field that asks for its column's default.  No value has this character."""


def _literal(character: str) -> str:
    """Return a character as Python's and Arrow's regular expressions both read it."""
    return f"\\x{ord(character):02x}"


class _CsvGrammar:
    """The rows and fields of csv.  row: matches one with its end; rows: matches all that are complete."""

    def __init__(self, form: CopyFormat, columns: Sequence[str]) -> None:
        delimiter, quote, escape = _literal(form.delimiter), _literal(form.quote), _literal(form.escape)
        self._form = form
        # For each column: whether the text of NULL means NULL in quotes, and without.
        self._nulls = [
            (is_forced, not is_kept)
            for is_forced, is_kept in zip(_named("FORCE_NULL", form.force_null, columns), _named("FORCE_NOT_NULL", form.not_null, columns))
        ]
        pair = f"{quote}{quote}" if quote == escape else f"{escape}[{quote}{escape}]?+"
        inner = repeated(f"[^{quote}{escape}]++|{pair}")
        line = repeated(f"[^{quote}\\r\\n]++|{quote}{inner}{quote}")
        field = repeated(f"[^{quote}{delimiter}]++|{quote}{inner}{quote}")
        self.row = re.compile(f"({line})(\\r\\n|\\n|\\r|\\Z)")
        self.rows = re.compile(repeated(line + _LINE_END).encode())
        self._field = re.compile(f"(?:\\A|{delimiter})({field})")
        self._quoted, self._pair = re.compile(f"{quote}({inner}){quote}"), re.compile(f"{escape}([{quote}{escape}])")
        # A whole field is quoted or not, with doubled quotes; a line is not empty.
        some = f"(?:{quote}(?:[^{quote}]|{quote}{quote})*{quote}|[^{quote}{delimiter}\\r\\n]+)"
        self._plain = f"^(?:(?:{some}|{some}?(?:{delimiter}{some}?)+)(?:\\r?\\n|$))*$"

    def is_plain(self, data: bytes) -> bool:
        """Tell whether Arrow's reader gives the same rows as this grammar."""
        form = self._form
        has_escapes = form.escape != form.quote and (form.escape.encode() in data or form.quote.encode() * 2 in data)
        if form.force_null or form.not_null or form.default is not None or has_escapes or data.startswith(codecs.BOM_UTF8):
            return False
        if form.quote.encode() not in data:
            return _has_plain_lines(data)
        return bool(pc.match_substring_regex(pa.array([data], pa.large_binary()), self._plain)[0].as_py())

    def values(self, fields: pa.Array) -> pa.Array:
        """Return the values of a column that Arrow has read."""
        return fields.view(pa.string())

    def fields(self, line: str, *, is_header: bool = False) -> list[str | None]:
        """Return the values of a line."""
        form, found = self._form, list[str | None]()
        for at, field in enumerate(self._field.findall(line) if form.quote in line else line.split(form.delimiter)):
            is_quoted = form.quote in field
            value = self._quoted.sub(lambda part: self._pair.sub(r"\1", part[1]), field) if is_quoted else field
            if_quoted, if_unquoted = (False, True) if is_header or at >= len(self._nulls) else self._nulls[at]
            value = _DEFAULT if field == form.default and not is_header else value
            found.append(None if value == form.null and (if_quoted if is_quoted else if_unquoted) else value)
        return found

    def without_end(self, data: bytes, *, is_last: bool) -> bytes:
        r"""Return the data without the line `\.`.  It counts only as the last line, because it may be a value."""
        rest = data.rstrip(b"\r\n").removesuffix(_END)
        is_end = is_last and data[len(rest) :].startswith(_END) and rest[-1:] in (b"", b"\n")
        return rest if is_end and self.rows.fullmatch(rest) else data


class _TextGrammar:
    """The rows and fields of the format `text`, as of `_CsvGrammar`."""

    def __init__(self, form: CopyFormat) -> None:
        self._form = form
        line, delimiter = repeated(r"[^\\\r\n]++|\\."), _literal(form.delimiter)
        self.row = re.compile(f"({line})(\\r\\n|\\n|\\r|\\Z)", re.DOTALL)
        self.rows = re.compile(repeated(line + _LINE_END).encode(), re.DOTALL)
        self._field = re.compile(f"(?:\\A|{delimiter})((?:[^\\\\{delimiter}]++|\\\\.)*)", re.DOTALL)
        self._escaped_end = re.compile(f"\\\\(?:[{delimiter}\\r\\n]|\\Z)".encode())

    def is_plain(self, data: bytes) -> bool:
        """Tell whether Arrow finds the same fields: no delimiter or end of a line is escaped, and no line is empty."""
        if self._form.default is not None or not _has_plain_lines(data) or data.startswith(codecs.BOM_UTF8):
            return False
        return b"\\" not in data or self._escaped_end.search(data.replace(b"\\\\", b"")) is None

    def values(self, fields: pa.Array) -> pa.Array:
        """Return the values of a column that Arrow has read.  Raises ArrowInvalid if an escape gives a NUL, or no UTF-8."""
        if (values := unescaped_column(fields)) is fields:
            return fields.view(pa.string())
        if has_character(values, "\0"):
            raise pa.ArrowInvalid("an escaped NUL")
        return values.cast(pa.string())

    def fields(self, line: str, *, is_header: bool = False) -> list[str | None]:
        """Return the values of a line.  Raises CharacterError."""
        found = self._field.findall(line) if "\\" in line else line.split(self._form.delimiter)
        if self._form.default is not None and not is_header:
            found = [_DEFAULT if field == self._form.default else field for field in found]
        return [
            None if field == self._form.null else decode_value(unescaped(field.encode())) if "\\" in field else field for field in found
        ]

    def without_end(self, data: bytes, *, is_last: bool) -> bytes:
        r"""Return the data up to the line `\.`, with which some clients end it."""
        found = END_LINE.search(data) if _END in data else None
        return data if found is None else data[: found.start()]


def _has_plain_lines(data: bytes) -> bool:
    """Tell whether no line is empty, and each carriage return precedes a line feed."""
    if b"\r" in data and (data.count(b"\r") != data.count(b"\r\n") or b"\n\r" in data):
        return False
    is_end = np.frombuffer(data, np.uint8) == ord("\n")
    return not data.startswith((b"\n", b"\r")) and not (is_end[1:] & is_end[:-1]).any()


def _marked(value: str | None) -> str | None:
    """Return a field as a COPY with DEFAULT sends it."""
    if value == _DEFAULT:
        return DEFAULT_MARK
    return DEFAULT_MARK + value if value is not None and value.startswith(DEFAULT_MARK) else value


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
        self._grammar = _CsvGrammar(format_, columns) if format_.is_csv else _TextGrammar(format_)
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
        """Return the rows that are complete, None if there is none."""
        data = bytes(self._partial[: self._partial.rfind(b"\n") + 1])
        is_plain = bool(data) and self._grammar.is_plain(data)
        if not is_plain:
            complete = self._grammar.rows.match(self._partial)
            data = bytes(self._partial[: 0 if complete is None else complete.end()])
            # The last line end may have been within quotes.
            is_plain = bool(data) and self._grammar.is_plain(data)
        del self._partial[: len(data)]
        if len(self._partial) > LINE_BYTES_MAX:
            raise BadCopyFormatError(f"the row from line {self._line} on has no end", hint="A quote may be missing.")
        # A long row is searched only a few times.
        self._enough_bytes = max(PART_BYTES, 2 * len(self._partial))
        return self._read(data, is_plain=is_plain, is_last=False)

    def finish(self) -> pa.RecordBatch | None:
        """Return the last rows."""
        self.add(b"", is_last=True)
        data, self._partial = bytes(self._partial), bytearray()
        found = self._read(data, is_plain=self._grammar.is_plain(data), is_last=True)
        if self._has_header and self._format.matches_header:
            self._check_header([""])
        return found

    def _read(self, whole: bytes, *, is_plain: bool, is_last: bool) -> pa.RecordBatch | None:
        data = self._grammar.without_end(whole, is_last=is_last)
        if len(data) < len(whole):
            self._is_ended, self._partial = True, bytearray()
        if not data:
            return None
        lines = self._lines(self._decoded(data))
        if self._has_header:
            _, header = next(lines)
            if self._format.matches_header:
                self._check_header(self._grammar.fields(header, is_header=True))
        try:
            batch = self._read_plain(data) if is_plain and self._columns else self._read_lines(lines)
        except pa.ArrowInvalid:
            batch = self._read_lines(lines)  # it names the line
        self._line += data.count(b"\n")
        self._has_header = False
        return batch

    def _decoded(self, data: bytes) -> str:
        try:
            return decode_value(data)
        except CharacterError as error:
            valid = data.decode(errors="surrogateescape")
            bad = re.search("[\0\udc80-\udcff]", valid)
            error.detail = f"It is in line {self._line + valid.count(chr(10), 0, bad.start() if bad else 0)}."
            raise

    def _lines(self, text: str) -> Iterator[tuple[int, str]]:
        """Yield the number of each row's first line, and its text."""
        at, number, match = 0, self._line, self._grammar.row.match
        while at < len(text):
            row = match(text, at)
            if row is None:
                what = "unterminated CSV quoted field" if self._format.is_csv else "the data ends with a backslash"
                raise BadCopyFormatError(what, detail=f"The row begins in line {number}.")
            if self._ends_with_return is None:
                self._ends_with_return = row[2] == "\r"
            if row[2] == "\r" and not self._ends_with_return:
                raise BadCopyFormatError(
                    f"{'unquoted' if self._format.is_csv else 'literal'} carriage return found in data",
                    detail=f"It is in line {number}.",
                    hint="Use a quoted field to represent it." if self._format.is_csv else r'Use "\r" to represent it.',
                )
            yield number, row[1]
            at, number = row.end(), number + row[1].count("\n") + 1

    def _read_lines(self, lines: Iterator[tuple[int, str]]) -> pa.RecordBatch | None:
        rows, wanted = [], len(self._columns)
        for number, line in lines:
            rows.append(self._grammar.fields(line) if line or wanted else [])
            if (width := len(rows[-1])) != wanted:
                what = "extra data after last expected column" if width > wanted else f'missing data for column "{self._columns[width]}"'
                raise BadCopyFormatError(what, detail=f"Line {number} has {counted(width, 'column')} instead of {wanted}.")
        if not rows:
            return None
        if not wanted:
            return pa.record_batch({"": pa.nulls(len(rows))}).select([])
        if self._format.default is not None:
            rows = [list(map(_marked, row)) for row in rows]
        return pa.RecordBatch.from_arrays([pa.array(column, pa.string()) for column in zip(*rows)], schema=self._schema)

    def _read_plain(self, data: bytes) -> pa.RecordBatch | None:
        """Split valid UTF-8 by Arrow.  Raises ArrowInvalid for a row of another width, and for an invalid escape."""
        form, names, self._ends_with_return = self._format, self._schema.names, False
        columns = split_columns(data, names, names, form.delimiter, form.quote * form.is_csv, form.null, has_header=self._has_header)
        batch = pa.RecordBatch.from_arrays(list(map(self._grammar.values, columns.values())), schema=self._schema)
        return batch if batch.num_rows else None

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

    def lines(self, columns: Sequence[pa.Array]) -> pa.Array:
        """Return what `line` returns for each row of some columns of texts, but not encoded."""
        form = self._form
        fields = map(self._all_quoted, columns, self._forced) if form.is_csv else map(self._all_escaped, columns)
        joined = pc.binary_join_element_wise(*[texts.fill_null(form.null) for texts in fields], form.delimiter)
        return pc.binary_join_element_wise(joined, "\n", "")

    def _all_escaped(self, texts: pa.Array) -> pa.Array:
        for character in dict.fromkeys(("\\", *self._names, self._form.delimiter)):
            if has_character(texts, character):
                texts = pc.replace_substring(texts, character, self._names.get(character, f"\\{character}"))
        return texts

    def _all_quoted(self, texts: pa.Array, is_forced: bool) -> pa.Array:
        form, inner = self._form, texts
        needs_quotes = pc.is_in(texts, pa.array([form.null, "\\."] if len(self._columns) == 1 else [form.null]))
        if any(has_character(texts, character) for character in ("\r", "\n", form.quote, form.delimiter)):
            needs_quotes = pc.or_(needs_quotes, pc.match_substring_regex(texts, self._special.pattern))
        if not is_forced and not needs_quotes.true_count:
            return texts
        for character in dict.fromkeys((form.escape, form.quote)):
            inner = pc.replace_substring(inner, character, form.escape + character) if has_character(inner, character) else inner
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


def copy_messages(batch: pa.RecordBatch, types: Sequence[SqlType], formats: Formats, writer: RowWriter) -> bytes:
    """Encode a batch that is not empty, one column at a time, as a CopyData for each `RowWriter.line`.  The encoding is UTF-8."""
    lines = writer.lines([_texts(array, type_, formats) for array, type_ in zip(batch.columns, types)]).cast(pa.large_binary())
    heads = np.zeros(len(lines), [("kind", "u1"), ("length", ">i4")])
    heads["kind"], heads["length"] = ord("d"), pc.binary_length(lines).to_numpy() + HEAD_BYTES - 1
    before = pa.Array.from_buffers(pa.binary(HEAD_BYTES), len(lines), [None, pa.py_buffer(heads.tobytes())]).cast(lines.type)
    bounds, data = parts_of(pc.binary_join_element_wise(before, lines, pa.scalar(b"", lines.type)))
    return data[bounds[0] : bounds[-1]].tobytes()


def _texts(values: pa.Array, type_: SqlType, formats: Formats) -> pa.Array:
    usual = None if type_.definition.writer_in(type_, formats) else print_in_bulk(values, type_)
    if usual is not None and usual.null_count == values.null_count:
        return usual
    encode, others = encoder(type_, formats, is_binary=False), values if usual is None else values.filter(usual.is_null())
    texts = pa.array([None if value is None else encode(value) for value in array_to_datums(layout_column(0, type_), others)], pa.string())
    return texts if usual is None else pc.replace_with_mask(usual, usual.is_null(), texts)
