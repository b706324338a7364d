"""Gives DuckDB numbers in place of texts that a query groups by.  Groups by several texts are three times as fast so.

    returnflag  'A' 'R' 'N' …   ─▶   0 2 1 …   ─▶ GROUP BY, ORDER BY ─▶   0 1 2   ─▶   'A' 'N' 'R'

Invariants:
- A column is encoded only if the query just groups by it, selects it, and sorts by it.
- The numbers have the order of the texts.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

import pyarrow as pa

from dsdb.sql.ir.relational import GroupElement, Select
from dsdb.sql.ir.rewriting import column_names, nodes_in
from dsdb.sql.ir.scalars import ColumnRef, sorted_values
from dsdb.sql.plan.duckdb_plans.select import LeafPlan, SelectPlan
from dsdb.sql.plan.runs.stages import scan_name
from dsdb.sql.types.sql_type import SqlType, TypeName

CODED_ROWS_MIN = 100_000
"""Smaller tables gain nothing."""
TEXTS_MAX = 255
_TEXTS = (TypeName.TEXT, TypeName.VARCHAR)


class EncodedScans(NamedTuple):
    """The scans of a query, some with numbers in place of texts."""

    tables: Mapping[str, pa.Table]
    texts: Mapping[int, pa.Array]
    """The texts that the numbers stand for, by position in the result."""

    def result(self, place: int, array: pa.ChunkedArray) -> pa.ChunkedArray:
        """Return a column of the result with its texts."""
        texts = self.texts.get(place)
        return array if texts is None else pa.chunked_array([texts.take(chunk) for chunk in array.chunks], texts.type)


NOT_ENCODED = EncodedScans({}, {})


class EncodableColumn(NamedTuple):
    """A column that can be encoded, its scan, and its positions in the result."""

    name: str
    scan: str
    places: Sequence[int]


def find_encodable(plan: SelectPlan, scanned: Mapping[str, pa.Table]) -> list[EncodableColumn]:
    """Find the columns worth encoding.  scanned: by `scan_name`; plan: a plain one."""
    chosen = []
    for name, places in _only_grouped(plan).items():
        leaf = next(leaf for leaf in plan.leaves if name in leaf.shipped)
        table = scanned[scan_name(leaf)]
        is_text = pa.types.is_dictionary(table.schema.field(name).type)
        if is_text and table.num_rows >= CODED_ROWS_MIN and not _is_filtered(leaf, name):
            chosen.append(EncodableColumn(name, scan_name(leaf), places))
    return chosen


def encode_texts(chosen: Sequence[EncodableColumn], scanned: Mapping[str, pa.Table]) -> EncodedScans:
    """Encode columns, except those with too many texts."""
    tables, texts = dict(scanned), dict[int, pa.Array]()
    for name, scan, places in chosen:
        table = tables[scan]
        found = _numbers(table.column(name))
        if found is not None:
            tables[scan] = table.set_column(table.schema.get_field_index(name), name, found[0])
            texts.update(dict.fromkeys(places, found[1]))
    return EncodedScans(tables, texts)


def _only_grouped(plan: SelectPlan) -> dict[str, list[int]]:
    """Return the columns of leaves that the query only groups by and selects, with their positions in the result."""
    tree = plan.gateway
    if not isinstance(tree, Select) or len(tree.group) < 2:
        return {}
    shipped = {name for leaf in plan.leaves for name in leaf.shipped}
    uses = Counter(node.name for node in nodes_in(tree) if isinstance(node, ColumnRef))
    sorted_by = Counter(_names(sorted_values(tree.order)))
    outputs = [value.name if isinstance(value, ColumnRef) else None for value in tree.values]
    found = {}
    for name in _names(tree.group):
        places = [place for place, output in enumerate(outputs) if output == name]
        aliases = [tree.outputs[place].name for place in places]
        are_texts = all(_is_ordered_by_bytes(plan.columns[place].type) for place in places)
        is_plain = uses[name] == 1 + len(places) and all(uses[alias] == sorted_by[alias] for alias in aliases)
        if places and are_texts and is_plain and name in shipped:
            found[name] = places
    return found


def _is_ordered_by_bytes(type_: SqlType) -> bool:
    """Tell whether a type is a text that compares by its own bytes."""
    return type_.name in _TEXTS and not type_.has_key_bytes


def _names(nodes: Iterable[GroupElement]) -> list[str]:
    return [node.name for node in nodes if isinstance(node, ColumnRef)]


def _is_filtered(leaf: LeafPlan, name: str) -> bool:
    return name in column_names(leaf.filters)


def _numbers(column: pa.ChunkedArray) -> tuple[pa.ChunkedArray, pa.Array] | None:
    """Return a column's texts as numbers, and the texts by number; None if there are too many."""
    dictionaries = [chunk.dictionary for chunk in column.chunks]
    if any(len(each) > TEXTS_MAX for each in dictionaries):
        return None
    known: list[tuple[str, ...]] = []
    for at, dictionary in enumerate(dictionaries):
        known.append(known[-1] if at and dictionary.equals(dictionaries[at - 1]) else tuple(dictionary.to_pylist()))
    distinct = dict.fromkeys(known)
    texts = {text for each in distinct for text in each}
    if None in texts or len(texts) > TEXTS_MAX:
        return None
    # Sorting by code points is sorting by UTF-8 bytes, as DuckDB does.
    places = {text: place for place, text in enumerate(sorted(texts))}
    mappings = {each: pa.array([places[text] for text in each], pa.uint8()) for each in distinct}
    chunks, in_order = [], tuple(places)
    for own, run in groupby(zip(known, column.chunks), key=itemgetter(0)):
        indices = pa.chunked_array([chunk.indices for _, chunk in run])
        # Blocks have sorted dictionaries, so the indexes of one with all texts are the numbers already.
        chunks += (indices.cast(pa.uint8(), safe=False) if own == in_order else mappings[own].take(indices)).chunks
    return pa.chunked_array(chunks, pa.uint8()), pa.array(list(places), column.type.value_type)
