"""Runs an UPDATE or DELETE by primary key for a batch of parameter lists.

    keys of all runs ─▶ lock and read them with one request ─▶ slice by slice: evaluate run by run ▸ write ▸ check foreign keys

The result is that of single runs, because a run depends only on the rows that it names, and finds them as the earlier runs have left them.
So each step must be able to join runs (`WriteStep.joins_runs`).

Invariants:
- A slice in which anything fails is undone, and no later one runs.  The caller finds the failing run by running them one by one.
- In a table with foreign keys, only one run of a slice changes a row.  The check excuses a missing parent if the row has changed again.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeAlias

import trio

from dsdb.sql.errors import SqlError
from dsdb.sql.execute.operators.matching_rows import lock_matching
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.writes.keyed_writes import KeyedChange
from dsdb.sql.execute.writes.statement_end import run_queue
from dsdb.sql.execute.writes.step_forms import Phase
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.resources.slices import pause, slices
from dsdb.sql.session.context.counts import count_changes
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

SLICE_S = 0.001
"""Time for the evaluation of one slice.  It also limits the memory of the slice's rows.  Writing them takes about as long again."""

Run: TypeAlias = tuple[Sequence[Datum], Sequence[bytes]]
"""The parameters of a run, and the keys that it names."""


class PointRuns:
    """An UPDATE or DELETE whose runs may form batches."""

    def __init__(self, change: KeyedChange) -> None:
        before, self._store = change.steps.cut(Phase.STORE)
        self._compute = before.row_function()
        self._change = change
        self._target = change.write.target

    async def run(self, part: Sequence[Sequence[Datum]], execution: Execution) -> tuple[int, int]:
        """Run for some lists of parameters.  Return how many of the first ones have run, and the number of rows that they have changed.

        Raises PortErrors.
        """
        runs: list[Run] = []
        keys_of = self._change.keys
        with suppress(SqlError):
            for parameters in part:
                runs.append((parameters, keys_of(parameters)))
        keys = [key for _, named in runs for key in named]
        stored: dict[bytes, bytes | None] = dict.fromkeys(keys)
        if execution.is_weak:
            strength = execution.write_strength(deletes=self._change.deletes)
            stored.update(await lock_matching(execution, list(stored), partial(self._matching, runs), strength))
        else:
            stored.update(zip(keys, await execution.get_for_update(keys, deletes=self._change.deletes)))
        txn, done, count = execution.txn, 0, 0
        writing = Writing(self._change.write.writer, None, begin_run(execution), execution, self._change.positions)
        while done < len(runs):
            await trio.lowlevel.checkpoint()
            mark, execution.queue = txn.savepoint(), None
            try:
                evaluated, olds, news, changed = self._evaluate(runs[done:], stored)
                await self._store.rows(olds, news, writing)
                await writing.store()
                if execution.queue is not None:
                    await run_queue(execution)
            except SqlError:
                txn.rollback_to(mark)
                break
            finally:
                txn.release(mark)
            done, count = done + evaluated, count + len(olds)
            if len(stored) < len(keys):
                # Later slices may name the same rows.
                stored.update(zip(changed, await txn.get(changed)))
        self._change.counter.note(execution, done, count)
        count_changes(execution, self._target.table, count, deleted=count if self._change.deletes else 0)
        return done, count

    async def _matching(self, runs: Sequence[Run], stored: dict[bytes, bytes]) -> dict[bytes, bytes]:
        """Return the stored rows that satisfy the conditions of some run, or make them fail.  No run changes any other."""
        decode, filters, missed = self._target.rows.decode, self._change.filters, set(stored)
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

    def _evaluate(self, runs: Sequence[Run], stored: Mapping[bytes, bytes | None]) -> tuple[int, list[Row], list[Row], list[bytes]]:
        """Evaluate the first runs as one slice.  Return their number, the old and the new rows, and their keys.  Raises SqlErrors."""
        decode, filters, deletes = self._target.rows.decode, self._change.filters, self._change.deletes
        has_parents = bool(self._target.table.foreign_keys)
        olds, news = list[Row](), list[Row]()
        changed: dict[bytes, Row | None] = {}
        now = trio.lowlevel.current_clock().current_time
        until, count = now() + SLICE_S, 0
        for parameters, keys in runs:
            if has_parents and not changed.keys().isdisjoint(keys):
                break
            for key in keys:
                old = changed[key] if key in changed else None if (value := stored[key]) is None else decode(value)
                if old is not None and (not filters or all(holds(old, parameters) is True for holds in filters)):
                    olds.append(old)
                    news.append(new := self._compute(old, parameters))
                    changed[key] = None if deletes else new
            count += 1
            if now() > until:
                break
        return count, olds, news, list(changed)
