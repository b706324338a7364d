"""The nodes of an explained plan, and their formats.

    Limit  (cost=8.00..11.00 rows=3) (actual time=0.210..0.214 rows=3 loops=1)
      ->  Index Scan Backward using orders_pkey on orders o  (cost=8.00..1008.00 rows=1000) (actual time=0.190..0.191 rows=3 loops=1)

JSON is a list of stages, the gateway first.  The gateway also has the text as `lines`, and the tree as `Plan`, with PostgreSQL's keys.
XML and YAML have the same content.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from dsdb.sql.parse.session.explain_options import ExplainOptions
from dsdb.sql.plan.explain.markup import xml_text, yaml_text
from dsdb.sql.plan.explain.stage_lines import StageLines, spelled_calls, stage_document, summed_calls, text_lines
from dsdb.sql.plan.operators import Estimate
from dsdb.sql.ports.stages import PythonCalls
from dsdb.sql.text.plurals import counted
from dsdb.timeline import Blocker, Times

_LOCKS = {"tuple": "a row lock", "transactionid": "the writes", "relation": "a table lock", "advisory": "an advisory lock"}


class Counts(msgspec.Struct, kw_only=True):
    """What an operator did, summed over its runs.  first_s: until their first rows.

    rows_read: by a scan, before its conditions.  rows_in_spans: all that it took from spans, also entries whose rows it did not fetch.
    """

    loops: int = 0
    rows: int = 0
    rows_read: int = 0
    rows_in_spans: int = 0
    first_s: float = 0.0
    total_s: float = 0.0

    def of_one_run(self, count: int) -> int:
        """Return the mean of a count, which is what PostgreSQL prints."""
        return round(count / max(self.loops, 1))


class Node(msgspec.Struct, kw_only=True):
    """A line of a plan, with those below it.

    facts: the parts of the title, by their keys in JSON.  details: each on a line of its own.  counts: None without ANALYZE.
    heading: of a plan that its parent runs on demand, such as "SubPlan 1".  stages: of DuckDB's node.
    """

    title: str
    facts: dict[str, Any] = {}
    details: dict[str, str | int | list[str]] = {}
    children: "list[Node]" = []
    estimate: Estimate | None = None
    counts: Counts | None = None
    heading: str = ""
    stages: Sequence[StageLines] = ()


class Summary(NamedTuple):
    """The times of EXPLAIN ANALYZE.  run_s: of the operators; times: of the whole statement."""

    run_s: float
    times: Times


def text_of(root: Node, options: ExplainOptions, summary: Summary | None, routines: Sequence[str] = ()) -> list[str]:
    """Return the lines of EXPLAIN.  routines: say how each runs for many rows."""
    details = dict(root.details)
    ending = [*routines, *([f"Executor: {details.pop('Executor')}"] if "Executor" in details else [])]
    if summary is not None:
        ending = [*_time_lines(summary.times), *_python_lines(_python_work(root)), *ending]
        ending.append(f"Execution Time: {summary.run_s * 1e3:.3f} ms")
    return [*_lines(msgspec.structs.replace(root, details=details), options), *ending]


def document_text(
    root: Node, stages: Sequence[StageLines], options: ExplainOptions, summary: Summary | None, routines: Sequence[str]
) -> str:
    """Return EXPLAIN in the format JSON, XML or YAML."""
    gateway, *others = list(map(stage_document, stages)) or [{"stage": "gateway"}]
    gateway |= {"lines": text_of(root, options, summary, routines), "Plan": _document(root, options)}
    gateway |= {} if summary is None else _time_document(summary.times) | {"Execution Time": round(summary.run_s * 1e3, 3)}
    gateway |= {} if summary is None else {"Python": _python_document(_python_work(root))}
    encoded = msgspec.json.encode([gateway, *others])
    if options.format == "JSON":
        return msgspec.json.format(encoded, indent=2).decode()
    return (xml_text if options.format == "XML" else yaml_text)(msgspec.json.decode(encoded))


class _PythonWork(NamedTuple):
    """What a statement has run in Python.  operators: the rows of the row executor, by the type of node; routines: of plpyarrow."""

    operators: dict[str, int]
    calls: list[PythonCalls]
    routines: list[str]


def _all_nodes(node: Node) -> Iterator[Node]:
    yield node
    for child in node.children:
        yield from _all_nodes(child)


def _python_work(root: Node) -> _PythonWork:
    operators, stages = Counter[str](), list[StageLines]()
    for node in _all_nodes(root):
        stages += node.stages
        if node.counts is not None and "Custom Plan Provider" not in node.facts:
            operators[node.facts.get("Node Type", node.title)] += max(node.counts.rows, node.counts.rows_read)
    routines = sorted({name for stage in stages for name in stage.routines})
    return _PythonWork(dict((+operators).most_common()), summed_calls(call for stage in stages for call in stage.python_calls), routines)


def _python_lines(work: _PythonWork) -> Iterator[str]:
    if work.operators:
        shown = ", ".join([f"{name} {rows}" for name, rows in work.operators.items()])
        yield f"Python: the row executor for {counted(sum(work.operators.values()), 'row')} ({shown})"
    yield from [f"Python: {spelled_calls(calls)}" for calls in work.calls]
    yield from [f"Python: {name}, in workers" for name in work.routines]


def _python_document(work: _PythonWork) -> dict[str, Any]:
    functions = [{"Function": each.function, "Rows": each.rows, "Time": round(each.seconds * 1e3, 3)} for each in work.calls]
    return {
        "Operators": [{"Node Type": name, "Rows": rows} for name, rows in work.operators.items()],
        "Functions": [*functions, *[{"Function": name} for name in work.routines]],
    }


def _time_lines(times: Times) -> Iterator[str]:
    parts = times.parts()
    shown = " ".join([f"{name}={seconds * 1e3:.3f}" for name, seconds in parts.items()])
    yield f"Statement Time: {sum(parts.values()) * 1e3:.3f} ms ({shown})"
    yield f"Round Trips: {times.round_trips}"
    for blocker, seconds in times.blockers:
        yield f"Lock Wait: {seconds * 1e3:.3f} ms for {_LOCKS.get(blocker.lock_type, 'a lock')} of {_holder(blocker)}"


def _holder(blocker: Blocker) -> str:
    if blocker.pid is None:
        return "a job or an ended session"
    return f"process {blocker.pid}" + (f" (user {blocker.user}): {' '.join(blocker.statement.split())}" if blocker.user else "")


def _time_document(times: Times) -> dict[str, Any]:
    parts = times.parts()
    waits = [
        {"Time": round(seconds * 1e3, 3), "Lock Type": each.lock_type, "Node": each.node_id, "Process": each.pid}
        | {"User": each.user, "Application": each.application, "Statement": each.statement}
        for each, seconds in times.blockers
    ]
    return (
        {"Statement Time": round(sum(parts.values()) * 1e3, 3)}
        | {f"{name.replace('_', ' ').title()} Time": round(seconds * 1e3, 3) for name, seconds in parts.items()}
        | {"Round Trips": times.round_trips, "Lock Waits": waits}
    )


def _lines(node: Node, options: ExplainOptions, margin: str = "", arrow: str = "") -> Iterator[str]:
    """Yield the text of a node.  margin, arrow: precede its title."""
    if node.heading:
        yield margin + node.heading
        margin += "  "
    estimate = node.estimate
    costs = (
        f"  (cost={estimate.startup:.2f}..{estimate.cost:.2f} rows={max(estimate.rows, 1):.0f})" if estimate and options.has_costs else ""
    )
    yield f"{margin}{arrow}{node.title}{costs}{_actual(node.counts, options)}"
    margin += " " * (len(arrow) + 2)
    for name, value in node.details.items():
        yield f"{margin}{name}: {', '.join(value) if isinstance(value, list) else value}"
    yield from (margin + line for line in text_lines(node.stages))
    for child in node.children:
        yield from _lines(child, options, margin, "->  ")


def _times_ms(counts: Counts) -> tuple[float, float]:
    """Return the mean time until the first row, and until the last."""
    first, total = (round(seconds * 1e3 / max(counts.loops, 1), 3) for seconds in (counts.first_s, counts.total_s))
    return min(first, total), total


def _actual(counts: Counts | None, options: ExplainOptions) -> str:
    if counts is None or not counts.loops:
        return "" if counts is None else " (never executed)"
    times = "time={:.3f}..{:.3f} ".format(*_times_ms(counts)) if options.has_timing else ""
    return f" (actual {times}rows={counts.of_one_run(counts.rows)} loops={counts.loops})"


def _document(node: Node, options: ExplainOptions) -> dict[str, Any]:
    """Return a node as PostgreSQL's JSON has it."""
    document: dict[str, Any] = {"Node Type": node.title} | node.facts | ({"Subplan Name": node.heading} if node.heading else {})
    if node.estimate is not None and options.has_costs:
        rows, cost, startup = node.estimate[:3]
        document |= {"Startup Cost": round(startup, 2), "Total Cost": round(cost, 2), "Plan Rows": max(round(rows), 1)}
    if (counts := node.counts) is not None:
        document |= zip(("Actual Startup Time", "Actual Total Time"), _times_ms(counts) if options.has_timing else ())
        document |= {"Actual Rows": counts.of_one_run(counts.rows), "Actual Loops": counts.loops}
    below = {"Stages": list(map(stage_document, node.stages)), "Plans": [_document(child, options) for child in node.children]}
    return document | node.details | {key: value for key, value in below.items() if value}
