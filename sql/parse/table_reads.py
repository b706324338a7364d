"""Lists the tables that a text reads, with the simple conditions on each.  The driver asks this before it sends files or data frames."""

from collections.abc import Iterator

import msgspec
from sqlglot import exp

from dsdb.sql.errors import SqlError
from dsdb.sql.parse.parser import ExplainStatement, parse_general
from dsdb.sql.parse.trees import find_all
from dsdb.sql.parse.writes import writes_in

_COMMUTED = {"GT": "LT", "GTE": "LTE", "LT": "GT", "LTE": "GTE", "EQ": "EQ"}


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
    renames_columns: by position, as in FROM t AS a (x, y).  conditions: those that all of its rows in the result meet.
    """

    name: str
    is_unqualified_source: bool
    renames_columns: bool
    conditions: tuple[Condition, ...]


def tables_in(sql: str) -> list[TableRead]:
    """Return the tables that a text mentions; none if it cannot be parsed, because the node will report the error."""
    try:
        statements = parse_general(sql)
    except SqlError:
        return []
    found = []
    for statement in statements:
        tree = (statement.tree.statement if isinstance(statement.tree, ExplainStatement) else statement).row_tree
        if tree is None:
            continue
        targets, with_names = {id(write.this) for write in writes_in(tree)}, {cte.alias for cte in find_all(tree, exp.CTE)}
        for table in find_all(tree, exp.Table):
            is_plain = isinstance(table.this, exp.Identifier) and not table.db and table.name not in with_names
            is_source = is_plain and len(statements) == 1 and id(table) not in targets
            found.append(TableRead(table.name, is_source, bool(table.alias_column_names), tuple(_conditions(table))))
    return found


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
        return Constant(node.to.this.name, node.this.this)
    return Constant("parameter", node.name) if isinstance(node, exp.Parameter) else None
