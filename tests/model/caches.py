"""The row cache, the span cache (rule 60) and the dead spans (rule 46) of a replica's store.  Compare `dsdb/storage/columnar`.

They see only what the storage engine writes, and nothing of leases, splits or garbage collection.

Invariants:
- Each answer equals that of the replica's versions and single intents.  Otherwise the history has `cache`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from tests.model.state import RangeState


class Entry(NamedTuple):
    """The newest version of a key, and whether it has a single intent.  ts 0: no version."""

    ts: int
    value: Any
    has_intent: bool


class Caches:
    """What a store remembers of one replica."""

    def __init__(self, state: RangeState) -> None:
        self.state, self.off = state, state.off
        self.rows: dict[str, Entry] = {}
        self.spans: dict[str, tuple[int, list[Any]]] = {}
        """The timestamp of a scan, and its rows."""
        self.dead: dict[str, int] = {}
        """The keys of dead spans, and since when they are dead."""
        self.found_dead: dict[str, int] = {}
        """Those that a scan of a storage snapshot has found.  It ends at the next read."""

    def copy_for(self, state: RangeState) -> Caches:
        copy = Caches(state)
        copy.rows, copy.spans, copy.dead = dict(self.rows), dict(self.spans), dict(self.dead)
        return copy

    # ---- Batches ----

    def note_write(self, key: str) -> bool:
        """Take a key out of all spans.  Return whether it has an entry to update."""
        if self.state.is_follower and "cached_followers" in self.off:
            return False
        if "span_written" not in self.off:
            self.spans = {span: found for span, found in self.spans.items() if key not in span}
        if "dead_cut" not in self.off:
            self.dead.pop(key, None)
        if "dead_snapshot" not in self.off:
            self.found_dead.pop(key, None)
        return key in self.rows

    def note_version(self, key: str, ts: int, value: Any) -> None:
        if self.note_write(key) and "cached_versions" not in self.off:
            self.rows[key] = self.rows[key]._replace(ts=ts, value=value)

    def note_intent(self, key: str, is_written: bool) -> None:
        if self.note_write(key) and ("cached_intents" if is_written else "cached_resolved") not in self.off:
            self.rows[key] = self.rows[key]._replace(has_intent=is_written)

    def note_block(self, key: str) -> None:
        if self.note_write(key) and "cached_blocks" not in self.off:
            del self.rows[key]

    def note_deleted_span(self) -> None:
        self.dead.clear()
        if "cached_spans" not in self.off:
            self.rows.clear()
        if "span_replaced" not in self.off:
            self.spans.clear()

    # ---- Reads ----

    def read(self, span: str, ts: int) -> None:
        """Answer a read at ts, and a refresh from there, from each cache that can.  Fill the caches."""
        off, state = self.off, self.state
        newest = [Entry(*(state.versions[k] or [(0, None)])[-1][:2], k in state.intents) for k in span]
        rows = [next((value for at, value, _ in reversed(state.versions[k]) if at <= ts), None) for k in span]
        changed = [entry.has_intent or entry.ts > ts for entry in newest]
        self.dead, self.found_dead = self.dead | self.found_dead, {}
        for k, stored, row, has_changed in zip(span, newest, rows, changed):
            entry = self.rows.setdefault(k, stored)
            if (entry.has_intent and "cached_intent_read" not in off) or (entry.ts > ts and "cached_past_read" not in off):
                self.expect("row cache miss", has_changed)
            else:
                self.expect("row cache hit", entry.value == row and not has_changed)
            if k in self.dead and (self.dead[k] <= ts or "dead_since" in off):
                self.expect("dead key skipped", row is None and not has_changed)
            elif row is None and (not has_changed or "dead_checked" in off):
                self.found_dead[k] = ts
        if span in self.spans and (self.spans[span][0] <= ts or "span_past_read" in off):
            self.expect("span cache hit", self.spans[span][1] == rows and not any(changed))
        elif not any(changed) or "span_checked" in off:
            self.spans[span] = ts, rows

    def expect(self, event: str, is_right: bool) -> None:
        self.state.world.seen[event] += 1
        if not is_right:
            self.state.world.problem = "cache"
