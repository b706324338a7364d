"""Reads the URL of a server to which a changefeed posts.  Errors do not quote the URL, which may have secrets."""

import re
from typing import NamedTuple
from urllib.parse import quote, unquote, urlsplit

from dsdb.sql.errors import InvalidParameterError

_HOST = re.compile(r"[\w.%:-]+", re.ASCII)
_UNESCAPED = "%/?:@!$&'()*+,;=[]~|^{}`\\\"<>"
"""Signs that stay as they are in the path and query.  Blanks and other characters than ASCII get percent escapes."""
_EXAMPLE = "Write https://host:port/path, with USER:PASSWORD@ before the host if it asks for one; escape / ? # in these as %2F %3F %23."


class HttpPlace(NamedTuple):
    """Where requests go.  host, target: in ASCII; target: the path and the query; log_in: `user:password`, or None."""

    is_encrypted: bool
    host: str
    port: int
    target: str
    log_in: str | None


def http_place(url: str) -> HttpPlace:
    """Parse a URL.  Raises InvalidParameterError."""
    try:
        parts = urlsplit(url)
        host = (parts.hostname or "").encode("idna").decode()
    except ValueError:
        host = ""
    if _HOST.fullmatch(host) is None:
        raise InvalidParameterError("the URL of a changefeed has no valid host", hint=_EXAMPLE)
    is_encrypted = parts.scheme.lower() == "https"
    try:
        port = (443 if is_encrypted else 80) if parts.port is None else parts.port
    except ValueError:
        port = 0
    if not port:
        raise InvalidParameterError("the port in the URL of a changefeed must be a number from 1 to 65535", hint=_EXAMPLE)
    target = quote((parts.path or "/") + (f"?{parts.query}" if parts.query else ""), safe=_UNESCAPED)
    log_in = None if parts.username is None else f"{unquote(parts.username)}:{unquote(parts.password or '')}"
    return HttpPlace(is_encrypted, host, port, target, log_in)
