"""Compiles lists of statements, blocks with their handlers, IF and CASE.

Invariants:
- A handler runs after the block's writes are undone.  Variables keep their values.
- No handler catches a cancellation, a conflict, or the failure of a node: the statement or its transaction cannot go on after these.
"""

from collections.abc import Sequence
from functools import reduce
from typing import assert_never

from dsdb.sql.condition_names import codes_of, condition_error
from dsdb.sql.errors import SqlError, is_catchable
from dsdb.sql.execute.operators.call_values import CallValues
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.routines.batches.statements import CommonError
from dsdb.sql.routines.plpgsql import commands, cursors, loops, messages, returns
from dsdb.sql.routines.plpgsql.activation import Activation, CompiledStatement, Jump
from dsdb.sql.routines.plpgsql.assignments import assigning, compile_assignment
from dsdb.sql.routines.plpgsql.code import PIECE_SIZE_MAX, Piece, PieceWriter, Step, apart, at_place, awaiting, in_order, joined, jumping
from dsdb.sql.routines.plpgsql.declarations import compile_declarations
from dsdb.sql.routines.plpgsql.queries import Expression
from dsdb.sql.routines.plpgsql.scopes import Level, Scope
from dsdb.sql.routines.plpgsql.set_run import SetRun
from dsdb.sql.session.context.port_failures import finish_error
from dsdb.sql.types.sql_type import BOOL, TEXT, UNKNOWN

_NOT_OTHERS = (*codes_of("query_canceled"), *codes_of("assert_failure"))
_STEPS_PER_PAUSE = 10
_PAUSE = Step(lambda writer: writer.source.line("await run.frame.pause()"), 0, lambda run: run.frame.pause())
_SUBJECT = "__case_subject__"
_LOOP_TITLES = {
    syntax.OverIntegers: "FOR with integer loop variable",
    syntax.OverCursor: "FOR over cursor",
    syntax.OverArray: "FOREACH over array",
}


def compile_statements(statements: tuple[syntax.Statement, ...], scope: Scope) -> Step:
    """Compile statements that run one after the other."""
    steps = []
    for statement in statements:
        scope.unit.line = statement.line
        title, step = _compile(statement, scope)
        steps.append(at_place(f" line {statement.line} at {title}", step if isinstance(step, Step) else awaiting(step)))
    return _pausing(steps)


def _pausing(steps: Sequence[Step]) -> Step:
    """Return the step that runs others.  In a long list, some first let other tasks run."""
    return in_order([step if number % _STEPS_PER_PAUSE else joined([_PAUSE, step]) for number, step in enumerate(steps, start=1)])


def _compile(statement: syntax.Statement, scope: Scope) -> tuple[str, Step | CompiledStatement]:
    """Compile a statement.  Also return its name for the contexts of errors."""
    match statement:
        case syntax.Block():
            return "statement block", compile_block(statement, scope)
        case syntax.Assignment():
            return "assignment", compile_assignment(statement, scope)
        case syntax.Choice():
            return "CASE" if statement.is_case else "IF", _compile_choice(statement, scope)
        case syntax.Loop():
            return _title_of_loop(statement.head), loops.compile_loop(statement, scope, compile_statements)
        case syntax.Exit():
            return "CONTINUE" if statement.is_continue else "EXIT", loops.compile_exit(statement, scope)
        case syntax.Return():
            return "RETURN NEXT" if statement.is_next else "RETURN", returns.compile_return(statement, scope)
        case syntax.ReturnQuery():
            return "RETURN QUERY", returns.compile_return_query(statement, scope)
        case syntax.Raise():
            return "RAISE", messages.compile_raise(statement, scope)
        case syntax.Assert():
            return "ASSERT", messages.compile_assert(statement, scope)
        case syntax.Diagnostics():
            return "GET STACKED DIAGNOSTICS" if statement.is_stacked else "GET DIAGNOSTICS", messages.compile_diagnostics(statement, scope)
        case syntax.Command():
            return "SQL statement" if isinstance(statement.query, syntax.Sql) else "EXECUTE", commands.compile_command(statement, scope)
        case syntax.Perform():
            return "PERFORM", commands.compile_perform(statement, scope)
        case syntax.Call():
            return "CALL", commands.compile_call(statement, scope)
        case syntax.EndTransaction():
            commit, chain = statement.is_commit, statement.is_chained
            return "COMMIT" if commit else "ROLLBACK", lambda run: run.frame.end_transaction(commit=commit, chain=chain)
        case syntax.Open():
            return "OPEN", cursors.compile_open(statement, scope)
        case syntax.Fetch():
            return "FETCH" if statement.targets else "MOVE", cursors.compile_fetch(statement, scope)
        case syntax.Close():
            return "CLOSE", cursors.compile_close(statement, scope)
        case _:
            assert_never(statement)


