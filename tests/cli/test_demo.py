"""`dsdb demo` shows all its steps, checks for its data first, and leaves no process or file behind."""

import importlib.util
import os
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from dsdb.cli.demo import command
from dsdb.cli.demo.command import CountingWriter, WriterError, demo_command

PATIENCE_S = 240.0


def begin(folder: Path, *options: str) -> subprocess.Popen[str]:
    environment = {**os.environ, "TMPDIR": str(folder)}
    arguments = [sys.executable, "-m", "dsdb.cli", "demo", "--no-shell", *options]
    return subprocess.Popen(arguments, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def processes_of(folder: Path) -> list[str]:
    """Return the command lines of processes that name a folder, or have a file of it open, as forked nodes do."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        try:
            line = (process / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
            files = list((process / "fd").iterdir())
        except OSError:
            continue  # the process has ended
        if str(folder) in line or any(str(folder) in target_of(file) for file in files):
            found.append(line)
    return found


def target_of(link: Path) -> str:
    try:
        return os.readlink(link)
    except OSError:
        return ""  # the file was closed meanwhile


@pytest.mark.long
def test_the_demo_replaces_a_killed_node_and_loses_no_insert(tmp_path: Path) -> None:
    process = begin(tmp_path)
    out, _ = process.communicate(timeout=PATIENCE_S)
    assert process.returncode == 0, out
    for text in ("367,687 rows", "ExpressJet", "kill -9", "none was lost", "Every range has 3 copies again", "month"):
        assert text in out, out
    assert "\x1b" not in out
    assert max(map(len, out.splitlines())) <= 80
    assert not processes_of(tmp_path)
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_ends_the_nodes_and_removes_the_folder(tmp_path: Path, number: signal.Signals) -> None:
    process = begin(tmp_path, "--nodes", "1")
    assert process.stdout is not None
    for line in process.stdout:
        if "1. Start" in line:
            break
    process.send_signal(number)
    process.communicate(timeout=PATIENCE_S)
    assert process.returncode != 0
    assert not processes_of(tmp_path)
    assert not list(tmp_path.iterdir())


def test_the_demo_without_its_data_says_how_to_install_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.util, "find_spec", lambda _: None)
    monkeypatch.setattr(command, "_run", lambda *_, **__: pytest.fail("it starts"))
    result = CliRunner().invoke(demo_command, [])
    assert result.exit_code == 1
    assert "pip install 'dsdb[demo]'" in result.output


def test_the_demo_without_disk_space_names_the_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "DISK_BYTES_MIN", 1 << 60)
    monkeypatch.setattr(command, "_run", lambda *_, **__: pytest.fail("it starts"))
    result = CliRunner().invoke(demo_command, [])
    assert result.exit_code == 1
    assert "set TMPDIR" in result.output


class Rows:
    """A connection to a table with some numbers."""

    def __init__(self, *numbers: int) -> None:
        self._numbers = numbers

    def execute(self, _: str) -> "Rows":
        return self

    def fetchall(self) -> list[tuple[int]]:
        return [(number,) for number in self._numbers]


def test_a_missing_acknowledged_insert_is_reported() -> None:
    writer = CountingWriter("dsdb://127.0.0.1:1")
    writer.acknowledged = [1, 2, 4]
    check: Callable[..., int] = writer.check
    assert check(Rows(1, 2, 3, 4, 5)) == 3
    with pytest.raises(WriterError, match="1 of 3 acknowledged inserts are missing, the first is 2"):
        check(Rows(1, 3, 4))
