"""COPY FROM STDIN on whole nodes.  Its rows arrive only once, so lease moves and splits must not make it start again."""

import random
from collections.abc import AsyncIterator, Awaitable, Callable

import pyarrow as pa
import pytest
import trio

from dsdb.kv.errors import KvError
from dsdb.kv.ids import RangeId
from dsdb.kv.requests import SplitRequest, TransferLeaseRequest
from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.errors import CheckViolationError, SerializationError, SqlError
from dsdb.sql.execute.operators import bulk_limits
from dsdb.sql.ports.transactions import TransactionRetryError
from dsdb.sql.session.state.client_inputs import inputs_of
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.table.table_rows import rows_of
from dsdb.sql.types.sql_type import BIGINT
from tests.sim.rare_events import _in_the_loop
from tests.txn.three_ranges import Cluster, on_nodes

ROWS = 512
"""Rows of one COPY."""
BATCH_ROWS = 64


@pytest.fixture(autouse=True)
def small_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Use small blocks, and run worker calls in the event loop, because threads know no simulated time."""
    monkeypatch.setattr(DuckdbRunner, "_on_thread", _in_the_loop)
    monkeypatch.setattr(bulk_limits, "BLOCK_ROWS_MIN", 16)
    monkeypatch.setattr(bulk_limits, "BLOCK_ROWS_MAX", 32)
    monkeypatch.setattr(bulk_limits, "GATHER_ROWS", 128)


class Stream:
    """Batches of rows from a number on.  Calls `then` after each batch."""

    columns = (("id", BIGINT),)

    def __init__(self, begin: int, then: Callable[[], Awaitable[object]]) -> None:
        self.is_begun = False
        self._begin = begin
        self._then = then

    async def batches(self) -> AsyncIterator[pa.RecordBatch]:
        assert not self.is_begun, "a stream is read once"
        self.is_begun = True
        for begin in range(self._begin, self._begin + ROWS, BATCH_ROWS):
            yield pa.record_batch([pa.array(range(begin, begin + BATCH_ROWS), pa.int64())], names=["id"])
            await self._then()


async def run(cluster: Cluster, text: str, stream: Stream | None = None) -> int | None:
    """Run statements at the first node.  Return the number of rows that the last one wrote."""
    session = SessionState()
    if stream is not None:
        session.inputs = inputs_of((), stream)
    results = [result async for result in cluster.of(cluster.hosts[0]).executor.execute(session, text)]
    return results[-1].row_count


async def key_of(cluster: Cluster, number: int) -> bytes:
    """Return the key of a row of table t."""
    catalogs = cluster.of(cluster.hosts[0]).executor._services.catalogs
    catalog = await catalogs.acquire()
    catalogs.release(catalog.edition)
    [table] = [table for database in catalog.databases() for table in catalog.tables(database.database_id) if table.name == "t"]
    return rows_of(table).key_of([number])


@pytest.mark.long
def test_leases_that_move_and_ranges_that_split_do_not_end_a_copy() -> None:
    done = {"lease moved": 0, "split": 0}

    async def body(cluster: Cluster) -> None:
        chance, begin = random.Random(5), 0

        async def trouble() -> None:
            """Move leases and split ranges where the next rows go, also between a transaction's first timestamp and its record."""
            while True:
                await trio.sleep(chance.random() * 0.2)
                key = await key_of(cluster, begin + chance.randrange(-BATCH_ROWS, ROWS))
                store, right = cluster.of(chance.choice(cluster.hosts)).identity.store_id, RangeId(700 + done["split"])
                try:
                    if chance.random() < 0.5:
                        await router.send(key, lambda desc, store=store: TransferLeaseRequest(desc.range_id, store))  # type: ignore[misc]
                        done["lease moved"] += 1
                    else:
                        await router.send(key, lambda desc, key=key, right=right: SplitRequest(desc.range_id, key, right))  # type: ignore[misc]
                        done["split"] += 1
                except KvError:
                    pass  # the replica is behind, or a block is in the way

        await run(cluster, "CREATE TABLE t (id BIGINT PRIMARY KEY)")
        router = cluster.of(cluster.hosts[0]).router
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trouble)
            for begin in range(0, 12 * ROWS, ROWS):
                pause_s = chance.choice((0.0, 0.05, 0.3))

                async def rest(pause_s: float = pause_s) -> None:
                    await trio.sleep(pause_s * chance.random())

                stream = Stream(begin, rest)
                assert await run(cluster, "COPY t (id) FROM STDIN", stream) == ROWS
            nursery.cancel_scope.cancel()

    on_nodes(body)
    assert min(done.values()) > 2, done


def failed(then: Callable[[Cluster], Awaitable[object]]) -> SqlError:
    """Return the error of a COPY whose last row violates a constraint."""
    found: list[SqlError] = []

    async def body(cluster: Cluster) -> None:
        await run(cluster, f"CREATE TABLE t (id BIGINT PRIMARY KEY CHECK (id < {ROWS - 1}))")
        with pytest.raises(SqlError) as caught:
            await run(cluster, "COPY t (id) FROM STDIN", Stream(0, lambda: then(cluster)))
        found.append(caught.value)

    on_nodes(body)
    return found[0]


def test_a_row_that_is_not_taken_is_told_of_however_long_the_rows_took() -> None:
    async def change_the_catalogue(cluster: Cluster) -> None:
        """Change the catalogue, so that the lease on the statement's version expires."""
        await run(cluster, "CREATE TABLE IF NOT EXISTS other (id BIGINT PRIMARY KEY)")
        await trio.sleep(5)

    error = failed(change_the_catalogue)
    assert isinstance(error, CheckViolationError)
    assert error.detail is not None
    assert f"Row {ROWS} " in error.detail


def test_what_was_in_the_way_is_told() -> None:
    async def refuse(_: Cluster) -> None:
        raise TransactionRetryError("the ranges were tired")

    error = failed(refuse)
    assert isinstance(error, SerializationError)
    assert error.message == 'could not serialize access: rows of "t" were changed by another transaction'
    assert error.detail == "the ranges were tired."
