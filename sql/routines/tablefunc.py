"""The bodies of crosstab and connectby, of the extension tablefunc, and of ts_stat.

Invariants:
- Their queries run with the rights of the caller, only read, and see the rows as the calling statement does.
- As in PostgreSQL, values are compared by their texts, and get the types of the result from these.
"""

from collections import Counter
from collections.abc import Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any, TypeAlias

from dsdb.sql.catalog.code.routines import RoutineCall
from dsdb.sql.condition_names import condition_error
from dsdb.sql.errors import DatatypeMismatchError, DuplicateObjectError, InvalidParameterError, NullNotAllowedError
from dsdb.sql.functions.formats import formats_of
from dsdb.sql.functions.memory_limits import check_items, check_length
from dsdb.sql.routines.frame import Frame
from dsdb.sql.routines.plpgsql.queries import dynamic_statements
from dsdb.sql.session.state.result import Parameter
from dsdb.sql.types.search.documents import lexemes_of
from dsdb.sql.types.sql_type import INT, TEXT, UNKNOWN, SqlType
from dsdb.sql.types.text_format import text_reader, text_writer

_Texts: TypeAlias = list[str | None]
"""A row."""


class TableFunctionBody:
    """The body of one of these functions."""

    def __init__(self, call: RoutineCall) -> None:
        assert call.result.fields is not None, "the call has defined its columns"
        self._name, self._types = call.routine.name, call.result.fields.types

    async def run(self, frame: Frame, arguments: Sequence[Any]) -> list[tuple[Any, ...]]:
        """Return all rows."""
        table = _Table(frame, self._types)
        if self._name == "connectby":
            await _walk_tree(table, arguments)
        elif self._name == "ts_stat":
            await _count_lexemes(table, frame, *arguments)
        elif len(arguments) == 2 and isinstance(arguments[1], str):
            await _pivot_by_category(table, *arguments)
        else:
            await _pivot_in_order(table, arguments[0])
        return await table.values()


class _Table:
    """The result of one call, while it is made.  types: of its columns."""

    def __init__(self, frame: Frame, types: Sequence[SqlType]) -> None:
        self._frame, self._formats, self.types = frame, formats_of(frame.execution.session.settings), types
        self.rows: list[_Texts] = []

    async def query(self, text: str, *parameters: str) -> tuple[list[SqlType], list[_Texts]]:
        """Run a query.  Return the types of its columns, and its rows."""
        statements = await dynamic_statements(text, self._frame.execution.session.settings.string_rules, is_cursor=True)
        if len(statements) != 1:
            raise InvalidParameterError(f"{self._frame.call.routine.name} takes the text of one query")
        result, rows = await self._frame.run(statements[0], [Parameter(UNKNOWN, each) for each in parameters]), []
        writers = [text_writer(column.type, self._formats) for column in result.columns]
        for row in result.rows or ():
            rows.append([None if value is None else write(value) for write, value in zip(writers, row)])
            await self._frame.pause(0)
        return [column.type for column in result.columns], rows

    def add(self, beginning: _Texts) -> None:
        """Add a row, with NULL in its other columns.  Raises ProgramLimitError."""
        check_items((len(self.rows) + 1) * len(self.types))
        self.rows.append(beginning + [None] * (len(self.types) - len(beginning)))

    def check_types(self, given: Sequence[SqlType]) -> None:
        """Check the types of the first columns.  Raises DatatypeMismatchError."""
        for number, (ours, theirs) in enumerate(zip(self.types, given), start=1):
            if ours.base.general_name != theirs.base.general_name and not (ours.is_text and theirs.is_text):
                raise _wrong_columns(f"Column {number} must be of type {theirs.general_name}, not {ours.general_name}.")

    async def values(self) -> list[tuple[Any, ...]]:
        """Return the rows with their types."""
        readers, rows = [text_reader(type_.base, self._formats) for type_ in self.types], []
        domains = [(at, type_) for at, type_ in enumerate(self.types) if type_.has_domain]
        for texts in self.rows:
            rows.append(tuple([None if text is None else read(text) for read, text in zip(readers, texts)]))
            for at, type_ in domains:
                await self._frame.convert(rows[-1][at], type_.base, type_)
            await self._frame.pause(0)
        return rows


def _wrong_columns(detail: str) -> DatatypeMismatchError:
    return DatatypeMismatchError("invalid return type", detail=detail)


