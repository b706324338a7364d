"""Parses statements about changefeeds.

CREATE CHANGEFEED name FOR TABLE t INTO 'path or URL' [WITH (format 'parquet', interval '10s')]
ALTER CHANGEFEED name PAUSE | RESUME | SET (interval '1s') | INTO 'path or URL' [WITH (…)]
DROP CHANGEFEED [IF EXISTS] name
"""

import msgspec

from dsdb.sql.parse.cursor import TableName, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.phrases import hinting_at

_FORMS = {
    "CREATE": "CREATE CHANGEFEED name FOR TABLE name INTO 'path or URL' [WITH (option 'value', ...)]",
    "ALTER": "ALTER CHANGEFEED name { PAUSE | RESUME | SET (option 'value', ...) | INTO 'path or URL' }",
    "DROP": "DROP CHANGEFEED [IF EXISTS] name",
}


class CreateFeedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """CREATE CHANGEFEED.  options: by name, as written."""

    name: str
    table: TableName
    place: str
    options: dict[str, str]


class AlterFeedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """ALTER CHANGEFEED.  is_paused, place: None if they stay; options: those that change."""

    name: str
    is_paused: bool | None = None
    place: str | None = None
    options: dict[str, str] = {}


class DropFeedStatement(msgspec.Struct, frozen=True, kw_only=True):
    """DROP CHANGEFEED."""

    name: str
    if_exists: bool


FeedStatement = CreateFeedStatement | AlterFeedStatement | DropFeedStatement


def parse_feed(parser: Parser, verb: str) -> FeedStatement:
    """Parse CREATE, ALTER or DROP CHANGEFEED."""
    found: FeedStatement
    with hinting_at(_FORMS[verb]):
        if verb == "CREATE":
            found = _create(parser)
        elif verb == "ALTER":
            found = _alter(parser)
        else:
            if_exists = parser.take("IF", "EXISTS")
            found = DropFeedStatement(name=parser.word(), if_exists=if_exists)
        parser.end()
    return found


def _create(parser: Parser) -> CreateFeedStatement:
    name = parser.word()
    parser.expect("FOR")
    parser.take("TABLE")
    table = parser.name()
    parser.expect("INTO")
    return CreateFeedStatement(name=name, table=table, place=parser.string(), options=_options(parser) if parser.take("WITH") else {})


def _alter(parser: Parser) -> AlterFeedStatement:
    name = parser.word()
    if parser.take("SET"):
        return AlterFeedStatement(name=name, options=_options(parser))
    if parser.take("INTO"):
        return AlterFeedStatement(name=name, place=parser.string(), options=_options(parser) if parser.take("WITH") else {})
    is_paused = parser.take("PAUSE")
    if not is_paused:
        parser.expect("RESUME")
    return AlterFeedStatement(name=name, is_paused=is_paused)


def _options(parser: Parser) -> dict[str, str]:
    parser.expect("(")
    options: dict[str, str] = {}
    while not options or parser.take(","):
        option = parser.word()
        if option in options:
            raise repeated_option()
        parser.take("=")
        truth = "TRUE" if parser.peek() in (",", ")") else parser.take_one("TRUE", "FALSE")
        options[option] = truth or (str(parser.integer()) if parser.peek().isdecimal() else parser.string())
    parser.expect(")")
    return options
