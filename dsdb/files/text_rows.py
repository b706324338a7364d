"""Converts the rows of text files (csv, JSON lines, PostgreSQL's `text`) to typed values.  Fields are parsed like quoted SQL literals.

    file ─▶ texts by column (`text_files`) ─▶ values (`text_values`) ─▶ batches
                                                └▶ bad fields ─▶ find their lines ─▶ an error, or the reject file

Invariants:
- A bad row raises an error with its file, line and column, or goes to the reject file.  It is never lost.
- A row without any value is left out if the table needs one, with a warning.
- Without a table, `type_inference` finds the type of each column from all of its values.  The files are then read twice.
"""

import csv
import io
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from dsdb.errors import DataError, ProgrammingError
from dsdb.files.column_matching import MissingColumns, matched, united
from dsdb.files.ignored_values import refused_values
from dsdb.files.local_formats import dates, grouped, numbers
from dsdb.files.locations import Location
from dsdb.files.options import FileOptions
from dsdb.files.row_warnings import Spellings, last_row_warning, text_warning
from dsdb.files.text_files import TextFile, check_column_names
from dsdb.files.text_pieces import Fault, Piece
from dsdb.files.text_values import NOT_NULL, WantedColumn, parse_column
from dsdb.files.type_inference import ColumnType
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import TEXT
from dsdb.storage.batch_sizes import MESSAGE_BYTES, cut

if TYPE_CHECKING:
    import pyarrow as pa

_REJECT_HINT = "Correct it, or leave such rows out: REJECT 'rejected.csv' (dsdb import --reject-file rejected.csv)."
_IGNORE_HINT = "Correct it, or leave such rows out with ignore_errors = true, an option of read_csv and read_xlsx."
_HEADER_HINT = "This line seems to have the names of the columns: add HEADER, as in (FORMAT csv, HEADER)."


class BadRow(NamedTuple):
    """A row that does not fit the table.  line: its first line.  column: None if the number of columns is wrong."""

    file: str
    line: int
    column: str | None
    reason: str
    text: str

    def error(self, hint: str | None = None) -> DataError:
        """Return the exception for the row.  hint: replaces the default one, which explains how to skip bad rows."""
        where = f"{self.file}, line {self.line}" + ("" if self.column is None else f', column "{self.column}"')
        return DataError(f"{where}: {self.reason}", sqlstate="22P04", hint=hint or _REJECT_HINT)


class Rejects:
    """The reject file, a csv file with the file, line, column, reason and text of each bad row."""

    def __init__(self, file: Location, *, rows_max: int) -> None:
        self._out = io.TextIOWrapper(file.create(), encoding="utf-8", newline="")
        self._writer = csv.writer(self._out, lineterminator="\n")
        self._writer.writerow(BadRow._fields)
        self._rows_max = rows_max
        self.count = 0

    def put(self, bad: BadRow) -> None:
        """Write a bad row.  Raises DataError if there are too many."""
        if self.count == self._rows_max:
            limit = "1 row is" if self._rows_max == 1 else f"{self._rows_max} rows are"
            raise DataError(f"more than {limit} bad; the last is: {bad.error().args[0]}", sqlstate="22P04")
        self.count += 1
        self._writer.writerow(bad)

    def close(self) -> None:
        """Write the remaining rows, and close the file."""
        self._out.close()


