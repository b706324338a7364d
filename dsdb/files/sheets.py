"""Reads and writes xlsx workbooks, with openpyxl.

    reading    a sheet ─▶ lines of csv, one for each row ─▶ header, types and bad rows as for any csv file
    writing    a cell for each value, of a type that holds it exactly; otherwise a text

Invariants:
- A workbook with several visible, filled sheets is read only if SHEET names one.
- A text cell is never taken for a number or a boolean, unless a table or DECIMAL asks for one.
- Hidden rows and columns are read, and hidden sheets are not, each with a warning.
- A formula counts with the result that was saved with it.  One without a result is an error.
- A written text is a text cell, so no spreadsheet computes it.
"""

import datetime
import itertools
import math
import re
import shutil
import tempfile
import warnings
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from dsdb.errors import DatabaseError, DataError, ProgrammingError
from dsdb.files.containers import check_content, seekable
from dsdb.files.locations import Location
from dsdb.files.options import FileOptions
from dsdb.protocol.messages import Column
from dsdb.sql.types.sql_type import SqlType, TypeName

if TYPE_CHECKING:
    import pyarrow as pa

ROWS_MAX, CELL_CHARS_MAX, DIGITS_MAX = 1_048_576, 32_767, 15
"""Limits of Excel."""
_SAMPLE_ROWS = 100
"""Rows that decide which columns the table of a sheet has."""
_FIRST_DAY = "1900-03-01"
"""Excel counts earlier days wrongly."""
_LITERALS = re.compile(r'"[^"]*"|\[[^]]*]|\\.')
"""Parts of a number format that show nothing of the value."""
_PADDED = re.compile(r"0[0 ()/-]*")
"""A number format for codes, without its literals, such as 00000 or 000-00-0000."""
_TEXT_FORMAT = "@"
_LONG_NUMBER_FORMAT = "0.###############"
"""Marks the text cells that dsdb writes for numbers which no number cell holds."""
_LIKE_A_VALUE = re.compile(r"\s*(?:[+-]?[\d.]+(?:e[+-]?\d+)?|true|false)\s*", re.IGNORECASE)
"""Not NaN and infinity, which a workbook holds only as texts."""
_HIDDEN = rb"""\s[^>]*?\bhidden=["'](?:1|true)["']"""
_UNSEEN = (
    (rb"row(?=%b)" % _HIDDEN, b"r", "hidden rows are read like the others, the first is row"),
    (rb"col(?=%b)" % _HIDDEN, b"min", "hidden columns are read like the others, the first is number"),
    (rb"mergeCell(?=\s)", b"ref", "merged cells have their value only in the first one, as in"),
)
"""Hidden rows and columns, and merged cells: the element in its XML, the attribute with its place, and the warning."""
_ESCAPED = re.compile(r"_x([0-9A-Fa-f]{4})_")
_TO_ESCAPE = re.compile(r"[\x00-\x08\x0b-\x1f\ufffe\uffff]|_(?=x[0-9A-Fa-f]{4}_)")
_PLAIN_TIME = re.compile(r"\d{4}-\d\d-\d\d(?: \d\d:\d\d:\d\d(?:\.\d{1,3})?)?")


class _MarkedText(str):
    """The value of a text cell that looks like a number or a boolean."""

    __slots__ = ()


