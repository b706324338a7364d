"""The grammar of queries: WITH, SELECT, set operations, and the clauses that order, limit and lock their rows."""

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.cursor import NO_NAME
from dsdb.sql.parse.dialect.nodes import BREADTH, CYCLE, DEPTH, SearchedCTE
from dsdb.sql.parse.dialect.sources import AS_OF, BEGINS_JOIN, SourceGrammar
from dsdb.sql.parse.tokenizer import TokenKind
from dsdb.sql.text.keywords import FUNCTION_NAMES, LABELS_AFTER_AS, RESERVED, TOLERATED, word_set
from dsdb.sqlglot_copy import exp

_NO_BARE_LABEL = LABELS_AFTER_AS & (RESERVED | FUNCTION_NAMES)
"""Lenient: PostgreSQL also wants AS before `year`, `day` and some other words that are not reserved."""
_SET_OPERATIONS: dict[str, type[exp.SetOperation]] = {"UNION": exp.Union, "INTERSECT": exp.Intersect, "EXCEPT": exp.Except}
_BEGINS_CLAUSE = word_set("AS WHERE GROUP HAVING WINDOW")
_BEGINS_ENDING = word_set("AS ORDER LIMIT FETCH OFFSET FOR LOCK")
"""The first words of the optional clauses of a SELECT, and of those of any query.  AS begins AS OF SYSTEM TIME."""
_ENDINGS = ("order", "limit", "offset", "locks")


def _all_of(source: exp.Expr) -> exp.Select:
    return exp.Select(expressions=[exp.Star()], from_=exp.From(this=source))


def _as_select(query: exp.Expr) -> exp.Expr:
    """Turn VALUES into a SELECT of its rows, for WITH and for set operations."""
    if isinstance(query, exp.Subquery):
        query.set("this", _as_select(query.this))
    elif isinstance(query, exp.Values):
        query.set("alias", query.args.get("alias") or exp.TableAlias(this=exp.to_identifier("_values")))
        return _all_of(query)
    return query


def _with_own_endings(query: exp.Expr) -> exp.Expr:
    """Turn `(SELECT …) ORDER BY …` into `SELECT … ORDER BY …`.  The binder sees to a WITH, and to a clause that is there twice."""
    inner = query
    while type(inner) is exp.Subquery and (inner is query or not any(map(inner.args.get, ("with_", *_ENDINGS)))):
        inner = inner.this
    names = [] if inner is query else list(filter(query.args.get, _ENDINGS))
    if not names or any(map(inner.args.get, ("with_", *names))):
        return query
    for name in names:
        inner.set(name, query.args[name])
    return inner.pop()


