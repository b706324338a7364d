"""Describes a tree of operators as the nodes that PostgreSQL would print for it.

    Project ◀─ Filter ◀─ Scan      one node: a projection has no line, and conditions are details of the node that makes the rows
    Adaptive                       the side that ran; without ANALYZE, the side that the next run takes

Invariants:
- A node has the estimate and the counts of the outermost operator that it stands for, but an `Adaptive` leaves those of its side.
- The source of an operator is described before its scalars, which refer to the source's columns.
"""

from collections import ChainMap
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

import dsdb.sql.plan.operators as ops
from dsdb.sql.bind.queries.state import UserName
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.catalog.descriptors import IndexDescriptor, TableDescriptor
from dsdb.sql.ir.scalars import Scalar, SortKey, routine_of
from dsdb.sql.plan.access.constraints import ConstraintReader
from dsdb.sql.plan.access.index_paths import index_paths
from dsdb.sql.plan.estimates.estimate import nothing_known
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.plan.explain.formats import Counts, Node
from dsdb.sql.plan.explain.scalars import Parameters, ScalarPrinter, joined_by_and
from dsdb.sql.plan.explain.stage_lines import StageLines
from dsdb.sql.plan.explain.stages import unusable_indexes
from dsdb.sql.ports.stages import FragmentCounts
from dsdb.sql.ports.transactions import RowWait
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.names import quoted_name
from dsdb.storage.datum import Datum

HIDDEN = "<hidden: it has values of sub-queries>"
_WAITS = {RowWait.NOWAIT: "NOWAIT", RowWait.SKIP: "SKIP LOCKED"}
_AGGREGATES = {"Sorted": "GroupAggregate", "Hashed": "HashAggregate", "Plain": "Aggregate"}
_TAKING_FILTERS = ("Scan", "Join", "Loop", "Aggregate", "Result")
"""Ends of the types of nodes that may have a filter.  Below a Limit, for example, it would seem to come first."""


class Facts(NamedTuple):
    """What is known about a plan besides its operators.

    names: by DuckDB name.  stages: of DuckDB's operators.  counts: None unless it has run.  node_id: of the gateway.
    """

    names: Mapping[str, UserName]
    stages: Mapping[ops.Operator, Sequence[StageLines]]
    counts: Mapping[ops.Operator, Counts] | None
    node_id: int
    values: Sequence[Datum] | None = None
    """The parameters of the run, with the statement values; for pruning."""
    statistics_of: StatisticsOf = nothing_known
    replanned: Mapping[ops.Operator, ops.Replanned] = {}
    may_read: Callable[[TableDescriptor], bool] = lambda _: False
    """Whether the user may see the values of a table.  A view or a policy may read other tables too."""


