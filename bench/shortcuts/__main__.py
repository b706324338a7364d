"""`python -m bench.shortcuts [NAME ...]`: each shortcut on and off, on virtual processors."""

import statistics

import click

from bench.links.region_load import ROUND_TRIP_MS
from bench.scale_out.experiment import Experiment
from bench.scale_out.worker import measure
from bench.shortcuts import load
from bench.shortcuts.cases import CASES, NODES
from bench.table import keep

GAIN_MIN = 1.1
"""A shortcut must improve a latency by this factor."""
SWITCH_OFF = "SET CLUSTER SETTING enable_{} = off"


def measure_gain(name: str, round_trip_ms: float) -> float:
    """Print the latencies without and with a shortcut, and return their ratio.  Raises RuntimeError."""
    case = CASES[name]
    experiment = Experiment(
        load=load.__file__,
        nodes=NODES,
        round_trip_ms=round_trip_ms,
        warm_up=0,
        clients=1,
        transactions=50,
        gateways=(case.gateway,),
        kinds=(name,),
        settings=(SWITCH_OFF.format(case.without),) if case.without else (),
        variants=(SWITCH_OFF.format(name),),
    )
    on_ms, off_ms = (1000 * statistics.median(result.latencies_s[name]) for result in measure(experiment))
    regions = "three regions" if round_trip_ms else "one region"
    click.echo(f"{name:20} {regions:14} {off_ms:7.2f} ms off {on_ms:7.2f} ms on")
    keep(f"`enable_{name}`, {regions}: {case.title}", f"{on_ms:.2f} ms", f"{off_ms:.2f} ms without it")
    return off_ms / on_ms


@click.command()
@click.argument("names", nargs=-1, type=click.Choice(list(CASES)))
def main(names: tuple[str, ...]) -> None:
    """Measure the median latency of one client with each shortcut off and on, in one region and in three."""
    try:
        useless = [name for name in names or CASES if max(measure_gain(name, 0), measure_gain(name, ROUND_TRIP_MS)) < GAIN_MIN]
    except RuntimeError as error:
        raise click.ClickException(str(error)) from error
    if useless:
        raise click.ClickException(f"these gain less than {GAIN_MIN - 1:.0%}: {', '.join(useless)}")


if __name__ == "__main__":
    main()
