"""Resumable imports: IMPORT INTO, and COPY … FROM (RESUMABLE).  Running the same statement again continues after an interruption.

    IMPORT INTO t BEGIN 'files' ─▶ rows received ─▶ COPY … (IMPORT n, AFTER rows): one part, one commit ─▶ … ─▶ FINISH ─▶ FORGET
                                        ▲                                    │
                                        └────── the connection broke ────────┘

Invariants:
- Positions are row numbers in the source, which returns the same rows each time that it reads the same files.
- If the answer to a part was lost, the client asks the node whether the part arrived.  So each row is inserted once.
- The rows become visible in the table at FINISH, all at once.
"""

import hashlib
import json
import time
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import AbstractContextManager, closing, nullcontext
from typing import TYPE_CHECKING, Any, Protocol

from dsdb.driver.giving import Given, Source
from dsdb.driver.io import Backoff, is_overload
from dsdb.driver.results import Answer, Inline
from dsdb.errors import DatabaseError, DataError, OperationalError, ProgrammingError, SessionStateLost
from dsdb.files.options import FileOptions
from dsdb.large_imports import deferrable_imports
from dsdb.sql.text.plurals import counted

with deferrable_imports():
    from dsdb.files.locations import Location, unreachable

if TYPE_CHECKING:
    import pyarrow as pa

    from dsdb.sql.rows.client_tables import Columns


PART_BYTES = 32 << 20
"""Size of a part, which is one commit.  After an interruption up to one part is sent again.  Two parts are in memory."""
RETRY_S = 60.0
"""Time for retries of a step after its first failure."""
_PAUSE_S = 0.2
_PASSING = ("08", "40", "57P", "53300")
"""SQLSTATEs, or their first characters, of errors that may be temporary."""


class ImportConnection(Protocol):
    """The methods of a connection that a resumable import uses."""

    @property
    def autocommit(self) -> bool:
        """Whether each statement commits on its own."""

    @property
    def in_transaction(self) -> bool:
        """Whether a transaction is open."""

    def run_statement(self, sql: str, parameters: Sequence[Any], given: Sequence[Given] = ()) -> Answer:
        """Run a statement."""

    def transaction(self) -> AbstractContextManager[object]:
        """Return a context manager for a transaction."""

    def pause(self, seconds: float) -> None:
        """Wait before another attempt."""


def committing(connection: ImportConnection) -> AbstractContextManager[object]:
    """Return a context manager whose statement is committed at the end, also without autocommit."""
    return nullcontext() if connection.autocommit else connection.transaction()


class Part:
    """Some rows of a source, in memory, so that they can be sent again.  Implements `dsdb.driver.giving.Source`."""

    is_rereadable = True

    def __init__(self, source: Source, batches: "list[pa.RecordBatch]") -> None:
        self.what = source.what
        self.warnings = source.warnings
        self.columns: Columns = source.columns
        self.rows_sent = 0
        self.rows = sum(batch.num_rows for batch in batches)
        self._batches = batches

    def pieces(self) -> "Iterator[pa.RecordBatch]":
        """Yield the rows."""
        self.rows_sent = 0
        for batch in self._batches:
            yield batch
            self.rows_sent += batch.num_rows


