"""Written histories that random runs hardly reach.

Each is a function that takes the removed clauses and returns a kind of violation as in `verdict`, or None.
"""

from collections.abc import Callable, Iterable

from tests.model.anyone import Attempt, Steps
from tests.model.gateway import Client, Gateway
from tests.model.latched_reads import LatchingGateway
from tests.model.leaseholder import Range
from tests.model.levels import READ_COMMITTED
from tests.model.node_commits import Speculated, commit_node
from tests.model.profiles import Profile
from tests.model.state import IN_DOUBT, MISMATCH, NOTHING, TIMEOUT, WAIT, Command
from tests.model.waiting import WaitingGateway
from tests.model.world import World

T, U, W = ("T", 0), ("U", 0), ("W", 0)
"""Attempts."""


class Stage:
    """Some ranges that serve and apply requests one after another."""

    def __init__(self, off: Iterable[str], *ranges: str, split_way: str = "fresh") -> None:
        self.world = World(0, frozenset(off), Profile())
        self.world.split_way = split_way
        self.world.next, self.world.mark = 20, 100
        self.world.set_ranges(*ranges)

    def do(self, key: str, handler: Callable, *args: object) -> tuple:
        """Deliver one request to the range of a key, and apply its command at once."""
        rg = self.world.at[key]
        reply = handler(rg, *args)
        if type(reply) is not Command:
            assert type(reply) is tuple, reply
            return reply
        rg.log.append(reply)
        result = self.world.apply(reply)
        rg.log.remove(reply)
        return result

    def run(self, steps: Steps) -> object:
        """Run steps of a gateway without faults, and return their result."""
        results = []

        def task() -> Steps:
            results.append((yield from steps))

        self.world.quiet()
        self.world.start(task())
        self.world.run()
        return self.world.problem or results[0]

    def versions(self, key: str) -> list[tuple]:
        return self.world.at[key].versions[key]


def behind_its_back(off: Iterable[str], lease_moves: bool, late_copy: bool) -> str | None:
    """T writes a (its anchor) and b at 11, and gets no answer.  Others finish T, and then its gateway gives up."""
    stage = Stage(off, "a", "b")
    do = stage.do
    do("a", Range.stage, T, 11, 11, ("a", "b"), "a")
    do("a", Range.prewrite, T, "a", "va", 11, "a", 11)
    do("b", Range.prewrite, T, "b", "vb", 11, "a", 11)
    # A reader recovers T, resolves its intents and removes its record.
    assert do("a", Range.push, T, "a", 11, 15, False)[0] == "staging"
    assert do("a", Range.query, T, "a", 11) == do("b", Range.query, T, "b", 11) == ("found",)
    assert do("a", Range.end, T, "a", 11, "COMMITTED", 11, 11) == ("committed", 11)
    do("a", Range.resolve, T, "a", 11)
    do("b", Range.resolve, T, "b", 11)
    do("a", Range.remove, T, "a")
    if lease_moves:
        stage.world.move_lease(stage.world.at["a"])
    if late_copy:
        # A copy of the second prewrite arrives now.  A writer meets its intent and takes T for dead.
        assert do("b", Range.prewrite, T, "b", "vb", 11, "a", 11)[1] > 11
        reply = do("a", Range.push, T, "a", 11, 30, True)
        do("b", Range.resolve, T, "b", reply[1] if reply[0] == "committed" else None)
    attempt = Attempt(T, None)
    attempt.anchor, attempt.first_ts, attempt.state = "a", 11, IN_DOUBT
    told = stage.run(Gateway(stage.world).settle_commit(attempt))
    assert stage.versions("b") == [(11, "vb", T)]
    assert not stage.world.at["b"].intents
    return "zombie" if told == "refused" else None


def told_behind_its_back(off: Iterable[str]) -> str | None:
    """A gateway learns the outcome of its removed record, with and without a lease move or a late copy."""
    found = [behind_its_back(off, moves, copy) for moves in (False, True) for copy in (False, True)]
    return next(filter(None, found), None)


