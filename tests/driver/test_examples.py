"""Runs the examples of README.md and docs/: shell commands, SQL and Python, as a user would type them.

Fenced blocks name their language: `sh`, `sql`, `python`, or `text` for syntax and drawings.  README.md and the pages in
WHOLE_PAGES run from top to bottom.  Each block of another page runs alone, with a node that has some tables and files.

- A Python block that begins with a comment such as `# shop/models.py` is saved as that file.
- `print(…)  # text` must print that text.  In whole pages, a `text` block right after another block has all lines that this prints.
  `…` stands for any text there, or alone for any lines.
- `<!-- test: kill 7432 -->` kills that node, once the cluster can do without it.

Not here: commands in LEFT_OUT, `text`, and indented blocks without SQL, which are drawings or start simulators and benchmarks.
"""

import contextlib
import io
import os
import re
import shlex
import socket
import string
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import pandas
import psycopg
import pytest
from click.testing import CliRunner
from psycopg.conninfo import conninfo_to_dict

import dsdb
from dsdb.cli.main import main
from dsdb.cli.processes import LAUNCHER, NodeProcess
from dsdb.driver.connection import Connection
from tests.differential.postgres import NoPostgresError, find_programs, run_postgres
from tests.migrate.databases import LOGICAL

ROOT = Path(__file__).parents[2]
PAGES = (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
WHOLE_PAGES = (
    *("guides/tutorial.md", "guides/postgresql.md", "guides/python.md", "guides/changefeeds.md", "guides/large-results.md"),
    *("guides/django.md", "guides/sqlalchemy.md", "guides/data-frames.md", "guides/notebook.md", "guides/regions.md"),
)
"""Pages whose examples build on each other."""
RUN_ELSEWHERE = (
    *("operations/deployment.md", "operations/cores.md", "operations/services.md", "operations/proxies.md"),
    *("guides/pytest.md", "internals/optimiser.md"),
)
"""Pages whose examples `tests/deployment`, `tests/cluster`, `tests/testing` and `tests/sql/plan` run."""
PROGRAMS = ("python", "psql", "pg_dump", "pg_dumpall", "pg_restore")
"""Commands that a shell runs."""
STARTS_PROCESSES = re.compile("create_function|--processes")
"""Blocks that take seconds, and are marked long."""
PATIENCE_S = 300
LEFT_OUT = {
    "make ": "the tests themselves, and the demo, which takes most of a minute",
    "pip install .": "needs the network; `make` has installed what runs here",
    "dsdb node drain": "needs several nodes: `tests/cluster/test_operator_commands.py`",
    "dsdb node recommission": "the same",
    "dsdb node decommission": "the same",
    "openssl ": "makes a file for browsers, or a key",
    "dsdb start --store n1 --key-file": "needs a file system that encrypts: `tests/cluster/test_encrypted_stores.py`",
    "dsdb node rotate-key": "the same",
    "curl ": "needs a node with certificates: `tests/cluster/test_log_ins.py`",
    "dsdb node upgrade-check": "needs several nodes: `tests/cli/test_cluster_commands.py`",
    "dsdb debug salvage": "needs a damaged store: `tests/cli/test_salvage.py`",
    "dsdb debug recover": "needs nodes that are lost: `tests/cluster/test_recover.py`",
}
"""Beginnings of commands that do not run here, with reasons."""
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```|((?:^ {4}[^\n]*\n)+)|^<!-- test: kill (\d+) -->", re.DOTALL | re.MULTILINE)
FILE_NAME = re.compile(r"# ([\w/]+\.py)\n")
PRINTED = re.compile(r"^ *print\(.*\)  # (.*)", re.MULTILINE)
STATEMENT = re.compile(r"\s*(SELECT|INSERT|UPDATE|DELETE|EXPLAIN|ANALYZE|SHOW|ALTER|CREATE|WITH|BEGIN|SET) ")
HOSTS = {"n1.example.com": "127.0.0.1", "10.0.0.1": "127.0.0.1", "0.0.0.0:": "127.0.0.1:"}
"""Hosts of the examples, each replaced by an address of this machine."""
OBJECT_STORE = re.compile(r"(?:s3|gs)://(?=\w)|/tmp/(?=dsdb-)")
"""URLs and absolute paths of the examples become directories of the test, so that no example reaches anything else."""
PORT = re.compile(r"\b(?:743\d|5432|8080)\b")
"""Ports of nodes, of PostgreSQL and of the receiver of a changefeed.  One without a server of the test fails its example."""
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


class Terminal:
    """Runs blocks in one directory, with nodes in place of those that the examples name by their ports."""

    launcher: Sequence[str] = LAUNCHER
    programs = Path(sys.executable).parent
    """The folder of the `python` that shell commands run."""

    def __init__(self, node: NodeProcess | None = None) -> None:
        self._nodes: dict[str, NodeProcess] = {} if node is None else {"7432": node}
        self._started: list[NodeProcess] = []
        self._variables: dict[str, str] = {}
        self.ports: dict[str, str] = {}
        """The real ports of servers other than nodes."""
        self.names: dict[str, object] = {"__name__": "example"}
        """Python's global variables, kept between blocks."""
        self.output = io.StringIO()
        """All that the last block has printed."""

    def run(self, language: str, text: str) -> None:
        """Run a block."""
        for host, here in HOSTS.items():
            text = text.replace(host, here)
        text = OBJECT_STORE.sub(f"{Path.cwd()}/", text)
        self.output = io.StringIO()
        if language == "sh":
            for line in text.splitlines():
                self._line(line)
        elif language == "sql":
            self._client("sql", self.url, text=self._reachable(text))
        elif language == "python":
            self._python(self._reachable(text))
        elif language == "kill":
            self._kill(text)

    def read(self, page: Path) -> None:
        """Run a page from top to bottom, and compare the outputs that it shows."""
        end = 0
        for line, language, text in blocks(page):
            if language != "text":
                self.run(language, text)
            elif line == end + 2:
                printed = "".join(f"{one.rstrip()}\n" for one in self.output.getvalue().rstrip().splitlines())
                shown = ["(?:.*\n)*" if one == "…" else re.escape(one).replace("…", ".*") + "\n" for one in text.splitlines()]
                assert re.fullmatch("".join(shown), printed), f"{page.name}:{line}: {printed}"
            end = line + text.count("\n") + 1

    @property
    def url(self) -> str:
        """Return the URL for commands that name no node."""
        return f"dsdb://{self._nodes['7432'].address}/defaultdb"

    def call(self, words: Sequence[str], text: str | None = None) -> tuple[int, str]:
        """Run `dsdb` with an input, and return its exit code and output."""
        result = CliRunner().invoke(main, words, input=text, env={"DSDB_CERTS_DIR": None})
        return result.exit_code, result.output

    def close(self) -> None:
        """Stop the nodes that the blocks have started."""
        for node in reversed(self._started):
            node.kill()

    def _reachable(self, text: str) -> str:
        ports = self.ports | {port: node.address.rpartition(":")[2] for port, node in self._nodes.items()}
        return PORT.sub(lambda found: ports[found[0]], text)

    def _python(self, text: str) -> None:
        if named := FILE_NAME.match(text):
            Path(named[1]).parent.mkdir(parents=True, exist_ok=True)
            Path(named[1]).write_text(text)
            return
        # `create_function` reads the source of a function from its file.
        source = Path("example.py").resolve()
        source.write_text(text)
        with contextlib.redirect_stdout(self.output):
            exec(compile(text, source, "exec"), self.names)
        if shown := PRINTED.findall(text):
            assert self.output.getvalue().splitlines() == shown

    def _line(self, line: str) -> None:
        words = shlex.split(line, comments=True)
        if words[:1] == ["export"]:
            self._variables |= dict(self._reachable(word).split("=", 1) for word in words[1:])
        elif words and words[0] in PROGRAMS:
            folders = [self.programs, *([] if words[0] == "python" else [find_programs()]), os.environ["PATH"]]
            environment = {**os.environ, **self._variables, "PATH": os.pathsep.join(map(str, folders))}
            command = ["bash", "-o", "pipefail", "-c", self._reachable(line)]
            done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
            assert done.returncode == 0, f"{line}: {done.stdout}{done.stderr}"
            self.output.write(done.stdout + done.stderr)
        else:
            self._command([string.Template(word).safe_substitute(self._variables) for word in words])

    def _kill(self, port: str) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while (result := self.call(["node", "upgrade-check", "--url", self.url]))[0]:
            assert time.monotonic() < deadline, result[1]
            time.sleep(0.5)
        self._nodes[port].kill()

    def _command(self, words: list[str]) -> None:
        if not words or any(" ".join(words).startswith(left_out) for left_out in LEFT_OUT):
            return
        assert words[0] == "dsdb", f"{words} is neither run nor left out"
        if words[1] == "start":
            self._start(dict(zip(words[2::2], words[3::2], strict=True)))
        else:
            if words[1] == "sql" and "dsdb://" not in " ".join(words):
                words = [*words[:2], self.url, *words[2:]]
            takes_url = words[1] in ("import", "export", "dump", "node", "range") and "--url" not in words
            self._client(*map(self._reachable, words[1:]), *(("--url", self.url) if takes_url else ()))

    def _client(self, *words: str, text: str | None = None) -> None:
        code, output = self.call(words, text)
        assert code == 0, f"{words}: {output}"
        self.output.write(output)

    def _start(self, options: dict[str, str]) -> None:
        """Start a node on free ports."""
        port = options.pop("--listen", "127.0.0.1:7432").rpartition(":")[2]
        if port in self._nodes and not self._nodes[port].is_running:
            self._nodes[port].start()
            return
        for address in ("--http", "--advertise"):
            options.pop(address, None)
        join = [self._reachable(options.pop("--join"))] if "--join" in options else []
        store = Path(options.pop("--store", "dsdb-data"))
        words = [word for option in options.items() for word in option]
        node = NodeProcess(store, join=join, http=True, launcher=self.launcher, options=words)
        self._started.append(node)
        self._nodes[port] = node.start()


def blocks(page: Path) -> Iterator[tuple[int, str, str]]:
    """Yield the examples of a page: line, language and text."""
    text = page.read_text()
    for found in BLOCK.finditer(text):
        line = text.count("\n", 0, found.start()) + 1
        if found[4] is not None:
            yield line, "kill", found[4]
        elif found[3] is None:
            assert found[1] in ("sh", "sql", "python", "text"), f"{page}:{line}: say what the block is"
            yield line, found[1], found[2]
        elif STATEMENT.match(found[3]):
            yield line, "sql", found[3]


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
@pytest.mark.parametrize("name", [name for name in WHOLE_PAGES if name not in ("guides/postgresql.md", "guides/changefeeds.md")])
def test_a_page_runs_from_top_to_bottom(name: str, terminal: Callable[..., Terminal]) -> None:
    reader = terminal()
    if name not in ("guides/tutorial.md", "guides/regions.md"):
        reader.run("sh", "dsdb start")
    reader.read(ROOT / "docs" / name)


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
        for page in PAGES[1:]
        if page.relative_to(ROOT / "docs").as_posix() not in (*WHOLE_PAGES, *RUN_ELSEWHERE)
        for line, *block in blocks(page)
        if block[0] != "text"
    ],
)
def test_examples_of_the_docs_run(language: str, text: str, node: NodeProcess, terminal: Callable[..., Terminal]) -> None:
    for name, keys in FILES.items():
        frame = pandas.DataFrame({"id": keys, "name": ["ada", "grace"]})
        frame.to_csv(name, index=False) if name.endswith("csv") else frame.to_parquet(name)
    terminal(node).run(language, text)
