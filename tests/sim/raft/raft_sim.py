"""Simulation of one Raft group with clients and faults.  The seed decides everything.

python -m tests.sim.raft.raft_sim --seed N [--seconds S]
python -m tests.sim.raft.raft_sim --search MINUTES [--seed N] [--seconds S]
"""

import argparse
import contextlib
import random
import time
from collections.abc import Callable

from dsdb.raft.messages import Membership, MembershipChange, ReplicaId
from dsdb.raft.node import RaftNode
from tests.sim.raft.raft_checker import Violation
from tests.sim.raft.raft_world import Host, Rules, World

HOSTS_MAX = 9  # over a whole run


class Simulation(World):
    """One run: clients propose and read, and the nemesis injects faults."""

    def __init__(self, seed: int, rules: Rules | None = None) -> None:
        super().__init__(seed, rules)
        self._clients_rest_until = 0.0
        self._announces = seed % 2 == 0  # whether leaders let followers commit early
        self._deferring = random.Random(seed)
        self._after(5, self._client)
        self._after(200, self._nemesis)

    def _client(self) -> None:
        for host in self._leaders() if self.now >= self._clients_rest_until else ():
            node = self._prepared(host)
            self._defer(host, node)
            for _ in range(self.chance.choice((1, 1, 1, 5))):
                self._serial += 1
                placed = node.propose(b"%d" % self._serial + b"." * self.chance.choice((1, 1, 150)))
                if placed is not None:
                    host.proposed[placed[0]] = placed[1]
                    if self._announces and self._serial % 3 == 0:
                        members = node.membership.members()
                        node.announce_durable(members[self._serial // 3 % len(members)])
            if self.chance.random() < 0.4:
                context = b"%d" % self._serial
                if node.read_index(context):
                    host.reads[context] = self.checker.acknowledged_index
            self._pump(host)
        if not self._is_healed:
            self._after(self.chance.choice((5, 20, 50, 400)), self._client)

    def _defer(self, host: Host, node: RaftNode) -> None:
        """Now and then defer the appends to any followers, as a store does under load."""
        others = [voter for voter in node.membership.voters if voter != node.replica]
        self._deferring.shuffle(others)
        if self._deferring.random() < 0.3 and node.defer_appends(others):
            self.counts["appends deferred"] += 1
            incarnation = host.incarnation

            def release() -> None:
                if self._is_current(host, incarnation):
                    self._prepared(host).release_appends()
                    self._pump(host)

            self._after(self._deferring.choice((5, 40, 150)), release)

    def _nemesis(self) -> None:
        if self._is_healed:
            return
        up = [host for host in self.hosts.values() if host.node is not None]
        action = self.chance.choices(
            (
                self._nemesis_crash,
                self._nemesis_partition,
                self._nemesis_network,
                self._nemesis_membership,
                self._nemesis_leader,
                self._nemesis_compact,
                self._nemesis_usurp,
                self._nemesis_newcomer,
            ),
            weights=(4, 4, 2, 4, 3, 3, 16, 2),
        )[0]
        busy_ms = action(up) if up else None
        self._after(busy_ms or self.chance.choice((20, 100, 250, 600)), self._nemesis)

    def _nemesis_crash(self, up: list[Host]) -> None:
        leaders = self._leaders()
        victims = leaders[:1] if leaders and self.chance.random() < 0.5 else [self.chance.choice(up)]
        if self.chance.random() < 0.1:
            victims = up
        for host in victims:
            self._crash(host)

    def _nemesis_partition(self, up: list[Host]) -> None:
        self._links.heal()
        if self.chance.random() < 0.3:
            return
        is_one_way = self.chance.random() < 0.3
        side = {host.replica for host in self.hosts.values() if self.chance.random() < 0.4}
        for a in self.hosts:
            for b in self.hosts:
                if a in side and b not in side:
                    self._links.block(a, b)
                    if not is_one_way:
                        self._links.block(b, a)
        self.counts["one-way partition" if is_one_way else "partition"] += 1

    def _nemesis_network(self, up: list[Host]) -> None:
        self._links.loss = self.chance.choice((0.0, 0.0, 0.05, 0.3))

    def _nemesis_leader(self, up: list[Host]) -> None:
        leaders = self._leaders()
        if leaders and self.chance.random() < 0.7:
            host = self.chance.choice(leaders)
            node = self._prepared(host)
            if node.transfer_leadership(self.chance.choice(node.membership.voters)):
                self.counts["transfer"] += 1
        else:
            host = self.chance.choice(up)
            self._prepared(host).campaign()
        self._pump(host)

    def _nemesis_usurp(self, up: list[Host]) -> None:
        """Cut off a leader, and let other replicas campaign while its lease may still hold."""
        leaders = self._leaders()
        if not leaders or self._mute:
            return
        leader = self.chance.choice(leaders)
        others = [host for host in up if host is not leader]
        kind = self.chance.choice(("mute", "restart", "transfer", "cut"))
        self.counts[f"usurped by {kind}"] += 1
        if kind == "transfer":
            node = self._prepared(leader)
            node.transfer_leadership(self.chance.choice(node.membership.voters))
            self._pump(leader)
        elif kind == "restart":
            for host in others:
                self._crash(host, restart_ms=5)
        elif kind == "cut":
            self._links.isolate(leader.replica, [host.replica for host in others])
        if kind == "cut":
            self._after(1500, self._links.heal)
            self._after(1500, lambda: self._mute.add(leader.replica))
            # Without requests the leader becomes quiescent, and does not notice that it is cut off.
            self._clients_rest_until = self.now + 2000
        else:
            self._mute.add(leader.replica)
        self._after(2000 if kind == "cut" else 800, self._mute.clear)
        for host in self.chance.sample(others, min(2, len(others))):
            self._after(self.chance.choice((10, 30, 100, 260, 300)), lambda host=host: self._campaign(host))  # type: ignore[misc]
        if others and self.chance.random() < 0.5:
            # Restart a voter that may just have voted, within the same campaign.
            victim = self.chance.choice(others)
            self._after(self.chance.randrange(15, 60), lambda: self._crash(victim, restart_ms=2) if victim.node is not None else None)

    def _nemesis_newcomer(self, up: list[Host]) -> int | None:
        """While a follower is away, let a new replica join and lead.  Return how long that takes.

        The follower then applies the change that added its present leader as a learner.
        """
        leaders = self._leaders()
        if len(leaders) != 1 or self._mute or len(self.hosts) >= HOSTS_MAX:
            return None
        leader = leaders[0]
        voters = self._prepared(leader).membership.voters
        followers = [host for host in up if host is not leader and host.replica in voters]
        if len(followers) < 2:
            return None
        self._links.heal()
        self._links.loss = 0.0
        away, newcomer = self.chance.choice(followers), ReplicaId(len(self.hosts) + 1)
        self._add_host(newcomer, Membership())

        def at_leader(act: Callable[[RaftNode], object]) -> None:
            if leader.node is not None:
                with contextlib.suppress(ValueError):
                    act(self._prepared(leader))
                self._pump(leader)

        def come_back() -> None:
            self._mute.clear()
            self.counts["newcomer led a returning follower"] += self.hosts[newcomer] in self._leaders()

        swap = MembershipChange(add_voters=(newcomer,), remove=(leader.replica,))
        at_leader(lambda node: node.propose_membership(MembershipChange(add_learners=(newcomer,))))
        self._mute.add(away.replica)
        self._after(300, lambda: at_leader(lambda node: node.propose_membership(swap)))
        self._after(600, lambda: self._transfer_to(newcomer))
        self._after(800, come_back)
        return 1200

    def _transfer_to(self, target: ReplicaId) -> None:
        for host in self._leaders():
            self._prepared(host).transfer_leadership(target)
            self._pump(host)

    def _campaign(self, host: Host) -> None:
        if host.node is not None:
            self._prepared(host).campaign()
            self._pump(host)

    def _nemesis_compact(self, up: list[Host]) -> None:
        for host in up:
            if host.node is not None and self.chance.random() < 0.7:
                index = host.disk.written.applied
                host.disk.write(lambda image, index=index: image.compact(index))
                host.node.compacted()
                self.counts["log compacted"] += 1

    def _nemesis_membership(self, up: list[Host]) -> None:
        leaders = self._leaders()
        if not leaders:
            return
        host = self.chance.choice(leaders)
        node = self._prepared(host)
        change = self._random_change(node.membership)
        if change is None:
            return
        try:
            placed = node.propose_membership(change, b"context")
        except ValueError:
            return
        self.counts["membership proposed"] += placed is not None
        self._pump(host)

    def _random_change(self, membership: Membership) -> MembershipChange | None:
        """Promote, demote, add or remove, sometimes several at once."""
        chance = self.chance
        voters, learners = list(membership.voters), list(membership.learners)
        chance.shuffle(voters)
        chance.shuffle(learners)
        kind = chance.choice(("learner", "promote", "promote", "demote", "remove", "swap", "double"))
        if kind == "promote" and learners:
            return MembershipChange(add_voters=(learners[0],))
        if kind == "swap" and learners:
            self.counts["swap proposed"] += 1
            return MembershipChange(add_voters=(learners[0],), remove=(voters[0],))
        if kind == "double" and len(voters) > 2 and learners:
            return MembershipChange(add_voters=(learners[0],), add_learners=(voters[0],), remove=(voters[1],))
        if kind == "demote" and len(voters) > 1:
            return MembershipChange(add_learners=(voters[0],))
        if kind == "remove" and len(voters) + len(learners) > 3:
            return MembershipChange(remove=((learners or voters)[0],))
        if len(self.hosts) < HOSTS_MAX and len(membership.members()) < 6:
            replica = ReplicaId(len(self.hosts) + 1)
            self._add_host(replica, Membership())
            return MembershipChange(add_learners=(replica,))
        return None


def simulate(seed: int, seconds: float, rules: Rules | None = None) -> Simulation:
    """Run one seed.  Raises Violation if an invariant breaks."""
    simulation = Simulation(seed, rules)
    try:
        simulation.run(seconds)
    except (AssertionError, LookupError) as error:
        # An internal error of the core is a violation, too.
        raise Violation(f"seed {seed} at {simulation.now:.1f} ms: {error!r}") from error
    return simulation


def search(minutes: float, first_seed: int, seconds: float) -> bool:
    """Run seeds one after another, and print those that fail.  Return whether all passed."""
    began, seed, failing = time.perf_counter(), first_seed, []
    while time.perf_counter() - began < minutes * 60:
        try:
            simulate(seed, seconds)
        except (Violation, AssertionError) as error:
            failing.append(seed)
            print(f"seed {seed}: {error}", flush=True)
        seed += 1
    rate = (seed - first_seed) / (time.perf_counter() - began)
    print(f"{seed - first_seed} seeds of {seconds:g} s, {rate:.2f} seeds/s; failing: {failing or 'none'}")
    return not failing


def main() -> None:
    parser = argparse.ArgumentParser(description="Simulate a Raft group under faults.")
    parser.add_argument("--seed", type=int, default=1, help="seed, or first seed of a search")
    parser.add_argument("--seconds", type=float, default=20.0, help="simulated time with faults")
    parser.add_argument(
        "--search", "--minutes", type=float, metavar="MINUTES", help="run seed after seed for so long, and print those that fail"
    )
    arguments = parser.parse_args()
    if arguments.search is not None:
        raise SystemExit(0 if search(arguments.search, arguments.seed, arguments.seconds) else 1)
    start = time.perf_counter()
    simulation = simulate(arguments.seed, arguments.seconds)
    elapsed = time.perf_counter() - start
    for name, count in sorted(simulation.counts.items()):
        print(f"{count:8d}  {name}")
    rate = simulation.now / 1000 / elapsed
    print(f"seed {arguments.seed}: trace {simulation.trace:08x}, {simulation.events} events, {rate:.0f} simulated seconds per second")


if __name__ == "__main__":
    main()
