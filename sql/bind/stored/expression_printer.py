"""Prints parsed scalar expressions as SQL.

    a !~ 'x' IS NULL         ─▶   (a !~ 'x') IS NULL
    a IN (1, 2) AND b > 0    ─▶   ((a = ANY (ARRAY[1, 2])) AND (b > 0))         in PostgreSQL's style

Invariants:
- Parentheses follow from the tree, not from the original text.  They are left out only among AND, OR, NOT and arithmetic, and in a chain
  of one operator, where PostgreSQL and dsdb's parser agree on precedence.

Not here: queries, and the check that a text is read back as its tree (`printer`).
"""

import enum
from collections.abc import Iterable, Iterator, Sequence
from decimal import Decimal
from typing import NamedTuple

from dsdb.sql.bind.facts import CALLS_FUNCTION, IS_DOMAIN_VALUE, IS_JSON_PATH, IS_WRITTEN_OUT, OF_EXTENSION, QUALIFIERS
from dsdb.sql.catalog.code.named_types import id_of_type
from dsdb.sql.errors import SqlError
from dsdb.sql.functions.newer_names import SYNTAX_CALLS
from dsdb.sql.parse.dialect.chains import operator_chain
from dsdb.sql.parse.dialect.json_nodes import Formatted, IsJson, JsonCall, JsonColumn, JsonMember, NestedColumns, PassedValue
from dsdb.sql.parse.dialect.nodes import (
    COMPARISONS,
    HAS_PARENTHESES,
    PREFIX_NODES,
    IsDocument,
    PrefixOperator,
    UserOperator,
    XmlCall,
    collation_parts,
    name_parts_of,
    symbol_of,
    without_parentheses,
)
from dsdb.sql.parse.dialect.operands import VALUE_WORDS
from dsdb.sql.parse.dialect.printing import sql_of
from dsdb.sql.parse.trees import HAS_COMMAS, find, walk
from dsdb.sql.parse.type_names import type_from
from dsdb.sql.text.names import quoted_name, quoted_text
from dsdb.sql.types.sql_type import BIT, unambiguous_name
from dsdb.sqlglot_copy import exp

BREAK = "\0"
"""Stands for a line break that replaces the blanks before it.  No text contains the character."""
_CASE_BLANKS = 4
_MARGIN_MAX = 40


class Style(enum.Enum):
    """How a text looks."""

    PLAIN = enum.auto()
    """One line with few parentheses, which keeps the tree exactly."""
    POSTGRES = enum.auto()
    """As pg_get_expr() prints: parentheses around each operator, and BETWEEN, IN and LIKE as the operators that they stand for."""
    PRETTY = enum.auto()
    """The same with few parentheses."""


class Level(enum.IntEnum):
    """How tightly a printed expression binds."""

    OR = enum.auto()
    AND = enum.auto()
    NOT = enum.auto()
    OPERATOR = enum.auto()
    SUM = enum.auto()
    PRODUCT = enum.auto()
    CAST = enum.auto()
    """Also a negative number."""
    ATOM = enum.auto()


class Printed(NamedTuple):
    """The text of an expression."""

    text: str
    level: Level = Level.ATOM


_UNCHAINED = (*COMPARISONS, exp.Overlaps, exp.RegexpLike, exp.RegexpILike, exp.StartsWith, exp.Pow, exp.Operator)
"""Operators that need parentheses in a chain, unless they have one of the following symbols."""
_CHAINED_SYMBOLS = {"||", "&", "|", "#", "<<", ">>", "->", "->>", "#>", "#>>", "@>", "<@", "&&", "?|", "?&", "#-", "@?"}
_ARITHMETIC = {**dict.fromkeys("+-", Level.SUM), **dict.fromkeys("*/%", Level.PRODUCT)}
_PREFIXES = (*PREFIX_NODES.values(), PrefixOperator)
_PATTERNS: dict[type[exp.Expr], tuple[str, str | None]] = {
    exp.Like: ("LIKE", "~~"),
    exp.ILike: ("ILIKE", "~~*"),
    exp.SimilarTo: ("SIMILAR TO", None),
}
_NEGATABLE = (exp.In, exp.Between, exp.Is, exp.RegexpLike, exp.RegexpILike, exp.SimilarTo, exp.Escape)
_WORDS = {class_: word for word, class_ in VALUE_WORDS.items()} | {exp.Null: "NULL", exp.Star: "*"}
_KEYWORD_CALLS = frozenset(
    {"coalesce", "nullif", "greatest", "least", "row", "grouping", "current_time", "current_timestamp", "localtimestamp", "localtime"}
)
"""Calls that are keywords, so that quotes would change their meaning."""
_CALLS = (exp.Filter, exp.Window, exp.WithinGroup, exp.Extract, exp.Substring, exp.Trim, exp.StrPosition, exp.Overlay, exp.AtTimeZone)
"""Other syntax that PostgreSQL takes for calls."""
_KEYWORD_VALUES = frozenset({"user", "current_role", "default"})
"""Keywords that the parser takes for columns."""


