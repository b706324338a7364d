"""Finds the operators and calls of a stored tree that belong to extensions, so that they are shown with their schemas.

A restore runs with an empty search_path.  There PostgreSQL does not find these operators, or silently takes those of `text` for `citext`.
Some forms have no place for a schema, so they are written out, if they need one:

    a IS DISTINCT FROM b     COALESCE(a <> b, (a IS NULL) <> (b IS NULL))
    NULLIF(a, b)             CASE WHEN a = b THEN NULL ELSE a END
    CASE a WHEN b …          CASE WHEN a = b …
    a IN (b, c)              a = b OR a = c
    a IN (query)             a = ANY (query)
    (a, b) = (c, d)          a = c AND b = d
    a LIKE b ESCAPE c        a ~~ like_escape(b, c)
    JOIN … USING (a)         JOIN … ON l.a = r.a

Invariants:
- No value changes, unless an operand that is written twice is volatile.

Not here: the schemas of types and of names that only an extension has (`display`, `routine_names`).
"""

from collections.abc import Callable, Sequence
from functools import reduce

from dsdb.sql.bind.definitions.deparse.operand_types import PATTERNS, annotated_type, column_types, is_query, overload_for, quantified
from dsdb.sql.bind.facts import IS_WRITTEN_OUT, OF_EXTENSION
from dsdb.sql.bind.scalars.conditions import row_of
from dsdb.sql.bind.stored.expression_printer import are_typed_alike
from dsdb.sql.bind.stored.notes import ANNOTATION, Annotation, UsingPair, annotation_of
from dsdb.sql.catalog.code.extensions import CITEXT_FUNCTIONS
from dsdb.sql.catalog.search_path import Names
from dsdb.sql.functions import BY_NAME
from dsdb.sql.parse.dialect.nodes import HAS_PARENTHESES, is_not_in, symbol_of, without_parentheses
from dsdb.sql.parse.trees import copy_of, find_all, walk
from dsdb.sql.parse.type_names import type_node
from dsdb.sql.types.sql_type import TEXT, UNKNOWN, SqlType
from dsdb.sqlglot_copy import exp

_ORDERS: dict[type[exp.Expr], type[exp.Expr]] = {exp.LT: exp.LT, exp.LTE: exp.LT, exp.GT: exp.GT, exp.GTE: exp.GT}
"""Operators of order, each with its strict form."""
_COMPARISONS: tuple[type[exp.Expr], ...] = (exp.EQ, exp.NEQ, *_ORDERS)
_ROWS_OF_QUERY = "compared rows"
"""Alias of a sub-query whose rows are compared with a row."""


def mark_extension_members(root: exp.Expr) -> None:
    """Give each operator and call of an annotated tree the extension that has it for the types of its operands."""
    for node in walk(root):
        if isinstance(node, exp.Anonymous):
            OF_EXTENSION.set(node, _extension_of_call(node))
        elif isinstance(node, (exp.In, exp.Between, *PATTERNS)) or symbol_of(node):
            OF_EXTENSION.set(node, _extension_of_operator(node, tuple(map(annotated_type, node.iter_expressions()))))


def _extension_of_call(call: exp.Anonymous) -> str | None:
    arguments = [part for each in call.expressions for part in (each.expressions if isinstance(each, exp.Distinct) else [each])]
    types = tuple(map(annotated_type, arguments))
    if call.name == "citext" or (call.name in CITEXT_FUNCTIONS and _are_citext(types[:2])):
        return "citext"
    return _extension_of_overload(call.name, types)


def _extension_of_operator(node: exp.Expr, types: tuple[SqlType, ...]) -> str | None:
    if isinstance(node, PATTERNS) and _are_citext(types[:1]):
        return "citext"
    if isinstance(node, (exp.In, exp.Between, *_COMPARISONS)):
        return _extension_of_comparison(types)
    if symbol_of(node) in ("%", "<->") and any(type_.is_text for type_ in types):
        return "pg_trgm"
    return _extension_of_overload(symbol_of(node), types)


