"""The steps of clean-up that wait for the next command of a range, which carries them (rule 52).

    add ─▶ queued ─ a command is proposed ─▶ in the log ─ it is applied, or its fate is unknown ─▶ `CleanupStep.ended`

Invariants:
- A command that carries steps carries all that are queued, and applies them before its own writes.
- Steps hold no latches.  They change nothing that a request can see, because the intents already count as versions.

Not here: when steps get a command of their own, and which step follows which (`cleanups`).  Sans-I/O.
"""

import enum
from collections.abc import Callable

import msgspec

from dsdb.kv.ids import AttemptId
from dsdb.kv.intent_requests import ResolveItem
from dsdb.store.state.commands import Cleanup


class CleanupKind(enum.Enum):
    """The steps after a commit in many ranges, in their order (rule 20)."""

    END = enum.auto()
    """Make the record COMMITTED, and resolve the intents in its range."""
    RESOLVE = enum.auto()
    REMOVE = enum.auto()


class CleanupStep(msgspec.Struct, frozen=True, eq=False):
    """One step for one attempt."""

    kind: CleanupKind
    item: ResolveItem
    ended: Callable[[bool], None]
    """Is called once, with whether the step is known to be applied."""


class CleanupQueue:
    """One for each leaseholder."""

    __slots__ = ("keys", "queued", "resolving")

    def __init__(self) -> None:
        self.queued: list[CleanupStep] = []
        self.keys = 0
        """Keys and records of the queued steps."""
        self.resolving: dict[bytes, CleanupStep] = {}
        """Attempt → the step, queued or in the log, that resolves its intents."""

    def add(self, step: CleanupStep) -> None:
        """Queue a step."""
        self.queued.append(step)
        self.keys += len(step.item.keys) + 1
        if step.kind is not CleanupKind.REMOVE:
            self.resolving[step.item.attempt] = step

    def effects(self) -> Cleanup:
        """Return the queued steps as a command carries them."""
        ended: list[ResolveItem] = []
        resolved: list[ResolveItem] = []
        removed: list[AttemptId] = []
        for step in self.queued:
            if step.kind is CleanupKind.REMOVE:
                removed.append(step.item.attempt)
            else:
                (ended if step.kind is CleanupKind.END else resolved).append(step.item)
        return Cleanup(tuple(ended), tuple(resolved), tuple(removed))

    def take(self) -> list[CleanupStep]:
        """Remove and return the queued steps.  Pass them to `Leaseholder.end_steps` later."""
        steps, self.queued, self.keys = self.queued, [], 0
        return steps
