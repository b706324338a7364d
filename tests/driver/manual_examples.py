"""Finds the examples of README.md and docs/, and runs them as a user would type them."""

import contextlib
import io
import os
import re
import shlex
import string
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from click.testing import CliRunner

from dsdb.cli.main import main
from dsdb.cli.processes import LAUNCHER, NodeProcess
from tests.differential.postgres import find_programs

ROOT = Path(__file__).parents[2]
PROGRAMS = ("python", "psql", "pg_dump", "pg_dumpall", "pg_restore")
"""Commands that a shell runs."""
FLAGS = ("--python",)
"""Options of `dsdb start` that have no value."""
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
BLOCK = re.compile(r"^```(\w*)\n(.*?)^```|((?:^ {4}[^\n]*\n)+)|^<!-- test: ([^\n]+) -->", re.DOTALL | re.MULTILINE)
FILE_NAME = re.compile(r"# ([\w/]+\.py)\n")
PRINTED = re.compile(r"^ *print\(.*\)  # (.*)", re.MULTILINE)
STATEMENT = re.compile(r"\s*(SELECT|INSERT|UPDATE|DELETE|EXPLAIN|ANALYZE|SHOW|ALTER|CREATE|WITH|BEGIN|SET) ")
HOSTS = {"n1.example.com": "127.0.0.1", "10.0.0.1": "127.0.0.1", "0.0.0.0:": "127.0.0.1:"}
"""Hosts of the examples, each replaced by an address of this machine."""
OBJECT_STORE = re.compile(r"(?:s3|gs)://(?=\w)|/tmp/(?=dsdb-)")
"""URLs and absolute paths of the examples become directories of the test, so that no example reaches anything else."""
PORT = re.compile(r"\b(?:743\d|5432|8080)\b")
"""Ports of nodes, of PostgreSQL and of the receiver of a changefeed.  One without a server of the test fails its example."""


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
        self._may_fail = False
        """Whether the page shows an error as the output of the present block."""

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
        for line, language, text, output in examples(page):
            self._may_fail = output is not None and "ERROR" in output
            self.run(language, text)
            if output is not None:
                printed = "".join(f"{one.rstrip()}\n" for one in self.output.getvalue().rstrip().splitlines())
                shown = ["(?:.*\n)*" if one == "…" else re.escape(one).replace("…", ".*") + "\n" for one in output.splitlines()]
                assert re.fullmatch("".join(shown), printed), f"{page.name}:{line} prints:\n{printed}"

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
            valued = [word for word in words[2:] if word not in FLAGS]
            self._start(dict(zip(valued[::2], valued[1::2], strict=True)), [word for word in words if word in FLAGS])
        else:
            if words[1] == "sql" and "dsdb://" not in " ".join(words):
                words = [*words[:2], self.url, *words[2:]]
            takes_url = words[1] in ("import", "export", "dump", "node", "range") and "--url" not in words
            self._client(*map(self._reachable, words[1:]), *(("--url", self.url) if takes_url else ()))

    def _client(self, *words: str, text: str | None = None) -> None:
        code, output = self.call(words, text)
        assert code == 0 or self._may_fail, f"{words}: {output}"
        self.output.write(output)

    def _start(self, options: dict[str, str], flags: Sequence[str]) -> None:
        """Start a node on free ports."""
        port = options.pop("--listen", "127.0.0.1:7432").rpartition(":")[2]
        if port in self._nodes and not self._nodes[port].is_running:
            self._nodes[port].start()
            return
        for address in ("--http", "--advertise"):
            options.pop(address, None)
        join = [self._reachable(options.pop("--join"))] if "--join" in options else []
        store = Path(options.pop("--store", "dsdb-data"))
        words = [*flags, *[word for option in options.items() for word in option]]
        node = NodeProcess(store, join=join, http=True, launcher=self.launcher, options=words)
        self._started.append(node)
        self._nodes[port] = node.start()


def blocks(page: Path) -> Iterator[tuple[int, str, str]]:
    """Yield the examples of a page: line, language and text."""
    text = page.read_text()
    for found in BLOCK.finditer(text):
        line = text.count("\n", 0, found.start()) + 1
        if found[4] is not None:
            yield (line, "kill", found[4].removeprefix("kill ")) if found[4].startswith("kill ") else (line, "sh", found[4])
        elif found[3] is None:
            assert found[1] in ("sh", "sql", "python", "text"), f"{page}:{line}: say what the block is"
            yield line, found[1], found[2]
        elif STATEMENT.match(found[3]):
            yield line, "sql", found[3]


def examples(page: Path) -> Iterator[tuple[int, str, str, str | None]]:
    """Yield the blocks of a page that run, each with the output that the page shows right after it."""
    found = list(blocks(page))
    for (line, language, text), (next_line, next_language, next_text) in zip(found, [*found[1:], (0, "", "")]):
        if language != "text":
            is_shown = next_language == "text" and next_line == line + text.count("\n") + 3
            yield line, language, text, next_text if is_shown else None
