"""Splits a query of DuckDB at its calls of plpyarrow, so that a function gets far more rows at once than DuckDB's 2,048.

    SELECT sum(f(c2 * 2)), c1 FROM t WHERE c2 > 0 GROUP BY c1

        step      SELECT c1, c2 * 2 FROM t WHERE c2 > 0         then f turns the last column into r: the table s
        rest      SELECT sum(r), c1 FROM s AS t GROUP BY c1

It works on DuckDB's own syntax tree, so it serves the queries of leaves, of the gateway and of a single node alike.

Invariants:
- A step calls a function only for rows for which the query would.  Calls under CASE, COALESCE, OR, FILTER or a LIMIT without an order
  stay in the query, and conditions keep their order.
- A step has no more rows than its table: queries with joins stay whole.

Not here: running the steps (`query_runner`, `python_vectors`).
"""

import json
from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

import duckdb

from dsdb.sql.duckdb.casts import duckdb_type
from dsdb.sql.python.vector_functions import VectorFunction
from dsdb.sql.types.sql_type import SqlType

SPLITS_MAX = 64
"""Texts whose steps are kept."""
TEXT_CHARS_MAX = 20_000
"""Longer texts stay whole."""
_Node: TypeAlias = dict[str, Any]
_OWN_SCOPE = ("SUBQUERY", "LAMBDA", "WINDOW")
_KINDS_OF_FUNCTIONS = """SELECT list(function_name) FILTER (function_type = 'aggregate'),
    list(function_name) FILTER (stability = 'VOLATILE' AND function_name <> 'error') FROM duckdb_functions()"""


class Step(NamedTuple):
    """A query whose first `kept` columns go into a table.  The others are the arguments of `calls`, whose results have these names."""

    table: str
    sql: str
    kept: int
    calls: tuple[tuple[str, VectorFunction], ...]


class Split(NamedTuple):
    """Steps, each of which may read the tables of earlier ones, and the rest of the query."""

    steps: tuple[Step, ...]
    sql: str


class Splits:
    """Splits queries, and keeps the latest.  Threads share it."""

    def __init__(self) -> None:
        self._known: dict[object, Split | None] = {}
        self._kinds: list[frozenset[str]] = []

    def of(
        self, connection: duckdb.DuckDBPyConnection, sql: str, columns: Mapping[str, Sequence[str]], functions: Sequence[VectorFunction]
    ) -> Split | None:
        """Return the steps of a query over tables with these columns; None if it stays whole.  Raises duckdb.Error."""
        if len(sql) > TEXT_CHARS_MAX:
            return None
        key = (sql, *[(name, *names) for name, names in columns.items()])
        try:
            return self._known[key]
        except KeyError:
            self._kinds = self._kinds or list(map(frozenset, connection.execute(_KINDS_OF_FUNCTIONS).fetchall()[0]))
        try:
            found = _Splitter(connection, columns, functions, *self._kinds).split(sql)
        except RecursionError, duckdb.ProgrammingError:  # too deep for Python, or for DuckDB's printer
            found = None
        if len(self._known) >= SPLITS_MAX:
            self._known.clear()
        self._known[key] = found
        return found


