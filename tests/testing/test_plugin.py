"""The pytest plugin in the projects of users: each test runs pytest in a new process, mostly on the examples of the guide."""

import os
import re
import runpy
import signal
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.cluster.cut_cluster import wait_until

ROOT = Path(__file__).parents[2]
EXAMPLES = dict(re.findall(r"```\w+\n# (\S+)\n(.*?)```", (ROOT / "docs/guides/pytest.md").read_text(), re.DOTALL))

UNUSED = """
import sys

def test_nothing_is_loaded():
    assert sorted(name for name in sys.modules if name.startswith("dsdb.testing")) == ["dsdb.testing", "dsdb.testing.plugin"]
    assert not {"trio", "msgspec", "click", "dsdb.driver.connection", "dsdb.sql", "dsdb.cli"} & sys.modules.keys()

def test_asserts_of_dsdb_stay_as_they_are():
    import dsdb.raft
    assert type(dsdb.raft.__loader__).__name__ == "SourceFileLoader"
"""
CONFIGURED = """
def test_settings(dsdb_database):
    with dsdb_database.connect() as connection:
        assert connection.execute("SHOW transaction_isolation").fetchall() == [("read committed",)]
"""
ITEMS = """
import pytest
import sqlalchemy as sa

@pytest.mark.parametrize("name", ["milk", "sugar"])
def test_each_test_begins_with_the_template(engine, name):
    with engine.begin() as connection:
        connection.execute(sa.text("INSERT INTO items (name) VALUES (:name)"), {"name": name})
        assert connection.execute(sa.text("SELECT * FROM items ORDER BY id")).all() == [(1, "tea"), (2, name)]
"""
FIVE_NODES = """
import pytest
from dsdb.testing import Cluster

@pytest.fixture(scope="module")
def five(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("five"), nodes=5) as cluster:
        yield cluster

def test_all_nodes_are_members(five):
    with five.nodes[4].database.connect() as connection:
        assert len(connection.execute("SHOW NODES").fetchall()) == 5
"""
DJANGO_SETTINGS = """
SECRET_KEY = "test"
INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth"]
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "site", "HOST": "127.0.0.1", "PORT": 1}}
"""
DJANGO_TESTS = """
import pytest

@pytest.mark.parametrize("marker", [pytest.param(n, marks=pytest.mark.django_db(transaction=n > 1)) for n in range(4)])
def test_users(marker, django_user_model):
    django_user_model.objects.create(username="ada")
    assert django_user_model.objects.count() == 1
"""
KILLED = """
import os, pathlib, signal

def test_killed(dsdb_server):
    pathlib.Path("port").write_text(str(dsdb_server.port))
    os.kill(os.getpid(), signal.SIGKILL)
"""


def run_pytest(project: Path, files: dict[str, str], *arguments: str, **variables: str) -> "subprocess.CompletedProcess[str]":
    """Run pytest on these files.  It finds the plugin by the entry point of pyproject.toml, as after `pip install`."""
    entry_point = re.search(r'entry-points.pytest11\]\n(\w+) = "(.+)"', (ROOT / "pyproject.toml").read_text())
    assert entry_point is not None
    installed = {
        "installed/dsdb-0.dist-info/METADATA": "Name: dsdb\nVersion: 0\n",
        "installed/dsdb-0.dist-info/entry_points.txt": f"[pytest11]\n{entry_point[1]} = {entry_point[2]}\n",
        "installed/dsdb-0.dist-info/RECORD": "dsdb/__init__.py,,\n",
        # importlib leaves out recorded files that are missing.  The real package comes first on the path.
        "installed/dsdb/__init__.py": "",
    }
    path = f"{ROOT}{os.pathsep}{project / 'installed'}"
    return _run(project, installed | files, *arguments, PYTHONPATH=path, **variables)


