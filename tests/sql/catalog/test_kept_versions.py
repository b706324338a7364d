"""A node keeps only a few compiled versions of a table, however often the table is altered."""

import msgspec
import pytest

from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.table import index_table, table_rows
from dsdb.sql.types.sql_type import BYTEA

TABLE = TableDescriptor(
    table_id=100,
    database_id=1,
    name="t",
    version=1,
    columns=(ColumnDescriptor(column_id=1, name="id", type=BYTEA, nullable=False),),
    primary=IndexDescriptor(index_id=1, name="t_pkey", columns=(IndexColumn(1),), unique=True),
    next_column_id=2,
    next_index_id=2,
)


def test_later_versions_replace_earlier_ones_with_their_indexes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(table_rows, "_compiled", {})
    monkeypatch.setattr(index_table, "_made", {})
    for version in [*range(2, 100), 2]:
        index = msgspec.structs.replace(TABLE.primary, index_id=version, name="i")
        table = msgspec.structs.replace(TABLE, version=version, indexes=(index,))
        assert table_rows.rows_of(table).table is table
        assert index_table.index_table(table, index).version == version
    assert len(table_rows._compiled) == sum(len(made) for _, made in index_table._made.values()) == table_rows.VERSIONS_KEPT
