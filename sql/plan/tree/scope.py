"""What the planner knows about a statement, and about the place of a query in it.

    parameters of a run:   the statement's │ arguments of the outer plans, outermost first │ statement values

Invariants:
- DuckDB names are unique in a statement.  So a query refers to an outer one exactly if it names one of its columns.
"""

import copy
import enum
import itertools
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import NamedTuple, TypeAlias

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.duckdb.support import needs_lazy_steps, supports
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.functions.sessions.effects import NEXT_VALUE
from dsdb.sql.ir.properties import has_effects, has_volatile, is_awaited, is_volatile, reads_session
from dsdb.sql.ir.relational import Block, Compound, CteReference, Item, Modify, Query, Relational, TableInput, ValuesList
from dsdb.sql.ir.rewriting import Tree, column_names, find_relations, nodes_in, relations_in
from dsdb.sql.ir.scalars import Call, ColumnRef, Constant, Parameter, Scalar, SortKey, column
from dsdb.sql.plan.access.constraints import ConstraintReader
from dsdb.sql.plan.access.index_paths import IndexPath
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.duckdb_plans.partition_groups import GROUPS_MAX, groups_of
from dsdb.sql.plan.estimates.selectivity import Selectivity, StatisticsOf, common_share, distinct_left
from dsdb.sql.plan.operators import Arguments, DuckdbWork, LatePlan, Operator
from dsdb.sql.ports.transactions import RowWait
from dsdb.sql.statistics.table import TableStatistics
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum

with deferrable_imports():
    from dsdb.sql.plan.estimates.index_statistics import index_statistics

Order: TypeAlias = tuple[SortKey, ...]
"""The elements of an ORDER BY."""

ALL_ROWS = float("inf")
PREDICATE_SHARE = 0.1
"""Share of the rows that a partial index has, if no sample tells."""


class Executor(enum.Enum):
    """The values of the setting `executor`: who runs the parts of a statement that both executors can run."""

    AUTO = "auto"
    ROWS = "rows"
    ENGINE = "engine"


class DuckdbOnlyError(FeatureNotSupportedError):
    """The row executor cannot run a part of a query.  Users see it only if DuckDB cannot run that part either."""

    def __init__(self, what: str) -> None:
        super().__init__(
            f"{what} is not supported together with row locks or calls that have effects", hint="Move one of them into a sub-query."
        )


class Options(NamedTuple):
    """What a plan depends on besides its query.

    uses_indexes: false for reads that are older than an index.  reads_past: the statement is AS OF SYSTEM TIME.
    values, is_heavy: the parameters of the run that is planned (`Assumptions`).  may_approximate: vector indexes may be used.
    locks_on_demand: the ways of waiting for which a query locks one row after another, even if it could lock all at once.
    """

    executor: Executor
    uses_indexes: bool
    reads_past: bool
    statistics_of: StatisticsOf
    values: Sequence[Datum] | None
    may_approximate: bool = True
    locks_on_demand: frozenset[RowWait] = frozenset()
    is_heavy: bool = False
    is_rewritten: bool = False
    """Whether the query is a part of a statement that has been rewritten and planned (`early_values`)."""
    has_early_values: bool = True
    """Whether sub-queries may run before DuckDB's parts."""
    expects_common_values: bool = False
    """Whether each lookup is taken to meet the most common value of its column, instead of an average one (`fallbacks`)."""
    may_stop_early: bool = True
    """Whether a SELECT that runs once may read its rows in the order of an index, in the hope that its first ones come soon."""


class Request(NamedTuple):
    """What an outer plan asks of a query.

    conditions: on its outputs.  order: which its rows must have.  rows: how many are probably read.
    columns: of a table, the only ones that are needed; None for all that the statement uses.
    """

    conditions: tuple[Scalar, ...] = ()
    order: Order = ()
    rows: float = ALL_ROWS
    columns: frozenset[str] | None = None


WHOLE = Request()
"""Asks for all rows, in any order."""


class OwnRead(NamedTuple):
    """The cheapest plan for a table's own conditions, and DuckDB's scan in its place."""

    plan: Operator
    in_duckdb: DuckdbWork


class NoOrderError(Exception):
    """No index gives the order of a request."""


