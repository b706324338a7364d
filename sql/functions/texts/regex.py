"""PostgreSQL's regular expressions, translated to RE2, whose matching time is linear in the length of the text.

    '^\\w+$'  ─ translate ─▶  '^[\\p{L}…0-9_]+$'  ─▶  RE2 in Python for single rows, or RE2 in the engine

Patterns have Postgres's meaning: `\\w` and `[[:alpha:]]` match letters of all scripts, `.` matches a newline, `$` matches only at the end
of the text, and a match is the longest one, or the shortest one with non-greedy quantifiers.

Not supported (0A000): lookahead, lookbehind and word boundaries (`(?=…)`, `\\m`, `\\y`), back-references, and patterns with both greedy and
non-greedy quantifiers in functions that return or replace the match, because in Postgres the first quantifier determines the preference of
the whole pattern.
"""

import re
from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, NamedTuple

import re2

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError, InvalidRegularExpressionError
from dsdb.sql.functions.result_length import check_length
from dsdb.sql.types.unicode_letters import ALPHABETIC

REPEATS_MAX = 255
"""Largest count in a quantifier such as {1,255}, as in Postgres."""
_BLANKS = r"\t-\r \x{1680}\x{2000}-\x{2006}\x{2008}-\x{200a}\x{2028}\x{2029}\x{205f}\x{3000}"
_CLASSES = {
    "alpha": ALPHABETIC,
    "alnum": ALPHABETIC + "0-9",
    "upper": r"\p{Lu}\p{Lt}\x{2160}-\x{216f}\x{24b6}-\x{24cf}",
    "lower": r"\p{Ll}\p{Lt}\x{2170}-\x{217f}\x{24d0}-\x{24e9}",
    "space": _BLANKS,
    "blank": r" \t",
    "digit": "0-9",
    "xdigit": "0-9A-Fa-f",
    "cntrl": r"\x01-\x1f\x7f-\x9f",
}
"""Character classes by name, for use inside RE2's brackets.  punct, graph and print are missing because C libraries disagree on them."""
_SHORT = {"d": _CLASSES["digit"], "s": _CLASSES["space"], "w": ALPHABETIC + "0-9_"}
_CONTROLS = {"a": "\a", "b": "\b", "B": "\\", "e": "\x1b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}
_NUMBERED = re.compile(r"\\(?:u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|x([0-9a-fA-F]+)|(0[0-7]{0,2}))")
_BOUNDS = re.compile(r"\{(\d+)(,(\d*))?\}")


class Pattern(NamedTuple):
    """A pattern for RE2, and its properties."""

    text: str
    is_greedy: bool
    """Whether all quantifiers are greedy."""
    is_mixed: bool
    """Whether there are both greedy and non-greedy quantifiers, and the length of the match depends on them."""
    repeated: frozenset[int]
    """Groups that a quantifier repeats.  Postgres and RE2 can differ in which of their matches they return."""
    is_plain: bool
    """Whether it has no groups, branches or empty matches.  Then the match that RE2 prefers by default is the longest one."""


class Options(NamedTuple):
    """The options of a regular expression, such as "gi"."""

    is_global: bool = False
    ignores_case: bool = False
    excludes_newline: bool = False
    """`.` and `[^…]` do not match a newline."""
    is_by_line: bool = False
    """`^` and `$` match at the start and end of each line."""
    is_literal: bool = False


def read_options(letters: str) -> Options:
    """Parse options such as "gi".

    Raises: InvalidParameterError, FeatureNotSupportedError.
    """
    options = Options()
    for letter in letters:
        change = _FLAGS.get(letter)
        if change is None:
            if letter in "bext":
                raise FeatureNotSupportedError(f'the regular expression option "{letter}" is not supported')
            raise InvalidParameterError(f'invalid regular expression option: "{letter}"')
        options = options._replace(**change)
    return options


def single_options(letters: str, function: str) -> Options:
    """Parse the options of a function for which "g" has no meaning."""
    options = read_options(letters)
    if options.is_global:
        raise InvalidParameterError(f'{function}() does not support the "global" option')
    return options


_FLAGS: dict[str, dict[str, bool]] = {
    "g": {"is_global": True},
    "i": {"ignores_case": True},
    "c": {"ignores_case": False},
    "s": {"excludes_newline": False, "is_by_line": False},
    "n": {"excludes_newline": True, "is_by_line": True},
    "m": {"excludes_newline": True, "is_by_line": True},
    "p": {"excludes_newline": True, "is_by_line": False},
    "w": {"excludes_newline": False, "is_by_line": True},
    "q": {"is_literal": True},
}


@lru_cache(maxsize=256)
def translate(pattern: str, options: Options = Options()) -> Pattern:  # noqa: B008 (a tuple)
    """Translate a pattern and its options to RE2.

    Raises: InvalidRegularExpressionError, FeatureNotSupportedError.
    """
    if pattern.startswith("***="):
        pattern, options = pattern[4:], options._replace(is_literal=True)
    if options.is_literal:
        return Pattern(_flagged(re.escape(pattern), options), True, False, frozenset(), bool(pattern))
    embedded = re.match(r"(?:\*\*\*:)?(?:\(\?([a-z]+)\))?", pattern)
    assert embedded is not None
    if embedded[1]:
        if "g" in embedded[1]:
            raise _invalid("invalid embedded option")
        options = read_options(embedded[1])._replace(is_global=options.is_global)
    translator = _Translator(pattern[embedded.end() :], options)
    text = translator.run()
    kinds = set(translator.kinds.values())
    is_mixed = translator.is_inexact or (len(kinds) > 1 and not translator.ends_at_end)
    is_plain = False not in kinds and translator.atoms > 0 and "(" not in pattern and "|" not in pattern
    return Pattern(_flagged(text, options), False not in kinds, is_mixed, frozenset(translator.repeated), is_plain)


def _flagged(text: str, options: Options) -> str:
    flags = "s" + "i" * options.ignores_case + "m" * options.is_by_line
    return f"(?{flags}:{text})"


def _invalid(reason: str) -> InvalidRegularExpressionError:
    return InvalidRegularExpressionError(f"invalid regular expression: {reason}")


class _Translator:
    """Translates a pattern in one pass from left to right."""

    def __init__(self, pattern: str, options: Options) -> None:
        self._pattern = pattern
        self._options = options
        self._at = 0
        self.kinds: dict[int, bool] = {}
        """The kinds of quantifiers by their place: True for greedy, False for non-greedy.  A branch (`|`) counts as greedy."""
        self.is_inexact = False
        """Whether {1,1} changes the preference of a group in a way that RE2 cannot express."""
        self.ends_at_end = False
        """Whether the pattern ends with `$`, so that the length of a match does not depend on quantifiers."""
        self.repeated: set[int] = set()
        self.atoms = 0
        """Number of atoms that every match contains."""
        self._groups = 0
        self._open_at: list[int] = []
        """For each open parenthesis, the number of groups before it."""
        self._open_places: list[int] = []
        """For each open parenthesis, its place among the translated parts."""
        self._last_group_place = 0
        """The place at which the group begins that was closed last."""
        self._last_atom = range(0)
        """The groups in the last atom, which a quantifier would repeat."""

    def run(self) -> str:
        """Translate the whole pattern."""
        parts: list[str] = []
        can_repeat = False
        while self._at < len(self._pattern):
            char = self._pattern[self._at]
            self.ends_at_end = False
            if char in "*+?" or (char == "{" and self._pattern[self._at + 1 : self._at + 2].isdigit()):
                if not can_repeat:
                    raise _invalid("quantifier operand invalid")
                parts.append(self._quantifier(parts))
                can_repeat = False
                continue
            self._at += 1
            can_repeat = char not in "^$|("
            self.atoms += can_repeat
            self._last_atom = range(0)
            if char == "(":
                self._open_at.append(self._groups)
                self._open_places.append(len(parts))
                parts.append(self._open())
            elif char == ")":
                if not self._open_at:
                    raise _invalid("parentheses () not balanced")
                self._last_atom = range(self._open_at.pop() + 1, self._groups + 1)
                self._last_group_place = self._open_places.pop()
                parts.append(")")
            elif char == "[":
                parts.append(self._brackets())
            elif char == "\\":
                parts.append(self._escape())
            elif char == ".":
                parts.append(r"[^\n]" if self._options.excludes_newline else ".")
            elif char in "^$|":
                self.kinds |= {len(parts): True} if char == "|" else {}
                self.ends_at_end = char == "$" and not self._options.is_by_line and self._at == len(self._pattern)
                parts.append(char)
            else:
                parts.append(re.escape(char))
        if self._open_at:
            raise _invalid("parentheses () not balanced")
        return "".join(parts)

    def _quantifier(self, parts: list[str]) -> str:
        bounds = _BOUNDS.match(self._pattern, self._at)
        if self._pattern[self._at] == "{":
            if bounds is None:
                raise _invalid("invalid repetition count(s)")
            counts = [int(count) for count in (bounds[1], bounds[3]) if count]
            if max(counts) > REPEATS_MAX or counts != sorted(counts):
                raise _invalid("invalid repetition count(s)")
            self._at = bounds.end()
        else:
            self._at += 1
        text = self._pattern[bounds.start() if bounds else self._at - 1 : self._at]
        is_greedy = self._pattern[self._at : self._at + 1] != "?"
        self._at += not is_greedy
        if bounds is None or bounds[2]:
            self.kinds[len(parts)] = is_greedy
        if text == "{1,1}" and parts[-1] == ")":
            self._force_preference(parts, is_greedy)
        self.atoms -= text in "*?" or text.startswith("{0")
        if text not in ("?", "{0,1}", "{1}", "{1,1}", "{0}"):
            self.repeated.update(self._last_atom)
        return text + "?" * (not is_greedy)

    def _force_preference(self, parts: list[str], is_greedy: bool) -> None:
        """Make the last group prefer its longest or shortest match, as {1,1} and {1,1}? do in Postgres."""
        for place, kind in self.kinds.items():
            if place > self._last_group_place and kind != is_greedy:
                if parts[place] == "|" or len(self._last_atom) > 1:
                    self.is_inexact = True
                else:
                    parts[place] = parts[place][:-1] if is_greedy else parts[place] + "?"
                    self.kinds[place] = is_greedy

    def _open(self) -> str:
        if self._pattern[self._at : self._at + 1] != "?":
            self._groups += 1
            return "("
        if self._pattern[self._at : self._at + 2] == "?:":
            self._at += 2
            return "(?:"
        if re.match(r"\?(<?[=!])", self._pattern[self._at :]):
            raise FeatureNotSupportedError("lookahead and lookbehind in regular expressions are not supported")
        raise _invalid("quantifier operand invalid")

    def _escape(self) -> str:
        kind = self._pattern[self._at : self._at + 1]
        if not kind:
            raise _invalid("invalid escape \\ sequence")
        if kind.lower() in _SHORT:
            self._at += 1
            return f"[{'^' * kind.isupper()}{_SHORT[kind.lower()]}]"
        if kind in "AZ":
            self._at += 1
            return r"\A" if kind == "A" else r"\z"
        if kind in "mMyY":
            raise FeatureNotSupportedError(f"\\{kind} in regular expressions is not supported")
        if kind.isdigit() and kind != "0":
            raise FeatureNotSupportedError("back-references in regular expressions are not supported")
        return re.escape(self._escaped_char())

    def _escaped_char(self) -> str:
        """Parse an escape for a single character, after its backslash."""
        kind = self._pattern[self._at]
        numbered = _NUMBERED.match(self._pattern, self._at - 1)
        if numbered is not None:
            self._at = numbered.end()
            code = int(numbered[4], 8) if numbered[4] else int(numbered[1] or numbered[2] or numbered[3], 16)
            if not 0 < code < 0x110000 or 0xD800 <= code < 0xE000:
                raise _invalid("invalid escape \\ sequence")
            return chr(code)
        self._at += 1
        if kind == "c" and self._at < len(self._pattern):
            self._at += 1
            return chr(ord(self._pattern[self._at - 1]) & 31)
        if kind in _CONTROLS:
            return _CONTROLS[kind]
        if kind.isascii() and kind.isalnum():
            raise _invalid("invalid escape \\ sequence")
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
            first = self._bracket_char()
            last = first
            if self._pattern[self._at : self._at + 1] == "-" and self._pattern[self._at + 1 : self._at + 2] not in ("]", ""):
                self._at += 1
                last = self._bracket_char()
                if last < first:
                    raise _invalid("invalid character range")
            parts.append(_hex(first) if first == last else f"{_hex(first)}-{_hex(last)}")
        if self._at >= len(self._pattern):
            raise _invalid("brackets [] not balanced")
        self._at += 1
        if is_negated and self._options.excludes_newline:
            parts.append(r"\n")
        return f"[{'^' * is_negated}{''.join(parts)}]"

    def _bracket_class(self) -> str | None:
        named = re.compile(r"\[:([a-zA-Z<>]*):\]").match(self._pattern, self._at)
        if named is not None:
            self._at = named.end()
            if named[1] in ("<", ">", "punct", "graph", "print"):
                raise FeatureNotSupportedError(f"[[:{named[1]}:]] in regular expressions is not supported")
            if named[1] not in _CLASSES:
                raise _invalid("invalid character class")
            # If the case is ignored, [[:upper:]] and [[:lower:]] match all letters.
            is_case = named[1] in ("upper", "lower") and self._options.ignores_case
            return _CLASSES["alpha" if is_case else named[1]]
        if self._pattern[self._at : self._at + 2] in ("[.", "[="):
            raise FeatureNotSupportedError("collating elements in regular expressions are not supported")
        kind = self._pattern[self._at + 1 : self._at + 2]
        if self._pattern[self._at] == "\\" and kind and kind.lower() in _SHORT:
            if kind.isupper():
                raise FeatureNotSupportedError(f"\\{kind} in brackets is not supported")
            self._at += 2
            return _SHORT[kind]
        return None

    def _bracket_char(self) -> str:
        self._at += 1
        char = self._pattern[self._at - 1]
        if char == "\\":
            if self._at >= len(self._pattern):
                raise _invalid("invalid escape \\ sequence")
            return self._escaped_char()
        return char


def _hex(char: str) -> str:
    return f"\\x{{{ord(char):x}}}"


@lru_cache(maxsize=256)
def compile_pattern(pattern: str, options: Options, *, needs_extent: bool) -> Any:
    """Compile a pattern with RE2.  needs_extent: whether the caller uses the start and end of the match.

    Raises: InvalidRegularExpressionError, FeatureNotSupportedError.
    """
    translated = translate(pattern, options)
    if needs_extent and translated.is_mixed:
        raise FeatureNotSupportedError("greedy and non-greedy quantifiers in one regular expression are not supported")
    settings = re2.Options()
    settings.log_errors = False
    settings.longest_match = translated.is_greedy and needs_extent
    try:
        return re2.compile(translated.text, settings)
    except re2.error as error:
        reason = error.args[0].decode() if isinstance(error.args[0], bytes) else str(error)
        raise _invalid(reason) from None


def check_groups(pattern: str, options: Options, groups: Iterable[int]) -> None:
    """Refuse to give the text of groups that a quantifier repeats.  Raises FeatureNotSupportedError."""
    if not translate(pattern, options).repeated.isdisjoint(groups):
        raise FeatureNotSupportedError("the text of a repeated group in a regular expression is not supported")


def matches(ignores_case: bool) -> Callable[[str, str], bool]:
    """Return the function of the operator `~`, or `~*` if the case is ignored."""
    options = Options(ignores_case=ignores_case)
    return lambda text, pattern: compile_pattern(pattern, options, needs_extent=False).search(text) is not None


def regexp_like(text: str, pattern: str, letters: str = "") -> bool:
    """Return whether a pattern matches anywhere in the text."""
    return compile_pattern(pattern, single_options(letters, "regexp_like"), needs_extent=False).search(text) is not None


def regexp_replace(text: str, pattern: str, replacement: str, letters: str = "") -> str:
    """Replace the first match, or all matches with the option "g"."""
    return _replacer(pattern, replacement, letters)(text)


@lru_cache(maxsize=256)
def _replacer(pattern: str, replacement: str, letters: str) -> Callable[[str], str]:
    options = read_options(letters)
    plain = options._replace(is_global=False)
    compiled = compile_pattern(pattern, plain, needs_extent=True)
    template = template_of(replacement)
    check_groups(pattern, plain, [part for part in template if isinstance(part, int)])

    def replace(text: str) -> str:
        pieces, length, end, last = [], 0, 0, (-1, -1)
        for match in compiled.finditer(text):
            span = match.span()
            if span == last:
                continue  # RE2 can return an empty match twice
            taken = [text[end : span[0]], replacement_of(match, template)]
            length += sum(map(len, taken))
            check_length(length)
            pieces += taken
            end, last = span[1], span
            if not options.is_global:
                break
        return "".join([*pieces, text[end:]]) if pieces else text

    return replace


def template_of(replacement: str) -> tuple[str | int, ...]:
    """Split a replacement into texts and group numbers (0 for the whole match)."""
    parts = re.split(r"\\([1-9&\\])", replacement)
    return tuple(part if index % 2 == 0 or part == "\\" else 0 if part == "&" else int(part) for index, part in enumerate(parts) if part)


def replacement_of(match: Any, template: tuple[str | int, ...]) -> str:
    """Return the text that replaces a match.  Raises ProgramLimitError."""
    parts = [part if isinstance(part, str) else _group(match, part) for part in template]
    check_length(sum(map(len, parts)))
    return "".join(parts)


def _group(match: Any, number: int) -> str:
    return (match[number] or "") if number <= match.re.groups else ""


def regexp_match(text: str, pattern: str, letters: str = "") -> tuple[str | None, ...] | None:
    """Return the groups of the first match, or the whole match if the pattern has no groups."""
    options = single_options(letters, "regexp_match")
    compiled = compile_pattern(pattern, options, needs_extent=True)
    check_groups(pattern, options, range(1, compiled.groups + 1))
    match = compiled.search(text)
    return None if match is None else tuple(match.groups()) if compiled.groups else (match[0],)


def all_matches(text: str, pattern: str, letters: str = "") -> list[tuple[str | None, ...]]:
    """Return what `regexp_match` returns for each match, or for the first one without the option "g"."""
    options = read_options(letters)
    if not options.is_global:
        found = regexp_match(text, pattern, letters)
        return [] if found is None else [found]
    compiled = compile_pattern(pattern, options._replace(is_global=False), needs_extent=True)
    check_groups(pattern, options._replace(is_global=False), range(1, compiled.groups + 1))
    matches = {match.span(): match for match in compiled.finditer(text)}  # RE2 can return an empty match twice
    return [tuple(match.groups()) if compiled.groups else (match[0],) for match in matches.values()]


def regexp_split(text: str, pattern: str, letters: str = "") -> tuple[str, ...]:
    """Split a text at each match.  Empty matches at either end, or right after another match, do not count."""
    pieces, end = [], 0
    for match in compile_pattern(pattern, single_options(letters, "regexp_split"), needs_extent=True).finditer(text):
        start, stop = match.span()
        if start != stop or end < start < len(text):
            pieces.append(text[end:start])
            end = stop
    return (*pieces, text[end:])


def regexp_substring(text: str, pattern: str) -> str | None:
    """Return the first match, or the text of its first group if the pattern has groups."""
    check_groups(pattern, Options(), [1])
    match = compile_pattern(pattern, Options(), needs_extent=True).search(text)
    if match is None:
        return None
    found: str | None = match[1] if match.re.groups else match[0]
    return found
