"""`make setup` takes the fastest Python; an older version wins if they are nearly as fast."""

from pathlib import Path

import pytest

from bench import interpreter

OLD, NEW = Path("/a/python3.11"), Path("/b/python3.13")


@pytest.mark.parametrize(("old", "new", "chosen"), [(1.0, 1.5, OLD), (1.1, 1.0, OLD), (1.5, 1.0, NEW)])
def test_an_older_version_wins_if_it_is_nearly_as_fast(old: float, new: float, chosen: Path) -> None:
    assert interpreter.choose(sorted([(old, OLD), (new, NEW)])) == chosen


@pytest.mark.parametrize("machine", [[1, 1, 1, 0.5], [2] * 10], ids=["a fast moment", "a slow start"])
def test_changes_of_the_machine_do_not_decide(machine: list[float], monkeypatch: pytest.MonkeyPatch) -> None:
    factors = iter(machine)
    monkeypatch.setattr(interpreter, "_measure", lambda python: {OLD: 1.0, NEW: 1.3}[python] * next(factors, 1))
    assert interpreter.compare([OLD, NEW]) == [(1.0, OLD), (1.3, NEW)]


def test_unsuitable_programs_are_left_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    broken = tmp_path / "python3.12"
    broken.write_text("#!/bin/sh\nexit 1\n")
    broken.chmod(0o755)
    monkeypatch.setattr(interpreter, "PLACES", (str(tmp_path),))
    monkeypatch.setattr(interpreter, "TURNS", 1)
    assert broken not in [python for _, python in interpreter.find()]
