"""CREATE VIEW, CREATE MATERIALIZED VIEW and REFRESH.

    view                 its query is put into the statements that name it (`bind.queries.views`)
    materialised view    a table with the rows that its query gave at the last REFRESH

Invariants:
- A materialised view is replaced as a whole: each transaction reads the rows of one REFRESH.
- REFRESH runs the query, and all its functions, as the view's owner.
"""

from collections.abc import Sequence
from functools import cache, partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.definitions.tables import checked_parts, table_for_rows
from dsdb.sql.bind.definitions.views import ViewDefinition, present_types, read_view
from dsdb.sql.bind.writes.updatable_views import check_options
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.options.storage_parameters import OF_TABLES, OF_VIEWS, with_parameters
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.ddl.core.checks import check_changes
from dsdb.sql.ddl.core.locks import add_to_draft
from dsdb.sql.ddl.core.new_objects import names_for_new, new_place
from dsdb.sql.ddl.core.plan import DdlPlan, draft_editor
from dsdb.sql.ddl.sequences import add_own_sequences
from dsdb.sql.ddl.tables.create import fill_table
from dsdb.sql.ddl.tables.row_copies import with_new_indexes
from dsdb.sql.ddl.tables.row_types import retype_views
from dsdb.sql.errors import (
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    InvalidTableDefinitionError,
    ObjectInUseError,
    ObjectNotInStateError,
    WrongObjectTypeError,
)
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.parse.schema.views import CreateViewStatement, RefreshStatement
from dsdb.sql.routines.security import restricted_to
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result
from dsdb.sql.types.sql_type import plain_type

_replace = msgspec.structs.replace


def plan_create_view(statement: CreateViewStatement, binder: StatementBinder) -> "DdlPlan | CreateMaterializedPlan":
    """Plan CREATE VIEW or CREATE MATERIALIZED VIEW."""
    name = checked_parts(statement.name, binder, is_temporary=statement.is_temporary)
    if statement.is_materialized:
        return CreateMaterializedPlan(statement, binder)
    parameters = with_parameters((), statement.parameters, OF_VIEWS)

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        definition = read_view(statement, binder.for_catalog(editor.catalog))
        check_options(_replace(definition.view(name[-1], 0, 0, 0), parameters=parameters), editor.catalog)
        parts, notices = name, list[Notice]()
        if not statement.is_temporary and any(_is_temporary(each.table_id, editor.catalog) for each in definition.references):
            parts = checked_parts(name, binder, is_temporary=True)
            notices.append(Notice(f'view "{name[-1]}" will be a temporary view'))
        names = await names_for_new(parts, editor, binder.session)
        old = _replaced(parts, names) if statement.or_replace else None
        if old is not None:
            binder.access.check_owner(old)
            columns = _kept_columns(old, definition, binder.for_catalog(editor.catalog))
            _check_recursion(old, definition, editor)
            editor.replace_table(
                old,
                _replace(
                    old,
                    version=old.version + 1,
                    columns=(*columns, *definition.columns[len(columns) :]),
                    next_column_id=len(definition.columns) + 1,
                    query=definition.query,
                    references=definition.references,
                    parameters=parameters,
                ),
            )
            if [each.type for each in columns] != [each.type for each in old.columns]:
                retype_views(old, binder.for_catalog(editor.catalog.changed(editor.changes)), editor)
            return tuple(notices)
        place = new_place(names, editor.catalog, parts, if_not_exists=False)
        assert isinstance(place, int), "there is no IF NOT EXISTS"
        editor.add_table(_replace(definition.view(name[-1], await editor.new_id(), names.database_id, place), parameters=parameters))
        return tuple(notices)

    return DdlPlan("CREATE VIEW", edit)


def _is_temporary(table_id: int, catalog: Catalog) -> bool:
    table = catalog.table_by_id(table_id)
    return table is not None and table.schema_id != 0 and table.schema_id == catalog.temporary_schema_id


def _replaced(parts: Sequence[str], names: Names) -> TableDescriptor | None:
    """Return the view that OR REPLACE replaces, None if there is none.  Raises WrongObjectTypeError."""
    schema = names.new_place(parts)
    found = names.catalog.table(names.database_id if schema is None else schema.schema_id, parts[-1])
    if found is not None and not found.is_view:
        raise WrongObjectTypeError(f'"{found.name}" is not a view')
    return found


def _kept_columns(old: TableDescriptor, new: ViewDefinition, binder: StatementBinder) -> list[ColumnDescriptor]:
    """Return the columns of a replaced view, which must stay because others may use them.  Raises InvalidTableDefinitionError.

    Views and dumps of released versions declare inferred modifiers.  A column loses such a one, unless a table stores the view's rows.
    """
    if len(new.columns) < len(old.columns):
        raise InvalidTableDefinitionError("cannot drop columns from view")
    is_stored, kept = bool(binder.catalog.tables_with_row_type(old.table_id)), []
    old_types = cache(partial(present_types, old, binder))
    for at, (before, after, inferred) in enumerate(zip(old.columns, new.columns, new.inferred)):
        if before.name != after.name:
            raise InvalidTableDefinitionError(
                f'cannot change name of view column "{before.name}" to "{after.name}"',
                hint="Use ALTER VIEW ... RENAME COLUMN ... to change name of view column instead.",
            )
        is_same = before.type in (after.type, plain_type(after.type), inferred, plain_type(inferred))
        if not is_same and (is_stored or old_types()[at] != after.type):
            raise InvalidTableDefinitionError(f'cannot change data type of view column "{before.name}" from {before.type} to {after.type}')
        kept.append(_replace(after, type=before.type if is_stored else after.type, comment=before.comment))
    return kept


