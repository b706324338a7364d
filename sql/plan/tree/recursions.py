"""Finds the recursive queries that the engine must not get.

Only a LIMIT of its readers may end a recursion.  The engine passes the rows on to a single reader in FROM, but for any other readers it
first runs the recursion to its end.  The row executor takes each step only when a reader wants more rows.
"""

import itertools
from collections.abc import Iterator

from dsdb.sql.ir.relational import Block, CommonTable, CteReference, Modify, Relational, Select


def needs_lazy_steps(cte: CommonTable, holder: Relational) -> bool:
    """Tell whether a query of WITH is a recursion that may have no end, and that the engine would try to finish.  holder: has the WITH."""
    if cte.recursion is None:
        return False
    reads = list(_reads(cte, holder))
    is_limited = any(isinstance(node, Select) and node.limit and not node.order for path, _ in reads for node in path)
    is_streamed = all(is_only and all(map(_runs_once, path, path[1:])) for path, is_only in reads)
    return not is_streamed and (is_limited or cte.recursion.is_endless)


def _runs_once(parent: Relational, child: Relational) -> bool:
    """Tell whether the engine runs a node once for its parent.  A query in a join may be lateral."""
    if isinstance(parent, Block) and any(child is join.item for join in parent.joins):
        return False
    return not isinstance(parent, Modify) and child in parent.inputs()


def _reads(cte: CommonTable, holder: Relational) -> Iterator[tuple[list[Relational], bool]]:
    """Yield for each reader of a query of WITH the nodes around it, and whether it is the only one.  Follow readers that are in WITH."""
    paths = list(_paths(cte, [holder]))
    for path in paths:
        yield path, len(paths) == 1
    for other, above in {
        node: above for path in paths for above, node in itertools.pairwise(path) if isinstance(node, CommonTable)
    }.items():
        yield from _reads(other, above)


def _paths(cte: CommonTable, path: list[Relational]) -> Iterator[list[Relational]]:
    """Continue a path down to each block that reads a query of WITH, except its own step."""
    for child in path[-1].children:
        if isinstance(child, CteReference) and child.target == cte.name:
            yield path
        elif child is not cte:
            yield from _paths(cte, [*path, child])
