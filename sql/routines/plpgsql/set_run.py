"""The state of a batch of calls in a body, and the set forms of its statements (`dsdb.sql.routines.batches`).

A variable has a value for each call, and a statement runs for the *active* calls:

    IF NEW.price > 9 THEN        active: 0 1 2 3 4
        RETURN NULL;                       1   3        these wait for the end of the body
    END IF;
    NEW.changed := now();                0   2   4

An error ends the trial, unless all calls of a block share it, and a handler takes it (`CommonError`).
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from typing import TypeAlias

import numpy as np
import numpy.typing as npt

from dsdb.sql.bind.statements.nested import assignment_to
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators.call_values import CallValues, Places
from dsdb.sql.routines.batches.batch import Batch
from dsdb.sql.routines.batches.statements import Calls, SetStatement, set_statement
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, Activation, Jump
from dsdb.sql.routines.plpgsql.queries import DynamicQuery, Expression, Query, dynamic_statements, row_type_of_result
from dsdb.sql.routines.plpgsql.scopes import Reference, Variable
from dsdb.sql.routines.plpgsql.variables import place_of
from dsdb.sql.session.state.attempt import OutOfStepError
from dsdb.sql.session.state.result import Result
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import BOOL, TEXT, SqlType

NO_CALLS: Places = np.zeros(0, np.intp)
UNKNOWN_COUNT = -1


class SetRun(Activation):
    """A batch of calls.  Its `values` are `CallValues`.  Its methods raise OutOfStepError and SqlErrors."""

    def __init__(self, frame: Frame, name: str, types: list[SqlType], batch: Batch, order: Places) -> None:
        super().__init__(frame, name, types, [CallValues.same(type_, None, len(order)) for type_ in types])
        self.values[FOUND_SLOT] = CallValues.same(BOOL, False, len(order))
        self.batch, self._order = batch, order
        self.active: Places = np.arange(len(order))
        self.jumped = defaultdict[Jump, list[Places]](list)
        """The calls that wait for the end of a block, a loop or a turn."""
        self.returned: list[tuple[Places, Sequence[CallValues]]] = []
        self.row_counts = np.zeros(len(order), np.int64)
        """ROW_COUNT of each call; UNKNOWN_COUNT after a write that is not made yet."""
        self._known: dict[int, Places] = {}
        """For a variable that not all calls may read, by its slot: those that may."""
        self._counted = defaultdict[int, int](int)
        """The bytes that count for each variable, by its slot."""

    @property
    def calls(self) -> Calls:
        """The active calls."""
        return Calls(self.frame, self.batch, self._order[self.active])

    async def run_body(self, body: "SetForm") -> None:
        """Run all statements.  A catchable error becomes an OutOfStepError, which names its place."""
        try:
            await body(self)
        except (OutOfStepError, SqlError) as error:
            if isinstance(error, SqlError) and not is_catchable(error):
                raise
            raise OutOfStepError(self.obstacle(error)) from None

    def obstacle(self, error: OutOfStepError | SqlError) -> str:
        """Describe an error of the present statement."""
        what = f"raises an error for some calls: {error.sqlstate}" if isinstance(error, SqlError) else str(error)
        return f"{self.name}{self.place} {what or 'does more than to read'}"

    async def branch(self, holds: CallValues, chosen: "SetForm", otherwise: "SetForm") -> None:
        """Run some statements for the active calls whose condition is true, and others for the rest."""
        truths, calls, done = holds.truths(), self.active, list[Places]()
        for step, own in ((chosen, truths), (otherwise, ~truths)):
            self.active = calls[own]
            if len(self.active):
                await step(self)
            done.append(self.active)
        self.rejoin(done[:1])

    def jump(self, jump: Jump) -> None:
        """Let the active calls wait for the end of a block."""
        self.jumped[jump].append(self.active)
        self.active = NO_CALLS

    def jump_if(self, truths: npt.NDArray[np.bool_], jump: Jump) -> None:
        """Do the same for some of them."""
        self.jumped[jump].append(self.active[truths])
        self.active = self.active[~truths]

    def rejoin(self, waiting: Sequence[Places]) -> None:
        """Make some calls active again."""
        self.active = np.sort(np.concatenate([self.active, *waiting]))

    # ---- Variables ----

    def declare(self, variable: Variable) -> None:
        """Make a variable NULL."""
        self.types[variable.slot], self.values[variable.slot] = variable.type, CallValues.same(variable.type, None, len(self._order))

    def forget(self, slot: int) -> None:
        """Note that the active calls cannot know the value of a variable."""
        self._known[slot] = np.setdiff1d(self._known.get(slot, np.arange(len(self._order))), self.active, assume_unique=True)

    def _whole(self, variable: Variable) -> CallValues:
        if variable.slot in self._known and not np.isin(self.active, self._known[variable.slot]).all():
            raise OutOfStepError(f'reads "{variable.name}", which is not known for all calls')
        values: CallValues = self.values[variable.slot]
        return values

    def read(self, reference: Reference) -> CallValues:
        """Return the values of a variable, or of one of its fields."""
        values, (_, at) = self._whole(reference.variable), place_of(self.types[reference.variable.slot], reference)
        return (values if at is None else values.fields_or_nulls()[at]).part(self.active)

    def store(self, slot: int, values: CallValues) -> None:
        """Set a variable.  If it gets another type, the other calls can no longer read it."""
        self._count_memory(slot, values)
        if values.type != self.types[slot]:
            self.types[slot], self.values[slot] = values.type, CallValues.same(values.type, None, len(self._order))
            self._known[slot] = NO_CALLS
        if slot in self._known:
            self._known[slot] = np.union1d(self._known[slot], self.active)
        self.values[slot] = self.values[slot].replaced(self.active, values)

    def _count_memory(self, slot: int, values: CallValues) -> None:
        """Count the new values of a variable.  If all calls get them, the earlier ones no longer count."""
        size, earlier = values.size_bytes(), self._counted.pop(slot, 0) if values.count == len(self._order) else 0
        self._counted[slot] += size
        self.batch.count_bytes(size - earlier)

    async def assign(self, reference: Reference, values: CallValues) -> None:
        """Convert values, and store them in a variable or one of its fields."""
        variable, row_type = reference.variable, self.types[reference.variable.slot]
        if variable.is_not_null or (reference.fields and row_type.domain):
            raise OutOfStepError(f'checks the constraint of "{variable.name}"')
        if not reference.fields:
            if variable.is_flexible and variable.is_row and values.type.fields is None:
                raise OutOfStepError(f'assigns no plain row to "{variable.name}"')
            self.store(variable.slot, values if variable.is_flexible else await self.converted(values, variable.type))
            return
        old, (type_, at) = self._whole(variable), place_of(row_type, reference)
        assert at is not None, "no target ends with a star"
        values = await self.converted(values, type_)
        if (fields := old.fields()) is None:
            fields = old.part(self.active).fields_or_nulls()
            self.store(variable.slot, CallValues.of_fields(row_type, [*fields[:at], values, *fields[at + 1 :]], values.count))
            return
        self.batch.count_memory([values])
        fields = [*fields[:at], fields[at].replaced(self.active, values), *fields[at + 1 :]]
        self.values[variable.slot] = CallValues.of_fields(row_type, fields, old.count)

    async def assign_rows(self, targets: Sequence[Reference], rows: CallValues) -> None:
        """Store rows in one variable that is a row, or their fields in a list of others."""
        is_whole = targets[0].variable.is_row and not targets[0].fields
        columns = [rows] if is_whole else rows.fields_or_nulls()
        if len(columns) != len(targets):
            raise OutOfStepError("finds another number of columns than it needs")
        for target, values in zip(targets, columns):
            await self.assign(target, values)

    async def converted(self, values: CallValues, target: SqlType) -> CallValues:
        """Convert values for an assignment."""
        if values.type == target:
            return values
        if values.is_null and target.domain is None:
            return CallValues.same(target, None, values.count)
        if not values.type.is_row and not target.is_row:
            cast = await set_statement(self.calls, assignment_to(target), [values])
            return (await cast.value()).as_type(target)
        fields, types = values.fields(), () if target.fields is None else target.fields.types
        if fields is None or target.domain is not None or len(fields) != len(types):
            raise OutOfStepError(f"converts {values.type} to {target}")
        return CallValues.of_fields(target, [await self.converted(*each) for each in zip(fields, types)], values.count)

    # ---- SQL ----

    async def statement(self, query: Query | DynamicQuery) -> SetStatement:
        """Plan a piece of SQL with the values of the active calls.  It is the context of notices until the caller resets `sql`."""
        if isinstance(query, DynamicQuery):
            return await self._dynamic_statement(query)
        statement, self.sql = await query.statement(self), query.line
        return await set_statement(self.calls, statement, list(map(self.read, query.references)))

    async def _dynamic_statement(self, query: DynamicQuery) -> SetStatement:
        [text, *others] = set((await self.converted(await self.value(query.text), TEXT)).items())
        if others or text is None:
            raise OutOfStepError("has different texts")
        given = {f"${number}": await self.value(each) for number, each in enumerate(query.values, start=1)}
        statements = await dynamic_statements(text, self.frame.execution.session.settings.string_rules, is_cursor=False)
        names = [name for statement in statements for name, *_ in statement.variables]
        if len(statements) != 1 or not given.keys() >= set(names):
            raise OutOfStepError("is not one statement with its parameters")
        self.sql = f'SQL statement "{text}"'
        return await set_statement(self.calls, statements[0], [given[name] for name in names])

    async def rows(self, query: Query | DynamicQuery, wanted: int) -> tuple[SqlType, list[Sequence[Row]]]:
        """Run a query.  Return the type of its rows, and those of each call: all, or at least as many as are wanted."""
        if not (planned := await self.statement(query)).has_rows:
            raise OutOfStepError("needs rows from a write without RETURNING")
        found, self.sql = await planned.rows(wanted), None
        return row_type_of_result(Result("", planned.columns)), found

    async def condition(self, expression: Expression) -> CallValues:
        """Evaluate an expression as a boolean."""
        return await self.converted(await self.value(expression), BOOL)

    async def value(self, expression: Expression) -> CallValues:
        """Evaluate an expression."""
        if expression.variable is not None:
            return self.read(expression.variable)
        if expression.constant is not None:
            return CallValues.same(expression.constant[0], expression.constant[1], len(self.active))
        statement = await self.statement(expression)
        if len(statement.columns) != 1:
            raise OutOfStepError("has an expression with several columns")
        type_ = statement.columns[0].exposed_type.base
        if statement.is_expression:
            values = (await statement.value()).as_type(type_)
        elif max(map(len, found := await statement.rows(2))) > 1:
            raise OutOfStepError("has an expression with several rows")
        else:
            values = CallValues.of_items(type_, [rows[0][0] if rows else None for rows in found])
        self.sql = None
        return values


SetForm: TypeAlias = Callable[[SetRun], Awaitable[object]]
"""Runs a statement for the active calls, of which there is at least one."""


async def do_nothing(run: SetRun) -> None:
    """Stand for an empty branch."""


async def no_set_form(run: SetRun) -> None:
    """Stand for a statement that needs one call after another."""
    raise OutOfStepError("has no form for sets")
