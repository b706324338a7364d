"""Steps of a gateway for one client transaction: statements, commit and restarts."""

from __future__ import annotations

from collections.abc import Iterator

from tests.model.anyone import NEVER, Attempt, Steps
from tests.model.block_writing import FILTERED, passes
from tests.model.flushing import Flushing
from tests.model.leaseholder import Range
from tests.model.state import MISMATCH, TIMEOUT
from tests.model.workload import Program

READ_TRIES_MAX = 12


class Client:
    """One client transaction: its program, and the outcome that the client got."""

    def __init__(self, number: int, program: Program, level: str | None = None) -> None:
        self.id, self.program = number, program
        self.level = level
        """Its isolation level, in a history of mixed levels."""
        self.replays = False
        """Whether its gateway replays it after a conflict."""
        self.invoked = self.returned = None
        self.told = "unknown"
        self.attempt: Attempt | None = None
        self.attempts: list[Attempt] = []
        self.crash_at = NEVER
        self.slow = False
        """Whether its gateway is slow, so that all others continue first."""
        self.steps = 0


class Gateway(Flushing):
    """The gateways of a history."""

    # ---- Statements ----

    def read(self, attempt: Attempt, keys: list[str], lock: bool, mark: int | None = None) -> Steps:
        """Read keys of one range at read_ts.  Returns values, None to give up, or {} if the keys are in several ranges now."""
        waits = 0
        for _ in range(READ_TRIES_MAX):
            rg = self.world.at[keys[0]]
            holder = attempt.id if lock else None
            own = mark if mark is not None else attempt.sequences() if attempt.laid else None
            reply = yield from self.call(rg, Range.read, attempt.id, attempt.ignored, keys, attempt.read_ts, holder, own)
            if reply is TIMEOUT:
                return None
            if reply == MISMATCH:
                return {}
            if reply[0] == "below":
                return None
            if reply[0] == "ok":
                return reply[1]
            if reply[0] == "intent":
                yield from self.clear(attempt, reply, attempt.read_ts, False)
                if "read_after_push" in self.off and len(keys) == 1:
                    rg.note(keys[0], attempt.read_ts, attempt.id)
                    return {reply[1]: reply[3]}
            elif reply[0] == "locked":
                waits += 1
                if waits > 2:  # its holder is taken for dead: losing a lock must be harmless
                    yield rg, Range.steal, (reply[1], reply[2])
            elif reply[0] == "newer":
                ts = yield "oracle"
                if "read_advance_refresh" not in self.off:
                    ok = yield from self.refresh(attempt, ts)
                    if not ok:
                        return None
                attempt.read_ts = ts
        return None

    def execute(self, attempt: Attempt, program: Program) -> Steps:
        """Run the statements.  Returns False for a restart or abort."""
        for op, keys in program:
            match op:
                case "w" | "d":
                    attempt.write(keys[0], None if op == "d" else (attempt.id, keys[0]))
                case "i":
                    attempt.inserts += [(attempt.seq + 1, keys)] * (keys not in attempt.writes)
                    attempt.write(keys, (attempt.id, keys))
                case "f":
                    if not (yield from self.flush(attempt, attempt.read_ts)):
                        return False
                case "p":
                    attempt.savepoint = attempt.seq
                case "b":
                    attempt.rollback(attempt.savepoint)
                case "m":
                    attempt.mark = attempt.seq
                case _:
                    if not (yield from self.query(attempt, op, keys)):
                        return False
                    if op == "u":
                        attempt.write(keys[0], (attempt.id, keys[0]))
        return True

    def query(self, attempt: Attempt, op: str, keys: str) -> Steps:
        """Run a statement that reads.  Returns False for a restart or abort."""
        # Flushed writes have left the buffer, and are read from their intents.
        mark = attempt.mark if op == "a" else None
        writes = attempt.at_mark() if op == "a" else {k: (attempt.writes[k], seq) for k, seq in attempt.sequences().items()}
        laid = {k: seq for k, (seq, _) in attempt.laid.items()}
        todo = [k for k in keys if k not in writes or laid.get(k, 0) == writes[k][1] or (op == "a" and laid.get(k, 0) > writes[k][1])]
        while todo:
            values = yield from self.read(attempt, self.together(todo), op == "u", mark)
            if values is None or not self.confirm_intents(attempt):
                return False
            for k, value in values.items():
                if k in writes:
                    attempt.misread = attempt.misread or value != writes[k][0]
                    continue
                if op == "q":
                    attempt.reads.append((k, value if passes(value) else FILTERED))
                    attempt.filtered.append(k)
                    continue
                attempt.reads.append((k, value))
                attempt.spans[k] = attempt.spans.get(k, False) or value is not None or op != "s"
            todo = [k for k in todo if k not in values]
        return True

    # ---- A client's transaction ----

    def run(self, client: Client) -> Steps:
        """Run a client's transaction, with one restart if needed."""
        world = self.world
        client.invoked = world.clock
        for number in range(2):
            attempt = Attempt((client.id, number), client.id)
            client.attempts.append(attempt)
            world.attempts[attempt.id] = attempt
            outcome = yield from self.attempt(client, attempt)
            if outcome != "restart":
                break
            world.seen["restart"] += 1
        client.told = {"committed": "committed", "refused": "aborted", "restart": "aborted", "unknown": "unknown"}[outcome]
        client.attempt = attempt
        if outcome != "unknown":
            client.returned = world.clock

    def attempt(self, client: Client, attempt: Attempt) -> Steps:
        """Run one attempt.  Returns committed, refused, unknown or restart."""
        attempt.read_ts = yield "oracle"
        ok = yield from self.execute(attempt, client.program)
        return (yield from self.conclude(client, attempt, ok))

    def conclude(self, client: Client, attempt: Attempt, ok: bool) -> Steps:
        """Commit an attempt, or abort it if its statements have failed."""
        world = self.world
        if attempt.laid and not (ok and attempt.writes):
            outcome = "committed" if ok else "restart"
            attempt.commit_ts = attempt.read_ts
            yield from self.settle_commit(attempt)
            world.start(self.finish_many(attempt, "refused"), client)
        elif not ok:
            outcome = "restart"
        elif not attempt.writes:
            attempt.commit_ts = attempt.read_ts
            return "committed"
        else:
            outcome = "moved"
            if attempt.laid:
                outcome = yield from self.commit_flushed(attempt)
                world.start(self.finish_many(attempt, outcome) if outcome != "unknown" else nothing(), client)
            elif world.profile.node_commits and world.chance(0.8) and (ended := (yield from self.commit_at_node(attempt))):
                outcome = ended
            elif self.is_one(attempt) and world.chance(0.85):
                outcome = yield from self.commit_one(attempt)
            if outcome == "moved":
                outcome = yield from self.commit_many(attempt)
                world.start(self.finish_many(attempt, outcome) if outcome != "unknown" else nothing(), client)
        if any(op in "ul" for op, _ in client.program):
            world.start(self.unlock_all(attempt), client)
        if outcome == "refused" and world.chance(0.5):
            return "restart"
        return outcome

    def unlock_all(self, attempt: Attempt) -> Steps:
        for rg in list(self.world.ranges):
            yield rg, Range.unlock, (attempt.id,)


def nothing() -> Iterator[None]:
    """Do nothing, as a task."""
    return
    yield
