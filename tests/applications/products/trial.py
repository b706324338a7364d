"""Moves a whole product from PostgreSQL to three nodes, and compares the times of its pages.  `make applications` runs it for each.

    fill      the product makes its schema and 100,000 objects on PostgreSQL
    move      users read and write during `dsdb migrate`, the switch and the death of their node; no acknowledged write may be lost
    upgrade   the product's own upgrade runs on both servers, which the way back has kept equal
    time      each of ten pages alternates between the servers, and must show the same on both

Each step saves the servers' data under build/applications/products.  A run begins with `move` if a filled database is there.
"""

import argparse
import contextlib
import importlib
import os
import signal
import statistics
import subprocess
import sys
import threading
import time
import traceback
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import psycopg

from bench.sides.port import end_servers_on_sigterm
from bench.table import current_commit
from tests.applications.packages import install, packages_of
from tests.applications.products.product import Database, Product, ProductError
from tests.applications.products.servers import NODES, Servers, run_servers
from tests.applications.table import ProductResult, keep_product
from tests.migrate.databases import conninfo_of, migrate_command, run, wait_until

FOLDER = Path(__file__).resolve().parent
KEPT = (FOLDER.parents[2] / "build/applications/products").resolve()
STEPS = ("fill", "move", "upgrade", "time")
USERS, THINK_S = 2, 2.0
USES_MIN = 6
"""Acknowledged before and after each event."""
PAUSE_LIMIT_S = 30
"""For the switch.  It is generous, because the product and four servers share one machine."""
WARM_ROUNDS, ROUNDS = 2, 7
WITHOUT_KEY = """SELECT oid::regclass::text FROM pg_class WHERE relkind = 'r' AND relowner = current_user::regrole
    AND oid NOT IN (SELECT indrelid FROM pg_index WHERE indisprimary)"""


def product_names() -> list[str]:
    """Return the names of the files that name packages."""
    return sorted(path.stem for path in FOLDER.glob("*.py") if packages_of(path))


def load_product(name: str) -> Product:
    module = importlib.import_module(f"tests.applications.products.{name}")
    classes = [one for one in vars(module).values() if isinstance(one, type) and one.__module__ == module.__name__]
    (kind,) = (one for one in classes if issubclass(one, Product))
    return kind(KEPT / name)


class Users:
    """Threads that use a product, and go on after an error."""

    def __init__(self, product: Product) -> None:
        self.acknowledged: list[str] = []
        self.errors: list[str] = []
        self._product = product

    @contextlib.contextmanager
    def using(self, database: Database) -> Iterator[None]:
        """Serve the product, and use it within `with`."""
        stopping = threading.Event()
        with self._product.serve(database, is_upgraded=False) as site, contextlib.ExitStack() as exits:
            for _ in range(USERS):
                thread = threading.Thread(target=self._use, args=(site, stopping), daemon=True)
                thread.start()
                exits.callback(thread.join)
            exits.callback(stopping.set)
            yield

    def _use(self, site: Any, stopping: threading.Event) -> None:
        while not stopping.wait(THINK_S):
            name = f"used-{uuid.uuid4().hex[:16]}"
            try:
                self._product.use(site, name)
                self.acknowledged.append(name)
            except ProductError as error:
                self.errors.append(str(error))
                say(f"a use failed: {error!s:.200}")

    def go_on(self, event: str) -> None:
        """Wait for some acknowledged uses."""
        wanted = len(self.acknowledged) + USES_MIN
        wait_until(lambda: len(self.acknowledged) >= wanted, f"the product to work {event}")
        say(f"works {event}: {len(self.acknowledged)} uses acknowledged, {len(self.errors)} failed")


