"""The set forms of loops.  All calls take their first turn together, then those that have a second, and so on.

Not here: the loops of single calls (`loops`).
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, NamedTuple, TypeAlias

import numpy as np

from dsdb.sql.execute.operators.call_values import CallValues
from dsdb.sql.routines.batches.batch import unknown_values
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, Jump
from dsdb.sql.routines.plpgsql.queries import DynamicQuery, Expression, Query
from dsdb.sql.routines.plpgsql.scopes import Reference
from dsdb.sql.routines.plpgsql.set_run import SetForm, SetRun, do_nothing
from dsdb.sql.routines.plpgsql.variables import nulls_of
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.types.sql_type import BOOL, INT, SqlType

OPEN_TURNS_MAX = 16
"""Turns of a loop whose length is not known ahead.  They are wasted if the loop turns out to be long."""

Assign: TypeAlias = Callable[[CallValues], Awaitable[None]]


class SetLoop(NamedTuple):
    """The body of a loop, and the jumps of CONTINUE and EXIT.  Its methods return the set form of each kind of loop."""

    body: SetForm
    next_turn: Jump
    end: Jump

    def until_exit(self) -> SetForm:
        """LOOP, or WHILE, whose body begins with its test."""

        async def for_set(run: SetRun) -> None:
            if run.batch.is_dry:
                await self._dry_turn(run, do_nothing)
                return
            for _ in range(OPEN_TURNS_MAX):
                await self._turn(run)
                if not len(run.active):
                    run.rejoin(run.jumped.pop(self.end, ()))
                    return
            raise OutOfStepError("has too many turns")

        return for_set

    def over_integers(self, bounds: Sequence[Expression], target: Reference, *, is_reverse: bool) -> SetForm:
        """FOR with a first and a last number, and perhaps a step."""

        def numbers(first: int | None, last: int | None, step: int | None = 1) -> range:
            if first is None or last is None or step is None or step <= 0:
                raise OutOfStepError("has wrong bounds")
            return range(first, last - 1, -step) if is_reverse else range(first, last + 1, step)

        async def for_set(run: SetRun) -> None:
            columns = [await run.converted(await run.value(each), INT) for each in bounds]
            is_unknown = run.batch.is_dry and not all(each.is_same for each in columns)
            of_calls = [(1, 1)] if is_unknown else list(zip(*[each.items() for each in columns]))
            ranges = {own: numbers(*own) for own in dict.fromkeys(of_calls)}
            await self._over_items(run, INT, [ranges[own] for own in of_calls], lambda values: run.assign(target, values))

        return for_set

    def over_rows(self, query: Query | DynamicQuery, targets: Sequence[Reference]) -> SetForm:
        """FOR with a query."""

        async def for_set(run: SetRun) -> None:
            calls, (type_, found) = run.active, await run.rows(query, run.batch.turns_left + 1)
            # Without any row, the targets become NULL.
            run.active = calls[[not rows for rows in found]]
            if len(run.active):
                await run.assign_rows(targets, CallValues.same(type_, nulls_of(type_), len(run.active)))
            run.active = calls
            await self._over_items(run, type_, found, lambda rows: run.assign_rows(targets, rows))

        return for_set

    def over_array(self, array: Expression, target: Reference) -> SetForm:
        """FOREACH with one scalar variable, and without SLICE."""

        async def for_set(run: SetRun) -> None:
            arrays = await run.value(array)
            items = [()] if run.batch.is_dry and not arrays.is_same else arrays.items()
            if arrays.type.element is None or None in items or run.read(target).type.is_array:
                raise OutOfStepError("has no array, or a wrong variable")
            await self._over_items(run, arrays.type.element, items, lambda values: run.assign(target, values))

        return for_set

    async def _over_items(self, run: SetRun, type_: SqlType, items: Sequence[Sequence[Any]], assign: Assign) -> None:
        """Run the turns, and set FOUND.  items: of each active call."""
        calls, lengths = run.active, np.array(list(map(len, items)))
        if lengths.max() > run.batch.turns_left:
            raise OutOfStepError("has too many turns")
        if run.batch.is_dry:
            await self._dry_turn(run, lambda _: assign(unknown_values(type_)))
            run.store(FOUND_SLOT, unknown_values(BOOL))
            return
        for number in range(lengths.max()):
            run.jump_if(lengths[np.searchsorted(calls, run.active)] == number, self.end)
            if not len(run.active):
                break
            await assign(CallValues.of_shared_items(type_, [items[at][number] for at in np.searchsorted(calls, run.active).tolist()]))
            await self._turn(run)
        # Calls that have jumped further also see FOUND.
        done, run.active = run.active, calls
        run.store(FOUND_SLOT, CallValues.of_items(BOOL, (lengths > 0).tolist()))
        run.active = done
        run.rejoin(run.jumped.pop(self.end, ()))

    async def _dry_turn(self, run: SetRun, begin: SetForm) -> None:
        """Take the call of a dry batch through one turn, and also past the loop."""

        async def turn(run: SetRun) -> None:
            await begin(run)
            await self.body(run)

        await run.branch(unknown_values(BOOL), turn, do_nothing)
        run.rejoin([*run.jumped.pop(self.next_turn, ()), *run.jumped.pop(self.end, ())])

    async def _turn(self, run: SetRun) -> None:
        run.batch.count_turn()
        place = run.place
        await run.frame.pause()
        await self.body(run)
        run.rejoin(run.jumped.pop(self.next_turn, ()))
        run.place = place
