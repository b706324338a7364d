"""Writes the results of `dsdb sql`: tables for people, csv, json and markdown for pipes, Arrow and Parquet for programs.

Each format writes a chunk of rows as it arrives, so a result of any size takes bounded memory.
Text formats write values as PostgreSQL does.  json has numbers, booleans, arrays and JSON as such, and other values as that text.
"""

import contextlib
import io
import itertools
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import IO, TYPE_CHECKING, Any, NamedTuple, Protocol

import msgspec

from dsdb.files.client_columns import for_clients, spooled_for_scales
from dsdb.files.unique_names import unique_names
from dsdb.files.writing import ArrowWriter, ParquetFileWriter, RowWriter, json_value
from dsdb.protocol.messages import Column
from dsdb.sql.types.sql_type import NUMERIC, TEXT
from dsdb.sql.types.text_format import format_text

if TYPE_CHECKING:
    import pyarrow as pa

FORMATS = ("table", "csv", "json", "arrow", "parquet", "markdown", "unaligned")
TABLE_ROWS = 1_000
"""Rows of one page of a table.  Each page has column widths of its own."""
READABLE_CHARS = 10
"""A cell is readable if its lines are at least this long.  Rows with too many columns for that are written one column a line."""
FOLDED_ROWS_MAX = 100
"""Larger tables are not folded to the width of the terminal, which takes a millisecond a row."""
_MARKUP = re.compile(r"[\\|<>*`~\[\]$]|&(?=#?\w+;)|(?<![^\W_])_|_(?![^\W_])")
"""Characters that Markdown could take for markup or HTML.  An underscore within a word is none."""
_CSV_SPECIAL = re.compile(r'[",\r\n]')
_LINE_END = re.compile(r"\r\n?|\n")

FIRST_ROWS = 20
LAST_ROWS = 10
SHORT_ROWS_MAX = FIRST_ROWS + LAST_ROWS
CELL_CHARS_MAX = 40
GAP = "…"

PLAN_COLUMN = "QUERY PLAN"
BAR_CELLS = 12
_NODE_TIME = re.compile(r"\(actual time=[\d.]+\.\.(\d+\.\d+) rows=\d+ loops=(\d+)\)$")
_STAGE_TIME = re.compile(r"^ +(?:actual|node \d+): .*?\bin (\d+\.\d+) ms")
_EIGHTHS = " ▏▎▍▌▋▊▉"

USUAL = "less"
LESS_OPTIONS = "FRSX"
"""For `less`: end at once if all fits, pass colours on, do not fold lines, and leave the screen as it is."""


class Chunks(Protocol):
    """A result, as the formats need it."""

    @property
    def columns(self) -> Sequence[Column]:
        """Its columns."""

    def rows(self) -> Iterator[list[tuple[Any, ...]]]:
        """Its rows, as datums, in chunks."""

    def batches(self) -> Iterator["pa.RecordBatch"]:
        """Its rows as record batches."""


class TableView(msgspec.Struct):
    """How tables are shown."""

    null: str = ""
    """Text for NULL."""
    is_paged: bool = True
    """Whether long results go to the pager."""
    is_short: bool = False
    """Whether only the first and last rows are shown, and the columns that fit."""
    expands_wide: bool = False
    """Whether rows are shown as lists if their table is wider than the terminal."""
    has_only_rows: bool = False
    """Whether the names of the columns and the number of rows are left out."""
    separator: str = "|"
    """Between the fields of the format unaligned."""


class FormatError(Exception):
    """The format cannot hold this result."""


_PLAIN = TableView()


