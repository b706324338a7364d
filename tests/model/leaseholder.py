"""A range at its leaseholder: the checks of each request and the effect of each Raft command.  Compare `dsdb/store/evaluation/evaluate.py`.

A handler runs under the latches of its keys.  It returns a reply, WAIT (a latch is held, so deliver the request again later), or a Command.
 The keys of a Command stay latched until it is applied.  `apply` then returns the reply.

    commit_one, refuse                         one-range commit: one command, decided by the first outcome in the log
    prewrite, query, resolve                   intents of a many-range commit
    read, refresh                              and the timestamp cache
    stage, push, end, remove                   its record: `tests/model/records.py`
    split                                      `tests/model/split.py`
    write_block, roll_back_block               `tests/model/block_intents.py`
"""

from typing import Any

from tests.model import large_values
from tests.model.block_intents import BlockIntents
from tests.model.state import DECLINED, MISMATCH, NOTHING, UPDATE, WAIT, AttemptId, Command, Intent, Record, Step

Ignored = dict[AttemptId, int]
"""attempt → timestamp below which its intents may be ignored, because it was pushed or aborted."""
Own = dict[str, int] | int | None


class Range(BlockIntents):
    """A range at its leaseholder."""

    def apply(self, command: Command) -> tuple[tuple, list[tuple]]:
        """Apply a command, here or at a follower.  Returns its reply, and those of the steps that it carries."""
        carried = [self.apply_step(step) for step, _ in command.steps]
        if self.lacks(command.home) and "split_fits_at_apply" not in self.off:
            return MISMATCH, carried
        result = command.apply.__func__(self, *command.args)
        self.closed = max(self.closed, command.closed)
        self.large |= command.large
        if self.world.profile.storage and not self.is_follower:
            large_values.check(self)
        return result, carried

    def apply_members(self, members: tuple) -> tuple:
        self.members, self.generation = members, self.generation + 1
        return ("ok",)

    # ---- Reads ----

    def read(self, attempt: AttemptId, ignored: Ignored, keys: list[str], ts: int, lock: AttemptId | None, own: Own = None) -> object:
        """Return values at ts, or the first foreign intent that may matter.

        lock: the attempt that wants an unreplicated lock.  own: key → sequence of the reader's own write there; or its mark.
        """
        if self.lacks(keys):
            return MISMATCH
        if ts < self.threshold and "gc_reads" not in self.off:
            return ("below",)
        side = self.old if self.old and self.world.chance(0.5) else self
        if self.latched(keys):
            return WAIT
        for k in keys:
            intent = side.undecided(k)
            if intent and intent.attempt != attempt and intent.ts <= ts and ignored.get(intent.attempt, -1) < ts:
                return "intent", k, intent, side.visible(k, ts)
        if lock is not None:
            k = keys[0]
            if holders := [holder for holder in self.locks.get(k, ()) if holder != lock]:
                return "locked", k, holders[0]
            self.locks[k] = {lock: UPDATE}
            if (versions := self.history(k)) and versions[-1][0] > ts:
                return "newer", versions[-1][0]
        if self.caches:
            self.caches.read("".join(keys), ts)
        values = {k: side.visible(k, ts) if (value := self.own_value(attempt, k, own)) == NOTHING else value for k in keys}
        if side is self and "read_cache" not in self.off:
            for k in keys:
                if values[k] is not None or len(keys) == 1 or "read_cache_absent" not in self.off:
                    if "read_cache_under_latch" in self.off and self.world.chance(0.5):
                        self.world.later(self.note, k, ts, attempt)
                    else:
                        self.note(k, ts, attempt)
        return "ok", values

    def own_value(self, attempt: AttemptId, key: str, own: Own) -> Any:
        """Return the transaction's own flushed value that a read must return, or NOTHING."""
        intent = self.intents.get(key) if "block_own_read" in self.off else self.intent(key)
        if own is None or not intent or intent.attempt != attempt or "flush_read_own" in self.off:
            return NOTHING
        if isinstance(own, dict):
            return intent.value if intent.seq == own.get(key) or "savepoint_read" in self.off else NOTHING
        if intent.seq <= own or "mark_read" in self.off:
            return intent.value
        return intent.kept[1] if intent.kept else NOTHING

    def read_index(self, *args: Any) -> object:
        """Do all of a read but return the applied index, so that a follower can read the values (rule 34)."""
        reply = self.read(*args)
        return ("ok", self.group.applied) if reply[0] == "ok" else reply

    def read_latched(self, keys: list[str], known: int) -> tuple:
        """Read without a timestamp, and leave a read latch (rule 62)."""
        if self.lacks(keys):
            return MISMATCH
        if self.latched(keys) and "latched_no_writer" not in self.off:
            return DECLINED
        if (reply := self.newest_rows(keys, known)) != DECLINED and "read_timestamp" not in self.off:
            self.add_read_latch(keys)
        return reply

    def newest_rows(self, keys: list[str], known: int) -> tuple:
        """Return the newest values, and two timestamps between which they hold.  known: any issued timestamp."""
        if any(self.undecided(k) for k in keys) and "latched_no_intent" not in self.off:
            return DECLINED
        collected = 0 if "latched_threshold" in self.off else self.threshold
        ts = max(known, collected, *[version[0] for k in keys for version in self.history(k)])
        return "ok", {k: self.visible(k, ts) for k in keys}, ts, max(ts, self.world.recent())

    def read_newest(self, attempt: AttemptId, key: str, known: int, is_existence: bool) -> object:
        """Return the newest value of a key, and the low of its check (rule 53).  known: any issued timestamp.  Locks do not matter."""
        if self.lacks((key,)):
            return MISMATCH
        if self.latched((key,)):
            return WAIT
        if (intent := self.undecided(key)) and "newest_intents" not in self.off:
            return "intent", key, intent, None
        low = max([known, *[version[0] for version in self.history(key)]])
        value = self.visible(key, low)
        if not (is_existence and value is not None) and "newest_recorded" not in self.off:
            self.note(key, low, attempt)
        return "ok", value, low

    def unlock(self, attempt: AttemptId) -> tuple:
        """Release an attempt's locks."""
        for held in self.locks.values():
            held.pop(attempt, None)
        return ("ok",)

    def steal(self, key: str, holder: AttemptId) -> tuple:
        """Take a lock away from its holder without a notice."""
        self.locks.get(key, {}).pop(holder, None)
        return ("ok",)

    def conflict(self, attempt: AttemptId, ignored: Ignored, spans: dict[str, bool], low: int, high: int) -> tuple | None:
        """Refresh spans over (low, high]: None if clean, else ("conflict",) or ("intent", …).  Clean spans are recorded."""
        off = self.off
        if "refresh" in off:
            return None
        if low < self.threshold and spans and "gc_refresh" not in off:
            return ("below",)
        for k, existed in spans.items():
            if k not in self.versions or (not existed and "refresh_absent" in off):
                continue
            intent = self.undecided(k)
            if intent and intent.attempt == attempt and "refresh_under_own" in off:
                continue
            for version in self.looked_up(k, low):
                if low < version[0] <= high:
                    return ("conflict",)
            if not intent or intent.attempt == attempt or intent.ts > high or ignored.get(intent.attempt, -1) >= high:
                continue
            if intent.block and "block_refresh" in off:
                continue
            if "refresh_intents" not in off and (intent.ts > low or "refresh_intents_below" not in off):
                return "intent", k, intent, high
        if "refresh_cache" not in off:
            for k, existed in spans.items():
                if k in self.versions and (existed or "refresh_absent" not in off):
                    self.note(k, high, attempt)
        return None

    def refresh(self, attempt: AttemptId, ignored: Ignored, spans: dict[str, bool], low: int, high: int) -> object:
        """Check whether reads at `low` have the same results at `high`."""
        if self.lacks(spans) and "split_spans_checked" not in self.off:
            return MISMATCH
        if self.latched(spans):
            return WAIT
        return self.conflict(attempt, ignored, spans, low, high) or ("ok",)

    def changed_rows(self, attempt: AttemptId, ignored: Ignored, key: str, low: int, high: int) -> object:
        """Refresh a filtered read: return the row at `low`, and those that the key has had since (rule 61)."""
        if (reply := self.read(attempt, ignored, [key], high, None))[0] != "ok":
            return reply
        if low < self.threshold:
            return ("below",)
        return "ok", self.visible(key, low), [value for ts, value, _ in self.history(key) if low < ts <= high]

    def collect(self, threshold: int) -> object:
        """Collect the versions that no read at or above a threshold can see."""
        unused = large_values.unused(self, threshold)
        keys = sorted({key for key, _ in unused if "values_latched" not in self.off})
        return WAIT if keys and self.latched(keys) else Command(keys, self.apply_collect, threshold, sorted(unused))

    def apply_collect(self, threshold: int, unused: list[tuple]) -> tuple:
        self.large.difference_update(unused)
        self.world.seen["large value removed"] += len(unused)
        self.threshold = max(self.threshold, threshold)
        for versions in self.versions.values():
            old = [version for version in versions if version[0] <= self.threshold]
            if old and (len(old) > 1 or old[-1][1] is None):
                # Remove a deletion, too, if no older version is left.
                kept = old[-1:] if old[-1][1] is not None else []
                versions[:] = kept + versions[len(old) :]
                self.world.seen["collected"] += 1
        return ("ok",)

    # ---- One-range commit ----

    def forget(self, floor: int) -> tuple:
        """Forget outcomes."""
        self.floor = max(self.floor, floor)
        for attempt in [attempt for attempt in self.outcomes if self.world.attempts[attempt].first_ts <= self.floor]:
            del self.outcomes[attempt]
        return ("ok",)

    def forgotten(self, first_ts: int) -> bool:
        """Return whether the outcome of an attempt may be forgotten."""
        return first_ts <= self.floor and "one_floor" not in self.off

    def commit_one(
        self,
        attempt: AttemptId,
        first_ts: int,
        ignored: Ignored,
        writes: dict[str, Any],
        spans: dict[str, bool],
        read_ts: int,
        ts: int,
        all_local: bool,
        lows: dict[str, int] | None = None,
    ) -> object:
        """Check and commit in one command.  ts: the proposed commit timestamp; spans: the reads in this range; lows: checks."""
        if self.lacks(writes) or (self.lacks(spans) and "split_spans_checked" not in self.off):
            return MISMATCH
        if self.latched([*writes, *spans]) or self.has_readers(writes):
            return WAIT
        if attempt in self.outcomes and "one_applied_once" not in self.off:
            return self.outcomes[attempt]
        if self.forgotten(first_ts):
            return ("gone",)
        if "one_intents" not in self.off:
            for k in writes:
                if not self.may_overwrite(k):
                    return "intent", k, self.intent(k), None
        if any(self.is_locked(k, attempt) for k in writes):
            return self.wait_briefly()
        bound = max(self.bump(k, ts, attempt) for k in writes)
        if bound:
            if not all_local and "one_bump_local" not in self.off:
                return "bump", bound
            # The latches stay held while the oracle answers.
            ts = bound + 1 if "bump_oracle" in self.off else self.world.issue()
            if max(self.bump(k, ts, attempt) for k in writes):
                return "bump", ts
        for k, low in (lows or {}).items():
            if "level_carried" not in self.off and (found := self.conflict(attempt, ignored, {k: True}, low, ts)):
                return found
        if ts > read_ts:
            found = self.conflict(attempt, ignored, spans, read_ts, ts)
            if found:
                return found
        return Command(writes, self.apply_one, attempt, first_ts, writes, ts, rows=writes)

    def wait_briefly(self) -> object:
        """Let a write wait for a lock, or give up."""
        return WAIT if self.world.chance(0.7) else ("locked",)

    def apply_one(self, attempt: AttemptId, first_ts: int, writes: dict[str, Any], ts: int) -> tuple:
        if attempt in self.outcomes and "one_decided_at_apply" not in self.off:
            return self.outcomes[attempt]  # the log has an earlier refusal
        if self.forgotten(first_ts):
            return ("gone",)
        for k, value in writes.items():
            self.put(k, ts, value, attempt)
        self.outcomes[attempt] = ("committed", ts)
        return "committed", ts

    def refuse(self, attempt: AttemptId, first_ts: int, anchor: str) -> object:
        """Return the record or the outcome of an attempt, or else record that it will not commit."""
        if self.lacks((anchor,)) and "refusal_names_anchor" not in self.off:
            return MISMATCH
        if self.latched((attempt,)) and "node_refusal_latch" not in self.off:
            return WAIT
        if record := self.records.get(attempt):
            return record.status.lower(), record.ts, record.keys
        return self.outcomes.get(attempt) or Command((attempt,), self.apply_refuse, attempt, first_ts, home=())

    def apply_refuse(self, attempt: AttemptId, first_ts: int) -> tuple:
        if attempt not in self.outcomes and self.forgotten(first_ts):
            return ("gone",)
        if attempt not in self.outcomes:
            self.outcomes[attempt] = ("refused",)
        return self.outcomes[attempt]

    # ---- Many-range commit: intents ----

    def prewrite(
        self,
        attempt: AttemptId,
        key: str,
        value: Any,
        ts: int,
        anchor: str,
        first_ts: int,
        seq: int = 0,
        mark: int = 0,
        since: int | None = None,
        is_new: bool = False,
    ) -> object:
        """Lay an intent at or above ts.  It keeps the write that stood at the mark.  since: a version above it is a conflict."""
        if self.lacks((key,)):
            return MISMATCH
        if self.latched((key,)) or self.has_readers((key,)):
            return WAIT
        intent = self.intent(key)
        if intent and intent.attempt != attempt:
            if not self.may_overwrite(key):
                if intent.block and intent.value == NOTHING and not self.blocks[intent.attempt, intent.block].exclusive_rows:
                    self.world.problem = "blocked"
                return "intent", key, intent, None
            intent = None
        if intent and (intent.seq == seq or (intent.seq > seq and "flush_sequence" not in self.off)):
            return "ok", intent.ts
        if self.is_locked(key, attempt):
            return self.wait_briefly()
        if is_new and (versions := self.history(key)) and versions[-1][1] is not None:
            return ("conflict",)
        if since is not None and not (intent and intent.seq):
            if since < self.threshold and "level_flush_gc" not in self.off:
                return ("below",)
            if (versions := self.looked_up(key, since)) and versions[-1][0] > since:
                return ("conflict",)
        bound = self.bump(key, ts, attempt) if "prewrite_bumped" not in self.off else 0
        kept = None
        if intent and "mark_kept" not in self.off and not (intent.block and "block_kept" in self.off):
            kept = (intent.seq, intent.value) if intent.seq <= mark else intent.kept
        intent = Intent(attempt, bound + 1 if bound else ts, value, anchor, first_ts, seq, kept)
        return Command((key,), self.apply_prewrite, key, intent, rows={key: value})

    def apply_prewrite(self, key: str, intent: Intent) -> tuple:
        self.take_row(intent.attempt, key)
        self.set_intent(key, intent)
        return "ok", intent.ts

    def query(self, attempt: AttemptId, key: str, ts: int) -> object:
        """Tell recovery whether a promised write exists.  If not, prevent it from being laid at or below ts."""
        if self.lacks((key,)):
            return MISMATCH
        if self.latched((key,)):
            return WAIT
        intent = self.intents.get(key)
        if intent and intent.attempt == attempt and intent.ts <= ts:
            return ("found",)
        if "recover_prevent" not in self.off:
            self.note(key, ts, attempt if "recover_prevent_equal" in self.off else None)
        return ("prevented",)

    def resolve(self, attempt: AttemptId, key: str, ts: int | None) -> object:
        """Turn an intent into a version.  ts: the commit timestamp, or None if aborted."""
        if self.lacks((key,)):
            return MISMATCH
        if self.latched((key,)):
            return WAIT
        intent = self.intents.get(key)
        blocks, is_own = self.blocks_around(attempt, key), intent and intent.attempt == attempt
        if not is_own and not blocks:
            return ("ok",)
        keys = [key, *[k for block in blocks if block.exclusive_rows for k in block.span]]
        if blocks and self.latched(keys):
            return WAIT
        for k in [k for block in blocks for k in block.span if ts is not None and "block_voided" not in self.off]:
            self.note(k, ts, None)
        if is_own and intent.value == NOTHING and ts is not None and "savepoint_resolve_notes" not in self.off:
            # No version is left to bump a late copy of the rolled-back write, so note a read.
            self.note(key, ts, None)
        return Command(keys, self.apply_resolve, attempt, key, ts, home=(key,))

    def apply_resolve(self, attempt: AttemptId, key: str, ts: int | None) -> tuple:
        self.resolve_blocks(attempt, key, ts)
        intent = self.intents.get(key)
        if intent and intent.attempt == attempt:
            self.set_intent(key, None)
            # An intent above the commit timestamp is a late copy of a prewrite whose first intent is already resolved.
            if ts is not None and intent.value != NOTHING and (intent.ts <= ts or "resolve_at_or_below" in self.off):
                self.put(key, ts, intent.value, attempt)
        return ("ok",)

    # ---- Commits at a node, and carried clean-up ----

    def apply_part(self, laid: dict[str, Intent], promised: tuple[str, ...]) -> tuple:
        """Lay intents, and in the anchor's range stage the record."""
        for key, intent in laid.items():
            self.set_intent(key, intent)
        if promised:
            intent = laid[promised[0]]
            self.records[intent.attempt] = Record("STAGING", intent.ts, promised, intent.anchor, "node_keeps_outcome" not in self.off)
        return ("ok",)

    def learn_commit(self, attempt: AttemptId, ts: int) -> tuple:
        """Let reads see the intents of an attempt whose commit is certain, and release its locks."""
        self.committed[attempt] = ts
        return self.unlock(attempt)

    def queue(self, step: Step) -> object:
        """Have a later command carry a step."""
        if self.lacks(step.keys):
            return MISMATCH
        self.learn_commit(step.attempt, step.ts)
        return step

    def flush_steps(self) -> object:
        """Propose a command that only carries steps."""
        return Command((), self.apply_nothing)

    def apply_nothing(self) -> tuple:
        return ("ok",)

    def apply_step(self, step: Step) -> tuple:
        if self.lacks(step.keys):
            return MISMATCH
        self.world.seen["step carried"] += 1
        is_staging = step.attempt in self.records and self.records[step.attempt].status == "STAGING"
        if step.kind == "remove":
            return ("ok",) if is_staging else self.apply_remove(step.attempt)
        if step.kind == "end" and is_staging:
            self.apply_end(step.attempt, "COMMITTED", step.ts)
        for key in step.keys:
            self.apply_resolve(step.attempt, key, step.ts)
        return ("ok",)
