"""The command line of the counts of bytecodes."""

import logging

import click

from bench.calls.budgets import read_budgets
from bench.calls.cases import CASES
from bench.calls.counting import ROLES, count
from bench.calls.tracing import Tracer, function_lines, tree_lines


@click.command(epilog=f"Names: {', '.join(CASES)}.")
@click.argument("names", nargs=-1, type=click.Choice(list(CASES)), metavar="[NAME]...")
@click.option("--remote", is_flag=True, help="Give the gateway, the leaseholder, two followers and the oracle a node each.")
@click.option("--tree", is_flag=True, help="Print the calls of one run; of 40 rows if the count is for one more row.")
@click.option("--functions", is_flag=True, help="Print the bytecodes and calls of that run by function, sorted by name for diff.")
def main(names: tuple[str, ...], remote: bool, tree: bool, functions: bool) -> None:
    """Count the bytecodes that nodes run for standard statements and transactions in `postgres` mode."""
    logging.disable(logging.WARNING)
    roles, budgets = ROLES if remote else (), read_budgets()
    click.echo(f"{'':14}" + "".join(f"{title:>12}" for title in ("bytecodes", "budget", "change", *roles)))
    for name, cost in count(names or list(CASES), Tracer(has_depths=tree), is_remote=remote):
        if tree:
            click.echo("\n".join(tree_lines(cost.calls)))
        if functions:
            click.echo("\n".join(function_lines(cost.calls)))
        total = cost.bytecodes.total()
        budget = budgets[name][remote] if name in budgets else total
        by_role = "".join(f"{cost.bytecodes[role]:12,}" for role in roles)
        click.echo(f"{name:14}{total:12,}{budget:12,}{total / budget - 1:+12.1%}{by_role}")


if __name__ == "__main__":
    main()
