"""The tests of SQLAlchemy that depend on the database, with its stock dialect for psycopg.

The tests of two-phase commit do not count, because PostgreSQL disables it by default.
"""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.suites.suite import Command, Server, Suite, pytest_arguments

_LEFT_OUT = (
    "test_multiple_host_real_connect",  # connects to the default port
    "ForeignTableReflectionTest",  # makes the server connect to another
)
_MARKS = "backend and not (memory_intensive or timing_intensive or mypy)"
"""SQLAlchemy's own selection.  No part has `test/aaa_profiling`, which measures the client's calls and memory, or `test/typing`."""
_SETUP = (
    "CREATE SCHEMA test_schema",
    "CREATE SCHEMA test_schema_2",
    "CREATE EXTENSION btree_gist",
    "CREATE EXTENSION hstore",
    "ALTER DATABASE test SET default_text_search_config = 'pg_catalog.english'",
)


class SQLAlchemy(Suite):
    name = "sqlalchemy"
    version = "2.1.10"
    packages = ("psycopg[binary]", "greenlet", "pytest", "pytest-timeout")

    def parts(self) -> Mapping[str, Sequence[str]]:
        return {
            "dialect": ["test/dialect/test_suite.py"],
            "postgresql": ["test/dialect/postgresql"],
            "core": ["test/base", "test/engine", "test/sql"],
            "orm": ["test/orm", "test/ext"],
        }

    def prepare(self, server: Server, tests: Sequence[str], report: Path) -> Command:
        server.create_database("test", *_SETUP)
        url = server.url("test").replace("postgresql:", "postgresql+psycopg:")
        arguments = [*pytest_arguments(report, _LEFT_OUT), "--assert=plain", "-m", _MARKS, f"--dburi={url}", *tests]
        return Command(arguments, self.source, server.variables("test"))

    def common_name(self, test: str) -> str:
        return re.sub(r"_postgresql\+psycopg[_\d]*", "", test)  # the name of a class ends in the server's version
