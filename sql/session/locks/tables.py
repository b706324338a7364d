"""LOCK TABLE, other explicit locks, and the implicit locks by which statements wait for them (`dsdb.sql.locks.watches`)."""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain, islice

import trio

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.catalog.catalog import Catalog, TableWatch
from dsdb.sql.catalog.catalog_editor import CatalogEditor
from dsdb.sql.catalog.catalog_rows import read_watches
from dsdb.sql.catalog.descriptors import SequenceDescriptor, TableDescriptor
from dsdb.sql.catalog.draft import changed_by_others
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.options.storage_parameters import SECURITY_INVOKER, is_on
from dsdb.sql.catalog.rights import Access, denied
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.virtual.system_tables import VIRTUAL_SCHEMAS, virtual_table
from dsdb.sql.errors import (
    CannotConnectNowError,
    FeatureNotSupportedError,
    LockNotAvailableError,
    NoActiveTransactionError,
    OutOfMemoryError,
    UnknownOutcomeError,
    WrongObjectTypeError,
)
from dsdb.sql.locks.keeper import ROUND_TARGETS_MAX
from dsdb.sql.locks.lock_rows import Lock, Target, TargetKind, table_lock
from dsdb.sql.locks.watches import WATCHES_MAX
from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.phrases import OnlyName
from dsdb.sql.parse.session.transactions import LockStatement
from dsdb.sql.ports.transactions import DeadlineExceededError, PortError
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.context.services import Services
from dsdb.sql.session.locks.waits import LockTimer, ask_for, wait_for_claim, wait_granted
from dsdb.sql.session.state.result import Result
from dsdb.sql.session.state.session_state import SessionState
from dsdb.storage.errors import KeyFormatError
from dsdb.storage.keys import decode_index_prefix
from dsdb.timeline import Purpose, spending

ATTEMPTS_MAX = 20
"""Times that a watch may change before the claim of a LOCK TABLE is stored."""
AHEAD_FACTOR = 16
"""Further watches to publish with a new one: for each like it that exists.  Each publication costs a schema change."""
NEAR_IDS = 4_096
"""Ids on either side of a table among which the next ones are looked for."""
DUMP_LOCKS_MIN = 4
"""ACCESS SHARE locks after which a transaction claims ahead: so many further ones for each that it has, as far as one round takes them."""
WRITERS_WAIT_S = 2.0
"""Longest wait of `keep_writers_out` for open transactions, because new writers queue behind it."""
_CHANGING = Right.UPDATE | Right.DELETE | Right.TRUNCATE
_RIGHTS = {LockMode.ACCESS_SHARE: Right.SELECT, LockMode.ROW_EXCLUSIVE: Right.INSERT | _CHANGING}
"""A mode needs one of these rights on the whole table; other modes need one of `_CHANGING`.  MAINTAIN allows all."""


class TableChangedError(DeadlineExceededError):
    """A statement must bind its names anew, because another transaction has committed a schema change."""


