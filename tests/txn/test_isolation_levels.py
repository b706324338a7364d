"""READ COMMITTED, REPEATABLE READ and existence checks on whole nodes: what each reads, and what fails its commit (rules 36 to 38)."""

import pytest

from dsdb.kv.ids import RangeId
from dsdb.kv.requests import SplitRequest
from dsdb.sql.errors import InvalidTransactionStateError
from dsdb.sql.ports.transactions import ConcurrentUpdateError, Isolation, LockStrength, StatementRetryError, TransactionRetryError
from dsdb.storage.keys import Span
from dsdb.txn.isolation import read_set
from tests.txn.rival_writes import (
    ABSENT,
    NEAR_A,
    READ_COMMITTED,
    REPEATABLE_READ,
    SERIALIZABLE,
    UNUSED,
    A,
    B,
    C,
    change,
    commits,
    fresh,
    lose_locks,
)
from tests.txn.three_ranges import ROWS, Cluster, duckdb_in_the_loop, on_nodes  # noqa: F401 (a fixture)

WEAK = (REPEATABLE_READ, READ_COMMITTED)
AROUND_ABSENT = Span(ABSENT, ROWS[4])


async def snapshots(cluster: Cluster) -> None:
    for level in Isolation:
        async with fresh(cluster, level) as txn:
            assert await txn.get([A]) == [b"old"]
            await change(cluster, [A, B])
            assert await txn.get([B]) == [b"old"]
            txn.begin_statement()
            assert await txn.get([A, B]) == [b"other" if level is READ_COMMITTED else b"old"] * 2
            with txn.checked():
                assert await txn.get([B]) == [b"old" if level is SERIALIZABLE else b"other"]
            txn.put(C, b"mine")
            assert await commits(cluster, txn) == (level is not SERIALIZABLE)
            with pytest.raises(InvalidTransactionStateError):
                txn.set_isolation(READ_COMMITTED if level is SERIALIZABLE else SERIALIZABLE)


async def lost_updates(cluster: Cluster) -> None:
    """A written key is checked from the timestamp of its own statement, whichever way the transaction commits."""
    for level in WEAK:
        for others in ([NEAR_A], [B], ROWS[4:24]):
            for changed in (A, UNUSED, C):
                async with fresh(cluster, level) as txn:
                    await txn.get([A])
                    txn.put(A, b"mine")
                    await change(cluster, [changed])
                    txn.begin_statement()
                    await txn.get([C])
                    for key in [*others, C] if changed == C else others:
                        txn.put(key, b"mine")
                    try:
                        if txn.is_full:
                            await txn.flush()
                        is_committed = await commits(cluster, txn)
                    except TransactionRetryError:
                        is_committed = False
                    assert is_committed == (changed != A and (changed != C or level is READ_COMMITTED)), (level, others, changed)


async def nested_statements(cluster: Cluster) -> None:
    for outer_writes in (A, C):
        async with fresh(cluster, READ_COMMITTED) as txn:
            assert await txn.get([A]) == [b"old"]
            await change(cluster, [A, NEAR_A, B])
            with txn.nested_statement():
                assert await txn.get([A, B]) == [b"other"] * 2
                txn.put(B, b"mine")
            assert await txn.get([NEAR_A, B]) == [b"old", b"mine"]
            txn.put(outer_writes, b"mine")
            assert await commits(cluster, txn) == (outer_writes == C)


async def locked_reads(cluster: Cluster) -> None:
    async with fresh(cluster, REPEATABLE_READ) as txn:
        await txn.get([B])
        await change(cluster, [A])
        with pytest.raises(ConcurrentUpdateError):
            await txn.get_locked([A])
    async with fresh(cluster, READ_COMMITTED) as txn:
        await txn.get([C])
        txn.begin_statement()
        await txn.get([B])
        await change(cluster, [A, C])
        assert await txn.get_locked([A]) == [(True, b"other")]
        mark = txn.savepoint()
        txn.put(B, b"stale")
        await change(cluster, [B, C])
        with pytest.raises(StatementRetryError):
            await txn.get_locked([C])
        txn.rollback_to(mark)
        txn.begin_statement()
        assert await txn.get_locked([B, C]) == [(True, b"other")] * 2
        txn.put(B, b"mine")
        assert await commits(cluster, txn)
    for level in WEAK:
        async with fresh(cluster, level) as txn:
            await txn.get_locked([A])
            await lose_locks(txn)
            await change(cluster, [A])
            txn.begin_statement()
            await txn.get([B])
            txn.put(B, b"mine")
            assert not await commits(cluster, txn)


