"""Runs the sub-queries of policies (`dsdb.sql.bind.policy_values`).

    SELECT * FROM invoices WHERE id = 77            policy: customer_id IN (SELECT id FROM customers)
        the row has customer 540   ─▶   SELECT id FROM customers WHERE id = ANY ('{540}')

A statement that looks at few rows asks only for their values.  For others, a sub-query runs once and returns all its rows.

Invariants:
- In a read of the past, the sub-queries read the present.  So access that a deleted row gave ends at once, as after REVOKE.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, TypeVar, assert_never

from dsdb.sql.asked_items import AskedItems, NeededItemsError
from dsdb.sql.bind.policy_values import PolicyQuery, Value
from dsdb.sql.bind.scalars.binder import STATEMENT_VALUES
from dsdb.sql.errors import CardinalityViolationError, NumericOutOfRangeError
from dsdb.sql.execute.query.query_plan import QueryPlan
from dsdb.sql.execute.result import Result
from dsdb.sql.execute.services import Execution, Plan
from dsdb.sql.execute.statement_binder import StatementBinder
from dsdb.sql.memory_budget import HeldRows
from dsdb.sql.ports import Transaction
from dsdb.sql.table.table_rows import Row
from dsdb.storage.datum import Datum

ASKED_MAX = 8
"""How many values are asked for one by one.  Then the whole sub-query runs."""

T = TypeVar("T")


class PolicyQueriesPlan:
    """A statement on tables whose policies have sub-queries."""

    is_reading = True

    def __init__(self, plan: Plan, binder: StatementBinder) -> None:
        self._plan = plan
        self._binder = binder
        self.is_writing = plan.is_writing

    async def run(self, execution: Execution) -> Result:
        """Run the statement, and the sub-queries as far as it needs them."""
        if execution.session.inputs.stream is not None:
            # It can read its input only once.
            await run_policy_queries(self._binder, execution)
            return await self._plan.run(execution)
        queries = _AskedQueries(self._binder, execution)
        execution.find_items = queries.find
        await queries.begin()
        mark = execution.txn.savepoint(is_kept=False)

        async def attempt() -> Result:
            execution.txn.rollback_to(mark)
            execution.unchecked_keys = None
            return await self._plan.run(execution)

        return await queries.supplied(attempt)


class _AskedQueries:
    """The sub-queries of one run of a statement."""

    def __init__(self, binder: StatementBinder, execution: Execution) -> None:
        self._binder = binder
        self._execution = execution
        self._queries = binder.context.policy_values.queries
        self._asked: dict[int, AskedItems] = {}
        self._txn = _txn_of(execution)
        self._client_values = len(execution.parameters) - len(STATEMENT_VALUES)

    async def begin(self) -> None:
        """Run the sub-queries of which the statement needs the whole value.  Put all values into the parameters."""
        # The next runs may find other values, so they run on their own.
        self._execution.next_parameters = ()
        for number, query in enumerate(self._queries):
            value: Datum | AskedItems
            if query.among is None:
                value = await self.supplied(partial(_value, query, self._binder, self._execution.within(self._txn)))
            else:
                value = self._asked[number] = AskedItems(number)
            _put(value, self._execution, self._client_values)

    async def supplied(self, work: Callable[[], Awaitable[T]]) -> T:
        """Do something, again after each value that it needs was found."""
        while True:
            try:
                return await work()
            except NeededItemsError as error:
                needed = error
            await self.find(needed)

    async def find(self, needed: NeededItemsError) -> None:
        """Find out what is needed.  Raises SqlErrors, PortError."""
        asked, query = self._asked[needed.number], self._queries[needed.number]
        # A sub-query sees the values of those before it.
        given, begin = self._execution.parameters, self._client_values
        values = given[len(given) - len(STATEMENT_VALUES) - needed.number :]
        if needed.value is not None and len(asked.known) < ASKED_MAX:
            within = self._execution.within(self._txn).with_parameters((*given[:begin], (needed.value,), *values))
            try:
                asked.known[needed.value] = bool(await self.supplied(partial(_rows, query.among, self._binder, within)))
                return
            except NumericOutOfRangeError:
                pass  # the value does not fit the column
        within = self._execution.within(self._txn).with_parameters((*given[:begin], *values))
        rows = await self.supplied(partial(_rows, query.plan, self._binder, within))
        asked.set_all([value for (value,) in rows if value is not None])


async def run_policy_queries(binder: StatementBinder, execution: Execution) -> None:
    """Run the sub-queries as a whole, and put their values into the parameters."""
    client_values = len(execution.parameters) - len(STATEMENT_VALUES)
    # The next runs may find other values, so they run on their own.
    execution.next_parameters = ()
    txn = _txn_of(execution)
    for query in binder.context.policy_values.queries:
        _put(await _value(query, binder, execution.within(txn)), execution, client_values)


def _txn_of(execution: Execution) -> Transaction:
    """Return the transaction in which the sub-queries of a statement read."""
    return execution.services.begin() if execution.session.reads_past else execution.txn


def _put(value: Any, execution: Execution, client_values: int) -> None:
    """Add a value to the parameters: after those of the client, and before those of earlier sub-queries."""
    given = execution.parameters
    execution.parameters = (*given[:client_values], value, *given[client_values:])


async def _rows(plan: QueryPlan, binder: StatementBinder, execution: Execution) -> Sequence[Row]:
    rows: HeldRows[Row] = HeldRows("the rows of a policy's sub-query need")
    async for part in plan.parts(execution):
        rows.take(part)
    return rows


async def _value(query: PolicyQuery, binder: StatementBinder, execution: Execution) -> Datum:
    rows = await _rows(query.plan, binder, execution)
    match query.value:
        case Value.EXISTS:
            return bool(rows)
        case Value.ROWS:
            return tuple([value for (value,) in rows])
        case Value.ONE:
            if len(rows) > 1:
                raise CardinalityViolationError("more than one row returned by a subquery used as an expression")
            return rows[0][0] if rows else None
        case _:
            assert_never(query.value)
