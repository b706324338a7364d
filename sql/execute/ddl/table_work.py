"""Does the work of a schema change on the rows of a table: fills and validates what statements already maintain.

    Work (`catalog.transition`) ─▶ rows of the table, some at a time ─▶ entries, or the error of the first row that is wrong

`work_parts` runs each part in a transaction.

Invariants:
- Work may be repeated, and then changes nothing.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

import msgspec

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import RowRules, Target, bind_generated, bind_index, bind_writer, compile_default
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.transition import Work, WorkKind
from dsdb.sql.errors import FeatureNotSupportedError, SqlError
from dsdb.sql.execute.ddl.alter.rewrite import error_of_old_row
from dsdb.sql.execute.ddl.index_correction import correct_index
from dsdb.sql.execute.ddl.index_fill import load_index
from dsdb.sql.execute.ddl.work_parts import WorkParts
from dsdb.sql.execute.dml.foreign_keys import check_parents
from dsdb.sql.execute.dml.unique_keys import duplicate_entry, duplicates_in
from dsdb.sql.execute.dml.whole_rows import assignment
from dsdb.sql.execute.services import Services
from dsdb.sql.ports import LockStrength, Transaction
from dsdb.sql.slices import pause, slices
from dsdb.sql.table.references import ChangedKeys
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.table.violations import unique_violation
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.datum import Datum
from dsdb.storage.keys import Span, key_after

PART_ROWS_MIN, PART_ROWS_MAX = 64, 1_000
"""Rows of the first part, and the most of later ones."""
PART_BYTES = 4 << 20
"""Size of a part, estimated from the one before it."""

PartWork: TypeAlias = Callable[[Transaction, Sequence[Row]], Awaitable[None]]


class TableWork:
    """Does work on one version of a table."""

    def __init__(self, table: TableDescriptor, binder: StatementBinder, services: Services, parts: WorkParts) -> None:
        self._table = table
        self._binder = binder
        self._services = services
        self._parts = parts
        self._target = Target(table, binder.database.name)

    async def do(self, work: Work) -> None:
        """Do one piece of work.  Raises SqlErrors about the first row that is wrong, PortError."""
        match work.kind:
            case WorkKind.LOAD_INDEX:
                if not self._parts.is_block:
                    await load_index(self._target, int(work.object), self._binder, self._services, self._parts)
            case WorkKind.FILL_INDEX:
                await self._fill_index(int(work.object))
            case WorkKind.FILL_COLUMN:
                await self._fill_column(int(work.object))
            case WorkKind.VALIDATE_INDEX:
                if not self._parts.is_block:  # there, filling has compared all rows
                    await self._correct_index(int(work.object))
                await self._validate_deferrable(int(work.object))
            case WorkKind.VALIDATE_CHECK:
                await self._validate_check(str(work.object))
            case WorkKind.VALIDATE_FOREIGN_KEY:
                name, tables, present = str(work.object), self._binder.catalog, set[bytes]()
                await self._each_part(lambda txn, rows: check_parents(self._table, name, rows, tables, txn, present))
            case _:
                raise FeatureNotSupportedError(f"{work.kind} is not supported")

    async def _fill_index(self, index_id: int) -> None:
        index = self._table.index(index_id)
        assert index is not None, "work on an index of the table"
        entries = bind_index(index, self._target, self._binder)
        if self._parts.is_block:
            if await load_index(self._target, index_id, self._binder, self._services, self._parts):
                return
        elif await self._services.begin().scan(entries.rows.span, limit=1):
            # It was loaded.  Validation follows at once, and corrects it too, unless it must first be enforced.
            if index.refuses_duplicates:
                await self._correct_index(index_id)
            return

        async def fill(txn: Transaction, rows: Sequence[Row]) -> None:
            found = [entry for row in rows if (entry := entries.row(row)) is not None]
            keys = [entries.rows.key(entry) for entry in found]
            added: dict[bytes, bytes] = {}
            for key, entry, stored in zip(keys, found, await txn.get(keys)):
                value = entries.rows.value(entry)
                if index.unique and ((stored is not None and stored != value) or added.get(key, value) != value):
                    raise error_of_old_row(unique_violation(entries.rows, [entry[position] for position in entries.rows.key_positions]))
                added[key] = value
            for key, value in added.items():
                txn.put(key, value)

        await self._each_part(fill)

    async def _correct_index(self, index_id: int) -> None:
        await correct_index(self._target, index_id, self._binder, self._services, self._parts)

    async def _validate_deferrable(self, index_id: int) -> None:
        """Look for duplicates in the complete index of a DEFERRABLE constraint, which has taken them without an error."""
        index = self._table.index(index_id)
        if index is None or not index.is_deferrable:
            return
        entries = bind_index(index, self._target, self._binder)

        async def validate(txn: Transaction, rows: Sequence[Row]) -> None:
            for part in slices(rows, len(self._table.columns)):
                if found := await duplicates_in(entries.rows, entries.spans_of_equals(part), txn):
                    raise error_of_old_row(duplicate_entry(entries.rows, found[0]))

        await self._each_part(validate)

    async def _fill_column(self, column_id: int) -> None:
        """Compute the values of a new column in rows that were stored before it."""
        position = next(at for at, column in enumerate(self._table.columns) if column.column_id == column_id)
        column, writer = self._table.columns[position], bind_writer(self._target, self._binder)
        default = compile_default(self._target, column, self._binder)
        if column.generated is not None:
            default = bind_generated(column, self._target, self._binder)
        sequence = None if column.identity is None else self._binder.sequence(column.identity.sequence_id)
        convert = assignment(BIGINT, column) if sequence is not None else None

        async def fill(txn: Transaction, rows: Sequence[Row]) -> None:
            # Newer rows have a value, and so do those that an earlier try has filled.
            empty = [row for row in rows if row[position] is None]
            if sequence is not None and convert is not None:
                values = [convert(value) for value in await self._parts.next_values(sequence, len(empty))] if empty else []
            else:
                values = [None if default is None else default(row, self._parts.values) for row in empty]
            changes = [(row, (*row[:position], value, *row[position + 1 :])) for row, value in zip(empty, values) if value is not None]
            await writer.update(changes, (position,), _Part(txn))

        await self._each_part(fill)

    async def _validate_check(self, name: str) -> None:
        """Check all rows against one constraint.  Others may be NOT VALID."""
        only = tuple([check for check in self._table.checks if check.name == name])
        rules = RowRules(Target(msgspec.structs.replace(self._table, version=0, checks=only), self._binder.database.name), self._binder, ())

        try:
            await self.check_rows(rules.check)
        except SqlError as error:
            raise error_of_old_row(error) from error

    async def check_rows(self, check: Callable[[Row, Sequence[Datum]], object]) -> None:
        """Call a function with each row of the table, and the statement's values."""

        async def validate(txn: Transaction, rows: Sequence[Row]) -> None:
            for part in slices(rows, len(self._table.columns)):
                for row in part:
                    check(row, self._parts.values)
                await pause(part)

        await self._each_part(validate)

    async def _each_part(self, do: PartWork) -> None:
        """Call a function with all rows of the table, some at a time, each part in a transaction that commits after it."""
        rows = rows_of(self._table)
        rest, limit = rows.span, PART_ROWS_MIN
        while not rest.is_empty:
            asked_rest, asked_limit = rest, limit

            async def part(txn: Transaction, rest: Span = asked_rest, limit: int = asked_limit) -> tuple[int, int, bytes]:
                found = await txn.scan(rest, limit=limit)
                await do(txn, [rows.decode(value) for _, value in found])
                return len(found), sum(len(value) for _, value in found), found[-1][0] if found else b""

            count, size, last = await self._parts.run(part)
            self._parts.note(count)
            if count < limit:
                return
            rest = Span(key_after(last), rest.end)
            limit = max(1, min(2 * limit, PART_ROWS_MAX, PART_BYTES * count // max(size, 1)))


class _Part:
    """Implements `writer.WritingStatement` for a part of the work, whose rows are few."""

    is_in_block = True
    is_weak = False

    def __init__(self, txn: Transaction) -> None:
        self.txn = txn
        # Foreign keys of a new column are validated after it is filled.
        self.changed_keys = ChangedKeys()

    async def get_unique(self, keys: Sequence[bytes], strength: LockStrength = LockStrength.NO_KEY_UPDATE) -> list[bytes | None]:
        """Read keys of unique indexes."""
        return await self.txn.get(keys)

    async def flush(self) -> None:
        """Store the buffered writes as intents."""
        await self.txn.flush()
