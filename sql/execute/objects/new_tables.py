"""CREATE TABLE, with a list of columns or AS a query.

Invariants:
- The transaction that takes a name checks that it is free.

Not here: the definition of a table's columns and constraints (`create_table`).
"""

from collections.abc import Sequence
from functools import partial

import msgspec
import pyarrow as pa
from sqlglot import exp

from dsdb.sql.bind.definitions.like_clause import LikeSource, expand_like, with_copies
from dsdb.sql.bind.definitions.tables import TablePlan, check_storable, checked_parts, read_table
from dsdb.sql.bind.queries.state import refuse_clauses
from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.writes.target_table import Target, bind_writer
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.options.storage_parameters import OF_TABLES, with_parameters
from dsdb.sql.errors import FeatureNotSupportedError, SqlError, SqlSyntaxError
from dsdb.sql.execute.copy.ingest import write_new
from dsdb.sql.execute.dml.whole_rows import WholeRows
from dsdb.sql.execute.objects.ddl_plan import DdlPlan, Edit
from dsdb.sql.execute.objects.new_place import add_own_sequences, names_for_new, new_place
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.result import Notice, Result
from dsdb.sql.execute.roles.ownership import check_changes
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.parser import position_of, table_parts
from dsdb.sql.parse.tables.storage_clauses import UNLOGGED, parameters_of
from dsdb.sql.parse.temporary_words import temporary_of
from dsdb.sql.types.sql_type import TEXT, TypeName, stored_type


def plan_create(node: exp.Create, binder: StatementBinder) -> "DdlPlan | CreateTableAsPlan":
    """Plan CREATE TABLE.  Raises FeatureNotSupportedError for other kinds."""
    kind = str(node.args.get("kind"))
    if kind != "TABLE":
        raise FeatureNotSupportedError(f"CREATE {kind} is not supported", position=position_of(node))
    properties = node.args["properties"].expressions if node.args.get("properties") else []
    if any(not isinstance(each, exp.WithDataProperty) for each in properties):
        what = "options of CREATE TABLE (INHERITS, PARTITION BY, …)"
        raise FeatureNotSupportedError(f"{what} are not supported", position=position_of(node))
    refuse_clauses(node, "this", "kind", "exists", "expression", "properties")
    schema = node.this
    table_node = schema.this if isinstance(schema, exp.Schema) else schema
    on_commit = temporary_of(node)
    parts = checked_parts(table_parts(table_node), binder, is_temporary=on_commit is not None)
    if_not_exists = bool(node.args.get("exists"))
    if node.expression is not None and not isinstance(node.expression, exp.Schema):
        has_data = not any(each.args.get("no") for each in properties)
        return CreateTableAsPlan(parts, node, if_not_exists, binder, on_commit or "", has_data=has_data)
    if not isinstance(schema, exp.Schema):
        raise SqlSyntaxError("CREATE TABLE takes a list of columns", position=position_of(node))
    try:
        elements, sources = expand_like(schema.expressions, binder)
        plan = _read_with_storage(node, parts[-1], elements, binder)
    except SqlError as error:
        if not if_not_exists:
            raise
        return DdlPlan("CREATE TABLE", partial(_skip_table, parts, error))
    return DdlPlan("CREATE TABLE", lambda execution: _create_table(plan, parts, execution, if_not_exists, on_commit or "", sources))


def _skip_table(parts: Sequence[str], error: SqlError, execution: Execution) -> Edit:
    """Raise the error of a definition, unless IF NOT EXISTS skips it."""

    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        place = new_place(await names_for_new(parts, editor, execution.session), editor.catalog, parts, if_not_exists=True)
        if not isinstance(place, Notice):
            raise error
        return (place,)

    return edit


def _read_with_storage(node: exp.Create, name: str, elements: Sequence[exp.Expr], binder: StatementBinder) -> TablePlan:
    plan = read_table(name, elements, binder)
    plan.parameters, plan.is_unlogged = with_parameters((), parameters_of(node), OF_TABLES), node.meta.get(UNLOGGED, False)
    return plan


