"""Rows of the tables about publications, replication slots and the sessions that stream from them."""

import json
from collections.abc import Iterator, Sequence

from dsdb.sql.bind.definitions.publications import row_filter
from dsdb.sql.catalog.code.publications import COMMANDS, ListedTable, PublicationDescriptor
from dsdb.sql.catalog.descriptors import IMPLICIT_DATABASE, TableDescriptor
from dsdb.sql.catalog.jobs.replication_slots import PLUGIN
from dsdb.sql.catalog.object_ids import object_oid, role_oid, schema_oid
from dsdb.sql.catalog.published_tables import Published, published_by
from dsdb.sql.ddl.publications import PublicationSchema, PublicationTable
from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.pg_catalog.catalog_view import USER_OID, CatalogView, Fields, Rows, Wanted, attribute_numbers
from dsdb.sql.pg_catalog.postgres.activity_rows import all_sessions
from dsdb.sql.pg_catalog.redaction import Viewer
from dsdb.sql.ports.cluster import SenderInfo
from dsdb.sql.replication.slots import abandoned_claim, existing_slots, retention
from dsdb.sql.types.builtin.pg_lsn import lsn_text
from dsdb.storage.timestamp import COUNTER_BITS, Timestamp


def publication_rows(view: CatalogView) -> Rows:
    """Yield pg_publication."""
    for each in view.catalog.publications(view.database_id):
        yield {
            "oid": object_oid(each.publication_id),
            "pubname": each.name,
            "pubowner": role_oid(each.owner_id),
            "puballtables": each.has_all_tables,
            **{f"pub{command}": command in each.commands for command in COMMANDS},
            "pubviaroot": each.is_via_root,
            "pubgencols": "n",
        }


def listed_schema_rows(view: CatalogView) -> Rows:
    """Yield pg_publication_namespace."""
    for each in PublicationSchema.every(view.place):
        yield {"oid": each.oid, "pnpubid": object_oid(each.publication.object_id), "pnnspid": schema_oid(each.desc.schema_id)}


def listed_table_rows(view: CatalogView) -> Rows:
    """Yield pg_publication_rel."""
    for each in PublicationTable.every(view.place):
        yield {
            "oid": each.oid,
            "prpubid": object_oid(each.publication.object_id),
            "prrelid": object_oid(each.listed_id),
            "prqual": _filter(view, each.desc, each.table),
            "prattrs": _numbers(each.desc, each.table),
        }


def published_table_rows(view: CatalogView) -> Rows:
    """Yield pg_publication_tables."""
    for publication in view.catalog.publications(view.database_id):
        for each in _tables(view, publication):
            yield {
                "pubname": publication.name,
                "schemaname": view.schema_name(each.shown),
                "tablename": each.shown.name,
                "attnames": tuple([column.name for column in each.columns]),
                "rowfilter": _filter(view, each.listed, each.shown),
            }


def publication_tables(view: CatalogView, names: str | Sequence[str | None]) -> str:
    """Return the rows of pg_get_publication_tables() as a JSON array.  Raises UndefinedObjectError.

    names: one for the rows of PostgreSQL 15.  Several for those of 18, which begin with the publication and always list the columns.
    """
    known = {each.name: each for each in view.catalog.publications(view.database_id)}
    found: list[tuple[PublicationDescriptor, Published]] = []
    for name in [names] if isinstance(names, str) else names:
        if name is None or name not in known:
            raise UndefinedObjectError(f'publication "{name}" does not exist')
        found += [(known[name], each) for each in _tables(view, known[name])]
    # A subscriber would copy a partition twice, if another publication has its ancestor.
    ancestors = [each.shown.table_id for _, each in found if each.shown.partition_key is not None]
    covered = {table.table_id for above in ancestors for table in view.catalog.family(above) if table.table_id != above}
    rows: list[list[str | None]] = []
    for publication, each in found:
        table, numbers = each.shown, attribute_numbers(each.shown)
        oid, condition = str(object_oid(table.table_id)), _filter(view, each.listed, table)
        if isinstance(names, str):
            rows.append([oid, " ".join(map(str, _numbers(each.listed, table) or ())) or None, condition])
        elif table.table_id not in covered:
            columns = " ".join([str(numbers[column.column_id]) for column in each.columns])
            rows.append([str(object_oid(publication.publication_id)), oid, columns or None, condition])
    return json.dumps(rows, ensure_ascii=False)


