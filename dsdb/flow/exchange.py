"""Exchanges repartition rows between nodes, so that rows that belong together meet on one node: for a join, those with equal join columns.

    orders   on n1, n2, n3 ─▶ partition by hash(o_orderkey) into three parts, buffered there ─┐
    lineitem on n1, n2, n3 ─▶ partition by hash(l_orderkey) into three parts, buffered there ─┴▶ n1 joins all first parts, n2 all second, …
                                                                                                    └─▶ groups ─▶ gateway

Windows and groups of one large table work the same way.  For a sort, the parts are ranges of values of the sort column instead.

A fragment whose request has a `Cut` returns no rows.  Its node buffers them by part, and the node that joins a part fetches it once.

Invariants:
- Equal values always get the same part number, whatever the node, its version and the integer width of the column.
- In a partition by order, all values of a part come before those of the next.
- No node joins rows of an incomplete buffer.
- Parts that nobody fetches are dropped after BUFFERED_S.

Not here: which queries use an exchange (`dsdb.sql.plan.runs.distributed_joins`, `repartition`); what runs one (`gather`).
"""

import time
import zlib
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import ExitStack, aclosing
from functools import partial
from itertools import pairwise

import msgspec
import numpy as np
import numpy.typing as npt
import pyarrow as pa
import trio

from dsdb.env import Clock
from dsdb.flow.failures import FailureDetail, FragmentError, failure
from dsdb.kv.errors import KvError, Unavailable
from dsdb.kv.ids import NodeId
from dsdb.large_imports import deferrable_imports
from dsdb.rpc import Method, MethodKind, RpcError
from dsdb.scheduler import turn
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import SqlError
from dsdb.sql.ports.stages import FragmentCounts, PartitionOrder, SideTable
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.storage.batch_sizes import cut_all

with deferrable_imports():
    import pyarrow.compute as pc

BUFFERED_S = 60.0
"""How long buffered rows wait to be fetched."""
BUFFER_SHARE = 4
"""A fragment buffers this part (1 / BUFFER_SHARE) of a query's memory limit in memory, and the rest in files."""
_MIXER = np.uint64(0x9E3779B97F4A7C15)
"""2⁶⁴ divided by the golden ratio [Knuth, "The Art of Computer Programming", volume 3, section 6.4]."""


class Cut(msgspec.Struct, frozen=True, array_like=True):
    """Partition a fragment's rows by a column, and buffer them on its node.

    name: of the buffer; schema: the rows' Arrow schema, serialised; keeps_null: if False, drop rows with NULL in the column;
    order: partition by ranges of values instead of by hash.
    """

    name: str
    column: str
    parts: int
    schema: bytes
    keeps_null: bool = False
    order: PartitionOrder | None = None


class PartRequest(msgspec.Struct, frozen=True, array_like=True):
    """Fetch a part of a buffer.  part: counts from 0."""

    name: str
    part: int


class JoinInput(msgspec.Struct, frozen=True, array_like=True):
    """A table to join.  name: in the query; kept: the nodes with its rows, and the names of their buffers."""

    name: str
    schema: bytes
    kept: tuple[tuple[NodeId, str], ...]


class PartJoinRequest(msgspec.Struct, frozen=True, array_like=True):
    """Join the parts with the same number of all inputs, by a query in DuckDB's dialect."""

    sql: str
    inputs: tuple[JoinInput, ...]
    part: int
    beside: tuple[SideTable, ...] = ()
    functions: tuple[VectorFunction, ...] = ()


class JoinedHeader(msgspec.Struct, frozen=True, array_like=True):
    """Precedes the rows of a joined part."""

    counts: FragmentCounts
    schema: bytes


PART: Method[PartRequest, None] = Method(
    54, "part", MethodKind.DOWNLOAD, PartRequest, None, error_type=FailureDetail, error_exception=failure
)
JOIN_PARTS: Method[PartJoinRequest, None] = Method(
    55, "join_parts", MethodKind.DOWNLOAD, PartJoinRequest, None, error_type=FailureDetail, error_exception=failure
)


