"""Sends the changes of a table to a Kafka topic.

    key [1]   value {"id": 1, "name": "a", "_change": "insert", "_timestamp": …}   to the partition that the key chooses
    no key    value {"resolved": 471304160130105344}                               to every partition, after all changes up to then

Invariants:
- The key is the row's primary key, so one partition has all changes of a row.  A table without one has a hidden number for each row.
- With the option `tombstones`, the key without a value follows each delete, so that a compacted topic forgets the row.
- Resolved timestamps have a key only if the feed names one, or if the topic refuses them without one.
- Messages go in Kafka's transactions, under one id for each feed.  A client that registers this id fences all earlier ones, and it sends
  only if the feed's claim has held since.  So the brokers refuse a former node's messages, even those that waited in its client.
- Brokers that refuse transactions get the messages without them, and so without fencing.
"""

import contextlib
import logging
import time
import zlib
from collections.abc import Generator, Iterator
from typing import Any

import msgspec

from dsdb.jobs.change_feeds.json_rows import json_rows, too_large
from dsdb.jobs.change_feeds.rounds import NO_ROUND, QUIET_S, RefusedError, Round, SinkError
from dsdb.jobs.job_claim import Effects
from dsdb.sql.admin.destinations import KafkaPlace, check_kafka_client, kafka_place
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed
from dsdb.sql.errors import SqlError
from dsdb.sql.history.table_changes import ChangedRows, ChangeKind
from dsdb.sql.resources.memory_budget import BufferSize

log = logging.getLogger("dsdb.jobs")

RESOLVED_KEY = b'"resolved"'
"""Key of resolved timestamps in a topic that refuses messages without one.  No row has it, because it is no array."""
MESSAGE_OVERHEAD_BYTES = 100
"""More than Kafka's client adds to the key and value of a message, when it compares them with message.max.bytes."""
_REMEDY = "Raise the topic's max.message.bytes and the URL's message.max.bytes to the same size"
SILENT_S = 10.0
"""Time in which the brokers must take at least one message."""
METADATA_S = 5.0
"""Time limit for the list of partitions."""
STEP_S = 0.2
MESSAGE_BYTES = 1_000_000
"""The library's default for message.max.bytes."""
QUEUE_BYTES = 64 << 20
"""Most bytes of messages that the brokers have not confirmed.  They count in the node's budget."""
_SETTINGS = {
    "acks": "all",
    "enable.idempotence": True,
    "enable.gapless.guarantee": True,
    # Java's rule, so that other programs find the partition of a key.
    "partitioner": "murmur2_random",
    "linger.ms": 5,
    "queue.buffering.max.kbytes": QUEUE_BYTES >> 10,
    # Failures reach the feed, which logs them.
    "log_level": 0,
}


class LargeMessageError(SinkError):
    """A message is larger than the client or the topic allows."""


class InvalidMessageError(SinkError):
    """A broker has refused a message as invalid, as a compacted topic does one without a key."""


class NoTransactionsError(SinkError):
    """The brokers answer, but lack transactions or do not allow them to this user."""


