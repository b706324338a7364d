"""`make upgrade`: three nodes of the last release are replaced by nodes of this one, under load.

    python -m tests.released.rolling_upgrade [--python PATH] [--load SECONDS]

    released ×3 ─▶ one is new ─▶ leases on it ─▶ leases on a released one ─▶ released again ─▶ one after the other is new ─▶ version raised

Before each step it waits for `dsdb node upgrade-check`.  Clients with the drivers of both versions (`upgrade_clients`) must lose no
acknowledged row, find the right sums, and succeed at every operation after a few retries.  The slowest operations are shown.
Meanwhile groups of ranges are split, merged and moved (`tests.faults.tenants`).
"""

import contextlib
import json
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import click
import msgspec

import dsdb
from dsdb.cli.processes import LAUNCHER, NodeProcess
from dsdb.storage import formats
from tests.faults.tenants import Tenants
from tests.released.releases import RELEASES
from tests.released.sources import source_of

PATIENCE_S = 120.0
SLOW_S = 1.0
TABLES = (
    "CREATE TABLE accounts (id INT PRIMARY KEY, balance INT NOT NULL)",
    "CREATE TABLE entries (name TEXT, n INT, at TIMESTAMPTZ, PRIMARY KEY (name, n))",
    "INSERT INTO accounts SELECT i, 1000 FROM generate_series(0, 99) AS g (i)",
    "ALTER TABLE accounts SPLIT AT VALUES (30), (60)",
    "ALTER TABLE entries SPLIT AT VALUES ('new', 0), ('released', 0)",
)

SHARED_SCHEMA = (
    "CREATE SCHEMA {0}",
    "CREATE TYPE {0}.state AS ENUM ('open', 'paid')",
    "CREATE SEQUENCE {0}.numbers",
    "CREATE TABLE {0}.orders (id SERIAL PRIMARY KEY, n INT DEFAULT nextval('{0}.numbers'), s {0}.state DEFAULT 'open',"
    " at TIMESTAMPTZ DEFAULT now() CHECK (at > '2020-01-01'), word TEXT, loud TEXT GENERATED ALWAYS AS (upper(word)) STORED)",
    "CREATE INDEX ON {0}.orders (lower(word)) WHERE s = 'open'",
    "CREATE VIEW {0}.unpaid AS SELECT loud FROM {0}.orders WHERE s = 'open'",
    "ALTER TABLE {0}.orders ALTER n TYPE BIGINT",
    "CREATE VIEW {0}.within AS SELECT (1, 2.5) BETWEEN (1, 2) AND (3, 4) AS is_within, similar_escape('a%', NULL) AS pattern",
)
"""Objects that one version creates and the other one uses."""
MIGRATION = (
    "SELECT pg_advisory_xact_lock(7)",
    "LOCK TABLE {0}.orders",
    "ALTER TABLE {0}.orders ADD note TEXT",
    "UPDATE {0}.orders SET note = word",
    "CREATE INDEX ON {0}.orders (note)",
    "NOTIFY migrated",
)
"""A transaction with locks and a notification.  It must not wait for the end of an upgrade."""
NEWEST_DEFINITIONS = (
    "CREATE TABLE {}.keyed (id UUID DEFAULT uuid_in(md5(random()::text)::cstring))",
    "CREATE VIEW {}.sent AS SELECT uuid_send(gen_random_uuid()) AS bytes",
)
"""No released version can read these, so they must wait for the end of an upgrade."""


