"""UPDATE and DELETE: find the rows, compute the new ones, write them by key.

    WHERE fixes the primary key                      lock and get the rows ▸ evaluate                           (point lookup)
    WHERE and SET suit the evaluator                 scan, or a SELECT if there are many rows ▸ lock ▸ evaluate
    sub-queries, FROM, USING                         a SELECT of keys and new values ▸ lock ▸ get the rows

Invariants:
- A statement reads all rows before it writes the first, because reads also find flushed writes.
- A changed primary key is a delete and an insert in one commit.  New keys are checked against the rows that remain.
- A row that FROM joins with several others is changed once, by the first of them.
"""

from collections.abc import Sequence
from contextlib import aclosing
from functools import partial
from typing import Any

from sqlglot import exp

from dsdb.sql.bind.bound import conjunction, conjuncts_of
from dsdb.sql.bind.queries.row_security import guarded
from dsdb.sql.bind.queries.state import refuse_clauses
from dsdb.sql.bind.writes.target_table import RowRules, Target, bind_writer, compile_default
from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.policies import DELETE, SELECT, UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.execute.dml.assignments import assigned_value, assignments, generated_always, is_default
from dsdb.sql.execute.dml.lock_found_rows import find_and_lock
from dsdb.sql.execute.dml.point_runs import PointRuns
from dsdb.sql.execute.dml.returning import Returning, bind_target, plan_rows_where
from dsdb.sql.execute.dml.row_finder import RowFinder
from dsdb.sql.execute.dml.whole_rows import assignment
from dsdb.sql.execute.dml.write_rights import check_default, check_used, check_write
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.sequences.numbered_column import NumberedColumn
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.statement_binder import Compiled, NotEvaluableError, StatementBinder, with_hidden_named
from dsdb.sql.parse.parser import position_of
from dsdb.sql.ports import Transaction
from dsdb.sql.slices import pause, slices
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BIGINT
from dsdb.storage.datum import Datum


class _QueriedRows:
    """The rows and new values of a statement with sub-queries or FROM: found by a SELECT, then read by key.

    outputs: expressions that the SELECT computes besides the key; commands: those whose policies hold.
    """

    def __init__(
        self,
        target: Target,
        others: Sequence[exp.Expr],
        where: exp.Expr | None,
        outputs: Sequence[exp.Expr],
        node: exp.Expr,
        commands: Sequence[str],
        binder: StatementBinder,
    ) -> None:
        self._target = target
        self._width = len(target.rows.key_positions)
        alias = exp.to_identifier(target.relation.alias, quoted=True)
        names = [with_hidden_named(column).name for column in target.rows.key_columns()]
        keys = [exp.column(exp.to_identifier(name, quoted=True), alias.copy()) for name in names]
        select = exp.Select(expressions=[*keys, *(output.copy() for output in outputs)])
        select.set("from_", exp.From(this=node.this.copy()))
        if others:
            select.set("joins", [exp.Join(this=other.copy()) for other in others])
        if where is not None:
            select.set("where", exp.Where(this=where.copy()))
        if node.args.get("with_"):
            select.set("with_", node.args["with_"].copy())
        self._query = binder.plan_query(select, unhide=target.table, changed={target.table.table_id: commands})
        self.output_columns = self._query.columns[self._width :]

    async def rows(self, execution: Execution, binder: StatementBinder) -> list[tuple[Row, Row]]:
        """Return each row with the values of the outputs."""
        rows = self._target.rows

        async def look() -> dict[bytes, Row]:
            outputs: dict[bytes, Row] = {}
            for given in await self._query.rows(execution):
                outputs.setdefault(rows.key_of(given[: self._width]), given[self._width :])
            return outputs

        outputs = await find_and_lock(look, list, execution)
        stored = await execution.txn.get(list(outputs))
        return [(rows.decode(value), output) for value, output in zip(stored, outputs.values()) if value is not None]


