"""Repeats rows for the values of set-returning functions.

Invariants:
- A series is never held in memory.
- Within an `Adaptive`, it gives up before it makes more values than the budget allows, or reads a parameter that has so many.
"""

import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from dsdb.sql.execute.operators.expressions import await_routine, has_effects
from dsdb.sql.execute.operators.pipeline import Compiler, Flow, Pipeline
from dsdb.sql.execute.operators.run import BATCH_ROWS_MAX, Consumer, Run
from dsdb.sql.execute.operators.steps import projecting
from dsdb.sql.functions.sets import ORDINALITY
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Call, Parameter
from dsdb.sql.plan.operators import ProjectSet
from dsdb.sql.resources.worker_thread import BYTES_MAX, evaluate_in_thread
from dsdb.sql.table.table_rows import Row
from dsdb.storage.arrays import ShapedArray

CHARS_PER_VALUE = 20
"""A text that is taken apart counts as one value for this many characters."""


def write_project_set(project: ProjectSet, pipeline: Pipeline, flow: Flow) -> None:
    """Write set-returning functions."""
    pipeline.expand(project, _CompiledProjectSet(project, pipeline.compile).produce, project.columns, flow)


class _CompiledProjectSet:
    def __init__(self, project: ProjectSet, compile_: Compiler) -> None:
        calls = [call for call in project.calls if isinstance(call, Call)]
        assert len(calls) == len(project.calls), "as planned"
        arguments = [argument for call in calls for argument in call.operands]
        self._arguments = projecting(arguments, project.source.columns, compile_)
        self._is_lazy = has_effects(project.calls)
        self._parameters = [node.number - 1 for node in own_nodes(*arguments) if isinstance(node, Parameter)]
        ends = list(itertools.accumulate([len(call.operands) for call in calls]))
        self._places = list(map(slice, [0, *ends], ends))
        """For each call, the place of its arguments among those of all."""
        self._functions = [call.overload.elements for call in calls]
        self._routines = [(at, call) for at, call in enumerate(calls) if call.routine is not None]
        self._number_at = next((at for at, call in enumerate(calls) if call.name == ORDINALITY), None)
        self._unmatched: list[Row] = [(None,) * len(project.calls)] if project.is_outer else []

    async def produce(self, rows: Sequence[Row], run: Run, consume: Consumer, wanted: int) -> int:
        """Give the rows for a batch of the source."""
        run.meter.expect(max([_size(run.values[at]) for at in self._parameters], default=0))
        for part in [(row,) for row in rows] if self._is_lazy else (rows,):
            given = await self._arguments(part, run)
            # With a user's function, a part is one row.
            awaited = {at: await _rows(call, given[0][self._places[at]], run) for at, call in self._routines}
            made = (row + values for row, arguments in zip(part, given) for values in self._values(arguments, awaited, run, wanted))
            is_long = any(type(value) is str and len(value) > BYTES_MAX for arguments in given for value in arguments)
            while wanted > 0 and (batch := await _listed(itertools.islice(made, min(wanted, BATCH_ROWS_MAX)), is_long)):
                if run.meter.spend(len(batch)):
                    await run.pause()
                wanted = await consume(batch)
            if wanted <= 0:
                break
        return wanted

    def _values(self, arguments: Row, awaited: Mapping[int, Sequence[Any]], run: Run, wanted: int) -> Iterator[Row]:
        """Yield the values of all calls for one row, in lockstep.  arguments: of all calls; awaited: the values of users' functions."""
        columns: list[Iterable[Any]] = []
        for at, (function, place) in enumerate(zip(self._functions, self._places)):
            given = arguments[place]
            columns.append(values := awaited[at] if function is None else () if None in given else function(*given))
            if isinstance(values, range | tuple | list):
                run.meter.expect(len(values[:wanted]))
        last, number = self._number_at, 0
        for number, row in enumerate(itertools.zip_longest(*columns), 1):
            yield row if last is None else (*row[:last], number, *row[last + 1 :])
        if not number:
            yield from self._unmatched


async def _listed(rows: Iterator[Row], is_long: bool) -> list[Row]:
    """Return some rows of a set.  A function may take a long argument apart before it gives the first."""
    return await evaluate_in_thread(lambda: list(rows)) if is_long else list(rows)


async def _rows(call: Call, arguments: Row, run: Run) -> Sequence[Any]:
    found, called = await await_routine(call, arguments, run), call.routine
    return (found or ()) if called is not None and called.routine.returns_set else (found,)


def _size(value: object) -> int:
    return len(value) if isinstance(value, tuple | ShapedArray) else len(value) // CHARS_PER_VALUE if isinstance(value, str) else 0