def told_after_a_split(off: Iterable[str]) -> str | None:
    """T commits a and b in one range, which is then split.  A stage or an abort of the same attempt arrives."""
    stage = Stage(off, "ab")
    assert stage.do("a", Range.commit_one, T, 11, {}, {"a": "va", "b": "vb"}, {}, 11, 11, True) == ("committed", 11)
    stage.do("a", Range.split, "b")
    if stage.do("a", Range.stage, T, 11, 11, ("a", "b"), "a")[0] == "staged":
        return "twice"
    return "zombie" if stage.do("a", Range.end, T, "a", 11, "ABORTED", 0, None)[0] == "aborted" else None


def first_copy(stage: Stage) -> tuple[Attempt, Steps, tuple]:
    """Begin T's commit of a and b in one range.  Return the attempt, its gateway's steps, and the request that will get no reply."""
    attempt = stage.world.attempts[T] = Attempt(T, None)
    attempt.read_ts, attempt.writes, stage.world.chance = 11, {"a": "ta", "b": "tb"}, lambda p: p > 0.7
    stage.world.quiet()
    steps = Gateway(stage.world).conclude(Client(0, []), attempt, True)
    _, handler, args = next(steps)
    return attempt, steps, (handler, *args)


def after_a_timeout(steps: Steps) -> Steps:
    reply = TIMEOUT
    try:
        while True:
            reply = yield steps.send(reply)
    except StopIteration as stop:
        return stop.value


def second_copy_meets_a_lock(off: Iterable[str]) -> str | None:
    """The first copy of T's commit is late, and the second meets U's lock.  U ends, and the first copy arrives."""
    stage, holder = Stage(off, "ab"), Client(1, [])
    _, steps, request = first_copy(stage)
    stage.world.profile, stage.world.running["U"], holder.attempt = Profile(waits=True), holder, Attempt(U, None)
    stage.do("a", Range.read, U, {}, ["a"], 10, U)
    assert stage.run(after_a_timeout(steps)) == "refused"
    stage.do("a", Range.unlock, U)
    return "zombie" if stage.do("a", *request)[0] == "committed" else None


def push_meets_a_running_commit(off: Iterable[str]) -> str | None:
    """T has staged a and b, and its intent on b is on its way.  U meets the one on a, as a writer may in each of T's attempts."""
    stage = Stage(off, "a", "b")
    world = stage.world
    world.is_calm = True
    for name in (T, U):
        world.running[name[0]] = client = Client(0, [])
        client.attempt = Attempt(name, name[0])
    stage.do("a", Range.stage, T, 11, 11, ("a", "b"), "a")
    stage.do("a", Range.prewrite, T, "a", "ta", 11, "a", 11)
    met = stage.do("a", Range.prewrite, U, "a", "ua", 12, "a", 12)
    stage.run(WaitingGateway(world).clear(client.attempt, met, 12, True))
    return "starved" if world.at["a"].records[T].status == "ABORTED" else None


def forgotten_before_a_split(off: Iterable[str]) -> str | None:
    """T's commit is applied, and its reply is lost.  The range forgets the outcome and is split before the second copy arrives."""
    stage = Stage(off, "ab")
    attempt, steps, request = first_copy(stage)
    assert stage.do("a", *request) == ("committed", 11)
    stage.world.at["a"].forget(attempt.first_ts)
    stage.do("a", Range.split, "b")
    told = stage.run(after_a_timeout(steps))
    return "twice" if len(stage.versions("a")) > 1 else "zombie" if told == "refused" else None


def refused_by_the_wrong_side(off: Iterable[str]) -> str | None:
    """b is split off, and T commits it.  An outdated cache leads T's refusal to the left side."""
    stage = Stage(off, "ab")
    stage.do("a", Range.split, "b")
    assert stage.do("b", Range.commit_one, T, 11, {}, {"b": "vb"}, {}, 11, 11, True)[0] == "committed"
    return "zombie" if stage.do("a", Range.refuse, T, 11, "b") == ("refused",) else None


