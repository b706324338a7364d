"""Writes the changes that a subscription has received, as sets: any number of them cost one read and three writes for each table.

    changes of a table ─▶ read the rows that they name ─▶ play them in memory, in order ─▶ delete ▸ update ▸ insert what differs in the end

The writes take the same steps as those of statements.  A table whose triggers fire for replicas gets its changes one by one instead.

Invariants:
- The tables end as if each change had been written by itself.  An UPDATE or DELETE that finds no row is an error.
- A change concerns one row, also if several are equal.

Not here: how rows are found (`replica_identity`).
"""

from collections import Counter
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import cached_property
from types import EllipsisType
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.scheduler import turn
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.bound_write import ImpliedWrite
from dsdb.sql.bind.writes.implied_writes import bind_load, bind_row_change
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import FIRST_OID, type_oid
from dsdb.sql.errors import InvalidColumnReferenceError, ObjectNotInStateError, SqlError, UndefinedColumnError, UndefinedTableError
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.execute.plans.loads import Batches, Load, Loading
from dsdb.sql.execute.writes.column_casts import name_nan_column
from dsdb.sql.execute.writes.statement_end import run_queue
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.parse.transfer.subscriptions import ReplicationStep
from dsdb.sql.ports.publishers import SourceColumns
from dsdb.sql.replication.replica_identity import RowFinder, row_finder
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn, batch_of_rows
from dsdb.sql.session.commands.administration import check_superuser
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.violations import unique_violation
from dsdb.sql.types.builtin.numeric import NanError
from dsdb.sql.types.named_objects import object_conversion
from dsdb.sql.types.text_format import text_reader
from dsdb.sql.types.type_ids import type_modifier
from dsdb.storage.datum import Datum

BLOCKS_FROM_ROWS = 4_096
"""So many new rows of a table are written as COPY writes them."""
SHOWN_CHARS_MAX = 64
"""Characters of each value of a row in errors."""
_ALTER_HINT = "Make the same change to the table here."
_ACCEPT_HINT = f"{_ALTER_HINT} To keep the table as it is, run ALTER SUBSCRIPTION ... REFRESH PUBLICATION."

Texts: TypeAlias = Sequence[str | EllipsisType | None]
"""The values of a row as the source prints them.  The ellipsis stands for a long value that an UPDATE has left as it is."""


class SentTable(msgspec.Struct, frozen=True, eq=False):
    """How the source sends the rows of a table.  identity: the numbers of the columns that find a row; former: its columns before."""

    table_id: int
    columns: SourceColumns
    identity: tuple[int, ...]
    former: SourceColumns = ()


class RowChange(NamedTuple):
    """An INSERT has no old row, and a DELETE no new one.  Of the old row only the identity counts."""

    table: SentTable
    old: Texts | None
    new: Texts | None


class ReplicationStepPlan:
    """A planned step of a subscription's transaction."""

    is_writing = True
    is_reading = True

    def __init__(self, step: ReplicationStep, binder: StatementBinder) -> None:
        check_superuser(binder.access, "apply the changes of a subscription")
        self._work = step.work
        # The statement uses the tables that its plan has looked up.
        for table_id in step.table_ids:
            if binder.catalog.table_by_id(table_id) is None:
                hint = "Create it again, or take it out of the publication. Then run ALTER SUBSCRIPTION ... REFRESH PUBLICATION."
                raise UndefinedTableError("a table of the subscription has been dropped here", hint=hint)

    async def run(self, execution: Execution) -> Result:
        """Do the work."""
        # Nobody could cut a table's copy, or a transaction of the source, into smaller ones.
        execution.txn.has_size_limit = False
        await self._work(execution)
        return Result("APPLY")


def sent_positions(table: TableDescriptor, columns: SourceColumns) -> list[int]:
    """Return the position of each column that the source sends.  Raises UndefinedColumnError, InvalidColumnReferenceError."""
    positions = {column.name: at for at, column in enumerate(table.columns) if not column.hidden}
    for name, *_ in columns:
        if name not in positions:
            raise UndefinedColumnError(f'table "{table.name}" lacks column "{name}", which the source sends', hint=_ALTER_HINT)
        if table.columns[positions[name]].generated is not None:
            message = f'column "{name}" of table "{table.name}" is generated, but the source sends its values'
            raise InvalidColumnReferenceError(message, hint="Drop its expression here, or leave the column out of the publication.")
    return [positions[name] for name, *_ in columns]


def _check_former(table: TableDescriptor, sent: SentTable) -> None:
    """Raise ObjectNotInStateError if the source has dropped or converted a column, and the table has not.  No change shows that."""
    columns = {each[0]: each for each in sent.columns}
    for former in sent.former:
        column, present = table.column(name := former[0]), columns.get(name)
        if column is None or present == former:
            continue
        if present is None:
            raise ObjectNotInStateError(f'the source no longer sends column "{name}" of table "{table.name}"', hint=_ACCEPT_HINT)
        # The oids of users' types differ between servers.  With the old scale or precision, new values would be rounded.
        _, oid, modifier = present
        if (min(oid, FIRST_OID), modifier) != (min(type_oid(column.type), FIRST_OID), type_modifier(column.type)):
            raise ObjectNotInStateError(f'the source has changed the type of column "{name}" of table "{table.name}"', hint=_ACCEPT_HINT)


