"""An open text file: the names of its columns, and its rows as texts.  COPY, `dsdb import`, `read_csv` and `read_json` use it.

Not here: the columns of the table (`dsdb.driver.copying`) and types (`text_rows`, `type_inference`).
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from dsdb.errors import DataError, ProgrammingError
from dsdb.files.containers import text_of
from dsdb.files.csv_layout import CsvLayout, layout_of
from dsdb.files.encodings import Utf8Stream
from dsdb.files.json_pieces import JsonPieces
from dsdb.files.locations import Location
from dsdb.files.options import FileOptions
from dsdb.files.sheets import SheetText
from dsdb.files.text_pieces import BLOCK_BYTES, DelimitedPieces, Fault, Piece
from dsdb.files.text_values import ENCODING_HINT
from dsdb.files.unique_names import unique_names
from dsdb.protocol.delimited import Dialect
from dsdb.sql.text.plurals import counted

if TYPE_CHECKING:
    import pyarrow as pa


class TextFile:
    """An open text file.

    names: the names of its columns; () if it is empty, or for JSON, where each row has its own.  header_line: line number of the header.
    """

    def __init__(
        self, file: Location, options: FileOptions, *, known: Sequence[str] = (), columns: Sequence[str] = (), width: int = 0
    ) -> None:
        """Open a file, and read its first rows.

        known: names that the header may have, () for any.  columns: names to use instead of the header.  width: expected number of columns,
        0 for any.  Raises DataError, ProgrammingError, OperationalError.
        """
        self.file = file
        self.given_names: list[str] = []
        """The names for the columns that have none in the header, except the first."""
        self._sheet = SheetText(file, options) if options.format == "xlsx" else None
        stream = Utf8Stream(file.name, self._sheet or text_of(file), options.encoding, block_bytes=BLOCK_BYTES)
        self._unnamed: dict[str, str | None] = {}
        """The trailing fields without a header, which should be empty: by key, the name that one gets if it has values, or None."""
        self._may_group = False
        if options.format == "jsonl":
            self.names: tuple[str, ...] = ()
            self.header_line = 1
            self._rows: JsonPieces | DelimitedPieces = JsonPieces(file.name, stream)
            return
        data = stream.peek_rows(options.skip)
        sample = data[: data.rfind(b"\n") + 1] or data if len(data) >= BLOCK_BYTES // 2 else data
        layout = layout_of(file.name, sample, options, () if columns else known, len(columns) or width)
        self.header_line = layout.line
        # Semicolons as delimiters suggest that commas are decimal separators.
        self._may_group = options.finds_delimiter and options.decimal is None and layout.dialect.delimiter == b";"
        self._read_header(layout, options, known, columns)
        keys = self._name_trailing_fields(layout, known, columns)
        if not self.names and (data[layout.begin :].strip() or stream.has_more):
            hint = "Give SKIP (--skip): the number of lines above the header.  HEADER false (--no-header) if there is none."
            raise DataError(f"{file.name}, line {layout.line}: the header names no column", sqlstate="22P04", hint=hint)
        dialect = layout.dialect if options.is_csv else Dialect(layout.dialect.delimiter, is_text=True)
        self._rows = DelimitedPieces(file.name, stream, dialect, keys, options.null, layout.begin)

    def _read_header(self, layout: CsvLayout, options: FileOptions, known: Sequence[str], columns: Sequence[str]) -> None:
        """Set the names of the columns.  Those in the options replace the first ones.  Raises DataError, ProgrammingError."""
        file = self.file
        if layout.undecoded is not None and not columns and not (known and options.ignores_extra):
            what = f"no {options.encoding or 'UTF-8'}: {layout.undecoded.decode(errors='backslashreplace')[:80]}"
            raise DataError(f"{file.name}, line {layout.line}: {what}", sqlstate="22P04", hint=ENCODING_HINT)
        if options.has_duckdb_names:
            self.names = _duckdb_names(f"{file.name}, line {layout.line}", layout)
        else:
            self._name_columns(layout, columns)
            self.given_names = [_name_at(place) for place, one in enumerate(layout.names[1:], start=2) if not one]
        if self.names and len(options.names) > len(self.names):
            raise ProgrammingError(f"{file.name} has {counted(len(self.names), 'column')}, but {len(options.names)} are named")
        self.names = self.names and tuple(unique_names([*options.names, *self.names[len(options.names) :]]))

    def _name_trailing_fields(self, layout: CsvLayout, known: Sequence[str], columns: Sequence[str]) -> tuple[str, ...]:
        """Give a key to each field after the last name of the header, and return the keys of all fields."""
        names = list(self.names)
        if not names:
            return ()
        for place in range(len(names) + 1, layout.width + layout.surplus + 1):
            name = None if columns or place > layout.width or _name_at(place) in names else _name_at(place)
            if name is not None and name in known:
                self.names += (name,)
                names.append(name)
            else:
                names.append(f"\0{place}")
                self._unnamed[names[-1]] = None if known else name
        return tuple(names)

    def _name_columns(self, layout: CsvLayout, columns: Sequence[str]) -> None:
        """Name the columns: as given, as in the header, or f0, f1 and so on."""
        name, names = self.file.name, layout.names
        check_column_names(f"{name}, line {layout.line}", [one for one in names if one])
        named = len(names)
        while named and not names[named - 1]:
            named -= 1
        if columns:
            if names and len(columns) not in (named, len(names)):
                what = f"the header is {', '.join(names)}, and not {', '.join(columns)}"
                raise DataError(f"{name}, line {layout.line}: {what}", sqlstate="22P04")
            self.names = tuple(columns)
            return
        # A header may have an empty name, as pandas writes it for the index of a data frame.
        self.names = tuple(one or _name_at(place) for place, one in enumerate(names[:named], start=1))
        if not names:
            self.names = tuple(f"f{place}" for place in range(layout.width))
        twice = next((one for at, one in enumerate(self.names) if one in self.names[:at]), None)
        if twice is not None:
            raise ProgrammingError(
                f'{name}, line {layout.line}, has the column "{twice}" twice', sqlstate="42701", hint="Rename one of them in its header."
            )

    def key_sets(self) -> Iterator[frozenset[str]]:
        """Yield the sets of keys of the JSON objects.  The file can then yield no rows.  Raises DataError, OperationalError."""
        assert isinstance(self._rows, JsonPieces), self.file.name
        return self._rows.key_sets()

    def pieces(self, wanted: Sequence[str] | None = None, *, has_others: bool = False) -> Iterator[Piece]:
        """Yield the rows.  Call this only once.

        If no names were known, a piece also has the columns with values that the header leaves without a name at its end.
        wanted: names of columns, None for all.  has_others: JSON objects may have other keys.  Raises DataError, OperationalError.
        """
        if isinstance(self._rows, JsonPieces):
            for piece in self._rows.pieces(wanted, has_others=has_others):
                yield self._with_folders(piece, wanted)
            return
        if not self.names:
            return
        read = self.names if wanted is None else [name for name in self.names if name in wanted]
        # A column carries the row count.
        read = read or self.names[:1]
        for piece in self._rows.pieces((*read, *self._unnamed)):
            for key, name in self._unnamed.items():
                column = piece.columns.pop(key)
                if not (rows := _with_values(column)):
                    continue
                if name is not None:
                    piece.columns[name] = column
                else:
                    piece.has_unnamed = True
                    piece.faults |= dict.fromkeys(rows, Fault(None, f"a value in column {key[1:]}, which has no name in the header"))
            if self._sheet is not None:
                piece.texts = frozenset(name for place, name in enumerate(self.names) if place in self._sheet.text_places)
                piece.marked_as = "a text cell, which is read as a number only with DECIMAL (--decimal)"
                piece.warnings, self._sheet.warnings = self._sheet.warnings, []
            yield self._with_folders(piece, wanted)

    def _with_folders(self, piece: Piece, wanted: Sequence[str] | None) -> Piece:
        """Add the columns from folder names such as year=2024."""
        import pyarrow as pa

        piece.may_group = self._may_group
        for name, value in self.file.folders:
            # A JSON key that no object has is a column of NULLs.
            is_missing = name not in piece.columns or (not self.names and piece.columns[name].null_count == piece.rows)
            if is_missing and (wanted is None or name in wanted):
                piece.columns[name] = pa.repeat(pa.scalar(None if value is None else value.encode(), pa.binary()), piece.rows)
        return piece


def check_column_names(where: str, names: Iterable[str]) -> None:
    """Raise DataError for a name that no column can have."""
    for name in names:
        if "\0" in name:
            hint = "If the file is text, give its ENCODING (--encoding), such as utf-16."
            raise DataError(f"{where}: the name {name[:40]!r} has a NUL character", sqlstate="22021", hint=hint)
        if not name:
            raise DataError(f"{where}: a column has an empty name", sqlstate="22000", hint="Give it a name.")


def _duckdb_names(where: str, layout: CsvLayout) -> tuple[str, ...]:
    """Name the columns as DuckDB does: by the header, else by their positions from 0, which all have the same number of digits."""
    check_column_names(where, [name for name in layout.names if name])
    names = layout.names[: layout.width + layout.surplus] or [""] * layout.width
    digits = len(str(len(names) - 1))
    return tuple(unique_names([name or f"column{at:0{digits}}" for at, name in enumerate(names)]))


def _name_at(place: int) -> str:
    """Return the name of a column that has none in the header.  place: from 1."""
    return f"column{place}"


def _with_values(column: "pa.Array") -> list[int]:
    """Return the positions of the rows in which a column has more than spaces."""
    if column.null_count == len(column):
        return []
    return [row for row, value in enumerate(column.to_pylist()) if value is not None and value.strip()]
