"""One concurrent life: its database, its ledger and its findings, and the checks that all its clients share."""

import collections
import contextlib
import math
import random
import threading
import time
import traceback
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import NamedTuple

from tests.lives.clients import Answer, Client, PsycopgClient
from tests.lives.concurrent.ledger import Item, Ledger, Span
from tests.lives.concurrent.shape import INDEXES, TYPES, Shape
from tests.lives.servers import DATABASE, Servers

SERIALIZATION_FAILURE, DEADLOCK, UNDEFINED_COLUMN = "40001", "40P01", "42703"
_N = "coalesce(to_jsonb(items) ->> 'n', to_jsonb(items) ->> 'm')::bigint"
"""The column `n`, also while it is moved away."""
ITEMS = f"SELECT id, {_N}, code, owner, note, 1 FROM items"
_ROWS = f"{ITEMS} UNION ALL SELECT id, 0, 0, 0, '', 0 FROM events"


class Finding(NamedTuple):
    """A fault."""

    title: str
    detail: str
    migration: str
    """The latest migration at that time, with the steps of the open writer."""


class FaultError(Exception):
    """A client cannot go on.  The arguments are a title and details."""


class Snapshot(NamedTuple):
    """The rows of both tables, and when they were read."""

    items: dict[int, Item]
    events: set[int]
    span: Span


