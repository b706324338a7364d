"""An index as a table: its rows are the entries, and its primary key is the index's.

    table t (id PRIMARY KEY, a, b, c)      CREATE INDEX i ON t (a) INCLUDE (c)      columns a, id, c; key (a, id)
                                           CREATE UNIQUE INDEX u ON t (a)           columns a, id; key (a), or (a, id) if a is NULL
                                           CREATE INDEX g ON t USING gin (b)        columns entry, id; key (entry, id)

So whatever reads, writes, folds or compares tables does the same with indexes.

Invariants:
- Columns keep their ids, so conditions and statistics of the table's columns fit those of the index.
- An entry contains the primary key of its row.
- The columns of an index never change: a change of their types that changes the stored bytes makes a new index.
"""

from collections.abc import Sequence
from itertools import repeat

import msgspec

from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.options.access_methods import ACCESS_METHODS
from dsdb.sql.catalog.table_caches import table_cache
from dsdb.sql.table.table_rows import VERSIONS_KEPT, TableRows
from dsdb.sql.types.collation import DEFAULT_NAME
from dsdb.sql.types.sql_type import BYTEA, UUID
from dsdb.storage.datum import Kind

_ENTRY = ColumnDescriptor(column_id=0, name="entry", type=UUID, nullable=False)
"""The first column of an inverted index, which has 16 bytes (`inverted.stored_entries`).  No column of a table has its id."""
_PLACE = ColumnDescriptor(column_id=1 << 30, name="place", type=BYTEA, nullable=False)
"""The second column in the index of an EXCLUDE constraint (`exclusion.rule`), with an id that no table reaches."""
_KEY_BYTES = {Kind.INT: 9, Kind.TIMESTAMP: 9, Kind.DATE: 5, Kind.UUID: 17}
"""Size of a value in a key, with the byte that tells it from NULL."""
_TABLES_MAX = 4096
"""Table versions in the cache."""
_made: dict[tuple[int, int], tuple[TableDescriptor, dict[int, TableDescriptor]]] = table_cache(lambda made: made[0])
"""(table id, version modulo VERSIONS_KEPT) → the table, and the tables of its indexes by index id."""


def index_table(table: TableDescriptor, index: IndexDescriptor) -> TableDescriptor:
    """Return a secondary index as a table."""
    identity = (table.table_id, table.version % VERSIONS_KEPT)
    found = _made.get(identity)
    # A process may hold several catalogues (tests, embedded nodes), which use the same ids for different tables.
    if found is None or (found[0] is not table and found[0] != table):
        if len(_made) >= _TABLES_MAX:
            _made.clear()
        found = _made[identity] = (table, {})
    return found[1].get(index.index_id) or found[1].setdefault(index.index_id, _made_table(table, index))


def is_inverted(index: IndexDescriptor) -> bool:
    """Tell whether a row can have several entries in an index."""
    return bool(index.method) and (ACCESS_METHODS[index.method].is_inverted or bool(index.exclusion))


def row_key_bytes(rows: TableRows, entries: TableRows, row_key: Sequence[int]) -> int:
    """Return how many of the last bytes of each entry's key are the columns of its row's key; 0 if that is not certain.

    row_key: the positions of these columns in an entry.
    """
    columns = rows.key_codec.columns
    if rows.buckets or entries.table.primary.null_suffix:
        return 0
    is_last = [*entries.key_positions[-len(columns) :]] == [*row_key] and entries.key_codec.columns[-len(columns) :] == columns
    return sum([_KEY_BYTES[each.kind] for each in columns]) if is_last and all(each.kind in _KEY_BYTES for each in columns) else 0


def _made_table(table: TableDescriptor, index: IndexDescriptor) -> TableDescriptor:
    if is_inverted(index):
        first = (_ENTRY, _PLACE) if index.exclusion else (_ENTRY,)
        index = msgspec.structs.replace(index, columns=tuple([IndexColumn(each.column_id) for each in first]), stored=())
    known = {column.column_id: column for column in (_ENTRY, _PLACE, *table.columns, *expression_columns(index))}
    for column_id in _by_code_point(index):
        known[column_id] = msgspec.structs.replace(known[column_id], type=known[column_id].type.unkeyed)
    named = {part.column_id for part in index.columns}
    row_key = tuple(part for part in table.primary.columns if part.column_id not in named)
    is_suffixed = index.unique and index.nulls_distinct and any(known[part.column_id].nullable for part in index.columns)
    ids = dict.fromkeys([*(part.column_id for part in (*index.columns, *table.primary.columns)), *index.stored])
    primary = msgspec.structs.replace(
        index,
        columns=index.columns if index.unique else (*index.columns, *row_key),
        null_suffix=row_key if is_suffixed else (),
        rows_id=table.primary.index_id,
        hashed=len(index.columns),
    )
    columns = [msgspec.structs.replace(known[column_id], initial=None, default=None, identity=None, generated=None) for column_id in ids]
    return TableDescriptor(
        table_id=table.table_id,
        database_id=table.database_id,
        name=table.name,
        version=table.version,
        columns=tuple(columns),
        primary=primary,
        next_column_id=table.next_column_id,
        next_index_id=table.next_index_id,
        estimated_rows=table.estimated_rows,
        schema_id=table.schema_id,
    )


def _by_code_point(index: IndexDescriptor) -> list[int]:
    """Return the ids of the columns that an index does not keep in the order of its database: those for patterns, or with COLLATE "C"."""
    parts = zip(index.columns, index.operator_classes or repeat(""), index.collations or repeat(""))
    return [part.column_id for part, name, collation in parts if name.endswith("_pattern_ops") or collation not in ("", DEFAULT_NAME)]


def expression_columns(index: IndexDescriptor) -> Sequence[ColumnDescriptor]:
    """Return the columns that hold the values of an index's expressions, named by their texts."""
    return [ColumnDescriptor(column_id=found.column_id, name=found.text, type=found.type) for found in index.expressions]


def index_tables(table: TableDescriptor) -> list[TableDescriptor]:
    """Return a table and all its secondary indexes as tables."""
    return [table, *(index_table(table, index) for index in table.indexes)]
