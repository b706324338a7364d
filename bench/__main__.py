"""`python -m bench`: compare dsdb with its peers."""

import tempfile
from collections.abc import Callable
from pathlib import Path

import click

from bench.run import SIDES, WORK, WORK_GROUPS, Options, install_peers, run_benchmarks
from bench.sides.port import end_servers_on_sigterm

_PEERS = tuple(name for name in SIDES if name != "dsdb")


def _names(known: tuple[str, ...], groups: dict[str, tuple[str, ...]]) -> Callable[[click.Context, click.Parameter, str], tuple[str, ...]]:
    """Return a callback that parses a comma-separated list of names."""

    def read(_: click.Context, __: click.Parameter, text: str) -> tuple[str, ...]:
        names = tuple(part.strip() for part in text.split(",") if part.strip() and part.strip() != "none")
        for name in names:
            if name not in known and name not in groups:
                raise click.BadParameter(f"{name!r} is unknown; known are {', '.join((*known, *groups))}, none")
        return tuple(dict.fromkeys(found for name in names for found in groups.get(name, (name,))))

    return read


def _counts(_: click.Context, __: click.Parameter, text: str) -> tuple[int, ...]:
    if not text:
        return ()
    counts = tuple(int(part) for part in text.split(",") if part.strip().isdecimal())
    if len(counts) != text.count(",") + 1 or min(counts) < 1:
        raise click.BadParameter(f"{text!r} is not a list like 1,16,64")
    return counts


@click.command()
@click.option(
    "--peers", callback=_names(_PEERS, {}), default=",".join(_PEERS), show_default=True, help="Databases to compare with, or none."
)
@click.option("--work", callback=_names(WORK, WORK_GROUPS), default=",".join(WORK), show_default=True, help="What to run.")
@click.option("--clients", callback=_counts, default="", help="Numbers of clients, a process each.  [default: 1,16,64; bank: 16]")
@click.option("--seconds", type=click.FloatRange(min=0.1), default=3.0, show_default=True, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=3, show_default=True, help="Slices of each contender.")
@click.option("--scale", type=click.FloatRange(min=0.001, max=100), default=1.0, show_default=True, help="Share of the usual rows.")
@click.option("--idle-seconds", type=click.FloatRange(min=1), default=20.0, show_default=True, help="Length of the idle measurement.")
@click.option(
    "--directory",
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    default=Path(tempfile.gettempdir()),
    show_default=True,
    help="Where the servers keep their data; removed afterwards.",
)
@click.option("--against", metavar="COMMIT", help="Also compare with the nodes of another commit.")
@click.option("--busy", type=click.IntRange(min=0), default=0, show_default=True, help="Processes that take a core each meanwhile.")
@click.option("--install", is_flag=True, help="Install missing peers by apt-get first.")
@click.option("--no-dsdb", is_flag=True, help="Run the peers alone, to try the harness.")
def main(
    peers: tuple[str, ...],
    work: tuple[str, ...],
    clients: tuple[int, ...],
    seconds: float,
    turns: int,
    scale: float,
    idle_seconds: float,
    directory: Path,
    against: str | None,
    busy: int,
    install: bool,
    no_dsdb: bool,
) -> None:
    """Run the same workloads on dsdb and on its peers, in turns."""
    end_servers_on_sigterm()
    if install:
        install_peers(peers, click.echo)
    sides = peers if no_dsdb else ("dsdb", *peers)
    options = Options(
        sides=sides,
        work=work,
        clients=clients,
        seconds=seconds,
        turns=turns,
        scale=scale,
        idle_s=idle_seconds,
        directory=directory.resolve(),
        against=against,
        busy=busy,
    )
    try:
        run_benchmarks(options, click.echo)
    except (RuntimeError, TimeoutError) as error:
        raise click.ClickException(str(error)) from error  # our own nodes did not start


if __name__ == "__main__":
    main()
