"""The stages of a query that run on other nodes: their scans, their SQL, and their measurements for EXPLAIN ANALYZE.

Not here: the stages of a large query that read each other's rows (`stage_graph`); the Protocol that runs them
(`ports.transactions.StageRunner`).
"""

from typing import Any

import msgspec

from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.storage.columnar.nearest.request import Nearest
from dsdb.storage.encoding.row_codec import LayoutColumn, RowLayout
from dsdb.storage.keys import Span

WIDE_BYTES = 1 << 10
"""Values of this size stay out of DuckDB where possible (`passed_columns`).  Only the gateway does that, so they are not repartitioned."""
LOCAL_SPANS_MAX = 16
"""More spans of one table, of keys that were listed, are read where they are led: a local scan asks the leaseholder for each."""


class ColumnBound(msgspec.Struct, frozen=True, array_like=True):
    """Bounds of a column's values: a scan may leave out rows outside them where that saves reading.

    low, high: as stored, for a DECIMAL its text; None for no bound.
    """

    column_id: int
    low: int | str | None
    high: int | str | None
    is_decimal: bool = False
    values: tuple[int, ...] | None = None
    """Of integers or dates, ascending: only rows with one of these are needed."""


class KeyEdge(msgspec.Struct, frozen=True, kw_only=True):
    """The query needs only rows of the target whose column has a value of the source's column.

    Tables are given by input name, columns by DuckDB name.
    """

    source: str
    source_column: str
    target: str
    target_column: str


class TableScan(msgspec.Struct, frozen=True, kw_only=True):
    """A read of rows of one primary index.

    spans: disjoint, ascending; layouts: all layouts that the rows may have; columns: in output order (a column that a row's layout lacks
    is NULL, or has its initial value); limit: most rows of all spans together, or None.
    """

    spans: tuple[Span, ...]
    layouts: tuple[RowLayout, ...]
    columns: tuple[LayoutColumn, ...]
    names: tuple[str, ...]
    limit: int | None = None
    bounds: tuple[ColumnBound, ...] = ()
    """Bounds that follow from the stage's query, which still checks each row."""
    initials: tuple[tuple[int, bytes], ...] = ()
    """(column id, encoded value) of columns that are not NULL in rows whose layout lacks them (`row_codec.encode_datum`)."""
    nearest: Nearest | None = None
    """Set by a scan of a vector index."""
    carried: tuple[int, ...] = ()
    placeholder_prefix: bytes = b""
    """Ids of columns that may have placeholders in place of large values, and the prefix of these (`dsdb.sql.table.placeholders`)."""


class ColumnCall(msgspec.Struct, frozen=True, array_like=True):
    """A call that adds a column to a scan (`dsdb.sql.duckdb.runtime.column_calls`).

    name: of that column; function: the key of an overload with `on_columns`; arguments: datums, and None in the place of `column`.
    is_certain: it fails for no row, so the query relies on its results.
    """

    name: str
    function: str
    column: str
    arguments: tuple[Any, ...]
    is_certain: bool


class SideTable(msgspec.Struct, frozen=True, array_like=True):
    """A small table that is sent along with a stage: keys for a semi-join, or a large value.  data: an Arrow stream."""

    name: str
    data: bytes


class LeafStage(msgspec.Struct, frozen=True, kw_only=True):
    """A stage that runs on the nodes that hold the rows: a scan, and one query in DuckDB's dialect over it."""

    scan: TableScan
    sql: str | None = None
    """The query, which calls the scan `input`, as in `SELECT c1, sum(c2) FROM input WHERE c3 > 5 GROUP BY 1`; None: return the rows."""
    is_rowwise: bool = True
    """Whether the query gives the same rows if it runs on any portions of the input, so that its result can be streamed."""
    is_partial: bool = False
    """Whether the reader needs the results of all portions before it goes on, as of aggregates, so that larger portions are better."""
    ordered: bool = False
    """Whether batches come in key order."""
    beside: tuple[SideTable, ...] = ()
    """Small tables that the query also reads."""
    functions: tuple[VectorFunction, ...] = ()
    """The functions of plpyarrow that it calls."""
    calls: tuple[ColumnCall, ...] = ()


class PythonCalls(msgspec.Struct, frozen=True, array_like=True):
    """The work of one of dsdb's Python functions that DuckDB has called.  function: its signature; seconds: of all threads."""

    function: str
    rows: int
    seconds: float


class FragmentCounts(msgspec.Struct, frozen=True, array_like=True):
    """Work of a node for a stage.

    moved_bytes: sent to the gateway from another node, or for a task of a graph, received from other nodes.
    seconds: in all; engine_s: in DuckDB.
    """

    rows_read: int = 0
    rows_given: int = 0
    blocks_read: int = 0
    blocks_pruned: int = 0
    seconds: float = 0.0
    engine_s: float = 0.0
    moved_bytes: int = 0
    python_calls: tuple[PythonCalls, ...] = ()
    """A function may occur several times."""

    def plus(self, more: "FragmentCounts") -> "FragmentCounts":
        """Add the counts of another fragment."""
        return FragmentCounts(*(ours + theirs for ours, theirs in zip(msgspec.structs.astuple(self), msgspec.structs.astuple(more))))


class StageReport:
    """Measurements of a stage, for EXPLAIN ANALYZE."""

    def __init__(self) -> None:
        self.nodes: dict[int, FragmentCounts] = {}
        """Counts by node id."""
        self.fragments = 0
        """Fragments that ran.  They are more than the nodes if some were repeated, or if the stage ran in two steps."""
        self.given_bytes = 0
        """The size of the rows that a stage of a graph has given."""
        self.gathered_bytes = 0
        """Bytes of its rows that the gateway has got from other nodes."""
        self.is_late_materialised = False
        """Whether the stage first found the keys of its rows, and then read the rows."""

    @property
    def rows_read(self) -> int:
        """Rows that all finished fragments have read."""
        return sum([counts.rows_read for counts in self.nodes.values()])

    def add(self, node_id: int, counts: FragmentCounts) -> None:
        """Add the counts of a finished fragment."""
        self.add_more(node_id, counts)
        self.fragments += 1

    def add_more(self, node_id: int, counts: FragmentCounts) -> None:
        """Add counts of work besides the fragments."""
        self.nodes[node_id] = self.nodes.get(node_id, FragmentCounts()).plus(counts)
