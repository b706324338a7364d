"""Reads libpq's connection strings, such as `host=h1 port=7432 dbname=shop`, and recognises those of other drivers."""

import re

from dsdb.errors import InterfaceError
from dsdb.large_imports import deferrable_pattern

_KEYS = (
    r"host\w*|port|dbname|database|user(?:name| id)?|uid|password|pwd|passfile|server|service|data source|driver|dsn|options|ssl\w+"
    r"|certs_dir|\w+_timeout|application_name|autocommit|load_balance\w*|postgres_version|isolation_mode|target_session_attrs|client_encoding"
)
_LIKE_PAIRS = deferrable_pattern(rf"(?![./~])(?:(?:.*[\s;,:?&])?(?:{_KEYS})\s*=|\w+=[^\s/;]*[\s;]+\w+=)", re.IGNORECASE | re.DOTALL)
_PAIR = deferrable_pattern(r"\s*([a-z_]+)\s*=\s*(?:'((?:\\.|[^\\'])*)'|(?!')((?:\\.|[^\\\s])*))\s*", re.DOTALL)
_SETTING = deferrable_pattern(r"\s*(?:-c\s*|--)([\w.-]+)=((?:\\.|[^\\\s])*)", re.DOTALL)
_HINT = "Write host=HOST port=7432 dbname=DATABASE user=USER, or a dsdb:// URL.  For a directory of this name, begin with ./"


def is_like_pairs(text: str) -> bool:
    """Tell whether a text looks like some driver's keys and values.  A path such as `year=2024/db` does not."""
    return _LIKE_PAIRS.match(text) is not None


def read_pairs(text: str) -> dict[str, str]:
    """Return the pairs of a connection string.  Raises InterfaceError, which never quotes the text, because it may have a password."""
    pairs, at = dict[str, str](), 0
    while at < len(text):
        if (found := _PAIR.match(text, at)) is None or (found[1] != "password" and re.search(r"[;,&][\w ]+=|;$", found[3] or "")):
            raise InterfaceError(f"the connection string cannot be read from character {at + 1} on", hint=_HINT)
        pairs[found[1]], at = re.sub(r"(?s)\\(.)", r"\1", found[2] or found[3] or ""), found.end()
    return pairs


def addresses_of(hosts: list[str], ports: list[str]) -> list[str]:
    """Join libpq's lists of hosts and ports to texts of the form host:port.  Raises InterfaceError."""
    if any(host.startswith(("/", "@")) for host in hosts):
        raise InterfaceError("the connection string names a Unix socket, but dsdb's driver uses only TCP", hint=_HINT)
    if len(ports) not in (1, len(hosts)):
        raise InterfaceError(f"the connection string has {len(ports)} ports, expected one, or one for each host", hint=_HINT)
    return [
        (f"[{host}]" if host.count(":") > 1 else host or "localhost") + (port and f":{port}")
        for host, port in zip(hosts, ports * len(hosts))
    ]


def read_settings(options: str) -> dict[str, str]:
    """Return the settings in libpq's parameter `options`: `-c name=value` or `--name=value`.  Raises InterfaceError."""
    settings, at = dict[str, str](), 0
    while options[at:].strip():
        if (found := _SETTING.match(options, at)) is None:
            raise InterfaceError(f"options cannot be read from character {at + 1} on", hint="Write -c name=value for each setting.")
        settings[found[1].replace("-", "_").lower()], at = re.sub(r"(?s)\\(.)", r"\1", found[2]), found.end()
    return settings
