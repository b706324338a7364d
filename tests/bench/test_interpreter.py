"""`make setup` takes the fastest build of the Python that dsdb needs."""

import tomllib
from pathlib import Path

import pytest

from bench import interpreter

OLD, NEW = Path("/a/python3.14"), Path("/b/python3.14")


@pytest.mark.parametrize(
    "machine", [[1, 1, 1, 0.5], [2] * 10, [2] * (interpreter.TURNS + 1)], ids=["a fast moment", "a slow start", "a slow first half"]
)
def test_changes_of_the_machine_do_not_decide(machine: list[float]) -> None:
    factors = iter(machine)
    assert interpreter.compare({OLD: lambda: next(factors, 1), NEW: lambda: 1.3 * next(factors, 1)}) == [(1.0, OLD), (1.3, NEW)]


def test_unsuitable_programs_are_left_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    broken = tmp_path / "python3.14"
    broken.write_text("#!/bin/sh\nexit 1\n")
    broken.chmod(0o755)
    monkeypatch.setattr(interpreter, "PLACES", (str(tmp_path),))
    monkeypatch.setattr(interpreter, "TURNS", 1)
    assert broken not in [python for _, python in interpreter.find()]


def test_a_supported_python_is_found_on_the_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name, code in (("python3.14", 0), ("python3", 1)):
        (tmp_path / name).write_text(f"#!/bin/sh\nwhile read line; do echo 1; done\nexit {code}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setattr(interpreter.sys, "executable", str(tmp_path / "python3"))
    monkeypatch.setattr(interpreter, "PLACES", ())
    monkeypatch.setenv("PATH", str(tmp_path))
    assert interpreter.find()[0][1] == tmp_path / "python3.14"


def test_pip_refuses_the_versions_that_make_leaves_out() -> None:
    root = Path(__file__).parents[2]
    project, minor = tomllib.loads((root / "pyproject.toml").read_text())["project"], int(interpreter.VERSION.removeprefix("3."))
    assert project["requires-python"] == f">=3.{minor},<3.{minor + 1}"
    assert (root / ".python-version").read_text() == f"{interpreter.VERSION}\n"
