"""Moves running statements to each new version of the catalogue, so that schema changes need not wait for them.

    the node reads V+1 ─▶ each query and write that holds V ─┬─ all that it uses is the same   it holds V+1 instead, and goes on
                                                             └─ otherwise                      it keeps V for GRACE_S; then its lease ends
                       ─▶ the node stores its lease, which names the oldest version that is held

A statement keeps its plan and looks names up in its first version.  A plan has the tables of its views, and all that its foreign keys can
reach.  Only functions and triggers find further tables and sequences while it runs; if it has moved past a change of one, it starts again.
A statement whose lease has ended starts again when it next checks the lease.  Other nodes see nothing but a lease that moves on sooner.

Invariants:
- Each table that a statement uses has the same descriptor and barrier in the version whose lease it has as in its first one.  So do the
  types, sequences, routines and roles of its plan.  A write thus never commits under a descriptor that is more than one version old.
- A statement moves past a new watch only before its commit, and with the locks that the watch asks for.
- The lease of a statement never ends early once its commit has a deadline.
- A statement moves by one version at a time, and only under an unbroken lease.  So it has missed no change that ended before it began.
- A transaction keeps the version that was in use at its read timestamp.

Not here: how a schema change waits for running writes before it begins (`dsdb.sql.ddl`).
"""

from collections.abc import Collection, Mapping
from copy import copy

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.row_layouts import is_same_definition
from dsdb.sql.locks.lock_rows import TargetKind
from dsdb.sql.ports.transactions import DeadlineExceededError
from dsdb.sql.session.context.execution import Execution, StatementServices
from dsdb.sql.session.state.attempt import Attempt, HeldVersion
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

GRACE_S = 0.5
"""How long a statement may keep an old version.  Meanwhile all schema changes of the cluster wait for it."""


class CatalogUsers:
    """The statements and transactions of a node, as its lease on the catalogue sees them.  Implements `LeaseUsers`."""

    def __init__(self, services: StatementServices) -> None:
        self._services = services

    async def adopt(self, newest: Catalog) -> None:
        """Move the statements, and store the locks that new watches ask for."""
        _move_all(self._services, newest)
        self._services.epochs.end_all()
        await self._services.watches.adopt(newest)
        if newest.watches:
            _move_all(self._services, newest)

    def has_writers(self) -> bool:
        """Tell whether a transaction of this node has more than a reader's lock."""
        return any(lock.mode is not LockMode.ACCESS_SHARE for locks in self._services.watches.sessions() for lock in locks.of_transaction)

    def has_locks(self, modes: Mapping[int, int], pid: int) -> bool:
        """Tell whether another session than that of `pid` has a table lock in one of some modes, given as bits by table id."""
        held = (lock for locks in self._services.watches.sessions() if locks.pid != pid for lock in locks.of_transaction)
        return any(target.kind is TargetKind.TABLE and mode.is_among(modes.get(target.number, 0)) for target, mode, _ in held)


def _move_all(services: StatementServices, newest: Catalog) -> None:
    now = services.clock()
    for execution, dependencies in services.movable.items():
        attempt, held, session = execution.attempt, execution.attempt.leased, execution.session
        if not execution.holds_catalog or held.edition == newest.edition:
            continue
        if _is_next(newest, held) and not session.locks.missing(newest.watches):
            shown = session.temporary.shown_in(newest)
            if not _is_concerned(execution, dependencies, shown):
                attempt.grace_until = None
                _move(execution, shown)
                continue
        if attempt.grace_until is None:
            attempt.grace_until = now + GRACE_S
        if now >= attempt.grace_until and not (attempt.is_waiting or attempt.is_committing or session.inputs.is_spent):
            expired = copy(newest)
            expired.lease_expiration = min(held.lease_expiration, Timestamp(newest.known_from - 1))
            _move(execution, expired)


def _is_next(newest: Catalog, held: Catalog) -> bool:
    """Tell whether an edition is of a held version or the next one, and was read before the lease of that one expired."""
    return newest.version <= held.version + 1 and newest.known_from <= held.lease_expiration


def _is_concerned(execution: Execution, dependencies: RecordingCatalog, newest: Catalog) -> bool:
    if execution.attempt.is_committing and any(
        newest.watches.get(each) != execution.attempt.leased.watches.get(each) for each in execution.used_tables
    ):
        return True  # its commit has checked its locks against the older watches
    with_draft = newest if execution.draft is None else newest.changed(execution.draft.changes)
    return _has_changed(execution.used_tables, execution.attempt.held, newest) or not dependencies.is_unchanged_in(with_draft)


def _has_changed(tables: Collection[int], first: Catalog, later: Catalog) -> bool:
    """Tell whether one of some tables or their partitions has another descriptor, or a new barrier."""
    has_new_barrier = any(barrier != first.barriers.get(barrier.table_id) for barrier in later.barriers_of(tables))
    return has_new_barrier or not all(is_same_definition(first.family(table_id), later.family(table_id)) for table_id in tables)


def _move(execution: Execution, newest: Catalog) -> None:
    attempt, held, read_ts = execution.attempt, execution.attempt.leased, execution.txn.read_ts
    if not attempt.is_waiting:
        catalogs = execution.services.catalogs
        catalogs.resume(newest)
        catalogs.release(held.edition)
    if not attempt.left:
        left = [HeldVersion(held, MIN_TIMESTAMP, newest.known_from)]
    else:
        # The read timestamp only moves to the present, so it will not come to the other versions.
        first, *others = attempt.left
        left = [first, *[each for each in others if read_ts is not None and each.covers(read_ts)]]
        left.append(HeldVersion(held, held.known_from, newest.known_from))
    attempt.leased, attempt.left = newest, left


def check_found(attempt: Attempt, tables: Collection[int]) -> None:
    """Check that a statement has not moved past a change of the tables of a nested one.  Raises DeadlineExceededError."""
    if attempt.left and _has_changed(tables, attempt.held, attempt.leased):
        raise DeadlineExceededError("a table of a function or trigger was changed while the statement ran")


def check_sequence(attempt: Attempt, sequence_id: int) -> None:
    """Do the same for a sequence that a function such as nextval has found by its name."""
    if attempt.left and attempt.held.sequence_by_id(sequence_id) != attempt.leased.sequence_by_id(sequence_id):
        raise DeadlineExceededError("a sequence was changed while the statement ran")
