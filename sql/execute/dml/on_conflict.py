"""INSERT … ON CONFLICT: finds the existing rows that proposed rows conflict with, and leaves or updates them.

    proposed row ─▶ its keys in the arbiters ─┬─ none exists       insert it
                                              └─ one exists        DO NOTHING: skip it        DO UPDATE: lock and update the existing row

The *arbiters* are the unique indexes that ON CONFLICT names; DO NOTHING without a target means all.  Other unique indexes raise 23505.

Invariants:
- Proposed rows are handled one after the other, each as if the earlier ones were stored.
- DO UPDATE changes no row twice in a statement: 21000.
"""

from collections.abc import Iterator, Mapping, Sequence

import trio
from sqlglot import exp

from dsdb.sql.bind.bound import conjuncts_of
from dsdb.sql.bind.queries.state import refuse_clauses
from dsdb.sql.bind.writes.target_table import RowRules, Target
from dsdb.sql.catalog.policies import SELECT, UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.catalog.stored.texts import Use
from dsdb.sql.errors import (
    CardinalityViolationError,
    InsufficientPrivilegeError,
    InvalidColumnReferenceError,
    SqlSyntaxError,
    UndefinedObjectError,
)
from dsdb.sql.execute.dml.assignments import assigned_value, assignments
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.statement_binder import Compiled, StatementBinder
from dsdb.sql.parse.parser import position_of
from dsdb.sql.plan.implication import follows
from dsdb.sql.slices import SLICE_ROWS_MAX, pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.sql.table.writer import IndexEntries, TableWriter
from dsdb.storage.datum import Datum

UPSERTED_ROWS_LOCKED_MAX = 64
"""DO UPDATE locks up to so many rows, as for a counter.  For a bulk load, locks would cost more than they save."""


class OnConflict:
    """A planned ON CONFLICT clause.  updates: positions and new values of DO UPDATE; None for DO NOTHING."""

    def __init__(self, node: exp.OnConflict, target: Target, writer: TableWriter, binder: StatementBinder) -> None:
        refuse_clauses(node, "expressions", "action", "conflict_keys", "constraint", "where", "index_predicate")
        self._target = target
        self._writer = writer
        self._arbiters = _arbiters(node, target, writer, binder)
        self.updates: tuple[tuple[int, Compiled], ...] | None = None
        self._where: Compiled | None = None
        if node.args["action"].name.upper() == "DO NOTHING":
            return
        if not node.args.get("conflict_keys") and not node.args.get("constraint"):
            raise SqlSyntaxError(
                "ON CONFLICT DO UPDATE requires inference specification or constraint name",
                hint="For example, ON CONFLICT (column_name).",
                position=position_of(node),
            )
        scope, columns = target.with_excluded()
        pairs = assignments(node.expressions, target)
        if not binder.access.may(target.table, Right.UPDATE):
            binder.access.check(target.table, Right.UPDATE, [target.table.columns[position].column_id for position, _ in pairs])
        self.updates = tuple((position, assigned_value(value, position, target, scope, columns, binder)) for position, value in pairs)
        self._rules = RowRules(target, binder, UPDATE, SELECT)
        policy = binder.policy(target.table, target.stored_scope, UPDATE, SELECT)
        self._may_update = None if policy is None else binder.compile(policy, target.columns)
        self._positions = self._rules.with_generated([position for position, _ in self.updates])
        self._moves_keys = writer.moves_keys(self._positions)
        where = node.args.get("where")
        if where is not None:
            self._where = binder.compile(binder.bind_condition(where.this, scope, "WHERE"), columns)

    @property
    def locks_by_primary(self) -> bool:
        """Whether the clause locks rows that it finds by their primary keys."""
        return self.updates is not None and self._arbiters == (self._writer.primary,)

    async def write(self, rows: Sequence[Row], touched: set[bytes], execution: Execution) -> list[Row]:
        """Insert rows, or update those that they conflict with.  Return all written rows, in the order of the proposed ones.

        touched: primary keys of the rows that the statement has written so far.
        """
        keys: list[dict[bytes, IndexEntries]] = []
        for part in slices(rows, len(self._target.table.columns)):
            keys += [{index.rows.key(entry): index for index, entry in self._entries(row)} for row in part]
            await pause(part)
        owners, existing = await self._existing(keys, execution)
        written: list[Row] = []
        new: list[Row] = []
        changes: list[tuple[Row, Row]] = []
        for number, (row, own_keys) in enumerate(zip(rows, keys)):
            if number % SLICE_ROWS_MAX == SLICE_ROWS_MAX - 1:
                await trio.lowlevel.checkpoint()
            owner = next((found for key in own_keys if (found := owners.get(key)) is not None), None)
            if owner is None:
                owner = self._target.rows.key(row)
                owners.update(dict.fromkeys(own_keys, owner))
                touched.add(owner)
                new.append(row)
                written.append(row)
                continue
            if self.updates is None:
                continue
            if owner in touched:
                raise CardinalityViolationError(
                    "ON CONFLICT DO UPDATE command cannot affect row a second time",
                    hint="Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
                )
            old = existing[owner]
            changed = self._changed(old, row, execution.parameters)
            if changed is None:
                continue
            changed = self._rules.completed(changed, execution.parameters)
            if self._moves_keys:
                owners.update({index.rows.key(entry): None for index, entry in self._entries(old)})
                owner = self._target.rows.key(changed)
                owners.update({index.rows.key(entry): owner for index, entry in self._entries(changed)})
            touched.add(owner)
            changes.append((old, changed))
            written.append(changed)
        known = self._arbiters
        if changes:
            await self._writer.update(changes, self._positions, execution)
            if self._moves_keys:
                known = ()  # an updated row may have taken the key of a new one
        if new:
            # The reads of the absent keys are recorded.  If another transaction inserts one, the statement is retried and updates the row.
            await self._writer.insert(new, execution, set(), reads_first=True, known=known)
        return written

    def _entries(self, row: Row) -> Iterator[tuple[IndexEntries, Row]]:
        """Yield the entries of a row that conflict with equal ones."""
        for index in self._arbiters:
            entry = index.row(row)
            if entry is not None and index.rows.is_checked(entry):
                yield index, entry

    async def _existing(
        self, keys: Sequence[Mapping[bytes, IndexEntries]], execution: Execution
    ) -> tuple[dict[bytes, bytes | None], dict[bytes, Row]]:
        """Read the rows that have some keys of arbiters.  Lock them for DO UPDATE if they are few.

        keys: of each proposed row.  Return the primary key of the row that has each key, if there is one, and for DO UPDATE the rows.
        """
        table_rows, txn = self._target.rows, execution.txn
        is_locking = self.updates is not None and len(keys) <= UPSERTED_ROWS_LOCKED_MAX
        wanted = {key: index for some in keys for key, index in some.items()}
        if self._arbiters == (self._writer.primary,):
            stored = await (execution.get_for_update(list(wanted)) if is_locking else txn.get(list(wanted)))
            existing = {key: table_rows.decode(value) for key, value in zip(wanted, stored) if value is not None}
            return {key: key if key in existing else None for key in wanted}, existing
        owners: dict[bytes, bytes | None] = {}
        for (key, index), value in zip(wanted.items(), await txn.get(list(wanted))):
            owners[key] = None if value is None else index.row_key(index.rows.decode(value))
        found = sorted({owner for owner in owners.values() if owner is not None}) if self.updates is not None else []
        values = await (execution.get_for_update(found) if is_locking and found else txn.get(found))
        return owners, {key: table_rows.decode(value) for key, value in zip(found, values) if value is not None}

    def _changed(self, old: Row, proposed: Row, parameters: Sequence[Datum]) -> Row | None:
        """Return the updated row, or None if the WHERE clause is not true."""
        if self._may_update is not None and self._may_update(old, parameters) is not True:
            message = f'new row violates row-level security policy (USING expression) for table "{self._target.table.name}"'
            raise InsufficientPrivilegeError(message)
        both = old + proposed
        if self._where is not None and self._where(both, parameters) is not True:
            return None
        row = list(old)
        for position, value in self.updates or ():
            row[position] = value(both, parameters)
        return tuple(row)


