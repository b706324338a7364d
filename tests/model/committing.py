"""Commits of a gateway in one range or several.  Compare `dsdb/txn/commit`."""

from copy import copy
from typing import Any

from tests.model.anyone import NEVER, Anyone, Attempt, Steps
from tests.model.leaseholder import Range
from tests.model.node_commits import clean_up, commit_node
from tests.model.state import CLEAN, DECLINED, IN_DOUBT, MISMATCH, TIMEOUT, UNSTAGED

REFRESH_TRIES_MAX = 6
PREWRITE_TRIES_MAX = 6
COMMIT_ONE_TRIES_MAX = 8
COMMIT_ONE_BUMPS_MAX = 2
COMMIT_MANY_ROUNDS_MAX = 4


class Committing(Anyone):
    """Refresh and commit."""

    def together(self, keys: list[str]) -> list[str]:
        """Return the keys that are in the range of the first one."""
        at = self.world.at
        return [k for k in keys if at[k] is at[keys[0]]]

    def is_one(self, attempt: Attempt) -> bool:
        """Return whether all writes are in one range."""
        writes = list(attempt.writes)
        return self.together(writes) == writes

    def refresh(self, attempt: Attempt, ts: int, skip: tuple[str, ...] = ()) -> Steps:
        """Refresh all spans over (read_ts, ts], except `skip`.  Returns whether nothing has changed."""
        if attempt.present and not (yield from self.refresh_present(attempt, list(attempt.present), ts)):
            return False
        todo = [k for k in attempt.spans if k not in skip]
        for _ in range(REFRESH_TRIES_MAX):
            while todo:
                mine = {k: attempt.spans[k] for k in self.together(todo)}
                rg = self.world.at[todo[0]]
                reply = yield from self.call(rg, Range.refresh, attempt.id, attempt.ignored, mine, attempt.read_ts, ts)
                if reply is TIMEOUT or reply[0] in ("conflict", "below"):
                    return False
                if reply[0] == "ok":
                    todo = [k for k in todo if k not in mine]
                    continue
                if reply != MISMATCH:
                    self.world.seen["refresh met an intent"] += 1
                    yield from self.clear(attempt, reply, ts, False)
                break
            else:
                return True
        return False

    def refresh_present(self, attempt: Attempt, keys: list[str], ts: int) -> Steps:
        """Read keys at ts, as any read does: with the attempt's own intents.  Returns whether all have rows."""
        for k in keys if "exist_refresh" not in self.off else ():
            for _ in range(REFRESH_TRIES_MAX):
                reply = yield from self.ask(k, Range.read, attempt.id, attempt.ignored, [k], ts, None, NEVER)
                if reply is TIMEOUT or reply[0] != "intent":
                    break
                yield from self.clear(attempt, reply, ts, False)
            if reply is TIMEOUT or reply[0] != "ok" or reply[1][k] is None:
                return False
            self.world.seen["existence refreshed"] += 1
        return True

    def choose_first_ts(self, ts: int) -> int:
        """Choose first_ts: any timestamp that was issued before, even before the transaction began."""
        return ts if self.world.chance(0.7) else ts - self.world.rng.randint(0, 4)

    def settle_commit(self, attempt: Attempt, *, is_delegated: bool = False, reply: Any = None) -> Steps:
        """Abort an attempt after any failure, or find that it has committed, as `Committer._settle` does.

        reply: what the anchor's range has already answered.  Returns committed, refused or unknown.
        """
        if attempt.state == CLEAN or ("one_give_up_recorded" in self.off if is_delegated else "abort_asks_record" in self.off):
            return "refused"
        name, anchor, first_ts = attempt.id, attempt.anchor, attempt.first_ts
        abort = Range.end, name, anchor, first_ts, "ABORTED", 0, None
        request = (Range.refuse, name, first_ts, anchor) if is_delegated else abort
        while (reply := reply or (yield from self.ask(anchor, *request)))[0] == "staging":
            yield from self.ask(anchor, *abort) if "node_recovers" in self.off else self.recover(name, first_ts, anchor, reply)
            reply = None
        if reply[0] == "committed":
            attempt.commit_ts = reply[1]
            return "committed"
        is_open = "silence_unknown" not in self.off if reply is TIMEOUT else reply[0] == "gone" and "gone_unknown" not in self.off
        return "unknown" if is_open and attempt.state == IN_DOUBT else "refused"

    # ---- One-range commit ----

    def commit_one(self, attempt: Attempt) -> Steps:
        """Commit with all writes in one range.  Returns committed, refused, unknown, or moved if it must take the next route."""
        ts = attempt.read_ts
        if self.world.chance(0.15):
            ts = yield "oracle"
        attempt.first_ts, attempt.anchor, bumps = self.choose_first_ts(ts), next(iter(attempt.writes)), 0
        for _ in range(COMMIT_ONE_TRIES_MAX):
            if not self.is_one(attempt):
                self.world.seen["split during a one-range commit"] += 1
                if attempt.state == CLEAN or "split_doubt_refused" in self.off:
                    return "moved"
                self.world.seen["split after an unanswered one-range commit"] += 1
                break
            rg = self.world.at[next(iter(attempt.writes))]
            # Repeat this before each send, because a split may have moved reads to another range.
            local = {k: existed for k, existed in attempt.spans.items() if self.world.at[k] is rg}
            all_local = len(local) == len(attempt.spans) and (not attempt.present or "exist_gateway" in self.off)
            if ts > attempt.read_ts and not all_local and not (yield from self.refresh(attempt, ts, tuple(local))):
                break
            args = (attempt.id, attempt.first_ts, attempt.ignored, attempt.writes, local, attempt.read_ts, ts, all_local, attempt.lows)
            reply = yield from self.call(rg, Range.commit_one, *args)
            if reply is TIMEOUT:
                if self.is_one(attempt):
                    break
                continue
            if reply == MISMATCH:
                continue
            if reply[0] == "gone" and attempt.state == CLEAN:
                return "unknown"
            if reply[0] == "committed":
                attempt.commit_ts = reply[1]
                self.world.seen["one-range commit"] += 1
                return "committed"
            if reply[0] in ("conflict", "locked") and "one_error_refused" in self.off:
                return "refused"
            if reply[0] not in ("intent", "bump"):
                break
            if reply[0] == "intent":
                if self.world.chance(0.1):
                    break
                if reply[3]:
                    ts = reply[3]  # met while refreshing up to a timestamp of the leaseholder, so continue with that one
                yield from self.clear(attempt, reply, ts, not reply[3])
            elif (bumps := bumps + 1) >= COMMIT_ONE_BUMPS_MAX and attempt.state == CLEAN:
                return "moved"
            elif "bump_oracle" in self.off:
                ts = reply[1] + 1
            else:
                ts = yield "oracle"
        return (yield from self.settle_commit(attempt, is_delegated=True))

    # ---- Commit at a node ----

    def commit_at_node(self, attempt: Attempt) -> Steps:
        """Send the whole commit to one node, once.  Returns committed, refused, unknown, or None for the next route."""
        world = self.world
        ts = (yield "oracle") if world.chance(0.3) else attempt.read_ts
        attempt.first_ts, attempt.anchor = self.choose_first_ts(ts), next(iter(attempt.writes))
        checks = dict.fromkeys(attempt.spans, attempt.read_ts) | attempt.lows
        far = [k for k in attempt.spans if k not in attempt.writes and k not in attempt.lows and world.chance(0.4)]
        if far and ts > attempt.read_ts and not (yield from self.refresh(attempt, ts, tuple(checks.keys() - far))):
            return "refused"
        near = {k: low for k, low in checks.items() if k not in far}
        sent = copy(attempt)
        reply = yield world.at[attempt.anchor], commit_node, (sent, ts, near, list(attempt.present), not far)
        if (outcome := (yield from self.outcome_at_node(attempt, reply))) != "refused":
            return outcome
        # A new attempt commits the same reads and writes.
        attempt.id, attempt.state = (sent.id[0], -1 - sent.id[1]), CLEAN
        world.attempts |= {sent.id: sent, attempt.id: attempt}
        world.aborted.append(sent.id)
        return None

    def outcome_at_node(self, attempt: Attempt, reply: Any) -> Steps:
        if reply == DECLINED:
            return None
        attempt.state, is_committed = IN_DOUBT, reply[0] == "committed"
        self.world.seen["unanswered commit at a node"] += not is_committed
        return (yield from self.settle_commit(attempt, is_delegated=True, reply=reply if is_committed else None))

    # ---- Many-range commit ----

    def prewrite(self, attempt: Attempt, key: str, ts: int, value: Any, seq: int = 0, since: int | None = None) -> Steps:
        """Lay one intent, unless the key has changed above `since`.  Returns ("ok", its timestamp), ("fail",) or TIMEOUT."""
        since = attempt.since if since is None else since
        for _ in range(PREWRITE_TRIES_MAX):
            intent = (attempt.id, key, value, ts, attempt.anchor, attempt.first_ts, seq, attempt.mark or 0, since)
            reply = yield from self.ask(key, Range.prewrite, *intent, (seq, key) in attempt.inserts)
            if reply is TIMEOUT or reply[0] == "ok":
                return reply
            if reply[0] != "intent" or self.world.chance(0.1):
                return ("fail",)
            if self.world.chance(0.7):
                yield from self.clear(attempt, reply, ts, True)
            else:
                yield None
        return ("fail",)

    def stage(self, attempt: Attempt, ts: int, handler: Any = Range.stage) -> Steps:
        """Stage the record at ts, or (Range.commit_flushed) make it COMMITTED."""
        reply = yield from self.ask(attempt.anchor, handler, attempt.id, ts, attempt.first_ts, tuple(attempt.touched()), attempt.anchor)
        if reply[0] == "staged":
            attempt.state = IN_DOUBT
        return reply

    def commit_many(self, attempt: Attempt) -> Steps:
        """Commit in parallel: send the record and the intents together.  Returns committed, refused or unknown."""
        ts = attempt.read_ts
        if self.world.chance(0.15):
            ts = yield "oracle"
        attempt.first_ts = self.choose_first_ts(ts)
        attempt.anchor = next(iter(attempt.writes))
        missing, record = list(attempt.writes), None
        # The prewrites of these keys check them, and their intents protect them afterwards.
        checked = tuple([k for k in missing[1:] if k in attempt.spans and k not in attempt.lows and attempt.first_ts % 2])
        self.world.seen["checked by a prewrite"] += bool(checked)
        for _ in range(COMMIT_MANY_ROUNDS_MAX):
            late_refresh = None
            if ts > attempt.read_ts:
                if "refresh_before_staging" in self.off:
                    late_refresh = self.refresh(attempt, ts, checked)
                elif not (yield from self.refresh(attempt, ts, checked)):
                    break
            if ts > attempt.first_ts:
                self.world.seen["staged again"] += 1
            result = yield from self.stage_and_prewrite(attempt, ts, missing, checked, late_refresh)
            if result[0] == "committed":
                attempt.commit_ts = result[1]
                return "committed"
            if result[0] != "bump":
                record = None if result[0] == "failed" else result
                break
            missing = []
            if "bump_oracle" in self.off:
                ts = result[1] + 1
            else:
                ts = yield "oracle"
        return (yield from self.settle_commit(attempt, reply=record))

    def stage_and_prewrite(
        self, attempt: Attempt, ts: int, missing: list[str], checked: tuple[str, ...], late_refresh: Steps | None
    ) -> Steps:
        """Run one round of a parallel commit.  Returns an outcome, ("gone",), ("failed",) or ("bump", lower bound of the next stage)."""
        if attempt.state == CLEAN:
            attempt.state = UNSTAGED
        since = dict.fromkeys(() if "prewrite_checks" in self.off else checked, attempt.read_ts) | attempt.prewrite_lows
        jobs = [self.stage(attempt, ts)] + [self.prewrite(attempt, k, ts, attempt.writes[k], since=since.get(k)) for k in missing]
        if late_refresh:
            jobs.append(late_refresh)
        results = yield jobs
        if late_refresh and not results.pop():
            return ("failed",)
        staged, written = results[0], results[1:]
        if staged[0] in ("committed", "aborted", "gone", "refused"):
            return staged  # a finished record decides, whatever has become of the prewrites
        if staged is TIMEOUT:
            return ("failed",)
        bound = staged[1] if staged[0] == "bump" else 0
        for reply in written:
            if reply is TIMEOUT or reply[0] != "ok":
                return ("failed",)
            if reply[1] > ts:
                bound = max(bound, reply[1])
        if not bound or ("stage_at_or_below" in self.off and staged[0] == "staged"):
            self.world.seen["parallel commit"] += 1
            return "committed", ts  # implicitly committed, so the client may get its answer
        return "bump", bound

    def finish_many(self, attempt: Attempt, outcome: str) -> Steps:
        """After answering the client, finish the record, resolve the intents and remove the record."""
        off, anchor = self.off, attempt.anchor
        committed = outcome == "committed"
        if committed and self.world.profile.node_commits and not attempt.laid:
            parts = {self.world.at[k]: tuple(self.together([k, *attempt.writes])[1:]) for k in attempt.writes}
            yield [self.ask(k, Range.learn_commit, attempt.id, attempt.commit_ts) for k in attempt.writes]
            yield from clean_up(attempt.id, anchor, attempt.commit_ts, parts)
            return
        say_committed = (attempt.id, anchor, attempt.first_ts, "COMMITTED", attempt.commit_ts, attempt.commit_ts)
        if committed and "resolve_after_record" not in off:
            reply = yield from self.ask(anchor, Range.end, *say_committed)
            if reply is TIMEOUT:
                return
        ts = attempt.commit_ts if committed else None
        jobs = [self.ask(k, Range.resolve, attempt.id, k, ts) for k in attempt.touched()]
        if "remove_after_resolve" in off:
            yield [*jobs, self.ask(anchor, Range.remove, attempt.id, anchor)]
            return
        done = yield jobs
        if TIMEOUT not in done:
            if committed and "resolve_after_record" in off:
                yield from self.ask(anchor, Range.end, *say_committed)
            yield from self.ask(anchor, Range.remove, attempt.id, anchor)