class TextSource:
    """Rows of text files, to be sent with a statement.  Implements `dsdb.driver.giving.Source`."""

    def __init__(
        self,
        files: Sequence[Location],
        options: FileOptions,
        columns: Sequence[WantedColumn],
        rejects: Rejects | None = None,
        *,
        names: Sequence[str] = (),
        keys: Mapping[str, Sequence[str]] | None = None,
        has_others: bool = False,
        is_upsert: bool = False,
    ) -> None:
        """Prepare to read files.

        names: names of the files' columns, if they have no header.  keys: those in each JSON file, by its name.  has_others: the files
        may have other columns.  is_upsert: as in `MissingColumns`.
        """
        self.what = files[0].name if len(files) == 1 else "the files"
        self.rows_sent = 0
        self.warnings: list[str] = []
        self.columns = tuple((column.name, column.type) for column in columns)
        self.types: dict[str, ColumnType] = {}
        """The inference of the columns' types, if no table gave them."""
        self._files = files
        self._options = options
        self._wanted = columns
        self._rejects = rejects
        self._names = names
        self._keys = keys or {}
        self._has_others = has_others or options.ignores_extra
        self._needs_a_column = not has_others
        """Whether each file must have one of the columns.  A query may name only columns that some files lack."""
        self._missing = MissingColumns(self.warnings, is_upsert=is_upsert)
        self._empty_rows = self._first_empty_line = 0
        """The rows of the current file that were left out because they have no values, and the line of the first."""
        self._ignored: dict[str, BadRow] = {}
        """The first bad row of each file, if such rows are left out."""
        # For `place_of`: the number of rows before each file.
        self._begins: list[tuple[int, Location]] = []

    @property
    def arrow_schema(self) -> "pa.Schema":
        """The Arrow schema of its batches."""
        import pyarrow as pa

        from dsdb.sql.catalog.row_layouts import layout_column
        from dsdb.storage.encoding.row_arrow import arrow_type

        return pa.schema([(name, arrow_type(layout_column(0, sql_type))) for name, sql_type in self.columns])

    @property
    def is_rereadable(self) -> bool:
        """False, because the places of rows are recorded only at the first reading."""
        return False

    def pieces(self) -> "Iterator[pa.RecordBatch]":
        """Yield the rows.  Raises DataError, OperationalError."""
        self.rows_sent = 0
        for file in self._files:
            self._begins.append((self.rows_sent, file))
            doubt = None
            self._empty_rows = self._first_empty_line = 0
            for batch, piece, kept in self._of_file(file):
                self.warnings += [f"{file.name}, {warning}" for warning in piece.warnings]
                yield from cut(batch, MESSAGE_BYTES)
                self.rows_sent += batch.num_rows
                has_last = kept is None or piece.rows - 1 in kept[-1:]
                doubt = last_row_warning(piece) if has_last and self._options.is_csv else None
            if doubt is not None:
                self.warnings.append(f"{file.name}, {doubt}")
            if self._empty_rows:
                count = self._empty_rows
                what = "a row without values is" if count == 1 else f"{count} rows without values, from here on, are"
                self.warnings.append(f"{file.name}, line {self._first_empty_line}: {what} left out")
        self.warnings += [f"bad rows are left out; the first is: {row.error().args[0]}" for row in self._ignored.values()]
        self._warn_of_spellings()

    def _warn_of_spellings(self) -> None:
        """Warn of inferred columns in which different texts have become one number.  Only columns of mixed forms are read again."""
        options = self._options
        has_texts = options.format in ("csv", "text") or (options.format == "xlsx" and options.decimal is not None)
        mixed = [column for column in self._wanted if has_texts and column.name in self.types and self.types[column.name].mixes_spellings]
        left, names = {column.name: Spellings(column, options) for column in mixed}, [name for name, _ in self.columns]
        for file in self._files:
            for piece in TextFile(file, options, known=names).pieces(names) if left else ():
                for name in [name for name in left if name in piece.columns]:
                    if (doubt := left[name].warning(piece)) is not None:
                        self.warnings.append(f"{file.name}, {doubt}")
                        del left[name]
                if not left:
                    return

    def place_of(self, row: int) -> BadRow | None:
        """Return the place of a sent row, counted from 1; None if some rows were rejected, because then the numbers do not match."""
        if self._rejects is not None and self._rejects.count:
            return None
        begin, file = max((entry for entry in self._begins if entry[0] < row), key=lambda entry: entry[0])
        left = row - begin - 1
        for batch, piece, kept in self._of_file(file):
            if left < batch.num_rows:
                number = left if kept is None else kept[left]
                record = next(record for record in piece.records() if record.number == number)
                return BadRow(file.name, record.line, None, "", record.text)
            left -= batch.num_rows
        return None

    def _of_file(self, file: Location) -> "Iterator[tuple[pa.RecordBatch, Piece, list[int] | None]]":
        """Yield the batches of a file, the piece of each, and the positions of its rows in the piece; None if it has all of them."""
        import pyarrow as pa

        opened = TextFile(file, self._options, known=[name for name, _ in self.columns], columns=self._names)
        names = self._names_in(opened)
        if names is None:
            return
        for piece in opened.pieces(list(names.values()), has_others=self._has_others):
            self.check(file, piece, names)
            batch, bad = self._parsed(piece, names)
            kept = None
            if bad or piece.ragged:
                left_out = self._leave_out(file, piece, bad)
                kept = [at for at in range(batch.num_rows) if at not in left_out]
                batch = batch.take(pa.array(kept, pa.int64()))
            yield batch, piece, kept

    def _parsed(self, piece: Piece, names: Mapping[str, str]) -> "tuple[pa.RecordBatch, dict[int, Fault]]":
        """Return the values of all rows of a piece, and the first fault of each bad row.  names: the file's by the table's."""
        import pyarrow as pa

        bad = dict(piece.faults)
        arrays = []
        for column in self._wanted:
            texts = piece.columns[names[column.name]] if column.name in names else pa.nulls(piece.rows, pa.binary())
            converted, found = self.parse_column(texts, column)
            arrays.append(converted)
            if found and self._options.ignores_errors:
                found = refused_values(texts, found, column.type, self._options)
            for at, fault in found:
                bad.setdefault(at, fault)
            if piece.may_group and column.type.is_numeric and not column.type.is_integer:
                bad = _ambiguous_numbers(texts, column.name) | bad
        return pa.RecordBatch.from_arrays(arrays, [name for name, _ in self.columns]), bad

    def _leave_out(self, file: Location, piece: Piece, bad: Mapping[int, Fault]) -> frozenset[int]:
        """Count the bad rows that have no values, and reject the others.  Returns the positions of both."""
        empty = _rows_without_values(piece, bad)
        if empty and not self._empty_rows:
            self._first_empty_line = next(record.line for record in piece.records() if record.number in empty)
        self._empty_rows += len(empty)
        rejected = {at: fault for at, fault in bad.items() if at not in empty}
        self._reject_bad_rows(file, piece, rejected)
        return empty.union(rejected)

    def check(self, file: Location, piece: Piece, names: Mapping[str, str]) -> None:
        """Check a piece before its texts are parsed.  Subclasses override this.  names: the file's name of each column."""

    def parse_column(self, array: "pa.Array", column: WantedColumn) -> "tuple[pa.Array, list[tuple[int, Fault]]]":
        """Parse the texts of a column, as the function `parse_column` does."""
        return parse_column(array, column, self._options)

    def keys_of(self, file: Location) -> dict[str, str]:
        """Return the key of each column in a JSON file.  A key that no object has is NULL in all rows."""
        keys, wanted = self._keys.get(file.name, ()), [name for name, _ in self.columns]
        folders = [name for name, _ in file.folders if name.lower() not in map(str.lower, keys)]
        found = matched(wanted, [*keys, *folders])
        return {name: found.get(name, name) for name in wanted}

    def _names_in(self, opened: TextFile) -> dict[str, str] | None:
        """Return the file's name of each wanted column that it has; None if the file is empty.  Raises DataError."""
        if self._options.format == "jsonl":
            return self.keys_of(opened.file)
        names = opened.names
        if not names:
            return None
        names = (*names, *(name for name, _ in opened.file.folders if name not in names))
        wanted = [name for name, _ in self.columns]
        known = matched(wanted, names)
        others = set(opened.names) - set(known.values())
        if (others and not self._has_others) or (self._needs_a_column and len(others) == len(opened.names)):
            what = f"the header is {', '.join(names)}, and not {', '.join(wanted)}"
            raise DataError(f"{opened.file.name}, line {opened.header_line}: {what}", sqlstate="22P04")
        for name in wanted:
            if name not in known:
                self._missing.report(opened.file.name, name)
        return known

    def _reject_bad_rows(self, file: Location, piece: Piece, bad: Mapping[int, Fault]) -> None:
        """Write the bad rows of a piece to the reject file.  Raises DataError for the first one if there is no such file."""
        for record in piece.records():
            fault = bad.get(record.number)
            if record.number < 0:
                expected = "1 is expected" if piece.width == 1 else f"{piece.width} are expected"
                fault = Fault(None, f"{counted(record.width, 'field')} where {expected}: {record.text[:80]}")
            if fault is not None:
                row = BadRow(file.name, record.line, fault.column, fault.reason, record.text)
                if self._options.ignores_errors and fault.may_be_ignored:
                    self._ignored.setdefault(file.name, row)
                    continue
                if self._rejects is None:
                    has_names = record.line == 1 and all(name.lower() in record.text.lower() for name, _ in self.columns)
                    raise row.error(_HEADER_HINT if has_names and self._options.format != "jsonl" else fault.hint or self._usual_hint())
                self._rejects.put(row)

    def _usual_hint(self) -> str:
        if not self._options.is_queried:
            return _REJECT_HINT
        return _IGNORE_HINT if self._options.is_csv else "Correct it."


