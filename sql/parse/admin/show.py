"""Parses SHOW, of a setting or of a part of the catalogue or the cluster."""

import msgspec

from dsdb.sql.parse.cursor import TableName
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import ObjectName, take_object_name
from dsdb.sql.parse.phrases import take_dotted

_CREATED_KINDS = ("FUNCTION", "PROCEDURE", "ROUTINE", "AGGREGATE", "OPERATOR", "TYPE", "DOMAIN", "SEQUENCE")


class ShowStatement(msgspec.Struct, frozen=True, kw_only=True):
    """SHOW.

    subject: "tables", "columns", "constraints", "create database", "create table", "databases", "indexes", "ranges", "nodes", "schemas",
    "statements", "statistics", "consistency", "structure", "index consistency", a setting's name, or "all" for all settings.  range_id: in
    SHOW CONSISTENCY FROM RANGE.
    """

    subject: str
    table: TableName | None = None
    range_id: int | None = None
    named: ObjectName | None = None
    """Of the subject "create object": a routine, a type or a sequence."""


def parse_show(parser: Parser) -> ShowStatement:
    """Parse SHOW."""
    subject = "create" if parser.take("CREATE") else ".".join(take_dotted(parser))
    table, range_id, named = None, None, None
    if subject == "create" and (kind := parser.take_one(*_CREATED_KINDS)):
        subject, named = "create object", take_object_name(parser, kind)
    elif subject == "create":
        if parser.take("DATABASE"):
            subject = "create database"
        else:
            parser.expect("TABLE")
            subject, table = "create table", parser.name()
    elif subject in ("columns", "constraints", "index", "indexes", "ranges"):
        subject = "indexes" if subject == "index" else subject
        if parser.take("FROM"):
            parser.take("TABLE")
            table = parser.name()
        elif subject == "columns":
            raise parser.error()
    elif subject == "statistics":
        parser.expect("FOR", "TABLE")
        table = parser.name()
    elif subject == "consistency":
        if parser.take("FROM", "RANGE"):
            range_id = parser.integer()
        elif parser.take("FROM", "STRUCTURE"):
            subject = "structure"
        elif parser.take("FROM", "INDEXES"):
            subject = "index consistency"
        elif parser.take("FROM", "TABLE"):
            table = parser.name()
    elif subject == "transaction":
        parser.take("ISOLATION", "LEVEL")
        subject = "transaction_isolation"
    elif subject == "session":
        parser.expect("AUTHORIZATION")
        subject = "session_authorization"
    elif subject == "time":
        parser.expect("ZONE")
        subject = "timezone"
    return ShowStatement(subject=subject, table=table, range_id=range_id, named=named)
