"""The state of an ALTER TABLE between its actions."""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.row_layouts import with_columns
from dsdb.sql.ddl.core.objects import DependencyGraph, GraphOf, place_of, visible_column
from dsdb.sql.ddl.core.removal import dependents_error
from dsdb.sql.parse.trees import ParseTree
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice


class Alteration:
    """A table that is being altered.  Each action replaces `table` by its next state.

    first: the table before; editor: for changes of other objects; execution: has the values of now() and its relatives.
    """

    def __init__(
        self, table: TableDescriptor, editor: CatalogEditor, execution: Execution, binder: StatementBinder, graph_of: GraphOf
    ) -> None:
        self.first = self.table = table
        self.editor = editor
        self.execution = execution
        self.binder, self._graph_of = binder, graph_of
        self.notices: list[Notice] = []
        self.is_rewritten = False
        """Whether all rows must be written again."""
        self.converted: set[int] = set()
        """Ids of columns that get another type and other stored values."""
        self.values: dict[int, ParseTree] = {}
        """Expressions over the columns of `first` that compute other values for older rows, by column id."""
        self.added: dict[int, ColumnDescriptor] = {}
        """New columns as they were defined, by id.  Older rows get this default, also if a later action sets another one."""
        self.reduced = table
        """The table after the actions that drop something or change types, and before those that add something."""

    def graph(self) -> DependencyGraph:
        """Return the dependencies between the objects of the database, before the statement."""
        return self._graph_of(place_of(self.editor.catalog, self.binder.session))

    def column(self, name: str) -> ColumnDescriptor:
        """Return a visible column.  Raises UndefinedColumnError."""
        return visible_column(self.table, name)

    def replace_column(self, column: ColumnDescriptor, **changes: object) -> None:
        """Change some fields of a column, and the layout of new rows if that needs one."""
        new = msgspec.structs.replace(column, **changes)
        self.table = with_columns(self.table, [new if each.column_id == column.column_id else each for each in self.table.columns])

    def cascade_to(self, dependents: Sequence[str], dropped: str, *, cascade: bool) -> None:
        """Report the dependents of a dropped part, which the caller drops too.  Raises DependentObjectsError without `cascade`."""
        if dependents and not cascade:
            raise dependents_error(dropped, "\n".join([f"{each} depends on {dropped}" for each in dependents]))
        self.notices += [Notice(f"drop cascades to {each}") for each in dependents]

    def describe(self, column: ColumnDescriptor) -> str:
        """Return how messages name a column."""
        return f"column {column.name} of table {self.table.name}"

    def set_access(self, **changes: object) -> None:
        """Change the owner, row security, triggers or auditing."""
        self.table = msgspec.structs.replace(self.table, **changes)

    @property
    def names_not_null(self) -> bool:
        """Whether the session treats NOT NULL as PostgreSQL 18 does."""
        return self.binder.session.settings.postgres.names_not_null

    @property
    def has_primary_key(self) -> bool:
        """Whether the table has a primary key that is not hidden."""
        return not any(self.table.column_by_id(part.column_id).hidden for part in self.table.primary.columns)

    def other(self, table_id: int) -> TableDescriptor:
        """Return a table of the catalogue with the statement's changes: this one, or another that it refers to."""
        if table_id == self.table.table_id:
            return self.table
        _, changed = self.editor.changes.get(("table", table_id), (None, None))
        found = changed or self.editor.catalog.table_by_id(table_id)
        assert isinstance(found, TableDescriptor), "tables name only existing ones"
        return found

    def children(self) -> list[TableDescriptor]:
        """Return this table and those that may refer to it.  Earlier versions left dropped ones in its list."""
        listed = {table_id for table_id in self.table.referenced_by if self.editor.catalog.table_by_id(table_id) is not None}
        return [self.other(table_id) for table_id in sorted({*listed, self.table.table_id})]

    def replace_other(self, table: TableDescriptor) -> None:
        """Replace this table, or another one."""
        if table.table_id == self.table.table_id:
            self.table = table
            return
        old = self.editor.catalog.table_by_id(table.table_id)
        assert old is not None, "tables name only existing ones"
        self.editor.replace_table(old, msgspec.structs.replace(table, version=old.version + 1))
