"""dsdb_leaseholder(table, value, …): the node that serves the rows whose key begins with some values.

    texts ─▶ values of the key's first columns ─▶ partitions ─▶ buckets ─▶ spans ─▶ `ClusterView.leaseholder`

Invariants:
- No row is read, so the answer does not tell whether a tenant exists, and any right on the table is enough.
"""

from collections.abc import Mapping, Sequence
from itertools import takewhile

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.catalog.object_ids import descriptor_id
from dsdb.sql.catalog.rights import denied
from dsdb.sql.errors import InvalidParameterError, NullNotAllowedError, WrongObjectTypeError
from dsdb.sql.functions.formats import text_parser, text_printer
from dsdb.sql.functions.sessions.effects import LEASEHOLDER_FIELDS
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.partitions.levels import Limits
from dsdb.sql.table.partitions.tree import PartitionTree, partition_tree
from dsdb.sql.table.table_rows import out_of_range, rows_of
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.sql_type import row_of
from dsdb.storage.datum import Datum
from dsdb.storage.errors import ValueRangeError
from dsdb.storage.keys import Span

_ROW = row_of(list(LEASEHOLDER_FIELDS), LEASEHOLDER_FIELDS.values())


async def find_leaseholder(execution: Execution, oid: int | None, *texts: str | None) -> str:
    """Return the text of the function's row.  Raises SqlErrors and PortError."""
    given = [text for text in texts if text is not None]
    if oid is None or len(given) < len(texts):
        raise NullNotAllowedError("dsdb_leaseholder() takes no NULL")
    table = _usable_table(execution, oid)
    tree = partition_tree(table, execution.catalog)
    columns = _key_columns(table) if tree is None else tree.memo(_shared_key_columns)
    if len(given) > len(columns):
        key = f"has the key ({', '.join(column.name for column in columns)})" if columns else "has no primary key"
        raise InvalidParameterError(f'dsdb_leaseholder() got {counted(len(given), "value")}, but table "{table.name}" {key}')
    values = {column.name: text_parser(column.type)(text) for column, text in zip(columns, given)}
    leaves = [table] if tree is None else _partitions(tree, values)
    found = await execution.services.cluster.leaseholder([span for leaf in leaves for span in _spans(leaf, values)])
    return text_printer(_ROW)(found)


def _usable_table(execution: Execution, oid: int) -> TableDescriptor:
    table, access = execution.catalog.table_by_id(descriptor_id(oid)), execution.access
    if table is None or table.is_view or table.database_id != current_database(execution.catalog, execution.session).database_id:
        hint = "Name a table of this database, not a view, an index, a sequence or a system table."
        raise WrongObjectTypeError("the first argument of dsdb_leaseholder() is not a stored table", hint=hint)
    access.check_schema(table)
    if not any(access.rights(table, column.column_id) for column in table.columns):
        raise denied(table)
    return table


def _key_columns(table: TableDescriptor) -> list[ColumnDescriptor]:
    return [column for column in rows_of(table).key_columns() if not column.hidden]


def _shared_key_columns(tree: PartitionTree) -> list[ColumnDescriptor]:
    """Return the primary key that all partitions have, or else the columns of the partition keys."""
    keys = {tuple(column.name for column in _key_columns(leaf)) for leaf in tree.leaves}
    shared = keys.pop() if len(keys) == 1 else ()
    by_name = {column.name: column for column in tree.table.columns}
    return [by_name[name] for name in shared or [operand.text for operand in tree.operands if operand.is_column]]


def _partitions(tree: PartitionTree, values: Mapping[str, Datum]) -> Sequence[TableDescriptor]:
    limits = {at: Limits([values[each.text]]) for at, each in enumerate(tree.operands) if each.is_column and each.text in values}
    if not (leaves := tree.matching(limits)):
        raise InvalidParameterError(f'table "{tree.table.name}" has no partition{" for these values" if values else ""}')
    return leaves


def _spans(table: TableDescriptor, values: Mapping[str, Datum]) -> list[Span]:
    rows = rows_of(table)
    prefix = [values[name] for name in takewhile(values.__contains__, [column.name for column in _key_columns(table)])]
    try:
        return [rows.key_codec.span_of_prefix(prefix, start) for start in rows.starts(prefix)] if prefix else [rows.span]
    except ValueRangeError as error:
        raise out_of_range(f'a value of the key of table "{table.name}"', error) from error
