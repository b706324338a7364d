"""The options that name the key of an encrypted store, and `dsdb node rotate-key`."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from dsdb.storage.encryption.secret_key import KeySource
from dsdb.storage.errors import StorageError


def key_options[F: Callable[..., Any]](prefix: str, file_help: str) -> Callable[[F], F]:
    """Add --…key-file and --…key-command to a command."""

    def add(command: F) -> F:
        name = prefix.replace("-", "_")
        file_option = click.option(
            f"--{prefix}key-file", f"{name}key_file", type=click.Path(path_type=Path, dir_okay=False), default=None, help=file_help
        )
        command_option = click.option(
            f"--{prefix}key-command", f"{name}key_command", default=None, metavar="COMMAND", help="Or a shell command that prints this key."
        )
        return file_option(command_option(command))

    return add


def key_source(file: Path | None, command: str | None, prefix: str = "") -> KeySource | None:
    """Return where the key is; None if neither option is given.  Raises ValueError if both are."""
    if file is not None and command is not None:
        raise ValueError(f"--{prefix}key-file and --{prefix}key-command both name a key: say one of them")
    return None if file is None and command is None else KeySource(file, command)


def named_key(file: Path | None, command: str | None) -> KeySource | None:
    """Do the same for a command with one key.  Raises click.UsageError."""
    try:
        return key_source(file, command)
    except ValueError as error:
        raise click.UsageError(str(error)) from error


@click.command("rotate-key")
@click.option("--store", required=True, type=click.Path(path_type=Path, file_okay=False, exists=True), help="Data directory.")
@key_options("", "The present key of the store.")
@key_options("new-", "File with the new key.")
def rotate_key(store: Path, key_file: Path | None, key_command: str | None, new_key_file: Path | None, new_key_command: str | None) -> None:
    """Give the encrypted store of this machine another key.  Its node may run, and needs the new key at its next start."""
    from dsdb.storage.encryption.store_key import change_key

    try:
        old, new = key_source(key_file, key_command), key_source(new_key_file, new_key_command, "new-")
        if old is None or new is None:
            raise ValueError("say both keys, by --key-file and --new-key-file, or by commands")
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    try:
        change_key(store, old, new)
    except (StorageError, OSError) as error:
        raise click.ClickException(str(error)) from error
    click.echo(f"the store {store} has the new key: start its node with that from now on")
