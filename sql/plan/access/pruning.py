"""Leaves out the partitions whose bounds contradict some conditions.

    at >= $1 AND (kind = 'a' OR kind IS NULL)     ─▶     constraints on the operands     ─▶     in each run: limits, and from these leaves

Invariants:
- It holds no parameter's value.  So one plan serves constants, parameters and the outer rows of a join.
- The conditions are still tested on the rows.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.bind.queries.scope import BaseSource
from dsdb.sql.catalog.descriptors import ColumnDescriptor, TableDescriptor
from dsdb.sql.errors import SqlError
from dsdb.sql.ir.properties import is_same
from dsdb.sql.ir.rewriting import rewritten
from dsdb.sql.ir.scalars import (
    ColumnRef,
    Comparator,
    Or,
    Scalar,
    column,
    column_of,
    comparator_of,
    comparison,
    conjuncts_of,
    connected,
    disjuncts_of,
    null_test,
)
from dsdb.sql.plan.access.constraints import NULL_VALUE, Constraint, ConstraintReader, values_for
from dsdb.sql.plan.access.spans import is_one_value
from dsdb.sql.table.partitions.levels import Limits
from dsdb.storage.datum import Datum

with deferrable_imports():
    from dsdb.sql.plan.access.constraint_exclusion import exclusion_of

BRANCHES_MAX = 64
"""Branches of an OR over several operands that are pruned one by one."""


class Pruning:
    """The conditions on a partitioned table.  conditions: without awaited calls; outer columns are parameters in them."""

    def __init__(self, source: BaseSource, conditions: Sequence[Scalar]) -> None:
        assert source.tree is not None, source.table.name
        self.tree = tree = source.tree
        operands, types = source.operands, [each.type for each in tree.operands]
        self._matching: Callable[[Mapping[int, Limits]], list[TableDescriptor]] = tree.matching
        if tree.oid_position is not None:
            exclusion, names = exclusion_of(tree, source.checks), {at: name for name, at in source.positions.items()}
            self._matching, types = exclusion.matching, [tree.table.columns[at].type for at in exclusion.positions]
            operands = [column(names[at], type_.evaluated, nullable=True) for at, type_ in zip(exclusion.positions, types)]
        # Constraints are on columns, so each operand becomes one.
        columns = [ColumnDescriptor(column_id=at, name=str(at), type=each) for at, each in enumerate(types)]
        table, places = msgspec.structs.replace(tree.table, columns=tuple(columns)), {f"operand {at}": at for at in range(len(columns))}
        as_operand = partial(_as_operand, dict(zip(places, operands)))
        self._constraints: dict[int, Constraint] = {}
        """By the place of an operand: the one that gives it values."""
        self._intervals: list[Constraint] = []
        self._alternatives: list[list[Pruning]] = []
        self.conditions: list[Scalar] = []
        """Those that it uses."""
        for condition in conditions:
            _, found = ConstraintReader(table, places).read(_with_null(rewritten(condition, as_operand)))
            if found is not None and not found.values:
                self._intervals.append(found)
            elif found is not None:
                self._constraints[found.position] = min(self._constraints.get(found.position, found), found, key=_rank)
            elif branches := _branches_of(source, condition):
                self._alternatives.append(branches)
            else:
                continue
            self.conditions.append(condition)
        pinning = [self._constraints.get(at) for at in range(len(columns))]
        self._values = [each.values[0] for each in pinning if each is not None and is_one_value(each.values)]
        self.is_single = len(self._values) == len(columns) and tree.oid_position is None
        """Whether it leaves one leaf at most."""

    def leaves(self, parameters: Sequence[Datum]) -> Sequence[TableDescriptor]:
        """Return the leaves that may have rows, in the order of their bounds."""
        try:
            if self.is_single:
                leaf = self.tree.descend([value((), parameters) for value in self._values])
                return (leaf,) if leaf.partition_key is None else ()
            limits = self._limits(parameters)
        except SqlError:
            return self.tree.leaves  # a scan raises the error if it needs the value
        found = self._matching(limits) if limits else self.tree.leaves
        for branches in self._alternatives:
            ids = {leaf.table_id for branch in branches for leaf in branch.leaves(parameters)}
            found = [leaf for leaf in found if leaf.table_id in ids]
        return found

    def _limits(self, parameters: Sequence[Datum]) -> dict[int, Limits]:
        limits: dict[int, Limits] = {}
        for each in self._intervals:
            ends = (each.lower and each.lower(parameters), each.upper and each.upper(parameters))
            limits[each.position] = Limits(None, [*limits.get(each.position, Limits(None)).ends, ends])
        for place, each in self._constraints.items():
            values = [(value, found) for value in each.values for found in values_for(value, parameters)]
            limits[place] = Limits([found for value, found in values if found is not None or value is NULL_VALUE])
        return limits


def _as_operand(operands: Mapping[str, Scalar], node: Scalar) -> Scalar | None:
    """Return the column that stands for a node, if the node is an operand of a partition key.  operands: by the names of these columns."""
    for name, operand in operands.items():
        if type(node) is not type(operand):
            continue
        is_equal = node.name == column_of(operand) if isinstance(node, ColumnRef) else is_same(node, operand, may_miss=True)
        if is_equal:
            return column(name, operand.type, nullable=True)
    return None


def _branches_of(source: BaseSource, condition: Scalar) -> list[Pruning]:
    """Return the pruning by each branch of an OR; none unless all branches prune."""
    parts = disjuncts_of(condition)
    if not 1 < len(parts) <= BRANCHES_MAX:
        return []
    branches = [Pruning(source, conjuncts_of(part)) for part in parts]
    return branches if all(each.conditions for each in branches) else []


def _rank(constraint: Constraint) -> tuple[bool, int]:
    return not is_one_value(constraint.values), len(constraint.values)


def _with_null(condition: Scalar) -> Scalar:
    """Return a condition that IS NOT DISTINCT FROM implies, and that has a constraint; any other as it is."""
    if comparator_of(condition) is not Comparator.NOT_DISTINCT:
        return condition
    left, right = condition.operands
    return connected(Or, [comparison(Comparator.EQ, left, right), null_test(left)])