class ResumableImport:
    """A resumable import.  rows: number of rows that the node has received.  is_done: whether they are in the table."""

    def __init__(
        self, connection: ImportConnection, table: str, files: Sequence[Location], options: FileOptions, columns: Sequence[str]
    ) -> None:
        """Begin an import, or find the interrupted one for the same files.  table: as written in SQL.  Raises DatabaseError."""
        if connection.in_transaction:
            hint = "Commit first, or copy without RESUMABLE."
            raise ProgrammingError("a resumable import commits by itself, in parts", sqlstate="25001", hint=hint)
        self._connection = connection
        self._table = table
        self._label = _label_of(files, options, columns).replace("'", "''")
        self.job_id, self.rows, self.is_done = self._retry(lambda _: self._found())

    def run(self, source: Source, text: str, skipped: int, progress: Callable[[int], None] | None = None) -> int:
        """Send the remaining rows, and make all rows visible in the table.  Returns their number.

        text: the COPY statement for the source's rows.  skipped: number of received rows that the source leaves out.  Raises DatabaseError.
        """
        try:
            with closing(_read_ahead(_parts(source, skipped, self.rows))) as parts:
                for part in parts:
                    self._send_part(part, text, progress)
            self._retry(lambda _: self._ran(f"IMPORT INTO {self._table} FINISH {self.job_id}"))
        except DatabaseError as error:
            come = "1 row has come" if self.rows == 1 else f"{self.rows} rows have come"
            hint = f"{come}: the same again goes on behind them. CANCEL JOB {self.job_id} gives them up."
            error.hint = hint if error.hint is None else f"{error.hint} {hint}"
            raise
        return self.end()

    def end(self) -> int:
        """Make the node forget a finished import.  Returns the number of rows."""
        # If this fails, the node lists the finished import for a day, which does no harm.
        try:
            self._retry(lambda _: self._ran(f"IMPORT INTO {self._table} FORGET {self.job_id}"))
        except SessionStateLost as error:
            error.detail = "The import is complete."
            raise
        except DatabaseError:
            pass
        return self.rows

    def _found(self) -> tuple[int, int, bool]:
        with committing(self._connection):
            result = self._connection.run_statement(f"IMPORT INTO {self._table} BEGIN '{self._label}'", ()).next_result()
        assert isinstance(result, Inline), result
        [(job_id, rows, state)] = result.rows
        return job_id, rows, state == "done"

    def _ran(self, text: str, *given: Given) -> None:
        with committing(self._connection):
            self._connection.run_statement(text, (), given).next_result()

    def _send_part(self, part: Part, text: str, progress: Callable[[int], None] | None) -> None:
        before = self.rows
        part_progress = None if progress is None else lambda rows: progress(before + rows)

        def send(is_again: bool) -> None:
            try:
                self._ran(f"{text} (IMPORT {self.job_id}, AFTER {before})", Given(part, progress=part_progress))
            except OperationalError as error:
                # The import is at another position.  If this is a retry, the part may have arrived although its answer was lost.
                if not is_again or error.sqlstate != "55000" or self._found()[:2] != (self.job_id, before + part.rows):
                    raise

        self._retry(send)
        self.rows += part.rows

    def _retry[T](self, step: Callable[[bool], T]) -> T:
        """Run a step, and retry it after temporary errors.  step: called with whether this is a retry."""
        failed_at: float | None = None
        backoff = Backoff(_PAUSE_S)
        while True:
            try:
                return step(failed_at is not None)
            except SessionStateLost:
                raise
            except DatabaseError as error:
                failed_at = failed_at or time.monotonic()
                if not ((error.sqlstate or "").startswith(_PASSING) or is_overload(error)) or time.monotonic() - failed_at > RETRY_S:
                    raise
            self._connection.pause(backoff.fail())


def _parts(source: Source, position: int, received: int) -> Iterator[Part]:
    """Yield the rows that the node has not received.  position: number of the source's first row.  received: number of received rows."""
    waiting: list[pa.RecordBatch] = []
    size = 0
    for piece in source.pieces():
        rest = piece.slice(min(max(0, received - position), piece.num_rows))
        position += piece.num_rows
        if rest.num_rows:
            waiting.append(rest)
            size += rest.nbytes
        if size >= PART_BYTES:
            yield Part(source, waiting)
            waiting, size = [], 0
    if waiting:
        yield Part(source, waiting)
    if position < received:
        message = f"{source.what} gave {counted(position, 'row')}, and the import has {received}: was it changed meanwhile?"
        raise DataError(message, sqlstate="22000")


def _read_ahead(parts: Iterator[Part]) -> Generator[Part]:
    """Read each part in a thread while the previous one is sent.  An error in a part is raised when that part is due."""
    # This module cannot be imported once the main thread has ended, and other threads may still connect then.
    from concurrent.futures import ThreadPoolExecutor

    with ThreadPoolExecutor(1, thread_name_prefix="dsdb-read") as reader:
        following = reader.submit(next, parts, None)
        while (part := following.result()) is not None:
            following = reader.submit(next, parts, None)
            yield part


def _label_of(files: Sequence[Location], options: FileOptions, columns: Sequence[str]) -> str:
    """Return a label of the rows.  It is the same for the same unchanged files, read with the same options."""
    # Earlier versions lacked two options, and those of queries, which begin with `names`.  Their interrupted imports must be found too.
    of_imports = str(options).rpartition(", names=(")[0] + ")"
    found: list[object] = [of_imports.replace(", sheet=None, ignores_extra=False", ""), list(columns)]
    for file in files:
        try:
            info = file.system.get_file_info(file.path)
        except OSError as error:
            raise unreachable(file.name, error) from None
        found.append([file.name, info.size, info.mtime_ns])
    digest = hashlib.sha256(json.dumps(found).encode()).hexdigest()[:32]
    more = f" and {len(files) - 1} more" if len(files) > 1 else ""
    return f"{files[0].name[-200:]}{more}, {digest}"
