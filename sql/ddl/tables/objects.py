"""Tables and views as kinds of objects, and their parts that have dependencies: columns, defaults, constraints, indexes and so on.

Invariants:
- Each part is dropped with its table, and is then not reported.
- Removing a column or an index changes the table in one step, so the statement needs a transaction block, whose commit bars it.

Not here: `policies` and `triggers`; the statements that drop one part online (`columns`, `constraints`, `indexes`).
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, ClassVar, Self, TypeVar

import msgspec

from dsdb.sql.bind.definitions.used_columns import columns_in
from dsdb.sql.catalog.catalog import key_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.collations import collation_ids_of
from dsdb.sql.catalog.code.named_types import id_of_type, named_types_of
from dsdb.sql.catalog.code.rules import RuleDescriptor
from dsdb.sql.catalog.code.triggers import TriggerDescriptor
from dsdb.sql.catalog.descriptors import (
    CheckDescriptor,
    ColumnDescriptor,
    ForeignKeyDescriptor,
    IndexDescriptor,
    IndexState,
    RowTtl,
    SequenceDescriptor,
    TableDescriptor,
)
from dsdb.sql.catalog.large_objects import users_own
from dsdb.sql.catalog.object_ids import default_oid, index_oid, object_oid, row_constraint_oids, rule_oid
from dsdb.sql.catalog.policies import PolicyDescriptor
from dsdb.sql.catalog.references import ViewReference
from dsdb.sql.catalog.rights import Access, kind_of_owned
from dsdb.sql.catalog.row_layouts import with_columns
from dsdb.sql.catalog.search_path import refuse_system
from dsdb.sql.catalog.stored.texts import StoredText, Use, ids_in
from dsdb.sql.ddl.core.objects import (
    AUTOMATIC,
    INTERNAL,
    NORMAL,
    Address,
    CatalogObject,
    Dependency,
    Place,
    RelationObject,
    type_dependency,
)
from dsdb.sql.ddl.core.partition_rules import note_partitions, refuse_key_column
from dsdb.sql.ddl.sequences import SequenceObject
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, SqlError, UndefinedObjectError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.text.names import quoted_name

_NamedT = TypeVar("_NamedT", bound=PolicyDescriptor | RuleDescriptor | TriggerDescriptor)
_replace = msgspec.structs.replace


class Table(RelationObject[TableDescriptor]):
    """A table, a view or a materialised view."""

    WORDS = ("TABLE", "VIEW", "MATERIALIZED VIEW")
    COLUMN_USE = "by a view or rule"

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List the tables and views."""
        return [cls(place, each) for each in tables_of(place)]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one of the kind that the name says."""
        refuse_system(name.parts)
        found = place.names.find_table(name.parts)
        return cls(place, found) if found is not None and kind_of_owned(found) == name.kind.lower() else None

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and name.  GRANT calls views tables."""
        return f"TABLE {self.named(is_qualified=bool(self.schema_id))}" if for_grant else super().sql_name()

    def needs(self) -> Iterator[Dependency]:
        """Yield its schema, its parent, and what its partition key calls.  A view cannot lose a column, so it needs their types."""
        yield from super().needs()
        if self.desc.partition_of is not None:
            yield Dependency(self.desc.partition_of.parent_id, AUTOMATIC)
        yield from map(Dependency, self.desc.inherits_from)
        for each in () if self.desc.partition_key is None else self.desc.partition_key.expressions:
            yield from map(Dependency, sorted(ids_in(each.text)))
        if self.desc.query is not None:
            yield from map(type_dependency, named_types_of(self.desc.columns))

    def unlisted_tables(self) -> list[TableDescriptor]:
        """Return the tables that use the parents of a partition."""
        catalog = self.place.catalog
        above = catalog.ancestors(self.object_id) if self.desc.referenced_by else ()
        return list({each.table_id: each for parent in above for each in catalog.tables_using(parent.table_id)}.values())

    def unlisted_dependents(self, objects: Iterable[CatalogObject]) -> Iterator[CatalogObject]:
        """Yield the foreign keys that refer to the rows of a partition through its parents."""
        yield from super().unlisted_dependents(objects)
        above = {each.table_id for each in self.place.catalog.ancestors(self.object_id)} if self.desc.referenced_by else ()
        for each in objects if above else ():
            if isinstance(each, ForeignKey) and each.desc.parent_id in above:
                yield each

    def column_id(self, name: str) -> int | None:
        """Return the id of a visible column."""
        column = self.desc.column(name)
        return None if column is None or column.hidden else column.column_id

    def set_owner(self, editor: CatalogEditor, owner_id: int) -> None:
        """Change its owner, and that of the sequences of its columns."""
        super().set_owner(editor, owner_id)
        for sequence in editor.catalog.owned_sequences(self.object_id):
            SequenceObject(self.place, sequence).set_owner(editor, owner_id)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it, also from the lists of its parents.  These also list a table whose ADD FOREIGN KEY has failed."""
        super().remove(editor)
        for above in filter(None, map(self.place.catalog.table_by_id, self.desc.parent_ids)):
            if editor.current(above) is not None:
                note_partitions(above, editor, may_have_rows=True)
                editor.excused.add(key_of(above))
        for listing in self.place.catalog.parents_listing(self.object_id):
            if (parent := editor.current(listing)) is not None:
                children = tuple([child for child in parent.referenced_by if child != self.object_id])
                editor.put(msgspec.structs.replace(parent, referenced_by=children))


def tables_of(place: Place) -> list[TableDescriptor]:
    """List the descriptors of the tables and views."""
    catalog, number = place.catalog, place.database.database_id
    return [each for each in users_own(catalog, number, catalog.relations(number)) if isinstance(each, TableDescriptor)]


def relation_object(place: Place, desc: TableDescriptor | SequenceDescriptor) -> Table | SequenceObject:
    """Return the object of a descriptor."""
    return Table(place, desc) if isinstance(desc, TableDescriptor) else SequenceObject(place, desc)


class TablePart[PartT](CatalogObject):
    """An object that is stored, as `desc`, in the descriptor of its table or view."""

    FIELD: ClassVar[str]
    """The field of the table's descriptor that lists the kind."""

    def __init__(self, place: Place, table: TableDescriptor, desc: PartT) -> None:
        self.place, self.table, self.desc, self.stored_in = place, table, desc, ("table", table.table_id)
        self.name, self.comment = getattr(desc, "name", ""), getattr(desc, "comment", None)

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all tables."""
        return [cls(place, table, desc) for table in tables_of(place) for desc in cls.parts_of(table)]

    @classmethod
    def parts_of(cls, table: TableDescriptor) -> Iterable[PartT]:
        """Return those of a table."""
        found: Iterable[PartT] = getattr(table, cls.FIELD)
        return found

    @property
    def key(self) -> tuple[object, ...]:
        """Its kind, table and name."""
        return (type(self), self.table.table_id, self.name)

    @property
    def description(self) -> str:
        """Its kind and name, and those of its table."""
        return f"{self.noun} {quoted_name(self.name)} on {Table(self.place, self.table).description}"

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return its kind and name, and that of its table."""
        return f"{super().sql_name()} ON {Table(self.place, self.table).named(is_qualified=bool(self.table.schema_id))}"

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its stored texts."""
        return []

    def stored_texts(self) -> list[StoredText]:
        """Return the stored texts that it has."""
        holder: Any = self.desc
        return [StoredText(use, text, holder) for use, text in self.texts() if text is not None]

    @property
    def references(self) -> tuple[ViewReference, ...]:
        """The tables that its queries read."""
        return ()

    def needs(self) -> Iterator[Dependency]:
        """Yield its table, and all that its texts name."""
        yield Dependency(self.table.table_id, AUTOMATIC)
        yield from (Dependency(reference.table_id) for reference in self.references)
        yield from (Dependency(number) for _, text in self.texts() if text is not None for number in sorted(ids_in(text)))

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the columns that its queries read."""
        return (Dependency(each.table_id, NORMAL, column_id) for each in self.references for column_id, _ in each.columns)

    def _own_columns(self, deptype: str, column_ids: Iterable[int] = (), texts: Iterable[str | None] = ()) -> Iterator[Dependency]:
        names = {name for text in texts if text is not None for name in columns_in(text)}
        ids = [*column_ids, *[column.column_id for column in self.table.columns if column.name in names]]
        return (Dependency(self.table.table_id, deptype, column_id) for column_id in ids)

    def check_owner(self, access: Access) -> None:
        """Check that the user owns its table."""
        access.check_owner(self.table)

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Replace some of its fields."""
        self._edit(editor, lambda part: [_replace(part, **fields)])

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its table."""
        self._edit(editor, lambda part: [])

    def _edit(self, editor: CatalogEditor, replacement: Callable[[Any], list[Any]]) -> None:
        table = editor.current(self.table)
        if table is not None:
            parts = [new for part in getattr(table, self.FIELD) for new in (replacement(part) if part.name == self.name else [part])]
            editor.put(self._with_parts(table, parts))

    def _with_parts(self, table: TableDescriptor, parts: list[Any]) -> TableDescriptor:
        return _replace(table, **{self.FIELD: tuple(parts)})


