"""Planted faults in commits at one node and in carried clean-up (rules 51, 52, 65 and 66), which the protocol simulator must find."""

from typing import Any

import pytest
from msgspec.structs import replace

from dsdb.kv.intent_requests import ResolveItem
from dsdb.kv.requests import NodeCommitRequest
from dsdb.storage.versions import KeyState
from dsdb.store.evaluation import validation
from dsdb.store.replica.cleanup_queue import CleanupKind, CleanupStep
from dsdb.store.replica.leaseholder import Leaseholder
from dsdb.store.requests import locks
from dsdb.store.requests.commits import Commit
from dsdb.store.snapshots.receiver import SnapshotReceiver
from dsdb.store.state.commands import StageCommand
from dsdb.store.state.open_intents import OpenIntents
from dsdb.store.transactions.cleanups import Cleanups, _OwnCleanup, propose_steps
from dsdb.txn.commit import delegated
from dsdb.txn.commit.delegated import NodeRoute
from dsdb.txn.speculation.attempt import SpeculativeTransaction
from tests.sim.mutants.node_mutants import assume_aborted
from tests.sim.mutants.protocol_mutants import Mutant


def nodes_ignore_checks(patch: pytest.MonkeyPatch) -> None:
    """A node that runs a commit does not refresh its reads (rule 51)."""
    patch.setattr(validation, "validate", lambda *_: 0)


def nodes_choose_beside_other_checks(patch: pytest.MonkeyPatch) -> None:
    """A node takes a fresh commit timestamp although the gateway has refreshed reads only up to its own (rule 51)."""
    patch.setattr(delegated, "NodeCommitRequest", lambda *fields: replace(NodeCommitRequest(*fields), has_other_checks=False))


def unanswered_commits_count_as_refused(patch: pytest.MonkeyPatch) -> None:
    """A gateway commits again under a new attempt, without asking for the outcome of its unanswered request (rule 51)."""
    assume_aborted(patch, NodeRoute)


def writes_replace_intents_without_resolving(patch: pytest.MonkeyPatch) -> None:
    """A write replaces a committed intent although no step resolves it first (rule 52)."""

    def state(self: Leaseholder, key: bytes, intent: Any) -> KeyState | None:
        ts = self.committed.get(intent.attempt_id)
        return None if ts is None else KeyState(ts, intent.value is not None, None)

    patch.setattr(Leaseholder, "state_after_cleanup", state)


def intents_are_resolved_before_the_record(patch: pytest.MonkeyPatch) -> None:
    """A node resolves intents while the record of their commit still says STAGING (rules 20 and 52)."""
    after_commit = Cleanups.after_commit

    def too_soon(self: Cleanups, meta: Any, ts: Any, parts: Any) -> None:
        after_commit(self, meta, ts, parts)
        for replica, keys in parts[1:]:
            self.add(replica, CleanupStep(CleanupKind.RESOLVE, ResolveItem(meta.attempt, keys, ts), lambda _: None))
            propose_steps(replica)

    patch.setattr(Cleanups, "after_commit", too_soon)


def records_are_removed_without_an_outcome(patch: pytest.MonkeyPatch) -> None:
    """The record of a commit at a node leaves no outcome, and goes although a resolution has failed (rules 51 and 52)."""
    command, resolved = Commit._command, _OwnCleanup._resolved

    def without(self: Commit, *args: Any) -> Any:
        made = command(self, *args)
        return replace(made, floor=None) if isinstance(made, StageCommand) else made

    patch.setattr(Commit, "_command", without)
    patch.setattr(_OwnCleanup, "_resolved", lambda self, is_applied: resolved(self, True))