class ChangeWriter:
    """Writes changes, and keeps what it has compiled for one version of the catalogue."""

    def __init__(self) -> None:
        self._tables: dict[SentTable, _TableChanges] = {}
        self._version = -1

    async def write(self, changes: Iterable[RowChange], execution: Execution) -> None:
        """Write changes that are in the source's order.  Raises SqlErrors, whose context names the table; PortError."""
        # Versions below 0 are those of drafts.
        if execution.catalog.version != self._version or self._version < 0:
            self._tables, self._version = {}, execution.catalog.version
        waiting: dict[SentTable, list[RowChange]] = {}
        for change in changes:
            if (earlier := waiting.get(change.table)) is not None:
                earlier.append(change)
                continue
            is_alone = self._compiled(change, execution).has_triggers
            # A table's columns may change between two of its rows.
            if is_alone or any(each.table_id == change.table.table_id for each in waiting):
                await self._write_sets(waiting, execution)
            waiting[change.table] = [change]
            if is_alone:
                await self._write_sets(waiting, execution)
        await self._write_sets(waiting, execution)

    def _compiled(self, change: RowChange, execution: Execution) -> "_TableChanges":
        if change.table not in self._tables:
            try:
                self._tables[change.table] = _TableChanges(change.table, execution.binder())
            except SqlError as error:
                error.detail = error.detail or f"The source sent the row {_spelled(change.table, change.new or change.old or ())}."
                raise
        return self._tables[change.table]

    async def _write_sets(self, waiting: dict[SentTable, list[RowChange]], execution: Execution) -> None:
        for sent, changes in waiting.items():
            try:
                await self._tables[sent].write(changes, execution)
                if execution.queue is not None:
                    await run_queue(execution)
            except SqlError as error:
                if isinstance(error, NanError):
                    error.table_id = error.table_id or sent.table_id
                error.add_context(f'table "{self._tables[sent].name}"')
                raise
            execution.written_by_nested = frozenset()
        waiting.clear()


class _Slot:
    """A row while changes are played.  stored: None if it is new; values: of the sent columns, None once it is deleted."""

    __slots__ = ("stored", "values")

    def __init__(self, stored: Row | None, values: Sequence[Datum] | None) -> None:
        self.stored, self.values = stored, values


class _Write:
    """One of the three writes of a table.  As in PostgreSQL, it fires no trigger for statements."""

    def __init__(self, bound: ImpliedWrite) -> None:
        write, scalars, given = bound
        if write.triggers is not None:
            for_rows = tuple([each for each in write.triggers.triggers if each.descriptor.is_row])
            write = msgspec.structs.replace(write, triggers=write.triggers._replace(triggers=for_rows) if for_rows else None)
        self.compiled = CompiledWrite(write, scalars, compile_operator)
        self._steps = self.compiled.steps(write.actions[0], given)

    async def run(self, olds: Sequence[Row], rows: Sequence[Row], execution: Execution) -> None:
        """Write rows."""
        if rows:
            writing = self.compiled.beginning()(begin_run(execution))
            await self._steps.all_rows(olds, rows, writing)
            await writing.finish()


