"""Moves the calls of set-returning functions out of expressions, into SELECTs of their own.

    SELECT shop, 1 + unnest(tags) FROM sale ORDER BY id LIMIT 7
        ─▶  SELECT shop, 1 + c9 FROM (SELECT *, UNNEST(tags) AS c9 FROM (SELECT shop, tags FROM sale ORDER BY id)) LIMIT 7
                                      └─────── an expansion ───────┘

An expansion repeats each row of its FROM for the values of its calls.  These advance together, and the shorter ones end with NULLs.

Invariants:
- In a bound query, such a call is a whole output of an expansion.  That has no other outputs but `*`, and no other clause but FROM.
- As in PostgreSQL, the calls follow aggregates and windows.  They also follow ORDER BY and DISTINCT ON, unless these need their values.

Not here: running an expansion by rows (`operators.ProjectSet`), and in the engine (`dsdb.sql.plan.engine_rewrites.unnesting`).
"""

from collections.abc import Iterable, Set

from sqlglot import exp

from dsdb.sql.bind.bound import as_output, call_of, column, constant, nullable_of, type_of
from dsdb.sql.bind.queries.group_by import is_same
from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.bind.rewriting import column_names, own_nodes, rewritten
from dsdb.sql.functions import OVERLOADS, FunctionKind
from dsdb.sql.types.sql_type import BOOL


def is_set_call(node: exp.Expr) -> bool:
    """Tell whether a bound node calls a set-returning function."""
    key = call_of(node)
    return key is not None and OVERLOADS[key].kind is FunctionKind.SET


def has_set_calls(nodes: Iterable[exp.Expr]) -> bool:
    """Tell whether some bound scalars call a set-returning function outside their sub-queries."""
    return any(is_set_call(part) for node in nodes for part in own_nodes(node))


def calls_of(query: exp.Expr) -> dict[str, exp.Expr]:
    """Return the calls of an expansion by the names of their columns; none for another query."""
    return {output.alias: output.this for output in query.expressions if isinstance(output, exp.Alias) and is_set_call(output.this)}


def is_outer(calls: Iterable[exp.Expr]) -> bool:
    """Tell whether an expansion keeps a row for which its calls give no values, with NULLs."""
    return any(call.meta.get("is_outer") for call in calls)


class Expansions:
    """The calls of some expressions.  A call whose arguments have others belongs to a later expansion."""

    def __init__(self, state: QueryState) -> None:
        self._state = state
        self.levels: list[dict[str, exp.Expr]] = []
        """The calls of each expansion, by the names of their columns."""

    def without_calls(self, node: exp.Expr) -> exp.Expr:
        """Return a bound scalar with columns in place of its calls.  Equal calls share one."""
        return rewritten(node, lambda part: self._column(part) if is_set_call(part) else part if isinstance(part, exp.Query) else None)

    def _column(self, node: exp.Expr) -> exp.Expr:
        call = node.copy()
        call.set("expressions", list(map(self.without_calls, call.expressions)))
        needed = column_names([call])
        depth = max((at + 1 for at, level in enumerate(self.levels) if not needed.isdisjoint(level)), default=0)
        if depth == len(self.levels):
            self.levels.append({})
        name = next((name for name, known in self.levels[depth].items() if is_same(known, call)), None) or self._state.engine_name()
        self.levels[depth][name] = call
        return column(name, type_of(call), nullable=True, ordinal=0)

    def over(self, item: exp.Expr | None, joins: Iterable[exp.Join] = (), *, is_outer: bool = False) -> exp.Subquery:
        """Return the expansions of an item of FROM and its joins, or of one empty row."""
        for level in self.levels:
            outputs = [as_output(call.copy(), name) for name, call in level.items()]
            for output in outputs:
                output.this.meta["is_outer"] = is_outer
            rows = {} if item is None else {"from_": exp.From(this=item), "joins": list(joins)}
            select = exp.Select(expressions=[exp.Star(), *outputs] if rows else outputs, **rows)
            item, joins = select.subquery(self._state.query_name(), copy=False), ()
        assert isinstance(item, exp.Subquery), "there are calls"
        return item


def with_expansions(state: QueryState, body: exp.Select, names: Set[str]) -> exp.Select:
    """Split a bound SELECT without aggregates and LIMIT: its rows, their expansions, and its outputs.  names: the columns of its tables."""
    order, distinct = body.args.get("order"), body.args.get("distinct")
    clauses = {name: clause for name, clause in (("order", order), ("distinct", distinct)) if clause is not None}
    sorted_by = column_names(clauses.values())
    keys = [output for output in body.expressions if output.alias in sorted_by]
    is_sorted_first = order is not None and (distinct is None or distinct.args.get("on")) and not has_set_calls([*keys, *clauses.values()])
    first = {output.alias: output for output in keys} if is_sorted_first else {}
    rows = exp.Select(**{name: body.args.pop(name, None) for name in ("from_", "joins", "where", *(clauses if is_sorted_first else ()))})
    names = {*names, *(output.alias for output in rows.find_all(exp.Alias))}
    inner = {name: output.this.copy() for name, output in first.items()}

    def lifted(node: exp.Expr) -> exp.Expr | None:
        if isinstance(node, exp.Alias) and node.alias in first:
            return as_output(column(node.alias, type_of(node.this), nullable=nullable_of(node.this), ordinal=0), node.alias)
        if isinstance(node, exp.Column) and node.name in names:
            inner[node.name] = node.copy()
        if not isinstance(node, exp.Window) or node.parent_select is not body:
            return None
        inner[name := state.engine_name()] = node.copy()
        return column(name, type_of(node), nullable=nullable_of(node), ordinal=0)

    expansions = Expansions(state)
    outputs = [expansions.without_calls(rewritten(output, lifted)) for output in body.expressions]
    last = {name: expansions.without_calls(rewritten(clause, lifted)) for name, clause in clauses.items() if not is_sorted_first}
    if not inner and not any(rows.args.values()):
        return exp.Select(expressions=outputs, from_=exp.From(this=expansions.over(None)), **last)
    inner = inner or {state.engine_name(): constant(True, BOOL)}
    rows.set("expressions", [as_output(value, name) for name, value in inner.items()])
    return exp.Select(expressions=outputs, from_=exp.From(this=expansions.over(rows.subquery(state.query_name(), copy=False))), **last)
