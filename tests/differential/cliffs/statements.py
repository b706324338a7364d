"""The grammar of queries and writes.  Every part may contain every other, down to a depth.

    statement   query | UPDATE | DELETE
    query       SELECT shape FROM relation {join} WHERE {condition} ORDER BY … LIMIT
    relation    table | view | (query) | WITH | set operation
    condition   on a column | on a row | OR | AND in OR | NOT | IN, EXISTS or a comparison with (query)

Invariants:
- SQL determines the answer: each order ends with a key, and an UPDATE assigns only from the row itself.
"""

import itertools
from collections.abc import Callable, Sequence
from typing import NamedTuple

from tests.differential.cliffs.choices import Choices
from tests.differential.cliffs.conditions import on_column, on_row
from tests.differential.cliffs.relations import COUNT, Column, Relation, Schema, Source

DEPTH_MAX = 2
_TABLES = {"events": 10, "users": 5, "items": 2, "old_events": 0.5, "tenants": 0.7}
_ASSIGNMENTS = {"events": "amount = {0}.amount + 1", "users": "is_active = NOT {0}.is_active", "items": "quantity = {0}.quantity + 1"}


class Wish(NamedTuple):
    """What the outer part wants of a query.

    table: that it reads first.  column: of that table, which it must give.  correlation: a further condition, from the table's alias.
    """

    table: str
    depth: int
    column: str = ""
    correlation: Callable[[str], str] | None = None


class Shape(NamedTuple):
    """The clauses that make a query's result from its rows.  key, orders: as in `Relation`, but as expressions."""

    selected: str
    result: Relation
    key: Sequence[str]
    orders: Sequence[Sequence[str]]
    grouping: str = ""


