"""The lines of EXPLAIN without ANALYZE that say whether the triggers and functions of a plan can run in batches.

This module finds the calls that would share a batch, and the effects that their place in the plan allows.

Not here: the analysis of their bodies (`dsdb.sql.routines.batches.forecasts`).
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence

from dsdb.sql.bind.queries.whole_query import WholeQuery
from dsdb.sql.bind.writes.bound_write import MERGE, Write
from dsdb.sql.bind.writes.leaf_writes import bind_leaf_write
from dsdb.sql.catalog.code.routines import UNTRUSTED_LANGUAGES
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators.call_batches import ANY_EFFECTS, Allowed, BusyTable
from dsdb.sql.execute.operators.calls_ahead import are_only_effects, called_routines
from dsdb.sql.execute.writes.mutate import calls_only_in_values
from dsdb.sql.execute.writes.triggers import Trigger, compile_triggers
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import Call, Scalar, conjunction, routine_of
from dsdb.sql.plan.operators import Filter, Mutate, Operator, Project, Scan, walk_plan
from dsdb.sql.routines.batches.forecasts import NO_EFFECTS, DryBatch, forecast, one_at_a_time
from dsdb.sql.routines.batches.query_steps import may_stop_early
from dsdb.sql.routines.invoke import compiled_body
from dsdb.sql.session.context.execution import Execution


async def forecast_lines(root: Operator, query: WholeQuery, execution: Execution) -> list[str]:
    """Return a line for each routine that a plan calls for its rows."""
    forecasts = _Forecasts(query, execution)
    for operator in dict.fromkeys(walk_plan(root)):
        if query.effects.routines:
            await forecasts.add_functions(operator)
        if isinstance(operator, Mutate):
            for write in _writes_with_triggers(operator.write, execution):
                await forecasts.add_triggers(operator, write)
    return [f"Routine {name}: {text}" for name, text in sorted(forecasts.found)]


def _writes_with_triggers(write: Write, execution: Execution) -> Iterator[Write]:
    """Yield a write, or for a partitioned table that to one leaf for each list of triggers."""
    if write.partitions is None:
        yield write
        return
    tree = write.partitions.tree
    leaves = [each for each in tree.members if each.partition_key is None and each.triggers]
    for leaf in {tuple([(each.name, each.routine_id, each.firing) for each in leaf.triggers]): leaf for leaf in leaves}.values():
        try:
            yield bind_leaf_write(write, tree, leaf, execution.binder())
        except SqlError as error:
            # The statement gets this error only if a row reaches the leaf.
            if not is_catchable(error):
                raise


def _busy_table(write: Write) -> BusyTable:
    return BusyTable(write.table, {each.sequence.sequence_id for action in write.actions for each in action.numbered})


def _step_scalars(operator: Operator) -> Sequence[Scalar]:
    """Return the scalars that an operator evaluates together, or of other operators just their calls."""
    if isinstance(operator, Filter | Scan):
        return [*filter(None, [conjunction(operator.conditions)])]
    if isinstance(operator, Project):
        return operator.values
    return [node for node in own_nodes(*operator.own_scalars) if routine_of(node) is not None]


class _Forecasts:
    """Collects the forecasts of one statement."""

    def __init__(self, query: WholeQuery, execution: Execution) -> None:
        self._query, self._execution = query, execution
        self.found = set[tuple[str, str]]()
        """The names of routines, each with a forecast."""

    async def _add(self, names: Iterable[str], obstacle: str, work: Callable[[DryBatch], Awaitable[None]], allowed: Allowed) -> None:
        text = one_at_a_time(obstacle) if obstacle else await forecast(compiled_body, self._execution, work, allowed)
        self.found |= {(name, text) for name in names}

    async def add_functions(self, operator: Operator) -> None:
        """Add the functions that an operator calls."""
        scalars = _step_scalars(operator)
        # Functions over Arrow arrays get many rows in any case.
        nodes = [node for node in own_nodes(*scalars) if not (isinstance(node, Call) and node.vector_function)]
        called = [call.routine for call in map(routine_of, nodes) if call is not None]
        if not called:
            return
        kinds, obstacle, allowed = {each.volatility == "v" for each in called_routines(scalars)}, "", NO_EFFECTS
        is_volatile = kinds == {True}
        if foreign := [each for each in called if each.language in UNTRUSTED_LANGUAGES]:
            obstacle = f"{foreign[0].name}() is in {foreign[0].language}"
        elif len(kinds) != 1:
            obstacle = "it is evaluated together with a sub-query, a function with an effect, or a routine of another volatility"
        elif is_volatile and isinstance(operator, Mutate) and calls_only_in_values(operator):
            allowed = NO_EFFECTS._replace(busy=_busy_table(operator.write))
        elif is_volatile and not are_only_effects(called, self._query, self._execution):
            obstacle = "it is volatile, and the statement has other effects"
        elif is_volatile:
            allowed = Allowed(writes=not may_stop_early(self._query), notices=False)
        await self._add([each.name for each in called], obstacle, lambda batch: batch.evaluate(scalars), allowed)

    async def add_triggers(self, mutate: Mutate, write: Write) -> None:
        """Add the row triggers of a write, which may be that to a leaf."""
        if (triggers := compile_triggers(write.triggers)) is None:
            return
        may_write = write is mutate.write and write.conflict is None and not mutate.calls_volatile
        for before in triggers.before_row.values():
            allowed = Allowed(writes=may_write, notices=False, busy=_busy_table(write))
            await self._add_fired(before, _obstacle_before(mutate, before), allowed)
        after = [each for own in triggers.after_row.values() for each in own]
        for is_deferred in (False, True):
            fired = [each for each in after if each.constraint.is_deferred == is_deferred]
            obstacles = [f'trigger "{each.constraint.name}" has transition tables' for each in fired if not each.sees_only_its_row]
            await self._add_fired(fired, obstacles[0] if obstacles else "", ANY_EFFECTS)

    async def _add_fired(self, fired: Sequence[Trigger], obstacle: str, allowed: Allowed) -> None:
        if names := [each.call.routine.name for each in fired if each.call is not None]:
            await self._add(names, obstacle, lambda batch: batch.fire(fired), allowed)


def _obstacle_before(mutate: Mutate, fired: Sequence[Trigger]) -> str:
    """Tell why BEFORE triggers must fire for one row after another, whatever their functions do."""
    write = mutate.write
    if write.command == MERGE:
        return "it is a BEFORE trigger of MERGE"
    if write.is_ordered or write.table_rules or (mutate.calls_volatile and not calls_only_in_values(mutate)):
        return "rules, sequences or volatile functions of the statement see the order of its rows"
    return next((f'the condition of trigger "{each.constraint.name}" calls a routine' for each in fired if each.awaits_condition), "")
