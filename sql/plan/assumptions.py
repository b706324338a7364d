"""Lets the planner see the values of parameters, and records what it has concluded from them.

    WHERE ($1 IS NULL OR status = $1) AND tenant = $2       assumes: $1 is not NULL; about 40 rows have the tenant $2

A plan serves every run for which its assumptions hold.  Another run gets another plan, so a statement has a few plans.

Invariants:
- A plan depends on a value for its result only through `observe`.
- Looking at a value has no effect, and raises no error.
"""

import operator
import sys
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias, TypeVar

from dsdb.sql.errors import SqlError
from dsdb.sql.functions.memory_limits import LENGTHENING
from dsdb.sql.ir.evaluate import is_evaluable, is_fixed
from dsdb.sql.ir.properties import is_awaited
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Call, Constant, Parameter, Scalar
from dsdb.storage.datum import Datum
from dsdb.storage.errors import ValueRangeError

T = TypeVar("T")
Measure: TypeAlias = Callable[[Sequence[Datum]], T]
"""A function of a run's parameters."""


class Assumptions:
    """The assumptions of one plan.

    values: the parameters of the run that is being planned; None if the planner must not evaluate anything.
    count: the highest number of the statement's own parameters.  Later ones get their values from outer plans.
    is_heavy: the values may be large, so the planner sees them only through `required`.
    """

    def __init__(self, values: Sequence[Datum] | None, count: int = sys.maxsize, *, is_heavy: bool = False) -> None:
        self.values, self._all_values = None if is_heavy else values, values
        self.count = count
        self.observed: list[tuple[Measure[Any], Any, Callable[[Any, Any], bool]]] = []

    def may_evaluate(self, node: Scalar) -> bool:
        """Tell whether the planner may evaluate a scalar, if it has a row for the columns."""
        return self.values is not None and all(map(self._is_plain, own_nodes(node))) and is_evaluable(node)

    def knows(self, node: Scalar) -> bool:
        """Tell whether a scalar has one value in the whole run, which the planner may compute."""
        return isinstance(node, Constant) or (self.may_evaluate(node) and is_fixed(node))

    def _is_plain(self, node: Scalar) -> bool:
        if isinstance(node, Parameter):
            return node.outer_column is None and node.number <= self.count
        if not isinstance(node, Call):
            return True
        return not (is_awaited(node) or node.routine is not None or node.compute is not None or node.name in LENGTHENING)

    def peek(self, measure: Measure[T]) -> T | None:
        """Return a measure of this run, on which no other run must agree.  Return None if it fails."""
        return _taken(measure, self.values or ())

    def observe(self, measure: Measure[T], is_alike: Callable[[T, T], bool] = operator.eq) -> T | None:
        """Do the same, and keep the plan for runs whose measure is alike."""
        self.observed.append((measure, found := self.peek(measure), is_alike))
        return found

    def required(self) -> "Assumptions":
        """Return a view that also sees heavy values, and those that the tree lacks, for a decision without which there is no plan."""
        view = Assumptions(self._all_values)
        view.observed = self.observed
        return view

    def finish(self) -> None:
        """Forget the values, which the plan must not keep in memory.  Parts that are planned later see none."""
        self.values = self._all_values = None

    @property
    def is_empty(self) -> bool:
        """Whether the plan serves every run."""
        return not self.observed

    def hold_for(self, parameters: Sequence[Datum]) -> bool:
        """Tell whether the plan serves a run."""
        for measure, planned, is_alike in self.observed:
            found = _taken(measure, parameters)
            if found != planned and (found is None or planned is None or not is_alike(found, planned)):
                return False
        return True


def _taken[T](measure: Measure[T], parameters: Sequence[Datum]) -> T | None:
    try:
        return measure(parameters)
    except SqlError, ValueRangeError:
        return None


def is_variable(node: Scalar) -> bool:
    """Tell whether a scalar has a parameter, so that its value may differ between runs."""
    return Parameter in map(type, own_nodes(node))
