"""Evaluates JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE (`dsdb.sql.bind.scalars.json_queries`).

    JSON_FOUND(document, path, given, plan)    the text of the result
    JSON_ROWS(document, path, given, plan)     a JSON array of rows, each an array of such texts

`plan` has all clauses.  `given` is a JSON array with the values of PASSING, and after them those of the DEFAULTs.

Invariants:
- Each text is valid for its type, so the cast that follows cannot fail, and ON ERROR covers conversions.
"""

import base64
import enum
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache, partial
from typing import Any

import msgspec

from dsdb.large_imports import deferrable_imports
from dsdb.sql.errors import DatatypeMismatchError, NoJsonItemError, ScalarRequiredError, SeveralJsonItemsError, SqlError
from dsdb.sql.functions.json.path import VALUE_ERRORS, Run, finds_any, plain_value
from dsdb.sql.functions.json.path_methods import Moment, moment_of
from dsdb.sql.functions.json.path_parser import parse_path
from dsdb.sql.functions.memory_limits import check_length
from dsdb.sql.functions.registry import define
from dsdb.sql.types.json_text import jsonb_text, value_of
from dsdb.sql.types.sql_type import INT, SqlType
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS, Formats
from dsdb.sql.types.text_format import text_reader, text_writer

with deferrable_imports():
    from dsdb.sql.functions.json.to_rows import json_reader


class Question(enum.Enum):
    """What a function or a column makes of the items at its path."""

    EXISTS = "JSON_EXISTS"
    VALUE = "JSON_VALUE"
    QUERY = "JSON_QUERY"
    ORDINALITY = "FOR ORDINALITY"


class Fallback(msgspec.Struct, frozen=True, array_like=True):
    """ON EMPTY or ON ERROR.  words: as written; place: of a DEFAULT among the given values; is_json: that is JSON, and no text."""

    words: str = "NULL"
    place: int = 0
    is_json: bool = False


class Wanted(msgspec.Struct, frozen=True, array_like=True):
    """A result, or a column.  wraps_from: the least number of items that get an array around them, 0 for never."""

    question: Question
    type: SqlType
    on_empty: Fallback = Fallback()
    on_error: Fallback = Fallback()
    wraps_from: int = 0
    omits_quotes: bool = False
    name: str = ""
    path: str = ""


class Level(msgspec.Struct, frozen=True, array_like=True):
    """The columns for the items at a path.  Those of the nested levels follow its own."""

    columns: tuple[Wanted, ...]
    nested: "tuple[Level, ...]" = ()
    path: str = ""

    @property
    def width(self) -> int:
        """The number of its columns, with the nested ones."""
        return len(self.columns) + sum(each.width for each in self.nested)


class Plan(msgspec.Struct, frozen=True, array_like=True):
    """The clauses of a call.  variables: each with its type, if that is a date or a time; is_silent: a path that fails gives no rows."""

    level: Level
    variables: tuple[tuple[str, SqlType | None], ...] = ()
    formats: Formats = DEFAULT_FORMATS
    is_silent: bool = True

    def encoded(self) -> str:
        """Return the last argument of the call."""
        return base64.b64encode(msgspec.msgpack.encode(msgspec.structs.replace(self, formats=self.formats.shortened))).decode()


_CONSTANTS: dict[str, Any] = {"EMPTY ARRAY": [], "EMPTY OBJECT": {}, "TRUE": True, "FALSE": False}
_PLANS_MAX = 1_024
"""Size of the cache of compiled plans."""
_PUNCTUATION_CHARS = len('"",')


