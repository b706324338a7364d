"""Foreign keys at the end of a statement: runs their actions, then checks that each key which rows refer to exists.

    rows written ─▶ removed keys ─▶ each foreign key to them: NO ACTION, RESTRICT: check       CASCADE, SET …: change the children ─┐
                        ▲                                                                                       more rows written  │
                        └───────────────────────────────────────────────────────────────────────────────────────────────────────────┘
                 ─▶ added keys, in the end: check that the parents have them

The actions write in the statement's transaction, as statements on the children would.  As in PostgreSQL, foreign keys to one table take
their turns in the order of their creation, so NO ACTION may refuse what a later CASCADE would have solved.  A write of Arrow columns
notes its keys as columns, and an action on many rows changes them as columns (`many_references`).

Invariants:
- An action is bound and runs as the owner of its child.  Only its AFTER triggers run as the statement's user.
- The checks read the rows as the statement leaves them, so rows may refer to each other in any order.
- Many removed keys take their turns in parts, unless an action could give a row one of the later keys.
- A deferred foreign key is checked at COMMIT, against the rows as they then are.
- The commit checks these reads at every level.  A transaction that removes a key, and one that refers to it, cannot both commit.
- Below SERIALIZABLE the second of the two waits for the first: a new reference takes KEY SHARE on its key, and the writer has locked a
  removed one.
- After SKIP LOCKED, a serializable transaction too waits for a referring row before it reports it.
"""

from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing
from functools import partial

import pyarrow as pa

from dsdb.large_imports import deferrable_imports
from dsdb.scheduler import turn
from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.writes.implied_writes import bind_key_action
from dsdb.sql.bind.writes.rules import with_rules
from dsdb.sql.bind.writes.target_table import WriteTarget
from dsdb.sql.catalog.catalog import Catalog
from dsdb.sql.catalog.catalog_rows import read_version
from dsdb.sql.catalog.descriptors import ForeignKeyAction, ForeignKeyDescriptor, TableDescriptor
from dsdb.sql.catalog.lock_modes import LockMode
from dsdb.sql.catalog.policies import DELETE, UPDATE
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.operators.run import begin_run, with_counted
from dsdb.sql.execute.writes.bulk_changes import batches_of
from dsdb.sql.execute.writes.late_writes import LateWrites
from dsdb.sql.execute.writes.many_references import (
    SINGLE_KEYS_BYTES,
    RemovedJoin,
    hold_keys,
    is_worth_a_join,
    parts_of_removed,
    read_children,
    single_keys,
)
from dsdb.sql.execute.writes.referring_rows import KEYS_READ_MAX, UnreadRows, referring_rows, search_together
from dsdb.sql.execute.writes.steps import CompiledWrite
from dsdb.sql.execute.writes.triggers import no_query
from dsdb.sql.execute.writes.writing import Writing
from dsdb.sql.locks.lock_rows import table_lock
from dsdb.sql.ports.transactions import DeadlineExceededError, LockStrength, Transaction
from dsdb.sql.resources.memory_budget import BufferSize, Holding, QueuedRows
from dsdb.sql.resources.slices import slices
from dsdb.sql.session.commands.definers import as_owner
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.trigger_queue import Constraint
from dsdb.sql.table.column_changes import table_batch
from dsdb.sql.table.partitions.tree import operands_of
from dsdb.sql.table.references import (
    LATEST_KEYS_MAX,
    ChangedKeys,
    DeferredKeys,
    KeyLog,
    Keys,
    Reference,
    RemovedKey,
    RemovedRows,
    TableLookup,
    reference_of_key,
    referred_keys,
)
from dsdb.sql.table.skipped_rows import check_not_missed
from dsdb.sql.table.table_rows import Row, rows_of
from dsdb.sql.table.violations import missing_parent, referenced_row
from dsdb.storage.batch_sizes import cut
from dsdb.storage.wanted_columns import NO_LARGE_VALUES