class UpdatePlan:
    """A planned UPDATE."""

    is_writing = True
    is_reading = True

    def __init__(self, node: exp.Update, binder: StatementBinder) -> None:
        refuse_clauses(node, "this", "expressions", "from_", "where", "returning", "with_")
        self._binder = binder
        self.target = target = bind_target(binder, node.this)
        self._writer = bind_writer(target, binder)
        returning = node.args.get("returning")
        self._returning = Returning(returning, target, binder) if returning is not None else None
        pairs, self._numbered = _split_numbered(assignments(node.expressions, target), target, binder)
        changed = [*[position for position, _ in pairs], *[each.position for each in self._numbered]]
        where = node.args["where"].this if node.args.get("where") else None
        check_write(binder, target, Right.UPDATE, changed)
        # Who only writes need not be allowed to see the rows.
        commands = (UPDATE, SELECT) if check_used(binder, target, [where, returning, *(value for _, value in pairs)]) else (UPDATE,)
        self._rules = RowRules(target, binder, *commands)
        self._positions = self._rules.with_generated(changed)
        """Positions of the columns that may change."""
        self._indexes = self._writer.indexes_of(self._positions)
        self.is_direct = False
        """Whether `write_rows` does all that the statement needs, once it has the rows at `keys`."""
        others = _sources(node.args["from_"].this) if node.args.get("from_") else []
        self._finder: RowFinder | None = None
        self._queried: _QueriedRows | None = None
        if not others and not node.args.get("with_") and not _has_query(where, *(value for _, value in pairs)):
            try:
                condition = _condition(where, target, binder, commands)
                self._sets = tuple(
                    (position, assigned_value(value, position, target, target.scope, target.columns, binder)) for position, value in pairs
                )
                self._finder = RowFinder(condition, target, binder, partial(plan_rows_where, binder, target, node.this, where, commands))
                self.keys = self._finder.keys
                """Returns the keys of a plan that `is_direct`, for some parameters."""
                self.is_direct = self.point_runs() is not None and returning is None and self._writer.references is None
                return
            except NotEvaluableError:
                # The evaluator cannot compute an expression, but the engine can.
                pass
        self._queried = self._plan_query(pairs, others, where, node, commands)

    def _plan_query(
        self,
        pairs: Sequence[tuple[int, exp.Expr]],
        others: Sequence[exp.Expr],
        where: exp.Expr | None,
        node: exp.Update,
        commands: Sequence[str],
    ) -> _QueriedRows:
        target = self.target
        computed = [(position, value) for position, value in pairs if not is_default(value)]
        queried = _QueriedRows(target, others, where, [value for _, value in computed], node, commands, self._binder)
        sets: list[tuple[int, Compiled]] = []
        width = len(target.table.columns)
        for index, ((position, _), given) in enumerate(zip(computed, queried.output_columns)):
            column = target.table.columns[position]
            if column.generated is not None or (column.identity is not None and column.identity.always):
                raise generated_always(column, "update")
            sets.append((position, _cast_at(width + index, assignment(given.type, column))))
        for position, value in pairs:
            if is_default(value) and target.table.columns[position].identity is None:
                default = compile_default(target, target.table.columns[position], self._binder)
                sets.append((position, default or (lambda row, parameters: None)))
        self._sets = tuple(sets)
        return queried

    def explain(self) -> list[str]:
        """Return the lines for EXPLAIN."""
        return [f"Update on {self.target.table.name}", *_explain_rows(self._finder)]

    async def run(self, execution: Execution) -> Result:
        """Update the rows."""
        sets = self._sets
        if (
            self._finder is not None
            and not self._finder.is_point
            and self._returning is None
            and not self._writer.moves_keys(self._positions)
        ):
            return await self._update_in_place(self._finder, execution)
        if self._finder is not None:
            found = [(row, row) for row in await self._finder.rows(execution)]
        else:
            assert self._queried is not None, "one of the two"
            found = [(row, row + outputs) for row, outputs in await self._queried.rows(execution, self._binder)]
        changes: list[tuple[Row, Row]] = []
        for part in slices(found, len(sets) + len(self.target.table.columns)):
            changes += await self._changes(part, execution)
            await pause(part)
        await self._writer.update(changes, self._positions, execution)
        execution.note_changed(self.target.table, len(changes))
        tag = f"UPDATE {len(changes)}"
        if self._returning is None:
            return Result(tag, row_count=len(changes))
        returned = [self._returning.row(new, execution.parameters) for _, new in changes]
        return Result(tag, columns=self._returning.columns, rows=returned, row_count=len(returned))

    def point_runs(self) -> PointRuns[Row] | None:
        """Return the plan for many runs at once.  None unless it finds rows by key, and changes neither unique keys nor sequences."""
        if self._finder is None or not self._finder.is_point or self._numbered or self._writer.moves_keys(self._positions):
            return None
        return PointRuns("UPDATE", self.target, self._finder, self._changed, self._write)

    def write_rows(self, stored: Sequence[bytes | None], parameters: Sequence[Datum], txn: Transaction) -> int:
        """Update the rows of a plan that `is_direct`, given the values at its keys.  Return their number.  Raises SqlErrors."""
        assert self._finder is not None
        rows = [self.target.rows.decode(value) for value in stored if value is not None]
        for holds in self._finder.filters:
            rows = [row for row in rows if holds(row, parameters) is True]
        for old in rows:
            self._writer.update_one(old, self._changed(old, parameters), self._indexes, txn)
        return len(rows)

    def _changed(self, old: Row, parameters: Sequence[Datum]) -> Row:
        row = list(old)
        for position, value in self._sets:
            row[position] = value(old, parameters)
        return self._rules.completed(row, parameters)

    async def _write(self, changes: Sequence[tuple[Row, Row]], execution: Execution) -> None:
        await self._writer.update(changes, self._positions, execution)

    async def _changes(self, found: Sequence[tuple[Row, Row]], execution: Execution) -> list[tuple[Row, Row]]:
        """Return old and new rows.  found: each row, with the values from which its new ones are computed."""
        parameters, rows = execution.parameters, list[list[Datum]]()
        for old, context in found:
            row = list(old)
            for position, value in self._sets:
                row[position] = value(context, parameters)
            rows.append(row)
        for numbered in self._numbered:
            await numbered.fill(rows, execution)
        return [(old, self._rules.completed(row, parameters)) for (old, _), row in zip(found, rows)]

    async def _update_in_place(self, finder: RowFinder, execution: Execution) -> Result:
        """Update rows whose unique keys do not change, part by part."""
        positions = self._positions
        count = 0
        async with aclosing(finder.parts(execution)) as parts:
            async for part in parts:
                for some in slices(part, len(self.target.table.columns)):
                    changes = await self._changes([(old, old) for old in some], execution)
                    await self._writer.update(changes, positions, execution)
                count += len(part)
        execution.note_changed(self.target.table, count)
        return Result(f"UPDATE {count}", row_count=count)