class _Column:
    """Computes the text of a result, or of a column."""

    def __init__(self, wanted: Wanted, formats: Formats) -> None:
        self.wanted, self._formats, type_ = wanted, formats, wanted.type
        self._parse, self._write = text_reader(type_, formats), text_writer(type_, formats)
        self._read = json_reader(type_, partial(text_reader, formats=formats)) if type_.is_row or type_.is_array else None
        self._place = f' for column "{wanted.name}"' if wanted.name else f" in {wanted.question.value}"

    def text(self, item: Any, path: str, run: Run, given: Sequence[Any]) -> str | None:
        """Return the text for a path within an item.  Raises SqlErrors."""
        wanted, compiled = self.wanted, parse_path(path)
        run = compiled.run(item, run.variables, run.zone)
        try:
            if wanted.question is Question.EXISTS:
                return self._of_truth(finds_any(compiled.items, run))
            if found := list(compiled.items(run)):
                return self._of_scalar(found) if wanted.question is Question.VALUE else self._of_items(found)
        except SqlError as error:
            if wanted.on_error.words == "ERROR" or not error.sqlstate.startswith("22"):
                raise
            return self._instead(wanted.on_error, "ON ERROR", given)
        if wanted.on_empty.words == "ERROR":
            raise NoJsonItemError(f"no SQL/JSON item found for specified path{self._place if wanted.name else ''}")
        return self._instead(wanted.on_empty, "ON EMPTY", given)

    def _valid(self, text: str) -> str:
        value = self._parse(text)
        return str(value) if self.wanted.type.is_json else text

    def _of_truth(self, truth: bool) -> str:
        return self._valid(str(int(truth)) if self.wanted.type == INT else str(truth).lower())

    def _of_scalar(self, found: Sequence[Any]) -> str | None:
        item = found[0]
        if len(found) > 1 or isinstance(item, dict | list):
            error = SeveralJsonItemsError if len(found) > 1 else ScalarRequiredError
            raise error(f"JSON path expression{self._place} must return single scalar item")
        if item is None:
            return None
        if self.wanted.type.is_json:
            return jsonb_text(plain_value(item))
        if type(item) is Moment:
            return self._valid(text_writer(item.type, self._formats)(item.datum))
        return self._valid(item if isinstance(item, str) else "ft"[item] if isinstance(item, bool) else jsonb_text(item))

    def _of_items(self, found: Sequence[Any]) -> str | None:
        if 0 < self.wanted.wraps_from <= len(found):
            return self._of_json(list(map(plain_value, found)))
        if len(found) > 1:
            hint = "Add WITH WRAPPER to get the items as an array."
            raise SeveralJsonItemsError(
                f"JSON path expression{self._place} must return single item when no wrapper is requested", hint=hint
            )
        item = plain_value(found[0])
        return self._valid(item if isinstance(item, str) else jsonb_text(item)) if self.wanted.omits_quotes else self._of_json(item)

    def _of_json(self, item: Any) -> str | None:
        text = jsonb_text(item)
        if self._read is None:
            return text if self.wanted.type.is_json else self._valid(text)
        # A string keeps its quotes here, so it is no more an array or a row than a number is.
        return self._write(self._read(text if isinstance(item, dict | list) else "0", None))

    def _instead(self, fallback: Fallback, event: str, given: Sequence[Any]) -> str | None:
        if fallback.words in ("NULL", "UNKNOWN"):
            return None
        value = given[fallback.place] if fallback.words == "DEFAULT" else _CONSTANTS[fallback.words]
        if fallback.words == "DEFAULT" and (value is None or not fallback.is_json):
            return None if value is None else str(value)
        try:
            return self._of_truth(value) if self.wanted.question is Question.EXISTS else self._of_json(value)
        except SqlError as error:
            message = f"could not coerce {event} expression ({fallback.words}) to the RETURNING type"
            raise DatatypeMismatchError(message, detail=error.message) from None


class _Rows:
    """Computes the rows of a level."""

    def __init__(self, level: Level, plan: Plan) -> None:
        self.level, self._is_silent = level, plan.is_silent
        self.columns = [_Column(each, plan.formats) for each in level.columns]
        self._nested = [_Rows(each, plan) for each in level.nested]
        self._nested_width = level.width - len(level.columns)

    def rows(self, parent: Any, path: str, run: Run, given: Sequence[Any]) -> Iterator[list[str | None]]:
        """Yield the rows for a path.  An item has those of each nested level in turn, or one row if these have none."""
        compiled = parse_path(path)
        try:
            items = list(compiled.items(compiled.run(parent, run.variables, run.zone)))
        except VALUE_ERRORS:
            if not self._is_silent:
                raise
            return
        for number, item in enumerate(map(plain_value, items), start=1):
            own = [
                str(number) if each.wanted.question is Question.ORDINALITY else each.text(item, each.wanted.path, run, given)
                for each in self.columns
            ]
            before, is_alone = 0, True
            for nested in self._nested:
                width = nested.level.width
                for row in nested.rows(item, nested.level.path, run, given):
                    is_alone = False
                    yield [*own, *[None] * before, *row, *[None] * (self._nested_width - before - width)]
                before += width
            if is_alone:
                yield [*own, *[None] * self._nested_width]


@lru_cache(_PLANS_MAX)
def _compiled(encoded: str) -> tuple[Plan, _Rows]:
    plan = msgspec.msgpack.decode(base64.b64decode(encoded), type=Plan)
    return plan, _Rows(plan.level, plan)


def _evaluating(compute: Callable[[_Rows, Any, str, Run, Sequence[Any]], str | None]) -> Callable[[str, str, str, str], str | None]:
    def evaluate(document: str, path: str, values: str, encoded: str) -> str | None:
        (plan, rows), given = _compiled(encoded), value_of(values)
        zone = plan.formats.zone
        # The first of two variables with one name wins.
        variables = {
            name: value if type_ is None or value is None else moment_of(value, type_, zone)
            for (name, type_), value in reversed(list(zip(plan.variables, given)))
        }
        return compute(rows, value_of(document), path, Run(None, variables, True, True, zone=zone), given)

    return evaluate


def _table_text(table: _Rows, document: Any, path: str, run: Run, given: Sequence[Any]) -> str:
    """Return the rows as JSON.  Raises ProgramLimitError, also for a small document: nested rows repeat their parent's columns."""
    rows, length = [], 0
    for row in table.rows(document, path, run, given):
        length += sum([len(text or "") + _PUNCTUATION_CHARS for text in row])
        check_length(length)
        rows.append(row)
    return msgspec.json.encode(rows).decode()


define(
    "JSON_FOUND(jsonb, text, text, text) -> text since=4",
    duckdb="{udf}",
    evaluate=_evaluating(lambda rows, *rest: rows.columns[0].text(*rest)),
)
define("JSON_ROWS(jsonb, text, text, text) -> text since=4", duckdb="{udf}", evaluate=_evaluating(_table_text))
