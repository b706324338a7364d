"""A stage as EXPLAIN shows it, with the counts of its run, as text and for FORMAT JSON.

    s2: stage on nodes 1, 2
      SELECT c2, count(*) AS p1 FROM x1 GROUP BY c2
      reads x1: s1, repartitioned by the hash of c2
      estimated: 12 rows given
      actual: read 9000 rows, gave 12 (384 bytes), in 1.5 ms; moved 72000 bytes; skew: 1.33 by rows, 1.20 by time
      node 1: read 6000 rows, gave 7, in 1.5 ms, 1.0 ms of them in the engine; moved 48000 bytes
      node 2: read 3000 rows, gave 5, in 1.0 ms, 0.7 ms of them in the engine; moved 24000 bytes

Only EXPLAIN ANALYZE has the lines with counts of what happened.
"""

from collections.abc import Iterable, Sequence
from functools import reduce
from typing import Any

import msgspec

from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.ports.stages import FragmentCounts, PythonCalls, StageReport
from dsdb.sql.text.plurals import counted


class StageTotal(msgspec.Struct, kw_only=True, omit_defaults=True):
    """What all nodes did for a stage.  The fields are the keys in JSON."""

    rows_read: int
    rows_given: int
    seconds: float
    """Of the slowest node."""
    moved_bytes: int
    given_bytes: int | None = None
    """Known for the stages of a graph."""
    row_skew: float | None = None
    """The rows that the busiest node has read, divided by the mean; None for one node."""
    time_skew: float | None = None


class StageLines(msgspec.Struct, kw_only=True):
    """A stage, for both formats.  nodes: id and number of ranges of each node that runs it; columns: DuckDB name → column of the table."""

    name: str
    kind: str
    table: str | None = None
    nodes: list[tuple[int, int]] | None = None
    keys: str | None = None
    sql: str | None = None
    cut: str = ""
    """The effect of LIMIT and OFFSET, in words."""
    columns: dict[str, str] | None = None
    estimated_read: int | None = None
    """Expected rows read; None if the table is unknown."""
    estimated_given: int | None = None
    """Expected rows given; for the gateway, rows gathered."""
    waits: list[str] = []
    """Join keys by which other stages may restrict what it reads."""
    inputs: tuple[str, ...] = ()
    """Of a stage of a graph and of its gateway: the exchanges and scans that it reads, in words."""
    calls: tuple[str, ...] = ()
    """The calls that are computed on whole columns of its scan."""
    index: str | None = None
    """The index that it reads."""
    unused: tuple[tuple[str, str], ...] = ()
    """Other indexes that fit the conditions, each with the reason why it is not used."""
    is_filtered_later: bool = False
    """Whether the gateway's query applies its conditions, so that it gives more rows than estimated."""
    actual: list[str] = []
    counts: dict[int, FragmentCounts] = {}
    """What each node did, by its id."""
    total: "StageTotal | None" = None
    python_calls: Sequence[PythonCalls] = ()
    routines: Sequence[str] = ()
    """The functions of plpyarrow that its query calls."""


# ---- Counts ----


def add_counts(stages: Sequence[StageLines], rows: int, seconds: float, report: QueryReport) -> None:
    """Add what a run did, which gave some rows."""
    for stage in stages:
        if stage.name in report.stages:
            _stage_counts(stage, report.stages[stage.name])
    _gateway_counts(stages[0], rows, seconds, report)


def summed_calls(calls: Iterable[PythonCalls]) -> list[PythonCalls]:
    """Return the sums for each function, the slowest first."""
    sums: dict[str, PythonCalls] = {}
    for each in calls:
        before = sums.get(each.function, PythonCalls(each.function, 0, 0.0))
        sums[each.function] = PythonCalls(each.function, before.rows + each.rows, before.seconds + each.seconds)
    return sorted(sums.values(), key=lambda each: -each.seconds)


