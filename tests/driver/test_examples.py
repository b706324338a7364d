"""Runs the examples of README.md and docs/: shell commands, SQL and Python, as a user would type them.

Fenced blocks name their language: `sh`, `sql`, `python`, or `text` for syntax and drawings.  README.md runs from top to bottom.  Each
of docs/ runs alone, with a node that has some tables and files.

Not here: commands in LEFT_OUT, `text`, and indented blocks without SQL, which are drawings or start simulators and benchmarks.
"""

import contextlib
import re
import shlex
from collections.abc import Callable, Iterator
from pathlib import Path

import pandas
import pytest
from click.testing import CliRunner

import dsdb
from dsdb.cli.main import main
from dsdb.cli.processes import NodeProcess

ROOT = Path(__file__).parents[2]
PAGES = (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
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
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```|((?:^ {4}.*\n)+)", re.DOTALL | re.MULTILINE)
STATEMENT = re.compile(r"\s*(SELECT|INSERT|UPDATE|DELETE|EXPLAIN|ANALYZE|SHOW|ALTER|CREATE|WITH|BEGIN|SET) ")
HOSTS = {"n1.example.com": "127.0.0.1", "10.0.0.1": "127.0.0.1", "0.0.0.0:": "127.0.0.1:"}
"""Hosts of the examples, each replaced by an address of this machine."""
OBJECT_STORE = re.compile(r"(?:s3|gs)://(?=\w)")
"""URLs of the examples become directories, so that no example reaches another machine."""
ADDRESS = re.compile(r"127\.0\.0\.1:(743\d)")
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
    "more.csv": (3, 4),
    "changed.csv": (1, 3),
    "rows.parquet": (5, 6),
    "part-1.parquet": (7, 8),
    "new-1.parquet": (9, 10),
}
"""Files that the examples read, with the keys of their rows."""


class Terminal:
    """Runs blocks in one directory, with nodes in place of those that the examples name by their ports."""

    def __init__(self, node: NodeProcess | None = None) -> None:
        self._nodes: dict[str, NodeProcess] = {} if node is None else {"7432": node}
        self._started: list[NodeProcess] = []
        self.names: dict[str, object] = {}
        """Python's global variables, kept between blocks."""

    def run(self, language: str, text: str) -> None:
        """Run a block."""
        for host, here in HOSTS.items():
            text = text.replace(host, here)
        text = OBJECT_STORE.sub(f"{Path.cwd()}/", text)
        if language == "sh":
            for words in [shlex.split(line, comments=True) for line in text.splitlines()]:
                self._command(words)
        elif language == "sql":
            self._client("sql", self.url, text=text)
        elif language == "python":
            exec(self._reachable(text), self.names)

    @property
    def url(self) -> str:
        """Return the URL for commands that name no node."""
        return f"dsdb://{self._nodes['7432'].address}/defaultdb"

    def close(self) -> None:
        """Stop the nodes that the blocks have started."""
        for node in reversed(self._started):
            node.kill()

    def _reachable(self, text: str) -> str:
        return ADDRESS.sub(lambda found: self._nodes[found[1]].address, text)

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
        result = CliRunner().invoke(main, words, input=text, env={"DSDB_CERTS_DIR": None})
        assert result.exit_code == 0, f"{words}: {result.output}"

    def _start(self, options: dict[str, str]) -> None:
        """Start a node on free ports."""
        port = options.pop("--listen", "127.0.0.1:7432").rpartition(":")[2]
        for address in ("--http", "--advertise"):
            options.pop(address, None)
        join = [self._reachable(options.pop("--join"))] if "--join" in options else []
        store = Path(options.pop("--store", "dsdb-data"))
        node = NodeProcess(store, join=join, http=True, options=[word for option in options.items() for word in option])
        self._started.append(node)
        self._nodes[port] = node.start()


def blocks(page: Path) -> Iterator[tuple[int, str, str]]:
    """Yield the examples of a page: line, language and text."""
    text = page.read_text()
    for found in BLOCK.finditer(text):
        line = text.count("\n", 0, found.start()) + 1
        if found[3] is None:
            assert found[1] in ("sh", "sql", "python", "text"), f"{page}:{line}: say what the block is"
            yield line, found[1], found[2]
        elif STATEMENT.match(found[3]):
            yield line, "sql", found[3]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[NodeProcess]:
    running = NodeProcess(tmp_path_factory.mktemp("examples") / "store", options=("--locality", "region=eu,zone=a,machine=m1")).start()
    try:
        with dsdb.connect(f"dsdb://{running.address}", autocommit=True) as connection:
            connection.execute(TABLES)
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
    for _, language, text in blocks(ROOT / "README.md"):
        reader.run(language, text)
    with dsdb.connect(reader.url) as connection:
        assert connection.execute("SELECT balance FROM accounts ORDER BY id").fetchall() == [(90,), (260.5,)]


@pytest.mark.parametrize(
    ("language", "text"),
    [pytest.param(*block, id=f"{page.name}:{line}") for page in PAGES[1:] for line, *block in blocks(page) if block[0] != "text"],
)
def test_examples_of_the_docs_run(language: str, text: str, node: NodeProcess, terminal: Callable[..., Terminal]) -> None:
    for name, keys in FILES.items():
        frame = pandas.DataFrame({"id": keys, "name": ["ada", "grace"]})
        frame.to_csv(name, index=False) if name.endswith("csv") else frame.to_parquet(name)
    frame.to_excel("sales.xlsx", sheet_name="March", index=False)
    with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
        reader = terminal(node)
        frame = pandas.DataFrame({"id": [1], "n": [2]})
        reader.names |= {"connection": connection, "cursor": connection.cursor(), "frame": frame, "rows": [(101, "ada"), (102, "grace")]}
        reader.run(language, text)
