"""The states of a schema change's job at one node: `step(state, event)` returns the next one, and does no I/O.

                  error, cancel              the descriptor says so
    owner      RUNNING ───────▶ FAILING ────────────────────────────▶ REVERTING ─┐
                  │    ◀───────    │        (FORCING, after a bug)        │      │      ┌▶ SUCCEEDED
          Adopted │    too late    │                                      │      ├──────┼▶ FAILED
                  ▼                ▼                                      ▼      │      ├▶ UNKNOWN
    bystander  WATCHING ◀────▶ OBJECTING ─────────────────────▶ WATCHING_REVERT ─┘      └▶ LEFT

An error or a cancellation is only a wish to undo the change.  The table's descriptor decides whether it is granted.

Invariants:
- `_outcome` alone says whether a change has succeeded.  It reads the descriptor and the job's row; a noted error only words a failure.
- A client is told of a failure only if the change is gone without effect, or its descriptor says that it is being undone.
- A node whose job was adopted does no work.  Errors of its work no longer count, because they may come from the work of the other node.

Not here: the versions that a state publishes (`job_versions`), and the I/O (`online_change`).
"""

import enum
from collections.abc import Mapping
from typing import TypeAlias, assert_never

import msgspec
from msgspec.structs import replace

from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.jobs.schema_jobs import JobState, SchemaJob
from dsdb.sql.catalog.transition import Work, has_arrived
from dsdb.sql.errors import QueryCanceledError, SerializationError, SqlError, UndefinedTableError, UnknownOutcomeError

BUGS_MAX = 2
"""Unexpected errors between versions after which a node leaves a job.  The first one undoes the change."""


class Phase(enum.Enum):
    """What a node does about a job."""

    RUNNING = enum.auto()
    """It does the work, and publishes the versions up to the target."""
    FAILING = enum.auto()
    """It begins to undo the change with the next version, unless no work is left."""
    FORCING = enum.auto()
    """It cannot publish the next version, so it begins to undo the change even if no work is left."""
    REVERTING = enum.auto()
    """The descriptor says that the change is being undone.  It publishes the versions back to the first one."""
    WATCHING = enum.auto()
    """Another node has adopted the job.  This one waits for the outcome."""
    OBJECTING = enum.auto()
    """As FAILING, but another node has adopted the job, and does the rest."""
    WATCHING_REVERT = enum.auto()
    """As WATCHING, and the descriptor says that the change is being undone."""
    SUCCEEDED = enum.auto()
    FAILED = enum.auto()
    """The change has no effect: it is undone, or certainly will be."""
    UNKNOWN = enum.auto()
    """The change has ended, and nothing tells how."""
    LEFT = enum.auto()
    """The change goes on without this node."""


FINAL = frozenset({Phase.SUCCEEDED, Phase.FAILED, Phase.UNKNOWN, Phase.LEFT})
WORKING = frozenset({Phase.RUNNING, Phase.REVERTING})
WAITING = frozenset({Phase.WATCHING, Phase.WATCHING_REVERT})
WANTING_UNDO = frozenset({Phase.FAILING, Phase.FORCING, Phase.OBJECTING})
_UNDOING = frozenset({Phase.REVERTING, Phase.WATCHING_REVERT})


class State(msgspec.Struct, frozen=True):
    """All that a node knows about a job, besides the catalogue."""

    job_id: int
    phase: Phase = Phase.RUNNING
    error: SqlError | None = None
    """The first reason to undo the change.  In a final phase, the error for the client."""
    done: frozenset[Work] = frozenset()
    """The work that this node has finished."""
    bugs: int = 0
    """Number of `PublishFailed` events, up to BUGS_MAX."""


# ---- Events ----


class WorkDone(msgspec.Struct, frozen=True):
    """The work before the next version is finished."""

    work: tuple[Work, ...]


class WorkOutdated(msgspec.Struct, frozen=True):
    """The work is no longer due, because another node has published a version."""


class WorkFailed(msgspec.Struct, frozen=True):
    """The work has met an error that a repetition would not cure."""

    error: SqlError


class PublishFailed(msgspec.Struct, frozen=True):
    """Making the next version has met an error that a repetition would not cure, usually a bug."""

    error: SqlError


