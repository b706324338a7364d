"""Flips a bit in a file of a stopped node, and goes on through repair and compaction until the cluster serves all its rows.

    prepare the stores, once ─▶ each seed: copy them ─▶ flip ─▶ start ─▶ read, drop a table, write, compact all files ─▶ read, check

    python -m tests.faults.damage --bits 200 [--seed N] [--nodes 1,3] [--burst BYTES]

A seed chooses the number of nodes, the node, the kind of file, the file, the bit, and whether reads or the compaction meet it first.
With --burst it overwrites so many bytes instead, which no checksum can correct.

Invariants:
- A read gives exactly the right rows, or an error.  Rows may be missing only after `dsdb debug salvage` has said so.
- A node of three returns to service unaided, with three sound replicas of each range.
- A single node returns by the command that its error names.  After a burst, that command may name a backup instead.
- No node ends with another code than 1, or starts again more than twice.
"""

import argparse
import hashlib
import random
import re
import shlex
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path

import dsdb
from dsdb.cli.processes import LAUNCHER as DSDB
from dsdb.cli.processes import NodeProcess, ProcessCluster
from tests import forked
from tests.faults.compacting_node import REQUEST

LAUNCHER = (sys.executable, "-m", "tests.faults.compacting_node")
OPTIONS = ("--dead-after", "5")
"""A new node gets replicas after this time at the latest."""
PATIENCE_S = 180.0
KINDS = {
    "rows": "db/*.sst:delta",
    "blocks": "db/*.sst:block",
    "block index": "db/*.sst:index",
    "raft log": "db/*.sst:raft",
    "replica state": "db/*.sst:meta",
    "end of a table file": "db/*.sst",
    "write-ahead log": "db/*.log",
    "MANIFEST": "db/MANIFEST-*",
    "CURRENT": "db/CURRENT",
    "options": "db/OPTIONS-* db/rocksdict-config.json",
    "others": "db/IDENTITY db/SYNCED db/LOG cluster.json",
}
"""Kinds of files: their patterns, and for table files their family."""
TAIL_BYTES = 300
"""The end of a table file has its footer and its lists of blocks."""
ROWS, BLOCK_ROWS = 1500, 6000
TABLES = {
    "plain": {number: f"{'new' if number % 7 == 0 else 'old'} {number}" for number in range(1, ROWS + 1) if number % 11},
    "bulk": {number: hashlib.md5(str(number).encode()).hexdigest()[:8] for number in range(1, BLOCK_ROWS + 1)},
}


class Failure(Exception):
    """An invariant is broken."""


class Unsalvageable(Exception):
    """`dsdb debug salvage` has named a backup as the only way."""


class Stores:
    """The stores of a stopped cluster, and the ports that its nodes know each other by."""

    def __init__(self, directory: Path, nodes: int, stack: ExitStack) -> None:
        self.directory = directory
        with ProcessCluster(directory, nodes=nodes) as cluster:
            cluster.wait_replicated(nodes)
            _execute(cluster.url, *_first_statements())
            # A clean stop leaves table files, and a kill leaves a write-ahead log.
            cluster.close()
            self.nodes = [(node.store.name, node.address) for node in cluster.nodes]
            for _, address in self.nodes:
                _reserve(address, stack)
            for node in cluster.nodes:
                node.launch()
            for node in cluster.nodes:
                node.wait_serving()
            _wait("a restart", lambda: _execute(cluster.url, "UPDATE plain SET v = 'new ' || id WHERE id % 7 = 0") is not None)
            _wait("a restart", lambda: _execute(cluster.url, "DELETE FROM plain WHERE id % 11 = 0") is not None)
            cluster.kill()


def _first_statements() -> list[str]:
    statements = [f"CREATE TABLE {name} (id INT PRIMARY KEY, v TEXT)" for name in ("plain", "bulk", "dropped")]
    statements += ["CREATE INDEX ON plain (v)", "ALTER TABLE bulk SPLIT AT VALUES (1)"]
    # Small statements write rows, and large ones blocks.
    for first in range(1, ROWS, 500):
        statements.append(f"INSERT INTO plain SELECT g, 'old ' || g FROM generate_series({first}, {first + 499}) g")
        statements.append(f"INSERT INTO dropped SELECT g, md5(g::text) FROM generate_series({first}, {first + 499}) g")
    return [*statements, f"INSERT INTO bulk SELECT g, left(md5(g::text), 8) FROM generate_series(1, {BLOCK_ROWS}) g"]


