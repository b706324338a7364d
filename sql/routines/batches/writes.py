"""The writes of a batch of calls.  They wait until its trial has ended, and are then made table by table, in the order of the calls.

    INSERT of one row, by any statements        the trial computes the values ─▶ one INSERT of all rows, by columns if they are many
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
from dsdb.sql.bind.writes.bound_write import write_of
from dsdb.sql.bind.writes.trigger_fields import changed_by_triggers
from dsdb.sql.bind.writes.triggers import may_only_compute
from dsdb.sql.catalog.code.routines import RoutineDescriptor
from dsdb.sql.catalog.descriptors import TableDescriptor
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


class WaitingWrite:
    """What a batch must know of a statement that writes.  Raises OutOfStepError if it cannot wait."""

    def __init__(self, query: WholeQuery) -> None:
        if (modify := query.modify) is None or not isinstance(query.tree, Select) or query.tree.ctes:
            raise OutOfStepError("writes in a WITH clause")
        self._modify, self._write = modify, (write := write_of(modify))
        members = (write.table,) if write.partitions is None else write.partitions.tree.members
        if write.is_returning:
            raise OutOfStepError("uses the result of a write")
        if not may_only_compute(write.triggers) or write.table_rules or write.table.is_view or any(each.triggers for each in members[1:]):
            raise OutOfStepError(f'writes to "{write.table.name}", which has rules, or other triggers than BEFORE each row')
        actions = [*write.actions, *filter(None, [write.conflict and write.conflict.update])]
        changed = write.rules.with_generated([at for each in actions if each.command == UPDATE for at in each.assigned])
        if write.triggers is not None and any(each.command == UPDATE for each in actions):
            changed = write.rules.with_generated([*changed, *changed_by_triggers(write.triggers)])
        references = write.writer.references
        if write.partitions is None:
            loses_keys = references is not None and (references.has_children if write.deletes else references.may_lose_keys(changed))
        else:
            loses_keys = (write.deletes or bool(changed)) and any(each.referenced_by for each in members)
        if loses_keys:
            raise OutOfStepError(f'may change keys of "{write.table.name}" that other rows refer to')
        is_plain = write.partitions is None and write.triggers is None
        self.is_idempotent = write.command == UPDATE and is_plain and _is_idempotent(query, modify, changed)
        """Whether a run changes nothing that a later run with equal parameters does not set again."""
        self.table = write.table
        self.adds_keys = any(each.command == INSERT for each in actions)
        self.parent_ids: Set[int] = {key.parent_id for each in members for key in each.foreign_keys}
        """Of the tables in which its foreign keys look for rows."""
        self.sequence_ids: Set[int] = {each.sequence.sequence_id for action in actions for each in action.numbered}
        self.values = None if write.is_ordered or write.triggers else self._values_of_row()
        """Of an INSERT of one row: a scalar for each column.  Serial columns get their numbers later."""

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
        return compiled, compiled.steps_after_values(self._write.actions[0])

    async def insert(self, columns: Sequence[CallValues], execution: Execution) -> None:
        """Run an INSERT of one row for many rows, given their `values`.  Raises SqlErrors."""
        (compiled, steps), count = self._steps, columns[0].count
        writing = compiled.beginning()(begin_run(execution))
        if count > bulk_limits.ROWS_ONE_BY_ONE_MAX and steps.has_columns:
            rows = table_batch(self._write.target.rows, [each.array() for each in columns])
            async with writing.by_columns():
                for batch in batches_of(pa.Table.from_batches([rows])):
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
        return (own.table.table_id, own.sequence_ids, users[0]) == (others.table.table_id, others.sequence_ids, users[1])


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
