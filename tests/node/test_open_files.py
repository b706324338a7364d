"""A process that reaches its limit of open files refuses connections but keeps its store, and can replace a stopped node."""

import subprocess
import sys
from pathlib import Path

import pytest

from dsdb.env import open_files
from dsdb.storage.engine.rocksdb_errors import classify
from dsdb.storage.errors import DiskFullError, OpenFilesError


def test_file_budgets_stay_within_the_process_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    for limit, sessions in ((256, 96), (1_024, 384), (4_096, 1_000), (65_536, 1_000)):
        monkeypatch.setattr(open_files, "limit", lambda limit=limit: limit)
        assert open_files.sessions_max(1_000) == sessions
        assert sessions < open_files.reserved_files_start() < limit - open_files.store_files_max()


def test_too_many_open_files_do_not_count_as_a_disk_failure() -> None:
    error = classify(Exception("IO error: While open a file for appending: /x/db/000011.log: Too many open files"))
    assert isinstance(error, OpenFilesError)
    assert "raise the limit" in str(error)
    assert isinstance(classify(Exception("IO error: No space left on device")), DiskFullError)


@pytest.mark.long
def test_connections_never_take_the_files_of_the_store(tmp_path: Path) -> None:
    command = [sys.executable, "-m", "tests.node.few_files", str(tmp_path / "store")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
