"""Chooses the index by which a leaf finds its rows in one run, or the table itself.

    with statistics       the way with the lowest cost, in rows of a scan: an entry costs one, a look-up `LOOKUP_ROWS`
    without statistics    the index of which the conditions pin most columns, if these are more than of the primary key

Statistics may be wrong or old, so a look-up ends at `entries_max` entries, and the leaf then reads the table after all.

Invariants:
- Up to FEW_ROWS rows are looked up even if a scan is as fast: the transaction then has read these rows only, and no others can conflict.

Not here: which indexes fit the conditions (`index_paths`); how entries are read (`execute.query.index_lookup`).
"""

from collections.abc import Mapping, Sequence

import msgspec

from dsdb.sql.plan.estimate import StatisticsOf, estimate_leaf
from dsdb.sql.plan.select import LeafPath, LeafPlan
from dsdb.sql.plurals import counted
from dsdb.storage.datum import Datum

LOOKUP_ROWS = 5_000
"""Looking up a row for a stage costs as much as scanning so many."""
FEW_ROWS = 64
ENTRIES_MAX = 1_000
"""Entries that are looked up in a table without statistics, at most."""


class IndexChoice(msgspec.Struct, frozen=True, kw_only=True):
    """How a leaf finds its rows.

    path: None to read the table; entries_max: with more entries, read the table after all; unused: why it does not use its other indexes,
    each with the index's name.
    """

    path: LeafPath | None = None
    entries_max: int = ENTRIES_MAX
    unused: tuple[tuple[str, str], ...] = ()
    joined_by: str | None = None
    """Name of the index that has found the rows which join with few others."""

    @property
    def name(self) -> str | None:
        """Name of the index that it uses."""
        return self.joined_by if self.path is None else self.path.name


NO_CHOICES: Mapping[str, IndexChoice] = {}


def choose_index(
    leaf: LeafPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf, *, lookup_rows: int = LOOKUP_ROWS
) -> IndexChoice:
    """Choose for one run.  lookup_rows: cost of a look-up.  Raises SqlErrors about a parameter's value."""
    if statistics_of(leaf.table) is None:
        return _by_pinned_columns(leaf)
    table_rows = estimate_leaf(leaf, parameters, statistics_of(leaf.table), None).rows_read
    entries_max = max(FEW_ROWS, int(table_rows / lookup_rows))
    best, least, unused = None, table_rows, dict[str, str]()
    for path in leaf.paths:
        entries = estimate_leaf(path.leaf, parameters, statistics_of(path.leaf.table), None).rows_read
        cost = entries if path.is_covering or entries <= FEW_ROWS else entries * lookup_rows
        if cost < least or (cost == least and best is None and path.leaf.access.equal):
            if best is not None:
                unused[best.name] = f"{path.name} is expected to read fewer rows"
            best, least = path, cost
        elif best is not None:
            unused[path.name] = f"{best.name} is expected to read fewer rows"
        else:
            unused[path.name] = f"reading {counted(round(table_rows), 'row')} of the table costs less than looking up {round(entries)}"
    return IndexChoice(path=best, entries_max=entries_max, unused=tuple(unused.items()))


def _by_pinned_columns(leaf: LeafPlan) -> IndexChoice:
    """Choose without statistics."""
    best = max(leaf.paths, key=lambda path: (path.leaf.access.rank, path.is_covering))
    if best.leaf.access.rank > leaf.access.rank:
        entries_max = ENTRIES_MAX if best.leaf.access.equal else FEW_ROWS
        return IndexChoice(
            path=best,
            entries_max=entries_max,
            unused=tuple([(path.name, f"{best.name} fits the conditions better") for path in leaf.paths if path is not best]),
        )
    return IndexChoice(unused=tuple([(path.name, "the table has no statistics yet") for path in leaf.paths]))
