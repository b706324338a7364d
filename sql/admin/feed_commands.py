"""Runs CREATE, ALTER and DROP CHANGEFEED, which only write the feed's row.  A node finds it there (`dsdb.jobs.change_feeds`)."""

import re
from collections.abc import Mapping

import msgspec

from dsdb.sql.admin.destinations import KAFKA_TRANSACTIONS, check_kafka_client, directory_warnings, http_place, kafka_options, kafka_place
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.catalog.cluster_settings import ClusterSetting, SettingKind
from dsdb.sql.catalog.descriptors import TEMPORARY_PREFIX
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed, FeedState, change_feed, feed_key, put_feed
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InvalidParameterError,
    ObjectNotInStateError,
    SqlError,
    UndefinedObjectError,
)
from dsdb.sql.parse.transfer.changefeeds import AlterFeedStatement, CreateFeedStatement, DropFeedStatement, FeedStatement
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.table.partitions.tree import refuse_partitioned
from dsdb.sql.types.sql_type import BOOL, INTERVAL
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.timestamp import MAX_TIMESTAMP

HTTP = "http"
KAFKA = "kafka"
FILE_FORMATS = ("jsonl", "parquet")
INTERVAL_MS_MIN = 200
_INTERVAL_MS = {HTTP: 500, KAFKA: 500, "jsonl": 10_000, "parquet": 10_000}
"""Default pause between two rounds.  Each round with changes is a request, or a file."""
_SCHEME = re.compile(r"([a-z][a-z0-9+]*)://", re.IGNORECASE)
_FORMATS: dict[str, tuple[str, ...]] = {"http": (HTTP, "json"), "https": (HTTP, "json"), "kafka": (KAFKA, "json")}
_FORMATS |= dict.fromkeys(("file", "s3", "gs", "gcs"), FILE_FORMATS)
"""Scheme of a URL → formats that it takes, the default first."""
_OPTIONS = dict.fromkeys(("format", "interval"), tuple(_INTERVAL_MS))
_OPTIONS |= {"request_bytes": (HTTP,), "large_rows": (HTTP, KAFKA), "resolved_key": (KAFKA,), "tombstones": (KAFKA,)}
"""Option → formats of the feeds that take it."""
_REQUEST_BYTES = ClusterSetting(name="request_bytes", kind=SettingKind.BYTES, default=0, least=2**10, most=2**30, description="")
_DAY_US = 86_400_000_000
_KAFKA_TRANSACTIONS_SINCE = 7
"""Nodes of an earlier format would fail a feed whose URL has that option."""


