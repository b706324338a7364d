"""`dsdb debug zip FILE`: collects a cluster's system tables, settings and logs for diagnosis.

    versions.txt, settings.csv, system/*.csv       from any node of the URL
    logs/*                                         of the store directories that --store names, with all their processes

Invariants:
- Without --with-data the file has no statements, parameters, keys or other values of rows.
- errors.txt names the parts that cannot be read; the others are still collected.
"""

import csv
import io
import sys
import zipfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from dsdb.cli.key_options import key_options, named_key
from dsdb.cli.operator_session import EXIT_NO_ANSWER, EXIT_REFUSED, url_options
from dsdb.cli.store_files import process_directories
from dsdb.storage.errors import StorageError

if TYPE_CHECKING:
    from dsdb.driver.connection import Connection

_DATA = frozenset({"statement", "example", "parameters", "key", "start_key", "end_key", "least", "greatest", "most_common", "why"})
"""Columns that can have values of rows."""
LOGS = "dsdb.log*"
WITHOUT_QUORUM_S = 5
"""Time limit of each query once the catalogue has not answered."""


@click.command("zip")
@click.argument("file", type=click.Path(dir_okay=False, path_type=Path))
@url_options
@click.option("--store", "stores", multiple=True, type=click.Path(exists=True, file_okay=False, path_type=Path), help="Adds its logs.")
@click.option("--with-data", is_flag=True, help="Also statements, keys and statistics, which contain values of rows.")
@key_options("", "File with the key of these stores, if they are encrypted and their nodes do not run.")
def zip_command(file: Path, url: str, stores: tuple[Path, ...], with_data: bool, key_file: Path | None, key_command: str | None) -> None:
    """Write the state of a cluster to a zip FILE, for those who look into a problem.

    Logs lie in the directories of the stores: name those of this machine by --store.  Logs can quote statements.
    """
    import dsdb
    from dsdb.errors import Error

    key = named_key(key_file, key_command)
    if file.exists():
        click.echo(f"{file} exists already", err=True)
        sys.exit(EXIT_REFUSED)
    failures: list[str] = []
    try:
        out = zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED)
    except OSError as error:
        click.echo(f"{file} cannot be written: {error.strerror}", err=True)
        sys.exit(EXIT_REFUSED)
    with out:
        try:
            with dsdb.connect(url, autocommit=True) as connection:
                _collect(connection, out, failures, with_data=with_data)
        except Error as error:
            failures.append(f"{url.rpartition('@')[2]}: {error}")
        for number, store in enumerate(stores, start=1):
            try:
                with process_directories(store, key, may_run=True) as directories:
                    logs = [log for directory in directories.values() for log in sorted(directory.glob(LOGS))]
                    for log in logs:
                        out.write(log, f"logs/{number}-{store.name}/{log.relative_to(directories[1]).as_posix()}")
                if not logs:
                    failures.append(f"{store} has no logs")
            except (StorageError, OSError) as error:
                failures.append(str(error))
        is_empty = not out.namelist()
        if failures:
            out.writestr("errors.txt", "\n".join(failures) + "\n")
    for failure in failures:
        click.echo(failure, err=True)
    if is_empty:
        file.unlink()
    else:
        click.echo(f"Wrote {file}, {file.stat().st_size:,} bytes")
    sys.exit(EXIT_NO_ANSWER if failures else 0)


def _collect(connection: "Connection", out: zipfile.ZipFile, failures: list[str], *, with_data: bool) -> None:
    """Write the answers of the cluster.  Raises the driver's errors if it does not answer at all."""
    from dsdb import __version__
    from dsdb.errors import Error

    version = connection.execute("SELECT version()").fetchall()
    out.writestr("versions.txt", f"command {__version__}\nnode    {version[0][0]}\n")
    queries = {f"system/{name}.csv": f"SELECT * FROM system.{name}" for name in _system_tables(connection)}
    for name, query in {**queries, "settings.csv": "SHOW ALL CLUSTER SETTINGS", "problems.csv": "SHOW CONSISTENCY FROM STRUCTURE"}.items():
        try:
            with connection.cursor() as cursor:
                cursor.execute(query)
                columns = [str(column[0]) for column in cursor.description or ()]
                out.writestr(name, _as_csv(columns, cursor.fetchall(), with_data=with_data))
        except Error as error:
            failures.append(f"{name}: {error}")


def _system_tables(connection: "Connection") -> list[str]:
    """Return the names of the node's system tables.  Without a quorum, return those of this version, of which many still answer."""
    from dsdb.errors import OperationalError
    from dsdb.sql.catalog.virtual.system_definitions import SYSTEM_DEFINITIONS

    try:
        rows = connection.execute("SELECT relname FROM pg_class WHERE relnamespace = 'system'::regnamespace ORDER BY 1").fetchall()
    except OperationalError:
        connection.execute(f"SET statement_timeout = '{WITHOUT_QUORUM_S}s'")
        return list(SYSTEM_DEFINITIONS)
    return [name for (name,) in rows]


def _as_csv(columns: list[str], rows: list[tuple[Any, ...]], *, with_data: bool) -> str:
    kept = [at for at, column in enumerate(columns) if with_data or column not in _DATA]
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow([columns[at] for at in kept])
    writer.writerows([[row[at] for at in kept] for row in rows])
    return text.getvalue()
