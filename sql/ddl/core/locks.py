"""The locks of schema changes, which make them serial with the writers of their tables, and with each other (rule 49).

                         before it runs, for the tables that it names     after its edit, for all that it has changed
    postgres, after BEGIN  lock, and run again if the catalogue is new      the same
    postgres, by itself    the same, but later writers pass while it waits  the same; a job has the locks only between its work
    strict                 wait for running writes                          nothing
    at once (rule 55)      note the locks; the commit checks that nobody has a conflicting one

A table lock keeps out the writers that the change would fail, and no reader.  Locks on objects and names keep out other schema changes.

Invariants:
- A statement waits before it has any effect.
- In a transaction block, a change reads no row of a table before it has that table's lock, and holds the lock until all nodes use
  its commit.
- A change locks the objects and names that it changes, and shares those that it comes to depend on.

Not here: what a commit checks without these locks (`catalog.compatibility`).
"""

import math
from collections.abc import Iterable, Iterator, Sequence

import trio

from dsdb.sql.catalog.catalog import KINDS, AnyDescriptor, Changes, schema_of
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.code.domains import DomainDescriptor
from dsdb.sql.catalog.code.member import Member
from dsdb.sql.catalog.compatibility import can_outlive, enforces
from dsdb.sql.catalog.descriptors import DatabaseDescriptor, SchemaDescriptor, SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import Exclusion, takes_name
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.roles import RoleDescriptor
from dsdb.sql.catalog.stored.needed_ids import needed_ids
from dsdb.sql.catalog.temporary import has_temporary
from dsdb.sql.ddl.core.lock_holders import wait_for_holders
from dsdb.sql.errors import SerializationError
from dsdb.sql.locks.lock_rows import Lock, SessionLock, TargetKind, name_lock, object_lock, sequence_lock, table_lock
from dsdb.sql.ports.transactions import Isolation, StatementRetryError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.locks.tables import TableChangedError, check_same_tables, is_private, present_catalog, take_explicit
from dsdb.sql.session.locks.waits import LockTimer, wait_for_claim

PATIENCE_S = 0.1
"""How long a change outside a transaction block first keeps later writers waiting in a queue.  It doubles with each try, so the
change gets through."""
RUNNING_WAIT_S = 10.0
"""How long a change in strict mode waits for running writes.  After that it goes on, and they start again."""


async def lock_named(named: Sequence[Lock], execution: Execution) -> None:
    """Prepare a schema change for the tables that it names, given by their implicit locks, which it has not noted yet.

    Raises DeadlineExceededError if the statement must be planned again, and the errors of a wait for a lock.
    """
    tables = [(lock, table) for lock in named if (table := execution.catalog.table_by_id(lock.target.number)) is not None]
    tables = [(lock, table) for lock, table in tables if not is_private(table, execution)]
    strong = [table for lock, table in tables if lock.mode >= LockMode.SHARE]
    if (exclusion := execution.exclusion) is not None:
        if _takes_locks(execution):
            exclude([_explicit_lock(lock, table) for lock, table in tables], exclusion)
        exclusion.modes |= {table.table_id: exclusion.modes.get(table.table_id, 0) for table in strong}
        return
    if not tables or not execution.session.locks.pid:
        return
    if _takes_locks(execution):
        await _take_named(tables, execution)
        return
    with trio.move_on_after(RUNNING_WAIT_S):
        awaited = [table_lock(table, LockMode.SHARE) for table in strong]
        await wait_for_claim(execution, wait_for_holders(awaited, execution, _running_statement))


async def _take_named(tables: Sequence[tuple[Lock, TableDescriptor]], execution: Execution) -> None:
    """Take the explicit locks that the session lacks on some tables, each given with its implicit lock."""
    locks = execution.session.locks
    wanted = locks.lacking([_explicit_lock(lock, table) for lock, table in tables])
    if not wanted:
        return
    # An implicit lock that was stored before its explicit one would deadlock with that of another change.
    targets = {lock.target for lock in wanted}
    implicit = [lock for lock, _ in tables if lock.target in targets and lock not in locks.of_transaction]
    # The edit will need the locks on the definitions, which would cost another commit then.
    wanted += locks.lacking([object_lock(table.table_id, LockMode.EXCLUSIVE) for _, table in tables])
    await wait_for_claim(execution, take([*dict.fromkeys(wanted), *implicit], execution))
    await _read_after_locks(execution)
    if not execution.holds_catalog:
        await check_same_tables([table.table_id for _, table in tables], execution)


