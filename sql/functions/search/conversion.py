"""Makes documents and queries from texts and JSON: to_tsvector(), to_tsquery() and their relatives."""

import json
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import lru_cache, partial
from itertools import chain, islice, repeat
from typing import Any

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, ProgramLimitError, UndefinedObjectError
from dsdb.sql.functions.extensions.accents import unaccent
from dsdb.sql.functions.registry import Volatility, define
from dsdb.sql.functions.search.dictionaries import UNKNOWN_WORD, analyzer_of, lexeme_of, mapping_of
from dsdb.sql.functions.search.tokens import PARSER_OID, TOKEN_TYPES, tokens_of
from dsdb.sql.text.names import name_parts, quoted_name
from dsdb.sql.types.array_format import text_of_items
from dsdb.sql.types.search.configurations import CONFIGURATIONS, DEFAULT_CONFIGURATION, configuration_named
from dsdb.sql.types.search.dictionaries import UNACCENT, dictionary_rules
from dsdb.sql.types.search.documents import DOCUMENT_BYTES_MAX, PLACES_MAX, POSITION_MAX, checked_size, quoted_lexeme
from dsdb.sql.types.search.queries import AND, PHRASE, query_text
from dsdb.sql.types.search.query_syntax import CACHED_QUERIES_MAX, query_of_words, read_query, read_web_query

JSON_SCALAR = re.compile(r'(?P<string>"(?:[^"\\]|\\.)*+")(?P<key>\s*:)?|(?P<numeric>[-0-9][-+.eE0-9]*)|(?P<boolean>true|false)')
"""Matches the keys and values in a valid text of JSON.  The name of the last group is their kind."""
_ENTRY_BYTES_MIN = 4
"""Space for the positions of a lexeme that occurs once."""
_JSON_KINDS = ("string", "numeric", "boolean", "key")
_KINDS_HINT = 'Possible values are: "string", "numeric", "boolean", "key", and "all".'
_TYPE_NUMBERS = {kind: str(number) for number, kind in enumerate(TOKEN_TYPES, start=1)}

CONFIGURATION_CALL = "CONFIGURATION"
DICTIONARY_CALL = "DICTIONARY"
define_with_default = partial(
    define, duckdb="{udf}", setting=DEFAULT_CONFIGURATION, setting_reader="CONFIGURATION_SETTING", volatility=Volatility.STABLE
)
"""Defines a function whose `evaluate` takes the session's configuration as a last argument."""


def define_configured(name: str, arguments: str, result: str, evaluate: Callable[..., Any]) -> None:
    """Define a function with a configuration as its first argument, and without one, where it reads the session's setting."""
    define(f"{name}(regconfig, {arguments}) -> {result}", duckdb="{udf}", evaluate=evaluate)
    define_with_default(f"{name}({arguments}) -> {result}", evaluate=lambda *values: evaluate(values[-1], *values[:-1]))


@lru_cache(CACHED_QUERIES_MAX)
def _own_value(text: str, values: str) -> str:
    """Return the value of a user's configuration or dictionary, and any other name as it is.  values: by their names, as JSON."""
    found: str = json.loads(values).get(".".join(map(quoted_name, name_parts(text))), text)
    return found


def _configuration(text: str, values: str) -> str:
    return configuration_named(text) if (found := _own_value(text, values)) == text else found


def _built_in(configuration: str) -> str:
    if configuration not in CONFIGURATIONS:
        raise FeatureNotSupportedError(
            "get_current_ts_config() supports only built-in configurations", hint=f"SHOW {DEFAULT_CONFIGURATION}."
        )
    return configuration


def to_tsvector(configuration: str, text: str = "", *more: str) -> str:
    """Return the document of a text, or of several that follow each other.  Raises ProgramLimitError."""
    analyze = analyzer_of(configuration).each
    return _document(chain(analyze(text), *map(analyze, more)) if more else analyze(text))


def _document(given: Iterator[str | None]) -> str:
    entries: dict[str, str] = {}
    lexemes = list(islice(given, PLACES_MAX))
    if len(lexemes) < PLACES_MAX:
        # No limit applies, so the text is built directly.
        for position, lexeme in enumerate(lexemes, start=1):
            if lexeme is not None:
                entries[lexeme] = f"{entries[lexeme]},{position}" if lexeme in entries else f":{position}"
    else:
        entries = {lexeme: ":" + ",".join(map(str, found)) for lexeme, found in _positions(chain(lexemes, given)).items()}
    if "'" in (characters := "".join(entries)) or "\\" in characters:
        return checked_size(" ".join([quoted_lexeme(lexeme) + entries[lexeme] for lexeme in sorted(entries)]))
    return checked_size(" ".join([f"'{lexeme}'{entries[lexeme]}" for lexeme in sorted(entries)]))


def _positions(lexemes: Iterator[str | None]) -> dict[str, list[int]]:
    """Return the positions that a document keeps of each lexeme.  Raises ProgramLimitError once it is far too large."""
    positions: dict[str, list[int]] = {}
    size = 0
    for position, lexeme in zip(chain(range(1, POSITION_MAX), repeat(POSITION_MAX)), lexemes):
        if lexeme is None:
            continue
        if (found := positions.get(lexeme)) is None:
            positions[lexeme], size = [position], size + len(lexeme) + _ENTRY_BYTES_MIN
            if size > 2 * DOCUMENT_BYTES_MAX:
                raise ProgramLimitError(f"string is too long for tsvector (more than {size} bytes, max {DOCUMENT_BYTES_MAX} bytes)")
        elif found[-1] != position and len(found) < PLACES_MAX - 1:
            found.append(position)
    return positions


