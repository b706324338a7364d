"""Translates a regular expression to RE2, or to the library `regex` if it has something that RE2 lacks.

    '^\\w+$'      ─▶  '\\A[0-9A-Z_a-z…]+\\z'             RE2, whose time is linear in the length of the text
    '\\mword'     ─▶  '(?=(?<![…])(?=[…]))word'        `regex`: look-around, the edges of words, and back-references

Both libraries try branches and counts in Perl's order.  PostgreSQL instead gives each part in turn its longest or shortest match.  So
their groups are right only for some patterns (`Pattern.is_chain`, `groups.are_as_in_perl`, `perl_order`).
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from itertools import combinations, dropwhile, pairwise
from typing import NamedTuple, assert_never

from dsdb.sql.errors import SqlError
from dsdb.sql.functions.texts.patterns.classes import set_text
from dsdb.sql.functions.texts.patterns.nodes import (
    MIXED,
    SHORTER,
    Anchor,
    Chars,
    Choice,
    Group,
    LookAround,
    Node,
    Reference,
    Repeat,
    Series,
    is_optional,
)
from dsdb.sql.functions.texts.patterns.options import Options
from dsdb.sql.functions.texts.patterns.perl_order import finds_same_groups, finds_same_match
from dsdb.sql.functions.texts.patterns.syntax import Parsed, parse, too_complex
from dsdb.sql.text.pattern_letters import ASCII

RE2_REPEATS_MAX = 1_000
"""RE2's limit on the product of nested counts."""
RE2_INSTRUCTIONS_MAX = 450_000
"""Safely below what RE2 compiles within its limit on memory."""
_CLASS_INSTRUCTIONS = 1_600
"""What RE2 needs for a class like that of all letters."""
_SMALL_CLASSES = ("space", "blank", "digit", "xdigit", "cntrl", "ascii")
_QUICK_CHARS_MAX = 1_000
"""Longest pattern that is parsed just to learn whether it is slow."""
_WORDS_MAX = 32
"""Most branches that are compared with each other."""
_BACKTRACKING_SYNTAX = re.compile(r"\\[mMyY1-9<>]|\(\?<?[=!]|\[:[<>]:\]")


class Pattern(NamedTuple):
    """A translated pattern, and its properties."""

    parsed: Parsed
    text: str
    backtracks: bool
    """Whether the text is for `regex`, and not for RE2."""
    is_large: bool
    """Whether its counts make it too large for RE2."""
    is_chain: bool
    """Whether it has no branches, and repeats only single characters, all greedily or all lazily.

    Where two ways to match such a pattern cross, they can swap their rests.  So one way is furthest ahead, or behind, at every atom.  Both
    Perl and PostgreSQL choose that one.  Before the first repetition, it may choose among words of which none begins another.
    """

    @property
    def is_for_re2(self) -> bool:
        """Whether RE2, and thus DuckDB, can run it."""
        return not (self.backtracks or self.is_large)

    @property
    def has_plain_groups(self) -> bool:
        """Whether DuckDB finds PostgreSQL's first match and its groups.  DuckDB numbers at most nine."""
        groups = sum(isinstance(each, Group) for each in _walk(self.parsed.tree))
        return self.is_for_re2 and groups == self.parsed.groups <= 9 and (self.is_chain or finds_same_groups(self.parsed.tree))

    @property
    def is_plain(self) -> bool:
        """Whether DuckDB finds all of PostgreSQL's matches, for which none may be empty."""
        return self.is_for_re2 and not is_optional(self.parsed.tree) and (self.is_chain or finds_same_match(self.parsed.tree))

    @property
    def skipped_groups(self) -> list[Group]:
        """The groups that may take no part in a match, and are NULL then."""
        required = set(_required(self.parsed.tree))
        return [each for each in _walk(self.parsed.tree) if isinstance(each, Group) and each not in required]


def may_be_slow(pattern: str) -> bool:
    """Tell quickly whether a pattern may be one that RE2 cannot run."""
    if _BACKTRACKING_SYNTAX.search(pattern) is not None:
        return True
    try:
        return "{" in pattern and (len(pattern) > _QUICK_CHARS_MAX or translate(pattern).is_large)
    except SqlError:
        return False


@lru_cache(maxsize=256)
def translate(pattern: str, options: Options = Options()) -> Pattern:  # noqa: B008 (a tuple)
    """Translate a pattern and its options.  Raises InvalidRegularExpressionError, FeatureNotSupportedError."""
    try:
        parsed = parse(pattern, options)
        backtracks = any(isinstance(each, LookAround | Reference) for each in _walk(parsed.tree))
        is_large = not backtracks and (_instructions(parsed.tree) > RE2_INSTRUCTIONS_MAX or _repeats(parsed.tree) > RE2_REPEATS_MAX)
        is_chain = not parsed.tree.traits & MIXED and all(map(_is_chain, dropwhile(_has_one_match, _atoms(parsed.tree))))
        return Pattern(parsed, f"(?s:{_text(parsed.tree, backtracks)})", backtracks, is_large, is_chain)
    except RecursionError:
        raise too_complex() from None


