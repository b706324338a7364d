"""Translates queries: WITH, SELECT with its clauses, set operations and VALUES."""

from collections.abc import Sequence
from dataclasses import replace

from dsdb.sql.bind.duckdb_dialect.calls import condition, direction
from dsdb.sql.bind.duckdb_dialect.outputs import expanded, outputs_of, without_parentheses
from dsdb.sql.bind.duckdb_dialect.reshaping import described, reshaped, summarized
from dsdb.sql.bind.duckdb_dialect.scope import Column, Query, Scope, Source, matching, only, renamed, select
from dsdb.sql.bind.duckdb_dialect.sources import joined, sampled, source_of
from dsdb.sql.bind.duckdb_dialect.values import NULL, SQL_CHARS_MAX, Has, Value, cast, common_type, listed, settled, sortable, unified
from dsdb.sql.errors import InvalidColumnReferenceError, SqlSyntaxError, StatementTooComplexError
from dsdb.sql.parse.duckdb_parser import construct_name, refusal
from dsdb.sql.text.names import quoted_name
from dsdb.sqlglot_copy import exp

_Keys = list[tuple[Value, str]]
"""The keys of ORDER BY, with their directions."""
_GROUPINGS: dict[type, str] = {exp.Rollup: "ROLLUP", exp.Cube: "CUBE", exp.GroupingSets: "GROUPING SETS", exp.Tuple: ""}


def translate_query(node: exp.Expr, outer: Scope) -> Query:
    """Translate a query.  Raises SqlErrors, QuestionError."""
    scope = outer.inner()
    head = with_clause(node, scope)
    query = _select(node, scope) if isinstance(node, exp.Select) else _body(node, scope)
    if not isinstance(node, exp.Select) and (head or any(map(node.args.get, ("order", "limit", "offset")))):
        source = scope.source(query)
        outputs = [each._replace(name=name) for each, name in zip(source.columns, query.names)]
        order = _order_clause(_order_keys(node, outputs, scope.inner(source.columns)), outputs)
        query = _limited(select(outputs, f"FROM {source.sql}{order}"), node, scope)
    if len(query.sql) > 4 * SQL_CHARS_MAX:
        raise StatementTooComplexError("the query is too complex for the duckdb dialect")
    return query._replace(sql=head + query.sql)


def with_clause(node: exp.Expr, scope: Scope) -> str:
    """Translate the WITH of a statement, and add its queries to the scope."""
    if (clause := node.args.get("with_")) is None:
        return ""
    for item in clause.expressions:
        key, name, body = item.alias.lower(), scope.translation.alias(f"{item.alias}#"), item.this
        if (
            clause.recursive
            and isinstance(body, exp.Union)
            and any(each.name.lower() == key for each in body.expression.find_all(exp.Table))
        ):
            if any(map(body.args.get, ("with_", "order", "limit", "offset", "by_name"))):
                raise refusal("this form of a recursive query")
            first = scope.query(body.this)
            scope.tables[key] = Query(name, renamed(first.names, item.alias_column_names), first.types)
            query = _operation(body, first, converted(scope.query(body.expression), first.types, scope))
        else:
            query = scope.query(body)
        names = renamed(query.names, item.alias_column_names)
        scope.tables[key] = Query(name, names, query.types)
        hint = {True: "MATERIALIZED ", False: "NOT MATERIALIZED ", None: ""}[item.args.get("materialized")]
        scope.definitions += (f"{name}({', '.join(map(quoted_name, names))}) AS {hint}({query.sql})",)
    return f"WITH {'RECURSIVE ' * clause.recursive}{', '.join(scope.definitions[-len(clause.expressions) :])} "


def _body(node: exp.Expr, scope: Scope) -> Query:
    match node:
        case exp.Subquery() if not node.args.get("pivots") and not node.args.get("sample"):
            return scope.query(node.this)
        case exp.SetOperation():
            return _set_operation(node, scope)
        case exp.Values():
            rows = [list(map(scope.value, row.expressions)) for row in node.expressions]
            if len(set(map(len, rows))) > 1:
                raise SqlSyntaxError("VALUES lists must all be the same length")
            columns = list(map(unified, zip(*rows)))
            sql = "VALUES " + ", ".join([f"({listed(row)})" for row in zip(*columns)])
            names = [f"col{at}" for at in range(len(columns))]
            source = scope.source(Query(sql, [""] * len(names), [each[0].type for each in columns]), names=names)
            return select(source.columns, f"FROM {source.sql}")
        case exp.Pivot():
            return reshaped(node, source_of(node.this, scope), scope)
        case exp.Summarize():
            return summarized(source_of(node.this, scope), scope)
        case exp.Describe() if isinstance(node.this, exp.Query):
            source = scope.source(query := scope.query(node.this))
            return described(node, source._replace(columns=list(map(Column, query.names, [each.value for each in source.columns]))), scope)
        case exp.Describe():
            return described(node, source_of(node.this, scope), scope)
    raise refusal(f"{construct_name(node)} in the place of a query")


