"""Sends the changes of a table to a Kafka topic.

    key [1]   value {"id": 1, "name": "a", "_change": "insert", "_timestamp": …}   to the partition that the key chooses
    no key    value {"resolved": 471304160130105344}                               to every partition, after all changes up to then

Invariants:
- The key is the row's primary key, so one partition has all changes of a row.  A table without one has a hidden number for each row.
- With the option `tombstones`, the key without a value follows each delete, so that a compacted topic forgets the row.
- Resolved timestamps have a key only if the feed names one, or if the topic refuses them without one.
"""

import contextlib
import time
from collections.abc import Iterator

import msgspec

from dsdb.jobs.change_feeds.json_rows import json_rows, too_large
from dsdb.jobs.change_feeds.kafka_client import InvalidMessageError, KafkaClient, LargeMessageError
from dsdb.jobs.change_feeds.rounds import NO_ROUND, Round
from dsdb.sql.admin.destinations import kafka_place
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed
from dsdb.sql.history.table_changes import ChangedRows, ChangeKind

QUIET_S = 10.0
"""Time between two resolved timestamps while nothing changes."""
RESOLVED_KEY = b'"resolved"'
"""Key of resolved timestamps in a topic that refuses messages without one.  No row has it, because it is no array."""
MESSAGE_OVERHEAD_BYTES = 100
"""More than Kafka's client adds to the key and value of a message, when it compares them with message.max.bytes."""
_REMEDY = "Raise the topic's max.message.bytes and the URL's message.max.bytes to the same size"


class KafkaSink:
    """Keeps a client between rounds.  A round that follows a failed one opens another."""

    piece_rows = 20_000

    def __init__(self, feed: ChangeFeed) -> None:
        self._feed = feed
        self._place = kafka_place(feed.place)
        self._resolved_key = feed.resolved_key.encode() or None
        self._largest = (0, b"")
        """Size and key of the largest row of this round."""
        self._client: KafkaClient | None = None
        self._round = NO_ROUND
        self._is_open = False
        """Whether a round is unfinished."""
        self._is_changed = False
        """Whether this round has sent rows."""
        self._resolved_at = -QUIET_S

    def begin(self, work: Round, files: int) -> None:
        """Begin a round."""
        if self._is_open:
            self.close()
        self._round, self._is_open, self._is_changed = work, True, False
        self._largest = (0, b"")

    def write(self, changed: ChangedRows) -> None:
        """Give rows to the client, which sends them in the background."""
        client = self._opened()
        for rows in json_rows(changed.batch, self._round, changed.row_ids):
            for at, (key, value, kind) in enumerate(zip(rows.keys(), rows.lines, rows.kinds(), strict=True)):
                if self._feed.omits_large_rows and len(key) + len(value) + MESSAGE_OVERHEAD_BYTES > client.message_bytes_max:
                    value = rows.without_values(at)
                self._largest = max(self._largest, (len(value), key))
                with self._naming_large_row():
                    client.send(value, key)
                    if self._feed.sends_tombstones and kind == ChangeKind.DELETE:
                        client.send(None, key)
        self._is_changed = True

    def flush(self) -> int:
        """Wait until the brokers have the rows."""
        with self._naming_large_row():
            self._opened().flush()
        return 0

    def end(self) -> None:
        """Wait until the brokers have the rows, then tell every partition so."""
        if self._is_changed or time.monotonic() - self._resolved_at >= QUIET_S:
            self.flush()
            if self._round.is_resolved:
                self._send_resolved()
        self._is_open = False

    def _send_resolved(self) -> None:
        client = self._opened()
        try:
            for partition in client.partitions():
                client.send(msgspec.json.encode({"resolved": self._round.until}), self._resolved_key, partition)
            client.flush()
        except InvalidMessageError:
            if self._resolved_key is not None:
                raise
            # The topic is compacted.
            self._resolved_key = RESOLVED_KEY
            self.close()
            self._send_resolved()
        self._resolved_at = time.monotonic()

    @contextlib.contextmanager
    def _naming_large_row(self) -> Iterator[None]:
        try:
            yield
        except LargeMessageError as error:
            # A broker refuses a whole batch of messages, so the one that it names need not be the cause.
            size, key = self._largest
            raise too_large(key, size, "Kafka takes", _REMEDY) from error

    def close(self) -> None:
        """Forget what has not been sent."""
        if self._client is not None:
            client, self._client = self._client, None
            client.close()

    def _opened(self) -> KafkaClient:
        self._client = self._client or KafkaClient(self._place)
        return self._client
