"""The default URL of commands, its check, and the decorator of commands that take the URL as an argument or as --url."""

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


def url_argument(*, allows_directory: bool = False, is_default_of_option: bool = False) -> Callable[[Command], Command]:
    """Add the argument URL and the option --url, either of which gives the parameter `url`.

    is_default_of_option: the default belongs to the option and not to the argument, as released versions of the command have it.
    """
    check = None if allows_directory else check_url
    of_argument, of_option = (None, DEFAULT_URL) if is_default_of_option else (DEFAULT_URL, None)

    def add(command: Command) -> Command:
        @click.argument("argument", metavar="[URL]", default=of_argument, required=False, callback=check)
        @click.option("--url", default=of_option, callback=check, help=f"The same as the argument.  [default: {DEFAULT_URL}]")
        @functools.wraps(command)
        def with_url(argument: str | None, url: str | None, **others: Any) -> None:
            given = {argument, url} - {None, DEFAULT_URL}
            if len(given) > 1:
                raise click.UsageError(f"two URLs were given: {argument} and {url}; give only one")
            command(url=given.pop() if given else DEFAULT_URL, **others)

        return with_url

    return add
