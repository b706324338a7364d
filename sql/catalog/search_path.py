"""Finds tables and sequences by dotted names, through the schemas of the session's search_path.

    t          the first schema of search_path that has a relation t
    s.t        schema s of the session's database
    db.s.t     the same; db can only be the session's database

Invariants:
- A name without a schema never finds a relation in a schema that search_path lacks.
- Schemas in search_path that do not exist are ignored.

Not here: virtual tables (`system_tables`).
"""

import builtins
import re
from collections.abc import Iterator, Sequence
from functools import lru_cache

from dsdb.sql.catalog.code.casts import CAST_NAME, CastDescriptor
from dsdb.sql.catalog.code.collations import CollationDescriptor, of_stored_name
from dsdb.sql.catalog.code.extensions import ExtensionDescriptor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.code.named_types import id_of_type, named_type
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.code.search_configurations import ConfigurationDescriptor, DictionaryDescriptor
from dsdb.sql.catalog.descriptors import IndexDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import FIRST_OID, descriptor_id, type_id_of, type_oid
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.rights import EVERY_RIGHT, Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.sequence_owners import owning_column
from dsdb.sql.catalog.stored.row_types import row_type_of
from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES, PG_CATALOG
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS, read_only_error
from dsdb.sql.errors import (
    DatatypeMismatchError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidParameterError,
    InvalidSchemaNameError,
    UndefinedColumnError,
    UndefinedObjectError,
    UndefinedTableError,
    WrongObjectTypeError,
)
from dsdb.sql.text.characters import is_digits
from dsdb.sql.text.names import NAME_BYTES_MAX, hint_of_like, name_parts, quoted_name
from dsdb.sql.text.unicode import folded_name
from dsdb.sql.types.collation import DEFAULT_NAME, Collation, built_in_collation
from dsdb.sql.types.search.configurations import built_in_configuration
from dsdb.sql.types.search.dictionaries import DICTIONARIES, UNACCENT
from dsdb.sql.types.sql_type import DEFINITIONS, YIELDING_TYPES, SqlType, TypeName, array_of

PUBLIC_SCHEMA = "public"
"""The schema that a new database has.  It has no descriptor of its own."""
TEMPORARY_SCHEMA = "pg_temp"
"""Another name for the session's schema of temporary objects.  It comes first in search_path unless that names it."""
BUILT_IN_TYPE_NAMES = frozenset(each.entry.name for each in DEFINITIONS.values() if not each.extension)
"""A user's type with one of these names needs its schema, whatever search_path is."""
_PATH = re.compile(r'\s*(?:"((?:[^"]|"")*)"|([^\s,"]+))\s*(?:,|$)')


@lru_cache(256)
def parse_search_path(text: str) -> tuple[str, ...]:
    """Return the schemas in a value of search_path; names without quotes in lower case.  Raises InvalidParameterError."""
    found: list[str] = []
    at = 0
    while at < len(text.rstrip()):
        match = _PATH.match(text, at)
        if match is None or (match.end() == len(text) and text.rstrip().endswith(",")):
            raise InvalidParameterError(f'invalid value for parameter "search_path": "{text}"', detail="List syntax is invalid.")
        found.append(match[1].replace('""', '"') if match[1] is not None else folded_name(match[2]))
        at = match.end()
    return tuple(found)


def schema_name(catalog: CatalogSnapshot, described: TableDescriptor | SequenceDescriptor | Member) -> str:
    """Return the name of the schema that a table or sequence is in."""
    schema = catalog.schema_by_id(described.schema_id) if described.schema_id else None
    return PUBLIC_SCHEMA if schema is None else schema.name


