"""AS OF SYSTEM TIME: converts its text to a timestamp, and refuses tables whose rows of that time are elsewhere.

    '-10s', '-1 hour'              an interval before now
    '2026-01-31 12:00:00+00'       a time of day; UTC if it has no zone
    453012345678901248             a timestamp of the oracle, as a number
    follower_read_timestamp()      some seconds ago, when any replica should be able to serve the read

The timestamp must have been issued, so that no later commit can come before it.  Times in the future are refused.  Statements use the
present catalogue, with its present names and columns.

If the text names a fixed time that this node knows to be in the past, the oracle is not needed, and may be unavailable.
"""

import re
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress

import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.catalog_rows import read_table
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.errors import InvalidParameterError, ObjectNotInStateError, SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.text.characters import capped_int
from dsdb.sql.types.sql_type import INTERVAL, TIMESTAMPTZ
from dsdb.sql.types.text_format import parse_text
from dsdb.storage.timestamp import MIN_TIMESTAMP, TimeOfDay, Timestamp, timestamp_at, wall_us_of

with deferrable_imports():
    from dsdb.sql.history.table_versions import lacking_columns, lacking_error, table_versions, was_filled

FOLLOWER_READ = "follower_read_timestamp()"
FOLLOWER_READ_AGO = "-5s"
"""Used if no closed timestamp is known: somewhat longer than replicas need to close timestamps."""
ORACLE_WAIT_S = 0.5
"""After this time, a node that is cut off converts a time of day by what it knows."""
_NUMBER = re.compile(r"\s*(\d+)(\.\d*)?\s*")
_MICROSECONDS_A_DAY = 86_400_000_000
_DAYS_A_MONTH = 30


async def past_timestamp(text: str, services: Services) -> Timestamp:
    """Return the timestamp that a text means.  Raises InvalidParameterError, and the oracle's errors."""
    if text.strip().lower() == FOLLOWER_READ:
        known = services.follower_read_ts()
        if known > MIN_TIMESTAMP:
            return known
        text = FOLLOWER_READ_AGO
    if not _is_interval(text) and (issued := await _known_timestamp(moment_of(text, 0), services)) is not None:
        return issued
    now = await services.begin().read_timestamp()
    line = services.time_line()
    now_us = wall_us_of((), now) if line is None else line.wall_ms * 1000
    moment = moment_of(text, now_us)
    if moment == TimeOfDay(now_us):
        return now
    # The oracle reads its clock in whole milliseconds.
    if moment.wall_us // 1000 > now_us // 1000 if isinstance(moment, TimeOfDay) else moment > now:
        raise InvalidParameterError(f"cannot read AS OF SYSTEM TIME '{text}': it is in the future")
    if (ts := _timestamp_of(moment, services)) <= MIN_TIMESTAMP:
        raise InvalidParameterError(f"cannot read AS OF SYSTEM TIME '{text}': it is before all time")
    return min(ts, now)


async def _known_timestamp(moment: Timestamp | TimeOfDay, services: Services) -> Timestamp | None:
    """Return the timestamp of a moment if this node knows that it was issued."""
    line = services.time_line()
    if isinstance(moment, TimeOfDay) and (line is None or line.wall_ms * 1000 < moment.wall_us):
        # Another oracle may have started since the last answer.
        with trio.move_on_after(ORACLE_WAIT_S), suppress(PortError):
            await services.begin().read_timestamp()
    ts = _timestamp_of(moment, services)
    return ts if MIN_TIMESTAMP < ts <= services.latest_issued() else None


async def check_rows_stayed(table_ids: Iterable[int], execution: Execution, read_columns: Mapping[int, Collection[int]]) -> None:
    """Check that the rows of tables were then where they are now, and had the columns that a statement reads.

    read_columns: ids of columns by table id.  Raises ObjectNotInStateError.
    """
    if execution.may_use_indexes():
        return  # the catalogue has not changed since
    for named, present in [(family[0], each) for family in map(execution.catalog.family, table_ids) for each in family]:
        before = None if present.is_view else await read_table(execution.txn, present.table_id)
        if before is None:
            continue
        _check_not_moved(before, present)
        if present.partition_key is None:
            names = {each.name for each in named.columns if each.column_id in read_columns.get(named.table_id, ())}
            await _check_had_columns(before, present, [each.column_id for each in present.columns if each.name in names], execution)


def _check_not_moved(before: TableDescriptor, present: TableDescriptor) -> None:
    """Check that a table has the same partitions, children and primary index as then."""
    refused = f'the rows that table "{present.name}" had then cannot be queried'
    if before.partition_key and present.partition_key and before.partition_key.moves != present.partition_key.moves:
        raise ObjectNotInStateError(
            f"{refused}: a partition was attached, detached or dropped since",
            hint="Query the partitions by their names.  BACKUP ... AS OF SYSTEM TIME reads the table as it was.",
        )
    if before.child_moves != present.child_moves:
        raise ObjectNotInStateError(
            f"{refused}: a table has begun or ceased to inherit from it since",
            hint="BACKUP ... AS OF SYSTEM TIME reads the table as it was.",
        )
    if present.partition_key is None and before.primary.index_id != present.primary.index_id:
        raise ObjectNotInStateError(
            f"{refused}: it was emptied by TRUNCATE or written anew since", hint="BACKUP ... AS OF SYSTEM TIME still reads them."
        )


async def _check_had_columns(before: TableDescriptor, present: TableDescriptor, read: list[int], execution: Execution) -> None:
    """Check that NULL is the right value for each column that is read, and that the rows lacked then.  read: ids of columns."""
    lacking = lacking_columns(before, present, read)
    if not lacking:
        return
    then = await execution.txn.read_timestamp()
    found = await table_versions(execution.services.begin, present.table_id, then, execution.catalog.known_from)
    versions = [*(table for _, table in found if table is not None), present]
    for column in lacking:
        if not column.nullable or was_filled(column, versions):
            raise lacking_error(present, column)


def moment_of(text: str, now_us: int) -> Timestamp | TimeOfDay:
    """Return the timestamp or the time of day that a text names.  Raises InvalidParameterError."""
    if number := _NUMBER.fullmatch(text):
        return Timestamp(capped_int(number[1]))
    try:
        if _is_interval(text):
            interval = parse_text(text, INTERVAL)
            assert isinstance(interval, tuple), interval
            months, days, microseconds = interval
            return TimeOfDay(now_us + (months * _DAYS_A_MONTH + days) * _MICROSECONDS_A_DAY + microseconds)
        wall_us = parse_text(text, TIMESTAMPTZ)
        assert isinstance(wall_us, int), wall_us
        return TimeOfDay(wall_us)
    except SqlError as error:
        raise InvalidParameterError(
            f"AS OF SYSTEM TIME '{text}' is not a time", hint="Write '-10s', '2026-01-31 12:00:00', or a timestamp as a number."
        ) from error


def _is_interval(text: str) -> bool:
    return text.lstrip().startswith(("-", "+"))


def _timestamp_of(moment: Timestamp | TimeOfDay, services: Services) -> Timestamp:
    return timestamp_at(services.oracle_starts(), moment.wall_us) if isinstance(moment, TimeOfDay) else moment
