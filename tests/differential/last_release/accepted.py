"""The differences from the last release that its successor's release notes name.  A new release empties the list."""

import re
from typing import NamedTuple

from tests.differential.last_release.steps import Step

MISSING_FEATURES = ("0A000", "42883", "42704", "42601", "AttributeError")
"""With these errors, the earlier version has said that it lacks a feature.  Any answer may replace them."""


class Accepted(NamedTuple):
    """words: of its release note.  way, sql, change: patterns for a step, and for the text of `search.describe`."""

    words: str
    way: str
    sql: str
    change: str

    def covers(self, step: Step, change: str) -> bool:
        """Tell whether a difference is this one."""
        return all(re.search(*pair, re.DOTALL) for pair in ((self.way, step.way), (self.sql, step.sql), (self.change, change)))


ACCEPTED = (
    Accepted(
        "leaves as a decimal again",
        "fetch_|adbc|parquet|export arrow|shell arrow",
        "FROM made",
        r"^column: .*(?i:string|str'|object).* -> .*(?i:decimal|object)|^value: .*'-?\d.* -> .*Decimal",
    ),
    Accepted("round it with a warning", "fetch_|adbc|export (parquet|arrow)", "", r"^error: 22003 .*(38|76) digits.* -> none"),
    Accepted("only for a statement that needs lost state", "^reconnected", "", "^error: 08003 .* -> none"),
    Accepted("time zones in POSIX's form", "", "", "^error: 22023 .time zone .* not recognized.* -> (none|22007|22008)"),
    Accepted("over no rows no longer evaluate their left side", "", r"\b(IN|ANY|ALL) ?\(+SELECT", "^error: 22.* -> none"),
    Accepted(
        "only for a text that is matched against it", "", r"regexp_(like|replace)\(CAST\(NULL|NULL AS \w+\) !?~", "^error: 2201B .* -> none"
    ),
)
