"""Rows of pg_opfamily and pg_amop: the families of operator classes, and the comparisons that ordered indexes serve.

Invariants:
- A family has the least oid of its classes.
"""

from dsdb.sql.catalog.object_ids import ROOT_OID
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.options.operator_classes import OPERATOR_CLASSES, OperatorClass
from dsdb.sql.catalog.virtual.pg_catalog import PG_CATALOG
from dsdb.sql.pg_catalog.postgres.operator_names import OPERATORS
from dsdb.sql.pg_catalog.postgres.relation_rows import Fields, Rows
from dsdb.sql.pg_catalog.postgres.shown import SCHEMA_OIDS, Shown

_SHARED = {"float": "float4 float8", "integer": "int2 int4 int8", "network": "cidr inet", "text": "name varchar"}
_FAMILIES = {name: family for family, names in _SHARED.items() for name in names.split()}
"""The first word of a family's name, if that of its class is another."""
_TIMES = dict.fromkeys(("date", "timestamp", "timestamptz"), "datetime")
"""The same, except for hashes."""
_STRATEGIES = {"btree": ("<", "<=", "=", ">=", ">"), "hash": ("=",)}
_FIRST_MEMBER_OID = 14_500


def family_name(found: OperatorClass) -> str:
    """Return the name of a class's family."""
    word, _, rest = found.name.partition("_")
    is_alone = found.method == "gin" or (found.method, word) == ("brin", "name")
    families = {} if is_alone else _FAMILIES if found.method == "hash" else _FAMILIES | _TIMES
    return f"{families.get(word, word)}_{rest}"


FAMILY_OIDS = {(each.method, family_name(each)): each.oid for each in sorted(OPERATOR_CLASSES.values(), reverse=True)}
"""By access method and name."""


def family_rows(_: Shown) -> Rows:
    """Yield pg_opfamily."""
    place: Fields = {"opfnamespace": SCHEMA_OIDS[PG_CATALOG], "opfowner": ROOT_OID}
    for (method, name), oid in FAMILY_OIDS.items():
        yield place | {"oid": oid, "opfmethod": ACCESS_METHODS[method].oid, "opfname": name}


def member_rows(_: Shown) -> Rows:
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