def converted(query: Query, types: Sequence[str], scope: Scope) -> Query:
    """Cast the columns of a query."""
    if len(types) != len(query.types):
        raise SqlSyntaxError(f"a query has {len(query.types)} columns, but needs {len(types)}")
    if list(types) == list(query.types):
        return query
    source = scope.source(query)
    return select(
        [Column(name, cast(each.value, type_)) for name, each, type_ in zip(query.names, source.columns, types)], f"FROM {source.sql}"
    )


def _set_operation(node: exp.SetOperation, scope: Scope) -> Query:
    """Translate a set operation.  All queries of a chain of equal unions get their types together."""
    nodes, first = [node.expression], node.this
    while (
        isinstance(node, exp.Union)
        and isinstance(first, exp.Union)
        and _options(first) == _options(node) - {"with_", "order", "limit", "offset"}
    ):
        nodes.append(first.expression)
        first = first.this
    sides = list(map(scope.query, [first, *reversed(nodes)]))
    if node.args.get("by_name"):
        if any(renamed(side.names) != list(side.names) for side in sides):
            raise refusal("UNION BY NAME with a repeated name")
        names: dict[str, str] = {}
        for name in [name for side in sides for name in side.names]:
            names.setdefault(name.lower(), name)
        sources = list(map(scope.source, sides))
        sides = [select([Column(name, _named_or_null(each, name)) for name in names.values()], f"FROM {each.sql}") for each in sources]
    types = ["VARCHAR" if "VARCHAR" in column else common_type(column) for column in zip(*[side.types for side in sides])]
    return _operation(node, *[converted(side, types, scope) for side in sides])


def _options(node: exp.Expr) -> set[str]:
    return {name for name, part in node.args.items() if part}


def _named_or_null(source: Source, name: str) -> Value:
    return next((each.value for each in matching(source.columns, name)), settled(NULL))


def _operation(node: exp.Expr, *sides: Query) -> Query:
    operator = f" {node.key.upper()} {'' if node.args.get('distinct') else 'ALL '}"
    return sides[0]._replace(sql=operator.join([f"({side.sql})" for side in sides]))


def where_clause(node: exp.Expr, scope: Scope, conditions: Sequence[str] = ()) -> str:
    """Translate the WHERE of a statement, with further conditions.  One with COLUMNS(…) must hold for each column."""
    if where := node.args.get("where"):
        for part in where.this.flatten(unnest=False) if isinstance(where.this, exp.And) else [where.this]:
            values = [each.value for each in expanded(part, scope) or ()] or [scope.value(part)]
            conditions = [*conditions, *[cast(each, "BOOLEAN").sql for each in values]]
    return f" WHERE {' AND '.join(conditions)}" if conditions else ""


def _select(node: exp.Select, outer: Scope) -> Query:
    source = _from_clause(node, outer)
    scope = outer.inner(source.columns)
    scope.windows = {each.name.lower(): each for each in node.args.get("windows") or ()}
    outputs = outputs_of(node.expressions, scope)
    clauses = _clauses_up_to_having(node, source, outputs, scope)
    keys, distinct, qualify = _order_keys(node, outputs, scope), node.args.get("distinct"), node.args.get("qualify")
    on = [_key(each, outputs, scope) for each in distinct.args["on"].expressions] if distinct and distinct.args.get("on") else []
    if qualify or on:
        # Both filter after the window functions, so a sub-query computes all values first.
        test = condition(qualify.this, scope) if qualify else Value("TRUE", "BOOLEAN")
        rows, moved = _computed_below([*[each.value for each in outputs], *[value for value, _ in keys], *on, test], clauses, scope)
        outputs, keys = [Column(each.name, moved[each.value]) for each in outputs], [(moved[value], way) for value, way in keys]
        clauses = f"FROM {rows.sql} WHERE {moved[test].sql}"
        if on:
            window = f"PARTITION BY {listed([moved[each] for each in on])}{_order_clause(keys, ())}"
            clauses = f"FROM (SELECT *, row_number() OVER ({window}) AS place {clauses}) {rows.alias} WHERE place = 1"
    query = select(outputs, clauses + _order_clause(keys, outputs), "SELECT DISTINCT" if distinct and not on else "SELECT")
    return _limited(query, node, outer)


def _from_clause(node: exp.Select, outer: Scope) -> Source:
    """Translate FROM and USING SAMPLE."""
    source = joined(node.args["from_"].this, node.args.get("joins") or (), outer) if node.args.get("from_") else Source("", ())
    sample = node.args.get("sample")
    return sampled(source, sample, outer) if sample else source


