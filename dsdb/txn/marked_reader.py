"""A view of a transaction whose reads see its writes up to a mark, and no later ones (rule 35).

    a key ─▶ the buffer as it was at the mark ─ not there ─▶ the range, which picks the write at the mark from the transaction's intent

Invariants:
- While the reader is open, flushes treat its mark as a savepoint, so intents keep the writes that stood there.
"""

from collections.abc import Sequence
from typing import Any, Protocol

from dsdb.sql.ports.transactions import SpanScan
from dsdb.storage.keys import Span
from dsdb.storage.wanted_columns import WantedColumns
from dsdb.txn.buffer import BufferPosition, Overlay
from dsdb.txn.range_reads import ScanAsked


class ReadsAtMarks(Protocol):
    """The reads of `KvTransaction` that take a mark."""

    def overlay(self, spans: Sequence[Span], mark: BufferPosition) -> Overlay:
        """Return the buffered writes in spans."""

    async def get(self, keys: Sequence[bytes], wanted: WantedColumns, mark: BufferPosition) -> list[bytes | None]:
        """Read values by key."""

    async def scan_many(self, scans: Sequence[ScanAsked], mark: BufferPosition) -> list[list[tuple[bytes, bytes]]]:
        """Read spans."""


class MarkedReader:
    """Implements `Transaction`.  All but these reads is left to the transaction, so locking reads see the newest writes."""

    def __init__(self, txn: ReadsAtMarks, mark: BufferPosition) -> None:
        self._txn = txn
        self._mark = mark

    def __getattr__(self, name: str) -> Any:
        return getattr(self._txn, name)

    def overlay(self, spans: Sequence[Span]) -> Overlay:
        """Return the writes at the mark, for a leaf stage that reads disjoint, ascending spans."""
        return self._txn.overlay(spans, self._mark)

    async def get(self, keys: Sequence[bytes], wanted: WantedColumns = None) -> list[bytes | None]:
        """Read values by key."""
        return await self._txn.get(keys, wanted, self._mark)

    async def scan(self, span: Span, *, limit: int | None = None, reverse: bool = False) -> list[tuple[bytes, bytes]]:
        """Read keys and values of a span, in ascending or descending key order."""
        return (await self._txn.scan_many([(span, limit, reverse, False, None)], self._mark))[0]

    async def scan_many(self, scans: Sequence[SpanScan]) -> list[list[tuple[bytes, bytes]]]:
        """Read several spans."""
        return await self._txn.scan_many(scans, self._mark)
