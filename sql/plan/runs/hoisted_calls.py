"""Takes calls of a column and constants out of DuckDB's query, if their function computes whole columns (`Overload.on_columns`).

    SELECT c1 FROM input ORDER BY c4 <-> $1 LIMIT 5

        scan      c1, c4, and c4_1 = c4 <-> $1                    (`dsdb.sql.duckdb.runtime.column_calls`)
        query     SELECT c1 FROM input ORDER BY c4_1 LIMIT 5

Unless the constants are vectors of the column's declared dimensions, the call may fail for rows that the query does not need.  The scan
leaves NULL there, and the query has `CASE WHEN c4_1 IS NULL AND c4 IS NOT NULL THEN c4 <-> $1 ELSE c4_1 END`.

Invariants:
- The results and the errors of a query stay the same.
- The changed plans serve only to print the queries of one run.  Their leaves ship columns that no table has.
"""

import functools
from collections.abc import Mapping, Sequence

import msgspec

from dsdb.sql.errors import SqlError
from dsdb.sql.functions import OVERLOADS, TYPE_CODES, Overload
from dsdb.sql.ir.evaluate import compile_scalar, is_fixed
from dsdb.sql.ir.relational import Output, Query, Select, group_keys
from dsdb.sql.ir.rewriting import column_names, find_relations, rewritten, with_scalars_rewritten
from dsdb.sql.ir.scalars import And, Call, ColumnRef, Scalar, case_of, column, connected, negated, null_test, with_sorted_values
from dsdb.sql.plan.duckdb_plans.partial import LeafTail
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.estimate import estimate_leaf
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.ports.stages import ColumnCall
from dsdb.sql.types.sql_type import SqlType, TypeName
from dsdb.storage.datum import Datum

PASSING_SHARE_MIN = 1 / 8
"""If the conditions of a leaf leave fewer of its rows, DuckDB computes the calls for these faster than the scan does for all."""


def hoist_in_leaf(leaf: LeafPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf) -> tuple[LeafPlan, tuple[ColumnCall, ...]]:
    """Return a leaf whose query reads the results of calls from its scan, and these calls."""
    if not (names := _candidates(leaf)):
        return leaf, ()
    hoister = _Hoister(names, parameters, None if leaf.partial is None else leaf.partial.query)
    replace = msgspec.structs.replace
    changed = replace(leaf, filters=tuple(map(hoister.rewrite, leaf.filters)), texts={})
    if not hoister.calls and not passes_many(leaf, parameters, statistics_of):
        return leaf, ()
    if leaf.outputs is not None:
        changed = replace(changed, outputs=tuple([Output(name, hoister.rewrite(value)) for name, value in leaf.outputs]))
    if leaf.partial is not None:
        changed = replace(changed, partial=replace(leaf.partial, query=with_scalars_rewritten(leaf.partial.query, hoister.replaced)))
    changed = replace(changed, tail=hoister.rewrite_tail(leaf.tail))
    return (changed, tuple(hoister.calls.values())) if hoister.calls else (leaf, ())


def hoist_in_query(
    plan: SelectPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf
) -> tuple[SelectPlan, Mapping[str, tuple[ColumnCall, ...]]]:
    """Do the same for a whole query whose leaves only scan and filter.  The calls are by the input names of leaves."""
    gateway, leaves, calls = plan.gateway, list(plan.leaves), {}
    assert gateway is not None, "a streaming plan has only a leaf"
    for place, leaf in enumerate(leaves):
        if not (names := _candidates(leaf)):
            continue
        hoister = _Hoister(names, parameters, gateway)
        filters = tuple(map(hoister.rewrite, leaf.filters))
        if hoister.calls or passes_many(leaf, parameters, statistics_of):
            gateway = with_scalars_rewritten(gateway, hoister.replaced)
        if hoister.calls:
            calls[leaf.input_name] = tuple(hoister.calls.values())
            shipped = (*leaf.shipped, *[call.name for call in calls[leaf.input_name]])
            leaves[place] = msgspec.structs.replace(leaf, filters=filters, shipped=shipped, texts={})
    return msgspec.structs.replace(plan, gateway=gateway, leaves=tuple(leaves), texts={}) if calls else plan, calls


