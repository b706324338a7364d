"""Runs planned queries by the strategy that the planner chooses (`dsdb.sql.plan.runs.strategy`).

    StreamLeaf     leaf ══ batches ══▶ result
    RunLocally     scans ══ semi-joins ══ tables t1_rows, … ══▶ engine ══▶ result      the leaves' queries stand within the gateway's
    GatherLeaves   leaves ══ tables t1, t2, … ══▶ engine ══▶ result

Virtual tables, and tables that the client sent with the statement, are further inputs of the engine's query.

Invariants:
- A result's batches have exactly the schema of its columns.
- Closing a result's batches early stops its leaves.
- Except for `StreamLeaf`, all rows were read when `QueryRun.result` returns: the transaction's reads are then known.
"""

import time
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import aclosing
from functools import partial
from typing import Protocol, TypeAlias

import pyarrow as pa
import trio

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.duckdb.engine.column_calls import with_calls
from dsdb.sql.duckdb.engine.query_engine import QueryEngine
from dsdb.sql.duckdb.large_values import large_values_as_tables
from dsdb.sql.errors import NumericOutOfRangeError
from dsdb.sql.execute.engine_queries.leaves import gather
from dsdb.sql.execute.engine_queries.local_semi_joins import reduce_scans
from dsdb.sql.execute.engine_queries.stream import as_result, stream_leaf
from dsdb.sql.plan.engine.select import ChangesInput, GivenInput, LeafPlan, SelectPlan, streamed_changes
from dsdb.sql.plan.estimates.estimate import StatisticsOf, nothing_known
from dsdb.sql.plan.explain.report import QueryReport
from dsdb.sql.plan.runs.stages import gateway_sql, local_sql, scan_name
from dsdb.sql.plan.runs.strategy import BroadcastTooLargeError, GatherLeaves, RunLocally, Strategy, StreamLeaf, choose_strategy, fallback
from dsdb.sql.plan.runs.text_codes import NOT_ENCODED, EncodedScans, encode_texts, find_encodable
from dsdb.sql.ports.transactions import ExchangeBrokenError, StageRunner, Transaction
from dsdb.sql.resources.memory_budget import tied
from dsdb.sql.resources.worker_thread import run_in_thread_if_heavy
from dsdb.sql.rows.client_tables import GivenTable
from dsdb.sql.rows.result_columns import ResultColumn, arrow_schema, batch_of_rows
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row
from dsdb.storage.columnar.scans.engine_scan import SELECTED
from dsdb.storage.datum import Datum

STREAMED_BATCH_ROWS = 16_384
"""Rows of a batch of a result that the gateway computed."""

VirtualRows: TypeAlias = Callable[[TableDescriptor, Sequence[int]], Awaitable[Sequence[Row]]]
"""Gives the rows of a virtual table, with the columns at some positions."""


class ChangesReader(Protocol):
    """Reads the changes of tables."""

    def batches(self, use: ChangesInput) -> AsyncIterator[pa.RecordBatch]:
        """Yield all columns of the changes, in key order."""

    async def table(self, use: ChangesInput) -> pa.Table:
        """Return the columns that the query uses."""


