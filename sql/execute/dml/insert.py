"""INSERT: takes rows from VALUES or a query, adds defaults and sequence values, checks them, and writes them by key.

    source (VALUES, literals, SELECT) ─▶ cast ─▶ defaults, identity ─▶ NOT NULL, CHECK ─▶ keys ─▶ insert │ ON CONFLICT ─▶ RETURNING

Invariants:
- Outside a block and without ON CONFLICT, the commit checks that the keys are new.  Otherwise the keys are read first.
- Two rows of a statement with the same key raise 23505.

Not here: existing rows with the same keys (`on_conflict`), and finding and changing rows (`update`).
"""

from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, Protocol, TypeAlias

import pyarrow as pa
from sqlglot import exp

from dsdb.sql.bind.bound import datum_type
from dsdb.sql.bind.queries.scope import QueryScope
from dsdb.sql.bind.queries.state import refuse_clauses
from dsdb.sql.bind.scalars.session_formats import Formats, formats_of, in_formats
from dsdb.sql.bind.scalars.type_names import type_node
from dsdb.sql.bind.writes.target_table import RowRules, Target, bind_writer, compile_default
from dsdb.sql.catalog.descriptors import ColumnDescriptor
from dsdb.sql.catalog.policies import INSERT, SELECT
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import (
    SqlSyntaxError,
)
from dsdb.sql.execute.copy.ingest import write_many
from dsdb.sql.execute.dml.assignments import generated_always, is_default
from dsdb.sql.execute.dml.on_conflict import OnConflict
from dsdb.sql.execute.dml.returning import Returning, bind_target
from dsdb.sql.execute.dml.whole_rows import WholeRows, assignment
from dsdb.sql.execute.dml.write_rights import check_default, check_used, check_write
from dsdb.sql.execute.query.engine_runs import row_parts
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.sequences.numbered_column import NumberedColumn
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.statement_binder import Compiled, StatementBinder
from dsdb.sql.memory_budget import HeldRows
from dsdb.sql.parse.parser import ParsedStatement, position_of
from dsdb.sql.ports import NewRows
from dsdb.sql.slices import pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT, TEXT, SqlType, stored_type
from dsdb.storage.datum import Datum

DEFAULT = object()
"""Marks the column's default in a source row."""

ROWS_ONE_BY_ONE_MAX = 2_048
"""More rows of a query are written as Arrow columns, by the same way as COPY."""

SourceRow: TypeAlias = Sequence[Any]


class RowSource(Protocol):
    """Source of an INSERT's rows other than a query.  Values have the types of their columns, or are DEFAULT."""

    def parts(self, execution: Execution) -> AsyncGenerator[Sequence[SourceRow], None]:
        """Yield all rows in parts.  The source reads nothing after the first part."""


class ValueRows:
    """VALUES with expressions.  None stands for DEFAULT."""

    def __init__(self, rows: Sequence[Sequence[Compiled | None]]) -> None:
        self.rows = rows

    async def parts(self, execution: Execution) -> AsyncGenerator[Sequence[SourceRow], None]:
        """Evaluate the expressions."""
        parameters = execution.parameters
        rows: list[SourceRow] = []
        for part in slices(self.rows, len(self.rows[0])):
            rows += [[DEFAULT if value is None else value((), parameters) for value in row] for row in part]
            await pause(part)
        yield rows

    @property
    def is_single(self) -> bool:
        """Whether there is one row."""
        return len(self.rows) == 1

    def first(self, parameters: Sequence[Datum]) -> SourceRow:
        """Evaluate the first row."""
        return [DEFAULT if value is None else value((), parameters) for value in self.rows[0]]

    def values_at(self, indexes: Sequence[int], parameters: Sequence[Datum]) -> list[SourceRow]:
        """Return some columns of the rows."""
        cells = [[row[index] for index in indexes] for row in self.rows]
        return [[DEFAULT if value is None else value((), parameters) for value in row] for row in cells]


class LiteralRows:
    """VALUES with literals only, from the bulk parser."""

    def __init__(self, rows: Sequence[Row], columns: Sequence[ColumnDescriptor], formats: Formats) -> None:
        self._rows = rows
        self._columns = columns
        self._formats = formats

    async def parts(self, execution: Execution) -> AsyncGenerator[Sequence[SourceRow], None]:
        """Convert the literals to the types of their columns, one column of a slice at a time."""
        width = len(self._columns)
        for row in self._rows:
            if len(row) != width:
                raise _wrong_width(len(row), width)
        rows: list[SourceRow] = []
        for part in slices(self._rows, width):
            with in_formats(self._formats):
                rows += zip(*[_literals(column, values) for column, values in zip(self._columns, zip(*part))])
            await pause(part)
        yield rows


