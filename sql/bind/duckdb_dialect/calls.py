"""Translates calls with their clauses: aggregates, windows, lambdas, and the functions that DuckDB lacks, such as a user's."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal

from sqlglot import exp

from dsdb.sql.bind.duckdb_dialect.functions import FUNCTIONS, argument, called, constant
from dsdb.sql.bind.duckdb_dialect.scope import Column, Scope
from dsdb.sql.bind.duckdb_dialect.signatures import AGGREGATES, SCALARS, resolve
from dsdb.sql.bind.duckdb_dialect.values import (
    EXACT,
    NULL,
    Has,
    Value,
    cast,
    combined,
    filled,
    list_of,
    listed,
    mapped,
    own_type,
    scale_of,
    settled,
)
from dsdb.sql.parse.duckdb_parser import construct_name, duckdb_function_names, refusal
from dsdb.sql.text.names import quoted_name

_QUANTILES = ("median", "quantile", "quantile_cont", "quantile_disc")
_ORDERED_SETS = {"percentile_cont": "quantile_cont", "percentile_disc": "quantile_disc", "mode": "mode"}
_VOLATILE = ("random", "uuid", "uuidv4", "gen_random_uuid", "nextval")
_MAPS = ("list_transform", "list_apply", "array_transform", "array_apply", "apply")
_FILTERS = ("list_filter", "array_filter", "filter")
_OF_LISTS = ("sum", "avg", "min", "max", "count", "median", "bool_and", "bool_or", "stddev_samp", "stddev_pop", "var_samp", "var_pop")


@dataclass
class _Clauses:
    """The translated clauses of an aggregate."""

    distinct: str = ""
    order: str = ""
    over: str = ""
    conditions: list[str] = field(default_factory=list)

    def fill(self, name: str, template: str, type_: str, arguments: Sequence[Value]) -> Value:
        for clause, place in ((self.distinct, "distinct"), (self.order, "order")):
            if clause and f"{{{place}}}" not in template:
                raise refusal(f"{name} with {place.upper()}")
        known = self._tail([f"{each.sql} IS NOT NULL" for each in arguments])
        value = filled(template, type_, *arguments, distinct=self.distinct, order=self.order, over=self._tail([]), known=known)
        return value._replace(has=value.has | Has.WINDOW if self.over else Has.AGGREGATE | value.has & Has.VOLATILE)

    def _tail(self, more: list[str]) -> str:
        condition = " AND ".join(self.conditions + more)
        return (condition and f" FILTER (WHERE {condition})") + self.over


def direction(node: exp.Expr) -> str:
    """Return the words after a key of ORDER BY.  In DuckDB, NULL comes last in both directions."""
    return f"{' DESC' if node.args.get('desc') else ''} NULLS {'FIRST' if node.args.get('nulls_first') else 'LAST'}"


def condition(node: exp.Expr, scope: Scope) -> Value:
    """Translate a condition."""
    return cast(scope.value(node), "BOOLEAN")


def _order(node: exp.Expr, scope: Scope) -> str:
    return " ORDER BY " + ", ".join([settled(scope.value(key.this)).sql + direction(key) for key in node.expressions])


def _window(node: exp.Expr, scope: Scope) -> str:
    parts, seen = dict(node.args), set[str]()
    while name := node.alias.lower():
        if name not in scope.windows or name in seen:
            raise refusal(f'the undefined window "{name}"')
        seen.add(name)
        node = scope.windows[name]
        parts.update({key: part for key, part in node.args.items() if part and not parts.get(key)})
    keys = listed([settled(scope.value(key)) for key in parts.get("partition_by") or ()])
    sql = (keys and f"PARTITION BY {keys}") + (_order(parts["order"], scope) if parts.get("order") else "")
    if frame := parts.get("spec"):
        bounds = [(frame.args.get(end) or "CURRENT ROW", frame.text(f"{end}_side")) for end in ("start", "end")]
        start, end = [f"{bound if isinstance(bound, str) else scope.value(bound).sql} {side}" for bound, side in bounds]
        sql += f" {frame.text('kind')} BETWEEN {start} AND {end}" + (frame.text("exclude") and f" EXCLUDE {frame.text('exclude')}")
    return f" OVER ({sql})"


def call(node: exp.Expr, scope: Scope) -> Value:
    """Translate a call."""
    clauses = _Clauses(conditions=list(scope.cell))
    if isinstance(node, exp.Window):
        clauses.over, node = _window(node, scope), node.this
    rows = replace(scope, grouped=None)
    if isinstance(node, exp.Filter):
        clauses.conditions.append(condition(node.expression.this, rows).sql)
        node = node.this
    name, nodes = _name_and_arguments(node)
    if nodes and isinstance(nodes[-1], exp.IgnoreNulls | exp.RespectNulls):
        name, nodes[-1] = name + "/ignore_nulls" * isinstance(nodes[-1], exp.IgnoreNulls), nodes[-1].this
    if nodes and isinstance(nodes[-1], exp.Order) and nodes[-1].this:
        clauses.order, nodes[-1] = _order(nodes[-1], rows), nodes[-1].this
    if nodes and isinstance(nodes[0], exp.Distinct):
        clauses.distinct, nodes[:1] = "DISTINCT ", nodes[0].expressions
    if name == "count" and nodes == [exp.Star()]:
        nodes = []
    if name == "count" and len(nodes) == 1 and isinstance(nodes[0], exp.Tuple):
        fields = [settled(rows.value(each)) for each in nodes[0].expressions]
        return _aggregate(name, [combined(f"ROW({listed(fields)})", "record", fields)], clauses)
    if name in _QUANTILES and len(nodes) == 2 and isinstance(nodes[1], exp.Array):
        return _quantiles(name, rows.value(nodes[0]), list(map(rows.value, nodes[1].expressions)), clauses)
    if name in AGGREGATES or name in _QUANTILES:
        return _aggregate(name, list(map(rows.value, nodes)), clauses)
    if clauses != _Clauses(conditions=list(scope.cell)):
        raise refusal(f"{name.replace('/', ' with ')} as an aggregate or a window function")
    return _scalar(name, nodes, scope)


def _name_and_arguments(node: exp.Expr) -> tuple[str, list[exp.Expr]]:
    if isinstance(node, exp.Anonymous):
        return node.name.lower(), list(node.expressions)
    if isinstance(node, exp.Dot) and isinstance(node.expression, exp.Anonymous):
        return node.expression.name.lower(), [node.this, *node.expression.expressions]
    if isinstance(node, exp.Unnest) and not node.alias and not node.args.get("offset"):
        return "unnest", list(node.expressions)
    if isinstance(node, exp.WithinGroup) and (name := _ORDERED_SETS.get(node.this.name.lower())):
        key, *others = node.expression.expressions
        if not others and not key.args.get("desc"):
            return name, [key.this, *node.this.expressions]
    raise refusal(f"{construct_name(node)} at this place")


def _aggregate(name: str, values: list[Value], clauses: _Clauses) -> Value:
    if name in _QUANTILES:
        return _quantile(name, values, clauses)
    if name in ("lag", "lead") and len(values) == 3:
        values[2] = cast(values[2], settled(values[0]).type)
    if name in ("string_agg", "group_concat", "listagg") and values:
        values[0] = cast(values[0], "VARCHAR")
    if name in ("first", "last") and clauses.over:
        name += "_value"
    return clauses.fill(name, *resolve(name, values))


def _quantiles(name: str, value: Value, fractions: Sequence[Value], clauses: _Clauses) -> Value:
    items = called("list_value", *[_quantile(name, [value, each], clauses) for each in fractions])
    return filled("CASE WHEN {0} > 0 THEN {1} END", items.type, _aggregate("count", [value], clauses), items)


def _quantile(name: str, values: Sequence[Value], clauses: _Clauses) -> Value:
    if len(values) != (1 if name == "median" else 2) or any(each.kind not in EXACT for each in values[1:]):
        raise refusal(f"this form of {name}")
    value, fraction = settled(values[0]), Decimal("0.5" if name == "median" else constant(values[1], "a fraction"))
    if not 0 <= fraction <= 1:
        raise refusal("a fraction outside of 0 to 1")
    ordered, count = "(array_sort(array_agg({0}){known}))", "count({0}){over}"
    if name in ("quantile", "quantile_disc") or (name, value.type) == ("median", "VARCHAR"):
        list_of(value.type)
        # The float of the fraction must not be greater than the fraction.
        grouped = f"percentile_disc({float(fraction) * (1 - 1e-15)!r}::float8) WITHIN GROUP (ORDER BY {{0}}){{over}}"
        return clauses.fill(
            name, f"{ordered}[greatest(ceil({count} * {fraction}), 1)::int]" if clauses.over else grouped, value.type, [value]
        )
    scale = scale_of(value.type) if value.kind == "DECIMAL" else None
    number = argument(value if scale is None else filled(f"{{0}} * {10**scale}", "DECIMAL", value), "DOUBLE")
    template = f"percentile_cont({fraction}) WITHIN GROUP (ORDER BY {{0}}){{over}}"
    if clauses.over or scale is not None:
        place = f"(({count} - 1) * {fraction}::float8)"
        part = f"({place} - floor({place}))"
        template = f"{ordered}[floor({place})::int + 1] * (1 - {part}) + {ordered}[ceil({place})::int + 1] * {part}"
    found = clauses.fill(name, template, "DOUBLE", [number])
    if scale is not None:
        # DuckDB cuts off the digits that the type lacks.
        return filled(f"(trunc({{0}})::bigint * 1e-{scale})::{own_type(value.type)}", value.type, found)
    return cast(found, "FLOAT") if value.type == "FLOAT" else found


def _scalar(name: str, nodes: Sequence[exp.Expr], scope: Scope) -> Value:
    if name == "columns" and scope.expanded is not None:
        return scope.expanded
    if name in _MAPS + _FILTERS and len(nodes) == 2 and isinstance(function := nodes[1], exp.Lambda):
        result, kept = (function.this, None) if name in _MAPS else (None, function.this)
        return comprehension(nodes[0], function.expressions, result, kept, scope)
    if name == "array" and len(nodes) == 1 and isinstance(nodes[0], exp.Query):
        rows = scope.value(nodes[0])
        return filled("ARRAY{0}", list_of(rows.type), rows)
    values = list(map(scope.value, nodes))
    if name in ("grouping", "grouping_id"):
        return Value(f"(grouping({listed(values)})::bigint)", "BIGINT", Has.AGGREGATE)
    if name in ("list_aggregate", "list_aggr") and len(values) == 2:
        return _of_list(constant(values[1], "an aggregate").lower(), values[0])
    if name.startswith("list_") and name[5:] in _OF_LISTS and len(values) == 1:
        return _of_list(name[5:], values[0])
    if name in FUNCTIONS or name in SCALARS:
        value = called(name, *values)
        if name not in _VOLATILE:
            return value
    else:
        [(_, type_)] = scope.translation.ask(f"SELECT {own_call(name, values)}")
        value = combined(f"{quoted_name(name)}({listed(values)})", type_, values)
    scope.translation.volatile_calls += 1
    # The comment tells equal calls apart.
    return Value(f"({value.sql} /* {scope.translation.volatile_calls} */)", value.type, value.has | Has.VOLATILE)


def own_call(name: str, values: Sequence[Value]) -> str:
    """Return a call of a function of dsdb or of a user, with constants in the place of columns.  Refuse the names that DuckDB has."""
    if name in duckdb_function_names() or name in ("columns", "try", "unpack", "array", "exists"):
        raise refusal(f"this call of {name}")
    constants = [each if each.literal is not None or each.type == "UNKNOWN" else cast(NULL, each.type) for each in values]
    return f"{quoted_name(name)}({listed([NULL if each.sql.startswith('$') else each for each in constants])})"


def _item(items: Value, alias: str) -> Value:
    if items.kind != "LIST":
        raise refusal(f"{items.type} in the place of a list")
    return Value(f"{alias}.item", items.type[:-2])


def _of_list(name: str, items: Value) -> Value:
    if name not in _OF_LISTS:
        raise refusal(f"{name} of a list")
    result = _aggregate(name, [_item(items, "items")], _Clauses())
    return filled(
        "CASE WHEN {0} IS NOT NULL THEN (SELECT {result} FROM unnest({0}) items(item)) END", result.type, items, result=result.sql
    )


def comprehension(source: exp.Expr, names: Sequence[exp.Expr], result: exp.Expr | None, kept: exp.Expr | None, scope: Scope) -> Value:
    """Translate an expression over those items of a list that meet a condition.  names: of an item, and of its position."""
    items, alias = scope.value(source), f"items{scope.depth}"
    item = _item(items, alias)
    inner = scope.inner([Column(name.name, value) for name, value in zip(names, (item, Value(f"{alias}.place", "BIGINT")))])
    value, test = item if result is None else settled(inner.value(result)), None if kept is None else condition(kept, inner)
    if any(each.has & ~Has.COLUMN for each in (value, test or NULL)):
        raise refusal("an aggregate or a volatile function in a lambda")
    return mapped(items, value, alias, test)
