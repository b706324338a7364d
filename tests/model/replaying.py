"""Gateways that replay a transaction after a conflict (rules 39 and 40), in the world of the commit protocol.

The client sees the values of plain reads, and a number from a sequence.  It does not see what a locking update has read.  The verdict
must explain everything that the client saw in *any* attempt by the attempt that committed.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

from tests.model.anyone import Attempt, Steps
from tests.model.gateway import Client, Gateway, nothing
from tests.model.history import history
from tests.model.workload import Program
from tests.model.world import World

ATTEMPTS_MAX = 4

RULES = {
    "replay_compare": "a replay goes on only if every read gives what the client has seen",
    "replay_compare_absent": "... also if the client has seen no row",
    "replay_known": "a transaction with an unknown outcome is not replayed",
    "replay_effects": "a replay takes the numbers that were drawn before",
    "replay_new_id": "an attempt that has sent a write or a commit does not pass its id on",
}


class Seen:
    """What a client has seen, and where its running attempt is."""

    def __init__(self) -> None:
        self.reads: list[list[tuple[str, Any]]] = []
        """For each finished statement that reads, what it has shown."""
        self.number: int | None = None
        self.position = 0
        self.differs = False
        self.keeps_locks = False
        """Whether the attempt ended in a statement, before it had sent a write."""


class ReplayingGateway(Gateway):
    """The gateways of a history."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.seen: dict[int, Seen] = {}
        self.drawn = 0

    def run(self, client: Client) -> Steps:
        """Run a client's transaction, and replay it while it conflicts."""
        world, seen = self.world, self.seen.setdefault(client.id, Seen())
        client.invoked, outcome = world.clock, "restart"
        for number in range(ATTEMPTS_MAX):
            inherits = seen.keeps_locks or (number > 0 and "replay_new_id" in self.off)
            attempt = Attempt(client.attempts.pop().id if inherits else (client.id, number), client.id)
            client.attempts.append(attempt)
            world.attempts[attempt.id] = attempt
            world.seen["replay under the same id"] += inherits
            seen.position, seen.keeps_locks = 0, False
            outcome = yield from self.attempt(client, attempt)
            if seen.differs or outcome == "committed" or (outcome == "unknown" and "replay_known" not in self.off):
                break
        world.seen["replay differs"] += seen.differs
        world.seen["replay commits"] += number > 0 and outcome == "committed" and any(seen.reads)
        client.told, client.attempt = outcome if outcome in ("committed", "unknown") else "aborted", attempt
        if outcome != "unknown":
            client.returned = world.clock

    def execute(self, attempt: Attempt, program: Program) -> Steps:
        """Draw the client's number, and run its statements."""
        seen, number = self.seen[attempt.client], self.seen[attempt.client].number
        if number is None or "replay_effects" in self.off:
            number = self.drawn = self.drawn + 1
        seen.number = seen.number or number
        attempt.misread = number != seen.number
        is_done = yield from super().execute(attempt, program)
        seen.keeps_locks = not is_done and not attempt.laid and not seen.differs
        return is_done

    def query(self, attempt: Attempt, op: str, keys: str) -> Steps:
        """Run a statement that reads, and show its values or compare them."""
        seen, before = self.seen[attempt.client], len(attempt.reads)
        if not (yield from super().query(attempt, op, keys)):
            return False
        shown = [] if op == "u" else sorted(attempt.reads[before:], key=lambda read: read[0])
        if seen.position == len(seen.reads):
            seen.reads.append(shown)
        earlier = seen.reads[seen.position]
        seen.position += 1
        attempt.reads += earlier
        compared = [read for read in earlier if read[1] is not None or "replay_compare_absent" not in self.off]
        seen.differs = "replay_compare" not in self.off and any(read not in shown for read in compared)
        return not seen.differs

    def unlock_all(self, attempt: Attempt) -> Steps:
        """Release the locks, unless the replay takes them over."""
        return nothing() if self.seen[attempt.client].keeps_locks else super().unlock_all(attempt)


def violations(off: frozenset[str], histories: int, *, stop: int = 0) -> tuple[Counter[str], Counter[str]]:
    """Run histories, until `stop` violations if that is not 0.  Return the violations by kind, and the counts of events."""
    kinds, events = Counter[str](), Counter[str]()
    for seed in range(histories):
        kind, world, _ = history(seed, off, gateways=ReplayingGateway)
        events.update(world.seen)
        kinds.update([kind] if kind else [])
        if stop and kinds.total() >= stop:
            break
    return kinds, events


def show(histories: int) -> bool:
    """Print the violations with all rules, and without each.  Return whether there are none with all."""
    kinds, events = violations(frozenset(), histories)
    print(f"{'all':24s}{dict(kinds)}  { ({what: count for what, count in sorted(events.items()) if what.startswith('replay')}) }")
    for rule in RULES:
        print(f"{rule:24s}{dict(violations(frozenset({rule}), histories, stop=10)[0])}")
    return not kinds