def _literals(column: ColumnDescriptor, values: Sequence[Datum]) -> list[Datum]:
    converters: dict[type, Callable[[Any], Datum]] = {type(None): lambda value: None}
    converted: list[Datum] = []
    for value in values:
        convert = converters.get(type(value))
        if convert is None:
            convert = converters[type(value)] = assignment(_literal_type(value), column)
        converted.append(convert(value))
    return converted


def _literal_type(value: Datum) -> SqlType:
    # Use the widest type for a Python type; the cast checks the range of each value.
    return datum_type(2**40) if type(value) is int and abs(value) < 2**62 else datum_type(value)


def _wrong_width(values: int, columns: int, node: exp.Expr | None = None) -> SqlSyntaxError:
    more = "expressions than target columns" if values > columns else "target columns than expressions"
    return SqlSyntaxError(f"INSERT has more {more}", position=position_of(node))


class QueryRows:
    """Rows of a query, cast to the types of their columns."""

    def __init__(self, query: QueryPlan, columns: Sequence[ColumnDescriptor], binder: StatementBinder) -> None:
        self._query = query
        self._binder = binder
        self.types = [stored_type(column.type) for column in query.columns]
        if len(query.columns) > len(columns):
            raise _wrong_width(len(query.columns), len(columns))
        self._casts = [assignment(given, column) for given, column in zip(self.types, columns)]

    async def table(self, execution: Execution) -> pa.Table:
        """Run the query and return its rows."""
        return await self._query.table(execution)

    async def parts_of(self, found: pa.Table) -> AsyncGenerator[Sequence[SourceRow], None]:
        """Cast the query's rows, and yield them in parts."""
        casts = self._casts
        async with aclosing(row_parts(found, self._query.columns)) as parts:
            async for some in parts:
                rows: list[SourceRow] = []
                for part in slices(some, len(casts)):
                    rows += [[None if value is None else cast(value) for cast, value in zip(casts, row)] for row in part]
                    await pause(part)
                yield rows


