"""The Makefile lists its targets, hands ARGS on, and has the targets and modules that are named."""

import importlib.util
import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TARGETS = re.findall(r"^([a-z][\w-]*):", (ROOT / "Makefile").read_text(), re.MULTILINE)


def make(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run make without the flags and variables of a make that runs the tests."""
    command = ["env", "-u", "MAKEFLAGS", "-u", "ARGS", "make", "--no-print-directory", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)


def test_help_describes_every_target_under_a_heading() -> None:
    _, *groups = make("help").stdout.split("\n\n")
    assert len(groups) > 1
    assert [name for group in groups for name in re.findall(r"\n  (\S+) +\w", group)] == TARGETS


def test_every_module_that_a_target_runs_exists() -> None:
    modules = set(re.findall(r"python -m ((?:tests|bench)[\w.]*) ", make("--dry-run", *TARGETS).stdout))
    assert "tests.faults.chaos" in modules
    assert [module for module in sorted(modules) if not importlib.util.find_spec(module)] == []


def test_args_follow_the_defaults() -> None:
    assert make("--dry-run", "chaos", "ARGS=--minutes 9").stdout.endswith("tests.faults.chaos --minutes 5 --minutes 9\n")


def test_an_unknown_variable_is_refused() -> None:
    refused = make("--dry-run", "chaos", "MINUTES=9")
    assert refused.returncode
    assert "unknown variable MINUTES" in refused.stderr


def test_the_manual_names_only_targets_that_exist() -> None:
    text = "".join(path.read_text() for path in (ROOT / "README.md", *(ROOT / "docs").rglob("*.md")))
    assert {name for names in re.findall(r"`make((?: [a-z-]+)+)", text) for name in names.split()} <= set(TARGETS)
