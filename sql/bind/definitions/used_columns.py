"""The expressions in a table's descriptor (CHECK, generated columns, indexes), which name its columns by text.

Not here: binding and computing them (`dsdb.sql.bind.writes.target_table`), and the queries of views.
"""

from collections.abc import Mapping
from functools import lru_cache, partial

import msgspec

from dsdb.sql.bind.definitions.stored_texts import identifier
from dsdb.sql.bind.stored.printer import exact_text
from dsdb.sql.bind.stored.reading import own_columns
from dsdb.sql.catalog.descriptors import CheckDescriptor, IndexDescriptor, TableDescriptor
from dsdb.sql.catalog.stored.texts import StoredText, Use, with_texts
from dsdb.sql.parse.parser import parse_expression
from dsdb.sqlglot_copy import exp

_replace = msgspec.structs.replace


@lru_cache(maxsize=1_024)
def columns_in(text: str) -> frozenset[str]:
    """Return the names of the columns that an expression uses."""
    return frozenset(column.name for column in own_columns(parse_expression(text)))


def uses_column(table: TableDescriptor, index: IndexDescriptor, column_id: int) -> bool:
    """Tell whether an index needs a column: in its key, an expression, INCLUDE or WHERE."""
    if column_id in index.stored or any(part.column_id == column_id for part in index.columns):
        return True
    name = table.column_by_id(column_id).name
    texts = [found.text for found in index.expressions] + ([] if index.predicate is None else [index.predicate])
    return any(name in columns_in(text) for text in texts)


def check_uses_column(table: TableDescriptor, check: CheckDescriptor, column_id: int) -> bool:
    """Tell whether a CHECK constraint names a column."""
    return check.not_null == column_id or table.column_by_id(column_id).name in columns_in(check.expression)


def ttl_uses_column(table: TableDescriptor, column_id: int) -> bool:
    """Tell whether a table has a row TTL that names a column."""
    return table.ttl is not None and table.column_by_id(column_id).name in columns_in(table.ttl.expression)


def with_renamed_column(table: TableDescriptor, old: str, new: str) -> TableDescriptor:
    """Return a table with a column renamed, in its expressions too."""
    columns = [_replace(column, name=new) if column.name == old else column for column in table.columns]
    return with_texts(_replace(table, columns=tuple(columns)), partial(_rewritten, {old: new}))


def with_renamed_table(table: TableDescriptor, new: str) -> TableDescriptor:
    """Return a table with another name.  Released versions stored the table's name before columns, which is removed."""
    return with_texts(_replace(table, name=new), partial(_rewritten, {}))


def _rewritten(renamed: Mapping[str, str], stored: StoredText) -> str:
    if stored.use in (Use.POLICY, Use.TRIGGER, Use.RULE, Use.QUERY):
        return stored.text  # they have their columns by id
    return with_renamed_columns(stored.text, renamed)


def with_renamed_columns(text: str, renamed: Mapping[str, str]) -> str:
    """Return the stored text of an expression with new names, by old ones, for some columns."""
    tree = exp.Paren(this=parse_expression(text))
    found = [column for column in own_columns(tree) if column.table or column.name in renamed]
    for column in found:
        column.replace(exp.Column(this=identifier(renamed.get(column.name, column.name))))
    return exact_text(tree) if found else text


@lru_cache(maxsize=1_024)
def columns_in_order(text: str) -> tuple[str, ...]:
    """Return the names of the columns in an expression, in the order in which it first names them."""
    return tuple(dict.fromkeys(column.name for column in parse_expression(text).find_all(exp.Column, bfs=False)))
