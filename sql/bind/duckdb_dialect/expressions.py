"""Translates scalar expressions: one rule for each kind of node."""

import re
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Any

from dsdb.sql.bind.duckdb_dialect.calls import call, comprehension, condition, packed_struct
from dsdb.sql.bind.duckdb_dialect.functions import argument, called, interval
from dsdb.sql.bind.duckdb_dialect.nested import map_of, member
from dsdb.sql.bind.duckdb_dialect.scope import Query, Scope, select
from dsdb.sql.bind.duckdb_dialect.signatures import applied
from dsdb.sql.bind.duckdb_dialect.values import (
    EXACT,
    NULL,
    NUMBERS,
    Has,
    Value,
    cast,
    combined,
    comparable,
    filled,
    kind_of,
    list_of,
    listed,
    opened,
    string,
    try_cast,
    unified,
)
from dsdb.sql.errors import SqlSyntaxError, UndefinedParameterError
from dsdb.sql.parse.duckdb_parser import construct_name, refusal
from dsdb.sql.text.names import quoted_name
from dsdb.sqlglot_copy import exp

COMPARISONS: dict[type, str] = {
    exp.EQ: "=",
    exp.NEQ: "<>",
    exp.LT: "<",
    exp.LTE: "<=",
    exp.GT: ">",
    exp.GTE: ">=",
    exp.NullSafeEQ: "IS NOT DISTINCT FROM",
    exp.NullSafeNEQ: "IS DISTINCT FROM",
}
_OPERATORS: dict[type, str] = {
    exp.Add: "+",
    exp.Sub: "-",
    exp.Mul: "*",
    exp.Div: "/",
    exp.IntDiv: "//",
    exp.Mod: "%",
    exp.Pow: "pow",
    exp.DPipe: "||",
    exp.BitwiseAnd: "&",
    exp.BitwiseOr: "|",
    exp.BitwiseLeftShift: "<<",
    exp.BitwiseRightShift: ">>",
    exp.BitwiseNot: "~",
    exp.ArrayContainsAll: "list_has_all",
    exp.ArrayOverlaps: "list_has_any",
    exp.Glob: "glob",
    exp.JSONExtract: "json_extract",
    exp.JSONExtractScalar: "json_extract_string",
    exp.StartsWith: "starts_with",
    exp.RegexpLike: "regexp_matches",
    exp.SimilarTo: "regexp_full_match",
}
_TYPES = {
    **{name: name for name in ("BOOLEAN", "SMALLINT", "BIGINT", "FLOAT", "DOUBLE", "DATE", "TIME", "INTERVAL", "UUID", "JSON", "VARCHAR")},
    "INT": "INTEGER",
    "INT128": "HUGEINT",
    "TEXT": "VARCHAR",
    "VARBINARY": "BLOB",
    "JSONB": "jsonb",
    "TIMESTAMP": "TIMESTAMP",
    "TIMESTAMPNTZ": "TIMESTAMP",
    "TIMESTAMPTZ": "TIMESTAMPTZ",
}


def translate_value(node: exp.Expr, scope: Scope) -> Value:
    """Translate an expression.  Raises SqlErrors, QuestionError."""
    if type(node) not in _RULES:
        raise refusal(f"{construct_name(node)} at this place")
    return _RULES[type(node)](node, scope)


def _number(text: str) -> Value:
    if not re.fullmatch(r"-?[0-9]{1,38}(\.[0-9]*)?([eE][+-]?[0-9]+)?", text):
        raise refusal(f"the number {text[:40]}")
    digits = sum(map(str.isdigit, text))
    if "e" in text.lower() or digits > 38:
        return Value(f"('{text}'::float8)", "DOUBLE", literal=text)
    if "." in text:
        scale = len(text.partition(".")[2])
        return Value(f"(({text})::numeric({digits},{scale}))", f"DECIMAL({digits},{scale})", literal=text)
    type_ = "INTEGER" if abs(int(text)) < 2**31 else "BIGINT" if abs(int(text)) < 2**63 else "HUGEINT"
    return Value(f"({text})", type_, literal=text)


def _negated(node: exp.Neg, scope: Scope) -> Value:
    value = scope.value(node.this)
    is_number = value.kind in NUMBERS and value.literal is not None
    return _number(f"-{value.literal}".removeprefix("--")) if is_number else applied("-", value)