class QueryGrammar(SourceGrammar):
    """Adds queries to the parser."""

    def row_statement(self) -> exp.Expr:
        """Take a query, INSERT, UPDATE, DELETE or MERGE."""
        raise NotImplementedError

    def query(self, first: exp.Expr | None = None) -> exp.Expr:
        """Take a query.  first: the query in parentheses that it begins with, if that is taken already."""
        if first is None and self.peek() == "WITH":
            return self._under(self._with(), self.query(self._simple_query()))
        node = last = first or self._simple_query()
        while word := self.take_one(*_SET_OPERATIONS):
            is_distinct = self.take_one("ALL", "DISTINCT") != "ALL"
            right = last = self._simple_query()
            while word != "INTERSECT" and self.take("INTERSECT"):
                is_inner_distinct, last = self.take_one("ALL", "DISTINCT") != "ALL", self._simple_query()
                right = exp.Intersect(this=_as_select(right), distinct=is_inner_distinct, expression=_as_select(last))
            right = _as_select(right) if right is last else exp.Subquery(this=right)
            node = _SET_OPERATIONS[word](this=_as_select(node), distinct=is_distinct, expression=right)
        if self.is_stored and node is not last:
            for name in _ENDINGS:
                node.set(name, last.args.pop(name, None))
        self._take_endings(node)
        if node is not last and node.args.get("locks"):
            raise FeatureNotSupportedError("FOR UPDATE is not allowed with UNION/INTERSECT/EXCEPT")
        return node if self.is_stored else _with_own_endings(node)

    def _simple_query(self) -> exp.Expr:
        word = self.peek()
        if word == "(":
            return self._from_inside(self._simple_query) or exp.Subquery(this=self.wrapped(self.query))
        if word == "VALUES":
            rows = self.values()
            return self._with_alias(rows) if self.peek() == "AS" or self.is_stored else rows  # Lenient: the alias
        if self.take("TABLE"):
            return _all_of(self._relation())
        if word == "WITH" and self.is_stored:
            return self._under(self._with(), self._simple_query())
        select = exp.Select(expressions=[exp.Star()]) if word == "FROM" else self._select_list()  # Lenient: FROM without SELECT
        if self.take("FROM"):
            first, joins = self._from_list()
            select.set("from_", exp.From(this=first))
            select.set("joins", joins or None)
        self._take_clauses(select)
        if self.is_stored:
            self._take_unordered_clauses(select)
        return select

    # ---- WITH ----

    def _with(self) -> exp.With:
        self.expect("WITH")
        is_recursive = self.after(1) not in ("AS", "(") and self.take("RECURSIVE")
        queries = [self._named_query()]
        while self.take(",") | (self.is_stored and self.take("WITH")):
            is_recursive |= self.is_stored and self.after(1) not in ("AS", "(") and self.take("RECURSIVE")
            queries.append(self._named_query())
        return exp.With(expressions=queries, recursive=is_recursive or None)

    def _under(self, with_: exp.With, statement: exp.Expr) -> exp.Expr:
        statement.set("with_", with_)
        return statement

    def _named_query(self) -> exp.CTE:
        name = self.identifier()
        alias = exp.TableAlias(
            this=name, columns=self.wrapped_list(self._column_name) if self.peek() == "(" and not self.is_query(1) else None
        )
        self.expect_unless_stored("AS")
        is_materialized = False if self.take("NOT", "MATERIALIZED") else self.take("MATERIALIZED") or None
        body = self.wrapped(self.row_statement)
        parts = {"this": _as_select(body) if isinstance(body, exp.Values) else body, "alias": alias, "materialized": is_materialized}
        search, cycle = self._search() if self.take("SEARCH") else None, self._cycle() if self.take(CYCLE) else None
        return SearchedCTE(**parts, search=search, cycle=cycle) if search or cycle else exp.CTE(**parts)

    def _search(self) -> exp.Expr:
        kind = self.expect_one(DEPTH, BREADTH)
        self.expect("FIRST", "BY")
        columns = exp.Tuple(expressions=self.listed(self.identifier))
        self.expect("SET")
        return exp.RecursiveWithSearch(kind=kind, this=columns, expression=self.identifier())

    def _cycle(self) -> exp.Expr:
        columns = exp.Tuple(expressions=self.listed(self.identifier))
        self.expect("SET")
        node = exp.RecursiveWithSearch(kind=CYCLE, this=columns, expression=self.identifier(), to=exp.true(), default=exp.false())
        if self.take("TO"):
            node.set("to", self.restricted_scalar())
            self.expect("DEFAULT")
            node.set("default", self.restricted_scalar())
        self.expect("USING")
        node.set("using", self.identifier())
        return node

    # ---- SELECT ----

    def _select_list(self) -> exp.Select:
        self.expect("SELECT")
        select = exp.Select()
        is_distinct = self.after(1) != "." and self.take_one("ALL", "DISTINCT") == "DISTINCT"
        if is_distinct:
            select.set("distinct", exp.Distinct(on=exp.Tuple(expressions=self.wrapped_list(self.scalar)) if self.take("ON") else None))
        is_empty = not is_distinct and self._ends_output()
        select.set("expressions", [] if is_empty else self.listed(self._output))
        if self.take("INTO"):
            select.set("into", self._into())
        self._take_as_of()
        return select

    def _output(self) -> exp.Expr:
        if self.words[self.index] == "*":
            return self._star()
        value = self.scalar(is_output=True)
        word = self.words[self.index]
        if word == ",":
            return value
        if word == "AS" and not self.is_at(*AS_OF):
            self.index += 1
            if self.is_stored and self.peek() in ("", ",", ")"):
                return value
            if self.is_stored and self.kind() is TokenKind.NUMBER:
                return exp.Alias(this=value, alias=exp.to_identifier(self.expect_one(self.peek()), quoted=True))
        elif not self.is_name(_NO_BARE_LABEL) and not (word in TOLERATED and self.after(1) in (",", "FROM")):
            return value
        return exp.Alias(this=value, alias=self._name_or_string())

    def _into(self) -> exp.Into:
        if self.after(1) in ("TEMP", "TEMPORARY"):
            self.take_one("LOCAL", "GLOBAL")
        how = self.take_one("TEMP", "TEMPORARY", "UNLOGGED") if self.is_name(NO_NAME, 1) else ""
        self.take("TABLE")
        return exp.Into(this=self.table_name(), temporary=how.startswith("TEMP"), unlogged=how == "UNLOGGED")

    def _take_clauses(self, select: exp.Select) -> None:
        if self.words[self.index] not in _BEGINS_CLAUSE:
            return
        self._take_as_of()
        if self.take("WHERE"):
            select.set("where", exp.Where(this=self.scalar()))
            self._take_as_of()
        if self.take("GROUP"):
            self.expect("BY")
            quantifier = self.take_one("ALL", "DISTINCT")
            # Lenient: no keys after ALL.
            keys = [] if quantifier == "ALL" and self._ends_output() else self.listed(self._grouping_element, may_end_in_comma=True)
            select.set("group", exp.Group(expressions=keys, all=quantifier == "ALL" if quantifier else None))
            self._take_as_of()
        if self.take("HAVING"):
            select.set("having", exp.Having(this=self.scalar()))
        if self.take("WINDOW"):
            select.set("windows", self.listed(self._named_window))
        self._take_as_of()

    def _take_unordered_clauses(self, select: exp.Select) -> None:
        """Take the clauses of a stored SELECT, which released versions read in any order."""
        begin = -1
        while begin != self.index:
            begin = self.index
            self._take_endings(select)
            self._take_clauses(select)
            if self.peek() in BEGINS_JOIN:
                select.set("joins", [*(select.args.get("joins") or ()), *self._joins()])

    def _grouping_element(self) -> exp.Expr:
        if self.take("(", ")"):
            return exp.Tuple(expressions=[])
        if self.take("GROUPING", "SETS"):
            return exp.GroupingSets(expressions=self.wrapped_list(self._grouping_element))
        if self.after(1) == "(" and (word := self.take_one("ROLLUP", "CUBE")):
            return (exp.Rollup if word == "ROLLUP" else exp.Cube)(expressions=self.wrapped_list(self.scalar))
        return self.scalar()

    def _named_window(self) -> exp.Window:
        name = self.identifier()
        self.expect_unless_stored("AS")
        return self._window(name, None)

    # ---- ORDER BY, LIMIT and locks ----

    def _take_endings(self, node: exp.Expr) -> None:
        if self.words[self.index] not in _BEGINS_ENDING:
            return
        self._take_as_of()
        if self.take("ORDER"):
            node.set("order", exp.Order(expressions=self._sort_keys()))
        has_locks = self._take_locks(node)
        while (word := self.peek()) in ("LIMIT", "FETCH", "OFFSET") and not node.args.get("offset" if word == "OFFSET" else "limit"):
            self.index += 1
            if word == "OFFSET":
                node.set("offset", exp.Offset(expression=self.scalar()))
                self.take_one("ROW", "ROWS")
            else:
                node.set("limit", self._limit(node) if word == "LIMIT" else self._fetch())
        if not has_locks:
            self._take_locks(node)
        self._take_as_of()

    def _limit(self, node: exp.Expr) -> exp.Limit:
        if self.take("ALL"):
            return exp.Limit(expression=exp.Var(this="ALL"))
        count = self.scalar()
        if not node.args.get("offset") and self.take(","):  # Lenient
            node.set("offset", exp.Offset(expression=count))
            count = self.scalar()
        return exp.Limit(expression=count)

    def _fetch(self) -> exp.Fetch:
        """Lenient: with a count, each of the words around it is optional."""
        direction = self.take_one("FIRST", "NEXT")
        count = None if direction and self.peek() in ("ROW", "ROWS") else self.restricted_scalar()
        self.take_one("ROW", "ROWS")
        options = exp.LimitOptions(rows=True, with_ties=not self.take("ONLY") and self.take("WITH", "TIES"))
        return exp.Fetch(direction=direction or "FIRST", count=count, limit_options=options)

    def _take_locks(self, node: exp.Expr) -> bool:
        """Take the locking clauses, and return whether there are any."""
        if self.words[self.index] not in ("AS", "LOCK", "FOR"):
            return False
        self._take_as_of()
        begin = self.index
        if self.take("LOCK", "IN", "SHARE", "MODE"):  # Lenient
            node.append("locks", exp.Lock(update=False))
        elif not self.take("FOR", "READ", "ONLY"):
            while self.take("FOR"):
                node.append("locks", self._lock())
        return self.index > begin

    def _lock(self) -> exp.Lock:
        word = self.expect_one("UPDATE", "SHARE", "NO", "KEY")
        self.expect(*{"NO": ("KEY", "UPDATE"), "KEY": ("SHARE",)}.get(word, ()))
        tables = self.listed(self.table_name) if self.take("OF") else None
        wait = False if self.take("SKIP", "LOCKED") else self.take("NOWAIT") or None
        return exp.Lock(update=word in ("UPDATE", "NO"), expressions=tables, wait=wait, key=word in ("NO", "KEY") or None)
