"""Parses the statements that only composite types have.

CREATE TYPE name AS (attribute type, …)
ALTER TYPE name ADD ATTRIBUTE a type, DROP ATTRIBUTE [IF EXISTS] a, ALTER ATTRIBUTE a [SET DATA] TYPE type, …
ALTER TYPE name RENAME ATTRIBUTE a TO b
"""

from typing import Literal

import msgspec

from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.type_syntax import TypeText, single_words, take_type
from dsdb.sql.parse.word_reader import TableName, Words


class AttributeChange(msgspec.Struct, frozen=True):
    """A change of one attribute.  type: for ADD and ALTER.  new_name: for RENAME."""

    verb: Literal["ADD", "DROP", "ALTER", "RENAME"]
    name: str
    type: TypeText | None = None
    new_name: str = ""
    if_exists: bool = False


class CompositeStatement(Definition, frozen=True, kw_only=True):
    """CREATE TYPE, which adds attributes to an empty type, or ALTER TYPE."""

    name: TableName
    changes: tuple[AttributeChange, ...]
    is_new: bool

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "CREATE TYPE" if self.is_new else "ALTER TYPE"


def parse_composite(given: Words, verb: str, sql: str) -> CompositeStatement | None:
    """Parse such a statement; None for another one.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if verb not in ("CREATE", "ALTER") or given.peek() != "TYPE":
        return None
    words = single_words(given)
    words.expect("TYPE")
    name, changes = words.name(), list[AttributeChange]()
    if verb == "CREATE" and words.take("AS", "("):
        while not words.take(")"):
            if changes:
                words.expect(",")
            changes.append(AttributeChange("ADD", words.word(), _take_attribute_type(words, sql)))
    elif verb == "ALTER" and words.after(1) == "ATTRIBUTE":
        while not changes or (changes[0].verb != "RENAME" and words.take(",")):
            changes.append(_take_change(words, sql, is_first=not changes))
            # Both only matter for typed tables, which dsdb lacks.
            _ = words.take("CASCADE") or words.take("RESTRICT")
    else:
        return None
    words.end()
    return CompositeStatement(name=name, changes=tuple(changes), is_new=verb == "CREATE")


def _take_change(words: Words, sql: str, *, is_first: bool) -> AttributeChange:
    if is_first and words.take("RENAME", "ATTRIBUTE"):
        name = words.word()
        words.expect("TO")
        return AttributeChange("RENAME", name, new_name=words.word())
    if words.take("ADD", "ATTRIBUTE"):
        return AttributeChange("ADD", words.word(), _take_attribute_type(words, sql))
    if words.take("DROP", "ATTRIBUTE"):
        if_exists = words.take("IF", "EXISTS")
        return AttributeChange("DROP", words.word(), if_exists=if_exists)
    words.expect("ALTER", "ATTRIBUTE")
    name = words.word()
    words.take("SET", "DATA")
    words.expect("TYPE")
    return AttributeChange("ALTER", name, _take_attribute_type(words, sql))


def _take_attribute_type(words: Words, sql: str) -> TypeText:
    found = take_type(words, sql)
    if found.column:
        words.index -= 2
        raise words.error()
    return TypeText(found.text, collation=words.name()) if words.take("COLLATE") else found