def column_address(table: TableDescriptor, column_id: int) -> Address | None:
    """Return the address of a column; None if users do not know of it."""
    ids = [column.column_id for column in table.columns if not column.hidden]
    return Address("pg_class", object_oid(table.table_id), ids.index(column_id) + 1) if column_id in ids else None


class Column(TablePart[ColumnDescriptor]):
    """A column.  Only those of tables that have a type of a user or an extension are listed, because others need nothing."""

    FIELD = "columns"
    noun, is_column = "column", True

    @classmethod
    def parts_of(cls, table: TableDescriptor) -> Iterable[ColumnDescriptor]:
        """Return the columns of such types, the last one first, as PostgreSQL reports them."""
        columns = reversed(table.columns) if table.query is None else ()
        return [each for each in columns if id_of_type(each.type) or (each.type.element or each.type).definition.extension]

    @property
    def address(self) -> Address | None:
        """Its table and number."""
        return column_address(self.table, self.desc.column_id)

    @property
    def description(self) -> str:
        """Its name, and that of its table."""
        return f"column {quoted_name(self.name)} of {Table(self.place, self.table).description}"

    def needs(self) -> Iterator[Dependency]:
        """Yield its table, its type and its collation."""
        collations = map(Dependency, collation_ids_of(self.desc.type.item_collation))
        return iter((Dependency(self.table.table_id, INTERNAL), type_dependency(self.desc.type), *collations))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it from its table.  Raises FeatureNotSupportedError for one of the primary key, by which the rows are stored."""
        is_in_key = any(part.column_id == self.desc.column_id for part in self.table.primary.columns)
        if editor.current(self.table) is not None:
            refuse_key_column(self.table, self.name, editor.catalog, "drop")
        if is_in_key and editor.current(self.table) is not None:
            detail = f"It would drop {self.description}."
            raise FeatureNotSupportedError("CASCADE to a column of a primary key is not supported", detail=detail, hint="Drop it first.")
        super().remove(editor)

    def _with_parts(self, table: TableDescriptor, parts: list[Any]) -> TableDescriptor:
        return with_columns(table, parts)


class Default(TablePart[ColumnDescriptor]):
    """The source of a column's values: a DEFAULT, a sequence, or the expression of a generated column."""

    FIELD = "columns"

    @classmethod
    def parts_of(cls, table: TableDescriptor) -> Iterable[ColumnDescriptor]:
        """Return the columns that have one."""
        return [column for column in table.columns if column.default or column.identity or column.generated or column.conversion]

    @property
    def address(self) -> Address | None:
        """Its row of pg_attrdef.  An identity has none."""
        column, identity = column_address(self.table, self.desc.column_id), self.desc.identity
        is_shown = identity is None or identity.is_default
        return Address("pg_attrdef", default_oid(self.table, column.column)) if column is not None and is_shown else None

    @property
    def description(self) -> str:
        """The column that has it."""
        return f"default value for {Column(self.place, self.table, self.desc).description}"

    @property
    def part_of(self) -> CatalogObject | None:
        """The column, if the expression computes it."""
        return Column(self.place, self.table, self.desc) if self.desc.generated or self.desc.conversion else None

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its expression."""
        return [(Use.DEFAULT, self.desc.default), (Use.GENERATED, self.desc.generated), (Use.CONVERSION, self.desc.conversion)]

    def needs(self) -> Iterator[Dependency]:
        """Yield its sequence too."""
        yield from super().needs()
        if self.desc.identity is not None:
            yield Dependency(self.desc.identity.sequence_id)

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield its column, and those from which that is generated."""
        yield from self._own_columns(AUTOMATIC if self.desc.generated is None else INTERNAL, [self.desc.column_id])
        yield from self._own_columns(NORMAL, texts=[self.desc.generated])

    def remove(self, editor: CatalogEditor) -> None:
        """Leave the column without a default."""
        self.change(editor, identity=None, default=None)