def write_table(result: Chunks, out: IO[str], *, is_terminal: bool, view: TableView = _PLAIN) -> int:
    """Write aligned columns, or a query plan in colour on a terminal; return the number of rows."""
    is_terminal = is_terminal and not view.has_only_rows
    if is_terminal and [column.name for column in result.columns] == [PLAN_COLUMN]:
        lines = [str(row[0]) for chunk in result.rows() for row in chunk]
        write_plan(lines, out)
        return len(lines)
    pages = _pages(result.rows())
    first = next(pages, [])
    if is_terminal and view.expands_wide and _is_wide(result.columns, first, view.null):
        return _write_lists(result.columns, itertools.chain([first], pages), out, view)
    if is_terminal and len(first) <= (SHORT_ROWS_MAX if view.is_short else FOLDED_ROWS_MAX):
        texts = [_texts(row, result.columns, null=view.null) for row in first]
        is_foldable = _is_foldable(result.columns, texts, shutil.get_terminal_size().columns)
        if view.is_short and not is_foldable:
            return _write_short(result.columns, iter(texts), out)
        if is_foldable:
            _write_rich(result.columns, texts, out)
        else:
            _write_records(result.columns, texts, out, 1)
        return _write_total(len(first), out)
    if is_terminal and view.is_short:
        rows = (row for page in itertools.chain([first], pages) for row in page)
        return _write_short(result.columns, (_texts(row, result.columns, null=view.null) for row in rows), out)

    def write(to: IO[str]) -> int:
        total = 0
        for page in itertools.chain([first], pages):
            total += len(page)
            _write_aligned(result.columns, [_texts(row, result.columns, null=view.null) for row in page], to, view)
        return _write_total(total, to, view)

    command = pager_command() if is_terminal and view.is_paged else []
    return write_paged(command, write) if command else write(out)


def _write_total(rows: int, out: IO[str], view: TableView = _PLAIN) -> int:
    out.write("\n" if view.has_only_rows else f"({rows} row{'' if rows == 1 else 's'})\n\n")
    return rows


def _write_short(all_columns: Sequence[Column], rows: Iterator[list[str]], out: IO[str]) -> int:
    names = [column.name for column in all_columns]
    short = shorten(names, rows, shutil.get_terminal_size().columns)
    if short.rows_left_out:
        short.rows.insert(-LAST_ROWS, [GAP] * len(names))
    columns = with_gaps(short, len(names), all_columns, Column(GAP, TEXT))
    _write_aligned(columns, [with_gaps(short, len(names), row, GAP) for row in short.rows], out)
    hidden = [f"{short.rows_left_out} of them" if short.rows_left_out else "", _counted(len(names) - len(short.columns), "column")]
    missing = " and ".join(filter(None, hidden))
    out.write(f"({_counted(short.rows_total, 'row') or '0 rows'}{f', {missing} not shown' if missing else ''})\n\n")
    return short.rows_total


def _counted(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}" if number else ""


def write_expanded(result: Chunks, out: IO[str], view: TableView = _PLAIN) -> int:
    """Write each row as a list of its columns."""
    return _write_lists(result.columns, result.rows(), out, view)


def _write_lists(columns: Sequence[Column], chunks: Iterable[list[tuple[Any, ...]]], out: IO[str], view: TableView) -> int:
    total = 0
    for chunk in chunks:
        _write_records(columns, [_texts(row, columns, null=view.null) for row in chunk], out, total + 1, view)
        total += len(chunk)
    return _write_total(total, out, view)


def _write_records(columns: Sequence[Column], rows: Sequence[Sequence[str]], out: IO[str], first: int, view: TableView = _PLAIN) -> None:
    width = max((len(column.name) for column in columns), default=0)
    for number, row in enumerate(rows, start=first):
        if not view.has_only_rows:
            out.write(f"-[ RECORD {number} ]\n")
        elif number > 1:
            out.write("-" * width + "-+--\n")
        for column, text in zip(columns, row):
            out.write(f"{column.name:<{width}} | {text}\n")


def _is_wide(columns: Sequence[Column], rows: Sequence[tuple[Any, ...]], null: str) -> bool:
    """Tell whether a table with rows is wider than the terminal."""
    widths = _widths(columns, [_texts(row, columns, null=null) for row in rows])
    return bool(rows) and sum(widths) + len(" | ") * len(widths) - 1 > shutil.get_terminal_size().columns


def _widths(columns: Sequence[Column], rows: Sequence[Sequence[str]]) -> list[int]:
    from rich.cells import cell_len

    widths = [cell_len(column.name) for column in columns]
    for row in rows:
        for at, cell in enumerate(row):
            widths[at] = max(widths[at], *map(cell_len, cell.split("\n")))
    return widths


