"""Compares every function, operator and cast in all evaluators: `python -m tests.differential.compare_calls [--seed N]`.

The evaluator of reads by key is the reference.  `edges.LEFT_OUT_CALLS` lists the known differences with their reasons.
"""

from __future__ import annotations

import argparse
import math
import random
import time
from collections import Counter
from collections.abc import Sequence

from dsdb.sql.duckdb.runtime.query_runner import DuckdbRunner
from dsdb.sql.types.sql_type import TypeName
from tests.differential.edges import is_beyond_arrow, is_left_out, is_newer_bucket, is_newer_number
from tests.differential.evaluators import REFUSED, STATEMENT_EXPRESSIONS, Answer, ByKey, Cell, Constants, InPostgres, OverRows, Tables
from tests.differential.every_call import Case, calls, casts, comparisons, edge_rows, text_rows
from tests.differential.peers import EXECUTORS, Dsdb, Postgres
from tests.differential.postgres import IS_NEWER, run_postgres

_TOLERANCES = {TypeName.REAL: 1e-6, TypeName.DOUBLE: 1e-13, TypeName.DECIMAL: 1e-15}
"""Relative tolerances.  C libraries differ in the last digits of sines, and databases in those of quotients."""


class Comparison:
    """All expressions with their values by key, and differences since the last check.  counts: same, refused, left out, different."""

    def __init__(self, seed: int) -> None:
        self._seed = seed
        self.texts = {"edges": edge_rows(seed), "texts": text_rows()}
        self.cases: list[Case] = [*calls(), *comparisons(), *casts()]
        self.counts: Counter[str] = Counter()
        self.found: list[str] = []
        self._tables = Tables(self.texts)
        by_key = ByKey(self._tables)
        self.answers: dict[Case, Answer] = {case: by_key.run(case) for case in self.cases}
        self._duckdb = DuckdbRunner()

    def close(self) -> None:
        """Close DuckDB."""
        self._duckdb.close()

    def check(self) -> None:
        """Raise AssertionError if there are differences."""
        found, self.found = self.found, []
        assert not found, "\n".join(found)

    def over_rows(self, cases: Sequence[Case] | None = None, *, errors_each: int) -> None:
        """Compare with DuckDB, over rows of a table."""
        way = OverRows(self._tables, self._duckdb)
        for case, answer in way.run(cases or self.cases, self.answers, errors_each=errors_each).items():
            self._compare("over rows", case, answer)

    def constants(self, cases: Sequence[Case]) -> None:
        """Compare with statements over constants, which return one row each.  The executors take turns."""
        rng = random.Random(len(cases))
        sound = {case: [key for key, cell in self.answers[case].cells.items() if not cell.sqlstate] for case in cases}
        chosen = [(case, rng.choice(keys)) for case, keys in sound.items() if keys]
        database = Dsdb()
        try:
            way = Constants(database, self.texts)
            for start in range(0, len(chosen), STATEMENT_EXPRESSIONS):
                executor = EXECUTORS[(self._seed + start // STATEMENT_EXPRESSIONS) % len(EXECUTORS)]
                database.use(executor)
                for case, key, cell in way.run(chosen[start : start + STATEMENT_EXPRESSIONS]):
                    self._compare("constants" if executor == "rows" else "over rows", case, Answer(self.answers[case].type, {key: cell}))
        finally:
            database.close()

    def postgres(self, cases: Sequence[Case]) -> None:
        """Compare with PostgreSQL.  Raises NoPostgresError."""
        with run_postgres() as target:
            database = Postgres(target)
            try:
                way = InPostgres(database, self.texts)
                for case in cases:
                    self._compare("PostgreSQL", case, way.run(case))
            finally:
                database.close()

    def _compare(self, way: str, case: Case, theirs: Answer) -> None:
        ours = self.answers[case]
        if ours.type is not None and theirs.type is not None and ours.type is not theirs.type and not is_left_out(case.name, way):
            self.found.append(f"{way}: {case.sql} is {theirs.type.name}, by key {ours.type.name}")
        shown = False
        for key, cell in theirs.cells.items():
            mine = ours.cells[key]
            outcome = self._outcome(way, case, mine, cell, ours.type)
            values = [self.texts[case.table][key][name] for name in case.columns] if outcome == "different" else []
            if way == "PostgreSQL" and is_newer_number(values, ours.type, cell.sqlstate):
                outcome = "left out"
            if way == "PostgreSQL" and values and case.name.startswith("width_bucket(float8") and is_newer_bucket(values, cell.value):
                outcome = "left out"
            self.counts[f"{way}: {outcome}"] += 1
            if outcome == "different" and not shown:
                shown = True
                self.found.append(f"{way}: {case.sql} of {values}: {cell}, by key {mine}"[:600])

    def _outcome(self, way: str, case: Case, mine: Cell, theirs: Cell, type_: TypeName | None) -> str:
        if mine.sqlstate == theirs.sqlstate and (mine.sqlstate or _same(mine.value, theirs.value, type_)):
            return "same"
        if REFUSED in (theirs.sqlstate if way != "PostgreSQL" else "", mine.sqlstate):
            return "refused"
        if way != "PostgreSQL" and type_ is TypeName.INTERVAL and is_beyond_arrow(mine.value, theirs.sqlstate):
            return "refused"
        if type_ is None and theirs.value is None and not theirs.sqlstate:
            return "same"  # an error that affects every row is found before any row is read, even if all values are NULL
        if IS_NEWER and way == "PostgreSQL" and "quarter" in case.sql and "interval" in case.name and str(theirs.value).startswith("-"):
            return "left out"  # version 18 changed the quarter of a negative interval, but indexes hold the old one
        return "left out" if is_left_out(case.name, way, mine.sqlstate, theirs.sqlstate) else "different"


def _same(mine: str | None, theirs: str | None, type_: TypeName | None) -> bool:
    if mine == theirs or mine is None or theirs is None or type_ not in _TOLERANCES:
        return mine == theirs
    first, second = float(mine), float(theirs)
    return math.isclose(first, second, rel_tol=_TOLERANCES[type_]) or (math.isnan(first) and math.isnan(second))


def main() -> None:
    """Compare all calls, once for each seed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1.0)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    until = time.monotonic() + options.minutes * 60
    seed, is_different = options.seed, False
    while seed == options.seed or time.monotonic() < until:
        comparison = Comparison(seed)
        comparison.over_rows(errors_each=2)
        comparison.constants(comparison.cases)
        comparison.postgres(comparison.cases)
        print(f"seed {seed}: {len(comparison.cases)} expressions, {dict(sorted(comparison.counts.items()))}")
        print("\n".join(comparison.found), flush=True)
        is_different |= bool(comparison.found)
        comparison.close()
        seed += 1
    if is_different:
        raise SystemExit(1)


if __name__ == "__main__":
    main()
