"""Counts the statements of a node by their form, for `system.statement_statistics` and `pg_stat_statements`.

    SELECT * FROM t WHERE id = 7 ─┐
    SELECT * FROM t WHERE id = 8 ─┴─▶ SELECT * FROM t WHERE id = ?       runs 2, errors 0, mean 1.1 ms

Invariants:
- Constants are not part of a form, so it shows no values, and one statement of a program is one entry.
- A plan needs values, so an entry also keeps its slowest successful run as an example, whole or not at all.
- A form is made once for a fingerprint, which the plan cache has just scanned (`dsdb.sql.text.fingerprint`).
- There are at most ENTRIES_MAX entries.  The one that has run longest ago makes room for a new one.
"""

import json
import re
from collections.abc import Sequence, Sized
from functools import lru_cache
from operator import itemgetter

import msgspec
import trio

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import SqlError
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.cluster import StatementInfo
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.text.comments import split_comments
from dsdb.sql.text.fingerprint import ROW_VALUES_MIN, SCANNED_CHARS_MAX, Fingerprint, scan
from dsdb.sql.text.scanner import MASKED_STRING, Kind, masked, replaced
from dsdb.sql.types.text_format import format_text

with deferrable_imports():
    from dsdb.sql.text.assigned_literals import split_assigned

ENTRIES_MAX = 1_000
FORM_CHARS_MAX = 2_000
"""Longer texts are cut before their form is found: bulk statements differ only in their rows."""
EXAMPLE_CHARS_MAX = 6_000
"""Of an example's text and parameters together."""
_HAS_PLAN = re.compile(r"[( ]*(?:SELECT|INSERT|UPDATE|DELETE|MERGE|WITH|VALUES|TABLE)\b[^;]*", re.IGNORECASE)
_NAMES = r'"[^"]+"(?:(?:\.|, )"[^"]+")*'
"""One match takes a whole list of quoted names, as ORMs write them."""
_CONSTANT = re.compile(rf"""(?P<kept>{_NAMES})|{MASKED_STRING}|'#*|(?:(?<![\w$])\d[\d_]*(?:\.[\d_]*)?|\.\d+)(?:[eE][+-]?\d+)?\w*""")
_NEEDS_NO_MASK = re.compile(r"""(?:[^'"$/&\-]++|"[^"]++"|(?<!\w)''(?!\s*')|\$(?=[0-9])|-(?!-)|/(?!\*))*""")
"""The text of most fingerprints: it has no comments, and only plain names and empty strings.  Masking the names of an ORM takes long."""
_LIST = re.compile(r"\?(?:\s*,\s*\?)+")
_ROWS = re.compile(r"(\((?:\?|\?, …)\))(?:\s*,\s*\((?:\?|\?, …)\))+")


def form_of(text: str) -> str:
    """Return a statement without its constants, comments and line breaks."""
    shown = text if len(text) <= SCANNED_CHARS_MAX else text[:FORM_CHARS_MAX]
    if "\\'" in shown:
        # The quick scan would end an E string there if that is cut off, or continued on another line.
        shown = replaced(shown, lambda part: "''" if part.kind is Kind.STRING else text[part.start : part.end])
    return _form_of(scan(shown)[0])


_known_form = lru_cache(ENTRIES_MAX)(form_of)


@lru_cache(ENTRIES_MAX)
def _form_of(fingerprint: Fingerprint) -> str:
    text = fingerprint.text()
    # The writes of wide rows have one form, whatever their NULLs, signs and booleans.
    if text.count(",") >= ROW_VALUES_MIN and (general := split_assigned(text.replace(" -0", " 0"))) is not None:
        text = re.sub(r"\$\d+", "0", general.head) + general.tail
    return _without_constants(text)


@lru_cache(ENTRIES_MAX)
def _without_constants(text: str) -> str:
    shown = text[:FORM_CHARS_MAX]
    words = shown if _NEEDS_NO_MASK.fullmatch(shown) else masked(shown)
    found = _CONSTANT.sub(lambda match: text[match.start() : match.end()] if match["kept"] else "?", words)
    found = _ROWS.sub(r"\1, …", _LIST.sub("?, …", found))
    return " ".join(found.split()).rstrip(";")


