"""Measure what is not a loop of statements: starting servers, importing drivers, and idle servers.

`python -m bench.starting` compares the first row of an embedded node, and `dsdb --help`, with the import of the libraries.
"""

import argparse
import importlib.util
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

from bench.machine import memory_mib, other_load, read_machine
from bench.results import IdleResult, SliceResult
from bench.sides.port import Side, SideMissing, timed_in_interpreter

IMPORTS = ("dsdb", "psycopg", "pymysql", "duckdb", "grpc")
LIBRARIES = "import the libraries"
PROGRAMS = {
    LIBRARIES: "import pyarrow, trio, rocksdict, sqlglot, msgspec",
    "first row": "import dsdb; connection = dsdb.connect(); connection.execute('SELECT 1').fetchone()",
    "first row of a table": """import dsdb; connection = dsdb.connect()
connection.execute('CREATE TABLE notes (id int PRIMARY KEY, note text)')
connection.execute('INSERT INTO notes VALUES (?, ?)', (1, 'first'))
connection.commit()
connection.execute('SELECT * FROM notes WHERE id = 1').fetchone()""",
    "dsdb --help": "from dsdb.cli.main import main; main(['--help'], standalone_mode=False)",
}


def measure_starts(sides: Sequence[Side], *, turns: int, say: Callable[[str], None]) -> list[SliceResult]:
    """Time each side's start up to its first answer, in turns."""
    starts = {label: (start, side.name == "dsdb") for side in sides for label, start in side.starts().items()}
    return _take_turns("start", starts, turns, say)


def measure_imports(sides: Sequence[Side], *, turns: int, say: Callable[[str], None]) -> list[SliceResult]:
    """Time the import of each driver in a new interpreter, in turns."""
    starts: dict[str, tuple[Callable[[], float], bool]] = {}
    for module in IMPORTS:
        if importlib.util.find_spec(module) is not None:
            starts[f"import {module}"] = (lambda code=f"import {module}": timed_in_interpreter(code), module == "dsdb")  # type: ignore[misc]
    for start, _ in starts.values():
        start()  # untimed: reads the files from disk into the page cache
    return _take_turns("import", starts, turns, say)


def _take_turns(
    workload: str, starts: dict[str, tuple[Callable[[], float], bool]], turns: int, say: Callable[[str], None]
) -> list[SliceResult]:
    results = []
    for turn in range(turns):
        for label, (start, is_dsdb) in list(starts.items()):
            before, begun = read_machine(), time.monotonic()
            try:
                seconds = start()
            except (SideMissing, RuntimeError) as error:
                say(f"    left out: {label}: {error}")
                del starts[label]
                continue
            after, elapsed = read_machine(), time.monotonic() - begun
            results.append(
                SliceResult(
                    workload=workload,
                    clients=1,
                    turn=turn,
                    contender=label,
                    is_dsdb=is_dsdb,
                    unit="times",
                    rate=1 / seconds,
                    statements=1,
                    seconds=round(seconds, 4),
                    p50_ms=round(seconds * 1e3, 2),
                    p99_ms=round(seconds * 1e3, 2),
                    server_cpu_us=0.0,
                    client_cpu_us=0.0,
                    other_load=other_load(before, after, elapsed),
                )
            )
    return results


def measure_idle(sides: Sequence[Side], *, seconds: float) -> list[IdleResult]:
    """Measure what all servers use while no client sends anything."""
    before, begun = read_machine(), time.monotonic()
    time.sleep(seconds)
    after, elapsed = read_machine(), time.monotonic() - begun
    results = []
    for side in sides:
        roots = side.servers()
        if not roots:
            continue
        processes = after.tree(roots)
        resident, proportional = memory_mib(processes)
        results.append(
            IdleResult(
                contender=side.name,
                processes=len(processes),
                cpu_percent=round((after.tree_cpu_s(roots) - before.tree_cpu_s(roots)) / elapsed * 100, 2),
                resident_mib=round(resident, 1),
                proportional_mib=round(proportional, 1),
            )
        )
    return results


def _time_program(program: str) -> tuple[float, float, int]:
    """Run a program in a new interpreter.  Return its seconds, its processor seconds, and the number of modules that it has imported."""
    clocks = "time.perf_counter(), time.process_time(), len(sys.modules)"
    timed = (
        f"import os, sys, time; begun = {clocks}\n{program}\nprint(*map(lambda a, b: a - b, ({clocks}), begun), flush=True); os._exit(0)"
    )
    *_, seconds, cpu_s, modules = subprocess.run([sys.executable, "-c", timed], capture_output=True, check=True).stdout.split()
    return float(seconds), float(cpu_s), int(modules)


def main() -> None:
    """Print the medians of the programs, which take turns."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=7)
    turns = [{name: _time_program(program) for name, program in PROGRAMS.items()} for _ in range(parser.parse_args().turns)]
    medians = {name: [statistics.median(each) for each in zip(*[turn[name] for turn in turns])] for name in PROGRAMS}
    base_s, base_cpu_s, _ = medians[LIBRARIES]
    print(f"{'':22}{'s':>7}{'ratio':>7}{'processor s':>13}{'ratio':>7}{'modules':>9}")
    for name, (seconds, cpu_s, modules) in medians.items():
        print(f"{name:22}{seconds:7.2f}{seconds / base_s:7.2f}{cpu_s:13.2f}{cpu_s / base_cpu_s:7.2f}{modules:9.0f}")


if __name__ == "__main__":
    main()
