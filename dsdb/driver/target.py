"""Parses the target of `connect`: the URL of a cluster, a directory, or None.

dsdb://user:password@h1:7432,h2:7432/db?autocommit=true&load_balance=random      or load_balance=weighted&weights=3,1
dsdb://…?sslmode=verify-full&sslrootcert=ca.crt&sslcert=client.user.crt&sslkey=client.user.key      or certs_dir=DIR
dsdb://…?sslrootcert=ca.crt      with a password (`passwords`) instead of a certificate
postgresql://…                               the same as dsdb://
h1:7432      user@h1/db      127.0.0.1       a URL without dsdb://, unless a directory has that name
host=h1 port=7432 dbname=db                  a connection string of libpq, unless a directory has that name
path/                                        an embedded database in this directory
None                                         an embedded database in memory

Each form becomes a dictionary with the keys of libpq, in which keyword arguments replace values.

TLS options that are missing in the URL come from the environment: DSDB_SSLMODE, DSDB_SSLROOTCERT, DSDB_SSLCERT, DSDB_SSLKEY and
DSDB_CERTS_DIR.
"""

import math
import os
import re
from collections.abc import Callable, Sequence
from typing import Any, TypeAlias
from urllib.parse import parse_qsl, unquote

import msgspec

from dsdb.driver.connection_strings import addresses_of, is_like_pairs, read_pairs, read_settings
from dsdb.driver.passwords import Password
from dsdb.errors import InterfaceError
from dsdb.large_imports import deferrable_pattern
from dsdb.sql.passwords.hiding import without_passwords
from dsdb.sql.text.plurals import counted
from dsdb.tls.host import split_host_port

DEFAULT_PORT = 7432
DEFAULT_USER = "root"
DEFAULT_DATABASE = "defaultdb"
CONNECT_TIMEOUT_SECONDS = 10.0
LOAD_BALANCES = ("first", "random", "round_robin", "weighted", "least_loaded")
WEIGHT_MAX = 1_000_000.0

SSL_MODES = ("disable", "verify-ca", "verify-full")
"""disable: no TLS.  verify-ca: check that the CA signed the node's certificate.  verify-full: also check the host name in it."""
TLS_OPTIONS = ("sslmode", "sslrootcert", "sslcert", "sslkey", "certs_dir")

RowFactory: TypeAlias = Callable[[Any], Callable[[Sequence[Any]], Any]]
"""See `dsdb.rows`."""

_SCHEMES = ("dsdb://", "postgresql://")
"""Not postgres://: released programs rely on its refusal."""
_HOST = r"(?:\[[0-9a-fA-F:.]+\]|[\w-]+(?:\.[\w-]+)*)"
_SURE_HOST = rf"(?:{_HOST}:\d+|[^/@?,\s]+@{_HOST}(?::\d+)?|localhost|\d+\.\d+\.\d+\.\d+|\[[0-9a-fA-F:.]+\])"
_LIKE_URL = deferrable_pattern(rf"(?:{_HOST},)*{_SURE_HOST}(?:,{_HOST}(?::\d+)?)*(?:/[^/?]*)?(?:\?.*)?")
"""A URL without dsdb://.  One of its hosts must have a port or a user, or be an IP address or localhost."""
_MISTYPED_URL = deferrable_pattern(
    rf"(?:\w\w+:/|(?:dsdb|jdbc|postgres(?:ql)?)(?::|//)|localhost:|\d+(?:\.\d+){{3}}:|:\d).*|(?:dsdb)?/+{_SURE_HOST}(?:[,/?].*)?", re.DOTALL
)
"""Mistyped URLs, which must not create a directory: dsdb:/h1, dsdb//h1, dsdb:h1, //h1:7432, mysql://h1."""
_SETTINGS = (
    *("application_name", "statement_timeout", "lock_timeout", "transaction_timeout", "idle_in_transaction_session_timeout"),
    *("postgres_version", "isolation_mode", "default_transaction_isolation", "dialect", "client_encoding"),
)
_OF_CLUSTERS = (
    *("host", "port", "load_balance", "load_balance_hosts", "weights", "discover_nodes", "target_session_attrs"),
    *TLS_OPTIONS,
)
"""Options that an embedded database does not have."""
_OPTIONS = ("autocommit", "paramstyle", "connect_timeout", "user", "password", "dbname", "options", *_OF_CLUSTERS, *_SETTINGS)
_ENCODING_HINT = "In a password, write %2F for /, %3F for ? and %26 for &."


class KnownNodes(msgspec.Struct):
    """What the connections of one target have learned of its cluster (`hosts`).  due_at: monotonic time at which to ask again."""

    cluster_id: int | None = None
    addresses: tuple[tuple[str, int], ...] = ()
    due_at: float = -math.inf


