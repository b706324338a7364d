"""The row types of tables and views."""

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.types.sql_type import RowFields, SqlType, TypeName


def row_type_of(table: TableDescriptor) -> SqlType:
    """Return the type of a table's rows, which has its visible columns."""
    columns = [column for column in table.columns if not column.hidden]
    names, types = tuple([column.name for column in columns]), tuple([column.type.unkeyed for column in columns])
    return SqlType(TypeName.RECORD, fields=RowFields(names, types, table.table_id, table.name, table.schema_id))
