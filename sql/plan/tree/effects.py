"""Plans a SELECT that locks rows or makes calls with effects: the row executor does that, above a query that either executor can run.

SELECT nextval('s'), sum(a) FROM t GROUP BY b      Project nextval('s'), v1  ◀─ SELECT sum(a) AS v1 FROM t GROUP BY b
SELECT a FROM t WHERE b > 0 LIMIT 5 FOR UPDATE     Project a ◀─ LockRows     ◀─ SELECT a, key FROM t WHERE b > 0 LIMIT 5
SELECT a FROM t WHERE key = 7 FOR UPDATE           Project a ◀─ a Scan that locks as it reads
… FOR UPDATE SKIP LOCKED                           Project ◀─ Limit ◀─ SkipLocked ◀─ candidates, and the rows of each
"""

import msgspec
from sqlglot import exp

from dsdb.sql.bind.bound import as_output, conjunction, conjuncts_of, mark, type_of
from dsdb.sql.bind.queries.outer_aggregates import is_group_aggregate, is_key_aggregate
from dsdb.sql.bind.queries.select import filler
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.rewriting import clause_of, column_names, from_items, is_effect, is_volatile, reads_session, rewritten, with_clauses
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.plan.operators import Limit, LockedTable, LockRows, Operator, Project, Scan, SkipLocked, Sort
from dsdb.sql.plan.tree.blocks import Clauses, finished
from dsdb.sql.plan.tree.joins import only_rows
from dsdb.sql.plan.tree.scalars import plan_scalar, projected
from dsdb.sql.plan.tree.scope import Request, Scope, parameter
from dsdb.sql.ports.transactions import LockStrength, RowWait
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.types.sql_type import BIGINT, BOOL


def plan_calls_last(select: exp.Expr, scope: Scope) -> Operator | None:
    """Plan a SELECT whose outputs have effects as a projection of a query without them; None if other clauses need these outputs."""
    clauses, planning = Clauses(select), scope.planning
    late = {name for name, value in clauses.outputs.items() if scope.has_effects(value)}
    if not late or clauses.is_star or not from_items(select) or not late.isdisjoint(column_names([*clauses.order, *clauses.distinct_on])):
        return None
    if clauses.is_distinct and not clauses.distinct_on:
        return None
    sorted_by = column_names([*clauses.order, *clauses.distinct_on])
    late |= {name for name, value in clauses.outputs.items() if name not in sorted_by and any(map(reads_session, value.walk()))}
    own = {name for item in from_items(select) for name in planning.names_of(item)}
    inner = [as_output(value.copy(), name) for name, value in clauses.outputs.items() if name not in late]

    def lifted(node: exp.Expr) -> exp.Expr | None:
        is_computed = (is_group_aggregate(node) or isinstance(node, exp.Window)) and node.parent_select is select
        if not is_computed and not is_key_aggregate(node, own) and not (isinstance(node, exp.Column) and node.name in own):
            return None
        value = planning.new_column(type_of(node))
        inner.append(as_output(node.copy(), value.name))
        return value

    outputs = [(name, rewritten(value, lifted) if name in late else planning.column(name)) for name, value in clauses.outputs.items()]
    if any(map(scope.has_effects, inner)):
        return None
    return projected(scope.plan(with_clauses(select, expressions=inner or [filler("nothing")])), outputs, scope)


def plan_locking(select: exp.Expr, scope: Scope) -> Operator:
    """Plan a SELECT with a locking clause."""
    [lock], planning = select.args["locks"], scope.planning
    keys = [[as_output(part.copy(), planning.new_column(type_of(part)).name) for part in key.expressions] for key in lock.expressions]
    tables = tuple(_tables(lock, keys))
    outputs, wait = [each for key in keys for each in key], tables[-1].wait
    unlocked = with_clauses(select, locks=None, expressions=[each.copy() for each in (*select.expressions, *outputs)])
    names = [(name, planning.column(name)) for name in planning.names_of(select)]
    source = scope.plan(unlocked)
    is_on_demand = any(each.wait in planning.options.locks_on_demand for each in tables)
    if is_on_demand and not source.estimate.is_single and not scope.has_effects(unlocked) and not any(map(is_volatile, unlocked.walk())):
        return _skip_locked(select, outputs, tables, scope)
    locking = locking_scan(source, wait, tables[-1].strength)
    if locking is not None:
        return projected(locking, names, scope)
    if any(each.wait is RowWait.SKIP for each in tables):
        return _skip_locked(select, outputs, tables, scope)
    locked = LockRows(
        columns=source.columns, estimate=source.estimate, source=source, tables=tables, has_effects=scope.has_effects(unlocked)
    )
    return projected(locked, names, scope)