class Target(msgspec.Struct, frozen=True, kw_only=True):
    """A parsed target: where to connect, and with which options.

    hosts: (host, port) in the order of the URL; empty for an embedded database.  directory: None for a database in memory.
    load_balance: see `hosts`.  weights: one for each host, for load_balance=weighted.  options: settings of the session.
    sslrootcert, sslcert, sslkey: paths of certificate files.  Empty ones are looked for in certs_dir.  password: empty for one from
    elsewhere (`passwords`).  owner_token: of the embedded node, once it runs.  requires_quorum: as in `Hello`; `hosts` sets it.
    known_nodes: None without the option discover_nodes.
    """

    hosts: tuple[tuple[str, int], ...] = ()
    directory: str | None = None
    user: str = DEFAULT_USER
    database: str = DEFAULT_DATABASE
    load_balance: str = "first"
    weights: tuple[float, ...] = ()
    connect_timeout: float = CONNECT_TIMEOUT_SECONDS
    autocommit: bool = False
    options: dict[str, str] = {}
    sslmode: str = "disable"
    sslrootcert: str = ""
    sslcert: str = ""
    sslkey: str = ""
    certs_dir: str | None = None
    password: str = Password()
    owner_token: str = Password()
    requires_quorum: bool = False
    paramstyle: str = "qmark"
    row_factory: RowFactory | None = None
    known_nodes: KnownNodes | None = None

    @property
    def is_embedded(self) -> bool:
        """Whether this is an embedded database."""
        return not self.hosts


def parse_target(target: str | os.PathLike[str] | None, *, row_factory: RowFactory | None = None, **keywords: Any) -> Target:
    """Parse the target of `connect`.  keywords: replace its options, unless they are None.  Raises InterfaceError."""
    if "database" in keywords and "dbname" not in keywords:
        keywords["dbname"] = keywords.pop("database")
    if (autocommit := keywords.get("autocommit")) is not None:
        keywords["autocommit"] = bool(autocommit)
    # Also host=None, as from a missing variable, must not lead to a database in memory.
    if not target and keywords.keys() & {"host", "port", "user", "dbname"}:
        target = _SCHEMES[0]
    pairs = None if target is None or target == ":memory:" else _pairs_of(target)
    known = (pairs or {}) | {name: str(value) for name, value in keywords.items() if value is not None}
    _check_names(known, keywords, is_embedded=pairs is None)
    return Target(
        directory=None if pairs is not None or target is None or target == ":memory:" else os.fspath(target),
        user=known.get("user") or DEFAULT_USER,
        password=Password(known.get("password", "")),
        database=known.get("dbname") or DEFAULT_DATABASE,
        connect_timeout=_seconds(known.get("connect_timeout")),
        autocommit=_boolean("autocommit", known.get("autocommit", "false")),
        paramstyle=_choice(known, "paramstyle", ("qmark", "pyformat", "format")),
        row_factory=row_factory,
        options=read_settings(known.get("options", "")) | {name: value for name, value in known.items() if name in _SETTINGS},
        **({} if pairs is None else _hosts(known) | _tls(known)),
    )


def _check_names(known: dict[str, str], keywords: dict[str, Any], *, is_embedded: bool) -> None:
    """Refuse options that do not exist, or do not apply.  known: those with a value.  keywords: those of the call, also with None."""
    for name in (*known, *keywords):
        if name not in _OPTIONS:
            where = "the call" if name in keywords else "the URL"
            raise InterfaceError(f"{where} has an unknown option {name!r}", hint=f"Known are {', '.join(_OPTIONS)}.")
        if is_embedded and name in known and name in _OF_CLUSTERS:
            raise InterfaceError(f"an embedded database has no option {name!r}", hint="Give a URL or a host, and no directory.")


def _pairs_of(target: str | os.PathLike[str]) -> dict[str, str] | None:
    """Return the options of a URL or a connection string; None for a directory."""
    text = os.fspath(target)
    if not text and not os.path.isdir("db"):
        raise InterfaceError("the target is empty", hint='Give a URL, "." for a store in this directory, or None for one in memory.')
    if text.startswith(_SCHEMES):
        scheme, _, rest = text.partition("://")
        return _pairs_of_url(rest if scheme == "dsdb" else rest.replace("+", "%2B"))  # for libpq, a plus sign is no space
    if not os.path.isdir(text):
        if _LIKE_URL.fullmatch(text.strip()):
            return _pairs_of_url(text.strip())
        if isinstance(target, str) and "://" not in text.partition("=")[0] and is_like_pairs(text):
            return read_pairs(text)
    if "://" in text or (_MISTYPED_URL.fullmatch(text) and not os.path.isdir(text)):
        shown = without_passwords(text)
        hint = "Write dsdb://user@host:7432/database, or a directory's path.  A URL may also begin with postgresql://."
        raise InterfaceError(f"{shown!r} is not a URL of dsdb", hint=hint)
    return None


