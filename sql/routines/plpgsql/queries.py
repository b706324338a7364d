"""The SQL in a body: statements, expressions, and the texts of EXECUTE.

Each is parsed when it first runs.  The variables that it names become its parameters.
"""

import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from contextlib import aclosing
from functools import lru_cache, partial
from operator import itemgetter
from typing import Any, NamedTuple

from dsdb.sql.bind.statements.nested import NestedStatement, for_variables, nested_statements
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import CardinalityViolationError, NullNotAllowedError, SqlError, SqlSyntaxError, UndefinedParameterError
from dsdb.sql.execute.operators.run import ALL
from dsdb.sql.ir import scalars
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.resources.worker_thread import SYNCHRONOUS_CHARS_MAX, run_in_thread
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql.activation import Activation, Typed
from dsdb.sql.routines.plpgsql.scopes import Reference, Scope
from dsdb.sql.routines.plpgsql.variables import converted, read
from dsdb.sql.session.state.cursors import Cursor
from dsdb.sql.session.state.result import Parameter, Result
from dsdb.sql.text.backslash_strings import StringRules
from dsdb.sql.types.sql_type import BOOL, INT, TEXT, UNKNOWN, SqlType, row_of

_SELECT = "SELECT "
_QUERY_WORD = re.compile(r"\b(?:select|from)\b", re.IGNORECASE)
_INT_DIGITS_MAX = 9
_CONSTANTS: dict[str, Typed] = {"true": (BOOL, True), "false": (BOOL, False)}


async def in_time[T](text: str, work: Callable[[], T]) -> T:
    """Do work that grows with a text, in a thread if the text is long."""
    return work() if len(text) <= SYNCHRONOUS_CHARS_MAX else await run_in_thread(work)


def row_type_of_result(result: Result | Cursor) -> SqlType:
    """Return the type of a result's rows."""
    return row_of([column.name for column in result.columns], [column.exposed_type for column in result.columns])


class Prepared(NamedTuple):
    """A statement that is about to run; None for an empty text.  line: for the context; shown: its values, by their names."""

    statement: NestedStatement | None
    parameters: Sequence[Parameter]
    line: str | None
    shown: Iterable[tuple[str, Parameter]]

    async def run(self, run: Activation, wanted: int = ALL, *, stops: bool = False) -> Result:
        """Do the same as `Frame.run`."""
        if self.statement is None:
            return Result("")
        return await _within(run, self.line, run.frame.run(self.statement, self.parameters, wanted, stops=stops))

    async def parts(self, run: Activation, *, is_loop: bool = False) -> AsyncGenerator[Result]:
        """Do the same as `Frame.parts`."""
        if self.statement is None:
            yield Result("")
            return
        async with aclosing(run.frame.parts(self.statement, self.parameters, is_loop=is_loop)) as parts:
            yield await _within(run, self.line, anext(parts))
            async for part in parts:
                yield part

    async def cursor(self, run: Activation, is_scrollable: bool | None) -> Cursor:
        """Do the same as `Frame.cursor`."""
        if self.statement is None:
            raise condition_error("invalid_cursor_definition", "cannot open empty query as cursor")
        return await _within(run, self.line, run.frame.cursor(self.statement, self.parameters, is_scrollable))

    async def show_values(self, run: Activation) -> str | None:
        """Return the detail for #print_strict_params."""
        texts = []
        for name, parameter in self.shown:
            text = None if parameter.value is None else (await run.text_of(parameter.type, parameter.value)).replace("'", "''")
            texts.append(f"{name} = NULL" if text is None else f"{name} = '{text}'")
        return f"parameters: {', '.join(texts)}" if texts else None


async def _within[T](run: Activation, line: str | None, work: Awaitable[T]) -> T:
    """Do some work with a line in the context of its errors."""
    run.sql = line
    try:
        return await work
    except SqlError as error:
        error.position = None
        if line is not None:
            error.add_context(line)
        raise
    finally:
        run.sql = None


