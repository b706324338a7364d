"""Functions and procedures in the catalogue: pg_proc, pg_language, and the pg_get_function…() functions.

Not here: the oids of built-in functions, and the texts of definitions (`dsdb.sql.ddl.routines`).
"""

from collections.abc import Callable, Mapping
from functools import partial

from dsdb.sql.bind.definitions.deparse.display import Display
from dsdb.sql.catalog.code.extensions import PG_CRON, fixed_extension
from dsdb.sql.catalog.code.routines import LANGUAGE_OIDS, ArgumentMode, RoutineDescriptor
from dsdb.sql.catalog.descriptors import LanguageEntry
from dsdb.sql.catalog.object_ids import ROOT_OID, object_oid, role_oid, schema_oid, type_oid
from dsdb.sql.catalog.virtual.information_schema import INFORMATION_SCHEMA
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.ddl.routines.built_in import FUNCTION_ENTRIES, PROKINDS, FunctionEntry
from dsdb.sql.ddl.routines.functions import Routine
from dsdb.sql.ddl.routines.text import arguments_text, create_routine_text, default_text, result_text, shown_settings, standard_body_text
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions import FunctionKind, Volatility
from dsdb.sql.pg_catalog.catalog_view import SCHEMA_OIDS, CatalogView, Fields, Rows
from dsdb.sql.pg_catalog.postgres.access_lists import access_list, object_list
from dsdb.sql.pg_catalog.reg_types import BUILT_IN, built_in_arguments, routine_of
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.sql.types.type_ids import TYPE_ENTRIES, type_text

_INTERNAL = 12
"""Oid of the language of built-in functions."""
_SET_ROWS = 1_000.0
"""The default of ROWS."""
_ITEM_OIDS = {each.array: each.oid for each in TYPE_ENTRIES if each.array}
_VOLATILITIES = {Volatility.IMMUTABLE: "i", Volatility.STABLE: "s", Volatility.VOLATILE: "v"}
_ITEM_TYPES = {TypeName.ANYARRAY: TypeName.ANYELEMENT, TypeName.ANYCOMPATIBLEARRAY: TypeName.ANYCOMPATIBLE}


def function_rows(view: CatalogView) -> Rows:
    """Yield pg_proc."""
    yield from map(_built_in_row, FUNCTION_ENTRIES)
    for routine in view.members(RoutineDescriptor):
        yield _routine_row(view, routine) | _argument_fields(view, routine)


def _built_in_row(entry: FunctionEntry) -> Fields:
    return {
        "oid": entry.oid,
        "proname": entry.name,
        "pronamespace": SCHEMA_OIDS[INFORMATION_SCHEMA if entry.name.startswith("_pg_") else PG_CATALOG],
        "proowner": ROOT_OID,
        "prolang": _INTERNAL,
        "procost": 1.0,
        "provariadic": _ITEM_OIDS.get(entry.arguments[-1], entry.arguments[-1]) if entry.overload.variadic else 0,
        "prokind": PROKINDS[entry.overload.kind],
        "proisstrict": entry.overload.strict,
        "proretset": entry.overload.kind is FunctionKind.SET,
        "prorows": _SET_ROWS if entry.overload.kind is FunctionKind.SET else 0.0,
        "provolatile": _VOLATILITIES[entry.overload.volatility],
        "proparallel": "s",
        "pronargs": len(entry.arguments),
        "prorettype": entry.result,
        "proargtypes": entry.arguments,
        "proallargtypes": entry.arguments if entry.overload.variadic else None,
        "proargmodes": (*["i"] * (len(entry.arguments) - 1), "v") if entry.overload.variadic else None,
        "prosrc": entry.name,
    }


def _routine_row(view: CatalogView, routine: RoutineDescriptor) -> Fields:
    return {
        "oid": object_oid(routine.routine_id),
        "proname": routine.name,
        "pronamespace": schema_oid(routine.schema_id),
        "proowner": role_oid(routine.owner_id),
        "prolang": LANGUAGE_OIDS.get(routine.language, _INTERNAL),
        "procost": routine.cost,
        "prorows": routine.rows,
        "prokind": routine.noun[0],
        "prosecdef": routine.is_security_definer,
        "proleakproof": routine.is_leakproof,
        "proisstrict": routine.is_strict,
        "proretset": routine.returns_set,
        "provolatile": routine.volatility,
        "proparallel": routine.parallel,
        "prorettype": type_oid(routine.result),
        "prosrc": routine.source,
        "prosqlbody": standard_body_text(routine, view.display()),
        "proconfig": tuple([f"{name}={value}" for name, value in shown_settings(routine)]) or None,
        "proacl": object_list(view, "f", Routine(view.place, routine), is_always=_was_private(view, routine)),
    }