with deferrable_imports():
    import pyarrow.compute as pc

    from dsdb.sql.bind.writes.carried_columns import carried_columns
    from dsdb.sql.history.table_changes import stored_pages

PARENTS_KEPT_MAX, PARENT_KEY_BYTES_MAX = 100_000, 100
"""Keys that the validation of a foreign key remembers, so that it reads a parent once for all its children."""


async def enforce_foreign_keys(changed: ChangedKeys, deferred: DeferredKeys, execution: Execution) -> None:
    """Run the actions that a statement's changes ask for, and check its foreign keys, or add them to the deferred ones.

    Raises ForeignKeyViolationError, and the errors of statements on the children.
    """
    if changed.has_unknown_children:
        await _check_catalog(execution)
    first = None
    while changed.removed:
        lost, changed.removed = changed.removed, {}
        lost_rows = changed.take_removed_rows() if changed.removed_rows else {}
        candidates = await search_together(lost, execution) if len(lost) > 1 and not lost_rows and not execution.is_weak else {}
        for reference, removed in lost.items():
            first = first or reference
            if reference.foreign_key.parent_key and (removed or reference in lost_rows):
                await _act_through_root(reference, lost, lost_rows, first, execution, candidates)
            await _enforce_removed(reference, removed, lost_rows.get(reference), deferred, first, execution, candidates)
    defers = execution.session.defers
    for batch in changed.added.batches:
        reference, rows = batch.reference, batch.rows()
        if not defers(reference.foreign_key):
            await _check_batch(reference, rows, execution)
        elif len(rows) <= LATEST_KEYS_MAX:
            deferred.added.defer(await referred_keys(reference, rows), execution.txn)
        else:
            deferred.added.defer_batch(reference, rows, execution.txn)
            await turn()
    added: Keys = {}
    waiting: Keys = {}
    for referred, row in changed.added.latest.items():
        (waiting if defers(referred[0].foreign_key) else added)[referred] = row
    if waiting:
        deferred.added.defer(waiting, execution.txn)
    if added:
        await _check_present(added, execution)


async def _enforce_removed(
    reference: Reference,
    removed: dict[bytes, RemovedKey],
    many: Sequence[RemovedRows] | None,
    deferred: DeferredKeys,
    first: Reference,
    execution: Execution,
    candidates: dict[Reference, list[bytes]],
) -> None:
    """Run the actions of a foreign key for keys that its parent has lost, or check that no row refers to them.

    first: as for `_action`.  candidates: of `search_together`; cleared after an update, which may make further rows refer to a key.
    """
    execution.session.locks.of_transaction[referring_rows(reference).lock] = None
    if many:
        is_joined = not removed and is_worth_a_join(reference, many, execution)
        many, memory = await _after_join(reference, many, first, execution) if is_joined else many, BufferSize(SINGLE_KEYS_BYTES)
        gives_keys = reference.foreign_key.on_update in (ForeignKeyAction.CASCADE, ForeignKeyAction.SET_DEFAULT)
        if gives_keys and any(rows.news is not None for rows in many):
            hold_keys(reference, many, memory.holding)
        else:
            *earlier, many = parts_of_removed(reference, many, memory)
            for part in earlier:
                await _enforce_removed(reference, await single_keys(reference, part), None, deferred, first, execution, candidates)
        removed = await single_keys(reference, many) | removed
    for is_deleted, action, keys in _by_action(reference, removed):
        if action not in (ForeignKeyAction.NO_ACTION, ForeignKeyAction.RESTRICT):
            compiled = _action(reference, first, execution, is_deleted=is_deleted)
            if compiled.may_call_functions:
                with as_owner(execution, reference.child.owner_id):
                    await compiled.run(reference, keys, execution, candidates.get(reference))
                if candidates.get(reference) != []:
                    candidates.clear()
            else:
                await compiled.run(reference, keys, execution, candidates.get(reference))
        if action is ForeignKeyAction.RESTRICT:
            await _check_unreferenced(reference, keys, execution, candidates.get(reference), is_restrict=True)
        elif action in (ForeignKeyAction.NO_ACTION, ForeignKeyAction.SET_DEFAULT):
            # The default may be the removed key itself.
            if execution.session.defers(reference.foreign_key):
                deferred.removed.defer({(reference, key): each.old for key, each in keys.items()}, execution.txn)
            else:
                await _check_unreferenced(reference, await _absent(reference, keys, execution), execution, candidates.get(reference))


