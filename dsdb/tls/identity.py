"""The holder of a certificate, a node or a user, as a URI among its alternative names states.

Invariants:
- A certificate without such a URI has no holder.  It opens neither sessions nor calls between nodes.
"""

import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import quote, unquote

import msgspec

NODE_URI = "dsdb:node"
_USER_URI = "dsdb:user:"
NODE_PROTOCOL = "dsdb-rpc"
"""Nodes offer it by ALPN, so that their handshakes do not wait behind those of clients."""

USER_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,62}")
"""User names that can have a certificate, because the name is part of a file name."""


class Identity(msgspec.Struct, frozen=True, kw_only=True):
    """The holder of a certificate.

    user: the user's name, None if the holder is no user; expires: the end of the certificate, in seconds since the epoch, 0 without one.
    """

    is_node: bool = False
    user: str | None = None
    expires: float = 0.0

    @property
    def has_certificate(self) -> bool:
        """Tell whether the peer has shown a certificate."""
        return self.expires > 0

    def __str__(self) -> str:
        """Return the holder, for use in a sentence."""
        if self.is_node:
            return "a node"
        return "an unknown holder" if self.user is None else f"user {self.user}"


def user_uri(user: str) -> str:
    """Return the URI of a user."""
    return _USER_URI + quote(user, safe="")


def read_identity(certificate: Mapping[str, Any] | None) -> Identity:
    """Return the holder of a peer's certificate, which `ssl` has already verified."""
    import ssl

    if not certificate:
        return Identity()
    uris = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI"]
    users = [unquote(uri.removeprefix(_USER_URI)) for uri in uris if uri.startswith(_USER_URI)]
    return Identity(is_node=NODE_URI in uris, user=users[0] if users else None, expires=ssl.cert_time_to_seconds(certificate["notAfter"]))
