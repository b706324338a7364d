"""Finds the queries that can be answered from the first rows of a client's table, before the rest has arrived.

    SELECT upper(s) FROM 'big.parquet' JOIN t USING (id) WHERE x > 0.5 LIMIT 5

Such a query is *monotone*: more rows of the table only add to its rows.  So once it reaches its LIMIT, the rest cannot change the answer.

Invariants:
- The query has no effects and no volatile calls, because it may run several times.

Not here: these runs (`dsdb.session.native.connection`), and the limits that the client sees itself (`dsdb.sql.parse.table_reads`).
"""

from collections.abc import Sequence

from dsdb.sql.bind.statements.text_cache import exact
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.ir.properties import is_grouped, window_calls
from dsdb.sql.ir.relational import Block, Derived, Relational, Select, TableInput
from dsdb.sql.parse.parser import ParsedStatement
from dsdb.sql.parse.table_reads import limit_of
from dsdb.sql.rows.client_tables import is_given
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.statements.planning import make_plan


def early_limit(session: SessionState, statement: ParsedStatement, parameters: Sequence[Parameter], catalog: Catalog) -> int | None:
    """Return the LIMIT of a query that is monotone in the last of its client's tables; None for other statements."""
    statement = exact(statement)
    limit = limit_of(statement, [each.value for each in parameters])
    if limit is None or statement.as_of:
        return None
    try:
        made = make_plan(session, statement, parameters, catalog)
    except SqlError:
        return None  # the run reports it
    if not made.is_plain_read or not isinstance(made.plan, QueryPlan) or made.plan.query.effects.has_volatile:
        return None
    query, last = made.plan.query, len(session.given_tables) - 1
    uses = [source.input_name for source in query.sources if is_given(source.table) and source.table.table_id == last]
    return limit if len(uses) == 1 and _is_monotone(query.tree, uses[0], is_top=True) else None


def _is_monotone(node: Relational, name: str, *, is_top: bool = False) -> bool:
    """Tell whether a node reads an input only through filters, projections, and joins that do not extend it with NULLs."""
    if isinstance(node, Derived):
        return _is_monotone(node.query, name)
    if not isinstance(node, Block):
        return isinstance(node, TableInput) and node.name == name
    if isinstance(node, Select) and (node.order or is_grouped(node) or window_calls(*node.results) or (node.counts and not is_top)):
        return False
    is_found = node.first is not None and _is_monotone(node.first, name)
    for item, side, _ in node.joins:
        is_found = not side.extends_left if is_found else not side.extends_right and _is_monotone(item, name)
    return is_found
