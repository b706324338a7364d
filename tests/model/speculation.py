"""Speculative attempts, which read without a message and have their commit compare the values (rule 65).

    any values ─▶ statements ─┬─ one request to a node, which carries the values; a follower may answer it (rule 66)
                              └─ lock, read and compare them all, then commit as a serializable attempt

Compare `dsdb/txn/speculation`.

Not here: the node's check (`node_commits`).
"""

from typing import Any

from tests.model.anyone import Attempt, Steps
from tests.model.gateway import Client
from tests.model.latched_reads import LatchingGateway
from tests.model.levels import PRESENT
from tests.model.node_commits import Speculated, commit_node
from tests.model.state import NOTHING, Future
from tests.model.workload import Program


class SpeculatingGateway(LatchingGateway):
    """Runs the first attempt of most small transactions speculatively, at every level."""

    def attempt(self, client: Client, attempt: Attempt) -> Steps:
        world = self.world
        is_first = len(client.attempts) == 1 and not client.replays
        if not (world.profile.speculation and is_first and all(op not in "fpbm" for op, _ in client.program) and world.chance(0.6)):
            return (yield from super().attempt(client, attempt))
        speculated = yield from self.speculate(attempt, client.program)
        outcome = None
        if attempt.writes and world.chance(0.75):
            outcome = yield from self.commit_speculated(attempt, speculated)
            world.seen["speculative commit"] += outcome == "committed"
        if outcome is None:
            is_right = yield from self.confirm(attempt, speculated)
            world.seen["speculation confirmed" if is_right else "speculation failed"] += 1
            outcome = yield from self.conclude(client, attempt, is_right)
        return "restart" if outcome == "refused" or (outcome == "unknown" and "speculated_unknown" in self.off) else outcome

    def speculate(self, attempt: Attempt, program: Program) -> Steps:
        """Run the statements, and return the values and locks on which they rely."""
        speculated = Speculated({}, [])
        for op, keys in program:
            yield None
            for k in [k for k in keys if k not in attempt.writes and op not in "wd"]:
                value = speculated.values.get(k, self.any_value(k))
                if op == "e" and value is not None:
                    attempt.present[k], value = (0, 0), PRESENT
                else:
                    speculated.values[k] = value
                attempt.reads.append((k, value))
                if op in "ul":
                    speculated.locks.append(k)
            if op in "wdu":
                attempt.write(keys, None if op == "d" else (attempt.id, keys))
        return speculated

    def any_value(self, key: str) -> Any:
        """Return the newest value of a key or, at times, one that is outdated or not committed."""
        rg = self.world.at[key]
        values = [None, *[value for _, value, _ in rg.versions[key]]]
        if (intent := rg.intents.get(key)) and intent.value != NOTHING and self.world.chance(0.5):
            return intent.value
        return values[-1] if self.world.chance(0.8) else self.world.rng.choice(values)

    def commit_speculated(self, attempt: Attempt, speculated: Speculated) -> Steps:
        """Send the commit to one node.  Returns as `commit_at_node` does."""
        world = self.world
        attempt.first_ts, attempt.anchor = world.recent(), next(iter(attempt.writes))
        ts = attempt.first_ts if "speculated_fresh" in self.off else (yield "oracle") if world.chance(0.5) else None
        answer = Future(world)

        def send() -> Steps:
            answer.settle((yield world.at[attempt.anchor], commit_node, (attempt, ts, {}, list(attempt.present), True, speculated, answer)))

        world.start(send())
        return (yield from self.outcome_at_node(attempt, (yield answer)))

    def confirm(self, attempt: Attempt, speculated: Speculated) -> Steps:
        """Read everything again at a fresh timestamp.  Returns whether the values are the same."""
        attempt.read_ts = yield "oracle"
        if not attempt.writes and "speculated_read_only" in self.off:
            return True
        for k in (*speculated.locks, *speculated.values):
            values = yield from self.read(attempt, [k], k in speculated.locks)
            if not values or (values[k] != speculated.values[k] and "speculated_confirmed" not in self.off):
                return False
            if "speculated_refreshed" not in self.off:
                attempt.spans[k] = True
        is_present = yield from self.refresh_present(attempt, list(attempt.present), attempt.read_ts)
        self.hold_written(attempt)
        return is_present
