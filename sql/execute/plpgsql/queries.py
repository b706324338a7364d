"""The SQL in a body: statements, expressions, and the texts of EXECUTE.

Each is parsed when it first runs.  The variables that it names become its parameters.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import lru_cache
from typing import Any

from dsdb.sql.errors import CardinalityViolationError, NullNotAllowedError, SqlError, SqlSyntaxError, UndefinedParameterError
from dsdb.sql.execute.plpgsql.activation import Activation, Typed
from dsdb.sql.execute.plpgsql.scopes import Scope
from dsdb.sql.execute.plpgsql.variables import Reader, converted, reader_of
from dsdb.sql.execute.result import Parameter, Result
from dsdb.sql.execute.routines.frame import ALL
from dsdb.sql.execute.routines.nested import NestedStatement, nested_statements
from dsdb.sql.parse.plpgsql import syntax
from dsdb.sql.parse.plpgsql.zero_based import with_zero_based
from dsdb.sql.types.sql_type import BOOL, INT, TEXT, SqlType, TypeName, row_of
from dsdb.sql.worker_thread import SYNCHRONOUS_CHARS_MAX, run_in_thread

STREAM = -1
"""As the number of rows that are wanted: all, but many of them in batches."""
_SELECT = "SELECT "
_INT_DIGITS_MAX = 9
_CONSTANTS: dict[str, Typed] = {"true": (BOOL, True), "false": (BOOL, False)}


def row_type_of_result(result: Result) -> SqlType:
    """Return the type of a result's rows."""
    return row_of([column.name for column in result.columns], [column.type for column in result.columns])


def _run(run: Activation, statement: NestedStatement, parameters: Sequence[Parameter], wanted: int) -> Awaitable[Result]:
    return run.frame.stream(statement, parameters) if wanted == STREAM else run.frame.run(statement, parameters, wanted)


def _add_text(error: SqlError, kind: str, text: str) -> None:
    """Name the SQL in an error's context.  PostgreSQL does not if the error has a position in it."""
    if error.position is None:
        error.add_context(f'{kind} "{text}"')
    error.position = None


async def _shown(run: Activation, names: Sequence[str], parameters: Sequence[Parameter]) -> str | None:
    texts = [None if each.value is None else await run.text_of(each.type, each.value) for each in parameters]
    quoted = ["NULL" if text is None else "'{}'".format(text.replace("'", "''")) for text in texts]
    return f"parameters: {', '.join([f'{name} = {text}' for name, text in zip(names, quoted)])}" if names else None


class Query:
    """A statement that is written in the body."""

    def __init__(self, sql: syntax.Sql, scope: Scope, *, prefix: str = "", context: tuple[str, str] | None = None) -> None:
        """prefix: comes before the text; context: what errors call it, and its text for them."""
        self.text = prefix + sql.text
        self._offset = sql.offset - len(prefix)
        self._context = context or ("SQL statement", sql.text)
        self._scope = scope
        self._statement: NestedStatement | None = None
        self._readers: list[Reader] = []
        scope.unit.syntax_checks.append(self._check_syntax)

    def _is_variable(self, parts: tuple[str, ...]) -> bool:
        found = self._scope.find(parts)
        return found is not None and len(found.fields) <= 1

    def _parse(self) -> NestedStatement:
        scope = self._scope
        text = self.text if scope.unit.call.result.name is not TypeName.TRIGGER else with_zero_based(self.text, "tg_argv")
        (statement,) = nested_statements(text, is_variable=self._is_variable, conflict=scope.unit.conflict)
        self._readers = [reader_of(scope.reference(syntax.Name(parts, 0))) for parts in statement.variables]
        self._statement = statement
        return statement

    def _check_syntax(self) -> None:
        try:
            self._parse()
        except SqlError as error:
            # Other errors, such as a missing feature, count only if the statement runs.
            if isinstance(error, SqlSyntaxError):
                error.position = error.position and error.position + self._offset
                raise

    def parameters(self, run: Activation) -> list[Parameter]:
        """Return the values of its variables, once it is parsed."""
        return [Parameter(*read(run)) for read in self._readers]

    async def run(self, run: Activation, wanted: int = ALL) -> Result:
        """Run it, for at most so many rows."""
        try:
            statement = self._statement or (await run_in_thread(self._parse) if len(self.text) > SYNCHRONOUS_CHARS_MAX else self._parse())
            return await _run(run, statement, self.parameters(run), wanted)
        except SqlError as error:
            _add_text(error, *self._context)
            raise

    async def run_with_values(self, run: Activation, wanted: int) -> tuple[Result, Callable[[], Awaitable[str | None]]]:
        """Run it.  Also return the function that shows its parameters."""
        return await self.run(run, wanted), lambda: _shown(run, self._names(), self.parameters(run))

    def _names(self) -> list[str]:
        assert self._statement is not None
        return [parts[-1] for parts in self._statement.variables]


