"""`make soak`: six nodes with TLS do all kinds of work (`soak_clients`) for hours, under one fault at a time (KINDS).

    released nodes ─▶ one after the other is new ─▶ version raised, PostgreSQL subscribes ─▶ third quarter ─▶ last quarter ─▶ checks

No acknowledged transaction may be lost, the subscriber must end equal, the last backup must restore, and no node may log a traceback
or end by itself.  The medians of latency, memory and open files must be level from the third quarter to the last.  Only the upgrade
restarts the first SURVIVORS nodes, so that a leak shows in them.  After a failure the exit code is 1, and stores and logs are kept.

It needs root, for network namespaces in which PostgreSQL runs as another user.  The seed decides the faults, but not their effects.
"""

import contextlib
import math
import os
import random
import shutil
import signal
import statistics
import sys
import tempfile
import threading
import time
import traceback
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import click
import psycopg

from bench.slow_node import throttle
from bench.table import check_out
from dsdb.storage import formats
from tests.differential.postgres import PostgresServer, find_programs
from tests.faults import namespaces
from tests.faults.chaos import Chaos
from tests.faults.chaos_cluster import LAUNCHER, START_S
from tests.faults.soak_clients import COLUMNS, Clients, create_tables
from tests.migrate.databases import LOGICAL, PATIENCE_S, is_copied, run, wait_until
from tests.released.releases import RELEASES

RELEASE = RELEASES[-1]
NODES, SURVIVORS = 6, 3
OPTIONS = ("--cache", "32")
"""So that the column cache is full before the second half.  Other caches fill slowly, and GROWTH_MAX leaves room for that."""
KINDS = ("kill", "pause", "isolate", "one-way cut", "disk full", "slow node", "overload")
FAULT_S = (1.0, 4.0, 12.0)
ONSET_S = 10.0
"""Slowness and overload last so much longer, since the cluster reacts to them only after some seconds."""
SAMPLE_S = 2.0
LEVEL_FROM_S = 3600.0
"""In a shorter run the caches still fill, so growth is only reported."""
GROWTH_MAX = {"MiB": 1.1, "open files": 1.25, "ms": 1.5}


