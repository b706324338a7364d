"""A changefeed on three nodes, whose node pauses at each step of its sending in turn, while the table changes and another node takes over.

    python -m tests.sim.feed_sim --minutes 5 --seed 1

The seed chooses the sink, the changes, and when the former node goes on.  What must hold:
- The receiver of docs/guides/changefeeds.md has a copy of the table, and gets at most one request from the former node.
- Kafka and a directory get nothing from the former node once they have something from the next one.  So the last row of each key is right.
"""

import http.client
import json
import logging
import math
import random
import re
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextvars import copy_context
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import click
import confluent_kafka
import greenlet
import pytest
import trio
from confluent_kafka import KafkaError, KafkaException

from dsdb.env import Address
from dsdb.files import writing
from dsdb.jobs import job_claim
from dsdb.jobs.change_feeds import http_sink, kafka_sink, sinks
from tests.jobs.test_row_ttl import run
from tests.node import hosts as simulated
from tests.node.hosts import Host, Hosts, has_replicas, until
from tests.sim.raft_checker import Violation
from tests.sim.simulated_time import freezer

GUIDE = Path(__file__).parents[2] / "docs" / "guides" / "changefeeds.md"
SINKS = ("http", "kafka", "files")
PIECE_ROWS = 2
CHANGES = (
    "UPDATE t SET n = n + 1",
    "UPDATE t SET n = n + 1; DELETE FROM t WHERE id % 2 = 0",
    "TRUNCATE t; INSERT INTO t SELECT i, -i FROM generate_series(2, 4) i",
    "UPDATE t SET n = n + 1; ALTER TABLE t ADD extra int; ALTER TABLE t DROP extra",
)
"""What happens to the table during a pause."""
REFILL = "INSERT INTO t SELECT i, 0 FROM generate_series(1, 5) i ON CONFLICT (id) DO UPDATE SET n = t.n + 1"
TAKE_OVER_S, SETTLE_S = 60.0, 4.0


def guides_receiver() -> Any:
    """Return the receiver that the guide shows."""
    names: dict[str, Any] = {}
    exec(re.findall(r"(?ms)^class TableCopy:.*?(?=^\S)", GUIDE.read_text())[0], names)
    return names["TableCopy"]()


class Outside:
    """The world outside the cluster.  It runs the threads of sinks as greenlets, which can stop in the middle of a call."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.hosts: list[Host] = []
        self.arrivals: list[tuple[Host, list[dict[str, Any]]]] = []
        """The rows of each request, file or batch of messages, and their sender."""
        self.receiver = guides_receiver()
        self.epochs: Counter[str] = Counter()
        """Of Kafka's transactional ids."""
        self.steps_left = math.inf
        """Steps of sinks before the next pause."""
        self.paused: Host | None = None
        self.paused_at = ""
        self.on_arrival: Callable[[], None] = lambda: None

    async def run_sync(self, function: Callable[..., Any], *arguments: object, **_: object) -> Any:
        await trio.lowlevel.checkpoint()
        thread = greenlet.greenlet(function)
        thread.gr_context = copy_context()
        result = thread.switch(*arguments)
        while not thread.dead:
            await trio.lowlevel.cancel_shielded_checkpoint()
            result = thread.switch()
        return result

    def sender(self) -> Host:
        task = trio.lowlevel.current_task()
        while not (found := [host for host in self.hosts if host.task is task]):
            task = task.parent_nursery.parent_task
        return found[0]

    def step(self, name: str) -> None:
        """Pause the node of the calling thread, if its time has come."""
        self.steps_left -= 1
        if self.steps_left < 0:
            self.steps_left, self.paused, self.paused_at = math.inf, self.sender(), name
            freezer().freeze(self.paused.task)
            greenlet.getcurrent().parent.switch()

    def arrive(self, rows: list[dict[str, Any]]) -> None:
        self.arrivals.append((self.sender(), rows))
        self.on_arrival()

    def last_rows(self) -> dict[int, dict[str, Any]]:
        """Return the copy of a receiver that applies all rows as they arrive."""
        last = {row["id"]: row for _, rows in self.arrivals for row in rows}
        return {key: row for key, row in last.items() if row["_change"] != "delete"}

    def install(self, patch: pytest.MonkeyPatch) -> None:
        patch.setattr(job_claim, "trio", SimpleNamespace(**vars(trio) | {"to_thread": self}))
        patch.setattr(http.client, "HTTPConnection", lambda *_, **__: Connection(self))
        patch.setattr(confluent_kafka, "Producer", lambda settings: Producer(self, settings.get("transactional.id")))
        patch.setattr(writing, "_sync", self._sync)
        for sink in (http_sink.HttpSink, kafka_sink.KafkaSink, sinks.FileSink):
            patch.setattr(sink, "piece_rows", PIECE_ROWS * (2 if sink is http_sink.HttpSink else 1))
        patch.setattr(http_sink, "REQUEST_ROWS", PIECE_ROWS)
        # Sinks measure real time, which the seed does not decide.
        for module in (http_sink, kafka_sink):
            patch.setattr(module, "time", SimpleNamespace(monotonic=trio.current_time), raising=False)
        folder = sinks.Folder
        patch.setattr(sinks, "Folder", lambda place: self.step("before a file begins") or folder(place))

    def _sync(self, path: str) -> None:
        """A file is synced before it gets its name, and its directory afterwards."""
        if Path(path) == self.directory:
            for file in sorted(self.directory.glob("*.jsonl")):
                self.arrive([json.loads(line) for line in file.read_text().splitlines()])
                file.unlink()
        self.step("after a file" if Path(path) == self.directory else "before a file ends")


