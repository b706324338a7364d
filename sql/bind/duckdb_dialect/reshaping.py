"""Translates PIVOT, UNPIVOT, SUMMARIZE and DESCRIBE."""

import math
from collections.abc import Sequence
from dataclasses import replace
from itertools import product

from dsdb.sql.bind.duckdb_dialect.calls import aggregated
from dsdb.sql.bind.duckdb_dialect.expressions import compared
from dsdb.sql.bind.duckdb_dialect.outputs import outputs_of
from dsdb.sql.bind.duckdb_dialect.scope import Column, Query, Scope, Source, Wanted, renamed, select, stored_columns
from dsdb.sql.bind.duckdb_dialect.values import (
    MOMENTS,
    NULL,
    NUMBERS,
    Value,
    cast,
    exactly_typed,
    is_plain,
    listed,
    native_name,
    settled,
    shown_type,
    string,
    unified,
)
from dsdb.sql.errors import ProgramLimitError
from dsdb.sql.parse.duckdb_parser import output_name, refusal
from dsdb.sql.text.names import quoted_text
from dsdb.sqlglot_copy import exp

PIVOT_COLUMNS_MAX = 1_000
NEW_PIVOT_VALUE = "a new value has appeared during PIVOT: "
"""Part of the error of a query that meets a value for which it has no column."""


def reshaped(node: exp.Expr, source: Source, outer: Scope) -> Query:
    """Translate PIVOT or UNPIVOT, as a statement or in FROM."""
    return (_unpivot if node.args.get("unpivot") else _pivot)(node, source, outer.inner(source.columns))


def _pivot(node: exp.Expr, source: Source, scope: Scope) -> Query:
    keys, aggregates = (node.expressions, node.args.get("using")) if node.this else (node.args["fields"], node.expressions)
    aggregates, guards = aggregates or [exp.Anonymous(this="count")], list[str]()
    cases = [_listed_cases(key, scope) if isinstance(key, exp.In) else _found_cases(key, source, scope, guards) for key in keys]
    if not cases or not all(cases):
        raise refusal("PIVOT without values")
    if math.prod(map(len, cases)) * len(aggregates) > PIVOT_COLUMNS_MAX:
        raise ProgramLimitError(f"PIVOT makes at most {PIVOT_COLUMNS_MAX} columns", hint="List the values with IN.")
    cells = []
    for chosen, aggregate in product(product(*cases), aggregates):
        suffix = [aggregate.alias or output_name(aggregate)] if aggregate.alias or len(aggregates) > 1 else []
        value = replace(scope, cell=[each.value.sql for each in chosen]).value(aggregate.unalias())
        cells.append(Column("_".join([each.name for each in chosen] + suffix), value))
    group = node.args.get("group")
    groups = outputs_of(group.expressions, scope) if group else [each for each in stored_columns(source.columns) if each not in scope.used]
    outputs = [each._replace(name=name) for each, name in zip(groups + cells, renamed([each.name for each in groups + cells]))]
    having = " AND ".join(guards) or "TRUE"
    return select(outputs, f"FROM {source.sql} GROUP BY {listed([each.value for each in groups]) or '()'} HAVING {having}")


def _listed_cases(key: exp.In, scope: Scope) -> list[Column]:
    """Return the name and the condition for each value after IN."""
    tested, cases = scope.value(key.this), []
    for item in key.expressions:
        node = item.this if item.alias else item
        value = string(node.name) if isinstance(node, exp.Column) else scope.value(node)
        value = string(value.sql.lower()) if isinstance(node, exp.Boolean) and item.alias else value
        if value.literal is None or value.type not in ("UNKNOWN", "INTEGER"):
            raise refusal("a value of PIVOT that is no string or integer")
        value = cast(value, "VARCHAR")._replace(literal=value.literal) if tested.type == "VARCHAR" else value
        cases.append(Column(item.alias or str(value.literal), compared("=", tested, value)))
    return cases


def _found_cases(key: exp.Expr, source: Source, scope: Scope, guards: list[str]) -> list[Column]:
    """Do the same for the values that the rows have.  Another query finds them, so add a guard against values that come later."""
    if scope.translation.is_stored:
        raise refusal("PIVOT without IN in a view or in PREPARE")
    text = cast(scope.value(key), "VARCHAR")
    query = f"SELECT DISTINCT {text.sql} FROM {source.sql} WHERE {text.sql} IS NOT NULL ORDER BY 1 LIMIT {PIVOT_COLUMNS_MAX + 1}"
    names = sorted(name for (name,) in scope.translation.ask(scope.alone(query), Wanted.ROWS))
    other = f"min({text.sql}) FILTER (WHERE {text.sql} NOT IN ({', '.join(map(quoted_text, names))}))"
    guards.append(f"coalesce(('{NEW_PIVOT_VALUE}' || {other})::int, 0) = 0")
    if "" in names:
        raise refusal("an empty text as the name of a column")
    return [Column(name, compared("=", text, string(name))) for name in names]


