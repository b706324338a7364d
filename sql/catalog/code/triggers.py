"""The descriptor of a trigger, which is a part of the descriptor of its table or view.

Invariants:
- A table lists its triggers by name, which is the order in which they fire.
- The condition names columns as they were called when the trigger was made; `condition_columns` has the ids of these names.
"""

import enum
from collections.abc import Sequence

import msgspec

BEFORE, AFTER, INSTEAD_OF = "BEFORE", "AFTER", "INSTEAD OF"
TRUNCATE = "truncate"
"""With INSERT, UPDATE and DELETE of `catalog.policies`, these are the commands that fire triggers."""
OLD, NEW = "old", "new"
"""The names of the two rows in a condition."""
SUPPRESS_REDUNDANT_UPDATES = "suppress_redundant_updates_trigger"
SEARCH_UPDATE = "tsvector_update_trigger"
BUILT_IN_FUNCTIONS = {SUPPRESS_REDUNDANT_UPDATES: 1_291, SEARCH_UPDATE: 3_752, f"{SEARCH_UPDATE}_column": 3_753}
"""The oids of the built-in trigger functions, by name."""
TRIGGERS_MAX = 128
"""Triggers of one table."""


class Firing(enum.StrEnum):
    """Under which values of session_replication_role a trigger fires, as in pg_trigger.tgenabled."""

    ORIGIN = "O"
    """Under `origin` and `local`."""
    REPLICA = "R"
    ALWAYS = "A"
    DISABLED = "D"

    def holds(self, *, is_replica: bool) -> bool:
        """Tell whether the trigger fires in a session."""
        return self is Firing.ALWAYS or self is (Firing.REPLICA if is_replica else Firing.ORIGIN)


FIRING_WORDS = {Firing.ORIGIN: "ENABLE", Firing.REPLICA: "ENABLE REPLICA", Firing.ALWAYS: "ENABLE ALWAYS", Firing.DISABLED: "DISABLE"}
"""What ALTER TABLE says before TRIGGER."""


class TriggerDescriptor(msgspec.Struct, frozen=True, kw_only=True):
    """A trigger."""

    name: str
    timing: str
    """BEFORE, AFTER or INSTEAD_OF."""
    commands: tuple[str, ...]
    is_row: bool
    """Whether it fires for each row, and not once for the statement."""
    routine_id: int
    """Its function; 0 for a built-in one."""
    arguments: tuple[str, ...] = ()
    update_columns: tuple[int, ...] = ()
    """Ids of the columns after UPDATE OF."""
    condition: str | None = None
    """Stored text of WHEN (`stored.texts`)."""
    condition_columns: tuple[tuple[int, str], ...] = ()
    old_table: str | None = None
    new_table: str | None = None
    """Names of its transition tables."""
    firing: Firing = Firing.ORIGIN
    is_constraint: bool = False
    is_deferrable: bool = False
    is_deferred: bool = False
    """Whether it fires at COMMIT unless SET CONSTRAINTS says otherwise."""
    comment: str | None = None
    built_in: str = SUPPRESS_REDUNDANT_UPDATES
    """The name of its function if `routine_id` is 0."""

    def uses(self, column_id: int) -> bool:
        """Tell whether its definition names a column."""
        return column_id in self.update_columns or column_id in dict(self.condition_columns)


def fire_alike(some: Sequence[TriggerDescriptor], others: Sequence[TriggerDescriptor]) -> bool:
    """Tell whether the triggers of two versions of a table differ at most in their comments."""
    if len(some) != len(others):
        return False
    return all(msgspec.structs.replace(one, comment=other.comment) == other for one, other in zip(some, others))


def replaces_writes(triggers: Sequence[TriggerDescriptor], command: str) -> bool:
    """Tell whether a view has an INSTEAD OF trigger for a command.  Then no write passes through it, even if the trigger does not fire."""
    return any(trigger.timing == INSTEAD_OF and command in trigger.commands for trigger in triggers)
