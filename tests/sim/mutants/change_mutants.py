"""Planted faults in block intents among other rows (rule 48) that the protocol simulator must find: `make mutants`.

Not here, because seeds need more than minutes for them, or because no client could tell:
- Reads during a write stall: `tests/store/transactions/test_blocks_among_rows.py` finds them.
- A resolution that runs out of time and forgets earlier spans: `tests/store/transactions/test_block_intents.py` finds it.
- A block that overtakes a lock: `tests/txn/test_block_changes.py` finds it.
"""

import inspect
import textwrap
from collections.abc import Callable
from types import CodeType
from typing import Any

import pytest

from dsdb.storage.columnar.blocks import runs
from dsdb.storage.columnar.folding import merge_changes
from dsdb.store.evaluation import block_changes, intents
from dsdb.store.evaluation.block_changes import _Lookup
from dsdb.store.evaluation.changed_rows import RefreshedRows
from dsdb.store.maintenance.folding import Folding
from dsdb.store.raft_loop import large_commands
from dsdb.store.requests.change_reads import ChangeReads
from dsdb.store.requests.intent_request_server import _WriteChanges
from dsdb.store.requests.snapshot_scans import SnapshotScans
from dsdb.store.state import provisional_blocks
from dsdb.store.state.provisional_blocks import ProvisionalBlocks
from dsdb.store.state.state_machine import StateMachine
from dsdb.txn.transaction import KvTransaction
from tests.sim.mutants.protocol_mutants import Mutant
from tests.sim.protocol.lock_clients import CALM

Patch = pytest.MonkeyPatch


def rewrite(patch: Patch, function: Callable[..., Any], *changes: tuple[str, str]) -> None:
    """Replace pieces of a function's source.  Each must occur once."""
    source = textwrap.dedent(inspect.getsource(function))
    for old, new in changes:
        assert source.count(old) == 1, f"{function.__name__} has {old!r} {source.count(old)} times"
        source = source.replace(old, new)
    constants = compile(source, function.__code__.co_filename, "exec").co_consts
    patch.setattr(
        function, "__code__", next(code for code in constants if isinstance(code, CodeType) and code.co_name == function.__name__)
    )


# ---- (a) Laying ----


def changes_are_laid_under_a_latch_of_one_key(patch: Patch) -> None:
    """Laying changes takes a latch on the first key only."""
    rewrite(patch, _WriteChanges.evaluate, ("(), (block_intents.span_of(self.request.block),)", "(self.request.block.first_key,)"))


def changes_are_laid_below_reads(patch: Patch) -> None:
    """Changes are written below later reads of their rows."""
    rewrite(patch, _Lookup._bound, ("max(read, ", "max(0, "))


def changes_are_laid_below_versions(patch: Patch) -> None:
    """Changes are written below newer versions of their rows."""
    rewrite(patch, _Lookup._bound, ("newest if newest >= ts else MIN_TIMESTAMP", "0"))


def changes_overwrite_what_was_not_read(patch: Patch) -> None:
    """Below SERIALIZABLE, changes overwrite versions that are newer than their statement."""
    rewrite(patch, _Lookup._bound, ("if self._request.is_checked:", "if False:"))


def changes_insert_rows_that_exist(patch: Patch) -> None:
    """An inserted row that exists is not left out."""
    rewrite(patch, _Lookup.command, ("(actions == RowAction.INSERT)", "False"))


def changes_pass_by_single_intents(patch: Patch) -> None:
    """Changes ignore the single intents of other transactions."""
    rewrite(patch, _Lookup.add, ("state.intent is not None", "state.intent is not None and state.intent.attempt_id == self._attempt"))


def changes_pass_by_their_own_single_intents(patch: Patch) -> None:
    """Changes ignore the single intents of their own transaction."""
    rewrite(patch, _Lookup.add, ("state.intent is not None", "state.intent is not None and state.intent.attempt_id != self._attempt"))


def changes_pass_by_block_intents(patch: Patch) -> None:
    """Changes ignore the block intents of other transactions."""
    patch.setattr(_Lookup, "meet_foreign_blocks", lambda self: None)


def changes_meet_block_intents_last(patch: Patch) -> None:
    """Changes look for block intents after versions, and so miss one that is resolved in between."""
    last = "found.meet_foreign_blocks()\n    return found.command()"
    rewrite(patch, block_changes.evaluate, ("found.meet_foreign_blocks()", "pass"), ("return found.command()", last))


def changes_pass_by_buffered_writes(patch: Patch) -> None:
    """A row whose key has a buffered write is not left out."""
    rewrite(patch, KvTransaction._before_block, ("if self.buffer.by_key else", "if False else"))


