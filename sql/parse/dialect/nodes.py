"""The nodes of parse trees that sqlglot lacks, and the tables of operators.

An infix operator is an `exp.Operator` with its symbol, unless `INFIX_NODES` has a class for it, by which the planner recognizes it.
"""

from collections.abc import Sequence
from typing import ClassVar, NamedTuple

from dsdb.sql.parse.trees import Fact, Flag
from dsdb.sqlglot_copy import exp

INFIX_NODES: dict[str, type[exp.Expr]] = {
    "OR": exp.Or, "AND": exp.And,
    "=": exp.EQ, "<>": exp.NEQ, "<": exp.LT, "<=": exp.LTE, ">": exp.GT, ">=": exp.GTE,
    "+": exp.Add, "-": exp.Sub, "*": exp.Mul, "/": exp.Div, "%": exp.Mod, "^": exp.Pow,
    "&": exp.BitwiseAnd, "|": exp.BitwiseOr, "#": exp.BitwiseXor, "<<": exp.BitwiseLeftShift, ">>": exp.BitwiseRightShift,
    "||": exp.DPipe, "^@": exp.StartsWith, "~": exp.RegexpLike, "~*": exp.RegexpILike, "~~": exp.Like, "~~*": exp.ILike,
}  # fmt: skip
PREFIX_NODES: dict[str, type[exp.Expr]] = {"-": exp.Neg, "~": exp.BitwiseNot, "|/": exp.Sqrt, "||/": exp.Cbrt}
SYMBOLS: dict[type[exp.Expr], str] = {
    **{class_: symbol for symbol, class_ in (*INFIX_NODES.items(), *PREFIX_NODES.items())},
    exp.NullSafeEQ: "IS NOT DISTINCT FROM",
    exp.NullSafeNEQ: "IS DISTINCT FROM",
    exp.Overlaps: "OVERLAPS",
}
COMPARISONS: tuple[type[exp.Expr], ...] = (exp.EQ, exp.NEQ, exp.LT, exp.LTE, exp.GT, exp.GTE, exp.NullSafeEQ, exp.NullSafeNEQ)

DEPTH, BREADTH, CYCLE = "DEPTH", "BREADTH", "CYCLE"
"""The kinds of `exp.RecursiveWithSearch`."""
ROW_VERSIONS = ("old", "new")
"""The rows that RETURNING can name."""
_SEPARATOR = "\0"
"""Joins the parts of a collation's name.  No name contains it."""


class PrefixOperator(exp.Unary):
    """A prefix operator that `PREFIX_NODES` lacks, such as `@`."""

    arg_types: ClassVar = {"this": True, "operator": True}


class Spelling(NamedTuple):
    """The operator that PostgreSQL reads in the text of a node (`spellings`).

    schema: of OPERATOR(schema.symbol).  signs: the last characters of the symbol, which the node has as prefix operators of its operand.
    """

    symbol: str
    schema: str | None = None
    is_prefix: bool = False
    signs: tuple[str, ...] = ()
    is_lenient: bool = False
    """Whether the node is another operator than the symbol, perhaps with another precedence."""


IS_NATIONAL = Flag("national")
"""A string was written as N'…', and so is a CHAR."""
HAS_PARENTHESES = Flag("has parentheses")
"""An expression was written in parentheses, for which the tree has no node."""
SPELLING = Fact[Spelling]("spelling")
"""On the operators that may be a user's.  So it is not on those of stored texts, of pg_catalog, or that the binder makes."""


class UserOperator(exp.Expression):
    """A user's operator in a stored text.  this: absent for a prefix one; schema: `pg_operator."id"`, or the schema to show, as SQL."""

    arg_types: ClassVar = {"this": False, "expression": True, "symbol": True, "schema": False}

    @property
    def operator_id(self) -> int:
        """The id that a stored one has in the place of its schema."""
        return int(self.args["schema"].split('"')[1])

    @property
    def written_symbol(self) -> str:
        """The operator as SQL."""
        symbol: str = self.args["symbol"]
        return f"OPERATOR({self.args['schema']}.{symbol})" if self.args.get("schema") else symbol


