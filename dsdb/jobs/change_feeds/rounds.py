"""Decides what a changefeed sends next, so that a receiver that applies all rows in order has a copy of the table.

    start S                                    all rows at S, as inserts
    nothing but rows changed                   the changes since `resolved`
    the columns changed at T                   the changes up to T+1, then all rows at T+1, as updates
    TRUNCATE, a rewrite, another key at T      all old rows, as deletes at T; then all rows at T+1, as inserts

Invariants:
- A round reads with the descriptor that the table had at that time, so it needs no lease on the catalogue and never lacks a column.
- The rounds follow from their two timestamps alone, so a step that failed can be continued in its middle.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import NamedTuple

import pyarrow as pa

from dsdb.protocol.messages import Column
from dsdb.sql.catalog.catalog_rows import read_table
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.errors import UndefinedTableError
from dsdb.sql.history.table_changes import ChangedRows, ChangeKind, TableChanges
from dsdb.sql.history.table_versions import table_versions
from dsdb.sql.session.context.services import Services
from dsdb.sql.types.enum_labels import EnumLabels
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp, before

Rows = Callable[[bytes], AsyncIterator[ChangedRows]]
"""Yields rows from a key on."""
QUIET_S = 10.0
"""Time between two resolved timestamps while nothing changes."""


class SinkError(Exception):
    """The sink did not take the rows."""


class RefusedError(SinkError):
    """The sink will never take the rows, until the user changes it or the feed."""


class Round(NamedTuple):
    """Changes of a table up to a moment, all with the same columns.

    key: names of the primary key's columns, none if it is hidden; columns, schema: of the batches; until: the latest timestamp of a row;
    is_resolved: whether the sink has everything up to `until` when it has this round; rows: its parts, in order.
    """

    table: str
    key: Sequence[str]
    columns: Sequence[Column]
    schema: pa.Schema
    until: Timestamp
    is_resolved: bool = True
    rows: Sequence[Rows] = ()


NO_ROUND = Round("", (), (), pa.schema([]), MIN_TIMESTAMP)
"""Before the first round."""


class FeedStep(NamedTuple):
    """Rounds after which the sink has everything up to `until`.  is_behind: more is known to follow."""

    rounds: Sequence[Round]
    until: Timestamp
    is_behind: bool


async def first_step(services: Services, table_id: int, start: Timestamp) -> FeedStep:
    """Return the rows that a feed begins with.  Raises InvalidParameterError if they are no longer kept, PortError."""
    table = await read_table(services.begin(read_ts=start), table_id)
    # A start that version 0.1.0 did not store is a guess, and may lie just before the table was created.
    return FeedStep([] if table is None else [_all_rows(services, table, start, ChangeKind.INSERT)], start, is_behind=True)


async def next_step(services: Services, table_id: int, resolved: Timestamp, now: Timestamp) -> FeedStep:
    """Return what follows a resolved timestamp.

    Raises UndefinedTableError after the last change of a dropped table, InvalidParameterError if versions are no longer kept, PortError.
    """
    first, *later = await table_versions(services.begin, table_id, resolved, now)
    old = first.table
    for ts, new in later:
        if old is not None and new is not None and _shape(old) == _shape(new):
            old = new
        elif before(ts) > resolved:
            return FeedStep([] if old is None else [_changes(services, old, resolved, before(ts))], before(ts), is_behind=True)
        elif new is None:
            raise UndefinedTableError("its table was dropped")
        elif ts == now:
            return FeedStep([], resolved, is_behind=True)
        else:
            return _step_across(services, old, new, ts)
    if old is None:
        raise UndefinedTableError("its table was dropped")
    return FeedStep([_changes(services, old, resolved, now)], now, is_behind=False)


def _step_across(services: Services, old: TableDescriptor | None, new: TableDescriptor, ts: Timestamp) -> FeedStep:
    """Return the rounds that replace the rows of one version of a table by those of the next, which began at a timestamp."""
    # The new rows have a later timestamp than the deletions, for receivers that order rows by it.
    until = Timestamp(ts + 1)
    if old is not None and _key_shape(old) == _key_shape(new) and not new.has_hidden_key(new.primary):
        changed, updated = _changes(services, new, before(ts), until), _all_rows(services, new, until, ChangeKind.UPDATE)
        return FeedStep([updated._replace(rows=[*changed.rows, *updated.rows])], until, is_behind=True)
    rounds = [_all_rows(services, new, until, ChangeKind.INSERT)]
    if old is not None:
        changes = TableChanges(old)
        deleted = partial(changes.all_rows, services.begin, services.runner, before(ts), kind=ChangeKind.DELETE, changed_at=ts)
        rounds.insert(0, _round(changes, ts, deleted)._replace(is_resolved=False))
    return FeedStep(rounds, until, is_behind=True)


def _shape(table: TableDescriptor) -> tuple[object, ...]:
    """Return what decides how the rows of a table look to a receiver."""
    return _key_shape(table), [_column_shape(column) for column in table.columns if not (column.hidden or column.is_virtual)]


def _key_shape(table: TableDescriptor) -> tuple[object, ...]:
    return table.primary.index_id, [_column_shape(table.column_by_id(part.column_id)) for part in table.primary.columns]


class _Labels:
    """The labels of an enum.  Two versions are equal unless a label was renamed, because no stored row has a label that was added."""

    def __init__(self, labels: EnumLabels | None) -> None:
        self._by_number = {} if labels is None else dict(labels.values)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Labels) and all(other._by_number.get(number, label) == label for number, label in self._by_number.items())

    __hash__ = None  # type: ignore[assignment]


def _column_shape(column: ColumnDescriptor) -> tuple[object, ...]:
    names = [(_Labels(each.labels), each.fields and each.fields.names) for each in types_within(column.type)]
    return column.name, layout_column(column.column_id, column.type), names


def _changes(services: Services, table: TableDescriptor, after: Timestamp, until: Timestamp) -> Round:
    changes = TableChanges(table, is_for_copy=True)
    return _round(changes, until, partial(changes.between, services.begin, after, until))


def _all_rows(services: Services, table: TableDescriptor, ts: Timestamp, kind: ChangeKind) -> Round:
    changes = TableChanges(table)
    return _round(changes, ts, partial(changes.all_rows, services.begin, services.runner, ts, kind=kind))


def _round(changes: TableChanges, until: Timestamp, rows: Rows) -> Round:
    table = changes.table
    return Round(
        table=table.name,
        key=[] if table.has_hidden_key(table.primary) else [table.column_by_id(part.column_id).name for part in table.primary.columns],
        columns=[Column(name=column.name, type=column.type) for column in changes.columns],
        schema=changes.schema,
        until=until,
        rows=[rows],
    )
