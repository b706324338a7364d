"""Binds JSON_EXISTS, JSON_VALUE, JSON_QUERY and JSON_TABLE.

    JSON_VALUE(d, '$.a' PASSING 1 AS x RETURNING int DEFAULT 7 ON ERROR)   ─▶   CAST(JSON_FOUND(d, '$.a', '[1, "7"]', plan) AS int)

Invariants:
- A DEFAULT is computed whether it is needed or not, so it may have no effects.
- In an index or a generated column, a call depends on the time zone only if its path converts times, or may compare unlike ones.

Not here: their evaluation (`dsdb.sql.functions.json.queries`).
"""

from collections import Counter
from collections.abc import Iterator, Sequence

from dsdb.sql.bind.scalars.binder import Binder
from dsdb.sql.bind.scalars.coerce import cast, coerce, is_unknown, to_domain
from dsdb.sql.bind.scalars.domains import rules_for
from dsdb.sql.bind.scalars.json_building import joined, or_null, piece_of
from dsdb.sql.bind.scalars.json_constructors import check_arguments, document_of, returned_type
from dsdb.sql.bind.scalars.overloads import make_call
from dsdb.sql.bind.scalars.set_functions import Columns, unpacked_texts
from dsdb.sql.bind.scalars.special_syntax import cast_to
from dsdb.sql.errors import CannotCoerceError, DatatypeMismatchError, DuplicateAliasError, FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.functions.casts import CastContext
from dsdb.sql.functions.formats import current_formats, is_formatted
from dsdb.sql.functions.json.path_methods import TIME_METHODS, ZONED
from dsdb.sql.functions.json.path_parser import parse_path
from dsdb.sql.functions.json.queries import Fallback, Level, Plan, Question, Wanted
from dsdb.sql.ir.properties import is_effect
from dsdb.sql.ir.relational import SubQuery
from dsdb.sql.ir.rewriting import has_node, nodes_in
from dsdb.sql.ir.scalars import ColumnRef, Scalar, case_of, conjunction, constant, constant_of, is_constant
from dsdb.sql.parse.dialect.json_nodes import JsonColumn, NestedColumns
from dsdb.sql.parse.parser import position_of
from dsdb.sql.types.json_text import quoted
from dsdb.sql.types.sql_type import BOOL, INT, JSONB, TEXT, SqlType
from dsdb.sql.types.styles.formats import DEFAULT_FORMATS
from dsdb.sqlglot_copy import exp

JSON_TABLE = "json_table"
_BEHAVIORS = {
    Question.EXISTS: ("ERROR", "TRUE", "FALSE", "UNKNOWN"),
    Question.VALUE: ("ERROR", "NULL", "DEFAULT"),
    Question.QUERY: ("ERROR", "NULL", "EMPTY ARRAY", "EMPTY OBJECT", "DEFAULT"),
}
_WRAPS_FROM = {"WITH UNCONDITIONAL WRAPPER": 1, "WITH CONDITIONAL WRAPPER": 2}
_DEFAULT_TYPES = {Question.EXISTS: BOOL, Question.VALUE: TEXT, Question.QUERY: JSONB}