def _example_of(text: str, parameters: Sequence[Parameter]) -> tuple[str, str] | None:
    """Return a text without secrets, and its parameters as a JSON list of texts; None if they are too long."""
    room = EXAMPLE_CHARS_MAX - len(text)
    # Large values are not even formatted.
    if len(parameters) + sum([len(each.value) for each in parameters if isinstance(each.value, Sized)]) > room:
        return None
    try:
        texts = [None if each.value is None else format_text(each.value, each.type) for each in parameters]
    except SqlError, ArithmeticError, ValueError:
        return None  # a value out of range, which the statement has not used
    shown = json.dumps([each and without_passwords(each) for each in texts], ensure_ascii=False)
    return (without_passwords(text.strip()), shown) if len(shown) <= room else None


class _Entry(msgspec.Struct):
    """The runs of one form: times in seconds, and the end of the last run in trio's time."""

    runs: int = 0
    errors: int = 0
    total_s: float = 0.0
    worst_s: float = 0.0
    ended: float = 0.0
    example: tuple[str, str] | None = None
    example_s: float = -1.0
    """Only a slower run replaces the example, so few runs pay for one."""


class StatementStatistics:
    """Counts statements."""

    def __init__(self) -> None:
        self._entries: dict[tuple[str, str, str], _Entry] = {}
        self._by_age: list[tuple[tuple[str, str, str], float]] = []
        """The keys and their `ended` as last sorted, the oldest last.  A migration has a new form in each statement."""
        self._evictions = self._reset_us = 0
        """As in `StatementInfo`."""

    def record(
        self,
        user: str,
        database: str,
        text: str,
        seconds: float,
        has_failed: bool,
        now: float,
        runs: int = 1,
        parameters: Sequence[Parameter] = (),
    ) -> None:
        """Record runs that end now, and took so long together.  now: in trio's time."""
        bare = split_comments(text).bare if ("/*" in text or "--" in text) and len(text) <= SCANNED_CHARS_MAX else text
        form = _known_form(bare) if len(bare) <= FORM_CHARS_MAX else form_of(bare)
        if (entry := self._entries.get((user, database, form))) is None:
            if len(self._entries) >= ENTRIES_MAX:
                self._evict()
            entry = self._entries[user, database, form] = _Entry()
        entry.runs += runs
        if has_failed:
            entry.errors += 1
        entry.total_s += seconds
        entry.ended = now
        if seconds <= entry.example_s:
            return
        entry.worst_s = max(entry.worst_s, seconds / runs)
        # A later fetch from a portal counts as a run, but has no parameters.
        if seconds > entry.example_s * runs and not has_failed and (parameters or "$1" not in form):
            entry.example_s = seconds / runs
            if _HAS_PLAN.fullmatch(form):
                entry.example = _example_of(text, parameters) or entry.example

    def _evict(self) -> None:
        """Remove the entry that has run longest ago."""
        while True:
            if not self._by_age:
                self._by_age = sorted([(key, entry.ended) for key, entry in self._entries.items()], key=itemgetter(1))[::-1]
            key, ended = self._by_age.pop()
            if self._entries[key].ended == ended:
                del self._entries[key]
                self._evictions += 1
                return

    def reset(self, now_us: int) -> None:
        """Forget all runs.  now_us: the wall clock."""
        self._evictions, self._reset_us = 0, now_us
        self._entries.clear()
        self._by_age.clear()

    def describe(self, node_id: int, now_us: int) -> list[StatementInfo]:
        """Return the entries, those that took most time in all first.  now_us: the wall clock."""
        now = trio.current_time()
        found = [
            StatementInfo(
                node_id=node_id,
                user=user,
                database=database,
                statement=form,
                runs=entry.runs,
                errors=entry.errors,
                total_ms=round(entry.total_s * 1000, 1),
                mean_ms=round(entry.total_s * 1000 / entry.runs, 3),
                worst_ms=round(entry.worst_s * 1000, 1),
                last_us=now_us - int((now - entry.ended) * 1_000_000),
                example=None if entry.example is None else entry.example[0],
                parameters=None if entry.example is None else entry.example[1],
                evictions=self._evictions,
                reset_us=self._reset_us,
            )
            for (user, database, form), entry in self._entries.items()
        ]
        return sorted(found, key=lambda each: -each.total_ms)
