"""`make verify` shares its budget, resumes, and reports what has failed or not run."""

import importlib.util
import random
import re
from pathlib import Path

import pytest

from tests.verify import __main__ as verify
from tests.verify.checks import CHECKS, SEARCH, Check
from tests.verify.history import Run, code_digest, read_runs, seeds_in
from tests.verify.schedule import Schedule

PROGRAM = "import sys, time\nprint('7 seeds, 0 findings')\ntime.sleep(60 * (sys.argv[1] == 'hang'))\nsys.exit(int(sys.argv[1]))"


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (tmp_path / "pyproject.toml").write_text("")
    (tmp_path / "exit_with.py").write_text(PROGRAM)
    monkeypatch.setattr(verify, "ROOT", tmp_path)
    return tmp_path


def planned(checks, minutes: float, runs=(), code: str = "new") -> list[Run]:
    schedule, new = Schedule(checks, code, minutes, random.Random(1)), []
    while task := schedule.choose([*runs, *new], [], minutes - sum(run.minutes for run in new)):
        new.append(Run(check=task.check.name, part=task.part, code=code, minutes=task.minutes))
    return new


def test_every_check_exists_and_every_search_of_the_makefile_is_one() -> None:
    modules = {check.command.split()[0] for check in CHECKS}
    assert [module for module in modules if not importlib.util.find_spec(module)] == []
    assert set(re.findall(r"(tests[\w.]+) \$\(SEARCH\)", (verify.ROOT / "Makefile").read_text())) - {"tests.verify"} <= modules
    assert len({check.name for check in CHECKS}) == len(CHECKS)


def test_the_default_budget_reaches_every_family() -> None:
    runs = planned(CHECKS, 45)
    assert {check.family for check in CHECKS for run in runs if run.check == check.name} == {check.family for check in CHECKS}
    assert 44 < sum(run.minutes for run in runs) <= 45


def test_a_search_alone_gets_the_whole_budget_in_one_run() -> None:
    assert [run.minutes for run in planned([check for check in CHECKS if check.name == "soak"], 120)] == [120]


def test_only_the_minutes_on_the_present_code_count() -> None:
    checks = [Check("family", name, f"search {SEARCH}", 1) for name in "ab"]
    runs = [Run(check="a", part="", code="new", minutes=5), Run(check="b", part="", code="old", minutes=100)]
    assert [run.check for run in planned(checks, 4, runs)] == ["b", "b"]


def test_new_code_begins_with_the_parts_that_have_waited_longest() -> None:
    checks = [Check("family", "parts", "program {part}", 1, lambda: "abcd")]
    first = planned(checks, 2, code="old")
    assert sorted(run.part for run in first + planned(checks, 2, first)) == list("abcd")


def test_a_command_resumes_and_keeps_findings_until_the_code_changes(root: Path, capsys: pytest.CaptureFixture[str]) -> None:
    checks = [Check("one", "parts", "exit_with {part}", 1, lambda: "02"), Check("two", "search", f"exit_with 1 {SEARCH}")]
    assert verify.main(["one"], checks) == 2
    assert re.search(r"parts .* 1/2 +0\n\nunavailable on \S+: python -m exit_with 2", capsys.readouterr().out)
    assert verify.main(["--jobs", "2"], checks) == 1
    assert re.search(r"search .* 7 +- +1\n(.|\n)*failed on \S+: python -m exit_with 1 --minutes 45 --seed \d+", capsys.readouterr().out)
    assert verify.main(["search"], checks) == 1
    assert sorted(run.part for run in read_runs(root / "build/verify/runs.jsonl")) == ["", "0", "2", "2"]
    (root / "pyproject.toml").write_text("changed")
    assert verify.main(["--minutes", "0"], checks) == 0
    assert capsys.readouterr().out.count("older code") == 2


def test_a_check_that_hangs_is_a_finding(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(verify, "OVERTIME_MINUTES", 0)
    monkeypatch.setattr(verify, "STOP_S", 0.1)
    assert verify.main([], [Check("one", "hangs", "exit_with hang", 0.001)]) == 1


@pytest.mark.parametrize(("file", "is_code"), [("sql/new.py", True), ("tests/results.json", False), ("docs/page.md", False)])
def test_pages_and_results_are_no_code(root: Path, file: str, is_code: bool) -> None:
    before = code_digest(root)
    (root / file).parent.mkdir()
    (root / file).write_text("")
    assert (code_digest(root) != before) == is_code


@pytest.mark.parametrize(
    "output",
    [
        "tests.sim.nodes.node_sim: 3 seeds from 70, 0.25 seeds/s; failing: none\n  never seen: nothing",
        "seeds 70 to 72: {'equal': 9}",
        "rounds 70.0 to 70.2: {}",
        "1.0 minutes, 3 lives from seed 70, 600 steps, 0 kinds of faults",
        "seed 70\nseed 71\nseed 72\n{'faults': 0}",
    ],
)
def test_seeds_are_counted_from_the_output(output: str) -> None:
    assert seeds_in(output) == 3


def test_a_search_whose_time_ends_before_its_first_round_has_no_seeds() -> None:
    assert seeds_in("rounds 70.0 to 70.-1: {}") == 0
