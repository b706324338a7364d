"""Chooses how the row executor reads a virtual table: all its rows, or those with the keys of one condition."""

import math
from collections.abc import Set
from functools import partial

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.virtual.indexes import layout_of, rows_of_value
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import Constant, InList
from dsdb.sql.plan.access.virtual_keys import Form, Lookup, lookup_of
from dsdb.sql.plan.estimates.selectivity import ARRAY_ITEMS
from dsdb.sql.plan.operators import Estimate, Filter, Operator, VirtualScan
from dsdb.sql.plan.tree.scalars import filtered, is_correlated, is_immediate, plan_scalar
from dsdb.sql.plan.tree.scope import NoOrderError, Request, Scope

ROW_COST = 0.2
"""Cost of a row, which needs no decoding."""
KEY_COST = 0.5
LISTED_VALUE_COST = 0.05
"""Cost of preparing one value of an IN for a filter."""
WEAK_SHARE = 0.5
"""Share of the rows that pass a condition which names no object, such as `relkind = 'r'`."""
FILTERED_ROWS_MIN = 3.0
"""Rows that a filter is expected to keep at least.  For fewer, a join would repeat any inner plan for each of them."""
PATTERN_VALUES = 10
"""Names that a pattern is expected to match."""
WHOLE_TABLE_RANK = 20.0
"""Counts as so many rows against a lookup that needs the rows of all relations, which must be renewed after each schema change."""


def plan_virtual_scan(source: BaseSource, scope: Scope, request: Request) -> Operator:
    """Plan the rows of a virtual table that satisfy a request.  Raises NoOrderError."""
    if request.order:
        raise NoOrderError
    table, positions, conditions = source.table, source.positions, source.conditions(request.conditions)
    immediate = [plan_scalar(each, positions, scope) for each in conditions if is_immediate(each)]
    rank = partial(_rank, table)
    lookups = [found for each in immediate if (found := lookup_of(each, positions, rank)) is not None]
    lookup = min(lookups, key=rank, default=None)
    plan: Operator = _scan(source, lookup, scope.planning.used | column_names(immediate))
    if left := [each for each in immediate if lookup is None or not (lookup.is_exact and each is lookup.condition)]:
        read, startup = plan.estimate.rows, plan.estimate.startup
        rows = min([read, *[_rows(table, each) for each in lookups]]) * _share(len(immediate) - bool(lookups))
        lists = sum(len(each.operands) - 1 for each in left if isinstance(each, InList)) * LISTED_VALUE_COST
        estimate = Estimate(max(rows, min(read, FILTERED_ROWS_MIN)), plan.estimate.cost + lists + read * ROW_COST, startup + lists)
        plan = Filter(columns=plan.columns, estimate=estimate, source=plan, conditions=tuple(left))
    return filtered(plan, [each for each in conditions if not is_immediate(each)], scope)


def _scan(source: BaseSource, lookup: Lookup | None, used: Set[str]) -> VirtualScan:
    """Make the scan of the rows that a lookup finds, or of all rows.  used: the names of the columns that the statement reads."""
    table, positions = source.table, source.positions
    if lookup is None:
        read, has_outer_keys, startup = float(layout_of(table).rows), False, 0.0
    else:
        read, has_outer_keys, startup = _rows(table, lookup), is_correlated(lookup.condition), len(lookup.keys) * KEY_COST
        if not has_outer_keys and _needs_all(table, lookup):
            startup += layout_of(table).rows * ROW_COST
    names = {position: name for name, position in positions.items()}
    return VirtualScan(
        columns=tuple([names.get(position, "") for position in range(len(table.columns))]),
        estimate=Estimate(read, startup + read * ROW_COST, startup),
        input_name=source.input_name,
        table=table,
        lookup=lookup,
        is_correlated=has_outer_keys,
        wanted=frozenset([position for name, position in positions.items() if name in used]),
    )


def _share(conditions: int) -> float:
    """Return the share of the rows that pass so many further conditions.  Only two count, because most of them keep nearly all rows."""
    return math.pow(WEAK_SHARE, min(conditions, 2))


def _rows(table: TableDescriptor, lookup: Lookup) -> float:
    layout, rows = layout_of(table), 0.0
    for key in lookup.keys:
        values = 1 if key.form is Form.VALUE else ARRAY_ITEMS if key.form is Form.ARRAY else PATTERN_VALUES
        each = rows_of_value(layout, table.columns[key.position])
        # The oid 0 stands for no object.
        if each is None or (isinstance(key.operand, Constant) and key.operand.value == 0 and table.columns[key.position].name != "oid"):
            return layout.rows * WEAK_SHARE
        rows += values * each
    return min(rows, layout.rows)


def _rank(table: TableDescriptor, lookup: Lookup) -> float:
    return _rows(table, lookup) + _needs_all(table, lookup) * WHOLE_TABLE_RANK


def _needs_all(table: TableDescriptor, lookup: Lookup) -> bool:
    """Tell whether a lookup needs the rows of all relations."""
    holders = layout_of(table).holders
    return holders is not None and any(table.columns[key.position].name not in holders for key in lookup.keys)
