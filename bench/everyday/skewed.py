"""Indexed tables with skewed rows, as an application has them after some years.  The search for cliffs uses them too.

    tenants ◀─ users ◀─ events ◀─ items          old_events: an archive with the columns of `events`

Tenant 1 has half of the users, and user 1 a tenth of the events.  Other tenants have about 15 users, and other users 9 events.
Few events have failed or are to do, whatever the size.  Events are a minute apart, in the order of their ids.

Invariants:
- Both databases compute the same rows from the row's number alone.
"""

import hashlib
from collections.abc import Iterator
from datetime import datetime, timedelta
from typing import NamedTuple

ROWS_MIN = 3_000
PART_ROWS = 100_000
FAILED, TO_DO, KINDS = 50, 40, 4
SCHEDULED = 30
"""The last events are a day later than their turn.  So the clock can run for hours without changing the answer about the last hour."""

_EVENT_COLUMNS = """
    id bigint PRIMARY KEY, tenant_id int NOT NULL, user_id int NOT NULL, status text NOT NULL, kind smallint NOT NULL,
    at timestamp NOT NULL, due date, ref text NOT NULL, todo boolean NOT NULL, amount numeric NOT NULL, assignee_id int, data jsonb
"""
_TABLES = (
    "CREATE TABLE tenants (id int PRIMARY KEY, name text NOT NULL, plan text NOT NULL)",
    """CREATE TABLE users (
        id int PRIMARY KEY, tenant_id int NOT NULL, email varchar(100) NOT NULL, is_active boolean NOT NULL, manager_id int,
        joined timestamptz NOT NULL, score double precision
    )""",
    f"CREATE TABLE events ({_EVENT_COLUMNS})",
    f"CREATE TABLE old_events ({_EVENT_COLUMNS})",
    """CREATE TABLE items (
        event_id bigint, line int, sku varchar(20) NOT NULL, quantity int NOT NULL, price numeric(10, 2) NOT NULL,
        PRIMARY KEY (event_id, line)
    )""",
)
_INDEXES = (
    "CREATE UNIQUE INDEX tenants_name ON tenants (name)",
    "CREATE INDEX users_tenant ON users (tenant_id)",
    "CREATE UNIQUE INDEX users_email ON users (email)",
    "CREATE INDEX users_lower_email ON users (lower(email))",
    "CREATE INDEX users_manager ON users (manager_id)",
    "CREATE INDEX users_joined ON users (joined DESC)",
    "CREATE INDEX users_score ON users (score DESC NULLS LAST, id)",
    "CREATE INDEX events_user_status ON events (user_id, status)",
    "CREATE INDEX events_tenant_at ON events (tenant_id, at DESC)",
    "CREATE INDEX events_at_id ON events (at, id)",
    "CREATE UNIQUE INDEX events_ref ON events (ref)",
    "CREATE INDEX events_status ON events (status)",
    "CREATE INDEX events_todo ON events (todo)",
    "CREATE INDEX events_kind_amount ON events (kind, amount)",
    "CREATE INDEX events_open_due ON events (due) WHERE status = 'open'",
    "CREATE INDEX events_assignee ON events (assignee_id) WHERE assignee_id IS NOT NULL",
    "CREATE INDEX events_order ON events ((data ->> 'order'))",
    "CREATE INDEX old_events_user ON old_events (user_id)",
    "CREATE INDEX old_events_at_id ON old_events (at, id)",
    "CREATE UNIQUE INDEX old_events_ref ON old_events (ref)",
    "CREATE INDEX items_sku ON items (sku)",
)
_FOREIGN_KEYS = (
    "ALTER TABLE users ADD FOREIGN KEY (tenant_id) REFERENCES tenants",
    "ALTER TABLE events ADD FOREIGN KEY (user_id) REFERENCES users",
    "ALTER TABLE items ADD FOREIGN KEY (event_id) REFERENCES events ON DELETE CASCADE",
)
_VIEWS = (
    "CREATE VIEW open_events AS SELECT * FROM events WHERE status = 'open'",
    "CREATE VIEW all_events AS SELECT * FROM events UNION ALL SELECT * FROM old_events",
    "CREATE VIEW assigned_events AS SELECT e.*, u.email FROM events e LEFT JOIN users u ON u.id = e.assignee_id",
    "CREATE VIEW ranked_events AS SELECT *, row_number() OVER (PARTITION BY user_id ORDER BY at DESC) AS n FROM events",
    "CREATE VIEW user_totals AS SELECT user_id, count(*) AS n, sum(amount) AS total FROM events GROUP BY user_id",
    "CREATE VIEW tenant_users AS SELECT u.*, t.name, t.plan FROM users u JOIN tenants t ON t.id = u.tenant_id",
)


