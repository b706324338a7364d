"""Rows of pg_stat_activity and pg_locks, for which all nodes are asked.

Invariants:
- A notice names each node that does not answer; its rows are missing.
"""

from collections.abc import Awaitable, Callable, Mapping

from dsdb.sql.catalog.descriptors import IMPLICIT_DATABASE
from dsdb.sql.catalog.object_ids import object_oid, role_oid
from dsdb.sql.cluster_ports import PIDS_OF_NODE, SessionInfo
from dsdb.sql.execute.pg_catalog.relation_rows import Fields
from dsdb.sql.execute.pg_catalog.shown import USER_OID, Shown
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.show.hidden_values import HIDDEN, Viewer
from dsdb.storage.keys import decode_index_prefix


async def _activity(shown: Shown) -> list[Fields]:
    found, missing = await shown.execution.services.cluster.sessions()
    shown.execution.notices += [Notice(sentence, "01000", "WARNING") for sentence in missing]
    ids = {database.name: object_oid(database.database_id) for database in (IMPLICIT_DATABASE, *shown.catalog.databases())}
    viewer = Viewer(shown.execution)
    return [
        {
            "datid": ids.get(info.database, 0),
            "datname": info.database,
            "pid": info.pid,
            "usesysid": USER_OID if (role := shown.catalog.role(info.user)) is None else role_oid(role.role_id),
            "usename": info.user,
            "application_name": info.application,
            **(_activity_of(info) if viewer.is_own(info.user) else {"query": HIDDEN}),
        }
        for info in found
    ]


def _activity_of(info: SessionInfo) -> Fields:
    return {
        "backend_start": info.opened_us,
        "query_start": info.since_us,
        "state_change": info.since_us,
        "state": info.state,
        "query": info.statement,
        "backend_type": "client backend",
    }


async def _locks(shown: Shown) -> list[Fields]:
    cluster = shown.execution.services.cluster
    found, missing = await cluster.locks()
    transactions, more_missing = await cluster.transactions()
    shown.execution.notices += [Notice(sentence, "01000", "WARNING") for sentence in dict.fromkeys([*missing, *more_missing])]
    pids = {info.attempt: info.node_id * PIDS_OF_NODE + info.session_id for info in transactions if info.attempt is not None}
    rows: list[Fields] = []
    for lock in found:
        database_id, table_id, _, _ = decode_index_prefix(lock.key)
        place: Fields = {"locktype": "tuple", "database": object_oid(database_id), "relation": object_oid(table_id)}
        rows.append(place | {"pid": pids.get(lock.holder), "mode": "ExclusiveLock", "granted": True, "waitstart": None})
    return rows


ACTIVITY_TABLES: Mapping[str, Callable[[Shown], Awaitable[list[Fields]]]] = {"pg_locks": _locks, "pg_stat_activity": _activity}
"""By name."""
