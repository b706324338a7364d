"""Turns many runs of a query into one join, for which the planner can choose a hash join in DuckDB.

    SELECT avg(price) FROM lines WHERE order_id = wanted
    ─▶  SELECT q.*, runs.place FROM unnest($1) WITH ORDINALITY runs (v1, place), LATERAL (SELECT avg(price) … WHERE order_id = runs.v1) q

Invariants:
- Only a query whose one row does not depend on the order of its input is joined.  So another plan gives the same results.
"""

from collections.abc import Sequence

import msgspec

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.nested import NestedStatement, for_each_run
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.ir.relational import Select, own_nodes
from dsdb.sql.ir.rewriting import find_nodes, find_relations
from dsdb.sql.ir.scalars import AggregateCall
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import array_of
from dsdb.storage.datum import Kind

_IN_ANY_ORDER = {"count", "sum", "avg", "min", "max", "bool_and", "bool_or", "every"}
_SHORT_KINDS = {Kind.INT, Kind.BOOL, Kind.DECIMAL, Kind.FLOAT, Kind.DATE, Kind.TIMESTAMP}


class JoinedRuns(msgspec.Struct):
    """The joined form of a query."""

    statement: NestedStatement

    async def rows(self, frame: Frame, runs: Sequence[Sequence[Parameter]]) -> list[Sequence[Row]] | None:
        """Return the rows of each run; None if the runs must go alone, which also gives the first error."""
        arrays = [Parameter(array_of(column[0].type), tuple([each.value for each in column])) for column in zip(*runs)]
        try:
            result = await frame.run(self.statement, arrays)
        except SqlError as error:
            if not is_catchable(error):
                raise
            return None
        found: list[Sequence[Row]] = [()] * len(runs)
        for *values, place in result.rows or ():
            assert isinstance(place, int), place
            found[place - 1] = (tuple(values),)
        return found


def joined_runs(statement: NestedStatement, query: WholeQuery, parameters: Sequence[Parameter]) -> JoinedRuns | None:
    """Return the joined form of a query; None if it has none."""
    tree, types = query.tree, [each.type for each in parameters]
    if not isinstance(tree, Select) or not query.sources or query.effects.has_volatile or tree.group:
        return None
    # Its results are read before their memory is counted.
    if not types or any(each.is_row or each.element for each in types) or any(each.type.kind not in _SHORT_KINDS for each in query.columns):
        return None
    has_one_row = tree.first is None or any(isinstance(node, AggregateCall) for node in own_nodes(*tree.results))
    if not has_one_row or any(each.counts or each.distinct_on for each in find_relations(tree, Select)):
        return None
    return JoinedRuns(for_each_run(statement)) if all(map(_is_in_any_order, find_nodes(tree, AggregateCall))) else None


def _is_in_any_order(call: AggregateCall) -> bool:
    adds_floats = call.name in ("sum", "avg") and call.type.kind is Kind.FLOAT
    return call.name in _IN_ANY_ORDER and call.over is None and not adds_floats
