"""A large query as a graph of stages, and where its tables lie.

    s1  scan of orders, divided      ─ hash of o_orderkey ─┐
    s2  scan of lineitem, divided    ─ hash of l_orderkey ─┴▶ s3  join, partial groups ─ all rows ─▶ the gateway's query

A stage is one query in DuckDB's dialect.  It runs as one *task* on each of some nodes, and its rows stay there until other stages have
read them.  An `Exchange` says which of these rows each task of a reader gets.

Invariants:
- The rows of a stage are those of all its tasks together, however its divided scans and its repartitioned inputs are divided.
- A stage with neither of these has one task.

Not here: making the graph (`dsdb.sql.plan.exchanges`), and running it (`dsdb.flow.graph`).
"""

import enum
from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from dsdb.sql.ports.stages import ColumnCall, KeyEdge, SideTable, TableScan
from dsdb.sql.python.vector_functions import VectorFunction

BUCKETS = 4_096
"""A repartition by hash gives each row one of so many buckets, and each task an interval of them."""
ANY_BUCKET, ALL_BUCKETS = BUCKETS, BUCKETS + 1
"""The buckets of rows with a very common key: on one side of a join any one task gets such a row, and on the others all tasks do."""
BUCKETED = "bucketed"
"""The name of the rows in the query that computes their buckets."""


class ExchangeKind(enum.Enum):
    """Which rows of a stage each task of a reader gets."""

    ALL = "all"
    """All of them: a broadcast, or a gather if the reader has one task."""
    LOCAL = "local"
    """Those that are on its node."""
    HASH = "hash"
    """Those in its buckets."""
    ORDER = "order"
    """Those in its interval of a column's values.  The intervals follow the order of the tasks."""


class SortColumn(msgspec.Struct, frozen=True, array_like=True):
    """The first key of a sort."""

    name: str
    is_descending: bool
    nulls_first: bool


class Exchange(msgspec.Struct, frozen=True, kw_only=True):
    """An input of a stage that has the rows of another stage, or of a table at the gateway."""

    name: str
    source: str
    kind: ExchangeKind
    columns: tuple[tuple[str, str], ...]
    """The name of each column in the source, and in this input."""
    bucket_sql: str = ""
    """For HASH: the query that gives the bucket of each row."""
    order: SortColumn | None = None
    """For ORDER, by the column's name in the source."""
    keys: str = ""
    """The keys of a repartition in words, for EXPLAIN."""


class ScanInput(msgspec.Struct, frozen=True, kw_only=True):
    """An input of a stage that reads a table."""

    name: str
    table_name: str
    """The name of the scanned rows in the stage's query."""
    leaf: str
    """The input name of the table's use in the statement."""
    scan: TableScan
    is_divided: bool
    """Whether each task reads a part of the rows.  Otherwise each reads all of them from its own replicas."""
    rows: float
    """Expected rows in the spans."""
    is_restricted: bool
    """Whether the statement wants only some rows of the table."""
    passing_sql: str | None = None
    """The query for the rows that pass the table's conditions, if there are any and they may be evaluated twice."""
    calls: tuple[ColumnCall, ...] = ()


class ScaledForm(msgspec.Struct, frozen=True, array_like=True):
    """A DECIMAL(precision, scale) for the values of a plain DECIMAL column.  has_scales: they may have fewer digits after the point."""

    precision: int
    scale: int
    has_scales: bool


class ScaledQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A faster query for a stage, which reads some plain DECIMALs as numbers (`dsdb.sql.plan.runs.scaled_decimals`)."""

    sql: str
    forms: dict[str, ScaledForm]
    """By the names of the columns.  The query serves only for rows whose values fit these."""


class Stage(msgspec.Struct, frozen=True, kw_only=True):
    """A query that runs on some nodes.  It may have inputs that the query does not read, whose keys only restrict its scans."""

    name: str
    sql: str
    schema: bytes
    """The Arrow schema of its rows, serialised."""
    scans: tuple[ScanInput, ...]
    exchanges: tuple[Exchange, ...]
    edges: tuple[KeyEdge, ...] = ()
    """Join keys by which its inputs restrict each other."""
    beside: tuple[SideTable, ...] = ()
    """Large values of parameters."""
    functions: tuple[VectorFunction, ...] = ()
    scaled: ScaledQuery | None = None
    sampled: str | None = None
    """The column of its rows by which a reader repartitions them in order."""
    rows: float = 0.0
    """Expected rows."""
    is_scan: bool = False
    """Whether its query only returns columns of its first scan, and so need not run."""
    key_inputs: tuple[str, ...] = ()
    """The inputs that the query does not read."""


class KeySample(NamedTuple):
    """Ascending keys, between which lie about equal numbers of a table's rows."""

    keys: tuple[bytes, ...] = ()
    first_column: str | None = None
    """The name of the key's first column, if the query reads it, its values are integers or dates, and the keys ascend with them."""
    first_values: tuple[int, ...] = ()
    """Its value in each of the keys."""


class StageGraph(NamedTuple):
    """Stages, each after those that it reads, and the inputs of the gateway's query."""

    stages: tuple[Stage, ...]
    results: tuple[Exchange, ...]
    samples: Mapping[str, KeySample]
    """By leaf.  The gateway divides scans at these keys."""
    is_forced: bool = False
    """Whether all nodes share even few rows."""


class Workers(NamedTuple):
    """The nodes that can work on a query.  The gateway is among them."""

    nodes: tuple[int, ...]
    replicated: frozenset[str]
    """The leaves of which each of these nodes has all rows."""
