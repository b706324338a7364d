"""Compiles loops, EXIT and CONTINUE.

Each kind of loop is an asynchronous generator that assigns the loop's variables, and yields once for each turn.

Invariants:
- Every turn lets the session be cancelled, and other sessions run.
- Only a part of a large result is Python values at a time.
"""

import math
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import assert_never

import trio

from dsdb.sql.errors import ArraySubscriptError, DatatypeMismatchError, InvalidParameterError, NullNotAllowedError, SqlSyntaxError
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.session.cursors import Way
from dsdb.sql.routines.frame import no_query
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, Activation, CompiledStatement, Jump
from dsdb.sql.routines.plpgsql.cursors import bound_opener, cursor_variable, fetch_row
from dsdb.sql.routines.plpgsql.queries import Expression, query_of, row_type_of_result
from dsdb.sql.routines.plpgsql.scopes import Level, Scope
from dsdb.sql.routines.plpgsql.variables import is_row_target, nulls_of, reader_of, row_target, scalar_target, variable_target
from dsdb.sql.types.sql_type import BOOL, INT, RECORD
from dsdb.storage.arrays import firsts_of, lengths_of, make_array

Turns = Callable[[Activation], AsyncGenerator[None, None]]
CompileBody = Callable[[tuple[syntax.Statement, ...], Scope], CompiledStatement]


def compile_loop(statement: syntax.Loop, scope: Scope, compile_body: CompileBody) -> CompiledStatement:
    """Compile any loop."""
    level = Level(statement.label, is_loop=True)
    turns, inner = _turns(statement.head, scope.entering(level))
    body, sets_found = compile_body(statement.body, inner), not isinstance(statement.head, syntax.While)

    async def loop(run: Activation) -> Jump | None:
        place, pause, jump, has_turned = run.place, run.frame.pause, None, False
        async with aclosing(turns(run)) as each_turn:
            async for _ in each_turn:
                jump, has_turned = await body(run), True
                if jump is not None and jump is not level.next_turn:
                    break
                run.place, jump = place, None
                await pause()
        if sets_found:
            run.values[FOUND_SLOT] = has_turned
        return None if jump is level.exit else jump

    return loop


def _turns(head: syntax.LoopHead, scope: Scope) -> tuple[Turns, Scope]:
    """Compile the head of a loop.  Also return the scope of its body."""
    match head:
        case syntax.While():
            return _while(head, scope), scope
        case syntax.OverIntegers():
            return _over_integers(head, scope)
        case syntax.OverRows():
            return _over_rows(head, scope), scope
        case syntax.OverCursor():
            return _over_cursor(head, scope)
        case syntax.OverArray():
            return _over_array(head, scope), scope
        case _:
            assert_never(head)


def _while(head: syntax.While, scope: Scope) -> Turns:
    condition = None if head.condition is None else Expression(head.condition, scope)

    async def turns(run: Activation) -> AsyncGenerator[None, None]:
        while condition is None or await condition.value_as(run, BOOL):
            yield

    return turns


def _over_integers(head: syntax.OverIntegers, scope: Scope) -> tuple[Turns, Scope]:
    written = {"lower bound": head.first, "upper bound": head.last, "BY value": head.step or syntax.Sql("1", 0)}
    bounds = {what: Expression(sql, scope) for what, sql in written.items()}
    variable = scope.unit.variable(head.name.parts[-1], INT)

    async def turns(run: Activation) -> AsyncGenerator[None, None]:
        numbers = []
        for what, bound in bounds.items():
            numbers.append(await bound.value_as(run, INT))
            if numbers[-1] is None:
                raise NullNotAllowedError(f"{what} of FOR loop cannot be null")
        first, last, step = numbers
        if step <= 0:
            raise InvalidParameterError("BY value of FOR loop must be greater than zero")
        for number in range(first, last - 1, -step) if head.is_reverse else range(first, last + 1, step):
            run.values[variable.slot] = number
            yield

    return turns, scope.with_name(variable.name, variable)


