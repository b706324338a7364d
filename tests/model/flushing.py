"""Large transactions, which flush writes as intents before the commit, and may still roll them back.

    write, write ──flush──▶ intents, maybe a PENDING record ── write, rollback to a savepoint ──flush──▶ intents ──▶ record COMMITTED at c

The commit takes two rounds.  When every intent is acknowledged at or below c, and every refresh at c has succeeded, the record becomes
COMMITTED.  There is no STAGING state, because the record cannot list so many keys.  It lists the spans to resolve instead.
"""

from typing import Any

from tests.model.anyone import Attempt, Steps
from tests.model.block_writing import BlockWriting
from tests.model.committing import COMMIT_MANY_ROUNDS_MAX
from tests.model.leaseholder import Range
from tests.model.state import NOTHING, TIMEOUT, UNSTAGED

BEGINS_MAX = 3


class Flushing(BlockWriting):
    """Flushes, and commits of flushed writes."""

    def missing(self, attempt: Attempt) -> dict[str, tuple[Any, int]]:
        """Return key → (value, sequence) of the intents that are not laid yet."""
        stands, missing = attempt.sequences(), {}
        for k, value in attempt.writes.items():
            seq, at = attempt.laid.get(k, (0, 0))
            if stands[k] > seq or (stands[k] == seq and not at):
                missing[k] = (value, stands[k])
        if "savepoint_undo" in self.off:
            return missing
        for k, (seq, at) in attempt.laid.items():
            if stands.get(k, 0) < seq or (not at and k not in missing):
                # The write was flushed and then rolled back.  A new sequence keeps late copies from replacing this intent.
                attempt.seq += 1
                missing[k] = (attempt.writes.get(k, NOTHING), attempt.seq)
                if k in attempt.writes:
                    attempt.statements.append((attempt.seq, k, attempt.writes[k]))
        return missing

    def flush(self, attempt: Attempt, ts: int) -> Steps:
        """Lay the missing intents.  Returns whether all are laid."""
        if not (yield from self.roll_back_blocks(attempt)):
            return False
        missing, is_first = self.missing(attempt), False
        if missing and attempt.anchor is None:
            # first_ts may be newer than the intents, because only the record depends on it.
            attempt.first_ts = (yield "oracle") if self.world.chance(0.5) else self.choose_first_ts(ts)
            attempt.anchor, attempt.state = next(iter(missing)), UNSTAGED
            is_first = True
        self.world.seen["flush"] += bool(missing)
        # Writes that stood at the mark, and were replaced in the buffer, are laid first.
        marked = {k: write for k, write in attempt.at_mark().items() if attempt.laid.get(k, (0, 0))[0] < write[1] < missing[k][1]}
        before = dict(attempt.laid)
        for k, (_, seq) in missing.items():
            attempt.laid[k] = (seq, 0)
        is_first = is_first and self.world.flush_way == "pending"
        if is_first and self.world.chance(0.5):
            if not (yield from self.begin_first(attempt)):
                return False
            is_first = False
        if marked and "mark_layers" not in self.off:
            replies = yield [self.lay(attempt, k, ts, value, seq) for k, (value, seq) in marked.items()]
            if any(reply is TIMEOUT or reply[0] != "ok" for reply in replies):
                return False
        if self.world.profile.blocks and not (yield from self.write_block(attempt, ts, missing, before)):
            return False
        jobs = [self.lay(attempt, k, ts, value, seq) for k, (value, seq) in missing.items()]
        if is_first:
            jobs.append(self.ask(attempt.anchor, Range.begin, attempt.id, attempt.first_ts, attempt.anchor))
        replies = yield jobs
        if len(replies) > len(missing):
            begun = replies.pop()
            if begun is TIMEOUT or begun[0] != "pending":
                return False
        for (k, (_, seq)), reply in zip(missing.items(), replies):
            if reply is TIMEOUT or reply[0] != "ok":
                return False
            attempt.laid[k] = (seq, reply[1] if len(reply) > 1 else ts)
        return True

    def begin_first(self, attempt: Attempt) -> Steps:
        """Create the record before the first intent, with a fresh first_ts if the lease has moved since the old one.

        Returns whether the record exists.
        """
        for _ in range(BEGINS_MAX):
            reply = yield from self.ask(attempt.anchor, Range.begin, attempt.id, attempt.first_ts, attempt.anchor)
            if reply is TIMEOUT or reply[0] != "gone":
                return reply is not TIMEOUT and reply[0] == "pending"
            attempt.first_ts = yield "oracle"
            self.world.seen["first_ts taken anew"] += 1
        return False

    def lay(self, attempt: Attempt, key: str, ts: int, value: Any, seq: int) -> Steps:
        """Lay one intent, with a value or with NOTHING."""
        if value == NOTHING and "savepoint_nothing" in self.off:
            return self.ask(key, Range.resolve, attempt.id, key, None)
        return self.prewrite(attempt, key, ts, value, seq)

    def confirm_intents(self, attempt: Attempt) -> bool:
        """Tell whether nobody has aborted an attempt.  It takes one step here: the product asks, and trusts the answer for a while."""
        if attempt.anchor is None or "flush_confirmed" in self.off:
            return True
        home = self.world.at[attempt.anchor]
        if (record := home.records.get(attempt.id)) is not None:
            return record.status != "ABORTED"
        return attempt.id not in home.tombs and not home.before_lease(attempt.first_ts)

    def commit_flushed(self, attempt: Attempt) -> Steps:
        """Commit in two rounds.  Returns committed, refused or unknown."""
        ts = attempt.read_ts
        for _ in range(COMMIT_MANY_ROUNDS_MAX):
            if "flush_two_rounds" in self.off:
                _, reply = yield [self.flush(attempt, ts), self.stage(attempt, ts, Range.commit_flushed)]
                if reply is not TIMEOUT and reply[0] == "committed":
                    attempt.commit_ts = reply[1]
                    return "committed"
                break
            if not (yield from self.flush(attempt, ts)):
                break
            bound = max(at for _, at in attempt.laid.values())
            if bound > ts and "flush_at_or_below" not in self.off:
                ts = yield "oracle"
            if ts > attempt.read_ts and "flush_refresh" not in self.off and not (yield from self.refresh(attempt, ts)):
                break
            if "flush_first_ts" in self.off:
                attempt.first_ts = max(ts, attempt.first_ts)
            reply = yield from self.stage(attempt, ts, Range.commit_flushed)
            if reply is TIMEOUT:
                break
            if reply[0] == "committed":
                attempt.commit_ts = reply[1]
                self.world.seen["flushed commit"] += 1
                return "committed"
            if reply[0] != "bump":
                return (yield from self.settle_commit(attempt, reply=reply))
            ts = yield "oracle"
        return (yield from self.settle_commit(attempt))
