"""Spells the spans that a leaf reads by the values of their keys: `(2) to (9)`."""

from collections.abc import Sequence

from dsdb.sql.plan.duckdb_plans.partition_groups import PartitionGroup
from dsdb.sql.plan.duckdb_plans.select import LeafPlan
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.text.plurals import counted
from dsdb.sql.types.key_forms import key_text
from dsdb.storage.datum import Datum
from dsdb.storage.encoding.key_codec import key_codec
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import Span

SPANS_SHOWN = 3


def spelled_partitions(leaf: LeafPlan, group: PartitionGroup, parameters: Sequence[Datum]) -> str:
    """Spell the keys that a leaf reads of some partitions, and their names."""
    names = [each.name for each in group.leaves(parameters)]
    more = f" and {len(names) - SPANS_SHOWN} more" if len(names) > SPANS_SHOWN else ""
    return f"{spelled_spans(leaf, leaf.access.spans(parameters))} in {', '.join(names[:SPANS_SHOWN])}{more}" if names else "none"


def spelled_spans(leaf: LeafPlan, spans: Sequence[Span]) -> str:
    """Spell the first spans of a leaf."""
    if not spans:
        return "none"
    if spans == (rows_of(leaf.table).span,):
        return "all"
    shown = "; ".join(_spelled_span(leaf, span) for span in spans[:SPANS_SHOWN])
    more = len(spans) - SPANS_SHOWN
    return shown if more <= 0 else f"{shown}; and {counted(more, 'span')} more"


def _spelled_span(leaf: LeafPlan, span: Span) -> str:
    start, end = _spelled_key(leaf, span.start), _spelled_key(leaf, span.end)
    if span.end == span.start + b"\x00":
        return f"({start})"
    return f"({start}) to ({end})"


def _spelled_key(leaf: LeafPlan, key: bytes) -> str:
    """Spell the columns of a key, or of the longest readable prefix of a boundary."""
    rows = rows_of(leaf.table)
    columns = rows.key_columns()
    for count in range(len(columns), 0, -1):
        codec = key_codec(rows.key_codec.columns[:count])
        try:
            values, _ = codec.decode_from(key, rows.columns_offset)
        except KeyFormatError, IndexError, ValueError:
            continue
        spelled = ("NULL" if value is None else key_text(value, column.type) for value, column in zip(values, columns))
        return ", ".join(spelled)
    return "" if key.startswith(rows.prefix) else "end"
