"""What the runner knows of another project's test suite, and how it installs one.

The tests come from the project's source distribution, into `build/suites`.  They are never changed, and never enter the repository.
"""

import abc
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import psycopg

RESULTS = Path(__file__).resolve().parents[2] / "build" / "suites"
TEST_S = 60
"""Time after which pytest ends a test as hung."""


class Server(NamedTuple):
    """A server at 127.0.0.1, whose superuser needs no password.  pid: the process that serves sessions, itself or by its children."""

    name: str
    port: int
    user: str
    pid: int

    def url(self, database: str = "postgres") -> str:
        return f"postgresql://{self.user}@127.0.0.1:{self.port}/{database}"

    def variables(self, database: str = "postgres") -> dict[str, str]:
        """Return the environment variables that make a database the default of drivers."""
        return {"PGHOST": "127.0.0.1", "PGPORT": str(self.port), "PGUSER": self.user, "PGDATABASE": database}

    def create_database(self, name: str, *statements: str) -> None:
        """Create a database anew, and run statements in it."""
        with psycopg.connect(self.url(), autocommit=True) as connection:
            connection.execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)")
            connection.execute(f"CREATE DATABASE {name}")
        with psycopg.connect(self.url(name), autocommit=True) as connection:
            for statement in statements:
                connection.execute(statement)


class Command(NamedTuple):
    """How to run tests: the arguments of the suite's Python, its working directory, and further environment variables."""

    arguments: Sequence[str]
    folder: Path
    variables: Mapping[str, str]


class Suite(abc.ABC):
    """The tests of one version of a project."""

    name: str
    """Of its distribution on PyPI, in lower case."""
    version: str
    packages: Sequence[str]
    """What its tests need besides the project."""
    uncounted: Sequence[str] = ()
    """Tests that fail by chance, whichever the database is."""

    @property
    def folder(self) -> Path:
        return RESULTS / f"{self.name}-{self.version}"

    @property
    def source(self) -> Path:
        return self.folder / "source"

    @property
    def python(self) -> Path:
        return self.folder / "environment" / "bin" / "python"

    @abc.abstractmethod
    def parts(self) -> Mapping[str, Sequence[str]]:
        """Return the tests by the name of their part.  Each part runs in a process of its own, and takes a few minutes."""

    @abc.abstractmethod
    def prepare(self, server: Server, tests: Sequence[str], report: Path) -> Command:
        """Create what the tests expect on a server.  Return the command that runs them, and writes `report` as JUnit XML."""

    def common_name(self, test: str) -> str:
        """Return the name that a test of a report has on both servers."""
        return test

    def install(self) -> None:
        """Install the project and its tests.  Raises CalledProcessError."""
        requirement, uv = f"{self.name}=={self.version}", [sys.executable, "-m", "uv", "--quiet"]
        if not self.python.exists():
            subprocess.run([*uv, "venv", "--python", sys.executable, self.python.parents[1]], check=True)
        subprocess.run([*uv, "pip", "install", "--python", self.python, requirement, *self.packages], check=True)
        if self.source.exists():
            return
        with tempfile.TemporaryDirectory(dir=self.folder) as folder:
            with tarfile.open(self.download(Path(folder))) as archive:
                archive.extractall(folder)
            next(path for path in Path(folder).iterdir() if path.is_dir()).rename(self.source)

    def download(self, folder: Path) -> Path:
        """Download the archive that has the tests into a folder, and return its path.  Raises CalledProcessError."""
        options = ["--quiet", "--no-deps", "--no-binary", self.name, "--dest", folder]
        subprocess.run([sys.executable, "-m", "pip", "download", *options, f"{self.name}=={self.version}"], check=True)
        return next(folder.glob("*.tar.gz"))


def pytest_arguments(report: Path, left_out: Sequence[str]) -> list[str]:
    """Return the arguments that make Python run pytest, without the tests whose file, class or name contains a word of `left_out`.

    The sources stay off the module path, so that the tests import the installed project with its compiled modules.
    """
    options = ["--tb=short", "--maxfail=0", "--cache-clear", f"--timeout={TEST_S}", f"--junitxml={report}"]
    return ["-s", "-P", "-m", "pytest", *options, "-k", f"not ({' or '.join(left_out)})"]