class QueryRun:
    """One run of a query."""

    def __init__(
        self,
        parameters: Sequence[Datum],
        txn: Transaction,
        runner: StageRunner,
        engine: QueryEngine,
        *,
        virtual_rows: VirtualRows | None = None,
        given: Sequence[GivenTable] = (),
        changes: ChangesReader | None = None,
        statistics_of: StatisticsOf = nothing_known,
        report: QueryReport | None = None,
        count: Callable[[LeafPlan, int], None] = lambda *_: None,
    ) -> None:
        """Take what it needs beside its plan.

        parameters: the statement's, then the statement values (`STATEMENT_VALUES`); virtual_rows: needed if the plan reads virtual tables;
        given: tables that came with the statement; changes: needed if it reads changes of tables; report: is told what was done;
        count: is told each leaf that has run, and the rows that it has read.
        """
        self._parameters = parameters
        self._txn = txn
        self._runner = runner
        self._engine = engine
        self._virtual_rows = virtual_rows
        self._given = given
        self._changes = changes
        self._statistics_of = statistics_of
        self._report, self._is_explained = report or QueryReport(), report is not None
        self._count = count

    async def result(self, plan: SelectPlan, strategy: Strategy | None = None) -> Result:
        """Run a plan; strategy: one that was chosen for it already.  Raises SqlErrors; of a streamed result the batches raise them."""
        strategy = strategy or await choose_strategy(plan, self._parameters, self._runner, self._statistics_of)
        if isinstance(strategy, StreamLeaf):
            return Result("SELECT", columns=plan.columns, batches=self._streamed(strategy))
        if (use := streamed_changes(plan)) is not None and self._changes is not None:
            return Result("SELECT", columns=plan.columns, batches=self._changes.batches(use))
        table = await self._table(plan, strategy)
        return Result("SELECT", columns=plan.columns, batches=batches_of(table), row_count=table.num_rows)

    async def _streamed(self, strategy: StreamLeaf) -> AsyncIterator[pa.RecordBatch]:
        leaf, given = strategy.plan.leaves[0], 0
        told = self._report.stage(leaf.input_name)
        try:
            async with aclosing(stream_leaf(strategy, self._txn, self._runner, told)) as batches:  # type: ignore[type-var]
                async for batch in batches:
                    given += batch.num_rows
                    yield batch
        finally:
            # A fragment that is stopped early reports nothing.
            self._count(leaf, max(told.rows_read, given))

    async def _table(self, plan: SelectPlan, strategy: RunLocally | GatherLeaves) -> pa.Table:
        inputs = await self._virtual_inputs(plan)
        inputs |= {use.input_name: _given_rows(use, self._given[use.place]) for use in plan.given}
        for changes in plan.changes:
            assert self._changes is not None, "the caller of a query over changes reads them"
            inputs[changes.input_name] = await self._changes.table(changes)
        encoded = NOT_ENCODED
        if isinstance(strategy, RunLocally):
            scanned = await self._scan(strategy)
            if scanned is None:
                strategy = await self._fallback(strategy, None, plan)
            else:
                reduced = await reduce_scans(strategy.plan, self._parameters, scanned, self._engine)
                encoded = await _encode_groups(strategy.plan, reduced)
                inputs |= encoded.tables
                for leaf in strategy.plan.leaves:
                    if calls := strategy.calls.get(leaf.input_name):
                        inputs[scan_name(leaf)] = await with_calls(inputs[scan_name(leaf)], calls, self._engine.threads)
                printed = partial(local_sql, strategy.printed, self._parameters, encoded.tables, SELECTED, encoded=tuple(encoded.texts))
        if isinstance(strategy, GatherLeaves):
            strategy, gathered = await self._gather(strategy, plan)
            inputs |= gathered
            printed = partial(gateway_sql, strategy.plan, self._parameters)
        for leaf in strategy.plan.leaves:
            self._count(leaf, self._report.stage(leaf.input_name).rows_read)
        begun = time.perf_counter()
        table = await _run(self._engine, printed, inputs)
        if self._is_explained:
            self._report.is_local = isinstance(strategy, RunLocally)
            self._report.engine_s = time.perf_counter() - begun
            self._report.gathered_rows = {name: rows.num_rows for name, rows in inputs.items()}
            self._report.gathered_bytes = sum(rows.nbytes for rows in inputs.values())
        if not plan.columns:
            return table.select([])
        schema = arrow_schema(plan.columns)
        arrays = [encoded.result(place, array) for place, array in enumerate(table.columns)]
        return tied(pa.Table.from_arrays(as_result(arrays, schema), schema=schema), table)

    async def _scan(self, strategy: RunLocally) -> dict[str, pa.Table] | None:
        """Scan the tables of a query at this node; None if they are too large, or it has not all of them any more."""
        leaves = strategy.plan.leaves
        told = [self._report.stage(leaf.input_name) for leaf in leaves]
        bytes_max = self._engine.exchange_bytes_max
        tables = await self._runner.read_local(strategy.scans, self._txn, bytes_max=bytes_max, reports=told)
        return None if tables is None else dict(zip(map(scan_name, leaves), tables, strict=True))

    async def _gather(self, strategy: GatherLeaves, plan: SelectPlan) -> tuple[GatherLeaves, dict[str, pa.Table]]:
        """Run the leaves, once more without a distributed join if that breaks off; say by which strategy they ran."""
        spool = self._engine.spool()
        try:
            gathered = await gather(strategy, self._parameters, self._txn, self._runner, spool, self._report)
        except (BroadcastTooLargeError, ExchangeBrokenError) as error:
            strategy, spool = await self._fallback(strategy, error, plan), self._engine.spool()
            gathered = await gather(strategy, self._parameters, self._txn, self._runner, spool, self._report)
        self._report.bytes_in_files = spool.file_bytes
        return strategy, gathered

    async def _fallback(self, failed: Strategy, error: Exception | None, plan: SelectPlan) -> GatherLeaves:
        return await fallback(failed, error, plan, self._parameters, self._runner, self._statistics_of)

    async def _virtual_inputs(self, plan: SelectPlan) -> dict[str, pa.Table]:
        inputs: dict[str, pa.Table] = {}
        for virtual in plan.virtual:
            assert self._virtual_rows is not None, "the caller of a query over virtual tables gives their rows"
            columns = [ResultColumn(engine_name, virtual.table.columns[position].type) for engine_name, position in virtual.columns]
            rows = await self._virtual_rows(virtual.table, [position for _, position in virtual.columns])
            inputs[virtual.input_name] = pa.Table.from_batches([batch_of_rows(rows, columns)])
        return inputs


def _given_rows(use: GivenInput, given: GivenTable) -> pa.Table:
    table = given.table
    return pa.Table.from_arrays([table.column(at) for _, at in use.columns], [name for name, _ in use.columns])


async def batches_of(table: pa.Table) -> AsyncIterator[pa.RecordBatch]:
    """Yield the rows of a table as a result's batches."""
    for batch in table.to_batches(max_chunksize=STREAMED_BATCH_ROWS):
        yield batch


async def _encode_groups(plan: SelectPlan, scanned: Mapping[str, pa.Table]) -> EncodedScans:
    """Encode the texts of scans by which the query groups, in a thread."""
    chosen = find_encodable(plan, scanned)
    return await trio.to_thread.run_sync(encode_texts, chosen, scanned) if chosen else EncodedScans(scanned, {})


async def _run(engine: QueryEngine, printed: Callable[..., str], inputs: Mapping[str, pa.Table]) -> pa.Table:
    """Run a query; with wide decimals only if narrow ones, which cost less, turn out to be too narrow.  printed: gives it as text."""
    narrow, large_values = await run_in_thread_if_heavy(_print_with_tables, partial(printed, is_narrow=True))
    try:
        return await engine.run(narrow, {**inputs, **large_values}, is_bounded=True)
    except NumericOutOfRangeError:
        wide, large_values = await run_in_thread_if_heavy(_print_with_tables, printed)
        if wide == narrow:
            raise
    return await engine.run(wide, {**inputs, **large_values}, is_bounded=True)


def _print_with_tables(printed: Callable[[], str]) -> tuple[str, dict[str, pa.Table]]:
    with large_values_as_tables() as large_values:
        return printed(), large_values
