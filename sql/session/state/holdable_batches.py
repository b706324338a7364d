"""The batches of a result, which a spool holds while the session runs other statements.

    batches ─▶ reader                     as long as no other statement runs
       └──── hold ─▶ spool ─▶ reader      later statements change neither its rows nor its speed

Invariants:
- Every batch is returned once, or reading fails: after a cancellation, rows may be lost.
- An error of the query is raised where its reader gets to, not in the statement for which the rest was read.
"""

from collections import deque
from collections.abc import AsyncIterator, Callable

import pyarrow as pa

from dsdb.sql.duckdb.runtime.spool import Spool
from dsdb.sql.errors import ObjectNotInStateError, SqlError
from dsdb.sql.session.state.journal import StreamRecorder


class HoldableBatches:
    """An iterator over a result's batches."""

    def __init__(self, batches: AsyncIterator[pa.RecordBatch] | None, schema: pa.Schema, spool: Callable[[], Spool]) -> None:
        """batches: None if a subclass adds them.  spool: opens the spool for the batches that wait."""
        self._source: AsyncIterator[pa.RecordBatch] | None = batches
        self._schema = schema
        self._spool = spool
        self._kept: deque[pa.RecordBatch] = deque()
        # Has the batches that wait, so that they count as long as any of them.
        self._table: pa.Table | None = None
        self._is_broken = False
        self._error: SqlError | None = None
        self.watcher: StreamRecorder | None = None

    @property
    def is_streaming(self) -> bool:
        """Whether the query still runs."""
        return self._source is not None

    def __aiter__(self) -> AsyncIterator[pa.RecordBatch]:
        return self

    async def __anext__(self) -> pa.RecordBatch:
        if self._kept:
            return self._kept.popleft()
        self.check()
        if self._source is None:
            raise StopAsyncIteration
        self._is_broken = True
        batch = await self._read(self._source)
        self._is_broken = False
        if batch is None:
            self._source = None
            raise StopAsyncIteration
        return batch

    async def _read(self, source: AsyncIterator[pa.RecordBatch]) -> pa.RecordBatch | None:
        if self.watcher is None:
            return await anext(source, None)
        try:
            batch = await anext(source, None)
        except SqlError as error:
            self.watcher.end(error)
            raise
        if batch is None:
            self.watcher.end(None)
        else:
            self.watcher.note(batch)
        return batch

    def check(self) -> None:
        """Raise the error that follows the batches that wait, if there is one."""
        if self._error is not None:
            raise self._error
        if self._is_broken:
            raise ObjectNotInStateError("the rest of the rows is lost: the query was stopped, or has failed")

    async def hold(self) -> None:
        """Read the rest into a spool."""
        if self._source is None or self._is_broken:
            return
        self._is_broken = True
        with self._spool().part(self._schema) as part:
            try:
                while (batch := await self._read(self._source)) is not None:
                    await part.add(batch)
            except SqlError as error:
                self._error = error
            self._table = await part.finish()
            self._kept += self._table.to_batches()
        await self._close_source()
        self._is_broken = False

    async def aclose(self) -> None:
        """Stop the query, on all nodes, and forget the rest."""
        self._kept.clear()
        self._table = None
        await self._close_source()

    async def _close_source(self) -> None:
        source, self._source = self._source, None
        close = getattr(source, "aclose", None)
        if close is not None:
            await close()
