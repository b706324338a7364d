"""Chooses, for one run in the engine, the leaves that scan an index in place of their table.

    with statistics       the index or table with the fewest rows in its spans
    without statistics    the index of which the conditions pin most columns, if these are more than of the primary key

Only an index that has all columns of a leaf can serve it.  Looking up rows by an index is the row executor's job (`tree.scans`).

Not here: which indexes fit the conditions (`index_paths`).
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

import msgspec

from dsdb.sql.plan.engine.select import LeafPlan, SelectPlan
from dsdb.sql.plan.estimates.estimate import StatisticsOf, estimate_leaf
from dsdb.sql.plan.runs.long_lists import scan_long_lists
from dsdb.storage.datum import Datum


class IndexChoice(msgspec.Struct, frozen=True, kw_only=True):
    """How a leaf finds its rows.  name: of the index, None for the table; unused: why it does not use its other indexes, by their names."""

    name: str | None = None
    unused: tuple[tuple[str, str], ...] = ()


NO_CHOICES: Mapping[str, IndexChoice] = {}


class IndexedQuery(NamedTuple):
    """A query whose leaves read their best indexes.  choices: by input name."""

    query: SelectPlan
    choices: Mapping[str, IndexChoice]


def with_indexes(query: SelectPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf, *, may_use: bool) -> IndexedQuery:
    """Choose for one run.  may_use: the indexes had all entries at its timestamp.  Raises SqlErrors about a parameter's value."""
    choices = {leaf.input_name: _choose(leaf, parameters, statistics_of) for leaf in query.leaves if leaf.covering and may_use}
    chosen = {name: choice.name for name, choice in choices.items() if choice.name is not None}
    if chosen:
        key = tuple(chosen.items())
        if key not in query.covered:
            query.covered[key] = query.with_leaves(lambda leaf: _reading(leaf, chosen.get(leaf.input_name)), keeps_texts=False)
        query = query.covered[key]
    return IndexedQuery(scan_long_lists(query, parameters, statistics_of), choices)


def _name(leaf: LeafPlan) -> str | None:
    return None if leaf.index is None else leaf.index.index.name


def _reading(leaf: LeafPlan, name: str | None) -> LeafPlan:
    return next((other for other in leaf.covering if _name(other) == name), leaf)


def _choose(leaf: LeafPlan, parameters: Sequence[Datum], statistics_of: StatisticsOf) -> IndexChoice:
    if statistics_of(leaf.table) is None:
        best, reason = max([leaf, *leaf.covering], key=lambda each: each.access.rank), "fits the conditions better"
    else:
        best = min([*leaf.covering, leaf], key=lambda each: estimate_leaf(each, parameters, statistics_of(each.table), None).rows_read)
        reason = "is expected to read fewer rows"
    reason = f"{_name(best) or 'the primary key'} {reason}"
    return IndexChoice(name=_name(best), unused=tuple([(_name(other) or "", reason) for other in leaf.covering if other is not best]))
