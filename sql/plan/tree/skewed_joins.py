"""Counts the pairs of rows that DuckDB makes where both sides of a join have a very common value.

It makes all of them even for a small LIMIT, so they raise the budget of the row executor.

Not here: the row executor's plan for such values (`fallbacks`).
"""

import math
from collections.abc import Sequence

from dsdb.sql.ir.properties import is_grouped
from dsdb.sql.ir.relational import Derived, Select, TableInput
from dsdb.sql.ir.scalars import Comparator, column_of, comparator_of, conjuncts_of
from dsdb.sql.plan.tree.implied_joins import equal_sets
from dsdb.sql.plan.tree.scans import own_read
from dsdb.sql.plan.tree.scope import Scope


def common_pairs(select: Select, scope: Scope) -> float:
    """Return how many rows the joins of a SELECT make of the most common values of their keys, where several sides have one."""
    blocks, planning = _joining_blocks(select), scope.planning
    sources = [planning.sources[item.name] for block in blocks for item in block.items if isinstance(item, TableInput)]
    tables = {name: source for source in sources if source.is_stored and source.tree is None for name in source.positions}
    pairs = 0.0
    for names in _equal_columns(blocks):
        shares = {tables[name]: share for name in sorted(names & tables.keys()) if (share := planning.common_share(name))}
        if len(shares) > 1:
            pairs += math.prod([share * own_read(source, scope).plan.estimate.rows for source, share in shares.items()])
    return pairs


def _joining_blocks(select: Select) -> list[Select]:
    """Return a SELECT, and the queries in its FROM that give a row for each row of their own joins."""
    blocks = [select]
    for block in blocks:
        queries = [item.query for item in block.items if isinstance(item, Derived) and isinstance(item.query, Select)]
        blocks += [each for each in queries if not (each.is_distinct or each.counts or is_grouped(each))]
    return blocks


def _equal_columns(blocks: Sequence[Select]) -> list[set[str]]:
    """Return the sets of columns that conditions and outputs make equal."""
    conditions = [each for block in blocks for clause in (block.where, *[join.on for join in block.joins]) for each in conjuncts_of(clause)]
    links = [[*map(column_of, each.operands)] for each in conditions if comparator_of(each) is Comparator.EQ]
    links += [[name, column_of(value)] for block in blocks[1:] for name, value in block.outputs]
    return equal_sets([{one, other} for one, other in links if one is not None and other is not None])
