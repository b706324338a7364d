"""Splits of a range by one applied command.  Compare `dsdb/store/range_changes/split.py`.

    left, a b c ──split at b──▶ all waits ──applied──▶ left, a
                                             └───────▶ right, b c: all replicated state of its keys, outcomes and floor

The log has no volatile state.  The right side may begin in one of three ways (`World.split_way`):

    fresh     without volatile state, and with a low water issued after its lease began, like any other lease
    command   without volatile state, and with a low water that the left leaseholder took under the latches and put into the command
    copied    with the left leaseholder's timestamp cache, pushes and tombstones, if its own first leaseholder is on the same node

Invariants:
- Between evaluation and application nothing else of the range is evaluated, so the right side may begin elsewhere before the left
  leaseholder has applied the split.
"""

from tests.model.records import Records
from tests.model.state import MISMATCH, WAIT, Command, RangeState, Volatile


class Splitting(Records):
    """Requests that split a range."""

    def split(self, key: str) -> object:
        """Split the range.  `key` and all later keys go to a new one."""
        if key not in self.versions or key == self.keys[0]:
            return MISMATCH
        if self.log and ("split_latch" not in self.off or any(command.is_split for command in self.log)):
            return WAIT
        if self.lookups:
            return WAIT
        if any(key in block.span[1:] for block in self.blocks.values()) and "block_not_split" not in self.off:
            return MISMATCH
        if "revoke_before_split" not in self.off and self.has_readers(self.keys):
            return WAIT
        low = self.world.issue() if self.world.split_way == "command" else 0
        command = Command((), self.apply_split, key, low, self.closing)
        command.is_split = True
        return command

    def apply_split(self, key: str, low: int, closed: int) -> tuple:
        """Apply the split on a replica of the left side.  The right side may have begun already."""
        if self.world.at[key] is self:
            self.begin_right(key, low, closed)
        self.generation += 1
        gone = [k for k in self.keys if k >= key]
        self.keys = "".join(k for k in self.keys if k < key)
        for k in gone:
            del self.versions[k]
            self.intents.pop(k, None)
            self.cache.pop(k, None)
            self.locks.pop(k, None)
        self.blocks = {name: block for name, block in self.blocks.items() if block.span[0] < key}
        self.records = {attempt: record for attempt, record in self.records.items() if record.anchor < key}
        return ("ok",)

    def begin_right(self, key: str, low: int, closed: int) -> None:
        """Create the right side.  low, closed: timestamps from the split command."""
        world, off = self.world, self.off
        right = type(self)(world, "".join(k for k in self.keys if k >= key))
        for k in right.keys:
            right.versions[k] = list(self.versions[k])
            if k in self.intents:
                right.intents[k] = self.intents[k]
        right.blocks = {name: block for name, block in self.blocks.items() if block.span[0] >= key}
        right.large, right.caches = set(self.large), self.caches and self.caches.copy_for(right)
        right.records = {attempt: record for attempt, record in self.records.items() if record.anchor >= key}
        if "split_outcomes" not in off:
            right.outcomes = dict(self.outcomes)
        if "split_floor" not in off:
            right.floor = self.floor
        if "gc_split" not in off:
            right.threshold = self.threshold
        if "split_closed" not in off:
            right.closed = max(self.closed, closed)
        if world.split_way == "copied":
            right.inherited = self.volatile()
        elif world.split_way == "command":
            right.inherited = Volatile({}, low, low, low, {}, {})
        self.begin_lease(right)
        world.add_right(self, right)

    def begin_lease(self, right: RangeState) -> None:
        """Begin the right side's first lease."""
        world, off = self.world, self.off
        if right.inherited is not None:
            right.inherited.give(right)
        elif "split_low_water" in off:
            right.reset(0)
        elif "split_low_water_fresh" in off:
            right.reset(max(self.lease_ts, world.issued - world.rng.randint(1, 4)))
        else:
            right.reset(world.issue())
        right.lease_ts = right.low

    def volatile(self) -> Volatile:
        """Return the volatile state that a right side on the same node takes over."""
        off = self.off
        cache = dict(self.cache) if "split_copy_cache" not in off else {}
        low = self.low if "split_copy_cache" not in off else 0
        if "split_copy_tombstones" in off:
            return Volatile(cache, low, 0, 0, {}, {})
        return Volatile(cache, low, self.record_low, self.push_low, dict(self.pushes), dict(self.tombs))