class Query:
    """A statement that is written in the body."""

    def __init__(self, sql: syntax.Sql, scope: Scope, *, prefix: str = "", is_cursor: bool = False) -> None:
        """prefix: comes before the text; is_cursor: a client may fetch its rows."""
        self._is_cursor = is_cursor
        self._text = prefix + sql.text
        self._offset = sql.offset - len(prefix)
        self.line: str | None = f'SQL statement "{sql.text}"'
        self._scope = scope
        self._statement: NestedStatement | None = None
        self.references: Sequence[Reference] = ()
        """Its parameters, once it is parsed."""
        scope.unit.syntax_checks.append(self._check_syntax)

    def _is_variable(self, parts: tuple[str, ...]) -> bool:
        found = self._scope.find(parts)
        return found is not None and len(found.fields) <= 1

    def _parse(self, *, is_stored: bool = True) -> NestedStatement:
        scope = self._scope
        (statement,) = nested_statements(self._text, is_variable=self._is_variable, conflict=scope.unit.conflict, is_stored=is_stored)
        statement = statement if self._is_cursor else for_variables(statement)
        self.references = [scope.reference(syntax.Name(parts, 0)) for parts in statement.variables]
        self._statement = statement
        return statement

    def _check_syntax(self) -> None:
        try:
            self._parse(is_stored=False)
        except SqlError as error:
            # Other errors, such as a missing feature, count only if the statement runs.
            if isinstance(error, SqlSyntaxError):
                error.position = error.position and error.position + self._offset
                raise

    async def statement(self, run: Activation) -> NestedStatement:
        """Return its statement, and parse it if need be."""
        return self._statement or await _within(run, self.line, in_time(self._text, self._parse))

    async def prepared(self, run: Activation) -> Prepared:
        """Return its statement with the present values."""
        statement = self._statement or await self.statement(run)
        parameters = [Parameter(*read(each, run)) for each in self.references]
        return Prepared(statement, parameters, self.line, zip(map(itemgetter(-1), statement.variables), parameters))


class Expression(Query):
    """An expression.  Like PostgreSQL, it takes everything that may follow SELECT."""

    def __init__(self, sql: syntax.Sql, scope: Scope, *, assignment: str | None = None) -> None:
        """assignment: the statement, if this is its right side."""
        line = f'SQL expression "{sql.text}"' if assignment is None else f'PL/pgSQL assignment "{assignment}"'
        super().__init__(sql, scope, prefix=_SELECT)
        # As in PostgreSQL, the context has no line for an expression without a query.
        self.line = line if _QUERY_WORD.search(sql.text) else None
        self._written = assignment or sql.text
        self._what = "query" if assignment is None else "assignment source"
        # A variable or a plain constant needs no plan.
        found = None if sql.name is None else scope.find(sql.name.parts)
        self.variable = found if found is not None and len(found.fields) <= 1 else None
        is_integer = sql.text.isascii() and sql.text.isdecimal() and len(sql.text) <= _INT_DIGITS_MAX
        self.constant = (INT, int(sql.text)) if is_integer else _CONSTANTS.get(sql.text.lower())
        self.references = () if self.variable is None else (self.variable,)

    def scalar(self, frame: Frame, parameters: Sequence[Parameter]) -> tuple[SqlType, Scalar | None]:
        """Return its type and its bound form for the types of some parameters; None if it has not run yet, or must wait."""
        if self.variable is not None:
            return parameters[0].type, scalars.Parameter(1, type=parameters[0].type)
        if self.constant is not None:
            return self.constant[0], scalars.constant(self.constant[1], self.constant[0])
        found = None if self._statement is None else frame.scalar(self._statement, parameters)
        return (UNKNOWN, None) if found is None else (found.type, found.scalar)

    def nowait(self, run: Activation) -> Typed | None:
        """Return its value, or None if that needs `wait_value`."""
        if self.variable is not None:
            return read(self.variable, run)
        if self.constant is not None or self._statement is None:
            return self.constant
        return run.frame.evaluate_nowait(self._statement, [Parameter(*read(each, run)) for each in self.references])

    async def value(self, run: Activation) -> Typed:
        """Return its value."""
        return self.nowait(run) or await self.wait_value(run)

    async def wait_value(self, run: Activation) -> Typed:
        """Return its value, after `nowait` has not."""
        if self._statement is None:
            await self.prepared(run)
            if (found := self.nowait(run)) is not None:
                return found
        result = await (await self.prepared(run)).run(run, 2, stops=True)
        rows, columns = result.rows or [], result.columns
        if len(columns) != 1 or len(rows) > 1:
            error: SqlError = CardinalityViolationError("query returned more than one row")
            if len(columns) != 1:
                error = SqlSyntaxError(f"{self._what} returned {len(columns)} columns")
            error.add_context(f"query: {self._written}")
            raise error
        return columns[0].exposed_type.base, rows[0][0] if rows else None

    async def value_as(self, run: Activation, target: SqlType) -> Any:
        """Return its value, converted as for an assignment."""
        type_, value = self.nowait(run) or await self.wait_value(run)
        return value if type_ == target else await converted(run, value, type_, target)

    async def text_value(self, run: Activation) -> str | None:
        """Return its value as clients see it."""
        type_, value = await self.value(run)
        return None if value is None else await run.text_of(type_, value)


