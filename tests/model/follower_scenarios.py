"""Written histories with followers, as in `scenarios`.  L leads at first, F completes its quorums, and H is at the gateway."""

import random
from collections.abc import Callable, Iterable, Sequence

from tests.model.anyone import NEVER
from tests.model.leaseholder import Range
from tests.model.profiles import PROFILES
from tests.model.read_leases import Holder
from tests.model.replicas import Replica, Watch, replace_replica
from tests.model.state import WAIT, Command, Future
from tests.model.world import APPLY, CALL, World


class _InOrder(random.Random):
    """Chooses the first replicas for each quorum."""

    def sample(self, population: Sequence, k: int) -> list:
        return list(population[:k])


class Stage:
    """One range with the key a, whose events happen in order."""

    def __init__(self, off: Iterable[str], voters: int = 3) -> None:
        self.world = world = World(0, frozenset(off), PROFILES["leased"])
        world.quiet()
        world.rng, world.voters = _InOrder(0), voters
        world.set_ranges("a")
        self.range, self.group = world.at["a"], world.at["a"].group
        self.l, self.f, self.h = self.range.members[:3]

    def run(self, delays: Callable[[tuple], bool] = lambda _: False) -> list[tuple]:
        """Run all events.  Returns the delayed ones, which `deliver` takes."""
        events, delayed = self.world.events, []
        while events:
            event = events.pop(0)
            (delayed.append if delays(event) else self.world.step)(event)
        return delayed

    def deliver(self, delayed: list[tuple]) -> None:
        assert delayed
        self.world.events += delayed
        self.run()

    def do(self, handler: Callable, *args: object) -> None:
        """Serve a request, after the revocations that it causes."""
        if (command := handler(self.range, *args)) is WAIT:
            self.run()
            command = handler(self.range, *args)
        assert type(command) is Command, command
        self.world.propose(self.range, command, None)
        self.run()

    def lease(self, holder: Holder) -> None:
        self.group.ask(holder, "a")
        self.run()

    def catch_up(self) -> None:
        self.group.send_append(self.h)
        self.run()

    def elect(self, winner: Replica, *voters: Replica) -> None:
        self.world.move_lease(self.range, [winner, *voters])
        assert self.group.leader is winner

    def write(self) -> None:
        ts = self.world.issue()
        self.do(Range.commit_one, ("T", ts), ts, {}, {"a": ts}, {}, ts, ts, True)

    def propose_watched(self) -> Watch:
        """Propose a commit for which a client waits at H."""
        command, watch = self.range.commit_one(("T", 0), 11, {}, {"a": "ta"}, {}, 11, 11, True), Watch(Future(self.world), 11, 1)
        self.group.watch(self.h, command, watch)
        self.world.propose(self.range, command, None)
        return watch

    def revoke_slowly(self) -> list[tuple]:
        """Give H a lease and revoke it.  Returns H's release, which is delayed."""
        self.lease(self.h)
        assert self.group.blocks("a")
        return self.run(lambda event: event[1] == self.group.take_release)

    def verdict(self) -> str | None:
        return "query" if any(state.visible("a", NEVER) != self.range.visible("a", NEVER) for state in self.group.readers("a")) else None

    def write_at_the_new_replica(self) -> str | None:
        self.elect(self.range.members[-1], self.l)
        self.write()
        return self.verdict()


# ---- Read leases ----


def request_outlasts_a_term(off: Iterable[str]) -> str | None:
    """L grants.  Before the request reaches F, F leads for a term and writes."""
    stage = Stage(off)
    stage.group.ask(stage.h, "a")
    request = stage.run(lambda event: event[0] == CALL and event[2][0] is stage.f)
    stage.elect(stage.f, stage.l)
    stage.write()
    stage.elect(stage.l, stage.f)
    stage.deliver(request)
    return stage.verdict()


def latch_outlasts_a_term(off: Iterable[str]) -> str | None:
    """F leads for a term and writes, while L keeps its latch.  H hears of L's next term, but has not applied the write."""
    stage = Stage(off)
    stage.lease(stage.h)
    stage.elect(stage.f, stage.l)
    stage.write()
    stage.elect(stage.l, stage.h)
    stage.lease(stage.h)
    return stage.verdict()


def lease_before_a_change(off: Iterable[str]) -> str | None:
    """H has a lease when F is replaced."""
    stage = Stage(off)
    stage.lease(stage.h)
    stage.do(replace_replica, stage.f)
    return stage.write_at_the_new_replica()


