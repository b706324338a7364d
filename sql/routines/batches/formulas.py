"""Computes scalars that call routines, for all calls of a batch or all rows of a query's step.

    f(g(a) + 1) || b      ─▶      r0 = g(a) for all rows;  r1 = f(r0 + 1) for all rows;  r1 || b

A call under CASE, AND, OR or COALESCE is made for all rows too, so it may have no effects.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import NamedTuple

import msgspec

from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.set_scalars import SetScalar
from dsdb.sql.functions.sessions.effects import NEXT_VALUE, SEQUENCE_CALLS
from dsdb.sql.functions.sessions.object_functions import FETCHING_FUNCTIONS
from dsdb.sql.ir.evaluate import is_evaluable
from dsdb.sql.ir.rewriting import rewritten
from dsdb.sql.ir.scalars import And, Call, Case, Coalesce, Let, Or, Scalar, column
from dsdb.sql.ir.sharing import free_let_values
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.routines.batches.batch import Batch, unknown_values
from dsdb.sql.routines.batches.clocks import CLOCK_CALLS
from dsdb.sql.session.state.attempt import OutOfStepError

ORDERED_CALLS = (SEQUENCE_CALLS | FETCHING_FUNCTIONS | {"random", "crypt"}) - {NEXT_VALUE}
"""Functions whose values depend on the order of the calls, or that need a statement of their own."""
_NOTIFY = "pg_notify"


class _InnerCall(NamedTuple):
    """A call that the batch makes.  name: of the column with its results; is_certain: no condition can skip it."""

    name: str
    call: Call
    arguments: Sequence[SetScalar]
    is_certain: bool


class Formulas:
    """Some scalars without sub-queries.  Its methods raise OutOfStepError and SqlErrors."""

    def __init__(self, nodes: Sequence[Scalar]) -> None:
        self._calls: list[_InnerCall] = []
        self._names: dict[object, str] = {}
        """By the origins of the calls."""
        self._clocks: dict[str, SetScalar] = {}
        self._scalars = [self._compiled(node, is_certain=True) for node in nodes]

    def _compiled(self, node: Scalar, *, is_certain: bool) -> SetScalar:
        scalar = self._without_calls(node, is_certain=is_certain)
        if not is_immediate(scalar) or not is_evaluable(scalar) or free_let_values(scalar):
            raise OutOfStepError("calls a function with an effect")
        return SetScalar(scalar)

    def _without_calls(self, whole: Scalar, *, is_certain: bool) -> Scalar:
        def replaced(node: Scalar) -> Scalar | None:
            if is_certain and isinstance(node, And | Or | Case | Coalesce | Let):
                return self._without_calls(node, is_certain=False)
            if not isinstance(node, Call):
                return None
            if node.routine is None and node.name in ORDERED_CALLS:
                raise OutOfStepError(f"calls {node.name}()")
            if node.routine is None and node.name in CLOCK_CALLS and node.operands:
                raise OutOfStepError(f"calls {node.name}() with arguments")
            if node.routine is None and node.name not in (NEXT_VALUE, _NOTIFY, *CLOCK_CALLS):
                return None
            if (origin := node.origin or id(node)) not in self._names:
                arguments = [self._compiled(each, is_certain=is_certain) for each in node.operands]
                self._names[origin] = f"result_{len(self._calls)}"
                self._calls.append(_InnerCall(self._names[origin], node, arguments, is_certain))
            return msgspec.structs.replace(column(self._names[origin], node.type, nullable=True), declared=node.declared)

        return rewritten(whole, replaced)

    async def of(self, columns: Mapping[str, CallValues], batch: Batch, order: Places, begin_run: Callable[[], Run]) -> list[CallValues]:
        """Return the values of each scalar.  order: as of `Batch.call`."""
        inputs, count = dict(columns), len(order)

        async def evaluate(scalar: SetScalar) -> CallValues:
            if batch.is_dry and not scalar.is_constant(inputs):
                return unknown_values(scalar.type)
            return await scalar.of(inputs, count, begin_run())

        for name, call, arguments, is_certain in self._calls:
            values = [await evaluate(each) for each in arguments]
            outer, batch.may_have_effects = batch.may_have_effects, batch.may_have_effects and is_certain
            if call.routine is not None:
                inputs[name] = await batch.values_of(call.routine, order, values)
            elif call.name in CLOCK_CALLS:
                inputs[name] = await batch.clock(call.name).read(order, partial(self._draw, call, begin_run))
            elif call.name == _NOTIFY:
                inputs[name] = await batch.notify(order, *values)
            else:
                inputs[name] = await batch.next_values(order, values[0], begin_run().execution)
            batch.may_have_effects = outer
        return [await evaluate(each) for each in self._scalars]

    async def _draw(self, call: Call, begin_run: Callable[[], Run], count: int) -> CallValues:
        if call.name not in self._clocks:
            self._clocks[call.name] = SetScalar(call)
        return await self._clocks[call.name].of({}, count, begin_run())