def locked_reads_move_without_a_refresh(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder moves a transaction to a fresh timestamp, and does not refresh its earlier reads (rule 41)."""
    patch.setattr(locks, "refresh", lambda *_: None)


def kept_intents_outlive_their_resolution(patch: pytest.MonkeyPatch) -> None:
    """A replica keeps its copy of an intent in memory after it has resolved the intent."""
    drop = OpenIntents.drop

    def keeping(self: OpenIntents, *keys: bytes) -> None:
        kept = dict(self.kept)
        drop(self, *keys)
        self.kept |= kept

    patch.setattr(OpenIntents, "drop", keeping)


def kept_intents_stay_left_of_a_split(patch: pytest.MonkeyPatch) -> None:
    """The left side of a split keeps its copies of the right side's intents, and would use them after a merge."""
    hand_over = OpenIntents.hand_over

    def keeping(self: OpenIntents, start: bytes) -> OpenIntents:
        kept, moved = dict(self.kept), hand_over(self, start)
        self.kept |= kept
        return moved

    patch.setattr(OpenIntents, "hand_over", keeping)


def kept_intents_outlive_raft_snapshots(patch: pytest.MonkeyPatch) -> None:
    """A replica keeps its copies of intents when a Raft snapshot replaces its rows."""
    finish = SnapshotReceiver._finish

    def keeping(self: SnapshotReceiver, replica: Any, incoming: Any) -> None:
        kept = replica.machine.intents.kept
        finish(self, replica, incoming)
        replica.machine.intents.kept = kept

    patch.setattr(SnapshotReceiver, "_finish", keeping)


def speculative_reads_are_not_compared(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder checks only the scans of a speculative attempt (rule 65)."""
    check = validation._require_equal
    patch.setattr(validation, "_require_equal", lambda replica, digests, *rest: check(replica, replace(digests, keys=()), *rest))


def speculative_scans_are_not_compared(patch: pytest.MonkeyPatch) -> None:
    """A leaseholder checks only the keys of a speculative attempt (rule 65)."""
    check = validation._require_equal
    patch.setattr(validation, "_require_equal", lambda replica, digests, *rest: check(replica, replace(digests, scans=[]), *rest))


def gateways_trust_speculative_reads(patch: pytest.MonkeyPatch) -> None:
    """A gateway that cannot commit with one request reads its rows again, and does not compare them (rule 65)."""
    are_right = SpeculativeTransaction._are_right

    async def trusting(self: SpeculativeTransaction, digests: Any) -> bool:
        await are_right(self, digests)
        return True

    patch.setattr(SpeculativeTransaction, "_are_right", trusting)


MUTANTS = (
    Mutant(speculative_reads_are_not_compared, ("gather",), ("speculators", "bank"), seconds=12.0),
    Mutant(speculative_scans_are_not_compared, ("gather",), ("speculators",), seconds=12.0),
    Mutant(gateways_trust_speculative_reads, ("gather",), ("speculators", "bank"), seconds=12.0),
    Mutant(kept_intents_outlive_their_resolution, ("gather",), ("lists", "bank"), seconds=12.0),
    Mutant(kept_intents_stay_left_of_a_split, ("splits",), ("lists", "bank"), seconds=12.0),
    Mutant(kept_intents_outlive_raft_snapshots, ("snapshots",), ("lists", "bank"), seconds=20.0),
    Mutant(locked_reads_move_without_a_refresh, ("gather",), ("levels", "lists"), seconds=12.0),
    Mutant(nodes_ignore_checks, ("gather",), ("lists", "bank"), seconds=12.0),
    Mutant(nodes_choose_beside_other_checks, ("storm", "splits"), ("lists", "lists"), seconds=12.0),
    Mutant(unanswered_commits_count_as_refused, ("gather",), ("lists", "bank"), seconds=12.0),
    Mutant(writes_replace_intents_without_resolving, ("gather",), ("lists", "bank"), seconds=12.0),
    Mutant(intents_are_resolved_before_the_record, ("gather",), ("lists", "bank"), seconds=12.0),
    Mutant(records_are_removed_without_an_outcome, ("late refusals",), ("lists", "bank"), seconds=12.0),
)
