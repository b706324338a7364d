"""The slowest statements of a node in the last hour, for `system.slow_statements`.

Invariants:
- Statements with the same text, database and user are one entry.  There are at most `ENTRIES_MAX`; the fastest makes room for a slower one.
- A statement faster than `SLOW_S` costs one comparison.  A run that sets no record costs little more, because all are slow on an
  overloaded node.
"""

import json
from collections.abc import Callable, Sequence

import msgspec
import trio

from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.ports.cluster import SlowStatementInfo
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.types.sql_type import BYTEA
from dsdb.sql.types.text_format import format_text
from dsdb.timeline import Times

SLOW_S = 0.1
"""Statements that take longer are recorded."""
ENTRIES_MAX = 100
KEPT_S = 3600.0
"""How long an entry is kept after its last run."""
STATEMENT_CHARS_MAX = 10_000
PARAMETER_CHARS_MAX = 100
PARAMETERS_MAX = 100


class _Entry(msgspec.Struct):
    """The runs of one statement: their times in seconds, the details of the slowest, and the end of the last in trio's time."""

    parameters: str = "[]"
    runs: int = 0
    worst_s: float = 0.0
    total_s: float = 0.0
    ended: float = 0.0
    times: Times | None = None


class SlowStatements:
    """Keeps the slowest statements."""

    def __init__(self) -> None:
        self._entries: dict[tuple[str, str, str], _Entry] = {}
        self._floor_s = 0.0
        """While the list is full, no entry is faster than this, …"""
        self._oldest = 0.0
        """… and none has ended before this time."""

    def record(
        self, *, user: str, database: str, text: str, parameters: Sequence[Parameter], seconds: float, times: Callable[[], Times]
    ) -> None:
        """Record a run that ends now."""
        text = text[:STATEMENT_CHARS_MAX].strip()
        key = user, database, text if (user, database, text) in self._entries else without_passwords(text)
        if key not in self._entries and not self._make_room(seconds):
            return
        entry = self._entries.setdefault(key, _Entry())
        entry.runs += 1
        entry.total_s += seconds
        entry.ended = trio.current_time()
        if seconds > entry.worst_s:
            entry.worst_s, entry.parameters, entry.times = seconds, _shown(parameters), times()

    def _make_room(self, seconds: float) -> bool:
        """Make room for a new entry, unless all others are slower.  Return whether there is room."""
        if self._oldest <= trio.current_time() - KEPT_S:
            self._forget_old()
        if len(self._entries) < ENTRIES_MAX:
            self._floor_s = 0.0
        elif seconds > self._floor_s:
            self._floor_s, fastest = min([(entry.worst_s, key) for key, entry in self._entries.items()])
            if seconds > self._floor_s:
                del self._entries[fastest]
        return len(self._entries) < ENTRIES_MAX

    def describe(self, node_id: int, now_us: int) -> list[SlowStatementInfo]:
        """Return the entries, the slowest first.  now_us: the wall clock."""
        self._forget_old()
        now = trio.current_time()
        found = [
            SlowStatementInfo(
                node_id=node_id,
                user=user,
                database=database,
                statement=text,
                parameters=entry.parameters,
                runs=entry.runs,
                worst_ms=round(entry.worst_s * 1000, 1),
                mean_ms=round(entry.total_s * 1000 / entry.runs, 1),
                last_us=now_us - int((now - entry.ended) * 1_000_000),
                times=entry.times,
            )
            for (user, database, text), entry in self._entries.items()
        ]
        return sorted(found, key=lambda each: -each.worst_ms)

    def _forget_old(self) -> None:
        oldest = trio.current_time() - KEPT_S
        self._entries = {key: entry for key, entry in self._entries.items() if entry.ended > oldest}
        self._oldest = min([entry.ended for entry in self._entries.values()], default=oldest + KEPT_S)


def _shown(parameters: Sequence[Parameter]) -> str:
    """Return the parameters as a JSON list of their texts, shortened."""
    shown = parameters[:PARAMETERS_MAX]
    texts = [_beginning(each) for each in shown]
    return json.dumps(texts, ensure_ascii=False)


def _beginning(parameter: Parameter) -> str | None:
    """Return the first characters of a value's text, without printing all of a long one."""
    value = parameter.value
    if isinstance(value, bytes | tuple) and (parameter.type == BYTEA or parameter.type.is_array):
        value = value[:PARAMETER_CHARS_MAX]
    return None if value is None else format_text(value, parameter.type)[:PARAMETER_CHARS_MAX]