def _create_table(
    plan: TablePlan, parts: Sequence[str], execution: Execution, if_not_exists: bool, on_commit: str, sources: Sequence[LikeSource] = ()
) -> Edit:
    async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
        names = await names_for_new(parts, editor, execution.session)
        place = new_place(names, editor.catalog, parts, if_not_exists=if_not_exists)
        if isinstance(place, Notice):
            return (place,)
        table_id = await editor.new_id()
        ids = await add_own_sequences(plan, editor, table_id, names.database_id, place)
        table = msgspec.structs.replace(plan.descriptor(table_id, names.database_id, ids), schema_id=place, on_commit=on_commit)
        editor.add_table(with_copies(plan.constrained(table, editor.catalog), sources, editor.catalog))
        return ()

    return edit


class CreateTableAsPlan:
    """A planned CREATE TABLE … AS.  It runs in the open transaction; outside one, the executor begins a block for it."""

    is_writing = True
    is_reading = True

    def __init__(
        self,
        parts: Sequence[str],
        node: exp.Create,
        if_not_exists: bool,
        binder: StatementBinder,
        on_commit: str,
        *,
        has_data: bool,
    ) -> None:
        """has_data: False for WITH NO DATA."""
        self._binder = binder
        self._parts = parts
        self._if_not_exists = if_not_exists
        self._on_commit = on_commit
        self._has_data = has_data
        self._query = QueryPlan(binder.bind_query(node.expression))
        schema = node.this
        names = [part.name for part in schema.expressions] if isinstance(schema, exp.Schema) else []
        if len(names) > len(self._query.columns):
            raise SqlSyntaxError("too many column names were specified", position=position_of(schema))
        names += [column.name for column in self._query.columns[len(names) :]]
        self._plan = _read_with_storage(node, parts[-1], untyped_columns(names), binder)
        for column, given in zip(self._plan.columns, self._query.columns):
            check_storable(column.descriptor.name, given.type)
            type_ = TEXT if given.type.name is TypeName.UNKNOWN else stored_type(given.type)
            column.descriptor = msgspec.structs.replace(column.descriptor, type=type_)

    async def run(self, execution: Execution) -> Result:
        """Run the query, create the table, write the rows."""
        editor = CatalogEditor(execution.catalog, execution.services.catalogs.take_id)
        names = await names_for_new(self._parts, editor, execution.session)
        place = new_place(names, editor.catalog, self._parts, if_not_exists=self._if_not_exists)
        if isinstance(place, Notice):
            return Result("CREATE TABLE AS", notices=(place,))
        found = await self._query.snapshot_table(execution) if self._has_data else None
        await _create_table(self._plan, self._parts, execution, False, self._on_commit)(editor)
        check_changes(editor, execution.session)
        execution.note_edited(editor)
        if found is None:
            return Result("CREATE TABLE AS")
        table = execution.catalog.table(place or self._binder.database.database_id, self._parts[-1])
        assert table is not None, "as created"
        count = await fill_table(table.table_id, found, self._query, self._binder, execution)
        return Result(f"SELECT {count}", row_count=count)


def untyped_columns(names: Sequence[str]) -> list[exp.Expr]:
    """Return definitions of columns for `read_table`, of type text until the caller sets their types."""
    return [exp.ColumnDef(this=exp.to_identifier(name, quoted=True), kind=exp.DataType(this=exp.DType.TEXT)) for name in names]


async def fill_table(table_id: int, found: pa.Table, query: QueryPlan, binder: StatementBinder, execution: Execution) -> int:
    """Write the rows of a query to an empty table that this transaction has created or emptied.  Return their number."""
    table = execution.catalog.table_by_id(table_id)
    assert table is not None, "in the draft"
    binder = binder.for_catalog(execution.catalog)
    target = Target(table, execution.session.database)
    types = [stored_type(column.type) for column in query.columns]
    whole = WholeRows(target, target.visible_positions(), types, binder, binder.sequence)
    await write_new(found, whole, bind_writer(target, binder), execution)
    execution.note_changed(table, found.num_rows)
    count: int = found.num_rows
    return count
