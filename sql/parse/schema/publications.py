"""Parses the statements about publications.

    CREATE PUBLICATION name [FOR ALL TABLES | FOR object, …] [WITH (option = value, …)]
    ALTER PUBLICATION name ADD | SET | DROP object, …  |  SET (option = value, …)
    object:  TABLE [ONLY] name [(column, …)] [WHERE (condition)], …  |  TABLES IN SCHEMA name | CURRENT_SCHEMA, …

Not here: DROP, COMMENT ON, RENAME TO and OWNER TO (`objects`).
"""

import msgspec

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.cursor import NO_NAME, TableName, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName
from dsdb.sql.parse.phrases import take_relation, take_value
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.trees import ParseTree


class TableItem(msgspec.Struct, frozen=True, kw_only=True):
    """A table with its column list and its row filter."""

    name: TableName
    columns: tuple[str, ...] = ()
    condition: ParseTree | None = None


class PublicationStatement(Definition, frozen=True, kw_only=True):
    """CREATE or ALTER PUBLICATION.

    action: CREATE; ADD, SET or DROP of objects; or OPTIONS.  schemas: None stands for CURRENT_SCHEMA.
    """

    name: str
    action: str
    has_all_tables: bool = False
    tables: tuple[TableItem, ...] = ()
    schemas: tuple[str | None, ...] = ()
    options: dict[str, str] = msgspec.field(default_factory=dict)

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE PUBLICATION" if self.action == "CREATE" else "ALTER PUBLICATION"


def parse_create_publication(parser: Parser) -> PublicationStatement:
    """Parse CREATE PUBLICATION."""
    name, has_all_tables = parser.word(NO_NAME), parser.take("FOR", "ALL", "TABLES")
    tables, schemas = _objects(parser) if not has_all_tables and parser.take("FOR") else ((), ())
    options = _options(parser) if parser.take("WITH") else {}
    return PublicationStatement(name=name, action="CREATE", has_all_tables=has_all_tables, tables=tables, schemas=schemas, options=options)


def parse_alter_publication(parser: Parser, name: ObjectName) -> PublicationStatement:
    """Parse the actions of ALTER that only publications have."""
    action = parser.expect_one("ADD", "SET", "DROP")
    if action == "SET" and parser.peek() == "(":
        return PublicationStatement(name=str(name), action="OPTIONS", options=_options(parser))
    tables, schemas = _objects(parser)
    return PublicationStatement(name=str(name), action=action, tables=tables, schemas=schemas)


def _objects(parser: Parser) -> tuple[tuple[TableItem, ...], tuple[str | None, ...]]:
    """Take tables and schemas.  A name without keywords is of the kind of the one before it."""
    tables, schemas, kind = list[TableItem](), list[str | None](), ""
    while not kind or parser.take(","):
        kind = "table" if parser.take("TABLE") else "schema" if parser.take("TABLES", "IN", "SCHEMA") else kind
        if not kind:
            detail = "The list must begin with TABLE or TABLES IN SCHEMA."
            raise SqlSyntaxError("invalid publication object list", detail=detail, position=parser.position())
        if kind == "schema":
            schemas.append(None if parser.take("CURRENT_SCHEMA") else parser.word(NO_NAME))
            continue
        name = take_relation(parser)
        columns = tuple(parser.wrapped_list(lambda: parser.word(NO_NAME))) if parser.peek() == "(" else ()
        tables.append(TableItem(name=name, columns=columns, condition=parser.wrapped(parser.scalar) if parser.take("WHERE") else None))
    return tuple(tables), tuple(schemas)


def _options(parser: Parser) -> dict[str, str]:
    options: dict[str, str] = {}

    def option() -> None:
        position, name = parser.position(), parser.word()
        if name in options:
            raise repeated_option(position)
        options[name] = take_value(parser, ()) if parser.take("=") else "true"

    parser.wrapped_list(option)
    return options