async def _act_through_root(
    reference: Reference,
    lost: Mapping[Reference, dict[bytes, RemovedKey]],
    lost_rows: dict[Reference, list[RemovedRows]],
    first: Reference,
    execution: Execution,
    candidates: dict[Reference, list[bytes]],
) -> None:
    """Run the actions that must write through a partitioned table, for this leaf and the later ones, and take their keys out of `lost`."""
    key, catalog = reference.foreign_key, execution.catalog
    if not (actions := _through_root(reference, catalog)):
        return
    root, found = _declared(reference, catalog), dict[bool, dict[Reference, dict[bytes, RemovedKey]]]()
    holding, references = Holding(), list(lost)
    for each in [each for each in references[references.index(reference) :] if _declared(each, catalog) == root]:
        if (True, key.on_delete) in actions or any(rows.news is not None for rows in lost_rows.get(each, ())):
            hold_keys(each, lost_rows.get(each, ()), holding)
            lost[each].update(await single_keys(each, lost_rows.pop(each, ())) | lost[each])
        for is_deleted, action, keys in list(_by_action(each, lost[each])):
            if (is_deleted, action) in actions:
                found.setdefault(is_deleted, {})[each] = keys
                # The caller checks that no default is a removed key.
                for done in () if action is ForeignKeyAction.SET_DEFAULT else keys:
                    del lost[each][done]
    for is_deleted, by_leaf in found.items():
        whole = Reference(*root, reference.parent, reference.tree)
        with as_owner(execution, whole.child.owner_id):
            await _action(whole, first, execution, is_deleted=is_deleted).run_in_leaves(by_leaf, execution)
        candidates.clear()


def _through_root(reference: Reference, catalog: Catalog) -> list[tuple[bool, ForeignKeyAction]]:
    """Return the actions of a partition's foreign key that cannot write to it directly, each with whether it is ON DELETE.

    Such an action may move rows to other partitions, or there are statement triggers: only those of the partitioned table fire.
    """
    key, found = reference.foreign_key, list[tuple[bool, ForeignKeyAction]]()
    triggers = (*reference.child.triggers, *_declared(reference, catalog)[0].triggers)
    for is_deleted, action in ((True, key.on_delete), (False, key.on_update)):
        if action not in (ForeignKeyAction.NO_ACTION, ForeignKeyAction.RESTRICT):
            command = DELETE if is_deleted and action is ForeignKeyAction.CASCADE else UPDATE
            has_trigger = any(not each.is_row and command in each.commands for each in triggers)
            if has_trigger or (command == UPDATE and _has_partition_key(reference, catalog)):
                found.append((is_deleted, action))
    return found


def _has_partition_key(reference: Reference, catalog: Catalog) -> bool:
    """Tell whether the columns of a partition's foreign key may decide on the partition of a row."""
    names = {reference.child.columns[at].name for at in reference.child_positions}
    return any(
        not each.is_column or each.text in names for table in catalog.ancestors(reference.child.table_id) for each in operands_of(table)
    )


def _declared(reference: Reference, catalog: Catalog) -> tuple[TableDescriptor, ForeignKeyDescriptor]:
    """Return the table and the foreign key that a partition's is a copy of."""
    table, key = reference.child, reference.foreign_key
    for parent in catalog.ancestors(table.table_id):
        table, key = next(((parent, each) for each in parent.foreign_keys if each.name == key.parent_key), (table, key))
    return table, key


