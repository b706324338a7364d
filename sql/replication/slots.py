"""Creates, uses and drops replication slots, for the functions of SQL and the commands of a replication connection.

A session uses a slot under a replicated lock on its name (`dsdb.sql.session.locks`).  The creator of a temporary slot keeps that lock.

Invariants:
- At most one session in the cluster uses a slot.  If its node falls silent, another session takes the lock away, long before the node's
  other locks end.  The former user may still live, so it checks the slot's row before it sends changes or stores a position.
- The row of a temporary slot without its lock, or of a slot without its database, counts as absent.  `dsdb.jobs.slot_watch` deletes it.
- The changes of a slot commit immediately, and are not part of the session's transaction.
"""

import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import msgspec

from dsdb.sql.bind.context.session import current_database
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.cluster_settings import CLUSTER_SETTINGS
from dsdb.sql.catalog.jobs.replication_slots import (
    PLUGIN,
    SLOTS_MAX,
    Retention,
    Slot,
    all_slots,
    delete_slot,
    has_database,
    put_slot,
    read_slot,
)
from dsdb.sql.catalog.rights import acting_role
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.errors import (
    DuplicateObjectError,
    FeatureNotSupportedError,
    InsufficientPrivilegeError,
    InvalidNameError,
    InvalidParameterError,
    NameTooLongError,
    ObjectInUseError,
    ObjectNotInStateError,
    SqlError,
    UndefinedObjectError,
)
from dsdb.sql.locks.keeper import LEASE_MS, RENEW_S
from dsdb.sql.locks.lock_rows import Claim, Lock, decode_lease, name_lock, put_queue, read_queue, with_grants
from dsdb.sql.ports.transactions import Transaction, TransactionRetryError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.locks.waits import ask_for, wait_granted
from dsdb.sql.session.state.session_state import SessionState
from dsdb.sql.types.builtin.pg_lsn import lsn_number, lsn_text
from dsdb.sql.types.sql_type import TIMESTAMPTZ
from dsdb.sql.types.text_format import format_text
from dsdb.storage.timestamp import Timestamp, after, from_milliseconds

TRIES = 20
"""Attempts to write the row of a slot while others write it."""
SILENT_MS = int(RENEW_S * 1000) + 1_000
"""Time since the last renewal of a node's locks after which its slots may be taken away."""
_NAME_CHARS_MAX = 63


class TooManySlotsError(SqlError):
    """The cluster has SLOTS_MAX slots."""

    sqlstate = "53400"


def check_may_replicate(role: RoleDescriptor) -> None:
    """Check that a role may use slots.  Raises InsufficientPrivilegeError."""
    if not (role.is_superuser or role.replicates):
        raise InsufficientPrivilegeError("permission denied to use replication slots", hint="It takes the attribute REPLICATION.")


def lost_slot(name: str) -> ObjectNotInStateError:
    """Return the error for a slot whose changes are no longer kept."""
    return ObjectNotInStateError(
        f'can no longer get changes from replication slot "{name}"',
        detail="It fell further behind than the cluster setting version_hold allows, so old versions of rows may be gone.",
        hint="Drop the slot, and copy the tables again.",
    )


async def retention(services: Services) -> Retention:
    """Return how long old versions stay now.  Raises PortError."""
    values = await services.steering.settings()
    age_s, hold_s = [values.get(name, CLUSTER_SETTINGS[name].default) for name in ("version_age", "version_hold")]
    return Retention(await services.begin().read_timestamp(), age_s, hold_s)


async def existing_slots(txn: Transaction) -> tuple[list[tuple[Slot, int | None]], list[Slot]]:
    """Return each slot with the process id of the session that uses it, if any; and the rows that count as absent."""
    found, absent = list[tuple[Slot, int | None]](), list[Slot]()
    for slot in await all_slots(txn):
        pid = next((claim.pid for claim in await read_queue(txn, _lock_of(slot.name).target) if claim.is_granted), None)
        if (pid is not None or not slot.is_temporary) and await has_database(txn, slot):
            found.append((slot, pid))
        else:
            absent.append(slot)
    return found, absent


async def abandoned_claim(services: Services, txn: Transaction, name: str) -> Claim | None:
    """Return the claim on a slot if its node has stopped renewing it, and no node that answers has its session.  Raises PortError."""
    claim = next((each for each in await read_queue(txn, _lock_of(name).target) if each.is_granted), None)
    if claim is None or not claim.pid or (slot := await read_slot(txn, name)) is None or slot.is_temporary or slot.user_pid != claim.pid:
        return None
    lease = decode_lease(*await txn.get([claim.lease_id.key]))
    if lease is not None and await txn.read_timestamp() < lease.expiration - from_milliseconds(LEASE_MS - SILENT_MS):
        return None
    sessions, _ = await services.cluster.sessions()
    return None if any(each.pid == claim.pid for each in sessions) else claim


def _lock_of(name: str) -> Lock:
    return name_lock("replication slot", name)