def _parameter(node: exp.Placeholder, scope: Scope) -> Value:
    types = scope.translation.parameters
    if not node.name.isdecimal() or not 0 < int(node.name[:9]) <= len(types):
        raise UndefinedParameterError(f"there is no parameter ${node.name}")
    value = Value(f"${node.name}", types[int(node.name) - 1], is_argument=scope.translation.is_stored)
    # psycopg sends an integer in the smallest type that holds it.
    return cast(value, "INTEGER") if value.type == "SMALLINT" else value


def _column(node: exp.Column, scope: Scope) -> Value:
    return scope.find_path([each.name for each in node.parts]).value if isinstance(node.this, exp.Identifier) else scope.value(node.this)


def _dot(node: exp.Dot, scope: Scope) -> Value:
    if isinstance(node.this, exp.Identifier) and isinstance(node.expression, exp.Identifier):
        return scope.find_path([node.this.name, node.expression.name]).value
    if isinstance(node.expression, exp.Identifier):
        return member(scope.value(node.this), string(node.expression.name))
    return call(node, scope)


def _type(node: exp.DataType, scope: Scope) -> str:
    name, parameters = node.this.name, node.expressions
    if name == "ARRAY" and parameters:
        return list_of(_type(parameters[0], scope))
    if name == "DECIMAL" and 0 < len(parameters) < 3 and all(each.name.isdecimal() for each in parameters):
        return f"DECIMAL({parameters[0].name},{parameters[1].name if parameters[1:] else 0})"
    if name == "USERDEFINED" and not parameters:
        [(_, type_)] = scope.translation.ask(f"SELECT NULL::{quoted_name(node.text('kind').lower())}")
        if not type_.isupper():
            return type_
    if name not in _TYPES or parameters:
        raise refusal(f"the type {node.sql('duckdb')}")
    return _TYPES[name]


def _cast(node: exp.Cast, scope: Scope) -> Value:
    value, type_ = scope.value(node.this), _type(node.to, scope)
    return called("to_json", value) if type_ == "JSON" and value.kind in ("STRUCT", "MAP", "LIST") else cast(value, type_)


def _interval(node: exp.Interval, scope: Scope) -> Value:
    value = scope.value(node.this)
    if node.args.get("fraction_in_string"):
        return cast(string(f"{value.literal} {node.text('unit')}"), "INTERVAL")
    return interval(node.text("unit"), value) if node.args.get("unit") else cast(value, "INTERVAL")


def _connected(node: exp.Connector, scope: Scope) -> Value:
    values = [condition(each, scope) for each in node.flatten(unnest=False)]
    return combined(f" {node.key.upper()} ".join([each.sql for each in values]), "BOOLEAN", values)


def compared(sign: str, left: Value, right: Value) -> Value:
    """Translate a comparison."""
    if "enum" in (left.kind, right.kind) and left.type != right.type:
        left, right = argument(left, "VARCHAR"), argument(right, "VARCHAR")
    return filled(f"{{0}} {sign} {{1}}", "BOOLEAN", *comparable([left, right]))


def _comparison(node: exp.Binary, scope: Scope) -> Value:
    if isinstance(node, exp.EQ) and isinstance(node.this, exp.Tuple):
        return _row_in(exp.In(this=node.this.copy(), expressions=[node.expression.copy()]), scope)
    sign, left, right = COMPARISONS[type(node)], scope.value(node.this), node.expression
    if not isinstance(right, exp.Any | exp.All):
        return compared(sign, left, scope.value(right))
    if isinstance(right.this, exp.Query):
        return _quantified(left, f"{sign} {right.key}", right.this, scope)
    items = opened(scope.value(right.this))
    left = unified([left, Value("", items.type.removesuffix("[]"))])[0]
    return filled(f"{{0}} {sign} {right.key}(coalesce({{1}}, '{{{{}}}}'))", "BOOLEAN", left, argument(items, list_of(left.type)))


def _subquery(node: exp.Expr, scope: Scope) -> tuple[Query, Value]:
    used, calls = len(scope.used), scope.translation.volatile_calls
    query = scope.query(node)
    value = combined(query.sql, query.types[0], [each.value for each in scope.used[used:]])
    return query, value._replace(has=value.has | Has.VOLATILE) if scope.translation.volatile_calls > calls else value


