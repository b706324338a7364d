"""`dsdb debug`: finds and repairs damage in a cluster.

check [URL]      compare replicas, and indexes with tables: SHOW CONSISTENCY FROM STRUCTURE, FROM RANGE n for each range, FROM INDEXES
recover [URL]    bring back ranges that lost their quorum for good (`recover`)
salvage --store  save what is readable of a stopped, damaged store (`salvage`)
audit FILE …     check the chain of an audit log, or with --store those of all processes
zip FILE         collect the state of the cluster for others to look at (`debug_zip`)
"""

import contextlib
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from dsdb.cli.certs_option import certs_dir_option
from dsdb.cli.debug_zip import zip_command
from dsdb.cli.key_options import key_options, named_key
from dsdb.cli.operator_session import EXIT_INTERRUPTED, EXIT_NO_ANSWER
from dsdb.cli.password_prompt import connect
from dsdb.cli.recover import recover_command
from dsdb.cli.salvage import salvage_command
from dsdb.cli.store_files import process_directories
from dsdb.cli.url_options import url_argument
from dsdb.storage.errors import StorageError

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection

EXIT_WRONG = 1
LINE_S = 5.0
"""Time between two lines of progress where there is no terminal."""

Finding = tuple[int | None, int | None, str]
"""Range, node, and the problem."""


@click.group("debug")
def debug_group() -> None:
    """Look into a cluster, and repair what it cannot repair itself."""


debug_group.add_command(recover_command)
debug_group.add_command(salvage_command)
debug_group.add_command(zip_command)


@click.command("audit")
@click.argument("files", nargs=-1, type=click.Path(exists=True, dir_okay=False))
@click.option("--store", type=click.Path(exists=True, file_okay=False, path_type=Path), help="Check this store's logs, not FILES.")
@key_options("", "File with the key of this store, if it is encrypted and its node does not run.")
def audit_command(files: tuple[str, ...], store: Path | None, key_file: Path | None, key_command: str | None) -> None:
    """Check that no line of an audit log was changed, added or removed.

    FILES: one or more of a node, the oldest first: audit.3.log audit.2.log audit.1.log audit.log.  The exit code is 1 if a chain is broken.
    The check cannot see that the last lines are missing: compare the last hash with one that you have kept elsewhere.
    """
    from dsdb.audit.log import files_in

    if bool(files) == (store is not None) or (store is None and (key_file or key_command)):
        raise click.UsageError("name either FILES, or --store and perhaps its key")
    if store is None:
        sys.exit(0 if _is_intact(files) else 1)
    try:
        with process_directories(store, named_key(key_file, key_command), may_run=True) as directories:
            checked = [_is_intact(logs) for directory in directories.values() if (logs := files_in(directory))]
    except (StorageError, OSError) as error:
        raise click.ClickException(str(error)) from error
    if not checked:
        raise click.ClickException(f"the store {store} has no audit log")
    sys.exit(0 if all(checked) else 1)


def _is_intact(files: Sequence[str | Path]) -> bool:
    """Check the files of one node, and print the result."""
    from dsdb.audit.chain import BrokenChainError, check_lines

    previous: str | None = None
    for file in files:
        try:
            with open(file, "rb") as lines:
                found = check_lines(lines)
        except BrokenChainError as error:
            click.echo(f"{file}: {error}", err=True)
            return False
        if previous is not None and found.begin != previous:
            click.echo(f"{file}: it does not go on where the file before it ends", err=True)
            return False
        previous = found.end
        click.echo(f"{file}: {found.lines} lines follow from each other; the last hash is {found.end}")
    return True


debug_group.add_command(audit_command)


