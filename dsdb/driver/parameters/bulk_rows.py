"""Inserts many rows of Python values as one Arrow table, which takes a node a thirtieth of the time of an INSERT with VALUES.

    INSERT INTO t (a, b) VALUES (?, ?)   rows   ─▶   INSERT INTO t (a, b) SELECT r.c0, CAST(r.c1 AS date) FROM ? AS r   table

Text becomes the column's type by a cast, as a quoted literal does.

Invariants:
- The rows are stored as by the original statement.  Rows for which this is not certain are left to `executemany`.
"""

import datetime
import decimal
import uuid
from collections.abc import Iterator, Sequence
from itertools import chain
from operator import itemgetter
from typing import TYPE_CHECKING, Any

from dsdb.driver.adapt import json_text, plain_value
from dsdb.driver.statement_text import InsertText
from dsdb.errors import DatabaseError
from dsdb.sql.types.sql_type import SqlType, TypeName

if TYPE_CHECKING:
    import pyarrow as pa

ROWS_MIN = 1_000
"""Fewer rows are not worth the request for the columns' types."""
ROWS_MAX = 100_000
"""Rows of one statement, which are in memory twice."""
BYTES_MAX = 64 << 20
"""Size of one statement's table."""
_PLAIN = frozenset({bool, int, float, str, bytes, decimal.Decimal, datetime.date, datetime.datetime, datetime.time, datetime.timedelta})
"""Types that Arrow stores as the driver sends them."""
_ITEMS = frozenset({bool, int, float, str})
"""Types of the items of lists for which the same is true."""


def table_of(rows: Sequence[Sequence[Any]]) -> "pa.Table | None":
    """Return rows as an Arrow table, or None if a column has values of different or unusual types."""
    import pyarrow as pa

    columns = {}
    # A column at a time: `zip(*rows)` makes an iterator for each row, which takes three times as long.
    for at in range(len(rows[0])):
        try:
            array = _array_of(list(map(itemgetter(at), rows)))
        except pa.ArrowException, DatabaseError, OverflowError, ValueError:
            return None
        if array is None:
            return None
        columns[f"c{at}"] = array
    return pa.table(columns)


def _array_of(values: list[Any]) -> "pa.Array | None":
    import pyarrow as pa

    types = set(map(type, values)) - {type(None)}
    if not types <= _PLAIN:
        values = [plain_value(value) for value in values]
        types = set(map(type, values)) - {type(None)}
    if len(types) > 1:
        return None
    kind = next(iter(types), type(None))
    if kind is uuid.UUID:
        return pa.array([value and value.bytes for value in values], pa.binary(16))
    if kind is dict:
        texts = [None if value is None else json_text(value) for value in values]
        return pa.ExtensionArray.from_storage(pa.json_(), pa.array(texts, pa.string()))
    if kind in (list, tuple):
        found = set(map(type, chain.from_iterable(filter(None, values)))) - {type(None)}
        return pa.array(values) if len(found) == 1 and found <= _ITEMS else None
    if kind in (datetime.datetime, datetime.time):
        has_zone = {value.tzinfo is not None for value in values if value is not None}
        if has_zone == {True} and kind is datetime.datetime:
            return pa.array(values, pa.timestamp("us", "UTC"))
        if has_zone != {False}:
            return None
    return pa.array(values, from_pandas=False) if types <= _PLAIN else None


def insert_select(insert: InsertText, table: "pa.Table", types: Sequence[SqlType]) -> str | None:
    """Return the statement that inserts a table into columns of these types, or None if it would differ from the original one."""
    if len(types) != table.num_columns:
        return None
    items = [_item(*column) for column in zip(table.schema, types, insert.casts)]
    return None if None in items else insert.of_query(f"SELECT {', '.join(filter(None, items))} FROM ? AS r")


def _item(field: "pa.Field", wanted: SqlType, cast: str) -> str | None:
    """Return the expression for a column of this type, or None if it would differ from a parameter.  cast: that of the statement."""
    import pyarrow as pa

    if pa.types.is_null(field.type):
        return f"CAST(NULL AS {wanted})"
    is_list = pa.types.is_list(field.type)
    is_text = pa.types.is_string(field.type.value_type if is_list else field.type)
    element = wanted.element if is_list and wanted.element is not None else wanted
    if element.is_bits or (field.type == pa.json_() and wanted.name is not TypeName.JSONB):
        # A cast would cut bits that are too long, and keep the order of a dictionary's names.
        return None
    if cast or not (is_text or field.type == pa.json_()) or element.is_text:
        return f"r.{field.name}{cast}"
    return f"CAST(r.{field.name} AS {wanted})"


def parts(table: "pa.Table") -> "Iterator[pa.Table]":
    """Yield the table in parts of about BYTES_MAX."""
    count = table.nbytes // BYTES_MAX + 1
    rows = -(-table.num_rows // count)
    for start in range(0, table.num_rows, rows):
        yield table.slice(start, rows)