class Life:
    """The state that the threads of a life share."""

    def __init__(self, servers: Servers, seed: int, mode: str, *, is_on_postgres: bool) -> None:
        self.servers, self.seed, self.mode, self.is_on_postgres = servers, seed, mode, is_on_postgres
        self.ledger = Ledger()
        self.findings: list[Finding] = []
        self.counts: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
        """The outcomes of each kind of work."""
        self.migration: list[str] = []
        """The lines for `Finding.migration`."""
        self.is_over = threading.Event()
        self.is_spoilt = False
        """Whether a write was lost or has an unknown outcome, so that later checks would only repeat that."""
        self.dumps: list[Span] = []
        """When pg_dump ran."""
        self.moves: list[Span] = []
        """When the column `n` may have had another name."""
        self._threads: list[threading.Thread] = []

    def random(self, purpose: str) -> random.Random:
        return random.Random(f"{self.seed} {purpose}")

    def connect(self, node: int, driver: str = "native", database: str = DATABASE) -> contextlib.closing[Client]:
        """Connect to a node, by any number."""
        if self.is_on_postgres:
            return contextlib.closing(PsycopgClient(self.servers.postgres, database, "binary" if driver == "native" else driver))
        return contextlib.closing(self.servers.connect(driver, node % self.servers.nodes + 1, database))

    def start(self, work: Callable[..., None], *arguments: object) -> threading.Thread:
        """Run `work(self, *arguments)` in a thread."""

        def run() -> None:
            with self.reporting():
                work(self, *arguments)

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()
        return self._threads[-1]

    def stop(self) -> None:
        """Let all threads finish their present work."""
        self.is_over.set()
        for thread in self._threads:
            thread.join()

    @contextlib.contextmanager
    def reporting(self) -> Iterator[None]:
        """Turn an exception into a finding, and end the life."""
        try:
            yield
        except FaultError as error:
            self.spoil([error.args])
        except Exception as error:
            self.spoil([(f"a client stops with {type(error).__name__}", traceback.format_exc())])

    def report(self, title: str, detail: str) -> None:
        if not self.is_spoilt:
            self.findings.append(Finding(title, detail, "\n".join(self.migration)))

    def spoil(self, faults: Iterable[tuple[str, str]], where: str = "") -> None:
        """Report the first fault, if there is one, and end the life then."""
        for title, detail in faults:
            self.report(title, f"{where}: {detail}" if where else detail)
            self.is_spoilt = True
            self.is_over.set()
            return

    def judge(self, who: str, sql: str, answer: Answer, span: Span, allowed: Collection[str] = ()) -> None:
        """Report an error that PostgreSQL would not give.  Raises FaultError if the outcome of the statement is unknown."""
        state = answer.sqlstate
        if not state or state in allowed or (self.mode == "strict" and state in (SERIALIZATION_FAILURE, DEADLOCK)):
            return
        if (state == DEADLOCK and self._may_deadlock(span)) or (state == UNDEFINED_COLUMN and any(map(span.overlaps, self.moves))):
            return
        if state == "40003" or len(state) != 5 or state.startswith("08"):
            raise FaultError(f"{who} gets {state}", f"{sql[:300]}\n{answer}")
        self.report(f"{who} gets {state}", f"{sql[:300]}\n{answer}")

    def _may_deadlock(self, span: Span) -> bool:
        # pg_dump locks the tables in another order than migrations do, also in PostgreSQL.
        if any(map(span.overlaps, self.dumps)):
            return True
        return any(entry.may_deadlock and entry.overlaps(span) for entry in self.ledger.journals[0].entries)

    def ask(self, client: Client, sql: str) -> Answer:
        """Run a statement that must succeed.  Raises FaultError."""
        while True:
            began, was_idle = time.monotonic(), client.status == "idle"
            answer = client.run(sql)
            if not answer.sqlstate:
                return answer
            is_conflict = answer.sqlstate == DEADLOCK and self._may_deadlock(since(began))
            if not was_idle or not (is_conflict or (self.mode == "strict" and answer.sqlstate == SERIALIZATION_FAILURE)):
                raise FaultError(f"{' '.join(sql.split()[:2])} gets {answer.sqlstate}", f"{sql[:300]}\n{answer}")

    def read_rows(self, client: Client) -> Snapshot:
        began = time.monotonic()
        rows = self.ask(client, _ROWS).rows
        items = {row[0]: Item(*row[1:5]) for row in rows if row[5]}
        events = {row[0] for row in rows if not row[5]}
        if len(items) + len(events) != len(rows):
            raise FaultError("a primary key is there twice", str(collections.Counter((row[0], row[5]) for row in rows).most_common(3)))
        return Snapshot(items, events, since(began))

    def read_shape(self, client: Client) -> Shape:
        """Read the definition of `items` from the catalogue."""
        table = "'items'::regclass"
        columns = self.ask(
            client, f"SELECT attname, format_type(atttypid, atttypmod), attnotnull::int FROM pg_attribute WHERE attrelid = {table}"
        )
        parent = "(SELECT relname FROM pg_class WHERE oid = confrelid)"
        text = f"SELECT conname, convalidated::int, {parent} FROM pg_constraint WHERE conrelid = {table}"
        constraints = {row[0]: row[1:] for row in self.ask(client, text).rows}
        text = f"SELECT relname FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = {table} AND indisvalid"
        indexes = {name for (name,) in self.ask(client, text).rows}
        return Shape(
            types=tuple(sorted((name, kind) for name, kind, _ in columns.rows if name in TYPES)),
            parent=constraints.get("items_owner", (None, None))[1],
            is_code_unique="items_code" in indexes,
            is_note_required=any(name == "note" and is_required for name, _, is_required in columns.rows),
            is_check_valid=constraints.get("items_code_positive", (None,))[0],
            indexes=frozenset(indexes & INDEXES.keys()),
        )

    def faults_of(self, snapshot: Snapshot, shape: Shape | None = None) -> Iterator[tuple[str, str]]:
        """Yield a title and details for each way in which a snapshot contradicts the ledger or its constraints."""
        yield from self.ledger.item_faults(snapshot.items, snapshot.span)
        yield from self.ledger.event_faults(snapshot.events, snapshot.span)
        if shape is not None:
            yield from shape.violations(snapshot.items)


@contextlib.contextmanager
def noted_in(spans: list[Span]) -> Iterator[None]:
    """Append the time of a block to a list, without an end while the block runs."""
    spans.append(Span(time.monotonic(), math.inf))
    try:
        yield
    finally:
        spans[-1] = since(spans[-1].began)


def since(began: float) -> Span:
    return Span(began, time.monotonic())