@debug_group.command("check")
@url_argument()
@click.option("--quiet", is_flag=True, help="No progress, only what is wrong.")
@certs_dir_option
def check_command(url: str, quiet: bool) -> None:
    """Compare all replicas of all ranges, the ranges with the addressing index, and all indexes with their tables.

    URL is dsdb://user@host:7432/database.  The exit code is 0 if all is well, 1 if something is wrong, 2 if the cluster does not answer.
    A replica that most others contradict goes out of service and is repaired, as if it had been found in the background.
    """
    from dsdb.cli.shell.statement_text import describe_error
    from dsdb.errors import Error

    try:
        with connect(url) as connection:
            ranges, found = _check(connection, quiet=quiet)
    except Error as error:
        click.echo(describe_error(error, ""), err=True)
        sys.exit(EXIT_NO_ANSWER)
    except KeyboardInterrupt:
        click.echo("\nInterrupted: not all was looked at.", err=True)
        sys.exit(EXIT_INTERRUPTED)
    if found:
        _print(found)
        click.echo(f"{len(found)} thing{'s are' if len(found) > 1 else ' is'} wrong with {ranges} ranges", err=True)
        sys.exit(EXIT_WRONG)
    click.echo(f"{ranges} ranges: all replicas agree, and all indexes with their tables")


def _check(connection: "Connection", *, quiet: bool) -> tuple[int, list[Finding]]:
    """Check the structure, every range and all indexes; return the number of ranges, and the problems."""
    from dsdb.errors import Error

    found = _findings(connection, "SHOW CONSISTENCY FROM STRUCTURE")
    ranges = [(row[0], row[6]) for row in _rows(connection, "SHOW RANGES")]
    notices: list[str] = []
    with _progress(len(ranges), quiet=quiet) as show:
        for place, (range_id, size_bytes) in enumerate(ranges):
            size = "" if size_bytes is None else f" ({size_bytes / (1 << 20):,.1f} MiB)"
            show(place, f"Comparing the replicas of range {range_id}{size}, {place + 1} of {len(ranges)}")
            found += _findings(connection, f"SHOW CONSISTENCY FROM RANGE {range_id}")
            notices += connection.notices
            connection.notices.clear()
        show(len(ranges), "Comparing indexes with their tables")
        try:
            found += _findings(connection, "SHOW CONSISTENCY FROM INDEXES")
        except Error as error:
            # A range without a quorum must not hide the problems found so far.
            found.append((None, None, f"the indexes could not be compared with their tables: {error}"))
    for notice in () if quiet else notices:
        click.echo(notice, err=True)
    return len(ranges), found


def _rows(connection: "Connection", statement: str) -> list[tuple[Any, ...]]:
    with connection.cursor() as cursor:
        cursor.execute(statement)
        return cursor.fetchall()


def _findings(connection: "Connection", statement: str) -> list[Finding]:
    return [(row[0], row[1], row[2]) for row in _rows(connection, statement)]


@contextlib.contextmanager
def _progress(ranges: int, *, quiet: bool) -> Iterator[Callable[[int, str], None]]:
    """Show progress on standard error: a bar on a terminal, some lines elsewhere.

    Call the function that this yields with the number of ranges done, and with a description of the next step.
    """
    if quiet:
        yield lambda done, step: None
        return
    if sys.stderr.isatty():
        from rich.console import Console
        from rich.progress import BarColumn, Progress, SpinnerColumn, TextColumn, TimeElapsedColumn

        columns = (SpinnerColumn(), TextColumn("{task.description}"), BarColumn(), TimeElapsedColumn())
        with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
            # The indexes count as one more range.
            task = progress.add_task("", total=ranges + 1)
            yield lambda done, step: progress.update(task, completed=done, description=step)
        return
    said_at = -LINE_S

    def say(done: int, step: str) -> None:
        nonlocal said_at
        if done == ranges or time.monotonic() - said_at >= LINE_S:
            click.echo(step, err=True)
            said_at = time.monotonic()

    yield say


def _print(found: list[Finding]) -> None:
    from rich import box
    from rich.console import Console
    from rich.table import Table

    table = Table("range", "node", "problem", box=box.SIMPLE)
    for range_id, node_id, problem in found:
        table.add_row("" if range_id is None else str(range_id), "" if node_id is None else str(node_id), problem)
    # A pipe is as wide as its longest line.
    Console(width=None if sys.stdout.isatty() else 10_000).print(table)
