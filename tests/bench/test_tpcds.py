"""The benchmark of large queries runs, restarts a copy of its stores, and tells right answers from wrong ones."""

import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest

from bench.table import ROOT
from bench.tpcds.answers import Answer, Row, break_ties
from bench.tpcds.standard import parse_fixture

TIES = Answer(
    ascending=[(1, "a"), (1, "b"), (2, None), (3, "a"), (3, "b")],
    descending=[(1, "b"), (1, "a"), (2, None), (3, "z"), (3, "y")],
)
"""Ordered by the first column; the LIMIT cuts through the rows with a 3."""


@pytest.mark.parametrize(
    ("found", "is_right"),
    [
        ([(1, "b"), (1, "a"), (2, None), (3, "m"), (3, "a")], True),
        ([(1, "a"), (2, None), (1, "b"), (3, "a"), (3, "b")], False),
        ([(1, "a"), (1, "a"), (2, None), (3, "a"), (3, "b")], False),
        ([(1, "a"), (1, "b"), (2, "a"), (3, "a"), (3, "b")], False),
        ([(1, "a"), (1, "b"), (2, None), (3, "a"), (4, "b")], False),
        ([(1, "a"), (1, "b"), (2, None), (3, "a")], False),
    ],
)
def test_only_ties_may_differ(found: list[Row], is_right: bool) -> None:
    assert (TIES.difference(found) is None) == is_right


def test_a_quotient_is_compared_with_a_double() -> None:
    third = Answer([(1 / 3,)], [(1 / 3,)])
    assert third.difference([(Decimal("0.33333333333333333333"),)]) is None
    assert third.difference([(Decimal("0.33334333333333333333"),)]) is not None


def test_ties_are_broken_in_the_outermost_order() -> None:
    assert break_ties("SELECT a, b FROM t ORDER BY f(a) LIMIT 5", 2, "ASC").endswith("f(a)\n, 1 ASC, 2 ASC LIMIT 5")
    assert break_ties("SELECT rank() OVER (ORDER BY f(a)) FROM t", 1, "DESC").endswith("FROM t\nORDER BY 1 DESC")


def test_the_first_statement_under_each_heading_is_the_query() -> None:
    text = "---\n-- TPC-DS 1\n---\n# execute: true\nSELECT 1;\nSELECT 11;\n---\n-- TPC-DS 2\n---\nSELECT\n2;\nSELECT 22;\n"
    assert parse_fixture(text) == {"1": "SELECT 1", "2": "SELECT\n2"}


@pytest.mark.long
@pytest.mark.parametrize(("suite", "scale", "queries"), [("events", "0.002", 11), ("joins", "0.0005", 6)])
def test_a_suite_runs_and_a_copy_of_its_store_runs_without_a_load(tmp_path: Path, suite: str, scale: str, queries: int) -> None:
    def run(*options: str | Path) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "bench.tpcds", "--suite", suite, "--scale", scale, "--nodes", "1", "--rounds", "1"]
        done = subprocess.run([*command, *options], cwd=ROOT, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        assert f"{queries} of {queries} equal" in done.stdout
        return done

    assert "loaded" in run("--keep", tmp_path / "first").stderr
    copied = run("--keep", tmp_path / "second", "--from", tmp_path / "first", "--explain")
    assert "loaded" not in copied.stderr
    assert copied.stdout.count("\nquery ") == queries
