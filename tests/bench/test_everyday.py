"""`bench.everyday` compares answers fairly, sums up correctly, and runs."""

import shutil
import subprocess
import sys
from decimal import Decimal

import pytest

from bench.everyday import report
from bench.everyday.replay import LITERALS, OURS, PARAMETERS, REFERENCE, Measured, comparable


def test_answers_may_differ_only_where_sql_leaves_them_open() -> None:
    rows, swapped = [(1,), (2,)], [(2,), (1,)]
    assert comparable("SELECT a FROM t", 2, rows) == comparable("SELECT a FROM t", 2, swapped)
    assert comparable("SELECT a FROM t ORDER BY a", 2, rows) != comparable("SELECT a FROM t ORDER BY a", 2, swapped)
    assert comparable("SELECT a FROM t", 2, rows) != comparable("SELECT a FROM t", 2, [(1,), (3,)])
    assert comparable("DELETE FROM t", 1, []) != comparable("DELETE FROM t", 0, [])
    assert comparable("SELECT avg(a) FROM t", 1, [(Decimal("0.33333333"),)]) == comparable("SELECT avg(a) FROM t", 1, [(1 / 3,)])


def test_the_figures_are_geometric_means_of_the_operations_that_ran() -> None:
    def measured(name: str, parameters_ms: float, literals_ms: float) -> Measured:
        times = {(REFERENCE, PARAMETERS): 1.0, (REFERENCE, LITERALS): 2.0, (OURS, PARAMETERS): parameters_ms, (OURS, LITERALS): literals_ms}
        return Measured(name, times, {})

    failed = Measured("c", {(REFERENCE, PARAMETERS): 1.0}, {OURS: "0A000"})
    figures = list(report.statement_figures([measured("a", 2, 2), measured("b", 8, 32), failed], []))
    assert [figure.value.split()[0] for figure in figures] == ["4.0×", "4.0×", "2.00×"]
    assert [figure.compared.split(",")[0] for figure in figures] == ["at most 8.0× (b)", "at most 16.0× (b)", "at most 4.00× (b)"]
    assert "failed" in report.line(failed, [REFERENCE, OURS])


@pytest.mark.long
@pytest.mark.skipif(shutil.which("pgbench") is None, reason="needs PostgreSQL")
def test_dsdb_answers_all_operations_as_postgres_does() -> None:
    # psycopg prepares a statement at its sixth run.
    command = [sys.executable, "-m", "bench.everyday", "--scale=0.01", "--rows=3000", "--warm-up=5", "--runs=1", "--turns=1", "--no-tools"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert sum(line.startswith(("django: ", "sqlalchemy: ")) for line in done.stdout.splitlines()) >= 30
    assert sum(line.startswith("skewed: ") for line in done.stdout.splitlines()) >= 50
    assert sum(line.startswith("wide: ") for line in done.stdout.splitlines()) >= 27
    assert sum(line.startswith("costly: ") for line in done.stdout.splitlines()) >= 8
