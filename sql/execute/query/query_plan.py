"""The plan of a query as a statement: run by the strategy that suits the moment, or described for EXPLAIN."""

from collections.abc import AsyncIterator
from contextlib import aclosing

import pyarrow as pa

from dsdb.sql.bind.bound import call_of
from dsdb.sql.bind.scalars.calls import catalog_calls
from dsdb.sql.catalog.system_tables import shows_catalog
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.changes.query_inputs import ChangeInputs
from dsdb.sql.execute.pg_catalog.reader import FETCHING_FUNCTIONS, StatementReader
from dsdb.sql.execute.query.index_lookup import use_indexes
from dsdb.sql.execute.query.report import QueryReport
from dsdb.sql.execute.query.select import QueryRun
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.show.system_rows import VirtualTables
from dsdb.sql.functions.catalog_functions import Caller
from dsdb.sql.plan.select import SelectPlan
from dsdb.sql.plan.strategy import Strategy


async def run_query(
    query: SelectPlan, execution: Execution, *, strategy: Strategy | None = None, report: QueryReport | None = None
) -> Result:
    """Run a query of a statement; strategy: one that was chosen for it already; report: is told what was done."""
    services = execution.services
    if strategy is None:
        query, _ = await use_indexes(query, execution)
    run = QueryRun(
        execution.parameters,
        execution.txn,
        services.runner,
        services.engine,
        virtual_rows=VirtualTables(execution).rows,
        given=execution.session.inputs.tables,
        changes=ChangeInputs(execution),
        statistics_of=services.statistics.of,
        report=report,
    )
    return await run.result(query, strategy)


class QueryPlan:
    """A query.  One over the tables of schema `system` alone needs neither a timestamp nor a lease."""

    is_writing = False

    def __init__(self, query: SelectPlan, *, as_of: str | None) -> None:
        if query.virtual and as_of is not None:
            raise FeatureNotSupportedError("virtual tables have no past: AS OF SYSTEM TIME is not supported for them")
        self.query = query
        calls = () if query.gateway is None else map(call_of, query.gateway.walk())
        self._fetching = FETCHING_FUNCTIONS.intersection(key.partition("(")[0] for key in calls if key is not None)
        self._reads_catalog = query.gateway is not None and bool(catalog_calls(query.gateway))
        self.is_reading = bool(query.leaves or query.changes) or any(shows_catalog(virtual.table) for virtual in query.virtual)

    async def run(self, execution: Execution, *, strategy: Strategy | None = None, report: QueryReport | None = None) -> Result:
        """Run it as `run_query` does."""
        if self.is_reading:
            await execution.check_and_release_catalog()
        if self._fetching and isinstance(reader := execution.session.caller.reader, StatementReader):
            await reader.fetch(self._fetching)
        if not self._reads_catalog:
            return await run_query(self.query, execution, strategy=strategy, report=report)
        # The engine computes rows while the client fetches them, when the session has another reader or none.
        caller, parameters = Caller(), execution.parameters
        caller.reader, execution.parameters = execution.session.caller.reader, (*parameters[:-1], caller.number)
        try:
            result = await run_query(self.query, execution, strategy=strategy, report=report)
        finally:
            execution.parameters = parameters
        if result.batches is not None:
            result.batches = _batches_of(caller, result.batches)
        return result


async def _batches_of(caller: Caller, batches: AsyncIterator[pa.RecordBatch]) -> AsyncIterator[pa.RecordBatch]:
    """Yield the batches, and keep their caller until they end."""
    try:
        async with aclosing(batches) as stream:  # type: ignore[type-var]
            async for batch in stream:
                yield batch
    finally:
        caller.reader = None