def _title_of_loop(head: syntax.LoopHead) -> str:
    if isinstance(head, syntax.While):
        return "LOOP" if head.condition is None else "WHILE"
    if isinstance(head, syntax.OverRows):
        return "FOR over SELECT rows" if isinstance(head.query, syntax.Sql) else "FOR over EXECUTE statement"
    return _LOOP_TITLES[type(head)]


def compile_block(block: syntax.Block, scope: Scope) -> Step:
    """Compile a block."""
    level = Level(block.label)
    initializers, inner = compile_declarations(block.declarations, scope.entering(level))
    body = compile_statements(block.body, inner)
    whole = in_order([_pausing(initializers), _with_handlers(body, block.handlers, inner) if block.handlers else body])
    return whole._replace(size=whole.size + 1) if block.label is None else apart(whole, level.exit)


def _matches(codes: Sequence[str], sqlstate: str) -> bool:
    is_other = syntax.OTHERS in codes and sqlstate not in _NOT_OTHERS
    return is_other or sqlstate in codes or f"{sqlstate[:2]}000" in codes


def _with_handlers(guarded: Step, handlers: Sequence[syntax.Handler], scope: Scope) -> Step:
    body = Piece(guarded)
    state, message = [scope.unit.variable(name, TEXT, is_constant=True) for name in ("sqlstate", "sqlerrm")]
    scope = scope.with_name(state.name, state).with_name(message.name, message)
    compiled = [(handler.codes, Piece(compile_statements(handler.body, scope))) for handler in handlers]

    async def run_guarded(run: Activation) -> Jump | None:
        try:
            async with run.frame.subtransaction():
                return await body.run(run)
        except SqlError as error:
            handle = next((step for codes, step in compiled if _matches(codes, error.sqlstate)), None)
            if handle is None or not is_catchable(error):
                raise
            run.describe(error)
            # The handler may show the error, so it must lack the values that the user may not read.
            finish_error(error, run.frame.execution.catalog, run.frame.execution.access)
            outer_error, run.error = run.error, error.with_traceback(None)
            run.values[state.slot], run.values[message.slot] = error.sqlstate, error.message
        try:
            return await handle.run(run)
        finally:
            run.error = outer_error

    async def for_set(run: SetRun) -> None:
        count, effects = len(run.active), run.batch.effects
        try:
            await guarded.for_set(run)
        except CommonError as common:
            # Only an error of all the block's calls can be handled, and only before they have anything to undo.
            handle = next((step for codes, step in compiled if _matches(codes, common.error.sqlstate)), None)
            if handle is None or (len(run.active), run.batch.effects) != (count, effects):
                raise
            finish_error(error := common.error, run.frame.execution.catalog, run.frame.execution.access)
            run.sql = None
            run.store(state.slot, CallValues.same(TEXT, error.sqlstate, count))
            run.store(message.slot, CallValues.same(TEXT, error.message, count))
            await handle.step.for_set(run)

    return Step(lambda writer: writer.call_piece(run_guarded, None), 1, for_set)


def _compile_choice(statement: syntax.Choice, scope: Scope) -> Step:
    conditions, inner, first = [branch.condition for branch in statement.branches], scope, []
    if statement.subject is not None:
        variable, prefix = scope.unit.variable(_SUBJECT, UNKNOWN, is_flexible=True), f"{_SUBJECT} IN ("
        first, inner = [assigning(variable, Expression(statement.subject, scope))], scope.with_name(_SUBJECT, variable)
        conditions = [syntax.Sql(f"{prefix}{values.text})", values.offset - len(prefix)) for values in conditions]
    branches = [(Expression(sql, inner), compile_statements(branch.body, scope)) for sql, branch in zip(conditions, statement.branches)]
    last = compile_statements(statement.otherwise or (), scope)
    if statement.otherwise is None and statement.is_case:
        last = awaiting(_case_not_found)
    if sum([body.size + 1 for _, body in branches]) + len(first) + last.size <= PIECE_SIZE_MAX:
        return joined([*first, reduce(_branching, reversed(branches), last)])
    # Many or long branches follow each other in pieces, and the chosen one jumps over the others.
    end = Jump()
    steps = [_branching(joined([]), (condition, joined([body, jumping(end)]))) for condition, body in branches]
    return apart(in_order([*first, *steps, last]), end)


def _branching(otherwise: Step, branch: tuple[Expression, Step]) -> Step:
    def write(writer: PieceWriter) -> None:
        with writer.source.block(f"if {writer.value(branch[0], BOOL)}"):
            branch[1].write(writer)
        with writer.source.block("else"):
            otherwise.write(writer)

    async def for_set(run: SetRun) -> None:
        await run.branch(await run.condition(branch[0]), branch[1].for_set, otherwise.for_set)

    return Step(write, 1 + branch[1].size + otherwise.size, for_set)


async def _case_not_found(run: Activation) -> None:
    raise condition_error("case_not_found", "case not found", hint="CASE statement is missing ELSE part.")
