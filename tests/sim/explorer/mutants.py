"""Faults that dsdb once had, each with cases of the explorer that find it when its fix is undone."""

from collections.abc import Callable
from typing import Any, NamedTuple

import pytest
from msgspec.structs import replace

from dsdb.jobs.change_feeds import kafka_sink, sinks
from dsdb.sql.catalog.jobs.claims import Claim
from dsdb.sql.catalog.jobs.schema_jobs import JobState
from dsdb.sql.ddl.tables.online import job_states
from dsdb.sql.ddl.tables.online.online_change import OnlineChange
from dsdb.sql.sequences.client import Sequences
from tests.sim.mutants import doomed_mutants
from tests.sim.mutants.change_mutants import rewrite
from tests.sim.mutants.planting import nothing


class Mutant(NamedTuple):
    """cases: a pattern as `make explore` takes it.  One of its cases must fail with a message that has `symptom`."""

    plant: Callable[[pytest.MonkeyPatch], None]
    cases: str
    symptom: str


def feeds_confirm_no_claim(patch: pytest.MonkeyPatch) -> None:
    """A changefeed's former node sends the rest of its round."""
    patch.setattr(Claim, "confirm", nothing)


def no_producer_is_fenced(patch: pytest.MonkeyPatch) -> None:
    """Kafka takes the messages that waited in the client of a former node."""
    patch.setattr(kafka_sink.KafkaClient, "register", lambda _: None)


def unfinished_files_stay(patch: pytest.MonkeyPatch) -> None:
    """A changefeed's former node completes its file."""
    patch.setattr(sinks.FileSink, "_tidy", lambda _: None)


def only_a_noted_error_fails_a_change(patch: pytest.MonkeyPatch) -> None:
    """A node that has met no error itself reports success, although it has published the last version of the way back."""
    note_event, note_published = OnlineChange._note_event, OnlineChange._note_published

    def unless_undo_seen(change: OnlineChange, event: job_states.Event) -> None:
        if change.state.error or not change.has_client or not isinstance(event, job_states.UndoSeen):
            note_event(change, event)

    def ended_by(change: OnlineChange, table: Any, _: Any) -> job_states.Ended:
        return job_states.Ended(table, replace(change._job, state=JobState.REVERTING if change.state.error else JobState.RUNNING))

    patch.setattr(OnlineChange, "_note_event", unless_undo_seen)
    patch.setattr(OnlineChange, "_ended_by", ended_by)
    patch.setattr(OnlineChange, "_note_published", lambda change: note_published(change) if change.state.error else None)


def a_missing_job_has_succeeded(patch: pytest.MonkeyPatch) -> None:
    """A node that finds no row of its job takes the change for complete."""
    is_complete = job_states._is_complete
    patch.setattr(job_states, "_is_complete", lambda event: event.row is None or is_complete(event))


def errors_of_sequences_are_made_anew(patch: pytest.MonkeyPatch) -> None:
    """A sequence whose issuer cannot be reached gives an internal error."""
    made_anew = "type(own.answer)(own.answer.message, detail=own.answer.detail, hint=own.answer.hint)"
    rewrite(patch, Sequences._take, ("copy(own.answer)", made_anew))


MUTANTS = (
    Mutant(doomed_mutants.intents_are_never_confirmed, "large transaction / Scan / pause", "has missed its own writes"),
    Mutant(feeds_confirm_no_claim, "HTTP changefeed / outside: post #1 / pause", "follow those of a successor"),
    Mutant(no_producer_is_fenced, "Kafka changefeed / outside: send messages #1 / pause", "the copy has"),
    Mutant(unfinished_files_stay, "file changefeed / outside: finish a file #1 / pause", "the copy has"),
    Mutant(
        only_a_noted_error_fails_a_change,
        "failing change, resumed / Commit in OnlineChange / pause",
        "told success, and the change has not happened",
    ),
    Mutant(
        a_missing_job_has_succeeded,
        "failing change, forgotten / Commit in OnlineChange / pause",
        "told success, and the change has not happened",
    ),
    Mutant(errors_of_sequences_are_made_anew, "add column / call sequence / cut off", "internal error"),
)