def keys_in(file: Location, options: FileOptions) -> tuple[str, ...]:
    """Return all keys of the objects in a JSON file, sorted.  Raises DataError, OperationalError."""
    found: dict[str, None] = {}
    for keys in TextFile(file, options).key_sets():
        found |= dict.fromkeys(sorted(keys))
    return tuple(found)


class FoundColumns(NamedTuple):
    """The columns found in text files.  keys: those in each JSON file, by its name.  warnings: about the columns' types."""

    columns: list[WantedColumn]
    keys: dict[str, list[str]]
    warnings: list[str]


class TypesChangedError(Exception):
    """Later rows do not fit the types that the first rows suggested.  The source has new columns now, and all rows must be sent again."""


class GuessedSource(TextSource):
    """Rows of large csv files.  The first MiB determines the types, which are checked while the rows are sent.  So files are read once."""

    def __init__(self, files: Sequence[Location], options: FileOptions) -> None:
        """Read the first rows.  Raises DataError, OperationalError."""
        types: dict[str, ColumnType] = {}
        is_csv = options.is_csv
        columns, keys, warnings = columns_in(files, options, types=types, is_enough=lambda _: is_csv)
        super().__init__(files, options, columns, keys=keys, has_others=not is_csv)
        self.warnings += warnings
        self.types = types
        self._is_sure = not is_csv

    def check(self, file: Location, piece: Piece, names: Mapping[str, str]) -> None:
        """Check that the types still fit.  Raises TypesChangedError."""
        if self._is_sure:
            return
        for name, found in self.types.items():
            found.values = None
            # A column without values in the first rows is TEXT already, so it may need a warning although no type changes.
            if name in names and (doubt := _add_column(found, piece, names[name], self._options)):
                self.warnings.append(f"{file.name}, {doubt}")
        if piece.has_unnamed or any(self.types[name].type() != sql_type for name, sql_type in self.columns):
            self._infer_from_all_rows()

    def _names_in(self, opened: TextFile) -> dict[str, str] | None:
        if not self._is_sure:
            names = [*opened.names, *(name for name, _ in opened.file.folders)]
            if not set(matched(list(self.types), names).values()).issuperset(names):
                self._infer_from_all_rows()
            for found in self.types.values():
                found.begin_file()
        return super()._names_in(opened)

    def _infer_from_all_rows(self) -> NoReturn:
        self.types = {}
        self._wanted, _, self.warnings = columns_in(self._files, self._options, types=self.types)
        self._missing = MissingColumns(self.warnings)
        self.columns = tuple((column.name, column.type) for column in self._wanted)
        self._is_sure = True
        raise TypesChangedError

    def parse_column(self, array: "pa.Array", column: WantedColumn) -> "tuple[pa.Array, list[tuple[int, Fault]]]":
        """Parse the texts of a column, unless the type inference has parsed them already."""
        values = None if self._is_sure else self.types[column.name].values
        return super().parse_column(array, column) if values is None else (values, [])


