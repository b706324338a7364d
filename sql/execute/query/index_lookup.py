"""Finds rows by secondary indexes before a query runs, so that its leaves read these rows alone.

    WHERE city = 'Rome'     index (city): 'Rome', 3 │ 'Rome', 8  ─▶  the leaf reads the rows 3 and 8 of the table

Invariants:
- Entries and rows are read at one timestamp, and the leaf tests the conditions again.
- The transaction records what it read of the index, so a concurrent insert of a matching row is a conflict.
"""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from dsdb.sql.execute.query.index_entries import TooManyEntriesError, read_row_keys
from dsdb.sql.execute.query.lookup_joins import follow_joins
from dsdb.sql.execute.services import Execution
from dsdb.sql.plan.index_choice import IndexChoice, choose_index
from dsdb.sql.plan.index_paths import IndexPath
from dsdb.sql.plan.long_lists import scan_long_lists
from dsdb.sql.plan.select import LeafPlan, SelectPlan
from dsdb.sql.table.table_rows import rows_of
from dsdb.storage.keys import Span, point_span


class IndexedQuery(NamedTuple):
    """A query whose leaves read what indexes found.  choices: how leaves use their indexes, by input name."""

    query: SelectPlan
    choices: Mapping[str, IndexChoice]


async def use_indexes(query: SelectPlan, execution: Execution) -> IndexedQuery:
    """Find the rows of a query's leaves by indexes where that costs less.  Raises SqlErrors about a parameter's value, PortError."""
    query, choices = await _choose(query, execution)
    return IndexedQuery(scan_long_lists(query, execution.parameters, execution.services.statistics.of), choices)


async def _choose(query: SelectPlan, execution: Execution) -> IndexedQuery:
    choices: dict[str, IndexChoice] = {}
    if not any(leaf.indexes for leaf in query.leaves) or not await execution.may_use_indexes():
        return IndexedQuery(query, choices)
    found: dict[str, tuple[Span, ...]] = {}
    for leaf in query.leaves:
        if not leaf.paths:
            continue
        choice = choose_index(leaf, execution.parameters, execution.services.statistics.of)
        if choice.path is not None and not choice.path.is_covering:
            try:
                found[leaf.input_name] = await _find(leaf, choice.path.path, choice.entries_max, execution)
            except TooManyEntriesError:
                reason = f"more than {choice.entries_max} of its entries match"
                choice = IndexChoice(unused=((choice.path.name, reason), *choice.unused))
        choices[leaf.input_name] = choice
    await follow_joins(query, found, choices, execution)
    query = _covered(query, choices)
    if found:
        query = query.with_leaves(lambda leaf: _narrowed(leaf, found.get(leaf.input_name)), keeps_texts=True)
    return IndexedQuery(query, choices)


def _covered(query: SelectPlan, choices: Mapping[str, IndexChoice]) -> SelectPlan:
    """Replace the leaves whose index has all columns."""
    paths = {name: choice.path for name, choice in choices.items()}
    chosen = {name: path.path.index.index_id for name, path in paths.items() if path is not None and path.is_covering}
    if not chosen:
        return query
    found = query.covered.get(tuple(chosen.items()))
    if found is None:
        found = query.with_leaves(lambda leaf: _covering(leaf, chosen.get(leaf.input_name)), keeps_texts=False)
        query.covered[tuple(chosen.items())] = found
    return found


def _covering(leaf: LeafPlan, index_id: int | None) -> LeafPlan:
    return next((path.leaf for path in leaf.paths if path.is_covering and path.path.index.index_id == index_id), leaf)


def _narrowed(leaf: LeafPlan, found: tuple[Span, ...] | None) -> LeafPlan:
    return leaf if found is None else msgspec.structs.replace(leaf, access=msgspec.structs.replace(leaf.access, found=found))


async def _find(leaf: LeafPlan, path: IndexPath, entries_max: int, execution: Execution) -> tuple[Span, ...]:
    """Return the spans of the rows to which the entries refer.  Raises TooManyEntriesError."""
    rows = rows_of(leaf.table)
    with execution.txn.unrecorded() as reads:
        keys = await read_row_keys(rows, path, entries_max, execution)
    reads.keep()
    spans = leaf.access.spans(execution.parameters)
    if spans != (rows.span,):
        keys = [key for key in keys if any(span.contains(key) for span in spans)]
    return tuple([point_span(key) for key in sorted(keys)])