def _is_foldable(columns: Sequence[Column], rows: Sequence[Sequence[str]], width: int) -> bool:
    """Tell whether a table stays readable when its cells are folded to a terminal's width."""
    needed = 0
    for at, column in enumerate(columns):
        longest = max((len(row[at]) for row in rows), default=0)
        needed += max(len(column.name), min(longest, READABLE_CHARS)) + 2
    return needed <= width


def write_unaligned(result: Chunks, out: IO[str], view: TableView, *, is_expanded: bool) -> None:
    """Write fields between separators, without padding or quotes.  is_expanded: a line for each field, after its name."""
    names, total = [column.name for column in result.columns], 0
    has_header = not (view.has_only_rows or is_expanded)
    if has_header:
        out.write(view.separator.join(names) + "\n")
    for total, row in enumerate(itertools.chain.from_iterable(result.rows()), 1):
        texts = _texts(row, result.columns, null=view.null)
        if is_expanded:
            out.write(("\n" if total > 1 else "") + "".join(f"{name}{view.separator}{text}\n" for name, text in zip(names, texts)))
        else:
            out.write(view.separator.join(texts) + "\n")
    if has_header:
        out.write(f"({_counted(total, 'row') or '0 rows'})\n")


def write_csv(result: Chunks, out: IO[str], *, has_header: bool = True) -> int:
    """Write CSV; NULL is an empty field."""
    if has_header:
        out.write(_csv_row([column.name for column in result.columns]))
    total = 0
    for chunk in result.rows():
        total += len(chunk)
        out.writelines(_csv_row(_texts(row, result.columns, null="")) for row in chunk)
    return total


def write_json(result: Chunks, out: IO[str]) -> int:
    """Write an array of objects, one a line."""
    names = [json.dumps(name, ensure_ascii=False) for name in unique_names([column.name for column in result.columns])]
    total = 0
    out.write("[")
    for chunk in result.rows():
        for row in chunk:
            out.write("\n" if not total else ",\n")
            total += 1
            values = [json_value(value, column.type, is_read_back=False) for value, column in zip(row, result.columns)]
            out.write("{" + ", ".join([f"{name}: {value}" for name, value in zip(names, values)]) + "}")
    out.write("\n]\n" if total else "]\n")
    return total


def write_markdown(result: Chunks, out: IO[str]) -> int:
    """Write a Markdown table."""
    out.write(_markdown_row([column.name for column in result.columns]))
    out.write(_markdown_row(["---:" if column.type.is_numeric else "---" for column in result.columns]))
    total = 0
    for chunk in result.rows():
        total += len(chunk)
        for row in chunk:
            out.write(_markdown_row(_texts(row, result.columns, null="")))
    return total


def write_arrow(result: Chunks, out: IO[bytes], schema: "pa.Schema") -> int:
    """Write an Arrow IPC stream.  Raises DataError."""
    with _typed_batches(result, schema) as (schema, batches):
        return _write_batches(ArrowWriter(_Sink(out), schema), batches)


def write_parquet(result: Chunks, out: IO[bytes], schema: "pa.Schema") -> int:
    """Write a Parquet file.  Raises DataError."""
    with _typed_batches(result, schema) as (schema, batches), contextlib.closing(ParquetFileWriter(_Sink(out), schema)) as writer:
        return _write_batches(writer, batches)


@contextlib.contextmanager
def _typed_batches(result: Chunks, schema: "pa.Schema") -> "Iterator[tuple[pa.Schema, Iterator[pa.RecordBatch]]]":
    """Convert to the types for clients.  A DECIMAL stays as the node sends it, unless its expression had a precision."""
    columns = [Column(each.name, TEXT) if _stays_as_sent(each) else each for each in result.columns]
    with spooled_for_scales(columns, schema, result.batches()) as batches:
        yield for_clients(columns, schema, batches)


def _stays_as_sent(column: Column) -> bool:
    return column.type.plain == NUMERIC and (column.arrow_decimal is None or column.arrow_decimal.precision is None)


def _write_batches(writer: RowWriter, batches: "Iterator[pa.RecordBatch]") -> int:
    total = 0
    for batch in batches:
        writer.write(batch)
        total += batch.num_rows
    writer.finish()
    return total


