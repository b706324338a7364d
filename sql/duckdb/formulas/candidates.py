"""Computes the digits of formulas only for the rows that a LIMIT, min() or max() may keep.

Outputs wait until the LIMIT has chosen the rows:

    SELECT avg(x) FROM t GROUP BY k ORDER BY count(*) LIMIT 10
        ─▶  SELECT s / n FROM (SELECT sum(x) AS s, count(x) AS n, count(*) AS c FROM t GROUP BY k ORDER BY c LIMIT 10) ORDER BY c

If the order itself has a formula, its estimate gives each row the earliest and the latest place that it can have.  Ten rows come no later
than the tenth of the latest places.  The *candidates* are the rows whose earliest place is not behind that:

    SELECT k FROM t GROUP BY k ORDER BY avg(x) LIMIT 10
        ─▶  WITH r AS (SELECT k, sum(x) AS s, count(x) AS n FROM t GROUP BY k)
            SELECT k FROM r WHERE earliest <= (SELECT max(latest) FROM (SELECT latest FROM r ORDER BY 1 LIMIT 10)) ORDER BY s / n LIMIT 10

min() and max() find the candidates of each group in the same way, by a window.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from dsdb.sql.duckdb.formulas.decisions import Leaves
from dsdb.sql.duckdb.formulas.estimates import deferred, estimate_of
from dsdb.sql.duckdb.formulas.parts import Leaf, UnfitError, is_costly, with_leaves
from dsdb.sql.functions.sort_keys import duckdb_sort_key
from dsdb.sql.ir.properties import group_aggregates, has_volatile
from dsdb.sql.ir.relational import ChangeScalar, CommonTable, CteReference, Derived, Output, Select, SubQuery, group_keys, outputs_of
from dsdb.sql.ir.rewriting import free_columns, has_query, rewritten, written_order
from dsdb.sql.ir.scalars import (
    AggregateCall,
    ColumnRef,
    Constant,
    Over,
    Render,
    Scalar,
    SortKey,
    as_aggregate,
    call_by_key,
    case_of,
    column,
    constant,
    duckdb_text,
    sorted_values,
    with_sorted_values,
)
from dsdb.sql.types.sql_type import BOOL, DOUBLE, INTERVAL, NUMERIC
from dsdb.storage.datum import INT64_MAX

_FIRST, _LAST = "CAST('-inf' AS DOUBLE)", "CAST('inf' AS DOUBLE)"


class _Columns:
    """The values that an inner SELECT gives to an outer one."""

    def __init__(self, names: Iterator[str]) -> None:
        self._names = names
        self._columns: dict[Scalar, ColumnRef] = {}

    @property
    def outputs(self) -> tuple[Output, ...]:
        """Those of the inner SELECT."""
        return outputs_of({each.name: value for value, each in self._columns.items()})

    def whole(self, value: Scalar) -> ColumnRef:
        """Pass a value."""
        return self._columns.setdefault(value, column(next(self._names), value.type, nullable=True))

    def late(self, formula: Scalar) -> Scalar:
        """Pass the leaves of a formula, and return it over their columns.  Raises UnfitError."""
        if not is_costly(formula):
            raise UnfitError
        skeleton, leaves = deferred(formula)
        return with_leaves(skeleton, {name: self.whole(value) for name, value in leaves.items()})


def _exact(formula: Scalar) -> Scalar:
    """Make a formula over columns a skeleton.  For few rows, its exact form costs less to plan than any other saves."""
    return rewritten(formula, lambda node: Leaf(node.name, type=node.type) if isinstance(node, ColumnRef) else None)


def _places(key: SortKey, render: Render) -> list[str]:
    """Print the earliest and the latest place of a formula in an order, as doubles that ascend."""
    leaves = Leaves(render)
    estimate = estimate_of(leaves.skeleton(key.value))
    passed, value, places = leaves.printer(), f"-{estimate.value}" if key.is_descending else estimate.value, []
    for sign, unknown in (("-", _FIRST), ("+", _LAST)):
        place = f"coalesce({value} {sign} {estimate.error}, {_FIRST if key.nulls_first else _LAST})"
        places.append(passed(place if estimate.doubt is None else f"CASE WHEN {estimate.doubt} THEN {unknown} ELSE {place} END"))
    return places


def with_late_outputs(select: Select, written: ChangeScalar, names: Iterator[str], render: Render) -> Select:
    """Rewrite a SELECT if it has ORDER BY, LIMIT and formulas.  written: puts the formulas of columns in their places."""
    if not _can_defer_outputs(select):
        return select
    order, columns, late = written_order(select), _Columns(names), dict[Scalar, Scalar]()
    for value in (*sorted_values(order), *select.values):
        with suppress(UnfitError):
            late[value] = columns.late(written(value))
    keys = with_sorted_values(order, lambda value: late.get(value) or columns.whole(value)) if late else ()
    first = next((at for at, key in enumerate(order) if key.value in late), None)
    if not late or (first is not None and (free_columns(select) or not all(map(_has_binary_key, keys[:first])))):
        return select
    outputs = tuple([Output(name, _exact(late[value]) if value in late else columns.whole(value)) for name, value in select.outputs])
    if first is None:
        # DuckDB refuses the name of an output within a sort key, and a constant as one.
        inner = tuple([key if _is_keyed(key.value) else named for key, named in zip(order, keys)])
        return Select(outputs, Derived(replace(select, outputs=columns.outputs, order=inner), next(names)), order=keys)
    rows = replace(select, outputs=columns.outputs, order=(), limit=None, offset=None, ctes=())
    table = CommonTable(rows, next(names), rows.columns, is_materialized=True)
    try:
        is_candidate = _is_candidate(keys[: first + 1], table.name, select.counts, render)
    except UnfitError:
        return select
    exact_keys = with_sorted_values(keys, lambda value: value if isinstance(value, ColumnRef) else _exact(value))
    outer = Select(outputs, CteReference(table.name, next(names), rows.columns), where=is_candidate, order=exact_keys)
    return replace(outer, ctes=(*select.ctes, table), limit=select.limit, offset=select.offset)


def _can_defer_outputs(select: Select) -> bool:
    """Tell whether a SELECT takes the first rows of an order, and may compute its outputs after that."""
    if select.limit is None or not select.order or select.is_distinct or select.is_star or select.runs_for:
        return False
    return not has_query(*select.counts) and not any(map(has_volatile, select.results))


def _is_keyed(value: Scalar) -> bool:
    return (value.type.has_sort_key or value.type.is_array) and not isinstance(value, Constant) and not has_query(value)


def _has_binary_key(key: SortKey) -> bool:
    """Tell whether DuckDB's create_sort_key() orders the values of a key as ORDER BY does."""
    return not key.value.type.is_array and key.value.type.plain != INTERVAL


