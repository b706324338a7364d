"""The pytest plugin: fixtures for a database and for a cluster.  See docs/guides/pytest.md.

Invariants:
- pytest loads this module wherever dsdb is installed.  Nothing more is imported or started until a test asks for a fixture.
- It also loads in pytest 6, which lacks names such as `pytest.Config`.  So only annotations use them, and these are never evaluated.
- Each pytest process has its own server, so the workers of pytest-xdist share nothing.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib.machinery import ModuleSpec, PathFinder
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from dsdb.testing.cluster import Cluster
    from dsdb.testing.database import Database
    from dsdb.testing.server import Server


class _PlainImports:
    """Imports dsdb's modules as Python does.  pytest would rewrite the asserts of all that a plugin ships, which takes many seconds."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        return PathFinder.find_spec(name, path) if name.startswith("dsdb.") else None


@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    """Take dsdb's modules out of pytest's hands before a conftest.py imports them."""
    finder = _PlainImports()
    sys.meta_path.insert(0, finder)
    early_config.add_cleanup(lambda: sys.meta_path.remove(finder) if finder in sys.meta_path else None)


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declare the options of pytest's configuration file."""
    parser.addini("dsdb_settings", "cluster settings of dsdb's fixtures, one NAME=VALUE a line", type="linelist")
    parser.addini("dsdb_options", "options of `dsdb start` for dsdb's fixtures", type="args")


def _started[T](start: Callable[..., T], config: pytest.Config) -> T:
    """Start a server or a cluster as the configuration file says.  A mistake there fails with a sentence instead of a traceback."""
    import shlex

    from dsdb.errors import DataError, Error, NotSupportedError, ProgrammingError

    settings = {}
    for line in config.getini("dsdb_settings"):
        name, _, value = (part.strip() for part in line.partition("="))
        if not name or not value:
            pytest.fail(f"dsdb_settings has {line!r}, expected NAME=VALUE", pytrace=False)
        settings[name] = value.strip("'")
    try:
        options = config.getini("dsdb_options")
    except (ValueError, pytest.UsageError) as error:  # which one depends on pytest's version
        problem = f"dsdb_options cannot be split into words: {error}"
    else:
        try:
            return start(settings=settings, options=options)
        except RuntimeError as error:
            if not options:
                raise
            # Click prints the usage before its error.
            problem = f"dsdb does not start with dsdb_options = {shlex.join(options)}: {str(error).rpartition('Error: ')[2].strip()}"
        except Error as error:
            if not settings or not (isinstance(error, DataError | NotSupportedError | ProgrammingError) or error.sqlstate == "55P02"):
                raise
            problem = f"dsdb_settings: {error}"
    pytest.fail(problem, pytrace=False)


@pytest.fixture(scope="session")
def dsdb_server(pytestconfig: pytest.Config) -> Iterator[Server]:
    """A dsdb node in memory, shared by the tests of this process."""
    from dsdb.testing.server import Server

    with _started(Server, pytestconfig) as server:
        yield server


@pytest.fixture(scope="session")
def dsdb_template(dsdb_server: Server) -> Database:
    """The database that `dsdb_database` copies, by default an empty one.  Override it to give every test your schema."""
    return dsdb_server.empty_template


@pytest.fixture
def dsdb_database(dsdb_server: Server, dsdb_template: object) -> Iterator[Database]:
    """A new database for this test, empty or a copy of `dsdb_template`.  Its `url` begins with postgresql://."""
    from dsdb.testing.database import Database

    if not isinstance(dsdb_template, Database) or dsdb_template.port != dsdb_server.port:
        pytest.fail(f"dsdb_template must return the result of dsdb_server.create_database(), not {dsdb_template!r:.200}", pytrace=False)
    database = dsdb_server.create_database(template=dsdb_template)
    yield database
    dsdb_server.drop_database(database)


@pytest.fixture
def dsdb_cluster(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A new cluster of three dsdb nodes for this test, which may kill, restart, freeze and isolate them."""
    from dsdb.testing.cluster import Cluster

    with _started(partial(Cluster, tmp_path_factory.mktemp("dsdb")), pytestconfig) as cluster:
        yield cluster
