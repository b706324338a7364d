"""The application's writers: some loop, and one keeps a transaction open at a chosen place of a migration.

A transaction writes `items` before `events`, and at most one counter, so writers never deadlock with each other.
"""

import random
import re
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

from tests.lives.clients import DRIVERS, Client, PsycopgClient
from tests.lives.concurrent.ledger import COUNTERS, Entry, Item, Journal
from tests.lives.concurrent.life import Life, since
from tests.lives.concurrent.shape import CHECK, COLUMNS, COMMON_OWNERS, FOREIGN_KEY, NOT_NULL, OWNERS, UNIQUE, counter_code

_INSERT = f"INSERT INTO items ({COLUMNS}) VALUES ($1, $2, $3, $4, $5)"
_MERGE = (
    "MERGE INTO items USING (SELECT $1::int AS id) AS given ON items.id = given.id WHEN MATCHED THEN UPDATE SET n = $2::int "
    f"WHEN NOT MATCHED THEN INSERT ({COLUMNS}) VALUES (given.id, $2::int, $3::int, $4::int, $5::text)"
)


class Write(NamedTuple):
    """A statement, and the number of rows that it must report."""

    sql: str
    parameters: tuple[object, ...] = ()
    rows: int = 1

    def with_literals(self) -> str:
        values = ["NULL" if value is None else repr(value) for value in self.parameters]
        return re.sub(r"\$(\d)", lambda found: values[int(found[1]) - 1], self.sql)


