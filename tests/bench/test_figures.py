"""`make figures` resumes, and takes only complete figures of one commit."""

from pathlib import Path

import click
import pytest

from bench.figures import STEPS, Step, due_steps, measure
from bench.table import PAGE, PRODUCT, current_commit, modules_of, read_figures, write_figures

BENCHMARK = """
import sys
from bench.table import keep
keep(sys.argv[1], "1/s")
sys.exit(int(sys.argv[2]))
"""


@pytest.fixture
def stored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "planted.py").write_text(BENCHMARK)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    write_figures({}, path := tmp_path / "figures.json")
    return path


def test_the_page_describes_exactly_the_benchmarks_that_run() -> None:
    assert modules_of(PAGE.read_text()) == list(dict.fromkeys(step.command.split()[0] for step in STEPS))


def test_each_stored_figure_belongs_to_a_step_of_its_benchmark() -> None:
    modules = {step.name: step.command.split()[0] for step in STEPS}
    assert [name for name, figure in read_figures().items() if figure.step and modules.get(figure.step) != figure.module] == []


def test_a_second_run_repeats_only_the_steps_that_failed(stored: Path) -> None:
    steps = [Step("wrong", "planted a 1", 1), Step("short", "planted b 1", 2, has_goals=True), Step("slow", "planted c 1", 1, True)]
    commit = current_commit(PRODUCT)
    with pytest.raises(click.ClickException, match=r"earlier figures: wrong, short$"):
        measure(steps, stored, stored.parent, commit)
    assert list(read_figures(stored)) == ["c"]
    assert due_steps(steps, read_figures(stored), commit) == steps[:2]
    assert due_steps(steps, read_figures(stored), "a later commit") == steps


def test_a_step_replaces_its_own_figures_and_keeps_its_place(stored: Path) -> None:
    first, second = (step.name for step in STEPS[:2])
    steps = [Step(first, "planted old 0", 1), Step(second, "planted other 0", 1), Step(first, "planted new 0", 1)]
    measure(steps, stored, stored.parent, current_commit(PRODUCT))
    assert list(read_figures(stored)) == ["new", "other"]


def test_figures_of_another_commit_are_refused(stored: Path) -> None:
    with pytest.raises(click.ClickException, match="the product has changed"):
        measure([Step("one", "planted a 0", 1)], stored, stored.parent, "another")
    assert read_figures(stored) == {}