class SheetText:
    """A sheet as a csv file in UTF-8.  Reading raises DatabaseError."""

    def __init__(self, file: Location, options: FileOptions) -> None:
        self._file = file
        self._options = options
        self.text_places: set[int] = set()
        """The fields, from 0, in which some row so far has a text that looks like a number or a boolean."""
        self.warnings: list[str] = []
        self._has_error = False
        self._lines = self._csv_lines()
        self._formulas: Iterator[tuple[int, Any]] | None = None
        """The sheet read a second time, with formulas instead of results.  It is opened at the first cell without a value."""
        self._formula_row: tuple[int, Any] = (0, ())

    def read(self, size: int) -> bytes:
        """Return whole lines of about `size` bytes; nothing at the end."""
        lines = []
        with _reading(self._file.name):
            while size > 0 and (line := next(self._lines, None)) is not None:
                lines.append(line.encode(errors="surrogatepass"))
                size -= len(lines[-1])
        return b"".join(lines)

    def _csv_lines(self) -> Iterator[str]:
        check_content(self._file, "xlsx")
        sheet = self._sheet()
        title = sheet.title
        self.warnings += [f'sheet "{title}": {warning}' for warning in _hidden_cell_warnings(sheet)]
        rows = ([self._text(cell, title) for cell in row] for row in self._rows(title, has_results=True))
        for _ in itertools.islice(rows, self._options.skip):
            yield "\n"
        blank = 0
        for first in rows:
            if any(text is not None for text in first):
                break
            blank += 1
        else:
            return
        sample = [first, *itertools.islice(rows, _SAMPLE_ROWS)]
        filled = [place for row in sample for place, text in enumerate(row) if text is not None]
        begin, end = min(filled), max(filled) + 1
        for number, row in enumerate(itertools.chain(sample, rows)):
            places = [place for place, text in enumerate(row) if text is not None]
            if not places:
                # Sheets often end with rows that have only a format.
                blank += 1
                continue
            # A row with a value beside the table gets too many fields, so that it is refused.
            fields = (row + [None] * end)[min(begin, places[0]) : max(end, places[-1] + 1)]
            if number or not self._options.header:
                self.text_places.update([place for place, text in enumerate(fields) if isinstance(text, _MarkedText)])
            yield "\n" * blank + ",".join(map(self._field, fields)) + "\n"
            blank = 0

    def _field(self, text: str | None) -> str:
        return self._options.null if text is None or text == self._options.null else '"' + text.replace('"', '""') + '"'

    def _rows(self, title: str, *, has_results: bool, workbook: Any = None) -> Iterator[Sequence[Any]]:
        sheet = (workbook or self._workbook(has_results=has_results))[title]
        # Some programs write a wrong size, and rows beyond it would be left out.
        sheet.reset_dimensions()
        rows: Iterator[Sequence[Any]] = sheet.iter_rows()
        return rows

    def _workbook(self, *, has_results: bool) -> Any:
        import openpyxl

        return openpyxl.load_workbook(seekable(self._file), read_only=True, data_only=has_results, keep_links=False)

    def _sheet(self) -> Any:
        """Return the sheet to read."""
        workbook, wanted = self._workbook(has_results=False), self._options.sheet
        titles: list[str] = [sheet.title for sheet in workbook.worksheets]
        if wanted is not None:
            found = [title for title in titles if title == wanted] or [title for title in titles if title.lower() == wanted.lower()]
            if not found:
                raise ProgrammingError(f'{self._file.name} has no sheet "{wanted}"', hint=f"It has {', '.join(titles)}.")
            return workbook[found[0]]
        filled = [
            title
            for title in titles
            if any(cell.value is not None for row in self._rows(title, has_results=False, workbook=workbook) for cell in row)
        ]
        visible = [title for title in filled if workbook[title].sheet_state == "visible"]
        if len(visible) == 1:
            self.warnings += [f'sheet "{title}" is hidden, and is read only if SHEET names it' for title in filled if title not in visible]
            return workbook[visible[0]]
        if len(filled) > 1:
            raise ProgrammingError(f"{self._file.name} has several sheets: {', '.join(filled)}", hint="Name one by SHEET (--sheet).")
        self.warnings += [f'sheet "{title}" is hidden, and is read because no other has values' for title in filled]
        return workbook[(filled or titles)[0]]

    def _text(self, cell: Any, title: str) -> str | None:
        """Return the value of a cell in SQL's format."""
        value = cell.value
        if value is None:
            if cell.data_type == "n" and hasattr(cell, "row"):
                self._require_no_formula(cell, title)
            return None
        if isinstance(value, str):
            if cell.data_type == "e" and not self._has_error:
                self._has_error = True
                self.warnings.append(f"cell {cell.coordinate}: the error {value} is read as a text, like any others below it")
            text = _ESCAPED.sub(lambda match: chr(int(match[1], 16)), value)
            is_marked = _LIKE_A_VALUE.fullmatch(text) and cell.number_format != _LONG_NUMBER_FORMAT
            return self._marked(text) if is_marked else text or None
        if isinstance(value, bool):
            return "true" if value else "false"
        if isinstance(value, int | float):
            is_whole = abs(value) < 10**DIGITS_MAX and value == int(value)
            text = str(int(value)) if is_whole else repr(value).replace(".", self._options.decimal or ".")
            shown = cell.number_format
            if shown == _TEXT_FORMAT:
                return self._marked(text)
            # Postal codes are often numbers with a format such as 00000.
            padded = _PADDED.fullmatch(_LITERALS.sub("", shown).partition(";")[0]) if text.isdigit() and "0" in shown else None
            return text if padded is None else text.zfill(padded[0].count("0"))
        if isinstance(value, datetime.timedelta):
            seconds = abs(value) // datetime.timedelta(seconds=1)
            fraction = f".{abs(value).microseconds:06}" if value.microseconds else ""
            return f"{'-' * (value.days < 0)}{seconds // 3600:02}:{seconds // 60 % 60:02}:{seconds % 60:02}{fraction}"
        is_day = isinstance(value, datetime.datetime) and value.time() == datetime.time()
        return str(value.date() if is_day and not re.search("[hs]", _LITERALS.sub("", cell.number_format), re.IGNORECASE) else value)

    def _marked(self, text: str) -> str:
        """Mark a value as text, unless DECIMAL says that texts hold numbers."""
        return _MarkedText(text) if self._options.decimal is None else text

    def _require_no_formula(self, cell: Any, title: str) -> None:
        if self._formulas is None:
            self._formulas = enumerate(self._rows(title, has_results=False), start=1)
        while self._formula_row[0] < cell.row:
            self._formula_row = next(self._formulas)
        if self._formula_row[1][cell.column - 1].data_type == "f":
            what = f"{self._file.name}, cell {cell.coordinate}: a formula was saved without its result"
            raise DataError(what, sqlstate="22000", hint="Open the workbook in a spreadsheet program, and save it.")


