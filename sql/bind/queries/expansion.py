"""Moves the calls of set-returning functions out of expressions, into `Expansion`s.

    SELECT shop, 1 + unnest(tags) FROM sale ORDER BY id LIMIT 7
        ─▶  SELECT shop, 1 + c9 FROM (SELECT *, UNNEST(tags) AS c9 FROM (SELECT shop, tags FROM sale ORDER BY id)) LIMIT 7
                                      └─────── an expansion ───────┘

An expansion repeats each row of its FROM for the values of its calls.  These advance together, and the shorter ones end with NULLs.

Invariants:
- In a bound query, such a call is a whole output of an expansion.
- As in PostgreSQL, the calls follow aggregates and windows.  They also follow ORDER BY and DISTINCT ON, unless these need their values.

Not here: running an expansion by rows (`operators.ProjectSet`), and in the engine (`dsdb.sql.bind.query_sql`).
"""

from collections.abc import Iterable
from dataclasses import replace

from sqlglot import exp

from dsdb.sql.bind.bound import call_of, column, column_for, type_of
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.relational import Expansion, Item, Join, Output, Select, SubQuery, filler, outputs_of, own_nodes
from dsdb.sql.bind.rewriting import column_names, rewritten, rewritten_by_level
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.parse.trees import copy_of


def is_set_call(node: exp.Expr) -> bool:
    """Tell whether a bound node calls a set-returning function."""
    key = call_of(node)
    return key is not None and OVERLOADS[key].kind is FunctionKind.SET


def has_set_calls(nodes: Iterable[exp.Expr]) -> bool:
    """Tell whether some bound scalars call a set-returning function outside their sub-queries."""
    return any(map(is_set_call, own_nodes(*nodes)))


class Expansions:
    """The calls of some expressions.  A call whose arguments have others belongs to a later expansion."""

    def __init__(self, state: QueryState) -> None:
        self._state = state
        self.levels: list[dict[str, exp.Expr]] = []
        """The calls of each expansion, by the names of their columns."""

    def without_calls(self, node: exp.Expr) -> exp.Expr:
        """Return a bound scalar with columns in place of its calls.  Equal calls share one."""
        return rewritten(node, lambda part: self._column(part) if is_set_call(part) else part if isinstance(part, SubQuery) else None)

    def _column(self, node: exp.Expr) -> exp.Expr:
        call = copy_of(node)
        call.set("expressions", list(map(self.without_calls, call.expressions)))
        needed = column_names([call])
        depth = max((at + 1 for at, level in enumerate(self.levels) if not needed.isdisjoint(level)), default=0)
        if depth == len(self.levels):
            self.levels.append({})
        name = next((name for name, known in self.levels[depth].items() if is_same(known, call)), None) or self._state.engine_name()
        self.levels[depth][name] = call
        return column(name, type_of(call), nullable=True)

    def over(self, item: Item | None, joins: tuple[Join, ...] = (), *, is_outer: bool = False) -> Item:
        """Return the expansions of an item of FROM and its joins, or of one empty row."""
        for level in self.levels:
            item, joins = Expansion(outputs_of(level), item, joins, name=self._state.query_name(), is_outer=is_outer), ()
        assert item is not None, "there are calls"
        return item


def with_expansions(state: QueryState, body: Select) -> Select:
    """Split a bound SELECT without aggregates and LIMIT: its rows, their expansions, and its outputs."""
    keys = [*body.order, *body.distinct_on]
    sorted_by, names = column_names(keys), set(body.item_columns)
    inner = {name: value for name, value in body.outputs if name in sorted_by}
    if body.order and (body.distinct_on or not body.is_distinct) and not has_set_calls([*inner.values(), *keys]):
        outputs = [Output(name, column_for(name, value) if name in inner else value) for name, value in body.outputs]
        rows, last = body, Select(tuple(outputs))
    else:
        rows, last, inner = body.only_rows(()), body, {}

    def lifted(node: exp.Expr, is_nested: bool) -> exp.Expr | None:
        if isinstance(node, exp.Column) and node.name in names:
            inner[node.name] = copy_of(node)
        if not isinstance(node, exp.Window) or is_nested:
            return None
        inner[name := state.engine_name()] = copy_of(node)
        return column_for(name, node)

    expansions = Expansions(state)
    last = last.with_results(lambda value: expansions.without_calls(rewritten_by_level(value, lifted)))
    if not (inner or rows.first or rows.where or rows.order):
        return last.reading(expansions.over(None))
    return last.reading(expansions.over(state.derived(replace(rows, outputs=outputs_of(inner) or filler(state.engine_name())))))