class Writer:
    """One connection with its journal."""

    def __init__(self, life: Life, journal: Journal, client: Client, chance: random.Random) -> None:
        self.life, self.journal, self.client, self.chance = life, journal, client, chance
        self.sends_literals = chance.random() < 0.3
        if isinstance(client, PsycopgClient) and chance.random() < 0.5:
            client.connection.prepare_threshold = 0

    def plan(self, statements: int, violates: str = "") -> tuple[Entry, list[Write]]:
        """Draw a transaction.  violates: the SQLSTATE of a constraint that its first row shall violate."""
        entry = Entry(violates=violates)
        kinds = [self._insert] * 3 + [self._update, self._update, self._delete, self._upsert, self._insert_many, self._increase]
        kinds += [self._delete] * (len(self.journal.rows) // 10)
        writes = self._insert_violation(entry) if violates else []
        while len(writes) < statements:
            writes += self.chance.choice(kinds)(entry)
        if statements > 1 or (not violates and self.chance.random() < 0.15):
            if statements == 1:
                entry, writes = Entry(), []
            entry.events.append(self.journal.new_id())
            writes.append(Write("INSERT INTO events VALUES ($1)", (entry.events[0],)))
        return entry, writes

    def run(self, entry: Entry, writes: list[Write], *, before_end: Callable[[], object] | None = None, ending: str = "COMMIT") -> str:
        """Run a transaction, and return its outcome.  before_end: called while it is open."""
        is_block = len(writes) > 1 or before_end is not None or ending != "COMMIT"
        self.journal.begin(entry)
        state = self._send(entry, Write("BEGIN", rows=-1)) if is_block else ""
        for write in writes:
            state = state or self._send(entry, write)
        if is_block and not state:
            if before_end is not None:
                before_end()
            state = self._send(entry, Write(ending, rows=-1))
        if self.client.status != "idle":
            self.life.ask(self.client, "ROLLBACK")
        self.journal.end(entry, is_committed=not state and ending == "COMMIT")
        return state or ("ok" if ending == "COMMIT" else "rolled back")

    def _send(self, entry: Entry, write: Write) -> str:
        is_literal = self.sends_literals and not write.sql.startswith("COPY")
        answer = self.client.run(write.with_literals()) if is_literal else self.client.run(write.sql, write.parameters)
        self.life.judge("a writer", write.with_literals(), answer, since(entry.sent), [entry.violates])
        count = len(answer.rows) if answer.names else answer.tag.rpartition(" ")[2]
        if not answer.sqlstate and write.rows >= 0 and str(count) != str(write.rows):
            self.life.report("a write finds another number of rows", f"{write.with_literals()}\n{answer}")
        return answer.sqlstate

    def _new_item(self, entry: Entry) -> tuple[int, Item]:
        key = self.journal.new_id()
        entry.items[key] = item = Item(self.chance.randrange(1, 1000), key, self.chance.choice(COMMON_OWNERS), f"Note {key}")
        return key, item

    def _old_item(self, entry: Entry) -> tuple[int, Item] | None:
        rows = [(key, item) for key, item in self.journal.rows.items() if key not in entry.items and not is_violation(key, item)]
        return self.chance.choice(rows) if rows else None

    def _insert(self, entry: Entry) -> list[Write]:
        key, item = self._new_item(entry)
        return [Write(_INSERT, (key, *item))]

    def _insert_violation(self, entry: Entry) -> list[Write]:
        key, item = self._new_item(entry)
        entry.items[key] = item = {
            NOT_NULL: item._replace(note=None),
            FOREIGN_KEY: item._replace(owner=self.chance.choice((OWNERS["shops"][0], OWNERS["stalls"][-1]))),
            UNIQUE: item._replace(code=counter_code(COUNTERS[0])),
            CHECK: item._replace(code=-key),
        }[entry.violates]
        # A duplicate waits for a transaction that is changing the first row, which could close a cycle with a counter.
        entry.counter = 0
        return [Write(_INSERT, (key, *item))]

    def _insert_many(self, entry: Entry) -> list[Write]:
        rows = [(key, *item) for key, item in (self._new_item(entry) for _ in range(self.chance.randint(2, 6)))]
        if self.chance.random() < 0.5:
            return [Write(f"INSERT INTO items ({COLUMNS}) VALUES {', '.join(map(repr, rows))}", rows=len(rows))]
        return [Write(f"COPY items ({COLUMNS}) FROM STDIN", ("".join("\t".join(map(str, row)) + "\n" for row in rows),), -1)]

    def _update(self, entry: Entry) -> list[Write]:
        if (old := self._old_item(entry)) is None:
            return []
        key, item = old
        entry.items[key] = new = item._replace(n=item.n + 1, owner=self.chance.choice(COMMON_OWNERS))
        column = self.chance.choice(("id", "id", "code"))
        return [Write(f"UPDATE items SET n = n + 1, owner = $2 WHERE {column} = $1", (key, new.owner))]

    def _delete(self, entry: Entry) -> list[Write]:
        if (old := self._old_item(entry)) is None:
            return []
        entry.items[old[0]] = None
        return [Write("DELETE FROM items WHERE id = $1", (old[0],))]

    def _upsert(self, entry: Entry) -> list[Write]:
        key, item = (self.chance.random() < 0.5 and self._old_item(entry)) or self._new_item(entry)
        entry.items[key] = item = item._replace(n=self.chance.randrange(1, 1000))
        return [Write(self.chance.choice((f"{_INSERT} ON CONFLICT (id) DO UPDATE SET n = excluded.n", _MERGE)), (key, *item))]

    def _increase(self, entry: Entry) -> list[Write]:
        if entry.counter is not None:
            return []
        entry.counter = self.chance.choice(COUNTERS)
        writes = [Write("UPDATE items SET n = n + 1 WHERE id = $1", (entry.counter,))]
        if self.chance.random() < 0.3:
            writes.insert(0, Write("SELECT 1 FROM items WHERE id = $1 FOR UPDATE", (entry.counter,)))
        return writes


def is_violation(key: int, item: Item) -> bool:
    """Return whether a row violates one of the constraints that migrations add."""
    return item.code != key or item.note is None or item.owner not in COMMON_OWNERS


def remove_violations(writer: Writer) -> None:
    """Delete the writer's rows that would make migrations fail."""
    for key in [key for key, item in writer.journal.rows.items() if is_violation(key, item)]:
        while key in writer.journal.rows and not writer.life.is_spoilt:
            writer.run(Entry({key: None}), [Write("DELETE FROM items WHERE id = $1", (key,))])


def write_in_loop(life: Life, journal: Journal, may_write: threading.Event, pause_s: float) -> None:
    """Run small transactions until the life is over."""
    chance = life.random(f"writer {journal.number}")
    with life.connect(journal.number, DRIVERS[(journal.number + life.seed) % len(DRIVERS)]) as client:
        writer = Writer(life, journal, client, chance)
        took_s = 0.0
        # On a busy machine the pauses grow, or the writers would leave no time for the migration.
        while not life.is_over.wait(chance.uniform(0, 2 * max(pause_s, min(took_s, 1)))):
            if may_write.is_set():
                entry, writes = writer.plan(chance.choice((1, 1, 1, 2, 3)))
                before_end = (lambda: time.sleep(0.1)) if chance.random() < 0.05 else None
                ending = "ROLLBACK" if chance.random() < 0.05 else "COMMIT"
                life.counts["looping writer"][writer.run(entry, writes, before_end=before_end, ending=ending)] += 1
                took_s = entry.ended - entry.sent
