"""Binds the system columns of users' tables, as expressions over other columns.

    ctid        ROW_ID(key)                  equal for all versions of a row, and different for all rows
    xmin        ROW_VERSION(table, key)      see `dsdb.sql.session.commands.row_versions`
    xmax        CASE of the action           in RETURNING of an INSERT: 0 for a new row, 1 for one that ON CONFLICT has updated
    tableoid    a constant                   for a partitioned table, the partition that the row's values lead to

Invariants:
- A user's column with one of these names hides the system column.
- No stored definition has a system column.
"""

from dsdb.sql.bind.scalars.binder import TableRow
from dsdb.sql.bind.scalars.coerce import coerce
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.row_ids import BEYOND_BLOCK, KEY_PART, KEY_PARTS, ROW_ID, WHOLE_INTEGER, is_integer_key
from dsdb.sql.functions.sessions.catalog_functions import PARTITION_OID
from dsdb.sql.ir.properties import has_volatile
from dsdb.sql.ir.relational import SubQuery, SubQueryKind, quantified, sub_query
from dsdb.sql.ir.rewriting import has_query
from dsdb.sql.ir.scalars import (
    And,
    Call,
    ColumnRef,
    Comparator,
    Comparison,
    InList,
    Scalar,
    call_by_key,
    call_of,
    case_of,
    column,
    comparator_of,
    comparison,
    connected,
    constant,
    in_list,
    null_test,
    session_number,
    type_of,
)
from dsdb.sql.types.builtin.integers import XID, XID_MODULUS
from dsdb.sql.types.builtin.tid import TID
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, OID, TEXT, array_of

SYSTEM_COLUMNS = frozenset({"ctid", "xmin", "xmax", "cmin", "cmax", "tableoid"})


def bind_system_column(name: str, row: TableRow, position: int | None) -> Scalar:
    """Bind one of SYSTEM_COLUMNS.  Raises FeatureNotSupportedError."""
    if current_notes() is not None:
        raise FeatureNotSupportedError(f'system column "{name}" is not supported in a stored definition', position=position)
    key = [column(each.duckdb_name, each.type, nullable=each.nullable, position=position) for each in row.key]
    if name == "ctid" and row.leaf_keys:
        return _row_id_in_leaf(row, position)
    if name == "tableoid" and row.is_parent:
        return key[0]
    if row.operands is not None and name not in ("ctid", "tableoid"):
        kind, holder = ("table with children", "row's table with ONLY") if row.is_parent else ("partitioned table", "partition")
        message = f'system column "{name}" is not supported for a {kind}'
        raise FeatureNotSupportedError(message, hint=f"Name the {holder}, or count versions in a column of your own.", position=position)
    if name == "ctid":
        return call_by_key(ROW_ID, key, TID, nullable=key[0].is_nullable)
    if name == "tableoid":
        oid: Scalar = constant(object_oid(row.table_id), OID)
        if row.operands is not None:
            arguments = [constant(row.table_id, BIGINT), *row.operands, session_number()]
            oid = call_by_key(PARTITION_OID, arguments, OID, nullable=False)
        return case_of([(null_test(key[0]), constant(None, OID))], oid, OID) if key[0].is_nullable else oid
    if name == "xmin":
        return make_call(f"{row.returned}_ROW_VERSION" if row.returned else "ROW_VERSION", [constant(row.table_id, BIGINT), *key], position)
    if name == "xmax" and row.action is not None:
        is_new = comparison(Comparator.EQ, column(row.action.duckdb_name, TEXT, nullable=False), constant("INSERT", TEXT))
        return case_of([(is_new, constant(0, BIGINT))], constant(1, BIGINT), BIGINT, nullable=False)
    where = " outside the RETURNING of an INSERT" if name == "xmax" else ""
    raise FeatureNotSupportedError(f'system column "{name}" is not supported{where}', position=position)


def is_row_version(value: Scalar) -> bool:
    """Tell whether a value is an xmin, in either of its types."""
    return value.type == XID or (isinstance(value, Call) and value.overload.name.endswith("ROW_VERSION"))


def compared_version(value: Scalar) -> Scalar:
    """Return the part of an xid that decides its equality."""
    return make_call("%", [coerce(value, BIGINT), constant(XID_MODULUS, BIGINT)], None)


