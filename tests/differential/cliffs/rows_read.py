"""Counts the rows that a statement has read from tables and indexes, in the output of EXPLAIN (ANALYZE, FORMAT JSON).

Both databases give the means of a scan's runs, rounded.  So each run counts as one row at least, which a look-up in vain also costs.
A row that is found by an index and then fetched counts once.  Neither database shows the reads of foreign keys.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, TypeAlias

Node: TypeAlias = Mapping[str, Any]


def rows_read(plan: Node) -> Counter[str]:
    """Return the rows by table.  Those of dsdb include DuckDB's stages, and a try by rows that was given up."""
    counts: Counter[str] = Counter()
    for node in _nodes(plan):
        loops = node.get("Actual Loops", 0)
        if "Relation Name" in node and node["Node Type"].endswith("Scan"):
            counts[node["Relation Name"]] += max(_of_scan(node), _of_bitmaps(node), 1) * loops
        # dsdb shows the stages of DuckDB's last run.
        for stage in node.get("Stages", ()):
            if stage["kind"] in ("leaf", "scan"):
                counts[stage["table"]] += sum(each["rows_read"] for each in stage.get("actual", ())) * max(loops, 1)
    return counts


def _of_scan(node: Node) -> int:
    if "Rows Read" in node:
        return round(node["Rows Read"])
    return round(sum(node.get(key, 0) for key in ("Actual Rows", "Rows Removed by Filter", "Rows Removed by Index Recheck")))


def _of_bitmaps(node: Node) -> int:
    """Return the entries from which PostgreSQL has made the bitmap of a scan."""
    below = [each for each in node.get("Plans", ()) if each["Node Type"] in ("Bitmap Index Scan", "BitmapAnd", "BitmapOr")]
    return sum(_of_scan(each) if each["Node Type"] == "Bitmap Index Scan" else _of_bitmaps(each) for each in below)


def _nodes(node: Node) -> Iterator[Node]:
    yield node
    for child in node.get("Plans", ()):
        yield from _nodes(child)
