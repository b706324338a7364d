"""The operators that a query's plan consists of.  The executor runs this tree, and EXPLAIN prints it.

    SELECT o.id, c.name FROM orders o JOIN customers c ON c.id = o.customer ORDER BY o.id DESC LIMIT 20

    Adaptive ─┬─ Project ◀─ Limit ◀─ NestedLoop ◀─┬─ Scan of orders, backwards
              │                                   └─ Scan of customers, id = $1      runs for each order, with its customer as $1
              └─ DuckdbQuery                                                         runs instead, if the rows are too many

A row is a tuple.  Scalars are bound trees (`dsdb.sql.ir.scalars`) over the columns of an operator's source.  A column of an outer query
is a parameter there (`Arguments`), and a sub-query is a `PlannedQuery`.

Invariants:
- A tree holds no parameter's value, and no run changes it.  It serves only the runs for which its `Assumptions` hold.
- The two sides of an `Adaptive` have no effects, and give the same rows.

Not here: how a tree is chosen (`tree`), and how it runs (`dsdb.sql.execute.operators`).
"""

import enum
from collections.abc import Callable, Sequence
from functools import cache, cached_property
from typing import Any, NamedTuple, Protocol, get_args

import msgspec

from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.bind.writes.bound_write import Write
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.ir.relational import Query, SubQueryKind, own_nodes
from dsdb.sql.ir.scalars import AggregateCall, Scalar, SortKey
from dsdb.sql.plan.access.index_paths import IndexPath
from dsdb.sql.plan.access.inverted_paths import InvertedPath
from dsdb.sql.plan.access.nearest_paths import NearestOrder
from dsdb.sql.plan.access.pruning import Pruning
from dsdb.sql.plan.access.spans import KeyAccess
from dsdb.sql.plan.access.virtual_keys import Lookup
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.duckdb_plans.select import SelectPlan
from dsdb.sql.plan.estimates.selectivity import StatisticsOf
from dsdb.sql.ports.transactions import LockStrength, RowWait
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.table.partitions.levels import bound_of
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.datum import Datum


class Estimate(NamedTuple):
    """The expected work of one run of an operator, with its sources.  A cost of 1 is that of scanning one row.

    rows: less than one if most runs give none.  startup: the part of the cost that comes before the first row.
    is_single: it certainly gives at most one row.
    """

    rows: float
    cost: float
    startup: float = 0.0
    is_single: bool = False

    def cost_of_first(self, rows: float) -> float:
        """Return the cost of giving only the first rows."""
        return self.startup + (self.cost - self.startup) * min(rows / max(self.rows, 1.0), 1.0)


class DuckdbWork(NamedTuple):
    """What DuckDB would do in place of a scan.

    cells: the values that it reads.  pairs: the rows that it tests for each outer row.  index_id: of the covering index that it scans.
    """

    cells: float
    pairs: float
    index_id: int | None = None


class Operator(msgspec.Struct, frozen=True, kw_only=True, eq=False, dict=True):
    """A step of a plan.  columns: the DuckDB names of the values in its rows."""

    columns: tuple[str, ...]
    estimate: Estimate

    @cached_property
    def parts(self) -> "Sequence[Operator | Subplan]":
        """The operators and subplans directly below it."""
        parts: list[Operator | Subplan] = []
        for part in self._members():
            if isinstance(part, Operator):
                parts.append(part)
            elif part.operands or isinstance(part, PlannedQuery):
                parts += subplans_in(part)
        return parts

    @property
    def own_scalars(self) -> Sequence[Scalar]:
        """The scalars that it evaluates itself."""
        return [part for part in self._members() if isinstance(part, Scalar)]

    def _members(self) -> "list[Operator | Scalar]":
        members: list[Operator | Scalar] = []
        waiting = [getattr(self, name) for name in _fields_with_parts(type(self))]
        while waiting:
            part = waiting.pop()
            if isinstance(part, (Operator, Scalar)):
                members.append(part)
            elif type(part) is tuple or isinstance(part, SortKey):
                waiting += reversed(part)
        return members