def changes_without_live_rows_are_not_laid(patch: Patch) -> None:
    """A block whose rows are all left out is not written, so its late copy is."""
    skip = "if not is_live.any():\n        return LayChangesReply(block.ts, actions.tobytes())\n    replaced = "
    rewrite(patch, _Lookup.command, ("replaced = ", skip))


# ---- (b) Later writes ----


def single_intents_leave_rows_in_blocks(patch: Patch) -> None:
    """A single intent does not take its key from the attempt's block."""
    patch.setattr(intents, "replaced_rows", lambda replica, rows: ())


def blocks_leave_rows_in_blocks(patch: Patch) -> None:
    """A block does not take its keys from the attempt's earlier blocks."""
    rewrite(patch, _Lookup.command, ("rows[is_live[places]]", "rows[:0]"))


def single_intents_forget_rows_of_blocks(patch: Patch) -> None:
    """A single intent does not keep the value of a block's row for savepoints."""
    rewrite(patch, intents.prewrite, ("if kept:", "if kept and key not in in_blocks:"))


def blocks_replace_rows_across_savepoints(patch: Patch) -> None:
    """A block replaces rows from before a savepoint or a reader's mark."""
    rewrite(patch, _Lookup._meet_own_blocks, ("request.mark < ", ""))


def late_blocks_replace_later_rows(patch: Patch) -> None:
    """A late copy of a block replaces the rows of later blocks."""
    rewrite(patch, _Lookup._meet_own_blocks, (" < request.block.sequence", ""))


def rollbacks_pass_by_blocks(patch: Patch) -> None:
    """A rollback to a savepoint leaves the rows of blocks."""
    rewrite(patch, block_changes.roll_back, ("block is None or", "True or"))


def rollbacks_remove_blocks(patch: Patch) -> None:
    """A rollback removes a block, so its late copy is written."""
    ended = "[self.provisional.end(batch, block, None) for block in [self.provisional.find(*found)] if block]"
    found = "found = command.rows.last_key, command.attempt, command.rows.sequence; "
    rewrite(patch, StateMachine._apply_intents, ("self.provisional.take_back(batch, command.attempt, (command.rows,))", found + ended))


def blocks_stay_exclusive(patch: Patch) -> None:
    """An exclusive block that loses a row stays exclusive."""
    rewrite(patch, ProvisionalBlocks.take_back, ("if block is None:", "if block is None or block.is_exclusive:"))


# ---- (c) Reading ----


def transactions_miss_their_own_rows(patch: Patch) -> None:
    """A transaction does not read the rows of its blocks."""
    rewrite(patch, ProvisionalBlocks.seen_by, ("if _is_seen(block, view)", "if _is_seen(block, view) and block.meta.attempt != view.own"))


def readers_miss_committed_rows(patch: Patch) -> None:
    """A reader passes a committed block intent without reading its rows."""
    rewrite(patch, ProvisionalBlocks.seen_by, ("if _is_seen(block, view)", "if block.meta.attempt == view.own"))


def followers_miss_rows_of_block_intents(patch: Patch) -> None:
    """A scan of an engine snapshot, as at a follower, does not read the rows of block intents."""
    rewrite(patch, SnapshotScans._scan, ("evaluate.intents_seen_by(replica, view, span)", "()"))


def change_reads_pass_by_block_intents(patch: Patch) -> None:
    """Reads of changes ignore block intents."""
    rewrite(patch, ChangeReads._begin, ("replica.machine.provisional.check_refresh(", "tuple(("), ("None, replica.passable)", "None))"))


def writers_pass_by_changes(patch: Patch) -> None:
    """Writers meet only exclusive block intents."""
    rewrite(patch, ProvisionalBlocks.foreign_at, ("!= attempt and", "!= attempt and block.is_exclusive and"))


def readers_pass_by_changes(patch: Patch) -> None:
    """Reads and refreshes meet only exclusive block intents."""
    rewrite(patch, provisional_blocks._stops, ("return not", "return block.is_exclusive and not"))


# ---- (d) Resolving ----


def resolved_spans_are_not_noted(patch: Patch) -> None:
    """The span of a resolved block intent is not recorded as read, so a late copy lays rows that were rolled back."""
    rewrite(patch, StateMachine._resolve_blocks, ("not block.is_exclusive", "False"))


def repeated_merges_write_rows_twice(patch: Patch) -> None:
    """A merge that begins again does not look for the rows that it has written."""
    rewrite(patch, merge_changes.merge_steps, ("entry.max_ts >= ts", "False"))


def merges_put_rows_under_the_delta(patch: Patch) -> None:
    """A merge puts rows into a block although the delta has older versions of their keys."""
    rewrite(patch, merge_changes._are_in_delta, ("mvcc.stored_keys(blocks.reader, keys)", "set()"))


