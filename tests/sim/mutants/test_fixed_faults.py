"""The faults that simulations once found: each has a test that fails when its fix is undone.

A seed alone guards nothing for long, because every change of the product moves its rare event to another seed.  So a fault has either a
test that arranges its moment, or a short simulation that aims at it and tries several seeds.

Not here: a fault that an ordinary test guards.  It stands in the file of that test, marked with `undoes_a_fix`.
"""

import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any
from unittest import mock

import pytest
import trio

from dsdb.env import Address
from dsdb.kv.errors import AmbiguousResult, KvError
from dsdb.kv.ids import StoreId
from dsdb.kv.requests import CommitRequest, Write
from dsdb.node import opening
from dsdb.node.cut_off import CutOffWatch
from dsdb.sql.errors import UnknownOutcomeError
from dsdb.sql.ports.transactions import AmbiguousCommitError
from dsdb.storage.errors import StorageError
from dsdb.storage.versions import INTENT_SUFFIX
from dsdb.store import Store
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.volatile_txn_state import VolatileTxnState
from dsdb.store.state.state_machine import StateMachine
from dsdb.txn import KvTransaction
from dsdb.txn.commit.delegated import RangeRoute
from tests.node import hosts
from tests.sim.features import link_sim
from tests.sim.mutants import change_mutants, ingest_mutants, replay_mutants
from tests.sim.mutants.planting import Plant, check_guard, failure_of, undo
from tests.sim.nodes import node_merges, node_sim
from tests.sim.nodes.clients.node_clients import STATEMENT_S
from tests.sim.nodes.clients.sql_clients import Session
from tests.sim.nodes.node_faults import Faults, draw
from tests.sim.protocol import protocol_sim
from tests.sim.protocol.protocol_coordinated import EMPTYING
from tests.sim.protocol.protocol_ingest import KINDS
from tests.sim.protocol.protocol_members import Damage, Members
from tests.store import store_cluster
from tests.store.store_cluster import TABLES, key

pytestmark = [pytest.mark.long, pytest.mark.plants_failures]

SEEDS_MAX = 200


def restart_just_after_joining() -> None:
    create = Store.create

    def create_and_stop(*arguments: Any, **options: Any) -> None:
        create(*arguments, **options)
        raise RuntimeError("no power")

    async def body(cluster: hosts.Hosts) -> None:
        one, two = [hosts.Host(f"h{number}", Address(f"10.0.0.{number}", 7432)) for number in (1, 2)]
        await cluster.start(one)
        with mock.patch.object(Store, "create", create_and_stop), pytest.raises(RuntimeError, match="no power"):
            await cluster.start(two, one)
        await cluster.start(two)
        assert await Session(two.node).run("SELECT node_id FROM system.nodes ORDER BY 1") == [(1,), (2,)]

    hosts.simulate(body)


def kill_while_a_commit_is_applied() -> None:
    async def body(cluster: store_cluster.Cluster) -> None:
        def kill(*_: object) -> None:
            cluster.kill(StoreId(1))
            raise StorageError("no power")

        await cluster.put(key(1), b"before")
        request = CommitRequest(TABLES, cluster.new_attempt(), cluster.oracle.issue(), None, (Write(key(2), b"x"),))
        with mock.patch.object(StateMachine, "_apply_commit", kill), trio.fail_after(60), pytest.raises(KvError) as caught:
            await cluster.store(1).serve(request)
        assert isinstance(caught.value.detail, AmbiguousResult)

    store_cluster.simulate(1, body)


def lose_the_answer_to_a_commit() -> None:
    commit = KvTransaction.commit

    async def body(cluster: hosts.Hosts) -> None:
        async def commit_or_heal(*arguments: Any, **options: Any) -> object:
            try:
                return await commit(*arguments, **options)
            except AmbiguousCommitError:
                cluster.network.heal()
                raise

        one = await cluster.start(hosts.Host("h1", Address("10.0.0.1", 7432)))
        two = await cluster.start(hosts.Host("h2", Address("10.0.0.2", 7432)), one)
        session = Session(two.node, statement_s=60)
        for text in ("CREATE TABLE visits (earlier BIGINT PRIMARY KEY)", "BEGIN", "INSERT INTO visits SELECT count(*) FROM visits"):
            await session.run(text)
        cluster.network.block(one.name, two.name)
        with mock.patch.object(KvTransaction, "commit", commit_or_heal), suppress(UnknownOutcomeError):
            await session.run("COMMIT")
        assert await Session(one.node).run("SELECT * FROM visits") == [(0,)]

    hosts.simulate(body)


