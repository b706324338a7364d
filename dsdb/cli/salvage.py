"""`dsdb debug salvage`: saves what is readable of a damaged store whose node is stopped.

correct flipped bits ─▶ copy the readable data into a new engine ─▶ tell what is lost ─▶ ask ─▶ exchange the engines; keep the old one
"""

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from dsdb.cli.key_options import key_options, named_key
from dsdb.cli.operator_session import print_table
from dsdb.cli.store_files import process_directories

if TYPE_CHECKING:
    from dsdb.sql.catalog.descriptors import TableDescriptor
    from dsdb.storage.engine.port import Engine
    from dsdb.storage.keys import Span
    from dsdb.store.maintenance.salvage import SalvagedRange


@click.command("salvage")
@click.option("--store", required=True, type=click.Path(path_type=Path, file_okay=False, exists=True), help="Data directory.")
@click.option("--process", type=click.IntRange(min=1), metavar="N", help="Only this one of the store's processes; default: each in turn.")
@click.option(
    "--accept",
    type=int,
    multiple=True,
    metavar="RANGE",
    help="Serve this range although it has other replicas: they are damaged too.",
)
@click.option("--yes", is_flag=True, help="Do not ask: go on without the rows that cannot be read.")
@key_options("", "File with the key of this store, if it is encrypted.")
def salvage_command(
    store: Path, process: int | None, accept: Sequence[int], yes: bool, key_file: Path | None, key_command: str | None
) -> None:
    """Save what is readable of a damaged store, whose node must be stopped.

    This corrects single flipped bits in place.  Then it copies the store, so it needs as much free space.  It lists the rows that are lost,
    and gives up none before you agree.  The damaged files are kept.
    """
    from dsdb.node.damaged_store import is_marked
    from dsdb.node.store_directory import replace_engine
    from dsdb.storage.errors import DamagedFileError, StorageError
    from dsdb.store.maintenance.salvage import salvage

    def fill(damaged: "Engine", new: "Engine", *, is_damaged: bool) -> bool:
        found = salvage(damaged, new, accept)
        if not found.ranges:
            # A compaction also reads the damaged parts of files that no replica needs.
            is_needed = is_damaged or found.gaps > 0
            click.echo("No row is lost." if is_needed else "All data of this store is readable: there is nothing to salvage.")
            return is_needed
        _show(found.ranges, new)
        if not yes and not click.confirm("Go on without what cannot be read?", default=False, err=True):
            raise click.ClickException("nothing was changed")
        return True

    # The new files hold rows, so only the node's user may read them.
    os.umask(0o077)
    is_changed = False
    try:
        with process_directories(store, named_key(key_file, key_command), may_run=False) as directories:
            if process is not None and process not in directories:
                raise click.ClickException(f"the store {store} has no process {process}")
            for number in directories if process is None else [process]:
                if len(directories) > 1:
                    click.echo(f"Process {number}:")
                is_damaged = _correct_bits(directories[number]) or is_marked(directories[number])
                if (kept := replace_engine(directories[number], partial(fill, is_damaged=is_damaged))) is not None:
                    is_changed = True
                    click.echo(f"The store is salvaged, and its damaged files are in {kept}.")
    except DamagedFileError as error:
        advice = "Replace the node by one with an empty store and --join; without other nodes, RESTORE a backup into a new cluster"
        raise click.ClickException(f"the store {store} cannot be salvaged: {error}. {advice}") from error
    except (StorageError, OSError) as error:
        raise click.ClickException(f"the store {store} cannot be salvaged: {error}") from error
    if is_changed:
        click.echo("Start the node, run `dsdb debug check`, and REINDEX the tables whose indexes differ.")


def _correct_bits(directory: Path) -> bool:
    """Correct flipped bits in the files of a store, and return whether a file has other damage.  Raises StorageError, OSError."""
    from dsdb.node.damaged_store import remove_mark
    from dsdb.node.store_directory import ENGINE
    from dsdb.storage.engine.bit_errors import correct_files
    from dsdb.storage.engine.rocksdb import lock_directory

    if not (directory / ENGINE).exists():
        return False
    with lock_directory(directory / ENGINE):
        found = list(correct_files(directory / ENGINE))
        for file in found:
            for offset in file.corrected:
                click.echo(f"Corrected a flipped bit in {file.name} at byte {offset}.")
        is_sound = all(file.is_sound for file in found)
        if found and is_sound:
            remove_mark(directory)
    return not is_sound


def _show(ranges: "Sequence[SalvagedRange]", engine: "Engine") -> None:
    from dsdb.node.cluster.recovery import stored_tables
    from dsdb.storage.columnar.rows import DeltaRows

    tables = stored_tables(lambda span, view: [row for chunk in DeltaRows(engine).scan(span, view) for row in zip(*chunk)])
    rows = []
    for one in ranges:
        outcome = "serves the rest" if one.serves else "is replaced from the other replicas"
        parts = [part for span in one.lost for part in _parts_of(span, tables)]
        rows += [(one.range_id, *part, outcome) for part in parts] or [(one.range_id, "", "nothing", "serves")]
    print_table(("range", "table", "may be missing or out of date", "this replica"), rows)


def _parts_of(span: "Span", tables: "Sequence[TableDescriptor]") -> list[tuple[str, str]]:
    """Describe a span by the tables in it: their names, and their rows or indexes."""
    from dsdb.sql.table.table_rows import rows_of
    from dsdb.storage.keys import TABLE_PREFIX, key_after, prefix_span, table_prefix

    parts = [("", "the cluster's own data")] if span.start < TABLE_PREFIX else []
    for table in tables:
        whole, rows = span.clipped(prefix_span(table_prefix(table.database_id, table.table_id))), span.clipped(rows_of(table).span)
        if not rows.is_empty:
            last = rows.end[:-1] if rows.end == key_after(rows.end[:-1]) else b""
            parts.append((table.name, f"rows from {_row_text(table, rows.start) or 'the first'} to {_row_text(table, last) or 'the last'}"))
        if table.indexes and not whole.is_empty and not rows_of(table).span.covers(whole):
            parts.append((table.name, "entries of indexes"))
    return parts or [("", f"keys from {span.start.hex()} to {span.end.hex()}")]


def _row_text(table: "TableDescriptor", key: bytes) -> str:
    """Return a row's primary key as in `(42)`; empty for a key that is no row's."""
    from dsdb.sql.pg_catalog.system.key_text import key_values
    from dsdb.sql.table.table_rows import rows_of
    from dsdb.storage.errors import KeyFormatError

    prefix = rows_of(table).prefix
    try:
        return f"({', '.join(key_values(table, key, len(prefix)))})" if key.startswith(prefix) and key != prefix else ""
    except KeyFormatError:
        return ""
