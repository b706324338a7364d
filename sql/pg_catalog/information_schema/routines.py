"""Fills the tables of schema `information_schema` about users' routines: their definitions, parameters, rights and dependencies.

Invariants:
- A user sees the routines that he owns or may execute, and the definitions and dependencies only of those that he owns.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import TypeAlias

from dsdb.sql.catalog.code.routines import ArgumentMode, RoutineDescriptor
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_TABLES
from dsdb.sql.ddl.routines.text import default_text
from dsdb.sql.pg_catalog.catalog_view import CatalogView
from dsdb.sql.pg_catalog.information_schema.database import VisibleDatabase, specific_name, type_names, yes_or_no
from dsdb.sql.pg_catalog.information_schema.rights import granted_rights
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

_Fields: TypeAlias = dict[str, Datum]
_MODES = {ArgumentMode.VARIADIC: "IN", ArgumentMode.TABLE: "OUT"}


def routine_rows(listed: CatalogView, name: str) -> list[Row]:
    """Return the rows of one of the ROUTINE_TABLES."""
    shown, columns = VisibleDatabase(listed), [column.name for column in INFORMATION_TABLES[name].columns]
    routines = shown.shown.members(RoutineDescriptor)
    visible = [each for each in routines if shown.access.rights(each) & Right.EXECUTE]
    rows = [_names(shown, each) | fields for each in visible for fields in ROUTINE_TABLES[name](shown, each)]
    return [tuple(map(row.get, columns)) for row in rows]


def _placed(prefix: str, shown: VisibleDatabase, held: RoutineDescriptor | TableDescriptor | SequenceDescriptor, name: str = "") -> _Fields:
    return {f"{prefix}_catalog": shown.name, f"{prefix}_schema": schema_name(shown.catalog, held), f"{prefix}_name": name or held.name}


def _names(shown: VisibleDatabase, routine: RoutineDescriptor) -> _Fields:
    return _placed("specific", shown, routine, specific_name(routine)) | _placed("routine", shown, routine)


def _routine(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    result = (*type_names(shown, routine.result), shown.name, "0", yes_or_no(routine.is_strict))
    of_function = ("data_type", "type_udt_schema", "type_udt_name", "type_udt_catalog", "dtd_identifier", "is_null_call")
    yield {
        **({} if routine.is_procedure else dict(zip(of_function, result))),
        "routine_type": routine.noun.upper() if routine.aggregate is None else None,
        "routine_body": "SQL" if routine.language == "sql" else "EXTERNAL",
        "routine_definition": routine.source if shown.access.owns(routine.owner_id) else None,
        "external_language": routine.language.upper(),
        "parameter_style": "GENERAL",
        "is_deterministic": yes_or_no(routine.volatility == "i"),
        "sql_data_access": "MODIFIES",
        "schema_level_routine": "YES",
        "max_dynamic_result_sets": 0,
        "security_type": "DEFINER" if routine.is_security_definer else "INVOKER",
        **dict.fromkeys(("as_locator", "is_udt_dependent"), "NO"),
    }


def _parameters(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    for position, argument in enumerate(routine.arguments, start=1):
        yield {
            **dict(zip(("data_type", "udt_schema", "udt_name"), type_names(shown, argument.type))),
            **dict.fromkeys(("is_result", "as_locator"), "NO"),
            "ordinal_position": position,
            "parameter_mode": _MODES.get(argument.mode, argument.mode.name),
            "parameter_name": argument.name or None,
            "udt_catalog": shown.name,
            "dtd_identifier": str(position),
            "parameter_default": default_text(argument, shown.display) if shown.access.owns(routine.owner_id) else None,
        }


def _privileges(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    for grantor, grantee, right, is_grantable in granted_rights(shown, routine, 0, (Right.EXECUTE,)):
        yield {"grantor": grantor, "grantee": grantee, "privilege_type": right.name, "is_grantable": yes_or_no(is_grantable)}


def _own_privileges(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    own = {role.name for role in shown.catalog.roles() if shown.access.owns(role.role_id)}
    return (row for row in _privileges(shown, routine) if row["grantor"] in own or row["grantee"] in own)


def _needed(shown: VisibleDatabase, routine: RoutineDescriptor) -> list[int]:
    return needed_ids(routine) if shown.access.owns(routine.owner_id) else []


def _used_routines(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    used = filter(None, map(shown.catalog.routine_by_id, _needed(shown, routine)))
    return (_placed("routine", shown, each, specific_name(each)) for each in used)


def _used_sequences(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    return (_placed("sequence", shown, each) for each in filter(None, map(shown.catalog.sequence_by_id, _needed(shown, routine))))


def _used_tables(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    read = {each.table_id for each in routine.references}.intersection(_needed(shown, routine))
    return (_placed("table", shown, each) for each in filter(None, map(shown.catalog.table_by_id, sorted(read))))


def _used_columns(shown: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    used = {(each.table_id, column_id) for each in routine.references for column_id, _ in each.columns}
    for table_id, column_id in sorted(used) if shown.access.owns(routine.owner_id) else ():
        if (table := shown.catalog.table_by_id(table_id)) is not None:
            yield _placed("table", shown, table) | {"column_name": table.column_by_id(column_id).name}


ROUTINE_TABLES: Mapping[str, Callable[[VisibleDatabase, RoutineDescriptor], Iterator[_Fields]]] = {
    "parameters": _parameters,
    "role_routine_grants": _own_privileges,
    "routine_column_usage": _used_columns,
    "routine_privileges": _privileges,
    "routine_routine_usage": _used_routines,
    "routine_sequence_usage": _used_sequences,
    "routine_table_usage": _used_tables,
    "routines": _routine,
}
"""By name: the function that gives the rows of one routine, without its names."""
