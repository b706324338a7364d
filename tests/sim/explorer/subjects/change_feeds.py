"""A changefeed sends a round of several pieces to each kind of sink, while the rival changes the table."""

import http.client
import json
import re
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from dsdb.files import writing
from dsdb.files.folders import Folder
from dsdb.files.locations import unreachable
from dsdb.jobs import ChangeFeeds
from dsdb.jobs.change_feeds import http_sink, kafka_sink, sinks
from tests.checkers.history import Violation
from tests.sim.explorer.cluster import Cluster
from tests.sim.explorer.steps import Steps
from tests.sim.explorer.subject import Subject
from tests.sim.explorer.subjects.jobs import CLAIMS, OF_ALL_JOBS

GUIDE = Path(__file__).parents[4] / "docs" / "guides" / "changefeeds.md"
ROWS, PIECE_ROWS = 6, 2
TAKE_OVER_S, SETTLE_S = 40.0, 2.0
OF_ALL_FEEDS = (*OF_ALL_JOBS, "Claim", "change_feeds", "ChangeFeeds", "FeedRun", "next_step")
"""The steps with which feeds read, whatever their sink."""
Change = dict[str, Any]


class Feed(Subject):
    """The receiver's copy must become the table."""

    modules = ("dsdb.jobs.change_feeds", CLAIMS)
    jobs = (ChangeFeeds,)
    skipped = OF_ALL_FEEDS
    place: str
    changes = ("UPDATE items SET round = round + 1", "DELETE FROM items WHERE id % 2 = 0")
    """The rival's."""
    resumes_after: int | None = None
    """The former node goes on after so many arrivals from the next one; by default, when that has sent everything."""

    def __init__(self, steps: Steps) -> None:
        super().__init__(steps)
        self.arrivals: list[list[Change]] = []
        """The rows of each request, file or batch of messages."""
        self.has_rival_written = False
        self.on_arrival: Callable[[], None] = lambda: None

    def install(self, patch: pytest.MonkeyPatch) -> None:
        for module in (http_sink, kafka_sink):
            patch.setattr(module, "time", SimpleNamespace(monotonic=trio.current_time))

    def arrive(self, rows: list[Change]) -> None:
        self.steps.note_effect("the sink")
        self.arrivals.append(rows)
        self.on_arrival()

    def copy(self) -> dict[int, Change]:
        """Return the rows of a receiver that applies all changes as they arrive."""
        last = {row["id"]: row for rows in self.arrivals for row in rows}
        return {key: row for key, row in last.items() if row["_change"] != "delete"}

    async def difference(self, cluster: Cluster) -> str:
        """Describe how the copy differs from the table, if it does."""
        with trio.move_on_after(5):
            wanted = {int(key): int(round) for key, round in await cluster.run("SELECT id, round FROM items")}
            found = {key: row["round"] for key, row in self.copy().items()}
            return "" if found == wanted else f"the copy has {found} instead of {wanted}"
        return "the table cannot be read"

    async def wait_copied(self, cluster: Cluster) -> None:
        give_up_at = trio.current_time() + 2 * TAKE_OVER_S
        while difference := await self.difference(cluster):
            if trio.current_time() > give_up_at:
                raise Violation(difference)
            await trio.sleep(1)

    async def set_up(self, cluster: Cluster) -> None:
        await cluster.run(
            "CREATE TABLE items (id int PRIMARY KEY, round int NOT NULL, touched int NOT NULL DEFAULT 0)",
            f"INSERT INTO items SELECT id, 0 FROM generate_series(1, {ROWS}) id",
            f"CREATE CHANGEFEED f FOR TABLE items INTO '{self.place}' WITH (interval '1s')",
        )
        await self.wait_copied(cluster)
        await cluster.run("ALTER CHANGEFEED f PAUSE", "UPDATE items SET round = 1")

    async def operate(self, cluster: Cluster) -> None:
        await cluster.run("ALTER CHANGEFEED f RESUME")
        await self.wait_copied(cluster)

    async def rival(self, cluster: Cluster) -> None:
        await cluster.run(*self.changes)
        self.has_rival_written = True

    async def cancel(self, cluster: Cluster) -> None:
        await cluster.run("ALTER CHANGEFEED f PAUSE", "ALTER CHANGEFEED f RESUME")

    async def wait_replaced(self, cluster: Cluster) -> None:
        has_come, before = trio.Event(), len(self.arrivals)
        if self.resumes_after is not None:
            self.on_arrival = lambda: has_come.set() if len(self.arrivals) - before >= self.resumes_after else None
        with trio.move_on_after(TAKE_OVER_S):
            while not has_come.is_set() and (not self.has_rival_written or await self.difference(cluster)):
                with trio.move_on_after(2):
                    await has_come.wait()

    async def check(self, cluster: Cluster) -> None:
        await self.wait_copied(cluster)
        await trio.sleep(SETTLE_S)
        if difference := await self.difference(cluster):
            raise Violation(difference)
        await cluster.run("DROP CHANGEFEED f")