class _Headers:
    """The columns of the files so far.  Without headers, they cannot be matched."""

    def __init__(self, options: FileOptions) -> None:
        self._has_names = options.header or options.unites_by_name
        self._may_be_disjoint = options.unites_by_name
        self._names: list[str] = []
        self._folders: dict[str, None] = {}
        self.keys: dict[str, list[str]] = {}
        """Those in each JSON file, by its name."""

    def add(self, opened: TextFile, only: Sequence[str] | None) -> dict[str, str]:
        """Add a file.  Returns the table's name for each column to read, by the file's name; nothing for JSON.  Raises DataError."""
        if not opened.names:
            return {}
        if not self._has_names and self._names and len(opened.names) != len(self._names):
            what = f"{opened.file.name} has columns {', '.join(opened.names)}, the file before it {', '.join(self._names)}"
            raise DataError(what, sqlstate="22000")
        self._names = united(self._names, opened.file.name, opened.names, may_be_disjoint=self._may_be_disjoint)
        columns = {there: name for name, there in matched(self._names, opened.names).items()}
        folders = [name for name, _ in opened.file.folders if name not in opened.names]
        self._folders |= dict.fromkeys(folders)
        columns |= {name: name for name in folders}
        return {name: columns[name] for name in _chosen([*opened.names, *folders], only)}

    def add_keys(self, file: Location, options: FileOptions, keys: Iterable[str], known: Collection[str]) -> dict[str, str]:
        """Add the keys in a piece of a JSON file.  Returns the table's name by the file's.  known: the table's columns so far."""
        own = self.keys.setdefault(file.name, [])
        seen = set(own)
        new = [key for key in keys if key not in seen]
        others = {name.lower() for name in set(known).difference(own, new)} if new else ()
        if any(key not in known and key.lower() in others for key in new):
            # Only the whole file shows whether it has both spellings, which are then two columns.
            new += keys_in(file, options)
        own[:] = dict.fromkeys([*own, *new])
        return {key: name for name, key in matched(list(known), own).items()}

    def in_order(self, names: Iterable[str]) -> list[str]:
        """Return names of columns, with those from folders at the end."""
        return sorted(names, key=lambda name: name in self._folders and name not in self._names)