@cache
def _fields_with_parts(class_: type[Operator]) -> list[str]:
    """Return the names of the fields that may hold operators or scalars, the last one first."""

    def may_hold(type_: object) -> bool:
        return issubclass(type_, Operator | Scalar | SortKey) if isinstance(type_, type) else any(map(may_hold, get_args(type_)))

    return [field.name for field in reversed(msgspec.structs.fields(class_)) if may_hold(field.type)]


class Arguments(NamedTuple):
    """Columns of a row that an inner plan gets as parameters.  after: the number of parameters before them."""

    columns: tuple[str, ...]
    after: int


class Subplan(msgspec.Struct, frozen=True, kw_only=True, eq=False):
    """A sub-query in an expression.

    comparison: of ANY and ALL, over the columns `left` and `right`.  is_closed: only its arguments change within the statement.
    is_memoised: it has the same rows whenever it has the same parameters.
    """

    kind: SubQueryKind
    plan: Operator
    arguments: Arguments
    is_closed: bool
    has_effects: bool
    is_memoised: bool = False
    comparison: Scalar | None = None
    uncorrelated: "Callable[[Sequence[Datum]], LatePlan | None] | None" = None
    """Of an EXISTS, plans all arguments for which it is true, for a run with some parameters (`dsdb.sql.plan.tree.uncorrelated`)."""

    @property
    def is_constant(self) -> bool:
        """Whether it has the same value in the whole statement."""
        return self.is_closed and not self.arguments.columns


# ---- Sources ----


class Values(Operator, frozen=True, kw_only=True, eq=False):
    """Rows of expressions.  A SELECT without FROM has one empty row.  table: rows of values, in place of these."""

    rows: tuple[tuple[Scalar, ...], ...]
    table: list[tuple[Datum, ...]] | None = None


class IntersectedIndex(NamedTuple):
    """A further index in which a scan's rows must have entries.  entries_max: a run that finds more does without it."""

    path: IndexPath
    entries_max: int


class Scan(Operator, frozen=True, kw_only=True, eq=False):
    """Reads the rows of a table that lie in some spans of its primary key, or of an index.

    access: gives the spans, of the index if there is one.  is_covering: the rows are the entries of the index, and the table is not read.
    conditions: those that the spans do not decide.  is_ordered: the rows must come in key order, also if they lie in several spans.
    share: of the rows that are expected to pass the conditions.  lock: lock the rows at its keys as they are read.
    wanted: positions of the columns that the statement uses; the others may be NULL.
    is_for_write: the locks only make a write queue behind others (`Execution.get_for_update`), which deletes if strength is UPDATE.
    search: finds the rows in place of the spans, unless the values of the parameters leave it no entry to look for.
    """

    input_name: str
    table: TableDescriptor
    access: KeyAccess
    conditions: tuple[Scalar, ...]
    wanted: frozenset[int]
    in_duckdb: DuckdbWork
    carried: frozenset[int] = frozenset()
    """As of `BaseSource`."""
    share: float = 1.0
    index: IndexPath | None = None
    is_covering: bool = False
    entry_conditions: tuple[Scalar, ...] = ()
    """Those of the conditions that are tested on the entries of the index, before their rows are fetched."""
    intersected: tuple[IntersectedIndex, ...] = ()
    """These only spare lookups.  The conditions are tested all the same."""
    is_ordered: bool = False
    is_backwards: bool = False
    first_rows: int = 0
    """The rows that it is expected to read if a `Limit` stops it.  So one request usually suffices."""
    merged: int = 0
    """The number of first key columns that do not count for the order (`KeyOrder`)."""
    lock: RowWait | None = None
    strength: LockStrength = LockStrength.UPDATE
    is_for_write: bool = False
    nearest: NearestOrder | None = None
    """The rows come by a vector index, roughly in this order."""
    search: InvertedPath | None = None