async def checked_reads(cluster: Cluster) -> None:
    for level in WEAK:
        for is_rolled_back in (False, True):
            async with fresh(cluster, level) as txn:
                mark = txn.savepoint()
                with txn.checked():
                    assert await txn.scan(AROUND_ABSENT) == []
                await change(cluster, [ABSENT])
                if is_rolled_back:
                    txn.rollback_to(mark)
                txn.begin_statement()
                await txn.get([B])
                txn.put(B, b"mine")
                assert await commits(cluster, txn) == is_rolled_back
        async with fresh(cluster, level) as txn:
            await txn.get([B])
            await change(cluster, [A], None)
            with txn.checked():
                assert await txn.get_locked([A]) == [(True, None)]
            txn.put(A, b"mine")
            assert await commits(cluster, txn)


async def existence(cluster: Cluster) -> None:
    for level in Isolation:
        for written in ([NEAR_A], [B], [B, C]):
            for key, value in ((A, b"other"), (A, None), (ABSENT, b"other")):
                async with fresh(cluster, level) as txn:
                    assert await txn.exist([A, ABSENT]) == [True, False]
                    await change(cluster, [key], value)
                    for each in written:
                        txn.put(each, b"mine")
                    assert await commits(cluster, txn) == (key == A and value is not None), (level, written, key, value)
        async with fresh(cluster, level) as txn:
            await txn.exist([A])
            await change(cluster, [A], None)
            txn.begin_statement()
            for key in (A, B):
                txn.put(key, b"mine")
            assert not await commits(cluster, txn), "its own intent does not count"


async def key_share(cluster: Cluster) -> None:
    for level in WEAK:
        async with fresh(cluster, level) as txn:
            await txn.get([B])
            await change(cluster, [A, B])
            await change(cluster, [C], None)
            [(_, value)] = await txn.get_locked([A], strength=LockStrength.KEY_SHARE)
            assert value == (b"old" if level is REPEATABLE_READ else b"other")
            with pytest.raises(ConcurrentUpdateError if level is REPEATABLE_READ else StatementRetryError):
                await txn.get_locked([C], strength=LockStrength.KEY_SHARE)
            await lose_locks(txn)
            await change(cluster, [A])
            txn.put(NEAR_A, b"mine")
            assert await commits(cluster, txn)


async def carried_checks(cluster: Cluster) -> None:
    """A commit in one range needs no round of refreshes, unless it finds the range split."""
    counters, router = cluster.of(cluster.hosts[0]).txn_counters, cluster.of(cluster.hosts[1]).router
    for is_split in (False, True):
        async with fresh(cluster, READ_COMMITTED) as txn:
            for key in (A, NEAR_A):
                txn.begin_statement()
                await txn.get([key])
                txn.put(key, b"mine")
                if is_split and key == A:
                    await change(cluster, [A])
            refreshes = counters.refreshes
            if is_split:
                await router.send(NEAR_A, lambda desc: SplitRequest(desc.range_id, NEAR_A, RangeId(600)))
                with pytest.raises(TransactionRetryError):
                    await txn.commit()
            else:
                await txn.commit()
                assert counters.refreshes == refreshes


async def old_versions(cluster: Cluster) -> None:
    async with fresh(cluster, READ_COMMITTED) as txn:
        first = await txn.read_timestamp()
        txn.begin_statement()
        second = await txn.read_timestamp()
        assert first < second == txn.describe().read_timestamp
        txn.put(A, b"mine")
        txn.begin_statement()
        assert second < await txn.read_timestamp()
        assert txn.describe().read_timestamp == second


@pytest.mark.long
def test_each_level_reads_and_checks_what_it_promises() -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        reads = (snapshots, lost_updates, nested_statements, locked_reads, checked_reads)
        for part in (*reads, existence, key_share, old_versions, carried_checks):
            await part(cluster)

    on_nodes(body)


def test_no_update_is_lost_if_checks_are_joined(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        with monkeypatch.context() as patch:
            patch.setattr(read_set, "KEYS_MAX", 3)
            async with fresh(cluster, READ_COMMITTED) as txn:
                await txn.get_locked(ROWS[:8])
                await lose_locks(txn)
                await change(cluster, [ROWS[5]])
                txn.begin_statement()
                txn.put(B, b"mine")
                assert not await commits(cluster, txn)

    on_nodes(body)