class Expression(Query):
    """An expression.  Like PostgreSQL, it takes everything that may follow SELECT."""

    def __init__(self, sql: syntax.Sql, scope: Scope, *, assignment: str | None = None) -> None:
        """assignment: the statement, if this is its right side."""
        context = ("SQL expression", sql.text) if assignment is None else ("PL/pgSQL assignment", assignment)
        super().__init__(sql, scope, prefix=_SELECT, context=context)
        self.nowait: Callable[[Activation], Typed | None] = _direct(sql, scope) or self._evaluate_nowait
        """Returns its value, or None if that needs `value`."""

    def _evaluate_nowait(self, run: Activation) -> Typed | None:
        if self._statement is None:
            return None
        return run.frame.evaluate_nowait(self._statement, [Parameter(*read(run)) for read in self._readers])

    async def value(self, run: Activation) -> Typed:
        """Return its value."""
        return self.nowait(run) or await self.wait_value(run)

    async def wait_value(self, run: Activation) -> Typed:
        """Return its value, after `nowait` has not."""
        if self._statement is None and len(self.text) <= SYNCHRONOUS_CHARS_MAX:
            try:
                self._parse()
            except SqlError as error:
                _add_text(error, *self._context)
                raise
            if (found := self.nowait(run)) is not None:
                return found
        result = await self.run(run, 2)
        rows, columns = result.rows or [], result.columns
        if len(columns) != 1 or len(rows) > 1:
            what = "query" if self._context[0] == "SQL expression" else "assignment source"
            error: SqlError = CardinalityViolationError("query returned more than one row")
            if len(columns) != 1:
                error = SqlSyntaxError(f"{what} returned {len(columns)} columns")
            error.add_context(f"query: {self._context[1]}")
            raise error
        return columns[0].type, rows[0][0] if rows else None

    async def value_as(self, run: Activation, target: SqlType) -> Any:
        """Return its value, converted as for an assignment."""
        type_, value = self.nowait(run) or await self.wait_value(run)
        return value if type_ == target else await converted(run, value, type_, target)

    async def text_value(self, run: Activation) -> str | None:
        """Return its value as clients see it."""
        type_, value = await self.value(run)
        return None if value is None else await run.text_of(type_, value)


def _direct(sql: syntax.Sql, scope: Scope) -> Reader | None:
    """Return the function for an expression that is only a variable, or a plain constant."""
    if sql.name is not None and (found := scope.find(sql.name.parts)) is not None and len(found.fields) <= 1:
        return reader_of(found)
    is_integer = sql.text.isascii() and sql.text.isdecimal() and len(sql.text) <= _INT_DIGITS_MAX
    constant = (INT, int(sql.text)) if is_integer else _CONSTANTS.get(sql.text.lower())
    return None if constant is None else lambda _: constant


def _parse_dynamic(text: str) -> tuple[NestedStatement, ...]:
    return nested_statements(text, is_variable=lambda parts: len(parts) == 1 and parts[0][:1] == "$" and parts[0][1:].isdecimal())


_parse_short = lru_cache(maxsize=256)(_parse_dynamic)


class DynamicQuery:
    """`EXECUTE text USING values`.  The text may have any number of statements, and the last one gives the result."""

    def __init__(self, dynamic: syntax.Dynamic, scope: Scope) -> None:
        self.text = f"EXECUTE {dynamic.text.text}"
        self._text = Expression(dynamic.text, scope)
        self._values = [Expression(value, scope) for value in dynamic.values]

    async def run(self, run: Activation, wanted: int = ALL) -> Result:
        """Run it, for at most so many rows."""
        return (await self.run_with_values(run, wanted))[0]

    async def run_with_values(self, run: Activation, wanted: int) -> tuple[Result, Callable[[], Awaitable[str | None]]]:
        """Run it.  Also return the function that shows its parameters."""
        text = await self._text.value_as(run, TEXT)
        if text is None:
            raise NullNotAllowedError("query string argument of EXECUTE is null")
        given = {f"${number}": Parameter(*await value.value(run)) for number, value in enumerate(self._values, start=1)}
        result = Result("")
        try:
            statements = _parse_short(text) if len(text) <= SYNCHRONOUS_CHARS_MAX else await run_in_thread(_parse_dynamic, text)
            for statement in statements:
                if missing := [name for name, *_ in statement.variables if name not in given]:
                    raise UndefinedParameterError(f"there is no parameter {missing[0]}")
                await run.frame.pause()
                parameters = [given[name] for name, *_ in statement.variables]
                result = await _run(run, statement, parameters, wanted if statement is statements[-1] else ALL)
        except SqlError as error:
            _add_text(error, "SQL statement", text)
            raise
        return result, lambda: _shown(run, list(given), list(given.values()))


def query_of(written: syntax.Sql | syntax.Dynamic, scope: Scope) -> Query | DynamicQuery:
    """Compile a statement in SQL, or EXECUTE."""
    return Query(written, scope) if isinstance(written, syntax.Sql) else DynamicQuery(written, scope)
