"""Compiles a chain of operators into one Python function.  Each operator writes its loop around the code of its consumer.

    Limit ◀─ Project ◀─ Scan of spans           left, skipped = …                                    Limit
                                                while spans and wanted > 0:                          Scan
                                                    stored, spans = await read(spans, count, run)
                                                    rows = loop(stored, run.values)                  decode, conditions and Project
                                                    found += rows[skipped : skipped + left]          Limit, and the result

The function works on batches, because reads come in batches.  The steps of single rows gather in a `Batch`, and become one loop
(`row_loops`) when an operator needs the rows.  An operator that holds rows, such as a sort, is a `Producer` of its own and ends a pipeline.

Invariants:
- An operator writes the code of its consumer exactly once, so the source grows only with the number of operators.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

from dsdb.sql.execute.operators.row_loops import RowStep, write_steps
from dsdb.sql.execute.operators.run import BATCH_ROWS_MAX, Producer, Run, with_counted
from dsdb.sql.plan.operators import Operator
from dsdb.sql.resources.memory_budget import UNCOUNTED_ROWS
from dsdb.sql.resources.worker_thread import is_statement_heavy
from dsdb.sql.table.table_rows import Row
from dsdb.storage.python_source import Source

OPERATORS_MAX = 8
"""A longer chain is cut into several functions, because each operator adds nested blocks."""

RowsOf: TypeAlias = Callable[[Run, int], Coroutine[Any, Any, list[Row]]]
"""Returns the rows of an operator: all, or at least as many as are wanted.  Raises OutOfMemoryError."""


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
    """

    take: Callable[[Batch], None]
    wanted: str
    skipped: str | None = None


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
        pipeline = Pipeline(self, Source("produce", "run, consume, wanted", is_async=True))
        write(pipeline, Flow(lambda batch: pipeline.line(f"if {(rows := pipeline.rows(batch))}: wanted = await consume({rows})"), "wanted"))
        pipeline.line("return wanted")
        produce: Producer = pipeline.source.function()
        return produce

    def rows(self, operator: Operator) -> RowsOf:
        """Compile an operator for a caller that needs no row before it has all.  This costs less than a consumer."""
        pipeline = Pipeline(self, Source("collect", "run, most", is_async=True))
        bind, found = pipeline.source.bind, pipeline.state("[]", "found")
        pipeline.line("wanted = most")

        def take(batch: Batch) -> None:
            rows = pipeline.rows(batch)
            is_few = f"len({found}) + len({rows}) <= {UNCOUNTED_ROWS} and not {bind(is_statement_heavy, 'is_heavy')}()"
            pipeline.line(f"if {is_few}: {found} += {rows}")
            pipeline.line(f"else: {found} = {bind(with_counted, 'with_counted')}({found}, {rows})")
            pipeline.line(f"wanted = most - len({found})")

        pipeline.write(operator, Flow(take, "wanted"))
        pipeline.line(f"return {found}")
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

    def push(self, produce: Producer, columns: Sequence[str], flow: Flow) -> None:
        """Write the call of a producer, with the consumer's code as its callback."""
        take, rows = self.source.local("take"), self.source.local("rows")
        with self.block(f"async def {take}({rows})"):
            self.line(f"nonlocal {', '.join(self._state)}")
            flow.take(Batch(rows, columns))
            self.line(f"return {flow.wanted}")
        self.line(f"await {self.bind(produce, 'produce')}(run, {take}, {flow.wanted})")

    def rows(self, batch: Batch) -> str:
        """Write the remaining steps of a batch, and return the variable with its rows."""
        return write_steps(self.source, batch.items, batch.columns, batch.steps, "run")

    def give(self, batch: Batch, flow: Flow, *, is_short: bool) -> None:
        """Write the code that passes a list to a consumer, in parts that grow from as many as it wants unless it is known to be short."""
        if is_short:
            flow.take(batch)
            return
        at, size = self.source.assign("0", "at"), self.source.assign(f"min({flow.wanted}, {BATCH_ROWS_MAX})", "size")
        with self.block(f"while {at} < len({batch.items}) and {flow.wanted} > 0"):
            self.line(f"if {at} and run.meter.spend({size} // 4): await run.pause()")
            part = self.source.assign(f"{batch.items}[{at} : {at} + {size}]", "part")
            self.line(f"{at}, {size} = {at} + {size}, min(4 * {size}, {BATCH_ROWS_MAX})")
            flow.take(batch._replace(items=part))
