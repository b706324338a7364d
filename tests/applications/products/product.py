"""What the file of a product provides, and the tools that it may use.

A product's file names its packages in its first lines (`packages`), and has one subclass of `Product`.  It runs in the project's own
interpreter, and starts the product's programs as processes, which listen on 127.0.0.1 only.

Not here: the order of the steps (`trial`).
"""

import abc
import contextlib
import json
import os
import signal
import socket
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from tests.migrate.databases import run, wait_until

OBJECTS = 100_000
PROGRAM_S, REQUEST_S = 1800, 120


class ProductError(Exception):
    """A program of the product, or a request to it, has failed."""


class Database(NamedTuple):
    """A database on one or more servers at 127.0.0.1.  The product must use the first server that takes writes."""

    name: str
    user: str
    ports: tuple[int, ...]

    @property
    def options(self) -> dict[str, str]:
        """Its keywords for libpq."""
        hosts, ports = ",".join(["127.0.0.1"] * len(self.ports)), ",".join(map(str, self.ports))
        return {"host": hosts, "port": ports, "dbname": self.name, "user": self.user, "target_session_attrs": "read-write"}

    @property
    def conninfo(self) -> str:
        return " ".join(f"{name}={value}" for name, value in self.options.items())

    @property
    def environment(self) -> dict[str, str]:
        """Its variables for libpq, which also serve a product whose settings take only one port."""
        return {f"PG{name.replace('_', '').replace('dbname', 'database').upper()}": value for name, value in self.options.items()}

    def run(self, text: str) -> list[tuple[Any, ...]]:
        """Run a text, and return the rows of its last statement."""
        return run(self.conninfo, text)

    def copy_rows(self, table: str, count: int, where: str = "true", /, **values: str) -> None:
        """Insert copies of some rows, with new ids.  values: SQL for the columns that differ, in which `n` counts the copies from 1."""
        kept = f"SELECT attname FROM pg_attribute WHERE attrelid = '{table}'::regclass AND attnum > 0 AND NOT attisdropped"
        values = {name: f'"{name}"' for (name,) in self.run(f"{kept} AND attgenerated = '' AND attname <> 'id'")} | values
        columns, copies = ", ".join(f'"{name}"' for name in values), f"{table}, generate_series(1, {count}) n WHERE {where} ORDER BY n"
        self.run(f"INSERT INTO {table} ({columns}) SELECT {', '.join(values.values())} FROM {copies}")


class Product(abc.ABC):
    """How to install, fill, use, upgrade and time a product.  A `site` is whatever `serve` yields, such as a URL."""

    objects: str
    """Its main objects, in the plural."""
    upgrade_summary: str
    """What `upgrade` does, in a few words."""
    follows_switch = True
    """False if it can name only one server.  It then gets one port, and is restarted after the switch and after its node's death."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        """Its own folder, which outlasts the run.  `environment` in it has the packages of PyPI and npm."""
        self.log = folder / "log"
        """The output of its programs in this run."""

    @abc.abstractmethod
    def install(self) -> str:
        """Install what the file's first lines cannot name, unless it is there.  Return the product's name and version."""

    @abc.abstractmethod
    def fill(self, database: Database) -> None:
        """Create the schema and OBJECTS objects in an empty database of PostgreSQL."""

    @abc.abstractmethod
    def serve(self, database: Database, *, is_upgraded: bool) -> contextlib.AbstractContextManager[Any]:
        """Run the product, and yield its site.  Two may run at once, on different databases."""

    @abc.abstractmethod
    def use(self, site: Any, name: str) -> None:
        """Read something, and create an object with a new name.  Several threads call it.  Raises ProductError unless acknowledged."""

    @abc.abstractmethod
    def stored_names(self, database: Database) -> set[str]:
        """Return the names of the objects that `use` has created and that are complete."""

    @abc.abstractmethod
    def upgrade(self, database: Database) -> None:
        """Run the product's own upgrade or migrations, while it does not serve."""

    @abc.abstractmethod
    def pages(self, site: Any) -> Mapping[str, Callable[[], object]]:
        """Return its ten most common pages or calls.  Each returns a part of its answer that must be the same on both servers."""

    def run_program(self, command: Sequence[str | Path], environment: Mapping[str, str] | None = None, **options: Any) -> None:
        """Run a program to its end.  environment: further variables.  options: of Popen.  Raises ProductError."""
        with self.start_program(command, environment, **options) as process:
            if process.wait(PROGRAM_S):
                raise self._ended(process)

    @contextlib.contextmanager
    def start_program(
        self, command: Sequence[str | Path], environment: Mapping[str, str] | None = None, *, port: int | None = None, **options: Any
    ) -> Iterator[subprocess.Popen[bytes]]:
        """Run a program within `with`, and then kill it with its children.  port: wait until it listens there.  Raises ProductError."""
        variables = {**os.environ, "DO_NOT_TRACK": "1", **(environment or {})}
        with self.log.open("ab") as log:
            process = subprocess.Popen(command, env=variables, stdout=log, stderr=log, process_group=0, **{"cwd": self.folder, **options})
        try:
            if port is not None:
                wait_until(lambda: process.poll() is not None or _is_listening(port), f"port {port}", patience_s=PROGRAM_S)
                if process.returncode is not None:
                    raise self._ended(process)
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def _ended(self, process: subprocess.Popen[bytes]) -> ProductError:
        return ProductError(f"{process.args!r:.200} has ended with {process.returncode}: {self.log.read_text(errors='replace')[-2000:]}")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return listener.getsockname()[1]


def _is_listening(port: int) -> bool:
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


class Browser:
    """An HTTP client of a port of 127.0.0.1, which keeps cookies."""

    def __init__(self, port: int) -> None:
        self.url = f"http://127.0.0.1:{port}"
        self.headers: dict[str, str] = {}
        """Sent with every request."""
        self._opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def fetch(self, path: str, body: object = None, method: str | None = None) -> str:
        """Return the answer to a request.  body: the bytes of a form, or a value to send as JSON.  Raises ProductError."""
        headers = self.headers
        if body is not None and not isinstance(body, bytes):
            body, headers = json.dumps(body).encode(), {"Content-Type": "application/json", **headers}
        try:
            with self._opener.open(urllib.request.Request(self.url + path, body, headers, method=method), timeout=REQUEST_S) as answer:
                return answer.read().decode(errors="replace")
        except urllib.error.HTTPError as error:
            with error:
                raise ProductError(f"{path}: {error}: {error.read()[:300]!r}") from None
        except OSError as error:
            raise ProductError(f"{path}: {error}") from None
