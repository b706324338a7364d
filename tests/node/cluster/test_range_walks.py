"""Statements that go through a table range by range see each row once, while ranges merge."""

from typing import Any

import msgspec
import pytest
import trio

from dsdb.env import Address
from dsdb.jobs import VersionHolds
from dsdb.kv.requests import CollectGarbageRequest, DescribeReply, Reply
from dsdb.node.node import Node
from dsdb.sql.ddl.tables.online import index_correction, table_work
from dsdb.sql.execute.writes.foreign_keys import check_parents
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.keys import EVERYTHING
from dsdb.storage.timestamp import Timestamp
from tests.coordinator.range_listings import index
from tests.node.hosts import Host, Hosts, simulate, until
from tests.sim.nodes.clients.node_clients import execute


async def with_three_ranges(hosts: Hosts) -> tuple[Host, Node]:
    host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
    assert host.node is not None
    await execute(host.node, "CREATE TABLE t (k int PRIMARY KEY, v int)")
    await execute(host.node, "INSERT INTO t SELECT i, i FROM generate_series(1, 3000) s(i)")
    await execute(host.node, "ALTER TABLE t SPLIT AT VALUES (1001), (2001)")
    return host, host.node


def test_a_merge_while_ranges_are_listed_repeats_no_row(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        host, node = await with_three_ranges(hosts)
        middle, send, merges = (await index(host))[-2], host.parts.router.send, list[bool]()

        async def is_merged() -> bool:
            return all(desc.end_key != middle.end_key for desc in await index(host))

        async def merge_after_reply(*arguments: Any, **options: Any) -> Reply:
            reply = await send(*arguments, **options)
            if isinstance(reply, DescribeReply) and reply.descriptor.range_id == middle.range_id and not merges:
                merges.append(True)
                await execute(node, "ALTER TABLE t UNSPLIT ALL")
                await until(is_merged)
            return reply

        monkeypatch.setattr(host.parts.router, "send", merge_after_reply)
        executor, session = host.parts.executor, SessionState()
        for statement in executor.prepare("BEGIN; CREATE UNIQUE INDEX ON t (v); COMMIT"):
            await executor.run(session, statement, [])
        assert merges

    simulate(body)


def test_a_replica_that_lags_behind_a_merge_is_not_asked_forever(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        host, _ = await with_three_ranges(hosts)
        *_, left, right = await index(host)
        router, tries = host.parts.router, iter(range(1, 100))
        lookup = router.lookup

        async def limited(key: bytes) -> Any:
            assert next(tries, 0), "the loop has no checkpoint, so no timeout would end it"
            return await lookup(key)

        # A node has this cache if it reads the meta entries before its own replica has applied the merge.
        router.cache.update(msgspec.structs.replace(left, end_key=right.end_key, generation=max(left.generation, right.generation) + 1))
        monkeypatch.setattr(router, "lookup", limited)
        *_, before, last = await host.parts.cluster.ranges(EVERYTHING)
        assert (before.end_key, last.start_key, last.end_key) == (left.start_key, left.start_key, right.end_key)

    simulate(body)


def test_the_validation_of_a_foreign_key_outlasts_old_versions(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        host, node = await with_three_ranges(hosts)
        last, thresholds = (await index(host))[-1], list[int]()

        async def collect_first(*arguments: Any) -> None:
            if not thresholds:
                thresholds.append(now := await host.parts.transactions.begin().read_timestamp())
                await trio.sleep(10)
                await host.parts.router.send(last.start_key, lambda desc: CollectGarbageRequest(desc.range_id, now))
            await check_parents(*arguments)

        monkeypatch.setattr(table_work, "check_parents", collect_first)
        await execute(node, "ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES t")
        assert thresholds

    simulate(body)


def test_a_schema_change_holds_the_versions_that_it_compares(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(hosts: Hosts) -> None:
        host, node = await with_three_ranges(hosts)
        parts, sums, last = host.parts, index_correction._Correction._sums, (await index(host))[-1]

        async def threshold() -> Timestamp:
            await trio.sleep(10)
            holds = VersionHolds(parts.transactions.begin, parts.activity.oldest_reads, age_s=5)
            return await holds.threshold(await parts.oracle.fresh())

        async def slow_sums(*arguments: Any, **options: Any) -> Any:
            ts = await threshold()
            await parts.router.send(last.start_key, lambda desc: CollectGarbageRequest(desc.range_id, ts))
            return await sums(*arguments, **options)

        monkeypatch.setattr(index_correction._Correction, "_sums", slow_sums)
        await execute(node, "CREATE INDEX CONCURRENTLY ON t (v)")
        assert await parts.oracle.fresh() < await threshold()

    simulate(body)