class HttpFeed(Feed):
    """The receiver is that of the guide.  The subject stands for each connection to it."""

    name = "HTTP changefeed"
    place = "http://127.0.0.1:1/"
    skipped = ("sync", "ChangeFeeds", "next_step")
    late_effects_max = 1

    def install(self, patch: pytest.MonkeyPatch) -> None:
        super().install(patch)
        names: dict[str, Any] = {}
        exec(re.findall(r"(?ms)^class TableCopy:.*?(?=^\S)", GUIDE.read_text())[0], names)
        self.receiver = names["TableCopy"]()
        patch.setattr(http.client, "HTTPConnection", lambda *_, **__: Connection(self))
        patch.setattr(http_sink.HttpSink, "piece_rows", 2 * PIECE_ROWS)
        patch.setattr(http_sink, "REQUEST_ROWS", PIECE_ROWS)

    def copy(self) -> dict[int, Change]:
        return self.receiver.rows


class Connection:
    """Stands for a connection to an HTTP server."""

    def __init__(self, feed: HttpFeed) -> None:
        self._feed = feed

    def connect(self) -> None:
        self._feed.steps.outside_in_thread("connect")

    def request(self, method: str, target: str, body: bytes, headers: object) -> None:
        self._body = json.loads(body)

    def getresponse(self) -> SimpleNamespace:
        self._feed.steps.outside_in_thread("post", self._receive)
        return SimpleNamespace(status=204)

    def _receive(self) -> None:
        self._feed.receiver.receive(self._body)
        self._feed.arrive(self._body["rows"])

    def close(self) -> None:
        """Nothing is open."""


class KafkaFeed(Feed):
    """The topic has one partition."""

    name = "Kafka changefeed"
    place = "kafka://127.0.0.1:1/t"

    def install(self, patch: pytest.MonkeyPatch) -> None:
        super().install(patch)
        self.epochs: Counter[str] = Counter()
        """Of the transactional ids."""
        patch.setattr("confluent_kafka.Producer", lambda settings: Producer(self, settings.get("transactional.id")))
        patch.setattr(kafka_sink.KafkaSink, "piece_rows", PIECE_ROWS)


