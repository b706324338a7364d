"""Converts between the names and oids of objects, for regclass, regtype, regproc and the other object identifier types.

    'public.t'::regclass ─▶ 16390        16390::regclass::text ─▶ t        (with its schema if search_path lacks that)

Invariants:
- An oid without an object is written as a number, and 0 as a dash.
"""

import re
from collections.abc import Callable, Sequence
from typing import cast

from dsdb.sql.bind.definitions.operators import is_visible
from dsdb.sql.bind.definitions.routines import signature_in
from dsdb.sql.catalog.code.collations import CollationDescriptor
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.object_ids import collation_oid, descriptor_id, object_oid, role_oid, type_oid
from dsdb.sql.catalog.virtual.own_types import OWN_TYPE_OIDS
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG, catalog_tables
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS, virtual_table
from dsdb.sql.ddl.routines.built_in import (
    FUNCTION_ENTRIES,
    FUNCTION_NAMES,
    OPERATORS,
    FunctionEntry,
    OperatorEntry,
    function_oid,
    operator_entry,
)
from dsdb.sql.ddl.routines.text import operator_name, operator_signature, qualified_name, routine_name
from dsdb.sql.errors import (
    AmbiguousFunctionError,
    FeatureNotSupportedError,
    InvalidSchemaNameError,
    InvalidTextError,
    SqlError,
    UndefinedFunctionError,
    UndefinedObjectError,
    UndefinedParameterError,
)
from dsdb.sql.parse.parser import parse_type
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.pg_catalog.catalog_view import USER_OID, CatalogView, find_composite, relation_oid, short_name
from dsdb.sql.text.names import checked_name_parts, name_parts, quoted_name
from dsdb.sql.types.collation import BUILTIN_LOCALES, DEFAULT_NAME, DEFAULT_OID, built_in_collations, built_in_oid
from dsdb.sql.types.search.dictionaries import DICTIONARIES, dictionary_named
from dsdb.sql.types.sql_type import OID, TEXT
from dsdb.sql.types.text_format import parse_text
from dsdb.sql.types.type_ids import JSON_PATH_ENTRY, TYPE_ENTRIES, type_text

_ENTRIES = {each.name: each for each in TYPE_ENTRIES if each.category in "PX" or each is JSON_PATH_ENTRY}
"""The pseudo-types and jsonpath by name.  No expression can name some of them, such as internal."""
_SIGNATURE = re.compile(r'(?P<name>(?:"[^"]*"|[^"(])+)\((?P<types>.*)\)\s*', re.DOTALL)
_TYPE = re.compile(r'(?:"[^"]*"|\([^)]*\)|[^,])+')
"""An item in a list of types."""
BUILT_IN = {entry.oid: entry for entry in FUNCTION_ENTRIES}
"""By oid."""
_OF_SIGNATURES = {(entry.name, entry.arguments): entry.oid for entry in reversed(FUNCTION_ENTRIES)}


def relation_id(view: CatalogView, text: str) -> int:
    """Return the oid of a named table, view, sequence or index.  Raises UndefinedTableError."""
    parts = view.parts_of(text)
    if len(parts) > 1 and parts[-2] in VIRTUAL_SCHEMAS:
        return virtual_table(parts[-2], parts[-1], view.postgres).table_id
    found = view.names.relation(parts)
    if found is not None:
        return relation_oid(found)
    if (type_ := view.names.type(parts)) is not None and type_.row_type_id and type_.domain is None:
        return object_oid(type_.row_type_id)
    if (indexed := view.names.index(parts)) is not None:
        return next(index.oid for index in view.indexes_of(indexed[0]) if index.index is indexed[1])
    if len(parts) == 1 and (known := catalog_tables(view.postgres).get(parts[0])) is not None:
        return known.table_id
    return relation_oid(view.names.table(parts))


