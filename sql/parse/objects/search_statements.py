"""Parses the statements that only text search configurations have.

CREATE TEXT SEARCH CONFIGURATION name (COPY = other | PARSER = default)
ALTER TEXT SEARCH CONFIGURATION name  {ADD | ALTER} MAPPING FOR type, … WITH dictionary, …
                                      ALTER MAPPING [FOR type, …] REPLACE old WITH new
                                      DROP MAPPING [IF EXISTS] FOR type, …
"""

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.objects.definition import Definition
from dsdb.sql.parse.objects.object_names import CONFIGURATION
from dsdb.sql.parse.objects.type_syntax import single_words
from dsdb.sql.parse.word_reader import TableName, Words


class CreateConfigurationStatement(Definition, frozen=True, kw_only=True):
    """CREATE, with one of `copied` and `parser`."""

    name: TableName
    copied: TableName = ()
    parser: TableName = ()

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"CREATE {CONFIGURATION}"


class MappingStatement(Definition, frozen=True, kw_only=True):
    """ALTER.  action: ADD, ALTER or DROP; token_types: empty for all; replaced: the dictionary after REPLACE."""

    name: TableName
    action: str
    if_exists: bool = False
    token_types: tuple[str, ...] = ()
    replaced: TableName = ()
    dictionaries: tuple[TableName, ...] = ()

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"ALTER {CONFIGURATION}"


def parse_configuration(words: Words, verb: str) -> Definition | None:
    """Parse a statement of this module; None if the statement is another one.  Raises SqlSyntaxError."""
    if verb not in ("CREATE", "ALTER") or words.peek() != "TEXT" or not (words := single_words(words)).take(*CONFIGURATION.split()):
        return None
    name = words.name()
    found = _parse_create(words, name) if verb == "CREATE" else _parse_mapping(words, name)
    words.end()
    return found


def _parse_create(words: Words, name: TableName) -> CreateConfigurationStatement:
    words.expect("(")
    given: dict[str, TableName] = {}
    while not given or words.take(","):
        if (option := words.word()) not in ("copy", "parser"):
            raise SqlSyntaxError(f'text search configuration parameter "{option}" not recognized')
        words.expect("=")
        given[option] = (words.string(),) if words.peek().startswith("'") else words.name()
    words.expect(")")
    if len(given) > 1:
        raise SqlSyntaxError("cannot specify both PARSER and COPY options")
    return CreateConfigurationStatement(name=name, copied=given.get("copy", ()), parser=given.get("parser", ()))


def _parse_mapping(words: Words, name: TableName) -> MappingStatement:
    action = next((word for word in ("ADD", "ALTER", "DROP") if words.take(word, "MAPPING")), None)
    if action is None:
        raise words.error()
    if_exists = action == "DROP" and words.take("IF", "EXISTS")
    types: list[str] = []
    while words.take("," if types else "FOR"):
        types.append(words.word())
    replaced = words.name() if action == "ALTER" and words.take("REPLACE") else ()
    if not types and not replaced:
        raise words.error()
    dictionaries: list[TableName] = []
    if action != "DROP":
        words.expect("WITH")
        while not dictionaries or (not replaced and words.take(",")):
            dictionaries.append(words.name())
    return MappingStatement(
        name=name, action=action, if_exists=if_exists, token_types=tuple(types), replaced=replaced, dictionaries=tuple(dictionaries)
    )
