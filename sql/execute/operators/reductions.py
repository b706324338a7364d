"""Runs reductions (`dsdb.sql.ir.scalars.Reduction`): over the items of an array, or over the frames of a window.

Invariants:
- A long reduction lets other tasks run, and can be cancelled.
- A frame that only adds rows to the one before takes steps only for these.  Any other frame begins anew.
"""

from collections.abc import Awaitable, Callable, Sequence
from itertools import groupby
from typing import Any, TypeAlias

from dsdb.sql.execute.operators.long_values import note_long_values
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.functions.memory_limits import check_items
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.scalars import Reduction, Scalar
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.memory_budget import HeldRows
from dsdb.sql.resources.worker_thread import evaluate_in_thread
from dsdb.sql.table.table_rows import Row

INLINE_ROWS_MAX = 2_000
"""More rows are prepared in a thread, and reduced there unless a step must wait."""
STATE_LENGTH = 200
"""Copying a state of this many characters or items has a cost of 1."""

CompileScalar: TypeAlias = Callable[[Scalar, Sequence[str]], Callable[[Row, Run], Awaitable[Any]]]
"""Compiles a scalar over rows with some columns."""

_UNSET = object()
"""The state before the first value, if that is going to be the first state."""


class Reducer:
    """A compiled reduction."""

    def __init__(self, reduction: Reduction, compile_: CompileScalar) -> None:
        columns = reduction.columns
        self._reduction = reduction
        self._initial = compile_(reduction.initial, ())
        self._step = compile_(reduction.step, columns)
        self._final = None if reduction.final is None else compile_(reduction.final, columns[:1])
        positions = {name: at for at, name in enumerate(columns)}
        self._immediate = compile_scalar(reduction.step, positions) if is_immediate(reduction.step) else None
        """The step, if it need not wait."""
        self._keys = [comparison_key(each.type, only_equality=True) for each in reduction.values] if reduction.is_distinct else None
        self._has_rows, self._only_appends = reduction.has_rows, reduction.only_appends

    async def of_array(self, operands: Sequence[Any], run: Run) -> Any:
        """Reduce the first of the node's operands."""
        items, *others = operands
        if items is None and self._reduction.is_quantified:
            return None
        is_long = len(items or ()) > INLINE_ROWS_MAX
        rows = await evaluate_in_thread(self._rows_of, items, others) if is_long else self._rows_of(items or (), others)
        return await self._result(await self._advanced(await self._start(run), rows, run), run)

    async def of_frames(self, values: Sequence[Row | None], frames: Sequence[tuple[range, ...]], run: Run) -> list[Any]:
        """Reduce each frame.  values: the arguments of each row; None if FILTER rejects it."""
        results, found = HeldRows[Row]("the results of a window need"), list[Any]()
        state, done = None, None
        for frame, same in groupby(frames):
            if done is not None and len(frame) == 1 and frame[0].start == done.start and frame[0].stop >= done.stop:
                added: Sequence[range] = [range(max(done.start, done.stop), frame[0].stop)]
            else:
                state, added = await self._start(run), frame
            rows = [row for places in added for row in values[places.start : places.stop] if row is not None]
            state, done = await self._advanced(state, self._taken(rows), run), frame[0] if len(frame) == 1 else None
            results.take([(await self._result(state, run),)])
            found += [results[-1][0]] * len(list(same))
            if run.meter.spend(1 + len(rows) // 8):
                await run.pause()
        return found

    def _rows_of(self, items: Sequence[Any], others: Sequence[Any]) -> Sequence[Row]:
        """Return the values of the steps for some items."""
        rows = items if self._has_rows else [(item, *others) for item in items] if self._reduction.values else [()] * len(items)
        if (keys := self._keys) is not None:
            firsts: dict[Row, Row] = {}
            for row in rows:
                firsts.setdefault(tuple([value if key is None or value is None else key(value) for key, value in zip(keys, row)]), row)
            rows = list(firsts.values())
        return self._taken(rows)

    def _taken(self, rows: Sequence[Row]) -> Sequence[Row]:
        return [row for row in rows if None not in row] if self._reduction.is_strict else rows

    async def _start(self, run: Run) -> Any:
        return _UNSET if self._reduction.starts_with_value else await self._initial((), run)

    async def _advanced(self, state: Any, rows: Sequence[Row], run: Run) -> Any:
        """Return the state after some more rows."""
        if state is _UNSET and rows:
            state, rows = rows[0][0], rows[1:]
        if self._immediate is not None and len(rows) > INLINE_ROWS_MAX and not self._only_appends:
            return await evaluate_in_thread(self._advanced_nowait, state, rows, run.values)
        for at, row in enumerate(rows):
            if state is None and self._reduction.is_strict:
                break
            if run.meter.spend(1 + (len(state) // STATE_LENGTH if isinstance(state, str | bytes | tuple) else 0)):
                await run.pause()
            # An array with other bounds or dimensions is no plain tuple.
            if self._only_appends and type(state) is tuple:
                check_items(len(state) + len(rows) - at)
                return state + tuple([each[0] for each in rows[at:]])
            state = await self._step((state, *row), run)
        return state

    def _advanced_nowait(self, state: Any, rows: Sequence[Row], parameters: Sequence[Any]) -> Any:
        step, is_strict = self._immediate, self._reduction.is_strict
        assert step is not None, "the caller has checked it"
        for row in rows:
            if state is None and is_strict:
                break
            state = step((state, *row), parameters)
        return state

    async def _result(self, state: Any, run: Run) -> Any:
        state = None if state is _UNSET else state
        note_long_values([(state,)], run)
        return state if self._final is None else await self._final((state,), run)
