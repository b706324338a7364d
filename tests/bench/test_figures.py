"""`make figures` resumes, and takes only complete figures of one commit."""

from pathlib import Path

import click
import pytest

from bench.figures import STEPS, Step, measure
from bench.table import PAGE, current_commit, modules_of

BENCHMARK = """
import sys
from bench.table import keep
keep(sys.argv[1], "1/s")
sys.exit(int(sys.argv[2]))
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "planted.py").write_text(BENCHMARK)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    return tmp_path / "steps"


def test_the_page_describes_exactly_the_benchmarks_that_run() -> None:
    assert modules_of(PAGE.read_text()) == list(dict.fromkeys(step.command.split()[0] for step in STEPS))


def test_a_second_run_repeats_only_the_steps_that_failed(folder: Path) -> None:
    steps = [Step("wrong", "planted a 1", 1), Step("short", "planted b 1", 2, has_goals=True), Step("slow", "planted c 1", 1, True)]
    with pytest.raises(click.ClickException, match=r"failed: wrong, short\."):
        measure(steps, folder, current_commit())
    steps = [Step("wrong", "planted a 0", 1), Step("slow", "planted repeated 0", 1)]
    assert list(measure(steps, folder, current_commit())) == ["a", "c"]


def test_figures_of_another_commit_are_refused(folder: Path) -> None:
    with pytest.raises(click.ClickException, match="the checkout has changed"):
        measure([Step("one", "planted a 0", 1)], folder, "another")