def _stage_counts(stage: StageLines, report: StageReport) -> None:
    """Add what the fragments or tasks of a stage did."""
    stage.counts = dict(sorted(report.nodes.items()))
    if stage.kind == "stage":
        # The run has chosen its nodes by the real sizes of the inputs.
        ranges = dict(stage.nodes or ())
        stage.nodes = [(node_id, ranges.get(node_id, 0)) for node_id in stage.counts]
    if stage.counts:
        stage.total = _total([*stage.counts.values()], report.given_bytes if stage.kind == "stage" else None)
        stage.python_calls = summed_calls(call for counts in stage.counts.values() for call in counts.python_calls)
        stage.actual += [_total_line(stage.total)] if stage.kind == "stage" or len(stage.counts) > 1 else []
    stage.actual += [_node_line(node_id, counts) for node_id, counts in stage.counts.items()]
    if stage.is_filtered_later:
        stage.actual.append("the rows given were counted before the conditions, and estimated after them")
    if report.is_late_materialised:
        stage.actual.append("the keys of its rows were looked for first, by the columns of the conditions")
    elif report.fragments > len(report.nodes) and stage.kind != "table":
        stage.actual.append(f"{report.fragments} fragments, as some broke off and were run again elsewhere")


def _total(nodes: Sequence[FragmentCounts], given_bytes: int | None) -> StageTotal:
    sums = reduce(FragmentCounts.plus, nodes)
    return StageTotal(
        rows_read=sums.rows_read,
        rows_given=sums.rows_given,
        seconds=max(counts.seconds for counts in nodes),
        moved_bytes=sums.moved_bytes,
        given_bytes=given_bytes,
        row_skew=_skew([counts.rows_read for counts in nodes]),
        time_skew=_skew([counts.seconds for counts in nodes]),
    )


def _skew(shares: Sequence[float]) -> float | None:
    if len(shares) < 2:
        return None
    return round(max(shares) * len(shares) / sum(shares), 2) if any(shares) else 1.0


def _total_line(total: StageTotal) -> str:
    size = "" if total.given_bytes is None else f" ({counted(total.given_bytes, 'byte')})"
    skew = "" if total.row_skew is None else f"; skew: {total.row_skew:.2f} by rows, {total.time_skew:.2f} by time"
    done = f"read {counted(total.rows_read, 'row')}, gave {total.rows_given}{size}, in {_milliseconds(total.seconds)}"
    return f"actual: {done}; moved {counted(total.moved_bytes, 'byte')}{skew}"


def _node_line(node_id: int, counts: FragmentCounts) -> str:
    duckdb = f", {_milliseconds(counts.engine_s)} of them in the engine" if counts.engine_s else ""
    blocks = f"; blocks: {counts.blocks_read} read, {counts.blocks_pruned} pruned" if counts.blocks_read or counts.blocks_pruned else ""
    done = f"read {counted(counts.rows_read, 'row')}, gave {counts.rows_given}, in {_milliseconds(counts.seconds)}{duckdb}"
    return f"node {node_id}: {done}{blocks}; moved {counted(counts.moved_bytes, 'byte')}"


def _gateway_counts(stage: StageLines, rows: int, seconds: float, report: QueryReport) -> None:
    """Add what the gateway did."""
    rows_read, moved_bytes = sum(report.gathered_rows.values()), sum(each.gathered_bytes for each in report.stages.values())
    stage.total = StageTotal(rows_read=rows_read, rows_given=rows, seconds=report.engine_s or seconds, moved_bytes=moved_bytes)
    stage.python_calls = summed_calls(report.python_calls)
    duckdb = f", {_milliseconds(report.engine_s)} of them in the engine" if report.engine_s else ""
    gathered = f"; {counted(rows_read, 'row')}, {counted(report.gathered_bytes, 'byte')} gathered"
    in_files = f", {report.bytes_in_files} of them in files as they did not fit into memory" if report.bytes_in_files else ""
    moved = f"; moved {counted(moved_bytes, 'byte')}" if moved_bytes else ""
    done = f"{counted(rows, 'row')} in {_milliseconds(seconds)}{duckdb}"
    stage.actual += [f"it ran again, as its stages broke off: {reason}" for reason in report.broken]
    stage.actual.append(f"actual: {done}{gathered if stage.kind == 'query' else ''}{in_files}{moved}")


def _milliseconds(seconds: float) -> str:
    return f"{seconds * 1e3:.1f} ms"


# ---- Formats ----


