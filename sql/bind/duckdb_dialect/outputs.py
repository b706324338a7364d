"""Translates and names the outputs of a query, and expands `*` and COLUMNS(…)."""

import re
from collections.abc import Sequence
from dataclasses import replace
from itertools import starmap

from dsdb.sql.bind.duckdb_dialect.calls import condition
from dsdb.sql.bind.duckdb_dialect.functions import called
from dsdb.sql.bind.duckdb_dialect.nested import fields
from dsdb.sql.bind.duckdb_dialect.scope import Column, Scope, Wanted, matching, only, stored_columns
from dsdb.sql.bind.duckdb_dialect.values import Value, opened, settled, string
from dsdb.sql.errors import UndefinedColumnError
from dsdb.sql.parse.duckdb_parser import output_name, refusal
from dsdb.sql.text.names import quoted_text
from dsdb.sqlglot_copy import exp


def outputs_of(nodes: Sequence[exp.Expr], scope: Scope) -> list[Column]:
    """Translate a list of outputs, and add their aliases to the scope."""
    found: list[Column] = []
    for node in nodes:
        alias, inner = _alias_and_expression(node)
        if _is_star(inner) and not alias:
            found += _star(inner, scope)
        elif isinstance(inner, exp.Like | exp.ILike | exp.SimilarTo) and _is_star(inner.this) and not alias:
            test = inner.copy()
            test.set("this", exp.column("name"))
            found += _with_names(_star(inner.this, scope), "name", test, scope)
        elif isinstance(inner, exp.PositionalColumn) and inner.name.isdecimal():
            counted = [each for each in stored_columns(scope.columns) if not each.is_merged]
            column = only(counted[int(inner.name) - 1 : int(inner.name)], f"#{inner.name}")
            found.append(Column(alias or column.name, column.value))
        elif (columns := expanded(inner := _with_unpacked(inner, scope, alias), scope)) is not None:
            found += [Column(_expanded_name(alias, each.name, inner, scope), settled(each.value)) for each in columns]
        elif (parts := _unnested(inner, scope)) is not None:
            found += [each._replace(name=each.name or alias or output_name(node)) for each in parts]
        else:
            value = settled(scope.value(inner))
            found.append(Column(alias or _default_name(node, inner, scope), value))
            scope.outputs += found[-1:] if alias else []
    if not found:
        raise UndefinedColumnError("the query has no columns")
    return found


def _alias_and_expression(node: exp.Expr) -> tuple[str, exp.Expr]:
    """Split an output.  The alias is empty if it has none."""
    if isinstance(node, exp.Subquery):
        return node.alias, node
    if isinstance(node, exp.Alias | exp.PivotAlias) and node.alias:
        return node.alias, without_parentheses(node.this)
    return "", without_parentheses(node)


def _default_name(node: exp.Expr, expression: exp.Expr, scope: Scope) -> str:
    """Name an output without an alias.  A column keeps the letter case of its definition."""
    if isinstance(expression, exp.Column):
        return scope.find_path([each.name for each in expression.parts]).name
    return output_name(node)


def _calls(node: exp.Expr, name: str) -> list[exp.Anonymous]:
    nodes = node.walk(prune=lambda each: isinstance(each, exp.Query))
    return [each for each in nodes if isinstance(each, exp.Anonymous) and each.name.lower() == name]


def _with_unpacked(node: exp.Expr, scope: Scope, alias: str) -> exp.Expr:
    """Replace each *COLUMNS(…) among the arguments of a call by its columns."""
    if not _calls(node, "unpack"):
        return node
    for call in _calls(node := node.copy(), "unpack"):
        inner = _calls(call, "columns")
        if not alias or call.arg_key != "expressions" or [len(each.expressions) for each in inner] != [1] or inner != call.expressions:
            raise refusal("*COLUMNS without an alias or at this place")
        columns = _chosen(inner[0].expressions[0], scope)
        if not set(columns) <= set(scope.columns):
            raise refusal("*COLUMNS with REPLACE or RENAME")
        call.replace([exp.column(each.name, each.table or None) for each in columns])
    return node


def _expanded_name(alias: str, name: str, node: exp.Expr, scope: Scope) -> str:
    """Name one output of COLUMNS(…).  Its alias may refer to the groups of the pattern."""

    def group(found: re.Match[str]) -> str:
        if found[1] == "0":
            return name
        if not found[1].isdecimal() or not (pattern := _calls(node, "columns")[0].expressions[0]).is_string:
            raise refusal(f"{found[0]} in this alias")
        text = called("regexp_extract", string(name), string(pattern.name), Value(found[1], "INTEGER", literal=found[1]))
        return scope.translation.ask(f"SELECT {text.sql}", Wanted.ROWS)[0][0]

    return re.sub(r"\\(.?)", group, alias) or name


def _unnested(node: exp.Expr, scope: Scope) -> list[Column] | None:
    """Translate an unnest that makes columns of fields, or is recursive; None for other nodes.  A column without a name is no field."""
    if not _is_unnest(node):
        return None
    match node.expressions:
        case [only_argument] if (value := opened(scope.value(only_argument))).kind == "STRUCT":
            return list(starmap(Column, fields(value).items()))
        case [first, exp.PropertyEQ() | exp.EQ() as option] if option.this.name.lower() == "recursive" and option.expression == exp.true():
            value = opened(scope.value(first))
            if value.kind not in ("LIST", "STRUCT"):
                raise refusal(f"unnest of {value.kind}")
            if value.type.endswith("[][]") and len(_unnests_beside(node)) > 1:
                # DuckDB repeats the rows of the others for the inner lists.
                raise refusal("a recursive unnest of a list of lists beside another unnest")
            while value.kind == "LIST":
                value = called("unnest", value)
            return _leaves(Column("", value))
    return None


