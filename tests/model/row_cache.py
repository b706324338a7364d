"""A model of the row cache and the span cache (rule 60): three stores apply the logs of their ranges at their own pace, and answer reads.

Ranges split, leases move, replicas are removed or catch up by Raft snapshots, and a store collects old versions without telling its caches.
The caches know nothing of all this: they only see what their engine writes.  Each answer must equal that of a store without caches, which
has applied every command.  Compare `row_cache.py` and `span_cache.py` in `dsdb/storage/columnar`.
"""

import random
from typing import NamedTuple

from tests.model.replicated_locks import Broken

KEYS, STEPS = range(4), 150

RULES = {
    "cached_versions": "a new version replaces the one of its entry",
    "cached_intents": "an intent that is laid joins the entry of its key",
    "cached_resolved": "... and leaves it when it is resolved",
    "cached_blocks": "a new block removes the entries of its keys",
    "cached_spans": "... and so does a deleted span, as before a Raft snapshot",
    "cached_followers": "all this holds also while the store has no lease",
    "cached_intent_read": "a read or refresh asks the engine if the entry has an intent",
    "cached_past_read": "... or a version above its timestamp",
    "span_written": "any write within a cached span drops it",
    "span_replaced": "... and so does a deleted span",
    "span_checked": "a span is kept only without intents and newer versions",
    "span_past_read": "... and answers no scan below the one that found its rows",
}


class Entry(NamedTuple):
    """The newest version of a key, and the timestamp of its intent.  ts 0: no version; value None: no row; intent 0: none."""

    ts: int
    value: int | None
    intent: int


class Command(NamedTuple):
    """kind: put, lay, commit or abort of an intent, or block.  A block has a version for each of its keys."""

    kind: str
    keys: range
    ts: int
    value: int | None


class Engine:
    """The versions and intents of one store."""

    def __init__(self) -> None:
        self.versions: dict[int, list[tuple[int, int | None]]] = {key: [] for key in KEYS}
        self.intents = dict.fromkeys(KEYS, 0)

    def apply(self, command: Command) -> None:
        for key in command.keys:
            self.intents[key] = command.ts if command.kind == "lay" else 0
            if command.kind not in ("lay", "abort"):
                self.versions[key].append((command.ts, command.value))

    def read(self, key: int, ts: int) -> object:
        if 0 < self.intents[key] <= ts:
            return "intent"
        return next((value for at, value in reversed(self.versions[key]) if at <= ts), None)

    def has_changed(self, key: int, low: int) -> bool:
        return bool(self.intents[key]) or any(at > low for at, _ in self.versions[key])


class Store(Engine):
    """An engine with both caches."""

    def __init__(self, off: frozenset[str]) -> None:
        super().__init__()
        self.off = off
        self.cache: dict[int, Entry] = {}
        self.spans: dict[range, tuple[int, list[object]]] = {}
        """The timestamp of a scan, and its rows."""

    def drop_spans(self, keys: range, rule: str) -> None:
        self.spans = {span: found for span, found in self.spans.items() if rule in self.off or set(span).isdisjoint(keys)}

    def scan(self, span: range, ts: int) -> list[object]:
        if span in self.spans and (self.spans[span][0] <= ts or "span_past_read" in self.off):
            return self.spans[span][1]
        rows = [self.read(key, ts) for key in span]
        if "intent" not in rows and ("span_checked" in self.off or not any(self.has_changed(key, ts) for key in span)):
            self.spans[span] = ts, rows
        return rows

    def note(self, command: Command) -> None:
        self.drop_spans(command.keys, "span_written")
        for key in [key for key in command.keys if key in self.cache]:
            entry, kind = self.cache[key], command.kind
            if kind in ("put", "commit") and "cached_versions" not in self.off:
                entry = Entry(command.ts, command.value, entry.intent)
            if kind == "lay" and "cached_intents" not in self.off:
                entry = entry._replace(intent=command.ts)
            if kind in ("commit", "abort") and "cached_resolved" not in self.off:
                entry = entry._replace(intent=0)
            self.cache[key] = entry
            if kind == "block" and "cached_blocks" not in self.off:
                del self.cache[key]

    def replace(self, keys: range, source: Engine) -> None:
        """Delete a span, and copy it from another engine."""
        self.drop_spans(keys, "span_replaced")
        for key in keys:
            self.versions[key], self.intents[key] = list(source.versions[key]), source.intents[key]
            if "cached_spans" not in self.off:
                self.cache.pop(key, None)

    def collect(self, threshold: int) -> None:
        for versions in self.versions.values():
            old = [version for version in versions if version[0] <= threshold]
            versions[: len(old)] = [version for version in old[-1:] if version[1] is not None]

    def entry(self, key: int, ts: int) -> Entry | None:
        """Return the entry of a key, if it decides a read at a timestamp or a refresh from there."""
        entry = self.cache.setdefault(key, Entry(*(self.versions[key] or [(0, None)])[-1], self.intents[key]))
        is_undecided = (entry.intent and "cached_intent_read" not in self.off) or (entry.ts > ts and "cached_past_read" not in self.off)
        return None if is_undecided else entry


