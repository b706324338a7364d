"""Makes keys and range bounds readable, with the names of their tables."""

import re
from bisect import bisect_left, bisect_right

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, TableDescriptor
from dsdb.sql.pg_catalog.redaction import HIDDEN, Viewer
from dsdb.sql.table.index_table import index_table
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.key_forms import key_text
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import key_codec
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import KEY_MAX, KEY_MIN, META_PREFIX, SYSTEM_PREFIX, TABLE_PREFIX, Span, decode_id, decode_index_prefix, table_prefix


def bound_text(key: bytes, viewer: Viewer) -> str:
    """Return a range's bound as text: `/table/t/1/42` if the catalogue has the table, else with ids and bytes."""
    catalog = viewer.catalog
    if key == KEY_MIN:
        return "/min"
    if key >= KEY_MAX:
        return "/max"
    if key in (META_PREFIX, SYSTEM_PREFIX, TABLE_PREFIX):
        return {META_PREFIX: "/meta", SYSTEM_PREFIX: "/system", TABLE_PREFIX: "/table"}[key]
    try:
        database_id, table_id, index_id, offset = decode_index_prefix(key)
    except KeyFormatError:
        return _table_bound_text(key, catalog)
    table = catalog.table_by_id(table_id)
    if len(key) > offset and not viewer.may_read(table):
        return f"/table/{table_id if table is None else table.name}/{index_id}/{HIDDEN}"
    if table is None:
        return f"/table/{database_id}/{table_id}/{index_id}/{key[offset:].hex()}".rstrip("/")
    text = f"/table/{table.name}/{index_id}"
    index = table.index(index_id)
    try:
        stored = table if index is None or index is table.primary else index_table(table, index)
        values = key_values(stored, key, offset) if len(key) > offset else []
    except KeyFormatError:
        return f"{text}/{key[offset:].hex()}"
    return "/".join([text, *values])


def event_text(what: str, viewer: Viewer) -> str:
    """Return the text of an event, with the key of a split in the form of `bound_text`."""
    split = re.match(r"range \d+: split (?:by \w+ )?at ((?:[0-9a-f]{2})+):", what)
    return what if split is None else what[: split.start(1)] + bound_text(bytes.fromhex(split[1]), viewer) + what[split.end(1) :]


def _table_bound_text(key: bytes, catalog: Catalog) -> str:
    """Return a bound without an index as text: `/table/t`, or its bytes."""
    try:
        database_id, offset = decode_id(key, len(TABLE_PREFIX))
        table_id, offset = decode_id(key, offset)
    except KeyFormatError:
        return f"/{key.hex()}"
    if offset < len(key) or not key.startswith(TABLE_PREFIX):
        return f"/{key.hex()}"
    table = catalog.table_by_id(table_id)
    return f"/table/{database_id}/{table_id}" if table is None else f"/table/{table.name}"


def key_values(table: TableDescriptor, key: bytes, offset: int) -> list[str]:
    """Return the values of a key, or of its first columns, as texts.  Raises KeyFormatError."""
    rows = rows_of(table)
    values: list[Datum] = []
    offset += rows.buckets is not None
    for part in rows.key_codec.columns:
        if offset < len(key):
            (value,), offset = key_codec((part,)).decode_from(key, offset)
            values.append(value)
    if offset != len(key) or not values:
        raise KeyFormatError(f"key {key.hex()} does not end with a column")
    return ["null" if value is None else key_text(value, column.type) for value, column in zip(values, rows.key_columns())]


class TableNames:
    """Finds the tables of keys and spans."""

    def __init__(self, viewer: Viewer) -> None:
        catalog, self._viewer = viewer.catalog, viewer
        described = [(database, table) for database in catalog.databases() for table in catalog.tables(database.database_id)]
        described.sort(key=lambda pair: rows_of(pair[1]).span)
        self._described: list[tuple[DatabaseDescriptor, TableDescriptor]] = described
        self._starts = [rows_of(table).span.start for _, table in described]
        self._ends = [rows_of(table).span.end for _, table in described]

    def only_one(self, span: Span) -> tuple[str | None, str | None]:
        """Return the database and name of the only table with rows in a span, or else with index entries; (None, None) without one."""
        begin, end = bisect_right(self._ends, span.start), bisect_left(self._starts, span.end)
        if begin == end > 0:
            database, table = self._described[begin - 1]
            begin -= span.start.startswith(table_prefix(database.database_id, table.table_id))
        if end - begin != 1:
            return None, None
        database, table = self._described[begin]
        return database.name, table.name

    def of_row(self, key: bytes) -> tuple[str | None, str | None, str]:
        """Return database, table and key of a row, the key as in `(42)`; (None, None, its bytes) for other keys."""
        at = bisect_right(self._starts, key) - 1
        if at < 0 or key >= self._ends[at]:
            return None, None, key.hex() if self._viewer.sees_all else HIDDEN
        database, table = self._described[at]
        if not self._viewer.may_read(table):
            return database.name, table.name, HIDDEN
        try:
            text = f"({', '.join(key_values(table, key, len(rows_of(table).prefix)))})"
        except KeyFormatError:
            text = key.hex()
        return database.name, table.name, text
