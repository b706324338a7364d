"""Parses statements about changefeeds.

CREATE CHANGEFEED name FOR TABLE t INTO 'path or URL' [WITH (format 'parquet', interval '10s')]
ALTER CHANGEFEED name PAUSE | RESUME | SET (interval '1s') | INTO 'path or URL' [WITH (…)]
DROP CHANGEFEED [IF EXISTS] name
"""

import msgspec

from dsdb.sql.parse.word_reader import TableName, Words, hinting_at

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


def parse_feed(words: Words, verb: str) -> FeedStatement | None:
    """Parse one of these statements.  Return None if the words are another statement.  Raises SqlSyntaxError."""
    if verb not in _FORMS or not words.take("CHANGEFEED"):
        return None
    found: FeedStatement
    with hinting_at(_FORMS[verb]):
        if verb == "CREATE":
            found = _create(words)
        elif verb == "ALTER":
            found = _alter(words)
        else:
            if_exists = words.take("IF", "EXISTS")
            found = DropFeedStatement(name=words.word(), if_exists=if_exists)
        words.end()
    return found


def _create(words: Words) -> CreateFeedStatement:
    name = words.word()
    words.expect("FOR")
    words.take("TABLE")
    table = words.name()
    words.expect("INTO")
    return CreateFeedStatement(name=name, table=table, place=words.string(), options=_options(words) if words.take("WITH") else {})


def _alter(words: Words) -> AlterFeedStatement:
    name = words.word()
    if words.take("SET"):
        return AlterFeedStatement(name=name, options=_options(words))
    if words.take("INTO"):
        return AlterFeedStatement(name=name, place=words.string(), options=_options(words) if words.take("WITH") else {})
    is_paused = words.take("PAUSE")
    if not is_paused:
        words.expect("RESUME")
    return AlterFeedStatement(name=name, is_paused=is_paused)


def _options(words: Words) -> dict[str, str]:
    words.expect("(")
    options: dict[str, str] = {}
    while not options or words.take(","):
        option = words.word()
        words.take("=")
        truth = next((word for word in ("TRUE", "FALSE") if words.take(word)), None)
        options[option] = truth or (str(words.integer()) if words.peek().isdecimal() else words.string())
    words.expect(")")
    return options
