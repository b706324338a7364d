"""Tells which queries DuckDB can run.  The planner gives all others to the row executor, and asks again for their parts.

    DuckDB lacks                            example
    writes, locks and calls with effects    SELECT nextval('s') FROM t FOR UPDATE
    a recursive UNION by sort keys          WITH RECURSIVE r(name) AS (SELECT 'A'::citext UNION SELECT lower(name)::citext FROM r) …
    a recursion that only a LIMIT ends      WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT * FROM t, r LIMIT 5
    an outer column in LIMIT or OFFSET      SELECT (SELECT x FROM u LIMIT 1 OFFSET t.n) FROM t
    a correlated query with a query there   SELECT (SELECT x FROM u WHERE u.k = t.k LIMIT (SELECT 1)) FROM t
    new draws for each outer row            SELECT (SELECT random() + t.k) FROM t

Invariants:
- The printer refuses nothing that `supports` accepts.

Not here: errors that depend on values, after which the row executor runs the query again (`dsdb.sql.execute.operators.duckdb_operators`).
"""

import itertools
from collections.abc import Iterator, Set

from dsdb.large_imports import deferrable_imports
from dsdb.sql.ir.properties import has_effects
from dsdb.sql.ir.relational import Block, CommonTable, CteReference, Modify, Relational, Select
from dsdb.sql.ir.rewriting import Tree, free_columns, has_query, relations_in

with deferrable_imports():
    from dsdb.sql.duckdb.rewrites import only_extends


def supports(tree: Tree, parameters: Set[str], lazy_recursions: Set[str]) -> bool:
    """Tell whether DuckDB can run a query or evaluate a scalar.

    parameters: the outer columns that it gets as constants.  lazy_recursions: the statement's queries of WITH that `needs_lazy_steps`.
    """
    rewritten: list[Relational] = []
    for node in relations_in(tree):
        if isinstance(node, Modify):
            return False
        if isinstance(node, CommonTable) and node.recursion and (node.recursion.keyed_type or node.name in lazy_recursions):
            return False
        if isinstance(node, Select):
            for join in node.joins:
                rewritten += join.item.inputs() if only_extends(join) else ()
            # DuckDB runs a sub-query once for all outer rows with equal values, which would share their draws.
            fixed: list[Tree] = [*node.counts, *(() if node in rewritten else node.runs_for)]
            if fixed and not all(parameters >= free_columns(each) for each in ([node] if has_query(*node.counts) else fixed)):
                return False
    return not has_effects(tree)


def needs_lazy_steps(cte: CommonTable, holder: Relational) -> bool:
    """Tell whether a query of WITH is a recursion that may have no end, and that DuckDB would try to finish.  holder: has the WITH.

    DuckDB streams the rows to a single reader in FROM, but for any other readers it first runs the recursion to its end.  The row
    executor takes each step only when a reader wants more rows.
    """
    if cte.recursion is None:
        return False
    reads = list(_reads(cte, holder))
    is_limited = any(isinstance(node, Select) and node.limit and not node.order for path, _ in reads for node in path)
    is_streamed = all(is_only and all(map(_runs_once, path, path[1:])) for path, is_only in reads)
    return not is_streamed and (is_limited or cte.recursion.is_endless)


def _runs_once(parent: Relational, child: Relational) -> bool:
    """Tell whether DuckDB runs a node once for its parent.  A query in a join may be lateral."""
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