class Grammar:
    """Writes one statement."""

    def __init__(self, schema: Schema) -> None:
        self._schema = schema
        self._numbers = itertools.count(1)
        self._ctes: list[str] = []
        self.queries: dict[str, str] = {}
        """The queries that could stand alone, each as a statement, by the path of their choices."""

    def statement(self, choices: Choices) -> str:
        """Return a query or a write."""
        table = choices.weighted("table", _TABLES)
        writes = table in _ASSIGNMENTS
        command = choices.form("command", {"SELECT": 10, "UPDATE": writes, "DELETE": writes and table != "users"})
        sql = self._query(choices, Wish(table, 0)).sql if command == "SELECT" else self._write(choices, command, table)
        return _with(self._ctes, sql)

    def _write(self, choices: Choices, command: str, table: str) -> str:
        sources, conditions, other = [self._source("first", self._schema.tables[table])], [], ""
        alias, key = sources[0].alias, sources[0].relation.key
        if choices.has("FROM or USING", 0.4):
            ours, linked, theirs = self._link(choices.below("join 1"), sources)
            sources.append(self._source("join 1", self._relation(choices.below("join 1"), Wish(linked, 1, theirs))))
            other = f" {'FROM' if command == 'UPDATE' else 'USING'} {sources[1].relation.sql} {sources[1].alias}"
            conditions.append(f"{sources[1].alias}.{theirs} = {ours}")
        conditions += self._conditions(choices, sources, 0, 1)
        head = f"UPDATE {table} {alias} SET {_ASSIGNMENTS[table].format(alias)}" if command == "UPDATE" else f"DELETE FROM {table} {alias}"
        return f"{head}{other}{_where(conditions)} RETURNING {', '.join(_qualified(alias, key))}"

    # ---- FROM ----

    def _source(self, place: str, relation: Relation) -> Source:
        return Source(place, f"{relation.table[0]}{next(self._numbers)}", relation)

    def _relation(self, choices: Choices, wish: Wish) -> Relation:
        """Return an item of FROM, which is never correlated."""
        views = {view.sql: view for view in self._schema.views if view.table == wish.table and wish.column in ("", *view.plain)}
        nests, inner = wish.depth < DEPTH_MAX, Wish(wish.table, wish.depth + 1, wish.column)
        weights = {"table": 14, "sub-query in FROM": 2.5 * nests, "WITH": nests, "set operation": nests}
        form = choices.form("relation", weights | {f"view {name}": 0.7 for name in views})
        if form == "table":
            return self._schema.tables[wish.table]
        if form.startswith("view "):
            return views[form.removeprefix("view ")]
        query = (
            self._set_operation(choices.below("inner"), inner) if form == "set operation" else self._query(choices.below("inner"), inner)
        )
        if form != "WITH":
            return query._replace(sql=f"({query.sql})")
        name = f"c{next(self._numbers)}"
        self._ctes.append(f"{name} AS {'MATERIALIZED ' * choices.has('MATERIALIZED', 0.2)}({query.sql})")
        return query._replace(sql=name)

    def _set_operation(self, choices: Choices, wish: Wish) -> Relation:
        operator = choices.form("operator", {"UNION ALL": 6, "UNION": 3, "INTERSECT": 0.5, "EXCEPT": 0.5})
        first = self._schema.tables[wish.table]
        archive = {"events": "old_events", "old_events": "events"}.get(wish.table, wish.table)
        second = self._schema.tables[choices.one_of("second", (archive, wish.table))]
        names = list(dict.fromkeys([*first.key, wish.column or first.key[0], *(n for n, c in first.plain.items() if c.weight >= 3)]))
        arms = []
        for place, table in (("left", first), ("right", second)):
            source = self._source("first", table)
            conditions = self._conditions(choices.below(place), [source], wish.depth, 0.5)
            arms.append(f"SELECT {', '.join(_qualified(source.alias, names))} FROM {table.sql} {source.alias}{_where(conditions)}")
        return _projected(first, names)._replace(sql=f" {operator} ".join(arms), key=first.key)

    def _link(self, choices: Choices, sources: Sequence[Source]) -> tuple[str, str, str]:
        """Choose a join: a column of the sources, a table, and its column.  Without a reference, the source meets its own table."""
        source = _one(choices, sources)
        relation = source.relation
        own = [(name, relation.table, name) for name in relation.plain if name in self._schema.tables[relation.table].plain]
        ours, table, theirs = choices.one_of("link", self._schema.links(relation) or own or [("n", "tenants", "id")])
        return f"{source.alias}.{ours}", table, theirs

    def _join(self, choices: Choices, place: str, sources: list[Source], depth: int) -> str:
        """Add a source, and return its JOIN."""
        nests = depth < DEPTH_MAX
        weights = {"JOIN": 8, "LEFT JOIN": 5, "RIGHT JOIN": 0.7, "FULL JOIN": 0.3, "LATERAL": 3 * nests, "join with a list": 1}
        kind = choices.form("kind", weights)
        if kind == "join with a list":
            return self._list(choices, place, sources)
        ours, table, theirs = self._link(choices, sources)
        if kind == "LATERAL":
            query = self._correlated(choices, sources, depth)
            sources.append(self._source(place, query))
            return f" {'LEFT ' * choices.has('LEFT JOIN', 0.4)}JOIN LATERAL ({query.sql}) {sources[-1].alias} ON true"
        sources.append(source := self._source(place, self._relation(choices, Wish(table, depth, theirs))))
        more = f" AND {on_column(choices.below('on'), source)}" if choices.has("condition in ON", 0.15) else ""
        return f" {kind} {source.relation.sql} {source.alias} ON {source.alias}.{theirs} = {ours}{more}"

    def _list(self, choices: Choices, place: str, sources: list[Source]) -> str:
        other = _one(choices, sources)
        column = other.relation.plain[choices.weighted("column", {name: each.weight for name, each in other.relation.plain.items()})]
        literals = list(dict.fromkeys(column.domain.literal(choices.number(str(at), 1, column.domain.count)) for at in range(4)))
        sources.append(source := self._source(place, Relation("", other.relation.table, (column,), (column.name,))))
        rows = f"unnest(ARRAY[{', '.join(literals)}])" if choices.has("unnest", 0.5) else f"(VALUES ({'), ('.join(literals)}))"
        return f" JOIN {rows} {source.alias} ({column.name}) ON {source.text(column)} = {other.text(column)}"

    def _correlated(self, choices: Choices, sources: Sequence[Source], depth: int) -> Relation:
        """Return a query that depends on a row of the sources: by a reference, or by coming after it in an order."""
        source = _one(choices, sources)
        ordered = [name for name in ("at", "joined", "id") if name in source.relation.plain]
        if ordered and choices.has("correlated by a bound", 0.2):
            name, table = choices.one_of("bound", ordered), self._schema.tables[source.relation.table]
            if name in table.plain:
                alias, (operator, direction) = self._source("", table).alias, choices.one_of("side", ((">=", ""), ("<", " DESC")))
                where = f"{alias}.{name} {operator} {source.alias}.{name}"
                return table._replace(sql=f"SELECT * FROM {table.sql} {alias} WHERE {where} ORDER BY {alias}.{name}{direction} LIMIT 1")
        ours, linked, theirs = self._link(choices, sources)
        return self._query(choices.below("inner"), Wish(linked, depth + 1, theirs, lambda alias: f"{alias}.{theirs} = {ours}"))

    # ---- WHERE ----

    def _conditions(self, choices: Choices, sources: Sequence[Source], depth: int, chance: float) -> list[str]:
        places = [name for name, own in (("condition 1", chance), ("condition 2", 0.3 * chance)) if choices.has(name, own)]
        return [self._condition(choices.below(place), sources, depth) for place in places]

    def _condition(self, choices: Choices, sources: Sequence[Source], depth: int) -> str:
        source = _one(choices, sources)
        weights = {"column": 12, "two columns": 2, "OR": 2.5, "NOT of AND": 0.3, "condition with a sub-query": 4 * (depth < DEPTH_MAX)}
        form = choices.form("form", weights)
        if form == "column":
            return on_column(choices, source)
        if form == "two columns":
            return on_row(choices, source)
        if form == "condition with a sub-query":
            return self._sub_query(choices, sources, depth)
        left = on_column(choices, source)
        right = self._condition(choices.below("right"), sources if choices.has("across tables", 0.2) else [source], depth + 1)
        if form == "NOT of AND":
            return f"NOT (NOT ({left}) AND NOT ({right}))"
        if choices.has("AND in OR", 0.3):
            shared = on_column(choices.below("shared"), source)
            left, right = f"{shared} AND {left}", f"{shared} AND {right}" if choices.has("shared by both sides", 0.5) else right
        return f"({left} OR {right})"

    def _sub_query(self, choices: Choices, sources: Sequence[Source], depth: int) -> str:
        weights = {"IN": 5, "EXISTS": 5, "NOT EXISTS": 2, "NOT IN": 0.5, "ANY of ARRAY": 0.7, "= sub-query": 1.5, "row IN": 1.5}
        form = choices.form("sub-query", weights | {"correlated count": 0.7})
        if form.endswith("EXISTS"):
            return f"{form} ({self._correlated(choices, sources, depth).sql})"
        if form == "correlated count":
            return f"(SELECT count(*) FROM ({self._correlated(choices, sources, depth).sql}) q) > 1"
        source = _one(choices, sources)
        pairs = [order for order in source.relation.orders if len(order) == 2]
        if form == "row IN" and pairs:
            names, inner = [key.split()[0] for key in choices.one_of("index", pairs)], self._schema.tables[source.relation.table]
            other = self._source("first", inner)
            where = _where(self._conditions(choices.below("inner"), [other], depth + 1, 1))
            query = f"SELECT {', '.join(_qualified(other.alias, names))} FROM {inner.sql} {other.alias}{where}"
            return f"({', '.join(_qualified(source.alias, names))}) IN ({query})"
        ours, table, theirs = self._link(choices, sources)
        query = self._query(choices.below("inner"), Wish(table, depth + 1, theirs), is_one_column=True).sql
        if form == "= sub-query":
            return f"{ours} = (SELECT max({theirs}) FROM ({query}) q)"
        return f"{ours} = ANY(ARRAY({query}))" if form == "ANY of ARRAY" else f"{ours} {'NOT ' * (form == 'NOT IN')}IN ({query})"

    # ---- SELECT ----

    def _query(self, choices: Choices, wish: Wish, *, is_one_column: bool = False) -> Relation:
        earlier_ctes = len(self._ctes)
        sources = [self._source("first", self._relation(choices, wish))]
        tables = f"{sources[0].relation.sql} {sources[0].alias}"
        for place, chance in (("join 1", 0.15 if wish.depth else 0.4), ("join 2", 0.03 if wish.depth else 0.12)):
            tables += self._join(choices.below(place), place, sources, wish.depth) if choices.has(place, chance) else ""
        is_filtered = is_one_column or not wish.depth
        conditions = [wish.correlation(sources[0].alias)] if wish.correlation else []
        conditions += self._conditions(choices, sources, wish.depth, 0.85 if is_filtered else 0.35)
        shape = self._shape(choices, sources, wish, is_one_column)
        sql = f"SELECT {shape.selected} FROM {tables}{_where(conditions)}{shape.grouping}"
        if shape.key and choices.has("ORDER BY", 0.5 if wish.correlation or not wish.depth else 0.25):
            sql += _order(choices, shape) + _limit(choices)
        if not wish.correlation:
            self.queries[choices.path] = _with(self._ctes[earlier_ctes:], sql)
        return shape.result._replace(sql=sql)

    def _shape(self, choices: Choices, sources: Sequence[Source], wish: Wish, is_one_column: bool) -> Shape:
        first = sources[0]
        leading = {name: column.weight for name, column in first.relation.plain.items() if name != "n"}
        name = wish.column or choices.weighted("group", leading or {"n": 1})
        more = float(not is_one_column and name != "n")
        weights = {"rows": 12, "GROUP BY": 2.5, "DISTINCT": 1, "DISTINCT ON": more, "window": more}
        form = choices.form("shape", weights | {"aggregate": 2 * (not wish.depth or bool(wish.correlation))})
        column, key = f"{first.alias}.{name}", [each for source in sources for each in _qualified(source.alias, source.relation.key)]
        grouped = _projected(first.relation, [name])
        if form == "aggregate":
            counted = Relation("", first.relation.table, (Column("n", COUNT),), ("n",))
            return Shape("count(*) AS n" if wish.depth else _aggregate(choices, sources), counted, (), ())
        if form == "DISTINCT":
            return Shape(f"DISTINCT {column}", grouped, [column], [[column]])
        if form == "GROUP BY":
            grouping = f" GROUP BY {column}" + " HAVING count(*) > 1" * choices.has("HAVING", 0.2)
            if not more:
                return Shape(column, grouped, [column], [[column]], grouping)
            selected = f"{column}, {'count(*) AS n' if wish.depth else _aggregate(choices, sources)}"
            return Shape(selected, grouped._replace(columns=(*grouped.columns, Column("n", COUNT))), [column], [[column]], grouping)
        # Joins may repeat the first source's rows, but equal rows leave no choice either.
        ordered = _one(choices.below("order"), sources) if choices.has("order of a joined table", 0.2 * (len(sources) > 1)) else first
        orders = [_qualified(ordered.alias, order) for order in ordered.relation.orders or [ordered.relation.key]]
        if form == "DISTINCT ON":
            order = _keys([column, *choices.one_of("order", orders), *key])
            return Shape(f"DISTINCT ON ({column}) {first.alias}.*", first.relation, (), (), f" ORDER BY {order}{_limit(choices, 0.4)}")
        if form == "window" and "n" not in first.relation.plain and len(sources) == 1:
            function = choices.form("function", {"row_number()": 3, "rank()": 1, "count(*)": 1})
            partition = "" if choices.has("no PARTITION BY", 0.25) else f"PARTITION BY {column} "
            window = f"{function} OVER ({partition}ORDER BY {_keys([*choices.one_of('order', orders), *key])}) AS n"
            numbered = first.relation._replace(columns=(*first.relation.columns, Column("n", COUNT, 3)))
            if first.relation.sql not in self._schema.tables:  # it may have equal rows, which get different numbers
                numbered, key = numbered._replace(key=(*numbered.key, "n")), [*key, "n"]
            return Shape(f"{first.alias}.*, {window}", numbered, key, [[column], *orders])
        selected = column if is_one_column else f"{first.alias}.*" if wish.depth else self._selected(choices, sources, key)
        return Shape(selected, first.relation, key, orders)

    def _selected(self, choices: Choices, sources: Sequence[Source], key: Sequence[str]) -> str:
        """Return the select list of the statement."""
        form = choices.form("list", {"keys": 3, "all columns": 3, "columns of one table": 2 * (len(sources) > 1), "selected sub-query": 1})
        if form == "selected sub-query":
            query = self._correlated(choices.below("list"), sources, 0).sql
            found = f"EXISTS ({query})" if choices.has("EXISTS", 0.3) else f"(SELECT count(*) FROM ({query}) q)"
            return f"{', '.join(key)}, {found}"
        return {"keys": ", ".join(key), "all columns": "*", "columns of one table": f"{sources[0].alias}.*"}[form]


