"""Before DuckDB joins large scans, the keys of smaller inputs choose their blocks, and drop their rows that have no partner.

    region (1 of 5 rows) ─▶ nation (5 of 25) ─▶ customer (30,000 of 150,000) ─▶ orders (46,000 of 1,500,000) ─▶ lineitem (3 %)

DuckDB knows only the number of rows of an Arrow table.  It takes every filter to leave a fifth of them, and passes no join keys to
its scans.  So this module goes from the smallest input to the largest, and filters each by the keys of those before it [Yang et al.,
"Predicate transfer", 2024].  A large scan is read only in its turn, and skips the blocks that have none of the keys.  It counts the
rows, and tries each filter on a sample.  Statistics only tell how soon a large table with conditions of its own has its turn.

Invariants:
- The query is unchanged, and gives the same result over the remaining rows (`dsdb.sql.plan.duckdb_plans.join_keys`).

Not here: the semi-joins of leaves that run where their ranges are led (`dsdb.sql.plan.runs.semi_joins`).
"""

import math
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import NamedTuple

import msgspec
import outcome
import pyarrow as pa
import trio

from dsdb.sql.plan.runs.key_filters import KEYS_MAX, KeyFilter, filtered, is_filterable
from dsdb.sql.ports.stages import ColumnBound, KeyEdge, TableScan
from dsdb.sql.resources.memory_budget import tied
from dsdb.storage.encoding.row_arrow import arrow_type

THREAD_ROWS_MIN = 400_000
"""Rows that one thread filters, at least."""
WHOLE_ROWS_MAX = 1_000_000
"""Most rows find a partner in a whole table, and the keys of a larger one take long to collect."""
PASSING_SHARE_MAX = 0.3
"""If more rows pass a filter, copying them costs more than it saves."""
SENT_SHARE_MAX = 0.8
"""The same for a filter whose join is in a later stage.  Each row that it drops need not be sent there."""
CONDITIONS_SHARE = 0.5
"""The share of its rows that a table's own conditions are taken to leave, without an estimate.  It decides only the order of the tables."""
LISTED_KEYS_MAX = 10_000
"""Up to so many keys are each compared with the values of a block.  Of more, only the least and the greatest are."""


class Filter(NamedTuple):
    """The keys that a column of an input must have.  share: of its rows that are expected to pass."""

    share: float
    column: str
    keys: KeyFilter
    share_max: float = PASSING_SHARE_MAX


class JoinInput(msgspec.Struct, kw_only=True):
    """An input of a query."""

    table: pa.Table | None
    """Its rows, or None until its turn."""
    rows: float = 0.0
    """The expected number of these, while they are not there."""
    read: Callable[[Sequence[Filter]], Awaitable[pa.Table | None]] | None = None
    """Reads them in its turn, and returns None if it cannot.  An input with neither is read afterwards, and gives no keys."""
    is_restricted: bool = True
    """Whether it has only some rows of a table."""
    passing: Callable[[pa.Table, Sequence[str]], Awaitable[pa.Table]] | None = None
    """Returns some columns of those of its rows that pass its conditions, if it has any."""
    passing_share: float = CONDITIONS_SHARE
    """The share of its rows that are expected to pass these."""
    is_joined: bool = True
    """Whether the query reads it.  Otherwise it only gives keys."""
    filters: list[Filter] = []
    """The keys of the inputs before it."""

    @property
    def size(self) -> float:
        """Its rows, as far as they are known."""
        return self.rows if self.table is None else float(self.table.num_rows)

    @property
    def expected_rows(self) -> float:
        """The rows that will remain."""
        return self.size * (1.0 if self.passing is None else self.passing_share) * math.prod(each.share for each in self.filters)


async def transfer_keys(inputs: Mapping[str, JoinInput], edges: Sequence[KeyEdge], large_rows: float, threads: int) -> bool:
    """Read the inputs that wait for their turn, and replace the tables by their remaining rows.  Return False if a read has failed.

    large_rows: filtering fewer rows takes longer than joining them.
    """
    waiting = {name: each for name, each in inputs.items() if each.table is not None or each.read is not None}
    later = inputs.keys() - waiting.keys()
    while waiting:
        own = waiting.pop(name := min(waiting, key=lambda name: waiting[name].expected_rows))
        if own.table is None and own.read is not None:
            own.table = await own.read(own.filters)
        if own.table is None:
            return False
        rows_before = own.table.num_rows
        own.table = await filtered_rows(own.table, own.filters, threads)
        edges = [edge for edge in edges if edge.target != name]
        useful = _leading_to({other for other in (*waiting, *later) if inputs[other].size >= large_rows}, edges)
        giving = [edge for edge in edges if edge.source == name and edge.target in useful and _has_keys(own.table, edge.source_column)]
        if giving:
            await _give_keys(own, rows_before, giving, inputs)
    return True