@functools.cache
def _taken_types() -> frozenset[TypeName | None]:
    return frozenset({TYPE_CODES.get(code) for each in OVERLOADS.values() if _can_be_hoisted(each) for code in each.arguments})


def _can_be_hoisted(overload: Overload) -> bool:
    # DuckDB computes most plain DECIMALs itself, and calls Python only for the rest.
    return overload.on_columns is not None and overload.strict and overload.plain_function is None


def _candidates(leaf: LeafPlan) -> set[str]:
    """Return the columns of a leaf that some function could take."""
    types = {name: leaf.table.columns[position].type for name, position in leaf.columns}
    # The texts that these functions take, such as a time zone, must be constant.
    return {name for name, type_ in types.items() if type_.name in _taken_types() and not type_.is_text}


def passes_many(leaf: LeafPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf) -> bool:
    """Tell whether so many rows pass the conditions of a leaf that it pays to compute a column for all."""
    if not leaf.filters or (statistics := statistics_of(leaf.table)) is None:
        return True
    known = estimate_leaf(leaf, parameters, statistics, None)
    return known.rows >= PASSING_SHARE_MIN * known.rows_read


class _Hoister:
    """Replaces the calls on some columns.

    query: the columns by which it groups, or which an inner SELECT passes on by name, stay: there the new columns are out of reach.
    """

    def __init__(self, names: set[str], parameters: Sequence[Datum], query: Query | None) -> None:
        selects = [] if query is None else find_relations(query, Select)
        grouped = column_names(key for select in selects for key in group_keys(select.group))
        self._names = names - grouped - {name for select in selects if select is not query for name, _ in select.outputs}
        self._parameters = parameters
        self.calls: dict[tuple[object, ...], ColumnCall] = {}
        """By function, column and arguments."""

    def rewrite(self, scalar: Scalar) -> Scalar:
        """Return a changed copy."""
        return rewritten(scalar, self.replaced)

    def rewrite_tail(self, tail: LeafTail | None) -> LeafTail | None:
        """Return a changed copy of the order by which a leaf drops rows."""
        if tail is None:
            return None
        first = None if tail.first is None else self.rewrite(tail.first)
        return msgspec.structs.replace(tail, order=with_sorted_values(tail.order, self.rewrite), first=first)

    def replaced(self, node: Scalar) -> Scalar | None:
        """Return what takes the place of a call; None for other nodes."""
        if not isinstance(node, Call) or not _can_be_hoisted(node.overload):
            return None
        key, arguments = node.overload.key, node.arguments
        varying = [each for each in arguments if not is_fixed(each)]
        if len(varying) != 1 or not isinstance(source := varying[0], ColumnRef) or source.name not in self._names:
            return None
        try:
            values = tuple([None if each is source else compile_scalar(each, {})((), self._parameters) for each in arguments])
        except SqlError:
            return None  # the query raises the error, if it needs the value
        if values.count(None) > 1:
            return None
        is_certain = len(set(node.overload.arguments)) == 1 and _all_fit(values, source.type)
        new = ColumnCall(f"{source.name}_{len(self.calls) + 1}", key, source.name, values, is_certain)
        name = self.calls.setdefault((key, source.name, values), new).name
        result = column(name, node.type, nullable=True)
        if is_certain:
            return result
        is_missing = connected(And, [null_test(result), negated(null_test(source))])
        return case_of([(is_missing, node)], result, node.type)


def _all_fit(values: Sequence[Datum], type_: SqlType) -> bool:
    """Tell whether a column's type has modifiers, and the constants of a call fit them."""
    fit = type_.definition.fitter(type_, explicit=False)
    try:
        return fit is not None and all(fit(value) == value for value in values if value is not None)
    except SqlError:
        return False