class _TableChanges:
    """Writes the changes of one table."""

    def __init__(self, sent: SentTable, binder: StatementBinder) -> None:
        table = binder.catalog.table_by_id(sent.table_id)
        assert table is not None, "the step has found it"
        self._sent, self._table, self.name = sent, table, f"{binder.names.schema_of(table)}.{table.name}"
        self._positions = sent_positions(table, sent.columns)
        _check_former(table, sent)
        target = WriteTarget(table, binder.database.name)
        self._insert = _Write(bind_load(target, binder, self._positions))
        self._load = Load(target, binder, self._positions)
        self._update = _Write(bind_row_change(target, binder, self._positions))
        self._delete = _Write(bind_row_change(target, binder, None))
        family = binder.catalog.family(table.table_id) if table.partition_key is not None else (table,)
        self.has_triggers = any(each.is_row and each.firing.holds(is_replica=True) for member in family for each in member.triggers)

    @cached_property
    def _finder(self) -> RowFinder:
        # Every row would match.  PostgreSQL checks only the identity of a partition, also if it sends the changes as those of the root.
        if self._sent.columns and not self._sent.identity:
            raise ObjectNotInStateError(
                f'the source has changed a row of table "{self._table.name}", which has no replica identity there',
                hint="Give the partitioned table a primary key at the source, and make this change here yourself.",
            )
        return row_finder(self._delete.compiled, self._positions, self._sent.identity)

    async def write(self, changes: Sequence[RowChange], execution: Execution) -> None:
        readers = [_reader(self._table.columns[at], execution) for at in self._positions]
        if any(change.old is not None for change in changes):
            slots = await self._played(changes, readers, execution)
        else:
            slots = []
            for part in slices(changes, len(readers)):
                slots += [_Slot(None, self._values(change.new or (), readers, None)) for change in part]
                await pause(part)
        deleted = [slot.stored for slot in slots if slot.stored is not None and slot.values is None]
        await self._delete.run(deleted, deleted, execution)
        updated = [(slot.stored, slot.values) for slot in slots if slot.stored is not None and slot.values is not None]
        await self._update.run([old for old, _ in updated], [(*old, *new) for old, new in updated], execution)
        inserted = [tuple(slot.values) for slot in slots if slot.stored is None and slot.values is not None]
        if len(inserted) >= BLOCKS_FROM_ROWS and self._positions and not self.has_triggers:
            await Loading(self._load, execution).write(self._batches(inserted))
        else:
            await self._insert.run((), inserted, execution)

    async def _batches(self, rows: Sequence[Row]) -> Batches:
        columns = [ResultColumn(self._table.columns[at].name, self._table.columns[at].type) for at in self._positions]
        for begin in range(0, len(rows), BLOCKS_FROM_ROWS):
            yield batch_of_rows(rows[begin : begin + BLOCKS_FROM_ROWS], columns)
            await turn()

    async def _played(self, changes: Sequence[RowChange], readers: Sequence[Callable[[str], Datum]], execution: Execution) -> list[_Slot]:
        """Return each row that some changes concern, as it is before and after them."""
        finder, width = self._finder, len(readers)
        finding: list[Callable[[str], Datum] | None] = [read if at in finder.numbers else None for at, read in enumerate(readers)]
        keys: list[Hashable] = []
        wanted: dict[Hashable, Sequence[Datum]] = {}
        for part in slices(changes, width):
            for change in part:
                values = None if change.old is None else self._values(change.old, finding, None)
                keys.append(key := None if values is None else finder.key(values))
                if values is not None:
                    wanted[key] = values
            await pause(part)
        found = await finder.find(wanted, Counter(keys), execution)
        present = {key: [_Slot(row, [row[at] for at in self._positions]) for row in rows] for key, rows in found.items()}
        touched: dict[_Slot, None] = {}
        for numbers in slices(range(len(changes)), width):
            for number in numbers:
                _, old, new = changes[number]
                if old is not None and not present.get(keys[number]):
                    raise self._missing(old, "deleted" if new is None else "updated")
                slot = _Slot(None, None) if old is None else present[keys[number]].pop()
                touched[slot] = None
                slot.values = values = None if new is None else self._values(new, readers, slot.values)
                if values is not None and (key := finder.key(values)) in wanted:
                    equals = present.setdefault(key, [])
                    if equals and finder.unique is not None:
                        raise unique_violation(finder.unique.rows, [values[at] for at in finder.numbers])
                    equals.append(slot)
            await pause(numbers)
        return list(touched)

    def _values(self, texts: Texts, readers: Sequence[Callable[[str], Datum] | None], before: Sequence[Datum] | None) -> list[Datum]:
        """Parse the values that have readers.  before: has those that were not sent again."""
        values: list[Datum] = []
        try:
            for text, read in zip(texts, readers, strict=True):
                if text is None or read is None:
                    values.append(None)
                elif text is not ...:
                    values.append(read(text))
                elif before is not None:
                    values.append(before[len(values)])
                else:
                    hint = "Give the table REPLICA IDENTITY FULL at the source. Then insert this row here, and skip its transaction."
                    raise ObjectNotInStateError("the source has left out a long value of a row that is not here", hint=hint)
        except SqlError as error:
            name_nan_column(error, self._table.columns[self._positions[len(values)]])
            error.detail = f'It is column "{self._sent.columns[len(values)][0]}" of the row {_spelled(self._sent, texts)}.'
            raise
        return values

    def _missing(self, old: Texts, verb: str) -> SqlError:
        return ObjectNotInStateError(
            f'table "{self._table.name}" lacks a row that the source has {verb}',
            detail=f"Key {_spelled(self._sent, old, self._sent.identity)} is not present.",
            hint="Insert the row here.",
        )


def _reader(column: ColumnDescriptor, execution: Execution) -> Callable[[str], Datum]:
    read = text_reader(column.type.shown)
    if column.type == column.type.shown:
        return read
    find = object_conversion(column.type, execution.services.pg_catalog(execution).object_id)
    assert find is not None, column
    return lambda text: find(read(text))


def _spelled(sent: SentTable, texts: Texts, numbers: Sequence[int] = ()) -> str:
    """Return `(a, b)=(1, 2)` for some columns of a row; without numbers, for all."""
    numbers = numbers or range(len(texts))
    shown = ["null" if (text := texts[at]) is None else "unchanged" if text is ... else text for at in numbers]
    values = [text if len(text) <= SHOWN_CHARS_MAX else f"{text[:SHOWN_CHARS_MAX]}..." for text in shown]
    return f"({', '.join([sent.columns[at][0] for at in numbers])})=({', '.join(values)})"
