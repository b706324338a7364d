"""asyncpg's tests.  Given a running server, it skips those that must configure one: authentication, TLS and standbys."""

from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.suites.suite import Command, Server, Suite, pytest_arguments

_LEFT_OUT = (
    "test__sourcecode.py",  # runs mypy and flake8
    "TestConnectionAttributes",  # starts its own PostgreSQL, and looks up an unknown host
    "TestGssAuthentication",  # starts its own PostgreSQL and Kerberos
    "test_connection_implicit_host",  # tries the default sockets
)
_LAST = (
    "tests/test_execute.py::TestExecuteScript::test_execute_script_check_transactionality",
    "tests/test_execute.py::TestExecuteMany::test_executemany_client_failure_in_transaction",
)
"""When these fail, they leave tables behind that later tests would create."""


class Asyncpg(Suite):
    name = "asyncpg"
    version = "0.32.0"
    packages = ("pytest", "pytest-timeout", "distro", "uvloop")
    # Closing its pool cancels the task that opens a spare connection.  If that task is within asyncio's `create_connection`, asyncpg
    # leaves an exception unretrieved, and the test fails.  That happens before the server gets a byte, and with PostgreSQL too.
    uncounted = ("tests.test_pool.TestPool.test_pool_config_persistence",)

    def parts(self) -> Mapping[str, Sequence[str]]:
        return {"main": ["tests", *(f"--deselect={test}" for test in _LAST)], "last": _LAST}

    def prepare(self, server: Server, tests: Sequence[str], report: Path) -> Command:
        return Command([*pytest_arguments(report, _LEFT_OUT), *tests], self.source, server.variables())
