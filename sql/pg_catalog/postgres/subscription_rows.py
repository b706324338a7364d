"""The rows of subscriptions in pg_catalog, and those of system.subscriptions and system.migrations.  Every node reads the same ones.

Invariants:
- No row has a password.  Only superusers see connection strings, and errors, which may show values.
"""

from collections.abc import Awaitable, Callable, Mapping

from dsdb.sql.catalog.jobs.migrations import course_of, standings, unfollowed_tables
from dsdb.sql.catalog.jobs.subscriptions import Progress, all_progress, origin_name
from dsdb.sql.catalog.object_ids import object_oid, role_oid
from dsdb.sql.pg_catalog.hidden_values import HIDDEN
from dsdb.sql.pg_catalog.postgres.relation_rows import Fields, Rows
from dsdb.sql.pg_catalog.postgres.shown import Shown, Wanted
from dsdb.sql.ports.cluster import process_id
from dsdb.sql.ports.transactions import PortError
from dsdb.sql.session.context.replication_slots import existing_slots
from dsdb.sql.session.context.services import Execution
from dsdb.sql.session.state.result import Notice
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.builtin.pg_lsn import lsn_text


def _position(lsn: int) -> str | None:
    return lsn_text(lsn) if lsn else None


def _subscription(shown: Shown, found: Progress) -> Rows:
    row = found.subscription
    yield {
        "oid": object_oid(row.subscription_id),
        "subdbid": object_oid(row.database_id),
        "subskiplsn": lsn_text(row.skip_lsn if row.skip_lsn >= found.origin.lsn else 0),
        "subname": row.name,
        "subowner": role_oid(row.owner_id),
        "subenabled": row.is_enabled,
        "subtwophasestate": "d",
        "subdisableonerr": row.disables_on_error,
        "subconninfo": row.shown_conninfo if shown.access.role.is_superuser else None,
        "subslotname": row.slot_name,
        "subsynccommit": row.synchronous_commit,
        "subpublications": row.publications,
    }


def _tables(shown: Shown, found: Progress) -> Rows:
    for each in found.tables if found.subscription.database_id == shown.database_id else ():
        ids = {"srsubid": object_oid(each.subscription_id), "srrelid": object_oid(each.table_id)}
        yield {**ids, "srsubstate": found.state_of(each), "srsublsn": _position(each.lsn)}


def _activity(shown: Shown, found: Progress) -> Rows:
    row, report = found.subscription, found.subscription.report
    fields: Fields = {"subid": object_oid(row.subscription_id), "subname": row.name}
    if not row.node_id or row.why:
        yield fields
        return
    yield {
        **fields,
        "pid": process_id(row.node_id, 0),
        "received_lsn": _position(max(report.received_lsn, found.origin.lsn)),
        "last_msg_send_time": report.sent_us or None,
        "last_msg_receipt_time": report.received_us or None,
        "latest_end_lsn": _position(found.origin.lsn),
        "latest_end_time": found.origin.at_us or None,
    }


def _errors(shown: Shown, found: Progress) -> Rows:
    row = found.subscription
    counts = {"apply_error_count": row.apply_errors, "sync_error_count": row.copy_errors}
    yield {"subid": object_oid(row.subscription_id), "subname": row.name, **counts}


def _origin(shown: Shown, found: Progress) -> Rows:
    number = found.subscription.subscription_id
    yield {"roident": object_oid(number), "roname": origin_name(number)}


def _origin_status(shown: Shown, found: Progress) -> Rows:
    number = found.subscription.subscription_id
    yield {"local_id": object_oid(number), "external_id": origin_name(number), "remote_lsn": lsn_text(found.origin.lsn)}


def _fetching(rows_of: Callable[[Shown, Progress], Rows]) -> Callable[[Shown, Wanted], Awaitable[list[Fields]]]:
    async def fetch(shown: Shown, wanted: Wanted) -> list[Fields]:
        return [row for found in await all_progress(shown.execution.services.begin(), shown.catalog) for row in rows_of(shown, found)]

    return fetch


SUBSCRIPTION_VIEWS: Mapping[str, Callable[[Shown, Wanted], Awaitable[list[Fields]]]] = {
    "pg_replication_origin": _fetching(_origin),
    "pg_replication_origin_status": _fetching(_origin_status),
    "pg_stat_subscription": _fetching(_activity),
    "pg_stat_subscription_stats": _fetching(_errors),
    "pg_subscription": _fetching(_subscription),
    "pg_subscription_rel": _fetching(_tables),
}


async def subscription_rows(execution: Execution) -> list[Row]:
    """Return the rows of system.subscriptions.  Like the other tables there, it can be read in an outage."""
    rows: list[Row] = []
    try:
        listed = await all_progress(execution.services.begin(), execution.catalog)
    except PortError as failure:
        execution.notices.append(Notice(f"the subscriptions are missing: {failure}", "01000", "WARNING"))
        return rows
    for found in listed:
        row, now_us = found.subscription, execution.services.now()
        database = execution.catalog.database_by_id(row.database_id)
        missing = unfollowed_tables(row.report.unpublished)
        why = row.why or (f"{missing.finding} {missing.next_step}" if row.report.unpublished else "")
        error = (why if execution.access.role.is_superuser else HIDDEN) if why else None
        copy = (found.copied_rows, len(found.tables), sum(not each.needs_copy for each in found.tables))
        lag = (_position(found.origin.lsn), found.lag_bytes(now_us), round(found.lag_s(now_us), 3))
        rows.append((row.name, None if database is None else database.name, found.state.value, error, *copy, *lag))
    return rows


async def migration_rows(execution: Execution) -> list[Row]:
    """Return the rows of system.migrations: one for each topic of each migration.  In an outage there are none."""
    catalog, txn = execution.catalog, execution.services.begin()
    if not any(map(course_of, catalog.databases())):
        return []
    try:
        listed, (slots, _), ts = await all_progress(txn, catalog), await existing_slots(txn), await txn.read_timestamp()
    except PortError as failure:
        execution.notices.append(Notice(f"the migrations are missing: {failure}", "01000", "WARNING"))
        return []
    rows, now_us, is_shown = list[Row](), execution.services.now(), execution.access.role.is_superuser
    for found in standings(catalog, listed, [(slot, ts) for slot, pid in slots if pid is not None], now_us):
        for point, at_us in found.points(now_us):
            texts = (point.finding, point.next_step or None) if is_shown else (HIDDEN, None)
            leader = "dsdb" if found.course.dsdb_leads else "PostgreSQL"
            rows.append((found.database.name, leader, point.topic.value, point.verdict.value, *texts, at_us))
    return rows
