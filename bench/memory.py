"""Measure whether the memory of a node levels off while a test suite runs again and again, and what the node does afterwards.

    python -m bench.memory
    python -m bench.memory -- python -m django test --settings mine --noinput

A command finds the node in PGHOST, PGPORT and PGUSER.  Without one, each run creates a database with tables, uses them, and drops it.
"""

import argparse
import os
import subprocess
import tempfile
import time
from pathlib import Path

import dsdb
from bench.machine import memory_mib, precise_cpu_s
from dsdb.cli.processes import NodeProcess

STATEMENTS = (
    "CREATE TABLE {table} (id serial PRIMARY KEY, name varchar(40) UNIQUE, parent int REFERENCES {table}, amount numeric(9, 2))",
    "CREATE INDEX ON {table} (parent)",
    "INSERT INTO {table} (name, amount) VALUES ('a', 1), ('b', 2), ('c', 3)",
    "UPDATE {table} SET parent = 1 WHERE id > 1",
    "ALTER TABLE {table} ADD COLUMN note text DEFAULT 'none'",
    "SELECT a.name, sum(b.amount) FROM {table} a JOIN {table} b ON b.parent = a.id GROUP BY a.name ORDER BY 2",
    "SELECT name, rank() OVER (ORDER BY amount) FROM {table} WHERE note LIKE 'n%'",
    "SELECT attname FROM pg_attribute WHERE attrelid = '{table}'::regclass",
    "DELETE FROM {table} WHERE name = 'c'",
)


def _run_own(address: str, run: int, tables: int) -> None:
    """All names are new in each run, so that no cache entry replaces an earlier one."""
    with dsdb.connect(f"dsdb://{address}", autocommit=True) as outside:
        outside.execute(f"CREATE DATABASE run{run}")
        with dsdb.connect(f"dsdb://{address}/run{run}", autocommit=True) as connection:
            for number in range(tables):
                for text in STATEMENTS:
                    connection.execute(text.format(table=f"t{run}_{number}"))
        outside.execute(f"DROP DATABASE run{run} WITH (FORCE)")


def main() -> None:
    """Print the node's memory after each run, and its processor time in the run and in the rest that follows."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--tables", type=int, default=100, help="of each run without a command")
    parser.add_argument("--rest", type=float, default=5.0, help="seconds after each run")
    parser.add_argument("--afterwards", type=float, default=45.0, help="seconds at the end, in which the node removes the dropped rows")
    parser.add_argument("command", nargs="*")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        node = NodeProcess(Path(directory) / "store").start()
        try:
            host, _, port = node.address.rpartition(":")
            environment = {**os.environ, "PGHOST": host, "PGPORT": port, "PGUSER": "root", "PGOPTIONS": "-c isolation_mode=postgres"}
            sizes = []
            for run in range(1, options.runs + 1):
                began_s = precise_cpu_s(node.pid)
                if options.command:
                    subprocess.run(options.command, env=environment, check=False)
                else:
                    _run_own(node.address, run, options.tables)
                time.sleep(options.rest)
                sizes.append(memory_mib([node.pid])[0])
                print(f"run {run}: {sizes[-1]:.0f} MiB, {precise_cpu_s(node.pid) - began_s:.1f} s of processor time", flush=True)
            print(f"last run / second run: {sizes[-1] / sizes[:2][-1]:.3f}")
            with dsdb.connect(f"dsdb://{node.address}", autocommit=True) as connection:
                connection.execute("SET CLUSTER SETTING version_age = '10s'")
            began_s = precise_cpu_s(node.pid)
            time.sleep(options.afterwards)
            print(f"afterwards: {memory_mib([node.pid])[0]:.0f} MiB, {precise_cpu_s(node.pid) - began_s:.1f} s of processor time")
        finally:
            node.terminate()


if __name__ == "__main__":
    main()