def _json_document(configuration: str, text: str, kinds: Collection[str] = ("string",)) -> str:
    """Return the document of some kinds of values.  A free position follows each value, so that no phrase spans two."""
    analyze = analyzer_of(configuration)
    lexemes: list[str | None] = []
    for found in JSON_SCALAR.finditer(text):
        if found.lastgroup in kinds:
            added = analyze(found[0] if found["string"] is None else json.loads(found["string"]))
            lexemes += [*added, None] if any(added) else added
    return _document(iter(lexemes))


def _json_kinds(text: str) -> Collection[str]:
    given = json.loads(text)
    if isinstance(given, dict):
        raise InvalidParameterError("wrong flag type, only arrays and scalars are allowed")
    kinds: list[str] = []
    for kind in given if isinstance(given, list) else [given]:
        if not isinstance(kind, str):
            raise InvalidParameterError("flag array element is not a string", hint=_KINDS_HINT)
        if kind.lower() not in (*_JSON_KINDS, "all"):
            raise InvalidParameterError(f'wrong flag in flag array: "{kind}"', hint=_KINDS_HINT)
        kinds += _JSON_KINDS if kind.lower() == "all" else [kind.lower()]
    return kinds


def _lexize(dictionary: str, token: str) -> tuple[str, ...] | None:
    """Return the lexemes of a token; None if the dictionary does not know it."""
    if dictionary_rules(dictionary).template == UNACCENT:
        return None if unaccent(token) == token else (unaccent(token),)
    return () if (lexeme := lexeme_of([dictionary], token)) is None else None if lexeme == UNKNOWN_WORD else (lexeme,)


def check_parser(parts: Sequence[str]) -> None:
    """Check the dotted name or the oid of a parser.  There is only one.  Raises UndefinedObjectError."""
    if list(parts) not in (["default"], ["pg_catalog", "default"], [str(PARSER_OID)]):
        raise UndefinedObjectError(f'text search parser "{".".join(parts)}" does not exist')


def _type_rows(parser: str | int) -> Iterator[Sequence[str | None]]:
    check_parser(name_parts(str(parser)))
    return ((_TYPE_NUMBERS[kind], kind, description) for kind, description in TOKEN_TYPES.items())


def _token_rows(parser: str | int, text: str) -> Iterator[Sequence[str | None]]:
    check_parser(name_parts(str(parser)))
    return ((_TYPE_NUMBERS[kind], token) for kind, token in tokens_of(text))


def _debug_rows(configuration: str, text: str) -> Iterator[Sequence[str | None]]:
    mapping = dict(mapping_of(configuration))
    for kind, token in tokens_of(text):
        values = mapping.get(kind, ())
        names = [quoted_name(dictionary_rules(value).name) for value in values]
        found = ((name, text_of_items(lexemes)) for name, value in zip(names, values) if (lexemes := _lexize(value, token)) is not None)
        yield kind, TOKEN_TYPES[kind], token, text_of_items(names), *next(found, (None, None))


def _packed(rows: Callable[..., Iterator[Sequence[str | None]]]) -> Callable[..., str]:
    """Return the rows of a set-returning function as a JSON array, which the binder unpacks."""
    return lambda *arguments: msgspec.json.encode(list(rows(*arguments))).decode()


_QUERY_READERS: dict[str, Callable[[str, str], str]] = {
    "to_tsquery": lambda configuration, text: query_text(read_query(text, analyzer_of(configuration))),
    "plainto_tsquery": lambda configuration, text: query_text(query_of_words(analyzer_of(configuration)(text), AND)),
    "phraseto_tsquery": lambda configuration, text: query_text(query_of_words(analyzer_of(configuration)(text), PHRASE)),
    "websearch_to_tsquery": lambda configuration, text: query_text(read_web_query(text, analyzer_of(configuration))),
}
plainto_tsquery = lru_cache(CACHED_QUERIES_MAX)(_QUERY_READERS["plainto_tsquery"])

define_configured("to_tsvector", "text", "tsvector", to_tsvector)
for _code in ("json", "jsonb"):
    define_configured("to_tsvector", _code, "tsvector", _json_document)
    define_configured(
        f"{_code}_to_tsvector", f"{_code}, jsonb", "tsvector", lambda name, text, kinds: _json_document(name, text, _json_kinds(kinds))
    )
for _name, _read in _QUERY_READERS.items():
    define_configured(_name, "text", "tsquery", lru_cache(CACHED_QUERIES_MAX)(_read))
define_with_default("get_current_ts_config() -> regconfig", evaluate=_built_in)
define(f"{CONFIGURATION_CALL}(text, text) -> regconfig", duckdb="{udf}", evaluate=_configuration)
define(f"{DICTIONARY_CALL}(text, text) -> text", duckdb="{udf}", evaluate=_own_value, since=5)
define("ts_lexize(text, text) -> text[]", duckdb="{udf}", evaluate=_lexize, since=3)
for _code in ("text", "oid"):
    define(f"TS_TOKEN_TYPE({_code}) -> text", duckdb="{udf}", evaluate=_packed(_type_rows))
    define(f"TS_PARSE({_code}, text) -> text", duckdb="{udf}", evaluate=_packed(_token_rows))
define_configured("TS_DEBUG", "text", "text", _packed(_debug_rows))
