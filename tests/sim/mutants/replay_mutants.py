"""Planted faults in the replay of transactions (rules 39 and 40), which the simulation of whole nodes must find: `make mutants`."""

from typing import Any

import pytest
import trio

from dsdb.sql.functions.call_record import CallRecord
from dsdb.sql.parse.session.transactions import Verb
from dsdb.sql.ports.transactions import AmbiguousCommitError
from dsdb.sql.session.state.journal import Journal
from dsdb.sql.statements.transactions import replay
from dsdb.txn import KvTransaction
from tests.sim.mutants.node_mutants import Mutant
from tests.sim.nodes.clients.replay_clients import TICKETS


def replays_compare_nothing(patch: pytest.MonkeyPatch) -> None:
    """A transaction goes on although its client has seen other rows."""

    async def is_same(*_: Any) -> bool:
        await trio.lowlevel.checkpoint()
        return True

    patch.setattr(replay, "is_same", is_same)


def replays_draw_numbers_again(patch: pytest.MonkeyPatch) -> None:
    """A replay takes new values from sequences."""
    patch.setattr(CallRecord, "many", lambda self, call, count, make: make(count))


def replays_keep_what_was_rolled_back(patch: pytest.MonkeyPatch) -> None:
    """The journal lacks ROLLBACK TO."""
    mark = Journal.mark
    patch.setattr(Journal, "mark", lambda self, verb, position: verb is Verb.ROLLBACK_TO or mark(self, verb, position))


def unknown_outcomes_are_replayed(patch: pytest.MonkeyPatch) -> None:
    """A transaction that may have committed runs again."""
    patch.setattr(replay, "CONFLICTS", (*replay.CONFLICTS, AmbiguousCommitError))


def replays_keep_the_id_of_a_sent_commit(patch: pytest.MonkeyPatch) -> None:
    """A replay has the id of an attempt whose intents and record may still be there."""
    pass_locks = KvTransaction.pass_locks

    def keep_id(self: KvTransaction, successor: KvTransaction | None) -> bool:
        attempt, has_locks = self.attempt, pass_locks(self, successor)
        if successor is not None:
            successor.attempt = attempt
        return has_locks

    patch.setattr(KvTransaction, "pass_locks", keep_id)


MUTANTS = (
    Mutant(replays_compare_nothing, ("delays",), (TICKETS,), seconds=3.0),
    Mutant(replays_draw_numbers_again, ("delays",), (TICKETS,), seconds=3.0),
    Mutant(replays_keep_what_was_rolled_back, ("delays",), (TICKETS,), seconds=3.0),
    Mutant(unknown_outcomes_are_replayed, ("lost gateway",), (TICKETS,), seconds=3.0),
    Mutant(replays_keep_the_id_of_a_sent_commit, ("storm", "delays"), (TICKETS,), seconds=3.0),
)
