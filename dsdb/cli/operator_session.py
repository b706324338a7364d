"""Shared by the commands for operators: the session with the cluster, tables of rows, errors, and waits with a progress bar."""

import csv
import json
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Any

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.password_prompt import connect
from dsdb.cli.url_options import DEFAULT_URL, check_url

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection


EXIT_REFUSED, EXIT_NO_ANSWER, EXIT_INTERRUPTED = 1, 2, 130
FORMATS = ("table", "csv", "json")
TRIES = 40
"""Failed looks in a row before a command gives up.  A node may restart, and another one take over the session."""

LOOK_S = 0.5
"""Time between two looks at the progress."""
LINE_S = 5.0
"""Longest time between two lines of progress where there is no terminal."""
WHY_S = 4.0
"""After so long without progress, the reason is shown."""


def url_options[CommandT: Callable[..., object]](command: CommandT) -> CommandT:
    """Add --url and --certs-dir."""
    text = "dsdb://user@host:7432[,host:7432 …] of nodes that stay in service."
    option = click.option("--url", default=DEFAULT_URL, show_default=True, callback=check_url, help=text)
    return option(certs_dir_option(command))


def format_option[CommandT: Callable[..., object]](command: CommandT) -> CommandT:
    """Add --format."""
    text = "For people, or for programs."
    return click.option("--format", "output_format", type=click.Choice(FORMATS), default="table", show_default=True, help=text)(command)


class OperatorSession:
    """A session with the cluster; as a context manager it ends the process with a sentence when the cluster says no, or nothing.

    go_on: what to tell after Ctrl-C; it may be set while the command runs.
    """

    def __init__(self, url: str) -> None:
        self._url = url
        self._connection: Connection | None = None
        self.go_on = "Nothing was changed."

    def __enter__(self) -> "OperatorSession":
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        from dsdb.cli.shell.statement_text import describe_error
        from dsdb.errors import Error, OperationalError

        if isinstance(error, KeyboardInterrupt):
            click.echo(f"\nInterrupted. {self.go_on}", err=True)
            sys.exit(EXIT_INTERRUPTED)
        if isinstance(error, Error):
            click.echo(describe_error(error, ""), err=True)
            sys.exit(EXIT_NO_ANSWER if isinstance(error, OperationalError) else EXIT_REFUSED)
        if self._connection is not None:
            self._connection.close()

    def rows(self, statement: str, parameters: Sequence[Any] = ()) -> list[tuple[Any, ...]]:
        """Run a statement and return its rows, if any.  Raises the driver's errors."""
        if self._connection is None:
            self._connection = connect(self._url)
        with self._connection.cursor() as cursor:
            cursor.execute(statement, parameters)
            return cursor.fetchall() if cursor.description else []

    def records(self, statement: str) -> list[dict[str, Any]]:
        """Return the rows of a query, each by column name.  `SELECT *` works with nodes whose version lacks newer columns."""
        if self._connection is None:
            self._connection = connect(self._url)
        with self._connection.cursor() as cursor:
            cursor.execute(statement)
            names = [column[0] for column in cursor.description or ()]
            return [dict(zip(names, row)) for row in cursor.fetchall()]

    def take_notices(self) -> list[str]:
        """Return the notices since the last call."""
        if self._connection is None:
            return []
        found = [str(notice) for notice in self._connection.notices]
        self._connection.notices.clear()
        return found

    def wait(
        self, description: str, look: Callable[[], int], *, unit: str, why: Callable[[], str], detail: Callable[[], str] = str
    ) -> None:
        """Show how much is left until nothing is, and what delays it (`wait`).

        Some looks in a row may fail, as nodes may restart during a long wait.  Their error is the reason meanwhile.
        """
        from dsdb.errors import OperationalError

        failed, last, error_text = 0, 1, ""

        def patient() -> int:
            nonlocal failed, last, error_text
            try:
                last = look()
            except OperationalError as error:
                failed, error_text = failed + 1, str(error).partition("\n")[0]
                if failed >= TRIES:
                    raise
            else:
                failed = 0
            return last

        wait(description, patient, unit=unit, why=lambda: f"the cluster does not answer: {error_text}" if failed else why(), detail=detail)


