"""The known differences between dsdb and PostgreSQL, each with its reason.  A fault never belongs here: mend it.

The generator avoids three more, as their results cannot be compared:
- Values of SERIAL and identity columns: each node takes its own numbers.  Statements give these values themselves.
- Numbers that a failed write took from a sequence: both databases stop at different rows.  `\\align_sequences` follows.
- Errors in a WHERE: whether a row is tested depends on the plan.  Conditions cannot fail.
"""

import re
from typing import NamedTuple

from tests.lives.clients import Answer


class Known(NamedTuple):
    """Patterns for the beginning of a statement and for both SQLSTATEs; that of success is empty."""

    sql: str
    ours: str
    theirs: str
    reason: str


_BAD_ROW = "2[123]...|42501"

KNOWN = (
    Known(
        r"UPDATE|DELETE|COPY|ALTER TABLE|INSERT.*(\), \(|SELECT)", _BAD_ROW, _BAD_ROW,
        "Of several bad rows, each database reports the one that it meets first, and tables have no order.",
    ),
    Known(r"UPDATE", "", "23505", "dsdb checks unique keys at the end of the statement, as the standard says; PostgreSQL after each row."),
    Known(r"ALTER TABLE.* TYPE ", ".*", "0A000", "dsdb converts columns that policies and generated columns use; PostgreSQL refuses."),
)  # fmt: skip


def known_difference(sql: str, ours: Answer, theirs: Answer) -> Known | None:
    for known in KNOWN:
        if re.match(known.sql, sql) and re.fullmatch(known.ours, ours.sqlstate) and re.fullmatch(known.theirs, theirs.sqlstate):
            return known
    return None
