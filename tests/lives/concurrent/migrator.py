"""Runs one migration after another, each beside an open writer, and checks the database after each.

    migration    BEGIN ─ statement ─ statement ─ statement ─ COMMIT ─▶ check the shape, the rows and the constraints
    open writer             └─ BEGIN, writes ······ COMMIT ─┘

The open writer begins and ends before drawn statements, or after the last.  Either side may wait for the other, so neither waits long
for its cue.  Its first row often violates the constraint that the migration adds: then one of the two must fail.
"""

import contextlib
import random
import threading

from tests.lives.clients import DRIVERS, Client
from tests.lives.concurrent.ledger import Journal, Span
from tests.lives.concurrent.life import FaultError, Life, noted_in, since
from tests.lives.concurrent.migrations import Draft, draw_migration, insert_many_rows
from tests.lives.concurrent.shape import Shape
from tests.lives.concurrent.writers import Writer, remove_violations

CUE_S = 0.4
"""How long a migration waits for the open writer's step, which may be waiting for the migration's locks."""
_LIMITS = {"lock_timeout": "55P03", "statement_timeout": "57014", "cancel": "57014"}


class OpenWriter:
    """One transaction that begins and ends on cue."""

    def __init__(self, writer: Writer, chance: random.Random, draft: Draft, places: int) -> None:
        self.writer = writer
        self.begins_at = chance.choice((0, chance.randrange(places)))
        self.ends_at = chance.choice((places, chance.randint(self.begins_at, places)))
        self.holds_s = chance.choice((0.3, 1.0, 2.0))
        self.ending = "ROLLBACK" if chance.random() < 0.1 else "COMMIT"
        violates = draft.validates[0] if draft.validates and chance.random() < 0.5 else ""
        self.entry, self.writes = writer.plan(chance.choice((1, 1, 2)), violates)
        self.thread: threading.Thread | None = None
        self._has_written, self._may_end = threading.Event(), threading.Event()

    def cue(self, place: int) -> None:
        """Take the steps that are due before a statement of the migration."""
        if place >= self.begins_at and self.thread is None:
            self.thread = self.writer.life.start(self._run)
            self._has_written.wait(CUE_S)
        if place >= self.ends_at and not self._may_end.is_set():
            self._may_end.set()
            self.thread.join(CUE_S)

    def _run(self, life: Life) -> None:
        life.migration.append(f"writer> BEGIN; {'; '.join(write.with_literals() for write in self.writes)}")
        outcome = self.writer.run(self.entry, self.writes, before_end=self._hold, ending=self.ending)
        life.migration.append(f"writer: {outcome}")
        life.counts["open writer, violating" if self.entry.violates else "open writer"][outcome] += 1
        self._has_written.set()

    def _hold(self) -> None:
        self.writer.life.migration.append("writer: has written")
        self._has_written.set()
        self._may_end.wait(self.holds_s)
        self.writer.life.migration.append(f"writer> {self.ending}")


