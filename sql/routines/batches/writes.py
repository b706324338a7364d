"""The writes of a batch of calls.  They wait until its trial has ended, and are then made table by table, in the order of the calls.

    INSERT of one row, by any statements        the trial computes the values ─▶ one INSERT of all rows, by columns if they are many
        with RETURNING                          the trial computes the result too, and takes the numbers of serial columns for it
    any other write                             its runs follow each other in one statement, as those of executemany do;
                                                of equal runs of an idempotent UPDATE only the last is made

Invariants:
- Only writes whose effects are all known can wait: their tables have no rules or actions of foreign keys, and only triggers that
  compute their own row (`Nesting.only_computing`).
"""

from collections.abc import Mapping, Sequence, Set
from contextlib import ExitStack
from functools import cached_property
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

import numpy as np
import pyarrow as pa

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.statements.nested import NestedStatement
from dsdb.sql.bind.writes.bound_write import Action, SequenceDefault, Write, write_of
from dsdb.sql.bind.writes.trigger_fields import changed_by_triggers
from dsdb.sql.bind.writes.triggers import may_only_compute
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import ForeignKeyDescriptor, TableDescriptor
from dsdb.sql.catalog.policies import INSERT, UPDATE
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.execute.operators.call_values import CallValues, Places, merged_values
from dsdb.sql.execute.operators.run import begin_run
from dsdb.sql.execute.plans.compiler import compile_operator
from dsdb.sql.execute.writes.bulk_changes import batches_of
from dsdb.sql.execute.writes.step_forms import WriteSteps
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.ir.relational import Derived, Modify, Relational, Select, ValuesList, own_nodes
from dsdb.sql.ir.rewriting import column_names, has_query, relations_in, with_columns
from dsdb.sql.ir.scalars import AggregateCall, Scalar, column_of
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.resources.slices import slices
from dsdb.sql.routines.frame import Frame
from dsdb.sql.session.commands.definers import own_settings
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.table.column_changes import table_batch
from dsdb.storage.datum import Kind


def _only_row(source: Relational) -> Mapping[str, Scalar] | None:
    """Return the columns of a source that is one row of VALUES, or a SELECT of plain values; None for any other."""
    if isinstance(source, ValuesList):
        return {} if len(source.rows) == 1 and not source.columns and source.table is None else None
    query = source.query if isinstance(source, Derived) else source
    is_plain = isinstance(query, Select) and query.first is None and query.where is None and query.is_plain
    if not isinstance(query, Select) or not is_plain or any(isinstance(node, AggregateCall) for node in own_nodes(*query.values)):
        return None
    return dict(query.outputs)


def _is_idempotent(query: WholeQuery, modify: Modify, changed: Set[int]) -> bool:
    """Tell whether an UPDATE reads none of the columns that it changes, and whether no other row's constraint can see these."""
    write, scalars = write_of(modify), [*modify.values, *[each for source in query.sources for each in source.scalars()]]
    if query.effects.has_volatile or write.writer.moves_keys(changed) or any(each.is_exclusive for each in write.writer.secondary):
        return False
    referring = {column_id for key in write.table.foreign_keys for column_id in key.columns}
    if any(write.table.columns[at].column_id in referring for at in changed):
        return False
    for node in relations_in(modify.source):
        passed = [each.value for each in node.outputs if column_of(each.value) == each.name] if isinstance(node, Select) else []
        scalars += [each for each in node.scalars() if not any(each is own for own in passed)]
    is_read_once = [table.table_id for table in query.effects.reads].count(write.table.table_id) == 1
    return is_read_once and column_names(scalars).isdisjoint([write.names[at] for at in changed])


def _tables_of(write: Write) -> Sequence[TableDescriptor]:
    """Return the table of a write, followed by its partitions."""
    return (write.table,) if write.partitions is None else write.partitions.tree.members


def _actions_of(write: Write) -> list[Action]:
    """Return the actions of a write, with the update of its ON CONFLICT."""
    update = None if write.conflict is None else write.conflict.update
    return [*write.actions] if update is None else [*write.actions, update]


def _has_unknown_effects(write: Write) -> bool:
    """Tell whether a write has rules, or triggers that may do more than compute their own row."""
    if not may_only_compute(write.triggers) or write.table_rules or write.table.is_view:
        return True
    return any(partition.triggers for partition in _tables_of(write)[1:])


def _updated_positions(write: Write) -> frozenset[int]:
    """Return the positions of the columns that the updates of a write may change, also through triggers and generated columns."""
    updates = [action for action in _actions_of(write) if action.command == UPDATE]
    changed = write.rules.with_generated([at for action in updates for at in action.assigned])
    if write.triggers is None or not updates:
        return changed
    return write.rules.with_generated([*changed, *changed_by_triggers(write.triggers)])


