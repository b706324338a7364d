"""Runs planned queries by the strategy that the planner chooses (`dsdb.sql.plan.strategy`).

    StreamLeaf     leaf ══ batches ══▶ result
    RunLocally     scans ══ semi-joins ══ tables t1_rows, … ══▶ DuckDB ══▶ result      the leaves' queries stand within the gateway's
    RunGraph       stages on all nodes ══ tables x1, x2, … ══▶ DuckDB ══▶ result
    GatherLeaves   leaves ══ tables t1, t2, … ══▶ DuckDB ══▶ result

Virtual tables, and tables that the client sent with the statement, are further inputs of DuckDB's query.

Invariants:
- A result's batches have exactly the schema of its columns.
- A graph that breaks off has given nothing, so the query runs again: as another graph, and in the end by gathering its leaves.
- Closing a result's batches early stops its leaves.
- Except for `StreamLeaf`, all rows were read when `QueryRun.result` returns: the transaction's reads are then known.
"""

import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from typing import TypeAlias

import msgspec
import pyarrow as pa
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.duckdb.large_values import large_values_as_tables
from dsdb.sql.duckdb.runtime.call_counts import CallCounts
from dsdb.sql.duckdb.runtime.column_calls import with_calls
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner, mean_lengths
from dsdb.sql.duckdb.runtime.spilled_rows import BatchReader, run_in_thread_if_spilled
from dsdb.sql.errors import NumericOutOfRangeError, OutOfMemoryError, SqlError
from dsdb.sql.execute.duckdb_queries.leaves import Gathering
from dsdb.sql.execute.duckdb_queries.local_scans import read_scans
from dsdb.sql.execute.duckdb_queries.query_inputs import ChangeInputs
from dsdb.sql.execute.duckdb_queries.scaled_scans import with_scaled_scans
from dsdb.sql.ir.rewriting import column_names
from dsdb.sql.ir.scalars import ColumnRef
from dsdb.sql.plan.duckdb_plans.select import GivenInput, LeafPlan, SelectPlan, streamed_changes
from dsdb.sql.plan.estimates.estimate import nothing_known
from dsdb.sql.plan.estimates.selectivity import ROWS_DEFAULT, StatisticsOf
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.runs.late_materialisation import KeysFirst
from dsdb.sql.plan.runs.stages import gateway_sql, leaf_schema, local_sql, scan_name
from dsdb.sql.plan.runs.text_codes import NOT_ENCODED, EncodedScans, encode_texts, find_encodable
from dsdb.sql.plan.strategy import Distribute, GatherLeaves, RunGraph, RunLocally, Strategist, Strategy, StreamLeaf
from dsdb.sql.ports.stages import WIDE_BYTES, LeafStage, StageReport
from dsdb.sql.ports.transactions import ExchangeBrokenError, StageRunner, Transaction
from dsdb.sql.resources.memory_budget import clear_frames, tied
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, batch_of_rows
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.storage.batch_sizes import cut_all
from dsdb.storage.columnar.scans.duckdb_scan import SELECTED
from dsdb.storage.datum import Datum
from dsdb.storage.keys import point_span
from dsdb.timeline import Purpose, spending, statement_progress

with deferrable_imports():
    from dsdb.sql.execute.duckdb_queries.numbered_values import NumberedValues

log = logging.getLogger("dsdb.flow")

GRAPH_TRIES = 3
"""Graphs that may break off before a query gathers its leaves instead."""
_VALUE_ERRORS = ("21", "22")
"""The classes of SQLSTATEs that a row causes."""
STREAMED_BATCH_ROWS = 16_384
"""Rows of a batch of a result that the gateway computed."""
NUMBERED_ROWS_MIN, NUMBERED_SHARE_MAX = 100_000, 0.02
"""The texts of a scan with so many rows stay out of DuckDB, if the result has at most this share of them (`numbered_values`).
DuckDB converts a text in about 10 ns, and taking one for the result costs 150 ns or more."""
_TEXTS = (pa.string(), pa.binary())

_Computed: TypeAlias = RunLocally | RunGraph | GatherLeaves
VirtualRows: TypeAlias = Callable[[TableDescriptor, Sequence[int]], Awaitable[Sequence[Row]]]
"""Gives the rows of a virtual table, with the columns at some positions."""


