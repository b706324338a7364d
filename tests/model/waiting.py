"""Gateways that wait for locks, and run their transactions until they commit (rules 30, 41 and 59).

Kinds of steps: K, S, N and U lock a key in the four modes; all but K read it, and N and U write it.  F flushes a write, and w buffers
one without a lock.  C locks the key of such a write.

Invariants, in a history without faults:
- The oldest running transaction commits within two attempts.  Each one becomes the oldest, so none starves, however many follow.
- An attempt that has locked all its writes commits.
- No row changes under its lock.
"""

from tests.model.anyone import NEVER, Attempt, Steps
from tests.model.gateway import Client, Gateway
from tests.model.leaseholder import Range
from tests.model.lock_waits import Claim, acquire
from tests.model.state import KEY_SHARE, NO_KEY_UPDATE, SHARE, TIMEOUT, UPDATE, AttemptId
from tests.model.workload import Program

MODES = {"K": KEY_SHARE, "S": SHARE, "N": NO_KEY_UPDATE, "U": UPDATE, "F": NO_KEY_UPDATE, "C": NO_KEY_UPDATE}
ATTEMPTS_MAX = 3
"""Of a transaction in a history with faults."""


def _intent_at(rg: Range, key: str) -> tuple:
    return "intent", key, rg.intent(key), None


def _is_held(rg: Range, attempt: AttemptId, key: str) -> tuple:
    return (attempt in rg.locks.get(key, ()),)


class WaitingGateway(Gateway):
    """The age of a transaction is the time at which it was invoked."""

    def run(self, client: Client) -> Steps:
        world, outcome, as_oldest = self.world, "restart", 0
        client.invoked, world.running[client.id] = world.clock, client
        while outcome in ("restart", "refused") and (world.is_calm or len(client.attempts) < ATTEMPTS_MAX):
            as_oldest += all(other.invoked >= client.invoked for other in world.running.values())
            if world.is_calm and as_oldest > 2:
                world.problem = "starved"
            if len(client.attempts) == 1 and "writes_lock" not in self.off:
                client.program += sorted(("C", k) for op, k in client.program if op == "w")
            client.attempt = attempt = Attempt((client.id, len(client.attempts)), client.id)
            client.attempts.append(attempt)
            world.attempts[attempt.id] = attempt
            outcome = yield from self.attempt(client, attempt)
        del world.running[client.id]
        client.told = outcome if outcome in ("committed", "unknown") else "aborted"
        client.returned = None if outcome == "unknown" else world.clock

    def execute(self, attempt: Attempt, program: Program) -> Steps:
        for op, key in program:
            reply = ("ok",) if op == "w" else (yield from self.lock(attempt, key, MODES[op]))
            if reply == ("lock timeout",):
                # The client rolls back to a savepoint, and goes on without this key.
                self.world.seen["lock timeout"] += 1
                continue
            if reply != ("ok",) or (op in "SNU" and not (yield from self.read_locked(attempt, key))):
                return False
            if op in "wNUF":
                attempt.write(key, (attempt.id, key))
            if op == "F":
                if not (yield from self.flush(attempt, attempt.read_ts)):
                    return False
                yield from self.ask(key, Range.steal, key, attempt.id)
        return (yield from self.confirm_locks(attempt))

    def conclude(self, client: Client, attempt: Attempt, ok: bool) -> Steps:
        outcome = yield from super().conclude(client, attempt, ok)
        has_locks = all(op != "w" or ("C", k) in client.program for op, k in client.program)
        if self.world.is_calm and ok and has_locks and outcome != "committed":
            self.world.problem = "starved"
        return outcome

    def lock(self, attempt: Attempt, key: str, mode: int) -> Steps:
        """Take a lock, and wait until the key has no intent of an earlier commit."""
        self.world.seen["shared lock"] += mode < NO_KEY_UPDATE
        claim = Claim(attempt.id, self.world.running[attempt.client].invoked, key, mode)
        claim.answer = yield from self.ask(key, acquire, claim)
        while claim.answer == ("ok",) and mode != KEY_SHARE:
            if (found := (yield from self.ask(key, _intent_at, key))) is TIMEOUT:
                return found
            if not found[2]:
                break
            if found[2].seq and self.world.is_running(found[2].attempt):
                return ("lost",)  # a lease has moved, and a flush has got the lock
            yield from self.clear(attempt, found, NEVER, True)
        return claim.answer

    def clear(self, attempt: Attempt, found: tuple, ts: int, abort: bool) -> Steps:
        """Wait for a running transaction.  Only with faults does a commit outlast the patience of a push."""
        world, intent = self.world, found[2]
        is_patient = intent.seq or ("push_waits" not in self.off and (world.is_calm or world.chance(0.5)))
        if not (is_patient and attempt.client in world.running and world.is_running(intent.attempt)):
            yield from super().clear(attempt, found, ts, abort)

    def read_locked(self, attempt: Attempt, key: str) -> Steps:
        return (yield from self.advance(attempt)) and (yield from self.query(attempt, "r", key))

    def advance(self, attempt: Attempt) -> Steps:
        """Move the reads to a fresh timestamp.  Returns whether they hold there."""
        ts = yield "oracle"
        holds, attempt.read_ts = (yield from self.refresh(attempt, ts)), ts
        if not holds and self.world.is_calm:
            self.world.problem = "overtaken"
        return holds

    def confirm_locks(self, attempt: Attempt) -> Steps:
        """Return whether the locked rows were unchanged when the client called COMMIT (rule 59)."""
        has_changed = any(k in attempt.spans and ts > attempt.read_ts for k, ts, _, _ in self.world.applied)
        held = yield [self.ask(k, _is_held, attempt.id, k) for k in attempt.spans if "locks_confirmed" not in self.off]
        if any(reply != (True,) for reply in held):
            self.world.seen["lock not confirmed"] += 1
            if not (yield from self.advance(attempt)):
                return False
        if has_changed:
            self.world.problem = "overtaken"
        return True
