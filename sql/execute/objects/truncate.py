"""TRUNCATE: each table gets a new, empty primary index, and the old one becomes garbage."""

import msgspec

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.bind.statements.session import find_table
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.transition import completed
from dsdb.sql.errors import FeatureNotSupportedError, WrongObjectTypeError
from dsdb.sql.execute.objects.ddl_plan import DdlPlan, Edit
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.services import Execution
from dsdb.sql.parse.object_statements import TruncateStatement


def plan_truncate(statement: TruncateStatement, binder: StatementBinder) -> DdlPlan:
    """Plan TRUNCATE."""
    for parts in statement.tables:
        if find_table(parts, binder.catalog, binder.session).is_materialized:
            raise WrongObjectTypeError(f'"{parts[-1]}" is not a table')

    def start(execution: Execution) -> Edit:
        async def edit(editor: CatalogEditor) -> tuple[Notice, ...]:
            tables = dict.fromkeys(find_table(parts, editor.catalog, execution.session) for parts in statement.tables)
            access = Access(editor.catalog, execution.session.current_user)
            for table in tables:
                access.check(table, Right.TRUNCATE)
            notices = _add_children(tables, editor, cascade=statement.cascade)
            for table in tables:
                access.check_reached(table, Right.TRUNCATE)
                editor.excused.add(("table", table.table_id))
                editor.replace_table(table, _emptied(completed(table)))
                if statement.restart_identity:
                    for column in table.columns:
                        sequence = editor.catalog.sequence_by_id(column.identity.sequence_id) if column.identity is not None else None
                        if sequence is not None and not column.hidden:
                            again = msgspec.structs.replace(sequence, generation=sequence.generation + 1)
                            editor.replace_sequence(sequence, again)
                            access.check_owner(table)
                            editor.restart_sequence(again)
            return notices

        return edit

    return DdlPlan("TRUNCATE TABLE", start)


def _add_children(tables: dict[TableDescriptor, None], editor: CatalogEditor, *, cascade: bool) -> tuple[Notice, ...]:
    """Add the tables whose foreign keys refer to those in `tables`.  Raises FeatureNotSupportedError if CASCADE is missing."""
    notices: list[Notice] = []
    queue = list(tables)
    for table in queue:
        for child in editor.catalog.children(table):
            if child in tables:
                continue
            if not cascade:
                raise FeatureNotSupportedError(
                    "cannot truncate a table referenced in a foreign key constraint",
                    detail=f'Table "{child.name}" references "{table.name}".',
                    hint=f'Truncate table "{child.name}" at the same time, or use TRUNCATE ... CASCADE.',
                )
            notices.append(Notice(f'truncate cascades to table "{child.name}"'))
            tables[child] = None
            queue.append(child)
    return tuple(notices)


def _emptied(table: TableDescriptor) -> TableDescriptor:
    """Return the table with new indexes."""
    fresh = [msgspec.structs.replace(index, index_id=table.next_index_id + at) for at, index in enumerate((table.primary, *table.indexes))]
    return msgspec.structs.replace(
        table, version=table.version + 1, primary=fresh[0], indexes=tuple(fresh[1:]), next_index_id=table.next_index_id + len(fresh)
    )
