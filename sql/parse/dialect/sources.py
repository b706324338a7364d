"""The grammar of FROM: tables, functions, sub-queries, their aliases and joins, and AS OF SYSTEM TIME.

As in sqlglot, a list is its first item and an `exp.Join` for each further one.  A comma is a join without words and condition.
"""

from collections.abc import Container
from itertools import pairwise

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.cursor import NO_NAME
from dsdb.sql.parse.dialect.expressions import ExpressionGrammar
from dsdb.sql.parse.dialect.nodes import AliasedJoin
from dsdb.sql.parse.dialect.operands import CONTINUES_QUERY, VALUE_WORDS
from dsdb.sql.parse.tokenizer import TokenKind
from dsdb.sql.text.keywords import TOLERATED, word_set
from dsdb.sqlglot_copy import exp

BEGINS_JOIN = word_set("JOIN INNER LEFT RIGHT FULL CROSS NATURAL OUTER")
AS_OF = ("AS", "OF", "SYSTEM", "TIME")
_TOLERATED_ALIASES = TOLERATED - BEGINS_JOIN - {"LIMIT", "OFFSET", "WINDOW"}
_FOREIGN_JOINS = ("SEMI", "ANTI", "ASOF")
_TAKES = "AS OF SYSTEM TIME takes a literal, '-10s', '2026-01-31 12:00:00' or a number; or follower_read_timestamp()."


def with_joins(item: exp.Expr, joins: list[exp.Join]) -> exp.Expr:
    """Return an item of FROM that carries the joins after it."""
    if joins:
        item = _as_subquery(item)
        item.set("joins", joins)
    return item


def _as_subquery(item: exp.Expr) -> exp.Expr:
    """Give an item its parentheses back if it is VALUES."""
    return exp.Subquery(this=item, alias=item.args.pop("alias", None)) if isinstance(item, exp.Values) else item


def _is_query(item: exp.Expr) -> bool:
    """Tell whether an item of FROM is nothing but a query in parentheses."""
    while isinstance(item, exp.Subquery) and not item.args.get("alias") and not item.args.get("joins"):
        item = item.this
    return isinstance(item, exp.Select | exp.SetOperation | exp.Values) and not item.args.get("alias")


