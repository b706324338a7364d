"""Parses PostgreSQL's regular expressions.

`\\w` and `[[:alpha:]]` match the letters of all scripts, `.` matches a newline, and `$` matches only at the end of the text.  If the case
is ignored, a letter stands for its lower and its upper case.  So `s` does not match the long s, as it does by Unicode's case folding.
"""

import re
from typing import NamedTuple

from dsdb.sql.errors import InvalidRegularExpressionError
from dsdb.sql.functions.texts.patterns.classes import NAMES, SHORT_NAMES, both_cases, other_cases, tester
from dsdb.sql.functions.texts.patterns.nodes import (
    ANY_CHAR,
    CAPTURES,
    LONGER,
    SHORTER,
    Anchor,
    Chars,
    Group,
    LookAround,
    Node,
    Reference,
    Repeat,
    choice,
    combined,
    series,
)
from dsdb.sql.functions.texts.patterns.options import FLAGS, Options, in_advanced_syntax
from dsdb.sql.text.characters import split_at_blanks
from dsdb.sql.text.pattern_letters import without_letters

REPEATS_MAX = 255
"""Largest count in a quantifier such as {1,255}, as in Postgres."""
CODE_MAX = 0x7FFFFFFE
"""Largest number in an escape, as in Postgres.  It need not be that of a character."""
_NEWLINE = (10, 10)
_CONTROLS = {"a": 7, "b": 8, "B": ord("\\"), "e": 27, "f": 12, "n": 10, "r": 13, "t": 9, "v": 11}
_NUMBERED = re.compile(r"\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|x([0-9a-fA-F]+)|([0-3][0-7]{0,2}|[4-7][0-7]?))")
_BOUNDS = re.compile(r"\{([0-9]+)(,([0-9]*))?\}")
_QUANTIFIER = re.compile(r"[*+?]|\{[0-9]")
_COUNTS = {"*": (0, None), "+": (1, None), "?": (0, 1)}
_EMBEDDED = re.compile(r"(?:\*\*\*:)?(?:\(\?([a-zA-Z]+)\))?")
_COMMENTS = re.compile(r"(?:\(\?#[^)]*\)?)*")
_OPENING = re.compile(r"\?(?::|<?[=!])")
_DIGITS = re.compile(r"[1-9][0-9]{0,8}")
_CLASS = re.compile(r"\[:([a-zA-Z<>]*):\]")
_ELEMENT = re.compile(r"\[([.=])(.*?)\1\]", re.DOTALL)
_NAMED_RUNS = {
    "\0": """NUL SOH STX ETX EOT ENQ ACK BEL/alert BS/backspace HT/tab LF/newline VT/vertical-tab FF/form-feed CR/carriage-return SO SI
        DLE DC1 DC2 DC3 DC4 NAK SYN ETB CAN EM SUB ESC IS4/FS IS3/GS IS2/RS IS1/US space exclamation-mark quotation-mark number-sign
        dollar-sign percent-sign ampersand apostrophe left-parenthesis right-parenthesis asterisk plus-sign comma hyphen/hyphen-minus
        period/full-stop slash/solidus zero one two three four five six seven eight nine colon semicolon less-than-sign equals-sign
        greater-than-sign question-mark commercial-at""",
    "[": "left-square-bracket backslash/reverse-solidus right-square-bracket circumflex/circumflex-accent underscore/low-line grave-accent",
    "{": "left-brace/left-curly-bracket vertical-line right-brace/right-curly-bracket tilde DEL",
}
"""POSIX's names of consecutive characters, by the first of them."""
_NAMED_CODES = {
    name: code
    for first, run in _NAMED_RUNS.items()
    for code, names in enumerate(split_at_blanks(run), ord(first))
    for name in names.split("/")
}
_EDGE_NAMES = {"[[:<:]]": "m", "[[:>:]]": "M"}
_EDGES = {"m": [(False, True)], "M": [(True, False)], "y": [(True, False), (False, True)], "Y": [(True, True), (False, False)]}
"""The constraints on words: whether there is a character of a word before the place, and whether there is one after it."""


class Parsed(NamedTuple):
    """A pattern.  groups: their number; letters: as of `Options`."""

    tree: Node
    groups: int
    letters: str


def parse(pattern: str, options: Options) -> Parsed:
    """Parse a pattern with its options.  Raises InvalidRegularExpressionError, FeatureNotSupportedError, RecursionError."""
    pattern, letters = without_letters(pattern)
    options = options._replace(letters=letters or options.letters)
    if options.syntax != "q" and pattern.startswith("***="):
        pattern, options = pattern[4:], options._replace(syntax="q")
    if not options.syntax and (embedded := _EMBEDDED.match(pattern)) is not None:
        for letter in embedded[1] or "":
            if letter not in FLAGS:
                raise invalid_pattern("invalid embedded option")
            options = options._replace(**FLAGS[letter])
        pattern = pattern[embedded.end() :]
    if options.syntax in ("b", "e"):
        pattern = in_advanced_syntax(pattern, is_basic=options.syntax == "b")
    return _Parser(pattern, options).run()