def _row_id_in_leaf(row: TableRow, position: int | None) -> Scalar:
    """Bind the ctid that a row has in its partition or child table.  As in PostgreSQL, those of different tables may be equal."""
    oid, branches = bind_system_column("tableoid", row, position), list[tuple[Scalar, Scalar]]()
    for parts, ids in row.leaf_keys:
        key = [column(each.duckdb_name, each.type, nullable=True, position=position) for each in parts]
        branches.append((in_list(oid, [constant(object_oid(each), OID) for each in ids]), call_by_key(ROW_ID, key, TID, nullable=True)))
    return case_of(branches[1:], branches[0][1], TID) if branches[1:] else branches[0][1]


def with_key_conditions(condition: Scalar) -> list[Scalar]:
    """Return equivalent conjuncts for a condition.  If it compares a ctid, they also constrain the primary key.

    ctid = $1                       ─▶   ctid = $1 AND a = KEY_PART($1, 0) AND b = KEY_PART($1, 1)
    ctid = ANY (ARRAY(SELECT …))    ─▶   ctid IN (SELECT …), of which the planner makes a join with an equality
    """
    is_any = call_of(condition) == "=ANY(any,anyarray)"
    is_equality = comparator_of(condition) is Comparator.EQ
    if not is_any and not is_equality and not isinstance(condition, InList):
        return [condition]
    row_id, *others = condition.operands
    if is_equality and call_of(row_id) != ROW_ID:
        row_id, others = others[0], [row_id]
    if call_of(row_id) != ROW_ID:
        return [condition]
    key, other = row_id.operands, others[0]
    if is_any and isinstance(other, SubQuery) and other.kind is SubQueryKind.ARRAY:
        return [quantified(row_id, Comparator.EQ, sub_query(SubQueryKind.ANY, other.query, TID))]
    if has_query(*others) or any(map(has_volatile, others)):
        return [condition]
    found = [condition]
    for place, part in enumerate(key):
        at, type_ = constant(WHOLE_INTEGER if is_integer_key(list(map(type_of, key))) else place, INT), part.type
        if not is_any:
            values = [call_by_key(KEY_PART, [each, at], type_, nullable=True) for each in others]
            found.append(in_list(part, values) if values[1:] else comparison(Comparator.EQ, part, values[0]))
        elif not type_.is_array:
            items = call_by_key(KEY_PARTS, [other, at], array_of(type_), nullable=True)
            found.append(make_call("=ANY", [part, items], None))
    return found


# ---- Ranges of blocks ----


_BLOCK_END = "(0,65535)"


def with_block_bounds(compared: Comparison) -> Scalar:
    """Return a bound comparison of the order of two tids, changed if one is a ctid and the other may be a tool's bound.

    Tools split a table into ranges of blocks, and each row must fall into exactly one.  They take `ctid BETWEEN '(0,0)' AND '(0,65535)'`
    for all of block 0, because PostgreSQL has no larger offset.  dsdb has larger ones (`dsdb.sql.functions.row_ids`):

    - If the key is not one integer, all offsets are larger.  A bound within PostgreSQL's offsets then never comes from a row, and all rows
      compare with it as (0,1).
    - An integer key is its own offset, so (0,65535) may be a row or the end of the block.  A query fails if it would miss rows by taking it
      for a row.
    """
    is_left = call_of(compared.operands[0]) == ROW_ID
    row, bound = compared.operands[:: 1 if is_left else -1]
    if call_of(row) != ROW_ID or call_of(bound) == ROW_ID or has_volatile(bound):
        return compared
    if not is_integer_key(list(map(type_of, row.operands))):
        first: list[Scalar] = [constant("(0,1)", TID), bound][:: 1 if is_left else -1]
        branches = [
            (null_test(row.operands[0]), constant(None, BOOL)),
            (_to_end(Comparator.LE, bound), comparison(compared.operator, *first)),
        ]
        return case_of(branches, compared, BOOL)
    # A column or a sub-query more likely has the ctid of the row 65535.
    if (compared.operator in (Comparator.LT, Comparator.LE)) != is_left or isinstance(bound, ColumnRef) or has_query(bound):
        return compared
    is_lost = connected(And, [_to_end(Comparator.EQ, bound), _to_end(Comparator.GT, row)])
    return case_of([(is_lost, call_by_key(BEYOND_BLOCK, [row], BOOL, nullable=True))], compared, BOOL)


def _to_end(operator: Comparator, value: Scalar) -> Scalar:
    return comparison(operator, value, constant(_BLOCK_END, TID))
