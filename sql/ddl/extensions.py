"""Extensions: their kind of object, CREATE EXTENSION, and ALTER EXTENSION … UPDATE.

Stored objects name the types and functions of extensions as they name other built-in ones, without ids.  So `extensions_used_by` searches
their texts and types.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

import re
from collections.abc import Iterable, Iterator
from typing import Any, Self

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.extensions import (
    EXTENSION_OF_CLASS,
    EXTENSION_OF_FUNCTION,
    EXTENSIONS,
    FORMER_EXTENSION,
    Extension,
    ExtensionDescriptor,
)
from dsdb.sql.catalog.code.named_types import types_within, with_each_type
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor, DictionaryDescriptor
from dsdb.sql.catalog.descriptors import IndexDescriptor
from dsdb.sql.catalog.options.operator_classes import class_names
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.ddl.core.objects import Address, CatalogObject, Dependency, GraphOf, MemberObject, Place, place_of
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.ddl.tables.objects import Column, Default, Index, TablePart, ViewQuery
from dsdb.sql.errors import DuplicateObjectError, FeatureNotSupportedError, InsufficientPrivilegeError
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.databases import ExtensionStatement
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.state.result import Notice
from dsdb.sql.table.inverted.classes import is_scalar_class
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.sql_type import DEFINITIONS, SqlType

with deferrable_imports():
    from dsdb.sql.ddl.extension_scripts import ExtensionScriptPlan

_ALIAS = r"\bAS \w+\(|\w+\([\w, ]*\) AS (?:NOT )?(?:MATERIALIZED )?\("
_NAMES = re.compile(rf"""{_ALIAS}|'(?:[^']|'')*'|"(?:[^"]|"")*"|pg_proc\."\d+"\.\w+|::(?P<type>\w+)|(?P<function>\w+)\(""")
"""A type or a built-in function in a stored text, or else something that could be taken for one."""
_OF_TYPE = {each.entry.name: each.extension for each in DEFINITIONS.values() if each.extension}


def extensions_used_by(user: CatalogObject) -> set[str]:
    """Return the names of the extensions whose types, functions, access method, operator classes or language an object has."""
    if not isinstance(user, TablePart | MemberObject):
        return set()
    desc, found = user.desc, set[str | None]()

    def note_type(type_: SqlType) -> SqlType:
        found.update(each.definition.extension for each in types_within(type_))
        return type_

    def note_text(text: str) -> str:
        found.update(_OF_TYPE.get(match["type"]) or EXTENSION_OF_FUNCTION.get(match["function"]) for match in _NAMES.finditer(text))
        return text

    if isinstance(user, TablePart):
        for stored in user.stored_texts():
            note_text(stored.text)
    else:
        desc.with_texts(note_text)
    if not isinstance(user, Default | ViewQuery):
        with_each_type(desc.type if isinstance(user, Column) else desc.expressions if isinstance(user, Index) else desc, note_type)
    found.update(_implementing_names(user, desc))
    return {name for name in EXTENSIONS if name in found}


def _implementing_names(user: CatalogObject, desc: object) -> Iterator[str | None]:
    """Yield the names of the methods, dictionaries and languages that an object is built on, and the extensions of its operator classes."""
    match desc:
        case IndexDescriptor():
            yield desc.method
            yield from map(EXTENSION_OF_CLASS.get, desc.operator_classes)
            if isinstance(user, TablePart) and desc.method == "gin" and any(map(is_scalar_class, class_names(user.table, desc))):
                yield "btree_gin"
            if isinstance(user, TablePart) and desc.method == "gist":
                yield from map(EXTENSION_OF_CLASS.get, class_names(user.table, desc))
        case ConfigurationDescriptor():
            yield from (name for _, dictionaries in desc.mapping for name in dictionaries)
        case DictionaryDescriptor():
            yield desc.template
        case RoutineDescriptor():
            yield desc.language