class CancelAsked(msgspec.Struct, frozen=True):
    """CANCEL JOB or the client asks to undo the change.  It may come at any time."""

    error: SqlError


class Adopted(msgspec.Struct, frozen=True):
    """Another node has taken the job.  It may come at any time."""


class UndoSeen(msgspec.Struct, frozen=True):
    """The stored descriptor says that the change is being undone.  error: the reason."""

    error: SqlError


class TooLate(msgspec.Struct, frozen=True):
    """The stored descriptor has no work left, so the change may already have removed something."""


class Ended(msgspec.Struct, frozen=True):
    """The table's descriptor no longer has the change.

    table: None if it was dropped; row: of the job, None if it was deleted; versions: of the table before and after the change, if known.
    """

    table: TableDescriptor | None
    row: SchemaJob | None
    versions: tuple[TableDescriptor, TableDescriptor] | None = None


class TimedOut(msgspec.Struct, frozen=True):
    """A cancelled statement has waited long enough for the end of its change."""


class Interrupted(msgspec.Struct, frozen=True):
    """The node stops, or cannot reach the catalogue."""

    reason: str


Event: TypeAlias = (
    WorkDone | WorkOutdated | WorkFailed | PublishFailed | CancelAsked | Adopted | UndoSeen | TooLate | Ended | TimedOut | Interrupted
)

# ---- Transitions ----

_OPEN = [phase for phase in Phase if phase not in FINAL]
_SAME = {phase: phase for phase in _OPEN}
# Work ends in any phase that a cancellation or an adoption may have led to meanwhile.
_AFTER_WORK: dict[Phase, Phase] = {phase: phase for phase in _OPEN if phase is not Phase.FORCING}
_NEXT: Mapping[type[Event], Mapping[Phase, Phase]] = {
    WorkDone: _AFTER_WORK,
    WorkOutdated: _AFTER_WORK,
    WorkFailed: _AFTER_WORK | {Phase.RUNNING: Phase.FAILING},
    PublishFailed: _SAME | {Phase.RUNNING: Phase.FORCING, Phase.FAILING: Phase.FORCING},
    CancelAsked: _SAME | {Phase.RUNNING: Phase.FAILING, Phase.WATCHING: Phase.OBJECTING},
    Adopted: _SAME
    | {
        Phase.RUNNING: Phase.WATCHING,
        Phase.FAILING: Phase.OBJECTING,
        Phase.FORCING: Phase.OBJECTING,
        Phase.REVERTING: Phase.WATCHING_REVERT,
    },
    UndoSeen: {
        **dict.fromkeys((Phase.RUNNING, Phase.FAILING, Phase.FORCING, Phase.REVERTING), Phase.REVERTING),
        **dict.fromkeys((Phase.WATCHING, Phase.OBJECTING, Phase.WATCHING_REVERT), Phase.WATCHING_REVERT),
    },
    TooLate: {Phase.FAILING: Phase.RUNNING, Phase.FORCING: Phase.FORCING, Phase.OBJECTING: Phase.WATCHING},
    **dict.fromkeys((Ended, TimedOut, Interrupted), _SAME),  # `_outcome` chooses their final phase
}
"""For each event, the phases in which it may come, and the phase after it."""


def step(state: State, event: Event) -> State:
    """Return the state after an event.  Raises AssertionError if the event cannot come in this state."""
    if state.phase in FINAL and isinstance(event, CancelAsked | Adopted):
        return state
    phase = _NEXT[type(event)].get(state.phase)
    if phase is None:
        raise AssertionError(f"{event} cannot come while job {state.job_id} is {state.phase.name}")
    match event:
        case WorkDone():
            return replace(state, done=state.done.union(event.work))
        case WorkOutdated():
            return replace(state, done=frozenset())
        case WorkFailed() | CancelAsked() | UndoSeen():
            return _enter(state, phase, event.error)
        case Adopted() | TooLate():
            return _enter(state, phase, None)
        case PublishFailed() if state.bugs + 1 < BUGS_MAX:
            return _enter(replace(state, bugs=state.bugs + 1), phase, event.error)
        case PublishFailed() | Ended() | TimedOut() | Interrupted():
            return State(state.job_id, *_outcome(state, event))
        case _:
            assert_never(event)