TEXT_WRITERS: dict[str, Callable[[Chunks, IO[str]], int]] = {"csv": write_csv, "json": write_json, "markdown": write_markdown}
BINARY_WRITERS = {"arrow": write_arrow, "parquet": write_parquet}


class _Sink(io.RawIOBase):
    """Counts bytes: Parquet asks for the position, which pipes do not know."""

    def __init__(self, out: IO[bytes]) -> None:
        self._out = out
        self._at = 0

    def writable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._at

    def write(self, data: Any) -> int:
        size = memoryview(data).nbytes
        self._out.write(data)
        self._at += size
        return size

    def flush(self) -> None:
        # The garbage collector also calls this, perhaps after the file was closed.
        if not self._out.closed:
            self._out.flush()


def _pages(chunks: Iterable[list[tuple[Any, ...]]]) -> Iterator[list[tuple[Any, ...]]]:
    page: list[tuple[Any, ...]] = []
    for chunk in chunks:
        page += chunk
        while len(page) > TABLE_ROWS:
            yield page[:TABLE_ROWS]
            page = page[TABLE_ROWS:]
    if page:
        yield page


def _texts(row: tuple[Any, ...], columns: Sequence[Column], *, null: str) -> list[str]:
    return [null if value is None else format_text(value, column.type) for value, column in zip(row, columns)]


def _csv_row(cells: Sequence[str]) -> str:
    """Return a line of CSV.  A single empty cell has quotes, because readers skip empty lines."""
    fields = ['"' + cell.replace('"', '""') + '"' if _CSV_SPECIAL.search(cell) else cell for cell in cells]
    return (",".join(fields) or '""') + "\n"


def _markdown_row(cells: Sequence[str]) -> str:
    escaped = [_LINE_END.sub("<br>", _MARKUP.sub(r"\\\g<0>", cell)) for cell in cells]
    return "| " + " | ".join(escaped) + " |\n"


