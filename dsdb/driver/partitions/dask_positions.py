"""Follows the index of a read through an expression of Dask.

That index numbers the received rows of each partition, and Dask pairs the rows of two frames by it.  A filter that is pushed down
renumbers the rows.  This is safe only if the index meets no other frame's, and stays in no frame that a later computation can use.
"""

from typing import Any

from dask._expr import FinalizeCompute
from dask.dataframe.dask_expr import _expr as nodes
from dask.dataframe.dask_expr import _groupby as groups
from dask.dataframe.dask_expr._concat import Concat
from dask.dataframe.dask_expr._merge import Merge
from dask.dataframe.dask_expr._reductions import Reduction
from dask.dataframe.dask_expr._shuffle import SetIndex
from dask.dataframe.dask_expr.io import FromGraph

_OWN, _PERSISTED, _OTHER = "own", "persisted", "other"
_WITH_NEW_INDEX = (SetIndex, nodes.ResetIndex, groups.GroupByApplyConcatApply, groups.GroupByReduction)


class PositionUses:
    """What an expression does with the index of some reads, which are given by their names."""

    def __init__(self, root: Any, reads: set[str]) -> None:
        self.are_needed = False
        """The rows must keep their positions."""
        self.meet_persisted = False
        """They are paired with the rows of a persisted frame."""
        self._known = {name: {_OWN} for name in sorted(reads)}
        if _OWN in self._origins(root) and not isinstance(root, FinalizeCompute):
            self.are_needed = True

    def _origins(self, step: Any) -> set[str]:
        """Return the kinds of frames whose index a step may pass on."""
        if step._name not in self._known:
            inputs = [self._origins(each) for each in _indexed_inputs(step)]
            for each in step.dependencies():
                self._origins(each)
            found = set[str]().union(*inputs) if step.dependencies() else {_PERSISTED if isinstance(step, FromGraph) else _OTHER}
            if _OWN in found:
                is_paired = len(found) > 1 and sum(map(bool, inputs)) > 1 and not _keeps_inputs_apart(step)
                self.are_needed |= is_paired or (isinstance(step, nodes.ResetIndex) and not step.drop)
                self.meet_persisted |= is_paired and _PERSISTED in found and _aligns(step)
            self._known[step._name] = set() if _drops_index(step) else found
        return self._known[step._name]


def _indexed_inputs(step: Any) -> list[Any]:
    """Return the inputs whose index a step may use."""
    if type(step) is Merge and not (step.left_index or step.right_index):
        return []
    if isinstance(step, nodes.Isin):
        return [step.frame]
    return list(step.dependencies())


def _keeps_inputs_apart(step: Any) -> bool:
    return not isinstance(step, nodes.Expr) or (isinstance(step, Concat) and step.axis == 0)


def _aligns(step: Any) -> bool:
    """Tell whether a step is sure to match the indexes of its inputs, unlike a lookup or a user's function."""
    if isinstance(step, Merge):
        return bool(step.left_index and step.right_index)
    return isinstance(step, nodes.MaybeAlignPartitions | Concat) and not isinstance(step, nodes.MapAlign)


def _drops_index(step: Any) -> bool:
    if isinstance(step, Reduction | FromGraph) and step.ndim == 0:
        return True
    return isinstance(step, _WITH_NEW_INDEX) and not isinstance(step, groups.Head)