class LockPlan:
    """LOCK TABLE.  It reads no rows, so a transaction that begins with it takes its timestamp and its catalogue after the wait."""

    is_writing = is_reading = False

    def __init__(self, statement: LockStatement, binder: StatementBinder) -> None:
        self._statement = statement
        self._binder = binder

    async def run(self, execution: Execution) -> Result:
        """Lock the tables, in the order of the statement."""
        if not execution.is_in_txn_block:
            raise NoActiveTransactionError("LOCK TABLE can only be used in transaction blocks")
        catalogs, is_first = execution.services.catalogs, execution.holds_catalog
        if is_first and catalogs.is_old:
            raise DeadlineExceededError("the catalogue's lease may have run out")
        tables: dict[int, TableDescriptor] = {}
        for name in self._statement.tables:
            tables |= {table.table_id: table for table in self._tables_of(name, execution)}
        execution.release_catalog()
        # Under READ COMMITTED each statement is a first one.  A later one keeps its snapshot, in which it can still read a dropped table.
        may_be_gone = not is_first and self._statement.mode is LockMode.ACCESS_SHARE
        shared = [table for table in tables.values() if not is_private(table, execution)]
        for at, table in enumerate(shared, start=1):
            await self._lock(table, shared[at : at + ROUND_TARGETS_MAX - 1], execution)
            if not may_be_gone:
                await _check_still_there(table, execution, may_repeat=is_first)
        return Result("LOCK TABLE")

    def _tables_of(self, name: TableName, execution: Execution) -> Iterator[TableDescriptor]:
        """Yield a table, or a view and all that it reads.  Raises UndefinedTableError, WrongObjectTypeError, InsufficientPrivilegeError."""
        names = self._binder.for_catalog(execution.catalog).names
        found = names.relation(name)
        schema = name[-2] if len(name) > 1 else "pg_catalog" if name[0].startswith("pg_") else ""
        if found is None and schema in VIRTUAL_SCHEMAS:
            virtual_table(schema, name[-1], execution.session.settings.postgres)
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
            if not access.rights(table) & (_RIGHTS.get(self._statement.mode, _CHANGING) | Right.MAINTAIN):
                raise denied(table)
            yield from (table,) if isinstance(name, OnlyName) else execution.catalog.family(table.table_id)
            reader = execution.access if is_on(table.parameters, SECURITY_INVOKER) else access.of_role(table.owner_id)
            below = [execution.catalog.table_by_id(reference.table_id) for reference in table.references if table.is_view]
            rest += [(each, reader) for each in below if each is not None and not each.is_materialized]

    async def _lock(self, table: TableDescriptor, following: Sequence[TableDescriptor], execution: Execution) -> None:
        lock, may_wait = table_lock(table, self._statement.mode), self._statement.may_wait
        locks, is_dump = execution.session.locks, lock.mode is LockMode.ACCESS_SHARE
        if lock in locks.of_transaction or locks.hold_spare(lock):
            return
        if is_dump and len(locks.claims) >= DUMP_LOCKS_MIN and (ahead := following or _next_of_dump(table, execution)):
            await _claim_ahead([table_lock(each, lock.mode) for each in (table, *ahead)], execution)
            if locks.hold_spare(lock):
                return
        if not await take_explicit([lock], execution, patience_s=math.inf if may_wait else 0, watches_ahead=is_dump):
            raise LockNotAvailableError(f'could not obtain lock on relation "{table.name}"')


def _next_of_dump(table: TableDescriptor, execution: Execution) -> list[TableDescriptor]:
    """Return the next tables by id, if a read-only transaction has locked its last ones in that order, as pg_dump does."""
    transaction, claims = execution.session.transaction, execution.session.locks.claims
    ids = [table.table_id, *[lock.target.number for lock in islice(reversed(claims), DUMP_LOCKS_MIN)]]
    if transaction is None or not transaction.read_only or ids != sorted(ids, reverse=True):
        return []
    later = _stored_tables(range(table.table_id + 1, table.table_id + NEAR_IDS), table.database_id, execution.catalog)
    ahead = islice(later, min(DUMP_LOCKS_MIN * len(claims), ROUND_TARGETS_MAX - 1))
    return [each for each in ahead if execution.access.rights(each) & Right.SELECT and not is_private(each, execution)]


def _stored_tables(ids: Iterable[int], database_id: int, catalog: Catalog) -> Iterator[TableDescriptor]:
    return (each for each in catalog.tables_among(ids) if each.database_id == database_id and each.query is None)


async def _claim_ahead(wanted: Sequence[Lock], execution: Execution) -> None:
    """Replace the session's spare claims by those of some locks that are free, in one commit.  Raises as `ask_for` does."""
    locks, keeper, is_watched = execution.session.locks, execution.services.locks, False
    locks.check()
    locks.release_spare()
    watches = await _watches(wanted, execution, watches_ahead=True)
    try:
        with suppress(OutOfMemoryError), spending(Purpose.COMMIT):
            for lock in [lock for lock in wanted if lock not in locks.claims]:
                locks.spare[lock] = keeper.claim(lock, locks, may_wait=False)
            await keeper.store()
            is_watched = await _are_unchanged(watches, execution.services)
    finally:
        if not is_watched:
            locks.release_spare()
    for claim in locks.spare.values():
        keeper.keep_briefly(claim)


async def _are_unchanged(watches: Sequence[TableWatch], services: Services) -> bool:
    return not watches or set(watches) <= set(await read_watches(services.begin(), [watch.table_id for watch in watches]))


