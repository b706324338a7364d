"""Stores and reads macros and variables.

A macro is a function `"macro#name"()` that returns its definition.  So it has an owner and privileges, and is in dumps and backups.
A variable is a setting `duckdb.name` of the session, which has its type and the text of its value.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from dsdb.sql.bind.duckdb_dialect.scope import Scope, Wanted
from dsdb.sql.bind.duckdb_dialect.values import NULL, Value, own_type, settled
from dsdb.sql.errors import SqlSyntaxError, StatementTooComplexError, UndefinedFunctionError
from dsdb.sql.parse.duckdb_parser import parse_duckdb, refusal
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.text.scanner import masked, written
from dsdb.sqlglot_copy import exp

EXPANSIONS_MAX = 200
"""In one statement.  Macros that call each other could take exponential time."""

_DEFINITION = re.compile(r"(?P<parameters>\(.*?\))\s*as\b(?P<table>\s*table\b)?(?P<body>.*)", re.IGNORECASE | re.DOTALL)
_VARIABLE_TYPE = re.compile(r"[A-Z]+(\([\d*]+,\d+\))?(\[\])?")


def function_name(macro: str) -> str:
    """Return the name of the function that stores a macro."""
    return f"macro#{macro.lower()}"


def parse_macro(definition: str) -> tuple[dict[str, exp.Expr | None], exp.Expr, bool]:
    """Return the parameters with their defaults, the body, and whether that is a table.  definition: the text after the name."""
    if (found := _DEFINITION.match(masked(definition))) is None:
        raise SqlSyntaxError("a macro needs (parameters) AS expression, or (parameters) AS TABLE query")
    nodes = parse_duckdb(f"SELECT f{written(definition, found, 'parameters')}").expressions[0].expressions
    if not all(isinstance(each, exp.Column | exp.PropertyEQ) for each in nodes):
        raise refusal("this parameter of a macro")
    text = written(definition, found, "body")
    body = parse_duckdb(text) if found["table"] else parse_duckdb(f"SELECT ({text}\n)").expressions[0]
    return {each.name.lower(): each.expression for each in nodes}, body, bool(found["table"])


def expanded_macro(name: str, nodes: Sequence[exp.Expr], scope: Scope, *, is_table: bool) -> tuple[exp.Expr, Scope] | None:
    """Return the body of a macro and the scope with its arguments; None if no macro has the name."""
    translation, function = scope.translation, quoted_name(function_name(name))
    if not translation.ask(f"SELECT 1 WHERE to_regproc({quoted_text(function)}) IS NOT NULL", Wanted.ROWS):
        return None
    translation.expansions += 1
    if translation.expansions > EXPANSIONS_MAX:
        raise StatementTooComplexError(f"a statement can call macros at most {EXPANSIONS_MAX} times")
    [(definition,)] = translation.ask(f"SELECT (SELECT {function}())", Wanted.ROWS)
    defaults, body, gives_table = parse_macro(definition)
    given = dict(
        (node.name.lower(), node.expression) if isinstance(node, exp.PropertyEQ) else (parameter, node)
        for parameter, node in zip(defaults, nodes)
    )
    arguments = {parameter: scope.value(node) for parameter, node in (defaults | given).items() if node is not None}
    if gives_table != is_table or len(given) < len(nodes) or arguments.keys() != defaults.keys():
        raise UndefinedFunctionError(f"this call does not fit the {'table ' * gives_table}macro {name}({', '.join(defaults)})")
    for output in [each for select in body.find_all(exp.Select) for each in select.expressions] if is_table else ():
        if not output.alias and any(each.name.lower() in arguments for each in output.find_all(exp.Column)):
            raise refusal("a parameter of a macro in an output without an alias")
    return body, replace(scope, arguments=arguments)


def assignment(name: str, value: Value, scope: Scope) -> str:
    """Translate SET VARIABLE."""
    value = settled(value)
    if not _VARIABLE_TYPE.fullmatch(value.type):
        raise refusal(f"a variable of type {value.kind}")
    [(text,)] = scope.translation.ask(f"SELECT concat('{value.type}', ':' || {value.sql}::text)", Wanted.ROWS)
    return f"SET duckdb.{quoted_name(name.lower())} = {quoted_text(text)}"


def variable(name: str, scope: Scope) -> Value:
    """Translate getvariable."""
    if scope.translation.is_stored:
        raise refusal("getvariable in a view or in PREPARE")
    [(setting,)] = scope.translation.ask(
        f"SELECT coalesce(current_setting({quoted_text('duckdb.' + name.lower())}, true), '')", Wanted.ROWS
    )
    type_, has_value, text = setting.partition(":")
    if not _VARIABLE_TYPE.fullmatch(type_):
        return NULL
    return Value(f"(CAST({quoted_text(text) if has_value else 'NULL'} AS {own_type(type_)}))", type_)
