"""Checks EXCLUDE constraints at the end of a statement, or at COMMIT if they are deferred (rule 56).

    new rows ─▶ lock what they claim ─▶ search the index ─┬─ no conflict   the commit checks what the search has read
                                             ▲            └─ a conflict    wait for a writer of the other row ─┬─ unchanged: 23P01
                                             └─────────────────────────────────────────────────────────────────┘

Invariants:
- Of two transactions whose rows conflict, each writes into a span that the other has read.  So they cannot both commit, at any level,
  with or without locks.
- The locks make the second wait for the first, and then see its rows.  Only serializable transactions in `strict` mode take none.
- A check of few rows reads and locks only what they claim.  One of many rows reads and locks their groups.
- A check reads at a fresh timestamp, to which a serializable transaction moves its reads if it finds entries.  Only its last search is
  recorded.
- A new constraint passes the states of a unique index (rule 50).

Not here: the index, and how it is searched (`dsdb.sql.table.exclusion`).
"""

from bisect import bisect_left, insort
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from operator import itemgetter

from dsdb.scheduler import turn
from dsdb.sql.bind.writes.target_table import WriteTarget, bind_index
from dsdb.sql.execute.writes.source_rows import SEARCHES_MAX
from dsdb.sql.ports.transactions import LockStrength, RowWait, SpanScan, Transaction
from dsdb.sql.session.context.execution import LOCKED_ROWS_MAX, Execution
from dsdb.sql.session.state.trigger_queue import Constraint
from dsdb.sql.table.exclusion.entries import ExclusionEntries
from dsdb.sql.table.exclusion.rule import Claim, ExclusionRule, NewRows
from dsdb.sql.table.exclusion.search import ROWS_AT_ONCE, Conflict, any_conflict, conflicts_of, first_conflict, stored_claims
from dsdb.sql.table.references import ChangedKeys, DeferredKeys
from dsdb.sql.table.skipped_rows import check_not_missed
from dsdb.sql.table.table_rows import Row

FEW_ROWS_MAX = 200
"""Rows that are checked one by one: some 10,000 locks, and 3,400 spans for the commit."""
_KEY = itemgetter(0)


async def check_exclusions(changed: ChangedKeys, deferred: DeferredKeys | None, execution: Execution) -> None:
    """Check the rows that a statement has written, or add them to the deferred ones, if any may be.  Raises ExclusionViolationError."""
    while changed.exclusive:
        rule = next(iter(changed.exclusive))
        new = changed.exclusive.pop(rule)
        if deferred is not None and execution.session.defers(rule.index):
            # Each plan has its own object for one constraint.
            known = next((each for each in deferred.exclusive if _identity(each) == _identity(rule)), rule)
            deferred.exclusive.setdefault(known, NewRows()).extend(new)
        else:
            await _check(rule, new, execution)


async def check_deferred_exclusions(deferred: DeferredKeys, execution: Execution, waits: Callable[[Constraint], bool]) -> None:
    """Check the deferred rows, except those of constraints that stay deferred.  Raises ExclusionViolationError.

    They stay noted for COMMIT, because a rollback to a savepoint may bring back a row that conflicts.
    """
    for noted in sorted(deferred.exclusive, key=_identity):
        if (rule := _as_present(noted, execution)) is not None and not waits(rule.index):
            await _check(rule, deferred.exclusive[noted], execution)


def _identity(rule: ExclusionRule) -> tuple[int, int]:
    return rule.table.table_id, rule.index.index_id


def _as_present(rule: ExclusionRule, execution: Execution) -> ExclusionRule | None:
    """Return a constraint after the transaction's schema changes; None if its index is gone.  Any new index has checked all rows."""
    table = execution.catalog.table_by_id(rule.table.table_id)
    if table == rule.table:
        return rule
    if table is None or (index := table.index(rule.index.index_id)) is None or not index.exclusion:
        return None
    binder = execution.binder().as_root()
    entries = bind_index(index, WriteTarget(table, binder.database.name), binder)
    assert isinstance(entries, ExclusionEntries), index
    return entries.rule


async def _check(rule: ExclusionRule, new: NewRows, execution: Execution) -> None:
    txn = execution.txn
    if new.groups is None or new.count > FEW_ROWS_MAX:
        await _lock_groups(rule, new.groups or (), execution)
        found = await _lasting_conflict(partial(any_conflict, rule, new, txn), execution)
    else:
        order = sorted([(place, key) for keys in new.groups.values() for key, place in keys.items()])
        # These rows are the transaction's own, or were until a rollback to a savepoint.
        with txn.checked(), txn.unrecorded():
            claims = await stored_claims(rule, list(dict.fromkeys([key for _, key in order])), txn)
        await _lock_claims(rule, list(claims.values()), execution)
        found = await _lasting_conflict(partial(first_conflict, rule, claims, txn), execution)
    if found is not None:
        await check_not_missed([found.existing_key], txn)
        raise rule.violation(found.new, found.existing)


