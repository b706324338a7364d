"""Planted faults in the weaker isolation levels and in existence checks (rules 36 to 38), which the protocol simulator must find."""

import pytest
from msgspec.structs import replace

from dsdb.store.evaluation import validation
from dsdb.txn.commit import steps
from dsdb.txn.isolation.levels import WeakLevel
from dsdb.txn.isolation.read_set import ReadSet
from dsdb.txn.isolation.read_snapshot import ReadSnapshot
from tests.sim.mutants.protocol_mutants import Mutant


def written_keys_are_not_checked(patch: pytest.MonkeyPatch) -> None:
    """Below SERIALIZABLE, a commit checks only locked and checked reads (rule 36)."""
    patch.setattr(WeakLevel, "note_writes", lambda self: None)


def checks_begin_at_the_last_statement(patch: pytest.MonkeyPatch) -> None:
    """All keys are checked from the latest read timestamp, not from their own (rule 36)."""
    patch.setattr(ReadSet, "has_any_below", lambda self, ts: False)


def commits_ignore_the_checks_they_carry(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder does not make the checks of keys that a commit carries (rules 36 and 51)."""
    check = validation.validate
    patch.setattr(validation, "validate", lambda replica, part, *args: check(replica, replace(part, unchanged=[]), *args))


def checked_reads_are_forgotten(patch: pytest.MonkeyPatch) -> None:
    """The commit does not check the reads of constraints (rule 36)."""
    patch.setattr(ReadSet, "add_reads", lambda self, reads, check: None)


def locked_reads_are_trusted(patch: pytest.MonkeyPatch) -> None:
    """The commit does not check a locked read, although its lock may be lost (rule 36)."""
    patch.setattr(WeakLevel, "note_locked", lambda self, *args: None)


def rollbacks_forget_earlier_checks(patch: pytest.MonkeyPatch) -> None:
    """A rollback to a savepoint also forgets the checks before it (rule 36)."""
    rollback_to = ReadSet.rollback_to
    patch.setattr(ReadSet, "rollback_to", lambda self, savepoint: rollback_to(self, 0))


def repeatable_reads_take_new_snapshots(patch: pytest.MonkeyPatch) -> None:
    """REPEATABLE READ takes a snapshot for each statement (rule 36)."""

    def begin_statement(self: WeakLevel) -> ReadSnapshot:
        before, self.has_statement_snapshots = self.has_statement_snapshots, True
        snapshot = original(self)
        self.has_statement_snapshots = before
        return snapshot

    original = WeakLevel.begin_statement
    patch.setattr(WeakLevel, "begin_statement", begin_statement)


def statements_keep_nested_snapshots(patch: pytest.MonkeyPatch) -> None:
    """After a nested statement, the one around it goes on at the later timestamp (rule 47)."""

    def end_nested(self: WeakLevel) -> ReadSnapshot:
        self.outer.pop()
        return self.statement

    patch.setattr(WeakLevel, "end_nested", end_nested)


def flushes_do_not_check(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder lays a weaker transaction's flushed intent over a version that is newer than its statement (rule 37)."""
    patch.setattr(validation, "require_unchanged", lambda *_: None)


def intents_carry_no_checks(patch: pytest.MonkeyPatch) -> None:
    """A parallel commit drops the checks that its gateway has left to the intents (rule 36)."""
    commit = steps._commit_staged
    patch.setattr(steps, "_commit_staged", lambda txn, route: commit(txn, replace(route, lows={})))


def flushes_skip_earlier_statements(patch: pytest.MonkeyPatch) -> None:
    """A flush checks the keys of earlier statements only from the timestamp of the last one (rule 37)."""
    patch.setattr(ReadSet, "of_keys", lambda self, keys: ReadSet())


def existence_is_not_refreshed(patch: pytest.MonkeyPatch) -> None:
    """A key that was found to exist is not read again at the commit timestamp (rule 38)."""
    patch.setattr(ReadSet, "needed_present", lambda self: [])


def borrowed_reads_are_not_checked(patch: pytest.MonkeyPatch) -> None:
    """The commit does not check a locked read that had no timestamp (rule 53)."""
    note_locked = WeakLevel.note_locked
    patch.setattr(WeakLevel, "note_locked", lambda self, *args: self.statement.ts and note_locked(self, *args))


FAULTS = ("storm", "split", "crash")
MUTANTS = (
    Mutant(written_keys_are_not_checked, FAULTS, ("levels",)),
    Mutant(checks_begin_at_the_last_statement, ("lost locks",), ("references",), seconds=5.0),
    Mutant(commits_ignore_the_checks_they_carry, FAULTS, ("levels",)),
    Mutant(rollbacks_forget_earlier_checks, FAULTS, ("levels",)),
    Mutant(repeatable_reads_take_new_snapshots, FAULTS, ("levels",)),
    Mutant(statements_keep_nested_snapshots, FAULTS, ("levels",)),
    Mutant(borrowed_reads_are_not_checked, ("lost locks",), ("levels",), seconds=5.0),
    Mutant(intents_carry_no_checks, FAULTS, ("levels",)),
    Mutant(flushes_do_not_check, FAULTS, ("levels",)),
    Mutant(flushes_skip_earlier_statements, FAULTS, ("levels",)),
    Mutant(checked_reads_are_forgotten, FAULTS, ("references",)),
    Mutant(locked_reads_are_trusted, ("lost locks",), ("references",), seconds=5.0),
    Mutant(existence_is_not_refreshed, FAULTS, ("references",)),
)
