"""Builds the descriptor of a table without a database."""

from __future__ import annotations

from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.types.sql_type import INT


def table_of(names: str) -> TableDescriptor:
    columns = tuple(ColumnDescriptor(column_id=at, name=name, type=INT, nullable=at > 1) for at, name in enumerate(names, start=1))
    return TableDescriptor(
        table_id=7,
        database_id=1,
        name="t",
        version=1,
        columns=columns,
        primary=IndexDescriptor(index_id=1, name="t_pkey", columns=(IndexColumn(1),)),
        next_column_id=len(names) + 1,
        next_index_id=2,
    )