class Range:
    """applied: how much of the log each store has applied; None without a replica."""

    def __init__(self, keys: range, applied: list[int | None], holder: int) -> None:
        self.keys, self.applied, self.holder = keys, applied, holder
        self.log: list[Command] = []


class CachedStores:
    """One history."""

    def __init__(self, seed: int, off: frozenset[str]) -> None:
        self.rng, self.off = random.Random(seed), off
        self.truth, self.stores = Engine(), [Store(off) for _ in range(3)]
        self.ranges = [Range(KEYS, [0, 0, 0], 0)]
        self.ts = self.threshold = 0

    def run(self) -> None:
        steps = (*[self.write, self.read] * 4, self.catch_up, self.move_lease, self.send_snapshot, self.remove, self.split, self.tidy)
        for self.ts in range(1, STEPS):
            self.rng.choice(steps)(self.rng.choice(self.ranges), self.rng.randrange(len(self.stores)))

    def write(self, rg: Range, _: int) -> None:
        key, intents = self.rng.choice(rg.keys), self.truth.intents
        kind = self.rng.choice(("commit", "abort") if intents[key] else ("put", "lay", "block"))
        keys = rg.keys if kind == "block" and not any(intents[each] for each in rg.keys) else range(key, key + 1)
        rg.log.append(Command(kind, keys, self.ts, self.rng.choice((self.ts, self.ts, None))))
        self.truth.apply(rg.log[-1])
        self.catch_up(rg, rg.holder)

    def read(self, rg: Range, at: int) -> None:
        """Read at the leaseholder, or at a replica for which it has given a read index (rule 34)."""
        store, key = self.stores[at if rg.applied[at] == len(rg.log) else rg.holder], self.rng.choice(rg.keys)
        ts = max(self.threshold, self.ts - self.rng.choice((0, 0, 10)))
        if store.scan(rg.keys, ts) != [self.truth.read(each, ts) for each in rg.keys]:
            raise Broken("a scan has a wrong result")
        entry = store.entry(key, ts)
        if (store.read(key, ts) if entry is None else entry.value) != self.truth.read(key, ts):
            raise Broken("a read has a wrong result")
        if (entry is None and store.has_changed(key, ts)) != self.truth.has_changed(key, ts):
            raise Broken("a refresh has a wrong result")
        if entry is None and not self.truth.has_changed(key, ts):
            raise Broken("an entry shows a change that its key does not have")

    def catch_up(self, rg: Range, at: int) -> None:
        if rg.applied[at] is not None:
            for command in rg.log[rg.applied[at] :]:
                self.stores[at].apply(command)
                if at == rg.holder or "cached_followers" not in self.off:
                    self.stores[at].note(command)
            rg.applied[at] = len(rg.log)

    def move_lease(self, rg: Range, at: int) -> None:
        self.catch_up(rg, at)
        rg.holder = rg.holder if rg.applied[at] is None else at

    def send_snapshot(self, rg: Range, at: int) -> None:
        if at != rg.holder:
            self.stores[at].replace(rg.keys, self.stores[rg.holder])
            rg.applied[at] = len(rg.log)

    def remove(self, rg: Range, at: int) -> None:
        if at != rg.holder:
            self.stores[at].replace(rg.keys, Engine())
            rg.applied[at] = None

    def split(self, rg: Range, _: int) -> None:
        """Split a range.  A store that lags gets the right side only by a snapshot."""
        if len(rg.keys) > 1 and self.rng.random() < 0.3:
            cut = self.rng.randrange(1, len(rg.keys))
            self.ranges.append(Range(rg.keys[cut:], [0 if each == len(rg.log) else None for each in rg.applied], rg.holder))
            rg.keys = left = rg.keys[:cut]
            rg.log = [each._replace(keys=range(each.keys.start, min(each.keys.stop, left.stop))) for each in rg.log]

    def tidy(self, _: Range, at: int) -> None:
        """Collect versions, and evict an entry."""
        self.threshold = max(self.threshold, self.ts - 15)
        self.stores[at].collect(self.threshold)
        self.stores[at].cache.pop(self.rng.choice(KEYS), None)
