# needs: pydbzengine psycopg[binary]
# apt: openjdk-17-jre-headless
"""Debezium's snapshot and stream. Killed three times within large transactions, it goes on at other nodes with no gap or repeat."""

import json
import os
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from urllib.parse import urlsplit

import psycopg

EVENTS = Path("events.jsonl")


def events():
    return [json.loads(line) for line in EVENTS.read_text().split("\n")[:-1]]


def consume(url, count, is_last):
    """Run Debezium until it has stored the position after `count` events.  Runs in a process of its own."""
    from pydbzengine import BasePythonChangeHandler, DebeziumJsonEngine

    class Handler(BasePythonChangeHandler):
        def handleJsonBatch(self, records):
            if len(events()) >= count:
                os._exit(0)
            with EVENTS.open("a") as file:
                file.writelines([f"{record.value()}\n" for record in records if str(record.destination()) == "shop.public.items"])
            if is_last and len(events()) >= count:
                os._exit(0)

    server = urlsplit(url)
    properties = {
        "name": "shop",
        "topic.prefix": "shop",
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput",
        "database.hostname": server.hostname,
        "database.port": server.port,
        "database.user": server.username,
        "database.password": "",
        "database.dbname": server.path[1:],
        "offset.storage": "org.apache.kafka.connect.storage.FileOffsetBackingStore",
        "offset.storage.file.filename": "offsets",
        "offset.flush.interval.ms": 0,
        "max.batch.size": 100,
        "slot.retry.delay.ms": 1000,
        "slot.max.retries": 30,
        "provide.transaction.metadata": "true",
        "tombstones.on.delete": "false",
        "converter.schemas.enable": "false",
    }
    DebeziumJsonEngine(properties, Handler(), jvm_opts=["-XX:TieredStopAtLevel=1"]).run()
    sys.exit("Debezium has ended by itself")


def start(url, count, is_last=False):
    return subprocess.Popen([sys.executable, __file__, url, str(count), *["last"] * is_last])


def wait(consumer, count=float("inf")):
    """Wait for some events, or for the end of the consumer."""
    deadline = time.monotonic() + 180
    while consumer.poll() is None and len(events()) < count:
        if time.monotonic() > deadline:
            consumer.kill()
        time.sleep(0.2)
    assert not consumer.returncode, f"Debezium has stopped after {len(events())} events"


def main(url):
    urls = [url, *os.environ.get("OTHER_URLS", "").split()] * 4
    first, second = [psycopg.connect(each, autocommit=True) for each in urls[:2]]
    first.execute("CREATE TABLE items (id INT PRIMARY KEY, n INT NOT NULL, name TEXT, at TIMESTAMPTZ DEFAULT now(), tags JSONB)")
    insert = """INSERT INTO items (id, n, name, tags) SELECT i, 0, 'é' || i, '{"a": 1}' FROM generate_series(%s::int, %s::int) AS i"""
    first.execute(insert, (1, 50))
    EVENTS.write_text("")
    wait(consumer := start(urls[0], 350), 50)
    # Debezium repeats the first transaction after its snapshot, if it stops there.
    first.execute(insert, (51, 51))
    second.execute(insert, (1001, 2000))
    wait(consumer)
    assert len(events()) < 1051
    second.execute(insert, (52, 52))
    first.execute("UPDATE items SET n = n + 1 WHERE id > 1000")
    second.execute("DELETE FROM items WHERE id > 1800")
    first.execute(insert, (53, 53))
    for other, count in zip(urls[1:], (700, 1500)):
        wait(start(other, count))
    wait(start(urls[3], 2253, is_last=True))

    found, copy = events(), {}
    assert Counter(event["op"] for event in found) == {"r": 50, "c": 1003, "u": 1000, "d": 200}
    for event in found:
        if event["op"] == "d":
            del copy[event["before"]["id"]]
        else:
            copy[event["after"]["id"]] = tuple(event["after"][column] for column in ("id", "n", "name"))
    assert sorted(copy.values()) == first.execute("SELECT id, n, name FROM items ORDER BY id").fetchall()
    positions = [event["source"]["lsn"] for event in found[50:]]
    assert positions == sorted(set(positions))
    while first.execute("SELECT active FROM pg_replication_slots WHERE slot_name = 'debezium'").fetchone()[0]:
        time.sleep(0.2)
    first.execute("SELECT pg_drop_replication_slot('debezium')")
    print("ok")


if len(sys.argv) > 2:
    consume(sys.argv[1], int(sys.argv[2]), len(sys.argv) > 3)
main(sys.argv[1])
