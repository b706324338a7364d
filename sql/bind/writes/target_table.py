"""The table that a statement writes: its columns for the binder, and its NOT NULL, CHECK and DEFAULT as compiled functions.

    DuckDB names   c1, c2, …   columns of the row, at positions 0 … n−1 in the input of compiled functions

Invariants:
- A row that has passed the code of `RowConstraints.emit` satisfies its domains, NOT NULL and CHECK.
- Stored expressions are bound when the statement is planned, so an invalid one fails before any row is written.
"""

from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from functools import cached_property, partial
from typing import NamedTuple, Protocol

from dsdb.sql.bind.queries.scope import QueryScope, Relation, RelationColumn
from dsdb.sql.bind.queries.virtual_columns import virtual_values
from dsdb.sql.bind.scalars.binder import BindContext, Scope
from dsdb.sql.bind.scalars.domains import DomainBinder, bind_test, with_value
from dsdb.sql.catalog.code.triggers import replaces_writes
from dsdb.sql.catalog.descriptors import (
    ColumnDescriptor,
    DatabaseDescriptor,
    IndexDescriptor,
    IndexState,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.options.access_methods import has_entries
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names
from dsdb.sql.catalog.stored.domain_defaults import with_domain_default
from dsdb.sql.catalog.stored.indexed_routines import has_indexed_ids
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA, INFORMATION_TABLES
from dsdb.sql.errors import (
    CheckViolationError,
    DuplicateColumnError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidColumnReferenceError,
    NotNullViolationError,
    ObjectNotInStateError,
    SqlError,
    UndefinedColumnError,
    WrongObjectTypeError,
    concerning,
)
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import TESTED, Scalar, negated, null_test
from dsdb.sql.ir.scalars import column as column_node
from dsdb.sql.parse.parser import position_of
from dsdb.sql.parse.trees import find
from dsdb.sql.table.exclusion.entries import ExclusionEntries
from dsdb.sql.table.index_table import is_inverted
from dsdb.sql.table.inverted_entries import InvertedEntries
from dsdb.sql.table.placeholders import is_placeholder
from dsdb.sql.table.references import references_of
from dsdb.sql.table.table_rows import Row, TableRows, rows_of
from dsdb.sql.table.writer import IndexEntries, RowFunction, TableWriter
from dsdb.sql.types.collation import Locale
from dsdb.sql.types.text_format import format_text
from dsdb.sqlglot_copy import exp
from dsdb.storage.datum import Datum
from dsdb.storage.python_source import Source

SHOWN_CHARS_MAX = 64
"""Characters of each value of a failing row in errors."""


class TableBinder(DomainBinder, Protocol):
    """Binds the expressions that tables store, for a statement (implemented by `StatementBinder`)."""

    access: Access
    context: BindContext
    database: DatabaseDescriptor

    @property
    def is_replica(self) -> bool:
        """Whether session_replication_role is `replica`."""

    def sequence(self, sequence_id: int) -> SequenceDescriptor:
        """Return a sequence by its id."""

    def bind_condition(self, node: exp.Expr, scope: Scope, clause: str) -> Scalar:
        """Bind an expression of type boolean."""

    def bind_assignment(self, node: exp.Expr, scope: Scope, column: ColumnDescriptor, clause: str) -> Scalar:
        """Bind the value of a column."""

    def bind_stored(self, text: str, use: Use, table: TableDescriptor, scope: Scope, column: ColumnDescriptor | None = None) -> Scalar:
        """Bind a stored expression of a table.  column: the one that gets its value."""

    def compile(self, bound: Scalar, columns: Mapping[str, int]) -> RowFunction:
        """Compile a bound expression.  columns: position in the row by DuckDB name."""


class WriteTarget:
    """The table that a statement writes.

    relation, scope: its columns for the binder; stored_scope: for expressions in descriptors, which may name columns that are being added;
    columns: position in a row by DuckDB name.
    """

    def __init__(self, table: TableDescriptor, database: str, *, schema: str = PUBLIC_SCHEMA) -> None:
        self.table = table
        self.relation = _relation(table, (database, schema))
        self.scope = QueryScope((self.relation,), self.relation.columns)
        self.stored_scope = self.scope
        if True in [column.hidden for column in table.columns]:
            whole = _relation(table, (database, schema), unhide=True)
            self.stored_scope = QueryScope((whole,), whole.columns)
        self.columns: Mapping[str, int] = {column.duckdb_name: column.ordinal for column in self.relation.columns}

    @cached_property
    def rows(self) -> TableRows:
        """The codec of its rows.  Schema changes bind expressions for many versions whose rows they never see."""
        return rows_of(self.table)

    def position(self, name: str, *, node: exp.Expr | None = None) -> int:
        """Return the position of a column.  Raises UndefinedColumnError."""
        for position, column in enumerate(self.table.columns):
            if column.name == name and not column.hidden:
                return position
        raise UndefinedColumnError(f'column "{name}" of relation "{self.table.name}" does not exist', position=position_of(node))

    def positions(self, names: Sequence[exp.Expr]) -> list[int]:
        """Return the positions of a column list.  Raises UndefinedColumnError, DuplicateColumnError."""
        found: list[int] = []
        for node in names:
            position = self.position(node.name, node=node)
            if position in found:
                raise DuplicateColumnError(f'column "{node.name}" specified more than once', position=position_of(node))
            found.append(position)
        return found

    def visible_positions(self) -> list[int]:
        """Return the positions of the columns that `*` stands for."""
        return [position for position, column in enumerate(self.table.columns) if not column.hidden]


def find_relation(parts: Sequence[str], names: Names, verb: str, *, position: int | None = None) -> TableDescriptor:
    """Find a table or view to write to.  verb: for errors, as in `insert into`.

    Raises UndefinedTableError, FeatureNotSupportedError, WrongObjectTypeError, ObjectNotInStateError.
    """
    if len(parts) > 1 and parts[-2] == INFORMATION_SCHEMA and parts[-1] in INFORMATION_TABLES:
        raise ObjectNotInStateError(f'cannot {verb} view "{parts[-1]}"', detail="This view can only be read.", position=position)
    table = names.changed_table(parts, position=position)
    if table.is_materialized:
        raise WrongObjectTypeError(f'cannot change materialized view "{table.name}"', position=position)
    return table


def find_written(parts: Sequence[str], binder: TableBinder, verb: str) -> TableDescriptor:
    """Do the same as `find_relation`, but refuse views, except those with an INSTEAD OF INSERT trigger."""
    table = find_relation(parts, binder.names, verb)
    if table.is_view and not replaces_writes(table.triggers, INSERT):
        raise ObjectNotInStateError(f'cannot {verb} view "{table.name}"', hint="Name its table, or use INSERT.")
    return table


def policy_violation(table: TableDescriptor) -> Callable[[], SqlError]:
    """Return the function that makes the error for a new row which the policies refuse."""
    return partial(InsufficientPrivilegeError, f'new row violates row-level security policy for table "{table.name}"')


def check_write(binder: TableBinder, target: WriteTarget, right: Right, positions: Collection[int] = ()) -> None:
    """Check a right on the target, or on its columns at some positions.  Raises InsufficientPrivilegeError."""
    if not binder.access.may(target.table, right):
        binder.access.check(target.table, right, [target.table.columns[position].column_id for position in positions])


def check_default(binder: TableBinder, column: ColumnDescriptor) -> None:
    """Check that the user may take numbers from the sequence in a column's DEFAULT.  An identity column needs no right on its sequence.

    Raises InsufficientPrivilegeError.
    """
    if column.identity is not None and column.identity.is_default and (found := binder.catalog.sequence_by_id(column.identity.sequence_id)):
        binder.access.check_reached(found, Right.USAGE | Right.UPDATE)


def bind_writer(target: WriteTarget, binder: TableBinder) -> TableWriter:
    """Return the writer of the table's rows and index entries."""
    known, locale = {} if target.rows.memo(has_indexed_ids) else target.rows.memo(_bound_indexes), binder.database.locale
    if (indexes := known.get(locale)) is None:
        count = len(binder.context.session_values)
        kept = [index for index in target.table.indexes if index.state is not IndexState.ABSENT]
        indexes = tuple([bind_index(index, target, binder) for index in kept if index.expressions or has_entries(index)])
        # Released versions allowed current_user and the like in an index.
        if len(binder.context.session_values) == count:
            known[locale] = indexes
    return TableWriter(target.table, indexes, references_of(target.table, binder.catalog, is_replica=binder.is_replica))


def _bound_indexes(_: TableDescriptor) -> dict[Locale | None, Sequence[IndexEntries]]:
    """Make the cache of a table's compiled indexes.  It takes none that depend on the session, or on objects of users."""
    return {}


def bind_index(index: IndexDescriptor, target: WriteTarget, binder: TableBinder) -> IndexEntries:
    """Compile the expressions of an index of the target."""
    operands: set[int] = set()

    def compiled(text: str, use: Use) -> RowFunction:
        bound = binder.bind_stored(text, use, target.table, target.stored_scope)
        operands.update([target.columns[name] for name in column_names([bound]) if name in target.columns])
        return binder.compile(bound, target.columns)

    predicate = None if index.predicate is None else compiled(index.predicate, Use.INDEX_PREDICATE)
    expressions = [compiled(found.text, Use.INDEX_KEY) for found in index.expressions]
    if not has_entries(index):
        predicate = partial(_without_entry, predicate, expressions)
    kind = ExclusionEntries if index.exclusion else InvertedEntries if is_inverted(index) else IndexEntries
    return kind(target.table, index, expressions, predicate, operands)


def _without_entry(predicate: RowFunction | None, expressions: Sequence[RowFunction], row: Row, parameters: Sequence[Datum]) -> bool:
    """Leave a row out of a vector index, which has no entries.  Raises SqlErrors if the row's vector does not fit the index's cast."""
    for expression in expressions if predicate is None or predicate(row, parameters) is True else ():
        expression(row, parameters)
    return False


def _relation(table: TableDescriptor, qualifier: tuple[str, ...], *, unhide: bool = False) -> Relation:
    columns = tuple(
        RelationColumn(
            name=column.name,
            duckdb_name=f"c{position + 1}",
            type=column.type,
            nullable=column.nullable,
            ordinal=position,
            hidden=column.hidden and (not unhide or column.conversion is not None),
        )
        for position, column in enumerate(table.columns)
    )
    return Relation(alias=table.name, columns=columns, qualifier=qualifier)


class CompiledExpression(NamedTuple):
    """A stored expression over the columns of a table, bound and compiled."""

    bound: Scalar
    compiled: RowFunction


class RowConstraints:
    """The generated columns, NOT NULL and CHECK constraints of a table, and the constraints of its columns' domains, compiled.

    assigned: positions of the columns that get new values, whose domains are checked; None for all.
    """

    def __init__(self, target: WriteTarget, binder: TableBinder, assigned: Collection[int] | None = None) -> None:
        table = target.table
        domains = _domain_tests(target, binder, assigned)
        self._domains = tuple([rule.compiled for rule in domains])
        self._table, self._positions = table, target.columns
        self._shown = _readable(table, binder)
        becoming = {check.not_null for check in table.checks}
        required = [at for at, column in enumerate(table.columns) if column.is_required or column.column_id in becoming]
        self.required = tuple([at for at in required if not table.columns[at].is_virtual])
        """Positions of the stored columns that are NOT NULL."""
        checks = _row_checks(target, binder, required)
        self._checks = tuple([(name, rule.compiled) for name, rule in checks])
        self.conditions = (*domains, *[rule for _, rule in checks])
        """The tests of domains, which raise their errors, and the CHECK constraints."""
        self.generators = {
            at: _compiled_text(target, binder, each.generated, Use.GENERATED, each)
            for at, each in enumerate(table.columns)
            if each.generated is not None and not each.is_virtual
        }
        """The expressions of the stored generated columns, by position."""

    def with_generated(self, positions: Iterable[int]) -> frozenset[int]:
        """Return the positions of columns that an update sets, with those of the generated columns that it must compute."""
        assigned, table = frozenset(positions), self._table
        # A trigger may change any column, and a schema change may not have reached the row.
        if not self.generators or table.triggers or table.pending:
            return assigned.union(self.generators)
        return assigned.union([at for at, rule in self.generators.items() if table.columns[at].hidden or assigned & self._read_by([rule])])

    def inputs(self, changed: Container[int]) -> set[int]:
        """Return the positions of the columns that the checks read, and the generated ones among some changed columns."""
        return self._read_by([*self.conditions, *[rule for at, rule in self.generators.items() if at in changed]])

    def _read_by(self, rules: Sequence[CompiledExpression]) -> set[int]:
        return {self._positions[name] for name in column_names([rule.bound for rule in rules]) if name in self._positions}

    def emit(self, source: Source, changeable: Container[int]) -> None:
        """Write the statements that check the variable `row`, with `parameters`.  They raise NotNullViolationError, CheckViolationError.

        changeable: positions of the columns that may differ from those of a stored row.
        """
        if self._domains:
            source.line(f"for test in {source.bind(self._domains, 'domains')}: test(row, parameters)")
        columns = self._table.columns
        # A stored row may have NULL in a column that a schema change is adding, or making NOT NULL.
        if tested := [at for at in self.required if at in changeable or columns[at].nullable or columns[at].hidden]:
            nulls = " or ".join([f"row[{source.bind(at, 'at')}] is None" for at in tested])
            source.line(f"if {nulls}: raise {source.bind(self._null_error, 'null_error')}(row)")
        if self._checks:
            with source.block(f"for name, holds in {source.bind(self._checks, 'checks')}"):
                source.line(f"if holds(row, parameters) is False: raise {source.bind(self._check_error, 'check_error')}(name, row)")

    def _null_error(self, row: Row, position: int | None = None) -> SqlError:
        name = self._table.columns[next(at for at in self.required if row[at] is None) if position is None else position].name
        message = f'null value in column "{name}" of relation "{self._table.name}" violates not-null constraint'
        return concerning(NotNullViolationError(message, detail=self.spelled(row)), self._table, column=name)

    def _check_error(self, name: str | int, row: Row) -> SqlError:
        """name: of a CHECK, or the position of a virtual column that is NOT NULL."""
        if isinstance(name, int):
            return self._null_error(row, name)
        message = f'new row for relation "{self._table.name}" violates check constraint "{name}"'
        for index in [each for each in self._table.indexes if each.has_period and each.name == name]:
            period = self._table.column_by_id(index.columns[-1].column_id).name
            message = f'empty WITHOUT OVERLAPS value found in column "{period}" in relation "{self._table.name}"'
        return concerning(CheckViolationError(message, detail=self.spelled(row)), self._table, constraint=name)

    def spelled(self, row: Sequence[Datum]) -> str | None:
        """Return the detail of an error about a row, as far as the user may read it."""
        if not self._shown:
            return None
        columns = self._table.columns
        texts = [_spelled_value(row[at], columns[at]) for at in self._shown]
        shown = ", ".join([text if len(text) <= SHOWN_CHARS_MAX else f"{text[:SHOWN_CHARS_MAX]}..." for text in texts])
        if len(self._shown) == sum(not column.hidden for column in columns):
            return f"Failing row contains ({shown})."
        return f"Failing row contains ({', '.join([columns[at].name for at in self._shown])}) = ({shown})."


def _domain_tests(target: WriteTarget, binder: TableBinder, assigned: Collection[int] | None) -> list[CompiledExpression]:
    """Compile the constraints of the domains of the columns that get new values."""
    names, tests = list(target.columns), []
    for at, column in enumerate(target.table.columns):
        if not column.type.has_domain or column.hidden:
            continue
        is_written = assigned is None or at in assigned or column.generated is not None
        if is_written and (test := bind_test(column.type, binder)) is not None:
            of_column = with_value(test, column_node(names[at], column.type.base, nullable=True))
            tests.append(CompiledExpression(of_column, binder.compile(test, {TESTED: at})))
    return tests


def _row_checks(target: WriteTarget, binder: TableBinder, required: Container[int]) -> list[tuple[str | int, CompiledExpression]]:
    """Compile NOT NULL of the virtual columns, by their positions, then the CHECK constraints and those of periods, by their names."""
    table = target.table
    checks: list[tuple[str | int, CompiledExpression]] = []
    for at, value in virtual_values(table, target.relation.columns, binder.context).items():
        if at in required:
            has_value = negated(null_test(value))
            checks.append((at, CompiledExpression(has_value, binder.compile(has_value, target.columns))))
    for check in table.checks:
        if check.not_null is None and check.is_enforced:
            checks.append((check.name, _compiled_text(target, binder, check.expression, Use.CHECK)))
    for index in table.indexes:
        if index.has_period and index.state >= IndexState.WRITE_ONLY:
            checks.append((index.name, _compiled_text(target, binder, table.period_check(index).expression, Use.CHECK)))
    return checks


def _compiled_text(
    target: WriteTarget, binder: TableBinder, text: str, use: Use, column: ColumnDescriptor | None = None
) -> CompiledExpression:
    bound = binder.bind_stored(text, use, target.table, target.stored_scope, column)
    return CompiledExpression(bound, binder.compile(bound, target.columns))


def _spelled_value(value: Datum, column: ColumnDescriptor) -> str:
    if column.is_virtual:
        return "virtual"
    return "null" if value is None else "..." if is_placeholder(value) else format_text(value, column.type)


def _readable(table: TableDescriptor, binder: TableBinder) -> list[int]:
    """Return the positions of the columns that the user may read."""
    visible = [at for at, column in enumerate(table.columns) if not column.hidden]
    return (
        visible if binder.access.may_read(table) else [at for at in visible if binder.access.may_read(table, [table.columns[at].column_id])]
    )


def bind_copy_filter(node: exp.Expr, target: WriteTarget, binder: TableBinder) -> CompiledExpression:
    """Bind the WHERE of COPY FROM, which sees the rows before triggers and generated columns.  Raises SqlErrors."""
    if find(node, exp.Query) is not None:
        raise FeatureNotSupportedError("cannot use subquery in COPY FROM WHERE condition")
    bound = binder.bind_condition(node, target.scope, "WHERE")
    if any(target.table.columns[target.columns[name]].generated for name in column_names([bound]) if name in target.columns):
        raise InvalidColumnReferenceError("generated columns are not supported in COPY FROM WHERE conditions")
    return CompiledExpression(bound, binder.compile(bound, target.columns))


def bind_generated(column: ColumnDescriptor, target: WriteTarget, binder: TableBinder) -> RowFunction:
    """Compile the expression of a generated column."""
    assert column.generated is not None, "a generated column"
    return binder.compile(binder.bind_stored(column.generated, Use.GENERATED, target.table, target.stored_scope, column), target.columns)


def bind_default(target: WriteTarget, column: ColumnDescriptor, binder: TableBinder) -> Scalar | None:
    """Bind a column's DEFAULT, or that of its domain; None if it has none."""
    column = with_domain_default(column, binder.catalog)
    return None if column.default is None else binder.bind_stored(column.default, Use.DEFAULT, target.table, QueryScope((), ()), column)


def compile_default(target: WriteTarget, column: ColumnDescriptor, binder: TableBinder) -> RowFunction | None:
    """Compile a column's DEFAULT; None if it has none."""
    bound = bind_default(target, column, binder)
    return None if bound is None else binder.compile(bound, {})
