"""Translates FROM: tables, sub-queries, functions and joins."""

from collections.abc import Sequence

from dsdb.sql.bind.duckdb_dialect.calls import condition, is_translated, own_call
from dsdb.sql.bind.duckdb_dialect.expressions import COMPARISONS, compared
from dsdb.sql.bind.duckdb_dialect.functions import called, series
from dsdb.sql.bind.duckdb_dialect.macros import expanded_macro
from dsdb.sql.bind.duckdb_dialect.outputs import without_parentheses
from dsdb.sql.bind.duckdb_dialect.reshaping import reshaped
from dsdb.sql.bind.duckdb_dialect.scope import Column, Query, Scope, Source, Wanted, matching, only, select, stored_columns
from dsdb.sql.bind.duckdb_dialect.values import Value, listed, opened, unified
from dsdb.sql.parse.duckdb_parser import refusal
from dsdb.sql.text.names import quoted_name
from dsdb.sql.text.scanner import unquoted
from dsdb.sqlglot_copy import exp

_Comparison = tuple[str, Value, Value]
"""A sign, and its operands from the left and the right side of a join."""


def table_name(node: exp.Table) -> str:
    """Return the name of a table in dsdb's SQL, or the parameter that is a client's table."""
    if isinstance(node.this, exp.Placeholder) and node.this.name.isdecimal():
        return f"${node.this.name}"
    if not all(isinstance(part, exp.Identifier) for part in node.parts):
        raise refusal("this name of a table")
    return ".".join([quoted_name(part.name if part.args.get("quoted") else unquoted(part.name)) for part in node.parts])


def relation(sql: str, scope: Scope) -> Query:
    """Return a table or a call with its columns."""
    columns = scope.translation.ask(f"SELECT * FROM {sql}")
    if not columns:
        raise refusal("a table without columns")
    return Query(sql, [name for name, _ in columns], [type_ for _, type_ in columns])


def source_of(node: exp.Expr, scope: Scope) -> Source:
    """Translate one item of FROM."""
    alias, names, is_numbered = node.alias, node.alias_column_names, bool(node.args.get("ordinality"))
    if isinstance(node, exp.Lateral):
        node = node.this
        alias, names = alias or node.alias, names or node.alias_column_names
    function = node.this if isinstance(node, exp.Table) else node
    if isinstance(function, exp.Anonymous | exp.Unnest) and not node.args.get("db"):
        source = _function(function, alias, names, scope, is_numbered=is_numbered)
    elif isinstance(node, exp.Table):
        known = None if node.db else scope.tables.get(node.name.lower())
        source = scope.aliased(known, alias or node.name, names) if known else _table(table_name(node), alias or node.name, names, scope)
    else:
        is_wrapped = isinstance(node, exp.Subquery) and (node.args.get("pivots") or node.args.get("sample"))
        source = scope.source(scope.query(node.this if is_wrapped else node), alias, names)
    if isinstance(node, exp.Table | exp.Subquery) and (sample := node.args.get("sample")):
        if node.args.get("pivots"):
            raise refusal("TABLESAMPLE with PIVOT")
        source = sampled(source, sample, scope)
    for pivot in node.args.get("pivots") or ():
        source = scope.source(reshaped(pivot, source, scope), pivot.alias, pivot.alias_column_names)
    return source


def _table(name: str, alias: str, names: Sequence[str], scope: Scope) -> Source:
    """Translate a stored table, or a client's, of whose columns the client may have told more than their types."""
    table = relation(name, scope)
    given = scope.translation.ask(name, Wanted.GIVEN) if "jsonb" in table.types or "filename" in table.names else ()
    if [column for column, _, _ in given] != list(table.names):
        return scope.aliased(table, alias, names)
    source = scope.aliased(table._replace(types=[shaped or type_ for (_, shaped, _), type_ in zip(given, table.types)]), alias, names)
    marked = [each._replace(is_hidden=bool(mark), is_virtual=bool(mark)) for each, (_, _, mark) in zip(source.columns, given)]
    return source._replace(columns=marked)


