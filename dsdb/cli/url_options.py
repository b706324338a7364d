"""How a command is told where the cluster is.  All take --url; those without other arguments also take the URL as their argument."""

import functools
from collections.abc import Callable
from typing import Any

import click

DEFAULT_URL = "dsdb://localhost:7432/defaultdb"

Command = Callable[..., None]


def check_url(_: click.Context, __: click.Parameter, url: str | None) -> str | None:
    """Refuse a directory: the driver would make an embedded node there, with a cluster of its own."""
    if url is not None and "://" not in url:
        raise click.BadParameter(f"{url!r} is no URL of a cluster: expected dsdb://HOST:PORT[,HOST:PORT …]")
    return url


def url_argument(*, allows_directory: bool = False) -> Callable[[Command], Command]:
    """Add the argument URL and the option --url, either of which gives the parameter `url`."""
    check = None if allows_directory else check_url

    def add(command: Command) -> Command:
        @click.argument("argument", metavar="[URL]", required=False, callback=check)
        @click.option("--url", callback=check, help=f"The same as the argument.  [default: {DEFAULT_URL}]")
        @functools.wraps(command)
        def with_url(argument: str | None, url: str | None, **others: Any) -> None:
            if argument and url and argument != url:
                raise click.UsageError(f"two URLs were given: {argument} and {url}")
            command(url=argument or url or DEFAULT_URL, **others)

        return with_url

    return add
