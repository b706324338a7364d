"""Parses the statements about extensions that dumps and migrations have for languages.  dsdb has these languages built in.

CREATE EXTENSION [IF NOT EXISTS] name [WITH] [SCHEMA pg_catalog] [CASCADE]
COMMENT ON EXTENSION name IS 'text'
"""

from copy import copy

from dsdb.sql.errors import FeatureNotSupportedError
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.word_reader import Words

LANGUAGE_EXTENSIONS = {
    "plpgsql": "PL/pgSQL procedural language",
    "plpython3u": "PL/Python3U untrusted procedural language",
    "plpyarrow": "Python over Arrow arrays, an untrusted procedural language",
}
"""Their comments, by name."""


class ExtensionStatement(Definition, frozen=True, kw_only=True):
    """CREATE EXTENSION, or COMMENT ON EXTENSION with the comment that it has."""

    name: str
    is_comment: bool = False

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "COMMENT" if self.is_comment else "CREATE EXTENSION"


def parse_extension(words: Words, verb: str) -> ExtensionStatement | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if (verb, words.peek()) != ("CREATE", "EXTENSION") and (verb, words.peek(), words.after(1)) != ("COMMENT", "ON", "EXTENSION"):
        return None
    words = copy(words)  # another parser refuses other extensions
    words.take("ON")
    words.expect("EXTENSION")
    words.take("IF", "NOT", "EXISTS")
    if (name := words.word()) not in LANGUAGE_EXTENSIONS:
        return None
    if verb == "COMMENT":
        words.expect("IS")
        if words.take("NULL") or words.string() != LANGUAGE_EXTENSIONS[name]:
            raise FeatureNotSupportedError(f'the comment on extension "{name}" cannot be changed')
    else:
        words.take("WITH")
        if words.take("SCHEMA") and words.word() != "pg_catalog":
            raise FeatureNotSupportedError(f'extension "{name}" must be installed in schema "pg_catalog"')
        words.take("CASCADE")
    words.end()
    return ExtensionStatement(name=name, is_comment=verb == "COMMENT")
