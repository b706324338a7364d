"""COMMENT ON tables, views, columns, indexes and constraints.

Not here: comments on other objects (`dsdb.sql.ddl.generic`).
"""

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import find_table_or_view
from dsdb.sql.bind.definitions.inherited_parts import with_index
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.not_nulls import find_not_null, with_not_null
from dsdb.sql.ddl.core.objects import visible_column
from dsdb.sql.ddl.tables.indexes import named_index
from dsdb.sql.ddl.tables.table_change import TableChange, TableChangePlan
from dsdb.sql.errors import UndefinedObjectError, UndefinedTableError, WrongObjectTypeError
from dsdb.sql.parse.schema.objects import CommentStatement

_replace = msgspec.structs.replace


def plan_comment(statement: CommentStatement, binder: StatementBinder) -> TableChangePlan:
    """Plan COMMENT ON."""

    async def edit(editor: CatalogEditor) -> TableChange:
        if statement.kind == "INDEX":
            found = named_index(statement.name, editor.catalog, binder)
            if found is None:
                raise UndefinedTableError(f'relation "{statement.name[-1]}" does not exist')
            table, index = found
            has_constraint = index is table.primary or index.is_constraint
            return TableChange(table, with_index(table, index, **{"index_comment" if has_constraint else "comment": statement.text}))
        table = find_table_or_view(statement.name, editor.catalog, binder.session)
        if statement.part is None:
            if (statement.kind == "VIEW") != (table.query is not None):
                raise WrongObjectTypeError(f'"{table.name}" is not a {statement.kind.lower()}')
            return TableChange(table, _replace(table, comment=statement.text))
        changed = _on_column if statement.kind == "COLUMN" else _on_constraint
        return TableChange(table, changed(table, statement.part, statement.text))

    return TableChangePlan("COMMENT", edit, binder)


def _on_column(table: TableDescriptor, name: str, text: str | None) -> TableDescriptor:
    column = visible_column(table, name)
    return _replace(table, columns=tuple([_replace(each, comment=text) if each is column else each for each in table.columns]))


def _on_constraint(table: TableDescriptor, name: str, text: str | None) -> TableDescriptor:
    for index in (table.primary, *(index for index in table.indexes if index.is_constraint)):
        if index.name == name:
            return with_index(table, index, comment=text)
    if (not_null := find_not_null(table, name)) is not None:
        return with_not_null(table, not_null.column.name, comment=text)
    changed = _replace(
        table,
        checks=tuple([_replace(check, comment=text) if check.name == name else check for check in table.checks]),
        foreign_keys=tuple([_replace(key, comment=text) if key.name == name else key for key in table.foreign_keys]),
    )
    if not any(found.name == name for found in table.row_constraints):
        raise UndefinedObjectError(f'constraint "{name}" for table "{table.name}" does not exist')
    return changed