def with_locked_keys(query: WholeQuery) -> tuple[WholeQuery, list[LockedTable]]:
    """Return a SELECT with locks that also gives the keys of its rows, after its outputs, and the tables of these keys."""
    [lock] = query.tree.args["locks"]
    keys = [[as_output(part.copy(), f"key_{part.name}") for part in key.expressions] for key in lock.expressions]
    outputs = [output for key in keys for output in key]
    tree = query.tree.copy()
    tree.set("expressions", [*tree.expressions[: len(query.columns)], *outputs])
    columns = (*query.columns, *(ResultColumn(output.alias, type_of(output.this)) for output in outputs))
    return msgspec.structs.replace(query, tree=tree, columns=columns), _tables(lock, keys)


def _tables(lock: exp.Expr, keys: list[list[exp.Expr]]) -> list[LockedTable]:
    names = [tuple([output.alias for output in outputs]) for outputs in keys]
    marks = [key.meta for key in lock.expressions]
    return [LockedTable(meta["table"], columns, meta["wait"], meta["strength"]) for meta, columns in zip(marks, names)]


def locking_scan(plan: Operator, wait: RowWait, strength: LockStrength, *, is_for_write: bool = False) -> Operator | None:
    """Return a plan that locks rows with the request that reads them, if it reads only rows at whole primary keys."""
    if isinstance(plan, Scan):
        is_keyed = plan.access.is_point and plan.index is None
        return msgspec.structs.replace(plan, lock=wait, strength=strength, is_for_write=is_for_write) if is_keyed else None
    # Not through a Filter: the scan would keep the locks of the rows that it leaves out.
    if not isinstance(plan, Project | Sort | Limit) or (isinstance(plan, Limit) and not plan.source.estimate.is_single):
        return None
    source = locking_scan(plan.source, wait, strength, is_for_write=is_for_write)
    return None if source is None else msgspec.structs.replace(plan, source=source)


def _skip_locked(select: exp.Expr, keys: list[exp.Expr], tables: tuple[LockedTable, ...], scope: Scope) -> Operator:
    clauses, planning = Clauses(select), scope.planning
    order = exp.Order(expressions=[element.copy() for element in clauses.written_order()]) if clauses.order else None
    candidates = only_rows(select, keys, order=order, limit=exp.Limit(expression=parameter(scope.count + 1, BIGINT)))
    if any(is_effect(node) and is_volatile(node) for node in candidates.walk()) or any(
        cte.has_effects for cte in scope.ctes_in(candidates)
    ):
        raise FeatureNotSupportedError("SKIP LOCKED is not supported in a query whose conditions or order have locks or effects")
    values = [parameter(number, type_of(key.this)) for number, key in enumerate(keys, scope.count + 1)]
    pinned = [mark(exp.EQ(this=key.this.copy(), expression=value), BOOL) for key, value in zip(keys, values)]
    where = conjunction([*pinned, *(part.copy() for part in conjuncts_of(clause_of(select, "where")))])
    own = [name for item in from_items(select) for name in planning.names_of(item) if name in planning.used]
    rows = only_rows(select, [as_output(planning.column(name), name) for name in own], where=exp.Where(this=where))
    found = msgspec.structs.replace(scope, count=scope.count + 1).plan(candidates)
    source = msgspec.structs.replace(scope, count=scope.count + len(keys)).plan(rows, Request())
    limit, offset = (None if count is None else plan_scalar(count, (), scope) for count in (clauses.limit, clauses.offset))
    # A Sort above would take all rows before it gives the first.  But volatile values must be sorted as they are shown.
    is_sorted = not any(is_volatile(node) for element in clauses.written_order() for node in element.walk())
    locked = SkipLocked(
        order=tuple([plan_scalar(element, source.columns, scope) for element in clauses.written_order()]) if is_sorted else (),
        columns=source.columns,
        estimate=found.estimate,
        source=source,
        candidates=found,
        tables=tables,
        limit=limit,
        offset=offset,
        after=scope.count,
    )
    return finished(locked, clauses, scope, is_sorted=is_sorted)
