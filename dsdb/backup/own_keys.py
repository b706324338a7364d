"""Decides whether a URL makes the node use nothing of its own: neither its files, nor its keys, nor its place in the network.

    s3://KEY:SECRET@bucket/directory?region=eu-central-1

Invariants:
- A URL passes only if all its parts are on a list.  An option that a later library knows is refused until somebody adds it.
- The URL that is used is built from the checked parts, so no other parser can read anything else in it.
"""

import re
from urllib.parse import quote, unquote

from dsdb.files.locations import url_parts

_BUCKET = re.compile(r"[a-z0-9][a-z0-9._-]*", re.ASCII | re.IGNORECASE)
_OPTIONS = {
    "region": re.compile(r"[a-z0-9-]+"),  # it becomes part of the server's name
    "scheme": re.compile(r"https?"),
    "allow_bucket_creation": re.compile(r"true|false|0|1"),
    "allow_bucket_deletion": re.compile(r"true|false|0|1"),
}
OPTIONS = tuple(_OPTIONS)


def with_own_keys(url: str) -> str | None:
    """Return a URL of Amazon's S3 with a key and a secret in a plain spelling; None for any other path or URL."""
    parts = url_parts(url)
    if parts is None or parts.scheme.lower() != "s3":
        return None
    key, _, secret = map(unquote, parts.log_in.partition(":"))
    # Without one of them, the library would take the node's.
    if not (key.strip() and secret.strip() and (key + secret).isprintable()) or not _BUCKET.fullmatch(parts.path.partition("/")[0]):
        return None
    options = [tuple(map(unquote, pair.partition("=")[::2])) for pair in parts.options.split("&")] if parts.options else []
    if "?" in parts.path or any(name not in _OPTIONS or not _OPTIONS[name].fullmatch(value) for name, value in options):
        return None
    query = "&".join(f"{name}={value}" for name, value in options)
    return f"s3://{quote(key, safe='')}:{quote(secret, safe='')}@{parts.path}{'?' if query else ''}{query}"
