"""The servers that lives share: a PostgreSQL of each version, and dsdb with and without TLS.  Each starts when a life first needs it."""

import contextlib
import tempfile
from pathlib import Path

from dsdb.cli.processes import ProcessCluster
from dsdb.tls.authority import Authority, Validity
from tests.differential.postgres import PostgresServer
from tests.migrate.databases import LOGICAL


class Servers:
    """After `close`, new ones start."""

    def __init__(self, nodes: int = 1) -> None:
        self._nodes, self._exits = nodes, contextlib.ExitStack()
        self._postgres: dict[Path, PostgresServer] = {}
        self._clusters: dict[bool, ProcessCluster] = {}

    def postgres(self, programs: Path) -> PostgresServer:
        if programs not in self._postgres:
            settings = LOGICAL | {"password_encryption": "scram-sha-256"}
            self._postgres[programs] = self._exits.enter_context(PostgresServer(programs, settings))
        return self._postgres[programs]

    def cluster(self, *, has_tls: bool) -> ProcessCluster:
        if has_tls not in self._clusters:
            folder = Path(self._exits.enter_context(tempfile.TemporaryDirectory(prefix="dsdb-moves-")))
            if has_tls:
                authority = Authority.create(folder / "ca", Validity(30))
                authority.create_node(folder / "certs", ["127.0.0.1"], Validity(30))
                authority.create_client(folder / "certs", "root", Validity(30))
            cluster = self._clusters[has_tls] = ProcessCluster(folder, nodes=self._nodes, certs_dir=folder / "certs" if has_tls else None)
            self._exits.callback(cluster.kill)
            cluster.wait_replicated(min(self._nodes, 3))
        return self._clusters[has_tls]

    def close(self) -> None:
        self._postgres, self._clusters = {}, {}
        self._exits.close()