class QueryRun(msgspec.Struct, eq=False):
    """One run of a query."""

    parameters: Sequence[Datum]
    """The statement's, then the statement values (`STATEMENT_VALUES`)."""
    txn: Transaction
    runner: StageRunner
    duckdb: DuckdbRunner
    virtual_rows: VirtualRows | None = None
    """Needed if the plan reads virtual tables."""
    given: Sequence[GivenTable] = ()
    """Tables that came with the statement."""
    changes: ChangeInputs | None = None
    """Needed if the plan reads changes of tables."""
    statistics_of: StatisticsOf = nothing_known
    report: QueryReport = msgspec.field(default_factory=QueryReport)
    is_explained: bool = False
    """Whether the report also gets DuckDB's time and the sizes of its inputs."""
    count: Callable[[LeafPlan, int], None] = lambda *_: None
    """Is told each leaf that has run, and the rows that it has read."""
    distribute: Distribute = Distribute.AUTO

    @property
    def strategist(self) -> Strategist:
        """Chooses how the query runs."""
        return Strategist(self.parameters, self.runner, self.statistics_of, self.duckdb.exchange_bytes_max, self.distribute)

    async def result(self, plan: SelectPlan, strategy: Strategy | None = None) -> Result:
        """Run a plan; strategy: one that was chosen for it already.  Raises SqlErrors; of a streamed result the batches raise them."""
        with spending(Purpose.PLANNING):
            strategy = strategy or await self.strategist.choose(plan)
        if isinstance(strategy, StreamLeaf):
            return Result("SELECT", columns=plan.columns, batches=self._streamed(strategy))
        if (use := streamed_changes(plan)) is not None and self.changes is not None:
            return Result("SELECT", columns=plan.columns, batches=self.changes.batches(use))
        batches, row_count = await self._computed(plan, strategy)
        return Result("SELECT", columns=plan.columns, batches=batches, row_count=row_count)

    async def _streamed(self, strategy: StreamLeaf) -> AsyncIterator[pa.RecordBatch]:
        """Yield the batches of a leaf that computes the result, cut to LIMIT and OFFSET."""
        plan, stage, limit, offset = strategy.plan, strategy.stage, strategy.limit, strategy.offset or 0
        leaf, schema, given = plan.leaves[0], arrow_schema(plan.columns), 0
        told = self.report.stage(leaf.input_name)
        statement_progress().begin(1)
        try:
            if limit != 0 and stage.scan.spans and strategy.keys_first is not None:
                stage = await self._of_found_keys(stage, strategy.keys_first, told)
            if limit == 0 or not stage.scan.spans:
                return
            async with aclosing(self.runner.run(stage, self.txn, told)) as stream:  # type: ignore[type-var]
                async for batch in stream:
                    rows = batch.slice(offset) if limit is None else batch.slice(offset).slice(0, limit - given)
                    offset, given = max(offset - batch.num_rows, 0), given + rows.num_rows
                    if rows.num_rows and not plan.columns:
                        yield rows.select([])
                    elif rows.num_rows:
                        arrays = rows.columns
                        if stage.sql is None:
                            # The scan gives its columns in its own order, each once.
                            arrays = [rows.column(value.name) for _, value in leaf.outputs or () if isinstance(value, ColumnRef)]
                        yield pa.RecordBatch.from_arrays(_as_result(arrays, schema), schema=schema)
                    if given == limit:
                        return
        finally:
            statement_progress().finish_stages()
            # A fragment that is stopped early reports nothing.
            self.count(leaf, max(told.rows_read, given))

    async def _of_found_keys(self, stage: LeafStage, first: KeysFirst, report: StageReport) -> LeafStage:
        """Find the keys of the matching rows, and return the stage that reads these rows alone; the stage itself if there are too many."""
        rows, schema, found = rows_of(first.leaf.table), leaf_schema(first.leaf), list[bytes]()
        async with aclosing(self.runner.run(first.stage, self.txn, report)) as batches:  # type: ignore[type-var]
            async for batch in batches:
                found += rows.keys_of(batch.cast(schema).columns)
                if len(found) > first.keys_max:
                    return stage
        report.is_late_materialised = True
        spans = tuple([point_span(key) for key in sorted(found)])
        return msgspec.structs.replace(stage, scan=msgspec.structs.replace(stage.scan, spans=spans, bounds=()))

    async def _computed(self, plan: SelectPlan, strategy: _Computed) -> tuple[AsyncIterator[pa.RecordBatch], int]:
        """Run the gateway's query.  Return its batches, and the number of their rows."""
        inputs = await self._virtual_inputs(plan)
        inputs |= {use.input_name: _given_rows(use, self.given[use.place]) for use in plan.given}
        for changes in plan.changes:
            assert self.changes is not None, "the caller of a query over changes reads them"
            inputs[changes.input_name] = await self.changes.table(changes)
        encoded = NOT_ENCODED
        if isinstance(strategy, RunLocally):
            scanned = await read_scans(strategy, self.parameters, self.txn, self.runner, self.duckdb, self.report)
            if scanned is None:
                strategy = await self.strategist.graph(plan) or await self.strategist.gather(plan)
            else:
                encoded = await _encode_groups(strategy.plan, scanned)
                inputs |= encoded.tables
                for leaf in strategy.plan.leaves:
                    if calls := strategy.calls.get(leaf.input_name):
                        inputs[scan_name(leaf)] = await with_calls(inputs[scan_name(leaf)], calls, self.duckdb.threads)
                strategy, inputs = await with_scaled_scans(
                    strategy, inputs, self.parameters, self.duckdb.scaled_columns, self.statistics_of
                )
        if isinstance(strategy, RunGraph):
            strategy, inputs = await self._run_graph(strategy, plan, inputs)
        if isinstance(strategy, GatherLeaves):
            spool = self.duckdb.spool()
            inputs |= await Gathering(strategy, self.parameters, self.txn, self.runner, spool, self.report).run()
            self.report.bytes_in_files = spool.file_bytes
        for leaf in strategy.plan.leaves:
            self.count(leaf, self.report.stage(leaf.input_name).rows_read)
        table, numbered = await (self._run_measured if self.is_explained else self._run_query)(strategy, inputs, encoded)
        statement_progress().finish_stages()
        if not plan.columns:
            return batches_of(table.select([])), table.num_rows
        schema = arrow_schema(plan.columns)
        arrays = [encoded.result(place, array) for place, array in enumerate(table.columns)]
        if numbered and numbered.places:
            numbers = tied(pa.table(arrays, schema.names), table)
            batches = numbered.batches(numbers, schema) if numbered.has_long_values else batches_of(await numbered.table(numbers, schema))
            return batches, table.num_rows
        return batches_of(tied(pa.Table.from_arrays(_as_result(arrays, schema), schema=schema), table)), table.num_rows

    async def _run_measured(
        self, strategy: _Computed, inputs: Mapping[str, pa.Table], encoded: EncodedScans
    ) -> "tuple[pa.Table, NumberedValues | None]":
        """Run the gateway's query, and fill its part of the report."""
        report, calls, begun = self.report, CallCounts(), time.perf_counter()
        with calls.counting():
            found = await self._run_query(strategy, inputs, encoded)
        report.strategy, report.engine_s, report.python_calls = strategy, time.perf_counter() - begun, calls.totals()
        report.gathered_rows = {name: rows.num_rows for name, rows in inputs.items()}
        report.gathered_bytes = await run_in_thread_if_spilled(inputs.values(), lambda: sum(rows.nbytes for rows in inputs.values()))
        return found

    async def _run_query(
        self, strategy: _Computed, inputs: Mapping[str, pa.Table], encoded: EncodedScans
    ) -> "tuple[pa.Table, NumberedValues | None]":
        """Run the gateway's query over its inputs.  If these have long values or many texts, the result may have numbers for them."""
        plan = strategy.plan if isinstance(strategy, GatherLeaves) else strategy.printed
        printed = (
            partial(local_sql, scanned=encoded.tables, selected=SELECTED) if isinstance(strategy, RunLocally) else partial(gateway_sql)
        )
        candidates = await run_in_thread_if_spilled(inputs.values(), partial(_maybe_long, inputs, self.duckdb.long_bytes_max))
        texts = _late_texts(strategy.plan, inputs, self.statistics_of) if isinstance(strategy, RunLocally) else []
        if not candidates and not texts:
            return await _run(self.duckdb, partial(printed, plan, self.parameters, encoded=tuple(encoded.texts)), inputs), None

        async def run(numbered: NumberedValues, names: Sequence[str]) -> tuple[pa.Table, NumberedValues]:
            await numbered.number(names, texts)
            places = (*encoded.texts, *numbered.places)
            return await _run(self.duckdb, partial(printed, numbered.plan, self.parameters, encoded=places), numbered.inputs), numbered

        try:
            return await run(NumberedValues(plan, inputs, self.duckdb), candidates)
        except OutOfMemoryError:
            # Only now, because this also computes values for rows that the query drops, and may fail for those.
            numbered, early = NumberedValues(plan, inputs, self.duckdb), []
            with suppress(SqlError):
                early = await numbered.compute_early(candidates, self.parameters)
            if not early:
                raise
        return await run(numbered, [*candidates, *early])

    async def _run_graph(
        self, strategy: RunGraph, plan: SelectPlan, given: dict[str, pa.Table]
    ) -> tuple[RunGraph | GatherLeaves, dict[str, pa.Table]]:
        """Run a graph.  Return the one that has run and its results, or else how to gather the leaves and the given tables."""
        graph: RunGraph | None = strategy
        is_narrow, tries = True, 0
        while graph is not None:
            statement_progress().begin(len(graph.graph.stages) + 1)
            try:
                return graph, await self.runner.run_graph(graph.graph, graph.workers, given, self.txn, self.report.stage)
            except ExchangeBrokenError as error:
                log.info("the stages of a query broke off: %s", error)
                tries += 1
                self.report.broken.append(str(error))
                clear_frames(error)
            except SqlError as error:
                if not (error.sqlstate.startswith(_VALUE_ERRORS) or isinstance(error, OutOfMemoryError)) or error.context is not None:
                    raise
                # A stage may compute a value that the whole query does not need, and only the gateway keeps long ones out of DuckDB.
                is_narrow, tries = False, tries if is_narrow and isinstance(error, NumericOutOfRangeError) else GRAPH_TRIES
                clear_frames(error)
            self.report.stages.clear()
            graph = await self.strategist.graph(plan, is_narrow=is_narrow) if tries < GRAPH_TRIES else None
        return await self.strategist.gather(plan), given

    async def _virtual_inputs(self, plan: SelectPlan) -> dict[str, pa.Table]:
        inputs: dict[str, pa.Table] = {}
        for virtual in plan.virtual:
            assert self.virtual_rows is not None, "the caller of a query over virtual tables gives their rows"
            columns = [ResultColumn(duckdb_name, virtual.table.columns[position].type) for duckdb_name, position in virtual.columns]
            rows = await self.virtual_rows(virtual.table, [position for _, position in virtual.columns])
            inputs[virtual.input_name] = pa.Table.from_batches([batch_of_rows(rows, columns)])
        return inputs