async def _give_keys(source: JoinInput, rows_before: int, edges: Sequence[KeyEdge], inputs: Mapping[str, JoinInput]) -> None:
    """Add the keys of an input to the filters of its edges' targets, unless they are too many.  rows_before: as it was read."""
    table = source.table
    assert table is not None, "it has had its turn"
    is_restricted = source.is_restricted or table.num_rows < rows_before
    if table.num_rows > (KEYS_MAX if is_restricted else WHOLE_ROWS_MAX):
        return
    keys = table if source.passing is None else await source.passing(table, sorted({edge.source_column for edge in edges}))
    for target, found in await trio.to_thread.run_sync(_filters, keys, keys.num_rows / max(rows_before, 1), edges, inputs):
        inputs[target].filters.append(found)


def with_key_bounds(scan: TableScan, filters: Sequence[Filter]) -> TableScan:
    """Return a scan that skips the blocks without any key of some filter."""
    ids = {name: column.column_id for name, column in zip(scan.names, scan.columns) if is_filterable(arrow_type(column))}
    bounds = [_bound(ids[each.column], each.keys) for each in filters if each.column in ids]
    return msgspec.structs.replace(scan, bounds=(*scan.bounds, *bounds))


def key_bounds(table: pa.Table, column: str) -> tuple[int, int] | None:
    """Return the least and the greatest key of a column; None if it has no value, or a type that is not filtered."""
    numbers = KeyFilter(table.column(column)).numbers if _has_keys(table, column) else None
    return (int(numbers.min()), int(numbers.max())) if numbers is not None and len(numbers) else None


def _bound(column_id: int, keys: KeyFilter) -> ColumnBound:
    if len(keys.numbers) > LISTED_KEYS_MAX:
        return ColumnBound(column_id, int(keys.numbers.min()), int(keys.numbers.max()))
    return ColumnBound(column_id, None, None, values=tuple(sorted(set(keys.numbers.tolist()))))


async def filtered_rows(table: pa.Table, filters: Sequence[Filter], threads_max: int) -> pa.Table:
    """Apply the filters that few rows pass, to parts of a table in parallel.  The result keeps its place in the statement's memory."""
    tried = [each._replace(share=each.keys.share(table.column(each.column))) for each in filters if _has_keys(table, each.column)]
    keys = [(each.column, each.keys) for each in sorted(tried, key=lambda each: each.share) if each.share <= each.share_max]
    if not keys:
        return table
    size = max(math.ceil(table.num_rows / threads_max), THREAD_ROWS_MIN)
    begins = range(0, max(table.num_rows, 1), size)
    parts: dict[int, outcome.Outcome[pa.Table]] = {}

    async def filter_part(begin: int) -> None:
        # An error is raised below, without a group.
        parts[begin] = await trio.to_thread.run_sync(outcome.capture, filtered, table.slice(begin, size), keys)

    async with trio.open_nursery() as nursery:
        for begin in begins:
            nursery.start_soon(filter_part, begin)
    return tied(pa.concat_tables([parts[begin].unwrap() for begin in begins]), table)


def _has_keys(table: pa.Table, column: str) -> bool:
    return column in table.schema.names and is_filterable(table.schema.field(column).type)


def _leading_to(large: set[str], edges: Sequence[KeyEdge]) -> set[str]:
    """Return the large inputs, and those whose keys can reach one."""
    found = set(large)
    while more := {edge.source for edge in edges if edge.target in found} - found:
        found |= more
    return found


def _filters(keys: pa.Table, kept_share: float, edges: Sequence[KeyEdge], inputs: Mapping[str, JoinInput]) -> list[tuple[str, Filter]]:
    """Return the filters along some edges, each with its target.  kept_share: of the source's rows, for a target that is not read yet."""
    made = {column: KeyFilter(keys.column(column)) for column in sorted({edge.source_column for edge in edges})}
    found = []
    for edge in edges:
        target, own = inputs[edge.target].table, made[edge.source_column]
        share = kept_share if target is None or not _has_keys(target, edge.target_column) else own.share(target.column(edge.target_column))
        share_max = PASSING_SHARE_MAX if inputs[edge.source].is_joined else SENT_SHARE_MAX
        if target is None or share <= share_max:
            found.append((edge.target, Filter(share, edge.target_column, own, share_max)))
    return found
