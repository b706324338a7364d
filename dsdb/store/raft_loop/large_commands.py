"""Commands with so much work that the Raft loop applies them over several turns: large commits, resolutions of block intents, and splits.

Each part goes into a batch of its own, ahead of the command.  Applying a part again writes the same.
"""

from dsdb.large_imports import deferrable_imports
from dsdb.raft.messages import Entry
from dsdb.storage import mvcc
from dsdb.storage.encoding.references import may_have_references
from dsdb.storage.engine.port import WriteBatch
from dsdb.storage.errors import CorruptionError
from dsdb.storage.versions import DELTA, INTENT_SUFFIX
from dsdb.store.replica.replica import Replica
from dsdb.store.state import merging
from dsdb.store.state.block_merging import BlockMerging, to_merge
from dsdb.store.state.commands import (
    Command,
    CommitCommand,
    LayChangesCommand,
    MergeCommand,
    MergeStepCommand,
    PrewriteCommand,
    ResolveCommand,
    SplitCommand,
    StageCommand,
)
from dsdb.store.state.state_machine import CommitParts, StateMachine

with deferrable_imports():
    from dsdb.storage import large_values

PART_WRITES = 512
"""Writes of a commit that go into one batch: one or two milliseconds to record and write."""
_SMALL = (PrewriteCommand, StageCommand)
"""The most frequent commands that never have parts."""


def apply_part(replica: Replica, batch: WriteBatch, entry: Entry, command: Command) -> bool:
    """Put the next part of a command into the batch.  Return False if the command can be finished in this turn.  Raises CorruptionError."""
    machine = replica.machine
    if type(command) is CommitCommand:
        return len(command.keys) > PART_WRITES and put_commit_part(machine, batch, entry.index, entry.term, command)
    if type(command) in _SMALL:
        return False
    if replica.damage is not None and isinstance(command, (SplitCommand, MergeStepCommand, MergeCommand)):
        # The other range would get the damaged data without its mark, and serve it.
        raise CorruptionError(replica.damage)
    if type(command) is SplitCommand and command.generation == machine.descriptor.generation:
        return replica.context.cuts_ahead.put(machine, batch, command.right.start_key)
    if type(command) is LayChangesCommand:
        replica.context.disk_health.unmerged.add(machine.provisional)
    if type(command) is not ResolveCommand:
        return False
    if machine.merging is None:
        if (disk := replica.context.disk_reads).is_slow:
            # The intents of a long transaction have left the memtables, and would be read one after the other.
            disk.guard.check(DELTA, [key + INTENT_SUFFIX for item in command.items for key in item.keys])
        if not to_merge(machine.provisional, command.items) or machine.refusal(entry.term, command) is not None:
            return False
        context, ahead = replica.context, replica.context.merges_ahead
        if not replica.is_leader and (ended := ahead.begin(machine, command.items)) is not None:
            ahead.waiting[replica.range_id] = ended
            return True
        intents = ((machine.provisional.rows_of(block), commit_ts) for block, commit_ts in to_merge(machine.provisional, command.items))
        computed = ahead.take(machine, command.items)
        machine.merging = computed or BlockMerging(
            context.engine,
            intents,
            machine.descriptor.end_key,
            context.config,
            context.disk_health.has_room,
            cache=context.column_cache,
        )
        machine.fold_invalidations += 1
        replica.has_blocks = True
    return machine.merging.take_step(batch)


def put_commit_part(machine: StateMachine, batch: WriteBatch, index: int, term: int, command: CommitCommand) -> bool:
    """Put the next part of a large commit into the batch.

    Returns False if `apply` must do the rest: the last part, and everything besides the writes.
    """
    parts = machine.parts
    if parts is None or parts.index != index:
        if not _takes_effect(machine, term, command):
            return False
        parts = machine.parts = CommitParts(index, command)
    end = parts.done + PART_WRITES
    if end >= len(command.keys):
        return False
    keys, values = command.keys[parts.done : end], list(command.values[parts.done : end])
    if may_have_references(values):
        values, payloads = large_values.take_carried(keys, values)
        machine.put_large_values(batch, payloads)
    mvcc.put_many(batch, keys, command.ts, values)
    parts.done = end
    return True


def _takes_effect(machine: StateMachine, term: int, command: CommitCommand) -> bool:
    """Return whether `apply` will perform the writes of a commit."""
    descriptor = machine.descriptor
    return (
        command.lease_term == term
        and not merging.is_frozen(machine.state)
        and command.attempt not in machine.outcomes
        and command.first_ts > max(command.floor, machine.state.floor)
        and descriptor.start_key <= command.keys[0]
        and command.keys[-1] < descriptor.end_key
    )