def sampled(source: Source, sample: exp.Expr, scope: Scope) -> Source:
    """Translate USING SAMPLE or TABLESAMPLE."""
    method, size, percent = sample.text("method").upper(), sample.text("size"), sample.text("percent")
    if method == "RESERVOIR" and size.isdecimal():
        choice = f"TRUE ORDER BY random() LIMIT {size}"
    elif method in ("SYSTEM", "BERNOULLI") and percent.replace(".", "", 1).isdecimal():
        choice = f"random() * 100 < {percent}"
    else:
        raise refusal("this kind of sample")
    scope.translation.volatile_calls += 1
    rows = scope.source(select(source.columns, f"FROM {source.sql} WHERE {' AND '.join([*source.conditions, choice])}"))
    return Source(rows.sql, [old._replace(value=new.value) for old, new in zip(source.columns, rows.columns)])


def _function(node: exp.Expr, alias: str, names: Sequence[str], scope: Scope, *, is_numbered: bool) -> Source:
    name = "unnest" if isinstance(node, exp.Unnest) else node.name.lower()
    if not is_translated(name) and not is_numbered and (macro := expanded_macro(name, node.expressions, scope, is_table=True)):
        return scope.source(macro[1].query(macro[0]), alias or name, names)
    values = list(map(scope.value, node.expressions))
    if offset := node.args.get("offset"):
        is_numbered, names = True, [*names, offset.name] if isinstance(offset, exp.Identifier) else names
    values = list(map(opened, values)) if name == "unnest" else values
    sql = f"{quoted_name(name)}({listed(values)})"
    if name in ("range", "generate_series", "unnest"):
        sql, type_ = (sql, called(name, *values).type) if name == "unnest" else series(name, values)
        own, types = [alias or name], [type_]
        if type_.endswith("[]"):
            raise refusal("unnest of a list of lists in FROM")
    else:
        found = relation(own_call(name, values), scope)
        own, types = list(found.names), list(found.types)
    if is_numbered:
        sql, own, types = f"{sql} WITH ORDINALITY", [*own, "ordinality"], [*types, "BIGINT"]
    return scope.aliased(Query(sql, [""] * len(own), types), alias or name, [*names, *own[len(names) :]])


def joined(first: exp.Expr, joins: Sequence[exp.Join], scope: Scope) -> Source:
    """Translate all items of FROM.  A comma binds more loosely than JOIN."""
    calls = scope.translation.volatile_calls
    groups = [source_of(first, scope)]
    for join in joins:
        lateral = scope.inner([column for group in groups for column in group.columns])
        right = source_of(join.this, lateral)
        if lateral.used:
            right = right._replace(sql=f"LATERAL {right.sql}")
        if join.method == "ASOF" and (lateral.used or scope.translation.volatile_calls > calls):
            raise refusal("ASOF JOIN of lateral or volatile rows")
        if any(part for name, part in join.args.items() if name != "this"):
            groups[-1] = _join(join, groups[-1], right, scope)
        else:
            groups.append(right)
    columns = [column for group in groups for column in group.columns]
    return Source(", ".join([group.sql for group in groups]), columns, tuple([each for group in groups for each in group.conditions]))


def _join(join: exp.Join, left: Source, right: Source, outer: Scope) -> Source:
    _check_join(join, left)
    scope, on = outer.inner([*left.columns, *right.columns]), join.args.get("on")
    pairs = _using_pairs(join, left, right)
    comparisons = [("=", one.value, other.value) for one, other in pairs.items()]
    if join.method == "ASOF":
        comparisons[-1:] = [(">=", one, other) for _, one, other in comparisons[-1:]]
        sql = _as_of(_comparisons(on, right, scope) if on else comparisons, left, right, scope)
    else:
        test = condition(on, scope).sql if on else " AND ".join([compared(*each).sql for each in comparisons]) or "TRUE"
        if join.kind in ("SEMI", "ANTI"):
            exists = f"{'NOT ' * (join.kind == 'ANTI')}EXISTS (SELECT 1 FROM {right.sql} WHERE {test})"
            return left._replace(conditions=(*left.conditions, exists))
        sql = f"{right.sql} ON {test}"
    return Source(f"{left.sql} {join.side} JOIN {sql}", _joined_columns(join.side, left, right, pairs), left.conditions)


