"""Reads the destination of a changefeed: an HTTP server, a Kafka topic, or a directory.

    kafka://KEY:SECRET@broker1:9092,broker2:9092/orders?sasl.mechanism=SCRAM-SHA-512

Kafka's options, except `transactions`, have the names that its clients give them.  A password can only stand before the @, where lists and
logs hide it.  Errors do not quote a URL, because it may have secrets.

Two feeds in one directory would give a receiver a wrong copy of the table.  That gives only a warning, because released versions allowed
it.  Object stores are not listed, because one that is down must not delay the statement.
"""

import importlib.util
import posixpath
import re
from typing import NamedTuple
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from dsdb.sql.catalog.jobs.change_feeds import ChangeFeed, change_feeds
from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError
from dsdb.sql.ports.transactions import Transaction
from dsdb.sql.session.context.execution import Execution
from dsdb.sql.session.state.result import Notice

_HOST = re.compile(r"[\w.%:-]+", re.ASCII)
_UNESCAPED = "%/?:@!$&'()*+,;=[]~|^{}`\\\"<>"
"""Signs that stay as they are in the path and query.  Blanks and other characters than ASCII get percent escapes."""
_HTTP_HINT = "Write https://host:port/path, with USER:PASSWORD@ before the host if it asks for one; escape / ? # in these as %2F %3F %23."
KAFKA_TRANSACTIONS = "transactions"
_KAFKA_OPTIONS = (
    "security.protocol",
    "sasl.mechanism",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
    "compression.type",
    "message.max.bytes",
    KAFKA_TRANSACTIONS,
)
_TOPIC = re.compile(r"[\w.-]{1,249}", re.ASCII)
_BROKER = re.compile(r"\s*(?:[\w.-]+|\[[\w:.%]+\])(?::(?P<port>\d{1,5}))?", re.ASCII)
_KAFKA_HINT = "Write kafka://broker:9092/topic, with KEY:SECRET@ before the broker if it asks for a password."
_FEED_FILE = re.compile(r"\d{20}-\d{5,}(-\w{8})?\.(jsonl|parquet)")
_URL = re.compile(r"(\w+)://(?:[^?]*@)?([^?]*)")
_SERVER = re.compile(r"[?&]endpoint_override=([^&]*)")
_LOCAL = re.compile(r"^file://(localhost)?", re.IGNORECASE)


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
        raise InvalidParameterError("the URL of a changefeed has no valid host", hint=_HTTP_HINT)
    is_encrypted = parts.scheme.lower() == "https"
    try:
        port = (443 if is_encrypted else 80) if parts.port is None else parts.port
    except ValueError:
        port = 0
    if not port:
        raise InvalidParameterError("the port in the URL of a changefeed must be a number from 1 to 65535", hint=_HTTP_HINT)
    target = quote((parts.path or "/") + (f"?{parts.query}" if parts.query else ""), safe=_UNESCAPED)
    log_in = None if parts.username is None else f"{unquote(parts.username)}:{unquote(parts.password or '')}"
    return HttpPlace(is_encrypted, host, port, target, log_in)


class KafkaPlace(NamedTuple):
    """A topic, and the settings of a client that reaches it."""

    topic: str
    settings: dict[str, str]
    uses_transactions: bool


def kafka_place(url: str) -> KafkaPlace:
    """Parse a URL.  Raises InvalidParameterError."""
    try:
        parts = urlsplit(url)
    except ValueError:
        raise InvalidParameterError("the URL of a Kafka topic has no valid broker", hint=_KAFKA_HINT) from None
    log_in, _, brokers = parts.netloc.rpartition("@")
    topic = unquote(parts.path[1:])
    if not brokers or _TOPIC.fullmatch(topic) is None:
        raise InvalidParameterError("the URL of a Kafka topic needs a broker and the topic's name", hint=_KAFKA_HINT)
    for broker in filter(None, brokers.split(",")):
        found = _BROKER.fullmatch(broker)
        if found is None or not 0 < int(found["port"] or 1) <= 65535:
            raise InvalidParameterError("each broker in the URL of a Kafka topic needs a host and a port from 1 to 65535", hint=_KAFKA_HINT)
    options = kafka_options(url)
    unknown = sorted(set(options) - set(_KAFKA_OPTIONS))
    if unknown:
        raise InvalidParameterError(
            f'unrecognized option "{unknown[0]}" of a Kafka topic', hint=f"The options are {', '.join(_KAFKA_OPTIONS)}."
        )
    if not re.fullmatch(r"\d{4,10}", options.get("message.max.bytes", "1000"), re.ASCII):
        raise InvalidParameterError("message.max.bytes of a Kafka topic must be a number of at least 1000")
    if (transactions := options.pop(KAFKA_TRANSACTIONS, "true")) not in ("true", "false"):
        raise InvalidParameterError('option "transactions" of a Kafka topic must be true or false')
    settings = {"bootstrap.servers": brokers}
    if log_in:
        name, _, password = log_in.partition(":")
        # Passwords travel encrypted unless the URL says otherwise.
        settings |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": unquote(name), "sasl.password": unquote(password)}
    return KafkaPlace(topic, settings | options, uses_transactions=transactions == "true")


def kafka_options(url: str) -> dict[str, str]:
    """Return the options in a well-formed URL."""
    return dict(parse_qsl(urlsplit(url).query, keep_blank_values=True))


def check_kafka_client() -> None:
    """Check that this node can speak to Kafka.  Raises FeatureNotSupportedError."""
    if importlib.util.find_spec("confluent_kafka") is None:
        raise FeatureNotSupportedError(
            "changefeeds into Kafka need its client, which is not installed here", hint="On each node, run pip install 'dsdb[kafka]'."
        )


async def directory_warnings(feed: ChangeFeed, before: ChangeFeed | None, execution: Execution) -> tuple[Notice, ...]:
    """Return a warning if the new directory of a feed is in use.  before: the feed before an ALTER.  Raises PortError."""
    directory, files = normal_directory(feed.place), execution.services.backups
    if before is not None and normal_directory(before.place) == directory:
        return ()
    others = await feeds_beside(feed, execution.txn)
    if others:
        problem = f'changefeed "{others[0].name}" writes to the same directory'
    elif directory.startswith("/") and files is not None and any(map(_FEED_FILE.fullmatch, await files().files_in(directory))):
        problem = "the directory has files of an earlier changefeed"
    else:
        return ()
    return (Notice(f"{problem}: a receiver that reads all its files gets a wrong copy; give each feed an empty one", "01000", "WARNING"),)


async def feeds_beside(feed: ChangeFeed, txn: Transaction) -> list[ChangeFeed]:
    """Return the other feeds that write to the directory of one.  Raises PortError."""
    directory = normal_directory(feed.place)
    return [each for each in await change_feeds(txn) if each.key != feed.key and normal_directory(each.place) == directory]


def normal_directory(place: str) -> str:
    """Return a place in one spelling, without keys, and with no option but its server."""
    place = _LOCAL.sub("", place)
    found = _URL.match(place)
    if found is None:
        return posixpath.normpath(place)
    return f"{found[1].lower()}://{found[2].rstrip('/')}?{''.join(_SERVER.findall(place))}"
