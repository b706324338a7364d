"""The figures in docs/benchmarks.md and the README are as `python -m bench.table` writes them."""

from pathlib import Path

import pytest

from bench.table import (
    PAGE,
    README,
    as_times,
    keep,
    markdown,
    modules_of,
    page_with,
    read_figures,
    readme_with,
    with_table,
    without_commits,
    without_goals,
)


def test_the_page_has_the_latest_figures() -> None:
    text, readme, figures = PAGE.read_text(), README.read_text(), read_figures()
    assert (page_with(text, figures), readme_with(readme, figures)) == (text, readme), "run `python -m bench.table`"
    assert {one.module for one in figures.values()} <= set(modules_of(text))


def test_a_new_figure_replaces_the_earlier_one(tmp_path: Path) -> None:
    path = tmp_path / "figures.json"
    path.write_text("{}")
    for name, value in (("read", "1/s"), ("insert", "2/s"), ("read", "3/s")):
        keep(name, value, path=path)
    assert [(name, one.value) for name, one in read_figures(path).items()] == [("read", "3/s"), ("insert", "2/s")]


@pytest.mark.parametrize(
    ("compared", "shown"),
    [
        ("0.27× postgres (CPU 3.5), 0.74× 86c58855 (CPU 1.4)", "0.27× postgres (CPU 3.5)"),
        ("at most 13.2× (django: Exists), 25b3505 22.0×, goal 6×", "at most 13.2× (django: Exists), goal 6×"),
        ("0.5× duckdb, 1.1× 62447446", "0.5× duckdb"),
        ("postgres 1,760,801 rows/s, 0.0000001× etcd", "postgres 1,760,801 rows/s, 0.0000001× etcd"),
    ],
)
def test_the_page_compares_with_no_other_commit(compared: str, shown: str) -> None:
    assert without_commits(compared) == shown


@pytest.mark.parametrize(
    ("compared", "shown"),
    [
        ("at most 13.2× (django: Exists), goal 6×, at most 15×", "at most 13.2× (django: Exists)"),
        ("goal 1%, 1536 MiB", ""),
        ("goal 0.8; 0 refused, 2 lease changes", "0 refused, 2 lease changes"),
        ("PostgreSQL 0.7 ms; goal 50 ms", "PostgreSQL 0.7 ms"),
        ("14.0× a local call (goal 3×)", "14.0× a local call"),
    ],
)
def test_the_page_shows_no_goal(compared: str, shown: str) -> None:
    assert without_goals(compared) == shown
    assert "goal" not in markdown(read_figures())


@pytest.mark.parametrize(
    ("module", "stored", "shown"),
    [
        ("bench.everyday", "4.3× postgres's time", "4.3× PostgreSQL's time"),
        ("bench.everyday", "0.25× postgres", "4.0× PostgreSQL's time"),
        ("bench.ingest", "0.5× duckdb, 2× postgres", "2.0× DuckDB's time, 0.50× PostgreSQL's time"),
        ("bench.migrations", "4.4× postgres (819.1 ms)", "4.4× PostgreSQL's time (819.1 ms)"),
        ("bench.functions", "1.85 × PostgreSQL", "1.85× PostgreSQL's time"),
        ("bench.tpcds", "0.47× one node; all nodes 1.24×", "0.47× one node's time; all nodes 1.24×"),
        ("bench.tpcds", "1.25× as fast as one node", "0.80× one node's time"),
        ("bench.scale_out", "1.6× one node", "1.6× one node's rate"),
    ],
)
def test_a_ratio_says_what_it_compares(module: str, stored: str, shown: str) -> None:
    assert as_times(stored, module) == shown


def test_a_page_without_markers_is_an_error() -> None:
    with pytest.raises(ValueError, match="lacks the markers"):
        with_table("text", "table")