def merges_forget_replaced_rows(patch: Patch) -> None:
    """A rewritten block does not keep the replaced rows in its history."""
    rewrite(patch, merge_changes._merged, ("*histories, ", ""))


def merges_forget_deletions(patch: Patch) -> None:
    """The deleted rows of a run end as if they were replaced, without tombstones."""
    rewrite(patch, runs._with_endings, ("((ts, True), ", "((ts, False), "))


def merges_forget_earlier_endings(patch: Patch) -> None:
    """A second ending of a run brings back the rows of the first."""
    rewrite(patch, runs._with_endings, (" if run.endings else", " if False else"))


def runs_take_keys_that_their_block_has(patch: Patch) -> None:
    """An update becomes a run, so the block has its keys twice."""
    rewrite(patch, merge_changes._into_block, ("if not ended and not", "if not changes.is_deleted.any() and not"))


def merged_blocks_are_not_read(patch: Patch) -> None:
    """A replica whose first blocks come from a merge goes on reading only its delta."""
    rewrite(patch, large_commands.apply_part, ("replica.has_blocks = True", "pass"))


def folds_run_during_merges(patch: Patch) -> None:
    """A replica folds between the steps of a merge."""
    rewrite(patch, Folding._may_fold, (" and not is_merging", ""))


# ---- Filtered reads (rule 61) ----


def filtered_reads_miss_old_rows(patch: Patch) -> None:
    """A filtered refresh does not return the row that a changed key had, so it misses deletions."""
    rewrite(patch, RefreshedRows.search, ("keys = list(changes)", "keys = []"))


def filtered_reads_miss_new_rows(patch: Patch) -> None:
    """A filtered refresh does not return the rows that a changed key has got, so it misses inserts."""
    rewrite(patch, RefreshedRows.search, ("key, version.value)", "key, None)"))


BUSY = ("change",) * 5 + ("read", "write", "near")


def _mutant(plant: Any, *faults: str, seconds: float = 4.0, acts: tuple[str, ...] = BUSY) -> Mutant:
    return Mutant(plant, faults or (CALM,), ("registers",), seconds=seconds, ingests=acts)


MUTANTS = (
    _mutant(changes_are_laid_under_a_latch_of_one_key),
    _mutant(changes_are_laid_below_reads),
    _mutant(changes_are_laid_below_versions, acts=("cross",)),
    _mutant(changes_overwrite_what_was_not_read, acts=("contend",)),
    _mutant(changes_insert_rows_that_exist, acts=("cross",)),
    _mutant(changes_pass_by_single_intents, acts=("withdraw",)),
    _mutant(changes_pass_by_their_own_single_intents),
    _mutant(changes_pass_by_block_intents),
    _mutant(changes_meet_block_intents_last, acts=("cross",)),
    _mutant(changes_pass_by_buffered_writes, acts=("overwrite",)),
    _mutant(changes_without_live_rows_are_not_laid, "block echo", acts=("withdraw",)),
    _mutant(single_intents_leave_rows_in_blocks),
    _mutant(blocks_leave_rows_in_blocks),
    _mutant(single_intents_forget_rows_of_blocks, acts=("regret",)),
    _mutant(blocks_replace_rows_across_savepoints, acts=("regret",)),
    _mutant(late_blocks_replace_later_rows, "block echo", "busy", seconds=8.0, acts=("repeat",)),
    _mutant(rollbacks_pass_by_blocks, acts=("regret",)),
    _mutant(rollbacks_remove_blocks, "block echo", acts=("withdraw",)),
    _mutant(blocks_stay_exclusive),
    _mutant(transactions_miss_their_own_rows),
    _mutant(readers_miss_committed_rows, acts=("contend", "read", "read")),
    _mutant(followers_miss_rows_of_block_intents),
    _mutant(change_reads_pass_by_block_intents, acts=("contend", "follow")),
    _mutant(writers_pass_by_changes),
    _mutant(readers_pass_by_changes),
    _mutant(resolved_spans_are_not_noted, "block echo", acts=("withdraw",)),
    _mutant(repeated_merges_write_rows_twice, "torn merge", acts=("repeat",)),
    _mutant(merges_put_rows_under_the_delta),
    _mutant(merges_forget_replaced_rows, acts=("repeat",)),
    _mutant(merges_forget_deletions, acts=("repeat",)),
    _mutant(merges_forget_earlier_endings, acts=("repeat",)),
    _mutant(runs_take_keys_that_their_block_has, acts=("repeat",)),
    _mutant(merged_blocks_are_not_read, acts=("repeat", "read")),
    _mutant(folds_run_during_merges, acts=("repeat", "write")),
    _mutant(filtered_reads_miss_old_rows, acts=("sift", "ingest", "clear")),
    _mutant(filtered_reads_miss_new_rows, acts=("sift", "contend", "write")),
)
