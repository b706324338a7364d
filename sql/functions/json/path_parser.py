"""Parses the path language of JSONB, and compiles paths to the functions of `path`.

predicate     a || b  ▸  a && b  ▸  !(a), (a), (a) is unknown, exists(items), items == items, items starts with "x", …
items         a + b, a - b  ▸  a * b, a / b, a % b  ▸  -a  ▸  value.member[subscripts] ? (predicate).method()
"""

import re
from collections.abc import Mapping, Set
from decimal import Decimal
from functools import lru_cache
from typing import Any, NamedTuple

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.errors import FeatureNotSupportedError, InvalidTextError, SqlSyntaxError
from dsdb.sql.functions.json import path
from dsdb.sql.functions.json.path import Items, Predicate, Run, Step
from dsdb.sql.functions.json.path_methods import TIME_METHODS
from dsdb.sql.functions.times.from_char import template_kinds
from dsdb.sql.text.characters import BLANKS, ascii_lower, is_digits, or_non_ascii
from dsdb.sql.types.sql_type import NUMERIC
from dsdb.sql.types.text_format import parse_text
from dsdb.sql.types.times.time_zone import TimeZone

_DIGITS = r"[0-9](?:_?[0-9])*"
_LETTER = r"A-Za-z_\x01-\x08\x0e-\x1f\x7f"
"""The ASCII characters that are no signs, digits or blanks."""
_IN_WORD = or_non_ascii(f"0-9{_LETTER}")
_TOKEN = deferrable_pattern(
    r'\s*(?:(?P<string>"(?:[^"\\]|\\.)*")|(?P<based>0[xX][0-9a-fA-F](?:_?[0-9a-fA-F])*|0[oO][0-7](?:_?[0-7])*|0[bB][01](?:_?[01])*)'
    rf"|(?P<number>(?:(?:0|[1-9](?:_?[0-9])*)(?:\.(?:{_DIGITS})?)?|\.{_DIGITS})(?:[eE][+-]?{_DIGITS})?)"
    rf'|(?P<variable>\$(?:{_IN_WORD}+|"(?:[^"\\]|\\.)*"))'
    r"|(?P<sign>==|!=|<>|<=|>=|&&|\|\||\*\*|[-+*/%<>!()\[\]{}.,?@$])"
    rf"|(?P<word>{or_non_ascii(_LETTER)}{_IN_WORD}*))",
    re.DOTALL | re.ASCII,
)
_ESCAPE = deferrable_pattern(r"\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|u\{([0-9a-fA-F]{1,6})\}|(.))", re.DOTALL)
_ESCAPED = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v", "x": "\0", "u": "\0"}
"""The last two lack their digits."""
_PATHS_MAX = 1_024
"""Size of the cache of compiled paths."""
_DEPTH_MAX = 100
"""Most levels of parentheses and signs."""
_INTEGER_DIGITS_MAX = 100
_COMPARISONS = {"==": "==", "!=": "!=", "<>": "!=", "<": "<", "<=": "<=", ">": ">", ">=": ">="}
_LITERALS: dict[str, Any] = {"true": True, "false": False, "null": None}


class JsonPath(NamedTuple):
    """A compiled path.  A predicate as the whole path has one value: true, false or null.

    zoned: has True if its methods may make times with a zone, and False if they may make dates or times without one.
    """

    items: Items
    is_lax: bool
    zoned: frozenset[bool]
    converts_times: bool
    compares: bool

    def run(self, root: Any, variables: Mapping[str, Any], zone: TimeZone | None) -> Run:
        """Begin an evaluation."""
        return Run(root, variables, self.is_lax, self.is_lax, zone=zone, objects={})

    def needs_zone(self, of_variables: Set[bool]) -> bool:
        """Tell whether its items may depend on the time zone.  of_variables: as `zoned`."""
        return self.converts_times or (self.compares and len(self.zoned | of_variables) > 1)


@lru_cache(_PATHS_MAX)
def parse_path(text: str) -> JsonPath:
    """Parse a path.  Raises SqlSyntaxError, FeatureNotSupportedError."""
    if not text.strip(BLANKS):
        raise InvalidTextError(f'invalid input syntax for type jsonpath: "{text}"')
    parser = _Parser(text)
    is_strict = parser.take("strict")
    if not is_strict:
        parser.take("lax")
    found = parser.any_expression()
    if parser.kind:
        raise parser.error()
    return JsonPath(_as_items(found), not is_strict, frozenset(parser.zoned), parser.converts_times, parser.compares)


class _Test(NamedTuple):
    """A predicate, which differs from items by its type."""

    run: Predicate


def _as_items(found: Items | _Test) -> Items:
    return (lambda run: [found.run(run)]) if isinstance(found, _Test) else found