def _tables(view: CatalogView, publication: PublicationDescriptor) -> Iterator[Published]:
    """Yield the tables that subscribers know a publication by."""
    for table in view.catalog.tables(view.database_id):
        found = published_by(publication, table, view.catalog)
        if found is not None and found.shown is table and (publication.is_via_root or table.partition_key is None):
            yield found


def _filter(view: CatalogView, listed: ListedTable | None, table: TableDescriptor) -> str | None:
    text = row_filter(listed, table)
    return None if text is None else view.display().expression(text, table)


def _numbers(listed: ListedTable | None, table: TableDescriptor) -> tuple[int, ...] | None:
    if listed is None or not listed.columns:
        return None
    numbers = attribute_numbers(table)
    return tuple(sorted(numbers[column_id] for column_id in listed.columns))


async def slot_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_replication_slots."""
    services = view.execution.services
    slots, _absent = await existing_slots(services.begin())
    if not slots:
        return []
    kept, txn = await retention(services), services.begin()
    slots = [(slot, None if pid is None or await abandoned_claim(services, txn, slot.name) else pid) for slot, pid in slots]
    # A sender stores its position only now and then.
    senders = [info.sender for info in await all_sessions(view)] if any(pid is not None for _, pid in slots) else []
    confirmed = {sender.slot: sender.flushed for sender in senders if sender is not None}
    return [
        {
            "slot_name": slot.name,
            "plugin": PLUGIN,
            "slot_type": "logical",
            "datoid": object_oid(slot.database_id),
            "database": (view.catalog.database_by_id(slot.database_id) or IMPLICIT_DATABASE).name,
            "temporary": slot.is_temporary,
            "active": pid is not None,
            "active_pid": pid,
            "restart_lsn": lsn_text(slot.restart) if kept.left(slot) else None,
            "confirmed_flush_lsn": lsn_text(max(slot.position, confirmed.get(slot.name, 0))),
            "wal_status": kept.status(slot),
            "safe_wal_size": kept.left(slot) or None,
            "two_phase": slot.is_two_phase,
            "conflicting": False,
            "invalidation_reason": None if kept.left(slot) else "wal_removed",
            "failover": not slot.is_temporary,
            "synced": False,
        }
        for slot, pid in slots
    ]


async def sender_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_stat_replication."""
    viewer, rows = Viewer(view.execution), list[Fields]()
    for info in await all_sessions(view):
        if info.sender is None:
            continue
        role = view.catalog.role(info.user)
        row: Fields = {"pid": info.pid, "usesysid": USER_OID if role is None else role_oid(role.role_id), "usename": info.user}
        row |= {"application_name": info.application}
        if viewer.may_watch(info.user):
            row |= {"client_addr": info.host or None, "client_port": info.port, "backend_start": info.opened_us} | _progress(info.sender)
        rows.append(row)
    return rows


def _progress(sender: SenderInfo) -> Fields:
    row: Fields = {"state": "catchup" if sender.is_behind else "streaming", "sent_lsn": lsn_text(sender.sent)}
    for name, position in (("write", sender.written), ("flush", sender.flushed), ("replay", sender.applied)):
        if position:
            row |= {f"{name}_lsn": lsn_text(position), f"{name}_lag": (0, 0, _microseconds(sender.replied_at, position))}
    return row | {"sync_priority": 0, "sync_state": "async", "reply_time": sender.reply_us}


def _microseconds(later: Timestamp, earlier: Timestamp) -> int:
    return max(later - earlier, 0) * 1000 >> COUNTER_BITS
