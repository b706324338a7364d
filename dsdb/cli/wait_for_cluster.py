"""Waits for work that the cluster does in the background, and shows its progress.  Ctrl-C ends the waiting, not the work."""

import sys
import time
from collections.abc import Callable, Iterator

import click

LOOK_S = 0.5
"""Time between two looks at the progress."""
LINE_S = 5.0
"""Longest time between two lines of progress where there is no terminal."""
WHY_S = 4.0
"""After so long without progress, the reason is shown."""


def wait(description: str, left: Callable[[], int], *, unit: str, why: Callable[[], str]) -> None:
    """Show how much is left until nothing is.

    left: returns how much is left; it may grow.  why: returns the reason for a wait; called after WHY_S without progress.
    Raises KeyboardInterrupt at Ctrl-C, and what `left` and `why` raise.
    """
    show = _bar if sys.stderr.isatty() else _lines
    show(description, _looks(left), unit, why)


def _looks(left: Callable[[], int]) -> Iterator[int]:
    while True:
        count = left()
        yield count
        if not count:
            return
        time.sleep(LOOK_S)


class _Patience:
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


def _bar(description: str, looks: Iterator[int], unit: str, why: Callable[[], str]) -> None:
    from rich.console import Console, Group
    from rich.live import Live
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn
    from rich.text import Text

    columns = (TextColumn("{task.description}"), BarColumn(), TextColumn("{task.fields[left]}"), TimeElapsedColumn())
    patience = _Patience(why)
    console = Console(stderr=True)
    progress = Progress(*columns, console=console)
    task = progress.add_task(description, total=None, left="")
    with Live(progress, console=console, transient=True) as live:
        most = 0
        for count in looks:
            most = max(most, count)
            progress.update(task, total=max(most, 1), completed=most - count, left=f"{count} {unit} left")
            # The reason has lines of its own, because the line of the bar would cut it off.
            reason = patience.reason(count)
            live.update(Group(progress, Text(reason)) if reason else progress, refresh=True)


def _lines(description: str, looks: Iterator[int], unit: str, why: Callable[[], str]) -> None:
    said, said_at = -1, 0.0
    patience = _Patience(why)
    for count in looks:
        now = time.monotonic()
        reason = patience.reason(count)
        if count and (said < 0 or (count != said and now - said_at >= LOOK_S) or now - said_at >= LINE_S):
            click.echo(f"{description}: {count} {unit} left" + (f" ({reason})" if reason else ""), err=True)
            said, said_at = count, now
