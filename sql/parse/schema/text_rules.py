"""Parses the statements about collations, and text search configurations and dictionaries.

CREATE COLLATION [IF NOT EXISTS] name (option [= value], …) | FROM other        ALTER COLLATION name REFRESH VERSION
CREATE TEXT SEARCH CONFIGURATION name (COPY = other | PARSER = default)
ALTER TEXT SEARCH CONFIGURATION name  {ADD | ALTER} MAPPING FOR type, … WITH dictionary, …
                                      ALTER MAPPING [FOR type, …] REPLACE old WITH new
                                      DROP MAPPING [IF EXISTS] FOR type, …
CREATE | ALTER TEXT SEARCH DICTIONARY name (option [= value], …)
"""

from dsdb.sql.errors import SqlSyntaxError
from dsdb.sql.parse.cursor import TableName, repeated_option
from dsdb.sql.parse.dialect.grammar import Parser
from dsdb.sql.parse.object_names import CONFIGURATION, DICTIONARY, ObjectName
from dsdb.sql.parse.phrases import is_string, take_value
from dsdb.sql.parse.schema.objects import Definition
from dsdb.sql.parse.schema.storage import StorageParameter, take_parameters


class CollationStatement(Definition, frozen=True, kw_only=True):
    """CREATE or ALTER COLLATION.  options: by their names in lower case; source: the name after FROM."""

    name: TableName
    is_refresh: bool = False
    if_not_exists: bool = False
    options: tuple[tuple[str, str], ...] = ()
    source: TableName | None = None

    @property
    def tag(self) -> str:
        """Its command tag."""
        return "ALTER COLLATION" if self.is_refresh else "CREATE COLLATION"


class CreateConfigurationStatement(Definition, frozen=True, kw_only=True):
    """CREATE TEXT SEARCH CONFIGURATION, with one of `copied` and `parser`."""

    name: TableName
    copied: TableName = ()
    parser: TableName = ()

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"CREATE {CONFIGURATION}"


class MappingStatement(Definition, frozen=True, kw_only=True):
    """ALTER … MAPPING.  action: ADD, ALTER or DROP; token_types: empty for all; replaced: the dictionary after REPLACE."""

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


class DictionaryStatement(Definition, frozen=True, kw_only=True):
    """CREATE or ALTER TEXT SEARCH DICTIONARY.  In ALTER, an option without a value is removed."""

    name: TableName
    is_new: bool
    options: tuple[StorageParameter, ...]

    @property
    def tag(self) -> str:
        """Its command tag."""
        return f"{'CREATE' if self.is_new else 'ALTER'} {DICTIONARY}"


def parse_create_collation(parser: Parser) -> CollationStatement:
    """Parse CREATE COLLATION."""
    if_not_exists, name = parser.take("IF", "NOT", "EXISTS"), parser.name()
    if parser.take("FROM"):
        return CollationStatement(name=name, if_not_exists=if_not_exists, source=parser.name())
    options = [(option, "true" if value is None else value) for option, value in take_parameters(parser)]
    if len(dict(options)) < len(options):
        raise repeated_option()
    return CollationStatement(name=name, if_not_exists=if_not_exists, options=tuple(options))


def parse_alter_collation(parser: Parser, name: ObjectName) -> CollationStatement:
    """Parse the action of ALTER COLLATION."""
    parser.expect("REFRESH", "VERSION")
    return CollationStatement(name=name.parts, is_refresh=True)


def parse_create_configuration(parser: Parser) -> CreateConfigurationStatement:
    """Parse CREATE TEXT SEARCH CONFIGURATION."""
    name = parser.name()
    parser.expect("(")
    given: dict[str, TableName] = {}
    while not given or parser.take(","):
        if (option := parser.word()) not in ("copy", "parser"):
            raise SqlSyntaxError(f'text search configuration parameter "{option}" not recognized')
        parser.expect("=")
        given[option] = (parser.string(),) if is_string(parser) else parser.name(())
    parser.expect(")")
    if len(given) > 1:
        raise SqlSyntaxError("cannot specify both PARSER and COPY options")
    return CreateConfigurationStatement(name=name, copied=given.get("copy", ()), parser=given.get("parser", ()))


def parse_mapping(parser: Parser, name: ObjectName) -> MappingStatement:
    """Parse the action of ALTER TEXT SEARCH CONFIGURATION."""
    action = parser.expect_one("ADD", "ALTER", "DROP")
    parser.expect("MAPPING")
    if_exists = action == "DROP" and parser.take("IF", "EXISTS")
    types = parser.listed(parser.word) if parser.take("FOR") else []
    replaced = parser.name() if action == "ALTER" and parser.take("REPLACE") else ()
    if not types and not replaced:
        raise parser.error()
    dictionaries: list[TableName] = []
    if action != "DROP":
        parser.expect("WITH")
        while not dictionaries or (not replaced and parser.take(",")):
            dictionaries.append(parser.name())
    return MappingStatement(
        name=name.parts, action=action, if_exists=if_exists, token_types=tuple(types), replaced=replaced, dictionaries=tuple(dictionaries)
    )


def parse_create_dictionary(parser: Parser) -> DictionaryStatement:
    """Parse CREATE TEXT SEARCH DICTIONARY."""
    return DictionaryStatement(name=parser.name(), is_new=True, options=_dictionary_options(parser))


def parse_alter_dictionary(parser: Parser, name: ObjectName) -> DictionaryStatement:
    """Parse the action of ALTER TEXT SEARCH DICTIONARY."""
    return DictionaryStatement(name=name.parts, is_new=False, options=_dictionary_options(parser))


def _dictionary_options(parser: Parser) -> tuple[StorageParameter, ...]:
    def value() -> str:
        return ".".join(parser.name(())) if parser.is_name(()) else take_value(parser)

    return tuple(parser.wrapped_list(lambda: StorageParameter(parser.word(), value() if parser.take("=") else None)))