async def take_explicit(
    locks: Sequence[Lock],
    execution: Execution,
    *,
    patience_s: float = math.inf,
    watches_ahead: bool = True,
    timer: LockTimer | None = None,
) -> bool:
    """Take some locks together, until the end of the transaction.  The statement must not hold the catalogue.

    patience_s: how long to stay in their queues; watches_ahead: see `_likely_next`; timer: has counted earlier waits for the same locks.
    Return False, without any of them, if the patience was too short.  Raises as `ask_for` and `wait_granted` do.
    """
    session, services, may_wait = execution.session, execution.services, patience_s > 0
    for _ in range(ATTEMPTS_MAX):
        watches = await _watches(locks, execution, watches_ahead=watches_ahead)
        claims = await ask_for(locks, session, services, may_wait=may_wait)
        is_watched = await _are_unchanged(watches, services)
        if is_watched and may_wait and not all(claim.is_granted for claim in claims):
            with trio.move_on_after(patience_s):
                await wait_granted(claims, session, services, timer)
        if is_watched and all(claim.is_granted and claim.lock in session.locks.claims for claim in claims):
            session.locks.of_transaction.update(dict.fromkeys(locks))
            return True
        session.locks.give_back(locks)
        if is_watched:
            return False
        # Nodes may store implicit locks only now, behind these claims.
        await services.catalogs.renew()
    raise CannotConnectNowError("the table cannot be locked now: its watch was removed again and again")


async def keep_writers_out(key: bytes, failed: Execution) -> None:
    """Between two attempts at a statement, lock the table of a key against other writers, if the statement writes it.  Raises SqlErrors."""
    locks, catalog = failed.session.locks, failed.catalog
    with suppress(KeyFormatError, PortError):
        table = catalog.table_by_id(decode_index_prefix(key)[1])
        lineage = [] if table is None else [table, *filter(None, map(catalog.table_by_id, catalog.ids_above(table.table_id)))]
        if any(table_lock(each, LockMode.ROW_EXCLUSIVE, is_implicit=True) in locks.of_transaction for each in lineage):
            # Two such statements would wait for each other's implicit locks.  The next attempt takes them again.
            locks.give_back([lock for lock in locks.of_transaction if lock.is_implicit])
            await take_explicit(
                [table_lock(lineage[0], LockMode.SHARE_ROW_EXCLUSIVE)], failed, patience_s=WRITERS_WAIT_S, watches_ahead=False
            )


def is_private(table: TableDescriptor, execution: Execution) -> bool:
    """Tell whether no other session sees a table, because it is temporary or the open transaction has created it."""
    is_created = execution.draft is not None and execution.draft.changes.get(("table", table.table_id), (table,))[0] is None
    return is_created or table.schema_id == execution.catalog.temporary_schema_id


async def _likely_next(target: Target, modes: int, execution: Execution) -> list[int]:
    """Return the ids of tables to watch along with one, because dumps and migrations lock many, often in the order of their ids.

    Their number grows with that of the present watches, so a thousand tables need some ten publications.  A watch makes writers store their
    locks.  So if it is for their modes, it takes more to begin, and busy tables and their relatives by foreign keys are left out.
    """
    catalog, signals, delays_writers = execution.catalog, execution.services.locks.signals, LockMode.ROW_EXCLUSIVE.is_among(modes)
    watches = execution.services.watches.by_table.values()
    left_out = {watch.table_id for watch in watches if watch.database_id == target.database_id and not modes & ~watch.modes}
    count = min(AHEAD_FACTOR * (len(left_out) - delays_writers), WATCHES_MAX)
    if count <= 0:
        return []
    busy = await signals.busy_tables() if delays_writers and signals is not None else ()
    for table in filter(None, map(catalog.table_by_id, sorted(busy))):
        left_out.update(table.referenced_by, [key.parent_id for key in table.foreign_keys])
        left_out.update([each.table_id for each in (*catalog.family(table.table_id), *catalog.ancestors(table.table_id))])
    near = chain(range(target.number + 1, target.number + NEAR_IDS), range(target.number - 1, target.number - NEAR_IDS, -1))
    ids = (each.table_id for each in _stored_tables(near, target.database_id, catalog) if each.table_id not in left_out)
    return list(islice(ids, count))