class DeletePlan:
    """A planned DELETE."""

    is_writing = True
    is_reading = True

    def __init__(self, node: exp.Delete, binder: StatementBinder) -> None:
        refuse_clauses(node, "this", "using", "where", "returning", "with_")
        self._binder = binder
        self.target = target = bind_target(binder, node.this)
        self._writer = bind_writer(target, binder)
        returning = node.args.get("returning")
        self._returning = Returning(returning, target, binder) if returning is not None else None
        where = node.args["where"].this if node.args.get("where") else None
        check_write(binder, target, Right.DELETE)
        commands = (DELETE, SELECT) if check_used(binder, target, [where, returning]) else (DELETE,)
        others = [source for first in node.args.get("using") or () for source in _sources(first)]
        self._finder: RowFinder | None = None
        self._queried: _QueriedRows | None = None
        if not others and not node.args.get("with_") and not _has_query(where):
            try:
                condition = _condition(where, target, binder, commands)
                self._finder = RowFinder(condition, target, binder, partial(plan_rows_where, binder, target, node.this, where, commands))
                return
            except NotEvaluableError:
                # The evaluator cannot compute an expression, but the engine can.
                pass
        self._queried = _QueriedRows(target, others, where, (), node, commands, binder)

    def explain(self) -> list[str]:
        """Return the lines for EXPLAIN."""
        return [f"Delete on {self.target.table.name}", *_explain_rows(self._finder)]

    async def run(self, execution: Execution) -> Result:
        """Delete the rows."""
        if self._finder is not None and not self._finder.is_point and self._returning is None:
            count = 0
            async with aclosing(self._finder.parts(execution)) as parts:
                async for part in parts:
                    await self._writer.delete(part, execution)
                    count += len(part)
            execution.note_changed(self.target.table, count)
            return Result(f"DELETE {count}", row_count=count)
        if self._finder is not None:
            rows = await self._finder.rows(execution)
        else:
            assert self._queried is not None, "one of the two"
            rows = [row for row, _ in await self._queried.rows(execution, self._binder)]
        await self._writer.delete(rows, execution)
        execution.note_changed(self.target.table, len(rows))
        tag = f"DELETE {len(rows)}"
        if self._returning is None:
            return Result(tag, row_count=len(rows))
        returned = [self._returning.row(row, execution.parameters) for row in rows]
        return Result(tag, columns=self._returning.columns, rows=returned, row_count=len(returned))

    def point_runs(self) -> PointRuns[None] | None:
        """Return the plan for many runs at once.  None unless it finds rows by key, and no foreign key refers to them."""
        table = self.target.table
        is_parent = bool(table.referenced_by) or any(key.parent_id == table.table_id for key in table.foreign_keys)
        if self._finder is None or not self._finder.is_point or is_parent:
            return None
        return PointRuns("DELETE", self.target, self._finder, lambda old, parameters: None, self._write)

    async def _write(self, changes: Sequence[tuple[Row, None]], execution: Execution) -> None:
        await self._writer.delete([old for old, _ in changes], execution)


