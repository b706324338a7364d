"""Gateways that replay a transaction after a conflict (rules 39 and 40).

The client sees the values of plain reads, and a number from a sequence.  It does not see what a locking update has read.  The verdict
must explain everything that the client saw in *any* attempt by the attempt that committed.
"""

from __future__ import annotations

from typing import Any

from tests.model.anyone import Attempt, Steps
from tests.model.gateway import Client, nothing
from tests.model.speculation import SpeculatingGateway
from tests.model.workload import Program
from tests.model.world import World

ATTEMPTS_MAX = 4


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


class ReplayingGateway(SpeculatingGateway):
    """The gateways of a history."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.seen: dict[int, Seen] = {}
        self.drawn = 0

    def run(self, client: Client) -> Steps:
        """Run a client's transaction, and replay it while it conflicts."""
        if not client.replays:
            yield from super().run(client)
            return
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
        if attempt.client not in self.seen:
            return (yield from super().execute(attempt, program))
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
        if attempt.client not in self.seen:
            return (yield from super().query(attempt, op, keys))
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
        return nothing() if attempt.client in self.seen and self.seen[attempt.client].keeps_locks else super().unlock_all(attempt)
