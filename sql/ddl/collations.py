"""Collations: their kind of object, and CREATE COLLATION.

Not here: DROP, COMMENT ON, RENAME TO, SET SCHEMA and OWNER TO (`dsdb.sql.ddl.generic`).
"""

from typing import Self

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.context.session import current_database
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.ddl.core.new_objects import names_for_new
from dsdb.sql.ddl.core.objects import MemberObject, Place
from dsdb.sql.ddl.core.plan import DdlPlan
from dsdb.sql.errors import (
    DependentObjectsError,
    DuplicateObjectError,
    FeatureNotSupportedError,
    InvalidObjectDefinitionError,
    InvalidParameterError,
    SqlError,
    SqlSyntaxError,
)
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.schema.text_rules import CollationStatement
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.text.names import quoted_text
from dsdb.sql.types.collation import CODE_POINTS, ROOT_LOCALE, built_in_collation, is_of_icu, sort_key_of
from dsdb.sql.types.sql_type import BOOL

_OPTIONS = ("provider", "locale", "lc_collate", "lc_ctype", "deterministic", "version", "rules")


class UserCollation(MemberObject[CollationDescriptor]):
    """A collation that a user has created."""

    WORDS = ("COLLATION",)
    DESCRIPTOR = CollationDescriptor
    LISTED_IN = "pg_collation"
    DUMPED_AS = "collation"

    @classmethod
    def find(cls, name: ObjectName, place: Place) -> Self | None:
        """Find a collation."""
        found = place.names.user_collation(name.parts)
        return None if found is None else cls(place, found)

    @classmethod
    def missing(cls, name: ObjectName, place: Place) -> SqlError:
        """Return the error for a name that no user's collation has."""
        try:
            place.names.collation(name.parts)
        except SqlError as error:
            return error
        return DependentObjectsError(f"cannot change or drop collation {name} because it is required by the database system")

    @property
    def is_visible(self) -> bool:
        """Whether its name finds it without a schema."""
        return len(self.place.names.collation_parts(self.desc.collation)) == 1

    def definition(self) -> str:
        """Return CREATE COLLATION."""
        desc = self.desc
        options = f"provider = {'icu' if desc.libc_locale is None else 'libc'}, locale = {quoted_text(desc.libc_locale or desc.locale)}"
        return f"CREATE {self.sql_name()} ({options}{'' if desc.is_deterministic else ', deterministic = false'})"

    def relocate(self, editor: CatalogEditor, name: str, schema_id: int | None) -> None:
        """Rename or move it."""
        schema = self.place.schema_name(schema_id or 0)
        if self.place.names.user_collation((schema, name)) is not None:
            raise DuplicateObjectError(f'collation "{name}" already exists in schema "{schema}"')
        self.change(editor, name=name, schema_id=schema_id)


def plan_collation(statement: CollationStatement, binder: StatementBinder) -> DdlPlan:
    """Plan CREATE COLLATION, or REFRESH VERSION, which has nothing to do because indexes have the versions."""

    async def edit(execution: Execution, editor: CatalogEditor) -> tuple[Notice, ...]:
        if statement.is_refresh:
            binder.for_catalog(editor.catalog).names.collation(statement.name)
            return (Notice("version has not changed"),)
        names, name = await names_for_new(statement.name, editor, binder.session), statement.name[-1]
        schema, database = names.new_place(statement.name), current_database(editor.catalog, binder.session)
        empty = CollationDescriptor(collation_id=0, database_id=database.database_id, name=name, locale=CODE_POINTS)
        new = _with_options(empty, dict(statement.options)) if statement.source is None else _copied(empty, statement.source, names)
        new = msgspec.structs.replace(new, schema_id=0 if schema is None else schema.schema_id)
        if names.user_collation((names.schema_of(new), name)) is not None:
            if not statement.if_not_exists:
                raise DuplicateObjectError(f'collation "{name}" already exists')
            return (Notice(f'collation "{name}" already exists, skipping', DuplicateObjectError.sqlstate),)
        editor.put(msgspec.structs.replace(new, collation_id=await editor.new_id()))
        return ()

    return DdlPlan(statement.tag, edit)


def _copied(new: CollationDescriptor, source: tuple[str, ...], names: Names) -> CollationDescriptor:
    found = names.collation(source)
    if found is None:
        raise InvalidObjectDefinitionError('collation "default" cannot be copied')
    own = names.catalog.member(found.collation_id)
    libc_locale = own.libc_locale if isinstance(own, CollationDescriptor) else None if is_of_icu(found.name) else found.name
    return msgspec.structs.replace(new, locale=found.locale, is_deterministic=found.is_deterministic, libc_locale=libc_locale)


def _with_options(new: CollationDescriptor, options: dict[str, str]) -> CollationDescriptor:
    for name in [name for name in options if name not in _OPTIONS]:
        raise SqlSyntaxError(f'collation attribute "{name}" not recognized')
    if "locale" in options and ("lc_collate" in options or "lc_ctype" in options):
        raise SqlSyntaxError("conflicting or redundant options")
    if "rules" in options:
        raise FeatureNotSupportedError("rules of a collation are not supported")
    provider, locale = options.get("provider", "libc").lower(), options.get("locale", options.get("lc_collate"))
    is_deterministic = bool(BOOL.definition.parse(options.get("deterministic", "true"), BOOL))
    if provider not in ("icu", "libc", "builtin"):
        raise InvalidObjectDefinitionError(f"unrecognized collation provider: {provider}")
    if locale is None:
        raise InvalidObjectDefinitionError(f'parameter "{"lc_collate" if provider == "libc" else "locale"}" must be specified')
    if provider == "icu":
        sort_key_of(locale := ROOT_LOCALE if locale in ("", CODE_POINTS) else locale)
        return msgspec.structs.replace(new, locale=locale, is_deterministic=is_deterministic)
    if not is_deterministic:
        raise FeatureNotSupportedError("nondeterministic collations not supported with this provider")
    if is_of_icu(locale) or (known := built_in_collation(locale)) is None:
        raise InvalidParameterError(f'could not create locale "{locale}"', hint="Use provider = icu.")
    return msgspec.structs.replace(new, locale=known.locale, libc_locale=locale)
