"""Translates PostgreSQL's regular expressions: to RE2, or to the library `regex` if they have something that RE2 lacks.

    '^\\w+$'      ─▶  '^[\\p{L}…0-9_]+$'                 RE2, whose time is linear in the length of the text
    '\\mword'     ─▶  '(?<![…])(?=[…])word'             `regex`: look-around, the edges of words, and back-references

Patterns have Postgres's meaning: `\\w` and `[[:alpha:]]` match letters of all scripts, `.` matches a newline, and `$` matches only at the
end of the text.  The first quantifier determines whether the whole pattern prefers its longest match or its shortest one.
"""

import re
from functools import lru_cache
from typing import NamedTuple

import msgspec

from dsdb.sql.errors import FeatureNotSupportedError, InvalidRegularExpressionError
from dsdb.sql.functions.texts.patterns.classes import NAMES, SHORT_NAMES, character, class_items
from dsdb.sql.functions.texts.patterns.options import FLAGS, Options, in_advanced_syntax

REPEATS_MAX = 255
"""Largest count in a quantifier such as {1,255}, as in Postgres."""
_CONTROLS = {"a": "\a", "b": "\b", "B": "\\", "e": "\x1b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_NUMBERED = re.compile(r"\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|x([0-9a-fA-F]+)|([0-3][0-7]{0,2}|[4-7][0-7]?))")
_BOUNDS = re.compile(r"\{(\d+)(,(\d*))?\}")
_EMBEDDED = re.compile(r"(?:\*\*\*:)?(?:\(\?([a-zA-Z]+)\))?")
_COMMENTS = re.compile(r"(?:\(\?#[^)]*\)?)*")
_COMMENTS_AND_BLANKS = re.compile(r"(?:\(\?#[^)]*\)?|\s+|#.*)*")
_OPENING = re.compile(r"\?(?::|<?[=!])")
_DIGITS = re.compile(r"[1-9][0-9]{0,8}")
_EDGE_NAMES = {"[[:<:]]": "m", "[[:>:]]": "M"}
_EDGES = {"m": "(?<!W)(?=W)", "M": "(?<=W)(?!W)", "y": "(?:(?<=W)(?!W)|(?<!W)(?=W))", "Y": "(?:(?<=W)(?=W)|(?<!W)(?!W))"}
"""The constraints on words.  W stands for a character of a word."""
_BACKTRACKING_SYNTAX = re.compile(r"\\[mMyY1-9<>]|\(\?<?[=!]|\[:[<>]:\]")


class Pattern(NamedTuple):
    """A translated pattern, and its properties."""

    text: str
    backtracks: bool = False
    """Whether the text is for `regex`, and not for RE2."""
    is_greedy: bool = True
    """Whether it prefers its longest match."""
    is_mixed: bool = False
    """Whether there are both greedy and non-greedy quantifiers, and the length of the match depends on them."""
    uncertain: frozenset[int] = frozenset()
    """The groups to which Postgres may give another text than the library does."""
    is_plain: bool = False
    """Whether it has no groups, branches or empty matches.  Then the match that RE2 prefers by default is the longest one."""
    size: int = 0
    """Number of its atoms, with each repeated as often as it must match."""
    choices: int = 0
    """Most places that backtracking must remember for a character of the text."""


def may_backtrack(pattern: str) -> bool:
    """Tell quickly whether a pattern may need backtracking."""
    return _BACKTRACKING_SYNTAX.search(pattern) is not None


@lru_cache(maxsize=256)
def translate(pattern: str, options: Options = Options()) -> Pattern:  # noqa: B008 (a tuple)
    """Translate a pattern and its options.  Raises InvalidRegularExpressionError, FeatureNotSupportedError."""
    if options.syntax != "q" and pattern.startswith("***="):
        pattern, options = pattern[4:], options._replace(syntax="q")
    if not options.syntax and (embedded := _EMBEDDED.match(pattern)) is not None:
        for letter in embedded[1] or "":
            if letter not in FLAGS:
                raise invalid_pattern("invalid embedded option")
            options = options._replace(**FLAGS[letter])
        pattern = pattern[embedded.end() :]
    if options.syntax == "q":
        return Pattern(_flagged(re.escape(pattern), options), is_plain=bool(pattern))
    if options.syntax:
        pattern = in_advanced_syntax(pattern, is_basic=options.syntax == "b")
    found = _Translator(pattern, options, backtracks=False).run()
    return _Translator(pattern, options, backtracks=True).run() if found.backtracks else found