def _maybe_long(inputs: Mapping[str, pa.Table], bytes_max: int) -> list[str]:
    """Return the columns that may have more than some bytes of long values, also after a join has repeated them."""
    rows_max = max(map(len, inputs.values()), default=0)
    return [
        name
        for table in inputs.values()
        for name, length in mean_lengths(table).items()
        if length * (rows_max if length >= WIDE_BYTES else len(table)) >= bytes_max
    ]


def _late_texts(plan: SelectPlan, scans: Mapping[str, pa.Table], statistics_of: StatisticsOf) -> list[str]:
    """Return the columns of texts or bytes that few rows of a large scan need, and that its conditions do not read."""
    found: list[str] = []
    for leaf in plan.leaves:
        if len(table := scans[scan_name(leaf)]) < NUMBERED_ROWS_MIN:
            continue
        # If the planner takes the table for smaller than it is, it also expects too few rows.
        assumed = ROWS_DEFAULT if (known := statistics_of(leaf.table)) is None else max(known.rows, 1)
        if plan.expected_rows <= NUMBERED_SHARE_MAX * min(len(table), assumed):
            tested = column_names(leaf.filters)
            found += [name for name in leaf.shipped if name not in tested and table.schema.field(name).type in _TEXTS]
    return found


def _as_result(arrays: list[pa.Array | pa.ChunkedArray], schema: pa.Schema) -> list[pa.Array | pa.ChunkedArray]:
    """Cast DuckDB's arrays to the types of the result; they differ in width at most."""
    return [array if array.type == field.type else array.cast(field.type) for array, field in zip(arrays, schema)]