def _extension_of_comparison(types: Sequence[SqlType]) -> str | None:
    """Arrays and rows are compared by built-in operators, which find those of their items without a search_path."""
    found = {type_.definition.extension for type_ in types if type_ != UNKNOWN}
    return found.pop() if len(found) == 1 else None


def _extension_of_overload(name: str, types: tuple[SqlType, ...]) -> str | None:
    """Return the extension of a function or operator for some types, other than citext."""
    items = [type_.element or type_ for type_ in types]
    found = next((item.definition.extension for item in items if item.definition.extension and not item.is_text), None)
    if (found is None and name != "<->" and not any(type_.is_array for type_ in types)) or name not in BY_NAME:
        return None
    overload = overload_for(name, types)
    return None if overload is None else overload.extension


def _are_citext(types: Sequence[SqlType]) -> bool:
    return _extension_of_comparison(types) == "citext"


def write_out_operators(root: exp.Expr, names: Names) -> None:
    """Replace each form below an annotated root whose operators need a schema, but cannot have one."""

    def needs_schema(tree: exp.Expr) -> bool:
        nodes = walk(tree, prune=lambda node: annotation_of(node) is not None)
        return any(names.extension_qualifiers(OF_EXTENSION.get(node)) for node in nodes if annotation_of(node) is None)

    # A query has the type of one of its outputs.  Asking each link of a chain of unions would take quadratic time.
    used = {annotated_type(node).definition.extension for node in walk(root) if not is_query(node)}
    for node in reversed(list(root.dfs())) if any(map(names.extension_qualifiers, used)) else ():
        if (written := _written_out(node)) is not None and needs_schema(written):
            if (annotation := annotation_of(node)) is not None:
                ANNOTATION.set(written, annotation)
            node.replace(written)
    _put_join_conditions(root, needs_schema)
    # PostgreSQL shows these in no other form.
    for node in reversed(list(find_all(root, exp.Escape, exp.SimilarTo, exp.In, exp.EQ, exp.NEQ))):
        if _is_always_written_out(node) and (written := _written_out(node)) is not None:
            IS_WRITTEN_OUT.put(node.replace(HAS_PARENTHESES.put(written) if HAS_PARENTHESES.is_on(node) else written))


def _is_always_written_out(node: exp.Expr) -> bool:
    if isinstance(node, exp.In):
        return not is_not_in(node) and all(isinstance(each, exp.Column) for each in node.iter_expressions())
    if isinstance(node, exp.EQ | exp.NEQ):
        return bool(_fields(node.expression)) and not any(
            _fields(each) or each.is_star for each in _fields(node.this) + _fields(node.expression)
        )
    return quantified(node.expression) is None


def _written_out(node: exp.Expr) -> exp.Expr | None:
    """Return an equal expression in which each operator can have a schema; None if the node is one already."""
    match node:
        case exp.NullSafeEQ() | exp.NullSafeNEQ():
            differs = _joined(exp.Or, [_differs(*pair) for pair in _pairs(node.this, node.expression)])
            return differs if isinstance(node, exp.NullSafeNEQ) else exp.Not(this=differs)
        case exp.Anonymous() if node.name == "nullif" and len(node.expressions) == 2:
            return exp.Case(ifs=[exp.If(this=_compared(exp.EQ, *node.expressions), true=exp.Null())], default=copy_of(node.expressions[0]))
        case exp.Case() if node.this is not None:
            branches = [exp.If(this=_compared(exp.EQ, node.this, each.this), true=copy_of(each.args["true"])) for each in node.args["ifs"]]
            return exp.Case(ifs=branches, default=(default := node.args.get("default")) and copy_of(default))
        case exp.In():
            return _written_in(node)
        case exp.Between():
            bounds = [node.args["low"], node.args["high"]]
            ways = [bounds, bounds[::-1]] if node.args.get("symmetric") else [bounds]
            within = [[_compared(exp.GTE, node.this, low), _compared(exp.LTE, node.this, high)] for low, high in ways]
            return _joined(exp.Or, [_joined(exp.And, both) for both in within])
        case exp.Escape():
            return _written_pattern(node.this, [node.expression])
        case exp.SimilarTo() if not _has_escape(node):
            return _written_pattern(node, [])
    return _compared(type(node), node.this, node.expression) if isinstance(node, _COMPARISONS) and _fields(node.this) else None