def _quantified(left: Value, operator: str, node: exp.Expr, scope: Scope) -> Value:
    query, rows = _subquery(node, scope)
    source = scope.source(query)
    if len(source.columns) != 1:
        raise SqlSyntaxError("subquery has too many columns")
    left, right = comparable([left, source.columns[0].value])
    if right.type != rows.type:
        query = select([source.columns[0]._replace(value=right)], f"FROM {source.sql}")
    return combined(f"{left.sql} {operator} ({query.sql})", "BOOLEAN", [left, rows])


def _row_in(node: exp.In, scope: Scope) -> Value:
    """Translate (a, b) IN (…).  Two NULLs are equal in a list of rows, but not with a sub-query."""
    lefts = list(map(scope.value, node.this.expressions))
    if node.args.get("query"):
        query, rows = _subquery(node.args["query"], scope)
        if any(left.type != type_ and not {left.kind, kind_of(type_)} <= set(EXACT) for left, type_ in zip(lefts, query.types)):
            raise refusal("IN of rows with different types")
        return combined(f"({listed(lefts)}) IN {rows.sql}", "BOOLEAN", [*lefts, rows])
    if not node.expressions or not all(isinstance(row, exp.Tuple) and len(row.expressions) == len(lefts) for row in node.expressions):
        raise refusal("this form of IN")
    tests = [
        [compared("IS NOT DISTINCT FROM", left, scope.value(right)) for left, right in zip(lefts, row.expressions)]
        for row in node.expressions
    ]
    return combined(" OR ".join([" AND ".join([each.sql for each in row]) for row in tests]), "BOOLEAN", chain(*tests))


def _in(node: exp.In, scope: Scope) -> Value:
    if isinstance(node.this, exp.Tuple):
        return _row_in(node, scope)
    left = scope.value(node.this)
    if node.args.get("query"):
        return _quantified(left, "IN", node.args["query"], scope)
    if node.args.get("field"):
        return called("contains", scope.value(node.args["field"]), left)
    values = comparable([left, *map(scope.value, node.expressions)])
    return combined(f"{values[0].sql} IN ({listed(values[1:])})", "BOOLEAN", values)


def _is(node: exp.Is, scope: Scope) -> Value:
    value = scope.value(node.this) if isinstance(node.expression, exp.Null) else condition(node.this, scope)
    return filled("{0} IS NOT {1}" if node.args.get("negate") else "{0} IS {1}", "BOOLEAN", value, scope.value(node.expression))


def _like(node: exp.Expr, scope: Scope) -> Value:
    node, escape = (node.this, scope.value(node.expression)) if isinstance(node, exp.Escape) else (node, string(""))
    if not isinstance(node, exp.Like | exp.ILike):
        raise refusal("ESCAPE without LIKE")
    text, pattern = [argument(each, "VARCHAR") for each in _parts(node, scope, "this", "expression")]
    # DuckDB has no escape character by default.
    is_plain = escape.literal == "" and pattern.literal is not None and "\\" not in pattern.literal
    template = f"{{0}} {'NOT ' if node.args.get('negate') else ''}{node.key} {{1}}{'' if is_plain else ' ESCAPE {2}'}"
    return filled(template, "BOOLEAN", text, pattern, escape)


def _case(node: exp.Case | exp.If, scope: Scope) -> Value:
    branches, default = (node.args["ifs"], node.args.get("default")) if isinstance(node, exp.Case) else ([node], node.args.get("false"))
    tested = scope.value(node.this) if isinstance(node, exp.Case) and node.this else None
    tests = [condition(each.this, scope) if tested is None else compared("=", tested, scope.value(each.this)) for each in branches]
    results = unified([*[scope.value(each.args["true"]) for each in branches], scope.value(default) if default else NULL])
    whens = " ".join([f"WHEN {test.sql} THEN {result.sql}" for test, result in zip(tests, results)])
    return combined(f"CASE {whens} ELSE {results[-1].sql} END", results[0].type, tests + results)


def _array(node: exp.Array, scope: Scope) -> Value:
    if len(node.expressions) == 1 and isinstance(first := node.expressions[0], exp.Comprehension):
        return comprehension(first.args["iterator"], [first.expression], first.this, first.args.get("condition") or None, scope)
    return called("list_value", *map(scope.value, node.expressions))


def _subscript(node: exp.Bracket, scope: Scope) -> Value:
    if len(node.expressions) == 1 and isinstance(part := node.expressions[0], exp.Slice):
        ends = [scope.value(end) if end else _number(default) for end, default in ((part.this, "1"), (part.expression, "-1"))]
        return called("list_slice", scope.value(node.this), *ends)
    value, *keys = map(scope.value, [node.this, *node.expressions])
    value = opened(value)
    return called("struct_extract" if value.kind in ("STRUCT", "MAP", "JSON") else "list_extract", value, *keys)