_ConstraintT = TypeVar("_ConstraintT", CheckDescriptor, ForeignKeyDescriptor)


class _Constraint(TablePart[_ConstraintT]):
    noun = "constraint"

    @property
    def address(self) -> Address | None:
        """Its row of pg_constraint."""
        oid = next(oid for oid, each in row_constraint_oids(self.table) if each is self.desc)
        return None if isinstance(self.desc, CheckDescriptor) and self.desc.not_null is not None else Address("pg_constraint", oid)


class Check(_Constraint[CheckDescriptor]):
    """A CHECK constraint."""

    FIELD = "checks"

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its condition."""
        return [(Use.CHECK, self.desc.expression)]

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield its columns, with both types of dependency as in PostgreSQL."""
        for need in self._own_columns(AUTOMATIC, texts=[self.desc.expression]):
            yield from (need, need._replace(deptype=NORMAL))


class ForeignKey(_Constraint[ForeignKeyDescriptor]):
    """A foreign key."""

    FIELD = "foreign_keys"

    def needs(self) -> Iterator[Dependency]:
        """Yield its table and the parent.  A partition's copy of a key needs no CASCADE of its own."""
        return iter((*super().needs(), Dependency(self.desc.parent_id, AUTOMATIC if self.desc.parent_key else NORMAL)))

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield its columns in both tables."""
        yield from self._own_columns(AUTOMATIC, self.desc.columns)
        yield from (Dependency(self.desc.parent_id, NORMAL, column_id) for column_id in self.desc.parent_columns)


class Index(TablePart[IndexDescriptor]):
    """An index, or the PRIMARY KEY or UNIQUE constraint that it belongs to."""

    FIELD = "indexes"

    @classmethod
    def parts_of(cls, table: TableDescriptor) -> Iterable[IndexDescriptor]:
        """Return the indexes, with that of the primary key."""
        return table.indexes if table.query is not None or table.has_hidden_key(table.primary) else (table.primary, *table.indexes)

    @property
    def address(self) -> Address | None:
        """Its row of pg_constraint or pg_class."""
        is_constraint = self.desc is self.table.primary or self.desc.is_constraint
        is_shown = self.desc.state is IndexState.PUBLIC
        return Address("pg_constraint" if is_constraint else "pg_class", index_oid(self.table, self.desc)) if is_shown else None

    @property
    def description(self) -> str:
        """Its name."""
        return f"index {quoted_name(self.name)}"

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return its expressions and its predicate."""
        return [*[(Use.INDEX_KEY, key.text) for key in self.desc.expressions], (Use.INDEX_PREDICATE, self.desc.predicate)]

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield its columns."""
        column_ids = [*[part.column_id for part in self.desc.columns], *self.desc.stored]
        return self._own_columns(AUTOMATIC, column_ids, [text for _, text in self.texts()])


class ViewQuery(TablePart[TableDescriptor]):
    """The query of a view, which PostgreSQL has as a rule."""

    @classmethod
    def parts_of(cls, table: TableDescriptor) -> Iterable[TableDescriptor]:
        """Return a view itself."""
        return () if table.query is None else (table,)

    @property
    def address(self) -> Address:
        """Its row of pg_rewrite."""
        return Address("pg_rewrite", rule_oid(self.table))

    @property
    def part_of(self) -> CatalogObject:
        """The view."""
        return Table(self.place, self.table)

    @property
    def references(self) -> tuple[ViewReference, ...]:
        """The tables that it reads."""
        return self.table.references

    def texts(self) -> list[tuple[Use, str | None]]:
        """Return the query."""
        return [(Use.QUERY, self.table.query)]

    def needs(self) -> Iterator[Dependency]:
        """Yield what it names.  The view itself is its `part_of`."""
        return (need for need in super().needs() if need.object_id != self.table.table_id)


class NamedPart(TablePart[_NamedT]):
    """A part with a name of its own within its table, which lists these by name."""

    TABLE_NOUN = "table"
    """PostgreSQL's word for the table in the error about a duplicate name."""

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
        return [(Use.TTL, self.desc.expression)]

    def needed_columns(self) -> Iterator[Dependency]:
        """Yield the columns in its expression."""
        return self._own_columns(NORMAL, texts=[self.desc.expression])

    def remove(self, editor: CatalogEditor) -> None:
        """Leave the table without it."""
        if (table := editor.current(self.table)) is not None:
            editor.put(msgspec.structs.replace(table, ttl=None))
