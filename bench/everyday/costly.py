"""Statements of real applications that cost much beside their few rows, measured in processor time of all servers.

The time includes what a statement leaves behind, such as the work of followers, and not what idle servers use.

Goal: at most 5 times PostgreSQL's processor time, and 10 times for a DELETE.
"""

import statistics
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import psycopg

from bench.everyday.replay import OURS, REFERENCE, comparable
from bench.everyday.report import NAME_WIDTH, Figure
from bench.machine import precise_cpu_s

PREFIX = "costly: "
GOAL, DELETE_GOAL = 5, 10
QUIET_S, QUIET_SHARE, QUIET_WAITS_MAX = 0.05, 0.1, 100
"""Servers are idle once they use less than this share of a core for so long."""
IDLE_S = 1.0


class Case(NamedTuple):
    """The statements of one turn.  The figure is the mean of the timed ones."""

    before: str
    timed: Sequence[str]
    after: str


def _in_parts(statement: str, rows: int) -> list[str]:
    return [f"{statement} WHERE id >= {at} AND id < {at + rows}" for at in range(0, 20 * rows, rows)]


_SERIES = """
    CREATE TABLE m (id int PRIMARY KEY); CREATE TABLE s (id int PRIMARY KEY, m int, ts float8); CREATE INDEX ON s (m, ts);
    INSERT INTO m SELECT generate_series(1, 60); INSERT INTO s SELECT g, g % 60 + 1, g FROM generate_series(1, 7200) g; ANALYZE s"""
_PURGED, _NO_SERIES = "BEGIN; DELETE FROM s WHERE id <= 6000", "ROLLBACK; DROP TABLE m, s"
_UNUSED = """SELECT id FROM m WHERE id NOT IN (
    SELECT m.id FROM m JOIN s ON s.m = m.id AND s.ts = (SELECT ts FROM s WHERE s.m = m.id LIMIT 1))"""
_TEXTS = """
    CREATE TABLE texts (id int PRIMARY KEY, v tsvector); CREATE TABLE articles (id int PRIMARY KEY, v tsvector);
    INSERT INTO texts SELECT g, to_tsvector('simple', string_agg('w' || (g * 7919 + n * n * 104729) % 5003, ' ' ORDER BY n)
        || ' group' || g % 5) FROM generate_series(0, 1999) g, generate_series(1, 119) n WHERE n <= 20 + g % 100 GROUP BY g"""
_GIN, _NO_TEXTS = "CREATE INDEX ON articles USING gin (v)", "DROP TABLE texts, articles"
_ARTICLES = f"{_TEXTS}; INSERT INTO articles TABLE texts; {_GIN}"
_STATES = """
    CREATE TABLE states (id int PRIMARY KEY, old_id int REFERENCES states, kind int, attributes int, at float8, context bytea, state text);
    CREATE INDEX ON states (old_id); CREATE INDEX ON states (kind, at); CREATE INDEX ON states (attributes); CREATE INDEX ON states (at);
    CREATE INDEX ON states (context);
    INSERT INTO states SELECT g, CASE WHEN g % 4000 >= 60 THEN g - 60 END, g % 60, g % 500, g, decode(md5(g::text), 'hex'), 'on'
        FROM generate_series(0, 19999) g; ANALYZE states"""
_RANK = "SELECT max(ts_rank(v, q)) FROM articles, to_tsquery('simple', 'group3') q WHERE v @@ q"
_THREE = """
    CREATE TABLE a (id int PRIMARY KEY, b int); CREATE TABLE b (id int PRIMARY KEY, c int); CREATE TABLE c (id int PRIMARY KEY, name text);
    INSERT INTO a SELECT g, g FROM generate_series(1, 50) g; INSERT INTO b TABLE a; INSERT INTO c SELECT id, 'name ' || id FROM a;
    ANALYZE a; ANALYZE b; ANALYZE c"""