class KafkaClient:
    """Sends messages to a Kafka topic, over the library `confluent_kafka`.  All methods block.  After an error it must be closed.

    Invariants:
    - `flush` returns when all in-sync replicas have every message, and their transaction has committed.
    - The messages of a partition arrive in their order.  After one that fails, none follows.
    """

    def __init__(self, place: KafkaPlace, transactional_id: str | None = None) -> None:
        """Raises SinkError if the library is missing or refuses the settings.  A client with an id must `register` before it sends."""
        try:
            check_kafka_client()
        except SqlError as error:
            raise SinkError(f"{error}.  {error.hint}") from error
        from confluent_kafka import KafkaException, Producer

        self._topic = place.topic
        self._size = BufferSize(QUEUE_BYTES)
        """Of the messages since the last flush."""
        self._failure: SinkError | None = None
        """Why a message was not delivered."""
        self._trouble = "the brokers do not answer"
        """The last problem with a broker."""
        self._is_cut_off = False
        """Whether no broker could be reached since the last message that arrived."""
        self._has_transactions = transactional_id is not None
        self._is_in_transaction = False
        identity = {} if transactional_id is None else {"transactional.id": transactional_id}
        try:
            self._producer = Producer(_SETTINGS | place.settings | identity | {"error_cb": self._report})
        except KafkaException as error:
            raise RefusedError(f"Kafka's client refuses the options of the URL: {_text(error.args[0])}") from error
        self.message_bytes_max = int(place.settings.get("message.max.bytes", MESSAGE_BYTES))

    def register(self) -> None:
        """Fence all earlier clients with this one's id.  Raises NoTransactionsError, and SinkError if no broker answers."""
        from confluent_kafka import KafkaException

        # Count steps, not time: a pause of this process says nothing about the brokers.
        for _ in range(round(SILENT_S / STEP_S)):
            try:
                self._producer.init_transactions(STEP_S)
                return
            except KafkaException as error:
                refusal = error.args[0]
            if not refusal.retriable():
                raise NoTransactionsError(_text(refusal))
            self._producer.poll(0)
            if self._is_cut_off:
                raise SinkError(self._trouble)
        self.partitions()
        raise NoTransactionsError(_text(refusal))

    def send(self, value: bytes | None, key: bytes | None = None, partition: int = -1) -> None:
        """Send a message in the background; by default, to the partition that the key chooses.  Raises SinkError."""
        from confluent_kafka import KafkaException

        while True:
            try:
                if self._has_transactions and not self._is_in_transaction:
                    self._producer.begin_transaction()
                    self._is_in_transaction = True
                self._producer.produce(self._topic, value, key, partition, on_delivery=self._delivered)
            except BufferError:
                # The library holds as much as it may.
                self._wait(len(self._producer) // 2)
                continue
            except KafkaException as error:
                raise self._cause_of(error.args[0]) from error
            self._producer.poll(0)
            if self._size.add(len(value or b"") + len(key or b"") + MESSAGE_OVERHEAD_BYTES):
                self.flush()
            return

    def flush(self) -> None:
        """Wait until the brokers have every message.  Raises SinkError."""
        from confluent_kafka import KafkaException

        self._wait(0)
        if self._is_in_transaction:
            try:
                self._producer.commit_transaction(SILENT_S)
            except KafkaException as error:
                raise self._cause_of(error.args[0]) from error
            self._is_in_transaction = False
        self._size.close()

    def partitions(self) -> list[int]:
        """Return the topic's partitions.  Raises SinkError."""
        from confluent_kafka import KafkaException

        try:
            found = self._producer.list_topics(self._topic, METADATA_S).topics[self._topic]
        except KafkaException as error:
            raise SinkError(f"{_text(error.args[0])}: {self._trouble}") from error
        if found.error is not None:
            raise SinkError(_text(found.error))
        return sorted(found.partitions)

    def close(self) -> None:
        """Forget messages that have not been sent."""
        from confluent_kafka import KafkaException

        with contextlib.suppress(KafkaException):  # a client that was fenced refuses all calls
            self._producer.purge()
            self._producer.flush(STEP_S)
            if self._is_in_transaction:
                # Consumers of committed messages wait for its end.  Otherwise the next client or a timeout ends it.
                self._producer.abort_transaction(STEP_S)
        self._size.close()

    def _cause_of(self, error: Any) -> SinkError:
        """Explain a refused call.  After a broker has refused a message, the library refuses all calls, and reports that message."""
        self._producer.poll(STEP_S)
        return self._failure or _error_of(error)

    def _wait(self, left_max: int) -> None:
        """Wait until at most so many messages are left."""
        left, since = len(self._producer), time.monotonic()
        while self._failure is None and left > left_max:
            now_left = self._producer.flush(STEP_S)
            if now_left < left:
                left, since = now_left, time.monotonic()
            elif self._is_cut_off or time.monotonic() - since > SILENT_S:
                self._failure = SinkError(self._trouble)
        if self._failure is not None:
            raise self._failure

    def _delivered(self, error: Any, message: Any) -> None:
        if error is None:
            self._is_cut_off = False
        elif self._failure is None or (type(self._failure) is SinkError and type(_error_of(error)) is not SinkError):
            # The library also reports the messages that it drops because of the one that failed, and may report them first.
            self._failure = _error_of(error)

    def _report(self, error: Any) -> None:
        from confluent_kafka import KafkaError

        if error.code() == KafkaError._ALL_BROKERS_DOWN:
            self._is_cut_off = True
        else:
            self._trouble = _text(error)
            if error.fatal():
                self._delivered(error, None)


def _error_of(error: Any) -> SinkError:
    """Return the exception for an error of the library, which may be a fatal one that quotes a broker's."""
    from confluent_kafka import KafkaError

    for kind, codes in (
        (LargeMessageError, (KafkaError.MSG_SIZE_TOO_LARGE, KafkaError.RECORD_LIST_TOO_LARGE)),
        (InvalidMessageError, (KafkaError.INVALID_RECORD, KafkaError.INVALID_MSG)),
    ):
        if any(error.code() == code or _text(KafkaError(code)) in _text(error) for code in codes):
            return kind(_text(error))
    return SinkError(_text(error))


def _text(error: Any) -> str:
    text: str = error.str()
    return text


class KafkaSink:
    """Keeps a client between rounds.  A round that follows a failed one opens another."""

    piece_rows = 20_000
    files = 0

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

    def begin(self, work: Round, files: int) -> Effects:
        """Begin a round."""
        if self._is_open:
            self.close()
        self._round, self._is_open, self._is_changed = work, True, False
        self._largest = (0, b"")
        yield from ()

    def write(self, changed: ChangedRows) -> Effects:
        """Send rows, and wait until the brokers have them.  The next rows may take longer to find than a transaction may stay open."""
        client = yield from self._opened()
        for rows in json_rows(changed.batch, self._round, changed.row_ids):
            yield
            for at, (key, value, kind) in enumerate(zip(rows.keys(), rows.lines, rows.kinds(), strict=True)):
                if self._feed.omits_large_rows and len(key) + len(value) + MESSAGE_OVERHEAD_BYTES > client.message_bytes_max:
                    value = rows.without_values(at)
                self._largest = max(self._largest, (len(value), key))
                with self._naming_large_row():
                    client.send(value, key)
                    if self._feed.sends_tombstones and kind == ChangeKind.DELETE:
                        client.send(None, key)
        with self._naming_large_row():
            client.flush()
        self._is_changed = True

    def flush(self) -> Effects:
        """Do nothing, because `write` leaves no rows waiting."""
        yield from ()

    def end(self) -> Effects:
        """Tell every partition that the brokers have the rows."""
        if self._round.is_resolved and (self._is_changed or time.monotonic() - self._resolved_at >= QUIET_S):
            yield from self._send_resolved()
        self._is_open = False

    def _send_resolved(self) -> Effects:
        client = yield from self._opened()
        partitions = client.partitions()
        yield
        try:
            for partition in partitions:
                client.send(msgspec.json.encode({"resolved": self._round.until}), self._resolved_key, partition)
            client.flush()
        except InvalidMessageError:
            if self._resolved_key is not None:
                raise
            # The topic is compacted.
            self._resolved_key = RESOLVED_KEY
            self.close()
            yield from self._send_resolved()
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

    def _opened(self) -> Generator[None, None, KafkaClient]:
        if self._client is None and self._place.uses_transactions:
            # A restored feed has the job id of its original, but another `began_us`.
            self._client = KafkaClient(self._place, f"dsdb-{self._feed.began_us}-{zlib.crc32(self._feed.key):08x}")
            yield
            try:
                self._client.register()
            except NoTransactionsError as error:
                log.warning("changefeed %s runs without transactions, so Kafka cannot fence its former nodes: %s", self._feed.name, error)
                self.close()
        self._client = self._client or KafkaClient(self._place)
        return self._client
