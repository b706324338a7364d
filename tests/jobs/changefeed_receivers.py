"""An HTTP server and Kafka brokers that receive changefeeds, and a database that sends them."""

import json
import threading
import time
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

import dsdb
from dsdb.driver.connection import Connection
from dsdb.jobs.change_feeds import feed_run
from dsdb.jobs.runner import JobRunner
from dsdb.sql.admin import feed_commands

QUICKLY = "WITH (interval '20ms')"


class Receiver(ThreadingHTTPServer):
    """Refuses the first request.  answer: gives the status for a body, once no refusals are left."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.refusals = 1
        self.answer: Callable[[bytes], int] = lambda body: 204
        self.received: list[dict[str, Any]] = []
        self.sizes: list[int] = []
        self.users: set[str | None] = set()
        self.paths: set[str] = set()
        self.url = f"http://127.0.0.1:{self.server_port}"

    @property
    def rows(self) -> list[dict[str, Any]]:
        return [row for body in self.received for row in body["rows"]]


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_refused = self.server.refusals > 0
        self.server.refusals -= is_refused
        status = 503 if is_refused else self.server.answer(body)
        if status == 204:
            self.server.sizes.append(len(body))
            self.server.users.add(self.headers["Authorization"])
            self.server.paths.add(self.path)
            self.server.received.append(json.loads(body))
        self.send_response(status)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


@pytest.fixture
def receiver() -> Iterator[Receiver]:
    with Receiver() as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def connection(monkeypatch: pytest.MonkeyPatch) -> Iterator[Connection]:
    monkeypatch.setattr(JobRunner, "poll_s", 0.05)
    monkeypatch.setattr(feed_run, "RETRY_MAX_S", 0.05)
    monkeypatch.setattr(feed_commands, "INTERVAL_MS_MIN", 20)
    with dsdb.connect(autocommit=True) as opened:
        yield opened


def wait_for(check: Callable[[], object]) -> None:
    until = time.monotonic() + 60
    while not check():
        assert time.monotonic() < until
        time.sleep(0.02)


@pytest.fixture(scope="module")
def brokers() -> Iterator[str]:
    """Two brokers on the loopback interface, which live as long as this client."""
    client = Producer({"test.mock.num.brokers": 2, "log_level": 0})
    yield ",".join(f"{broker.host}:{broker.port}" for broker in client.list_topics(timeout=10).brokers.values())
    client.close()


def messages_in(brokers: str, topic: str, is_enough: Callable[[list[tuple[bytes | None, Any]]], object]) -> list[tuple[bytes | None, Any]]:
    """Read the keys and values of a topic until they are enough."""
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": "g", "log_level": 0, "fetch.wait.max.ms": 20})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(4)])
    found: list[tuple[bytes | None, Any]] = []

    def read() -> object:
        found.extend((each.key(), json.loads(each.value() or b"null")) for each in consumer.consume(100, timeout=0.05) if not each.error())
        return is_enough(found)

    wait_for(read)
    consumer.close()
    return found