class Slots:
    """The slots as one statement of a session uses them.  Its methods raise SqlErrors and PortError."""

    def __init__(self, services: Services, session: SessionState, catalog: Catalog) -> None:
        """Raises InsufficientPrivilegeError."""
        check_may_replicate(acting_role(catalog, session.current_user))
        self._services, self._session = services, session
        self.database_id = current_database(catalog, session).database_id

    async def create(self, name: str, plugin: str, *, is_temporary: bool, is_two_phase: bool, exports: bool = False) -> Slot:
        """Create a slot that gets all transactions after a snapshot of this moment.  exports: other sessions may import that."""
        _check_name(name)
        if plugin != PLUGIN:
            raise FeatureNotSupportedError(f'output plugin "{plugin}" is not supported', hint=f"dsdb has {PLUGIN}.")
        is_own, duplicate = self._is_own(name), DuplicateObjectError(f'replication slot "{name}" already exists')

        async def write(txn: Transaction) -> Slot:
            if await self._read(txn, name, is_own=is_own) is not None:
                raise duplicate
            if len(await all_slots(txn)) >= SLOTS_MAX and len((await existing_slots(txn))[0]) >= SLOTS_MAX:
                raise TooManySlotsError("all replication slots are in use", hint=f"A cluster has at most {SLOTS_MAX}. Drop one.")
            now = await txn.read_timestamp()
            put_slot(txn, slot := Slot(name, self.database_id, after(now), is_temporary, is_two_phase, now if exports else None))
            return slot

        try:
            async with self._locked(name):
                slot = await self._commit(write)
        except ObjectInUseError:
            raise duplicate from None
        if is_temporary:
            self._session.locks.pin(_lock_of(name))
        return slot

    async def drop(self, name: str, *, waits: bool = False) -> None:
        """Drop a slot.  waits: until no other session uses it, instead of raising ObjectInUseError."""

        async def write(txn: Transaction) -> None:
            delete_slot(txn, name)

        async with self._held(name, waits=waits) as slot:
            await self._commit(write)
            if slot.is_temporary:
                self._session.locks.unpin(_lock_of(name))

    async def alter(self, name: str, is_two_phase: bool | None) -> None:
        """Change the option of a slot; None leaves it."""
        async with self.using(name):
            if is_two_phase is not None:
                await self._change(name, lambda _: {"is_two_phase": is_two_phase})

    async def advance(self, name: str, position: int) -> Timestamp:
        """Skip the transactions before a position, or before the present.  Return the slot's new position."""
        async with self.using(name) as slot:
            if not position:
                raise InvalidParameterError("invalid target WAL LSN")
            if position < slot.position:
                raise ObjectNotInStateError(
                    f"cannot advance replication slot to {lsn_text(position)}, minimum is {lsn_text(slot.position)}"
                )
            reached = Timestamp(min(position, after(await self._services.begin().read_timestamp())))
            await self.confirm(name, reached)
            return reached

    @asynccontextmanager
    async def using(self, name: str) -> AsyncIterator[Slot]:
        """Lock a slot of this database, which must not be lost."""
        async with self._held(name) as slot:
            if slot.database_id != self.database_id:
                raise ObjectNotInStateError(f'replication slot "{name}" was not created in this database')
            if not (await retention(self._services)).left(slot):
                raise lost_slot(name)
            await self._change(name, lambda _: {"user_pid": self._session.pid})
            yield slot

    async def check_used(self, name: str) -> None:
        """Check that the session is still `using` a slot.  Raises ObjectInUseError."""
        self._check_user(name, await read_slot(self._services.begin(), name))

    def _check_user(self, name: str, slot: Slot | None) -> None:
        if slot is None or slot.user_pid != self._session.pid:
            detail = "This node was out of reach for some seconds."
            raise ObjectInUseError(f'replication slot "{name}" was taken over by another session', detail=detail)

    async def confirm(self, name: str, position: Timestamp) -> None:
        """Store a later position of a slot that the session is `using`.  Raises ObjectInUseError."""

        def fields_of(slot: Slot) -> dict[str, Any]:
            self._check_user(name, slot)
            return {"position": position, "snapshot": None} if position > slot.position else {}

        await self._change(name, fields_of)

    async def mark_lost(self, name: str) -> None:
        """Store that versions are gone which a slot needs."""
        await self._change(name, lambda _: {"is_lost": True})

    async def _change(self, name: str, fields_of: Callable[[Slot], dict[str, Any]]) -> None:
        async def write(txn: Transaction) -> None:
            if (slot := await read_slot(txn, name)) is not None and (fields := fields_of(slot)):
                put_slot(txn, msgspec.structs.replace(slot, **fields))

        await self._commit(write)

    async def _commit[T](self, write: Callable[[Transaction], Awaitable[T]]) -> T:
        for left in reversed(range(TRIES)):
            txn = self._services.begin()
            result = await write(txn)
            try:
                await txn.commit(deadline=await self._session.locks.deadline())
            except TransactionRetryError:
                if not left:
                    raise
            else:
                return result
        raise AssertionError("the last attempt returns or raises")

    def _is_own(self, name: str) -> bool:
        """Tell whether the session has a temporary slot of a name."""
        return self._session.locks.is_pinned(_lock_of(name))

    async def _read(self, txn: Transaction, name: str, *, is_own: bool) -> Slot | None:
        """Return a slot whose lock the session has."""
        slot = await read_slot(txn, name)
        return slot if slot is not None and (is_own or not slot.is_temporary) and await has_database(txn, slot) else None

    @asynccontextmanager
    async def _held(self, name: str, *, waits: bool = False) -> AsyncIterator[Slot]:
        is_own = self._is_own(name)
        async with self._locked(name, waits=waits):
            slot = await self._read(self._services.begin(), name, is_own=is_own)
            if slot is None:
                raise UndefinedObjectError(f'replication slot "{name}" does not exist')
            yield slot

    @asynccontextmanager
    async def _locked(self, name: str, *, waits: bool = False) -> AsyncIterator[None]:
        """Take the lock on a name.  Unless it is pinned, it ends with the statement.  Raises ObjectInUseError."""
        lock, locks = _lock_of(name), self._session.locks
        await self._take_over(name)
        was_newer = locks.is_newer_than_reads
        [claim] = await ask_for([lock], self._session, self._services, may_wait=waits)
        # The lock protects no rows, so the open transaction keeps its snapshot.
        locks.is_newer_than_reads = was_newer
        if waits:
            await wait_granted([claim], self._session, self._services)
        if not claim.is_granted:
            locks.withdraw(lock)
            holders = [each.pid for each in await read_queue(self._services.begin(), lock.target) if each.is_granted]
            raise ObjectInUseError(f'replication slot "{name}" is active' + "".join([f" for PID {pid}" for pid in holders]))
        locks.pin(lock)
        try:
            yield
        finally:
            locks.unpin(lock)

    async def _take_over(self, name: str) -> None:
        """Remove the claim on a slot, if it is abandoned."""
        if (claim := await abandoned_claim(self._services, self._services.begin(), name)) is None:
            return

        async def write(txn: Transaction) -> None:
            target = _lock_of(name).target
            if claim in (queue := await read_queue(txn, target)) and (slot := await read_slot(txn, name)) is not None:
                put_queue(txn, target, with_grants(tuple([each for each in queue if each != claim])))
                put_slot(txn, msgspec.structs.replace(slot, user_pid=0))

        await self._commit(write)


