"""Puts the gateway, the oracle and the leaseholder of `three_ranges` on three different nodes."""

from collections import Counter
from collections.abc import Awaitable, Callable

import pytest
import trio

from bench.scale_out.counts import counting
from dsdb.kv.requests import TransferLeaseRequest
from dsdb.storage.keys import KEY_MIN
from dsdb.txn.limits import TxnLimits
from tests.txn.rival_writes import A, B, C, change
from tests.txn.three_ranges import Cluster, on_nodes

GATEWAY, ORACLE, LEASEHOLDER = range(3)
Counts = Callable[[], Counter[str]]


async def move(cluster: Cluster, keys: list[bytes], host: int) -> None:
    parts = cluster.of(cluster.hosts[host])
    for key in keys:
        await parts.router.send(key, lambda desc: TransferLeaseRequest(desc.range_id, parts.identity.store_id))
        await trio.sleep(0.3)
    for number in range(3):
        await cluster.begin(number).get([A, B, C])


def placed(body: Callable[[Cluster, Counts], Awaitable[None]]) -> None:
    """Run a test in which gateway, oracle and the leaseholder of all rows are three nodes."""

    async def run(cluster: Cluster) -> None:
        await cluster.wait_balanced()
        patch.setattr("dsdb.coordinator.coordinator.steps", lambda *_, **__: iter(()))
        for host in cluster.hosts:
            cluster.of(host).transactions.limits = TxnLimits()
        await change(cluster, [A, B, C], b"old")
        await move(cluster, [KEY_MIN], ORACLE)
        await move(cluster, [A, B, C], LEASEHOLDER)
        await body(cluster, counts)
        await cluster.is_clean(5)

    with counting() as counts, pytest.MonkeyPatch.context() as patch:
        on_nodes(run)
