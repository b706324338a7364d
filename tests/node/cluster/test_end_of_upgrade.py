"""The version of the cluster rises only if every member knows it, whichever nodes have heard of that member."""

import pytest
import trio

from dsdb.node.cluster.joining import take_id
from dsdb.node.cluster.node_directory import NodeEntry
from dsdb.sql.errors import SqlError
from dsdb.storage import formats
from tests.node.hosts import Hosts, simulate
from tests.node.small_clusters import run_at, start_led_by_first


@pytest.mark.parametrize(
    ("is_known_to_two", "is_two_down", "sqlstate"),
    [(True, False, "0A000"), (True, True, "57P03"), (False, False, None)],
    ids=["another node knows an old one", "the node that knows it is down", "a join was given up"],
)
def test_a_member_that_the_gateway_has_not_heard_of_counts(is_known_to_two: bool, is_two_down: bool, sqlstate: str | None) -> None:
    async def body(hosts: Hosts) -> None:
        one, two, three = await start_led_by_first(hosts)
        await trio.sleep(5)
        number = await take_id(one.parts.transactions, "node", first=2)
        if is_known_to_two:
            two.parts.directory.merge([NodeEntry(number, number, "10.0.0.4", 7432, started_ms=1, format=formats.CLUSTER - 1)])
        if is_two_down:
            hosts.kill(two)
        found = None
        try:
            await run_at(three, f"SET CLUSTER SETTING version = {formats.CLUSTER}")
        except SqlError as error:
            found = error.sqlstate
            assert "node 4" in f"{error} {error.detail}"  # noqa: PT017
        assert found == sqlstate

    simulate(body)
