"""Bulk writes of a transaction: rows become columnar blocks that stay provisional until the commit (rules 33 and 48).

    rows in key order ─▶ divide by range ─▶ encode in a worker thread ─▶ request to the leaseholder ─▶ written
                                                                                └─▶ some or all rows are left out: the caller writes them

Invariants:
- The record lists a span before a block is written there (`FlushedWrites.register_span`).
- Rows count as written only after an acknowledgement.  If it is unknown whether they were, the transaction can only be rolled back.
- A key with a buffered write is left out, because the range would take the flush of that write for a late copy.
- A block lies in one range.  Rows are divided further beside steady traffic.  Then blocks are also sent one at a time, because a
  replica writes all entries that have arrived in one turn of its loop.

Not here: collecting rows, sorting them and cutting them into blocks (`dsdb.sql.execute.writes.block_ingest`).
"""

from bisect import bisect_left
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from math import ceil
from typing import NamedTuple, TypeAlias

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa
import trio

from dsdb.env.disk import Offload
from dsdb.env.traffic import Traffic
from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.errors import Conflict, DiskTrouble, KvError, RangeKeyMismatch, Unavailable
from dsdb.kv.intent_requests import LayBlockRequest, LayChangesReply, LayChangesRequest
from dsdb.large_imports import deferrable_imports
from dsdb.load_control import Pacing
from dsdb.scheduler import in_turn
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.transactions import PortError
from dsdb.storage.columnar.blocks.provisional import RowAction, encode_rows
from dsdb.storage.encoding.row_codec import RowLayout
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.flushing import FlushedWrites
from dsdb.txn.sender import CUTS_MAX

with deferrable_imports():
    from dsdb.storage.encoding.reference_batches import take_payloads

YIELDING_BYTES = 1 << 20
"""Arrow data and keys of a block beside steady traffic.  Small writes queue behind its Raft entry."""
REFERRING_ROWS_MAX = 1_024
"""Rows of a block that refer to large values.  The leaseholder checks them without a pause."""
AFTER_BLOCK = Pacing(rest_max_s=0.02)
"""The rest after such a block, in which links, logs and disks carry only small commits."""
BEFORE_BLOCK = Pacing(catch_up_s=0.5)
"""The wait of a block for clients that are behind.  Each block sets them back by tens of milliseconds."""
SEQUENCE_WAIT_S = 1.0
"""Longest wait for the earlier blocks.  Otherwise the time limits of the blocks would add up while a range is unavailable."""


class _Encoded(NamedTuple):
    """A block, as in `LayBlockRequest`."""

    entry: bytes
    chunks: tuple[bytes, ...]
    large: dict[bytes, bytes]


_Send: TypeAlias = Callable[[int, int, _Encoded], Awaitable[None]]
"""Writes the rows from one position to another."""


class BlockPlace(msgspec.Struct, frozen=True):
    """The terms for the blocks of a span that the record lists."""

    flushed: FlushedWrites
    ts: Timestamp
    sequence: int
    mark: int
    is_checked: bool
    """As in `LayChangesRequest`."""
    prepare: Callable[[Sequence[bytes]], Awaitable[Collection[bytes]]]
    """Prepares the transaction's reads and checks for intents on some keys.  Returns those of them that have buffered writes."""