def read_type(view: CatalogView, text: str) -> int:
    """Return the oid of a type that is written as in SQL.  Raises SqlSyntaxError, UndefinedObjectError, InsufficientPrivilegeError."""
    *schemas, name = parts = name_parts(text.removesuffix("[]"))
    view.names.check_usage(parts, view.access)
    entry = _ENTRIES.get(name) if schemas in ([], [PG_CATALOG]) else None
    if entry is not None and (oid := entry.array if text.endswith("[]") else entry.oid):
        return oid
    own = next(filter(None, [OWN_TYPE_OIDS.get((schema, name)) for schema in schemas[-1:] or (PG_CATALOG, *view.names.path)]), None)
    if own is not None and not text.endswith("[]") and (schemas or view.names.type((name,)) is None):
        return own
    try:
        return type_oid(type_from(parse_type(text), view.names.type))
    except UndefinedObjectError, FeatureNotSupportedError:
        raise UndefinedObjectError(f'type "{text}" does not exist') from None
    except SqlError as error:
        error.position = None  # it is one in another text
        raise


def read_arguments(view: CatalogView, text: str, *, takes_none: bool = False) -> tuple[tuple[str, ...], tuple[int, ...]]:
    """Return the name and the oids of the types in a text such as `f(integer, text)`.  takes_none: NONE stands for 0.  Raises SqlErrors."""
    found = _SIGNATURE.fullmatch(text)
    if found is None:
        raise InvalidTextError(f"expected a {'right' if '(' in text else 'left'} parenthesis")
    types = [each.strip() for each in _TYPE.findall(found["types"].strip())]
    types = [re.sub("^jsonpath\\b", "text", each, flags=re.IGNORECASE | re.ASCII) for each in types]  # as routines declare it
    return checked_name_parts(found["name"]), tuple(
        [0 if takes_none and each.lower() == "none" else read_type(view, each) for each in types]
    )


def routine_of(view: CatalogView, oid: int) -> RoutineDescriptor | None:
    """Find a routine of the session's database by oid."""
    found = view.catalog.routine_by_id(descriptor_id(oid))
    return found if found is not None and found.database_id == view.database.database_id else None


def read_function(view: CatalogView, text: str) -> int:
    """Return the oid of the only function of a name, for regproc.  Raises UndefinedFunctionError, AmbiguousFunctionError."""
    parts = view.parts_of(text)
    found = [object_oid(each.routine_id) for each in view.names.routines(parts)]
    may_be_built_in = parts[:-1] in ((), (PG_CATALOG,)) or (not found and parts[-1] in EXTENSION_OF_FUNCTION)
    if may_be_built_in and (built_in := function_oid(parts[-1])) is not None:
        found.append(built_in)
    if len(found) > 1:
        raise AmbiguousFunctionError(f'more than one function named "{text}"')
    if not found:
        raise UndefinedFunctionError(f'function "{text}" does not exist')
    return found[0]


def read_signature(view: CatalogView, text: str) -> int:
    """Return the oid of a function with the types of its inputs, for regprocedure.  Raises UndefinedFunctionError, InvalidTextError."""
    parts, oids = read_arguments(view, text)
    view.names.check_usage(parts, view.access)
    built_in = _OF_SIGNATURES.get((parts[-1], oids))
    if built_in is not None and parts[:-1] in ((), (PG_CATALOG,)):
        return built_in
    for routine in view.names.routines(parts):
        if routine.takes(signature_in(text, view.names)[1]):
            return object_oid(routine.routine_id)
    if built_in is not None and parts[-1] in EXTENSION_OF_FUNCTION:
        return built_in
    raise UndefinedFunctionError(f'function "{text}" does not exist')


def write_function(view: CatalogView, oid: int) -> str | None:
    """Return the name of a function, with its schema unless the name alone finds only it."""
    routine = routine_of(view, oid)
    if routine is None:
        return _built_in_name(view, FUNCTION_NAMES[oid]) if oid in FUNCTION_NAMES else None
    is_alone = view.names.routines((routine.name,)) == [routine] and function_oid(routine.name) is None
    return quoted_name(routine.name) if is_alone else qualified_name(routine, view.names)


def write_signature(view: CatalogView, oid: int) -> str | None:
    """Return the name of a function with the types of its inputs."""
    if (routine := routine_of(view, oid)) is not None:
        return routine_name(routine, view.names)
    entry = BUILT_IN.get(oid)
    return None if entry is None else f"{_built_in_name(view, entry.name, quoted_name)}({','.join(map(view.type_text, entry.arguments))})"