def _reserve(address: str, stack: ExitStack) -> None:
    """Keep the system from giving a node's port to another program between two cases.  The node can still listen there."""
    holder = stack.enter_context(socket.socket())
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", int(address.rpartition(":")[2])))


def _execute(url: str, *statements: str) -> list[tuple[object, ...]]:
    with dsdb.connect(url, autocommit=True) as connection:
        cursors = [connection.execute(statement) for statement in statements]
        return cursors[-1].fetchall() if cursors[-1].description else []


def _wait(what: str, is_done: Callable[[], bool]) -> None:
    deadline, last = time.monotonic() + PATIENCE_S, None
    while time.monotonic() < deadline:
        try:
            if is_done():
                return
        except dsdb.Error as error:
            last = error
        time.sleep(0.2)
    raise Failure(f"waited in vain for {what}; the last error was {last!r}")


def damage_file(store: Path, kind: str, chance: random.Random, burst: int) -> str:
    """Flip a bit in a file of some kind, or overwrite some bytes, and say where."""
    patterns, _, family = KINDS[kind].partition(":")
    paths = sorted(path for pattern in patterns.split() for path in store.glob(pattern) if path.stat().st_size)
    # The properties of a table file name its family, after the end of the key "rocksdb.column.family.name".
    path = chance.choice([path for path in paths if not family or f"name{family}".encode() in path.read_bytes()])
    content = bytearray(path.read_bytes())
    at = chance.randrange(len(content) - TAIL_BYTES if kind == "end of a table file" else 0, len(content))
    if burst:
        content[at : at + burst] = chance.randbytes(len(content[at : at + burst]))
    else:
        content[at] ^= 1 << chance.randrange(8)
    path.write_bytes(content)
    return f"byte {at} of {len(content)} in {path.name}"


class Case:
    """A copy of the stores with one damage, and its nodes."""

    def __init__(self, stores: Stores, directory: Path, seed: int, kind: str, burst: int = 0) -> None:
        shutil.copytree(stores.directory, directory)
        self._chance = random.Random(seed)
        self._nodes = [NodeProcess(directory / name, listen=at, launcher=LAUNCHER, options=OPTIONS) for name, at in stores.nodes]
        self._victim = self._chance.choice(self._nodes)
        self._url = f"dsdb://{self._victim.address}"
        self._is_burst = burst > 0
        self._salvaged: str | None = None
        """The output of `dsdb debug salvage`, once it has run."""
        self.place = damage_file(self._victim.store, kind, self._chance, burst)

    def run(self) -> str:
        """Return the outcome.  Raises Failure."""
        try:
            for node in self._nodes:
                node.launch()
            self._wait("the start", lambda: "serves at" in "".join(self._victim.lines))
            if self._chance.random() < 0.5:
                with suppress(dsdb.Error):
                    self._read()
            with suppress(dsdb.Error):
                _execute(self._url, "DROP TABLE dropped")
            self._compact()
            self._wait("a write", lambda: _execute(self._url, "INSERT INTO bulk VALUES (0, '') ON CONFLICT DO NOTHING") is not None)
            self._wait("all rows", self._read)
            if len(self._nodes) > 1:
                self._wait("three sound replicas", self._is_replicated)
            self._compact()
            return self._outcome()
        except Unsalvageable:
            return "needs a backup"
        finally:
            for node in self._nodes:
                node.kill()

    def _compact(self) -> None:
        request = self._victim.store / REQUEST
        request.touch()
        self._wait("a compaction", lambda: not request.exists())

    def _wait(self, what: str, is_done: Callable[[], bool]) -> None:
        def look() -> bool:
            self._keep_running()
            return is_done()

        _wait(what, look)

    def _keep_running(self) -> None:
        """Do what an operator would if the damaged node has ended."""
        victim = self._victim
        if sum("starts again" in line for line in victim.lines) > 2:
            raise Failure("the node starts again and again")
        if (ended := next((node for node in self._nodes if not node.is_running), None)) is None:
            return
        code = ended._process.returncode
        ended.kill()  # reads its last lines
        said = "".join(ended.lines[-3:])
        named = re.findall(r"`dsdb (debug salvage [^`]*)`", said)
        if code != 1 or not named or len(self._nodes) > 1 or self._salvaged is not None:
            raise Failure(f"a node has ended with code {code}: {said}")
        done = subprocess.run([*DSDB, *shlex.split(named[-1]), "--yes"], capture_output=True, text=True, check=False)
        self._salvaged = done.stdout + done.stderr
        if self._is_burst and ("RESTORE a backup" in self._salvaged or "the cluster's own data" in self._salvaged):
            raise Unsalvageable
        if done.returncode or (self._has_lost_rows and not self._is_burst):
            raise Failure(f"the command that the error names has not saved all rows: {self._salvaged}")
        victim.launch()

    @property
    def _has_lost_rows(self) -> bool:
        return "serves the rest" in (self._salvaged or "")

    def _read(self) -> bool:
        for table, expected in TABLES.items():
            rows = _execute(self._url, f"SELECT id, v FROM {table} WHERE id > 0 ORDER BY id")
            # Salvage reports rows that "may be missing or out of date", by their table.
            if rows != sorted(expected.items()) and not (self._has_lost_rows and re.search(rf"\b{table}\b", self._salvaged)):
                raise Failure(f"wrong rows in {table}: {sorted(set(rows) ^ set(expected.items()))[:10]}")
        if not self._has_lost_rows and _execute(self._url, "SELECT id FROM plain WHERE v = 'new 700'") != [(700,)]:
            raise Failure("wrong rows in the index of plain")
        return True

    def _is_replicated(self) -> bool:
        live = {node.node_id for node in self._nodes}
        ranges = _execute(self._url, "SELECT replicas, quarantined FROM system.ranges")
        if any(set(map(int, re.findall(r"\d+", str(replicas)))) != live or re.search(r"\d", str(bad)) for replicas, bad in ranges):
            return False
        return not _execute(self._url, "SHOW CONSISTENCY")

    def _outcome(self) -> str:
        logged = (self._victim.store / "dsdb.log").read_text()
        if "differs from that of" in logged:
            raise Failure("a replica had wrong rows that no checksum of a file showed")
        if self._salvaged is not None:
            return "salvage lost rows, and said so" if self._has_lost_rows else "salvage saved all rows"
        if "replaces node" in logged:
            if "replaces node" not in self.output():
                raise Failure("the node has not printed that it replaces another")
            return "rejoined as a new node"
        return "repaired its store unaided" if "the store is repaired" in logged else "no effect"

    def output(self) -> str:
        return "".join(self._victim.lines) + (self._salvaged or "")