def split_after_commit(off: Iterable[str], is_forgotten: bool) -> str | None:
    """T's blind write of b is applied, and its reply is lost.  Then b is split off, and T's gateway repeats the commit."""
    stage = Stage(off, "ab")
    commit = (T, 11, {}, {"b": "vb"}, {}, 11, 11, True)
    assert stage.do("b", Range.commit_one, *commit) == ("committed", 11)
    if is_forgotten:
        stage.world.attempts[T] = type("Attempt", (), {"first_ts": 11})
        stage.world.at["b"].forget(15)
    stage.do("a", Range.split, "b")
    stage.do("b", Range.commit_one, *commit)
    return "twice" if len(stage.versions("b")) > 1 else None


def resent_after_a_split(off: Iterable[str]) -> str | None:
    """A one-range commit that is repeated at the right side is applied once, with its outcome known or forgotten."""
    return split_after_commit(off, False) or split_after_commit(off, True)


def aborted_before_a_split(off: Iterable[str]) -> str | None:
    """T writes b (its anchor) and c.  W aborts T, which leaves a tombstone.  Then b is split off with a copy of the volatile state."""
    stage = Stage(off, "ab", "c", split_way="copied")
    stage.do("c", Range.prewrite, T, "c", "vc", 11, "b", 11)
    assert stage.do("b", Range.push, T, "b", 11, 30, True) == ("aborted",)
    stage.do("c", Range.resolve, T, "c", None)
    stage.do("a", Range.split, "b")
    # T's gateway has the acknowledgement of c, and continues.
    stage.do("b", Range.prewrite, T, "b", "vb", 11, "b", 11)
    return "lost" if stage.do("b", Range.stage, T, 11, 11, ("b", "c"), "b")[0] == "staged" else None


def closed_before_a_split(off: Iterable[str]) -> str | None:
    """b is read on a follower at a closed timestamp.  Then it is split off with a copy of the volatile state, and written."""
    stage = Stage(off, "ab", split_way="copied")
    rg = stage.world.at["b"]
    rg.closing = rg.closed = 15
    stage.do("a", Range.split, "b")
    stage.do("b", Range.commit_one, T, 11, {}, {"b": "vb"}, {}, 11, 11, True)
    return "changed" if stage.versions("b")[0][0] <= 15 else None


def late_copy_after_a_split(off: Iterable[str]) -> str | None:
    """T reads b and writes a in one range, so the leaseholder may choose c.  The commit arrives after b was split off and written."""
    stage = Stage(off, "ab")
    stage.do("a", Range.split, "b")
    stage.do("b", Range.commit_one, U, 20, {}, {"b": "ub"}, {}, 20, 20, True)
    stage.do("a", Range.read, W, {}, ["a"], 30, None)
    reply = stage.do("a", Range.commit_one, T, 11, {}, {"a": "va"}, {"b": True}, 11, 11, True)
    return None if reply == MISMATCH else "order"


def pushed_while_pending(off: Iterable[str], happens: str) -> str | None:
    """T flushes b.  A reader at 15 pushes T and reads below its intent.  The push may be forgotten.  T commits."""
    stage = Stage(off, "ab")
    stage.do("b", Range.begin, T, 11, "b")
    assert stage.do("b", Range.prewrite, T, "b", "vb", 11, "b", 11, 1) == ("ok", 11)
    assert stage.do("b", Range.read, W, {}, ["b"], 15, None)[0] == "intent"
    assert stage.do("b", Range.push, T, "b", 11, 15, False) == ("pushed",)
    assert stage.do("b", Range.read, W, {T: 15}, ["b"], 15, None) == ("ok", {"b": None})
    stage.world.attempts[T] = type("Attempt", (), {"first_ts": 11})
    if happens == "lease moves":
        stage.world.move_lease(stage.world.at["b"])
    elif happens == "table is full":
        stage.world.at["b"].forget_half()
    return "order" if stage.do("b", Range.commit_flushed, T, 11, 11, ("b",), "b")[0] == "committed" else None