def _is_unnest(node: exp.Expr) -> bool:
    return isinstance(node, exp.Unnest) or (isinstance(node, exp.Anonymous) and node.name.lower() == "unnest")


def _unnests_beside(node: exp.Expr) -> list[exp.Expr]:
    outputs = node.parent_select.expressions if node.parent_select else ()
    return [each for output in outputs for each in output.walk() if _is_unnest(each)]


def _leaves(column: Column) -> list[Column]:
    if column.value.kind != "STRUCT":
        return [column]
    return [leaf for field in fields(column.value).items() for leaf in _leaves(Column(*field))]


def without_parentheses(node: exp.Expr) -> exp.Expr:
    """Return the expression within parentheses."""
    return without_parentheses(node.this) if isinstance(node, exp.Paren) else node


def _is_star(node: exp.Expr) -> bool:
    return isinstance(node.this if isinstance(node, exp.Column) else node, exp.Star)


def _star(node: exp.Expr, scope: Scope) -> list[Column]:
    """Expand `*` or `t.*`, with its EXCLUDE, REPLACE and RENAME."""
    star, table = (node.this, node.table.lower()) if isinstance(node, exp.Column) else (node, "")
    columns = _star_columns(node, table, scope)
    changed = _star_changes(star, table, columns, scope)
    scope.outputs += filter(None, changed.values())
    return [kept for each in columns if (kept := changed.get(each, each)) is not None]


def _star_columns(node: exp.Expr, table: str, scope: Scope) -> list[Column]:
    """Return the columns of all tables or of one, or the fields of a struct.  Raises UndefinedColumnError."""
    columns = [each for each in scope.columns if (each.table.lower() == table and not each.is_virtual if table else not each.is_hidden)]
    columns = [each._replace(is_hidden=False) for each in columns]
    if isinstance(node, exp.Column) and (node.db or (not columns and matching(scope.columns, table))):
        columns = list(starmap(Column, fields(scope.find_path([each.name for each in node.parts[:-1]]).value).items()))
    if not columns:
        raise UndefinedColumnError(f"{table and table + '.'}* matches no columns")
    return columns


def _star_changes(star: exp.Expr, table: str, columns: list[Column], scope: Scope) -> dict[Column, Column | None]:
    """Return what takes the place of each column that a star replaces or renames, and None for those that it excludes."""
    changed: dict[Column, Column | None] = {}
    for name in star.args.get("except_") or ():
        excluded = matching(columns, name.name, name.text("table"))
        only(excluded[:1], name.name)
        if name.text("table") and not table and any(each.is_hidden and each.name.lower() == name.name.lower() for each in scope.columns):
            raise refusal("EXCLUDE of one side of USING")
        changed.update(dict.fromkeys(excluded))
    for item in star.args.get("replace") or ():
        changed[only(matching(columns, item.alias), item.alias)] = Column(item.alias, settled(scope.value(item.this)))
    for item in star.args.get("rename") or ():
        column = only(matching(columns, item.this.name, item.this.text("table")), item.this.name)
        changed[column] = column._replace(name=item.alias)
    return changed


def expanded(node: exp.Expr, scope: Scope) -> list[Column] | None:
    """Translate an expression once for each column of its COLUMNS(…); None if it has none."""
    calls = _calls(node, "columns")
    if not calls:
        return None
    if len(calls[0].expressions) != 1 or any(each != calls[0] for each in calls):
        raise refusal("this form of COLUMNS")
    columns = _chosen(calls[0].expressions[0], scope)
    if not columns:
        raise UndefinedColumnError("COLUMNS matches no columns")
    return [Column(each.name, replace(scope, expanded=each.value).value(node)) for each in columns]


def _chosen(node: exp.Expr, scope: Scope) -> list[Column]:
    if _is_star(node):
        return _star(node, scope)
    columns = _star(exp.Star(), scope)
    if isinstance(node, exp.Array) and all(each.is_string for each in node.expressions):
        named = [only(matching(columns, each.name), each.name) for each in node.expressions]
        return [each for each in columns if each in named]
    if isinstance(node, exp.Lambda):
        return _with_names(columns, node.expressions[0].name, node.this, scope)
    if node.is_string:
        return _with_names(columns, "name", exp.RegexpLike(this=exp.column("name"), expression=node.copy()), scope)
    raise refusal("this form of COLUMNS")


def _with_names(columns: Sequence[Column], variable: str, node: exp.Expr, scope: Scope) -> list[Column]:
    """Return the columns whose names meet a condition."""
    test = condition(node, Scope(scope.translation, columns=[Column(variable, Value("name", "VARCHAR"))]))
    names = ", ".join([f"({quoted_text(each.name)})" for each in columns])
    chosen = scope.translation.ask(f"SELECT name FROM (VALUES {names}) names(name) WHERE {test.sql} ORDER BY 1", Wanted.ROWS)
    return [each for each in columns if (each.name,) in chosen]
