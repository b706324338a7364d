"""Runs an UPDATE or DELETE by primary key for a batch of parameter lists.

    keys of all runs ─▶ lock and read them with one request ─▶ slice by slice: the steps, run by run ▸ store ▸ check foreign keys

The result is that of single runs, because a run depends only on the rows that it names, and finds them as the earlier runs have left them.
So each step must be able to join runs (`WriteStep.joins_runs`).  A BEFORE trigger that does more than to compute makes its slice fail.

Invariants:
- A slice in which anything fails is undone, and no later one runs.  The caller finds the failing run by running them one by one.
- In a table with foreign keys, only one run of a slice changes a row.  The check excuses a missing parent if the row has changed again.
"""

from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import TypeAlias

import trio

from dsdb.scheduler import turn
from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.writes.bound_write import write_of
from dsdb.sql.bind.writes.triggers import may_only_compute
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators.matching_rows import lock_matching
from dsdb.sql.execute.operators.row_loops import positions_of
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.execute.writes.statement_end import run_queue
from dsdb.sql.execute.writes.step_forms import WriteSteps
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.plan.access.spans import KeyAccess
from dsdb.sql.plan.tree.writes import access_by_keys
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.context.counts import ScanCounter, count_changes
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import Nesting, OutOfStepError
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

SLICE_S = 0.001
"""Time for the steps of one slice."""

Run: TypeAlias = tuple[Sequence[Datum], Sequence[bytes]]
"""The parameters of a run, and the keys that it names."""


class PointRuns:
    """An UPDATE or DELETE whose runs may form batches."""

    def __init__(self, compiled: CompiledWrite, steps: WriteSteps, access: KeyAccess) -> None:
        write = compiled.write
        self._write_rows = steps.rows
        self._compiled, self._target, self._deletes = compiled, write.target, write.deletes
        self._wanted, self._decode = write.target.rows.carrying(write.carried)
        self._keys_of = access.finder()
        self._filters = [compile_scalar(condition, positions_of(write.names)) for condition in access.residual]
        """The conditions that the keys do not decide."""
        self._counter = ScanCounter(write.table, [write.table.primary])

    async def run(self, part: Sequence[Sequence[Datum]], execution: Execution) -> tuple[int, int]:
        """Run for some lists of parameters.  Return how many of the first ones have run, and the number of rows that they have changed.

        Raises PortErrors.
        """
        runs: list[Run] = []
        with suppress(SqlError):
            runs += zip(part, map(self._keys_of, part))  # keeps those before an error
        keys = [key for _, own in runs for key in own]
        stored: dict[bytes, bytes | None] = dict.fromkeys(keys)
        if execution.is_weak:
            strength = execution.write_strength(deletes=self._deletes)
            stored.update(await lock_matching(execution, list(stored), self._wanted, partial(self._matching, runs), strength))
        else:
            stored.update(zip(keys, await execution.get_for_update(keys, self._wanted, deletes=self._deletes)))
        txn, done, count = execution.txn, 0, 0
        writing = self._compiled.beginning()(begin_run(execution))
        while done < len(runs):
            await turn()
            mark, execution.queue = txn.savepoint(), None
            try:
                with self._only_computing(execution):
                    evaluated, changed = await self._take_steps(runs[done:], stored, writing)
                await writing.store()
                if execution.queue is not None:
                    await run_queue(execution)
            except SqlError, OutOfStepError:
                txn.rollback_to(mark)
                break
            finally:
                txn.release(mark)
            done, count = done + evaluated, writing.count
            if len(stored) < len(keys):
                # Later slices may name the same rows.
                stored.update(zip(changed, await txn.get(changed, self._wanted)))
        self._counter.note(execution, done, count)
        count_changes(execution, self._target.table, count, deleted=count if self._deletes else 0)
        return done, count

    def _only_computing(self, execution: Execution) -> AbstractContextManager[None]:
        if self._compiled.triggers is None:
            return nullcontext()
        nesting = execution.attempt.nesting = execution.attempt.nesting or Nesting()
        return nesting.only_computing()

    async def _matching(self, runs: Sequence[Run], stored: dict[bytes, bytes]) -> dict[bytes, bytes]:
        """Return the stored rows that satisfy the conditions of some run, or make them fail.  No run changes any other."""
        decode, filters, missed = self._decode, self._filters, set(stored)
        for part in slices(runs, len(self._target.table.columns)) if filters else ():
            for parameters, keys in part:
                for key in missed.intersection(keys):
                    row = decode(stored[key])
                    with suppress(SqlError):
                        if not all(holds(row, parameters) is True for holds in filters):
                            continue
                    missed.remove(key)
            await pause(part)
        return {key: value for key, value in stored.items() if key not in missed} if filters else stored

    async def _take_steps(self, runs: Sequence[Run], stored: Mapping[bytes, bytes | None], writing: Writing) -> tuple[int, list[bytes]]:
        """Give the rows of the first runs to the steps, as one slice.  Return the number of these runs, and the changed keys."""
        decode, filters, has_parents = self._decode, self._filters, bool(self._target.table.foreign_keys)
        changed: dict[bytes, Row | None] = {}
        now = trio.lowlevel.current_clock().current_time
        until, count = now() + SLICE_S, 0
        for parameters, keys in runs:
            if has_parents and not changed.keys().isdisjoint(keys):
                break
            writing.run.values = parameters
            for key in keys:
                old = changed[key] if key in changed else None if (value := stored[key]) is None else decode(value)
                if old is not None and (not filters or all(holds(old, parameters) is True for holds in filters)):
                    for new in await self._write_rows((old,), (old,), writing):  # a trigger may skip it
                        changed[key] = None if self._deletes else new
            count += 1
            if now() > until:
                break
        return count, list(changed)


def point_runs(query: WholeQuery) -> PointRuns | None:
    """Compile a bound statement, if its runs can form batches."""
    if query.modify is None:
        return None
    write = write_of(query.modify)
    if not may_only_compute(write.triggers) or write.table.is_view or (access := access_by_keys(query)) is None:
        return None
    compiled = CompiledWrite(write, query.modify.values, compile_operator)
    steps = compiled.steps(write.actions[0], compiled.columns)
    return PointRuns(compiled, steps, access) if all(step.joins_runs for step in steps.steps) else None