def _pairs_of_url(text: str) -> dict[str, str]:
    """Return the options of a URL without its scheme."""
    rest, _, query = text.partition("?")
    netloc, _, path = rest.partition("/")
    name, _, addresses = netloc.rpartition("@")
    user, _, password = name.partition(":")
    options = dict(parse_qsl(query, keep_blank_values=True))
    # A sign that is not encoded cuts a password in two, and an error must quote neither part.
    may_be_cut = ":" in netloc and "@" in path + query
    if (may_be_cut or "password" in options) and options.keys() - {*_OPTIONS}:
        raise InterfaceError("the URL has an unknown option", hint=f"{_ENCODING_HINT}  Known are {', '.join(_OPTIONS)}.")
    try:
        hosts, ports = zip(*[_parse_host(unquote(address)) for address in addresses.split(",")])
    except InterfaceError:
        if not may_be_cut:
            raise
        raise InterfaceError("the URL has no host and port that can be read", hint=_ENCODING_HINT) from None
    return {
        "host": ",".join(hosts),
        "port": "" if set(ports) == {DEFAULT_PORT} else ",".join(map(str, ports)),
        "user": unquote(user),
        "password": unquote(password),
        "dbname": unquote(path),
        **options,
    }


def _hosts(known: dict[str, str]) -> dict[str, Any]:
    """Return the hosts, and the options that choose among them."""
    hosts = tuple(map(_parse_host, addresses_of(known.get("host", "").split(","), known.get("port", "").split(","))))
    _choice(known, "target_session_attrs", ("any", "read-write", "primary", "prefer-standby"))  # every node satisfies these
    if _choice(known, "load_balance_hosts", ("disable", "random")) == "random":
        known = {"load_balance": "random"} | known
    load_balance = _choice(known, "load_balance", LOAD_BALANCES)
    return {
        "hosts": hosts,
        "load_balance": load_balance,
        "weights": _weights(known.get("weights"), len(hosts), is_weighted=load_balance == "weighted"),
        "known_nodes": KnownNodes() if _boolean("discover_nodes", known.get("discover_nodes", "false")) else None,
    }


def _tls(known: dict[str, str]) -> dict[str, Any]:
    """Return the TLS options from the URL or the environment."""
    found = {name: known.get(name) or os.environ.get(f"DSDB_{name.upper()}", "") for name in TLS_OPTIONS}
    is_named = any(found[name] for name in TLS_OPTIONS[1:])
    mode = found["sslmode"] or ("verify-full" if is_named else "disable")
    if mode in ("allow", "prefer", "require"):
        raise InterfaceError(f"sslmode is {mode!r}, which checks nobody", hint="Say verify-full, verify-ca, or disable for no TLS.")
    if mode not in SSL_MODES:
        raise InterfaceError(f"sslmode is {mode!r}, expected one of {', '.join(SSL_MODES)}")
    if mode != "disable" and not found["certs_dir"]:
        names = ("sslrootcert", "sslcert", "sslkey") if found["sslcert"] or found["sslkey"] else ("sslrootcert",)
        for name in names:
            if not found[name]:
                raise InterfaceError(
                    f"sslmode is {mode}, and {name} is missing",
                    hint="Name sslrootcert, with a certificate also sslcert and sslkey; or certs_dir (--certs-dir, DSDB_CERTS_DIR).",
                )
    return {**found, "sslmode": mode, "certs_dir": found["certs_dir"] or None}


def _parse_host(text: str) -> tuple[str, int]:
    try:
        host, port = split_host_port(text)
    except ValueError as error:
        raise InterfaceError(f"the URL has no host and port that can be read: {error}") from None
    if port == 0:
        raise InterfaceError(f"the URL has {text!r} where host:port is expected, with a port from 1 to 65535")
    return host or "localhost", port or DEFAULT_PORT


def _choice(known: dict[str, str], name: str, choices: tuple[str, ...]) -> str:
    """Return an option's value.  The first choice is the default."""
    if (text := known.get(name, choices[0])) not in choices:
        raise InterfaceError(f"{name} is {text!r}, expected one of {', '.join(choices)}")
    return text


def _weights(text: str | None, hosts: int, *, is_weighted: bool) -> tuple[float, ...]:
    if text is None and not is_weighted:
        return ()
    if text is None or not is_weighted:
        raise InterfaceError("weights and load_balance=weighted go together", hint="Write ?load_balance=weighted&weights=3,1.")
    try:
        found = tuple(float(part) for part in text.split(","))
    except ValueError:
        found = ()
    if len(found) != hosts or not all(0 <= weight <= WEIGHT_MAX for weight in found) or not any(found):
        raise InterfaceError(
            f"weights is {text!r}, expected {counted(hosts, 'number')} from 0, one for each host, not all 0",
            hint="A host of weight 0 is tried when no other takes the session.",
        )
    return found


def _boolean(name: str, text: str) -> bool:
    if text.lower() not in ("true", "false"):
        raise InterfaceError(f"{name} is {text!r}, expected true or false")
    return text.lower() == "true"


def _seconds(text: str | None) -> float:
    if text is None:
        return CONNECT_TIMEOUT_SECONDS
    try:
        seconds = float(text)
    except ValueError:
        seconds = 0.0
    if not 0 < seconds < 86_400:
        raise InterfaceError(f"connect_timeout is {text!r}, expected seconds above 0")
    return seconds
