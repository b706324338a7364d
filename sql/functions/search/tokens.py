"""Splits a text into the tokens of PostgreSQL's default parser.

    foo-bar2 at a.org/x    numhword foo-bar2, hword_asciipart foo, blank, hword_numpart bar2, blank, asciiword at, blank,
                           url a.org/x, host a.org, url_path /x

A hyphenated word or a URL is followed by its parts.  The patterns match the text's outline, in which one character stands for all letters
beyond ASCII, and one for all marks.  The first pattern that matches wins.
"""

import re
from collections.abc import Iterator
from functools import lru_cache

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.text.unicode import category
from dsdb.sql.types.unicode_letters import is_alphabetic

TOKEN_TYPES = {
    "asciiword": "Word, all ASCII",
    "word": "Word, all letters",
    "numword": "Word, letters and digits",
    "email": "Email address",
    "url": "URL",
    "host": "Host",
    "sfloat": "Scientific notation",
    "version": "Version number",
    "hword_numpart": "Hyphenated word part, letters and digits",
    "hword_part": "Hyphenated word part, all letters",
    "hword_asciipart": "Hyphenated word part, all ASCII",
    "blank": "Space symbols",
    "tag": "XML tag",
    "protocol": "Protocol head",
    "numhword": "Hyphenated word, letters and digits",
    "asciihword": "Hyphenated word, all ASCII",
    "hword": "Hyphenated word, all letters",
    "url_path": "URL path",
    "file": "File or path name",
    "float": "Decimal notation",
    "int": "Signed integer",
    "uint": "Unsigned integer",
    "entity": "XML entity",
}
"""Their descriptions, in the order of their numbers, from 1."""
PARSER_OID = 3_722
BLANK, TAG = "blank", "tag"

_LETTER, _MARK, _OTHER = "\x80", "\x81", "\x82"
_PARTS_MAX = 126
"""Parts of a host's name, or steps such as `../` in a row, that a pattern tries.  Without a limit a text could take quadratic time."""
_ALNUM = f"A-Za-z0-9{_LETTER}"
_INNER = f"[{_ALNUM}{_MARK}]"
_EXPONENT = r"[eE][-+]?\d++"
_LABELS = rf"(?!\d++{_EXPONENT})[A-Za-z0-9]++(?:[-_.][A-Za-z0-9]++){{0,{_PARTS_MAX}}}"
_HOST = rf"(?>{_LABELS}\.[A-Za-z]{{2,}}+(?!\d)(?::\d++)?)"
_NUMWORD = rf"(?=[{_ALNUM}])(?!\d++(?!{_INNER}))[A-Za-z{_LETTER}{_MARK}]*+\d{_INNER}*+"
_HOPS = rf"/(?:~/|\.\.?/){{0,{_PARTS_MAX}}}"
_PARENT = r"\.\.(?![^/\s])"
_NAME = rf"\w(?:[\w-]++|\.\w|{_HOPS}[~.]?\w)*+(?:{_HOPS}{_PARENT})?"
_PATH = rf"{_HOPS}(?:[~.]?{_NAME}|{_PARENT})"
_WORD = rf"(?:[A-Za-z{_LETTER}]|\d++{_INNER}){_INNER}*+"
_TOKEN = deferrable_pattern(
    "|".join(
        [
            rf"(?P<asciiword>[A-Za-z]++(?![-_.@:/\d{_LETTER}{_MARK}]))",
            rf"(?P<email>{_LABELS}@{_HOST})",
            rf"(?P<url>(?P<host>{_HOST})(?P<url_path>/[!#-;=?-\[\]_a-z~]++)?)",
            r"(?P<version>\d++(?:\.\d++){2,})",
            rf"(?P<sfloat>[-+]?\d++(?:\.\d++)?{_EXPONENT})",
            r"(?P<float>[-+]?\d++\.\d++(?!\.\d))",
            r"(?P<int>[-+]\d++(?!\.\d))",
            r"(?P<protocol>[A-Za-z]++://)",
            rf"(?P<other_email>{_NUMWORD}@{_HOST})",
            rf"(?P<file>(?:[A-Za-z]++|{_NUMWORD})(?:\.{_NAME}|{_PATH})|(?:\d++|~|\.\.?|){_PATH}|~{_NAME}|{_PARENT})",
            rf"(?P<words>{_WORD}(?:-{_WORD})*+)",
            r"(?P<uint>\d++)",
            rf"(?P<entity>&(?:[A-Za-z:_][{_ALNUM}:_.-]*+|#\d++|#[xX][0-9A-Fa-f]++);)",
            rf"(?P<blank>.[^-+&/<{_ALNUM}]*+)",
        ]
    ),
    re.ASCII | re.DOTALL,
)
_ATTRIBUTES = r"""(?:[\w\s=#/:.&?%~-]|'(?:[^'\\]|\\.\\?+)*+'|"(?:[^"\\]|\\.\\?+)*+")*+>"""
_TAG = deferrable_pattern(
    rf"<(?:(?:/[A-Za-z]|[A-Za-z:_])[{_ALNUM}:_.-]*+(?:/?>|\s{_ATTRIBUTES})|(?:![Dd]|\?x){_ATTRIBUTES})", re.ASCII | re.DOTALL
)
_CODE_TAG = re.compile(r"<(/?)(?:script|style)[\s>]", re.ASCII | re.IGNORECASE)
"""The text between such tags is blank."""
_HAS_DIGIT = re.compile("[0-9]").search
_HYPHEN = re.compile(f"-{_INNER}")
_NOT_ASCII = re.compile("[^\0-\x7f]")


