"""The functions on which the entries of indexes depend, and the rule that they do not change while such an index exists.

    index ─ by id ─▶ function ─ by the names in its body ─▶ all functions of these names in its own schema and in `public` ─▶ …

Invariants:
- In an index or a generated column, the names in a body are found by `fixed_names`, so that all sessions compute the same values.
"""

import re
from collections.abc import Iterable

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.catalog.catalog import Catalog, Changes
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import IndexDescriptor, SchemaDescriptor, TableDescriptor
from dsdb.sql.catalog.object_index import ObjectIndex
from dsdb.sql.catalog.port import CatalogSnapshot
from dsdb.sql.catalog.rights import InSchema
from dsdb.sql.catalog.search_path import PUBLIC_SCHEMA, Names, parse_search_path
from dsdb.sql.catalog.stored.texts import ids_in, routine_ids_in
from dsdb.sql.errors import DependentObjectsError
from dsdb.sql.text.unicode import folded_name

_NAME = r'(?:[^\W\d][\w$]*|"(?:[^"]|"")+")'
_CALL = deferrable_pattern(rf"(?:({_NAME})\s*\.\s*)?(?<![\w$])({_NAME})\s*\(")
"""What may be a call, also in a literal or a comment."""
_IMPLIED = {
    **dict.fromkeys(("in", "case", "nullif", "distinct"), ("=",)),
    "between": ("<=", ">="),
    "like": ("~~", "!~~"),
    "ilike": ("~~*", "!~~*"),
    "!=": ("<>",),
}
"""The operators that some words stand for."""
_OPERATOR = deferrable_pattern(rf"(?:\(\s*({_NAME})\s*\.\s*)?((?<!:)[-+*/<>=~!@#%^&|`?]+|\b(?:{'|'.join(_IMPLIED)})\b)", re.IGNORECASE)
"""The same for an operator."""
_CALLERS = ObjectIndex()
"""Under the key True: the tables that `has_indexed_routines`."""


def fixed_names(routine: RoutineDescriptor, catalog: CatalogSnapshot) -> Names:
    """Return the names for a body whose results are stored: those of its own schema, and of `public`."""
    schema = catalog.schema_by_id(routine.schema_id) if routine.schema_id else None
    database = catalog.database_by_id(routine.database_id)
    own = dict(routine.settings).get("search_path")
    path = (*([] if schema is None else [schema.name]), PUBLIC_SCHEMA) if own is None else parse_search_path(own)
    return Names(catalog, routine.database_id, "" if database is None else database.name, path)


def indexed_routine_ids(index: IndexDescriptor) -> set[int]:
    """Return the ids of the functions that an index names."""
    return {found for text in (index.predicate or "", *[key.text for key in index.expressions]) for found in routine_ids_in(text)}


def has_indexed_routines(table: TableDescriptor) -> bool:
    """Tell whether an index or the partition key of a table calls a user's function."""
    return any(indexed_routine_ids(index) for index in table.indexes if index.expressions or index.predicate) or bool(_key_ids(table))


def _calls_routines(desc: InSchema) -> list[bool]:
    return [True] if isinstance(desc, TableDescriptor) and has_indexed_routines(desc) else []


def _key_ids(table: TableDescriptor) -> set[int]:
    parts = () if table.partition_key is None else table.partition_key.expressions
    return {found for part in parts for found in routine_ids_in(part.text)}


def has_indexed_ids(table: TableDescriptor) -> bool:
    """Tell whether an index of a table names any object of a user, so that binding it needs the catalogue."""
    return any(ids_in(text) for index in table.indexes for text in (index.predicate, *[key.text for key in index.expressions]) if text)


def routines_of_indexes(table: TableDescriptor, catalog: CatalogSnapshot) -> list[int]:
    """Return the ids of all functions that may run when the entries of a table's indexes are computed."""
    return list(reached(_key_ids(table).union(*map(indexed_routine_ids, table.indexes)), catalog))


def reached(ids: Iterable[int], catalog: CatalogSnapshot) -> dict[int, object]:
    """Return all that decides the results of some functions and operators, and of those that they may call, by id."""
    found: dict[int, object] = {}
    waiting = list(map(catalog.member, sorted(ids)))
    while waiting:
        routine = waiting.pop()
        if routine is None or routine.object_id in found:
            continue
        waiting += map(catalog.member, routine.code_ids)
        if not isinstance(routine, RoutineDescriptor):
            found[routine.object_id] = routine.code_ids
            continue
        defaults = [argument.default or "" for argument in routine.arguments]
        found[routine.routine_id] = (routine.language, routine.body, routine.is_strict, routine.settings, defaults, routine.aggregate)
        waiting += [catalog.member(number) for text in (routine.body, *defaults) for number in sorted(routine_ids_in(text))]
        names = fixed_names(routine, catalog)
        for parts in _CALL.findall(routine.body):
            waiting += names.routines([_name(part) for part in parts if part])
        for schema, symbol in () if routine.is_standard_body else dict.fromkeys(_OPERATOR.findall(routine.body)):
            for each in dict.fromkeys([symbol, symbol.rstrip("+-"), *_IMPLIED.get(symbol.lower(), ())]):
                waiting += names.operators([_name(schema), each] if schema else [each])
    return found


def _name(part: str) -> str:
    return part[1:-1].replace('""', '"') if part[0] == '"' else folded_name(part)


def changed_code(changes: Changes) -> set[int]:
    """Return the ids of the databases in which some changes may give the names in bodies another meaning."""
    kinds = (RoutineDescriptor, OperatorDescriptor, SchemaDescriptor)
    return {each.database_id for pair in changes.values() for each in pair if isinstance(each, kinds)}


def check_indexed_routines(before: CatalogSnapshot, after: Catalog, database_ids: Iterable[int]) -> None:
    """Check that a change of routines leaves all index entries, and the partitions of rows, right.  Raises DependentObjectsError."""
    for table in [table for number in sorted(database_ids) for table in _CALLERS.finder(after, number, _calls_routines).tables(True)]:
        if (earlier := before.table_by_id(table.table_id)) is None:
            continue
        users = [("index", index.name, indexed_routine_ids(index)) for index in table.indexes if earlier.index(index.index_id) is not None]
        for noun, user, ids in (*users, ("partitioned table", table.name, _key_ids(table))):
            old, new = reached(ids, before), reached(ids, after)
            for number in sorted(number for number in {*old, *new} if old.get(number) != new.get(number))[:1]:
                code = before.member(number) or after.member(number)
                assert code is not None, "one of them has reached it"
                name = code.signature if isinstance(code, RoutineDescriptor) else code.name
                raise DependentObjectsError(
                    f'cannot change {code.noun} {name} because {noun} "{user}" depends on its results',
                    hint=f"Drop the {noun}, change the {code.noun}, and create the {noun} again.",
                )
