"""`make check` finds the changed files, and the tests nearest to them."""

import subprocess
from pathlib import Path

import pytest

from tests.nearest import changed_files, nearest_tests

LOG, LOG_LIMITS, DIALOG = "tests/raft/test_log.py", "tests/raft/test_log_limits.py", "tests/raft/test_dialog.py"
BINDER, SCRIPTS, HOUSE = "tests/sql/bind/test_binder.py", "tests/sql/test_scripts.py", "tests/test_house.py"
GOLDEN = "tests/sql/scripts/sums.sql"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for name in (LOG, LOG_LIMITS, DIALOG, BINDER, SCRIPTS, HOUSE, GOLDEN):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    return tmp_path


@pytest.mark.parametrize(
    ("changed", "nearest"),
    [
        (["dsdb/raft/log.py"], [LOG, LOG_LIMITS]),
        (["dsdb/raft/election.py", "dsdb/raft/log.py"], [DIALOG, LOG, LOG_LIMITS]),
        (["sql/bind/queries/joins.py"], [BINDER]),
        (["sql/cursors/fetch.py"], [SCRIPTS]),
        ([DIALOG, "tests/raft/test_deleted.py"], [DIALOG]),
        (["tests/sql/bind/small_database.py"], [BINDER]),
        ([GOLDEN, "tests/sql/scripts/deleted.sql"], ["tests/sql/test_statement_scripts.py::test_script[sums]"]),
        (["dsdb/errors.py", "docs/index.md", "Makefile"], []),
    ],
)
def test_the_nearest_tests_have_the_name_or_else_the_folder_of_a_file(root: Path, changed: list[str], nearest: list[str]) -> None:
    assert nearest_tests(root, changed) == nearest


def test_changed_and_new_files_are_found_since_any_commit(root: Path) -> None:
    def commit() -> None:
        for command in (["add", "."], ["-c", "user.name=Ann", "-c", "user.email=ann@example.com", "commit", "-m", "a change"]):
            subprocess.run(["git", *command], cwd=root, check=True, capture_output=True)

    subprocess.run(["git", "init"], cwd=root, check=True, capture_output=True)
    commit()
    (root / LOG).write_text("committed")
    commit()
    (root / BINDER).write_text("edited")
    (root / "new.py").touch()
    assert changed_files(root, "HEAD") == [BINDER, "new.py"]
    assert changed_files(root, "HEAD~") == [LOG, BINDER, "new.py"]
