"""Compiles a chain of operators into one Python function.  Each operator writes its loop around the code of its consumer.

    Limit ◀─ Project ◀─ Scan of spans           left = …                                             Limit
                                                while progress.spans and wanted > 0:                 Scan
                                                    stored = await scan.next(progress, wanted, run)
                                                    rows = loop(stored, run.values)                  decode, conditions and Project
                                                    found += rows[:left]                             Limit, and the result

The function works on batches, because reads come in batches.  The steps of single rows gather in a `Batch`, and become one loop
(`row_loops`) when an operator needs the rows.  An operator with much logic, such as a join, is an ordinary `Producer`, to which
the consumer's code is a callback.

Invariants:
- An operator writes the code of its consumer exactly once, so the source grows only with the number of operators.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.execute.operators.row_loops import RowStep, write_steps
from dsdb.sql.execute.operators.run import ALL, BATCH_ROWS_MAX, READ_ROWS, Consumer, Producer, Run, parts_of, with_counted
from dsdb.sql.plan.operators import Operator, Unary
from dsdb.sql.resources.memory_budget import UNCOUNTED_ROWS
from dsdb.sql.resources.worker_thread import is_statement_heavy
from dsdb.sql.table.table_rows import Row
from dsdb.storage.python_source import Source

OPERATORS_MAX = 8
"""A longer chain is cut into several functions, because each operator adds nested blocks."""

RowsOf: TypeAlias = Callable[[Run, int], Coroutine[Any, Any, list[Row]]]
"""Returns the rows of an operator: all, or at least as many as are wanted.  Raises OutOfMemoryError."""
Expansion: TypeAlias = Callable[[Sequence[Row], Run, Consumer, int], Awaitable[int]]
"""A `Producer` of the rows that an operator makes of a batch."""


class Batch(NamedTuple):
    """A batch in generated code: the variable with a list, the columns of its items if they are rows, and the steps that remain."""

    items: str
    columns: Sequence[str]
    steps: tuple[RowStep, ...] = ()

    def then(self, step: RowStep) -> Batch:
        """Return it with a further step."""
        return Batch(self.items, self.columns, (*self.steps, step))


class Flow(NamedTuple):
    """A consumer in generated code.

    take: writes its code for a batch, which may be empty.  wanted: the variable that this code sets to the rows that it still wants.
    skipped: a variable with the rows that it will drop unseen.  A source may drop them itself, and subtracts them from both variables.
    only_counts: the consumer reads no value of the rows, so a source may give NULLs.
    """

    take: Callable[[Batch], None]
    wanted: str
    skipped: str | None = None
    only_counts: bool = False


Write: TypeAlias = Callable[["Pipeline", Flow], None]
"""Writes the code that gives some rows to a consumer."""


class Compiler:
    """Compiles operators.  writers: write a kind of operator into a pipeline.  producers: compile one of the other kinds."""

    joins_operators = True
    """Whether a function may have several operators."""

    def __init__(
        self,
        writers: Mapping[type[Operator], Callable[[Any, Pipeline, Flow], None]],
        producers: Mapping[type[Operator], Callable[[Any, Compiler], Producer]],
    ) -> None:
        self.writers, self.producers = writers, producers

    def __call__(self, operator: Operator) -> Producer:
        """Compile an operator and those below it."""
        if type(operator) in self.producers:
            return self.producers[type(operator)](operator, self)
        return self.producer(lambda pipeline, flow: self.writers[type(operator)](operator, pipeline, flow))

    def producer(self, write: Write) -> Producer:
        """Compile the function that passes some rows to a `Consumer`."""
        produce: Producer = self._giving(write, "run, consume, wanted")
        return produce

    def expansion(self, write: Write) -> Expansion:
        """Do the same for code that begins with the list `rows`."""
        expand: Expansion = self._giving(write, "rows, run, consume, wanted")
        return expand

    def _giving(self, write: Write, parameters: str) -> Any:
        pipeline = Pipeline(self, Source("produce", parameters, is_async=True))
        write(pipeline, Flow(lambda batch: pipeline.line(f"if {(rows := pipeline.rows(batch))}: wanted = await consume({rows})"), "wanted"))
        pipeline.line("return wanted")
        return pipeline.source.function()

    def rows(self, operator: Operator) -> RowsOf:
        """Compile an operator for a caller that needs no row before it has all.  This costs less than a consumer."""
        pipeline = Pipeline(self, Source("collect", "run, wanted", is_async=True))
        pipeline.line(f"return {pipeline.collect(lambda pipeline, flow: pipeline.write(operator, flow), most='wanted')}")
        collect: RowsOf = pipeline.source.function()
        return collect


class Pipeline:
    """The function that is being written.  Its variable `run` has the `Run`."""

    def __init__(self, compile_: Compiler, source: Source) -> None:
        self.compile, self.source = compile_, source
        self.line, self.bind, self.block = source.line, source.bind, source.block
        self.reads_ahead = False
        """Whether an operator has announced the lookups of all operators below it."""
        self._state = ["wanted"]
        self._operators = 0

    def state(self, expression: str, hint: str) -> str:
        """Assign a variable that the code of a consumer changes, and return its name."""
        self._state.append(self.source.assign(expression, hint))
        return self._state[-1]

    def write(self, operator: Operator, flow: Flow) -> None:
        """Write the code that gives the rows of an operator to a consumer."""
        self._operators += 1
        write = self.compile.writers.get(type(operator))
        if write is None or self._operators > OPERATORS_MAX or not self.compile.joins_operators:
            self.push(self.compile(operator), operator.columns, flow)
        else:
            write(operator, self, flow)

    def push(self, produce: Callable[..., Awaitable[int]], columns: Sequence[str], flow: Flow, *terms: str) -> None:
        """Write the call of a producer, with the consumer's code as its callback.  terms: its arguments before the run."""
        take, rows = self.source.local("take"), self.source.local("rows")
        with self.block(f"async def {take}({rows})"):
            self.line(f"nonlocal {', '.join(self._state)}")
            flow.take(Batch(rows, columns))
            self.line(f"return {flow.wanted}")
        self.line(f"await {self.bind(produce, 'produce')}({', '.join([*terms, 'run', take, flow.wanted])})")

    def expand(self, operator: Unary, produce: Expansion, columns: Sequence[str], flow: Flow) -> None:
        """Write an operator that gives some rows for each batch of its source."""

        def take(batch: Batch) -> None:
            with self.block(f"if {(rows := self.rows(batch))}"):
                self.push(produce, columns, flow, rows)

        self.write(operator.source, Flow(take, flow.wanted))

    def collect(self, write: Write, what: str = READ_ROWS, *, most: str | None = None, only_counts: bool = False) -> str:
        """Write the code that gathers some rows, and return their variable.  what: as in `Collected`.  most: that many suffice."""
        found, wanted = self.state("[]", "found"), self.state(most or str(ALL), "wanted")

        def take(batch: Batch) -> None:
            rows = self.rows(batch)
            is_few = f"len({found}) + len({rows}) <= {UNCOUNTED_ROWS} and not {self.bind(is_statement_heavy, 'is_heavy')}()"
            self.line(f"if {is_few}: {found} += {rows}")
            self.line(f"else: {found} = {self.bind(with_counted, 'with_counted')}({found}, {rows}, {self.bind(what, 'what')})")
            if most is not None:
                self.line(f"{wanted} = {most} - len({found})")

        write(self, Flow(take, wanted, only_counts=only_counts))
        return found

    def rows(self, batch: Batch) -> str:
        """Write the remaining steps of a batch, and return the variable with its rows."""
        return write_steps(self.source, batch.items, batch.columns, batch.steps)

    def give(self, batch: Batch, flow: Flow, *, is_short: bool) -> None:
        """Write the code that passes a list to a consumer, in batches as `run.give` does unless it is known to be short."""
        if is_short:
            flow.take(batch)
            return
        part, items, parts = self.source.local("part"), batch.items, f"{self.bind(parts_of, 'parts_of')}({batch.items}, {flow.wanted})"
        with self.block(f"for {part} in ({items},) if {flow.wanted} >= len({items}) <= {BATCH_ROWS_MAX} else {parts}"):
            self.line(f"if {flow.wanted} <= 0 or not {part}: break")
            self.line(f"if {part} is not {items} and run.meter.spend(len({part}) // 4): await run.pause()")
            flow.take(batch._replace(items=part))
