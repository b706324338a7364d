"""`make suites`: runs the test suites of other projects, unchanged, on PostgreSQL and on node 3 of a cluster.

    python -m tests.suites.run                                 all suites
    python -m tests.suites.run django:m-m asyncpg              a part of one, and all of another
    python -m tests.suites.run django --tests queries lookup   some tests, as their own runner names them

The cluster has isolation_mode = 'postgres', or with DSDB_TEST_POSTGRES=18 only the option --postgres 18.
The exit code is 1 if a result contradicts the lists in `failures`.
`build/suites` keeps the output of each part.  Compare processor times only without --reuse: a shared machine's speed changes.
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec
import psycopg

from bench.machine import read_machine
from dsdb.cli.processes import NodeProcess
from tests.differential.postgres import IS_NEWER, NODE_OPTIONS, PostgresServer, find_programs
from tests.suites.asyncpg_suite import Asyncpg
from tests.suites.django_suite import Django
from tests.suites.psycopg_suite import Psycopg
from tests.suites.results import FAILURES, Run, known_failures, passed_tests, summary, surprises
from tests.suites.sqlalchemy_suite import SQLAlchemy
from tests.suites.suite import RESULTS, Server, Suite

SUITES: dict[str, Suite] = {suite.name: suite for suite in (Asyncpg(), Psycopg(), SQLAlchemy(), Django())}
SUFFIX = "-18" if IS_NEWER else ""
PART_S = 3600
"""Time after which a part counts as hung."""
POSTGRES_DEFAULTS = {"fsync": "on", "autovacuum": "on", "shared_buffers": "128MB", "max_connections": 100}


@contextlib.contextmanager
def run_reference() -> Iterator[Server]:
    with PostgresServer(settings=POSTGRES_DEFAULTS) as server:
        yield Server("postgres", server.port, "postgres", int((server.folder / "data" / "postmaster.pid").read_text().split()[0]))


@contextlib.contextmanager
def run_cluster() -> Iterator[Server]:
    """Run three nodes, and yield the last.  Print the logs that have a traceback."""
    with tempfile.TemporaryDirectory(prefix="dsdb-suites-") as folder, contextlib.ExitStack() as stack:
        nodes: list[NodeProcess] = []
        for number in (1, 2, 3):
            nodes.append(NodeProcess(Path(folder) / f"n{number}", join=[node.address for node in nodes], options=NODE_OPTIONS))
            stack.callback(nodes[-1].kill)
            nodes[-1].start()
        gateway = Server("dsdb", int(nodes[-1].address.rpartition(":")[2]), "root", nodes[-1].pid)
        if not IS_NEWER:
            with psycopg.connect(gateway.url(), autocommit=True) as connection:
                connection.execute("SET CLUSTER SETTING isolation_mode = 'postgres'")
        yield gateway
        for node in nodes:
            if any("Traceback" in line for line in node.lines):
                print(*node.lines, sep="\n", file=sys.stderr)


def run_part(suite: Suite, part: str, tests: Sequence[str], server: Server, *, may_reuse: bool) -> Run:
    """Run tests on a server, and keep their output and result.  may_reuse: return the kept result, if there is one."""
    folder = suite.folder / part / f"{server.name}{SUFFIX}"
    report, kept = folder / "report.xml", folder / "result.json"
    if may_reuse and kept.exists():
        return msgspec.json.decode(kept.read_bytes(), type=Run)
    folder.mkdir(parents=True, exist_ok=True)
    report.unlink(missing_ok=True)
    command = suite.prepare(server, tests, report)
    path = os.pathsep.join([str(suite.python.parent), str(find_programs()), os.defpath])
    variables = {"PATH": path, "LANG": "C.UTF-8", **command.variables}
    before_s = read_machine().tree_cpu_s([server.pid])
    with (folder / "output.log").open("w") as log, contextlib.suppress(subprocess.TimeoutExpired):
        streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
        subprocess.run([suite.python, *command.arguments], cwd=command.folder, env=variables, timeout=PART_S, check=False, **streams)
    passed = frozenset(map(suite.common_name, passed_tests(report))).difference(suite.uncounted)
    result = Run(passed=passed, processor_s=read_machine().tree_cpu_s([server.pid]) - before_s)
    kept.write_bytes(msgspec.json.encode(result))
    return result


def compare(suite: Suite, parts: dict[str, Sequence[str]], reused: Sequence[str]) -> bool:
    """Run parts of a suite on new servers, and print the results.  Return whether they agree with the list of failures."""
    known = known_failures(FAILURES / f"{suite.name}.txt")
    if IS_NEWER and (further := FAILURES / f"{suite.name}{SUFFIX}.txt").exists():
        known |= known_failures(further)
    totals, agrees = [Run(), Run()], True
    with run_reference() as postgres, run_cluster() as gateway:
        for part, tests in parts.items():
            runs = [run_part(suite, part, tests, server, may_reuse=server.name in reused) for server in (postgres, gateway)]
            lines = surprises(*runs, known)
            print(f"{suite.name}:{part}: {summary(*runs)}", *lines, sep="\n    ", flush=True)
            totals, agrees = [total + run for total, run in zip(totals, runs)], agrees and not lines
    if len(parts) > 1:
        print(f"{suite.name} {suite.version}: {summary(*totals)}", flush=True)
    return agrees


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="SUITE[:PART]", help=f"default: {' '.join(SUITES)}")
    parser.add_argument("--tests", nargs="+", help="run only these tests of one suite")
    parser.add_argument("--reuse", nargs="+", default=(), choices=("postgres", "dsdb"), help="take these servers' last results")
    options = parser.parse_args(arguments)
    if options.tests and (len(options.names) != 1 or options.reuse):
        parser.error("--tests needs one suite, and cannot reuse results")
    agrees = True
    for name, _, part in (word.partition(":") for word in options.names or SUITES):
        if name not in SUITES:
            parser.error(f"there is no suite {name}; these exist: {', '.join(SUITES)}")
        SUITES[name].install()
        parts = {"chosen": options.tests} if options.tests else dict(SUITES[name].parts())
        if part and part not in parts:
            parser.error(f"{name} has no part {part}; these exist: {', '.join(parts)}")
        agrees &= compare(SUITES[name], {part: parts[part]} if part else parts, options.reuse)
    print(f"The output is in {RESULTS}.")
    return 0 if agrees else 1


if __name__ == "__main__":
    sys.exit(main())
