"""Runs the examples of README.md and docs/: shell commands, SQL and Python, as a user would type them.

Fenced blocks name their language: `sh`, `sql`, `python`, or `text` for syntax and drawings.  README.md and whole pages run
from top to bottom.  Each block of another page runs alone, with a node that has some tables and files.

- `<!-- test: dsdb start --postgres 18 -->` makes a page a whole one, and starts its node.  Such a comment can hide any other command too.
- A Python block that begins with a comment such as `# shop/models.py` is saved as that file.
- `print(…)  # text` must print that text.  In whole pages, a `text` block right after another block has all lines that this prints.
  `…` stands for any text there, or alone for any lines.  A command of dsdb may fail only if that block has `ERROR`.
- `<!-- test: kill 7432 -->` kills that node, once the cluster can do without it.

Not here: commands in LEFT_OUT, `text`, and indented blocks without SQL, which are drawings or start simulators and benchmarks.
"""

import contextlib
import re
import socket
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pandas
import psycopg
import pytest
from psycopg.conninfo import conninfo_to_dict

import dsdb
from dsdb.cli.processes import NodeProcess
from dsdb.driver.connection import Connection
from tests.differential.postgres import NoPostgresError, find_programs, run_postgres
from tests.driver.manual_examples import PATIENCE_S, ROOT, Terminal, blocks
from tests.migrate.databases import LOGICAL

PAGES = (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
NAMES = {page.relative_to(ROOT / "docs").as_posix(): page for page in PAGES[1:]}
WITH_OTHER_SERVERS = ("guides/postgresql.md", "guides/changefeeds.md")
"""Whole pages that have a test of their own."""
WHOLE_PAGES = (
    *("guides/tutorial.md", "guides/regions.md", "guides/analytics.md"),
    *[name for name in NAMES if "<!-- test: dsdb start" in NAMES[name].read_text()],
)
"""Pages whose examples build on each other.  The first three show how they start their nodes."""
RUN_ELSEWHERE = (
    "operations/production.md",
    *("operations/deployment.md", "operations/cores.md", "operations/services.md", "operations/proxies.md"),
    *("guides/pytest.md", "internals/optimiser.md"),
)
"""Pages whose examples `tests/deployment`, `tests/cluster`, `tests/testing` and `tests/sql/plan` run."""
STARTS_PROCESSES = re.compile("create_function|--processes")
"""Blocks that take seconds, and are marked long."""
TABLES = """
    CREATE TABLE accounts (id INT PRIMARY KEY, balance INT);
    CREATE TABLE users (id INT PRIMARY KEY, name TEXT, city TEXT, age INT, email TEXT);
    CREATE TABLE orders (id INT PRIMARY KEY, customer_id INT, placed_at TIMESTAMPTZ, total DECIMAL(10, 2), state TEXT);
    CREATE TABLE events (id INT PRIMARY KEY, created_at TIMESTAMPTZ);
    CREATE TABLE jobs (id INT PRIMARY KEY, state TEXT);
    CREATE TABLE t (id INT PRIMARY KEY, name TEXT);
"""
FILES = {
    "rows.csv": (1, 2),
    "rows.parquet": (5, 6),
    "part-1.parquet": (7, 8),
}
"""Files that the examples read, with the keys of their rows."""


def wait_for_a_past(connection: Connection) -> None:
    """Wait until the database is a second old, because an example copies it as it was then."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            connection.execute("CREATE DATABASE earlier TEMPLATE defaultdb AS OF SYSTEM TIME '-1s'")
            return
        except dsdb.Error as error:
            if error.sqlstate != "3D000" or time.monotonic() > deadline:
                raise
        time.sleep(0.1)


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    options = ("--locality", "region=eu,zone=a,machine=m1", "--python")
    running = NodeProcess(tmp_path_factory.mktemp("examples") / "store", options=options).start()
    try:
        with dsdb.connect(f"dsdb://{running.address}", autocommit=True) as connection:
            connection.execute(TABLES)
            wait_for_a_past(connection)
        yield running
    finally:
        running.terminate()


@pytest.fixture
def terminal(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., Terminal]]:
    monkeypatch.chdir(tmp_path)
    with contextlib.ExitStack() as opened:

        def open_terminal(node: NodeProcess | None = None) -> Terminal:
            return opened.enter_context(contextlib.closing(Terminal(node)))

        yield open_terminal


def test_the_readme_runs_from_top_to_bottom(terminal: Callable[..., Terminal]) -> None:
    reader = terminal()
    reader.read(ROOT / "README.md")
    with dsdb.connect(reader.url) as connection:
        assert connection.execute("SELECT balance FROM accounts ORDER BY id").fetchall() == [(100,), (250.5,)]


@pytest.mark.long
@pytest.mark.parametrize("name", WHOLE_PAGES)
def test_a_page_runs_from_top_to_bottom(name: str, terminal: Callable[..., Terminal]) -> None:
    terminal().read(NAMES[name])


@pytest.mark.long
def test_the_changefeeds_of_the_page_are_accepted(terminal: Callable[..., Terminal]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as receiver:
        reader = terminal()
        reader.ports["8080"] = str(receiver.getsockname()[1])
        reader.run("sh", "dsdb start")
        reader.read(ROOT / "docs/guides/changefeeds.md")


@pytest.mark.long
def test_a_database_comes_from_postgresql_and_goes_back(terminal: Callable[..., Terminal]) -> None:
    try:
        find_programs()
    except NoPostgresError as error:
        pytest.skip(str(error))
    with run_postgres(settings=LOGICAL) as postgres:
        with psycopg.connect(postgres, autocommit=True) as connection:
            connection.execute("CREATE DATABASE shop")
        with psycopg.connect(postgres, dbname="shop") as connection:
            connection.execute(f"{TABLES} INSERT INTO accounts VALUES (1, 100)")
        reader = terminal()
        reader.ports["5432"] = str(conninfo_to_dict(postgres)["port"])
        reader.run("sh", "dsdb start")
        reader.read(ROOT / "docs/guides/postgresql.md")
        for server, database in ((reader.url.replace("dsdb://", "postgresql://root@"), "large_shop"), (postgres, "shop_again")):
            with psycopg.connect(server, dbname=database) as connection:
                assert connection.execute("SELECT * FROM accounts").fetchall() == [(1, 100)]


@pytest.mark.parametrize(("language", "text"), [("python", "print(1 + 1)  # 3\n"), ("sh", "python -c 'print(2)'\n```\n\n```text\n3\n")])
def test_a_wrong_output_on_a_page_is_noticed(language: str, text: str, terminal: Callable[..., Terminal]) -> None:
    Path("page.md").write_text(f"```{language}\n{text}```\n")
    with pytest.raises(AssertionError, match="2"):
        terminal().read(Path("page.md"))


@pytest.mark.parametrize(
    ("language", "text"),
    [
        pytest.param(*block, id=f"{page.name}:{line}", marks=[pytest.mark.long] if STARTS_PROCESSES.search(block[1]) else [])
        for name, page in NAMES.items()
        if name not in (*WHOLE_PAGES, *WITH_OTHER_SERVERS, *RUN_ELSEWHERE)
        for line, *block in blocks(page)
        if block[0] != "text"
    ],
)
def test_examples_of_the_docs_run(language: str, text: str, node: NodeProcess, terminal: Callable[..., Terminal]) -> None:
    for name, keys in FILES.items():
        frame = pandas.DataFrame({"id": keys, "name": ["ada", "grace"]})
        frame.to_csv(name, index=False) if name.endswith("csv") else frame.to_parquet(name)
    terminal(node).run(language, text)
