"""The command line of the counts of calls."""

import logging

import click

from bench.calls.cases import CASES
from bench.calls.counting import ROLES, count
from bench.calls.tracing import Tracer, tree_lines


@click.command(epilog=f"Names: {', '.join(CASES)}.")
@click.argument("names", nargs=-1, type=click.Choice(list(CASES)), metavar="[NAME]...")
@click.option("--remote", is_flag=True, help="Give the gateway, the leaseholder, two followers and the oracle a node each.")
@click.option("--tree", is_flag=True, help="Print the calls of one run; of 40 rows if the count is for one more row.")
@click.option("--bytecodes", is_flag=True, help="Count bytecodes too.")
def main(names: tuple[str, ...], remote: bool, tree: bool, bytecodes: bool) -> None:
    """Count the Python calls that nodes make for standard statements and transactions in `postgres` mode."""
    logging.disable(logging.WARNING)
    roles = ROLES if remote else ()

    def columns(numbers: dict[str, float]) -> str:
        return "".join(
            f"{round(number, 1):>12,g}" if number < 1e5 else f"{number:>12,.0f}"
            for number in (sum(numbers.values()), *(numbers.get(role, 0) for role in roles))
        )

    click.echo(f"{'':14}" + "".join(f"{title:>12}" for unit in ("calls", "bytecodes")[: 1 + bytecodes] for title in (unit, *roles)))
    for name, cost in count(names or list(CASES), Tracer(has_depths=tree, has_bytecodes=bytecodes), is_remote=remote):
        if tree:
            click.echo("\n".join(tree_lines(cost.calls)))
        click.echo(f"{name:14}{columns(cost.counts)}{columns(cost.bytecodes) if bytecodes else ''}")


if __name__ == "__main__":
    main()