class _Call:
    """One call, while its clauses are bound."""

    def __init__(self, node: exp.Expr, arguments: Sequence[exp.Expr], binder: Binder) -> None:
        check_arguments(node, arguments, 2)
        self._binder, self._position = binder, position_of(node)
        self._document = document_of(binder.bind(arguments[0]), JSONB, self._position)
        self._path = self._bind_path(arguments[1])
        self._paths = [constant_of(self._path) if is_constant(self._path) else ...]
        """The texts of all paths, or `...` for one that is computed."""
        self._given: list[Scalar] = []
        """The JSON of each variable and each DEFAULT."""
        self._variables = [self._variable(each) for each in node.args.get("passing") or ()]
        self.results: list[tuple[SqlType, Scalar | None]] = []
        """The type of each column, and its value for an error, unless that is raised."""

    def _bind_path(self, node: exp.Expr) -> Scalar:
        path = self._binder.bind(node)
        if not is_unknown(path) and not path.type.is_text:
            message = f"JSON path expression must be of type jsonpath, not of type {path.type.general_name}"
            raise DatatypeMismatchError(message, position=position_of(node))
        # A literal gets no type in a stored text, where PostgreSQL would not take it for a constant path.
        return constant(constant_of(path), TEXT) if is_constant(path) else coerce(path, TEXT)

    def _variable(self, node: exp.Expr) -> tuple[str, SqlType | None]:
        value = self._binder.bind(node.this)
        self._given.append(or_null(piece_of(value)))
        return node.expression.name, next((each for each in TIME_METHODS.values() if each.name is value.type.name), None)

    def wanted(self, node: exp.Expr, question: Question, name: str = "", path: str = "") -> Wanted:
        """Bind the clauses of a function or of a column."""
        type_ = returned_type(node, self._binder, _DEFAULT_TYPES[question])
        wraps_from, omits_quotes = _WRAPS_FROM.get(node.args.get("wrapper") or "", 0), node.args.get("quotes") == "OMIT QUOTES"
        if wraps_from and omits_quotes:
            raise SqlSyntaxError("SQL/JSON QUOTES behavior must not be specified when WITH WRAPPER is used", position=position_of(node))
        if question is Question.VALUE and node.args.get("format"):
            raise SqlSyntaxError("cannot specify FORMAT JSON in RETURNING clause of JSON_VALUE()", position=position_of(node))
        on_empty, _ = self._fallback(node, "on_empty", question, type_.base)
        on_error, instead = self._fallback(node, "on_error", question, type_.base)
        self.results.append((type_, None if on_error.words == "ERROR" else instead))
        self._paths += [path] if name else []
        return Wanted(question, type_.base, on_empty, on_error, wraps_from, omits_quotes, name, path)

    def _fallback(self, node: exp.Expr, clause: str, question: Question, type_: SqlType) -> tuple[Fallback, Scalar]:
        behavior, null = node.args.get(clause), constant(None, type_)
        if behavior is None:
            return Fallback("FALSE" if question is Question.EXISTS else "NULL"), null
        _check_behavior(behavior, clause, _BEHAVIORS[question])
        if behavior.expression is None:
            return Fallback(behavior.name), null
        value = self._default(behavior.expression)
        if is_json := value.type == JSONB and not type_.is_json:
            self._given.append(or_null(piece_of(value)))
        else:
            value = _converted_default(value, type_, position_of(behavior))
            self._given.append(or_null(piece_of(cast(value, TEXT, explicit=True))))
        return Fallback("DEFAULT", len(self._given) - 1, is_json), null if is_json else value

    def _default(self, node: exp.Expr) -> Scalar:
        binder = self._binder.within("a DEFAULT of SQL/JSON")
        value = binder.bind(node)
        if has_node(value, ColumnRef, SubQuery):
            raise DatatypeMismatchError("DEFAULT expression must not contain column references or sub-queries", position=position_of(node))
        if any(map(is_effect, nodes_in(value))):
            raise FeatureNotSupportedError("a DEFAULT of SQL/JSON cannot call a function with effects", position=position_of(node))
        return value

    def level(self, columns: Sequence[exp.Expr], path: str = "") -> Level:
        """Bind the columns of JSON_TABLE or of NESTED PATH."""
        own = [each for each in columns if isinstance(each, JsonColumn)]
        if sum(each.args.get("kind") == Question.ORDINALITY.value for each in own) > 1:
            raise SqlSyntaxError("only one FOR ORDINALITY column is allowed", position=position_of(own[-1]))
        self._paths += [path] if path else []
        wanted = tuple(map(self._column, own))
        nested = [self.level(each.args["columns"], each.args["path"].name) for each in columns if isinstance(each, NestedColumns)]
        return Level(wanted, tuple(nested), path)

    def _column(self, node: exp.Expr) -> Wanted:
        if node.args.get("kind") == Question.ORDINALITY.value:
            self.results.append((INT, None))
            return Wanted(Question.ORDINALITY, INT, name=node.name)
        type_ = returned_type(node, self._binder, TEXT).base
        is_query = type_.is_json or type_.is_row or type_.is_array or any(node.args.get(name) for name in ("format", "wrapper", "quotes"))
        question = Question.EXISTS if node.args.get("kind") else Question.QUERY if is_query else Question.VALUE
        return self.wanted(node, question, node.name, node.args["path"].name if node.args.get("path") else f"$.{quoted(node.name)}")

    def made(self, name: str, level: Level, *, is_silent: bool = True) -> Scalar:
        """Make the call of JSON_FOUND or JSON_ROWS."""
        formats = current_formats() if self._needs_formats() else DEFAULT_FORMATS
        plan = constant(Plan(level, tuple(self._variables), formats, is_silent).encoded(), TEXT)
        parts = [part for each in self._given for part in (constant(",", TEXT), each)][1:]
        given = joined([constant("[", TEXT), *parts, constant("]", TEXT)]) if parts else constant("[]", TEXT)
        return make_call(name, [self._document, self._path, given, plan], self._position).with_type(TEXT)

    def _needs_formats(self) -> bool:
        paths = [parse_path(each) for each in self._paths if isinstance(each, str)]
        zoned = {type_ in ZONED for _, type_ in self._variables if type_ is not None}
        if ... in self._paths or any(each.needs_zone(zoned) for each in paths):
            return True
        has_times = bool(zoned) or any(each.zoned for each in paths) or any(is_formatted(type_.base) for type_, _ in self.results)
        return has_times and not self._binder.context.is_fixed