def is_keyword_value(node: exp.Expr) -> bool:
    """Tell whether a column node is a keyword, such as USER."""
    return isinstance(node, exp.Column) and len(node.parts) == 1 and node.name in _KEYWORD_VALUES and not node.this.args.get("quoted")


def _with_schema(symbol: str, node: exp.Expr) -> str:
    """Return the symbol of an operator, with the schema of its extension if it needs that.  Keywords cannot have one."""
    qualifiers = () if symbol[0].isalpha() else QUALIFIERS.get(node)
    return f"OPERATOR({'.'.join([*map(quoted_name, qualifiers), symbol])})" if qualifiers else symbol


def _number(text: str) -> Printed:
    """Print a number as PostgreSQL does: in quotes and with its type, unless its digits alone give it that."""
    value = Decimal(text)
    is_whole, digits = text.removeprefix("-").isdigit(), f"{value if value else abs(value):f}"
    name = "numeric" if not is_whole or not -(2**63) <= value < 2**63 else "integer" if -(2**31) <= value < 2**31 else "bigint"
    return Printed(digits) if value >= 0 and (name == "integer" or "." in digits) else Printed(f"'{digits}'::{name}", Level.CAST)


class ExpressionPrinter:
    """Prints the expressions of one tree."""

    def __init__(self, style: Style) -> None:
        self.style = style
        self.has_lines = False
        """Whether CASE takes several lines."""
        self.indent = 0
        """Of the lines that begin within an expression."""
        self._links: dict[int, Printed] = {}
        """The text of a chain so far, by the id of its last link, until the next link takes it."""

    def query(self, node: exp.Expr) -> str:
        """Print a sub-query without its parentheses."""
        raise NotImplementedError

    def text(self, node: exp.Expr) -> str:
        """Print an expression in a place where precedence does not matter."""
        return self._printed(node).text

    def listed(self, nodes: Iterable[exp.Expr]) -> str:
        """Print expressions with commas between them."""
        return ", ".join(map(self.text, nodes))

    def operand(self, node: exp.Expr, level: Level = Level.CAST) -> str:
        """Print an expression, in parentheses unless it binds as tightly as `level`."""
        printed = self._printed(node)
        return printed.text if printed.level >= level else f"({printed.text})"

    def name(self, node: exp.Expr) -> str:
        """Print an identifier.  The plain style keeps its quotes, because released versions have more keywords than PostgreSQL."""
        if self.style is Style.PLAIN and node.args.get("quoted"):
            return '"' + node.name.replace('"', '""') + '"'
        return "*" if isinstance(node, exp.Star) else quoted_name(node.name)

    def type_name(self, node: exp.Expr) -> str:
        """Print a type: one of PostgreSQL by its standard name, any other as the tree names it."""
        if IS_JSON_PATH.is_on(node):
            return "jsonpath"
        if node.this is exp.DType.ARRAY:
            return self.type_name(node.expressions[0]).removesuffix("[]") + "[]"
        try:
            if (found := type_from(node)) == BIT:
                return '"bit"'  # without quotes it would be BIT(1)
            if not id_of_type(found):
                name = unambiguous_name(found) if self.style is Style.PLAIN else str(found)
                return ".".join([*map(quoted_name, (QUALIFIERS.get(node) or ())), name])
        except SqlError:
            if not isinstance(node.args.get("kind"), exp.Expr):
                raise
        return ".".join(map(self.name, name_parts_of(node.args["kind"])))

    def _printed(self, node: exp.Expr) -> Printed:
        node = without_parentheses(node)
        if id(node) in self._links:
            return self._links.pop(id(node))
        for link in () if id(node.this) in self._links else operator_chain(node)[:-1]:
            self._links[id(link)] = self._printed(link)
        printed = self._operation(node) or self._condition(node) or self._value(node) or self._literal(node) or self._postfix(node)
        return self._closed(printed or Printed(self._special(node)))

    def _closed(self, printed: Printed) -> Printed:
        return Printed(f"({printed.text})") if self.style is Style.POSTGRES and printed.level < Level.CAST else printed

    # ---- Operators ----

    def _operation(self, node: exp.Expr) -> Printed | None:
        kind, symbol = type(node), symbol_of(node)
        if isinstance(node, UserOperator) and node.this is None:
            return Printed(f"{node.written_symbol} {self.operand(node.expression)}", Level.OPERATOR)
        if isinstance(node, UserOperator):
            return self._infix(node.this, node.written_symbol, node.expression)
        if kind in _PREFIXES:
            return self._prefix(node)
        if (symbol in _ARITHMETIC or symbol in _CHAINED_SYMBOLS) and QUALIFIERS.get(node):
            return self._infix(node.this, _with_schema(symbol_of(node), node), node.expression)
        if symbol in _ARITHMETIC:
            level = _ARITHMETIC[symbol]
            return Printed(f"{self.operand(node.this, level)} {symbol} {self.operand(node.expression, Level(level + 1))}", level)
        if symbol in _CHAINED_SYMBOLS:
            is_chain = symbol_of(without_parentheses(node.this)) == symbol
            left = self.operand(node.this, Level.OPERATOR if is_chain else Level.CAST)
            return Printed(f"{left} {symbol} {self.operand(node.expression)}", Level.OPERATOR)
        if kind is exp.NullSafeEQ and self.style is not Style.PLAIN:
            return Printed(f"NOT {self._closed(self._infix(node.this, 'IS DISTINCT FROM', node.expression)).text}", Level.NOT)
        if kind in _UNCHAINED:
            return self._infix(node.this, _with_schema(symbol, node), node.expression)
        match node:
            case exp.AtTimeZone():
                return Printed(f"({self.operand(node.this)} AT TIME ZONE {self.operand(node.args['zone'])})")
            case exp.Collate():
                return Printed(
                    f"{self.operand(node.this)} COLLATE {'.'.join(map(quoted_name, collation_parts(node.expression)))}", Level.OPERATOR
                )
        return None

    def _infix(self, left: exp.Expr, symbol: str, right: exp.Expr) -> Printed:
        if symbol == "=" and self.style is not Style.PLAIN and isinstance(right, exp.Any) and isinstance(right.this, exp.Query):
            return Printed(f"{self.operand(left)} IN {self.text(right.this)}", Level.OPERATOR)
        level = self._level_of_any() if isinstance(right, exp.Any | exp.All) else Level.OPERATOR
        return Printed(f"{self.operand(left)} {symbol} {self.operand(right)}", level)

    def _level_of_any(self) -> Level:
        """PostgreSQL puts a comparison with ANY or ALL into parentheses wherever it is an operand."""
        return Level.OPERATOR if self.style is Style.PLAIN else Level.OR

    def _prefix(self, node: exp.Expr) -> Printed:
        if isinstance(node, exp.Neg) and node.this.is_number and isinstance(node.this, exp.Literal):
            digits = node.this.name
            if self.style is Style.PLAIN:
                return Printed(f"-{digits}", Level.CAST)
            return _number(f"-{digits}")
        symbol = symbol_of(node)
        # A bare `?` would be read as a parameter.
        symbol = f"OPERATOR(pg_catalog.{symbol})" if symbol.startswith("?") else _with_schema(symbol, node)
        # Only the plain style prints a negative number without quotes, and it needs parentheses here.
        level = Level.ATOM if self.style is Style.PLAIN else Level.CAST
        return Printed(f"{symbol} {self.operand(node.this, level)}", Level.OPERATOR)

    # ---- Conditions ----

    def _condition(self, node: exp.Expr, *, is_negated: bool = False) -> Printed | None:
        """Print a condition; None for other nodes, and with `is_negated` for conditions without a negative form."""
        word = "NOT " if is_negated or node.args.get("negate") else ""
        match node:
            case exp.And() | exp.Or() if not is_negated:
                return self._connected(node)
            case exp.Not() if not is_negated:
                return self._negation(node)
            case exp.RegexpLike() | exp.RegexpILike() if isinstance(node.expression, exp.Any | exp.All):
                return None  # `!~` would negate each match, not the whole
            case exp.RegexpLike() | exp.RegexpILike() if is_negated and OF_EXTENSION.get(node) != "ltree":  # it has no `!~`
                return self._infix(node.this, _with_schema(f"!{symbol_of(node)}", node), node.expression)
            case exp.Is() if not (is_negated and isinstance(node.expression, exp.Null)):
                # NOT (row IS NULL) differs from row IS NOT NULL.
                return Printed(f"{self.operand(node.this)} IS {word}{self.text(node.expression).upper()}", Level.OPERATOR)
            case IsJson() if not is_negated:
                test = " ".join(filter(None, ["IS JSON", node.args.get("kind"), node.args.get("unique")]))
                return Printed(f"{self.operand(node.this)} {test}", Level.OPERATOR)
            case IsDocument() if not is_negated:
                # PostgreSQL puts no parentheses around it.  They stay where the text would otherwise mean something else.
                is_bare = self.style is Style.POSTGRES and isinstance(node.parent, exp.Alias | exp.Not | exp.Connector | exp.Where | None)
                return Printed(f"{self.operand(node.this)} IS DOCUMENT", Level.CAST if is_bare else Level.OPERATOR)
            case exp.In():
                return self._in(node, word)
            case exp.Between():
                return self._between(node, word)
            case exp.Like() | exp.ILike() | exp.SimilarTo() if not is_negated:
                return self._pattern_match(node, word)
            case exp.Escape() if not is_negated:
                return self._match_with_escape(node)
        return None

    def _pattern_match(self, node: exp.Expr, word: str) -> Printed:
        words, symbol = _PATTERNS[type(node)]
        is_symbol = symbol is not None and self.style is not Style.PLAIN
        shown = _with_schema(f"{'!' if word else ''}{symbol}", node) if is_symbol else word + words
        return self._infix(node.this, shown, node.expression)

    def _match_with_escape(self, node: exp.Escape) -> Printed:
        pattern = node.this.this if isinstance(node.this, exp.Not) else node.this
        word = "NOT " if pattern is not node.this or pattern.args.get("negate") else ""
        matched = self._infix(pattern.this, word + _PATTERNS[type(pattern)][0], pattern.expression)
        return Printed(f"{matched.text} ESCAPE {self.text(node.expression)}", Level.OPERATOR)

    def _negation(self, node: exp.Expr) -> Printed:
        """Print NOT (a IN …) and a NOT IN … as they were written, because PostgreSQL shows them differently."""
        inner = without_parentheses(node.this)
        is_plain = self.style is Style.PLAIN
        is_outside = HAS_PARENTHESES.is_on(inner) or (not is_plain and inner.args.get("query") is not None)
        negative = None if inner.args.get("negate") or is_outside else self._condition(inner, is_negated=True)
        level = Level.CAST if is_plain and is_outside and isinstance(inner, _NEGATABLE) else Level.OPERATOR
        return negative or Printed(f"NOT {self.operand(inner, level)}", Level.NOT)

    def _connected(self, node: exp.Expr) -> Printed:
        level = Level.AND if isinstance(node, exp.And) else Level.OR
        # The tree of a long chain is deep on its left side, so use a loop.
        operands, left = [node.expression], without_parentheses(node.this)
        while type(left) is type(node) and not (self.style is Style.POSTGRES and IS_WRITTEN_OUT.is_on(left)):
            operands.append(left.expression)
            left = without_parentheses(left.this)
        return Printed(f" {level.name} ".join([self.operand(each, Level(level + 1)) for each in (left, *reversed(operands))]), level)

    def _in(self, node: exp.In, word: str) -> Printed:
        left, items, query = self.operand(node.this), node.expressions, node.args.get("query")
        if query is not None:
            return Printed(f"{left} {word}IN {self.text(query)}", Level.OPERATOR)
        if self.style is Style.PLAIN or not are_typed_alike(items):
            is_values = len(items) == 1 and isinstance(items[0], exp.Values)
            return Printed(f"{left} {word}IN ({self.query(items[0]) if is_values else self.listed(items)})", Level.OPERATOR)
        symbol = _with_schema("<>" if word else "=", node)
        if len(items) == 1:
            return Printed(f"{left} {symbol} {self.operand(items[0])}", Level.OPERATOR)
        return Printed(f"{left} {symbol} {'ALL' if word else 'ANY'} (ARRAY[{self.listed(items)}])", self._level_of_any())

    def _between(self, node: exp.Between, word: str) -> Printed:
        low, high, symmetric = node.args["low"], node.args["high"], "SYMMETRIC " if node.args.get("symmetric") else ""
        # Two comparisons copy the operand, and nested copies would multiply.
        if self.style is Style.PLAIN or symmetric or find(node.this, exp.Between):
            bounds = f"{self.operand(low)} AND {self.operand(high)}"
            return Printed(f"{self.operand(node.this)} {word}BETWEEN {symmetric}{bounds}", Level.OPERATOR)
        level, symbols = (Level.OR, ("<", ">")) if word else (Level.AND, (">=", "<="))
        parts = [
            self._closed(self._infix(node.this, _with_schema(symbol, node), bound)).text for symbol, bound in zip(symbols, (low, high))
        ]
        return Printed(f" {level.name} ".join(parts), level)

    # ---- Values ----

    def _value(self, node: exp.Expr) -> Printed | None:
        """Print a keyword, a column, a parameter, a call or one of its arguments; None for other nodes."""
        if type(node) in _WORDS:
            return Printed(_WORDS[type(node)])
        if isinstance(node, JSON_NODES):
            return Printed(_json_text(node, self))
        match node:
            case exp.Column():
                is_word = is_keyword_value(node) or IS_DOMAIN_VALUE.get(node)
                return Printed(node.name.upper() if is_word else ".".join(map(self.name, node.parts)))
            case XmlCall():
                return Printed(f"{node.name.upper()}({_xml_arguments(node, self)})")
            case exp.Anonymous():
                return Printed(self._call(node))
            case exp.Parameter():
                return Printed(f"${node.name}")
            case exp.Kwarg() if isinstance(node.expression, exp.Variadic):
                return Printed(f"VARIADIC {quoted_name(node.name)} => {self.text(node.expression.this)}")
            case exp.Kwarg():
                return Printed(f"{quoted_name(node.name)} => {self.text(node.expression)}")
            case exp.Variadic():
                return Printed(f"VARIADIC {self.text(node.this)}")
        return None

    def _literal(self, node: exp.Expr) -> Printed | None:
        """Print a number, a string, a bit string or a Boolean; None for other nodes."""
        match node:
            case exp.Literal() if not node.is_string:
                return Printed(node.name) if self.style is Style.PLAIN else _number(node.name)
            case exp.Literal():
                return Printed(quoted_text(node.name))
            case exp.BitString() | exp.HexString() if self.style is not Style.PLAIN:
                bits = node.name if isinstance(node, exp.BitString) else "".join([f"{int(digit, 16):04b}" for digit in node.name])
                return Printed(f"'{bits}'::\"bit\"", Level.CAST)
            case exp.BitString() | exp.HexString():
                return Printed(f"{'B' if isinstance(node, exp.BitString) else 'X'}'{node.name}'")
            case exp.Boolean():
                return Printed("true" if node.this else "false")
        return None

    def _postfix(self, node: exp.Expr) -> Printed | None:
        """Print a cast, a subscript, a slice or the selection of a field; None for other nodes."""
        match node:
            case exp.Cast():
                inner = without_parentheses(node.this)
                is_bare = self.style is not Style.POSTGRES or inner.is_string or isinstance(node.this, exp.Null | exp.Array)
                is_chain = isinstance(inner, exp.Cast)
                value = self.operand(inner, Level.CAST if is_chain else Level.ATOM) if is_bare else f"({self.text(inner)})"
                return Printed(f"{value}::{self.type_name(node.to)}", Level.CAST)
            case exp.Bracket():
                # In (a[1:2])[1] the parentheses matter.
                is_bare = isinstance(node.this, exp.Column | exp.Bracket | exp.Subquery)
                is_bare |= self.style is not Style.PLAIN and isinstance(without_parentheses(node.this), exp.Column)
                return Printed(f"{self.text(node.this) if is_bare else f'({self.text(node.this)})'}[{self.listed(node.expressions)}]")
            case exp.Slice():
                return Printed(":".join(["" if each is None else self.operand(each, Level.ATOM) for each in (node.this, node.expression)]))
            case exp.Dot():
                is_name = all(isinstance(part, exp.Dot | exp.Identifier) for part in walk(node.this))
                names = name_parts_of(node.this)
                left = ".".join(map(self.name, names)) if is_name else f"({self.text(node.this)})"
                return Printed(f"{left}.{(self.text if isinstance(node.expression, exp.Func) else self.name)(node.expression)}")
        return None

    def _call(self, node: exp.Anonymous) -> str:
        name = node.name
        if name == "system_user":  # a reserved word since PostgreSQL 16
            return f'"{name}"({self.listed(node.expressions)})'
        shown = name.upper() if name in _KEYWORD_CALLS else name if name in SYNTAX_CALLS else quoted_name(name)
        return f"{shown}({self.listed(node.expressions)})"

    def _special(self, node: exp.Expr) -> str:
        """Print syntax that brings its own parentheses or closing word."""
        args = node.args
        match node:
            case exp.Subquery() if not any(value for name, value in args.items() if name != "this"):
                return f"({self.query(node.this)})"
            case exp.Query() | exp.Values():
                return f"({self.query(node)})"
            case exp.Exists():
                text = f"EXISTS ({self.query(node.this)})"
                return text if self.style is Style.PLAIN else f"({text})"
            case exp.Any() | exp.All():
                inner = without_parentheses(node.this)
                return f"{node.key.upper()} {self.text(inner) if isinstance(inner, exp.Query | exp.Values) else f'({self.text(inner)})'}"
            case exp.Array() if len(node.expressions) == 1 and isinstance(node.expressions[0], exp.Select | exp.SetOperation | exp.Values):
                return f"ARRAY({self.query(node.expressions[0])})"
            case exp.Array():
                return f"ARRAY[{self.listed(node.expressions)}]"
            case exp.Tuple():
                return f"({self.listed(node.expressions)})"
            case exp.Case():
                return self._case(node)
            case exp.Extract():
                field = node.this.name.lower()
                return f"EXTRACT({field if field.isidentifier() else quoted_text(field)} FROM {self.operand(node.expression)})"
            case exp.Substring() if HAS_COMMAS.is_on(node):
                return f"SUBSTRING({self.listed(node.iter_expressions())})"
            case exp.Substring():
                return f"SUBSTRING({self._parts(_=node.this, FROM=args.get('start'), FOR=args.get('length'))})"
            case exp.Trim():
                return f"TRIM({str(args.get('position') or 'BOTH').upper()} {self._parts(_=node.expression, FROM=node.this)})"
            case exp.StrPosition() if self.style is not Style.PLAIN:
                return f"POSITION(({self.text(args['substr'])}) IN ({self.text(node.this)}))"
            case exp.StrPosition():
                return f"POSITION({self.operand(args['substr'], Level.ATOM)} IN {self.operand(node.this, Level.ATOM)})"
            case exp.Overlay():
                return f"OVERLAY({self._parts(_=node.this, PLACING=node.expression, FROM=args['from_'], FOR=args.get('for_'))})"
        return self._aggregation(node)

    def new_line(self, margin: int) -> str:
        """Begin an indented line.  As in PostgreSQL, deep levels start at the left again, in smaller steps."""
        return BREAK + " " * (margin if margin < _MARGIN_MAX else (margin - _MARGIN_MAX) // 4 % _MARGIN_MAX)

    def _case(self, node: exp.Expr) -> str:
        edge = self.new_line(self.indent) if self.has_lines else ""
        self.indent += _CASE_BLANKS
        lines = [f"CASE {self._parts(_=node.this)}".rstrip(" ")]
        lines += [self._parts(WHEN=each.this, THEN=each.args["true"]) for each in node.args["ifs"]]
        lines += filter(None, [self._parts(ELSE=node.args.get("default"))])
        self.indent -= _CASE_BLANKS
        return f"{edge}{(self.new_line(self.indent + _CASE_BLANKS) if edge else ' ').join(lines)}{edge or ' '}END"

    def sort_key(self, node: exp.Expr) -> str:
        """Print a key of ORDER BY, GROUP BY, PARTITION BY or DISTINCT ON.  PostgreSQL puts calls into parentheses."""
        inner = without_parentheses(node)
        is_constant = isinstance(inner, exp.Cast) and isinstance(inner.this, exp.Literal) and inner.to.is_type("int")
        if is_constant and self.style is not Style.PLAIN:
            return f"{self.text(inner.this)}::integer"
        is_call = isinstance(inner, _CALLS) or (isinstance(inner, exp.Anonymous) and inner.name not in _KEYWORD_CALLS)
        is_call |= isinstance(inner, exp.Dot) and isinstance(inner.expression, exp.Func)
        is_call |= bool(CALLS_FUNCTION.get(inner))
        is_simple = isinstance(inner, exp.Column | exp.Literal | exp.Tuple | exp.Rollup | exp.Cube | exp.GroupingSets)
        is_closed = is_call if self.style is Style.POSTGRES else self.style is Style.PRETTY and not is_simple
        return f"({self.text(node)})" if is_closed else self.text(node)

    def _parts(self, **parts: exp.Expr | None) -> str:
        """Print expressions after their keywords, except absent ones.  `_` has no keyword."""
        return " ".join([f"{word} {self.text(node)}".removeprefix("_ ") for word, node in parts.items() if node is not None])

    # ---- Aggregates and windows ----

    def _aggregation(self, node: exp.Expr) -> str:
        match node:
            case exp.Distinct():
                return f"DISTINCT {self.listed(node.expressions)}"
            case exp.Order():
                order = f"ORDER BY {self.listed(node.expressions)}"
                return order if node.this is None else f"{self.text(node.this)} {order}"
            case exp.Ordered():
                descending, nulls_first = bool(node.args.get("desc")), bool(node.args.get("nulls_first"))
                nulls = "" if descending == nulls_first else " NULLS FIRST" if nulls_first else " NULLS LAST"
                if symbol := node.args.get("using"):
                    return f"{self.sort_key(node.this)} USING {symbol} NULLS {'FIRST' if nulls_first else 'LAST'}"
                return f"{self.sort_key(node.this)}{' DESC' if descending else ''}{nulls}"
            case exp.Filter():
                return f"{self.text(node.this)} FILTER (WHERE {self.text(node.expression.this)})"
            case exp.WithinGroup():
                return f"{self.text(node.this)} WITHIN GROUP ({self.text(node.expression)})"
            case exp.RespectNulls():
                return f"{self.text(node.this)} RESPECT NULLS"
            case exp.Window():
                is_name = node.args.get("alias") and "partition_by" not in node.args
                return f"{self.text(node.this)} OVER {self.name(node.args['alias']) if is_name else self.window(node)}"
            case exp.Rollup() | exp.Cube() | exp.GroupingSets():
                word = "GROUPING SETS " if isinstance(node, exp.GroupingSets) else node.key.upper() + " " * (self.style is Style.PLAIN)
                return f"{word}({', '.join(map(self.sort_key, node.expressions))})"
        # Syntax without a rule here.  `printer.exact_text` refuses it unless the parser reads it back.
        return sql_of(node)

    def window(self, node: exp.Expr) -> str:
        """Print the definition of a window, with its parentheses."""
        args = node.args
        parts = [self.name(args["alias"])] if args.get("alias") else []
        parts += [f"PARTITION BY {', '.join(map(self.sort_key, args['partition_by']))}"] if args.get("partition_by") else []
        parts += [self.text(args["order"])] if args.get("order") else []
        if (frame := args.get("spec")) is not None:
            start, end = self._frame_bound(frame, "start"), self._frame_bound(frame, "end")
            parts += [str(frame.args["kind"]).upper(), f"BETWEEN {start} AND {end}" if end else start]
            parts += [f"EXCLUDE {frame.args['exclude'].name.upper()}"] if frame.args.get("exclude") else []
        return f"({' '.join(parts)})"

    def _frame_bound(self, frame: exp.Expr, side: str) -> str:
        value = frame.args.get(side)
        text = self.operand(value) if isinstance(value, exp.Expr) else str(value or "").upper()
        return f"{text} {str(frame.args.get(f'{side}_side') or '').upper()}".strip()


def are_typed_alike(items: Sequence[exp.Expr]) -> bool:
    """Tell whether the items of IN make an array of the type that they are compared as: all are numbers or literals with a type."""
    return all(
        item.is_number
        or (isinstance(item, exp.Cast) and (item.this.is_string or item.this.is_number) and item.to.this is not exp.DType.ARRAY)
        for item in items
    )


# ---- SQL/JSON ----


JSON_NODES = (JsonCall, Formatted, JsonMember, PassedValue, JsonColumn, NestedColumns)
_JSON_CLAUSES = (
    *("query", "order", "nulls", "unique", "kind", "path_name", "passing", "columns", "returning", "format"),
    *("path", "wrapper", "quotes", "on_empty", "on_error"),
)


def _json_text(node: exp.Expr, printer: ExpressionPrinter) -> str:
    """Print one of JSON_NODES."""
    args = node.args
    match node:
        case Formatted():
            return f"{printer.text(node.this)} {args['format']}"
        case JsonMember():
            return f"{printer.text(node.this)} : {printer.text(node.expression)}"
        case PassedValue():
            return f"{printer.text(node.this)} AS {printer.name(node.expression)}"
        case NestedColumns():
            return " ".join([f"NESTED PATH {quoted_text(args['path'].name)}", *_json_clauses(node, printer, "path")])
        case JsonColumn():
            type_ = [printer.type_name(args["returning"])] if args.get("returning") else []
            return " ".join([printer.name(node.this), *type_, *_json_clauses(node, printer, "returning")])
    values = ", ".join(map(printer.text, node.expressions))
    return f"{node.name.upper()}({' '.join(filter(None, [values, *_json_clauses(node, printer)]))})"


def _json_clauses(node: exp.Expr, printer: ExpressionPrinter, left_out: str = "") -> Iterator[str]:
    for name in _JSON_CLAUSES:
        if name == left_out or not (value := node.args.get(name)):
            continue
        match name:
            case "query":
                yield printer.query(value)
            case "order":
                yield printer.text(value)
            case "path_name":
                yield f"AS {printer.name(value)}"
            case "passing":
                yield f"PASSING {', '.join(map(printer.text, value))}"
            case "columns":
                yield f"COLUMNS ({', '.join(map(printer.text, value))})"
            case "returning":
                yield f"RETURNING {printer.type_name(value)}"
            case "path":
                yield f"PATH {quoted_text(value.name)}"
            case "on_empty" | "on_error":
                default = "" if value.expression is None else f" {printer.text(value.expression)}"
                yield f"{value.name}{default} {name.replace('_', ' ').upper()}"
            case _:
                yield value


# ---- SQL/XML ----


def _xml_arguments(node: XmlCall, printer: ExpressionPrinter) -> str:
    args, values, named = node.args, list(map(printer.text, node.expressions)), printer.listed(node.args.get("named") or ())
    match node.name:
        case "xmlelement" | "xmlpi":
            values = [f"NAME {printer.name(args['label'])}", named and f"XMLATTRIBUTES({named})", *values]
        case "xmlforest":
            return named
        case "xmlroot":
            values[1:] = [f"VERSION {values[1] if values[1:] else 'NO VALUE'}", node.text("option") and f"STANDALONE {args['option']}"]
        case "xmlparse":
            return f"{args['form']} {values[0]} {args['option']} WHITESPACE"
        case "xmlserialize":
            return f"{args['form']} {values[0]} AS {printer.type_name(args['returning'])}"
        case "xmlexists":
            return f"({values[0]}) PASSING ({values[1]})"
        case "xmltable":
            columns = ", ".join([_xml_column(each, printer) for each in args["columns"]])
            values = [named and f"XMLNAMESPACES ({named})", f"({values[0]}) PASSING ({values[1]}) COLUMNS {columns}"]
    return ", ".join(filter(None, values))


def _xml_column(node: exp.Expr, printer: ExpressionPrinter) -> str:
    args = node.args
    parts = [printer.name(node.this), printer.type_name(args["returning"]) if args.get("returning") else "FOR ORDINALITY"]
    parts += [f"{name.upper()} ({printer.text(args[name])})" for name in ("default", "path") if args.get(name)]
    return " ".join(parts) + " NOT NULL" * bool(args.get("required"))