def _given_rows(use: GivenInput, given: GivenTable) -> pa.Table:
    table = given.table
    return pa.Table.from_arrays([table.column(at) for _, at in use.columns], [name for name, _ in use.columns])


def batches_of(table: pa.Table) -> AsyncIterator[pa.RecordBatch]:
    """Return the rows of a table as a result's batches."""
    return BatchReader(table, cut_all(table.to_batches(), rows_max=STREAMED_BATCH_ROWS))


async def _encode_groups(plan: SelectPlan, scanned: Mapping[str, pa.Table]) -> EncodedScans:
    """Encode the texts of scans by which the query groups, in a thread."""
    chosen = find_encodable(plan, scanned)
    return await trio.to_thread.run_sync(encode_texts, chosen, scanned) if chosen else EncodedScans(scanned, {})


async def _run(duckdb: DuckdbRunner, printed: Callable[..., str], inputs: Mapping[str, pa.Table]) -> pa.Table:
    """Run a query; with wide decimals only if narrow ones, which cost less, turn out to be too narrow.  printed: gives it as text."""
    narrow, large_values = await run_in_thread_if_heavy(_print_with_tables, partial(printed, is_narrow=True))
    try:
        return await duckdb.run(narrow, {**inputs, **large_values}, is_bounded=True)
    except NumericOutOfRangeError:
        wide, large_values = await run_in_thread_if_heavy(_print_with_tables, printed)
        if wide == narrow:
            raise
    return await duckdb.run(wide, {**inputs, **large_values}, is_bounded=True)


def _print_with_tables(printed: Callable[[], str]) -> tuple[str, dict[str, pa.Table]]:
    with large_values_as_tables() as large_values:
        return printed(), large_values
