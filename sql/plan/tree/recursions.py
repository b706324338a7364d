"""Finds the recursive queries that the engine must not get.

Only a LIMIT of its readers may end a recursion.  The engine passes the rows on to a single reader in FROM, but for any other readers it
first runs the recursion to its end.  The row executor takes each step only when a reader wants more rows.
"""

from collections.abc import Iterator

from sqlglot import exp

_AROUND_ITEMS = (exp.Query, exp.From, exp.CTE, exp.With)
"""The nodes around a reader that runs once.  A sub-query in a join may be lateral."""


def needs_lazy_steps(cte: exp.CTE) -> bool:
    """Tell whether a bound query of WITH is a recursion that may have no end, and that the engine would try to finish."""
    if not isinstance(cte.this, exp.Union) or "is_endless" not in cte.this.meta:
        return False
    reads = list(_reads(cte))
    is_limited = any(node.args.get("limit") and not node.args.get("order") for path, _ in reads for node in path)
    is_streamed = all(is_only and all(isinstance(node, _AROUND_ITEMS) for node in path[1:]) for path, is_only in reads)
    return not is_streamed and (is_limited or cte.this.meta["is_endless"])


def _reads(cte: exp.Expr) -> Iterator[tuple[list[exp.Expr], bool]]:
    """Yield for each reader of a query of WITH the nodes around it, and whether it is the only one.  Follow readers that are in WITH."""
    holder = cte.parent.parent if cte.parent else None
    assert holder is not None, "a query has the WITH"
    paths = [list(_around(table, holder)) for table in holder.find_all(exp.Table) if table.name == cte.alias]
    paths = [path for path in paths if not any(node is cte for node in path)]
    for path in paths:
        yield path, len(paths) == 1
    for other in {id(node): node for path in paths for node in path if isinstance(node, exp.CTE)}.values():
        yield from _reads(other)


def _around(node: exp.Expr, holder: exp.Expr) -> Iterator[exp.Expr]:
    while node is not holder and node.parent is not None:
        node = node.parent
        yield node