def _written_in(node: exp.In) -> exp.Expr | None:
    items = node.expressions
    if (query := node.args.get("query")) is not None or (len(items) == 1 and isinstance(items[0], exp.Values)):
        return _compared(exp.EQ, node.this, exp.Any(this=copy_of(query or exp.Subquery(this=copy_of(items[0])))))
    if are_typed_alike(items):
        return None
    return _joined(exp.Or, [_compared(exp.EQ, node.this, item) for item in items])


def _has_escape(pattern: exp.Expr) -> bool:
    whole = pattern.parent if isinstance(pattern.parent, exp.Not) else pattern
    return isinstance(whole.parent, exp.Escape)


def _written_pattern(pattern: exp.Expr, escapes: list[exp.Expr]) -> exp.Expr:
    is_negated = isinstance(pattern, exp.Not) or bool(pattern.args.get("negate"))
    pattern = pattern.this if isinstance(pattern, exp.Not) else pattern
    kind, function = (exp.RegexpLike, "similar_to_escape") if isinstance(pattern, exp.SimilarTo) else (type(pattern), "like_escape")
    escaped = _typed(exp.Anonymous(this=function, expressions=[_copy_as(each, TEXT) for each in (pattern.expression, *escapes)]), TEXT)
    matches = _compared(kind, pattern.this, escaped)
    if is_negated and kind is not exp.RegexpLike:
        matches.set("negate", True)
    return exp.Not(this=matches) if is_negated and kind is exp.RegexpLike else matches


def _compared(kind: type[exp.Expr], left: exp.Expr, right: exp.Expr) -> exp.Expr:
    """Compare copies of two values, or two rows field by field."""
    query = quantified(right) or without_parentheses(right)
    if _fields(left) and is_query(query):
        return _compared_with_rows(kind, left, right, query)
    *before, last = _pairs(left, right)
    node = kind(this=copy_of(last[0]), expression=_copy_as(last[1], annotated_type(last[0])))
    OF_EXTENSION.set(node, _extension_of_operator(node, tuple(map(annotated_type, last))))
    if kind not in _ORDERS:
        return _joined(exp.And if kind is exp.EQ else exp.Or, [*(_compared(kind, *pair) for pair in before), node])
    for pair in reversed(before):
        node = exp.Or(this=_compared(_ORDERS[kind], *pair), expression=exp.And(this=_compared(exp.EQ, *pair), expression=node))
    return node


def _copy_as(node: exp.Expr, type_: SqlType) -> exp.Expr:
    """Copy a node.  A literal that has no type gets one, as it would when the text is loaded."""
    has_name = type_ == TEXT or type_.definition.extension is not None
    return exp.Cast(this=copy_of(node), to=type_node(type_)) if node.is_string and has_name else copy_of(node)


def _compared_with_rows(kind: type[exp.Expr], row: exp.Expr, right: exp.Expr, query: exp.Expr) -> exp.Expr:
    """Turn `row = ANY (query)` into `true = ANY (SELECT row = fields FROM (query))`, and likewise for ALL and for a single row."""
    types = column_types(query)
    columns = [_typed(_column((_ROWS_OF_QUERY, f"field {number}")), type_) for number, type_ in enumerate(types, 1)]
    alias = exp.TableAlias(this=_name(_ROWS_OF_QUERY), columns=[copy_of(column.this) for column in columns])
    rows = exp.Subquery(this=copy_of(query.this if isinstance(query, exp.Subquery) else query), alias=alias)
    outcome = exp.Alias(this=_compared(kind, row, exp.Tuple(expressions=columns)), alias=_name("outcome"))
    outcomes = exp.Subquery(this=exp.Select(expressions=[outcome], from_=exp.From(this=rows)))
    if quantified(right) is None:
        return outcomes
    is_all = isinstance(right, exp.All)
    return exp.EQ(this=exp.true(), expression=exp.All(this=outcomes) if is_all else exp.Any(this=outcomes))


