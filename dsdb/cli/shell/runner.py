"""Runs the shell's statements and writes their results.  Ctrl-C cancels the running one."""

import contextlib
import itertools
import re
import signal
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from types import FrameType
from typing import IO, TYPE_CHECKING, Any, cast

import msgspec

from dsdb.cli.password_prompt import connect
from dsdb.cli.row_progress import status_line
from dsdb.cli.shell.conditionals import Conditionals
from dsdb.cli.shell.query_progress import QueryProgress
from dsdb.cli.shell.result_formats import (
    BINARY_WRITERS,
    TEXT_WRITERS,
    FormatError,
    TableView,
    write_csv,
    write_expanded,
    write_table,
    write_unaligned,
)
from dsdb.cli.shell.script_text import ScriptLines
from dsdb.cli.shell.statement_text import BackslashCommand, QuitShell, StatementSplitter, describe_error, is_farewell
from dsdb.driver.connection import Connection
from dsdb.driver.copying import is_copy, read_copy, run_copy
from dsdb.driver.results import Inline, Streamed
from dsdb.driver.statement_text import first_word
from dsdb.driver.target import Target
from dsdb.errors import Error, ProgrammingError, SessionStateLost
from dsdb.protocol.datums import row_datums
from dsdb.protocol.messages import Column
from dsdb.sql.text.scanner import MASKED_STRING, substituted, written
from dsdb.sql.types.text_format import format_text

if TYPE_CHECKING:
    import pyarrow as pa

_USE = re.compile(rf"""::|:(?:[A-Za-z_]\w*|\{{\?\w+\}}|{MASKED_STRING}|"#+")""")
"""In a masked text: a cast, which stays as it is, or the use of a variable."""


class ResultChunks:
    """A result of the driver, as chunks of rows or as record batches."""

    def __init__(self, result: Inline | Streamed) -> None:
        self._result = result

    @property
    def columns(self) -> Sequence[Column]:
        """Its columns."""
        return self._result.shape.columns

    def rows(self) -> Iterator[list[tuple[Any, ...]]]:
        """Its rows, as datums."""
        result = self._result
        if isinstance(result, Inline):
            yield row_datums(self.columns, result.rows)
            return
        from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch

        columns = [ResultColumn(column.name, column.type) for column in self.columns]
        while (batch := result.next_batch()) is not None:
            yield rows_of_batch(batch, columns)

    def texts(self) -> Iterator[list[str | None]]:
        """Its rows, with each value as text or None."""
        for row in itertools.chain.from_iterable(self.rows()):
            yield [None if value is None else format_text(value, column.type) for value, column in zip(row, self.columns)]

    def batches(self) -> Iterator["pa.RecordBatch"]:
        """Its rows as record batches."""
        result = self._result
        if isinstance(result, Streamed):
            while (batch := result.next_batch()) is not None:
                yield batch
            return
        from dsdb.sql.rows.result_columns import ResultColumn, batch_of_rows

        columns = [ResultColumn(column.name, column.type) for column in self.columns]
        yield batch_of_rows(row_datums(self.columns, result.rows), columns)

    def schema(self) -> "pa.Schema":
        """Its schema."""
        from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema

        return arrow_schema([ResultColumn(column.name, column.type) for column in self.columns])


class PrintingStopped(Exception):
    """The user has pressed Ctrl-C while rows were written."""


class StoppableOutput:
    """A terminal that takes no more output after Ctrl-C: many rows may have arrived already."""

    def __init__(self, out: IO[str]) -> None:
        self._out = out
        self.is_stopped = False

    def write(self, text: str) -> int:
        """Write.  Raises PrintingStopped."""
        if self.is_stopped:
            raise PrintingStopped
        return self._out.write(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._out, name)


