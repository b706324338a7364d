"""CREATE TABLE, with a list of columns or AS a query.

Invariants:
- The transaction that takes a name checks that it is free.

Not here: binding it (`dsdb.sql.bind.definitions.create_table`).
"""

from functools import partial

import msgspec
import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.create_table import CreateInvalidTable, CreateTable
from dsdb.sql.bind.definitions.like_clause import with_copies
from dsdb.sql.bind.definitions.partitions import check_partitioned, with_partition_key
from dsdb.sql.bind.definitions.row_ttl import with_ttl
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.not_nulls import with_fixed_names
from dsdb.sql.ddl.core.checks import check_changes
from dsdb.sql.ddl.core.locks import add_to_draft
from dsdb.sql.ddl.core.new_objects import names_for_new, new_place
from dsdb.sql.ddl.core.plan import DdlPlan, draft_editor
from dsdb.sql.ddl.sequences import add_own_sequences
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result

with deferrable_imports():
    from dsdb.sql.bind.definitions.statistics_objects import copy_statistics
    from dsdb.sql.execute.plans.loads import Load


def plan_create_table(create: CreateTable | CreateInvalidTable, binder: StatementBinder) -> "DdlPlan | CreateTableAsPlan":
    """Plan CREATE TABLE."""
    if isinstance(create, CreateInvalidTable):
        return DdlPlan("CREATE TABLE", partial(_skip_table, create))
    if create.query is not None:
        return CreateTableAsPlan(create, QueryPlan(create.query), binder)
    return DdlPlan("CREATE TABLE", partial(_create_table, create, binder))


async def _skip_table(create: CreateInvalidTable, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
    """Raise the error of a definition, unless IF NOT EXISTS skips it."""
    place = new_place(await names_for_new(create.name, editor, execution.session), editor.catalog, create.name, if_not_exists=True)
    if not isinstance(place, Notice):
        raise create.error
    return (place,)


async def _create_table(create: CreateTable, binder: StatementBinder, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
    names = await names_for_new(create.name, editor, execution.session)
    place = new_place(names, editor.catalog, create.name, if_not_exists=create.if_not_exists)
    if isinstance(place, Notice):
        return (place,)
    editor.add_table(await new_table(create, place, editor, binder))
    return ()


async def new_table(create: CreateTable, schema_id: int, editor: CatalogEditor, binder: StatementBinder) -> TableDescriptor:
    """Return the descriptor of a new table, and add the sequences of its columns to the catalogue.  Raises SqlErrors."""
    table_id, database_id = await editor.new_id(), binder.database.database_id
    ids = await add_own_sequences(create.definition, editor, table_id, database_id, schema_id)
    table = msgspec.structs.replace(
        create.definition.descriptor(table_id, database_id, ids),
        schema_id=schema_id,
        on_commit=create.on_commit,
        tablespace_id=create.tablespace_id,
        parameters=create.parameters,
        is_unlogged=create.is_unlogged,
    )
    if create.definition.late_defaults:
        # Binding checks the rights on the new sequences, which get their owner only after the edit.
        owned = {
            key: (old, msgspec.structs.replace(new, owner_id=binder.access.role.role_id))
            for key, (old, new) in editor.changes.items()
            if isinstance(new, SequenceDescriptor) and new.sequence_id in ids
        }
        table = create.definition.with_late_defaults(table, binder.for_catalog(editor.catalog.changed({**editor.changes, **owned})))
    table = table if create.partition_by is None else with_partition_key(table, create.partition_by, binder.for_catalog(editor.catalog))
    table = with_copies(create.definition.constrained(table, editor.catalog, binder), create.like, editor.catalog)
    for source in create.like:
        if "statistics" in source.options:
            await copy_statistics(source, table, editor)
    table = with_ttl(table, create.ttl_options, editor.catalog, binder)
    if table.partition_key is not None:
        check_partitioned(table)
    return with_fixed_names(table, None, editor.catalog) if binder.session.settings.postgres.names_not_null else table


class CreateTableAsPlan:
    """A planned CREATE TABLE … AS.  It runs in the open transaction; outside one, the executor begins a transaction block for it."""

    is_writing = True
    is_reading = True

    def __init__(self, create: CreateTable, query: QueryPlan, binder: StatementBinder) -> None:
        self._create = create
        self._query = query
        self._binder = binder

    async def run(self, execution: Execution) -> Result:
        """Run the query, create the table, write the rows."""
        create, editor = self._create, draft_editor(execution)
        names = await names_for_new(create.name, editor, execution.session)
        place = new_place(names, editor.catalog, create.name, if_not_exists=create.if_not_exists)
        if isinstance(place, Notice):
            return Result("CREATE TABLE AS", notices=(place,))
        found = await self._query.snapshot_table(execution) if create.has_data else None
        await _create_table(create, self._binder, execution, editor)
        check_changes(editor, execution.session)
        await add_to_draft(editor, execution)
        if found is None:
            return Result("CREATE TABLE AS")
        table = execution.catalog.table(place or self._binder.database.database_id, create.name[-1])
        assert table is not None, "as created"
        count = await fill_table(table.table_id, found, self._query, self._binder, execution)
        return Result(f"SELECT {count}", row_count=count)


async def fill_table(table_id: int, found: pa.Table, query: QueryPlan, binder: StatementBinder, execution: Execution) -> int:
    """Write the rows of a query to an empty table that this transaction has created or emptied.  Return their number."""
    table = execution.catalog.table_by_id(table_id)
    assert table is not None, "in the draft"
    binder = binder.for_catalog(execution.catalog)
    target = WriteTarget(table, execution.session.database)
    return await Load(target, binder, target.visible_positions(), changed=()).fill(found, query.columns, execution)
