"""Binds the system columns of users' tables, as expressions over other columns.

    ctid        ROW_ID(key)                  equal for all versions of a row, and different for all rows
    xmin        ROW_VERSION(table, key)      the timestamp at which the row's version was committed
    xmax        CASE of the action           in RETURNING of an INSERT: 0 for a new row, 1 for one that ON CONFLICT has updated
    tableoid    a constant                   for a partitioned table, the partition that the row's values lead to

Invariants:
- A column that a user has given one of these names comes first.
- No stored definition has a system column.
"""

from sqlglot import exp

from dsdb.sql.bind.bound import (
    arguments_of,
    call_by_key,
    call_of,
    case_of,
    column,
    constant,
    mark,
    null_test,
    nullable_of,
    session_number,
    type_of,
)
from dsdb.sql.bind.relational import Quantified, SubQuery, SubQueryKind
from dsdb.sql.bind.rewriting import has_query, has_volatile
from dsdb.sql.bind.scalars.binder import TableRow
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.stored.notes import current_notes
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.row_ids import KEY_PART, KEY_PARTS, ROW_ID, WHOLE_INTEGER, is_integer_key
from dsdb.sql.functions.sessions.catalog_functions import PARTITION_OID
from dsdb.sql.parse.trees import copy_of
from dsdb.sql.types.builtin.tid import TID
from dsdb.sql.types.sql_type import BIGINT, BOOL, INT, OID, TEXT, array_of

SYSTEM_COLUMNS = frozenset({"ctid", "xmin", "xmax", "cmin", "cmax", "tableoid"})
VERSION_HINT = "A row gets its xmin at the commit. Read it afterwards, or count versions in a column of your own."


def bind_system_column(name: str, row: TableRow, position: int | None) -> exp.Expr:
    """Bind one of SYSTEM_COLUMNS.  Raises FeatureNotSupportedError."""
    if current_notes() is not None:
        raise FeatureNotSupportedError(f'system column "{name}" is not supported in a stored definition', position=position)
    key = [column(each.engine_name, each.type, nullable=each.nullable, position=position) for each in row.key]
    if row.operands is not None and name != "tableoid":
        hint = "Name the partition, or use the primary key."
        raise FeatureNotSupportedError(f'system column "{name}" is not supported for a partitioned table', hint=hint, position=position)
    if name == "ctid":
        return call_by_key(ROW_ID, key, TID, nullable=nullable_of(key[0]))
    if name == "tableoid":
        oid = constant(object_oid(row.table_id), OID)
        if row.operands is not None:
            arguments = [constant(row.table_id, BIGINT), *map(copy_of, row.operands), session_number()]
            oid = call_by_key(PARTITION_OID, arguments, OID, nullable=False)
        return case_of([(null_test(key[0]), constant(None, OID))], oid, OID) if nullable_of(key[0]) else oid
    if name == "xmin":
        if row.is_returned:
            raise FeatureNotSupportedError('system column "xmin" is not supported in RETURNING', hint=VERSION_HINT, position=position)
        return make_call("ROW_VERSION", [constant(row.table_id, BIGINT), *key], position)
    if name == "xmax" and row.action is not None:
        is_new = mark(exp.EQ(this=column(row.action.engine_name, TEXT, nullable=False), expression=constant("INSERT", TEXT)), BOOL)
        return case_of([(is_new, constant(0, BIGINT))], constant(1, BIGINT), BIGINT, nullable=False)
    where = " outside the RETURNING of an INSERT" if name == "xmax" else ""
    raise FeatureNotSupportedError(f'system column "{name}" is not supported{where}', position=position)


def with_key_conditions(condition: exp.Expr) -> list[exp.Expr]:
    """Return conjuncts that the same rows satisfy as a bound one, and that can find rows by their keys if it compares a ctid.

    ctid = $1                       ─▶   ctid = $1 AND a = KEY_PART($1, 0) AND b = KEY_PART($1, 1)
    ctid = ANY (ARRAY(SELECT …))    ─▶   ctid IN (SELECT …), of which the planner makes a join with an equality
    """
    is_any = call_of(condition) == "=ANY(any,anyarray)"
    if not is_any and not isinstance(condition, exp.EQ | exp.In):
        return [condition]
    row_id, *others = arguments_of(condition)
    if isinstance(condition, exp.EQ) and call_of(row_id) != ROW_ID:
        row_id, others = others[0], [row_id]
    if call_of(row_id) != ROW_ID:
        return [condition]
    key, other = arguments_of(row_id), others[0]
    if is_any and isinstance(other, SubQuery) and other.kind is SubQueryKind.ARRAY:
        return [Quantified.of(copy_of(row_id), exp.EQ, SubQuery.of(SubQueryKind.ANY, other.query, TID))]
    if has_query(*others) or any(map(has_volatile, others)):
        return [condition]
    found = [condition]
    for place, part in enumerate(key):
        at, type_ = constant(WHOLE_INTEGER if is_integer_key(list(map(type_of, key))) else place, INT), type_of(part)
        if not is_any:
            values = [call_by_key(KEY_PART, [copy_of(each), copy_of(at)], type_, nullable=True) for each in others]
            test = exp.In(this=copy_of(part), expressions=values) if values[1:] else exp.EQ(this=copy_of(part), expression=values[0])
            found.append(mark(test, BOOL))
        elif not type_.is_array:
            items = call_by_key(KEY_PARTS, [copy_of(other), at], array_of(type_), nullable=True)
            found.append(make_call("=ANY", [copy_of(part), items], None))
    return found
