"""Made-up results of a benchmark."""

from bench.machine import OtherLoad
from bench.results import SliceResult

QUIET = OtherLoad(cores=0.0, steal_cores=0.0, names="", load_1m=0.0)


def line(contender: str, turn: int, rate: float) -> SliceResult:
    return SliceResult(
        workload="read",
        clients=1,
        turn=turn,
        contender=contender,
        is_dsdb=contender.startswith("dsdb"),
        unit="statements",
        rate=rate,
        statements=int(rate),
        seconds=1.0,
        p50_ms=1000 / rate,
        p99_ms=2000 / rate,
        server_cpu_us=100.0,
        client_cpu_us=20.0,
        other_load=QUIET,
    )