class Trial:
    """The steps, each a method."""

    def __init__(self, name: str, product: Product, servers: Servers) -> None:
        self._name, self._product, self._servers = name, product, servers
        self.postgres = Database(name, name, (servers.postgres.port,))
        self.times_ms: dict[str, tuple[float, float]] = {}
        """The median of each page, on PostgreSQL and on dsdb."""

    @property
    def dsdb(self) -> Database:
        return self.postgres._replace(ports=self._servers.node_ports)

    def fill(self) -> None:
        run(self._servers.postgres.conninfo, f"CREATE ROLE {self._name} LOGIN")
        run(self._servers.postgres.conninfo, f"CREATE DATABASE {self._name} OWNER {self._name}")
        self._product.fill(self.postgres)
        self.postgres.run("VACUUM ANALYZE")

    def move(self) -> None:
        cluster, users = self._servers.cluster, Users(self._product)
        cluster.add_nodes(NODES)
        cluster.wait_replicated(NODES)
        ports = self.postgres.ports + self.dsdb.ports
        events = {"on PostgreSQL": lambda: None, "after the switch": self._switch, "without its node": cluster.nodes[0].kill}
        with contextlib.ExitStack() as serving:
            if self._product.follows_switch:
                serving.enter_context(users.using(self.postgres._replace(ports=ports)))
            for port, (event, cause) in zip(ports, events.items()):
                cause()
                if not self._product.follows_switch:
                    serving.close()
                    serving.enter_context(users.using(self.postgres._replace(ports=(port,))))
                users.go_on(event)
            cluster.nodes[0].start()
            users.go_on("with the node back")
        self._check_names(set(users.acknowledged))
        self._finish()

    def _switch(self) -> None:
        # The command refuses tables without a key, such as Rails' join tables, and advises this.
        for (table,) in self.postgres.run(WITHOUT_KEY):
            self.postgres.run(f"ALTER TABLE {table} REPLICA IDENTITY FULL")
        self._migrate()
        self._migrate("--switch", f"--pause-limit={PAUSE_LIMIT_S}")

    def _finish(self) -> None:
        """Compare all rows with those that the way back has brought to PostgreSQL, and open it again as the reference."""
        self._migrate("--check", f"--pause-limit={PAUSE_LIMIT_S}")
        self._migrate("--finish")
        run(self._servers.postgres.conninfo, f"ALTER DATABASE {self._name} RESET default_transaction_read_only")
        source = f"{self._servers.postgres.conninfo} dbname={self._name}"
        run(source, "DROP SCHEMA IF EXISTS dsdb_migrate CASCADE")
        # Only a switch carries sequences.
        positions = "SELECT format('SELECT setval(%L, %s)', format('%I.%I', schemaname, sequencename), last_value) FROM pg_sequences"
        run(source, ";".join(text for (text,) in self.dsdb.run(f"{positions} WHERE last_value IS NOT NULL")))

    def _migrate(self, *options: str) -> None:
        say(" ".join(["dsdb migrate", *options]))
        source, target = f"{self._servers.postgres.conninfo} dbname={self._name}", conninfo_of(self._servers.cluster, self._name)
        self._product.run_program(migrate_command(source, target, *options))

    def _check_names(self, acknowledged: set[str]) -> None:
        if lost := acknowledged - self._product.stored_names(self.dsdb):
            raise ProductError(f"{len(lost)} of {len(acknowledged)} acknowledged writes are lost, such as {min(lost)}")

    def upgrade(self) -> None:
        names = self._product.stored_names(self.dsdb)
        for server, database in (("dsdb", self.dsdb), ("PostgreSQL", self.postgres)):
            began = time.monotonic()
            self._product.upgrade(database)
            say(f"upgraded on {server} in {time.monotonic() - began:.0f} s")
        self.postgres.run("VACUUM ANALYZE")
        self._check_names(names)

    def time(self) -> None:
        with self._product.serve(self.postgres, is_upgraded=True) as reference, self._product.serve(self.dsdb, is_upgraded=True) as site:
            expected, failures = self._product.pages(reference), []
            for title, page in self._product.pages(site).items():
                try:
                    on_postgres, on_dsdb = self.times_ms[title] = time_page(expected[title], page)
                    say(f"{title:32}{on_postgres:8.0f} ms on PostgreSQL{on_dsdb:8.0f} ms on dsdb{on_dsdb / on_postgres:7.2f}")
                except ProductError as error:
                    failures.append(f"{title}: {error}")
        if failures:
            raise ProductError("\n".join(failures))


def time_page(*pages: Callable[[], object]) -> tuple[float, ...]:
    """Return the median milliseconds of a page on PostgreSQL and on dsdb.  Raises ProductError if it shows different things."""
    times_ms: list[list[float]] = [[] for _ in pages]
    for _ in range(WARM_ROUNDS + ROUNDS):
        shown = []
        for page, taken_ms in zip(pages, times_ms):
            began = time.perf_counter()
            shown.append(page())
            taken_ms.append(1000 * (time.perf_counter() - began))
        if shown[0] != shown[1]:
            expected, found = map(repr, shown)
            at = max(len(os.path.commonprefix([expected, found])) - 100, 0)  # noqa: RUF071 - these are no paths
            raise ProductError(f"it shows {expected[at:]:.300} on PostgreSQL, but {found[at:]:.300} on dsdb")
    return tuple(round(statistics.median(taken_ms[WARM_ROUNDS:]), 1) for taken_ms in times_ms)


def say(text: str) -> None:
    print(f"  {time.strftime('%X')} {text}", flush=True)


def try_product(name: str, first: str | None = None, last: str = STEPS[-1], *, holds: bool = False) -> bool:
    """Run steps, keep the result, and tell whether they have passed.  Raises NotInstalledError, NoPostgresError."""
    product = load_product(name)
    product.folder.mkdir(parents=True, exist_ok=True)
    product.log.write_text("")
    install(FOLDER / f"{name}.py", product.folder / "environment", product.folder / "conda")
    program, failed_step = product.install(), ""
    print(f"{program}: its output is in {product.log}", flush=True)
    start = STEPS.index(first or ("move" if (product.folder / "after-fill").exists() else "fill"))
    with run_servers(product.folder / "nodes.log") as servers:
        if start:
            servers.restore(product.folder / f"after-{STEPS[start - 1]}")
        trial = Trial(name, product, servers)
        try:
            for step in STEPS[start : STEPS.index(last) + 1]:
                say(step)
                getattr(trial, step)()
                if step != STEPS[-1]:
                    servers.save(product.folder / f"after-{step}")
        except (ProductError, TimeoutError, subprocess.TimeoutExpired, psycopg.Error):
            traceback.print_exc()
            failed_step = step
        if last == STEPS[-1]:
            result = ProductResult(
                program=program, objects=product.objects, upgrade=product.upgrade_summary, failed_step=failed_step,
                times_ms=trial.times_ms, commit=current_commit(),
            )  # fmt: skip
            keep_product(name, result)
            say(result.outcome)
        if holds:
            say(f"until Ctrl-C, PostgreSQL serves at '{trial.postgres.conninfo}', and dsdb at '{trial.dsdb.conninfo}'")
            signal.pause()
    return not failed_step


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("name", choices=product_names())
    parser.add_argument("--first", choices=STEPS, help="begin with this step, on the data that the step before has saved")
    parser.add_argument("--last", choices=STEPS, default=STEPS[-1], help="end with this step")
    parser.add_argument("--hold", action="store_true", help="keep the servers running afterwards, also after a failure")
    options = parser.parse_args()
    end_servers_on_sigterm()
    return 0 if try_product(options.name, options.first, options.last, holds=options.hold) else 1


if __name__ == "__main__":
    sys.exit(main())