def _one(choices: Choices, sources: Sequence[Source]) -> Source:
    """Choose a source, mostly the first."""
    places = {source.place: source for source in sources}
    return places[choices.weighted("source", dict.fromkeys(places, 1) | {sources[0].place: 1.5})]


def _projected(relation: Relation, names: Sequence[str]) -> Relation:
    orders = tuple(order for order in relation.orders if all(key.split()[0] in names for key in order))
    return Relation("", relation.table, tuple(relation.plain[name] for name in names), tuple(names), orders)


def _qualified(alias: str, names: Sequence[str]) -> list[str]:
    return [f"{alias}.{name}" for name in names]


def _with(ctes: Sequence[str], sql: str) -> str:
    return f"WITH {', '.join(ctes)} {sql}" if ctes else sql


def _where(conditions: Sequence[str]) -> str:
    return f" WHERE {' AND '.join(conditions)}" if conditions else ""


def _aggregate(choices: Choices, sources: Sequence[Source]) -> str:
    source = _one(choices.below("aggregate"), sources)
    weights = {name: column.weight for name, column in source.relation.plain.items() if column.domain.type != "bool"}
    column = f"{source.alias}.{choices.weighted('aggregated', weights)}" if weights else "1"
    forms = {"count": "count(*)", "min": f"min({column})", "max": f"max({column})", "min and max": f"min({column}), max({column})"}
    forms["count of DISTINCT"] = f"count(DISTINCT {column})"
    return forms[choices.form("aggregate", dict.fromkeys(forms, 1) | {"count": 3})]


def _keys(keys: Sequence[str]) -> str:
    """Return the keys of an order, each column once."""
    first: dict[str, str] = {}
    for key in keys:
        first.setdefault(key.split()[0], key)
    return ", ".join(first.values())


def _order(choices: Choices, shape: Shape) -> str:
    keys = list(choices.one_of("order", shape.orders)) if choices.has("order of an index", 0.8) else []
    keys = keys[1:] if len(keys) > 1 and choices.has("second column of an index", 0.3) else keys
    keys += shape.key
    if choices.has("DESC", 0.45):
        keys = [key.replace(" DESC", "").replace("LAST", "FIRST") if " DESC" in key else f"{key} DESC" for key in keys]
    return f" ORDER BY {_keys(keys)}"


def _limit(choices: Choices, chance: float = 0.85) -> str:
    if not choices.has("LIMIT", chance):
        return ""
    count = choices.one_of("count", (1, 5, 20, 50))
    limit = f" LIMIT ?{{{count}}}" if choices.has("LIMIT of a parameter", 0.2) else f" LIMIT {count}"
    return limit + (f" OFFSET {choices.one_of('offset', (10, 60))}" if choices.has("OFFSET", 0.15) else "")