def _arbiters(node: exp.OnConflict, target: Target, writer: TableWriter, binder: StatementBinder) -> tuple[IndexEntries, ...]:
    """Return the unique indexes that a clause names.  Raises UndefinedObjectError, InvalidColumnReferenceError."""
    unique = [index for index in (writer.primary, *writer.secondary) if index.is_unique]
    constraint = node.args.get("constraint")
    if constraint is not None:
        named = [index for index in unique if index.index.name == constraint.name and (index.is_primary or index.index.is_constraint)]
        if not named:
            raise UndefinedObjectError(f'constraint "{constraint.name}" for table "{target.table.name}" does not exist')
        binder.access.check(target.table, Right.SELECT, [part.column_id for part in named[0].index.columns])
        return tuple(named)
    keys = [key.this if isinstance(key, exp.Ordered) else key for key in node.args.get("conflict_keys") or ()]
    if not keys:
        return tuple(unique)

    binder = binder.in_zone("UTC")  # as the expressions of indexes are

    def stored(text: str, use: Use) -> exp.Expr:
        return binder.bind_stored(text, use, target.table, target.scope)

    def bound(key: exp.Expr) -> exp.Expr:
        return binder.bind_scalar(key.unnest(), target.scope, "ON CONFLICT")

    wanted: set[int | exp.Expr] = set()
    for key in keys:
        is_column = isinstance(key, exp.Column)
        wanted.add(target.table.columns[target.position(key.name, node=key)].column_id if is_column else bound(key))
    where = node.args.get("index_predicate")
    given = conjuncts_of(None if where is None else binder.bind_condition(where.this, target.scope, "WHERE"))
    found = []
    for index in unique:
        computed = {each.column_id: stored(each.text, Use.INDEX_KEY) for each in index.index.expressions}
        predicate = index.index.predicate
        needed = () if predicate is None else conjuncts_of(stored(predicate, Use.INDEX_PREDICATE))
        is_of_keys = {computed.get(part.column_id, part.column_id) for part in index.index.columns} == wanted
        if is_of_keys and all(follows(part, given) for part in needed):
            found.append(index)
    if not found:
        raise InvalidColumnReferenceError("there is no unique or exclusion constraint matching the ON CONFLICT specification")
    return tuple(found)


__all__ = ["OnConflict"]
