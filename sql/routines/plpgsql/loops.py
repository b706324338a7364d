"""Compiles loops, EXIT and CONTINUE.

A loop's body is a `Piece`, which turns over a range, or over each part of the rows or items that an asynchronous generator yields.

Invariants:
- Only a part of a large result is Python values at a time.

Not here: the loops of a batch of calls (`set_loops`).
"""

import math
import sys
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, NamedTuple, assert_never

import trio

from dsdb.sql.errors import ArraySubscriptError, DatatypeMismatchError, InvalidParameterError, NullNotAllowedError, SqlSyntaxError
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.session.cursors import Way
from dsdb.sql.routines.frame import no_query
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, Activation, Jump
from dsdb.sql.routines.plpgsql.code import Piece, PieceWriter, Step, joined, jumping
from dsdb.sql.routines.plpgsql.cursors import bound_opener, cursor_variable, fetch_row
from dsdb.sql.routines.plpgsql.queries import Expression, query_of, row_type_of_result
from dsdb.sql.routines.plpgsql.scopes import Level, Reference, Scope
from dsdb.sql.routines.plpgsql.set_loops import SetLoop
from dsdb.sql.routines.plpgsql.set_run import SetForm, SetRun, do_nothing
from dsdb.sql.routines.plpgsql.variables import Target, is_row_target, nulls_of, read, row_target, scalar_target, variable_target
from dsdb.sql.types.sql_type import BOOL, INT, RECORD, SqlType
from dsdb.storage.arrays import firsts_of, lengths_of, make_array

Parts = Callable[[Activation], AsyncGenerator[tuple[SqlType, Sequence[Any]]]]
"""Yields the values of a loop's turns in parts, each with their type."""
CompileBody = Callable[[tuple[syntax.Statement, ...], Scope], Step]
_AT_HEAD = Step(lambda writer: writer.source.line("run.place = place"), 0, joined([]).for_set)


class _Items(NamedTuple):
    """What a loop turns over.  assign: gives an item to its variables."""

    parts: Parts
    assign: Target
    set_form: Callable[[SetLoop], SetForm] | None = None


def compile_loop(statement: syntax.Loop, scope: Scope, compile_body: CompileBody) -> Step:
    """Compile any loop."""
    head, next_turn = statement.head, Jump()
    scope = scope.entering(level := Level(statement.label, next_turn))

    def for_sets(body: Step) -> SetLoop:
        return SetLoop(body.for_set, next_turn, level.exit)

    match head:
        case syntax.While():
            tests = [] if head.condition is None else [_AT_HEAD, _jump_when(Expression(head.condition, scope), level.exit, is_true=False)]
            body = joined([*tests, compile_body(statement.body, scope)])
            piece = Piece(body, ("item", next_turn))
            step = Step(lambda writer: writer.call_piece(piece.turn, level.exit, writer.source.bind(range(sys.maxsize))))
            return step.with_set_form(for_sets(body).until_exit())
        case syntax.OverIntegers():
            bounds = [Expression(sql, scope) for sql in (head.first, head.last, head.step) if sql is not None]
            variable = scope.unit.variable(head.name.parts[-1], INT)
            body = compile_body(statement.body, scope.with_name(variable.name, variable))
            step = _over_integers(bounds, Piece(body, (f"v[{variable.slot}]", next_turn)), level.exit, is_reverse=head.is_reverse)
            return step.with_set_form(for_sets(body).over_integers(bounds, Reference(variable, ()), is_reverse=head.is_reverse))
        case syntax.OverRows():
            items = _over_rows(head, scope)
        case syntax.OverCursor():
            items, scope = _over_cursor(head, scope)
        case syntax.OverArray():
            items = _over_array(head, scope)
        case _:
            assert_never(head)
    body = compile_body(statement.body, scope)
    piece = Piece(joined([_AT_HEAD, Step(lambda writer: writer.call(items.assign, "type_", "item")), body]), ("item", next_turn))
    step = _over_parts(items.parts, piece, level.exit)
    return step if items.set_form is None else step.with_set_form(items.set_form(for_sets(body)))


def _over_parts(parts: Parts, body: Piece, end: Jump) -> Step:
    async def loop(run: Activation) -> Jump | None:
        jump, has_turned = None, False
        async with aclosing(parts(run)) as each_part:
            async for type_, items in each_part:
                has_turned |= bool(items)
                if (jump := await body.turn(run, items, type_)) is not None:
                    break
        run.values[FOUND_SLOT] = has_turned
        return jump

    return Step(lambda writer: writer.call_piece(loop, end))


def _over_integers(bounds: Sequence[Expression], body: Piece, end: Jump, *, is_reverse: bool) -> Step:
    async def loop(run: Activation, first: int, last: int, step: int = 1) -> Jump | None:
        if step <= 0:
            raise InvalidParameterError("BY value of FOR loop must be greater than zero")
        numbers = range(first, last - 1, -step) if is_reverse else range(first, last + 1, step)
        jump = await body.turn(run, numbers)
        run.values[FOUND_SLOT] = bool(numbers)
        return jump

    def write(writer: PieceWriter) -> None:
        terms = []
        for what, bound in zip(("lower bound", "upper bound", "BY value"), bounds):
            terms.append(writer.value(bound, INT))
            refuse = writer.source.bind(partial(NullNotAllowedError, f"{what} of FOR loop cannot be null"), "error")
            writer.source.line(f"if {terms[-1]} is None: raise {refuse}()")
        writer.call_piece(loop, end, *terms)

    return Step(write, len(bounds))


