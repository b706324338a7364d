"""Parses the elements of CREATE SCHEMA, which follow each other without semicolons.

CREATE SCHEMA s CREATE TABLE … CREATE VIEW … GRANT …
"""

from collections.abc import Callable
from typing import NamedTuple, TypeAlias

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.rights.grants import GrantStatement
from dsdb.sql.parse.schema.databases import CreateSchemaStatement, parse_create_schema
from dsdb.sql.parse.schema.indexes import CreateIndexStatement
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.schema.sequences import CreateSequenceStatement
from dsdb.sql.parse.schema.tables import CreateTableStatement
from dsdb.sql.parse.schema.triggers import CreateTriggerStatement
from dsdb.sql.parse.schema.views import CreateViewStatement

ElementTree: TypeAlias = (
    CreateSequenceStatement | CreateTableStatement | CreateViewStatement | CreateIndexStatement | CreateTriggerStatement | GrantStatement
)
_ORDER = (CreateSequenceStatement, CreateTableStatement, CreateViewStatement, CreateIndexStatement, CreateTriggerStatement, GrantStatement)
"""The order in which PostgreSQL runs the elements, so that one may name a later one of another kind."""
_INNER_WORDS = ("GRANT", "WITH", "AS", ",", ".")
"""After these, CREATE and GRANT are a right, an option or a name."""


class SchemaElement(NamedTuple):
    """A statement within CREATE SCHEMA."""

    text: str
    tree: ElementTree


class CreateSchemaWithElements(Definition, frozen=True, kw_only=True):
    """CREATE SCHEMA.  elements: in the order in which they run."""

    schema: CreateSchemaStatement
    elements: tuple[SchemaElement, ...]

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE SCHEMA"


def parse_schema(parser: Parser, parse_element: Callable[[Parser], object]) -> CreateSchemaStatement | CreateSchemaWithElements:
    """Parse CREATE SCHEMA with or without elements."""
    schema, elements = parse_create_schema(parser), list[SchemaElement]()
    while parser.peek() in ("CREATE", "GRANT"):
        elements.append(_take_element(parser, parse_element))
    if not elements:
        return schema
    if schema.if_not_exists:
        raise FeatureNotSupportedError("CREATE SCHEMA IF NOT EXISTS cannot include schema elements")
    return CreateSchemaWithElements(schema=schema, elements=tuple(sorted(elements, key=lambda each: _ORDER.index(type(each.tree)))))


def _take_element(parser: Parser, parse_element: Callable[[Parser], object]) -> SchemaElement:
    """Parse the tokens up to the next element on their own, because many statements read until the last token."""
    words, end, depth = parser.words, parser.index + 1, 0
    while end < len(parser.tokens) and (depth or words[end] not in ("CREATE", "GRANT") or words[end - 1] in _INNER_WORDS):
        depth += (words[end] == "(") - (words[end] == ")")
        end += 1
    own = Parser(parser.tokens[parser.index : end], parser.sql)
    tree = parse_element(own)
    own.end()
    has_rows = tree.query is not None if isinstance(tree, CreateTableStatement) else getattr(tree, "is_materialized", False)
    if not isinstance(tree, _ORDER) or has_rows or own.as_of is not None:
        parser.index += 1
        raise parser.error("CREATE SCHEMA can have tables without queries, views, indexes, sequences, triggers and grants.")
    parser.index = end
    return SchemaElement(own.text_from(0), tree)
