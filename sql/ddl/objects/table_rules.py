"""Policies, triggers and row TTLs as kinds of objects: the parts of tables that a dump adds after the rows."""

from collections.abc import Iterable, Iterator
from typing import Any, Self, TypeVar

import msgspec

from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import RowTtl, TableDescriptor
from dsdb.sql.catalog.object_ids import policy_oid, trigger_oid
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.search_path import refuse_system
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.ddl.objects.catalog_object import NORMAL, Address, Need, Place
from dsdb.sql.ddl.objects.relations import Table
from dsdb.sql.ddl.objects.table_parts import TablePart
from dsdb.sql.errors import DuplicateObjectError, SqlError, UndefinedObjectError
from dsdb.sql.parse.object_names import ObjectName

_RuleT = TypeVar("_RuleT", bound=PolicyDescriptor | TriggerDescriptor)


class _Rule(TablePart[_RuleT]):
    """A part with a name of its own within its table, which lists these by name."""

    TABLE_NOUN = "table"
    """What PostgreSQL calls the table if a name is taken."""

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one.  Raises UndefinedTableError."""
        refuse_system(name.table)
        table = place.names.table(name.table)
        return next((cls(place, table, each) for each in cls.parts_of(table) if each.name == name.parts[0]), None)

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that the table does not have."""
        return UndefinedObjectError(f'{cls.noun} "{name}" for table "{name.table[-1]}" does not exist')

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename it."""
        if name != self.name and any(each.name == name for each in self.parts_of(self.table)):
            raise DuplicateObjectError(f'{self.noun} "{name}" for {self.TABLE_NOUN} "{self.table.name}" already exists')
        self.change(editor, name=name)

    def _with_parts(self, table: TableDescriptor, parts: list[Any]) -> TableDescriptor:
        return super()._with_parts(table, sorted(parts, key=lambda part: part.name))


class Policy(_Rule[PolicyDescriptor]):
    """A policy of row-level security."""

    WORDS = ("POLICY",)
    FIELD = "policies"
    DUMPED_AS = "policy"
    noun = "policy"

    @property
    def address(self) -> Address:
        """Its row of pg_policy."""
        return Address("pg_policy", policy_oid(self.table, self.held))

    @property
    def references(self) -> tuple[ViewReference, ...]:
        """The tables in its sub-queries."""
        return self.held.references

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its conditions."""
        return [(Use.POLICY, self.held.using), (Use.POLICY, self.held.check)]

    def needed_columns(self) -> Iterator[Need]:
        """Yield the columns of its own table, and those in its sub-queries."""
        return iter((*self._own_columns(NORMAL, dict(self.held.columns)), *super().needed_columns()))

    def named_roles(self) -> tuple[int, ...]:
        """Return the roles that it is for."""
        return self.held.role_ids

    def forget_roles(self, editor: CatalogEditor, role_ids: set[int]) -> None:
        """Remove roles from it.  A policy for nobody else is dropped."""
        left = tuple([role_id for role_id in self.held.role_ids if role_id not in role_ids])
        if not left:
            self.remove(editor)
        elif left != self.held.role_ids:
            self.change(editor, role_ids=left)


class Trigger(_Rule[TriggerDescriptor]):
    """A trigger."""

    WORDS = ("TRIGGER",)
    FIELD = "triggers"
    DUMPED_AS = "trigger"
    TABLE_NOUN = "relation"
    noun = "trigger"

    @property
    def address(self) -> Address:
        """Its row of pg_trigger."""
        return Address("pg_trigger", trigger_oid(self.table, self.held))

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its WHEN."""
        return [(Use.TRIGGER, self.held.condition)]

    def needs(self) -> Iterator[Need]:
        """Yield its function too."""
        return iter((*super().needs(), Need(self.held.routine_id)))

    def needed_columns(self) -> Iterator[Need]:
        """Yield the columns in UPDATE OF and WHEN."""
        return self._own_columns(NORMAL, (*self.held.update_columns, *dict(self.held.condition_columns)))


class Ttl(TablePart[RowTtl]):
    """The row TTL of a table."""

    DUMPED_AS = "ttl"
    noun = "row TTL"

    @classmethod
    def parts_of(cls, table: TableDescriptor) -> Iterable[RowTtl]:
        """Return it, if the table has one."""
        return () if table.ttl is None else (table.ttl,)

    @property
    def address(self) -> None:
        """PostgreSQL's catalogue has no place for it."""

    @property
    def description(self) -> str:
        """Its kind, and its table."""
        return f"{self.noun} of {Table(self.place, self.table).description}"

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its expression."""
        return [(Use.TTL, self.held.expression)]

    def needed_columns(self) -> Iterator[Need]:
        """Yield the columns in its expression."""
        return self._own_columns(NORMAL, texts=[self.held.expression])

    def remove(self, editor: CatalogEditor) -> None:
        """Leave the table without it."""
        if (table := editor.current(self.table)) is not None:
            editor.put(msgspec.structs.replace(table, ttl=None))
