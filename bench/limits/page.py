"""Prints the table of a benchmark, and keeps it in docs/internals/scale.md."""

from collections.abc import Mapping

import click

from bench.table import ROOT, with_table

PAGE = ROOT / "docs" / "internals" / "scale.md"

Column = dict[str, str]
"""What was measured → its figure."""


def markdown(columns: Mapping[str, Column]) -> str:
    """Return a table with a column for each size.  A figure that a column lacks stays empty."""
    names = dict.fromkeys(name for column in columns.values() for name in column)
    lines = [f"| | {' | '.join(columns)} |", f"|---|{'--:|' * len(columns)}"]
    lines += [f"| {name} | {' | '.join(column.get(name, '') for column in columns.values())} |" for name in names]
    return "\n".join(lines)


def show(name: str, columns: Mapping[str, Column], *, is_kept: bool) -> None:
    """Print a table.  is_kept: also put it between the page's markers of that name, as after a run of the usual size."""
    table = markdown(columns)
    click.echo(table)
    if is_kept:
        PAGE.write_text(with_table(PAGE.read_text(), table, (f"<!-- {name}: begin -->", f"<!-- {name}: end -->")))
