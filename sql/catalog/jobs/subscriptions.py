"""Rows of subscriptions: what they read from where, which tables they fill, and how far they are.

    system_key("subscription", id)                  ─▶  Subscription      its definition, its node, and what that node last reported
    system_key("subscribed table", id, table id)    ─▶  SubscribedTable   written in the transaction of the table's first copy
    system_key("replication origin", id)            ─▶  Origin            written in every transaction that changes rows for it

They are not in the catalogue, so no backup, dump or copy of a database has them, and none can start a second reader of a slot.

Invariants:
- The tables have exactly the source's transactions that committed below `Origin.lsn`, or below a table's own `lsn` if that is higher.
- A run commits only under the `epoch` that it began with.  Each start of a run, and each ALTER, raises the epoch.
"""

import enum

import msgspec

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.sql.ports.publishers import SourceColumns
from dsdb.sql.ports.transactions import Transaction
from dsdb.storage.keys import decode_id, prefix_span, system_key
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

ORIGINS = prefix_span(system_key("replication origin"))
"""A transaction that writes one of these keys is that of a subscription."""
REPORT_S = 0.5
"""Time between two reports, and heartbeats for the source."""
REPORT_AGE_MAX_US = 7_000_000
"""A node reports at least twice in this time.  An older report says nothing about the present."""


class SubscriptionState(enum.StrEnum):
    """State of a subscription."""

    COPYING = "copying"
    """Some tables lack their first copy, or the changes since it."""
    FOLLOWING = "following"
    INCOMPLETE = "incomplete"
    """It follows, but it belongs to a migration, and the source has tables that its publication lacks."""
    RETRYING = "retrying"
    """The source or the cluster does not answer."""
    FAILED = "failed"
    """It makes no progress until somebody resolves a conflict, or adapts a table."""
    DISABLED = "disabled"


class Report(msgspec.Struct, frozen=True, array_like=True):
    """The status that the owner of a subscription reports.  Times are microseconds since the epoch; 0 if there is none."""

    at_us: int = 0
    current_us: int = 0
    """The tables have all that the source had committed at this time."""
    source_lsn: int = 0
    """The end of the source's log; 0 if it is unknown."""
    received_lsn: int = 0
    sent_us: int = 0
    received_us: int = 0
    """When the last message left the source, by its clock, and when it arrived."""
    copying_id: int = 0
    copying_rows: int = 0
    """The table that is being copied, and its rows so far."""
    unpublished: tuple[str, ...] = ()
    """For the subscription of a migration: the first of the source's tables that its publication lacks, as SQL names them."""


class Subscription(msgspec.Struct, frozen=True, array_like=True):
    """A subscription.  node_id: the node that runs it, 0 if none does; beat: timestamp of its last heartbeat."""

    subscription_id: int
    database_id: int
    name: str
    owner_id: int
    conninfo: str
    shown_conninfo: str
    """Without passwords."""
    publications: tuple[str, ...]
    slot_name: str | None
    began_us: int
    is_enabled: bool = True
    disables_on_error: bool = False
    takes_any_origin: bool = True
    """Whether it also applies the transactions that the source has itself received from elsewhere."""
    synchronous_commit: str = "off"
    """As it was given.  Every commit is durable, which satisfies all values."""
    skip_lsn: int = 0
    """The commit position of a transaction to leave out."""
    refreshed_lsn: int = 0
    """The end of the source's log when the list of tables was last read.  Earlier changes of other tables are unwanted."""
    node_id: int = 0
    beat: Timestamp = MIN_TIMESTAMP
    report: Report = Report()
    why: str = ""
    """The last failure, until there is progress.  It may show values of rows."""
    is_failed: bool = False
    """Whether that failure needs an operator's action."""
    apply_errors: int = 0
    copy_errors: int = 0

    @property
    def key(self) -> bytes:
        """Key of the row."""
        return system_key("subscription", self.subscription_id)


class SubscribedTable(msgspec.Struct, frozen=True, array_like=True):
    """A table of a subscription.  source_oid, schema, name: of the source's table."""

    subscription_id: int
    table_id: int
    source_oid: int
    schema: str
    name: str
    needs_copy: bool
    lsn: int = 0
    """Its first copy has the transactions that committed below this position."""
    rows: int = 0
    """Of that copy."""
    columns: SourceColumns = ()
    """As they last came; none if any are accepted."""

    @property
    def key(self) -> bytes:
        """Key of the row."""
        return system_key("subscribed table", self.subscription_id, self.table_id)


class Origin(msgspec.Struct, frozen=True, array_like=True):
    """The position of a subscription in the source's log.  at_us: when it last moved."""

    lsn: int = 0
    epoch: int = 0
    at_us: int = 0
    has_new_slot: bool = True
    """Whether a user has named the slot since the last run, so that it may begin after `lsn`."""


