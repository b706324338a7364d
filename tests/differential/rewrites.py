"""Compares values, errors and numbers of calls with PostgreSQL's, for queries whose answers a careless rewrite changes.

Each query of `rewritten_queries` runs by rows, by DuckDB, and as dsdb chooses.  PostgreSQL moves conditions too, and now and then
changes an answer by that.  So dsdb may also give the answer that PostgreSQL gives when OFFSET 0 keeps each condition in its place.
The order of joins is free in both, so dsdb may fail for a row that only a semi join removes, if PostgreSQL fails without that join.

python -m tests.differential.rewrites --minutes 5 [--seed N] [--kind filters]
"""

import argparse
import random
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager

from dsdb.testing.server import Server
from tests.differential.difference import difference
from tests.differential.peers import EXECUTORS, Dsdb, Outcome, Peer, Postgres
from tests.differential.postgres import run_postgres
from tests.differential.rewritten_queries import KINDS, SEMI_JOIN, Case, statements

SETTINGS = {"enable_memoize": "off", "max_parallel_workers_per_gather": 0}
"""PostgreSQL's cache for nested loops does not look for volatile calls in a LATERAL sub-query."""


class Search:
    """Both databases.  counts: of the outcomes.  unchecked: PostgreSQL fails for a row that dsdb need not evaluate."""

    def __init__(self, postgres: Peer, ours: Dsdb) -> None:
        self._postgres, self._ours = postgres, ours
        self.counts: Counter[str] = Counter()

    def differences(self, kind: str, seed: int) -> list[str]:
        """Run the case of a kind and a seed, and describe how dsdb differs."""
        case, found = KINDS[kind](random.Random(f"{kind} {seed}")), []
        theirs, their_effects = _run(self._postgres, case)
        assert not theirs.sqlstate or theirs.sqlstate.startswith("22"), (case.plain, theirs)
        fenced = theirs if case.fenced == case.plain else self._postgres.run(case.fenced)
        for executor in (*EXECUTORS, "auto"):
            self._ours.use(executor)
            ours, our_effects = _run(self._ours, case)
            why = difference(theirs, ours) or difference(their_effects, our_effects)
            if not why:
                outcome = "same error" if ours.sqlstate else "same"
            elif fenced is not theirs and not fenced.sqlstate and not difference(fenced, ours):
                outcome = "same as fenced"
            elif theirs.sqlstate and fenced.sqlstate and ours.sqlstate in ("", fenced.sqlstate):
                outcome = "unchecked"
            elif ours.sqlstate and SEMI_JOIN in case.plain and self._fails_without_semi_join(case, ours.sqlstate):
                outcome = "other order of joins"
            else:
                outcome = "refused" if case.may_refuse and ours.sqlstate == "0A000" else "different"
            self.counts[outcome] += 1
            found += [f"--kind {kind} --seed {seed}, {executor}: {case.plain}\n    {why}"] if outcome == "different" else []
        return found

    def _fails_without_semi_join(self, case: Case, sqlstate: str) -> bool:
        return self._postgres.run(case.plain.replace(SEMI_JOIN, "true")).sqlstate == sqlstate


def _run(peer: Peer, case: Case) -> tuple[Outcome, Outcome]:
    """Return the outcomes of a case's query and of its probe."""
    for sql in case.before:
        outcome = peer.run(sql)
        assert not outcome.sqlstate, (sql, outcome)
    return peer.run(case.plain), peer.run(case.probe) if case.probe else Outcome()


@contextmanager
def run_search(url: str | None = None) -> Iterator[Search]:
    """Run both databases, with filled tables.  url: of a node, in place of an embedded one.  Raises NoPostgresError."""
    with run_postgres(settings=SETTINGS) as target, closing(Postgres(target)) as postgres, closing(Dsdb(url)) as ours:
        for peer in (postgres, ours):
            _run(peer, Case("SELECT 1", tuple(statements())))
        yield Search(postgres, ours)


def main() -> None:
    """Compare the cases of new seeds for the given time."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--kind", choices=KINDS, action="append")
    options = parser.parse_args()
    # An embedded node leaves garbage collection to its program.  With a full plan cache, that takes seconds, and sessions lose their locks.
    with Server() as server, run_search(f"dsdb://{server.host}:{server.port}") as search:
        until, seed = time.monotonic() + options.minutes * 60, options.seed
        while seed == options.seed or time.monotonic() < until:
            for kind in options.kind or KINDS:
                for text in search.differences(kind, seed):
                    print(text, flush=True)
            seed += 1
        print(f"seeds {options.seed} to {seed - 1}: {dict(search.counts)}")
        if search.counts["different"]:
            raise SystemExit(1)


if __name__ == "__main__":
    main()