def _map(node: exp.ToMap, scope: Scope) -> Value:
    if isinstance(bracket := node.this, exp.Bracket):
        # sqlglot puts the subscript inside.
        return _subscript(exp.Bracket(this=exp.ToMap(this=bracket.this.copy()), expressions=bracket.copy().expressions), scope)
    pairs = node.this.expressions
    if not isinstance(node.this, exp.Struct) or not all(isinstance(each, exp.PropertyEQ) for each in pairs):
        raise refusal("this form of MAP")
    return map_of([scope.value(each.this) for each in pairs], [scope.value(each.expression) for each in pairs])


def _map_of_lists(node: exp.Map, scope: Scope) -> Value:
    lists = [list(map(scope.value, each.expressions)) for each in map(node.args.get, ("keys", "values")) if isinstance(each, exp.Array)]
    if len(lists) != 2 or len(lists[0]) != len(lists[1]):
        raise refusal("this form of MAP")
    return map_of(lists[0], lists[1])


def _trim(node: exp.Trim, scope: Scope) -> Value:
    return called({"LEADING": "ltrim", "TRAILING": "rtrim"}.get(node.text("position"), "trim"), *_parts(node, scope, "this", "expression"))


def _parts(node: exp.Expr, scope: Scope, *names: str) -> Sequence[Value]:
    return [scope.value(node.args[name]) for name in names if node.args.get(name)]


_RULES: dict[type, Callable[[Any, Scope], Value]] = {
    **dict.fromkeys(COMPARISONS, _comparison),
    **dict.fromkeys(_OPERATORS, lambda node, scope: called(_OPERATORS[type(node)], *_parts(node, scope, "this", "expression"))),
    **dict.fromkeys((exp.Anonymous, exp.Window, exp.Filter, exp.WithinGroup, exp.Unnest), call),
    **dict.fromkeys((exp.Like, exp.ILike, exp.Escape), _like),
    **dict.fromkeys((exp.And, exp.Or), _connected),
    **dict.fromkeys((exp.Case, exp.If), _case),
    exp.Literal: lambda node, _: string(node.this) if node.is_string else _number(node.this),
    exp.RawString: lambda node, _: string(node.this),
    exp.Null: lambda *_: NULL,
    exp.Boolean: lambda node, _: Value("TRUE" if node.this else "FALSE", "BOOLEAN"),
    exp.CurrentDate: lambda *_: called("today"),
    exp.CurrentTimestamp: lambda *_: called("now"),
    exp.CurrentUser: lambda *_: Value("(current_user::text)", "VARCHAR"),
    exp.Placeholder: _parameter,
    exp.Column: _column,
    exp.Identifier: lambda node, scope: scope.find(node.name).value,
    exp.Dot: _dot,
    exp.Paren: lambda node, scope: scope.value(node.this),
    exp.Neg: _negated,
    exp.Not: lambda node, scope: filled("NOT {0}", "BOOLEAN", condition(node.this, scope)),
    exp.Cast: _cast,
    exp.TryCast: lambda node, scope: try_cast(scope.value(node.this), _type(node.to, scope)),
    exp.Interval: _interval,
    exp.Is: _is,
    exp.In: _in,
    exp.Between: lambda node, scope: filled("{0} BETWEEN {1} AND {2}", "BOOLEAN", *comparable(_parts(node, scope, "this", "low", "high"))),
    **dict.fromkeys((exp.Subquery, exp.Select), lambda node, scope: _subquery(node, scope)[1]),
    exp.Exists: lambda node, scope: filled("EXISTS {0}", "BOOLEAN", _subquery(node.this, scope)[1]),
    exp.Array: _array,
    exp.Bracket: _subscript,
    exp.Struct: lambda node, scope: packed_struct(node.expressions, scope),
    exp.Map: _map_of_lists,
    exp.ToMap: _map,
    exp.Extract: lambda node, scope: called("date_part", string(node.name), scope.value(node.expression)),
    exp.AtTimeZone: lambda node, scope: called("timezone", *_parts(node, scope, "zone", "this")),
    exp.Substring: lambda node, scope: called("substring", *_parts(node, scope, "this", "start", "length")),
    exp.StrPosition: lambda node, scope: called("strpos", *_parts(node, scope, "this", "substr")),
    exp.Trim: _trim,
}