class PartitionPlans(Protocol):
    """Plans the reads of leaves, each when a run first needs it."""

    def plan(self, leaf: TableDescriptor, parameters: Sequence[Datum] | None, statistics_of: StatisticsOf) -> Operator:
        """Return the plan for a run.  parameters: None if they are too large to look at."""


class PartitionScan(Operator, frozen=True, kw_only=True, eq=False):
    """Reads the partitions of a table that pruning leaves in a run, each by a plan of its own.

    sample: the plan of one leaf, from which the estimates come.  count: the leaves that a run is expected to read.
    order: all plans have it.  is_descending: not None if it follows the bounds, so that leaves other than default ones need no merge.
    """

    pruning: Pruning
    plans: PartitionPlans
    sample: Operator
    count: float
    order: tuple[SortKey, ...]
    is_descending: bool | None
    is_correlated: bool

    def in_turn(self, leaves: Sequence[TableDescriptor]) -> Sequence[TableDescriptor] | None:
        """Return leaves so that one after another gives the order; None if their rows must be merged."""
        if not self.order or len(leaves) < 2:
            return leaves
        if self.is_descending is None or any(bound_of(leaf).is_default for leaf in leaves):
            return None
        return leaves[::-1] if self.is_descending else leaves


class VirtualScan(Operator, frozen=True, kw_only=True, eq=False):
    """Reads the rows of a virtual table: all, or those that have the keys of a lookup.

    is_correlated: the keys come from outer rows.  wanted: positions of the columns that the statement uses.
    """

    input_name: str
    table: TableDescriptor
    lookup: Lookup | None
    is_correlated: bool
    wanted: frozenset[int]


class KeySearch(NamedTuple):
    """Finds the few rows of a table that DuckDB then reads by their keys.

    key: the columns of the plan that have the primary key.  budget: beyond this cost, DuckDB scans the table after all.
    """

    input_name: str
    table: TableDescriptor
    plan: Operator
    key: tuple[str, ...]
    budget: int


class EarlyValue(NamedTuple):
    """A sub-query that runs before DuckDB does.

    is_list: IN or `= ANY` looks for a value among its rows.  rows_max: with more rows it cannot become a parameter.
    """

    query: Query
    is_list: bool
    rows_max: int


class LatePlan(NamedTuple):
    """A plan that a run makes, such as that of an early value or of the rest of its query.  results: the types of its columns."""

    root: Operator
    results: tuple[ResultColumn, ...]
    assumptions: Assumptions


class EarlyValues(Protocol):
    """Finds the sub-queries that run before a query, and plans them and the rest when a run needs that.

    after: the number of parameters before theirs.  tables: of the query.  compiled: the executor's cache of the plans.
    """

    after: int
    tables: Sequence[TableDescriptor]
    compiled: dict[object, list[Any]]

    @property
    def values(self) -> Sequence[EarlyValue]:
        """The sub-queries; perhaps none."""

    def plan_value(self, value: EarlyValue, parameters: Sequence[Datum]) -> LatePlan:
        """Plan a sub-query.  It gives one row too many if it has more."""

    def plan_rest(self, known: Sequence[EarlyValue], parameters: Sequence[Datum]) -> LatePlan:
        """Plan the query with parameters in place of some sub-queries, in their order."""


class DuckdbQuery(Operator, frozen=True, kw_only=True, eq=False):
    """A query that runs in stages, in DuckDB.

    stages: plans them at the first call.  results: the types of its columns.  is_correlated: it may need arguments.
    by_rows: plans the same query for the row executor, which decides if DuckDB fails.
    is_guarded: DuckDB may fail in a sub-query that no row needs (`dsdb.sql.duckdb.evaluation_order`).
    """

    results: tuple[ResultColumn, ...]
    stages: Callable[[], SelectPlan]
    is_correlated: bool
    by_rows: Callable[[], Operator] | None = None
    is_guarded: bool = False
    searches: tuple[KeySearch, ...] = ()
    early_values: EarlyValues | None = None
    own_cost: float = 0.0
    """What it would add to the cost of a larger query in DuckDB."""


