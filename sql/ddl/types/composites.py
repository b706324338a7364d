"""Composite types and their attributes: their kinds of objects, CREATE TYPE … AS (…), and ALTER TYPE and COMMENT ON of attributes.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import names_of
from dsdb.sql.bind.definitions.deparse.constraint_text import type_name
from dsdb.sql.bind.definitions.tables import check_storable
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.collations import collation_ids_of
from dsdb.sql.catalog.code.composite_types import CompositeDescriptor
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.ddl.core.new_objects import names_for_new
from dsdb.sql.ddl.core.objects import INTERNAL, Address, CatalogObject, Dependency, Place, type_dependency
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.row_types import follow_row_change
from dsdb.sql.ddl.types.objects import MemberType
from dsdb.sql.errors import (
    DuplicateColumnError,
    DuplicateObjectError,
    DuplicateTableError,
    ProgramLimitError,
    UndefinedColumnError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.parse.schema.user_types import AttributeChange, CompositeStatement
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import SqlType, stored_type

ATTRIBUTES_MAX = 1_600
"""As in PostgreSQL."""
_replace = msgspec.structs.replace


class Composite(MemberType[CompositeDescriptor]):
    """A composite type."""

    DESCRIPTOR = CompositeDescriptor

    def definition(self) -> str:
        """Return CREATE TYPE."""
        return create_composite_text(self.desc, self.place.catalog)

    def comment_statements(self) -> Iterator[str]:
        """Yield the statements for its comment, and those of its attributes."""
        yield from super().comment_statements()
        for name, text in self.desc.comments:
            yield f"COMMENT ON COLUMN {self.named(is_qualified=bool(self.schema_id))}.{quoted_name(name)} IS {quoted_text(text)}"

    def needs(self) -> Iterator[Dependency]:
        """Yield only its schema.  It outlives the types of its attributes."""
        return CatalogObject.needs(self)


class Attribute(CatalogObject):
    """An attribute of a composite type.  Only those with a named type, a collation or a comment are listed."""

    def __init__(self, composite: Composite, number: int) -> None:
        self.composite, self.number = composite, number
        self.place, self.stored_in, self.name = composite.place, composite.stored_in, composite.desc.names[number - 1]
        self.comment = dict(composite.desc.comments).get(self.name)

    @classmethod
    def every(cls, place: Place) -> Iterable[Self]:
        """List those of all composite types."""
        found = [(cls(each, at), type_) for each in Composite.every(place) for at, type_ in enumerate(each.desc.types, start=1)]
        return [attribute for attribute, type_ in found if id_of_type(type_) or type_.item_collation or attribute.comment is not None]

    @property
    def key(self) -> tuple[object, ...]:
        """Its type and number."""
        return (Attribute, self.composite.object_id, self.number)

    @property
    def address(self) -> Address:
        """PostgreSQL has it as a column of a relation."""
        return Address("pg_class", object_oid(self.composite.object_id), self.number)

    @property
    def description(self) -> str:
        """Its name, and that of its type."""
        return f"column {quoted_name(self.name)} of composite {self.composite.description}"

    def sql_name(self, *, for_grant: bool = False) -> str:
        """Return it as COMMENT ON has it."""
        return f"COLUMN {self.composite.named(is_qualified=bool(self.composite.schema_id))}.{quoted_name(self.name)}"

    def needs(self) -> Iterator[Dependency]:
        """Yield its composite type and its own."""
        yield Dependency(self.composite.object_id, INTERNAL)
        if id_of_type(own := self.composite.desc.types[self.number - 1]):
            yield type_dependency(own)
        yield from map(Dependency, collation_ids_of(own.item_collation))

    def remove(self, editor: CatalogEditor) -> None:
        """Remove it, also from the stored values."""
        old = editor.current(self.composite.desc)
        if old is not None:
            types = {name: type_ for name, type_ in zip(old.names, old.types) if name != self.name}
            comments = tuple([each for each in old.comments if each[0] != self.name])
            new = msgspec.structs.replace(old, names=tuple(types), types=tuple(types.values()), comments=comments)
            editor.put(new)
            follow_row_change(
                old.defined_type, new.defined_type, "type", editor, self.place.session, keeps_values=True, dropped=[self.name]
            )


def create_composite_text(composite: CompositeDescriptor, catalog: Catalog) -> str:
    """Return the statement that creates a composite type."""
    names = Names(catalog, composite.database_id, "", ())
    attributes = [
        f"{quoted_name(name)} {type_name(type_, catalog)}{names.collate_clause(type_)}"
        for name, type_ in zip(composite.names, composite.types)
    ]
    return f"CREATE TYPE {type_name(composite.defined_type, catalog)} AS ({', '.join(attributes)})"


class CompositePlan(DdlPlan):
    """A planned CREATE TYPE or ALTER TYPE."""

    def __init__(self, statement: CompositeStatement, binder: StatementBinder) -> None:
        super().__init__(statement.tag, self._create if statement.is_new else self._alter)
        self._statement = statement
        self._session = binder.session

    async def _create(self, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        parts = self._statement.name
        names = await names_for_new(parts, editor, self._session)
        schema = names.new_place(parts)
        if names.type((schema.name if schema else "public", parts[-1])) is not None:
            raise DuplicateObjectError(f'type "{parts[-1]}" already exists')
        if editor.catalog.is_relation(schema.schema_id if schema else names.database_id, parts[-1]):
            raise DuplicateTableError(f'relation "{parts[-1]}" already exists')
        attributes = [change.name for change in self._statement.changes]
        if len(set(attributes)) < len(attributes):
            raise DuplicateColumnError(f'column "{max(attributes, key=attributes.count)}" specified more than once')
        empty = CompositeDescriptor(type_id=0, database_id=names.database_id, name=parts[-1], schema_id=schema.schema_id if schema else 0)
        editor.put(_replace(_changed(empty, self._statement.changes, names, []), type_id=await editor.new_id()))
        return ()

    async def _alter(self, execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        names, notices = names_of(editor.catalog, self._session), list[Notice]()
        old = find_composite(self._statement.name, names)
        Access(editor.catalog, self._session.current_user).check_owner(old)
        changes = self._statement.changes
        new = _changed(old, changes, names, notices)
        if new != old or len(notices) < len(changes):
            editor.put(new)
            keeps_values = all(change.verb != "ALTER" for change in changes)
            dropped = [change.name for change in changes if change.verb == "DROP" and change.name in old.names]
            renames = {change.name: change.new_name for change in changes if change.verb == "RENAME"}
            follow_row_change(
                old.defined_type,
                new.defined_type,
                "type",
                editor,
                self._session,
                keeps_values=keeps_values,
                renames=renames,
                dropped=dropped,
            )
        return tuple(notices)


def plan_attribute_comment(parts: Sequence[str], name: str, text: str | None, binder: StatementBinder) -> DdlPlan:
    """Plan COMMENT ON COLUMN for an attribute."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        found = find_composite(parts, names_of(editor.catalog, binder.session))
        if name not in found.names:
            raise UndefinedColumnError(f'column "{name}" of relation "{found.name}" does not exist')
        comments = [each for each in found.comments if each[0] != name] + ([] if text is None else [(name, text)])
        editor.put(_replace(found, comments=tuple(comments)))
        return ()

    return DdlPlan("COMMENT", edit)


