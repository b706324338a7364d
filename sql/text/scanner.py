"""Finds the literals, quoted names and comments of an SQL text, by PostgreSQL's rules.  Nodes, the driver and the shell all use it.

    'it''s'   E'it\\'s'   U&'it\\0027s'   N'x'   $tag$it's$tag$        strings; one continues at a quote on a later line
    B'01'   X'1F'                                                    bit strings
    "a ""b"   U&"\\0061"                                              names
    -- to the end of the line   /* with /* nested */ ones */         comments

Code that looks for words in a text searches `masked(text)`, in which nothing inside quotes or comments can match:

    SELECT E'a;b' AS "x y" -- z      ─▶      SELECT '####' AS "###"

Invariants:
- A masked text has the length of its text, so a span of one is a span of the other.
- Scanning never fails: a part that is not closed extends to the end of the text.  Only `value_of` checks what a part contains.

Not here: keywords, numbers and operators (`dsdb.sql.parse.tokenizer`).
"""

import enum
import re
from collections.abc import Callable, Iterator
from functools import cache
from typing import NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import CharacterError, InvalidEscapeError, SqlError, SqlSyntaxError
from dsdb.sql.text.characters import or_non_ascii
from dsdb.sql.text.unicode import folded_name

MASKED_STRING = "'#*'"
"""Pattern of a string in a masked text."""
MASKED_NAME = r'(?:"#+"|[^\W\d][\w$]*)'
"""Pattern of a name in a masked text, with or without quotes."""

_OPENING = re.compile(r"""['"$]|--|/\*""")
_IN_WORD = re.compile(or_non_ascii("A-Za-z0-9_$"))
_DOLLAR_TAG = deferrable_pattern(rf"\$(?:{or_non_ascii('A-Za-z_')}{or_non_ascii('A-Za-z0-9_')}*+)?\$")
_LINE_COMMENT = re.compile(r"--[^\n\r]*+")
_COMMENT_SIGN = re.compile(r"/\*|\*/")
_UP_TO_COMMENT = re.compile(
    r"""(?:[^'"$/\-]++|"[^"]*+"|(?<![eE])'[^']*+'|\$[0-9]|-(?!-)|/(?!\*)){0,1000}(--[^\n\r]*+|/\*(?:[^*/]++|/(?!\*)){0,1000}\*/)?"""
)
"""Matches words, names and plain strings, and then a simple comment.  The match is short, because it holds the GIL."""
_SPACE = re.compile(r"\s*+")
_PLAIN_BODY = re.compile(r"[^']*+(?:''[^']*+)*")
_ESCAPE_BODY = re.compile(r"[^'\\]*+(?:(?:''|\\.)[^'\\]*+)*", re.DOTALL)
_NAME_BODY = re.compile(r'[^"]*+(?:""[^"]*+)*')
_CONTINUATION = re.compile(r"[ \t\f]*+(?:--[^\n\r]*+)?[\n\r](?:[ \t\n\r\f]++|--[^\n\r]*+[\n\r])*'")
_UESCAPE = re.compile(r"uescape(?![\w$])", re.IGNORECASE)
_BACKSLASH_ESCAPE = deferrable_pattern(
    r"''|(?P<bytes>(?:\\[0-7]{1,3}|\\x[0-9a-fA-F]{1,2})+)|(?P<points>(?:\\u[0-9a-fA-F]{4}|\\U[0-9a-fA-F]{8})+)|\\(?P<other>.)", re.DOTALL
)
_CREATE_ROUTINE = deferrable_pattern(r"create\s+(?:or\s+replace\s+)?(?:function|procedure)\b", re.IGNORECASE)
_ATOMIC = re.compile(r"\bbegin\s+atomic\b", re.IGNORECASE)
_CONTROLS = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


class Kind(enum.Enum):
    """What a part is.  The value names it in errors."""

    STRING = "quoted string"
    BITS = "bit string literal"
    NAME = "quoted identifier"
    COMMENT = "/* comment"