class Replanned(NamedTuple):
    """What a run did in place of a `DuckdbQuery`: the plans of its early values, and that of the rest, which had these parameters.

    purpose: of the `Fallback`, if the rest is one.
    """

    values: Sequence[Operator]
    rest: Operator | None = None
    parameters: Sequence[Datum] = ()
    purpose: str = ""


class Fallback(NamedTuple):
    """A plan that does without an assumption of the first one (`dsdb.sql.plan.tree.fallbacks`).

    purpose: for EXPLAIN.  plan: makes it for a run with some parameters.
    """

    purpose: str
    plan: Callable[[Sequence[Datum]], LatePlan]


class Adaptive(Operator, frozen=True, kw_only=True, eq=False):
    """Runs a query by rows, or in DuckDB if the rows cost more than the budget."""

    by_rows: Operator
    in_duckdb: DuckdbQuery
    budget: int
    duckdb_runs: int
    """How many first runs go to DuckDB at once, because the rows are expected to cost more than the budget."""
    probes: tuple[int, ...] = ()
    """The budgets of short trials in the first and the second run; 0 for no trial.  `duckdb_runs` counts the runs after these."""
    fallbacks: Callable[[], Sequence[Fallback]] = tuple
    """Returns further plans for the row executor, which a run tries in their order if the first uses up its budget."""

    @property
    def is_unlikely(self) -> bool:
        """Whether there are any."""
        return self.duckdb_runs > 0


class CteScan(Operator, frozen=True, kw_only=True, eq=False):
    """The rows of a query of `With`, or the newest rows of a `RecursiveUnion`."""

    name: str


# ---- Operators with one source ----


class Unary(Operator, frozen=True, kw_only=True, eq=False):
    """An operator that works on the rows of a source."""

    source: Operator


class Filter(Unary, frozen=True, kw_only=True, eq=False):
    """Keeps the rows that satisfy all conditions, which it tests in their order."""

    conditions: tuple[Scalar, ...]
    one_time: int = 0
    """So many first conditions have one value for all rows of a run.  If one of them fails, the filter stops its source."""


class Project(Unary, frozen=True, kw_only=True, eq=False):
    """Computes values for each row.  keeps_source: they follow the source's columns."""

    values: tuple[Scalar, ...]
    keeps_source: bool = False


class ProjectSet(Unary, frozen=True, kw_only=True, eq=False):
    """Repeats each row for the values of set-returning functions, which follow its columns.  The shorter sets end with NULLs.

    Over one empty row it scans a function in FROM.  is_outer: a row without values stays, with NULLs.
    """

    calls: tuple[Scalar, ...]
    is_outer: bool


class NextValues(Unary, frozen=True, kw_only=True, eq=False):
    """Adds a column for each call of nextval(), and takes the values for many rows at once.  sequences: the arguments, without columns."""

    sequences: tuple[Scalar, ...]


class Aggregate(Unary, frozen=True, kw_only=True, eq=False):
    """Gives a row of keys and aggregates for each group.  Without keys, all rows are one group, also if there are none.

    sets: the columns of the keys of each grouping set.  The other keys are NULL in its rows.
    """

    keys: tuple[Scalar, ...]
    sets: tuple[frozenset[str], ...]
    aggregates: tuple[AggregateCall, ...]
    presorted: tuple[int, ...] = ()
    """The places of the keys by which the rows come sorted.  It gives the groups whenever these change."""


class Window(Unary, frozen=True, kw_only=True, eq=False):
    """Adds a column for each of some calls with OVER, which have the same PARTITION BY and ORDER BY.  Both are elements of an order."""

    partition: tuple[SortKey, ...]
    order: tuple[SortKey, ...]
    calls: tuple[AggregateCall, ...]
    presorted: int = 0
    """By how many first keys of both the rows come sorted.  It gives rows whenever these change."""


class DuckdbStep(Unary, frozen=True, kw_only=True, eq=False):
    """Runs a query in DuckDB, whose only table has the source's rows.  inputs: the types of these."""

    inputs: tuple[ResultColumn, ...]
    stages: Callable[[], SelectPlan]


