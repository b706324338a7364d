"""Tells which keys versions up to 0.5 may have computed by a later version of Unicode than 14.

Not here: their correction (`dsdb.sql.ddl.tables.online.unicode_keys`).
"""

import re

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.code.named_types import types_within
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.text.unicode import LATER_CAPITALS, has_unassigned
from dsdb.sql.types.sql_type import SqlType

FIXED_TABLES_FORMAT = 6
"""The first format whose nodes all compute keys by Unicode 14."""
_CHANGED = re.compile(f"[{''.join(LATER_CAPITALS)}\u0295\u0363-\u036f\u0c04\u0f82\u0f83\u1dd3-\u1de6\U00011080\U00011081]")
"""The characters of Unicode 14 that later got a capital, or another class in regular expressions."""
ADDED_CAPITAL = re.compile("[\u1c89\ua7cb\ua7cc\ua7da\ua7dc\U00010d50-\U00010d65]")
"""Those of Unicode 16, which Python 3.14 lowered in keys of CITEXT."""


def has_later_characters(text: str) -> bool:
    """Tell whether later versions of Unicode may give other results for a text."""
    return not text.isascii() and (has_unassigned(text) or _CHANGED.search(text) is not None)


def key_expressions(table: TableDescriptor, catalog: Catalog) -> list[str]:
    """Return the expressions that decide on a table's index entries, stored generated columns, and partition."""
    texts = [column.generated for column in table.columns if not column.is_virtual]
    texts += [text for index in table.indexes for text in (index.predicate, *[key.text for key in index.expressions])]
    texts += [key.text for each in catalog.ancestors(table.table_id) if each.partition_key for key in each.partition_key.expressions]
    return [text for text in texts if text]


def lettered_columns(table: TableDescriptor, catalog: Catalog) -> set[str]:
    """Return the names of the columns whose keys depend on letters: those with CITEXT, and texts in inverted indexes."""
    parts = [(index, column) for index in (table.primary, *table.indexes) for column in table.columns]
    parts = [(index, column) for index, column in parts if any(part.column_id == column.column_id for part in index.columns)]
    keyed = [column for _, column in parts]
    for parent in catalog.ancestors(table.table_id):
        keyed += [column for column in parent.columns if parent.partition_key and column.column_id in parent.partition_key.columns]
    names = {column.name for index, column in parts if index.method and column.type.is_text}
    return names | {column.name for column in keyed if has_citext(column.type)}


def has_citext(type_: SqlType) -> bool:
    """Tell whether a type is CITEXT, or has it within."""
    return any((each.subtype or each).definition.extension == "citext" for each in types_within(type_))


def depends_on_letters(table: TableDescriptor, catalog: Catalog) -> bool:
    """Tell whether a table is no partition, and it or its partitions have such columns or expressions."""
    members = catalog.with_partitions(table.table_id) if table.partition_of is None else ()
    return any(key_expressions(each, catalog) or lettered_columns(each, catalog) for each in members)