class SourceGrammar(ExpressionGrammar):
    """Adds FROM to the parser."""

    partition: str | None = None
    """The token after READ PARTITION."""
    as_of: str | None = None
    """The text after AS OF SYSTEM TIME, which applies to all tables and which the tree lacks."""
    _open_joins = 0
    """The joins at this depth of parentheses whose ON is still to come."""

    def _from_list(self) -> tuple[exp.Expr, list[exp.Join]]:
        first, joins = self._source(), self._joins()
        while self.take(",") and not self.is_after_stored_list():
            joins += [exp.Join(this=self._source()), *self._joins()]
        return first, joins

    def _joins(self) -> list[exp.Join]:
        joins: list[exp.Join] = []
        while self.peek() in BEGINS_JOIN:
            joins += self._join()
            self._take_as_of()
        return joins

    def _join(self) -> list[exp.Join]:
        """Take a join.  If it has no condition, also take the joins after it."""
        method, side = self.take_one("NATURAL"), self.take_one("LEFT", "RIGHT", "FULL")
        kind = self.take_one("OUTER") if side or (self.is_stored and self.peek() == "OUTER") else self.take_one("INNER", "CROSS")
        self.expect("JOIN")
        item, words = self._source(), {name: word for name, word in (("method", method), ("side", side), ("kind", kind)) if word}
        # Lenient: CROSS JOIN with ON, unless an outer join waits for it.
        if (method or kind == "CROSS") and (
            self._open_joins or self.peek() != "ON" or self.after(1) == "CONFLICT" or (method and not self.is_stored)
        ):
            return [exp.Join(this=item, **words)]
        self._open_joins += 1
        nested = self._joins()
        self._open_joins -= 1
        if self.take("ON"):
            return [exp.Join(this=with_joins(item, nested), **words, on=self.scalar())]
        if self.take("USING"):
            item = with_joins(item, nested)
            names = self.listed(self._using_name) if self.is_stored and self.peek() != "(" else self.wrapped_list(self._using_name)
            if not self.is_at(*AS_OF) and self.take("AS"):
                return [AliasedJoin(this=item, **words, using=names, alias=exp.TableAlias(this=self.identifier()))]
            return [exp.Join(this=item, **words, using=names)]
        if words:
            raise self.error()
        return [exp.Join(this=item), *nested]  # Lenient: JOIN without a condition

    def _using_name(self) -> exp.Identifier:
        name = self.identifier()
        return self._using_name() if self.is_stored and self.take(".") else name

    def _source(self) -> exp.Expr:
        """Take one operand of FROM with its alias."""
        is_lateral = self.take("LATERAL")
        word = self.words[self.index]
        node: exp.Expr
        if word == "(":
            node = self._parenthesized_source()
            if is_lateral:
                node = exp.Lateral(this=node)
            elif isinstance(node.this, exp.Values) and len(node.this.args) == 1:
                node = node.this
        elif word == "ROWS" and self.take("ROWS", "FROM"):
            node = exp.Table(rows_from=self.wrapped_list(self._function_with_columns), ordinality=self.take("WITH", "ORDINALITY"))
        elif word == "VALUES" and self.after(1) == "(":  # Lenient: without parentheses
            node = self.values()
        elif is_lateral or self._is_function():
            node = exp.Lateral(this=self._function()) if is_lateral else self._function_table()
            node.set("ordinality", self.take("WITH", "ORDINALITY") or None)
        else:
            node = self._with_alias(self._relation())
            if self.take("TABLESAMPLE"):
                node.set("sample", self._sample())
            return node
        self._with_alias(node, has_types=isinstance(node, exp.Table | exp.Lateral) and not isinstance(node.this, exp.Subquery))
        if self.is_stored and (self.take("WITH", "ORDINALITY") or self.take("WITH", "OFFSET")):
            node.set("ordinality", True)
        return node

    def _parenthesized_source(self) -> exp.Subquery:
        if isinstance(parsed := self._from_inside(self._parenthesized_source), exp.Subquery):
            return parsed
        self.expect("(")
        open_joins, self._open_joins = self._open_joins, 0
        if self.is_query() or self.peek() in ("FROM", "TABLE"):
            inner = self.query()
        else:
            inner = _as_subquery(self._source())
            # Lenient: one table in parentheses
            inner = self.query(inner) if self.peek() in CONTINUES_QUERY and _is_query(inner) else with_joins(inner, self._joins())
        self._open_joins = open_joins
        self.expect(")")
        return exp.Subquery(this=inner)

    def values(self) -> exp.Values:
        """Take VALUES and its rows."""
        self.expect("VALUES")
        rows = self.listed(self._row, may_end_in_comma=True)
        # Released versions took `t.*` for one value.  Newer stored texts list its columns.
        for cell in [cell for row in rows for cell in row.expressions] if self.is_stored else ():
            if isinstance(cell, exp.Column | exp.Dot) and cell.is_star:
                cell.replace(exp.Anonymous(this="coalesce")).set("expressions", [cell])
        return exp.Values(expressions=rows)

    def _row(self) -> exp.Tuple:
        return exp.Tuple(expressions=self.wrapped_list(self._cell))

    def _cell(self) -> exp.Expr:
        if self.words[self.index] == "DEFAULT":
            self.index += 1
            return exp.Var(this="DEFAULT")
        return self.scalar()

    # ---- Tables and functions ----

    def _relation(self) -> exp.Table:
        """Take a table, which may also be a parameter with rows, or a file's name in a string."""
        if self._is_parameter():
            return exp.Table(this=self._parameter())
        if self.kind() is TokenKind.STRING:
            return exp.Table(this=self._name_or_string())
        if self.take("ONLY"):
            table = self.wrapped(self.table_name) if self.peek() == "(" else self.table_name()
            table.set("only", True)
        else:
            table = self.table_name()
            self.take("*")
        return table

    def _sample(self) -> exp.TableSample:
        method = exp.Var(this=self.word(NO_NAME).upper())
        self.expect("(")
        percent = self.scalar()
        self.take("PERCENT")  # Lenient
        self.expect(")")
        return exp.TableSample(method=method, percent=percent, seed=self.wrapped(self.scalar) if self.take("REPEATABLE") else None)

    def _is_function(self) -> bool:
        word, end = self.words[self.index], self.index + 1
        while self.words[end] == ".":
            end += 2
        return word in VALUE_WORDS or (self.words[end] == "(" and word != "ONLY") or self.is_at("COLLATION", "FOR", "(")

    def _function(self) -> exp.Expr:
        return self.primary() if self.peek() in VALUE_WORDS or self.after(1) == "FOR" else self.call()

    def _function_table(self) -> exp.Table:
        node = self._function()
        if not isinstance(node, exp.Dot):
            return exp.Table(this=node)
        schema = node.this
        if isinstance(schema, exp.Dot):
            return exp.Table(this=node.expression, db=schema.expression, catalog=schema.this)
        return exp.Table(this=node.expression, db=schema)

    def _function_with_columns(self) -> exp.Table:
        node = self._function_table()
        if self.take("AS"):
            node.set("alias", exp.TableAlias(columns=self._function_columns()))
        return node

    # ---- Aliases ----

    def _with_alias(self, node: exp.Expr, *, has_types: bool = False) -> exp.Expr:
        """Take the alias of an item, if it has one.  has_types: its columns may have types."""
        self._take_as_of()
        has_columns_only = (
            has_types and self.is_at("AS", "(") and (self.is_stored or self.after(3) not in (",", ")")) and self.take("AS")
        ) or (self.is_stored and self.peek() == "(")
        name = None if has_columns_only else self._alias_name()
        if name is not None or has_columns_only:
            node.set(
                "alias",
                exp.TableAlias(
                    this=name,
                    columns=(self._function_columns() if has_types else self.wrapped_list(self._column_name))
                    if self.peek() == "("
                    else None,
                ),
            )
            self._take_as_of()
        return node

    def _alias_name(self) -> exp.Identifier | None:
        if self.take("AS"):
            return self._name_or_string(() if self.is_stored else NO_NAME)
        word, following = self.words[self.index : self.index + 2]
        if word in _FOREIGN_JOINS and following in BEGINS_JOIN and not self._is_qualifier(word):
            # As an alias, the word would silently make this an inner join.
            raise FeatureNotSupportedError(
                f"{word} JOIN is not supported", hint="Write AS before an alias of this name.", position=self.position()
            )
        if word in _TOLERATED_ALIASES:  # Lenient
            is_alias = following != "BY" and (self.is_stored or word == "USER" or self._is_qualifier(word))
        else:
            is_alias = self.is_name() and (word, following) != ("LOCK", "IN")
        return self.identifier() if is_alias else None

    def _is_qualifier(self, word: str) -> bool:
        return not {(word, "."), (f'"{word.lower()}"', ".")}.isdisjoint(pairwise(self.words))

    def _name_or_string(self, excluded: Container[str] = ()) -> exp.Identifier:
        """Take a name.  Lenient: it may be in single quotes."""
        if self.kind() is TokenKind.STRING:
            return self.located(exp.Identifier(this=self.string(), quoted=True), self.index - 1)
        return self.identifier(excluded)

    def _column_name(self) -> exp.Expr:
        """Lenient: any word is a name in a list of columns."""
        if self.is_stored and self.kind() in (TokenKind.NUMBER, TokenKind.STRING):
            # A row of VALUES without the comma before it was read as the names of the columns.
            self.index += 1
            return exp.to_identifier(self.tokens[self.index - 1].text, quoted=True)
        return self.identifier(())

    def _function_columns(self) -> list[exp.Expr]:
        """Take columns in parentheses.  All have a type or none has, so that a forgotten comma does not turn a name into a type."""
        if self.is_stored:
            return self.wrapped_list(self._column_definition)
        if self.after(2) in (",", ")"):
            return self.wrapped_list(self._column_name)
        return self.wrapped_list(lambda: exp.ColumnDef(this=self._column_name(), kind=self.type_name()))

    def _column_definition(self) -> exp.Expr:
        name = self._column_name()
        return name if self.peek() in (",", ")") else exp.ColumnDef(this=name, kind=self.type_name())

    # ---- Reads of the past ----

    def _take_as_of(self) -> None:
        if self.words[self.index] == "AS" and self.is_at(*AS_OF):
            position = self.position()
            self.expect(*AS_OF)
            time = self.system_time()
            if self.as_of not in (None, time):
                raise FeatureNotSupportedError("AS OF SYSTEM TIME must be the same for all tables of a statement", position=position)
            self.as_of = time

    def system_time(self) -> str:
        """Take the time after AS OF SYSTEM TIME, and return its text."""
        if self.take("FOLLOWER_READ_TIMESTAMP", "(", ")"):
            return "follower_read_timestamp()"
        if self.kind() not in (TokenKind.STRING, TokenKind.NUMBER):
            raise self.error(_TAKES)
        self.index += 1
        return self.tokens[self.index - 1].text