@lru_cache(65_536)
def _outline_of(character: str) -> str:
    kind = category(character)
    if is_alphabetic(character):
        return _LETTER
    if kind[0] == "M" or kind == "Cf":
        return _MARK
    return " " if kind[0] == "Z" and character not in "\xa0\u2007\u202f" else _OTHER


def _outline(text: str) -> str:
    return text if text.isascii() else _NOT_ASCII.sub(lambda found: _outline_of(found[0]), text)


def stretches_of(text: str) -> Iterator[tuple[str | None, int, int]]:
    """Split a text at its tags.  Yield the start and end of each stretch, after TAG, BLANK for scripts and styles, or None for prose."""
    outline, last_comment_end = _outline(text), text.rfind("-->")
    start, at, kind = 0, 0, None
    while (at := text.find("<", at)) >= 0:
        is_comment = at + 4 <= last_comment_end and text.startswith("<!--", at)
        end = text.index("-->", at + 4) + 3 if is_comment else tag.end() if (tag := _TAG.match(outline, at)) else at
        if (code := _CODE_TAG.match(outline, at)) or end > at:
            yield from [each for each in ((kind, start, at), (TAG, at, end)) if each[1] < each[2]]
            start, kind = end, kind if code is None else None if code[1] else BLANK
        at = max(end, at + 1)
    yield from [(kind, start, len(text))] if start < len(text) else []


def tokens_of(text: str) -> Iterator[tuple[str, str]]:
    """Yield the type and the text of each token."""
    outline = _outline(text)
    for kind, start, end in stretches_of(text) if "<" in text else [(None, 0, len(text))]:
        yield from _prose_tokens(text, outline, start, end) if kind is None else [(kind, text[start:end])]


def _prose_tokens(text: str, outline: str, at: int, end: int) -> Iterator[tuple[str, str]]:
    while at < end:
        found = _TOKEN.match(outline, at)
        assert found is not None, "any character begins a blank"
        kind, token, at = str(found.lastgroup), text[at : found.end()], found.end()
        if kind == "words":
            yield from _words(token)
            if "-" in token and _HYPHEN.match(outline, at):
                yield BLANK, "-"  # and not the sign of a number
                at += 1
        elif kind == "url":
            yield from [(part, found[part]) for part in (("url", "host", "url_path") if found["url_path"] else ("host",))]
        else:
            yield kind.removeprefix("other_"), token


def _words(token: str) -> Iterator[tuple[str, str]]:
    """Yield a word, and its parts if it has hyphens."""
    if "-" not in token:
        yield f"{_letters(token)}word", token
        return
    yield f"{_letters(token)}hword", token
    for place, part in enumerate(token.split("-")):
        if place:
            yield BLANK, "-"
        yield f"hword_{_letters(part)}part", part


def _letters(word: str) -> str:
    return "num" if _HAS_DIGIT(word) else "ascii" if word.isascii() else ""
