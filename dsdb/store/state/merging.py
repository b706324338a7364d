"""The state of an attempt to merge a range with its neighbour, and its transitions.

    left range     nothing ─ BEGIN ─▶ OPEN ─ MergeCommand ─▶ MERGED, with the keys of the right range ─ FORGET ─▶ nothing
                                       └─ GIVE_UP, or a split ─▶ GIVEN_UP ─ FORGET ─▶ nothing
    right range    nothing ─ FREEZE ─▶ FROZEN ─ UNFREEZE ─▶ nothing

`dsdb.kv.merge_requests` describes the whole protocol.

Invariants:
- A range remembers one attempt at a time.  So a range with an attempt of its own is never frozen, and a frozen one absorbs no other.
- A frozen range applies no command but UNFREEZE and checksums, so all its replicas that have applied the freeze have the same contents.
- Steps of an attempt that is over change nothing: they name an old generation.
- A merged range is not split before all its replicas have applied the merge.  Else a store could get a Raft snapshot of the new right range
  first, and replace it by the older contents when it applies the merge.

Sans-I/O: functions of the replicated state.
"""

from typing import assert_never

from msgspec.structs import replace

from dsdb.kv.descriptor import RangeDescriptor
from dsdb.kv.merge_requests import FrozenContents, MergeAttempt, MergeStep
from dsdb.store.state.commands import ChecksumCommand, Command, MergeStepCommand
from dsdb.store.state.stored_state import MergePhase, MergeState, ReplicatedState


def is_frozen(state: ReplicatedState) -> bool:
    """Return whether a range is the right side of an attempt that is not decided here."""
    return state.merge is not None and state.merge.phase is MergePhase.FROZEN


def stops(state: ReplicatedState, command: Command) -> bool:
    """Return whether a command has no effect because the range is frozen.  Only commands that hold no latch can follow a freeze."""
    return is_frozen(state) and not isinstance(command, MergeStepCommand | ChecksumCommand)


def after_step(state: ReplicatedState, step: MergeStep, attempt: MergeAttempt) -> tuple[ReplicatedState, bool]:
    """Return the state after a step, and whether the step is done."""
    match step:
        case MergeStep.BEGIN:
            return _remember(state, MergePhase.OPEN, attempt, _fits_left(state.descriptor, attempt))
        case MergeStep.FREEZE:
            membership = state.membership
            is_settled = not (membership.is_joint or membership.learners)
            return _remember(state, MergePhase.FROZEN, attempt, is_settled and _fits_right(state.descriptor, attempt))
        case MergeStep.GIVE_UP:
            if state.merge in (MergeState(MergePhase.OPEN, attempt), MergeState(MergePhase.GIVEN_UP, attempt)):
                return replace(state, merge=MergeState(MergePhase.GIVEN_UP, attempt)), True
            # BEGIN may still arrive.
            return _pass_generation(state, _fits_left(state.descriptor, attempt))
        case MergeStep.UNFREEZE:
            if state.merge == MergeState(MergePhase.FROZEN, attempt):
                return _pass_generation(replace(state, merge=None), is_named=True)
            # FREEZE may still arrive.
            return _pass_generation(state, _fits_right(state.descriptor, attempt))[0], True
        case MergeStep.FORGET:
            is_known = state.merge in (MergeState(MergePhase.GIVEN_UP, attempt), MergeState(MergePhase.MERGED, attempt))
            return (replace(state, merge=None) if is_known else state), True
        case _:
            assert_never(step)


def _fits_left(descriptor: RangeDescriptor, attempt: MergeAttempt) -> bool:
    return descriptor.generation == attempt.left_generation and descriptor.end_key == attempt.right_key


def _fits_right(descriptor: RangeDescriptor, attempt: MergeAttempt) -> bool:
    return descriptor.generation == attempt.right_generation and descriptor.start_key == attempt.right_key


def _remember(state: ReplicatedState, phase: MergePhase, attempt: MergeAttempt, fits: bool) -> tuple[ReplicatedState, bool]:
    wanted = MergeState(phase, attempt)
    if state.merge is not None or not fits:
        return state, state.merge == wanted
    return _pass_generation(replace(state, merge=wanted), is_named=True)


def _pass_generation(state: ReplicatedState, is_named: bool) -> tuple[ReplicatedState, bool]:
    """Raise the generation if an attempt names it, so that its late steps no longer fit."""
    if not is_named:
        return state, False
    return replace(state, descriptor=replace(state.descriptor, generation=state.descriptor.generation + 1)), True


def after_split(state: ReplicatedState) -> MergeState | None:
    """Return what the left side of a split remembers: the right neighbour that it wanted to absorb is no longer next to it."""
    return None if state.merge is None else MergeState(MergePhase.GIVEN_UP, state.merge.attempt)


def may_absorb(state: ReplicatedState, attempt: MergeAttempt) -> bool:
    """Return whether the left range of an attempt may take over the right one."""
    return state.merge == MergeState(MergePhase.OPEN, attempt)


def merged(descriptor: RangeDescriptor, contents: FrozenContents) -> RangeDescriptor:
    """Return the descriptor of the merged range.  For every key, its generation is above that of all earlier ranges."""
    right = contents.descriptor
    return replace(descriptor, end_key=right.end_key, generation=max(descriptor.generation, right.generation) + 1)


def as_frozen(state: ReplicatedState) -> RangeDescriptor:
    """Return the descriptor, for a frozen range with the generation of its freeze.  In logs of 0.5, rival attempts have raised it."""
    if state.merge is None or not is_frozen(state):
        return state.descriptor
    return replace(state.descriptor, generation=state.merge.attempt.right_generation + 1)


def is_absorbed(descriptor: RangeDescriptor, newer: RangeDescriptor) -> bool:
    """Return whether the range of an applied descriptor no longer exists, as that of another range shows.

    A range keeps its start key until it is merged, and the generation rises whenever a key gets another range.
    """
    is_owner = newer.start_key <= descriptor.start_key < newer.end_key
    return is_owner and newer.range_id != descriptor.range_id and newer.generation > descriptor.generation
