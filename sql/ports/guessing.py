"""What SQL execution knows of optimistic attempts (rule 65): their failure, and the record that decides whether a statement tries one."""

from enum import IntEnum

import msgspec

LOSS_FREE = 48
"""A statement keeps guessing up to this loss, which is two failures."""
PAUSE_RUNS_MAX = 256


class GuessFailedError(Exception):
    """An optimistic attempt has ended without an effect.  Run the statement again in an ordinary one."""


class GuessOutcome(IntEnum):
    """The end of an optimistic attempt, and roughly what it has cost beyond an ordinary one, in thirtieths of that."""

    PAID = -5
    UNUSED = 1
    """It became an ordinary attempt."""
    RESTARTED = 3
    """It ended before its first read, or had to repeat its reads."""
    FAILED = 24


class GuessRecord(msgspec.Struct, eq=False):
    """How the optimistic attempts of one statement have fared at this node."""

    pause: int = 0
    """Its next runs that do not guess."""
    _loss: int = 0

    def note(self, outcome: GuessOutcome) -> None:
        """Count an attempt.  Pauses grow while guessing costs more than it saves."""
        self._loss = min(max(self._loss + outcome, 0), LOSS_FREE + PAUSE_RUNS_MAX)
        if outcome > 0:
            self.pause = max(self._loss - LOSS_FREE, 0)