class Planning:
    """The planning of one statement.

    trees: all its bound queries and scalars.  plan_query: plans any query of it.
    """

    def __init__(
        self,
        trees: Iterable[Tree],
        sources: Sequence[BaseSource],
        options: Options,
        assumptions: Assumptions,
        plan_query: "Callable[[Query | Item, Scope, Request], Operator]",
    ) -> None:
        self.options = options
        self.assumptions = assumptions
        self.plan_query = plan_query
        self.plan_again: Callable[[WholeQuery, Options], LatePlan] | None = None
        """Plans a part of the statement on its own, when a run needs that."""
        self.sources: dict[str, BaseSource] = {}
        self.has_trees = False
        """Whether the statement reads a partitioned table."""
        for source in sources:
            self.sources[source.input_name] = source
            self.has_trees |= source.tree is not None
        for source in sources if self.has_trees and not options.uses_indexes else ():
            # Like an index, a CHECK constraint may be younger than the rows that the statement reads.
            self.sources[source.input_name] = unchecked = source.copy()
            unchecked.checks = None
        self.used: set[str] = set()
        """The columns that are named outside the filters of tables."""
        self.types: dict[str, SqlType] = {}
        """The types of the used columns, and of the outputs of queries."""
        self.parameter_count = 0
        """The highest number of a parameter."""
        self.statistics: dict[int, tuple[TableDescriptor, TableStatistics | None]] = {}
        """Those that the plan rests on, by table id."""
        self.write_count = 0
        """The number of writes."""
        self.written_tables: list[int] = []
        """The `rows_id_of` each write's table."""
        self.items_planned = 0
        """Counts the plans for items of FROM, of which most are discarded."""
        self.unordered_cost = 0.0
        """What the last SELECT that may stop early would cost if it read all its rows instead (`fallbacks`)."""
        self.only_numbers = True
        """Whether nextval() is the only effect, and nothing can observe when it is called."""
        self.lazy_recursions: set[str] = set()
        """The names of the recursive queries that only the row executor may run."""
        self.counts: dict[int, tuple[Scalar, float]] = {}
        """Cache of the values of LIMITs and OFFSETs, by the ids of their scalars."""
        self.own_reads: dict[str, OwnRead] = {}
        """Cache, by input name."""
        self._origins: dict[str, str] = {}
        """For each column that only renames another, the name of that."""
        self._united: set[str] = set()
        """The columns of set operations, which have the names of their left sides."""
        self._constraints: dict[BaseSource, ConstraintReader] = {}
        self._selectivities: dict[tuple[str, int], Selectivity] = {}
        self._numbers = itertools.count(1)
        for tree in trees:
            self._note_nodes(nodes_in(tree))
            for relation in relations_in(tree):
                self._note_relation(relation)
        for source in sources:
            for condition in source.conditions():
                self._note_nodes([node for node in nodes_in(condition) if isinstance(node, (Parameter, Constant))])
        assumptions.count = self.parameter_count

    def _note_relation(self, node: Relational) -> None:
        if isinstance(node, Query) and node.ctes:
            self.lazy_recursions.update(cte.name for cte in node.ctes if needs_lazy_steps(cte, node))
        if isinstance(node, Block):
            for name, value in node.outputs:
                self.types[name] = value.type
                if isinstance(value, ColumnRef) and value.name != name:
                    self._origins[name] = value.name
        elif isinstance(node, Compound):
            self._united.update(node.columns)
        elif isinstance(node, Modify):
            self.write_count += 1
            self.written_tables.append(rows_id_of(node.write.table))
        elif isinstance(node, ValuesList):
            self.types.update(zip(node.columns, node.types))
            if node.table is not None:
                self.parameter_count = max(self.parameter_count, node.table.parameter_count)

    def _note_nodes(self, nodes: Iterable[Scalar]) -> None:
        for node in nodes:
            if isinstance(node, ColumnRef):
                self.used.add(name := node.name)
                self.types.setdefault(name, node.type)
            elif isinstance(node, Parameter):
                self.parameter_count = max(self.parameter_count, node.number)
            elif isinstance(node, Constant):
                self.parameter_count = max(self.parameter_count, node.parameter or 0)
            elif isinstance(node, Call) and (reads_session(node) or (node.overload.has_effect and node.name != NEXT_VALUE)):
                self.only_numbers = False

    def finish(self) -> None:
        """Drop what only the search needed.  The plan keeps this object, for the stages of DuckDB."""
        self.assumptions.finish()
        self._constraints.clear()
        self._selectivities.clear()
        self.own_reads.clear()

    def of_partition(self, assumptions: Assumptions, statistics_of: StatisticsOf) -> "Planning":
        """Return the planning of one leaf, which takes the place of its partitioned table among the `sources`."""
        other = copy.copy(self)
        other.assumptions, other.options = assumptions, self.options._replace(statistics_of=statistics_of)
        other.sources, other.statistics, other.own_reads, other._selectivities = dict(self.sources), {}, {}, {}
        other._constraints = {}
        return other

    def scope(self) -> "Scope":
        """Return the scope of the outermost query."""
        return Scope(planning=self, count=self.parameter_count, reads_past=self.options.reads_past)

    def statistics_of(self, table: TableDescriptor) -> TableStatistics | None:
        """Return a table's statistics, and note that the plan rests on them."""
        if table.partition_key is not None:
            return None
        if table.table_id not in self.statistics:
            self.statistics[table.table_id] = table, self.options.statistics_of(table)
        return self.statistics[table.table_id][1]

    def constraints(self, source: BaseSource) -> ConstraintReader:
        """Return the reader of the conditions on a table."""
        if source not in self._constraints:
            self._constraints[source] = ConstraintReader(source.table, source.positions)
        return self._constraints[source]

    def selectivity(self, source: BaseSource, index: IndexPath | None = None, *, is_blind: bool = False) -> Selectivity:
        """Return the estimator of a table, or of an index whose entries differ from its rows.  is_blind: without statistics."""
        if is_blind:
            return Selectivity(self.constraints(source), None, self.assumptions)
        index = index if index is not None and (index.expressions or index.predicate) else None
        key = (source.input_name, 0 if index is None else index.index.index_id)
        if key not in self._selectivities:
            statistics = self.statistics_of(source.table)
            if index is None:
                found = Selectivity(self.constraints(source), statistics, self.assumptions, self.distinct)
            else:
                own = statistics and index_statistics(statistics, index)
                found = Selectivity(index.constraints, own, self.assumptions, self.distinct)
                found.rows *= PREDICATE_SHARE if index.predicate and own is statistics else 1.0
            found.expects_common_values = self.options.expects_common_values
            self._selectivities[key] = found
        return self._selectivities[key]

    def origin(self, name: str) -> str:
        """Return the column that another one only renames; that one itself if it renames none."""
        while name in self._origins:
            name = self._origins[name]
        return name

    def _stored_column(self, name: str) -> tuple[BaseSource, int] | None:
        name = self.origin(name)
        source = next((each for each in self.sources.values() if name in each.positions and each.is_stored), None)
        return None if source is None else (source, source.table.columns[source.positions[name]].column_id)

    def _is_united(self, name: str) -> bool:
        while name not in self._united and name in self._origins:
            name = self._origins[name]
        return name in self._united

    def distinct(self, name: str) -> float | None:
        """Return how many distinct values a column has in its whole table; None if unknown."""
        found = self._stored_column(name)
        return found and self.selectivity(found[0]).distinct(found[1])

    def common_share(self, name: str) -> float:
        """Return the share of its table's rows that have a column's most common value; 0 unless that is far above the mean."""
        found = self._stored_column(name)
        statistics = found and self.statistics_of(found[0].table)
        return common_share(statistics, found[1]) if found and statistics else 0.0

    def groups(self, keys: Sequence[Scalar], rows: float) -> float:
        """Return how many combinations of some keys' values there are among some rows."""
        groups = 1.0
        for name in sorted(column_names(keys)) if rows > 1 else ():
            found, distinct = self._stored_column(name), self.distinct(name)
            if found is None or distinct is None:
                groups *= math.sqrt(rows)
            else:
                # A join may repeat the rows that pass the table's own conditions.
                own = None if self._is_united(name) else self.own_reads.get(found[0].input_name)
                selectivity = self.selectivity(found[0])
                left = distinct_left(distinct, min(rows, own.plan.estimate.rows) if own else rows, selectivity.rows)
                groups *= min(left, selectivity.listed(found[0].conditions(), found[1])) if own else left
        return min(max(groups, 1.0), rows)

    def column(self, name: str) -> ColumnRef:
        """Make the node for a used column or an output."""
        return column(name, self.types[name], nullable=True)

    def new_column(self, type_: SqlType, like: Scalar | None = None) -> ColumnRef:
        """Make the node for a column that the plan adds.  like: the scalar whose values it has."""
        # A query that is planned again has columns that its first plan has added.
        while (name := f"v{next(self._numbers)}") in self.types:
            pass
        if isinstance(like, ColumnRef):
            self._origins[name] = like.name
        self.types[name] = type_
        self.used.add(name)
        return self.column(name)