class Part(NamedTuple):
    """A literal, quoted name or comment: `text[start:end]`, with its prefix and quotes.

    prefix: the letters before the quote in upper case, such as E or U&.  bodies: the spans between the quotes, one for each line on
    which a string continues.  reopening: "" if the part is closed; otherwise a text after which a scan is in the same state as at the
    end of this one.  escape: the literal after UESCAPE.
    """

    kind: Kind
    start: int
    end: int
    prefix: str = ""
    bodies: tuple[tuple[int, int], ...] = ()
    reopening: str = ""
    escape: "Part | None" = None


def parts_of(text: str) -> Iterator[Part]:
    """Yield the literals, quoted names and comments of a text, in order."""
    at = 0
    while (part := first_part(text, at)) is not None:
        yield part
        at = part.end


def first_part(text: str, start: int) -> Part | None:
    """Return the first part from an offset on, which must be outside of other parts; None if there is none."""
    at = start
    while (found := _OPENING.search(text, at)) is not None:
        if (part := _part_opened(text, found.start(), start)) is not None:
            return part
        at = found.end()
    return None


def part_at(text: str, start: int) -> Part | None:
    """Return the part that starts at an offset, which must be outside of other parts; None if something else starts there."""
    found = _OPENING.search(text, start, start + len("U&'"))
    part = None if found is None else _part_opened(text, found.start(), start)
    return part if part is not None and part.start == start else None


def escape_string_at(text: str, quote: int) -> Part:
    """Return the string whose first quote is at an offset, as if an E stood before it."""
    return _quoted(text, quote, "E")


def after_comments(text: str, at: int = 0) -> int:
    """Return the first offset from `at` on that is neither white space nor in a closed comment."""
    while True:
        at = _end_of(_SPACE, text, at)
        if not text.startswith(("--", "/*"), at) or (comment := _comment(text, at)).reopening:
            return at
        at = comment.end


def comment_spans(text: str) -> list[tuple[int, int]]:
    """Return the start and the end of each closed comment.  This is faster than `parts_of`, because it makes no parts of plain strings."""
    spans: list[tuple[int, int]] = []
    at, last = 0, max(text.rfind("/*"), text.rfind("--"))
    while at <= last and (found := _UP_TO_COMMENT.match(text, at)):
        at = found.end()
        if found[1]:
            spans.append(found.span(1))
        elif _OPENING.match(text, at) and (part := _part_opened(text, at, 0)):
            if part.kind is Kind.COMMENT and not part.reopening:
                spans.append((at, part.end))
            at = part.end
        else:
            at += 1
    return spans


def find_unquoted(text: str, signs: str, start: int) -> int:
    """Return the offset of the first of some signs from `start` on that is outside of parts, or the length of the text."""
    skipped, at = _skipping(signs), start
    while (at := _end_of(skipped, text, at)) < len(text) and text[at] not in signs:
        part = _part_opened(text, at, start) if _OPENING.match(text, at) else None
        at = at + 1 if part is None else part.end
    return at


@cache
def _skipping(signs: str) -> re.Pattern[str]:
    """Match text without some signs, and plain strings.  The match is short, because it holds the GIL."""
    return re.compile(rf"""(?:[^'"$/\-{re.escape(signs)}]++|(?<![eE])'[^']*+'|"[^"]*+"|-(?!-)){{0,1000}}""")


def statement_spans(text: str) -> Iterator[tuple[int, int]]:
    """Yield the start and the end of each statement, without the comments before it and its semicolon."""
    end = -1
    while (start := after_comments(text, end + 1)) < len(text):
        end = find_unquoted(text, ";", start)
        while end < len(text) and _CREATE_ROUTINE.match(text, start) and is_in_body(text[start:end]):
            end = find_unquoted(text, ";", end + 1)
        if end > start:
            yield start, end
        if end == len(text):
            return


def replaced(text: str, replacement: Callable[[Part], str]) -> str:
    """Return a text with each part replaced."""
    pieces: list[str] = []
    at = 0
    for part in parts_of(text):
        pieces += (text[at : part.start], replacement(part))
        at = part.end
    return "".join([*pieces, text[at:]]) if pieces else text