def _text(node: Node, backtracks: bool) -> str:
    match node:
        case Chars():
            return set_text(node, backtracks=backtracks)
        case Anchor(is_of_line=True):
            return "(?m:$)" if node.is_end else "(?m:^)"
        case Anchor():
            return r"\A" if not node.is_end else r"\Z" if backtracks else r"\z"
        case LookAround():
            return f"(?{'<' * node.is_behind}{'!' if node.is_negated else '='}{_text(node.body, backtracks)})"
        case Reference():
            return f"(?{'i' * node.ignores_case}:\\g<{node.number}>)"
        case Group():
            return f"({_text(node.body, backtracks)})"
        case Repeat():
            body = _text(node.body, backtracks) if isinstance(node.body, Chars | Group) else f"(?:{_text(node.body, backtracks)})"
            # PostgreSQL needs the group of a back-reference even for no repetition of it.
            guard = f"(?({node.body.number})|(?!))" if isinstance(node.body, Reference) and node.most != 0 else ""
            return f"{guard}{body}{{{node.least},{'' if node.most is None else node.most}}}{'?' if node.traits & SHORTER else ''}"
        case Series():
            return "".join([_text(item, backtracks) for item in node.items])
        case Choice():
            return f"(?:{'|'.join([_text(item, backtracks) for item in node.items])})"
        case _:
            assert_never(node)


# ---- Properties ----


def _children(node: Node) -> tuple[Node, ...]:
    return node.items if isinstance(node, Series | Choice) else (node.body,) if isinstance(node, Group | Repeat | LookAround) else ()


def _walk(tree: Node) -> list[Node]:
    found = [tree]
    for node in found:
        found += _children(node)
    return found


def _required(node: Node) -> Iterator[Node]:
    """Yield the parts of a pattern that every match has."""
    yield node
    for child in () if isinstance(node, Choice) or (isinstance(node, Repeat) and not node.least) else _children(node):
        yield from _required(child)


def _atoms(node: Node) -> list[Node]:
    return [atom for child in _children(node) for atom in _atoms(child)] if isinstance(node, Series | Group) else [node]


def _has_one_match(node: Node) -> bool:
    """Tell whether an atom matches in at most one way at any place."""
    if not isinstance(node, Choice):
        return isinstance(node, Chars | Anchor)
    if len(node.items) > _WORDS_MAX or not all(isinstance(each, Series | Chars) for each in _walk(node)[1:]):
        return False
    return all(any(map(_are_disjoint, *words)) for words in combinations(map(_atoms, node.items), 2))


def _are_disjoint(*nodes: Node) -> bool:
    sets = [each.ranges for each in nodes if isinstance(each, Chars) and not (each.classes or each.is_negated)]
    return len(sets) == len(nodes) and all(one[1] < other[0] for one, other in pairwise(sorted(sets[0] + sets[1])))


def _is_chain(node: Node) -> bool:
    if isinstance(node, Repeat):
        return isinstance(node.body, Chars)
    return isinstance(node, LookAround) or (not isinstance(node, Choice | Reference) and all(map(_is_chain, _children(node))))


def _copies(node: Node) -> int:
    """Return how often RE2 writes the children of a node."""
    return max(node.most or node.least, 1) if isinstance(node, Repeat) else 1


def _repeats(node: Node) -> int:
    return _copies(node) * max(map(_repeats, _children(node)), default=1)


def _instructions(node: Node) -> int:
    """Estimate the size of RE2's program, which reads the bytes of UTF-8."""
    if not isinstance(node, Chars):
        return _copies(node) * (2 + sum(map(_instructions, _children(node))))
    is_small = [node.letters == ASCII or (name in _SMALL_CLASSES and not node.letters) for name, _ in node.classes]
    of_ranges = sum([1 if last < 128 else 4 if first == last else 16 for first, last in node.ranges])
    return of_ranges + 16 * node.is_negated + 24 * sum(is_small) + _CLASS_INSTRUCTIONS * (not all(is_small))


def backtracking_size(node: Node) -> int:
    """Return the number of a pattern's atoms, with each repeated as often as it must match.  `regex` makes a node for each."""
    return (1 + sum(map(backtracking_size, _children(node)))) * (node.least + 1 if isinstance(node, Repeat) else 1)


def backtracking_choices(tree: Node) -> int:
    """Return the most places that backtracking must remember for a character of the text."""
    loops = [each for each in _walk(tree) if isinstance(each, Repeat) and each.most not in (0, 1) and not isinstance(each.body, Chars)]
    return sum([isinstance(part, Repeat | Choice | Group) for loop in loops for part in _walk(loop)])