def invalid_pattern(reason: str) -> InvalidRegularExpressionError:
    """Return the error for a pattern that cannot be compiled."""
    return InvalidRegularExpressionError(f"invalid regular expression: {reason}")


def too_complex() -> InvalidRegularExpressionError:
    """Return the error for a pattern that is too large, or nested too deeply."""
    return invalid_pattern("regular expression is too complex")


class _Parser:
    def __init__(self, pattern: str, options: Options) -> None:
        self._pattern, self._options = pattern, options
        self._at = 0
        self._groups = 0
        self._closed: set[int] = set()
        """The groups that a back-reference may name."""
        self._is_in_look_around = False

    def run(self) -> Parsed:
        tree = series(*[self._literal(ord(char)) for char in self._pattern]) if self._options.syntax == "q" else self._branches("")
        return Parsed(tree, self._groups, self._options.letters)

    def _branches(self, end: str) -> Node:
        """Parse up to a closing parenthesis and take it, or else to the end."""
        branches: list[list[Node]] = [[]]
        while (char := self._next()) not in (")", ""):
            if char == "|":
                self._at += 1
                branches.append([])
            else:
                branches[-1].append(self._constraint() or self._quantified(self._atom()))
        if char != end:
            raise invalid_pattern("parentheses () not balanced")
        self._at += 1
        return choice(*[series(*items) for items in branches])

    def _next(self) -> str:
        """Skip comments, and return the next character; nothing at the end."""
        while True:
            skipped = _COMMENTS.match(self._pattern, self._at)
            self._at = self._at if skipped is None else skipped.end()
            char = self._pattern[self._at : self._at + 1]
            if not (char and self._options.is_expanded and (char == "#" or tester(self._class("s"))(char))):
                return char
            self._at = self._at + 1 if char != "#" else self._pattern.find("\n", self._at) + 1 or len(self._pattern)

    def _constraint(self) -> Node | None:
        """Parse an anchor, the edge of a word or a look-around, if one comes next."""
        char, rest = self._pattern[self._at], self._pattern[self._at : self._at + 7]
        if char in "^$":
            self._at += 1
            return Anchor(char == "$", self._options.is_by_line)
        if char == "(" and (opening := _OPENING.match(self._pattern, self._at + 1)) is not None and opening[0] != "?:":
            was_inside, self._is_in_look_around, self._at = self._is_in_look_around, True, opening.end()
            body, self._is_in_look_around = self._branches(")"), was_inside
            return LookAround(body, "<" in opening[0], "!" in opening[0])
        kind = _EDGE_NAMES.get(rest) or (rest[1:2] if char == "\\" else "")
        if kind not in ("A", "Z", *_EDGES):
            return None
        self._at += 2 if char == "\\" else len(rest)
        if kind not in _EDGES:
            return Anchor(kind == "Z")
        word = self._class("w")
        edges = choice(*[series(LookAround(word, True, not before), LookAround(word, False, not after)) for before, after in _EDGES[kind]])
        return LookAround(edges, is_behind=False, is_negated=False)

    def _atom(self) -> Node:
        if _QUANTIFIER.match(self._pattern, self._at):
            raise invalid_pattern("quantifier operand invalid")
        char = self._pattern[self._at]
        self._at += 1
        match char:
            case "(":
                return self._parenthesized()
            case "[":
                return self._brackets()
            case "\\":
                return self._escape()
            case ".":
                return Chars((_NEWLINE,), is_negated=True) if self._options.excludes_newline else ANY_CHAR
        return self._literal(ord(char))

    def _parenthesized(self) -> Node:
        is_plain = self._pattern.startswith("?:", self._at)
        self._at += 2 * is_plain
        if is_plain or self._is_in_look_around:
            return self._branches(")")
        number = self._groups = self._groups + 1
        body = self._branches(")")
        self._closed.add(number)
        return Group(body, number, body.traits | CAPTURES)

    def _quantified(self, atom: Node) -> Node:
        """Parse the quantifier after an atom, if there is one."""
        char = self._next()
        if not _QUANTIFIER.match(self._pattern, self._at):
            return atom
        least: int
        most: int | None
        if char != "{":
            (least, most), has_preference, self._at = _COUNTS[char], True, self._at + 1
        else:
            bounds = _BOUNDS.match(self._pattern, self._at)
            counts = [int(count.lstrip("0")[:9] or 0) for count in (bounds[1], bounds[3]) if count] if bounds else []
            if bounds is None or max(counts) > REPEATS_MAX or counts != sorted(counts):
                raise invalid_pattern("invalid repetition count(s)")
            least, most, has_preference, self._at = counts[0], None if bounds[3] == "" else counts[-1], bool(bounds[2]), bounds.end()
        is_lazy = self._pattern.startswith("?", self._at)
        self._at += is_lazy
        return Repeat(atom, least, most, 0 if most == 0 else combined(has_preference * (SHORTER if is_lazy else LONGER), atom.traits))

    # ---- Characters ----

    def _literal(self, code: int) -> Chars:
        return Chars(both_cases(code, self._options.letters) if self._options.ignores_case else ((code, code),))

    def _class(self, kind: str) -> Chars:
        return Chars(classes=((SHORT_NAMES[kind], False),), is_negated=kind.isupper(), letters=self._options.letters)

    def _escape(self) -> Node:
        kind = self._pattern[self._at : self._at + 1]
        if kind in SHORT_NAMES:
            self._at += 1
            return self._class(kind)
        if (digits := self._reference()) is None:
            return self._literal(self._escaped_code())
        if int(digits) not in self._closed or self._is_in_look_around:
            raise invalid_pattern("invalid backreference number")
        self._at += len(digits)
        return Reference(int(digits), self._options.ignores_case)

    def _reference(self) -> str | None:
        """Return the digits after a backslash, unless they are a character's octal code."""
        digits = _DIGITS.match(self._pattern, self._at)
        return digits[0] if digits is not None and (len(digits[0]) == 1 or int(digits[0]) <= self._groups) else None

    def _escaped_code(self) -> int:
        """Parse an escape for a single character, after its backslash."""
        kind = self._pattern[self._at : self._at + 1]
        numbered = _NUMBERED.match(self._pattern, self._at - 1)
        if not kind or self._reference() is not None:
            raise invalid_pattern("invalid escape \\ sequence")
        if numbered is not None:
            self._at = numbered.end()
            code = int(numbered[4], 8) if numbered[4] else int(numbered[1] or numbered[2] or numbered[3], 16)
            if code > CODE_MAX:
                raise invalid_pattern("invalid escape \\ sequence")
            return code
        self._at += 1
        if kind == "c" and self._at < len(self._pattern):
            self._at += 1
            return ord(self._pattern[self._at - 1]) & 31
        if kind.isascii() and kind.isalnum() and kind not in _CONTROLS:
            raise invalid_pattern("invalid escape \\ sequence")
        return _CONTROLS.get(kind, ord(kind))

    def _brackets(self) -> Chars:
        """Parse a bracket expression, after its opening bracket."""
        is_negated = self._pattern.startswith("^", self._at)
        begin = self._at = self._at + is_negated
        ranges = [_NEWLINE] if is_negated and self._options.excludes_newline else []
        classes: list[tuple[str, bool]] = []
        while self._at < len(self._pattern) and (self._pattern[self._at] != "]" or self._at == begin):
            if (named := self._bracket_class()) is not None:
                classes.append(named)
            else:
                ranges += self._bracket_range()
        if self._at >= len(self._pattern):
            raise invalid_pattern("brackets [] not balanced")
        self._at += 1
        return Chars(tuple(sorted(set(ranges))), tuple(classes), is_negated, self._options.letters)

    def _is_at_dash(self) -> bool:
        return self._pattern.startswith("-", self._at) and self._pattern[self._at + 1 : self._at + 2] not in ("]", "")

    def _bracket_class(self) -> tuple[str, bool] | None:
        if (named := _CLASS.match(self._pattern, self._at)) is not None:
            self._at = named.end()
            if named[1] not in NAMES:
                raise invalid_pattern("invalid character class")
            # If the case is ignored, [[:upper:]] and [[:lower:]] match all letters.
            return "alpha" if named[1] in ("upper", "lower") and self._options.ignores_case else named[1], False
        kind = self._pattern[self._at + 1 : self._at + 2]
        if self._pattern[self._at] == "\\" and kind in SHORT_NAMES:
            self._at += 2
            return SHORT_NAMES[kind], kind.isupper()
        return None

    def _bracket_range(self) -> tuple[tuple[int, int], ...]:
        first = self._bracket_code()
        if not self._is_at_dash():
            return self._literal(first).ranges
        self._at += 1
        if (last := self._bracket_code()) < first:
            raise invalid_pattern("invalid character range")
        return (first, last), *(other_cases(first, last, self._options.letters) if self._options.ignores_case else ())

    def _bracket_code(self) -> int:
        if self._pattern.startswith(("[.", "[="), self._at):
            if (element := _ELEMENT.match(self._pattern, self._at)) is None:
                raise invalid_pattern("brackets [] not balanced")
            if len(name := element[2]) != 1 and name not in _NAMED_CODES:
                raise invalid_pattern("invalid collating element")
            self._at = element.end()
            return ord(name) if len(name) == 1 else _NAMED_CODES[name]
        self._at += 1
        char = self._pattern[self._at - 1]
        return self._escaped_code() if char == "\\" else ord(char)