async def _after_join(
    reference: Reference, removed: Sequence[RemovedRows], first: Reference, execution: Execution
) -> Sequence[RemovedRows]:
    """Handle as many removed keys as a join can, and return the others."""
    join, txn = RemovedJoin(reference, removed, execution), execution.txn
    if join.action is ForeignKeyAction.NO_ACTION and execution.session.defers(reference.foreign_key):
        return removed
    if join.action is ForeignKeyAction.SET_DEFAULT:
        return removed  # each key is checked after the action
    if join.action not in (ForeignKeyAction.NO_ACTION, ForeignKeyAction.RESTRICT):
        action = _action(reference, first, execution, is_deleted=join.is_deleted)
        with as_owner(execution, reference.child.owner_id):
            return () if not execution.is_weak and await action.run_joined(join, execution) else removed
    if not execution.is_weak:
        return await join.referenced()
    mark = txn.savepoint()
    try:
        with txn.checked():
            if not await join.referenced():
                return ()
        # The holders of their locks may change the referring rows, so the commit must not check this search.
        txn.rollback_to(mark)
        return removed
    finally:
        txn.release(mark)


async def check_deferred_keys(deferred: DeferredKeys, execution: Execution, waits: Callable[[Constraint], bool]) -> None:
    """Check the deferred foreign keys, except those that stay deferred.  Raises ForeignKeyViolationError.

    They stay noted for COMMIT, because a rollback to a savepoint may remove what satisfies them now.
    """
    added, removed = deferred.added, deferred.removed
    references = {each: None for each, _ in (*added.latest, *removed.latest)}
    for batch in added.batches + removed.batches:
        references[batch.reference] = None
    due = {each: _is_present(each, execution) for each in references if not waits(each.foreign_key)}
    if removed.latest or removed.batches:
        await _check_removed(removed, due, execution)
    for batch in added.batches:
        if due.get(batch.reference):
            await _check_batch(batch.reference, batch.rows(), execution)
    await _check_present({referred: row for referred, row in added.latest.items() if due.get(referred[0])}, execution)
    for table_id, name in {(each.child.table_id, each.foreign_key.name): None for each, is_present in due.items() if not is_present}:
        await _check_all(execution.catalog.table_by_id(table_id), name, execution)


async def _check_removed(removed: KeyLog, due: Mapping[Reference, bool], execution: Execution) -> None:
    """Check that no row refers to the deferred keys of some foreign keys, unless the parent has them again."""
    many: dict[object, tuple[Reference, list[RemovedRows]]] = {}
    for batch in removed.batches:
        if due.get(batch.reference):
            many.setdefault(batch.reference.identity, (batch.reference, []))[1].append(RemovedRows(batch.rows(), None))
    for reference, rows in many.values():
        memory = BufferSize(SINGLE_KEYS_BYTES)
        for part in parts_of_removed(reference, rows, memory):
            await _check_unreferenced(reference, await _absent(reference, await single_keys(reference, part), execution), execution)
    few: dict[Reference, dict[bytes, RemovedKey]] = {}
    for (reference, key), row in removed.latest.items():
        few.setdefault(reference, {})[key] = RemovedKey(row, None)
    for reference, keys in few.items():
        if due.get(reference):
            await _check_unreferenced(reference, await _absent(reference, keys, execution), execution)


def _is_present(reference: Reference, execution: Execution) -> bool:
    """Tell whether the transaction has changed neither of the two tables since."""
    if reference.tree is not None and execution.catalog.family(reference.tree.table.table_id) != reference.tree.members:
        return False
    found = [execution.catalog.table_by_id(table.table_id) for table in (reference.child, reference.parent)]
    return [table and table.version for table in found] == [reference.child.version, reference.parent.version]


