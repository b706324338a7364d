"""Replays recorded statements on all databases in turns, compares their answers, and sums up their times.

Invariants:
- All databases get the same statements in the same order, so they must give the same answers.  Only generated keys may differ.
- The clock runs only while psycopg sends a statement and reads its rows.
"""

import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, NamedTuple, TypeAlias

import psycopg

REFERENCE, OURS = "postgres", "dsdb"
FORMS = PARAMETERS, LITERALS = "parameters", "literals"
WARM_UP = 12
"""Runs that do not count.  psycopg prepares a statement at its sixth, and PostgreSQL plans it anew five more times."""
SLOW_RATIO, SLOW_S = 30, 0.5
"""Once a database has needed so many seconds more than so many times the reference's time, each turn has only one run in each form."""
DIGITS = 6
"""Compared digits after the point: averages have other scales than in PostgreSQL."""


class Statement(NamedTuple):
    """What an ORM gave to psycopg."""

    sql: str
    parameters: Any
    is_in_transaction: bool


Run: TypeAlias = Sequence[Statement]
"""The statements of one run of an operation."""


class Measured(NamedTuple):
    """An operation.  medians_ms: by database and form, of the databases that ran it well.  faults: of the others."""

    name: str
    medians_ms: dict[tuple[str, str], float]
    faults: dict[str, str]

    def ratio(self, side: str, form: str, other: str = REFERENCE, other_form: str | None = None) -> float | None:
        """Return a database's time in units of another time."""
        ours, theirs = self.medians_ms.get((side, form)), self.medians_ms.get((other, other_form or form))
        return None if ours is None or theirs is None else ours / theirs


def sent(run: Run, form: str, connection: psycopg.Connection) -> Iterator[tuple[str, Any]]:
    """Yield the texts and parameters of a run, with BEGIN and COMMIT."""
    is_open = False
    for sql, parameters, is_in_transaction in run:
        if is_in_transaction != is_open:
            yield "COMMIT" if is_open else "BEGIN", None
        is_open = is_in_transaction
        yield (sql, parameters) if form == PARAMETERS else (psycopg.ClientCursor(connection).mogrify(sql, parameters), None)
    if is_open:
        yield "COMMIT", None


def comparable(sql: str, count: int, rows: Sequence[Sequence[Any]]) -> object:
    """Return the part of an answer that SQL determines."""
    if sql.startswith("INSERT"):
        return count
    rounded = [tuple(round(Decimal(value), DIGITS) if isinstance(value, Decimal | float) else value for value in row) for row in rows]
    is_ordered = "ORDER BY" in sql.rpartition(")")[2]
    return count, rounded if is_ordered else sorted(rounded, key=repr)


def _timed(statements: Sequence[tuple[str, Any]], connection: psycopg.Connection) -> tuple[float, list[object]]:
    cursor, answers, begun = connection.cursor(), [], time.perf_counter()
    for sql, parameters in statements:
        cursor.execute(sql, parameters, prepare=False if parameters is None else None)
        answers.append((sql, cursor.rowcount, cursor.fetchall() if cursor.pgresult and cursor.pgresult.nfields else []))
    return time.perf_counter() - begun, [comparable(*answer) for answer in answers]


def measure(name: str, runs: Sequence[Run], connections: Mapping[str, psycopg.Connection], turns: int, warm_up: int = WARM_UP) -> Measured:
    """Replay the runs of an operation, which take the two forms alternately.  connections: the reference first."""
    times: dict[tuple[str, str], list[float]] = {}
    faults: dict[str, str] = {}
    spent_s = dict.fromkeys(connections, 0.0)
    texts = [(FORMS[at % 2], list(sent(run, FORMS[at % 2], connections[REFERENCE]))) for at, run in enumerate(runs)]
    size = -(-(len(texts) - 2 * warm_up) // turns)
    parts = [(False, texts[at : at + 2]) for at in range(0, 2 * warm_up, 2)]
    for is_timed, part in [*parts, *((True, texts[at : at + size]) for at in range(2 * warm_up, len(texts), size))]:
        if max(spent_s.values()) > SLOW_RATIO * spent_s[REFERENCE] + SLOW_S:
            part = part[:2] if is_timed else []
        expected: dict[int, list[object]] = {}
        for side, connection in connections.items():
            for at, (form, statements) in enumerate(part):
                try:
                    seconds, answers = _timed(statements, connection)
                except psycopg.Error as error:
                    faults.setdefault(side, f"{error.sqlstate} {error}")
                    connection.rollback()
                    continue
                spent_s[side] += seconds
                if is_timed:
                    times.setdefault((side, form), []).append(seconds * 1e3)
                if expected.setdefault(at, answers) != answers:
                    faults.setdefault(side, f"{statements} gives {answers} instead of {expected[at]}")
    return Measured(name, {key: statistics.median(found) for key, found in times.items() if key[0] not in faults}, faults)


def overall(ratios: Mapping[str, float | None]) -> tuple[float, float, str] | None:
    """Return the geometric mean of the ratios of some operations, the highest, and its operation; None without any."""
    known = {name: ratio for name, ratio in ratios.items() if ratio is not None}
    worst = max(known, key=known.__getitem__, default=None)
    return None if worst is None else (statistics.geometric_mean(known.values()), known[worst], worst)