class InsertPlan:
    """A planned INSERT."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: ParsedStatement, binder: StatementBinder) -> None:
        node = statement.tree
        assert isinstance(node, exp.Insert), node
        refuse_clauses(node, "this", "expression", "conflict", "returning", "default", "with_", "overriding")
        self.target, names = insert_target(node, binder)
        target, columns = self.target, self.target.table.columns
        source_positions = target.positions(names) if names else target.visible_positions()
        self._source, width = _source(statement, node, target, source_positions, binder)
        if names and width < len(source_positions):
            raise _wrong_width(width, len(source_positions), node.expression)
        self._source_positions = source_positions[:width]
        _refuse_generated(node, [columns[position] for position in self._source_positions], statement)
        given = set(self._source_positions)
        self._defaults = [
            (position, compile_default(target, column, binder)) for position, column in enumerate(columns) if column.identity is None
        ]
        self._absent = [(position, value) for position, value in self._defaults if position not in given and value is not None]
        self._default_by_position = dict(self._defaults)
        self._identities = [
            NumberedColumn(position, binder.sequence(column.identity.sequence_id), assignment(BIGINT, column))
            for position, column in enumerate(columns)
            if column.identity is not None
        ]
        self._absent_identities = [identity for identity in self._identities if identity.position not in given]
        is_reading = bool(node.args.get("conflict") or node.args.get("returning"))
        self._rules = RowRules(target, binder, INSERT, *([SELECT] if is_reading else []))
        self._writer = bind_writer(target, binder)
        check_write(binder, target, Right.INSERT, self._source_positions)
        for identity in self._absent_identities:
            check_default(binder, columns[identity.position])
        conflict = node.args.get("conflict")
        self._conflict = OnConflict(conflict, target, self._writer, binder) if conflict is not None else None
        returning = node.args.get("returning")
        check_used(binder, target, [returning, conflict])
        self._returning = Returning(returning, target, binder) if returning is not None else None
        self._width = len(columns)
        self._locks_ahead = self._conflict is not None and self._conflict.locks_by_primary and isinstance(self._source, ValueRows)
        self._whole: WholeRows | None = None
        """Completes the rows of a query without ON CONFLICT and RETURNING, which may be many."""
        if isinstance(self._source, QueryRows) and conflict is None and returning is None:
            self._whole = WholeRows(target, self._source_positions, self._source.types, binder, binder.sequence)
        self._cells = self._only_row() if not is_reading and self._writer.references is None else None
        self.is_direct = self._cells is not None
        """Whether `write_row` does all that the statement needs."""

    def _only_row(self) -> list[tuple[int, Compiled]] | None:
        """Return the positions and expressions of a single row of VALUES, with defaults; None for other rows, or with a sequence."""
        if type(self._source) is not ValueRows or not self._source.is_single:
            return None
        given = dict(zip(self._source_positions, self._source.rows[0]))
        if any(given.get(identity.position) is None for identity in self._identities):
            return None
        cells = [(position, given.get(position) or self._default_by_position[position]) for position in range(self._width)]
        return [(position, value) for position, value in cells if value is not None]

    def write_row(self, parameters: Sequence[Datum], writes: NewRows) -> None:
        """Compute, check and write the row of a plan that `is_direct`.  Raises SqlErrors."""
        assert self._cells is not None
        row: list[Datum] = [None] * self._width
        for position, value in self._cells:
            row[position] = value((), parameters)
        self._writer.insert_one(self._rules.completed(row, parameters), writes)

    async def run(self, execution: Execution) -> Result:
        """Insert the rows."""
        parameters = execution.parameters
        if self._locks_ahead and execution.next_parameters:
            await execution.lock_ahead(self._proposed_keys)
        if type(self._source) is ValueRows and self._source.is_single:
            inserted = await self._insert([self._source.first(parameters)], set(), execution)
            return await self._result(len(inserted), inserted, execution)
        count, seen = 0, set[bytes]()
        written: HeldRows[Row] = HeldRows("the inserted rows need")
        if isinstance(self._source, QueryRows):
            found = await self._source.table(execution)
            if self._whole is not None and found.num_rows > ROWS_ONE_BY_ONE_MAX:
                return await self._insert_many(self._whole, found, execution)
            source_parts = self._source.parts_of(found)
        else:
            source_parts = self._source.parts(execution)
        async with aclosing(source_parts) as parts:
            async for source in parts:
                inserted = await self._insert(source, seen, execution)
                count += len(inserted)
                if self._returning is not None:
                    written.take(inserted)
        return await self._result(count, written, execution)

    async def _insert(self, source: Sequence[SourceRow], seen: set[bytes], execution: Execution) -> list[Row]:
        """Complete, check and write some rows.  Return those that were written.  seen: unique keys of the statement's earlier rows."""
        rows: list[Row] = []
        for part in slices(await self._complete(source, execution), self._width):
            rows += await execution.evaluated(partial(self._rules.completed_rows, part, execution.parameters))
            await pause(part)
        if self._conflict is not None:
            return await self._conflict.write(rows, seen, execution)
        await self._writer.insert(rows, execution, seen)
        return rows

    async def _result(self, count: int, written: list[Row], execution: Execution) -> Result:
        execution.note_changed(self.target.table, count)
        tag = f"INSERT 0 {count}"
        if self._returning is None:
            return Result(tag, row_count=count)
        returned: list[Row] = []
        for part in slices(written, self._width):
            returned += [self._returning.row(row, execution.parameters) for row in part]
            await pause(part)
        return Result(tag, columns=self._returning.columns, rows=returned, row_count=len(returned))

    def _proposed_keys(self, parameters: Sequence[Datum]) -> list[bytes]:
        """Return the primary keys of the rows to insert, as far as the statement gives them."""
        assert isinstance(self._source, ValueRows)
        positions = [
            self._source_positions.index(position) for position in self.target.rows.key_positions if position in self._source_positions
        ]
        if len(positions) < len(self.target.rows.key_positions):
            return []
        keys = self._source.values_at(positions, parameters)
        return [self.target.rows.key_of(key) for key in keys if DEFAULT not in key and None not in key]

    async def _insert_many(self, whole: WholeRows, found: pa.Table, execution: Execution) -> Result:
        await execution.check_and_release_catalog()
        count = await write_many(found, whole, self._writer, execution)
        execution.note_changed(self.target.table, count)
        return Result(f"INSERT 0 {count}", row_count=count)

    def explain(self) -> list[str]:
        """Return the lines for EXPLAIN."""
        how = {None: "a key that is there is an error", True: "a key that is there is skipped"}.get(
            None if self._conflict is None else self._conflict.updates is None, "a key that is there is updated"
        )
        return [f"Insert on {self.target.table.name}: {how}"]

    async def _complete(self, source: Sequence[SourceRow], execution: Execution) -> list[Row]:
        """Return rows with all columns: source values, defaults and sequence values."""
        rows: list[list[Any]] = []
        positions = self._source_positions
        for part in slices(source, self._width):
            for values in part:
                row: list[Any] = [None] * self._width
                for position, value in zip(positions, values):
                    row[position] = value
                for position, default in self._absent:
                    row[position] = default((), execution.parameters)
                rows.append(row)
            await pause(part)
        for identity in self._identities:
            wanted = rows
            if identity not in self._absent_identities:
                wanted = [row for row in rows if row[identity.position] is DEFAULT]
            await identity.fill(wanted, execution)
        for position, value_of in self._default_by_position.items():
            for row in rows:
                if row[position] is DEFAULT:
                    row[position] = None if value_of is None else value_of((), execution.parameters)
        return [tuple(row) for row in rows]


