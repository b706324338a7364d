"""Shows on a terminal how far a long query has got.

    2.5 s: 3 of 7 stages, 10 of 12 tasks, 8,412,000 rows read

A thread reads `system.sessions` through a second connection, which it opens only once a statement has run for a while.

Invariants:
- Nothing is drawn after `watching` has ended, and its line is erased by then.
- No failure of the second connection reaches the user.  A node without these columns is asked only once.
"""

import contextlib
import re
import threading
import time
from collections.abc import Iterator
from typing import IO, NamedTuple

from dsdb.cli.row_progress import draw_status
from dsdb.driver.connection import Connection
from dsdb.driver.statement_text import first_word
from dsdb.errors import Error

QUIET_S = 1.0
"""A statement shows no progress for so long."""
ASK_S = 0.5
"""Time between two questions."""
_PROGRESS = "SELECT stages, stages_done, tasks, tasks_done, rows_read FROM system.sessions WHERE node_id = $1 AND session_id = $2"
_UNDEFINED_COLUMN = "42703"
_OF_DATABASE = re.compile(r"\bdatabase\b", re.IGNORECASE)


class _Statement(NamedTuple):
    """A running statement.  began: by `time.monotonic`; ended: is set when its answer has come."""

    connection: Connection
    sql: str
    began: float
    ended: threading.Event


class QueryProgress:
    """Watches the statements of one shell, one at a time."""

    def __init__(self, terminal: IO[str]) -> None:
        self._terminal = terminal
        self._statement: _Statement | None = None
        self._thread: threading.Thread | None = None
        self._closed = threading.Event()
        self._drawing = threading.Lock()
        self._is_drawn = False
        self._old_versions: set[str] = set()
        """Those of the nodes that tell no progress."""

    @contextlib.contextmanager
    def watching(self, connection: Connection, sql: str) -> Iterator[None]:
        """Show the progress of a statement that runs in the context, if it takes long.  The caller writes nothing meanwhile."""
        if not self._terminal.isatty():
            yield
            return
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name="dsdb-progress", daemon=True)
            self._thread.start()
        statement = self._statement = _Statement(connection, sql, time.monotonic(), threading.Event())
        try:
            yield
        finally:
            with self._drawing:
                statement.ended.set()
                if self._is_drawn:
                    self._is_drawn = False
                    draw_status(self._terminal, "")

    def close(self) -> None:
        """End the thread and its connection.  Do not wait long for a node that does not answer."""
        self._closed.set()
        if self._thread is not None:
            self._thread.join(QUIET_S)

    def _run(self) -> None:
        while not self._closed.wait(ASK_S):
            statement = self._statement
            if statement is not None and time.monotonic() - statement.began >= QUIET_S and self._may_have_progress(statement):
                try:
                    self._follow(statement)
                except Error as error:
                    if error.sqlstate == _UNDEFINED_COLUMN:
                        self._old_versions.add(statement.connection.server_version)
                    statement.ended.wait()

    def _may_have_progress(self, statement: _Statement) -> bool:
        if statement.ended.is_set() or statement.connection.server_version in self._old_versions:
            return False
        # Another session would keep a database from being copied or renamed.
        return first_word(statement.sql) not in ("create", "alter", "drop") or _OF_DATABASE.search(statement.sql) is None

    def _follow(self, statement: _Statement) -> None:
        """Draw the progress of a statement until it ends.  Raises Error."""
        watched = statement.connection
        with contextlib.closing(watched.clone()) as own:
            while True:
                row = own.execute(_PROGRESS, [watched.node_id, watched.session_id]).fetchone()
                with self._drawing:
                    if row is not None and row[0] is not None and not statement.ended.is_set():
                        self._is_drawn = True
                        draw_status(self._terminal, _spelled(time.monotonic() - statement.began, *row))
                if statement.ended.wait(ASK_S):
                    return


def _spelled(seconds: float, stages: int, stages_done: int, tasks: int, tasks_done: int, rows_read: int) -> str:
    started = f", {tasks_done} of {tasks} tasks" if tasks else ""
    return f"{seconds:.1f} s: {stages_done} of {stages} stages{started}, {rows_read:,} rows read"