Partitioner = Callable[[pa.Array], npt.NDArray[np.int64]]
"""Returns the part number of each value of a column."""


def partition_rows(batch: pa.RecordBatch, cut: Cut, parts_of: Partitioner) -> list[pa.RecordBatch]:
    """Partition rows.  parts_of: the `partitioner` of the cut."""
    values = batch.column(cut.column)
    if values.null_count and not cut.keeps_null:
        batch = batch.filter(values.is_valid())
        values = batch.column(cut.column)
    part = parts_of(values)
    order = np.argsort(part, kind="stable")
    bounds = np.searchsorted(part[order], np.arange(cut.parts + 1)).tolist()
    ordered = batch.take(pa.array(order))
    return [ordered.slice(low, high - low) for low, high in pairwise(bounds)]


def partitioner(cut: Cut) -> Partitioner:
    """Return a function from values to part numbers: by hash, or by ranges of values."""
    if cut.order is not None:
        return partial(_part_in_order, bounds=_bounds(cut.order, cut.parts), order=cut.order, parts=cut.parts)
    return partial(_part_by_hash, parts=cut.parts)


def _bounds(order: PartitionOrder, parts: int) -> list[pa.Scalar]:
    """Return the least value of each part except the first, ascending."""
    values = pa.ipc.open_stream(order.values).read_all().column(0)
    return [values[number * len(values) // parts] for number in range(1, parts)] if len(values) else []


def _part_in_order(values: pa.Array, bounds: Sequence[pa.Scalar], order: PartitionOrder, parts: int) -> npt.NDArray[np.int64]:
    part = np.zeros(len(values), np.int64)
    for bound in bounds:
        part += pc.fill_null(pc.greater_equal(values, bound), False).to_numpy(zero_copy_only=False)
    if order.descending:
        part = parts - 1 - part
    if values.null_count:
        part[values.is_null().to_numpy(zero_copy_only=False)] = 0 if order.nulls_first else parts - 1
    return part


def _part_by_hash(values: pa.Array, parts: int) -> npt.NDArray[np.int64]:
    """Return the part of each value of an array of integers, dates or text.  NULL belongs to the first part."""
    if values.null_count:
        found = np.zeros(len(values), np.int64)
        found[values.is_valid().to_numpy(zero_copy_only=False)] = _part_by_hash(values.drop_null(), parts)
        return found
    if pa.types.is_integer(values.type):
        numbers = values.cast(pa.int64()).to_numpy().view(np.uint64)
    elif pa.types.is_date32(values.type):
        numbers = values.view(pa.int32()).to_numpy().astype(np.uint64)
    else:
        coded = values.cast(pa.binary()).dictionary_encode()
        sums = np.fromiter(map(zlib.crc32, coded.dictionary.to_pylist()), np.uint64, len(coded.dictionary))
        numbers = sums[coded.indices.to_numpy()]
    part: npt.NDArray[np.int64] = ((numbers * _MIXER >> np.uint64(32)) % np.uint64(parts)).astype(np.int64)
    return part


class _Buffer:
    """The rows of one fragment, by part."""

    def __init__(self, tables: Sequence[pa.Table], at_s: float) -> None:
        self.tables: dict[int, pa.Table] = dict(enumerate(tables))
        self.at_s = at_s


class ExchangeBuffers:
    """The rows that fragments have buffered on this node."""

    def __init__(self, duckdb: DuckdbRunner, clock: Clock) -> None:
        self._duckdb = duckdb
        self._clock = clock
        self._kept: dict[str, _Buffer] = {}

    async def keep(self, cut: Cut, batches: AsyncIterator[pa.RecordBatch]) -> None:
        """Buffer the rows of a fragment.  Raises OutOfMemoryError, DiskFullError."""
        schema, parts_of = pa.ipc.read_schema(pa.py_buffer(cut.schema)), partitioner(cut)
        spool = self._duckdb.spool(share=BUFFER_SHARE)
        with ExitStack() as stack:
            parts = [stack.enter_context(spool.part(schema)) for _ in range(cut.parts)]
            async for batch in batches:
                for part, rows in zip(parts, partition_rows(batch.cast(schema), cut, parts_of)):
                    if rows.num_rows:
                        await part.add(rows)
                await turn()
            self._kept[cut.name] = _Buffer([part.table() for part in parts], self._clock.now())

    def take(self, request: PartRequest) -> pa.Table:
        """Return a part and remove it.  Raises KvError."""
        kept = self._kept.get(request.name)
        table = None if kept is None else kept.tables.pop(request.part, None)
        if kept is None or table is None:
            raise KvError(Unavailable("the buffered rows of an exchange are gone"))
        kept.at_s = self._clock.now()
        if not kept.tables:
            del self._kept[request.name]
        return table

    async def serve(self, request: PartRequest) -> AsyncIterator[bytes]:
        """Return a part as chunks for RPC, and remove it.  Raises KvError."""
        for batch in cut_all(self.take(request).to_batches()):
            yield batch.serialize().to_pybytes()

    async def drop_old(self) -> None:
        """Drop parts that nobody fetches, until cancelled."""
        while True:
            await trio.sleep(BUFFERED_S / 2)
            oldest = self._clock.now() - BUFFERED_S
            self._kept = {name: kept for name, kept in self._kept.items() if kept.at_s > oldest}


Fetch = Callable[[NodeId, PartRequest], AsyncGenerator[bytes, None]]
"""Fetches the chunks of a part from another node."""


class PartJoiner:
    """Joins parts on this node."""

    def __init__(self, node_id: NodeId, kept: ExchangeBuffers, duckdb: DuckdbRunner, fetch: Fetch) -> None:
        self._node_id = node_id
        self._kept = kept
        self._duckdb = duckdb
        self._fetch = fetch

    async def run(self, request: PartJoinRequest) -> tuple[pa.Table, FragmentCounts]:
        """Fetch the parts, run the query over them, and return its rows and times.  Raises KvError, SqlError, RpcError."""
        begun = time.perf_counter()
        spool, inputs = self._duckdb.spool(), {}
        for wanted in request.inputs:
            schema = pa.ipc.read_schema(pa.py_buffer(wanted.schema))
            with spool.part(schema) as part:
                for node_id, name in wanted.kept:
                    async with aclosing(self._batches(node_id, PartRequest(name, request.part), schema)) as batches:
                        async for batch in batches:
                            await part.add(batch)
                inputs[wanted.name] = part.table()
        inputs |= {side.name: pa.ipc.open_stream(side.data).read_all() for side in request.beside}
        fetched = time.perf_counter()
        table = await self._duckdb.run(request.sql, inputs, is_bounded=True, functions=request.functions)
        return table, FragmentCounts(seconds=time.perf_counter() - begun, engine_s=time.perf_counter() - fetched)

    async def _batches(self, node_id: NodeId, request: PartRequest, schema: pa.Schema) -> AsyncGenerator[pa.RecordBatch, None]:
        if node_id == self._node_id:
            for batch in self._kept.take(request).to_batches():
                yield batch
            return
        async with aclosing(self._fetch(node_id, request)) as chunks:
            async for chunk in chunks:
                yield pa.ipc.read_record_batch(pa.py_buffer(chunk), schema)

    async def serve(self, request: PartJoinRequest) -> AsyncIterator[bytes]:
        """Return the joined rows as chunks for RPC, after a JoinedHeader.  Raises KvError, FragmentError."""
        try:
            table, counts = await self.run(request)
        except SqlError as error:
            raise FragmentError(error) from error
        except RpcError as error:
            raise KvError(Unavailable(f"a node with buffered rows of an exchange does not answer: {error}")) from error
        yield msgspec.msgpack.encode(JoinedHeader(counts, table.schema.serialize().to_pybytes()))
        for batch in cut_all(table.to_batches()):
            yield batch.serialize().to_pybytes()
