"""Rows of pg_aggregate and pg_operator, and of the operator classes and families: pg_opclass, pg_opfamily and pg_amop.

Invariants:
- A family has the least oid of its classes.
"""

from collections.abc import Sequence

from dsdb.sql.catalog.code.aggregates import Aggregate, FunctionReference, Implementation, OperatorReference
from dsdb.sql.catalog.code.operators import OperatorDescriptor
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import ROOT_OID, object_oid, role_oid, schema_oid, type_oid
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import OPERATOR_CLASSES, OperatorClass, key_types, ordering_class
from dsdb.sql.ddl.routines.built_in import COMPARISONS, FUNCTION_ENTRIES, OPERATORS, function_oid, operator_entry
from dsdb.sql.functions import FunctionKind
from dsdb.sql.functions.aggregates.general import ORDERED_SETS
from dsdb.sql.pg_catalog.catalog_view import PG_CATALOG_OID, CatalogView, Fields, Rows
from dsdb.sql.types.sql_type import SqlType

_FUNCTION_OIDS = {entry.overload.key: entry.oid for entry in FUNCTION_ENTRIES}
_OPERATOR_OIDS = {each[:3]: oid for oid, each in OPERATORS.items()}
_SHARED = {"float": "float4 float8", "integer": "int2 int4 int8", "network": "cidr inet", "text": "name varchar"}
_FAMILIES = {name: family for family, names in _SHARED.items() for name in names.split()}
"""The first word of a family's name, if that of its class is another."""
_TIMES = dict.fromkeys(("date", "timestamp", "timestamptz"), "datetime")
"""The same, except for hashes."""
_STRATEGIES = {"btree": ("<", "<=", "=", ">=", ">"), "hash": ("=",)}
_FIRST_MEMBER_OID = 14_500


def aggregate_rows(view: CatalogView) -> Rows:
    """Yield pg_aggregate."""
    usual: Fields = {"aggkind": "n", "aggfinalmodify": "r", "aggmfinalmodify": "r"}
    for entry in FUNCTION_ENTRIES:
        if entry.overload.kind is FunctionKind.AGGREGATE:
            own: Fields = {"aggkind": "o", "aggnumdirectargs": len(entry.arguments) - 1} if entry.name in ORDERED_SETS else {}
            yield usual | own | {"aggfnoid": entry.oid}
    for each in view.members(RoutineDescriptor):
        if each.aggregate is not None:
            yield usual | _of_aggregate(each, each.aggregate)


def _of_aggregate(routine: RoutineDescriptor, aggregate: Aggregate) -> Fields:
    fields = _of_implementation(aggregate.plain, "agg")
    if aggregate.moving is not None:
        fields |= _of_implementation(aggregate.moving, "aggm") | {"aggminvtransfn": reference_oid(aggregate.moving.inverse)}
    sort_operator = _operator_oid(aggregate.sort_operator, [each.type for each in routine.arguments] * 2)
    return fields | {
        "aggfnoid": object_oid(routine.routine_id),
        "aggcombinefn": reference_oid(aggregate.combine),
        "aggsortop": sort_operator,
    }


def _of_implementation(own: Implementation, start: str) -> Fields:
    fields: Fields = {
        "transfn": reference_oid(own.transition),
        "finalfn": reference_oid(own.final),
        "finalextra": own.has_extra_arguments,
        "finalmodify": own.modification,
        "transtype": type_oid(own.state_type),
        "transspace": own.state_bytes,
        "initval": own.initial,
    }
    return {start + name: value for name, value in fields.items()}


def operator_rows(view: CatalogView) -> Rows:
    """Yield pg_operator."""
    for oid, each in OPERATORS.items():
        place: Fields = {"oid": oid, "oprname": each.symbol, "oprnamespace": PG_CATALOG_OID, "oprowner": ROOT_OID}
        for column, symbol in zip(("oprcom", "oprnegate"), COMPARISONS.get(each.symbol, ())):
            place[column] = _OPERATOR_OIDS.get((symbol, each.left, each.right), 0) if each.left == each.right else 0
        yield place | {"oprkind": "b" if each.left else "l", "oprleft": each.left, "oprright": each.right, "oprresult": each.result}
    yield from (_of_operator(each) for each in view.members(OperatorDescriptor))


