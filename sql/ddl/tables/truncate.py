"""TRUNCATE: each table gets a new, empty primary index, and the old one becomes garbage."""

from functools import partial

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table
from dsdb.sql.bind.writes.triggers import bind_triggers
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.triggers import TRUNCATE
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.transition import completed
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.errors import FeatureNotSupportedError, WrongObjectTypeError
from dsdb.sql.execute.writes.triggers import compile_triggers
from dsdb.sql.parse.phrases import OnlyName
from dsdb.sql.parse.schema.tables import TruncateStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice, Result


class TruncatePlan(DdlPlan):
    """A planned TRUNCATE.  With triggers it runs in a transaction block, because they may write rows."""

    def __init__(self, statement: TruncateStatement, binder: StatementBinder) -> None:
        super().__init__("TRUNCATE TABLE", partial(_edit, statement))
        self._statement, self._binder = statement, binder

    async def run(self, execution: Execution) -> Result:
        """Fire the BEFORE triggers, empty the tables, and queue the AFTER triggers."""
        if not execution.is_in_txn_block:
            return await super().run(execution)
        tables, notices = _tables(self._statement, execution.catalog, execution)
        triggers = [found for table in tables if (found := compile_triggers(bind_triggers(table, self._binder, (TRUNCATE,))))]
        if not triggers:
            return await super().run(execution)
        self.is_reading = True
        execution.attempt.notices += notices
        for each in triggers:
            await each.begin(execution)
        result = await super().run(execution)
        for each in triggers:
            await each.end(execution)
        return Result(result.tag)


def plan_truncate(statement: TruncateStatement, binder: StatementBinder) -> DdlPlan:
    """Plan TRUNCATE."""
    for parts in statement.tables:
        if (table := find_table(parts, binder.catalog, binder.session)).is_materialized:
            raise WrongObjectTypeError(f'"{parts[-1]}" is not a table')
        if table.partition_key is not None and isinstance(parts, OnlyName):
            raise WrongObjectTypeError("cannot truncate only a partitioned table", hint="Leave out ONLY, or name its partitions.")
    return TruncatePlan(statement, binder)


async def _edit(statement: TruncateStatement, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
    tables, notices = _tables(statement, editor.catalog, execution)
    editor.needs_draft |= any(TRUNCATE in trigger.commands for table in tables for trigger in table.triggers)
    for table in tables:
        editor.excused.add(("table", table.table_id))
        editor.replace_table(table, _emptied(table))
        for sequence in editor.catalog.owned_sequences(table.table_id) if statement.restart_identity else ():
            if (column := owning_column(table, sequence)) is not None and not column.hidden:
                again = msgspec.structs.replace(sequence, generation=sequence.generation + 1)
                editor.replace_sequence(sequence, again)
                Access(editor.catalog, execution.session.current_user).check_owner(table)
                editor.restart_sequence(again)
    return notices


def _tables(statement: TruncateStatement, catalog: Catalog, execution: Execution) -> tuple[list[TableDescriptor], tuple[Notice, ...]]:
    """Return the named tables with their partitions and those whose foreign keys refer to them, and check the right to empty them.

    Raises InsufficientPrivilegeError; FeatureNotSupportedError if CASCADE is missing.
    """
    tables = list(dict.fromkeys(find_table(parts, catalog, execution.session) for parts in statement.tables))
    access, notices = Access(catalog, execution.session.current_user), list[Notice]()
    for table in tables:
        access.check(table, Right.TRUNCATE)
    whole = {find_table(parts, catalog, execution.session) for parts in statement.tables if not isinstance(parts, OnlyName)}
    known = {each.table_id: each for table in tables for each in (catalog.family(table.table_id) if table in whole else (table,))}
    tables = list(known.values())
    for table in tables:
        for child in catalog.children(table):
            if child.table_id in known:
                continue
            if not statement.cascade:
                raise FeatureNotSupportedError(
                    "cannot truncate a table referenced in a foreign key constraint",
                    detail=f'Table "{child.name}" references "{table.name}".',
                    hint=f'Truncate table "{child.name}" at the same time, or use TRUNCATE ... CASCADE.',
                )
            access.check_reached(child, Right.TRUNCATE)
            for each in [each for each in catalog.with_partitions(child.table_id) if each.table_id not in known]:
                notices.append(Notice(f'truncate cascades to table "{each.name}"'))
                tables.append(known.setdefault(each.table_id, each))
    return tables, tuple(notices)


def _emptied(table: TableDescriptor) -> TableDescriptor:
    """Return the table with new indexes; a partitioned one, which has no rows, with a mark."""
    if (key := table.partition_key) is not None:
        key = msgspec.structs.replace(key, truncations=key.truncations + 1)
        return msgspec.structs.replace(table, version=table.version + 1, partition_key=key)
    table = completed(table)
    fresh = [msgspec.structs.replace(index, index_id=table.next_index_id + at) for at, index in enumerate((table.primary, *table.indexes))]
    return msgspec.structs.replace(
        table, version=table.version + 1, primary=fresh[0], indexes=tuple(fresh[1:]), next_index_id=table.next_index_id + len(fresh)
    )
