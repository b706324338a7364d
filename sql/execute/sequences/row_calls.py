"""Sequence functions that run once for each row: the rows are found first, and the calls follow in their order.

    SELECT nextval('s'), name FROM t            SELECT NULL, name FROM t             ▸ put a value into each row
    SELECT setval('s', max(id)) FROM t          SELECT max(id), true FROM t          ▸ set the sequence for each row
    UPDATE t SET n = nextval('s')               find the rows                        ▸ put a value into each row

Not here: calls that run once for a statement (`calls`).
"""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec
import pyarrow as pa
from sqlglot import exp

from dsdb.sql.catalog.descriptors import SequenceDescriptor
from dsdb.sql.catalog.rights import Access
from dsdb.sql.catalog.roles import Right
from dsdb.sql.errors import FeatureNotSupportedError, UndefinedFunctionError
from dsdb.sql.execute.query.select import batches_of
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.roles.policy_queries import run_policy_queries
from dsdb.sql.execute.services import Execution
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.parse.parser import position_of
from dsdb.sql.plurals import counted


def wrong_arguments(call: exp.Anonymous) -> UndefinedFunctionError:
    """Return the error for a wrong number of arguments."""
    arguments = counted(len(call.expressions), "argument")
    return UndefinedFunctionError(f"function {call.name} does not take {arguments}", position=position_of(call))


async def take_values(sequence: SequenceDescriptor, count: int, execution: Execution) -> list[int]:
    """Take the next values of a sequence for a statement, which currval and lastval know afterwards."""
    values = await execution.next_values(sequence, count)
    execution.session.sequence_values[sequence.sequence_id] = values[-1]
    execution.session.last_sequence = sequence.sequence_id
    return values


class NumberedColumn:
    """A column whose values a statement takes from a sequence."""

    def __init__(self, position: int, sequence: SequenceDescriptor, convert: Callable[[Any], Any]) -> None:
        self.position = position
        self.sequence = sequence
        self._convert = convert

    async def fill(self, rows: Sequence[list[Any]], execution: Execution) -> None:
        """Set the column of each row to the next value."""
        if rows:
            for row, value in zip(rows, await take_values(self.sequence, len(rows), execution)):
                row[self.position] = self._convert(value)


class _Call(msgspec.Struct, frozen=True, kw_only=True):
    """A call in a SELECT list.  index: of its column, negative if it counts from the end; is_setting: it is setval."""

    index: int
    sequence: SequenceDescriptor
    is_setting: bool


class RowCalls:
    """The sequence functions in the SELECT list of a query, each of which is a whole item."""

    def __init__(self, query: exp.Select, binder: StatementBinder) -> None:
        """Take the calls out of the query.  Raises FeatureNotSupportedError, UndefinedTableError."""
        self._calls: list[_Call] = []
        items, flags = query.expressions, list[exp.Expr]()
        stars = [index for index, item in enumerate(items) if item.is_star]
        found = [(index, call) for index, item in enumerate(items) if (call := row_call(item)) is not None]
        settings = sum(call.name == "setval" for _, call in found)
        for index, call in found:
            if query.args.get("distinct") or (any(star < index for star in stars) and any(star > index for star in stars)):
                raise FeatureNotSupportedError(f"{call.name}() with DISTINCT or between stars is not supported", position=position_of(call))
            is_setting = call.name == "setval"
            if len(call.expressions) not in ((2, 3) if is_setting else (1,)):
                raise wrong_arguments(call)
            place = index - len(items) - settings if any(star < index for star in stars) else index
            sequence = binder.sequence_of(call.expressions[0])
            binder.access.check(sequence, Right.UPDATE if is_setting else Right.USAGE | Right.UPDATE)
            self._calls.append(_Call(index=place, sequence=sequence, is_setting=is_setting))
            value = call.expressions[1].copy() if is_setting else exp.Null()
            if is_setting:
                flags.append(call.expressions[2].copy() if len(call.expressions) == 3 else exp.true())
            name = items[index].alias or call.name
            items[index].replace(exp.alias_(exp.cast(value, exp.DType.BIGINT), name, quoted=True))
        for flag in flags:
            query.append("expressions", flag)
        self._flags = len(flags)

    async def apply(self, found: pa.Table, execution: Execution) -> pa.Table:
        """Make the calls for all rows of the query's result, and return it with their values."""
        flags = found.columns[found.num_columns - self._flags :]
        for call in self._calls:
            at = call.index % found.num_columns
            if call.is_setting:
                for value, is_called in zip(found.column(at).to_pylist(), flags.pop(0).to_pylist()):
                    await set_value(call.sequence, value, execution, is_called=is_called)
            elif found.num_rows:
                values = await take_values(call.sequence, found.num_rows, execution)
                found = found.set_column(at, found.schema.field(at), pa.array(values, found.schema.field(at).type))
        return found.select(range(found.num_columns - self._flags))


async def set_value(sequence: SequenceDescriptor, value: int | None, execution: Execution, *, is_called: bool | None) -> None:
    """Run setval, which does nothing if an argument is NULL."""
    if value is None or is_called is None:
        return
    Access(execution.catalog, execution.session.current_user).check(sequence, Right.UPDATE)
    await execution.set_sequence(sequence, value, is_called=is_called)
    if is_called:
        execution.session.sequence_values[sequence.sequence_id] = value


def row_call(item: exp.Expr) -> exp.Anonymous | None:
    """Return the call of nextval or setval that a SELECT item or a value of SET consists of."""
    node = item.unalias()
    while isinstance(node, exp.Paren):
        node = node.this
    return node if isinstance(node, exp.Anonymous) and node.name in ("nextval", "setval") else None


async def select_with_calls(query: exp.Select, binder: StatementBinder, execution: Execution) -> Result:
    """Run a query, then the sequence functions of its SELECT list for each of its rows."""
    query = query.copy()
    calls = RowCalls(query, binder)
    with binder.context.policy_values.gathered():
        plan = binder.plan_query(query)
    await run_policy_queries(binder, execution)
    found = await calls.apply(await plan.table(execution), execution)
    return Result("SELECT", columns=plan.columns[: found.num_columns], batches=batches_of(found), row_count=found.num_rows)
