"""Rows of pg_stat_activity, pg_stat_ssl, pg_stat_statements and pg_locks, for which all nodes are asked.

Invariants:
- A notice names each node that does not answer; its rows are missing.
"""

import hashlib
from collections.abc import Iterable, Iterator
from decimal import Decimal
from typing import NamedTuple

import msgspec

from dsdb.sql.catalog.descriptors import IMPLICIT_DATABASE
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.object_ids import object_oid, role_oid
from dsdb.sql.locks.lock_rows import OBJECTS, Lock, Target, TargetKind, read_queues
from dsdb.sql.pg_catalog.catalog_view import USER_OID, CatalogView, Fields, Wanted
from dsdb.sql.pg_catalog.redaction import HIDDEN, Viewer
from dsdb.sql.ports.cluster import Encryption, SessionInfo, StatementInfo, process_id
from dsdb.sql.ports.transactions import LockStrength
from dsdb.sql.session.state.result import Notice
from dsdb.storage.datum import Datum
from dsdb.storage.keys import SYSTEM_END, decode_index_prefix
from dsdb.timeline import Purpose

TUPLE_MODES = {
    LockStrength.KEY_SHARE: "AccessShareLock",
    LockStrength.SHARE: "RowShareLock",
    LockStrength.NO_KEY_UPDATE: "ExclusiveLock",
    LockStrength.UPDATE: "AccessExclusiveLock",
}
"""The modes in which PostgreSQL shows the locks of rows."""
WAIT_EVENTS: dict[int, tuple[str, str]] = {
    Purpose.CLIENT_READ: ("Client", "ClientRead"),
    Purpose.CLIENT_WRITE: ("Client", "ClientWrite"),
    Purpose.REMOTE: ("IPC", "RemoteNode"),
    Purpose.COMMIT: ("IPC", "Commit"),
    Purpose.NODE: ("IPC", "Scheduler"),
    Purpose.LOCK: ("IPC", "Conflict"),
    Purpose.ADMISSION: ("IPC", "Admission"),
    Purpose.SLEEP: ("Timeout", "PgSleep"),
}
"""`wait_event_type` and `wait_event` of a running statement.  The type is Lock only if `pg_blocking_pids` knows the wait."""


class Locker(NamedTuple):
    """A holder of a row lock, or a waiter for it.  pid: None for a job, or if its node did not answer."""

    pid: int | None
    strength: LockStrength


class RowLock(NamedTuple):
    """The locks of one row.  waiting: in the order of the queue."""

    holders: list[Locker]
    waiting: list[Locker]


class Wait(NamedTuple):
    """What a process waits for, as `wait_event` names it, and the processes that block it."""

    event: str
    blockers: tuple[int, ...]


class Transactions(NamedTuple):
    """The open transactions of all nodes.  started_us, waits: by process id; locks: by key; sessions: if they were asked for."""

    started_us: dict[int, int]
    locks: dict[bytes, RowLock]
    waits: dict[int, Wait]
    sessions: list[SessionInfo]

    def blockers(self) -> dict[int, tuple[int, ...]]:
        """Return for each waiting process the conflicting holders of its lock, and the conflicting processes before it in the queue."""
        return {pid: wait.blockers for pid, wait in self.waits.items()}


async def open_transactions(view: CatalogView, *, with_sessions: bool = False) -> Transactions:
    """Ask all nodes for their transactions, row locks and waits."""
    (sessions, found, infos, other_waits), missing = await view.execution.services.cluster.activity(with_sessions=with_sessions)
    warn(view, missing)
    by_pid = {process_id(info.node_id, info.session_id): info for info in found}
    pids: dict[bytes | int, int] = {info.attempt: pid for pid, info in by_pid.items() if info.attempt is not None}
    pids |= {party: party for wait in other_waits for party in (wait.waiter, *wait.blockers) if isinstance(party, int)}
    locks: dict[bytes, RowLock] = {}
    for info in infos:
        strengths = info.waiting_strengths or [LockStrength.UPDATE] * len(info.waiting)
        lock = locks.setdefault(info.key, RowLock([], list(map(Locker, map(pids.get, info.waiting), strengths))))
        lock.holders.append(Locker(pids.get(info.holder), info.strength))
    waits = {
        pids[wait.waiter]: Wait(wait.event, tuple([pids[party] for party in wait.blockers if party in pids]))
        for wait in other_waits
        if wait.waiter in pids
    }
    for lock in locks.values():
        waits |= _row_waits(lock)
    return Transactions({pid: info.started_us for pid, info in by_pid.items()}, locks, waits, sessions)


