"""Slots that releases have made, and the positions that their consumers have stored, go on during and after an upgrade."""

import itertools
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio

from dsdb.cli.processes import NodeProcess
from tests.cluster.released_nodes import released_launcher, run
from tests.publishing.consumer import Connection, Consumer
from tests.publishing.resuming_consumer import ResumingConsumer
from tests.released.releases import RELEASES

FIRST_WITH_SLOTS = "96ead508"


async def replication(node: NodeProcess) -> Connection:
    """Connect, and wait until the sessions of earlier consumers have ended."""
    host, _, port = node.address.rpartition(":")
    connection = Connection(await trio.open_tcp_stream(host, int(port)))
    await connection.open(user="root", replication="database")
    while await connection.rows("SELECT slot_name FROM pg_replication_slots WHERE active"):  # noqa: ASYNC110 (no event to wait for)
        await trio.sleep(0.05)
    return connection


@pytest.mark.long
@pytest.mark.parametrize("release", [FIRST_WITH_SLOTS, RELEASES[-1]])
def test_consumers_have_no_gap_and_no_repeat(release: str, tmp_path: Path) -> None:
    launcher, ids = released_launcher(release), itertools.count(1)
    whole, nodes = Consumer({"t": ("id",)}), list[NodeProcess]()

    def write(*at: NodeProcess) -> int:
        """Return the last id."""
        for node, count in itertools.product(at, (1, 2, 300)):
            run(node, f"INSERT INTO t VALUES {', '.join([f'({(last := next(ids))})' for _ in range(count)])}")
        return last

    async def follow(node: NodeProcess) -> None:
        """Continue from the end of a transaction, as PostgreSQL's subscriber does."""
        connection = await replication(node)
        async with connection.stream:
            end = await connection.position()
            await whole.start(connection, "whole")
            await whole.until(end)
            await whole.stop()
            assert whole.copy_of("t") == sorted(await connection.rows("TABLE t"))

    async def resume(last: int, step: int) -> None:
        while len(parts.changes) < last:
            await parts.follow(min(step, last - len(parts.changes)))
        assert parts.inserted == list(range(1, last + 1))

    with ExitStack() as stack:
        for place, name in enumerate("ab"):
            nodes.append(NodeProcess(tmp_path / name, join=[node.address for node in nodes], launcher=launcher))
            stack.callback(lambda place=place: nodes[place].terminate())
            nodes[-1].start()
        run(nodes[0], "CREATE TABLE t (id INT PRIMARY KEY)")
        run(nodes[0], "CREATE PUBLICATION p FOR TABLE t")
        run(nodes[0], "SELECT pg_create_logical_replication_slot(name, 'pgoutput') FROM unnest('{whole,parts}'::text[]) AS name")
        parts = ResumingConsumer(lambda: replication(nodes[1]), "parts", "p")
        write(nodes[0])
        trio.run(follow, nodes[0])
        last = write(nodes[1])

        async def follow_into_the_next() -> None:
            await parts.follow(303 + 1)
            # A node of 0.4 gives all changes of a transaction one position, so its consumers can only continue after a whole one.
            parts.stored = parts.committed
            parts.changes.pop()

        trio.run(follow_into_the_next)
        for places in ([1], [0]) if release == RELEASES[-1] else ([1, 0],):
            for place in places:
                nodes[place].terminate()
                nodes[place] = NodeProcess(nodes[place].store, listen=nodes[place].address)
            with ThreadPoolExecutor() as threads:
                list(threads.map(NodeProcess.start, [nodes[place] for place in places]))
            trio.run(resume, last, 170)
            for node in nodes:
                last = write(*nodes)
                trio.run(follow, node)
        trio.run(resume, last, 700)
