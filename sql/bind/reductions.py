"""Reductions: scalars that take the items of an array one after another, as users' aggregates and operators with ANY or ALL do.

    state = initial ▸ for each item: state = step(state, the item's values, further operands) ▸ final(state)

The node of a reduction has the array as its first operand, and is awaited like a call with an effect.  With OVER, it has the arguments of
the aggregate instead, and the window gives it the rows of each frame.

Invariants:
- The scalars of a reduction are no parts of its node, so no rewrite changes them.  They have no sub-query, and only their own columns.

Not here: making reductions (`scalars.routines.aggregates`, `scalars.routines.operators`), running them (`execute.operators.reductions`).
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from sqlglot import exp

from dsdb.sql.bind.bound import Scalar, arguments_of, call, call_of, column_of, type_of
from dsdb.sql.bind.facts import ORIGIN
from dsdb.sql.functions import OVERLOADS
from dsdb.sql.functions.sessions.routines import VOLATILITIES, reduction_key
from dsdb.sql.parse.trees import Fact, walk

STATE = "state"
"""The engine name of the state."""
_APPENDING = ("array_append(anyarray,any)", "||(anyarray,any)")


class Reduction(NamedTuple):
    """How to reduce items.

    name, object_id: of the aggregate or operator.  values: the columns that a step has besides STATE.  final: None to give the last state.
    """

    name: str
    object_id: int
    initial: Scalar
    step: Scalar
    values: tuple[Scalar, ...]
    final: Scalar | None = None
    is_strict: bool = False
    """Whether items with a NULL value are skipped, and a state that becomes NULL stays so."""
    starts_with_value: bool = False
    """Whether the first value of the first item is the first state."""
    is_distinct: bool = False
    is_quantified: bool = False
    """Whether an array that is NULL gives NULL, and does not stand for no rows.  The last of `values` is then a further operand."""

    @property
    def scalars(self) -> list[Scalar]:
        """All that it evaluates."""
        return [self.initial, self.step, *filter(None, [self.final])]

    @property
    def columns(self) -> list[str]:
        """The engine names in a step."""
        return [STATE, *[each.name for each in self.values]]

    @property
    def has_rows(self) -> bool:
        """Whether each item is a row of values, and not the only value.  An array of arrays would need them to have one length."""
        return not self.is_quantified and (len(self.values) > 1 or any(type_of(each).is_array for each in self.values))

    @property
    def only_appends(self) -> bool:
        """Whether a step adds its value to the end of an array, so that many steps can be taken at once."""
        return call_of(self.step) in _APPENDING and list(map(column_of, arguments_of(self.step))) == self.columns


REDUCTION = Fact[Reduction]("reduction")
reduction_of = REDUCTION.get


def reduction_node(reduction: Reduction, operands: Sequence[Scalar], *, is_aggregate: bool = False) -> Scalar:
    """Make the node of a reduction.  is_aggregate: its operands are values of single rows."""
    found = {OVERLOADS[key].volatility for scalar in reduction.scalars for key in map(call_of, walk(scalar)) if key is not None}
    letter = next((each for each in "vs" if VOLATILITIES[each] in found), "i")
    node = exp.Anonymous(this=f"{reduction.name}#{reduction.object_id}{'#distinct' * reduction.is_distinct}", expressions=list(operands))
    call(node, reduction_key(letter, is_aggregate=is_aggregate), type_of(reduction.final or reduction.step), nullable=True)
    return ORIGIN.set(REDUCTION.set(node, reduction), object())


def with_reducing_nodes(nodes: Iterable[Scalar]) -> list[Scalar]:
    """Return some nodes, and those in the scalars of the reductions among them."""
    found = list(nodes)
    for node in found:
        if (reduction := reduction_of(node)) is not None:
            found += [part for scalar in reduction.scalars for part in walk(scalar)]
    return found