_JOIN = "/* job=a{} */ SELECT a.id, c.name FROM a JOIN b ON b.id = a.b JOIN c ON c.id = b.c WHERE a.id = 7"
CASES = {
    "a constant comment": Case(_THREE, [_JOIN.format(17)] * 3000, "DROP TABLE a, b, c"),
    "a varying comment": Case(_THREE, [_JOIN.format(job) for job in range(3000)], "DROP TABLE a, b, c"),
    "LIMIT 1 after a deletion": Case(f"{_SERIES}; {_PURGED}", ["SELECT ts FROM s WHERE m = 7 LIMIT 1"] * 200, _NO_SERIES),
    "sub-query, not analysed": Case(f"{_SERIES}; {_PURGED}", [_UNUSED] * 3, _NO_SERIES),
    "sub-query, analysed": Case(f"{_SERIES}; ANALYZE m; {_PURGED}", [_UNUSED] * 3, _NO_SERIES),
    "INSERT 100 rows, GIN": Case(f"{_TEXTS}; {_GIN}", _in_parts("INSERT INTO articles SELECT * FROM texts", 100), _NO_TEXTS),
    "INSERT 500 rows, GIN": Case(f"{_TEXTS}; {_GIN}", _in_parts("INSERT INTO articles SELECT * FROM texts", 500)[:4], _NO_TEXTS),
    "DELETE 20 rows, GIN": Case(_ARTICLES, _in_parts("DELETE FROM articles", 20), _NO_TEXTS),
    "DELETE 4,000 keys": Case(
        _STATES, [f"DELETE FROM states WHERE id IN {tuple(range(at, at + 4000))}" for at in range(0, 16000, 4000)], "DROP TABLE states"
    ),
    "ts_rank of 400 rows": Case(f"{_ARTICLES}; ANALYZE articles", [_RANK] * 50, _NO_TEXTS),
}
NAMES = [PREFIX + name for name in CASES]


class Server(NamedTuple):
    """A connection, and the processes that work for it."""

    connection: psycopg.Connection[Any]
    pids: Sequence[int]

    def cpu_s(self) -> float:
        """Return the processor time of the processes."""
        return sum(map(precise_cpu_s, self.pids))

    def run(self, script: str) -> list[object]:
        """Return the answer to each statement."""
        cursors = [(sql, self.connection.execute(sql.encode(), prepare=False)) for sql in filter(None, script.split(";"))]
        return [comparable(sql, cursor.rowcount, cursor.fetchall() if cursor.description else []) for sql, cursor in cursors]

    def share_used(self, seconds: float) -> float:
        """Wait, and return the share of a core that the processes have used meanwhile."""
        before = self.cpu_s()
        time.sleep(seconds)
        return (self.cpu_s() - before) / seconds

    def wait_quiet(self) -> None:
        """Wait until the processes do next to nothing."""
        for _ in range(QUIET_WAITS_MAX):
            if self.share_used(QUIET_S) < QUIET_SHARE:
                return


def _turn(case: Case, server: Server, idle_share: float) -> tuple[float, list[object]]:
    """Return the milliseconds of a statement, and all answers."""
    server.run(case.before)
    server.wait_quiet()
    before_s, begun = server.cpu_s(), time.monotonic()
    answers: list[object] = [server.run(sql) for sql in case.timed]
    server.wait_quiet()
    used_s = server.cpu_s() - before_s - idle_share * (time.monotonic() - begun)
    server.run(case.after)
    return used_s * 1e3 / len(case.timed), answers


def measure(names: Sequence[str], servers: Mapping[str, Server], turns: int) -> Iterator[tuple[str, Figure | None]]:
    """Yield the line of each case, and its figure unless the answers differ."""
    idle_shares = {side: min(server.share_used(IDLE_S / 2) for _ in range(2)) for side, server in servers.items()}
    for name in names:
        case = CASES[name.removeprefix(PREFIX)]
        found = {side: [_turn(case, server, idle_shares[side]) for _ in range(turns)] for side, server in servers.items()}
        ms = {side: statistics.median([used for used, _ in own]) for side, own in found.items()}
        ratio, goal = ms[OURS] / ms[REFERENCE], DELETE_GOAL if case.timed[0].startswith("DELETE") else GOAL
        figure = Figure(name, f"{ms[OURS]:.1f} ms of processor time", f"{ratio:.1f}× postgres, goal {goal}×")
        line = f"{name:{NAME_WIDTH}}" + "".join(f"{side} {used:.2f} ms; " for side, used in ms.items()) + f"{ratio:.1f}×"
        yield line, figure if found[OURS][-1][1] == found[REFERENCE][-1][1] else None
