"""Describes the state of a session to its client, which needs it for a fail-over.

Invariants:
- A report has only state that outlasts a rollback of the open transaction.
- A statement that changes nothing costs one comparison, and no message.
"""

from collections.abc import Collection
from itertools import islice

import msgspec

from dsdb.protocol.messages import SessionReport
from dsdb.sql.session.settings.kinds import DEFAULT_SETTINGS
from dsdb.sql.session.settings.values import Settings
from dsdb.sql.session.state.session_state import SessionState

NAMES_MAX = 100
"""Objects of one kind that a report names."""
SETTINGS_CHARS_MAX = 1 << 20
"""Size of the settings in a report.  Further ones are only named, and so are lost in a fail-over."""
_DERIVED = "is_superuser"


class Reporter:
    """The reports of one session."""

    def __init__(self, state: SessionState) -> None:
        self._state = state
        # The last report, with the settings and a summary of the other state from which it was made.
        self._report: SessionReport | None = None
        self._settings: Settings | None = None
        self._summary: object = None
        self._prepared: dict[str, str] = {}
        """The PREPARE statements that the client knows."""

    def next_report(self) -> SessionReport | None:
        """Return a report if it differs from the last one."""
        state = self._state
        settings = state.settings if state.transaction is None else state.transaction.settings
        cursors = (len(state.cursors.by_name), state.ended_transactions) if state.cursors.by_name else None
        random = state.random_values and state.random_values.position
        summary = state.temporary, state.locks.changes, len(state.prepared), state.preparations, cursors, random, state.has_python_state
        if settings is self._settings and summary == self._summary:
            return None
        before, self._report = self._report, _report_of(state, settings.lasting or settings)
        self._settings, self._summary = settings, summary
        if changes := self._changes_of_prepared():
            return msgspec.structs.replace(self._report, prepared=changes)
        return None if self._report == before else self._report

    def _changes_of_prepared(self) -> dict[str, str | None]:
        known, self._prepared = self._prepared, {name: each.source for name, each in self._state.prepared.items()}
        changes: dict[str, str | None] = {name: None for name in known if name not in self._prepared}
        return changes | {name: text for name, text in self._prepared.items() if known.get(name) != text}


def _report_of(state: SessionState, settings: Settings) -> SessionReport:
    defaults, room = state.defaults, SETTINGS_CHARS_MAX
    changed = {name: value for name, value in settings.items() if value != defaults.get(name) and name != _DERIVED}
    if "session_authorization" in changed:
        changed["role"] = settings["role"]  # setting the former resets it
    too_large = []
    for name in sorted(changed, key=lambda name: ("." in name, len(changed[name]))):
        room -= len(name) + len(changed[name])
        if room < 0:
            too_large.append(name)
            del changed[name]
    unnamed = {
        "advisory locks": state.locks.has_session_locks,
        "the seed of random()": state.random_values is not None,
        "SD and GD of Python functions": state.has_python_state,
    }
    held = (
        *[each for kind, names in state.temporary.names.items() for each in _named(f"temporary {kind}", names)],
        *_named("prepared statement", state.prepared),
        *_named("cursor", [name for name, cursor in state.cursors.by_name.items() if cursor.is_committed]),
        *_named("large setting", too_large),
        *[kind for kind, is_held in unnamed.items() if is_held],
    )
    own_defaults = {name: value for name, value in defaults.items() if value != DEFAULT_SETTINGS.get(name) and name != _DERIVED}
    random = None if state.random_values is None else state.random_values.position
    return SessionReport(settings=changed, defaults=own_defaults if state.finish_log_in is None else None, held=held, random=random)


def _named(kind: str, names: Collection[str]) -> list[str]:
    return [f'{kind} "{name}"' for name in islice(names, NAMES_MAX)] + [f"further {kind}s"] * (len(names) > NAMES_MAX)