def _over_rows(head: syntax.OverRows, scope: Scope) -> _Items:
    if scope.find(head.targets[0].parts) is None:
        message = "loop variable of loop over rows must be a record variable or list of scalar variables"
        raise SqlSyntaxError(message, position=head.targets[0].offset + 1)
    query, assign = query_of(head.query, scope), row_target(head.targets, scope)

    async def turns(run: Activation) -> AsyncGenerator[tuple[SqlType, Sequence[Any]]]:
        is_empty = True
        async with aclosing((await query.prepared(run)).parts(run, is_loop=True)) as parts:
            async for part in parts:
                if part.rows is None:
                    raise no_query(part)
                type_, is_empty = row_type_of_result(part), is_empty and not part.rows
                yield type_, part.rows
        if is_empty:
            await assign(run, type_, nulls_of(type_))

    return _Items(turns, assign, lambda loop: loop.over_rows(query, list(map(scope.reference, head.targets))))


def _over_cursor(head: syntax.OverCursor, scope: Scope) -> tuple[_Items, Scope]:
    cursor_slot = cursor_variable(head.cursor, scope).slot
    if cursor_variable(head.cursor, scope).cursor is None:
        raise SqlSyntaxError("cursor FOR loop must use a bound cursor variable", position=head.cursor.offset + 1)
    open_cursor, variable = bound_opener(head.cursor, head.arguments, scope), scope.unit.variable(head.name.parts[-1], RECORD)

    async def turns(run: Activation) -> AsyncGenerator[tuple[SqlType, Sequence[Any]]]:
        cursors, earlier_name = run.frame.execution.session.cursors, run.values[cursor_slot]
        name = await open_cursor(run)
        cursor = cursors.find(name)
        # The loop goes on after COMMIT and ROLLBACK.
        cursor.is_held = cursor.is_committed = True
        type_ = row_type_of_result(cursor)
        try:
            while (row := await fetch_row(run, cursors.find(name), Way.FORWARD, 1)) is not None:
                yield type_, (row,)
        finally:
            run.values[cursor_slot] = earlier_name
            if name in cursors:
                with trio.CancelScope(shield=True):
                    await cursors.close(name)

    return _Items(turns, variable_target(variable)), scope.with_name(variable.name, variable)


def _over_array(head: syntax.OverArray, scope: Scope) -> _Items:
    array, is_single = Expression(head.array, scope), len(head.targets) == 1 and not is_row_target(head.targets, scope)
    assign = scalar_target(head.targets[0], scope) if is_single else row_target(head.targets, scope)

    async def turns(run: Activation) -> AsyncGenerator[tuple[SqlType, Sequence[Any]]]:
        type_, items = await array.value(run)
        if items is None:
            raise NullNotAllowedError("FOREACH expression must not be null")
        if type_.element is None:
            raise DatatypeMismatchError(f"FOREACH expression must yield an array, not type {type_}")
        lengths, firsts = lengths_of(items), firsts_of(items)
        if head.dimensions > len(lengths):
            raise ArraySubscriptError(f"slice dimension ({head.dimensions}) is out of the valid range 0..{len(lengths)}")
        if (is_single and read(scope.reference(head.targets[0]), run)[0].is_array) != bool(head.dimensions):
            raise DatatypeMismatchError(
                "FOREACH ... SLICE loop variable must be of an array type"
                if head.dimensions
                else "FOREACH loop variable must not be of an array type"
            )
        if head.dimensions:
            lengths, firsts = lengths[-head.dimensions :], firsts[-head.dimensions :]
            size = math.prod(lengths)
            items = [make_array(items[at : at + size], lengths, firsts) for at in range(0, len(items), size)]
        yield type_ if head.dimensions else type_.element, items

    if head.dimensions or not is_single:
        return _Items(turns, assign)
    return _Items(turns, assign, lambda loop: loop.over_array(array, scope.reference(head.targets[0])))


def compile_exit(statement: syntax.Exit, scope: Scope) -> Step:
    """Compile EXIT or CONTINUE."""
    jump = _jump_of(statement, scope)
    return _jump_when(Expression(statement.condition, scope), jump) if statement.condition else jumping(jump)


def _jump_when(condition: Expression, jump: Jump, *, is_true: bool = True) -> Step:
    """Return the step that jumps if a condition is true, or else if it is not."""

    def write(writer: PieceWriter) -> None:
        with writer.source.block(f"if {'' if is_true else 'not '}{writer.value(condition, BOOL)}"):
            writer.jump(jump)

    paths = (jumping(jump).for_set, do_nothing) if is_true else (do_nothing, jumping(jump).for_set)

    async def for_set(run: SetRun) -> None:
        await run.branch(await run.condition(condition), *paths)

    return Step(write, 1, for_set)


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