def columns_in(
    files: Sequence[Location],
    options: FileOptions,
    only: Sequence[str] | None = None,
    *,
    types: dict[str, ColumnType] | None = None,
    is_enough: Callable[[Piece], bool] = lambda _: False,
) -> FoundColumns:
    """Read text files to find the names and types of their columns.

    only: names of the wanted columns, in lower case.  types: receives the state of the inference.  is_enough: is shown each piece, and may
    end the reading.  Raises DataError, OperationalError.
    """
    types = {} if types is None else types
    if options.format == "jsonl" and options.names:
        types |= {name: ColumnType() for name in (*options.names, *(name for file in files for name, _ in file.folders))}
    inference = _Inference(options, only, types)
    for file in files:
        if inference.read(file, is_enough):
            break
    if not types:
        hint = "Make the table by CREATE TABLE."
        raise inference.first_fault or DataError(f"{files[0].name} is empty: it has no columns", sqlstate="22000", hint=hint)
    return inference.found_columns()


class _Inference:
    """The names and types of the columns in the files so far, and the warnings about them.  only, types: as of `columns_in`."""

    def __init__(self, options: FileOptions, only: Sequence[str] | None, types: dict[str, ColumnType]) -> None:
        self._options, self._only, self._types = options, only, types
        self._headers = _Headers(options)
        self._given = list(types) if options.names else None
        """The keys to read from JSON, None for all."""
        self._doubts: dict[str, str] = {}
        """For each column that has become text, the warning about that, if it needs one."""
        self._unnamed: dict[str, str] = {}
        """The warning for each column that has no name in a header."""
        self.first_fault: Exception | None = None
        """The error of the first bad row, which explains why there are no columns."""

    def read(self, file: Location, is_enough: Callable[[Piece], bool]) -> bool:
        """Add the columns and values of a file.  Returns whether `is_enough` has ended the reading."""
        opened, is_json, is_done = TextFile(file, self._options), self._options.format == "jsonl", False
        columns = self._headers.add(opened, self._only)
        self._types |= {name: ColumnType() for name in columns.values() if name not in self._types}
        for found in self._types.values():
            found.begin_file()
        for piece in opened.pieces(self._given if is_json else list(columns), has_others=True):
            if is_json:
                columns = self._headers.add_keys(file, self._options, piece.columns, self._types)
            if piece.faults and self.first_fault is None:
                self.first_fault = _first_error(file, piece)
            self._add_values(file, piece, columns)
            if is_done := is_enough(piece):
                break
        check_column_names(file.name, self._types)
        where = f"{file.name}, line {opened.header_line}"
        self._unnamed |= {name: f'{where}: a column has no name in the header, and is named "{name}"' for name in opened.given_names}
        return is_done

    def _add_values(self, file: Location, piece: Piece, columns: Mapping[str, str]) -> None:
        """Widen the types for the values of a piece.  columns: the table's names by the file's."""
        for own_name in piece.columns:
            name = columns.get(own_name, own_name)
            found = self._types.setdefault(name, ColumnType())
            if name.lower() not in self._options.types and (doubt := _add_column(found, piece, own_name, self._options)):
                self._doubts[name] = f"{file.name}, {doubt}"

    def found_columns(self) -> FoundColumns:
        """Return the wanted columns.  A type in the options replaces the inferred one."""
        types, chosen = self._types, _chosen(self._headers.in_order(self._types), self._only)
        warnings = [doubt for name in chosen if (doubt := self._doubts.get(name)) and types[name].type() == TEXT]
        warnings += [self._unnamed[name] for name in chosen if name in self._unnamed]
        wanted = [WantedColumn(name, self._options.types.get(name.lower()) or types[name].type(), nullable=True) for name in chosen]
        return FoundColumns(wanted, self._headers.keys, warnings)


