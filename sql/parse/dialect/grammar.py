"""The whole parser: adds INSERT, UPDATE, DELETE and MERGE to the grammar of queries."""

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME
from dsdb.sql.parse.dialect.nodes import CurrentOf, OverridingInsert, VersionedReturning
from dsdb.sql.parse.dialect.queries import QueryGrammar
from dsdb.sql.parse.dialect.sources import with_joins
from dsdb.sqlglot_copy import exp


class Parser(QueryGrammar):
    """Parses one statement, or parts of it."""

    def row_statement(self) -> exp.Expr:
        """Take a query, INSERT, UPDATE, DELETE or MERGE."""
        position, with_ = self.position(), self._with() if self.peek() == "WITH" else None
        if verb := self.take_one("INSERT", "UPDATE", "DELETE", "MERGE"):
            node = {"INSERT": self._insert, "UPDATE": self._update, "DELETE": self._delete, "MERGE": self._merge}[verb]()
            if self.take("RETURNING"):
                node.set("returning", self._returning())
                if self.is_stored and verb == "UPDATE" and not node.args.get("where"):
                    self._with_filter(node)
            self._take_as_of()
            if self.as_of is not None:
                raise FeatureNotSupportedError("AS OF SYSTEM TIME is only supported in queries", position=position)
        else:
            node = self.query(self._simple_query())
        return node if with_ is None else self._under(with_, node)

    def _returning(self) -> exp.Returning:
        if not self.take("WITH"):
            return exp.Returning(expressions=self.listed(self._output))
        node = VersionedReturning()

        def take_alias() -> None:
            position, word = self.position(), self.expect_one("OLD", "NEW")
            if node.args.get(word.lower()):
                raise SqlSyntaxError(f"{word} cannot be specified multiple times", position=position)
            self.expect("AS")
            node.set(word.lower(), self.identifier())

        self.wrapped_list(take_alias)
        node.set("expressions", self.listed(self._output))
        return node

    # ---- INSERT ----

    def _insert(self) -> exp.Expr:
        self.take("INTO")  # Lenient: without INTO, and with TABLE
        if self.is_name(ahead=1) and not self.is_query(1):
            self.take("TABLE")
        table = self.table_name() if self.is_name(()) else self._relation()
        self._take_as_of()
        if self.take("AS"):
            table.set("alias", exp.TableAlias(this=self.identifier()))
        has_columns = self.peek() == "(" and self.after(1) != "(" and not self.is_query(1)
        # Lenient: an empty list
        columns = self.wrapped_list(self._inserted_column) if has_columns and not self.take("(", ")") else []
        node = self._insert_node()
        if not has_columns and type(node) is exp.Insert and self.take("DEFAULT"):
            self.expect("VALUES")
            node.set("default", True)
        elif not has_columns and self.take("SET"):  # Lenient
            pairs = self.listed(self._inserted_pair)
            columns = [column for column, _ in pairs]
            node.set("expression", exp.Values(expressions=[exp.Tuple(expressions=[value for _, value in pairs])]))
        else:
            node.set("expression", self._inserted_rows())
        node.set("this", exp.Schema(this=table, expressions=columns) if columns else table)
        if self.take("ON"):
            node.set("conflict", self._conflict())
        return node

    def _insert_node(self) -> exp.Insert:
        """Take OVERRIDING, if it is there, and return an empty INSERT."""
        # The table comes first in a walk of the tree.
        for word in ("SYSTEM", "USER"):
            if self.take("OVERRIDING", word, "VALUE"):
                return OverridingInsert(this=None, overridden=word)
        return exp.Insert(this=None)

    def _inserted_column(self) -> exp.Expr:
        return self._assigned() if self.after(1) in (".", "[") else self._name_or_string()

    def _inserted_pair(self) -> tuple[exp.Expr, exp.Expr]:
        column = self._inserted_column()
        self.expect("=")
        return column, self.scalar()

    def _inserted_rows(self) -> exp.Expr:
        if not self.take_one("VALUES", "VALUE"):  # Lenient: VALUE
            rows = self.query()
            while isinstance(rows, exp.Subquery) and len(rows.args) == 1:
                rows = rows.this
            return rows
        if self.peek() != "(":  # Lenient: rows of one value without parentheses
            return exp.Values(expressions=[exp.Tuple(expressions=[each]) for each in self.listed(self.scalar)])
        # An empty row is valid only among others of its kind.
        return self.query(
            exp.Values(expressions=self.listed(self._empty_row if self.is_at("(", ")") else self._row, may_end_in_comma=True))
        )

    def _empty_row(self) -> exp.Tuple:
        """Lenient: take a row of defaults."""
        self.expect("(", ")")
        return exp.Tuple(expressions=[])

    def _conflict(self) -> exp.OnConflict:
        self.expect("CONFLICT")
        node = exp.OnConflict()
        if self.take("ON"):
            self.expect("CONSTRAINT")
            node.set("constraint", self.identifier())
        elif self.peek() == "(":
            node.set("conflict_keys", self.wrapped_list(self._conflict_key))
            node.set("index_predicate", self._where())
        self.expect("DO")
        action = self.expect_one("NOTHING", "UPDATE")
        node.set("action", exp.Var(this=f"DO {action}"))
        if action == "UPDATE":
            node.set("expressions", self._assignments())
            node.set("where", self._where())
        return node

    def _conflict_key(self) -> exp.Ordered:
        key = self.scalar()  # Lenient: an expression without parentheses, and a direction
        if self.is_name() and self.peek() != "NULLS":
            key = exp.Opclass(this=key, expression=self.table_name())
        return self._ordered(key, self.take_one("ASC", "DESC"))

    # ---- UPDATE and DELETE ----

    def _update(self) -> exp.Expr:
        node = exp.Update(this=self._target(), expressions=self._assignments())
        if self.take("FROM"):
            node.set("from_", exp.From(this=with_joins(*self._from_list())))
        return self._with_filter(node)

    def _delete(self) -> exp.Expr:
        self.expect("FROM")
        node = exp.Delete(this=self._target())
        if self.take("USING"):
            node.set("using", [with_joins(*self._from_list())])
        return self._with_filter(node)

    def _target(self) -> exp.Table:
        table = self._relation()
        self._take_as_of()
        if self.peek() != "SET" and (alias := self._alias_name()) is not None:
            table.set("alias", exp.TableAlias(this=alias))
        return table

    def _assignments(self) -> list[exp.EQ]:
        self.expect_unless_stored("SET")
        return self.listed(self._assignment, may_end_in_comma=True)

    def _assignment(self) -> exp.EQ:
        target: exp.Expr
        if self.peek() == "(":
            columns = self.wrapped_list(self._assigned)
            target = exp.Tuple(expressions=columns) if len(columns) > 1 else exp.Paren(this=columns[0])
        else:
            target = self._assigned()
        self.expect_one("=", "==")  # Lenient: `==`
        return exp.EQ(this=target, expression=self.scalar())

    def _assigned(self) -> exp.Expr:
        """Take a column, or a field or item of one."""
        parts: list[exp.Expr] = [self.identifier(NO_NAME)]
        while self.take("."):
            parts.append(self.identifier(()))
        return self._with_steps(self._column(parts))

    def _where(self) -> exp.Where | None:
        return exp.Where(this=self.scalar()) if self.take("WHERE") else None

    def _with_filter(self, node: exp.Expr) -> exp.Expr:
        is_current = self.take("WHERE", "CURRENT", "OF")
        node.set("where", exp.Where(this=CurrentOf(this=exp.Column(this=self.identifier()))) if is_current else self._where())
        return node

    # ---- MERGE ----

    def _merge(self) -> exp.Expr:
        self.expect("INTO")
        target = self._target()
        self.expect("USING")
        self._open_joins += 1
        source, joins = self._source(), self._joins()
        self._open_joins -= 1
        self.expect("ON")
        condition, whens = self.scalar(), [self._when()]
        while self.peek() == "WHEN":
            whens.append(self._when())
        source = exp.Subquery(this=with_joins(source, joins)) if joins else source
        return exp.Merge(this=target, using=source, on=condition, whens=exp.Whens(expressions=whens))

    def _when(self) -> exp.When:
        self.expect("WHEN")
        is_matched = not self.take("NOT")
        self.expect("MATCHED")
        is_by_source = not is_matched and self.take("BY") and self.expect_one("SOURCE", "TARGET") == "SOURCE"
        condition = self._scalar_after("AND")
        self.expect("THEN")
        action: exp.Expr
        match self.expect_one("DO", *(("UPDATE", "DELETE") if is_matched or is_by_source else ("INSERT",))):
            case "UPDATE":
                action = exp.Update(expressions=self._assignments())
            case "INSERT":
                action = self._merged_insert()
            case "DELETE":
                action = exp.Var(this="DELETE")
            case _:
                self.expect("NOTHING")
                action = exp.Var(this="DO NOTHING")
        return exp.When(matched=is_matched, source=is_by_source, condition=condition, then=action)

    def _merged_insert(self) -> exp.Insert:
        if self.take("DEFAULT", "VALUES"):
            return exp.Insert(expression=exp.Tuple(expressions=[]))
        columns = exp.Tuple(expressions=self.wrapped_list(self._assigned)) if self.peek() == "(" else None
        node = self._insert_node()
        self.expect("VALUES")
        node.set("this", columns)
        node.set("expression", self._empty_row() if self.is_at("(", ")") else self._row())
        return node
