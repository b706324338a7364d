"""Compatibility with released versions: their programs still run, their stores open, and all their public names exist.

Each folder next to this file is one released version.  See README.md.
"""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from dsdb.cli.processes import NodeProcess
from tests.forked import EXPIRES_AT_RESTART
from tests.released.releases import HERE, RELEASES, name_of

PROGRAMS = sorted(HERE.glob("*/program_*.py"))
STORES = sorted(path.parent for path in HERE.glob("*/stores/*/store.tar.xz"))
QUICK_STORES = ("b55d6884/stores/embedded",)
"""The others are left to `make test-long`."""
PATIENCE_S = 240
REFUSED_THEN = ('refused(lambda: run("CREATE INDEX i ON people (name)"), dsdb.NotSupportedError, "0A000")\n',)
"""Lines of programs that check that a feature was missing."""


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """Start one node for all programs."""
    node = NodeProcess(tmp_path_factory.mktemp("released") / "store").start()
    yield f"dsdb://{node.address}"
    node.terminate()


def run(*command: object, directory: Path | None = None, **variables: str) -> str:
    """Run a script as a user would, with `dsdb` on the PATH.  Return its output; if it fails, show all of it.

    The process is forked from one that has already imported dsdb, as are those that the script starts (`tests.forked`).
    """
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    done = subprocess.run(
        [sys.executable, *map(str, command)],
        env={**os.environ, "PATH": path, **variables},
        cwd=directory,
        capture_output=True,
        text=True,
        timeout=PATIENCE_S,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.long
@pytest.mark.parametrize("program", PROGRAMS, ids=name_of)
def test_program_runs(program: Path, url: str, tmp_path: Path) -> None:
    text = program.read_text()
    for line in REFUSED_THEN:
        text = text.replace(line, "")
    copy = tmp_path / program.name
    copy.write_text(text)
    assert run(copy, DSDB_URL=url).split() == ["ok"]


@pytest.mark.parametrize(
    "store", [pytest.param(store, marks=[] if name_of(store) in QUICK_STORES else [pytest.mark.long]) for store in STORES], ids=name_of
)
def test_a_store_opens_accepts_writes_and_opens_again(store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Seven stores would each wait for the next full minute.  One of the programs does so.
    monkeypatch.setenv(EXPIRES_AT_RESTART, "1")
    assert ": ok: " in run(store.parents[1] / "open_stores.py", store.name)


@pytest.mark.parametrize("commit", [*[pytest.param(commit, marks=pytest.mark.long) for commit in RELEASES[:-1]], RELEASES[-1]])
def test_all_public_names_still_exist(commit: str, tmp_path: Path) -> None:
    version = HERE / commit
    run(version / "make_surface.py", tmp_path / "surface.json", directory=tmp_path)  # it opens what the classes open
    assert run(version / "compare_surface.py", version / "surface.json", tmp_path / "surface.json").strip() == "nothing is missed"