class Sort(Unary, frozen=True, kw_only=True, eq=False):
    """Sorts rows.  order: elements of ORDER BY.  presorted: by how many of them the rows come sorted, which makes it incremental."""

    order: tuple[SortKey, ...]
    presorted: int = 0


class Distinct(Unary, frozen=True, kw_only=True, eq=False):
    """Keeps the first of the rows that have equal keys."""

    keys: tuple[Scalar, ...]


class Limit(Unary, frozen=True, kw_only=True, eq=False):
    """Skips some rows, and stops its source after some more."""

    limit: Scalar | None
    offset: Scalar | None = None
    gives_skipped: bool = False
    """Whether it gives the rows before the offset too, for a sort and another `Limit` above."""


class With(Unary, frozen=True, kw_only=True, eq=False):
    """Names queries for the `CteScan`s of its source.  Each runs when it is first read.

    writes: the names of those that change rows.  They run after the source if it has not read them, the last one first.
    lazy: the names of those with other effects.  They compute only the rows that are read.
    """

    queries: tuple[tuple[str, Operator], ...]
    writes: tuple[str, ...] = ()
    lazy: tuple[str, ...] = ()


class Materialise(Unary, frozen=True, kw_only=True, eq=False):
    """Runs its source once in the statement, and gives the same rows to each run of the inner plan in which it stands."""


class ReadPresent(Unary, frozen=True, kw_only=True, eq=False):
    """Runs its source in a transaction of its own, for a policy's sub-query in a statement about the past."""


class LockedTable(NamedTuple):
    """A table whose rows are locked.  key: the columns that have the primary key of its row."""

    table: TableDescriptor
    key: tuple[str, ...]
    wait: RowWait
    strength: LockStrength
    tree: PartitionTree | None = None
    """As of `RowLock`."""

    @property
    def key_of(self) -> Callable[[Sequence[Datum]], bytes]:
        """The function from the values of `key` to the key of the row."""
        return (self.tree or rows_of(self.table)).key_of


class LockRows(Unary, frozen=True, kw_only=True, eq=False):
    """Locks the rows of tables that the source's rows come from.  has_effects: the source must not run twice."""

    tables: tuple[LockedTable, ...]
    has_effects: bool


class SkipLocked(Unary, frozen=True, kw_only=True, eq=False):
    """Locks those rows that no other transaction has locked, until it has enough for a LIMIT and OFFSET.

    candidates: gives the keys of all tables, in the query's order; its parameter limits their number.  source: gives the rows for one
    candidate, whose values are its parameters.  after: the number of parameters before these.  order: elements of ORDER BY, over the
    source's columns.  For a cursor it may also wait for the rows of all its tables.  has_effects: the search does, so it runs only once.
    """

    has_effects: bool
    order: tuple[SortKey, ...]
    candidates: Operator
    tables: tuple[LockedTable, ...]
    limit: Scalar | None
    offset: Scalar | None
    after: int


class Locking(enum.Enum):
    """When a write locks the rows that its source has found."""

    NONE = enum.auto()
    """It finds no rows of its table, or a `Scan` locks them."""
    BEFORE_RECORDING = enum.auto()
    """Before the source's reads are recorded, so that it can search again after a wait."""
    AFTER_EFFECTS = enum.auto()
    """After the only run of a source with effects."""


class Mutate(Unary, frozen=True, kw_only=True, eq=False):
    """Inserts, updates or deletes a row of a table for each row of the source, and gives the written rows if it has RETURNING.

    scalars: those that `write` refers to by number.  has_siblings: the statement has other writes too.
    """

    source_types: tuple[SqlType, ...]
    write: Write
    scalars: tuple[Scalar, ...]
    locking: Locking
    has_siblings: bool
    shares_table: bool
    """Whether one of these writes to the same table."""
    calls_volatile: bool = False
    """Whether it calls a user's volatile function, which must see the rows that it has written so far, or `Write.is_ordered`."""
    is_listed: bool = False
    """Whether it is an INSERT of VALUES."""
    is_streamed: bool = False
    """Whether its source calls such a function, so that it takes each row before the source makes the next."""
    tables: tuple[BaseSource, ...] = ()
    """All uses of tables in the statement.  Empty if it has other writes too, or may read by functions."""