def _differs(left: exp.Expr, right: exp.Expr) -> exp.Expr:
    nulls = [exp.Is(this=copy_of(side), expression=exp.Null()) for side in (left, right)]
    return exp.Anonymous(this="coalesce", expressions=[_compared(exp.NEQ, left, right), exp.NEQ(this=nulls[0], expression=nulls[1])])


def _fields(node: exp.Expr) -> list[exp.Expr]:
    """Return the fields of a row constructor; none for other nodes."""
    return row_of(without_parentheses(node)) or []


def _pairs(left: exp.Expr, right: exp.Expr) -> list[tuple[exp.Expr, exp.Expr]]:
    return list(zip(_fields(left), _fields(right))) or [(left, right)]


def _joined(kind: type[exp.Expr], conditions: Sequence[exp.Expr]) -> exp.Expr:
    return reduce(lambda left, right: kind(this=left, expression=right), conditions)


def _put_join_conditions(root: exp.Expr, needs_schema: Callable[[exp.Expr], bool]) -> None:
    """Turn USING and NATURAL into ON, for all joins of a query at once, because one may use a column that another merges."""
    merged: dict[str, exp.Expr] = {}
    """The expression for each merged column that is none of its two sides, by DuckDB name."""
    by_query: dict[int, list[tuple[exp.Join, Sequence[UsingPair]]]] = {}
    for join in find_all(root, exp.Join):
        if (annotation := annotation_of(join)) is not None and annotation.using:
            by_query.setdefault(id(join.parent_select), []).append((join, annotation.using))
    for joins in by_query.values():
        # An alias of a join needs each name only once.
        if any(join.alias or _has_alias(join) for join, _ in joins):
            continue
        pairs = {pair.merged: pair for _, using in joins for pair in using if pair.merged}
        conditions = [_joined(exp.And, [_compared(exp.EQ, *_sides(pair, pairs)) for pair in using]) for _, using in joins]
        if any(map(needs_schema, conditions)):
            merged |= {name: _merged_value(pair, pairs) for name, pair in pairs.items()}
            for (join, _), condition in zip(joins, conditions):
                join.set("on", condition)
                join.set("using", None)
                join.set("method", None)
    for column in list(find_all(root, exp.Column)) if merged else ():
        if (annotation := annotation_of(column)) is not None and annotation.duckdb_name in merged:
            value = copy_of(merged[annotation.duckdb_name])
            column.replace(exp.Alias(this=value, alias=copy_of(column.this)) if isinstance(column.parent, exp.Select) else value)


def _has_alias(node: exp.Expr) -> bool:
    """Tell whether a join is within parentheses that have an alias."""
    outer = node.find_ancestor(exp.Subquery, exp.Select)
    return isinstance(outer, exp.Subquery) and (bool(outer.alias) or _has_alias(outer))


def _sides(pair: UsingPair, pairs: dict[str, UsingPair]) -> list[exp.Expr]:
    return [
        _typed(_merged_value(pairs[side.duckdb_name], pairs) if side.duckdb_name in pairs else _column(side.parts), side.type)
        for side in (pair.left, pair.right)
    ]


def _merged_value(pair: UsingPair, pairs: dict[str, UsingPair]) -> exp.Expr:
    """Return the merged column: the side that the join keeps, or the first that is not NULL, in the common type of both."""
    sides = _sides(pair, pairs)
    return exp.Anonymous(this="coalesce", expressions=sides[::-1] if pair.keeps_right else sides)


def _typed(node: exp.Expr, type_: SqlType) -> exp.Expr:
    ANNOTATION.set(node, Annotation(type_))
    return node


def _column(parts: Sequence[str]) -> exp.Column:
    return exp.Column(this=_name(parts[-1]), table=_name(parts[0]) if len(parts) > 1 else None)


def _name(text: str) -> exp.Identifier:
    return exp.Identifier(this=text, quoted=False)