def _wrong_source() -> InvalidParameterError:
    return InvalidParameterError("invalid crosstab source data query", hint="Select the name of the row, the category and the value.")


async def _pivot_in_order(table: _Table, source: str) -> None:
    """Make a row of each run of rows with one name, with their values from left to right."""
    types, rows = await table.query(source)
    if not rows:
        return
    if len(types) != 3:
        raise _wrong_source()
    if len(table.types) < 2:
        raise _wrong_columns("The result needs at least two columns.")
    table.check_types([types[0], *[types[2]] * len(table.types)])
    for name, run in groupby(rows, itemgetter(0)):
        table.add([name, *[row[2] for row in run]][: len(table.types)])


async def _pivot_by_category(table: _Table, source: str, categories: str) -> None:
    """Do the same with a column for each category.  Further columns before the category come from the first row of the run."""
    places: dict[str | None, int] = {}
    for category, *others in (await table.query(categories))[1]:
        if others:
            raise InvalidParameterError("the query of categories must return one column")
        if category is None:
            raise NullNotAllowedError("crosstab category value must not be null")
        if category in places:
            raise DuplicateObjectError(f'duplicate category name "{category}"')
        places[category] = len(places)
    types, rows = await table.query(source)
    if not rows:
        return
    if not places:
        raise condition_error("cardinality_violation", "the query of categories must return at least one row")
    if (kept := len(types) - 2) < 1:
        raise _wrong_source()
    if len(table.types) != kept + len(places):
        raise _wrong_columns(f"The result needs {kept + len(places)} columns, not {len(table.types)}.")
    for row in rows:
        if not table.rows or table.rows[-1][0] != row[0]:
            table.add(row[:kept])
        if row[-2] in places:
            table.rows[-1][kept + places[row[-2]]] = row[-1]


async def _walk_tree(table: _Table, arguments: Sequence[Any]) -> None:
    """List a row and its descendants, depth first.  The names among the arguments are SQL, as in PostgreSQL."""
    has_branch = isinstance(arguments[-1], str)
    relation, key, parent, *order, start, depth_max, separator = arguments if has_branch else (*arguments, "")
    wanted = [table.types[0], table.types[0], INT, *[TEXT] * has_branch, *[INT] * len(order)]
    if len(table.types) != len(wanted):
        raise _wrong_columns(f"The result needs {len(wanted)} columns, not {len(table.types)}.")
    table.check_types(wanted)
    query = " ORDER BY ".join([f"SELECT {key}, {parent} FROM {relation} WHERE {parent} = $1 AND {key} <> {parent}", *order])
    pending: list[tuple[Any, str | None, int]] = [(start, None, 0)]
    branch, chars = list[str](), 0
    while pending:
        own, above, level = pending.pop()
        if own in branch[:level]:
            raise condition_error("invalid_recursion", "infinite recursion detected")
        branch[level:] = [own]
        shown = [separator.join(branch)] if has_branch else []
        check_length(chars := chars + sum(map(len, shown)))
        table.add([own, above, str(level), *shown, *[str(len(table.rows) + 1)] * len(order)])
        if not 0 < int(depth_max) <= level:
            types, rows = await table.query(query, own)
            table.check_types(types[:2] if rows else ())
            pending += [(row[0], row[1], level + 1) for row in reversed(rows) if row[0] is not None]


async def _count_lexemes(table: _Table, frame: Frame, source: str, letters: str = "") -> None:
    """List each lexeme with the numbers of its documents and of its occurrences.  letters: the weights that count, if not all do."""
    types, rows = await table.query(source)
    if [each.base.general_name for each in types] != ["tsvector"]:
        raise InvalidParameterError("ts_stat query must return one tsvector column")
    weights = {weight for weight, cases in enumerate(("Dd", "Cc", "Bb", "Aa")) if any(each in letters for each in cases)}
    documents, entries = Counter[str](), Counter[str]()
    for (document,) in rows:
        for lexeme, places in lexemes_of(document or "").items():
            if count := sum(weight in weights for _, weight in places) if weights else len(places) or 1:
                documents[lexeme] += 1
                entries[lexeme] += count
        await frame.pause(0)
    for lexeme, count in documents.items():
        table.add([lexeme, str(count), str(entries[lexeme])])
