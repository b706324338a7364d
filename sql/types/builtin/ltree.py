"""The types of the extension ltree: paths of labels, and two kinds of patterns for them.  A value is its text as PostgreSQL prints it.

    LTREE        Top.Science.Astronomy
    LQUERY       Top.*{0,2}.!sport*@|games.*        a pattern for the whole path, level by level
    LTXTQUERY    Astro* & !( pictures% | maps )     labels that the path has anywhere

Labels are those of PostgreSQL 16, which added hyphens and lengths above 255.

Not here: functions and operators (`dsdb.sql.functions.extensions.ltree`).
"""

import functools
import re
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from dsdb.sql.errors import NameTooLongError, ProgramLimitError, SqlSyntaxError
from dsdb.sql.text.characters import WORD_BLANKS
from dsdb.sql.text.unicode import UNASSIGNED, category, lower
from dsdb.sql.types.encodings import decode_value
from dsdb.sql.types.sql_type import SqlType, TypeDefinition, TypeName, define_types
from dsdb.sql.types.unicode_letters import OTHER_LETTERS

LEVELS_MAX = 65_535
_LABEL_CHARS_MAX = 1_000
_TERMS_MAX = 10_000
"""Words and operators in an LTXTQUERY.  Printing takes quadratic time."""
_PATTERNS_CACHED_MAX = 256
_VERSION = b"\x01"
"""First byte of the binary forms, before the text."""
_FLAGS = "%@*"
_PRECEDENCE = {"(": 0, "|": 1, "&": 2, "!": 3}


class Word(NamedTuple):
    """A pattern for one label.  flags: `*` for a prefix, `@` for any case, `%` for the parts between underscores."""

    text: str
    flags: str

    def __str__(self) -> str:
        return self.text + self.flags

    def matches(self, label: str) -> bool:
        """Tell whether a label fits."""
        text, label = (lower(self.text), lower(label)) if "@" in self.flags else (self.text, label)
        fits = str.startswith if "*" in self.flags else str.__eq__
        if "%" in self.flags:
            return all(any(fits(part, wanted) for part in label.split("_")) for wanted in text.split("_") if wanted)
        return fits(label, text)


class Level(NamedTuple):
    """A part of an LQUERY: from `least` to `most` labels that fit one of the words, or none if it is negated.  `*` has no words."""

    words: tuple[Word, ...]
    is_negated: bool
    least: int
    most: int
    has_count: bool

    def __str__(self) -> str:
        bounds = f"{self.least or ''},{'' if self.most == LEVELS_MAX else self.most}" if self.least != self.most else str(self.least)
        count = f"{{{bounds}}}" if self.has_count and (self.words or bounds != ",") else ""
        return "!" * self.is_negated + ("|".join(map(str, self.words)) or "*") + count

    def matches(self, label: str) -> bool:
        """Tell whether a label fits."""
        return not self.words or any(word.matches(label) for word in self.words) != self.is_negated


def labels_of(path: str) -> list[str]:
    """Return the labels of an LTREE."""
    return path.split(".") if path else []


def checked_path(text: str) -> str:
    """Return a text that is an LTREE.  Raises SqlSyntaxError, NameTooLongError, ProgramLimitError."""
    _check_levels(text, "ltree labels")
    for label in labels_of(text):
        _check_label(label, "ltree", text)
    return text


@functools.lru_cache(_PATTERNS_CACHED_MAX)
def levels_of(text: str) -> tuple[Level, ...]:
    """Parse an LQUERY.  Raises as `checked_path` does."""
    _check_levels(text, "lquery items")
    return tuple([_level(part, text) for part in text.split(".")])


def _level(part: str, whole: str) -> Level:
    found = re.fullmatch(r"(?:\*|(!?)([^{]+))(\{(?=[0-9,])([0-9]*)(,?)([0-9]*)\})?", part)
    if found is None:
        raise _syntax_error("lquery", whole)
    words = tuple([_word(each, "lquery", whole) for each in found[2].split("|")]) if found[2] else ()
    if not found[3]:
        return Level(words, bool(found[1]), 1, 1, False) if words else Level((), False, 0, LEVELS_MAX, False)
    least = _count(found[4] or "0")
    most = _count(found[6]) if found[6] else LEVELS_MAX if found[5] else least
    if least > most:
        raise SqlSyntaxError("lquery syntax error", detail=f"Low limit ({least}) is greater than high limit ({most}).")
    return Level(words, bool(found[1]), least, most, True)


def _count(digits: str) -> int:
    if float(digits) > LEVELS_MAX:
        raise ProgramLimitError("lquery syntax error", detail=f"A limit exceeds the maximum allowed ({LEVELS_MAX}).")
    return int(float(digits))


@functools.lru_cache(_PATTERNS_CACHED_MAX)
def terms_of(text: str) -> tuple[Word | str, ...]:
    """Parse an LTXTQUERY into its words and operators, each operator after its operands.  Raises as `checked_path` does."""
    return postfix_terms(text, WORD_BLANKS, lambda token: _word(token, "ltxtquery", text), lambda: _syntax_error("ltxtquery", text))


