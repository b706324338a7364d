"""Runs a scenario with three sessions on two simulated nodes."""

import trio

from tests.node.hosts import simulate
from tests.sim.features.advisory_sessions import open_session
from tests.sql.locks.waiting_sessions import Background, two_nodes


def scenario(body, mode="postgres"):
    """Run body(a, b, c, work) with three sessions; b is on another node than the others."""

    async def run(hosts):
        one, two = await two_nodes(hosts)
        sessions = [await open_session(host.node) for host in (two, one, two)]
        for session in sessions:
            await session.run(f"SET isolation_mode = '{mode}'")
        async with trio.open_nursery() as nursery:
            await body(*sessions, Background(nursery))

    simulate(run)


async def ended(work, pause_s=1.0):
    await trio.sleep(pause_s)
    found, work.ended = sorted(work.ended), []
    return found
