"""Compiles the steps that a row takes without waiting into one loop over a batch.

    Decode ▸ Keep ▸ Compute         def loop(items, parameters):
                                        made = []
                                        for item in items:
                                            row1 = decode_0(item)
                                            v2 = None if row1[at_1] is None else row1[at_1] > constant_2
                                            if v2 is not True: continue
                                            made.append(pick_3(row1))
                                        return made

Invariants:
- A loop is synchronous and has no effects, so it runs in a thread if its values are large or its batch needs much work.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.execute.operators.long_values import Work, counted_rows, evaluate_long, long_values_test
from dsdb.sql.ir.evaluate import OPERANDS_MAX, ScalarWriter
from dsdb.sql.ir.relational import own_nodes
from dsdb.sql.ir.scalars import And, Call, ColumnRef, Scalar, coalesce_of, connected, constant
from dsdb.sql.plan.operators import Arguments
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.table.table_rows import Row, picker
from dsdb.sql.types.sql_type import BOOL
from dsdb.storage.python_source import Source

NODES_ON_LOOP_MAX = 50_000
"""Rows of a batch times operations in its scalars that the event loop evaluates itself, in up to 25 ms."""


class Decode(msgspec.Struct, frozen=True):
    """Makes a row of a stored value.  It is the first step."""

    decode: Callable[[bytes], Row]
    columns: Sequence[str]


class Keep(msgspec.Struct, frozen=True):
    """Drops a row unless it satisfies some conditions, which it tests in their order."""

    scalars: Sequence[Scalar]


class Compute(msgspec.Struct, frozen=True):
    """Replaces a row by some values.  columns: their names.  keeps_row: they follow the row's own columns instead."""

    scalars: Sequence[Scalar]
    columns: Sequence[str] = ()
    keeps_row: bool = False


class Match(msgspec.Struct, frozen=True):
    """Joins a row with the one that was looked up for it.  It is the first step; an item is the row and the stored value or None.

    inner: the steps of the stored value, which get `arguments` of the row.  unmatched: stands in for a missing row in a left join.
    """

    inner: Sequence[RowStep]
    arguments: Arguments
    unmatched: Row | None


RowStep: TypeAlias = Decode | Keep | Compute | Match


def positions_of(columns: Sequence[str]) -> dict[str, int]:
    """Return the position of each column in a row."""
    return dict(zip(columns, range(len(columns))))


def is_quick(scalars: Sequence[Scalar], columns: Sequence[str]) -> bool:
    """Tell whether some scalars can share a loop with others: they do not wait, and call nothing that is slow for long values."""
    computed = [node for node in scalars if not isinstance(node, ColumnRef)]
    return not computed or (all(map(is_immediate, computed)) and long_values_test(computed, positions_of(columns)) is None)


def write_steps(source: Source, items: str, columns: Sequence[str], steps: Sequence[RowStep], run: str) -> str:
    """Write the code that takes a list of items through some steps.  Return the variable with the rows.

    columns: of the items, if they are rows.
    """
    if (mapped := _mapped(source, items, columns, steps)) is not None:
        return source.assign(f"[*{mapped}]", "rows") if steps else items
    work, nodes = compile_loop(columns, steps), _evaluated(steps)
    call = f"{source.bind(work, 'loop')}({items}, {run}.values)"
    is_long = f"{run}.meter.is_heavy or len({items}) > {source.bind(NODES_ON_LOOP_MAX // max(len(nodes), 1), 'most')}"
    computed = [step for step in _flat(steps) if isinstance(step, Compute)]
    long_work = partial(counted_rows, work) if Call in map(type, _evaluated(computed)) else work
    scalars = (
        [scalar for step in _flat(steps) for scalar in step.scalars] if len(steps) == 1 and isinstance(steps[0], Keep | Compute) else []
    )
    if scalars and (test := long_values_test(scalars, positions_of(columns))) is not None:
        is_long += f" or {source.bind(test, 'is_long')}({items}, {run}.values)"
    in_thread = f"await {source.bind(evaluate_long, 'in_thread')}({source.bind(long_work, 'loop')}, {items}, {run})"
    return source.assign(f"{in_thread} if {is_long} else {call}" if nodes else call, "rows")