def invalid_pattern(reason: str) -> InvalidRegularExpressionError:
    """Return the error for a pattern that cannot be compiled."""
    return InvalidRegularExpressionError(f"invalid regular expression: {reason}")


def _flagged(text: str, options: Options) -> str:
    flags = "s" + "i" * options.ignores_case + "m" * options.is_by_line
    return f"(?{flags}:{text})"


class _Group(msgspec.Struct, kw_only=True):
    """The pattern, a part of it in parentheses, or another atom."""

    place: int
    """At which it begins among the translated parts."""
    groups_before: int
    number: int | None = None
    """None if it captures nothing."""
    is_look_around: bool = False
    preference: bool | None = None
    """True for the longest match, False for the shortest one; None if all its matches are equally long."""
    size: int = 0


class _Translator:
    """Translates a pattern in one pass from left to right.  backtracks: it writes the syntax of `regex`."""

    def __init__(self, pattern: str, options: Options, *, backtracks: bool) -> None:
        self._pattern, self._options, self._backtracks = pattern, options, backtracks
        self._at = 0
        self._parts: list[str] = []
        self._needs_backtracking = False
        self._kinds: dict[int, bool] = {}
        """The kinds of quantifiers by their place: True for greedy, False for non-greedy.  A branch (`|`) counts as greedy."""
        self._has_mixed_group = False
        """Whether a group, with its quantifier, has both kinds."""
        self._repeated: set[int] = set()
        """The groups that a quantifier repeats."""
        self._atoms = 0
        """Number of atoms that every match contains."""
        self._choices = 0
        self._groups = 0
        self._open = [_Group(place=0, groups_before=0)]
        """The pattern, and the parentheses that are open."""

    def run(self) -> Pattern:
        """Translate the whole pattern."""
        while self._next():
            if (atom := self._atom()) is not None:
                self._quantify(atom)
        if len(self._open) > 1:
            raise invalid_pattern("parentheses () not balanced")
        whole, kinds = self._open[0], set(self._kinds.values())
        ends_at_end = self._parts[-1:] == [self._end()] and not self._options.is_by_line and "|" not in self._parts
        is_mixed = len(kinds) > 1 and not ends_at_end
        return Pattern(
            text=_flagged("".join(self._parts), self._options),
            backtracks=self._needs_backtracking,
            is_greedy=whole.preference is not False if is_mixed else False not in kinds,
            is_mixed=is_mixed,
            uncertain=frozenset(range(1, self._groups + 1) if is_mixed and self._has_mixed_group else self._repeated),
            is_plain=not self._needs_backtracking and False not in kinds and self._atoms > 0 and not {"(", "|"} & set(self._pattern),
            size=whole.size,
            choices=self._choices,
        )

    def _next(self) -> str:
        """Skip comments, and return the next character; nothing at the end."""
        skipped = (_COMMENTS_AND_BLANKS if self._options.is_expanded else _COMMENTS).match(self._pattern, self._at)
        self._at = self._at if skipped is None else skipped.end()
        return self._pattern[self._at : self._at + 1]

    def _is_at_quantifier(self) -> bool:
        char = self._next()
        return char in ("*", "+", "?") or (char == "{" and self._pattern[self._at + 1 : self._at + 2].isdigit())

    def _atom(self) -> _Group | None:
        """Translate the next character or escape.  Return the atom that ends with it, if a quantifier may follow."""
        if self._is_at_quantifier():
            raise invalid_pattern("quantifier operand invalid")
        if (constraint := self._constraint()) is not None:
            self._parts.append(constraint)
            self._open[-1].size += len(constraint) // 8 + 1
            return None
        char = self._pattern[self._at]
        self._at += 1
        if char == "(":
            self._open_group()
            return None
        if char == ")":
            return self._close_group()
        if char == "|":
            self._kinds[len(self._parts)] = self._open[-1].preference = True
            self._parts.append(char)
            return None
        self._atoms += 1
        if char in "[\\":
            self._parts.append(self._brackets() if char == "[" else self._escape())
        else:
            self._parts.append(re.escape(char) if char != "." else r"[^\n]" if self._options.excludes_newline else ".")
        return _Group(place=len(self._parts) - 1, groups_before=self._groups, size=1)

    def _constraint(self) -> str | None:
        """Translate an anchor or the edge of a word, if one comes next."""
        char, rest = self._pattern[self._at], self._pattern[self._at : self._at + 7]
        if char in "^$":
            self._at += 1
            return self._end() if char == "$" and not self._options.is_by_line else char
        kind = _EDGE_NAMES.get(rest) or (rest[1:2] if char == "\\" else "")
        if kind not in ("A", "Z", *_EDGES):
            return None
        self._at += 2 if char == "\\" else len(rest)
        if kind not in _EDGES:
            return r"\A" if kind == "A" else self._end()
        self._needs_backtracking = True
        return _EDGES[kind].replace("W", f"[{class_items('word', backtracks=True)}]")

    def _end(self) -> str:
        return r"\Z" if self._backtracks else r"\z"

    # ---- Groups and quantifiers ----

    @property
    def _is_in_look_around(self) -> bool:
        return self._needs_backtracking and any(group.is_look_around for group in self._open)

    def _open_group(self) -> None:
        group, found = _Group(place=len(self._parts), groups_before=self._groups), _OPENING.match(self._pattern, self._at)
        if found is not None:
            self._at, group.is_look_around = found.end(), found[0] != "?:"
            self._needs_backtracking |= group.is_look_around
        elif not self._is_in_look_around:
            self._groups = group.number = self._groups + 1
        self._parts.append(f"({found[0]}" if found else "(" if group.number else "(?:")
        self._open.append(group)

    def _close_group(self) -> _Group | None:
        if len(self._open) == 1:
            raise invalid_pattern("parentheses () not balanced")
        group = self._open.pop()
        self._parts.append(")")
        group.size += 1
        if not group.is_look_around:
            return group
        # Its quantifiers decide nothing about the match.
        for place in self._places_in(group):
            del self._kinds[place]
        self._open[-1].size += group.size
        return None

    def _places_in(self, atom: _Group) -> list[int]:
        return [place for place in range(atom.place, len(self._parts)) if place in self._kinds]

    def _quantify(self, atom: _Group) -> None:
        """Translate the quantifier after an atom, if there is one, and add both to the group around them."""
        if self._is_at_quantifier():
            self._quantifier(atom)
        self._has_mixed_group |= len({self._kinds[place] for place in self._places_in(atom)}) > 1
        around = self._open[-1]
        around.size += atom.size
        around.preference = atom.preference if around.preference is None else around.preference

    def _quantifier(self, atom: _Group) -> None:
        bounds, text = _BOUNDS.match(self._pattern, self._at), self._pattern[self._at]
        if text == "{":
            counts = [int(count[:9]) for count in (bounds[1], bounds[3]) if count] if bounds else []
            if bounds is None or max(counts) > REPEATS_MAX or counts != sorted(counts):
                raise invalid_pattern("invalid repetition count(s)")
            text, atom.size = bounds[0], atom.size * (counts[0] + 1)
        atom.size *= 2 if text == "+" else 1
        self._at += len(text)
        is_greedy = self._pattern[self._at : self._at + 1] != "?"
        self._at += not is_greedy
        if text == "{1,1}" and self._groups <= atom.groups_before + 1:
            self._force_preference(atom, is_greedy)
        if text in ("{0}", "{0,0}"):
            atom.preference = None
        elif bounds is None or bounds[2]:
            self._kinds[len(self._parts)] = atom.preference = is_greedy
        self._atoms -= text in "*?" or text.startswith("{0")
        if text not in ("?", "{0,1}", "{1}", "{1,1}", "{0}"):
            self._repeated.update(range(atom.groups_before + 1, self._groups + 1))
            if self._parts[-1][-1] == ")":
                self._choices += 1 + len(self._places_in(atom)) + self._groups - atom.groups_before
        self._parts.append(text + "?" * (not is_greedy))

    def _force_preference(self, atom: _Group, is_greedy: bool) -> None:
        """Make a group prefer its longest or shortest match, as {1,1} and {1,1}? do in Postgres."""
        for place in self._places_in(atom):
            if self._kinds[place] != is_greedy and self._parts[place] != "|":
                self._parts[place] = self._parts[place][:-1] if is_greedy else self._parts[place] + "?"
                self._kinds[place] = is_greedy

    # ---- Characters ----

    def _escape(self) -> str:
        kind = self._pattern[self._at : self._at + 1]
        if kind.lower() in SHORT_NAMES:
            self._at += 1
            return f"[{'^' * kind.isupper()}{class_items(SHORT_NAMES[kind.lower()], backtracks=self._backtracks)}]"
        if (digits := self._reference()) is None:
            return re.escape(self._escaped_char())
        number = int(digits)
        if number > self._groups or self._is_in_look_around or any(group.number == number for group in self._open):
            raise invalid_pattern("invalid backreference number")
        self._at += len(digits)
        self._needs_backtracking = True
        return f"(?:\\g<{number}>)"

    def _reference(self) -> str | None:
        """Return the digits after a backslash, unless they are a character's octal code."""
        digits = _DIGITS.match(self._pattern, self._at)
        return digits[0] if digits is not None and (len(digits[0]) == 1 or int(digits[0]) <= self._groups) else None

    def _escaped_char(self) -> str:
        """Parse an escape for a single character, after its backslash."""
        kind = self._pattern[self._at : self._at + 1]
        numbered = _NUMBERED.match(self._pattern, self._at - 1)
        if not kind or self._reference() is not None:
            raise invalid_pattern("invalid escape \\ sequence")
        if numbered is not None:
            self._at = numbered.end()
            code = int(numbered[4], 8) if numbered[4] else int(numbered[1] or numbered[2] or numbered[3], 16)
            if not 0 < code < 0x110000 or 0xD800 <= code < 0xE000:
                raise invalid_pattern("invalid escape \\ sequence")
            return chr(code)
        self._at += 1
        if kind == "c" and self._at < len(self._pattern):
            self._at += 1
            return chr(ord(self._pattern[self._at - 1]) & 31)
        if kind in _CONTROLS:
            return _CONTROLS[kind]
        if kind.isascii() and kind.isalnum():
            raise invalid_pattern("invalid escape \\ sequence")
        return kind

    def _brackets(self) -> str:
        """Translate a bracket expression, after its opening bracket."""
        is_negated = self._pattern[self._at : self._at + 1] == "^"
        self._at += is_negated
        parts: list[str] = []
        begin = self._at
        while self._at < len(self._pattern) and (self._pattern[self._at] != "]" or self._at == begin):
            item = self._bracket_class()
            if item is not None:
                parts.append(item)
                continue
            ends = [self._bracket_char()]
            if self._pattern[self._at : self._at + 1] == "-" and self._pattern[self._at + 1 : self._at + 2] not in ("]", ""):
                self._at += 1
                ends.append(self._bracket_char())
                if ends[1] < ends[0]:
                    raise invalid_pattern("invalid character range")
            parts.append("-".join([character(ord(end), backtracks=self._backtracks) for end in ends]))
        if self._at >= len(self._pattern):
            raise invalid_pattern("brackets [] not balanced")
        self._at += 1
        if is_negated and self._options.excludes_newline:
            parts.append(r"\n")
        return f"[{'^' * is_negated}{''.join(parts)}]"

    def _bracket_class(self) -> str | None:
        named = re.compile(r"\[:([a-zA-Z<>]*):\]").match(self._pattern, self._at)
        if named is not None:
            self._at = named.end()
            if named[1] not in NAMES:
                raise invalid_pattern("invalid character class")
            # If the case is ignored, [[:upper:]] and [[:lower:]] match all letters.
            is_case = named[1] in ("upper", "lower") and self._options.ignores_case
            return class_items("alpha" if is_case else named[1], backtracks=self._backtracks)
        kind = self._pattern[self._at + 1 : self._at + 2]
        if self._pattern[self._at] == "\\" and kind.lower() in SHORT_NAMES:
            self._at += 2
            return class_items(SHORT_NAMES[kind.lower()], backtracks=self._backtracks, is_complement=kind.isupper())
        return None

    def _bracket_char(self) -> str:
        if self._pattern[self._at : self._at + 2] in ("[.", "[="):
            element = re.compile(r"\[([.=])(.)\1\]", re.DOTALL).match(self._pattern, self._at)
            if element is None:
                raise FeatureNotSupportedError("names of characters in regular expressions are not supported", hint="Write the character.")
            self._at = element.end()
            return element[2]
        self._at += 1
        char = self._pattern[self._at - 1]
        return self._escaped_char() if char == "\\" else char
