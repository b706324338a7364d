"""Moves running statements on to each new version of the catalogue that does not concern them, so that schema changes need not wait.

    the node reads V+1 ─▶ each query and write that holds V ─┬─ all that it uses is the same   it holds V+1 instead, and goes on
                                                             └─ otherwise                      it keeps V, and the change waits for it
                       ─▶ the node stores its lease, which names the oldest version that is held

A statement keeps its plan and looks names up in its first version.  A plan has the tables of its views, and all that its foreign keys can
reach.  Only functions and triggers find further tables and sequences while it runs; if it has moved past a change of one, it starts again.
Other nodes see nothing but a lease that moves on sooner.

Invariants:
- Each table that a statement uses has the same descriptor, fence and watch in the version that it holds as in its first one.  So do the
  types, sequences, routines and roles of its plan.  A write thus never commits under a descriptor that is more than one version old.
- A statement moves by one version at a time, and only under an unbroken lease.  So it has missed no change that ended before it began.
- A transaction keeps the version that was in use at its read timestamp.

Not here: how long a change waits for a statement that stays behind (`catalog.leases`).
"""

from collections.abc import Iterable

from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.dependencies import RecordingCatalog
from dsdb.sql.execute.services import Execution, LeftVersion, Moves, Services
from dsdb.sql.ports import DeadlineExceededError
from dsdb.storage.timestamp import MIN_TIMESTAMP, Timestamp


async def adopt(services: Services, newest: Catalog) -> None:
    """Prepare the node's statements and transactions for its lease on the newest catalogue.  Never raises."""
    for execution, dependencies in services.movable.items():
        if execution.holds_catalog and _is_next(newest, execution.leased):
            shown = execution.session.temporary.shown_in(newest)
            if not _is_concerned(execution, dependencies, shown):
                _move(execution, shown)
    await services.watches.adopt(newest)


def _is_next(newest: Catalog, held: Catalog) -> bool:
    """Tell whether a version directly follows a held one, and was read before the lease of that one expired."""
    return newest.version == held.version + 1 and newest.known_from <= held.lease_expiration


def _is_concerned(execution: Execution, dependencies: RecordingCatalog, newest: Catalog) -> bool:
    with_draft = newest if execution.draft is None else newest.changed(execution.draft.changes)
    return _has_changed(execution.used_tables, execution.held, newest) or not dependencies.is_unchanged_in(with_draft)


def _has_changed(tables: Iterable[int], first: Catalog, later: Catalog) -> bool:
    """Tell whether one of some tables has another descriptor, or a new fence or watch."""
    return any(
        first.table_by_id(table_id) != later.table_by_id(table_id)
        or later.fences.get(table_id) not in (None, first.fences.get(table_id))
        or later.watches.get(table_id) not in (None, first.watches.get(table_id))
        for table_id in tables
    )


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


def check_found(root: Execution, tables: Iterable[int]) -> None:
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
