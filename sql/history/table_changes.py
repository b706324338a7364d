"""Reads the changes of a table between two moments, as Arrow batches in key order.

    Transaction.changes ─▶ versions of each key ─▶ insert, update or delete, with the row's values ─▶ batches

Invariants:
- Batches have the visible columns of one version of the table, then `_change` and `_timestamp`.  Rows that were stored before a column
  was added have its initial value.
- `all` gives every committed version, those of a key from the oldest on.  `net` gives a key once, unless it is the same at both moments.
- A deleted row shows its last values.  A row that did not exist at any of the moments, nor between them, is left out.

Not here: whether that version of the table can read the rows of those moments (`table_versions`).
"""

from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing
from enum import StrEnum
from functools import partial
from typing import NamedTuple

import msgspec
import pyarrow as pa

from dsdb.scheduler import turn
from dsdb.sql.bind.queries.change_functions import with_change
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.stored.collation_versions import has_other_version
from dsdb.sql.ports.stages import LeafStage
from dsdb.sql.ports.transactions import StageRunner, Transaction, VersionBatch
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema
from dsdb.sql.session.context.services import TransactionStart
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.encoding.row_arrow import array_to_datums, arrow_type
from dsdb.storage.encoding.row_codec import decode_batches, decode_datum
from dsdb.storage.keys import Span, key_after, prefix_span
from dsdb.storage.timestamp import Timestamp

PAGE_ROWS_MAX = 1_024
PAGE_BYTES = 4 << 20
"""Rows that `stored_pages` reads at once."""


class ChangeKind(StrEnum):
    """The kind of a row's change."""

    INSERT = "insert"
    UPDATE = "update"
    DELETE = "delete"


class ChangedRows(NamedTuple):
    """Some changes, with all of each row that they concern.

    row_ids: the hidden key of each, in a table without a primary key.  key_at: returns the stored key of a change, if that is known.
    """

    batch: pa.RecordBatch
    row_ids: pa.Array | None = None
    key_at: Callable[[int], bytes] | None = None


class StoredChange(NamedTuple):
    """A row's change between two stored values.  At most one of them is None."""

    key: bytes
    value: bytes | None
    previous: bytes | None
    ts: Timestamp

    @property
    def kind(self) -> ChangeKind:
        """What happened."""
        return ChangeKind.DELETE if self.value is None else ChangeKind.INSERT if self.previous is None else ChangeKind.UPDATE


