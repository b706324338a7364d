"""Large files are written and freed in steps, and no file that has a name is changed."""

import os
import sys
import tempfile
import threading
import time
from contextlib import closing
from pathlib import Path

import pytest

from dsdb.storage import file_pacing
from dsdb.storage.engine.write_back import WriteBack

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="other systems get no steps")


@pytest.fixture
def sizes(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> list[int]:
    """Make steps small, and return the sizes to which the test's files shrink."""
    for name, value in {"STEP_BYTES_MIN": 100, "SMALL_BYTES_MAX": 100, "FREE_BYTES_MIN": 0, "PAUSE_S": 0}.items():
        monkeypatch.setattr(file_pacing, name, value)
    found, truncate = [], os.truncate

    def note(path: str, size: int) -> None:
        truncate(path, size)
        if os.readlink(path).startswith(str(tmp_path)):
            found.append(os.stat(path).st_size)

    monkeypatch.setattr(os, "truncate", note)
    return found


@pytest.mark.parametrize("has_room", [True, False])
def test_only_new_files_without_a_name_shrink(tmp_path: Path, sizes: list[int], monkeypatch: pytest.MonkeyPatch, has_room: bool) -> None:
    old, table, log, linked, live = paths = [tmp_path / name for name in ("9.sst", "10.sst", "11.log", "12.sst", "13.sst")]
    for path in paths:
        path.write_bytes(bytes(250))
    os.link(linked, copy := tmp_path / "copy.sst")
    os.utime(tmp_path, (0, 0))
    with closing(WriteBack(tmp_path, 4)) as files:
        files.step(1)
        for path in (old, table, log, linked):
            path.unlink()
        files.step(2)
        assert sizes == [150]
        monkeypatch.setattr(file_pacing, "FREE_BYTES_MIN", 0 if has_room else 1 << 70)
        for now in range(3, 20):
            files.step(now)
    assert sizes == ([150, 50, 200, 100] if has_room else [150])
    assert copy.read_bytes() == live.read_bytes() == bytes(250)


def test_a_temporary_file_is_written_and_freed_in_steps(tmp_path: Path, sizes: list[int], monkeypatch: pytest.MonkeyPatch) -> None:
    steps = []
    monkeypatch.setattr(file_pacing, "_sync_file_range", lambda handle, begin, size, _: steps.append((handle, begin.value, size.value)))
    with tempfile.TemporaryFile(dir=tmp_path, buffering=0) as file:
        for _ in range(5):
            file_pacing.write_temporary(file, bytes(70))
        assert [step[1:] for step in steps if step[0] == file.fileno()] == [(100, 100), (200, 100)]
        file_pacing.close_temporary(file)
        assert file.closed
        file_pacing.close_temporary(file)
    # Each timer starts the next before it ends.
    while any(thread.name == "dsdb-free-file" for thread in threading.enumerate()):
        time.sleep(0.01)
    assert sizes == [250, 150, 50]
