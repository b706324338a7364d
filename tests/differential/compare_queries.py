"""Compares queries between PostgreSQL and an embedded node of dsdb, which has each table in one range and split into many.

Each query runs by rows and by DuckDB.

python -m tests.differential.compare_queries --minutes 5 [--seed N]
"""

from __future__ import annotations

import argparse
import contextlib
import random
import re
import time
from collections import Counter
from collections.abc import Iterator, Sequence

from tests.differential.difference import difference
from tests.differential.expressions import Expressions
from tests.differential.peers import EXECUTORS, Dsdb, Outcome, Peer, Postgres
from tests.differential.postgres import run_postgres
from tests.differential.queries import Queries, Query
from tests.differential.tables import KEYS, ROWS, TABLES, statements

DATA_SEED = 1
REFUSED, OVERFLOW = "0A000", "22003"
_ROUNDS_A_DOUBLE = re.compile(r"function (round|trunc)\(double precision, integer\) does not exist")
"""dsdb has these functions, as released (docs/sql/types.md)."""
_CAST_CONSTANT = re.compile(r"\('[^']*'::\w+\)(?:::\w+(?:\(\d+,\d+\))?)+")
_SPREAD = re.compile(r"\b(stddev|variance|var_pop)\(")


class Differences:
    """Runs queries on both databases, and collects differences.  counts: same, refused, extension, open, different.

    is_sample: a query runs by one executor, which its text determines, instead of both.
    """

    def __init__(self, postgres: Peer, ours: Dsdb, *, is_sample: bool = False) -> None:
        self._is_sample = is_sample
        self.postgres = postgres
        self.ours = ours
        self.found: list[str] = []
        self.counts: Counter[str] = Counter()

    def with_postgres(self, query: Query, label: str = "", *, executors: Sequence[str] = EXECUTORS) -> None:
        """Compare with PostgreSQL.  A query that dsdb refuses (0A000) is only counted."""
        theirs = self.postgres.run(query.over())
        for executor in self._executors(query.text, executors):
            ours = self.ours.run(query.over())
            if ours.sqlstate == REFUSED and theirs.sqlstate != REFUSED:
                self.counts["refused"] += 1
            elif _ROUNDS_A_DOUBLE.search(theirs.message) and not ours.sqlstate:
                self.counts["extension"] += 1
            elif ours.sqlstate == OVERFLOW and not theirs.sqlstate and (self._may_skip_overflow(query) or self._has_bad_cast(query)):
                self.counts["open"] += 1
            else:
                why = difference(theirs, ours, query.order, is_quotient=True)
                self._keep("" if why and self._has_exact_spreads(query, ours) else why, query.over(), f"{label} {executor}")

    def _may_skip_overflow(self, query: Query) -> bool:
        """Tell whether one side of an INTERSECT or EXCEPT is empty in PostgreSQL, and another overflows there by itself.

        SQL leaves open whether a side that cannot change the result is evaluated.  PostgreSQL 18 skips it.
        """
        if not re.search(" (INTERSECT|EXCEPT) ", query.text):
            return False
        sides = [self.postgres.run(Query(side).over()) for side in query.sides]
        return any(not side.sqlstate and not side.rows for side in sides) and any(side.sqlstate == OVERFLOW for side in sides)

    def _has_bad_cast(self, query: Query) -> bool:
        """Tell whether a query has a cast of a constant that overflows by itself in PostgreSQL.

        dsdb converts all constants while it binds them.  PostgreSQL first drops unused outputs and branches (docs/sql/differences.md).
        """
        return any(self.postgres.run(f"SELECT {cast}").sqlstate == OVERFLOW for cast in _CAST_CONSTANT.findall(query.text))

    def _has_exact_spreads(self, query: Query, ours: Outcome) -> bool:
        """Tell whether an outcome is PostgreSQL's with exact variances.  Its sums of floats leave an error where all values are equal."""
        exact = _with_exact_spreads(query.over())
        if ours.sqlstate or exact == query.over():
            return False
        return not difference(self.postgres.run(exact), ours, query.order, is_quotient=True)

    def split_and_whole(self, query: Query, label: str = "") -> None:
        """Compare tables of one range with split ones."""
        for executor in self._executors(query.text):
            whole, split = (query.comparable(self.ours.run(query.over(suffix))) for suffix in ("", "_split"))
            self._keep(difference(whole, split, query.order), query.over("_split"), f"{label} {executor} split")

    def two_texts(self, first: str, second: str, label: str = "", *, executors: Sequence[str] = EXECUTORS) -> None:
        """Compare a text by rows with an equivalent one by DuckDB, or by other executors."""
        outcomes: list[Outcome] = []
        for executor, text in zip(executors, (first, second)):
            self.ours.use(executor)
            outcomes.append(self.ours.run(text))
        if any(outcome.sqlstate == REFUSED for outcome in outcomes):
            # The row executor supports more expressions than DuckDB.
            self.counts["refused"] += 1
            return
        self._keep(difference(*outcomes, is_quotient=True), f"{first}\n{second}", f"{label} paths")

    def _executors(self, text: str, executors: Sequence[str] = EXECUTORS) -> Iterator[str]:
        """Switch to each executor that a query runs by."""
        for executor in [random.Random(text).choice(executors)] if self._is_sample else executors:
            self.ours.use(executor)
            yield executor

    def _keep(self, why: str, sql: str, label: str) -> None:
        self.counts["different" if why else "same"] += 1
        if why:
            self.found.append(f"{label}: {sql}\n    {why}")


