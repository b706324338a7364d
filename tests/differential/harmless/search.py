"""Changes statements, and compares the answers of both executors with PostgreSQL's.

PostgreSQL decides which brackets are redundant: those around any run of tokens with which it still gives the same answer.
"""

import random
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import accumulate

from dsdb.testing.server import Server
from tests.differential.difference import difference
from tests.differential.harmless.statements import FORMS, SETUP, ZONES, generate
from tests.differential.peers import EXECUTORS, Outcome, Peer, Postgres
from tests.differential.postgres import run_postgres
from tests.differential.queries import Queries, Query
from tests.differential.tables import TABLES, statements

KINDS = ("forms", "guarded", "timed", "queries")
_TRIES = {"forms": 150, "guarded": 10, "timed": 10, "queries": 40}
"""Pairs of brackets that are offered to PostgreSQL, at most."""
_TOKEN = re.compile(r"""'(?:[^']|'')*'|"[^"]*"|[\w.]+(?:(?<=\.)\*)?|::|[-+*/<>=~!@#%^&|]+|\S""")
_QUERY_WORDS = ("SELECT", "WITH", "VALUES")
_TABLES = ("{}", "{}", "(SELECT * FROM {})", "(TABLE {})", "(SELECT x.* FROM (SELECT * FROM {}) x WHERE true)")
_UNCHANGED = {"int": "{} + 0", "bigint": "{} * 1", "date": "{} - 0", "text": "CASE WHEN id >= 0 THEN {} END", "bytea": "{} || ''"}
"""By type, an expression that gives a column's own value."""


class Search:
    """Both databases.  counts: of the outcomes."""

    def __init__(self, postgres: Peer, ours: Peer) -> None:
        self._postgres, self._ours = postgres, ours
        self.counts: Counter[str] = Counter()

    def findings(self, kind: str, seed: int) -> list[str]:
        """Run the case of a kind and a seed, and describe how dsdb differs."""
        rng = random.Random(f"{kind} {seed}")
        query, zone = _query(kind, seed, rng), rng.choice(ZONES)
        text = re.sub(r"(\w+)@@", lambda found: _wrapped(found[1], rng), query.text)
        if (theirs := _run(self._postgres, text, zone)).sqlstate:
            self.counts["fails in PostgreSQL"] += 1
            return []
        # A view of dsdb cannot lock rows.
        if text.startswith(_QUERY_WORDS) and "FOR UPDATE" not in text and rng.random() < 0.2:
            text = f"CREATE VIEW stored ({', '.join(f'c{at}' for at in range(len(theirs.names)))}) AS {text}; TABLE stored"
            theirs = _run(self._postgres, text, zone)
        for _ in range(rng.randint(0, _TRIES[kind])):
            changed = _with_brackets(text, rng)
            text = changed if "((((((" not in changed and _run(self._postgres, changed, zone) == theirs else text
        query = Query(query.text, tuple(range(len(theirs.names)))) if kind == "forms" else query
        found = []
        for executor in EXECUTORS:
            self._ours.run(f"SET executor = {executor}")
            if not (why := self._difference(query, text, zone)):
                self.counts["same"] += 1
            elif kind == "queries" and self._difference(query, query.over(), "UTC"):
                self.counts["differs unchanged"] += 1  # `compare_queries` judges these
            else:
                found.append(f"--kind {kind} --seed {seed} --minutes 0, {executor}, {zone}: {text}\n    {why}")
        return found

    def _difference(self, query: Query, text: str, zone: str) -> str:
        theirs, ours = (query.comparable(_run(peer, text, zone)) for peer in (self._postgres, self._ours))
        return difference(theirs, ours, query.order, is_quotient=True)


def _query(kind: str, seed: int, rng: random.Random) -> Query:
    if kind == "queries":
        return Queries(seed).make()
    return Query(FORMS[seed % len(FORMS)] if kind == "forms" else generate(kind, rng))


def _wrapped(table: str, rng: random.Random) -> str:
    """Return a table, or a sub-query with the same rows."""
    if table in TABLES and rng.random() < 0.6:
        outputs = [f"{_UNCHANGED.get(type_, '{}').format(name)} AS {name}" for name, type_ in TABLES[table].items()]
        return f"(SELECT {', '.join(outputs)} FROM {_wrapped(table, rng)} x)"
    return rng.choice(_TABLES).format(table)


def _with_brackets(text: str, rng: random.Random) -> str:
    """Put brackets around a run of tokens whose own brackets match.  Short runs are likelier."""
    tokens = list(_TOKEN.finditer(text))
    tokens = tokens[rng.choice([at for at, token in enumerate(tokens) if token[0] not in (")", "]", ",", ";")]) :]
    ends = []
    for token, depth in zip(tokens, accumulate((token[0] in "([") - (token[0] in ")]") for token in tokens)):
        # Brackets around a list would make a row of it.
        if depth < 0 or token[0] == ";" or (token[0] == "," and not depth and tokens[0][0] not in _QUERY_WORDS):
            break
        ends += [] if depth else [token.end()]
    start, end = tokens[0].start(), rng.choice(rng.choice([ends[:1], ends[:3], ends, ends[-1:]]))
    return f"{text[:start]}({text[start:end]}){text[end:]}"


def _run(peer: Peer, script: str, zone: str) -> Outcome:
    """Return the last outcome of a script, and undo its changes."""
    try:
        return peer.run(f"BEGIN; SET LOCAL TIME ZONE '{zone}'; {script}")
    except KeyError as error:
        return Outcome(sqlstate="?????", message=f"a column has the unexpected type {error}")
    finally:
        peer.run("ROLLBACK")


@contextmanager
def run_search() -> Iterator[Search]:
    """Run both databases, with filled tables.  Raises NoPostgresError."""
    with (
        run_postgres() as target,
        Server() as server,
        closing(Postgres(target)) as postgres,
        closing(Postgres(f"host={server.host} port={server.port} user=root dbname=defaultdb")) as ours,
    ):
        for peer in (postgres, ours):
            for sql in (*statements(random.Random(1), is_split=False), *SETUP):
                outcome = peer.run(sql)
                assert not outcome.sqlstate, (sql[:200], outcome)
        yield Search(postgres, ours)
