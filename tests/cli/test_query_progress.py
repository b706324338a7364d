"""A running query tells its progress in `system.sessions`, and the shell shows that on a terminal."""

import contextlib
import io
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

import dsdb
from dsdb.cli.shell import query_progress
from dsdb.cli.shell.runner import Shell
from dsdb.driver.target import parse_target
from dsdb.flow.local_scan import LocalReader
from tests.cluster.cut_cluster import wait_until

ENDLESS = "WITH RECURSIVE n(i) AS (SELECT count(*) FROM t UNION ALL SELECT i % 1000 + 1 FROM n) SELECT count(*) FROM n"
"""Its scan finishes, and its recursion does not."""
ERASED = "\r\x1b[K"


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with dsdb.connect(path := str(tmp_path_factory.mktemp("progress")), autocommit=True) as connection:
        connection.execute("CREATE TABLE t AS SELECT n AS id FROM generate_series(1, 2500) AS n")
        yield path


@contextlib.contextmanager
def running(store: str, err: io.StringIO, *statements: str) -> Iterator[Shell]:
    """Run some statements in a shell.  The last one runs until the context ends."""
    with (
        contextlib.closing(Shell(parse_target(store), output_format="csv", out=io.StringIO(), err=err)) as shell,
        ThreadPoolExecutor(1) as pool,
    ):
        assert all(map(shell.run, ("SET executor = engine", *statements[:-1])))
        ended = pool.submit(shell.run, statements[-1])
        try:
            yield shell
        finally:
            wait_until(lambda: shell.connection.cancel() or ended.done())


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(query_progress, "QUIET_S", 0.05)
    monkeypatch.setattr(query_progress, "ASK_S", 0.05)


@pytest.mark.parametrize(
    ("distribute", "is_local", "shown"),
    [("never", True, "1 of 2 stages"), ("never", False, "1 of 2 stages, 1 of 1 tasks"), ("always", True, "2 of 4 stages, 2 of 3 tasks")],
)
def test_a_long_query_shows_its_progress_until_it_ends(
    store: str, monkeypatch: pytest.MonkeyPatch, distribute: str, is_local: bool, shown: str
) -> None:
    async def has(*_: object) -> bool:
        return is_local

    monkeypatch.setattr(LocalReader, "has", has)
    with running(store, terminal := Terminal(), f"SET distribute = {distribute}", ENDLESS):
        wait_until(lambda: f" s: {shown}, 2,500 rows read" in terminal.getvalue())
    assert terminal.getvalue().rpartition(ERASED)[2].startswith("ERROR")


def test_others_can_ask_for_it_and_a_pipe_gets_nothing(store: str) -> None:
    with running(store, pipe := io.StringIO(), ENDLESS) as shell, dsdb.connect(store, autocommit=True) as other:
        asked = "SELECT stages, stages_done, rows_read FROM system.sessions WHERE session_id = ?"
        wait_until(lambda: other.execute(asked, [shell.connection.session_id]).fetchall() == [(2, 1, 2500)])
        other.execute("CREATE USER stranger; SET ROLE stranger")
        assert other.execute(asked, [shell.connection.session_id]).fetchall() == [(None, None, None)]
    assert pipe.getvalue().startswith("ERROR")


def test_a_node_without_the_columns_is_asked_once(store: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(query_progress, "_PROGRESS", "SELECT unknown FROM system.sessions WHERE node_id = $1 AND session_id = $2")
    with running(store, terminal := Terminal(), ENDLESS) as shell:
        wait_until(lambda: shell._progress._old_versions == {shell.connection.server_version})
    assert terminal.getvalue().startswith("ERROR")