def run_forked(project: Path, files: dict[str, str], *arguments: str) -> "subprocess.CompletedProcess[str]":
    """Run pytest with only this plugin.  Without a PYTHONPATH of its own it is forked, as are its nodes (`tests.forked`)."""
    return _run(project, files, "-p", "dsdb.testing.plugin", *arguments, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")


def _run(project: Path, files: dict[str, str], *arguments: str, **variables: str) -> "subprocess.CompletedProcess[str]":
    for name, text in {"pytest.ini": "", **files}.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(text)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")} | variables
    command = [sys.executable, "-m", "pytest", "-q", "-W", "error", "-p", "no:hypothesispytest", "-p", "no:anyio", *arguments]
    return subprocess.run(command, cwd=project, env=environment, capture_output=True, text=True, timeout=600)


def examples(*names: str) -> dict[str, str]:
    return {name: EXAMPLES[name] for name in names}


def check_passed(done: "subprocess.CompletedProcess[str]", count: int) -> None:
    assert (done.returncode, f"{count} passed" in done.stdout) == (0, True), done.stdout + done.stderr


def test_the_plugin_changes_nothing_until_it_is_used(tmp_path: Path) -> None:
    check_passed(run_pytest(tmp_path, {"test_unused.py": UNUSED}), 2)


def test_the_plugin_needs_only_names_that_pytest_6_has(monkeypatch: pytest.MonkeyPatch) -> None:
    old = SimpleNamespace(**{name: getattr(pytest, name) for name in ("fixture", "hookimpl", "fail", "UsageError")})
    monkeypatch.setitem(sys.modules, "pytest", old)
    assert "dsdb_database" in runpy.run_path(str(ROOT / "dsdb/testing/plugin.py"))


@pytest.mark.long
@pytest.mark.parametrize("arguments", [(), ("-n", "2")], ids=["alone", "xdist"])
def test_the_examples_with_databases(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    files = examples("pytest.ini", "test_orders.py", "shop/conftest.py") | {"shop/test_items.py": ITEMS, "test_settings.py": CONFIGURED}
    # Neither a module of the project nor the variables for another cluster may reach the node.
    files["trio.py"] = "raise ImportError('of the project')"
    variables = {"DSDB_CERTS_DIR": str(tmp_path / "missing"), "DSDB_LOCALITY": "wrong"}
    check_passed(run_pytest(tmp_path, files, *arguments, **variables), 4)


@pytest.mark.long
def test_the_examples_with_clusters(tmp_path: Path) -> None:
    check_passed(run_forked(tmp_path, examples("test_failover.py") | {"test_five_nodes.py": FIVE_NODES}), 2)


@pytest.mark.long
def test_the_example_with_django(tmp_path: Path) -> None:
    pytest.importorskip("pytest_django")
    files = examples("site/conftest.py") | {"site/test_users.py": DJANGO_TESTS, "site_settings.py": DJANGO_SETTINGS}
    check_passed(run_pytest(tmp_path, files, "--ds", "site_settings"), 4)


@pytest.mark.long
@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("dsdb_settings=isolation_mode", "dsdb_settings has 'isolation_mode', expected NAME=VALUE"),
        ("dsdb_settings=isolation_mode = postgresql", 'dsdb_settings: invalid value for cluster setting "isolation_mode"'),
        ("dsdb_options=--no-such-option", "dsdb_options = --no-such-option: No such option"),
        ("dsdb_options=--locality 'a", "dsdb_options cannot be split into words"),
        ("dsdb_options=--query-memory 256MB", "'256MB' is not a whole number of MiB"),
    ],
)
def test_a_wrong_configuration_is_explained(tmp_path: Path, option: str, message: str) -> None:
    done = run_forked(tmp_path, examples("test_orders.py"), "-o", option)
    check_explained(done, message)


def check_explained(done: "subprocess.CompletedProcess[str]", message: str) -> None:
    assert (done.returncode, message in done.stdout, "plugin.py" in done.stdout) == (1, True, False), done.stdout


@pytest.mark.long
@pytest.mark.parametrize(("result", "shown"), [("None", "None"), ("template.url", "'postgresql://")])
def test_a_template_that_is_no_database_is_explained(tmp_path: Path, result: str, shown: str) -> None:
    files = examples("shop/conftest.py") | {"shop/test_items.py": ITEMS}
    files["shop/conftest.py"] = files["shop/conftest.py"].replace("return template", f"return {result}")
    check_explained(run_forked(tmp_path, files), f"dsdb_template must return the result of dsdb_server.create_database(), not {shown}")


@pytest.mark.long
def test_the_server_ends_when_pytest_is_killed(tmp_path: Path) -> None:
    assert run_pytest(tmp_path, {"test_killed.py": KILLED}).returncode == -signal.SIGKILL

    def is_closed() -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int((tmp_path / "port").read_text()))) != 0

    wait_until(is_closed)