class Soak(Chaos):
    """The cluster, its faults and its measurements."""

    def __init__(self, directory: Path, seed: int, seconds: float, network: namespaces.NamespaceNetwork) -> None:
        source = check_out(RELEASE, directory / "released")
        self.released = ("env", "-C", str(source), f"PYTHONPATH={source}", sys.executable, "tests/faults/node_main.py")
        super().__init__(directory, seed, NODES, network, has_tls=True, launcher=self.released, options=OPTIONS)
        self.directory, self.seconds = directory, seconds
        self.work = Clients(directory / "backups", seed)
        self.samples: dict[tuple[str, str], list[tuple[float, float]]] = defaultdict(list)
        """What was measured, and its unit → moments and values."""
        self._due: list[str] = []
        """The kinds of faults that are left in this turn."""

    def conninfo(self, places: Sequence[int] = range(NODES), certs: Path | None = None) -> str:
        """Return a connection string that names some nodes in a random order."""
        hosts, ports = zip(*(self.nodes[at].address.split(":") for at in random.sample(places, len(places))))
        certs = certs or self.cluster.certs_dir
        tls = f"sslmode=verify-full sslrootcert={certs}/ca.crt sslcert={certs}/client.root.crt sslkey={certs}/client.root.key"
        return f"host={','.join(hosts)} port={','.join(ports)} user=root dbname=defaultdb connect_timeout=5 gssencmode=disable {tls}"

    def note(self, what: str) -> None:
        """Print a step with its time."""
        click.echo(f"{(time.monotonic() - self.began) / 60:5.1f} min  {what}")

    def soak(self, postgres: PostgresServer) -> None:
        """Run the work and the faults.  Raises TimeoutError if the cluster does not recover."""
        work, rest_s = self.work, min(self.seconds / 40, 30)
        create_tables(self.conninfo(), has_rows=True)
        self.began = time.monotonic()
        for step in (work.tpcc, work.tpcc, work.jobs, work.jobs):
            work.start(step, self.conninfo, 0.5)
        work.start(work.documents, self.conninfo, 1.0)
        work.start(work.backups, self.conninfo, 8 * rest_s)
        work.start(work.rounds, lambda: self.conninfo(range(SURVIVORS)), 3 * rest_s)
        work.start(work.migrations, self.conninfo, 4 * rest_s)
        self.note(f"all nodes run {RELEASE}")
        for at in range(NODES):
            self._suffer(self.began + self.seconds * (at + 2) / 60, rest_s)
            self._upgrade(at)
        wait_until(lambda: run(self.conninfo(), f"SET CLUSTER SETTING version = {formats.CLUSTER}") == [], "the new version")
        self._subscribe(postgres)
        self.note(f"all nodes are new, the version is {formats.CLUSTER}, and PostgreSQL has subscribed")
        threading.Thread(target=self._sample, daemon=True).start()
        # A slow upgrade lengthens the run, so that it never reaches into the second half.
        self._suffer(self.began + max(self.seconds, 2 * (time.monotonic() - self.began)), rest_s)
        self.ended = time.monotonic()
        self._stop.set()
        work.stop(PATIENCE_S)

    def _suffer(self, until: float, rest_s: float) -> None:
        """Inject each kind of fault in turn.  The clients must commit after each one."""
        while time.monotonic() + rest_s < until:
            time.sleep(rest_s)
            self._due = self._due or self.chance.sample(KINDS, len(KINDS))
            kind, for_s = self._due.pop(), self.chance.choice(FAULT_S)
            victims = [self.chance.randrange(SURVIVORS if kind == "kill" else 0, NODES)]
            with (self.directory / "faults.log").open("a") as log:
                log.write(f"{time.strftime('%T')} {kind}, node {self.nodes[victims[0]].node_id}, {for_s} s\n")
            self._timed(kind, victims, partial(self._acts()[kind], victims, for_s))
            count = len(self.work.acknowledged)
            wait_until(lambda count=count: len(self.work.acknowledged) > count + 5, f"commits after the fault '{kind}'")
            if ended := [node.node_id for node in self.nodes if not node.is_running]:
                raise RuntimeError(f"nodes {ended} have ended by themselves")
            if damaged := [str(path) for node in self.nodes for path in node.store.glob("damaged-*")]:
                raise RuntimeError(f"a node has found its store damaged: {damaged}")
        time.sleep(max(until - time.monotonic(), 0))

    def _acts(self) -> dict[str, Callable[[Sequence[int], float], None]]:
        return super()._acts() | {
            "slow node": lambda victims, for_s: throttle(self.nodes[victims[0]], self.chance.choice((0.02, 0.4)), ONSET_S + for_s),
            "overload": lambda victims, for_s: self.work.overload(self.conninfo(victims), ONSET_S + for_s, PATIENCE_S),
        }

    def _upgrade(self, at: int) -> None:
        wait_until(lambda: not self.cluster.command("node", "upgrade-check", self.cluster.url, patience_s=60).code, "upgrade-check")
        node = self.nodes[at]
        node.terminate()
        node.launcher = (*node.launcher[: -len(self.released)], *LAUNCHER)
        node.start(patience_s=START_S)

    def _subscribe(self, postgres: PostgresServer) -> None:
        certs = shutil.copytree(self.directory / "certs", postgres.folder / "certs")
        for path in (certs, *certs.iterdir()):
            shutil.chown(path, postgres.folder.owner())
        tables = ", ".join(table if columns == "*" else f"{table} ({columns})" for table, columns in COLUMNS.items())
        run(self.conninfo(), f"CREATE PUBLICATION soak FOR TABLE {tables}")
        create_tables(postgres.conninfo, has_rows=False)
        run(postgres.conninfo, f"CREATE SUBSCRIPTION soak CONNECTION '{self.conninfo(certs=certs)}' PUBLICATION soak")

    def _sample(self) -> None:
        while not self._stop.wait(SAMPLE_S):
            for node in self.nodes[:SURVIVORS]:
                with contextlib.suppress(OSError):
                    process = Path(f"/proc/{node.pid}")
                    size = int((process / "statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20
                    for unit, value in ("MiB", size), ("open files", len(os.listdir(process / "fd"))):
                        self.samples[f"node {node.node_id}", unit].append((time.monotonic(), value))

    def check_data(self, subscriber: str) -> None:
        """Check the database, its subscriber and its last backup."""
        work, source = self.work, self.conninfo()
        self.faults += work.check(source, work.acknowledged)
        self.faults += [f"inconsistent: {row}" for what in ("", " FROM INDEXES") for row in run(source, f"SHOW CONSISTENCY{what}")]
        # Transactions arrive in order, so this one is the last.
        run(source, "INSERT INTO ledger (n) VALUES (-1)")
        wait_until(lambda: is_copied(subscriber) and run(subscriber, "SELECT FROM ledger WHERE n = -1"), "the subscriber")
        for table, columns in COLUMNS.items():
            here, there = (Counter(run(one, f"SELECT {columns} FROM {table}")) for one in (source, subscriber))
            if here != there:
                self.faults.append(f"{table} of the subscriber lacks {(here - there).total()} rows, and has {(there - here).total()} more")
        if work.last_backup is not None:
            directory, before = work.last_backup
            run(source, f"RESTORE DATABASE defaultdb FROM '{directory}' INTO restored")
            self.faults += [f"last backup: {fault}" for fault in work.check(f"{source} dbname=restored", before)]
            self.note(f"checked {len(work.acknowledged):,} transactions, the subscriber, and the last backup with {len(before):,}")

    def check_levels(self) -> None:
        """Print the medians of the third and the last quarter, and note those that have grown."""
        latencies = {(kind, "ms"): self.work.latencies[kind] for kind in ("new_order", "payment", "queue")}
        length_s, is_judged = self.ended - self.began, self.seconds >= LEVEL_FROM_S
        click.echo(f"third quarter, last quarter{'' if is_judged else ' (too short a run to judge them)'}:")
        for (name, unit), samples in (self.samples | latencies).items():
            quarters = [[value for at, value in samples if (at - self.began) * 4 // length_s == quarter] for quarter in (2, 3)]
            third, last = (statistics.median(values or [math.nan]) for values in quarters)
            click.echo(f"  {name:10} {third:6.0f} {last:6.0f} {unit}")
            if is_judged and not last <= third * GROWTH_MAX[unit]:
                self.faults.append(f"{name} has grown from {third:.0f} to {last:.0f} {unit}")

    def finish(self) -> list[str]:
        """Stop the nodes, print the counts, and return all that is wrong."""
        work = self.work
        self._stop.set()
        work.stop(0)
        self.faults += [f"node {node.node_id} has ended by itself" for node in self.nodes if not node.is_running]
        self.close()
        for node in self.nodes:
            (node.store / "output.log").write_text("".join(node.lines))
            for log in (node.store / "output.log", *node.store.glob("dsdb.log*")):
                if count := log.read_text(errors="replace").count("Traceback (most recent call last)"):
                    self.faults.append(f"{log} has {count} tracebacks")
        counts = {"work": work.steps, "faults": Counter(span.kind for span in self.spans), "expected errors": work.errors}
        for title, counter in counts.items():
            click.echo(f"{title}: " + ", ".join(f"{name} {count:,}" for name, count in counter.items()))
        self.faults += [f"{name}: no step has succeeded" for name, count in work.steps.items() if not count]
        return self.faults + [f"{count} times: {text}" for text, count in work.faults.most_common(20)]


@click.command()
@click.option("--minutes", type=click.FloatRange(min=1), default=120.0, show_default=True)
@click.option("--seed", type=int, default=lambda: random.randrange(1 << 32))
def main(minutes: float, seed: int) -> None:
    """Upgrade six nodes, and keep them under load and faults."""
    if not namespaces.is_inside():
        if refusal := "it needs root" if os.geteuid() else namespaces.refusal():
            raise click.ClickException(f"the soak cannot run here: {refusal}")
        find_programs()  # installing PostgreSQL needs the machine's network
        namespaces.enter("tests.faults.soak", sys.argv[1:])
    # By default, the first process of a process namespace ignores this signal.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    directory = Path(tempfile.mkdtemp(prefix="dsdb-soak-"))
    click.echo(f"seed {seed}, {minutes:g} minutes, in {directory}")
    network = namespaces.NamespaceNetwork()  # PostgreSQL needs its loopback device
    with PostgresServer(settings=LOGICAL | {"autovacuum": "on"}) as postgres:
        soak = Soak(directory, seed, minutes * 60, network)
        try:
            soak.soak(postgres)
            soak.check_levels()
            soak.check_data(postgres.conninfo)
        except TimeoutError, RuntimeError, psycopg.Error:
            soak.faults.append(traceback.format_exc())
        finally:
            shutil.copy(postgres.folder / "log", directory / "postgres.log")
            faults = soak.finish()
    if faults:
        click.echo("\n".join(["BROKEN:", *faults, f"stores and logs are kept in {directory}"]))
        sys.exit(1)
    click.echo("no promise was broken")
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