def exclude(locks: Iterable[Lock], exclusion: Exclusion) -> None:
    """Note locks that a change at once (rule 55) would take.  Others' explicit locks are stored; implicit ones may be only in memory."""
    for target, mode, is_implicit in locks:
        exclusion.keys[target.key] = None
        if target.kind is TargetKind.TABLE and not is_implicit:
            exclusion.modes[target.number] = exclusion.modes.get(target.number, 0) | mode.conflicts


async def add_to_draft(editor: CatalogEditor, execution: Execution) -> None:
    """Lock what a statement has changed, and add its changes to the open transaction's draft.

    Raises DeadlineExceededError or StatementRetryError if the statement must run again, and the errors of a wait for a lock.
    """
    changes = {**editor.missing_listings(), **editor.changes}
    wanted = await lacking_locks(changes, execution)
    if execution.exclusion is not None:
        exclude(wanted, execution.exclusion)
        wanted = []
    if wanted:
        await wait_for_claim(execution, take(wanted, execution))
    if any(lock.target.kind is TargetKind.TABLE for lock in wanted):
        if execution.txn.isolation is Isolation.READ_COMMITTED and execution.txn.read_ts is not None:
            raise StatementRetryError("a schema change has read rows before it locked their table")
        await _read_after_locks(execution)
    execution.note_edited(editor)
    if wanted and not execution.holds_catalog and execution.draft is not None:
        try:
            execution.draft.check_unchanged([key for key in changes if key in execution.draft.changes], await present_catalog(execution))
        except SerializationError as error:
            raise TableChangedError(error.message) from error
    for work in editor.follow_ups.values():
        await work(execution)


class JobLocks:
    """The explicit locks of a statement whose change has become a job.  Its implicit ones stay, and keep other changes waiting."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        self._all = [lock for lock in execution.session.locks.of_transaction if not lock.is_implicit]

    def release(self) -> None:
        """Let writers in."""
        self._execution.session.locks.give_back(self._all)

    async def take(self) -> None:
        """Wait for the writers, and keep them out again.  Raises the errors of a wait for a lock."""
        if wanted := self._execution.session.locks.lacking([lock for lock in self._all if lock.target.kind is TargetKind.TABLE]):
            await take(wanted, self._execution)


async def take(locks: Sequence[Lock], execution: Execution) -> None:
    """Take the locks of a schema change, which must not hold the catalogue.  Raises the errors of a wait for a lock."""
    # A writer locks a table before the partition that its row goes to, so the other order would deadlock with it.
    tables = dict.fromkeys([lock.target.number for lock in locks if lock.target.kind is TargetKind.TABLE])
    levels = {number: sum(each in tables for each in execution.catalog.ids_above(number)) for number in tables}
    for level in sorted({0, *levels.values()}):
        await _take_together([lock for lock in locks if levels.get(lock.target.number, 0) == level], execution)


async def _take_together(locks: Sequence[Lock], execution: Execution) -> None:
    on_tables = [lock for lock in locks if lock.target.kind is TargetKind.TABLE]
    if execution.is_in_txn_block and not execution.is_alone:
        # Writers need not queue behind a change that waits for pg_dump.
        watched = [
            lock
            for lock in on_tables
            if lock.mode is LockMode.ACCESS_EXCLUSIVE and lock.target.number in execution.services.watches.by_table
        ]
        if not watched or not await take_explicit(locks, execution, patience_s=0):
            await wait_for_holders(watched, execution, lambda held: _is_dump(held) and (held.transaction,))
            await take_explicit(locks, execution)
        return
    patience_s, timer = PATIENCE_S if on_tables else math.inf, LockTimer(execution.session)
    while True:
        await wait_for_holders(on_tables, execution, lambda held: _is_obstacle(held) and (held.transaction,), timer)
        if await take_explicit(locks, execution, patience_s=patience_s, timer=timer):
            return
        patience_s *= 2


def _is_dump(held: SessionLock) -> bool:
    return held.lock.mode is LockMode.ACCESS_SHARE and not held.lock.is_implicit


def _is_obstacle(held: SessionLock) -> bool:
    return held.lock.mode is not LockMode.ACCESS_SHARE or _is_dump(held)


def _running_statement(held: SessionLock) -> int:
    return held.statement_began


def _takes_locks(execution: Execution) -> bool:
    """Tell whether a statement's schema changes take explicit locks.  Those of a job do not, because its client's statement has them."""
    session = execution.session
    mode = None if session.transaction is None else session.transaction.is_postgres_mode
    return bool(session.locks.pid) and (session.settings.is_postgres_mode if mode is None else mode)


async def _read_after_locks(execution: Execution) -> None:
    """Move the reads of a serializable transaction above the commits of the writers that it has waited for."""
    txn = execution.whole_txn
    if execution.is_in_txn_block and txn.isolation is Isolation.SERIALIZABLE and txn.read_ts is not None:
        await txn.advance()
        execution.has_locked = True


# ---- Which locks a change needs ----


def _explicit_lock(implicit: Lock, table: TableDescriptor) -> Lock:
    """Return the lock for a table that a schema change names.  It is PostgreSQL's, except that it admits readers, and no second change."""
    if implicit.mode < LockMode.SHARE or not _has_writers(table):
        return object_lock(table.table_id, LockMode.EXCLUSIVE)
    return table_lock(table, LockMode.EXCLUSIVE if implicit.mode >= LockMode.EXCLUSIVE else LockMode.SHARE_ROW_EXCLUSIVE)


