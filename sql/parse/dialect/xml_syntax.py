"""The grammar of SQL/XML: its constructors, XMLPARSE, XMLSERIALIZE, XMLEXISTS and XMLTABLE."""

from collections.abc import Callable
from typing import Any

from dsdb.sql.errors import FeatureNotSupportedError, SqlSyntaxError
from dsdb.sql.parse.dialect.json_nodes import PassedValue
from dsdb.sql.parse.dialect.json_syntax import JsonGrammar
from dsdb.sql.parse.dialect.nodes import XmlCall, XmlColumn, without_parentheses
from dsdb.sqlglot_copy import exp

_Parts = dict[str, Any]
"""Of an `XmlCall`."""


class XmlGrammar(JsonGrammar):
    """Adds SQL/XML to the parser."""

    def _call_of(self, parts: list[exp.Identifier], begin: int) -> exp.Expr:
        word = self.words[begin] if len(parts) == 1 else ""
        if word not in _CALLS:
            return super()._call_of(parts, begin)
        return self.located(XmlCall(this=word.lower(), **self.wrapped(lambda: _CALLS[word](self))), begin)

    def _xml_label(self) -> exp.Identifier:
        self.expect("NAME")
        return self.identifier(())

    def _xml_named(self) -> exp.Expr:
        position, value = self.position(), self.scalar()
        if self.take("AS"):
            return PassedValue(this=value, expression=self.identifier(()))
        if not isinstance(column := without_parentheses(value), exp.Column) or column.is_star:
            raise SqlSyntaxError("an unnamed XML attribute or element must be a column reference", position=position)
        if ":" in column.name or column.name.lower().startswith("xml"):
            return column  # such a name is escaped only without AS
        return PassedValue(this=value, expression=exp.Identifier(this=column.name, quoted=True))

    def _xml_element(self) -> _Parts:
        label = self._xml_label()
        named = self.wrapped_list(self._xml_named) if self.after(2) == "(" and self.take(",", "XMLATTRIBUTES") else []
        return {"label": label, "named": named, "expressions": self.listed(self.scalar) if self.take(",") else []}

    def _xml_instruction(self) -> _Parts:
        return {"label": self._xml_label(), "expressions": [self.scalar()] if self.take(",") else []}

    def _xml_root(self) -> _Parts:
        values = [self.scalar()]
        self.expect(",", "VERSION")
        values += [] if self.take("NO", "VALUE") else [self.scalar()]
        if not self.take(",", "STANDALONE"):
            return {"expressions": values}
        return {"expressions": values, "option": "NO VALUE" if self.take("NO", "VALUE") else self.expect_one("YES", "NO")}

    def _xml_parse(self) -> _Parts:
        form, value = self.expect_one("DOCUMENT", "CONTENT"), self.scalar()
        if option := self.take_one("PRESERVE", "STRIP"):
            self.expect("WHITESPACE")
        return {"form": form, "expressions": [value], "option": option or "STRIP"}

    def _xml_serialize(self) -> _Parts:
        form, value = self.expect_one("DOCUMENT", "CONTENT"), self.scalar()
        self.expect("AS")
        type_ = self.type_name()
        if not self.take("NO", "INDENT") and self.peek() == "INDENT":
            raise FeatureNotSupportedError("XMLSERIALIZE with INDENT is not supported", position=self.position())
        return {"form": form, "expressions": [value], "returning": type_}

    def _xml_search(self) -> _Parts:
        path = self.restricted_scalar()
        self.expect("PASSING")
        self._take_passing_mode()
        document = self.restricted_scalar()
        self._take_passing_mode()
        return {"expressions": [path, document]}

    def _take_passing_mode(self) -> None:
        if not self.take("BY", "REF"):
            self.take("BY", "VALUE")

    def _xml_table(self) -> _Parts:
        named = []
        if self.take("XMLNAMESPACES"):
            named = self.wrapped_list(self._xml_namespace)
            self.expect(",")
        parts = self._xml_search()
        self.expect("COLUMNS")
        return {**parts, "named": named, "columns": self.listed(self._xml_column)}

    def _xml_namespace(self) -> PassedValue:
        if self.peek() == "DEFAULT":
            raise FeatureNotSupportedError("DEFAULT namespace is not supported", position=self.position())
        uri = self.restricted_scalar()
        self.expect("AS")
        return PassedValue(this=uri, expression=self.identifier(()))

    def _xml_column(self) -> XmlColumn:
        name, options = self.identifier(), dict[str, Any]()
        if self.take("FOR", "ORDINALITY"):
            return XmlColumn(this=name)
        type_ = self.type_name()
        while word := "NOT NULL" if self.take("NOT", "NULL") else self.take_one("PATH", "DEFAULT", "NULL"):
            option = "required" if "NULL" in word else word.lower()
            if option in options:
                raise SqlSyntaxError(f'conflicting or redundant {word} for column "{name.name}"', position=self.position())
            options[option] = (word == "NOT NULL" or None) if "NULL" in word else self.restricted_scalar()
        return XmlColumn(this=name, returning=type_, **options)


_CALLS: dict[str, Callable[[XmlGrammar], _Parts]] = {
    "XMLCONCAT": lambda parser: {"expressions": parser.listed(parser.scalar)},
    "XMLELEMENT": XmlGrammar._xml_element,
    "XMLEXISTS": XmlGrammar._xml_search,
    "XMLFOREST": lambda parser: {"named": parser.listed(parser._xml_named), "expressions": []},
    "XMLPARSE": XmlGrammar._xml_parse,
    "XMLPI": XmlGrammar._xml_instruction,
    "XMLROOT": XmlGrammar._xml_root,
    "XMLSERIALIZE": XmlGrammar._xml_serialize,
    "XMLTABLE": XmlGrammar._xml_table,
}
"""Each takes what stands between the parentheses."""
