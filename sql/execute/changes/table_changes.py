"""Reads the changes of a table between two moments, as Arrow batches in key order.

    Transaction.changes ─▶ versions of each key ─▶ insert, update or delete, with the row's values ─▶ batches

Invariants:
- Batches have the visible columns of one version of the table, then `_change` and `_timestamp`.  Rows that were stored before a column
  was added have its initial value.
- `all` gives every committed version, those of a key from the oldest on.  `net` gives a key once, unless it is the same at both moments.
- A deleted row shows its last values.  A row that did not exist at any of the moments, nor between them, is left out.

Not here: whether that version of the table can read the rows of those moments (`table_history`).
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from enum import StrEnum
from typing import NamedTuple

import pyarrow as pa

from dsdb.sql.bind.queries.change_functions import with_change
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.execute.services import TransactionStart
from dsdb.sql.ports import LeafStage, StageRunner
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.encoding.row_codec import decode_batches, decode_datum
from dsdb.storage.timestamp import Timestamp


class ChangeKind(StrEnum):
    """What happened to a row."""

    INSERT = "insert"
    UPDATE = "update"
    DELETE = "delete"


class _Rows(NamedTuple):
    """Changed rows, as lists of equal length.  values: stored values."""

    values: list[bytes]
    kinds: list[str]
    timestamps: list[Timestamp]

    def add(self, value: bytes | None, previous: bytes | None, ts: Timestamp) -> None:
        """Add a change from one value to another."""
        if value is not None:
            self.values.append(value)
            self.kinds.append(ChangeKind.INSERT if previous is None else ChangeKind.UPDATE)
        elif previous is not None:
            self.values.append(previous)
            self.kinds.append(ChangeKind.DELETE)
        else:
            return
        self.timestamps.append(ts)


class TableChanges:
    """Reads the changes of one version of a table."""

    def __init__(self, table: TableDescriptor) -> None:
        self.table = table
        positions = [position for position, column in enumerate(table.columns) if not column.hidden]
        columns = with_change(table).columns
        self.columns = tuple(ResultColumn(column.name, column.type) for column in columns)
        self.schema = arrow_schema(self.columns)
        self._scan = rows_of(table).scan(positions, [table.columns[position].name for position in positions])
        self._layouts = {layout.layout_id: layout for layout in self._scan.layouts}
        by_id = {column.column_id: column for column in self._scan.columns}
        self._initials = {
            column_id: decode_datum(by_id[column_id], value) for column_id, value in self._scan.initials if column_id in by_id
        }

    async def all_rows(
        self,
        begin: TransactionStart,
        runner: StageRunner,
        ts: Timestamp,
        *,
        kind: ChangeKind = ChangeKind.INSERT,
        changed_at: Timestamp | None = None,
    ) -> AsyncIterator[pa.RecordBatch]:
        """Yield all rows at a timestamp as changes of one kind, made then unless `changed_at` is given.  Raises PortError."""
        async with aclosing(runner.run(LeafStage(scan=self._scan, ordered=True), begin(read_ts=ts))) as batches:  # type: ignore[type-var]
            async for batch in batches:
                rows = batch.num_rows
                yield self._batch(batch.columns, [kind] * rows, [changed_at or ts] * rows)

    async def between(
        self, begin: TransactionStart, after: Timestamp, until: Timestamp, *, is_net: bool = False
    ) -> AsyncIterator[pa.RecordBatch]:
        """Yield the changes with after < timestamp ≤ until.  is_net: only the difference between both moments.

        Raises InvalidParameterError if old versions are no longer kept, PortError.
        """
        if after >= until:
            return
        pending: list[tuple[Timestamp, bytes | None]] = []
        last_key = b""
        async with aclosing(begin().changes(rows_of(self.table).span, after, until, with_base=True)) as pieces:  # type: ignore[type-var]
            async for piece in pieces:
                found = _Rows([], [], [])
                for key, ts, value in zip(*piece):
                    if key != last_key:
                        _add_key(found, pending, after, is_net=is_net)
                        pending, last_key = [], key
                    pending.append((ts, value))
                if found.values:
                    yield self._decoded(found)
        found = _Rows([], [], [])
        _add_key(found, pending, after, is_net=is_net)
        if found.values:
            yield self._decoded(found)

    def _decoded(self, found: _Rows) -> pa.RecordBatch:
        batch = decode_batches(found.values, self._layouts, self._scan.columns, self._initials)
        return self._batch(batch.columns, found.kinds, found.timestamps)

    def _batch(self, columns: Sequence[pa.Array], kinds: Sequence[str], timestamps: Sequence[Timestamp]) -> pa.RecordBatch:
        arrays = [*columns, pa.array(kinds, pa.string()), pa.array(timestamps, pa.int64())]
        typed = [array if array.type == field.type else array.cast(field.type) for array, field in zip(arrays, self.schema)]
        return pa.RecordBatch.from_arrays(typed, schema=self.schema)


def _add_key(found: _Rows, versions: Sequence[tuple[Timestamp, bytes | None]], after: Timestamp, *, is_net: bool) -> None:
    """Add the changes of one key.  versions: the newest first; the last one may be its value at `after`."""
    if not versions:
        return
    previous = versions[-1][1] if versions[-1][0] == after else None
    if is_net:
        ts, value = versions[0]
        if value != previous:
            found.add(value, previous, ts)
        return
    for ts, value in reversed(versions):
        if ts > after:
            found.add(value, previous, ts)
            previous = value