def _has_writers(table: TableDescriptor) -> bool:
    return table.query is None or bool(table.triggers)


async def lacking_locks(changes: Changes, execution: Execution) -> list[Lock]:
    """Return the locks that a session must still take for some changes."""
    if not changes or not _takes_locks(execution):
        return []
    drafted = {} if execution.draft is None else execution.draft.changes
    needed: list[Lock] = []
    for key, (old, new) in changes.items():
        if isinstance(old or new, DatabaseDescriptor) and (old is None or new is None):
            return []  # CREATE and DROP DATABASE wait for no lock
        if not has_temporary({key: (old, new)}, execution.catalog):
            needed += _locks_of(key[1], old, new, execution)
    lacking = execution.session.locks.lacking(needed)
    return [lock for lock in lacking if not _is_created(lock.target.number, drafted) and not _is_created(lock.target.number, changes)]


def _is_created(number: int, changes: Changes) -> bool:
    return any(changes[kind, number][0] is None for kind in KINDS if (kind, number) in changes)


def _locks_of(number: int, old: AnyDescriptor | None, new: AnyDescriptor | None, execution: Execution) -> Iterator[Lock]:
    """Yield the locks for the change of one descriptor."""
    if isinstance(old, RoleDescriptor):
        yield name_lock("role", old.name)
    elif old is not None:
        yield object_lock(number, LockMode.ACCESS_EXCLUSIVE if _breaks_dependents(old, new) else LockMode.EXCLUSIVE)
    if new is not None and takes_name(old, new):
        yield _lock_of_name(new)
    if isinstance(old, TableDescriptor) and _has_writers(old) and execution.session.locks.lacking([table_lock(old, LockMode.EXCLUSIVE)]):
        if not isinstance(new, TableDescriptor) or not can_outlive(old, new, has_written=False):
            yield table_lock(old, LockMode.EXCLUSIVE)
        elif not can_outlive(old, new, has_written=True):
            yield table_lock(old, LockMode.SHARE_ROW_EXCLUSIVE)
    if isinstance(old, SequenceDescriptor) and isinstance(new, SequenceDescriptor) and old.generation != new.generation:
        yield sequence_lock(old, LockMode.SHARE_ROW_EXCLUSIVE)
    if isinstance(new, TableDescriptor):
        for key in new.foreign_keys:
            parent = execution.catalog.table_by_id(key.parent_id)
            if parent is not None and not enforces(old if isinstance(old, TableDescriptor) else None, [key]):
                yield table_lock(parent, LockMode.SHARE_ROW_EXCLUSIVE)
    if needs := _needs(new):
        yield from [object_lock(each, LockMode.ACCESS_SHARE) for each in sorted(needs - _needs(old))]


def _breaks_dependents(old: AnyDescriptor, new: AnyDescriptor | None) -> bool:
    """Tell whether a change cannot commit beside another that makes an object depend on the old one."""
    if isinstance(old, TableDescriptor) and isinstance(new, TableDescriptor):
        return not {column.column_id for column in old.columns} <= {column.column_id for column in new.columns}
    return new is None or isinstance(old, DomainDescriptor)


def _lock_of_name(new: AnyDescriptor) -> Lock:
    if isinstance(new, RoleDescriptor | DatabaseDescriptor):
        return name_lock("role" if isinstance(new, RoleDescriptor) else "database", new.name)
    return name_lock("schema", new.database_id, new.name) if isinstance(new, SchemaDescriptor) else name_lock(schema_of(new), new.name)


def _needs(held: AnyDescriptor | None) -> set[int]:
    """Return the ids of the objects that must not be dropped before the commit of a descriptor."""
    if held is None or isinstance(held, RoleDescriptor | DatabaseDescriptor | SchemaDescriptor):
        return set()
    needed = needed_ids(held) if isinstance(held, TableDescriptor | Member) else ()
    read = [reference.table_id for reference in held.references] if isinstance(held, TableDescriptor) else ()
    return {held.schema_id, *needed, *read} - {0}
