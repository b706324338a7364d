"""Keeps the state that fail-overs have lost, until a statement comes that may need it.

    lost                             the first statement that fails with SessionStateLost
    a temporary object               one that reads or writes it
    … which hid a lasting one        one that has its name anywhere; and any that may call a routine, if one could reach that name
    a prepared statement, a cursor   one that executes it, or fetches from it
    the seed of random()             one that names such a function
    SD and GD                        any that may call a routine
    advisory locks, anything else    the next one

Invariants:
- A statement never reaches a lasting object in place of a lost temporary one without this error.
- The error names all losses, and comes once.
"""

import contextlib
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from dsdb.errors import DatabaseError, SessionStateLost

STATE_LOST = "08003"
NAMES_SHOWN_MAX = 20
SEED = "the seed of random()"
ALWAYS = ""
MAY_CALL = r"\(|\b(?:from|insert|update|delete|merge|table|truncate|copy|call|do|execute|refresh)\b"
"""Views, triggers and defaults call routines too."""
_NOT_FOUND = frozenset({"42P01", "42704", "42883", "26000", "34000"})
_BEFORE_RELATION = r"(?:\b(?:from|join|into|update|table|truncate|copy|only|using|not\s+exists|pg_temp\s*\.)\s*|(?:val|regclass)\s*\(\s*')"
_CREATING = r"(?:\A|;)\s*create\s+(?:(?:local|global)\s+)?temp(?:orary)?\s+(?:table|view|sequence)\s+"


class Loss(NamedTuple):
    """Some lost state.

    what: its words in errors.  name: of the object, if it has one.  pattern: finds the statements that may need it.
    is_hiding: a lasting object has the same name.  is_reachable: a routine may use that name too.
    """

    what: str
    name: str = ""
    pattern: str = ALWAYS
    is_hiding: bool = False
    is_reachable: bool = False

    @property
    def is_temporary(self) -> bool:
        """Whether it is a temporary object."""
        return bool(self.name) and self.what.startswith("temporary")

    def as_hiding(self, *, is_reachable: bool) -> "Loss":
        """Return the loss of an object that had the name of a lasting one."""
        return self._replace(pattern=name_pattern(self.name), is_hiding=True, is_reachable=is_reachable)


def loss_of(what: str) -> Loss:
    """Return the loss for an item of `SessionReport.held`."""
    if found := re.fullmatch(r'(temporary \w+|prepared statement|cursor) "(.*)"', what, re.DOTALL):
        kind, name = found.groups()
        before = {"prepared statement": r"\b(?:execute|deallocate)\b.*", "cursor": r"\b(?:fetch|move|close)\b.*"}
        return Loss(what, name, before.get(kind, _BEFORE_RELATION) + name_pattern(name))
    patterns = {SEED: r"random", "SD and GD of Python functions": MAY_CALL, "further prepared statements": r"\bexecute\b"}
    return Loss(what, pattern=patterns.get(what, ALWAYS))


def name_pattern(name: str) -> str:
    """Return the pattern of a name in a statement, with or without quotes."""
    spelled = re.escape(name).replace('"', '""?').replace("'", "''?")
    return rf'"?(?<![\w$]){spelled}(?![\w$])"?'


def has(pattern: str, text: str) -> bool:
    """Tell whether a text has a pattern, in any case."""
    return re.search(pattern, text, re.IGNORECASE | re.DOTALL) is not None


class Losses:
    """The losses of a connection that no error has named yet."""

    def __init__(self) -> None:
        self.pending: list[Loss] = []
        self.is_new = False
        """Whether no statement has been checked since the last fail-over."""
        self.is_muted = False
        """Whether statements are known to need nothing of an earlier session."""
        self.is_forgetting = False
        """Whether later ones will not either."""

    def add(self, losses: Iterable[Loss]) -> None:
        """Note a fail-over."""
        self.pending, self.is_new = list(dict.fromkeys([*self.pending, *losses])), True

    def take_for(self, sql: str, values: Sequence[object], held: Sequence[str]) -> list[str]:
        """Return and forget all losses if a text may need one.  values: its parameters; held: the state of the present session."""
        self.pending = [each for each in self.pending if not (each.name and each.what in held) and not _is_replaced(each, sql)]
        is_needed = any(_is_needed(each, sql) or (each.is_hiding and each.name in values) for each in self.pending)
        return self._take() if is_needed else []

    def explain(self, error: DatabaseError) -> DatabaseError:
        """Return the error for a statement that has missed a lost object after all, as in a routine; any other error as it is."""
        if error.sqlstate not in _NOT_FOUND or not any(each.name and has(name_pattern(each.name), error.message) for each in self.pending):
            return error
        lost = state_lost(self._take())
        lost.detail, lost.hint = error.message, "The statement has failed.  Set up again what it needs."
        return lost

    @contextlib.contextmanager
    def muted(self, *, forgets: bool) -> Iterator[None]:
        """Run statements that need nothing of an earlier session.  forgets: nor do later ones."""
        self.is_muted, self.is_forgetting = True, forgets
        self.pending, kept = [], [] if forgets else self.pending
        try:
            yield
        finally:
            self.is_muted = self.is_forgetting = False
            self.is_new = self.is_new and not forgets
            self.pending = [] if forgets else [*kept, *self.pending]

    def _take(self) -> list[str]:
        names, self.pending = list(dict.fromkeys([each.what for each in self.pending])), []
        return names


def _is_replaced(loss: Loss, text: str) -> bool:
    """Tell whether a text gives up some state or makes it anew, before it uses it."""
    if has(r"\A\s*discard\s+(?:all|temp|temporary)\b" if loss.is_temporary else r"\A\s*discard\s+all\b", text):
        return True
    if not loss.is_temporary or not (created := re.search(_CREATING + name_pattern(loss.name), text, re.IGNORECASE)):
        return False
    # Later statements of the text find the new object, but its own query does not.
    return not has(loss.pattern, text[: created.start()] + " " + text[created.end() :].partition(";")[0])


def _is_needed(loss: Loss, text: str) -> bool:
    return has(loss.pattern, text) or (loss.is_reachable and has(MAY_CALL, text))


def listed(names: Sequence[str]) -> str:
    """Join the words for some state."""
    more = len(names) - NAMES_SHOWN_MAX
    return ", ".join(names[:NAMES_SHOWN_MAX]) + (f", and {more} more" if more > 0 else "")


def state_lost(names: Sequence[str]) -> SessionStateLost:
    """Return the error for a statement that may need what a fail-over has lost."""
    return SessionStateLost(
        f"the session was lost, and with it: {listed(names)}",
        sqlstate=STATE_LOST,
        hint="The statement was not run.  Later ones run in a new session: first set up again what they need.",
    )
