"""Planted faults in the issuer of sequence values (rule 42), which the simulation of whole nodes must find: `make mutants`.

A lease that moves between the read of a mark and its check is too rare here; the model has that rule.
"""

from typing import Any

import pytest
import trio
from msgspec.structs import replace

from dsdb.node.sequences import NodeSequences
from dsdb.sql.catalog.sequence_rows import HighWaterMark, Position, write_mark
from dsdb.sql.sequences import client, counting, issuer
from dsdb.sql.sequences.client import Sequences
from dsdb.sql.sequences.counting import Counting
from dsdb.sql.sequences.issuer import SequenceIssuer
from tests.sim.mutants.node_mutants import Mutant
from tests.sim.nodes.clients.sequence_clients import NUMBERS


async def _nothing(_: SequenceIssuer) -> None:
    await trio.lowlevel.checkpoint()


def reserved_values_outlive_the_lease(patch: pytest.MonkeyPatch) -> None:
    """A node hands out its reserved values after another one has become the issuer."""
    take_nowait = SequenceIssuer.take_nowait

    def unchecked(self: SequenceIssuer, asked: Counting, count: int) -> Position | None:
        if (held := self._reservations.get(asked.sequence_id)) is not None:
            patch.setattr(held, "term", self._lease_term())
        return take_nowait(self, asked, count)

    patch.setattr(SequenceIssuer, "take_nowait", unchecked)
    # Otherwise it would close its reservations as soon as it notices the loss.
    patch.setattr(SequenceIssuer, "give_back", _nothing)


def restarts_keep_reserved_values(patch: pytest.MonkeyPatch) -> None:
    """The issuer hands out values that it reserved before a restart."""
    patch.setattr(client, "counting_of", lambda sequence: replace(counting.counting_of(sequence), generation=0))


def marks_lag_behind(patch: pytest.MonkeyPatch) -> None:
    """The stored mark does not cover the last reserved values."""

    def lower(txn: Any, sequence_id: int, increment: int, mark: HighWaterMark) -> None:
        position = Position(mark.position.last_value - increment * issuer.AHEAD_MIN * bool(mark.reservation), mark.position.is_called)
        write_mark(txn, sequence_id, increment, HighWaterMark(position, mark.reservation))

    patch.setattr(issuer, "write_mark", lower)


def values_are_given_back_blindly(patch: pytest.MonkeyPatch) -> None:
    """A former issuer moves the mark back although the next one has reserved values."""

    async def blindly(self: SequenceIssuer, held: Any) -> None:
        txn = self._begin()
        del self._reservations[held.counting.sequence_id]
        write_mark(txn, held.counting.sequence_id, held.counting.increment, HighWaterMark(held.position))
        await txn.commit()

    patch.setattr(SequenceIssuer, "_give_back", blindly)


def reservations_stay_open_while_the_mark_moves(patch: pytest.MonkeyPatch) -> None:
    """The issuer hands out reserved values that a running transaction takes too."""
    patch.setattr(SequenceIssuer, "_close", lambda self, sequence_id: self._reservations.get(sequence_id))


def rounds_serve_later_requests(patch: pytest.MonkeyPatch) -> None:
    """A round takes a spare value, which answers a request that is made later."""
    take = Sequences._take
    spare: dict[tuple[int, Counting], Position] = {}

    async def late(self: Sequences, sequence: Any, asked: Counting, count: int) -> Position:
        if count == 1 and (id(self), asked) in spare:
            return spare.pop((id(self), asked))
        position = await take(self, sequence, asked, count + 1)
        spare[id(self), asked] = asked.after(position, count)
        return position

    patch.setattr(Sequences, "_take", late)


def every_node_is_an_issuer(patch: pytest.MonkeyPatch) -> None:
    """A node without the lease moves the mark itself, past the issuer's reserved values."""

    async def ask(self, request):
        issuer = self.issuer if self.issuer._lease_term() else SequenceIssuer(self.issuer._begin, lambda: 1)
        return await issuer.serve(request)

    patch.setattr(NodeSequences, "ask", ask)


MUTANTS = (
    Mutant(reserved_values_outlive_the_lease, ("storm",), (NUMBERS,), seconds=4.0),
    Mutant(restarts_keep_reserved_values, ("transfer",), (NUMBERS,), seconds=4.0),
    Mutant(marks_lag_behind, ("crash", "storm"), (NUMBERS,), seconds=4.0),
    Mutant(values_are_given_back_blindly, ("storm",), (NUMBERS,), seconds=4.0),
    Mutant(reservations_stay_open_while_the_mark_moves, ("slow disks",), (NUMBERS,), seconds=4.0),
    Mutant(rounds_serve_later_requests, ("transfer",), (NUMBERS,), seconds=4.0),
    Mutant(every_node_is_an_issuer, ("transfer",), (NUMBERS,), seconds=4.0),
)