def rows_id_of(table: TableDescriptor) -> int:
    """Return a number that is equal for tables which may share rows.  All parents, partitions and children have the same."""
    return -1 if table.partition_key or table.partition_of or table.inherits_from or table.child_generation else table.table_id


class WithQuery(NamedTuple):
    """A query of WITH, which runs once."""

    rows: float
    has_effects: bool = False


class Scope(msgspec.Struct, frozen=True, kw_only=True):
    """The place of a query in its statement.

    count: the number of parameters before the statement values.  outer: the parameter's number for each column of outer plans.
    ctes: the queries of WITH around it, by DuckDB name.  is_trial: an `Adaptive` is above, so DuckDB takes all of it or nothing.
    reads_past: its tables are read as of an earlier time.
    """

    planning: Planning
    count: int
    outer: Mapping[str, int] = {}
    ctes: Mapping[str, WithQuery] = {}
    is_trial: bool = False
    reads_past: bool = False

    def plan(self, query: Query | Item, request: Request = WHOLE) -> Operator:
        """Plan a query here.  Raises DuckdbOnlyError, NoOrderError."""
        return self.planning.plan_query(query, self, request)

    def with_arguments(self, names: Iterable[str]) -> "tuple[Scope, Arguments]":
        """Return the scope of an inner plan that gets some columns as parameters."""
        arguments = Arguments(tuple(sorted(names)), self.count)
        outer = {**self.outer, **{name: number for number, name in enumerate(arguments.columns, self.count + 1)}}
        return msgspec.structs.replace(self, count=self.count + len(arguments.columns), outer=outer), arguments

    def with_any_executor(self) -> "Scope":
        """Return the same scope, in which the setting `executor` forces nothing."""
        planning = copy.copy(self.planning)
        planning.options = planning.options._replace(executor=Executor.AUTO)
        return msgspec.structs.replace(self, planning=planning)

    def with_cte(self, name: str, query: WithQuery) -> "Scope":
        """Return the scope in which a query of WITH is known."""
        return msgspec.structs.replace(self, ctes={**self.ctes, name: query})

    def ctes_in(self, node: Tree) -> list[WithQuery]:
        """Return the outer queries of WITH that a tree reads."""
        return [self.ctes[each.target] for each in find_relations(node, CteReference) if each.target in self.ctes] if self.ctes else []

    def has_effects(self, node: Tree) -> bool:
        """Tell whether a tree locks rows or makes calls with effects, also through queries of WITH."""
        return has_effects(node) or any(cte.has_effects for cte in self.ctes_in(node))

    def has_volatile(self, node: Tree) -> bool:
        """Tell whether a tree may give other rows each time, also by the filters of its tables, such as TABLESAMPLE."""
        sources = [self.planning.sources[table.name] for table in find_relations(node, TableInput)]
        return has_volatile(node) or any(has_volatile(each) for source in sources for each in source.filters)

    def is_pure(self, *trees: Tree) -> bool:
        """Tell whether some trees give the same for the same outer rows, however often and whenever the statement evaluates them."""
        sources = [self.planning.sources[table.name] for tree in trees for table in find_relations(tree, TableInput)]
        parts = [*trees, *[each for source in sources for each in source.conditions()]]
        calls = [node for part in parts for node in nodes_in(part) if isinstance(node, Call)]
        return not any(is_volatile(each) or is_awaited(each) or reads_session(each) for each in calls) and not any(
            map(self.has_effects, trees)
        )

    def suits_duckdb(self, node: Tree) -> bool:
        """Tell whether DuckDB supports a tree, and one run of stages can give it all its inputs."""
        sources = [self.planning.sources[table.name] for table in find_relations(node, TableInput)] if self.planning.has_trees else []
        if sources and any(len(groups_of(source, self.planning.used)) > GROUPS_MAX for source in sources):
            return False
        return (
            supports(node, self.outer.keys(), self.planning.lazy_recursions) and not self.ctes_in(node) and not any(self.read_present(node))
        )

    def read_present(self, node: Tree) -> list[bool]:
        """Tell for each table of a tree whether it is read at another time than this scope's; [] if all are read at one."""
        sources = self.planning.sources
        return [sources[table.name].is_in_policy for table in find_relations(node, TableInput)] if self.reads_past else []
