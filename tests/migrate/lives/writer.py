"""The application of a life: it writes to whichever server takes writes, and notes what it suffers."""

import contextlib
import itertools
import random
import threading
import time
from collections.abc import Iterator

import psycopg

THINK_S = 0.15
_OF_CONFLICTS = ("40001", "40P01")


class Writer:
    """A thread.  Each of its transactions adds a row to `ledger`, and inserts, updates and deletes rows of another table."""

    def __init__(self, conninfo: str, setup: str, tables: dict[str, int], seed: int) -> None:
        """setup: for each session.  tables: with the lowest id for new rows; it changes only while the writer is `held`."""
        self._conninfo, self._setup, self._tables, self._rng = conninfo, setup, tables, random.Random(seed)
        self.acknowledged: list[int] = []
        self.failures: list[str] = []
        self.pause_s = 0.0
        """The longest time in which every attempt has failed.  It is a lower bound, so a busy machine cannot stretch it."""
        self.is_deploying = False
        self._lasting = self._ended = 0
        """Numbers of disturbances."""
        self._ids, self._turn, self._stopping = itertools.count(100), threading.RLock(), threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def held(self) -> threading.RLock:
        """Return a lock, whose holder sees no transaction of the writer."""
        return self._turn

    @contextlib.contextmanager
    def disturbed(self) -> Iterator[None]:
        """Let sessions be lost or read-only within a block."""
        self._lasting += 1
        try:
            yield
        finally:
            self._ended += 1
            self._lasting -= 1

    def changes(self, table: str) -> str:
        """Return statements that insert, update and delete rows."""
        first = self._tables[table]
        kept, deleted = first + next(self._ids), first + next(self._ids)
        return f"""INSERT INTO {table} (id, n, body) VALUES ({kept}, 1, 'new'), ({deleted}, 1, 'ä');
            UPDATE {table} SET n = n + 1 WHERE id = {first + 1}; DELETE FROM {table} WHERE id IN ({deleted}, {first + 2})"""

    def close(self) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        failing_since = None
        while not self._stopping.wait(THINK_S):
            seen, began = self._ended, time.monotonic()
            try:
                with psycopg.connect(self._conninfo, autocommit=True) as connection:
                    connection.execute(self._setup)
                    while not self._stopping.wait(THINK_S):
                        with self._turn:
                            began = time.monotonic()
                            self._write(connection)
                        failing_since = None
            except psycopg.Error as error:
                is_closed = (error.sqlstate or "08").startswith(("08", "57P", "25006", "40003"))
                if not (is_closed and (self._lasting or seen != self._ended)):
                    self.failures.append(f"{error.sqlstate}: {error}")
                failing_since = failing_since or time.monotonic()
                self.pause_s = max(self.pause_s, began - failing_since)

    def _write(self, connection: psycopg.Connection) -> None:
        changes, is_deploying = self.changes(self._rng.choice(sorted(self._tables))), self.is_deploying
        try:
            self.acknowledged += connection.execute(f"INSERT INTO public.ledger DEFAULT VALUES RETURNING id; {changes}").fetchone()
        except psycopg.Error as error:
            if error.sqlstate not in _OF_CONFLICTS or not (is_deploying or self.is_deploying):
                raise
