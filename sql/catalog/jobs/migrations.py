"""The stored state of the databases that `dsdb migrate` moves, and whether each is ready for the switch (the *answer*).

The command keeps its state and its last answer in settings of the database.  Only the command can compare the two servers.  A node sees
by itself whether changes flow and whether a table is left behind, and corrects the stored answer by that.

Invariants:
- A stored "yes" holds only while a command keeps renewing it.  Afterwards it is "unknown", because either server may have changed.
- Every role can read the settings, so they have names of objects, but no values of rows and no errors of servers.
"""

import enum
from collections.abc import Iterator, Sequence

import msgspec

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.descriptors import DatabaseDescriptor
from dsdb.sql.catalog.jobs.replication_slots import Slot
from dsdb.sql.catalog.jobs.subscriptions import Progress, SubscriptionState
from dsdb.sql.catalog.published_tables import published_by, why_unpublishable
from dsdb.sql.catalog.search_path import schema_name
from dsdb.sql.text.names import quoted_name
from dsdb.storage.timestamp import Timestamp, to_milliseconds

STATE_SETTING, ANSWER_SETTING = "dsdb_migrate.state", "dsdb_migrate.answer"
LAG_MAX_S = 30.0
"""A stream that is further behind allows no switch."""
RUN_AGAIN = "Run dsdb migrate without options."
_NAMES_MAX = 10


class Topic(enum.StrEnum):
    """The parts of an answer, in the order in which they are shown."""

    ROWS = "rows"
    SCHEMA = "schema"
    ROLES = "roles"
    NEW_TABLES = "new tables"
    LAG = "lag"
    WAY_BACK = "way back"


class Verdict(enum.StrEnum):
    """Whether a topic allows the switch."""

    YES = "yes"
    NO = "no"
    UNKNOWN = "unknown"


class Point(msgspec.Struct, frozen=True):
    """The answer for one topic."""

    topic: Topic
    verdict: Verdict
    finding: str
    next_step: str = ""


class Answer(msgspec.Struct, frozen=True):
    """The stored answer.  Times are microseconds since the epoch, by dsdb's clock."""

    points: tuple[Point, ...]
    dsdb_leads: bool
    at_us: int
    until_us: int
    """The command will have renewed it by then."""


class MigrationState(msgspec.Struct, frozen=True, kw_only=True):
    """The part of a migration's state that nodes read."""

    name: str
    """Of its publications, slots and subscriptions.  It identifies the source."""
    dsdb_leads: bool = False
    is_followed: bool = True
    """Whether the follower gets the leader's changes.  False after a switch without a way back."""
    is_switching: bool = False
    """A switch has begun, and has not yet been finished or undone."""
    left_out: tuple[str, ...] = ()
    """Tables that only one server has, as the user intends."""


class MigrationStatus(msgspec.Struct, frozen=True):
    """A migration as a node sees it now."""

    database: DatabaseDescriptor
    course: MigrationState
    unfollowed: Sequence[str]
    """Tables of the leader whose rows do not reach the follower."""
    lag_s: float | None
    """None if the stream is missing, or does not run."""
    is_copying: bool = False

    @property
    def is_stuck(self) -> bool:
        """Whether the follower gets no changes, or only old ones."""
        return self.course.is_followed and (self.lag_s is None or self.lag_s > LAG_MAX_S)

    def points(self, now_us: int) -> Iterator[tuple[Point, int | None]]:
        """Yield the answer for each topic, with the time at which it was found."""
        stored = _setting(self.database, ANSWER_SETTING, Answer)
        if stored is not None and (stored.dsdb_leads != self.course.dsdb_leads or self.course.is_switching):
            stored = None
        seen, asked = {point.topic: point for point in self._problems()}, {point.topic: point for point in stored.points} if stored else {}
        for topic in Topic:
            if topic in seen:
                yield seen[topic], now_us
            elif stored is None or topic not in asked:
                yield Point(topic, Verdict.UNKNOWN, "Not checked yet.", "Run dsdb migrate --check or --follow."), None
            elif asked[topic].verdict is Verdict.YES and not stored.at_us <= now_us + 1_000_000 < stored.until_us:
                renew = "Run dsdb migrate --follow to keep this answer current."
                yield Point(topic, Verdict.UNKNOWN, f"Was yes: {asked[topic].finding}", renew), stored.at_us
            else:
                yield asked[topic], stored.at_us

    def _problems(self) -> Iterator[Point]:
        course = self.course
        if not course.is_followed:
            yield no_way_back()
            return
        if self.unfollowed:
            yield unfollowed_tables(self.unfollowed)
        if self.is_copying:
            yield Point(Topic.LAG, Verdict.NO, "A first copy is under way.", "Wait for its end.")
        if self.is_copying or not self.is_stuck:
            return
        finding = "No changes flow." if self.lag_s is None else f"The follower is {self.lag_s:.0f} s behind."
        why = "The log of PostgreSQL" if course.dsdb_leads else "system.subscriptions"
        for topic in (Topic.LAG, Topic.WAY_BACK) if course.dsdb_leads else (Topic.LAG,):
            yield Point(topic, Verdict.NO, finding, f"{why} may say why. Remove the cause, and run dsdb migrate without options.")