class Producer:
    """Stands for Kafka's client.  librdkafka's mock brokers do not fence, and need real time."""

    def __init__(self, feed: KafkaFeed, transactional_id: str | None) -> None:
        self._feed, self._id, self._epoch = feed, transactional_id, 0
        self._queue: list[tuple[bytes, Any]] = []

    def __len__(self) -> int:
        return len(self._queue)

    def _ask(self, name: str, effect: Callable[[], None] = lambda: None) -> Any:
        """Make a request as a step, and return its error, if it has one."""
        from confluent_kafka import KafkaError

        try:
            self._feed.steps.outside_in_thread(name, effect)
        except OSError:
            return KafkaError(KafkaError._TIMED_OUT, retriable=True)
        return KafkaError(KafkaError._FENCED) if self._is_fenced else None

    def _require(self, name: str, effect: Callable[[], None] = lambda: None) -> None:
        from confluent_kafka import KafkaException

        if (error := self._ask(name, effect)) is not None:
            raise KafkaException(error)

    @property
    def _is_fenced(self) -> bool:
        return self._id is not None and self._epoch != self._feed.epochs[self._id]

    def init_transactions(self, timeout_s: float) -> None:
        def register() -> None:
            self._feed.epochs[self._id] += 1
            self._epoch = self._feed.epochs[self._id]

        self._require("register", register)

    def produce(self, topic: str, value: bytes, key: bytes | None, partition: int, on_delivery: Any) -> None:
        self._queue.append((value, on_delivery))

    def flush(self, timeout_s: float) -> int:
        sent, self._queue = self._queue, []
        if sent:
            rows = [row for value, _ in sent if "id" in (row := json.loads(value))]
            error = self._ask("send messages", lambda: None if self._is_fenced else self._feed.arrive(rows))
            for _, on_delivery in sent:
                on_delivery(error, None)
        return 0

    def commit_transaction(self, timeout_s: float) -> None:
        self._require("commit messages")

    def list_topics(self, topic: str, timeout_s: float) -> SimpleNamespace:
        return SimpleNamespace(topics={topic: SimpleNamespace(error=None, partitions=[0])})

    def purge(self) -> None:
        self._queue = []

    def poll(self, timeout_s: float = 0) -> None:
        """Messages leave only with `flush`, which is the latest possible time."""

    begin_transaction = abort_transaction = poll


class FileFeed(Feed):
    """The receiver takes each file as it appears."""

    name = "file changefeed"

    def install(self, patch: pytest.MonkeyPatch) -> None:
        super().install(patch)
        patch.setattr(sinks, "Folder", self._open)
        patch.setattr(writing, "_sync", self._sync)
        patch.setattr(sinks.FileSink, "piece_rows", PIECE_ROWS)

    def _open(self, place: str) -> Folder:
        """Fail as the methods of a folder do."""
        try:
            return self.steps.outside_in_thread("open the directory", lambda: Folder(place))
        except OSError as error:
            raise unreachable(place, error) from None

    def _sync(self, path: str) -> None:
        """A file is synced before it gets its name, and its directory afterwards."""
        if path == self.place:
            for file in sorted(Path(path).glob("*.jsonl")):
                self.arrive([json.loads(line) for line in file.read_text().splitlines()])
                file.unlink()
        self.steps.outside_in_thread("after a file" if path == self.place else "finish a file")

    async def set_up(self, cluster: Cluster) -> None:
        self.place = str(cluster.directory)
        await super().set_up(cluster)

    async def check(self, cluster: Cluster) -> None:
        await super().check(cluster)
        await trio.sleep(SETTLE_S)
        if left := [file.name for file in cluster.directory.iterdir()]:
            raise Violation(f"unfinished files are left behind: {left}")


def within_round(feed: type[Feed], arrivals: int, *changes: str) -> type[Feed]:
    """Return a subject whose former node goes on in the middle of the next one's round, after other changes of the table."""
    fields = {"faults": ("pause",), "skipped": OF_ALL_FEEDS, "resumes_after": arrivals, "changes": changes}
    return type(f"Resumed{feed.__name__}", (feed,), {"name": f"{feed.name}, resumed within a round", **fields})


REFILLED = ("TRUNCATE items; INSERT INTO items SELECT id, -id FROM generate_series(2, 4) id",)
ALTERED = ("UPDATE items SET round = 2", "ALTER TABLE items ADD IF NOT EXISTS extra int", "ALTER TABLE items DROP IF EXISTS extra")
SUBJECTS = (
    *(HttpFeed, KafkaFeed, FileFeed),
    *(within_round(HttpFeed, 4, *REFILLED), within_round(KafkaFeed, 1, *ALTERED), within_round(FileFeed, 2, *REFILLED)),
)
