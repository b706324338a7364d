"""Shared by the commands for operators: the session with the cluster, tables of rows, and messages for errors."""

import csv
import json
import sys
from collections.abc import Callable, Sequence
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.password_prompt import connect
from dsdb.cli.url_options import DEFAULT_URL, check_url
from dsdb.cli.wait_for_cluster import wait

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection

CommandT = TypeVar("CommandT", bound=Callable[..., object])

EXIT_REFUSED, EXIT_NO_ANSWER, EXIT_INTERRUPTED = 1, 2, 130
FORMATS = ("table", "csv", "json")
TRIES = 40
"""Failed looks in a row before a command gives up.  A node may restart, and another one take over the session."""


def url_options(command: CommandT) -> CommandT:
    """Add --url and --certs-dir."""
    text = "dsdb://user@host:7432[,host:7432 …]: a node that stays."
    option = click.option("--url", default=DEFAULT_URL, show_default=True, callback=check_url, help=text)
    return option(certs_dir_option(command))


def format_option(command: CommandT) -> CommandT:
    """Add --format."""
    text = "For people, or for programs."
    return click.option("--format", "output_format", type=click.Choice(FORMATS), default="table", show_default=True, help=text)(command)


class Asking:
    """A session with the cluster; as a context manager it ends the process with a sentence when the cluster says no, or nothing.

    go_on: what to tell after Ctrl-C; it may be set while the command runs.
    """

    def __init__(self, url: str) -> None:
        self._url = url
        self._connection: Connection | None = None
        self.go_on = "Nothing was changed."

    def __enter__(self) -> "Asking":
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

    def wait(self, description: str, look: Callable[[], int], *, unit: str, why: Callable[[], str]) -> None:
        """Show how much is left until nothing is, and what delays it (`wait_for_cluster`).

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

        wait(description, patient, unit=unit, why=lambda: f"the cluster does not answer: {error_text}" if failed else why())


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
