"""Reads the URL of a Kafka topic.

    kafka://KEY:SECRET@broker1:9092,broker2:9092/orders?sasl.mechanism=SCRAM-SHA-512

The options have the names that Kafka's clients give them.  The password can only stand before the @, where it is hidden in lists and logs.
"""

import importlib.util
import re
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

from dsdb.sql.errors import FeatureNotSupportedError, InvalidParameterError

OPTIONS = (
    "security.protocol",
    "sasl.mechanism",
    "ssl.ca.location",
    "ssl.certificate.location",
    "ssl.key.location",
    "compression.type",
    "message.max.bytes",
)
_TOPIC = re.compile(r"[\w.-]{1,249}", re.ASCII)
_BROKER = re.compile(r"\s*(?:[\w.-]+|\[[\w:.%]+\])(?::(?P<port>\d{1,5}))?", re.ASCII)
_EXAMPLE = "Write kafka://broker:9092/topic, with KEY:SECRET@ before the broker if it asks for a password."


class KafkaPlace(NamedTuple):
    """A topic, and the settings of a client that reaches it."""

    topic: str
    settings: dict[str, str]


def kafka_place(url: str) -> KafkaPlace:
    """Parse a URL.  Raises InvalidParameterError."""
    try:
        parts = urlsplit(url)
    except ValueError:
        raise InvalidParameterError("the URL of a Kafka topic has no valid broker", hint=_EXAMPLE) from None
    log_in, _, brokers = parts.netloc.rpartition("@")
    topic = unquote(parts.path[1:])
    if not brokers or _TOPIC.fullmatch(topic) is None:
        raise InvalidParameterError("the URL of a Kafka topic needs a broker and the topic's name", hint=_EXAMPLE)
    for broker in filter(None, brokers.split(",")):
        found = _BROKER.fullmatch(broker)
        if found is None or not 0 < int(found["port"] or 1) <= 65535:
            raise InvalidParameterError("each broker in the URL of a Kafka topic needs a host and a port from 1 to 65535", hint=_EXAMPLE)
    options = dict(parse_qsl(parts.query, keep_blank_values=True))
    unknown = sorted(set(options) - set(OPTIONS))
    if unknown:
        raise InvalidParameterError(f'unrecognized option "{unknown[0]}" of a Kafka topic', hint=f"The options are {', '.join(OPTIONS)}.")
    if not re.fullmatch(r"\d{4,10}", options.get("message.max.bytes", "1000"), re.ASCII):
        raise InvalidParameterError("message.max.bytes of a Kafka topic must be a number of at least 1000")
    settings = {"bootstrap.servers": brokers}
    if log_in:
        name, _, password = log_in.partition(":")
        # Passwords travel encrypted unless the URL says otherwise.
        settings |= {"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"}
        settings |= {"sasl.username": unquote(name), "sasl.password": unquote(password)}
    return KafkaPlace(topic, settings | options)


def check_kafka_client() -> None:
    """Check that this node can speak to Kafka.  Raises FeatureNotSupportedError."""
    if importlib.util.find_spec("confluent_kafka") is None:
        raise FeatureNotSupportedError(
            "changefeeds into Kafka need its client, which is not installed here", hint="On each node, run pip install 'dsdb[kafka]'."
        )