class Describer:
    """Describes the plan of one statement."""

    def __init__(self, facts: Facts, *, has_costs: bool) -> None:
        self._facts = facts
        self._has_costs = has_costs
        is_qualified = len({name.relation for name in facts.names.values() if name.relation}) > 1
        self._columns = {
            key: f"{quoted_name(own.relation)}.{quoted_name(own.name)}" if own.relation and is_qualified else quoted_name(own.name)
            for key, own in facts.names.items()
        }
        """The text of each column."""
        self._subplans: dict[ops.Subplan, str] = {}
        self._recursions: list[str] = []
        """Names of the recursive queries around the present operator."""
        self.scans: list[tuple[ops.Scan, StageLines]] = []
        """The scans that were described, each also in the form of a stage."""

    def node(self, operator: ops.Operator, parameters: Parameters) -> Node:
        """Describe an operator and those below it."""
        node: Node = _DESCRIPTIONS.get(type(operator), Describer._other)(self, operator, parameters)
        is_replaced = isinstance(operator, ops.Adaptive | ops.NextValues) or self._rest_of(operator) is not None
        return node if is_replaced else self._measured(node, operator)

    def _rest_of(self, query: ops.Operator) -> ops.Operator | None:
        """Return the plan that has run in place of a query of DuckDB, with the values of its sub-queries."""
        return self._facts.replanned[query].rest if query in self._facts.replanned else None

    def _measured(self, node: Node, operator: ops.Operator) -> Node:
        node.estimate, node.counts = operator.estimate, self._counts(operator)
        return node

    def _counts(self, operator: ops.Operator) -> Counts | None:
        return None if self._facts.counts is None else self._facts.counts.get(operator, Counts())

    def _above(self, title: str, sources: Sequence[ops.Operator], parameters: Parameters, facts: dict[str, Any] | None = None) -> Node:
        return Node(title=title, facts=facts or {}, children=[self.node(source, parameters) for source in sources])

    def _printer(self, node: Node, parameters: Parameters, own: Mapping[str, str] = {}) -> ScalarPrinter:
        """Return the printer of a node's scalars, whose sub-queries become its children.  own: texts of columns that differ here."""

        def name_subplan(subplan: ops.Subplan) -> str:
            if subplan not in self._subplans:
                name = self._subplans[subplan] = f"{'InitPlan' if subplan.is_constant else 'SubPlan'} {len(self._subplans) + 1}"
                child = self.node(subplan.plan, parameters)
                child.heading = name
                for keys in self._facts.replanned.get(subplan.plan, ops.Replanned(())).values if subplan.uncorrelated else ():
                    child.children.append(self.node(keys, parameters))
                    child.children[-1].heading = "Hashed Keys"
                at = sum(bool(each.heading) for each in node.children) if subplan.is_constant else len(node.children)
                node.children.insert(at, child)
            return self._subplans[subplan]

        return ScalarPrinter(ChainMap(dict(own), self._columns), parameters, name_subplan)

    def _define(self, columns: Sequence[str], values: Sequence[Scalar], printer: ScalarPrinter) -> None:
        """Let the last columns stand for the scalars that compute them, unless the user has named them."""
        for name, value in zip(columns[len(columns) - len(values) :], values):
            self._columns.setdefault(name, printer.text(value))

    def _on(self, title: str, name: str, columns: Sequence[str], key: str = "Relation Name") -> Node:
        """Return the node that reads a table or a query of WITH."""
        alias = next((self._facts.names[column].relation for column in columns if column in self._facts.names), name)
        shown = " ".join(map(quoted_name, dict.fromkeys([name, alias])))
        return Node(title=f"{title} on {shown}", facts={"Node Type": title, key: name, "Alias": alias})

    # ---- Sources ----

    def _values(self, values: ops.Values, parameters: Parameters) -> Node:
        if not values.rows and values.table is None:
            return Node(title="Result", details={"One-Time Filter": "false"})
        node = Node(title="Result") if len(values.rows) == 1 else self._on("Values Scan", "*VALUES*", values.columns)
        self._printer(node, parameters).name_subplans([value for row in values.rows for value in row])
        return node

    def _scan(self, scan: ops.Scan, parameters: Parameters) -> Node:
        node = self._scan_title(scan)
        positions = {name: position for position, name in enumerate(scan.columns)}
        columns = {name: scan.table.columns[at] for name, at in positions.items()} if scan.index is None else scan.index.inputs
        own = {key: quoted_name(self._facts.names.get(key, column).name) for key, column in columns.items()}
        self._columns |= {key: text for key, text in own.items() if key not in self._columns}
        for expression, column in scan.index.expressions if scan.index else ():
            own[column.name] = self._printer(node, parameters, own).text(expression)
        _add_access(node, scan, self._printer(node, parameters, own))
        if (counts := self._counts(scan)) is not None and counts.loops:
            node.details |= {"Rows Removed by Filter": counts.of_one_run(counts.rows_read - counts.rows)} if scan.conditions else {}
            node.details["Rows Read"] = counts.of_one_run(max(counts.rows_read, counts.rows_in_spans))
        conditions = scan.conditions if scan.index is None else ()
        paths = index_paths(ConstraintReader(scan.table, positions), conditions) if conditions else ()
        unusable = unusable_indexes(scan.table, paths, conditions, positions)
        node.details |= {f"Unused Index {name}": reason for name, reason in unusable}
        self.scans.append((scan, self._as_stage(scan, node, own, unusable)))
        if scan.lock is None or scan.is_for_write:
            return node
        return _locking(Node(title="LockRows", children=[self._measured(node, scan)]), scan.lock)

    def _as_stage(self, scan: ops.Scan, node: Node, names: Mapping[str, str], unusable: tuple[tuple[str, str], ...]) -> StageLines:
        where, counts = node.details.get("Filter"), self._counts(scan)
        stage = StageLines(
            name=scan.input_name,
            kind="scan",
            table=scan.table.name,
            keys=str(node.details.get("Index Cond", "all")),
            sql=f"SELECT * FROM {quoted_name(scan.table.name)}" + (f" WHERE {where}" if where else ""),
            columns={key: names[key] for key in scan.columns if key in names},
            estimated_read=round(scan.estimate.rows / max(scan.share, 1e-9)),
            estimated_given=round(scan.estimate.rows),
            index=", ".join([index.name for index in _indexes_of(scan)]) or None,
            unused=unusable,
        )
        if counts is not None:
            stage.counts = {self._facts.node_id: FragmentCounts(counts.rows_read, counts.rows, seconds=counts.total_s)}
        return stage

    def _scan_title(self, scan: ops.Scan) -> Node:
        if not _indexes_of(scan) and not scan.access.taken and not scan.is_ordered:
            return self._on("Seq Scan", scan.table.name, scan.columns)
        kind = "Index Only Scan" if scan.is_covering else "Index Scan"
        indexes = _indexes_of(scan) or [scan.table.primary]
        names = ", ".join([quoted_name(index.name) for index in indexes])
        node = self._on(f"{kind}{' Backward' if scan.is_backwards else ''} using {names}", scan.table.name, scan.columns)
        node.facts |= {"Node Type": kind, "Scan Direction": "Backward" if scan.is_backwards else "Forward", "Index Name": indexes[0].name}
        return node

    def _partition_scan(self, scan: ops.PartitionScan, parameters: Parameters) -> Node:
        values, total = self._facts.values, len(scan.pruning.tree.leaves)
        if values is None or (scan.is_correlated and scan.pruning.conditions):
            node = self._above("Append", [scan.sample], parameters)
            node.details["Partitions"] = f"of {total}, those for {'the parameters' if values is None else 'each outer row'}; one is shown"
            node.children[0].counts = None
            return node
        leaves = scan.pruning.leaves(values)
        in_turn = scan.in_turn(leaves)
        plans = [scan.plans.plan(leaf, values, self._facts.statistics_of) for leaf in in_turn or leaves]
        if len(plans) <= 1:
            return self.node(plans[0], parameters) if plans else Node(title="Result", details={"One-Time Filter": "false"})
        node = self._above("Append" if in_turn else "Merge Append", plans, parameters)
        node.details |= {"Subplans Removed": total - len(plans)} if len(plans) < total else {}
        return self._with_keys(node, "Sort Key", () if in_turn else scan.order, parameters)

    def _virtual_scan(self, scan: ops.VirtualScan, parameters: Parameters) -> Node:
        node = self._on("Seq Scan" if scan.lookup is None else "Index Scan", scan.table.name, scan.columns)
        own = {key: quoted_name(column.name) for key, column in zip(scan.columns, scan.table.columns)}
        self._columns |= {key: text for key, text in own.items() if key not in self._columns}
        if scan.lookup is not None:
            node.details["Index Cond"] = self._printer(node, parameters, own).text(scan.lookup.condition)
        return node

    def _duckdb_query(self, query: ops.DuckdbQuery, parameters: Parameters) -> Node:
        values, rest, given, purpose = self._facts.replanned.get(query, ops.Replanned(()))
        known = {*self._columns, *query.columns} if values else set[str]()
        if rest is not None and not values:
            node = self.node(rest, parameters)
            node.details["Executor"] = f"rows on the gateway, planned again {purpose}"
            return node
        node = self._in_duckdb(query, parameters) if rest is None else self._with_values(query, rest, given)
        for number, value in enumerate(values):
            self._forget_columns(known)
            node.children.insert(number, self.node(value, parameters))
            self._forget_columns(known)
            node.children[number].heading = f"Early Value {number + 1}"
        if self._facts.counts is None and query.early_values is not None and (count := len(query.early_values.values)):
            node.details["Early Values"] = f"{count}; a run plans the query again with them"
        return node

    def _forget_columns(self, kept: set[str]) -> None:
        """Drop the texts of a late plan's columns.  Other plans of the statement add columns with the same names."""
        for name in sorted(self._columns.keys() - kept):
            del self._columns[name]

    def _with_values(self, query: ops.DuckdbQuery, rest: ops.Operator, values: Sequence[Datum]) -> Node:
        """Describe the plan that has the early values of a query as parameters.  Hide them if they may come from forbidden rows."""
        facts, early = self._facts, query.early_values
        assert early is not None, "it has been planned again"
        is_shown = all(map(facts.may_read, early.tables))
        stages = facts.stages if is_shown else {key: list(map(_without_values, own)) for key, own in facts.stages.items()}
        self._facts = facts._replace(values=values, stages=stages)
        node, self._facts = self.node(rest, values[: -len(STATEMENT_VALUES) if is_shown else early.after]), facts
        return node

    def _in_duckdb(self, query: ops.DuckdbQuery, parameters: Parameters) -> Node:
        node = Node(title="Custom Scan (Engine)", facts={"Node Type": "Custom Scan", "Custom Plan Provider": "Engine"})
        node.stages = self._facts.stages.get(query, ())
        if not node.stages and (tables := [quoted_name(leaf.table_name) for leaf in query.stages().leaves]):
            node.details["Tables"] = tables
        for search in query.searches:
            node.children.append(self.node(search.plan, parameters))
            node.children[-1].heading = f"Keys of {search.input_name}"
        return node

    def _adaptive(self, adaptive: ops.Adaptive, parameters: Parameters) -> Node:
        tried, in_duckdb = self._counts(adaptive.by_rows), self._counts(adaptive.in_duckdb)
        limit = f"beyond a cost of {adaptive.budget}" if self._has_costs else "if they are many"
        is_replanned = self._rest_of(adaptive.in_duckdb) is not None
        if is_replanned:
            is_by_rows = False
        elif tried is None or in_duckdb is None or not (tried.loops or in_duckdb.loops):
            is_by_rows = not adaptive.is_unlikely
        else:
            is_by_rows = not in_duckdb.loops
        if is_by_rows:
            node = self.node(adaptive.by_rows, parameters)
            node.details["Executor"] = f"rows on the gateway, or the engine {limit}"
            return node
        node = self.node(adaptive.in_duckdb, parameters)
        is_given_up = tried is not None and tried.loops
        if not is_replanned:
            node.details["Executor"] = (
                "the engine, after the rows were given up" if is_given_up else "the engine at first; later runs also try rows"
            )
        if is_given_up:
            node.children.append(self.node(adaptive.by_rows, parameters))
            node.children[-1].heading = "Given Up"
        return node

    def _cte_scan(self, scan: ops.CteScan, parameters: Parameters) -> Node:
        title = "WorkTable Scan" if scan.name in self._recursions else "CTE Scan"
        return self._on(title, self._facts.names[scan.name].name, scan.columns, "CTE Name")

    # ---- Operators with one source ----

    def _filter(self, filter_: ops.Filter, parameters: Parameters) -> Node:
        node = self.node(filter_.source, parameters)
        if not node.facts.get("Node Type", node.title).endswith(_TAKING_FILTERS) or node.stages:
            node = Node(title="Subquery Scan", children=[node])
        printer = self._printer(node, parameters)
        earlier = [str(node.details["Filter"])] if "Filter" in node.details else []
        node.details["Filter"] = joined_by_and([*earlier, *map(printer.text, filter_.conditions)])
        given, passed = self._counts(filter_.source), self._counts(filter_)
        if given is not None and passed is not None and passed.loops:
            before = node.details.pop("Rows Removed by Filter", 0)
            node.details["Rows Removed by Filter"] = passed.of_one_run(given.rows - passed.rows) + int(str(before))
        return node

    def _materialise(self, materialise: ops.Materialise, parameters: Parameters) -> Node:
        return self._above("Materialize", [materialise.source], parameters)

    def _project(self, project: ops.Project, parameters: Parameters) -> Node:
        node = self.node(project.source, parameters)
        self._define(project.columns, project.values, self._printer(node, parameters))
        return node

    def _project_set(self, project: ops.ProjectSet, parameters: Parameters) -> Node:
        names = [called.routine.name for called in map(routine_of, project.calls) if called is not None]
        is_alone = names and isinstance(project.source, ops.Values) and not project.source.columns
        node = (
            self._on("Function Scan", names[0], (), "Function Name")
            if is_alone
            else self._above("ProjectSet", [project.source], parameters)
        )
        self._define(project.columns, project.calls, self._printer(node, parameters))
        return node

    def _next_values(self, numbered: ops.NextValues, parameters: Parameters) -> Node:
        node = self.node(numbered.source, parameters)
        names = numbered.columns[len(numbered.source.columns) :]
        self._columns |= {name: f"nextval({self._printer(node, parameters).text(each)})" for name, each in zip(names, numbered.sequences)}
        return node

    def _aggregate(self, aggregate: ops.Aggregate, parameters: Parameters) -> Node:
        strategy = "Sorted" if aggregate.presorted else "Hashed" if aggregate.keys else "Plain"
        node = self._above(_AGGREGATES[strategy], [aggregate.source], parameters, {"Node Type": "Aggregate", "Strategy": strategy})
        self._define(aggregate.columns, aggregate.aggregates, self._printer(node, parameters))
        if len(aggregate.sets) > 1:
            keys = {name: self._printer(node, parameters).text(key) for name, key in zip(aggregate.columns, aggregate.keys)}
            node.details["Group Keys"] = [f"({', '.join(text for name, text in keys.items() if name in each)})" for each in aggregate.sets]
            return node
        return self._with_keys(node, "Group Key", aggregate.keys, parameters)

    def _window(self, window: ops.Window, parameters: Parameters) -> Node:
        node = self._above("WindowAgg", [window.source], parameters)
        printer = self._printer(node, parameters)
        self._columns |= {name: f"{printer.text(call)} OVER (?)" for name, call in zip(window.columns[::-1], window.calls[::-1])}
        printer.name_subplans(window.calls)
        return self._with_keys(self._with_keys(node, "Partition Key", window.partition, parameters), "Sort Key", window.order, parameters)

    def _duckdb_step(self, step: ops.DuckdbStep, parameters: Parameters) -> Node:
        facts = {"Node Type": "Custom Scan", "Custom Plan Provider": "Engine"}
        return self._above("Custom Scan (Engine)", [step.source], parameters, facts)

    def _with_keys(self, node: Node, name: str, keys: Sequence[Scalar | SortKey], parameters: Parameters) -> Node:
        node.details |= {name: list(map(self._printer(node, parameters).key, keys))} if keys else {}
        return node

    def _sort(self, sort: ops.Sort, parameters: Parameters) -> Node:
        node = self._above("Incremental Sort" if sort.presorted else "Sort", [sort.source], parameters)
        self._with_keys(node, "Sort Key", sort.order, parameters)
        return self._with_keys(node, "Presorted Key", sort.order[: sort.presorted], parameters)

    def _append(self, append: ops.Append, parameters: Parameters) -> Node:
        node = self._above("Merge Append" if append.order else "Append", append.sources, parameters)
        return self._with_keys(node, "Sort Key", append.order, parameters)

    def _distinct(self, distinct: ops.Distinct, parameters: Parameters) -> Node:
        return self._with_keys(self._above("Unique", [distinct.source], parameters), "Group Key", distinct.keys, parameters)

    def _with(self, with_: ops.With, parameters: Parameters) -> Node:
        queries = [self.node(query, parameters) for _, query in with_.queries]
        for (name, _), query in zip(with_.queries, queries):
            query.heading = f"CTE {quoted_name(self._facts.names[name].name)}"
        node = self.node(with_.source, parameters)
        node.children[:0] = queries
        return node

    def _lock_rows(self, lock: ops.LockRows, parameters: Parameters) -> Node:
        return _locking(self._above("LockRows", [lock.source], parameters), lock.tables[-1].wait)

    def _skip_locked(self, skip: ops.SkipLocked, parameters: Parameters) -> Node:
        node = self._above("LockRows", [skip.candidates, skip.source], parameters[: skip.after])
        node.children[0].heading, node.children[1].heading = "Candidates", "For Each Locked Candidate"
        return _locking(node, RowWait.SKIP)

    def _mutate(self, mutate: ops.Mutate, parameters: Parameters) -> Node:
        write = mutate.write
        node = self._on(write.command.capitalize(), write.table.name, write.names)
        node.facts |= {"Node Type": "ModifyTable", "Operation": write.command.capitalize()}
        node.children = [self.node(mutate.source, parameters)]
        if (conflict := write.conflict) is not None:
            node.details["Conflict Resolution"] = "NOTHING" if conflict.update is None else "UPDATE"
            node.details |= {"Conflict Arbiter Indexes": [each.index.name for each in conflict.arbiters]} if conflict.arbiters else {}
        if write.triggers is not None:
            node.details["Triggers"] = list(dict.fromkeys([each.descriptor.name for each in write.triggers.triggers]))
        self._printer(node, parameters).name_subplans(mutate.scalars)
        return node

    def _snapshot(self, snapshot: ops.Snapshot, parameters: Parameters) -> Node:
        return self.node(snapshot.source, parameters)

    # ---- Operators with several sources ----

    def _nested_loop(self, join: ops.NestedLoop, parameters: Parameters) -> Node:
        node = _join("Nested Loop", join.kind)
        node.children = [self.node(join.source, parameters), self.node(join.inner, parameters)]
        return node

    def _hash_join(self, join: ops.HashJoin, parameters: Parameters) -> Node:
        method = "Merge" if isinstance(join, ops.MergeJoin) else "Hash"
        node = _join(f"{method} Join" if join.keys else "Nested Loop", join.kind)
        node.children = [self.node(join.source, parameters), self.node(join.inner, parameters)]
        if method == "Hash":
            node.children[1] = self._measured(Node(title="Hash" if join.keys else "Materialize", children=node.children[1:]), join.inner)
        printer = self._printer(node, parameters)
        keys = joined_by_and([f"({printer.text(ours)} = {printer.text(theirs)})" for ours, theirs in join.keys])
        texts = {f"{method} Cond": keys, "Join Filter": printer.conjunction(join.conditions)}
        node.details |= {name: text for name, text in texts.items() if text}
        return node

    def _set_operation(self, operation: ops.SetOperation, parameters: Parameters) -> Node:
        command = ("Except" if operation.is_except else "Intersect") + (" All" if operation.is_all else "")
        facts = {"Node Type": "SetOp", "Command": command}
        return self._above(f"HashSetOp {command}", [operation.source, operation.other], parameters, facts)

    def _recursive_union(self, union: ops.RecursiveUnion, parameters: Parameters) -> Node:
        self._recursions.append(union.name)
        node = self._above("Recursive Union", [union.source, union.step], parameters)
        self._recursions.pop()
        return node

    def _other(self, operator: ops.Operator, parameters: Parameters) -> Node:
        """Describe an operator that has PostgreSQL's name, and no details."""
        parts = operator.parts
        node = self._above(type(operator).__name__, [part for part in parts if isinstance(part, ops.Operator)], parameters)
        for part in parts:
            if isinstance(part, ops.Subplan):
                self._printer(node, parameters).name_subplan(part)
        return node


