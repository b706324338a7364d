"""Turns tokens into lexemes.  A configuration sends words to the Snowball stemmer of its language, and lowers the case of other tokens.

The stemmers are those of Snowball 2.2, as in PostgreSQL 15 to 17.  Later ones give other stems, which stored documents would lack.
"""

import importlib
import re
from collections.abc import Iterable, Iterator, Sequence
from functools import cache, lru_cache
from importlib import resources
from itertools import chain
from typing import Any, TypeAlias

import msgspec

from dsdb.sql.functions.extensions.accents import unaccent
from dsdb.sql.functions.search.tokens import BLANK, TAG, TOKEN_TYPES, stretches_of, tokens_of
from dsdb.sql.text.unicode import initcap, lower
from dsdb.sql.types.search.configurations import CONFIGURATIONS, SIMPLE
from dsdb.sql.types.search.dictionaries import UNACCENT, dictionary_rules
from dsdb.sql.types.search.documents import LEXEME_BYTES_MAX

SPLIT_CHARS = 64 << 10
"""A long text is split into words so much at a time."""
_OTHER_BLANK = re.compile(r"[^\S \n]")
_BLANK = re.compile(r"\s")
CACHED_WORDS_MAX = 65_536
"""Size of the cache of stems, and of each cache of a configuration's words."""
CACHED_WORD_CHARS_MAX = 40
CACHED_CONFIGURATIONS_MAX = 4
_STEMMED_BYTES_MAX = 1_000

UNKNOWN_WORD = ""
"""Stands for the lexeme of a token that no dictionary knows.  Unlike a stop word, it gets no position."""
TokenMapping: TypeAlias = tuple[tuple[str, tuple[str, ...]], ...]
"""Types of tokens, each with its dictionaries."""
_ASCII_WORDS = ("asciiword", "asciihword", "hword_asciipart")
_OTHER_WORDS = ("word", "hword", "hword_part")
_IGNORED = (BLANK, TAG, "protocol", "entity")
_WITH_ENGLISH = ("hindi", "russian")
"""Languages in which words of ASCII letters count as English."""


def mapping_of(configuration: str) -> TokenMapping:
    """Return the mapping of a built-in configuration, or the one that `value_of_mapping` has written."""
    if configuration not in CONFIGURATIONS:
        return msgspec.json.decode(configuration, type=TokenMapping)
    found = {kind: SIMPLE for kind in TOKEN_TYPES if kind not in _IGNORED}
    if configuration != SIMPLE:
        found |= dict.fromkeys(_OTHER_WORDS, f"{configuration}_stem")
        found |= dict.fromkeys(_ASCII_WORDS, "english_stem" if configuration in _WITH_ENGLISH else f"{configuration}_stem")
    return tuple([(kind, (name,)) for kind, name in found.items()])


def value_of_mapping(mapping: TokenMapping) -> str:
    """Return the value that functions take for a user's configuration."""
    return msgspec.json.encode(mapping).decode()


@lru_cache(len(CONFIGURATIONS))
def dictionaries_of(configuration: str) -> dict[str, tuple[str, ...]]:
    """Return the dictionaries for each type of token that is not ignored."""
    return dict(mapping_of(configuration))


@cache
def stop_words() -> dict[str, frozenset[str]]:
    """Return the words that are not searched for, by language."""
    sections = resources.files(__package__).joinpath("stop_words.txt").read_text("utf-8").split("\n[")[1:]
    return {language: frozenset(words.split()) for language, _, words in [section.partition("]") for section in sections]}


def lexeme_of(dictionaries: Sequence[str], token: str) -> str | None:
    """Return the lexeme of a token; None for a stop word, or UNKNOWN_WORD.  A dictionary of UNACCENT changes a token and passes it on."""
    for rules in map(dictionary_rules, dictionaries):
        if rules.template == UNACCENT:
            token = unaccent(token)
        elif not (word := lower(token)) or word in stop_words().get(rules.stop_words, ()):
            return None
        elif rules.accepts:
            return word if rules.template == SIMPLE or len(token.encode()) > _STEMMED_BYTES_MAX else _stem(rules.language, word)
    return UNKNOWN_WORD


@lru_cache(CACHED_WORDS_MAX)
def _stem(language: str, word: str) -> str:
    # A stemmer has state, and DuckDB calls from several threads, so each word gets its own.
    stem: str = _stemmer(language)().stemWord(word)
    return stem or word


@cache
def _stemmer(language: str) -> Any:
    """Return the class of a language.  The package's own factory would prefer any installed version of PyStemmer."""
    return getattr(importlib.import_module(f"snowballstemmer.{language}_stemmer"), f"{initcap(language)}Stemmer")


def is_too_long(token: str) -> bool:
    """Tell whether a token is ignored for its length."""
    return len(token) > LEXEME_BYTES_MAX // 4 and len(token.encode()) > LEXEME_BYTES_MAX


class Analyzer(dict[str, list[str | None]]):
    """Finds the lexemes of texts in one configuration.  As a mapping, it caches those of each run of characters between blanks."""

    def __init__(self, configuration: str) -> None:
        self._dictionaries = dictionaries_of(configuration)
        self._needs_all = BLANK in self._dictionaries or TAG in self._dictionaries

    def __call__(self, text: str) -> list[str | None]:
        """Return the lexeme at each position of a text; None for a stop word."""
        return list(self.each(text))

    def each(self, text: str) -> Iterator[str | None]:
        """Do the same without a list, for a text of any length."""
        # The path `..` ends at a blank.  Python knows more blanks than the parser, and would take a tag for one.
        if self._needs_all or (".." in text and ("..<" in text or _OTHER_BLANK.search(text))):
            return self._lexemes(text)
        return chain.from_iterable(self._of_runs(text))

    def _of_runs(self, text: str) -> Iterator[Iterable[str | None]]:
        for kind, start, end in stretches_of(text) if "<" in text else [(None, 0, len(text))]:
            at = start if kind is None else end
            while at < end:
                blank = _BLANK.search(text, at + SPLIT_CHARS, end) if at + SPLIT_CHARS < end else None
                runs = text[at : blank.start() if blank else end].split()
                if at == start and text[at] in ".~":
                    # A path such as ./a or ~a is a token at the start, but not after a blank.
                    yield self._lexemes(runs.pop(0))
                yield chain.from_iterable(map(self.__getitem__, runs))
                at = blank.start() if blank else end

    def __missing__(self, run: str) -> list[str | None]:
        lexemes = list(self._lexemes(f" {run}"))
        if len(run) <= CACHED_WORD_CHARS_MAX:
            if len(self) >= CACHED_WORDS_MAX:
                self.clear()
            self[run] = lexemes
        return lexemes

    def _lexemes(self, text: str) -> Iterator[str | None]:
        dictionaries = self._dictionaries
        found = (lexeme_of(dictionaries[kind], token) for kind, token in tokens_of(text) if kind in dictionaries and not is_too_long(token))
        return (lexeme for lexeme in found if lexeme != UNKNOWN_WORD)


@lru_cache(CACHED_CONFIGURATIONS_MAX)
def analyzer_of(configuration: str) -> Analyzer:
    """Return the analyzer of a configuration."""
    return Analyzer(configuration)
