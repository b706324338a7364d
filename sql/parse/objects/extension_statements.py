"""Parses the statements about an extension that dumps and migrations contain.

CREATE EXTENSION [IF NOT EXISTS] name [WITH] [SCHEMA s] [CASCADE]     DROP EXTENSION [IF EXISTS] name     COMMENT ON EXTENSION name IS '…'
"""

from dsdb.sql.parse.object_statements import take_cascade
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.word_reader import Words


class ExtensionStatement(Definition, frozen=True, kw_only=True):
    """One of them.  is_optional: IF [NOT] EXISTS; text: the schema or the comment."""

    verb: str
    name: str
    is_optional: bool = False
    text: str | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "COMMENT" if self.verb == "COMMENT" else f"{self.verb} EXTENSION"


def parse_extension(words: Words, verb: str) -> ExtensionStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    if verb == "COMMENT" and words.take("ON", "EXTENSION"):
        name = words.word()
        words.expect("IS")
        text = None if words.take("NULL") else words.string()
        words.end()
        return ExtensionStatement(verb=verb, name=name, text=text)
    if verb not in ("CREATE", "DROP") or not words.take("EXTENSION"):
        return None
    is_optional, name = words.take("IF", "EXISTS") if verb == "DROP" else words.take("IF", "NOT", "EXISTS"), words.word()
    words.take("WITH")
    schema = words.word() if words.take("SCHEMA") else None
    if words.take("VERSION"):
        words.index += bool(words.peek())
    take_cascade(words)
    return ExtensionStatement(verb=verb, name=name, is_optional=is_optional, text=schema)