def insert_target(node: exp.Insert, binder: StatementBinder) -> tuple[Target, list[exp.Expr]]:
    """Return the table of an INSERT and its column list."""
    schema = node.this
    table_node = schema.this if isinstance(schema, exp.Schema) else schema
    return bind_target(binder, table_node), list(schema.expressions) if isinstance(schema, exp.Schema) else []


def _source(
    statement: ParsedStatement, node: exp.Insert, target: Target, positions: Sequence[int], binder: StatementBinder
) -> tuple[RowSource | QueryRows, int]:
    """Return the source of the rows, and the number of its columns."""
    columns = [target.table.columns[position] for position in positions]
    if node.args.get("default"):
        return ValueRows([[]]), 0
    if statement.rows is not None:
        width = len(statement.rows[0])
        if width > len(columns):
            raise _wrong_width(width, len(columns))
        return LiteralRows(statement.rows, columns[:width], formats_of(binder.session.settings)), width
    if isinstance(node.expression, exp.Values) and not node.args.get("with_") and _is_plain(node.expression):
        rows = [list(row.expressions) if isinstance(row, exp.Tuple) else [row] for row in node.expression.expressions]
        width = len(rows[0])
        for row in rows:
            if len(row) > len(columns):
                raise _wrong_width(len(row), len(columns), row[len(columns)])
            if len(row) != width:
                raise SqlSyntaxError("VALUES lists must all be the same length", position=position_of(row[0]))
        bound = [[_value(value, column, binder) for value, column in zip(row, columns)] for row in rows]
        if all(value is None or binder.is_evaluable(value) for row in bound for value in row):
            return ValueRows([[None if value is None else binder.compile(value, {}) for value in row] for row in bound]), width
    tree = _typed(_with_ctes(node), columns)
    query = binder.plan_query(tree)
    return QueryRows(query, columns, binder), len(query.columns)


def _is_plain(values: exp.Values) -> bool:
    return values.find(exp.Subquery, exp.Exists) is None


def _with_ctes(node: exp.Insert) -> exp.Expr:
    query: exp.Expr = node.expression
    if node.args.get("with_"):
        if query.args.get("with_"):
            raise SqlSyntaxError("WITH stands both before INSERT and in its query", position=position_of(node))
        query = query.copy()
        query.set("with_", node.args["with_"])
    return query


def _typed(query: exp.Expr, columns: Sequence[ColumnDescriptor]) -> exp.Expr:
    """Cast literals, NULLs and parameters of unknown type to the types of their columns, as PostgreSQL does in INSERT."""
    query = query.copy()
    rows = [row.expressions for row in query.expressions if isinstance(row, exp.Tuple)] if isinstance(query, exp.Values) else []
    if isinstance(query, exp.Select) and not any(item.find(exp.Star) for item in query.expressions):
        rows = [query.expressions]
    for row in rows:
        for item, column in zip(row, columns):
            value = item.this if isinstance(item, exp.Alias) else item
            is_open = isinstance(value, exp.Null | exp.Parameter) or (isinstance(value, exp.Literal) and value.is_string)
            if is_open:
                # Cast without length or precision.  The later assignment applies them.
                plain = TEXT if column.type.is_text else column.type.plain
                value.replace(exp.Cast(this=value.copy(), to=type_node(plain)))
    return query


def _value(node: exp.Expr, column: ColumnDescriptor, binder: StatementBinder) -> exp.Expr | None:
    if is_default(node):
        check_default(binder, column)
        return None
    return binder.bind_assignment(node, QueryScope((), ()), column, "VALUES")


def _refuse_generated(node: exp.Insert, columns: Sequence[ColumnDescriptor], statement: ParsedStatement) -> None:
    """Raise GeneratedAlwaysError if a GENERATED ALWAYS column gets another value than DEFAULT."""
    for index, column in enumerate(columns):
        is_always = column.identity is not None and column.identity.always and not statement.is_overriding
        if column.generated is None and not is_always:
            continue
        values = node.expression
        rows = values.expressions if isinstance(values, exp.Values) and statement.rows is None else ()
        cells = [row.expressions[index] if isinstance(row, exp.Tuple) else row for row in rows]
        if not cells or not all(is_default(cell) for cell in cells):
            raise generated_always(column, "insert a non-DEFAULT value into")
