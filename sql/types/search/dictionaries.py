"""The values by which mappings and functions name text search dictionaries.

    english_stem                                              a built-in one
    '16390'::regdictionary snowball german - t 'my_stems'     a user's: its oid, all that decides on its lexemes, and its name

So functions need no catalogue.  The second form counts as a stored text, which gives dependencies, and new ids in a restore.
"""

import re
from collections.abc import Sequence
from functools import lru_cache
from typing import NamedTuple

from dsdb.sql.errors import UndefinedObjectError
from dsdb.sql.text.names import name_parts
from dsdb.sql.types.search.configurations import CONFIGURATIONS, SIMPLE
from dsdb.sql.types.sql_type import SqlType, TypeName

UNACCENT, SNOWBALL = "unaccent", "snowball"
DICTIONARIES = {SIMPLE: 3_765, UNACCENT: 13_399} | {f"{name}_stem": oid - 1 for name, oid in CONFIGURATIONS.items() if name != SIMPLE}
"""The oids of the built-in ones, by name."""
REGDICTIONARY = SqlType(TypeName.REGDICTIONARY)
NO_LANGUAGE = "-"
CACHED_DICTIONARIES_MAX = 256
_VALUE = re.compile(r"'(\d{1,10})'::regdictionary (simple|snowball|unaccent) ([a-z-]+) ([a-z-]+) ([tf]) '(.*)'", re.DOTALL | re.ASCII)


class DictionaryRules(NamedTuple):
    """A dictionary.  language: of its stemmer; stop_words: their language; accepts: it knows all other words too."""

    oid: int
    name: str
    template: str
    language: str
    stop_words: str
    accepts: bool

    def __str__(self) -> str:
        rules = f"{self.template} {self.language} {self.stop_words} {'t' if self.accepts else 'f'}"
        return f"'{self.oid}'::regdictionary {rules} '" + self.name.replace("'", "''") + "'"


def dictionary_named(parts: Sequence[str]) -> str:
    """Return the built-in dictionary for a dotted name.  That of an extension may have any schema.  Raises UndefinedObjectError."""
    *schema, name = parts
    if name not in DICTIONARIES or (name != UNACCENT and schema not in ([], ["pg_catalog"])):
        raise UndefinedObjectError(f'text search dictionary "{".".join(parts)}" does not exist')
    return name


@lru_cache(CACHED_DICTIONARIES_MAX)
def dictionary_rules(value: str) -> DictionaryRules:
    """Read a value, or the dotted name of a built-in dictionary.  Raises UndefinedObjectError."""
    if (found := _VALUE.fullmatch(value)) and (found[2] != SNOWBALL or f"{found[3]}_stem" in DICTIONARIES):
        return DictionaryRules(int(found[1]), found[6].replace("''", "'"), found[2], found[3], found[4], found[5] == "t")
    name = dictionary_named(name_parts(value))
    template, language = (name, NO_LANGUAGE) if name in (SIMPLE, UNACCENT) else (SNOWBALL, name.removesuffix("_stem"))
    return DictionaryRules(DICTIONARIES[name], name, template, language, language, accepts=True)
