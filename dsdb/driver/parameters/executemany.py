"""`Cursor.executemany`: combines many rows into few statements or few round trips.

    INSERT INTO t (…) VALUES (?, …)     1,000 rows and more: as Arrow tables (`bulk_rows`)
                                        fewer: one statement with up to ROWS_MAX rows, which succeeds or fails as a whole
    other INSERT, UPDATE, DELETE        sent together (`pipelines`), and run up to the first failure, many at a time
    other statements                    one at a time

`execute` of an INSERT with a long list of VALUES also sends an Arrow table (`with_table`).

Rows are also pipelined if a column has values of different types, because a VALUES list has one type for each column.  The same happens if
the node refuses the combined statement with 0A000 or 54000 (too large), unless that has failed an open transaction.
"""

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.parameters import bulk_rows
from dsdb.driver.parameters.bad_rows import name_bad_row, of_row
from dsdb.driver.parameters.pipelines import CHUNK_ROWS, Runs, pipelines
from dsdb.driver.statement_text import InsertText, insert_of_rows, insert_text, is_pipelined
from dsdb.errors import DatabaseError, Error, ProgrammingError
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import SqlType

if TYPE_CHECKING:
    import pyarrow as pa

ROWS_MAX = 64
"""Rows of one statement.  The first time, the node plans it in some 0.5 ms for each row.  More rows would hardly make a row cheaper."""
PARAMETERS_MAX = 16_384
"""Parameters of one statement."""
_REFUSED_AS_ONE = ("0A000", "54000")
"""SQLSTATEs after which the rows are tried one by one.  The refused statement had no effect."""
_WRONG_WIDTH = "42P02"
"""SQLSTATE for a wrong number of parameters.  The driver knows the right number only for a plain INSERT; otherwise the node checks it."""


class Runner(Protocol):
    """The methods of a cursor that `run_many` uses."""

    @property
    def has_failed(self) -> bool:
        """Whether the open transaction has failed, so that it can run no more statements."""

    @property
    def runs_max(self) -> int:
        """Lists of parameters that the node accepts in one message."""

    def run_rows(self, sql: str, parameters: Sequence[Any]) -> int:
        """Run a statement that is no query.  Returns the number of affected rows."""

    def run_packed(self, sql: str, pipeline: Sequence[Runs]) -> int:
        """Run a statement once for each list of parameters.  Returns the number of affected rows."""

    def can_read(self, table: str) -> bool:
        """Return whether the user may read all columns of a table."""

    def types_of(self, query: str) -> list[SqlType]:
        """Return the types of a query's columns."""


class _Progress:
    """Sends the statements of one `executemany`, and counts what they have done."""

    def __init__(self, runner: Runner) -> None:
        self.runner = runner
        self.affected = 0
        self.rows_done = 0

    def run(self, sql: str, parameters: Sequence[Any], count: int, rows: Sequence[Sequence[Any]] = ()) -> None:
        """Run one statement that stands for `count` rows of parameters.  rows: these, unless they are converted already."""
        try:
            self.affected += self.runner.run_rows(sql, parameters)
        except Error as error:
            if error.sqlstate == _WRONG_WIDTH and len(rows) == 1:
                of_row(error, self.rows_done + 1)
            name_bad_row(error, rows, self.rows_done)
            raise
        self.rows_done += count

    def run_each(self, sql: str, rows: Iterable[Sequence[Any]]) -> None:
        """Run a statement for each row, in pipelines."""
        # The rows that were taken from the iterator after the first `rows_before`, to find a bad one among them.
        taken: list[Sequence[Any]] = []
        rows_before = self.rows_done

        def chunks() -> Iterator[list[Sequence[Any]]]:
            for chunk in _chunks(rows, CHUNK_ROWS):
                taken.extend(chunk)
                yield chunk

        try:
            for pipeline in pipelines(chunks(), self.runner.runs_max):
                self._run_pipeline(sql, pipeline)
                del taken[: self.rows_done - rows_before]
                rows_before = self.rows_done
        except Error as error:
            name_bad_row(error, taken[self.rows_done - rows_before :], self.rows_done)
            raise

    def check_width(self, rows: Sequence[Sequence[Any]], width: int) -> None:
        """Raise ProgrammingError unless each of the next rows has `width` values."""
        if set(map(len, rows)) - {width}:
            at = next(at for at, row in enumerate(rows) if len(row) != width)
            message = f"a row has {counted(len(rows[at]), 'value')}, the statement {counted(width, 'parameter')}"
            raise of_row(ProgrammingError(message, sqlstate=_WRONG_WIDTH), self.rows_done + at + 1)

    def _run_pipeline(self, sql: str, pipeline: Sequence[Runs]) -> None:
        try:
            self.affected += self.runner.run_packed(sql, pipeline)
        except Error as error:
            self.rows_done += error.rows_done or 0
            if error.sqlstate == _WRONG_WIDTH:
                of_row(error, self.rows_done + 1)
            raise
        self.rows_done += sum([runs.count for runs in pipeline])