def _hidden_cell_warnings(sheet: Any) -> list[str]:
    """Return warnings about hidden rows and columns, and merged cells.  openpyxl tells them only of sheets that it holds in memory."""
    found: dict[str, str] = {}
    with sheet._get_source() as source:
        rest = b""
        while more := source.read(1 << 20):
            data = rest + more
            end = data.rfind(b">") + 1
            data, rest = data[:end], data[end:]
            for element, attribute, what in _UNSEEN if b"hidden" in data or b"mergeCell" in data else ():
                match = re.search(rb"""<(?:\w+:)?%b(?:[^>]*?\s%b=["']([\w:]+))?""" % (element, attribute), data)
                if match is not None:
                    found.setdefault(what, (match[1] or b"?").decode())
    return [f"{what} {place}" for what, place in found.items()]


@contextmanager
def _reading(name: str) -> Iterator[None]:
    """Turn openpyxl's errors into DataError, and silence its warnings, which are about styles and other parts that are not read."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", module="openpyxl")
        try:
            yield
        except DatabaseError:
            raise
        except Exception as error:  # openpyxl raises bare Exception, and errors of its parsers
            raise DataError(f"{name} cannot be read as xlsx: {error}", sqlstate="22000") from None


class SheetWriter:
    """Writes a workbook with one sheet.  The rows wait in a temporary file."""

    def __init__(self, out: Any, options: FileOptions, columns: Sequence[Column]) -> None:
        import openpyxl

        from dsdb.sql.rows.result_columns import ResultColumn

        self._out = out
        self._columns = [ResultColumn(column.name, column.type) for column in columns]
        self._workbook = openpyxl.Workbook(write_only=True)
        try:
            self._sheet: Any = self._workbook.create_sheet(options.sheet or "Sheet1")
        except ValueError as error:
            raise ProgrammingError(f"SHEET is {options.sheet!r}: {error}") from None
        self._rows = 0
        if options.header:
            self._sheet.freeze_panes = "A2"
            self._append([self._text_cell(column.name, column.name) for column in columns])

    def write(self, batch: "pa.RecordBatch") -> None:
        """Write rows.  Raises DataError if a sheet cannot hold them."""
        from dsdb.sql.rows.result_columns import rows_of_batch

        try:
            for row in rows_of_batch(batch, self._columns):
                self._append([self._cell(value, column.name, column.type) for value, column in zip(row, self._columns)])
        except BaseException:
            self._sheet.close()
            raise

    def _append(self, cells: list[Any]) -> None:
        if self._rows == ROWS_MAX:
            raise DataError(f"a sheet holds {ROWS_MAX:,} rows at most", sqlstate="54000", hint="Export fewer rows, or use csv or Parquet.")
        self._rows += 1
        self._sheet.append(cells)

    def _cell(self, value: Any, name: str, sql_type: SqlType) -> Any:
        from dsdb.sql.types.text_format import format_text

        if value is None or sql_type.name is TypeName.BOOL:
            return value
        text = format_text(value, sql_type)
        if sql_type.is_numeric and _is_exact(text):
            return int(text) if sql_type.is_integer else float(text)
        if sql_type.is_numeric:
            cell = self._text_cell(text, name)
            cell.number_format = _LONG_NUMBER_FORMAT
            return cell
        if sql_type.name in (TypeName.DATE, TypeName.TIMESTAMP) and _PLAIN_TIME.fullmatch(text) and text >= _FIRST_DAY:
            return (datetime.date if sql_type.name is TypeName.DATE else datetime.datetime).fromisoformat(text)
        return self._text_cell(text, name)

    def _text_cell(self, text: str, name: str) -> Any:
        from openpyxl.cell import WriteOnlyCell

        escaped = _TO_ESCAPE.sub(lambda match: f"_x{ord(match[0]):04X}_", text)
        if len(escaped) > CELL_CHARS_MAX:
            what = f'row {self._rows + 1}, column "{name}": a cell holds {CELL_CHARS_MAX:,} characters at most'
            raise DataError(what, sqlstate="54000", hint="Shorten the text, or use csv or Parquet.")
        cell = WriteOnlyCell(self._sheet, escaped)
        # openpyxl takes "=…" for a formula, and "#N/A" for an error.
        cell.data_type = "s"
        return cell

    def finish(self) -> None:
        """Write the workbook."""
        with tempfile.TemporaryFile(prefix="dsdb-sheet-") as whole:
            self._workbook.save(whole)
            whole.seek(0)
            shutil.copyfileobj(whole, self._out)


def _is_exact(number: str) -> bool:
    """Return whether a spreadsheet keeps all digits of a number."""
    size = abs(float(number))
    if not math.isfinite(size) or not Decimal(number):
        return math.isfinite(size)
    digits = len("".join(map(str, Decimal(number).as_tuple().digits)).rstrip("0"))
    return digits <= DIGITS_MAX and 1e-300 < size < (1e300 if "e" in number else 10**DIGITS_MAX)
