"""Ranges as users' Python has them."""

import re
from dataclasses import dataclass
from typing import Any

EMPTY = "empty"
BRACKETS = ("[)", "[]", "(]", "()")
_NEEDS_QUOTES = re.compile(r'["\\()\[\], \t\n\r\f\v]')


@dataclass(frozen=True, slots=True)
class Range:
    """A range, such as `Range(1, 5)` or `Range(None, today, "(]")`.

    lower, upper: None for no bound.  bounds: the two brackets, of which a square one includes its bound; "empty" for the empty range.
    """

    lower: Any = None
    upper: Any = None
    bounds: str = "[)"

    def __post_init__(self) -> None:
        if self.bounds not in (*BRACKETS, EMPTY):
            raise ValueError(f"bounds is {self.bounds!r}, and must be one of {', '.join(BRACKETS)} and {EMPTY}")
        if self.bounds != EMPTY:
            left, right = "(" if self.lower is None else self.bounds[0], ")" if self.upper is None else self.bounds[1]
            object.__setattr__(self, "bounds", left + right)

    def __bool__(self) -> bool:
        """Tell whether it is not empty."""
        return self.bounds != EMPTY

    def __contains__(self, value: Any) -> bool:
        is_above = self.lower is None or self.lower < value or (self.bounds[0] == "[" and self.lower == value)
        is_below = self.upper is None or value < self.upper or (self.bounds[1] == "]" and self.upper == value)
        return bool(self and is_above and is_below)

    def __str__(self) -> str:
        """Return its text in SQL."""
        lower, upper = ["" if bound is None else quoted_bound(str(bound)) for bound in (self.lower, self.upper)]
        return f"{self.bounds[0]}{lower},{upper}{self.bounds[1]}" if self else EMPTY


class Multirange(list[Range]):
    """The ranges of a multirange.  As a parameter, a plain list of ranges is an array."""

    def __str__(self) -> str:
        """Return its text in SQL."""
        return f"{{{','.join(map(str, self))}}}"


def quoted_bound(text: str) -> str:
    """Return the text of a bound as it stands in a range."""
    if text and not _NEEDS_QUOTES.search(text):
        return text
    return '"' + text.replace("\\", "\\\\").replace('"', '""') + '"'
