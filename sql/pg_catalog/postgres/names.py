"""Converts between the names and oids of objects, for regclass and the types like it.

    'public.t'::regclass ─▶ 16390        16390::regclass::text ─▶ t        (with its schema if search_path lacks that)

Invariants:
- An oid without an object is written as a number, and 0 as a dash.
"""

from collections.abc import Callable
from typing import cast

from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.catalog.object_ids import collation_oid, descriptor_id, object_oid, role_oid, type_oid
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS, virtual_table
from dsdb.sql.errors import InvalidSchemaNameError, UndefinedObjectError
from dsdb.sql.functions.search.dictionaries import DICTIONARIES, dictionary_named
from dsdb.sql.pg_catalog.postgres.composite_rows import find_composite
from dsdb.sql.pg_catalog.postgres.definitions import short_name
from dsdb.sql.pg_catalog.postgres.operator_names import read_operands, read_operator, write_operands, write_operator
from dsdb.sql.pg_catalog.postgres.routine_names import read_function, read_signature, write_function, write_signature
from dsdb.sql.pg_catalog.postgres.shown import USER_OID, Shown, relation_oid
from dsdb.sql.pg_catalog.postgres.type_names import read_type
from dsdb.sql.text.names import checked_name_parts, quoted_name
from dsdb.sql.types.collation import DEFAULT_NAME, DEFAULT_OID, built_in_collations, built_in_oid
from dsdb.sql.types.sql_type import OID, TEXT
from dsdb.sql.types.text_format import parse_text


def relation_id(shown: Shown, text: str) -> int:
    """Return the oid of a named table, view, sequence or index.  Raises UndefinedTableError."""
    parts = shown.parts_of(text)
    if len(parts) > 1 and parts[-2] in VIRTUAL_SCHEMAS:
        return virtual_table(parts[-2], parts[-1]).table_id
    found = shown.names.relation(parts)
    if found is not None:
        return relation_oid(found)
    if (type_ := shown.names.type(parts)) is not None and type_.row_type_id and type_.domain is None:
        return object_oid(type_.row_type_id)
    if (indexed := shown.names.index(parts)) is not None:
        return next(index.oid for index in shown.indexes_of(indexed[0]) if index.index is indexed[1])
    if len(parts) == 1 and (known := shown.named_in_catalog(parts[0])) is not None:
        return known.table_id
    return relation_oid(shown.names.table(parts))


def _relation_name(shown: Shown, oid: int) -> str | None:
    found = shown.relation(oid)
    if found is not None:
        return short_name(shown, found)
    if (composite := find_composite(shown, oid)) is not None:
        return shown.type_text(type_oid(composite.defined_type))
    index = shown.index(oid)
    if index is None:
        return None
    name, visible = quoted_name(index.index.name), shown.names.index((index.index.name,))
    is_visible = visible is not None and visible[0].table_id == index.table.table_id
    return name if is_visible else f"{quoted_name(shown.names.schema_of(index.table))}.{name}"


def _schema_id(shown: Shown, text: str) -> int:
    name = checked_name_parts(text)[-1]
    found = next((oid for oid, known in shown.schemas() if known == name), None)
    if found is None:
        raise InvalidSchemaNameError(f'schema "{name}" does not exist')
    return found


def _schema_name(shown: Shown, oid: int) -> str | None:
    return next((quoted_name(name) for known, name in shown.schemas() if known == oid), None)


def _role_id(shown: Shown, text: str) -> int:
    name = checked_name_parts(text)[-1]
    role = shown.catalog.role(name)
    if role is None and name != shown.user:
        raise UndefinedObjectError(f'role "{text}" does not exist')
    return USER_OID if role is None else role_oid(role.role_id)


def _dictionary_name(shown: Shown, oid: int) -> str | None:
    name = next((name for name, known in DICTIONARIES.items() if known == oid), None)
    return name and ".".join([*map(quoted_name, shown.names.extension_qualifiers(name)), name])


def _collation_id(shown: Shown, text: str) -> int:
    return collation_oid(TEXT.with_collation(shown.names.collation(shown.parts_of(text))))


def _collation_name(shown: Shown, oid: int) -> str | None:
    own = shown.catalog.member(descriptor_id(oid))
    if isinstance(own, CollationDescriptor) and own.database_id == shown.database.database_id:
        return ".".join(map(quoted_name, shown.names.collation_parts(own.collation)))
    names = (each.name for each in built_in_collations() if built_in_oid(each.name) == oid)
    return quoted_name(name) if (name := DEFAULT_NAME if oid == DEFAULT_OID else next(names, None)) else None


_READERS: dict[str, Callable[[Shown, str], int]] = {
    "regclass": relation_id,
    "regtype": read_type,
    "regoper": read_operator,
    "regoperator": read_operands,
    "regcollation": _collation_id,
    "regproc": read_function,
    "regprocedure": read_signature,
    "regnamespace": _schema_id,
    "regrole": _role_id,
    "regdictionary": lambda _, text: DICTIONARIES[dictionary_named(checked_name_parts(text))],
}
_WRITERS: dict[str, Callable[[Shown, int], str | None]] = {
    "regclass": _relation_name,
    "regtype": lambda shown, oid: None if (name := shown.type_text(oid)) == "???" else name,
    "regoper": write_operator,
    "regoperator": write_operands,
    "regcollation": _collation_name,
    "regproc": write_function,
    "regprocedure": write_signature,
    "regnamespace": _schema_name,
    "regdictionary": _dictionary_name,
    "regrole": lambda shown, oid: None if (name := shown.role_name(oid)) is None else quoted_name(name),
}
OBJECT_KINDS = tuple(_READERS)
"""The names of the types."""


def read_object(shown: Shown, kind: str, text: str) -> int:
    """Return the oid of a named object.  kind: the type, such as regclass.  Raises SqlErrors for unknown names."""
    word = text.strip()
    if word.isascii() and word.isdecimal():
        return cast(int, parse_text(word, OID))
    return 0 if word == _nothing(kind) else _READERS[kind](shown, word)


def write_object(shown: Shown, kind: str, oid: int) -> str:
    """Return the name of an object."""
    return _nothing(kind) if not oid else _WRITERS[kind](shown, oid) or str(oid)


def _nothing(kind: str) -> str:
    """Return the text of the oid 0.  A dash would be an operator."""
    return "0" if kind.startswith("regoper") else "-"
