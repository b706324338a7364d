"""The frame of one call of a routine: the interface through which a body in any language reaches the database.

Invariants:
- A function that is not VOLATILE only reads, and sees the rows as the calling statement does.
- No handler of a routine catches a conflict or a cancellation: the statement or its transaction is repeated, or fails.

Not here: running statements, which the subclasses in `dsdb.sql.statements.nested` do.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, ClassVar

import msgspec

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.statements.nested import CachedScalar, NestedStatement, assignment_to
from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import FeatureNotSupportedError, InvalidTransactionTerminationError, SqlError
from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.parse.session.transactions import TransactionStatement, Verb
from dsdb.sql.resources.worker_thread import BYTES_MAX, ITEMS_MAX, has_long_items
from dsdb.sql.routines.catalog_release import leave_catalog
from dsdb.sql.routines.subtransactions import subtransaction
from dsdb.sql.session.context.epochs import begin_epoch
from dsdb.sql.session.context.execution import Execution, Plan, TxnBlockNeededError
from dsdb.sql.session.state.attempt import PAUSE_COST, Nesting
from dsdb.sql.session.state.client_inputs import NO_INPUTS, StatementInputs
from dsdb.sql.session.state.cursors import Cursor, OpenCursors
from dsdb.sql.session.state.result import Notice, Parameter, Result
from dsdb.sql.session.state.session_state import statement_values
from dsdb.sql.session.state.trigger_queue import TriggerEvent
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import SqlType
from dsdb.storage.arrays import ShapedArray
from dsdb.storage.datum import Datum, Kind

NOTICES_MAX = 100_000
"""Notices of one statement.  They wait in memory until it ends; further ones are dropped."""
NOTICE_CHARS_MAX = 32 << 20
"""Characters of these notices."""
STEP_WORK = 5
"""The least work of a statement that is not inlined, as `Pace` counts it."""
TURNS_WITH_CATALOG_MAX = 10_000
"""After this many turns of loops a statement releases the catalogue, so that it delays no schema change."""
INLINE_ITEMS_MAX = 20_000
"""Items of the arrays of an expression that is evaluated on the event loop.  Printing them takes some 10 ms."""
ITEMS_PER_WORK = 20
SHORT_VALUES_MAX = 8

_TOO_MANY_NOTICES = Notice("the statement has sent too many notices, so further ones are dropped", "01000", "WARNING")


class Frame(msgspec.Struct, eq=False):
    """One call of a routine.  execution: of the calling statement; inputs: tables that its statements can read by their names."""

    execution: Execution
    nesting: Nesting
    call: RoutineCall
    trigger: TriggerEvent | None = None
    inputs: StatementInputs = NO_INPUTS
    short_values: dict[int, object] = {}
    """Cache of `has_short_items`, by the ids of the values."""
    work_max: ClassVar[int] = PAUSE_COST
    """The work that a loop may do before it calls `pause`."""

    @property
    def is_volatile(self) -> bool:
        """Whether its statements may write, and see the writes of the calling statement."""
        return self.call.routine.volatility == "v"

    @property
    def store_rows(self) -> Callable[[], Awaitable[None]] | None:
        """Stores the rows that the calling statement has gathered, if it is in the middle of a write."""
        return (self.trigger and self.trigger.store_rows) or self.execution.store_rows

    async def run(self, statement: NestedStatement, parameters: Sequence[Parameter], wanted: int = ALL, *, stops: bool = False) -> Result:
        """Run a statement.  If it has rows, the result has `rows`: all, or at least as many as are wanted.  Raises SqlErrors.

        stops: a query ends after the wanted rows, and has no effects for others.
        """
        raise NotImplementedError

    async def plan(self, statement: NestedStatement, parameters: Sequence[Parameter]) -> Plan | None:
        """Return the plan of a query or a write for the types of some parameters; None for other statements.  Raises SqlErrors."""
        raise NotImplementedError

    async def first_rows(self, statement: NestedStatement, runs: Sequence[Sequence[Parameter]], wanted: int) -> list[Sequence[Row] | None]:
        """Run a query for several lists of parameters as one statement, in a batch of calls.  Raises SqlErrors, OutOfStepError.

        Return the rows of each run, at least as many as are wanted; None if it must run on its own.
        """
        raise NotImplementedError

    async def run_many(self, statement: NestedStatement, types: Sequence[SqlType], runs: Sequence[Row]) -> None:
        """Run a write for several lists of values, as executemany does.  Raises SqlErrors."""
        raise NotImplementedError

    async def within_statement(
        self, work: Callable[[Execution], Awaitable[None]], statement: NestedStatement | None = None, parameters: Sequence[Parameter] = ()
    ) -> None:
        """Do some work in place of a statement's plan, or as a statement of its own.  Raises SqlErrors."""
        raise NotImplementedError

    def parts(self, statement: NestedStatement, parameters: Sequence[Parameter], *, is_loop: bool = False) -> AsyncGenerator[Result]:
        """Run a statement, and yield its result with a part of the rows at a time; at least once.  Close the generator.

        Many rows wait in Arrow form, in a file if need be.  The caller may run statements, and commit, between two parts.
        is_loop: the caller may stop early, so the effects of a query wait until their rows are wanted.
        """
        raise NotImplementedError

    async def cursor(self, statement: NestedStatement, parameters: Sequence[Parameter], is_scrollable: bool | None) -> Cursor:
        """Begin a statement, and return a cursor over its rows, for the session's cursors.  Raises SqlErrors."""
        raise NotImplementedError

    def context(self) -> object:
        """Return a value that is equal in all frames of the node in which names and expressions mean the same.  Raises SqlErrors."""
        execution = self.execution
        session, catalog = execution.session, execution.root.catalog
        return (session.epoch if session.epoch.catalog is catalog else begin_epoch(session, None, catalog, execution.services)).stamp

    def statement_values(self) -> tuple[Datum, ...]:
        """Return the values that end the parameters of its statements."""
        return statement_values(self.execution.session)

    def scalar(self, statement: NestedStatement, parameters: Sequence[Parameter]) -> CachedScalar:
        """Return the plan of `SELECT expression` for the types of some parameters.  Raises SqlErrors."""
        raise NotImplementedError

    def evaluate_nowait(self, statement: NestedStatement, parameters: Sequence[Parameter]) -> tuple[SqlType, Datum] | None:
        """Return the type and the value of `SELECT expression`; None if it takes `run`: for a table, a call, or a large value."""
        try:
            known = self.scalar(statement, parameters)
            if known.compute is None or not self.are_light(parameters, known.type):
                return None
            return known.type, known.compute((), known.values(parameters, self.statement_values()))
        except SqlError as error:
            error.position = None
            raise

    def are_light(self, parameters: Sequence[Parameter], result: SqlType) -> bool:
        """Tell whether the event loop may evaluate an expression, and count its work.  A thread would slow loops over arrays."""
        items = 0
        for each in parameters:
            if isinstance(value := each.value, str | bytes):
                if len(value) > BYTES_MAX:
                    return False
            elif isinstance(value, tuple | ShapedArray):
                items += len(value)
                # An expression that adds to a long array only moves the items, and looking at them would take far longer.
                is_looked_at = may_have_long_items(each.type) and (len(value) <= ITEMS_MAX or each.type != result)
                if items > INLINE_ITEMS_MAX or (is_looked_at and not self.has_short_items(value)):
                    return False
        self.execution.attempt.work += items // ITEMS_PER_WORK
        return True

    def has_short_items(self, value: Any) -> bool:
        """Tell whether the values within an array or a row, which may be NULL, are short.  A loop looks at the same one only once."""
        known = self.short_values
        if value and id(value) not in known:
            if has_long_items(value):
                return False
            if len(known) >= SHORT_VALUES_MAX:
                known.clear()
            known[id(value)] = value
        return True

    async def convert(self, value: Datum, source: SqlType, target: SqlType) -> Datum:
        """Convert a value by an assignment cast, or else through its text, and check the constraints of a domain.  Raises SqlErrors."""
        if source == target or (value is None and target.domain is None):
            return value
        statement, parameters = assignment_to(target), (Parameter(source, value),)
        if (found := self.evaluate_nowait(statement, parameters)) is not None:
            return found[1]
        return rows[0][0] if (rows := (await self.run(statement, parameters, 1)).rows) else None

    def use_cursors(self) -> OpenCursors:
        """Return the session's cursors.  A replay could not move them again, so the transaction gets none.  Raises TxnBlockNeededError."""
        session = self.execution.session
        self.nesting.check_alone()
        if session.transaction is not None:
            session.transaction.journal.close()
        elif not session.reads_past:
            raise TxnBlockNeededError
        else:
            hint = "Use BEGIN AS OF SYSTEM TIME."
            raise FeatureNotSupportedError("a function cannot use cursors in a statement AS OF SYSTEM TIME", hint=hint)
        return session.cursors

    def binder(self) -> StatementBinder:
        """Return a binder for names in the present catalogue."""
        return StatementBinder(self.execution.root.catalog, self.execution.session, self.execution.services.compile_call)

    def subtransaction(self) -> AbstractAsyncContextManager[None]:
        """Undo all that the statements within have done if a SqlError ends it.  Any exception goes on."""
        self.nesting.check_alone()
        return subtransaction(self.execution, self.nesting, self.store_rows)

    async def end_transaction(self, *, commit: bool, chain: bool = False) -> None:
        """Commit or roll back, and begin the next transaction.  Raises InvalidTransactionTerminationError, and the errors of COMMIT."""
        nesting = self.nesting
        if nesting.control is None or nesting.atomic:
            raise InvalidTransactionTerminationError("invalid transaction termination")
        if nesting.subtransactions:
            raise InvalidTransactionTerminationError(f"cannot {'commit' if commit else 'roll back'} while a subtransaction is active")
        nesting.steps += 1
        await nesting.control(commit, chain)
        for execution in self.execution.outwards():
            execution.take_transaction_of(self.execution.root)

    async def set_transaction(self, statement: TransactionStatement) -> bool:
        """Run SET TRANSACTION if the transaction has just begun, by beginning it again with these modes.  Tell whether it has."""
        transaction, nesting = self.execution.session.transaction, self.nesting
        is_of_modes = statement.verb is Verb.SET_TRANSACTION and statement.as_of is None and statement.snapshot is None
        if transaction is None or not is_of_modes or not nesting.has_just_begun or nesting.atomic or nesting.subtransactions:
            return False
        transaction.level = statement.level or transaction.level
        transaction.read_only = transaction.read_only if statement.read_only is None else statement.read_only
        await self.end_transaction(commit=False, chain=True)
        return True

    def notice(self, notice: Notice) -> None:
        """Send a notice to the client when the outermost statement ends, unless client_min_messages hides it."""
        notices, nesting = self.execution.attempt.notices, self.nesting
        if (notices and notices[-1] is _TOO_MANY_NOTICES) or not self.execution.session.shows(notice.severity):
            return
        nesting.check_alone()
        nesting.notice_chars += sum([len(text or "") for text in (notice.message, notice.detail, notice.hint, notice.context)])
        notices.append(notice if len(notices) < NOTICES_MAX and nesting.notice_chars <= NOTICE_CHARS_MAX else _TOO_MANY_NOTICES)

    async def pause(self, turns: int = 1) -> None:
        """Count turns of a loop, and let other tasks run now and then.  *Cancellation*: this is where a loop ends."""
        nesting, pace = self.nesting, self.execution.attempt
        pace.work += STEP_WORK
        nesting.turns += turns
        nesting.steps_max -= turns
        if pace.work >= PAUSE_COST:
            await pace.pause()
        if nesting.turns >= TURNS_WITH_CATALOG_MAX and not nesting.has_left_catalog:
            await leave_catalog(self.execution.root, nesting)


def may_have_long_items(type_: SqlType) -> bool:
    """Tell whether a type is a row, or an array of values that can be large."""
    return type_.kind is Kind.ROW or (type_.element is not None and type_.element.kind in (Kind.TEXT, Kind.BYTES, Kind.ROW))


def no_query(result: Result) -> SqlError:
    """Return the error for a statement that has no rows for a cursor or a loop."""
    return condition_error("invalid_cursor_definition", f"cannot open {result.tag.rstrip(' 0123456789') or 'empty'} query as cursor")
