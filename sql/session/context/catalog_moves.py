"""Moves running statements on to each new version of the catalogue, so that schema changes need not wait for them.

    the node reads V+1 ─▶ each query and write that holds V ─┬─ all that it uses is the same   it holds V+1 instead, and goes on
                                                             └─ otherwise                      it keeps V for GRACE_S; then its lease ends
                       ─▶ the node stores its lease, which names the oldest version that is held

A statement keeps its plan and looks names up in its first version.  A plan has the tables of its views, and all that its foreign keys can
reach.  Only functions and triggers find further tables and sequences while it runs; if it has moved past a change of one, it starts again.
A statement whose lease has ended starts again when it next checks the lease.  Other nodes see nothing but a lease that moves on sooner.

Invariants:
- Each table that a statement uses has the same descriptor and fence in the version whose lease it has as in its first one.  So do the
  types, sequences, routines and roles of its plan.  A write thus never commits under a descriptor that is more than one version old.
- A statement moves past a new watch only before its commit, and with the locks that the watch asks for.
- The lease of a statement never ends early once its commit has a deadline.
- A statement moves by one version at a time, and only under an unbroken lease.  So it has missed no change that ended before it began.
- A transaction keeps the version that was in use at its read timestamp.

Not here: how a schema change waits for running writes before it begins (`locks.writers`).
"""

from collections.abc import Collection
from copy import copy

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.catalog.row_layouts import is_same_definition
from dsdb.sql.ports.transactions import DeadlineExceededError
from dsdb.sql.session.context.services import Execution, LeftVersion, Moves, Services
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp

GRACE_S = 0.5
"""How long a statement may keep an old version.  Meanwhile all schema changes of the cluster wait for it."""


async def adopt(services: Services, newest: Catalog) -> None:
    """Prepare the node's statements and transactions for its lease on the newest catalogue.  Never raises."""
    _move_all(services, newest)
    await services.watches.adopt(newest)
    if newest.watches:
        _move_all(services, newest)


def _move_all(services: Services, newest: Catalog) -> None:
    now = services.clock()
    for execution, dependencies in services.movable.items():
        held, session = execution.leased, execution.session
        if not execution.holds_catalog or held.edition == newest.edition:
            continue
        if _is_next(newest, held) and not session.locks.missing(newest.watches):
            shown = session.temporary.shown_in(newest)
            if not _is_concerned(execution, dependencies, shown):
                execution.grace_until = None
                _move(execution, shown)
                continue
        if execution.grace_until is None:
            execution.grace_until = now + GRACE_S
        if now >= execution.grace_until and not (execution.is_waiting or execution.is_committing or session.inputs.is_spent):
            expired = copy(newest)
            expired.lease_expiration = min(held.lease_expiration, Timestamp(newest.known_from - 1))
            _move(execution, expired)


def _is_next(newest: Catalog, held: Catalog) -> bool:
    """Tell whether an edition is of a held version or the next one, and was read before the lease of that one expired."""
    return newest.version <= held.version + 1 and newest.known_from <= held.lease_expiration


def _is_concerned(execution: Execution, dependencies: RecordingCatalog, newest: Catalog) -> bool:
    if execution.is_committing and any(newest.watches.get(each) != execution.leased.watches.get(each) for each in execution.used_tables):
        return True  # its commit has checked its locks against the older watches
    with_draft = newest if execution.draft is None else newest.changed(execution.draft.changes)
    return _has_changed(execution.used_tables, execution.held, newest) or not dependencies.is_unchanged_in(with_draft)


def _has_changed(tables: Collection[int], first: Catalog, later: Catalog) -> bool:
    """Tell whether one of some tables or their partitions has another descriptor, or a new fence."""
    has_new_fence = any(fence != first.fences.get(fence.table_id) for fence in later.fences_of(tables))
    return has_new_fence or not all(is_same_definition(first.family(table_id), later.family(table_id)) for table_id in tables)


def _move(execution: Execution, newest: Catalog) -> None:
    held, moves, read_ts = execution.leased, execution.moves, execution.txn.read_ts
    if not execution.is_waiting:
        catalogs = execution.services.catalogs
        catalogs.resume(newest)
        catalogs.release(held)
    if moves is None:
        left = [LeftVersion(held, MIN_TIMESTAMP, newest.known_from)]
    else:
        # The read timestamp only moves to the present, so it will not come to the other versions.
        first, *others = moves.left
        left = [first, *[each for each in others if read_ts is not None and each.covers(read_ts)]]
        left.append(LeftVersion(held, held.known_from, newest.known_from))
    execution.moves = Moves(newest, left)


def check_found(root: Execution, tables: Collection[int]) -> None:
    """Check that a statement has not moved past a change of the tables of a nested one.  Raises DeadlineExceededError."""
    if root.moves is not None and _has_changed(tables, root.held, root.moves.held):
        raise DeadlineExceededError("a table of a function or trigger was changed while the statement ran")


def check_sequence(root: Execution, sequence_id: int) -> None:
    """Do the same for a sequence that a function such as nextval has found by its name."""
    if root.moves is not None and root.held.sequence_by_id(sequence_id) != root.moves.held.sequence_by_id(sequence_id):
        raise DeadlineExceededError("a sequence was changed while the statement ran")


def version_at(moves: Moves, read_ts: Timestamp) -> Catalog:
    """Return the version that a moved statement held at its read timestamp.  Raises DeadlineExceededError."""
    if read_ts >= moves.held.known_from:
        return moves.held
    for each in moves.left:
        if each.covers(read_ts):
            return each.catalog
    raise DeadlineExceededError("the catalogue was changed while the statement waited for a timestamp")
