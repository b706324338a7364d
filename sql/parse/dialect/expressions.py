"""The grammar of operators, by precedence climbing with PostgreSQL's levels:

    OR ▸ AND ▸ NOT ▸ IS ▸ = <> ▸ < > ▸ IN LIKE BETWEEN ▸ other operators ▸ + - ▸ * / % ▸ ^ ▸ AT TIME ZONE ▸ COLLATE ▸ sign ▸ ::

Lenient: all levels associate to the left, whereas PostgreSQL refuses `a < b = c`.
"""

from sqlglot import exp
from sqlglot.tokenizer_core import TokenType

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.dialect.calls import NORMAL_FORMS
from dsdb.sql.parse.dialect.json_syntax import JsonGrammar
from dsdb.sql.parse.dialect.nodes import INFIX_NODES, PREFIX_NODES, CatalogCall, PrefixOperator, QualifiedOperator
from dsdb.sql.text.keywords import word_set

_OR, _AND, _NOT, _IS, _EQUALITY, _ORDER, _PATTERN, _OTHER, _SUM, _PRODUCT, _POWER, _ZONE, _COLLATE, _SIGN = range(1, 15)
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
ENDS_OUTPUT = word_set(
    ", ) ; FROM INTO WHERE GROUP HAVING WINDOW UNION INTERSECT EXCEPT ORDER LIMIT OFFSET FETCH FOR ON RETURNING WITH"
) | {""}
"""The words that may follow an output column."""


class ExpressionGrammar(JsonGrammar):
    """Adds operators to the parser."""

    def scalar(self, level_min: int = _OR, *, is_restricted: bool = False, is_output: bool = False) -> exp.Expr:
        """Take an expression whose operators have at least a level.  is_output: a label may follow, even one such as `like`."""
        words = self.words
        word = words[self.index]
        if word == "NOT" or (word[:1] in _SIGNS and word != "?") or (word == "OPERATOR" and self._is_qualified_operator()):
            left = self._prefixed(is_restricted=is_restricted)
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
                level = _SYMBOL_LEVELS.get(word, _PATTERN if self.is_stored and word in _STORED_AS_PATTERNS else _OTHER)
                if level < level_min:
                    return left
                left = self._infix(left, self._symbol(), self._right_side(level, is_restricted=is_restricted))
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
        return self._qualified_symbol()[1]

    def _is_qualified_operator(self) -> bool:
        ahead = 4 if self.after(3) == "." else 2
        return self.after(1) == "(" and self.kind(ahead) is TokenType.OPERATOR and self.after(ahead + 1) == ")"

    def _qualified_symbol(self) -> tuple[exp.Identifier | None, str]:
        """Take an operator.  Return its schema, unless that is pg_catalog, and its symbol."""
        if not self.take("OPERATOR", "("):
            return None, self._symbol()
        schema = None
        if self.peek()[:1] not in _SIGNS:
            schema = self.identifier()
            self.expect(".")
        symbol = self._symbol()
        self.expect(")")
        return None if schema is None or schema.this == "pg_catalog" or self.is_stored else schema, symbol

    def _symbol(self) -> str:
        at, symbol = self.index, self.words[self.index]
        if symbol[:1] not in _SIGNS:
            raise self.error()
        self.index += 1
        if symbol in "?@" and symbol + self.peek() in _WITH_MARK and self.tokens[at].end + 1 == self.tokens[at + 1].start:
            symbol += self.peek()
            self.index += 1
        return symbol

    def _prefixed(self, *, is_restricted: bool) -> exp.Expr:
        word = self.peek()
        if self.take_one("NOT", "!"):  # Lenient: `!`
            return exp.Not(this=self.scalar(_NOT, is_restricted=is_restricted))
        is_sign = word in ("+", "-")
        if word in _SYMBOL_LEVELS and not is_sign:
            raise self.error()
        schema, symbol = self._qualified_symbol() if word == "OPERATOR" else (None, self.expect_one(word))
        node = self.scalar(_SIGN if is_sign else _SUM, is_restricted=is_restricted)
        if symbol != "+":
            node = PREFIX_NODES[symbol](this=node) if symbol in PREFIX_NODES else PrefixOperator(this=node, operator=symbol)
        return node if schema is None else QualifiedOperator(this=node, schema=schema)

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
        word, following = self.peek(), self.after(1)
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
        word, following = self.after(ahead), self.after(ahead + 1)
        if word in ("GROUP", "ORDER"):
            return following == "BY"
        if word in ("LIMIT", "OFFSET", "WINDOW"):
            is_constant = following in ("(", "?", "ALL", "NULL") or following[:1] in tuple("0123456789$'")
            return is_constant or (self.is_name(ahead=ahead + 1) and self.after(ahead + 2) not in (",", "FROM"))
        return word in ENDS_OUTPUT

    def _word_operation(self, left: exp.Expr, level: int, *, is_restricted: bool) -> exp.Expr:
        word = self.peek()
        if word == "OPERATOR":
            schema, symbol = self._qualified_symbol()
            node = self._infix(left, symbol, self._right_side(level, is_restricted=is_restricted))
            return node if schema is None else QualifiedOperator(this=node, schema=schema)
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
            return (exp.NullSafeEQ if is_negated else exp.NullSafeNEQ)(this=left, expression=right)
        if self.peek() == "DOCUMENT":
            raise FeatureNotSupportedError("IS DOCUMENT is not supported", position=self.position())
        node: exp.Expr
        if self.take("JSON"):
            node = self._json_test(left)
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
            node = self._in(left)
        elif word == "BETWEEN":
            is_symmetric, low = self.take_one("SYMMETRIC", "ASYMMETRIC") == "SYMMETRIC", self.scalar(_IS)
            self.expect_unless_stored("AND")
            node = exp.Between(this=left, low=low, high=self.scalar(_PATTERN + 1), symmetric=is_symmetric or None)
        elif word == "SIMILAR":
            self.expect("TO")
            node = self._with_escape(exp.SimilarTo(this=left, expression=self._right_side(_PATTERN)))
        else:
            return self._with_escape(self._infix(left, "!" * is_negated + _SYNONYMS[word], self._right_side(_PATTERN)))
        return exp.Not(this=node) if is_negated else node

    def _with_escape(self, match: exp.Expr) -> exp.Expr:
        return exp.Escape(this=match, expression=self.scalar(_PATTERN + 1)) if self.take("ESCAPE") else match

    def _in(self, left: exp.Expr) -> exp.In:
        inner = self._array() if self.peek() == "[" else self._parenthesized(may_be_empty=True)  # Lenient: brackets, and no items
        if isinstance(inner, exp.Subquery) and not isinstance(inner.this, exp.Values):
            return exp.In(this=left, query=inner)
        return exp.In(this=left, expressions=inner.expressions if inner.this is None else [inner.this])