def _check_behavior(node: exp.Expr, clause: str, allowed: Sequence[str]) -> None:
    if node.name not in allowed:
        message = f"invalid {clause.replace('_', ' ').upper()} behavior"
        raise SqlSyntaxError(message, hint=f"Use one of {', '.join(allowed)}.", position=position_of(node))


def _converted_default(value: Scalar, type_: SqlType, position: int | None) -> Scalar:
    try:
        return coerce(value, type_, CastContext.ASSIGNMENT) if type_.is_text or type_.is_bits else cast_to(value, type_)
    except CannotCoerceError, DatatypeMismatchError:
        message = f"cannot cast behavior expression of type {value.type.general_name} to {type_.general_name}"
        raise CannotCoerceError(message, position=position) from None


def _typed(text: Scalar, type_: SqlType, instead: Scalar | None) -> Scalar:
    """Convert the text of a result.  instead: replaces a value that violates a domain."""

    def convert(value: Scalar, base: SqlType) -> Scalar:
        value = value.with_type(base) if base.is_json else cast(value, base, explicit=False)
        holds = None if instead is None else conjunction([test for test, _ in rules_for(type_, value)])
        return value if holds is None or instead is None else case_of([(holds, value)], instead, value.type)

    return to_domain(text, type_, convert) if type_.has_domain else convert(text, type_)


def bind_query_call(node: exp.Expr, arguments: list[exp.Expr], binder: Binder) -> Scalar:
    """Bind JSON_EXISTS, JSON_VALUE or JSON_QUERY."""
    if node.name == JSON_TABLE:
        raise SqlSyntaxError("JSON_TABLE stands in FROM, and needs COLUMNS", position=position_of(node))
    call = _Call(node, arguments, binder)
    text = call.made("JSON_FOUND", Level((call.wanted(node, Question(node.name.upper())),)))
    return _typed(text, *call.results[0])


QUERY_CALLS = dict.fromkeys(("json_exists", "json_value", "json_query", JSON_TABLE), bind_query_call)


def table_columns(node: exp.Expr, binder: Binder) -> Columns:
    """Bind JSON_TABLE as a set-returning function."""
    call, on_error = _Call(node, node.expressions, binder), node.args.get("on_error")
    if not node.expressions[1].is_string:
        raise FeatureNotSupportedError("only string constants are supported in JSON_TABLE path specification", position=position_of(node))
    if on_error is not None:
        _check_behavior(on_error, "on_error", ("ERROR", "EMPTY ARRAY"))
    for name, count in Counter(_names(node)).items():
        if count > 1:
            raise DuplicateAliasError(f"duplicate JSON_TABLE column or path name: {name}", position=position_of(node))
    level = call.level(node.args["columns"])
    texts = unpacked_texts(call.made("JSON_ROWS", level, is_silent=on_error is None or on_error.name != "ERROR"), level.width)
    return [(name, _typed(text, *result)) for name, text, result in zip(_column_names(level), texts, call.results)]


def _names(node: exp.Expr) -> Iterator[str]:
    """Yield the names of the paths and columns in JSON_TABLE or NESTED PATH."""
    if node.args.get("path_name"):
        yield node.args["path_name"].name
    for each in node.args["columns"]:
        yield from _names(each) if isinstance(each, NestedColumns) else [each.name]


def _column_names(level: Level) -> list[str]:
    return [*(each.name for each in level.columns), *(name for nested in level.nested for name in _column_names(nested))]
