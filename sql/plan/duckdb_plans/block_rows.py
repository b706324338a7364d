"""Finds the blocks (SELECTs) whose rows come one by one from the rows of a single table, so that any part of these can be computed alone.

FROM (SELECT a + b AS c FROM t WHERE …) WHERE …
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.ir.properties import is_grouped, window_calls
from dsdb.sql.ir.relational import Block, Derived, Query, Select, TableInput, group_keys
from dsdb.sql.ir.rewriting import column_names, find_relations, has_query, relations_in
from dsdb.sql.ir.scalars import sorted_values


class BlockRows(NamedTuple):
    """The input name of a block's table, and all columns of its rows."""

    table: str
    columns: frozenset[str]


def block_rows(block: Select, by_name: Mapping[str, BaseSource]) -> BlockRows | None:
    """Read a block's FROM and WHERE.  by_name: the tables that leaves read.

    None if they hold anything but one table, conditions and columns computed row by row, or if the block refers to a query around it.
    """
    rows = None if has_query(block.where) else _read(block, by_name)
    used = column_names([block.only_rows(()), *group_keys(block.group), *sorted_values(block.order)]) if rows else set()
    return rows if rows is not None and used <= rows.columns.union(block.columns) else None


def _read(block: Block, by_name: Mapping[str, BaseSource]) -> BlockRows | None:
    if block.joins:
        return None
    if isinstance(block.first, TableInput):
        return BlockRows(block.first.name, frozenset(by_name[block.first.name].positions)) if block.first.name in by_name else None
    inner = block.first.query if isinstance(block.first, Derived) else block.first
    if not isinstance(inner, Block) or not _is_row_by_row(inner) or (rows := _read(inner, by_name)) is None:
        return None
    return rows._replace(columns=rows.columns.union([output.name for output in inner.outputs]))


def _is_row_by_row(inner: Block) -> bool:
    """Return whether a block in FROM only filters and computes; the binder makes one for expressions in GROUP BY."""
    if isinstance(inner, Select) and (not inner.is_plain or is_grouped(inner)):
        return False
    return not inner.sub_queries and not window_calls(*inner.values)


def read_once(tree: Query, sources: Sequence[BaseSource]) -> dict[str, BaseSource]:
    """Return the tables that one block of a query reads, by input name.  Copies of a sub-query may have become different blocks."""
    nodes = relations_in(tree)
    places = Counter(child for node in dict.fromkeys(nodes) for child in node.inputs())
    shared = {table.name for node, count in places.items() if count > 1 for table in find_relations(node, TableInput)}
    return {source.input_name: source for source in sources if source.input_name not in shared}
