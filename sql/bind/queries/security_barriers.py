"""Security barriers: only conditions that cannot raise an error may see the rows that a policy or a view hides.

    t, with a policy that has sub-queries   ─▶   (SELECT * FROM (SELECT * FROM t WHERE policy LIMIT barrier) WHERE other filters of t)

A barrier is a LIMIT that no query reaches.  DuckDB moves no condition below a LIMIT; the row executor's planner moves harmless ones.

Not here: policies without sub-queries, which stay among their table's filters (`row_security.guarded`).
"""

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.ir.properties import is_effect, is_harmless
from dsdb.sql.ir.relational import ChangeInput, Relational, Select, SubQuery, TableInput, own_nodes
from dsdb.sql.ir.rewriting import with_children, with_queries
from dsdb.sql.ir.scalars import Scalar, conjunction, conjuncts_of, constant, constant_of, is_constant
from dsdb.sql.types.sql_type import BIGINT

_ALL_ROWS = 2**61
"""A LIMIT that no query reaches, and that DuckDB accepts."""


def barrier() -> Scalar:
    """Make the LIMIT of a barrier."""
    return constant(_ALL_ROWS, BIGINT)


def is_barrier(limit: Scalar | None) -> bool:
    """Tell whether the expression of a LIMIT is a barrier."""
    return limit is not None and is_constant(limit) and constant_of(limit) == _ALL_ROWS


def lift_policy_queries(state: QueryState) -> ChangeInput:
    """Remove the conjuncts with sub-queries or awaited calls from the tables' policies, because leaf stages cannot run them.

    Return the function that puts them into a tree.
    """
    moved = {source.input_name: found for source in state.sources if (found := _take_conditions(source)) is not None}

    def lifted(node: Relational) -> Relational:
        if not isinstance(node, TableInput) or node.name not in moved:
            return with_children(node, lifted) if moved else node
        below, above = moved[node.name]
        # The tables of the sub-queries may have such policies too.
        rows = state.derived(Select(first=node, is_star=True, where=below and with_queries(below, lifted), limit=barrier()))
        return rows if above is None else state.derived(Select(first=rows, is_star=True, where=above))

    return lifted


def _take_conditions(source: BaseSource) -> tuple[Scalar | None, Scalar | None] | None:
    """Take the conditions with sub-queries from a table's policy, and the filters that must come after them; None if there are none."""
    parts = conjuncts_of(source.policy)
    at_gateway = [part for part in parts if _needs_gateway(part)]
    if not at_gateway:
        return None
    later = [condition for condition in source.filters if not is_harmless(condition)]
    source.policy = conjunction([part for part in parts if not _needs_gateway(part)])
    source.filters = list(filter(is_harmless, source.filters))
    return conjunction(at_gateway), conjunction(later)


def _needs_gateway(condition: Scalar) -> bool:
    return any(isinstance(node, SubQuery) or is_effect(node) for node in own_nodes(condition))
