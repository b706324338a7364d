"""A consistency check finds the large values that a collection has overlooked."""

import pytest
import trio

from dsdb.env import Address
from dsdb.jobs.garbage_collection import INTERVAL_S
from dsdb.kv.requests import CollectGarbageRequest
from dsdb.node.node import Node
from dsdb.sql.session.state.session_state import SessionState
from dsdb.store.requests import removals
from tests.checkers.large_values import stored_names
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.nodes.clients.node_clients import execute


async def with_a_deleted_value(hosts: Hosts) -> tuple[Host, Node]:
    """Start a node whose last range has two large values, and too few writes to be collected."""
    host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
    assert host.node is not None
    for statement in (
        "SET CLUSTER SETTING version_age = '10s'",
        "CREATE TABLE t (id int PRIMARY KEY, body text)",
        "INSERT INTO t VALUES (1, repeat('a', 5000)), (2, repeat('b', 5000))",
        "DELETE FROM t WHERE id = 2",
    ):
        await execute(host.node, statement)
    await trio.sleep(3 * INTERVAL_S)
    assert len(stored_names(host.engine)) == 2
    return host, host.node


def test_a_check_reports_orphans_and_has_them_collected(monkeypatch: pytest.MonkeyPatch) -> None:
    async def notices(node: Node) -> list[str]:
        assert node.parts is not None
        (statement,) = node.parts.executor.prepare("SHOW CONSISTENCY")
        result = await node.parts.executor.run(SessionState(), statement, [])
        assert not result.rows
        return [notice.message for notice in result.notices]

    async def body(hosts: Hosts) -> None:
        host, node = await with_a_deleted_value(hosts)
        assert not await notices(node), "historical reads still need the value"
        range_id = host.parts.store.descriptors()[-1].range_id
        with monkeypatch.context() as patch:
            patch.setattr(removals, "find_orphans", lambda *_: ())
            await host.parts.store.serve(CollectGarbageRequest(range_id, await host.parts.oracle.fresh()))
        (notice,) = await notices(node)
        assert notice.startswith(f"range {range_id}: orphaned large values await garbage collection: 1, with ")
        await trio.sleep(4 * INTERVAL_S)
        assert not await notices(node)
        assert await execute(node, "SELECT body FROM t") == [("a" * 5000,)]

    simulate(body)
