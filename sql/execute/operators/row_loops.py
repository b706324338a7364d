"""Compiles the steps that a row takes without waiting into one loop over a batch.

    Convert ▸ Keep ▸ Convert        def loop(items, parameters):
                                        made = []
                                        for item in items:
                                            row1 = convert_0(item)
                                            v2 = None if row1[at_1] is None else row1[at_1] > constant_2
                                            if v2 is not True: continue
                                            made.append(convert_3(row1))
                                        return made

Invariants:
- A loop is synchronous and has no effects, so it runs in a thread if its values are large or its batch needs much work.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from operator import itemgetter
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.execute.operators.long_values import LongValuesTest, Work, counted_rows, evaluate_long, long_values_test
from dsdb.sql.functions.casts import comparison_key
from dsdb.sql.ir.evaluate import OPERANDS_MAX, ScalarWriter, is_fixed
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import And, Call, Cast, ColumnRef, Scalar, coalesce_of, column_of, connected, constant
from dsdb.sql.plan.operators import Arguments, JoinKind, Project
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.types.default_order import with_default_order
from dsdb.sql.types.sql_type import BOOL, SqlType
from dsdb.storage.python_source import Source

NODES_ON_LOOP_MAX = 20_000
"""Rows of a batch times operations in its scalars that the event loop evaluates itself, in up to 10 ms."""


class Convert(msgspec.Struct, frozen=True):
    """Replaces a row or a stored value by a row with some columns.  The function decodes or picks values, and computes none."""

    function: Callable[[Any], Row]
    columns: Sequence[str]


class Keep(msgspec.Struct, frozen=True):
    """Drops a row unless it satisfies some conditions, which it tests in their order."""

    scalars: Sequence[Scalar]


class KeepStored(Keep, frozen=True):
    """Does the same for a stored value, and leaves that as it is.  tested: decodes only the columns that the conditions name."""

    tested: Convert


class Compute(msgspec.Struct, frozen=True):
    """Replaces a row by some values.  columns: their names.  keeps_row: they follow the row's own columns instead."""

    scalars: Sequence[Scalar]
    columns: Sequence[str] = ()
    keeps_row: bool = False


class Match(msgspec.Struct, frozen=True):
    """Joins a row with the one that was looked up for it.  It is the first step; an item is the row and the stored value or None.

    inner: the steps of the stored value, which get `arguments` of the row.  nulls: stand in for a missing row in a left join.
    """

    inner: Sequence[RowStep]
    arguments: Arguments
    kind: JoinKind
    nulls: Row


RowStep: TypeAlias = Convert | Keep | Compute | Match


def positions_of(columns: Sequence[str]) -> dict[str, int]:
    """Return the position of each column in a row."""
    return dict(zip(columns, range(len(columns))))


def equality_key(types: Sequence[SqlType], positions: Sequence[int] | None = None) -> Callable[[Row], object]:
    """Return a function whose results are equal for rows that DISTINCT takes for the same.  positions: of the values, if not all."""
    keys = [comparison_key(with_default_order(type_, None), only_equality=True) for type_ in types]
    pick: Callable[[Row], Row] = tuple if positions is None else picker(positions)
    if not any(keys):
        return pick
    return lambda row: tuple([value if key is None or value is None else key(value) for key, value in zip(keys, pick(row))])


def project_step(project: Project) -> Compute:
    """Return a projection as the step of a row."""
    return Compute(project.values, project.columns[len(project.source.columns) if project.keeps_source else 0 :], project.keeps_source)


def simplified(step: RowStep, columns: Sequence[str]) -> RowStep:
    """Return a `Convert` in place of a step that only picks some columns.  The rows may have further values after `columns`."""
    if not isinstance(step, Compute) or step.keeps_row or None in (names := list(map(column_of, step.scalars))):
        return step
    positions = positions_of(columns)
    places = [positions[name] for name in names if name]
    # A slice of a whole tuple makes no copy.
    return Convert(itemgetter(slice(len(places))) if tuple(names) == columns else picker(places), step.columns)


def is_quick(scalars: Sequence[Scalar], columns: Sequence[str]) -> bool:
    """Tell whether some scalars can share a loop with others: they do not wait, and call nothing that is slow for long values."""
    computed = [node for node in scalars if not isinstance(node, ColumnRef)]
    return not computed or (all(map(is_immediate, computed)) and long_values_test(computed, positions_of(columns)) is None)


def write_steps(source: Source, items: str, columns: Sequence[str], steps: Sequence[RowStep], is_long: LongValuesTest | None = None) -> str:
    """Write the code that takes a list of items through some steps.  Return the variable with the rows.

    columns: of the items, if they are rows.  is_long: the test of steps that are not quick.
    """
    if len(functions := [step.function for step in steps if isinstance(step, Convert)]) == len(steps):
        for function in functions:
            items = f"map({source.bind(function, 'convert')}, {items})"
        return source.assign(f"[*{items}]", "rows") if steps else items
    work, nodes = compile_loop(columns, steps), _evaluated(steps, Keep | Compute)
    call = f"{source.bind(work, 'loop')}({items}, run.values)"
    if not nodes:
        return source.assign(call, "rows")
    test = f"run.meter.is_heavy or len({items}) > {source.bind(NODES_ON_LOOP_MAX // len(nodes), 'most')}"
    test += "" if is_long is None else f" or {source.bind(is_long, 'is_long')}({items}, run.values)"
    long_work = source.bind(partial(counted_rows, work) if Call in map(type, _evaluated(steps, Compute)) else work, "loop")
    return source.assign(f"await {source.bind(evaluate_long, 'in_thread')}({long_work}, {items}, run) if {test} else {call}", "rows")