def run_many(runner: Runner, sql: str, rows: Iterable[Sequence[Any]]) -> int:
    """Run a statement once for each list of parameters.  Returns the number of affected rows.  Sets `rows_done` of any error."""
    insert, progress = insert_text(sql), _Progress(runner)
    try:
        if insert is not None:
            iterator = iter(rows)
            while many := list(itertools.islice(iterator, bulk_rows.ROWS_MAX)):
                if len(many) < bulk_rows.ROWS_MIN or not _as_table(progress, insert, many):
                    _as_values(progress, sql, insert, many)
        elif is_pipelined(sql):
            progress.run_each(sql, rows)
        else:
            for parameters in rows:
                progress.run(sql, parameters, 1, [parameters])
    except BaseException as error:
        # Also an error of the iterator, or Ctrl-C, leaves rows done.
        vars(error)["rows_done"] = progress.rows_done
        raise
    return progress.affected


def with_table(runner: Runner, sql: str, parameters: Sequence[Any]) -> tuple[str, Sequence[Any]]:
    """Return an INSERT with a long list of VALUES, and its parameters, as an INSERT of a table.  Other statements stay as they are.

    A node parses and plans such a list in some 2 ms for each row.
    """
    insert = insert_of_rows(sql, len(parameters))
    if insert is None or len(parameters) <= ROWS_MAX * insert.width:
        return sql, parameters
    table = bulk_rows.table_of([parameters[at : at + insert.width] for at in range(0, len(parameters), insert.width)])
    text = None if table is None else _insert_select(runner, insert, table)
    return (sql, parameters) if text is None else (text, [table])


def _as_table(progress: _Progress, insert: InsertText, rows: list[Sequence[Any]]) -> bool:
    """Insert the rows as a table.  Returns False, without an effect, if this is not possible."""
    progress.check_width(rows, insert.width)
    table = bulk_rows.table_of(rows)
    text = None if table is None else _insert_select(progress.runner, insert, table)
    if table is None or text is None:
        return False
    for part in bulk_rows.parts(table):
        progress.run(text, [part], part.num_rows)
    return True


def _insert_select(runner: Runner, insert: InsertText, table: "pa.Table") -> str | None:
    # The query for the types would fail, and with it the transaction, if the user may only insert.
    return bulk_rows.insert_select(insert, table, runner.types_of(insert.columns_query)) if runner.can_read(insert.table) else None


def _as_values(progress: _Progress, sql: str, insert: InsertText, rows: list[Sequence[Any]]) -> None:
    for chunk in _chunks(rows, min(ROWS_MAX, max(1, PARAMETERS_MAX // insert.width))):
        progress.check_width(chunk, insert.width)
        if len(chunk) == 1 or _has_mixed_column(chunk) or not _as_one(progress, insert, chunk):
            progress.run_each(sql, chunk)


def _as_one(progress: _Progress, insert: InsertText, rows: list[Sequence[Any]]) -> bool:
    """Insert rows with one statement.  Returns False if the node refuses that without an effect."""
    try:
        progress.run(insert.of_rows(len(rows)), [value for row in rows for value in row], len(rows), rows)
    except DatabaseError as error:
        if error.sqlstate not in _REFUSED_AS_ONE or progress.runner.has_failed:
            raise
        return False
    return True


def _chunks(rows: Iterable[Sequence[Any]], size: int) -> Iterator[list[Sequence[Any]]]:
    """Yield the rows in chunks of `size`.  The rest comes in powers of two, so that the node plans few different statements."""
    iterator = iter(rows)
    while chunk := list(itertools.islice(iterator, size)):
        while len(chunk) < size and chunk:
            part = 1 << (len(chunk).bit_length() - 1)
            yield chunk[:part]
            chunk = chunk[part:]
        if chunk:
            yield chunk


def _has_mixed_column(chunk: list[Sequence[Any]]) -> bool:
    """Return whether a column has values of different types."""
    return any(len(set(map(type, column)) - {type(None)}) > 1 for column in zip(*chunk))