async def _lasting_conflict(search: Callable[[], Awaitable[Conflict | None]], execution: Execution) -> Conflict | None:
    """Search for a conflict with a row that no other transaction is changing.  The commit checks only the last search."""
    txn, awaited = execution.txn, set[bytes]()
    while True:
        with txn.checked(), txn.unrecorded() as reads:
            found = await search()
            if found is None or found.existing_key in awaited or len(awaited) == SEARCHES_MAX or not _waits(execution):
                reads.keep()
                return found
        awaited.add(found.existing_key)
        await _lock({found.existing_key: LockStrength.SHARE}, execution)
        if _reads_the_past(execution):
            await txn.advance()


# ---- Locks ----


def _waits(execution: Execution) -> bool:
    return execution.is_weak or execution.session.settings.is_postgres_mode


def _reads_the_past(execution: Execution) -> bool:
    """Tell whether a search would miss the rows of a transaction that it has waited for.  Outside a block, the statement runs again."""
    return not execution.is_weak and execution.is_in_txn_block and execution.txn.read_ts is not None


async def _lock_groups(rule: ExclusionRule, groups: Iterable[bytes], execution: Execution) -> None:
    if _waits(execution):
        await _lock({rule.group_lock(group): LockStrength.UPDATE for group in groups}, execution)
        if _reads_the_past(execution):
            await execution.txn.advance()


async def _lock_claims(rule: ExclusionRule, claims: Sequence[Claim], execution: Execution) -> None:
    if not claims or not _waits(execution):
        return
    strengths: dict[bytes, LockStrength] = {}
    for number, claim in enumerate(claims, start=1):
        for key, strength in rule.locks(claim):
            strengths[key] = max(strength, strengths.get(key, strength))
        if not number % ROWS_AT_ONCE:
            await turn()
    await _lock(strengths, execution)
    if _reads_the_past(execution):
        # Moving on needs a refresh of all earlier reads, so first look whether there is anything to see.
        scans = [SpanScan(span, 1, only_keys=True) for claim in claims for span in rule.spans(claim)]
        if any(await execution.services.begin().scan_many(scans)):
            await execution.txn.advance()


async def _lock(strengths: dict[bytes, LockStrength], execution: Execution) -> None:
    execution.unique_keys_locked += len(strengths)
    if strengths and execution.unique_keys_locked <= LOCKED_ROWS_MAX:
        wait, timeout_s = execution.begin_locking(RowWait.WAIT)
        await execution.wait_without_catalog(execution.txn.lock_keys(strengths, wait=wait, timeout_s=timeout_s))


# ---- ON CONFLICT ----


class ExclusionArbiter:
    """Tells which of some proposed rows DO NOTHING skips because of one constraint."""

    def __init__(self, rule: ExclusionRule) -> None:
        self._rule = rule
        self._claims: dict[int, Claim] = {}
        self._refused: set[int] = set()
        """The positions of the rows that conflict with stored ones."""
        self._taken: list[tuple[bytes, int]] = []
        """The entries of the rows that will be inserted, in order, each with its row's position."""

    async def read(self, rows: Sequence[Row], txn: Transaction, execution: Execution) -> None:
        """Search the stored rows.  Only the rows without a conflict get locks, so a skipped row holds up nobody."""
        for at, row in enumerate(rows):
            if (claim := self._rule.claim(row)) is not None:
                self._claims[at] = claim
            if at % FEW_ROWS_MAX == FEW_ROWS_MAX - 1:
                await turn()
        await self._search(txn, execution)
        if _waits(execution) and (left := [claim for at, claim in self._claims.items() if at not in self._refused]):
            if len(left) > FEW_ROWS_MAX:
                await _lock_groups(self._rule, [claim.group for claim in left], execution)
            else:
                await _lock_claims(self._rule, left, execution)
            await self._search(txn, execution)

    async def _search(self, txn: Transaction, execution: Execution) -> None:
        """The end of the statement checks the inserted rows, so only a serializable reader must keep the rows that it has skipped for."""
        left = [at for at in self._claims if at not in self._refused]
        for begin in range(0, len(left), ROWS_AT_ONCE):
            some = left[begin : begin + ROWS_AT_ONCE]
            with txn.checked(), txn.unrecorded():
                found = await conflicts_of(self._rule, [self._claims[at] for at in some], txn)
            self._refused.update([some[at] for at in found])
            if found and not execution.is_weak:
                await txn.get(sorted({each.existing_key for each in found.values()}))
            await turn()

    def refuses(self, at: int) -> bool:
        """Tell whether the row at a position conflicts with a stored row, or with one that was taken."""
        if (claim := self._claims.get(at)) is None or at in self._refused:
            return claim is not None
        for start, end in self._rule.spans(claim) if self._taken else ():
            met = self._taken[bisect_left(self._taken, start, key=_KEY) : bisect_left(self._taken, end, key=_KEY)]
            if any(self._rule.conflicts(claim, self._claims[other]) for _, other in met):
                return True
        return False

    def take(self, at: int) -> None:
        """Note that the row at a position will be inserted."""
        for columns in self._rule.entries(self._claims[at]) if at in self._claims else ():
            insort(self._taken, (self._rule.key(*columns), at))
