"""The grammar of operators, by precedence climbing with PostgreSQL's levels:

    OR ▸ AND ▸ NOT ▸ IS ▸ = <> ▸ < > ▸ IN LIKE BETWEEN ▸ other operators ▸ + - ▸ * / % ▸ ^ ▸ AT TIME ZONE ▸ COLLATE ▸ sign ▸ ::

Lenient: all levels associate to the left, whereas PostgreSQL refuses `a < b = c`.
"""

from functools import lru_cache

from dsdb.sql.catalog.stored.texts import OPERATOR_SCHEMA
from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME, TableName
from dsdb.sql.parse.dialect.calls import NORMAL_FORMS
from dsdb.sql.parse.dialect.nodes import (
    INFIX_NODES,
    PREFIX_NODES,
    SPELLING,
    CatalogCall,
    IsDocument,
    PrefixOperator,
    Spelling,
    UserOperator,
    symbol_of,
)
from dsdb.sql.parse.dialect.xml_syntax import XmlGrammar
from dsdb.sql.parse.tokenizer import TokenKind
from dsdb.sql.text.keywords import COLUMN_NAMES, FUNCTION_NAMES, RESERVED, UNRESERVED, word_set
from dsdb.sqlglot_copy import exp

_OR, _AND, _NOT, _IS, _EQUALITY, _ORDER, _PATTERN, _OTHER, _SUM, _PRODUCT, _POWER, _ZONE, _COLLATE, _SIGN = range(1, 15)
OTHER_LEVEL = _OTHER
"""That of all operators that users can name freely."""
_SYMBOL_LEVELS = {
    "=>": 0,
    **dict.fromkeys(("=", "==", "<>", "!="), _EQUALITY),
    **dict.fromkeys(("<", "<=", ">", ">="), _ORDER),
    **dict.fromkeys("+-", _SUM),
    **dict.fromkeys("*/%", _PRODUCT),
    "^": _POWER,
}
_NEGATABLE = ("IN", "BETWEEN", "LIKE", "ILIKE", "SIMILAR", "REGEXP", "RLIKE")
_WORD_LEVELS = {
    "OR": _OR,
    "AND": _AND,
    **dict.fromkeys(("IS", "ISNULL", "NOTNULL"), _IS),
    **dict.fromkeys((*_NEGATABLE, "NOT", "OVERLAPS"), _PATTERN),
    "OPERATOR": _OTHER,
    "AT": _ZONE,
    "COLLATE": _COLLATE,
}
_SECOND_WORDS = {"NOT": (*_NEGATABLE, "NULL"), "SIMILAR": ("TO",), "OPERATOR": ("(",), "AT": ("TIME", "LOCAL")}
"""The words that are operators only before certain others."""
_STORED_AS_PATTERNS = ("~~", "~~*", "!~~", "!~~*", "^@")
"""Released versions gave these the precedence of LIKE."""
_SYNONYMS = {"!=": "<>", "==": "=", "LIKE": "~~", "ILIKE": "~~*", "REGEXP": "~", "RLIKE": "~"}
"""Lenient: `==`, REGEXP and RLIKE."""
_WITH_MARK = frozenset({"?|", "?&", "@?", "?@>", "?<@", "?~", "?@", "?#"})
"""The operators that are two tokens, of which one is `?`."""
_SIGNS = frozenset("+-*/<>=~!@#%^&|`?")
_OF_OWN_OPERATORS = frozenset("~!@#%^&|`?")
"""With one of these characters, an operator may end in `+` or `-`."""
_KNOWN_SYMBOLS = frozenset({*INFIX_NODES, *PREFIX_NODES, "!=", "==", "!~", "!~*", "@"})
"""After these, further signs are prefix operators even before a blank, as in released versions."""
_SYMBOL_CHARS_MAX = 63
_KEYWORDS = RESERVED | FUNCTION_NAMES | COLUMN_NAMES | UNRESERVED
_OPERAND_WORDS = word_set("( ANY ALL SOME ARRAY CASE CAST COALESCE ROW NULL TRUE FALSE NAME KEY VALUE DATA")
_OPERAND_KINDS = (TokenKind.NUMBER, TokenKind.STRING, TokenKind.PARAMETER)
"""These words and tokens begin an operand, and cannot follow one."""
ENDS_OUTPUT = word_set(
    ", ) ; FROM INTO WHERE GROUP HAVING WINDOW UNION INTERSECT EXCEPT ORDER LIMIT OFFSET FETCH FOR ON RETURNING WITH"
) | {""}
"""The words that may follow an output column."""