def find_composite(parts: Sequence[str], names: Names) -> CompositeDescriptor:
    """Find a composite type.  Raises UndefinedTableError, WrongObjectTypeError."""
    type_ = names.type(parts)
    found = None if type_ is None or type_.domain is not None else names.catalog.member(type_.row_type_id)
    if isinstance(found, CompositeDescriptor):
        return found
    if names.relation(parts) is not None:
        raise WrongObjectTypeError(f'"{parts[-1]}" is not a composite type', hint="Use ALTER TABLE instead.")
    raise UndefinedTableError(f'relation "{".".join(parts)}" does not exist')


def _changed(old: CompositeDescriptor, changes: Sequence[AttributeChange], names: Names, notices: list[Notice]) -> CompositeDescriptor:
    types, comments = dict(zip(old.names, old.types)), dict(old.comments)
    # As in PostgreSQL, attributes are dropped first.
    for change in sorted(changes, key=lambda change: change.verb != "DROP"):
        taken = change.name if change.verb == "ADD" else change.new_name
        if change.verb != "ADD" and change.name not in types:
            place = "" if change.verb == "RENAME" else f' of relation "{old.name}"'
            if not change.if_exists:
                raise UndefinedColumnError(f'column "{change.name}"{place} does not exist')
            notices.append(Notice(f'column "{change.name}"{place} does not exist, skipping'))
        elif taken in types:
            raise DuplicateColumnError(f'column "{taken}" of relation "{old.name}" already exists')
        elif change.type is not None:
            types[change.name] = names.collated(_attribute_type(change.name, type_from(change.type, names.type)), change.collation)
        elif change.verb == "DROP":
            del types[change.name]
            comments.pop(change.name, None)
        else:
            types = {taken if name == change.name else name: type_ for name, type_ in types.items()}
            comments = {taken if name == change.name else name: text for name, text in comments.items()}
    if len(types) > ATTRIBUTES_MAX:
        raise ProgramLimitError(f"a composite type can have at most {ATTRIBUTES_MAX} attributes")
    return _replace(old, names=tuple(types), types=tuple(types.values()), comments=tuple(comments.items()))


def _attribute_type(name: str, type_: SqlType) -> SqlType:
    check_storable(name, type_)
    return type_ if type_.domain is not None else stored_type(type_)
