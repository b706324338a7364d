"""DECLARE, FETCH, MOVE and CLOSE."""

from collections.abc import AsyncIterator
from contextlib import aclosing

import pyarrow as pa

from dsdb.sql.cursors.lazy_rows import open_with_effects, pending_fetch
from dsdb.sql.errors import FeatureNotSupportedError, NoActiveTransactionError, SqlError
from dsdb.sql.execute.plans.query_plan import QueryPlan
from dsdb.sql.parse.session.cursors import CloseStatement, CursorOptions, FetchStatement, Way
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import Execution, Plan
from dsdb.sql.session.context.port_failures import translate_errors
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.holdable_batches import HoldableBatches
from dsdb.sql.session.state.result import Notice, Result, as_batches
from dsdb.sql.types.builtin.numeric import WIDE_NUMERICS, remedying_setting

DECLARE_TAG = "DECLARE CURSOR"
_ROW_ERROR_CLASSES = ("21", "22")
"""Classes of the errors that FETCH reports, as in PostgreSQL, even if DECLARE has computed the rows."""


class DeclarePlan:
    """DECLARE.  The query begins immediately, but its rows are read when they are fetched."""

    def __init__(self, options: CursorOptions, query: Plan, text: str) -> None:
        if query.is_writing:
            raise FeatureNotSupportedError("DECLARE CURSOR must not contain data-modifying statements in WITH")
        self._text = text
        self._options = options
        self._query = query
        self.is_writing: bool = False
        self.is_reading = query.is_reading

    async def run(self, execution: Execution) -> Result:
        """Open the cursor."""
        options, cursors = self._options, execution.session.cursors
        if not execution.is_in_txn_block:
            raise NoActiveTransactionError(
                "DECLARE CURSOR can only be used in transaction blocks", hint="Send BEGIN first, or say WITH HOLD."
            )
        cursors.check_free(options.name)
        query, keys, notices = self._query, None, tuple[Notice, ...]()
        if isinstance(query, QueryPlan) and query.has_effects and not options.is_held:
            with_keys = query.query.locks_result and not options.is_scrollable
            columns, (batches, keys) = query.columns, await open_with_effects(query, execution, with_keys=with_keys)
        else:
            columns, batches, notices = await self._begin(execution)
        cursor = Cursor(
            columns,
            batches,
            is_scrollable=options.is_scrollable,
            is_binary=options.is_binary,
            is_held=options.is_held,
            statement=self._text,
            keys=keys,
        )
        cursors.add(options.name, cursor)
        return Result(DECLARE_TAG, notices=notices)

    async def _begin(self, execution: Execution) -> tuple[tuple[ResultColumn, ...], HoldableBatches, tuple[Notice, ...]]:
        query = self._query
        try:
            found = await query.run(execution)
        except SqlError as error:
            if not isinstance(query, QueryPlan) or query.has_effects or error.sqlstate[:2] not in _ROW_ERROR_CLASSES:
                raise
            if remedying_setting(error) == WIDE_NUMERICS and execution.session.settings[WIDE_NUMERICS] == "off":
                raise  # DECLARE can run again, but FETCH cannot
            found = Result("SELECT", columns=query.columns, batches=_failing(error))
        batches = as_batches(found) if found.batches is None else translate_errors(found.batches, execution.catalog, execution.access)
        return found.columns, execution.services.holdable(batches, found.columns), found.notices


async def _failing(error: SqlError) -> AsyncIterator[pa.RecordBatch]:
    raise error
    yield


class FetchPlan:
    """FETCH and MOVE."""

    is_writing = is_reading = False

    def __init__(self, statement: FetchStatement) -> None:
        self._statement = statement

    async def run(self, execution: Execution) -> Result:
        """Move the cursor, and return the rows that it passes, or their number."""
        statement = self._statement
        cursor = execution.session.cursors.find(statement.name)
        if (compute := pending_fetch(cursor, statement.way, statement.count)) is not None:
            await compute(execution)
        rows = await fetch_rows(cursor, statement.way, statement.count)
        if not statement.is_move:
            return Result("FETCH", columns=cursor.columns, batches=rows, is_binary=cursor.is_binary)
        count = 0
        async with aclosing(rows):  # type: ignore[type-var]
            async for batch in rows:
                count += batch.num_rows
        return Result(f"MOVE {count}", row_count=count)


async def fetch_rows(cursor: Cursor, way: Way, count: int) -> AsyncIterator[pa.RecordBatch]:
    """Return the rows that FETCH returns.  The cursor moves while they are read.  Raises ObjectNotInStateError."""
    if way is Way.FORWARD and count:
        if count > 0:
            return cursor.forward(count)
        cursor.check_back(cursor.position - 1)
        return cursor.backward(-count)
    if way is Way.ABSOLUTE:
        row = count if count >= 0 else await cursor.count() + 1 + count
    elif count:
        row = cursor.position + count
    else:
        row = cursor.position
        if not row or not await cursor.find(row):
            return cursor.forward(0)  # it is on no row that could be returned once more
    if row <= cursor.position:
        cursor.check_back(max(row, 1))
    cursor.position = max(row, 1) - 1 if await cursor.find(max(row, 1)) else await cursor.count()
    return cursor.forward(1 if row > 0 else 0)


class ClosePlan:
    """CLOSE."""

    is_writing = is_reading = False

    def __init__(self, statement: CloseStatement) -> None:
        self._name = statement.name

    async def run(self, execution: Execution) -> Result:
        """Close one cursor, or all."""
        cursors = execution.session.cursors
        if self._name is None:
            await cursors.close_all()
            return Result("CLOSE CURSOR ALL")
        await cursors.close(self._name)
        return Result("CLOSE CURSOR")
