"""Parses the statements that only extensions have.

CREATE EXTENSION [IF NOT EXISTS] name [WITH] [SCHEMA s] [VERSION v] [CASCADE]        ALTER EXTENSION name UPDATE [TO v]
"""

from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.word_reader import Words


class ExtensionStatement(Definition, frozen=True, kw_only=True):
    """One of them."""

    name: str
    is_update: bool = False
    if_not_exists: bool = False
    schema: str | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER EXTENSION" if self.is_update else "CREATE EXTENSION"


def parse_extension(words: Words, verb: str) -> ExtensionStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    if not (verb == "CREATE" or (verb == "ALTER" and words.after(2) == "UPDATE")) or not words.take("EXTENSION"):
        return None
    if_not_exists, name, schema = verb == "CREATE" and words.take("IF", "NOT", "EXISTS"), words.word(), None
    words.take("WITH" if verb == "CREATE" else "UPDATE")
    while words.peek():
        if words.take("VERSION" if verb == "CREATE" else "TO"):
            words.index += bool(words.peek())
        elif verb == "CREATE" and words.take("SCHEMA"):
            schema = words.word()
        elif not words.take("CASCADE"):
            raise words.error()
    return ExtensionStatement(name=name, is_update=verb == "ALTER", if_not_exists=if_not_exists, schema=schema)
