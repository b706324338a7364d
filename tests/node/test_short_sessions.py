"""Sessions that have ended leave nothing behind, whatever state they had and however they ended."""

import gc
from collections import Counter

import pytest
import trio

from bench.plateau.census import census
from dsdb.env import Address
from dsdb.sql.resources.sized_cache import USES_MAX
from tests.node.hosts import Host, Hosts, simulate
from tests.node.protocol_clients import connect, values
from tests.session.postgres_client import query

SESSIONS = (
    "SELECT n FROM t WHERE id = 1",
    "SET application_name = 'client {number}'",
    "PREPARE lookup (int) AS SELECT n FROM t WHERE id = $1; EXECUTE lookup (1)",
    "BEGIN; DECLARE entries CURSOR FOR SELECT n FROM t; FETCH 1 FROM entries",
    "BEGIN; UPDATE t SET n = 2 WHERE id = 1",
    "BEGIN; LOCK t",
    "LISTEN channel_{number}",
    "SELECT pg_advisory_lock({number})",
    "SELECT * FROM missing",
    "SET statement_timeout = '1min'; SET idle_session_timeout = '1h'",
)
VARIANTS = 10
WARM_ROUNDS, ROUNDS = VARIANTS * (USES_MAX + 1), 60
"""The cache of plans notes each text once more when it has become frequent."""
TERMINATE = b"X\0\0\0\4"
BOUNDED = ("dsdb.raft.", "dsdb.storage.", "StateMachine", "TimestampCache", "LoadHistory", "LoopLag", "StatementOutcomes")
"""The stored data, and records of recent work that still fill at the end of this test."""


@pytest.mark.long
def test_hundreds_of_short_sessions_add_no_objects() -> None:
    async def body(hosts: Hosts) -> None:
        host = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        owner, _ = await connect(hosts, host)
        await values(owner, "CREATE TABLE t (id int PRIMARY KEY, n int)", "INSERT INTO t VALUES (1, 1), (2, 2)")

        async def counts_after(rounds: range) -> Counter[str]:
            for number in rounds:
                for text in SESSIONS:
                    client, _ = await connect(hosts, host)
                    await client.ask(query(text.format(number=number % VARIANTS)))
                    if number % 2:
                        await client.stream.send_all(TERMINATE)
                    await client.stream.aclose()
            await trio.sleep(30)
            gc.collect()
            return Counter({name: count for name, count in census().items() if "dsdb." in name and not any(map(name.count, BOUNDED))})

        before = await counts_after(range(WARM_ROUNDS))
        grown = await counts_after(range(ROUNDS)) - before
        leaks = {name: count for name, count in grown.items() if count >= ROUNDS // 2}
        assert not leaks, str(leaks)

    simulate(body)