def _argument_fields(view: CatalogView, routine: RoutineDescriptor) -> Fields:
    arguments, inputs = routine.arguments, routine.inputs
    has_modes = any(each.mode is not ArgumentMode.IN for each in arguments)
    items = [_item_type(each.type) for each in inputs if each.mode is ArgumentMode.VARIADIC]
    defaults = [text for each in inputs if (text := default_text(each, view.display())) is not None]
    return {
        "provariadic": type_oid(items[0]) if items else 0,
        "pronargs": len(inputs),
        "pronargdefaults": len(defaults),
        "proargtypes": tuple([type_oid(each.type) for each in inputs]),
        "proallargtypes": tuple([type_oid(each.type) for each in arguments]) if has_modes else None,
        "proargmodes": tuple([each.mode.value for each in arguments]) if has_modes else None,
        "proargnames": tuple([each.name for each in arguments]) if any(each.name for each in arguments) else None,
        "proargdefaults": ", ".join(defaults) or None,
    }


def _item_type(array: SqlType) -> SqlType:
    return array.element or SqlType(_ITEM_TYPES[array.name])


def language_rows(view: CatalogView) -> Rows:
    """Yield pg_language.  Other languages than SQL are there with their extensions."""
    yield {"oid": _INTERNAL, "lanname": "internal", "lanowner": ROOT_OID}
    for name in ("sql", *[each.name for each in view.extensions if each.name in LANGUAGE_OIDS]):
        kind: Fields = {"lanispl": name != "sql", "lanpltrusted": name in ("sql", "plpgsql")}
        entry = view.database.language(name)
        rights = (
            None if entry.grants == LanguageEntry(name).grants else access_list(view, "l", entry.owner_id, entry.grants, is_always=True)
        )
        yield kind | {"oid": LANGUAGE_OIDS[name], "lanname": name, "lanowner": role_oid(entry.owner_id), "lanacl": rights}


def _built_in_result(entry: FunctionEntry) -> str:
    return "SETOF " * (entry.overload.kind is FunctionKind.SET) + type_text(entry.result, None)


def _no_definition(entry: FunctionEntry) -> None:
    raise FeatureNotSupportedError(f"{entry.name} is a function of dsdb: it has no definition in SQL")


def _by_oid(
    of_routine: Callable[[RoutineDescriptor, Display], object], of_built_in: Callable[[FunctionEntry], object]
) -> Callable[[CatalogView, int], object]:
    def evaluate(view: CatalogView, oid: int) -> object:
        if (routine := routine_of(view, oid)) is not None:
            return of_routine(routine, view.display())
        return of_built_in(BUILT_IN[oid]) if oid in BUILT_IN else None

    return evaluate


def _argument_default(view: CatalogView, oid: int, number: int) -> str | None:
    routine = routine_of(view, oid)
    is_there = routine is not None and 0 < number <= len(routine.arguments)
    return default_text(routine.arguments[number - 1], view.display()) if routine is not None and is_there else None


ROUTINE_FUNCTIONS: Mapping[str, Callable[..., object]] = {
    "pg_function_is_visible": _by_oid(lambda routine, display: routine in display.names.routines((routine.name,)), lambda _: True),
    "pg_get_function_arg_default": _argument_default,
    "pg_get_function_arguments": _by_oid(partial(arguments_text, has_defaults=True), built_in_arguments),
    "pg_get_function_identity_arguments": _by_oid(partial(arguments_text, has_defaults=False), built_in_arguments),
    "pg_get_function_result": _by_oid(result_text, _built_in_result),
    "pg_get_function_sqlbody": _by_oid(standard_body_text, lambda _: None),
    "pg_get_functiondef": _by_oid(create_routine_text, _no_definition),
}
"""By name."""


def _was_private(view: CatalogView, routine: RoutineDescriptor) -> bool:
    """Tell whether an extension has installed a function without privileges for PUBLIC.  pg_dump would skip its list if it were NULL."""
    extension = fixed_extension(view.catalog, routine.database_id, PG_CRON) if routine.name in PG_CRON.private_routines else None
    return extension is not None and routine.routine_id in extension.member_ids