def read_below_a_pending_one(off: Iterable[str]) -> str | None:
    """A read that pushed a pending transaction stays valid, even if the leaseholder forgets the push."""
    found = [pushed_while_pending(off, happens) for happens in ("nothing", "lease moves", "table is full")]
    return next(filter(None, found), None)


def rolled_back_comes_late(off: Iterable[str]) -> str | None:
    """T flushes a and b, rolls b back, and commits.  A copy of b's prewrite arrives before the record is removed."""
    stage = Stage(off, "ab")
    prewrite_b = (T, "b", "vb", 11, "a", 11, 2)
    stage.do("a", Range.prewrite, T, "a", "va", 11, "a", 11, 1)
    stage.do("b", Range.prewrite, *prewrite_b)
    if "savepoint_nothing" in off:
        stage.do("b", Range.resolve, T, "b", None)
    else:
        stage.do("b", Range.prewrite, T, "b", NOTHING, 11, "a", 11, 3)
    assert stage.do("a", Range.commit_flushed, T, 11, 11, ("a", "b"), "a") == ("committed", 11)
    for k in "ab":
        stage.do(k, Range.resolve, T, k, 11)
    stage.do("b", Range.prewrite, *prewrite_b)
    assert stage.do("a", Range.push, T, "a", 11, 30, True) == ("committed", 11)
    stage.do("b", Range.resolve, T, "b", 11)
    return "lost" if stage.versions("b") else None


def collected_and_laid_again(off: Iterable[str]) -> str | None:
    """T writes b, U deletes it, and both versions are collected.  Then a copy of T's prewrite arrives."""
    stage = Stage(off, "ab")
    prewrite_b = (T, "b", "vb", 11, "a", 11)
    stage.do("a", Range.prewrite, T, "a", "va", 11, "a", 11)
    stage.do("b", Range.prewrite, *prewrite_b)
    stage.do("a", Range.stage, T, 11, 11, ("a", "b"), "a")
    stage.do("a", Range.end, T, "a", 11, "COMMITTED", 11, 11)
    for k in "ab":
        stage.do(k, Range.resolve, T, k, 11)
    stage.do("a", Range.remove, T, "a")
    assert stage.do("b", Range.commit_one, U, 13, {}, {"b": None}, {}, 13, 13, True) == ("committed", 13)
    stage.do("b", Range.collect, 15)
    assert stage.versions("b") == []
    stage.do("b", Range.prewrite, *prewrite_b)
    assert stage.do("a", Range.push, T, "a", 11, 30, True) == ("committed", 11)
    stage.do("b", Range.resolve, T, "b", 11)
    return "twice" if stage.versions("b") else None


def committed_under_the_janitor(off: Iterable[str]) -> str | None:
    """The janitor takes the PENDING transaction T for dead.  T commits before the janitor's push arrives."""
    stage = Stage(off, "ab")
    stage.world.attempts[T] = type("Attempt", (), {"first_ts": 11})
    stage.do("a", Range.begin, T, 11, "a")
    stage.do("b", Range.prewrite, T, "b", "vb", 11, "a", 11, 1)
    janitor = Gateway(stage.world).janitor(1)
    assert next(janitor) is None
    rg, handler, args = janitor.send(None)
    assert stage.do("a", Range.commit_flushed, T, 11, 11, ("b",), "a") == ("committed", 11)
    # It must resolve b before it removes the record.
    return None if janitor.send(handler(rg, *args)) else "lost"


