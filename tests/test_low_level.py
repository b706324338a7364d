"""The switches of the low-level optimisations, and a cluster that runs without all of them."""

import os
import platform
import re
import subprocess
import sys
import threading
import time
from pathlib import Path

import pytest

import dsdb
from bench.optimisations.__main__ import describe, interval_of_median
from bench.optimisations.cases import CASES
from dsdb.low_level import VARIABLE, Optimisation, disabled, is_usable
from dsdb.testing.cluster import Cluster
from tests import forked

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "docs/decisions/low-level.md"
PATIENCE_S = 120
SPY = '''
"""Notes the C functions that a node looks up, and its calls that only the poller and the private way to DuckDB make."""
import os, sys

def note(name):
    frame = sys._getframe(2)
    while frame.f_globals.get("__name__") == "ctypes":
        frame = frame.f_back
    if frame.f_globals.get("__name__", "").startswith("dsdb."):
        with open(os.path.join(os.path.dirname(__file__), "noted"), "a") as file:
            print(name, file=file)

def watch(owner, name):
    original = getattr(owner, name)
    setattr(owner, name, lambda *arguments, **options: note(name) or original(*arguments, **options))

if "start" in sys.orig_argv:
    import duckdb
    sys.addaudithook(lambda event, arguments: event == "ctypes.dlsym" and note(arguments[1]))
    watch(os, "eventfd")
    watch(duckdb.DuckDBPyConnection, "_register_source")
'''
LARGE_QUERY = "SELECT k % 3, count(*), sum(v) FROM t GROUP BY 1 ORDER BY 1"
LONG_COMPUTATION = "SELECT ts_headline(repeat('a b ', 200000), 'b')"
needs_linux = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="other systems lack some of the optimisations")


def test_the_variable_takes_names_or_all_and_warns_of_others(monkeypatch, caplog):
    monkeypatch.setenv(VARIABLE, "Poller, huge_pages,polar")
    assert disabled() == {Optimisation.POLLER, Optimisation.HUGE_PAGES}
    assert "ignored: polar;" in caplog.text
    monkeypatch.setenv(VARIABLE, "all")
    assert disabled() == set(Optimisation)


def test_a_failed_check_warns_and_a_switch_prevents_the_check(monkeypatch, caplog):
    monkeypatch.setenv(VARIABLE, "poller")
    assert not is_usable(Optimisation.POLLER, pytest.fail)
    assert is_usable(Optimisation.THREAD_GATE, lambda: True)
    assert not caplog.messages
    assert not is_usable(Optimisation.THREAD_GATE, lambda: False)
    assert not is_usable(Optimisation.HUGE_PAGES, lambda: os.missing_function)
    first, second = caplog.messages
    assert "thread_gate does not work" in first
    assert "missing_function" in second


def test_the_page_lists_every_switch_and_every_module_with_ctypes():
    page = PAGE.read_text()
    assert re.findall(r"^\| `([a-z_]+)` \|", page, re.MULTILINE) == list(Optimisation)
    sources = {path.resolve() for room in ("dsdb", "sql", "storage") for path in (ROOT / room).rglob("*.py")}
    users = [path for path in sources if re.search(r"^ *(import|from) ctypes\b", path.read_text(), re.MULTILINE)]
    assert users
    assert [path for path in users if f"`{path.relative_to(ROOT).as_posix()}`" not in page] == []


def test_the_benchmark_has_every_switch_and_decides_only_outside_the_noise():
    assert list(CASES) == list(Optimisation)
    assert [interval_of_median(range(1, count + 1)) for count in (1, 6, 20, 100)] == [(1, 1), (1, 6), (6, 15), (40, 61)]
    for least, verdict in ((0.9, "less than a tenth"), (1.05, "inconclusive"), (1.2, "a tenth or more")):
        assert verdict in describe("poller", [(least + number / 100, 1.0) for number in range(10)])