def _is_candidate(keys: Sequence[SortKey], table: str, counts: Sequence[Scalar], render: Render) -> Scalar:
    """Make the condition for the candidates among the rows of a table.  keys: of the order, up to its first formula."""
    before = "".join([f"{duckdb_sort_key(render(key.value), key.value.type)}, '{key.direction}', " for key in keys[:-1]])
    earliest, latest = [f"create_sort_key({before}{each}, 'ASC NULLS LAST')" if before else each for each in _places(keys[-1], render)]
    count = f"least({' + '.join([f'CAST({render(each)} AS HUGEINT)' for each in counts])}, {INT64_MAX // 4})"
    return duckdb_text(f"{earliest} <= (SELECT max(place) FROM (SELECT {latest} AS place FROM {table} ORDER BY 1 LIMIT {count}))", BOOL)


def with_candidate_extremes(select: Select, names: Iterator[str], render: Render) -> Select:
    """Rewrite a SELECT if it has min() or max() of formulas."""
    calls = [each for each in group_aggregates(*select.results) if each.name in ("min", "max") and each.condition is None]
    calls = [each for each in dict.fromkeys(calls) if is_costly(each.arguments[0]) and not has_volatile(each)]
    if not calls or select.first is None or free_columns(select):
        return select
    columns, over = _Columns(names), Over(tuple(group_keys(select.group)))
    bounds, changed = list[Output](), dict[Scalar, AggregateCall]()
    for call in calls:
        with suppress(UnfitError):
            formula = columns.late(call.arguments[0])
            earliest, latest = _places(SortKey(formula, is_descending=call.name == "max"), render)
            least = as_aggregate(call_by_key("min(any)", [duckdb_text(latest, DOUBLE)], DOUBLE, nullable=True))
            bounds.append(Output(next(names), least.with_over(over)))
            is_candidate = duckdb_text(f"{earliest} <= {bounds[-1].name}", BOOL)
            changed[call] = call.with_arguments([case_of([(is_candidate, _exact(formula))], constant(None, NUMERIC), NUMERIC)])
    if not changed:
        return select
    rows = Derived(replace(select.only_rows(columns.outputs), is_star=True), next(names))
    above = select.with_results(lambda value: rewritten(value, lambda node: node if isinstance(node, SubQuery) else changed.get(node)))
    return above.reading(Derived(Select(tuple(bounds), rows, is_star=True), next(names)))
