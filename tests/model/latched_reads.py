"""Reads that skip the oracle or the leaseholder: latched queries (rule 62), read leases (rule 63) and read indexes (rule 34).

Compare `dsdb/txn/isolation/` and `dsdb/store/requests/local_reads.py`.

Not here: the leaseholder's side (`Range.read_latched`), and how a store gets a lease (`read_leases`).
"""

from tests.model.anyone import NEVER, Attempt, Snapshot, Steps
from tests.model.gateway import Client
from tests.model.leaseholder import Range
from tests.model.levels import MixedGateway
from tests.model.state import TIMEOUT
from tests.model.workload import Program


class LatchingGateway(MixedGateway):
    """Tries these reads first.  A gateway may be on any store for each read."""

    def lease_reader(self, key: str) -> Range | None:
        """Return the state of some holder of a read lease.  That may still belong to the left side of a split."""
        world = self.world
        readers = [state for rg in world.ranges for state in rg.group.readers(key)] if world.profile.read_leases else []
        return world.rng.choice(readers) if readers and world.chance(0.8) else None

    def read(self, attempt: Attempt, keys: list[str], lock: bool, mark: int | None = None) -> Steps:
        world, key = self.world, keys[0]
        if world.profile.read_leases and not lock and not attempt.laid:
            args = attempt.id, attempt.ignored, [key], attempt.read_ts, None
            state, event = self.lease_reader(key), "read under a read lease"
            if state is None and world.chance(0.2):
                state, event = (yield from self.follower_at_read_index(world.at[key], args)), "read at a read index"
            if state and (reply := state.read(*args))[0] == "ok":
                world.seen[event] += 1
                return reply[1]
        return (yield from super().read(attempt, keys, lock, mark))

    def follower_at_read_index(self, rg: Range, args: tuple) -> Steps:
        """Have the leaseholder record a read.  Return the state of a follower, if that has applied as much."""
        follower = rg.group.any_follower()
        rg.group.send_append(follower)
        reply = yield rg, Range.read_index, args
        return follower.state if reply[0] == "ok" and (follower.applied >= reply[1] or "read_index_applied" in self.off) else None

    # ---- Latched queries ----

    def may_latch(self, steps: Program) -> bool:
        return self.is_latchable(steps) and self.world.chance(0.8)

    def attempt(self, client: Client, attempt: Attempt) -> Steps:
        if not client.replays and self.may_latch(client.program) and (found := (yield from self.query_latched(attempt, client.program))):
            attempt.reads, attempt.commit_ts = found
            return "committed"
        return (yield from super().attempt(client, attempt))

    def statement(self, attempt: Attempt, steps: Program) -> Steps:
        invoked = self.world.clock
        # Only a statement under READ COMMITTED begins without a timestamp.
        if not attempt.read_ts and self.may_latch(steps) and (found := (yield from self.query_latched(attempt, steps))):
            attempt.snapshots[-1] = Snapshot(invoked, found[0], [], is_newest=True)
            if "latched_commit_above" not in self.off:
                attempt.borrowed = max(attempt.borrowed, found[1])
            return True
        return (yield from super().statement(attempt, steps))

    def query_latched(self, attempt: Attempt, steps: Program) -> Steps:
        """Return the rows of a query, and a timestamp at or above their versions.  None: it must run again with a timestamp."""
        world, began = self.world, self.world.issued
        known, low, high, rows = world.recent(), 0, NEVER, []
        todo = [k for _, keys in steps for k in keys if k not in attempt.writes]
        while todo:
            if state := self.lease_reader(todo[0]):
                reply = state.newest_rows(todo[:1], known)
                world.seen["latched read under a read lease"] += 1
                yield None
            else:
                keys = self.together(todo) if world.chance(0.5) else todo[:1]
                reply = yield from self.call(world.at[todo[0]], Range.read_latched, keys, known)
            if reply is TIMEOUT or reply[0] != "ok":
                if "latched_not_mixed" not in self.off:
                    return None
                attempt.read_ts = yield "oracle"
                if not (values := (yield from self.read(attempt, todo[:1], False))):
                    return None
                reply = "ok", values, low, high if rows else attempt.read_ts
            _, values, ts, holds_to = reply
            low, high = max(low, ts), min(high, holds_to)
            if low > high and "latched_common" not in self.off:
                world.seen["latched query run again"] += 1
                return None
            known, rows, todo = high, [*rows, *values.items()], [k for k in todo if k not in values]
        world.seen["latched query"] += 1
        world.queries.append((began, world.issued, rows))
        return rows, low
