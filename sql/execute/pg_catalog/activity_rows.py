"""Rows of pg_stat_activity, pg_stat_database and pg_locks, for which all nodes are asked.

Invariants:
- A notice names each node that does not answer; its rows are missing.
"""

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from dsdb.sql.catalog.descriptors import IMPLICIT_DATABASE
from dsdb.sql.catalog.object_ids import object_oid, role_oid
from dsdb.sql.cluster_ports import SessionInfo, process_id
from dsdb.sql.execute.locks.lock_rows import TargetKind, read_queues
from dsdb.sql.execute.pg_catalog.relation_rows import Fields
from dsdb.sql.execute.pg_catalog.shown import USER_OID, Shown, Wanted
from dsdb.sql.execute.result import Notice
from dsdb.sql.execute.show.hidden_values import HIDDEN, Viewer
from dsdb.storage.keys import decode_index_prefix


class RowLock(NamedTuple):
    """A row lock.  holder, waiting: process ids, the latter in the order of the queue; None for one whose node did not answer."""

    key: bytes
    holder: int | None
    waiting: list[int | None]


class Transactions(NamedTuple):
    """The open transactions of all nodes.  started_us: their starts, by process id; locks: what they hold and wait for."""

    started_us: dict[int, int]
    locks: list[RowLock]

    def blockers(self) -> dict[int, tuple[int, ...]]:
        """Return for each waiting process the holder of its lock, and the processes before it in the queue."""
        return {
            pid: tuple([other for other in (lock.holder, *lock.waiting[:place]) if other is not None])
            for lock in self.locks
            for place, pid in enumerate(lock.waiting)
            if pid is not None
        }


async def open_transactions(shown: Shown) -> Transactions:
    """Ask all nodes for their transactions and row locks."""
    cluster = shown.execution.services.cluster
    locks, missing = await cluster.locks()
    found, more_missing = await cluster.transactions()
    _warn(shown, [*missing, *more_missing])
    by_pid = {process_id(info.node_id, info.session_id): info for info in found}
    pids = {info.attempt: pid for pid, info in by_pid.items() if info.attempt is not None}
    return Transactions(
        {pid: info.started_us for pid, info in by_pid.items()},
        [RowLock(lock.key, pids.get(lock.holder), [pids.get(attempt) for attempt in lock.waiting]) for lock in locks],
    )


def _warn(shown: Shown, sentences: Iterable[str]) -> None:
    for notice in (Notice(sentence, "01000", "WARNING") for sentence in sentences):
        if notice not in shown.execution.notices:
            shown.execution.notices.append(notice)


async def _sessions(shown: Shown) -> list[SessionInfo]:
    found, missing = await shown.execution.services.cluster.sessions()
    _warn(shown, missing)
    return found


async def activity_rows(shown: Shown, _: Wanted) -> list[Fields]:
    """Return pg_stat_activity."""
    found, transactions = await _sessions(shown), await open_transactions(shown)
    ids = {database.name: object_oid(database.database_id) for database in (IMPLICIT_DATABASE, *shown.catalog.databases())}
    viewer, waiting = Viewer(shown.execution), transactions.blockers()
    return [
        {
            "datid": ids.get(info.database, 0),
            "datname": info.database,
            "pid": info.pid,
            "usesysid": USER_OID if (role := shown.catalog.role(info.user)) is None else role_oid(role.role_id),
            "usename": info.user,
            "application_name": info.application,
            **(_activity_of(info, transactions, info.pid in waiting) if viewer.is_own(info.user) else {"query": HIDDEN}),
        }
        for info in found
    ]


def _activity_of(info: SessionInfo, transactions: Transactions, is_waiting: bool) -> Fields:
    kind, event = ("Lock", "tuple") if is_waiting else (None, None) if info.state == "active" else ("Client", "ClientRead")
    return {
        "client_addr": info.host or None,
        "backend_start": info.opened_us,
        "xact_start": transactions.started_us.get(info.pid),
        "query_start": info.statement_began_us,
        "state_change": info.since_us,
        "wait_event_type": kind,
        "wait_event": event,
        "state": info.state,
        "query": info.statement,
        "backend_type": "client backend",
    }


async def database_rows(shown: Shown, _: Wanted) -> list[Fields]:
    """Return pg_stat_database: the number of sessions of each database."""
    sessions = Counter(info.database for info in await _sessions(shown))
    return [
        {"datid": object_oid(database.database_id), "datname": database.name, "numbackends": sessions[database.name]}
        for database in shown.catalog.databases()
    ]


async def lock_rows(shown: Shown, _: Wanted) -> list[Fields]:
    """Return pg_locks: a row for each row lock, and for each transaction that waits for one."""
    rows: list[Fields] = []
    for lock in (await open_transactions(shown)).locks:
        database_id, table_id, *_rest = decode_index_prefix(lock.key)
        place: Fields = {"locktype": "tuple", "database": object_oid(database_id), "relation": object_oid(table_id)}
        place |= {"mode": "ExclusiveLock", "fastpath": False}
        rows += [place | {"pid": pid, "granted": not at} for at, pid in enumerate([lock.holder, *lock.waiting])]
    return rows + await _claim_rows(shown)


async def _claim_rows(shown: Shown) -> list[Fields]:
    """Return the rows of pg_locks for advisory locks and table locks."""
    rows: list[Fields] = []
    for (database_id, kind, number), queue in (await read_queues(shown.execution.services.begin())).items():
        place: Fields = {"locktype": "relation", "database": object_oid(database_id), "fastpath": False}
        if kind is TargetKind.TABLE:
            place["relation"] = object_oid(number)
        else:
            place |= {"locktype": "advisory", "classid": number >> 32, "objid": number % 2**32, "objsubid": kind.value}
        rows += [place | {"pid": claim.pid, "mode": claim.mode.shown, "granted": claim.is_granted} for claim in queue]
    return rows