def _built_in_name(view: CatalogView, name: str, written: Callable[[str], str] = str) -> str:
    """Return the name of a built-in function, with the schema of its extension if the search path lacks that."""
    schemas = view.names.extension_qualifiers(EXTENSION_OF_FUNCTION[name]) if name in EXTENSION_OF_FUNCTION else ()
    return ".".join([*map(quoted_name, schemas), written(name)])


def built_in_arguments(entry: FunctionEntry) -> str:
    """Return the types of a built-in function's arguments."""
    return ", ".join([type_text(argument, None) for argument in entry.arguments])


def _user_operator(view: CatalogView, oid: int) -> OperatorDescriptor | None:
    found = view.catalog.member(descriptor_id(oid))
    return found if isinstance(found, OperatorDescriptor) and found.database_id == view.database_id else None


def _operators_named(view: CatalogView, parts: Sequence[str]) -> dict[int, OperatorEntry]:
    """Return the operators that a name finds, by oid."""
    found = {oid: each for oid, each in OPERATORS.items() if each.symbol == parts[-1] and parts[:-1] in ((), (PG_CATALOG,))}
    return found | {object_oid(each.operator_id): operator_entry(each) for each in view.names.operators(parts)}


def read_operator(view: CatalogView, text: str) -> int:
    """Return the oid of the only operator with a symbol, for regoper.  Raises UndefinedFunctionError, AmbiguousFunctionError."""
    found = list(_operators_named(view, view.parts_of(text)))
    if len(found) > 1:
        raise AmbiguousFunctionError(f"more than one operator named {text}")
    if not found:
        raise UndefinedFunctionError(f"operator does not exist: {text}")
    return found[0]


def read_operands(view: CatalogView, text: str) -> int:
    """Return the oid of an operator such as `+(integer,integer)` or `-(NONE,integer)`, for regoperator.  Raises SqlErrors."""
    parts, types = read_arguments(view, text, takes_none=True)
    if len(types) != 2:
        raise UndefinedParameterError("an operator needs two types", hint="Write NONE for the left one of a prefix operator.")
    view.names.check_usage(parts, view.access)
    found = next((oid for oid, each in _operators_named(view, parts).items() if (each.left, each.right) == types), None)
    if found is None:
        raise UndefinedFunctionError(f"operator does not exist: {text}")
    return found


def write_operator(view: CatalogView, oid: int) -> str | None:
    """Return the symbol of an operator, with its schema unless no other has it."""
    if (own := _user_operator(view, oid)) is not None:
        return operator_name(own, view.names, is_qualified=list(_operators_named(view, (own.name,))) != [oid])
    found = OPERATORS.get(oid)
    return (
        None
        if found is None
        else found.symbol
        if list(_operators_named(view, (found.symbol,))) == [oid]
        else f"{PG_CATALOG}.{found.symbol}"
    )


def write_operands(view: CatalogView, oid: int) -> str | None:
    """Return the symbol of an operator with the types of its operands."""
    if (own := _user_operator(view, oid)) is not None:
        return operator_signature(own, view.names)
    found = OPERATORS.get(oid)
    return found and f"{found.symbol}({view.type_text(found.left) if found.left else 'NONE'},{view.type_text(found.right)})"


def operator_is_visible(view: CatalogView, oid: int) -> bool:
    """Answer pg_operator_is_visible()."""
    own = _user_operator(view, oid)
    return own is None or is_visible(own, view.names)


def _relation_name(view: CatalogView, oid: int) -> str | None:
    found = view.relation(oid)
    if found is not None:
        return short_name(view, found)
    if (composite := find_composite(view, oid)) is not None:
        return view.type_text(type_oid(composite.defined_type))
    index = view.index(oid)
    if index is None:
        return None
    name, visible = quoted_name(index.index.name), view.names.index((index.index.name,))
    is_visible = visible is not None and visible[0].table_id == index.table.table_id
    return name if is_visible else f"{quoted_name(view.names.schema_of(index.table))}.{name}"