class FeedPlan:
    """A planned statement about a changefeed."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: FeedStatement, binder: StatementBinder) -> None:
        check_superuser(binder.access, "administer changefeeds, which use the files, keys and network of nodes")
        self._statement = statement
        self._key = feed_key(binder.database.database_id, statement.name)
        self._table_id = 0
        if isinstance(statement, CreateFeedStatement):
            table = find_table(statement.table, binder.catalog, binder.session)
            if binder.names.schema_of(table).startswith(TEMPORARY_PREFIX):
                raise FeatureNotSupportedError("a changefeed cannot follow a temporary table")
            refuse_partitioned(table, "a changefeed")
            self._table_id = table.table_id
        self._database_id = binder.database.database_id

    async def run(self, execution: Execution) -> Result:
        """Write the row.  Raises DuplicateObjectError, UndefinedObjectError, ObjectNotInStateError, InvalidParameterError."""
        statement, txn = self._statement, execution.txn
        known = await change_feed(txn, self._key)
        if isinstance(statement, CreateFeedStatement):
            feed = _configured(await self._new_feed(statement, execution), statement.place, statement.options)
            if known is not None:
                raise DuplicateObjectError(f'changefeed "{statement.name}" already exists')
            return Result("CREATE CHANGEFEED", row_count=None, notices=await _store(feed, None, execution))
        if known is None:
            if isinstance(statement, DropFeedStatement) and statement.if_exists:
                notice = Notice(f'changefeed "{statement.name}" does not exist, skipping')
                return Result("DROP CHANGEFEED", row_count=None, notices=(notice,))
            raise UndefinedObjectError(f'changefeed "{statement.name}" does not exist', hint="SHOW JOBS lists them.")
        if isinstance(statement, DropFeedStatement):
            txn.delete(self._key)
            return Result("DROP CHANGEFEED", row_count=None)
        return Result("ALTER CHANGEFEED", row_count=None, notices=await _store(_altered(known, statement), known, execution))

    async def _new_feed(self, statement: CreateFeedStatement, execution: Execution) -> ChangeFeed:
        now_us = execution.services.now()
        return ChangeFeed(
            # Ids of jobs are made of the time and a node, so they grow, and differ without a counter.
            job_id=now_us // 1000 * 1000 + execution.services.catalogs.node_id % 1000,
            database_id=self._database_id,
            name=statement.name,
            table_id=self._table_id,
            place="",
            format="",
            interval_ms=0,
            began_us=now_us,
            start=await execution.txn.read_timestamp(),
        )


async def _store(feed: ChangeFeed, before: ChangeFeed | None, execution: Execution) -> tuple[Notice, ...]:
    """Write the row of a feed, and return warnings."""
    if feed.format == KAFKA and KAFKA_TRANSACTIONS in kafka_options(feed.place):
        await execution.services.catalogs.check_versions(f'option "{KAFKA_TRANSACTIONS}" of a Kafka topic is', _KAFKA_TRANSACTIONS_SINCE)
    warnings = await directory_warnings(feed, before, execution) if feed.format in FILE_FORMATS else ()
    put_feed(execution.txn, feed)
    return warnings


def _altered(feed: ChangeFeed, statement: AlterFeedStatement) -> ChangeFeed:
    """Return a feed after an ALTER.  One that has failed tries again.  Raises ObjectNotInStateError, InvalidParameterError."""
    if feed.resolved == MAX_TIMESTAMP:
        raise ObjectNotInStateError(
            f'changefeed "{feed.name}" has failed and cannot continue: {feed.why}', hint="Drop it, and create another one."
        )
    if statement.is_paused is None:
        feed = _configured(feed, feed.place if statement.place is None else statement.place, statement.options)
    is_paused = feed.state is FeedState.PAUSED if statement.is_paused is None else statement.is_paused
    # Its node finds with the next round that it does not run the feed any more.
    return msgspec.structs.replace(feed, state=FeedState.PAUSED if is_paused else FeedState.RUNNING, node_id=0, why="")


def _configured(feed: ChangeFeed, place: str, options: Mapping[str, str]) -> ChangeFeed:
    """Return a feed with a place and some options; it keeps its other ones.  Raises InvalidParameterError, FeatureNotSupportedError."""
    formats = _formats_of(place)
    unknown = sorted(set(options) - set(_OPTIONS))
    if unknown:
        raise InvalidParameterError(f'unrecognized option "{unknown[0]}"', hint=f"The options are {', '.join(_OPTIONS)}.")
    wanted = options.get("format", feed.format if feed.format in formats else formats[0]).lower()
    if wanted not in formats:
        raise InvalidParameterError(f'format "{wanted}" is not possible there', hint="Files take jsonl or parquet, others JSON.")
    chosen = wanted if formats is FILE_FORMATS else formats[0]
    for name in options:
        if chosen not in _OPTIONS[name]:
            raise InvalidParameterError(f'option "{name}" is only for changefeeds into {" and ".join(_OPTIONS[name])}')
    large_rows = options.get("large_rows", "key" if feed.omits_large_rows else "fail").lower()
    if large_rows not in ("fail", "key"):
        raise InvalidParameterError(f'invalid value for option "large_rows": "{large_rows}"', hint="Give 'fail' or 'key'.")
    return msgspec.structs.replace(
        feed,
        place=place,
        format=chosen,
        interval_ms=_interval_ms(options["interval"]) if "interval" in options else feed.interval_ms or _INTERVAL_MS[chosen],
        request_bytes=_request_bytes(options["request_bytes"]) if "request_bytes" in options else feed.request_bytes,
        omits_large_rows=large_rows == "key",
        resolved_key=options.get("resolved_key", feed.resolved_key),
        sends_tombstones=_is_on("tombstones", options["tombstones"]) if "tombstones" in options else feed.sends_tombstones,
        # Another sink gets the unfinished step from its beginning.
        progress=feed.progress if (place, chosen) == (feed.place, feed.format) else None,
    )


def _is_on(name: str, text: str) -> bool:
    try:
        return bool(parse_text(text, BOOL))
    except SqlError:
        raise InvalidParameterError(f'invalid value for option "{name}": "{text}"', hint="Give 'true' or 'false'.") from None


def _formats_of(place: str) -> tuple[str, ...]:
    """Check a path or URL, and return the formats that it takes.  Raises InvalidParameterError, FeatureNotSupportedError."""
    found = _SCHEME.match(place)
    scheme, rest = ("file", place) if found is None else (found[1].lower(), place[found.end() :])
    if scheme not in _FORMATS:
        raise InvalidParameterError(
            f"a changefeed cannot write to {scheme}://", hint="It takes a path, or a URL of file, s3, gs, http, https or kafka."
        )
    if scheme == "file" and not rest.startswith(("/", "localhost/") if found else "/"):
        raise InvalidParameterError("the path of a changefeed must be absolute, because any node may write it")
    if scheme == "kafka":
        kafka_place(place)
        check_kafka_client()
    elif _FORMATS[scheme][0] == HTTP:
        http_place(place)
    elif scheme != "file" and rest[:1] in "/?":
        raise InvalidParameterError("the URL of a changefeed names no bucket", hint=f"Write {scheme}://bucket/directory.")
    return _FORMATS[scheme]


def _request_bytes(text: str) -> int:
    try:
        return int(_REQUEST_BYTES.read(text))
    except InvalidParameterError:
        raise InvalidParameterError(f'invalid value for option "request_bytes": "{text}"', hint="Give '1KiB' to '1GiB'.") from None


def _interval_ms(text: str) -> int:
    value = parse_text(text, INTERVAL)
    assert isinstance(value, tuple), value
    months, days, microseconds = value
    found: int = (days * _DAY_US + microseconds) // 1000
    if months or not INTERVAL_MS_MIN <= found <= _DAY_US // 1000:
        raise InvalidParameterError("the interval of a changefeed must lie between 200 ms and a day")
    return found
