"""Runs CREATE, ALTER and DROP CHANGEFEED, which only write the feed's row.  A node finds it there (`dsdb.jobs.change_feeds`)."""

import re

import msgspec

from dsdb.sql.catalog.change_feeds import ChangeFeed, FeedState, change_feed, feed_key, put_feed
from dsdb.sql.errors import DuplicateObjectError, InvalidParameterError, ObjectNotInStateError, UndefinedObjectError
from dsdb.sql.execute.changes.kafka_place import check_kafka_client, kafka_place
from dsdb.sql.execute.result import Notice, Result
from dsdb.sql.execute.roles.administration import check_superuser
from dsdb.sql.execute.services import Execution, find_table
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.parse.feed_statements import CreateFeedStatement, DropFeedStatement, FeedStatement
from dsdb.sql.types.sql_type import INTERVAL
from dsdb.sql.types.text_format import parse_text

HTTP = "http"
KAFKA = "kafka"
FILE_FORMATS = ("jsonl", "parquet")
INTERVAL_MS_MIN = 200
_INTERVAL_MS = {HTTP: 500, KAFKA: 500, "jsonl": 10_000, "parquet": 10_000}
"""Default pause between two rounds.  Each round with changes is a request, or a file."""
_SCHEME = re.compile(r"([a-z][a-z0-9+]*)://", re.IGNORECASE)
_FORMATS = {"http": (HTTP, "json"), "https": (HTTP, "json"), "kafka": (KAFKA, "json")}
_FORMATS |= dict.fromkeys(("file", "s3", "gs", "gcs"), FILE_FORMATS)
"""Scheme of a URL → formats that it takes, the default first."""
_DAY_US = 86_400_000_000


class FeedPlan:
    """A planned statement about a changefeed."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: FeedStatement, binder: StatementBinder) -> None:
        check_superuser(binder.access, "administer changefeeds, which use the files, keys and network of nodes")
        self._statement = statement
        self._key = feed_key(binder.database.database_id, statement.name)
        self._format, self._interval_ms, self._table_id = "", 0, 0
        if isinstance(statement, CreateFeedStatement):
            self._format, self._interval_ms = _read_options(statement)
            self._table_id = find_table(statement.table, binder.catalog, binder.session).table_id
        self._database_id = binder.database.database_id

    async def run(self, execution: Execution) -> Result:
        """Write the row.  Raises DuplicateObjectError, UndefinedObjectError, ObjectNotInStateError."""
        statement, txn = self._statement, execution.txn
        known = await change_feed(txn, self._key)
        if isinstance(statement, CreateFeedStatement):
            if known is not None:
                raise DuplicateObjectError(f'changefeed "{statement.name}" already exists')
            await execution.services.catalogs.check_versions("changefeeds are", format=2)
            put_feed(txn, self._new_feed(statement, execution))
            return Result("CREATE CHANGEFEED", row_count=None)
        if known is None:
            if isinstance(statement, DropFeedStatement) and statement.if_exists:
                notice = Notice(f'changefeed "{statement.name}" does not exist, skipping')
                return Result("DROP CHANGEFEED", row_count=None, notices=(notice,))
            raise UndefinedObjectError(f'changefeed "{statement.name}" does not exist', hint="SHOW JOBS lists them.")
        if isinstance(statement, DropFeedStatement):
            txn.delete(self._key)
            return Result("DROP CHANGEFEED", row_count=None)
        if known.state is FeedState.FAILED:
            raise ObjectNotInStateError(
                f'changefeed "{statement.name}" has failed and cannot continue: {known.why}',
                hint="Drop it, and create another one into an empty place.",
            )
        state = FeedState.PAUSED if statement.is_paused else FeedState.RUNNING
        # Its node finds with the next sign of life that it does not run the feed any more.
        put_feed(txn, msgspec.structs.replace(known, state=state, node_id=0, why=""))
        return Result("ALTER CHANGEFEED", row_count=None)

    def _new_feed(self, statement: CreateFeedStatement, execution: Execution) -> ChangeFeed:
        now_us = execution.services.now()
        return ChangeFeed(
            # Ids of jobs are made of the time and a node, so they grow, and differ without a counter.
            job_id=now_us // 1000 * 1000 + execution.services.catalogs.node_id % 1000,
            database_id=self._database_id,
            name=statement.name,
            table_id=self._table_id,
            place=statement.place,
            format=self._format,
            interval_ms=self._interval_ms,
            began_us=now_us,
        )


def _read_options(statement: CreateFeedStatement) -> tuple[str, int]:
    """Return the format and the pause between rounds.  Raises InvalidParameterError, FeatureNotSupportedError."""
    found = _SCHEME.match(statement.place)
    scheme = "file" if found is None else found[1].lower()
    if scheme not in _FORMATS:
        raise InvalidParameterError(
            f"a changefeed cannot write to {scheme}://", hint="It takes a path, or a URL of file, s3, gs, http, https or kafka."
        )
    if found is None and not statement.place.startswith("/"):
        raise InvalidParameterError("the path of a changefeed must be absolute, because any node may write it")
    unknown = sorted(set(statement.options) - {"format", "interval"})
    if unknown:
        raise InvalidParameterError(f'unrecognized option "{unknown[0]}"', hint="The options are format and interval.")
    formats = _FORMATS[scheme]
    wanted = statement.options.get("format", formats[0]).lower()
    if wanted not in formats:
        raise InvalidParameterError(f'format "{wanted}" is not possible there', hint="Files take jsonl or parquet, others JSON.")
    if scheme == "kafka":
        kafka_place(statement.place)
        check_kafka_client()
    chosen = wanted if formats is FILE_FORMATS else formats[0]
    return chosen, _interval_ms(statement.options["interval"]) if "interval" in statement.options else _INTERVAL_MS[chosen]


def _interval_ms(text: str) -> int:
    value = parse_text(text, INTERVAL)
    assert isinstance(value, tuple), value
    months, days, microseconds = value
    found: int = (days * _DAY_US + microseconds) // 1000
    if months or not INTERVAL_MS_MIN <= found <= _DAY_US // 1000:
        raise InvalidParameterError("the interval of a changefeed must lie between 200 ms and a day")
    return found
