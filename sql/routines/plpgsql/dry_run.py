"""Takes the one call of a dry batch along all paths of a body (`dsdb.sql.routines.batches.forecasts`).

A known condition, such as `TG_OP = 'DELETE'`, chooses its branch.  After any other, the call takes both.
An obstacle then ends only its own path.
"""

from collections.abc import Sequence

import numpy as np

from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.routines.batches.batch import Batch, unknown_values
from dsdb.sql.routines.batches.statements import SetStatement
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, RETURN
from dsdb.sql.routines.plpgsql.queries import DynamicQuery
from dsdb.sql.routines.plpgsql.scopes import Reference
from dsdb.sql.routines.plpgsql.set_run import NO_CALLS, SetForm, SetRun
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.types.sql_type import SqlType


class DryRun(SetRun):
    """A call whose variables may be unknown."""

    def __init__(self, frame: Frame, name: str, types: list[SqlType], batch: Batch, order: Places) -> None:
        super().__init__(frame, name, types, batch, order)
        self._has_forked = False
        """Whether it has met an unknown condition.  All later assignments may depend on the path."""
        self._has_unknown_text = False
        """Whether a path has ended at an EXECUTE, which a real batch may pass."""
        self._obstacles: list[str] = []

    async def run_body(self, body: SetForm) -> None:
        """See `SetRun`.  It raises only if all paths have obstacles."""
        await self._follow(body)
        has_returned = bool(self.jumped[RETURN]) or self._has_unknown_text
        if self._obstacles and not has_returned and not len(self.active):
            raise OutOfStepError(self._obstacles[-1])
        self.batch.possible_obstacles += self._obstacles
        self.active = NO_CALLS if has_returned else self.active

    async def _follow(self, path: SetForm) -> None:
        try:
            await path(self)
        except (OutOfStepError, SqlError) as error:
            if isinstance(error, SqlError) and not is_catchable(error):
                raise
            self._obstacles.append(self.obstacle(error))
            self.active = NO_CALLS

    async def branch(self, holds: CallValues, chosen: SetForm, otherwise: SetForm) -> None:
        """See `SetRun`."""
        if holds.is_same:
            await super().branch(holds, chosen, otherwise)
            return
        self._has_forked, call, place, done = True, self.active, self.place, list[Places]()
        for path in (chosen, otherwise):
            self.active, self.place = call, place
            await self._follow(path)
            done.append(self.active)
        self.rejoin(done)

    def rejoin(self, waiting: Sequence[Places]) -> None:
        """See `SetRun`."""
        self.active = np.unique(np.concatenate([self.active, *waiting]))

    def store(self, slot: int, values: CallValues) -> None:
        """See `SetRun`."""
        super().store(slot, unknown_values(values.type) if slot == FOUND_SLOT else values)

    async def assign(self, reference: Reference, values: CallValues) -> None:
        """See `SetRun`."""
        await super().assign(reference, unknown_values(values.type) if self._has_forked else values)

    async def assign_rows(self, targets: Sequence[Reference], rows: CallValues) -> None:
        """See `SetRun`."""
        await super().assign_rows(targets, unknown_values(rows.type))

    async def _dynamic_statement(self, query: DynamicQuery) -> SetStatement:
        if not (await self.value(query.text)).is_same:
            self._has_unknown_text = True
            raise OutOfStepError("has different texts")
        return await super()._dynamic_statement(query)
