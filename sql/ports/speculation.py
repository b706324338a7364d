"""What SQL execution knows of speculative attempts (rule 65): their failure, and the record that decides whether a statement tries one."""

from enum import IntEnum

import msgspec

LOSS_FREE = 48
"""A statement keeps speculating up to this loss, which is two failures."""
PAUSE_RUNS_MAX = 256


class SpeculationError(Exception):
    """A speculative attempt has ended without an effect.  Run the statement again in an ordinary one."""


class SpeculationOutcome(IntEnum):
    """The end of a speculative attempt, and roughly what it has cost beyond an ordinary one, in thirtieths of that."""

    PAID = -5
    UNUSED = 1
    """It became an ordinary attempt."""
    RESTARTED = 3
    """It ended before its first read, or had to repeat its reads."""
    FAILED = 24


class SpeculationRecord(msgspec.Struct, eq=False):
    """How the speculative attempts of one statement have fared at this node."""

    pause: int = 0
    """Its next runs that do not speculate."""
    _loss: int = 0

    def note(self, outcome: SpeculationOutcome) -> None:
        """Count an attempt.  Pauses grow while speculating costs more than it saves."""
        self._loss = min(max(self._loss + outcome, 0), LOSS_FREE + PAUSE_RUNS_MAX)
        if outcome > 0:
            self.pause = max(self._loss - LOSS_FREE, 0)