class Upgrade:
    """The cluster, and the steps taken."""

    def __init__(self, directory: Path, released: tuple[str, ...], load_s: float) -> None:
        self.directory, self.released, self.load_s = directory, released, load_s
        self.nodes: list[NodeProcess] = []
        self.steps: list[tuple[float, str]] = []
        for number in (1, 2, 3):
            join = [node.address for node in self.nodes]
            node = NodeProcess(directory / f"n{number}", join=join, launcher=released, options=("--locality", f"zone=z{number}"))
            self.nodes.append(node.start())
        self.url = f"dsdb://{','.join(node.address for node in self.nodes)}"
        self.tenants = Tenants(lambda: f"{self.url}?", seed=1)

    def run(self, text: str, node: NodeProcess | None = None) -> list[tuple[Any, ...]]:
        """Run a statement on a node, by default on any."""
        with dsdb.connect(self.url if node is None else f"dsdb://{node.address}", autocommit=True) as connection:
            cursor = connection.execute(text)
            return cursor.fetchall() if cursor.description else []

    def note(self, what: str) -> None:
        """Print a step, and remember when it began."""
        self.steps.append((time.time(), what))
        click.echo(what)

    def wait_ready(self) -> None:
        """Wait until a node may stop.  Raises TimeoutError."""
        until = time.monotonic() + PATIENCE_S
        while (done := subprocess.run([*LAUNCHER, "node", "upgrade-check", self.url], capture_output=True, text=True)).returncode:
            if time.monotonic() > until:
                raise TimeoutError(done.stdout + done.stderr)
            time.sleep(0.5)

    def restart(self, node: NodeProcess, launcher: tuple[str, ...]) -> None:
        """Restart a node with a version."""
        self.wait_ready()
        self.note(f"node {node.node_id} restarts with {'the released' if launcher == self.released else 'this'} version")
        node.terminate()
        node.launcher = launcher
        node.start()
        time.sleep(self.load_s)

    def move_leases(self, node: NodeProcess) -> None:
        """Let a node lead all ranges."""
        self.note(f"node {node.node_id} leads all ranges")
        self.run(f"ALTER CLUSTER CONFIGURE PLACEMENT (lease_preference = 'zone=z{node.node_id}')")
        time.sleep(2 * self.load_s)

    def share_schema(self, schema: str, creator: NodeProcess, user: NodeProcess) -> None:
        """Create objects through one node, and use them through another.  Raises AssertionError."""
        self.note(f"node {creator.node_id} creates schema {schema}, and node {user.node_id} uses it")
        for text in SHARED_SCHEMA:
            self.run(text.format(schema), creator)
        self.run(f"INSERT INTO {schema}.orders (word) VALUES ('a')", user)
        assert self.run(f"SELECT * FROM {schema}.unpaid", user) == [("A",)]
        assert self.run(f"SELECT is_within FROM {schema}.within", user) == [(True,)]
        take = f"SELECT nextval('{schema}.numbers'), nextval('{schema}.orders_id_seq') FROM generate_series(1, 50)"
        with ThreadPoolExecutor(2) as threads:
            rows = [row for found in threads.map(lambda node: self.run(take, node), [creator, user] * 10) for row in found]
        assert [len(set(values)) for values in zip(*rows)] == [1000, 1000], "a value was returned twice"

    def migrate(self, schema: str, changer: NodeProcess, user: NodeProcess) -> None:
        """Change a table and back it up through one node, and read both through another.  Raises AssertionError."""
        self.note(f"node {changer.node_id} changes and backs up schema {schema}, and node {user.node_id} reads both")
        with dsdb.connect(f"dsdb://{changer.address}") as connection:
            connection.run(lambda _: [connection.execute(text.format(schema)) for text in MIGRATION])
        assert self.run(f"SELECT note FROM {schema}.orders", user) == [("a",)]
        self.run(f"BACKUP TABLE {schema}.orders INTO '{self.directory / schema}'", changer)
        assert {row[-1] for row in self.run(f"CHECK BACKUP '{self.directory / schema}'", user)} == {None}

    def check_refusals(self, schema: str, node: NodeProcess) -> None:
        """See that a new node stores nothing that the released ones cannot read.  Raises AssertionError."""
        for text in NEWEST_DEFINITIONS:
            try:
                self.run(text.format(schema), node)
            except dsdb.NotSupportedError as error:
                if "older version" not in str(error):
                    raise
            else:
                raise AssertionError(f"accepted during the upgrade: {text}")

    def take_steps(self) -> None:
        """Replace all nodes of the release."""
        first, second, third = self.nodes
        self.restart(first, LAUNCHER)
        self.share_schema("by_new", first, second)
        self.share_schema("by_released", second, first)
        self.check_refusals("by_new", first)
        self.migrate("by_new", first, second)
        self.migrate("by_released", second, first)
        self.move_leases(first)
        self.move_leases(second)
        self.restart(first, self.released)
        for node in (first, second, third):
            self.restart(node, LAUNCHER)
        self.wait_ready()
        self.note("all nodes are new")
        self.run("ALTER CLUSTER CONFIGURE PLACEMENT DEFAULT")
        time.sleep(self.load_s)
        self.run("CREATE INDEX ON entries (at)")
        self.run(f"SET CLUSTER SETTING version = {formats.CLUSTER}")
        for schema in ("by_new", "by_released"):
            self.run(f"ALTER TYPE {schema}.state RENAME VALUE 'open' TO 'due'")
            self.run(f"INSERT INTO {schema}.orders (word) VALUES ('b')")
            assert self.run(f"SELECT * FROM {schema}.unpaid ORDER BY 1") == [("A",), ("B",)]
        for text in NEWEST_DEFINITIONS:
            self.run(text.format("by_new"))