def read_while_splitting(off: Iterable[str]) -> str | None:
    """b is split off.  Another node leads the right side and writes b before the left leaseholder has applied the split."""
    stage = Stage(off, "ab")
    left = stage.world.at["b"]
    command = left.split("b")
    left.log.append(command)
    left.begin_right(*command.args)
    assert stage.do("b", Range.commit_one, U, 25, {}, {"b": "ub"}, {}, 25, 25, True)[0] == "committed"
    return None if left.read(W, {}, ["b"], 30, None) == WAIT else "order"


def aborted_before_it_began(off: Iterable[str]) -> str | None:
    """T's first flush reaches b before its PENDING record exists.  W aborts T, and T continues."""
    stage = Stage(off, "ab")
    stage.do("b", Range.prewrite, T, "b", "vb", 11, "b", 11, 1)
    assert stage.do("b", Range.push, T, "b", 11, 30, True) == ("aborted",)
    stage.do("b", Range.resolve, T, "b", None)
    stage.do("b", Range.begin, T, 11, "b")
    return "lost" if stage.do("b", Range.commit_flushed, T, 11, 11, ("b",), "b")[0] == "committed" else None


def collected_under_a_reader(off: Iterable[str], splits: bool) -> str | None:
    """T reads b.  U deletes it, and all versions are collected.  Then T refreshes its read, and another transaction reads the past."""
    stage = Stage(off, "ab")
    stage.do("b", Range.commit_one, W, 10, {}, {"b": "wb"}, {}, 10, 10, True)
    assert stage.do("b", Range.read, T, {}, ["b"], 11, None) == ("ok", {"b": "wb"})
    assert stage.do("b", Range.commit_one, U, 13, {}, {"b": None}, {}, 13, 13, True) == ("committed", 13)
    stage.do("b", Range.collect, 15)
    if splits:
        stage.do("a", Range.split, "b")
    if stage.do("b", Range.refresh, T, {}, {"b": True}, 11, 20) == ("ok",):
        return "order"
    return "changed" if stage.do("b", Range.read, W, {}, ["b"], 12, None) == ("ok", {"b": None}) else None


def read_what_is_collected(off: Iterable[str]) -> str | None:
    """Reads below the threshold cannot be refreshed or repeated, also after a split."""
    return collected_under_a_reader(off, False) or collected_under_a_reader(off, True)


def flush_over_a_collected_deletion(off: Iterable[str]) -> str | None:
    """T reads b under READ COMMITTED.  U deletes it, and all versions are collected.  Then T flushes its update of b."""
    stage = Stage(off, "ab")
    stage.do("b", Range.commit_one, W, 10, {}, {"b": "wb"}, {}, 10, 10, True)
    assert stage.do("b", Range.read, T, {}, ["b"], 11, None) == ("ok", {"b": "wb"})
    assert stage.do("b", Range.commit_one, U, 13, {}, {"b": None}, {}, 13, 13, True) == ("committed", 13)
    stage.do("b", Range.collect, 15)
    return "update" if stage.do("b", Range.prewrite, T, "b", "tb", 11, "b", 11, 1, 0, 11)[0] == "ok" else None


def collected_value_is_used_again(off: Iterable[str]) -> str | None:
    """W writes b with a large value.  U deletes it, and the value is collected.  T writes a row with the same value."""
    stage = Stage(off, "ab")
    stage.world.profile, gateway = Profile(storage=True), Gateway(stage.world)
    for attempt, ts, value in ((W, 10, (W, "b", 1)), (U, 13, None), (T, 15, (T, "b", 1))):
        stage.do("b", Range.collect, ts - 1)
        stage.run(gateway.ask("b", Range.commit_one, attempt, ts, {}, {"b": value}, {}, ts, ts, True))
    return stage.world.problem


def collected_under_a_latched_query(off: Iterable[str]) -> str | None:
    """A latched query reads a.  U writes a and deletes b, whose versions are collected.  Then the query reads b."""
    stage = Stage(off, "ab")
    stage.world.quiet()
    stage.do("a", Range.commit_one, W, 10, {}, {"b": "wb"}, {}, 10, 10, True)
    _, first, _, high = stage.do("a", Range.read_latched, ["a"], 10)
    stage.world.run()
    _, ts = stage.do("a", Range.commit_one, U, 13, {}, {"a": "ua", "b": None}, {}, 13, 13, True)
    stage.do("b", Range.collect, ts)
    _, second, low, _ = stage.do("b", Range.read_latched, ["b"], high)
    assert first | second == {"a": None, "b": None}
    return "query" if low <= high else None


