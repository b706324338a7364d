"""The tables that a block (one SELECT) joins, and along which of them its rows can be computed in parts.

    FROM orders CROSS JOIN (SELECT … FROM lineitem CROSS JOIN part WHERE …) LEFT JOIN notes ON …

        tables: orders, lineitem, part, notes; divisible along all but notes, the nullable side of an outer join

A block is divisible along a table if this holds: split the table's rows into any parts, join each part with all rows of the other tables,
and the results together are the rows of the block.
"""

from collections import Counter
from collections.abc import Mapping, Sequence

import msgspec

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.ir.properties import is_grouped, window_calls
from dsdb.sql.ir.relational import Block, Derived, Join, JoinSide, Query, Select, TableInput, group_keys
from dsdb.sql.ir.rewriting import column_names, find_relations, has_query, relations_in
from dsdb.sql.ir.scalars import sorted_values


class BlockRows(msgspec.Struct, frozen=True, kw_only=True):
    """The tables of a block by input name; those along which it is divisible; all columns of its rows."""

    sources: Mapping[str, BaseSource]
    divisible: frozenset[str]
    columns: frozenset[str]


def block_rows(block: Select, by_name: Mapping[str, BaseSource]) -> BlockRows | None:
    """Read a block's FROM and WHERE.  by_name: the tables that leaves read.

    None if they hold anything but joins, conditions and columns computed row by row, or if the block refers to a query around it.
    """
    found: dict[str, bool] = {}
    computed: set[str] = set()
    if has_query(block.where) or not _read(block, by_name, found, computed, is_kept=True):
        return None
    sources = {name: by_name[name] for name in found}
    columns = computed.union(*(source.positions for source in sources.values()))
    if not column_names([block.only_rows(()), *group_keys(block.group), *sorted_values(block.order)]) <= columns.union(block.columns):
        return None
    divisible = frozenset(name for name, is_kept in found.items() if is_kept)
    return BlockRows(sources=sources, divisible=divisible, columns=frozenset(columns))


def _read(block: Block, by_name: Mapping[str, BaseSource], found: dict[str, bool], computed: set[str], *, is_kept: bool) -> bool:
    """Note the tables of a block, and whether it keeps their unmatched rows; return whether all of FROM could be read."""
    if block.first is None or any(join.side.extends_left or has_query(join.on) for join in block.joins):
        return False
    for item, side, _ in (Join(block.first), *block.joins):
        is_one_kept = is_kept and side is JoinSide.INNER
        if isinstance(item, TableInput) and item.name in by_name:
            found[item.name] = is_one_kept
            continue
        inner = item.query if isinstance(item, Derived) else item
        if not isinstance(inner, Block) or not _is_row_by_row(inner) or not _read(inner, by_name, found, computed, is_kept=is_one_kept):
            return False
        computed.update(output.name for output in inner.outputs)
    return True


def _is_row_by_row(inner: Block) -> bool:
    """Return whether a block in FROM only joins, filters and computes; the binder makes one for expressions in GROUP BY."""
    if isinstance(inner, Select) and (not inner.is_plain or is_grouped(inner)):
        return False
    return not inner.sub_queries and not window_calls(*inner.values)


def read_once(tree: Query, sources: Sequence[BaseSource]) -> dict[str, BaseSource]:
    """Return the tables that one block of a query reads, by input name.  Copies of a sub-query may have become different blocks."""
    nodes = relations_in(tree)
    places = Counter(child for node in dict.fromkeys(nodes) for child in node.inputs())
    shared = {table.name for node, count in places.items() if count > 1 for table in find_relations(node, TableInput)}
    return {source.input_name: source for source in sources if source.input_name not in shared}
