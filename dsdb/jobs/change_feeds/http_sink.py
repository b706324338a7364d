"""Sends the changes of a table to an HTTP server.

    POST {"feed": "f", "table": "t", "resolved": 471304160130105344, "rows": [{…}, …]}

Invariants:
- The last request of a resolved round has its timestamp in `resolved`, the others null.
- An idle feed sends a resolved timestamp without rows every QUIET_S.  It ignores a failure, because a server need not expect these.
- A body has at most REQUEST_ROWS rows and `request_bytes` bytes.  Without that option, a larger row has a request of its own.
- If the server answers 413, the rows go again in smaller requests.  Requests also get smaller if the node's budget is short.
- A request goes to the server that the URL names.  Redirects are errors.
"""

import base64
import contextlib
import http.client
import ssl
import time
from collections.abc import Generator
from typing import NamedTuple

import msgspec

from dsdb.jobs.change_feeds.json_rows import JsonRows, json_rows, too_large
from dsdb.jobs.change_feeds.rounds import NO_ROUND, QUIET_S, Round, SinkError
from dsdb.jobs.job_claim import Effects
from dsdb.sql.admin.destinations import http_place
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed
from dsdb.sql.history.table_changes import ChangedRows
from dsdb.sql.resources.memory_budget import BufferSize
from dsdb.storage.timestamp import MAX_TIMESTAMP

REQUEST_BYTES = 1_000_000
"""Default limit of a body: below that of nginx and of most gateways."""
REQUEST_ROWS = 1_000
ANSWER_S = 30.0
"""Time limit for each step of a request."""
CONNECT_S = 1.0
"""If a connection takes longer to open, the feed confirms its claim again."""
_SEPARATOR = b", "


class _Row(NamedTuple):
    """A row that waits to be sent.  source, at: where it comes from; source is None once its values are left out."""

    line: bytes
    source: JsonRows | None
    at: int


class HttpSink:
    """Posts JSON.  Raises InvalidParameterError for a bad URL."""

    piece_rows = REQUEST_ROWS
    files = 0

    def __init__(self, feed: ChangeFeed) -> None:
        self._feed = feed
        self._place = http_place(feed.place)
        self._bytes_max = feed.request_bytes or REQUEST_BYTES
        """Limit of a body.  It falls when the server refuses one as too large."""
        self._round = NO_ROUND
        self._waiting: list[_Row] = []
        self._size = BufferSize(self._bytes_max, times=4)
        """Of the rows that wait: as Arrow, as lines, and twice while a body is joined."""
        self._owes_resolved = feed.progress is not None
        """Whether the server has rows that no resolved timestamp has followed."""
        self._posted_at = time.monotonic()
        """When the last request began."""

    def begin(self, work: Round, files: int) -> Effects:
        """Begin a round."""
        self._round, self._waiting = work, []
        yield from ()

    def write(self, changed: ChangedRows) -> Effects:
        """Send the requests that are full, and keep the last one."""
        for rows in json_rows(changed.batch, self._round):
            self._waiting += [_Row(line, rows, at) for at, line in enumerate(rows.lines)]
            while (count := self._next_count()) < len(self._waiting):
                yield from self._send(count, None)
            if not self._size.fits(sum([len(row.line) for row in self._waiting])):
                yield from self.flush()

    def flush(self) -> Effects:
        """Send the rows that wait."""
        while self._waiting:
            yield from self._send(self._next_count(), None)

    def end(self) -> Effects:
        """Send the last rows.  A round without changes sends nothing, unless it resolves earlier rows or ends a quiet time."""
        is_idle = not self._waiting and not self._owes_resolved
        if is_idle and self._round.is_resolved and time.monotonic() - self._posted_at >= QUIET_S:
            with contextlib.suppress(SinkError):
                yield from self._send(0, self._round.until)
        while self._waiting or (self._owes_resolved and self._round.is_resolved):
            count = self._next_count()
            yield from self._send(count, self._round.until if count == len(self._waiting) and self._round.is_resolved else None)
        self.close()

    def close(self) -> None:
        """Forget the rows that wait.  No connection stays open."""
        self._waiting = []
        self._size.close()

    def _next_count(self) -> int:
        """Return the number of rows in the next request: as many as fit, and at least one."""
        size = len(self._body(0, MAX_TIMESTAMP))
        for count, row in enumerate(self._waiting[:REQUEST_ROWS]):
            size += len(row.line) + len(_SEPARATOR)
            if count and size > self._bytes_max:
                return count
        return min(len(self._waiting), REQUEST_ROWS)

    def _body(self, count: int, resolved: int | None) -> bytes:
        head = msgspec.json.encode({"feed": self._feed.name, "table": self._round.table, "resolved": resolved})
        return head[:-1] + b', "rows": [' + _SEPARATOR.join([row.line for row in self._waiting[:count]]) + b"]}"

    def _send(self, count: int, resolved: int | None) -> Effects:
        """Send the first rows, or make the next request smaller.  Raises SinkError."""
        body, host = self._body(count, resolved), self._place.host
        if count and 0 < self._feed.request_bytes < len(body):
            self._shrink_row(f"request_bytes allows ({self._feed.request_bytes})", "Raise this option")
        elif 200 <= (status := (yield from self._post(body))) < 300:
            del self._waiting[:count]
            self._owes_resolved = resolved is None
        elif status != http.client.REQUEST_ENTITY_TOO_LARGE or not count:
            raise SinkError(f"{host} answered with HTTP status {status}")
        elif count == 1:
            self._shrink_row(f"{host} takes (HTTP status 413)", "Raise its limit and resume the feed")
        else:
            self._bytes_max = len(body) // 2

    def _shrink_row(self, limit: str, remedy: str) -> None:
        """Leave the values of the first row out, if the feed allows it.  Raises SinkError."""
        line, source, at = self._waiting[0]
        if source is None:
            raise SinkError(f"even the key of a row has more bytes than {limit}")
        if not self._feed.omits_large_rows:
            raise too_large(source.keys()[at], len(line), limit, remedy)
        self._waiting[0] = _Row(source.without_values(at), None, at)

    def _post(self, body: bytes) -> Generator[None, None, int]:
        """Send a request, and return the status of its answer.  Raises SinkError."""
        place, headers = self._place, {"Content-Type": "application/json"}
        if place.log_in is not None:
            headers["Authorization"] = "Basic " + base64.b64encode(place.log_in.encode()).decode()
        connection = (
            http.client.HTTPSConnection(place.host, place.port, timeout=ANSWER_S, context=ssl.create_default_context())
            if place.is_encrypted
            else http.client.HTTPConnection(place.host, place.port, timeout=ANSWER_S)
        )
        yield
        self._posted_at = time.monotonic()
        try:
            connection.connect()
            if time.monotonic() - self._posted_at > CONNECT_S:
                yield
            # A server may answer 413 and close the connection before it has read the body.
            is_sent = False
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):
                connection.request("POST", place.target, body, headers)
                is_sent = True
            status = connection.getresponse().status
        except (OSError, http.client.HTTPException) as error:
            raise SinkError(f"{place.host} did not take {len(body)} bytes of changes: {error}") from error
        finally:
            connection.close()
        if not is_sent and status < 300:
            raise SinkError(f"{place.host} closed the connection before it had all {len(body)} bytes of changes")
        return status
