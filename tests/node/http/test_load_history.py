"""The load of the last hours: how a node keeps it, and how `system.node_history` collects it."""

import itertools

import pytest

from dsdb.env import Address
from dsdb.node.http.history import OLD_MAX, OLD_STEP_S, RECENT_MAX, STEP_S, LoadHistory, Reading
from dsdb.session.statement_outcomes import BOUNDS_S
from tests.node.hosts import Host, Hosts, simulate
from tests.session.postgres_client import Client, query


class BusyNode:
    """A clock, and counters that rise with it: three statements a second, of which one is slower than all bounds."""

    seconds = 0

    def now(self) -> float:
        return self.seconds

    def wall_ms(self) -> int:
        return self.seconds * 1000

    def read(self) -> Reading:
        latencies = (2 * self.seconds, *[0] * (len(BOUNDS_S) - 1), self.seconds)
        return Reading(latencies, self.seconds, 4 * self.seconds, self.seconds / 2, 900 if self.seconds % 600 == 50 else 100, None)


def test_old_samples_are_merged_without_loss_and_then_dropped() -> None:
    node = BusyNode()
    history = LoadHistory(1, node, node.read)
    while node.seconds < 13 * 3600:
        node.seconds += int(STEP_S)
        history.take_sample()
    node.seconds += 3
    samples = history.samples()
    assert [sample.seconds for sample in samples] == [*[OLD_STEP_S] * OLD_MAX, *[STEP_S] * RECENT_MAX, 3]
    assert sum(sample.seconds for sample in samples) == 12 * 3600 + 3
    assert all(later.ended_us - earlier.ended_us == later.seconds * 1e6 for earlier, later in itertools.pairwise(samples))
    for sample in samples:
        assert sample.latencies == ((0, BOUNDS_S[0] * 1000, 2 * sample.seconds), (BOUNDS_S[-1] * 1000, None, sample.seconds))
        assert (sample.conflicts, sample.restarts, sample.processor_s) == (sample.seconds, 4 * sample.seconds, sample.seconds / 2)
    assert [sample.memory_bytes for sample in samples[:6]] == [900, 100, 100, 100, 100, 900]


@pytest.mark.long
def test_any_node_shows_the_history_of_all_and_names_those_that_do_not_answer() -> None:
    async def body(hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        second = await hosts.start(Host("b", Address("10.0.0.2", 7432)), first)
        network = hosts.network.host("client")
        root, ann = Client(await network.connect(first.address)), Client(await network.connect(second.address))
        await root.open(user="root")
        await root.ask(query("CREATE ROLE ann LOGIN; CREATE TABLE t (id INT PRIMARY KEY); GRANT ALL ON t TO ann; INSERT INTO t VALUES (1)"))
        await root.ask(query("BEGIN"))
        await root.ask(query("SELECT id FROM t WHERE id = 1 FOR UPDATE"))
        await ann.open(user="ann")
        assert "E 55P03" in await ann.ask(query("SELECT id FROM t WHERE id = 1 FOR UPDATE NOWAIT"))
        await root.ask(query("SELECT pg_sleep(11); ROLLBACK"))

        summed = "SELECT node_id, sum(statements), sum(conflicts), count(*) > 1 FROM system.node_history GROUP BY 1 ORDER BY 1"
        assert (await ann.ask(query(summed)))[1:3] == ["D 1 4 0 t", "D 2 1 1 t"]
        examples = "SELECT example FROM system.statement_statistics WHERE user_name = 'root' AND example IS NOT NULL"
        assert (await root.ask(query(examples)))[1] == "D SELECT id FROM t WHERE id = 1 FOR UPDATE"
        assert (await ann.ask(query(examples)))[1] == "C SELECT 0"

        hosts.kill(second)
        found, missing = await first.parts.activity.history()
        assert ({sample.node_id for sample in found}, missing) == ({1}, ["node 2 did not answer: its rows are missing"])

    simulate(body)