def read_during_a_round(off: Iterable[str]) -> str | None:
    """The oracle answers the round of a read latch on a.  Before that arrives, T takes a timestamp, and a query reads b.  T writes b."""
    stage = Stage(off, "ab")
    world = stage.world
    world.quiet()
    stage.do("a", Range.read_latched, ["a"], 10)
    while world.issued == 10:
        world.step(world.events.pop())
    ts = world.issue()
    stage.do("b", Range.read_latched, ["b"], 10)
    world.run()
    return "query" if stage.do("b", Range.commit_one, T, ts, {}, {"b": "tb"}, {}, ts, ts, True) == ("committed", ts) else None


def speculation_meets_a_lock(off: Iterable[str]) -> str | None:
    """U locks a.  T has read a speculatively for an update, and commits."""
    stage, attempt = Stage(off, "ab"), Attempt(T, None)
    stage.do("a", Range.read, U, {}, ["a"], 11, U)
    attempt.anchor, attempt.first_ts, attempt.writes = "a", 11, {"a": "ta"}
    reply = stage.do("a", commit_node, attempt, None, {}, [], True, Speculated({"a": None}, ["a"]))
    return "lock" if reply[0] == "committed" else None


def pushed_below_a_refresh(off: Iterable[str]) -> str | None:
    """W pushes T and reads below its intent at 15.  T commits at 17, and W refreshes up to 20 before the intent is resolved."""
    stage = Stage(off, "ab")
    stage.do("b", Range.prewrite, T, "b", "vb", 11, "b", 11, 1)
    assert stage.do("b", Range.push, T, "b", 11, 15, False) == ("pushed",)
    assert stage.do("b", Range.commit_flushed, T, 17, 11, ("b",), "b") == ("committed", 17)
    return "order" if stage.do("b", Range.refresh, W, {T: 15}, {"b": False}, 15, 20) == ("ok",) else None


def later_statement_reads_more(off: Iterable[str], profile: Profile) -> str | None:
    """Under READ COMMITTED, T updates a.  U writes b, and T's next statement reads it."""
    stage = Stage(off, "ab")
    world, client = stage.world, Client(1, [("r", "a"), ("w", "a"), ("n", ""), ("r", "b")], READ_COMMITTED)
    world.quiet()
    world.profile, world.chance = profile, lambda p: p > 0.5
    world.start(LatchingGateway(world).run(client), client)
    while not (client.attempts and client.attempts[0].writes):
        world.step(world.events.pop())
    ts = world.issue()
    stage.do("b", Range.commit_one, U, ts, {}, {"b": "ub"}, {}, ts, ts, True)
    world.run()
    assert client.attempt.snapshots[-1].reads == [("b", "ub")]
    return "view" if client.attempt.commit_ts < ts else None


def commit_after_a_plain_query(off: Iterable[str]) -> str | None:
    return later_statement_reads_more(off, Profile())


def commit_after_a_latched_query(off: Iterable[str]) -> str | None:
    return later_statement_reads_more(off, Profile(node_commits=True, latched_reads=True))


def read_just_before_a_split(off: Iterable[str]) -> str | None:
    """b is read at the oracle's newest timestamp and split off.  T commits b at that timestamp."""
    stage = Stage(off, "ab")
    ts = stage.world.issue()
    stage.do("b", Range.read, W, {}, ["b"], ts, None)
    stage.do("a", Range.split, "b")
    return "changed" if stage.do("b", Range.commit_one, T, ts, {}, {"b": "tb"}, {}, ts, ts, True) == ("committed", ts) else None
