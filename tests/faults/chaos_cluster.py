"""Starts, adds and removes the nodes of a chaos run, and runs `dsdb` commands against them.

    add ─▶ node 6 joins       retire ─▶ its process ends, its store is deleted, and its place in `nodes` stays empty

Invariants:
- A node keeps its place in `nodes` for the whole run.  A retired node stays in the list and never runs again.
- With TLS all connections are encrypted, including those of the run itself.  `dsdb cert` makes the certificates.
"""

import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import dsdb
from dsdb.cli.processes import NodeProcess
from tests.faults.namespaces import NamespaceNetwork
from tests.faults.proxy import ProxyNetwork

LAUNCHER = (sys.executable, str(Path(__file__).parent / "node_main.py"))
START_S = 120.0
"""Time limit for the start of a node.  Several may start at once on a busy machine."""
COMMAND_ENDS_S = 15.0
"""Time limit for a command to end after Ctrl-C."""
DSDB = (sys.executable, "-m", "dsdb.cli")
JOINED_MAX = 3
"""Number of nodes that are passed to a joining one."""


class Said(NamedTuple):
    """Output and exit code of a command."""

    code: int
    output: str
    errors: str

    def __str__(self) -> str:
        return f"exit code {self.code}: {' '.join((self.errors or self.output).split())[-300:]}"


class ChaosCluster:
    """The nodes of the cluster.  Each starts only on request."""

    def __init__(
        self,
        directory: Path,
        network: ProxyNetwork | NamespaceNetwork,
        *,
        has_tls: bool = False,
        launcher: Sequence[str] = LAUNCHER,
        options: Sequence[str] = (),
    ) -> None:
        self._launcher, self._options = launcher, options
        self.directory = directory
        self.network = network
        self.certs_dir = directory / "certs" if has_tls else None
        self.nodes: list[NodeProcess] = []
        self.gone: set[int] = set()
        """Places in `nodes` of retired nodes."""
        self._added = 0
        """Number of nodes that were added, including failed starts."""
        self._reached: list[str] = []
        """For each place in `nodes`, the address that other nodes use."""
        if has_tls:
            self._certify("create-ca")
            self._certify("create-client", "root", "--certs-dir", str(self.certs_dir))

    def _certify(self, *words: str) -> None:
        authority = ("--ca-dir", str(self.directory / "ca"))
        subprocess.run([*DSDB, "cert", *words, *authority], check=True, capture_output=True, text=True)

    # ---- Nodes ----

    @property
    def present(self) -> list[int]:
        """Return the places of the nodes that are not retired.  Some may be down."""
        return [at for at in range(len(self.nodes)) if at not in self.gone]

    def add(self, *own_options: str) -> int:
        """Start a new node.  Return its place.  Raises RuntimeError if it does not serve in time."""
        site = self.network.add_node()
        self._added += 1
        number = self._added
        options = list(site.options)
        if self.certs_dir is not None:
            own = self.directory / f"certs{number}"
            host = (site.advertise or site.listen).rpartition(":")[0]
            self._certify("create-node", host, "--certs-dir", str(own))
            options = ["--certs-dir", str(own)]
        node = NodeProcess(
            self.directory / f"node{number}",
            listen=site.listen,
            advertise=site.advertise,
            join=[self._reached[at] for at in self.present[-JOINED_MAX:]],
            launcher=(*site.launcher, *self._launcher),
            options=(*options, *self._options, *own_options),
        )
        node.start(patience_s=START_S)
        self.network.name(number, node.node_id, node.address)
        self._reached.append(site.advertise or node.address)
        self.nodes.append(node)
        return len(self.nodes) - 1

    def retire(self, at: int, *, is_killed: bool) -> None:
        """End a node's process and delete its store."""
        self.gone.add(at)
        node = self.nodes[at]
        (node.kill if is_killed else node.terminate)()
        shutil.rmtree(node.store / "db")

    def close(self) -> None:
        """Stop all nodes and the network."""
        self.network.heal()
        for node in self.nodes:
            node.terminate()
        self.network.close()

    # ---- Asking it ----

    @property
    def url(self) -> str:
        """Return a URL of all nodes that are not retired.  More options may be appended to it."""
        options = "" if self.certs_dir is None else f"certs_dir={self.certs_dir}&"
        return f"dsdb://{','.join(self.nodes[at].address for at in self.present)}/?{options}"

    def ask(self, query: str, *, timeout_s: int = 2) -> list[tuple[object, ...]]:
        """Run a query in a new session.  Raises dsdb.Error."""
        with dsdb.connect(f"{self.url}autocommit=true&statement_timeout={timeout_s}s") as connection:
            cursor = connection.execute(query)
            return cursor.fetchall() if cursor.description else []

    def replicas(self, *, timeout_s: int = 2) -> list[frozenset[int]]:
        """Return, for each range, the nodes that have its replicas.  Raises dsdb.Error."""
        texts = [str(row[4]) for row in self.ask("SHOW RANGES", timeout_s=timeout_s)]
        return [frozenset(int(node_id) for node_id in text.strip("{}").split(",") if node_id) for text in texts]

    def is_replicated(self) -> bool:
        """Return whether every range has three replicas on nodes that are not retired.  Raises dsdb.Error."""
        gone = {self.nodes[at].node_id for at in self.gone}
        return all(len(replicas) >= 3 and not replicas & gone for replicas in self.replicas())

    def command(self, *words: str, patience_s: float) -> Said:
        """Run a `dsdb` command, and interrupt it with Ctrl-C after `patience_s`."""
        process = subprocess.Popen([*DSDB, *words], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        try:
            said = process.communicate(timeout=patience_s)
        except subprocess.TimeoutExpired:
            process.send_signal(signal.SIGINT)
            try:
                said = process.communicate(timeout=COMMAND_ENDS_S)
            finally:
                process.kill()
        return Said(process.returncode, *said)

    def steer(self, *words: str, patience_s: float) -> Said:
        """Run a `dsdb` command that takes --url."""
        return self.command(*words, "--url", self.url, patience_s=patience_s)