def _may_lose_referenced_keys(write: Write, changed: frozenset[int]) -> bool:
    if write.partitions is not None:
        return (write.deletes or bool(changed)) and any(table.referenced_by for table in _tables_of(write))
    if (references := write.writer.references) is None:
        return False
    return references.has_children if write.deletes else references.may_lose_keys(changed)


class WaitingWrite:
    """What a batch must know of a statement that writes.  Raises OutOfStepError if it cannot wait."""

    def __init__(self, query: WholeQuery) -> None:
        if (modify := query.modify) is None or not isinstance(query.tree, Select) or query.tree.ctes:
            raise OutOfStepError("writes in a WITH clause")
        self._modify, self._write = modify, (write := write_of(modify))
        if _has_unknown_effects(write):
            raise OutOfStepError(f'writes to "{write.table.name}", which has rules, or other triggers than BEFORE each row')
        actions, changed = _actions_of(write), _updated_positions(write)
        if _may_lose_referenced_keys(write, changed):
            raise OutOfStepError(f'may change keys of "{write.table.name}" that other rows refer to')
        is_plain = write.partitions is None and write.triggers is None
        self.is_idempotent = write.command == UPDATE and is_plain and _is_idempotent(query, modify, changed)
        """Whether a run changes nothing that a later run with equal parameters does not set again."""
        self.table, self.triggers = write.table, write.triggers
        self.adds_keys = any(each.command == INSERT for each in actions)
        self.foreign_keys = [(table, key) for table in _tables_of(write) for key in table.foreign_keys]
        """Each with its table, which may be a partition."""
        self.sequence_ids: Set[int] = {each.sequence.sequence_id for action in actions for each in action.numbered}
        self.values = None if write.is_ordered or write.triggers else self._values_of_row()
        """Of an INSERT of one row: a scalar for each column.  Serial columns get their numbers later."""
        self.check_count = sum([len(each.new_checks) for each in write.actions])
        """The number of its policies for new rows.  RETURNING may add those of SELECT."""
        self.names = write.names
        self.returned = query.tree.values[: len(query.columns)] if write.is_returning else None
        """The scalars of RETURNING, over the columns with `names`."""
        self.numbered_early = () if self.returned is None else self._numbered_for(self.returned)
        """The serial columns that get their numbers in the trial."""

    def _numbered_for(self, returned: Sequence[Scalar]) -> Sequence[SequenceDefault]:
        """Check that a trial can compute RETURNING, and return the serial columns that it must fill for that."""
        write, used = self._write, column_names(returned)
        if self.values is None:
            raise OutOfStepError("has RETURNING, and is no plain INSERT of one row")
        known = [name for name, column in zip(write.names, write.table.columns) if column.generated is None and not column.hidden]
        if write.returns_versions or has_query(*returned) or not used.issubset(known):
            raise OutOfStepError("returns a generated column, a system column, OLD, NEW or a sub-query")
        numbered = [each for each in write.actions[0].numbered if write.names[each.position] in known]
        # lastval() must know the last of them, so all take their numbers together.
        return numbered if any(write.names[each.position] in used for each in numbered) else ()

    def is_known(self, position: int) -> bool:
        """Tell whether the trial has the value that a column will get."""
        is_late = any(each.position == position and each not in self.numbered_early for each in self._write.actions[0].numbered)
        return self.values is not None and self.table.columns[position].generated is None and not is_late

    def _values_of_row(self) -> Sequence[Scalar] | None:
        source, write = self._modify.source, self._write
        selected = _only_row(source)
        if write.command != INSERT or write.conflict is not None or selected is None or has_query(*self._modify.values, *selected.values()):
            return None
        [action] = write.actions
        checks = [self._modify.values[each.scalar] for each in (*action.new_checks, *action.view_checks)]
        if action.view_checks or not all(map(is_immediate, checks)) or any(each.rows is not None for each in action.numbered):
            return None
        return [with_columns(self._modify.values[number], selected) for number in action.values]

    @cached_property
    def _steps(self) -> tuple[CompiledWrite, WriteSteps]:
        compiled = CompiledWrite(self._write, self._modify.values, compile_operator)
        return compiled, compiled.steps_after_values(self._write.actions[0], [each.position for each in self.numbered_early])

    async def insert(self, columns: Sequence[CallValues], execution: Execution) -> None:
        """Run an INSERT of one row for many rows, given their `values`.  Raises SqlErrors."""
        (compiled, steps), count = self._steps, columns[0].count
        writing = compiled.beginning()(begin_run(execution))
        if count > bulk_limits.ROWS_ONE_BY_ONE_MAX and steps.has_columns:
            rows = table_batch(self._write.target.rows, [each.array() for each in columns])
            async with writing.by_columns():
                async for batch in batches_of(pa.Table.from_batches([rows])):
                    await steps.columns(None, batch, writing)
        else:
            await steps.all_rows((), list(zip(*[each.items() for each in columns])), writing)
        await writing.finish()


