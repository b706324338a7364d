"""Moves the calls of set-returning functions out of expressions, into `Expansion`s, which correspond to PostgreSQL's ProjectSet.

    SELECT shop, 1 + unnest(tags) FROM sale ORDER BY id LIMIT 7
        ─▶  SELECT shop, 1 + c9 FROM (SELECT *, UNNEST(tags) AS c9 FROM (SELECT shop, tags FROM sale ORDER BY id)) LIMIT 7
                                      └─────── an expansion ───────┘

An expansion repeats each row of its FROM for the values of its calls.  These advance together, and the shorter ones end with NULLs.

Invariants:
- In a bound query, such a call is a whole output of an expansion.
- As in PostgreSQL, the calls follow aggregates and windows.  They also follow ORDER BY and DISTINCT ON, unless these need their values.

Not here: running an expansion by rows (`operators.ProjectSet`), and in DuckDB (`dsdb.sql.duckdb.query_printer`).
"""

from dataclasses import replace

from dsdb.sql.bind.queries.state import QueryState
from dsdb.sql.ir.properties import has_set_calls, is_same, is_set_call, is_volatile, is_window_call
from dsdb.sql.ir.relational import Expansion, Item, Join, Output, Select, SubQuery, filler, outputs_of
from dsdb.sql.ir.rewriting import column_names, nodes_in, rewritten, rewritten_by_level
from dsdb.sql.ir.scalars import ColumnRef, Scalar, column, column_for, routine_of, sorted_values


class Expansions:
    """The calls of some expressions.  A call whose arguments have others belongs to a later expansion."""

    def __init__(self, state: QueryState) -> None:
        self._state = state
        self.levels: list[dict[str, Scalar]] = []
        """The calls of each expansion, by the names of their columns."""

    def without_calls(self, node: Scalar) -> Scalar:
        """Return a bound scalar with columns in place of its calls.  Equal calls share one."""
        return rewritten(node, lambda part: self._column(part) if is_set_call(part) else part if isinstance(part, SubQuery) else None)

    def _column(self, node: Scalar) -> Scalar:
        call = node.with_operands(list(map(self.without_calls, node.operands)))
        needed = column_names([call])
        depth = max((at + 1 for at, level in enumerate(self.levels) if not needed.isdisjoint(level)), default=0)
        if depth == len(self.levels):
            self.levels.append({})
        # Pure calls give the same rows whether or not they share a column.  So their literals, such as arrays of rows, stay parameters.
        is_pure = not any(is_volatile(part) or routine_of(part) is not None or isinstance(part, SubQuery) for part in nodes_in(call))
        same = (name for name, known in self.levels[depth].items() if (known == call if is_pure else is_same(known, call)))
        name = next(same, None) or self._state.duckdb_name()
        self.levels[depth][name] = call
        return column(name, call.type, nullable=True)

    def over(self, item: Item | None, joins: tuple[Join, ...] = (), *, is_outer: bool = False) -> Item:
        """Return the expansions of an item of FROM and its joins, or of one empty row."""
        for level in self.levels:
            item, joins = Expansion(outputs_of(level), item, joins, name=self._state.query_name(), is_outer=is_outer), ()
        assert item is not None, "there are calls"
        return item


def with_expansions(state: QueryState, body: Select) -> Select:
    """Split a bound SELECT without aggregates and LIMIT: its rows, their expansions, and its outputs."""
    keys = [*sorted_values(body.order), *body.distinct_on]
    sorted_by, names = column_names(keys), set(body.item_columns)
    inner = {name: value for name, value in body.outputs if name in sorted_by}
    if body.order and (body.distinct_on or not body.is_distinct) and not has_set_calls([*inner.values(), *keys]):
        outputs = [Output(name, column_for(name, value) if name in inner else value) for name, value in body.outputs]
        rows, last = body, Select(tuple(outputs))
    else:
        rows, last, inner = body.only_rows(()), body, {}

    def lifted(node: Scalar, is_nested: bool) -> Scalar | None:
        if isinstance(node, ColumnRef) and node.name in names:
            inner[node.name] = node
        if not is_window_call(node) or is_nested:
            return None
        inner[name := state.duckdb_name()] = node
        return column_for(name, node)

    expansions = Expansions(state)
    last = last.with_results(lambda value: expansions.without_calls(rewritten_by_level(value, lifted)))
    if not (inner or rows.first or rows.where or rows.order):
        return last.reading(expansions.over(None))
    return last.reading(expansions.over(state.derived(replace(rows, outputs=outputs_of(inner) or filler(state.duckdb_name())))))
