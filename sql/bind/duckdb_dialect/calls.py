"""Translates calls with their clauses: aggregates, windows, lambdas, and the functions that DuckDB lacks, such as a user's."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from functools import partial

from dsdb.sql.bind.duckdb_dialect.functions import FUNCTIONS, called, parsed_time
from dsdb.sql.bind.duckdb_dialect.macros import expanded_macro, variable
from dsdb.sql.bind.duckdb_dialect.nested import fields, struct_of, to_json
from dsdb.sql.bind.duckdb_dialect.scope import Column, Scope, matching
from dsdb.sql.bind.duckdb_dialect.signatures import AGGREGATES, SCALARS, resolve
from dsdb.sql.bind.duckdb_dialect.values import (
    EXACT,
    INTEGERS,
    MOMENTS,
    NULL,
    NUMBERS,
    Has,
    Value,
    cast,
    combined,
    constant,
    exactly_typed,
    filled,
    is_plain,
    item_of,
    list_of,
    listed,
    mapped,
    native_name,
    opened,
    own_type,
    settled,
    sortable,
    string,
)
from dsdb.sql.parse.duckdb_parser import construct_name, duckdb_function_names, refusal
from dsdb.sql.text.names import quoted_name
from dsdb.sqlglot_copy import exp

_QUANTILES = ("median", "quantile", "quantile_cont", "quantile_disc", "approx_quantile")
_WIDENED = {"quantile_cont": (*INTEGERS, "DECIMAL", "DATE"), "approx_quantile": ("FLOAT", "DECIMAL")}
"""The types whose quantile is a DOUBLE or a TIMESTAMP."""
_ORDERED_SETS = {"percentile_cont": "quantile_cont", "percentile_disc": "quantile_disc", "mode": "mode"}
_VOLATILE = ("random", "uuid", "uuidv4", "gen_random_uuid", "nextval")
_MAPS = ("list_transform", "list_apply", "array_transform", "array_apply", "apply")
_FILTERS = ("list_filter", "array_filter", "filter")
_OF_LISTS = (
    "sum",
    "avg",
    "min",
    "max",
    "count",
    "median",
    "bool_and",
    "bool_or",
    "stddev_samp",
    "stddev_pop",
    "var_samp",
    "var_pop",
    "product",
    "mad",
    "histogram",
    "string_agg",
)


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
    return " ORDER BY " + ", ".join([sortable(settled(scope.value(key.this))).sql + direction(key) for key in node.expressions])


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
    name, nodes = _without_modifiers(node, clauses, rows)
    if name == "count" and len(nodes) == 1 and isinstance(nodes[0], exp.Tuple):
        parts = [settled(rows.value(each)) for each in nodes[0].expressions]
        return _aggregate(name, [combined(f"ROW({listed(parts)})", "record", parts)], clauses)
    if name in _QUANTILES and len(nodes) == 2 and isinstance(nodes[1], exp.Array):
        return _quantiles(name, rows.value(nodes[0]), list(map(rows.value, nodes[1].expressions)), clauses)
    if name == "json_group_array" and len(nodes) == 1:
        return called("json", filled("to_json({0})", "JSON", _aggregate("list", [to_json(rows.value(nodes[0]))], clauses)))
    if name in AGGREGATES or name in _QUANTILES:
        return _aggregate(name, list(map(rows.value, nodes)), clauses)
    if clauses != _Clauses(conditions=list(scope.cell)):
        raise refusal(f"{name.replace('/', ' with ')} as an aggregate or a window function")
    return _scalar(name, nodes, scope)


def _without_modifiers(node: exp.Expr, clauses: _Clauses, rows: Scope) -> tuple[str, list[exp.Expr]]:
    """Return the name and the bare arguments of a call.  DISTINCT and ORDER BY move to `clauses`, and IGNORE NULLS to the name."""
    name, nodes = _name_and_arguments(node)
    if name in ("first", "last") and clauses.over:
        name += "_value"
    if nodes and isinstance(nodes[-1], exp.IgnoreNulls | exp.RespectNulls):
        name, nodes[-1] = name + "/ignore_nulls" * isinstance(nodes[-1], exp.IgnoreNulls), nodes[-1].this
    if nodes and isinstance(nodes[-1], exp.Order) and nodes[-1].this:
        clauses.order, nodes[-1] = _order(nodes[-1], rows), nodes[-1].this
    if nodes and isinstance(nodes[0], exp.Distinct):
        clauses.distinct, nodes[:1] = "DISTINCT ", nodes[0].expressions
    if name == "count" and nodes == [exp.Star()]:
        nodes = []
    return name, nodes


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


def aggregated(name: str, *values: Value) -> Value:
    """Translate a call of an aggregate without clauses."""
    return _aggregate(name, list(values), _Clauses())


def _aggregate(name: str, values: list[Value], clauses: _Clauses) -> Value:
    if name in _QUANTILES:
        return _quantile(name, values, clauses)
    values[1:2] = map(sortable, values[1:2])  # the key of arg_max
    if name in ("lag", "lead") and len(values) == 3:
        values[2] = cast(values[2], settled(values[0]).type)
    if name in ("string_agg", "group_concat", "listagg") and values:
        values[0] = cast(values[0], "VARCHAR")
    if name.endswith(("/ignore_nulls", "fill")) and (clauses.conditions or not clauses.over):
        raise refusal("fill or IGNORE NULLS with FILTER or without OVER")
    if name == "any_value" and clauses.over and not (clauses.conditions or clauses.order):
        name = "first_value/ignore_nulls"
    if name == "count" and clauses.distinct and clauses.over:
        name, clauses = "count/distinct", replace(clauses, distinct="")
    return clauses.fill(name, *resolve(name, values))


def _quantiles(name: str, value: Value, fractions: Sequence[Value], clauses: _Clauses) -> Value:
    items = called("list_value", *[_quantile(name, [value, each], clauses) for each in fractions])
    return filled("CASE WHEN {0} > 0 THEN {1} END", items.type, _aggregate("count", [value], clauses), items)


def _quantile(name: str, values: Sequence[Value], clauses: _Clauses) -> Value:
    if len(values) != (1 if name == "median" else 2) or any(each.kind not in EXACT for each in values[1:]):
        raise refusal(f"this form of {name}")
    value, fraction = sortable(settled(values[0])), Decimal("0.5" if name == "median" else constant(values[1], "a fraction"))
    if not 0 <= fraction <= 1:
        raise refusal("a fraction outside of 0 to 1")
    if name != "approx_quantile":
        is_discrete = name in ("quantile", "quantile_disc") or (name, value.type) == ("median", "VARCHAR")
        name = "quantile_disc" if is_discrete else "quantile_cont"
    if name == "quantile_disc" and not is_plain(value.type):
        # The float of the fraction must not be greater than the fraction.
        template = f"percentile_disc({float(fraction) * (1 - 1e-15)!r}::float8) WITHIN GROUP (ORDER BY {{0}}){{over}}"
        return clauses.fill(name, template, value.type, [value])
    if value.type in _WIDENED.get(name, ()):
        value = cast(value, "TIMESTAMP" if value.type == "DATE" else "DOUBLE")
    if name != "quantile_disc" and value.kind not in (*NUMBERS, *MOMENTS, "TIME") and (name, value.kind) != ("quantile_cont", "INTERVAL"):
        raise refusal(f"{name} of {value.kind}")
    template = f"{native_name(name)}({{distinct}}{{0}}, {fraction:f}::numeric(18,15)){{over}}"
    if (name, value.type) == ("quantile_cont", "DOUBLE") and not clauses.over and not clauses.distinct:
        # The row executor has this one too.
        template = f"percentile_cont({fraction}) WITHIN GROUP (ORDER BY {{0}}){{over}}"
    return clauses.fill(name, template, value.type, [exactly_typed(value)])


def _scalar(name: str, nodes: Sequence[exp.Expr], scope: Scope) -> Value:
    if name == "columns" and scope.expanded is not None:
        return scope.expanded
    if name in _MAPS + _FILTERS and len(nodes) == 2 and isinstance(function := nodes[1], exp.Lambda):
        result, kept = (function.this, None) if name in _MAPS else (None, function.this)
        return comprehension(nodes[0], function.expressions, result, kept, scope)
    if name == "array" and len(nodes) == 1 and isinstance(nodes[0], exp.Query):
        rows = scope.value(nodes[0])
        return filled("ARRAY{0}", list_of(rows.type), rows)
    if name in _OF_NODES and (special := _OF_NODES[name](nodes, scope)) is not None:
        return special
    if not is_translated(name) and (macro := expanded_macro(name, nodes, scope, is_table=False)):
        return macro[1].value(macro[0])._replace(literal=None)
    return _scalar_of_values(name, list(map(scope.value, nodes)), scope)


def _scalar_of_values(name: str, values: list[Value], scope: Scope) -> Value:
    """Translate the call of a function that needs only the values of its arguments, not their syntax."""
    if name == "getvariable" and len(values) == 1:
        return variable(constant(values[0], "the name of a variable"), scope)
    if name in ("grouping", "grouping_id"):
        return Value(f"(grouping({listed(values)})::bigint)", "BIGINT", Has.AGGREGATE)
    if name in ("list_aggregate", "list_aggr") and len(values) in (2, 3):
        return _of_list(constant(values[1], "an aggregate").lower(), values[0], *values[2:])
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


def _of_list(name: str, items: Value, *more: Value) -> Value:
    items = opened(items)
    if name == "string_agg":
        joined = called("array_to_string", items, *(more or [string(",")]))
        return filled("CASE WHEN cardinality({0}) > 0 THEN {1} END", "VARCHAR", items, joined)
    if name not in _OF_LISTS or more:
        raise refusal(f"{name} of a list")
    result = aggregated(name, item_of(items))
    return filled(
        "CASE WHEN {0} IS NOT NULL THEN (SELECT {result} FROM unnest({0}) items(item)) END", result.type, items, result=result.sql
    )


def comprehension(source: exp.Expr, names: Sequence[exp.Expr], result: exp.Expr | None, kept: exp.Expr | None, scope: Scope) -> Value:
    """Translate an expression over those items of a list that meet a condition.  names: of an item, and of its position."""
    items, alias = opened(scope.value(source)), f"items{scope.depth}"
    item = item_of(items, alias)
    inner = _lambda_scope(names, (item, Value(f"{alias}.place", "BIGINT")), scope)
    value, test = item if result is None else settled(inner.value(result)), None if kept is None else condition(kept, inner)
    if any(each.has & ~Has.COLUMN for each in (value, test or NULL)):
        raise refusal("an aggregate or a volatile function in a lambda")
    return mapped(items, value, alias, test)


def _lambda_scope(names: Sequence[exp.Expr], values: Sequence[Value], scope: Scope) -> Scope:
    inner = scope.inner([Column(name.name, value) for name, value in zip(names, values)])
    inner.arguments = {name: value for name, value in scope.arguments.items() if not matching(inner.columns, name)}
    return inner


def _reduced(nodes: Sequence[exp.Expr], scope: Scope) -> Value | None:
    """Translate list_reduce to a recursive query with one step for each item."""
    if len(nodes) not in (2, 3) or not isinstance(function := nodes[1], exp.Lambda) or len(function.expressions) != 2:
        return None
    items, alias = opened(scope.value(nodes[0])), f"items{scope.depth}"
    if nodes[2:]:
        longer = called("list_prepend", scope.value(nodes[2]), items)
        items = filled("CASE WHEN {0} IS NOT NULL THEN {1} END", longer.type, items, longer)
    type_ = item_of(items).type
    pair = Value(f"{alias}.total", type_), Value(f"({alias}.list[{alias}.place + 1])", type_)
    step = settled(_lambda_scope(function.expressions, pair, scope).value(function.this))
    if step.has & ~Has.COLUMN or step.type != type_ or step.kind == "LIST":
        raise refusal("list_reduce with an aggregate, a volatile function, or a result of another type than the items")
    template = """WITH RECURSIVE {alias}(list, place, total) AS (SELECT {0}, 1, ({0}[1])::{type}
        UNION ALL SELECT list, place + 1, {1}::{type} FROM {alias} WHERE place < cardinality(list))
        SELECT total FROM {alias} WHERE place = cardinality(list)"""
    return filled(template, type_, items, step, alias=alias, type=own_type(type_))


def packed_struct(nodes: Sequence[exp.Expr], scope: Scope, first: Mapping[str, Value] | None = None) -> Value:
    """Translate the fields of a struct.  first: those before them."""
    if not all(isinstance(each, exp.PropertyEQ | exp.Column) for each in nodes):
        raise refusal("a field without a name")
    first, values = first or {}, [scope.value(each.expression or each) for each in nodes]
    return struct_of([*first, *[each.name for each in nodes]], [*first.values(), *values])


def _tried(nodes: Sequence[exp.Expr], scope: Scope) -> Value | None:
    """Translate TRY.  It catches only the errors of an outermost cast."""
    if len(nodes) != 1 or not isinstance(node := nodes[0], exp.Cast):
        return None
    return scope.value(exp.TryCast(this=node.this.copy(), to=node.to.copy()))


def _by_formats(name: str, nodes: Sequence[exp.Expr], scope: Scope) -> Value | None:
    if len(nodes) != 2 or not isinstance(nodes[1], exp.Array) or not nodes[1].expressions:
        return None
    text, (*formats, last) = scope.value(nodes[0]), map(scope.value, nodes[1].expressions)
    return called("coalesce", *[parsed_time("try_strptime", text, each) for each in formats], parsed_time(name, text, last))


_OF_NODES: dict[str, Callable[[Sequence[exp.Expr], Scope], Value | None]] = {
    **dict.fromkeys(("list_reduce", "array_reduce", "reduce"), _reduced),
    **{name: partial(_by_formats, name) for name in ("strptime", "try_strptime")},
    "struct_pack": packed_struct,
    "struct_insert": lambda nodes, scope: packed_struct(nodes[1:], scope, fields(scope.value(nodes[0]))) if nodes else None,
    "try": _tried,
}
"""The functions that need their arguments as they are written.  Each returns None for other forms."""


def is_translated(name: str) -> bool:
    """Tell whether the dialect has a function, so that no macro can have its name."""
    return any(name in names for names in (FUNCTIONS, SCALARS, AGGREGATES, _OF_NODES, _QUANTILES, _MAPS, _FILTERS))
