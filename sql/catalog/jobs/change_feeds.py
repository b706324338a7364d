"""Rows of changefeeds: what they send where, who runs them, and how far they are.

    system_key("changefeed", database id, name)  ─▶  ChangeFeed

Invariants:
- `resolved` and `progress` are stored together, and only after the sink has everything up to them.
- Only the node that the row names runs the feed (`claims`).
"""

import enum

import msgspec

from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, from_milliseconds

FEEDS_MAX = 1_000
"""Most changefeeds that are read at a time."""
_PREFIX = system_key("changefeed")


class FeedState(enum.StrEnum):
    """State of a changefeed."""

    RUNNING = "running"
    PAUSED = "paused"
    FAILED = "failed"
    """It cannot continue by itself, for instance because its table was dropped or its sink refuses a row."""


class FeedProgress(msgspec.Struct, frozen=True, array_like=True):
    """How far the sink is within the step that follows `resolved`.

    now: the timestamp at which the step was planned; part: the number of its unfinished part, from 0; key: the first one of that part
    which the sink lacks; files: how many the round has so far.
    """

    now: Timestamp
    part: int = 0
    key: bytes = b""
    files: int = 0


class ChangeFeed(msgspec.Struct, frozen=True, array_like=True):
    """A changefeed.

    place: URL or path of the sink, perhaps with keys; format: jsonl, parquet or http; interval_ms: pause between two rounds; node_id: the
    node that runs it, 0 if none does; beat: timestamp of its last heartbeat; rows: sent so far; why: the last failure.
    """

    job_id: int
    database_id: int
    name: str
    table_id: int
    place: str
    format: str
    interval_ms: int
    began_us: int
    state: FeedState = FeedState.RUNNING
    node_id: int = 0
    beat: Timestamp = MIN_TIMESTAMP
    resolved: Timestamp = MIN_TIMESTAMP
    """The sink has all changes up to here; MIN_TIMESTAMP: not even the rows that the feed begins with; MAX_TIMESTAMP: all
    changes of a table that was dropped."""
    rows: int = 0
    why: str = ""
    start: Timestamp = MIN_TIMESTAMP
    """The feed begins with the rows at this timestamp, that of its CREATE.  Version 0.1.0 stored none."""
    request_bytes: int = 0
    """Limit of the body of an HTTP request; 0: none was given."""
    omits_large_rows: bool = False
    """Whether a row that is too large for the sink is sent without its values.  Otherwise the feed fails."""
    resolved_key: str = ""
    """Key of the resolved timestamps in Kafka."""
    progress: FeedProgress | None = None
    """None between two steps.  Older versions drop it when they write the row, and so repeat the whole step."""
    sends_tombstones: bool = False
    """Whether a message without a value follows each delete in Kafka."""

    @property
    def kept_since(self) -> Timestamp:
        """The oldest timestamp at which the feed will read."""
        return self.resolved or self.start or from_milliseconds(self.began_us // 1000)

    @property
    def key(self) -> bytes:
        """Key of the row."""
        return feed_key(self.database_id, self.name)


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(ChangeFeed).decode


def feed_key(database_id: int, name: str) -> bytes:
    """Return the key of a changefeed's row."""
    return system_key("changefeed", database_id, name)


async def change_feeds(txn: Transaction) -> list[ChangeFeed]:
    """Return all changefeeds."""
    return [_decode(value) for _, value in await txn.scan(prefix_span(_PREFIX), limit=FEEDS_MAX)]


async def change_feed(txn: Transaction, key: bytes) -> ChangeFeed | None:
    """Return a changefeed by the key of its row; None if it does not exist."""
    [value] = await txn.get([key])
    return None if value is None else _decode(value)


def put_feed(txn: Transaction, feed: ChangeFeed) -> None:
    """Write a changefeed's row."""
    txn.put(feed.key, _encode(feed))
