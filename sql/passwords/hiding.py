"""Hides passwords and other secrets in texts that are kept or shown: in lists of statements and jobs, logs, errors and histories.

    PASSWORD 'x'                                 PASSWORD '****'
    SUBSCRIPTION s CONNECTION 'host=h …'         SUBSCRIPTION s CONNECTION '****'
    host=h password=x dbname=d                   host=h password=****
    s3://KEY:se/cr@t@bucket/d?region=r           s3://KEY:****@bucket/d?region=r
    https://TOKEN@host/hook?token=x&sig=y        https://****@host/hook?token=****&sig=****
    https://host/services/Xb7Kq2…                https://host/services/****

Invariants:
- In doubt, too much is hidden.  A text may have been cut anywhere.
- In a place that the node writes to, every option is a secret unless it is known to be none.  In other URLs, as in the values of an
  INSERT, only options with telling names are.
"""

import re
from functools import partial
from urllib.parse import unquote

from dsdb.large_imports import deferrable_pattern
from dsdb.sql.text.scanner import Kind, after_comments, part_at, parts_of

STARS = "****"
_KEYWORD = re.compile(r"\bpassword", re.IGNORECASE)
_OF_SUBSCRIPTIONS = re.compile(r"\bsubscription\b", re.IGNORECASE)
_CONNECTION = re.compile(r"\bconnection\b", re.IGNORECASE)
_IN_CONNINFO = deferrable_pattern(
    r"((?:\A|['\"]|\$\w*\$)\s*(?:\w+\s*=\s*(?:'+[^']*'+|[^\s'\"$]+)\s+){0,30}?(?:ssl)?password\s*=).*", re.DOTALL
)
"""A connection string, alone or in quotes, from its start to the end of the text: how its password ends depends on the quotes around."""
_SCHEME = r"[a-z][a-z0-9+]{0,15}://"
_IN_LITERAL = deferrable_pattern(rf"((?:[EU]?&?'|\$\w*\$)\s*)({_SCHEME}.*?)('|\$\w*\$|)", re.IGNORECASE | re.DOTALL)
_IN_PROSE = deferrable_pattern(
    rf"{_SCHEME}(?:[^\s'\"]|''|['\"](?=[^\s'\"/]*@))*?(?=[:,;.)]?(?:\s|$)|['\"](?!'|[^\s'\"/]*@))", re.IGNORECASE
)
_ALONE = deferrable_pattern(rf"{_SCHEME}(?!.*: ).*", re.IGNORECASE | re.DOTALL)
_OF_PLACES = deferrable_pattern(r"\b(?:changefeed|backup|restore|schedule|import|copy)\b", re.IGNORECASE)
_SERVERS = deferrable_pattern(r"(?:[\w.-]*|\[[\w:.%]*\])(?::\d*)?(?:,(?:[\w.-]*|\[[\w:.%]*\])(?::\d*)?)*")
"""Hosts with their ports, or a bucket."""
_OPTION = deferrable_pattern(r"(?<=[?&#])([^=&#]*=)?([^&]*)")
_TELLING = deferrable_pattern(r"token|secret|key|sig|pass|pwd|auth|credential|code|jwt", re.IGNORECASE)
_HARMLESS = deferrable_pattern(
    r"region|endpoint_override|scheme|allow_bucket_\w+|retry_limit_seconds|certs|ssl(?:mode|\..*\.location)"
    r"|security\.protocol|sasl\.mechanism|compression\.type|message\.max\.bytes"
)
_TOKEN = re.compile(r"(?<=/)[\w:@%=+.~-]{20,}")
"""A part of a path that is long enough to be the secret of a webhook."""


def without_passwords(text: str) -> str:
    """Replace each password in statements, and each secret in URLs, by stars."""
    text = _without_clauses(text, _KEYWORD)
    if _OF_SUBSCRIPTIONS.search(text):
        text = _without_clauses(text, _CONNECTION)
    if "password" in text:
        text = _IN_CONNINFO.sub(rf"\1{STARS}", text)
    if "://" not in text:
        return text
    if _ALONE.fullmatch(text):
        return _without_secrets(text, is_place=True)
    hide = partial(_without_secrets, is_place=_OF_PLACES.search(text) is not None)
    in_prose = partial(_IN_PROSE.sub, lambda match: hide(match[0]))
    pieces: list[str] = []
    at = 0
    for part in parts_of(text):
        # A URL that fills a literal may have blanks.
        match = _IN_LITERAL.fullmatch(text, part.start, part.end) if part.kind is Kind.STRING else None
        if match is not None:
            pieces += (in_prose(text[at : part.start]), match[1], hide(match[2]), match[3])
            at = part.end
    return "".join([*pieces, in_prose(text[at:])])


def _without_secrets(url: str, *, is_place: bool) -> str:
    """Hide the secrets of one URL.  is_place: of a backup, a changefeed or the like."""
    scheme, _, rest = url.partition("://")
    is_web = scheme.lower() in ("http", "https")
    log_in, rest = _split_log_in(rest, has_ports=scheme.lower() not in ("s3", "gs", "gcs"))
    user, colon, _ = log_in.partition(":")
    log_in = f"{user}:{STARS}" if colon else STARS if log_in and is_web else log_in
    at = min([rest.index(sign) for sign in "?#" if sign in rest], default=len(rest))
    path = _TOKEN.sub(STARS, rest[:at]) if is_place and is_web else rest[:at]

    def option(match: re.Match[str]) -> str:
        name = unquote(match[1] or "").removesuffix("=")
        is_secret = (is_place and (is_web or bool(name))) or _TELLING.search(name)
        is_harmless = _HARMLESS.fullmatch(name) and "@" not in match[2]
        return f"{match[1] or ''}{STARS}" if match[2] and is_secret and not is_harmless else match[0]

    return f"{scheme}://{log_in}{path}{_OPTION.sub(option, rest[at:])}"


def _split_log_in(rest: str, *, has_ports: bool) -> tuple[str, str]:
    """Split what follows the scheme before the last @ that may end a password; at its end if it was cut before that."""
    first = re.split(r"[/?#]", rest, maxsplit=1)[0]
    place = re.split(r"\?[\w%.-]+=", rest, maxsplit=1)[0]
    is_server = _SERVERS.fullmatch(first) is not None and (has_ports or ":" not in first)
    if ":" not in first or (is_server and "@" not in place):
        at = max(first.rfind("@"), 0)
    elif "@" in first and _SERVERS.fullmatch(first.rpartition("@")[2]):
        at = place.rfind("@")
    else:
        at = rest.rfind("@") if "@" in rest else len(rest)
    return rest[:at], rest[at:]


def _without_clauses(text: str, keyword: re.Pattern[str]) -> str:
    """Hide the literals after a word.  It counts within quotes too, because a message may quote a statement or a part of it."""
    pieces: list[str] = []
    kept = at = 0
    while (found := keyword.search(text, at)) is not None:
        at = found.end()
        while (part := part_at(text, after_comments(text, at))) is not None and part.kind is Kind.STRING:
            at = part.end
        if at > found.end():
            pieces += (text[kept : found.end()], " '****'")
            kept = at
    return "".join([*pieces, text[kept:]])
