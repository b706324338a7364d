"""Faults that dsdb once had, each with cases of the explorer that find it when its fix is undone."""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from dsdb.jobs.change_feeds import kafka_sink, sinks
from dsdb.sql.catalog.jobs.claims import Claim
from tests.sim import doomed_mutants
from tests.sim.test_cron_sim import nothing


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


MUTANTS = (
    Mutant(doomed_mutants.intents_are_never_confirmed, "large transaction / Scan / pause", "has missed its own writes"),
    Mutant(feeds_confirm_no_claim, "HTTP changefeed / outside: post #1 / pause", "follow those of a successor"),
    Mutant(no_producer_is_fenced, "Kafka changefeed / outside: send messages #1 / pause", "the copy has"),
    Mutant(unfinished_files_stay, "file changefeed / outside: finish a file #1 / pause", "the copy has"),
)