def text_lines(stages: Sequence[StageLines]) -> list[str]:
    """Return the lines below DuckDB's node."""
    return [line for stage in stages for line in (_title(stage), *[f"  {each}" for each in _details(stage)])]


def _title(stage: StageLines) -> str:
    nodes = stage.nodes or ()
    places = [f"node {node_id} ({counted(ranges, 'range')})" for node_id, ranges in nodes if ranges]
    titles = {
        "stream": f"rows as they come{stage.cut}",
        "stage": f"stage on {'node' if len(nodes) == 1 else 'nodes'} {', '.join(str(node_id) for node_id, _ in nodes) or 'unknown'}",
        "table": f"table {stage.table}",
        "leaf": f"leaf over {stage.table} on {', '.join(places) or 'no node: no key can match'}",
        "scan": f"scan of {stage.table} here, {', '.join(places) or 'of nothing: no key can match'}",
        "virtual": f"Virtual table {stage.table}",
        "changes": f"changes of {stage.table}",
        "given": f"rows given with the statement as {stage.table}",
    }
    return stage.name if stage.kind == "query" else f"{stage.name}: {titles[stage.kind]}"


def _details(stage: StageLines) -> list[str]:
    lines = [] if stage.keys is None else [f"keys: {stage.keys}"]
    # The query of a table stands within those of the stages that read it.
    lines += [] if stage.sql is None or stage.kind == "table" else [f"{stage.sql}{stage.cut}"]
    lines += [f"reads {each}" for each in stage.inputs]
    lines += [f"perhaps only: {', '.join(stage.waits)}"] if stage.waits else []
    if stage.columns is not None:
        columns = stage.columns if stage.kind == "given" else [f"{name} = {column}" for name, column in stage.columns.items()]
        lines.append(f"columns: {', '.join(columns)}")
    lines += [f"on whole columns: {call}" for call in stage.calls]
    lines += [] if stage.index is None else [f"by index: {stage.index}"]
    lines += [f"not by index {name}: {reason}" for name, reason in stage.unused]
    return [*lines, *_estimate(stage), *stage.actual, *[f"in Python: {each}" for each in _python_work(stage)]]


def _estimate(stage: StageLines) -> list[str]:
    if stage.estimated_read is not None:
        return [f"estimated: {counted(stage.estimated_read, 'row')} read, {stage.estimated_given} given"]
    if stage.estimated_given is None:
        return []
    rows = counted(stage.estimated_given, "row")
    return [f"estimated: {rows} given" if stage.kind == "stage" else f"estimated: at most {rows} gathered"]


def _python_work(stage: StageLines) -> list[str]:
    return [*map(spelled_calls, stage.python_calls), *[f"{name}, in workers" for name in stage.routines]]


def spelled_calls(calls: PythonCalls) -> str:
    """Return the work of a Python function in words."""
    return f"{calls.function} for {counted(calls.rows, 'row')}, in {_milliseconds(calls.seconds)}"


def stage_document(stage: StageLines) -> dict[str, Any]:
    """Return a stage for FORMAT JSON."""
    document = {
        "stage": stage.name,
        "kind": stage.kind,
        "table": stage.table,
        "keys": stage.keys,
        "sql": stage.sql,
        "nodes": None if stage.nodes is None else [{"node": node_id, "ranges": ranges} for node_id, ranges in stage.nodes],
        "columns": stage.columns,
        "estimated_rows_read": stage.estimated_read,
        "estimated_rows_given": stage.estimated_given,
        "index": stage.index,
        "unused_indexes": dict(stage.unused) or None,
        "reads": list(stage.inputs) or None,
        "perhaps_only": stage.waits or None,
        "actual": [{"node": node_id} | _fields(counts) for node_id, counts in stage.counts.items()] or stage.actual or None,
        "total": msgspec.to_builtins(stage.total),
        "python": [*map(msgspec.structs.asdict, stage.python_calls), *[{"function": name} for name in stage.routines]] or None,
    }
    return {key: value for key, value in document.items() if value is not None}


def _fields(counts: FragmentCounts) -> dict[str, int | float]:
    return {name: value for name, value in msgspec.structs.asdict(counts).items() if name != "python_calls"}
