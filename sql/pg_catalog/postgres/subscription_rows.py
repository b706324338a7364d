"""Rows of the tables about subscriptions.  Every node reads the same ones.

Invariants:
- No row has a password.  Only superusers see connection strings, and errors, which may show values.
"""

from collections.abc import Awaitable, Callable, Mapping

from dsdb.sql.catalog.jobs.subscriptions import Progress, all_progress, origin_name
from dsdb.sql.catalog.object_ids import object_oid, role_oid
from dsdb.sql.pg_catalog.catalog_view import CatalogView, Fields, Rows, Wanted
from dsdb.sql.ports.cluster import process_id
from dsdb.sql.types.builtin.pg_lsn import lsn_text


def lsn_or_null(lsn: int) -> str | None:
    """Return the text of a position in the log; None for 0."""
    return lsn_text(lsn) if lsn else None


def _subscription(view: CatalogView, found: Progress) -> Rows:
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
        "subconninfo": row.shown_conninfo if view.access.role.is_superuser else None,
        "subslotname": row.slot_name,
        "subsynccommit": row.synchronous_commit,
        "subpublications": row.publications,
        "subpasswordrequired": True,
        "subrunasowner": True,
        "suborigin": "any" if row.takes_any_origin else "none",
    }


def _tables(view: CatalogView, found: Progress) -> Rows:
    for each in found.tables if found.subscription.database_id == view.database_id else ():
        ids = {"srsubid": object_oid(each.subscription_id), "srrelid": object_oid(each.table_id)}
        yield {**ids, "srsubstate": found.state_of(each), "srsublsn": lsn_or_null(each.lsn)}


def _activity(view: CatalogView, found: Progress) -> Rows:
    row, report = found.subscription, found.subscription.report
    fields: Fields = {"subid": object_oid(row.subscription_id), "subname": row.name}
    if not row.node_id or row.why:
        yield fields
        return
    yield {
        **fields,
        "worker_type": "apply",
        "pid": process_id(row.node_id, 0),
        "received_lsn": lsn_or_null(max(report.received_lsn, found.origin.lsn)),
        "last_msg_send_time": report.sent_us or None,
        "last_msg_receipt_time": report.received_us or None,
        "latest_end_lsn": lsn_or_null(found.origin.lsn),
        "latest_end_time": found.origin.at_us or None,
    }


def _errors(view: CatalogView, found: Progress) -> Rows:
    row = found.subscription
    counts = {"apply_error_count": row.apply_errors, "sync_error_count": row.copy_errors}
    yield {"subid": object_oid(row.subscription_id), "subname": row.name, **counts}


def _origin(view: CatalogView, found: Progress) -> Rows:
    number = found.subscription.subscription_id
    yield {"roident": object_oid(number), "roname": origin_name(number)}


def _origin_status(view: CatalogView, found: Progress) -> Rows:
    number = found.subscription.subscription_id
    yield {"local_id": object_oid(number), "external_id": origin_name(number), "remote_lsn": lsn_text(found.origin.lsn)}


def _fetching(rows_of: Callable[[CatalogView, Progress], Rows]) -> Callable[[CatalogView, Wanted], Awaitable[list[Fields]]]:
    async def fetch(view: CatalogView, wanted: Wanted) -> list[Fields]:
        return [row for found in await all_progress(view.execution.services.begin(), view.catalog) for row in rows_of(view, found)]

    return fetch


SUBSCRIPTION_VIEWS: Mapping[str, Callable[[CatalogView, Wanted], Awaitable[list[Fields]]]] = {
    "pg_replication_origin": _fetching(_origin),
    "pg_replication_origin_status": _fetching(_origin_status),
    "pg_stat_subscription": _fetching(_activity),
    "pg_stat_subscription_stats": _fetching(_errors),
    "pg_subscription": _fetching(_subscription),
    "pg_subscription_rel": _fetching(_tables),
}
