"""LOCK TABLE, and the implicit locks by which other statements wait for it.  `watches` says when they take them."""

from collections.abc import Callable, Iterable, Iterator
from functools import partial

import trio

from dsdb.sql.bind.statements.binder import StatementBinder
from dsdb.sql.catalog.catalog import TableWatch
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import read_watch
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import changed_by_others
from dsdb.sql.catalog.options.storage_parameters import SECURITY_INVOKER, is_on
from dsdb.sql.catalog.rights import Access, denied
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.system_tables import VIRTUAL_SCHEMAS, virtual_table
from dsdb.sql.errors import (
    CannotConnectNowError,
    FeatureNotSupportedError,
    LockNotAvailableError,
    NoActiveTransactionError,
    UnknownOutcomeError,
    WrongObjectTypeError,
)
from dsdb.sql.execute.locks.lock_rows import Lock, table_lock
from dsdb.sql.execute.locks.waits import ask_for, lock_timeout_s, timed_out, wait_granted
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution, Services
from dsdb.sql.execute.session_state import SessionState
from dsdb.sql.lock_modes import LockMode
from dsdb.sql.parse.tables.lock_statement import LockStatement
from dsdb.sql.parse.word_reader import TableName
from dsdb.sql.ports import DeadlineExceededError

NOWAIT_S = 5.0
"""How long NOWAIT waits for a new watch, which running statements on its table delay as they delay a schema change."""
ATTEMPTS_MAX = 20
"""Times that a watch may change before the claim of a LOCK TABLE is stored."""
AHEAD_FACTOR, AHEAD_MAX = 16, 400
"""Watches that a new one brings along: for each lock that the transaction has, and in all.  Each publication costs a schema change."""
_CHANGING = Right.UPDATE | Right.DELETE | Right.TRUNCATE
_RIGHTS = {LockMode.ACCESS_SHARE: Right.SELECT, LockMode.ROW_EXCLUSIVE: Right.INSERT | _CHANGING}
"""A mode needs one of these rights on the whole table; other modes need one of `_CHANGING`."""