def _row_waits(lock: RowLock) -> Iterator[tuple[int, Wait]]:
    holding = {holder.pid for holder in lock.holders}
    for place, (pid, strength) in enumerate(lock.waiting):
        # A holder that strengthens its lock passes the queue.
        before = lock.holders if pid in holding else [*lock.holders, *lock.waiting[:place]]
        conflicting = [other.pid for other in before if other.pid is not None and other.strength + strength >= LockStrength.UPDATE]
        if pid is not None:
            yield pid, Wait("tuple", tuple(dict.fromkeys([other for other in conflicting if other != pid])))


def warn(view: CatalogView, sentences: Iterable[str]) -> None:
    """Tell the client once of each node whose rows are missing."""
    for notice in (Notice(sentence, "01000", "WARNING") for sentence in sentences):
        if notice not in view.execution.attempt.notices:
            view.execution.attempt.notices.append(notice)


async def all_sessions(view: CatalogView) -> list[SessionInfo]:
    """Ask all nodes for their sessions."""
    found, missing = await view.execution.services.cluster.sessions()
    warn(view, missing)
    return found


async def activity_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_stat_activity."""
    transactions = await open_transactions(view, with_sessions=True)
    ids = {database.name: object_oid(database.database_id) for database in (IMPLICIT_DATABASE, *view.catalog.databases())}
    viewer = Viewer(view.execution)
    return [
        {
            "datid": ids.get(info.database, 0),
            "datname": info.database,
            "pid": info.pid,
            "usesysid": USER_OID if (role := view.catalog.role(info.user)) is None else role_oid(role.role_id),
            "usename": info.user,
            "application_name": info.application,
            **(_activity_of(info, transactions, view.execution.session.pid) if viewer.may_watch(info.user) else {"query": HIDDEN}),
        }
        for info in transactions.sessions
    ]


def _activity_of(info: SessionInfo, transactions: Transactions, own_pid: int) -> Fields:
    wait, present = transactions.waits.get(info.pid), Purpose.COMPUTING if info.times is None or info.pid == own_pid else info.times.present
    purpose = present if info.state == "active" else Purpose.CLIENT_READ
    kind, event = ("Lock", wait.event) if wait is not None else WAIT_EVENTS.get(purpose, (None, None))
    return {
        "client_addr": info.host or None,
        "client_port": info.port,
        "backend_start": info.opened_us,
        "xact_start": transactions.started_us.get(info.pid),
        "query_start": info.statement_began_us,
        "state_change": info.since_us,
        "wait_event_type": kind,
        "wait_event": event,
        "state": info.state,
        "query": info.statement,
        "backend_type": "client backend" if info.sender is None else "walsender",
    }


async def encryption_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_stat_ssl."""
    viewer, rows = Viewer(view.execution), list[Fields]()
    for info in await all_sessions(view):
        row, tls = dict[str, Datum](pid=info.pid), info.encryption
        if viewer.may_watch(info.user) and tls is not msgspec.UNSET:
            row["ssl"] = tls is not None
            if isinstance(tls, Encryption):
                row |= {"version": tls.version, "cipher": tls.cipher, "bits": tls.bits, "client_dn": tls.subject, "issuer_dn": tls.issuer}
                row["client_serial"] = None if tls.serial is None else Decimal(tls.serial)
        rows.append(row)
    return rows


async def kerberos_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_stat_gssapi: no session uses it."""
    unused: Fields = {"gss_authenticated": False, "encrypted": False, "credentials_delegated": False}
    return [unused | {"pid": info.pid} for info in await all_sessions(view)]


async def statement_info_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_stat_statements_info."""
    infos, missing = await view.execution.services.cluster.statements()
    warn(view, missing)
    reset_us = max([view.execution.services.started_us, *[info.reset_us for info in infos]])
    return [{"dealloc": sum({info.node_id: info.evictions for info in infos}.values()), "stats_reset": reset_us}]


