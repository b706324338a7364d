"""Completes and checks rows for COPY and INSERT … SELECT, one Arrow column at a time.

    batch ─▶ cast, for COPY without loss ─▶ defaults, sequences, generated columns ─▶ NOT NULL, CHECK ─▶ batch with all columns of the table

Invariants:
- An error names the column and the row, counted from 1 in the order of arrival.
- COPY changes no value (`exact_casts`).  INSERT … SELECT rounds as PostgreSQL does.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from typing import Any, NoReturn

import pyarrow as pa
import pyarrow.compute as pc
import trio

from dsdb.sql.bind.scalars.session_formats import assignment_function, session_zone, text_parser
from dsdb.sql.bind.writes.target_table import RowRules, TableBinder, Target, bind_default, bind_generated
from dsdb.sql.catalog.descriptors import ColumnDescriptor, SequenceDescriptor
from dsdb.sql.catalog.row_layouts import layout_column
from dsdb.sql.catalog.stored.domain_defaults import with_domain_defaults
from dsdb.sql.errors import DatatypeMismatchError, InsufficientPrivilegeError, InvalidDataError, NotNullViolationError, SqlError, concerning
from dsdb.sql.execute.context.services import Execution
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.operators.steps import Step, projecting
from dsdb.sql.execute.writes.column_rules import ColumnRules
from dsdb.sql.functions.casts import CastContext, cast_context, cast_function
from dsdb.sql.functions.exact_casts import exact_cast
from dsdb.sql.functions.rows.from_json import json_reader
from dsdb.sql.resources.slices import SLICE_ROWS_MAX
from dsdb.sql.rows.text_columns import BULK_TEXTS_MIN, parse_column
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.builtin.vectors import vector_type
from dsdb.sql.types.sql_type import BIGINT, UNKNOWN, SqlType, TypeName
from dsdb.sql.types.time_zone import UTC
from dsdb.sql.types.vector_arrays import from_lists
from dsdb.storage.datum import Datum, Kind
from dsdb.storage.encoding import row_arrow
from dsdb.storage.errors import ValueRangeError


def assignment(source: SqlType, column: ColumnDescriptor) -> Callable[[Any], Any]:
    """Return the function that casts non-NULL values of a type to a column's type, in the present time zone (`session_formats`).

    Raises DatatypeMismatchError if there is no such cast.
    """
    target = column.type
    if source.name is UNKNOWN.name:
        return text_parser(target)
    context = cast_context(source, target)
    if context is None or context > CastContext.ASSIGNMENT:
        raise DatatypeMismatchError(
            f'column "{column.name}" is of type {target.general_name} but expression is of type {source.general_name}',
            hint="You will need to rewrite or cast the expression.",
        )
    return assignment_function(source, target) or _same


def _same(value: Any) -> Any:
    return value


def _is_text_in_arrow(type_: SqlType) -> bool:
    """Tell whether data frames and files have no other form than text for a type or its items, as for JSON and enums."""
    item = type_.element or type_
    return item.labels is not None or item.is_row or (item.kind is Kind.TEXT and not item.is_text)


class ColumnConverter:
    """Converts values of a type to the type of a column.  is_exact: refuse values that would change."""

    def __init__(self, given: SqlType, column: ColumnDescriptor, *, is_exact: bool = False) -> None:
        is_written = (
            is_exact and given.is_array == column.type.is_array and (given.element or given).is_text and _is_text_in_arrow(column.type)
        )
        if is_written and not given.is_array:
            given = UNKNOWN
        self._given = given
        self._column = column
        self._layout = layout_column(0, column.type)
        self._arrow_type = row_arrow.arrow_type(self._layout)
        cast: Callable[[Any], Any]
        if is_exact and given.is_json and (column.type.is_array or column.type.is_row):
            # Arrow's structs and nested lists arrive as JSON.
            read = json_reader(column.type, text_parser, has_json_texts=True)
            cast = lambda text: read(text, None)  # noqa: E731
        else:
            cast = (
                cast_function(given, column.type, explicit=False) or _same if is_written and given.is_array else assignment(given, column)
            )
        self._convert: Callable[[Any], Any] = exact_cast(given, column.type, cast) if is_exact else cast
        self._is_parsed = given.is_unknown or (given.name in (TypeName.TEXT, TypeName.VARCHAR) and column.type.name is TypeName.CHAR)
        self._zone = session_zone() or UTC

    def convert(self, array: pa.Array, first_row: int) -> pa.Array:
        """Return the array in the column's Arrow type.  Raises SqlErrors that name the row."""
        if array.null_count == len(array):
            return pa.nulls(len(array), self._arrow_type)
        found = self._in_bulk(array)
        if found is None and self._is_parsed and len(array) >= BULK_TEXTS_MIN:
            found = parse_column(array, self._column.type, self._zone, self._convert)
        return self._one_by_one(array, first_row) if found is None else found

    def _in_bulk(self, array: pa.Array) -> pa.Array | None:
        """Convert the array at once; None if its values must be converted one by one."""
        given, wanted = self._given, self._column.type.base
        is_text = (given.is_text and given.name is not TypeName.CHAR) or given.name is TypeName.UNKNOWN
        try:
            if is_text and wanted.name in (TypeName.TEXT, TypeName.VARCHAR):
                length = wanted.length
                # A text has at most as many characters as bytes, which are faster to count.
                fits = length is None or any(pc.max(count(array)).as_py() <= length for count in (pc.binary_length, pc.utf8_length))
                return array if fits else None
            if given == wanted and wanted.name is not TypeName.CHAR:
                return array
            if given.is_array and vector_type(wanted):
                return from_lists(array, wanted)
            if (given.is_integer and wanted.is_integer) or (given.name is TypeName.REAL and wanted.name is TypeName.DOUBLE):
                return array.cast(self._arrow_type)
            is_exact = given.is_integer or (given.name is TypeName.DECIMAL and given.precision is not None)
            if wanted.precision is not None and is_exact and (given.scale or 0) <= (wanted.scale or 0):
                return array.cast(pa.decimal128(row_arrow.DECIMAL_PRECISION_MAX, wanted.scale or 0)).cast(self._arrow_type)
        except pa.ArrowInvalid:
            pass
        return None

    def _one_by_one(self, array: pa.Array, first_row: int) -> pa.Array:
        datums = row_arrow.array_to_datums(layout_column(0, self._given), array)
        converted: list[Datum] = []
        try:
            converted += (None if value is None else self._convert(value) for value in datums)
            return row_arrow.datums_to_arrow(self._layout, converted)
        except SqlError as error:
            raise _of_row(error, first_row + len(converted), self._column.name) from None
        except ValueRangeError as error:
            raise InvalidDataError(f'column "{self._column.name}": {error}') from None