class InstalledExtension(MemberObject[ExtensionDescriptor]):
    """An extension of a database.  If it has no descriptor, it gets one with a negative id, which is never stored."""

    WORDS = ("EXTENSION",)
    DESCRIPTOR = ExtensionDescriptor
    LISTED_IN = "pg_extension"
    DUMPED_AS = "extension"

    def __init__(self, place: Place, desc: ExtensionDescriptor) -> None:
        super().__init__(place, desc)
        self.extension = EXTENSIONS[desc.name]
        self.schema_name = PG_CATALOG if desc.is_in_catalog else place.schema_name(desc.schema_id)

    @classmethod
    def installed(cls, place: Place, objects: Iterable[CatalogObject]) -> list[Self]:
        """List those that are built in, have descriptors, or are used by one of the database's objects."""
        stored, used = {each.name: each for each in cls.every(place)}, set[str]().union(*map(extensions_used_by, objects))
        names = [name for name, each in EXTENSIONS.items() if each.is_built_in or name in stored or name in used]
        return [stored.get(name) or cls(place, _implied(name, place)) for name in names]

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find one that has a descriptor."""
        return next((each for each in cls.every(place) if each.name == str(name)), None)

    @property
    def address(self) -> Address:
        """It has the same oid in each database."""
        return Address(self.LISTED_IN, self.extension.oid)

    def named(self, *, is_qualified: bool) -> str:
        """Return its name, which never has a schema."""
        return quoted_name(self.name)

    def definition(self) -> str:
        """Return CREATE EXTENSION."""
        return f"CREATE EXTENSION IF NOT EXISTS {quoted_name(self.name)} SCHEMA {quoted_name(self.schema_name)}"

    def comment_statements(self) -> Iterator[str]:
        """Yield the statement for a comment other than its usual one."""
        return iter(()) if self.comment == self.extension.comment else super().comment_statements()

    def needs(self) -> Iterator[Dependency]:
        """Yield its schema."""
        return iter(()) if self.desc.is_in_catalog else super().needs()

    def unlisted_dependents(self, objects: Iterable[CatalogObject]) -> Iterator[CatalogObject]:
        """Yield the objects that use it."""
        return (each for each in objects if self.name in extensions_used_by(each))

    def check_may_drop(self, access: Access) -> None:
        """Check that the user owns it.  Raises FeatureNotSupportedError for one that is built in."""
        if self.extension.is_built_in:
            raise FeatureNotSupportedError(f'extension "{self.name}" cannot be dropped: each database has it')
        self.check_owner(access)

    def change(self, editor: CatalogEditor, **fields: Any) -> None:
        """Replace fields of its descriptor.  Raises FeatureNotSupportedError if it has none."""
        if self.object_id > 0:
            super().change(editor, **fields)
        elif any(getattr(self.desc, name) != value for name, value in fields.items()):
            hint = None if self.extension.is_built_in else f"Run CREATE EXTENSION {quoted_name(self.name)} first."
            raise FeatureNotSupportedError(f'extension "{self.name}" cannot be changed', hint=hint)

    def remove(self, editor: CatalogEditor) -> None:
        """Remove its descriptor, if it has one."""
        if self.object_id > 0:
            super().remove(editor)

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Move it to another schema."""
        if name != self.name or not self.extension.is_relocatable:
            raise FeatureNotSupportedError(f'extension "{self.name}" does not support {"SET SCHEMA" if name == self.name else "RENAME"}')
        self.change(editor, schema_id=schema_id, is_in_catalog=False)


def _implied(name: str, place: Place) -> ExtensionDescriptor:
    extension, database_id = EXTENSIONS[name], place.database.database_id
    return ExtensionDescriptor(
        extension_id=-extension.oid, database_id=database_id, name=name, comment=extension.comment, is_in_catalog=True
    )


def plan_extension(statement: ExtensionStatement, binder: StatementBinder, graph_of: GraphOf) -> Plan:
    """Plan one of these statements.  dsdb has one version of each extension, which it gives for any that is asked for."""
    name = statement.name

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        place, access = place_of(editor.catalog, binder.session), Access(editor.catalog, binder.session.current_user)
        if statement.is_update:
            graph_of(place).find(ObjectName(kind="EXTENSION", parts=(name,))).check_owner(access)
            version = binder.session.settings.postgres.extension_versions.get(name, EXTENSIONS[name].version)
            return (Notice(f'version "{version}" of extension "{name}" is already installed'),)
        extension = FORMER_EXTENSION if name == FORMER_EXTENSION.name else _available(name)
        if extension.is_built_in or any(each.name == name for each in InstalledExtension.every(place)):
            if not statement.if_not_exists:
                raise DuplicateObjectError(f'extension "{name}" already exists')
            return (Notice(f'extension "{name}" already exists, skipping', DuplicateObjectError.sqlstate),)
        _check_may_create(extension, place, access)
        schema_id = _schema_id(extension, statement.schema, place)
        editor.put(
            ExtensionDescriptor(
                extension_id=await editor.new_id(),
                database_id=place.database.database_id,
                name=name,
                schema_id=schema_id or 0,
                owner_id=access.role.role_id,
                comment=extension.comment,
                is_in_catalog=schema_id is None,
            )
        )
        return ()

    plan = DdlPlan(statement.tag, edit)
    return ExtensionScriptPlan(EXTENSIONS[name], plan) if name in EXTENSIONS and EXTENSIONS[name].schema else plan


def _available(name: str) -> Extension:
    if name not in EXTENSIONS:
        names = ", ".join(sorted([each.name for each in EXTENSIONS.values() if not each.is_built_in]))
        raise FeatureNotSupportedError(f'extension "{name}" is not available', hint=f"dsdb has {names}.")
    return EXTENSIONS[name]


def _check_may_create(extension: Extension, place: Place, access: Access) -> None:
    if not access.role.is_superuser and not (extension.is_trusted and access.rights(place.database) & Right.CREATE):
        needed = "have CREATE privilege on current database" if extension.is_trusted else "be superuser"
        raise InsufficientPrivilegeError(
            f'permission denied to create extension "{extension.name}"', hint=f"Must {needed} to create this extension."
        )


def _schema_id(extension: Extension, name: str | None, place: Place) -> int | None:
    """Return the schema for a new extension: 0 for `public`, None for pg_catalog.  Raises SqlErrors."""
    if name == PG_CATALOG or extension.schema or (name is None and not extension.is_relocatable):
        return None
    if not extension.is_relocatable:
        raise FeatureNotSupportedError(f'extension "{extension.name}" must be installed in schema "{PG_CATALOG}"')
    schema = place.names.new_place((extension.name,) if name is None else (name, extension.name))
    if schema is not None and schema.is_temporary:
        raise FeatureNotSupportedError("an extension cannot be installed in a temporary schema")
    return 0 if schema is None else schema.schema_id
