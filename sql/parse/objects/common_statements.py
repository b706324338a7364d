"""Parses the statements that all kinds of objects have.

DROP kind [IF EXISTS] name [, …] [CASCADE | RESTRICT]
"""

from dsdb.sql.parse.object_statements import take_cascade
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.object_names import ObjectName, take_kind, take_object_names
from dsdb.sql.parse.objects.type_syntax import single_words
from dsdb.sql.parse.word_reader import Words


class DropObjects(Definition, frozen=True, kw_only=True):
    """DROP."""

    names: tuple[ObjectName, ...]
    if_exists: bool = False
    cascade: bool = False

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"DROP {self.names[0].kind}"


def parse_common(words: Words, verb: str, sql: str) -> Definition | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    if verb != "DROP" or words.peek() not in ("FUNCTION", "PROCEDURE", "ROUTINE"):
        return None
    words = single_words(words)
    kind, if_exists = take_kind(words), words.take("IF", "EXISTS")
    assert kind is not None, "as seen"
    return DropObjects(names=take_object_names(words, kind, sql), if_exists=if_exists, cascade=take_cascade(words))
