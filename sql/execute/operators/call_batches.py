"""The port through which operators call a routine for many rows at once (implemented by `dsdb.sql.routines.batches`)."""

from collections.abc import Awaitable, Callable, Sequence, Set
from typing import Any, NamedTuple, Protocol, TypeAlias

from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.trigger_queue import TriggerEvent

Returned: TypeAlias = Sequence[tuple[Places, Sequence[CallValues]]]
"""For each RETURN, the calls that have reached it, and their results as one column."""


class BusyTable(NamedTuple):
    """A table that the calling statement writes between two calls.  sequence_ids: of its serial columns."""

    table: TableDescriptor
    sequence_ids: Set[int]


class Allowed(NamedTuple):
    """The effects that the calls of a batch may have.  busy: a table that they may not use."""

    writes: bool = True
    notices: bool = True
    busy: BusyTable | None = None


ANY_EFFECTS = Allowed()


class CallBatch(Protocol):
    """Calls on trial."""

    async def call(
        self, call: RoutineCall, order: Places, arguments: Sequence[CallValues], trigger: TriggerEvent | None = None
    ) -> Returned:
        """Make some calls.  The arguments of a trigger are NEW and OLD.  Raises OutOfStepError, SqlErrors.

        order: ascending places of the calls among all of the batch.  Calls with the same place count in the order in which they come here.
        """


async def try_batch[T](
    execution: Execution, names: Sequence[str], work: Callable[[Any], Awaitable[T]], allowed: Allowed = ANY_EFFECTS
) -> T | None:
    """Do some work that makes calls through a `CallBatch`, and then make their effects.  names: of the routines.

    Return None, without any effect, if the caller must make one call after another.  That then raises the first error, if any.
    """
    result: T | None = await execution.services.try_batch(execution, names, work, allowed)
    return result
