"""Every transition of a schema change's job, and every way to its outcome."""

from typing import get_args

import pytest
from msgspec.structs import replace

from dsdb.sql.catalog.descriptors import ColumnDescriptor, IndexColumn, IndexDescriptor, IndexState, PendingChange, TableDescriptor
from dsdb.sql.catalog.jobs.schema_jobs import JobState, SchemaJob
from dsdb.sql.catalog.transition import Work, WorkKind, encode_target
from dsdb.sql.ddl.tables.online.job_states import (
    FINAL,
    Adopted,
    CancelAsked,
    Ended,
    Event,
    Interrupted,
    Phase,
    PublishFailed,
    State,
    TimedOut,
    TooLate,
    UndoSeen,
    WorkDone,
    WorkFailed,
    WorkOutdated,
    row_of,
    step,
)
from dsdb.sql.ddl.tables.online.job_versions import DoWork, Publish, Wait, next_move
from dsdb.sql.errors import CheckViolationError, InternalError, QueryCanceledError, UniqueViolationError
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.timestamp import MIN_TIMESTAMP

PRIMARY = IndexDescriptor(index_id=1, name="t_pkey", columns=(IndexColumn(1),))
INDEX = IndexDescriptor(index_id=2, name="i", columns=(IndexColumn(1),), unique=False)
COLUMN = ColumnDescriptor(column_id=1, name="id", type=BIGINT, nullable=False)
FIRST = TableDescriptor(
    table_id=9, database_id=1, name="t", version=1, columns=(COLUMN,), primary=PRIMARY, next_column_id=2, next_index_id=2
)
TARGET = replace(FIRST, indexes=(INDEX,), next_index_id=3)
JOB = SchemaJob(job_id=7, table_id=9, statement="CREATE INDEX i ON t (id)", node_id=1, began_us=0, beat=MIN_TIMESTAMP)
LOAD = Work(WorkKind.LOAD_INDEX, 2)
EARLIER, LATER = CheckViolationError("earlier"), UniqueViolationError("later")

EVENTS: dict[str, Event] = {
    "WorkDone": WorkDone((LOAD,)),
    "WorkOutdated": WorkOutdated(),
    "WorkFailed": WorkFailed(LATER),
    "PublishFailed": PublishFailed(LATER),
    "CancelAsked": CancelAsked(LATER),
    "Adopted": Adopted(),
    "UndoSeen": UndoSeen(LATER),
    "TooLate": TooLate(),
    "Ended": Ended(TARGET, None, (FIRST, TARGET)),
    "TimedOut": TimedOut(),
    "Interrupted": Interrupted("the node is stopping"),
}
TRANSITIONS = """
event          RUNNING    FAILING    FORCING    REVERTING        WATCHING         OBJECTING        WATCHING_REVERT  final
WorkDone       =          =          illegal    =                =                =                =                illegal
WorkOutdated   =          =          illegal    =                =                =                =                illegal
WorkFailed     FAILING    =          illegal    =                =                =                =                illegal
PublishFailed  FORCING    FORCING    =          =                =                =                =                illegal
CancelAsked    FAILING    =          =          =                OBJECTING        =                =                =
Adopted        WATCHING   OBJECTING  OBJECTING  WATCHING_REVERT  =                =                =                =
UndoSeen       REVERTING  REVERTING  REVERTING  =                WATCHING_REVERT  WATCHING_REVERT  =                illegal
TooLate        illegal    RUNNING    =          illegal          illegal          WATCHING         illegal          illegal
Ended          SUCCEEDED  SUCCEEDED  SUCCEEDED  FAILED           SUCCEEDED        SUCCEEDED        FAILED           illegal
TimedOut       LEFT       LEFT       LEFT       FAILED           LEFT             LEFT             FAILED           illegal
Interrupted    LEFT       LEFT       LEFT       LEFT             LEFT             LEFT             LEFT             illegal
"""
HEAD, *LINES = [line.split() for line in TRANSITIONS.strip().splitlines()]
WITHOUT_ERROR = (Phase.RUNNING, Phase.WATCHING, Phase.SUCCEEDED)


def state_in(phase: Phase) -> State:
    return State(JOB.job_id, phase, None if phase in WITHOUT_ERROR else EARLIER)


def test_the_table_has_every_event() -> None:
    assert [line[0] for line in LINES] == [kind.__name__ for kind in get_args(Event)]


@pytest.mark.parametrize("phase", Phase)
@pytest.mark.parametrize("line", LINES, ids=lambda line: line[0])
def test_transition(line: list[str], phase: Phase) -> None:
    before, event = state_in(phase), EVENTS[line[0]]
    expected = line[HEAD.index("final" if phase in FINAL else phase.name)]
    if expected == "illegal":
        with pytest.raises(AssertionError, match=f"cannot come while job 7 is {phase.name}"):
            step(before, event)
        return
    after = step(before, event)
    assert after.phase is (phase if expected == "=" else Phase[expected])
    if expected == "LEFT":
        assert after.error is not None
        assert (after.error.sqlstate, "job 7" in str(after.error.hint)) == ("40003", True)
    else:
        assert after.error is (None if after.phase in WITHOUT_ERROR else before.error or LATER)


