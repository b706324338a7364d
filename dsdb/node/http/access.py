"""Decides who may use the console, so that other web sites cannot use it through their visitors' browsers.

    other site ─ sends a form or a request ─▶ refused by Origin and Sec-Fetch-Site
    other site ─ gives its own name the node's address (DNS rebinding) ─▶ refused by Host, or by the browser if the node has certificates

Invariants:
- Only POST with a JSON body runs statements.  GET changes nothing.
- On a node with certificates, a request runs as the user of a certificate, a password or a token.  Browsers keep the token in a cookie that
  scripts cannot read, and send it only for the console's own pages.
"""

import ipaddress
from base64 import b64decode
from collections.abc import Collection, Mapping
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlsplit

from dsdb.session.web_client import TOKEN_S, WebClient
from dsdb.tls.identity import Identity

USER = "root"
"""Who uses the console of a node without certificates."""
JSON = "application/json"
COOKIE = "dsdb_log_in"
_PORTS = {"http": 80, "https": 443}
_PROXY = "Behind a proxy, start the node with --http-origin and the address that browsers open."


class Refusal(NamedTuple):
    """Why a request is refused: HTTP status, sentence, and what to do."""

    status: HTTPStatus
    message: str
    hint: str = ""


def host_name(host: str) -> str:
    """Return the name or address in a Host header, without its port."""
    name = host.lower()
    if name.startswith("["):
        return name[1:].partition("]")[0]
    return name.partition(":")[0]


def checked_origin(url: str) -> str:
    """Return an address such as `https://db.example.com/` as browsers send it in Origin.  Raises ValueError."""
    parts = urlsplit(url.lower())
    if parts.scheme not in _PORTS or not parts.hostname or parts.path not in ("", "/") or parts.query or "@" in parts.netloc:
        raise ValueError(f"{url!r} is no origin: expected https://HOST or https://HOST:PORT")
    return f"{parts.scheme}://{parts.netloc.rpartition(':')[0] if parts.port == _PORTS[parts.scheme] else parts.netloc}"


def check_request(
    headers: Mapping[str, str], *, is_encrypted: bool, names: Collection[str], origins: Collection[str] = ()
) -> Refusal | None:
    """Return why a request may not run statements, or None.

    headers: by lower-case name; names: host names of the node, besides addresses and localhost; origins: of proxies in front of it.
    """
    host, origin = headers.get("host", ""), headers.get("origin")
    name = host_name(host)
    is_known = _is_address(name) or name == "localhost" or name.endswith(".localhost") or name in names
    if not is_encrypted and not is_known and not any(name == host_name(each.partition("://")[2]) for each in origins):
        return Refusal(HTTPStatus.FORBIDDEN, f"this node is not known as {name!r}", f"Open the console by the node's IP address.  {_PROXY}")
    # Another site cannot add these headers to its visitors' requests, because the node allows no cross-origin request.
    scheme = headers.get("x-forwarded-proto", "https" if is_encrypted else "http")
    if origin is not None and origin.lower() not in (f"{scheme}://{headers.get('x-forwarded-host', host)}".lower(), *origins):
        return Refusal(HTTPStatus.FORBIDDEN, f"{origin} may not use this console", _PROXY)
    if headers.get("sec-fetch-site", "same-origin") not in ("same-origin", "none"):
        return Refusal(HTTPStatus.FORBIDDEN, "another web site may not use this console")
    if headers.get("content-type", "").partition(";")[0].strip().lower() != JSON:
        return Refusal(HTTPStatus.UNSUPPORTED_MEDIA_TYPE, f"expected a body of type {JSON}")
    return None


def client_of(identity: Identity | None, headers: Mapping[str, str], host: str) -> WebClient | Refusal:
    """Return who sends a request, or why nobody does.  identity: None on a node without certificates; host: the client's address."""
    if identity is None:
        return WebClient(user=USER)
    if identity.user is not None:
        return WebClient(user=identity.user)
    scheme, _, value = headers.get("authorization", "").partition(" ")
    if scheme.lower() == "bearer" and value:
        return WebClient(token=value.strip())
    if scheme.lower() == "basic":
        try:
            user, _, password = b64decode(value, validate=True).decode().partition(":")
        except ValueError:
            return Refusal(HTTPStatus.BAD_REQUEST, "the header Authorization cannot be read")
        return WebClient(user=user, password=password, host=host)
    for part in headers.get("cookie", "").split(";"):
        name, _, value = part.strip().partition("=")
        if name == COOKIE and value:
            return WebClient(token=value)
    return Refusal(HTTPStatus.UNAUTHORIZED, "log in first", "With a password, or with a user's certificate in the browser.")


def cookie_of(token: str) -> str:
    """Return the cookie that keeps a token, or removes it if it is empty."""
    return f"{COOKIE}={token}; Path=/console; Max-Age={TOKEN_S if token else 0}; HttpOnly; Secure; SameSite=Strict"


def _is_address(name: str) -> bool:
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True