class CallContext(NamedTuple):
    """The surroundings of a statement of a body.  owners: the routines around it that have a user or settings of their own."""

    frame: Frame
    owners: Sequence[RoutineDescriptor]
    trigger_depth: int

    def entered(self) -> ExitStack:
        """Restore them after the call has ended."""
        nesting = self.frame.nesting
        with ExitStack() as stack:
            stack.callback(setattr, nesting, "trigger_depth", nesting.trigger_depth)
            nesting.trigger_depth = self.trigger_depth
            for routine in self.owners:
                stack.enter_context(own_settings(self.frame.execution, routine, nesting))
            return stack.pop_all()


class HeldWrite(NamedTuple):
    """A write for some calls.

    order: the place of each call among all of the batch; columns: the values of its row if the write has `values`, and else its parameters.
    """

    write: WaitingWrite
    context: CallContext
    statement: NestedStatement
    parameters: Sequence[Parameter]
    order: Places
    columns: Sequence[CallValues]

    def is_like(self, other: "HeldWrite") -> bool:
        """Tell whether the rows of two writes to one table can be made in the order of their calls."""
        own, others = self.write, other.write
        if own.values is None or others.values is None:
            return own.values is None and others.values is None
        users = [[each.owner_id for each in held.context.owners if each.is_security_definer][-1:] for held in (self, other)]
        are_checked_alike = own.check_count == others.check_count and users[0] == users[1]
        return are_checked_alike and (own.table.table_id, own.sequence_ids) == (others.table.table_id, others.sequence_ids)

    def _key_columns(self, column_ids: Sequence[int]) -> list[CallValues] | None:
        """Return some columns of its rows; None if the trial does not know their values."""
        all_ids = [column.column_id for column in self.write.table.columns]
        positions = list(map(all_ids.index, column_ids))
        return [self.columns[at] for at in positions] if all(map(self.write.is_known, positions)) else None

    def refers_only_to(self, earlier: "HeldWrite", key: ForeignKeyDescriptor) -> bool:
        """Tell whether a foreign key of each row is NULL, or has the key that the same call has inserted by an earlier write."""
        if earlier.write.table.table_id != key.parent_id:
            return False
        own, referred = self._key_columns(key.columns), earlier._key_columns(key.parent_columns)
        if own is None or referred is None:
            return False
        if any(one.type != other.type and not (one.type.kind is other.type.kind is Kind.INT) for one, other in zip(own, referred)):
            return False
        inserted = dict(zip(earlier.order.tolist(), zip(*[each.items() for each in referred])))
        rows = zip(self.order.tolist(), zip(*[each.items() for each in own]))
        return all(None in row or inserted.get(place) == row for place, row in rows)


async def make_writes(writes: Sequence[HeldWrite]) -> None:
    """Make the writes to one table, which are all alike.  Raises SqlErrors."""
    first = writes[0]
    if first.write.values is None:
        await _run_each(writes)
        return
    _, columns = merged_values([(each.order, each.columns) for each in writes])
    with first.context.entered():
        await first.context.frame.within_statement(
            lambda execution: first.write.insert(columns, execution), first.statement, first.parameters
        )


async def _run_each(writes: Sequence[HeldWrite]) -> None:
    runs = [(held, row) for held in writes for row in list(zip(*[each.items() for each in held.columns])) or [()] * len(held.order)]
    order = np.argsort(np.concatenate([held.order for held in writes]), kind="stable").tolist()
    if len(writes) == 1 and writes[0].write.is_idempotent:
        order = sorted({repr(row): at for at, (_, row) in enumerate(runs)}.values())
    for _, following in groupby(map(runs.__getitem__, order), lambda run: id(run[0])):
        same = list(following)
        held = same[0][0]
        for part in slices(same, 1):
            with held.context.entered():
                await held.context.frame.run_many(held.statement, [each.type for each in held.parameters], list(map(itemgetter(1), part)))


def family_id(table: TableDescriptor, execution: Execution) -> int:
    """Return a number that is equal for tables which may share rows."""
    if table.inherits_from or table.child_generation:
        return -1
    return (table, *execution.catalog.ancestors(table.table_id))[-1].table_id