def _without_values(stage: StageLines) -> StageLines:
    return msgspec.structs.replace(stage, keys=stage.keys and HIDDEN, sql=stage.sql and HIDDEN, calls=())


def _join(method: str, kind: ops.JoinKind) -> Node:
    title = method if kind is ops.JoinKind.INNER else f"{method.removesuffix(' Join')} {kind.value} Join"
    return Node(title=title, facts={"Node Type": method, "Join Type": kind.value})


def _add_access(node: Node, scan: ops.Scan, printer: ScalarPrinter) -> None:
    """Add the details that say how a scan finds and filters its rows."""
    if index_conditions := scan.search.conditions if scan.search else scan.access.taken:
        node.details["Index Cond"] = printer.conjunction(index_conditions)
    if scan.conditions:
        node.details["Filter"] = printer.conjunction(scan.conditions)
    for path, _ in scan.intersected:
        node.details[f"Intersected Index {quoted_name(path.index.name)}"] = printer.conjunction(path.of_table(path.access.taken))
    if scan.nearest:
        node.details["Order By"] = printer.text(scan.nearest.distance)
    if (skipped := scan.access.skipped) is not None:
        node.details["Skipped Column"] = quoted_name(rows_of(scan.access.table).key_columns()[skipped].name)


def _indexes_of(scan: ops.Scan) -> Sequence[IndexDescriptor]:
    if scan.nearest:
        return [scan.nearest.index]
    return scan.search.indexes if scan.search else [scan.index.index] if scan.index else []


