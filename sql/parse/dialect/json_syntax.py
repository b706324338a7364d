"""The grammar of SQL/JSON: its constructors, its queries, JSON_TABLE and IS JSON.

Lenient: none of its words is reserved.  A call without clauses is an ordinary one, so users' functions may have these names.
"""

from collections.abc import Sequence

from dsdb.sql.errors import InvalidParameterError
from dsdb.sql.parse.dialect.json_nodes import (
    ABSENT_ON_NULL,
    Formatted,
    IsJson,
    JsonBehavior,
    JsonCall,
    JsonColumn,
    JsonMember,
    NestedColumns,
    PassedValue,
)
from dsdb.sql.parse.dialect.operands import OperandGrammar
from dsdb.sqlglot_copy import exp

_CLAUSES = {
    "JSON": ("unique",),
    "JSON_SERIALIZE": ("returning", "format"),
    "JSON_OBJECT": ("nulls", "unique", "returning", "format"),
    "JSON_OBJECTAGG": ("nulls", "unique", "returning", "format"),
    "JSON_ARRAY": ("nulls", "returning", "format"),
    "JSON_ARRAYAGG": ("order", "nulls", "returning", "format"),
    "JSON_EXISTS": ("passing", "on_error"),
    "JSON_VALUE": ("passing", "returning", "format", "on_empty", "on_error"),
    "JSON_QUERY": ("passing", "returning", "format", "wrapper", "quotes", "on_empty", "on_error"),
    "JSON_TABLE": ("path_name", "passing", "columns", "on_error"),
}
"""The clauses that may follow the arguments of each function, in their order."""
_BEHAVIORS = ("ERROR", "NULL", "TRUE", "FALSE", "UNKNOWN", "EMPTY", "DEFAULT")