async def _check_all(table: TableDescriptor | None, name: str, execution: Execution) -> None:
    """Check all rows of a table, if it still has the foreign key."""
    if table is None or all(key.name != name for key in table.foreign_keys):
        return
    rows = rows_of(table)
    async with aclosing(stored_pages(rows.prefix, lambda: execution.txn)) as pages:
        async for found in pages:
            await check_parents(table, name, [rows.decode(value) for _, value in found], execution.catalog, execution.txn, set())


async def _check_catalog(execution: Execution) -> None:
    """Check that the catalogue has not changed, because a table that refers to a changed one is being created.

    The read is recorded, so the creation and the change cannot both commit without knowing of each other.  Raises DeadlineExceededError.
    """
    transaction = execution.session.transaction
    known = execution.catalog.version if transaction is None or transaction.catalog is None else transaction.version
    with execution.txn.checked():
        present = await read_version(execution.txn)
    if present != known:
        raise DeadlineExceededError("a table with a foreign key to a changed one was created")


def _by_action(reference: Reference, keys: Mapping[bytes, RemovedKey]) -> Iterator[tuple[bool, ForeignKeyAction, dict[bytes, RemovedKey]]]:
    """Yield the keys of deleted rows, and then those of updated ones, whose children may move to the first."""
    for is_deleted, action in ((True, reference.foreign_key.on_delete), (False, reference.foreign_key.on_update)):
        if own := {key: removed for key, removed in keys.items() if (removed.new is None) == is_deleted}:
            yield is_deleted, action, own


# ---- Checks ----


async def check_parents(
    table: TableDescriptor, name: str, rows: Sequence[Row], tables: TableLookup, txn: Transaction, present: set[bytes]
) -> None:
    """Check that some rows of a table satisfy one of its foreign keys, which writers already obey.  Raises ForeignKeyViolationError.

    present: keys of parents that earlier calls have found, to which this one adds.  No writer can remove one that still has children.
    """
    key = next(key for key in table.foreign_keys if key.name == name)
    reference = reference_of_key(table, key, tables)
    wanted = {found: row for row in rows if (found := reference.key_of_new(row)) is not None and found not in present}
    for row, exists in zip(wanted.values(), await txn.exist(list(wanted))):
        if not exists:
            raise missing_parent(reference, row)
    if len(present) < PARENTS_KEPT_MAX:
        present.update([key for key in wanted if len(key) <= PARENT_KEY_BYTES_MAX])


async def _exist(keys: Sequence[bytes], execution: Execution) -> list[bool]:
    """Tell which referenced keys exist, and keep others from removing them."""
    found: list[bool] = []
    for begin in range(0, len(keys), KEYS_READ_MAX):
        some = keys[begin : begin + KEYS_READ_MAX]
        if execution.is_weak:
            found += [value is not None for value in await execution.get_unique(some, LockStrength.KEY_SHARE)]
        else:
            found += await execution.txn.exist(some)
    return found


async def _check_batch(reference: Reference, rows: pa.RecordBatch, execution: Execution) -> None:
    """Do what `_check_present` does for Arrow rows of the child."""
    if reference.is_alike:
        rows = rows.filter(pc.invert(pa.array(await _exist(reference.keys_in_child(rows), execution), pa.bool_())))
    for part in cut(rows, rows_max=KEYS_READ_MAX):
        await _check_present(await referred_keys(reference, part), execution)


async def _check_present(added: Mapping[tuple[Reference, bytes], Row], execution: Execution) -> None:
    """Check that each key has a row in its parent, unless the row that refers to it has changed since."""
    keys = list({key: None for _, key in added})
    if all(found := await _exist(keys, execution)):
        return
    missing = {key for key, exists in zip(keys, found) if not exists}
    for (reference, key), row in added.items():
        if key in missing and await _is_referring(reference, key, row, execution):
            raise missing_parent(reference, row)


async def _is_referring(reference: Reference, key: bytes, row: Row, execution: Execution) -> bool:
    """Tell whether a row that referred to a key still does, or another row does."""
    table = rows_of(reference.child)
    [stored] = await execution.txn.get([table.key(row)])
    if stored is not None and reference.key_in_child(table.decode(stored)) == key:
        return True
    return bool(await referring_rows(reference).find({key}, [reference.child_values(row)], execution, rows_max=1))