def _is_number(parts: tuple[str, ...]) -> bool:
    return len(parts) == 1 and parts[0][:1] == "$" and parts[0][1:].isdecimal()


def _parse_dynamic(text: str, is_cursor: bool, rules: StringRules) -> tuple[NestedStatement, ...]:
    statements = nested_statements(rules.converted(text), is_variable=_is_number)
    return statements if is_cursor else tuple(map(for_variables, statements))


_parse_short = lru_cache(maxsize=512)(_parse_dynamic)


def dynamic_statements(text: str, rules: StringRules, is_cursor: bool) -> Awaitable[tuple[NestedStatement, ...]]:
    """Parse a text that a routine has computed.  Its parameters are `$1`, `$2` and so on.  is_cursor: a client may fetch its rows."""
    parse = _parse_short if len(text) <= SYNCHRONOUS_CHARS_MAX else _parse_dynamic
    return in_time(text, partial(parse, text, is_cursor, rules))


class DynamicQuery:
    """`EXECUTE text USING values`.  The text may have any number of statements, and the last one gives the result."""

    def __init__(self, dynamic: syntax.Dynamic, scope: Scope, *, is_cursor: bool) -> None:
        self._is_cursor = is_cursor
        self.text = Expression(dynamic.text, scope)
        self.values = [Expression(value, scope) for value in dynamic.values]

    async def prepared(self, run: Activation) -> Prepared:
        """Run all statements but the last, and return that."""
        text = await self.text.value_as(run, TEXT)
        if text is None:
            raise NullNotAllowedError("query string argument of EXECUTE is null")
        given = {f"${number}": Parameter(*await value.value(run)) for number, value in enumerate(self.values, start=1)}
        line = f'SQL statement "{text}"'
        last = Prepared(None, (), line, ())
        rules = run.frame.execution.session.settings.string_rules
        for statement in await _within(run, line, dynamic_statements(text, rules, self._is_cursor)):
            if missing := [name for name, *_ in statement.variables if name not in given]:
                raise UndefinedParameterError(f"there is no parameter {missing[0]}")
            await last.run(run, 1)
            last = Prepared(statement, [given[name] for name, *_ in statement.variables], line, given.items())
        return last


def query_of(written: syntax.Sql | syntax.Dynamic, scope: Scope, *, is_cursor: bool = False) -> Query | DynamicQuery:
    """Compile a statement in SQL, or EXECUTE."""
    if isinstance(written, syntax.Sql):
        return Query(written, scope, is_cursor=is_cursor)
    return DynamicQuery(written, scope, is_cursor=is_cursor)