def _check_name(name: str) -> None:
    if len(name) > _NAME_CHARS_MAX:
        raise NameTooLongError(f'replication slot name "{name}" is too long')
    if not re.fullmatch(r"[a-z0-9_]+", name):
        problem = "contains invalid character" if name else "is too short"
        raise InvalidNameError(f'replication slot name "{name}" {problem}', hint="Use lower case letters, digits and underscores.")


# ---- The functions of SQL.  A row is returned as its text. ----


def _slots(execution: Execution) -> Slots:
    return Slots(execution.services, execution.session, execution.catalog)


async def _create(
    execution: Execution, name: str, plugin: str, is_temporary: bool = False, is_two_phase: bool = False, _fails_over: bool = True
) -> str:
    slot = await _slots(execution).create(name, plugin, is_temporary=is_temporary, is_two_phase=is_two_phase)
    return _row([name, lsn_text(slot.position)])


async def _advance(execution: Execution, name: str, position: str) -> str:
    return _row([name, lsn_text(await _slots(execution).advance(name, lsn_number(position)))])


async def _drop(execution: Execution, name: str) -> str:
    await _slots(execution).drop(name)
    return ""


async def _current_position(execution: Execution) -> str:
    return lsn_text(await execution.services.begin().read_timestamp())


async def _checkpoint(execution: Execution) -> str:
    """Every commit is durable, so the checkpoint is the present.  The other fields describe files and counters that dsdb lacks."""
    position, now = await _current_position(execution), format_text(execution.services.now(), TIMESTAMPTZ)
    return _row([position, position, "", "1", "1", "f", *[""] * 11, f'"{now}"'])


async def _system(execution: Execution) -> str:
    return _row(["", "", str(execution.services.cluster.system_id), ""])


def _row(fields: Sequence[str]) -> str:
    return f"({','.join(fields)})"


SLOT_FUNCTIONS: dict[str, Callable[..., Awaitable[Any]]] = {
    "CREATE_SLOT": _create,
    "ADVANCE_SLOT": _advance,
    "CONTROL_CHECKPOINT": _checkpoint,
    "CONTROL_SYSTEM": _system,
    "pg_drop_replication_slot": _drop,
    **dict.fromkeys(("pg_current_wal_lsn", "pg_current_wal_flush_lsn", "pg_current_wal_insert_lsn"), _current_position),
}
"""By name.  Each takes the execution and its arguments."""
