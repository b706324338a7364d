"""Compiles OPEN, FETCH, MOVE and CLOSE.  A cursor belongs to the session, and a variable of type refcursor has its name."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from itertools import count

import pyarrow as pa

from dsdb.sql.cursors.lazy_rows import pending_fetch
from dsdb.sql.cursors.statements import fetch_rows
from dsdb.sql.errors import DatatypeMismatchError, NullNotAllowedError, SqlSyntaxError
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.session.cursors import Way
from dsdb.sql.routines.plpgsql.activation import FOUND_SLOT, Activation, CompiledStatement
from dsdb.sql.routines.plpgsql.queries import DynamicQuery, Expression, Query, query_of, row_type_of_result
from dsdb.sql.routines.plpgsql.scopes import CursorQuery, Scope, Variable
from dsdb.sql.routines.plpgsql.variables import check_assignable, nulls_of, row_target, variable_target
from dsdb.sql.rows.result_columns import rows_of_batch
from dsdb.sql.session.state.cursors import Cursor, DuplicateCursorError
from dsdb.sql.table.table_rows import Row
from dsdb.sql.types.sql_type import INT, REFCURSOR

Opener = Callable[[Activation], Awaitable[str]]
"""Opens a cursor, and returns its name."""


def cursor_variable(name: syntax.Name, scope: Scope) -> Variable:
    """Return the variable of a cursor.  Raises SqlSyntaxError, DatatypeMismatchError."""
    variable, fields = scope.reference(name)
    if fields or variable.is_row:
        raise DatatypeMismatchError("cursor variable must be a simple variable", position=name.offset + 1)
    if variable.type.base != REFCURSOR:
        raise DatatypeMismatchError(f'variable "{variable.name}" must be of type cursor or refcursor', position=name.offset + 1)
    return variable


def _opener(variable: Variable, query: Query | DynamicQuery, is_scrollable: bool | None) -> Opener:
    async def open_cursor(run: Activation) -> str:
        cursors, name = run.frame.use_cursors(), run.values[variable.slot]
        if name is None:
            check_assignable(variable)
        elif name in cursors:
            raise DuplicateCursorError(f'cursor "{name}" already in use')
        cursor = await (await query.prepared(run)).cursor(run, is_scrollable)
        if name is None:
            name = next(name for number in count(cursors.opened + 1) if (name := f"<unnamed portal {number}>") not in cursors)
        cursors.add(name, cursor)
        run.values[variable.slot] = name
        return str(name)

    return open_cursor


def bound_opener(name: syntax.Name, arguments: Sequence[syntax.Argument] | None, scope: Scope) -> Opener:
    """Compile the opening of a cursor that was declared with its query.  Raises SqlSyntaxError."""
    variable = cursor_variable(name, scope)
    if (bound := variable.cursor) is None:
        raise SqlSyntaxError(f'cursor "{name}" is not bound to a query', hint="Write OPEN ... FOR query.", position=name.offset + 1)
    values = [Expression(value, scope) for value in _in_order(name, bound, arguments)]
    targets = [variable_target(argument) for argument in bound.arguments]
    open_cursor = _opener(variable, Query(bound.declaration.query, bound.scope, is_cursor=True), bound.declaration.is_scrollable)

    async def open_bound(run: Activation) -> str:
        for assign, value in zip(targets, values):
            await assign(run, *await value.value(run))
        return await open_cursor(run)

    return open_bound


def _in_order(cursor: syntax.Name, bound: CursorQuery, arguments: Sequence[syntax.Argument] | None) -> list[syntax.Sql]:
    names, position = [argument.name for argument in bound.arguments], cursor.offset + 1
    if (arguments is None) == bool(names):
        raise SqlSyntaxError(f'cursor "{cursor}" has {"arguments" if names else "no arguments"}', position=position)
    if len(arguments or ()) != len(names):
        what = "too many" if len(arguments or ()) > len(names) else "not enough"
        raise SqlSyntaxError(f'{what} arguments for cursor "{cursor}"', position=position)
    given: dict[str, syntax.Sql] = {}
    for at, argument in enumerate(arguments or ()):
        name = argument.name or names[at]
        if name not in names:
            raise SqlSyntaxError(f'cursor "{cursor}" has no argument named "{name}"', position=position)
        if name in given:
            raise SqlSyntaxError(f'value for parameter "{name}" of cursor "{cursor}" specified more than once', position=position)
        given[name] = argument.value
    return [given[name] for name in names]


def compile_open(statement: syntax.Open, scope: Scope) -> Opener:
    """Compile OPEN."""
    variable = cursor_variable(statement.cursor, scope)
    if statement.query is None:
        return bound_opener(statement.cursor, statement.arguments, scope)
    if variable.cursor is not None:
        raise SqlSyntaxError(f'cursor "{statement.cursor}" already has a query', position=statement.cursor.offset + 1)
    return _opener(variable, query_of(statement.query, scope, is_cursor=True), statement.is_scrollable)


def _name_in(run: Activation, variable: Variable) -> str:
    name = run.values[variable.slot]
    if name is None:
        raise NullNotAllowedError(f'cursor variable "{variable.name}" is null')
    return str(name)


async def _fetched(run: Activation, cursor: Cursor, way: Way, distance: int) -> AsyncIterator[pa.RecordBatch]:
    if (compute := pending_fetch(cursor, way, distance)) is not None:
        await run.frame.within_statement(compute)
    return await fetch_rows(cursor, way, distance)


async def fetch_row(run: Activation, cursor: Cursor, way: Way, distance: int) -> Row | None:
    """Move a cursor to one row, and return that; None if there is none."""
    rows = [row async for batch in await _fetched(run, cursor, way, distance) for row in rows_of_batch(batch, cursor.columns)]
    return rows[0] if rows else None


def compile_fetch(statement: syntax.Fetch, scope: Scope) -> CompiledStatement:
    """Compile FETCH or MOVE."""
    variable = cursor_variable(statement.cursor, scope)
    factor = None if statement.factor is None else Expression(statement.factor, scope)
    assign = row_target(statement.targets, scope) if statement.targets else None

    async def fetch(run: Activation) -> None:
        cursor = run.frame.use_cursors().find(_name_in(run, variable))
        times = 1 if factor is None else await factor.value_as(run, INT)
        if times is None:
            raise NullNotAllowedError("relative or absolute cursor position is null")
        if assign is None:
            run.row_count = sum([batch.num_rows async for batch in await _fetched(run, cursor, statement.way, statement.count * times)])
        else:
            type_, row = row_type_of_result(cursor), await fetch_row(run, cursor, statement.way, statement.count * times)
            await assign(run, type_, nulls_of(type_) if row is None else row)
            run.row_count = int(row is not None)
        run.values[FOUND_SLOT] = run.row_count > 0

    return fetch


def compile_close(statement: syntax.Close, scope: Scope) -> CompiledStatement:
    """Compile CLOSE."""
    variable = cursor_variable(statement.cursor, scope)

    async def close(run: Activation) -> None:
        await run.frame.use_cursors().close(_name_in(run, variable))

    return close
