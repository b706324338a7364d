"""`make applications`: runs programs that were written for PostgreSQL on dsdb and on PostgreSQL, and prints which of them pass.

    scripts/NAME.py ─▶ an environment of its own ─▶ an empty database on PostgreSQL, then on node 3 of a cluster ─▶ a row of the table

A script names its packages in its first lines (`packages`), takes a `postgresql://` URL, and exits with 0 if all is well.  OTHER_URLS in
its environment has the URLs of the other nodes, and PORT a free port.  The exit code of this module is 1 if a script fails on dsdb and is
not in LACKING, and else 2 if PostgreSQL, a script or a package is missing.  Each result also goes into the table of
docs/guides/applications.md (`table`).  Whole products run after the scripts, each on servers of its own (`products/trial`).
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

import psycopg
from psycopg.conninfo import conninfo_to_dict

from bench.table import current_commit
from dsdb.cli.processes import NodeProcess
from tests.applications.packages import NotInstalledError, install, installed_version, packages_of
from tests.applications.products.trial import product_names, try_product
from tests.applications.table import SCRIPTS, Result, keep
from tests.cluster.cut_cluster import free_ports
from tests.differential.postgres import IS_NEWER, NODE_OPTIONS, NoPostgresError, find_programs, run_postgres

ROOT = Path(__file__).resolve().parents[2]
RESULTS = ROOT / "build" / "applications"
SCRIPT_S = 900
LACKING: dict[str, str] = {}
"""Scripts that need a feature which dsdb lacks, with the feature."""
DATABASE_OPTIONS = {"synapse_chat": "LOCALE 'C' TEMPLATE template0"}
"""What a program's manual asks of its database."""
WITH_POSTGRES_MODE = frozenset(
    {
        "activerecord_schema",
        "django_migrations",
        "django_workers",
        "gitea_issues",
        "n8n_workflows",
        "optuna_study",
        "parse_objects",
        "pgbench_default",
        "pgloader_sqlite",
        "pgmq_messages",
    }
)
"""Scripts with concurrent clients that repeat no transaction.  On dsdb, their databases get isolation_mode = 'postgres'."""
POSTGRES_PROGRAMS = {"pg_dump_restore": "pg_dump", "pgbench_default": "pgbench"}
"""Scripts that try a program of PostgreSQL."""
TRIED_PACKAGES = {
    "activerecord_schema": "ruby-activerecord",
    "exporter_metrics": "prometheus-postgres-exporter",
    "gitea_issues": "gitea",
    "n8n_workflows": "n8n@2.41.1",
    "pgboss_queue": "pg-boss@10",
    "pgloader_sqlite": "pgloader",
    "parse_objects": "parse-server@8",
    "unleash_flags": "unleash-server@6",
}
"""The package that a script tries, unless it is the first one from PyPI."""
NO_TELEMETRY = {"DO_NOT_TRACK": "1", "DAGSTER_DISABLE_TELEMETRY": "1", "LANGSMITH_TRACING": "false"}


class Outcome(NamedTuple):
    """How a script ended.  output: all that it printed."""

    has_passed: bool
    seconds: float
    output: str

    def __str__(self) -> str:
        return f"{'passes' if self.has_passed else 'FAILS'} {self.seconds:4.0f} s"


def program_of(name: str, environment: Path, conda: Path) -> str:
    """Return the name and the installed version of the program that a script tries."""
    if program := POSTGRES_PROGRAMS.get(name):
        return f"{program} {subprocess.check_output([find_programs() / program, '--version'], text=True).split()[2]}"
    script = SCRIPTS / f"{name}.py"
    return installed_version(script, TRIED_PACKAGES.get(name) or packages_of(script)["needs"][0], environment, conda)


def run_script(name: str, python: Path, server: str, *others: str, programs: Sequence[Path] = ()) -> Outcome:
    """Run a script in a new database.  Raises NoPostgresError.

    server, others: URLs of nodes, without a database.  programs: further folders for its PATH.
    """
    with psycopg.connect(f"{server}/postgres", autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {name} {DATABASE_OPTIONS.get(name, '')}")
        is_strict = connection.execute("SELECT current_setting('isolation_mode', true)").fetchone() == ("strict",)
        if name in WITH_POSTGRES_MODE and is_strict:
            connection.execute(f"ALTER DATABASE {name} SET isolation_mode = 'postgres'")
    path = os.pathsep.join([str(python.parent), str(find_programs()), *map(str, programs), os.environ["PATH"]])
    command, environment = [python, SCRIPTS / f"{name}.py", f"{server}/{name}"], {**os.environ, **NO_TELEMETRY, "PATH": path}
    environment["OTHER_URLS"] = " ".join(f"{other}/{name}" for other in others)
    environment["PORT"] = str(free_ports(1))
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="dsdb-application-") as folder:
        if (modules := python.parents[1] / "node_modules").exists():
            Path(folder, "node_modules").symlink_to(modules)
        try:
            done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, timeout=SCRIPT_S, check=False)
        except subprocess.TimeoutExpired:
            return Outcome(False, SCRIPT_S, f"it did not end within {SCRIPT_S} s")
    return Outcome(done.returncode == 0, time.monotonic() - began, done.stdout + done.stderr)


