"""Beside other sessions, a large commit reaches the log in small commands."""

import random

import pytest

from dsdb.env import Address
from dsdb.env.traffic import ForegroundReport
from dsdb.storage.engine.port import Family
from dsdb.storage.keys import index_prefix
from tests.node.hosts import Host, Hosts, simulate


@pytest.mark.parametrize("has_company", [True, False])
def test_a_large_commit_is_divided_only_beside_other_sessions(has_company: bool) -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        rows = {index_prefix(1, 50, 1) + bytes([number]): bytes(4) + random.Random(number).randbytes(12_000) for number in range(250)}
        txn = host.parts.transactions.begin()
        for key, value in rows.items():
            txn.put(key, value)
        host.parts.tasks.traffic.hear(9, ForegroundReport(True, 25, is_alone=not has_company))
        await txn.commit()
        largest = max(len(entry) for _, entries in host.engine.scan(Family.RAFT, b"", b"\xff") for entry in entries)
        assert (largest < 300_000) == has_company
        assert await host.parts.transactions.begin().get(list(rows)) == list(rows.values())

    simulate(body)