def _of_operator(operator: OperatorDescriptor) -> Fields:
    listed = operator_entry(operator)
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
        "oprcode": reference_oid(operator.function),
        "oprrest": function_oid(operator.restrict) or 0,
        "oprjoin": function_oid(operator.join) or 0,
    }


def reference_oid(reference: FunctionReference | None) -> int:
    """Return the oid of a function; 0 for none."""
    if reference is None:
        return 0
    return object_oid(reference.routine_id) if reference.routine_id else _FUNCTION_OIDS[reference.built_in]


def _operator_oid(reference: OperatorReference | None, operands: Sequence[SqlType]) -> int:
    if reference is None:
        return 0
    left, right = [0, *map(type_oid, operands)][-2:]
    return object_oid(reference.operator_id) if reference.operator_id else _OPERATOR_OIDS.get((reference.built_in, left, right), 0)


def exclusion_oids(table: TableDescriptor, index: IndexDescriptor) -> tuple[int, ...] | None:
    """Return pg_constraint.conexclop: the operators for the types by which the columns are ordered."""
    classes = map(ordering_class, key_types(table, index))
    wanted = [(symbol, each.type_oid, each.type_oid) for symbol, each in zip(index.exclusion, classes) if each is not None]
    return tuple([next((oid for oid, each in OPERATORS.items() if each[:3] == one), 0) for one in wanted]) or None


def family_name(found: OperatorClass) -> str:
    """Return the name of a class's family."""
    word, _, rest = found.name.partition("_")
    is_alone = found.method == "gin" or (found.method, word) == ("brin", "name")
    families = {} if is_alone else _FAMILIES if found.method == "hash" else _FAMILIES | _TIMES
    return f"{families.get(word, word)}_{rest}"


FAMILY_OIDS = {(each.method, family_name(each)): each.oid for each in sorted(OPERATOR_CLASSES.values(), reverse=True)}
"""By access method and name."""


def family_rows(_: CatalogView) -> Rows:
    """Yield pg_opfamily."""
    place: Fields = {"opfnamespace": PG_CATALOG_OID, "opfowner": ROOT_OID}
    for (method, name), oid in FAMILY_OIDS.items():
        yield place | {"oid": oid, "opfmethod": ACCESS_METHODS[method].oid, "opfname": name}


def member_rows(_: CatalogView) -> Rows:
    """Yield pg_amop, for the default classes of B-trees and hashes."""
    operators = {(each.symbol, each.left): oid for oid, each in OPERATORS.items() if each.left == each.right}
    classes = [each for each in OPERATOR_CLASSES.values() if each.is_default]
    members = [(each, *strategy) for each in classes for strategy in enumerate(_STRATEGIES.get(each.method, ()), start=1)]
    for oid, (each, strategy, symbol) in enumerate(members, start=_FIRST_MEMBER_OID):
        if (operator := operators.get((symbol, each.type_oid))) is not None:
            yield {
                "oid": oid,
                "amopfamily": FAMILY_OIDS[each.method, family_name(each)],
                "amoplefttype": each.type_oid,
                "amoprighttype": each.type_oid,
                "amopstrategy": strategy,
                "amoppurpose": "s",
                "amopopr": operator,
                "amopmethod": ACCESS_METHODS[each.method].oid,
            }


def operator_class_rows(_: CatalogView) -> Rows:
    """Yield pg_opclass."""
    for found in OPERATOR_CLASSES.values():
        place: Fields = {"opcmethod": ACCESS_METHODS[found.method].oid, "opcnamespace": PG_CATALOG_OID, "opcowner": ROOT_OID}
        place["opcfamily"] = FAMILY_OIDS[found.method, family_name(found)]
        yield place | {"oid": found.oid, "opcname": found.name, "opcintype": found.type_oid, "opcdefault": found.is_default}