class Connection:
    """Stands for a connection to the guide's receiver."""

    def __init__(self, outside: Outside) -> None:
        self._outside = outside

    def connect(self) -> None:
        self._outside.step("while it connects")

    def request(self, method: str, target: str, body: bytes, headers: object) -> None:
        self._outside.step("before a request")
        self._outside.receiver.receive(parsed := json.loads(body))
        self._outside.arrive(parsed["rows"])

    def getresponse(self) -> SimpleNamespace:
        self._outside.step("after a request")
        return SimpleNamespace(status=204)

    def close(self) -> None:
        """Nothing is open."""


class Producer:
    """Stands for a client of a topic with one partition.  librdkafka's mock brokers do not fence, and need real time."""

    def __init__(self, outside: Outside, transactional_id: str | None) -> None:
        self._outside, self._id, self._epoch = outside, transactional_id, 0
        self._queue: list[tuple[bytes, Any]] = []

    def __len__(self) -> int:
        return len(self._queue)

    @property
    def _is_fenced(self) -> bool:
        return self._id is not None and self._epoch != self._outside.epochs[self._id]

    def init_transactions(self, timeout_s: float) -> None:
        self._outside.step("before it registers")
        self._outside.epochs[self._id] += 1
        self._epoch = self._outside.epochs[self._id]

    def produce(self, topic: str, value: bytes, key: bytes | None, partition: int, on_delivery: Any) -> None:
        self._queue.append((value, on_delivery))

    def flush(self, timeout_s: float) -> int:
        if self._queue:
            self._outside.step("with messages in its client")
            sent, self._queue = self._queue, []
            if not self._is_fenced:
                self._outside.arrive([row for value, _ in sent if "id" in (row := json.loads(value))])
            for _, on_delivery in sent:
                on_delivery(KafkaError(KafkaError._FENCED) if self._is_fenced else None, None)
        return 0

    def commit_transaction(self, timeout_s: float) -> None:
        self._outside.step("before it commits")
        if self._is_fenced:
            raise KafkaException(KafkaError(KafkaError._FENCED))

    def list_topics(self, topic: str, timeout_s: float) -> SimpleNamespace:
        return SimpleNamespace(topics={topic: SimpleNamespace(error=None, partitions=[0])})

    def purge(self) -> None:
        self._queue = []

    def poll(self, timeout_s: float = 0) -> None:
        """Messages leave only with `flush`, which is the latest possible time."""

    begin_transaction = abort_transaction = poll