def _enter(state: State, phase: Phase, error: SqlError | None) -> State:
    """Return a state in another phase, which keeps the first reason to undo the change as long as it needs one."""
    needs_reason = phase in WANTING_UNDO or phase in _UNDOING
    return replace(state, phase=phase, error=(state.error or error) if needs_reason else None)


# ---- The outcome ----


def _outcome(state: State, event: PublishFailed | Ended | TimedOut | Interrupted) -> tuple[Phase, SqlError | None]:
    """Return the final phase of a job, and the error for its client."""
    match event:
        case Ended(row=None) if state.phase in _UNDOING:
            return Phase.FAILED, state.error
        case Ended(row=SchemaJob(state=JobState.RUNNING | JobState.REVERTING), table=None):
            return Phase.FAILED, UndefinedTableError("the table was dropped before its change was complete")
        case Ended(row=SchemaJob(state=JobState.REVERTING | JobState.FAILED | JobState.CANCELLED) as row):
            return Phase.FAILED, state.error or error_of(row)
        case Ended() if (is_complete := _is_complete(event)) is not None:
            return (Phase.SUCCEEDED, None) if is_complete else (Phase.FAILED, state.error or _undone_elsewhere())
        case Ended():
            return Phase.UNKNOWN, _hidden_outcome()
        case TimedOut() if state.phase in _UNDOING:
            return Phase.FAILED, state.error
        case TimedOut():
            return Phase.LEFT, _left(state, "whether the change is undone is not known")
        case PublishFailed():
            return Phase.LEFT, _left(state, f"the outcome of the change is not known: {event.error}")
        case Interrupted():
            return Phase.LEFT, _left(state, event.reason)
        case _:
            assert_never(event)


def _is_complete(event: Ended) -> bool | None:
    """Tell whether a change that no row calls undone has led its table to the target.  None: nothing tells."""
    table, row, versions = event.table, event.row, event.versions
    if row is None:
        # It has ended here, in an attempt whose outcome was not known at first, or so long ago that its row was deleted.
        return None if table is None or versions is None else has_arrived(table, *versions)
    if row.state is JobState.SUCCEEDED or table is None or versions is None:
        return True
    # Only TRUNCATE completes a change without a result in its row, and that replaces the primary index.
    return table.primary.index_id != versions[0].primary.index_id or has_arrived(table, *versions) is not False


def _undone_elsewhere() -> SqlError:
    return SerializationError(
        "another node has undone the change, and its job with the reason is no longer listed", hint="Run the statement again."
    )


def _hidden_outcome() -> SqlError:
    return UnknownOutcomeError(
        "the outcome of the change is not known: its job is no longer listed, and the table was changed again or dropped",
        hint="Look at the table before you run the statement again.",
    )


def _left(state: State, reason: str) -> SqlError:
    return UnknownOutcomeError(reason, hint=f"The change is job {state.job_id}, which another node leads to its end: see SHOW JOBS.")


# ---- The job's row ----


def row_of(state: State, job: SchemaJob, now_us: int) -> SchemaJob:
    """Return the row of a job that has succeeded or failed, or that begins to be undone."""
    if state.phase is Phase.SUCCEEDED:
        return replace(job, state=JobState.SUCCEEDED, ended_us=now_us)
    assert state.error is not None, f"a job that is {state.phase.name} has no new row"
    job = replace(job, why=reason_of(state.error), sqlstate=state.error.sqlstate)
    if state.phase is not Phase.FAILED:
        return replace(job, state=JobState.REVERTING, ended_us=0)
    return replace(job, state=JobState.CANCELLED if job.sqlstate == QueryCanceledError.sqlstate else JobState.FAILED, ended_us=now_us)


def reason_of(error: SqlError) -> str:
    """Return the message of an error, with the detail that names the row at fault."""
    return f"{error.message}: {error.detail}" if error.detail else error.message


def error_of(job: SchemaJob) -> SqlError:
    """Return the error for which another node undoes a job."""
    kinds = {kind.sqlstate: kind for kind in SqlError.__subclasses__()}
    return kinds.get(job.sqlstate, SqlError)(job.why)
