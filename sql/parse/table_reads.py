"""Lists the tables that a text reads, and the parts of them that it needs.  The driver asks this before it sends files or frames.

A text may have two meanings: in `FROM t ASOF JOIN u`, PostgreSQL's dialect sees an alias, and in `#1` an operator.  The client does not
always know the session's dialect.  So it reads the text with both of the node's parsers.

Invariants:
- A column or a row is left out only if no dialect that accepts the text needs it.
"""

import contextlib
import re
from collections.abc import Iterable, Iterator, Sequence

import msgspec

from dsdb.sql.errors import SqlError
from dsdb.sql.parse.duckdb_parser import parse_with
from dsdb.sql.parse.parser import DeclareStatement, ExplainStatement, ParsedStatement, parse_general
from dsdb.sql.parse.trees import find, find_all, walk
from dsdb.sql.parse.writes import target_of, writes_in
from dsdb.sql.text.dialects import AS_OF, COMMANDS, head_of, with_numbered_parameters
from dsdb.sql.text.scanner import masked, statement_spans, substituted, written
from dsdb.sql.text.unicode import folded_name
from dsdb.sqlglot_copy import exp

_PARAMETERS = (exp.Parameter, exp.Placeholder)
_COMMUTED = {"GT": "LT", "GTE": "LTE", "LT": "GT", "LTE": "GTE", "EQ": "EQ"}
_OF_ONE_ROW = (
    *(exp.Star, exp.Column, exp.Identifier, exp.Alias, exp.Literal, exp.Null, exp.Boolean, exp.Paren, *_PARAMETERS),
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
    """The parts of a table that a text needs.

    is_unqualified_source: the only statement of the text reads it by a name without a schema, which is not that of a WITH query.
    uses_unnamed_columns: as by `*`, by its whole row, or by position.  conditions: those that all of its rows in the result meet.
    rows_max: only so many of its first rows matter.  is_in_query: the statement stores nothing.
    attributes: the names after its alias and a dot.  The other fields assume that these are columns; see `given_columns`.
    """

    is_unqualified_source: bool = False
    uses_unnamed_columns: bool = True
    conditions: tuple[Condition, ...] = ()
    rows_max: int | None = None
    is_in_query: bool = False
    attributes: frozenset[str] = frozenset()

    def given_columns(self, columns: Sequence[str]) -> "TableRead":
        """Return this read of a table with known columns.  Without a column `f`, `t.f` calls `f(t)`, which may be an aggregate."""
        return self if self.attributes.issubset(columns) else msgspec.structs.replace(self, uses_unnamed_columns=True, rows_max=None)

    def merged(self, other: "TableRead", conditions: tuple[Condition, ...] = ()) -> "TableRead":
        """Return a read that has all that either of two needs."""
        return TableRead(
            is_unqualified_source=self.is_unqualified_source or other.is_unqualified_source,
            uses_unnamed_columns=self.uses_unnamed_columns or other.uses_unnamed_columns,
            conditions=conditions,
            rows_max=None if self.rows_max is None or other.rows_max is None else max(self.rows_max, other.rows_max),
            is_in_query=self.is_in_query and other.is_in_query,
            attributes=self.attributes | other.attributes,
        )


class TableReads(dict[str, TableRead]):
    """By the names of tables, or `$1` for a parameter.  A table that no parser has found is needed whole."""

    def __missing__(self, name: str) -> TableRead:
        return TableRead()


_Tree = tuple[exp.Expr, bool]
"""A query or a change of rows, and whether it is all of its statement."""


def tables_in(sql: str, parameters: Sequence[object] = ()) -> TableReads:
    """Return the tables that a text mentions; none if it cannot be parsed, because the node will report the error."""
    is_alone = len(list(statement_spans(sql))) == 1
    found = _reading(_postgresql_trees(sql), parameters, is_alone=is_alone)
    for name, read in _reading(_duckdb_trees(sql), parameters, is_alone=is_alone).items():
        if name in found:
            folded = set(map(_folded, read.conditions))
            read = read.merged(found[name], tuple(each for each in found[name].conditions if _folded(each) in folded))
        found[name] = read
    return found


def _folded(condition: Condition) -> Condition:
    return msgspec.structs.replace(condition, column=condition.column.lower())


def _postgresql_trees(sql: str) -> Iterator[_Tree]:
    try:
        statements = parse_general(sql)
    except SqlError:
        return
    for statement in statements:
        own = statement.tree
        inner = own.statement if isinstance(own, ExplainStatement) else own.query if isinstance(own, DeclareStatement) else statement
        if (tree := inner.row_tree) is not None:
            yield tree, inner.is_query_or_write


def _duckdb_trees(sql: str) -> Iterator[_Tree]:
    for start, end in statement_spans(sql):
        text = sql[start:end]
        if variable := COMMANDS["set variable"].match(masked(text)):
            text = f"SELECT ({written(text, variable, 'rest')}\n)"
        if (head := head_of(text)) is not None:
            with contextlib.suppress(SqlError, RecursionError):
                body, _ = with_numbered_parameters(substituted(AS_OF, text[head.end() :], lambda _: " "))
                yield parse_with(body, lambda _: None), not head["kind"]


def _reading(trees: Iterable[_Tree], parameters: Sequence[object], *, is_alone: bool) -> TableReads:
    """Return the tables of a text in one dialect.  One that is mentioned twice has no conditions."""
    found = TableReads()
    for tree, is_whole in trees:
        for name, read in _reads(tree, parameters, is_alone=is_alone, is_whole=is_whole):
            found[name] = read.merged(found[name]) if name in found else read
    return found


def _reads(tree: exp.Expr, parameters: Sequence[object], *, is_alone: bool, is_whole: bool) -> Iterator[tuple[str, TableRead]]:
    """Yield each mention of a table.  is_alone: the text has no other statement.  is_whole: the tree is all of its statement."""
    targets = {id(target_of(write)) for write in writes_in(tree)}
    with_names = {_name(cte.args["alias"].this) for cte in find_all(tree, exp.CTE)}
    has_star = any(map(_takes_all_columns, walk(tree)))
    references = {(column.table.lower(), column.name) for column in find_all(tree, exp.Column) if not column.is_star}
    values = {each.name.lower() for each in find_all(tree, exp.Identifier) if _may_be_value(each)}
    is_query = is_whole and not targets and find(tree, exp.Into) is None
    for table in find_all(tree, exp.Table):
        name, alias = _name(table.this), table.alias_or_name.lower()
        is_plain = isinstance(table.this, exp.Identifier) and not table.db and name not in with_names
        # A join in parentheses may have an alias of its own.
        is_wrapped = isinstance(table.find_ancestor(exp.Select, exp.Subquery), exp.Subquery)
        read = TableRead(
            is_unqualified_source=is_plain and is_alone and id(table) not in targets,
            uses_unnamed_columns=has_star or is_wrapped or bool(table.alias_column_names) or alias in values,
            conditions=tuple(_conditions(table)),
            rows_max=_rows_max(table, parameters),
            is_in_query=is_query,
            attributes=frozenset(name for qualifier, name in references if qualifier and qualifier == alias),
        )
        yield name, read


def _name(node: exp.Expr | None) -> str:
    """Return the name by which a node looks for a table."""
    if isinstance(node, _PARAMETERS):
        return f"${node.name}"
    return "" if not isinstance(node, exp.Identifier) else node.name if node.quoted else folded_name(node.name)


def _may_be_value(name: exp.Identifier) -> bool:
    """Tell whether a name may stand for a whole row: it neither introduces a table nor qualifies a column."""
    if isinstance(name.parent, exp.Column) and name.arg_key != "this":
        return not isinstance(name.parent.this, exp.Identifier)
    return not isinstance(name.parent, exp.Table | exp.TableAlias)


def _takes_all_columns(node: exp.Expr) -> bool:
    match node:
        case exp.Star():
            return not isinstance(node.parent, exp.Count | exp.Anonymous)
        case exp.Anonymous():
            return node.name.lower() == "columns"
        case exp.Join():
            return node.method == "NATURAL"
    return isinstance(node, exp.PositionalColumn | exp.Pivot | exp.Summarize | exp.Describe)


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
    if isinstance(count, _PARAMETERS) and count.name.isdecimal() and 0 < int(count.name) <= len(parameters):
        value = parameters[int(count.name) - 1]
        return value if type(value) is int and value >= 0 else None
    return int(count.name) if isinstance(count, exp.Literal) and re.fullmatch("[0-9]{1,18}", count.name) else None


def _conditions(table: exp.Table) -> Iterator[Condition]:
    """Yield the conditions on a table in the WHERE of its own SELECT.

    Each is false or NULL if its column is NULL.  So rows can be left out even on the side of an outer join that is extended with NULLs.
    """
    select = _filtering_select(table)
    if select is None:
        return
    where, name = select.args["where"].this, table.alias_or_name
    is_alone = not select.args.get("joins") and not select.args.get("laterals")
    default_table = name if is_alone else ""
    for part in where.flatten() if isinstance(where, exp.And) else [where]:
        column, operator, values = _parts(part.unnest())
        if column is None or column.args.get("db") or (column.table or default_table) != name:
            continue
        constants = [_constant(value) for value in values]
        known = tuple(constant for constant in constants if constant is not None)
        if constants and len(known) == len(constants):
            for at, one in enumerate(operator.split()):
                yield Condition(column.name, one, known if one == "EQ" else known[at : at + 1])


def _filtering_select(table: exp.Table) -> exp.Select | None:
    """Return the SELECT of a table, if it has a WHERE by which rows can be left out early.

    They cannot be left out before a sample or a PIVOT, or on the right of a join that chooses among them, as ASOF does.
    """
    place = table.parent
    select = place.parent if isinstance(place, exp.From | exp.Join) else None
    if not isinstance(select, exp.Select) or select.args.get("where") is None:
        return None
    if select.args.get("sample") or not _has_only(table, "this", "alias") or table.alias_column_names:
        return None
    if isinstance(place, exp.Join) and (place.method not in ("", "NATURAL") or place.kind not in ("", "INNER", "OUTER", "CROSS")):
        return None
    return select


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
        return None if node.to.expressions else Constant(node.to.this.name.removesuffix("NTZ"), node.this.this)
    return Constant("parameter", node.name) if isinstance(node, _PARAMETERS) else None