def masked(text: str) -> str:
    """Return a text in which each comment is blanks, each literal `'##'` and each quoted name `"##"`, all of their own lengths."""
    return replaced(text, _mask)


def is_in_body(statement: str) -> bool:
    """Tell whether the text of a statement so far ends within BEGIN ATOMIC … END, where a semicolon does not end it."""
    if _CREATE_ROUTINE.match(statement, after_comments(statement)) is None:
        return False
    body = _ATOMIC.split(masked(statement), maxsplit=1)[1:]
    return bool(body) and body[0].rpartition(";")[2].strip().upper() != "END"


def substituted(pattern: re.Pattern[str], text: str, replacement: Callable[[re.Match[str]], str | None]) -> str:
    """Return a text with the matches of a pattern in its masked form replaced.  A match whose replacement is None stays."""
    pieces: list[str] = []
    at = 0
    for found in pattern.finditer(masked(text)):
        if (new := replacement(found)) is not None:
            pieces += (text[at : found.start()], new)
            at = found.end()
    return "".join([*pieces, text[at:]])


def written(text: str, found: re.Match[str], group: str | int = 0) -> str:
    """Return the part of a text for a group that matched in its masked form; "" if the group did not match."""
    return text[found.start(group) : found.end(group)]


def _mask(part: Part) -> str:
    length = part.end - part.start
    if part.kind is Kind.COMMENT and not part.reopening:
        return " " * length
    quote = '"' if part.kind is Kind.NAME else "'"
    return quote.ljust(length, "#") if part.reopening else quote.ljust(length - 1, "#") + quote


def _end_of(pattern: re.Pattern[str], text: str, at: int) -> int:
    found = pattern.match(text, at)
    assert found is not None, f"{pattern.pattern} matches wherever it is used"
    return found.end()


def _part_opened(text: str, at: int, first: int) -> Part | None:
    """Return the part whose quote or comment sign is at an offset; None for a `$` that opens nothing.  first: its earliest start."""
    sign = text[at]
    if sign in "-/":
        return _comment(text, at)
    if sign == "$":
        return _dollar_quoted(text, at) if _starts_word(text, at, first) else None
    for prefix in ("U&",) if sign == '"' else ("E", "N", "B", "X", "U&"):
        start = at - len(prefix)
        if start >= first and text[start:at] in (prefix, prefix.lower()) and _starts_word(text, start, first):
            part = _quoted(text, at, prefix)
            return _with_escape_clause(text, part) if prefix == "U&" else part
    return _quoted(text, at, "")


def _starts_word(text: str, at: int, first: int) -> bool:
    return at == first or _IN_WORD.match(text, at - 1) is None


def _comment(text: str, start: int) -> Part:
    if text[start] == "-":
        return Part(Kind.COMMENT, start, _end_of(_LINE_COMMENT, text, start))
    depth = 0
    for sign in _COMMENT_SIGN.finditer(text, start):
        depth += 1 if sign[0] == "/*" else -1
        if not depth:
            return Part(Kind.COMMENT, start, sign.end())
    return Part(Kind.COMMENT, start, len(text), reopening="/* " * depth)


def _dollar_quoted(text: str, start: int) -> Part | None:
    tag = _DOLLAR_TAG.match(text, start)
    if tag is None:
        return None
    closing = text.find(tag[0], tag.end())
    if closing < 0:
        return Part(Kind.STRING, start, len(text), "$", reopening=tag[0])
    return Part(Kind.STRING, start, closing + len(tag[0]), "$", ((tag.end(), closing),))


def _quoted(text: str, at: int, prefix: str) -> Part:
    start, quote = at - len(prefix), text[at]
    kind = Kind.NAME if quote == '"' else Kind.BITS if prefix in ("B", "X") else Kind.STRING
    body = _NAME_BODY if kind is Kind.NAME else _ESCAPE_BODY if prefix == "E" else _PLAIN_BODY
    bodies = []
    while True:
        closing = _end_of(body, text, at + 1)
        if not text.startswith(quote, closing):
            return Part(kind, start, len(text), prefix, reopening=prefix + quote)
        bodies.append((at + 1, closing))
        continued = None if kind is Kind.NAME else _CONTINUATION.match(text, closing + 1)
        if continued is None:
            return Part(kind, start, closing + 1, prefix, tuple(bodies))
        at = continued.end() - 1


