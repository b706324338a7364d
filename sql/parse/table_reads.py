"""Lists the tables that a text reads, and the parts of them that it needs.  The driver asks this before it sends files or frames."""

import re
from collections.abc import Iterator, Sequence

import msgspec

from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import DeclareStatement, ExplainStatement, ParsedStatement, parse_general
from dsdb.sql.parse.trees import find, find_all, walk
from dsdb.sql.parse.writes import writes_in
from dsdb.sqlglot_copy import SqlglotError, exp, parse

_EXPLAIN = re.compile(r"^\s*explain\s+(?:analyze\s+)?", re.IGNORECASE)
_COMMUTED = {"GT": "LT", "GTE": "LTE", "LT": "GT", "LTE": "GTE", "EQ": "EQ"}
_OF_ONE_ROW = (
    *(exp.Star, exp.Column, exp.Identifier, exp.Alias, exp.Literal, exp.Null, exp.Boolean, exp.Parameter, exp.Paren),
    *(exp.Cast, exp.DataType, exp.DataTypeParam, exp.Add, exp.Sub, exp.Mul, exp.Div, exp.Neg, exp.DPipe),
)
"""Nodes that give one value for each row.  Only the catalogue knows that of a call, which may be an aggregate or return a set."""


class Constant(msgspec.Struct, frozen=True):
    """A constant in a query.  kind: number, text, parameter (the text is its number), or its declared SQL type."""

    kind: str
    text: str


class Condition(msgspec.Struct, frozen=True):
    """A comparison of a column with constants, which is true if it holds for one of them.  operator: EQ, GT, GTE, LT or LTE."""

    column: str
    operator: str
    constants: tuple[Constant, ...]


class TableRead(msgspec.Struct, frozen=True):
    """One mention of a table.

    is_unqualified_source: the only statement of the text reads it by a name without a schema, which is not that of a WITH query.
    uses_unnamed_columns: as by `*`, by its whole row, or by position.  conditions: those that all of its rows in the result meet.
    rows_max: only so many of its first rows matter.  is_in_query: the statement stores nothing.
    attributes: the names after its alias and a dot.  The other fields assume that these are columns; see `given_columns`.
    """

    name: str
    is_unqualified_source: bool
    uses_unnamed_columns: bool
    conditions: tuple[Condition, ...]
    rows_max: int | None
    is_in_query: bool
    attributes: frozenset[str]

    def given_columns(self, columns: Sequence[str]) -> "TableRead":
        """Return this read of a table with known columns.  Without a column `f`, `t.f` calls `f(t)`, which may be an aggregate."""
        return self if self.attributes.issubset(columns) else msgspec.structs.replace(self, uses_unnamed_columns=True, rows_max=None)


def tables_in(sql: str, parameters: Sequence[object] = ()) -> list[TableRead]:
    """Return the tables that a text mentions; none if it cannot be parsed, because the node will report the error."""
    try:
        statements = parse_general(sql)
    except SqlError:
        return _duckdb_tables(sql)
    found: list[TableRead] = []
    for statement in statements:
        own = statement.tree
        inner = own.statement if isinstance(own, ExplainStatement) else own.query if isinstance(own, DeclareStatement) else statement
        if (tree := inner.row_tree) is not None:
            found += _reads(tree, parameters, is_alone=len(statements) == 1, is_whole=inner.is_query_or_write)
    return found


def _duckdb_tables(sql: str) -> list[TableRead]:
    """Return the tables of a text in DuckDB's dialect.  They have no conditions, which must not pass an ASOF JOIN or a sample."""
    try:
        # sqlglot does not parse the statement after EXPLAIN.
        trees = [tree for tree in parse(_EXPLAIN.sub("", sql), read="duckdb") if tree is not None]
    except (SqlglotError, RecursionError):
        return []
    for tree in trees:
        if isinstance(tree, exp.Summarize) and tree.this.is_string:
            tree.set("this", exp.table_(tree.this.name, quoted=True))
    reads = [read for tree in trees for read in _reads(tree, (), is_alone=len(trees) == 1, is_whole=isinstance(tree, exp.Query))]
    return [msgspec.structs.replace(read, conditions=()) for read in reads]


def _reads(tree: exp.Expr, parameters: Sequence[object], *, is_alone: bool, is_whole: bool) -> Iterator[TableRead]:
    """Yield the tables of a tree.  is_alone: the text has no other statement.  is_whole: the tree is all of its statement."""
    targets, with_names = {id(write.this) for write in writes_in(tree)}, {cte.alias for cte in find_all(tree, exp.CTE)}
    has_star = any(map(_takes_all_columns, walk(tree)))
    references = {(column.table.lower(), column.name) for column in find_all(tree, exp.Column) if not column.is_star}
    values = {name.lower() for _, name in references}
    is_query = is_whole and not targets and find(tree, exp.Into) is None
    for table in find_all(tree, exp.Table):
        is_plain = isinstance(table.this, exp.Identifier) and not table.db and table.name not in with_names
        # A join in parentheses may have an alias of its own.
        is_wrapped = isinstance(table.find_ancestor(exp.Select, exp.Subquery), exp.Subquery)
        alias = table.alias_or_name.lower()
        yield TableRead(
            name=f"${table.this.name}" if isinstance(table.this, exp.Parameter) else table.name,
            is_unqualified_source=is_plain and is_alone and id(table) not in targets,
            uses_unnamed_columns=has_star or is_wrapped or bool(table.alias_column_names) or alias in values,
            conditions=tuple(_conditions(table)),
            rows_max=_rows_max(table, parameters),
            is_in_query=is_query,
            attributes=frozenset(name for qualifier, name in references if qualifier and qualifier == alias),
        )


