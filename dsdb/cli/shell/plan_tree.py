"""Prints EXPLAIN at a terminal: nodes in bold, SQL in colour, and for EXPLAIN ANALYZE a bar beside each time.

Sort (actual time=20.100..21.000 rows=9 loops=1) ████████████
  Sort Key: age
  ->  Seq Scan on users (actual time=0.210..12.000 rows=9 loops=1) ██████▊

A bar's length is the part of the longest time; what takes half of it or more is red.
"""

import re
from collections.abc import Sequence
from typing import IO

PLAN_COLUMN = "QUERY PLAN"
BAR_CELLS = 12
_NODE_TIME = re.compile(r"\(actual time=[\d.]+\.\.(\d+\.\d+) rows=\d+ loops=(\d+)\)$")
_STAGE_TIME = re.compile(r"^ +(?:actual|node \d+): .*?\bin (\d+\.\d+) ms")
_EIGHTHS = " ▏▎▍▌▋▊▉"


def write_plan(lines: Sequence[str], out: IO[str]) -> None:
    """Write the lines of EXPLAIN."""
    from rich.console import Console
    from rich.text import Text

    console, longest = Console(file=out), max(map(_milliseconds, lines), default=0.0)
    for number, line in enumerate(lines):
        is_node = number == 0 or line.lstrip().startswith("->")
        text = Text(line, style="bold" if is_node else "cyan" if line.lstrip().startswith("SELECT ") else "")
        if spent := _milliseconds(line):
            text.append(f" {bar(spent / longest)}", style="red" if spent * 2 >= longest else "green")
        console.print(text, soft_wrap=True)


def bar(share: float) -> str:
    """Draw a share from 0 to 1 as a bar, of an eighth of a cell at least."""
    eighths = max(round(share * BAR_CELLS * 8), 1)
    return "█" * (eighths // 8) + _EIGHTHS[eighths % 8].strip()


def _milliseconds(line: str) -> float:
    """Return the time of a node in all its runs, or that of a stage."""
    if found := _NODE_TIME.search(line):
        return float(found[1]) * int(found[2])
    return float(found[1]) if (found := _STAGE_TIME.search(line)) else 0.0
