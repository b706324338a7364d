"""Parses the statements that all kinds of objects have.

    DROP kind [IF EXISTS] name [, …] [CASCADE | RESTRICT]
    ALTER kind name OWNER TO role | RENAME TO name | SET SCHEMA schema
    COMMENT ON kind name IS 'text' | NULL

Not here: GRANT (`roles.grant_statements`).
"""

from dsdb.sql.parse.object_statements import take_cascade
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.object_names import NAMINGS, Naming, ObjectName, take_kind, take_object_name, take_object_names
from dsdb.sql.parse.objects.type_syntax import single_words
from dsdb.sql.parse.word_reader import Words

_TABLES = ("TABLE", "VIEW", "MATERIALIZED VIEW")
_OWN_SYNTAX = {"DROP": ("DATABASE", "ROLE"), "ALTER": (*_TABLES, "SEQUENCE", "ROLE"), "COMMENT": _TABLES}
"""By verb, the kinds for which the statement has more forms, and another module."""


class DropObjects(Definition, frozen=True, kw_only=True):
    """DROP."""

    names: tuple[ObjectName, ...]
    if_exists: bool = False
    cascade: bool = False

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"DROP {self.names[0].kind}"


class AlterObject(Definition, frozen=True, kw_only=True):
    """ALTER with one of OWNER TO owner, RENAME TO new_name and SET SCHEMA schema."""

    name: ObjectName
    owner: str | None = None
    new_name: str | None = None
    schema: str | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"ALTER {self.name.kind}"


class CommentOnObject(Definition, frozen=True, kw_only=True):
    """COMMENT ON.  text: None for no comment."""

    name: ObjectName
    text: str | None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "COMMENT"


def parse_common(words: Words, verb: str, sql: str) -> Definition | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    if verb not in _OWN_SYNTAX:
        return None
    words = single_words(words)
    kind = take_kind(words) if verb != "COMMENT" or words.take("ON") else None
    if kind is None or kind in _OWN_SYNTAX[verb]:
        return None
    if verb == "DROP":
        if_exists = words.take("IF", "EXISTS")
        return DropObjects(names=take_object_names(words, kind, sql), if_exists=if_exists, cascade=take_cascade(words))
    name = take_object_name(words, kind, sql)
    found = _parse_alter(words, name) if verb == "ALTER" else _parse_comment(words, name)
    if found is not None:
        words.end()
    return found


def _parse_alter(words: Words, name: ObjectName) -> AlterObject | None:
    naming = NAMINGS[name.kind]
    if words.take("RENAME", "TO"):
        return AlterObject(name=name, new_name=words.word())
    if naming is not Naming.ON_TABLE and words.take("OWNER", "TO"):
        return AlterObject(name=name, owner=words.word())
    if naming in (Naming.DOTTED, Naming.SIGNATURE) and words.take("SET", "SCHEMA"):
        return AlterObject(name=name, schema=words.word())
    if name.kind == "SCHEMA":
        raise words.error()
    return None


def _parse_comment(words: Words, name: ObjectName) -> CommentOnObject:
    words.expect("IS")
    return CommentOnObject(name=name, text=None if words.take("NULL") else words.string() or None)