def _unpivot(node: exp.Expr, source: Source, scope: Scope) -> Query:
    if node.this:
        into = node.args.get("into")
        items, names = node.expressions, [each.name for each in (into.this, *into.expressions)] if into else ["name", "value"]
    else:
        fields = node.args["fields"]
        items, names = fields[0].expressions, [each.name for each in (*[field.this for field in fields], *node.expressions)]
    stacked = outputs_of([exp.column(each.name) if each.is_string else each for each in items], scope)
    values = [each.value for each in stacked]
    if len(names) != 2 or not all(names) or not set(values).issubset([each.value for each in source.columns]):
        raise refusal("UNPIVOT of expressions or into several values")
    kept, values = [each for each in stored_columns(source.columns) if each.value not in values], unified(values)
    rows = ", ".join([f"({at}, {quoted_text(each.name)})" for at, each in enumerate(stacked)])
    labels = scope.source(Query(f"VALUES {rows}", ["", ""], ["INTEGER", "VARCHAR"]), names=["place", "name"])
    place, label = [each.value for each in labels.columns]
    value = Value(f"(CASE {place.sql} {' '.join([f'WHEN {at} THEN {each.sql}' for at, each in enumerate(values)])} END)", values[0].type)
    outputs = map(Column, renamed([each.name for each in kept] + names), [*[each.value for each in kept], label, value])
    where = "" if node.args.get("include_nulls") else f" WHERE {value.sql} IS NOT NULL"
    return select(list(outputs), f"FROM {source.sql} CROSS JOIN {labels.sql}{where}")


def _heading(column: Column) -> list[Column]:
    name = shown_type(column.value.type)
    return [Column("column_name", settled(string(column.name))), Column("column_type", settled(string(name)))]


def _in_order(rows: Sequence[Query], scope: Scope, head: str = "") -> Query:
    union = " UNION ALL ".join([f"SELECT {at} AS place, * FROM ({row.sql}) part" for at, row in enumerate(rows)])
    source = scope.source(Query(head + union, ["place", *rows[0].names], ["INTEGER", *rows[0].types]))
    return select(source.columns[1:], f"FROM {source.sql} ORDER BY place")


def described(node: exp.Expr, source: Source, scope: Scope) -> Query:
    """Translate DESCRIBE."""
    origins = scope.translation.ask(scope.alone(f"SELECT * FROM {source.sql}"), Wanted.ORIGINS)
    if node.find(exp.Group, exp.Window, exp.With, exp.Pivot):
        # DuckDB does not trace columns through these.
        origins = [("0", "0")] * len(origins)
    query = f"""SELECT attrelid::text, attnum::text, CASE WHEN attnotnull THEN 'NO' ELSE 'YES' END,
        coalesce((SELECT min(CASE contype WHEN 'p' THEN 'PRI' WHEN 'u' THEN 'UNI' END) FROM pg_catalog.pg_constraint
            WHERE conrelid = attrelid AND attnum = ANY (conkey)), ''),
        coalesce((SELECT pg_get_expr(adbin, adrelid) FROM pg_catalog.pg_attrdef WHERE adrelid = attrelid AND adnum = attnum), '')
        FROM pg_catalog.pg_attribute WHERE attrelid IN ({", ".join(sorted({table for table, _ in origins}))}) ORDER BY 1, 2"""
    facts, rows = {row[:2]: row[2:] for row in scope.translation.ask(query, Wanted.ROWS)}, []
    for column, origin in zip(source.columns, origins):
        null, key, default = facts.get(origin, ("YES", "", ""))
        texts = {"null": null, "key": key, "default": default.removesuffix("::text"), "extra": ""}
        rows.append(
            select(_heading(column) + [Column(name, cast(string(text) if text else NULL, "VARCHAR")) for name, text in texts.items()], "")
        )
    return _in_order(rows, scope)


def summarized(source: Source, scope: Scope) -> Query:
    """Translate SUMMARIZE."""
    name = scope.translation.alias("summarized#")
    rows = select([Column(f"c{at}", each.value) for at, each in enumerate(source.columns)], f"FROM {source.sql}")
    summaries = [_summary(column, f"c{at}", name) for at, column in enumerate(source.columns)]
    return _in_order(summaries, scope, f"WITH {name} AS ({rows.sql}) ")


def _summary(column: Column, name: str, table: str) -> Query:
    type_, kind = column.value.type, column.value.kind
    if kind in ("JSON", "UUID") or not kind.isupper():
        name, type_ = f"{name}::text", "VARCHAR"
    values = Value("x", type_)
    unique = Value(f"{native_name('approx_count_distinct')}({exactly_typed(values).sql})", "BIGINT")
    found = {"min": Value("min(x)", type_), "max": Value("max(x)", type_), "approx_unique": unique}
    found |= dict.fromkeys(("avg", "std", "q25", "q50", "q75"), cast(NULL, "VARCHAR"))
    if kind in (*NUMBERS, *MOMENTS, "TIME"):
        found |= _distribution(values)
    found["count"] = Value("count(*)", "BIGINT")
    found["null_percentage"] = cast(Value("((1 - count(x) / nullif(count(*), 0)::float8) * 100)", "DOUBLE"), "DECIMAL(9,2)")
    inner, outputs = select(list(map(Column, found, found.values())), f"FROM (SELECT {name} AS x FROM {table}) one"), _heading(column)
    for key, value in found.items():
        own = Value(f"summary.{key}", value.type)
        outputs.append(Column(key, own if key in ("approx_unique", "count", "null_percentage") else cast(own, "VARCHAR")))
    return select(outputs, f"FROM ({inner.sql}) summary")


def _distribution(value: Value) -> dict[str, Value]:
    found = {f"q{at}": aggregated("approx_quantile", value, Value("", "DECIMAL", literal=f"0.{at}")) for at in (25, 50, 75)}
    if value.kind in NUMBERS:
        found["std"] = aggregated("stddev", value)
    if value.type == "TIMESTAMPTZ":
        return found | {"avg": Value(f"{native_name('avg')}(x)", value.type)}
    return found | {
        "avg": Value(f"{native_name('avg_text')}({exactly_typed(value).sql})", "VARCHAR")
        if is_plain(value.type)
        else aggregated("avg", value)
    }