def _with_exact_spreads(text: str) -> str:
    """Let a query compute its variances in numerics."""
    for call in reversed(list(_SPREAD.finditer(text))):
        depth, end = 1, call.end()
        while depth:
            depth, end = depth + {"(": 1, ")": -1}.get(text[end], 0), end + 1
        text = f"{text[: call.end()]}({text[call.end() : end]}::numeric)::float8{text[end:]}"
    return text


@contextlib.contextmanager
def run_databases() -> Iterator[Differences]:
    """Run both databases, with filled tables.  Raises NoPostgresError."""
    with run_postgres() as target, contextlib.closing(Postgres(target)) as postgres, contextlib.closing(Dsdb()) as ours:
        for peer, is_split in ((postgres, False), (ours, True)):
            for sql in statements(random.Random(DATA_SEED), is_split=is_split):
                outcome = peer.run(sql)
                assert not outcome.sqlstate, (sql[:200], outcome)
        yield Differences(postgres, ours)


def point_queries(seed: int) -> tuple[str, str, str]:
    """Return a query with conditions on the whole primary key, an equivalent one that does not use the key, and one of its other condition.

    The last evaluates that condition for all rows.
    """
    rng = random.Random(seed)
    table = rng.choice(list(TABLES))
    columns = Expressions.columns_of("p", table)
    scope = Expressions(rng, columns)
    items = ", ".join(scope.any(3)[0] for _ in range(rng.randint(1, 4)))
    also = f" AND {scope.make('bool', 2)}" if rng.random() < 0.4 else ""
    number = rng.randrange(ROWS[table] + 3)
    if KEYS[table] == ("id",):
        pinned, loose = f"p.id = {number}", f"p.id + 0 = {number}"
        if rng.random() < 0.3:
            pinned, loose = f"p.id IN ({number}, 3, 500)", f"p.id + 0 IN ({number}, 3, 500)"
    else:
        first = rng.randint(-2, 3)
        pinned, loose = f"p.i = {first} AND p.id = {number}", f"p.i + 0 = {first} AND p.id + 0 = {number}"
        if rng.random() < 0.5:
            pinned, loose = f"p.i = {first}", f"p.i + 0 = {first}"
    head = f"SELECT {items} FROM {table} AS p WHERE"
    return f"{head} {pinned}{also}", f"{head} {loose}{also}", f"SELECT true{also} FROM {table} AS p"


def compare_generated(differences: Differences, seed: int) -> None:
    """Compare the query and the point query of a seed in each way."""
    query = Queries(seed).make()
    label = f"seed {seed}"
    differences.with_postgres(query, label)
    differences.split_and_whole(query, label)
    pinned, loose, of_all_rows = point_queries(seed)
    # SQL leaves open which condition a scan tests first.  Unless DuckDB is forced, the row executor decides after its overflow.
    may_overflow = differences.postgres.run(of_all_rows).sqlstate == OVERFLOW
    differences.two_texts(pinned, loose, label, executors=("rows", "auto") if may_overflow else EXECUTORS)
    differences.with_postgres(Query(pinned), label)


def main() -> None:
    """Compare queries of new seeds for the given time."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 30))
    options = parser.parse_args()
    until = time.monotonic() + options.minutes * 60
    seed = options.seed
    with run_databases() as differences:
        while time.monotonic() < until:
            compare_generated(differences, seed)
            for text in differences.found:
                print(text, flush=True)
            differences.found.clear()
            seed += 1
        print(f"seeds {options.seed} to {seed - 1}: {dict(differences.counts)}")
        if differences.counts["different"]:
            raise SystemExit(1)


if __name__ == "__main__":
    main()
