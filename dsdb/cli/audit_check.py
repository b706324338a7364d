"""`dsdb debug audit`: checks the chain of an audit log's files."""

import sys
from collections.abc import Sequence
from pathlib import Path

import click

from dsdb.cli.key_options import key_options, named_key
from dsdb.cli.store_files import process_directories
from dsdb.storage.errors import StorageError


@click.command("audit")
@click.argument("files", nargs=-1, type=click.Path(exists=True, dir_okay=False))
@click.option("--store", type=click.Path(exists=True, file_okay=False, path_type=Path), help="Instead: the logs of all its processes.")
@key_options("", "File with the key of this store, if it is encrypted and its node does not run.")
def audit_command(files: tuple[str, ...], store: Path | None, key_file: Path | None, key_command: str | None) -> None:
    """Check that no line of an audit log was changed, added or removed.

    FILES: one or more of a node, the oldest first: audit.3.log audit.2.log audit.1.log audit.log.  The exit code is 1 if a chain is broken.
    The check cannot see that the last lines are missing: compare the last hash with one that you have kept elsewhere.
    """
    from dsdb.audit.log import files_in

    if bool(files) == (store is not None) or (store is None and (key_file or key_command)):
        raise click.UsageError("name either FILES, or --store and perhaps its key")
    if store is None:
        sys.exit(0 if _is_intact(files) else 1)
    try:
        with process_directories(store, named_key(key_file, key_command), may_run=True) as directories:
            checked = [_is_intact(logs) for directory in directories.values() if (logs := files_in(directory))]
    except (StorageError, OSError) as error:
        raise click.ClickException(str(error)) from error
    if not checked:
        raise click.ClickException(f"the store {store} has no audit log")
    sys.exit(0 if all(checked) else 1)


def _is_intact(files: Sequence[str | Path]) -> bool:
    """Check the files of one node, and print the result."""
    from dsdb.audit.chain import BrokenChainError, check_lines

    previous: str | None = None
    for file in files:
        try:
            with open(file, "rb") as lines:
                found = check_lines(lines)
        except BrokenChainError as error:
            click.echo(f"{file}: {error}", err=True)
            return False
        if previous is not None and found.begin != previous:
            click.echo(f"{file}: it does not go on where the file before it ends", err=True)
            return False
        previous = found.end
        click.echo(f"{file}: {found.lines} lines follow from each other; the last hash is {found.end}")
    return True