class Shell:
    """Runs statements and writes their results.

    is_timing: say how long each took; is_expanded: write rows as lists; was_binary_written: arrow and parquet take one result only.
    """

    def __init__(self, target: Target, *, output_format: str, out: IO[str], err: IO[str]) -> None:
        # Each statement commits at once, unless the user has typed BEGIN.
        self.target = msgspec.structs.replace(target, autocommit=True)
        self.connection: Connection = connect(self.target)
        self.output_format = output_format
        self.out = out
        self.err = err
        self.is_terminal = out.isatty()
        self._terminal = StoppableOutput(out)
        self._progress = QueryProgress(err)
        self.is_timing = False
        self.is_expanded = False
        # Grows when a statement may have changed tables, so that completion asks for their names again.
        self.catalog_changes = 0
        self._was_binary_written = False
        self.variables: dict[str, str] = {}
        """Set by \\set, used as :name."""
        self.begun_statement = ""
        """The incomplete statement before a backslash command.  A command that uses it empties it."""
        self.last_statement = ""
        self.is_prompting = False
        """Whether a user types the statements."""
        self.unfinished = ""
        """What the user had typed before a backslash command that did not use it, to go on with."""
        self.lines: Iterator[str] = iter(())
        """The rest of the script that runs."""
        self.view = TableView()
        self.is_quiet = False
        """Whether command tags and confirmations are left out."""
        self.is_single_transaction = False
        """Whether the whole script is one transaction, as with -1."""
        self.conditionals = Conditionals()
        """Those of the script that runs, or of the prompt."""
        self.last_error: Error | None = None
        self.take_rows: Callable[[ResultChunks], None] | None = None
        """Gets the rows of results instead of the output, during \\gset and \\gexec.  May raise FormatError."""
        self._unreported: SessionStateLost | None = None
        """The error of a query whose failure the user does not see.  The next statement fails with it."""

    def close(self) -> None:
        """End the session."""
        self._progress.close()
        self.connection.close()

    def change_database(self, name: str) -> None:
        """Reconnect to another database.  Raises Error."""
        if self.is_single_transaction:
            raise ProgrammingError("\\c would roll back the transaction of -1", sqlstate="25001", hint="Name the database with -d.")
        connection = self.connection.clone(name)
        self.connection.close()
        self.target, self.connection = msgspec.structs.replace(self.target, database=name), connection
        self.catalog_changes += 1

    @contextlib.contextmanager
    def redirected(self, out: IO[str]) -> Iterator[None]:
        """Write results elsewhere for a while.  Raises OSError at its end if they cannot be written."""
        before, self.out, self.is_terminal = self.out, out, False
        try:
            yield
            out.flush()
        finally:
            self.use_output(before)

    def use_output(self, out: IO[str]) -> None:
        """Write results there from now on."""
        self.out.flush()
        self.out, self.is_terminal = out, out.isatty()

    def run(self, sql: str, lines: Iterator[str] | None = None) -> bool:
        """Run a statement and write its results; return whether it succeeded.  lines: the rest of the script, for COPY … FROM STDIN."""
        began = time.perf_counter()
        try:
            lost, self._unreported = self._unreported, None
            if lost is not None:
                raise lost
            with self._cancelling():
                if is_copy(sql):
                    self._copy(sql, lines or iter(()))
                    self._write_notices()
                    return True
                with self._showing_progress(), self._progress.watching(self.connection, sql):
                    answer = self.connection.run_statement(sql, ())
                while (result := answer.next_result()) is not None:
                    self._write_notices()
                    self._write(result)
        except PrintingStopped:
            self.out.flush()
            self.err.write("canceled\n")
            return False
        except (Error, FormatError) as error:
            self._write_notices()
            self.out.flush()
            self.last_error = error if isinstance(error, Error) else self.last_error
            position = error.position if isinstance(error, Error) else None
            place = f"{lines.place(sql, position)}: " if isinstance(lines, ScriptLines) else ""
            self.err.write(place + (describe_error(error, sql) if isinstance(error, Error) else f"ERROR: {error}") + "\n")
            self.err.flush()
            return False
        finally:
            if self.is_timing:
                self.out.write(f"Time: {(time.perf_counter() - began) * 1000:.3f} ms\n")
            self.out.flush()
        return True

    def run_together(self, text: str) -> bool:
        """Run the statements of a text in one transaction, unless they begin or end one themselves, as PostgreSQL does.

        Raises Error.  After a failure the caller must end the session, which rolls back.
        """
        splitter = StatementSplitter()
        found = [each for each in (*splitter.feed(text + "\n"), splitter.take_rest()) if each]
        statements = [each for each in found if isinstance(each, str)]
        if statements != found:
            raise ProgrammingError("-c takes either SQL or one backslash command", sqlstate="42601", hint="Use -e for both together.")
        is_implicit = False
        for sql in statements:
            if first_word(sql) in ("begin", "start"):
                is_implicit = False
            elif len(statements) > 1 and not self.connection.in_transaction:
                self.connection.execute("BEGIN")
                is_implicit = True
            if not self.run_typed(sql):
                return False
        if is_implicit:
            self.connection.commit()
        return True

    def run_lines(self, lines: Iterator[str], meta: Callable[[str], bool]) -> bool:
        """Run the statements of a text up to the first that fails; return whether all succeeded.  Raises QuitShell."""
        outer, self.lines = (self.lines, self.conditionals), lines
        # At the prompt, an \if stays open from one input to the next.
        is_script = not self.is_prompting or isinstance(lines, ScriptLines)
        if is_script:
            self.conditionals = Conditionals()
        try:
            is_done = self._run_lines(lines, meta)
            if is_done and is_script and self.conditionals.blocks:
                self.err.write("ERROR: an \\if has no \\endif\n")
                return False
            return is_done
        finally:
            self.lines, self.conditionals = outer

    def _run_lines(self, lines: Iterator[str], meta: Callable[[str], bool]) -> bool:
        splitter = StatementSplitter()
        found: str | BackslashCommand = ""
        for line in lines:
            if splitter.is_blank and is_farewell(line) and self.conditionals.is_active:
                raise QuitShell
            if splitter.is_empty and isinstance(lines, ScriptLines):
                lines.begin_statement()
            for found in splitter.feed(line):
                if isinstance(found, str):
                    is_done = self.run_typed(found, lines)
                else:
                    if self.conditionals.is_active:
                        self.begun_statement = found.statement
                    is_done = meta(found.text)
                    splitter.put_back(self.begun_statement)
                if not is_done:
                    return False
        rest = splitter.take_rest()
        if rest and isinstance(found, BackslashCommand) and self.is_prompting:
            self.unfinished = rest + "\n"
            return True
        return not rest or self.run_typed(rest, lines)

    def run_typed(self, sql: str, lines: Iterator[str] | None = None) -> bool:
        """Run a statement of the user, with the values of variables.  Commands such as \\g can repeat it."""
        if not self.conditionals.is_active:
            return True
        self.last_statement = sql
        return self.run(fill_in(sql, self.variables), lines)

    def _copy(self, sql: str, lines: Iterator[str]) -> None:
        """Run a COPY with files of this machine.  STDIN is the script behind the statement up to a line `\\.`, or standard input."""
        copy = read_copy(sql)
        self.out.flush()
        if not copy.is_from:
            pipe: IO[bytes] | None = self.out.buffer if hasattr(self.out, "buffer") else None
            rows = run_copy(self.connection, sql, pipe)
            if copy.file is None:
                return
        elif copy.file is not None:
            rows = run_copy(self.connection, sql, None)
        else:
            with tempfile.TemporaryFile() as data:
                behind = next(lines, None)
                if behind is None and sys.stdin.isatty():
                    self.err.write("Enter the rows, and \\. on a line by itself at the end.\n")
                    self.err.flush()
                source = sys.stdin if behind is None else itertools.chain([behind], lines)
                data.writelines(line.encode() for line in itertools.takewhile(lambda line: line.rstrip("\r\n") != "\\.", source))
                data.seek(0)
                rows = run_copy(self.connection, sql, data)
        self._write_tag(f"COPY {rows}")

    def _write_tag(self, tag: str) -> None:
        if tag and self.output_format in ("table", "unaligned") and not self.is_quiet:
            self.out.write(tag + "\n")

    def rows(self, sql: str) -> list[tuple[Any, ...]]:
        """Run a statement that the shell needs, and return its rows.  Raises Error."""
        return self.connection.execute(sql).fetchall()

    def column(self, sql: str, name: str) -> list[str]:
        """Run a statement that the shell needs, and return one of its columns as text.  Raises Error."""
        cursor = self.connection.execute(sql)
        at = [each[0] for each in cursor.description or ()].index(name)
        return [str(row[at]) for row in cursor]

    def ignore(self, error: Error) -> None:
        """Pass over the error of a statement that the shell can do without, but keep a loss of the session for the user."""
        if isinstance(error, SessionStateLost):
            self._unreported = error

    def _write(self, result: Inline | Streamed) -> None:
        chunks = ResultChunks(result)
        if not chunks.columns:
            self._write_tag(result.tag)
            if result.tag.split(" ")[0] in ("CREATE", "DROP", "ALTER", "TRUNCATE"):
                self.catalog_changes += 1
        elif self.take_rows is not None:
            self.take_rows(chunks)
        elif self.output_format == "unaligned":
            write_unaligned(chunks, self.out, self.view, is_expanded=self.is_expanded)
        elif self.output_format == "csv":
            write_csv(chunks, self.out, has_header=not self.view.has_only_rows)
        elif self.output_format in BINARY_WRITERS:
            self._write_binary(chunks)
        elif self.output_format in TEXT_WRITERS:
            TEXT_WRITERS[self.output_format](chunks, self.out)
        elif self.is_expanded:
            write_expanded(chunks, self.out, self.view)
        else:
            # `StoppableOutput` has all of a terminal's attributes, which its type does not say.
            out = cast(IO[str], self._terminal) if self.is_terminal else self.out
            write_table(chunks, out, is_terminal=self.is_terminal, view=self.view)

    def _write_binary(self, chunks: ResultChunks) -> None:
        if self.is_terminal:
            raise FormatError(f"{self.output_format} is not for terminals: redirect the output to a file or a pipe")
        if self._was_binary_written:
            raise FormatError(f"{self.output_format} takes one result only: give the statements one by one")
        self._was_binary_written = True
        self.out.flush()
        binary: IO[bytes] = self.out.buffer  # type: ignore[attr-defined]
        BINARY_WRITERS[self.output_format](chunks, binary, chunks.schema())
        binary.flush()

    def _write_notices(self) -> None:
        notices = self.connection.notices
        for notice in notices:
            self.err.write(f"{notice.severity}: {notice}\n")
            self.err.writelines(f"{name}: {text}\n" for name, text in (("DETAIL", notice.detail), ("HINT", notice.hint)) if text)
        notices.clear()
        while (notify := self.connection.next_notify(reads=False)) is not None:
            payload = f' with payload "{notify.payload}"' if notify.payload else ""
            self.err.write(f'Asynchronous notification "{notify.channel}"{payload} received from server process with PID {notify.pid}.\n')

    @contextlib.contextmanager
    def _showing_progress(self) -> Iterator[None]:
        with status_line(self.err) as show:
            self.connection.progress = show
            try:
                yield
            finally:
                self.connection.progress = None

    @contextlib.contextmanager
    def _cancelling(self) -> Iterator[None]:
        """Make the first Ctrl-C cancel the statement at the node, and the second one interrupt the shell."""
        if threading.current_thread() is not threading.main_thread():
            yield
            return
        before = signal.getsignal(signal.SIGINT)

        def cancel(number: int, frame: FrameType | None) -> None:
            signal.signal(signal.SIGINT, before)
            self._terminal.is_stopped = True
            # In a thread of its own: this one may be in the middle of a send.
            threading.Thread(target=self.connection.cancel, daemon=True).start()

        self._terminal.is_stopped = False
        signal.signal(signal.SIGINT, cancel)
        try:
            yield
        finally:
            signal.signal(signal.SIGINT, before)


def standard_streams() -> tuple[IO[str], IO[str]]:
    """Return standard output and error as they are now: tests replace them."""
    return sys.stdout, sys.stderr


def fill_in(sql: str, variables: dict[str, str]) -> str:
    """Replace the variables in a statement by their values.  What looks like an unknown variable stays, as in psql."""
    if ":" not in sql or not (variables or ":{?" in sql):
        return sql

    def value(found: re.Match[str]) -> str | None:
        name = written(sql, found)[1:]
        if name.startswith("{?"):
            return "TRUE" if name[2:-1] in variables else "FALSE"
        quote = name[0] if name[0] in "'\"" else ""
        text = variables.get(name[1:-1] if quote else name)
        return quote + text.replace(quote, quote * 2) + quote if quote and text is not None else text

    return substituted(_USE, sql, value)