class Names:
    """The names of a database as a session sees them.  path: schemas for names without one."""

    def __init__(self, catalog: CatalogSnapshot, database_id: int, database: str, path: Sequence[str]) -> None:
        self.catalog = catalog
        self.database_id = database_id
        self.database = database
        self.path = path

    @property
    def has_public(self) -> bool:
        """Whether schema `public` exists."""
        database = self.catalog.database_by_id(self.database_id)
        return database is None or database.has_public

    def schema_id(self, name: str) -> int | None:
        """Return a schema's id as `Catalog.table` takes it; None if there is no such schema."""
        if name == PUBLIC_SCHEMA:
            return self.database_id if self.has_public else None
        if name == TEMPORARY_SCHEMA:
            return self.catalog.temporary_schema_id
        schema = self.catalog.schema(self.database_id, name)
        return None if schema is None else schema.schema_id

    def rights_on(self, name: str, access: Access) -> Right:
        """Return a user's rights on a schema.  None are missing on one that does not exist, so that its errors say that."""
        if name == PUBLIC_SCHEMA and self.has_public:
            return access.public_rights(self.database_id)
        schema = self.catalog.schema(self.database_id, name)
        return EVERY_RIGHT if schema is None or schema.is_temporary else access.rights(schema)

    def check_usage(self, parts: Sequence[str], access: Access | None) -> None:
        """Check that a user may look into the schema of a dotted name, if it has one.  Raises InsufficientPrivilegeError."""
        if len(parts) > 1 and access is not None and not access.role.is_superuser and not self.rights_on(parts[-2], access) & Right.USAGE:
            raise InsufficientPrivilegeError(f"permission denied for schema {parts[-2]}")

    def usable_by(self, access: Access) -> "Names":
        """Return the names without the schemas of the path on which a user lacks USAGE."""
        path = tuple([name for name in self.path if self.rights_on(name, access) & Right.USAGE])
        return Names(self.catalog, self.database_id, self.database, path)

    def current_schema(self) -> str | None:
        """Return the first schema of the path that exists, in which new objects are created."""
        return next((name for name in self.current_schemas() if name != TEMPORARY_SCHEMA), None)

    def current_schemas(self) -> list[str]:
        """Return the schemas of the path that exist."""
        return [name for name in dict.fromkeys(self.path) if self.schema_id(name) is not None]

    def implicit_schemas(self) -> list[str]:
        """Return the schemas that come before those of the path."""
        temporary = None if self.catalog.temporary_schema_id is None else self.catalog.schema_by_id(self.catalog.temporary_schema_id)
        return [*([] if temporary is None else [temporary.name]), "pg_catalog"]

    def relation(self, parts: Sequence[str]) -> TableDescriptor | SequenceDescriptor | None:
        """Find a table, view or sequence; None if there is none.  Raises FeatureNotSupportedError for another database."""
        name = parts[-1]
        for schema_id in self._schema_ids(parts):
            found = self.catalog.table(schema_id, name) or self.catalog.sequence(schema_id, name)
            if found is not None:
                return found
        return self._sequence_by_whole_name(parts) if name.endswith("_seq") and len(name.encode()) > NAME_BYTES_MAX else None

    def _sequence_by_whole_name(self, parts: Sequence[str]) -> SequenceDescriptor | None:
        """Find a column's sequence by the name that released versions gave it, which their dumps and programs have."""
        for schema_id in self._schema_ids(parts):
            for at in [found.start() for found in re.finditer("_", parts[-1])]:
                table = self.catalog.table(schema_id, parts[-1][:at])
                column = None if table is None else table.column(parts[-1][at + 1 : -len("_seq")])
                if column is not None and column.identity is not None:
                    return self.catalog.sequence_by_id(column.identity.sequence_id)
        return None

    def would_find(self, parts: Sequence[str], table: TableDescriptor) -> bool:
        """Tell whether a name in a table's definition means the table itself, which the catalogue may not have yet.

        Unlike in PostgreSQL, its name without a schema also does if the path finds nothing.
        """
        if parts[-1] != table.name:
            return False
        for schema_id in self._schema_ids(parts):
            if schema_id == (table.schema_id or table.database_id):
                return True
            if self.catalog.table(schema_id, table.name) is not None:
                return False
        return len(parts) == 1

    def type(self, parts: Sequence[str]) -> SqlType | None:
        """Find a user's type, or the row type of a table or view; None if there is none."""
        database = self.catalog.database(self.database)
        for schema_id in self._schema_ids(parts):
            place = 0 if schema_id == self.database_id else schema_id
            for labels in database.types if database is not None else ():
                if (labels.schema_id, labels.name) == (place, parts[-1]):
                    return SqlType(TypeName.ENUM, labels=labels)
            for member in self.catalog.members_named(schema_id, parts[-1]):
                if member.defined_type is not None:
                    return member.defined_type
            if (table := self.catalog.table(schema_id, parts[-1])) is not None:
                return row_type_of(table)
        return None

    def type_by_id(self, number: int) -> SqlType | None:
        """Find a user's type, or the row type of a table, by its id; None if the database has none."""
        held = self.catalog.member(number) or self.catalog.table_by_id(number)
        if held is not None and held.database_id == self.database_id:
            return row_type_of(held) if isinstance(held, TableDescriptor) else held.defined_type
        database = self.catalog.database(self.database)
        enums = () if database is None else database.types
        return next((SqlType(TypeName.ENUM, labels=labels) for labels in enums if labels.type_id == number), None)

    def type_by_oid(self, oid: int) -> SqlType | None:
        """Do the same for an oid, which may be that of an array."""
        found = self.type_by_id(type_id_of(oid)) if oid >= FIRST_OID else None
        return None if found is None else next((each for each in (found, array_of(found)) if type_oid(each) == oid), None)

    def type_parts(self, type_: SqlType) -> tuple[str, ...]:
        """Return the present name of a user's type or of its items, with its schema unless the path finds it."""
        named = named_type(self.type_by_id(id_of_type(type_)) or type_)
        assert named is not None, type_
        visible = self.type((named.name,))
        if visible is not None and id_of_type(visible) == named.type_id and named.name not in BUILT_IN_TYPE_NAMES:
            return (named.name,)
        schema = self.catalog.schema_by_id(named.schema_id) if named.schema_id else None
        return (PUBLIC_SCHEMA if schema is None else schema.name, named.name)

    def collation(self, parts: Sequence[str]) -> Collation | None:
        """Find a collation, None for the default.  Raises UndefinedObjectError."""
        return find_collation(parts, self)

    def member[MemberT: Member](self, parts: Sequence[str], kind: builtins.type[MemberT]) -> MemberT | None:
        """Find a member of a kind whose names are unique in a schema; None if there is none."""
        named = (each for schema_id in self._schema_ids(parts) for each in self.catalog.members_named(schema_id, parts[-1]))
        return next((each for each in named if isinstance(each, kind)), None)

    def user_collation(self, parts: Sequence[str]) -> CollationDescriptor | None:
        """Find a collation that a user has created; None if there is none."""
        return self.member(parts, CollationDescriptor)

    def collation_parts(self, collation: Collation) -> tuple[str, ...]:
        """Return the present name of a collation, with its schema unless the path finds it."""
        held = self.catalog.member(collation.collation_id) if collation.collation_id else None
        if not isinstance(held, CollationDescriptor):
            return (str(collation),)
        parts = (self.schema_of(held), held.name)
        is_hidden = held.name == DEFAULT_NAME or built_in_collation(held.name) is not None or self.user_collation(parts[1:]) != held
        return parts if is_hidden else parts[1:]

    def collated(self, type_: SqlType, parts: Sequence[str] | None) -> SqlType:
        """Return the type of a definition with its clause COLLATE, if it has one.  Raises DatatypeMismatchError, UndefinedObjectError."""
        if parts is not None and not type_.is_collatable:
            raise DatatypeMismatchError(f"collations are not supported by type {type_}")
        return type_.with_collation(type_.item_collation if parts is None else self.collation(parts))

    def collate_clause(self, type_: SqlType) -> str:
        """Return the clause for a column or domain of a type, with a blank before it; nothing if the type implies the collation."""
        own, domain = type_.named_collation, (type_.domain or (type_.element or type_).domain)
        implied = None if domain is None else self.type_by_id(domain.type_id)
        if own == (None if implied is None else implied.item_collation):
            return ""
        return f" COLLATE {'.'.join(map(quoted_name, (DEFAULT_NAME,) if own is None else self.collation_parts(own)))}"

    def casts(self) -> list[CastDescriptor]:
        """List the casts that users have created."""
        return [each for each in self.catalog.members_named(self.database_id, CAST_NAME) if isinstance(each, CastDescriptor)]

    def dictionary(self, parts: Sequence[str]) -> DictionaryDescriptor | None:
        """Find a user's text search dictionary; None if there is none, or a built-in one hides it."""
        is_hidden = len(parts) == 1 and parts[0] in DICTIONARIES and parts[0] != UNACCENT
        return None if is_hidden else self.member(parts, DictionaryDescriptor)

    def dictionary_in_text(self, text: str) -> DictionaryDescriptor | None:
        """Do the same for the text of a dotted name or an oid."""
        found = self.catalog.member(descriptor_id(int(text[:20]))) if is_digits(text) else self.dictionary(name_parts(text))
        return found if isinstance(found, DictionaryDescriptor) else None

    def dictionary_parts(self, dictionary: Member) -> tuple[str, ...]:
        """Return the name of a user's dictionary, with its schema unless the path finds it."""
        return (dictionary.name,) if self.dictionary((dictionary.name,)) == dictionary else (self.schema_of(dictionary), dictionary.name)

    def configurations(self) -> list[ConfigurationDescriptor]:
        """List the text search configurations that users have created."""
        found = self.catalog.members_of_kind(self.database_id, ConfigurationDescriptor.KIND)
        return [each for each in found if isinstance(each, ConfigurationDescriptor)]

    def configuration(self, parts: Sequence[str]) -> ConfigurationDescriptor | None:
        """Find one of them; None if there is none, or a built-in one hides it."""
        return None if built_in_configuration(parts) else self.member(parts, ConfigurationDescriptor)

    def configuration_in_text(self, text: str) -> ConfigurationDescriptor | None:
        """Do the same for the text of a dotted name or an oid.  An oid may be of another database, whose rows a restore computes."""
        if not (text.isascii() and text.isdecimal()):
            return self.configuration(name_parts(text))
        found = self.catalog.member(descriptor_id(int(text[:20])))
        return found if isinstance(found, ConfigurationDescriptor) else None

    def extension_schema(self, name: str | None) -> str | None:
        """Return the schema that CREATE EXTENSION has given an extension; None if its members are in pg_catalog."""
        for member in self.catalog.members_of_kind(self.database_id, ExtensionDescriptor.KIND) if name is not None else ():
            if isinstance(member, ExtensionDescriptor) and member.name == name and not member.is_in_catalog:
                return self.schema_of(member)
        return None

    def extension_qualifiers(self, name: str | None) -> tuple[str, ...]:
        """Return the schema of an extension if the path lacks it, so that PostgreSQL would not find its members without."""
        schema = self.extension_schema(name)
        return () if schema is None or schema in self.path else (schema,)

    def type_qualifiers(self, type_: SqlType) -> tuple[str, ...]:
        """Return the schema of a built-in type, if its name needs that."""
        if type_.name in YIELDING_TYPES and self.type((str(type_),)) is not None:
            return (PG_CATALOG,)
        return self.extension_qualifiers(type_.definition.extension)

    def routines(self, parts: Sequence[str]) -> list[RoutineDescriptor]:
        """Find the routines of a name, in the order of the path.  One hides those with the same inputs in later schemas.

        As in PostgreSQL, a temporary routine is found only with its schema.
        """
        return self._overloads(parts, RoutineDescriptor)

    def operators(self, parts: Sequence[str]) -> list[OperatorDescriptor]:
        """Do the same for the operators of a symbol."""
        return self._overloads(parts, OperatorDescriptor)

    def _overloads[MemberT: Member](self, parts: Sequence[str], kind: builtins.type[MemberT]) -> list[MemberT]:
        found: list[MemberT] = []
        for schema_id in self._schema_ids(parts):
            if len(parts) > 1 or schema_id != self.catalog.temporary_schema_id:
                named = [each for each in self.catalog.members_named(schema_id, parts[-1]) if isinstance(each, kind)]
                found += [each for each in named if not any(map(each.clashes_with, found))]
        return found

    def find_table(self, parts: Sequence[str]) -> TableDescriptor | None:
        """Find a table or view; None if there is none.  Raises FeatureNotSupportedError for another database."""
        found = self.relation(parts)
        return found if isinstance(found, TableDescriptor) else None

    def table(self, parts: Sequence[str], *, position: int | None = None) -> TableDescriptor:
        """Find a table or view.  Raises UndefinedTableError, WrongObjectTypeError, FeatureNotSupportedError."""
        found = self.relation(parts)
        if isinstance(found, SequenceDescriptor):
            raise WrongObjectTypeError(f'"{found.name}" is a sequence, not a table', position=position)
        if found is None:
            raise UndefinedTableError(f'relation "{".".join(parts)}" does not exist', hint=self.hint_of(parts), position=position)
        return found

    def changed_table(self, parts: Sequence[str], *, position: int | None = None) -> TableDescriptor:
        """Do the same for a statement that changes it, which must not be a virtual one.  Also raises InsufficientPrivilegeError."""
        refuse_system(parts)
        if len(parts) == 1 and parts[0] in CATALOG_TABLES and self.relation(parts) is None:
            raise read_only_error(PG_CATALOG, parts[0])
        return self.table(parts, position=position)

    def sequence(self, parts: Sequence[str]) -> SequenceDescriptor:
        """Find a sequence.  Raises UndefinedTableError, WrongObjectTypeError, FeatureNotSupportedError."""
        found = self.relation(parts)
        if found is None:
            raise UndefinedTableError(f'relation "{".".join(parts)}" does not exist')
        if not isinstance(found, SequenceDescriptor):
            raise WrongObjectTypeError(f'"{parts[-1]}" is not a sequence')
        return found

    def serial_sequence(self, table: TableDescriptor, name: str) -> SequenceDescriptor | None:
        """Return the sequence of a column: of an identity, or owned by the column; None if it has none.  Raises UndefinedColumnError."""
        column = table.column(name)
        if column is None or column.hidden:
            raise UndefinedColumnError(f'column "{name}" of relation "{table.name}" does not exist')
        used = None if column.identity is None else self.catalog.sequence_by_id(column.identity.sequence_id)
        if used is not None and owning_column(table, used) == column:
            return used
        # A virtual table may have the id of a stored one.
        owned = [found for found in self.catalog.owned_sequences(table.table_id) if found.database_id == table.database_id]
        return next((found for found in owned if found.owner_column_id == column.column_id), None)

    def index(self, parts: Sequence[str]) -> tuple[TableDescriptor, IndexDescriptor] | None:
        """Find an index, with its table; None if there is none.  Raises FeatureNotSupportedError for another database."""
        for schema_id in self._schema_ids(parts):
            if (found := self.catalog.index(schema_id, parts[-1])) is not None:
                return found
        return None

    def new_place(self, parts: Sequence[str]) -> SchemaDescriptor | None:
        """Return the schema for a new object of this name, None for `public`.  Raises InvalidSchemaNameError, FeatureNotSupportedError."""
        self.check_database(parts)
        if len(parts) == 1:
            name = self.current_schema()
            if name is None:
                raise InvalidSchemaNameError("no schema has been selected to create in", hint="Set search_path, or name a schema.")
        else:
            name = parts[-2]
            refuse_system(parts)
        return self.schema(name)

    def place_to_move(self, relation: TableDescriptor | SequenceDescriptor, name: str) -> SchemaDescriptor | None:
        """Return the schema of a SET SCHEMA, None for `public`.  Raises InvalidSchemaNameError, FeatureNotSupportedError."""
        if name == TEMPORARY_SCHEMA or relation.schema_id == self.catalog.temporary_schema_id:
            raise FeatureNotSupportedError("cannot move objects into or out of temporary schemas")
        return self.schema(name)

    def schema(self, name: str) -> SchemaDescriptor | None:
        """Find a schema, None for `public`.  Raises InvalidSchemaNameError."""
        if name == PUBLIC_SCHEMA and self.has_public:
            return None
        if name == TEMPORARY_SCHEMA and self.catalog.temporary_schema_id is not None:
            return self.catalog.schema_by_id(self.catalog.temporary_schema_id)
        schema = self.catalog.schema(self.database_id, name)
        if schema is None:
            known = (found.name for found in self.catalog.schemas(self.database_id))
            raise InvalidSchemaNameError(f'schema "{name}" does not exist', hint=hint_of_like(name, known))
        return schema

    def schema_of(self, relation: TableDescriptor | SequenceDescriptor | Member) -> str:
        """Return the name of the schema that a relation is in."""
        return schema_name(self.catalog, relation)

    def check_database(self, parts: Sequence[str]) -> None:
        """Raise FeatureNotSupportedError if a name is one of another database."""
        if len(parts) == 3 and parts[0] != self.database:
            raise FeatureNotSupportedError(f'cross-database references are not supported: "{".".join(parts)}"')

    def hint_of(self, parts: Sequence[str]) -> str | None:
        """Return a hint for a name that finds nothing: the same name in another schema, or a similar one."""
        if re.search(r"(?i)\.(?:parquet|pq|[ct]sv|(?:nd)?jsonl?|arrows?|ipc|feather|xlsx|zip)\b", parts[-1]):
            return "The client has sent no such file. Check its path. It takes the driver or shell of dsdb 0.6, and a single statement."
        tables = self.catalog.tables(self.database_id)
        visible = set(self._schema_ids(parts))
        hint = hint_of_like(parts[-1], (table.name for table in tables if (table.schema_id or table.database_id) in visible))
        elsewhere = next((table for table in tables if table.name == parts[-1]), None)
        if hint is not None or elsewhere is None:
            return hint
        return f'did you mean "{quoted_name(schema_name(self.catalog, elsewhere))}.{quoted_name(elsewhere.name)}"?'

    def _schema_ids(self, parts: Sequence[str]) -> Iterator[int]:
        self.check_database(parts)
        if len(parts) == 1 and self.catalog.temporary_schema_id is not None and TEMPORARY_SCHEMA not in self.path:
            yield self.catalog.temporary_schema_id
        for name in self.path if len(parts) == 1 else parts[-2:-1]:
            # A dropped `public` is empty, so plans need not depend on whether it exists.
            if (schema_id := self.database_id if name == PUBLIC_SCHEMA else self.schema_id(name)) is not None:
                yield schema_id


def find_collation(parts: Sequence[str], names: Names | None) -> Collation | None:
    """Find a collation by its name or its stored name, None for the default.  Raises UndefinedObjectError, FeatureNotSupportedError."""
    if (stored := of_stored_name(parts)) is not None:
        held = None if names is None else names.catalog.member(stored.collation_id)
        if names is None or (isinstance(held, CollationDescriptor) and held.collation == stored):
            return stored
    elif tuple(parts[-2:-1]) in ((), ("pg_catalog",)) and parts[-1] == DEFAULT_NAME:
        return None
    elif tuple(parts[-2:-1]) in ((), ("pg_catalog",)) and (found := built_in_collation(parts[-1])) is not None:
        return found
    elif names is not None and (own := names.user_collation(parts)) is not None:
        return own.collation
    raise UndefinedObjectError(f'collation "{".".join(parts)}" for encoding "UTF8" does not exist')


def refuse_system(parts: Sequence[str]) -> None:
    """Raise the error for a change of a virtual table, or of anything in their schema."""
    if len(parts) > 1 and parts[-2] in VIRTUAL_SCHEMAS:
        raise read_only_error(parts[-2], parts[-1])