def postfix_terms[T](text: str, blanks: str, operand: Callable[[str], T], error: Callable[[], SqlSyntaxError]) -> tuple[T | str, ...]:
    """Parse a condition with `!`, `&`, `|` and parentheses.  operand: reads any other token, and returns no str."""
    terms, waiting, wants_operand = list[T | str](), ["("], True
    for token in [*re.findall(f"[!&|()]|[^{blanks}!&|()]+", text), ")"]:
        if not waiting or wants_operand == (token in ("&", "|", ")")):
            raise error()
        if token in ("!", "("):
            waiting.append(token)
        elif wants_operand:
            terms.append(operand(token))
        else:
            while _PRECEDENCE[waiting[-1]] >= _PRECEDENCE.get(token, 1):
                terms.append(waiting.pop())
            waiting = waiting[:-1] if token == ")" else [*waiting, token]
        wants_operand = token in _PRECEDENCE
        if len(terms) + len(waiting) > _TERMS_MAX:
            raise ProgramLimitError(f"a query can have at most {_TERMS_MAX} words and operators")
    if waiting:
        raise error()
    return tuple(terms)


def is_satisfied(terms: Sequence[object], test: Callable[[Any], bool]) -> bool:
    """Evaluate a result of `postfix_terms`.  test: evaluates an operand."""
    stack: list[bool] = []
    for term in terms:
        if not isinstance(term, str):
            stack.append(test(term))
        elif term == "!":
            stack[-1] = not stack[-1]
        else:
            stack[-2:] = [(all if term == "&" else any)(stack[-2:])]
    return stack[0]


def infix_text(terms: Sequence[object]) -> str:
    """Print a result of `postfix_terms` as PostgreSQL does."""
    # Each operand's text, and its outermost operator.
    stack: list[tuple[str, str]] = []
    for term in terms:
        if not isinstance(term, str):
            stack.append((str(term), ""))
        elif term == "!":
            operand, inner = stack.pop()
            stack.append((f"!( {operand} )" if inner else f"!{operand}", term))
        else:
            stack[-2:] = [(f" {term} ".join([f"( {operand} )" if inner == "|" else operand for operand, inner in stack[-2:]]), term)]
    return stack[0][0]


def _word(text: str, type_name: str, whole: str) -> Word:
    label = text.rstrip(_FLAGS)
    _check_label(label, type_name, whole)
    return Word(label, "".join([flag for flag in _FLAGS if flag in text]))


def _check_label(label: str, type_name: str, whole: str) -> None:
    if not label or not all(map(_is_letter, re.findall(r"[^A-Za-z0-9_-]", label))):
        raise _syntax_error(type_name, whole)
    if len(label) > _LABEL_CHARS_MAX:
        raise NameTooLongError("label string is too long", detail=f"Label length is {len(label)}, must be at most {_LABEL_CHARS_MAX}.")


def _is_letter(character: str) -> bool:
    # Released versions stored the letters of later versions of Unicode, if their Python knew them.
    return category(character).startswith(("L", UNASSIGNED)) or any(ord(character) in each for each in OTHER_LETTERS)


def _check_levels(text: str, what: str) -> None:
    if (count := text.count(".") + 1) > LEVELS_MAX:
        raise ProgramLimitError(f"number of {what} ({count}) exceeds the maximum allowed ({LEVELS_MAX})")


def _syntax_error(type_name: str, text: str) -> SqlSyntaxError:
    return SqlSyntaxError(f'{type_name} syntax error in "{text[:80]}"', hint="A label has letters, digits, underscores and hyphens.")


class _Labels(TypeDefinition):
    """One of the three types.  read: returns the value of a text."""

    extension = "ltree"
    has_equality = False

    def __init__(self, name: TypeName, entry: str, read: Callable[[str], str]) -> None:
        super().__init__(name, name.name.lower(), entry)
        self._read = read

    def parse(self, text: str, type_: SqlType) -> str:
        return self._read(text)

    def sender(self, type_: SqlType) -> Callable[[Any], bytes]:
        return lambda value: _VERSION + value.encode()

    def receiver(self, type_: SqlType) -> Callable[[bytes], str]:
        return self._receive

    def _receive(self, data: bytes) -> str:
        if data[:1] != _VERSION:
            raise ValueError(f"no {self.sql_name} of a known version")
        return self._read(decode_value(data[1:]))


class _Path(_Labels):
    has_equality = has_one_spelling = True

    def key_bytes(self, type_: SqlType) -> Callable[[Any], bytes]:
        # Paths sort label by label, but a dot would sort after a hyphen.
        return lambda path: path.replace(".", " ").encode()

    def duckdb_key(self, text: str, type_: SqlType) -> str:
        return f"encode(replace({text}, '.', ' '))"


define_types(
    _Path(TypeName.LTREE, "ltree 13140 13141 -1 U f i x 0 13142 13143 13144 13145", checked_path),
    _Labels(TypeName.LQUERY, "lquery 13150 13151 -1 U f i x 0 13152 13153 13154 13155", lambda text: ".".join(map(str, levels_of(text)))),
    _Labels(TypeName.LTXTQUERY, "ltxtquery 13160 13161 -1 U f i x 0 13162 13163 13164 13165", lambda text: infix_text(terms_of(text))),
)