class Progress(msgspec.Struct, frozen=True):
    """All rows of one subscription."""

    subscription: Subscription
    origin: Origin
    tables: list[SubscribedTable]

    def state_of(self, table: SubscribedTable) -> str:
        """Return the letter of pg_subscription_rel: waiting, being copied, catching up, or ready."""
        if table.needs_copy:
            return "d" if self.subscription.node_id and self.subscription.report.copying_id == table.table_id else "i"
        return "f" if self.origin.lsn < table.lsn else "r"

    @property
    def state(self) -> SubscriptionState:
        """The state of the whole."""
        row = self.subscription
        if row.is_failed:
            return SubscriptionState.FAILED
        if not row.is_enabled:
            return SubscriptionState.DISABLED
        if row.why:
            return SubscriptionState.RETRYING
        if any(self.state_of(each) != "r" for each in self.tables):
            return SubscriptionState.COPYING
        return SubscriptionState.INCOMPLETE if row.report.unpublished else SubscriptionState.FOLLOWING

    @property
    def copied_rows(self) -> int:
        """The rows of all first copies, with those of the running one."""
        return sum(self.subscription.report.copying_rows if self.state_of(each) == "d" else each.rows for each in self.tables)

    def is_reported(self, now_us: int) -> bool:
        """Tell whether a node runs the subscription without a failure, and has lately said so."""
        row = self.subscription
        return bool(row.node_id) and not row.why and now_us - row.report.at_us < REPORT_AGE_MAX_US

    def lag_s(self, now_us: int) -> float:
        """Return by how much time the tables are behind the source, at most."""
        report = self.subscription.report
        return max((report.at_us if self.is_reported(now_us) else now_us) - report.current_us, 0) / 1e6

    def lag_bytes(self, now_us: int) -> int | None:
        """Return how much of the source's log is not yet applied; None if that is unknown."""
        source_lsn = self.subscription.report.source_lsn
        return max(source_lsn - self.origin.lsn, 0) if source_lsn and self.origin.lsn and self.is_reported(now_us) else None


def origin_key(subscription_id: int) -> bytes:
    """Return the key of a subscription's position."""
    return system_key("replication origin", subscription_id)


def origin_name(subscription_id: int) -> str:
    """Return the name of a subscription in pg_replication_origin."""
    return f"pg_{object_oid(subscription_id)}"


def origin_of(key: bytes, value: bytes) -> tuple[str, int]:
    """Return the name and the position of an origin from its row."""
    return origin_name(decode_id(key, len(ORIGINS.start))[0]), msgspec.msgpack.decode(value, type=Origin).lsn


async def subscriptions(txn: Transaction) -> list[Subscription]:
    """Return the subscriptions of all databases."""
    return [msgspec.msgpack.decode(value, type=Subscription) for _, value in await txn.scan(prefix_span(system_key("subscription")))]


async def read_origin(txn: Transaction, subscription_id: int) -> Origin | None:
    """Return the position of a subscription; None if it has been dropped."""
    [value] = await txn.get([origin_key(subscription_id)])
    return None if value is None else msgspec.msgpack.decode(value, type=Origin)


async def read_progress(txn: Transaction, subscription: Subscription) -> Progress:
    """Return the other rows of a subscription that the transaction has read."""
    stored = await txn.scan(prefix_span(system_key("subscribed table", subscription.subscription_id)))
    tables = [msgspec.msgpack.decode(value, type=SubscribedTable) for _, value in stored]
    return Progress(subscription, await read_origin(txn, subscription.subscription_id) or Origin(), tables)


async def all_progress(txn: Transaction, catalog: Catalog | None) -> list[Progress]:
    """Return the rows of all subscriptions, without the tables that a catalogue no longer has."""
    found = [await read_progress(txn, each) for each in await subscriptions(txn)]
    for each in found:
        each.tables[:] = [table for table in each.tables if catalog is None or catalog.table_by_id(table.table_id) is not None]
    return found


def put_row(txn: Transaction, row: Subscription | SubscribedTable) -> None:
    """Write the row of a subscription, or of one of its tables."""
    txn.put(row.key, msgspec.msgpack.encode(row))


def put_origin(txn: Transaction, subscription_id: int, origin: Origin) -> None:
    """Write the position of a subscription."""
    txn.put(origin_key(subscription_id), msgspec.msgpack.encode(origin))


def delete_rows(txn: Transaction, progress: Progress) -> None:
    """Delete all rows of a subscription."""
    for key in (progress.subscription.key, origin_key(progress.subscription.subscription_id), *[each.key for each in progress.tables]):
        txn.delete(key)
