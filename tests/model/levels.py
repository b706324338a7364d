"""Transactions under READ COMMITTED and REPEATABLE READ beside serializable ones, and existence checks (rules 36 to 38, and 47).

    statements ─▶ checks, each with its low ─▶ refresh up to one timestamp ─▶ the commit of `committing` or `flushing`, with these as reads

Compare `dsdb/txn/isolation/`.  Further kinds of steps, beside those of `workload`: n next statement, l locking read, c checked read,
g locking read that gives its lock back, e existence check, x check of an exclusion constraint, ( and ) around a nested statement.
"""

import random

from tests.model.anyone import NEVER, Attempt, Snapshot, Steps
from tests.model.gateway import Client, Gateway
from tests.model.leaseholder import Range
from tests.model.state import TIMEOUT
from tests.model.workload import Program

SERIALIZABLE, REPEATABLE_READ, READ_COMMITTED = LEVELS = ("serializable", "repeatable read", "read committed")
PRESENT = "present"
"""What an existence check has read, if there was a row."""
STATEMENT_TRIES_MAX = 2


def mixed_programs(rng: random.Random, keys: str, p_flush: float) -> list[Program]:
    """Create three or four client transactions.  In some histories they insert the child of one parent, or delete that parent."""
    if rng.random() < 0.2:
        parent, child = rng.sample(keys, 2)
        insert, delete = [("e", parent), ("w", child)], [("c", child), ("d", parent)]
        return [insert + [("w", parent)] * (rng.random() < 0.5), delete, rng.choice((insert, delete, [("r", child)]))]
    return [_program(rng, keys, p_flush) for _ in range(rng.choice((3, 3, 4)))]


def _program(rng: random.Random, keys: str, p_flush: float) -> Program:
    """Create a transaction of up to three statements."""
    made: Program = []
    flushes = rng.random() < p_flush
    savepoint = rng.randrange(6)
    for number in range(rng.choice((1, 2, 2, 3))):
        k, m = rng.sample(keys, 2)
        made += [("n", "")] * bool(made) + [("p", "")] * (number == savepoint)
        made += rng.choice(
            (
                [("r", k), ("w", k)],
                [("g", k), ("w", k)],
                [("r", k), ("w", m)],
                [("r", k), ("r", m)],
                [("r", k), ("u", m)],
                [("l", k), ("w", m)],
                [("c", k), ("w", m)],
                [("e", k), ("w", m)],
                [("e", k), ("w", m), *[("w", k)] * (rng.random() < 0.5)],
                [("c", m), ("d", k)],
                [("r", k), ("d", k)],
                [("s", keys)],
                [
                    ("r", k),
                    ("(", ""),
                    *rng.choice(([("r", k)], [("r", m), ("w", m)], [("r", m), ("w", m), ("f", "")])),
                    (")", ""),
                    ("w", k),
                ],
            )
        )
        made += [("f", "")] * (flushes and rng.random() < 0.6)
        made += [("b", "")] * (number >= savepoint and rng.random() < 0.5)
    return made


