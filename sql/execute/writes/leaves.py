"""The writes to the leaves of a partitioned table.  Each is bound and compiled when the first row comes to its leaf (`late_writes`).

Invariants:
- Each leaf that a run writes has a `Writing` of its own, a *part* of the statement's.
"""

from collections.abc import Callable
from functools import partial
from typing import Generic, Protocol, TypeVar

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.bound_write import Action, SequenceDefault, Write
from dsdb.sql.bind.writes.leaf_writes import bind_leaf_write, row_id_of
from dsdb.sql.bind.writes.partition_keys import PartitionKeys
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.policies import DELETE, INSERT, UPDATE
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.late_writes import LateWrites
from dsdb.sql.execute.writes.step_forms import Phase, WriteSteps
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.locks.lock_rows import table_lock
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.table.partitions.tree import PartitionTree
from dsdb.sql.table.table_rows import Row, picker


class LeafSteps(Protocol):
    """The part of `CompiledWrite` that this module needs."""

    write: Write

    def beginning(self, *, reads_first: bool = False) -> Callable[[Run], Writing]:
        """See `CompiledWrite.beginning`."""

    def later_steps(self, action: Action, *, is_move: bool = False) -> WriteSteps:
        """See `CompiledWrite.later_steps`."""


_CompiledT = TypeVar("_CompiledT", bound=LeafSteps)


class Leaf(Generic[_CompiledT]):
    """The write to one leaf."""

    def __init__(self, compiled: _CompiledT, tree: PartitionTree, row_id: tuple[SequenceDefault, ...]) -> None:
        self.compiled, self.table, self._row_id = compiled, compiled.write.table, row_id
        self.places = tree.places(self.table)
        self.row_of = picker(self.places)
        """Returns the leaf's row for one of the partitioned table."""
        own = {place: at for at, place in enumerate(self.places)}
        self._back = picker([own.get(place, len(own)) for place in range(len(tree.table.columns))])
        self._steps: dict[tuple[int, str], tuple[WriteSteps, WriteSteps]] = {}

    def whole_row(self, row: Row) -> Row:
        """Return the partitioned table's row for one of the leaf."""
        return self._back((*row, 0))

    def action(self, number: int, command: str) -> Action:
        """Return an action of the write for rows that have their values, with a command."""
        if command == DELETE:
            return Action(command=DELETE)
        numbered = self._row_id if command == INSERT else ()
        return msgspec.structs.replace(self.compiled.write.actions[number], command=command, numbered=numbered)

    def steps(self, number: int, command: str) -> tuple[WriteSteps, WriteSteps]:
        """Return the steps that complete the rows of an action, and the others.  command: another than the action's for rows that move."""
        if (number, command) not in self._steps:
            is_move = command == DELETE and self.compiled.write.actions[number].command == UPDATE
            self._steps[number, command] = self.compiled.later_steps(self.action(number, command), is_move=is_move).cut(Phase.CHECK)
        return self._steps[number, command]

    def part_of(self, whole: Writing) -> Writing:
        """Return the leaf's part of a run."""
        part = whole.parts.get(self.table.table_id)
        if part is None:
            part = self.compiled.beginning(reads_first=whole.reads_first)(whole.run)
            part.whole, part.is_counted, part.new_keys, part.touched = whole, whole.is_counted, whole.new_keys, whole.touched
            whole.parts[self.table.table_id] = part
            # The statement takes these locks at its end, so that a change of the leaf alone waits for it.
            whole.run.execution.session.locks.of_transaction[table_lock(self.table, LockMode.ROW_EXCLUSIVE, is_implicit=True)] = None
        return part


class Leaves(Generic[_CompiledT]):
    """The leaves of one write.  compile_: compiles the write to a leaf."""

    def __init__(self, write: Write, keys: PartitionKeys, compile_: Callable[[Write], _CompiledT]) -> None:
        self.write, self.keys, self._compile = write, keys, compile_
        self._known = LateWrites[Leaf[_CompiledT]]()

    def of(self, table: TableDescriptor, execution: Execution) -> Leaf[_CompiledT]:
        """Return the write to a leaf.  Raises SqlErrors."""
        return self._known.get(table.table_id, execution, partial(self._bound, table))

    def _bound(self, table: TableDescriptor, binder: StatementBinder) -> Leaf[_CompiledT]:
        tree = self.keys.tree
        return Leaf(self._compile(bind_leaf_write(self.write, tree, table, binder)), tree, row_id_of(table, binder))