def print_rows(columns: Sequence[str], rows: Sequence[Sequence[object]], output_format: str) -> None:
    """Print rows as a table, as CSV with a header, or as a JSON array of objects."""
    if output_format == "csv":
        writer = csv.writer(sys.stdout, lineterminator="\n")
        writer.writerow(columns)
        writer.writerows([["" if value is None else _spelled(value) for value in row] for row in rows])
    elif output_format == "json":
        click.echo(json.dumps([dict(zip(columns, row)) for row in rows], indent=1, default=str, ensure_ascii=False))
    else:
        print_table(columns, rows)


def print_table(columns: Sequence[str], rows: Sequence[Sequence[object]]) -> None:
    """Print rows as a table."""
    from rich import box
    from rich.console import Console
    from rich.table import Table
    from rich.text import Text

    table = Table(box=box.SIMPLE)
    for column in columns:
        table.add_column(column, overflow="fold")
    for row in rows:
        table.add_row(*[Text("" if value is None else _spelled(value)) for value in row])
    # A pipe is as wide as its longest line.
    Console(width=None if sys.stdout.isatty() else 10_000).print(table)


def _spelled(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return str(value)


def wait(description: str, left: Callable[[], int], *, unit: str, why: Callable[[], str], detail: Callable[[], str] = str) -> None:
    """Show how much is left until nothing is.

    left: returns how much is left; it may grow.  why: returns the reason for a wait; called after WHY_S without progress.
    detail: returns text that follows the count.
    Raises KeyboardInterrupt at Ctrl-C, and what `left` and `why` raise.
    """
    show = _bar if sys.stderr.isatty() else _lines
    show(description, _looks(left), lambda count: f"{count} {unit} left{detail()}", why)


def _looks(left: Callable[[], int]) -> Iterator[int]:
    while True:
        count = left()
        yield count
        if not count:
            return
        time.sleep(LOOK_S)


class _StallWatch:
    """Asks for the reason when there was no progress for a while."""

    def __init__(self, why: Callable[[], str]) -> None:
        self._why = why
        self._count = -1
        self._asked_at = 0.0
        self._reason = ""

    def reason(self, count: int) -> str:
        """Return the reason, or nothing."""
        now = time.monotonic()
        if count != self._count:
            self._count, self._asked_at, self._reason = count, now, ""
        elif count and now - self._asked_at >= WHY_S:
            self._asked_at = now
            self._reason = self._why()
        return self._reason


def _bar(description: str, looks: Iterator[int], text_of: Callable[[int], str], why: Callable[[], str]) -> None:
    from rich.console import Console, Group
    from rich.live import Live
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn
    from rich.text import Text

    columns = (TextColumn("{task.description}"), BarColumn(), TextColumn("{task.fields[left]}"), TimeElapsedColumn())
    patience = _StallWatch(why)
    console = Console(stderr=True)
    progress = Progress(*columns, console=console)
    task = progress.add_task(description, total=None, left="")
    with Live(progress, console=console, transient=True) as live:
        most = 0
        for count in looks:
            most = max(most, count)
            progress.update(task, total=max(most, 1), completed=most - count, left=text_of(count))
            # The reason has lines of its own, because the line of the bar would cut it off.
            reason = patience.reason(count)
            live.update(Group(progress, Text(reason)) if reason else progress, refresh=True)


def _lines(description: str, looks: Iterator[int], text_of: Callable[[int], str], why: Callable[[], str]) -> None:
    said, said_at = -1, 0.0
    patience = _StallWatch(why)
    for count in looks:
        now = time.monotonic()
        reason = patience.reason(count)
        if count and (said < 0 or (count != said and now - said_at >= LOOK_S) or now - said_at >= LINE_S):
            click.echo(f"{description}: {text_of(count)}" + (f" ({reason})" if reason else ""), err=True)
            said, said_at = count, now