def test_a_driver_without_the_optimisations_defers_no_import_and_leaves_sqlalchemy_its_loop():
    program = """import sys, dsdb, sqlalchemy
from dsdb.large_imports import defer_imports
defer_imports()
import dsdb.sql.types.vector_arrays
dialect = sqlalchemy.create_engine("dsdb://").dialect
print("pyarrow.compute" in sys.modules, "_init_compiled" in vars(dialect.execution_ctx_cls))"""
    for switches, expected in (("", "False True\n"), ("all", "True False\n")):
        assert subprocess.check_output([sys.executable, "-c", program], env=os.environ | {VARIABLE: switches}, text=True) == expected


@pytest.fixture
def noted(tmp_path, monkeypatch):
    """Return a function that tells what SPY has noted in the nodes that start from now on."""
    (folder := tmp_path / "spy").mkdir()
    (folder / "sitecustomize.py").write_text(SPY)
    (folder / "noted").touch()
    monkeypatch.setattr(subprocess, "Popen", forked.Popen.__base__)  # a forked node would have imported dsdb without the switches
    monkeypatch.setenv("PYTHONPATH", str(folder), prepend=os.pathsep)
    return lambda: set((folder / "noted").read_text().split())


def fill_and_query(connection):
    connection.execute("CREATE TABLE t (k int PRIMARY KEY, v int)")
    connection.execute("INSERT INTO t SELECT n, 1 FROM generate_series(1, 30000) AS n")
    connection.execute("BEGIN; UPDATE t SET v = 5 WHERE k = 3; DELETE FROM t WHERE k = 4; COMMIT")
    check_rows(connection)


def check_rows(connection):
    assert connection.execute("SELECT v FROM t WHERE k = 3").fetchall() == [(5,)]
    connection.execute("SET executor = engine")
    assert connection.execute(LARGE_QUERY).fetchall() == [(0, 10_000, 10_004), (1, 9_999, 9_999), (2, 10_000, 10_000)]
    connection.execute("RESET executor")


def cancel_when_it_runs(connection, observer):
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        if observer.execute("SELECT 1 FROM pg_stat_activity WHERE state = 'active' AND query = ?", [LONG_COMPUTATION]).fetchall():
            break
    connection.cancel()


@pytest.mark.long
@needs_linux
def test_a_node_uses_the_optimisations_by_default(tmp_path, monkeypatch, noted):
    monkeypatch.delenv(VARIABLE, raising=False)
    with Cluster(tmp_path, nodes=1, options=["--processes", "1"]) as cluster, dsdb.connect(cluster.dsdb_url, autocommit=True) as connection:
        fill_and_query(connection)
    of_python = {"PyThreadState_EnterTracing", "PyThreadState_SetAsyncExc", "PyObject_GC_UnTrack"}
    assert noted() >= {*of_python, "eventfd", "mallopt", "sync_file_range", "_register_source"}


@pytest.mark.long
@needs_linux
def test_a_cluster_works_without_any_optimisation(tmp_path, monkeypatch, noted):
    monkeypatch.setenv(VARIABLE, "all")
    with Cluster(tmp_path, options=["--processes", "1"]) as cluster:
        url = f"dsdb://{cluster.nodes[0].address}"
        with dsdb.connect(url, autocommit=True) as connection, dsdb.connect(url, autocommit=True) as observer:
            fill_and_query(connection)
            canceller = threading.Thread(target=cancel_when_it_runs, args=(connection, observer))
            canceller.start()
            with pytest.raises(dsdb.Error) as caught:
                connection.execute(LONG_COMPUTATION)
            canceller.join()
            assert caught.value.sqlstate == "57014"
            assert connection.execute("SELECT 1").fetchall() == [(1,)]
        cluster.nodes[0].restart()
        cluster.wait_healthy()
        with dsdb.connect(url, autocommit=True) as connection:
            check_rows(connection)
        for node in cluster.nodes:
            assert f"switches off: {', '.join(sorted(Optimisation))}" in (node.store / "dsdb.log").read_text()
            assert "names no option" not in "".join(node.lines)
    assert noted() == set()
