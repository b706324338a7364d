"""What does a small statement cost, and where?  `python -m bench.ledger [--against COMMIT]`

Three nodes, one client.  Node 1 leads all ranges and issues the timestamps; the client is connected to node 2, or to node 1 with --near.
For each kind of statement and each station a line tells, per statement:

    messages      to other nodes                     wake-ups      sleeps of the event loop's thread, also in syncs
    commands      proposed to Raft                   switches      steps of tasks
    writes        batches written to the engine      system calls  of the whole process (needs `perf`)
    syncs         of the engine's log                allocations   of Python objects (needs a C compiler)
    µs            processor time of the whole process, median of the turns

With --against, a cluster of another commit takes turns with this one, so that other load on the machine affects both alike.
"""

import shutil
import statistics
import tempfile
from contextlib import ExitStack
from pathlib import Path

import click

from bench.ledger.contender import STATIONS, Contender, Slice
from bench.sides.port import end_servers_on_sigterm
from bench.table import ROOT, check_out

WORK = ("point read", "insert", "update", "transfer")
COUNTS = ("messages", "commands", "writes", "syncs", "wake-ups", "switches", "system calls", "allocations")
WARM_UP_S = 1.0


def report(work: str, contenders: list[Contender], slices: dict[str, list[Slice]]) -> None:
    """Print the lines of one kind of statement."""
    new = contenders[0].label
    counted = slices[new][0].counts
    others = "".join(f"{contender.label:>10}" for contender in contenders[1:])
    click.echo(f"\n{work:13}" + "".join(f"{name:>13}" for name in COUNTS) + f"{'µs':>8}{others}")
    cpu = {label: [found.cpu_us for found in runs[1:]] for label, runs in slices.items()}
    for station in STATIONS:
        if station not in cpu[new][0]:
            continue
        figures = "".join(f"{counted.get(station, {}).get(name, 0.0):13.1f}" for name in COUNTS)
        times = "".join(f"{statistics.median(found[station] for found in runs):{width}.0f}" for runs, width in zip(cpu.values(), (8, 10)))
        click.echo(f"{station:13}{figures}{times}")
    totals = {label: [sum(found.values()) for found in runs] for label, runs in cpu.items()}
    sums = "".join(f"{sum(found.get(name, 0.0) for found in counted.values()):13.1f}" for name in COUNTS)
    rate = statistics.median(found.rate for found in slices[new][1:])
    line = f"{'all':13}{sums}" + "".join(f"{statistics.median(runs):{width}.0f}" for runs, width in zip(totals.values(), (8, 10)))
    for contender in contenders[1:]:
        ratio = statistics.median(one / other for one, other in zip(totals[new], totals[contender.label]))
        rates = statistics.median(one.rate / other.rate for one, other in zip(slices[new][1:], slices[contender.label][1:]))
        line += f"   × {ratio:.2f}, rate × {rates:.2f}"
    click.echo(f"{line}   {rate:,.0f}/s")


@click.command()
@click.option("--against", metavar="COMMIT", help="Compare with another commit.")
@click.option("--near", is_flag=True, help="Connect the client to the leaseholder.")
@click.option("--work", type=click.Choice(WORK), multiple=True, default=WORK, help="Only these statements.")
@click.option("--seconds", type=click.FloatRange(min=0.1), default=1.0, show_default=True, help="Length of a slice.")
@click.option("--turns", type=click.IntRange(min=1), default=7, show_default=True, help="Slices of each cluster and kind.")
@click.option(
    "--directory",
    type=click.Path(path_type=Path, exists=True, file_okay=False),
    default=Path(tempfile.gettempdir()),
    show_default=True,
    help="Where the nodes keep their data.  /dev/shm leaves out the time of the disk.",
)
def main(against: str | None, near: bool, work: tuple[str, ...], seconds: float, turns: int, directory: Path) -> None:
    """Print the ledger."""
    end_servers_on_sigterm()
    scratch = Path(tempfile.mkdtemp(prefix="dsdb-ledger-", dir=directory))
    try:
        with ExitStack() as stack:
            trees = {"here": ROOT}
            if against is not None:
                trees[against[:9]] = check_out(against, scratch / "tree")
            contenders = [
                stack.enter_context(Contender(label, tree, scratch / label.replace("/", "-"), is_near=near))
                for label, tree in trees.items()
            ]
            for kind in work:
                for contender in contenders:
                    contender.run(kind, WARM_UP_S, is_counted=False)
                slices: dict[str, list[Slice]] = {contender.label: [] for contender in contenders}
                for turn in range(turns + 1):
                    for contender in contenders if turn % 2 else contenders[::-1]:
                        slices[contender.label].append(contender.run(kind, seconds, is_counted=turn == 0))
                report(kind, contenders, slices)
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


if __name__ == "__main__":
    main()