def _condition(where: exp.Expr | None, target: Target, binder: StatementBinder, commands: Sequence[str]) -> exp.Expr | None:
    """Bind WHERE behind the policies for some commands."""
    condition = binder.bind_condition(where, target.scope, "WHERE") if where is not None else None
    policy = binder.policy(target.table, target.stored_scope, *commands)
    return condition if policy is None else conjunction(guarded(policy, conjuncts_of(condition)))


def _split_numbered(
    pairs: Sequence[tuple[int, exp.Expr]], target: Target, binder: StatementBinder
) -> tuple[list[tuple[int, exp.Expr]], list[NumberedColumn]]:
    """Return the assignments that expressions compute, and those that take the next value of a sequence for each row."""
    computed, numbered = list[tuple[int, exp.Expr]](), list[NumberedColumn]()
    for position, value in pairs:
        column = target.table.columns[position]
        sequence: SequenceDescriptor | None = None
        if is_default(value) and column.identity is not None:
            check_default(binder, column)
            sequence = binder.sequence(column.identity.sequence_id)
        elif column.generated is None and (column.identity is None or not column.identity.always):
            sequence = binder.sequence_call(value)
        if sequence is None:
            computed.append((position, value))
        else:
            numbered.append(NumberedColumn(position, sequence, assignment(BIGINT, column)))
    return computed, numbered


def _explain_rows(finder: RowFinder | None) -> list[str]:
    return finder.explain() if finder is not None else ["  -> Keys and new values by a query, then Point Gets"]


def _sources(first: exp.Expr) -> list[exp.Expr]:
    """Split FROM or USING at its commas.  Joins inside an item stay with it."""
    commas = [join.this for join in first.args.get("joins") or () if not _is_explicit(join)]
    if not commas:
        return [first]
    if len(commas) < len(first.args["joins"]):
        raise FeatureNotSupportedError("commas and JOIN together in FROM or USING are not supported here", position=position_of(first))
    alone = first.copy()
    alone.set("joins", None)
    return [alone, *commas]


def _is_explicit(join: exp.Join) -> bool:
    return any(join.args.get(name) for name in ("side", "kind", "method", "on", "using"))


def _has_query(*nodes: exp.Expr | None) -> bool:
    return any(node is not None and node.find(exp.Query, exp.Exists) is not None for node in nodes)


def _cast_at(index: int, cast: Any) -> Compiled:
    def value(row: Sequence[Datum], parameters: Sequence[Datum]) -> Datum:
        given = row[index]
        result: Datum = None if given is None else cast(given)
        return result

    return value


__all__ = ["DeletePlan", "UpdatePlan"]
