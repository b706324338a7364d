"""The grammar of operands: constants, parameters, columns, parentheses, arrays and CASE, with their subscripts, fields and casts.

Invariants:
- Parentheses that only group leave no node, so they cannot change what the binder makes of an expression.
"""

from collections.abc import Callable

from dsdb.sql.errors import ProgramLimitError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_FUNCTION, NO_NAME, NO_OPTIONAL_NAME
from dsdb.sql.parse.dialect.calls import CallGrammar
from dsdb.sql.parse.dialect.nodes import HAS_PARENTHESES, IS_NATIONAL
from dsdb.sql.parse.tokenizer import TokenKind
from dsdb.sql.resources.limits import PARAMETERS_MAX
from dsdb.sql.text.keywords import word_set
from dsdb.sqlglot_copy import exp

VALUE_WORDS: dict[str, type[exp.Expr]] = {
    "CURRENT_DATE": exp.CurrentDate,
    "CURRENT_TIME": exp.CurrentTime,
    "CURRENT_TIMESTAMP": exp.CurrentTimestamp,
    "LOCALTIME": exp.Localtime,
    "LOCALTIMESTAMP": exp.Localtimestamp,
    "CURRENT_USER": exp.CurrentUser,
    "SESSION_USER": exp.SessionUser,
    "CURRENT_SCHEMA": exp.CurrentSchema,
    "CURRENT_CATALOG": exp.CurrentCatalog,
}
"""USER, CURRENT_ROLE and DEFAULT are columns to the parser, because released versions let columns have these names."""
CONTINUES_QUERY = word_set("UNION INTERSECT EXCEPT ORDER LIMIT OFFSET FETCH FOR")
"""The words after a query in parentheses that make it the beginning of a larger one."""
_NO_CALL = (NO_FUNCTION | word_set("ALL SOME IN DEFAULT END LIMIT ASC DESC VALUES BETWEEN")) - VALUE_WORDS.keys()
_KEYWORDS = NO_OPTIONAL_NAME | {"EXISTS"}
_COLUMN_PARTS = ("this", "table", "db", "catalog")
_NAMES = (TokenKind.WORD, TokenKind.QUOTED_NAME)
_NUMBER, _STRING = TokenKind.NUMBER, TokenKind.STRING


