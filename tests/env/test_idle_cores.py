"""The idle time of a process's cores, from made-up files of the kernel."""

import os
from pathlib import Path

import pytest

from dsdb.env.processor import idle_cores

STAT = "cpu  3 3 3 900 90 0\ncpu0 1 1 1 300 30 0\ncpu1 1 1 1 600 60 0\ncpu2 0 0 0 0 0 0\nintr 7\n"


@pytest.mark.parametrize(("cores", "name", "ticks"), [({0, 1}, "boot 3", 990), ({1}, "boot 2", 660), ({2}, "", 0), ({1, 8}, "", 0)])
def test_only_the_own_cores_count(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cores: set[int], name: str, ticks: int) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: cores, raising=False)
    assert idle_cores(tmp_path) == ("", 0.0)
    (tmp_path / "sys/kernel/random").mkdir(parents=True)
    (tmp_path / "sys/kernel/random/boot_id").write_text("boot\n")
    (tmp_path / "stat").write_text(STAT)
    assert idle_cores(tmp_path) == (name, ticks / os.sysconf("SC_CLK_TCK"))
