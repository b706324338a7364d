"""SELECT by whole keys, without the query engine: compiled functions over the rows of `Transaction.get`.

    SELECT a, b + 1 FROM t WHERE id = $1            one get
    SELECT * FROM t WHERE id IN (1, 2) AND b > 0    one get of several keys, in key order, and a filter
    SELECT * FROM t WHERE email = $1                one get of an entry of a unique index, and one of its row

Invariants:
- The result is that of the stages.  Queries with joins, aggregates, sorts or sub-queries are not planned here.
"""

from collections.abc import Callable, Sequence
from functools import partial
from operator import itemgetter

from sqlglot import exp

from dsdb.sql.bind.bound import conjunction, conjuncts_of
from dsdb.sql.bind.queries.output_names import output_name, result_column
from dsdb.sql.bind.queries.row_security import guarded
from dsdb.sql.bind.scalars.coerce import as_shown
from dsdb.sql.catalog.dependencies import record_columns
from dsdb.sql.catalog.policies import SELECT, UPDATE
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import SqlError
from dsdb.sql.execute.dml.target_table import Target, bind_target
from dsdb.sql.execute.query.index_entries import read_row_keys
from dsdb.sql.execute.query.lock_found import lock_found
from dsdb.sql.execute.query.query_plan import run_query
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.statement_binder import Compiled, StatementBinder
from dsdb.sql.parse.parser import position_of
from dsdb.sql.plan.index_paths import IndexPath, index_paths
from dsdb.sql.plan.spans import SPANS_MAX, key_access
from dsdb.sql.ports import RowWait, TransactionRetryError
from dsdb.sql.rows.result_columns import ResultColumn, with_origin
from dsdb.sql.table.table_rows import Row
from dsdb.sql.worker_thread import BYTES_MAX, is_statement_heavy, run_in_thread, run_in_thread_if_heavy
from dsdb.storage.datum import Datum

_CLAUSES = frozenset({"expressions", "from_", "where", "limit", "kind", "operation_modifiers"})