class LockPlan:
    """LOCK TABLE.  It reads no rows, so a transaction that begins with it takes its timestamp and its catalogue after the wait."""

    is_writing = is_reading = False

    def __init__(self, statement: LockStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._binder = binder

    async def run(self, execution: Execution) -> Result:
        """Lock the tables, in the order of the statement."""
        if not execution.is_in_block:
            raise NoActiveTransactionError("LOCK TABLE can only be used in transaction blocks")
        catalogs, is_first = execution.services.catalogs, execution.holds_catalog
        if is_first and catalogs.is_old:
            raise DeadlineExceededError("the catalogue's lease may have run out")
        tables: dict[int, TableDescriptor] = {}
        for name in self._statement.tables:
            tables |= {table.table_id: table for table in self._tables_of(name, execution)}
        execution.release_catalog()
        for table in tables.values():
            if table.schema_id != execution.catalog.temporary_schema_id and not _is_created(table, execution):
                await self._lock(table, execution)
                await _check_still_there(table, execution, may_repeat=is_first)
        return Result("LOCK TABLE")

    def _tables_of(self, name: TableName, execution: Execution) -> Iterator[TableDescriptor]:
        """Yield a table, or a view and all that it reads.  Raises UndefinedTableError, WrongObjectTypeError, InsufficientPrivilegeError."""
        names = self._binder.for_catalog(execution.catalog).names
        found = names.relation(name)
        schema = name[-2] if len(name) > 1 else "pg_catalog" if name[0].startswith("pg_") else ""
        if found is None and schema in VIRTUAL_SCHEMAS:
            virtual_table(schema, name[-1])
            raise FeatureNotSupportedError(f'LOCK TABLE is not supported for the virtual table "{name[-1]}"')
        found = found or names.table(name)
        if isinstance(found, SequenceDescriptor) or found.is_materialized:
            kind = "sequences" if isinstance(found, SequenceDescriptor) else "materialized views"
            raise WrongObjectTypeError(f'cannot lock relation "{found.name}"', detail=f"This operation is not supported for {kind}.")
        execution.access.check_schema(found)
        rest: list[tuple[TableDescriptor, Access]] = [(found, execution.access)]
        seen: set[tuple[int, int]] = set()
        while rest:
            table, access = rest.pop(0)
            if (table.table_id, access.role.role_id) in seen:
                continue
            seen.add((table.table_id, access.role.role_id))
            if not access.rights(table) & _RIGHTS.get(self._statement.mode, _CHANGING):
                raise denied(table)
            yield table
            reader = execution.access if is_on(table.parameters, SECURITY_INVOKER) else access.of_role(table.owner_id)
            below = [execution.catalog.table_by_id(reference.table_id) for reference in table.references if table.is_view]
            rest += [(each, reader) for each in below if each is not None and not each.is_materialized]

    async def _lock(self, table: TableDescriptor, execution: Execution) -> None:
        session, services, may_wait = execution.session, execution.services, self._statement.may_wait
        lock = table_lock(table, self._statement.mode)
        if lock in session.locks.of_transaction:
            return
        for _ in range(ATTEMPTS_MAX):
            with trio.move_on_after(lock_timeout_s(session) if may_wait else NOWAIT_S) as scope:
                watch = await _watch(lock, services, partial(_likely_next, lock, execution))
            if scope.cancelled_caught:
                raise timed_out() if may_wait else _not_available(table)
            claim = await ask_for(lock, session, services, may_wait=may_wait)
            if not claim.is_granted and not may_wait:
                break
            if await read_watch(services.begin(), table.table_id) == watch:
                if not claim.is_granted:
                    await wait_granted(claim, session, services)
                session.locks.hold(lock, is_of_session=False)
                return
            # Nodes may store implicit locks only now, behind this claim.
            session.locks.withdraw(lock)
            await services.catalogs.renew()
        raise _not_available(table)


def _is_created(table: TableDescriptor, execution: Execution) -> bool:
    """Tell whether the open transaction has created a table, which nobody else sees yet."""
    return execution.draft is not None and execution.draft.changes.get(("table", table.table_id), (table,))[0] is None


def _likely_next(lock: Lock, execution: Execution) -> list[int]:
    """Return ids of tables that a transaction may lock next: one that shares many tables, as pg_dump does, often goes on in their order.

    Such a watch delays only schema changes of its table, by two commits.
    """
    held = sum(each.mode is LockMode.ACCESS_SHARE and not each.is_implicit for each in execution.session.locks.of_transaction)
    if lock.mode is not LockMode.ACCESS_SHARE or not held:
        return []
    later = [table.table_id for table in execution.catalog.tables(lock.target.database_id) if table.table_id > lock.target.number]
    return sorted(later)[: min(AHEAD_FACTOR * held, AHEAD_MAX)]


async def _watch(lock: Lock, services: Services, likely_next: Callable[[], Iterable[int]]) -> TableWatch:
    """Return a watch for the modes that conflict with a lock, once all nodes use it.  A new one is published with those of likely_next."""
    table_id, modes = lock.target.number, lock.mode.conflicts

    async def edit(editor: CatalogEditor) -> TableWatch:
        found = editor.catalog.watches.get(table_id)
        if found is None or modes & ~found.modes:
            found = TableWatch(lock.target.database_id, table_id, modes | (0 if found is None else found.modes), editor.catalog.version + 1)
            editor.watches[table_id] = found
            for other in likely_next():
                if other not in editor.catalog.watches and editor.catalog.table_by_id(other) is not None:
                    editor.watches[other] = TableWatch(found.database_id, other, modes, found.version)
        return found

    watch = services.watches.by_table.get(table_id)
    if watch is None or modes & ~watch.modes:
        await services.catalogs.check_versions("LOCK TABLE is", format=3)
        try:
            watch = await services.catalogs.change(edit, committed=lambda: None)
        except UnknownOutcomeError as error:
            raise CannotConnectNowError("the table cannot be locked now: the catalogue cannot be reached") from error
    await services.catalogs.wait_in_use(watch.version)
    return watch


async def _check_still_there(table: TableDescriptor, execution: Execution, *, may_repeat: bool) -> None:
    """Check that nobody has dropped or renamed a table during the wait.  Raises DeadlineExceededError, SerializationError."""
    catalogs = execution.services.catalogs
    await catalogs.renew_if_old()
    catalogs.release(present := await catalogs.acquire())
    found = present.table_by_id(table.table_id)
    if may_repeat and (found is None or (found.schema_id, found.name) != (table.schema_id, table.name)):
        raise DeadlineExceededError("the table was changed while the statement waited for it")
    if found is None:
        raise changed_by_others(table, present)


def _not_available(table: TableDescriptor) -> LockNotAvailableError:
    return LockNotAvailableError(f'could not obtain lock on relation "{table.name}"')


async def take_implicit(session: SessionState, services: Services, execution: Execution | None = None) -> None:
    """Take the implicit locks that the session's transaction has noted, as far as their tables are watched.

    execution: the running statement, which releases its catalogue while it waits.  Raises as `ask_for` and `wait_granted` do.
    """
    while missing := session.locks.missing(services.watches.by_table):
        claim = await ask_for(missing[0], session, services)
        if not claim.is_granted:
            waiting = wait_granted(claim, session, services)
            await (waiting if execution is None else execution.wait_for_claim(waiting))