def _evaluated(steps: Sequence[RowStep], kinds: Any) -> list[Scalar]:
    """Return the nodes of some kinds of steps that cost time for each row.  Leaves do not: a long IN is one look-up in a set."""
    flat: list[Any] = [each for step in steps for each in (step.inner if isinstance(step, Match) else [step])]
    scalars = [scalar for step in flat if isinstance(step, kinds) for scalar in step.scalars]
    return [node for node in own_nodes(*scalars) if node.operands or isinstance(node, Call)]


def compile_loop(columns: Sequence[str], steps: Sequence[RowStep]) -> Work:
    """Compile the function that takes a batch through some steps."""
    source = Source("loop", "items, parameters")
    source.line("made, known = [], {}")
    with source.block("for item in items"):
        source.line(f"made.append({_RowWriter(source, 'item', columns).through(steps)})")
    source.line("return made")
    work: Work = source.function()
    return work


class _LoopWriter(ScalarWriter):
    """Evaluates a part that is the same for all rows only for the first row that needs it, and keeps its value in `known`."""

    is_in_loop = False

    def _operation(self, node: Scalar) -> str:
        if not (self.is_in_loop and isinstance(node, Call | Cast) and is_fixed(node) and self._are_parameters([node])):
            return super()._operation(node)
        self.is_in_loop, key = False, repr(self.source.local("part"))
        with self.source.block(f"if {key} not in known"):
            self.source.line(f"known[{key}] = {super()._operation(node)}")
        self.is_in_loop = True
        return self.source.assign(f"known[{key}]")


class _RowWriter:
    """Writes the steps of one item.  The present row is the concatenation of the tuples in `ScalarWriter.rows`."""

    def __init__(self, source: Source, item: str, columns: Sequence[str], arguments: Mapping[int, str] | None = None) -> None:
        self._source, self.columns = source, columns
        self._scalars = _LoopWriter(source, [(item, positions_of(columns))])
        self._scalars.is_in_loop = True
        self._scalars.arguments.update(arguments or {})

    def through(self, steps: Sequence[RowStep]) -> str:
        """Write some steps, and return the expression of the resulting row."""
        for step in steps:
            if isinstance(step, Convert):
                self._set(f"{self._source.bind(step.function, 'convert')}({self._row()})", step.columns)
            elif isinstance(step, KeepStored):
                _RowWriter(self._source, self._row(), (), self._scalars.arguments).through([step.tested, Keep(step.scalars)])
            elif isinstance(step, Keep):
                write_conditions(self._scalars, step.scalars)
            elif isinstance(step, Compute):
                self._set(self._scalars.row(step.scalars), step.columns, keeps_row=step.keeps_row)
            else:
                self._match(step)
        return self._row()

    def _row(self) -> str:
        return " + ".join([row for row, _ in self._scalars.rows])

    def _set(self, row: str, columns: Sequence[str], *, keeps_row: bool = False) -> None:
        part: tuple[str, Mapping[str, int]] = self._source.assign(row, "row"), positions_of(columns)
        self._scalars.rows, self.columns = ([*self._scalars.rows, part], (*self.columns, *columns)) if keeps_row else ([part], columns)

    def _match(self, step: Match) -> None:
        source, stored = self._source, self._source.assign(f"{self._row()}[1]", "stored")
        self._set(f"{self._row()}[0]", self.columns)
        inner = _RowWriter(source, stored, (), argument_terms(self._scalars, step.arguments))
        if step.kind in (JoinKind.INNER, JoinKind.SEMI):
            source.line(f"if {stored} is None: continue")
            row = inner.through(step.inner)
        else:
            row = source.assign("None" if step.kind is JoinKind.ANTI else source.bind(step.nulls, "nulls"), "row")
            with source.block(f"for _ in () if {stored} is None else (0,)"):
                source.line(f"{row} = {inner.through(step.inner)}")
        if step.kind is JoinKind.ANTI:
            source.line(f"if {row} is not None: continue")
        if not step.kind.only_filters:
            self._set(row, inner.columns, keeps_row=True)


def write_conditions(writer: ScalarWriter, conditions: Sequence[Scalar], otherwise: str = "continue") -> None:
    """Write the code that runs a statement unless some conditions hold."""
    if len(conditions) > OPERANDS_MAX:
        conditions = [connected(And, [coalesce_of([each, constant(False, BOOL)], BOOL) for each in conditions])]
    for condition in conditions:
        writer.source.line(f"if {writer.value(condition)} is not True: {otherwise}")


def argument_terms(writer: ScalarWriter, arguments: Arguments) -> dict[int, str]:
    """Return the terms of the columns that an inner plan reads as parameters, by the numbers of these."""
    return {number: writer.column(name) for number, name in enumerate(arguments.columns, arguments.after + 1)}
