"""The grammar of calls: arguments, the functions with keywords among their arguments, and the clauses of aggregates and windows.

Each call is an `exp.Anonymous` with its name, except those of `_SPECIAL`.
"""

from collections.abc import Callable

from dsdb.sql.errors import WrongObjectTypeError
from dsdb.sql.parse.cursor import NO_FUNCTION, NO_NAME
from dsdb.sql.parse.dialect.nodes import CatalogCall
from dsdb.sql.parse.dialect.types import TypeGrammar
from dsdb.sql.parse.tokenizer import TokenKind
from dsdb.sql.parse.trees import HAS_COMMAS
from dsdb.sqlglot_copy import exp

NORMAL_FORMS = ("NFC", "NFD", "NFKC", "NFKD")
_FRAME_UNITS = ("ROWS", "RANGE", "GROUPS")
_FRAME_SIDES = ("PRECEDING", "FOLLOWING")
_EXCLUSIONS = {"CURRENT": ("ROW",), "GROUP": (), "TIES": (), "NO": ("OTHERS",)}
_PLAIN_LISTS = ("COALESCE", "GREATEST", "LEAST", "NULLIF", "GROUPING", "ROW")
"""Keywords that look like functions, but take only a list of expressions."""


class CallGrammar(TypeGrammar):
    """Adds calls to the parser.  The grammar is recursive, so the classes above this one provide its first methods."""

    def scalar(self) -> exp.Expr:
        """Take an expression."""
        raise NotImplementedError

    def restricted_scalar(self) -> exp.Expr:
        """Take an expression without AND, OR, NOT, IN and most other keywords, as after DEFAULT."""
        raise NotImplementedError

    def operator_symbol(self) -> str:
        """Take an operator, also in the form OPERATOR(schema.symbol), and return its symbol."""
        raise NotImplementedError

    def query(self, first: exp.Expr | None = None) -> exp.Expr:
        """Take a query.  first: the query in parentheses that it begins with, if that is taken already."""
        raise NotImplementedError

    def call(self) -> exp.Expr:
        """Take the name of a function and its arguments."""
        begin, parts = self.index, [self.identifier(NO_FUNCTION)]
        while self.take("."):
            parts.append(self.identifier(()))
        return self._call_of(parts, begin)

    def _call_of(self, parts: list[exp.Identifier], begin: int) -> exp.Expr:
        """Take the arguments of a function.  parts, begin: its name, and the index of its first token."""
        at, name = self.index - 1, parts[-1].this
        word = self.words[at] if at == begin else ""
        is_in_catalog = len(parts) == 2 and parts[0].this == "pg_catalog"
        schema = [] if is_in_catalog else parts[:-1]
        self.expect("(")
        if word in _SPECIAL or (name in _SPECIAL_IN_QUOTES and not schema):
            node = _SPECIAL[name.upper()](self)
        elif word in _PLAIN_LISTS:
            node = exp.Anonymous(this=name, expressions=[] if word == "ROW" and self.peek() == ")" else self.listed(self.scalar))
        else:
            node = (CatalogCall if is_in_catalog else exp.Anonymous)(this=name, expressions=self._arguments())
        self.expect_unless_stored(")")
        node = self.located(node, at) if isinstance(node, exp.Anonymous) else node
        return self.dotted([*schema, self.comparing(node) if word == "NULLIF" else node])

    def _arguments(self) -> list[exp.Expr]:
        if self.peek() == ")":
            return []
        if self.peek() == "*":
            return [self._star()]
        if self.is_stored and self.peek() == "SELECT":
            return [exp.Subquery(this=self.query())]
        is_distinct = self.after(1) not in (")", ",", ".") and self.take_one("ALL", "DISTINCT") == "DISTINCT"
        arguments = self.listed(self._argument)
        if is_distinct:
            arguments = [exp.Distinct(expressions=arguments)]
        if self.take("ORDER"):
            arguments[-1] = exp.Order(this=arguments[-1], expressions=self._sort_keys())
        return arguments

    def _argument(self) -> exp.Expr:
        is_variadic, name = self.take("VARIADIC"), None
        if self.after(1) in ("=>", ":="):
            name = exp.Var(this=self.word())
            self.index += 1
        value = self._with_null_treatment(self.scalar())
        if is_variadic:
            if self.peek() == ",":
                raise self.error()
            value = exp.Variadic(this=value)
        return value if name is None else exp.Kwarg(this=name, expression=value)

    def _star(self) -> exp.Star:
        self.expect("*")
        return self.located(exp.Star(), self.index - 1)

    def _with_null_treatment(self, node: exp.Expr) -> exp.Expr:
        """Lenient: take RESPECT NULLS or IGNORE NULLS."""
        if self.words[self.index + 1] != "NULLS" or not (word := self.take_one("RESPECT", "IGNORE")):
            return node
        self.index += 1
        return exp.RespectNulls(this=node) if word == "RESPECT" else exp.IgnoreNulls(this=node)

    # ---- Functions with their own syntax.  Each takes what stands between the parentheses. ----

    def _cast(self) -> exp.Expr:
        value = self.scalar()
        self.expect("AS")
        return self._cast_of(value)

    def _cast_of(self, value: exp.Expr) -> exp.Expr:
        type_ = self.type_name()
        # PostgreSQL prints a NULL that has got no type as NULL::unknown.
        return value if type(value) is exp.Null and type_.this is exp.DType.UNKNOWN else exp.Cast(this=value, to=type_)

    def _extract(self) -> exp.Expr:
        at, kind = self.index, self.kind()
        text = self.string() if kind is TokenKind.STRING else self.word(NO_NAME)
        field = exp.Var(this=text.upper()) if kind is TokenKind.WORD else self.located(exp.Literal.string(text), at)
        self.expect_one("FROM", ",")  # Lenient: the comma
        return exp.Extract(this=field, expression=self.scalar())

    def _position(self) -> exp.Expr:
        part = self._with_collation(self.restricted_scalar())
        self.expect_one("IN", ",")  # Lenient: the comma
        return exp.StrPosition(this=self.scalar(), substr=part)

    def _substring(self) -> exp.Expr:
        text = self.scalar()
        if self.take("FOR"):
            length = self.scalar()
            return exp.Substring(this=text, start=self._scalar_after("FROM") or exp.Literal.number(1), length=length)
        word = self.take_one("FROM", ",", "SIMILAR")
        start = self.scalar() if word else None
        if word == "SIMILAR":
            self.expect("ESCAPE")
            return exp.Substring(this=text, start=start, length=self.scalar())
        has_length = self.take("FOR" if word == "FROM" else ",") or (self.is_stored and self.take_one("FOR", ","))
        node = exp.Substring(this=text, start=start, length=self.scalar() if has_length else None)
        return HAS_COMMAS.put(node) if word == "," else node

    def _trim(self) -> exp.Expr:
        side = self.take_one("BOTH", "LEADING", "TRAILING") or None
        has_from, first = self.take("FROM"), self.scalar()
        if not has_from and self.take("FROM"):
            return exp.Trim(this=self.scalar(), position=side, expression=first)
        return exp.Trim(this=first, position=side, expression=self._scalar_after(","))

    def _overlay(self) -> exp.Expr:
        text, has_words, new = self.scalar(), self.expect_one("PLACING", ",") != ",", self.scalar()
        self.expect("FROM" if has_words else ",")
        return exp.Overlay(this=text, expression=new, from_=self.scalar(), for_=self._scalar_after("FOR" if has_words else ","))

    def _normalize(self) -> exp.Expr:
        arguments = [self.scalar()]
        if self.take(","):
            # Lenient: the form as a text
            arguments.append(exp.Literal.string(form) if (form := self.take_one(*NORMAL_FORMS)) else self.scalar())
        return exp.Anonymous(this="normalize", expressions=arguments)

    def _scalar_after(self, word: str) -> exp.Expr | None:
        return self.scalar() if self.take(word) else None

    def _with_collation(self, value: exp.Expr) -> exp.Expr:
        return exp.Collate(this=value, expression=self.collation_name()) if self.take("COLLATE") else value

    # ---- Aggregates and windows ----

    def _with_call_clauses(self, node: exp.Expr) -> exp.Expr:
        if self.take("WITHIN", "GROUP"):
            self.expect("(", "ORDER")
            node = exp.WithinGroup(this=node, expression=exp.Order(expressions=self._sort_keys()))
            self.expect(")")
        if self.take("FILTER", "("):
            self.take("WHERE")  # Lenient: without the word
            node = exp.Filter(this=node, expression=exp.Where(this=self.scalar()))
            self.expect(")")
        node = self._with_null_treatment(node)
        if not self.take("OVER"):
            return node
        if self.is_stored and self.peek() in (",", "FROM", "AS"):
            return exp.Window(this=node, partition_by=[], over="OVER")
        return self._window(node, "OVER") if self.peek() == "(" else exp.Window(this=node, alias=self.identifier(), over="OVER")

    def _window(self, owner: exp.Expr, over: str | None) -> exp.Window:
        """Take the definition of a window.  owner: its call or its name."""
        self.expect("(")
        base = self.identifier() if self.is_name() and self.peek() not in ("PARTITION", *_FRAME_UNITS) else None
        partition = []
        if self.take("PARTITION"):
            self.expect("BY")
            partition = [] if self.is_after_stored_list() else self.listed(self.scalar)
        order = exp.Order(expressions=self._sort_keys()) if self.take("ORDER") else None
        frame = self._frame(unit) if (unit := self.take_one(*_FRAME_UNITS)) else None
        self.expect(")")
        return exp.Window(this=owner, partition_by=partition, order=order, spec=frame, alias=base, over=over)

    def _frame(self, unit: str) -> exp.WindowSpec:
        has_end, frame = self.take("BETWEEN"), exp.WindowSpec(kind=unit)
        self._frame_bound(frame, "start")
        if has_end or (self.is_stored and self.peek() == "AND"):
            self.expect_unless_stored("AND")
            self._frame_bound(frame, "end")
        if self.take("EXCLUDE"):
            word = self.expect_one(*_EXCLUSIONS)
            self.expect(*_EXCLUSIONS[word])
            frame.set("exclude", exp.Var(this=" ".join([word, *_EXCLUSIONS[word]])))
        return frame

    def _frame_bound(self, frame: exp.WindowSpec, name: str) -> None:
        if self.take("CURRENT", "ROW"):
            frame.set(name, "CURRENT ROW")
        else:
            frame.set(name, "UNBOUNDED" if self.after(1) in _FRAME_SIDES and self.take("UNBOUNDED") else self.scalar())
            frame.set(f"{name}_side", self.expect_one(*_FRAME_SIDES))

    def _sort_keys(self) -> list[exp.Ordered]:
        self.expect("BY")
        return self.listed(self.sort_key, may_end_in_comma=True)

    def sort_key(self) -> exp.Ordered:
        """Take an element of ORDER BY."""
        value = self.scalar()
        if not self.take("USING"):
            return self._ordered(value, self.take_one("ASC", "DESC"))
        position, symbol = self.position(), self.operator_symbol()
        if symbol not in ("<", ">", "~<~", "~>~"):
            hint = 'Ordering operators must be "<", ">", "~<~" or "~>~".'
            raise WrongObjectTypeError(f"operator {symbol} is not a valid ordering operator", hint=hint, position=position)
        key = self._ordered(value, "DESC" if ">" in symbol else "ASC")
        if "~" in symbol:
            key.set("using", symbol)
        return key

    def _ordered(self, value: exp.Expr, direction: str) -> exp.Ordered:
        is_descending = direction == "DESC"
        nulls_first = self.expect_one("FIRST", "LAST") == "FIRST" if self.take("NULLS") else is_descending
        return exp.Ordered(this=value, desc=is_descending if direction else None, nulls_first=nulls_first)


_SPECIAL: dict[str, Callable[[CallGrammar], exp.Expr]] = {
    "CAST": CallGrammar._cast,
    "EXTRACT": CallGrammar._extract,
    "NORMALIZE": CallGrammar._normalize,
    "OVERLAY": CallGrammar._overlay,
    "POSITION": CallGrammar._position,
    "SUBSTRING": CallGrammar._substring,
    "TRIM": CallGrammar._trim,
}
_SPECIAL_IN_QUOTES = ("extract", "overlay", "substring")
"""These have their nodes also in quotes and after `pg_catalog.`."""