def _check_recursion(old: TableDescriptor, new: ViewDefinition, editor: CatalogEditor) -> None:
    """Check that a view does not read itself.  Raises InvalidObjectDefinitionError."""
    queue = [reference.table_id for reference in new.references]
    for table_id in queue:
        if table_id == old.table_id:
            raise InvalidObjectDefinitionError(f'infinite recursion detected in rules for relation "{old.name}"')
        table = editor.catalog.table_by_id(table_id)
        queue += [each.table_id for each in (table.references if table is not None else ()) if each.table_id not in queue]


class CreateMaterializedPlan:
    """A planned CREATE MATERIALIZED VIEW.  Outside a transaction block it needs one of its own."""

    is_writing = True
    is_reading = True

    def __init__(self, statement: CreateViewStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._binder = binder
        self._query = QueryPlan(binder.bind_stored_rows(statement.query.copy())) if statement.has_data else None

    async def run(self, execution: Execution) -> Result:
        """Create the view, and store its rows."""
        statement, binder, tag = self._statement, self._binder, "CREATE MATERIALIZED VIEW"
        names = names_of(execution.catalog, execution.session)
        place = new_place(names, execution.catalog, statement.name, if_not_exists=statement.if_not_exists)
        if isinstance(place, Notice):
            return Result(tag, notices=(place,))
        definition = read_view(statement, binder.for_catalog(execution.catalog))
        if any(_is_temporary(each.table_id, execution.catalog) for each in definition.references):
            raise FeatureNotSupportedError("materialized views must not use temporary tables or views")
        new = table_for_rows(statement.name[-1], [(column.name, column.type) for column in definition.columns], binder)
        found = None if self._query is None else await self._query.snapshot_table(execution)
        editor = draft_editor(execution)
        table_id = await editor.new_id()
        ids = await add_own_sequences(new, editor, table_id, names.database_id, place)
        table = _replace(
            new.descriptor(table_id, names.database_id, ids),
            schema_id=place,
            query=definition.query,
            references=definition.references,
            is_materialized=True,
            is_populated=statement.has_data,
            tablespace_id=binder.tablespace_id(statement.tablespace),
            parameters=with_parameters((), statement.parameters, OF_TABLES),
        )
        editor.add_table(table)
        check_changes(editor, execution.session)
        await add_to_draft(editor, execution)
        if found is None or self._query is None:
            return Result(tag)
        count = await fill_table(table_id, found, self._query, binder, execution)
        return Result(f"SELECT {count}", row_count=count)


class RefreshPlan:
    """A planned REFRESH MATERIALIZED VIEW.  Outside a transaction block it needs one of its own.

    Others read the old rows until it commits, so CONCURRENTLY changes nothing but the conditions.
    """

    is_writing = True
    is_reading = True

    def __init__(self, statement: RefreshStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._binder = binder
        self._check(binder.names.table(statement.name), binder.names)

    def _check(self, view: TableDescriptor, names: Names) -> None:
        if not view.is_materialized:
            raise WrongObjectTypeError(f'"{view.name}" is not a materialized view')
        if not self._statement.is_concurrent:
            return
        if not self._statement.has_data:
            raise FeatureNotSupportedError("REFRESH options CONCURRENTLY and WITH NO DATA cannot be used together")
        if not view.is_populated:
            raise FeatureNotSupportedError("CONCURRENTLY cannot be used when the materialized view is not populated")
        if not any(index.unique and index.predicate is None and not index.expressions for index in view.indexes):
            raise ObjectNotInStateError(
                f'cannot refresh materialized view "{names.schema_of(view)}.{view.name}" concurrently',
                hint="Create a unique index with no WHERE clause on one or more columns of the materialized view.",
            )

    async def run(self, execution: Execution) -> Result:
        """Run the view's query, and replace its rows."""
        binder = self._binder.for_catalog(execution.catalog)
        view = binder.names.table(self._statement.name)
        self._check(view, binder.names)
        binder.access.check_maintains(view)
        with restricted_to(view.owner_id, execution):
            binder = binder.for_session(execution.session, execution.catalog)
            query = QueryPlan(binder.bind_view(view))
            found = await query.snapshot_table(execution) if self._statement.has_data else None
        if execution.catalog.table_by_id(view.table_id) != view:
            raise ObjectInUseError(f'cannot change materialized view "{view.name}" while it is being refreshed')
        editor = draft_editor(execution)
        editor.replace_table(view, _replace(with_new_indexes(view), version=view.version + 1, is_populated=found is not None))
        editor.excused.add(("table", view.table_id))
        check_changes(editor, execution.session)
        await add_to_draft(editor, execution)
        if found is not None:
            with restricted_to(view.owner_id, execution):
                await fill_table(view.table_id, found, query, binder, execution)
        return Result("REFRESH MATERIALIZED VIEW")