async def statement_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_stat_statements: the runs of each form of statement, summed over all nodes."""
    infos, missing = await view.execution.services.cluster.statements()
    warn(view, missing)
    groups: dict[tuple[str, str, str], list[StatementInfo]] = {}
    for info in infos:
        groups.setdefault((info.user, info.database, info.statement), []).append(info)
    viewer, rows = Viewer(view.execution), list[Fields]()
    for (user, database, form), group in groups.items():
        role, found, is_own = view.catalog.role(user), view.catalog.database(database), viewer.may_watch(user)
        calls, total_ms = sum(info.runs for info in group), sum(info.total_ms for info in group)
        rows.append(
            {
                "userid": USER_OID if role is None else role_oid(role.role_id),
                "dbid": None if found is None else object_oid(found.database_id),
                "toplevel": True,
                "queryid": int.from_bytes(hashlib.sha256(form.encode()).digest()[:8], signed=True) if is_own else None,
                "query": form if is_own else HIDDEN,
                "calls": calls,
                "total_exec_time": total_ms,
                "max_exec_time": max(info.worst_ms for info in group),
                "mean_exec_time": total_ms / calls,
                "total_plan_time": 0.0,
                "mean_plan_time": 0.0,
            }
        )
    return rows


async def lock_rows(view: CatalogView, _: Wanted) -> list[Fields]:
    """Return pg_locks: a row for each lock, and for each transaction that waits for one or for the end of a large transaction."""
    transactions = await open_transactions(view)
    ended: Fields = {"locktype": "transactionid", "mode": "ShareLock", "granted": False, "fastpath": False}
    rows = [ended | {"pid": pid} for pid, wait in transactions.waits.items() if wait.event == "transactionid"]
    for key, lock in transactions.locks.items():
        place: Fields = {"locktype": "tuple" if key >= SYSTEM_END else "object", "fastpath": False}
        if key >= SYSTEM_END:
            database_id, table_id, *_rest = decode_index_prefix(key)
            place |= {"database": object_oid(database_id), "relation": object_oid(table_id)}
        for is_granted, lockers in ((True, lock.holders), (False, lock.waiting)):
            rows += [place | {"pid": pid, "mode": TUPLE_MODES[strength], "granted": is_granted} for pid, strength in lockers]
    return rows + await _claim_rows(view)


async def _claim_rows(view: CatalogView) -> list[Fields]:
    """Return the rows of pg_locks for stored claims, and for schema changes that wait outside a queue, with the locks on their tables."""
    services = view.execution.services
    queues = await read_queues(services.begin())
    found = [
        (claim.pid, Lock(target, claim.mode, claim.is_implicit), claim.is_granted) for target, queue in queues.items() for claim in queue
    ]
    if services.locks.signals is not None and (waits := await services.locks.signals.session_locks(None)):
        held = await services.locks.signals.session_locks([wait.lock.target.number for wait in waits])
        found = list(dict.fromkeys([*found, *[(each.pid, each.lock, each.is_granted) for each in (*held, *waits)]]))
    # A schema change claims an implicit lock with its explicit one.  One row shows both, unless only the implicit one waits.
    explicit = {(pid, lock.target): is_granted for pid, lock, is_granted in found if not lock.is_implicit}
    return [
        _place_of(lock.target) | {"pid": pid, "mode": lock.mode.shown, "granted": is_granted}
        for pid, lock, is_granted in found
        if not lock.is_implicit
        or lock.mode < LockMode.SHARE
        or (pid, lock.target) not in explicit
        or explicit[pid, lock.target] > is_granted
    ]


def _place_of(target: Target) -> Fields:
    database_id, kind, number = target
    place: Fields = {"locktype": target.shown_kind, "fastpath": False}
    if database_id == OBJECTS:
        return place | {"objid": object_oid(number) if kind is TargetKind.ONE_KEY else None}
    key: Fields = {"classid": number >> 32, "objid": number % 2**32, "objsubid": kind.value}
    return place | {"database": object_oid(database_id)} | ({"relation": object_oid(number)} if kind is TargetKind.TABLE else key)