def _takes_all_columns(node: exp.Expr) -> bool:
    if isinstance(node, exp.Star):
        return not isinstance(node.parent, exp.Count | exp.Anonymous)
    if isinstance(node, exp.Anonymous):
        return node.name.lower() == "columns"
    return isinstance(node, exp.Columns | exp.PositionalColumn | exp.Pivot | exp.Summarize | exp.Describe)


def _rows_max(table: exp.Table, parameters: Sequence[object]) -> int | None:
    """Return LIMIT plus OFFSET of a table's SELECT, if that gives exactly one row for each of the table's."""
    select = table.parent.parent if isinstance(table.parent, exp.From) else None
    if not isinstance(select, exp.Select) or not _has_only(table, "this", "alias"):
        return None
    if not _has_only(select, "expressions", "from_", "limit", "offset", "with_", "into"):
        return None
    limit = _count_in(select.args.get("limit"), parameters)
    offset = _count_in(select.args["offset"], parameters) if select.args.get("offset") else 0
    if limit is None or offset is None:
        return None
    nodes = [node for output in select.expressions for node in walk(output)]
    return limit + offset if all(isinstance(node, _OF_ONE_ROW) for node in nodes) else None


def _has_only(node: exp.Expr, *parts: str) -> bool:
    return all(name in parts for name, part in node.args.items() if part)


def limit_of(statement: ParsedStatement, parameters: Sequence[object]) -> int | None:
    """Return the outermost LIMIT of a SELECT, if it is known."""
    return _count_in(statement.tree.args.get("limit"), parameters) if isinstance(statement.tree, exp.Select) else None


def _count_in(clause: exp.Expr | None, parameters: Sequence[object]) -> int | None:
    """Return the number of rows in LIMIT, FETCH or OFFSET; None unless it is a plain integer or such a parameter."""
    if clause is None or ((options := clause.args.get("limit_options")) and not _has_only(options, "rows")):
        return None
    count = clause.args.get("count") or clause.args.get("expression")
    while isinstance(count, exp.Paren) or (isinstance(count, exp.Cast) and count.to.this.name in ("INT", "BIGINT")):
        count = count.this
    if isinstance(count, exp.Parameter) and count.name.isdecimal() and 0 < int(count.name) <= len(parameters):
        value = parameters[int(count.name) - 1]
        return value if type(value) is int and value >= 0 else None
    return int(count.name) if isinstance(count, exp.Literal) and re.fullmatch("[0-9]{1,18}", count.name) else None


def _conditions(table: exp.Table) -> Iterator[Condition]:
    """Yield the conditions on a table in the WHERE of its own SELECT.

    Each is false or NULL if its column is NULL.  So rows can be left out even on the side of an outer join that is extended with NULLs.
    """
    place = table.parent
    select = place.parent if isinstance(place, exp.From | exp.Join) else None
    where = select.args.get("where") if isinstance(select, exp.Select) else None
    if where is None or table.args.get("joins") or table.args.get("sample") or table.alias_column_names:
        return
    assert select is not None, where
    is_alone = not select.args.get("joins") and not select.args.get("laterals")
    for part in where.this.flatten() if isinstance(where.this, exp.And) else [where.this]:
        column, operator, values = _parts(part.unnest())
        if column is None or column.args.get("db") or (column.table or (table.alias_or_name if is_alone else "")) != table.alias_or_name:
            continue
        constants = [_constant(value) for value in values]
        known = tuple(constant for constant in constants if constant is not None)
        if constants and len(known) == len(constants):
            for at, one in enumerate(operator.split()):
                yield Condition(column.name, one, known if one == "EQ" else known[at : at + 1])


def _parts(node: exp.Expr) -> tuple[exp.Column | None, str, list[exp.Expr]]:
    """Split a comparison into its column, its operator, and the values."""
    if isinstance(node, exp.Between) and isinstance(node.this, exp.Column) and not node.args.get("symmetric"):
        return node.this, "GTE LTE", [node.args["low"], node.args["high"]]
    if isinstance(node, exp.In) and isinstance(node.this, exp.Column) and node.expressions:
        return node.this, "EQ", node.expressions
    operator = type(node).__name__
    if operator in _COMMUTED and isinstance(node, exp.Binary):
        if isinstance(node.left, exp.Column):
            return node.left, operator, [node.right]
        if isinstance(node.right, exp.Column):
            return node.right, _COMMUTED[operator], [node.left]
    return None, "", []


def _constant(node: exp.Expr) -> Constant | None:
    if isinstance(node, exp.Literal):
        return Constant("text" if node.is_string else "number", node.this)
    if isinstance(node, exp.Neg) and isinstance(node.this, exp.Literal) and not node.this.is_string:
        return Constant("number", f"-{node.this.this}")
    if isinstance(node, exp.Cast) and isinstance(node.this, exp.Literal) and node.this.is_string:
        # A precision may round the value.
        return None if node.to.expressions else Constant(node.to.this.name, node.this.this)
    return Constant("parameter", node.name) if isinstance(node, exp.Parameter) else None
