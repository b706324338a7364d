"""`make isolation`: plays the specs of PostgreSQL's isolation tests on dsdb and on PostgreSQL, and prints how many permutations agree.

    this module ─▶ starts a cluster and a PostgreSQL ─▶ SUITE/isolation.py plays the permutations, and classes each

The exit code is 1 if a permutation is of a class in FAULTS, and 2 if something is missing.

Not here: the specs and `isolation.py`.  They lie outside the repository, because the specs are PostgreSQL's.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import psycopg
from psycopg.conninfo import conninfo_to_dict

from dsdb.cli.processes import ProcessCluster
from tests.differential.postgres import NODE_OPTIONS, NoPostgresError, run_postgres
from tests.differential.regress import REPOSITORY, SUITE, NoScriptsError

RESULTS = REPOSITORY / "build" / "isolation"
FAULTS = ("fails", "rows", "hang", "internal")


def chosen_specs(suite: Path, names: Sequence[str]) -> list[str]:
    """Return the named specs, or all that the suite has.  Raises NoScriptsError."""
    present = sorted(path.stem for path in (suite / "isolation").glob("*.spec"))
    if not (suite / "isolation.py").is_file() or not present:
        raise NoScriptsError(f"{suite} has no isolation.py with specs in isolation/; name the folder by `make isolation ARGS=--suite=DIR`")
    missing = [name for name in names if name not in present]
    if missing:
        raise NoScriptsError(f"there is no spec {', '.join(missing)}; these exist: {', '.join(present)}")
    return list(names) or present


@contextlib.contextmanager
def run_servers(nodes: int) -> Iterator[list[str]]:
    """Run a cluster and a PostgreSQL, each with a superuser `root`, and yield their ports.  Raises NoPostgresError."""
    with run_postgres() as target, tempfile.TemporaryDirectory(prefix="dsdb-isolation-") as folder:
        with psycopg.connect(target, autocommit=True) as connection:
            connection.execute("CREATE ROLE root SUPERUSER LOGIN")
        with ProcessCluster(Path(folder), nodes=nodes, options=NODE_OPTIONS) as cluster:
            cluster.wait_replicated(3 if nodes >= 3 else 1)
            yield [*(node.address.rpartition(":")[2] for node in cluster.nodes), str(conninfo_to_dict(target)["port"])]


def faults(results: Path, names: Sequence[str]) -> list[str]:
    """Return a line for each permutation of a class in FAULTS."""
    outcomes = [json.loads(line) for name in names for line in (results / f"{name}.jsonl").read_text().splitlines()]
    return [f"{each['spec']}, permutation {each['number']}: {each['cls']}" for each in outcomes if each["cls"] in FAULTS]


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="specs to play; default: all")
    parser.add_argument("--suite", type=Path, default=SUITE, help="folder of isolation.py")
    parser.add_argument("--results", type=Path, default=RESULTS, help="folder for the outcome of each permutation")
    parser.add_argument("--nodes", type=int, default=3, help="nodes of the cluster, which the clients take in turn")
    parser.add_argument("--cap", type=int, default=20, help="most permutations of a spec")
    given = parser.parse_args(arguments)
    driver = [sys.executable, "-B", given.suite / "isolation.py"]
    try:
        names = chosen_specs(given.suite, given.names)
        with run_servers(given.nodes) as ports:
            options = ["--ports", ",".join(ports), "--out", given.results, "--cap", str(given.cap)]
            code = subprocess.run([*driver, "run", *options, *names], check=False).returncode
    except (NoScriptsError, NoPostgresError) as error:
        print(f"The isolation specs did not run: {error}.", file=sys.stderr)
        return 2
    if code:
        print(f"isolation.py stopped with exit code {code}.", file=sys.stderr)
        return 1
    if found := faults(given.results, names):
        subprocess.run([*driver, "diff", given.results, *names, "--only", ",".join(FAULTS)], check=False)
    print(*found, f"Faults: {len(found)}.  Each permutation's outcome is in {given.results}.", sep="\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