def _with_escape_clause(text: str, part: Part) -> Part:
    word = _UESCAPE.match(text, after_comments(text, part.end))
    at = part.end if word is None else after_comments(text, word.end())
    escape = None if word is None or text[at : at + 1] in "uU" else part_at(text, at)
    if escape is None or escape.kind is not Kind.STRING or escape.reopening:
        return part
    return part._replace(end=escape.end, escape=escape)


def check_closed(part: Part) -> None:
    """Raise SqlSyntaxError if a part is not closed."""
    if part.reopening:
        # The message does not quote the text, which may be a password.
        what = "dollar-quoted string" if part.prefix == "$" else part.kind.value
        raise SqlSyntaxError(f"unterminated {what}", position=part.start + 1)


def value_of(text: str, part: Part) -> str:
    """Return the characters that a literal or quoted name stands for.  Raises SqlSyntaxError, InvalidEscapeError, CharacterError."""
    check_closed(part)
    bodies = [text[start:end] for start, end in part.bodies]
    try:
        if part.prefix == "E":
            return "".join([_BACKSLASH_ESCAPE.sub(_backslash_escaped, body) for body in bodies])
        quote = '"' if part.kind is Kind.NAME else "'"
        value = bodies[0] if part.prefix == "$" else "".join([body.replace(quote * 2, quote) for body in bodies])
        if part.prefix == "U&":
            return _unicode_escaped(value, "\\" if part.escape is None else value_of(text, part.escape))
    except SqlError as error:
        error.position = part.start + 1
        raise
    return value


def unquoted(word: str) -> str:
    """Return the value of a text that is one literal or name; a name without quotes in lower case.  Raises as `value_of` does."""
    part = part_at(word, 0)
    return folded_name(word) if part is None else value_of(word, part)


def _backslash_escaped(found: re.Match[str]) -> str:
    if found["points"]:
        return _characters([int(digits[1:], 16) for digits in found[0].split("\\")[1:]])
    if found["bytes"]:
        data = bytes(int(digits[1:], 16) if digits[0] == "x" else int(digits, 8) & 0xFF for digits in found[0].split("\\")[1:])
        try:
            if 0 not in data:
                return data.decode()
            wrong = 0
        except UnicodeDecodeError as error:
            wrong = data[error.start]
        raise CharacterError(f'invalid byte sequence for encoding "UTF8": 0x{wrong:02x}')
    other = found["other"] or "'"
    if other in "uU":
        raise InvalidEscapeError("invalid Unicode escape", hint="Unicode escapes must be \\uXXXX or \\UXXXXXXXX.")
    return _CONTROLS.get(other, other)


def _unicode_escaped(value: str, escape: str) -> str:
    if len(escape.encode()) != 1 or escape in "0123456789abcdefABCDEF+'\" \t\n\r\f":
        raise SqlSyntaxError("invalid Unicode escape character")

    def character(found: re.Match[str]) -> str:
        if found[0] == escape:
            raise SqlSyntaxError("invalid Unicode escape", hint="Unicode escapes must be \\XXXX or \\+XXXXXX.")
        return escape if found[0] == escape * 2 else _characters([int(digits, 16) for digits in found[0].split(escape)[1:]])

    sign = re.escape(escape)
    return re.sub(rf"{sign}{sign}|(?:{sign}(?:[0-9a-fA-F]{{4}}|\+[0-9a-fA-F]{{6}}))+|{sign}", character, value)


def _characters(points: list[int]) -> str:
    """Return the characters of some code points, among which a pair of UTF-16 surrogates is one."""
    if not all(0 < point <= 0x10FFFF for point in points):
        raise SqlSyntaxError("invalid Unicode escape value")
    try:
        return "".join(map(chr, points)).encode("utf-16-le", "surrogatepass").decode("utf-16-le")
    except UnicodeDecodeError:
        raise SqlSyntaxError("invalid Unicode surrogate pair") from None