class _Splitter:
    """Splits one query."""

    def __init__(
        self,
        connection: duckdb.DuckDBPyConnection,
        columns: Mapping[str, Sequence[str]],
        functions: Sequence[VectorFunction],
        aggregates: frozenset[str],
        volatile: frozenset[str],
    ) -> None:
        self._connection = connection
        self._columns = dict(columns)
        self._functions = {function.duckdb_name: function for function in functions}
        self._aggregates, self._volatile = aggregates, volatile
        self._steps: list[Step] = []

    def split(self, sql: str) -> Split | None:
        query = self._parsed(sql)
        # `*` would show the new columns.  DuckDB must also print the tree as it has read it.
        if query is None or not self._is_chain(query) or _has_star(query) or self._parsed(self._printed(query)) != query:
            return None
        self._split_block(query)
        return Split(tuple(self._steps), self._printed(query)) if self._steps else None

    def _is_chain(self, block: _Node) -> bool:
        """Tell whether a SELECT reads one input, directly or through other such SELECTs."""
        if block["type"] != "SELECT_NODE" or block["cte_map"]["map"] or block["sample"]:
            return False
        source = block["from_table"]
        if source["sample"] or source.get("column_name_alias") or _calls_any(block["select_list"], {"unnest"}):
            return False
        return self._is_chain(source["subquery"]["node"]) if source["type"] == "SUBQUERY" else source.get("table_name") in self._columns

    def _split_block(self, block: _Node) -> None:
        """Make the steps of a SELECT all of whose rows and columns are needed."""
        modifiers = {modifier["type"] for modifier in block["modifiers"]}
        if "LIMIT_MODIFIER" in modifiers and "ORDER_MODIFIER" not in modifiers:
            return
        # DuckDB moves conditions into a sub-query, and skips its unused columns.
        if block["from_table"]["type"] == "SUBQUERY" and not (block["where_clause"] or block["having"] or block["qualify"]):
            inner, used = block["from_table"]["subquery"]["node"], _names_in(block)
            if all(each["alias"] in used for each in inner["select_list"] if _calls_any(each, self._functions)):
                self._split_block(inner)
        while self._split_conditions(block) or self._split_outputs(block):
            pass

    def _split_conditions(self, block: _Node) -> bool:
        conditions = _conjuncts(block["where_clause"])
        for at, condition in enumerate(conditions):
            if calls := list(self._certain_calls(condition)):
                # DuckDB may test a later, cheaper condition first.
                if not all(_calls_any(later, self._functions) for later in conditions[at:]):
                    return False
                block["where_clause"] = _conjunction(conditions[at:])
                self._add_step(block, conditions[:at], calls, conditions[at:])
                return True
        return False

    def _split_outputs(self, block: _Node) -> bool:
        conditions, for_rows = _conjuncts(block["where_clause"]), block["select_list"]
        aggregates = [node for node in _in_scope([for_rows, block["having"]]) if node.get("function_name") in self._aggregates]
        if aggregates or block["group_expressions"] or block["having"] or block["aggregate_handling"] != "STANDARD_HANDLING":
            for_rows = [argument for node in aggregates for argument in _certain_children(node)]
        calls = [call for node in for_rows for call in self._certain_calls(node)]
        if not calls or block["qualify"]:
            return False
        block["where_clause"] = None
        self._add_step(block, conditions, calls, for_rows)
        return True

    def _certain_calls(self, node: _Node) -> Iterator[_Node]:
        """Yield the innermost calls that an expression makes for each row, and whose arguments are values of that row."""
        inner = [call for child in _certain_children(node) for call in self._certain_calls(child)]
        yield from inner
        if not inner and node.get("function_name") in self._functions and _names_in(node):
            is_of_row = not any(each.get("class") in _OWN_SCOPE for each in _walk(node))
            if is_of_row and not _calls_any(node, self._volatile | self._aggregates):
                yield node

    def _add_step(self, block: _Node, conditions: list[_Node], calls: list[_Node], places: list[_Node]) -> None:
        """Let a block read the table of a new step, and use its results in some expressions."""
        table, source = f"py step {len(self._steps)}", block["from_table"]
        distinct = {_key(call): call for call in calls}
        names = {key: f"{table} result {number}" for number, key in enumerate(distinct)}
        made, arguments = [], list[_Node]()
        for key, call in distinct.items():
            made.append((names[key], function := self._functions[call["function_name"]]))
            arguments += map(self._cast, _certain_children(call), function.arguments)
        for node in [node for node in _in_scope(places) if node.get("function_name") in self._functions]:
            if (name := names.get(_key(node))) is not None:
                result = self._cast(_column(name), self._functions[node["function_name"]].result) | {"alias": node["alias"]}
                node.clear()
                node.update(result)
        query = self._parsed(f'SELECT 1 FROM "{table}"')
        assert query is not None, "a valid text"
        block["from_table"] = query["from_table"] | {"alias": source["alias"] or source.get("table_name", "")}
        used = _names_in(block)
        kept = [name for name in self._outputs(source) if name in used or _has_star(block)]
        outputs = [*map(_column, kept), *[each | {"alias": f"py argument {at}"} for at, each in enumerate(arguments)]]
        query |= {"select_list": outputs, "from_table": source, "where_clause": _conjunction(conditions)}
        self._steps.append(Step(table, self._printed(query), len(kept), tuple(made)))
        self._columns[table] = [*kept, *names.values()]

    def _outputs(self, source: _Node) -> Sequence[str]:
        """Return the names of the columns of a table or a sub-query."""
        if source["type"] != "SUBQUERY":
            return self._columns[source["table_name"]]
        block, names = source["subquery"]["node"], list[str]()
        for each in block["select_list"]:
            own = each["alias"] or each.get("column_names", [""])[-1]
            names += self._outputs(block["from_table"]) if each["class"] == "STAR" else [own]
        return list(dict.fromkeys(filter(None, names)))

    def _cast(self, node: _Node, type_: SqlType) -> _Node:
        query = self._parsed(f"SELECT CAST(1 AS {duckdb_type(type_)})")
        assert query is not None, "a valid text"
        cast: _Node = query["select_list"][0]
        return cast | {"child": node}

    def _parsed(self, sql: str) -> _Node | None:
        text = self._connection.execute("SELECT json_serialize_sql(?)", [sql]).fetchall()[0][0]
        found = json.loads(text, object_hook=lambda node: {name: part for name, part in node.items() if "query_location" not in name})
        query: _Node | None = None if found["error"] or len(found["statements"]) != 1 else found["statements"][0]["node"]
        return query

    def _printed(self, query: _Node) -> str:
        tree = json.dumps({"error": False, "statements": [{"node": query}]})
        return str(self._connection.execute("SELECT json_deserialize_sql(?)", [tree]).fetchall()[0][0])