class PointSelectPlan:
    """A SELECT of rows by whole keys, bound."""

    is_writing = False
    is_reading = True

    def __init__(self, node: exp.Select, target: Target, condition: exp.Expr, binder: StatementBinder, wait: RowWait | None = None) -> None:
        """wait: lock the rows first, and what to do about rows that others have locked."""
        conjuncts = conjuncts_of(condition)
        access = key_access(target.table, conjuncts, target.columns)
        residual: Sequence[exp.Expr] = access.residual
        self._path: IndexPath | None = None
        if not access.is_point and target.table.indexes:
            paths = index_paths(target.table, conjuncts, target.columns)
            self._path = next((path for path in paths if path.access.is_point), None)
            if self._path is not None:
                residual = self._path.row_conditions
        self.is_point = access.is_point or self._path is not None
        if not self.is_point:
            return
        self._access = access
        self.keys = access.key_finder()
        """Returns the keys to read for some parameters."""
        self._wait = wait
        self._target = target
        self._plan_query = partial(binder.plan_query, node)
        self._filters = tuple(binder.compile(condition, target.columns) for condition in residual)
        self._decode = target.rows.decode
        columns: list[ResultColumn] = []
        values: list[Compiled | int] = []
        read = [condition]
        for item in node.expressions:
            if isinstance(item, exp.Star) or (isinstance(item, exp.Column) and isinstance(item.this, exp.Star)):
                qualifiers = () if isinstance(item, exp.Star) else tuple(part.name for part in item.parts[:-1])
                for column in target.scope.expand_star(qualifiers, position_of(item)):
                    columns.append(with_origin(ResultColumn(column.name, column.type), target.table, column.ordinal))
                    values.append(column.ordinal)
                continue
            bound = binder.bind_scalar(item.this if isinstance(item, exp.Alias) else item, target.scope, "SELECT")
            read.append(bound)
            name, bound = output_name(item, binder.type_of(bound).name), as_shown(bound)
            named = result_column(name, bound)
            is_column = isinstance(bound, exp.Column) and bound.name in target.columns
            columns.append(with_origin(named, target.table, target.columns[bound.name]) if is_column else named)
            values.append(target.columns[bound.name] if is_column else binder.compile(bound, target.columns))
        used = [target.columns[found.name] for part in read for found in part.find_all(exp.Column) if found.name in target.columns]
        record_columns(binder.catalog, target.table, [*used, *(value for value in values if isinstance(value, int))])
        self.columns = tuple(columns)
        self._positions = tuple(value for value in values if isinstance(value, int)) if all(isinstance(v, int) for v in values) else None
        is_whole_row = self._positions == tuple(range(len(target.table.columns)))
        self._project = None if self._positions is None or is_whole_row else _projection(self._positions)
        self._values: Sequence[Compiled] = tuple(_picker(value) if isinstance(value, int) else value for value in values)
        self.is_direct = self._path is None and wait is None and not self._filters and self._positions is not None
        """Whether the result is only some columns of the rows at `keys`."""

    def result_of(self, stored: Sequence[bytes | None]) -> Result:
        """Return the result of a plan that `is_direct`, for the values at its keys."""
        rows = [self._decode(value) for value in stored if value is not None]
        if self._project is not None:
            rows = list(map(self._project, rows))
        return Result(f"SELECT {len(rows)}", columns=self.columns, rows=rows, row_count=len(rows))

    async def run(self, execution: Execution) -> Result:
        """Read the rows."""
        if self._path is not None and not await execution.may_use_indexes():
            if self._wait is not None:
                raise TransactionRetryError("an index is newer than the transaction")
            return await run_query(self._plan_query(), execution)
        parameters, is_heavy = execution.parameters, is_statement_heavy()
        stored: Sequence[bytes | None]
        if self._path is None and self._wait is None:
            stored = await execution.txn.get(await run_in_thread(self.keys, parameters) if is_heavy else self.keys(parameters))
        else:
            stored = await self._locked_or_by_index(execution)
        if is_heavy or (self._positions is None and any(value is not None and len(value) > BYTES_MAX for value in stored)):
            rows = await run_in_thread(self._rows, stored, parameters)
        else:
            rows = self._rows(stored, parameters)
        return Result(f"SELECT {len(rows)}", columns=self.columns, rows=rows, row_count=len(rows))

    async def _locked_or_by_index(self, execution: Execution) -> Sequence[bytes | None]:
        async def lock(keys: Sequence[bytes]) -> list[bytes | None]:
            # SKIP LOCKED gives no value for rows that others have locked.
            return [value for _, value in await execution.lock(keys, self._wait or RowWait.WAIT)]

        if self._path is not None:
            find = partial(read_row_keys, self._target.rows, self._path, SPANS_MAX, execution)
            return await execution.txn.get(await find()) if self._wait is None else (await lock_found(find, lock, execution))[1]
        return await lock(await run_in_thread_if_heavy(self.keys, execution.parameters))

    def _rows(self, stored: Sequence[bytes | None], parameters: Sequence[Datum]) -> list[Row]:
        rows = [self._decode(value) for value in stored if value is not None]
        for holds in self._filters:
            rows = [row for row in rows if holds(row, parameters) is True]
        if self._positions is None:
            rows = [tuple([value(row, parameters) for value in self._values]) for row in rows]
        elif self._project is not None:
            rows = list(map(self._project, rows))
        return rows

    def explain(self) -> list[str]:
        """Describe it for EXPLAIN."""
        how = "Point Get" if self._wait is None else "Locking Point Get"
        by_index = "" if self._path is None else f" by index {self._path.index.name}"
        return [f"{how} on {self._access.table.name}{by_index}", *(["  with a filter at the gateway"] if self._filters else [])]


def _projection(positions: Sequence[int]) -> Callable[[Row], Row]:
    """Return a function that picks values of a row."""
    if len(positions) > 1:
        return itemgetter(*positions)
    return itemgetter(slice(positions[0], positions[0] + 1) if positions else slice(0))


def _picker(position: int) -> Compiled:
    return lambda row, parameters: row[position]


def plan_point_select(node: exp.Expr, binder: StatementBinder, wait: RowWait | None = None) -> PointSelectPlan | None:
    """Bind a SELECT that pins whole keys, and locks its rows if `wait` is given.

    None for every other query, also for a wrong one: the general binder then says what is wrong.
    """
    if not isinstance(node, exp.Select) or any(value and name not in _CLAUSES for name, value in node.args.items()):
        return None
    source = node.args.get("from_")
    where = node.args.get("where")
    if source is None or where is None or node.args.get("limit") or type(source.this) is not exp.Table:
        return None
    if any(value and name not in ("this", "db", "catalog", "alias") for name, value in source.this.args.items()):
        return None
    alias = source.this.args.get("alias")
    if isinstance(source.this.this, exp.Func) or (alias is not None and alias.args.get("columns")):
        return None
    if node.find(exp.Subquery, exp.Exists, exp.Window, exp.AggFunc) is not None:
        return None
    try:
        target = bind_target(binder, source.this)
        if not binder.access.may(target.table, Right.SELECT):
            return None  # the general binder checks the columns
        condition = binder.bind_condition(where.this, target.scope, "WHERE")
        if not binder.is_evaluable(condition):
            return None
        policy = binder.policy(target.table, target.stored_scope, SELECT, *([] if wait is None else [UPDATE]))
        if policy is not None:
            condition = conjunction(guarded(policy, conjuncts_of(condition))) or condition
        plan = PointSelectPlan(node, target, condition, binder, wait)
    except SqlError:
        return None
    return plan if plan.is_point else None
