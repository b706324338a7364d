"""Rewrites a table: copies its rows into new indexes, if the old ones do not fit a change, such as another type or primary key.

    old rows ─▶ SELECT with the new values ─▶ NOT NULL, CHECK ─▶ rows and entries of new indexes      the old indexes become garbage

It happens within one transaction, and its COMMIT bars the table (`catalog.leases`).  Outside a transaction block, a job runs that
transaction (`online.statement_job`).

Invariants:
- The new version has no index of the old one, and no older layouts.
"""

from collections.abc import Set

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.type_changes import bind_old_rows
from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.catalog import IndexGarbage
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.triggers import Firing
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.published_cuts import last_cut
from dsdb.sql.catalog.published_tables import sent_as
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.ddl.core.checks import check_changes
from dsdb.sql.ddl.core.locks import add_to_draft
from dsdb.sql.ddl.core.plan import run_edit
from dsdb.sql.ddl.tables.alteration import Alteration
from dsdb.sql.ddl.tables.online.violations import error_of_old_row
from dsdb.sql.ddl.tables.row_copies import copy_for_streams, with_new_indexes
from dsdb.sql.ddl.tables.row_types import follow_table_change
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.loads import Load
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.execute.writes.exclusions import check_exclusions
from dsdb.sql.session.context.counts import note_job_rows
from dsdb.sql.session.context.execution import Execution

_replace = msgspec.structs.replace


async def rewrite_table(alteration: Alteration, binder: StatementBinder, execution: Execution, *, has_rows: bool) -> None:
    """Replace a table by its altered version, with new indexes, and copy its rows.  Raises SqlErrors about the first row that is wrong.

    Columns without an expression in `alteration.values` keep their values, and new ones get their defaults.
    """
    old, new, values, editor = alteration.first, with_new_indexes(alteration.table), alteration.values, alteration.editor
    copied, assigned = _copied_columns(old, new, values.keys()), _assigned_places(old, new, values.keys())
    invoker = binder.for_catalog(execution.catalog)
    # Even without rows, the binder must check the expressions of new values.
    is_bound = has_rows or bool(assigned)
    query = QueryPlan(bind_old_rows(old, schema_name(execution.catalog, old), copied, values, invoker.as_root())) if is_bound else None
    invoker.check_calls()
    found = await query.table(execution) if query is not None and has_rows else None
    needs_copy = _needs_copy_for_streams(old, new, editor, execution)

    async def replace_table(editor: CatalogEditor) -> None:
        editor.replace_table(old, _replace(new, version=old.version + 1, next_index_id=new.next_index_id + needs_copy))
        editor.discarded += [IndexGarbage(old.database_id, old.table_id, new.next_index_id)] * needs_copy
        check_changes(editor, execution.session)
        follow_table_change(old, new, editor, execution.session)

    await run_edit(replace_table, editor, execution)
    await add_to_draft(editor, execution)
    table = execution.catalog.table_by_id(old.table_id)
    assert table is not None, "replaced above"
    if (cut := last_cut(execution.draft, table)) is not None and needs_copy:
        cut.copy_id = new.next_index_id
    if query is None:
        return
    binder = binder.for_catalog(execution.catalog).as_root()
    target = WriteTarget(_for_old_rows(table, alteration, {new.columns[at].name for at in assigned}), binder.database.name)
    load = Load(target, binder, [new.columns.index(column) for column in copied], assigned)
    invoker.check_calls()
    if found is None:
        return
    note_job_rows(execution, found.num_rows)
    try:
        await load.fill(found, query.columns, execution, are_new=False)
        if execution.queue is not None:
            await check_exclusions(execution.queue.keys, None, execution)
    except SqlError as error:
        raise error_of_old_row(error) from error
    if cut is not None and needs_copy:
        await copy_for_streams(table, cut.copy_id, execution)


def _copied_columns(old: TableDescriptor, new: TableDescriptor, computed: Set[int]) -> list[ColumnDescriptor]:
    """Return the stored columns whose values come from the old rows.  computed: ids of those that have an expression."""
    known = {column.column_id for column in old.columns}
    return [column for column in new.columns if (column.column_id in known or column.column_id in computed) and not column.is_virtual]


def _assigned_places(old: TableDescriptor, new: TableDescriptor, computed: Set[int]) -> list[int]:
    """Return the positions of the columns that are new, have another type, or have an expression."""
    kept = {(column.column_id, column.type) for column in old.columns if column.column_id not in computed}
    return [at for at, column in enumerate(new.columns) if (column.column_id, column.type) not in kept]


def _needs_copy_for_streams(old: TableDescriptor, new: TableDescriptor, editor: CatalogEditor, execution: Execution) -> bool:
    """Tell whether a table is published, and other statements of the transaction may change its new rows."""
    if execution.is_alone and execution.caller is None:
        return False
    return bool(sent_as(old, editor.catalog) or sent_as(new, editor.catalog))


def _for_old_rows(table: TableDescriptor, alteration: Alteration, assigned: Set[str]) -> TableDescriptor:
    """Return a table with the rules for rows that were stored before.  assigned: names of the columns that get new values.

    These leave out NOT VALID constraints, defer no new ones, check foreign keys in every session, and have the first defaults of new
    columns.  They also leave out the checks that the rows have passed, whose functions or time zone may differ by now.
    """
    changed = {*assigned, *(column.name for column in table.columns if assigned and column.generated)}
    passed = [check for check in alteration.first.checks if changed.isdisjoint(columns_in(check.expression))]
    first = [alteration.added.get(column.column_id, column) for column in table.columns]
    keys = [key if key in alteration.first.foreign_keys else _replace(key, is_deferrable=False) for key in table.foreign_keys]
    return _replace(
        table,
        columns=tuple(
            [_replace(column, default=was.default, identity=was.identity, not_null=None) for column, was in zip(table.columns, first)]
        ),
        checks=tuple([check for check in table.checks if check.is_valid and check not in passed]),
        foreign_keys=tuple([key for key in keys if key.is_valid]),
        key_firing=Firing.ALWAYS,
    )
