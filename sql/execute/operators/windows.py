"""Window functions.

    rows ▸ sort by PARTITION BY and ORDER BY ▸ for each partition and call: the arguments ▸ the frames ▸ a value for each row

An aggregate folds each distinct frame anew.  That work is metered, so DuckDB takes over long partitions with moving frames.

Not here: RANGE with an offset, which only DuckDB has.
"""

from __future__ import annotations  # each plan makes closures, which would evaluate and keep theirs

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from itertools import groupby
from operator import add, itemgetter
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.errors import FrameOffsetError, NthValueError, NtileError, NullNotAllowedError
from dsdb.sql.execute.operators.expressions import compile_awaited, reducer_of
from dsdb.sql.execute.operators.groups import INLINE_ROWS_MAX, in_runs, run_key, sorter
from dsdb.sql.execute.operators.pipeline import Compiler
from dsdb.sql.execute.operators.row_loops import equality_key
from dsdb.sql.execute.operators.run import ALL, Consumer, Producer, Run, give
from dsdb.sql.execute.operators.steps import Operands, projecting
from dsdb.sql.functions.registry import Fold
from dsdb.sql.ir.scalars import AggregateCall, FrameEnd, WindowFrame, sorted_values, type_of
from dsdb.sql.plan.operators import Window
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.table.table_rows import Row

FOLDED_ROWS = 8
"""Folding this many rows has a cost of 1."""
PARTITION_COST = 3
"""Cost of one call over a partition, without its rows."""
GIVEN_ROWS_MIN = 128
"""Small partitions leave together in batches of so many rows, because each batch has a fixed cost in all later operators."""
_WHAT = "the rows of a window need"

Frame: TypeAlias = tuple[range, ...]
"""The places of a frame's rows in their partition.  EXCLUDE cuts it into several parts."""


class Partition(NamedTuple):
    """Sorted rows.  groups: the number of each row's group of peers.  edges: where each group begins, and where the last one ends."""

    rows: list[Row]
    groups: list[int]
    edges: list[int]


def compile_window(window: Window, compile_: Compiler) -> Producer:
    """Compile the calls over one PARTITION BY and ORDER BY.  The rows leave in that order."""
    operands, columns, width = Operands(window.source), window.source.columns, len(window.partition)
    positions = operands.place(keys := sorted_values(order := [*window.partition, *window.order]))
    source, sort, own = compile_.producer(operands.write), sorter(order, positions), itemgetter(slice(len(columns)))
    run_of, types = run_key(keys, positions, range(window.presorted)), [key.type for key in keys]
    partition_of, peers_of = equality_key(types[:width], positions[:width]), equality_key(types, positions)
    calls = [_compile_call(node, operands.columns, compile_) for node in window.calls]

    def partitions(rows: Sequence[Row]) -> list[Partition]:
        found = []
        for _, members in groupby(sort(rows), partition_of):
            found.append(part := Partition([], [], [0]))
            for group, (_, peers) in enumerate(groupby(members, peers_of)):
                part.rows.extend(peers)
                part.groups.extend([group] * (len(part.rows) - part.edges[-1]))
                part.edges.append(len(part.rows))
        return found

    async def produce(run: Run, consume: Consumer, wanted: int) -> int:
        # If runs are parts of a partition, its rows so far, of which the first have been given.
        held, given = HeldRows[Row](_WHAT), 0

        async def compute(rows: Sequence[Row], given: int) -> int:
            """Give the rows after the first ones.  Return the size of the last partition."""
            nonlocal wanted
            parts = await evaluate_in_thread(partitions, rows) if len(rows) > INLINE_ROWS_MAX else partitions(rows)
            ready: list[Row] = []
            for part in parts:
                if wanted > 0:
                    results = map(add, map(own, part.rows), zip(*[await call(part, run) for call in calls]))
                    ready += [*results][given:]
                    given = 0
                    if len(ready) >= min(wanted, GIVEN_ROWS_MIN) or part is parts[-1]:
                        wanted, ready = await give(ready, run, consume, wanted), []
            return len(parts[-1].rows) if parts else 0

        async def take(rows: Sequence[Row]) -> int:
            nonlocal held, given
            if window.presorted <= width:
                await compute(rows, 0)
                return wanted
            held.take(rows)
            # Each computation begins at the partition's first row, so the next waits for twice as many.
            if held and len(held) >= 2 * given:
                given = await compute(held, given)
                last, held = held[-given:], HeldRows[Row](_WHAT)
                held.take(last)
            return wanted

        if await in_runs(source, run_of, run, take, wanted) > 0 and len(held) > given:
            await compute(held, given)
        return wanted

    return produce


