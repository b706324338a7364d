"""Runs a test of a job on one simulated node, and statements at that node."""

from collections.abc import Awaitable, Callable
from typing import Any

from dsdb.env import Address
from dsdb.sql.session.state.session_state import SessionState
from tests.node.hosts import Host, Hosts, simulate
from tests.sim.nodes.clients.node_clients import all_rows


async def run(host: Host, text: str, session: SessionState | None = None) -> list[tuple[Any, ...]]:
    executor, rows = host.parts.executor, []
    for statement in executor.prepare(text):
        rows = await all_rows(await executor.run(session or SessionState(), statement, []))
    return rows


def on_one_node(test: Callable[[Host], Awaitable[None]]) -> Callable[[], None]:
    async def body(hosts: Hosts) -> None:
        await test(await hosts.start(Host("a", Address("10.0.0.1", 7432))))

    def in_simulation() -> None:
        simulate(body)

    return in_simulation
