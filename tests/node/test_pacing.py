"""The reports that the pacers of all nodes get about one gateway's statements."""

import trio

from dsdb.env.pacer import SHARE_FIRST, SHARE_MIN
from tests.node.hosts import Hosts, simulate
from tests.sim.advisory_sessions import open_session
from tests.sql.locks.test_advisory_locks import Background, two_nodes


def test_all_nodes_yield_to_the_traffic_of_one_except_for_work_that_it_waits_for() -> None:
    async def body(hosts: Hosts) -> None:
        one, two = await two_nodes(hosts)
        client, waiter, holder = [await open_session(host.node) for host in (one, one, two)]
        pacer = two.parts.tasks.pacer

        async def send(text: str, seconds: float) -> None:
            until = trio.current_time() + seconds
            while trio.current_time() < until:
                await client.run(text)
                await trio.sleep(0.02)

        await trio.sleep(1)
        assert pacer.share == 1
        await send("SELECT 1", 2)
        assert pacer.share == SHARE_FIRST
        async with trio.open_nursery() as nursery:
            nursery.start_soon(pacer.rest, pacer.now() - 60)
            await send("SELECT pg_sleep(0.01)", 1)
            assert pacer.share == SHARE_MIN
        assert pacer.share == 1

        async with trio.open_nursery() as nursery:
            work = Background(nursery)
            nursery.start_soon(send, "SELECT 1", 5)
            for lock in ("UPDATE t SET n = 1 WHERE id = 1", "LOCK t IN SHARE MODE"):
                await holder.all(f"BEGIN; {lock}")
                await trio.sleep(0.6)
                [attempt] = [info.attempt for info in two.parts.sessions.open_transactions(0)]
                assert pacer.pause_s(1.0, holder=attempt) > 0
                await work.start("waiter", waiter, "UPDATE t SET n = 2 WHERE id = 1", pause_s=0.8)
                assert pacer.pause_s(1.0, holder=attempt) == 0
                assert pacer.pause_s(1.0) > 0
                assert await work.after(holder, "COMMIT") == [("waiter", "ok")]

    simulate(body)
