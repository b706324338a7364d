"""Settings for all tests.  Hypothesis tries the same examples in every run; DSDB_EXPLORE=1 makes it search for new ones."""

import fcntl
import gc
import logging
import os
import signal
import socket
import threading
import time
from collections.abc import Generator, Iterator
from pathlib import Path
from typing import Any

import pytest
import trio
from hypothesis import settings
from hypothesis.internal.conjecture import providers

from dsdb.cli.processes import NodeProcess
from dsdb.env import huge_pages
from dsdb.env.poller import install_poller
from tests import forked, kept_databases
from tests.scheduling import PROCESSES, SIMULATORS, SPARE, SPARE_NICENESS, Scheduling

# Without this, the client of S3 would ask a cloud's metadata service for its region and keys.
os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
# Debian's pg_dump and psql are a Perl script that chooses the newest version, and takes longer than they do.
os.environ["PATH"] = os.pathsep.join([*map(str, sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)), os.environ["PATH"]])
# Most objects of a test die before so many are alive.  With 20,000, collections still take a twentieth of the time.
gc.set_threshold(200_000)
# Forked nodes start in a tenth of the time, and those of this process in a quarter.
forked.install()
kept_databases.install()
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    # Shells start background commands with SIGINT ignored, and processes that the tests start would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
# Failures by chance only disturb a busy machine.  DSDB_EXPLORE=1 searches for new examples.
settings.register_profile("repeatable", max_examples=40, deadline=None, derandomize=True, database=None)
settings.register_profile("explore", deadline=None)
settings.load_profile("explore" if os.environ.get("DSDB_EXPLORE") else "repeatable")
if not os.environ.get("DSDB_EXPLORE"):
    # Hypothesis also draws constants from loaded modules.  Then examples would depend on earlier tests, and each
    # worker would first have to parse all of dsdb.
    providers._get_local_constants = providers.Constants

STOP_S = 30.0
"""Time for an embedded node to stop on a busy machine."""
OUTPUT_LINES = 100
"""Lines of each node process in the report of a failed test."""
FIRST = (
    *(PROCESSES, "tests/released/", SIMULATORS, "tests/migrate/", "tests/applications/", "tests/lives/", "tests/differential/"),
    *("tests/test_house.py", "tests/sql/"),
)
"""These tests run first, so that no worker ends long after the others."""

WITH_BARE_ASSERTS = (
    *("cluster.node_probes", "deployment.image_files", "differential.answers", "driver.manual_examples", "env.polled_connection"),
    *("jobs.analyzed_table", "jobs.changefeed_receivers", "jobs.expiring_rows", "jobs.stored_tables", "migrate.moves"),
    *("node.small_clusters", "node.threaded_cluster", "publishing.scene", "rpc.echo_service", "session.direct_scene"),
    *("session.native_client", "sql.execute.index_check", "sql.plan.query_outcomes", "sql.statements.two_sessions"),
    *("storage.columnar.twin_merges", "storage.columnar.version_model", "store.maintenance.damaged_replicas"),
    *("store.range_changes.merge_steps", "store.requests.twin_tables", "store.transactions.block_requests"),
    *("store.transactions.flush_requests", "txn.changed_blocks", "txn.filtered_tables", "txn.three_ranges"),
)
"""Modules that tests share, whose failed assertions pytest shall explain as it does those of a test."""
pytest.register_assert_rewrite(*[f"tests.{name}" for name in WITH_BARE_ASSERTS])


class _Failures(logging.Handler):
    """Collects errors of background tasks.  The node continues after them, so that a test would not notice."""

    def __init__(self) -> None:
        super().__init__(logging.ERROR)
        self.records: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        # The failure of a vital task is critical and stops its node, which a test notices.
        if record.levelno == logging.ERROR:
            self.records.append(logging.Formatter().format(record))


class _NodeOutput:
    """Shows what the node processes of a failed test have printed last.  A client sees only a lost connection if one crashes."""

    def __init__(self) -> None:
        self._outputs: list[list[str]] = []
        launch = NodeProcess.launch

        def record_and_launch(node: NodeProcess) -> None:
            if not any(output is node.lines for output in self._outputs):
                self._outputs.append(node.lines)
            launch(node)

        NodeProcess.launch = record_and_launch  # type: ignore[method-assign]

    def pytest_runtest_logstart(self) -> None:
        self._outputs.clear()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        report = yield
        for number, output in enumerate(self._outputs if report.failed else (), 1):
            if lines := [line for line in output if " INFO " not in line]:
                report.sections.append((f"Output of node process {number}", "".join(lines[-OUTPUT_LINES:])))
        return report


class _HugePages:
    """Moves the heap into huge pages between tests, as a busy node does.  That saves a twentieth of their time."""

    def __init__(self) -> None:
        self._due_s = huge_pages.WORK_S

    def pytest_runtest_logstart(self) -> None:
        if time.process_time() >= self._due_s:
            list(huge_pages.collapse_heap())
            self._due_s = time.process_time() + huge_pages.WORK_S


@pytest.fixture(params=["tasks", "poller"])
def both_loops(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a test twice: in trio's plain event loop, and with the poller that nodes install."""
    run = trio.run

    async def with_poller(main: Any, *arguments: Any) -> Any:
        install_poller()
        return await main(*arguments)

    def run_with_poller(*arguments: Any, **options: Any) -> Any:
        is_simulated = "clock" in options
        return run(*arguments, **options) if is_simulated else run(with_poller, *arguments, **options)

    if request.param == "poller":
        monkeypatch.setattr(trio, "run", run_with_poller)


@pytest.fixture
def closed_port() -> Iterator[str]:
    """Hold an address that refuses connections.  Another worker could take a port that is only free."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


@pytest.fixture(autouse=True)
def background_failures(request: pytest.FixtureRequest) -> Iterator[None]:
    """Fail a test during which a background task of a node in this process failed."""
    failures, log = _Failures(), logging.getLogger("dsdb.tasks")
    log.addHandler(failures)
    yield
    log.removeHandler(failures)
    if request.node.get_closest_marker("plants_failures") is None:
        assert not failures.records, "\n".join(failures.records)


@pytest.fixture(autouse=True, scope="module")
def stop_embedded_nodes() -> Iterator[None]:
    """Stop the embedded nodes that a file leaves to the garbage collector.  The hooks of a later simulation would watch them too."""
    before = set(threading.enumerate())
    yield
    for thread in set(threading.enumerate()) - before:
        if thread.name == "dsdb-node" and (run := getattr(thread, "_target", None)) is not None:
            run.__self__.stop()
            thread.join(STOP_S)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(_NodeOutput())
    if huge_pages.has_huge_pages():
        config.pluginmanager.register(_HugePages())


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Let one worker at a time import a file.  In a fresh clone, all would compile the same modules at the same time."""
    if not isinstance(collector, pytest.Module):
        return (yield)
    with collector.path.open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        return (yield)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if hasattr(config, "workerinput"):
        items.sort(key=lambda item: next((place for place, folder in enumerate(FIRST) if item.nodeid.startswith(folder)), len(FIRST)))


def pytest_collection_finish() -> None:
    """Hide the 600,000 objects of modules and tests from the garbage collector, which needs half a second to visit them."""
    gc.collect()
    gc.freeze()
    # Not earlier, because all workers wait until the last has collected the tests.
    if os.environ.get("PYTEST_XDIST_WORKER") == SPARE:
        os.nice(SPARE_NICENESS)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_make_scheduler(config: pytest.Config, log: Any) -> object:
    config.option.loadscopereorder = False
    return Scheduling(config, log)
