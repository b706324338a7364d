"""The clauses that the model can remove.  `tests/model/clauses.md` is their only list."""

import re
from pathlib import Path
from typing import NamedTuple

_ROW = re.compile(r"^\| (\d+) \| `(\w+)` \| .+ \| (\w+) \| `?(\w+)`? \|$", re.MULTILINE)


class Clause(NamedTuple):
    """A part of a rule."""

    rule: int
    profile: str
    """Of histories in which it acts."""
    counterexample: str
    """A seed, the name of a written scenario, or `redundant`."""


_TABLE = Path(__file__).with_suffix(".md").read_text(encoding="utf-8")
CLAUSES = {name: Clause(int(rule), *rest) for rule, name, *rest in _ROW.findall(_TABLE)}


def clauses_of(names: str) -> frozenset[str]:
    """Return the clauses to remove: names joined by +, or `all` to keep all.  Raises ValueError for an unknown name."""
    off = frozenset(() if names == "all" else names.split("+"))
    if unknown := sorted(off - CLAUSES.keys()):
        raise ValueError(f"no such clause: {', '.join(unknown)}")
    return off