class TableChanges:
    """Reads the changes of one version of a table.

    is_for_copy: for a receiver that knows rows by the text of their keys.  An update that spells a key otherwise, such as 1.0 as 1.00, is
    then a delete and an insert.  with_virtual: virtual columns keep their places, with NULL, for a query that computes them.
    """

    def __init__(self, table: TableDescriptor, *, is_for_copy: bool = False, with_virtual: bool = False) -> None:
        self.table = table
        self._rows = rows_of(table)
        positions = [at for at, column in enumerate(table.columns) if not column.hidden and (with_virtual or not column.is_virtual)]
        self._width = len(positions)
        positions += [position for position in self._rows.key_positions if position not in positions]
        self._key_places = [positions.index(position) for position in self._rows.key_positions]
        """Of the key's columns in the scan."""
        self.columns = tuple(
            ResultColumn(column.name, column.type) for column in with_change(table).columns if with_virtual or not column.is_virtual
        )
        self.schema = arrow_schema(self.columns)
        self._scan = self._rows.scan(positions, [f"c{position}" for position in positions])
        self._key_columns = [self._scan.columns[place] for place in self._key_places]
        self._splits_respelled = is_for_copy and not all(pa.types.is_integer(arrow_type(column)) for column in self._key_columns)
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
        start: bytes = b"",
        *,
        kind: ChangeKind = ChangeKind.INSERT,
        changed_at: Timestamp | None = None,
    ) -> AsyncIterator[ChangedRows]:
        """Yield all rows at a timestamp as changes of one kind, made then unless `changed_at` is given.

        start: the least key.  Raises PortError.
        """
        stage = LeafStage(scan=msgspec.structs.replace(self._scan, spans=(self._span_from(start),)), ordered=True)
        # Another version of ICU would make other keys than the stored ones.
        has_keys = not has_other_version(self.table.primary)
        async with aclosing(runner.run(stage, begin(read_ts=ts))) as batches:  # type: ignore[type-var]
            async for batch in batches:
                count, key_at = batch.num_rows, partial(self._key_in, batch) if has_keys else None
                yield self._changed(batch, [kind] * count, [changed_at or ts] * count, key_at)

    async def between(
        self, begin: TransactionStart, after: Timestamp, until: Timestamp, start: bytes = b"", *, is_net: bool = False
    ) -> AsyncIterator[ChangedRows]:
        """Yield the changes with after < timestamp ≤ until.  start: the least key; is_net: only the difference between both moments.

        Raises InvalidParameterError if old versions are no longer kept, PortError.
        """
        if after >= until:
            return
        async with (
            aclosing(begin().changes(self._span_from(start), after, until, with_base=True)) as pieces,  # type: ignore[type-var]
            aclosing(stored_changes(pieces, after, is_net=is_net)) as changes,
        ):
            async for found in changes:
                yield self._decoded(found)

    def _span_from(self, start: bytes) -> Span:
        return Span(max(start, self._rows.span.start), self._rows.span.end)

    def _key_in(self, scanned: pa.RecordBatch, at: int) -> bytes:
        arrays = [scanned.column(place).slice(at, 1) for place in self._key_places]
        return self._rows.key_of([array_to_datums(*each)[0] for each in zip(self._key_columns, arrays)])

    def _decoded(self, found: list[StoredChange]) -> ChangedRows:
        if self._splits_respelled:
            found = self._split_respelled(found)
        batch = decode_batches([each.value or each.previous or b"" for each in found], self._layouts, self._scan.columns, self._initials)
        return self._changed(batch, [each.kind for each in found], [each.ts for each in found], lambda at: found[at].key)

    def _split_respelled(self, found: list[StoredChange]) -> list[StoredChange]:
        """Replace each update that changes the spelling of its key by a delete and an insert."""
        updates = {at: (each.previous, each.value) for at, each in enumerate(found) if each.previous and each.value}
        if not updates:
            return found
        old, new = [decode_batches(values, self._layouts, self._key_columns, self._initials) for values in zip(*updates.values())]
        # Compare bytes and texts, because -0.0 equals 0.0.
        if old.serialize().equals(new.serialize()):
            return found
        olds, news = [map(repr, zip(*map(array_to_datums, self._key_columns, batch.columns))) for batch in (old, new)]
        respelled = {at for at, before, after in zip(updates, olds, news) if before != after}
        split: list[StoredChange] = []
        for at, each in enumerate(found):
            split += [each._replace(value=None), each._replace(previous=None)] if at in respelled else [each]
        return split

    def _changed(
        self, scanned: pa.RecordBatch, kinds: Sequence[str], timestamps: Sequence[Timestamp], key_at: Callable[[int], bytes] | None
    ) -> ChangedRows:
        arrays = [*scanned.columns[: self._width], pa.array(kinds, pa.string()), pa.array(timestamps, pa.int64())]
        typed = [array if array.type == field.type else array.cast(field.type) for array, field in zip(arrays, self.schema)]
        row_ids = scanned.column(self._width) if scanned.num_columns > self._width else None
        return ChangedRows(pa.RecordBatch.from_arrays(typed, schema=self.schema), row_ids, key_at)


async def stored_pages(prefix: bytes, reader: Callable[[], Transaction]) -> AsyncGenerator[list[tuple[bytes, bytes]]]:
    """Yield all rows of an index in order, a few MiB at a time, each with its key after the prefix.  Raises PortError."""
    span, limit = prefix_span(prefix), 16
    while rows := await reader().scan(span, limit=limit):
        yield [(key[len(prefix) :], value) for key, value in rows]
        if len(rows) < limit:
            return
        span = Span(key_after(rows[-1][0]), span.end)
        limit = max(min(PAGE_ROWS_MAX, PAGE_BYTES // max([len(value) for _, value in rows])), 1)
        await turn()


async def stored_changes(
    pieces: AsyncIterator[VersionBatch], after: Timestamp, *, is_net: bool = False
) -> AsyncGenerator[list[StoredChange]]:
    """Pair each version with the one before it.  pieces: those since `after`, with their bases.  Raises their errors."""
    pending: list[tuple[Timestamp, bytes | None]] = []
    last_key = b""
    async for piece in pieces:
        found: list[StoredChange] = []
        for key, ts, value in zip(*piece):
            if key != last_key:
                _add_key(found, last_key, pending, after, is_net=is_net)
                pending, last_key = [], key
            pending.append((ts, value))
        if found:
            yield found
    found = []
    _add_key(found, last_key, pending, after, is_net=is_net)
    if found:
        yield found


def _add_key(
    found: list[StoredChange], key: bytes, versions: Sequence[tuple[Timestamp, bytes | None]], after: Timestamp, *, is_net: bool
) -> None:
    """Add the changes of one key.  versions: the newest first; the last one may be its value at `after`."""
    if not versions:
        return
    previous = versions[-1][1] if versions[-1][0] == after else None
    if is_net:
        ts, value = versions[0]
        if value != previous:
            found.append(StoredChange(key, value, previous, ts))
        return
    for ts, value in reversed(versions):
        if ts > after and (value is not None or previous is not None):
            found.append(StoredChange(key, value, previous, ts))
            previous = value