class Skewed(NamedTuple):
    """The rows of the tables.  events: their number, from which the other sizes follow.  end: the time of the last one's turn."""

    events: int
    end: datetime = datetime(2024, 7, 1)

    @property
    def users(self) -> int:
        return self.events // 10

    @property
    def tenants(self) -> int:
        return self.events // 300

    @property
    def skus(self) -> int:
        return self.events // 20

    @property
    def sizes(self) -> dict[str, int]:
        """Return the rows of each table, parents first."""
        shares = {"events": self.events, "old_events": self.events // 4, "items": self.events // 2}
        return {"tenants": self.tenants, "users": self.users} | shares

    def at(self, event: int) -> datetime:
        """Return the time of an event.  Old events have negative ids."""
        return self.end + timedelta(minutes=event - self.events, days=event > self.events - SCHEDULED)

    @staticmethod
    def ref(event: int) -> str:
        """Return the reference of an event."""
        return hashlib.md5(str(event).encode()).hexdigest()

    @staticmethod
    def email(user: int) -> str:
        """Return the address of a user."""
        return f"User{user}@example.com"

    def script(self, *, analyzes: bool = True) -> Iterator[str]:
        """Yield the statements that create and fill the tables.  Indexes and foreign keys follow the rows, which is quicker."""
        yield from _TABLES
        for table, count in self.sizes.items():
            first, last = (-count, -1) if table == "old_events" else (1, count)
            for start in range(first, last + 1, PART_ROWS):
                numbers = f"generate_series({start}::bigint, {min(start + PART_ROWS - 1, last)}) AS s(g)"
                yield f"INSERT INTO {table} SELECT {self._values(table)} FROM {numbers}"
        yield from (*_INDEXES, *_FOREIGN_KEYS, *_VIEWS)
        yield from (f"VACUUM ANALYZE {table}" for table in self.sizes if analyzes)

    def _tenant_of(self, user: str) -> str:
        return f"CASE WHEN {user} % 2 = 1 THEN 1 ELSE {user} / 2 % {self.tenants - 1} + 2 END"

    def _values(self, table: str) -> str:
        """Return the select list for the row with the number `g`.  The factors are primes, which scatter the values."""
        if table == "tenants":
            return "g, 'Tenant ' || g, CASE WHEN g % 10 = 1 THEN 'paid' ELSE 'free' END"
        if table == "users":
            return f"""
                g, {self._tenant_of("g")}, 'User' || g || '@example.com', g % 50 <> 0, CASE WHEN g > 10 THEN g / 10 END,
                TIMESTAMPTZ '{self.end}+00' + (g - {self.users}) * INTERVAL '1 hour', CASE WHEN g % 5 <> 0 THEN g * 7919 % {self.users} END
            """
        if table == "items":
            return f"(g + 1) / 2 * 4, g % 2 + 1, 'SKU-' || (g * 7919 % {self.skus} + 1), g % 5 + 1, g % 500 + 0.99"
        user = f"(CASE WHEN g % 10 = 3 THEN 1 ELSE (abs(g) * 7919 + abs(g) / {self.users} * 101) % {self.users} + 1 END)"
        minutes = f"g - {self.events} + CASE WHEN g > {self.events - SCHEDULED} THEN 1440 ELSE 0 END"
        return f"""
            g, {self._tenant_of(user)}, {user},
            CASE WHEN g % {self.events // FAILED} = 7 THEN 'failed' WHEN g % 11 = 0 THEN 'open' ELSE 'done' END, abs(g) / 3 % {KINDS},
            TIMESTAMP '{self.end}' + ({minutes}) * INTERVAL '1 minute',
            CASE WHEN g % 7 <> 0 THEN DATE '{self.end.date()}' + (abs(g) * 104729 % {self.tenants * 3})::int END,
            md5(g::text), g % {self.events // TO_DO} = 11, abs(g) * 104729 % {self.events} * 0.25,
            CASE WHEN g % 20 = 0 THEN abs(g) / 20 % {self.users // 10} + 1 END, ('{{"order": "o' || g / 3 || '"}}')::jsonb
        """