class Snapshot(Unary, frozen=True, kw_only=True, eq=False):
    """Hides the writes of its source from the reads of its source."""


# ---- Operators with several sources ----


class JoinKind(enum.Enum):
    """Which sides of a join keep their rows without a match, or which rows of its source a semi- or anti-join keeps."""

    INNER = "Inner"
    LEFT = "Left"
    FULL = "Full"
    SEMI = "Semi"
    ANTI = "Anti"

    @property
    def only_filters(self) -> bool:
        """Whether the join gives rows of its source, once each and without further columns: those with a match, or those without."""
        return self is JoinKind.SEMI or self is JoinKind.ANTI


class NestedLoop(Unary, frozen=True, kw_only=True, eq=False):
    """Joins each row of the source with the rows that the inner plan gives for it, in the source's order.

    The runs of the inner plan for a batch of rows share their requests, unless it has effects.  So this is also the lookup join.
    """

    inner: Operator
    arguments: Arguments
    kind: JoinKind
    has_effects: bool
    is_memoised: bool = False
    """As in `Subplan`."""


class HashJoin(Unary, frozen=True, kw_only=True, eq=False):
    """Runs the inner plan once, and joins the source's rows with its rows, in the source's order.

    keys: pairs of equal values, of the source and of the inner plan; without any, all rows meet.  conditions: on the joined rows.
    """

    inner: Operator
    keys: tuple[tuple[Scalar, Scalar], ...]
    conditions: tuple[Scalar, ...]
    kind: JoinKind
    builds_late: bool = False
    """Whether the inner plan runs only when the source has given a row.  Otherwise it runs first, and may spare the source."""


class MergeJoin(HashJoin, frozen=True, kw_only=True, eq=False):
    """A join whose sides both come sorted by their first key, so that it holds only the inner rows for one batch of the source.

    arguments: give the inner plan the source's first key, at which it begins.
    """

    arguments: Arguments
    is_descending: bool


class Append(Operator, frozen=True, kw_only=True, eq=False):
    """Gives the rows of one source after another.  order: all sources have it, and their rows are merged."""

    sources: tuple[Operator, ...]
    order: tuple[SortKey, ...] = ()


class SetOperation(Unary, frozen=True, kw_only=True, eq=False):
    """INTERSECT or EXCEPT of the source's rows with those of another plan.  is_all: equal rows are counted."""

    other: Operator
    types: tuple[SqlType, ...]
    is_except: bool
    is_all: bool


class RecursiveUnion(Unary, frozen=True, kw_only=True, eq=False):
    """Gives the source's rows, and then those of a step over the newest rows, until it gives none.  name: of these rows in the step.

    It stands only as a query of `With`, and takes a step only when a reader wants more rows.
    """

    name: str
    step: Operator
    types: tuple[SqlType, ...]
    is_distinct: bool


class PlannedQuery(Scalar, frozen=True, eq=False):
    """A sub-query in a planned scalar.  Its operand, if any, is the value that ANY or ALL compares."""

    subplan: Subplan
    origin: object | None = None
    """A value that the copies of a volatile sub-query share (`origin_of`)."""

    def signature(self) -> object:
        """Return its plan, which equals only itself."""
        return self.subplan


def subplans_in(node: Scalar) -> list[Subplan]:
    """Return the plans of the sub-queries in a scalar."""
    return [part.subplan for part in own_nodes(node) if isinstance(part, PlannedQuery)]


def walk_plan(operator: Operator) -> list[Operator]:
    """Return an operator and all below it, depth first."""
    found: list[Operator] = []
    waiting: list[Operator | Subplan] = [operator]
    while waiting:
        part = waiting.pop()
        found.append(part.plan if isinstance(part, Subplan) else part)
        waiting += reversed(found[-1].parts)
    return found
