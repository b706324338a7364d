"""The step that applies the rules of a table to the rows of a write.

    rows ─▶ each rule: those that satisfy its condition ─▶ its values ─▶ the steps of its INSERT
         ─▶ those that no DO INSTEAD rule has taken ─▶ the other steps of the write

Invariants:
- Each rule that acts in a run has a `Writing` of its own, which is stored and finished with the statement's.
"""

from collections.abc import Callable
from functools import cached_property
from itertools import repeat
from typing import TypeAlias

from dsdb.sql.bind.writes.bound_write import Action, BoundRule, ImpliedWrite, Write
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.execute.operators.run import Run
from dsdb.sql.execute.writes.step_forms import Rows, Scalars, WriteStep, WriteSteps
from dsdb.sql.execute.writes.triggers import no_query
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.locks.lock_rows import table_lock
from dsdb.sql.table.table_rows import Row

CompileInsertion: TypeAlias = Callable[[ImpliedWrite], tuple[WriteSteps, Callable[[Run], Writing]]]
"""Returns the steps of a write, and the function that begins a run of it."""


class _Rule:
    """One rule.  Its INSERT is compiled for the first row."""

    def __init__(self, bound: BoundRule, compile_: CompileInsertion) -> None:
        self.bound, self._compile = bound, compile_
        self.truth = None if bound.condition is None else Scalars([bound.condition], bound.columns, no_query)
        self._values = Scalars(bound.values, bound.columns, no_query)

    @cached_property
    def _insertion(self) -> tuple[WriteSteps, Callable[[Run], Writing]]:
        assert self.bound.insertion is not None, self.bound.descriptor.name
        return self._compile(self.bound.insertion)

    async def insert(self, rows: Rows, writing: Writing) -> Writing:
        """Insert a row for each pair of an old and a new one."""
        (steps, begin), execution = self._insertion, writing.run.execution
        if (own := writing.of_rules.get(self.bound.descriptor.name)) is None:
            own = writing.of_rules[self.bound.descriptor.name] = begin(writing.run)
            execution.session.locks.of_transaction[table_lock(own.writer.table, LockMode.ROW_EXCLUSIVE, is_implicit=True)] = None
            if own.triggers is not None:
                await own.triggers.begin(execution)
        await steps.all_rows((), await self._values.of_rows(rows, writing.run), own)
        writing.waiting[own] = None
        return own


class ApplyRules(WriteStep):
    """The step for the only action of a write."""

    def __init__(self, write: Write, action: Action, compile_: CompileInsertion) -> None:
        self._rules = [_Rule(each, compile_) for each in write.table_rules]
        self._no_row: Row = (None,) * len(write.names)
        descriptors = [each.descriptor for each in write.table_rules]
        used = {number for each in descriptors for number, _ in each.columns}
        self.needs_numbers = any(write.table.columns[each.position].column_id in used for each in action.numbered)
        """Whether it must follow the sequences.  Otherwise a row that it takes uses up no number."""
        # Later steps find the old rows, and those that get numbers, by their places.
        has_places = action.command != INSERT or any(each.rows is not None for each in action.numbered)
        self.is_row_by_row = has_places and any(each.is_instead for each in descriptors)
        is_replaced = action.command == INSERT and any(each.replaces_statement for each in descriptors)
        self._counting = [each.name for each in descriptors if is_replaced and each.is_instead and each.target is not None][-1:]
        """The rule whose rows the command tag counts, if any."""

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        """Run the actions, and return the rows that are left."""
        width, taken = len(self._no_row), set[int]()
        both = [old + row[:width] for old, row in zip(olds or repeat(self._no_row), rows)]
        for rule in self._rules:
            truths = [(True,)] * len(both) if rule.truth is None else await rule.truth.of_rows(both, writing.run)
            places = [at for at, (truth,) in enumerate(truths) if truth]
            if places and rule.bound.insertion is not None:
                own = await rule.insert([both[at] for at in places], writing)
                own.counts_for_statement = rule.bound.descriptor.name in self._counting
            if rule.bound.descriptor.is_instead:
                taken.update(places)
        return [row for at, row in enumerate(rows) if at not in taken]
