"""The faults that simulations once found: each has a test that fails when its fix is undone.

A seed alone guards nothing for long, because every change of the product moves its rare event to another seed.  So a fault has either a
test that arranges its moment, or a short simulation that aims at it and tries several seeds.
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

from dsdb.coordinator.coordinator import Coordinator
from dsdb.env import Address
from dsdb.flow.local_scan import ReadIndexSource
from dsdb.kv.errors import AmbiguousResult, KvError
from dsdb.kv.ids import StoreId
from dsdb.kv.requests import CommitRequest, Write
from dsdb.node import opening
from dsdb.node.cut_off import CutOffWatch
from dsdb.raft.node import RaftNode
from dsdb.session.server import SessionServer
from dsdb.sql.catalog.leases import CatalogLeases
from dsdb.sql.errors import UnknownOutcomeError
from dsdb.sql.ports.transactions import AmbiguousCommitError
from dsdb.sql.sequences.issuer import SequenceIssuer
from dsdb.storage.errors import StorageError
from dsdb.storage.versions import INTENT_SUFFIX
from dsdb.store import Store
from dsdb.store.concurrency.lock_table import LockTable
from dsdb.store.leases.ticker import Ticker
from dsdb.store.peer_inbox import Inbox
from dsdb.store.raft_loop.loop import RaftLoop
from dsdb.store.replica.volatile_txn_state import VolatileTxnState
from dsdb.store.state.state_machine import StateMachine
from dsdb.store.transactions.lock_waits import LockWaits
from dsdb.txn import KvTransaction
from dsdb.txn.commit.delegated import RangeRoute
from tests.node import hosts
from tests.node import test_sessions_across_nodes as sessions
from tests.node.cluster import test_missing_nodes as missing_nodes
from tests.raft import test_scripts as raft_scripts
from tests.sim import change_mutants, ingest_mutants, link_sim, node_merges, node_sim, protocol_mutants, protocol_sim, replay_mutants
from tests.sim import test_slow_links as slow_links
from tests.sim.change_mutants import rewrite
from tests.sim.node_clients import STATEMENT_S
from tests.sim.node_faults import Faults, draw
from tests.sim.protocol_coordinated import EMPTYING
from tests.sim.protocol_ingest import KINDS
from tests.sim.protocol_members import Damage, Members
from tests.sim.sql_clients import Session
from tests.store import store_cluster
from tests.store.concurrency import test_locks as locks
from tests.store.leases import test_support_across_restarts as support
from tests.store.range_changes import test_membership as membership
from tests.store.requests import test_read_index as read_index
from tests.store.snapshots import test_snapshots as snapshots
from tests.store.test_store_cluster import TABLES, key
from tests.txn import test_deadlocks as deadlocks

pytestmark = [pytest.mark.long, pytest.mark.plants_failures]

SEEDS_MAX = 200
Plant = Callable[[pytest.MonkeyPatch], None]


def undo(function: Callable[..., Any], fixed: str, faulty: str) -> Plant:
    return lambda patch: rewrite(patch, function, (fixed, faulty))


def failure_of(run: Callable[[], object], plant: Plant) -> BaseException | None:
    with pytest.MonkeyPatch.context() as patch:
        plant(patch)
        try:
            run()
        except (Exception, BaseExceptionGroup, pytest.fail.Exception) as error:
            if pytest.RaisesGroup(NameError, flatten_subgroups=True, allow_unwrapped=True).matches(error):
                raise  # the planted code is out of date
            return error
    return None


def raft_script(name: str) -> None:
    raft_scripts.test_script(next(path for path in raft_scripts.SCRIPTS if path.stem == name))


def slow_deadlock() -> None:
    with pytest.MonkeyPatch.context() as patch:
        deadlocks.test_real_locks_are_searched_with_slow_messages(0.3, patch)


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
    "a restarted node reuses the process ids of lock holders": (
        undo(SessionServer.number_sessions_from, "restarted_ms // SESSION_ID_MS", "0"),
        sessions.test_a_restarted_node_does_not_reuse_the_process_id_of_a_lock_holder,
    ),
    "a wait for a schema change without an oracle gives an internal error": (
        undo(CatalogLeases.wait_unbarred, "retried(partial(self._has_lapsed, barrier))", "self._has_lapsed(barrier)"),
        missing_nodes.test_a_wait_for_a_schema_change_without_an_oracle_gives_57p03,
    ),
    "a follower never votes after a snapshot from its removed leader": (
        undo(RaftNode.applied, "self._has_left(self.followed)", "False"),
        partial(raft_script, "snapshot_without_the_leader_releases_a_follower"),
    ),
    "a move that does not reach its range holds up repairs": (
        undo(Coordinator._send, "lambda _: request)", "lambda _: request, deadline_s=MOVE_TIMEOUT_S)"),
        missing_nodes.test_a_move_that_does_not_reach_its_range_is_given_up_soon,
    ),
    "a voter that has skipped a split cannot vote": (
        undo(Inbox._take_stray, "answers_vote=isinstance(message, Vote)", "answers_vote=False"),
        partial(snapshots.test_a_store_that_missed_a_split_completes_the_quorum_of_the_right_side, 3),
    ),
    "a frame of an earlier run ends the promise to the current one": (
        protocol_mutants.earlier_lives_are_heard,
        partial(
            support.test_a_late_request_of_an_earlier_run_does_not_end_the_promise_to_the_current_one, support.request_of_an_unknown_run
        ),
    ),
    "a replica that has missed a split serves a scan": (
        undo(
            ReadIndexSource._ask, "lambda _: request", "lambda desc: VouchRequest(desc.range_id, piece.span, ts, attempt, self._store_id)"
        ),
        read_index.test_a_replica_that_has_missed_a_split_is_not_read_with_the_index_of_the_right_side,
    ),
    "each flushed commit renews the catalogue lease": (
        undo(CatalogLeases.covers_long_commit, "return left", "return False and left"),
        slow_links.test_flushed_commits_share_the_lease_on_the_catalogue,
    ),
    "the lock of a dead gateway stays while its lease moves": (
        undo(LockTable.take_over, "now - lock.silent_s", "now"),
        locks.test_the_silence_of_a_holder_goes_on_at_the_next_leaseholder,
    ),
    "nextval queues behind transactions without a quorum": (
        undo(SequenceIssuer._alone.__wrapped__, "if needs_lease and", "if False and"),
        missing_nodes.test_calls_for_one_sequence_do_not_take_turns_to_wait_for_a_lost_quorum,
    ),
    "others wait for a gateway that has restarted": (
        undo(LockTable._take_from_silent, " or self._is_orphaned(attempt)", ""),
        locks.test_a_holder_whose_gateway_has_restarted_loses_its_locks_at_once,
    ),
    "a removed replica asks only the voters that it knows": (
        undo(Ticker._inquire_when_orphaned, ", *replica.removal_notices.values()", ""),
        membership.test_a_removed_replica_also_asks_voters_that_it_knows_only_from_a_notice,
    ),
    "a node that loses power just after it has joined forgets its cluster": (
        undo(opening._create_store, "Directory(engine).merge(reply.nodes)", "pass"),
        restart_just_after_joining,
    ),
    "a killed node leaves commits waiting": (
        undo(RaftLoop.abandon, 'self._context.deadlines.sweep(float("inf"))', "pass"),
        kill_while_a_commit_is_applied,
    ),
    "a deadlock across a slow link is not found": (undo(LockWaits.wait_granted, "if has_changed or", "if True or"), slow_deadlock),
    "a commit with an unknown outcome is replayed": (replay_mutants.unknown_outcomes_are_replayed, lose_the_answer_to_a_commit),
}
"""Faults, and the tests that arrange their moments."""


@pytest.mark.parametrize("fault", ARRANGED)
def test_a_test_fails_without_its_fix(fault: str) -> None:
    plant, run = ARRANGED[fault]
    assert failure_of(run, plant) is not None
    run()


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