class Report(msgspec.Struct):
    """What the clients of one version print."""

    operations: int
    errors: dict[str, int]
    wrong: list[str]
    acknowledged: list[tuple[str, int]]
    slowest: list[tuple[float, float, str, str]]


@contextlib.contextmanager
def clients(url: str, pythons: dict[str, tuple[str, ...]]) -> Iterator[dict[str, Report]]:
    """Run clients of both versions, and fill in their reports at the end."""
    script = str(Path(__file__).with_name("upgrade_clients.py"))
    running = {
        name: subprocess.Popen([*python, script, url, name], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        for name, python in pythons.items()
    }
    reports: dict[str, Report] = {}
    try:
        yield reports
        for name, process in running.items():
            reports[name] = msgspec.json.decode(process.communicate(timeout=PATIENCE_S)[0], type=Report)
    finally:
        for process in running.values():
            process.kill()


def judge(upgrade: Upgrade, reports: dict[str, Report]) -> bool:
    """Print what the clients have seen, and return whether all is well."""
    rows = set(upgrade.run("SELECT name, n FROM entries"))
    problems: list[tuple[Any, ...]] = [(text,) for text in upgrade.tenants.check()]
    click.echo(upgrade.tenants.report())
    problems += upgrade.run("SHOW CONSISTENCY") + upgrade.run("SHOW CONSISTENCY FROM INDEXES")
    for name, report in reports.items():
        problems += [(text,) for text in report.wrong]
        problems += [(f"row {key} is lost",) for key in report.acknowledged if key not in rows]
        slow = [each for each in report.slowest if each[0] > SLOW_S]
        click.echo(f"{name} driver: {report.operations} operations, {len(slow)} took over {SLOW_S:.0f} s; errors before a retry:")
        click.echo(json.dumps(report.errors, indent=1))
        for took_s, begun, kind, _ in slow[:5]:
            step = next(what for at, what in reversed(upgrade.steps) if at <= begun)
            click.echo(f"  {took_s:.1f} s  {kind}, while {step}")
    for problem in problems:
        click.echo(f"PROBLEM: {problem}")
    return not problems


@click.command()
@click.option("--python", default=None, help="An interpreter with that version; by default this one runs its source.")
@click.option("--load", default=5.0, show_default=True, help="Seconds of load after each step.")
def main(python: str | None, load: float) -> None:
    """Upgrade a cluster under load, and check what its clients see."""
    directory = Path(tempfile.mkdtemp(prefix="dsdb-upgrade-"))
    interpreter: tuple[str, ...] = (python or "",)
    if python is None:
        interpreter = ("env", "-C", str(directory), f"PYTHONPATH={source_of(RELEASES[-1])}", sys.executable)
    upgrade = Upgrade(directory, (*interpreter, "-m", "dsdb.cli"), load)
    try:
        for text in TABLES:
            upgrade.run(text)
        upgrade.tenants.start()
        upgrade.note("all nodes are released ones")
        with clients(upgrade.url, {"released": interpreter, "new": (sys.executable,)}) as reports:
            upgrade.take_steps()
        is_well = judge(upgrade, reports)
    finally:
        upgrade.tenants.stop()
        for node in upgrade.nodes:
            node.terminate()
    shutil.rmtree(directory)
    sys.exit(0 if is_well else 1)


if __name__ == "__main__":
    main()