@contextlib.contextmanager
def run_cluster() -> Iterator[list[str]]:
    """Run three nodes, and yield their URLs, the last node's first."""
    with tempfile.TemporaryDirectory(prefix="dsdb-applications-") as folder, contextlib.ExitStack() as stack:
        nodes: list[NodeProcess] = []
        for number in (1, 2, 3):
            nodes.append(NodeProcess(Path(folder) / f"n{number}", join=[node.address for node in nodes], options=NODE_OPTIONS))
            stack.callback(nodes[-1].terminate)
            nodes[-1].start()
        yield [f"postgresql://root@{node.address}" for node in reversed(nodes)]


def run_on_both(name: str, postgres: str, cluster: Sequence[str]) -> tuple[Outcome, Outcome]:
    """Install a script's packages, run it on PostgreSQL and on dsdb, and keep the result.  Raises NotInstalledError."""
    environment = RESULTS / "environments" / name
    with tempfile.TemporaryDirectory(prefix="dsdb-programs-") as folder:
        # Gitea refuses to run as root, and another user may be unable to read the repository.
        Path(folder).chmod(0o755)
        conda, python = Path(folder) / "conda", environment / "bin" / "python"
        install(SCRIPTS / f"{name}.py", environment, conda)
        reference, found = (run_script(name, python, *servers, programs=[conda / "bin"]) for servers in ([postgres], cluster))
        program = program_of(name, environment, conda)
    (RESULTS / f"{name}.postgres.log").write_text(reference.output)
    (RESULTS / f"{name}.dsdb.log").write_text(found.output)
    result = Result(
        program=program,
        isolation_mode="postgres" if name in WITH_POSTGRES_MODE else "strict",
        has_passed=found.has_passed,
        lacking=LACKING.get(name, ""),
        commit=current_commit(),
    )
    if not IS_NEWER:  # the table says which mode a program needs
        keep(name, result)
    return reference, found


def compare(names: Sequence[str], postgres: str, cluster: Sequence[str]) -> int:
    """Run scripts on both servers and print the table.  Return the exit code."""
    print(f"{'script':24}{'PostgreSQL':16}{'dsdb':16}dsdb lacks")
    passed, not_run = [], []
    for name in names:
        try:
            reference, found = run_on_both(name, postgres, cluster)
        except NotInstalledError as error:
            not_run.append(name)
            print(f"{name:24}NOT RUN: {error}", flush=True)
            continue
        passed += [name] * found.has_passed
        reason = "" if found.has_passed else LACKING.get(name, "nothing: this is a fault")
        print(f"{name:24}{reference!s:16}{found!s:16}{reason}", flush=True)
    print(f"{len(passed)} of {len(names)} pass on dsdb.  Their output is in {RESULTS}.")
    return 1 if set(names) - {*passed, *not_run, *LACKING} else 2 if not_run else 0


def run_scripts(names: Sequence[str]) -> int:
    """Run scripts on new servers, and return the exit code.  Raises NoPostgresError."""
    with run_postgres(settings={"wal_level": "logical"}) as target, run_cluster() as cluster:
        reference = conninfo_to_dict(target)
        return compare(names, f"postgresql://{reference['user']}@{reference['host']}:{reference['port']}", cluster)


def run_product(name: str) -> int:
    """Try a product, and return the exit code.  Raises NoPostgresError."""
    try:
        return 0 if try_product(name) else 1
    except NotInstalledError as error:
        print(f"{name:24}NOT RUN: {error}", flush=True)
        return 2


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", help="scripts and products to run; default: all")
    products = product_names()
    present = sorted(path.stem for path in SCRIPTS.glob("*.py")) + products
    names = parser.parse_args(arguments).names or present
    if missing := [name for name in names if name not in present]:
        print(f"There is no script {', '.join(missing)}.  These exist: {', '.join(present)}.", file=sys.stderr)
        return 2
    try:
        scripts = [name for name in names if name not in products]
        codes = [run_scripts(scripts) if scripts else 0, *(run_product(name) for name in names if name in products)]
        return 1 if 1 in codes else max(codes)
    except NoPostgresError as error:
        print(f"The applications did not run: {error}.", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
