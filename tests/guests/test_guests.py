"""Fixed orders of `python -m tests.guests`, and a check of its comparison."""

import random
import subprocess
import sys
from collections.abc import Iterator
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.util import find_spec
from pathlib import Path

import pytest

import dsdb
from dsdb.cli.processes import NodeProcess
from tests.clients.install import find_compiled_sqlglot
from tests.guests.comparison import LIBRARIES, OF_DSDB, SETTINGS, faults


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    node = NodeProcess(tmp_path_factory.mktemp("guests") / "store").start()
    yield f"dsdb://{node.address}"
    node.terminate()


@pytest.fixture
def compiled() -> Path:
    return find_compiled_sqlglot() or pytest.skip("needs sqlglotc: python -m tests.clients.install")


def test_dsdb_works_after_the_compiled_sqlglot(compiled: Path) -> None:
    program = """import sqlglot, dsdb
print(dsdb.connect(dialect="duckdb").execute("SELECT 7 / 2").fetchall(), sqlglot.parser.__file__.endswith(".py"))"""
    assert subprocess.check_output([sys.executable, "-c", program], cwd=compiled, text=True) == "[(3.5,)] False\n"


def test_only_the_program_loads_the_compiled_modules_of_sqlglot(tmp_path: Path) -> None:
    (package := tmp_path / "sqlglot").mkdir()
    for path in Path(find_spec("sqlglot").origin).parent.iterdir():
        if path.is_dir() or path.suffix == ".py":
            (package / path.name).symlink_to(path)
    (broken := package / f"parser{EXTENSION_SUFFIXES[0]}").write_text("Loading this fails.")
    program = """from dsdb.sqlglot_copy import parse
print(parse("SELECT 1")[0].sql())
try:
    import sqlglot
except ImportError as error:
    print(error.path)"""
    assert subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, text=True) == f"SELECT 1\n{broken}\n"


def test_the_seed_of_the_program_neither_repeats_uuids_nor_is_used_up() -> None:
    rows = []
    with dsdb.connect() as connection:
        for _ in range(2):
            random.seed(1)
            rows += connection.execute("SELECT random(), gen_random_uuid()").fetchall()
            assert random.random() == random.Random(1).random()
    random.seed()
    assert set(rows[0]).isdisjoint(rows[1])


@pytest.mark.long
@pytest.mark.parametrize(
    "steps",
    [
        [[name] for name in (*LIBRARIES, *SETTINGS, *OF_DSDB, *LIBRARIES)],
        [["dsdb_import"], ["dsdb_dialect", "sqlglot"], *[[name] for name in (*OF_DSDB, *LIBRARIES)]],
    ],
    ids=["dsdb last", "dsdb first"],
)
def test_dsdb_and_the_libraries_work_as_they_do_alone(steps: list[list[str]], url: str, compiled: Path) -> None:
    assert faults(steps, url, [compiled]) == []


def test_the_comparison_notices_a_guest_that_patches(tmp_path: Path) -> None:
    (tmp_path / "dsdb").mkdir()
    (tmp_path / "dsdb" / "__init__.py").write_text("import gc, trio; gc.disable(); trio.Event.extra = lambda self: None")
    found = faults([["dsdb_import"]], "", [tmp_path])
    assert [each.split()[0] for each in found] == ["collector", "trio.Event.extra"]
