"""Shows the progress of a step: a bar on a terminal, and elsewhere a line every few seconds."""

import contextlib
import sys
import time
from collections.abc import Callable, Iterator

import click

from dsdb.cli.row_progress import LINE_S

Report = Callable[[float, float, str], None]
"""Takes how much is done, of how much, and a remark."""


@contextlib.contextmanager
def progress(description: str) -> Iterator[Report]:
    """Show progress on standard error."""
    if sys.stderr.isatty():
        from rich.console import Console
        from rich.progress import BarColumn, Progress, TaskProgressColumn, TextColumn, TimeElapsedColumn

        remark = TextColumn("{task.fields[remark]}", markup=False)
        columns = (TextColumn("{task.description}"), BarColumn(), TaskProgressColumn(), TimeElapsedColumn(), remark)
        with Progress(*columns, console=Console(stderr=True), transient=True) as bar:
            task = bar.add_task(description, total=None, remark="")
            yield lambda done, total, remark: bar.update(task, completed=done, total=total or None, remark=remark)
        return
    said_at = time.monotonic()

    def say(done: float, total: float, remark: str) -> None:
        nonlocal said_at
        if time.monotonic() - said_at >= LINE_S:
            share = f"{min(done / total, 1):.0%}" if total else ""
            click.echo(f"{description}: {', '.join(filter(None, (share, remark)))}", err=True)
            said_at = time.monotonic()

    yield say