def test_work_counts_until_another_node_has_moved_on() -> None:
    state = step(state_in(Phase.RUNNING), WorkDone((LOAD,)))
    assert state.done == {LOAD}
    assert step(state, WorkOutdated()).done == set()


def test_a_node_leaves_a_job_that_it_cannot_undo_either() -> None:
    state = state_in(Phase.RUNNING)
    for event in (PublishFailed(InternalError("bug")), UndoSeen(LATER), PublishFailed(InternalError("bug"))):
        state = step(state, event)
    assert state.phase is Phase.LEFT


TRUNCATED = replace(FIRST, primary=replace(PRIMARY, index_id=3))
OUTCOMES = [
    # The row, the table, and the SQLSTATE for the client of a node without an error and with one.
    (JobState.SUCCEEDED, TARGET, None, None),
    (JobState.SUCCEEDED, FIRST, None, None),
    (JobState.SUCCEEDED, None, None, None),
    (JobState.FAILED, TARGET, "23505", "23514"),
    (JobState.CANCELLED, None, "23505", "23514"),
    (JobState.REVERTING, TRUNCATED, "23505", "23514"),
    (JobState.REVERTING, None, "42P01", "42P01"),
    (JobState.RUNNING, TRUNCATED, None, None),
    (JobState.RUNNING, TARGET, None, None),
    (JobState.RUNNING, FIRST, "40001", "23514"),
    (JobState.RUNNING, None, "42P01", "42P01"),
    (None, TARGET, None, None),
    (None, FIRST, "40001", "23514"),
    (None, None, "40003", "40003"),
]


@pytest.mark.parametrize(("stored", "table", "without_error", "with_error"), OUTCOMES)
def test_the_descriptor_and_the_row_decide_the_outcome(
    stored: JobState | None, table: TableDescriptor | None, without_error: str | None, with_error: str | None
) -> None:
    row = None if stored is None else replace(JOB, state=stored, sqlstate="23505", why="elsewhere")
    for phase, sqlstate in ((Phase.RUNNING, without_error), (Phase.FAILING, with_error)):
        after = step(state_in(phase), Ended(table, row, (FIRST, TARGET)))
        assert (after.error and after.error.sqlstate) == sqlstate
        assert after.phase is {None: Phase.SUCCEEDED, "40003": Phase.UNKNOWN}.get(sqlstate, Phase.FAILED)


def test_the_row_has_the_result_and_its_reason() -> None:
    states = [state_in(Phase.SUCCEEDED), state_in(Phase.FAILING), state_in(Phase.FAILED), State(7, Phase.FAILED, QueryCanceledError("no"))]
    assert [(row.state, row.why, row.ended_us) for row in (row_of(state, JOB, 5) for state in states)] == [
        (JobState.SUCCEEDED, "", 5),
        (JobState.REVERTING, "earlier", 0),
        (JobState.FAILED, "earlier", 5),
        (JobState.CANCELLED, "no", 5),
    ]


def on_the_way(first: TableDescriptor, target: TableDescriptor, state: IndexState) -> tuple[TableDescriptor, PendingChange]:
    pending = PendingChange(job_id=7, statement="", first=encode_target(first), target=encode_target(target))
    return replace(TARGET, indexes=(replace(INDEX, state=state),), pending=(pending,)), pending


def test_only_the_owner_publishes_and_only_after_the_work() -> None:
    table, pending = on_the_way(FIRST, TARGET, IndexState.ABSENT)
    assert next_move(State(7), table, pending, is_barred=False) == DoWork(table, (LOAD,))
    assert next_move(State(7, Phase.WATCHING, done=frozenset({LOAD})), table, pending, is_barred=False) == Wait(table)
    move = next_move(State(7, done=frozenset({LOAD})), table, pending, is_barred=False)
    assert isinstance(move, Publish)
    assert [index.state for index in move.table.indexes] == [IndexState.DELETE_ONLY]


def test_the_descriptor_gets_the_new_direction_before_the_work_of_the_way_back() -> None:
    table, pending = on_the_way(TARGET, FIRST, IndexState.WRITE_ONLY)
    move = next_move(state_in(Phase.FORCING), table, pending, is_barred=False)
    assert move.table == replace(table, version=2, pending=(replace(pending, is_reverting=True),))
    assert isinstance(next_move(state_in(Phase.REVERTING), move.table, move.table.pending[0], is_barred=False), DoWork)
