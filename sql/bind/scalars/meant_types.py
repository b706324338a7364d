"""Values that are TEXT in dsdb but have another type in PostgreSQL, their *meant type*: pg_typeof() is a REGTYPE, client_addr an INET.

Released versions give these as TEXT, so they stay TEXT.  They convert to the meant type only where a text does not fit:

    pg_typeof(1) = 'integer'             two texts
    pg_typeof(1) = 'int4'::regtype       two oids
    host(client_addr)                    host(client_addr::inet)

Likewise N'…' is a CHAR, which released versions took for a literal without a type.  It is untyped where a text does not fit.
"""

from collections.abc import Sequence

from dsdb.sql.catalog.virtual.pg_catalog import CATALOG_TABLES
from dsdb.sql.functions.casts import CastContext, cast_context
from dsdb.sql.ir.scalars import Parameter, Scalar, case_of, cast_of, constant, constant_of, is_constant, null_test
from dsdb.sql.rows.result_columns import Origin, origins_of
from dsdb.sql.types.builtin.networks import INET
from dsdb.sql.types.sql_type import REGTYPE, UNKNOWN, SqlType

MEANT_COLUMNS: dict[Origin | None, SqlType] = {
    origin: INET
    for table in (CATALOG_TABLES["pg_stat_activity"], CATALOG_TABLES["pg_stat_replication"])
    for column, origin in zip(table.columns, origins_of(table))
    if column.name == "client_addr"
}


def is_meant_for(node: Scalar, target: SqlType, context: CastContext = CastContext.IMPLICIT) -> bool:
    """Tell whether a node's meant type converts to a target that is no text."""
    meant = node.meant_type
    if meant is None or not node.type.is_text or target.is_text:
        return False
    if meant == UNKNOWN:
        return is_constant(node)
    return (needed := cast_context(meant, target)) is not None and needed <= context


def as_meant(node: Scalar) -> Scalar:
    """Convert a node to its meant type, if it has one."""
    meant = node.meant_type
    if meant is None or not node.type.is_text:
        return node
    if meant == UNKNOWN:
        return constant(constant_of(node), UNKNOWN, position=node.position) if is_constant(node) else node
    if (oid := node.named_oid) is not None:
        # Keep the call, because an aggregate in it changes the number of rows.
        return case_of([(null_test(node), constant(None, REGTYPE))], constant(oid, REGTYPE), REGTYPE, nullable=False)
    return cast_of(node, meant, explicit=True)


def beside_meant(nodes: Sequence[Scalar]) -> Sequence[Scalar]:
    """Convert operands to their meant type, if that has an implicit cast from or to another operand, or its items."""
    meant = next(filter(None, [node.meant_type for node in nodes]), None)
    if meant is None:
        return nodes
    # A client's parameter of type INET can stand for its text, so it is compared as one.
    types = [node.type.element or node.type for node in nodes if not (meant == INET and isinstance(node, Parameter))]
    if meant == UNKNOWN:
        return list(map(as_meant, nodes)) if any(not each.is_text and each != UNKNOWN for each in types) else nodes
    contexts = [(cast_context(meant, each), cast_context(each, meant)) for each in types if not each.is_text and each != UNKNOWN]
    return list(map(as_meant, nodes)) if any(CastContext.IMPLICIT in pair for pair in contexts) else nodes
