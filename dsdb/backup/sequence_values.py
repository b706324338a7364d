"""The next values of sequences between two backups, so that a restore of any moment continues them where they were.

The issuer reserves some values ahead, and only the mark at their end is stored.  So a sequence continues after the reservation that was in
use at the moment, or where it stood at the next backup if that was still in the same reservation.
"""

from collections.abc import Collection
from contextlib import aclosing

import pyarrow as pa

from dsdb.backup.folder import BackupFolder
from dsdb.backup.manifest import WRITTEN_AT, Manifest, TableFile
from dsdb.backup.table_files import TableFileWriter, read_rows
from dsdb.backup.threads import in_thread
from dsdb.sql.catalog.sequence_rows import sequence_value_key
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.session.context.services import Services
from dsdb.sql.types.sql_type import BIGINT, BYTEA
from dsdb.storage.keys import Span
from dsdb.storage.timestamp import Timestamp

_COLUMNS = (ResultColumn("sequence_id", BIGINT), ResultColumn(WRITTEN_AT, BIGINT), ResultColumn("next_value", BYTEA))
"""next_value: digits, because it may need more than 64 bits; NULL for the sequence's start."""


async def write_next_values(
    services: Services, folder: BackupFolder, ids: Collection[int], since: Timestamp, until: Timestamp
) -> tuple[TableFile, ...]:
    """Write the values of some sequences at `since`, and their later versions.  Raises InvalidParameterError if these are gone."""
    if not ids:
        return ()
    by_key = {sequence_value_key(number): number for number in sorted(ids)}
    writer = await in_thread(TableFileWriter, folder, TableFile(name="sequences.parquet", start="", end=""), _COLUMNS)
    first = await services.begin(read_ts=since).get(list(by_key))
    await in_thread(writer.write, [_batch([(number, since, value) for number, value in zip(by_key.values(), first)])])
    changes = services.begin().changes(Span(min(by_key), max(by_key) + b"\0"), since, until)
    async with aclosing(changes) as pieces:  # type: ignore[type-var]
        async for piece in pieces:
            versions = [(by_key[key], ts, value) for key, ts, value in zip(*piece) if key in by_key]
            await in_thread(writer.write, [_batch(versions)] if versions else [])
    return (await in_thread(writer.finish),)


def _batch(versions: list[tuple[int, Timestamp, bytes | None]]) -> pa.RecordBatch:
    return pa.record_batch([list(column) for column in zip(*versions)], schema=arrow_schema(_COLUMNS))


def next_values_at(folder: BackupFolder, saved: Manifest, moment: Timestamp) -> dict[int, int]:
    """Return the next values at a moment before an incremental backup, by id; none for a sequence at its start.  Blocks."""
    latest: dict[int, tuple[Timestamp, bytes | None]] = {}
    moved: set[int] = set()
    for file in saved.sequence_files:
        for batch in read_rows(folder, file, None):
            for number, ts, value in zip(*[column.to_pylist() for column in batch.columns]):
                if ts > moment:
                    moved.add(number)
                elif number not in latest or ts > latest[number][0]:
                    latest[number] = ts, value
    found = {number: int(value) for number, (_, value) in latest.items() if value is not None}
    return found | {number: value for number, value in saved.next_values.items() if number not in moved}