async def _absent(reference: Reference, keys: Mapping[bytes, RemovedKey], execution: Execution) -> dict[bytes, RemovedKey]:
    """Return the keys that no other row of the parent has taken over."""
    listed = list(keys)
    absent: dict[bytes, RemovedKey] = {}
    for begin in range(0, len(listed), KEYS_READ_MAX):
        some = listed[begin : begin + KEYS_READ_MAX]
        absent.update({key: keys[key] for key, value in zip(some, await execution.txn.get(some, NO_LARGE_VALUES)) if value is None})
    return absent


async def _check_unreferenced(
    reference: Reference,
    keys: Mapping[bytes, RemovedKey],
    execution: Execution,
    candidates: list[bytes] | None = None,
    *,
    is_restrict: bool = False,
) -> None:
    for row in await referring_rows(reference).of_removed(keys, execution, rows_max=1, candidates=candidates):
        if execution.txn.skipping_ts is not None:
            # It may have skipped this row, whose holder is deleting it.  The search is recorded, so a change of the row is a conflict.
            row_keys = [rows_of(reference.child).key(row)]
            await check_not_missed(row_keys, execution.txn)
            await execution.lock(row_keys, strength=LockStrength.SHARE)
        key = reference.key_in_child(row)
        assert key is not None, "it refers to a key"
        raise referenced_row(
            reference, keys[key].old, is_restrict=is_restrict and execution.session.settings.postgres.has_restrict_violation
        )


# ---- Actions ----


def _action(reference: Reference, first: Reference, execution: Execution, *, is_deleted: bool) -> "_Action":
    """Return the action of a foreign key for deleted rows of the parent, or else for updated ones.  Raises SqlErrors.

    first: the foreign key with which the cascade has begun.  It keeps the actions of all levels, which may be many with the same key.
    """
    known: LateWrites[_Action] = referring_rows(first).actions
    # The parameters of an action are those of its statement, whose last ones have the time.
    key = (reference.child.table_id, reference.foreign_key.name, reference.parent.table_id, is_deleted, len(execution.parameters))
    return known.get(key, execution, partial(_Action, reference, is_deleted=is_deleted), reference.child.owner_id)


