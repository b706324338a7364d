"""INSERT … ON CONFLICT: finds the existing rows that proposed rows conflict with, and leaves or updates them.

    proposed row ─▶ its keys in the arbiters ─┬─ none exists       insert it
                                              └─ one exists        DO NOTHING: skip it        DO UPDATE: lock and update the existing row

The *arbiters* are the unique indexes that ON CONFLICT names; DO NOTHING without a target means all.  Other unique indexes raise 23505.
For DO NOTHING, EXCLUDE constraints can be arbiters too (`exclusions`).

Invariants:
- Proposed rows are handled one after the other, each as if the earlier ones were stored.
- With BEFORE triggers for rows, which may change any key, the caller gives one row at a time, unless they can run as batches
  without effects (`try_batch`).
- DO UPDATE changes no row twice in a statement: 21000.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial, reduce
from itertools import chain, groupby
from operator import ior, itemgetter
from typing import Any, TypeAlias
from weakref import WeakKeyDictionary, proxy

from dsdb.scheduler import turn
from dsdb.sql.catalog.policies import INSERT, UPDATE
from dsdb.sql.errors import CardinalityViolationError, FeatureNotSupportedError
from dsdb.sql.execute.operators.matching_rows import lock_ahead
from dsdb.sql.execute.writes.exclusions import ExclusionArbiter
from dsdb.sql.execute.writes.routing import Leaf, Leaves, check_stays, stays, within_bounds
from dsdb.sql.execute.writes.source_rows import SEARCHES_MAX
from dsdb.sql.execute.writes.step_forms import Leeway, Phase, Rows, WriteStep, WriteSteps, on_trial
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.execute.writes.triggers import TableTriggers
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.ir.evaluate import compile_scalar
from dsdb.sql.ir.properties import is_volatile
from dsdb.sql.ir.rewriting import nodes_in, with_columns
from dsdb.sql.plan.operators import Mutate, Values
from dsdb.sql.plan.tree.scalars import is_immediate
from dsdb.sql.ports.transactions import StatementRetryError, Transaction
from dsdb.sql.resources.slices import SLICE_ROWS_MAX, pause, slices
from dsdb.sql.rows.result_columns import ResultColumn
from dsdb.sql.session.context.execution import LOCKED_ROWS_MAX, Execution
from dsdb.sql.table.exclusion.entries import ExclusionEntries
from dsdb.sql.table.exclusion.search import ROWS_AT_ONCE
from dsdb.sql.table.table_rows import Row, TableRows, picker
from dsdb.sql.table.violations import spelled_key
from dsdb.sql.table.writer import IndexEntries, RowFunction
from dsdb.storage.datum import Datum
from dsdb.storage.python_source import Source
from dsdb.storage.wanted_columns import NO_LARGE_VALUES

UPSERTED_ROWS_LOCKED_MAX = 64
"""A serializable DO UPDATE locks up to this many rows, as for a counter.  For a bulk load, locks would cost more than they save."""
SOURCE_ROWS_LOCKED_MAX = 10_000
"""If it takes a few rows at a time, its first attempt locks only so many, in 3 MB.  Beyond them, writes between its keys conflict too."""

_NO_LEEWAY = Leeway(skips=False, writes=False)

_Existing: TypeAlias = tuple[dict[bytes, bytes | None], dict[bytes, Row]]
"""The primary key of the row that has each key of an arbiter, if there is one, and for DO UPDATE these rows."""


class RepeatedKeyError(CardinalityViolationError):
    """DO UPDATE meets a row that its statement has written.  key: the primary key of the proposed row, as `(a, b)=(1, 2)`."""

    def __init__(self, rows: TableRows, proposed: Row) -> None:
        super().__init__(
            "ON CONFLICT DO UPDATE command cannot affect row a second time",
            hint="Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
        )
        self.key = spelled_key(rows.table, [part.column_id for part in rows.table.primary.columns], picker(rows.key_positions)(proposed))


class OnConflict:
    """The compiled ON CONFLICT of a write, and its row form.  The column form is `many_upserts`."""

    def __init__(self, mutate: Mutate | None, compiled: CompiledWrite, insert: WriteSteps, last: WriteStep | None = None) -> None:
        """mutate: None for a leaf; last: a further step for the inserted and the updated rows."""
        write = compiled.write
        assert write.conflict is not None, "the write has the clause"
        self.compiled, self._target, self._width = compiled, write.target, len(write.target.columns)
        arbiters, update, excluded, checks_inserted_only, *_ = write.conflict
        self.arbiters = tuple([index for index in arbiters if not index.is_exclusive])
        self._exclusions = [index.rule for index in arbiters if isinstance(index, ExclusionEntries)]
        self.propose, self.insert = insert.cut(Phase.CHECK if checks_inserted_only else Phase.CHECK_VIEW)
        """The steps for all rows of the source, and those for the rows without a conflict."""
        both = [*compiled.columns, *[ResultColumn(name, each.type) for name, each in zip(excluded, compiled.columns)]]
        self.update = None if update is None else compiled.steps(update, both)
        if last is not None:
            self.insert, self.update = self.insert.followed_by(last), self.update and self.update.followed_by(last)
        self.condition = compiled.condition(update or write.actions[0], both)
        self._update_takes_numbers = update is not None and bool(update.numbered)
        self._update_rows = None if self.update is None else self.update.rows
        self._wanted, self._decode = write.target.rows.carrying(write.target.rows.detachable if update is None else write.carried)
        self._keys_of = _key_finder(self.arbiters)
        self._is_by_primary = self.arbiters == (write.writer.primary,)
        self.is_row_by_row = self.update is not None and self.update.is_row_by_row
        # The column form updates rows in the order of one arbiter's keys, which a sequence would show.
        is_in_any_order = update is None or (len(self.arbiters) == 1 and not update.numbered)
        self.has_columns = is_in_any_order and not self._exclusions and (self.update is None or self.update.has_columns)
        self._moves_keys = write.writer.moves_keys(compiled.positions)
        self._listed_keys = _listed_keys(mutate) if mutate and update is not None and self._is_by_primary else []

    @property
    def has_batches(self) -> bool:
        """Whether `try_batch` can run.  An update may not change the keys by which later rows find their conflicts."""
        steps = [self.propose, *filter(None, [self.update])]
        is_plain = not (self._moves_keys or self._update_takes_numbers or self._exclusions or self.insert.is_row_by_row)
        return is_plain and all(each.batched is not None or not each.is_row_by_row for each in steps)

    async def try_batch(self, rows: Sequence[Row], writing: Writing) -> list[Row] | None:
        """Do what `propose` and `write` do, if the BEFORE triggers have no effects.  Otherwise do nothing, and return None."""
        await writing.store()
        if (decided := await on_trial(partial(self._decide, rows, writing), writing)) is None:
            return None
        written, versions = list[Row](), self.compiled.write.versions
        update = self.update if self.update is None or self.update.batched is None else self.update.batched.after
        # AFTER triggers and errors follow the order of the rows.
        for is_new, same in groupby(decided, lambda pair: pair[0] is None):
            olds, news = zip(*same)
            if is_new:
                made = await self.insert.all_rows((), news, writing)
                written += [row + versions(INSERT, (), row) for row in made]
            else:
                assert update is not None, "it has updated"
                made = await update.all_rows(olds, news, writing)
                written += [row + versions(UPDATE, old, row) for old, row in zip(olds, made)]
            writing.touched.update(map(self._target.rows.key, made))
        await writing.store(known=self.arbiters)
        return written

    async def _decide(self, rows: Sequence[Row], writing: Writing) -> list[tuple[Any, Row]] | None:
        """Return the old row, if any, and the new one of each row to write; None if rows share a key, or a batch fails."""
        if (proposed := await self._try_propose(rows, writing)) is None:
            return None
        keys = list(map(self._keys_of, proposed))
        owners, existing = await self._existing(keys, writing)
        found = [next(filter(None, map(owners.get, own)), None) for own in keys]
        if len(set(chain(*keys))) < sum(map(len, keys)):
            return None
        if self.update is None:
            return [(None, row) for row, owner in zip(proposed, found) if owner is None]
        if _would_change_twice([owner for owner in found if owner is not None], writing):
            return None
        pairs = {at: existing[owner] + row for at, (row, owner) in enumerate(zip(proposed, found)) if owner is not None}
        if (updated := await self._try_update(self.update, pairs, writing)) is None:
            return None
        decided: dict[int, tuple[Any, Row]] = {at: (None, proposed[at]) for at, owner in enumerate(found) if owner is None}
        decided |= updated
        return [decided[at] for at in sorted(decided)]

    async def _try_propose(self, rows: Sequence[Row], writing: Writing) -> Rows | None:
        """Return the proposed rows; None if their triggers cannot run as a batch without effects."""
        if (batched := self.propose.batched) is None:
            return await self.propose.all_rows((), rows, writing)
        begun = await batched.begin((), rows, writing, _NO_LEEWAY)
        return None if begun is None else await batched.after.all_rows(*begun, writing)

    async def _try_update(self, update: WriteSteps, pairs: Mapping[int, Row], writing: Writing) -> dict[int, tuple[Row, Row]] | None:
        """Return the old and the new row of the conflicts that pass WHERE; None if a batch fails, or changes a key.

        pairs: the existing row followed by the proposed one.  They and the result are by the place of the proposed row.
        """
        taken = set(map(id, (await self.condition.split(list(pairs.values()), writing.run))[0]))
        pairs = {at: both for at, both in pairs.items() if id(both) in taken}
        olds, news = [both[: self._width] for both in pairs.values()], list(pairs.values())
        if news and update.batched is not None:
            if (begun := await update.batched.begin(olds, news, writing, _NO_LEEWAY)) is None:
                return None
            news, key_of = list(begun[1]), self._target.rows.key
            if any(key_of(old) != key_of(new) or self._keys_of(old) != self._keys_of(new) for old, new in zip(olds, news)):
                return None
        return dict(zip(pairs, zip(olds, news)))

    async def lock_ahead(self, execution: Execution) -> None:
        """Lock the rows at the primary keys that this run and the next ones propose, as far as VALUES gives them."""

        def keys_of(parameters: Sequence[Datum]) -> list[bytes]:
            keys = [[value((), parameters) for value in key] for key in self._listed_keys]
            return [self._target.rows.key_of(key) for key in keys if None not in key]

        if self._listed_keys:
            await lock_ahead(execution, keys_of, inserts=True)

    async def write(self, rows: Sequence[Row], writing: Writing) -> list[Row]:
        """Insert rows, or update those that they conflict with.  Return all written rows, in the order of the proposed ones."""
        touched = writing.touched
        keys: list[dict[bytes, IndexEntries]] = []
        for part in slices(rows, self._width):
            keys += map(self._keys_of, part)
            await pause(part)
        owners, existing = await self._existing(keys, writing)
        if self._exclusions:
            rows, keys = await self._not_excluded(rows, keys, owners, writing)
        written: list[Row] = []
        new: list[Row] = []
        updated: set[bytes] = set()
        for number, (row, own_keys) in enumerate(zip(rows, keys), 1):
            if not number % SLICE_ROWS_MAX:
                await turn()
            owner = next(filter(None, map(owners.get, own_keys)), None)
            if owner is None:
                owner = self._target.rows.key(row)
                owners.update(dict.fromkeys(own_keys, owner))
                touched.add(owner)
                new.append(row)
                written.append(row + self.compiled.write.versions(INSERT, (), row))
                continue
            if self._update_rows is None:
                continue
            if new and (writing.triggers is not None or owner in touched or owner in touched.spilled):
                # Triggers and errors follow the order of the rows.
                await self.insert.all_rows((), new, writing)
                new = []
            if owner in touched or owner in touched.spilled:
                if owner in existing and owner not in updated:
                    await writing.store()  # raises 23505 if an earlier row has taken the primary key of this one
                raise RepeatedKeyError(self._target.rows, row)
            old = existing[owner]
            both, _ = await self.condition.split((old + row,), writing.run)
            if not both or not (made := await self._update_rows((old,), both, writing)):
                continue
            [changed] = made
            updated.add(owner)
            if self._moves_keys:
                owners.update(dict.fromkeys(self._keys_of(old)))
                owner = self._target.rows.key(changed)
                owners.update(dict.fromkeys(self._keys_of(changed), owner))
            touched.add(owner)
            written.append(changed + self.compiled.write.versions(UPDATE, old, changed))
        if new:
            await self.insert.all_rows((), new, writing)
        # The reads of the absent keys are recorded.  If another transaction inserts one, the statement is retried and updates the row.
        # But an updated row may have taken the key of a new one.
        await writing.store(known=() if self._moves_keys and updated else self.arbiters)
        return written

    async def _not_excluded(
        self, rows: Sequence[Row], keys: Sequence[dict[bytes, IndexEntries]], owners: Mapping[bytes, bytes | None], writing: Writing
    ) -> tuple[list[Row], list[dict[bytes, IndexEntries]]]:
        """Return the rows that DO NOTHING inserts, with their keys.  A row that one arbiter refuses claims nothing in the others."""
        taken = {key for key, owner in owners.items() if owner is not None}
        left = [at for at, own in enumerate(keys) if taken.isdisjoint(own)]
        arbiters, kept = list(map(ExclusionArbiter, self._exclusions)), list[int]()
        for arbiter in arbiters:
            await arbiter.read([rows[at] for at in left], writing.run.execution.txn.unmarked, writing.run.execution)
        for number, at in enumerate(left):
            if taken.isdisjoint(keys[at]) and not any(arbiter.refuses(number) for arbiter in arbiters):
                taken.update(keys[at])
                kept.append(at)
                for arbiter in arbiters:
                    arbiter.take(number)
            if number % ROWS_AT_ONCE == ROWS_AT_ONCE - 1:
                await turn()
        return [rows[at] for at in kept], [keys[at] for at in kept]

    async def _existing(self, keys: Sequence[Mapping[bytes, IndexEntries]], writing: Writing) -> _Existing:
        """Read the rows that have some keys of arbiters.  Lock them for DO UPDATE if they are few, or the level is below SERIALIZABLE.

        keys: of each proposed row.
        """
        wanted: dict[bytes, IndexEntries] = reduce(ior, keys, {})
        execution = writing.run.execution
        is_weak, updates = execution.is_weak, self.update is not None
        is_locking = len(keys) <= (LOCKED_ROWS_MAX if is_weak else UPSERTED_ROWS_LOCKED_MAX)
        if is_locking and not is_weak and (writing.whole or writing).source_rows > SOURCE_ROWS_LOCKED_MAX:
            is_locking = execution.attempt.is_retry or execution.attempt.is_replay
        if is_locking and is_weak and not (updates and self._is_by_primary):
            return await self._locked(keys, wanted, execution)
        if self._is_by_primary:
            existing = await self._rows_at([*wanted], execution, is_locking and updates)
            return dict(zip(existing, existing)), existing
        owners = await _owners(wanted, execution.txn.unmarked)
        found = sorted(set(filter(None, owners.values())))
        return owners, await self._rows_at(found, execution, is_locking) if updates and found else {}

    async def _rows_at(self, keys: list[bytes], execution: Execution, is_locking: bool, absent: Sequence[bytes] = ()) -> dict[bytes, Row]:
        """Return the newest rows at some primary keys.  absent: further keys to lock."""
        txn, stored = execution.txn.unmarked, await execution.get_for_update([*keys, *absent], self._wanted) if is_locking else None
        if stored is None or txn is not execution.txn:
            stored = await txn.get(keys, self._wanted)
        return {key: self._decode(value) for key, value in zip(keys, stored) if value}

    async def _locked(
        self, keys: Sequence[Mapping[bytes, IndexEntries]], wanted: Mapping[bytes, IndexEntries], execution: Execution
    ) -> _Existing:
        """Do what `_existing` does, with locks on the keys that will be inserted and the rows that will be updated, and on no others.

        So DO NOTHING does not hold up the users of an existing row, and DO UPDATE locks a row before its entries, as other writes do.
        """
        txn = execution.txn.unmarked
        for _ in range(SEARCHES_MAX):
            with txn.unrecorded():
                owners = await _owners(wanted, txn)
            found = sorted(set(filter(None, owners.values()))) if self.update is not None else []
            absent = [key for some in keys if all(owners[key] is None for key in some) for key in some]
            read_ts = None if txn.is_speculative else await txn.read_timestamp()
            existing = await self._rows_at(found, execution, True, absent) if found or absent else {}
            if txn.read_ts == read_ts:
                return owners, existing
        raise StatementRetryError("other transactions changed the conflicting rows too often")


def _would_change_twice(keys: Sequence[bytes], writing: Writing) -> bool:
    """Tell whether some primary keys repeat, or belong to rows that the statement has written."""
    return len(set(keys)) < len(keys) or any(key in writing.touched or key in writing.touched.spilled for key in keys)


def _key_finder(arbiters: Sequence[IndexEntries]) -> Callable[[Row], dict[bytes, IndexEntries]]:
    """Compile the function that returns the keys by which a row may conflict, each with its index."""
    source = Source("conflicting_keys", "row")
    source.line("keys = {}")
    for index in arbiters:
        index.emit_conflicting(source)
    source.line("return keys")
    function: Callable[[Row], dict[bytes, IndexEntries]] = source.function()
    return function


async def _owners(keys: Mapping[bytes, IndexEntries], txn: Transaction) -> dict[bytes, bytes | None]:
    """Return the primary key of the row that has each of some keys of indexes, if there is one."""
    stored = zip(keys.items(), await txn.get(list(keys), NO_LARGE_VALUES))
    return {key: value and (key if index.is_primary else index.row_key(index.rows.decode(value))) for (key, index), value in stored}


def _listed_keys(mutate: Mutate) -> list[list[RowFunction]]:
    """Compile the primary key of each row of VALUES; [] if parameters alone do not decide them."""
    write, source = mutate.write, mutate.source
    if not isinstance(source, Values) or source.table is not None:
        return []
    key = [mutate.scalars[write.actions[0].values[position]] for position in write.target.rows.key_positions]
    keys = [[with_columns(part, dict(zip(source.columns, row))) for part in key] for row in source.rows[:UPSERTED_ROWS_LOCKED_MAX]]
    if not all(is_immediate(part) and not any(map(is_volatile, nodes_in(part))) for key in keys for part in key):
        return []
    return [[compile_scalar(part, {}) for part in key] for key in keys]


class _KeepForTransition(WriteStep):
    """Gives the written rows of a leaf to the transition tables of the partitioned table."""

    def __init__(self, leaf: Leaf[CompiledWrite], triggers: TableTriggers) -> None:
        # The step must not keep its leaf alive, which is its key in a weak dictionary.
        self._leaf, self._triggers = proxy(leaf), triggers

    async def rows(self, olds: Rows, rows: Rows, writing: Writing) -> Rows:
        whole_olds, news = list(map(self._leaf.whole_row, olds)), list(map(self._leaf.whole_row, rows))
        await self._triggers.after(UPDATE if olds else INSERT, whole_olds, news, writing.run.execution)
        return rows


class RoutedConflict:
    """The row form for a partitioned table: each proposed row goes to its leaf, whose own indexes decide."""

    has_columns = False

    def __init__(self, leaves: Leaves[CompiledWrite], insert: WriteSteps) -> None:
        self._leaves = leaves
        self.propose, rest = insert.cut(Phase.COMPLETE)
        self.is_row_by_row = rest.is_row_by_row
        self._known: WeakKeyDictionary[Leaf[CompiledWrite], OnConflict] = WeakKeyDictionary()

    async def write(self, rows: Sequence[Row], writing: Writing) -> list[Row]:
        """Insert rows, or update those that they conflict with.  Return all written rows, for RETURNING in the given order."""
        leaves, write = self._leaves, self._leaves.write
        routed: list[tuple[int, Row]] = []
        for part in slices(rows, len(write.names)):
            routed += [(leaves.keys.leaf_of(within_bounds(write, row)).table_id, row) for row in part]
            await pause(part)
        written: list[Row] = []
        for table_id, pairs in groupby(
            routed if write.is_returning or writing.triggers else sorted(routed, key=itemgetter(0)), itemgetter(0)
        ):
            leaf = leaves.of(leaves.keys.tree.by_id[table_id], writing.run.execution)
            written += await self._in_leaf(leaf, [leaf.row_of(row) for _, row in pairs], writing)
        writing.count += len(written)
        return written

    async def _in_leaf(self, leaf: Leaf[CompiledWrite], rows: Sequence[Row], writing: Writing) -> list[Row]:
        if leaf not in self._known:
            last = _KeepForTransition(leaf, writing.triggers) if writing.triggers is not None and writing.triggers.queues_rows else None
            self._known[leaf] = OnConflict(None, leaf.compiled, leaf.compiled.later_steps(leaf.action(0, INSERT)), last)
        conflict, part, width = self._known[leaf], leaf.part_of(writing), len(leaf.places)
        proposed = await conflict.propose.all_rows((), rows, part)
        for row in proposed if self.is_row_by_row else ():
            check_stays(self._leaves, leaf, row)
        made: list[Row] = []
        for row in await conflict.write(proposed, part) if proposed else ():
            if conflict.update is not None and not stays(self._leaves, leaf, row[:width]):
                detail = "The result tuple would appear in a different partition than the original tuple."
                raise FeatureNotSupportedError("invalid ON UPDATE specification", detail=detail)
            # RETURNING may want the old row, the new one and the action after it.
            versions = [row[at : at + width] for at in range(0, len(row) - width + 1, width)]
            made.append((*chain.from_iterable(self._whole(leaf, each) for each in versions[:3]), *row[3 * width :]))
        return made

    def _whole(self, leaf: Leaf[CompiledWrite], row: Row) -> Row:
        """Return the row of the partitioned table, or only NULLs for a version that does not exist."""
        return leaf.whole_row(row) if any(value is not None for value in row) else (None,) * len(self._leaves.write.names)
