"""The options of COPY FROM for bad and missing values: ON_ERROR ignore, and DEFAULT.

    texts ─▶ DEFAULT_MARK becomes NULL ─▶ convert, and leave out the rows that fail ─▶ compute the marked defaults

Invariants:
- A row is left out only for a value that its column's type or domain refuses.  Constraints of the table still end the statement.
- Unlike in PostgreSQL, a row that is left out uses up no value of a sequence.
"""

from collections.abc import Callable, Sequence
from functools import cached_property

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.scalars.domains import bind_test
from dsdb.sql.bind.writes.target_table import WriteTarget, check_default
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.stored.domain_defaults import with_domain_default
from dsdb.sql.errors import InvalidTextError, SqlError
from dsdb.sql.execute.plans.loads import Load, Loading
from dsdb.sql.execute.writes.column_casts import BatchConverter
from dsdb.sql.ir.scalars import TESTED
from dsdb.sql.parse.transfer.copy_format import DEFAULT_MARK, ValueOptions
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.rows.result_columns import ResultColumn, rows_of_batch
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.times.clock import read_by_clock

NOTICES_MAX = 10_000
"""LOG_VERBOSITY verbose names at most this many rows.  The last notice counts all."""
_SHOWN_CHARS_MAX = 100
_REASON = "due to data type incompatibility"


class NoDefaultError(SqlError):
    """The data asks for the default of a column that has none."""

    sqlstate = "22P04"


class _Column:
    """A column that is sent."""

    def __init__(self, target: WriteTarget, position: int, binder: StatementBinder, options: ValueOptions) -> None:
        self.position, self._binder = position, binder
        self.descriptor: ColumnDescriptor = target.table.columns[position]
        test = bind_test(self.descriptor.type, binder) if options.skips_rows and self.descriptor.type.has_domain else None
        self.test: Callable[..., object] | None = None if test is None else binder.compile(test, {TESTED: 0})
        """Raises the error of its domain."""
        others = [at for at in range(len(target.table.columns)) if at != position]
        self._load = Load(target, binder, others) if options.has_defaults else None

    @cached_property
    def default(self) -> Load:
        """The load that computes its default, and no other.  Raises NoDefaultError, InsufficientPrivilegeError."""
        assert self._load is not None, "the statement has DEFAULT"
        column = with_domain_default(self.descriptor, self._binder.catalog)
        if column.default is None and column.identity is None:
            raise NoDefaultError("unexpected default marker in COPY data", detail=f'Column "{column.name}" has no default value.')
        check_default(self._binder, column)
        return self._load


class LenientConverter:
    """Converts the texts of a COPY with these options."""

    def __init__(
        self, options: ValueOptions, converter: BatchConverter, target: WriteTarget, positions: Sequence[int], binder: StatementBinder
    ) -> None:
        self._options, self._converter = options, converter
        self._columns = [_Column(target, position, binder, options) for position in positions]

    async def convert(self, batch: pa.RecordBatch, first_row: int, skipped: int, execution: Execution) -> pa.RecordBatch:
        """Return the rows that are loaded.  skipped: the number of earlier rows that were left out.  Raises SqlErrors."""
        marks = [np.zeros(batch.num_rows, np.bool_)] * batch.num_columns
        for at, texts in enumerate(batch.columns):
            if self._options.has_defaults and pa.types.is_string(texts.type):
                marks[at] = np.asarray(pc.equal(texts, DEFAULT_MARK).fill_null(False))
                batch = batch.set_column(at, batch.schema.field(at), pc.if_else(marks[at], None, _unescaped(texts)))
        if self._options.skips_rows and (refused := await self._refused(batch, marks, execution)):
            self._report(batch, refused, first_row, skipped, execution)
            is_kept = np.ones(batch.num_rows, np.bool_)
            is_kept[list(refused)] = False
            batch, marks = batch.filter(is_kept), [marked[is_kept] for marked in marks]
        batch = await self._converter.convert(batch, first_row, execution.session.now)
        for at, (column, marked) in enumerate(zip(self._columns, marks)):
            if marked.any():
                defaults = await Loading(column.default, execution).defaults(column.position, int(marked.sum()))
                places = np.where(marked, batch.num_rows + marked.cumsum() - 1, np.arange(batch.num_rows))
                batch = batch.set_column(at, batch.schema.field(at), pa.concat_arrays([batch.column(at), defaults]).take(places))
        return batch

    async def _refused(self, batch: pa.RecordBatch, marks: Sequence[npt.NDArray[np.bool_]], execution: Execution) -> dict[int, int]:
        """Return the number of the first wrong column for each row that has one."""
        refused: dict[int, int] = {}
        for at, (column, converter) in enumerate(zip(self._columns, self._converter.columns)):
            for part in slices(range(batch.num_rows), 1):
                texts = batch.column(at)[part.start : part.stop]
                values, wrong = read_by_clock(execution.session.now, converter.zone, converter.convert_valid, texts)
                described = [ResultColumn("value", column.descriptor.type)]
                for place, row in enumerate(rows_of_batch(pa.record_batch({"value": values}), described) if column.test else ()):
                    if not marks[at][part.start + place] and not _passes(column, row, execution):
                        wrong.append(place)
                for place in wrong:
                    refused.setdefault(part.start + place, at)
                await pause(part)
        return refused

    def _report(self, batch: pa.RecordBatch, refused: dict[int, int], first_row: int, skipped: int, execution: Execution) -> None:
        options = self._options
        if options.rejects_max and skipped + len(refused) > options.rejects_max:
            raise InvalidTextError(f"skipped more than REJECT_LIMIT ({options.rejects_max}) rows {_REASON}")
        for place in sorted(refused)[: max(NOTICES_MAX - skipped, 0)] if options.verbosity == "verbose" else ():
            value, name = batch.column(refused[place])[place].as_py(), self._columns[refused[place]].descriptor.name
            shown = "null input" if value is None else f'"{str(value)[:_SHOWN_CHARS_MAX]}"'
            execution.attempt.notices.append(Notice(f'skipping row {first_row + place} {_REASON} for column "{name}": {shown}'))

    def finish(self, skipped: int, execution: Execution) -> None:
        """Tell the client how many rows were left out."""
        if skipped and self._options.verbosity != "silent":
            execution.attempt.notices.append(Notice(f"{counted(skipped, 'row')} {'was' if skipped == 1 else 'were'} skipped {_REASON}"))


def _unescaped(texts: pa.Array) -> pa.Array:
    return pc.if_else(pc.starts_with(texts, DEFAULT_MARK), pc.utf8_slice_codeunits(texts, 1), texts)


def _passes(column: _Column, row: Sequence[object], execution: Execution) -> bool:
    try:
        return column.test is None or bool(column.test(row, execution.parameters))
    except SqlError as error:
        if not error.sqlstate.startswith("23"):
            raise
        return False