class Migrator:
    """The client that changes the schema.  Its journal is the ledger's first."""

    def __init__(self, life: Life, journal: Journal, inspector: Client, rows: int) -> None:
        self.life, self.journal, self.inspector, self.rows = life, journal, inspector, rows
        self.shape = Shape()
        self._until_renamed = contextlib.ExitStack()
        """Ends when a moved column has its name again."""
        self._writers_journal = life.ledger.new_journal()

    def fill(self) -> None:
        draft = Draft(self.shape, self.journal, self.life.random("fill"), self.rows, is_transaction=False)
        (statement,) = insert_many_rows.draw(draft)
        self.journal.begin(draft.entry)
        self.life.ask(self.inspector, statement)
        self.journal.end(draft.entry, is_committed=True)

    def migrate(self, number: int) -> Draft | None:
        """Run and check a migration.  Return it if it has committed."""
        life, chance = self.life, self.life.random(f"migration {number}")
        draft = draw_migration(self.shape, self.journal, life.random(f"changes {number}"), self.rows)
        node, distance, driver = chance.randrange(9), chance.randrange(3), chance.choice(DRIVERS)
        life.migration = [f"migration {number}"]
        with life.connect(node, "psycopg") as client, life.connect(node + distance, driver) as writers_client:
            writer = Writer(life, self._writers_journal, writers_client, life.random(f"open writer {number}"))
            with self._until_renamed:
                outcome = self._run(client, draft, writer, chance)
                if outcome == "ok" and draft.afterwards:
                    life.ask(self.inspector, draft.afterwards)
            for name in draft.names:
                life.counts[name][outcome] += 1
            self.shape = draft.shape if outcome == "ok" else self.shape
            self.check()
            if outcome == "ok" and draft.refreshes:
                events = {key for (key,) in life.ask(self.inspector, "SELECT id FROM seen_events").rows}
                life.spoil(life.ledger.event_faults(events, Span(draft.entry.sent, draft.entry.ended)), "the refreshed view")
            remove_violations(writer)
        return draft if outcome == "ok" else None

    def _run(self, client: Client, draft: Draft, writer: Writer, chance: random.Random) -> str:
        life, statements = self.life, draft.statements
        ending = "ROLLBACK" if draft.is_transaction and chance.random() < 0.1 else "COMMIT"
        # An interrupted CONCURRENTLY leaves half of its work in PostgreSQL.
        limit = chance.choice(list(_LIMITS)) if chance.random() < 0.15 and "INDEX CONCURRENTLY" not in statements[0] else None
        if draft.is_transaction:
            statements = [*statements, ending]
            life.ask(client, "BEGIN")
        beside = OpenWriter(writer, chance, draft, len(statements))
        allowed = [_LIMITS[limit]] if limit else []
        canceller = threading.Timer(0.2, client.connection.cancel)
        if limit == "cancel":
            canceller.start()
        elif limit:
            statements = [f"SET {limit} = '150ms'", *statements]
        self.journal.begin(draft.entry)
        for place, sql in enumerate(statements, -(limit in ("lock_timeout", "statement_timeout"))):
            beside.cue(place)
            life.migration.append(f"migration> {sql}")
            if sql == "COMMIT" and draft.afterwards:
                self._until_renamed.enter_context(noted_in(life.moves))
            answer = client.run(sql)
            if limit and "after it had committed" in str(answer):
                # On an overloaded machine, some node may get the change seconds after its commit.
                answer = life.ask(self.inspector, "SELECT pg_sleep(10)")
            if answer.sqlstate:
                life.migration.append(f"migration: {answer}")
                is_justified = beside.thread is not None and beside.ending == "COMMIT" and not beside.entry.has_failed
                life.judge("a migration", sql, answer, since(draft.entry.sent), [*allowed, beside.entry.violates * is_justified])
                break
        canceller.cancel()
        if limit == "cancel":
            canceller.join()
        client.close()
        self.journal.end(draft.entry, is_committed=not answer.sqlstate and ending == "COMMIT")
        life.migration.append("migration: has ended")
        beside.cue(len(statements))
        beside.thread.join()
        if answer.sqlstate and life.is_on_postgres and "INDEX CONCURRENTLY" in sql and sql.startswith("CREATE"):
            life.ask(self.inspector, f"DROP INDEX IF EXISTS {sql.partition('CONCURRENTLY ')[2].split()[0]}")
        return answer.sqlstate or ("ok" if ending == "COMMIT" else "rolled back")

    def check(self) -> None:
        """Compare the catalogue with the committed migrations, the rows with the ledger and the constraints, and indexes with the rows."""
        life = self.life
        if (shape := life.read_shape(self.inspector)) != self.shape:
            raise FaultError("the table has another definition than its migrations gave it", f"found {shape}\nexpected {self.shape}")
        life.spoil(life.faults_of(life.read_rows(self.inspector), shape), "after the migration")
        if not life.is_on_postgres and (wrong := life.ask(self.inspector, "SHOW CONSISTENCY FROM INDEXES").rows):
            raise FaultError("an index has wrong entries", str(wrong[:5]))
