"""A row that a transaction takes from its memory is as current, and as well validated, as one from a range."""

import math

import pytest

from dsdb.sql.ports.transactions import TransactionRetryError
from dsdb.storage.keys import Span, key_after
from dsdb.storage.timestamp import Timestamp
from dsdb.txn.isolation.known_rows import BYTES_MAX, ENTRY_BYTES, KEYS_MAX, VALUE_BYTES_MAX, KnownRows
from tests.txn.rival_writes import READ_COMMITTED, SERIALIZABLE, UNUSED, A, B, C, change, commits, fresh
from tests.txn.three_ranges import Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)


async def a_known_row_enters_the_read_set_when_it_is_used(cluster: Cluster) -> None:
    for is_used in (False, True):
        async with fresh(cluster, SERIALIZABLE) as txn:
            with txn.unrecorded():
                await txn.get([A])
            assert not txn.has_read([A])
            if is_used:
                await txn.get([A])
            await change(cluster, [A])
            txn.put(B, b"own")
            assert await commits(cluster, txn) is not is_used


async def a_row_without_a_condition_stays_behind_when_the_timestamp_moves(cluster: Cluster) -> None:
    async with fresh(cluster, SERIALIZABLE) as txn:
        with txn.unrecorded():
            await txn.get([A])
        await change(cluster, [A])
        await txn.advance()
        assert await txn.get([A]) == [b"other"]


async def a_lock_among_unrecorded_reads_refreshes_the_recorded_ones(cluster: Cluster) -> None:
    async with fresh(cluster, SERIALIZABLE) as txn:
        await txn.get([A])
        await change(cluster, [A, B])
        with txn.unrecorded(), pytest.raises(TransactionRetryError):
            await txn.get_locked([B])


async def a_flush_among_unrecorded_reads_outdates_all_known_rows(cluster: Cluster) -> None:
    async with fresh(cluster, SERIALIZABLE) as txn:
        await txn.get([A])
        txn.put(A, b"own")
        with txn.unrecorded():
            await txn.flush()
        assert await txn.get([A]) == [b"own"]


async def an_older_read_does_not_pass_for_a_locked_one(cluster: Cluster) -> None:
    async with fresh(cluster, READ_COMMITTED) as txn:
        await txn.read_timestamp()
        await change(cluster, [A])
        with txn.nested_statement():
            await txn.get_locked([A])
        assert await txn.get([A]) == [b"old"]
        txn.begin_statement()
        assert await txn.get_locked([A]) == [(True, b"other")]


async def a_key_and_the_span_around_it_keep_their_own_lows(cluster: Cluster) -> None:
    for changed in (A, B, C):
        async with fresh(cluster, READ_COMMITTED) as txn:
            with txn.checked():
                await txn.get([B])
            await change(cluster, [changed])
            with txn.checked():
                await txn.scan(Span(A, key_after(C)))
            txn.put(UNUSED, b"own")
            await txn.flush()
            assert await commits(cluster, txn) is (changed != B)


async def a_pure_query_reuses_its_rows_and_leaves_none_to_the_next(cluster: Cluster) -> None:
    async with fresh(cluster, READ_COMMITTED) as txn:
        await txn.read_timestamp()
        txn.latch_until = math.inf
        assert await txn.get([A]) == await txn.get([A]) == await txn.get([B]) == [b"old"]
        assert (txn.has_read([A]), txn.has_read([B])) == (True, False)
        txn.end_latching()
        await change(cluster, [A, B])
        txn.begin_statement()
        assert await txn.get([A, B]) == [b"other", b"other"]


def test_known_rows_and_conditions_on_whole_nodes() -> None:
    async def run(cluster: Cluster) -> None:
        await a_known_row_enters_the_read_set_when_it_is_used(cluster)
        await a_row_without_a_condition_stays_behind_when_the_timestamp_moves(cluster)
        await a_lock_among_unrecorded_reads_refreshes_the_recorded_ones(cluster)
        await a_flush_among_unrecorded_reads_outdates_all_known_rows(cluster)
        await an_older_read_does_not_pass_for_a_locked_one(cluster)
        await a_key_and_the_span_around_it_keep_their_own_lows(cluster)
        await a_pure_query_reuses_its_rows_and_leaves_none_to_the_next(cluster)

    on_nodes(run)


@pytest.mark.parametrize(("count", "size"), [(KEYS_MAX + 1, 1), (1, VALUE_BYTES_MAX + 1)])
def test_a_read_that_is_too_large_to_keep_removes_the_earlier_row(count: int, size: int) -> None:
    known, keys = KnownRows(), [b"%d" % number for number in range(count)]
    known.add(keys[:1], [b"old"], None, Timestamp(5))
    known.add(keys, [bytes(size)] * count, None, Timestamp(5))
    assert not known.rows


def test_the_known_rows_are_limited() -> None:
    known, rows_max = KnownRows(), BYTES_MAX // ENTRY_BYTES + 1
    for number in range(2 * rows_max):
        known.add([b"%d" % number], [None], None, None)
        assert 0 < len(known.rows) <= rows_max
