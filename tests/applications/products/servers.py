"""The PostgreSQL and the three nodes of a product's trial.  Their data can be saved, so that a later run skips the steps before."""

import contextlib
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests.differential.postgres import NODE_OPTIONS, PostgresServer
from tests.migrate.databases import LOGICAL, run

NODES = 3
SETTINGS = {**LOGICAL, "fsync": "on", "autovacuum": "on", "shared_buffers": "1GB", "max_connections": 200, "max_wal_size": "256MB"}
"""PostgreSQL is as durable as dsdb, and has all data in its cache."""


class Servers:
    """A running PostgreSQL, and a cluster that begins without nodes."""

    def __init__(self, postgres: PostgresServer, stores: Path) -> None:
        self.postgres = postgres
        self.cluster = ProcessCluster(stores, nodes=0, options=NODE_OPTIONS)
        self._stores = stores

    @property
    def node_ports(self) -> tuple[int, ...]:
        return tuple(int(node.address.rpartition(":")[2]) for node in self.cluster.nodes)

    def save(self, folder: Path) -> None:
        """Stop all servers, copy their data to a folder, and start them again."""
        run(self.postgres.conninfo, "CHECKPOINT")
        with self._stopped():
            partial = folder.with_suffix(".partial")
            _copy(self._stores, partial)
            _copy(self.postgres.folder / "data", partial / "postgres")
            (partial / "nodes").write_text("".join(f"{node.store.name} {node.address}\n" for node in self.cluster.nodes))
            shutil.rmtree(folder, ignore_errors=True)
            partial.rename(folder)

    def restore(self, folder: Path) -> None:
        """Go on with a copy of saved data."""
        with self._stopped():
            _copy(folder / "postgres", self.postgres.folder / "data")
            for store, address in map(str.split, (folder / "nodes").read_text().splitlines()):
                _copy(folder / store, self._stores / store)
                self.cluster.nodes.append(NodeProcess(self._stores / store, listen=address))

    @contextlib.contextmanager
    def _stopped(self) -> Iterator[None]:
        self.postgres.kill()
        self.cluster.kill()
        yield
        self.postgres.start()
        for node in self.cluster.nodes:
            node.launch()
        for node in self.cluster.nodes:
            node.wait_serving()


@contextlib.contextmanager
def run_servers(log: Path) -> Iterator[Servers]:
    """Yield new servers.  log: gets the output of the nodes.  Raises NoPostgresError."""
    with tempfile.TemporaryDirectory(prefix="dsdb-product-") as stores, PostgresServer(settings=SETTINGS) as postgres:
        servers = Servers(postgres, Path(stores))
        try:
            yield servers
        finally:
            servers.cluster.kill()
            log.write_text("".join(f"node {node.node_id}: {line}" for node in servers.cluster.nodes for line in node.lines))


def _copy(source: Path, target: Path) -> None:
    shutil.rmtree(target, ignore_errors=True)
    # Unlike shutil, cp keeps the owner, which PostgreSQL checks.
    subprocess.run(["cp", "-a", source, target], check=True)
