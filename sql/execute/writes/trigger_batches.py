"""Fires row triggers for many rows at once (`dsdb.sql.routines.batches`).

    BEFORE   rows ─▶ trigger 1 ─▶ trigger 2 ─▶ the rows that none has skipped        between two steps of a write
    AFTER    queued events, or queued Arrow columns ─▶ each trigger for its rows     at the end of the statement

Invariants:
- A batch has the outcome of one row after another, or no effect at all.  Its caller then fires the triggers row by row.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import aclosing, nullcontext
from functools import partial
from itertools import groupby, islice
from typing import NamedTuple, cast

import msgspec
import numpy as np
import pyarrow as pa

from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import DELETE, INSERT
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.call_batches import Allowed, CallBatch, Returned, try_batch
from dsdb.sql.execute.operators.call_values import CallValues, Places, merged_values
from dsdb.sql.execute.operators.duckdb_runs import row_parts
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.writes.bulk_changes import batches_of
from dsdb.sql.execute.writes.triggers import AsRole, TableTriggers, Trigger, fire_built_in, run_events
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.trigger_queue import Event
from dsdb.sql.table.table_rows import Row

EVENTS_MAX = 8_192
"""Queued events in one batch."""

Columns = Sequence[CallValues]
"""The values of each column of a table; none for rows that a command does not have."""


class ChangedRows(NamedTuple):
    """Some rows of a write.  order: their places in the batch."""

    order: Places
    olds: Columns
    news: Columns

    def part(self, places: Places) -> "ChangedRows":
        """Return some of them."""
        return ChangedRows(self.order[places], [each.part(places) for each in self.olds], [each.part(places) for each in self.news])


def columns_of_rows(table: TableDescriptor, rows: Sequence[Row]) -> Columns:
    """Return the columns of a table's rows, which other values may follow."""
    return [CallValues.of_items(column.type, items) for column, items in zip(table.columns, zip(*rows))]


def columns_of_arrays(table: TableDescriptor, arrays: Sequence[pa.Array]) -> Columns:
    """Do the same for Arrow arrays."""
    return [CallValues.of_array(column.type, array) for column, array in zip(table.columns, arrays)]


async def _chosen(trigger: Trigger, rows: ChangedRows, execution: Execution) -> Places:
    """Return the rows for which WHEN is true."""
    count = len(rows.order)
    if not trigger.has_condition:
        return np.arange(count)
    if trigger.set_condition is None:
        raise OutOfStepError(f'the condition of trigger "{trigger.constraint.name}" calls a routine')
    absent = [CallValues.same(column.type, None, count) for column in trigger.table.table.columns]
    inputs = dict(zip(trigger.table.condition_columns, [*(rows.olds or absent), *(rows.news or absent)]))
    return np.flatnonzero((await trigger.set_condition.of(inputs, count, begin_run(execution))).truths())


async def _fire(trigger: Trigger, rows: ChangedRows, batch: CallBatch, execution: Execution) -> Returned:
    """Call the function of a trigger.  Its rows have only the visible columns."""
    table, count = trigger.table, len(rows.order)
    new, old = [
        CallValues.of_fields(table.row_type, [own[at] for at in table.shown], count)
        if own
        else CallValues.same(table.row_type, None, count)
        for own in (rows.news, rows.olds)
    ]
    if trigger.call is not None:
        return await batch.call(trigger.call, rows.order, (new, old), trigger.event(None, None))
    returned: list[Row | None] = []
    for part in slices(list(zip(old.items(), new.items())), len(table.shown)):
        returned += [await fire_built_in(trigger.constraint, table.table, trigger.command, *pair, execution) for pair in part]
        await pause(part)
    return [(np.arange(count), [CallValues.of_items(table.row_type, returned)])]


def _names(triggers: Iterable[Trigger]) -> list[str]:
    return [each.call.routine.name for each in triggers if each.call is not None]


# ---- BEFORE ----


async def fire_before(
    triggers: TableTriggers, command: str, rows: ChangedRows, execution: Execution, allowed: Allowed, *, may_skip: bool
) -> ChangedRows | None:
    """Fire the BEFORE or INSTEAD OF triggers.  Return the rows to write or delete; None if each must go alone."""

    async def work(batch: CallBatch) -> ChangedRows:
        left = rows
        for trigger in triggers.before_row[command]:
            left = await _through(trigger, left, batch, execution) if len(left.order) else left
        if len(left.order) < len(rows.order) and not may_skip:
            raise OutOfStepError("a trigger skips rows of a join, or of a statement with RETURNING")
        return left

    return await try_batch(execution, _names(triggers.before_row[command]), work, allowed)


async def _through(trigger: Trigger, rows: ChangedRows, batch: CallBatch, execution: Execution) -> ChangedRows:
    nulls = {at: CallValues.same(trigger.table.table.columns[at].type, None, len(rows.order)) for at in trigger.table.generated}
    rows = rows._replace(news=[nulls.get(at, each) for at, each in enumerate(rows.news)])
    if not len(chosen := await _chosen(trigger, rows, execution)):
        return rows
    parts = []
    for places, [values] in await _fire(trigger, rows.part(chosen), batch, execution):
        given = np.arange(values.count) if values.fields() is not None else np.flatnonzero([row is not None for row in values.items()])
        if len(given):
            parts.append((chosen[places[given]], values.part(given).fields_or_nulls()))
    kept, fields = merged_values(parts) if parts else (chosen[:0], ())
    news = list(rows.news)
    for at, field in zip(trigger.table.shown, fields if news else ()):
        news[at] = news[at].replaced(kept, field)
    is_kept = np.ones(len(rows.order), np.bool_)
    is_kept[chosen], is_kept[kept] = False, True
    return rows._replace(news=news).part(np.flatnonzero(is_kept))