class FeedSimulation:
    """One run."""

    def __init__(self, seed: int, outside: Outside, events: Counter[str]) -> None:
        self.sink, self.chance = SINKS[seed % len(SINKS)], random.Random(seed)
        self.outside, self.events = outside, events

    async def run(self, hosts: Hosts) -> None:
        first = await hosts.start(Host("a", Address("10.0.0.1", 7432)))
        others = [await hosts.start(Host(name, Address(f"10.0.0.{at}", 7432)), first) for at, name in ((2, "b"), (3, "c"))]
        self.outside.hosts = [first, *others]
        await until(lambda: has_replicas(first, {1, 2, 3}))
        place = {"http": "http://127.0.0.1:1/", "kafka": "kafka://127.0.0.1:1/t", "files": self.outside.directory}[self.sink]
        await run(first, "CREATE TABLE t (id int PRIMARY KEY, n int)")
        await run(first, f"CREATE CHANGEFEED f FOR TABLE t INTO '{place}' WITH (interval '1s')")
        steps = 0
        while await self.pause_after(steps):
            steps += 1

    async def pause_after(self, steps: int) -> bool:
        """Have a round sent, and pause its node after some steps.  Return False if the round has fewer."""
        outside = self.outside
        client = self.chance.choice(outside.hosts)
        await run(client, "ALTER CHANGEFEED f PAUSE")
        await run(client, REFILL)
        await trio.sleep(2)
        outside.steps_left, outside.paused = steps, None
        await run(client, "ALTER CHANGEFEED f RESUME")
        await trio.sleep(SETTLE_S)
        if (former := outside.paused) is None:
            return False
        self.events[f"paused {outside.paused_at}"] += 1
        client, before = self.chance.choice([host for host in outside.hosts if host is not former]), len(outside.arrivals)
        await self.take_over(client, former)
        await trio.sleep(SETTLE_S)
        await self.check(client, former, [sender for sender, _ in outside.arrivals[before:]])
        return True

    async def take_over(self, client: Host, former: Host) -> None:
        """Change the table.  Let the former node go on after some arrivals from the next one, or after all of them."""
        outside, is_sending = self.outside, trio.Event()
        arrivals_left = self.chance.choice([1, 2, 3, 4, math.inf, math.inf])

        def count() -> None:
            nonlocal arrivals_left
            is_sending.set()
            arrivals_left -= 1
            if not arrivals_left:
                self.events["went on within the next node's round"] += 1
                freezer().thaw(former.task)

        await until(lambda: succeeds(client, "SELECT count(*) FROM t"))
        outside.on_arrival = count
        await until(lambda: succeeds(client, self.chance.choice(CHANGES)))
        with trio.fail_after(TAKE_OVER_S):
            await is_sending.wait()
        await trio.sleep(2)
        outside.on_arrival = lambda: None
        freezer().thaw(former.task)

    async def check(self, client: Host, former: Host, senders: list[Host]) -> None:
        outside, wanted = self.outside, dict(await run(client, "SELECT id, n FROM t"))
        where = f"{self.sink}, paused {outside.paused_at}"
        late = senders.count(former)
        self.events["late requests"] += late
        if late > (self.sink == "http"):
            raise Violation(f"{where}: the former node has sent {late} times after the next one")
        copy = {key: row["n"] for key, row in (outside.receiver.rows if self.sink == "http" else outside.last_rows()).items()}
        if copy != wanted:
            raise Violation(f"{where}: the copy has {copy} instead of {wanted}")


async def succeeds(host: Host, text: str) -> bool:
    await run(host, text)
    return True


def simulate(seed: int, events: Counter[str] | None = None) -> None:
    """Run one seed.  Raises Violation."""
    with tempfile.TemporaryDirectory() as directory, pytest.MonkeyPatch.context() as patch:
        outside = Outside(Path(directory))
        outside.install(patch)
        simulated.simulate(FeedSimulation(seed, outside, Counter() if events is None else events).run, seed)


@click.command(help=__doc__)
@click.option("--minutes", default=0.0, help="Run the following seeds too, for so long.")
@click.option("--seed", default=1, help="The first seed.")
def main(minutes: float, seed: int) -> None:
    logging.disable(logging.WARNING)
    events: Counter[str] = Counter()
    end = time.monotonic() + 60 * minutes
    while not events["seeds"] or time.monotonic() < end:
        try:
            simulate(seed + events["seeds"], events)
        except Exception:
            click.echo(f"failed: python -m tests.sim.feed_sim --seed {seed + events['seeds']}")
            raise
        events["seeds"] += 1
    click.echo(", ".join(f"{name}: {count}" for name, count in sorted(events.items())))


if __name__ == "__main__":
    main()