def _write_aligned(columns: Sequence[Column], rows: Sequence[Sequence[str]], out: IO[str], view: TableView = _PLAIN) -> None:
    from rich.cells import cell_len

    lines = [[cell.split("\n") for cell in row] for row in rows]
    widths = _widths(columns, rows)

    def padded(text: str, at: int) -> str:
        space = " " * (widths[at] - cell_len(text))
        return space + text if columns[at].type.is_numeric else text + space

    def centred(text: str, at: int) -> str:
        space = widths[at] - cell_len(text)
        return " " * (space // 2) + text + " " * (space - space // 2)

    if not view.has_only_rows:
        out.write((" " + " | ".join(centred(column.name, at) for at, column in enumerate(columns))).rstrip() + "\n")
        out.write("-" + "-+-".join("-" * width for width in widths) + "-\n")
    for row in lines:
        for line in range(max((len(cell) for cell in row), default=1)):
            cells = [padded(cell[line] if line < len(cell) else "", at) for at, cell in enumerate(row)]
            out.write((" " + " | ".join(cells)).rstrip() + "\n")


def _write_rich(columns: Sequence[Column], rows: Sequence[Sequence[str]], out: IO[str]) -> None:
    from rich import box
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    table = Table(box=box.SIMPLE_HEAD, pad_edge=False)
    for column in columns:
        table.add_column(Text(column.name), justify="right" if column.type.is_numeric else "left", overflow="fold")
    for row in rows:
        table.add_row(*(Text(cell) for cell in row))
    Console(file=out).print(table)


class ShortView(NamedTuple):
    """The rows to show, of which `rows_left_out` are missing before the last `LAST_ROWS`, and the columns to show, by number.

     id | name  | …  | total
    ----+-------+----+-------
      1 | ada   | …  |  3.50
      … | …     | …  |     …
     99 | grace | …  |  1.25
    (99 rows, 95 of them and 7 columns not shown)
    """

    rows: list[list[str]]
    rows_total: int
    rows_left_out: int
    columns: list[int]


def shorten(names: Sequence[str], rows: Iterator[list[str]], width: int) -> ShortView:
    """Read all rows, and keep those that are shown."""
    first = [list(map(_cut, row)) for row in itertools.islice(rows, FIRST_ROWS)]
    last: deque[list[str]] = deque(maxlen=LAST_ROWS)
    total = len(first)
    for row in rows:
        total += 1
        last.append(row)
    shown = first + [list(map(_cut, row)) for row in last]
    return ShortView(shown, total, total - len(shown), _fitting(names, shown, width))


def _cut(text: str) -> str:
    text = text.replace("\n", "⏎")
    return text if len(text) <= CELL_CHARS_MAX else text[: CELL_CHARS_MAX - 1] + GAP


def _fitting(names: Sequence[str], rows: list[list[str]], width: int) -> list[int]:
    """Choose columns from both ends, as results often end with what their user computed."""
    widths = [max([len(name), *(len(row[at]) for row in rows)]) + 3 for at, name in enumerate(names)]
    if sum(widths) <= width or len(widths) <= 2:
        return list(range(len(widths)))
    left, right, free = 0, len(widths), width - len(GAP) - 3
    while left < right:
        at = left if left <= len(widths) - right else right - 1
        free -= widths[at]
        if free < 0 and at:
            break
        left, right = (left + 1, right) if at == left else (left, right - 1)
    return [*range(left), *range(right, len(widths))]


def with_gaps(shortened: ShortView, columns: int, cells: Sequence[Any], gap: Any) -> list[Any]:
    """Return the shown items of a row or of the columns, with `gap` where columns are missing."""
    found = [cells[at] for at in shortened.columns]
    if len(found) < columns:
        found.insert(next((n for n, at in enumerate(shortened.columns) if n != at), len(found)), gap)
    return found


def write_plan(lines: Sequence[str], out: IO[str]) -> None:
    """Write the lines of EXPLAIN.

    Sort (actual time=20.100..21.000 rows=9 loops=1) ████████████
      Sort Key: age
      ->  Seq Scan on users (actual time=0.210..12.000 rows=9 loops=1) ██████▊

    A bar's length is the part of the longest time; what takes half of it or more is red.
    """
    from rich.console import Console
    from rich.text import Text

    console, longest = Console(file=out), max(map(_milliseconds, lines), default=0.0)
    for number, line in enumerate(lines):
        is_node = number == 0 or line.lstrip().startswith("->")
        text = Text(line, style="bold" if is_node else "cyan" if line.lstrip().startswith("SELECT ") else "")
        if spent := _milliseconds(line):
            text.append(f" {bar(spent / longest)}", style="red" if spent * 2 >= longest else "green")
        console.print(text, soft_wrap=True)


def bar(share: float) -> str:
    """Draw a share from 0 to 1 as a bar, of an eighth of a cell at least."""
    eighths = max(round(share * BAR_CELLS * 8), 1)
    return "█" * (eighths // 8) + _EIGHTHS[eighths % 8].strip()


def _milliseconds(line: str) -> float:
    """Return the time of a node in all its runs, or that of a stage."""
    if found := _NODE_TIME.search(line):
        return float(found[1]) * int(found[2])
    return float(found[1]) if (found := _STAGE_TIME.search(line)) else 0.0


def pager_command() -> list[str]:
    """Return the pager's command line, empty if there is none."""
    for name in ("DSDB_PAGER", "PAGER"):
        if name in os.environ:
            return shlex.split(os.environ[name])
    return [USUAL] if shutil.which(USUAL) else []


def write_paged(command: list[str], write: Callable[[IO[str]], int]) -> int:
    """Have something written to a pager, and wait until its user leaves it; give what `write` gives, -1 if the user left before its end.

    Raises OSError if the pager does not start.
    """
    pager = subprocess.Popen(command, stdin=subprocess.PIPE, text=True, env={"LESS": LESS_OPTIONS, **os.environ})
    assert pager.stdin is not None
    # While the pager runs, only it reacts to Ctrl-C.
    before = signal.signal(signal.SIGINT, signal.SIG_IGN)
    try:
        written = write(pager.stdin)
        pager.stdin.close()
    except BrokenPipeError:
        written = -1
    finally:
        _close_quietly(pager.stdin)
        pager.wait()
        signal.signal(signal.SIGINT, before)
    return written


def _close_quietly(stream: IO[str]) -> None:
    try:
        stream.close()
    except BrokenPipeError:
        pass  # the user left the pager, so the rest of the output is dropped