# ---- AFTER ----


async def _fire_after(fired: Sequence[tuple[Trigger, ChangedRows]], execution: Execution) -> bool:
    """Fire some triggers, each for its rows.  Return False if each event must go alone."""

    async def work(batch: CallBatch) -> bool:
        for trigger, rows in fired:
            await _fire(trigger, rows, batch, execution)
        return True

    return bool(await try_batch(execution, _names([trigger for trigger, _ in fired]), work))


async def run_in_batches(events: Iterable[Event], execution: Execution) -> None:
    """Run queued events.  Those of row triggers that follow each other form batches."""
    for (may_batch, _), following in groupby(events, partial(_kind_of, execution)):
        while some := list(islice(following, EVENTS_MAX)):
            if not may_batch or len(some) < bulk_limits.CALLS_MIN or not await _fire_events(some, execution):
                await run_events(some, execution)


def _kind_of(execution: Execution, event: Event) -> tuple[bool, int | None]:
    """Tell whether an event can be part of a batch, and as which role it runs."""
    trigger, role_id = handler if type(handler := event[0]) is AsRole else (handler, None)
    # The transaction may have replaced the function of a deferred trigger.
    return type(trigger) is Trigger and trigger.sees_only_its_row and (execution.draft is None or not trigger.may_wait), role_id


async def _fire_events(events: Sequence[Event], execution: Execution) -> bool:
    """Do what `_fire_after` does, for events of one kind."""
    with first.acting(execution) if type(first := events[0][0]) is AsRole else nullcontext():
        return await _fire_after(_by_trigger(events), execution)


def _by_trigger(events: Sequence[Event]) -> list[tuple[Trigger, ChangedRows]]:
    places = defaultdict[Trigger, list[int]](list)
    for at, event in enumerate(events):
        handler = event[0]
        places[cast("Trigger", handler.handler) if type(handler) is AsRole else handler].append(at)
    fired = []
    for trigger, own in places.items():
        columns, (_, *items) = trigger.table.table.columns, zip(*map(events.__getitem__, own))
        olds = () if trigger.command == INSERT else items[: len(columns)]
        news = () if trigger.command == DELETE else items[-len(columns) :]
        both = [[CallValues.of_items(column.type, values) for column, values in zip(columns, each)] for each in (olds, news)]
        fired.append((trigger, ChangedRows(np.array(own), *both)))
    return fired


class QueuedColumns(msgspec.Struct, eq=False):
    """The AFTER triggers for rows in Arrow form.  Implements `Handler`.

    rows: the old columns, the new ones, and for each trigger whether it fires.
    """

    triggers: Sequence[Trigger]
    rows: pa.Table

    @property
    def constraint(self) -> TriggerDescriptor:
        """One of its triggers.  None is deferrable."""
        return self.triggers[0].constraint

    @property
    def table_id(self) -> int:
        """The table that its rows are of."""
        return self.triggers[0].table_id

    async def handle(self, values: Row, execution: Execution) -> None:
        """Fire the triggers."""
        table, command, count = self.triggers[0].table.table, self.triggers[0].command, len(self.triggers)
        async for batch in batches_of(self.rows):
            arrays, chosen = batch.columns[:-count], [np.flatnonzero(each) for each in batch.columns[-count:]]
            olds = columns_of_arrays(table, () if command == INSERT else arrays)
            news = columns_of_arrays(table, () if command == DELETE else arrays[-len(table.columns) :])
            rows = ChangedRows(np.arange(batch.num_rows), olds, news)
            if not await _fire_after([(trigger, rows.part(own)) for trigger, own in zip(self.triggers, chosen) if len(own)], execution):
                await self._handle_each(batch, [ResultColumn("", each.type) for each in (*olds, *news)], execution)

    async def _handle_each(self, batch: pa.RecordBatch, columns: Sequence[ResultColumn], execution: Execution) -> None:
        fires = zip(*[each.to_pylist() for each in batch.columns[len(columns) :]])
        async with aclosing(row_parts(pa.table(batch.select(range(len(columns)))), columns)) as parts:
            async for part in parts:
                events = [(trigger, *row) for row, own in zip(part, fires) for trigger, is_fired in zip(self.triggers, own) if is_fired]
                await run_events(events, execution)


async def queue_columns(
    triggers: TableTriggers, command: str, olds: pa.RecordBatch | None, news: pa.RecordBatch | None, execution: Execution
) -> None:
    """Do what `TableTriggers.after` does, for Arrow batches.  They wait in a file if memory is short.  Raises DiskFullError."""
    queue, (old_arrays, new_arrays) = execution.open_queue(), [() if each is None else each.columns for each in (olds, news)]
    await triggers.keep_columns(command, olds, news, execution)
    if not (fired := triggers.after_row.get(command)):
        return
    count, table = len((*old_arrays, *new_arrays)[0]), triggers.table
    rows = ChangedRows(np.arange(count), columns_of_arrays(table, old_arrays), columns_of_arrays(table, new_arrays))
    fires = [np.isin(rows.order, await _chosen(each, rows, execution)) for each in fired]
    arrays = [*old_arrays, *new_arrays, *map(pa.array, fires)]
    batch = pa.record_batch(arrays, names=list(map(str, range(len(arrays)))))
    if not (is_needed := np.logical_or.reduce(fires)).any():
        return
    kept = await triggers.spooled(batch if is_needed.all() else batch.filter(is_needed), execution)
    # A write begins with small batches, whose triggers can fire together.
    if queue.events and type(last := queue.events[-1][0]) is QueuedColumns and last.triggers is fired and last.rows.schema == kept.schema:
        last.rows = pa.concat_tables([last.rows, kept])
    else:
        queue.add([(QueuedColumns(fired, kept),)])