class OperandGrammar(CallGrammar):
    """Adds operands to the parser."""

    parameters = 0
    """The highest number of a parameter so far."""
    _marks: dict[int, int] | None = None
    """The number of each parameter that is written `?`, by the index of its token."""
    _inner: tuple[int, int, exp.Expr] | None = None
    """Parentheses that were parsed before those around them: the indexes of their first token and after their last, and their node."""

    def primary(self) -> exp.Expr:
        """Take an operand without subscripts and casts."""
        at, word = self.index, self.words[self.index]
        if not word:
            raise self.error()
        token = self.tokens[at]
        kind = token.kind
        if kind in _NAMES:
            return (self._keyword_operand(word) if word in _KEYWORDS else None) or self._named()
        if kind is _NUMBER or kind is _STRING:
            self.index += 1
            literal = self.located(exp.Literal(this=f"0{token.text}" if word[0] == "." else token.text, is_string=kind is _STRING), at)
            return IS_NATIONAL.put(literal) if self.sql[token.start : token.start + 2] in ("N'", "n'") else literal
        if word == "(":
            node = self._parenthesized()
            # (a).b is no column of a table, and (a[1:2])[1] has only one dimension.
            is_needed = type(node) is not exp.Paren or self.peek() in (".", "[")
            return node if is_needed else HAS_PARENTHESES.put(node.this.pop())
        if self._is_parameter():
            return self._parameter()
        if kind in (TokenKind.BIT_STRING, TokenKind.HEX_STRING):
            self.index += 1
            return self.located((exp.BitString if kind is TokenKind.BIT_STRING else exp.HexString)(this=token.text), at)
        if self.take("{", "FN"):  # Lenient
            called = self.call()
            self.expect("}")
            return called
        return self._array()  # Lenient: without the word ARRAY

    def _keyword_operand(self, word: str) -> exp.Expr | None:
        """Take an operand that begins with a keyword; None if the word must be a name."""
        at, following = self.index, self.words[self.index + 1]
        self.index += 1
        if word in ("NULL", "TRUE", "FALSE"):
            return exp.Null() if word == "NULL" else exp.Boolean(this=word == "TRUE")
        if word == "CASE" and following != ".":
            return self._case()
        if word in VALUE_WORDS and following != "(":
            return VALUE_WORDS[word]()
        match word, following:
            case "EXISTS", "(":
                return exp.Exists(this=self.wrapped(self.query))
            case "ARRAY", "[":
                return self._array()
            case "ARRAY", "(":
                inner = self._parenthesized(may_be_empty=True)  # Lenient: a list
                return self.located(exp.Array(expressions=inner.expressions if isinstance(inner, exp.Tuple) else [inner.this]), at)
            case "ARRAY", "<" if self.after(2) == ">":  # Lenient
                self.index = at
                return exp.Cast(to=self.type_name(), this=self._array())
            case "COLLATION", "FOR" if self.after(1) == "(":
                self.expect("FOR")
                return self.located(exp.Anonymous(this="pg_collation_for", expressions=[self.wrapped(self.scalar)]), at)
        self.index = at
        if following == "BY" or following[:1].isdigit():
            raise self.error()  # the word begins the next clause
        return None

    def _named(self) -> exp.Expr:
        """Take a column, a call or a typed literal."""
        begin, words = self.index, self.words
        if words[begin + 1][:1] == "'":
            return self._typed_literal()
        parts = [self.identifier(_NO_CALL if words[begin + 1] == "(" else NO_NAME)]
        while words[self.index] == ".":
            self.index += 1
            if words[self.index] == "*":
                return self._column([*parts, self._star()])
            parts.append(self.identifier(()))
        node = self._with_call_clauses(self._call_of(parts, begin)) if words[self.index] == "(" else self._column([*parts])
        if self._was_type(begin):
            self.index = begin
            return self._typed_literal()
        if self.is_stored and words[begin] == "LIKE" and len(node.expressions) == 2:
            # Released versions took the pattern first.  Newer stored texts have this name in quotes.
            return exp.Like(this=node.expressions[1], expression=node.expressions[0])
        return node

    def _column(self, parts: list[exp.Expr]) -> exp.Expr:
        if len(parts) <= 2:
            return exp.Column(this=parts[0]) if len(parts) == 1 else exp.Column(this=parts[1], table=parts[0])
        return self.dotted([exp.Column(**dict(zip(_COLUMN_PARTS, reversed(parts[:4])))), *parts[4:]])

    def _is_parameter(self) -> bool:
        word = self.words[self.index]
        return word == "?" or (word[:1] == "$" and word != "$")

    def _parameter(self) -> exp.Parameter:
        """Take `$n`, or `?`, which gets the next number."""
        at, position, digits = self.index, self.tokens[self.index].start + 1, self.words[self.index][1:]
        if self.parameters and bool(digits) == bool(self._marks):
            raise SqlSyntaxError("parameters are written either ? or $1, not both in one statement", position=position)
        if not digits:
            self._marks = self._marks or {}
            number = self._marks.setdefault(at, len(self._marks) + 1)
        elif len(digits) > 9 or (number := int(digits)) > PARAMETERS_MAX:
            raise ProgramLimitError(f"there is no parameter ${digits[:20]}: a statement has at most {PARAMETERS_MAX}", position=position)
        elif not number:
            raise SqlSyntaxError(f"there is no parameter ${digits}", position=position)
        self.index += 1
        self.parameters = max(self.parameters, number)
        return exp.Parameter(this=self.located(exp.Literal(this=str(number), is_string=False), at))

    def is_query(self, ahead: int = 0) -> bool:
        """Tell whether the first word of a query comes next, or after some tokens."""
        word = self.after(ahead)
        if word == "VALUES":
            return self.after(ahead + 1) == "("
        if word in ("TABLE", "FROM"):
            return self.is_name(NO_NAME - {"ONLY"} | {"IS", "IN"}, ahead + 1) or self.after(ahead + 1) == "("
        return word in ("SELECT", "WITH")

    def _from_inside(self, production: Callable[[], exp.Expr]) -> exp.Expr | None:
        """Parse parentheses that open in a row from the inside out, so that `((a OR b) OR c)` needs no recursion.

        A production of parentheses calls this first.  It gets its node if that is parsed already, and else None.
        """
        begin = end = self.index
        if self._inner is not None and self._inner[0] == begin:
            (_, self.index, node), self._inner = self._inner, None
            return node
        if self._inner is None or self._inner[0] != begin + 1:
            while self.words[end] == "(":
                end += 1
            for at in range(end - 1, begin, -1):
                self.index = at
                node = production()
                self._inner, self.index = (at, self.index, node), begin
        return None

    def _parenthesized(self, *, may_be_empty: bool = False) -> exp.Expr:
        """Take parentheses with a query (a Subquery), one expression (a Paren) or a list (a Tuple)."""
        if (node := self._from_inside(self._parenthesized)) is not None:
            return node
        self.expect("(")
        if self.is_query():
            node = exp.Subquery(this=self.query())
        elif self.peek() == ")" and (may_be_empty or self.is_stored):
            node = exp.Tuple(expressions=[])
        else:
            first = self.scalar()
            if self.take(","):
                node = exp.Tuple(expressions=[first, *self.listed(self.scalar)])
            elif type(first) is exp.Subquery:
                # In the stored texts of released versions, a second pair leaves an output without a name.
                is_redundant = self.peek() == ")" and (not self.is_stored or self.after(1) == ".")
                node = first if is_redundant else exp.Subquery(this=self.query(first))
            else:
                node = exp.Paren(this=first)
        self.expect(")")
        return node

    def _array(self) -> exp.Array:
        self.expect("[")
        items = [] if self.peek() == "]" else self.listed(self.scalar)
        self.expect("]")
        node = exp.Array(expressions=items)
        if len(items) == 1 and isinstance(items[0], exp.Subquery):
            node.set("value_constructor", True)  # it is not ARRAY(query)
        return node

    def _case(self) -> exp.Case:
        operand, branches = None if self.peek() == "WHEN" else self.scalar(), list[exp.Expr]()
        while not branches or self.peek() == "WHEN":
            self.expect("WHEN")
            condition = self.scalar()
            self.expect_unless_stored("THEN")
            branches.append(exp.If(this=condition, true=self.scalar()))
        default = self._scalar_after("ELSE")
        self.expect("END")
        node = exp.Case(this=operand, ifs=branches, default=default)
        return node if operand is None else self.comparing(node)

    def _with_steps(self, node: exp.Expr) -> exp.Expr:
        """Take subscripts and fields.  Lenient: PostgreSQL wants parentheses around a call or an array before them."""
        while (word := self.words[self.index]) in ("[", "."):
            if isinstance(node, exp.Literal | exp.Null | exp.Boolean) or (isinstance(node, exp.Column | exp.Dot) and node.is_star):
                raise self.error()
            self.index += 1
            if word == "[":
                node = exp.Bracket(this=node, expressions=[self._subscript()], offset=1)
                self.expect("]")
            else:
                row = exp.Paren(this=node) if isinstance(node, exp.Parameter) else node
                node = exp.Dot(this=row, expression=self._star() if self.peek() == "*" else self.identifier(()))
        return node

    def _subscript(self) -> exp.Expr:
        lower = None if self.peek() == ":" else self.scalar()
        if self.take(":") or lower is None:
            return exp.Slice(this=lower, expression=None if self.peek() == "]" else self.scalar())
        return lower