def _check_join(join: exp.Join, left: Source) -> None:
    """Refuse the kinds of joins that have no translation."""
    is_outer, is_semi = join.side in ("RIGHT", "FULL"), join.kind in ("SEMI", "ANTI")
    if join.method not in ("", "NATURAL", "ASOF") or (join.method == "ASOF" and (is_outer or is_semi)) or (is_semi and join.side):
        raise refusal(" ".join(filter(None, (join.method, join.side, join.kind, "JOIN"))))
    if is_outer and left.conditions:
        raise refusal(f"{join.side} JOIN after SEMI JOIN or ANTI JOIN")


def _using_pairs(join: exp.Join, left: Source, right: Source) -> dict[Column, Column]:
    """Return the right column for each left one that USING or NATURAL compares."""
    names = [each.name for each in join.args.get("using") or ()]
    if join.method == "NATURAL":
        names = [each.name for each in stored_columns(right.columns) if matching(left.columns, each.name)]
        if not names:
            raise refusal("NATURAL JOIN without common columns")
    return {only(matching(left.columns, name), name): only(matching(right.columns, name), name) for name in names}


def _joined_columns(side: str, left: Source, right: Source, pairs: dict[Column, Column]) -> list[Column]:
    """Return the columns of a join.  Each pair of USING shows as one column, at the place of the left one."""
    columns = []
    for column in left.columns:
        if side not in ("RIGHT", "FULL") or column not in pairs:
            columns.append(column)
            continue
        other = pairs[column]
        merged = other._replace(table="") if side == "RIGHT" else Column(column.name, called("coalesce", column.value, other.value))
        columns += [merged._replace(is_merged=True), column._replace(is_hidden=True)]
    return columns + [each._replace(is_hidden=each.is_virtual or each in pairs.values()) for each in right.columns]


def _comparisons(node: exp.Expr, right: Source, scope: Scope) -> list[_Comparison]:
    node = without_parentheses(node)
    if isinstance(node, exp.And):
        return _comparisons(node.this, right, scope) + _comparisons(node.expression, right, scope)
    if isinstance(node, exp.EQ | exp.LT | exp.LTE | exp.GT | exp.GTE):
        sign, values, sides = COMPARISONS[type(node)], [], []
        for operand in (node.this, node.expression):
            scope.used.clear()
            values.append(scope.value(operand))
            sides.append({each in right.columns for each in scope.used})
        if sides == [{False}, {True}]:
            return [(sign, values[0], values[1])]
        if sides == [{True}, {False}]:
            return [(sign.translate(str.maketrans("<>", "><")), values[1], values[0])]
    raise refusal("a condition of ASOF JOIN that does not compare its two sides")


def _as_of(comparisons: Sequence[_Comparison], left: Source, right: Source, scope: Scope) -> str:
    """Return the right side and the condition of an ASOF JOIN.

    One sort of the keys of both sides finds the nearest right time for each left one.  So the joins need only equality.
    """
    signs = [sign for sign, _, _ in comparisons if sign != "="]
    if len(signs) != 1:
        raise refusal("ASOF JOIN without exactly one inequality")
    lefts, rights = zip(*[unified(pair) for _, *pair in sorted(comparisons, key=lambda each: each[0] != "=")])
    keys, alias = [f"k{at}" for at in range(len(lefts))], scope.translation.alias("nearest")
    nearest, order = ("max", "") if ">" in signs[0] else ("min", " DESC")
    partition = f"PARTITION BY {', '.join(keys[:-1])} " if keys[1:] else ""
    window = f"{partition}ORDER BY {keys[-1]}{order}, is_left{'' if '=' in signs[0] else ' DESC'} ROWS UNBOUNDED PRECEDING"
    both = f"SELECT {listed(lefts)}, TRUE FROM {left.sql} UNION SELECT {listed(rights)}, FALSE FROM {right.sql}"
    found = f"{nearest}(CASE WHEN NOT is_left THEN {keys[-1]} END) OVER ({window})"
    times = f"SELECT *, {found} AS found FROM ({both}) sides({', '.join(keys)}, is_left)"
    rows = select(right.columns, f"FROM {right.sql}", f"SELECT DISTINCT ON ({listed(rights)})")
    to_right = " AND ".join([f"{value.sql} = {alias}.{key}" for value, key in zip(rights, [*keys[:-1], "found"])])
    to_left = " AND ".join([f"{value.sql} = {alias}.{key}" for value, key in zip(lefts, keys)])
    return f"(({times}) {alias} JOIN ({rows.sql}) {right.alias} ON {alias}.is_left AND {to_right}) ON {to_left}"