class _Parser:
    def __init__(self, text: str) -> None:
        self._text = text
        self._place = 0
        self._depth = 0
        self._filters = 0
        """Number of filters around the next token.  `@` needs one."""
        self._subscripts_open = 0
        """Number of subscripts around it.  `last` needs one."""
        self.zoned: set[bool] = set()
        self.converts_times = self.compares = False
        self.kind = ""
        """Kind of the next token: a group of _TOKEN, or "" at the end."""
        self.word = ""
        self._advance()

    def _advance(self) -> str:
        before = self.word
        if not self._text[self._place :].strip(BLANKS):
            self.kind = self.word = ""
            return before
        found = _TOKEN.match(self._text, self._place)
        if found is None:
            raise SqlSyntaxError(f'syntax error at or near "{self._text[self._place :].strip(BLANKS)[:20]}" of jsonpath input')
        self.kind, self.word = str(found.lastgroup), found[str(found.lastgroup)]
        self._place = found.end()
        if self.kind in ("based", "number"):
            self.kind, self.word = "number", format(Decimal(int(self.word, 0))) if self.kind == "based" else self.word.replace("_", "")
        return before

    def error(self) -> SqlSyntaxError:
        """Return the syntax error for the next token."""
        where = f'at or near "{self.word}" of' if self.kind else "at end of"
        return SqlSyntaxError(f"syntax error {where} jsonpath input")

    def take(self, word: str) -> bool:
        """Step over a sign or word if it comes next.  Return whether it does."""
        if self.kind not in ("sign", "word") or ascii_lower(self.word) != word:
            return False
        self._advance()
        return True

    def _expect(self, word: str) -> None:
        if not self.take(word):
            raise self.error()

    def any_expression(self) -> Items | _Test:
        """Parse a predicate or items."""
        self._depth += 1
        if self._depth > _DEPTH_MAX:
            raise SqlSyntaxError("the jsonpath is nested too deeply")
        left = self._conjunction()
        while self.take("||"):
            one, other = self._test(left), self._test(self._conjunction())
            either = path.negation(path.conjunction(path.negation(one), path.negation(other)))
            left = _Test(either)
        self._depth -= 1
        return left

    def _test(self, found: Items | _Test) -> Predicate:
        if not isinstance(found, _Test):
            raise self.error()
        return found.run

    def _conjunction(self) -> Items | _Test:
        left = self._comparison()
        while self.take("&&"):
            left = _Test(path.conjunction(self._test(left), self._test(self._comparison())))
        return left

    def _comparison(self) -> Items | _Test:
        if self.take("!"):
            return _Test(path.negation(self._test(self._comparison())))
        if self.take("exists"):
            self._expect("(")
            found = self._items()
            self._expect(")")
            return _Test(path.exists(found))
        left = self._sum()
        if isinstance(left, _Test):
            if self.take("is"):
                self._expect("unknown")
                inner = left.run
                return _Test(lambda run: inner(run) is None)
            return left
        if self.kind == "sign" and self.word in _COMPARISONS:
            self.compares = True
            return _Test(path.comparison(_COMPARISONS[self._advance()], left, self._items()))
        if self.take("starts"):
            self._expect("with")
            return _Test(path.starts_with(left, self._items()))
        if self.take("like_regex"):
            pattern = self._string()
            return _Test(path.like_regex(left, pattern, _regex_options(self._string() if self.take("flag") else "")))
        return left

    def _string(self) -> str:
        if self.kind != "string":
            raise self.error()
        return self._unquoted(self._advance())

    def _unquoted(self, text: str) -> str:
        try:
            # Escapes may give the halves of a surrogate pair.
            found = _ESCAPE.sub(_unescaped, text[1:-1]).encode("utf-16", "surrogatepass").decode("utf-16")
        except ValueError:
            found = "\0"
        if "\0" in found:
            raise SqlSyntaxError(f"the string {text[:20]} of jsonpath input has an invalid escape")
        return found

    def _items(self) -> Items:
        found = self._sum()
        if isinstance(found, _Test):
            raise self.error()
        return found

    def _sum(self) -> Items | _Test:
        return self._binary(("+", "-"), lambda: self._binary(("*", "/", "%"), self._signed))

    def _binary(self, symbols: tuple[str, ...], operand: Any) -> Items | _Test:
        left = operand()
        while self.kind == "sign" and self.word in symbols:
            if isinstance(left, _Test):
                raise self.error()
            symbol, right = self._advance(), operand()
            if isinstance(right, _Test):
                raise self.error()
            left = path.arithmetic(symbol, left, right)
        found: Items | _Test = left
        return found

    def _signed(self) -> Items | _Test:
        if self.kind == "sign" and self.word in ("-", "+"):
            symbol = self._advance()
            found = self._signed()
            if isinstance(found, _Test):
                raise self.error()
            return path.Signed(symbol, found)
        return self._accessors(self._primary())

    def _primary(self) -> Items | _Test:
        kind, word = self.kind, self.word
        if kind == "sign" and word == "(":
            self._advance()
            found = self.any_expression()
            self._expect(")")
            return found
        if kind == "word" and word not in _LITERALS and word != "last":
            raise self.error()
        if not kind or (kind == "sign" and word not in ("$", "@")):
            raise self.error()
        if word == "@" and not self._filters:
            raise SqlSyntaxError("@ is not allowed in root expressions")
        if word == "last" and not self._subscripts_open:
            raise SqlSyntaxError("LAST is allowed only in array subscripts")
        self._advance()
        match kind, word:
            case "sign", "$":
                return lambda run: [run.root]
            case "sign", _:
                return lambda run: [run.current]
            case "variable", _:
                return path.variable(self._unquoted(word[1:]) if word[1] == '"' else word[1:])
            case "word", "last":
                return lambda run: [run.last]
            case "word", _:
                value: Any = _LITERALS[word]
            case "number", _:
                value = parse_text(word, NUMERIC)
            case _:
                value = self._unquoted(word)
        return lambda run: [value]

    def _accessors(self, found: Items | _Test) -> Items | _Test:
        is_below = False
        while self.kind == "sign" and self.word in (".", "[", "?"):
            skips_missing = is_below
            match self._advance():
                case ".":
                    is_below = is_below or self.word == "**"
                    step = self._member()
                case "[":
                    step = self._subscripts()
                case _:
                    step = self._filter()
            found = path.followed(_as_items(found), step, skips_missing=skips_missing)
        return found

    def _filter(self) -> Step:
        self._expect("(")
        self._filters += 1
        test = self._test(self.any_expression())
        self._filters -= 1
        self._expect(")")
        return path.filtered(test)

    def _member(self) -> Step:
        if self.take("*"):
            return path.member(None)
        if self.take("**"):
            return path.descendants(*self._levels())
        if self.kind == "string":
            return path.member(self._string())
        if self.kind == "variable":  # $ is a letter here
            return path.member(self._advance())
        if self.kind != "word":
            raise self.error()
        name = self._advance()
        if not self.take("("):
            return path.member(name)
        if name.lower() not in path.METHODS:
            raise SqlSyntaxError(f"the jsonpath method .{name}() does not exist")
        arguments = [] if self.word == ")" else self._method_arguments(name.lower())
        self._expect(")")
        if name.lower() == "datetime" or name.lower() in TIME_METHODS:
            self.converts_times |= name.lower() in TIME_METHODS
            self.zoned |= {template_kinds(arguments[0])[2]} if arguments and name.lower() == "datetime" else {True, False}
        return path.method(name.lower(), arguments)

    def _method_arguments(self, name: str) -> list[Any]:
        if name == "datetime":
            return [self._string()]
        if name == "decimal":
            return [self._signed_integer(), *([self._signed_integer()] if self.take(",") else [])]
        return [self._integer()] if name in TIME_METHODS and name != "date" else []

    def _signed_integer(self) -> int:
        return -self._integer() if not self.take("+") and self.take("-") else self._integer()

    def _integer(self) -> int:
        if self.kind != "number" or not is_digits(self.word) or len(self.word) > _INTEGER_DIGITS_MAX:
            raise self.error()
        return int(self._advance())

    def _levels(self) -> tuple[int | None, int | None]:
        if not self.take("{"):
            return 0, None
        least = self._level()
        most = self._level() if self.take("to") else least
        self._expect("}")
        return least, most

    def _level(self) -> int | None:
        return None if self.take("last") else self._integer()

    def _subscripts(self) -> Step:
        if self.take("*"):
            self._expect("]")
            return path.elements(None)
        ranges: list[tuple[Items, Items | None]] = []
        self._subscripts_open += 1
        while not ranges or self.take(","):
            first = self._items()
            ranges.append((first, self._items() if self.take("to") else None))
        self._subscripts_open -= 1
        self._expect("]")
        return path.elements(ranges)


def _unescaped(escape: re.Match[str]) -> str:
    return _ESCAPED.get(escape[4], escape[4]) if escape[4] else chr(int(escape[1] or escape[2] or escape[3], 16))


def _regex_options(flags: str) -> str:
    """Translate the flags of like_regex, which are XQuery's: without `s`, a dot does not match a newline."""
    if set(flags) - set("ismxq"):
        raise SqlSyntaxError("invalid input syntax for type jsonpath", detail="like_regex takes the flags i, s, m and q.")
    if "x" in flags and "q" not in flags:
        raise FeatureNotSupportedError('the flag "x" of like_regex is not supported')
    newlines = {(False, False): "p", (False, True): "n", (True, False): "s", (True, True): "w"}["s" in flags, "m" in flags]
    return newlines + "".join(flag for flag in "iq" if flag in flags)