async def _watches(locks: Sequence[Lock], execution: Execution, *, watches_ahead: bool) -> list[TableWatch]:
    """Return watches for the modes that conflict with explicit table locks, once all nodes use them.  New ones are published together."""
    services, wanted, ahead = execution.services, dict[Target, int](), dict[Target, int]()
    for lock in locks:
        if lock.target.kind is TargetKind.TABLE and not lock.is_implicit:
            wanted[lock.target] = wanted.get(lock.target, 0) | lock.mode.conflicts

    def sufficient(present: Mapping[int, TableWatch]) -> list[TableWatch]:
        return [watch for target, modes in wanted.items() if (watch := present.get(target.number)) and not modes & ~watch.modes]

    async def edit(editor: CatalogEditor) -> list[TableWatch]:
        present, version = dict(editor.catalog.watches), editor.catalog.version + 1
        existing = [each for each in ahead.items() if editor.catalog.table_by_id(each[0].number) is not None]
        for (database_id, _, table_id), modes in (*wanted.items(), *existing):
            known = present[table_id].modes if table_id in present else 0
            if modes & ~known:
                present[table_id] = editor.watches[table_id] = TableWatch(database_id, table_id, modes | known, version)
        return sufficient(present)

    watches = sufficient(services.watches.by_table)
    if len(watches) < len(wanted):
        first, modes = next(iter(wanted.items()))
        for table_id in await _likely_next(first, modes, execution) if watches_ahead else ():
            ahead[first._replace(number=table_id)] = modes
        try:
            watches = await services.catalogs.change(edit)
        except UnknownOutcomeError as error:
            raise CannotConnectNowError("the table cannot be locked now: the catalogue cannot be reached") from error
    await services.catalogs.wait_in_use(max([watch.version for watch in watches], default=0))
    return watches


async def _check_still_there(table: TableDescriptor, execution: Execution, *, may_repeat: bool) -> None:
    """Check that nobody has dropped or renamed a table during the wait.  Raises DeadlineExceededError, SerializationError."""
    present = await present_catalog(execution)
    found = present.table_by_id(table.table_id)
    if may_repeat and (found is None or (found.schema_id, found.name) != (table.schema_id, table.name)):
        raise DeadlineExceededError("the table was changed while the statement waited for it")
    if found is None:
        raise changed_by_others(table, present)


async def present_catalog(execution: Execution) -> Catalog:
    """Return the catalogue with the commits of the last holders of the session's locks, without holding it."""
    catalogs = execution.services.catalogs
    # A change in one commit may have committed just before, without locks.
    await catalogs.wait_for_promised()
    await catalogs.renew_if_old()
    catalogs.release((present := await catalogs.acquire()).edition)
    return execution.session.temporary.shown_in(present)


async def check_same_tables(table_ids: Iterable[int], execution: Execution) -> None:
    """Raise TableChangedError if some tables have changed since a statement that does not hold the catalogue took it."""
    transaction, present = execution.session.transaction, await present_catalog(execution)
    base = execution.attempt.held if transaction is None or transaction.catalog is None else transaction.catalog
    if base.version != present.version and any(_relation(each, base) != _relation(each, present) for each in table_ids):
        raise TableChangedError("another transaction has changed a table of the statement")


def _relation(number: int, catalog: Catalog) -> Sequence[TableDescriptor] | SequenceDescriptor | None:
    return catalog.family(number) or catalog.sequence_by_id(number)


async def take_implicit(session: SessionState, services: Services, execution: Execution | None = None, *, unused_from: int = -1) -> None:
    """Take the implicit locks that the session's transaction has noted, as far as their tables are watched.

    execution: the running statement, which releases its catalogue while it waits.  unused_from: if not negative, the number of locks
    before those that the statement has not used yet.  It does not hold these while it waits for one of them, which avoids deadlocks with
    migrations of several tables.  Raises DeadlineExceededError, and as `ask_for` and `wait_granted` do.
    """
    locks = session.locks
    while missing := locks.missing(services.watches.by_table):
        claims = await ask_for(missing, session, services)
        blocked = next((claim for claim in claims if not claim.is_granted), None)
        if blocked is None:
            continue
        unused = [lock for lock in list(locks.of_transaction)[unused_from:] if lock != blocked.lock] if unused_from >= 0 else []
        locks.give_back(unused)
        waiting = wait_granted([claim for claim in claims if claim.lock in locks.claims], session, services)
        await (waiting if execution is None else wait_for_claim(execution, waiting))
        locks.of_transaction.update(dict.fromkeys(unused))
        if execution is not None and not execution.holds_catalog:
            # A reader keeps its snapshot, and that snapshot's catalogue.
            await check_same_tables(
                [lock.target.number for lock in (*missing, *unused) if lock.mode is not LockMode.ACCESS_SHARE], execution
            )
