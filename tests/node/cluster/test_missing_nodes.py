"""Statements that retry outside of the router also name the nodes that a range lacks for its quorum."""

import logging

import pytest
import trio

from dsdb.coordinator.coordinator import Coordinator
from dsdb.coordinator.moves import ChangeReplicas
from dsdb.env import Address
from dsdb.kv.errors import KvError
from dsdb.kv.ids import NodeId, StoreId
from dsdb.node.cluster.joining import CATALOG_RENEW, CatalogRenewRequest
from dsdb.rpc import RpcError
from dsdb.sql.catalog.catalog import SchemaBarrier
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.errors import NODES_DOWN_HINT, CannotConnectNowError, UnknownOutcomeError
from dsdb.sql.sequences.issuer import SequenceIssuer
from dsdb.storage.timestamp import MAX_TIMESTAMP
from tests.node.hosts import Host, Hosts, has_replicas, simulate, until
from tests.sim.mutants.planting import check_guard, undo, undoes_a_fix
from tests.sim.nodes.clients.sql_clients import Session


@pytest.mark.long
def test_scans_and_steering_name_the_nodes_that_are_down() -> None:
    async def fails(session: Session, text: str) -> None:
        with pytest.raises(CannotConnectNowError, match=r"are unreachable: nodes 2, 3$") as caught:
            await session.run(text)
        assert caught.value.hint == NODES_DOWN_HINT

    async def body(hosts: Hosts) -> None:
        one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
        others = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
        await until(lambda: has_replicas(one, {1, 2, 3}))
        assert one.node is not None
        scan, steering = Session(one.node), Session(one.node)
        await scan.run("CREATE TABLE t (n INT PRIMARY KEY)")
        # The transaction has its timestamp, so only the table's range can fail it.
        await scan.run("BEGIN")
        await scan.run("SELECT * FROM t WHERE n = 1")
        for host in others:
            hosts.kill(host)
        async with trio.open_nursery() as nursery:
            await trio.sleep(2)
            nursery.start_soon(fails, scan, "SELECT count(*) FROM t")
            nursery.start_soon(fails, steering, "ALTER NODE 3 SET STATE draining")

    simulate(body)


def test_a_node_declines_to_renew_its_catalogue_without_a_quorum(caplog: pytest.LogCaptureFixture) -> None:
    async def unreachable(*_: object) -> None:
        raise CannotConnectNowError("the catalogue cannot be reached")

    async def body(hosts: Hosts) -> None:
        one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
        two = await hosts.start(Host("h2", Address("10.0.0.2", 7432)), one)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(one.parts.leases, "_learn", unreachable)
            with pytest.raises(RpcError, match="the catalogue cannot be reached"):
                await two.parts.peers.call(NodeId(1), CATALOG_RENEW, CatalogRenewRequest(1000))

    simulate(body)
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.ERROR] == []


@pytest.mark.long
def test_scatter_names_the_new_node_that_it_waits_for() -> None:
    async def body(hosts: Hosts) -> None:
        one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
        _, three = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
        await until(lambda: has_replicas(one, {1, 2, 3}))
        assert three.node is not None
        session, executor = Session(three.node), three.parts.executor
        await session.run("CREATE TABLE t (n INT PRIMARY KEY)")
        await session.run("ALTER TABLE t SPLIT AT VALUES (1), (2), (3)")
        await trio.sleep(10)
        await hosts.start(Host("h4", Address("10.0.0.4", 7432)), one)
        await trio.sleep(1)
        result = await executor.run(session.state, executor.prepare("ALTER TABLE t SCATTER")[0], [])
        assert result.rows == [(0, 4)]
        assert str(result.notices[0]).startswith("node 4 has just started or recovered, and gets replicas in about ")

    simulate(body)


async def last_of_three(hosts: Hosts, since_s: float = 2) -> Host:
    """Start three nodes, and kill all but the first."""
    one = await hosts.start(Host("h1", Address("10.0.0.1", 7432)))
    others = [await hosts.start(Host(f"h{number}", Address(f"10.0.0.{number}", 7432)), one) for number in (2, 3)]
    await until(lambda: has_replicas(one, {1, 2, 3}))
    await Session(one.node).run("CREATE SEQUENCE s")
    for host in others:
        hosts.kill(host)
    await trio.sleep(since_s)
    return one


def test_a_wait_for_a_schema_change_without_an_oracle_gives_57p03() -> None:
    async def body(hosts: Hosts) -> None:
        leases = (await last_of_three(hosts)).parts.leases
        leases._use_edition(leases._current.with_barriers([SchemaBarrier(100, b"owner", MAX_TIMESTAMP)]))
        with pytest.raises(CannotConnectNowError):
            await leases.wait_unbarred(100)

    simulate(body)


def test_a_move_that_does_not_reach_its_range_is_given_up_soon() -> None:
    """Other ranges wait for the stores of a move."""

    async def body(hosts: Hosts) -> None:
        parts = (await last_of_three(hosts)).parts
        desc = parts.store.descriptors()[-1]
        with trio.fail_after(15), pytest.raises(KvError):
            await parts.coordinator._send(ChangeReplicas(desc=desc, leaseholder=StoreId(1), remove=(StoreId(3),), reason="dead"))

    simulate(body)


def test_calls_for_one_sequence_do_not_take_turns_to_wait_for_a_lost_quorum() -> None:
    async def call(session: Session, function: str) -> None:
        with pytest.raises((CannotConnectNowError, UnknownOutcomeError)):
            await session.run(f"SELECT {function}")

    async def body(hosts: Hosts) -> None:
        one = await last_of_three(hosts, since_s=0)
        with trio.fail_after(15):
            async with trio.open_nursery() as nursery:
                for function in ("setval('s', 1)", "setval('s', 2)", "setval('s', 3)", "nextval('s')"):
                    nursery.start_soon(call, Session(one.node), function)

    simulate(body)


@undoes_a_fix
def test_planted_a_wait_for_a_schema_change_without_an_oracle_gives_an_internal_error() -> None:
    plant = undo(CatalogLeases.wait_unbarred, "retried(partial(self._has_lapsed, barrier))", "self._has_lapsed(barrier)")
    check_guard(plant, test_a_wait_for_a_schema_change_without_an_oracle_gives_57p03)


@undoes_a_fix
def test_planted_a_move_that_does_not_reach_its_range_holds_up_repairs() -> None:
    plant = undo(Coordinator._send, "lambda _: request)", "lambda _: request, deadline_s=MOVE_TIMEOUT_S)")
    check_guard(plant, test_a_move_that_does_not_reach_its_range_is_given_up_soon)


@undoes_a_fix
def test_planted_nextval_queues_behind_transactions_without_a_quorum() -> None:
    plant = undo(SequenceIssuer._alone.__wrapped__, "if needs_lease and", "if False and")
    check_guard(plant, test_calls_for_one_sequence_do_not_take_turns_to_wait_for_a_lost_quorum)
