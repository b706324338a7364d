"""Publications, and a subscription that follows the tables with keys in a clone of the database, during some writes.

The publications of both servers leave out updates and deletes, for which many tables have no replica identity.
"""

import contextlib
import time
from collections.abc import Iterator

from tests.lives.draw import Draw, UnfitError, kind, listed
from tests.lives.families import writes
from tests.lives.life import SESSION_START, DifferenceError, Life, command, expect_rows, without_names
from tests.lives.schema import Relation
from tests.lives.script import Command, Statement, call
from tests.lives.servers import ANSWER_S, DATABASE

FOLLOWER = "follower"
"""The name of the clone, and of its subscription, slot and publication."""
_WRITES = (
    *(writes.insert, writes.insert_series, writes.upsert, writes.upsert_series, writes.merge_series),
    *(writes.update, writes.update, writes.delete, writes.move_rows),
)
_TABLES = """
    SELECT oid FROM pg_class c WHERE relpersistence = 'p' AND CASE relkind WHEN 'r' THEN pg_get_replica_identity_index(oid) IS NOT NULL END
    AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgenabled IN ('A', 'R'))"""
"""The tables whose updates can be published, and whose triggers do not fire again at a subscriber."""


class Follower:
    """The one subscription that a life has at a time."""

    tables: tuple[Relation, ...] = ()

    def end(self, life: Life) -> None:
        if self.tables:
            self.tables = ()
            with contextlib.closing(life.servers.connect("psycopg", 1, FOLLOWER)) as client:
                client.run(f"DROP SUBSCRIPTION {FOLLOWER}")
            life.inspector.ours.run(f"DROP PUBLICATION {FOLLOWER}")
            life.inspector.ours.run(f"DROP DATABASE {FOLLOWER}")


@kind()
def change_publication(draw: Draw) -> str:
    name, table = draw.one("first", "second"), draw.relation()
    column = draw.pick(table.columns)
    chosen = f"TABLE {draw.name(table)}{draw.one('', f' ({column})', f' WHERE ({column} IS NOT NULL)')}"
    return draw.one(
        f"CREATE PUBLICATION {name} FOR {draw.one(chosen, 'ALL TABLES', 'TABLES IN SCHEMA public')} WITH (publish = 'insert, truncate')",
        f"ALTER PUBLICATION {name} {draw.one('ADD', 'SET')} {chosen}",
        f"DROP PUBLICATION {name}",
    )


@kind()
def follow_writes(draw: Draw) -> Iterator[Command | Statement | str]:
    yield call("subscribe")
    for _ in range(6):
        with contextlib.suppress(UnfitError):
            yield draw.one(*_WRITES)(draw)
        if draw.life.sequences_may_differ:
            break  # the next write would end this kind
    yield call("subscribed_copy")


@command
def subscribe(life: Life) -> str | None:
    """Clone the database, empty the tables that can be followed, and let a subscription copy them."""
    state, oids = life.memory(Follower), {int(oid) for (oid,) in life.inspector.theirs.run(_TABLES).rows}
    state.end(life)
    tables = tuple([table for table in life.schema().of_kind("r") if table.oid in oids])
    if not tables:
        return "skipped"
    life.ask(f"CREATE DATABASE {FOLLOWER} TEMPLATE {DATABASE}")
    state.tables = tables
    life.exits.callback(state.end, life)
    life.ask(f"CREATE PUBLICATION {FOLLOWER} FOR TABLE {listed(tables)}")
    source = f"postgresql://root@{life.servers.cluster.nodes[len(life.script) % 3].address}/{DATABASE}"
    with contextlib.closing(life.servers.connect("psycopg", 1, FOLLOWER)) as client:
        for text in (SESSION_START, "SET session_replication_role = replica", *[f"DELETE FROM {table}" for table in tables]):
            life.ask(text, client)
        life.ask(f"CREATE SUBSCRIPTION {FOLLOWER} CONNECTION '{source}' PUBLICATION {FOLLOWER}", client)
    return _catch_up(life)


@command
def subscribed_copy(life: Life) -> str | None:
    """Compare the followed tables, and end the subscription."""
    state = life.memory(Follower)
    if not state.tables:
        return "skipped"
    if (outcome := _catch_up(life)) is None:
        with contextlib.ExitStack() as exits:
            exits.callback(state.end, life)
            client = exits.enter_context(contextlib.closing(life.servers.connect("psycopg", 1, FOLLOWER)))
            for query in [f"SELECT * FROM {table}" for table in state.tables]:
                expect_rows("the subscriber has other rows", query, life.ask(query, client).rows, life.ask(query).rows)
    return outcome


def _catch_up(life: Life) -> str | None:
    """Wait until the subscription has all changes.  If it stops, end it."""
    [(position,)], deadline = life.ask("SELECT pg_current_wal_lsn()::text").rows, time.monotonic() + ANSWER_S / 2
    query = f"SELECT CASE WHEN applied_lsn >= '{position}' OR state <> 'following' THEN state END, error FROM system.subscriptions"
    while (found := life.ask(query).rows)[0][0] not in ("following", "failed") and time.monotonic() < deadline:
        time.sleep(0.1)
    if found[0][0] == "following":
        return None
    life.memory(Follower).end(life)
    # Old rows may violate a constraint that is NOT VALID, or whose function has changed.
    if "violates check constraint" in str(found[0][1]):
        return "23514"
    raise DifferenceError(f"the subscription has stopped: {without_names(str(found[0][1]))[:80]}", str(found))