def listed(names: Sequence[str]) -> str:
    """Return the first of some names, and how many follow."""
    return ", ".join(names[:_NAMES_MAX]) + (f" and {len(names) - _NAMES_MAX} more" if len(names) > _NAMES_MAX else "")


def unfollowed_tables(names: Sequence[str]) -> Point:
    """Return the answer for tables whose rows do not arrive."""
    next_step = "Create them on the other server unless it has them, and run dsdb migrate without options."
    return Point(Topic.NEW_TABLES, Verdict.NO, f"Not followed: {listed(names)}.", next_step)


def no_way_back() -> Point:
    """Return the answer after a switch without a way back."""
    finding = "The other server has not followed since the switch, which was made with --no-way-back."
    return Point(Topic.WAY_BACK, Verdict.NO, finding, "Run --finish, or copy the database with pg_dump.")


def migration_state_of(database: DatabaseDescriptor | None) -> MigrationState | None:
    """Return the state of a database's migration; None if there is none."""
    return None if database is None else _setting(database, STATE_SETTING, MigrationState)


def is_way_back(publication: str, database: DatabaseDescriptor | None) -> bool:
    """Tell whether a publication belongs to the migration of its database."""
    return (state := migration_state_of(database)) is not None and state.name == publication


def migration_statuses(
    catalog: Catalog, subscriptions: Sequence[Progress], active_slots: Sequence[tuple[Slot, Timestamp]], now_us: int
) -> Iterator[MigrationStatus]:
    """Yield all migrations.  active_slots: those that a session reads, each with the timestamp at which it was listed."""
    slot_lags_s = {slot.name: max(to_milliseconds(now) - to_milliseconds(slot.position), 0) / 1000 for slot, now in active_slots}
    for database in catalog.databases():
        if (course := migration_state_of(database)) is None:
            continue
        if course.dsdb_leads:
            unpublished = _unpublished(catalog, database, course) if course.is_followed else []
            yield MigrationStatus(database, course, unpublished, slot_lags_s.get(course.name))
            continue
        own = (database.database_id, course.name)
        found = next((each for each in subscriptions if (each.subscription.database_id, each.subscription.name) == own), None)
        if found is None:
            yield MigrationStatus(database, course, (), None)
            continue
        lag_s = found.lag_s(now_us) if found.state in (SubscriptionState.FOLLOWING, SubscriptionState.INCOMPLETE) else None
        yield MigrationStatus(database, course, found.subscription.report.unpublished, lag_s, found.state is SubscriptionState.COPYING)


def _unpublished(catalog: Catalog, database: DatabaseDescriptor, course: MigrationState) -> list[str]:
    """Return the tables that the way back lacks."""
    publication = next((each for each in catalog.publications(database.database_id) if each.name == course.name), None)
    names = []
    for table in catalog.tables(database.database_id):
        is_published = publication is not None and published_by(publication, table, catalog) is not None
        if not is_published and table.partition_key is None and why_unpublishable(table, catalog) is None:
            names.append(f"{quoted_name(schema_name(catalog, table))}.{quoted_name(table.name)}")
    return sorted(name for name in names if name not in course.left_out)


def _setting[T](database: DatabaseDescriptor, name: str, type_: type[T]) -> T | None:
    """Decode a setting.  The owner of a database can set it to anything."""
    try:
        return msgspec.json.decode(dict(database.settings).get(name, ""), type=type_)
    except msgspec.DecodeError:
        return None