def lease_during_a_change(off: Iterable[str]) -> str | None:
    """H asks while the replacement of F is in the log."""
    stage = Stage(off)
    stage.world.propose(stage.range, stage.group.replace(stage.f), None)
    stage.group.ask(stage.h, "a")
    stage.deliver(stage.run(_is_apply))
    return stage.write_at_the_new_replica()


def lease_after_a_change(off: Iterable[str]) -> str | None:
    """H asks L and F, because it has not heard that F was replaced."""
    stage = Stage(off)
    stage.do(replace_replica, stage.f)
    stage.lease(stage.h)
    stage.catch_up()
    return stage.write_at_the_new_replica()


def request_overtakes_a_release(off: Iterable[str]) -> str | None:
    """H releases its lease and asks again.  The request arrives first."""
    stage = Stage(off)
    release = stage.revoke_slowly()
    stage.lease(stage.h)
    stage.deliver(release)
    stage.write()
    return stage.verdict()


def release_outlasts_its_grant(off: Iterable[str]) -> str | None:
    """H's release arrives after the grant has expired, and H has a new lease."""
    stage = Stage(off)
    release = stage.revoke_slowly()
    stage.world.clock += stage.world.grant_ticks
    assert not stage.group.blocks("a")
    stage.lease(stage.h)
    stage.deliver(release)
    stage.write()
    return stage.verdict()


def read_after_a_restart(off: Iterable[str]) -> str | None:
    """L restarts and leads again.  T takes a timestamp, H reads above it, and T commits when the forgotten grant has expired."""
    stage = Stage(off)
    stage.lease(stage.h)
    stage.world.move_lease(stage.range, [stage.l, stage.f], crashes=True)
    ts, read_ts = stage.world.issue(), stage.world.issue()
    assert stage.group.readers("a")
    stage.world.clock += stage.world.grant_ticks
    stage.do(Range.commit_one, ("T", 0), ts, {}, {"a": "ta"}, {}, ts, ts, True)
    return "changed" if stage.range.visible("a", read_ts) else None


def old_read_of_a_copy(off: Iterable[str]) -> str | None:
    """T takes a timestamp between two writes, and then reads a copy."""
    stage = Stage(off)
    stage.write()
    ts = stage.world.issue()
    stage.write()
    stage.lease(None)
    (copy,) = stage.group.readers("a")
    return "order" if copy.read(("T", 0), {}, ["a"], ts, None) == ("ok", {"a": None}) else None


# ---- Commits at followers ----


def two_of_five_have_synced(off: Iterable[str]) -> str | None:
    """L and H sync an entry, and the three other voters elect a leader."""
    stage = Stage(off, voters=5)
    stage.propose_watched()
    stage.run(_is_apply)
    stage.elect(stage.f, *stage.range.members[3:])
    return stage.world.problem


def follower_is_being_replaced(off: Iterable[str]) -> str | None:
    """L and H sync an entry behind the replacement of H.  F and the new replica elect a leader."""
    stage = Stage(off)
    stage.world.propose(stage.range, stage.group.replace(stage.h), None)
    stage.propose_watched()
    stage.deliver(stage.run(_is_apply)[:1])
    stage.elect(stage.f, stage.range.members[-1])
    return stage.world.problem


def follower_loses_power(off: Iterable[str]) -> str | None:
    """H hears the announcement, loses the entry before its sync, and votes for F."""
    stage = Stage(off)
    stage.propose_watched()
    stage.run(lambda event: _is_apply(event) or event[1] == stage.group.sync)
    stage.group.restart(stage.h)
    stage.elect(stage.f, stage.h)
    return stage.world.problem


def follower_has_a_lost_entry(off: Iterable[str]) -> str | None:
    """Only H syncs an entry.  F is elected without it, and H hears F's heartbeat and announcement before F's entries."""
    stage = Stage(off)
    stage.propose_watched()
    stage.run(lambda event: _is_apply(event) or event[1] == stage.group.announce)
    stage.world.move_lease(stage.range, [stage.f, stage.l], crashes=True)
    stage.group.receive_append(stage.h, stage.f.term, [], 0)
    stage.group.announce(stage.h)
    stage.run()
    return stage.world.problem


def commit_behind_a_floor(off: Iterable[str]) -> str | None:
    """A command raises the floor, so the commit behind it fails when it is applied."""
    stage = Stage(off)
    stage.world.propose(stage.range, Command((), stage.range.forget, 15), None)
    watch = stage.propose_watched()
    stage.deliver(stage.run(_is_apply))
    assert stage.h.applied == 2
    return "lost" if not watch.missing and not stage.range.versions["a"] else None


def _is_apply(event: tuple) -> bool:
    return event[0] == APPLY
