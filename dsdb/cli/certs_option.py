"""The option --certs-dir, which every command that connects to a cluster has."""

import os
from collections.abc import Callable

import click

VARIABLES = ("DSDB_CERTS_DIR", "DSDB_SSLMODE", "DSDB_SSLROOTCERT", "DSDB_SSLCERT", "DSDB_SSLKEY")
"""Environment variables that the driver reads."""


def forget_certificates() -> None:
    """Connect without certificates from now on, also in the processes that this one starts."""
    for name in VARIABLES:
        os.environ.pop(name, None)


def certs_dir_option[CommandT: Callable[..., object]](command: CommandT) -> CommandT:
    """Add the option.  It sets the environment variable that the driver reads."""
    return click.option(
        "--certs-dir",
        type=click.Path(file_okay=False),
        expose_value=False,
        callback=_take,
        help="Directory with ca.crt, client.USER.crt and client.USER.key: TLS is on.  [default: DSDB_CERTS_DIR]",
    )(command)


def _take(_: click.Context, __: click.Parameter, directory: str | None) -> None:
    if directory is not None:
        os.environ["DSDB_CERTS_DIR"] = directory
