"""A stream of the committed changes of a table: `for batch in connection.changes("orders"): …`

    first round    changes(t, NULL, T0)     all rows as of T0, as inserts
    next rounds    changes(t, T0, T1) …     what was committed since, in key order; the changes of a row from the oldest on

A round is one statement.  The node keeps no state, so the stream survives splits, lease moves, schema changes, and its node if the URL
names others.

Invariants:
- `resolved` is the timestamp up to which all changes were returned, including the batch returned last.  A stream that begins with
  `since=resolved` continues there, without a gap.
- A round that breaks off is repeated with the same timestamps.  It gives the same rows, so those returned already are skipped.
"""

import re
import time
from collections.abc import Generator, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Any

from dsdb.driver.io import Backoff
from dsdb.errors import Error, OperationalError, error_of

if TYPE_CHECKING:
    import pyarrow as pa

ROUND_S = 0.2
"""Time from the beginning of a round to that of the next one.  It doubles while nothing changes, up to ROUND_MAX_S."""
ROUND_MAX_S = 0.5
PAUSE_MIN_S = 0.02
"""Least pause between two rounds, if they take long."""
QUIET_S = 10.0
"""Without changes for so long, the stream returns an empty batch, so that the program can store `resolved`."""
RETRY_S = 60.0
"""Time limit for a round that keeps failing, because no node answers for instance."""
_TEMPORARY = ("08", "40", "53", "57")
"""Classes of SQLSTATE after which a round is repeated."""
_CANCELLED = "57014"


class ChangeStream:
    """An iterator over Arrow record batches.  It has a session of its own, and ends with `close`, which any thread may call.

    resolved: the timestamp up to which all changes were returned; None until the first round has ended.
    """

    def __init__(self, connection: Any, table: str, since: int | None) -> None:
        """connection: opened for this stream alone."""
        self.resolved = since
        self._connection = connection
        connection.autocommit, connection.row_factory = True, None
        self._sql = f"SELECT * FROM changes({table}, $1::bigint, $2::bigint)"
        self._is_closed = False
        self._backoff = Backoff()
        self._failing_since: float | None = None
        self._batches = self._rounds()
        self._is_reading = False
        """Whether a thread is in `__next__`."""

    def __iter__(self) -> "ChangeStream":
        return self

    def __next__(self) -> "pa.RecordBatch":
        """Return the next batch, and wait for it if nothing has changed.  Raises DatabaseError."""
        self._is_reading = True
        try:
            return next(self._batches)
        finally:
            self._is_reading = False

    def close(self) -> None:
        """End the stream."""
        self._is_closed = True
        if self._is_reading:
            # Another thread waits for the next batch, and closes the connection.
            self._connection.cancel()
        else:
            self._batches.close()
            self._connection.close()

    def __enter__(self) -> "ChangeStream":
        return self

    def __exit__(self, kind: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None) -> None:
        self.close()

    def _rounds(self) -> "Generator[pa.RecordBatch]":
        round_s, returned_at = ROUND_S, -QUIET_S
        try:
            while not self._is_closed:
                is_quiet, begun = True, time.monotonic()
                for batch in self._round():
                    is_quiet = is_quiet and not batch.num_rows
                    if batch.num_rows or time.monotonic() - returned_at >= QUIET_S:
                        yield batch
                        returned_at = time.monotonic()
                round_s = min(2 * round_s, ROUND_MAX_S) if is_quiet else ROUND_S
                self._connection.pause(max(begun + round_s - time.monotonic(), PAUSE_MIN_S))
        except Error:
            if not self._is_closed:
                raise
        finally:
            self._connection.close()

    def _round(self) -> "Iterator[pa.RecordBatch]":
        """Return the changes until now, at least an empty batch."""
        since, until, returned = self.resolved, None, 0
        while True:
            try:
                if until is None:
                    [until] = self._connection.execute("SELECT system_timestamp()").fetchone()
                schema, batches = self._connection.execute(self._sql, (since, until)).record_batches()
                last, to_skip = _empty(schema), returned
                for batch in batches:
                    rows = batch.slice(to_skip)
                    to_skip -= batch.num_rows - rows.num_rows
                    if rows.num_rows:
                        if last.num_rows:
                            returned += last.num_rows
                            yield last
                        last, self._failing_since = rows, None
            except OperationalError as error:
                self._pause_after(error)
                continue
            self._failing_since = None
            # Only now everything up to this timestamp has been read.  The program gets the last batch together with it.
            self.resolved = until
            yield last
            return

    def _pause_after(self, error: OperationalError) -> None:
        """Wait before the round is repeated.  Raises the error if that is useless, or has been tried for long enough."""
        now = time.monotonic()
        if self._failing_since is None:
            self._failing_since, self._backoff = now, Backoff()
        is_temporary = (error.sqlstate or "08").startswith(_TEMPORARY) and error.sqlstate != _CANCELLED
        if self._is_closed or not is_temporary or now - self._failing_since > RETRY_S:
            raise error
        self._connection.pause(self._backoff.fail())


def _empty(schema: "pa.Schema") -> "pa.RecordBatch":
    import pyarrow as pa

    return pa.RecordBatch.from_pylist([], schema=schema)


class ChangeStreams:
    """The method of a connection that opens such streams."""

    def clone(self, database: str | None = None) -> Any:
        """Open another connection to the same cluster."""
        raise NotImplementedError

    def changes(self, table: str, *, since: int | None = None) -> ChangeStream:
        """Return an iterator over the committed changes of a table, as Arrow record batches.  It waits for new ones until `close`.

        since: a value of the iterator's `resolved`, to continue there; None: begin with all rows, as inserts.
        """
        check_name(table)
        return ChangeStream(self.clone(), table, since)


def check_name(table: str) -> None:
    """Raises ProgrammingError unless the text is the name of a table."""
    # Not at the top: the scanner would take most of the time of `import dsdb`, which every run of pytest pays for the plugin.
    from dsdb.sql.text.scanner import MASKED_NAME, masked

    if re.fullmatch(rf"{MASKED_NAME}(?:\.{MASKED_NAME}){{0,2}}", masked(table)) is None:
        raise error_of("42601", f"{table!r} is not the name of a table", hint="Write it as in SQL, for example sales.orders.")
