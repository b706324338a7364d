"""Converts between the names and oids of functions and procedures, for regproc and regprocedure."""

from collections.abc import Callable

from dsdb.sql.bind.definitions.routines import signature_in
from dsdb.sql.bind.definitions.showing import routine_text
from dsdb.sql.catalog.code.extensions import EXTENSION_OF_FUNCTION
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id, object_oid
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.ddl.objects.functions_table import FUNCTION_ENTRIES, FUNCTION_NAMES, FunctionEntry, function_oid
from dsdb.sql.errors import AmbiguousFunctionError, UndefinedFunctionError
from dsdb.sql.pg_catalog.postgres.shown import Shown
from dsdb.sql.pg_catalog.postgres.type_names import read_arguments
from dsdb.sql.text.names import quoted_name
from dsdb.sql.types.type_ids import type_text

BUILT_IN = {entry.oid: entry for entry in FUNCTION_ENTRIES}
"""By oid."""
_OF_SIGNATURES = {(entry.name, entry.arguments): entry.oid for entry in reversed(FUNCTION_ENTRIES)}


def routine_of(shown: Shown, oid: int) -> RoutineDescriptor | None:
    """Find a routine of the session's database by oid."""
    found = shown.catalog.routine_by_id(descriptor_id(oid))
    return found if found is not None and found.database_id == shown.database.database_id else None


def read_function(shown: Shown, text: str) -> int:
    """Return the oid of the only function of a name, for regproc.  Raises UndefinedFunctionError, AmbiguousFunctionError."""
    parts = shown.parts_of(text)
    found = [object_oid(each.routine_id) for each in shown.names.routines(parts)]
    may_be_built_in = parts[:-1] in ((), (PG_CATALOG,)) or (not found and parts[-1] in EXTENSION_OF_FUNCTION)
    if may_be_built_in and (built_in := function_oid(parts[-1])) is not None:
        found.append(built_in)
    if len(found) > 1:
        raise AmbiguousFunctionError(f'more than one function named "{text}"')
    if not found:
        raise UndefinedFunctionError(f'function "{text}" does not exist')
    return found[0]


def read_signature(shown: Shown, text: str) -> int:
    """Return the oid of a function with the types of its inputs, for regprocedure.  Raises UndefinedFunctionError, InvalidTextError."""
    parts, oids = read_arguments(shown, text)
    shown.names.check_usage(parts, shown.access)
    built_in = _OF_SIGNATURES.get((parts[-1], oids))
    if built_in is not None and parts[:-1] in ((), (PG_CATALOG,)):
        return built_in
    for routine in shown.names.routines(parts):
        if routine.takes(signature_in(text, shown.names)[1]):
            return object_oid(routine.routine_id)
    if built_in is not None and parts[-1] in EXTENSION_OF_FUNCTION:
        return built_in
    raise UndefinedFunctionError(f'function "{text}" does not exist')


def write_function(shown: Shown, oid: int) -> str | None:
    """Return the name of a function, with its schema unless the name alone finds only it."""
    routine = routine_of(shown, oid)
    if routine is None:
        return _built_in_name(shown, FUNCTION_NAMES[oid]) if oid in FUNCTION_NAMES else None
    is_alone = shown.names.routines((routine.name,)) == [routine] and function_oid(routine.name) is None
    return quoted_name(routine.name) if is_alone else routine_text.qualified_name(routine, shown.names)


def write_signature(shown: Shown, oid: int) -> str | None:
    """Return the name of a function with the types of its inputs."""
    if (routine := routine_of(shown, oid)) is not None:
        return routine_text.routine_name(routine, shown.names)
    entry = BUILT_IN.get(oid)
    return None if entry is None else f"{_built_in_name(shown, entry.name, quoted_name)}({','.join(map(shown.type_text, entry.arguments))})"


def _built_in_name(shown: Shown, name: str, written: Callable[[str], str] = str) -> str:
    """Return the name of a built-in function, with the schema of its extension if the search path lacks that."""
    schemas = shown.names.extension_qualifiers(EXTENSION_OF_FUNCTION[name]) if name in EXTENSION_OF_FUNCTION else ()
    return ".".join([*map(quoted_name, schemas), written(name)])


def built_in_arguments(entry: FunctionEntry) -> str:
    """Return the types of a built-in function's arguments."""
    return ", ".join([type_text(argument, None) for argument in entry.arguments])