def _schema_id(view: CatalogView, text: str) -> int:
    name = checked_name_parts(text)[-1]
    found = next((oid for oid, known in view.schemas() if known == name), None)
    if found is None:
        raise InvalidSchemaNameError(f'schema "{name}" does not exist')
    return found


def _schema_name(view: CatalogView, oid: int) -> str | None:
    return next((quoted_name(name) for known, name in view.schemas() if known == oid), None)


def _role_id(view: CatalogView, text: str) -> int:
    name = checked_name_parts(text)[-1]
    role = view.catalog.role(name)
    if role is None and name != view.user:
        raise UndefinedObjectError(f'role "{text}" does not exist')
    return USER_OID if role is None else role_oid(role.role_id)


def _dictionary_id(view: CatalogView, text: str) -> int:
    own = view.names.dictionary(parts := checked_name_parts(text))
    return DICTIONARIES[dictionary_named(parts)] if own is None else object_oid(own.dictionary_id)


def _dictionary_name(view: CatalogView, oid: int) -> str | None:
    if (own := view.names.dictionary_in_text(str(oid))) is not None and own.database_id == view.database_id:
        return ".".join(map(quoted_name, view.names.dictionary_parts(own)))
    name = next((name for name, known in DICTIONARIES.items() if known == oid), None)
    return name and ".".join([*map(quoted_name, view.names.extension_qualifiers(name)), name])


def _collation_id(view: CatalogView, text: str) -> int:
    return collation_oid(TEXT.with_collation(view.names.collation(view.parts_of(text))))


def collation_is_visible(view: CatalogView, oid: int) -> bool:
    """Answer pg_collation_is_visible()."""
    own = view.catalog.member(descriptor_id(oid))
    return not isinstance(own, CollationDescriptor) or len(view.names.collation_parts(own.collation)) == 1


def _collation_name(view: CatalogView, oid: int) -> str | None:
    own = view.catalog.member(descriptor_id(oid))
    if isinstance(own, CollationDescriptor) and own.database_id == view.database.database_id:
        return ".".join(map(quoted_name, view.names.collation_parts(own.collation)))
    names = (name for name in (*BUILTIN_LOCALES, *map(str, built_in_collations())) if built_in_oid(name) == oid)
    return quoted_name(name) if (name := DEFAULT_NAME if oid == DEFAULT_OID else next(names, None)) else None


_READERS: dict[str, Callable[[CatalogView, str], int]] = {
    "regclass": relation_id,
    "regtype": read_type,
    "regoper": read_operator,
    "regoperator": read_operands,
    "regcollation": _collation_id,
    "regproc": read_function,
    "regprocedure": read_signature,
    "regnamespace": _schema_id,
    "regrole": _role_id,
    "regdictionary": _dictionary_id,
}
_WRITERS: dict[str, Callable[[CatalogView, int], str | None]] = {
    "regclass": _relation_name,
    "regtype": lambda view, oid: None if (name := view.type_text(oid)) == "???" else name,
    "regoper": write_operator,
    "regoperator": write_operands,
    "regcollation": _collation_name,
    "regproc": write_function,
    "regprocedure": write_signature,
    "regnamespace": _schema_name,
    "regdictionary": _dictionary_name,
    "regrole": lambda view, oid: None if (name := view.role_name(oid)) is None else quoted_name(name),
}
OBJECT_KINDS = tuple(_READERS)
"""The names of the types."""


def read_object(view: CatalogView, kind: str, text: str) -> int:
    """Return the oid of a named object.  kind: the type, such as regclass.  Raises SqlErrors for unknown names."""
    word = text.strip()
    if word.isascii() and word.isdecimal():
        return cast(int, parse_text(word, OID))
    return 0 if word == _nothing(kind) else _READERS[kind](view, word)


def write_object(view: CatalogView, kind: str, oid: int) -> str:
    """Return the name of an object."""
    return _nothing(kind) if not oid else _WRITERS[kind](view, oid) or str(oid)


def _nothing(kind: str) -> str:
    """Return the text of the oid 0.  A dash would be an operator."""
    return "0" if kind.startswith("regoper") else "-"