def _certain_children(node: _Node) -> list[_Node]:
    """Return the operands that an expression evaluates for all its rows."""
    match node["class"]:
        case "FUNCTION" if node["filter"] is None:
            return [argument["expression"] for argument in node["arguments"]]
        case "CAST":
            return [node["child"]]
        case "COMPARISON":
            return [node["left"], node["right"]]
        case "BETWEEN":
            return [node["input"]]
        case "CASE":
            return [node["case_checks"][0]["when_expr"]]
        case "OPERATOR" | "CONJUNCTION" if node["type"] != "OPERATOR_TRY":
            return list(node["children"][:1])
    return []


def _walk(tree: Any, ends: Sequence[str] = ()) -> Iterator[_Node]:
    if isinstance(tree, dict) and tree.get("class") not in ends:
        yield tree
        tree = list(tree.values())
    for part in tree if isinstance(tree, list) else ():
        yield from _walk(part, ends)


def _in_scope(tree: Any) -> Iterator[_Node]:
    return _walk(tree, _OWN_SCOPE)


def _calls_any(tree: Any, names: Container[str]) -> bool:
    return any(node.get("function_name", "") in names for node in _walk(tree))


def _names_in(block: _Node) -> set[str]:
    """Return the names of columns that a SELECT or an expression uses outside FROM."""
    return {name for node in _walk(block | {"from_table": None}) for name in node.get("column_names", ())}


def _has_star(block: _Node) -> bool:
    return any(each["class"] == "STAR" for each in block["select_list"])


def _key(call: _Node) -> str:
    return json.dumps(call | {"alias": ""})


def _column(name: str) -> _Node:
    return {"class": "COLUMN_REF", "type": "COLUMN_REF", "alias": "", "column_names": [name]}


def _conjuncts(node: _Node | None) -> list[_Node]:
    if node is None or node["type"] != "CONJUNCTION_AND":
        return [node] if node else []
    return [each for child in node["children"] for each in _conjuncts(child)]


def _conjunction(nodes: list[_Node]) -> _Node | None:
    if len(nodes) > 1:
        return {"class": "CONJUNCTION", "type": "CONJUNCTION_AND", "alias": "", "children": nodes}
    return nodes[0] if nodes else None
