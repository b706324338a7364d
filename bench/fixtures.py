"""`python -m bench.fixtures`: the time that the pytest plugin's fixtures add to a test, as a real run of pytest reports it.

A test's time is its setup, a connection by psycopg with one query, and its teardown.  The first one also starts the server.
"""

import compileall
import json
import os
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

import click

from bench.clones import schema_of
from bench.table import ROOT, keep

TESTS = 50
TABLES = 20
CONFTEST = """
import collections, json, pathlib
seconds = collections.Counter()

def pytest_runtest_logreport(report):
    seconds[report.nodeid] += report.duration

def pytest_sessionfinish():
    pathlib.Path("seconds.json").write_text(json.dumps(seconds))
"""
PROGRAM = """
import psycopg, pytest

def ask(url, statement="SELECT 1"):
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(statement)

@pytest.mark.parametrize("turn", range({tests} + 1))
def test_empty(dsdb_database, turn):
    ask(dsdb_database.url)

class TestTemplate:
    @pytest.fixture(scope="class")
    @staticmethod
    def dsdb_template(dsdb_server):
        template = dsdb_server.create_database()
        ask(template.url, {schema!r})
        return template

    @pytest.mark.parametrize("turn", range({tests} // 5 + 1))
    def test_copy(self, dsdb_database, turn):
        ask(dsdb_database.url, "SELECT * FROM t0")

def test_cluster(dsdb_cluster):
    ask(dsdb_cluster.url)
"""


def measure(tests: int) -> dict[str, float]:
    """Run pytest.  Return the seconds of each test, in their order."""
    with tempfile.TemporaryDirectory(prefix="dsdb-bench-") as name:
        project = Path(name)
        (project / "conftest.py").write_text(CONFTEST)
        (project / "test_fixtures.py").write_text(PROGRAM.format(tests=tests, schema=schema_of(TABLES)))
        environment = {**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONPATH": str(ROOT)}
        command = [sys.executable, "-m", "pytest", "-q", "-p", "dsdb.testing.plugin", "--basetemp", str(project / "stores")]
        done = subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True)
        if done.returncode:
            raise click.ClickException(done.stdout + done.stderr)
        return dict(json.loads((project / "seconds.json").read_text()))


@click.command()
@click.option("--tests", type=click.IntRange(min=5), default=TESTS, show_default=True, help="Tests with an empty database.")
def main(tests: int) -> None:
    """Time the fixtures."""
    compileall.compile_dir(ROOT / "dsdb", quiet=1)  # as pip does; a checkout may have no bytecode
    seconds = measure(tests)
    (first, *empty), (_, *copies), (cluster,) = (
        [took for test, took in seconds.items() if f"::test_{kind}" in test] for kind in ("empty", "copy", "cluster")
    )
    figures = {
        "pytest, the first database": (f"{first:.2f} s", "goal 2 s"),
        "pytest, an empty database": (f"{statistics.median(empty) * 1e3:.0f} ms, at most {max(empty) * 1e3:.0f} ms", "goal 100 ms"),
        f"pytest, a copy of {TABLES} tables": (f"{statistics.median(copies) * 1e3:.0f} ms", ""),
        "pytest, a cluster of three": (f"{cluster:.1f} s", ""),
    }
    for name, (value, goal) in figures.items():
        click.echo(f"{name}: {value}" + (f" ({goal})" if goal else ""))
        if tests == TESTS:
            keep(name, value, goal)


if __name__ == "__main__":
    main()