def _compile_call(call: AggregateCall, columns: Sequence[str], compile_: Compiler) -> Callable[[Partition, Run], Awaitable[list[Any]]]:
    """Compile a call with OVER to a function that gives its value for each row of a partition."""
    assert call.over is not None, "as planned"
    overload, frames_of = call.overload, _compile_frames(call.over.frame or WindowFrame(), compile_)
    fold = None if overload.fold is None else overload.fold(list(map(type_of, call.arguments)), call.type)
    reducer = reducer_of(call, compile_)
    aggregate = reducer.of_frames if reducer is not None else None if fold is None else partial(_folded, fold)
    arguments = projecting(call.arguments, columns, compile_)
    condition = None if call.condition is None else projecting([call.condition], columns, compile_)

    async def evaluate(part: Partition, run: Run) -> list[Any]:
        if run.meter.spend(PARTITION_COST + len(part.rows) // 4):
            await run.pause()
        if condition is not None and aggregate is not None:
            passes = [truth is True for (truth,) in await condition(part.rows, run)]
            passed = iter(await arguments([row for row, is_kept in zip(part.rows, passes) if is_kept], run))
            return await aggregate([next(passed) if is_kept else None for is_kept in passes], await frames_of(part, run), run)
        values = await arguments(part.rows, run)
        if overload.name in _OF_PLACE:
            return [_OF_PLACE[overload.name](at, part, values) for at in range(len(values))]
        frames = await frames_of(part, run)
        if aggregate is None:
            return [_of_frame(overload.name, frame, own, values) for frame, own in zip(frames, values)]
        return await aggregate(values, frames, run)

    return evaluate


def _compile_frames(clause: WindowFrame, compile_: Compiler) -> Callable[[Partition, Run], Awaitable[list[Frame]]]:
    """Compile a frame clause to a function that gives the frame of each row."""
    start_of, end_of = _compile_offset(clause.start, "start", compile_), _compile_offset(clause.end, "end", compile_)

    async def frames(part: Partition, run: Run) -> list[Frame]:
        start, end, size = await start_of(run), await end_of(run), len(part.rows)
        units, edges = (range(size), range(size + 1)) if clause.unit == "ROWS" else (part.groups, part.edges)
        last = len(edges) - 1
        whole = [range(edges[min(max(unit + start, 0), last)], edges[min(max(unit + end + 1, 0), last)]) for unit in units]
        if clause.excluded in ("", "NO OTHERS"):
            return [(frame,) for frame in whole]
        return [_without(frame, at, part, clause.excluded) for at, frame in enumerate(whole)]

    return frames


def _compile_offset(end: FrameEnd, side: str, compile_: Compiler) -> Callable[[Run], Awaitable[int]]:
    """Compile the distance from a row to one end of its frame.  The function raises NullNotAllowedError, FrameOffsetError."""
    given = None if end.offset is None else compile_awaited(end.offset, (), compile_)
    sign, fixed = -1 if end.side == "PRECEDING" else 1, ALL if end.is_unbounded else 0

    async def offset(run: Run) -> int:
        count: int | None = fixed if given is None else await given((), run)
        if count is None:
            raise NullNotAllowedError(f"frame {side}ing offset must not be null")
        if count < 0:
            raise FrameOffsetError(f"frame {side}ing offset must not be negative")
        return sign * count

    return offset


def _without(frame: range, at: int, part: Partition, exclude: str) -> Frame:
    """Apply EXCLUDE CURRENT ROW, GROUP or TIES to the frame of a row."""
    begin, end = (at, at + 1) if exclude == "CURRENT ROW" else part.edges[part.groups[at] : part.groups[at] + 2]
    own = range(at, at + 1) if exclude == "TIES" and at in frame else range(0)
    return range(frame.start, min(begin, frame.stop)), own, range(max(end, frame.start), frame.stop)


async def _folded(fold: Fold, values: Sequence[Row | None], frames: Sequence[Frame], run: Run) -> list[Any]:
    """Fold each frame.  values: the arguments of each row; None if FILTER rejects it."""
    found: list[Any] = []
    for frame, same in groupby(frames):
        rows = [row for places in frame for row in values[places.start : places.stop] if row is not None]
        if run.meter.spend(1 + sum(map(len, frame)) // FOLDED_ROWS):
            await run.pause()
        found += [await evaluate_in_thread(fold, rows) if len(rows) > INLINE_ROWS_MAX else fold(rows)] * len(list(same))
    return found


def _of_frame(name: str, frame: Frame, own: Row, values: Sequence[Row]) -> Any:
    """Evaluate first_value(), last_value() or nth_value().  own: the arguments of the row itself."""
    number: Any = own[1] if name == "nth_value" else 1 if name == "first_value" else max(sum(map(len, frame)), 1)
    if number is None:
        return None
    if number <= 0:
        raise NthValueError("argument of nth_value must be greater than zero")
    for places in frame:
        if number <= len(places):
            return values[places[number - 1]][0]
        number -= len(places)
    return None


def _shifted(direction: int, at: int, values: Sequence[Sequence[Any]]) -> Any:
    """Evaluate lag() or lead()."""
    own = values[at]
    offset = own[1] if len(own) > 1 else 1
    if offset is None:
        return None
    other = at + direction * offset
    return values[other][0] if 0 <= other < len(values) else own[2] if len(own) > 2 else None


def _ntile(at: int, part: Partition, values: Sequence[Sequence[Any]]) -> int | None:
    """Evaluate ntile().  The first buckets have one row more than the others."""
    buckets: int | None = values[0][0]
    if buckets is None:
        return None
    if buckets <= 0:
        raise NtileError("argument of ntile must be greater than zero")
    size, larger = divmod(len(values), buckets)
    return 1 + (at // (size + 1) if at < larger * (size + 1) else (at - larger) // size)


_OF_PLACE: dict[str, Callable[[int, Partition, Sequence[Row]], Any]] = {
    "row_number": lambda at, part, values: at + 1,
    "rank": lambda at, part, values: part.edges[part.groups[at]] + 1,
    "dense_rank": lambda at, part, values: part.groups[at] + 1,
    "percent_rank": lambda at, part, values: part.edges[part.groups[at]] / max(len(values) - 1, 1),
    "cume_dist": lambda at, part, values: part.edges[part.groups[at] + 1] / len(values),
    "ntile": _ntile,
    "lag": lambda at, part, values: _shifted(-1, at, values),
    "lead": lambda at, part, values: _shifted(+1, at, values),
}
"""The functions that ignore the frame.  Each takes a row's place, its partition, and the arguments of all rows."""