class CatalogCall(exp.Anonymous):
    """A call of a function in pg_catalog, which no user's function may match."""


class XmlCall(CatalogCall):
    """A call such as XMLELEMENT(…).

    label: follows NAME; named: the values with AS; form: DOCUMENT or CONTENT; option: follows STANDALONE, or precedes WHITESPACE.
    """

    arg_types: ClassVar = {**exp.Anonymous.arg_types, **dict.fromkeys(("label", "named", "form", "option", "returning", "columns"), False)}


class XmlColumn(exp.Expression):
    """A column of XMLTABLE.  returning: its type, unless it is FOR ORDINALITY; required: it is NOT NULL."""

    arg_types: ClassVar = {"this": True, **dict.fromkeys(("returning", "default", "path", "required"), False)}


class IsDocument(exp.Expression):
    """IS DOCUMENT."""


class CurrentOf(exp.Expression):
    """The condition CURRENT OF.  this: the cursor, as a column, because a variable may have its name."""


class OverridingInsert(exp.Insert):
    """An INSERT with OVERRIDING … VALUE.  overridden: SYSTEM or USER."""

    arg_types = exp.Insert.arg_types | {"overridden": True}


class VersionedReturning(exp.Returning):
    """RETURNING WITH (OLD AS old, NEW AS new)."""

    arg_types: ClassVar = {**exp.Returning.arg_types, "old": False, "new": False}


class AliasedJoin(exp.Join):
    """JOIN … USING (columns) AS alias."""

    arg_types: ClassVar = {**exp.Join.arg_types, "alias": True}


class SearchedCTE(exp.CTE):
    """A query of WITH RECURSIVE with SEARCH, CYCLE or both, each an `exp.RecursiveWithSearch`."""

    arg_types: ClassVar = {**exp.CTE.arg_types, "search": False, "cycle": False}


# Messages and comparisons of trees go by the key, in which these nodes do not differ from their bases.
CatalogCall.key, OverridingInsert.key = exp.Anonymous.key, exp.Insert.key


def symbol_of(node: exp.Expr) -> str:
    """Return the symbol of a parsed operator; an empty text for other nodes."""
    return node.text("operator") or SYMBOLS.get(type(node), "")


def is_from_item(node: exp.Expr) -> bool:
    """Return whether parentheses in FROM hold an item or a join, not a query."""
    if isinstance(node, exp.Subquery):
        return bool(node.args.get("alias") or node.args.get("joins")) or is_from_item(node.this)
    return isinstance(node, exp.Table)


def is_not_in(node: exp.In) -> bool:
    """Tell whether a node was written as `a NOT IN …`, which has the same tree as `NOT (a IN …)`."""
    return isinstance(node.parent, exp.Not) and not HAS_PARENTHESES.is_on(node)


def without_parentheses(node: exp.Expr) -> exp.Expr:
    """Return an expression without the parentheses around it.  Those of a sub-query stay."""
    while isinstance(node, exp.Paren):
        node = node.this
    return node


def name_parts_of(name: exp.Expr) -> list[exp.Identifier]:
    """Return the parts of a dotted name."""
    return list(name.find_all(exp.Identifier, bfs=False))


def collation_node(parts: Sequence[str]) -> exp.Identifier:
    """Make the node for the dotted name that follows COLLATE."""
    return exp.Identifier(this=_SEPARATOR.join(parts), quoted=True)


def collation_parts(name: exp.Expr) -> tuple[str, ...]:
    """Return the dotted name that follows COLLATE in a tree."""
    return tuple(name.name.split(_SEPARATOR))


def names_of_column(node: exp.Column) -> tuple[str, ...]:
    """Return the names of a column's `parts`.  Those with up to two plain names take a tenth of the time that sqlglot needs."""
    parts = node.args
    if type(name := parts.get("this")) is exp.Identifier:
        if len(parts) == 1:
            return (name.args["this"],)
        if len(parts) == 2 and type(table := parts.get("table")) is exp.Identifier:
            return table.args["this"], name.args["this"]
    return tuple([part.name for part in node.parts])
