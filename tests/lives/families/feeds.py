"""Changefeeds into a receiver of the life's own, which is sometimes down.  The copy that it builds equals the table."""

import contextlib
import itertools
import json
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

from tests.lives.draw import Draw, kind, listed
from tests.lives.families.cluster import find_table, stored_table
from tests.lives.life import DifferenceError, Life, command, expect_rows, without_names
from tests.lives.schema import Column, Relation
from tests.lives.script import Command, call

CATCH_UP_S = 30.0
"""Another node continues a feed 15 s after its node was killed."""
ENDS_FEED = r"^TRUNCATE|^ALTER TABLE.*(PRIMARY KEY|DROP )"
"""Statements after which a feed may have failed for good."""


class Receiver(HTTPServer):
    """Collects the changes of one feed."""

    def __init__(self, table: Relation, place: int, refusals: int) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.table, self.place = table, place
        """The table when the feed began, and that place in the script."""
        self.refusals = refusals
        """So many more requests are answered with 503."""
        self.changes: list[dict[str, Any]] = []


class _Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        # A float would lose the digits of a decimal.
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])), parse_float=str)
        is_refused = self.server.refusals > 0
        self.server.refusals -= is_refused
        if not is_refused:
            self.server.changes += body["rows"]
        self.send_response(503 if is_refused else 204)
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        pass


class Feed:
    """The one feed that a life has at a time."""

    receiver: Receiver | None = None

    def end(self, life: Life) -> None:
        if self.receiver is not None:
            life.inspector.ours.run("DROP CHANGEFEED feed")
            self.receiver.shutdown()
            self.receiver.server_close()
            self.receiver = None


@kind(4)
def follow_table(draw: Draw) -> Iterator[Command | str]:
    if draw.life.memory(Feed).receiver is not None:
        yield call("feed_copy") if draw.chance(0.8) else call("feed_outage")
        return
    table = draw.pick([each for each in [stored_table(draw)] if each.key])
    yield call("feed", table, draw.one(0, 0, 1))
    if draw.chance(0.5):
        yield f"DELETE FROM {table} WHERE {draw.condition(table.columns)}"


@command
def feed(life: Life, name: str, refusals: str) -> str | None:
    """Create the feed.  refusals: how many of its first requests fail."""
    table, state = find_table(life, name), life.memory(Feed)
    if table is None or not table.key:
        return "skipped"
    state.end(life)
    state.receiver = Receiver(table, len(life.script), int(refusals))
    threading.Thread(target=state.receiver.serve_forever, args=(0.05,), daemon=True).start()
    life.exits.callback(state.end, life)
    life.ask(f"CREATE CHANGEFEED feed FOR TABLE {name} INTO 'http://127.0.0.1:{state.receiver.server_port}/' WITH (interval '300ms')")
    return None


@command
def feed_outage(life: Life) -> None:
    """Let the receiver refuse the next request."""
    if receiver := life.memory(Feed).receiver:
        receiver.refusals = 1


@command
def feed_copy(life: Life) -> str | None:
    """Wait until the receiver's copy equals PostgreSQL's table."""
    state = life.memory(Feed)
    receiver = state.receiver
    if receiver is None:
        return "skipped"
    table = next((each for each in life.schema().of_kind("r") if each.oid == receiver.table.oid), None)
    try:
        columns = _followed(life, receiver, table) if table else []
        if table is None or not table.key or not set(table.key) <= set(columns) or _names(table.key) != _names(receiver.table.key):
            state.end(life)
            return "key changed"
        if not _wait_for(life, receiver, table, columns):
            state.end(life)
            return "ended"
    except DifferenceError:
        state.end(life)
        raise
    return None


def _names(columns: list[Column]) -> list[tuple[int, str, str]]:
    return [(column.number, column.name, column.type) for column in columns]


def _followed(life: Life, receiver: Receiver, table: Relation) -> list[Column]:
    """Return the columns that a receiver can follow.  It is not told of new names of columns and labels."""
    columns = list(table.columns)
    if life.has_run("RENAME COLUMN", receiver.place):
        before = {(column.number, column.name) for column in receiver.table.columns}
        columns = [column for column in columns if (column.number, column.name) in before]
    return [column for column in columns if not (column.labels and life.has_run("RENAME VALUE", receiver.place))]


def _wait_for(life: Life, receiver: Receiver, table: Relation, columns: list[Column]) -> bool:
    """Wait until the copy equals the table.  Return False if the feed has ended, and had a reason to."""
    deadline, compared = time.monotonic() + CATCH_UP_S, -1
    for tick in itertools.count(1):
        time.sleep(0.1)
        is_late = time.monotonic() > deadline
        if tick % 10 == 0 or is_late:
            jobs = life.ask("SELECT why FROM system.jobs WHERE kind = 'changefeed' AND state = 'failed'").rows
            if jobs and life.has_run(ENDS_FEED, receiver.place):
                return False
            if jobs:
                raise DifferenceError(f"the feed has failed: {without_names(jobs[0][0])}", jobs[0][0])
        if compared < len(receiver.changes) or is_late:
            compared = len(receiver.changes)
            with contextlib.suppress(*() if is_late else (DifferenceError,)):
                _compare(life, receiver, table, columns)
                break
    return True


def _value(value: Any, column: Column) -> Any:
    """Return a value of a change.  As in files of JSON lines, a string in a JSONB column is the text of a document."""
    return json.loads(value) if column.sort == "jsonb" and isinstance(value, str) else value


def _compare(life: Life, receiver: Receiver, table: Relation, columns: list[Column]) -> None:
    copy: dict[str, dict[str, Any]] = {}
    for change in list(receiver.changes):
        key = repr([change.get(column.name) for column in table.key])
        copy[key] = {column.name: _value(change.get(column.name), column) for column in columns}
        if change["_change"] == "delete":
            del copy[key]
    # PostgreSQL converts the documents, so that both sides have its spelling of each value.
    postgres, items = life.inspector.theirs, listed(columns)
    found = postgres.run(f"SELECT {items} FROM json_populate_recordset(NULL::{table}, $1)", (json.dumps(list(copy.values())),))
    if found.sqlstate:
        raise DifferenceError("the copy has values of other types", str(found))
    expect_rows("the copy has other rows", f"{table} ({items})", found.rows, postgres.run(f"SELECT {items} FROM ONLY {table}").rows)