def _clauses_up_to_having(node: exp.Select, source: Source, outputs: Sequence[Column], scope: Scope) -> str:
    """Return the SQL of FROM, WHERE, GROUP BY and HAVING."""
    clauses, grouped = (source.sql and f"FROM {source.sql}") + where_clause(node, scope, source.conditions), list[str]()
    if group := node.args.get("group"):
        clauses += _group_clause(group, outputs, scope, grouped)
    if having := node.args.get("having"):
        clauses += f" HAVING {condition(having.this, replace(scope, grouped=grouped)).sql}"
    return clauses


def _computed_below(values: Sequence[Value], clauses: str, scope: Scope) -> tuple[Source, dict[Value, Value]]:
    """Return a sub-query that computes each of some values once, and its column for each."""
    unique = list(dict.fromkeys(values))
    rows = scope.source(select([Column(f"c{at}", each) for at, each in enumerate(unique)], clauses))
    return rows, {value: column.value for value, column in zip(unique, rows.columns)}


def _group_clause(group: exp.Expr, outputs: Sequence[Column], scope: Scope, grouped: list[str]) -> str:
    """Translate GROUP BY, and add its keys to a list."""

    def reference(value: Value) -> str:
        grouped.append(value.sql)
        return _reference(value, outputs)

    def item(node: exp.Expr) -> str:
        if type(node) in _GROUPINGS:
            return f"{_GROUPINGS[type(node)]}({', '.join(map(item, node.expressions))})"
        node = without_parentheses(node)
        is_column = isinstance(node, exp.Column) and matching(scope.columns, node.name)
        return reference(scope.value(node) if is_column else _key(node, outputs, scope))

    if group.find(exp.Rollup, exp.Cube, exp.GroupingSets):
        shown = [each.value for each in outputs if each.value.has is Has.COLUMN]
        if len(set(shown)) < len(shown):
            raise refusal("a repeated output beside grouping sets")
    if not group.args.get("all"):
        return f" GROUP BY {', '.join(map(item, group.expressions))}"
    values = [each.value for each in outputs]
    keys = [reference(each) for each in values if each.has and not each.has & (Has.AGGREGATE | Has.WINDOW)]
    if group.expressions or not (keys or any(Has.AGGREGATE in each.has for each in values)):
        raise refusal("this form of GROUP BY ALL")
    return f" GROUP BY {', '.join(keys)}" if keys else ""


def _key(node: exp.Expr, outputs: Sequence[Column], scope: Scope) -> Value:
    """Translate a key, which may be the position or the name of an output."""
    node = without_parentheses(node)
    if isinstance(node, exp.Column) and not node.table and (named := matching(scope.outputs, node.name) or matching(outputs, node.name)):
        return only(list({each.value: each for each in named}.values()), node.name).value
    value = scope.value(node)
    if isinstance(node, exp.Placeholder) or (value.literal is not None and not isinstance(node, exp.Literal)):
        raise refusal("a parameter or a constant as a key")
    if value.literal is None:
        return settled(value)
    if value.type != "INTEGER" or not 0 < int(value.literal) <= len(outputs):
        raise InvalidColumnReferenceError(f"position {value.literal} is not in select list")
    return outputs[int(value.literal) - 1].value


def _reference(value: Value, outputs: Sequence[Column]) -> str:
    """Return the position of the output that has a value, else its SQL."""
    places = (str(at) for at, each in enumerate(outputs, 1) if each.value.sql == value.sql)
    return next(places, value.sql)


def _order_keys(node: exp.Expr, outputs: Sequence[Column], scope: Scope) -> _Keys:
    keys: _Keys = []
    for key in node.args["order"].expressions if node.args.get("order") else ():
        is_all = isinstance(key.this, exp.Var) and key.name.upper() == "ALL"
        columns = outputs if is_all else expanded(key.this, scope) or [Column("", _key(key.this, outputs, scope))]
        keys += [(sortable(each.value), direction(key)) for each in columns]
    return keys


def _order_clause(keys: _Keys, outputs: Sequence[Column]) -> str:
    return " ORDER BY " + ", ".join([_reference(value, outputs) + way for value, way in keys]) if keys else ""


def _limited(query: Query, node: exp.Expr, scope: Scope) -> Query:
    sql = query.sql
    for name in ("limit", "offset"):
        if clause := node.args.get(name):
            count = clause.args.get("count" if isinstance(clause, exp.Fetch) else "expression")
            if isinstance(count, exp.Var) and count.name.upper() == "ALL":
                continue
            value = scope.value(count) if count else Value("1", "BIGINT")
            if (options := clause.args.get("limit_options")) and options.args.get("percent"):
                if scope.translation.volatile_calls:
                    raise refusal("LIMIT with a percentage of volatile rows")
                value = Value(f"(SELECT floor({cast(value, 'DOUBLE').sql} / 100 * count(*)) FROM ({query.sql}) counted)", "DOUBLE")
            sql += f" {name.upper()} {cast(value, 'BIGINT').sql}"
    return query._replace(sql=sql)