class MixedGateway(Gateway):
    """The gateways of a history whose clients have different levels."""

    def attempt(self, client: Client, attempt: Attempt) -> Steps:
        if client.level:
            attempt.level = client.level
            attempt.snapshots.append(Snapshot(self.world.clock, [], []))
        return super().attempt(client, attempt)

    def execute(self, attempt: Attempt, program: Program) -> Steps:
        """Run the statements, and leave what the commit must refresh in `spans` and `present`.  Returns False for a restart."""
        if not attempt.snapshots:
            return (yield from super().execute(attempt, program))  # a program of `workload`
        statements: list[Program] = [[]]
        for step in program:
            statements.append([]) if step[0] == "n" else statements[-1].append(step)
        attempt.latest = attempt.read_ts
        for number, statement in enumerate(statements):
            for tries in range(STATEMENT_TRIES_MAX):
                if attempt.level == READ_COMMITTED and (number or tries):
                    yield from self.begin_statement(attempt, self.is_latchable(statement) and not attempt.laid)
                if attempt.level == READ_COMMITTED and self.world.profile.node_commits and not attempt.laid:
                    attempt.read_ts = 0  # the first plain read takes it
                mark = self.savepoint(attempt)
                if (ok := (yield from self.statement(attempt, statement))) is not None:
                    break
                self.world.seen["statement run again"] += 1
                self.roll_back(attempt, mark)
                attempt.snapshots.pop()
            if not ok:
                return False
        if attempt.level == SERIALIZABLE:
            self.hold_written(attempt)
            return True
        if not attempt.writes:
            attempt.checked.clear()  # nothing depends on them
            return True
        if attempt.laid:
            yield from self.stamp(attempt)
        return (not attempt.laid or (yield from self.flush_checked(attempt))) and (yield from self.settle_checks(attempt))

    def is_latchable(self, steps: Program) -> bool:
        """Return whether a statement may do without a timestamp (rule 62)."""
        return self.world.profile.latched_reads and all(op in "rs" for op, _ in steps)

    def begin_statement(self, attempt: Attempt, is_latchable: bool = False) -> Steps:
        attempt.snapshots.append(Snapshot(self.world.clock, [], []))
        attempt.spans = {}
        if not is_latchable and "level_statement" not in self.off:
            attempt.read_ts = attempt.latest = yield "oracle"

    def stamp(self, attempt: Attempt) -> Steps:
        """Give the statement its timestamp, if it has none yet."""
        if not attempt.read_ts:
            attempt.read_ts = attempt.latest = yield "oracle"

    def read_newest(self, attempt: Attempt, op: str, key: str) -> Steps:
        """Read the newest version of a key without a fresh timestamp (rule 53).  Returns whether it has succeeded."""
        known, invoked = self.world.recent(), self.world.clock
        reply = yield from self.ask(key, Range.read_newest, attempt.id, key, known, op == "e")
        if reply is TIMEOUT or reply[0] != "ok":
            return False
        _, value, low = reply
        self.world.seen["newest version read"] += 1
        is_present = op == "e" and value is not None
        if op == "g":
            attempt.snapshots[-1].reads.append((key, value))
            yield from self.stamp(attempt)
            part = Attempt(attempt.id, attempt.client)
            part.spans, part.read_ts, attempt.spans[key] = {key: True}, low, True
            return "newest_given_back" in self.off or (yield from self.refresh(part, attempt.read_ts))
        self.check(attempt.present if is_present else attempt.checks, key, low, attempt.seq)
        attempt.checked.append((attempt.seq, key, PRESENT if is_present else value))
        attempt.snapshots.insert(0, Snapshot(invoked, [(key, value)], [], is_newest=True))
        attempt.borrowed = max(attempt.borrowed, low)
        return True

    def statement(self, attempt: Attempt, steps: Program) -> Steps:
        """Run one statement.  Returns True, False for a restart, or None to run the statement again."""
        is_weak, outer = attempt.level != SERIALIZABLE, (attempt.read_ts, attempt.spans)
        for op, keys in steps:
            if op in "(f":
                yield from self.stamp(attempt)
            if op in "()":
                if attempt.level == READ_COMMITTED and op == "(":
                    outer = attempt.read_ts, attempt.spans
                    yield from self.begin_statement(attempt)
                elif attempt.level == READ_COMMITTED:
                    attempt.snapshots.insert(-1, attempt.snapshots.pop())
                    if "level_nested" not in self.off:
                        attempt.read_ts, attempt.spans = outer
            elif op == "p":
                attempt.savepoint = self.savepoint(attempt)
            elif op == "b":
                self.roll_back(attempt, attempt.savepoint)
            elif op == "f":
                self.hold_written(attempt)
                if not (yield from (self.flush_checked(attempt) if is_weak else self.flush(attempt, attempt.read_ts))):
                    return False
            elif op == "x":
                if not (yield from self.check_exclusion(attempt, keys)):
                    return False
            elif op not in "wd" and not (yield from self.read_step(attempt, op, keys)):
                return None if attempt.level == READ_COMMITTED and op in "ulg" and steps[0][0] != "p" else False
            if op in "wdu":
                attempt.write(keys, None if op == "d" else (attempt.id, keys))
                attempt.snapshots[-1].written.append((attempt.seq, keys))
                if is_weak and attempt.read_ts and "level_written" not in self.off:
                    self.check(attempt.checks, keys, attempt.read_ts, attempt.seq)
        return True

    def read_step(self, attempt: Attempt, op: str, keys: str) -> Steps:
        """Read, and note what the commit must check and what the verdict expects.  Returns whether it has succeeded."""
        if not attempt.read_ts and op in "ulge" and keys not in attempt.writes:
            return (yield from self.read_newest(attempt, op, keys))
        yield from self.stamp(attempt)
        is_weak, before, outer = attempt.level != SERIALIZABLE, len(attempt.reads), (attempt.read_ts, dict(attempt.spans))
        if is_weak and op in "ce":
            attempt.read_ts = yield "oracle"
        ok = yield from self.query(attempt, "u" if op in "ulg" else "s" if op == "s" else "r", keys)
        ts = attempt.read_ts
        attempt.latest = max(attempt.latest, ts)
        found, attempt.reads = attempt.reads[before:], attempt.reads[:before]
        if op == "e":
            found = [(k, None if value is None else PRESENT) for k, value in found]
        if (is_weak and op in "ce") or (found and found[0][1] == PRESENT):
            attempt.read_ts, attempt.spans = outer
        elif attempt.level == REPEATABLE_READ and ts != outer[0]:
            return False  # concurrent update
        for k, value in found:
            if value == PRESENT:
                self.check(attempt.present, k, ts, attempt.seq)
            elif is_weak and op not in "rsg" and ("level_locked" if op in "ul" else "level_checked") not in self.off:
                self.check(attempt.checks, k, ts, attempt.seq)
        if not is_weak:
            attempt.reads += found
            return ok
        if op not in "rsg":
            attempt.checked += [(attempt.seq, k, value) for k, value in found]
        if op not in "ce":
            attempt.snapshots[-1].reads.extend(found)
        return ok

    def check_exclusion(self, attempt: Attempt, key: str) -> Steps:
        """Return whether no row overlaps that of a key (rule 56).  The rows of neighbouring keys overlap."""
        for k in self.world.keys:
            is_searched = ord(k) - ord(key) in ((1,) if "exclusion_both_sides" in self.off else (-1, 1))
            if is_searched and not (yield from self.read_step(attempt, "r" if "exclusion_checked" in self.off else "c", k)):
                return False
        return all(read[-1] is None for read in (*attempt.reads, *attempt.checked, *attempt.snapshots[-1].reads))

    # ---- Checks ----

    def check(self, table: dict[str, tuple[int, int]], key: str, low: int, seq: int) -> None:
        known = table.setdefault(key, (low, seq))
        table[key] = (low if "level_lowest" in self.off else min(low, known[0]), seq if "level_rollback" in self.off else known[1])

    def savepoint(self, attempt: Attempt) -> int:
        attempt.seq += 1
        return attempt.seq - 1

    def roll_back(self, attempt: Attempt, savepoint: int) -> None:
        attempt.rollback(savepoint)
        if attempt.level != SERIALIZABLE:
            for table in (attempt.checks, attempt.present):
                for k in [k for k, (_, seq) in table.items() if seq > savepoint]:
                    del table[k]
            attempt.checked = [read for read in attempt.checked if read[0] <= savepoint]
            for snapshot in attempt.snapshots:
                snapshot.written[:] = [write for write in snapshot.written if write[0] <= savepoint]

    def hold_written(self, attempt: Attempt) -> None:
        """Turn the existence checks of a serializable attempt's written keys into reads, before intents hide the rows."""
        if attempt.level == SERIALIZABLE and "exist_written" not in self.off:
            for k in [k for k in attempt.present if k in attempt.writes]:
                del attempt.present[k]
                attempt.spans[k] = True

    def refresh_checks(self, attempt: Attempt, keys: list[str], high: int) -> Steps:
        """Refresh the checks of some keys from their lows, all at once.  Returns whether they hold."""
        jobs = []
        for k in keys:
            if k in attempt.checks:
                part = Attempt(attempt.id, attempt.client)
                part.spans, part.read_ts = {k: True}, attempt.read_ts if "level_low" in self.off else attempt.checks[k][0]
                jobs += [self.refresh(part, high)] if part.read_ts < high else []
        jobs.append(self.refresh_present(attempt, [k for k in keys if attempt.present.get(k, (NEVER,))[0] < high], high))
        return all((yield jobs))

    def flush_checked(self, attempt: Attempt) -> Steps:
        """Flush, and let the leaseholders check the keys from the statement's timestamp.  Then the intents protect them."""
        keys = [k for k, seq in attempt.sequences().items() if seq > attempt.laid.get(k, (0, 0))[0]]
        if "level_flush_refresh" not in self.off and not (yield from self.refresh_checks(attempt, keys, attempt.read_ts)):
            return False
        attempt.since = None if "level_flush_checked" in self.off else attempt.read_ts
        if not (yield from self.flush(attempt, attempt.read_ts)):
            return False
        in_blocks = [k for _, _, rows in attempt.blocks for k in rows if "block_keeps_checks" not in self.off]
        for k in keys:
            for _, seq in filter(None, (attempt.checks.pop(k, None), attempt.present.pop(k, None))):
                if k in in_blocks and seq <= attempt.savepoint:
                    # A rollback would take the row from the block, and leave no intent.
                    self.check(attempt.checks, k, attempt.read_ts, seq)
        return True

    def settle_checks(self, attempt: Attempt) -> Steps:
        """Refresh all checks up to one timestamp.  From there the attempt commits as a serializable one."""
        is_behind = attempt.borrowed >= attempt.latest and "newest_commit_above" not in self.off
        ts = (yield "oracle") if self.world.chance(0.3) or is_behind else attempt.latest
        if "level_commit_latest" in self.off:
            ts = max([low for low, _ in (*attempt.checks.values(), *attempt.present.values())], default=ts)
        if not attempt.laid and self.is_one(attempt) and self.world.chance(0.7):
            attempt.lows = {k: low for k, (low, _) in attempt.checks.items() if k in attempt.writes and k not in attempt.present}
        elif not attempt.laid and self.world.profile.node_commits:
            attempt.lows = {k: low for k, (low, _) in attempt.checks.items() if k not in attempt.present}
        elif not attempt.laid and not self.is_one(attempt) and ts % 2:
            attempt.lows = {k: low for k, (low, _) in attempt.checks.items() if k in attempt.writes and k not in attempt.present}
        if not (yield from self.refresh_checks(attempt, sorted({*attempt.checks, *attempt.present} - attempt.lows.keys()), ts)):
            return False
        self.world.seen["checks settled"] += 1
        written = [k for k in attempt.present if k in attempt.writes]
        attempt.read_ts, attempt.spans = ts, dict.fromkeys((*attempt.checks, *written), True)
        attempt.present = {k: check for k, check in attempt.present.items() if k not in attempt.spans}
        return True

    def commit_one(self, attempt: Attempt) -> Steps:
        """Refresh the checks that only a commit at a node could have carried, and commit in one range."""
        if unwritten := [k for k in attempt.lows if k not in attempt.writes]:
            if not (yield from self.refresh_checks(attempt, unwritten, attempt.read_ts)):
                return "refused"
            attempt.lows = {k: low for k, low in attempt.lows.items() if k in attempt.writes}
        return (yield from super().commit_one(attempt))

    def commit_many(self, attempt: Attempt) -> Steps:
        """Refresh the checks that a one-range commit should have carried, or leave them to prewrites, and commit in parallel."""
        carried = list(attempt.lows) if "level_carried_split" not in self.off else []
        if attempt.read_ts % 2:
            attempt.prewrite_lows = {k: attempt.lows[k] for k in carried if k in attempt.writes and "level_carried_intent" not in self.off}
            carried = [k for k in carried if k not in attempt.writes]
        if carried and not (yield from self.refresh_checks(attempt, carried, attempt.read_ts)):
            attempt.anchor = next(iter(attempt.writes))
            return (yield from self.settle_commit(attempt))
        return (yield from super().commit_many(attempt))
