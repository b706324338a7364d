"""Rows of pg_aggregate and pg_operator."""

from collections.abc import Sequence

from dsdb.sql.catalog.code.aggregates import Aggregate, FunctionReference, Implementation, OperatorReference
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.object_ids import ROOT_OID, object_oid, role_oid, schema_oid, type_oid
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.ddl.objects.functions_table import FUNCTION_ENTRIES, function_oid
from dsdb.sql.functions import FunctionKind
from dsdb.sql.functions.aggregates.general import ORDERED_SETS
from dsdb.sql.pg_catalog.postgres.operator_names import COMPARISONS, OPERATORS, listed_operator
from dsdb.sql.pg_catalog.postgres.relation_rows import Fields, Rows
from dsdb.sql.pg_catalog.postgres.shown import SCHEMA_OIDS, Shown
from dsdb.sql.types.sql_type import SqlType

_FUNCTION_OIDS = {entry.overload.key: entry.oid for entry in FUNCTION_ENTRIES}
_OPERATOR_OIDS = {each[:3]: oid for oid, each in OPERATORS.items()}


def aggregate_rows(shown: Shown) -> Rows:
    """Yield pg_aggregate."""
    usual: Fields = {"aggkind": "n", "aggfinalmodify": "r", "aggmfinalmodify": "r"}
    for entry in FUNCTION_ENTRIES:
        if entry.overload.kind is FunctionKind.AGGREGATE:
            own: Fields = {"aggkind": "o", "aggnumdirectargs": len(entry.arguments) - 1} if entry.name in ORDERED_SETS else {}
            yield usual | own | {"aggfnoid": entry.oid}
    for each in shown.catalog.members(shown.database_id):
        if isinstance(each, RoutineDescriptor) and each.aggregate is not None:
            yield usual | _of_aggregate(each, each.aggregate)


def _of_aggregate(routine: RoutineDescriptor, aggregate: Aggregate) -> Fields:
    fields = _of_implementation(aggregate.plain, "agg")
    if aggregate.moving is not None:
        fields |= _of_implementation(aggregate.moving, "aggm") | {"aggminvtransfn": _function_oid(aggregate.moving.inverse)}
    sort_operator = _operator_oid(aggregate.sort_operator, [each.type for each in routine.arguments] * 2)
    return fields | {
        "aggfnoid": object_oid(routine.routine_id),
        "aggcombinefn": _function_oid(aggregate.combine),
        "aggsortop": sort_operator,
    }


def _of_implementation(own: Implementation, start: str) -> Fields:
    fields: Fields = {
        "transfn": _function_oid(own.transition),
        "finalfn": _function_oid(own.final),
        "finalextra": own.has_extra_arguments,
        "finalmodify": own.modification,
        "transtype": type_oid(own.state_type),
        "transspace": own.state_bytes,
        "initval": own.initial,
    }
    return {start + name: value for name, value in fields.items()}


def operator_rows(shown: Shown) -> Rows:
    """Yield pg_operator."""
    for oid, each in OPERATORS.items():
        place: Fields = {"oid": oid, "oprname": each.symbol, "oprnamespace": SCHEMA_OIDS[PG_CATALOG], "oprowner": ROOT_OID}
        for column, symbol in zip(("oprcom", "oprnegate"), COMPARISONS.get(each.symbol, ())):
            place[column] = _OPERATOR_OIDS.get((symbol, each.left, each.right), 0) if each.left == each.right else 0
        yield place | {"oprkind": "b" if each.left else "l", "oprleft": each.left, "oprright": each.right, "oprresult": each.result}
    yield from (_of_operator(each) for each in shown.catalog.members(shown.database_id) if isinstance(each, OperatorDescriptor))


def _of_operator(operator: OperatorDescriptor) -> Fields:
    listed = listed_operator(operator)
    return {
        "oid": object_oid(operator.operator_id),
        "oprname": operator.name,
        "oprnamespace": schema_oid(operator.schema_id),
        "oprowner": role_oid(operator.owner_id),
        "oprkind": "b" if listed.left else "l",
        "oprcanmerge": operator.merges,
        "oprcanhash": operator.hashes,
        "oprleft": listed.left,
        "oprright": listed.right,
        "oprresult": listed.result,
        "oprcom": _operator_oid(operator.commutator, operator.operands[::-1]),
        "oprnegate": _operator_oid(operator.negator, operator.operands),
        "oprcode": _function_oid(operator.function),
        "oprrest": function_oid(operator.restrict) or 0,
        "oprjoin": function_oid(operator.join) or 0,
    }


def _function_oid(reference: FunctionReference | None) -> int:
    if reference is None:
        return 0
    return object_oid(reference.routine_id) if reference.routine_id else _FUNCTION_OIDS[reference.built_in]


def _operator_oid(reference: OperatorReference | None, operands: Sequence[SqlType]) -> int:
    if reference is None:
        return 0
    left, right = [0, *map(type_oid, operands)][-2:]
    return object_oid(reference.operator_id) if reference.operator_id else _OPERATOR_OIDS.get((reference.built_in, left, right), 0)
