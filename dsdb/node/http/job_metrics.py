"""The metrics of backups, their schedules, changefeeds, subscriptions, replication slots and migrations.

All but backups have values only at the node that leads the system range, which reads their rows anyway (`JobRunner`, `SlotWatch`).

Invariants:
- Nothing here reads the database or waits.
- Labels hold names, never places: these may contain keys, and /metrics needs no log-in.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from dsdb.backup.outcomes import BackupOutcomes
from dsdb.jobs.runner import Listing
from dsdb.jobs.slot_watch import WatchedSlot
from dsdb.sql.catalog.jobs.backup_schedules import BackupSchedule
from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed, FeedState
from dsdb.sql.catalog.jobs.migrations import migration_statuses
from dsdb.sql.catalog.jobs.subscriptions import Progress, SubscriptionState
from dsdb.sql.catalog.object_ids import object_oid
from dsdb.storage.timestamp import to_milliseconds

if TYPE_CHECKING:
    from dsdb.node.parts import NodeParts


def job_metrics(parts: "NodeParts") -> Iterator[Metric]:
    """Yield the metrics of jobs."""
    yield from _backups(parts.backup_outcomes)
    yield from _schedules(parts.schedules.listing)
    yield from _feeds(parts.change_feeds.listing)
    yield from _subscriptions(parts.subscriptions.progress, parts.subscriptions.listing.wall_ms * 1000)
    yield from _slots(parts.cleanup.slot_watch.slots)
    yield from _migrations(parts)


def _backups(outcomes: BackupOutcomes) -> Iterator[Metric]:
    yield CounterMetricFamily("dsdb_backups_succeeded", "Backups that this node has completed", value=outcomes.succeeded)
    yield CounterMetricFamily("dsdb_backups_failed", "Backups that failed or were cancelled at this node", value=outcomes.failed)
    text = "When this node last completed a backup, since the epoch; 0 if it has not since its start"
    yield GaugeMetricFamily("dsdb_backup_last_success_seconds", text, value=outcomes.succeeded_at_s)


def _schedules(listing: Listing[BackupSchedule]) -> Iterator[Metric]:
    def gauge(name: str, text: str) -> GaugeMetricFamily:
        return GaugeMetricFamily(f"dsdb_schedule_{name}", text, labels=["schedule"])

    succeeded = gauge("last_success_seconds", "When the last complete backup of a schedule was due, since the epoch; 0 if there is none")
    failed = gauge("failed", "1 if the last attempt of a schedule failed")
    overdue = gauge("overdue_seconds", "For how long the backup of a schedule has been due and not ended; 0 if it is paused")
    for row in listing.rows:
        succeeded.add_metric([row.name], row.last_success_ms / 1000)
        failed.add_metric([row.name], float(bool(row.why) and not row.is_paused))
        overdue.add_metric([row.name], 0 if row.is_paused else max(listing.wall_ms - row.due_ms, 0) / 1000)
    yield from (succeeded, failed, overdue)


def _feeds(listing: Listing[ChangeFeed]) -> Iterator[Metric]:
    def gauge(name: str, text: str) -> GaugeMetricFamily:
        # Feeds of different databases may have the same name.
        return GaugeMetricFamily(f"dsdb_changefeed_{name}", text, labels=["changefeed", "job_id"])

    lag = gauge("lag_seconds", "Age of the time up to which the sink of a changefeed has all changes")
    interval = gauge("interval_seconds", "The pause between two rounds of a changefeed")
    failed = gauge("failed", "1 if a changefeed cannot continue by itself")
    paused = gauge("paused", "1 if a changefeed is paused")
    for row in listing.rows:
        labels = [row.name, str(row.job_id)]
        # Both timestamps are the oracle's, whose time may differ from the wall clock.
        lag.add_metric(labels, max(to_milliseconds(listing.ts) - to_milliseconds(row.kept_since), 0) / 1000)
        interval.add_metric(labels, row.interval_ms / 1000)
        failed.add_metric(labels, float(row.state is FeedState.FAILED))
        paused.add_metric(labels, float(row.state is FeedState.PAUSED))
    yield from (lag, interval, failed, paused)


def _subscriptions(listed: Sequence[Progress], now_us: int) -> Iterator[Metric]:
    def gauge(name: str, text: str, *labels: str) -> GaugeMetricFamily:
        return GaugeMetricFamily(f"dsdb_subscription_{name}", text, labels=["subscription", "oid", *labels])

    lag = gauge("lag_seconds", "Age of the time up to which a subscription has all changes of its source")
    lag_bytes = gauge("lag_bytes", "The source's log that a running subscription has not yet applied")
    states = gauge("state", "1 for the state of a subscription, 0 for the others", "state")
    for found in listed:
        labels = [found.subscription.name, str(object_oid(found.subscription.subscription_id))]
        lag.add_metric(labels, found.lag_s(now_us))
        if (behind := found.lag_bytes(now_us)) is not None:
            lag_bytes.add_metric(labels, behind)
        for state in SubscriptionState:
            states.add_metric([*labels, state.value], float(state is found.state))
    yield from (lag, lag_bytes, states)


def _slots(slots: Sequence[WatchedSlot]) -> Iterator[Metric]:
    def gauge(name: str, text: str) -> GaugeMetricFamily:
        return GaugeMetricFamily(f"dsdb_replication_slot_{name}", text, labels=["slot"])

    lag = gauge("lag_seconds", "Age of the position that the consumer of a replication slot has confirmed")
    active = gauge("active", "1 if a session uses a replication slot")
    lost = gauge("lost", "1 if the changes that a replication slot needs are no longer kept")
    for slot, is_active, retention in slots:
        lag.add_metric([slot.name], max(to_milliseconds(retention.now) - to_milliseconds(slot.position), 0) / 1000)
        active.add_metric([slot.name], float(is_active))
        lost.add_metric([slot.name], float(not retention.left(slot)))
    yield from (lag, active, lost)


def _migrations(parts: "NodeParts") -> Iterator[Metric]:
    def gauge(name: str, text: str) -> GaugeMetricFamily:
        return GaugeMetricFamily(f"dsdb_migration_{name}", text, labels=["database"])

    unfollowed = gauge("unfollowed_tables", "Tables whose rows dsdb migrate does not carry to the other server")
    stuck = gauge("way_back_stuck", "1 if PostgreSQL does not apply the changes of a database that has moved to dsdb")
    catalog, now_us, watch = parts.services.catalogs.newest, parts.subscriptions.listing.wall_ms * 1000, parts.cleanup.slot_watch
    active = [(slot, retention.now) for slot, is_active, retention in watch.slots if is_active]
    progress = parts.subscriptions.progress
    for found in migration_statuses(catalog, progress, active, now_us) if catalog is not None and watch.is_leader() else ():
        unfollowed.add_metric([found.database.name], len(found.unfollowed))
        stuck.add_metric([found.database.name], float(found.course.dsdb_leads and found.is_stuck))
    yield from (unfollowed, stuck)
