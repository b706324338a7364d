"""Short runs of the Raft simulation, which must also see rare events and find planted faults."""

from collections import Counter

import pytest

from dsdb.raft.messages import Message, VoteReply
from dsdb.raft.state import Role
from tests.sim.mutants.raft_mutants import (
    MUTANTS,
    SECONDS,
    Mutant,
)
from tests.sim.raft.raft_checker import Violation
from tests.sim.raft.raft_sim import Simulation, simulate
from tests.sim.raft.raft_world import Host

SEEDS = range(1, 41)

AT_LEAST = {
    "acknowledged": 1500,
    "appends deferred": 100,
    "committed first by a follower": 25,
    "crash": 400,
    "joint entered": 10,
    "leader elected": 200,
    "lease checked": 20000,
    "log compacted": 300,
    "log truncated": 15,
    "membership applied": 150,
    "membership proposed": 50,
    "message doubled": 2000,
    "message late": 1000,
    "message lost": 20000,
    "message muted": 3000,
    "newcomer led a returning follower": 3,
    "one-way partition": 25,
    "partition": 60,
    "read confirmed": 200,
    "snapshot installed": 50,
    "stale sync reported": 5,
    "support renewed": 400,
    "swap proposed": 2,
    "tick spared": 10000,
    "transfer": 15,
    "usurped by cut": 30,
    "usurped by mute": 30,
    "usurped by restart": 30,
    "usurped by transfer": 30,
    "write lost in a crash": 150,
}


def test_properties_hold_under_faults_and_rare_events_happen() -> None:
    counts: Counter[str] = Counter()
    for seed in SEEDS:
        counts.update(simulate(seed, SECONDS).counts)
        if not (too_few := {name: counts[name] for name, least in AT_LEAST.items() if counts[name] < least}):
            break
    assert not too_few, too_few


class DelayedVote(Simulation):
    """Pauses the first candidate that gets a vote, until the leader of a later term has committed.  Then the vote arrives."""

    vote: VoteReply | None = None

    def _is_paused(self, host: Host) -> bool:
        if self.vote is None or self._is_healed:
            return False
        return host.replica == self.vote.to and max(self.checker._commits, default=0) <= self.vote.term

    def _deliver(self, host: Host, message: Message) -> None:
        if self.vote is None and isinstance(message, VoteReply) and host.node.role is Role.CANDIDATE:
            self.vote = message
        if not self._is_paused(host):
            super()._deliver(host, message)
        elif isinstance(message, VoteReply):
            self._after(1, lambda: host.node and self._deliver(host, message))

    def _tick(self, host: Host, incarnation: int) -> None:
        if self._is_paused(host):
            self._after(10, lambda: self._tick(host, incarnation))
        else:
            super()._tick(host, incarnation)


def test_a_delayed_vote_may_elect_the_leader_of_an_old_term() -> None:
    for seed in SEEDS:
        (simulation := DelayedVote(seed)).run(SECONDS)
        if (terms := list(simulation.checker._leaders)) != sorted(terms):
            return
    pytest.fail("all leaders were elected in the order of their terms")


# --- planted faults -----------------------------------------------------------------------------------------------------------------------


SEEDS_MAX = 100


@pytest.mark.long
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_planted_fault_is_found(mutant: Mutant) -> None:
    # A change of the core changes the runs.  Then one of the next seeds finds the fault.
    for seed in range(mutant.seed, mutant.seed + SEEDS_MAX):
        try:
            simulate(seed, SECONDS, mutant.rules)
        except Violation:
            return
    pytest.fail(f"not found within {SEEDS_MAX} seeds")


def test_a_pre_candidate_may_commit_what_is_durable_at_its_former_leader() -> None:
    assert simulate(952944578, 20.0).counts["committed first by a pre_candidate"]