class BlockWriter:
    """Writes rows of one layout for one transaction; implements `dsdb.sql.ports.transactions.BlockWriter`."""

    def __init__(
        self,
        layout: RowLayout,
        begin: Callable[[bytes, bytes], Awaitable[BlockPlace]],
        port_error: Callable[[KvError], PortError | SqlError],
        worker: Offload | None,
        traffic: Traffic,
    ) -> None:
        self._layout = layout
        self._begin = begin
        self._port_error = port_error
        self._worker = worker
        self._traffic = traffic
        self._place: BlockPlace | None = None
        self._answered: trio.Event | None = None
        """Of the latest block."""

    async def run_in_thread[T](self, work: Callable[[], T]) -> T:
        """Run a computation in the worker thread, or at once if there is none."""
        return work() if self._worker is None else await in_turn(self._worker.run, work, holds_gil=self._traffic.gates_writers)

    async def begin(self, first_key: bytes, last_key: bytes) -> None:
        """Announce rows between two keys.  Must precede `change`.  Raises PortError, SqlError."""
        try:
            self._place = await self._begin(first_key, last_key)
        except KvError as error:
            raise self._port_error(error) from error

    async def change(self, keys: Sequence[bytes], columns: Sequence[pa.Array], actions: npt.NDArray[np.uint8]) -> npt.NDArray[np.int64]:
        """Write changes as blocks.  Returns the positions of the rows that were left out.  Raises PortError, SqlError."""
        place, applied = self._begun(), actions.copy()
        if buffered := await self._prepare(place, keys):
            applied[[bisect_left(keys, key) for key in buffered]] = RowAction.NOTHING

        async def send(begin: int, end: int, block: _Encoded) -> None:
            if found := await self._send(place, keys[begin], keys[end - 1], block, applied[begin:end].tobytes()):
                applied[begin:end] = np.frombuffer(found, np.uint8)
                place.flushed.rows_to_merge += end - begin
            rows = int(np.count_nonzero(applied[begin:end] != RowAction.NOTHING))
            place.flushed.note_block(rows, sum(map(len, (block.entry, *block.chunks, *block.large.values()))), place.sequence)

        await self._write_intents(place, keys, columns, send)
        await place.flushed.confirm_intents()  # whether a row is left out depends on the transaction's earlier writes
        return np.flatnonzero(applied != actions)

    def _begun(self) -> BlockPlace:
        assert self._place is not None, "`begin` comes first"
        return self._place

    async def _prepare(self, place: BlockPlace, keys: Sequence[bytes]) -> Collection[bytes]:
        try:
            return await place.prepare(keys)
        except KvError as error:
            raise self._port_error(error) from error

    async def _write_intents(self, place: BlockPlace, keys: Sequence[bytes], columns: Sequence[pa.Array], send: _Send) -> None:
        is_known = False
        try:
            await self._write_by_range(place, keys, columns, send)
            is_known = True
        except KvError as error:
            if isinstance(error.detail, DiskTrouble) or (
                isinstance(error.detail, Conflict | Unavailable) and place.flushed.refusal is None
            ):
                # Other blocks are on their way, and their errors may reach the statement first.
                place.flushed.refusal = error
            raise self._port_error(error) from error
        finally:
            place.flushed.is_broken = place.flushed.is_broken or not is_known

    async def _write_by_range(self, place: BlockPlace, keys: Sequence[bytes], columns: Sequence[pa.Array], send: _Send) -> None:
        rest = [(0, len(keys))]
        cuts = 0
        sender = place.flushed.sender()
        while rest:
            begin, end = rest.pop()
            entry = await sender.lookup(keys[begin])
            cut = bisect_left(keys, entry.desc.end_key, begin, end)
            if self._traffic.is_steady:
                size = sum(column.slice(begin, end - begin).nbytes for column in columns) + len(keys[begin]) * (end - begin)
                blocks = ceil(size / YIELDING_BYTES)
                cut = min(cut, begin + ceil((end - begin) / max(blocks, 1)))
            if len(columns) > len(self._layout.columns):
                referring = begin + np.flatnonzero(columns[-1].slice(begin, end - begin).is_valid())
                cut = min([cut, *referring[REFERRING_ROWS_MAX:][:1].tolist()])
            if begin < cut < end:
                rest.append((cut, end))
                end = cut
            part = [column.slice(begin, end - begin) for column in columns]
            block = await self.run_in_thread(partial(self._encode, keys[begin:end], part))
            try:
                await self._in_sequence(partial(send, begin, end, block))
            except KvError as error:
                if not isinstance(error.detail, RangeKeyMismatch):
                    raise
                cuts += 1
                if cuts > CUTS_MAX:
                    raise KvError(Unavailable("ranges were split too often")) from error
                rest.append((begin, end))

    def _encode(self, keys: Sequence[bytes], columns: Sequence[pa.Array]) -> _Encoded:
        stored, large = take_payloads(self._layout, columns)
        return _Encoded(*encode_rows(keys, self._layout, stored), large)

    async def _in_sequence(self, send: Callable[[], Awaitable[None]]) -> None:
        """Send a block; beside steady traffic only after the one before it."""
        earlier, answered = self._answered, trio.Event()
        self._answered = answered
        try:
            if self._traffic.is_steady and earlier is not None and not earlier.is_set():
                with trio.move_on_after(SEQUENCE_WAIT_S):
                    await earlier.wait()
            await self._traffic.rest(BEFORE_BLOCK)
            began = self._traffic.now()
            await send()
            await self._traffic.rest(AFTER_BLOCK, self._traffic.now() - began)
        finally:
            answered.set()

    async def _send(self, place: BlockPlace, first: bytes, last: bytes, encoded: _Encoded, actions: bytes) -> bytes:
        """Write one block.  Return what became of its rows, as in `LayChangesReply`."""
        flushed = place.flushed

        def make(desc: RangeDescriptor) -> LayChangesRequest:
            if not desc.start_key <= first <= last < desc.end_key:
                raise KvError(RangeKeyMismatch((desc,)))  # the range was split; it would refuse the request anyway
            block = LayBlockRequest(desc.range_id, flushed.meta, place.ts, place.sequence, first, last, *encoded)
            return LayChangesRequest(desc.range_id, block, actions, place.mark, place.is_checked)

        reply = await flushed.sender().send(first, make)
        assert isinstance(reply, LayChangesReply)
        flushed.highest_ts = max(flushed.highest_ts, reply.ts)
        return reply.actions