def search(directory: Path, seeds: range, sizes: list[int], burst: int = 0) -> Counter[tuple[int, str, str]]:
    """Run a case for each seed, and count them by nodes, kind of file and outcome.  Keeps the stores of failed cases."""
    outcomes: Counter[tuple[int, str, str]] = Counter()
    with ExitStack() as stack:
        prepared = {nodes: Stores(directory / f"prepared-{nodes}", nodes, stack) for nodes in sorted(set(sizes))}
        for seed in seeds:
            nodes, kind = sizes[seed // len(KINDS) % len(sizes)], list(KINDS)[seed % len(KINDS)]
            case = Case(prepared[nodes], directory / f"seed-{seed}", seed, kind, burst)
            try:
                outcome = case.run()
                shutil.rmtree(directory / f"seed-{seed}")
            except Failure as failure:
                outcome = "FAILED"
                print(f"{failure}\n{case.output()}")
            print(f"seed {seed}: {nodes} nodes, {kind}, {case.place}: {outcome}", flush=True)
            outcomes[nodes, kind, outcome] += 1
    return outcomes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--bits", type=int, default=200, help="number of cases")
    parser.add_argument("--seed", type=int, default=1, help="of the first case")
    parser.add_argument("--nodes", type=lambda text: list(map(int, text.split(","))), default=[1, 3], help="sizes of clusters, in turns")
    parser.add_argument("--burst", type=int, default=0, metavar="BYTES", help="overwrite so many bytes instead of flipping a bit")
    options = parser.parse_args()
    if not set(options.nodes) <= {1, 3}:
        parser.error("--nodes takes 1 and 3")
    forked.install()
    directory = Path(tempfile.mkdtemp(prefix="dsdb-damage-"))
    outcomes = search(directory, range(options.seed, options.seed + options.bits), options.nodes, options.burst)
    for (nodes, kind, outcome), count in sorted(outcomes.items()):
        print(f"{count:4}  {nodes} nodes  {kind:20} {outcome}")
    if any(outcome == "FAILED" for _, _, outcome in outcomes):
        sys.exit(f"the stores of the failed cases are in {directory}")
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
