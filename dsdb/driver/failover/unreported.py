"""Follows a session at a node of release 0.5, which sends no SessionReport, by the texts of its statements.

Only a SET or RESET that was sent alone is run again.  Any other text that may have left state counts as a loss.
"""

import re
from typing import Any, NamedTuple

from dsdb.driver.statement_text import first_word, has_several
from dsdb.large_imports import deferrable_pattern
from dsdb.sql.text.scanner import masked

SETTINGS_MAX = 100
CALLED_MAX = 10_000
_CALL = deferrable_pattern(r'\b(\w+)"?\s*\(')
_SETTINGS = "settings or the role"
_START = r"(?:\A|;)\s*"
_SET = r"(?:set(?!\s+(?:local|transaction|constraints|cluster)\b)|reset|discard\s+all)\b"
_SIGNS = {
    _SETTINGS: rf"\bset_config\s*\((?![^()]*,\s*true\s*\))|{_START}{_SET}",
    "temporary objects": r"\b(?:create|replace|into|local|global)\s+temp(?:orary)?\b|\bpg_temp\b",
    "advisory locks": r"\bpg_(?:try_)?advisory_lock",
    "prepared statements": rf"{_START}prepare\b",
    "cursors": r"\bwith\s+hold\b",
    "the seed of random()": r"\bsetseed\b",
    "state of DO or CALL": rf"{_START}(?:do|call)\b",
}
_PATTERNS = {kind: deferrable_pattern(sign, re.IGNORECASE) for kind, sign in _SIGNS.items()}


class SettingStatement(NamedTuple):
    """A statement that changes a setting, with the types and wire values of its parameters.  what: its name in errors."""

    what: str
    sql: str
    types: bytes
    values: list[Any]


class UnreportedState:
    """The state that the statements of one session may have left."""

    def __init__(self) -> None:
        self.committed: list[SettingStatement] = []
        self._uncommitted: list[SettingStatement] = []
        self.doubts: dict[str, None] = {}
        """The kinds of state that it may have besides."""
        self.called: set[str] = set()
        """The words before brackets, in lower case.  Some may be users' functions."""

    def note(self, sql: str, types: bytes, values: list[Any], tag: str | None, *, in_transaction: bool) -> None:
        """Follow a text that was sent.  tag: of its first result; empty after an error, None if the outcome is unknown."""
        text, is_known = masked(sql), tag is not None and not has_several(sql)
        kinds = [kind for kind, pattern in _PATTERNS.items() if pattern.search(text)]
        if is_known and tag == "DISCARD ALL":
            self.committed, self.doubts, self.called, kinds = [], {}, set(), []
        elif is_known and kinds and first_word(sql) in ("set", "reset") and len(self.committed + self._uncommitted) < SETTINGS_MAX:
            if tag:
                self._uncommitted.append(SettingStatement(repr(sql), sql, types, values))
            kinds = []
        elif self._uncommitted and (not is_known or (tag == "ROLLBACK" and in_transaction)):
            kinds.append(_SETTINGS)  # a savepoint or a COMMIT may have kept some of them
        if len(self.called) < CALLED_MAX:
            self.called.update(_CALL.findall(sql.lower()))
        else:
            kinds.append("state of functions")
        self.doubts |= dict.fromkeys(kinds)
        if self._uncommitted and (tag == "COMMIT" or not in_transaction):
            self._end_transaction(is_committed=tag in ("COMMIT", "SET", "RESET"))

    def _end_transaction(self, *, is_committed: bool) -> None:
        """Keep or forget the settings of a transaction.  A statement that is repeated moves to the end."""
        if is_committed:
            for statement in self._uncommitted:
                self.committed = [*[each for each in self.committed if each != statement], statement]
        self._uncommitted = []