ARRANGED: dict[str, tuple[Plant, Callable[[], None]]] = {
    "a node that loses power just after it has joined forgets its cluster": (
        undo(opening._create_store, "Directory(engine).merge(reply.nodes)", "pass"),
        restart_just_after_joining,
    ),
    "a killed node leaves commits waiting": (
        undo(RaftLoop.abandon, 'self._context.deadlines.sweep(float("inf"))', "pass"),
        kill_while_a_commit_is_applied,
    ),
    "a commit with an unknown outcome is replayed": (replay_mutants.unknown_outcomes_are_replayed, lose_the_answer_to_a_commit),
}
"""Faults, and the tests that arrange their moments."""


@pytest.mark.parametrize("fault", ARRANGED)
def test_a_test_fails_without_its_fix(fault: str) -> None:
    check_guard(*ARRANGED[fault])


def merges_beside_a_dead_gateway(seed: int) -> None:
    async def stay_down(faults: Faults, *_: object) -> None:
        faults._simulation.merges.is_on = True
        await trio.sleep(STATEMENT_S + 2)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Faults, "_last", stay_down)
        # Only a flushed increment leaves a record behind, and only frequent tries of a merge keep that alive.
        patch.setattr(node_sim, "draw", lambda *given: replace(draw(*given), flush_keys=1))
        patch.setattr(node_merges, "PART", 1.0)
        node_sim.simulate(seed, 3, ("gateway", "gateway", "merges"), clients=("count",))


def damaged_intents(seed: int) -> None:
    """A replica reads an intent when it applies the command that resolves it."""

    async def damage_an_intent(members: Members, host: Any) -> None:
        members._simulation.clients.burst(0.5)
        with trio.move_on_after(0.5):
            while not any(damage.is_there for damage in members._damages):
                await trio.sleep(0.002)
                for desc in members._whole(host) or ():
                    for place in host.engine.places(*desc.span):
                        if place[1].endswith(INTENT_SUFFIX):
                            members._damages.append(Damage(host, desc, place, is_silent=False))
                            return

    with mock.patch.object(Members, "_damage", damage_an_intent):
        protocol_sim.simulate(seed, 10.0, ("damage",), clients=("registers",))


SIMULATED: dict[str, tuple[Plant, int, Callable[[int], object]]] = {
    "a node without replicas begins commits at an old timestamp": (
        undo(RangeRoute._recent_ts, "oracle.silence_s", "0"),
        9,
        lambda seed: protocol_sim.simulate(seed, 20.0, (EMPTYING,)),
    ),
    "a node is ready although it cannot reach a range that it has never used": (
        undo(CutOffWatch._next_ranges, "+ listed", "+ [entry.desc for entry in self._router.cache.entries()]"),
        1230003,
        lambda seed: link_sim.simulate(seed, plan=link_sim.Plan(5, ((3, 2, "dropped"),), has_relays=False)),
    ),
    "refused merges keep the rows of a dead gateway locked": (
        undo(VolatileTxnState.begin_lease, "term == self._term", "False"),
        51,
        merges_beside_a_dead_gateway,
    ),
    "damage that is met while a command is applied ends the node": (
        undo(RaftLoop._halt_damaged, "replica.machine.is_damaged = True", "raise error"),
        2089,
        damaged_intents,
    ),
    "a Raft snapshot keeps the block intents of the old replica": (
        ingest_mutants.snapshots_leave_block_intents,
        38,
        lambda seed: protocol_sim.simulate(seed, 5.0, ("partition", "ghost"), clients=("registers",), ingests=KINDS),
    ),
    "filtered reads miss new rows": (
        change_mutants.filtered_reads_miss_new_rows,
        2,
        lambda seed: protocol_sim.simulate(seed, 4.0, ("transfer", "split"), clients=("registers",), ingests=("sift", "contend", "write")),
    ),
}
"""Faults, the first seed to try, and the simulations that aim at them."""


@pytest.mark.parametrize("fault", SIMULATED)
def test_a_seed_fails_without_a_fix_and_passes_with_it(fault: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.CRITICAL)
    plant, first, simulate = SIMULATED[fault]
    failing = next((seed for seed in range(first, first + SEEDS_MAX) if failure_of(partial(simulate, seed), plant) is not None), None)
    assert failing is not None, f"none of {SEEDS_MAX} seeds shows the fault: aim the simulation better"
    print(f"{fault}: seed {failing}")  # `pytest -rP` shows it, and as the first seed it saves the search
    simulate(failing)