def _locking(node: Node, wait: RowWait) -> Node:
    node.details |= {"Wait Policy": _WAITS[wait]} if wait in _WAITS else {}
    return node


_DESCRIPTIONS: dict[type[ops.Operator], Callable[[Describer, Any, Parameters], Node]] = {
    ops.Values: Describer._values,
    ops.Scan: Describer._scan,
    ops.PartitionScan: Describer._partition_scan,
    ops.VirtualScan: Describer._virtual_scan,
    ops.DuckdbQuery: Describer._duckdb_query,
    ops.Adaptive: Describer._adaptive,
    ops.CteScan: Describer._cte_scan,
    ops.Filter: Describer._filter,
    ops.Materialise: Describer._materialise,
    ops.Project: Describer._project,
    ops.ProjectSet: Describer._project_set,
    ops.NextValues: Describer._next_values,
    ops.Aggregate: Describer._aggregate,
    ops.Window: Describer._window,
    ops.DuckdbStep: Describer._duckdb_step,
    ops.Sort: Describer._sort,
    ops.Distinct: Describer._distinct,
    ops.With: Describer._with,
    ops.LockRows: Describer._lock_rows,
    ops.SkipLocked: Describer._skip_locked,
    ops.Mutate: Describer._mutate,
    ops.Snapshot: Describer._snapshot,
    ops.NestedLoop: Describer._nested_loop,
    ops.HashJoin: Describer._hash_join,
    ops.MergeJoin: Describer._hash_join,
    ops.Append: Describer._append,
    ops.SetOperation: Describer._set_operation,
    ops.RecursiveUnion: Describer._recursive_union,
}