class _Action:
    """CASCADE, SET NULL or SET DEFAULT of a foreign key, compiled: the source of a write to the child."""

    def __init__(self, reference: Reference, binder: StatementBinder, *, is_deleted: bool) -> None:
        for table in (reference.child, reference.parent):
            binder.catalog.table_by_id(table.table_id)  # the action depends on both
        target = WriteTarget(reference.child, binder.database.name)
        write, scalars, given = bind_key_action(target, binder, reference, is_deleted=is_deleted)
        write = with_rules(write, binder) if target.table.rules else write
        for rule in [each.descriptor for each in write.table_rules if each.descriptor.is_instead]:
            message = f'rule "{rule.name}" cannot replace the action of foreign key "{reference.foreign_key.name}"'
            raise FeatureNotSupportedError(message, hint="Rows could be left without the rows that they refer to.")
        self._compiled, self._deletes = CompiledWrite(write, scalars, no_query, keeps_order=True), write.command == DELETE
        self._steps = self._compiled.steps(write.actions[0], given)
        self._carried = carried_columns(write, frozenset()) if target.rows.detachable else frozenset()
        self._reading = target.rows.carrying(self._carried)
        self._beginning = self._compiled.beginning(reads_first=True)
        self._lock = table_lock(reference.child, LockMode.ROW_EXCLUSIVE, is_implicit=True)
        self.may_call_functions = not self._deletes or write.triggers is not None or bool(write.table_rules)
        """If not, a run need not change the session's role."""

    async def run(
        self, reference: Reference, keys: Mapping[bytes, RemovedKey], execution: Execution, candidates: list[bytes] | None
    ) -> None:
        """Change the rows that refer to removed keys."""
        writing = await self._begin(execution)
        strength = execution.write_strength(deletes=self._deletes)
        search = referring_rows(reference)
        if self._steps.has_columns:
            found = await search.to_change(keys, execution, strength, self._reading, candidates)
        else:
            found = await search.of_removed(keys, execution, None, strength, self._reading, candidates)
        if isinstance(found, UnreadRows):
            await self._by_columns(read_children(reference, keys, found, self._carried, execution), writing)
            return
        for olds in (found,) if isinstance(found, list) else found.parts():
            if writing.claimed:
                # A later row may free one of these unique keys, so all are stored together.
                writing.held = with_counted(writing.held, olds, "the rows to change need")
            elif writing.writes:
                await writing.store()
            if self._deletes:
                await self._steps.all_rows(olds, olds, writing)
            else:
                for part in slices(olds, len(reference.child.columns)):
                    await self._steps.all_rows(part, [_with_new_key(reference, old, keys) for old in part], writing)
        await writing.finish()

    async def _by_columns(self, batches: AsyncGenerator[pa.RecordBatch], writing: Writing) -> None:
        child = writing.writer.rows
        async with writing.by_columns(deletes=self._deletes), aclosing(batches):
            async for batch in batches:
                await self._steps.columns(table_batch(child, batch.columns[: len(child.table.columns)]), batch, writing)
                # The next batch may have to be read.
                assert writing.changes is not None, "the child is a leaf"
                await writing.changes.wait_for_blocks()
        await writing.finish()

    async def run_in_leaves(self, lost: Mapping[Reference, Mapping[bytes, RemovedKey]], execution: Execution) -> None:
        """Change the rows of a partitioned table, given the removed keys for the foreign key of each leaf.

        An update first reads all leaves, so that no row is found again in its new leaf.
        """
        leaves, writing, rows = self._compiled.leaves, await self._begin(execution), QueuedRows[Row]("the rows to change need")
        assert leaves is not None, "the child is partitioned"
        for reference, keys in lost.items():
            whole = rows_of(reference.child).carrying(frozenset())
            found = await referring_rows(reference).of_removed(keys, execution, None, execution.write_strength(deletes=True), whole)
            for olds in filter(None, (found,) if isinstance(found, list) else found.parts()):
                leaf = leaves.of(reference.child, execution)
                for part in slices(olds, len(reference.child.columns)):
                    made = [leaf.whole_row(old) + _with_new_key(reference, old, keys)[len(old) :] for old in part]
                    if self._deletes:
                        await self._steps.all_rows(made, made, writing)
                        await writing.store()
                    else:
                        rows.take(made)
        await self._steps.all_rows([row[: len(self._compiled.columns)] for row in rows], rows, writing)
        await writing.finish()

    async def run_joined(self, join: RemovedJoin, execution: Execution) -> bool:
        """Do the same as `run` on Arrow columns.  Return False, and do nothing, if a step lacks that form."""
        if not self._steps.has_columns:
            return False
        writing = await self._begin(execution)
        found, child = await join.children(self._carried), writing.writer.rows
        async with writing.by_columns(deletes=self._deletes):
            async for batch in batches_of(pa.table({}) if found is None else found):
                await self._steps.columns(table_batch(child, batch.columns[: len(child.table.columns)]), batch, writing)
        await writing.finish()
        return True

    async def _begin(self, execution: Execution) -> Writing:
        execution.session.locks.of_transaction[self._lock] = None
        if self._compiled.triggers is not None:
            await self._compiled.triggers.begin(execution)
        return self._beginning(begin_run(execution))


def _with_new_key(reference: Reference, row: Row, keys: Mapping[bytes, RemovedKey]) -> Row:
    key = reference.key_in_child(row)
    assert key is not None, "it refers to a key"
    return row if (parent := keys[key].new) is None else (*row, *reference.parent_values(parent))
