"""Progress of a transfer in rows: a bar on a terminal, lines elsewhere."""

import contextlib
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from typing import IO

import click

LINE_S = 5.0
"""Time between two lines where there is no terminal."""
REDRAW_S = 0.25
"""Time before a status line appears, and between its changes."""


@contextlib.contextmanager
def counted(description: str) -> Iterator[Callable[[int], None]]:
    """Show progress on standard error.  Call the function that this yields with the number of rows so far."""
    if sys.stderr.isatty():
        from rich.console import Console
        from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

        columns = (TextColumn("{task.description}"), BarColumn(), TextColumn("{task.fields[rows]} rows"), TimeElapsedColumn())
        with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
            task = progress.add_task(description, total=None, rows="0")
            yield lambda rows: progress.update(task, rows=f"{rows:,}")
        return
    said_at = time.monotonic()

    def say(rows: int) -> None:
        nonlocal said_at
        now = time.monotonic()
        if now - said_at >= LINE_S:
            click.echo(f"{description}: {rows} rows", err=True)
            said_at = now

    yield say


@contextlib.contextmanager
def status_line(terminal: IO[str]) -> Iterator[Callable[[str, int], None]]:
    """Show the steps of work that is usually short, and erase them afterwards.  Call the function with the step and its rows so far."""
    drawn_at, is_drawn = time.monotonic(), False

    def show(step: str, rows: int) -> None:
        nonlocal drawn_at, is_drawn
        if time.monotonic() - drawn_at >= REDRAW_S and terminal.isatty():
            drawn_at, is_drawn = time.monotonic(), True
            draw_status(terminal, f"{step}: {rows:,} rows")

    try:
        yield show
    finally:
        if is_drawn:
            draw_status(terminal, "")


def draw_status(terminal: IO[str], text: str) -> None:
    """Replace the line of the cursor."""
    # A line that wraps could not be erased.
    terminal.write(f"\r{text[1 - shutil.get_terminal_size().columns :]}\x1b[K")
    terminal.flush()
