"""Statistics objects: their kind of object, CREATE STATISTICS, and ALTER STATISTICS … SET STATISTICS.  They have no effect on plans.

Invariants:
- One is dropped with its table and with each of its columns, without CASCADE.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Iterator
from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.definitions.deparse.display import Display, display_for_dumps
from dsdb.sql.bind.definitions.statistics_objects import bind_statistics, has_statistics, present_keys, with_default_name
from dsdb.sql.catalog.catalog import schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.statistics_objects import STATISTICS_KINDS, StatisticsDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ddl.core.checks import is_temporary
from dsdb.sql.ddl.core.objects import AUTOMATIC, Dependency, MemberObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.objects import Table
from dsdb.sql.ddl.tables.storage import checked_target
from dsdb.sql.ddl.tables.table_change import TableChange, TableChangePlan
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, SqlError, UndefinedObjectError, WrongObjectTypeError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.statistics_objects import AlterStatisticsStatement, CreateStatisticsStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name


class StatisticsObject(MemberObject[StatisticsDescriptor]):
    """A statistics object."""

    WORDS = ("STATISTICS",)
    DESCRIPTOR = StatisticsDescriptor
    LISTED_IN = "pg_statistic_ext"
    DUMPED_AS = "statistics"

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one."""
        found = place.names.member(name.parts, StatisticsDescriptor)
        return None if found is None else cls(place, found)

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that none has."""
        return UndefinedObjectError(f'statistics object "{name}" does not exist')

    @property
    def table(self) -> TableDescriptor:
        """Its table."""
        table = self.place.catalog.table_by_id(self.desc.reference.table_id)
        assert table is not None, "it is dropped with its table"
        return table

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return self.place.names.member((self.name,), StatisticsDescriptor) == self.desc

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and name."""
        return f"STATISTICS {self.named(is_qualified=True)}"

    def keys_text(self, display: Display) -> str:
        """Return the list after ON."""
        columns, expressions = present_keys(self.desc, self.table)
        return ", ".join([*map(quoted_name, columns), *[display.key(text, self.table) for text in expressions]])

    def create_text(self, display: Display) -> str:
        """Return CREATE STATISTICS."""
        table, kinds = Table(self.place, self.table), self.desc.kinds
        listed = f" ({', '.join(kinds)})" if 0 < len(kinds) < len(STATISTICS_KINDS) else ""
        return f"CREATE {self.sql_name()}{listed} ON {self.keys_text(display)} FROM {table.named(is_qualified=not table.is_visible)}"

    def definition(self) -> str:
        """Return CREATE STATISTICS, and the statement for its target."""
        target = f";\nALTER {self.sql_name()} SET STATISTICS {self.desc.target}" if self.desc.target >= 0 else ""
        return self.create_text(display_for_dumps(self.place.catalog, self.table)) + target

    def needs(self) -> Iterator[Dependency]:
        """Yield its table, its schema, and all that its expressions name."""
        return (need._replace(deptype=AUTOMATIC) if need.object_id == self.desc.reference.table_id else need for need in super().needs())

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield its columns."""
        return (need._replace(deptype=AUTOMATIC) for need in super().needed_columns())

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        if has_statistics(editor.catalog, schema_id or self.desc.database_id, name):
            raise DuplicateObjectError(f'statistics object "{name}" already exists in schema "{self.place.schema_name(schema_id or 0)}"')
        self.change(editor, name=name, schema_id=schema_id)


def plan_create_statistics(statement: CreateStatisticsStatement, binder: StatementBinder) -> TableChangePlan:
    """Plan CREATE STATISTICS.  It counts as a change of the table, so it waits for one that may replace a column."""

    async def edit(editor: CatalogEditor) -> TableChange | tuple[Notice, ...]:
        present = binder.for_catalog(editor.catalog)
        table = present.names.table(statement.table)
        if table.is_view:
            raise WrongObjectTypeError(f'cannot define statistics for relation "{table.name}"', detail="It is a view.")
        present.access.check_owner(table)
        new = with_default_name(bind_statistics(statement, table, present), editor.catalog)
        if statement.name:
            schema = present.names.new_place(statement.name)
            new = msgspec.structs.replace(new, name=statement.name[-1], schema_id=0 if schema is None else schema.schema_id)
        if is_temporary(new, editor.catalog):
            raise FeatureNotSupportedError("a statistics object cannot be temporary, or use a temporary object")
        if has_statistics(editor.catalog, schema_of(new), new.name):
            if not statement.if_not_exists:
                raise DuplicateObjectError(f'statistics object "{new.name}" already exists')
            return (Notice(f'statistics object "{new.name}" already exists, skipping', DuplicateObjectError.sqlstate),)
        editor.put(msgspec.structs.replace(new, statistics_id=await editor.new_id()))
        return TableChange(table, table)

    return TableChangePlan(statement.tag, edit, binder)


def plan_alter_statistics(statement: AlterStatisticsStatement, binder: StatementBinder) -> DdlPlan:
    """Plan ALTER STATISTICS … SET STATISTICS."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        place, notices = place_of(editor.catalog, binder.session), list[Notice]()
        if (found := StatisticsObject.find(statement.name, place)) is None:
            error = StatisticsObject.missing(statement.name, place)
            if not statement.if_exists:
                raise error
            return (Notice(f"{error.message}, skipping"),)
        found.change(editor, target=checked_target(statement.target, notices))
        return tuple(notices)

    return DdlPlan(statement.tag, edit)
