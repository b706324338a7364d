"""A large transaction that others have aborted reports that, and nothing that it has found without its writes (rule 68)."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import pytest
import trio

from dsdb.kv.lock_requests import SILENCE_S
from dsdb.sql.ports.transactions import LockStrength, RowWait, TransactionRetryError
from dsdb.store.transactions.conflicts import MergedPushes
from dsdb.txn import KvTransaction
from dsdb.txn.flushing import TRUSTED_S, FlushedWrites
from tests.seeds import long_cases
from tests.txn.three_ranges import ROWS, SPAN, Cluster, duckdb_in_the_loop, on_nodes, write  # noqa: F401 (a fixture)

DELETED, WRITTEN = ROWS[:2], ROWS[2:]


async def doomed(cluster: Cluster) -> KvTransaction:
    """Return a transaction that has lost its flushed writes, while its node was cut off.  Another one has locked the last of these rows."""
    first = cluster.begin()
    await write(first, DELETED, b"old")
    await first.commit()
    txn, gateway = cluster.begin(1), cluster.hosts[1]
    await write(txn, DELETED, None)
    await write(txn, WRITTEN, b"own")
    await txn.flush()
    for host in cluster.hosts:
        if host is not gateway:
            cluster.network.block(host.name, gateway.name)
            cluster.network.block(gateway.name, host.name)
    await trio.sleep(3 * SILENCE_S)
    other = cluster.begin()
    await other.get_locked(ROWS)
    await other.rollback()
    cluster.network.heal()
    await trio.sleep(SILENCE_S)
    await cluster.begin().get_locked(WRITTEN[-1:])
    return txn


async def insert(txn: KvTransaction, key: bytes) -> None:
    txn.insert(key, b"new")
    await txn.flush()


async def read_at_mark(txn: KvTransaction) -> None:
    with txn.reader() as reader:
        await reader.get(WRITTEN[:1])


async def read_again(txn: KvTransaction) -> None:
    with suppress(TransactionRetryError):
        await txn.get(WRITTEN[:1])
    await txn.get(WRITTEN[:1])


STEPS: dict[str, Callable[[KvTransaction], Awaitable[object]]] = {
    "get": lambda txn: txn.get(WRITTEN[:1]),
    "get again": read_again,
    "get at a mark": read_at_mark,
    "scan": lambda txn: txn.scan(SPAN),
    "exist": lambda txn: txn.exist(DELETED),
    "get_locked": lambda txn: txn.get_locked(WRITTEN[:1]),
    "skip locked": lambda txn: txn.get_locked(WRITTEN[-1:], wait=RowWait.SKIP),
    "nowait": lambda txn: txn.lock_keys({WRITTEN[-1]: LockStrength.UPDATE}, wait=RowWait.NOWAIT, timeout_s=None),
}


@pytest.mark.parametrize("step", [*list(STEPS)[:2], *long_cases(*list(STEPS)[2:])])
def test_a_step_that_depends_on_lost_writes_is_a_conflict(step: str) -> None:
    async def body(cluster: Cluster) -> None:
        txn = await doomed(cluster)
        with pytest.raises(TransactionRetryError, match="aborted this one"):
            await STEPS[step](txn)

    on_nodes(body)


@pytest.mark.parametrize("key", [DELETED[0], WRITTEN[0]], ids=["a key that it has deleted", "a key that it has inserted"])
def test_a_flush_that_is_aborted_after_its_begin_is_a_conflict(key: bytes, monkeypatch: pytest.MonkeyPatch) -> None:
    async def begun_before(_: FlushedWrites) -> None:
        pass

    async def body(cluster: Cluster) -> None:
        txn = await doomed(cluster)
        monkeypatch.setattr(FlushedWrites, "_begin", begun_before)
        with pytest.raises(TransactionRetryError, match="aborted this one"):
            await insert(txn, key)

    on_nodes(body)


def test_many_reads_share_one_confirmation(monkeypatch: pytest.MonkeyPatch) -> None:
    renew, renewals = FlushedWrites._renew_trust, []

    async def counted(flushed: FlushedWrites) -> None:
        renewals.append(trio.current_time())
        await renew(flushed)

    async def body(cluster: Cluster) -> None:
        txn = cluster.begin(1)
        await write(txn, ROWS, b"own")
        await txn.flush()
        await trio.sleep(TRUSTED_S)
        monkeypatch.setattr(FlushedWrites, "_renew_trust", counted)
        for key in ROWS:
            assert await txn.get([key]) == [b"own"]
        assert len(renewals) == 1

    on_nodes(body)


@pytest.mark.parametrize("wait", [RowWait.SKIP, RowWait.NOWAIT])
def test_a_writer_gets_its_flushed_row_although_another_has_locked_it(wait: RowWait, monkeypatch: pytest.MonkeyPatch) -> None:
    """The other one keeps the lock while it asks for the writer's record (doomed_sim, seed 99081571)."""
    push = MergedPushes.push

    async def slow_push(*arguments: Any, **options: Any) -> Any:
        await trio.sleep(1)
        return await push(*arguments, **options)

    async def body(cluster: Cluster) -> None:
        txn, other = cluster.begin(1), cluster.begin()
        await write(txn, WRITTEN, b"own")
        await txn.flush()
        monkeypatch.setattr(MergedPushes, "push", slow_push)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(other.get_locked, WRITTEN[:1])
            await trio.sleep(0.5)
            assert [is_locked for is_locked, _ in await txn.get_locked(WRITTEN[:1], wait=wait)] == [True]
            await txn.commit()

    on_nodes(body)
