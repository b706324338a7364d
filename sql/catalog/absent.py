"""The one list of what PostgreSQL has and dsdb lacks, by reason.  Errors quote it, and the manual's page is made from it.

`absent.txt` has a paragraph for each reason:

    dsdb does not map tables to XML.
    functions: query_to_xml table_to_xml
        xpath

Not here: the comparison with PostgreSQL, which keeps the list true (`tests/differential/completeness.py`).
"""

import functools
import re
from importlib import resources
from typing import NamedTuple

LIST_FILE = "absent.txt"


class Absent(NamedTuple):
    """What is absent for one reason.  names: by kind, such as `functions` or `relations`."""

    reason: str
    names: dict[str, list[str]]


@functools.cache
def absent() -> list[Absent]:
    """Return the list."""
    found = []
    for paragraph in resources.files(__package__).joinpath(LIST_FILE).read_text("utf-8").strip().split("\n\n"):
        reason, *parts = re.split(r"\n([a-z ]+):", paragraph)
        found.append(Absent(reason, {kind: names.split() for kind, names in zip(parts[::2], parts[1::2])}))
    return found


def why_absent(name: str, *kinds: str) -> str | None:
    """Return the reason why dsdb lacks something of one of some kinds; None if the list does not have it."""
    return next((each.reason for each in absent() for kind in kinds if name in each.names.get(kind, ())), None)