def _of_row(error: SqlError, row: int, column: str | None) -> SqlError:
    """Add the row and the column to the detail of an error."""
    place = f"Row {row} of what was given" + (f', column "{column}".' if column is not None else ".")
    error.detail = place if error.detail is None else f"{place} {error.detail}"
    return error


def _no_plans(operator: object) -> NoReturn:
    raise AssertionError(f"a default has no sub-query: {operator}")


class _Numbered:
    """A column that takes its values from a sequence."""

    def __init__(self, position: int, sequence: SequenceDescriptor, converter: ColumnConverter) -> None:
        self.position = position
        self.sequence = sequence
        self.converter = converter


class WholeRows:
    """Makes complete rows of one table from batches with some of its columns."""

    def __init__(
        self,
        target: Target,
        positions: Sequence[int],
        given: Sequence[SqlType],
        binder: TableBinder,
        sequence_of: Callable[[int], SequenceDescriptor],
        *,
        is_exact: bool = False,
        allows: Callable[[Sequence[Row], Execution], Awaitable[list[bool]]] | None = None,
        assigned: Collection[int] | None = None,
    ) -> None:
        """positions, given: position in the table, and type, of each column of the batches; is_exact: refuse to round.

        allows: tests rows against the policies for INSERT; assigned: as in `RowRules`.  Raises SqlErrors.
        """
        self._target = target
        self._positions = positions
        columns = with_domain_defaults(target.table, binder.catalog).columns
        self._converters = [ColumnConverter(type_, columns[at], is_exact=is_exact) for at, type_ in zip(positions, given)]
        absent = [(at, column) for at, column in enumerate(columns) if at not in positions]
        defaults = [(at, bind_default(target, column, binder)) for at, column in absent if column.identity is None]
        self._defaults = [(at, None if bound is None else projecting([bound], (), _no_plans)) for at, bound in defaults]
        self._generated = [
            (at, bind_generated(column, target, binder)) for at, column in enumerate(columns) if column.generated is not None
        ]
        self._numbered = [
            _Numbered(at, sequence_of(column.identity.sequence_id), ColumnConverter(BIGINT, column))
            for at, column in absent
            if column.identity is not None
        ]
        self._allows = allows
        rules = RowRules(target, binder, assigned)
        self._rules = rules if rules.has_conditions or allows is not None else None
        self._column_rules = ColumnRules(rules, target) if allows is None and (rules.has_conditions or rules.generated) else None
        self._required = [at for at, column in enumerate(columns) if not column.nullable]
        self._layouts = [layout_column(0, column.type) for column in columns]
        self._schema = pa.schema([pa.field(f"c{at}", row_arrow.arrow_type(layout)) for at, layout in enumerate(self._layouts)])

    async def of(self, batch: pa.RecordBatch, first_row: int, execution: Execution) -> pa.RecordBatch:
        """Return a batch with all columns of the table.  first_row: number of the batch's first row, for errors.  Raises SqlErrors."""
        whole = await self.proposed(batch, first_row, execution)
        if self._column_rules is not None and batch.num_rows > bulk_limits.ROWS_ONE_BY_ONE_MAX:
            # After an error, the steps below find its row.
            with suppress(SqlError):
                run = begin_run(execution)
                await self._column_rules.check(made := await self._column_rules.with_generated_values(whole, run), run)
                return made
        if self._generated:
            arrays = whole.columns
            await self._generate(arrays, batch.num_rows, first_row, execution)
            whole = pa.RecordBatch.from_arrays(arrays, schema=self._schema)
        self._check_required(whole, first_row)
        if self._rules is not None:
            await self._check_rules(self._rules, whole, first_row, execution)
        return whole

    async def proposed(self, batch: pa.RecordBatch, first_row: int, execution: Execution) -> pa.RecordBatch:
        """Do the same as `of`, but without generated values and checks, which must follow the BEFORE triggers."""
        arrays: list[pa.Array | None] = [None] * len(self._layouts)
        for position, converter, array in zip(self._positions, self._converters, batch.columns):
            arrays[position] = converter.convert(array, first_row)
            await trio.lowlevel.checkpoint()
        for position, default in self._defaults:
            arrays[position] = await self._defaulted(position, default, batch.num_rows, execution)
        for numbered in self._numbered:
            values = await execution.next_values(numbered.sequence, batch.num_rows)
            if not self._target.table.columns[numbered.position].hidden:
                execution.session.sequence_values[numbered.sequence.sequence_id] = values[-1]
                execution.session.last_sequence = numbered.sequence.sequence_id
            arrays[numbered.position] = numbered.converter.convert(pa.array(values, pa.int64()), first_row)
        return pa.RecordBatch.from_arrays(arrays, schema=self._schema)

    async def _generate(self, arrays: list[pa.Array | None], rows: int, first_row: int, execution: Execution) -> None:
        """Compute the generated columns from the others."""
        computed: list[list[Datum]] = [[] for _ in self._generated]
        for begin in range(0, rows, SLICE_ROWS_MAX):
            parts = [None if array is None else array.slice(begin, SLICE_ROWS_MAX) for array in arrays]
            datums = [row_arrow.array_to_datums(layout, part) for layout, part in zip(self._layouts, parts)]
            for at, row in enumerate(zip(*datums), start=first_row + begin):
                try:
                    for values, (_, value) in zip(computed, self._generated):
                        values.append(value(row, execution.parameters))
                except SqlError as error:
                    raise _of_row(error, at, None) from None
            await trio.lowlevel.checkpoint()
        for (position, _), values in zip(self._generated, computed):
            arrays[position] = row_arrow.datums_to_arrow(self._layouts[position], values)

    async def _defaulted(self, position: int, default: Step | None, rows: int, execution: Execution) -> pa.Array:
        if default is None:
            return pa.nulls(rows, self._schema.field(position).type)
        values = [value for (value,) in await default([()] * rows, begin_run(execution))]
        return row_arrow.datums_to_arrow(self._layouts[position], values)

    def _check_required(self, rows: pa.RecordBatch, first_row: int) -> None:
        """Raise NotNullViolationError for a NULL in a NOT NULL column."""
        for position in self._required:
            array = rows.column(position)
            if array.null_count:
                table, at = self._target.table, pc.index(array.is_null(), True).as_py()
                name = table.columns[position].name
                error = NotNullViolationError(
                    f'null value in column "{name}" of relation "{table.name}" violates not-null constraint',
                )
                raise _of_row(concerning(error, table, column=name), first_row + at, name)

    async def _check_rules(self, rules: RowRules, rows: pa.RecordBatch, first_row: int, execution: Execution) -> None:
        """Raise CheckViolationError for a row that violates a CHECK constraint, InsufficientPrivilegeError for a policy."""
        for begin in range(0, rows.num_rows, SLICE_ROWS_MAX):
            part = rows.slice(begin, SLICE_ROWS_MAX)
            datums = [row_arrow.array_to_datums(layout, array) for layout, array in zip(self._layouts, part.columns)]
            found = list(zip(*datums))
            allowed = None if self._allows is None else await self._allows(found, execution)
            for at, row in enumerate(found):
                try:
                    if allowed is not None and not allowed[at]:
                        name = self._target.table.name
                        raise InsufficientPrivilegeError(f'new row violates row-level security policy for table "{name}"')
                    rules.check(row, execution.parameters)
                except SqlError as error:
                    raise _of_row(error, first_row + begin + at, None) from None
            await trio.lowlevel.checkpoint()
