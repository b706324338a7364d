"""What the catalogue says about a key: its schema, its index, and its tenant.

    key = index prefix | first column | further columns          the *tenant* of a key is the bytes of its first column

Equal values have equal bytes in all indexes, so tenants are compared without decoding them.  An index that is hashed, inverted, or
descending in its first column has no tenants, nor has one by a hidden row id.
"""

from functools import cached_property

import msgspec

from dsdb.sql.catalog.catalog import Catalog, schema_of
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.table.index_table import index_table, is_inverted
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.encoding.key_codec import PRESENT, KeyCodec, key_codec
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import decode_index_prefix, table_prefix


class IndexShape(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """The keys of one index."""

    prefix: bytes
    table_prefix: bytes
    database_id: int
    schema_id: int
    codec: KeyCodec
    columns_at: int
    """Offset of the first column in a key."""
    tenant_codec: KeyCodec | None
    """Of the first column; None if the index has no tenants."""
    tenant_names: tuple[tuple[int, int | str], ...]
    """Names of the first column: its own, those of the columns that it refers to, and its name within the schema if the key has more
    columns.  Indexes with a common name have the same tenants."""

    @property
    def domain(self) -> tuple[int, str]:
        """Only indexes of one domain can have the same tenants: their database, and the kind of their first column."""
        return self.database_id, self.codec.columns[0].kind.name

    def tenant_of(self, key: bytes) -> bytes | None:
        """Return the tenant of a key of this index; None if it has none."""
        if self.tenant_codec is None or not key.startswith(PRESENT, self.columns_at):
            return None
        try:
            return key[self.columns_at : self.tenant_codec.decode_from(key, self.columns_at)[1]]
        except KeyFormatError:
            return None

    def is_row(self, key: bytes) -> bool:
        """Say whether a key has exactly the columns of this index, so that a range may start there."""
        try:
            self.codec.decode(key, self.columns_at)
        except KeyFormatError:
            return False
        return True


class KeyShapes:
    """The shapes of keys in one version of the catalogue."""

    def __init__(self, catalog: Catalog) -> None:
        self.catalog = catalog
        self._indexes: dict[bytes, IndexShape | None] = {}
        """By prefix, as far as they were looked up."""

    def index_of(self, key: bytes) -> IndexShape | None:
        """Return the index that a key belongs to; None if there is none."""
        try:
            _, table_id, index_id, end = decode_index_prefix(key)
        except KeyFormatError:
            return None
        prefix = key[:end]
        if prefix not in self._indexes:
            table = self.catalog.table_by_id(table_id)
            index = None if table is None else table.index(index_id)
            self._indexes[prefix] = None if table is None or index is None else _shape(table, index, prefix)
        return self._indexes[prefix]

    @cached_property
    def tables(self) -> list[tuple[bytes, int]]:
        """The prefix and the schema of each table, ascending."""
        tables = [table for database in self.catalog.databases() for table in self.catalog.tables(database.database_id)]
        return sorted([(table_prefix(table.database_id, table.table_id), schema_of(table)) for table in tables])

    @cached_property
    def schema_starts(self) -> dict[int, bytes]:
        """Schema → the prefix of its first table.  This orders the schemas."""
        return {schema_id: prefix for prefix, schema_id in reversed(self.tables)}


def _shape(table: TableDescriptor, index: IndexDescriptor, prefix: bytes) -> IndexShape:
    rows = rows_of(table if index is table.primary else index_table(table, index))
    column, first = rows.key_columns()[0], rows.key_codec.columns[0]
    has_tenants = not (index.buckets or is_inverted(index) or first.descending or table.has_hidden_key(index))
    names: list[tuple[int, int | str]] = [(table.table_id, column.column_id)]
    for key in table.foreign_keys:
        names += [(key.parent_id, parent) for own, parent in zip(key.columns, key.parent_columns) if own == column.column_id]
    if len(index.columns) > 1 and index is table.primary:
        names.append((schema_of(table), column.name))
    return IndexShape(
        prefix=prefix,
        table_prefix=table_prefix(table.database_id, table.table_id),
        database_id=table.database_id,
        schema_id=schema_of(table),
        codec=rows.key_codec,
        columns_at=len(prefix) + bool(index.buckets),
        tenant_codec=key_codec((first,)) if has_tenants else None,
        tenant_names=tuple(names),
    )
