"""psycopg's tests, and those of its pool.

Its source distribution on PyPI has no tests, so they come from Debian's source package.  That takes `apt-get` and Debian's keyring,
but not root.  The tests of two-phase commit skip themselves, because PostgreSQL disables it by default.
"""

import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from tests.suites.suite import Command, Server, Suite, pytest_arguments

_DEBIAN_SOURCES = "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {mirror} trixie main"
_DEBIAN_VERSION = "3.2.6"
"""The version of the tests.  They run with the nearest release that has a wheel for Python 3.14."""
_LEFT_OUT = (
    # These look up names of hosts.
    *("test_dns", "test_conninfo_attempts", "test_change_password"),
    # These connect to the default socket, or to a fixed port.
    *("test_connectdb_error", "test_ping", "test_connect_bad", "test_pgconn_error", "test_bad_resize"),
    *("test_wait_conn_bad", "test_wait_conn_async_bad"),
)
_MARKS = "not (mypy or timing or refcount or proxy or dns)"
"""Leaves out the tests that run mypy, measure times or the client's memory, open a proxy on all interfaces, or use DNS."""


class Psycopg(Suite):
    name = "psycopg"
    version = "3.2.10"
    packages = (f"psycopg-binary=={version}", "pytest<8.4", "pytest-timeout", "anyio<4.10", "numpy", "tzdata")
    # These start a timer, which kills their program if Python takes over 0.25 s to exit.
    uncounted = tuple(f"tests.{file}.test_eintr[ITIMER_REAL-SIGALRM]" for file in ("test_concurrency", "test_concurrency_async"))

    def parts(self) -> Mapping[str, Sequence[str]]:
        files = sorted(f"tests/{path.name}" for path in self.source.glob("tests/test_*.py"))
        cursors = [name for name in files if name.startswith("tests/test_cursor")]
        others = [name for name in files if name not in cursors]
        return {"types": ["tests/types"], "cursors": cursors, "others": [*others, "tests/pq", "tests/pool"]}

    def prepare(self, server: Server, tests: Sequence[str], report: Path) -> Command:
        server.create_database("psycopg_test")
        variables = {**server.variables("psycopg_test"), "PYTHONPATH": str(self.source / "psycopg_pool")}
        address = f"host=127.0.0.1 port={server.port} user={server.user} dbname=psycopg_test"
        return Command([*pytest_arguments(report, _LEFT_OUT), "-m", _MARKS, f"--test-dsn={address}", *tests], self.source, variables)

    def download(self, folder: Path) -> Path:
        with tempfile.TemporaryDirectory() as state:
            Path(state, "lists").mkdir()
            mirrors = subprocess.check_output(["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"], text=True)
            Path(state, "sources.list").write_text(_DEBIAN_SOURCES.format(mirror=min(mirrors.split())))
            places = {"Etc::SourceList": f"{state}/sources.list", "Etc::SourceParts": "-", "State::Lists": f"{state}/lists", "Cache": state}
            apt = ["apt-get", "-qq", *(f"-oDir::{name}={place}" for name, place in places.items())]
            subprocess.run([*apt, "update"], check=True)
            subprocess.run([*apt, "source", "--tar-only", "psycopg3"], cwd=folder, check=True)
        return folder / f"psycopg3_{_DEBIAN_VERSION}.orig.tar.xz"