class JsonGrammar(OperandGrammar):
    """Adds SQL/JSON to the parser."""

    def _call_of(self, parts: list[exp.Identifier], begin: int) -> exp.Expr:
        word = self.words[begin] if len(parts) == 1 else ""
        if word not in _CLAUSES or (self.is_stored and word != "JSON_ARRAY" and self.after(1) == "SELECT"):
            return super()._call_of(parts, begin)
        self.expect("(")
        node = JsonCall(this=word.lower(), expressions=[])
        if word == "JSON_ARRAY" and self.is_query():
            node.set("query", self.query())
        elif self.peek() not in (")", "RETURNING"):
            node.set("expressions", self.listed(self._json_member if "OBJECT" in word else self._json_value))
        has_values = bool(node.expressions)
        self._take_json_clauses(
            node, _CLAUSES[word] if has_values else [name for name in _CLAUSES[word] if name in ("returning", "format")]
        )
        self.expect_unless_stored(")")
        has_syntax = len(node.args) > 2 or any(isinstance(each, Formatted | JsonMember) for each in node.expressions)
        is_plain = not has_syntax and (has_values or word != "JSON_OBJECT")
        return self.located(exp.Anonymous(this=node.this, expressions=node.expressions) if is_plain else node, begin)

    def _json_test(self, value: exp.Expr) -> exp.Expr:
        """Take what follows IS JSON."""
        kind = self.take_one("VALUE", "ARRAY", "OBJECT", "SCALAR")
        return IsJson(this=value, kind=None if kind in ("", "VALUE") else kind, unique=self._uniqueness())

    def _json_value(self) -> exp.Expr:
        value = self._argument()
        return value if (words := self._json_format()) is None else Formatted(this=value, format=words)

    def _json_member(self) -> exp.Expr:
        key = self._argument()
        return JsonMember(this=key, expression=self._json_value()) if self.take_one(":", "VALUE") else key

    def _take_json_clauses(self, node: exp.Expr, names: Sequence[str]) -> None:
        for name in names:
            if name in ("on_empty", "on_error"):
                if self.peek() in _BEHAVIORS and not node.args.get("on_error"):
                    behavior = self._behavior()
                    self.expect("ON")
                    node.set(f"on_{self.expect_one(name[3:].upper(), 'ERROR').lower()}", behavior)
            elif (name != "format" or node.args.get("returning")) and (found := self._json_clause(name)) is not None:
                node.set(name, found)

    def _json_clause(self, name: str) -> object:
        """Take a clause; None if it does not come next."""
        match name:
            case "order" if self.take("ORDER"):
                return exp.Order(expressions=self._sort_keys())
            case "nulls" if self.take("NULL", "ON", "NULL"):
                return "NULL ON NULL"
            case "nulls" if self.take("ABSENT", "ON", "NULL"):
                return ABSENT_ON_NULL
            case "unique":
                return self._uniqueness()
            case "path_name" if self.take("AS"):
                return self.identifier()
            case "passing" if self.take("PASSING"):
                return self.listed(self._passed_value)
            case "columns" if self.take("COLUMNS"):
                return self.wrapped_list(self._json_column)
            case "returning" if self.take("RETURNING"):
                return self.type_name()
            case "format":
                return self._json_format()
            case "path" if self.take("PATH"):
                return self._json_path()
            case "wrapper" if self.peek() in ("WITH", "WITHOUT"):
                return self._wrapper()
            case "quotes" if word := self.take_one("KEEP", "OMIT"):
                self.expect("QUOTES")
                self.take("ON", "SCALAR", "STRING")
                return f"{word} QUOTES"
        return None

    def _json_format(self) -> str | None:
        if not self.take("FORMAT", "JSON"):
            return None
        if not self.take("ENCODING"):
            return "FORMAT JSON"
        position, name = self.position(), self.word()
        if name.lower() not in ("utf8", "utf16", "utf32"):
            raise InvalidParameterError(f"unrecognized JSON encoding: {name}", position=position)
        return f"FORMAT JSON ENCODING {name.upper()}"

    def _uniqueness(self) -> str | None:
        if self.after(1) != "UNIQUE" or not (word := self.take_one("WITH", "WITHOUT")):
            return None
        self.expect("UNIQUE")
        self.take("KEYS")
        return f"{word} UNIQUE KEYS"

    def _passed_value(self) -> PassedValue:
        value = self._json_value()
        self.expect("AS")
        return PassedValue(this=value, expression=self.identifier(()))

    def _wrapper(self) -> str:
        words = "WITHOUT" if self.take("WITHOUT") else f"{self.expect_one('WITH')} {self.take_one('CONDITIONAL', 'UNCONDITIONAL')}"
        self.take("ARRAY")
        self.expect("WRAPPER")
        return f"{'WITH UNCONDITIONAL' if words == 'WITH ' else words} WRAPPER"

    def _behavior(self) -> JsonBehavior:
        begin, words = self.index, self.expect_one(*_BEHAVIORS)
        if words == "EMPTY":
            words += f" {self.take_one('ARRAY', 'OBJECT') or 'ARRAY'}"
        return self.located(JsonBehavior(this=words, expression=self.scalar() if words == "DEFAULT" else None), begin)

    # ---- JSON_TABLE ----

    def _json_path(self) -> exp.Var:
        """Take a path that must be a string.  It is no expression, so it never becomes a parameter."""
        return self.located(exp.Var(this=self.string()), self.index - 1)

    def _json_column(self) -> exp.Expr:
        node: exp.Expr
        if self.peek() == "NESTED" and "'" in (self.after(1)[:1], self.after(2)[:1]):
            self.expect("NESTED")
            self.take("PATH")
            node = NestedColumns(path=self._json_path(), path_name=self._json_clause("path_name"))
            self.expect("COLUMNS")
            node.set("columns", self.wrapped_list(self._json_column))
            return node
        node = JsonColumn(this=self.identifier())
        if self.take("FOR"):
            self.expect("ORDINALITY")
            node.set("kind", "FOR ORDINALITY")
            return node
        node.set("returning", self.type_name())
        if self.take("EXISTS"):
            node.set("kind", "EXISTS")
            self._take_json_clauses(node, ("path", "on_error"))
        else:
            self._take_json_clauses(node, ("format", "path", "wrapper", "quotes", "on_empty", "on_error"))
        return node