def _add_column(found: ColumnType, piece: Piece, name: str, options: FileOptions) -> str | None:
    """Widen a type for a column of a piece.  Returns a warning if these values are the first to make it TEXT, and that may surprise."""
    before, array = found.type(), found.without_quoted_nulls(piece.columns[name], options)
    _add(found, array, options, is_string=_is_string(piece, name))
    if found.is_explained or array.null_count == len(array) or found.type() != TEXT:
        return None
    found.is_explained = True
    return text_warning(array, piece, name, before, found.too_long)


def _first_error(file: Location, piece: Piece) -> Exception:
    """Return the error for the first fault of a piece."""
    number, fault = min(piece.faults.items())
    record = next(record for record in piece.records() if record.number == number)
    return BadRow(file.name, record.line, fault.column, fault.reason, record.text).error(fault.hint or "Correct it.")


def inferred_source(
    files: Sequence[Location],
    options: FileOptions,
    only: Sequence[str] | None = None,
    *,
    rows_min: int | None = None,
    progress: Callable[[int], None] = lambda _: None,
) -> TextSource:
    """Return a source for text files without a table, with inferred types.

    only: names of the wanted columns, in lower case.  rows_min: the types need fit only so many rows.  progress: is told the rows so far.
    """
    rows = 0

    def is_enough(piece: Piece) -> bool:
        nonlocal rows
        progress(rows := rows + piece.rows)
        return rows_min is not None and rows >= rows_min

    types: dict[str, ColumnType] = {}
    columns, keys, warnings = columns_in(files, options, only, types=types, is_enough=is_enough)
    if rows_min is not None and rows >= rows_min:
        warnings.append(f"{files[0].name}: the columns and their types are those of the first {rows} rows")
    source = TextSource(files, options, columns, keys=keys, has_others=True)
    source.warnings += warnings
    source.types = types
    return source