def _over_rows(head: syntax.OverRows, scope: Scope) -> Turns:
    if scope.find(head.targets[0].parts) is None:
        message = "loop variable of loop over rows must be a record variable or list of scalar variables"
        raise SqlSyntaxError(message, position=head.targets[0].offset + 1)
    query, assign = query_of(head.query, scope), row_target(head.targets, scope)

    async def turns(run: Activation) -> AsyncGenerator[None, None]:
        is_empty = True
        async with aclosing(query.parts(run, is_loop=True)) as parts:
            async for part in parts:
                if part.rows is None:
                    raise no_query(part)
                type_ = row_type_of_result(part)
                for row in part.rows:
                    is_empty = False
                    await assign(run, type_, row)
                    yield
        if is_empty:
            await assign(run, type_, nulls_of(type_))

    return turns


def _over_cursor(head: syntax.OverCursor, scope: Scope) -> tuple[Turns, Scope]:
    cursor_slot = cursor_variable(head.cursor, scope).slot
    if cursor_variable(head.cursor, scope).cursor is None:
        raise SqlSyntaxError("cursor FOR loop must use a bound cursor variable", position=head.cursor.offset + 1)
    open_cursor, variable = bound_opener(head.cursor, head.arguments, scope), scope.unit.variable(head.name.parts[-1], RECORD)
    assign = variable_target(variable)

    async def turns(run: Activation) -> AsyncGenerator[None, None]:
        cursors, earlier_name = run.frame.execution.session.cursors, run.values[cursor_slot]
        name = await open_cursor(run)
        cursor = cursors.find(name)
        # The loop goes on after COMMIT and ROLLBACK.
        cursor.is_held = cursor.is_committed = True
        type_ = row_type_of_result(cursor)
        try:
            while (row := await fetch_row(run, cursors.find(name), Way.FORWARD, 1)) is not None:
                await assign(run, type_, row)
                yield
        finally:
            run.values[cursor_slot] = earlier_name
            if name in cursors:
                with trio.CancelScope(shield=True):
                    await cursors.close(name)

    return turns, scope.with_name(variable.name, variable)


def _over_array(head: syntax.OverArray, scope: Scope) -> Turns:
    array, is_single = Expression(head.array, scope), len(head.targets) == 1 and not is_row_target(head.targets, scope)
    assign = scalar_target(head.targets[0], scope) if is_single else row_target(head.targets, scope)
    read = reader_of(scope.reference(head.targets[0]))

    async def turns(run: Activation) -> AsyncGenerator[None, None]:
        type_, items = await array.value(run)
        if items is None:
            raise NullNotAllowedError("FOREACH expression must not be null")
        if type_.element is None:
            raise DatatypeMismatchError(f"FOREACH expression must yield an array, not type {type_}")
        lengths, firsts = lengths_of(items), firsts_of(items)
        if head.dimensions > len(lengths):
            raise ArraySubscriptError(f"slice dimension ({head.dimensions}) is out of the valid range 0..{len(lengths)}")
        if (is_single and read(run)[0].is_array) != bool(head.dimensions):
            raise DatatypeMismatchError(
                "FOREACH ... SLICE loop variable must be of an array type"
                if head.dimensions
                else "FOREACH loop variable must not be of an array type"
            )
        if head.dimensions:
            lengths, firsts = lengths[-head.dimensions :], firsts[-head.dimensions :]
            size = math.prod(lengths)
            items = [make_array(items[at : at + size], lengths, firsts) for at in range(0, len(items), size)]
        for item in items:
            await assign(run, type_ if head.dimensions else type_.element, item)
            yield

    return turns


def compile_exit(statement: syntax.Exit, scope: Scope) -> CompiledStatement:
    """Compile EXIT or CONTINUE."""
    jump = _jump_of(statement, scope)
    condition = None if statement.condition is None else Expression(statement.condition, scope)

    async def leave(run: Activation) -> Jump | None:
        return jump if condition is None or await condition.value_as(run, BOOL) else None

    return leave


def _jump_of(statement: syntax.Exit, scope: Scope) -> Jump:
    label, position = statement.label, statement.offset + 1
    for link in scope.links():
        level = link.level
        if level.next_turn is not None if label is None else level.label == str(label):
            jump = level.next_turn if statement.is_continue else level.exit
            if jump is None:
                raise SqlSyntaxError(f'block label "{label}" cannot be used in CONTINUE', position=position)
            return jump
    if label is not None:
        raise SqlSyntaxError(f'there is no label "{label}" attached to any block or loop enclosing this statement', position=position)
    if statement.is_continue:
        raise SqlSyntaxError("CONTINUE cannot be used outside a loop", position=position)
    raise SqlSyntaxError("EXIT cannot be used outside a loop, unless it has a label", position=position)