def _mapped(source: Source, items: str, columns: Sequence[str], steps: Sequence[RowStep]) -> str | None:
    """Return the expression of an iterator over the rows, if the steps only decode and pick columns."""
    functions: list[Callable[[Any], Row]] = []
    for step in steps:
        if isinstance(step, Decode):
            functions.append(step.decode)
        elif isinstance(step, Compute) and not step.keeps_row and (pick := _picker(step.scalars, columns)) is not None:
            functions.append(pick)
        else:
            return None
        columns = step.columns
    for function in functions:
        items = f"map({source.bind(function, 'step')}, {items})"
    return items


def _picker(scalars: Sequence[Scalar], columns: Sequence[str]) -> Callable[[Row], Row] | None:
    names = [node.name for node in scalars if isinstance(node, ColumnRef)]
    return picker(list(map(positions_of(columns).__getitem__, names))) if len(names) == len(scalars) else None


def _flat(steps: Sequence[RowStep]) -> list[Keep | Compute]:
    return [each for step in steps for each in (step.inner if isinstance(step, Match) else [step]) if isinstance(each, Keep | Compute)]


def _evaluated(steps: Sequence[RowStep]) -> list[Scalar]:
    """Return the nodes that cost time for each row.  Leaves do not: a long IN is one look-up in a set."""
    scalars = [scalar for step in _flat(steps) for scalar in step.scalars]
    return [node for node in own_nodes(*scalars) if node.operands or isinstance(node, Call)]


def compile_loop(columns: Sequence[str], steps: Sequence[RowStep]) -> Work:
    """Compile the function that takes a batch through some steps."""
    source = Source("loop", "items, parameters")
    source.line("made = []")
    with source.block("for item in items"):
        source.line(f"made.append({_RowWriter(source, 'item', columns).through(steps)})")
    source.line("return made")
    work: Work = source.function()
    return work


class _RowWriter:
    """Writes the steps of one item.  The present row is the concatenation of the tuples in `ScalarWriter.rows`."""

    def __init__(self, source: Source, item: str, columns: Sequence[str], arguments: Mapping[int, str] | None = None) -> None:
        self._source, self._item, self.columns = source, item, columns
        self._scalars = ScalarWriter(source, [(item, positions_of(columns))])
        self._scalars.arguments.update(arguments or {})

    def through(self, steps: Sequence[RowStep]) -> str:
        """Write some steps, and return the expression of the resulting row."""
        for step in steps:
            if isinstance(step, Decode):
                self._set(f"{self._source.bind(step.decode, 'decode')}({self._item})", step.columns)
            elif isinstance(step, Keep):
                write_conditions(self._scalars, step.scalars)
            elif isinstance(step, Compute):
                pick = _picker(step.scalars, self.columns)
                row = self._scalars.row(step.scalars) if pick is None else f"{self._source.bind(pick, 'pick')}({self._row()})"
                self._set(row, step.columns, keeps_row=step.keeps_row)
            else:
                self._match(step)
        return self._row()

    def _row(self) -> str:
        return " + ".join([row for row, _ in self._scalars.rows])

    def _set(self, row: str, columns: Sequence[str], *, keeps_row: bool = False) -> None:
        part: tuple[str, Mapping[str, int]] = self._source.assign(row, "row"), positions_of(columns)
        self._scalars.rows, self.columns = ([*self._scalars.rows, part], (*self.columns, *columns)) if keeps_row else ([part], columns)

    def _match(self, step: Match) -> None:
        source, stored = self._source, self._source.assign(f"{self._item}[1]", "stored")
        self._set(f"{self._item}[0]", self.columns)
        inner = _RowWriter(source, stored, (), argument_terms(self._scalars, step.arguments))
        if step.unmatched is None:
            source.line(f"if {stored} is None: continue")
            row = inner.through(step.inner)
        else:
            row = source.assign(source.bind(step.unmatched, "nulls"), "row")
            with source.block(f"for _ in () if {stored} is None else (0,)"):
                source.line(f"{row} = {inner.through(step.inner)}")
        self._set(row, inner.columns, keeps_row=True)


def write_conditions(writer: ScalarWriter, conditions: Sequence[Scalar]) -> None:
    """Write the code that continues the enclosing loop unless some conditions hold."""
    if len(conditions) > OPERANDS_MAX:
        conditions = [connected(And, [coalesce_of([each, constant(False, BOOL)], BOOL) for each in conditions])]
    for condition in conditions:
        writer.source.line(f"if {writer.value(condition)} is not True: continue")


def argument_terms(writer: ScalarWriter, arguments: Arguments) -> dict[int, str]:
    """Return the terms of the columns that an inner plan reads as parameters, by the numbers of these."""
    return {number: writer.column(name) for number, name in enumerate(arguments.columns, arguments.after + 1)}