@lru_cache(256)
def _spelling(symbol: str) -> Spelling:
    return Spelling("<>" if symbol == "!=" else symbol, is_lenient=symbol == "==")


def level_of(node: exp.Expr, otherwise: int = _SIGN) -> int:
    """Return the precedence of a parsed operator as it was written.  otherwise: for other nodes."""
    spelling = SPELLING.get(node)
    if isinstance(node, exp.Connector | exp.Is | exp.NullSafeEQ | exp.NullSafeNEQ | exp.In | exp.Between | exp.Escape | exp.SimilarTo):
        return _IS
    if isinstance(node, exp.AtTimeZone | exp.Collate):
        return _ZONE
    if spelling is not None and spelling.is_prefix:
        return _SIGN
    symbol = symbol_of(node.this if isinstance(node, exp.Not) else node)
    return _SYMBOL_LEVELS.get(symbol, _OTHER) if symbol else otherwise


class ExpressionGrammar(XmlGrammar):
    """Adds operators to the parser."""

    def scalar(self, level_min: int = _OR, *, is_restricted: bool = False, is_output: bool = False) -> exp.Expr:
        """Take an expression whose operators have at least a level.  is_output: a label may follow, even one such as `like`."""
        words = self.words
        word = words[self.index]
        if word == "NOT" or (word[:1] in _SIGNS and word != "?") or (word == "OPERATOR" and self._is_qualified_operator()):
            left = self._prefixed(is_restricted=is_restricted)
        elif word == "?" and self.after(2) in ("LINE", "LSEG") and self.after(3)[:1] in ("'", "(") and self.after(1) in ("-", "|"):
            # Before other operands, `?` is a parameter.
            left = self._prefix(self.operator_symbol(), self.scalar(_SUM, is_restricted=is_restricted))
        else:
            left = self.primary()
        while True:
            word = words[self.index]
            if word in ("[", "."):
                left = self._with_steps(left)
            elif word == "::":
                self.index += 1
                left = self._cast_of(left)
            elif word[:1] in _SIGNS:
                symbol, count, spelling = self._next_symbol()
                level = _SYMBOL_LEVELS.get(symbol, _PATTERN if self.is_stored and symbol in _STORED_AS_PATTERNS else _OTHER)
                if level < level_min:
                    return left
                self.index += count
                left = self._spelled(self._infix(left, symbol, self._right_side(level, is_restricted=is_restricted)), spelling)
            elif word in _WORD_LEVELS and (level := self._word_level(is_restricted=is_restricted, is_output=is_output)) >= level_min:
                left = self._word_operation(left, level, is_restricted=is_restricted)
            else:
                return left

    def restricted_scalar(self) -> exp.Expr:
        """Take an expression without AND, OR, NOT, IN and most other keywords, as after DEFAULT."""
        return self.scalar(is_restricted=True)

    # ---- Symbols ----

    def operator_symbol(self) -> str:
        """Take an operator, also in the form OPERATOR(schema.symbol), and return its symbol."""
        return (self.wrapped(self.operator_name) if self.take("OPERATOR") else self.operator_name())[-1]

    def operator_name(self) -> TableName:
        """Take `[schema.]symbol` where no operand follows."""
        schemas: list[str] = []
        while self.peek()[:1] not in _SIGNS and len(schemas) < 2:
            schemas.append(self.word(NO_NAME))
            self.expect(".")
        signs = self._signs()
        if not signs or signs == ["=>"]:
            raise self.error()
        self.index += len(signs)
        if len(symbol := "".join(signs)) > _SYMBOL_CHARS_MAX:
            raise SqlSyntaxError("operator too long", position=self.position())
        return (*schemas, "<>" if symbol == "!=" else symbol)

    def _is_qualified_operator(self) -> bool:
        ahead = 2
        while self.after(ahead + 1) == ".":
            ahead += 2
        count = len(self._signs(ahead))
        is_parameter = (ahead, count, self.after(2)) == (2, 1, "?")
        return self.after(1) == "(" and count > 0 and self.after(ahead + count) == ")" and not is_parameter

    def _signs(self, ahead: int = 0) -> list[str]:
        """Return the next tokens, or later ones, that are one operator for PostgreSQL; none if no operator comes there."""
        begin = end = self.index + ahead
        while self.after(end - self.index)[:1] in _SIGNS and (end == begin or not self._has_blank_before(end)):
            end += 1
        signs = self.words[begin:end]
        return signs[:1] if _OF_OWN_OPERATORS.isdisjoint("".join(signs)) else signs

    def _has_blank_before(self, at: int) -> bool:
        return not 0 < at < len(self.tokens) or self.tokens[at - 1].end + 1 < self.tokens[at].start

    def _next_symbol(self) -> tuple[str, int, Spelling]:
        """Return the next operator of an expression, the number of its tokens, and how PostgreSQL reads it.

        Lenient: `a!=-1` has two operators, and `a=?` has a parameter.
        """
        word = self.words[self.index]
        if self.words[self.index + 1][:1] not in _SIGNS or len(signs := self._signs()) == 1:
            return word, 1, _spelling(word)
        whole, end = "".join(signs), self.index + len(signs)
        if "?" in signs:
            following = self.after(len(signs))
            is_operand = following in _OPERAND_WORDS or self.kind(len(signs)) in _OPERAND_KINDS or self.is_name(_KEYWORDS, len(signs))
            is_whole = is_operand if signs[-1] == "?" else self._has_blank_before(end)
            if is_whole and (word == "?" or self._has_blank_before(self.index)) and (not self.is_stored or whole in ("?-", "?-|", "?||")):
                return whole, len(signs), Spelling(whole)
            count = 2 if word + signs[1] in _WITH_MARK else 1
            return "".join(signs[:count]), count, _spelling("".join(signs[:count]))
        if word not in _KNOWN_SYMBOLS and self._has_blank_before(end) and not self.is_stored:
            return whole, len(signs), Spelling(whole)
        return word, 1, Spelling(whole, signs=tuple(signs[1:]), is_lenient=True)

    def _spelled(self, node: exp.Expr, spelling: Spelling) -> exp.Expr:
        return node if self.is_stored or spelling.schema == "pg_catalog" else SPELLING.set(node, spelling)

    def _qualified(self, left: exp.Expr | None, level: int, *, is_restricted: bool) -> exp.Expr:
        """Take OPERATOR(schema.symbol) and its right operand."""
        self.expect("OPERATOR")
        *schemas, symbol = self.wrapped(self.operator_name)
        if len(schemas) == 2 and not (self.is_stored and schemas[0] == OPERATOR_SCHEMA and schemas[1].isdecimal()):
            raise SqlSyntaxError("the name of an operator cannot have a database", position=self.position())
        right = self.scalar(_SUM, is_restricted=is_restricted) if left is None else self._right_side(level, is_restricted=is_restricted)
        if len(schemas) == 2:
            return UserOperator(this=left, expression=right, symbol=symbol, schema=f'{OPERATOR_SCHEMA}."{schemas[1]}"')
        node = self._prefix(symbol, right) if left is None else self._infix(left, symbol, right)
        return self._spelled(node, Spelling(symbol, schemas[0] if schemas else None, is_prefix=left is None))

    def _prefixed(self, *, is_restricted: bool) -> exp.Expr:
        if self.take("NOT"):
            return exp.Not(this=self.scalar(_NOT, is_restricted=is_restricted))
        if self.peek() == "OPERATOR":
            return self._qualified(None, _OTHER, is_restricted=is_restricted)
        symbol, count, spelling = self._next_symbol()
        is_sign = symbol in ("+", "-")
        if symbol in _SYMBOL_LEVELS and not is_sign and symbol != "==":
            raise self.error()
        self.index += count
        operand = self.scalar(_SIGN if is_sign else _NOT if symbol == "!" else _SUM, is_restricted=is_restricted)
        if is_sign and operand.is_number:
            return operand if symbol == "+" else exp.Neg(this=operand)
        node = exp.Not(this=operand) if symbol == "!" else self._prefix(symbol, operand)  # Lenient: `!`
        return self._spelled(node, spelling._replace(is_prefix=True, is_lenient=bool(spelling.signs) or symbol == "!"))

    @staticmethod
    def _prefix(symbol: str, operand: exp.Expr) -> exp.Expr:
        return PREFIX_NODES[symbol](this=operand) if symbol in PREFIX_NODES else PrefixOperator(this=operand, operator=symbol)

    def _right_side(self, level: int, *, is_restricted: bool = False) -> exp.Expr:
        """Take the right operand of an operator of a level, which may be ANY (…) or ALL (…)."""
        word = self.words[self.index]
        if word != "ANY" and not (word in ("ALL", "SOME") and self.after(1) == "("):
            return self.scalar(level + 1, is_restricted=is_restricted)
        self.index += 1
        if self.peek() != "(":  # Lenient
            return exp.Any(this=self.scalar(_OTHER))
        inner = self._parenthesized()
        while self.take("::"):  # Lenient
            inner = self._cast_of(inner)
        return exp.All(this=inner) if word == "ALL" else exp.Any(this=inner)

    def _infix(self, left: exp.Expr, symbol: str, right: exp.Expr) -> exp.Expr:
        symbol = _SYNONYMS.get(symbol, symbol)
        if symbol == "/":
            return exp.Div(this=left, expression=right, typed=True)
        if symbol in INFIX_NODES:
            return INFIX_NODES[symbol](this=left, expression=right)
        if symbol in ("!~~", "!~~*"):
            return INFIX_NODES[symbol[1:]](this=left, expression=right, negate=True)
        if symbol in ("!~", "!~*"):
            # Released versions stored NOT (a ~ ANY (b)) as a !~ ANY (b).
            if isinstance(right, exp.Any | exp.All) and not self.is_stored:
                right = exp.All(this=right.this) if isinstance(right, exp.Any) else exp.Any(this=right.this)
            return exp.Not(this=INFIX_NODES[symbol[1:]](this=left, expression=right))
        return exp.Operator(this=left, operator=symbol, expression=right)

    # ---- Words ----

    def _word_level(self, *, is_restricted: bool, is_output: bool) -> int:
        """Return the level of the operator that the next word begins; 0 if it begins none here."""
        word, following = self.words[self.index : self.index + 2]
        if word in _SECOND_WORDS and following not in _SECOND_WORDS[word] and not (self.is_stored and self.is_at("NOT", "IS")):
            return 0
        # Lenient: a restricted expression of PostgreSQL has no AT TIME ZONE, and IS only before DISTINCT.
        if is_restricted and word not in ("OPERATOR", "IS", "AT"):
            return 0
        if is_output and self._ends_output(1) and word not in ("ISNULL", "NOTNULL"):
            return 0
        if word == "OPERATOR" and self.is_stored:
            # Released versions gave it the precedence of its symbol.
            return _SYMBOL_LEVELS.get(self.after(4 if self.after(3) == "." else 2), _OTHER)
        return _WORD_LEVELS[word]

    def _ends_output(self, ahead: int = 0) -> bool:
        """Tell whether the next word, or a later one, ends an output column.  Some such words are also tolerated as names."""
        word, following = self.words[self.index + ahead : self.index + ahead + 2]
        if word in ("GROUP", "ORDER"):
            return following == "BY"
        if word in ("LIMIT", "OFFSET", "WINDOW"):
            is_constant = following in ("(", "?", "ALL", "NULL") or following[:1] in tuple("0123456789$'")
            return is_constant or (self.is_name(ahead=ahead + 1) and self.after(ahead + 2) not in (",", "FROM"))
        return word in ENDS_OUTPUT

    def _word_operation(self, left: exp.Expr, level: int, *, is_restricted: bool) -> exp.Expr:
        word = self.peek()
        if word == "OPERATOR":
            return self._qualified(left, level, is_restricted=is_restricted)
        if word == "COLLATE":
            return self._with_collation(left)
        self.index += 1
        match word:
            case "AND" | "OR":
                return INFIX_NODES[word](this=left, expression=self.scalar(level + 1))
            case "IS":
                return self._test(left, is_restricted=is_restricted)
            case "ISNULL" | "NOTNULL":
                return exp.Is(this=left, expression=exp.Null(), negate=word == "NOTNULL" or None)
            case "AT" if self.take("LOCAL"):
                return self.located(CatalogCall(this="timezone", expressions=[left]), self.index - 1)
            case "AT":
                self.expect("TIME", "ZONE")
                return exp.AtTimeZone(this=left, zone=self.scalar(_ZONE + 1, is_restricted=is_restricted))
            case "OVERLAPS":
                return exp.Overlaps(this=left, expression=self.primary())
            case "NOT" if self.take("NULL"):  # Lenient
                return exp.Not(this=exp.Is(this=left, expression=exp.Null()))
            case "NOT" if self.take("IS"):
                return exp.Not(this=self._test(left, is_restricted=is_restricted))
            case "NOT":
                return self._predicate(left, self.expect_one(*_NEGATABLE), is_negated=True)
        return self._predicate(left, word, is_negated=False)

    def _test(self, left: exp.Expr, *, is_restricted: bool) -> exp.Expr:
        """Take what follows IS."""
        is_negated = self.take("NOT")
        if self.take_one("NULL", "UNKNOWN"):
            # NOT (row IS NULL) differs from row IS NOT NULL.
            return exp.Is(this=left, expression=exp.Null(), negate=is_negated or None)
        if self.take("DISTINCT"):
            self.expect("FROM")
            right = self.scalar(_IS + 1, is_restricted=is_restricted)
            return self.comparing((exp.NullSafeEQ if is_negated else exp.NullSafeNEQ)(this=left, expression=right))
        node: exp.Expr
        if self.take("JSON"):
            node = self._json_test(left)
        elif self.take("DOCUMENT"):
            node = IsDocument(this=left)
        elif truth := self.take_one("TRUE", "FALSE"):
            node = exp.Is(this=left, expression=exp.Boolean(this=truth == "TRUE"))
        else:
            node = exp.Anonymous(this="is_normalized", expressions=[left, exp.Literal.string(self.take_one(*NORMAL_FORMS) or "NFC")])
            self.expect("NORMALIZED")
        return exp.Not(this=node) if is_negated else node

    def _predicate(self, left: exp.Expr, word: str, *, is_negated: bool) -> exp.Expr:
        """Take what follows IN, BETWEEN, LIKE or a word like it."""
        node: exp.Expr
        if word == "IN":
            node = self.comparing(self._in(left))
        elif word == "BETWEEN":
            is_symmetric, low = self.take_one("SYMMETRIC", "ASYMMETRIC") == "SYMMETRIC", self.scalar(_IS)
            self.expect_unless_stored("AND")
            node = self.comparing(exp.Between(this=left, low=low, high=self.scalar(_PATTERN + 1), symmetric=is_symmetric or None))
        elif word == "SIMILAR":
            self.expect("TO")
            node = self._with_escape(exp.SimilarTo(this=left, expression=self._right_side(_PATTERN)))
        else:
            symbol = "!" * is_negated + _SYNONYMS[word]
            return self._with_escape(self._spelled(self._infix(left, symbol, self._right_side(_PATTERN)), _spelling(symbol)))
        return exp.Not(this=node) if is_negated else node

    def _with_escape(self, match: exp.Expr) -> exp.Expr:
        return exp.Escape(this=match, expression=self.scalar(_PATTERN + 1)) if self.take("ESCAPE") else match

    def _in(self, left: exp.Expr) -> exp.In:
        inner = self._array() if self.peek() == "[" else self._parenthesized(may_be_empty=True)  # Lenient: brackets, and no items
        if isinstance(inner, exp.Subquery) and not isinstance(inner.this, exp.Values):
            return exp.In(this=left, query=inner)
        return exp.In(this=left, expressions=inner.expressions if inner.this is None else [inner.this])
