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


def routine_rows(view: CatalogView, name: str) -> list[Row]:
    """Return the rows of one of the ROUTINE_TABLES."""
    database, columns = VisibleDatabase(view), [column.name for column in INFORMATION_TABLES[name].columns]
    routines = database.view.members(RoutineDescriptor)
    visible = [each for each in routines if database.access.rights(each) & Right.EXECUTE]
    rows = [_names(database, each) | fields for each in visible for fields in ROUTINE_TABLES[name](database, each)]
    return [tuple(map(row.get, columns)) for row in rows]


def _placed(
    prefix: str, database: VisibleDatabase, desc: RoutineDescriptor | TableDescriptor | SequenceDescriptor, name: str = ""
) -> _Fields:
    return {
        f"{prefix}_catalog": database.name,
        f"{prefix}_schema": schema_name(database.catalog, desc),
        f"{prefix}_name": name or desc.name,
    }


def _names(database: VisibleDatabase, routine: RoutineDescriptor) -> _Fields:
    return _placed("specific", database, routine, specific_name(routine)) | _placed("routine", database, routine)


def _routine(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    result = (*type_names(database, routine.result), database.name, "0", yes_or_no(routine.is_strict))
    of_function = ("data_type", "type_udt_schema", "type_udt_name", "type_udt_catalog", "dtd_identifier", "is_null_call")
    yield {
        **({} if routine.is_procedure else dict(zip(of_function, result))),
        "routine_type": routine.noun.upper() if routine.aggregate is None else None,
        "routine_body": "SQL" if routine.language == "sql" else "EXTERNAL",
        "routine_definition": routine.source if database.access.owns(routine.owner_id) else None,
        "external_language": routine.language.upper(),
        "parameter_style": "GENERAL",
        "is_deterministic": yes_or_no(routine.volatility == "i"),
        "sql_data_access": "MODIFIES",
        "schema_level_routine": "YES",
        "max_dynamic_result_sets": 0,
        "security_type": "DEFINER" if routine.is_security_definer else "INVOKER",
        **dict.fromkeys(("as_locator", "is_udt_dependent"), "NO"),
    }


def _parameters(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    for position, argument in enumerate(routine.arguments, start=1):
        yield {
            **dict(zip(("data_type", "udt_schema", "udt_name"), type_names(database, argument.type))),
            **dict.fromkeys(("is_result", "as_locator"), "NO"),
            "ordinal_position": position,
            "parameter_mode": _MODES.get(argument.mode, argument.mode.name),
            "parameter_name": argument.name or None,
            "udt_catalog": database.name,
            "dtd_identifier": str(position),
            "parameter_default": default_text(argument, database.display) if database.access.owns(routine.owner_id) else None,
        }


def _privileges(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    for grantor, grantee, right, is_grantable in granted_rights(database, routine, 0, (Right.EXECUTE,)):
        yield {"grantor": grantor, "grantee": grantee, "privilege_type": right.name, "is_grantable": yes_or_no(is_grantable)}


def _own_privileges(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    own = {role.name for role in database.catalog.roles() if database.access.owns(role.role_id)}
    return (row for row in _privileges(database, routine) if row["grantor"] in own or row["grantee"] in own)


def _needed(database: VisibleDatabase, routine: RoutineDescriptor) -> list[int]:
    return needed_ids(routine) if database.access.owns(routine.owner_id) else []


def _used_routines(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    used = filter(None, map(database.catalog.routine_by_id, _needed(database, routine)))
    return (_placed("routine", database, each, specific_name(each)) for each in used)


def _used_sequences(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    return (_placed("sequence", database, each) for each in filter(None, map(database.catalog.sequence_by_id, _needed(database, routine))))


def _used_tables(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    read = {each.table_id for each in routine.references}.intersection(_needed(database, routine))
    return (_placed("table", database, each) for each in filter(None, map(database.catalog.table_by_id, sorted(read))))


def _used_columns(database: VisibleDatabase, routine: RoutineDescriptor) -> Iterator[_Fields]:
    used = {(each.table_id, column_id) for each in routine.references for column_id, _ in each.columns}
    for table_id, column_id in sorted(used) if database.access.owns(routine.owner_id) else ():
        if (table := database.catalog.table_by_id(table_id)) is not None:
            yield _placed("table", database, table) | {"column_name": table.column_by_id(column_id).name}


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
