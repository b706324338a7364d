"""Prints the figures of a benchmark as a table."""

from collections.abc import Mapping

import click

Column = dict[str, str]
"""What was measured → its figure."""


def markdown(columns: Mapping[str, Column]) -> str:
    """Return a table with a column for each size.  A figure that a column lacks stays empty."""
    names = dict.fromkeys(name for column in columns.values() for name in column)
    lines = [f"| | {' | '.join(columns)} |", f"|---|{'--:|' * len(columns)}"]
    lines += [f"| {name} | {' | '.join(column.get(name, '') for column in columns.values())} |" for name in names]
    return "\n".join(lines)


def show(columns: Mapping[str, Column]) -> None:
    """Print a table."""
    click.echo(markdown(columns))