def _is_string(piece: Piece, name: str) -> bool:
    """Return whether a column is text although its values may look like numbers."""
    return name in piece.texts or (piece.may_group and grouped(piece.columns[name]) is not None)


def _chosen(names: Sequence[str], only: Sequence[str] | None) -> list[str]:
    """Return the names of the wanted columns, at least one, because a column carries the row count."""
    return [name for name in names if only is None or name.lower() in only] or list(names[:1])


def _add(found: ColumnType, array: "pa.Array", options: FileOptions, *, is_string: bool) -> None:
    """Add texts to the inference of a column's type, after converting them by the options."""
    import pyarrow as pa
    import pyarrow.compute as pc

    if options.decimal is None and options.date_order is None:
        return found.add(array, is_string=is_string)
    try:
        texts = array.cast(pa.string())
    except pa.ArrowInvalid:
        return found.add(array, is_string=True)
    if options.date_order is not None:
        ordered = dates(texts, options.date_order)
        if not ordered.equals(texts):
            return found.add(ordered.cast(pa.binary()), is_string=is_string)
    if options.decimal is not None and not is_string:
        plain = numbers(texts, options.decimal)
        if pc.any(pc.starts_with(plain, "?")).as_py():
            return found.add(array, is_string=True)
        texts = plain
    return found.add(texts.cast(pa.binary()), is_string=is_string)


def _ambiguous_numbers(array: "pa.Array", name: str) -> dict[int, Fault]:
    """Return faults for numbers such as 1.234 where the point may be a thousands separator."""
    is_grouped = grouped(array)
    if is_grouped is None:
        return {}
    hint = "Give DECIMAL ',' or DECIMAL '.' (--decimal)."
    found = [at for at, one in enumerate(is_grouped.to_pylist()) if one]
    doubt = "may have a decimal point, or one between thousands"
    return {at: Fault(name, f'"{array[at].as_py().decode()}" {doubt}', hint, may_be_ignored=False) for at in found}


def _rows_without_values(piece: Piece, bad: Mapping[int, Fault]) -> frozenset[int]:
    """Return the rows in which all values are missing, as in empty rows of spreadsheets, if the table requires one."""
    lacking = [at for at, fault in bad.items() if fault.reason == NOT_NULL]
    columns = list(piece.columns.values())
    return frozenset(at for at in lacking if all(not column[at].is_valid for column in columns))


def known_names(found: Sequence[str], known: Sequence[WantedColumn]) -> list[str]:
    """Return those names in a file that the table has."""
    folded = {column.name.lower() for column in known}
    return [name for name in found if name.lower() in folded]


def check_names(found: Sequence[str], known: Sequence[WantedColumn], file: str, table: str) -> list[WantedColumn]:
    """Return the table's columns for the names in a file, in the same order.  Raises ProgrammingError."""
    by_name = {column.name: column for column in known}
    folded = {column.name.lower(): column for column in known}
    wanted: list[WantedColumn] = []
    for name in found:
        column = by_name.get(name) or folded.get(name.lower())
        if column is None:
            raise ProgrammingError(
                f'{file} has a column "{name}", which table "{table.strip(chr(34))}" does not have',
                sqlstate="42703",
                hint=f"The table has {', '.join(by_name)}. Name those that come: COPY {table} (a, b) …, dsdb import --columns a,b; "
                "or leave out those that it lacks: IGNORE_EXTRA (--ignore-extra).",
            )
        if column in wanted:
            raise ProgrammingError(f'{file} has the column "{name}" twice', sqlstate="42701")
        wanted.append(column)
    return wanted
